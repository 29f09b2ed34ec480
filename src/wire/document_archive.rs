//! Reads the archive of the revisions of cluster.yaml that a node has seen. Only the daemon writes
//! the archive.
//!
//! The archive is a directory with one file for each revision. A file has a header line with the
//! format version and a checksum, followed by the output of `quorate show --json` on one line.
//! Damaged files are skipped and counted.

use std::fs::{File, read_dir};
use std::io::{self, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use rustix::fs::OFlags;
use serde::{Deserialize, Serialize};

use crate::codec::hash_of;
use crate::control::{DocumentReport, PositionReport, SCHEMA};

/// The name of the archive's directory inside the state directory.
pub const DIRECTORY: &str = "documents";
/// The maximum number of revisions that are kept.
pub const DOCUMENTS_MAX: usize = 100;
/// The maximum total size of the archive, in bytes.
pub const BYTES_MAX: u64 = 8 << 20;
/// The maximum size of a valid file. cluster.yaml has at most 1 MiB, and JSON escaping turns one
/// byte into at most six.
const FILE_BYTES_MAX: u64 = 7 << 20;

/// The start of the header line: the name of the format and its version.
const HEADER_PREFIX: &str = "quorate-document 1";

/// The revisions of cluster.yaml that a node has archived.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Archive {
    /// The intact revisions, oldest first.
    pub documents: Vec<DocumentReport>,
    /// Number of damaged files.
    pub unreadable: u64,
}

/// One archived revision of cluster.yaml. `quorate history --documents --json` prints one such
/// object per line.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RevisionReport {
    /// Always [`SCHEMA`].
    pub schema: u32,
    /// The number of the revision.
    pub revision: u64,
    /// The position (term and version) at which this node first saw the revision committed.
    pub position: PositionReport,
    /// The SHA-256 hash of the text, in hexadecimal.
    pub hash: String,
    /// The author of the change: `USER@NODE` for a user, or `quorate: NODE ACTION` for an automatic
    /// edit. Null if unknown.
    pub author: Option<String>,
    /// The wall-clock time of the change, in the same format as in events; null if unknown.
    pub time: Option<String>,
    /// The number of added lines, or null if the previous revision is not archived.
    pub added: Option<usize>,
    /// The number of removed lines, or null if the previous revision is not archived.
    pub removed: Option<usize>,
    /// A summary of the change, or null if nothing changed or the change is unknown.
    pub change: Option<String>,
    /// The change as a diff. It is present only with `--patch`, and only if the previous revision
    /// is archived.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub patch: Option<String>,
}

/// Encodes `document` as a file of the archive.
///
/// # Panics
/// Does not panic in practice, because all maps in a report have string keys.
pub fn encode(document: &DocumentReport) -> Vec<u8> {
    let mut content = serde_json::to_vec(document).expect("a report has string keys only");
    content.push(b'\n');
    let header = format!("{HEADER_PREFIX} {}\n", hash_of(&content));
    [header.as_bytes(), &content].concat()
}

/// Decodes the output of [`encode`]. Returns `None` if the file is truncated, damaged, edited, or
/// in a later format.
pub fn decode(bytes: &[u8]) -> Option<DocumentReport> {
    let end = bytes.iter().position(|byte| *byte == b'\n')?;
    let header = &bytes[..end];
    let content = &bytes[end + 1..];

    let expected_header = format!("{HEADER_PREFIX} {}", hash_of(content));
    if header != expected_header.as_bytes() {
        return None;
    }

    let document: DocumentReport = serde_json::from_slice(content).ok()?;
    let hash_matches = document.hash == hash_of(document.body.as_bytes()).to_string();
    (document.schema == SCHEMA && hash_matches).then_some(document)
}

/// Parses the name of an archive file as a revision number. Returns `None` for any other name,
/// including other spellings of a number, such as `07`.
pub fn revision_of(name: &str) -> Option<u64> {
    name.parse().ok().filter(|revision: &u64| revision.to_string() == name)
}

impl Archive {
    /// Reads the archive in `state_dir`. The result is empty if the archive does not exist yet.
    pub fn read(state_dir: &Path) -> io::Result<Self> {
        let directory = state_dir.join(DIRECTORY);
        let mut revisions = Vec::new();
        match read_dir(&directory) {
            Ok(entries) => {
                for entry in entries {
                    revisions.extend(entry?.file_name().to_str().and_then(revision_of));
                }
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
        revisions.sort();

        let mut archive = Self::default();
        let newest = &revisions[revisions.len().saturating_sub(DOCUMENTS_MAX)..];
        for revision in newest {
            match find(state_dir, *revision) {
                Some(document) => archive.documents.push(document),
                None => archive.unreadable += 1,
            }
        }
        Ok(archive)
    }
}

/// Reads `revision` from the archive in `state_dir`. Returns `None` if its file is missing or
/// damaged.
pub fn find(state_dir: &Path, revision: u64) -> Option<DocumentReport> {
    let path = state_dir.join(DIRECTORY).join(revision.to_string());
    // Do not follow a symlink, or block on a FIFO.
    let flags = (OFlags::NOFOLLOW | OFlags::NONBLOCK).bits().cast_signed();
    let file = File::options().read(true).custom_flags(flags).open(path).ok()?;
    if !file.metadata().is_ok_and(|metadata| metadata.is_file()) {
        return None;
    }

    let mut bytes = Vec::new();
    file.take(FILE_BYTES_MAX).read_to_end(&mut bytes).ok()?;
    decode(&bytes).filter(|document| document.revision == revision)
}

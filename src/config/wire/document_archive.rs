//! Archive of the documents that a node has seen: a directory with one file per revision, each a
//! header line with format version and checksum, then `quorate show --json` on one line.
//! Reads all intact files and counts the others. Only the daemon writes.

use std::fs::{File, read_dir};
use std::io::{self, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use rustix::fs::OFlags;
use serde::{Deserialize, Serialize};

use crate::wire::codec::hash_of;
use crate::wire::control::{DocumentReport, PositionReport, SCHEMA};

/// Name of the directory in the state directory.
pub const DIRECTORY: &str = "documents";
/// Most documents that are kept.
pub const DOCUMENTS_MAX: usize = 100;
/// Most bytes that they may take together.
pub const BYTES_MAX: u64 = 8 << 20;
/// A larger file is none of ours: a body has one MiB, and JSON takes up to six bytes for each.
const FILE_BYTES_MAX: u64 = 7 << 20;

const FIRST_WORDS: &str = "quorate-document 1";

/// The documents that a node has kept.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Archive {
    /// The documents, by revision.
    pub documents: Vec<DocumentReport>,
    /// Number of damaged files.
    pub unreadable: u64,
}

/// One kept document, `quorate history --documents --json`: one object per line.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RevisionReport {
    /// Always [`SCHEMA`].
    pub schema: u32,
    /// The content revision.
    pub revision: u64,
    /// The position at which it was first seen committed.
    pub position: PositionReport,
    /// SHA-256 of the body, hexadecimal.
    pub hash: String,
    /// USER@NODE, as in [`DocumentReport`].
    pub author: Option<String>,
    /// When, as in [`DocumentReport`].
    pub time: Option<String>,
    /// Lines added; null if the previous revision is not kept.
    pub added: Option<usize>,
    /// Lines removed; null if the previous revision is not kept.
    pub removed: Option<usize>,
    /// Summary of the change; null if there is none, or if it is unknown.
    pub change: Option<String>,
    /// With `--patch`: the change as a diff; null if the previous revision is not kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub patch: Option<String>,
}

/// Encodes `document` as a file of the archive.
///
/// # Panics
/// Never: a report has string keys only.
pub fn encode(document: &DocumentReport) -> Vec<u8> {
    let mut content = serde_json::to_vec(document).expect("a report has string keys only");
    content.push(b'\n');
    let first = format!("{FIRST_WORDS} {}\n", hash_of(&content));
    [first.as_bytes(), &content].concat()
}

/// Decodes the output of [`encode`]; none if it is truncated, damaged, edited, or in a later
/// format.
pub fn decode(bytes: &[u8]) -> Option<DocumentReport> {
    let end = bytes.iter().position(|byte| *byte == b'\n')?;
    let first = &bytes[..end];
    let content = &bytes[end + 1..];
    let is_whole = first == format!("{FIRST_WORDS} {}", hash_of(content)).as_bytes();
    let document: DocumentReport =
        is_whole.then(|| serde_json::from_slice(content).ok()).flatten()?;
    let is_its_own = document.hash == hash_of(document.body.as_bytes()).to_string();
    (document.schema == SCHEMA && is_its_own).then_some(document)
}

/// The revision that a file name stands for; none if it is not a revision.
pub fn revision_of(name: &str) -> Option<u64> {
    name.parse().ok().filter(|revision: &u64| revision.to_string() == name)
}

impl Archive {
    /// Reads the archive in the state directory; it is empty if there is none yet.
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
        for revision in &revisions[revisions.len().saturating_sub(DOCUMENTS_MAX)..] {
            match find(state_dir, *revision) {
                Some(document) => archive.documents.push(document),
                None => archive.unreadable += 1,
            }
        }
        Ok(archive)
    }
}

/// The document with that revision, if the state directory has it intact.
pub fn find(state_dir: &Path, revision: u64) -> Option<DocumentReport> {
    let path = state_dir.join(DIRECTORY).join(revision.to_string());
    // Do not follow a symlink, or block on a FIFO.
    let flags = (OFlags::NOFOLLOW | OFlags::NONBLOCK).bits().cast_signed();
    let file = File::options().read(true).custom_flags(flags).open(path).ok()?;
    if !file.metadata().is_ok_and(|found| found.is_file()) {
        return None;
    }
    let mut bytes = Vec::new();
    file.take(FILE_BYTES_MAX).read_to_end(&mut bytes).ok()?;
    decode(&bytes).filter(|document| document.revision == revision)
}

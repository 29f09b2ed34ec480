//! The archive of the committed revisions of cluster.yaml that this node has seen, with one file
//! per revision.
//!
//! The oldest files are removed when the archive is full. See
//! [`quorate_wire::document_archive`] for the format. The archive serves administrators;
//! the election protocol does not depend on it.

use std::io;

use quorate_wire::control::DocumentReport;
use quorate_wire::document_archive::{self, BYTES_MAX, DIRECTORY, DOCUMENTS_MAX};

use super::files::Folder;

/// The temporary name of an archive file while it is being written.
const UNFINISHED: &str = "unfinished";

/// Adds `document` to the archive in the state directory `state`, and removes the oldest documents
/// if the archive is full. Does nothing if the document is already archived.
pub(super) fn keep(state: &Folder, document: &DocumentReport) -> io::Result<()> {
    let folder = state.inner(DIRECTORY)?;
    let name = document.revision.to_string();
    let bytes = document_archive::encode(document);
    let length = u64::try_from(bytes.len()).unwrap_or(u64::MAX);

    // If the existing file cannot be read, it is overwritten below.
    if let Ok(Some(file)) = folder.read(&name, length)
        && document_archive::decode(&file.bytes).is_some_and(|it| it.hash == document.hash)
    {
        return Ok(());
    }

    folder.replace(&name, UNFINISHED, &bytes)?;

    // List the archived revisions, and ignore any file that is not named after one.
    let entries = folder.list()?;
    let archived = entries.iter().filter_map(|(name, size)| {
        let revision = document_archive::revision_of(name.to_str().ok()?)?;
        Some((revision, *size))
    });

    for revision in surplus(archived.collect(), document.revision) {
        folder.remove(&revision.to_string())?;
    }
    Ok(())
}

/// Returns the revisions to remove so that the archive stays within its limits on count and size.
///
/// `archived` holds pairs of revision and file size. The oldest revisions are removed first, and
/// `newest` is never removed.
pub(crate) fn surplus(mut archived: Vec<(u64, u64)>, newest: u64) -> Vec<u64> {
    let mut bytes: u64 = archived.iter().map(|(_, size)| size).sum();
    let mut count = archived.len();

    archived.retain(|(revision, _)| *revision != newest);
    archived.sort();

    let mut to_remove = Vec::new();
    for (revision, size) in archived {
        if count <= DOCUMENTS_MAX && bytes <= BYTES_MAX {
            break;
        }
        to_remove.push(revision);
        count -= 1;
        bytes -= size;
    }
    to_remove
}

//! The archive of committed documents that this node saw, one file each. The oldest are removed
//! when there are too many. See [`quorate_config::wire::document_archive`] for the format. The archive is
//! for people; the protocol does not depend on it.

use std::io;

use quorate_config::wire::control::DocumentReport;
use quorate_config::wire::document_archive::{self, BYTES_MAX, DIRECTORY, DOCUMENTS_MAX};

use super::files::Folder;

/// The name of a file until it is complete.
const UNFINISHED: &str = "unfinished";

/// Archives `document` in the state directory `state`, and removes the oldest documents if there
/// are too many. An existing copy is kept.
pub(super) fn keep(state: &Folder, document: &DocumentReport) -> io::Result<()> {
    let folder = state.inner(DIRECTORY)?;
    let name = document.revision.to_string();
    let bytes = document_archive::encode(document);
    let length = u64::try_from(bytes.len()).unwrap_or(u64::MAX);
    let is_there = |page: super::files::FileText| {
        document_archive::decode(&page.bytes).is_some_and(|kept| kept.hash == document.hash)
    };
    // An unreadable file is replaced.
    if folder.read(&name, length).ok().flatten().is_some_and(is_there) {
        return Ok(());
    }
    folder.replace(&name, UNFINISHED, &bytes)?;
    let sizes = folder.list()?;
    let kept = sizes.iter().filter_map(|(name, size)| {
        Some((document_archive::revision_of(name.to_str().ok()?)?, *size))
    });
    surplus(kept.collect(), document.revision)
        .into_iter()
        .try_for_each(|revision| folder.remove(&revision.to_string()))
}

/// Which of the revisions with these sizes have to be removed so that the others fit: the oldest
/// first, and `newest` never.
pub(crate) fn surplus(mut kept: Vec<(u64, u64)>, newest: u64) -> Vec<u64> {
    let mut bytes: u64 = kept.iter().map(|(_, size)| size).sum();
    let mut count = kept.len();
    kept.retain(|(revision, _)| *revision != newest);
    kept.sort();
    let mut gone = Vec::new();
    for (revision, size) in kept {
        if count <= DOCUMENTS_MAX && bytes <= BYTES_MAX {
            break;
        }
        gone.push(revision);
        (count, bytes) = (count - 1, bytes - size);
    }
    gone
}

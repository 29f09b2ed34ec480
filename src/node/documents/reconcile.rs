//! Decides what to do about the exported cluster.yaml. The decision compares the content of the
//! file with the last export (the version that the daemon last wrote to the file) and with the
//! committed document.
//!
//! | the file contains | the committed document | action |
//! |---|---|---|
//! | nothing | | export the committed document |
//! | the committed document | | none |
//! | the last export | is newer than the export | export the committed document |
//! | the last export | is older than the export, as far as this node knows | none |
//! | a manual edit | differs from the last export | move the edit aside, then export |
//! | an invalid manual edit | is the last export | report the error once, and leave the file |
//! | a valid manual edit | is the last export | propose the edit |

use quorate_protocol::durable::Document;
use quorate_protocol::types::{Hash, Position};

/// Identifies one version of cluster.yaml by its content and by its place in the cluster's history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct DocumentVersion {
    /// The term and version with which the document was committed.
    pub position: Position,
    /// The revision number of the document.
    pub revision: u64,
    /// The SHA-256 hash of the document's text.
    pub hash: Hash,
}

impl DocumentVersion {
    /// Returns the version of `document`.
    pub(crate) fn of(document: &Document) -> Self {
        let Document { position, revision, .. } = *document;
        Self { position, revision, hash: document.body_hash() }
    }
}

/// What the exported file currently contains.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FileContent {
    /// The file does not exist, or a power failure left it empty.
    Nothing,
    /// The file is a valid cluster.yaml, whose content has this hash.
    Valid(Hash),
    /// The file is invalid or unreadable. The hash tells different invalid contents apart.
    Invalid(Hash),
}

/// The action to take on the exported file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ReconcileAction {
    /// Leave the file as it is.
    Nothing,
    /// Record that the file already contains the committed document.
    Note,
    /// Overwrite the file with the committed document.
    Export,
    /// Move the edited file to another name, and then write the committed document.
    SetAside,
    /// Report why the file is invalid, and leave it unchanged.
    ReportInvalid,
    /// Propose the edited file to the master.
    Propose,
}

/// Decides what to do about the cluster.yaml in the state directory, whose content is `found`. See
/// the table in the module documentation.
///
/// `exported` is the version that the daemon last wrote to the file, or `None` if that is unknown.
/// `reported` is the hash of the content that was last reported as invalid.
pub(crate) fn next_action(
    found: FileContent,
    exported: Option<DocumentVersion>,
    committed: DocumentVersion,
    reported: Option<Hash>,
) -> ReconcileAction {
    let hash = match found {
        FileContent::Nothing => return ReconcileAction::Export,
        FileContent::Valid(hash) | FileContent::Invalid(hash) => hash,
    };

    // The file already contains the committed document, so it need not be written. However, the
    // daemon's record of what it last wrote (`exported`) may be out of date. The action `Note` then
    // updates only that record.
    if hash == committed.hash {
        let is_noted = exported.is_some_and(|exported| {
            (exported.revision, exported.hash) == (committed.revision, committed.hash)
        });
        return if is_noted { ReconcileAction::Nothing } else { ReconcileAction::Note };
    }

    // The file differs from the committed document, so it may hold a manual edit. If the daemon has
    // no record of what it last wrote there, it cannot tell on which revision that edit is based.
    // Move the file aside instead of proposing it.
    let Some(exported) = exported else { return ReconcileAction::SetAside };

    // The file has not been edited since the daemon wrote it, so it can be overwritten with the
    // committed document. But leave it alone if the version that the daemon wrote is newer than
    // `committed`.
    if hash == exported.hash {
        let is_ahead = exported.position > committed.position;
        return if is_ahead { ReconcileAction::Nothing } else { ReconcileAction::Export };
    }

    // The file has been edited by hand, starting from the version `exported`. If another version
    // has been committed since, the edit is outdated, so move it aside instead of proposing it.
    if exported.hash != committed.hash {
        return ReconcileAction::SetAside;
    }
    match found {
        // `Nothing` cannot occur here, because it was handled above.
        FileContent::Nothing | FileContent::Valid(_) => ReconcileAction::Propose,
        FileContent::Invalid(_) if reported == Some(hash) => ReconcileAction::Nothing,
        FileContent::Invalid(_) => ReconcileAction::ReportInvalid,
    }
}

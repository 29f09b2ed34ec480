//! Decides what to do about the exported cluster.yaml: from the content of the file, the last
//! export and the committed document.
//!
//! | the file contains | the committed document | action |
//! |---|---|---|
//! | nothing | | write it |
//! | the committed document | | none |
//! | the last export | is newer | write it |
//! | the last export | is not yet known to be as new | none |
//! | something else | differs from the last export | move the file aside, write it |
//! | something else, not valid | is the last export | report once, leave the file |
//! | something else, valid | is the last export | propose it |

use quorate_protocol::durable::Document;
use quorate_protocol::types::{Hash, Position};

/// Identifies a document: its content, and its place in history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct DocumentVersion {
    /// The position at which it was committed.
    pub position: Position,
    /// Its content revision.
    pub revision: u64,
    /// The SHA-256 of its bytes.
    pub hash: Hash,
}

impl DocumentVersion {
    /// The version of `document`.
    pub(crate) fn of(document: &Document) -> Self {
        let Document { position, revision, .. } = *document;
        Self { position, revision, hash: document.body_hash() }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FileContent {
    /// The file does not exist, or a power failure left it empty.
    Nothing,
    /// A valid cluster.yaml.
    Valid(Hash),
    /// Anything else, identified by this hash.
    Invalid(Hash),
}

/// What to do about the file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ReconcileAction {
    /// Nothing.
    Nothing,
    /// Note that the file contains the committed document.
    Note,
    /// Write the committed document.
    Export,
    /// Keep the file under another name, then write the committed document.
    SetAside,
    /// Report what is wrong with the file, and leave it.
    ReportInvalid,
    /// Propose it to the master.
    Propose,
}

/// Decides what to do. `reported` is the content that was last reported as invalid; `exported` is
/// none if the last export is unknown.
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
    if hash == committed.hash {
        let is_noted = exported.is_some_and(|exported| {
            (exported.revision, exported.hash) == (committed.revision, committed.hash)
        });
        return if is_noted { ReconcileAction::Nothing } else { ReconcileAction::Note };
    }
    let Some(exported) = exported else { return ReconcileAction::SetAside };
    if hash == exported.hash {
        let is_ahead = exported.position > committed.position;
        return if is_ahead { ReconcileAction::Nothing } else { ReconcileAction::Export };
    }
    if exported.hash != committed.hash {
        return ReconcileAction::SetAside;
    }
    match found {
        FileContent::Nothing | FileContent::Valid(_) => ReconcileAction::Propose,
        FileContent::Invalid(_) if reported == Some(hash) => ReconcileAction::Nothing,
        FileContent::Invalid(_) => ReconcileAction::ReportInvalid,
    }
}

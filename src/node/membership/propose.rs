//! Proposes an edit of cluster.yaml on behalf of the daemon itself. In place of an author, the edit
//! records this node's name and what it did.

use std::fmt;

use quorate_protocol::durable::Document;
use quorate_protocol::edit::{EditOutcome, Rejection};
use quorate_protocol::effects::ClientReply;
use quorate_settings::cluster;
use quorate_settings::yaml_edit::{self, YamlEdit};
use quorate_setup::author;

use crate::core::driver::Driver;

/// The reason why an edit was not committed, or may not have been.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum EditFailure {
    /// The edit cannot be applied to this text of cluster.yaml, so a retry is pointless until the
    /// text changes.
    Permanent(String),
    /// The master has rejected the edit, or there is no master.
    Rejected(Rejection),
    /// No decision arrived in time. The edit may have been committed nevertheless.
    Unknown,
}

impl fmt::Display for EditFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Permanent(why) => f.write_str(why),
            Self::Rejected(why) => why.fmt(f),
            Self::Unknown => f.write_str("the outcome of the edit is unknown"),
        }
    }
}

/// Applies `yaml_edits` to `document`, and proposes the result to the master, which may be another
/// node. Returns the new revision.
///
/// `action` describes the edit for the history, without this node's name. An example is `promoted
/// pi`.
pub(crate) fn propose(
    driver: &Driver,
    document: &Document,
    yaml_edits: &[YamlEdit],
    action: &str,
) -> Result<u64, EditFailure> {
    let body = yaml_edit::write(&document.body, yaml_edits)
        .map_err(|error| EditFailure::Permanent(error.to_string()))?;
    propose_body(driver, document, &body, action).map(|document| document.revision)
}

/// Like `propose`, but takes the complete new text, and returns the committed document.
pub(crate) fn propose_body(
    driver: &Driver,
    old: &Document,
    body: &str,
    action: &str,
) -> Result<Document, EditFailure> {
    let Document { position, revision, .. } = *old;
    let mut document = cluster::document(body, "cluster.yaml", position, revision)
        .map_err(|problem| EditFailure::Permanent(problem.to_string()))?;
    document.byline = author::of_daemon(driver.name(), action);

    match driver.propose(revision, &mut document) {
        Some(ClientReply::Edited(EditOutcome::Committed { position, revision })) => {
            Ok(Document { position, revision, ..document })
        }
        Some(ClientReply::Edited(EditOutcome::Rejected(why))) => Err(EditFailure::Rejected(why)),
        _ => Err(EditFailure::Unknown),
    }
}

//! Proposes an edit of the document in the name of this node, once. Its byline says which node did
//! what.

use std::fmt;

use quorate_config::settings::cluster;
use quorate_config::settings::yaml_edit::{self, YamlEdit};
use quorate_protocol::durable::Document;
use quorate_protocol::edit::{EditOutcome, Rejection};
use quorate_protocol::effects::ClientReply;

use crate::core::driver::Driver;
use crate::membership::author;

/// Why an edit was not committed, as far as is known.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum EditFailure {
    /// The text cannot be changed in this way; only another text can.
    Permanent(String),
    /// The master refused it, or there is none.
    Rejected(Rejection),
    /// It may have been committed nevertheless.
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

/// Proposes `document` with the changes `yaml_edits`, wherever the master is. `action` says what
/// this node did, as in `alpha promoted pi`, without the name. Returns the content revision.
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

/// The same with the complete new text. Returns the committed document.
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

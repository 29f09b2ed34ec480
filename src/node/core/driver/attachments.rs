//! The attachment of the document (R78): edits that keep it, and named records (R94).

use std::fmt;
use std::time::Duration;

use log::Level;
use quorate_config::wire::attachment;
use quorate_config::wire::codec::WireError;
use quorate_protocol::durable::Document;
use quorate_protocol::effects::{ClientReply, ClientRequest, EditOutcome, Rejection};
use quorate_protocol::types::Hash;
use quorate_system::clock::retry;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Driver;
use crate::events::logger::repeated;

/// How long an edit waits for a moment between two attachments.
const EDIT_RETRY_FOR: Duration = Duration::from_secs(3);
const EDIT_RETRY_PAUSE: Duration = Duration::from_millis(20);

/// A named record for a frequent reader: it is decoded again only if the document has changed.
#[derive(Debug, Default)]
pub struct CachedRecord<T> {
    document: Option<Hash>,
    record: T,
}

impl<T: DeserializeOwned + Default> CachedRecord<T> {
    /// The record of that name; the default if it is missing or cannot be read.
    pub fn read(&mut self, document: &Document, name: &str) -> &T {
        if self.document.replace(document.hash) != Some(document.hash) {
            self.record = readable(document, name).unwrap_or_default();
        }
        &self.record
    }
}

/// Why a named record was not changed, or may not have been.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RecordUpdateError {
    /// Nothing was changed.
    Rejected(Rejection),
    /// The document has no room for it. Nothing was changed.
    TooLarge(WireError),
    /// The change may still be committed.
    Unknown,
}

impl fmt::Display for RecordUpdateError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rejected(why) => why.fmt(f),
            Self::TooLarge(error) => write!(f, "with its records, cluster.yaml would be {error}"),
            Self::Unknown => f.write_str("a majority has not confirmed it in time"),
        }
    }
}

impl Driver {
    /// The committed record of that name. One that cannot be read is logged, and counts as missing.
    pub fn record<T: DeserializeOwned>(&self, name: &str) -> Option<T> {
        readable(&self.committed(), name)
    }

    /// Commits what `change` makes of the record of that name, and waits for that; `None` leaves it
    /// as it is. `change` runs again if anything else was committed first. Only the master can do
    /// this, also while a gate holds it back. A master before 0.7 drops named records, or leaves
    /// them unchanged: see [`Self::voters_keep_records`].
    pub fn update_record<T: Serialize + DeserializeOwned>(
        &self,
        name: &str,
        mut change: impl FnMut(Option<T>) -> Option<T>,
    ) -> Result<(), RecordUpdateError> {
        self.update_attachment(|present| {
            Some(attachment::with_named(present, name, &change(readable(present, name))?))
        })
    }

    /// The same for several records: `change` returns the document with another attachment.
    pub(super) fn update_attachment(
        &self,
        mut change: impl FnMut(&Document) -> Option<Result<Document, WireError>>,
    ) -> Result<(), RecordUpdateError> {
        let attempt = || {
            let present = self.committed();
            let Some(document) = change(&present) else { return Ok(()) };
            let document = document.map_err(RecordUpdateError::TooLarge)?;
            // A change that is still pending may replace what is committed.
            if document.hash == present.hash && self.accepted().position == present.position {
                return Ok(());
            }
            let reply = self.outcome_of(ClientRequest::Attach { document });
            let Some(ClientReply::Edited(outcome)) = reply else {
                return Err(RecordUpdateError::Unknown);
            };
            match outcome {
                EditOutcome::Committed { .. } => Ok(()),
                EditOutcome::Rejected(why) => Err(RecordUpdateError::Rejected(why)),
                EditOutcome::Unknown => Err(RecordUpdateError::Unknown),
            }
        };
        let pending = Err(RecordUpdateError::Rejected(Rejection::EditPending));
        retry(EDIT_RETRY_FOR, EDIT_RETRY_PAUSE, attempt, |outcome| *outcome == pending)
    }

    /// Proposes an edit that is based on `revision`, and waits for its outcome; none if that is not
    /// known in time. `document` gets the present attachment.
    pub fn propose(&self, revision: u64, document: &mut Document) -> Option<ClientReply> {
        let [pending, too_short] = [Rejection::EditPending, Rejection::LeaseTooShort]
            .map(|why| Some(ClientReply::Edited(EditOutcome::Rejected(why))));
        let attempt = || -> Result<_, WireError> {
            *document = attachment::inherit(document, &self.accepted())?;
            let proposal = ClientRequest::Propose { revision, document: document.clone() };
            Ok((self.outcome_of(proposal), document.attached().is_some()))
        };
        let may_pass = |(reply, had_attachment): &(Option<ClientReply>, bool)| {
            let has_attachment = || *had_attachment || self.accepted().attached().is_some();
            // An adapting lease grows when an edit needs that (R82).
            let adapts = || self.committed().config.timing.adapt().is_some();
            *reply == pending && has_attachment() || *reply == too_short && adapts()
        };
        let is_temporary = |outcome: &Result<_, _>| outcome.as_ref().is_ok_and(may_pass);
        let reply = match retry(EDIT_RETRY_FOR, EDIT_RETRY_PAUSE, attempt, is_temporary) {
            Ok((reply, _)) => reply,
            Err(error) => {
                log::warn!("with the incident record, an edit would be {error}");
                return pending;
            }
        };
        if reply == too_short && document.config.timing == self.committed().config.timing {
            // The edit is not at fault: the master is losing its majority.
            let why = Rejection::NotMaster { master: None };
            return Some(ClientReply::Edited(EditOutcome::Rejected(why)));
        }
        reply
    }
}

fn readable<T: DeserializeOwned>(document: &Document, name: &str) -> Option<T> {
    attachment::named(document, name).unwrap_or_else(|why| {
        repeated(Level::Error, format!("the replicated record `{name}` cannot be read: {why}"));
        None
    })
}

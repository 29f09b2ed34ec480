//! Updates the *attachment*: data that is replicated with cluster.yaml, but is not part of its text
//! (R78).
//!
//! The attachment contains named records, such as the record of jobs (R94). An edit of cluster.yaml
//! has to carry the attachment over.

use std::fmt;
use std::time::Duration;

use log::Level;
use quorate_protocol::durable::Document;
use quorate_protocol::effects::{ClientReply, ClientRequest, EditOutcome, Rejection};
use quorate_protocol::types::Hash;
use quorate_system::clock::retry;
use quorate_system::logger::repeated;
use quorate_wire::attachment;
use quorate_wire::codec::WireError;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Driver;

/// How long an edit is retried after a temporary rejection, for example because an update of the
/// attachment is still pending.
const EDIT_RETRY_FOR: Duration = Duration::from_secs(3);
const EDIT_RETRY_PAUSE: Duration = Duration::from_millis(20);

/// A cache for a replicated record that is read often. The record is decoded again only after a new
/// version of cluster.yaml or of its attachment.
#[derive(Debug, Default)]
pub struct CachedRecord<T> {
    /// The hash of the document from which `record` was decoded.
    document: Option<Hash>,
    record: T,
}

impl<T: DeserializeOwned + Default> CachedRecord<T> {
    /// Returns the record `name` from `document`, or the default value if the record is missing or
    /// cannot be decoded.
    pub fn read(&mut self, document: &Document, name: &str) -> &T {
        if self.document != Some(document.hash) {
            self.document = Some(document.hash);
            self.record = decode_record(document, name).unwrap_or_default();
        }
        &self.record
    }
}

/// The reason why an update of a replicated record has failed, or may have failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RecordUpdateError {
    /// The update was rejected. Nothing was changed.
    Rejected(Rejection),
    /// The record would make cluster.yaml exceed its size limit. Nothing was changed.
    TooLarge(WireError),
    /// A majority has not confirmed the update in time. It may still be committed later.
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

/// The result of proposing an edit once.
struct ProposalAttempt {
    /// The reply, or `None` after a timeout.
    reply: Option<ClientReply>,
    /// Whether the proposed cluster.yaml had replicated records attached to it.
    had_attachment: bool,
}

impl Driver {
    /// Returns the committed record `name`. A record that cannot be decoded is logged and treated
    /// as missing.
    pub fn record<T: DeserializeOwned>(&self, name: &str) -> Option<T> {
        decode_record(&self.committed(), name)
    }

    /// Updates the replicated record `name`, and waits until the update is committed.
    ///
    /// `change` receives the current record and returns the new one, or `None` to leave it
    /// unchanged. It is called again if another update is committed first.
    ///
    /// Only the master can update records. It can do so as soon as it is elected, even before it
    /// may start services.
    pub fn update_record<T: Serialize + DeserializeOwned>(
        &self,
        name: &str,
        mut change: impl FnMut(Option<T>) -> Option<T>,
    ) -> Result<(), RecordUpdateError> {
        self.update_attachment(|present| {
            let record = change(decode_record(present, name))?;
            Some(attachment::with_named(present, name, &record))
        })
    }

    /// Like `update_record`, but for all records that are attached to cluster.yaml. `change`
    /// receives the committed document, and returns one of:
    /// - `Some(Ok(_))`: the document with the changed records;
    /// - `Some(Err(_))`: that document would be too large;
    /// - `None`: nothing is to be changed.
    pub(super) fn update_attachment(
        &self,
        mut change: impl FnMut(&Document) -> Option<Result<Document, WireError>>,
    ) -> Result<(), RecordUpdateError> {
        let attempt = || {
            let present = self.committed();
            let Some(document) = change(&present) else { return Ok(()) };
            let document = document.map_err(RecordUpdateError::TooLarge)?;

            // If `document` equals the committed one, no commit is needed, unless an earlier update
            // is still pending. That update would overwrite the records that the caller wants to
            // keep, so `document` must be committed after it.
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

        // Retry while another edit is pending. Each attempt starts from the latest committed
        // document.
        let pending = Err(RecordUpdateError::Rejected(Rejection::EditPending));
        retry(EDIT_RETRY_FOR, EDIT_RETRY_PAUSE, attempt, |outcome| *outcome == pending)
    }

    /// Proposes `document` as an edit of `revision`, and waits for the reply. Returns `None` on a
    /// timeout.
    ///
    /// The replicated records that are attached to the current cluster.yaml must survive the edit,
    /// so they are first copied into `document`.
    pub fn propose(&self, revision: u64, document: &mut Document) -> Option<ClientReply> {
        let attempt = || -> Result<ProposalAttempt, WireError> {
            *document = attachment::inherit(document, &self.accepted())?;
            let proposal = ClientRequest::Propose { revision, document: document.clone() };
            let reply = self.outcome_of(proposal);
            Ok(ProposalAttempt { reply, had_attachment: document.attached().is_some() })
        };
        let is_temporary = |outcome: &Result<ProposalAttempt, WireError>| {
            outcome.as_ref().is_ok_and(|attempt| self.is_temporary_rejection(attempt))
        };

        let reply = match retry(EDIT_RETRY_FOR, EDIT_RETRY_PAUSE, attempt, is_temporary) {
            Ok(attempt) => attempt.reply,
            // cluster.yaml would be too large together with its attached records. The reply to the
            // client, `EditPending`, does not state this reason, so log it.
            Err(error) => {
                log::warn!("with the incident record, an edit would be {error}");
                return rejected(Rejection::EditPending);
            }
        };

        if reply == rejected(Rejection::LeaseTooShort)
            && document.config.timing == self.committed().config.timing
        {
            // The edit was rejected because the master's lease is too short. That has two possible
            // causes: the edit's timing settings need a longer lease, or the master is losing its
            // majority and cannot renew the lease. This edit leaves the timing unchanged, so tell
            // the client that there is no master.
            return rejected(Rejection::NotMaster { master: None });
        }
        reply
    }

    /// Returns whether `attempt` was rejected for a reason that may soon disappear.
    fn is_temporary_rejection(&self, attempt: &ProposalAttempt) -> bool {
        if attempt.reply == rejected(Rejection::EditPending) {
            // The edit was rejected because another one is pending. If cluster.yaml has attached
            // records, the pending edit may be an automatic update of one of them, which finishes
            // quickly. So a retry is worthwhile in that case.
            attempt.had_attachment || self.accepted().attached().is_some()
        } else if attempt.reply == rejected(Rejection::LeaseTooShort) {
            // With adaptive timing, the master lengthens its lease if an edit needs a longer one
            // (R82). A retry can then succeed.
            self.committed().config.timing.adapt().is_some()
        } else {
            false
        }
    }
}

/// Returns the reply for an edit that is rejected for the reason `why`.
fn rejected(why: Rejection) -> Option<ClientReply> {
    Some(ClientReply::Edited(EditOutcome::Rejected(why)))
}

/// Decodes the record `name`. Logs an error and returns `None` if the record cannot be decoded.
fn decode_record<T: DeserializeOwned>(document: &Document, name: &str) -> Option<T> {
    attachment::named(document, name).unwrap_or_else(|why| {
        repeated(Level::Error, format!("the replicated record `{name}` cannot be read: {why}"));
        None
    })
}

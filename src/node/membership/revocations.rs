//! Records which credentials the cluster has revoked, so that every node knows them, however few
//! revisions its archive has.
//!
//! Every node compares the revisions that it sees, and the master commits the result. A master that
//! is lost before that leaves it to its successor.

use std::collections::BTreeSet;
use std::time::Duration;

use log::Level;
use quorate_config::settings::cluster::ClusterDocument;
use quorate_config::settings::credentials::Credentials;
use quorate_config::wire::attachment;
use quorate_protocol::durable::Document;

use crate::core::driver::Driver;
use crate::events::logger::repeated;

const RECORD: &str = "revoked";
/// The oldest ids are forgotten beyond this number.
const REVOKED_MAX: usize = 300;
const RETRY_AFTER: Duration = Duration::from_secs(2);

/// The ids of the revoked credentials, oldest first: see [`Credentials::ids`].
pub fn revoked(document: &Document) -> Vec<String> {
    let record = attachment::named(document, RECORD).unwrap_or_else(|why| {
        repeated(Level::Warn, format!("the list of revoked keys cannot be read: {why}"));
        None
    });
    record.unwrap_or_default()
}

#[derive(Default)]
pub(crate) struct Revocations {
    /// The revision that was read last, and the credentials that it accepts.
    accepted: Option<(u64, BTreeSet<String>)>,
    /// Revoked, and not seen in the record yet.
    unrecorded: BTreeSet<String>,
}

impl Revocations {
    /// Returns the time until the next attempt, if one is needed.
    pub(crate) fn poll(&mut self, driver: &Driver, document: &Document, decides: bool) -> Duration {
        if self.accepted.as_ref().is_none_or(|(revision, _)| *revision != document.revision) {
            self.compare(document);
        }
        if !self.unrecorded.is_empty() {
            let recorded = revoked(document);
            self.unrecorded.retain(|id| !recorded.contains(id));
        }
        if self.unrecorded.is_empty() || !decides {
            return Duration::MAX;
        }
        // If an older master drops the record, the archives remain.
        if driver.voters_keep_records() {
            let outcome = driver.update_record(RECORD, |ids: Option<Vec<String>>| {
                let mut ids = ids.unwrap_or_default();
                ids.retain(|id| !self.unrecorded.contains(id));
                ids.extend(self.unrecorded.iter().cloned());
                Some(ids.split_off(ids.len().saturating_sub(REVOKED_MAX)))
            });
            match outcome {
                Ok(()) => self.unrecorded.clear(),
                Err(why) => log::debug!("revoked keys are recorded later: {why}"),
            }
        }
        RETRY_AFTER
    }

    fn compare(&mut self, document: &Document) {
        let ids = Credentials::of(ClusterDocument::of(document)).ids();
        self.unrecorded.extend(self.accepted.take().into_iter().flat_map(|(_, old)| old));
        self.unrecorded.retain(|id| !ids.contains(id));
        self.accepted = Some((document.revision, ids));
    }
}

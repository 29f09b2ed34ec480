//! Maintains the replicated list of revoked credentials. With this list, a node can recognize a
//! revoked credential even if it has not kept the old revision of cluster.yaml that contained it.
//!
//! A credential counts as revoked when a new revision omits it. Only the master commits the list.
//! But every node keeps track of revocations, so that it can commit them if the master fails before
//! doing so.

use std::collections::BTreeSet;
use std::time::Duration;

use log::Level;
use quorate_protocol::durable::Document;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::credentials::Credentials;
use quorate_system::logger::repeated;
use quorate_wire::attachment;

use crate::core::driver::Driver;

/// The name of the replicated record that holds the list.
const RECORD: &str = "revoked";
/// The maximum number of ids in the list. The oldest ids are dropped first.
const REVOKED_MAX: usize = 300;
/// The delay before another attempt to commit the list.
const RETRY_AFTER: Duration = Duration::from_secs(2);

/// Returns the ids of the revoked credentials, oldest first. See [`Credentials::ids`].
pub fn revoked(document: &Document) -> Vec<String> {
    let record = attachment::named(document, RECORD).unwrap_or_else(|why| {
        repeated(Level::Warn, format!("the list of revoked keys cannot be read: {why}"));
        None
    });
    record.unwrap_or_default()
}

/// Detects revoked credentials, and keeps them until they are in the replicated list.
#[derive(Default)]
pub(crate) struct Revocations {
    /// The last revision of cluster.yaml that was examined, and the ids of the credentials that it
    /// accepts.
    accepted: Option<(u64, BTreeSet<String>)>,
    /// The ids of revoked credentials that are not in the replicated list yet.
    unrecorded: BTreeSet<String>,
}

impl Revocations {
    /// Detects new revocations in `document`, and commits them if this node is master. Returns the
    /// time until the next attempt, or `Duration::MAX` if none is needed.
    pub(crate) fn poll(
        &mut self,
        driver: &Driver,
        document: &Document,
        is_master: bool,
    ) -> Duration {
        if self.accepted.as_ref().is_none_or(|(revision, _)| *revision != document.revision) {
            self.compare(document);
        }

        // Drop the ids that the master has recorded in the meantime.
        if !self.unrecorded.is_empty() {
            let recorded = revoked(document);
            self.unrecorded.retain(|id| !recorded.contains(id));
        }
        if self.unrecorded.is_empty() || !is_master {
            return Duration::MAX;
        }

        let outcome = driver.update_record(RECORD, |ids: Option<Vec<String>>| {
            // Append the new ids without duplicates, and keep only the newest `REVOKED_MAX`.
            let mut ids = ids.unwrap_or_default();
            ids.retain(|id| !self.unrecorded.contains(id));
            ids.extend(self.unrecorded.iter().cloned());
            Some(ids.split_off(ids.len().saturating_sub(REVOKED_MAX)))
        });
        match outcome {
            Ok(()) => self.unrecorded.clear(),
            Err(why) => log::debug!("revoked keys are recorded later: {why}"),
        }
        RETRY_AFTER
    }

    /// Marks a credential as revoked if the previous revision of cluster.yaml accepted it, but
    /// `document` does not.
    fn compare(&mut self, document: &Document) {
        let current_ids = Credentials::of(ClusterDocument::of(document)).ids();

        // The revoked credentials are those of the previous revision that the current one lacks. So
        // add all previous ids to `unrecorded`, and then remove the current ones.
        if let Some((_, previous_ids)) = self.accepted.take() {
            self.unrecorded.extend(previous_ids);
        }
        self.unrecorded.retain(|id| !current_ids.contains(id));

        self.accepted = Some((document.revision, current_ids));
    }
}

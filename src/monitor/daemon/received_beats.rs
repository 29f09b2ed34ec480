//! The last beat that a master has received from each job, which the page of the job shows.
//!
//! The incident record may have only one beat in ten minutes (M29). So the master also sends the
//! time of the last beat along with its probe results, and the other nodes keep that time in
//! memory. A new master passes on the times that it has got from its predecessor.
//!
//! These times are only displayed. No verdict depends on them.

use std::collections::BTreeMap;

use quorate_alerting::config::{CHECKS_MAX, MonitorConfig, NAME_BYTES_MAX};
use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;
use quorate_protocol::types::Term;
use serde::{Deserialize, Serialize};

/// The last beat of one job, as the master of `term` knows it.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ReceivedBeat {
    pub(super) term: Term,
    /// When the beat arrived, in cluster time.
    pub(super) time: WallTime,
    /// The scheduled run for which this master expects the next beat. `None` if the job has no
    /// schedule, or if an earlier master has received the beat.
    pub(super) next_slot: Option<WallTime>,
}

/// The last beats of all jobs.
#[derive(Default)]
pub(super) struct ReceivedBeats {
    checks: BTreeMap<Name, ReceivedBeat>,
}

impl ReceivedBeats {
    /// Stores `beat`, unless a later master has reported on the check `name`. Returns whether
    /// anything has changed.
    pub(super) fn store(&mut self, name: &Name, beat: ReceivedBeat) -> bool {
        let is_accepted = match self.checks.get(name) {
            Some(known) => known.term <= beat.term && *known != beat,
            // The sender may use a later revision of cluster.yaml with entirely different checks,
            // so allow twice the usual maximum.
            None => self.checks.len() < 2 * CHECKS_MAX && name.len() <= NAME_BYTES_MAX,
        };

        if is_accepted {
            self.checks.insert(name.clone(), beat);
        }
        is_accepted
    }

    /// Returns the last beat of the check `name` that this node has learned of. The incident record
    /// may have a later one.
    pub(super) fn get(&self, name: &str) -> Option<ReceivedBeat> {
        self.checks.get(name).copied()
    }

    /// Forgets the checks that `config` does not have.
    pub(super) fn reconfigure(&mut self, config: &MonitorConfig) {
        self.checks.retain(|name, _| config.checks.contains_key(name));
    }
}

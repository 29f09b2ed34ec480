//! The part of the incident record that tracks the cluster itself: clean shutdowns of voters, and
//! periods without a master.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;
use serde::{Deserialize, Serialize};

/// The state needed to monitor the cluster itself.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct WatchRecord {
    /// Whether incidents about the cluster itself are enabled. Only a master sets this field, so it
    /// is false in a cluster that has never had one.
    pub is_active: bool,
    /// The unreachable voters that were shut down cleanly, with the time of each shutdown.
    pub stopped: BTreeMap<Name, WallTime>,
    /// The most recent master. This is tracked only if alerts about failovers are enabled.
    pub master: Option<Name>,
    /// The start and end of the most recent periods in which no node held the master's lease,
    /// oldest first. An unknown start is stored as the end of the previous period, or as time zero
    /// if there is no previous period.
    pub vacancies: Vec<(WallTime, WallTime)>,
}

impl WatchRecord {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(crate) fn times_mut(&mut self) -> impl Iterator<Item = &mut WallTime> {
        let vacancies = self.vacancies.iter_mut().flat_map(|(from, until)| [from, until]);
        self.stopped.values_mut().chain(vacancies)
    }

    /// Returns the total time between `from` and `until` in which no node held the master's lease.
    /// Monitoring was interrupted for that time.
    pub(crate) fn vacant_within(&self, from: WallTime, until: WallTime) -> Duration {
        // Add up the part of each period without a master (vacancy) that lies between `from` and
        // `until`. For a vacancy outside that range, `since` saturates to zero.
        self.vacancies.iter().map(|&(began, ended)| ended.min(until).since(began.max(from))).sum()
    }
}

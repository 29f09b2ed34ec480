//! What the record keeps about the cluster itself: clean stops, and the times without a master.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;
use serde::{Deserialize, Serialize};

/// The part of the record that is about the cluster itself. Releases before 0.7 drop it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct WatchRecord {
    /// Whether all voters were seen with a release that knows these incidents (M9).
    pub is_active: bool,
    /// The silent voters that stopped cleanly, and when.
    pub stopped: BTreeMap<Name, WallTime>,
    /// The last master, while failovers are reported.
    pub master: Option<Name>,
    /// The latest times without a lease holder, oldest first. One whose beginning is not known begins
    /// where the one before it ends, or at zero.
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

    /// For how long nothing was judged between two times.
    pub(crate) fn vacant_within(&self, from: WallTime, until: WallTime) -> Duration {
        self.vacancies.iter().map(|&(began, ended)| ended.min(until).since(began.max(from))).sum()
    }
}

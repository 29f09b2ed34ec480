//! A simulated node's copy of the replicated record, with the state that the node shows to users
//! and the uptime that it counts from that copy.

use std::sync::Arc;
use std::time::Duration;

use crate::record::Record;
use crate::record::currency::{Confirmation, RecordSpan, UptimeCounter};
use crate::time::Now;

#[derive(Default)]
pub(crate) struct Replica {
    /// The last committed record that this node has received.
    copy: Arc<Record>,
    /// The master's last confirmation that `copy` is current.
    confirmation: Option<Confirmation>,
    counter: UptimeCounter,
    /// The record that the node's status pages show, or `None` if they show every state as unknown.
    pub(crate) shown: Option<Arc<Record>>,
    /// The spans that the last call of `observe` counted toward uptime.
    pub(crate) counted: Vec<RecordSpan>,
    /// The total number of seconds that were counted toward uptime since the last restart.
    pub(crate) seconds_counted: u64,
}

impl Replica {
    /// Resets everything but the copy of the record, because only the copy is stored on disk.
    pub(super) fn restart(&mut self) {
        *self = Self { copy: self.copy.clone(), ..Self::default() };
    }

    /// Stores the committed record, and notes the master's confirmation that this record is
    /// current.
    pub(super) fn confirm(&mut self, committed: &Arc<Record>, now: Now) {
        self.copy = committed.clone();
        let master = "master".into();
        let heartbeat = Duration::from_secs(1);
        self.confirmation = Some(Confirmation { master, at: now.local, heartbeat });
    }

    /// Updates the shown record and the uptime count. Called once per second.
    pub(super) fn observe(&mut self, now: Now) {
        match self.confirmation.as_ref().filter(|it| it.is_current(now.local)) {
            Some(confirmation) => {
                self.shown = Some(self.copy.clone());
                self.counted =
                    self.counter.observe(&self.copy, confirmation.at, now).unwrap_or_default();
            }
            None => {
                self.shown = None;
                self.counted.clear();
                self.counter.interrupt();
            }
        }

        self.seconds_counted +=
            self.counted.iter().flat_map(|it| it.seconds.clone()).count() as u64;
    }
}

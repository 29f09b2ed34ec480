//! A node's copy of the record, and what its readers and its uptime history get from it.

use std::sync::Arc;
use std::time::Duration;

use crate::record::Record;
use crate::record::currency::{Confirmation, RecordSpan, UptimeCounter};
use crate::time::Now;

#[derive(Default)]
pub(crate) struct Replica {
    copy: Arc<Record>,
    confirmation: Option<Confirmation>,
    counter: UptimeCounter,
    /// What its pages show; none for unknown.
    pub(crate) shown: Option<Arc<Record>>,
    /// What it has counted at its last look.
    pub(crate) counted: Vec<RecordSpan>,
    pub(crate) seconds_counted: u64,
}

impl Replica {
    /// Only the copy is on disk.
    pub(super) fn restart(&mut self) {
        *self = Self { copy: self.copy.clone(), ..Self::default() };
    }

    pub(super) fn confirm(&mut self, committed: &Arc<Record>, now: Now) {
        self.copy = committed.clone();
        let master = "master".into();
        let heartbeat = Duration::from_secs(1);
        self.confirmation = Some(Confirmation { master, at: now.local, heartbeat });
    }

    pub(super) fn observe(&mut self, now: Now) {
        let confirmation = self.confirmation.as_ref().filter(|it| it.is_current(now.local));
        self.shown = confirmation.map(|_| self.copy.clone());
        self.counted.clear();
        match confirmation {
            Some(it) => {
                self.counted = self.counter.observe(&self.copy, it.at, now).unwrap_or_default()
            }
            None => self.counter.interrupt(),
        }
        self.seconds_counted +=
            self.counted.iter().flat_map(|it| it.seconds.clone()).count() as u64;
    }
}

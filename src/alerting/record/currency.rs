//! Whether a node's copy of the record is current, and which seconds it may count as uptime (M13).
//!
//! Knowing who is master is not enough: a node may learn of the master only through others, or be
//! unable to store what it commits. A copy is current only while the master keeps confirming that
//! it has committed nothing later.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::LocalTime;

use crate::mutant::{MonitorRule, keeps};
use crate::record::Record;
use crate::time::Now;

/// How long a confirmation lasts beyond two heartbeats: time to fetch the next one through a peer.
const VALIDITY_EXTRA: Duration = Duration::from_secs(3);
/// A longer pause between two samples is a gap: the process was stopped, or the time has jumped.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// At one moment the master had committed nothing later than this node's copy of the record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Confirmation {
    pub master: Name,
    pub at: LocalTime,
    /// The interval at which the master confirms.
    pub heartbeat: Duration,
}

impl Confirmation {
    /// Whether the copy may be shown as the present state.
    pub fn is_current(&self, now: LocalTime) -> bool {
        now.since(self.at) <= self.heartbeat * 2 + VALIDITY_EXTRA
            || !keeps(MonitorRule::OldIsUnknown)
    }

    /// Whether the next confirmation should have come by now.
    pub fn is_overdue(&self, now: LocalTime) -> bool {
        now.since(self.at) > self.heartbeat * 2
    }
}

/// The seconds, since 1970, for which a node has seen one record.
#[derive(Clone, Debug)]
pub struct RecordSpan {
    pub seconds: Range<u64>,
    pub record: Arc<Record>,
    seen: LocalTime,
    /// Whether the record had been confirmed since the previous sample.
    was_confirmed: bool,
}

/// Holds back each second of uptime until the master has confirmed the record that was seen in it.
#[derive(Clone, Debug, Default)]
pub struct UptimeCounter {
    last: Option<Now>,
    unconfirmed: Vec<RecordSpan>,
}

impl UptimeCounter {
    /// Counts nothing until the next sample: the record is not current, or the time is not known.
    pub fn interrupt(&mut self) {
        *self = Self::default();
    }

    /// Samples a current record, about once a second. Returns what may be counted now, or `None`
    /// at the end of a gap.
    pub fn observe(
        &mut self,
        record: &Arc<Record>,
        confirmed: LocalTime,
        now: Now,
    ) -> Option<Vec<RecordSpan>> {
        let previous = self.last.replace(now);
        let Some(last) = previous.filter(|last| follows_without_gap(*last, now)) else {
            self.unconfirmed.clear();
            return None;
        };
        let is_strict = keeps(MonitorRule::ConfirmedUptime);
        // After missed confirmations, a new record may have been committed at any time in between.
        if self.unconfirmed.len() > 1 || self.unconfirmed.iter().any(|it| !it.was_confirmed) {
            self.unconfirmed.retain(|span| Arc::ptr_eq(&span.record, record));
        }
        let seconds = last.wall.0 / 1000 + 1..now.wall.0 / 1000 + 1;
        self.unconfirmed.push(RecordSpan {
            seconds,
            record: Arc::clone(record),
            seen: now.local,
            was_confirmed: confirmed >= last.local,
        });
        let count = self.unconfirmed.partition_point(|it| it.seen <= confirmed || !is_strict);
        Some(self.unconfirmed.drain(..count).collect())
    }
}

/// Whether `now` is shortly after `last` on both clocks.
fn follows_without_gap(last: Now, now: Now) -> bool {
    (last.wall..last.wall.after(PAUSE_MAX)).contains(&now.wall)
        && now.local.since(last.local) < PAUSE_MAX
}

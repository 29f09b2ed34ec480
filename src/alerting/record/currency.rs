//! Decides whether a node's copy of the replicated record is current, and which seconds the node
//! may count as uptime (M13).
//!
//! Knowing the master is not enough. A node may know of the master only through other nodes, or it
//! may be unable to store what the master commits. A copy is therefore only current while the
//! master keeps confirming that it has committed nothing newer.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::LocalTime;

use crate::mutant::{MonitorRule, keeps};
use crate::record::Record;
use crate::time::Now;

/// A node's copy of the record counts as current for two heartbeat intervals after the master's
/// last confirmation, plus this margin. The margin gives the node time to fetch the next
/// confirmation through a peer.
const VALIDITY_EXTRA: Duration = Duration::from_secs(3);
/// The maximum time between two consecutive samples. A longer gap means that the process was
/// suspended, or that the clock has jumped.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// The master's confirmation that, at time `at`, it had committed nothing newer than this node's
/// copy of the record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Confirmation {
    pub master: Name,
    pub at: LocalTime,
    /// The interval at which the master sends confirmations.
    pub heartbeat: Duration,
}

impl Confirmation {
    /// Returns whether this confirmation is recent enough for the local copy of the record to be
    /// shown as the current state.
    pub fn is_current(&self, now: LocalTime) -> bool {
        now.since(self.at) <= self.heartbeat * 2 + VALIDITY_EXTRA
            || !keeps(MonitorRule::OldIsUnknown)
    }

    /// Returns whether the next confirmation is overdue, which is the case after two heartbeat
    /// intervals without one.
    pub fn is_overdue(&self, now: LocalTime) -> bool {
        now.since(self.at) > self.heartbeat * 2
    }
}

/// A range of seconds during which a node saw the same version of the record.
#[derive(Clone, Debug)]
pub struct RecordSpan {
    /// The range, in seconds since the Unix epoch.
    pub seconds: Range<u64>,
    pub record: Arc<Record>,
    /// When the sample that ends this span was taken.
    seen: LocalTime,
    /// Whether the master had confirmed the record between the previous sample and this one.
    was_confirmed: bool,
}

/// Counts seconds toward the uptime history of the checks. Each second is buffered until the master
/// confirms that this node's copy of the record was current at that time.
#[derive(Clone, Debug, Default)]
pub struct UptimeCounter {
    /// The time of the previous sample.
    last: Option<Now>,
    /// The spans that wait for the master's confirmation, oldest first.
    unconfirmed: Vec<RecordSpan>,
}

impl UptimeCounter {
    /// Discards the seconds that still await the master's confirmation, and counts no uptime until
    /// the next sample. This is called when this node's copy of the record is outdated, or when the
    /// time of day is unknown.
    pub fn interrupt(&mut self) {
        *self = Self::default();
    }

    /// Takes a sample of the current record. Must be called about once per second. `confirmed` is
    /// when the master last confirmed that this node's copy is current.
    ///
    /// Returns the time spans that may be counted toward uptime. Returns `None` for the first
    /// sample, and after a gap in the sampling.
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

        // `unconfirmed` holds earlier samples of this node's copy of the record, until the master
        // confirms that the copy was current. That normally happens before the next sample. If it
        // did not, the copy may have been out of date when it was sampled. So discard the samples
        // that were taken of an older version than `record`.
        let has_missed_confirmations =
            self.unconfirmed.len() > 1 || self.unconfirmed.iter().any(|it| !it.was_confirmed);
        if has_missed_confirmations {
            self.unconfirmed.retain(|span| Arc::ptr_eq(&span.record, record));
        }

        // The new span covers the seconds after the previous sample, including the current second.
        let first_second = last.wall.0 / 1000 + 1;
        let current_second = now.wall.0 / 1000;
        let seconds = first_second..current_second + 1;
        self.unconfirmed.push(RecordSpan {
            seconds,
            record: Arc::clone(record),
            seen: now.local,
            was_confirmed: confirmed >= last.local,
        });

        // Remove and return the buffered time spans that the master's latest confirmation covers.
        let count = self
            .unconfirmed
            .partition_point(|it| it.seen <= confirmed || !keeps(MonitorRule::ConfirmedUptime));
        Some(self.unconfirmed.drain(..count).collect())
    }
}

/// Returns whether `now` is shortly after `last` on both the wall clock and the monotonic clock.
fn follows_without_gap(last: Now, now: Now) -> bool {
    (last.wall..last.wall.after(PAUSE_MAX)).contains(&now.wall)
        && now.local.since(last.local) < PAUSE_MAX
}

//! Counts what has happened on this node since the daemon started, for the metrics.
//!
//! The counters have their own lock, which is held only briefly to update or copy them.

use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use quorate_protocol::effects::{ClockFault, Event};
use quorate_settings::hooks::HookName;
use quorate_storage::daemon_event::DaemonEvent;
use quorate_storage::histogram::Histogram;
use quorate_system::thread::lock;
use quorate_wire::codes::Code;

use crate::events::describe;

/// The histogram buckets for the duration of a failover, in microseconds.
const FAILOVER_STEPS_US: &[u64] = &[
    5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000, 5_000_000,
    10_000_000, 30_000_000,
];

/// The values of all counters.
#[derive(Clone, Debug)]
pub(crate) struct Counts {
    /// The number of events for each event code. A change of master is counted twice: under
    /// `Code::MasterChanged`, and under the code of its reason.
    codes: Vec<(Code, u64)>,
    /// The durations of the failovers that made this node master. Each is measured from the last
    /// message of the previous master until this node began to act.
    pub failovers: Histogram,
    /// The number of stalls, in which the election loop ran long after its deadline.
    pub stalls: u64,
    /// The total duration of all stalls.
    pub stalled: Duration,
    /// The completed runs of hooks, grouped by hook and result.
    pub hooks: Vec<Runs>,
    /// Whether node.yaml was valid when it was last read.
    pub is_sound: bool,
    /// When node.yaml was last reloaded successfully, in nanoseconds since 1970. Zero if it has not
    /// been reloaded since the daemon started.
    pub read_at_ns: u64,
}

/// The totals for all runs of one hook that had the same result.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Runs {
    pub hook: HookName,
    /// The label for the result in the metrics, such as `ok` or `timed-out`.
    pub result: &'static str,
    /// The number of runs.
    pub count: u64,
    /// The total duration of the runs.
    pub took: Duration,
}

impl Counts {
    /// Returns how often `code` has occurred.
    pub(crate) fn of(&self, code: Code) -> u64 {
        let found = self.codes.iter().find(|(counted, _)| *counted == code);
        found.map_or(0, |(_, count)| *count)
    }

    fn bump(&mut self, code: Code) {
        match self.codes.iter_mut().find(|(counted, _)| *counted == code) {
            Some((_, count)) => *count += 1,
            None => self.codes.push((code, 1)),
        }
    }
}

/// The counters, shared between threads.
#[derive(Debug)]
pub(crate) struct Counters(Mutex<Counts>);

impl Default for Counters {
    fn default() -> Self {
        Self(Mutex::new(Counts {
            codes: Vec::new(),
            failovers: Histogram::new(FAILOVER_STEPS_US),
            stalls: 0,
            stalled: Duration::ZERO,
            hooks: Vec::new(),
            is_sound: true,
            read_at_ns: 0,
        }))
    }
}

impl Counters {
    /// Returns a copy of all counters.
    pub(crate) fn read(&self) -> Counts {
        self.lock().clone()
    }

    /// Counts events of the election protocol, and records the duration of each failover that this
    /// node won.
    pub(crate) fn count_protocol_events(&self, events: &[Event]) {
        for event in events {
            let DaemonEvent { code, reason, .. } = describe(event);
            let mut counts = self.lock();
            counts.bump(code);
            if let (Code::MasterChanged, Some(reason)) = (code, reason) {
                counts.bump(reason);
            }

            if let Event::Elected { election_timing: timing, .. } = event {
                let span = timing.detect + timing.vote + timing.commit;
                counts.failovers.note(u64::try_from(span.as_micros()).unwrap_or(u64::MAX));
            }
        }
    }

    /// Counts one event with `code`. This is for events that do not come from the election
    /// protocol.
    pub(crate) fn count(&self, code: Code) {
        self.lock().bump(code);
    }

    /// Counts `clock_fault` if it is a stall. Other kinds of fault are ignored.
    pub(crate) fn count_clock_fault(&self, clock_fault: &ClockFault) {
        if let ClockFault::Stall(by) = clock_fault {
            let mut counts = self.lock();
            counts.stalls += 1;
            counts.stalled = counts.stalled.saturating_add(*by);
        }
    }

    /// Counts a completed run of a hook.
    pub(crate) fn count_hook_run(&self, hook: HookName, result: &'static str, took_ms: u64) {
        let took = Duration::from_millis(took_ms);
        let mut counts = self.lock();

        let is_match = |runs: &&mut Runs| runs.hook == hook && runs.result == result;
        match counts.hooks.iter_mut().find(is_match) {
            Some(runs) => {
                runs.count += 1;
                runs.took = runs.took.saturating_add(took);
            }
            None => counts.hooks.push(Runs { hook, result, count: 1, took }),
        }
    }

    /// Records a successful reload of node.yaml. `now_ns` is the time in nanoseconds since 1970.
    pub(crate) fn record_reload(&self, now_ns: u64) {
        let mut counts = self.lock();
        counts.is_sound = true;
        counts.read_at_ns = now_ns;
    }

    /// Records that a reload of node.yaml was rejected.
    pub(crate) fn record_rejected_reload(&self) {
        self.lock().is_sound = false;
    }

    fn lock(&self) -> MutexGuard<'_, Counts> {
        lock(&self.0)
    }
}

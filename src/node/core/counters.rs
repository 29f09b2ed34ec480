//! Counters of this node since the daemon started, for the metrics. Their lock is held for one
//! addition or one copy.

use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use quorate_config::settings::hooks::HookName;
use quorate_config::wire::codes::Code;
use quorate_protocol::effects::{ClockFault, Event};
use quorate_system::thread::lock;

use crate::events::{DaemonEvent, describe};
use crate::storage::histogram::Histogram;

/// Buckets of the time without a master, in microseconds.
const FAILOVER_STEPS_US: &[u64] = &[
    5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000, 5_000_000,
    10_000_000, 30_000_000,
];

/// All counters.
#[derive(Clone, Debug)]
pub(crate) struct Counts {
    /// Events by their codes, and changes of the known master by their reasons.
    codes: Vec<(Code, u64)>,
    /// Each time it became master: from the last sign of the previous master until it acted.
    pub failovers: Histogram,
    /// How often the election loop ran far too late.
    pub stalls: u64,
    /// The total delay of these.
    pub stalled: Duration,
    /// Completed runs of hooks, by result.
    pub hooks: Vec<Runs>,
    /// Whether node.yaml was valid when it was last read.
    pub is_sound: bool,
    /// When node.yaml was last read and applied, in nanoseconds since 1970; zero for the start of
    /// the daemon.
    pub read_at_ns: u64,
}

/// The runs of one hook with one result.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Runs {
    pub hook: HookName,
    pub result: &'static str,
    /// The number of runs.
    pub count: u64,
    /// Their total duration.
    pub took: Duration,
}

impl Counts {
    /// How often `code` occurred.
    pub(crate) fn of(&self, code: Code) -> u64 {
        let found = self.codes.iter().find(|(known, _)| *known == code);
        found.map_or(0, |(_, count)| *count)
    }

    fn bump(&mut self, code: Code) {
        match self.codes.iter_mut().find(|(known, _)| *known == code) {
            Some((_, count)) => *count += 1,
            None => self.codes.push((code, 1)),
        }
    }
}

/// The counters, behind a lock.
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
    /// A copy of all counters.
    pub(crate) fn read(&self) -> Counts {
        self.lock().clone()
    }

    /// Counts events of the node.
    pub(crate) fn note(&self, events: &[Event]) {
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

    /// Counts an event of the daemon.
    pub(crate) fn count(&self, code: Code) {
        self.lock().bump(code);
    }

    /// Counts a clock or scheduling fault.
    pub(crate) fn count_clock_fault(&self, clock_fault: &ClockFault) {
        if let ClockFault::Stall(by) = clock_fault {
            let mut counts = self.lock();
            counts.stalls += 1;
            counts.stalled = counts.stalled.saturating_add(*by);
        }
    }

    /// Counts a completed run of a hook.
    pub(crate) fn ran(&self, hook: HookName, result: &'static str, took_ms: u64) {
        let took = Duration::from_millis(took_ms);
        let mut counts = self.lock();
        let is_it = |runs: &&mut Runs| runs.hook == hook && runs.result == result;
        match counts.hooks.iter_mut().find(is_it) {
            Some(runs) => {
                runs.count += 1;
                runs.took = runs.took.saturating_add(took);
            }
            None => counts.hooks.push(Runs { hook, result, count: 1, took }),
        }
    }

    /// Notes that node.yaml was read again and applied, at `now_ns` since 1970.
    pub(crate) fn taken(&self, now_ns: u64) {
        let mut counts = self.lock();
        (counts.is_sound, counts.read_at_ns) = (true, now_ns);
    }

    /// Notes that node.yaml was read again and rejected.
    pub(crate) fn refused(&self) {
        self.lock().is_sound = false;
    }

    fn lock(&self) -> MutexGuard<'_, Counts> {
        lock(&self.0)
    }
}

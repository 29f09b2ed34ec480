//! Detects that the core makes no progress; the process then aborts, so that a node that hangs does
//! not hold mastership.
//!
//! Elapsed time alone proves nothing: a process that was stopped or suspended made no progress
//! either, and is sound. The detector therefore counts its own turns, which stop with the process,
//! and three of them must see the same standstill.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError};
use quorate_system::clock;

/// The time between two turns: three turns that see the same standstill span two seconds.
pub(crate) const TURN: Duration = Duration::from_secs(1);

/// How many turns must see the same standstill.
pub(crate) const STRIKES_MAX: u32 = 3;

/// The progress of the core, readable without the lock.
#[derive(Debug, Default)]
pub(crate) struct LoopProgress {
    begun: AtomicU64,
    ended: AtomicU64,
    due_boot_ns: AtomicU64,
    last_boot_ns: AtomicU64,
}

/// The progress at one moment.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Marks {
    /// Steps of the core begun so far.
    pub begun: u64,
    /// Steps completed so far.
    pub ended: u64,
    /// The latest time at which the core should run, by boot time; zero means no deadline.
    pub due_boot_ns: u64,
}

impl LoopProgress {
    /// A step of the core begins: the lock has been acquired.
    pub(crate) fn begin(&self) {
        self.begun.fetch_add(1, SeqCst);
    }

    /// A step ends; the next one is due at `due_boot_ns`.
    pub(crate) fn end(&self, now_boot_ns: u64, due_boot_ns: Option<u64>) {
        self.last_boot_ns.store(now_boot_ns, SeqCst);
        self.due_boot_ns.store(due_boot_ns.unwrap_or(0), SeqCst);
        self.ended.fetch_add(1, SeqCst);
    }

    /// The current progress.
    pub(crate) fn marks(&self) -> Marks {
        Marks {
            begun: self.begun.load(SeqCst),
            ended: self.ended.load(SeqCst),
            due_boot_ns: self.due_boot_ns.load(SeqCst),
        }
    }

    /// The time since the last step.
    pub(crate) fn age(&self, now_boot_ns: u64) -> Duration {
        Duration::from_nanos(now_boot_ns.saturating_sub(self.last_boot_ns.load(SeqCst)))
    }
}

/// The result of one turn of the detector.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum StallVerdict {
    /// There was progress, or nothing was due.
    Alive,
    /// There was no progress since the last turn, although something was due.
    Stalled,
    /// The same for so many turns that the core must have stopped.
    Dead,
}

/// Counts the turns that saw the same standstill.
#[derive(Debug, Default)]
pub(crate) struct StallDetector {
    last: Marks,
    strikes: u32,
}

impl StallDetector {
    /// One turn: checks the progress at `now_boot_ns`.
    pub(crate) fn step(&mut self, marks: Marks, now_boot_ns: u64) -> StallVerdict {
        let is_inside = marks.begun != marks.ended;
        let is_overdue = marks.due_boot_ns != 0 && marks.due_boot_ns < now_boot_ns;
        let has_moved = marks.ended != self.last.ended;
        self.last = marks;
        if !is_inside && !is_overdue {
            self.strikes = 0;
            return StallVerdict::Alive;
        }
        // The first sight of a standstill counts as one; any completed step starts the count again.
        self.strikes = if has_moved { 1 } else { self.strikes + 1 };
        if self.strikes >= STRIKES_MAX { StallVerdict::Dead } else { StallVerdict::Stalled }
    }
}

/// Watches `loop_progress` until `stop` closes. Calls `dead` when the core makes no progress; that
/// must not return to a running daemon.
pub(crate) fn watch(loop_progress: &LoopProgress, stop: &Receiver<()>, dead: impl Fn()) {
    let mut watchdog = StallDetector::default();
    while let Err(RecvTimeoutError::Timeout) = stop.recv_timeout(TURN) {
        if watchdog.step(loop_progress.marks(), clock::now().boot_ns) == StallVerdict::Dead {
            dead();
        }
    }
}

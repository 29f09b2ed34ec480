//! Detects that the election loop has stopped making progress. The daemon then aborts, so that a
//! hung node does not remain master.
//!
//! The detector checks the loop periodically, and reacts when three checks in a row see the same
//! stall. It uses no timeout, because a timeout would also expire while a healthy process is
//! stopped or suspended. The checks simply do not run during such a pause.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError};
use quorate_system::clock;

/// The interval between two checks for a stalled election loop.
pub(crate) const TURN: Duration = Duration::from_secs(1);

/// The number of checks in a row that must see the same stall before the election loop counts as
/// dead.
pub(crate) const STRIKES_MAX: u32 = 3;

/// The progress counters of the election loop, which can be read without the driver's lock. See
/// `Marks` for the meaning of the first three fields.
#[derive(Debug, Default)]
pub(crate) struct LoopProgress {
    begun: AtomicU64,
    ended: AtomicU64,
    due_boot_ns: AtomicU64,
    /// When the last step ended, in nanoseconds on the boot-time clock.
    last_boot_ns: AtomicU64,
}

/// A copy of the election loop's progress counters.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Marks {
    /// The number of steps of the state machine that have begun.
    pub begun: u64,
    /// The number of steps that have completed.
    pub ended: u64,
    /// When the next step of the state machine is due, in nanoseconds on the boot-time clock. Zero
    /// means that there is no deadline.
    pub due_boot_ns: u64,
}

impl LoopProgress {
    /// Records the start of a step. The caller has just acquired the driver's lock.
    pub(crate) fn begin(&self) {
        self.begun.fetch_add(1, SeqCst);
    }

    /// Records the end of a step, and that the next step is due at `due_boot_ns`.
    pub(crate) fn end(&self, now_boot_ns: u64, due_boot_ns: Option<u64>) {
        self.last_boot_ns.store(now_boot_ns, SeqCst);
        self.due_boot_ns.store(due_boot_ns.unwrap_or(0), SeqCst);
        self.ended.fetch_add(1, SeqCst);
    }

    /// Returns the current progress counters.
    pub(crate) fn marks(&self) -> Marks {
        Marks {
            begun: self.begun.load(SeqCst),
            ended: self.ended.load(SeqCst),
            due_boot_ns: self.due_boot_ns.load(SeqCst),
        }
    }

    /// Returns the time that has passed since the last completed step.
    pub(crate) fn age(&self, now_boot_ns: u64) -> Duration {
        Duration::from_nanos(now_boot_ns.saturating_sub(self.last_boot_ns.load(SeqCst)))
    }
}

/// The result of one check by the stall detector.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum StallVerdict {
    /// No step is running or overdue.
    Alive,
    /// A step is still running or is overdue, which may be temporary.
    Stalled,
    /// No step has completed for so many checks that the election loop must be hung.
    Dead,
}

/// Counts how many checks in a row have seen the same stall.
#[derive(Debug, Default)]
pub(crate) struct StallDetector {
    /// The progress at the previous check.
    last: Marks,
    /// The number of checks in a row that have seen the current stall.
    strikes: u32,
}

impl StallDetector {
    /// Checks the progress `marks`, which were read at `now_boot_ns`.
    pub(crate) fn step(&mut self, marks: Marks, now_boot_ns: u64) -> StallVerdict {
        let is_in_step = marks.begun != marks.ended;
        let is_overdue = marks.due_boot_ns != 0 && marks.due_boot_ns < now_boot_ns;
        let has_moved = marks.ended != self.last.ended;
        self.last = marks;

        if !is_in_step && !is_overdue {
            self.strikes = 0;
            return StallVerdict::Alive;
        }

        // The loop is in the middle of a step, or is late for one, so it may be stalled. `strikes`
        // counts the checks in a row that have seen the same stall. If the loop has completed a
        // step since the last check, this is a new stall, so restart at 1.
        self.strikes = if has_moved { 1 } else { self.strikes + 1 };
        if self.strikes >= STRIKES_MAX { StallVerdict::Dead } else { StallVerdict::Stalled }
    }
}

/// Checks `loop_progress` periodically until the `stop` channel closes. Calls `dead` if the
/// election loop hangs; that callback must end the daemon.
pub(crate) fn watch(loop_progress: &LoopProgress, stop: &Receiver<()>, dead: impl Fn()) {
    let mut detector = StallDetector::default();
    while let Err(RecvTimeoutError::Timeout) = stop.recv_timeout(TURN) {
        if detector.step(loop_progress.marks(), clock::now().boot_ns) == StallVerdict::Dead {
            dead();
        }
    }
}

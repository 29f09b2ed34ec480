//! Follows the stops and restarts that the init system performs on the unit of a running step, as
//! for `systemctl restart` (R296). Also counts the crashes after which the init system has started
//! the program again before a check could find the unit down (R313).

use std::time::Duration;

use quorate_protocol::runner::definition::PLANNED_EXIT_AFTER;
use quorate_protocol::runner::effects::UnitTransition;
use quorate_protocol::runner::short_runs::LONG_RUN;
use quorate_protocol::types::Moment;

use crate::unit::RunningUnit;

/// This many crashes in a row are a failure. Under runit, a quick `sv restart` looks like a crash, so
/// a few must be allowed. The limit is below that of the warning about short runs (R300).
const CRASHES_MAX: u32 = 4;

/// What the checks of one unit have shown about its restarts.
#[derive(Debug, Default)]
pub(super) struct UnitRestarts {
    /// The phase of the stop or restart in progress.
    pub(super) transition: Option<UnitTransition>,
    /// How long that phase had lasted when a check first saw it.
    pub(super) noticed_after: Duration,
    /// The highest `start_time` that a check has reported.
    start_time: Option<u64>,
    /// The number of restarts that have succeeded.
    pub(super) count: u32,
    /// The `respawns` that the last check has reported.
    pub(super) respawns: u64,
    /// The highest `program_start` that a check has reported, or zero.
    program_start: u64,
    /// The number of runs in a row that have ended too early, and not on request.
    crashes: u32,
    /// When the present run will have lasted long enough to end that series.
    steady_at: Option<Moment>,
}

impl UnitRestarts {
    /// Notes that the unit has been in the phase `seen` for `elapsed`. The phase only advances, so a
    /// unit that never comes up cannot renew its time.
    pub(super) fn note_transition(&mut self, seen: UnitTransition, elapsed: Duration) {
        if Some(seen) > self.transition {
            self.transition = Some(seen);
            self.noticed_after = elapsed;
        }
    }

    /// Notes that the unit runs. A later `start_time` reveals a restart between two checks.
    pub(super) fn note_running(&mut self, unit: RunningUnit, now: Moment) {
        let was_in_transition = self.transition.take().is_some();
        let has_restarted =
            was_in_transition || self.start_time.is_some_and(|known| known < unit.start_time);
        if has_restarted {
            self.count = self.count.wrapping_add(1);
        }

        if self.steady_at.is_some_and(|at| now.may_have_reached(at)) {
            self.crashes = 0;
        }
        let is_new_program = self.program_start != 0 && self.program_start < unit.program_start;
        let has_respawned = !has_restarted && (is_new_program || self.respawns < unit.respawns);
        if has_respawned && self.steady_at.is_none_or(|at| !now.may_have_reached(at)) {
            self.crashes = self.crashes.saturating_add(1);
        }

        self.start_time = self.start_time.max(Some(unit.start_time));
        self.respawns = unit.respawns;
        self.program_start = self.program_start.max(unit.program_start);
        if has_restarted || has_respawned || self.steady_at.is_none() {
            self.steady_at = Some(now.after(self.steady_run()));
        }
    }

    /// Returns why the unit has failed, if its program keeps crashing.
    pub(super) fn crash_loop(&self) -> Option<String> {
        (self.crashes >= CRASHES_MAX).then(|| {
            format!(
                "it exited {CRASHES_MAX} times in a row within {}s of its start (if that is \
                 intended, set `recycles: true`)",
                self.steady_run().as_secs()
            )
        })
    }

    /// Returns the shortest run whose end does not count as a crash. Under systemd, an exit can be
    /// planned (R295), and has a warning of its own (R300). runit and OpenRC, which report a
    /// `program_start`, keep no exit code.
    fn steady_run(&self) -> Duration {
        if self.program_start == 0 { PLANNED_EXIT_AFTER } else { LONG_RUN }
    }

    /// Notes that the unit is down, so that the init system is not restarting it.
    pub(super) fn note_down(&mut self) {
        self.transition = None;
    }
}

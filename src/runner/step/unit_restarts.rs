//! Follows the stops and restarts that the init system performs on the unit of a running step, as
//! for `systemctl restart` (R296).

use std::time::Duration;

use quorate_protocol::runner::effects::UnitTransition;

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
    pub(super) fn note_running(&mut self, start_time: u64) {
        let was_in_transition = self.transition.take().is_some();
        if was_in_transition || self.start_time.is_some_and(|known| known < start_time) {
            self.count = self.count.wrapping_add(1);
        }
        self.start_time = self.start_time.max(Some(start_time));
    }

    /// Notes that the unit is down, so that the init system is not restarting it.
    pub(super) fn note_down(&mut self) {
        self.transition = None;
    }
}

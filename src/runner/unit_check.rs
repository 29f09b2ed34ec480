//! Skips the periodic checks of a running unit for as long as its traces (the files and processes
//! that determine its state) are unchanged.

use std::time::Duration;

use quorate_protocol::types::Moment;
use quorate_system::init::Init;

use crate::launcher::Launcher;
use crate::probes::{ProbeThread, UNITS_INTERVAL, UnitTraces};

/// The maximum age of a unit's traces (the files and processes that show its state). An older
/// reading is ignored, because the thread that reads the traces may be blocked on a disk.
const TRACES_VALID_FOR: Duration = UNITS_INTERVAL.saturating_add(Duration::from_secs(1));
/// The longest time for which checks are skipped under systemd, whose traces may not show a stop.
const SYSTEMD_SKIP_MAX: Duration = Duration::from_secs(30);

/// The state that decides whether the next periodic check of a unit can be skipped.
#[derive(Debug)]
pub(super) struct UnitCheck {
    /// The thread that watches the unit's *traces*, the files and processes that indicate its
    /// state.
    traces: ProbeThread<Option<UnitTraces>>,
    is_systemd: bool,
    /// When the last check began.
    began: Option<Moment>,
    /// Whether the most recent check that was due has been skipped.
    has_skipped: bool,
}

impl UnitCheck {
    pub(super) fn start(name: &str, launcher: &Launcher) -> Self {
        Self {
            traces: ProbeThread::unit_traces(name, launcher),
            is_systemd: Init::running() == Some(Init::Systemd),
            began: None,
            has_skipped: false,
        }
    }

    /// Returns whether a check that is due can be skipped. It can if the last check has passed
    /// (`has_passed`), and the unit has not changed since that check began. If this returns false,
    /// the caller must run the check, which is recorded as beginning at `now`.
    pub(super) fn skip_due_check(
        &mut self,
        has_passed: bool,
        stop_time: Duration,
        now: Moment,
    ) -> bool {
        self.has_skipped = has_passed && self.is_unchanged(stop_time, now);
        if !self.has_skipped {
            self.began = Some(now);
        }
        self.has_skipped
    }

    /// Returns whether the next check must run at once. That is the case if the last check was
    /// skipped because the unit looked unchanged, and the unit has changed since.
    pub(super) fn is_check_urgent(&self, stop_time: Duration, now: Moment) -> bool {
        self.has_skipped && !self.is_unchanged(stop_time, now)
    }

    /// Returns whether the unit has stayed unchanged since the last check began, judging by its
    /// state files and processes. Returns false if those have not been read recently, or if that
    /// check is too old: a stop must be noticed before the unit's `stop_time` is over.
    fn is_unchanged(&self, stop_time: Duration, now: Moment) -> bool {
        let Some(traces) = self.traces.latest() else { return false };
        let Some(began) = self.began else { return false };

        let was_checked_after_last_change = began.may_have_reached(traces.unchanged_since);
        let are_traces_stale = now.may_have_reached(traces.read.after(TRACES_VALID_FOR));
        let skip_max = SYSTEMD_SKIP_MAX.min(stop_time / 2);
        let is_check_stale = self.is_systemd && now.may_have_reached(began.after(skip_max));
        was_checked_after_last_change && !are_traces_stale && !is_check_stale
    }
}

//! Spares a running unit its checks, for as long as its traces show no change.

use std::time::Duration;

use quorate_protocol::types::Moment;

use crate::runner::launcher::Launcher;
use crate::runner::probes::{ProbeThread, UNITS_INTERVAL, UnitTraces};

/// Older traces show nothing: their thread may hang on a disk.
const TRACES_VALID_FOR: Duration = UNITS_INTERVAL.saturating_add(Duration::from_secs(1));

/// What is known of a unit step between its checks.
#[derive(Debug)]
pub(super) struct UnitCheck {
    traces: ProbeThread<Option<UnitTraces>>,
    /// When the last check began.
    began: Option<Moment>,
    /// Whether a check has been left out since then.
    is_spared: bool,
}

impl UnitCheck {
    pub(super) fn start(name: &str, launcher: &Launcher) -> Self {
        Self { traces: ProbeThread::unit_traces(name, launcher), began: None, is_spared: false }
    }

    /// A check is due. Returns whether it may be left out, because the last one `has_passed` and
    /// nothing has changed since it began.
    pub(super) fn spares_check(&mut self, has_passed: bool, now: Moment) -> bool {
        self.is_spared = has_passed && self.is_unchanged(now);
        if !self.is_spared {
            self.began = Some(now);
        }
        self.is_spared
    }

    /// Whether the unit has changed after a check was left out, so that the next one must not wait.
    pub(super) fn is_check_urgent(&self, now: Moment) -> bool {
        self.is_spared && !self.is_unchanged(now)
    }

    fn is_unchanged(&self, now: Moment) -> bool {
        let Some((traces, began)) = self.traces.latest().zip(self.began) else { return false };
        began.may_have_reached(traces.unchanged_since)
            && !now.may_have_reached(traces.read.after(TRACES_VALID_FOR))
    }
}

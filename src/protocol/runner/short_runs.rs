//! Counts the short runs of a program that is restarted in place (R300).
//!
//! A worker that logs an error and exits with 0 looks like one that has finished its tasks. Neither
//! has failed, but an operator should look at a program that never stays up.

use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::data::types::Moment;
use crate::runner::definition::Step;

/// A run that ends sooner than this is short.
pub const LONG_RUN: Duration = Duration::from_mins(1);
/// This many short runs in a row are a warning.
pub const SHORT_RUNS_MAX: u32 = 5;

/// Whether the programs of a service stay up, from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Endurance {
    /// Every program has run for a minute, or is meant to exit.
    #[default]
    Proven,
    /// A program has not run for a minute yet.
    Unproven,
    /// A program has had too many short runs in a row.
    KeepsExiting,
}

impl Endurance {
    pub(super) fn is_proven(&self) -> bool {
        *self == Self::Proven
    }
}

/// The short runs of one step.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ShortRuns {
    in_a_row: u32,
    /// When the current run will count as long. `None` until it has been seen running.
    pub(super) long_at: Option<Moment>,
    is_long: bool,
}

impl ShortRuns {
    pub(super) fn note_running(&mut self, now: Moment) {
        let long_at = *self.long_at.get_or_insert(now.after(LONG_RUN));
        self.is_long = now.may_have_reached(long_at);
    }

    /// Returns the state with which the next run begins.
    pub(super) fn after_exit(self) -> Self {
        let in_a_row = if self.is_long { 0 } else { self.in_a_row.saturating_add(1) };
        Self { in_a_row, ..Self::default() }
    }

    pub(super) fn endurance(self, step: &Step) -> Endurance {
        if self.is_long || step.recycles() || matches!(step, Step::Script(_)) {
            Endurance::Proven
        } else if self.in_a_row < SHORT_RUNS_MAX {
            Endurance::Unproven
        } else {
            Endurance::KeepsExiting
        }
    }
}

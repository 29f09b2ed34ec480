//! The steps of a service runner that has died. Their supervisors stop them, and each reports its
//! success. The node has cleaned up when all that the runner has listed last have done so (R250).

use std::collections::BTreeSet;

use quorate_config::wire::services::Holdings;
use quorate_protocol::undo::UndoState;

use super::{Services, State};

/// How many reports of supervisors are kept. The oldest runs have the lowest numbers.
const STOPPED_MAX: usize = 4096;

#[derive(Debug, Default)]
pub(super) struct Orphans {
    /// What the last runner has left, until all of it is stopped; none if that is not known.
    pub(super) left: Option<Holdings>,
    /// A report may arrive before the end of the runner's connection is read.
    stopped: BTreeSet<u64>,
}

impl Services {
    /// A supervisor has stopped the step of `run`.
    pub(crate) fn note_stopped(&self, run: u64) {
        let mut state = self.lock();
        state.orphans.stopped.insert(run);
        if state.orphans.stopped.len() > STOPPED_MAX {
            state.orphans.stopped.pop_first();
        }
        self.settle_orphans(&mut state);
    }

    /// The lock keeps the report of a new runner from being overwritten.
    pub(super) fn settle_orphans(&self, state: &mut State) {
        let Orphans { left, stopped } = &mut state.orphans;
        if let Some(left) = left.take_if(|it| !it.needs_runner && it.runs.is_subset(stopped)) {
            if !left.runs.is_empty() {
                log::info!("the supervisors have stopped all steps of the lost service runner");
            }
            self.driver.set_service_undo(UndoState::Done);
        }
    }
}

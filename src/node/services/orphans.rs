//! Tracks the service steps that are left over when the service runner dies.
//!
//! Each step has a supervisor process, which outlives the runner. The supervisor stops the step,
//! and reports that directly to the daemon. This node counts as cleaned up once such a report has
//! arrived for every step that the runner had last listed (R250).

use std::collections::BTreeSet;

use quorate_protocol::undo::UndoState;
use quorate_wire::services::Holdings;

use super::{Services, State};

/// The maximum number of stopped steps that `Orphans::stopped` remembers. When it is full, the
/// oldest entry, which has the lowest run number, is dropped.
const STOPPED_MAX: usize = 4096;

#[derive(Debug, Default)]
pub(super) struct Orphans {
    /// The steps that the last service runner left running. `None` if they are unknown, or once all
    /// of them have stopped.
    pub(super) left_running: Option<Holdings>,
    /// The run numbers of the steps that have stopped, as reported by their supervisor processes.
    /// These reports matter only after the service runner has died. They are collected at all
    /// times, because one can arrive before the daemon has noticed the death.
    stopped: BTreeSet<u64>,
}

impl Services {
    /// Records that a step's supervisor process has stopped the step with the run number `run`.
    pub(crate) fn note_stopped(&self, run: u64) {
        let mut state = self.lock();
        state.orphans.stopped.insert(run);
        if state.orphans.stopped.len() > STOPPED_MAX {
            state.orphans.stopped.pop_first();
        }
        self.finish_cleanup_if_orphans_stopped(&mut state);
    }

    /// After the service runner has died, checks whether all the steps that it left running have
    /// stopped. If so, tells the driver that the cleanup is complete.
    ///
    /// The caller holds the lock on `state`, so that this cannot overwrite a newer report from the
    /// next runner.
    pub(super) fn finish_cleanup_if_orphans_stopped(&self, state: &mut State) {
        let Orphans { left_running, stopped } = &mut state.orphans;
        // The cleanup is complete once every leftover step has stopped. It remains incomplete if
        // `needs_runner` is set, which means that there are leftovers that only a new runner can
        // remove.
        if let Some(left) =
            left_running.take_if(|it| !it.needs_runner && it.runs.is_subset(stopped))
        {
            if !left.runs.is_empty() {
                log::info!("the supervisors have stopped all steps of the lost service runner");
            }
            self.driver.set_service_undo(UndoState::Done);
        }
    }
}

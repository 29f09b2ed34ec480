//! Tracks whether the hooks and the services have cleaned up after this node's last term as master
//! (R84). Identifiers such as `UndoState` call this cleanup *undo*.

use quorate_protocol::effects::Input;
use quorate_protocol::undo::{UndoReport, UndoState};

use super::Driver;

/// Whether the hooks and the services have cleaned up after this node's last term as master.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct CleanupStates {
    pub(super) hooks: UndoReport,
    pub(super) services: UndoState,
}

impl CleanupStates {
    /// Combines the cleanup states of the hooks and the services into one report for the state
    /// machine. The worse of the two states wins.
    pub(super) fn combined(self) -> UndoReport {
        UndoReport { state: self.hooks.state.and(self.services), ..self.hooks }
    }
}

impl Driver {
    /// Records whether the hooks have cleaned up after this node's last term as master (R84).
    pub(crate) fn set_hook_undo(&self, report: UndoReport) {
        self.change_undo(|undo| undo.hooks = report);
    }

    /// Records whether the services have cleaned up after this node's last term as master.
    pub(crate) fn set_service_undo(&self, state: UndoState) {
        self.change_undo(|undo| undo.services = state);
    }

    /// Applies `change` to the cleanup states, and informs the state machine if they have changed.
    fn change_undo(&self, change: impl FnOnce(&mut CleanupStates)) {
        let mut core = self.lock();
        let before = core.undo;
        change(&mut core.undo);

        if core.undo != before {
            let input = Input::Undo(core.undo.combined());
            self.process(core, input);
        }
    }
}

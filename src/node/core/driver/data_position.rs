//! Handles the *data position*, which says how recent a node's data is. This module passes the
//! results of the `position` command to the state machine, and stores the last master's position on
//! disk.

use crossbeam_channel::Receiver;
use quorate_protocol::effects::Input;
use quorate_protocol::outlook::PositionService;

use super::{Core, Driver};

impl Driver {
    /// Sets whether a service provides the `position` command.
    pub(crate) fn set_position_command(&self, has_command: bool) {
        let mut core = self.lock();
        core.node.set_position_command(has_command);
        self.process(core, Input::Tick);
    }

    /// Sets what the record of the services says about the `position` command (R98).
    pub(crate) fn set_position_service(&self, service: PositionService) {
        let mut core = self.lock();
        core.node.set_position_service(service);
        self.process(core, Input::Tick);
    }

    /// Returns a channel that receives a message whenever the `position` command has to run
    /// immediately (R96).
    pub(crate) fn sample_requests(&self) -> Receiver<()> {
        self.sample_requests.receiver.clone()
    }

    /// Writes the last master's data position to disk if the state machine has changed it (R98).
    pub(super) fn store_last_master(&self, core: &mut Core) {
        if core.node.stored_last_master() != core.stored_last_master.as_ref() {
            core.stored_last_master = core.node.stored_last_master().cloned();
            if let Some(disk_metadata) = self.disk_metadata.get() {
                disk_metadata.set_last_master(core.stored_last_master.clone());
            }
        }
    }
}

//! Data positions: the node's requests for a sample, and the stored position of the last master.

use crossbeam_channel::Receiver;

use super::{Core, Driver};

impl Driver {
    /// Gets a message when the `position` command has to run at once (R96).
    pub fn sample_requests(&self) -> Receiver<()> {
        self.sample_requests.1.clone()
    }

    pub(super) fn request_sample(&self) {
        // One slot is enough: the next run begins after all requests so far.
        self.sample_requests.0.try_send(()).ok();
    }

    /// Stores the last master's position if the node has changed it (R98).
    pub(super) fn store_last_master(&self, core: &mut Core) {
        if core.node.stored_last_master() != core.last_master.as_ref() {
            core.last_master = core.node.stored_last_master().cloned();
            if let Some(disk_metadata) = self.disk_metadata.get() {
                disk_metadata.set_last_master(core.last_master.clone());
            }
        }
    }
}

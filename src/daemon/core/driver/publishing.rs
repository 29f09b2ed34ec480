//! What the driver publishes after each step for readers that do not take the lock. Whether this
//! node acts is not part of it; see [`crate::daemon::core::acting_window`].

use std::sync::Arc;

use super::{Core, Driver};
use crate::daemon::core::counters::Counters;
use crate::daemon::core::snapshot::Snapshot;
use crate::protocol::status::CurrentRole;
use crate::protocol::types::Moment;

impl Driver {
    /// The snapshot of this node after its last step. Takes no lock.
    pub fn snapshot(&self) -> Arc<Snapshot> {
        self.snapshot_cell.read()
    }

    /// The counters. Takes no lock.
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    pub(super) fn publish(&self, core: &Core, now: Moment) {
        let mut summary = core.node.summary(now);
        if core.holders.is_held() && summary.current_role == CurrentRole::Master {
            summary.current_role = CurrentRole::Winner;
        }
        let place = self.snapshot_cell.read().place;
        self.snapshot_cell.put(Snapshot {
            summary,
            place,
            lease_holder: core.node.lease_holder(now),
        });
    }
}

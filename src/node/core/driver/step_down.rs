//! After a node steps down as master, it avoids running for election for a while (the *hold-off*).
//! This module keeps that state on disk, so that a restart of the daemon does not cancel it.

use std::time::Duration;

use quorate_protocol::node::Node;
use quorate_storage::disk_metadata::DiskMetadata;
use quorate_system::clock::{self, Reading};
use quorate_wire::state_metadata::HoldOff;

use super::{Core, Driver};

impl Driver {
    /// Writes two values to disk if either has changed:
    ///
    /// - the *hold-off*, the time until which this node avoids running for election after a
    ///   step-down;
    /// - whether this node has given up mastership after repeated failures.
    pub(super) fn store_step_down(&self, core: &mut Core) {
        let hold_off = core.node.hold_off();
        let has_given_up = core.node.has_given_up();
        if hold_off == core.stored_hold_off && has_given_up == core.stored_has_given_up {
            return;
        }

        core.stored_hold_off = hold_off;
        core.stored_has_given_up = has_given_up;

        let Some(disk_metadata) = self.disk_metadata.get() else { return };
        // The boot-time clock restarts at a reboot, so also store the deadline `until` as a
        // wall-clock time.
        let hold_off = hold_off.map(|until| {
            let Reading { moment, wall_ns } = clock::read();
            let left = Duration::from_nanos(until.boot_ns.saturating_sub(moment.boot_ns));
            let left_ms = u64::try_from(left.as_millis()).unwrap_or(u64::MAX);
            HoldOff {
                boot: clock::boot_id(),
                until_boot_ns: until.boot_ns,
                until_ms: (wall_ns / 1_000_000).saturating_add(left_ms),
                left_ms,
            }
        });
        disk_metadata.set_step_down(hold_off, has_given_up);
    }
}

/// Restores two values that the previous daemon has stored:
///
/// - for how much longer the node avoids running for election, because it has stepped down as
///   master;
/// - whether the node had given up mastership after repeated failures.
pub(crate) fn restore_step_down(node: Node, disk_metadata: &DiskMetadata) -> Node {
    let node = node.with_given_up(disk_metadata.marks().has_given_up);

    let Reading { moment, wall_ns } = clock::read();
    let stored = disk_metadata.marks().hold_off;
    let left = stored.and_then(|stored| {
        stored.left(clock::boot_id().as_deref(), moment.boot_ns, wall_ns / 1_000_000)
    });

    match left {
        Some(left) => node.held_off(left, moment),
        None => node,
    }
}

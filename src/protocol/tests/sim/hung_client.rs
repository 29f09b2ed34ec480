//! Simulates a hung `quorate run`, the client that passes the daemon's orders on to the supervisor.
//!
//! While the client hangs, the supervisor keeps its last deadline, and does not notice the death of
//! the daemon. When the client resumes, the supervisor gets the delayed orders, or only the order
//! to start. The daemon still learns that the children have exited, because it watches them itself.

use super::configs;
use super::world::World;
use crate::effects::ActivityOrder;
use crate::timing::Timing;

impl World {
    pub(crate) fn hang_client(&mut self, node: usize) {
        self.trace.note(self.now, format_args!("the client of {} hangs", configs::name(node)));
        self.machines[node].delayed_orders.get_or_insert_default();
    }

    pub(crate) fn resume_client(&mut self, node: usize) {
        let machine = &mut self.machines[node];
        let Some(mut orders) = machine.delayed_orders.take() else { return };
        self.trace.note(self.now, format_args!("the client of {} goes on", machine.id));

        if machine.draw.one_in(2) {
            orders.retain(|(order, _)| matches!(order, ActivityOrder::Start { .. }));
        }
        for (order, timing) in orders {
            self.deliver_late(node, order, timing);
        }
    }

    /// Passes a delayed order to the supervisor, which starts nothing after the order's deadline.
    fn deliver_late(&mut self, node: usize, order: ActivityOrder, timing: Timing) {
        let machine = &mut self.machines[node];
        if let ActivityOrder::Start { term, until, .. } = order
            && machine.clocks.read(self.now).may_have_reached(until)
        {
            return self.confirm_stopped(node, term);
        }

        // The master may have committed edits since it gave the order.
        let daemon = machine.node.as_ref().expect("delayed orders end with their daemon");
        let committed = daemon.committed().position;

        let was_idle = machine.guard.children().is_none();
        machine.guard.execute(order, timing, self.now, &mut machine.draw);
        machine.guard.note_missed_order();
        self.follow_order(node, order, was_idle, committed);
    }
}

//! Simulates how daemons and their child processes start, pause and end on their machines.
//!
//! Faults and the daemons' orders trigger these transitions.

use core::time::Duration;
use std::sync::Arc;

use super::clock::Clocks;
use super::configs;
use super::counters::Count;
use super::history::Fact;
use super::machine::SleepState;
use super::missing::Missing;
use super::world::{Due, World};
use crate::effects::{ActivityOrder, ClockFault, Input};
use crate::meeting::StartCause;
use crate::membership::Member;
use crate::node::Node;
use crate::types::{Position, Term};

/// The longest time that the hook supervisor takes to notice that its daemon has died.
const ORPHANS_NOTICED_MAX: Duration = Duration::from_secs(1);

impl World {
    // ---- the daemon's process ------------------------------------------------------------

    /// Kills the daemon of `node`, which loses all state that is not on disk. The hook supervisor
    /// notices this after a short delay.
    pub(crate) fn crash(&mut self, node: usize) {
        let machine = &mut self.machines[node];
        if machine.node.take().is_none() {
            return;
        }

        self.trace.note(self.now, format_args!("{} crashes", machine.id));
        self.end_checks(node);
        self.end_copy_of(node);

        // Invalidate the timers and inputs that were meant for this process.
        let machine = &mut self.machines[node];
        machine.instance_id += 1;
        machine.naps += 1;
        machine.backlog.clear();
        if let Some(orders) = &mut machine.delayed_orders {
            orders.clear();
        }
        machine.cancel_wake_up();
        let instance_id = machine.instance_id;

        let was_suspended = machine.nap == SleepState::Suspended;
        machine.nap = SleepState::Awake;
        if was_suspended {
            // Restart the stopped clocks, with no drift.
            machine.clocks.set_rates(self.now, 0, 0);
        }

        if machine.acting().is_some() {
            self.counters.add(Count::CrashesWhileActing);
        }

        // A disk write that is in progress may or may not complete.
        let machine = &mut self.machines[node];
        let (lost_record, replaced_record) = machine.disk.crash(&mut machine.draw);
        if let Some(replaced_record) = replaced_record {
            self.record_written(node, &replaced_record);
        }
        self.observe(&Fact::Crashed { node, lost_record });

        // Reschedule the supervisor's timer, and let the supervisor notice the crash a little
        // later.
        self.look(node);
        let after = self.machines[node].draw.skewed(Duration::ZERO, ORPHANS_NOTICED_MAX);
        self.queue.put(self.now.after(after), Due::Orphaned { node, instance_id });
    }

    /// Cuts the power of `node`. The daemon and its children end at once, and the clocks restart
    /// near zero.
    pub(crate) fn lose_power(&mut self, node: usize) {
        self.crash(node);
        self.set_start_cause(node, StartCause::Interruption);

        let machine = &mut self.machines[node];
        let uptime = machine.draw.between(Duration::from_millis(1), Duration::from_secs(1));
        machine.clocks = Clocks::new(self.now, uptime, uptime);
        machine.recorded = None;
        machine.delayed_orders = None;

        if let Some(term) = machine.guard.lose_power() {
            self.observe(&Fact::Died { term });
        }
    }

    /// Starts the daemon of `node`, unless it is already running or the machine has no usable
    /// state. The children of the previous daemon may still be alive.
    pub(crate) fn start(&mut self, node: usize) {
        let may_run_daemon = self.may_run_daemon(node);
        let machine = &mut self.machines[node];
        if machine.node.is_some() || machine.is_gone || machine.is_away || !may_run_daemon {
            return;
        }

        self.trace.note(self.now, format_args!("{} starts", machine.id));
        machine.instance_id += 1;
        self.begin_checks(node);

        // Load the state from the disk, and check that the daemon may start with it.
        let machine = &mut self.machines[node];
        let before = machine.disk.write_back();
        machine.knows_disk_failed = false;
        self.record_written(node, &before);
        let machine = &mut self.machines[node];
        let record = machine.disk.record().clone();
        let Some(record) = self.first_record(node, record) else { return };

        let machine = &mut self.machines[node];
        let started = Node::new(record, machine.clocks.read(self.now), machine.draw.bits());
        machine.node = Some(Arc::new(match self.missing {
            Some(Missing::Rule(rule)) => started.without(rule),
            _ => started,
        }));
        self.attach_replica(node);

        // Initialize the parts of the daemon that surround the protocol, then deliver its first
        // tick.
        let accepted = self.machines[node].disk.record().accepted.position;
        self.observe(&Fact::Started { node, accepted });
        self.meet(node);
        self.begin_watch(node);
        self.report_hooks(node);
        self.step(node, Input::Tick);

        for peer in (0..self.plan.size).filter(|peer| *peer != node) {
            self.open_soon(node, peer);
            self.open_soon(peer, node);
        }
        self.clear_crash(node);
    }

    /// Tells the restarted daemon on `node` that it may release the lease that the crashed daemon
    /// held as master. Does nothing while the crashed daemon's programs are still running.
    pub(crate) fn clear_crash(&mut self, node: usize) {
        let skips_inspection = self.missing == Some(Missing::CrashInspection);
        if let Some(input) = self.machines[node].clear_crash(skips_inspection) {
            self.counters.add(Count::CrashesCleared);
            self.feed(node, input);
        }
    }

    /// Pauses the daemon of `node`, or suspends its whole machine, until `resume` is called.
    pub(crate) fn put_to_sleep(&mut self, node: usize, nap: SleepState) {
        let machine = &mut self.machines[node];
        if !machine.is_awake() {
            return;
        }

        self.trace.note(self.now, format_args!("{} is {nap:?}", machine.id));
        if machine.acting().is_some() {
            self.counters.add(Count::NapsWhileActing);
        }

        machine.nap = nap;
        machine.naps += 1;
        if nap == SleepState::Suspended {
            if self.missing == Some(Missing::BootClock) {
                machine.clocks.stop(self.now);
            } else {
                machine.clocks.suspend(self.now);
            }
        }
    }

    /// Ends a pause or suspend of `node`, and delivers the inputs that arrived meanwhile.
    pub(crate) fn resume(&mut self, node: usize) {
        let machine = &mut self.machines[node];
        let nap = core::mem::replace(&mut machine.nap, SleepState::Awake);
        if nap == SleepState::Awake {
            return;
        }

        self.trace.note(self.now, format_args!("{} goes on", machine.id));
        machine.naps += 1;
        machine.cancel_wake_up();
        if nap == SleepState::Suspended {
            // Restart the stopped clocks, with no drift.
            machine.clocks.set_rates(self.now, 0, 0);
        }
        self.look(node);

        // Deliver the inputs that queued up during the pause. Half of the time, put a stall warning
        // in front of them. Also insert the overdue timer tick at a random position.
        let machine = &mut self.machines[node];
        let mut missed: Vec<Input> = machine.backlog.drain(..).collect();
        if machine.draw.one_in(2) {
            missed.insert(0, Input::Suspicion(ClockFault::Stall(Duration::from_secs(1))));
        }
        let tick = machine.draw.index(missed.len() + 1);
        missed.insert(tick, Input::Tick);

        for input in missed {
            self.feed(node, input);
        }
    }

    /// Returns whether the machine of `member` still exists, is set up, and has the disk that the
    /// configuration lists for it.
    pub(crate) fn is_whole(&self, member: &Member) -> bool {
        let machine = &self.machines[configs::index(&member.id)];
        let storage = machine.disk.record().identity.storage;
        !machine.is_gone && !machine.is_away && storage == member.storage
    }

    // ---- hook supervisor and children ----------------------------------------------------

    /// Passes an order from the daemon of `node` to its hook supervisor, unless the client hangs.
    pub(crate) fn order(&mut self, node: usize, order: ActivityOrder) {
        self.trace.note(self.now, format_args!("{} orders {order:?}", configs::name(node)));
        self.observe(&Fact::Ordered { node, order });

        let machine = &mut self.machines[node];
        let Some(running) = machine.node.as_ref() else { return };
        let timing = running.committed().config.timing;
        let accepted = running.durable().accepted.position;
        if let Some(orders) = &mut machine.delayed_orders {
            orders.push((order, timing));
            return machine.guard.note_missed_order();
        }

        let was_idle = machine.guard.children().is_none();
        machine.guard.execute(order, timing, self.now, &mut machine.draw);
        self.follow_order(node, order, was_idle, accepted);
    }

    /// Handles the consequences of an `order` that the hook supervisor of `node` has just executed.
    /// `was_idle` says whether it had no children, and `accepted` is the position of the
    /// configuration under which it starts them.
    pub(super) fn follow_order(
        &mut self,
        node: usize,
        order: ActivityOrder,
        was_idle: bool,
        accepted: Position,
    ) {
        let machine = &mut self.machines[node];
        match order {
            ActivityOrder::Start { term, .. } if was_idle => {
                // The daemon records on disk that it is master, so that after a crash the next
                // daemon on this machine can release the lease.
                machine.recorded = self.plan.records_crashes.then_some((term, machine.instance_id));
                self.observe(&Fact::Began { node, term, accepted });
            }
            // No children are running, so the supervisor confirms the stop at once.
            ActivityOrder::Stop { term, .. } | ActivityOrder::Drain { term, .. } if was_idle => {
                self.confirm_stopped(node, term)
            }
            ActivityOrder::Start { .. }
            | ActivityOrder::Extend { .. }
            | ActivityOrder::Drain { .. }
            | ActivityOrder::Stop { .. } => {}
        }

        self.look(node);
    }

    /// Lets the hook supervisor of `node` handle the deadlines that have passed, and schedules its
    /// next timer.
    pub(crate) fn look(&mut self, node: usize) {
        let machine = &mut self.machines[node];
        if machine.nap == SleepState::Suspended {
            return;
        }

        let was_working = machine.guard.working().is_some();
        let ended_term = machine.guard.look(self.now, &machine.clocks, &mut machine.draw);
        let has_hit_deadline = was_working && machine.guard.working().is_none();
        if let Some((at, generation)) = machine.guard.appointment(&machine.clocks) {
            self.queue.put(at.max(self.now), Due::Guard { node, generation });
        }

        if has_hit_deadline {
            self.counters.add(Count::ChildrenEndedByGuard);
        }
        if let Some(term) = ended_term {
            self.trace.note(self.now, format_args!("{} is rid of {term:?}", configs::name(node)));
            self.observe(&Fact::Died { term });
            self.confirm_stopped(node, term);
        }
    }

    /// Reports the cleanup state and the stop time of the hooks to the protocol state machine of
    /// `node`.
    pub(crate) fn report_hooks(&mut self, node: usize) {
        for input in self.machines[node].guard.reports() {
            self.feed(node, input);
        }
    }

    /// Makes the cleanup hooks of all nodes quick and successful from now on.
    pub(crate) fn repair_hooks(&mut self) {
        if self.plan.hooks.is_none() {
            return;
        }

        for node in 0..self.plan.size {
            self.machines[node].guard.repair_hooks(self.now);
            self.look(node);
        }
    }

    /// Kills the master's programs on `node` without an order from the daemon.
    pub(crate) fn end_work(&mut self, node: usize) {
        let machine = &mut self.machines[node];
        machine.guard.kill(self.now, &mut machine.draw);
        self.look(node);
    }

    /// Schedules the supervisor's notification to the daemon that the children of `term` have
    /// exited.
    pub(super) fn confirm_stopped(&mut self, node: usize, term: Term) {
        let machine = &mut self.machines[node];
        let after = machine.draw.skewed(Duration::from_micros(20), Duration::from_millis(2));
        let instance_id = machine.instance_id;
        self.queue.put(self.now.after(after), Due::Stopped { node, instance_id, term });
    }
}

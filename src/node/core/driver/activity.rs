//! Carries out the state machine's orders to start, continue and stop acting as master.
//!
//! An elected node may act only when certain preconditions are met, such as that the hardware
//! watchdog is armed, or that a former master is fenced. Each precondition is called a *gate*, and
//! is *open* when it is met. Every election that the node wins closes all gates again.
//!
//! | gate | applies | opened by |
//! |---|---|---|
//! | `Watchdog` | in every term, once `add_gate` has registered it | `workload::hardware_watchdog` |
//! | `Fence`, with a `fence` hook | in every term, once `add_gate` has registered it | `hooks::fence` |
//! | `Fence`, without that hook | only if a former master has to clean up first | `membership::holder_upkeep` |
//!
//! Other threads need to know which phase the node is in, without taking the driver's lock. They
//! read three values of the type `ActingWindow`, each of which holds a term and a deadline while it
//! is open. These are the last three columns of this table:
//!
//! | phase | entered by | `lease` | `acting` | `awaiting_jobs` |
//! |---|---|---|---|---|
//! | elected, waiting for a gate | `Start` | open | closed | closed |
//! | acting | `Start`, or the last `open_gate` | open | open | closed |
//! | planned stop, waiting for jobs | `Drain` | (1) | closed | open |
//! | stopping the programs | `Stop`, `Drain`, or the end of the jobs | (1) | closed | closed |
//!
//! (1) `lease` is open for as long as the state machine reports a lease. Each window also closes by
//! itself at its deadline, unless it is extended.
//!
//! A stop ends in `advance_stop`, when the last program that ran under the lease is dead.

use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::Receiver;
use quorate_protocol::effects::{ActivityOrder, ClientRequest, Input, StepDownReason};
use quorate_protocol::types::{Moment, Term};
use quorate_system::clock;
use quorate_system::poll::Waker;

use super::{Core, Driver, Notice};
use crate::core::acting_window::ActingWindow;
use crate::core::tenants::{ActivationGate, CoreState, LeaseSpan};

impl Driver {
    /// Carries out the orders to start, continue or stop acting as master. Returns an
    /// `Input::Stopped` for each stop that completed immediately.
    ///
    /// The times at which this node acts as master go into an audit log, which must never
    /// understate them. So a start or an extension is logged before it takes effect. An end is
    /// logged only after the node has stopped acting and all its programs are dead.
    pub(super) fn apply_orders(
        &self,
        core: &mut Core,
        now: Moment,
        orders: &[ActivityOrder],
    ) -> Vec<Input> {
        let log = self.acting_log.get();
        let mut stopped = Vec::new();

        for order in orders {
            match *order {
                ActivityOrder::Start { term, until, kill } => {
                    if let Some(log) = log {
                        log.begin(now, term, until);
                    }

                    // The node may act as master only when all its preconditions are met. If a
                    // former master must clean up first, `gate` adds that as a precondition for
                    // this term.
                    //
                    // `start_behind` registers the preconditions, so it must come before
                    // `open_acting_window`, which checks them.
                    let gate = core.former_master_gate(now);
                    core.tenants.start_behind(LeaseSpan { term, until, kill }, gate);
                    core.notify(Notice::Started(term));
                    self.open_acting_window(core, term, until);
                }
                ActivityOrder::Extend { term, until, kill } => {
                    if let Some(log) = log {
                        log.extend(now, term, until);
                    }

                    // Unlike in the `Start` arm, the acting window may be opened before `tenants`
                    // is updated. `extend` changes none of the preconditions that
                    // `open_acting_window` checks. It only queues updates for the programs.
                    self.open_acting_window(core, term, until);
                    core.tenants.extend(LeaseSpan { term, until, kill });
                }
                ActivityOrder::Stop { term, kill } => {
                    self.acting.close();
                    let kill_time = core.node.committed().config.timing.kill();
                    core.tenants.stop(term, kill, kill_time);
                    stopped.extend(self.advance_stop(core));
                }
                // Begin or continue a planned stop.
                ActivityOrder::Drain { term, kill, limit } => {
                    let timing = core.node.committed().config.timing;
                    // Unless the lease is renewed, the programs are killed at the time `kill`. They
                    // get `timing.stop()` to shut down cleanly before that. So `until` is the
                    // latest time at which they must begin to stop.
                    let until = kill.before(timing.stop());
                    if let Some(log) = log {
                        log.extend(now, term, until);
                    }

                    // The node keeps serving clients while a planned stop waits for jobs. Other
                    // threads consider it to be serving if the time window `acting` or
                    // `awaiting_jobs` is open, and they read both without a lock. Open
                    // `awaiting_jobs` before closing `acting`, so that they never see a gap.
                    core.tenants.drain(term, kill, limit, &timing, now);
                    if core.tenants.awaits_jobs() {
                        self.awaiting_jobs.open(term, until);
                    }
                    self.acting.close();
                    stopped.extend(self.advance_stop(core));
                }
            }

            // Tell the programs that run under the lease about the change. This comes last, because
            // a program may act on a new or extended lease at once. The audit log and the time
            // window `acting` must already show that lease.
            core.send_lease_updates();
            core.notify(Notice::Activity);
        }
        stopped
    }

    /// Publishes in `self.acting` that this node acts as master until `until`. Does nothing if the
    /// node still has to wait for the watchdog or for fencing.
    fn open_acting_window(&self, core: &Core, term: Term, until: Moment) {
        // `is_held` means held back by a closed gate, not that the lease is held.
        if !core.tenants.is_held() {
            self.acting.open(term, until);
        }
    }

    /// Makes progress on stopping the programs at the end of this node's term as master. Once the
    /// last program is dead, returns `Input::Stopped` for the state machine (R34).
    pub(super) fn advance_stop(&self, core: &mut Core) -> Option<Input> {
        let stopped_term = core.tenants.confirm(clock::now());

        // A planned stop first waits for the running jobs, and `awaiting_jobs` tells other threads
        // about that phase. Close it as soon as the wait is over, even if other programs are still
        // running.
        if !core.tenants.awaits_jobs() {
            self.awaiting_jobs.close();
        }
        core.send_lease_updates();

        let term = stopped_term?;
        if let Some(log) = self.acting_log.get() {
            log.end(clock::now(), term);
        }
        core.notify(Notice::Activity);
        Some(Input::Stopped { term })
    }

    /// Steps down as master of `term` immediately, so that any node that is ready can take over.
    ///
    /// This is called when the hook supervisor or the hardware watchdog has failed. These
    /// safeguards stop the master's programs if the daemon itself cannot. Without them, the
    /// programs could outlive the master's lease (R33).
    pub(crate) fn end_acting(&self, term: Term) {
        let mut core = self.lock();
        // Do nothing if `term` has ended or is already stopping.
        if core.tenants.may_go_on(term) {
            let request = core.next_request();
            let hold_off = Duration::ZERO;
            let reason = StepDownReason::GuardLost;
            let client_request = ClientRequest::StepDown { hold_off, reason };
            self.process(core, Input::Asked { request, client_request });
        }
    }

    /// Registers `gate` as a precondition for acting as master. After each election that this node
    /// wins, it waits until `open_gate` is called for this gate. `waker` is woken by each
    /// `Notice::Activity`, so that the gate's thread notices such an election.
    ///
    /// Must be called once for each gate, before the driver gets its first input (`deliver`).
    pub(crate) fn add_gate(&self, gate: ActivationGate, waker: &Arc<Waker>) {
        let waker = Arc::clone(waker);
        self.subscribe(move |notice| {
            if matches!(notice, Notice::Activity) {
                waker.wake();
            }
        });

        let mut core = self.lock();
        core.tenants.hold_back(gate);
        core.fence.has_gate |= gate == ActivationGate::Fence;
    }

    /// Returns the term that this node has won, if `gate` (a precondition, such as an armed
    /// watchdog) still keeps it from acting as master. Returns `None` if the gate is open. Takes
    /// the driver's lock briefly.
    pub(crate) fn term_blocked_by(&self, gate: ActivationGate) -> Option<Term> {
        self.lock().tenants.held_by(gate)
    }

    /// Records that the precondition `gate` is met in `term`. If all other preconditions are met
    /// too, this node begins to act as master.
    pub(crate) fn open_gate(&self, gate: ActivationGate, term: Term) {
        let mut core = self.lock();
        // `let_act` marks the precondition `gate` as met. It returns the lease if that was the last
        // unmet precondition, and this node then begins to act as master.
        if let Some(span) = core.tenants.let_act(gate, term) {
            self.acting.open(term, span.until);
        }
        core.send_lease_updates();

        // `quorate fence-confirm` reads `opened` to decide whether it must wait (`is_taking_over`).
        if gate == ActivationGate::Fence {
            core.fence.opened = Some(term);
        }
        core.notify(Notice::GateOpened);
    }

    /// Returns the time window in which this node acts as master. It can be read without the lock.
    pub fn acting(&self) -> &ActingWindow {
        &self.acting
    }

    /// Returns the time window in which this node holds the master's lease. It can be read without
    /// the driver's lock.
    ///
    /// This window begins as soon as the node is elected. The window `acting` begins only once the
    /// node may also run services. Monitoring needs only the lease, so it uses this one (N9).
    pub fn lease(&self) -> &ActingWindow {
        &self.lease
    }

    /// Returns the term in which clients should be routed to this node, and for how much longer.
    /// Takes no lock.
    ///
    /// The node serves clients while it acts as master, and also while a planned stop is waiting
    /// for jobs.
    pub fn serving(&self, now: Moment) -> Option<(Term, Duration)> {
        self.acting.left_at(now).or_else(|| self.awaiting_jobs.left_at(now))
    }

    /// Returns how much longer this node may act as master, or `None` if it is not acting.
    ///
    /// This takes the driver's lock, which keeps other threads from writing to `self.acting`. A
    /// read without the lock can wrongly give `None` if it overlaps with a write.
    pub(crate) fn remaining_acting_time(&self) -> Option<Duration> {
        let _core = self.lock();
        self.acting.left_at(clock::now()).map(|(_, left)| left)
    }

    /// Returns the state that the hardware watchdog needs. Takes the lock briefly.
    pub(crate) fn core_state(&self) -> CoreState {
        let core = self.lock();
        let timing = core.node.committed().config.timing;

        CoreState {
            task: core.tenants.task(timing.kill()),
            stop: timing.stop() + timing.kill(),
            reach: timing.reset_reach(),
            due_boot_ns: core.due_boot_ns,
        }
    }

    /// Returns whether this master has planned a handover that has not begun yet.
    pub(crate) fn plans_handover(&self) -> bool {
        self.lock().node.plans_handover()
    }

    /// Returns a channel that receives a message when the node has finished `Input::Leave`, so that
    /// the daemon may exit.
    pub fn leave_finished(&self) -> &Receiver<()> {
        &self.leave_finished.receiver
    }
}

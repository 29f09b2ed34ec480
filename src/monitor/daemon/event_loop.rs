//! The main loop of the `monitor` thread. It follows the committed cluster.yaml and starts probes.
//! On the master, it also evaluates the results and commits the incident record.
//!
//! The loop blocks only on its input channel. Any other work that can block runs on a separate
//! thread.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::Sender;
use quorate_alerting::command::MonitorCommand;
use quorate_alerting::message::Receipt;
use quorate_alerting::observation::{ProbeOutcome, ProbeResult};
use quorate_alerting::probing::reports::ObservationBatch;
use quorate_alerting::sending::dispatch::PermitRequest;
use quorate_protocol::text::Name;
use quorate_supervisor::child_limits;
use quorate_system::clock;
use quorate_system::thread::lock;
use quorate_wire::attachment::has_incident_record;

use crate::daemon::committed::CommittedState;
use crate::daemon::link::LinkAnswer;
use crate::daemon::mastership::MonitorMastership;
use crate::daemon::prober::Prober;
use crate::daemon::recorder::Recorder;
use crate::daemon::report_links::{RECEIPTS_KEPT, ReportLinks};
use crate::daemon::self_watch::{ClusterSampler, small_nodes};
use crate::daemon::service::Monitor;
use crate::daemon::{events, sending};
use crate::settings::Check;

/// The longest time for which the loop sleeps. The loop has to poll, because no event wakes it when
/// this node gains or loses mastership.
const WAIT_MAX: Duration = Duration::from_millis(500);

/// Input from other threads to the `monitor` thread.
pub(super) enum LoopInput {
    /// A new version of cluster.yaml or of the incident record was committed.
    Committed,
    /// A probe by this node has finished.
    Probed(Arc<Check>, ProbeResult),
    /// This node has tested a check for a client, with this outcome. The check may be unsaved.
    Tested(Arc<Check>, ProbeOutcome),
    /// The outcome of these checks has changed on another node.
    PeerChanged(Vec<(Name, ProbeOutcome)>),
    /// This node has finished an attempt to deliver a message.
    Sent(Receipt),
    /// Another node has finished an attempt to deliver a message.
    PeerSent(Receipt),
    /// The named voter requests permission to send a message. Only the master responds.
    Permit(Name, PermitRequest, Sender<bool>),
    /// A command for the master, with a channel for the response. The `Sender` is dropped without a
    /// response if this node is not master, or loses mastership.
    Command(MonitorCommand, Sender<LinkAnswer>),
    /// The daemon wants to stop, and waits on the other end of this channel. The loop drops the
    /// `Sender` once no delivery attempt is in progress, which lets the daemon go on.
    Drain(Sender<()>),
}

/// The state of the `monitor` thread.
struct MonitorLoop<'a> {
    monitor: &'a Arc<Monitor>,
    /// The committed state from which the loop works. Only `follow` replaces it.
    ///
    /// It has two copies of the incident record. `record` is exactly what was committed.
    /// `shown.record` also reflects the edits of cluster.yaml that the master has yet to apply,
    /// such as a renamed check.
    committed: Arc<CommittedState>,
    /// Schedules and starts this node's probes.
    prober: Prober,
    /// Sends this node's probe results, beats and delivery receipts to the other nodes.
    links: ReportLinks,
    /// The state that only a master needs. Only `follow` creates and drops it. It is `Some` while
    /// this node holds the master's lease, once the conditions listed in `follow` are met.
    mastership: Option<MonitorMastership>,
    /// The latest delivery receipts from all nodes. A receipt is the outcome of one attempt to send
    /// a message. Every node keeps them, because the master may fail before it has committed them,
    /// and the next master then needs them.
    receipts: VecDeque<Receipt>,
}

/// Runs the main loop of the `monitor` thread. Returns once nothing is left to monitor, that is,
/// when there are neither monitoring settings nor an incident record.
pub(super) fn run(monitor: &Arc<Monitor>) {
    // Drop back to normal CPU priority, so that the election threads, which have a raised priority,
    // take precedence.
    child_limits::restore_priority();
    monitor.set_small_nodes(&small_nodes(&monitor.driver));
    let _recorder = Recorder::start(monitor);

    let mut state = MonitorLoop {
        monitor,
        committed: monitor.committed(),
        prober: Prober::new(monitor),
        links: ReportLinks::new(monitor),
        mastership: None,
        receipts: VecDeque::new(),
    };
    state.configure();

    // The input that ended the wait of the previous round.
    let mut pending_input = None;
    let mut sampler = ClusterSampler::default();
    loop {
        sampler.advance(monitor);
        state.follow();

        let document = &state.committed.document;
        let is_idle = state.committed.settings.is_none() && !has_incident_record(document);
        // Exit the thread if there is nothing to monitor. `try_mark_thread_stopped` returns false
        // if a newer state was committed in the meantime, and the loop then continues.
        if is_idle && monitor.try_mark_thread_stopped(document.position) {
            return;
        }

        // Handle only the inputs that are already queued, so that a flood cannot stall the loop.
        let (_, inputs) = &monitor.inputs;
        for input in pending_input.into_iter().chain(inputs.try_iter().take(inputs.len())) {
            state.handle(input);
        }

        // A node counts as reachable only while batches of probe results keep arriving from it.
        // This node applies the same test to itself. So it hands itself an empty batch in every
        // round, to stay reachable when it has no new results.
        let empty = ObservationBatch {
            revision: state.committed.document.revision,
            sent: monitor.now().local,
            clock: None,
            observations: Vec::new(),
        };
        monitor.receive(&monitor.node, empty);

        state.prober.reprobe_after_cut();
        state.prober.reprobe_uncounted(&state.committed, monitor.now());
        let next_probe = state.prober.start_due(monitor.now());
        let next_step = state
            .mastership
            .as_mut()
            .map(|it| it.advance(&state.committed, &state.links, monitor.now()));

        // Sleep until the next probe or the master's next step is due, or until an input arrives.
        let next = next_probe.into_iter().chain(next_step).min();
        let wait = next.map_or(WAIT_MAX, |next| next.since(monitor.now().local).min(WAIT_MAX));
        pending_input = inputs.recv_timeout(wait).ok();
    }
}

impl MonitorLoop<'_> {
    /// Applies the committed settings to the probes and to the connections to the other nodes.
    fn configure(&mut self) {
        let changed = self.prober.configure(&self.committed, self.monitor.now());
        self.links.configure(&self.committed, &changed);
        lock(&self.monitor.received_beats).reconfigure(self.committed.config());
    }

    /// Loads the latest committed cluster.yaml and incident record. If this node has gained or lost
    /// the master's lease, also starts or stops the work that only a master does.
    fn follow(&mut self) {
        // Read the lease before the committed state (M7). A new master gets its lease only after
        // its first commit, which brings in everything that earlier masters committed. In the
        // opposite order, this node could read an outdated state, then gain the lease, and work as
        // master from that outdated state.
        let driver = &self.monitor.driver;
        let lease_term = driver.lease().term_at(clock::now());
        let before = std::mem::replace(&mut self.committed, self.monitor.committed());

        // `revision` changes with an edit of cluster.yaml, but not with the incident record.
        // `small` lists the members whose build has no monitoring, and which run no probes.
        if before.document.revision != self.committed.document.revision
            || before.small != self.committed.small
        {
            self.configure();
            if let Some(mastership) = &mut self.mastership {
                mastership.reconfigure(&before, &self.committed);
            }
        }

        // Unlike the test above, this is true after any commit, also of the incident record alone.
        if !Arc::ptr_eq(&before, &self.committed) {
            self.react_to_commit(&before);
        }

        // Set `lease_term` to `None` unless this node may do the master's monitoring work. There
        // are two conditions:
        //
        // - The node holds the lease, and its committed state is from the same term as the lease.
        // - To begin the work, the node must also know the cluster time, which is derived from the
        //   clocks of several nodes.
        let mut lease_term =
            lease_term.filter(|term| *term == self.committed.document.position.term);
        let is_beginning = lease_term.is_some() && self.mastership.is_none();
        if is_beginning && !self.monitor.has_reliable_time() {
            lease_term = None;
        }

        // Create or drop the master's state if the lease has changed. A lease in a new term always
        // starts with a fresh state.
        if lease_term != self.mastership.as_ref().map(MonitorMastership::term) {
            self.mastership = if lease_term.is_some() { Some(self.new_mastership()) } else { None };
        }
    }

    /// Reports the events that led from `before` to the current committed state, and updates the
    /// deliveries and probes that depend on that state.
    fn react_to_commit(&mut self, before: &Arc<CommittedState>) {
        let driver = &self.monitor.driver;

        // Events are found by comparing the old incident record with the new one. A renamed check
        // or contact must not produce an event, so first give it its new name in the old record
        // too.
        let mut old = Arc::clone(&before.shown.record);
        let config = self.committed.config();
        if !old.matches_config(config) {
            Arc::make_mut(&mut old).apply_config_edits(config, self.monitor.now().wall);
        }
        for event in events::of_change(&old, &self.committed.shown.record) {
            driver.report_event(event);
        }

        if let Some(master) = &driver.snapshot().lease_owner {
            sending::start_assigned_attempts(
                self.monitor,
                master,
                &before.shown,
                &self.committed.shown,
            );
        }
        self.prober.reprobe_disagreeing(before, &self.committed, self.monitor.now());
    }

    /// Creates the state that this node needs as master, and feeds the stored delivery receipts
    /// into it.
    fn new_mastership(&self) -> MonitorMastership {
        let mut mastership = MonitorMastership::new(self.monitor, &self.committed);
        for receipt in &self.receipts {
            mastership.receive(&self.committed, receipt);
        }
        mastership
    }

    /// Makes the master evaluate the probe results again. Does nothing on other nodes.
    fn request_step(&mut self) {
        if let Some(mastership) = &mut self.mastership {
            mastership.request_step();
        }
    }

    fn handle(&mut self, input: LoopInput) {
        match input {
            // This input only wakes the loop. `follow` loads the new state in each round.
            LoopInput::Committed => {}
            LoopInput::Probed(check, result) => {
                let now = self.monitor.now();
                let has_changed =
                    self.prober.finish(&self.committed, &check, result, &self.links, now);
                if has_changed {
                    self.request_step();
                }
            }
            LoopInput::Tested(check, outcome) => {
                self.prober.reprobe_tested(&check, outcome, self.monitor.now());
            }
            LoopInput::PeerChanged(changes) => {
                self.prober.reprobe_peer_changes(&changes, self.monitor.now());
                self.request_step();
            }
            LoopInput::Sent(receipt) => {
                self.links.publish_receipt(receipt.clone());
                self.remember_receipt(receipt);
            }
            LoopInput::PeerSent(receipt) => self.remember_receipt(receipt),
            LoopInput::Permit(node, request, answer) => {
                if let Some(mastership) = &mut self.mastership {
                    // Send the master's decision to the voter that asked. The channel has room for
                    // this one response, so `try_send` fails only if the voter has stopped waiting.
                    answer.try_send(mastership.permit(&node, request)).ok();
                }
            }
            LoopInput::Command(command, answer) => {
                // Load the latest committed state first, because the command may name a check that
                // was added a moment ago.
                self.follow();
                if let Some(mastership) = &mut self.mastership {
                    mastership.command(&self.committed, command, answer);
                }
            }
            LoopInput::Drain(waiter) => {
                if let Some(mastership) = &mut self.mastership {
                    mastership.drain(waiter);
                }
            }
        }
    }

    /// Stores `receipt`, the outcome of an attempt to send a message, in case this node becomes
    /// master later. If the node is already master, it also processes the receipt at once.
    fn remember_receipt(&mut self, receipt: Receipt) {
        if let Some(mastership) = &mut self.mastership {
            mastership.receive(&self.committed, &receipt);
        }

        if !self.receipts.contains(&receipt) {
            self.receipts.truncate(RECEIPTS_KEPT - 1);
            self.receipts.push_front(receipt);
        }
    }
}

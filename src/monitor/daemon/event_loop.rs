//! The `monitor` thread: follows the document, starts probes, and on the master judges and commits.
//! It waits only for its inputs; whatever can block has a thread of its own.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::Sender;
use quorate_alerting::command::MonitorCommand;
use quorate_alerting::message::Receipt;
use quorate_alerting::observation::{ProbeOutcome, ProbeResult};
use quorate_alerting::probing::reports::ObservationBatch;
use quorate_alerting::sending::dispatch::PermitRequest;
use quorate_config::wire::attachment::has_incident_record;
use quorate_protocol::text::Name;
use quorate_supervisor::child_limits;
use quorate_system::clock;

use crate::daemon::committed::CommittedState;
use crate::daemon::events;
use crate::daemon::link::LinkAnswer;
use crate::daemon::mastership::MonitorMastership;
use crate::daemon::prober::Prober;
use crate::daemon::recorder::Recorder;
use crate::daemon::report_links::{RECEIPTS_KEPT, ReportLinks};
use crate::daemon::self_watch::{ClusterSampler, small_nodes};
use crate::daemon::sending;
use crate::daemon::service::Monitor;
use crate::settings::Check;

/// The longest wait. No event wakes this thread when a mastership begins or ends.
const WAIT_MAX: Duration = Duration::from_millis(500);

/// Input from other threads to the `monitor` thread.
pub(super) enum LoopInput {
    /// Another document is committed.
    Committed,
    /// A probe of this node has ended.
    Probed(Arc<Check>, ProbeResult),
    /// The outcome of these checks has changed on another node.
    PeerChanged(Vec<(Name, ProbeOutcome)>),
    /// An attempt of this node has ended.
    Sent(Receipt),
    /// An attempt of another node has ended.
    PeerSent(Receipt),
    /// This voter asks whether it may write for an attempt. Only a master answers.
    Permit(Name, PermitRequest, Sender<bool>),
    /// A command for the master. The sender is dropped if this node is none, or ceases to be.
    Command(MonitorCommand, Sender<LinkAnswer>),
    /// The daemon is about to stop. The sender is dropped once no attempt is under way.
    Drain(Sender<()>),
}

struct MonitorLoop<'a> {
    monitor: &'a Arc<Monitor>,
    committed: Arc<CommittedState>,
    prober: Prober,
    links: ReportLinks,
    mastership: Option<MonitorMastership>,
    /// The latest receipts of all nodes, in case this one becomes master before they are committed.
    receipts: VecDeque<Receipt>,
}

/// Runs until the document has neither monitoring nor a record.
pub(super) fn run(monitor: &Arc<Monitor>) {
    // The election goes first.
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
    let mut first = None;
    let mut sampler = ClusterSampler::default();
    loop {
        sampler.advance(monitor);
        state.follow();
        let document = &state.committed.document;
        let is_idle = state.committed.settings.is_none() && !has_incident_record(document);
        if is_idle && monitor.retire(document.position) {
            return;
        }
        let inputs = &monitor.inputs.1;
        for input in first.into_iter().chain(inputs.try_iter().take(inputs.len())) {
            state.take(input);
        }
        // This node counts as reachable, also between two probes.
        let revision = state.committed.document.revision;
        let observations = Vec::new();
        let empty =
            ObservationBatch { revision, sent: monitor.now().local, clock: None, observations };
        monitor.receive(&monitor.node, empty);
        state.prober.reprobe_after_cut();
        let next_probe = state.prober.start_due(monitor.now());
        let next_step =
            state.mastership.as_mut().map(|it| it.advance(&state.committed, monitor.now()));
        let next = next_probe.into_iter().chain(next_step).min();
        let wait = next.map_or(WAIT_MAX, |next| next.since(monitor.now().local).min(WAIT_MAX));
        first = inputs.recv_timeout(wait).ok();
    }
}

impl MonitorLoop<'_> {
    fn configure(&mut self) {
        let changed = self.prober.configure(&self.committed, self.monitor.now());
        self.links.configure(&self.committed, &changed);
    }

    /// Follows the committed document, and this node's mastership.
    fn follow(&mut self) {
        // In this order: a master holds the lease only once the document of its own term is
        // committed, and that has everything that its predecessors have committed (M7).
        let driver = &self.monitor.driver;
        let acting = driver.lease().term_at(clock::now());
        let before = std::mem::replace(&mut self.committed, self.monitor.committed());
        if before.document.revision != self.committed.document.revision
            || before.small != self.committed.small
        {
            self.configure();
            self.mastership.iter_mut().for_each(|it| it.reconfigure(&before, &self.committed));
        }
        if !Arc::ptr_eq(&before, &self.committed) {
            // With the same names in both, a rename is no event.
            let mut old = Arc::clone(&before.shown.record);
            let config = self.committed.config();
            if !old.follows(config) {
                Arc::make_mut(&mut old).follow_edits(config, self.monitor.now().wall);
            }
            let events = events::of_change(&old, &self.committed.shown.record);
            events.into_iter().for_each(|event| driver.report_event(event));
            if let Some(master) = &driver.snapshot().lease_holder {
                sending::follow(self.monitor, master, &before.shown, &self.committed.shown);
            }
            self.prober.reprobe_disagreeing(&before, &self.committed, self.monitor.now());
        }
        let mut acting = acting.filter(|term| *term == self.committed.document.position.term);
        let is_beginning = acting.is_some() && self.mastership.is_none();
        if is_beginning && !self.monitor.has_time() {
            acting = None;
        }
        if acting != self.mastership.as_ref().map(MonitorMastership::term) {
            self.mastership = acting.map(|_| {
                let mut mastership = MonitorMastership::new(self.monitor, &self.committed);
                self.receipts.iter().for_each(|it| mastership.receive(&self.committed, it));
                mastership
            });
        }
    }

    fn take(&mut self, input: LoopInput) {
        match input {
            LoopInput::Committed => {}
            LoopInput::Probed(check, result) => {
                if self.prober.finish(
                    &self.committed,
                    &check,
                    result,
                    &self.links,
                    self.monitor.now(),
                ) {
                    self.mastership.iter_mut().for_each(MonitorMastership::request_step);
                }
            }
            LoopInput::PeerChanged(changes) => {
                self.prober.reprobe_peer_changes(&changes, self.monitor.now());
                self.mastership.iter_mut().for_each(MonitorMastership::request_step);
            }
            LoopInput::Sent(receipt) => {
                self.links.publish_receipt(receipt.clone());
                self.keep(receipt);
            }
            LoopInput::PeerSent(receipt) => self.keep(receipt),
            LoopInput::Permit(node, request, answer) => {
                if let Some(mastership) = &mut self.mastership {
                    // One slot: this fails only if that voter has stopped waiting.
                    answer.try_send(mastership.permit(&node, request)).ok();
                }
            }
            LoopInput::Command(command, answer) => {
                // It may be about a check that was committed a moment ago.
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

    fn keep(&mut self, receipt: Receipt) {
        self.mastership.iter_mut().for_each(|it| it.receive(&self.committed, &receipt));
        if !self.receipts.contains(&receipt) {
            self.receipts.truncate(RECEIPTS_KEPT - 1);
            self.receipts.push_front(receipt);
        }
    }
}

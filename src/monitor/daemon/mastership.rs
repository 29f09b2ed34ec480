//! Drives the coordinator while this node holds the lease: commits its record as the attachment of
//! the document (N1), and sends what that announces while the lease lasts (N2).

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, TryRecvError};
use quorate_alerting::command::MonitorCommand;
use quorate_alerting::coordinator::Coordinator;
use quorate_alerting::message::Receipt;
use quorate_alerting::sending::dispatch::PermitRequest;
use quorate_alerting::time::Now;
use quorate_config::wire::attachment;
use quorate_config::wire::hello::FeatureLevel;
use quorate_node::core::driver::{CachedRecord, Driver};
use quorate_protocol::durable::Document;
use quorate_protocol::effects::{ClientReply, ClientRequest, EditOutcome};
use quorate_protocol::jobs::{JOB_RECORD, JobRecord};
use quorate_protocol::text::Name;
use quorate_protocol::time::LocalTime;
use quorate_protocol::types::Term;

use crate::daemon::committed::CommittedState;
use crate::daemon::events;
use crate::daemon::link::{LinkAnswer, PeriodicSend};
use crate::daemon::periodic_sends::PeriodicSends;
use crate::daemon::sending;
use crate::daemon::service::Monitor;
use crate::daemon::stored_record::encode_record;
use crate::settings::Monitoring;

/// The time between two steps of the coordinator if nothing has changed.
const STEP_INTERVAL: Duration = Duration::from_secs(1);
/// A commit rewrites the state file, and sends the whole document to members of a release before
/// 0.7; the others get a patch. Commits are spaced so that this takes about as many bytes per
/// millisecond, however often checks change; edits get through in the pauses.
const WRITTEN_BYTES_PER_MS: usize = 500;
const SENT_BYTES_PER_MS: usize = 200;
const COMMIT_PAUSE_MIN: Duration = Duration::from_millis(100);
const COMMIT_PAUSE_MAX: Duration = Duration::from_secs(5);
/// How often a pending commit is looked at.
const COMMIT_POLL: Duration = Duration::from_millis(20);
/// How often open incidents are sent to receivers that forget them.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// How long a daemon that was told to stop holds new messages back for its successor.
const DRAIN_FOR: Duration = Duration::from_secs(5);
/// Most commands that wait for a commit.
const COMMANDS_MAX: usize = 1024;

/// Monitoring during one term of this node.
pub(super) struct MonitorMastership {
    monitor: Arc<Monitor>,
    coordinator: Coordinator,
    /// The earliest time for the next step, and the time at which it is due.
    may_step: LocalTime,
    next_step: LocalTime,
    next_refresh: LocalTime,
    /// The outcome of the pending proposal, and the clients whose commands are in it.
    proposal: Option<(Receiver<ClientReply>, Vec<Sender<LinkAnswer>>)>,
    /// The clients whose commands are only in the draft.
    clients: Vec<Sender<LinkAnswer>>,
    draining: Option<Sender<()>>,
    /// When attempts begin again, if the daemon is still stopping its programs then.
    resume_at: Option<LocalTime>,
    periodic_sends: PeriodicSends,
    jobs: CachedRecord<JobRecord>,
}

impl MonitorMastership {
    /// Begins with the committed document of this node's term.
    pub(super) fn new(monitor: &Arc<Monitor>, committed: &CommittedState) -> Self {
        let term = committed.document.position.term;
        let now = monitor.now();
        Self {
            monitor: Arc::clone(monitor),
            coordinator: Coordinator::new(
                term.0,
                monitor.node.clone(),
                Arc::clone(&committed.record),
                now,
            ),
            may_step: now.local,
            next_step: now.local,
            next_refresh: now.local.after(REFRESH_INTERVAL / 2),
            proposal: None,
            clients: Vec::new(),
            draining: None,
            resume_at: None,
            periodic_sends: PeriodicSends::default(),
            jobs: CachedRecord::default(),
        }
    }

    pub(super) fn term(&self) -> Term {
        Term(self.coordinator.term())
    }

    /// Something has changed: the next step comes as soon as it may.
    pub(super) fn request_step(&mut self) {
        self.next_step = self.may_step;
    }

    pub(super) fn reconfigure(&mut self, old: &CommittedState, new: &CommittedState) {
        for contact in new.monitoring().iter().flat_map(|settings| &settings.contacts) {
            if old.monitoring().and_then(|it| it.contact(&contact.name)) != Some(contact) {
                self.coordinator.retry_now(&contact.name);
            }
        }
        self.request_step();
    }

    pub(super) fn receive(&mut self, committed: &CommittedState, receipt: &Receipt) {
        self.coordinator.receive(committed.config(), receipt, self.monitor.now());
        self.request_step();
    }

    pub(super) fn permit(&mut self, node: &Name, request: PermitRequest) -> bool {
        self.coordinator.permit(node, request, self.monitor.now())
    }

    pub(super) fn command(
        &mut self,
        committed: &CommittedState,
        command: MonitorCommand,
        client: Sender<LinkAnswer>,
    ) {
        if self.clients.len() < COMMANDS_MAX {
            self.coordinator.observe(&self.monitor.watch.roster());
            match self.coordinator.command(committed.config(), command, self.monitor.now()) {
                Ok(()) => self.clients.push(client),
                Err(refusal) => answer(vec![client], &LinkAnswer::Refused(refusal.to_string())),
            }
            self.request_step();
        }
    }

    /// Begins no attempt for a while, and drops `waiter` once none is under way.
    pub(super) fn drain(&mut self, waiter: Sender<()>) {
        self.draining = Some(waiter);
    }

    /// Does what is due. Returns when to call it again.
    pub(super) fn advance(&mut self, committed: &CommittedState, now: Now) -> LocalTime {
        let has_ended = self.collect_proposal(committed, now);
        if self.draining.is_some() && self.resume_at.is_none() {
            self.resume_at = Some(now.local.after(DRAIN_FOR));
        }
        self.draining.take_if(|_| self.coordinator.drain());
        if self.resume_at.take_if(|at| now.local >= *at).is_some() {
            self.draining = None;
            self.coordinator.resume();
        }
        if !has_ended && self.proposal.is_none() && now.local >= self.next_step {
            self.step(committed, now);
        }
        if let Some(settings) = committed.monitoring() {
            self.start_periodic_sends(settings, now);
        }
        if self.proposal.is_some() { now.local.after(COMMIT_POLL) } else { self.next_step }
    }

    fn step(&mut self, committed: &CommittedState, now: Now) {
        let monitor = &self.monitor;
        let windows = committed.settings.as_ref().map(|(_, windows)| windows.active(now.wall));
        let windows = windows.unwrap_or_default();
        self.coordinator.set_voters(committed.voters());
        self.coordinator.observe(&monitor.watch.roster());
        let jobs = self.jobs.read(&committed.document, JOB_RECORD);
        self.coordinator.follow_jobs(committed.config(), jobs, now);
        self.coordinator.step(committed.config(), &monitor.reports(), &windows, now);
        self.may_step =
            now.local.after(commit_pause(&self.monitor.driver, &committed.document) / 4);
        self.next_step = now.local.after(STEP_INTERVAL).max(self.may_step);
        let Some(record) = self.coordinator.propose(now) else {
            let recorded = LinkAnswer::Recorded(committed.document.position);
            return answer(mem::take(&mut self.clients), &recorded);
        };
        match attachment::attach(&committed.document, encode_record(&record).as_ref()) {
            Ok(document) => {
                let (_, outcome) = monitor.driver.ask(ClientRequest::Attach { document });
                self.proposal = Some((outcome, mem::take(&mut self.clients)));
            }
            Err(error) => {
                self.coordinator.proposal_too_large();
                monitor.driver.report_event(events::failure(format!(
                    "with the incident record, cluster.yaml would be {error}: the reasons of \
                     incidents are dropped. Remove checks or contacts"
                )));
            }
        }
    }

    /// Takes the outcome of the pending proposal. Returns whether there was one.
    fn collect_proposal(&mut self, committed: &CommittedState, now: Now) -> bool {
        let Some((outcome, clients)) = &mut self.proposal else { return false };
        match outcome.try_recv() {
            Err(TryRecvError::Empty) => return false,
            Ok(ClientReply::Edited(EditOutcome::Committed { position, .. })) => {
                answer(mem::take(clients), &LinkAnswer::Recorded(position));
                self.coordinator.proposal_committed();
                for (attempt, message) in self.coordinator.release(now) {
                    let master = self.monitor.driver.name();
                    sending::begin(&self.monitor, &committed.shown, master, &attempt, message);
                }
            }
            Ok(_) | Err(TryRecvError::Disconnected) => {
                self.clients.append(clients);
                self.coordinator.proposal_failed();
            }
        }
        self.proposal = None;
        self.may_step = now.local.after(commit_pause(&self.monitor.driver, &committed.document));
        self.request_step();
        true
    }

    /// Tells the dead man's switch that the cluster is watching (N6), and receivers that forget
    /// alerts which ones are open.
    fn start_periodic_sends(&mut self, settings: &Monitoring, now: Now) {
        let mut due = Vec::new();
        if settings.heartbeat.iter().any(|it| self.coordinator.take_heartbeat(it.every, now)) {
            due.push(PeriodicSend::Heartbeat);
        }
        if now.local >= self.next_refresh {
            self.next_refresh = now.local.after(REFRESH_INTERVAL);
            let forgetful = settings.contacts.iter().filter(|contact| {
                contact.needs_refresh() && !settings.config.contacts[&contact.name].is_paused
            });
            due.extend(forgetful.map(|contact| PeriodicSend::Refresh(contact.name.clone())));
        }
        let term = self.term();
        for periodic in due {
            self.periodic_sends.start(&self.monitor, term, self.coordinator.senders(), periodic);
        }
    }
}

fn commit_pause(driver: &Driver, document: &Document) -> Duration {
    let size = document.body.len() + document.attached().map_or(0, |content| content.len());
    let levels = driver.connections().into_values().filter_map(|peer| peer.peer_info.level);
    let copies = levels.filter(|level| *level < FeatureLevel::RECORDS).count();
    let pause_ms =
        (size / WRITTEN_BYTES_PER_MS).max(size.saturating_mul(copies) / SENT_BYTES_PER_MS);
    Duration::from_millis(pause_ms as u64).clamp(COMMIT_PAUSE_MIN, COMMIT_PAUSE_MAX)
}

fn answer(clients: Vec<Sender<LinkAnswer>>, answer: &LinkAnswer) {
    for client in clients {
        // One slot, one answer: this fails only if the client has stopped waiting.
        client.try_send(answer.clone()).ok();
    }
}

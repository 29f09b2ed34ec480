//! The master's part of monitoring, which runs while this node holds the lease.
//!
//! All decisions are made by the `Coordinator`. In each step, it updates a draft of the incident
//! record. This module commits the draft as an attachment of cluster.yaml (N1), and then sends the
//! messages that the committed record lists, as long as the lease lasts (N2).
//!
//! `advance` drives this cycle. A step runs once `next_step` has passed, but never while a proposal
//! is pending. `earliest_step` is the rate limit, below which `next_step` never falls:
//!
//! | after | `earliest_step` | `next_step` |
//! |---|---|---|
//! | a step | in a quarter of `commit_pause` | in `STEP_INTERVAL`, or `earliest_step` if later |
//! | the outcome of a proposal | in `commit_pause` | `earliest_step` |
//! | a change (`request_step`) | unchanged | `earliest_step` |
//!
//! A client's command waits in `unproposed_clients` until the next step, and then in the pending
//! proposal until the commit. If the commit fails, the client returns to `unproposed_clients`.
//!
//! A stopping daemon *drains* the deliveries, independently of that cycle:
//!
//! | `drain_waiter` | `resume_at` | state |
//! |---|---|---|
//! | `None` | `None` | deliveries are started as usual |
//! | `Some` | `None` | a drain was requested, and begins in the next `advance` |
//! | `Some` | `Some` | no delivery is started, and the daemon waits for those in progress |
//! | `None` | `Some` | no delivery is started, and the daemon is free to stop |

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, TryRecvError};
use quorate_alerting::command::MonitorCommand;
use quorate_alerting::config::CheckMode;
use quorate_alerting::coordinator::Coordinator;
use quorate_alerting::message::Receipt;
use quorate_alerting::sending::dispatch::PermitRequest;
use quorate_alerting::time::Now;
use quorate_node::core::driver::CachedRecord;
use quorate_protocol::durable::Document;
use quorate_protocol::effects::{ClientReply, ClientRequest, EditOutcome};
use quorate_protocol::jobs::{JOB_RECORD, JobRecord};
use quorate_protocol::text::Name;
use quorate_protocol::time::LocalTime;
use quorate_protocol::types::Term;
use quorate_system::thread::lock;
use quorate_wire::attachment;

use crate::daemon::committed::CommittedState;
use crate::daemon::link::{LinkAnswer, PeriodicSend};
use crate::daemon::periodic_sends::PeriodicSends;
use crate::daemon::received_beats::ReceivedBeat;
use crate::daemon::report_links::ReportLinks;
use crate::daemon::service::Monitor;
use crate::daemon::stored_record::encode_record;
use crate::daemon::{events, sending};
use crate::settings::Monitoring;

/// How often the master re-evaluates checks and incidents (one step of the `Coordinator`) if
/// nothing changes.
const STEP_INTERVAL: Duration = Duration::from_secs(1);
/// The average rate of disk writes that commits may cause, in bytes per millisecond. Each commit
/// rewrites the state file. The master pauses between commits to stay near this rate, even if
/// checks change constantly. The pauses also leave time to commit edits of cluster.yaml.
const WRITTEN_BYTES_PER_MS: usize = 500;
const COMMIT_PAUSE_MIN: Duration = Duration::from_millis(100);
const COMMIT_PAUSE_MAX: Duration = Duration::from_secs(5);
/// How often the outcome of a pending commit is polled.
const COMMIT_POLL: Duration = Duration::from_millis(20);
/// How often open incidents are sent again to receivers that let alerts expire, such as
/// Alertmanager.
const REFRESH_INTERVAL: Duration = Duration::from_mins(1);
/// How long a master that is shutting down holds back new deliveries, in order to leave them to the
/// next master.
const DRAIN_FOR: Duration = Duration::from_secs(5);
/// The maximum number of commands that may wait for a commit.
const COMMANDS_MAX: usize = 1024;

/// A version of the incident record that is waiting to be committed.
struct PendingProposal {
    outcome: Receiver<ClientReply>,
    /// The clients whose commands are included in the proposed incident record.
    clients: Vec<Sender<LinkAnswer>>,
}

/// The monitoring state of this node during one term as master.
pub(super) struct MonitorMastership {
    monitor: Arc<Monitor>,
    coordinator: Coordinator,
    /// The earliest time at which the `Coordinator` may re-evaluate checks and incidents again.
    earliest_step: LocalTime,
    /// When the `Coordinator` is next due to re-evaluate checks and incidents.
    next_step: LocalTime,
    next_refresh: LocalTime,
    proposal: Option<PendingProposal>,
    /// The clients whose commands have been applied to the draft of the incident record, but have
    /// not been proposed for a commit yet.
    unproposed_clients: Vec<Sender<LinkAnswer>>,
    /// The sender of the channel on which a stopping daemon waits. Once no delivery attempt is in
    /// progress, the sender is dropped, which ends the wait.
    drain_waiter: Option<Sender<()>>,
    /// When to resume deliveries if this node is still master by then. It is `Some` while the
    /// daemon is shutting down, during which the master starts no new deliveries.
    resume_at: Option<LocalTime>,
    periodic_sends: PeriodicSends,
    /// The replicated record of job runs, which is decoded only when it changes.
    jobs: CachedRecord<JobRecord>,
}

impl MonitorMastership {
    /// Creates the master's monitoring state for a new term. `committed` must have been committed
    /// in that term.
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
            earliest_step: now.local,
            next_step: now.local,
            next_refresh: now.local.after(REFRESH_INTERVAL / 2),
            proposal: None,
            unproposed_clients: Vec::new(),
            drain_waiter: None,
            resume_at: None,
            periodic_sends: PeriodicSends::default(),
            jobs: CachedRecord::default(),
        }
    }

    pub(super) fn term(&self) -> Term {
        Term(self.coordinator.term())
    }

    /// Makes the master re-evaluate checks and incidents as soon as its rate limit allows. Call
    /// this when something has changed.
    pub(super) fn request_step(&mut self) {
        self.next_step = self.earliest_step;
    }

    /// Reacts to an edit of cluster.yaml. Failed deliveries to a changed contact are retried at
    /// once.
    pub(super) fn reconfigure(&mut self, old: &CommittedState, new: &CommittedState) {
        for contact in new.monitoring().iter().flat_map(|settings| &settings.contacts) {
            if old.monitoring().and_then(|it| it.contact(&contact.name)) != Some(contact) {
                self.coordinator.retry_now(&contact.name);
            }
        }
        self.request_step();
    }

    /// Passes the outcome of a delivery attempt to the coordinator.
    pub(super) fn receive(&mut self, committed: &CommittedState, receipt: &Receipt) {
        self.coordinator.receive(committed.config(), receipt, self.monitor.now());
        self.request_step();
    }

    /// Returns whether the voter `node` may begin or continue the delivery attempt in `request`.
    pub(super) fn permit(&mut self, node: &Name, request: PermitRequest) -> bool {
        self.coordinator.permit(node, request, self.monitor.now())
    }

    /// Applies `command` to the draft of the incident record. `client` gets its response after the
    /// commit. If too many commands are waiting, `client` is dropped without a response.
    pub(super) fn command(
        &mut self,
        committed: &CommittedState,
        command: MonitorCommand,
        client: Sender<LinkAnswer>,
    ) {
        if self.unproposed_clients.len() >= COMMANDS_MAX {
            return;
        }

        self.coordinator.observe(&self.monitor.watch.roster());
        match self.coordinator.command(committed.config(), command, self.monitor.now()) {
            Ok(()) => self.unproposed_clients.push(client),
            Err(refusal) => answer(vec![client], &LinkAnswer::Refused(refusal.to_string())),
        }
        self.request_step();
    }

    /// Suspends new delivery attempts for `DRAIN_FOR`, and drops `waiter` once no attempt is in
    /// progress.
    pub(super) fn drain(&mut self, waiter: Sender<()>) {
        self.drain_waiter = Some(waiter);
    }

    /// Does all work that is due, and returns when to call this method again.
    pub(super) fn advance(
        &mut self,
        committed: &CommittedState,
        links: &ReportLinks,
        now: Now,
    ) -> LocalTime {
        let proposal_finished = self.collect_proposal(committed, now);

        self.advance_drain(now);

        // Re-evaluate the checks (`step`) if that is due. The evaluation needs the latest incident
        // record. So skip it while a commit of the record is pending, and also if that commit has
        // only just finished, because `committed` was read before.
        if !proposal_finished && self.proposal.is_none() && now.local >= self.next_step {
            self.step(committed, now);
            self.publish_beats(committed, links);
        }
        if let Some(settings) = committed.monitoring() {
            self.start_periodic_sends(settings, now);
        }

        if self.proposal.is_some() { now.local.after(COMMIT_POLL) } else { self.next_step }
    }

    /// Holds back new delivery attempts while the daemon is stopping, for at most `DRAIN_FOR`.
    fn advance_drain(&mut self, now: Now) {
        if self.drain_waiter.is_some() {
            if self.resume_at.is_none() {
                self.resume_at = Some(now.local.after(DRAIN_FOR));
            }
            let are_attempts_finished = self.coordinator.drain();
            if are_attempts_finished {
                self.drain_waiter = None;
            }
        }

        // The daemon has announced that it will stop, so new deliveries were left to the next
        // master. If this node is still master after `DRAIN_FOR`, resume the deliveries here.
        if self.resume_at.is_some_and(|at| now.local >= at) {
            self.resume_at = None;
            self.drain_waiter = None;
            self.coordinator.resume();
        }
    }

    /// Runs one step of the coordinator, and proposes the incident record if it has changed.
    fn step(&mut self, committed: &CommittedState, now: Now) {
        let monitor = &self.monitor;
        let windows = committed.settings.as_ref().map(|(_, windows)| windows.active(now.wall));
        let windows = windows.unwrap_or_default();

        self.coordinator.set_voters(committed.voters());
        self.coordinator.observe(&monitor.watch.roster());
        let jobs = self.jobs.read(&committed.document, JOB_RECORD);
        self.coordinator.apply_job_reports(committed.config(), jobs, now);
        self.coordinator.step(committed.config(), &monitor.reports(), &windows, now);

        // Set the earliest time for the next evaluation of all checks. The master pauses for
        // `commit_pause` after a commit. An evaluation alone is cheaper, so wait only a quarter of
        // that. If this evaluation leads to a commit, `collect_proposal` extends the wait to the
        // full pause.
        self.earliest_step = now.local.after(commit_pause(&committed.document) / 4);
        self.next_step = now.local.after(STEP_INTERVAL).max(self.earliest_step);

        let Some(record) = self.coordinator.propose(now) else {
            // The record is unchanged, so the waiting commands need no commit.
            let recorded = LinkAnswer::Recorded(committed.document.position);
            return answer(mem::take(&mut self.unproposed_clients), &recorded);
        };

        match attachment::attach(&committed.document, encode_record(&record).as_ref()) {
            Ok(document) => {
                let (_, outcome) = monitor.driver.ask(ClientRequest::Attach { document });
                self.proposal = Some(PendingProposal {
                    outcome,
                    clients: mem::take(&mut self.unproposed_clients),
                });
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

    /// Sends the last beat of each job to the other nodes, if it has changed or if this master has
    /// not sent it yet.
    fn publish_beats(&self, committed: &CommittedState, links: &ReportLinks) {
        let checks = committed.config().checks.iter();
        for (name, check) in checks.filter(|(_, it)| matches!(it.mode, CheckMode::Beat(_))) {
            let own = self.coordinator.last_received_beat(name, check);
            let mut known = lock(&self.monitor.received_beats);
            let inherited = known.get(name).map(|beat| (beat.time, None));
            let Some((time, next_slot)) = own.or(inherited) else { continue };

            let beat = ReceivedBeat { term: self.term(), time, next_slot };
            let has_changed = known.store(name, beat);
            drop(known);
            if has_changed {
                links.publish_beat(name, beat);
            }
        }
    }

    /// Handles the outcome of the commit that this master is waiting for. Returns false if the
    /// outcome has not arrived yet. If the commit has succeeded, this responds to the waiting
    /// clients and starts sending the committed messages.
    fn collect_proposal(&mut self, committed: &CommittedState, now: Now) -> bool {
        let Some(PendingProposal { outcome, clients }) = &mut self.proposal else { return false };
        match outcome.try_recv() {
            Err(TryRecvError::Empty) => return false,
            Ok(ClientReply::Edited(EditOutcome::Committed { position, .. })) => {
                answer(mem::take(clients), &LinkAnswer::Recorded(position));
                self.coordinator.proposal_committed();
                for (attempt, message) in self.coordinator.release(now) {
                    let master = self.monitor.driver.name();
                    sending::start_attempt(
                        &self.monitor,
                        &committed.shown,
                        master,
                        &attempt,
                        message,
                    );
                }
            }
            Ok(_) | Err(TryRecvError::Disconnected) => {
                // The commit has failed. The clients keep waiting for the next proposal.
                self.unproposed_clients.append(clients);
                self.coordinator.proposal_failed();
            }
        }

        self.proposal = None;
        self.earliest_step = now.local.after(commit_pause(&committed.document));
        self.request_step();
        true
    }

    /// Starts the periodic sends that are due. These are the heartbeat, which shows an outside
    /// service that monitoring works (N6), and the refreshes for receivers that let alerts expire.
    fn start_periodic_sends(&mut self, settings: &Monitoring, now: Now) {
        let mut due = Vec::new();
        if let Some(heartbeat) = &settings.heartbeat
            && self.coordinator.take_heartbeat(heartbeat.every, now)
        {
            due.push(PeriodicSend::Heartbeat);
        }

        if now.local >= self.next_refresh {
            self.next_refresh = now.local.after(REFRESH_INTERVAL);
            let to_refresh = settings.contacts.iter().filter(|contact| {
                contact.needs_refresh() && !settings.config.contacts[&contact.name].is_paused
            });
            due.extend(to_refresh.map(|contact| PeriodicSend::Refresh(contact.name.clone())));
        }

        let term = self.term();
        for periodic in due {
            self.periodic_sends.start(&self.monitor, term, self.coordinator.senders(), periodic);
        }
    }
}

/// Returns how long the master should pause after committing `document`. The pause limits the
/// average rate of disk writes that commits cause.
fn commit_pause(document: &Document) -> Duration {
    let size = document.body.len() + document.attached().map_or(0, |content| content.len());
    let pause_ms = size / WRITTEN_BYTES_PER_MS;
    Duration::from_millis(pause_ms as u64).clamp(COMMIT_PAUSE_MIN, COMMIT_PAUSE_MAX)
}

fn answer(clients: Vec<Sender<LinkAnswer>>, answer: &LinkAnswer) {
    for client in clients {
        // The channel has room for the one response, so this fails only if the client has stopped
        // waiting.
        client.try_send(answer.clone()).ok();
    }
}

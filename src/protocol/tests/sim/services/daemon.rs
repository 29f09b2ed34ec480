//! The daemon around the real node: it connects the election, the lease holders and the record of
//! holders as the driver does, serves the runner, and runs a job and the `fence` hook.

use core::time::Duration;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use super::plan::Plan;
use super::world::{Bus, Channel, Event, NODES, millis, seconds, time_of};
use crate::effects::{ActivityOrder, ClientRequest, Event as NodeEvent, Input, StopReason};
use crate::fitness::{Fitness, Unfitness};
use crate::holders::{CleanupNeed, HolderRecord, HolderReports, Target};
use crate::lease_holders::{
    ActivationGate, HolderId, LeaseHolders, LeaseSpan, LeaseUpdate, StopTime,
};
use crate::membership::Override;
use crate::message::Message;
use crate::node::Node;
use crate::runner::effects::{DaemonOrder, Input as RunnerInput};
use crate::runner::knowledge;
use crate::runner::lease::Limits;
use crate::runner::messages::{MaintenanceKind, RunnerReport, Situation};
use crate::status::{CurrentRole, PeerStatus, Status};
use crate::takeover::{FencePolicy, HolderNews, Takeover, TakeoverStep};
use crate::tests::sim::clock::TrueTime;
use crate::tests::sim::configs;
use crate::tests::sim::disk::{Disk, Ending};
use crate::types::{Label, NodeId, Position, RequestId, Term};
use crate::undo::UndoReport;

/// The default of `position.interval`, and how long that command runs.
pub(super) const SAMPLE_INTERVAL: Duration = seconds(5);
const SAMPLE_TAKES: Duration = millis(10);
/// How long the `fence` hook runs, and its `timeout`.
const FENCE_TAKES: Duration = seconds(1);
const FENCE_TIMEOUT: Duration = seconds(10);

/// What the bus counts when a job is stopped before its end.
pub(super) const KILLED_JOB: &str = "a killed job";

/// What outlives the daemon.
pub(super) struct DaemonFiles {
    pub(super) disk: Disk,
    pub(super) does_fence_fail: bool,
    /// Whether the `health` command of node.yaml fails.
    pub(super) is_sick: bool,
    /// Whether the cluster wants another file for the first service.
    pub(super) is_outdated: bool,
    /// What the `position` command prints, if there is one.
    pub(super) position: Option<u64>,
    has_fence: bool,
    has_cleanup_marker: bool,
    /// The names of the service files.
    services: Vec<Label>,
    has_given_up: bool,
}

impl DaemonFiles {
    pub(super) fn new(index: usize, plan: &Plan) -> Self {
        let document = configs::document_of(&plan.roles(), plan.settings, 0).unwrap();
        let founding = configs::founding(index, &document);
        let disk = Disk::new(founding, (millis(1), millis(20)));
        Self {
            disk,
            does_fence_fail: false,
            is_sick: false,
            is_outdated: false,
            position: (plan.has_position && index < plan.machines).then_some(1),
            has_fence: plan.has_fence,
            has_cleanup_marker: false,
            services: plan.services(index).keys().map(|name| name.as_str().into()).collect(),
            has_given_up: false,
        }
    }
}

/// The connection of a runner.
struct Session {
    life: u64,
    holder: Option<HolderId>,
    /// The last term whose end it was told.
    stopping: Option<u64>,
    report: Option<RunnerReport>,
    sent: Option<Situation>,
}

struct Job {
    holder: HolderId,
    term: Term,
    end: TrueTime,
    kill: Option<TrueTime>,
}

/// The term that this node has won last.
struct Won {
    inherited: Term,
    takeover: Option<Takeover>,
    /// When the present run of the `fence` hook ends, and for whom it runs.
    run: Option<(TrueTime, Vec<NodeId>)>,
    fenced: Vec<NodeId>,
}

pub(super) struct Daemon {
    pub(super) life: u64,
    pub(super) started: TrueTime,
    pub(super) has_left: bool,
    /// Set when a job is killed, until an oracle has seen that.
    pub(super) has_killed_job: bool,
    /// The last term that it has released.
    pub(super) released: Option<Term>,
    index: usize,
    node: Node,
    holders: LeaseHolders,
    session: Option<Session>,
    /// The place of a runner that is gone, while its supervisors are alive.
    watched: Option<HolderId>,
    runner_unfitness: Option<Unfitness>,
    cleanup_need: CleanupNeed,
    job: Option<Job>,
    won: Option<Won>,
    record: (Position, HolderRecord),
    news: HolderNews,
    shared_failures: BTreeSet<Label>,
    /// The last term in which it was ordered to stop.
    ending: Option<Term>,
    /// The last result of the `position` command, and when the next one arrives.
    freshness: Option<u64>,
    next_sample: Option<TrueTime>,
    tick: Option<TrueTime>,
    /// When the record and the situation are looked at again.
    upkeep: Option<TrueTime>,
}

impl Daemon {
    pub(super) fn start(index: usize, files: &mut DaemonFiles, bus: &mut Bus) -> Self {
        let undo =
            UndoReport { state: knowledge::before_first_report(), has_fence: files.has_fence };
        let mut node = Node::new(files.disk.record().clone(), bus.moment(), bus.draw.bits());
        if files.position.is_some() {
            node = node.with_position_command();
        }
        let mut holders = LeaseHolders::default();
        if files.has_fence {
            holders.hold_back(ActivationGate::Fence);
        }
        let mut daemon = Self {
            life: bus.new_life(),
            started: bus.now,
            has_left: false,
            has_killed_job: false,
            released: None,
            index,
            record: (node.committed().position, decode(&node)),
            node: node.with_undo(undo).with_given_up(files.has_given_up),
            holders,
            session: None,
            watched: None,
            runner_unfitness: None,
            cleanup_need: CleanupNeed::None,
            job: None,
            won: None,
            news: HolderNews::default(),
            shared_failures: BTreeSet::new(),
            ending: None,
            freshness: None,
            next_sample: files.position.map(|_| bus.now.after(SAMPLE_TAKES)),
            tick: None,
            upkeep: Some(bus.now),
        };
        daemon.report_fitness(files, bus);
        for peer in (0..NODES).filter(|peer| *peer != index) {
            for (from, to) in [(peer, index), (index, peer)] {
                let input = Box::new(Input::Connected { to: configs::name(from) });
                bus.send(to, Channel::Peer(from), Event::FromPeer { from, input });
            }
        }
        daemon
    }

    // ---- what operators and oracles see, and do ---------------------------------------------

    pub(super) fn status(&self, bus: &Bus) -> Status {
        self.node.status(bus.moment())
    }

    fn reports<'a>(&self, status: &'a Status) -> HolderReports<'a> {
        HolderReports::under(status, self.node.mutation())
    }

    pub(super) fn record(&self) -> &HolderRecord {
        &self.record.1
    }

    pub(super) fn report(&self) -> Option<&RunnerReport> {
        self.session.as_ref()?.report.as_ref()
    }

    /// The term in which its programs may act.
    pub(super) fn acting_term(&self) -> Option<Term> {
        let (term, _) = self.node.held_lease()?;
        (self.holders.may_go_on(term) && !self.holders.is_held()).then_some(term)
    }

    /// The same, until a handover begins.
    pub(super) fn serving_term(&self) -> Option<Term> {
        self.acting_term().filter(|term| Some(*term) != self.ending)
    }

    pub(super) fn has_lease(&self) -> bool {
        self.node.held_lease().is_some()
    }

    pub(super) fn has_job(&self) -> bool {
        self.job.is_some()
    }

    pub(super) fn is_in_maintenance(&self) -> bool {
        self.node.committed().config.maintenance.is_some()
    }

    pub(super) fn ask(
        &mut self,
        client_request: ClientRequest,
        files: &mut DaemonFiles,
        bus: &mut Bus,
    ) {
        let request = RequestId(bus.new_life());
        self.deliver(Input::Asked { request, client_request }, files, bus);
    }

    /// `quorate maintenance on`, or `off`.
    pub(super) fn toggle_maintenance(&mut self, files: &mut DaemonFiles, bus: &mut Bus) {
        let present = self.node.committed();
        let mut document = configs::document(NODES, configs::settings(present), bus.new_life());
        let config = Arc::make_mut(&mut document.config);
        config.election.is_automatic = true;
        config.maintenance = (!self.is_in_maintenance()).then(Override::default);
        let document = configs::attach(&document, present.attached());
        self.ask(ClientRequest::Propose { revision: present.revision, document }, files, bus);
    }

    /// `quorate fence-confirm`.
    pub(super) fn confirm(&mut self, node: &NodeId, files: &mut DaemonFiles, bus: &mut Bus) {
        let status = self.status(bus);
        let mut record = self.record().clone();
        let reports = HolderReports::of(&status);
        if record.may_confirm(&reports, node) {
            bus.count("a confirmation");
            record.confirm(&reports, node);
            self.commit(&record, files, bus);
        }
    }

    pub(super) fn run_job(&mut self, takes: Duration, grace: Duration, bus: &Bus) {
        let Some(term) = self.acting_term().filter(|_| self.job.is_none()) else { return };
        let holder = self.holders.join(bus.moment(), millis(250)).expect("there is room");
        self.holders.set_stop_time(holder, Some(StopTime::Job(grace)));
        self.job = Some(Job { holder, term, end: bus.now.after(takes), kill: None });
        (self.tick, self.upkeep) = (Some(bus.now), Some(bus.now));
    }

    pub(super) fn leave(&mut self, files: &mut DaemonFiles, bus: &mut Bus) {
        bus.trace(self.index, format_args!("daemon <- SIGTERM"));
        self.deliver(Input::Leave, files, bus);
    }

    // ---- the driver ---------------------------------------------------------------------------

    pub(super) fn deliver(&mut self, input: Input, files: &mut DaemonFiles, bus: &mut Bus) {
        let mut inputs = VecDeque::from_iter(self.stopped(bus));
        inputs.extend(self.holders.take_inputs());
        inputs.extend(self.news(files));
        inputs.push_back(input);
        while let Some(input) = inputs.pop_front() {
            let inherited = self.node.durable().accepted.position.term;
            let effects = self.node.step(bus.moment(), input);
            for order in effects.orders {
                self.execute(order, bus);
                inputs.extend(self.stopped(bus));
            }
            if let Some(record) = effects.persist {
                let latency = files.disk.submit(record, &mut bus.draw);
                self.await_write(latency, bus);
            }
            for envelope in effects.mail {
                let from = configs::name(self.index);
                let message = envelope.message;
                if let Message::Release(release) = &message {
                    self.released = Some(release.term);
                }
                let input = Box::new(Input::Received { from, message });
                let event = Event::FromPeer { from: self.index, input };
                bus.send(configs::index(&envelope.to), Channel::Peer(self.index), event);
            }
            effects.events.iter().for_each(|event| self.note(event, inherited, bus));
            effects.answers.iter().for_each(|it| bus.trace(self.index, format_args!("{:?}", it.1)));
            if effects.sample && files.position.is_some() {
                self.next_sample = Some(bus.now.after(SAMPLE_TAKES));
            }
            self.has_left |= effects.left;
            self.tick = effects.wake.map(time_of);
        }
        if self.record.0 != self.node.committed().position {
            self.record = (self.node.committed().position, decode(&self.node));
            bus.trace(self.index, format_args!("has {:?}", self.record.1));
            self.upkeep = Some(bus.now);
        }
        if self.node.unrecorded_end(bus.moment()).is_some() {
            self.upkeep.get_or_insert(bus.now);
        }
        if self.shared_failures != *self.node.shared_failures() {
            self.shared_failures.clone_from(self.node.shared_failures());
            self.upkeep = Some(bus.now);
        }
        files.has_given_up = self.node.has_given_up();
        self.send_updates(bus);
    }

    fn news(&mut self, files: &DaemonFiles) -> Vec<Input> {
        let need = if files.has_fence { CleanupNeed::Some } else { self.cleanup_need };
        self.news.take(&configs::name(self.index), &self.record.1, &self.holders, need)
    }

    fn stopped(&mut self, bus: &Bus) -> Option<Input> {
        self.holders.confirm(bus.moment()).map(|term| Input::Stopped { term })
    }

    fn execute(&mut self, order: ActivityOrder, bus: &Bus) {
        let timing = self.node.committed().config.timing;
        if let ActivityOrder::Stop { term, .. } | ActivityOrder::Drain { term, .. } = order {
            self.ending = Some(term);
        }
        match order {
            ActivityOrder::Start { term, until, kill } => {
                let is_held = decode(&self.node).holds_back(&self.reports(&self.status(bus)));
                let gate = is_held.then_some(ActivationGate::Fence);
                self.holders.start_behind(LeaseSpan { term, until, kill }, gate);
                self.upkeep = Some(bus.now);
            }
            ActivityOrder::Extend { term, until, kill } => {
                self.holders.extend(LeaseSpan { term, until, kill });
            }
            ActivityOrder::Stop { term, kill } => self.holders.stop(term, kill, timing.kill()),
            ActivityOrder::Drain { term, kill, limit } => {
                self.holders.drain(term, kill, limit, &timing, bus.moment());
            }
        }
    }

    fn note(&mut self, event: &NodeEvent, inherited: Term, bus: &mut Bus) {
        bus.trace(self.index, format_args!("{event:?}"));
        self.upkeep = Some(bus.now);
        match event {
            NodeEvent::Won { .. } => {
                self.won = Some(Won { inherited, takeover: None, run: None, fenced: Vec::new() });
            }
            NodeEvent::HandoverBegun { reason: StopReason::HolderLeads, .. } => {
                bus.count("a holder that leads again");
            }
            NodeEvent::HandoverCalledOff { .. } => bus.count("a call-off"),
            NodeEvent::HandoverBegun { reason: StopReason::Failback, .. } => {
                bus.count("a failback")
            }
            _ => {}
        }
    }

    fn await_write(&self, latency: Option<Duration>, bus: &mut Bus) {
        if let Some(latency) = latency {
            bus.put(bus.now.after(latency), self.index, Event::Written { life: self.life });
        }
    }

    pub(super) fn finish_write(&mut self, files: &mut DaemonFiles, bus: &mut Bus) {
        assert!(matches!(files.disk.finish(&mut bus.draw), Some(Ending::Written(_))));
        let latency = files.disk.begin(&mut bus.draw);
        self.await_write(latency, bus);
        self.deliver(Input::Persisted { sequence: files.disk.record().sequence }, files, bus);
    }

    /// Does what is due. `has_orphans` says whether supervisors of a dead runner are alive.
    pub(super) fn settle(&mut self, has_orphans: bool, files: &mut DaemonFiles, bus: &mut Bus) {
        let is_due = |at: Option<TrueTime>| at.is_some_and(|at| at <= bus.now);
        let mut must_tick = is_due(self.tick) || is_due(self.holders.next().map(time_of));
        if let Some(job) = self.job.take_if(|it| is_due(Some(it.end)) || is_due(it.kill)) {
            self.has_killed_job |= job.end > bus.now;
            bus.count(if job.end > bus.now { KILLED_JOB } else { "a finished job" });
            self.holders.gone(job.holder, job.term);
            self.holders.leave(job.holder);
            (must_tick, self.upkeep) = (true, Some(bus.now));
        }
        if let Some(holder) = self.watched.take_if(|_| !has_orphans) {
            let due = self.holders.due(holder, Duration::ZERO);
            due.iter().for_each(|due| self.holders.gone(holder, due.term));
            self.holders.leave(holder);
            must_tick = true;
        }
        if must_tick {
            self.deliver(Input::Tick, files, bus);
        }
        if self.next_sample.is_some_and(|at| at <= bus.now) {
            self.next_sample = Some(bus.now.after(SAMPLE_INTERVAL));
            self.freshness = files.position;
            self.report_fitness(files, bus);
            self.deliver(Input::Sampled { began: bus.moment().before(SAMPLE_TAKES) }, files, bus);
        }
        if self.upkeep.take_if(|at| *at <= bus.now).is_some() {
            let status = self.status(bus);
            let pause = self.update_record(&status, files, bus);
            self.upkeep = self.upkeep.or(pause.map(|pause| bus.now.after(pause)));
            self.send_situation(&status, files, bus);
        }
    }

    pub(super) fn next_wake(&self) -> Option<TrueTime> {
        let job = self.job.iter().flat_map(|job| [Some(job.end), job.kill]);
        let own = [self.tick, self.upkeep, self.next_sample, self.holders.next().map(time_of)];
        own.into_iter().chain(job).flatten().min()
    }

    // ---- the record of holders, and the fence -------------------------------------------------

    /// Commits what the master has to, and returns when to look again.
    fn update_record(
        &mut self,
        status: &Status,
        files: &mut DaemonFiles,
        bus: &mut Bus,
    ) -> Option<Duration> {
        let reports = self.reports(status);
        let term = status.term;
        let ending = self.node.unrecorded_end(bus.moment());
        ending.or(self.node.held_lease().map(|it| it.0)).filter(|it| *it == term)?;
        let mut record = self.record().clone();
        let won = self.won.as_mut()?;
        let mut step = None;
        if ending.is_some() {
            record.end_term(&reports, won.inherited);
        } else if self.holders.held_by(ActivationGate::Fence).is_some() {
            let hook = files.has_fence.then(|| FencePolicy {
                timeout: FENCE_TIMEOUT,
                ignored_after: None,
                longest_grace: self.holders.longest_grace(),
                last_master: Target::Nobody,
            });
            step = Some(won.advance(&mut record, &reports, hook.as_ref(), files, bus));
        } else if self.holders.may_go_on(term) {
            record.keep_up(&reports, self.cleanup_need);
        }
        if record != *self.record() {
            self.commit(&record, files, bus);
            return Some(millis(50));
        }
        if self.node.durable().accepted.position != self.record.0 {
            return Some(millis(50));
        }
        if ending.is_some() {
            self.deliver(Input::EndRecorded { term }, files, bus);
        }
        let pause = step.map(|step| self.take_step(step, status, files, bus));
        pause.or(record.former().next().map(|_| seconds(1)))
    }

    /// Returns the pause before the next step.
    fn take_step(
        &mut self,
        step: TakeoverStep,
        status: &Status,
        files: &mut DaemonFiles,
        bus: &mut Bus,
    ) -> Duration {
        match step {
            TakeoverStep::Act | TakeoverStep::StayIdle => {
                self.holders.let_act(ActivationGate::Fence, status.term);
                self.deliver(Input::Tick, files, bus);
                Duration::ZERO
            }
            TakeoverStep::Wait(pause) => pause,
            TakeoverStep::HandBack(to, pause) => {
                self.deliver(Input::HandBack { to }, files, bus);
                pause
            }
            TakeoverStep::Fence(groups) => {
                let lost = groups.concat();
                let is_unclean = |peer: &&PeerStatus| peer.release.is_some_and(|it| !it.is_undone);
                let unclean =
                    Vec::from_iter(status.peers.iter().filter(is_unclean).map(|it| &it.id));
                let targets = lost.iter().filter(|it| !unclean.contains(it));
                bus.fence_targets.extend(targets.map(configs::index));
                let won = self.won.as_mut().expect("only a winner takes over");
                won.run = Some((bus.now.after(FENCE_TAKES), lost));
                FENCE_TAKES
            }
        }
    }

    fn commit(&mut self, record: &HolderRecord, files: &mut DaemonFiles, bus: &mut Bus) {
        let content = serde_json::to_string(record).unwrap().into();
        let document = configs::attach(self.node.committed(), Some(&content));
        self.ask(ClientRequest::Attach { document }, files, bus);
    }

    // ---- the runner ---------------------------------------------------------------------------

    pub(super) fn connection(&self) -> Option<u64> {
        self.session.as_ref().map(|it| it.life)
    }

    /// None while the daemon has not noticed the end of the last runner.
    pub(super) fn attach(&mut self, bus: &mut Bus) -> Option<u64> {
        if self.session.is_some() || self.watched.is_some() {
            return None;
        }
        let life = bus.new_life();
        self.session =
            Some(Session { life, holder: None, stopping: None, report: None, sent: None });
        self.upkeep = Some(bus.now);
        Some(life)
    }

    pub(super) fn receive(
        &mut self,
        life: u64,
        order: Option<DaemonOrder>,
        files: &mut DaemonFiles,
        bus: &mut Bus,
    ) {
        let Some(session) = self.session.as_mut().filter(|it| it.life == life) else { return };
        match (order, session.holder) {
            (Some(DaemonOrder::Hold), _) => {
                session.holder = self.holders.join(bus.moment(), millis(250));
            }
            (Some(DaemonOrder::AnnounceGrace(grace)), Some(holder)) => {
                self.holders.set_stop_time(holder, grace.map(StopTime::Services));
            }
            (Some(DaemonOrder::EndLease { term }), Some(holder)) => {
                self.holders.gone(holder, Term(term));
            }
            (Some(DaemonOrder::AnnounceGrace(_) | DaemonOrder::EndLease { .. }), None) => {}
            (Some(DaemonOrder::Report(report)), _) => {
                let states = report.services.values().map(|it| (it.state, &it.obstacle));
                let states = Vec::from_iter(states);
                let RunnerReport { phase, undo, .. } = &report;
                bus.trace(self.index, format_args!("runner is {phase:?}, {undo:?}, {states:?}"));
                let undo = UndoReport { state: report.undo.into(), has_fence: files.has_fence };
                if report.needs_cleanup {
                    self.cleanup_need = CleanupNeed::Some;
                }
                files.has_cleanup_marker |= report.needs_cleanup;
                session.report = Some(report);
                self.deliver(Input::Undo(undo), files, bus);
            }
            (None, holder) => {
                holder.iter().for_each(|holder| self.holders.disconnected(*holder));
                (self.session, self.watched) = (None, holder);
            }
        }
        self.report_fitness(files, bus);
        self.upkeep = Some(bus.now);
    }

    pub(super) fn report_fitness(&mut self, files: &mut DaemonFiles, bus: &mut Bus) {
        let before = self.runner_unfitness.take();
        self.runner_unfitness = knowledge::runner_unfitness(self.report(), before);
        let failing = self.report().and_then(knowledge::failing_services);
        let services = match self.report().filter(|it| it.reloads.is_some()) {
            Some(report) => knowledge::service_fitness(report),
            None => {
                files.services.iter().map(|it| (it.clone(), knowledge::without_runner())).collect()
            }
        };
        let mut fitness = Fitness {
            unfitness: self
                .runner_unfitness
                .clone()
                .into_iter()
                .chain(failing)
                .chain(files.is_sick.then_some(Unfitness::Broken))
                .reduce(Unfitness::and),
            services,
            freshness: self.freshness,
        };
        if let Some(service) = fitness.services.values_mut().next() {
            service.is_outdated = files.is_outdated;
        }
        self.deliver(Input::Condition(fitness), files, bus);
    }

    fn send_situation(&mut self, status: &Status, files: &DaemonFiles, bus: &mut Bus) {
        let is_backup = status.current_role == CurrentRole::Follower
            && status.quorum_have >= status.quorum_need;
        let master = status.master.as_ref().filter(|it| is_backup && it.id != status.node);
        let recorded =
            self.record().holders.get(&status.node).filter(|it| self.holders.may_go_on(**it));
        let situation = Situation {
            ping: 0,
            follows: master.map(|it| (it.term.0, it.id.to_string())),
            undo: self.report().map(|it| it.undo).unwrap_or_default(),
            recorded_term: Some(recorded.map_or(0, |term| term.0)),
            confirmation: self.record().confirmation(&status.node),
            expects_record: files.has_cleanup_marker,
            job_wait_ms: self.holders.job_wait().map(|it| it.as_millis() as u64),
            maintenance: self.is_in_maintenance().then_some(MaintenanceKind::Paused),
            shared_failures: self.shared_failures.iter().map(ToString::to_string).collect(),
            ..Situation::default()
        };
        if let Some(session) =
            self.session.as_mut().filter(|it| it.sent.as_ref() != Some(&situation))
        {
            session.sent = Some(situation.clone());
            let input = Box::new(RunnerInput::Situation(Box::new(situation)));
            bus.send(self.index, Channel::Orders, Event::ToRunner { life: session.life, input });
        }
    }

    /// Passes the updates of the lease on, as the session of a holder does.
    fn send_updates(&mut self, bus: &mut Bus) {
        for (holder, update) in self.holders.take_updates() {
            let (LeaseUpdate::Granted(LeaseSpan { term, kill, .. })
            | LeaseUpdate::Extended(LeaseSpan { term, kill, .. })
            | LeaseUpdate::Stop { term, kill }
            | LeaseUpdate::Drain { term, kill }) = update;
            if let Some(job) = self.job.as_mut().filter(|job| job.holder == holder) {
                job.kill = Some(time_of(kill));
            }
            let Some(session) = self.session.as_mut().filter(|it| it.holder == Some(holder)) else {
                continue;
            };
            let term = term.0;
            let limits = |until| Limits { until, kill };
            let input = Box::new(match update {
                LeaseUpdate::Granted(span) => {
                    RunnerInput::Granted { term, limits: limits(span.until) }
                }
                LeaseUpdate::Extended(span) => {
                    RunnerInput::Extended { term, limits: limits(span.until) }
                }
                LeaseUpdate::Drain { .. } if session.stopping == Some(term) => {
                    RunnerInput::Extended { term, limits: limits(bus.moment()) }
                }
                LeaseUpdate::Stop { .. } | LeaseUpdate::Drain { .. } => {
                    session.stopping = Some(term);
                    RunnerInput::Stop { term, kill }
                }
            });
            bus.send(self.index, Channel::Lease, Event::ToRunner { life: session.life, input });
        }
    }
}

impl Won {
    /// Lets the present run of the hook end, and asks for the next step.
    fn advance(
        &mut self,
        record: &mut HolderRecord,
        reports: &HolderReports<'_>,
        hook: Option<&FencePolicy>,
        files: &DaemonFiles,
        bus: &mut Bus,
    ) -> TakeoverStep {
        let takeover = self.takeover.get_or_insert(Takeover::new(self.inherited, bus.moment()));
        self.run.take_if(|(_, lost)| !record.former().any(|node| lost.contains(node)));
        if let Some((_, lost)) = self.run.take_if(|(end, _)| *end <= bus.now) {
            let winner = configs::index(&reports.status.node);
            bus.trace(winner, format_args!("has run fence for {lost:?}"));
            bus.count("a fence");
            if files.does_fence_fail {
                takeover.note_failure(bus.moment());
            } else {
                bus.fenced.extend(lost.iter().map(configs::index));
                self.fenced.extend(lost);
            }
        }
        record.clear_fenced(&self.fenced);
        match &self.run {
            Some((end, _)) => TakeoverStep::Wait(end.since(bus.now)),
            None => takeover.advance(record, reports, hook),
        }
    }
}

fn decode(node: &Node) -> HolderRecord {
    node.committed().attached().map(|it| serde_json::from_str(it).unwrap()).unwrap_or_default()
}

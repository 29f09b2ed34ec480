//! The state machine of the service runner: all services, the lease, the record, and the exit.
//!
//! ```text
//! starting ── files read, earlier steps tried, health known ──► ready ── SIGTERM ──► leaving
//!     ▲                                                           │                     │
//!     └──────────────────── the daemon is lost ───────────────────┘       jobs, steps, lease: exit
//! ```
//!
//! The caller passes each event to [`Machine::handle`]. It then calls [`Machine::advance`] and
//! executes the effects, until there are none and the observations stay the same.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use core::time::Duration;

use crate::data::timing::FAULT_STOP_MAX;
use crate::data::types::Moment;
use crate::runner::cleanup::master_term;
use crate::runner::definition::{Definition, Role};
use crate::runner::effects::{
    DaemonOrder, Effects, FileOrder, Input, Observations, RunId, ServiceFiles,
};
use crate::runner::lease::Lease;
use crate::runner::leftovers;
use crate::runner::messages::{Holdings, RunnerPhase, RunnerReport, RunnerUndo, Situation};
use crate::runner::mutant::{RunnerRule, keeps};
use crate::runner::record::{Environment, FoundRecord, StepRecord};
use crate::runner::round::Round;
use crate::runner::sequence::Sequence;
use crate::runner::service::ServiceRun;

/// What a planned stop may take beyond `stop` of the services: the stop by force.
const GRACE_EXTRA: Duration = Duration::from_secs(5);
const STORE_AGAIN: Duration = Duration::from_secs(1);

/// What the role of this node asks for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RoleContext<'a> {
    pub role: Role,
    pub term: u64,
    pub master: &'a str,
}

/// Gives the environment of the steps of a service.
pub type EnvironmentOf = dyn Fn(&Situation, &str, RoleContext<'_>) -> Environment;

pub struct Machine {
    environment_of: Box<EnvironmentOf>,
    /// The last situation that a daemon has sent.
    situation: Situation,
    /// None until the present daemon has sent a situation.
    session: Option<Session>,
    lease: Option<Lease>,
    exit: Option<Exit>,
    services: BTreeMap<String, ServiceRun>,
    /// The definition whose addresses each service has been given last.
    addressed: BTreeMap<String, Arc<Definition>>,
    last_run: RunId,
    files: Files,
    /// What the next call of `advance` returns.
    effects: Effects,
}

/// What the present daemon has been told.
#[derive(Debug, Default)]
struct Session {
    is_holding: bool,
    /// The content of the last `DaemonOrder::AnnounceGrace`, if one was sent.
    grace: Option<Option<Duration>>,
    report: Option<RunnerReport>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Exit {
    /// Services go on for the jobs that use them, at most until then (R140).
    AfterJobs(Moment),
    Now,
}

#[derive(Debug, Default)]
struct Files {
    running: Option<FileOrder>,
    /// What is surely in the record on disk.
    recorded: StepRecord,
    /// Set until the service files are read, if no intact record was found.
    absence: Option<RecordAbsence>,
    /// The last confirmation that has had its effect; none if the record is damaged.
    confirmation: Option<u64>,
    store_failure: Option<StoreFailure>,
    must_load: bool,
    /// The number of the daemon's request that is being served, and of the last one that was.
    loading: u64,
    loaded: Option<u64>,
}

/// Why the runner has found no intact record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum RecordAbsence {
    /// Nothing shows that there ever was one.
    NeverWritten,
    /// The record is damaged, or the daemon expects one. Any step may have been started (R135).
    Lost,
}

/// A write of the record that has failed.
#[derive(Debug)]
struct StoreFailure {
    reason: String,
    retry_at: Moment,
}

impl Machine {
    /// Begins to stop every step in the record (R136).
    pub fn new(found: FoundRecord, environment_of: Box<EnvironmentOf>) -> Self {
        let files = match found {
            FoundRecord::Intact(recorded) => {
                Files { confirmation: Some(recorded.confirmation), recorded, ..Files::default() }
            }
            FoundRecord::Missing => {
                Files { absence: Some(RecordAbsence::NeverWritten), ..Files::default() }
            }
            FoundRecord::Damaged => {
                Files { absence: Some(RecordAbsence::Lost), ..Files::default() }
            }
        };
        let mut services = BTreeMap::new();
        for step in &files.recorded.steps {
            let name = &step.context.service;
            let service = services.entry(name.clone()).or_insert_with(|| ServiceRun::new(name));
            service.cleanup.add(step.clone());
        }
        for (name, run) in &files.recorded.failed_runs {
            let service = services.entry(name.clone()).or_insert_with(|| ServiceRun::new(name));
            if keeps(RunnerRule::FailedRunIsStored) {
                service.failed_run = Some(run.clone());
            }
        }
        Self {
            environment_of,
            situation: Situation::default(),
            session: None,
            lease: None,
            exit: None,
            services,
            addressed: BTreeMap::new(),
            last_run: RunId::default(),
            files,
            effects: Effects::default(),
        }
    }

    pub fn handle(&mut self, input: Input, now: Moment) {
        match input {
            Input::Situation(situation) => self.take_situation(*situation),
            Input::Granted { term, limits } => self.lease = Some(Lease::new(term, limits)),
            Input::Extended { term, limits } => {
                if let Some(lease) = &mut self.lease
                    && lease.term == term
                {
                    lease.extend(limits);
                }
            }
            Input::Stop { term, kill } => match &mut self.lease {
                Some(lease) if lease.term == term => lease.stop(kill),
                // Nothing was started in that term.
                Some(_) | None => self.order_daemon(DaemonOrder::EndLease { term }),
            },
            Input::Disconnected => {
                if let Some(lease) = &mut self.lease {
                    lease.lose(now);
                }
                self.session = None;
            }
            Input::Restart(name) => {
                if let Some(service) = self.services.get_mut(&name) {
                    service.restart(now);
                }
            }
            Input::Proven { name, digest } => {
                if let Some(service) = self.services.get_mut(&name) {
                    service.note_trial(&digest);
                }
            }
            Input::StopSteps(name) => {
                self.with_round(&Observations::default(), now, |services, round| {
                    if let Some(service) = services.get_mut(&name) {
                        service.stop_trial(round);
                    }
                });
            }
            Input::Reload => self.files.must_load |= self.session.is_some(),
            Input::Exit => {
                let wait = Duration::from_millis(self.situation.job_wait_ms.unwrap_or(0));
                self.exit.get_or_insert(Exit::AfterJobs(now.after(wait)));
            }
            Input::Loaded(definitions) => self.define(definitions, now),
            Input::Stored(outcome) => self.note_stored(outcome, now),
        }
    }

    /// One round. `wall_ms` is the time of day, which only reports use.
    pub fn advance(&mut self, observed: &Observations, now: Moment, wall_ms: u64) -> Effects {
        self.advance_exit(now);
        self.note_leftovers(observed);
        loop {
            self.with_round(observed, now, |services, round| {
                for service in services.values_mut() {
                    service.advance(round);
                }
            });
            // A stop or a slow start that has just ended may let another service start. After any
            // order the caller runs the next round, with new observations.
            let has_finished_start = self.retry_after_slow_starts();
            let have_leftovers_changed = self.note_leftovers(observed);
            if !(has_finished_start || have_leftovers_changed) || !self.effects.is_empty() {
                break;
            }
        }
        // Until the files are read, a service may consist of its failed run only.
        if self.has_loaded() {
            self.services.retain(|_, service| !service.is_gone());
        }
        // The record and the daemon get only states that are not about to change.
        if self.effects.steps.is_empty() && self.effects.services.is_empty() {
            self.order_files(observed, now);
            self.update_daemon(observed, now, wall_ms);
        }
        core::mem::take(&mut self.effects)
    }

    /// When `advance` has to be called again at the latest.
    pub fn next_wake(&self, now: Moment) -> Option<Moment> {
        let jobs = if let Some(Exit::AfterJobs(end)) = self.exit { Some(end) } else { None };
        let store = self.files.store_failure.as_ref().map(|failure| failure.retry_at);
        let own = [self.lease_deadline(now), jobs, store.filter(|at| !now.may_have_reached(*at))];
        let wakes = self.services.values().map(|service| service.next_wake(now)).chain(own);
        wakes.flatten().reduce(Moment::earliest)
    }

    /// The next limit of the lease, which must not be missed.
    pub fn lease_deadline(&self, now: Moment) -> Option<Moment> {
        let limits = self.lease?.limits;
        [limits.until, limits.kill].into_iter().find(|at| !now.may_have_reached(*at))
    }

    /// What this node holds once the effects of the last round are executed. The daemon has to be
    /// told before that (R250).
    pub fn holdings(&self, observed: &Observations) -> Holdings {
        let sequences = self.services.values().filter_map(ServiceRun::master_sequence);
        Holdings {
            runs: sequences.flat_map(Sequence::unstopped_runs).map(|id| id.0).collect(),
            needs_runner: !self.has_loaded()
                || observed.has_permanent_addresses
                || self.services.values().any(ServiceRun::needs_runner),
        }
    }

    pub fn lease(&self) -> Option<Lease> {
        self.lease
    }

    pub fn situation(&self) -> &Situation {
        &self.situation
    }

    /// Whether the service files have been read once.
    pub fn has_loaded(&self) -> bool {
        self.files.loaded.is_some()
    }

    pub fn is_leaving(&self) -> bool {
        self.exit.is_some()
    }

    /// Set once the process may exit. The error names a step that could not be stopped.
    pub fn outcome(&self) -> Option<Result<(), String>> {
        let is_idle = self.lease.is_none() && self.services.values().all(ServiceRun::is_idle);
        if self.exit != Some(Exit::Now) || !is_idle || self.files.running.is_some() {
            return None;
        }
        match self.services.values().find_map(|service| service.cleanup.failed().next()) {
            Some((_, why)) => Some(Err(why.to_owned())),
            None => Some(Ok(())),
        }
    }

    fn take_situation(&mut self, new: Situation) {
        self.files.must_load |= self.session.is_none() || new.reloads != self.situation.reloads;
        // From its first report on, this runner is itself the reason why a record is expected.
        if self.files.confirmation.is_none() && self.files.absence.is_some() && new.expects_record {
            self.files.absence = Some(RecordAbsence::Lost);
        }
        self.session.get_or_insert_default();
        // Without a record it is not known which steps an earlier confirmation was about (R138).
        let known = self.files.confirmation.get_or_insert(new.confirmation);
        if new.confirmation > *known
            || (new.confirmation > 0 && !keeps(RunnerRule::ConfirmationOnce))
        {
            *known = new.confirmation;
            for service in self.services.values_mut() {
                service.cleanup.confirm();
                service.has_lost_record = false;
            }
        }
        self.situation = new;
    }

    /// A file with a mistake leaves its service as it is.
    fn define(&mut self, files: Result<ServiceFiles, String>, now: Moment) {
        let mut files = files.unwrap_or_else(|why| {
            self.effects.errors.push(format!("{why}; the services stay as they are"));
            self.services.keys().map(|name| (name.clone(), Err(why.clone()))).collect()
        });
        let is_reload = self.has_loaded();
        self.files.loaded = Some(self.files.loading);
        let absence = self.files.absence.take();
        let has_lost_record =
            absence == Some(RecordAbsence::Lost) && keeps(RunnerRule::LostRecordStopsAll);
        self.files.running = None;
        for name in files.keys() {
            self.services.entry(name.clone()).or_insert_with(|| {
                let mut service = ServiceRun::new(name);
                service.is_addition = is_reload;
                service.has_lost_record = has_lost_record;
                service
            });
        }
        self.with_round(&Observations::default(), now, |services, round| {
            for (name, service) in services {
                match files.remove(name).transpose() {
                    Ok(definition) => {
                        service.mistake = None;
                        service.define(definition, round);
                    }
                    Err(mistake) => service.mistake = Some(mistake),
                }
            }
        });
    }

    fn note_stored(&mut self, outcome: Result<(), String>, now: Moment) {
        let Some(FileOrder::Store(record)) = self.files.running.take() else { return };
        match outcome {
            Ok(()) => {
                self.files.recorded = record;
                self.files.store_failure = None;
            }
            Err(why) => {
                self.effects.errors.push(format!("{why}; nothing new is started"));
                self.files.store_failure =
                    Some(StoreFailure { reason: why, retry_at: now.after(STORE_AGAIN) });
            }
        }
    }

    /// Tells each service what it has to wait for (R225). Returns whether that has changed.
    fn note_leftovers(&mut self, observed: &Observations) -> bool {
        self.addressed.retain(|name, _| self.services.contains_key(name));
        for (name, service) in &self.services {
            let is_current = observed.services.get(name).is_some_and(|it| !it.has_new_addresses);
            if is_current && let Some(definition) = &service.definition {
                self.addressed.insert(name.clone(), Arc::clone(definition));
            }
        }
        let found = leftovers::find(&self.services, &self.addressed);
        let mut has_changed = false;
        for (name, service) in &mut self.services {
            has_changed |= service.leftover.as_ref() != found.get(name);
            service.leftover = found.get(name).cloned();
        }
        has_changed
    }

    /// Tells each service of the slow starts that have just succeeded. Returns whether there are any.
    fn retry_after_slow_starts(&mut self) -> bool {
        let mut starts = Vec::new();
        for (name, service) in &mut self.services {
            if let Some(began) = service.finished_slow_start.take() {
                starts.push((name.clone(), began));
            }
        }

        for (name, began) in &starts {
            for service in self.services.values_mut() {
                service.retry_after_start_of(name, *began);
            }
        }
        !starts.is_empty()
    }

    fn advance_exit(&mut self, now: Moment) {
        let Some(Exit::AfterJobs(mut end)) = self.exit else { return };
        if self.services.values().any(ServiceRun::is_down) {
            end = end.earliest(now.after(FAULT_STOP_MAX));
            self.exit = Some(Exit::AfterJobs(end));
        }
        let is_waiting = self.situation.job_wait_ms.is_some()
            && self.lease.is_some_and(|it| !it.is_ending && !it.is_lost(now))
            && !now.may_have_reached(end)
            && keeps(RunnerRule::ExitAwaitsJobs);
        if !is_waiting {
            self.exit = Some(Exit::Now);
        }
    }

    fn with_round(
        &mut self,
        observed: &Observations,
        now: Moment,
        work: impl FnOnce(&mut BTreeMap<String, ServiceRun>, &mut Round<'_>),
    ) {
        let situation = &self.situation;
        let duty = self.duty(situation, now);
        let is_known_holder = self.is_known_holder();
        let mut round = Round {
            now,
            duty,
            lease: self.lease.map(|lease| lease.limits),
            situation,
            observed,
            recorded: &self.files.recorded.steps,
            is_known_holder,
            environment_of: &*self.environment_of,
            last_run: &mut self.last_run,
            effects: &mut self.effects,
        };
        work(&mut self.services, &mut round);
    }

    /// The role whose steps should run now, if any.
    fn duty<'a>(&self, situation: &'a Situation, now: Moment) -> Option<RoleContext<'a>> {
        if self.exit == Some(Exit::Now) {
            return None;
        }
        if let Some(lease) = self.lease {
            if lease.is_ending || lease.is_lost(now) {
                return None;
            }
            return Some(RoleContext {
                role: Role::Master,
                term: lease.term,
                master: &situation.node,
            });
        }
        if !self.is_holding() {
            return None;
        }
        let (term, master) = situation.follows.as_ref()?;
        Some(RoleContext { role: Role::Backup, term: *term, master })
    }

    /// Whether the election on this node and the next master both know that this master may have
    /// something to clean up (R133).
    fn is_known_holder(&self) -> bool {
        let Some(lease) = self.lease else { return false };
        let is_recorded = self.situation.recorded_term.is_none_or(|term| term == lease.term);
        let is_known = is_recorded && self.situation.undo != RunnerUndo::Done;
        is_known || !keeps(RunnerRule::HolderBeforeStart)
    }

    /// A write that has failed is repeated until it succeeds, also if nothing has to be started
    /// any more. Until then the node is ineligible (R141).
    fn order_files(&mut self, observed: &Observations, now: Moment) {
        let files = &mut self.files;
        if files.running.is_some() {
            return;
        }
        let steps = self.services.values().flat_map(ServiceRun::to_record);
        let confirmation = files.confirmation.unwrap_or(0);
        let failed_runs =
            self.services.iter().filter_map(|(name, it)| Some((name, it.failed_run.as_ref()?)));
        let is_current = !observed.is_record_outdated
            && failed_runs.clone().eq(&files.recorded.failed_runs)
            && steps.clone().eq(&files.recorded.steps)
            && (confirmation == files.recorded.confirmation || files.recorded.steps.is_empty());
        if steps.clone().next().is_none() && !keeps(RunnerRule::UnwritableRecord) {
            files.store_failure = None;
        }
        let is_due = match &files.store_failure {
            Some(failure) => now.may_have_reached(failure.retry_at),
            None => !is_current,
        };
        // A record that was lost is not replaced before every step is in the new one (R135).
        let is_complete = files.absence.is_none()
            && self.services.values().all(|it| !it.has_lost_record || self.lease.is_some());
        if is_due && is_complete {
            let failed_runs = failed_runs.map(|(name, it)| (name.clone(), it.clone())).collect();
            let record = StepRecord { steps: steps.cloned().collect(), confirmation, failed_runs };
            // What the new record lacks must not be started while that is being written.
            files.recorded.steps.retain(|it| record.steps.contains(it));
            files.running = Some(FileOrder::Store(record));
        } else if files.must_load {
            files.must_load = false;
            files.running = Some(FileOrder::Load);
            files.loading = self.situation.reloads;
        }
        self.effects.file.clone_from(&files.running);
    }

    /// The daemon acknowledges a state by repeating it. Under a lease, `Done` therefore waits until
    /// the last report is acknowledged, or the acknowledgement of an earlier `Done` would count.
    fn undo_to_report(&self, observed: &Observations) -> RunnerUndo {
        let undo = self.undo(observed);
        if undo != RunnerUndo::Done || self.lease.is_none() {
            return undo;
        }
        match self.session.as_ref().and_then(|session| session.report.as_ref()) {
            Some(last) if last.undo != self.situation.undo => last.undo,
            Some(_) | None => undo,
        }
    }

    /// Reports the state, and asks for the lease or gives it up once the daemon knows that state.
    fn update_daemon(&mut self, observed: &Observations, now: Moment, wall_ms: u64) {
        let undo = self.undo_to_report(observed);
        let is_noted = self.session.is_none() || self.situation.undo == undo;
        if let Some(lease) = self.lease
            && self.may_end(lease, observed, now)
            && (is_noted || now.may_have_reached(lease.limits.kill))
        {
            self.lease = None;
            self.order_daemon(DaemonOrder::EndLease { term: lease.term });
        }
        let is_ready = is_noted
            && self.exit.is_none()
            && self.files.loaded.is_some()
            && self.files.running.is_none()
            && self.services.values().all(|it| it.cleanup.is_idle() && it.knows_health());
        let grace = self.services.values().filter_map(ServiceRun::stop_time).max();
        let grace = grace.map(|stop| stop + GRACE_EXTRA);
        let Some(session) = &mut self.session else { return };
        if is_ready && !session.is_holding {
            session.is_holding = true;
            self.effects.daemon.push(DaemonOrder::Hold);
        }
        if session.is_holding && session.grace != Some(grace) {
            session.grace = Some(grace);
            self.effects.daemon.push(DaemonOrder::AnnounceGrace(grace));
        }
        let report = self.report(undo, wall_ms);
        if let Some(session) = &mut self.session
            && session.report.as_ref() != Some(&report)
        {
            session.report = Some(report.clone());
            self.effects.daemon.push(DaemonOrder::Report(report));
        }
    }

    /// The lease is held until every `stop` has been tried, or for as long as it lasts (R139).
    fn may_end(&self, lease: Lease, observed: &Observations, now: Moment) -> bool {
        let should_end = lease.is_ending || self.exit == Some(Exit::Now);
        if !should_end || observed.has_addresses {
            return false;
        }
        let have_steps_ended = self.services.values().all(|it| it.master_sequence().is_none());
        let were_stops_tried = self.services.values().all(|it| it.cleanup.is_idle());
        let is_done = have_steps_ended && (were_stops_tried || lease.is_lost(now));
        is_done || !keeps(RunnerRule::LeaseUntilStopped)
    }

    /// What the services may still hold of a mastership. The term is zero if it is not known.
    fn undo(&self, observed: &Observations) -> RunnerUndo {
        let failed = self.services.values().flat_map(|service| service.cleanup.failed());
        if let Some(term) = master_term(failed.map(|(step, _)| step)) {
            return RunnerUndo::Failed(term);
        }
        // A step of `backup` belongs to no mastership, and does not hold a master back. On another
        // node an operator has to be able to confirm it.
        let has_failed_stop = self.services.values().any(|it| it.cleanup.failed().next().is_some());
        if has_failed_stop && self.lease.is_none() {
            return RunnerUndo::Failed(0);
        }
        let mut open_term = self.services.values().filter_map(ServiceRun::open_term).max();
        if observed.has_permanent_addresses {
            let term = self.lease.map_or(0, |lease| lease.term);
            open_term = open_term.max(Some(term));
        }
        match open_term {
            Some(term) => RunnerUndo::Pending(term),
            // Until the service files are read, one of their units may be running (R134).
            None if !self.has_loaded() => RunnerUndo::Pending(0),
            None => RunnerUndo::Done,
        }
    }

    fn report(&mut self, undo: RunnerUndo, wall_ms: u64) -> RunnerReport {
        let phase = if self.is_leaving() {
            RunnerPhase::Leaving
        } else if self.is_holding() {
            RunnerPhase::Ready
        } else {
            RunnerPhase::Starting
        };
        let store_failure = self.files.store_failure.as_ref().map(|it| it.reason.as_str());
        let is_cleaning_up = self.lease.is_none()
            && matches!(undo, RunnerUndo::Pending(1..) | RunnerUndo::Failed(1..));
        let obstacle = match phase {
            RunnerPhase::Leaving => Some("the service runner is stopping"),
            RunnerPhase::Starting => Some("the service runner is starting"),
            RunnerPhase::Ready if is_cleaning_up => {
                Some("a step of the last mastership is not stopped yet")
            }
            RunnerPhase::Ready => store_failure,
        };
        let mut definitions = self.services.values().filter_map(|it| it.definition.as_deref());
        let needs_cleanup = definitions.any(Definition::needs_cleanup);
        let with_position = self.services.iter().find(|(_, service)| service.has_position());
        let position = with_position.map(|(name, _)| name.clone());
        let services = self.services.iter_mut();
        RunnerReport {
            phase,
            services: services
                .map(|(name, it)| (name.clone(), it.report(store_failure, wall_ms)))
                .collect(),
            obstacle: obstacle.map(str::to_owned),
            undo,
            needs_cleanup,
            position,
            reloads: self.files.loaded,
            ping: Some(self.situation.ping),
            ..RunnerReport::default()
        }
    }

    fn is_holding(&self) -> bool {
        self.session.as_ref().is_some_and(|it| it.is_holding)
    }

    fn order_daemon(&mut self, order: DaemonOrder) {
        self.effects.daemon.push(order);
    }
}

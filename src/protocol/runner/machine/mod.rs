//! The top-level state machine of the service runner. It manages all services, the lease, the
//! record of started steps on disk, and the runner's exit.
//!
//! ```text
//! starting ── files read, old steps' `stop` tried, health known ──► ready ── SIGTERM ──► leaving
//!     ▲                                                               │                     │
//!     └──────────────── connection to the daemon lost ────────────────┘      waits for jobs, stops
//!                                                                            steps, ends the lease
//! ```
//!
//! The caller passes each event to [`Machine::handle`]. It then repeatedly calls
//! [`Machine::advance`] and executes the returned effects, until there are no more effects and the
//! observations stop changing.
//!
//! Two records matter here. The runner's own *record* on disk lists the started steps, so that a
//! new runner can stop them. The cluster's *replicated record* lists the nodes that may have
//! something to clean up. In names, *undo* means this cleanup.
//!
//! This file has the state, handles the events and decides on the role. The module `files` reads
//! the service files and writes the record. The module `daemon` reports to the daemon, and ends the
//! lease.
//!
//! `exit`, `lease` and `session` determine which steps should run. The first matching row applies:
//!
//! | state | steps |
//! |---|---|
//! | `exit` is `Now` | none |
//! | `lease` is ending or lost | none |
//! | `lease` is intact | those of the master |
//! | `session` has announced readiness, and the node follows a master | the `backup` steps |
//! | otherwise | none |
//!
//! A lease can outlast the session, because it is kept until the master's steps have stopped.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

mod files;
mod daemon;

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use core::time::Duration;

use crate::data::timing::FAULT_STOP_MAX;
use crate::data::types::Moment;
use crate::runner::definition::{Definition, Role};
use crate::runner::effects::{DaemonOrder, Effects, FileOrder, Input, Observations, RunId};
use crate::runner::lease::Lease;
use crate::runner::leftovers;
use crate::runner::messages::{Holdings, RunnerReport, RunnerUndo, Situation};
use crate::runner::mutant::{RunnerRule, keeps};
use crate::runner::record::{Environment, FoundRecord, StepRecord};
use crate::runner::round::Round;
use crate::runner::sequence::Sequence;
use crate::runner::service::{ServiceRun, StopGroup};

/// The role whose steps this node should run, with the term and the name of the master.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RoleContext<'a> {
    pub role: Role,
    pub term: u64,
    pub master: &'a str,
}

/// A function that returns the environment variables for the steps of the named service.
pub type EnvironmentOf = dyn Fn(&Situation, &str, RoleContext<'_>) -> Environment;

/// The state of the service runner.
///
/// | field | set by | changed by | cleared by |
/// |---|---|---|---|
/// | `situation` | `Input::Situation` | each further one | never, not even on a disconnect |
/// | `session` | `Input::Situation` | `update_daemon` | `Input::Disconnected` |
/// | `lease` | `Input::Granted` | `Extended`, `Stop`, `Disconnected` | `update_daemon` |
/// | `exit` | the first `Input::Exit` | `advance_exit`, until it is `Now` | never |
pub struct Machine {
    environment_of: Box<EnvironmentOf>,
    /// The last `Situation` message received from a daemon.
    situation: Situation,
    /// The state of the connection to the daemon. `None` until the connected daemon has sent its
    /// first `Situation`.
    session: Option<Session>,
    /// The master's lease, from its grant until the runner has confirmed its end.
    lease: Option<Lease>,
    /// Set once the runner was ordered to exit.
    exit: Option<Exit>,
    services: BTreeMap<String, ServiceRun>,
    /// For each service, the definition whose addresses were last configured. `note_leftovers`
    /// keeps it up to date.
    addressed: BTreeMap<String, Arc<Definition>>,
    /// The id of the most recent run of a step.
    last_run: RunId,
    files: Files,
    /// The effects collected for the next call of `advance` to return.
    effects: Effects,
}

/// What the runner has sent to the currently connected daemon. Only `update_daemon` writes these
/// fields. A new connection begins with the defaults, so everything is sent again.
#[derive(Debug, Default)]
struct Session {
    /// Whether the runner has told the daemon that it is ready to receive the lease
    /// (`DaemonOrder::Hold`).
    has_announced_ready: bool,
    /// What the runner last told the daemon about how long a planned stop may take
    /// (`DaemonOrder::AnnounceGrace`). `None` if it has said nothing yet, and `Some(None)` if no
    /// service had any steps to stop.
    grace: Option<Option<Duration>>,
    /// The last report that was sent.
    report: Option<RunnerReport>,
}

/// The progress of a requested exit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Exit {
    /// The services keep running until the jobs on this node have finished, but at most until the
    /// given time (R140).
    AfterJobs(Moment),
    /// The services stop, and the runner exits afterwards.
    Now,
}

/// The state of the service files, and of the record of started steps on disk.
///
/// `Machine::new` sets either `recorded` and `confirmation`, or `absence`. Later changes are:
///
/// | event | function | changes |
/// |---|---|---|
/// | a daemon connects or requests a reload | `apply_situation` | sets `must_load` |
/// | SIGHUP while a daemon is connected | `handle` | sets `must_load` |
/// | the first daemon expects a record | `apply_situation` | turns an `absence` into `Lost` |
/// | a first or higher confirmation number | `apply_situation` | sets `confirmation` |
/// | a read begins | `order_files` | sets `running` and `loading`, clears `must_load` |
/// | a read ends, even in an error | `define` | sets `loaded`, clears `running` and `absence` |
/// | a write begins | `order_files` | sets `running`, removes dropped steps from `recorded` |
/// | a write succeeds | `note_stored` | sets `recorded`, clears `running` and `store_failure` |
/// | a write fails | `note_stored` | sets `store_failure`, clears `running` |
#[derive(Debug, Default)]
struct Files {
    /// The file operation that is in progress.
    running: Option<FileOrder>,
    /// What the runner's record on disk is certain to contain. It excludes steps that a write in
    /// progress is adding or removing.
    recorded: StepRecord,
    /// Set if the runner found no intact record of started steps on disk at startup. The value says
    /// why. Cleared once the service files have been read.
    absence: Option<RecordAbsence>,
    /// The sequence number of the last `quorate fence-confirm` that was applied. With that command,
    /// an operator confirms that nothing is left to clean up.
    ///
    /// The number is restored from the runner's record on disk. If that record was missing or
    /// damaged, this is `None` until the daemon sends its current number.
    confirmation: Option<u64>,
    /// The error and the retry time if the last attempt to write the runner's record to disk has
    /// failed.
    store_failure: Option<StoreFailure>,
    /// Whether the service files have to be read again.
    must_load: bool,
    /// How many reloads the daemon had requested (`Situation::reloads`) when the runner last began
    /// to read the service files.
    loading: u64,
    /// The daemon's count of reload requests, as it was when the last completed read of the service
    /// files began. `None` until the first read has completed.
    loaded: Option<u64>,
}

/// Why the runner found no intact record of started steps on disk at startup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum RecordAbsence {
    /// There is no sign that a runner has ever written a record of started steps on this node.
    NeverWritten,
    /// The runner's record of started steps is damaged, or it is missing although the daemon
    /// expects one. The runner has to assume that any step may have been started (R135).
    Lost,
}

/// A failed attempt to write the runner's record of started steps to disk.
#[derive(Debug)]
struct StoreFailure {
    reason: String,
    retry_at: Moment,
}

impl Machine {
    /// Creates the state machine. Every step in the `found` record is scheduled to be stopped
    /// (R136).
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
        for (name, step) in &files.recorded.trusted_checks {
            let service = services.entry(name.clone()).or_insert_with(|| ServiceRun::new(name));
            if keeps(RunnerRule::TrustIsStored) {
                service.restore_trust(step.clone());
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

    /// Applies one event. The resulting effects are returned by the next call of `advance`.
    pub fn handle(&mut self, input: Input, now: Moment) {
        match input {
            Input::Situation(situation) => self.apply_situation(*situation),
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
                // The runner has no lease for that term, so it has nothing to stop.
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
                    service.note_passed_trial_run(&digest);
                }
            }
            Input::StopSteps(name) => {
                self.with_round(&Observations::default(), now, |services, round| {
                    if let Some(service) = services.get_mut(&name) {
                        service.clean_up_trial_run(round);
                    }
                });
            }
            // Read the service files again, but only if a daemon is connected. Otherwise the
            // request can be ignored, because the files are read anyway when a daemon connects.
            Input::Reload => self.files.must_load |= self.session.is_some(),
            Input::Exit => {
                let wait = Duration::from_millis(self.situation.job_wait_ms.unwrap_or(0));
                self.exit.get_or_insert(Exit::AfterJobs(now.after(wait)));
            }
            Input::Loaded(definitions) => self.define(definitions, now),
            Input::Stored(outcome) => self.note_stored(outcome, now),
        }
    }

    /// Advances all services, and returns the effects to execute. `wall_ms` is the wall-clock time,
    /// which is only used in reports.
    pub fn advance(&mut self, observed: &Observations, now: Moment, wall_ms: u64) -> Effects {
        self.advance_exit(now);
        self.note_leftovers(observed);

        loop {
            let stopping_group = self.stopping_group(now);
            self.with_round(observed, now, |services, round| {
                for service in services.values_mut() {
                    service.advance(round);
                }
            });

            // Another service may be able to start if a slow start has just succeeded, or if a step
            // or address has just been released. Or it may be the turn of the next services to
            // stop. In these cases, repeat the loop.
            //
            // If there are effects, however, return them first. The caller executes them, and calls
            // `advance` again with new observations.
            let has_finished_start = self.retry_after_slow_starts();
            let have_leftovers_changed = self.note_leftovers(observed);
            let may_start_more = has_finished_start || have_leftovers_changed;
            let may_stop_more = self.stopping_group(now) != stopping_group;
            if !(may_start_more || may_stop_more) || !self.effects.is_empty() {
                break;
            }
        }

        // Remove the services whose file was deleted. Do not do this before the files have been
        // read for the first time. Until then, a service that is known only from the runner's
        // record on disk has no definition, and would look deleted.
        if self.has_loaded() {
            self.services.retain(|_, service| !service.is_gone());
        }

        // Write the runner's record to disk and report to the daemon only if this round has issued
        // no orders for steps or services. Such orders are about to change the state.
        if self.effects.steps.is_empty() && self.effects.services.is_empty() {
            self.order_files(observed, now);
            self.update_daemon(observed, now, wall_ms);
        }

        core::mem::take(&mut self.effects)
    }

    /// Returns the latest time at which `advance` has to be called again.
    pub fn next_wake(&self, now: Moment) -> Option<Moment> {
        let jobs_end = if let Some(Exit::AfterJobs(end)) = self.exit { Some(end) } else { None };
        let retry_at = self.files.store_failure.as_ref().map(|failure| failure.retry_at);
        let future_retry = retry_at.filter(|at| !now.may_have_reached(*at));
        let own_wakes = [self.lease_deadline(now), jobs_end, future_retry];

        let service_wakes = self.services.values().map(|service| service.next_wake(now));
        service_wakes.chain(own_wakes).flatten().reduce(Moment::earliest)
    }

    /// Returns the next deadline of the lease. The caller must not miss it.
    pub fn lease_deadline(&self, now: Moment) -> Option<Moment> {
        let limits = self.lease?.limits;
        [limits.until, limits.kill].into_iter().find(|at| !now.may_have_reached(*at))
    }

    /// Returns what would have to be cleaned up if the runner died. This includes whatever the
    /// effects of the last round are about to set up, so the daemon must receive it before those
    /// effects are executed (R250).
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

    /// Whether the service files have been read at least once.
    pub fn has_loaded(&self) -> bool {
        self.files.loaded.is_some()
    }

    pub fn is_leaving(&self) -> bool {
        self.exit.is_some()
    }

    /// Returns the exit result once the process may exit, and `None` before that. The error names a
    /// step that could not be stopped.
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

    /// Applies a `Situation` message from the daemon.
    fn apply_situation(&mut self, new: Situation) {
        // Read the service files after every new connection, and whenever the daemon requests it.
        self.files.must_load |= self.session.is_none() || new.reloads != self.situation.reloads;

        // The runner found no record of started steps at startup. If the daemon expects one, the
        // record was lost.
        //
        // Check this only for the daemon's first message, before which `confirmation` is `None`.
        // Later the daemon may expect a record merely because this runner has reported new steps.
        let is_first_without_record =
            self.files.confirmation.is_none() && self.files.absence.is_some();
        if is_first_without_record && new.expects_record {
            self.files.absence = Some(RecordAbsence::Lost);
        }

        self.session.get_or_insert_default();

        // Each `quorate fence-confirm` by an operator has a sequence number, so that it is applied
        // only once (R138). A runner that started without its record on disk does not know the last
        // applied number. It treats the first number that it receives as already applied, because
        // that confirmation may be old, and may have been meant for other steps.
        let last_applied = self.files.confirmation.get_or_insert(new.confirmation);
        if new.confirmation > *last_applied
            || (new.confirmation > 0 && !keeps(RunnerRule::ConfirmationOnce))
        {
            *last_applied = new.confirmation;
            for service in self.services.values_mut() {
                service.cleanup.confirm();
                service.has_lost_record = false;
            }
        }

        self.situation = new;
    }

    /// Marks each service that has to wait until another service has stopped a step or released an
    /// address (R225). Returns whether any mark has changed.
    fn note_leftovers(&mut self, observed: &Observations) -> bool {
        // Update `addressed`, which maps each service to the definition whose addresses are
        // currently configured. After an edit of the service file, the entry keeps the old
        // definition until the new addresses are configured.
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

    /// Retries the services that failed while another service was slow to start, because they may
    /// depend on that service. This happens once the slow start has succeeded. Returns whether any
    /// slow start has just succeeded.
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

    /// Decides whether a requested exit still has to wait for running jobs (R140).
    fn advance_exit(&mut self, now: Moment) {
        let Some(Exit::AfterJobs(mut end)) = self.exit else { return };

        // If a service is down, wait at most `FAULT_STOP_MAX` for the running jobs, because the
        // wait delays the failover of that service.
        if self.services.values().any(ServiceRun::is_down) {
            end = end.earliest(now.after(FAULT_STOP_MAX));
            self.exit = Some(Exit::AfterJobs(end));
        }

        // Keep waiting while a job runs, the lease is intact, and the time has not run out.
        let has_jobs = self.situation.job_wait_ms.is_some();
        let has_intact_lease =
            self.lease.is_some_and(|lease| !lease.is_ending && !lease.is_lost(now));
        let is_waiting = has_jobs
            && has_intact_lease
            && !now.may_have_reached(end)
            && keeps(RunnerRule::ExitAwaitsJobs);
        if !is_waiting {
            self.exit = Some(Exit::Now);
        }
    }

    /// Calls `work` with the services and a `Round` built from the current state.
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
            stopping_group: self.stopping_group(now),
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

    /// Returns the group of services whose turn it is to stop, or `None` if mastership is not
    /// ending in a planned way (R297).
    fn stopping_group(&self, now: Moment) -> Option<StopGroup> {
        let lease = self.lease.filter(|lease| !lease.is_lost(now))?;
        if !lease.is_ending && self.exit != Some(Exit::Now) {
            return None;
        }

        // The programs of `quorate run` stop only when the daemon ends the lease.
        let earliest = if lease.is_ending && self.situation.program_wait_ms.is_some() {
            StopGroup::WithoutAddress
        } else {
            let awaited = self.services.values().filter(|it| it.delays_later_groups(now));
            awaited.map(ServiceRun::stop_group).min()?
        };

        // An outage must not wait for two stops in a row, so all steps then stop side by side.
        let is_outage = self.situation.is_stopping_for_fault
            || self.services.values().any(ServiceRun::is_failing);
        Some(if is_outage { earliest.max(StopGroup::AddressAndSteps) } else { earliest })
    }

    /// Returns the role whose steps should currently run, if any.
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

        // This node is not master. It runs the `backup` steps, provided that the runner is ready
        // and the node follows a master.
        if !self.has_announced_ready() {
            return None;
        }
        let (term, master) = situation.follows.as_ref()?;
        Some(RoleContext { role: Role::Backup, term: *term, master })
    }

    /// Whether both the local daemon and the cluster's replicated state know that this master may
    /// have something to clean up. Steps that have a `stop` must not start until this is true
    /// (R133).
    fn is_known_holder(&self) -> bool {
        let Some(lease) = self.lease else { return false };
        // A trial run has no `recorded_term`, because the cluster does not record it.
        let is_recorded = self.situation.recorded_term.is_none_or(|term| term == lease.term);
        let is_known = is_recorded && self.situation.undo != RunnerUndo::Done;
        is_known || !keeps(RunnerRule::HolderBeforeStart)
    }

    /// Whether the runner has sent `DaemonOrder::Hold` to the connected daemon, which means that it
    /// is ready to receive the lease.
    fn has_announced_ready(&self) -> bool {
        self.session.as_ref().is_some_and(|it| it.has_announced_ready)
    }

    fn order_daemon(&mut self, order: DaemonOrder) {
        self.effects.daemon.push(order);
    }
}

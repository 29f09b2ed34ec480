//! The simulated daemon's side of the connection to the service runner. The daemon sends lease
//! updates and the node's `Situation`, and derives the node's fitness from the runner's reports.
//!
//! `RunnerLink` is in one of three states:
//!
//! | `session` | `orphaned_tenant` | state |
//! |---|---|---|
//! | `None` | `None` | a runner may connect |
//! | set | `None` | a runner is connected |
//! | `None` | set | the runner has disconnected, but its step supervisors may be alive |

use std::collections::BTreeMap;

use super::{Daemon, DaemonFiles, KILL_TIME, Session};
use crate::effects::Input;
use crate::fitness::{Fitness, Unfitness};
use crate::holders::CleanupNeed;
use crate::outlook::PrintedPosition;
use crate::runner::effects::{DaemonOrder, Input as RunnerInput};
use crate::runner::knowledge;
use crate::runner::lease::Limits;
use crate::runner::messages::{MaintenanceKind, MasterRun, RunnerReport, Situation};
use crate::status::{CurrentRole, Status};
use crate::tenants::{LeaseSpan, LeaseUpdate, StopTime};
use crate::tests::sim::services::world::{Bus, Channel, Event, time_of};
use crate::types::{Moment, Term};
use crate::undo::UndoReport;

impl Daemon {
    /// Returns the id of the connection to the runner, if one is connected.
    pub(in crate::tests::sim::services) fn connection(&self) -> Option<u64> {
        self.runner.session.as_ref().map(|session| session.id)
    }

    /// Accepts a connection from a runner, and returns its id. Returns `None` while the previous
    /// runner still counts as connected, or while its step supervisors are alive.
    pub(in crate::tests::sim::services) fn attach(&mut self, bus: &mut Bus) -> Option<u64> {
        if self.runner.session.is_some() || self.runner.orphaned_tenant.is_some() {
            return None;
        }

        let id = bus.new_instance_id();
        self.runner.session = Some(Session {
            id,
            tenant: None,
            stopped_term: None,
            last_report: None,
            last_situation: None,
        });
        self.timers.reconcile = Some(bus.now);
        Some(id)
    }

    /// Handles a message from the runner on the connection with the id `connection`. `message` is
    /// `None` if the runner has closed the connection.
    pub(in crate::tests::sim::services) fn receive(
        &mut self,
        connection: u64,
        message: Option<DaemonOrder>,
        files: &mut DaemonFiles,
        bus: &mut Bus,
    ) {
        let Some(session) = &mut self.runner.session else { return };
        if session.id != connection {
            return;
        }

        match message {
            Some(DaemonOrder::Hold) => {
                session.tenant = self.tenants.join(bus.moment(), KILL_TIME);
            }
            Some(DaemonOrder::AnnounceGrace(grace)) => {
                if let Some(tenant) = session.tenant {
                    self.tenants.set_stop_time(tenant, grace.map(StopTime::Services));
                }
            }
            Some(DaemonOrder::EndLease { term }) => {
                if let Some(tenant) = session.tenant {
                    self.tenants.gone(tenant, Term(term));
                }
            }
            Some(DaemonOrder::Report(report)) => self.handle_report(report, files, bus),
            None => {
                // The runner's step supervisor processes may outlive it, and they run under this
                // node's lease. So keep the runner's registration with the lease, as
                // `orphaned_tenant`.
                if let Some(tenant) = session.tenant {
                    self.tenants.disconnected(tenant);
                }
                self.runner.orphaned_tenant = session.tenant;
                self.runner.session = None;
            }
        }

        self.report_fitness(files, bus);
        self.timers.reconcile = Some(bus.now);
    }

    /// Stores a report of the connected runner, and passes its cleanup state to the node.
    fn handle_report(&mut self, report: RunnerReport, files: &mut DaemonFiles, bus: &mut Bus) {
        let states: Vec<_> =
            report.services.values().map(|service| (service.state, &service.obstacle)).collect();
        let RunnerReport { phase, undo, .. } = &report;
        bus.trace(self.index, format_args!("runner is {phase:?}, {undo:?}, {states:?}"));

        if report.needs_cleanup {
            self.runner.cleanup_need = CleanupNeed::Some;
            files.has_cleanup_marker = true;
        }

        let cleanup = UndoReport { state: report.undo.into(), has_fence: files.has_fence };
        let session = self.runner.session.as_mut().expect("only a connected runner reports");
        session.last_report = Some(report);
        self.deliver(Input::Undo(cleanup), files, bus);
    }

    /// Works out how fit this node is to be master, and passes the result to the node.
    pub(in crate::tests::sim::services) fn report_fitness(
        &mut self,
        files: &mut DaemonFiles,
        bus: &mut Bus,
    ) {
        let previous = self.runner.unfitness.take();
        self.runner.unfitness = knowledge::runner_unfitness(self.report(), previous);

        // The runner, failing services and the `health` command can each make the node unfit.
        let reasons = [
            self.runner.unfitness.clone(),
            self.report().and_then(knowledge::failing_services),
            files.is_sick.then_some(Unfitness::Broken),
        ];
        let unfitness = reasons.into_iter().flatten().reduce(Unfitness::and);

        // Until a runner has read the service files, the daemon knows only their names.
        let services = match self.report().filter(|report| report.reloads.is_some()) {
            Some(report) => knowledge::service_fitness(report),
            None => files
                .services
                .iter()
                .map(|name| (name.clone(), knowledge::without_runner()))
                .collect(),
        };

        let floor = if files.has_floor { self.freshness } else { None };
        let position = self.freshness.map(|value| PrintedPosition { floor, ..value.into() });
        let mut fitness = Fitness { unfitness, services, position };
        if let Some(first_service) = fitness.services.values_mut().next() {
            first_service.is_outdated = files.is_outdated;
        }
        self.deliver(Input::Condition(fitness), files, bus);
    }

    /// Sends the node's `Situation` to the runner, unless the runner already has the same one.
    pub(super) fn send_situation(&mut self, status: &Status, files: &DaemonFiles, bus: &mut Bus) {
        let situation = self.situation(status, files);
        let Some(session) = &mut self.runner.session else { return };
        if session.last_situation.as_ref() == Some(&situation) {
            return;
        }

        session.last_situation = Some(situation.clone());
        let input = Box::new(RunnerInput::Situation(Box::new(situation)));
        bus.send(self.index, Channel::Orders, Event::ToRunner { instance_id: session.id, input });
    }

    /// Returns what the runner needs to know about this node's role in the cluster.
    fn situation(&self, status: &Status, files: &DaemonFiles) -> Situation {
        // The runner is told whom this node follows, so that it can run the `backup` steps. Tell it
        // only while this node is a follower and can reach a majority of the voters.
        let is_backup = status.current_role == CurrentRole::Follower
            && status.quorum_have >= status.quorum_need;
        let master = status.master.as_ref().filter(|master| is_backup && master.id != status.node);

        // Tell the runner for which term the replicated `HolderRecord` says that this node may hold
        // resources. Send zero if the record has no entry for this node, or if the node may not
        // keep running services in that term.
        let recorded_term = match self.record().holders.get(&status.node) {
            Some(&term) if self.tenants.may_go_on(term) => term.0,
            _ => 0,
        };

        let mut situation = Situation {
            ping: 0,
            follows: master.map(|master| (master.term.0, master.id.to_string())),
            undo: self.report().map(|report| report.undo).unwrap_or_default(),
            recorded_term: Some(recorded_term),
            confirmation: self.record().confirmation(&status.node),
            expects_record: files.has_cleanup_marker,
            job_wait_ms: self.tenants.job_wait().map(|wait| wait.as_millis() as u64),
            is_stopping_for_fault: self.tenants.is_draining_for_fault(),
            maintenance: self.is_in_maintenance().then_some(MaintenanceKind::Paused),
            shared_failures: self.seen.shared_failures.iter().map(ToString::to_string).collect(),
            ..Situation::default()
        };

        if let Some(runs) = &files.master_runs {
            let is_candidate =
                matches!(status.current_role, CurrentRole::Candidate | CurrentRole::Winner);
            situation.candidacy = is_candidate.then_some(status.term.0);
            situation.dead_after_ms =
                self.committed().config.timing.dead_after().as_millis() as u64;
            if master.is_some() && status.stopping_master.is_none() {
                situation.master_runs.clone_from(runs);
            }
        }
        situation
    }

    /// Applies a commit of the service record, which lists the master's `runs`.
    pub(in crate::tests::sim::services) fn learn_master_runs(
        &mut self,
        runs: &BTreeMap<String, MasterRun>,
        files: &mut DaemonFiles,
        bus: &Bus,
    ) {
        if files.master_runs.as_ref() != Some(runs) {
            files.master_runs = Some(runs.clone());
            self.timers.reconcile = Some(bus.now);
        }
    }

    /// Passes each pending lease update to its tenant, which is the job or the runner.
    pub(super) fn send_lease_updates(&mut self, bus: &mut Bus) {
        for (tenant, update) in self.tenants.take_updates() {
            // The job does not react to an order to stop, so only its kill deadline is updated. It
            // runs until it finishes or reaches that deadline.
            if let Some(job) = &mut self.job
                && job.tenant == tenant
            {
                job.kill_at = Some(time_of(kill_deadline(update)));
            }

            if let Some(session) = &mut self.runner.session
                && session.tenant == Some(tenant)
            {
                let input = Box::new(session.translate(update, bus.moment()));
                bus.send(
                    self.index,
                    Channel::Lease,
                    Event::ToRunner { instance_id: session.id, input },
                );
            }
        }
    }
}

impl Session {
    /// Converts a lease update to an input for the runner, and remembers an order to stop.
    fn translate(&mut self, update: LeaseUpdate, now: Moment) -> RunnerInput {
        match update {
            LeaseUpdate::Granted(LeaseSpan { term, until, kill }) => {
                RunnerInput::Granted { term: term.0, limits: Limits { until, kill } }
            }
            LeaseUpdate::Extended(LeaseSpan { term, until, kill }) => {
                RunnerInput::Extended { term: term.0, limits: Limits { until, kill } }
            }
            // `Drain` orders a slow stop. The daemon repeats it to give the runner more time, so a
            // repeated `Drain` only moves the kill deadline.
            LeaseUpdate::Drain { term, kill } if self.stopped_term == Some(term.0) => {
                RunnerInput::Extended { term: term.0, limits: Limits { until: now, kill } }
            }
            LeaseUpdate::Stop { term, kill } | LeaseUpdate::Drain { term, kill } => {
                self.stopped_term = Some(term.0);
                RunnerInput::Stop { term: term.0, kill }
            }
        }
    }
}

/// Returns the time at which, according to `update`, the processes that run under the lease are
/// killed.
fn kill_deadline(update: LeaseUpdate) -> Moment {
    match update {
        LeaseUpdate::Granted(span) | LeaseUpdate::Extended(span) => span.kill,
        LeaseUpdate::Stop { kill, .. } | LeaseUpdate::Drain { kill, .. } => kill,
    }
}

//! Waits for services to come up, and reports the result.
//!
//! After a handover, a `Takeover` watches all services and the `master` hook on the new master.
//! After the start or restart of a single service, it watches only that service. In both cases it
//! polls the daemon's status until everything has come up or failed, or until a timeout.
//!
//! A watched service goes through these stages (see `Stage`):
//!
//! | stage | meaning | still polled |
//! |---|---|---|
//! | undecided | it has neither run for `STEADY_FOR` nor failed | yes |
//! | up | it has run for `STEADY_FOR` | for `WATCH_FOR`, in case it crashes |
//! | on trial | it is up, but an earlier failure still counts | until that failure is cleared |
//! | crashed | it has restarted too often | until the cause is known, at most for `WATCH_FOR` |
//! | failed | the daemon reports an outage | no |
//!
//! Polling ends when neither a service nor the hook is watched any longer, when the time limit
//! expires, or on an `EarlyEnd`. The module `outcome` then turns the final state into messages.

mod outcome;

use core::time::Duration;
use std::collections::BTreeMap;

use quorate_client::client::{self, ANSWER_LIMIT};
use quorate_settings::names;
use quorate_settings::paths::ResolvedPath;
use quorate_system::clock::{Stopwatch, pause};
use quorate_wire::codes::Code;
use quorate_wire::control::{HandoverReport, StatusReport};
use quorate_wire::service_failure::ServiceFailure;
use quorate_wire::services::{ServiceReport, ServiceState};

/// How long a service must keep running before it counts as up. The delay is needed because even a
/// program that crashes at once is briefly reported as running.
const STEADY_FOR: Duration = Duration::from_secs(1);
/// How long to keep watching a service after it has come up, in case it crashes. This is also how
/// long to wait for a failed hook to succeed on a retry.
pub(crate) const WATCH_FOR: Duration = Duration::from_secs(5);
const POLL_EVERY: Duration = Duration::from_millis(100);
/// How long to wait before telling the user what the command is waiting for.
const EXPLAIN_AFTER: Duration = Duration::from_secs(3);
/// The minimum term to pass to `poll` if a master of any term is acceptable.
const ANY_TERM: u64 = 0;

/// The observed state of the services and the `master` hook after a handover or a service start.
pub(crate) struct Takeover {
    /// The node on which the services are expected to come up.
    master: String,
    /// The watched services, by name. Services that are stopped on request are not included.
    services: BTreeMap<String, AwaitedService>,
    /// The name of the service if only one is watched. `None` after a handover, when all are
    /// watched.
    only: Option<String>,
    hook: MasterHook,
    /// The reason why the wait ended early, before every service had come up or failed.
    end: Option<EarlyEnd>,
}

/// The progress of one watched service.
struct AwaitedService {
    /// The latest report about the service. It is `None` until the daemon's status shows the new
    /// master.
    report: Option<ServiceReport>,
    /// The time since the service was first seen in its current state.
    in_state_for: Stopwatch,
    /// Whether the result is known: the service has either come up or failed.
    is_decided: bool,
    /// The number of restarts since the service first ran on the new master.
    restarts: u32,
    /// The number of restarts that are tolerated. Any further restart counts as a crash.
    restarts_allowed: u32,
    /// The cause of the service's crash, if known. It can be `None` even after a crash, because the
    /// daemon may discard the cause before this command has polled for it.
    crash: Option<ServiceFailure>,
}

/// The stage of a watched service, as listed in the table at the top of this file. It is derived
/// from the fields of `AwaitedService`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Undecided,
    Up,
    OnTrial,
    Crashed,
    Failed,
}

/// The state of the `master` hook on the new master.
enum MasterHook {
    /// The daemon's status has not shown the new master yet.
    Unknown,
    /// The hook has neither succeeded nor failed yet.
    Pending,
    /// The `master` hook cannot run because the `fence` hook is failing. This may last until an
    /// operator intervenes.
    Unfenced,
    /// The hook's last run failed.
    Failing {
        /// The error message of the hook's last run.
        why: String,
        /// The time since a failure was first reported.
        since: Stopwatch,
    },
    /// The hook has succeeded, or no `master` hook is configured.
    Done,
}

/// A reason to stop waiting before the result is known.
enum EarlyEnd {
    /// Another node has become master instead of the expected node. Holds that node's name.
    MovedOn(String),
    /// The status request failed with this error message.
    NoStatus(String),
}

impl Takeover {
    /// Waits until every service runs on the new master of `handover` or has failed, but at most
    /// for `limit`. Progress messages are passed to `note`.
    pub(crate) fn wait(
        socket: &ResolvedPath,
        handover: &HandoverReport,
        limit: Duration,
        note: impl FnMut(&str),
    ) -> Self {
        let takeover = Self {
            master: handover.master.clone().unwrap_or_default(),
            services: BTreeMap::new(),
            only: None,
            hook: MasterHook::Unknown,
            end: None,
        };

        takeover.poll(socket, handover.term.unwrap_or(ANY_TERM), limit, note)
    }

    /// Watches `service`, which has just started running, until it is clear whether it stays up or
    /// fails. Gives up after `limit`. Progress messages are passed to `note`.
    pub(crate) fn watch(
        socket: &ResolvedPath,
        service: ServiceReport,
        limit: Duration,
        note: impl FnMut(&str),
    ) -> Self {
        let name = service.name.clone();
        let master = service.node.clone().unwrap_or_default();

        // Tolerate one restart, because another operator or a script may be restarting the service
        // just now. A program that keeps crashing is still detected at its second crash.
        let awaited =
            AwaitedService { report: Some(service), restarts_allowed: 1, ..AwaitedService::new() };
        let takeover = Self {
            master,
            services: [(name.clone(), awaited)].into(),
            only: Some(name),
            hook: MasterHook::Done,
            end: None,
        };

        // Unlike after a handover, there is no election to wait for.
        takeover.poll(socket, ANY_TERM, limit, note)
    }

    /// Polls the daemon's status until nothing is left to wait for, or until `limit` expires.
    /// Service reports are ignored until the status shows a master of `term` or a later term.
    fn poll(
        mut self,
        socket: &ResolvedPath,
        term: u64,
        limit: Duration,
        mut note: impl FnMut(&str),
    ) -> Self {
        let began = Stopwatch::start();
        let mut is_explained = false;

        loop {
            match client::status(socket, ANSWER_LIMIT) {
                Ok(status) => self.observe(&status, term),
                Err(error) => self.end = Some(EarlyEnd::NoStatus(error.to_string())),
            }

            let is_waiting = self.awaits_hook(&began)
                || self.services.values().any(|it| it.is_watched(&self.master));
            if !is_waiting || self.end.is_some() || has_elapsed(&began, limit) {
                return self;
            }

            // If the wait takes a while, tell the user once what it is for.
            if let Some(reason) = self.reason_for_waiting()
                && has_elapsed(&began, EXPLAIN_AFTER)
                && !is_explained
            {
                is_explained = true;
                note(&format!("waiting for {reason} on {}", self.master));
            }

            pause(POLL_EVERY);
        }
    }

    /// Returns whether the command must keep polling for the result of the `master` hook. This
    /// depends on the hook's state:
    ///
    /// - `Pending`: poll without a limit.
    /// - `Unknown`: poll until `WATCH_FOR` has passed since `began`, the time of the first poll.
    /// - `Failing`: poll until `WATCH_FOR` has passed since the first failure.
    fn awaits_hook(&self, began: &Stopwatch) -> bool {
        match &self.hook {
            MasterHook::Unknown => !has_elapsed(began, WATCH_FOR),
            MasterHook::Pending => true,
            MasterHook::Failing { since, .. } => !has_elapsed(since, WATCH_FOR),
            MasterHook::Unfenced | MasterHook::Done => false,
        }
    }

    /// Describes what the command is waiting for, or returns `None` if there is nothing.
    ///
    /// The description names the services and the hook that have not come up yet. If all are up, it
    /// names the services that failed earlier and must run a while longer before that failure is
    /// forgotten.
    fn reason_for_waiting(&self) -> Option<String> {
        let pending = self.describe_pending();
        if !pending.is_empty() {
            return Some(pending);
        }
        self.services_on_trial().map(|names| format!("{names} to outlive the last failure"))
    }

    /// Updates the state of the hook and of all watched services from one status report. `term` is
    /// the election term of the new master.
    fn observe(&mut self, status: &StatusReport, term: u64) {
        let wanted = self.wanted_services(status);
        self.services.retain(|name, _| wanted.iter().any(|it| it.name == *name));

        // Just after a handover, the daemon's status may still describe the old master and its
        // services. The old master has an earlier term than `term`, so filter it out.
        let new_master = status.master.as_ref().filter(|it| it.term >= term);
        self.end = match new_master {
            Some(other) if other.id != self.master => Some(EarlyEnd::MovedOn(other.id.clone())),
            Some(_) | None => None,
        };

        // `self.master` is the node that should take over. The status describes its `master` hook
        // only while that node is master and is not stopping.
        let is_acting =
            new_master.is_some_and(|it| it.id == self.master) && status.stopping.is_none();
        if self.only.is_none() {
            self.observe_hook(status, is_acting);
        }

        // Whenever a service finishes starting, the service runner retries the other services that
        // have failed (R176). Forget those failures, so that the outcome of each retry is observed.
        if wanted.iter().any(|report| self.has_finished_start(report)) {
            self.services.retain(|_, awaited| !awaited.has_failed());
        }

        for report in wanted {
            self.observe_service(report, new_master.is_some());
        }
    }

    /// Returns the reports in `status` about the services to watch. Services that an operator has
    /// stopped, individually or through maintenance mode, are left out.
    fn wanted_services<'a>(&self, status: &'a StatusReport) -> Vec<&'a ServiceReport> {
        if status.suspended.is_some() {
            return Vec::new();
        }

        let mut wanted: Vec<_> =
            status.services.iter().filter(|it| it.state != ServiceState::Stopped).collect();
        if let Some(only) = &self.only {
            wanted.retain(|it| it.name == *only);
        }
        wanted
    }

    /// Updates one watched service from its `report`. `is_current` is false until the daemon's
    /// status shows the new master. Until then, the report may describe the old master, and is
    /// ignored.
    fn observe_service(&mut self, report: &ServiceReport, is_current: bool) {
        let has_master_moved = self.end.is_some();
        let awaited = self.services.entry(report.name.clone()).or_insert_with(AwaitedService::new);
        if is_current && !awaited.is_result_final(report, &self.master, has_master_moved) {
            awaited.observe(report, &self.master);
        }

        // The daemon may report the restart first and the cause of the crash only later, so look
        // for the cause in every report.
        if awaited.has_crashed() && awaited.crash.is_none() {
            awaited.crash = report.on(&self.master).and_then(|it| it.last_failure.clone());
        }
    }

    /// Returns whether the report `new` shows that a watched service went from starting to running.
    fn has_finished_start(&self, new: &ServiceReport) -> bool {
        let awaited = self.services.get(&new.name).filter(|it| !it.has_failed());
        let old = awaited.and_then(|it| it.report.as_ref());
        old.is_some_and(|old| old.state == ServiceState::Starting)
            && new.state == ServiceState::Running
    }

    /// Updates the state of the `master` hook from the findings in `status`. `is_acting` is true if
    /// the node that should take over is master and is not stopping.
    ///
    /// The first row that matches applies:
    ///
    /// | `is_acting` | `status` reports | new state |
    /// |---|---|---|
    /// | true | the `master` hook is not pending | `Done` |
    /// | true | the `fence` hook fails, and a node is not fenced | `Unfenced` |
    /// | either | the `master` hook has failed | `Failing` |
    /// | true | anything else | `Pending` |
    /// | false | anything else | unchanged |
    fn observe_hook(&mut self, status: &StatusReport, is_acting: bool) {
        // The finding `NotSetUp` exists until the `master` hook has succeeded in the current term.
        let is_pending =
            status.findings.iter().any(|it| it.is_on(&self.master) && it.is(Code::NotSetUp));
        let failure = self.reported_failure(status, "master");
        let is_fencing_stuck =
            self.reported_failure(status, "fence").is_some() && !status.unfenced.is_empty();

        let previous = std::mem::replace(&mut self.hook, MasterHook::Done);
        self.hook = if is_acting && !is_pending {
            MasterHook::Done
        } else if is_acting && is_fencing_stuck {
            MasterHook::Unfenced
        } else if let Some(why) = failure {
            // If the hook was already failing, keep the time of its first failure.
            if let MasterHook::Failing { since, .. } = previous {
                MasterHook::Failing { why, since }
            } else {
                MasterHook::Failing { why, since: Stopwatch::start() }
            }
        } else if is_acting {
            MasterHook::Pending
        } else {
            // The new master has not taken over yet, or is stopping. The status then says nothing
            // about its hook, so keep the previous state.
            previous
        };
    }

    /// Returns the error message if `status` reports that the hook with the name `hook` has failed
    /// on the expected master.
    fn reported_failure(&self, status: &StatusReport, hook: &str) -> Option<String> {
        let id = format!("{}/{hook} on {}", Code::HookBroken.name(), self.master);
        let finding = status.findings.iter().find(|it| it.is_on(&self.master) && it.id == id)?;
        Some(finding.message.clone())
    }

    /// Describes what has neither come up nor failed yet, such as "web and the `master` hook".
    /// Returns an empty string if nothing is pending.
    fn describe_pending(&self) -> String {
        let is_hook_pending = !matches!(self.hook, MasterHook::Unknown | MasterHook::Done)
            && self.hook_failure().is_none();
        let services = self.list_services(|it| !it.is_decided);

        let mut pending = Vec::new();
        if !services.is_empty() {
            pending.push(services);
        }
        if is_hook_pending {
            pending.push("the `master` hook".to_owned());
        }
        pending.join(" and ")
    }

    /// Lists the services that are on trial on the master: they failed there earlier, and must run
    /// for a while before that failure is cleared. Returns `None` if there are none.
    fn services_on_trial(&self) -> Option<String> {
        let names = self.list_services(|it| it.stage(&self.master) == Stage::OnTrial);
        if names.is_empty() { None } else { Some(names) }
    }

    /// Returns an error message if the `master` hook has definitely failed: either it kept failing
    /// for `WATCH_FOR`, or another node became master before the hook succeeded.
    fn hook_failure(&self) -> Option<String> {
        match (&self.hook, &self.end) {
            (MasterHook::Failing { why, .. }, Some(EarlyEnd::MovedOn(next))) => {
                Some(format!("{why}; mastership has moved on to {next}"))
            }
            (MasterHook::Failing { why, since }, _) => {
                has_elapsed(since, WATCH_FOR).then(|| why.clone())
            }
            (MasterHook::Pending, Some(EarlyEnd::MovedOn(next))) => Some(format!(
                "mastership has moved on to {next} before the `master` hook had succeeded on {}",
                self.master
            )),
            (
                MasterHook::Unknown | MasterHook::Pending | MasterHook::Unfenced | MasterHook::Done,
                _,
            ) => None,
        }
    }

    /// Lists the names of the services that match `predicate`. A long list is shortened.
    fn list_services(&self, predicate: impl Fn(&AwaitedService) -> bool) -> String {
        let matching = self.services.iter().filter(|(_, it)| predicate(it));
        let matching: Vec<_> = matching.map(|(name, _)| name.as_str()).collect();
        names::abridged(&matching, matching.len())
    }
}

impl AwaitedService {
    fn new() -> Self {
        Self {
            report: None,
            in_state_for: Stopwatch::start(),
            is_decided: false,
            restarts: 0,
            restarts_allowed: 0,
            crash: None,
        }
    }

    /// Records the report `new`, counts a restart if one happened, and decides whether the service
    /// has come up or failed on `master`.
    fn observe(&mut self, new: &ServiceReport, master: &str) {
        let has_changed =
            self.report.as_ref().is_none_or(|old| old.state != new.state || old.since != new.since);
        if has_changed {
            self.in_state_for = Stopwatch::start();
            if self.report.as_ref().is_some_and(|old| is_restart(old, new)) {
                self.restarts += 1;
            }
        }

        let is_steady = has_elapsed(&self.in_state_for, STEADY_FOR);
        let is_on_master = new.node.as_deref() == Some(master);
        let lacks_definition = new.nodes.iter().any(|it| it.node == master && it.digest.is_none());
        self.is_decided = match new.state {
            _ if self.has_crashed() => true,
            ServiceState::Failed => is_on_master,
            ServiceState::Running => is_on_master && is_steady,
            // An idle service may be about to start, so keep waiting for it. The exception is a
            // service for which the master has no valid file. That service will never start, so its
            // result is decided.
            ServiceState::Idle => lacks_definition && is_steady,
            ServiceState::Starting
            | ServiceState::Stopping
            | ServiceState::Stopped
            | ServiceState::Backup => false,
        };

        self.report = Some(new.clone());
    }

    fn has_crashed(&self) -> bool {
        self.restarts > self.restarts_allowed
    }

    /// Returns whether the service has failed: it has crashed, or its final result is an outage.
    fn has_failed(&self) -> bool {
        let has_outage = self.report.as_ref().is_some_and(|it| it.why_not_running().is_some());
        self.has_crashed() || (self.is_decided && has_outage)
    }

    /// Returns whether the service's result is final, so that the report `new` must be ignored.
    ///
    /// A failure is always final. A success is final once a service that came up without a restart
    /// is being stopped or moved. Otherwise an orderly stop would look like a failure, for example
    /// if the master changes again while this command still waits for other services.
    fn is_result_final(&self, new: &ServiceReport, master: &str, has_master_moved: bool) -> bool {
        let is_leaving = has_master_moved || new.state == ServiceState::Stopping;
        let has_worked = self.is_decided && self.restarts == 0 && !is_on_trial(new, master);
        self.has_failed() || (is_leaving && has_worked)
    }

    /// Returns the stage that the service has reached on `master`.
    fn stage(&self, master: &str) -> Stage {
        if self.has_crashed() {
            Stage::Crashed
        } else if self.has_failed() {
            Stage::Failed
        } else if !self.is_decided {
            Stage::Undecided
        } else if self.report.as_ref().is_some_and(|it| is_on_trial(it, master)) {
            Stage::OnTrial
        } else {
            Stage::Up
        }
    }

    /// Returns whether polling must continue for this service.
    fn is_watched(&self, master: &str) -> bool {
        let has_changed_recently = !has_elapsed(&self.in_state_for, WATCH_FOR);

        match self.stage(master) {
            Stage::Undecided => true,
            // The service may still crash if it has started only recently.
            Stage::Up => has_changed_recently,
            // Wait until the service has run for long enough to clear its last failure (R252).
            Stage::OnTrial => true,
            // Wait a little for the cause of the crash, so that it can be shown.
            Stage::Crashed => has_changed_recently && self.crash.is_none(),
            Stage::Failed => false,
        }
    }
}

/// Returns whether the service has restarted between the reports `old` and `new`. The two reports
/// must differ in their state or start time.
///
/// If both say "running", it is the start time that differs. The service has then gone down and
/// come up again between two polls, which counts as a restart.
fn is_restart(old: &ServiceReport, new: &ServiceReport) -> bool {
    let was_running_there = old.state == ServiceState::Running && old.node == new.node;
    was_running_there && matches!(new.state, ServiceState::Starting | ServiceState::Running)
}

/// Returns whether the service is "on trial" on `node`. That means that it failed there earlier,
/// and must run for a while longer before the failure is forgotten.
fn is_on_trial(service: &ServiceReport, node: &str) -> bool {
    service.on(node).is_some_and(|it| it.trial_ms.is_some())
}

/// Returns whether at least `span` has passed since `stopwatch` was started.
fn has_elapsed(stopwatch: &Stopwatch, span: Duration) -> bool {
    stopwatch.left_of(span).is_zero()
}

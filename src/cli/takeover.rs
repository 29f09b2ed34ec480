//! Whether the services and the `master` hook have come up on the new master after a handover, or
//! one service after its start or restart.

use core::time::Duration;
use std::collections::BTreeMap;

use quorate_config::settings::names;
use quorate_config::settings::paths::ResolvedPath;
use quorate_config::wire::codes::Code;
use quorate_config::wire::control::{HandoverReport, StatusReport};
use quorate_config::wire::service_failure::ServiceFailure;
use quorate_config::wire::services::{ServiceReport, ServiceState};
use quorate_system::clock::{Stopwatch, pause};
use quorate_system::failure::{Exit, Failure};

use crate::client::{self, ANSWER_LIMIT};

/// A program that exits right after its start counts as running until then. So a service has come
/// up only if it stays up for this long.
const STEADY_FOR: Duration = Duration::from_secs(1);
/// How long a service that has come up is watched for a crash. Also how long a hook that has failed
/// may take to succeed at a retry.
pub(crate) const WATCH_FOR: Duration = Duration::from_secs(5);
const POLL_EVERY: Duration = Duration::from_millis(100);
/// How long a wait may last before it is explained.
const EXPLAIN_AFTER: Duration = Duration::from_secs(3);

/// What has become of the services after a handover.
pub(crate) struct Takeover {
    master: String,
    /// Each service that is not stopped.
    services: BTreeMap<String, AwaitedService>,
    /// The only service that is watched; none after a handover.
    only: Option<String>,
    hook: MasterHook,
    /// Why the wait has ended before each had come up or failed.
    end: Option<EarlyEnd>,
}

struct AwaitedService {
    /// None until this node knows the new master.
    report: Option<ServiceReport>,
    /// Since when it has been reported in that state.
    seen: Stopwatch,
    is_decided: bool,
    /// How often it has been started again since it first ran on that master.
    restarts: u32,
    /// How many of those restarts are no failure by themselves.
    restarts_allowed: u32,
    /// Why it has crashed. The reason of a first crash may be gone before it is seen.
    crash: Option<ServiceFailure>,
}

enum MasterHook {
    /// This node does not know the new master yet.
    Unknown,
    Pending,
    /// It cannot run while the `fence` hook fails, which may last until an operator steps in.
    Unfenced,
    /// Why its last run has failed, and since when that is reported.
    Failing(String, Stopwatch),
    /// It has succeeded, or there is none.
    Done,
}

enum EarlyEnd {
    MovedOn(String),
    NoStatus(String),
}

impl Takeover {
    /// Waits at most `limit` until each service runs on the master of `handover`, or has failed.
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
        takeover.poll(socket, handover.term.unwrap_or(0), limit, note)
    }

    /// Waits at most `limit` until `service`, which has just begun to run, has stayed up or failed.
    pub(crate) fn watch(
        socket: &ResolvedPath,
        service: ServiceReport,
        limit: Duration,
        note: impl FnMut(&str),
    ) -> Self {
        let name = service.name.clone();
        let master = service.node.clone().unwrap_or_default();
        // Another operator or script may restart it too. A program that crashes does so again.
        let awaited =
            AwaitedService { report: Some(service), restarts_allowed: 1, ..AwaitedService::new() };
        let takeover = Self {
            master,
            services: [(name.clone(), awaited)].into(),
            only: Some(name),
            hook: MasterHook::Done,
            end: None,
        };
        takeover.poll(socket, 0, limit, note)
    }

    /// Reads the status until nothing is open. Reports from before `term` do not count.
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
            let awaits_hook = match &self.hook {
                MasterHook::Unknown => !began.left_of(WATCH_FOR).is_zero(),
                MasterHook::Pending => true,
                MasterHook::Failing(_, since) => !since.left_of(WATCH_FOR).is_zero(),
                MasterHook::Unfenced | MasterHook::Done => false,
            };
            let is_open =
                awaits_hook || self.services.values().any(|it| it.is_watched(&self.master));
            if !is_open || self.end.is_some() || began.left_of(limit).is_zero() {
                return self;
            }
            let open = Some(self.awaited()).filter(|it| !it.is_empty());
            let open = open.or_else(|| {
                Some(format!("{} to outlive the last failure", self.unstable_services()?))
            });
            if let Some(open) = open
                && began.left_of(EXPLAIN_AFTER).is_zero()
                && !std::mem::replace(&mut is_explained, true)
            {
                note(&format!("waiting for {open} on {}", self.master));
            }
            pause(POLL_EVERY);
        }
    }

    fn observe(&mut self, status: &StatusReport, term: u64) {
        let is_wanted =
            |it: &&ServiceReport| it.state != ServiceState::Stopped && status.suspended.is_none();
        let mut wanted: Vec<_> = status.services.iter().filter(is_wanted).collect();
        if let Some(only) = &self.only {
            wanted.retain(|it| it.name == *only);
        }
        self.services.retain(|name, _| wanted.iter().any(|it| it.name == *name));
        // Until this node knows the new master, it reports the services of the old one.
        let known = status.master.as_ref().filter(|it| it.term >= term);
        self.end =
            known.filter(|it| it.id != self.master).map(|it| EarlyEnd::MovedOn(it.id.clone()));
        // The status of a master that is stopping says nothing about its hook.
        let is_acting = known.is_some_and(|it| it.id == self.master) && status.stopping.is_none();
        if self.only.is_none() {
            self.observe_hook(status, is_acting);
        }

        // The services that have failed during a start get a new start after it (R176).
        if wanted.iter().any(|report| self.has_finished_start(report)) {
            self.services.retain(|_, awaited| !awaited.has_failed());
        }

        for report in wanted {
            let awaited =
                self.services.entry(report.name.clone()).or_insert_with(AwaitedService::new);
            // A service that runs is watched for as long as others are starting.
            // Mastership may move on for another reason, such as a failback.
            let is_leaving = self.end.is_some() || report.state == ServiceState::Stopping;
            let has_worked = is_leaving
                && awaited.is_decided
                && awaited.restarts == 0
                && !is_on_trial(report, &self.master);
            if known.is_some() && !awaited.has_failed() && !has_worked {
                awaited.observe(report, &self.master);
            }
            if awaited.has_crashed() && awaited.crash.is_none() {
                awaited.crash = report.on(&self.master).and_then(|it| it.last_failure.clone());
            }
        }
    }

    fn has_finished_start(&self, new: &ServiceReport) -> bool {
        let awaited = self.services.get(&new.name).filter(|it| !it.has_failed());
        let old = awaited.and_then(|it| it.report.as_ref());
        old.is_some_and(|old| old.state == ServiceState::Starting)
            && new.state == ServiceState::Running
    }

    fn observe_hook(&mut self, status: &StatusReport, is_master: bool) {
        let own = || status.findings.iter().filter(|it| it.is_on(&self.master));
        let is_pending = own().any(|it| it.is(Code::NotSetUp));
        let [failure, of_fence] = ["master", "fence"].map(|hook| {
            let id = format!("{}/{hook} on {}", Code::HookBroken.name(), self.master);
            own().find(|it| it.id == id).map(|it| it.message.clone())
        });
        self.hook = match (std::mem::replace(&mut self.hook, MasterHook::Done), failure) {
            _ if is_master && !is_pending => MasterHook::Done,
            _ if is_master && of_fence.is_some() && !status.unfenced.is_empty() => {
                MasterHook::Unfenced
            }
            (MasterHook::Failing(_, since), Some(why)) => MasterHook::Failing(why, since),
            (_, Some(why)) => MasterHook::Failing(why, Stopwatch::start()),
            (_, None) if is_master => MasterHook::Pending,
            (last, None) => last,
        };
    }

    /// What has neither come up nor failed, in words.
    fn awaited(&self) -> String {
        let hook = !matches!(self.hook, MasterHook::Unknown | MasterHook::Done)
            && self.hook_failure().is_none();
        let services = Some(self.named(|it| !it.is_decided)).filter(|it| !it.is_empty());
        let all = services.into_iter().chain(hook.then(|| "the `master` hook".to_owned()));
        all.collect::<Vec<_>>().join(" and ")
    }

    /// Names the services that run, but not for as long as their last failure requires.
    fn unstable_services(&self) -> Option<String> {
        Some(self.named(|it| it.is_on_trial(&self.master))).filter(|it| !it.is_empty())
    }

    fn hook_failure(&self) -> Option<String> {
        match (&self.hook, &self.end) {
            (MasterHook::Failing(why, _), Some(EarlyEnd::MovedOn(next))) => {
                Some(format!("{why}; mastership has moved on to {next}"))
            }
            (MasterHook::Failing(why, since), _) => {
                since.left_of(WATCH_FOR).is_zero().then(|| why.clone())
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

    /// The last report about each service since the handover.
    pub(crate) fn reports(&self) -> Vec<ServiceReport> {
        self.services.values().filter_map(|it| it.report.clone()).collect()
    }

    /// Names the services that have come up.
    pub(crate) fn success(&self) -> Option<String> {
        let running = self.named(|it| it.is_decided && !it.has_failed());
        (!running.is_empty() && self.hook_failure().is_none())
            .then(|| format!("running on {}: {running}", self.master))
    }

    /// Names those of which that is not known. Being slow is no failure.
    pub(crate) fn unconfirmed(&self) -> Option<String> {
        let open = self.awaited();
        let master = &self.master;
        match &self.end {
            Some(EarlyEnd::MovedOn(_)) => None,
            Some(EarlyEnd::NoStatus(why)) => Some(format!("the services are unknown: {why}")),
            None if open.is_empty() => self.unstable_services().map(|names| {
                format!("the last failure on {master} still counts for {names}; see quorate status")
            }),
            None => Some(format!("not running on {master} yet: {open}; see quorate status")),
        }
    }

    /// Fails if a service or the hook has not come up, with each cause.
    pub(crate) fn outcome(&self) -> Result<(), Failure> {
        let master = &self.master;
        let failure = |(name, it): (&String, &AwaitedService)| {
            let report = it.report.as_ref()?;
            let why = match &self.end {
                _ if it.has_crashed() => match &it.crash {
                    Some(crash) => format!("it has not stayed up on {master}: {}", crash.detail()),
                    None => format!("it has not stayed up on {master}"),
                },
                _ if it.is_decided => report.outage()?,
                Some(EarlyEnd::MovedOn(next)) => {
                    let own = report.nodes.iter().find(|it| it.node == *master);
                    let cause = own.and_then(|it| it.obstacle.as_ref());
                    let cause = cause.map(|why| format!(" ({why})")).unwrap_or_default();
                    format!("mastership has moved on from {master} to {next}{cause}")
                }
                Some(EarlyEnd::NoStatus(_)) | None => return None,
            };
            Some(format!("service {name}: {why}"))
        };
        let mut failures: Vec<_> = self.services.iter().filter_map(failure).collect();
        let command = if failures.is_empty() { "status" } else { "service list" };
        failures.extend(self.hook_failure());
        if failures.is_empty() {
            return Ok(());
        }
        Err(Failure::new(Exit::No, format!("{}; see quorate {command}", failures.join("\n"))))
    }

    /// The first few of those services, in words.
    fn named(&self, is_meant: impl Fn(&AwaitedService) -> bool) -> String {
        let meant = self.services.iter().filter(|(_, it)| is_meant(it));
        let meant: Vec<_> = meant.map(|(name, _)| name.as_str()).collect();
        names::abridged(&meant, meant.len())
    }
}

impl AwaitedService {
    fn new() -> Self {
        Self {
            report: None,
            seen: Stopwatch::start(),
            is_decided: false,
            restarts: 0,
            restarts_allowed: 0,
            crash: None,
        }
    }

    fn observe(&mut self, new: &ServiceReport, master: &str) {
        if self.report.as_ref().is_none_or(|old| (old.state, &old.since) != (new.state, &new.since))
        {
            self.seen = Stopwatch::start();
            // A crash and the restart after it may fall between two reports.
            let old = self.report.as_ref().filter(|it| it.state == ServiceState::Running);
            if old.is_some_and(|it| it.node == new.node)
                && matches!(new.state, ServiceState::Starting | ServiceState::Running)
            {
                self.restarts += 1;
            }
        }
        let is_steady = self.seen.left_of(STEADY_FOR).is_zero();
        let is_there = new.node.as_deref() == Some(master);
        let is_lacking = new.nodes.iter().any(|it| it.node == master && it.digest.is_none());
        self.is_decided = match new.state {
            _ if self.has_crashed() => true,
            ServiceState::Failed => is_there,
            ServiceState::Running => is_there && is_steady,
            ServiceState::Idle => is_lacking && is_steady,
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

    fn has_failed(&self) -> bool {
        self.has_crashed()
            || self.is_decided && self.report.as_ref().is_some_and(|it| it.outage().is_some())
    }

    /// Whether it may yet come up, crash, or show why it has crashed. It also has to outlive its
    /// last failure there (R252).
    fn is_watched(&self, master: &str) -> bool {
        let is_early = !self.seen.left_of(WATCH_FOR).is_zero();
        if self.has_crashed() {
            return is_early && self.crash.is_none();
        }
        !self.has_failed() && (!self.is_decided || is_early || self.is_on_trial(master))
    }

    fn is_on_trial(&self, master: &str) -> bool {
        let is_up = self.is_decided && !self.has_failed();
        is_up && self.report.as_ref().is_some_and(|it| is_on_trial(it, master))
    }
}

/// Whether the service has worked on `node`, has failed, and has not outlived that failure yet.
fn is_on_trial(service: &ServiceReport, node: &str) -> bool {
    service.on(node).is_some_and(|it| it.trial_ms.is_some())
}

//! Whether the services have come up on the new master, after a handover.

use core::time::Duration;
use std::collections::BTreeMap;

use quorate_config::settings::names;
use quorate_config::settings::paths::ResolvedPath;
use quorate_config::wire::control::{HandoverReport, StatusReport};
use quorate_config::wire::services::{ServiceReport, ServiceState};
use quorate_system::clock::{Stopwatch, pause};
use quorate_system::failure::{Exit, Failure};

use crate::client::{self, ANSWER_LIMIT};

/// A program that exits right after its start counts as running until then. So a service has come
/// up only if it stays up for this long.
const STEADY_FOR: Duration = Duration::from_secs(1);
const POLL_EVERY: Duration = Duration::from_millis(100);
/// How long a wait may last before it is explained.
const EXPLAIN_AFTER: Duration = Duration::from_secs(3);

/// What has become of the services after a handover.
pub(crate) struct Takeover {
    master: String,
    /// Each service that is not stopped.
    services: BTreeMap<String, AwaitedService>,
    /// Why the wait has ended before each had come up or failed.
    end: Option<EarlyEnd>,
}

struct AwaitedService {
    /// None until this node knows the new master.
    report: Option<ServiceReport>,
    /// Since when it has been reported in that state.
    seen: Stopwatch,
    is_decided: bool,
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
        mut note: impl FnMut(&str),
    ) -> Self {
        let master = handover.master.clone().unwrap_or_default();
        let mut takeover = Self { master, services: BTreeMap::new(), end: None };
        let (began, mut is_explained) = (Stopwatch::start(), false);
        loop {
            match client::status(socket, ANSWER_LIMIT) {
                Ok(status) => takeover.observe(&status, handover.term.unwrap_or(0)),
                Err(error) => takeover.end = Some(EarlyEnd::NoStatus(error.to_string())),
            }
            let open = takeover.named(|it| !it.is_decided);
            if open.is_empty() || takeover.end.is_some() || began.left_of(limit).is_zero() {
                return takeover;
            }
            if began.left_of(EXPLAIN_AFTER).is_zero() && !std::mem::replace(&mut is_explained, true)
            {
                note(&format!("waiting for {open} to start on {}", takeover.master));
            }
            pause(POLL_EVERY);
        }
    }

    fn observe(&mut self, status: &StatusReport, term: u64) {
        let is_wanted =
            |it: &&ServiceReport| it.state != ServiceState::Stopped && status.suspended.is_none();
        let wanted: Vec<_> = status.services.iter().filter(is_wanted).collect();
        self.services.retain(|name, _| wanted.iter().any(|it| it.name == *name));
        // Until this node knows the new master, it reports the services of the old one.
        let known = status.master.as_ref().filter(|it| it.term >= term);
        self.end =
            known.filter(|it| it.id != self.master).map(|it| EarlyEnd::MovedOn(it.id.clone()));
        for report in wanted {
            let new =
                || AwaitedService { report: None, seen: Stopwatch::start(), is_decided: false };
            let awaited = self.services.entry(report.name.clone()).or_insert_with(new);
            // A service that runs is watched for as long as others are starting.
            if known.is_some() && !awaited.has_failed() {
                awaited.observe(report, &self.master);
            }
        }
    }

    /// The last report about each service since the handover.
    pub(crate) fn reports(&self) -> Vec<ServiceReport> {
        self.services.values().filter_map(|it| it.report.clone()).collect()
    }

    /// Names the services that have come up.
    pub(crate) fn success(&self) -> Option<String> {
        let running = self.named(|it| it.is_decided && !it.has_failed());
        (!running.is_empty()).then(|| format!("running on {}: {running}", self.master))
    }

    /// Names those of which that is not known. Being slow is no failure.
    pub(crate) fn doubt(&self) -> Option<String> {
        let (open, master) = (self.named(|it| !it.is_decided), &self.master);
        match &self.end {
            Some(EarlyEnd::MovedOn(_)) => None,
            Some(EarlyEnd::NoStatus(why)) => Some(format!("the services are unknown: {why}")),
            None => (!open.is_empty())
                .then(|| format!("not running on {master} yet: {open}; see quorate service list")),
        }
    }

    /// Fails if a service has not come up, with each cause.
    pub(crate) fn outcome(&self) -> Result<(), Failure> {
        let master = &self.master;
        let failure = |(name, it): (&String, &AwaitedService)| {
            let report = it.report.as_ref()?;
            let why = match &self.end {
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
        let failures: Vec<_> = self.services.iter().filter_map(failure).collect();
        if failures.is_empty() {
            return Ok(());
        }
        Err(Failure::new(Exit::No, format!("{}; see quorate service list", failures.join("\n"))))
    }

    /// The first few of those services, in words.
    fn named(&self, is_meant: impl Fn(&AwaitedService) -> bool) -> String {
        let meant = self.services.iter().filter(|(_, it)| is_meant(it));
        let meant: Vec<_> = meant.map(|(name, _)| name.as_str()).collect();
        names::abridged(&meant, meant.len())
    }
}

impl AwaitedService {
    fn observe(&mut self, new: &ServiceReport, master: &str) {
        if self.report.as_ref().is_none_or(|old| (old.state, &old.since) != (new.state, &new.since))
        {
            self.seen = Stopwatch::start();
        }
        let (is_steady, is_there) =
            (self.seen.left_of(STEADY_FOR).is_zero(), new.node.as_deref() == Some(master));
        let is_lacking = new.nodes.iter().any(|it| it.node == master && it.digest.is_none());
        self.is_decided = match new.state {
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

    fn has_failed(&self) -> bool {
        self.is_decided && self.report.as_ref().is_some_and(|it| it.outage().is_some())
    }
}

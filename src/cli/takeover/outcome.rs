//! Reports the result of a `Takeover` after polling has ended.
//!
//! `success` names the services that have come up, `unconfirmed` names those whose result is still
//! unknown, and `outcome` names those that have failed. With several services, more than one of
//! these can have something to report.

use quorate_system::failure::{Exit, Failure};
use quorate_wire::services::ServiceReport;

use super::{AwaitedService, EarlyEnd, Takeover};

impl Takeover {
    /// Returns the latest report about each watched service.
    pub(crate) fn reports(&self) -> Vec<ServiceReport> {
        self.services.values().filter_map(|it| it.report.clone()).collect()
    }

    /// Returns a message that lists the services that have come up. Returns `None` if there are
    /// none, or if the `master` hook has failed.
    pub(crate) fn success(&self) -> Option<String> {
        let running = self.list_services(|it| it.is_decided && !it.has_failed());
        if running.is_empty() || self.hook_failure().is_some() {
            return None;
        }
        Some(format!("running on {}: {running}", self.master))
    }

    /// Returns a message that names each service or hook that has neither come up nor failed yet.
    /// These may just be slow to start, so they do not count as failures.
    pub(crate) fn unconfirmed(&self) -> Option<String> {
        let pending = self.describe_pending();
        let master = &self.master;

        match &self.end {
            // A different node than the expected one has become master. `outcome` then reports the
            // pending services as failed, so no message is needed here.
            Some(EarlyEnd::MovedOn(_)) => None,
            Some(EarlyEnd::NoStatus(why)) => Some(format!("the services are unknown: {why}")),
            None if pending.is_empty() => self.services_on_trial().map(|names| {
                format!("the last failure on {master} still counts for {names}; see quorate status")
            }),
            None => Some(format!("not running on {master} yet: {pending}; see quorate status")),
        }
    }

    /// Fails if a service or the `master` hook has failed. The error lists all failures.
    pub(crate) fn outcome(&self) -> Result<(), Failure> {
        let mut failures = Vec::new();
        for (name, awaited) in &self.services {
            if let Some(why) = self.service_failure(awaited) {
                failures.push(format!("service {name}: {why}"));
            }
        }

        // Choose the command that the error message suggests: `service list` if a service has
        // failed, and otherwise `status`. This must be done before the hook's failure is added to
        // `failures`.
        let command = if failures.is_empty() { "status" } else { "service list" };
        failures.extend(self.hook_failure());
        if failures.is_empty() {
            return Ok(());
        }

        Err(Failure::new(Exit::No, format!("{}; see quorate {command}", failures.join("\n"))))
    }

    /// Returns why the service `awaited` has failed. Returns `None` if it has come up, or if its
    /// result is unknown.
    fn service_failure(&self, awaited: &AwaitedService) -> Option<String> {
        let master = &self.master;
        let report = awaited.report.as_ref()?;

        if awaited.has_crashed() {
            return Some(match &awaited.crash {
                Some(crash) => format!("it has not stayed up on {master}: {}", crash.detail()),
                None => format!("it has not stayed up on {master}"),
            });
        }
        if awaited.is_decided {
            return report.why_not_running();
        }

        // The service has neither come up nor failed yet. That counts as a failure only if another
        // node has become master in the meantime.
        let Some(EarlyEnd::MovedOn(next)) = &self.end else { return None };
        let obstacle = report.on(master).and_then(|it| it.obstacle.as_ref());
        let cause = obstacle.map(|why| format!(" ({why})")).unwrap_or_default();
        Some(format!("mastership has moved on from {master} to {next}{cause}"))
    }
}

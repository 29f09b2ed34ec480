//! What this node knows about its services beyond their entries in the record. A failure stays a
//! finding after mastership has moved on, because the next failover would meet it again.

use std::time::Duration;

use quorate_config::assessment::older;
use quorate_config::wire::codes::Code;
use quorate_config::wire::findings::{Finding, Weight};
use quorate_config::wire::service_failure::ServiceFailure;
use quorate_config::wire::services::{RunnerPhase, ServiceState};
use quorate_system::poll::Deadline;

use super::{NO_RUNNER, Services, State};
use crate::core::objections::ObjectionSource;

/// How long the runner may take for a sign of life, and the least time between two requests.
const PING_WITHIN: Duration = Duration::from_secs(5);

impl State {
    fn awaits_ping(&self) -> bool {
        self.runner.as_ref().and_then(|it| it.ping).is_some_and(|it| it != self.ping.0)
    }
}

impl Services {
    /// Asks the runner for a sign of life. A follower would otherwise not notice that it hangs.
    pub(crate) fn ping(&self) {
        let mut state = self.lock();
        if state.is_attached
            && !state.awaits_ping()
            && state.ping.1.is_none_or(Deadline::has_passed)
        {
            state.ping = (state.ping.0 + 1, Some(Deadline::after(PING_WITHIN)));
            self.session_waker.wake();
        }
    }

    /// `disk` is what may keep the runner from writing its record.
    pub(crate) fn findings(&self, disk: Option<&Finding>) -> Vec<Finding> {
        let node = self.driver.name();
        let objections = self.health.objections().by_source();
        let objection = objections.into_iter().find(|it| it.0 == ObjectionSource::ServiceRunner);
        let state = self.lock();
        let runner = objection.and_then(|(_, why)| {
            let advice = format!("read the log of quorate-services on {node}");
            let message = format!("on {node}, {why}");
            let title = older::first_clause(&message);
            let risk = Finding { title, ..Finding::risk(Code::RunnerDown, message, advice) };
            match &state.runner {
                None if state.abandoned.is_none() => {
                    let message = format!("on {node}, {NO_RUNNER}");
                    let advice =
                        format!("start the service quorate-services on {node}, or read its log");
                    Some(Finding::fault(Code::RunnerDown, message, advice))
                }
                Some(it) if it.services.values().any(|it| it.has_failed_stop) => None,
                Some(it) if it.phase == RunnerPhase::Ready => Some(risk.because(disk)),
                Some(_) | None => Some(risk),
            }
        });
        let hangs = state.awaits_ping() && state.ping.1.is_some_and(Deadline::has_passed);
        let hanging = hangs.then(|| {
            let message = format!("on {node}, the service runner does not answer");
            Finding::fault(
                Code::RunnerDown,
                message,
                format!("restart the service quorate-services on {node}"),
            )
        });
        let services = state.runner.iter().flat_map(|it| &it.services);
        let failed = services.filter_map(|(name, service)| {
            let is_past = matches!(service.state, ServiceState::Idle | ServiceState::Backup);
            if !is_past {
                return None;
            }
            let failure = ServiceFailure::of_last_run(node.as_str(), name, service)?;
            let message = format!("service {name} failed when {node} last ran it");
            let detail = format!(": {}", failure.detail());
            if service.is_failure_shared {
                let advice = format!(
                    "no repair is needed: {name} then failed on the master too, and works again"
                );
                let notice = Finding::new(Weight::Notice, Code::StartFailed, message, advice);
                return Some(notice.with_detail(&detail).of(name));
            }
            let advice = format!(
                "repair what quorate service test {name} on {node} shows, then run quorate \
                 transfer {node}"
            );
            Some(Finding::risk(Code::StartFailed, message, advice).with_detail(&detail).of(name))
        });
        hanging.or(runner).into_iter().chain(failed).collect()
    }
}

//! Reports problems (*findings*) with this node's service runner and services. Problems that the
//! cluster-wide status of a service already shows are left out.
//!
//! If a service has failed on this node, that is still reported after another node has become
//! master. The service would fail again as soon as this node took over.

use std::time::Duration;

use quorate_protocol::types::NodeId;
use quorate_system::poll::Deadline;
use quorate_wire::codes::Code;
use quorate_wire::findings::{Finding, Weight, first_clause};
use quorate_wire::service_failure::ServiceFailure;
use quorate_wire::services::{Endurance, LocalService, RunnerPhase, ServiceState, is_command_line};

use super::{HANGING_RUNNER, NO_RUNNER, NOT_ACTING, Services, State, child};
use crate::core::objections::ObjectionSource;

/// How long the service runner may take to answer a ping. This is also the minimum time between two
/// pings.
const PING_WITHIN: Duration = Duration::from_secs(5);

impl State {
    /// Returns whether the service runner has yet to answer the latest ping.
    fn awaits_ping(&self) -> bool {
        self.last_report.as_ref().is_some_and(|report| report.ping != self.ping_number)
    }

    /// Returns whether the service runner has missed the deadline for answering the latest ping.
    fn is_ping_overdue(&self) -> bool {
        self.awaits_ping() && self.ping_deadline.is_some_and(Deadline::has_passed)
    }
}

impl Services {
    /// Pings the service runner. Without pings, a follower would not notice that its runner hangs.
    ///
    /// A follower is unfit to be master while the answer is overdue. A master does not become unfit
    /// for that, because its lease already limits how long its runner can hang.
    pub(crate) fn ping(&self) {
        let is_follower = self.acting_term() == NOT_ACTING;
        let mut state = self.lock();
        if is_follower && state.is_ping_overdue() && !state.does_runner_hang {
            state.does_runner_hang = true;
            drop(state);
            self.update_objections();
        } else if state.is_attached
            && !state.awaits_ping()
            && state.ping_deadline.is_none_or(Deadline::has_passed)
        {
            state.ping_number += 1;
            state.ping_deadline = Some(Deadline::after(PING_WITHIN));
            self.session_waker.wake();
        }
    }

    /// Returns the findings about the service runner and about services whose last run on this node
    /// failed, or whose program keeps exiting. `disk` is a finding about the disk, which may explain
    /// why the runner cannot write its record file.
    pub(crate) fn findings(&self, disk: Option<&Finding>) -> Vec<Finding> {
        let node = self.driver.name();
        let objections = self.health.objections().by_source();
        let objection =
            objections.into_iter().find(|(source, _)| *source == ObjectionSource::ServiceRunner);
        let state = self.lock();

        // There is at most one finding about the runner itself.
        let mut findings = Vec::new();
        if state.is_ping_overdue() {
            let message = format!("on {node}, {HANGING_RUNNER}");
            let advice = if child::is_left_to_init() {
                format!("restart the service quorate-services on {node}")
            } else {
                format!("kill -9 the process `quorate service-runner` on {node}")
            };
            findings.push(Finding::fault(Code::RunnerDown, message, advice));
        } else if let Some((_, why)) = objection {
            findings.extend(runner_finding(node, &why, &state, disk));
        }

        if let Some(report) = &state.last_report {
            for (name, service) in &report.services {
                findings.extend(failed_run_finding(node, name, service));
                if service.endurance == Endurance::KeepsExiting {
                    findings.push(keeps_exiting_finding(node, name, service));
                }
            }
        }
        findings
    }
}

/// Returns the finding for a service runner that makes this node unfit for the reason `why`.
fn runner_finding(
    node: &NodeId,
    why: &str,
    state: &State,
    disk: Option<&Finding>,
) -> Option<Finding> {
    if let Some(refusal) = &state.runner_refusal {
        let message = format!("on {node}, the service runner cannot start: {}", refusal.message);
        return Some(Finding::fault(
            Code::RunnerDown,
            message,
            format!("on {node}: {}", refusal.advice),
        ));
    }

    let log =
        if child::is_left_to_init() { "the log of quorate-services" } else { "the daemon's log" };
    let advice = format!("read {log} on {node}");
    let message = format!("on {node}, {why}");
    let title = first_clause(&message);
    let risk = Finding { title, ..Finding::risk(Code::RunnerDown, message, advice) };

    match &state.last_report {
        None if state.abandoned_steps.is_none() => {
            let message = format!("on {node}, {NO_RUNNER}");
            Some(Finding::fault(Code::RunnerDown, message, child::start_advice(node)))
        }
        // A service that has failed to stop gets a finding of its own, so do not add one for the
        // runner.
        Some(report) if report.services.values().any(|it| it.has_failed_stop) => None,
        // The runner has finished starting, but still makes this node unfit to be master. The
        // likely reason is that it cannot write to the disk. So if a disk problem is known
        // (`disk`), name that as the cause.
        Some(report) if report.phase == RunnerPhase::Ready => Some(risk.because(disk)),
        Some(_) | None => Some(risk),
    }
}

/// Returns a finding if the service is not running on this node, and failed when it last ran here.
fn failed_run_finding(node: &NodeId, name: &str, service: &LocalService) -> Option<Finding> {
    if !matches!(service.state, ServiceState::Idle | ServiceState::Backup) {
        return None;
    }

    let failure = ServiceFailure::of_last_run(node.as_str(), name, service)?;
    let message = format!("service {name} failed when {node} last ran it");
    let detail = format!(": {}", failure.detail());
    if service.is_failure_shared {
        let advice = format!(
            "{name} failed on the master too, and works again; if you repaired it only there, \
             repair {node} too"
        );
        let notice = Finding::new(Weight::Notice, Code::StartFailed, message, advice);
        return Some(notice.with_detail(&detail).of(name));
    }

    let advice = if is_command_line(service.digest.as_ref()) {
        format!(
            "repair what the daemon's log on {node} shows (nothing, if a dependency was away), then \
             restart that daemon"
        )
    } else {
        format!(
            "repair what quorate service test {name} on {node} shows (nothing, if a dependency was \
             away), then run quorate transfer {node}"
        )
    };
    Some(Finding::risk(Code::StartFailed, message, advice).with_detail(&detail).of(name))
}

/// Returns the warning about a service whose program has had too many short runs (R300).
fn keeps_exiting_finding(node: &NodeId, name: &str, service: &LocalService) -> Finding {
    let message = format!("service {name} keeps exiting on {node}");
    let remedy = if is_command_line(service.digest.as_ref()) {
        "restart each quorate serve with run.recycles=true"
    } else {
        "set `recycles: true` in its step"
    };
    let advice = format!("read its log on {node}; if it exits with 0 on purpose, {remedy}");
    Finding::risk(Code::ServiceKeepsExiting, message, advice)
        .with_detail(": each of its last five runs ended within a minute")
        .of(name)
}

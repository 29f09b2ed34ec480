//! Converts the cluster's status into samples, which are the input from which `quorate_alerting`
//! opens and closes incidents about nodes and services.
//!
//! A *finding* is a problem that `quorate status` reports. One finding can cause others. A root
//! cause and its consequences form a *family*, and only the root cause opens an incident.
//!
//! These predicates of the crates `wire` and `assessment` classify a finding:
//!
//! | predicate | the finding |
//! |---|---|
//! | `needs_action` | is a risk or an outage, and not merely expected or advice |
//! | `awaits_pull` | would be resolved by `quorate service pull` on its node |
//! | `is_about_obstacle` | reports an obstacle that a service runner has found |
//! | `is_about_probe` | is about a service's probe whose failure neither stops nor moves the service |

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_alerting::checks::warnings::PARTLY_FOR;
use quorate_alerting::cluster::blackout::Downtime;
use quorate_alerting::cluster::findings::{FindingSample, FindingsSample};
use quorate_alerting::cluster::roster::OwnObstacle;
use quorate_alerting::cluster::services::{
    OutageCause, ServiceCondition, ServiceSample, TRANSITION_MAX,
};
use quorate_alerting::record::{IncidentCause, Subject};
use quorate_assessment::{
    Causes, GAVE_UP, SelfReports, Verdict, advice_for_failure, advice_for_wait, awaits_pull,
    is_about_obstacle, is_about_probe,
};
use quorate_protocol::membership::Override;
use quorate_protocol::text::{REASON_BYTES_MAX, one_line};
use quorate_settings::duration;
use quorate_settings::main_service::ROLLOUT_WITHIN;
use quorate_system::clock;
use quorate_wire::codes::Code;
use quorate_wire::control::StatusReport;
use quorate_wire::findings::{Effect, Finding};
use quorate_wire::programs::{ClusterPrograms, ProgramState};
use quorate_wire::services::{
    Endurance, ServiceNodeReport, ServiceProblem, ServiceReport, ServiceState,
};

use crate::daemon::obstacles;

/// How long a node may go without fetching a changed service definition (`quorate service pull`)
/// before an incident is opened. The delay keeps a routine update from causing an alert.
const PULL_WITHIN: Duration = Duration::from_mins(10);
/// How long a restarted service may remain marked as failed before an incident is opened. The mark
/// is removed once the service has run for 60 s without a failure. If it is still there after 90 s,
/// the service has failed again in the meantime.
const TRIAL_WITHIN: Duration = Duration::from_secs(90);
/// How long after a slow failure its outage has an incident.
const OUTAGE_OPENS_WITHIN: Duration = Duration::from_secs(20);

/// The length limit for the advice in an alert. It is twice `REASON_BYTES_MAX`, because advice may
/// contain a command, which is useless if truncated.
const ADVICE_BYTES_MAX: usize = 2 * REASON_BYTES_MAX;

/// Collects the findings in `status` that can become incidents. A finding is a problem that
/// `quorate status` reports.
///
/// The result also lists the voters for which the findings are up to date (M25): this node, and
/// each reachable voter that has sent a report about itself.
pub fn sample(status: &StatusReport, reports: &SelfReports) -> FindingsSample {
    let all = &status.findings;
    let causes = Causes::of(all);
    let voters = status.peers.iter().filter(|it| it.votes());
    let is_observer = |id: &String| status.peers.iter().any(|it| it.id == *id && !it.votes());

    // Leave out the problems of observers (non-voting members), which cause no alerts.
    let problems = all.iter().filter(|it| it.needs_action() && !it.node.iter().any(is_observer));
    let reporting = voters.filter(|it| it.heard && reports.contains_key(&it.id));
    FindingsSample {
        findings: problems
            .filter_map(|it| finding_sample(status, &causes, it))
            .chain(unsettled_samples(status))
            .collect(),
        known: reporting
            .map(|it| &it.id)
            .chain([&status.node])
            .map(|it| it.as_str().into())
            .collect(),
    }
}

/// Returns the sample for an isolated `node`, whose failures the master ignores. It opens one
/// warning, in place of one about each check that the node fails to reach (M34).
pub(super) fn isolation_sample(status: &StatusReport, node: &str) -> FindingSample {
    let code = Code::ProbesIsolated;
    let text = obstacles::isolation_message(node);
    FindingSample {
        advice: code.row().advice.into(),
        is_cause: !status.has_maintenance(),
        delay_min: PARTLY_FOR,
        ..unsettled_sample(&format!("{code} on {node}"), Some(node), &text)
    }
}

/// Returns samples for the problems that this node cannot see at present, although nothing has
/// shown that they are over. Such a sample keeps an incident open, and never opens one.
fn unsettled_samples(status: &StatusReport) -> Vec<FindingSample> {
    let mut samples = Vec::new();

    // A restart or a move begins a new count of short runs. Only a long run is a recovery (R300).
    for service in &status.services {
        if service.on(&status.node).is_some_and(|it| it.endurance == Endurance::Unproven) {
            let id = format!("{} of {}", Code::ServiceKeepsExiting, service.name);
            let text =
                format!("service {} kept exiting, and has not run for a minute yet", service.name);
            samples.push(unsettled_sample(&id, None, &text));
        }
    }

    // A node that is master again forgets that it gave up, even if its program fails again (R301).
    if !status.failing_programs.is_empty() {
        let node = &status.node;
        let id = format!("{}/{GAVE_UP} on {node}", Code::HeldBack);
        let text = format!("{node} gave up mastership, and a program still fails");
        samples.push(unsettled_sample(&id, Some(node), &text));
    }
    samples
}

fn unsettled_sample(id: &str, node: Option<&str>, text: &str) -> FindingSample {
    FindingSample {
        subject: Subject::Finding(id.into()),
        cause: IncidentCause::new("", "", node.map(Into::into)),
        title: text.into(),
        reason: text.into(),
        advice: "read the log of the program".into(),
        is_cause: false,
        is_outage: false,
        delay_min: Duration::ZERO,
        is_failed_run: false,
        is_second_copy: false,
    }
}

/// Converts `finding`, a problem in the cluster's status, into input for the alerting logic.
/// Returns `None` if the finding belongs to no incident.
fn finding_sample<'a>(
    status: &StatusReport,
    causes: &Causes<'a>,
    finding: &'a Finding,
) -> Option<FindingSample> {
    let root = causes.root_of(finding);
    let family = causes.family(root);
    let is_root = root.id == finding.id;

    // Decide what the incident is about. `family` holds all findings with the same root cause as
    // `finding`. `loses_node` is true if one of them says that the node of `finding` is silent or
    // cannot vote. If `finding` is the root cause of that, the incident is about the node.
    let loses_node = family.iter().any(|other| {
        other.node == finding.node && (other.is(Code::CannotVote) || other.is(Code::NodeSilent))
    });
    // A second copy is worse than a lost vote, so it has its own incident and headline. No planned
    // work makes it expected.
    let is_second_copy = finding.is(Code::KillRefused);
    let subject = if is_root && loses_node && !is_second_copy {
        // Open no incident here for a voter that has merely stopped responding. Other code reports
        // such a voter, after a delay that allows for a reboot (M8).
        if finding.is(Code::NodeSilent) {
            return None;
        }
        Subject::Node(finding.node.as_deref()?.into())
    } else if let Some(service) = &finding.service {
        // Leave the node out of the incident's subject, so that a service that fails on several
        // nodes has only one incident.
        let topic = if awaits_pull(finding) { "/definition" } else { "" };
        Subject::Finding(format!("{}{topic} of {service}", finding.code).into())
    } else {
        Subject::Finding(finding.id.as_str().into())
    };

    // A problem is expected, and so opens no incident, in three cases: the cluster is in
    // maintenance mode, the affected node may be shutting down, or an operator has set an override,
    // such as standby, for that node.
    let is_expected = (status.has_maintenance() && !finding.is(Code::LongMaintenance))
        || finding.node.as_ref().is_some_and(|id| status.may_be_stopping(id))
        || status.overrides.iter().any(|it| it.node.is_some() && it.node == finding.node);
    // Even a finding that may not open an incident is returned, with `is_cause` false. It can then
    // keep an existing incident open.
    let is_covered_elsewhere = family.iter().copied().any(has_own_incident);
    let may_open_incident = matches!(subject, Subject::Node(_)) || !is_covered_elsewhere;

    Some(FindingSample {
        subject,
        cause: cause_of(status, finding),
        title: one_line(finding.title(), REASON_BYTES_MAX).into(),
        reason: one_line(&causes.explanation(finding), REASON_BYTES_MAX).into(),
        advice: one_line(&finding.advice, ADVICE_BYTES_MAX).into(),
        is_cause: is_second_copy || (is_root && may_open_incident && !is_expected),
        is_outage: family.iter().any(|it| it.effect == Effect::Outage),
        delay_min: delay_of(status, finding),
        is_failed_run: finding.is(Code::StartFailed),
        is_second_copy,
    })
}

/// Returns a key for the cause of `finding`. An incident can have several causes, and the key tells
/// them apart. When a new cause appears in an open incident, the contacts get a reminder (M32).
fn cause_of(status: &StatusReport, finding: &Finding) -> IncidentCause {
    // A program that keeps exiting on the next master too is not worth another alert, and neither is
    // a second follower that misses an address.
    if finding.is(Code::ServiceKeepsExiting) || finding.is(Code::AddressMissing) {
        return IncidentCause::new("", "", None);
    }

    let node = finding.node.as_deref().map(Into::into);
    // Findings that are not about a service all get the same key on one node, and so count as a
    // single cause. The same goes for findings about a service's IP address. Other findings about a
    // service get separate keys below.
    let is_about_address = finding.is(Code::AddressTaken) || finding.is(Code::AddressUnanswered);
    if finding.service.is_none() || is_about_address {
        return IncidentCause::new("", "", node);
    }
    // The service has been restarted and is running, but is still marked as failed. That should
    // cause an alert only if the mark remains for `TRIAL_WITHIN` after the restart. Each cause has
    // its own timer, so use a new cause, "trial", to start a timer at the restart.
    if is_on_trial(status, finding) {
        return IncidentCause::new(&finding.id, "trial", node);
    }
    // All failing probes of the service on one node have the same finding id, so add the message
    // text to tell them apart.
    let text = if is_about_probe(finding) { finding.message.as_str() } else { "" };
    IncidentCause::new(&finding.id, text, node)
}

/// Returns the minimum time that `finding` must persist before it opens an incident.
fn delay_of(status: &StatusReport, finding: &Finding) -> Duration {
    if awaits_pull(finding) {
        return PULL_WITHIN;
    }
    if awaits_rollout(status, finding) {
        return ROLLOUT_WITHIN;
    }
    if is_on_trial(status, finding) {
        return TRIAL_WITHIN;
    }

    // If the service fails slowly on the next master too, the alert about that outage also covers
    // the former master (R305). So delay this alert until the next master has had time to fail in
    // the same way.
    let trial_ms = service_on_node(status, finding).and_then(|it| it.trial_ms);
    match trial_ms {
        Some(trial_ms) if finding.is(Code::StartFailed) => {
            Duration::from_millis(trial_ms) + OUTAGE_OPENS_WITHIN
        }
        Some(_) | None => Duration::ZERO,
    }
}

/// Returns whether `finding` is a failure of a command line, on a node that a rolling update may be
/// about to restart. The restart clears the failure (R302). The sign of an update is that this
/// daemon has started recently, and later than the daemon of that node.
fn awaits_rollout(status: &StatusReport, finding: &Finding) -> bool {
    let Some(service) = service_on_node(status, finding) else { return false };
    if !finding.is(Code::StartFailed) || !service.is_from_command_line() {
        return false;
    }

    let uptime_of = |id: &str| {
        let ranked = status.ranking.nodes.iter().find(|it| it.id == id)?;
        Some(Duration::from_millis(ranked.age_ms))
    };
    match (uptime_of(&status.node), uptime_of(&service.node)) {
        (Some(own), Some(other)) => own < other && own < ROLLOUT_WITHIN,
        (None, _) | (_, None) => false,
    }
}

/// Returns whether `finding` is about a service that is on trial: it is running again on the
/// finding's node, but is still marked as failed there.
fn is_on_trial(status: &StatusReport, finding: &Finding) -> bool {
    let node = service_on_node(status, finding);
    is_about_obstacle(finding)
        && node.is_some_and(|it| it.has_failed_run && it.state == Some(ServiceState::Running))
}

/// Returns the state of the service that `finding` is about, on the node of that finding.
fn service_on_node<'a>(
    status: &'a StatusReport,
    finding: &Finding,
) -> Option<&'a ServiceNodeReport> {
    let service = status.services.iter().find(|it| finding.service.as_ref() == Some(&it.name))?;
    service.on(finding.node.as_deref()?)
}

/// Returns whether `finding` is about a service outage, a lost quorum or a failing contact. No
/// generic `Subject::Finding` incident is opened for these. Each either has a dedicated kind of
/// incident, or would itself prevent the delivery of the alert.
fn has_own_incident(finding: &Finding) -> bool {
    let codes = [
        Code::ServiceDown,
        Code::ProgramDown,
        Code::NoQuorum,
        Code::ContactBroken,
        Code::ContactUnreachable,
    ];
    codes.iter().any(|code| finding.is(*code))
}

/// Returns the most recent period in which a node was switched off, for this node and for each
/// reachable voter (R272).
pub(super) fn downtimes(status: &StatusReport, reports: &SelfReports) -> Vec<Downtime> {
    let is_known = |id: &String| {
        *id == status.node || status.peers.iter().any(|it| it.id == *id && it.votes() && it.heard)
    };

    let known = reports.iter().filter(|(id, _)| is_known(id)).filter_map(|(id, report)| {
        let (from, until) = report.downtime?;
        Some(Downtime { node: id.as_str().into(), from, until })
    });
    known.collect()
}

/// Returns what the master will do next, as text for an alert. The text gives the time of day
/// rather than a delay, because the alert may be read much later.
pub(super) fn next_step(status: &StatusReport) -> Option<String> {
    let next = status.ranking.next_step.as_ref()?;
    let Some(left_ms) = next.left_ms else { return Some(next.message.clone()) };
    // Leave out the seconds. This text is stored in the replicated incident record, so every change
    // of it causes a commit.
    let time = clock::wall_seconds(Duration::from_millis(left_ms));
    let (minute, _) = time.rsplit_once(':')?;
    Some(format!("{} at {} UTC", next.message, minute.replace('T', " ")))
}

/// Returns the first reason that keeps this node from becoming master, with advice, or `None` if
/// there is none.
pub(super) fn own_obstacle(status: &StatusReport) -> Option<OwnObstacle> {
    let mut findings = status.findings.iter();
    let held_back = findings.find(|it| it.is(Code::HeldBack) && it.is_on(&status.node))?;
    Some(OwnObstacle {
        reason: one_line(&held_back.message, REASON_BYTES_MAX),
        advice: one_line(&held_back.advice, ADVICE_BYTES_MAX),
    })
}

pub fn service_samples(
    services: &[ServiceReport],
    maintenance: Option<&Override>,
) -> Vec<ServiceSample> {
    // In a handover, the services that have stopped wait for those that are still stopping. That
    // excuses no service which had failed before.
    let is_in_time = services.iter().any(ServiceReport::is_within_stop_time);

    let mut samples = Vec::new();
    for service in services {
        let mut sample = service_sample(service, services, maintenance);
        let has_failed = service.on_master().is_some_and(|it| it.has_failed_before_stop);
        if sample.condition == ServiceCondition::Stopping && is_in_time && !has_failed {
            sample.condition = if service.waits_for.is_empty() {
                ServiceCondition::Draining
            } else {
                ServiceCondition::Waiting
            };
        }
        samples.push(sample);
    }
    samples
}

/// Describes a stop of `service` that has just used up its time, if that took long enough to be an
/// outage. A shorter one is only an event.
fn long_overrun(service: &ServiceReport) -> Option<String> {
    service.nodes.iter().find_map(|it| {
        let allowed = Duration::from_millis(it.overrun_stop_ms?);
        let shown = duration::show(allowed);
        let text =
            format!("it did not stop within {shown} on {}, and was stopped by force", it.node);
        (allowed >= TRANSITION_MAX).then_some(text)
    })
}

/// Returns the condition of `service`, which is one of `all` services. `maintenance` is the
/// cluster's maintenance mode, if it is on.
pub fn service_sample(
    service: &ServiceReport,
    all: &[ServiceReport],
    maintenance: Option<&Override>,
) -> ServiceSample {
    let is_suspended = maintenance.is_some_and(|it| it.stops);

    let condition = match Verdict::of_report(service, maintenance.is_some()) {
        _ if is_suspended => ServiceCondition::Stopped,
        Verdict::Stopped => ServiceCondition::Stopped,
        Verdict::Running => ServiceCondition::Running,
        Verdict::Maintenance => ServiceCondition::Maintained,
        _ if maintenance.is_some() => ServiceCondition::Maintained,
        Verdict::Moving | Verdict::Starting => ServiceCondition::Starting,
        Verdict::Waiting | Verdict::Stopping => ServiceCondition::Stopping,
        Verdict::Down | Verdict::Failing | Verdict::CutOff | Verdict::Unknown => {
            let why = service.outage().unwrap_or_default();
            ServiceCondition::Down(one_line(&why, REASON_BYTES_MAX))
        }
    };
    let overrun = if maintenance.is_none() { long_overrun(service) } else { None };
    let condition = overrun.map_or(condition, ServiceCondition::Overrun);
    ServiceSample {
        name: service.name.as_str().into(),
        condition,
        cause: outage_cause(service, all),
        is_from_command_line: service.is_from_command_line(),
    }
}

fn outage_cause(service: &ServiceReport, all: &[ServiceReport]) -> OutageCause {
    if let Some(advice) = advice_for_wait(service, all) {
        return OutageCause::SlowHandover { advice };
    }
    if let (Some(master), Some(last)) = (&service.node, &service.keeps_failing) {
        let advice = advice_for_failure(service, &last.node);
        return OutageCause::SlowFailure { master: master.as_str().into(), advice };
    }

    let is_missing = service.nodes.iter().any(|node| node.problem == Some(ServiceProblem::Missing));

    match &service.node {
        Some(master) if service.state == ServiceState::Failed => {
            OutageCause::Failure { master: master.as_str().into() }
        }
        Some(_) => OutageCause::Other,
        None if is_missing => OutageCause::MissingDefinition,
        None => OutageCause::NoMaster,
    }
}

/// Returns a sample for each program of `quorate run --restart`, so that a program which keeps
/// failing has an incident like that of a service (R301). A missing program has a finding instead.
pub fn program_samples(
    programs: &ClusterPrograms,
    services: &[ServiceReport],
    maintenance: Option<&Override>,
) -> Vec<ServiceSample> {
    let mut samples = Vec::new();
    for name in BTreeSet::from_iter(programs.usual.iter().chain(programs.failing.keys())) {
        let failing = programs.failing.get(name);
        let condition = match failing {
            _ if maintenance.is_some_and(|it| it.stops) => ServiceCondition::Stopped,
            None => ServiceCondition::Running,
            Some(_) if maintenance.is_some() => ServiceCondition::Maintained,
            Some(program) => match program.state {
                ProgramState::Retrying => ServiceCondition::Retrying,
                ProgramState::Starting => ServiceCondition::Starting,
                ProgramState::Down | ProgramState::Missing => {
                    ServiceCondition::Down(program.description())
                }
            },
        };
        let cause = match failing {
            Some(program) => OutageCause::ProgramFailure { advice: program.advice() },
            None => OutageCause::Other,
        };

        let is_name_taken = services.iter().any(|service| service.name == *name);
        let name = if is_name_taken { format!("{name}.run") } else { name.clone() };
        samples.push(ServiceSample {
            name: name.into(),
            condition,
            cause,
            is_from_command_line: false,
        });
    }
    samples
}

//! The findings and services of the cluster, as the rules of incidents take them.

use std::time::Duration;

use quorate_alerting::cluster::blackout::Downtime;
use quorate_alerting::cluster::findings::{FindingSample, FindingsSample};
use quorate_alerting::cluster::roster::OwnObstacle;
use quorate_alerting::cluster::services::{OutageCause, ServiceCondition, ServiceSample};
use quorate_alerting::record::{IncidentCause, Subject};
use quorate_config::assessment::{
    Causes, SelfReports, awaits_pull, is_about_obstacle, is_about_probe,
};
use quorate_config::wire::codes::Code;
use quorate_config::wire::control::StatusReport;
use quorate_config::wire::findings::{Effect, Finding};
use quorate_config::wire::services::{ServiceProblem, ServiceReport, ServiceState};
use quorate_protocol::membership::{ClusterConfig, Override};
use quorate_protocol::text::{REASON_BYTES_MAX, one_line};
use quorate_system::clock;

/// How long a node may take to pull a service before that is an incident. Routine work must not alert.
const PULL_WITHIN: Duration = Duration::from_secs(600);
/// A service outlives its failures by working for a minute. One that takes longer keeps failing.
const TRIAL_WITHIN: Duration = Duration::from_secs(90);

/// A command that is cut short is of no use, so advice has more room than a reason.
const ADVICE_BYTES_MAX: usize = 2 * REASON_BYTES_MAX;

/// The findings that can become incidents, and the voters whose findings are known (M25).
pub fn sample(status: &StatusReport, reports: &SelfReports) -> FindingsSample {
    let all = &status.findings;
    let causes = Causes::of(all);
    let voters = status.peers.iter().filter(|it| it.votes());
    let is_observer = |id: &String| status.peers.iter().any(|it| it.id == *id && !it.votes());
    // An older master would withdraw an incident whose subject it does not know.
    let is_upgraded =
        voters.clone().all(|it| it.said.shares_findings || it.said.protocol.is_none());
    let sample = |finding: &Finding| {
        let root = causes.root_of(finding);
        let mut family = causes.family(root).iter().copied();
        let is_lost = |it: &Finding| {
            it.node == finding.node && (it.is(Code::CannotVote) || it.is(Code::NodeSilent))
        };
        let subject = if root.id == finding.id && family.clone().any(is_lost) {
            // A voter that is only silent is judged with the times of reboots (M8).
            if finding.is(Code::NodeSilent) {
                return None;
            }
            Subject::Node(finding.node.as_deref()?.into())
        } else if let Some(service) = &finding.service {
            // One service that fails on several nodes has one incident.
            let topic = if awaits_pull(finding) { "/definition" } else { "" };
            Subject::Finding(format!("{}{topic} of {service}", finding.code).into())
        } else {
            Subject::Finding(finding.id.as_str().into())
        };
        let is_excused = status.has_maintenance()
            || finding.node.as_ref().is_some_and(|id| status.may_be_stopping(id))
            || status.overrides.iter().any(|it| it.node.is_some() && it.node == finding.node);
        let is_reported = matches!(subject, Subject::Node(_))
            || is_upgraded && !family.clone().any(has_own_incident);
        Some(FindingSample {
            subject,
            cause: cause_of(status, finding),
            title: one_line(finding.title(), REASON_BYTES_MAX).into(),
            reason: one_line(&causes.explanation(finding), REASON_BYTES_MAX).into(),
            advice: one_line(&finding.advice, ADVICE_BYTES_MAX).into(),
            is_cause: root.id == finding.id && is_reported && !is_excused,
            is_outage: family.any(|it| it.effect == Effect::Outage),
            delay_min: delay_of(status, finding),
            is_failed_run: finding.is(Code::StartFailed),
        })
    };
    let troubles = all.iter().filter(|it| it.needs_action() && !it.node.iter().any(is_observer));
    let known = voters.clone().filter(|it| it.heard && reports.contains_key(&it.id));
    FindingsSample {
        findings: troubles.filter_map(sample).collect(),
        known: known.map(|it| &it.id).chain([&status.node]).map(|it| it.as_str().into()).collect(),
    }
}

/// What distinguishes `finding` from the others of its incident (M32).
fn cause_of(status: &StatusReport, finding: &Finding) -> IncidentCause {
    let node = finding.node.as_deref().map(Into::into);
    // The node of a finding about an address has only noticed it.
    let is_about_address = finding.is(Code::AddressTaken) || finding.is(Code::AddressUnanswered);
    if finding.service.is_none() || is_about_address {
        return IncidentCause::new("", "", node);
    }
    // The time of the outage before it does not count.
    if is_on_trial(status, finding) {
        return IncidentCause::new(&finding.id, "trial", node);
    }
    // All probes of a node share one finding.
    let text = if is_about_probe(finding) { finding.message.as_str() } else { "" };
    IncidentCause::new(&finding.id, text, node)
}

fn delay_of(status: &StatusReport, finding: &Finding) -> Duration {
    if awaits_pull(finding) {
        return PULL_WITHIN;
    }
    if is_on_trial(status, finding) { TRIAL_WITHIN } else { Duration::ZERO }
}

/// Whether `finding` is about the earlier failures of a service that runs again on that node.
fn is_on_trial(status: &StatusReport, finding: &Finding) -> bool {
    let service = status.services.iter().find(|it| finding.service.as_ref() == Some(&it.name));
    let node = service.and_then(|it| it.on(finding.node.as_deref()?));
    is_about_obstacle(finding)
        && node.is_some_and(|it| it.has_failed_run && it.state == Some(ServiceState::Running))
}

/// Services, the quorum and contacts have incidents of their own, or none that could be delivered.
fn has_own_incident(finding: &Finding) -> bool {
    let codes = [Code::ServiceDown, Code::NoQuorum, Code::ContactBroken, Code::ContactUnreachable];
    codes.iter().any(|code| finding.is(*code))
}

/// When this node and the voters that it hears were last off (R272).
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

/// The master's next step for an alert. That may be read much later, so it has the time of day.
pub(super) fn next_step(status: &StatusReport) -> Option<String> {
    let next = status.ranking.next_step.as_ref()?;
    let Some(left_ms) = next.left_ms else { return Some(next.message.clone()) };
    // Each change of this text costs a commit, so it has no seconds.
    let time = clock::wall_seconds(Duration::from_millis(left_ms));
    let (minute, _) = time.rsplit_once(':')?;
    Some(format!("{} at {} UTC", next.message, minute.replace('T', " ")))
}

/// The first reason for which this node is held back from being master.
pub(super) fn own_obstacle(status: &StatusReport) -> Option<OwnObstacle> {
    let mut findings = status.findings.iter();
    let held_back = findings.find(|it| it.is(Code::HeldBack) && it.is_on(&status.node))?;
    Some(OwnObstacle {
        reason: one_line(&held_back.message, REASON_BYTES_MAX),
        advice: one_line(&held_back.advice, ADVICE_BYTES_MAX),
    })
}

pub(super) fn service_samples(
    services: &[ServiceReport],
    config: &ClusterConfig,
) -> Vec<ServiceSample> {
    services.iter().map(|service| service_sample(service, config.maintenance.as_ref())).collect()
}

pub fn service_sample(service: &ServiceReport, maintenance: Option<&Override>) -> ServiceSample {
    let is_suspended = maintenance.is_some_and(|it| it.stops);
    // A new master has not begun the start yet. An alert of this moment could name no cause.
    let awaits_start = service.state == ServiceState::Idle && service.reason.is_none();
    let condition = match service.outage() {
        _ if is_suspended || service.pending || service.state == ServiceState::Stopped => {
            ServiceCondition::Stopped
        }
        None if service.state == ServiceState::Running => ServiceCondition::Running,
        _ if maintenance.is_some() => ServiceCondition::Maintained,
        _ if awaits_start => ServiceCondition::Starting,
        Some(why) => ServiceCondition::Down(one_line(&why, REASON_BYTES_MAX)),
        None if service.state == ServiceState::Stopping => ServiceCondition::Stopping,
        None => ServiceCondition::Starting,
    };
    ServiceSample { name: service.name.as_str().into(), condition, cause: outage_cause(service) }
}

fn outage_cause(service: &ServiceReport) -> OutageCause {
    let is_missing = service.nodes.iter().any(|node| node.problem == Some(ServiceProblem::Missing));

    match &service.node {
        Some(master) if service.state == ServiceState::Failed => {
            OutageCause::Failure { master: master.as_str().into() }
        }
        Some(_) => OutageCause::Other,
        None if is_missing => OutageCause::MissingFile,
        None => OutageCause::NoMaster,
    }
}

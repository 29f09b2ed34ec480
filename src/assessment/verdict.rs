//! Decides whether a service is up. The summary, the lists, the web page, the metrics and the alerts
//! only present this verdict (R335).

use quorate_protocol::membership::MemberRole;
use quorate_wire::codes::Code;
use quorate_wire::control::StatusReport;
use quorate_wire::findings::{Finding, Weight};
use quorate_wire::services::{ServiceProblem, ServiceReport, ServiceState, ServiceVerdict};
use quorate_wire::words::SummaryLevel;

use super::links::is_known_to_be_down;

/// The availability of one service. The variants are ordered from most to least severe.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Verdict {
    Down,
    /// The service is running, but has failed again and again after such starts (R305).
    Failing,
    /// This node has no quorum. The nodes that it cannot reach may have a quorum of their own, and
    /// may be running the service.
    CutOff,
    /// The service's last reported state cannot be relied on.
    Unknown,
    /// The master has given up mastership, and its successor is being elected.
    Moving,
    Starting,
    /// The service has stopped in a handover, which waits for other services.
    Waiting,
    Stopping,
    /// The service is down while the cluster is in maintenance mode.
    Maintenance,
    Running,
    /// An operator has stopped the service, or no master has had it yet.
    Stopped,
}

impl Verdict {
    /// Judges `service` by what its master has reported. Alerts use this much, because each doubt
    /// about that report is a finding with an incident of its own.
    pub fn of_report(service: &ServiceReport, is_in_maintenance: bool) -> Self {
        match service.state {
            _ if service.pending => Self::Stopped,
            ServiceState::Stopped => Self::Stopped,
            // Without a reason, a new master has merely not started the service yet.
            ServiceState::Idle if service.reason.is_none() && service.keeps_failing.is_none() => {
                Self::Starting
            }
            ServiceState::Failed | ServiceState::Idle if is_in_maintenance => Self::Maintenance,
            ServiceState::Failed | ServiceState::Idle => Self::Down,
            ServiceState::Running if service.keeps_failing.is_some() => Self::Failing,
            _ if service.keeps_failing.is_some() => Self::Down,
            ServiceState::Running => Self::Running,
            ServiceState::Starting | ServiceState::Backup => Self::Starting,
            ServiceState::Stopping if service.waits_for.is_empty() => Self::Stopping,
            ServiceState::Stopping => Self::Waiting,
        }
    }

    /// Judges `service` by all that `status` shows, including its findings.
    pub fn of(status: &StatusReport, service: &ServiceReport) -> Self {
        let reported = Self::of_report(service, status.has_maintenance());
        if reported == Self::Stopped || status.suspended.is_some() {
            return Self::Stopped;
        }
        let Some(master) = service.node.as_deref() else { return without_master(status) };

        let is_in_doubt = is_unheard(status, master)
            || status.findings.iter().any(|it| casts_doubt(it, &service.name, master));
        let problem = service.on(master).and_then(|it| it.problem);
        let has_failed_stop =
            service.state == ServiceState::Failed && problem == Some(ServiceProblem::FailedStop);

        match reported {
            // After a failed `stop`, the service may or may not still be running.
            _ if has_failed_stop => Self::Unknown,
            // In a shutdown, the runner exits before the handover ends.
            Self::Stopping if status.stopping.is_some() => reported,
            Self::Running | Self::Failing | Self::Starting | Self::Stopping if is_in_doubt => {
                Self::Unknown
            }
            // The master starts nothing until a former master has cleaned up.
            Self::Starting if service.state == ServiceState::Idle && !status.awaited.is_empty() => {
                Self::Down
            }
            Self::Down
            | Self::Failing
            | Self::CutOff
            | Self::Unknown
            | Self::Moving
            | Self::Starting
            | Self::Waiting
            | Self::Stopping
            | Self::Maintenance
            | Self::Running
            | Self::Stopped => reported,
        }
    }

    /// Returns how grave this verdict is. Only a running service is `Good`.
    pub fn level(self) -> SummaryLevel {
        match self {
            Self::Down | Self::Failing | Self::CutOff | Self::Unknown => SummaryLevel::Alarm,
            Self::Moving | Self::Starting | Self::Waiting | Self::Stopping => SummaryLevel::Warning,
            Self::Maintenance | Self::Stopped => SummaryLevel::Notice,
            Self::Running => SummaryLevel::Good,
        }
    }

    /// Describes the outage of `service`. A service that is starting or moving has none.
    pub fn outage(self, service: &ServiceReport) -> Option<String> {
        if matches!(self, Self::Moving | Self::Starting) { None } else { service.outage() }
    }

    /// Returns the word for this verdict on `service`, which says why a service is down.
    pub fn word(self, service: &ServiceReport) -> &'static str {
        match self {
            _ if !service.waits_for.is_empty() => "waiting",
            Self::Failing => "failing",
            Self::CutOff | Self::Unknown => "unknown",
            Self::Moving => "moving",
            Self::Starting => "starting",
            Self::Stopped if service.state == ServiceState::Running => "stopping",
            Self::Down
            | Self::Waiting
            | Self::Stopping
            | Self::Maintenance
            | Self::Running
            | Self::Stopped => service.state.word(),
        }
    }

    /// Describes this verdict on `service`, as in `running on bravo`.
    pub(super) fn report(self, service: &ServiceReport) -> ServiceVerdict {
        let word = self.word(service);
        let text = match &service.node {
            _ if matches!(self, Self::CutOff | Self::Unknown) => "may be down".to_owned(),
            _ if word == ServiceState::Idle.word() => "runs nowhere".to_owned(),
            Some(node) if service.state != ServiceState::Stopped => format!("{word} on {node}"),
            Some(_) | None => word.to_owned(),
        };
        ServiceVerdict { level: self.level().into(), text }
    }
}

/// Returns whether nothing arrives from `master`. If only its link to this node has failed, the
/// reports that another peer relays count again once that peer could have noticed a crash.
fn is_unheard(status: &StatusReport, master: &str) -> bool {
    let Some(peer) = status.peers.iter().find(|it| it.id == master && !it.heard) else {
        return false;
    };
    let has_relay = status.peers.iter().any(|it| it.heard && it.hears.contains(&peer.id));
    let has_lasted = peer.last_heard_ms.is_none_or(|ms| ms >= 2 * status.dead_after_ms);
    !(has_relay && has_lasted)
}

/// Returns whether `finding` shows that `service` may not really be in the state that `master` has
/// reported. There are two cases:
///
/// - The master is unreachable, or its service runner is down. The reported state may then be
///   stale.
/// - Followers have found that the service's IP address does not lead to the master.
fn casts_doubt(finding: &Finding, service: &str, master: &str) -> bool {
    if !finding.needs_action() {
        return false;
    }
    // With a lower weight, the runner is merely stopping or starting, and still reports.
    let is_runner_silent = finding.is(Code::RunnerDown) && finding.weight == Weight::Problem;
    if is_runner_silent || finding.is(Code::NodeSilent) {
        return finding.is_on(master);
    }

    let is_about_address = finding.is(Code::AddressTaken) || finding.is(Code::AddressUnanswered);
    is_about_address && finding.service.as_deref() == Some(service)
}

/// Returns the verdict on a service that this node does not see on any master. If the unreachable
/// voters could have elected a master of their own, the service may be running there.
fn without_master(status: &StatusReport) -> Verdict {
    if status.master.is_some() {
        return Verdict::Down;
    }
    if status.released && status.quorum.ok && status.since_ms < status.dead_after_ms {
        return Verdict::Moving;
    }

    let unreachable: Vec<_> = status
        .peers
        .iter()
        .filter(|it| it.votes() && !it.heard && !is_known_to_be_down(it))
        .collect();

    // The unreachable nodes could have elected a master if they form a majority and include a full
    // voter. Witnesses count towards the majority, but cannot become master.
    let has_candidate = unreachable.iter().any(|it| it.role == MemberRole::Voter);
    let could_elect_master = unreachable.len() >= status.quorum.need && has_candidate;
    if could_elect_master { Verdict::CutOff } else { Verdict::Down }
}

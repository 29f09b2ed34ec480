//! The impact of the cluster's state on the users of its services.
//!
//! Alerts about the cluster, `quorate status` and the web page all begin with the impact. The first
//! thing that a paged operator wants to know is whether the services work.

use quorate_protocol::membership::MemberRole;
use quorate_settings::names::listed;
use quorate_wire::codes::Code;
use quorate_wire::control::StatusReport;
use quorate_wire::findings::{Finding, Weight};
use quorate_wire::services::{ServiceProblem, ServiceReport, ServiceState};

use super::links::is_known_to_be_down;

/// The maximum length, in bytes, of a list of service names in a title. A longer list is replaced
/// by a count, so that the title fits on a phone's screen.
const NAMES_BYTES_MAX: usize = 24;

/// The state of the worst-affected services.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Impact {
    /// A description such as `web is running on bravo`.
    pub text: String,
    /// The services that `text` reports as down or possibly down.
    pub down: Vec<String>,
}

/// The availability of one service. The variants are ordered from most to least severe. `Starting`,
/// `Stopping` and `Running` hold the name of the master.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Availability<'a> {
    Down,
    /// This node has no quorum. The nodes that it cannot reach may have a quorum of their own, and
    /// may be running the service.
    CutOff,
    /// The service's last reported state cannot be relied on.
    Unknown,
    Starting(&'a str),
    /// The service has stopped in a handover, which waits for the named service.
    Waiting(&'a str),
    Stopping(&'a str),
    /// The service is down while the cluster is in maintenance mode.
    Maintenance,
    Running(&'a str),
    /// An operator has stopped the service.
    Stopped,
}

impl Impact {
    /// Returns the impact on the services, or `None` if the cluster has no services.
    /// `status.findings` must already be filled in.
    pub fn of(status: &StatusReport) -> Option<Self> {
        let services = status.services.iter().filter(|it| !it.removed && !it.pending);
        let all: Vec<_> = services.map(|it| (availability(status, it), it.name.as_str())).collect();

        // Describe only the services that are in the worst state. That state is the minimum,
        // because worse states sort first.
        let (worst, _) = all.iter().min()?;
        let names: Vec<_> =
            all.iter().filter(|(state, _)| state == worst).map(|(_, name)| *name).collect();

        let mut subject = listed(&names);
        if names.len() > 1 && subject.len() > NAMES_BYTES_MAX {
            subject = format!("{} services", names.len());
        }

        let verb = if names.len() == 1 { "is" } else { "are" };
        let (state, is_down) = match worst {
            Availability::Down => (format!("{verb} DOWN on all nodes"), true),
            Availability::CutOff => ("may be down".to_owned(), true),
            Availability::Unknown => ("may be DOWN".to_owned(), true),
            Availability::Starting(node) => (format!("{verb} down, and starting on {node}"), true),
            Availability::Waiting(other) => {
                (format!("{verb} down, and waiting for {other} to stop"), true)
            }
            Availability::Stopping(node) => (format!("{verb} stopping on {node}"), false),
            Availability::Maintenance => (format!("{verb} down for maintenance"), true),
            Availability::Running(node) => (format!("{verb} running on {node}"), false),
            Availability::Stopped => (format!("{verb} stopped on request"), false),
        };

        let down =
            if is_down { names.into_iter().map(str::to_owned).collect() } else { Vec::new() };
        Some(Self { text: format!("{subject} {state}"), down })
    }
}

/// Determines the availability of `service` from its reported state and from the findings.
fn availability<'a>(status: &'a StatusReport, service: &'a ServiceReport) -> Availability<'a> {
    if service.state == ServiceState::Stopped || status.suspended.is_some() {
        return Availability::Stopped;
    }
    let Some(node) = service.node.as_deref() else { return availability_without_master(status) };

    let is_unreliable =
        status.findings.iter().any(|it| makes_state_unreliable(it, &service.name, node));
    let problem = service.on(node).and_then(|it| it.problem);

    match service.state {
        // After a failed `stop`, the service may or may not still be running.
        ServiceState::Failed if problem == Some(ServiceProblem::FailedStop) => {
            Availability::Unknown
        }
        ServiceState::Failed | ServiceState::Idle if status.has_maintenance() => {
            Availability::Maintenance
        }
        ServiceState::Failed | ServiceState::Idle => Availability::Down,
        _ if service.keeps_failing.is_some() => Availability::Down,
        ServiceState::Running if !is_unreliable => Availability::Running(node),
        ServiceState::Starting | ServiceState::Backup if !is_unreliable => {
            Availability::Starting(node)
        }
        ServiceState::Stopping if !service.waits_for.is_empty() => {
            Availability::Waiting(&service.waits_for[0])
        }
        // In a shutdown, the runner exits before the handover ends.
        ServiceState::Stopping if !is_unreliable || status.stopping.is_some() => {
            Availability::Stopping(node)
        }
        ServiceState::Running
        | ServiceState::Starting
        | ServiceState::Backup
        | ServiceState::Stopping
        | ServiceState::Stopped => Availability::Unknown,
    }
}

/// Returns whether `finding` shows that `service` may not really be in the state that `master` has
/// reported. There are two cases:
///
/// - The master is unreachable, or its service runner is down. The reported state may then be
///   stale.
/// - Followers have found that the service's IP address does not lead to the master.
fn makes_state_unreliable(finding: &Finding, service: &str, master: &str) -> bool {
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

/// Returns the availability of a service that this node does not see running on any master.
/// Normally that is `Down`. But if the unreachable voters could have elected a master of their own,
/// the service may be running there.
fn availability_without_master(status: &StatusReport) -> Availability<'_> {
    let unreachable: Vec<_> = status
        .peers
        .iter()
        .filter(|it| it.votes() && !it.heard && !is_known_to_be_down(it))
        .collect();

    // The unreachable nodes could have elected a master if they form a majority and include a full
    // voter. Witnesses count towards the majority, but cannot become master.
    let has_candidate = unreachable.iter().any(|it| it.role == MemberRole::Voter);
    let could_elect_master = unreachable.len() >= status.quorum.need && has_candidate;

    if status.master.is_none() && could_elect_master {
        Availability::CutOff
    } else {
        Availability::Down
    }
}

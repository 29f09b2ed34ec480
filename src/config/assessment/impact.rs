//! What the users of the services notice. Alerts about the cluster, `status` and the web page begin
//! with it, because a person who is woken up first asks whether the service works.

use super::links::is_known_to_be_down;
use crate::settings::names::listed;
use crate::wire::codes::Code;
use crate::wire::control::StatusReport;
use crate::wire::findings::Finding;
use crate::wire::services::{ServiceProblem, ServiceReport, ServiceState};
use quorate_protocol::membership::MemberRole;

/// Longer lists of names are counted instead, so that a title fits on a phone.
const NAMES_BYTES_MAX: usize = 24;

/// The state of the services that are worst off.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Impact {
    /// Such as `web is running on bravo`.
    pub text: String,
    /// The services of which `text` says that they are down.
    pub down: Vec<String>,
}

/// The gravest first.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Availability<'a> {
    Down,
    /// This node has no quorum, and the nodes that it has lost may have one.
    CutOff,
    Unknown,
    Starting(&'a str),
    Stopping(&'a str),
    Maintenance,
    Running(&'a str),
    Stopped,
}

impl Impact {
    /// None in a cluster without services. `status` has its findings.
    pub fn of(status: &StatusReport) -> Option<Self> {
        let services = status.services.iter().filter(|it| !it.removed && !it.pending);
        let all: Vec<_> = services.map(|it| (availability(status, it), it.name.as_str())).collect();
        let (worst, _) = all.iter().min()?;
        let names: Vec<_> =
            all.iter().filter(|(state, _)| state == worst).map(|(_, name)| *name).collect();
        let mut who = listed(&names);
        if names.len() > 1 && who.len() > NAMES_BYTES_MAX {
            who = format!("{} services", names.len());
        }
        let is = if names.len() == 1 { "is" } else { "are" };
        let (state, is_down) = match worst {
            Availability::Down => (format!("{is} DOWN on all nodes"), true),
            Availability::CutOff => ("may be down".to_owned(), true),
            Availability::Unknown => ("may be DOWN".to_owned(), true),
            Availability::Starting(node) => (format!("{is} down, and starting on {node}"), true),
            Availability::Stopping(node) => (format!("{is} stopping on {node}"), false),
            Availability::Maintenance => (format!("{is} down for maintenance"), true),
            Availability::Running(node) => (format!("{is} running on {node}"), false),
            Availability::Stopped => (format!("{is} stopped on request"), false),
        };
        let down =
            if is_down { names.into_iter().map(str::to_owned).collect() } else { Vec::new() };
        Some(Self { text: format!("{who} {state}"), down })
    }
}

fn availability<'a>(status: &'a StatusReport, service: &'a ServiceReport) -> Availability<'a> {
    if service.state == ServiceState::Stopped || status.suspended.is_some() {
        return Availability::Stopped;
    }
    let Some(node) = service.node.as_deref() else { return without_node(status) };
    let is_doubted = status.findings.iter().any(|it| casts_doubt(it, &service.name, node));
    let problem = service.on(node).and_then(|it| it.problem);
    match service.state {
        ServiceState::Failed if problem == Some(ServiceProblem::FailedStop) => {
            Availability::Unknown
        }
        ServiceState::Failed | ServiceState::Idle if status.has_maintenance() => {
            Availability::Maintenance
        }
        ServiceState::Failed | ServiceState::Idle => Availability::Down,
        ServiceState::Running if !is_doubted => Availability::Running(node),
        ServiceState::Starting | ServiceState::Backup if !is_doubted => {
            Availability::Starting(node)
        }
        ServiceState::Stopping if !is_doubted => Availability::Stopping(node),
        ServiceState::Running
        | ServiceState::Starting
        | ServiceState::Backup
        | ServiceState::Stopping
        | ServiceState::Stopped => Availability::Unknown,
    }
}

/// The record has only what the runner of a reachable master has last reported, and the followers
/// may find that an address of the service does not lead there.
fn casts_doubt(finding: &Finding, service: &str, master: &str) -> bool {
    if !finding.needs_action() {
        return false;
    }
    if finding.is(Code::RunnerDown) || finding.is(Code::NodeSilent) {
        return finding.is_on(master);
    }
    let is_about_address = finding.is(Code::AddressTaken) || finding.is(Code::AddressUnanswered);
    is_about_address && finding.service.as_deref() == Some(service)
}

/// This node knows of no master that has the service.
fn without_node(status: &StatusReport) -> Availability<'_> {
    let unseen: Vec<_> = status
        .peers
        .iter()
        .filter(|it| it.votes() && !it.heard && !is_known_to_be_down(it))
        .collect();
    let has_heir = unseen.iter().any(|it| it.role == MemberRole::Voter);
    if status.master.is_none() && unseen.len() >= status.quorum.need && has_heir {
        Availability::CutOff
    } else {
        Availability::Down
    }
}

//! What the users of the services notice. Alerts about the cluster, `status` and the web page begin
//! with it, because a person who is woken up first asks whether the service works.

use crate::settings::names::listed;
use crate::wire::codes::Code;
use crate::wire::control::{LinkState, PeerReport, StatusReport};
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
        let names: Vec<_> = all.iter().filter(|it| it.0 == *worst).map(|it| it.1).collect();
        let who = match listed(&names) {
            long if names.len() > 1 && long.len() > NAMES_BYTES_MAX => {
                format!("{} services", names.len())
            }
            short => short,
        };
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
        let down = names.iter().filter(|_| is_down).map(|it| (*it).to_owned()).collect();
        Some(Self { text: format!("{who} {state}"), down })
    }
}

fn availability<'a>(status: &'a StatusReport, service: &'a ServiceReport) -> Availability<'a> {
    if service.state == ServiceState::Stopped || status.suspended.is_some() {
        return Availability::Stopped;
    }
    let Some(node) = service.node.as_deref() else { return without_node(status) };
    // The record has only what the runner of a reachable master has last reported, and the
    // followers may find that its address does not lead there.
    let is_doubted = status.findings.iter().filter(|it| it.needs_action()).any(|it| {
        let is_about_address = it.is(Code::AddressTaken) || it.is(Code::AddressUnanswered);
        it.is_on(node) && (it.is(Code::RunnerDown) || it.is(Code::NodeSilent))
            || is_about_address && it.service.as_ref() == Some(&service.name)
    });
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

/// This node knows of no master that has the service.
fn without_node(status: &StatusReport) -> Availability<'_> {
    let may_be_up = |it: &&PeerReport| {
        it.votes() && !it.heard && !matches!(it.link_state, LinkState::Refused | LinkState::Closed)
    };
    let unseen: Vec<_> = status.peers.iter().filter(may_be_up).collect();
    let has_heir = unseen.iter().any(|it| it.role == MemberRole::Voter);
    if status.master.is_none() && unseen.len() >= status.quorum.need && has_heir {
        Availability::CutOff
    } else {
        Availability::Down
    }
}

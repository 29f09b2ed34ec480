//! Compatibility with daemons before release 0.10. Their status reports contain no findings, and
//! describe states in sentences instead of enum values.
//!
//! Matching on those sentences is safe, because old releases do not change.
//!
//! [`first_clause`] is here too, because it also parses sentences from earlier releases.

use quorate_protocol::membership::MemberRole;
use quorate_wire::control::{LinkState, StatusReport};
use quorate_wire::findings::SelfReport;
use quorate_wire::services::ServiceProblem;
use quorate_wire::words::SummaryLevel;

use super::SelfReports;

/// Maps phrases in an old daemon's description of a link to the link's state. The first match wins.
const LINK_STATES: [(&str, LinkState); 10] = [
    ("does not resolve", LinkState::Unresolved),
    ("protocol version", LinkState::OtherProtocol),
    ("key", LinkState::WrongKey),
    ("refused:", LinkState::OtherNode),
    ("connection refused", LinkState::Refused),
    ("connection reset", LinkState::Closed),
    ("closed by the other side", LinkState::Closed),
    ("no answer", LinkState::Unanswered),
    ("no route", LinkState::Unanswered),
    ("took too long", LinkState::Unanswered),
];

/// Maps a text prefix to a `ServiceProblem`. An old daemon reports only as text why a node cannot
/// run a service.
const SERVICE_PROBLEMS: [(&str, ServiceProblem); 5] = [
    ("its role cannot be master", ServiceProblem::NeverLeads),
    ("its release cannot run services", ServiceProblem::OlderRelease),
    ("it is not reachable", ServiceProblem::Unreachable),
    ("it lacks services/", ServiceProblem::Missing),
    ("its file has a mistake", ServiceProblem::Mistake),
];

/// Fills in the fields that are missing from the status of a daemon before 0.10, and assesses that
/// status. The status of a newer daemon is left unchanged.
///
/// If the old daemon's own summary reports a problem, that summary is kept, because it may be based
/// on information that is not in the other fields.
pub fn interpret(status: &mut StatusReport) {
    // Only daemons since 0.10 report `vote_ready`.
    if status.vote_ready.is_some() {
        return;
    }

    // Derive states from their textual descriptions.
    for peer in &mut status.peers {
        peer.link_state = link_state(&peer.link);
        peer.said.is_calling =
            peer.said.call.as_ref().is_some_and(|it| it.starts_with("connected"));
    }
    for node in status.services.iter_mut().flat_map(|it| &mut it.nodes) {
        node.problem = node.obstacle.as_deref().map(service_problem);
    }

    // An old daemon does not report its own role, so infer it. `quorum.have` counts the reachable
    // voting peers, plus this node if it is a voter. So this node is a voter if that count is
    // higher than the number of those peers.
    let reachable_voters = status.peers.iter().filter(|it| it.votes() && it.heard).count();
    let role = if status.quorum.have > reachable_voters {
        MemberRole::Voter
    } else {
        MemberRole::Observer
    };
    status.member = Some(role.into());

    let is_disk_full = status.room.as_ref().is_some_and(|it| it.refusal.is_some());
    status.vote_ready =
        Some(!status.storage_failed && !is_disk_full && status.quiet_left_ms.is_none());
    status.watchdog_armed = status.watchdog.as_ref().is_some_and(|it| it.starts_with("armed"));

    // The earliest releases report no ranking. Assume that their failover is automatic.
    if status.ranking.policy.is_empty() {
        status.ranking.automatic = true;
    }

    // An old daemon provides no self-reports, so derive one for this node from the status.
    let own = SelfReport { findings: super::disk(status, None), ..SelfReport::default() };
    let reports = SelfReports::from([(status.node.clone(), own)]);
    let old_summary = status.summary.take();
    super::assess(status, &reports, &[]);
    if let Some(summary) = old_summary
        && summary.level != SummaryLevel::Good
    {
        status.summary = Some(summary);
    }
}

/// Returns the first clause of `sentence`, or `None` if it has only one clause.
///
/// The first clause serves as the title for messages that come without one: findings from release
/// 0.12 or older, identity problems of a node, and errors from the service runner.
pub fn first_clause(sentence: &str) -> Option<String> {
    let ends = [": ", "; ", ", so "].into_iter().filter_map(|it| sentence.find(it));
    ends.min().map(|end| sentence[..end].to_owned())
}

fn link_state(link: &str) -> LinkState {
    if link == "connected" {
        return LinkState::Connected;
    }
    let entry = LINK_STATES.iter().find(|(text, _)| link.contains(text));
    entry.map(|(_, state)| *state).unwrap_or_default()
}

fn service_problem(obstacle: &str) -> ServiceProblem {
    let entry = SERVICE_PROBLEMS.iter().find(|(text, _)| obstacle.starts_with(text));
    entry.map_or(ServiceProblem::CannotRun, |(_, problem)| *problem)
}

//! The reports of daemons before 0.10, which have sentences in place of states, and no findings.
//! Their releases no longer change. The only other texts that are interpreted are those of
//! [`first_clause`], which an earlier release may have written.

use super::SelfReports;
use crate::wire::control::{LinkState, StatusReport};
use crate::wire::findings::SelfReport;
use crate::wire::services::ServiceProblem;
use crate::wire::words::SummaryLevel;
use quorate_protocol::membership::MemberRole;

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

const SERVICE_PROBLEMS: [(&str, ServiceProblem); 5] = [
    ("its role cannot be master", ServiceProblem::NeverLeads),
    ("its release cannot run services", ServiceProblem::OlderRelease),
    ("it is not reachable", ServiceProblem::Unreachable),
    ("it lacks services/", ServiceProblem::Missing),
    ("its file has a mistake", ServiceProblem::Mistake),
];

/// Completes the status of an older daemon. Its own summary stays, since it knew more than it reports.
pub fn interpret(status: &mut StatusReport) {
    if status.vote_ready.is_some() {
        return;
    }
    for peer in &mut status.peers {
        peer.link_state = link_state(&peer.link);
        peer.said.is_calling =
            peer.said.call.as_ref().is_some_and(|it| it.starts_with("connected"));
    }
    for node in status.services.iter_mut().flat_map(|it| &mut it.nodes) {
        node.problem = node.obstacle.as_deref().map(service_problem);
    }
    let heard = status.peers.iter().filter(|it| it.votes() && it.heard).count();
    let role = if status.quorum.have > heard { MemberRole::Voter } else { MemberRole::Observer };
    status.member = Some(role.into());
    let refuses = status.room.as_ref().is_some_and(|it| it.refusal.is_some());
    status.vote_ready = Some(!status.storage_failed && !refuses && status.quiet_left_ms.is_none());
    status.watchdog_armed = status.watchdog.as_ref().is_some_and(|it| it.starts_with("armed"));
    // The earliest releases report no ranking.
    status.ranking.automatic |= status.ranking.policy.is_empty();
    let own = SelfReport { findings: super::disk(status, None), ..SelfReport::default() };
    let reports = SelfReports::from([(status.node.clone(), own)]);
    let summary = status.summary.take();
    super::assess(status, &reports, &[]);
    if let Some(summary) = summary
        && summary.level != SummaryLevel::Good
    {
        status.summary = Some(summary);
    }
}

/// The title for a problem that is stored or reported only as a sentence: a finding of release
/// 0.12 or older, a doubt about a node's identity, or an obstacle of the service runner. None if
/// the sentence has only one clause.
pub fn first_clause(sentence: &str) -> Option<String> {
    let ends = [": ", "; ", ", so "].into_iter().filter_map(|it| sentence.find(it));
    ends.min().map(|end| sentence[..end].to_owned())
}

fn link_state(link: &str) -> LinkState {
    if link == "connected" {
        return LinkState::Connected;
    }
    let known = LINK_STATES.iter().find(|(text, _)| link.contains(text));
    known.map(|(_, state)| *state).unwrap_or_default()
}

fn service_problem(obstacle: &str) -> ServiceProblem {
    let known = SERVICE_PROBLEMS.iter().find(|(text, _)| obstacle.starts_with(text));
    known.map_or(ServiceProblem::CannotRun, |(_, problem)| *problem)
}

//! Builds the parts of the status that describe a possible failover: the ranking of the successors,
//! and the obstacles.

use std::time::Duration;

use quorate_protocol::membership::{ClusterConfig, MemberRole, Policy, Unheard};
use quorate_protocol::outlook::NextStep;
use quorate_protocol::status::{FailoverBlocker, Ineligibility, LagLimit, RankedMember, Status};
use quorate_protocol::time::as_ms;
use quorate_settings::{duration, names};
use quorate_wire::control::{NextStepReport, RankReport, RankingReport};

use super::failback;

/// Returns the report about which nodes could become master, in the order in which this node ranks
/// them.
pub fn ranking(status: &Status, ranking: &[RankedMember]) -> RankingReport {
    let nodes = ranking.iter().enumerate().map(|(index, it)| rank_report(status, index, it));

    // Find out whether a failover is forbidden because the data of the possible successors lags too
    // far behind.
    let lag_blocker = status.blockers.iter().find(|blocker| {
        matches!(blocker, FailoverBlocker::DataBehind { limit: LagLimit::OnFailover, .. })
    });
    let risks = status.blockers.iter().filter(|it| is_risk(it));

    // The function `blocker` has a special wording for a cluster without a master. This report
    // never uses that wording, so always claim that there is a master.
    let has_master = true;

    RankingReport {
        policy: names::of_policy(status.policy).to_owned(),
        automatic: status.moves_by_itself,
        nodes: nodes.collect(),
        failback: status.failback.as_ref().map(failback),
        next_step: next_step(status),
        successor_within_lag: status.has_lag_limit.then(|| !status.blockers.iter().any(is_lag)),
        lag_blocker: lag_blocker.map(|it| blocker(it, has_master)),
        risks: risks.map(|it| blocker(it, has_master)).collect(),
    }
}

/// Returns the report about `ranked_member`, which has the zero-based `index` in the ranking.
fn rank_report(status: &Status, index: usize, ranked_member: &RankedMember) -> RankReport {
    // Without a majority, no member can become master.
    let can_elect = status.quorum_have >= status.quorum_need;
    let may_lead = can_elect && ranked_member.ineligibility.is_none();
    let rank = if may_lead { u32::try_from(index + 1).ok() } else { None };

    let reason = match ranked_member.ineligibility {
        Some(Ineligibility::Standby) if ranked_member.freshness.is_some() => {
            "on standby: only if no other node can, or has all its data".to_owned()
        }
        Some(ineligibility) => ineligibility_text(ineligibility).to_owned(),
        None if !can_elect => {
            let heard = names::count(status.quorum_have, "voter");
            format!("cannot be elected: {heard} reachable, {} needed", status.quorum_need)
        }
        None => compared_value(status.policy, ranked_member),
    };

    RankReport {
        id: ranked_member.id.to_string(),
        rank,
        able: ranked_member.ineligibility.is_none(),
        // A member that is on standby, is unhealthy or has recently stepped down still becomes
        // master if no other member can.
        last_resort: matches!(
            ranked_member.ineligibility,
            Some(Ineligibility::Standby | Ineligibility::Unhealthy | Ineligibility::HeldOff)
        ),
        lagging: ranked_member.is_lagging,
        reason,
        priority: ranked_member.priority,
        freshness: ranked_member.freshness,
        age_ms: u64::try_from(ranked_member.age.as_millis()).unwrap_or(u64::MAX),
    }
}

/// Describes the values by which the election `policy` ranks this member, such as its priority.
fn compared_value(policy: Policy, ranked_member: &RankedMember) -> String {
    let data = || {
        if let (Some(position), Some(fork)) = (ranked_member.freshness, ranked_member.forked_at) {
            return format!("data at {position}, which differs from the master's after {fork}");
        }
        let known = ranked_member.freshness.map(|freshness| format!("data at {freshness}"));
        known.unwrap_or_else(|| "data position unknown".to_owned())
    };

    let by_name = || match ranked_member.freshness {
        Some(_) => format!("{}, then by name", data()),
        None => "by name".to_owned(),
    };

    match policy {
        Policy::LowestId => by_name(),
        Policy::Priority => format!("priority {}, {}", ranked_member.priority, data()),
        Policy::Seniority => {
            let age = Duration::from_secs(ranked_member.age.as_secs());
            format!("up for {}, {}", duration::show(age), data())
        }
        Policy::Freshest => format!("{}, priority {}", data(), ranked_member.priority),
        Policy::Sticky if ranked_member.is_incumbent => "the most recent master".to_owned(),
        Policy::Sticky => by_name(),
    }
}

fn ineligibility_text(ineligibility: Ineligibility) -> &'static str {
    match ineligibility {
        Ineligibility::NeverLeads(MemberRole::Witness) => "a witness votes, but is never master",
        Ineligibility::NeverLeads(MemberRole::Observer | MemberRole::Voter) => {
            "an observer does not vote, and is never master"
        }
        Ineligibility::OutOfSync => "its data is not marked as complete with `in_sync: true`",
        Ineligibility::DataBehind => "its data is older than another node's by more than `max_lag`",
        Ineligibility::BehindLastMaster => "its data is too far behind the master's",
        Ineligibility::Standby => "on standby: only if no other node can",
        Ineligibility::NotHeard => "unreachable",
        Ineligibility::Unhealthy => "not eligible: only if no other node can",
        Ineligibility::HeldOff => {
            "held off: it stepped down (`quorate online` ends that), or is stopping"
        }
        Ineligibility::Unable => {
            "unable: it is stopping, its disk failed or was replaced, or its release is too old \
             for cluster.yaml"
        }
    }
}

/// Describes what the cluster will do next about a master whose services are failing.
fn next_step(status: &Status) -> Option<NextStepReport> {
    let master = &status.master.as_ref()?.id;
    let without_move = |message| NextStepReport { message, to: None, left_ms: None };

    Some(match status.next_step.as_ref()? {
        NextStep::Try { node, at } => NextStepReport {
            message: format!("quorate will try {node}"),
            to: Some(node.to_string()),
            left_ms: Some(as_ms(at.held_since(status.at))),
        },
        NextStep::TryAfterStart { node } => NextStepReport {
            message: format!("quorate will try {node} when a start on {master} has ended"),
            to: Some(node.to_string()),
            left_ms: None,
        },
        NextStep::AwaitNode => without_move(format!(
            "mastership stays on {master} until another node could do better, or until you \
             try one with quorate transfer NODE"
        )),
        NextStep::Stay => without_move(format!("mastership stays on {master} for now")),
    })
}

/// Returns a message for each obstacle to a failover. If `config` disables automatic failover, that
/// message comes first.
pub(super) fn failover_blockers(status: &Status, config: &ClusterConfig) -> Vec<String> {
    let mut messages = Vec::new();
    if !config.moves_by_itself() {
        let by = if config.maintenance.is_some() { "maintenance" } else { "auto_failover: false" };
        messages.push(format!("mastership moves only on request ({by})"));
    }

    let has_master = status.master.is_some();
    messages.extend(status.blockers.iter().map(|it| blocker(it, has_master)));
    messages
}

/// Describes one obstacle to a failover. `has_master` is whether the cluster currently has a
/// master.
fn blocker(blocker: &FailoverBlocker, has_master: bool) -> String {
    match blocker {
        FailoverBlocker::TooFewVoters { remaining, need } if !has_master => {
            let seen = names::count(*remaining, "voter");
            format!("only {seen} reachable, and {need} are needed")
        }
        FailoverBlocker::TooFewVoters { remaining: 1, need } => {
            format!("without the master only 1 voter remains reachable, and {need} are needed")
        }
        FailoverBlocker::TooFewVoters { remaining, need } => format!(
            "without the master only {remaining} voters remain reachable, and {need} are needed"
        ),
        FailoverBlocker::NotVoteReady(voter) => {
            format!("{voter} is stopping or may not vote yet")
        }
        FailoverBlocker::StorageFailed => {
            "this node's storage failed: repair the disk and restart it".to_owned()
        }
        FailoverBlocker::Withdrawn => "this node is inactive".to_owned(),
        FailoverBlocker::NobodyMayLead => "no other node can be master".to_owned(),
        FailoverBlocker::DataBehind { limit, master, freshest, lag } => {
            let lag = match lag {
                Some(lag) => format!("{freshest} is {lag} behind {master}"),
                None => format!("the position of {freshest} is unknown"),
            };
            match limit {
                LagLimit::MaxLag => format!("no successor is within max_lag: {lag}"),
                LagLimit::OnFailover => {
                    format!("no successor has recent enough data: {lag}")
                }
            }
        }
        FailoverBlocker::LagUnknown(master) => {
            format!("the lag of the successors is unknown: {master} reports no position")
        }
        FailoverBlocker::OnlyUnhealthy => "no other node is eligible".to_owned(),
        FailoverBlocker::Apart { without, unheard: Unheard { speaker, listener } } => {
            format!(
                "without {without} no master could be elected: {listener} receives nothing from \
                 {speaker}"
            )
        }
    }
}

/// Returns whether `blocker` means that no successor is known to have recent enough data: the data
/// lags too far behind, the lag is unknown, or there is no successor at all.
fn is_lag(blocker: &FailoverBlocker) -> bool {
    matches!(
        blocker,
        FailoverBlocker::DataBehind { .. }
            | FailoverBlocker::LagUnknown(_)
            | FailoverBlocker::NobodyMayLead
    )
}

/// Returns whether `blocker` is only a risk, which does not prevent the election of a new master.
fn is_risk(blocker: &FailoverBlocker) -> bool {
    matches!(
        blocker,
        FailoverBlocker::DataBehind { limit: LagLimit::MaxLag, .. }
            | FailoverBlocker::LagUnknown(_)
            | FailoverBlocker::OnlyUnhealthy
    )
}

//! Tracks which nodes have ever reached the target of a check. Only these nodes vote on it (M27).
//!
//! For example, a node outside the LAN sees every target inside the LAN as down. So does a node
//! outside the Docker network in which the target's name is defined. The failures of such
//! *outsiders* reveal nothing about the target.
//!
//! As long as no node has reached a target, all nodes vote, and the target is down.
//!
//! Any response counts as reaching the target, even an error page, and editing the check does not
//! take a node's vote away. Suppose that a broken proxy serves error pages to all nodes but one.
//! All nodes still vote, so the one successful node cannot declare the target up on its own.

use std::collections::BTreeMap;

use quorate_protocol::text::Name;
use quorate_protocol::time::LocalTime;

use crate::checks::incidents::Ballot;
use crate::checks::verdict::Evidence;
use crate::config::{CheckMode, CheckPolicy, MonitorConfig};
use crate::mutant::{MonitorRule, keeps};
use crate::observation::{ProbeOutcome, ProbeResult};
use crate::probing::reports::{NodeReport, ReportTable};
use crate::record::{Reach, Record, SubjectState};
use crate::time::Now;

/// Records which nodes have reached the target of each check. Returns, for each check, the nodes
/// that have no vote because they have never reached the target.
pub(crate) fn record_reached_targets(
    record: &mut Record,
    config: &MonitorConfig,
    table: &ReportTable,
    now: Now,
) -> BTreeMap<Name, Vec<Name>> {
    let mut outsiders = BTreeMap::new();
    for (name, check) in &config.checks {
        let Some(target) = target_of(check) else { continue };
        let state = record.state_mut(name, now.wall);
        let reports = table.of(name);

        // A stored outage may lack the list of the nodes that had reached the target (`reach`). Any
        // of them may have, so let all nodes vote.
        if state.reach.is_none() && state.is_failing {
            continue;
        }

        let reach = state.reach.get_or_insert_with(|| Reach { target, nodes: [].into() });
        // Even if an edit changes the check's target, keep the list of nodes that have reached it.
        // Only a mutation test, which disables `VotesLast`, clears the list.
        if reach.target != target && !keeps(MonitorRule::VotesLast) {
            reach.nodes = [].into();
        }
        reach.target = target;

        // Add the nodes that have now reached the target, and drop those that no longer probe it.
        let recorded = &mut reach.nodes;
        let reached = check.nodes.iter().filter(|node| {
            recorded.contains(node)
                || reports.iter().any(|it| it.node == **node && has_reached(&it.observation.result))
        });
        let has_changed = !reached.clone().eq(recorded.iter());
        if has_changed {
            *recorded = reached.cloned().collect();
        }

        // Collect the nodes that get no vote, because they have never reached a target that others
        // have reached. Consider only nodes that still send reports. The last report of any other
        // node may date from a time when the target was down for everyone.
        let current = reports.iter().filter(|report| table.is_reporting(&report.node, now.local));
        let nodes = current.filter(|report| is_outsider(state, check, report));
        let nodes: Vec<_> = nodes.map(|report| report.node.clone()).collect();
        if !nodes.is_empty() {
            outsiders.insert(name.clone(), nodes);
        }
    }
    outsiders
}

/// Returns whether `report` is a failure from a node that has never reached the target, although
/// other nodes have.
pub fn is_outsider(state: &SubjectState, check: &CheckPolicy, report: &NodeReport) -> bool {
    reached_by(state, check).is_some_and(|it| lacks_vote(it, &report.node, report.outcome()))
}

/// Returns the nodes whose failures the master would ignore if it received `results` for `check`.
/// `state` is `None` for a check that has not been saved yet.
pub fn outsiders_among<'a>(
    state: Option<&SubjectState>,
    check: &CheckPolicy,
    results: &'a [(Name, ProbeResult)],
) -> Vec<&'a Name> {
    if target_of(check).is_none() {
        return Vec::new();
    }

    let recorded = state.and_then(|it| reached_by(it, check)).unwrap_or_default();
    let reached = results.iter().filter(|(node, it)| recorded.contains(node) || has_reached(it));
    let reached: Vec<_> = reached.map(|(node, _)| node.clone()).collect();

    let outsiders = results.iter().filter(|(node, it)| lacks_vote(&reached, node, it.outcome));
    outsiders.map(|(node, _)| node).collect()
}

/// Returns whether the `outcome` on `node` is ignored, given the nodes that have `reached` the
/// target.
fn lacks_vote(reached: &[Name], node: &Name, outcome: ProbeOutcome) -> bool {
    outcome == ProbeOutcome::Down && !reached.is_empty() && !reached.contains(node)
}

/// Returns whether opening an outage must be postponed. This is the case if no node has reached the
/// target yet, but some node's first probe is still running and may succeed.
///
/// For example, only one node may be able to resolve the target's name. The other nodes then fail
/// before that node gets its response.
pub(crate) fn awaits_first_probe(
    state: &SubjectState,
    check: &CheckPolicy,
    Ballot { tally, reports, .. }: &Ballot<'_>,
    now: LocalTime,
) -> bool {
    let is_never_reached = reached_by(state, check).is_some_and(<[Name]>::is_empty);
    let may_another_node_succeed = tally.able > tally.down;

    // Wait at most for as long as a node can take to confirm a success.
    let wait_max = (check.timeout + check.confirm) * check.rises;
    let is_within_wait = reports.iter().all(|report| now.since(report.confirmed()) < wait_max);

    is_never_reached
        && may_another_node_succeed
        && is_within_wait
        && keeps(MonitorRule::FirstProbes)
}

/// Returns whether the verdict should wait for a probe by an *outsider*. An outsider is a node that
/// has never reached the target, and therefore has no vote. Each outsider must have probed once
/// since the last verdict, which was made at `decided`.
///
/// When a target comes up for the first time, one node reaches it before the others do. Without the
/// wait, that node would have the only vote.
pub(crate) fn awaits_outsider(
    evidence: &Evidence<'_>,
    name: &Name,
    check: &CheckPolicy,
    decided: LocalTime,
) -> bool {
    evidence.reports.of(name).iter().any(|report| {
        !evidence.has_vote(name, &report.node)
            && report.probed < decided
            && report.is_valid(check, evidence.now)
    })
}

/// Returns the nodes that have ever reached the target, or `None` if this is not tracked for
/// `check`.
fn reached_by<'a>(state: &'a SubjectState, check: &CheckPolicy) -> Option<&'a [Name]> {
    // Only a check with a shared target tracks the nodes that have reached it.
    target_of(check)?;
    let reach = state.reach.as_ref()?;
    Some(&reach.nodes)
}

/// Returns whether the target responded to a probe, even if only with an error.
fn has_reached(result: &ProbeResult) -> bool {
    let has_answer = result.has_answer && keeps(MonitorRule::AnyAnswer);
    result.outcome.is_up() || has_answer
}

/// Returns the hash of the target that all nodes of `check` probe. Returns `None` if the master
/// does not track which nodes have reached this check's target (M27).
fn target_of(check: &CheckPolicy) -> Option<u32> {
    let is_shared = check.mode == CheckMode::Majority && !check.is_paused;
    if is_shared && keeps(MonitorRule::NeverReached) { check.target } else { None }
}

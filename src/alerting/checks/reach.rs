//! Which nodes have ever reached the target of a check. The others have no vote on it (M27).
//!
//! A witness outside the LAN sees every target in the LAN down, and so does a node outside the
//! Docker network that has a name. Their failures say nothing about the target. As long as no node
//! has reached a target, all nodes vote, and the target is down. Any answer counts, even an error
//! page, and no edit takes a vote away: a node that bypasses a broken proxy must not decide alone.

use std::collections::BTreeMap;

use quorate_protocol::text::Name;
use quorate_protocol::time::LocalTime;

use crate::checks::incidents::Ballot;
use crate::checks::verdict::Evidence;
use crate::config::{CheckMode, CheckPolicy, MonitorConfig};
use crate::mutant::{MonitorRule, keeps};
use crate::observation::ProbeOutcome;
use crate::probing::reports::{NodeReport, ReportTable};
use crate::record::{Reach, Record, SubjectState};
use crate::time::Now;

/// Records the nodes that have reached each target. Returns the nodes without a vote, by check.
pub(crate) fn follow_reports(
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
        // An earlier release has opened this outage. Any of its nodes may have reached the target.
        if state.reach.is_none() && state.is_failing {
            continue;
        }
        let reach = state.reach.get_or_insert_with(|| Reach { target, nodes: [].into() });
        if reach.target != target && !keeps(MonitorRule::VotesLast) {
            reach.nodes = [].into();
        }
        reach.target = target;
        let known = &mut reach.nodes;
        let reached = check.nodes.iter().filter(|node| {
            known.contains(node) || reports.iter().any(|it| it.node == **node && has_reached(it))
        });
        if !reached.clone().eq(known.iter()) {
            *known = reached.cloned().collect();
        }
        // A silent node may have failed only while the target was down for all.
        let current = reports.iter().filter(|report| table.is_heard(&report.node, now.local));
        let nodes = current.filter(|report| is_outsider(state, check, report));
        let nodes: Vec<_> = nodes.map(|report| report.node.clone()).collect();
        if !nodes.is_empty() {
            outsiders.insert(name.clone(), nodes);
        }
    }
    outsiders
}

/// Whether `report` is the failure of a node that has never reached a target that others have.
pub fn is_outsider(state: &SubjectState, check: &CheckPolicy, report: &NodeReport) -> bool {
    report.outcome() == ProbeOutcome::Down
        && reached_by(state, check).is_some_and(|it| !it.is_empty() && !it.contains(&report.node))
}

/// Whether no node has reached the target yet, but a first probe that is still running may do so.
/// A name that does not resolve fails sooner than the one node that knows it gets its answer.
pub(crate) fn awaits_first_probe(
    state: &SubjectState,
    check: &CheckPolicy,
    Ballot { tally, reports, .. }: &Ballot<'_>,
    now: LocalTime,
) -> bool {
    let longest = (check.timeout + check.confirm) * check.rises;
    reached_by(state, check).is_some_and(<[Name]>::is_empty)
        && tally.able > tally.down
        && reports.iter().all(|report| now.since(report.confirmed()) < longest)
        && keeps(MonitorRule::FirstProbes)
}

/// Whether a node without a vote has not probed since the last decision. After the first recovery of
/// a target that node only lags behind, and the quickest node must not decide alone.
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

/// The nodes that have ever reached the target; none if that is not recorded for `check`.
fn reached_by<'a>(state: &'a SubjectState, check: &CheckPolicy) -> Option<&'a [Name]> {
    target_of(check)?;
    let reach = state.reach.as_ref()?;
    Some(&reach.nodes)
}

fn has_reached(report: &NodeReport) -> bool {
    let has_answer = report.observation.result.has_answer && keeps(MonitorRule::AnyAnswer);
    report.outcome().is_up() || has_answer
}

/// The hash of the target that the nodes of `check` share; none if M27 does not apply to `check`.
fn target_of(check: &CheckPolicy) -> Option<u32> {
    let is_shared = check.mode == CheckMode::Majority && !check.is_paused;
    if is_shared && keeps(MonitorRule::NeverReached) { check.target } else { None }
}

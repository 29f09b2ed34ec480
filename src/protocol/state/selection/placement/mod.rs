//! Placement decides when and where mastership moves automatically (R41, R176, R177, R200).
//!
//! A move interrupts every service. Therefore, as long as the services work, they are not moved to
//! a node with a known problem. A service that is down is tried on every node that might run it, at
//! growing intervals.
//!
//! When a workload (such as a service) is down on the master, `decide` applies this table to each
//! other node. *Age* is how long the outage had lasted when mastership last moved. A wait that
//! depends on the age is counted from that move.
//!
//! | state of the other node | wait before it gets mastership |
//! |---|---|
//! | its probes show that it is no better | forever |
//! | it is known to be better | none |
//! | it failed only before this outage | 20 s |
//! | it failed in this outage, but looks better again | age |
//! | it failed in this outage; no service or job runs on the master | age, but between 20 s and 2 minutes |
//! | it failed in this outage; a service or job runs on the master | 3 × age, but at least 5 minutes |
//!
//! Once any move is due, the services are interrupted anyway, so mastership goes to the node that
//! was tried least recently. A node that has restarted or received a new service file counts as
//! untried again, but only once per outage, and not if a service that works has failed there.
//!
//! The submodules provide the inputs:
//!
//! - `suitability` interprets what a node reports about itself, and ranks the nodes for handovers,
//!   elections and the status.
//! - `outages` holds the history of outages that this node has seen on the masters.
//! - `knowledge` collects the suitability and the history from the node's state.
//! - `shared_failures` decides whether a failure still counts against a node after the outage.

pub(crate) mod knowledge;
pub mod outages;
pub(crate) mod shared_failures;
pub(crate) mod suitability;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::time::Duration;

use crate::data::fitness::Suitability;
use crate::data::outlook::NextStep;
use crate::data::sorting::SortOn;
use crate::data::types::{Moment, NodeId};
use crate::mutant::{Mutation, Rule};
use outages::{Outage, OutageHistory, Workload};

/// How long a master keeps restarting a failed workload before it hands over to a node that is not
/// known to be better.
const TRY_AFTER: Duration = Duration::from_secs(20);
/// The longest wait between two moves that interrupt no service and no job.
const HARMLESS_WAIT_MAX: Duration = Duration::from_mins(2);
/// The minimum wait before a move interrupts working services in order to retry a node that has
/// already failed.
const HARMFUL_WAIT_MIN: Duration = Duration::from_mins(5);
/// The value of `failed_ago` in a `Prospect` for a node without a recorded failure. It makes that
/// node sort first.
const NEVER_FAILED: Duration = Duration::MAX;

/// The inputs to a placement decision, as the master sees them.
#[derive(Debug)]
pub(crate) struct Facts<'a> {
    pub(crate) now: Moment,
    pub(crate) master: &'a NodeId,
    /// The earliest time at which the master may hand over because of a failure.
    pub(crate) earliest: Moment,
    /// The workloads that are down on the master.
    pub(crate) down: BTreeSet<Workload>,
    /// The subset of `down` that justifies a move. It excludes services that have crashed only
    /// once, and services with `on_fail: alert`.
    pub(crate) to_repair: BTreeSet<Workload>,
    /// Whether a move would interrupt a service that works, or kill a job.
    pub(crate) is_move_harmful: bool,
    /// The workloads that are starting and have not timed out, each with the time at which its
    /// start began.
    pub(crate) starts: &'a BTreeMap<Workload, Moment>,
    /// Whether a service that failed earlier works again on the master, but has not yet run long
    /// enough to count as recovered (R252).
    pub(crate) is_on_trial: bool,
    /// Whether the master's service runner has been asked to exit.
    pub(crate) is_leaving: bool,
    pub(crate) history: &'a OutageHistory,
    /// The nodes that could take over now, the most suitable first. Nodes that are ruled out by
    /// standby, by the lag limit or by pending fencing are not listed (R36).
    pub(crate) candidates: Vec<Candidate>,
    /// The preferred candidate whose failback delay has elapsed, if there is one.
    pub(crate) failback: Option<NodeId>,
    pub(crate) mutation: &'a Mutation,
}

/// A node that could take over, with its known problems.
#[derive(Debug)]
pub(crate) struct Candidate {
    pub(crate) id: NodeId,
    pub(crate) suitability: Suitability,
}

/// The result of a placement decision.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Placement {
    /// The master stays for the moment. The value is what it plans to do next.
    Stay(NextStep),
    /// The master hands over to this preferred node.
    Failback(NodeId),
    /// The master stops its services, and then hands over to the first of these nodes that is still
    /// available.
    Move(Vec<Choice>),
}

/// A possible successor on which a workload that is down might work.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Choice {
    pub(crate) id: NodeId,
    pub(crate) prospect: Prospect,
    /// The workloads that the node's probes reported as failing when the node was chosen.
    pub(crate) ruled_out: BTreeSet<Workload>,
    /// When a move to this node is due.
    due: Moment,
    /// From this time on, the node may be chosen when a move to any node becomes due. This can be
    /// earlier than `due`, because such a move interrupts the services anyway.
    ///
    /// For example, A and B look healthy but fail as master, so a move between them is always due
    /// before the move to C. This field lets C be chosen all the same.
    eligible_from: Moment,
}

impl Choice {
    pub(crate) fn is_due(&self, now: Moment) -> bool {
        now.has_surely_reached(self.due)
    }
}

/// How promising a successor is, with the best variant first. Within a variant, the node whose last
/// failure is longest ago sorts first, which is why `failed_ago` is reversed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Prospect {
    /// Nothing that the node reports suggests that the move would fail.
    KnownBetter,
    /// A workload failed on the node in the past, but the node has not been tried in this outage.
    FirstTry { risks_working_service: bool, failed_ago: Reverse<Duration> },
    /// The node has already been tried in this outage.
    Retry { failed_ago: Reverse<Duration> },
}

/// Decides whether the master stays, fails back, or hands over to repair an outage.
pub(crate) fn decide(facts: &Facts<'_>) -> Placement {
    if facts.to_repair.is_empty() { decide_failback(facts) } else { decide_repair(facts) }
}

/// Decides whether a master that has nothing to repair fails back to the preferred node. The
/// failback waits while a service is starting, or has not yet run long enough after a failure to
/// count as recovered.
fn decide_failback(facts: &Facts<'_>) -> Placement {
    let is_settled = facts.starts.is_empty() && !facts.is_on_trial;
    match &facts.failback {
        Some(preferred) if is_settled => Placement::Failback(preferred.clone()),
        Some(_) | None => Placement::Stay(NextStep::Stay),
    }
}

/// Decides whether, when and where mastership moves to repair the workloads in `facts.to_repair`.
fn decide_repair(facts: &Facts<'_>) -> Placement {
    // Evaluate each candidate for each workload that needs repair.
    let mut choices = Vec::new();
    for candidate in &facts.candidates {
        for workload in &facts.to_repair {
            if let Some(option) = choice(facts, candidate, workload) {
                choices.push(option);
            }
        }
    }

    let Some(due) = choices.iter().map(|it| it.due).reduce(Moment::earliest) else {
        return Placement::Stay(NextStep::AwaitNode);
    };

    // Mastership moves at `due`, as soon as the move to any one candidate is due. The successor
    // need not be that candidate. It is the most promising of all candidates that are eligible by
    // then.
    let move_time = due.latest(facts.now);
    choices.retain(|it| move_time.has_surely_reached(it.eligible_from));
    choices.sort_on(|it| it.prospect);
    let Some(best) = choices.first() else { return Placement::Stay(NextStep::AwaitNode) };

    if !facts.now.has_surely_reached(due) {
        return Placement::Stay(NextStep::Try { node: best.id.clone(), at: due });
    }
    if interrupts_start(facts, best.prospect, due) {
        return Placement::Stay(NextStep::TryAfterStart { node: best.id.clone() });
    }

    Placement::Move(choices)
}

/// Determines when `candidate` should get mastership in order to repair `workload`, and how
/// promising that is. Returns `None` if the move cannot help, or would break a workload that works.
fn choice(facts: &Facts<'_>, candidate: &Candidate, workload: &Workload) -> Option<Choice> {
    let outage = facts.history.outage(workload)?;

    // The candidate's probes must pass for `workload`, and for every workload that works on the
    // master (R176).
    let ruled_out = candidate.suitability.ruled_out()?;
    let cannot_help = candidate.suitability.cannot_run(workload);
    if cannot_help && facts.mutation.keeps(Rule::StrictSubset) {
        return None;
    }
    if !ruled_out.is_subset(&facts.down) {
        return None;
    }

    // `at_risk` holds the workloads that work on the master, but have failed on the candidate.
    let failures = candidate.suitability.past_failures();
    let at_risk = &failures - &facts.down;

    let has_failed = failures.contains(workload) && facts.mutation.keeps(Rule::FailedRunsCount);
    let looks_better = at_risk.is_empty() && !has_failed;
    let last_failure = facts.history.last_failure_on(&candidate.id);
    let failed_ago = Reverse(last_failure.map_or(NEVER_FAILED, |at| facts.now.waited_since(at)));

    // A node that was tried in this outage is retried only after a wait (R200). The wait does not
    // apply if the master's service runner is exiting, because the services stop in any case.
    let is_retry = was_tried(facts, &candidate.id, outage.began)
        && !facts.is_leaving
        && facts.mutation.keeps(Rule::RepairsBackOff);

    let prospect = if is_retry {
        Prospect::Retry { failed_ago }
    } else if looks_better {
        Prospect::KnownBetter
    } else {
        Prospect::FirstTry { risks_working_service: !at_risk.is_empty(), failed_ago }
    };

    // `due` is when this candidate causes a move, and is postponed if it was already tried in this
    // outage. `eligible_from` is not postponed, so the candidate can still be chosen when another
    // node causes a move.
    let first_try = FirstTryTimes::of(facts, outage, looks_better);
    let eligible_from = first_try.eligible_from;
    let due = if is_retry {
        first_try.due.latest(retry_time(facts, &candidate.id, outage, looks_better)?)
    } else {
        first_try.due
    };

    Some(Choice { id: candidate.id.clone(), prospect, ruled_out, due, eligible_from })
}

/// The values of `Choice::due` and `Choice::eligible_from` for a node that has not been tried in
/// this outage yet.
struct FirstTryTimes {
    due: Moment,
    eligible_from: Moment,
}

impl FirstTryTimes {
    /// Computes when the candidate may take over. If it looks better than the master, it may do so
    /// at once. Otherwise the master first spends `TRY_AFTER` on restarting the workload locally
    /// (R177).
    fn of(facts: &Facts<'_>, outage: &Outage, looks_better: bool) -> Self {
        let at_once = facts.earliest.latest(outage.on_master_since);
        if looks_better {
            return Self { due: at_once, eligible_from: at_once };
        }

        // The master gets `TRY_AFTER` for local restarts. `due` counts that time from when the
        // workload was first seen down on the current master. `eligible_from` counts it from the
        // start of the outage.
        Self {
            due: at_once.latest(outage.on_master_since.after(TRY_AFTER)),
            eligible_from: at_once.latest(outage.began.after(TRY_AFTER)),
        }
    }
}

/// Returns when `node` may be tried again as master, after it has already been tried in `outage`
/// (R200).
///
/// `looks_better` is true if `node` reports no past failure of the workload being repaired, nor of
/// any workload that works on the current master.
fn retry_time(
    facts: &Facts<'_>,
    node: &NodeId,
    outage: &Outage,
    looks_better: bool,
) -> Option<Moment> {
    // `node` has already been a successor in this outage, and the outage continues. So either a
    // workload was seen down on `node` while it was master, or the handover to it was cancelled.
    let was_called_off = !facts.history.was_seen_failing(node, outage.began);
    let wait = if !facts.is_move_harmful {
        RetryWait::Harmless
    } else if looks_better || was_called_off {
        RetryWait::Promising
    } else {
        RetryWait::Harmful
    };

    // Choose when the wait for the next try on `node` starts. Normally that is the last move of
    // mastership to any node.
    //
    // If the handover to `node` was cancelled, the node has not had its turn, and later moves to
    // other nodes should not postpone it. So start the wait at the cancelled handover, which the
    // history records as a failure on `node`.
    let since = if was_called_off {
        facts.history.last_failure_on(node)?
    } else {
        facts.history.last_move(facts.master)?
    };
    Some(wait.end(outage, since))
}

/// Selects how long to wait before a node is tried again in the same outage, depending on what the
/// move puts at risk.
#[derive(Clone, Copy)]
enum RetryWait {
    /// No service works and no job runs on the master, so the move interrupts nothing.
    Harmless,
    /// The node is worth another try: its reports suggest that the workload would run there, or the
    /// last handover to it was cancelled before it could try.
    ///
    /// There is still a wait, to prevent rapid moves. A probe may pass on a follower and fail under
    /// a master's traffic, and the next handover may be cancelled too.
    Promising,
    /// The move would interrupt a working service or a job, and the node looks no better than
    /// before.
    Harmful,
}

impl RetryWait {
    /// Returns the end of a wait that began at `since`. The older the outage, the longer the wait.
    fn end(self, outage: &Outage, since: Moment) -> Moment {
        let age = outage.age_at(since);
        // `age` is how long the outage had lasted when the wait began. Waits that are proportional
        // to it grow exponentially. For example, with a wait of `age`, a try after 1 minute of
        // outage is followed by tries after 2, 4 and 8 minutes.
        let length = match self {
            Self::Harmless => age.min(HARMLESS_WAIT_MAX),
            Self::Promising => age,
            Self::Harmful => age.saturating_mul(3).max(HARMFUL_WAIT_MIN),
        };
        since.after(length)
    }
}

/// Returns whether `node` counts as already tried, because a workload has failed there after
/// `since`.
///
/// A failure does not count if the same workload later failed on the current master too, and has
/// recovered there. Its cause was then not specific to `node`.
fn was_tried(facts: &Facts<'_>, node: &NodeId, since: Moment) -> bool {
    let mut failed = facts.history.failed_since(node, since);
    failed.any(|it| facts.down.contains(it) || has_failed_only_on(facts, node, it, since))
}

/// Returns whether `workload` has failed on `node` after `since`, for a cause that may be specific
/// to that node. The workload currently works on the master.
///
/// Suppose that it failed first on `node`, and then on the master too. The cause then affected both
/// nodes and has since gone away, so the result is false.
fn has_failed_only_on(
    facts: &Facts<'_>,
    node: &NodeId,
    workload: &Workload,
    since: Moment,
) -> bool {
    let Some(failed_on_node) = facts.history.failure(node, workload) else { return false };
    let is_later_than_on_master = match facts.history.failure(facts.master, workload) {
        Some(failed_on_master) => failed_on_node.has_surely_reached(failed_on_master),
        None => true,
    };
    failed_on_node.has_surely_reached(since) && is_later_than_on_master
}

/// Returns whether the move must wait for a service that is still starting, such as a database in
/// recovery.
///
/// A start that began after the move became due is ignored. Otherwise repeated restarts could delay
/// the move forever.
fn interrupts_start(facts: &Facts<'_>, prospect: Prospect, due: Moment) -> bool {
    facts.starts.iter().any(|(workload, began)| {
        // If the starting workload is one that needs repair, the start is only another retry after
        // repeated failures. Do not wait for it if the successor is known to be better.
        let is_better_elsewhere =
            prospect == Prospect::KnownBetter && facts.to_repair.contains(workload);
        !is_better_elsewhere && !began.has_surely_reached(due)
    })
}

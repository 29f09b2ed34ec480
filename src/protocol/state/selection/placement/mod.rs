//! Where mastership goes when nobody has asked for a move (R41, R176, R177, R200).
//!
//! A move interrupts every service. So a service that works is not risked for a doubtful successor,
//! and a service that is down is tried on every node that might run it, less and less often.
//!
//! | the other node | gets mastership from a master on which a workload is down |
//! |---|---|
//! | its probes show that it is no better | never |
//! | is known to be better | at once |
//! | has failed only before this outage | after 20 s |
//! | has failed in this outage, and looks better again | at twice the outage's age at the last move |
//! | has failed in this outage, and no service or job runs here | the same, but within 20 s to 2 minutes |
//! | has failed in this outage, and a service or job runs here | at four times that age, and after 5 minutes |
//!
//! A move that is due interrupts the services anyway, and so goes to the least recently tried node.
//! Once in an outage, a node that has restarted or has got another service file counts as untried.
//!
//! `decide` is that table. `suitability` has what a node reports about itself, and the order
//! that follows from it for handovers, elections and the status. `outages` has what each node has
//! seen of the masters so far, and `knowledge` collects both from the state of a node.
//! `shared_failures` decides whether a failure still counts against a node after the outage.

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
use crate::data::types::{Moment, NodeId};
use crate::mutant::{Mutation, Rule};
use outages::{Outage, OutageHistory, Workload};

/// How long a master restarts a workload before a doubtful node is tried.
const TRY_AFTER: Duration = Duration::from_secs(20);
/// The longest wait between two moves that interrupt no service and no job.
const HARMLESS_WAIT_MAX: Duration = Duration::from_secs(120);
/// The shortest wait before working services are interrupted for a node that has already failed.
const HARMFUL_WAIT_MIN: Duration = Duration::from_secs(300);

/// What the master knows.
#[derive(Debug)]
pub(crate) struct Facts<'a> {
    pub(crate) now: Moment,
    pub(crate) master: &'a NodeId,
    /// The earliest time for a move away from a failure.
    pub(crate) earliest: Moment,
    /// What does not work on the master.
    pub(crate) down: BTreeSet<Workload>,
    /// The part of `down` that justifies a move: no first crash, and nothing with `on_fail: alert`.
    pub(crate) to_repair: BTreeSet<Workload>,
    /// Whether a move would interrupt a service that works, or kill a job.
    pub(crate) is_move_harmful: bool,
    /// When each start began that is still within its time limit.
    pub(crate) starts: &'a BTreeMap<Workload, Moment>,
    /// Whether a service has yet to outlive an earlier failure on the master (R252).
    pub(crate) is_on_trial: bool,
    /// Whether the master's service runner was told to exit.
    pub(crate) is_leaving: bool,
    pub(crate) history: &'a OutageHistory,
    /// The nodes that could take over now, the most suitable first. Standby, the lag limit and a
    /// pending fence have excluded the others (R36).
    pub(crate) candidates: Vec<Candidate>,
    /// The candidate whose failback delay is over.
    pub(crate) failback: Option<NodeId>,
    pub(crate) mutation: &'a Mutation,
}

#[derive(Debug)]
pub(crate) struct Candidate {
    pub(crate) id: NodeId,
    pub(crate) suitability: Suitability,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Placement {
    /// Mastership stays, until this step.
    Stay(NextStep),
    Failback(NodeId),
    /// Mastership moves to the first of these nodes that is still there after the stop.
    Move(Vec<Choice>),
}

/// A node that may repair an outage.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Choice {
    pub(crate) id: NodeId,
    pub(crate) prospect: Prospect,
    /// What its probes ruled out when it was chosen.
    pub(crate) ruled_out: BTreeSet<Workload>,
    /// When a move to this node is due.
    due: Moment,
    /// From when on it may take a move that is due for another node. Otherwise two nodes that only
    /// look better could take turns for ever, and keep postponing a third.
    turn: Moment,
}

impl Choice {
    pub(crate) fn is_due(&self, now: Moment) -> bool {
        now.has_surely_reached(self.due)
    }
}

/// Why a node is chosen, the best reason first. `failed_ago` puts the least recently tried first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Prospect {
    KnownBetter,
    FirstTry { risks_working_service: bool, failed_ago: Reverse<Duration> },
    Retry { failed_ago: Reverse<Duration> },
}

pub(crate) fn decide(facts: &Facts<'_>) -> Placement {
    if facts.to_repair.is_empty() {
        let is_settled = facts.starts.is_empty() && !facts.is_on_trial;
        return match &facts.failback {
            Some(preferred) if is_settled => Placement::Failback(preferred.clone()),
            Some(_) | None => Placement::Stay(NextStep::Stay),
        };
    }

    let mut choices = Vec::new();
    for candidate in &facts.candidates {
        choices.extend(facts.to_repair.iter().filter_map(|it| choice(facts, candidate, it)));
    }
    let Some(due) = choices.iter().map(|it| it.due).reduce(Moment::earliest) else {
        return Placement::Stay(NextStep::AwaitNode);
    };
    choices.retain(|it| due.latest(facts.now).has_surely_reached(it.turn));
    choices.sort_by_key(|it| it.prospect);
    let Some(best) = choices.first() else { return Placement::Stay(NextStep::AwaitNode) };
    if !facts.now.has_surely_reached(due) {
        return Placement::Stay(NextStep::Try { node: best.id.clone(), at: due });
    }
    if interrupts_start(facts, best.prospect, due) {
        return Placement::Stay(NextStep::TryAfterStart { node: best.id.clone() });
    }
    Placement::Move(choices)
}

/// When and why `candidate` gets mastership for the sake of `workload`; `None` if it never does.
fn choice(facts: &Facts<'_>, candidate: &Candidate, workload: &Workload) -> Option<Choice> {
    let outage = facts.history.outage(workload)?;
    let ruled_out = candidate.suitability.ruled_out()?;
    let cannot_help = candidate.suitability.cannot_run(workload);
    if cannot_help && facts.mutation.keeps(Rule::StrictSubset) {
        return None;
    }
    if !ruled_out.is_subset(&facts.down) {
        return None;
    }
    let failures = candidate.suitability.past_failures();
    let at_risk = &failures - &facts.down;

    let has_failed = failures.contains(workload) && facts.mutation.keeps(Rule::FailedRunsCount);
    let looks_better = at_risk.is_empty() && !has_failed;
    let last_failure = facts.history.last_failure_on(&candidate.id);
    let was_tried = was_tried(facts, &candidate.id, outage.began)
        && !facts.is_leaving
        && facts.mutation.keeps(Rule::RepairsBackOff);
    let failed_ago = Reverse(last_failure.map_or(Duration::MAX, |at| facts.now.waited_since(at)));

    let mut due = facts.earliest.latest(outage.on_master_since);
    let mut turn = due;
    if !looks_better {
        due = due.latest(outage.on_master_since.after(TRY_AFTER));
        turn = turn.latest(outage.began.after(TRY_AFTER));
    }
    let prospect = if was_tried {
        let was_called_off = !facts.history.was_seen_failing(&candidate.id, outage.began);
        let wait = if !facts.is_move_harmful {
            RetryWait::Harmless
        } else if looks_better || was_called_off {
            RetryWait::Promising
        } else {
            RetryWait::Harmful
        };
        // The tries of other nodes do not postpone one that has not had its chance yet.
        let since =
            if was_called_off { last_failure } else { facts.history.last_move(facts.master) };
        due = due.latest(wait.end(outage, since?));
        Prospect::Retry { failed_ago }
    } else if looks_better {
        Prospect::KnownBetter
    } else {
        Prospect::FirstTry { risks_working_service: !at_risk.is_empty(), failed_ago }
    };
    Some(Choice { id: candidate.id.clone(), prospect, ruled_out, due, turn })
}

/// The wait before a node is tried again in the same outage, by what the move puts at risk.
#[derive(Clone, Copy)]
enum RetryWait {
    /// No service works and no job runs on the master, so the move interrupts nothing.
    Harmless,
    /// The node looks better again, or its handover was called off. But a probe may fail on
    /// whichever node has the traffic, and the next handover may be called off too.
    Promising,
    /// The move interrupts a working service or a job for a node that looks no better.
    Harmful,
}

impl RetryWait {
    /// The end of a wait that began at `since`. It grows with the age of the outage.
    fn end(self, outage: &Outage, since: Moment) -> Moment {
        let age = outage.age_at(since);
        let length = match self {
            Self::Harmless => age.min(HARMLESS_WAIT_MAX),
            Self::Promising => age,
            Self::Harmful => age.saturating_mul(3).max(HARMFUL_WAIT_MIN),
        };
        since.after(length)
    }
}

/// Whether something has failed on `node` after `since`, other than by a common cause that is over.
fn was_tried(facts: &Facts<'_>, node: &NodeId, since: Moment) -> bool {
    let mut failed = facts.history.failed_since(node, since);
    failed.any(|it| facts.down.contains(it) || has_broken(facts, node, it, since))
}

/// Whether `workload`, which works on the master, has failed on `node` after `since`. If it has
/// failed on the master after that too, the cause was common to both, and is over.
fn has_broken(facts: &Facts<'_>, node: &NodeId, workload: &Workload, since: Moment) -> bool {
    let Some(there) = facts.history.failure(node, workload) else { return false };
    let here = facts.history.failure(facts.master, workload);
    there.has_surely_reached(since) && here.is_none_or(|here| there.has_surely_reached(here))
}

/// Whether a start has to end first, such as the recovery of a database. One that began when the
/// move was already due does not count, or restarts could delay the move for ever.
fn interrupts_start(facts: &Facts<'_>, prospect: Prospect, due: Moment) -> bool {
    facts.starts.iter().any(|(workload, began)| {
        let is_better_elsewhere =
            prospect == Prospect::KnownBetter && facts.to_repair.contains(workload);
        !is_better_elsewhere && !began.has_surely_reached(due)
    })
}

//! The deliberately wrong code of the mutants. Only tests compile this file.
//!
//! The parameter `correct` is the protocol's own result. While its rule is enabled, a function
//! returns that result unchanged. A function without that parameter then does nothing, and returns
//! `false` or `None`.

use core::time::Duration;

use super::{Mutation, Rule};
use crate::data::durable::Document;
use crate::data::edit::{EditOutcome, Rejection};
use crate::data::message::{AppendAck, Message, VoteRefusal, VoteRequest};
use crate::data::types::{Moment, NodeId, Term};
use crate::identity::founding::Lineage;
use crate::roles::edit_check::{self, MasterContext};
use crate::roles::lease_renewal::LeaseRenewal;
use crate::state::activity::Activity;
use crate::state::lease::Promise;
use crate::state::node_state::NodeState;
use crate::state::register::Relation;
use crate::state::vote::VoteContext;

// ---- the lease -----------------------------------------------------------------------------------

pub(crate) fn support_end(
    state: &NodeState,
    sent_at: Moment,
    promise: Duration,
    now: Moment,
    correct: Moment,
) -> Moment {
    let timing = state.timing();
    match broken_rule(state) {
        Some(Rule::LeaseNamedByHeartbeat) => sent_at.after(timing.lease_length(state.dead_after())),
        Some(Rule::LeaseFromSend) => now.after(timing.lease_length(promise)),
        Some(Rule::DriftMargin) => sent_at.after(promise),
        _ => correct,
    }
}

pub(crate) fn acting_until(
    renewal: &LeaseRenewal,
    state: &NodeState,
    correct: Option<Moment>,
) -> Option<Moment> {
    const HOUR: Duration = Duration::from_hours(1);

    match broken_rule(state) {
        Some(Rule::StopBeforeExpiry) => Some(renewal.last_sent_at()?.after(HOUR)),
        Some(Rule::StopBudget) => renewal.lease_end(state),
        _ => correct,
    }
}

pub(crate) fn is_over(state: &NodeState, end: Moment, now: Moment, correct: bool) -> bool {
    if state.keeps(Rule::LeaseByFasterClock) { correct } else { now.has_surely_reached(end) }
}

pub(crate) fn lease_end_after_edit(
    renewal: &LeaseRenewal,
    state: &NodeState,
    correct: Option<Moment>,
) -> Option<Moment> {
    if state.keeps(Rule::LeaseOfPresentVoters) { correct } else { renewal.lease_end(state) }
}

/// The mutant never moves the deadline of its processes to an earlier time.
pub(crate) fn extended_until(state: &NodeState, correct: Moment) -> Moment {
    if let Activity::Acting { until: old, .. } = state.safety.activity
        && correct.latest(old) != correct
        && !state.keeps(Rule::LeaseOfPresentVoters)
    {
        return old;
    }
    correct
}

// ---- promises and votes --------------------------------------------------------------------------

pub(crate) fn promise_length(state: &NodeState, correct: Duration) -> Duration {
    if state.keeps(Rule::LeaseNamedByHeartbeat) { correct } else { state.dead_after() }
}

pub(crate) fn binding_promise<'a>(
    state: &NodeState,
    now: Moment,
    correct: Option<&'a Promise>,
) -> Option<&'a Promise> {
    match broken_rule(state) {
        Some(Rule::PromiseOutlivesTerm) => correct.filter(|it| it.term == state.term()),
        Some(Rule::PromiseBySlowerClock) => correct.filter(|it| !now.may_have_reached(it.until)),
        _ => correct,
    }
}

pub(crate) fn quiet_until(state: &NodeState, correct: Moment) -> Moment {
    if state.keeps(Rule::HighWater) { correct } else { state.started.after(state.dead_after()) }
}

/// The mutant forgets its promise if the candidate is the successor in a handover.
pub(crate) fn free_to_vote(
    mutation: &Mutation,
    request: &VoteRequest,
    correct: Result<(), VoteRefusal>,
) -> Result<(), VoteRefusal> {
    let is_promised = matches!(correct, Err(VoteRefusal::Promised { .. }));
    if is_promised && request.release.is_some() && !mutation.keeps(Rule::HandoverBound) {
        return Ok(());
    }
    correct
}

pub(crate) fn relation_in_vote(mutation: &Mutation, correct: Relation) -> Relation {
    match (mutation.broken, correct) {
        (Some(Rule::PositionCheck), Relation::Older)
        | (Some(Rule::SameDocument), Relation::Conflict) => Relation::Same,
        _ => correct,
    }
}

pub(crate) fn on_refused_vote(state: &mut NodeState, request: &VoteRequest) {
    if !state.keeps(Rule::RefusedTerm) {
        state.safety.disk_state.adopt_term(request.term);
    }
}

pub(crate) fn may_stand(
    state: &NodeState,
    now: Moment,
    correct: Result<(), VoteRefusal>,
) -> Result<(), VoteRefusal> {
    match broken_rule(state) {
        Some(Rule::OwnPromiseBinds) => Ok(()),
        Some(Rule::OwnChildrenBind) => {
            VoteContext { is_stopping: false, ..state.vote_context(now, None) }.may_stand(&state.me)
        }
        _ => correct,
    }
}

pub(crate) fn highest_term(state: &NodeState, correct: Term) -> Term {
    if state.keeps(Rule::TermAboveNamed) { correct } else { state.term() }
}

pub(crate) fn ignores_uncommitted_maintenance(state: &NodeState) -> bool {
    state.durable().committed.config.moves_by_itself() && !state.keeps(Rule::AcceptedMaintenance)
}

// ---- the disk and the document -------------------------------------------------------------------

pub(crate) fn on_refused_write(state: &mut NodeState) {
    if !state.keeps(Rule::RefusedRecord) {
        let sequence = state.durable().sequence;
        state.effects.mail.extend(state.safety.disk_state.persisted(sequence));
    }
}

/// These mutants write illegal records. The simulator's oracles must detect them without the help
/// of the protocol's own assertion.
pub(crate) fn is_legal_record(mutation: &Mutation, correct: bool) -> bool {
    match mutation.broken {
        Some(Rule::FetchTerm | Rule::NewerDocument | Rule::OneVotePerTerm) => true,
        _ => correct,
    }
}

pub(crate) fn relation_in_append(state: &NodeState, correct: Relation) -> Relation {
    if correct == Relation::Older && !state.keeps(Rule::NewerDocument) {
        return Relation::Newer;
    }
    correct
}

/// The mutant sends `ack` before the document is on disk, and returns `true`.
pub(crate) fn acknowledge_early(state: &mut NodeState, to: &NodeId, ack: &Message) -> bool {
    if state.keeps(Rule::DurableAck) {
        return false;
    }
    state.send(to, ack.clone());
    true
}

pub(crate) fn skips_restamp(state: &NodeState) -> bool {
    !state.keeps(Rule::Restamp)
}

/// The mutant takes every acknowledgement for one of its current document.
pub(crate) fn counted_ack(state: &NodeState, term: Term, correct: &AppendAck) -> AppendAck {
    if state.keeps(Rule::ExactCopy) {
        return correct.clone();
    }
    let Document { position, hash, .. } = state.durable().accepted;
    AppendAck { term, position, hash, storage: correct.storage }
}

/// The mutant decides on an edit although it is not ready for one. It skips the checks of the lease
/// and of the members, which would reject nearly every such edit.
pub(crate) fn decide_early_edit(
    master_context: &MasterContext<'_>,
    state: &NodeState,
    revision: u64,
    edited: &Document,
) -> Option<Result<Document, Rejection>> {
    let is_ready = edit_check::check_readiness(master_context, state).is_ok();
    if is_ready || master_context.is_ending || state.keeps(Rule::EditAfterOwnCommit) {
        return None;
    }

    let decide = || {
        edit_check::check_content(state, revision, edited)?;
        edit_check::check_round_trip(master_context, state, &edited.config)?;
        edit_check::next_version(master_context, state, edited)
    };
    Some(decide())
}

pub(crate) fn recalled_outcome(
    state: &NodeState,
    correct: Option<EditOutcome>,
) -> Option<EditOutcome> {
    if state.keeps(Rule::EditOnce) { correct } else { None }
}

impl Mutation {
    /// Like `Lineage::of`, but the mutant's hash also covers the attachment.
    pub(crate) fn lineage(&self, document: &Document) -> Lineage {
        let correct = Lineage::of(document);
        if self.keeps(Rule::FoundingByText) {
            return correct;
        }
        Lineage { hash: document.hash, ..correct }
    }
}

// ---- the end of a mastership ---------------------------------------------------------------------

pub(crate) fn drain_until(state: &NodeState, needed_until: Moment, correct: Moment) -> Moment {
    if state.keeps(Rule::DrainWithinLease) { correct } else { needed_until }
}

pub(crate) fn never_kills_early(state: &NodeState) -> bool {
    !state.keeps(Rule::FaultEndsSoon)
}

/// The mutant lets itself act again in the term that it has released, and returns `true`.
pub(crate) fn resume_after_release(state: &NodeState, has_acted: &mut bool) -> bool {
    if state.keeps(Rule::FinalRelease) {
        return false;
    }
    *has_acted = false;
    true
}

/// Returns the filter with which the mutant forgets the unfenced masters of the terms before
/// `last`.
pub(crate) fn holder_filter(
    mutation: &Mutation,
    last: Term,
) -> Option<impl Fn(&NodeId, Term) -> bool> {
    if mutation.keeps(Rule::FenceOutlivesWinner) {
        return None;
    }
    Some(move |_: &NodeId, term| term >= last)
}

pub(crate) fn ignores_unfinished_stops(mutation: &Mutation) -> bool {
    !mutation.keeps(Rule::UnfinishedStop)
}

// ---- the choice of the best node -----------------------------------------------------------------

pub(crate) fn estimated_position(state: &NodeState, reported: u64, correct: u64) -> u64 {
    if state.keeps(Rule::LagOfEqualAge) { correct } else { reported }
}

pub(crate) fn refuses_unfit_successor(state: &NodeState, target: &NodeId) -> bool {
    state.suitability(target).unfitness.is_some() && !state.keeps(Rule::FewerFailuresLead)
}

pub(crate) fn ignores_severity(state: &NodeState) -> bool {
    !state.keeps(Rule::RankByFitness)
}

pub(crate) fn ignores_doubts(state: &NodeState) -> bool {
    !state.keeps(Rule::DoubtsCount)
}

pub(crate) fn ignores_failed_failbacks(state: &NodeState) -> bool {
    !state.keeps(Rule::FailedFailbackCounts)
}

fn broken_rule(state: &NodeState) -> Option<Rule> {
    state.safety.disk_state.mutation.broken
}

/// Without `FloorBars`, the master's position has no floor.
pub(crate) fn forget_floor(state: &mut NodeState) {
    if !state.keeps(Rule::FloorBars)
        && let Some(known) = &mut state.last_master.known
    {
        known.floor = None;
    }
}

//! Handover (Raft: leadership transfer): whether a node can take over, and which one is best.
//!
//! A refusal costs nothing, because nothing has been stopped (R36).
//!
//! The replies of the last two heartbeats show which nodes could take over, but one may have
//! stopped since. So a handover is only planned at first, and every peer is asked once more.
//! Nothing is stopped before the successor, and enough voters to elect it, have replied. A node
//! that does not reply is excluded two heartbeats after its last reply, so no plan waits longer
//! than that.

use alloc::vec::Vec;
use core::time::Duration;

use crate::data::effects::StopReason;
use crate::data::message::HandoverRefusal;
use crate::data::outlook::NextStep;
use crate::data::types::{Moment, NodeId};
use crate::mutant::Rule;
use crate::roles::edit_tracker::EditOrigin;
use crate::roles::replication::Replication;
use crate::state::lease::Lease;
use crate::state::node_state::NodeState;
use crate::state::selection::eligibility::Resort;
use crate::state::selection::placement::outages::Workload;
use crate::state::selection::placement::{self, Choice, Placement};

/// A planned handover, which waits for another reply of its successor. Nothing has been stopped
/// yet.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Plan {
    /// The successor, or `None` for the best node.
    pub(crate) to: Option<NodeId>,
    /// The nodes that the placement has chosen, or `None` for any node that is no worse.
    pub(crate) choices: Option<Vec<Choice>>,
    pub(crate) reason: StopReason,
    /// Whether an operator wants this successor even if its data is behind.
    pub(crate) is_forced: bool,
    /// Whether it may be a second try that is due only because no job runs (R200).
    pub(crate) assumes_no_job: bool,
    /// How long this node does not stand afterwards, unless no other node can lead.
    pub(crate) hold_off: Option<Duration>,
    /// Who is told whether it begins, or `None` if the master itself planned it.
    pub(crate) asker: Option<EditOrigin>,
    /// Only replies to heartbeats sent at this time or later count.
    pub(crate) since: Moment,
}

impl Plan {
    /// A handover that the master itself plans, at the time of a heartbeat.
    pub(crate) fn unasked(to: Option<NodeId>, reason: StopReason, now: Moment) -> Self {
        Self {
            to,
            choices: None,
            reason,
            is_forced: false,
            assumes_no_job: false,
            hold_off: None,
            asker: None,
            since: now,
        }
    }

    /// A handover that `asker` requests.
    pub(crate) fn asked(
        asker: EditOrigin,
        to: Option<NodeId>,
        reason: StopReason,
        now: Moment,
    ) -> Self {
        Self { asker: Some(asker), ..Self::unasked(to, reason, now) }
    }

    /// Whether nothing is stopped before there are new samples of the data (R97). A master that
    /// ends in any case compares only afterwards.
    pub(crate) fn needs_samples(&self, voter: &NodeState) -> bool {
        !self.is_forced && !voter.is_leaving && lag_limit(voter, &self.reason).is_some()
    }

    /// Whether a job runs that cancels this plan. A failback waits for the end of the job (R180). A
    /// second try is decided again, now that it would kill the job (R200).
    pub(crate) fn yields_to_job(&self, voter: &NodeState) -> bool {
        let is_failback =
            self.reason == StopReason::Failback && voter.keeps(Rule::FailbackAwaitsJobs);
        voter.runs_job && (is_failback || self.assumes_no_job)
    }

    /// Whether it was requested so recently that the next replies may remove the obstacle. Scripts
    /// request a transfer right after the command that makes it possible.
    pub(crate) fn is_young(&self, voter: &NodeState, now: Moment) -> bool {
        let until = self.since.after(voter.timing().reply_time() * 2);
        self.asker.is_some() && !now.has_surely_reached(until)
    }
}

/// What becomes of a planned handover.
pub(crate) enum PlanVerdict {
    /// Replies or samples are missing, or the next replies may remove an obstacle.
    Wait,
    /// The handover to this successor begins.
    Begin(NodeId),
    Refuse(HandoverRefusal),
}

/// The state of a master that looks for a successor.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HandoverCheck<'a> {
    pub(crate) voter: &'a NodeState,
    pub(crate) lease: &'a Lease,
    pub(crate) replication: &'a Replication,
    pub(crate) now: Moment,
}

impl HandoverCheck<'_> {
    /// Checks every precondition of R36 for `target`, by replies younger than two heartbeats.
    pub(crate) fn check(&self, target: &NodeId) -> Result<(), HandoverRefusal> {
        self.check_within(target, self.voter.lag_limit())?;
        self.check_fence(target)
    }

    /// A node without a `fence` hook would act beside a former master that is not fenced (R95), or
    /// wait for one that has not cleaned up (R222).
    pub(crate) fn check_fence(&self, target: &NodeId) -> Result<(), HandoverRefusal> {
        let voter = self.voter;
        let is_due = voter.awaits_fence || voter.hears_holder_beside(target, self.now);
        if is_due && !voter.is_fenced_by(target) && voter.keeps(Rule::SuccessorFences) {
            return Err(HandoverRefusal::NoFence);
        }
        Ok(())
    }

    /// The same as `check` for the successor that `plan` names. Its data has to be as new as this
    /// node's, up to `max_lag`, unless the operator insists (R72). A transfer tries a failed run
    /// again (R177).
    fn check_named(&self, target: &NodeId, plan: &Plan) -> Result<(), HandoverRefusal> {
        let max_lag = if plan.is_forced { None } else { lag_limit(self.voter, &plan.reason) };
        if plan.reason == StopReason::HolderLeads {
            return self.check_holder(target, max_lag);
        }
        // Without a master, no `backup` step runs or fails. So the reply may have a new doubt (R41).
        if plan.reason == StopReason::Failback && !self.voter.suitability(target).is_beyond_doubt()
        {
            return Err(HandoverRefusal::Unhealthy);
        }
        let is_retry = plan.reason.moves_by_hand() && self.voter.may_retry_on(target);
        match self.check_within(target, max_lag) {
            Err(HandoverRefusal::Unhealthy) if is_retry => self.check_fit(target)?,
            verdict => verdict?,
        }
        if plan.is_forced { Ok(()) } else { self.check_fence(target) }
    }

    /// A holder whose stop has failed leads however unfit it is (R221).
    fn check_holder(&self, target: &NodeId, max_lag: Option<u64>) -> Result<(), HandoverRefusal> {
        if self.voter.is_exiting(target) {
            return Err(HandoverRefusal::HeldOff);
        }
        match self.check_within(target, max_lag) {
            Err(
                HandoverRefusal::Standby | HandoverRefusal::Unhealthy | HandoverRefusal::HeldOff,
            ) => Ok(()),
            verdict => verdict,
        }
    }

    /// Checks the preconditions of R36 apart from the fence, with `max_lag` as the limit for data.
    pub(crate) fn check_within(
        &self,
        target: &NodeId,
        max_lag: Option<u64>,
    ) -> Result<(), HandoverRefusal> {
        let voter = self.voter;
        if *target == voter.me {
            return Err(HandoverRefusal::AlreadyMaster);
        }
        let members = voter.members();
        let Some(member) = members.find(target).filter(|member| member.may_lead()) else {
            return Err(HandoverRefusal::NotElectable);
        };
        if !self.is_fresh(target) {
            return Err(HandoverRefusal::NotFresh);
        }
        let presence = match voter.peers.get(target) {
            Some(peer) => &peer.presence,
            None => return Err(HandoverRefusal::NotFresh),
        };
        let has_document = presence.position == voter.durable().committed.position
            || self.replication.is_held_by(target);
        if !has_document {
            return Err(HandoverRefusal::Behind);
        }
        if !presence.is_vote_ready {
            return Err(HandoverRefusal::NotReady);
        }
        let reached =
            members.voters().filter(|it| it.id == *target || presence.hears.contains(&it.id));
        if reached.count() < members.majority() {
            return Err(HandoverRefusal::SeesNoMajority);
        }
        if self.vote_ready(target, |id| self.is_fresh(id)) < members.majority() {
            return Err(HandoverRefusal::TooFewVoters);
        }
        voter.check_successor_data(target, max_lag, self.now)?;
        // This check comes last: a node that fails only here could lead if no other can.
        if voter.loses_nothing_to(presence) {
            return self.check_fit(target);
        }
        refusal_of(Resort::of(member, presence.is_healthy, presence.is_electable))
    }

    /// The same as `check_within`, but leaves failing services, hooks and programs to the placement.
    pub(crate) fn check_apart_from_failures(
        &self,
        target: &NodeId,
        max_lag: Option<u64>,
    ) -> Result<(), HandoverRefusal> {
        let suitability = self.voter.suitability(target);
        let mut verdict = self.check_within(target, max_lag);
        if suitability.unfitness.is_some() && !self.voter.keeps(Rule::FewerFailuresLead) {
            return Err(HandoverRefusal::Unhealthy);
        }
        if verdict == Err(HandoverRefusal::Unhealthy) && suitability.ruled_out().is_some() {
            verdict = self.check_fit(target);
        }
        if verdict == Err(HandoverRefusal::HeldOff) && suitability.has_given_up() {
            return Ok(());
        }
        verdict
    }

    /// What keeps the unfit `target` from leading, apart from its services.
    fn check_fit(&self, target: &NodeId) -> Result<(), HandoverRefusal> {
        let member = self.voter.members().find(target).ok_or(HandoverRefusal::NotElectable)?;
        let outlook = self.voter.peers.get(target).and_then(|it| it.presence.outlook.as_ref());
        let is_electable = outlook.is_none_or(|it| it.hold_off.is_none());
        refusal_of(Resort::of(member, true, is_electable))
    }

    /// Decides `plan` by the replies that have arrived since it was made.
    pub(crate) fn decide(&self, plan: &Plan) -> PlanVerdict {
        let awaits_samples =
            plan.needs_samples(self.voter) && !self.voter.is_surveyed(plan.since, self.now);
        let why = match self.successor_for(plan) {
            Ok(id) if awaits_samples || !self.have_answered(&id, plan.since) => {
                return PlanVerdict::Wait;
            }
            Ok(id) => return PlanVerdict::Begin(id),
            Err(why) => why,
        };
        let may_depend_on_data =
            matches!(why, HandoverRefusal::DataBehind { .. } | HandoverRefusal::TooFewVoters);
        if may_depend_on_data && awaits_samples {
            return PlanVerdict::Wait;
        }
        if may_pass(&why) && plan.is_young(self.voter, self.now) {
            return PlanVerdict::Wait;
        }
        if why == HandoverRefusal::TooFewVoters && plan.to.is_none() {
            return PlanVerdict::Refuse(self.obstacle());
        }
        PlanVerdict::Refuse(why)
    }

    /// The successor for `plan` by the last known state of the peers.
    fn successor_for(&self, plan: &Plan) -> Result<NodeId, HandoverRefusal> {
        let is_plain_transfer = plan.reason == StopReason::TransferAsked && !plan.is_forced;
        if is_plain_transfer
            && self.voter.awaits_fence
            && self.voter.keeps(Rule::TransferAwaitsFence)
        {
            return Err(HandoverRefusal::NoFence);
        }
        if let Some(named) = &plan.to {
            self.check_named(named, plan)?;
            return Ok(named.clone());
        }
        if let Some(best) = self.best_for(plan) {
            return Ok(best);
        }
        if self.first_refused_for(&HandoverRefusal::NoFence).is_some() {
            return Err(HandoverRefusal::NoFence);
        }
        Err(HandoverRefusal::TooFewVoters)
    }

    /// Why no node can take over: the reason of the one that comes closest.
    fn obstacle(&self) -> HandoverRefusal {
        let closest = self
            .last_resort()
            .or_else(|| self.first(|verdict| *verdict != Err(HandoverRefusal::NotElectable)));
        match closest.map(|id| self.check(&id)) {
            Some(Err(why)) => why,
            Some(Ok(())) | None => HandoverRefusal::NotElectable,
        }
    }

    /// Whether `target`, and enough of the nodes that could vote for it, replied to a heartbeat
    /// sent at `since` or later.
    fn have_answered(&self, target: &NodeId, since: Moment) -> bool {
        self.has_answered(target, since)
            && self.vote_ready(target, |id| self.has_answered(id, since))
                >= self.voter.members().majority()
    }

    fn has_answered(&self, id: &NodeId, since: Moment) -> bool {
        self.lease.of(id).is_some_and(|support| support.sent.has_surely_reached(since))
    }

    /// The best node that could take over now.
    pub(crate) fn best(&self) -> Option<NodeId> {
        self.first(Result::is_ok)
    }

    /// The best node for `plan`. Nothing is stopped for a choice whose probes have become worse,
    /// nor if all nodes for which the move was due have dropped out.
    fn best_for(&self, plan: &Plan) -> Option<NodeId> {
        let Some(mut choices) = plan.choices.clone() else { return self.best() };
        choices.retain(|choice| {
            let ruled_out = self.voter.suitability(&choice.id).ruled_out();
            ruled_out.is_some_and(|it| it.is_subset(&choice.ruled_out))
        });
        let successors = self.successors(Some(&choices), self.voter.lag_limit());
        let is_due = choices.iter().any(|it| it.is_due(self.now) && successors.contains(&it.id));
        if !is_due {
            return None;
        }
        successors.into_iter().next()
    }

    /// The nodes that could take over, the best first: among `choices`, or else among all that are
    /// no worse than this one. The order is the same before and after the stop.
    pub(crate) fn successors(
        &self,
        choices: Option<&[Choice]>,
        max_lag: Option<u64>,
    ) -> Vec<NodeId> {
        let Some(choices) = choices else {
            let all = self.candidates().filter(|id| self.check_fence(id).is_ok());
            return all.filter(|id| self.check_within(id, max_lag).is_ok()).cloned().collect();
        };
        let mut chosen: Vec<&Choice> = self
            .available_within(max_lag)
            .filter_map(|id| choices.iter().find(|choice| choice.id == *id))
            .collect();
        chosen.sort_by_key(|choice| choice.prospect);
        chosen.into_iter().map(|choice| choice.id.clone()).collect()
    }

    /// The nodes among which the placement chooses.
    pub(crate) fn available(&self) -> Vec<NodeId> {
        self.available_within(self.voter.lag_limit()).cloned().collect()
    }

    fn available_within(&self, max_lag: Option<u64>) -> impl Iterator<Item = &NodeId> {
        self.candidates()
            .filter(move |id| self.check_apart_from_failures(id, max_lag).is_ok())
            .filter(|id| self.check_fence(id).is_ok())
    }

    /// The choices for a hook or a program that keeps failing. It asks again after each failure.
    pub(crate) fn choose_for_programs(&self) -> Result<Vec<Choice>, HandoverRefusal> {
        let mut candidates = self.available();
        if candidates.is_empty() {
            // The next replies may make a node available, or else give the reason for the refusal.
            let others = self.voter.other_voters().filter(|it| it.may_lead());
            candidates = others.map(|it| it.id.clone()).collect();
        }
        let earliest = self.voter.backoff_end().unwrap_or_default();
        let mut facts = self.voter.facts(candidates, earliest, self.now);
        facts.to_repair = [Workload::Programs].into();
        match placement::decide(&facts) {
            Placement::Move(choices) => Ok(choices),
            Placement::Stay(NextStep::AwaitNode) => Err(self.obstacle()),
            Placement::Stay(_) | Placement::Failback(_) => Err(HandoverRefusal::TooSoon),
        }
    }

    /// The best node, or else a node that is held back, in the order of [`Resort`]. For a master that
    /// ends in any case (R69).
    pub(crate) fn last_resort(&self) -> Option<NodeId> {
        let resorts = [
            HandoverRefusal::Standby,
            HandoverRefusal::Unhealthy,
            HandoverRefusal::HeldOff,
            HandoverRefusal::NoFence,
        ];
        self.best().or_else(|| resorts.iter().find_map(|why| self.first_refused_for(why)))
    }

    fn first_refused_for(&self, why: &HandoverRefusal) -> Option<NodeId> {
        self.first(|verdict| verdict.as_ref() == Err(why))
    }

    fn first(&self, fits: impl Fn(&Result<(), HandoverRefusal>) -> bool) -> Option<NodeId> {
        self.candidates().find(|id| fits(&self.check(id))).cloned()
    }

    /// The other voters: the fittest first, and the preferred ones among equals (R175).
    fn candidates(&self) -> impl Iterator<Item = &NodeId> {
        let ordered = self.voter.by_suitability(self.voter.other_voters(), self.now);
        ordered.into_iter().map(|member| &member.id)
    }

    /// The number of voters, among those whose replies count, that could vote for the target and
    /// hear it. This node is one of them once it has stopped.
    fn vote_ready(&self, target: &NodeId, counts: impl Fn(&NodeId) -> bool) -> usize {
        let ready = self
            .voter
            .other_voters()
            .filter(|member| counts(&member.id) && self.could_vote_for(&member.id, target));
        ready.count() + usize::from(self.voter.is_storage_writable())
    }

    fn could_vote_for(&self, id: &NodeId, target: &NodeId) -> bool {
        let Some(peer) = self.voter.peers.get(id) else { return false };
        let hears_target = id == target || peer.presence.hears.contains(target);
        peer.presence.is_vote_ready && hears_target
    }

    fn is_fresh(&self, id: &NodeId) -> bool {
        let limit = self.voter.timing().reply_time() * 2;
        let answered = self.lease.of(id).map(|support| support.answered);
        answered.is_some_and(|at| self.now.held_since(at) < limit)
    }
}

/// How far the data of a successor may be behind, in a handover for `reason`. A transfer allows no
/// lag unless the document does (R72).
pub(crate) fn lag_limit(voter: &NodeState, reason: &StopReason) -> Option<u64> {
    match voter.lag_limit() {
        None if *reason == StopReason::TransferAsked => Some(0),
        limit => limit,
    }
}

fn refusal_of(resort: Resort) -> Result<(), HandoverRefusal> {
    match resort {
        Resort::Ready => Ok(()),
        Resort::Standby => Err(HandoverRefusal::Standby),
        Resort::Unhealthy => Err(HandoverRefusal::Unhealthy),
        Resort::HeldOff => Err(HandoverRefusal::HeldOff),
    }
}

/// Whether the reason for a refusal may disappear within a heartbeat or two.
fn may_pass(why: &HandoverRefusal) -> bool {
    match why {
        HandoverRefusal::Behind
        | HandoverRefusal::NotReady
        | HandoverRefusal::HeldOff
        | HandoverRefusal::DataBehind { .. }
        | HandoverRefusal::SeesNoMajority
        | HandoverRefusal::NoFence
        | HandoverRefusal::TooFewVoters => true,
        HandoverRefusal::NotMaster
        | HandoverRefusal::NotElectable
        | HandoverRefusal::AlreadyMaster
        | HandoverRefusal::NotFresh
        | HandoverRefusal::Standby
        | HandoverRefusal::Unhealthy
        | HandoverRefusal::EditPending
        | HandoverRefusal::Underway
        | HandoverRefusal::ByHandOnly
        | HandoverRefusal::TooSoon
        | HandoverRefusal::NotUndone
        | HandoverRefusal::SuccessorLost
        | HandoverRefusal::FellBehind { .. }
        | HandoverRefusal::Suspended => false,
    }
}

//! Handover (Raft: leadership transfer): whether a node can take over, and which one is best.
//!
//! A refusal costs nothing, because nothing has been stopped (R36).
//!
//! The replies of the last two heartbeats show which nodes could take over, but one may have
//! stopped since. So a handover is only planned at first, and every peer is asked once more.
//! Nothing is stopped before the successor, and enough voters to elect it, have replied. A node
//! that does not reply is excluded two heartbeats after its last reply, so no plan waits longer
//! than that.

use core::time::Duration;

use crate::edit_tracker::EditOrigin;
use crate::effects::StopReason;
use crate::eligibility::Resort;
use crate::lease::Lease;
use crate::message::HandoverRefusal;
use crate::mutant::Rule;
use crate::node_state::NodeState;
use crate::preference;
use crate::replication::Replication;
use crate::types::{Moment, NodeId};

/// A planned handover, which waits for another reply of its successor. Nothing has been stopped
/// yet.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Plan {
    /// The successor, or `None` for the best node.
    pub(crate) to: Option<NodeId>,
    pub(crate) reason: StopReason,
    /// Whether an operator wants this successor whatever its data is.
    pub(crate) is_forced: bool,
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
        Self { to, reason, is_forced: false, hold_off: None, asker: None, since: now }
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

    /// Whether it is a failback, and a job runs that it would interrupt or wait for (R180).
    pub(crate) fn yields_to_job(&self, voter: &NodeState) -> bool {
        self.reason == StopReason::Failback
            && voter.runs_job
            && voter.keeps(Rule::FailbackAwaitsJobs)
    }

    /// Whether it was requested so recently that the next replies may remove the obstacle. Scripts
    /// request a transfer right after the command that makes it possible.
    pub(crate) fn is_young(&self, voter: &NodeState, now: Moment) -> bool {
        let until = self.since.after(voter.timing().reply_time() * 2);
        self.asker.is_some() && !now.has_surely_reached(until)
    }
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
        let is_covered = !is_due || voter.is_fenced_by(target);
        let is_covered = is_covered || !voter.keeps(Rule::SuccessorFences);
        if is_covered { Ok(()) } else { Err(HandoverRefusal::NoFence) }
    }

    /// The same as `check` for the successor that `plan` names. Its data has to be as new as this
    /// node's, up to `max_lag`, unless the operator insists (R72). A transfer tries a failed run
    /// again (R177).
    fn check_named(&self, target: &NodeId, plan: &Plan) -> Result<(), HandoverRefusal> {
        let max_lag = lag_limit(self.voter, &plan.reason).filter(|_| !plan.is_forced);
        if plan.reason == StopReason::HolderLeads {
            return self.check_holder(target, max_lag);
        }
        let is_retry = plan.reason.moves_by_hand() && self.voter.may_retry_on(target);
        self.check_within(target, max_lag).or_else(|why| {
            if why == HandoverRefusal::Unhealthy && is_retry {
                self.check_fit(target)
            } else {
                Err(why)
            }
        })?;
        if plan.is_forced { Ok(()) } else { self.check_fence(target) }
    }

    /// A holder whose stop has failed leads however unfit it is (R221).
    fn check_holder(&self, target: &NodeId, max_lag: Option<u64>) -> Result<(), HandoverRefusal> {
        match self.check_within(target, max_lag) {
            _ if self.voter.is_exiting(target) => Err(HandoverRefusal::HeldOff),
            Err(
                HandoverRefusal::Standby | HandoverRefusal::Unhealthy | HandoverRefusal::HeldOff,
            ) => Ok(()),
            verdict => verdict,
        }
    }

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
        let has_it = presence.position == voter.durable().committed.position
            || self.replication.is_held_by(target);
        if !has_it {
            return Err(HandoverRefusal::Behind);
        }
        if !presence.is_vote_ready {
            return Err(HandoverRefusal::NotReady);
        }
        let hears = |id: &NodeId| presence.hears.contains(id) || id == target;
        if members.voters().filter(|m| hears(&m.id)).count() < members.majority() {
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

    /// What keeps the unfit `target` from leading, apart from its services.
    fn check_fit(&self, target: &NodeId) -> Result<(), HandoverRefusal> {
        let member = self.voter.members().find(target).ok_or(HandoverRefusal::NotElectable)?;
        let outlook = self.voter.peers.get(target).and_then(|it| it.presence.outlook.as_ref());
        refusal_of(Resort::of(member, true, outlook.is_none_or(|it| it.hold_off.is_none())))
    }

    /// The successor for `plan`, or the reason why there is none. `None` while replies since the
    /// plan was made are missing.
    pub(crate) fn decide(&self, plan: &Plan) -> Option<Result<NodeId, HandoverRefusal>> {
        let is_plain_transfer = plan.reason == StopReason::TransferAsked && !plan.is_forced;
        let is_refused = is_plain_transfer
            && self.voter.awaits_fence
            && self.voter.keeps(Rule::TransferAwaitsFence);
        let successor = match &plan.to {
            _ if is_refused => Err(HandoverRefusal::NoFence),
            Some(id) => self.check_named(id, plan).map(|()| id.clone()),
            None => self.best_for(&plan.reason).ok_or_else(|| {
                let lacks_hook = self.first(|outcome| *outcome == Err(HandoverRefusal::NoFence));
                lacks_hook.map_or(HandoverRefusal::TooFewVoters, |_| HandoverRefusal::NoFence)
            }),
        };
        let awaits_samples =
            plan.needs_samples(self.voter) && !self.voter.is_surveyed(plan.since, self.now);
        match successor {
            Ok(_) | Err(HandoverRefusal::DataBehind { .. } | HandoverRefusal::TooFewVoters)
                if awaits_samples =>
            {
                None
            }
            Ok(id) if !self.have_answered(&id, plan.since) => None,
            Err(why) if may_pass(&why) && plan.is_young(self.voter, self.now) => None,
            Err(HandoverRefusal::TooFewVoters) if plan.to.is_none() => Some(Err(self.obstacle())),
            decided => Some(decided),
        }
    }

    /// Why no node can take over: the reason of the one that comes closest.
    fn obstacle(&self) -> HandoverRefusal {
        let may_lead = |it: &Result<(), HandoverRefusal>| *it != Err(HandoverRefusal::NotElectable);
        let closest = self.last_resort().or_else(|| self.first(may_lead));
        match closest.map(|id| self.check(&id)) {
            Some(Err(why)) => why,
            Some(Ok(())) if self.voter.repair_wait(self.now).is_some() => HandoverRefusal::TooSoon,
            Some(Ok(())) | None => HandoverRefusal::NotElectable,
        }
    }

    /// Whether `target`, and enough of the nodes that could vote for it, replied to a heartbeat
    /// sent at `since` or later.
    fn have_answered(&self, target: &NodeId, since: Moment) -> bool {
        let has_answered = |id: &NodeId| {
            self.lease.of(id).is_some_and(|support| support.sent.has_surely_reached(since))
        };
        has_answered(target)
            && self.vote_ready(target, has_answered) >= self.voter.members().majority()
    }

    /// The best node that could take over now.
    pub(crate) fn best(&self) -> Option<NodeId> {
        self.first(Result::is_ok)
    }

    /// The same for an end with this `reason`. An unfit master needs a fitter node (R176), and waits
    /// after moves that did not help (R200).
    pub(crate) fn best_for(&self, reason: &StopReason) -> Option<NodeId> {
        let (voter, now) = (self.voter, self.now);
        let must_wait = reason.is_repair() && voter.repair_wait(now).is_some();
        let is_gain = |id: &NodeId| {
            (!reason.is_unfitness() || voter.gains_by(id, now))
                && (!must_wait || voter.is_untried(id))
        };
        self.candidates().find(|id| self.check(id).is_ok() && is_gain(id)).cloned()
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
        let resort = |why: &HandoverRefusal| self.first(|outcome| outcome.as_ref() == Err(why));
        self.best().or_else(|| resorts.iter().find_map(resort))
    }

    fn first(&self, fits: impl Fn(&Result<(), HandoverRefusal>) -> bool) -> Option<NodeId> {
        self.candidates().find(|id| fits(&self.check(id))).cloned()
    }

    /// The other voters: the fittest first, and the preferred ones among equals (R175).
    fn candidates(&self) -> impl Iterator<Item = &NodeId> {
        let voter = self.voter;
        let mut ordered = preference::order(voter, voter.other_voters(), self.now);
        ordered.sort_by_key(|it| voter.severity_of(&it.id));
        ordered.into_iter().map(|member| &member.id)
    }

    /// The number of voters, among those whose replies count, that could vote for the target and
    /// hear it. This node is one of them once it has stopped.
    fn vote_ready(&self, target: &NodeId, counts: impl Fn(&NodeId) -> bool) -> usize {
        let ready = self.voter.other_voters().filter(|member| {
            let presence = self.voter.peers.get(&member.id).map(|peer| &peer.presence);
            let is_ready = presence.is_some_and(|presence| {
                let hears = member.id == *target || presence.hears.contains(target);
                presence.is_vote_ready && hears
            });
            counts(&member.id) && is_ready
        });
        ready.count() + usize::from(self.voter.is_storage_writable())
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
    voter.lag_limit().or((*reason == StopReason::TransferAsked).then_some(0))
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

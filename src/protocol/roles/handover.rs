//! Handover (leadership transfer in Raft): decides whether a node can take over from the master,
//! and which node is the best successor.
//!
//! The master runs these checks before it stops anything, so a refusal causes no outage (R36).
//!
//! The replies to the last two heartbeats show which nodes could take over, but such a node may
//! have failed since. The master therefore first only plans the handover, and sends another
//! heartbeat to every peer. It begins to stop when the successor, and enough voters to elect it,
//! have replied. A node that does not reply is excluded two heartbeats after its last reply, which
//! limits how long a plan can wait.
//!
//! When a master moves because a workload is failing, the `placement` module selects the possible
//! successors. These are called the *choices*.
//!
//! All checks of a single successor build on `check_within`. That function returns `Standby`,
//! `Unhealthy` and `HeldOff` only for a node that meets every other precondition, so a caller can
//! safely waive those three refusals:
//!
//! | function | successor | waives | calls `check_fence` |
//! |---|---|---|---|
//! | `check` | any node | nothing | yes |
//! | `check_apart_from_failures` | a choice | refusals due to failing services, hooks or programs | no |
//! | `check_named` | `Plan::to` | `Unhealthy`, if an operator retries a failed service | unless forced |
//! | `check_holder` | a former master whose stop failed | all three, unless it is exiting | no |
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use alloc::vec::Vec;
use core::time::Duration;

use crate::data::effects::StopReason;
use crate::data::message::HandoverRefusal;
use crate::data::outlook::NextStep;
use crate::data::sorting::SortOn;
use crate::data::types::{Moment, NodeId};
#[cfg(test)]
use crate::mutant;
use crate::mutant::Rule;
use crate::roles::edit_tracker::EditOrigin;
use crate::roles::replication::Replication;
use crate::state::lease::Lease;
use crate::state::node_state::NodeState;
use crate::state::selection::eligibility::Resort;
use crate::state::selection::feeds::FEED_PATIENCE;
use crate::state::selection::placement::outages::Workload;
use crate::state::selection::placement::{self, Choice, Placement};

/// A handover that is planned, and waits for a new reply from the successor. The master has not
/// stopped anything yet.
///
/// Only `awaited_copy_at` changes once a plan is in `Master::plan`. Each origin sets these fields in
/// addition to `reason` and `since`, and leaves the others at `None` or false:
///
/// | origin | fields |
/// |---|---|
/// | a requested transfer | `asker`, `is_forced`, and `to` if a successor was named |
/// | a requested step-down | `asker`, `hold_off`, and `choices` if a hook or program fails |
/// | a move away from a failing workload | `choices`, `assumes_no_job` |
/// | a failback, or a return to a former master whose stop failed | `to` |
/// | a shutdown, a standby, or a disk that rejects writes | none |
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Plan {
    /// The requested successor, or `None` to choose the best node.
    pub(crate) to: Option<NodeId>,
    /// The possible successors that `placement::decide` has selected. `None` allows any node that
    /// can run the services at least as well as this master.
    pub(crate) choices: Option<Vec<Choice>>,
    pub(crate) reason: StopReason,
    /// Whether an operator wants this successor even if its data is behind.
    pub(crate) is_forced: bool,
    /// Whether to drop the plan if a job starts. Set if the plan may move a service to a node where
    /// it has already failed, because such a retry is not worth killing a job for (R200).
    pub(crate) assumes_no_job: bool,
    /// How long this node holds back from elections after the handover. During that time it is a
    /// candidate only if no other node can be master.
    pub(crate) hold_off: Option<Duration>,
    /// The client or peer to inform when the handover begins or is refused. `None` if the master
    /// planned the handover itself.
    pub(crate) asker: Option<EditOrigin>,
    /// The time at which the plan was made. Only replies to heartbeats sent at this time or later
    /// count.
    pub(crate) since: Moment,
    /// When the plan last waited for a copy that is being fed (R332).
    pub(crate) awaited_copy_at: Option<Moment>,
}

impl Plan {
    /// Creates a handover that the master plans on its own initiative.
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
            awaited_copy_at: None,
        }
    }

    /// Creates a handover that `asker` has requested.
    pub(crate) fn asked(
        asker: EditOrigin,
        to: Option<NodeId>,
        reason: StopReason,
        now: Moment,
    ) -> Self {
        Self { asker: Some(asker), ..Self::unasked(to, reason, now) }
    }

    /// Returns whether the master has to measure how recent each node's data is before it stops
    /// anything (R97). A master that is shutting down stops in any case, so it measures only after
    /// the stop.
    pub(crate) fn needs_samples(&self, state: &NodeState) -> bool {
        !self.is_forced && !state.is_leaving && state.handover_lag_limit(&self.reason).is_some()
    }

    /// Returns whether this plan has to be dropped because a job is running. That applies to two
    /// kinds of plan:
    ///
    /// - A failback, which waits until the job has ended (R180).
    /// - A move to a node where the service has failed before, if the job started after the plan
    ///   was made. The move would kill the job, so it must be reconsidered (R200).
    pub(crate) fn yields_to_job(&self, state: &NodeState) -> bool {
        let is_failback =
            self.reason == StopReason::Failback && state.keeps(Rule::FailbackAwaitsJobs);
        state.runs_job && (is_failback || self.assumes_no_job)
    }

    /// Returns whether the handover was requested so recently that the master should wait for new
    /// replies before it refuses. Scripts often request a transfer right after the command that
    /// makes it possible, and the peers may not have reported the change yet. The time spent on
    /// waiting for a copy does not count.
    pub(crate) fn is_young(&self, state: &NodeState, now: Moment) -> bool {
        let until =
            self.awaited_copy_at.unwrap_or(self.since).after(state.timing().reply_time() * 2);
        let is_requested = self.asker.is_some() || self.reason == StopReason::Standby;
        is_requested && !now.has_surely_reached(until)
    }
}

/// The decision on a planned handover.
pub(crate) enum PlanVerdict {
    /// The master decides later. It still needs heartbeat replies or measurements of the nodes'
    /// data, or it would have to refuse for a reason that may soon go away.
    Wait,
    /// The handover to this successor begins.
    Begin(NodeId),
    /// The handover is refused for this reason, and the master keeps running.
    Refuse(HandoverRefusal),
}

/// The result of the search for a plan's successor.
enum SuccessorSearch {
    Found(NodeId),
    /// The handover is not possible at present, for this reason.
    Refused(HandoverRefusal),
    /// The plan names no successor, and no node qualifies. `HandoverCheck::obstacle` finds the
    /// reason.
    NoNodeQualifies,
}

/// The parts of a master's state that are needed to choose and check a successor.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HandoverCheck<'a> {
    pub(crate) state: &'a NodeState,
    /// The master's lease, which holds each voter's latest heartbeat acknowledgement.
    pub(crate) lease: &'a Lease,
    /// Tracks which nodes have stored the current cluster.yaml.
    pub(crate) replication: &'a Replication,
    /// How far a successor's data may be behind, or `None` if there is no limit.
    pub(crate) max_lag: Option<u64>,
    pub(crate) now: Moment,
}

impl HandoverCheck<'_> {
    /// Returns this check with the lag limit of a handover for `reason`.
    pub(crate) fn for_reason(self, reason: &StopReason) -> Self {
        Self { max_lag: self.state.handover_lag_limit(reason), ..self }
    }

    /// Checks that `target` meets every precondition for a handover (R36), based on the replies
    /// from the last two heartbeat intervals.
    pub(crate) fn check(&self, target: &NodeId) -> Result<(), HandoverRefusal> {
        self.check_within(target, self.max_lag)?;
        self.check_fence(target)
    }

    /// Refuses `target` if a former master may still hold resources, and `target` has no `fence`
    /// hook to take them away. As master, `target` would have to either start the services while
    /// the resources are in use (R95), or wait for the former master to clean up (R222).
    pub(crate) fn check_fence(&self, target: &NodeId) -> Result<(), HandoverRefusal> {
        let state = self.state;
        let is_cleanup_open = state.awaits_fence || state.hears_holder_beside(target, self.now);
        let has_fence_hook = state.is_fenced_by(target);
        if is_cleanup_open && !has_fence_hook && state.keeps(Rule::SuccessorFences) {
            return Err(HandoverRefusal::NoFence);
        }
        Ok(())
    }

    /// Like `check`, for the successor that `plan` names explicitly.
    ///
    /// Unless the transfer is forced, the successor's data may be at most `max_lag` behind this
    /// node's data (R72). An operator may name a node on which a service has failed before, to try
    /// the service there again (R177).
    fn check_named(&self, target: &NodeId, plan: &Plan) -> Result<(), HandoverRefusal> {
        let max_lag = if plan.is_forced { None } else { self.max_lag };
        if plan.reason == StopReason::HolderLeads {
            return self.check_holder(target, max_lag);
        }

        // A failback needs a target with no known problem (R41), so check the target's latest
        // report. It may show a problem that was unknown at the last election: the target's
        // `backup` steps start only once there is a master.
        if plan.reason == StopReason::Failback && !self.state.suitability(target).is_beyond_doubt()
        {
            return Err(HandoverRefusal::Unhealthy);
        }

        let is_retry = plan.reason.moves_by_hand() && self.state.may_retry_on(target);
        match self.check_within(target, max_lag) {
            Err(HandoverRefusal::Unhealthy) if is_retry => self.check_willing(target)?,
            verdict => verdict?,
        }

        // A forced transfer proceeds even if a former master has not been fenced (R224).
        if plan.is_forced { Ok(()) } else { self.check_fence(target) }
    }

    /// Checks whether mastership can return to `target`, a former master that has failed to stop
    /// its services. They may still be running there, so no other node can start them safely.
    /// `target` is therefore accepted even if it is unhealthy, is on standby, or has just stepped
    /// down (R221).
    fn check_holder(&self, target: &NodeId, max_lag: Option<u64>) -> Result<(), HandoverRefusal> {
        if self.state.is_exiting(target) {
            return Err(HandoverRefusal::HeldOff);
        }

        match self.check_within(target, max_lag) {
            Err(
                HandoverRefusal::Standby | HandoverRefusal::Unhealthy | HandoverRefusal::HeldOff,
            ) => Ok(()),
            verdict => verdict,
        }
    }

    /// Checks all preconditions for a handover to `target`, except whether it has a required
    /// `fence` hook (R36). `max_lag` limits how far the target's data may be behind.
    pub(crate) fn check_within(
        &self,
        target: &NodeId,
        max_lag: Option<u64>,
    ) -> Result<(), HandoverRefusal> {
        let state = self.state;
        if *target == state.me {
            return Err(HandoverRefusal::AlreadyMaster);
        }
        let members = state.members();
        let Some(member) = members.find(target).filter(|member| member.may_lead()) else {
            return Err(HandoverRefusal::NotElectable);
        };

        if !self.has_replied_recently(target) {
            return Err(HandoverRefusal::NotFresh);
        }
        let presence = match state.peers.get(target) {
            Some(peer) => &peer.presence,
            None => return Err(HandoverRefusal::NotFresh),
        };

        // The target needs the current cluster.yaml, or the voters would refuse it.
        let has_document = presence.position == state.durable().committed.position
            || self.replication.is_held_by(target);
        if !has_document {
            return Err(HandoverRefusal::Behind);
        }
        if !presence.is_vote_ready {
            return Err(HandoverRefusal::NotReady);
        }

        // The target must reach a majority, and that majority must be able to vote for it.
        let reachable =
            members.voters().filter(|it| it.id == *target || presence.hears.contains(&it.id));
        if reachable.count() < members.majority() {
            return Err(HandoverRefusal::SeesNoMajority);
        }
        if self.count_ready_voters(target, |id| self.has_replied_recently(id)) < members.majority()
        {
            return Err(HandoverRefusal::TooFewVoters);
        }

        state.check_successor_data(target, max_lag, self.now)?;

        // The health check must come last. A caller may accept an `Unhealthy` target as a last
        // resort, and relies on that target having passed all the checks above.
        if state.loses_nothing_to(presence) {
            // Every service that fails on the target also fails on this master, so the target's
            // health is no reason to refuse it (R176).
            return self.check_willing(target);
        }
        refusal_of(Resort::of(member, presence.is_healthy, presence.is_electable))
    }

    /// Checks whether `target` can take over, like `check_within`, but ignores failing services,
    /// hooks and programs on that node. The `placement` module takes those failures into account
    /// instead.
    pub(crate) fn check_apart_from_failures(
        &self,
        target: &NodeId,
        max_lag: Option<u64>,
    ) -> Result<(), HandoverRefusal> {
        #[cfg(test)]
        if mutant::refuses_unfit_successor(self.state, target) {
            return Err(HandoverRefusal::Unhealthy);
        }

        // If the target is `Unhealthy` only because individual services fail there, repeat the
        // check without regard to health. That does not apply if the whole node is unfit, in which
        // case `ruled_out` returns `None`.
        let suitability = self.state.suitability(target);
        let is_node_fine = suitability.ruled_out().is_some();
        let verdict = match self.check_within(target, max_lag) {
            Err(HandoverRefusal::Unhealthy) if is_node_fine => self.check_willing(target),
            verdict => verdict,
        };

        // `HeldOff` means that the target has recently stepped down, and is staying out of
        // elections. This function ignores failing hooks and programs, so accept the target if one
        // of those caused the step-down.
        if verdict == Err(HandoverRefusal::HeldOff) && suitability.has_given_up() {
            return Ok(());
        }
        verdict
    }

    /// Refuses `target` if it is on standby, or is pausing its candidacy after a step-down. The
    /// health of its services is ignored.
    fn check_willing(&self, target: &NodeId) -> Result<(), HandoverRefusal> {
        let member = self.state.members().find(target).ok_or(HandoverRefusal::NotElectable)?;
        let outlook = self.state.peers.get(target).and_then(|it| it.presence.outlook.as_ref());
        let is_electable = outlook.is_none_or(|it| it.hold_off.is_none());
        let is_healthy = true;
        refusal_of(Resort::of(member, is_healthy, is_electable))
    }

    /// Returns whether an operator has asked for `plan`, and its successor lacks only data that is
    /// on its way (R332).
    pub(crate) fn awaits_copy(&self, plan: &Plan) -> bool {
        let state = self.state;
        let has_samples = plan.needs_samples(state) && state.is_surveyed(plan.since, self.now);
        if !plan.reason.is_operator_request() || !has_samples {
            return false;
        }

        let is_fed = |id: &NodeId| state.is_catching_up(id, plan.since, FEED_PATIENCE, self.now);
        let apart_from_data = Self { max_lag: None, ..*self };
        match (self.successor_for(plan), apart_from_data.successor_for(plan)) {
            (SuccessorSearch::Found(_), _) => false,
            (_, SuccessorSearch::Found(named)) if plan.to.is_some() => is_fed(&named),
            (_, SuccessorSearch::Found(_)) => self.successors(None, None).iter().any(is_fed),
            (_, SuccessorSearch::Refused(_) | SuccessorSearch::NoNodeQualifies) => false,
        }
    }

    /// Decides whether the planned handover begins now, keeps waiting or is refused. The decision
    /// uses the heartbeat replies that have arrived since `plan` was made.
    pub(crate) fn decide(&self, plan: &Plan) -> PlanVerdict {
        let awaits_samples =
            plan.needs_samples(self.state) && !self.state.is_surveyed(plan.since, self.now);
        let is_young = plan.is_young(self.state, self.now);

        // New information may still change the result. The nodes may be measuring their data again
        // (`awaits_samples`). If the request is very recent (`is_young`), they may not have replied
        // to a heartbeat since. In these cases, wait instead of refusing.
        match self.successor_for(plan) {
            SuccessorSearch::Found(id) => {
                if awaits_samples || !self.have_answered(&id, plan.since) {
                    return PlanVerdict::Wait;
                }
                PlanVerdict::Begin(id)
            }
            SuccessorSearch::Refused(why) => {
                let may_change = (awaits_samples && may_depend_on_data(&why))
                    || (is_young && may_be_transient(&why));
                if may_change { PlanVerdict::Wait } else { PlanVerdict::Refuse(why) }
            }
            SuccessorSearch::NoNodeQualifies if awaits_samples || is_young => PlanVerdict::Wait,
            SuccessorSearch::NoNodeQualifies => PlanVerdict::Refuse(self.obstacle()),
        }
    }

    /// Searches for the successor for `plan`, based on the last known state of the peers.
    fn successor_for(&self, plan: &Plan) -> SuccessorSearch {
        // Refuse a transfer that an operator has requested while a former master still has to be
        // fenced, unless the transfer is forced (R222).
        let is_plain_transfer = plan.reason == StopReason::TransferAsked && !plan.is_forced;
        if is_plain_transfer
            && self.state.awaits_fence
            && self.state.keeps(Rule::TransferAwaitsFence)
        {
            return SuccessorSearch::Refused(HandoverRefusal::NoFence);
        }

        if let Some(named) = &plan.to {
            return match self.check_named(named, plan) {
                Ok(()) => SuccessorSearch::Found(named.clone()),
                Err(why) => SuccessorSearch::Refused(why),
            };
        }
        if let Some(best) = self.best_for(plan) {
            return SuccessorSearch::Found(best);
        }

        // If some node lacks only a `fence` hook, report that in preference to any other reason.
        if self.first_refused_for(&HandoverRefusal::NoFence).is_some() {
            return SuccessorSearch::Refused(HandoverRefusal::NoFence);
        }
        SuccessorSearch::NoNodeQualifies
    }

    /// Returns the reason why no node can take over. This is the refusal for the node that comes
    /// closest to qualifying.
    fn obstacle(&self) -> HandoverRefusal {
        // Find the node that comes closest to qualifying: the last-resort successor, or else the
        // best node that is allowed to be master at all.
        let closest = self.last_resort().or_else(|| {
            self.first_candidate_where(|verdict| *verdict != Err(HandoverRefusal::NotElectable))
        });
        match closest.map(|id| self.check(&id)) {
            Some(Err(why)) => why,
            Some(Ok(())) | None => HandoverRefusal::NotElectable,
        }
    }

    /// Returns whether `target`, and enough voters to elect it, have replied to a heartbeat that
    /// was sent at `since` or later.
    fn have_answered(&self, target: &NodeId, since: Moment) -> bool {
        self.has_answered(target, since)
            && self.count_ready_voters(target, |id| self.has_answered(id, since))
                >= self.state.members().majority()
    }

    fn has_answered(&self, id: &NodeId, since: Moment) -> bool {
        self.lease.of(id).is_some_and(|support| support.sent.has_surely_reached(since))
    }

    /// Returns the best node that could take over now.
    pub(crate) fn best(&self) -> Option<NodeId> {
        self.first_candidate_where(Result::is_ok)
    }

    /// Returns the best successor for `plan`.
    ///
    /// If `plan.choices` is set, only the nodes in that list are considered. Each of them has an
    /// earliest time for the move. The result is `None` until one of them has reached its time and
    /// can still take over.
    fn best_for(&self, plan: &Plan) -> Option<NodeId> {
        let Some(mut choices) = plan.choices.clone() else { return self.best() };

        // Drop each node that has got worse since the plan was made. `ruled_out` lists the services
        // whose probes fail on a node, and that list must not have grown. `None` means that the
        // whole node is unfit.
        choices.retain(|choice| {
            let failing_now = self.state.suitability(&choice.id).ruled_out();
            failing_now.is_some_and(|failing| failing.is_subset(&choice.ruled_out))
        });

        let successors = self.successors(Some(&choices), self.max_lag);
        let is_due = choices.iter().any(|it| it.is_due(self.now) && successors.contains(&it.id));
        if !is_due {
            return None;
        }
        successors.into_iter().next()
    }

    /// Returns the nodes that could take over, best first. If `choices` is given, only the nodes in
    /// that list are considered. Otherwise a node must be able to run the services at least as well
    /// as this master.
    ///
    /// The master uses this ranking both before and after it stops its services.
    pub(crate) fn successors(
        &self,
        choices: Option<&[Choice]>,
        max_lag: Option<u64>,
    ) -> Vec<NodeId> {
        let Some(choices) = choices else {
            let all = self.candidates().filter(|id| self.check_fence(id).is_ok());
            return all.filter(|id| self.check_within(id, max_lag).is_ok()).cloned().collect();
        };

        // The sort is stable, so nodes with equal prospects stay in their order.
        let mut chosen: Vec<&Choice> = self
            .available_within(max_lag)
            .into_iter()
            .filter_map(|id| choices.iter().find(|choice| choice.id == id))
            .collect();
        chosen.sort_on(|choice| choice.prospect);
        chosen.into_iter().map(|choice| choice.id.clone()).collect()
    }

    /// Returns the nodes that could take over if failing services, hooks and programs are ignored.
    /// `placement::decide` chooses among these nodes.
    pub(crate) fn available(&self) -> Vec<NodeId> {
        self.available_within(self.max_lag)
    }

    fn available_within(&self, max_lag: Option<u64>) -> Vec<NodeId> {
        let mut available: Vec<_> = self
            .candidates()
            .filter(|id| self.check_apart_from_failures(id, max_lag).is_ok())
            .filter(|id| self.check_fence(id).is_ok())
            .cloned()
            .collect();
        self.state.sort_for_repair(&mut available, self.now);
        available
    }

    /// Returns the possible successors for a master on which a hook or program keeps failing, or
    /// the reason why there are none. After a refusal, the master searches again when the hook or
    /// program next fails.
    pub(crate) fn choose_for_programs(&self) -> Result<Vec<Choice>, HandoverRefusal> {
        let mut candidates = self.available();
        if candidates.is_empty() {
            // According to the last heartbeat replies, no node can take over, but they may be
            // outdated. So consider every node that is allowed to be master. The next replies will
            // show whether one of them can take over, and if not, why.
            let others = self.state.other_voters().filter(|it| it.may_lead());
            candidates = others.map(|it| it.id.clone()).collect();
        }

        // Ask `placement` which nodes could take over the failing hooks and programs. If a handover
        // was recently cancelled, no move is allowed until its backoff ends at `earliest`.
        let earliest = self.state.backoff_end().unwrap_or_default();
        let mut facts = self.state.facts(candidates, earliest, self.now);
        facts.to_repair = [Workload::Programs].into();
        match placement::decide(&facts) {
            Placement::Move(choices) => Ok(choices),
            Placement::Stay(NextStep::AwaitNode) => Err(self.obstacle()),
            Placement::Stay(_) | Placement::Failback(_) => Err(HandoverRefusal::TooSoon),
        }
    }

    /// Returns a successor for a master that must stop in any case (R69). The order of preference
    /// is:
    ///
    /// 1. The best node that passes all checks.
    /// 2. A node that is on standby, unhealthy, or pausing after a step-down, in the order of
    ///    [`Resort`].
    /// 3. A node that lacks a required `fence` hook.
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
        self.first_candidate_where(|verdict| verdict.as_ref() == Err(why))
    }

    /// Returns the best candidate for which the result of `check` satisfies `fits`.
    fn first_candidate_where(
        &self,
        fits: impl Fn(&Result<(), HandoverRefusal>) -> bool,
    ) -> Option<NodeId> {
        self.candidates().find(|id| fits(&self.check(id))).cloned()
    }

    /// Returns the other voters, starting with the one that is best able to run the services.
    /// Voters that are equally able are ordered by preference (R175).
    fn candidates(&self) -> impl Iterator<Item = &NodeId> {
        let ordered = self.state.by_suitability(self.state.other_voters(), self.now);
        ordered.into_iter().map(|member| &member.id)
    }

    /// Returns the number of voters that can reach `target` and could vote for it. The predicate
    /// `counts` selects the peers to consider. This master also counts itself if its disk is
    /// writable, because it can vote once it has stopped its services.
    fn count_ready_voters(&self, target: &NodeId, counts: impl Fn(&NodeId) -> bool) -> usize {
        let ready = self
            .state
            .other_voters()
            .filter(|member| counts(&member.id) && self.could_vote_for(&member.id, target));
        ready.count() + usize::from(self.state.is_storage_writable())
    }

    fn could_vote_for(&self, id: &NodeId, target: &NodeId) -> bool {
        let Some(peer) = self.state.peers.get(id) else { return false };
        let hears_target = id == target || peer.presence.hears.contains(target);
        peer.presence.is_vote_ready && hears_target
    }

    /// Returns whether the peer has acknowledged a heartbeat within twice the expected reply time.
    fn has_replied_recently(&self, id: &NodeId) -> bool {
        let limit = self.state.timing().reply_time() * 2;
        let answered = self.lease.of(id).map(|support| support.answered);
        answered.is_some_and(|at| self.now.held_since(at) < limit)
    }
}

/// Converts a node's readiness to lead into the result of a handover check.
fn refusal_of(resort: Resort) -> Result<(), HandoverRefusal> {
    match resort {
        Resort::Ready => Ok(()),
        Resort::Standby => Err(HandoverRefusal::Standby),
        Resort::Unhealthy => Err(HandoverRefusal::Unhealthy),
        Resort::HeldOff => Err(HandoverRefusal::HeldOff),
    }
}

/// Returns whether the refusal `why` might disappear once the nodes have measured again how up to
/// date their data is.
fn may_depend_on_data(why: &HandoverRefusal) -> bool {
    matches!(why, HandoverRefusal::DataBehind { .. } | HandoverRefusal::TooFewVoters)
}

/// Returns whether the reason for a refusal may disappear within a heartbeat or two.
fn may_be_transient(why: &HandoverRefusal) -> bool {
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

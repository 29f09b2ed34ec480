//! Transfers and step-downs that a client or a peer has requested, until they are complete.
//!
//! The master begins a handover only when every precondition holds.

use core::time::Duration;

use crate::data::effects::{ClientReply, ClientRequest, Event, StepDownReason, StopReason};
use crate::data::message::{Handover, HandoverRefusal, HandoverReply, Message};
use crate::data::types::{Moment, NodeId, Nonce, RequestId, Term};
use crate::node::{Node, Role};
use crate::roles::edit_tracker::EditOrigin;
use crate::roles::handover::{Plan, PlanVerdict};
use crate::roles::master::{DataCheck, Master};
use crate::state::activity::Activity;
use crate::state::node_state::NodeState;

/// A handover that a local client waits for.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct PendingHandover {
    request: RequestId,
    /// The requested master, if one was named.
    to: Option<NodeId>,
    /// Repeated in the master's reply, if the request was forwarded to another node.
    nonce: Option<Nonce>,
    /// The master that is to hand over, if there is one.
    from: Option<NodeId>,
    /// The new master's term is above this.
    above: Term,
    deadline: Moment,
    /// The reply if no new master is seen in time.
    otherwise: ClientReply,
}

impl PendingHandover {
    pub(crate) fn deadline(&self) -> Moment {
        self.deadline
    }
}

impl Node {
    pub(crate) fn ask(&mut self, now: Moment, request: RequestId, client_request: ClientRequest) {
        match client_request {
            ClientRequest::Transfer { to } => self.ask_transfer(now, request, to, false),
            ClientRequest::ForceTransfer { to } => {
                self.ask_transfer(now, request, Some(to), true);
            }
            ClientRequest::StepDown { hold_off, reason } => {
                self.ask_step_down(now, request, hold_off, reason);
            }
            ClientRequest::Online { node } => self.voter.want_online(node),
            ClientRequest::Propose { revision, document } => {
                self.ask_edit(now, request, revision, document);
            }
            ClientRequest::Attach { document } => self.ask_attach(now, request, document),
        }
    }

    fn answer(&mut self, request: RequestId, answer: ClientReply) {
        self.voter.effects.answers.push((request, answer));
    }

    /// With `is_forced` the new master's data may be older (R72).
    fn ask_transfer(
        &mut self,
        now: Moment,
        request: RequestId,
        to: Option<NodeId>,
        is_forced: bool,
    ) {
        if self.pending_handover.is_some() {
            return self.answer(request, ClientReply::HandoverRefused(HandoverRefusal::Underway));
        }
        if self.is_acting() {
            let asker = EditOrigin::Client(request);
            let plan = Plan::asked(asker, to.clone(), StopReason::TransferAsked, now);
            match self.plan_handover(now, Plan { is_forced, ..plan }) {
                Ok(()) => self.wait(now, request, to, None, ClientReply::HandoverUnknown),
                Err(why) => self.answer(request, ClientReply::HandoverRefused(why)),
            }
            return;
        }
        if self.is_led_without_acting(now) {
            return self.answer(request, ClientReply::HandoverRefused(HandoverRefusal::Suspended));
        }
        if self.stopping_master(now).is_some() {
            return self.answer(request, ClientReply::HandoverRefused(HandoverRefusal::Underway));
        }
        let master = self.cluster_view.master.as_ref().map(|master| master.id.clone());
        if to.is_some() && to == master {
            let refusal = HandoverRefusal::AlreadyMaster;
            return self.answer(request, ClientReply::HandoverRefused(refusal));
        }
        // Without a master there is nothing to hand over. The requested node is asked to stand
        // instead.
        let me = &self.voter.me;
        let asked = master.or_else(|| to.clone()).unwrap_or_else(|| me.clone());
        if asked == *me {
            match self.stand_for_client(now, is_forced) {
                Ok(_) => self.wait(now, request, to, None, ClientReply::HandoverUnknown),
                Err(why) => self.answer(request, ClientReply::HandoverRefused(why)),
            }
        } else if self.voter.knows(&asked) {
            let nonce = self.voter.nonce();
            let handover = Handover { nonce, to: to.clone(), is_forced: Some(is_forced) };
            self.voter.send(&asked, Message::Handover(handover));
            self.wait(now, request, to, Some(nonce), ClientReply::HandoverUnknown);
        } else {
            self.answer(request, ClientReply::HandoverRefused(HandoverRefusal::NotElectable));
        }
    }

    /// This node is asked to lead while there is no master. It stands as soon as nothing binds it,
    /// for as long as a client may wait for that.
    fn stand_for_client(
        &mut self,
        now: Moment,
        is_forced: bool,
    ) -> Result<NodeId, HandoverRefusal> {
        let is_winner = matches!(self.role, Role::Master(_)) && !self.is_caretaker();
        if is_winner || self.voter.activity != Activity::Idle {
            return Err(HandoverRefusal::Underway);
        }
        if !self.voter.is_able() {
            return Err(HandoverRefusal::NotElectable);
        }
        let target = self.voter.freshness();
        if !is_forced && let Some(last) = self.voter.barring(&self.voter.me, target) {
            return Err(HandoverRefusal::DataBehind { master: last.value, target });
        }
        self.voter.asked_to_stand = Some(self.client_deadline(now));
        self.voter.is_forced = is_forced;
        Ok(self.voter.me.clone())
    }

    fn ask_step_down(
        &mut self,
        now: Moment,
        request: RequestId,
        hold_off: Duration,
        reason: StepDownReason,
    ) {
        if !self.is_acting() {
            let is_suspended = self.is_led_without_acting(now);
            let why =
                if is_suspended { HandoverRefusal::Suspended } else { HandoverRefusal::NotMaster };
            return self.answer(request, ClientReply::HandoverRefused(why));
        }
        if reason == StepDownReason::GuardLost {
            self.end_at_once(now, reason);
            return self.answer(request, ClientReply::SteppedDown);
        }
        self.voter.failbacks.note_fault();
        if reason != StepDownReason::Operator {
            self.voter.note_failing_programs(now);
        }
        if reason != StepDownReason::Operator && !self.voter.moves_by_itself() {
            self.voter.stay_with(reason.into(), now);
            return self.answer(request, ClientReply::HandoverRefused(HandoverRefusal::ByHandOnly));
        }
        if self.pending_handover.is_some() {
            return self.answer(request, ClientReply::HandoverRefused(HandoverRefusal::Underway));
        }
        let asker = EditOrigin::Client(request);
        let plan = Plan::asked(asker, None, reason.into(), now);
        match self.plan_handover(now, Plan { hold_off: Some(hold_off), ..plan }) {
            Ok(()) => self.wait(now, request, None, None, ClientReply::SteppedDown),
            Err(why) => self.answer(request, ClientReply::HandoverRefused(why)),
        }
    }

    /// Without a supervisor nothing would stop what acts. So this waits for no successor and no
    /// edit (R33).
    fn end_at_once(&mut self, now: Moment, reason: StepDownReason) {
        if let Role::Master(master) = &mut self.role
            && !master.has_planned_stop()
        {
            master.leave(&mut self.voter, reason.into(), now);
        }
    }

    /// Whether there is a master that does not act, because everything is suspended (R77).
    fn is_led_without_acting(&self, now: Moment) -> bool {
        let is_led =
            matches!(self.role, Role::Master(_)) || self.voter.running_promise(now).is_some();
        self.voter.is_suspended() && is_led
    }

    fn is_caretaker(&self) -> bool {
        matches!(self.role, Role::Master(_)) && self.voter.other_incumbent().is_some()
    }

    fn is_acting(&self) -> bool {
        self.voter.activity.is_acting()
    }

    /// Checks every precondition by what is known, and asks every peer once more. Nothing is
    /// stopped before they have replied (R36).
    fn plan_handover(&mut self, now: Moment, mut plan: Plan) -> Result<(), HandoverRefusal> {
        let Role::Master(master) = &mut self.role else { return Err(HandoverRefusal::NotMaster) };
        match master.plan.as_ref().and_then(|plan| plan.asker.as_ref()) {
            // The same message has arrived again.
            Some(before) if Some(before) == plan.asker.as_ref() => return Ok(()),
            Some(_) => return Err(HandoverRefusal::Underway),
            None => {}
        }
        if plan.reason.is_giving_up() {
            plan.choices = Some(master.handover_check(&self.voter, now).choose_for_programs()?);
        }
        if let PlanVerdict::Refuse(why) = decide(master, &self.voter, &plan, now) {
            return Err(why);
        }
        master.heartbeat_all_peers(&mut self.voter, now);
        master.plan = Some(plan);
        Ok(())
    }

    /// This node is shutting down. It plans a handover, and stops even if no node can take over.
    pub(crate) fn plan_to_leave(&mut self, now: Moment) {
        if self.is_caretaker() {
            return;
        }
        let Role::Master(master) = &mut self.role else { return };
        let plan = Plan::unasked(None, StopReason::Leaving, now);
        match decide(master, &self.voter, &plan, now) {
            PlanVerdict::Wait => {
                master.heartbeat_all_peers(&mut self.voter, now);
                master.plan = Some(plan);
            }
            PlanVerdict::Begin(_) | PlanVerdict::Refuse(_) => {
                master.leave(&mut self.voter, StopReason::Leaving, now);
            }
        }
    }

    /// Plans a handover to a holder whose stop has failed (R221). The daemon asks again if nothing
    /// comes of it.
    pub(crate) fn plan_hand_back(&mut self, now: Moment, holder: NodeId) {
        let Role::Master(master) = &mut self.role else { return };
        if master.plan.is_none() && !master.has_planned_stop() && self.voter.awaits_fence {
            master.heartbeat_all_peers(&mut self.voter, now);
            master.plan = Some(Plan::unasked(Some(holder), StopReason::HolderLeads, now));
        }
    }

    /// Begins the planned handover if its successor has replied, or refuses it.
    pub(crate) fn advance_plan(&mut self, now: Moment) {
        let Role::Master(master) = &mut self.role else { return };
        let Some(plan) = master.plan.take() else { return };
        if plan.needs_samples(&self.voter) && !master.has_planned_stop() {
            self.voter.survey(plan.since, now);
        }
        let begun = match decide(master, &self.voter, &plan, now) {
            PlanVerdict::Wait => {
                master.plan = Some(plan);
                return;
            }
            PlanVerdict::Begin(successor) => Ok(successor),
            PlanVerdict::Refuse(why) => Err(why),
        };
        if let Ok(successor) = &begun {
            if let Some(hold_off) = plan.hold_off {
                self.voter.hold_off = Some(now.after(hold_off));
            }
            if plan.reason == StopReason::Failback {
                self.voter.failback_to = Some(successor.clone());
            }
            master.data_check = DataCheck::of(&plan);
            master.hand_over(&mut self.voter, plan.clone(), Some(successor.clone()), now);
        } else if self.voter.is_leaving && !master.has_planned_stop() {
            master.leave(&mut self.voter, StopReason::Leaving, now);
        }
        if !master.has_planned_stop() || begun.is_ok() {
            self.voter.sampler.end_survey();
        }
        match (plan.asker, begun) {
            (Some(EditOrigin::Peer(from, nonce)), begun) => {
                let reply = HandoverReply { nonce, begun };
                self.voter.send(&from, Message::HandoverReply(reply));
            }
            (Some(EditOrigin::Client(_)), Err(why)) => self.refuse_handover(why),
            (Some(EditOrigin::Client(_)), Ok(_)) | (None, _) => {}
        }
    }

    /// Tells the waiting client why mastership stays where it is.
    fn refuse_handover(&mut self, why: HandoverRefusal) {
        let Some(PendingHandover { request, to, .. }) = self.pending_handover.take() else {
            return;
        };
        let target = to.and_then(|id| self.voter.members().find(&id));
        let is_on_standby = target.is_some_and(|member| member.standby.is_some());
        // On the wire, `Standby` has the code of `HeldOff`.
        let is_standby_meant = is_on_standby && why == HandoverRefusal::HeldOff;
        let why = if is_standby_meant { HandoverRefusal::Standby } else { why };
        self.answer(request, ClientReply::HandoverRefused(why));
    }

    fn wait(
        &mut self,
        now: Moment,
        request: RequestId,
        to: Option<NodeId>,
        nonce: Option<Nonce>,
        otherwise: ClientReply,
    ) {
        let deadline = self.client_deadline(now);
        let above =
            self.cluster_view.master.as_ref().map_or(self.voter.term(), |master| master.term);
        let from = self.cluster_view.master.as_ref().map(|master| master.id.clone());
        self.pending_handover =
            Some(PendingHandover { request, to, nonce, from, above, deadline, otherwise });
    }

    /// Until when a client waits for a new master.
    fn client_deadline(&self, now: Moment) -> Moment {
        let timing = self.voter.timing();
        now.after(timing.stop_budget())
            .after(timing.dead_after() * 2 + self.voter.sampling_allowance())
    }

    /// Another node forwards an operator's request: to the master, or to the requested node if
    /// there is no master.
    pub(crate) fn on_handover(&mut self, now: Moment, from: &NodeId, asked: &Handover) {
        // A node that an operator has named waits only for the promises to this caretaker.
        if self.is_caretaker()
            && asked.to.as_ref() == Some(from)
            && let Role::Master(master) = &mut self.role
        {
            master.is_asked_to_release = true;
            return;
        }
        let is_for_me = asked.to.as_ref() == Some(&self.voter.me);
        let begun = if is_for_me && !self.is_acting() && self.cluster_view.master.is_none() {
            self.stand_for_client(now, asked.is_forced == Some(true))
        } else {
            let asker = EditOrigin::Peer(from.clone(), asked.nonce);
            let plan = Plan::asked(asker, asked.to.clone(), StopReason::TransferAsked, now);
            let is_forced = asked.is_forced != Some(false);
            match self.plan_handover(now, Plan { is_forced, ..plan }) {
                // The reply follows once the handover begins.
                Ok(()) => return,
                Err(why) => Err(why),
            }
        };
        let reply = HandoverReply { nonce: asked.nonce, begun };
        self.voter.send(from, Message::HandoverReply(reply));
    }

    pub(crate) fn on_handover_reply(&mut self, reply: &HandoverReply) {
        let is_ours = self.pending_handover.as_ref().is_some_and(|e| e.nonce == Some(reply.nonce));
        if is_ours && let Err(why) = &reply.begun {
            self.refuse_handover(why.clone());
        }
    }

    /// Whether `request` is a handover whose reply is still to come.
    pub fn is_handing_over(&self, request: RequestId) -> bool {
        self.pending_handover.as_ref().is_some_and(|pending| pending.request == request)
    }

    /// Replies to the waiting client once a later master is seen, the handover is called off, or
    /// the time is up. The time does not run while the master is stopping (R83).
    pub(crate) fn check_pending_handover(&mut self, now: Moment) {
        if self.pending_handover.is_none() {
            return;
        }
        let called_off = self.voter.effects.events.iter().find_map(|event| {
            if let Event::HandoverCalledOff { why } = event { Some(why.clone()) } else { None }
        });
        if let Some(why) = called_off {
            return self.refuse_handover(why);
        }
        if self.stopping_master(now).is_some() {
            let deadline = self.client_deadline(now);
            if let Some(pending_handover) = &mut self.pending_handover {
                pending_handover.deadline = deadline;
            }
        }
        let Some(pending_handover) = &self.pending_handover else { return };
        let view = &self.cluster_view;
        let has_changed = view.changed_in > pending_handover.above;
        let seen = if has_changed { view.master.as_ref() } else { None };
        let answer = match seen {
            // The successor did not win, or the reply with the reason for the call-off was lost.
            Some(master) if pending_handover.from.as_ref() == Some(&master.id) => {
                ClientReply::HandoverRefused(HandoverRefusal::SuccessorLost)
            }
            Some(master) => ClientReply::HandedOver { to: master.id.clone(), term: master.term },
            None if now.has_surely_reached(pending_handover.deadline) => {
                pending_handover.otherwise.clone()
            }
            None => return,
        };
        let request = pending_handover.request;
        self.pending_handover = None;
        self.answer(request, answer);
    }
}

/// Decides whether `master` hands over by `plan` now, and to which node.
fn decide(master: &Master, voter: &NodeState, plan: &Plan, now: Moment) -> PlanVerdict {
    if !voter.activity.is_acting() {
        return PlanVerdict::Refuse(HandoverRefusal::NotMaster);
    }
    if master.has_planned_stop() || plan.yields_to_job(voter) {
        return PlanVerdict::Refuse(HandoverRefusal::Underway);
    }
    if !master.is_settled() {
        if plan.is_young(voter, now) {
            return PlanVerdict::Wait;
        }
        return PlanVerdict::Refuse(HandoverRefusal::EditPending);
    }
    master.handover_check(voter, now).decide(plan)
}

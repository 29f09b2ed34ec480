//! Handles the transfers and step-downs that a client or a peer requests, and tracks them until
//! they are complete.
//!
//! A handover has three stages. The master first plans it and sends a heartbeat to every peer
//! (`plan_handover`). It begins to stop only when the replies show that every precondition holds
//! (`advance_plan`). The client gets its reply when its node sees a new master, or after a timeout
//! (`check_pending_handover`).
//!
//! Three fields track a handover. The first is on the client's node, which need not be the master.
//! The other two are on the master, and are dropped with that role.
//!
//! | field | while it is set |
//! |---|---|
//! | `Node::pending_handover` | a local client awaits its reply, and further requests are refused |
//! | `Master::plan` | the master awaits the peers' replies, and still runs the services |
//! | `Master::planned_stop` | the master is ending its term (see the module `planned_stop`) |
//!
//! A master has at most one plan. These functions set it:
//!
//! | function | occasion | if a plan exists already |
//! |---|---|---|
//! | `plan_handover` | a client or peer asks | replaces it, unless that plan has an `asker` |
//! | `plan_to_leave` | the daemon shuts down | replaces it |
//! | `plan_hand_back` | a former master's stop has failed | does nothing |
//! | `Master::consider_move` | an automatic move is due | does nothing |
//!
//! Only `advance_plan` clears the plan. It runs in every step, and keeps the plan for as long as
//! `decide_plan` returns `Wait`.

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
///
/// `await_new_master` creates it, and afterwards only `deadline` changes. It is removed when the
/// client gets its reply:
///
/// | event | handled by | reply |
/// |---|---|---|
/// | this master refuses the plan | `inform_asker` | the refusal |
/// | a peer refuses the forwarded request | `on_handover_reply` | the refusal |
/// | this master calls the handover off | `check_pending_handover` | the refusal |
/// | the old master is elected again | `check_pending_handover` | `SuccessorLost` |
/// | another node becomes master | `check_pending_handover` | `HandedOver` |
/// | `deadline` passes | `check_pending_handover` | `timeout_reply` |
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct PendingHandover {
    request: RequestId,
    /// The requested master, if one was named.
    to: Option<NodeId>,
    /// The nonce that the reply must echo, if the request was forwarded to another node.
    nonce: Option<Nonce>,
    /// The master at the time of the request, if there was one.
    from: Option<NodeId>,
    /// The term at the time of the request. The new master must have a higher term.
    old_term: Term,
    /// When the client stops waiting. `check_pending_handover` postpones it in every step in which
    /// the old master is still stopping, or waits for a copy.
    deadline: Moment,
    /// The reply to send if no new master appears before the deadline.
    timeout_reply: ClientReply,
}

impl PendingHandover {
    pub(crate) fn deadline(&self) -> Moment {
        self.deadline
    }
}

/// Where a local client's transfer request is carried out.
enum TransferRoute {
    /// This node is the acting master, and plans the handover.
    PlanHere,
    /// No other node is master, and this node runs for election.
    StandHere,
    /// The request is sent to this node: the master, or the requested successor if there is no
    /// master.
    ForwardTo(NodeId),
}

impl Node {
    /// Dispatches the request of a local client.
    pub(crate) fn ask(&mut self, now: Moment, request: RequestId, client_request: ClientRequest) {
        match client_request {
            ClientRequest::Transfer { to } => self.ask_transfer(now, request, to, false),
            ClientRequest::ForceTransfer { to } => {
                self.ask_transfer(now, request, Some(to), true);
            }
            ClientRequest::StepDown { hold_off, reason } => {
                self.ask_step_down(now, request, hold_off, reason);
            }
            ClientRequest::Online { node } => self.state.want_online(node),
            ClientRequest::Propose { revision, document } => {
                self.ask_edit(now, request, revision, document);
            }
            ClientRequest::Attach { document } => self.ask_attach(now, request, document),
        }
    }

    fn answer(&mut self, request: RequestId, answer: ClientReply) {
        self.state.effects.answers.push((request, answer));
    }

    /// Handles a local client's request to transfer mastership to `to`, or to the best node if `to`
    /// is `None`. With `is_forced`, the new master may have older data than the current master
    /// (R72).
    fn ask_transfer(
        &mut self,
        now: Moment,
        request: RequestId,
        to: Option<NodeId>,
        is_forced: bool,
    ) {
        match self.start_transfer(now, request, to.clone(), is_forced) {
            Ok(nonce) => {
                self.await_new_master(now, request, to, nonce, ClientReply::HandoverUnknown);
            }
            Err(why) => self.answer(request, ClientReply::HandoverRefused(why)),
        }
    }

    /// Starts a transfer. Returns the nonce of the request if it was forwarded to another node.
    fn start_transfer(
        &mut self,
        now: Moment,
        request: RequestId,
        to: Option<NodeId>,
        is_forced: bool,
    ) -> Result<Option<Nonce>, HandoverRefusal> {
        match self.transfer_route(now, to.as_ref())? {
            TransferRoute::PlanHere => {
                let asker = EditOrigin::Client(request);
                let plan = Plan::asked(asker, to, StopReason::TransferAsked, now);
                self.plan_handover(now, Plan { is_forced, ..plan })?;
                Ok(None)
            }
            TransferRoute::StandHere => {
                self.stand_for_client(now, is_forced)?;
                Ok(None)
            }
            TransferRoute::ForwardTo(recipient) => {
                let nonce = self.state.nonce();
                let handover = Handover { nonce, to, is_forced };
                self.state.send(&recipient, Message::Handover(handover));
                Ok(Some(nonce))
            }
        }
    }

    /// Decides which node carries out a transfer to `to`, or why the transfer is refused at once.
    fn transfer_route(
        &self,
        now: Moment,
        to: Option<&NodeId>,
    ) -> Result<TransferRoute, HandoverRefusal> {
        if self.pending_handover.is_some() {
            return Err(HandoverRefusal::Underway);
        }
        if self.is_acting() {
            return Ok(TransferRoute::PlanHere);
        }

        if self.has_suspended_master(now) {
            return Err(HandoverRefusal::Suspended);
        }
        if self.stopping_master(now).is_some() {
            return Err(HandoverRefusal::Underway);
        }
        let master = self.cluster_view.master.as_ref().map(|master| &master.id);
        if to.is_some() && to == master {
            return Err(HandoverRefusal::AlreadyMaster);
        }

        // The request goes to the master. If there is no master, it goes to the requested
        // successor, which then runs for election. If no successor was named either, this node runs
        // for election.
        let recipient = master.or(to).unwrap_or(&self.state.me);
        if *recipient == self.state.me {
            Ok(TransferRoute::StandHere)
        } else if self.state.knows(recipient) {
            Ok(TransferRoute::ForwardTo(recipient.clone()))
        } else {
            Err(HandoverRefusal::NotElectable)
        }
    }

    /// Handles a request that this node become master while there is none. The node runs for
    /// election as soon as it is allowed to. The request expires when the client stops waiting.
    ///
    /// Returns this node's id, as the successor to report to the requester.
    fn stand_for_client(
        &mut self,
        now: Moment,
        is_forced: bool,
    ) -> Result<NodeId, HandoverRefusal> {
        // This node has already won an election, or is still stopping after its last term.
        let is_winner = matches!(self.role, Role::Master(_)) && !self.is_caretaker();
        if is_winner || self.state.safety.activity != Activity::Idle {
            return Err(HandoverRefusal::Underway);
        }
        if !self.state.is_able() {
            return Err(HandoverRefusal::NotElectable);
        }

        // Refuse if this node's data is too far behind that of the last master (R98).
        let own_position = self.state.freshness();
        if !is_forced && let Some(last) = self.state.barring(&self.state.me, own_position) {
            return Err(HandoverRefusal::DataBehind { master: last.value, target: own_position });
        }

        // Neither field is ever cleared. `is_forced` counts only until `asked_to_stand` expires.
        self.state.asked_to_stand = Some(self.client_deadline(now));
        self.state.is_forced = is_forced;
        Ok(self.state.me.clone())
    }

    /// Handles a request that this master hand over to any other node, and then avoid running for
    /// election for `hold_off`.
    fn ask_step_down(
        &mut self,
        now: Moment,
        request: RequestId,
        hold_off: Duration,
        reason: StepDownReason,
    ) {
        if !self.is_acting() {
            let is_suspended = self.has_suspended_master(now);
            let why =
                if is_suspended { HandoverRefusal::Suspended } else { HandoverRefusal::NotMaster };
            return self.answer(request, ClientReply::HandoverRefused(why));
        }

        if reason == StepDownReason::GuardLost {
            self.end_at_once(now, reason);
            return self.answer(request, ClientReply::SteppedDown);
        }

        self.state.failbacks.note_fault();
        if StopReason::from(reason).is_giving_up() {
            self.state.note_failing_programs(now);
        }

        // Every reason except an operator's request is a fault, such as a failing hook or program.
        // If automatic handovers are off, refuse the step-down and remain master despite the fault.
        if reason != StepDownReason::Operator && !self.state.moves_by_itself() {
            self.state.stay_with(reason.into(), now);
            return self.answer(request, ClientReply::HandoverRefused(HandoverRefusal::ByHandOnly));
        }

        if self.pending_handover.is_some() {
            return self.answer(request, ClientReply::HandoverRefused(HandoverRefusal::Underway));
        }

        let asker = EditOrigin::Client(request);
        let plan = Plan::asked(asker, None, reason.into(), now);
        match self.plan_handover(now, Plan { hold_off: Some(hold_off), ..plan }) {
            Ok(()) => self.await_new_master(now, request, None, None, ClientReply::SteppedDown),
            Err(why) => self.answer(request, ClientReply::HandoverRefused(why)),
        }
    }

    /// Ends this master's term immediately, without waiting for a successor or a pending edit. This
    /// is needed when the hook supervisor is lost, because no other process would stop the hooks in
    /// time (R33).
    fn end_at_once(&mut self, now: Moment, reason: StepDownReason) {
        if let Role::Master(master) = &mut self.role
            && !master.has_planned_stop()
        {
            master.leave(&mut self.state, reason.into(), now);
        }
    }

    /// Returns whether a master has been elected, but runs nothing because a maintenance has
    /// stopped all services (R77).
    fn has_suspended_master(&self, now: Moment) -> bool {
        let has_master =
            matches!(self.role, Role::Master(_)) || self.state.running_promise(now).is_some();
        self.state.is_suspended() && has_master
    }

    /// Returns whether this node holds the lease only for monitoring, and does not act as master
    /// (N9).
    fn is_caretaker(&self) -> bool {
        matches!(self.role, Role::Master(_)) && self.state.other_incumbent().is_some()
    }

    fn is_acting(&self) -> bool {
        self.state.safety.activity.is_acting()
    }

    /// Plans a handover if its preconditions hold according to the peers' last reports, and sends a
    /// new heartbeat to every peer. The master stops nothing until the peers have replied (R36).
    fn plan_handover(&mut self, now: Moment, mut plan: Plan) -> Result<(), HandoverRefusal> {
        let Role::Master(master) = &mut self.role else { return Err(HandoverRefusal::NotMaster) };

        // The new plan may replace a handover that the master has planned by itself, but not one
        // that a client or peer has requested.
        if let Some(earlier_asker) = master.plan.as_ref().and_then(|earlier| earlier.asker.as_ref())
        {
            let is_duplicate = plan.asker.as_ref() == Some(earlier_asker);
            return if is_duplicate { Ok(()) } else { Err(HandoverRefusal::Underway) };
        }

        // If the master gives up because a hook or a program keeps failing, only some nodes are
        // worth trying as its successor. `choose_for_programs` selects them.
        if plan.reason.is_giving_up() {
            plan.choices = Some(master.handover_check(&self.state, now).choose_for_programs()?);
        }
        if let PlanVerdict::Refuse(why) = decide_plan(master, &self.state, &plan, now) {
            return Err(why);
        }

        master.heartbeat_all_peers(&mut self.state, now);
        master.plan = Some(plan);
        Ok(())
    }

    /// Plans a handover because this master is shutting down. The master stops even if no node can
    /// take over.
    pub(crate) fn plan_to_leave(&mut self, now: Moment) {
        // A caretaker, which holds the lease only for monitoring, has no services to hand over.
        // `Master::advance` releases its term at once.
        if self.is_caretaker() {
            return;
        }
        let Role::Master(master) = &mut self.role else { return };

        let plan = Plan::unasked(None, StopReason::Leaving, now);
        match decide_plan(master, &self.state, &plan, now) {
            PlanVerdict::Wait => {
                master.heartbeat_all_peers(&mut self.state, now);
                master.plan = Some(plan);
            }
            PlanVerdict::Begin(_) | PlanVerdict::Refuse(_) => {
                master.leave(&mut self.state, StopReason::Leaving, now);
            }
        }
    }

    /// Plans a handover to the former master `holder`, whose stop has failed (R221). The daemon
    /// repeats the request if the handover does not happen.
    pub(crate) fn plan_hand_back(&mut self, now: Moment, holder: NodeId) {
        let Role::Master(master) = &mut self.role else { return };
        if master.plan.is_none() && !master.has_planned_stop() && self.state.awaits_fence {
            master.heartbeat_all_peers(&mut self.state, now);
            master.plan = Some(Plan::unasked(Some(holder), StopReason::HolderLeads, now));
        }
    }

    /// Begins or refuses the planned handover once the necessary replies have arrived, and informs
    /// the requester.
    pub(crate) fn advance_plan(&mut self, now: Moment) {
        let Role::Master(master) = &mut self.role else { return };
        let Some(mut plan) = master.plan.take() else { return };

        // If the decision depends on how up to date the voters' data is, ask them for new
        // measurements (R97).
        if plan.needs_samples(&self.state) && !master.has_planned_stop() {
            self.state.survey(plan.since, now);
        }
        if master.handover_check(&self.state, now).for_reason(&plan.reason).awaits_copy(&plan) {
            plan.awaited_copy_at = Some(now);
        }

        let begun = match decide_plan(master, &self.state, &plan, now) {
            PlanVerdict::Wait => {
                master.plan = Some(plan);
                return;
            }
            PlanVerdict::Begin(successor) => {
                begin_handover(master, &mut self.state, &plan, &successor, now);
                Ok(successor)
            }
            PlanVerdict::Refuse(why) => {
                if matches!(why, HandoverRefusal::DataBehind { .. }) {
                    master.data_refused_at = Some(now);
                }
                give_up_plan(master, &mut self.state, now);
                Err(why)
            }
        };
        self.inform_asker(plan.asker, begun);
    }

    /// Reports the decision on a plan to the client or peer that requested it, if any.
    fn inform_asker(&mut self, asker: Option<EditOrigin>, begun: Result<NodeId, HandoverRefusal>) {
        // A peer gets its reply now, whether the handover has begun or was refused. A local client
        // gets a reply now only for a refusal. Otherwise it waits until the new master appears.
        match (asker, begun) {
            (Some(EditOrigin::Peer(from, nonce)), begun) => {
                let reply = HandoverReply { nonce, begun };
                self.state.send(&from, Message::HandoverReply(reply));
            }
            (Some(EditOrigin::Client(_)), Err(why)) => self.refuse_handover(why),
            (Some(EditOrigin::Client(_)), Ok(_)) | (None, _) => {}
        }
    }

    /// Sends the reason for a refused handover to the waiting client.
    fn refuse_handover(&mut self, why: HandoverRefusal) {
        let Some(PendingHandover { request, to, .. }) = self.pending_handover.take() else {
            return;
        };

        let target = to.and_then(|id| self.state.members().find(&id));
        let is_on_standby = target.is_some_and(|member| member.standby.is_some());
        // On the wire, the refusal `Standby` is sent as `HeldOff`, because it has no code of its
        // own. Convert it back if cluster.yaml shows that the intended successor is on standby.
        let is_standby_meant = is_on_standby && why == HandoverRefusal::HeldOff;
        let why = if is_standby_meant { HandoverRefusal::Standby } else { why };

        self.answer(request, ClientReply::HandoverRefused(why));
    }

    /// Registers the client of `request` as waiting for a new master. `nonce` is set if the request
    /// was forwarded to another node. `timeout_reply` is sent if no new master appears in time.
    fn await_new_master(
        &mut self,
        now: Moment,
        request: RequestId,
        to: Option<NodeId>,
        nonce: Option<Nonce>,
        timeout_reply: ClientReply,
    ) {
        let deadline = self.client_deadline(now);
        let old_term =
            self.cluster_view.master.as_ref().map_or(self.state.term(), |master| master.term);
        let from = self.cluster_view.master.as_ref().map(|master| master.id.clone());

        self.pending_handover =
            Some(PendingHandover { request, to, nonce, from, old_term, deadline, timeout_reply });
    }

    /// Returns the deadline for a client that begins to wait for a new master at `now`.
    fn client_deadline(&self, now: Moment) -> Moment {
        let timing = self.state.timing();
        now.after(timing.stop_budget())
            .after(timing.dead_after() * 2 + self.state.sampling_allowance())
    }

    /// Handles an operator's transfer request that another node has forwarded. This node receives
    /// the request either as the master, or as the requested successor if there is no master.
    pub(crate) fn on_handover(&mut self, now: Moment, from: &NodeId, request: &Handover) {
        // This node is only a caretaker, which holds the lease for monitoring but runs no services.
        // An operator has chosen the sender as master. The voters cannot elect the sender while
        // they are bound to this node, so this node must release its term.
        if self.is_caretaker()
            && request.to.as_ref() == Some(from)
            && let Role::Master(master) = &mut self.role
        {
            master.is_asked_to_release = true;
            return;
        }

        let is_for_me = request.to.as_ref() == Some(&self.state.me);
        let begun = if is_for_me && !self.is_acting() && self.cluster_view.master.is_none() {
            self.stand_for_client(now, request.is_forced)
        } else {
            let asker = EditOrigin::Peer(from.clone(), request.nonce);
            let plan = Plan::asked(asker, request.to.clone(), StopReason::TransferAsked, now);
            match self.plan_handover(now, Plan { is_forced: request.is_forced, ..plan }) {
                // `advance_plan` sends the reply when the handover begins or is refused.
                Ok(()) => return,
                Err(why) => Err(why),
            }
        };

        let reply = HandoverReply { nonce: request.nonce, begun };
        self.state.send(from, Message::HandoverReply(reply));
    }

    /// Passes a peer's refusal of a forwarded transfer on to the waiting client. If the handover
    /// has begun, the client keeps waiting for the new master.
    pub(crate) fn on_handover_reply(&mut self, reply: &HandoverReply) {
        let is_ours = self
            .pending_handover
            .as_ref()
            .is_some_and(|pending| pending.nonce == Some(reply.nonce));
        if is_ours && let Err(why) = &reply.begun {
            self.refuse_handover(why.clone());
        }
    }

    /// Returns whether `request` is a handover whose client is still waiting for the reply.
    pub fn is_handing_over(&self, request: RequestId) -> bool {
        self.pending_handover.as_ref().is_some_and(|pending| pending.request == request)
    }

    /// Replies to the waiting client once a master of a later term appears, the handover is
    /// canceled, or the deadline has passed. The deadline is extended while the old master is
    /// stopping (R83), or waits for a copy (R332).
    pub(crate) fn check_pending_handover(&mut self, now: Moment) {
        if self.pending_handover.is_none() {
            return;
        }

        // Check whether the master has canceled the handover earlier in this step.
        let called_off = self.state.effects.events.iter().find_map(|event| {
            if let Event::HandoverCalledOff { why } = event { Some(why.clone()) } else { None }
        });
        if let Some(why) = called_off {
            return self.refuse_handover(why);
        }

        if self.stopping_master(now).is_some() || self.state.is_comparing_for_handover(now) {
            let deadline = self.client_deadline(now);
            if let Some(pending_handover) = &mut self.pending_handover {
                pending_handover.deadline = deadline;
            }
        }

        let Some(pending_handover) = &self.pending_handover else { return };
        let view = &self.cluster_view;
        let has_changed = view.changed_in > pending_handover.old_term;
        let new_master = if has_changed { view.master.as_ref() } else { None };
        let answer = match new_master {
            // The old master was elected again. Either the successor did not win, or the handover
            // was canceled and the reply with the reason was lost.
            Some(master) if pending_handover.from.as_ref() == Some(&master.id) => {
                ClientReply::HandoverRefused(HandoverRefusal::SuccessorLost)
            }
            Some(master) => ClientReply::HandedOver { to: master.id.clone(), term: master.term },
            None if now.has_surely_reached(pending_handover.deadline) => {
                pending_handover.timeout_reply.clone()
            }
            None => return,
        };

        let request = pending_handover.request;
        self.pending_handover = None;
        self.answer(request, answer);
    }
}

/// Decides whether `master` begins the planned handover now, waits or refuses it. Also chooses the
/// successor.
fn decide_plan(master: &Master, state: &NodeState, plan: &Plan, now: Moment) -> PlanVerdict {
    if !state.safety.activity.is_acting() {
        return PlanVerdict::Refuse(HandoverRefusal::NotMaster);
    }
    let has_standby_ended = plan.reason == StopReason::Standby && !state.is_on_standby();
    if master.has_planned_stop() || plan.yields_to_job(state) || has_standby_ended {
        return PlanVerdict::Refuse(HandoverRefusal::Underway);
    }

    // An uncommitted change of cluster.yaml blocks the handover. A recent request waits briefly for
    // the commit.
    if !master.is_settled() {
        if plan.is_young(state, now) {
            return PlanVerdict::Wait;
        }
        return PlanVerdict::Refuse(HandoverRefusal::EditPending);
    }

    master.handover_check(state, now).for_reason(&plan.reason).decide(plan)
}

/// Carries out `plan`: `master` begins to stop in favour of `successor`.
fn begin_handover(
    master: &mut Master,
    state: &mut NodeState,
    plan: &Plan,
    successor: &NodeId,
    now: Moment,
) {
    if let Some(hold_off) = plan.hold_off {
        state.hold_off = Some(now.after(hold_off));
    }
    if plan.reason == StopReason::Failback {
        state.failback_to = Some(successor.clone());
    }

    master.data_check = DataCheck::of(plan);
    master.hand_over(state, plan.clone(), Some(successor.clone()), now);

    // The plan is decided, so stop asking the voters for new measurements of their data.
    state.sampler.end_survey();
}

/// Cleans up after a plan that was refused.
fn give_up_plan(master: &mut Master, state: &mut NodeState, now: Moment) {
    // A master that is shutting down stops even without a successor.
    if state.is_leaving && !master.has_planned_stop() {
        master.leave(state, StopReason::Leaving, now);
    }

    // Stop asking the voters for new measurements of their data, unless a planned stop is under
    // way. That stop may still need the measurements.
    if !master.has_planned_stop() {
        state.sampler.end_survey();
    }
}

//! The effect of each message on a node: its persistent state, its promise, its role.
//!
//! The roles do not continue here. After every message `node` does all that has become due.

use core::time::Duration;

use crate::data::durable::Document;
use crate::data::effects::{Alarm, StopReason};
use crate::data::message::{
    Append, AppendAck, Heartbeat, HeartbeatReply, Message, Offer, PeerState, Release, Released,
    VoteRefusal, VoteReply, VoteRequest,
};
use crate::data::types::{Moment, NodeId};
use crate::data::undo::ReleasedTerm;
use crate::mutant::Rule;
use crate::node::{Node, Role};
use crate::roles::follower::{self, HeartbeatOutcome};
use crate::roles::transition::{StandDelay, Transition};
use crate::state::activity::Activity;
use crate::state::register::Relation;

impl Node {
    pub(crate) fn receive(&mut self, now: Moment, from: &NodeId, message: Message) {
        if *from == self.voter.me || !self.voter.knows(from) {
            return;
        }
        let dead_after = self.voter.dead_after();
        self.voter.peers.touch(from, now, dead_after);
        match message {
            Message::Beat(presence) => self.note_report(now, from, presence, false),
            Message::Heartbeat(beat) => {
                self.note_report(now, from, beat.presence.clone(), true);
                self.on_heartbeat(now, from, &beat);
            }
            Message::HeartbeatAck(ack) => {
                self.note_report(now, from, ack.presence.clone(), true);
                if let Role::Master(master) = &mut self.role {
                    let transition = master.on_heartbeat_ack(&mut self.voter, from, &ack, now);
                    self.enter_role(transition, now);
                }
            }
            Message::PreVote(asked) => self.on_pre_vote(now, from, &asked),
            Message::Vote(asked) => self.on_vote(now, from, &asked),
            Message::PreVoteReply(vote_reply) => {
                if let Role::Candidate(candidate) = &mut self.role {
                    let transition =
                        candidate.on_pre_vote_reply(&mut self.voter, from, &vote_reply, now);
                    self.enter_role(transition, now);
                }
            }
            Message::VoteReply(vote_reply) => {
                if let Role::Candidate(candidate) = &mut self.role {
                    let transition =
                        candidate.on_vote_reply(&mut self.voter, from, &vote_reply, now);
                    self.enter_role(transition, now);
                }
            }
            Message::Append(append) => self.on_append(now, from, append),
            Message::AppendAck(ack) => {
                if let Role::Master(master) = &mut self.role {
                    let transition = master.on_append_ack(&mut self.voter, from, &ack, now);
                    self.enter_role(transition, now);
                }
            }
            Message::Fetch(fetch) => {
                let document = self.voter.durable().accepted.clone();
                if document.position > fetch.have && !self.voter.is_storage_failed() {
                    self.voter.send_after_record(from, Message::Offer(Offer { document }));
                }
            }
            Message::Offer(offer) => self.on_offer(now, from, offer.document),
            Message::Release(release) => self.on_release(now, from, &release),
            Message::TimeoutNow(release) => self.on_timeout_now(now, from, &release),
            Message::Handover(handover) => self.on_handover(now, from, &handover),
            Message::HandoverReply(reply) => self.on_handover_reply(&reply),
            Message::Edit(edit) => self.on_edit(now, from, &edit),
            Message::EditReply(reply) => self.on_edit_reply(reply),
        }
    }

    // ---- peers -------------------------------------------------------------------------------

    fn note_report(&mut self, now: Moment, from: &NodeId, presence: PeerState, is_renewal: bool) {
        let timing = self.voter.timing();
        let theirs = presence.position;
        self.voter.on_peer_outlook(from, presence.outlook.as_deref(), now);
        self.voter.on_peer_sample(from, &presence, now);
        self.voter.on_peer_last_master(from, &presence, now);
        self.voter.on_peer_undo(from, &presence, now);
        let was_exiting = self.voter.is_exiting(from);
        let late = self.voter.lateness(from, &presence, is_renewal, now);
        if self.voter.peers.note_report(from, &self.voter.me, presence, is_renewal, now, &timing) {
            self.voter.alarm(Alarm::ClockRate { voter: from.clone() }, now);
        }
        if let Some(late) = late
            && let Some(adaptive) = &mut self.voter.adaptive
        {
            let round_trip = self.voter.peers.get(from).and_then(|peer| peer.round_trip);
            adaptive.note_delay(from, late.max(round_trip.unwrap_or_default()));
        }
        let awaits_answer = !was_exiting && self.voter.is_exiting(from);
        if let Role::Master(master) = &mut self.role
            && awaits_answer
            && self.voter.departure.is_holder
        {
            master.heartbeat_new_peer(&mut self.voter, from, now);
        }
        if !self.is_master() {
            self.voter.fetch_if_behind(from, theirs, now);
        }
    }

    fn on_heartbeat(&mut self, now: Moment, from: &NodeId, beat: &Heartbeat) {
        match follower::on_heartbeat(&mut self.voter, from, beat, now) {
            HeartbeatOutcome::Nothing => {}
            HeartbeatOutcome::Superseded => {
                self.voter.pending_term = Some(beat.term);
                self.voter.stop_acting(StopReason::Superseded { by: from.clone() }, now, now);
                if matches!(self.role, Role::Master(_)) {
                    self.enter_role(Transition::Follow(StandDelay::from(now)), now);
                }
            }
            HeartbeatOutcome::Master => match &mut self.role {
                Role::Follower(follower) => follower.followed(now),
                Role::Candidate(_) | Role::Master(_) => {
                    self.enter_role(Transition::Follow(StandDelay::from(now)), now);
                }
            },
        }
    }

    fn on_pre_vote(&mut self, now: Moment, from: &NodeId, asked: &VoteRequest) {
        let verdict = self.voter.poll(now, self.lease_left(now)).pre_vote(from, asked);
        let vote_reply = self.vote_reply(now, from, asked, verdict);
        self.reply(from, Message::PreVoteReply(vote_reply));
        self.fetch_for(now, from, asked);
    }

    fn on_vote(&mut self, now: Moment, from: &NodeId, asked: &VoteRequest) {
        self.note_relayed_release(now, asked);
        let would_grant = self.voter.poll(now, self.lease_left(now)).vote(from, asked).is_ok();
        if !would_grant || !self.voter.defer_vote(from, asked, now) {
            self.answer_vote(now, from, asked);
        }
    }

    /// Decides the requests whose sample has arrived, or is overdue (R96).
    pub(crate) fn answer_deferred_votes(&mut self, now: Moment) {
        for (from, asked) in self.voter.sampler.take_ready_votes() {
            // If another node has become master meanwhile, its heartbeats end that candidacy.
            if self.voter.running_promise(now).is_none_or(|promise| promise.holder == from) {
                self.answer_vote(now, &from, &asked);
            }
        }
    }

    fn answer_vote(&mut self, now: Moment, from: &NodeId, asked: &VoteRequest) {
        let verdict = self.voter.poll(now, self.lease_left(now)).vote(from, asked);
        match &verdict {
            Ok(()) => {
                self.voter.disk_state.enter_term(asked.term, Some(from));
                let floor = now.after(self.voter.timing().vote_limit());
                self.wait_after_new_term(floor, now);
            }
            Err(VoteRefusal::PositionBehind { .. } | VoteRefusal::DataBehind { .. })
                if asked.term > self.voter.term() =>
            {
                self.voter.disk_state.adopt_term(asked.term);
                self.wait_after_new_term(now, now);
            }
            Err(_) if !self.is_master() && !self.voter.keeps(Rule::RefusedTerm) => {
                self.voter.disk_state.adopt_term(asked.term);
            }
            Err(_) => {}
        }
        let vote_reply = self.vote_reply(now, from, asked, verdict);
        self.reply(from, Message::VoteReply(vote_reply));
        self.fetch_for(now, from, asked);
    }

    /// Replies once everything that the reply refers to is on disk. A failed disk is reported at
    /// once.
    fn reply(&mut self, to: &NodeId, message: Message) {
        if self.voter.is_storage_failed() {
            self.voter.send(to, message);
        } else {
            self.voter.send_after_vote(to, message);
        }
    }

    /// A later term was entered. Stands again after the normal delay, but not before `floor`.
    fn wait_after_new_term(&mut self, floor: Moment, now: Moment) {
        match &mut self.role {
            Role::Follower(follower) => follower.yield_until(floor),
            Role::Candidate(_) | Role::Master(_) => {
                self.enter_role(Transition::Follow(StandDelay::from(floor)), now);
            }
        }
    }

    /// A successor forwards the release on which its candidacy is based. It is valid only for a
    /// term before that of the candidacy, in which this node took part.
    fn note_relayed_release(&mut self, now: Moment, asked: &VoteRequest) {
        let Some(Released { holder, term, is_undone }) = &asked.release else { return };
        if self.voter.knows(holder) && *term < asked.term && *term <= self.voter.term() {
            let released = ReleasedTerm { term: *term, is_undone: *is_undone };
            self.voter.record_release(holder, released, now);
        }
    }

    fn is_master(&self) -> bool {
        matches!(self.role, Role::Master(_))
    }

    fn fetch_for(&mut self, now: Moment, from: &NodeId, asked: &VoteRequest) {
        if !self.is_master() {
            self.voter.fetch_if_behind(from, asked.position, now);
        }
    }

    fn vote_reply(
        &mut self,
        now: Moment,
        from: &NodeId,
        asked: &VoteRequest,
        verdict: Result<(), VoteRefusal>,
    ) -> VoteReply {
        let hash = asked.hash.unwrap_or(self.voter.durable().accepted.hash);
        let is_other = self.voter.compare(from, asked.position, hash, now) == Relation::Conflict;
        let durable = self.voter.durable();
        let voters = durable.accepted.config.members.voters().map(|member| member.id.clone());
        VoteReply {
            rivals: is_other.then(|| voters.collect()),
            candidacy: asked.term,
            nonce: asked.nonce,
            term: durable.term,
            position: durable.accepted.position,
            storage: durable.identity.storage,
            verdict: match verdict {
                Ok(()) => HeartbeatReply::Granted,
                Err(why) => HeartbeatReply::Refused(why),
            },
        }
    }

    // ---- documents ---------------------------------------------------------------------------

    /// A document from the master: accepted and, once on disk, acknowledged (R71, R2).
    fn on_append(&mut self, now: Moment, from: &NodeId, append: Append) {
        let Append { term, document } = append;
        let is_master = self.voter.master_of.as_ref() == Some(&(term, from.clone()));
        let fits = term == self.voter.term()
            && document.position.term <= term
            && document.config.cluster == self.voter.durable().identity.cluster;
        if !is_master || !fits || self.voter.is_storage_failed() {
            return;
        }
        let Document { position, hash, .. } = document;
        match self.voter.compare(from, position, hash, now) {
            Relation::Newer => self.voter.disk_state.accept(document),
            Relation::Same => {}
            Relation::Older if !self.voter.keeps(Rule::NewerDocument) => {
                self.voter.disk_state.accept(document);
            }
            Relation::Older | Relation::Conflict => return,
        }
        let storage = self.voter.durable().identity.storage;
        let ack = Message::AppendAck(AppendAck { term, position, hash, storage });
        if self.voter.keeps(Rule::DurableAck) {
            self.voter.send_after_record(from, ack);
        } else {
            self.voter.send(from, ack);
        }
    }

    /// A fetched document: accepted if newer, together with its term, and never acknowledged (R71).
    fn on_offer(&mut self, now: Moment, from: &NodeId, document: Document) {
        let Document { position, hash, .. } = document;
        // Its term may be far ahead if the document itself names a term near it.
        let known = self.voter.durable().highest_term().max(document.config.term);
        if known.is_jump_to(position.term) {
            self.voter.alarm(Alarm::TermJump { peer: from.clone(), term: position.term }, now);
            return;
        }
        let fits = document.config.cluster == self.voter.durable().identity.cluster
            && self.voter.activity == Activity::Idle
            && !self.voter.is_storage_failed()
            && !self.is_master();
        if fits && self.voter.compare(from, position, hash, now) == Relation::Newer {
            self.voter.disk_state.accept(document);
            if matches!(self.role, Role::Candidate(_)) {
                self.enter_role(Transition::Follow(StandDelay::from(now)), now);
            }
        }
    }

    // ---- releases ----------------------------------------------------------------------------

    fn on_release(&mut self, now: Moment, from: &NodeId, release: &Release) {
        if !self.voter.has_released(from, release.term) {
            self.voter.sampler.note_release();
        }
        self.voter.record_release(from, release.released(), now);
        if let Role::Follower(follower) = &mut self.role {
            let head_start = match &release.successor {
                Some(_) => self.voter.timing().head_start(),
                None => Duration::ZERO,
            };
            follower.yield_until(now.after(head_start));
        }
    }

    /// The old master asks this node to lead next (R37, R39).
    fn on_timeout_now(&mut self, now: Moment, from: &NodeId, release: &Release) {
        let term = release.term;
        self.voter.record_release(from, release.released(), now);
        let is_present = term == self.voter.term()
            && self.voter.master_of.as_ref() == Some(&(term, from.clone()));
        let is_valid = (is_present || !self.voter.keeps(Rule::TimeoutNowTerm))
            && release.successor.as_ref() == Some(&self.voter.me)
            && self.timeout_now_of != Some(term);
        let is_free = matches!(self.role, Role::Follower(_))
            && self.voter.activity == Activity::Idle
            && self.voter.is_able();
        if !is_valid || !is_free {
            return;
        }
        self.timeout_now_of = Some(term);
        self.voter.forced_term = if release.is_forced { term.next() } else { None };
        let release = Released { holder: from.clone(), term, is_undone: release.is_undone };
        self.enter_role(Transition::Stand(Some(release)), now);
    }
}

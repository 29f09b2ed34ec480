//! Handles the messages from peers, and applies them to the node's persistent state, its promise
//! and its role.
//!
//! This module does not do follow-up work, such as starting an election after a release.
//! `Node::step` does that by advancing the current role after every message.
//!
//! A *promise* is a voter's commitment not to elect another master for a given time. A *position*
//! is the term and version of a cluster.yaml. `keeps(rule)` is a switch that only mutation tests
//! turn off. Read it as `true`.
//!
//! The handlers in this file change the term and the role as follows. `receive` passes the replies
//! to a master's or a candidate's messages to that role, and drops them in any other role.
//!
//! | message | this node's term | this node's role |
//! |---|---|---|
//! | `Beat`, `PreVote`, `Fetch`, `Append`, `Release` | stays | stays |
//! | `Heartbeat`, accepted | the sender's | follower |
//! | `Heartbeat` of a later term while programs run | stays until they stop | a master steps down |
//! | `Vote`, granted | the candidate's | follower |
//! | `Vote` of a later term, refused as the candidate is behind | the candidate's | follower |
//! | `Vote`, refused otherwise | stays | stays |
//! | `Offer`, accepted | the file's, if that is later | follower |
//! | `TimeoutNow`, accepted | left to the candidacy | candidate, if it may run |
//!
//! A reply must not state anything that a crash could undo, so there are three ways to send:
//!
//! | function | waits until this is on disk | used for |
//! |---|---|---|
//! | `send_after_vote` | the term and the vote | `PreVoteReply`, `VoteReply` |
//! | `send_after_record` | all persistent state | `AppendAck`, `Offer` |
//! | `send` | nothing | `PreVoteReply` and `VoteReply` after a disk failure |
//!
//! Three fields carry the result of a message into later steps:
//!
//! | field | written by | used by |
//! |---|---|---|
//! | `state.pending_term` | `on_heartbeat` | `NodeState::stopped`, which takes and adopts it |
//! | `timeout_now_of` | `on_timeout_now` | the same function, to ignore a duplicate |
//! | `state.forced_term` | `on_timeout_now` | `Status::is_forced`, while the node is in that term |

use core::time::Duration;

use crate::data::durable::Document;
use crate::data::effects::{Alarm, StopReason};
use crate::data::message::{
    Append, AppendAck, Fetch, Heartbeat, Message, Offer, PeerState, Release, Released, VoteRefusal,
    VoteReply, VoteRequest, VoterDecision,
};
use crate::data::types::{Moment, NodeId, Term};
use crate::data::undo::ReleasedTerm;
#[cfg(test)]
use crate::mutant;
use crate::mutant::Rule;
use crate::node::{Node, Role};
use crate::roles::follower::{self, HeartbeatOutcome};
use crate::roles::transition::{StandDelay, Transition};
use crate::state::activity::Activity;
use crate::state::register::Relation;

/// The kind of message in which a peer has reported its state.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ReportKind {
    /// A `Beat`, which does not affect the lease.
    Beat,
    /// A `Heartbeat` or its acknowledgement, which renew the lease.
    Renewal,
}

impl Node {
    /// Dispatches a message from a peer. Messages from non-members are ignored.
    pub(crate) fn receive(&mut self, now: Moment, from: &NodeId, message: Message) {
        if *from == self.state.me || !self.state.knows(from) {
            return;
        }

        let dead_after = self.state.dead_after();
        self.state.peers.touch(from, now, dead_after);

        match message {
            Message::Beat(presence) => self.note_report(now, from, presence, ReportKind::Beat),
            Message::Heartbeat(beat) => {
                self.note_report(now, from, beat.presence.clone(), ReportKind::Renewal);
                self.on_heartbeat(now, from, &beat);
            }
            Message::HeartbeatAck(ack) => {
                self.note_report(now, from, ack.presence.clone(), ReportKind::Renewal);
                if let Role::Master(master) = &mut self.role {
                    let transition = master.on_heartbeat_ack(&mut self.state, from, &ack, now);
                    self.enter_role(transition, now);
                }
            }
            Message::PreVote(request) => self.on_pre_vote(now, from, &request),
            Message::Vote(request) => self.on_vote(now, from, &request),
            Message::PreVoteReply(vote_reply) => {
                if let Role::Candidate(candidate) = &mut self.role {
                    let transition =
                        candidate.on_pre_vote_reply(&mut self.state, from, &vote_reply, now);
                    self.enter_role(transition, now);
                }
            }
            Message::VoteReply(vote_reply) => {
                if let Role::Candidate(candidate) = &mut self.role {
                    let transition =
                        candidate.on_vote_reply(&mut self.state, from, &vote_reply, now);
                    self.enter_role(transition, now);
                }
            }
            Message::Append(append) => self.on_append(now, from, append),
            Message::AppendAck(ack) => {
                if let Role::Master(master) = &mut self.role {
                    let transition = master.on_append_ack(&mut self.state, from, &ack, now);
                    self.enter_role(transition, now);
                }
            }
            Message::Fetch(fetch) => self.on_fetch(from, &fetch),
            Message::Offer(offer) => self.on_offer(now, from, offer.document),
            Message::Release(release) => self.on_release(now, from, &release),
            Message::TimeoutNow(release) => self.on_timeout_now(now, from, &release),
            Message::Handover(handover) => self.on_handover(now, from, &handover),
            Message::HandoverReply(reply) => self.on_handover_reply(&reply),
            Message::Edit(edit) => self.on_edit(now, from, &edit),
            Message::EditReply(reply) => self.on_edit_reply(reply),
        }
    }

    fn is_master(&self) -> bool {
        matches!(self.role, Role::Master(_))
    }

    /// Returns whether `peer` is the last master that this node has recognized, and `term` is the
    /// term of that mastership.
    fn is_recognized_master(&self, peer: &NodeId, term: Term) -> bool {
        self.state.safety.master_of.as_ref() == Some(&(term, peer.clone()))
    }

    /// Makes this node a follower, which may run for election again after the normal delay.
    fn become_follower(&mut self, now: Moment) {
        self.enter_role(Transition::Follow(StandDelay::from(now)), now);
    }

    // ---- peers -------------------------------------------------------------------------------

    /// Processes the state that a peer reports in a beat, a heartbeat or an acknowledgement.
    fn note_report(&mut self, now: Moment, from: &NodeId, presence: PeerState, kind: ReportKind) {
        let is_renewal = kind == ReportKind::Renewal;
        let timing = self.state.timing();
        let peer_position = presence.position;
        self.state.on_peer_outlook(from, presence.outlook.as_deref(), now);
        self.state.on_peer_sample(from, &presence, now);
        self.state.on_peer_last_master(from, &presence, now);
        self.state.on_peer_undo(from, &presence, now);

        // These two values depend on the peer's previous report, so compute them before
        // `note_report` replaces it.
        let was_exiting = self.state.is_exiting(from);
        let lateness = self.state.lateness(from, &presence, is_renewal, now);

        let is_clock_newly_fast =
            self.state.peers.note_report(from, &self.state.me, presence, is_renewal, now, &timing);
        if is_clock_newly_fast {
            self.state.alarm(Alarm::ClockRate { voter: from.clone() }, now);
        }

        // With adaptive timing, the observed delays determine the length of the lease.
        if let Some(lateness) = lateness
            && let Some(adaptive) = &mut self.state.adaptive
        {
            let round_trip = self.state.peers.get(from).and_then(|peer| peer.round_trip);
            adaptive.note_delay(from, lateness.max(round_trip.unwrap_or_default()));
        }

        // A voter has announced that it will exit. If this master needs a majority while it stops,
        // the voter waits for the master's reply before it exits (R168). Send that reply at once,
        // in a heartbeat.
        let has_just_announced_exit = !was_exiting && self.state.is_exiting(from);
        if let Role::Master(master) = &mut self.role
            && has_just_announced_exit
            && self.state.departure.needs_majority()
        {
            master.heartbeat_new_peer(&mut self.state, from, now);
        }

        if !self.is_master() {
            self.state.fetch_if_behind(from, peer_position, now);
        }
    }

    /// Handles a master's heartbeat. `follower::on_heartbeat` checks it, gives the promise and
    /// replies, whatever this node's role is. This function then adjusts the role.
    fn on_heartbeat(&mut self, now: Moment, from: &NodeId, beat: &Heartbeat) {
        match follower::on_heartbeat(&mut self.state, from, beat, now) {
            HeartbeatOutcome::Nothing => {}
            HeartbeatOutcome::Superseded => {
                // The heartbeat comes from the master of a later term, but this node still runs
                // programs from its own term. Stop them, and enter the later term (`pending_term`)
                // only afterwards.
                self.state.pending_term = Some(beat.term);
                self.state.stop_acting(StopReason::Superseded { by: from.clone() }, now, now);
                if self.is_master() {
                    self.become_follower(now);
                }
            }
            HeartbeatOutcome::Master => match &mut self.role {
                Role::Follower(follower) => follower.followed(now),
                Role::Candidate(_) | Role::Master(_) => {
                    self.become_follower(now);
                }
            },
        }
    }

    // ---- votes -------------------------------------------------------------------------------

    /// Replies to a pre-vote request. The reply does not change this node's term or vote.
    fn on_pre_vote(&mut self, now: Moment, from: &NodeId, request: &VoteRequest) {
        let verdict = self.state.vote_context(now, self.lease_left(now)).pre_vote(from, request);
        self.state.note_verdict(&verdict, now);
        let vote_reply = self.build_vote_reply(now, from, request, verdict);
        self.send_vote_reply(from, Message::PreVoteReply(vote_reply));
        self.fetch_from_candidate(now, from, request);
    }

    /// Replies to a vote request. If this node would grant the vote, it may first wait for a new
    /// measurement of how up to date its own data is (R96).
    fn on_vote(&mut self, now: Moment, from: &NodeId, request: &VoteRequest) {
        self.note_relayed_release(now, request);

        let would_grant = self.vote_verdict(now, from, request).is_ok();
        let is_deferred = would_grant && self.state.defer_vote(from, request, now);
        if !is_deferred {
            self.answer_vote(now, from, request);
        }
    }

    /// Replies to the vote requests that were waiting for a new measurement of how up to date this
    /// node's data is, once that measurement has finished or timed out (R96).
    pub(crate) fn answer_deferred_votes(&mut self, now: Moment) {
        for (from, request) in self.state.sampler.take_ready_votes() {
            // While the vote request was waiting, another node may have become master, and this
            // node may have promised to support it. Send no reply in that case. The new master's
            // heartbeats will make the candidate give up.
            if self.state.running_promise(now).is_none_or(|promise| promise.master == from) {
                self.answer_vote(now, &from, &request);
            }
        }
    }

    /// Returns whether this node would grant its vote at `now`. Changes no state.
    fn vote_verdict(
        &self,
        now: Moment,
        from: &NodeId,
        request: &VoteRequest,
    ) -> Result<(), VoteRefusal> {
        self.state.vote_context(now, self.lease_left(now)).vote(from, request)
    }

    /// Grants or refuses a vote, stores the resulting term and vote, and sends the reply.
    fn answer_vote(&mut self, now: Moment, from: &NodeId, request: &VoteRequest) {
        let verdict = self.vote_verdict(now, from, request);
        self.state.note_verdict(&verdict, now);
        match &verdict {
            // Give the candidate time to win before this node runs for election itself.
            Ok(()) => {
                self.state.safety.disk_state.enter_term(request.term, Some(from));
                let floor = now.after(self.state.timing().vote_limit());
                self.follow_in_new_term(floor, now);
            }
            // This node refuses its vote because the candidate's cluster.yaml or data is too old.
            // It still adopts the candidate's term (R9).
            Err(VoteRefusal::PositionBehind { .. } | VoteRefusal::DataBehind { .. })
                if request.term > self.state.term() =>
            {
                self.state.safety.disk_state.adopt_term(request.term);
                let floor = now;
                self.follow_in_new_term(floor, now);
            }
            #[cfg(test)]
            Err(_) if !self.is_master() => mutant::on_refused_vote(&mut self.state, request),
            // After any other refusal, this node stays in its own term. It may have promised to
            // support the current master, and adopting the candidate's later term would depose that
            // master (R9).
            Err(_) => {}
        }

        let vote_reply = self.build_vote_reply(now, from, request, verdict);
        self.send_vote_reply(from, Message::VoteReply(vote_reply));
        self.fetch_from_candidate(now, from, request);
    }

    /// Sends the reply to a vote or pre-vote request once the term and the vote are on disk. If the
    /// disk has failed, sends the reply at once, so that the peer learns of the failure.
    fn send_vote_reply(&mut self, to: &NodeId, message: Message) {
        if self.state.is_storage_failed() {
            self.state.send(to, message);
        } else {
            self.state.send_after_vote(to, message);
        }
    }

    /// Makes or keeps this node a follower after it has entered a candidate's term. The node runs
    /// for election after the normal delay, but not before `floor`.
    fn follow_in_new_term(&mut self, floor: Moment, now: Moment) {
        match &mut self.role {
            Role::Follower(follower) => follower.yield_until(floor),
            Role::Candidate(_) | Role::Master(_) => {
                self.enter_role(Transition::Follow(StandDelay::from(floor)), now);
            }
        }
    }

    /// Processes the old master's statement that it has given up its term. In a handover, the
    /// successor passes this statement on in its vote request. The statement is ignored unless its
    /// term is below the candidate's term, and at most this node's term.
    fn note_relayed_release(&mut self, now: Moment, request: &VoteRequest) {
        let Some(Released { master, term, is_undone, cause }) = &request.release else { return };
        if self.state.knows(master) && *term < request.term && *term <= self.state.term() {
            let released = ReleasedTerm { term: *term, is_undone: *is_undone };
            self.state.record_release(master, released, cause.as_ref(), now);
        }
    }

    /// Fetches the candidate's cluster.yaml if it is newer than this node's, unless this node is
    /// master.
    fn fetch_from_candidate(&mut self, now: Moment, from: &NodeId, request: &VoteRequest) {
        if !self.is_master() {
            self.state.fetch_if_behind(from, request.position, now);
        }
    }

    /// Builds the reply to a vote or pre-vote request. As a side effect, raises an alarm if the
    /// candidate's cluster.yaml conflicts with this node's.
    fn build_vote_reply(
        &mut self,
        now: Moment,
        from: &NodeId,
        request: &VoteRequest,
        verdict: Result<(), VoteRefusal>,
    ) -> VoteReply {
        // The candidate's cluster.yaml conflicts with this node's if it has the same term and
        // version, but a different hash. The reply then lists the voters in this node's file, to
        // warn the candidate that they could elect a rival master.
        let has_conflict =
            self.state.compare(from, request.position, request.hash, now) == Relation::Conflict;
        let durable = self.state.durable();
        let voters = durable.accepted.config.members.voters().map(|member| member.id.clone());

        VoteReply {
            rivals: has_conflict.then(|| voters.collect()),
            candidacy: request.term,
            nonce: request.nonce,
            term: durable.term,
            position: durable.accepted.position,
            storage: durable.identity.storage,
            verdict: match verdict {
                Ok(()) => VoterDecision::Granted,
                Err(why) => VoterDecision::Refused(why),
            },
        }
    }

    // ---- documents ---------------------------------------------------------------------------

    /// Handles a cluster.yaml that the master sends to its followers. This node accepts the file
    /// unless it is older than its own or conflicts with it, and acknowledges the file once it is
    /// on disk (R71, R2).
    fn on_append(&mut self, now: Moment, from: &NodeId, append: Append) {
        let Append { term, document } = append;
        let is_from_master = self.is_recognized_master(from, term);
        let is_valid = term == self.state.term()
            && document.position.term <= term
            && document.config.cluster == self.state.durable().identity.cluster;
        if !is_from_master || !is_valid || self.state.is_storage_failed() {
            return;
        }

        let Document { position, hash, .. } = document;
        let relation = self.state.compare(from, position, hash, now);
        #[cfg(test)]
        let relation = mutant::relation_in_append(&self.state, relation);
        match relation {
            Relation::Newer => self.state.safety.disk_state.accept(document),
            // This node already has the file, and only acknowledges it.
            Relation::Same => {}
            Relation::Older | Relation::Conflict => return,
        }

        let storage = self.state.durable().identity.storage;
        let ack = Message::AppendAck(AppendAck { term, position, hash, storage });
        #[cfg(test)]
        if mutant::acknowledge_early(&mut self.state, from, &ack) {
            return;
        }
        self.state.send_after_record(from, ack);
    }

    /// Offers this node's cluster.yaml to a peer that has asked for it, if it is newer than the
    /// peer's.
    fn on_fetch(&mut self, from: &NodeId, fetch: &Fetch) {
        let document = self.state.durable().accepted.clone();
        if document.position > fetch.have && !self.state.is_storage_failed() {
            self.state.send_after_record(from, Message::Offer(Offer { document }));
        }
    }

    /// Handles a cluster.yaml that this node has fetched from a peer. If it is newer, the node
    /// accepts it and adopts its term, but never acknowledges it (R71).
    fn on_offer(&mut self, now: Moment, from: &NodeId, document: Document) {
        let Document { position, hash, .. } = document;

        // Reject a term that is implausibly far above all known terms. An operator may raise the
        // term on purpose with the key `term` in cluster.yaml, so the value of that key in the
        // offered file counts as known.
        let highest_term = self.state.durable().highest_term().max(document.config.term);
        if highest_term.is_jump_to(position.term) {
            self.state.alarm(Alarm::TermJump { peer: from.clone(), term: position.term }, now);
            return;
        }

        let may_accept = document.config.cluster == self.state.durable().identity.cluster
            && self.state.safety.activity == Activity::Idle
            && !self.state.is_storage_failed()
            && !self.is_master();
        if may_accept && self.state.compare(from, position, hash, now) == Relation::Newer {
            self.state.safety.disk_state.accept(document);
            if matches!(self.role, Role::Candidate(_)) {
                self.become_follower(now);
            }
        }
    }

    // ---- releases ----------------------------------------------------------------------------

    /// Handles a master's message that it has stopped and gives up its term.
    fn on_release(&mut self, now: Moment, from: &NodeId, release: &Release) {
        // The master's release of its term may arrive several times. On the first one only, notify
        // the sampler, which measures how up to date this node's data is.
        if !self.state.has_released(from, release.term) {
            self.state.sampler.note_release();
        }
        self.state.record_release(from, release.released(), release.cause.as_ref(), now);

        // If the master has chosen a successor, let that node run for election first.
        if let Role::Follower(follower) = &mut self.role {
            let head_start = match &release.successor {
                Some(_) => self.state.timing().head_start(),
                None => Duration::ZERO,
            };
            follower.yield_until(now.after(head_start));
        }
    }

    /// Handles the old master's request that this node run for election at once, as its successor
    /// (R37, R39).
    fn on_timeout_now(&mut self, now: Moment, from: &NodeId, release: &Release) {
        let term = release.term;
        self.state.record_release(from, release.released(), release.cause.as_ref(), now);

        // Accept the request only from the master of the current term, and only once (R39). `keeps`
        // is always true outside of mutation tests.
        let is_from_current_master =
            term == self.state.term() && self.is_recognized_master(from, term);
        let is_authorized = is_from_current_master || !self.state.keeps(Rule::TimeoutNowTerm);
        let is_for_me = release.successor.as_ref() == Some(&self.state.me);
        let is_duplicate = self.timeout_now_of == Some(term);
        let is_valid = is_authorized && is_for_me && !is_duplicate;

        let can_run = matches!(self.role, Role::Follower(_))
            && self.state.safety.activity == Activity::Idle
            && self.state.is_able();
        if !is_valid || !can_run {
            return;
        }

        self.timeout_now_of = Some(term);
        // If the transfer was forced, remember that the winner of the next term need not wait for
        // the old master's cleanup (R224).
        self.state.forced_term = if release.is_forced { term.next() } else { None };

        // The vote requests relay the release to the voters. See `note_relayed_release`.
        let relayed = Released {
            master: from.clone(),
            term,
            is_undone: release.is_undone,
            cause: release.cause.clone(),
        };
        self.enter_role(Transition::Stand(Some(relayed)), now);
    }
}

//! The candidate: requests pre-votes, writes its own vote to disk, then requests votes.
//!
//! It becomes master, or returns to being a follower.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use crate::data::durable::Durable;
use crate::data::effects::{Alarm, Event};
use crate::data::membership::Member;
use crate::data::message::{
    HeartbeatReply, Message, Released, VoteRefusal, VoteReply, VoteRequest,
};
use crate::data::quorum::{self, VoteResult, VoteTally};
use crate::data::types::{Moment, NodeId, Nonce, Position, Term};
use crate::mutant::Rule;
use crate::roles::transition::{ElectionWin, StandDelay, Transition};
use crate::state::deadline::NextDeadline;
use crate::state::node_state::NodeState;

/// The random back-off doubles with each failed attempt, up to this many times (R67).
const BACKOFF_DOUBLINGS_MAX: u32 = 4;

/// The phase of a candidacy.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum CampaignPhase {
    /// Requesting pre-votes.
    Asking,
    /// Writing the term and its own vote to disk. Nothing is sent or counted yet (R2).
    Recording { sequence: u64 },
    /// Requesting votes.
    Polling,
}

/// One attempt to win one term.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Candidate {
    stage: CampaignPhase,
    term: Term,
    nonce: Nonce,
    /// The position of the candidate's document.
    position: Position,
    tally: VoteTally,
    /// The voters of other documents at the same position, by the node that has such a document.
    rivals: BTreeMap<NodeId, Arc<[NodeId]>>,
    /// The nodes that refused, with the reason and the time.
    refusals: BTreeMap<NodeId, (VoteRefusal, Moment)>,
    release: Option<Released>,
    failed_elections: u32,
    began: Moment,
    deadline: Moment,
    detect: Duration,
    /// Whether it stands only to hold the lease (N9).
    is_caretaker: bool,
}

impl Candidate {
    /// Begins an attempt. After a release it skips the pre-vote (R37). Returns `None` if this node
    /// may not stand now (R11).
    pub(crate) fn begin(
        voter: &mut NodeState,
        release: Option<Released>,
        failed_elections: u32,
        now: Moment,
    ) -> Option<Self> {
        if voter.keeps(Rule::OwnPromiseBinds) {
            let mut poll = voter.poll(now, None);
            poll.is_stopping = poll.is_stopping && voter.keeps(Rule::OwnChildrenBind);
            poll.may_stand(&voter.me).ok()?;
        }
        let known = if voter.keeps(Rule::TermAboveNamed) {
            voter.durable().highest_term()
        } else {
            voter.term()
        };
        let term = known.next()?;
        let lost = voter.promise.as_ref().filter(|promise| promise.holder != voter.me);
        let detect = lost.map_or(Duration::ZERO, |promise| now.held_since(promise.renewed));
        let nonce = voter.nonce();
        let deadline = now.after(voter.timing().round_limit());
        let is_caretaker = release.is_none() && voter.would_be_caretaker(now);
        let mut candidate = Self {
            is_caretaker,
            stage: CampaignPhase::Asking,
            term,
            nonce,
            position: voter.durable().accepted.position,
            tally: VoteTally::default(),
            rivals: BTreeMap::new(),
            refusals: BTreeMap::new(),
            release,
            failed_elections,
            began: now,
            deadline,
            detect,
        };
        voter.event(Event::Standing { term });
        // Voters of the first release refuse a term far above theirs, even if the document names
        // it. Then the pre-vote costs a round trip, and skipping it would cost the term.
        let may_skip_pre_vote = candidate.release.is_some() && !voter.term().is_jump_to(term);
        if may_skip_pre_vote || !voter.keeps(Rule::PreVote) {
            candidate.record(voter, now);
        } else {
            candidate.ask(voter);
        }
        Some(candidate)
    }

    pub(crate) fn failed_elections(&self) -> u32 {
        self.failed_elections
    }

    fn ask(&mut self, voter: &mut NodeState) {
        self.tally.grant(voter.me.clone());
        let vote_request = self.vote_request(voter);
        for to in voter.other_voter_names() {
            voter.send(&to, Message::PreVote(vote_request.clone()));
        }
    }

    fn vote_request(&self, voter: &NodeState) -> VoteRequest {
        let Durable { accepted, identity, .. } = voter.durable();
        VoteRequest {
            term: self.term,
            position: accepted.position,
            hash: Some(accepted.hash),
            storage: identity.storage,
            nonce: self.nonce,
            release: self.release.clone(),
            freshness: voter.freshness(),
            // The data of a caretaker does not matter.
            is_forced: self.is_caretaker
                || (voter.is_forced && voter.is_asked_to_stand(self.began)),
        }
    }

    fn record(&mut self, voter: &mut NodeState, now: Moment) {
        let me = voter.me.clone();
        // As master this node will request the promise of the accepted document, once that is
        // committed.
        let accepted = voter.durable().accepted.config.timing.dead_after();
        voter.disk_state.note_lease_asked(voter.dead_after().max(accepted));
        voter.disk_state.enter_term(self.term, Some(&me));
        self.stage = CampaignPhase::Recording { sequence: voter.durable().sequence };
        self.deadline = now.after(voter.timing().dead_after());
    }

    fn poll(&mut self, voter: &mut NodeState, now: Moment) {
        self.stage = CampaignPhase::Polling;
        self.nonce = voter.nonce();
        self.tally = VoteTally::default();
        self.refusals.clear();
        self.deadline = now.after(voter.timing().vote_limit()).after(voter.vote_delay());
        self.tally.grant(voter.me.clone());
        let vote_request = self.vote_request(voter);
        for to in voter.other_voter_names() {
            voter.send(&to, Message::Vote(vote_request.clone()));
        }
    }

    /// Continues as far as the disk, the replies and the time allow.
    pub(crate) fn advance(&mut self, voter: &mut NodeState, now: Moment) -> Transition {
        let is_leaving = voter.is_leaving || voter.is_losing_majority(now);
        if !voter.is_storage_writable() || is_leaving || !self.may_go_on(voter) {
            return Transition::Follow(StandDelay::from(now));
        }
        if let CampaignPhase::Recording { sequence } = self.stage
            && voter.disk_state.is_recorded(sequence)
        {
            self.poll(voter, now);
        }
        match (self.stage, self.outcome(voter, now)) {
            (CampaignPhase::Asking, VoteResult::Won) => {
                self.record(voter, now);
                if voter.disk_state.is_recorded(voter.durable().sequence) {
                    return self.advance(voter, now);
                }
                Transition::Stay
            }
            (CampaignPhase::Polling, VoteResult::Won) => self.won(voter, now),
            (CampaignPhase::Asking | CampaignPhase::Polling, VoteResult::Lost) => {
                self.lost(voter, now)
            }
            (_, VoteResult::Pending | VoteResult::Lost | VoteResult::Won) => {
                if now.has_surely_reached(self.deadline) || self.cannot_win(voter, now) {
                    self.lost(voter, now)
                } else {
                    Transition::Stay
                }
            }
        }
    }

    /// Whether the outstanding replies cannot make a majority any more. Voters that are not heard
    /// do not reply. Waiting for them would take as long as a promise whenever two candidates meet
    /// and some voters are down. Nor does the master that was lost, which still counts as heard if
    /// its promise was shorter than `dead_after` (R81).
    fn cannot_win(&self, voter: &NodeState, now: Moment) -> bool {
        let is_asked = matches!(self.stage, CampaignPhase::Asking | CampaignPhase::Polling);
        let is_refused = !self.refusals.is_empty() && voter.keeps(Rule::LostElectionEnds);
        let lost = if is_refused { voter.lost_master(now) } else { None };
        let may_answer = self.awaited(voter, now).filter(|it| Some(&it.id) != lost).count();
        is_asked && self.tally.grants() + may_answer < voter.members().majority()
    }

    /// The voters that are heard and have not replied yet.
    fn awaited<'a>(
        &'a self,
        voter: &'a NodeState,
        now: Moment,
    ) -> impl Iterator<Item = &'a Member> {
        let others = voter.other_voters().filter(move |it| voter.heard(it, now).is_some());
        others.filter(|member| !self.tally.has_answer_of(&member.id))
    }

    /// The state of the count. Before there has ever been a master, some voters may have been
    /// created from another file with other voters, and could elect another master. So every voter
    /// that is heard replies first, and a majority is enough only if it leaves none for another
    /// document.
    fn outcome(&self, voter: &NodeState, now: Moment) -> VoteResult {
        let outcome = self.tally.outcome(voter.members().voters().count());
        if outcome != VoteResult::Won || !self.is_first() {
            return outcome;
        }
        let is_complete =
            now.has_surely_reached(self.deadline) || self.awaited(voter, now).next().is_none();
        if !self.excludes_rivals() {
            return if is_complete { VoteResult::Lost } else { VoteResult::Pending };
        }
        if self.stage == CampaignPhase::Asking && !is_complete {
            return VoteResult::Pending;
        }
        VoteResult::Won
    }

    /// Whether it stands with a founding document, which no master has re-stamped yet.
    fn is_first(&self) -> bool {
        self.position.term == Term::default()
    }

    /// Whether no candidate can win with another document at this position, because enough of that
    /// document's voters voted for this one. Majorities of the same voters always overlap;
    /// majorities of different voters may not.
    fn excludes_rivals(&self) -> bool {
        self.rivals.values().all(|voters| {
            let free = voters.iter().filter(|id| !self.tally.has_yes_of(id)).count();
            free < quorum::majority(voters.len())
        })
    }

    /// A candidacy is for one document: its position was sent, and its voters are counted, this
    /// node among them (R13, R15). With another document it has to begin again.
    fn may_go_on(&self, voter: &NodeState) -> bool {
        let is_same = voter.durable().accepted.position == self.position && voter.may_lead();
        is_same || !voter.keeps(Rule::CandidacyOfOneDocument)
    }

    fn won(&self, voter: &mut NodeState, now: Moment) -> Transition {
        let term = self.term;
        // After a handover the old master has compared the positions, and reported them.
        if self.release.is_none() && voter.elects_by_data() {
            voter.report_positions(term, now);
        }
        voter.event(Event::Won { term });
        let vote = now.held_since(self.began);
        Transition::Lead(ElectionWin {
            term,
            failed_elections: self.failed_elections,
            detect: self.detect,
            is_caretaker: self.is_caretaker,
            vote,
        })
    }

    /// Ends a failed attempt: waits for a random time, and until enough promises have expired.
    fn lost(&self, voter: &mut NodeState, now: Moment) -> Transition {
        let refusals =
            self.refusals.iter().map(|(id, (why, _))| (id.clone(), why.clone())).collect();
        let mut silent = voter.other_voter_names();
        silent.retain(|id| !self.refusals.contains_key(id));
        voter.event(Event::ElectionFailed { term: self.term, refusals, silent });
        // A running promise is not a collision: try again when it ends. Only collisions increase
        // the back-off. But try again at least once per P, because other voters may have become
        // free.
        let latest = now.after(voter.dead_after());
        let mut failed_elections = self.failed_elections;
        let floor = match self.promises_end(voter) {
            Some(free) if latest.has_surely_reached(free) => free.latest(now),
            Some(_) => latest,
            None => {
                failed_elections = failed_elections.saturating_add(1);
                now.after(self.backoff(voter))
            }
        };
        Transition::Follow(StandDelay { floor, failed_elections, is_eager: false })
    }

    fn backoff(&self, voter: &mut NodeState) -> Duration {
        let doublings = self.failed_elections.min(BACKOFF_DOUBLINGS_MAX);
        let limit = voter.timing().stagger().saturating_mul(1 << doublings);
        voter.rng.span_below(limit)
    }

    /// When enough of the refusing voters' promises will have expired to free a majority, if
    /// promises are what prevents one.
    fn promises_end(&self, voter: &NodeState) -> Option<Moment> {
        let bound = self.refusals.values().filter(|(refusal, _)| !is_transient(refusal, voter));
        let free = self.tally.grants() + self.refusals.len() - bound.clone().count();
        let missing = voter.members().majority().saturating_sub(free);
        if missing == 0 {
            return None;
        }
        let ends = bound.filter_map(|(refusal, answered)| match refusal {
            VoteRefusal::Promised { remaining, .. }
            | VoteRefusal::QuietPeriod { remaining }
            | VoteRefusal::LeaseHolder { remaining } => Some(answered.after(*remaining)),
            VoteRefusal::StaleTerm { .. }
            | VoteRefusal::TermJump { .. }
            | VoteRefusal::AlreadyVoted { .. }
            | VoteRefusal::PositionBehind { .. }
            | VoteRefusal::DataBehind { .. }
            | VoteRefusal::BehindLastMaster { .. }
            | VoteRefusal::PositionConflict { .. }
            | VoteRefusal::StillStopping
            | VoteRefusal::StorageFailed
            | VoteRefusal::NotAVoter
            | VoteRefusal::SecondMaster { .. }
            | VoteRefusal::Released => None,
        });
        let mut ends: Vec<Moment> = ends.collect();
        ends.sort_by_key(|end| end.boot_ns);
        ends.get(missing - 1).copied()
    }

    /// Handles the reply to a pre-vote.
    pub(crate) fn on_pre_vote_reply(
        &mut self,
        voter: &mut NodeState,
        from: &NodeId,
        vote_reply: &VoteReply,
        now: Moment,
    ) -> Transition {
        if self.stage == CampaignPhase::Asking {
            self.count(voter, from, vote_reply, now)
        } else {
            Transition::Stay
        }
    }

    /// Handles the reply to a vote.
    pub(crate) fn on_vote_reply(
        &mut self,
        voter: &mut NodeState,
        from: &NodeId,
        vote_reply: &VoteReply,
        now: Moment,
    ) -> Transition {
        if self.stage == CampaignPhase::Polling {
            self.count(voter, from, vote_reply, now)
        } else {
            Transition::Stay
        }
    }

    /// Counts a reply to exactly this request, from a voter with the listed disk (R15).
    fn count(
        &mut self,
        voter: &mut NodeState,
        from: &NodeId,
        vote_reply: &VoteReply,
        now: Moment,
    ) -> Transition {
        let is_answer = vote_reply.nonce == self.nonce && vote_reply.candidacy == self.term;
        let is_question_ours = is_answer || !voter.keeps(Rule::AnswerToQuestion);
        if !is_question_ours || !voter.counts(from, vote_reply.storage) {
            return Transition::Stay;
        }
        if let Some(rivals) = &vote_reply.rivals {
            if self.is_first() {
                self.rivals.insert(from.clone(), Arc::clone(rivals));
            }
            voter.alarm(Alarm::PositionConflict { peer: from.clone(), at: self.position }, now);
        }
        match &vote_reply.verdict {
            HeartbeatReply::Granted => self.tally.grant(from.clone()),
            HeartbeatReply::Refused(refusal) => {
                self.tally.refuse(from.clone());
                self.refusals.insert(from.clone(), (refusal.clone(), now));
                voter.fetch_if_behind(from, vote_reply.position, now);
                if vote_reply.term > voter.term() {
                    return self.outdated(voter, from, vote_reply.term, now);
                }
            }
        }
        if self.is_first() && vote_reply.position > self.position {
            // There has already been a master, whatever file its node was created from. Its
            // document comes first.
            return self.lost(voter, now);
        }
        self.advance(voter, now)
    }

    /// A voter is in a later term. Enters that term, and tries again after the normal delay (R7).
    fn outdated(
        &self,
        voter: &mut NodeState,
        from: &NodeId,
        term: Term,
        now: Moment,
    ) -> Transition {
        if voter.durable().highest_term().is_jump_to(term) {
            voter.alarm(Alarm::TermJump { peer: from.clone(), term }, now);
            return Transition::Stay;
        }
        voter.disk_state.adopt_term(term);
        let pause = voter.rng.span_below(voter.timing().round_limit());
        let floor = now.after(pause);
        Transition::Follow(StandDelay {
            floor,
            failed_elections: self.failed_elections.saturating_add(1),
            is_eager: false,
        })
    }

    pub(crate) fn add_deadlines(&self, next_deadline: &mut NextDeadline) {
        next_deadline.waits_until(self.deadline);
    }
}

/// Whether the next attempt may get this vote at once (R81): it went to another candidate, a
/// document is being fetched, or the voter had not received the master's release yet.
fn is_transient(refusal: &VoteRefusal, voter: &NodeState) -> bool {
    let passes = if let VoteRefusal::Promised { to, .. } = refusal {
        voter.has_released(to, voter.term())
    } else {
        matches!(refusal, VoteRefusal::AlreadyVoted { .. } | VoteRefusal::PositionBehind { .. })
    };
    passes && voter.keeps(Rule::CollisionRetries)
}

//! The candidate role. A candidate requests pre-votes, writes its own vote to disk, and then
//! requests votes.
//!
//! A candidate that wins becomes master. Otherwise it becomes a follower again.
//!
//! A voter refuses its vote while it is bound by a *promise*: by acknowledging a heartbeat, it has
//! agreed not to elect another master for a given time.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use crate::data::durable::Durable;
use crate::data::effects::{Alarm, Event};
use crate::data::membership::Member;
use crate::data::message::{Message, Released, VoteRefusal, VoteReply, VoteRequest, VoterDecision};
use crate::data::quorum::{self, VoteResult, VoteTally};
use crate::data::sorting::SortOn;
use crate::data::types::{Moment, NodeId, Nonce, Position, Term};
#[cfg(test)]
use crate::mutant;
use crate::mutant::Rule;
use crate::roles::transition::{ElectionWin, StandDelay, Transition};
use crate::state::deadline::NextDeadline;
use crate::state::node_state::NodeState;

/// The maximum number of times that the random backoff doubles after failed elections (R67).
const BACKOFF_DOUBLINGS_MAX: u32 = 4;

/// The phase of a candidacy.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum CampaignPhase {
    /// The candidate is requesting pre-votes.
    Asking,
    /// The candidate is writing the new term and its own vote to disk. It sends and counts nothing
    /// until the write with this sequence number is complete (R2).
    Recording { sequence: u64 },
    /// The candidate is requesting votes.
    Polling,
}

/// One attempt to win one term.
///
/// `stage` only moves forwards. The function that begins a phase also resets the fields that belong
/// to it:
///
/// | `stage` | begun by | `deadline` is set to | `nonce`, `tally`, `refusals` |
/// |---|---|---|---|
/// | `Asking` | `begin` | `round_limit` | new, for the pre-vote |
/// | `Recording` | `record_own_vote` | `dead_after` | unchanged, and replies are ignored |
/// | `Polling` | `request_votes` | `vote_limit` plus `vote_delay` | new, for the vote |
///
/// `count_reply` adds the peers' replies to `tally`, `refusals` and `rivals`. All other fields are
/// fixed by `begin`.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Candidate {
    stage: CampaignPhase,
    /// The term that the candidate tries to win.
    term: Term,
    /// The nonce of the current round of requests, which replies must echo.
    nonce: Nonce,
    /// The term and version of the candidate's cluster.yaml.
    position: Position,
    /// The votes or pre-votes of the current round.
    tally: VoteTally,
    /// The peers whose cluster.yaml has the same term and version as the candidate's, but different
    /// content. The value is the list of voters in that peer's file. Peers are added only in the
    /// cluster's first election, and those found in the pre-vote are kept for the vote.
    rivals: BTreeMap<NodeId, Arc<[NodeId]>>,
    /// The voters that have refused in the current round, each with the reason and the time.
    refusals: BTreeMap<NodeId, (VoteRefusal, Moment)>,
    /// The old master's release of its term, if this node is the successor in a handover.
    release: Option<Box<Released>>,
    /// The number of consecutive failed attempts before this one.
    failed_elections: u32,
    began: Moment,
    /// The time at which the current phase times out.
    deadline: Moment,
    /// The time from the old master's last heartbeat to the start of this candidacy.
    detect: Duration,
    /// Whether the node runs only to hold the lease for monitoring, and will not act as master
    /// (N9).
    is_caretaker: bool,
}

impl Candidate {
    /// Begins a candidacy. The successor in a handover passes the old master's `release`, and skips
    /// the pre-vote (R37). Returns `None` if this node may not run for election now (R11).
    pub(crate) fn begin(
        state: &mut NodeState,
        release: Option<Released>,
        failed_elections: u32,
        now: Moment,
    ) -> Option<Self> {
        // The node applies the same checks to itself as to any other candidate. For example, it
        // must not be bound by a promise, or still be stopping its programs (R11).
        let verdict = state.vote_context(now, None).may_stand(&state.me);
        #[cfg(test)]
        let verdict = mutant::may_stand(state, now, verdict);
        verdict.ok()?;

        let highest_term = state.durable().highest_term();
        #[cfg(test)]
        let highest_term = mutant::highest_term(state, highest_term);
        let term = highest_term.next()?;

        // Measure how long it took to detect the loss of the master, for the election report.
        let last_promise =
            state.safety.promise.as_ref().filter(|promise| promise.master != state.me);
        let detect = last_promise.map_or(Duration::ZERO, |promise| now.held_since(promise.renewed));
        let nonce = state.nonce();
        let deadline = now.after(state.timing().round_limit());
        let is_caretaker = release.is_none() && state.would_be_caretaker(now);

        let mut candidate = Self {
            is_caretaker,
            stage: CampaignPhase::Asking,
            term,
            nonce,
            position: state.durable().accepted.position,
            tally: VoteTally::default(),
            rivals: BTreeMap::new(),
            refusals: BTreeMap::new(),
            release: release.map(Box::new),
            failed_elections,
            began: now,
            deadline,
            detect,
        };
        state.event(Event::Standing { term });

        // The successor in a handover normally skips the pre-vote. It does not if cluster.yaml
        // demands a large jump in the term, because a voter that lacks this cluster.yaml refuses
        // such a jump. A pre-vote reveals that refusal before this node has entered the new term.
        let may_skip_pre_vote = candidate.release.is_some() && !state.term().is_jump_to(term);
        if may_skip_pre_vote || !state.keeps(Rule::PreVote) {
            candidate.record_own_vote(state, now);
        } else {
            candidate.request_pre_votes(state);
        }

        Some(candidate)
    }

    pub(crate) fn failed_elections(&self) -> u32 {
        self.failed_elections
    }

    fn request_pre_votes(&mut self, state: &mut NodeState) {
        self.tally.grant(state.me.clone());
        let vote_request = self.vote_request(state);
        for to in state.other_voter_names() {
            state.send(&to, Message::PreVote(vote_request.clone()));
        }
    }

    fn vote_request(&self, state: &NodeState) -> VoteRequest {
        let Durable { accepted, identity, .. } = state.durable();
        VoteRequest {
            term: self.term,
            position: accepted.position,
            hash: accepted.hash,
            storage: identity.storage,
            nonce: self.nonce,
            release: self.release.as_deref().cloned(),
            freshness: state.freshness(),
            // `is_forced` tells the voters not to compare the candidate's data with their own. It
            // is set if an operator has forced the transfer, or if this node runs only as a
            // caretaker, which starts no services.
            is_forced: self.is_caretaker
                || (state.is_forced && state.is_asked_to_stand(self.began)),
        }
    }

    /// Enters the new term, votes for this node, and begins to write both to disk.
    fn record_own_vote(&mut self, state: &mut NodeState, now: Moment) {
        let me = state.me.clone();
        // If this node wins, it will hold leases of up to `dead_after`. Store that length on disk,
        // so that after a restart the node stays out of elections until its old lease has expired
        // (R12). An uncommitted cluster.yaml may be committed at any time, so use its `dead_after`
        // if that is longer.
        let accepted_dead_after = state.durable().accepted.config.timing.dead_after();
        state.safety.disk_state.note_lease_asked(state.dead_after().max(accepted_dead_after));

        state.safety.disk_state.enter_term(self.term, Some(&me));
        self.stage = CampaignPhase::Recording { sequence: state.durable().sequence };
        self.deadline = now.after(state.timing().dead_after());
    }

    /// Begins the real vote, with a new nonce and an empty tally.
    fn request_votes(&mut self, state: &mut NodeState, now: Moment) {
        self.stage = CampaignPhase::Polling;
        self.nonce = state.nonce();
        self.tally = VoteTally::default();
        self.refusals.clear();
        self.deadline = now.after(state.timing().vote_limit()).after(state.vote_delay());

        self.tally.grant(state.me.clone());
        let vote_request = self.vote_request(state);
        for to in state.other_voter_names() {
            state.send(&to, Message::Vote(vote_request.clone()));
        }
    }

    /// Advances the candidacy as far as the completed disk writes, the replies and the time allow.
    pub(crate) fn advance(&mut self, state: &mut NodeState, now: Moment) -> Transition {
        // Give up if this node cannot store its vote, if it is shutting down, if too many other
        // voters are shutting down, or if its cluster.yaml has changed.
        let is_shutdown_underway = state.is_leaving || state.is_losing_majority(now);
        if !state.is_storage_writable() || is_shutdown_underway || !self.is_still_valid(state) {
            return Transition::Follow(StandDelay::from(now));
        }

        if let CampaignPhase::Recording { sequence } = self.stage
            && state.safety.disk_state.is_recorded(sequence)
        {
            self.request_votes(state, now);
        }

        match (self.stage, self.outcome(state, now)) {
            (CampaignPhase::Asking, VoteResult::Won) => {
                self.record_own_vote(state, now);
                if state.safety.disk_state.is_recorded(state.durable().sequence) {
                    return self.advance(state, now);
                }
                Transition::Stay
            }
            (CampaignPhase::Polling, VoteResult::Won) => self.won(state, now),
            (CampaignPhase::Asking | CampaignPhase::Polling, VoteResult::Lost) => {
                self.lost(state, now)
            }
            // The round is still open, or this node's own vote is still being written.
            (_, VoteResult::Pending | VoteResult::Lost | VoteResult::Won) => {
                if now.has_surely_reached(self.deadline) || self.cannot_win(state, now) {
                    self.lost(state, now)
                } else {
                    Transition::Stay
                }
            }
        }
    }

    /// Returns whether this candidate would lack a majority even if it got all votes that are still
    /// expected (R81). No vote is expected from:
    ///
    /// - Unreachable voters. Waiting for them would make every split vote last until the election
    ///   times out.
    /// - The old master that has gone silent, once any voter has refused. The old master needs its
    ///   own rule, because it counts as reachable for `dead_after` after its last message, and the
    ///   election can begin before that.
    fn cannot_win(&self, state: &NodeState, now: Moment) -> bool {
        let awaits_replies = matches!(self.stage, CampaignPhase::Asking | CampaignPhase::Polling);
        let has_refusal = !self.refusals.is_empty() && state.keeps(Rule::LostElectionEnds);
        let lost_master = if has_refusal { state.lost_master(now) } else { None };

        let expected_replies =
            self.awaited(state, now).filter(|member| Some(&member.id) != lost_master).count();
        awaits_replies && self.tally.grants() + expected_replies < state.members().majority()
    }

    /// Returns the reachable voters that have not replied yet.
    fn awaited<'a>(
        &'a self,
        state: &'a NodeState,
        now: Moment,
    ) -> impl Iterator<Item = &'a Member> {
        let others = state.other_voters().filter(move |it| state.heard(it, now).is_some());
        others.filter(|member| !self.tally.has_answer_of(&member.id))
    }

    /// Returns whether the current round is won, lost or still open.
    ///
    /// In the cluster's very first election, a majority is not enough. Some nodes may have been
    /// initialized from a different cluster.yaml with other voters, and could elect a second
    /// master. Two extra conditions prevent that:
    ///
    /// - The pre-vote waits for a reply from every reachable voter, so that the candidate learns of
    ///   such files.
    /// - The candidate needs so many votes from the voters of each such file that the remaining
    ///   ones cannot form a majority.
    fn outcome(&self, state: &NodeState, now: Moment) -> VoteResult {
        let outcome = self.tally.outcome(state.members().voters().count());
        if outcome != VoteResult::Won || !self.is_first_election() {
            return outcome;
        }

        let is_round_complete =
            now.has_surely_reached(self.deadline) || self.awaited(state, now).next().is_none();
        if !self.excludes_rivals() {
            return if is_round_complete { VoteResult::Lost } else { VoteResult::Pending };
        }
        if self.stage == CampaignPhase::Asking && !is_round_complete {
            return VoteResult::Pending;
        }
        VoteResult::Won
    }

    /// Returns whether this is the cluster's first election. In that case the candidate still has
    /// the initial cluster.yaml, whose term is zero.
    fn is_first_election(&self) -> bool {
        self.position.term == Term::default()
    }

    /// Returns whether this candidate's votes rule out a second winner.
    ///
    /// A rival may have a different cluster.yaml that lists other voters. It could then win too,
    /// with a majority of those voters. This is ruled out if so many of the rival's voters have
    /// voted for this candidate that the rest are not a majority.
    fn excludes_rivals(&self) -> bool {
        self.rivals.values().all(|voters| {
            let left_for_rival = voters.iter().filter(|id| !self.tally.has_yes_of(id)).count();
            left_for_rival < quorum::majority(voters.len())
        })
    }

    /// Returns whether the candidacy is still valid. It becomes invalid when this node accepts
    /// another version of cluster.yaml, or may not be master under the current one.
    ///
    /// A candidacy is tied to one version, because its requests name that version, and only that
    /// version's voters are counted (R13, R15).
    fn is_still_valid(&self, state: &NodeState) -> bool {
        let is_same = state.durable().accepted.position == self.position && state.may_lead();
        is_same || !state.keeps(Rule::CandidacyOfOneDocument)
    }

    fn won(&self, state: &mut NodeState, now: Moment) -> Transition {
        let term = self.term;
        // After a handover, the old master has already compared and reported the data positions.
        if self.release.is_none() {
            state.report_positions(term, now);
        }

        state.event(Event::Won { term });
        let vote = now.held_since(self.began);
        Transition::Lead(ElectionWin {
            term,
            failed_elections: self.failed_elections,
            detect: self.detect,
            is_caretaker: self.is_caretaker,
            vote,
        })
    }

    /// Ends a failed attempt. The node becomes a follower, and tries again after a random backoff
    /// or when enough promises have expired.
    fn lost(&self, state: &mut NodeState, now: Moment) -> Transition {
        let refusals =
            self.refusals.iter().map(|(id, (why, _))| (id.clone(), why.clone())).collect();
        let mut silent = state.other_voter_names();
        silent.retain(|id| !self.refusals.contains_key(id));
        state.event(Event::ElectionFailed { term: self.term, refusals, silent });

        // Choose the time of the next attempt:
        // - If voters refused because they had promised to support another node, try again when
        //   those promises expire. Wait at most `dead_after`, because other voters may be available
        //   by then.
        // - Otherwise another candidate has probably split the vote, so increase the backoff.
        let latest_retry = now.after(state.dead_after());
        let mut failed_elections = self.failed_elections;
        let floor = match self.promises_end(state) {
            Some(end) if latest_retry.has_surely_reached(end) => end.latest(now),
            Some(_) => latest_retry,
            None => {
                failed_elections = failed_elections.saturating_add(1);
                now.after(self.backoff(state))
            }
        };

        Transition::Follow(StandDelay { floor, failed_elections, is_eager: false })
    }

    /// Returns a random delay whose upper limit doubles with each failed election (R67).
    fn backoff(&self, state: &mut NodeState) -> Duration {
        let doublings = self.failed_elections.min(BACKOFF_DOUBLINGS_MAX);
        let limit = state.timing().stagger().saturating_mul(1 << doublings);
        state.rng.span_below(limit)
    }

    /// Returns the earliest time at which a new attempt could get a majority. Voters refuse their
    /// vote while they are bound by a promise to another node, so this is when enough of those
    /// promises have expired. Returns `None` if the election did not fail because of promises.
    fn promises_end(&self, state: &NodeState) -> Option<Moment> {
        // Compute how many votes the next attempt would still lack. It can count on the votes that
        // were granted, and on those whose refusal was only transient.
        let lasting = self.refusals.values().filter(|(refusal, _)| !is_transient(refusal, state));
        let transient = self.refusals.len() - lasting.clone().count();
        let available = self.tally.grants() + transient;
        let missing = state.members().majority().saturating_sub(available);
        if missing == 0 {
            return None;
        }

        // Collect the times at which the refusals expire. Most kinds of refusal have no such time.
        let ends = lasting.filter_map(|(refusal, answered)| match refusal {
            VoteRefusal::Promised { remaining, .. }
            | VoteRefusal::QuietPeriod { remaining }
            | VoteRefusal::LeaseOwner { remaining } => Some(answered.after(*remaining)),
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

        // `ends` holds the times at which the refusing voters become free to vote again. This node
        // needs `missing` more votes, so return the time at which that many voters are free.
        let mut ends: Vec<Moment> = ends.collect();
        ends.sort_on(|end| end.boot_ns);
        ends.get(missing - 1).copied()
    }

    /// Handles the reply to a pre-vote.
    pub(crate) fn on_pre_vote_reply(
        &mut self,
        state: &mut NodeState,
        from: &NodeId,
        vote_reply: &VoteReply,
        now: Moment,
    ) -> Transition {
        if self.stage == CampaignPhase::Asking {
            self.count_reply(state, from, vote_reply, now)
        } else {
            Transition::Stay
        }
    }

    /// Handles the reply to a vote request.
    pub(crate) fn on_vote_reply(
        &mut self,
        state: &mut NodeState,
        from: &NodeId,
        vote_reply: &VoteReply,
        now: Moment,
    ) -> Transition {
        if self.stage == CampaignPhase::Polling {
            self.count_reply(state, from, vote_reply, now)
        } else {
            Transition::Stay
        }
    }

    /// Counts a reply, provided that it answers the current request and comes from a voter with the
    /// storage id that cluster.yaml lists (R15).
    fn count_reply(
        &mut self,
        state: &mut NodeState,
        from: &NodeId,
        vote_reply: &VoteReply,
        now: Moment,
    ) -> Transition {
        let is_answer = vote_reply.nonce == self.nonce && vote_reply.candidacy == self.term;
        let is_current = is_answer || !state.keeps(Rule::AnswerToQuestion);
        if !is_current || !state.is_voter_with_disk(from, vote_reply.storage) {
            return Transition::Stay;
        }

        // `rivals` is set if the peer has a different cluster.yaml with the same term and version.
        // It lists the voters in that file.
        if let Some(rivals) = &vote_reply.rivals {
            if self.is_first_election() {
                self.rivals.insert(from.clone(), Arc::clone(rivals));
            }
            state.alarm(Alarm::PositionConflict { peer: from.clone(), at: self.position }, now);
        }

        match &vote_reply.verdict {
            VoterDecision::Granted => self.tally.grant(from.clone()),
            VoterDecision::Refused(refusal) => {
                self.tally.refuse(from.clone());
                self.refusals.insert(from.clone(), (refusal.clone(), now));
                state.fetch_if_behind(from, vote_reply.position, now);
                if vote_reply.term > state.term() {
                    return self.on_later_term(state, from, vote_reply.term, now);
                }
            }
        }

        if self.is_first_election() && vote_reply.position > self.position {
            // This candidate believes that it is in the cluster's first election, but the peer has
            // a newer cluster.yaml. The cluster has thus had a master already, so give up the
            // candidacy. The peer's file takes precedence, even if this node was initialized from a
            // different one.
            return self.lost(state, now);
        }

        self.advance(state, now)
    }

    /// Handles a refusal from a voter that is in a later term. The node adopts that term, and tries
    /// again after the normal delay (R7).
    fn on_later_term(
        &self,
        state: &mut NodeState,
        from: &NodeId,
        term: Term,
        now: Moment,
    ) -> Transition {
        // Ignore a term that is implausibly far ahead.
        if state.durable().highest_term().is_jump_to(term) {
            state.alarm(Alarm::TermJump { peer: from.clone(), term }, now);
            return Transition::Stay;
        }

        state.safety.disk_state.adopt_term(term);
        let pause = state.rng.span_below(state.timing().round_limit());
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

/// Returns whether the voter that sent `refusal` may grant its vote in an immediate retry (R81).
/// That is the case for three refusals:
///
/// - `Promised`: the voter is bound to the old master, but that master has already given up its
///   term. The voter just had not learned of that yet.
/// - `AlreadyVoted`: the voter has voted for another candidate in this term.
/// - `PositionBehind`: this node's cluster.yaml is outdated, and a newer one is being fetched.
fn is_transient(refusal: &VoteRefusal, state: &NodeState) -> bool {
    let is_short_lived = if let VoteRefusal::Promised { to, .. } = refusal {
        state.has_released(to, state.term())
    } else {
        matches!(refusal, VoteRefusal::AlreadyVoted { .. } | VoteRefusal::PositionBehind { .. })
    };
    is_short_lived && state.keeps(Rule::CollisionRetries)
}

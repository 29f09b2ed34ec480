//! The follower: gives promises to a master, or waits for its turn to stand for election.

use core::time::Duration;

use crate::data::effects::Alarm;
use crate::data::message::{
    Handover, Heartbeat, HeartbeatAck, HeartbeatReply, Message, VoteRefusal,
};
use crate::data::types::{Moment, NodeId, Term};
use crate::mutant::Rule;
use crate::roles::transition::StandDelay;
use crate::state::activity::Activity;
use crate::state::deadline::NextDeadline;
use crate::state::node_state::NodeState;
use crate::state::register::Relation;
use crate::state::selection::preference;
use crate::state::selection::sampling::SAMPLE_WAIT;

/// No valid timing requests a longer promise (R28).
const PROMISE_MAX: Duration = Duration::from_secs(300);

/// Waits for heartbeats, or for its turn to stand.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Follower {
    stand_delay: StandDelay,
    jitter: Duration,
    /// Since when this node has heard a majority without a break.
    quorum_since: Option<Moment>,
    sample_wait: SampleWait,
}

/// The wait for the data positions on which a candidacy depends (R96).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum SampleWait {
    None,
    Running,
    /// The delays by rank count from this moment, which is about the same on all nodes.
    Ended(Moment),
}

impl Follower {
    pub(crate) fn new(voter: &mut NodeState, stand_delay: StandDelay) -> Self {
        let limit = voter.timing().stagger();
        let jitter = voter.rng.span_below(limit);
        Self { stand_delay, jitter, quorum_since: None, sample_wait: SampleWait::None }
    }

    pub(crate) fn failed_elections(&self) -> u32 {
        self.stand_delay.failed_elections
    }

    /// A master was heard. Earlier failed attempts no longer count, and no candidate is waited for.
    pub(crate) fn followed(&mut self, now: Moment) {
        let StandDelay { floor, failed_elections, is_eager } = self.stand_delay;
        if failed_elections > 0 || is_eager || !now.has_surely_reached(floor) {
            self.stand_delay = StandDelay::from(now);
        }
    }

    /// Does not stand before `floor`, because another node has just got this node's vote.
    pub(crate) fn yield_until(&mut self, floor: Moment) {
        self.stand_delay.floor = self.stand_delay.floor.latest(floor);
        self.stand_delay.is_eager = false;
    }

    /// Whether this node has to stand now (R13, R67).
    pub(crate) fn wants_to_stand(&mut self, voter: &mut NodeState, now: Moment) -> bool {
        if !voter.can_rely_on_majority(now) {
            self.quorum_since = None;
            return false;
        }
        self.quorum_since.get_or_insert(now);
        let bound = self.bound(voter, now);
        if !self.may_stand(voter, now) || !now.has_surely_reached(bound) {
            return false;
        }
        if !voter.has_samples_to_stand(bound, now) {
            self.sample_wait = SampleWait::Running;
            return false;
        }
        if self.sample_wait == SampleWait::Running {
            self.sample_wait = SampleWait::Ended(now);
        }
        !voter.is_barred(now) && now.has_surely_reached(self.stand_time(voter, now))
    }

    fn may_stand(&self, voter: &NodeState, now: Moment) -> bool {
        voter.may_lead()
            && (voter.may_stand_unasked()
                || voter.is_asked_to_stand(now)
                || voter.would_be_caretaker(now))
            && (voter.activity == Activity::Idle || !voter.keeps(Rule::OwnChildrenBind))
            && voter.is_storage_writable()
            && !voter.is_leaving
            && !voter.is_losing_majority(now)
            && !voter.sampler.has_deferred_votes()
    }

    /// When everything that binds this node is over. It does not stand earlier.
    fn bound(&self, voter: &NodeState, now: Moment) -> Moment {
        let mut base = self.stand_delay.floor.latest(self.quorum_since.unwrap_or(now));
        if let Some(promise) = &voter.promise
            && promise.holder != voter.me
            && voter.keeps(Rule::OwnPromiseBinds)
        {
            base = base.latest(promise.until);
        }
        if let Some(until) = voter.quiet_until()
            && voter.keeps(Rule::QuietPeriod)
            && voter.keeps(Rule::OwnPromiseBinds)
        {
            base = base.latest(until);
        }
        base
    }

    /// When this node stands if nothing changes (R67): when nothing binds it any more, plus one
    /// stagger for each better rival, plus a random delay.
    fn stand_time(&self, voter: &NodeState, now: Moment) -> Moment {
        let timing = voter.timing();
        let mut base = self.bound(voter, now);
        if self.stand_delay.is_eager || voter.is_asked_to_stand(now) {
            return base;
        }
        if let SampleWait::Ended(at) = self.sample_wait {
            base = base.latest(at);
        }
        if let Some(incumbent) = voter.other_incumbent()
            && voter.would_be_caretaker(now)
        {
            // The incumbent goes first, even as the last resort.
            let is_heard = voter.peers.heard(incumbent, now, voter.dead_after()).is_some();
            let periods = if is_heard { 4 } else { 1 };
            base = base.after(voter.dead_after() * periods);
        }
        let mut rank = voter.rank(now);
        if voter.is_held_back(now) && self.stand_delay.failed_elections == 0 {
            // The last resort (R69): a node that is held back stands only if no other did, and
            // several of them stand one after another. After a failed attempt it does not wait for
            // that again.
            let voters = voter.members().voters().count();
            rank = rank.saturating_add(u32::try_from(voters).unwrap_or(u32::MAX));
            base = base.after(timing.dead_after());
        } else if rank > 0 && self.stand_delay.failed_elections == 0 && voter.is_behind_a_rival(now)
        {
            // After a restart of all nodes, the quiet period of that rival may end later (R230).
            base = base.after(timing.dead_after());
        }
        if awaits_better(voter, now) {
            let settling = self.quorum_since.unwrap_or(now).after(initial_election_delay(voter));
            base = base.latest(settling);
        }
        base.after(timing.stagger().saturating_mul(rank)).after(self.jitter)
    }

    pub(crate) fn add_deadlines(
        &self,
        voter: &NodeState,
        now: Moment,
        next_deadline: &mut NextDeadline,
    ) {
        // The end of a running promise is already among the deadlines, and this node cannot stand
        // earlier.
        let is_bound = voter.running_promise(now).is_some() && voter.keeps(Rule::OwnPromiseBinds);
        if self.quorum_since.is_none() || is_bound || !self.may_stand(voter, now) {
            return;
        }
        let bound = self.bound(voter, now);
        let is_running = self.sample_wait == SampleWait::Running;
        if !now.has_surely_reached(bound) && (voter.sampler.has_command || is_running) {
            next_deadline.waits_until(bound);
        } else if is_running {
            if now.waited_since(bound) < SAMPLE_WAIT {
                next_deadline.waits_until(bound.after(SAMPLE_WAIT));
            }
        } else if !voter.is_barred(now) {
            next_deadline.waits_until(self.stand_time(voter, now));
        }
    }
}

/// At the very first election a better voter may still be starting, or may not be heard by all
/// nodes yet. A short wait lets machines that are powered on together elect the preferred one at
/// once (P8).
fn awaits_better(voter: &NodeState, now: Moment) -> bool {
    if voter.has_known_master {
        return false;
    }
    voter
        .other_voters()
        .any(|other| other.may_lead() && preference::is_better(voter, &other.id, &voter.me, now))
}

/// How long the first election waits for preferred voters.
fn initial_election_delay(voter: &NodeState) -> Duration {
    let timing = voter.timing();
    (timing.heartbeat() * 2).min(timing.dead_after() / 4)
}

/// The result of a heartbeat.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum HeartbeatOutcome {
    /// Dropped or refused. Nothing has changed.
    Nothing,
    /// The sender is now this node's master, in the heartbeat's term.
    Master,
    /// The sender leads a later term than the one in which this node acts. This node has to stop
    /// first.
    Superseded,
}

/// Handles a heartbeat: refuses it, or gives the promise and acknowledges (R10, R24).
pub(crate) fn on_heartbeat(
    voter: &mut NodeState,
    from: &NodeId,
    beat: &Heartbeat,
    now: Moment,
) -> HeartbeatOutcome {
    if voter.is_storage_failed()
        || voter.has_released(from, beat.term)
        || beat.promise > PROMISE_MAX
        || beat.promise.is_zero()
    {
        return HeartbeatOutcome::Nothing;
    }
    if let Err(refusal) = accept_master(voter, from, beat, now) {
        answer(voter, from, beat, HeartbeatReply::Refused(refusal), now);
        return HeartbeatOutcome::Nothing;
    }
    if voter.activity != Activity::Idle {
        // No reply until everything that ran here is dead, because an acknowledgement would support
        // the next master's lease (R34).
        return HeartbeatOutcome::Superseded;
    }
    follow(voter, from, beat, now);
    answer(voter, from, beat, HeartbeatReply::Granted, now);
    HeartbeatOutcome::Master
}

/// Whether this node accepts the sender as master of that term.
fn accept_master(
    voter: &mut NodeState,
    from: &NodeId,
    beat: &Heartbeat,
    now: Moment,
) -> Result<(), VoteRefusal> {
    let mine = voter.term();
    if beat.term < mine {
        return Err(VoteRefusal::StaleTerm { mine });
    }
    if voter.durable().highest_term().is_jump_to(beat.term) {
        voter.alarm(Alarm::TermJump { peer: from.clone(), term: beat.term }, now);
        return Err(VoteRefusal::TermJump { mine });
    }
    if !voter.knows_as_electable(from) {
        return Err(VoteRefusal::NotAVoter);
    }
    if let Some(first) = other_master(voter, from, beat.term) {
        voter.alarm(
            Alarm::TwoMastersInTerm { term: beat.term, first: first.clone(), second: from.clone() },
            now,
        );
        return Err(VoteRefusal::SecondMaster { first });
    }
    match voter.compare(from, beat.position, beat.hash, now) {
        Relation::Conflict => Err(VoteRefusal::PositionConflict { at: beat.position }),
        Relation::Newer | Relation::Same | Relation::Older => Ok(()),
    }
}

fn other_master(voter: &NodeState, from: &NodeId, term: Term) -> Option<NodeId> {
    let (known, first) = voter.master_of.as_ref()?;
    if *known == term && first != from && voter.keeps(Rule::OneMasterPerTerm) {
        return Some(first.clone());
    }
    None
}

/// Applies a valid heartbeat: term, vote, promise and commit.
fn follow(voter: &mut NodeState, from: &NodeId, beat: &Heartbeat, now: Moment) {
    let is_free = beat.term > voter.term() || voter.durable().vote.is_none();
    if is_free && voter.keeps(Rule::HeartbeatTakesVote) {
        voter.disk_state.enter_term(beat.term, Some(from));
    }
    voter.master_of = Some((beat.term, from.clone()));
    voter.note_incumbent(beat.caretaker_for.as_ref().unwrap_or(from));
    if beat.caretaker_for.is_some()
        && voter.is_asked_to_stand(now)
        && voter.durable().accepted.position == beat.position
    {
        let nonce = voter.nonce();
        let to = Some(voter.me.clone());
        voter.send(from, Message::Handover(Handover { nonce, to, is_forced: Some(false) }));
    }
    let length =
        if voter.keeps(Rule::LeaseNamedByHeartbeat) { beat.promise } else { voter.dead_after() };
    // A promise that has to grow must not wait for the disk (R82).
    let may_grow = voter.timing().adapt().is_some() && voter.keeps(Rule::HighWaterOfAdapting);
    let longest = if may_grow { length.max(voter.dead_after()) } else { length };
    voter.disk_state.note_promise_length(longest, now);
    voter.promise(from, beat.term, length, now);
    if let Some(promise) = voter.promise.as_mut() {
        promise.is_acting = beat.is_acting;
    }
    let accepted = &voter.durable().accepted;
    if accepted.position == beat.committed {
        voter.commit_accepted();
    }
}

fn answer(
    voter: &mut NodeState,
    to: &NodeId,
    beat: &Heartbeat,
    verdict: HeartbeatReply,
    now: Moment,
) {
    let (position, hash) = voter.disk_state.on_disk();
    let ack = HeartbeatAck {
        term: beat.term,
        sequence: beat.sequence,
        position,
        hash,
        verdict,
        presence: voter.presence_for(to, now),
    };
    voter.send_after_vote(to, Message::HeartbeatAck(ack));
}

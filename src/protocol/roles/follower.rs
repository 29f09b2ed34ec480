//! The follower role. A follower acknowledges the master's heartbeats, or waits for its turn to run
//! for election.
//!
//! Each acknowledgement is a *promise* not to elect another master for the time that the heartbeat
//! requests. When its promise has expired, the follower waits for a delay that depends on its rank,
//! so that the preferred node runs for election first.
//!
//! A follower passes these waits in order before it runs for election:
//!
//! | wait | decided by | state |
//! |---|---|---|
//! | until a majority is reachable | `decide_to_stand` | `quorum_since` |
//! | until its promise, quiet period and backoff have expired | `blocked_until` | `stand_delay` |
//! | until the data positions are measured again (R96) | `decide_to_stand` | `sample_wait` |
//! | until it is this node's turn (R67) | `stand_time` | `jitter` |
//!
//! `add_deadlines` schedules a wake-up for the end of the current wait, so it must agree with
//! `decide_to_stand`.
//!
//! To *stand* means to run for election. A *caretaker* is an election winner that holds the lease
//! only for monitoring, while the last master (the *incumbent*) is away. `keeps(rule)` is a switch
//! for mutation tests. Read it as `true`.

use core::time::Duration;

use crate::data::effects::Alarm;
use crate::data::message::{
    Handover, Heartbeat, HeartbeatAck, Message, VoteRefusal, VoterDecision,
};
use crate::data::types::{Moment, NodeId, Term};
#[cfg(test)]
use crate::mutant;
use crate::mutant::Rule;
use crate::roles::transition::StandDelay;
use crate::state::activity::Activity;
use crate::state::deadline::NextDeadline;
use crate::state::node_state::NodeState;
use crate::state::register::Relation;
use crate::state::selection::preference;
use crate::state::selection::sampling::SAMPLE_WAIT;

/// The longest promise that a follower gives. No valid timing configuration requests more (R28).
const PROMISE_MAX: Duration = Duration::from_mins(5);

/// The state of a node that waits for heartbeats, or for its turn to run for election.
///
/// The same value is kept when the master changes. After `new`, its fields change as follows:
///
/// | field | written by | when | new value |
/// |---|---|---|---|
/// | `stand_delay` | `followed` | a heartbeat is accepted | no backoff, not eager |
/// | `stand_delay` | `yield_until` | another candidate goes first | a later floor, not eager |
/// | `quorum_since` | `decide_to_stand` | no majority is reachable | `None` |
/// | `quorum_since` | `decide_to_stand` | a majority becomes reachable | the current time |
/// | `sample_wait` | `decide_to_stand` | measurements are missing | `Running` |
/// | `sample_wait` | `decide_to_stand` | they arrive, or time out | `Ended` |
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Follower {
    /// The earliest time for a candidacy, and how earlier elections affect the next one.
    stand_delay: StandDelay,
    /// The random part of the delay before this node runs for election. It is drawn once, in `new`.
    jitter: Duration,
    /// The time since which a majority of the voters has been reachable without interruption.
    quorum_since: Option<Moment>,
    /// This never returns to `None`. An `Ended` from an earlier wait has no effect, because
    /// `stand_time` uses it only if it is later than `blocked_until`.
    sample_wait: SampleWait,
}

/// Whether the follower is waiting for the nodes to measure how up to date their data is. It may
/// need these measurements before it runs for election (R96).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum SampleWait {
    /// The follower has not had to wait for the nodes to measure how up to date their data is.
    None,
    /// The follower is waiting until it, or a rival for the election, has measured how up to date
    /// its data is.
    Running,
    /// The wait for measurements of the nodes' data ended at this time. The node counts its delay
    /// before running for election from here. The wait ends at about the same time on all nodes, so
    /// their delays stay comparable.
    Ended(Moment),
}

/// A node's place in the order in which the nodes run for election.
struct CandidacyTurn {
    /// An extra delay for a less suitable node. It lets all rivals without such a delay run for
    /// election first.
    penalty: Duration,
    /// The number of `stagger` intervals that the node waits on top of `penalty`.
    staggers: u32,
}

impl Follower {
    pub(crate) fn new(state: &mut NodeState, stand_delay: StandDelay) -> Self {
        let limit = state.timing().stagger();
        let jitter = state.rng.span_below(limit);
        Self { stand_delay, jitter, quorum_since: None, sample_wait: SampleWait::None }
    }

    pub(crate) fn failed_elections(&self) -> u32 {
        self.stand_delay.failed_elections
    }

    /// Resets the delay before this node runs for election, because a valid heartbeat has arrived.
    /// The node forgets its failed elections, and stops waiting for another candidate to win.
    pub(crate) fn followed(&mut self, now: Moment) {
        let StandDelay { floor, failed_elections, is_eager } = self.stand_delay;
        if failed_elections > 0 || is_eager || !now.has_surely_reached(floor) {
            self.stand_delay = StandDelay::from(now);
        }
    }

    /// Keeps this node from running for election before `floor`. This gives another candidate, such
    /// as one that has just received this node's vote, time to win.
    pub(crate) fn yield_until(&mut self, floor: Moment) {
        self.stand_delay.floor = self.stand_delay.floor.latest(floor);
        self.stand_delay.is_eager = false;
    }

    /// Returns whether this node should run for election now (R13, R67). Also starts and ends the
    /// waits that precede a candidacy, and may request a measurement of how up to date this node's
    /// data is.
    pub(crate) fn decide_to_stand(&mut self, state: &mut NodeState, now: Moment) -> bool {
        // An election is pointless without a reachable majority. The delays before this node runs
        // for election start only when a majority is reachable again.
        if !state.can_rely_on_majority(now) {
            self.quorum_since = None;
            return false;
        }
        self.quorum_since.get_or_insert(now);

        let blocked_until = self.blocked_until(state, now);
        if !self.may_stand(state, now) || !now.has_surely_reached(blocked_until) {
            return false;
        }

        // Wait until the nodes have measured again how up to date their data is (R96).
        if !state.collect_samples_to_stand(blocked_until, now) {
            self.sample_wait = SampleWait::Running;
            return false;
        }
        if self.sample_wait == SampleWait::Running {
            self.sample_wait = SampleWait::Ended(now);
        }

        // Do not run for election while this node's data is too far behind that of the last master
        // (`is_barred`, R98).
        !state.is_barred(now) && now.has_surely_reached(self.stand_time(state, now))
    }

    /// Returns whether this node meets the conditions for a candidacy, apart from the delays.
    fn may_stand(&self, state: &NodeState, now: Moment) -> bool {
        let has_reason_to_stand = state.may_stand_unasked()
            || state.is_asked_to_stand(now)
            || state.would_be_caretaker(now);
        let has_stopped =
            state.safety.activity == Activity::Idle || !state.keeps(Rule::OwnChildrenBind);

        state.may_lead()
            && has_reason_to_stand
            && has_stopped
            && state.is_storage_writable()
            && !state.is_leaving
            && !state.is_losing_majority(now)
            && !state.sampler.has_deferred_votes()
    }

    /// Returns the earliest time at which this node may run for election. By then its promise, the
    /// quiet period after its start, and any backoff have all expired.
    fn blocked_until(&self, state: &NodeState, now: Moment) -> Moment {
        let mut base = self.stand_delay.floor.latest(self.quorum_since.unwrap_or(now));

        if let Some(promise) = &state.safety.promise
            && promise.master != state.me
            && state.keeps(Rule::OwnPromiseBinds)
        {
            base = base.latest(promise.until);
        }

        if let Some(until) = state.quiet_until()
            && state.keeps(Rule::QuietPeriod)
            && state.keeps(Rule::OwnPromiseBinds)
        {
            base = base.latest(until);
        }

        base
    }

    /// Returns the time at which this node will run for election if nothing changes (R67). This is
    /// `blocked_until`, plus the waits that let more suitable nodes run first, plus a random delay.
    fn stand_time(&self, state: &NodeState, now: Moment) -> Moment {
        let blocked_until = self.blocked_until(state, now);
        // Skip the delay for better-ranked nodes if an operator has chosen this node, or if the
        // node has ended its own term in order to be elected again.
        if self.stand_delay.is_eager || state.is_asked_to_stand(now) {
            return blocked_until;
        }

        let free_at = match self.sample_wait {
            SampleWait::Ended(at) => blocked_until.latest(at),
            SampleWait::None | SampleWait::Running => blocked_until,
        };
        let turn = self.turn(state, now);
        let mut first_turn = free_at.after(caretaker_delay(state, now)).after(turn.penalty);

        // At the very first election, give a preferred voter time to start (P8).
        if awaits_better(state, now) {
            let startup_wait_end =
                self.quorum_since.unwrap_or(now).after(initial_election_delay(state));
            first_turn = first_turn.latest(startup_wait_end);
        }

        let stagger_delay = state.timing().stagger().saturating_mul(turn.staggers);
        first_turn.after(stagger_delay).after(self.jitter)
    }

    /// Returns how long this node lets other candidates go first. It waits one `stagger` interval
    /// for each rival that ranks higher. A poorly suited node, such as an unhealthy one, also waits
    /// for a `penalty`, but only before its first attempt.
    fn turn(&self, state: &NodeState, now: Moment) -> CandidacyTurn {
        let rivals_ahead = state.rank(now);
        let is_first_attempt = self.stand_delay.failed_elections == 0;

        // A node that is unhealthy, on standby, or has recently stepped down is the last resort
        // (R69). It runs for election only after all other nodes have had their turn, and several
        // such nodes run in the order of their rank. The others have had their turn if this node has
        // refused one of them for its older data (R307).
        if is_first_attempt && state.is_held_back(now) && !state.has_objected() {
            let voters = u32::try_from(state.members().voters().count()).unwrap_or(u32::MAX);
            let staggers = rivals_ahead.saturating_add(voters);
            return CandidacyTurn { penalty: state.dead_after(), staggers };
        }

        // If a rival has a newer service definition than this node, wait an extra `dead_after`, so
        // that the rival wins. The normal delay would be too short after a restart of all nodes.
        // Each node stays out of elections for a while after it starts, and the rival may have
        // started later (R230).
        if is_first_attempt && rivals_ahead > 0 && state.is_behind_a_rival(now) {
            return CandidacyTurn { penalty: state.dead_after(), staggers: rivals_ahead };
        }

        CandidacyTurn { penalty: Duration::ZERO, staggers: rivals_ahead }
    }

    /// Adds the next time at which the result of `decide_to_stand` can change without a new input.
    pub(crate) fn add_deadlines(
        &self,
        state: &NodeState,
        now: Moment,
        next_deadline: &mut NextDeadline,
    ) {
        // Add no deadline while this node is bound by its promise to a master. It cannot run for
        // election until the promise expires, and the caller already wakes up at that time.
        let is_bound = state.running_promise(now).is_some() && state.keeps(Rule::OwnPromiseBinds);
        if self.quorum_since.is_none() || is_bound || !self.may_stand(state, now) {
            return;
        }

        let blocked_until = self.blocked_until(state, now);
        let awaits_samples = self.sample_wait == SampleWait::Running;
        let may_need_samples = state.sampler.has_command || awaits_samples;

        if !now.has_surely_reached(blocked_until) && may_need_samples {
            // Wake up as soon as this node is allowed to run for election. At that time it has to
            // start measuring how up to date its data is.
            next_deadline.waits_until(blocked_until);
        } else if awaits_samples {
            // Wake up when the wait for new measurements of the data positions times out.
            if now.waited_since(blocked_until) < SAMPLE_WAIT {
                next_deadline.waits_until(blocked_until.after(SAMPLE_WAIT));
            }
        } else if !state.is_barred(now) {
            next_deadline.waits_until(self.stand_time(state, now));
        }
    }
}

/// Returns how long this node waits for the last master to run for election first. The wait applies
/// only if this node would become a mere caretaker, which keeps monitoring alive but runs no
/// services. Returns zero otherwise.
fn caretaker_delay(state: &NodeState, now: Moment) -> Duration {
    let Some(incumbent) = state.other_incumbent() else { return Duration::ZERO };
    if !state.would_be_caretaker(now) {
        return Duration::ZERO;
    }

    // If the last master is reachable, wait four times as long for it. It may be holding back its
    // own candidacy because it is unhealthy or on standby, but it should still get to run before
    // this node.
    let dead_after = state.dead_after();
    let is_reachable = state.peers.heard(incumbent, now, dead_after).is_some();
    if is_reachable { dead_after * 4 } else { dead_after }
}

/// Returns whether this node has never known a master, and a more preferred voter exists.
///
/// At the very first election, that voter may still be starting, or may not be connected to all
/// nodes yet. A short wait lets machines that are powered on together elect the preferred node
/// straight away (P8).
fn awaits_better(state: &NodeState, now: Moment) -> bool {
    if state.has_known_master {
        return false;
    }
    state
        .other_voters()
        .any(|other| other.may_lead() && preference::is_better(state, &other.id, &state.me, now))
}

/// Returns how long the first election waits for preferred voters.
fn initial_election_delay(state: &NodeState) -> Duration {
    let timing = state.timing();
    (timing.heartbeat() * 2).min(timing.dead_after() / 4)
}

/// The result of handling a heartbeat.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum HeartbeatOutcome {
    /// The heartbeat was dropped or refused, and nothing has changed.
    Nothing,
    /// This node follows the sender as the master of the heartbeat's term.
    Master,
    /// The sender is the master of a later term, but this node still runs programs from its own
    /// term as master. This node must stop them before it follows the sender.
    Superseded,
}

/// Handles a heartbeat. The node either refuses it, or gives the requested promise and sends an
/// acknowledgement (R10, R24).
pub(crate) fn on_heartbeat(
    state: &mut NodeState,
    from: &NodeId,
    beat: &Heartbeat,
    now: Moment,
) -> HeartbeatOutcome {
    // Drop the heartbeat without a reply in any of these cases:
    // - This node's disk has failed (R4).
    // - The sender has already released the heartbeat's term (R38).
    // - The requested promise length is one that no valid configuration allows (R28).
    let is_promise_invalid = beat.promise > PROMISE_MAX || beat.promise.is_zero();
    if state.is_storage_failed() || state.has_released(from, beat.term) || is_promise_invalid {
        return HeartbeatOutcome::Nothing;
    }

    if let Err(refusal) = accept_master(state, from, beat, now) {
        answer(state, from, beat, VoterDecision::Refused(refusal), now);
        return HeartbeatOutcome::Nothing;
    }
    if state.safety.activity != Activity::Idle {
        // This node's programs from its own term as master are not all dead yet, so do not reply.
        // An acknowledgement would help the new master to get its lease, and to start its programs
        // too early (R34).
        return HeartbeatOutcome::Superseded;
    }

    follow(state, from, beat, now);
    answer(state, from, beat, VoterDecision::Granted, now);
    HeartbeatOutcome::Master
}

/// Checks whether this node may accept the sender as the master of the heartbeat's term.
fn accept_master(
    state: &mut NodeState,
    from: &NodeId,
    beat: &Heartbeat,
    now: Moment,
) -> Result<(), VoteRefusal> {
    let mine = state.term();
    if beat.term < mine {
        return Err(VoteRefusal::StaleTerm { mine });
    }
    if state.durable().highest_term().is_jump_to(beat.term) {
        state.alarm(Alarm::TermJump { peer: from.clone(), term: beat.term }, now);
        return Err(VoteRefusal::TermJump { mine });
    }

    if !state.knows_as_electable(from) {
        return Err(VoteRefusal::NotAVoter);
    }
    if let Some(first) = other_master(state, from, beat.term) {
        state.alarm(
            Alarm::TwoMastersInTerm { term: beat.term, first: first.clone(), second: from.clone() },
            now,
        );
        return Err(VoteRefusal::SecondMaster { first });
    }

    match state.compare(from, beat.position, beat.hash, now) {
        Relation::Conflict => Err(VoteRefusal::PositionConflict { at: beat.position }),
        Relation::Newer | Relation::Same | Relation::Older => Ok(()),
    }
}

/// Returns the master that this node already knows for `term`, if it is not `from`.
fn other_master(state: &NodeState, from: &NodeId, term: Term) -> Option<NodeId> {
    let (master_term, first) = state.safety.master_of.as_ref()?;
    if *master_term == term && first != from && state.keeps(Rule::OneMasterPerTerm) {
        return Some(first.clone());
    }
    None
}

/// Applies a valid heartbeat. This node enters the heartbeat's term, and promises to vote for no
/// other node for a while. If the master has committed the cluster.yaml that this node has
/// accepted, this node commits it too.
fn follow(state: &mut NodeState, from: &NodeId, beat: &Heartbeat, now: Moment) {
    // If this node has not voted in the heartbeat's term, record a vote for the sender. It then
    // cannot help to elect a second master in that term (R10).
    let has_not_voted = beat.term > state.term() || state.durable().vote.is_none();
    if has_not_voted && state.keeps(Rule::HeartbeatTakesVote) {
        state.safety.disk_state.enter_term(beat.term, Some(from));
    }
    state.safety.master_of = Some((beat.term, from.clone()));
    state.note_incumbent(beat.caretaker_for.as_ref().unwrap_or(from));

    // An operator has chosen this node as master, but the sender still holds the lease. The sender
    // is only a caretaker, which keeps monitoring alive and runs no services. Ask it to give up its
    // term (N9).
    if beat.caretaker_for.is_some()
        && state.is_asked_to_stand(now)
        && state.durable().accepted.position == beat.position
    {
        let nonce = state.nonce();
        let to = Some(state.me.clone());
        state.send(from, Message::Handover(Handover { nonce, to, is_forced: false }));
    }

    // Give the promise, for the length that the heartbeat requests (R24).
    let length = beat.promise;
    #[cfg(test)]
    let length = mutant::promise_length(state, length);
    // Before a node gives a promise, it must store the promise's length on disk. With adaptive
    // timing the length can grow, so store the maximum right away. A longer promise then does not
    // have to wait for another disk write (R82).
    let may_grow = state.timing().adapt().is_some() && state.keeps(Rule::HighWaterOfAdapting);
    let longest = if may_grow { length.max(state.dead_after()) } else { length };
    state.safety.disk_state.note_promise_length(longest, now);
    state.promise(from, beat.term, length, now);
    if let Some(promise) = state.safety.promise.as_mut() {
        promise.is_acting = beat.is_acting;
    }

    let accepted = &state.durable().accepted;
    if accepted.position == beat.committed {
        state.commit_accepted();
    }
}

/// Sends the reply to a heartbeat, as soon as this node's term and vote are on disk.
fn answer(
    state: &mut NodeState,
    to: &NodeId,
    beat: &Heartbeat,
    verdict: VoterDecision,
    now: Moment,
) {
    let (position, hash) = state.safety.disk_state.on_disk();
    let ack = HeartbeatAck {
        term: beat.term,
        sequence: beat.sequence,
        position,
        hash,
        verdict,
        presence: state.presence_for(to, now),
    };

    state.send_after_vote(to, Message::HeartbeatAck(ack));
}

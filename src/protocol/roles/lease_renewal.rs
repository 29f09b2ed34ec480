//! Renews the master's lease: sends heartbeats, collects the voters' promises, and calculates when
//! the lease ends.
//!
//! A voter that acknowledges a heartbeat promises not to elect another master for the time that the
//! heartbeat requests. The lease lasts as long as a majority is bound by such promises.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use core::time::Duration;

use crate::data::membership::{Member, Membership};
use crate::data::message::{Heartbeat, HeartbeatAck, Message, PeerState};
use crate::data::types::{Moment, NodeId, Term};
#[cfg(test)]
use crate::mutant;
use crate::mutant::Rule;
use crate::state::activity::Activity;
use crate::state::deadline::NextDeadline;
use crate::state::lease::{Lease, Support};
use crate::state::node_state::NodeState;

/// The number of sent heartbeats that the master remembers. Replies to older heartbeats are
/// ignored. That does no harm: a reply supports the lease for at most `dead_after`, which is at
/// most about 200 heartbeat intervals.
const SENT_MAX: usize = 512;

/// A heartbeat that the master has sent, with its send time and the promise length that it
/// requested (R23).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Sent {
    sequence: u64,
    at: Moment,
    promise: Duration,
}

/// Requests promises from the voters, and calculates the resulting lease.
///
/// | field | written by | when |
/// |---|---|---|
/// | `sequence`, `sent` | `note_sending` | before a heartbeat is sent, to one peer or to all |
/// | `next_beat` | `send_heartbeats` | a heartbeat is sent to all peers, even an extra one |
/// | `next_beat` | `skip_heartbeat` | a heartbeat is due, but the master's stop is overdue |
/// | `lease` | `supported` | a member acknowledges a heartbeat that is still in `sent` |
/// | `is_releasing` | `Master::finish` | each time that it reaches the wait for the successor |
///
/// The end of the lease is not stored. `lease_end` calculates it from `lease` and the current
/// voters, so an edit of the membership can also shorten it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct LeaseRenewal {
    term: Term,
    /// The promises that each member has given in this term.
    pub(crate) lease: Lease,
    /// The most recent heartbeats, oldest first.
    sent: VecDeque<Sent>,
    /// The sequence number of the last heartbeat. The first heartbeat has the number 1.
    sequence: u64,
    /// The time at which the next regular heartbeat is due.
    next_beat: Moment,
    /// Whether all programs have stopped, and the master only waits for the successor to receive
    /// the latest replicated data before it releases its term.
    pub(crate) is_releasing: bool,
}

impl LeaseRenewal {
    pub(crate) fn new(term: Term, now: Moment) -> Self {
        Self {
            term,
            lease: Lease::default(),
            sent: VecDeque::new(),
            sequence: 0,
            next_beat: now,
            is_releasing: false,
        }
    }

    pub(crate) fn is_due(&self, now: Moment) -> bool {
        now.has_surely_reached(self.next_beat)
    }

    /// Sends a heartbeat to every peer.
    pub(crate) fn send_heartbeats(&mut self, state: &mut NodeState, now: Moment) {
        self.next_beat = now.after(state.timing().heartbeat());
        let sequence = self.note_sending(state, now);

        let presence = state.presence(now);
        for to in state.peer_names() {
            self.send_heartbeat(state, &to, sequence, presence.clone(), now);
        }
    }

    /// Skips one heartbeat.
    pub(crate) fn skip_heartbeat(&mut self, state: &NodeState, now: Moment) {
        self.next_beat = now.after(state.timing().heartbeat());
    }

    /// Sends a heartbeat to a peer that has just connected. The schedule for the others is
    /// unchanged.
    pub(crate) fn heartbeat_new_peer(&mut self, state: &mut NodeState, to: &NodeId, now: Moment) {
        let sequence = self.note_sending(state, now);
        let presence = state.presence(now);
        self.send_heartbeat(state, to, sequence, presence, now);
    }

    /// Records the send time of a new heartbeat, and returns its sequence number. This must happen
    /// before the heartbeat is sent (R23).
    fn note_sending(&mut self, state: &NodeState, now: Moment) -> u64 {
        self.sequence += 1;
        if self.sent.len() == SENT_MAX {
            self.sent.pop_front();
        }

        let promise = state.promise_length();
        self.sent.push_back(Sent { sequence: self.sequence, at: now, promise });
        self.sequence
    }

    fn send_heartbeat(
        &self,
        state: &mut NodeState,
        to: &NodeId,
        sequence: u64,
        presence: PeerState,
        now: Moment,
    ) {
        let accepted = &state.durable().accepted;
        let heartbeat = Heartbeat {
            term: self.term,
            sequence,
            promise: state.promise_length(),
            position: accepted.position,
            hash: accepted.hash,
            committed: state.durable().committed.position,
            // At the end of a handover, the services have stopped, but the master may still wait
            // for data measurements (`has_survey`) or for the successor to receive the latest
            // replicated data (`is_releasing`). Keep reporting `is_acting` during these waits, or
            // the followers would consider the master lost.
            is_acting: state.safety.activity != Activity::Idle
                || state.sampler.has_survey()
                || self.is_releasing,
            presence: PeerState { echo: state.peers.echo_for(to, now), ..presence },
            caretaker_for: state.other_incumbent().cloned(),
        };

        state.send(to, Message::Heartbeat(heartbeat));
    }

    /// Records the promise that a peer has given by acknowledging a heartbeat. The resulting lease
    /// is measured from the time at which that heartbeat was sent (R25).
    pub(crate) fn supported(
        &mut self,
        state: &mut NodeState,
        from: &NodeId,
        ack: &HeartbeatAck,
        now: Moment,
    ) {
        // Ignore the reply to a heartbeat that is too old to be remembered.
        let Some(&sent) = self.sent.iter().rfind(|sent| sent.sequence == ack.sequence) else {
            return;
        };

        // Accept the promise of any member, even an observer. An observer's promise counts towards
        // the lease as soon as an edit makes the observer a voter (R42).
        if !state.is_member_with_disk(from, ack.presence.storage) {
            return;
        }

        // The lease is counted from the time when the heartbeat was sent. It is shorter than the
        // voter's promise, to allow for clock drift (R22).
        let until = sent.at.after(state.timing().lease_length(sent.promise));
        #[cfg(test)]
        let until = mutant::support_end(state, sent.at, sent.promise, now, until);

        let storage = ack.presence.storage;
        let support = Support { storage, until, sent: sent.at, answered: now };
        self.lease.support(from, support);
    }

    /// Returns the end of the lease (R25).
    ///
    /// While a configuration edit is uncommitted, the lease needs a majority of both the old and
    /// the new voters. The old voters still matter because the edit may yet be lost: this node may
    /// have the only copy, and may crash before writing it to disk.
    pub(crate) fn lease_end(&self, state: &NodeState) -> Option<Moment> {
        let accepted = &state.durable().accepted.config;
        let committed = &state.durable().committed.config;
        let accepted_end = self.lease_end_under(state, &accepted.members)?;

        let is_committed = Arc::ptr_eq(accepted, committed);
        if is_committed || !state.keeps(Rule::LeaseOfBothDocuments) {
            return Some(accepted_end);
        }

        let committed_end = self.lease_end_under(state, &committed.members)?;
        Some(accepted_end.earliest(committed_end))
    }

    /// Returns the end of the lease that the voters in `members` currently support (R25). If this
    /// node is the only voter, its latest heartbeat counts as acknowledged.
    pub(crate) fn lease_end_under(
        &self,
        state: &NodeState,
        members: &Membership,
    ) -> Option<Moment> {
        // This node itself is one member of the majority.
        let peers_needed = members.majority() - 1;
        if peers_needed == 0 {
            let newest = self.sent.back()?;
            return Some(newest.at.after(state.timing().lease_length(newest.promise)));
        }
        self.lease.end(Self::reliable_voters(state, members), peers_needed)
    }

    /// Returns by how much the lease falls short of the longest one on which a supervisor may still
    /// rely, or `None` if it does not (R304). Renewals close the gap in about that time.
    pub(crate) fn shortfall(&self, state: &NodeState, now: Moment) -> Option<Duration> {
        let Activity::Acting { latest_end, .. } = state.safety.activity else { return None };
        // The only voter supports every deadline, because it gives no vote while its processes may
        // be alive (R12, R34).
        if state.members().majority() == 1 {
            return None;
        }

        let end = self.lease_end_under(state, state.members()).unwrap_or(now);
        if end.has_surely_reached(latest_end) { None } else { Some(latest_end.held_since(end)) }
    }

    /// Returns the current voters, other than this node, whose promises count towards the lease.
    fn supporters(state: &NodeState) -> impl Iterator<Item = &Member> {
        Self::reliable_voters(state, state.members())
    }

    /// Returns the other voters in `members` whose clocks are reliable enough to support a lease
    /// (R27).
    fn reliable_voters<'a>(
        state: &'a NodeState,
        members: &'a Membership,
    ) -> impl Iterator<Item = &'a Member> {
        let others = members.voters().filter(|member| member.id != state.me);
        others.filter(|member| !state.is_clock_deviant(&member.id))
    }

    /// Returns the remaining time of the lease, or `None` if it has expired. Of the node's two
    /// clocks, the one that leaves less time counts (R21).
    pub(crate) fn lease_left(&self, state: &NodeState, now: Moment) -> Option<Duration> {
        let end = self.lease_end(state)?;
        let is_over = now.may_have_reached(end);
        #[cfg(test)]
        let is_over = mutant::is_over(state, end, now, is_over);
        if is_over {
            return None;
        }

        let boot = end.boot_ns.saturating_sub(now.boot_ns);
        let raw = end.raw_ns.saturating_sub(now.raw_ns);
        Some(Duration::from_nanos(boot.min(raw)))
    }

    /// Returns the time until which this master may act: the end of the lease minus the time that
    /// stopping may take (R31).
    pub(crate) fn acting_until(&self, state: &NodeState) -> Option<Moment> {
        let until = self.lease_end(state).map(|end| end.before(state.timing().stop_budget()));
        #[cfg(test)]
        let until = mutant::acting_until(self, state, until);
        until
    }

    /// Returns whether this master may no longer act. That is so as soon as either of the node's
    /// two clocks reaches `acting_until` (R21).
    pub(crate) fn is_running_out(&self, state: &NodeState, now: Moment) -> bool {
        let Some(until) = self.acting_until(state) else { return true };
        let is_over = now.may_have_reached(until);
        #[cfg(test)]
        let is_over = mutant::is_over(state, until, now, is_over);
        is_over
    }

    pub(crate) fn last_sent_at(&self) -> Option<Moment> {
        self.sent.back().map(|sent| sent.at)
    }

    /// Returns the send time of the newest heartbeat that a majority has acknowledged.
    pub(crate) fn newest_answered(&self, state: &NodeState) -> Option<Moment> {
        let peers_needed = state.members().majority() - 1;
        if peers_needed == 0 {
            return self.last_sent_at();
        }
        self.lease.newest_sent(Self::supporters(state), peers_needed)
    }

    /// Returns the kill deadline for programs that are ordered to stop now. They get the configured
    /// stop time, unless the lease ends too soon for that.
    pub(crate) fn stop_limit(&self, state: &NodeState, now: Moment) -> Moment {
        now.after(state.timing().stop()).earliest(self.last_kill(state, now))
    }

    /// Returns the latest time at which killing may begin under the current lease (R31).
    pub(crate) fn last_kill(&self, state: &NodeState, now: Moment) -> Moment {
        let timing = state.timing();
        self.lease_end(state).map_or(now, |end| end.before(timing.kill() + timing.margin()))
    }

    pub(crate) fn add_deadlines(&self, state: &NodeState, next_deadline: &mut NextDeadline) {
        next_deadline.waits_until(self.next_beat);
        if let Some(until) = self.acting_until(state)
            && state.safety.activity != Activity::Idle
        {
            next_deadline.ends_at(until);
        }
    }
}

//! The master's lease: the heartbeats sent, the promises received, and when they end.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use core::time::Duration;

use crate::data::membership::{Member, Membership};
use crate::data::message::{Heartbeat, HeartbeatAck, Message, PeerState};
use crate::data::types::{Moment, NodeId, Term};
use crate::mutant::Rule;
use crate::state::activity::Activity;
use crate::state::deadline::NextDeadline;
use crate::state::lease::{Lease, Support};
use crate::state::node_state::NodeState;

/// The number of sent heartbeats that are remembered. It is more than fit into a promise, because
/// the interval is at least P/200. An older heartbeat supports no lease any more.
const SENT_MAX: usize = 512;

/// A heartbeat that was sent: when, and the promise that it requested (R23).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Sent {
    sequence: u64,
    at: Moment,
    promise: Duration,
}

/// Requests promises, and calculates the lease that they support.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct LeaseRenewal {
    term: Term,
    pub(crate) lease: Lease,
    sent: VecDeque<Sent>,
    sequence: u64,
    next_beat: Moment,
    /// Whether everything has stopped, and the release waits for a commit.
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
    pub(crate) fn send_heartbeats(&mut self, voter: &mut NodeState, now: Moment) {
        self.next_beat = now.after(voter.timing().heartbeat());
        let sequence = self.note_sending(voter, now);
        let presence = voter.presence(now);
        for to in voter.peer_names() {
            self.ask(voter, &to, sequence, presence.clone(), now);
        }
    }

    /// Skips one heartbeat.
    pub(crate) fn hold_back(&mut self, voter: &NodeState, now: Moment) {
        self.next_beat = now.after(voter.timing().heartbeat());
    }

    /// Sends a heartbeat to a peer that has just connected. The schedule for the others is
    /// unchanged.
    pub(crate) fn heartbeat_new_peer(&mut self, voter: &mut NodeState, to: &NodeId, now: Moment) {
        let sequence = self.note_sending(voter, now);
        let presence = voter.presence(now);
        self.ask(voter, to, sequence, presence, now);
    }

    /// Records the time of sending, before anything is sent (R23).
    fn note_sending(&mut self, voter: &NodeState, now: Moment) -> u64 {
        self.sequence += 1;
        if self.sent.len() == SENT_MAX {
            self.sent.pop_front();
        }
        let promise = voter.promise_length();
        self.sent.push_back(Sent { sequence: self.sequence, at: now, promise });
        self.sequence
    }

    fn ask(
        &self,
        voter: &mut NodeState,
        to: &NodeId,
        sequence: u64,
        about: PeerState,
        now: Moment,
    ) {
        let accepted = &voter.durable().accepted;
        let heartbeat = Heartbeat {
            term: self.term,
            sequence,
            promise: voter.promise_length(),
            position: accepted.position,
            hash: accepted.hash,
            committed: voter.durable().committed.position,
            // A master that waits for samples or a commit before its release is not lost.
            is_acting: voter.activity != Activity::Idle
                || voter.sampler.has_survey()
                || self.is_releasing,
            presence: PeerState { echo: voter.peers.echo_for(to, now), ..about },
            caretaker_for: voter.other_incumbent().cloned(),
        };
        voter.send(to, Message::Heartbeat(heartbeat));
    }

    /// A voter gave its promise. The lease counts from the sending of the heartbeat that it
    /// acknowledges (R25).
    pub(crate) fn supported(
        &mut self,
        voter: &mut NodeState,
        from: &NodeId,
        ack: &HeartbeatAck,
        now: Moment,
    ) {
        let Some(&sent) = self.sent.iter().rfind(|sent| sent.sequence == ack.sequence) else {
            return;
        };
        // An observer's promise is as good as a voter's. It counts once a document makes the
        // observer a voter (R42).
        if !voter.belongs(from, ack.presence.storage) {
            return;
        }
        let promise = if voter.keeps(Rule::LeaseNamedByHeartbeat) {
            sent.promise
        } else {
            voter.dead_after()
        };
        let base = if voter.keeps(Rule::LeaseFromSend) { sent.at } else { now };
        let length = if voter.keeps(Rule::DriftMargin) {
            voter.timing().lease_length(promise)
        } else {
            promise
        };
        let until = base.after(length);
        let storage = ack.presence.storage;
        let worth = Support { storage, until, sent: sent.at, answered: now };
        self.lease.support(from, worth);
    }

    /// The end of the lease (R25). Until an edit is committed, only this node may know of it, and
    /// forgets it if it crashes before the write. So the voters before the edit and those after it
    /// must both support the lease.
    pub(crate) fn lease_end(&self, voter: &NodeState) -> Option<Moment> {
        let accepted = &voter.durable().accepted.config;
        let committed = &voter.durable().committed.config;
        let end = self.lease_end_under(voter, &accepted.members)?;
        if Arc::ptr_eq(accepted, committed) || !voter.keeps(Rule::LeaseOfBothDocuments) {
            return Some(end);
        }
        Some(end.earliest(self.lease_end_under(voter, &committed.members)?))
    }

    /// The end of the lease that the voters of `members` support now (R25). For an only voter its
    /// own latest heartbeat counts as acknowledged.
    fn lease_end_under(&self, voter: &NodeState, members: &Membership) -> Option<Moment> {
        let needed = members.majority() - 1;
        if needed == 0 {
            let newest = self.sent.back()?;
            return Some(newest.at.after(voter.timing().lease_length(newest.promise)));
        }
        self.lease.end(Self::sound(voter, members), needed)
    }

    /// The end of the lease that this master would have once `members` are its voters.
    pub(crate) fn lease_end_after(
        &self,
        voter: &NodeState,
        members: &Membership,
    ) -> Option<Moment> {
        if voter.keeps(Rule::LeaseOfPresentVoters) {
            self.lease_end_under(voter, members)
        } else {
            self.lease_end(voter)
        }
    }

    fn supporters(voter: &NodeState) -> impl Iterator<Item = &Member> {
        Self::sound(voter, voter.members())
    }

    /// The other voters of `members` whose clocks can be relied on for a lease (R27).
    fn sound<'a>(
        voter: &'a NodeState,
        members: &'a Membership,
    ) -> impl Iterator<Item = &'a Member> {
        let others = members.voters().filter(|member| member.id != voter.me);
        others.filter(|member| !voter.is_clock_deviant(&member.id))
    }

    /// The remaining time of the lease, by the clock that advanced more (R21), or `None` if it has
    /// ended.
    pub(crate) fn lease_left(&self, voter: &NodeState, now: Moment) -> Option<Duration> {
        let end = self.lease_end(voter)?;
        if is_over(voter, end, now) {
            return None;
        }
        let boot = end.boot_ns.saturating_sub(now.boot_ns);
        let raw = end.raw_ns.saturating_sub(now.raw_ns);
        Some(Duration::from_nanos(boot.min(raw)))
    }

    /// Until when this master may act: the end of the lease less the stop budget (R31).
    pub(crate) fn acting_until(&self, voter: &NodeState) -> Option<Moment> {
        if !voter.keeps(Rule::StopBeforeExpiry) {
            return self.sent.back().map(|sent| sent.at.after(Duration::from_secs(3600)));
        }
        let end = self.lease_end(voter)?;
        let budget = voter.timing().stop_budget();
        Some(if voter.keeps(Rule::StopBudget) { end.before(budget) } else { end })
    }

    /// When the newest heartbeat that a majority acknowledged was sent.
    pub(crate) fn newest_answered(&self, voter: &NodeState) -> Option<Moment> {
        let needed = voter.members().majority() - 1;
        if needed == 0 {
            return self.sent.back().map(|sent| sent.at);
        }
        self.lease.newest_sent(Self::supporters(voter), needed)
    }

    /// When to kill what is told to stop now: after its stop time, but within the lease.
    pub(crate) fn stop_limit(&self, voter: &NodeState, now: Moment) -> Moment {
        now.after(voter.timing().stop()).earliest(self.last_kill(voter, now))
    }

    /// The latest time at which killing may begin under the present lease (R31).
    pub(crate) fn last_kill(&self, voter: &NodeState, now: Moment) -> Moment {
        let timing = voter.timing();
        self.lease_end(voter).map_or(now, |end| end.before(timing.kill() + timing.margin()))
    }

    pub(crate) fn add_deadlines(&self, voter: &NodeState, next_deadline: &mut NextDeadline) {
        next_deadline.waits_until(self.next_beat);
        if let Some(until) = self.acting_until(voter)
            && voter.activity != Activity::Idle
        {
            next_deadline.ends_at(until);
        }
    }
}

/// Whether a lease that lasts until `end` is over at `now`: when either clock says so (R21).
pub(crate) fn is_over(voter: &NodeState, end: Moment, now: Moment) -> bool {
    if voter.keeps(Rule::LeaseByFasterClock) {
        now.may_have_reached(end)
    } else {
        now.has_surely_reached(end)
    }
}

//! The state that all roles share: the persistent state, the promise, the peers, the document.
//!
//! The roles work on it, and decide when to stand and to lead.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::mem;
use core::time::Duration;

use crate::data::durable::Durable;
use crate::data::effects::{Alarm, Effects, Event, Fitness, StopReason};
use crate::data::membership::{Member, Membership};
use crate::data::message::{Envelope, Message, PeerState};
use crate::data::timing::Timing;
use crate::data::types::{Hash, Moment, NodeId, Nonce, Position, Rng, StorageId, Term, Words};
use crate::data::undo::{ReleasedTerm, UndoReport};
use crate::mutant::Rule;
use crate::state::activity::Activity;
use crate::state::adaptive::AdaptivePromise;
use crate::state::departure::Departure;
use crate::state::disk_state::DiskState;
use crate::state::lease::Promise;
use crate::state::liveness::{Peer, Peers, ReportedPeers};
use crate::state::register;
use crate::state::selection::failback::{HandoverBackoff, LastMove};
use crate::state::selection::failback_count::FailbackCount;
use crate::state::selection::lag::LastMaster;
use crate::state::selection::placement::knowledge::PlacementState;
use crate::state::selection::sampling::Sampler;
use crate::state::vote::VoteContext;

/// The minimum interval between alarms of the same kind about the same node.
const ALARM_INTERVAL: Duration = Duration::from_secs(60);

/// The part of a node that all roles share.
#[derive(Clone, Hash, Debug)]
pub(crate) struct NodeState {
    pub(crate) me: NodeId,
    pub(crate) promise: Option<Promise>,
    pub(crate) peers: Peers,
    pub(crate) rng: Rng,
    pub(crate) activity: Activity,
    /// The last report of the hooks.
    pub(crate) undo: UndoReport,
    /// How long programs, hooks and services may take to stop in a planned end (R83).
    pub(crate) stop_time: Duration,
    /// Whether a job runs under this node's mastership (R180).
    pub(crate) runs_job: bool,
    /// Whether the last end that was called off was due to a fault (R182).
    pub(crate) was_fault_called_off: bool,
    /// Whether a former master was not fenced yet when this node last led (R95).
    pub(crate) awaits_fence: bool,
    /// The other nodes that the record of holders names for earlier terms (R222).
    pub(crate) former_holders: BTreeSet<NodeId>,
    /// The term for which a forced transfer has asked this node to stand (R224).
    pub(crate) forced_term: Option<Term>,
    pub(crate) departure: Departure,
    /// Set after a handover that the master had planned itself was called off (R85).
    pub(crate) handover_backoff: Option<HandoverBackoff>,
    pub(crate) effects: Effects,
    pub(crate) disk_state: DiskState,
    /// The last node that was recognized as master of a term (R10).
    pub(crate) master_of: Option<(Term, NodeId)>,
    /// A term to enter once everything has stopped (R17).
    pub(crate) pending_term: Option<Term>,
    /// Whether any master has been known since this process started.
    pub(crate) has_known_master: bool,
    /// The preferred node to which this one handed over, until it leads or has failed to (R41).
    pub(crate) failback_to: Option<NodeId>,
    /// Set when this node is shutting down. It must not stand any more.
    pub(crate) is_leaving: bool,
    /// Why this node takes no part although its disk works (R101).
    pub(crate) withdrawn: Option<Words>,
    /// The last report on the health and freshness of this node.
    pub(crate) fitness: Fitness,
    /// Whether this node gave up its last mastership because a hook or a program kept failing (R41).
    pub(crate) has_given_up: bool,
    /// Whether a hook could not undo a term, and no later term has been undone (R41).
    pub(crate) has_failed_to_undo: bool,
    pub(crate) placement: PlacementState,
    pub(crate) failbacks: FailbackCount,
    pub(crate) sampler: Sampler,
    pub(crate) last_master: LastMaster,
    /// After a step-down: no candidacy before this, unless no other node can lead.
    pub(crate) hold_off: Option<Moment>,
    /// When an operator last moved mastership.
    pub(crate) last_move: Option<LastMove>,
    /// The newest fault that did not move mastership, because only operators do.
    pub(crate) fault: Option<(StopReason, Moment)>,
    /// The node whose hold-off an operator wants to end, until it reports that it has none.
    pub(crate) wanted_online: Option<NodeId>,
    /// Until when this node stands because it was asked to.
    pub(crate) asked_to_stand: Option<Moment>,
    /// Whether the request in `asked_to_stand` applies even if this node's data is behind.
    pub(crate) is_forced: bool,
    /// When this process started, and M at that time (R12).
    pub(crate) started: Moment,
    quiet_length: Duration,
    /// The term of a crashed process that this one has released (R79).
    pub(crate) crashed_in: Option<Term>,
    pub(crate) adaptive: Option<AdaptivePromise>,
    pub(crate) releases: BTreeMap<NodeId, ReleasedTerm>,
    /// When an alarm of each kind was last raised about each node.
    alarmed: BTreeMap<(u8, Option<NodeId>), Moment>,
    /// When each voter last made this node step down by being in a later term (R17).
    pub(crate) disruptions: BTreeMap<NodeId, Moment>,
    /// How often the failback delay of a preferred node was doubled, after short or failed terms
    /// (R41).
    pub(crate) short_terms: BTreeMap<NodeId, u32>,
    last_fetch: BTreeMap<NodeId, Moment>,
    /// Since when a write to the disk has been pending.
    writing_since: Option<Moment>,
    /// When the disk failed. One that was silenced on purpose has not failed.
    pub(crate) disk_failed_at: Option<Moment>,
    reported_peers: ReportedPeers,
}

impl NodeState {
    pub(crate) fn new(durable: Durable, now: Moment, seed: u64) -> Self {
        let quiet_length = durable.promise_high_water;
        Self {
            me: durable.identity.node.clone(),
            promise: None,
            peers: Peers::default(),
            rng: Rng::new(seed),
            activity: Activity::Idle,
            undo: UndoReport::default(),
            stop_time: Duration::ZERO,
            runs_job: false,
            was_fault_called_off: false,
            awaits_fence: false,
            former_holders: BTreeSet::new(),
            forced_term: None,
            departure: Departure::default(),
            handover_backoff: None,
            effects: Effects::default(),
            disk_state: DiskState::new(durable, now),
            master_of: None,
            pending_term: None,
            has_known_master: false,
            failback_to: None,
            is_leaving: false,
            withdrawn: None,
            fitness: Fitness::default(),
            has_given_up: false,
            has_failed_to_undo: false,
            placement: PlacementState::default(),
            failbacks: FailbackCount::default(),
            sampler: Sampler::default(),
            last_master: LastMaster::default(),
            hold_off: None,
            last_move: None,
            fault: None,
            wanted_online: None,
            asked_to_stand: None,
            is_forced: false,
            started: now,
            quiet_length,
            crashed_in: None,
            adaptive: None,
            releases: BTreeMap::new(),
            alarmed: BTreeMap::new(),
            disruptions: BTreeMap::new(),
            short_terms: BTreeMap::new(),
            last_fetch: BTreeMap::new(),
            writing_since: None,
            disk_failed_at: None,
            reported_peers: ReportedPeers::default(),
        }
    }

    // ---- queries -------------------------------------------------------------------------

    pub(crate) fn durable(&self) -> &Durable {
        self.disk_state.durable()
    }

    /// Whether `rule` is enabled. Outside of tests it always is.
    pub(crate) fn keeps(&self, rule: Rule) -> bool {
        self.disk_state.keeps(rule)
    }

    pub(crate) fn term(&self) -> Term {
        self.durable().term
    }

    /// The members of the accepted document, which form the majorities (R42).
    pub(crate) fn members(&self) -> &Membership {
        &self.durable().accepted.config.members
    }

    /// The timing of the committed document, which is in force (R42).
    pub(crate) fn timing(&self) -> Timing {
        self.durable().committed.config.timing
    }

    /// Whether the committed document stops everything on all nodes (R77).
    pub(crate) fn is_suspended(&self) -> bool {
        self.durable().committed.config.is_suspended()
    }

    pub(crate) fn dead_after(&self) -> Duration {
        self.timing().dead_after()
    }

    /// A node that has withdrawn is as silent as one whose disk failed.
    pub(crate) fn is_storage_failed(&self) -> bool {
        self.disk_state.is_failed() || self.withdrawn.is_some()
    }

    /// A master that has withdrawn releases nothing: the promises to it keep the other voters from
    /// electing a successor while they are told why (R101).
    pub(crate) fn keeps_term_unreleased(&self) -> bool {
        self.withdrawn.is_some() && self.keeps(Rule::WithdrawnKeepsTerm)
    }

    /// Whether this node could record a vote now.
    pub(crate) fn is_storage_writable(&self) -> bool {
        self.disk_state.is_writable() && self.withdrawn.is_none()
    }

    /// This node's entry in its own document, if that lists it as a voter with this disk (R13,
    /// R52).
    pub(crate) fn own_vote(&self) -> Option<&Member> {
        self.members().voter(&self.me, self.durable().identity.storage)
    }

    /// Whether `id` is a member with the disk `storage` (R52).
    pub(crate) fn belongs(&self, id: &NodeId, storage: StorageId) -> bool {
        self.members().find(id).is_some_and(|member| self.is_disk_of(member, storage))
    }

    /// Whether votes and acknowledgements of `id` from the disk `storage` count (R52).
    pub(crate) fn counts(&self, id: &NodeId, storage: StorageId) -> bool {
        let member = self.members().find(id).filter(|member| member.votes());
        member.is_some_and(|member| self.is_disk_of(member, storage))
    }

    fn is_disk_of(&self, member: &Member, storage: StorageId) -> bool {
        member.storage == storage || !self.keeps(Rule::StorageCounts)
    }

    pub(crate) fn other_voters(&self) -> impl Iterator<Item = &Member> + Clone {
        self.members().voters().filter(|member| member.id != self.me)
    }

    pub(crate) fn other_voter_names(&self) -> Vec<NodeId> {
        self.other_voters().map(|member| member.id.clone()).collect()
    }

    /// The members of the accepted and the committed document with which this node communicates:
    /// all others, or only those that vote if this node does not (R49).
    pub(crate) fn known_members(&self) -> Vec<Member> {
        let accepted = self.durable().accepted.config.members.all();
        let committed = self.durable().committed.config.members.all();
        let mut known: BTreeMap<&NodeId, &Member> = BTreeMap::new();
        for member in committed.chain(accepted).filter(|member| self.communicates_with(member)) {
            known.insert(&member.id, member);
        }
        known.into_values().cloned().collect()
    }

    /// Observers do not communicate with each other, because there may be thousands of them.
    fn communicates_with(&self, other: &Member) -> bool {
        if other.id == self.me {
            return false;
        }
        other.votes() || self.knows_as_voter(&self.me) || self.knows_as_voter(&other.id)
    }

    /// Whether `id` votes under the accepted or the committed document.
    fn knows_as_voter(&self, id: &NodeId) -> bool {
        let Durable { accepted, committed, .. } = self.durable();
        accepted.config.members.find(id).is_some_and(Member::votes)
            || committed.config.members.find(id).is_some_and(Member::votes)
    }

    /// The names of all [`Self::known_members`], in the same order.
    pub(crate) fn peer_names(&self) -> Vec<NodeId> {
        let Durable { accepted, committed, .. } = self.durable();
        if Arc::ptr_eq(&accepted.config, &committed.config) {
            let peers =
                accepted.config.members.all().filter(|member| self.communicates_with(member));
            return peers.map(|member| member.id.clone()).collect();
        }
        self.known_members().into_iter().map(|member| member.id).collect()
    }

    pub(crate) fn knows(&self, id: &NodeId) -> bool {
        let accepted = &self.durable().accepted.config.members;
        accepted.find(id).is_some() || self.durable().committed.config.members.find(id).is_some()
    }

    /// Whether `id` may lead under the accepted document, or under the committed one if only that
    /// lists it.
    pub(crate) fn knows_as_electable(&self, id: &NodeId) -> bool {
        let member =
            self.members().find(id).or_else(|| self.durable().committed.config.members.find(id));
        let Some(member) = member else { return false };
        member.may_lead() || !self.keeps(Rule::LeadersMayLead)
    }

    /// The peer for that voter, if it was heard within `dead_after` from the listed disk (R52).
    pub(crate) fn heard(&self, voter: &Member, now: Moment) -> Option<&Peer> {
        let peer = self.peers.heard(&voter.id, now, self.dead_after())?;
        self.is_disk_of(voter, peer.presence.storage).then_some(peer)
    }

    /// The number of voters heard within `dead_after`, including this node if it votes.
    pub(crate) fn voters_heard(&self, now: Moment) -> usize {
        let others = self.other_voters().filter(|voter| self.heard(voter, now).is_some()).count();
        others + usize::from(self.own_vote().is_some())
    }

    /// Whether this node hears a majority.
    pub(crate) fn hears_majority(&self, now: Moment) -> bool {
        self.are_enough(self.other_voters().filter(|voter| self.heard(voter, now).is_some()))
    }

    /// Whether these other voters are a majority, together with this node if it votes.
    fn are_enough<'a>(&self, others: impl Iterator<Item = &'a Member>) -> bool {
        let needed = self.members().majority() - usize::from(self.own_vote().is_some());
        others.take(needed).count() == needed
    }

    /// The round trip within which a majority of `members` replies, if enough were measured.
    pub(crate) fn round_trip_under(&self, members: &Membership) -> Option<Duration> {
        let others = members.voters().filter(|member| member.id != self.me);
        let measured = others.filter_map(|member| self.peers.get(&member.id)?.round_trip);
        let mut trips: Vec<Duration> = measured.collect();
        trips.sort_unstable();
        let needed = members.majority() - 1;
        if needed == 0 {
            return Some(Duration::ZERO);
        }
        trips.get(needed - 1).copied()
    }

    /// Whether that voter is heard, and its clock can be relied on for a lease (R27).
    pub(crate) fn can_rely_on(&self, voter: &Member, now: Moment) -> bool {
        self.heard(voter, now).is_some_and(|peer| !self.is_deviant(peer))
    }

    /// Whether that peer's clock deviates too much for a lease (R27).
    pub(crate) fn is_clock_deviant(&self, id: &NodeId) -> bool {
        self.peers.get(id).is_some_and(|peer| self.is_deviant(peer))
    }

    fn is_deviant(&self, peer: &Peer) -> bool {
        peer.is_clock_deviant() && self.keeps(Rule::ClockRateWatch)
    }

    /// Whether this node hears a majority whose promises could support a lease.
    pub(crate) fn can_rely_on_majority(&self, now: Moment) -> bool {
        self.are_enough(self.other_voters().filter(|voter| self.can_rely_on(voter, now)))
    }

    pub(crate) fn quiet_left(&self, now: Moment) -> Option<Duration> {
        let until = self.quiet_until()?;
        if now.has_surely_reached(until) {
            return None;
        }
        let boot = until.boot_ns.saturating_sub(now.boot_ns);
        let raw = until.raw_ns.saturating_sub(now.raw_ns);
        Some(Duration::from_nanos(boot.max(raw)))
    }

    /// The end of the quiet period, if there is one (R12).
    pub(crate) fn quiet_until(&self) -> Option<Moment> {
        if self.quiet_length.is_zero() {
            return None;
        }
        let length =
            if self.keeps(Rule::HighWater) { self.quiet_length } else { self.dead_after() };
        Some(self.started.after(length))
    }

    /// The promise to another node that is still running.
    pub(crate) fn running_promise(&self, now: Moment) -> Option<&Promise> {
        self.promise.as_ref().filter(|p| p.holder != self.me && p.remaining(now).is_some())
    }

    pub(crate) fn is_vote_ready(&self, now: Moment) -> bool {
        self.is_storage_writable()
            && self.own_vote().is_some()
            && self.quiet_left(now).is_none()
            && !self.is_disk_slow(now)
            && !self.activity.is_stopping()
            && !self.is_leaving
    }

    /// Whether a write has been pending for so long that a vote could not be relied on.
    fn is_disk_slow(&self, now: Moment) -> bool {
        let limit = self.dead_after() / 2;
        self.writing_since.is_some_and(|since| now.held_since(since) >= limit)
    }

    pub(crate) fn poll(&self, now: Moment, lease_left: Option<Duration>) -> VoteContext<'_> {
        VoteContext {
            now,
            durable: self.durable(),
            promise: self.promise.as_ref().filter(|promise| {
                promise.term == self.term() || self.keeps(Rule::PromiseOutlivesTerm)
            }),
            quiet_left: self.quiet_left(now),
            lease_left,
            is_stopping: self.activity != Activity::Idle,
            is_storage_writable: self.is_storage_writable(),
            freshness: self.freshness(),
            last_master: self.last_master.known.as_ref(),
            mutation: &self.disk_state.mutation,
        }
    }

    // ---- events and messages -------------------------------------------------------------

    pub(crate) fn event(&mut self, event: Event) {
        self.effects.events.push(event);
    }

    /// Raises `alarm`, unless one of the same kind about the same node was raised within a minute.
    pub(crate) fn alarm(&mut self, alarm: Alarm, now: Moment) {
        let (kind, about) = alarm.subject();
        let last = self.alarmed.get(&(kind, about.cloned()));
        if last.is_none_or(|last| now.held_since(*last) >= ALARM_INTERVAL) {
            self.alarmed.insert((kind, about.cloned()), now);
            self.event(Event::Alarm(alarm));
        }
    }

    pub(crate) fn send(&mut self, to: &NodeId, message: Message) {
        self.effects.mail.push(Envelope { to: to.clone(), message });
    }

    /// Sends `message` once the record with `sequence` is on disk (P5).
    fn send_after(&mut self, sequence: u64, to: &NodeId, message: Message) {
        let envelope = Envelope { to: to.clone(), message };
        if self.disk_state.is_recorded(sequence) {
            self.effects.mail.push(envelope);
        } else {
            self.disk_state.hold(sequence, envelope);
        }
    }

    /// Sends `message` once the present term, vote and high-water mark are on disk.
    pub(crate) fn send_after_vote(&mut self, to: &NodeId, message: Message) {
        self.send_after(self.disk_state.vote_sequence(), to, message);
    }

    /// Sends `message` once the whole present record is on disk.
    pub(crate) fn send_after_record(&mut self, to: &NodeId, message: Message) {
        self.send_after(self.durable().sequence, to, message);
    }

    pub(crate) fn nonce(&mut self) -> Nonce {
        Nonce(self.rng.bits())
    }

    /// The state of this node, for a message to `to`.
    pub(crate) fn presence_for(&mut self, to: &NodeId, now: Moment) -> PeerState {
        PeerState { echo: self.peers.echo_for(to, now), ..self.presence(now) }
    }

    /// The state of this node, not yet addressed to a peer.
    pub(crate) fn presence(&mut self, now: Moment) -> PeerState {
        let follows = self.follows(now);
        let hears = self.hears(now);
        let heard_by = self.own_vote().is_none().then(|| self.heard_by(now));
        PeerState {
            term: self.durable().term,
            position: self.disk_state.on_disk().0,
            storage: self.durable().identity.storage,
            is_vote_ready: self.is_vote_ready(now),
            is_electable: self.is_electable(now),
            is_stopping: self.activity.is_stopping(),
            undo: Some(self.undo),
            is_defunct: self.is_defunct(now),
            is_healthy: self.fitness.is_fit(),
            freshness: self.freshness(),
            age: self.age(now),
            follows,
            hears,
            heard_by,
            reading: now,
            echo: None,
            outlook: self.shared_outlook(now),
        }
    }

    /// The voters that returned a clock reading of this node which they had just received.
    fn heard_by(&self, now: Moment) -> Arc<[NodeId]> {
        let voters = self.other_voters().filter(|voter| self.has_recent_echo(voter, now));
        voters.map(|voter| voter.id.clone()).collect()
    }

    fn has_recent_echo(&self, voter: &Member, now: Moment) -> bool {
        let Some(peer) = self.heard(voter, now) else { return false };
        peer.presence.echo.is_some_and(|echo| echo.held < self.dead_after())
    }

    /// The other voters that are heard, and whose clocks can be relied on.
    fn hears(&mut self, now: Moment) -> Arc<[NodeId]> {
        let reliable = self.other_voters().filter(|voter| self.can_rely_on(voter, now));
        let names = reliable.map(|voter| &voter.id);
        if !names.clone().eq(self.reported_peers.0.iter()) {
            self.reported_peers = ReportedPeers(names.cloned().collect());
        }
        Arc::clone(&self.reported_peers.0)
    }

    // ---- the disk ------------------------------------------------------------------------

    /// Every record up to `sequence` is on disk: sends the messages that waited for it.
    pub(crate) fn persisted(&mut self, sequence: u64) {
        self.effects.mail.extend(self.disk_state.persisted(sequence));
        if !self.disk_state.is_waiting() {
            self.writing_since = None;
        }
    }

    /// The disk refuses records at present. Messages that need one wait (R4).
    pub(crate) fn storage_refused(&mut self) {
        self.effects.mail.extend(self.disk_state.refused());
    }

    /// The disk failed. This node is silent from now on (R4, P11).
    pub(crate) fn storage_failed(&mut self, error: Words, now: Moment) {
        if !self.disk_state.is_failed() && self.keeps(Rule::FailedDisk) {
            self.disk_state.fail();
            // A disk that is silenced on purpose has not failed.
            if self.withdrawn.as_ref() != Some(&error) {
                self.disk_failed_at = Some(now);
                self.alarm(Alarm::StorageFailed { error }, now);
            }
        }
    }

    /// Records that the accepted document is committed.
    pub(crate) fn commit_accepted(&mut self) {
        if let Some((position, revision)) = self.disk_state.commit_accepted() {
            self.event(Event::DocumentCommitted { position, revision });
        }
    }

    /// Ends a step. Returns its effects, including the record if it has changed.
    pub(crate) fn take_effects(&mut self, now: Moment) -> Effects {
        self.effects.persist = self.disk_state.take_record();
        if self.effects.persist.is_some() {
            self.writing_since.get_or_insert(now);
        }
        mem::take(&mut self.effects)
    }

    // ---- documents ---------------------------------------------------------------------------

    /// Fetches the document of `from` if that is newer, at most once per heartbeat (R70).
    pub(crate) fn fetch_if_behind(&mut self, from: &NodeId, theirs: Position, now: Moment) {
        let mine = self.durable().accepted.position;
        let pause = self.timing().reply_time();
        let last = self.last_fetch.get(from);
        let asked = last.is_some_and(|last| now.held_since(*last) < pause);
        let may_ask = !asked && !self.is_storage_failed() && self.keeps(Rule::FetchWhenBehind);
        if theirs > mine && may_ask {
            self.last_fetch.insert(from.clone(), now);
            self.send(from, Message::Fetch(crate::data::message::Fetch { have: mine }));
        }
    }

    /// How the document at `position` with `hash`, named by `peer`, relates to this node's.
    pub(crate) fn compare(
        &mut self,
        peer: &NodeId,
        position: Position,
        hash: Hash,
        now: Moment,
    ) -> register::Relation {
        let relation = register::relation(&self.durable().accepted, position, hash);
        if relation == register::Relation::Conflict {
            self.alarm(Alarm::PositionConflict { peer: peer.clone(), at: position }, now);
        }
        relation
    }
}

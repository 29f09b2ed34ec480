//! The state that all roles share: the persistent state, this node's promise to a master, the
//! peers, and the cluster configuration.
//!
//! The roles (follower, candidate and master) operate on this state, and decide when the node runs
//! for election or leads. This file has the basic queries, the sending of messages, and the
//! handling of disk writes. The modules `members`, `promise`, `undo_tracking` and `selection` add
//! further methods.
//!
//! A node keeps two versions of the cluster configuration (the *document*). The *accepted* one is
//! the newest that it has, and determines who counts towards a majority. The *committed* one
//! determines everything else (R42).
//!
//! A condition such as `!self.keeps(Rule::X)` is always false in production. Mutation tests use it
//! to switch off one rule, and then check that some test fails.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use core::mem;
use core::time::Duration;

use crate::data::durable::Durable;
use crate::data::effects::{Alarm, Effects, EndCause, Event, Fitness, StopReason};
use crate::data::membership::{Member, Membership};
use crate::data::message::{Envelope, Message, PeerState};
use crate::data::timing::Timing;
use crate::data::types::{Hash, Moment, NodeId, Nonce, Position, Rng, Term, Words};
use crate::data::undo::UndoReport;
#[cfg(test)]
use crate::mutant;
use crate::mutant::Rule;
use crate::state::activity::Activity;
use crate::state::adaptive::AdaptivePromise;
use crate::state::departure::Departure;
use crate::state::lease::Promise;
use crate::state::liveness::{Peers, ReportedPeers};
use crate::state::register;
use crate::state::safety::SafetyState;
use crate::state::selection::failback::{HandoverBackoff, LastMove};
use crate::state::selection::failback_count::FailbackCount;
use crate::state::selection::lag::LastMaster;
use crate::state::selection::placement::knowledge::PlacementState;
use crate::state::selection::sampling::Sampler;
use crate::state::vote::VoteContext;

/// The minimum interval between alarms of the same kind about the same node.
const ALARM_INTERVAL: Duration = Duration::from_mins(1);

/// The part of a node that all roles share.
///
/// Many fields merely hold the last `Input` of their kind, or are explained by the module that owns
/// them. The following ones have several writers, or outlive their meaning. The writing module is
/// named in parentheses.
///
/// | field | set when | cleared when |
/// |---|---|---|
/// | `pending_term` | a later term is seen while master processes run (`inbox`, `next_term`) | those processes have stopped (`activity`) |
/// | `end_cause` | this master begins to stop (`planned_stop`, `caretaker`); a release arrives (`undo_tracking`) | never; it applies only to its term |
/// | `hold_off` | a handover with a hold-off begins (`pending_handover`); restored at startup | the handover is cancelled (`planned_stop`); an operator ends it (`failback`); expiry does not clear it |
/// | `failback_to` | a failback begins (`pending_handover`) | the next master is known (`cluster_view`) |
/// | `handover_backoff` | a failed cleanup cancels an automatic handover, or older data cancels one for a standby (`planned_stop`) | this master releases its term (`planned_stop`); expiry does not clear it |
/// | `has_given_up` | a handover follows a hook or program failure (`planned_stop`); restored at startup | this node starts to act as master (`master`); `Input::HooksChanged` |
/// | `has_failed_to_undo` | a hook's failed cleanup cancels a handover (`planned_stop`) | a service's failed cleanup does so, or this master releases its term (`planned_stop`); `Input::HooksChanged` |
/// | `fault` | a fault may not move mastership (`failback`) | this node starts to act as master (`master`) |
/// | `asked_to_stand`, `is_forced` | a client asks this node to run for election (`pending_handover`) | never; both apply only while `is_asked_to_stand` is true |
#[derive(Clone, Hash, Debug)]
pub(crate) struct NodeState {
    /// This node's name.
    pub(crate) me: NodeId,
    /// The state on which "never two masters" rests.
    pub(crate) safety: SafetyState,

    // ---- the end of a mastership, and the cleanup of its addresses and mounts -----------
    /// The last report on whether this node has cleaned up after its masterships.
    pub(crate) undo: UndoReport,
    /// How long programs, hooks and services may take to stop when a mastership ends as planned
    /// (R83).
    pub(crate) stop_time: Duration,
    /// Whether a job is running on this node as master (R180).
    pub(crate) runs_job: bool,
    /// Whether this master is waiting for a former master to be fenced (R95). After the mastership
    /// ends, the last value is kept.
    pub(crate) awaits_fence: bool,
    /// The other nodes that may still have resources from their time as master, according to the
    /// cluster's replicated state (R222).
    pub(crate) former_holders: BTreeSet<NodeId>,
    /// The term in which this node was asked to run for election by a forced transfer (R224).
    pub(crate) forced_term: Option<Term>,
    /// A later term that this node will enter once its master processes have stopped (R17).
    pub(crate) pending_term: Option<Term>,
    /// Whether this node is shutting down. If so, it must not run for election.
    pub(crate) is_leaving: bool,
    /// Why the master of the given term has stopped. This is the latest such cause that is known.
    pub(crate) end_cause: Option<(Term, EndCause)>,
    /// Until when the cleanup may be repeated after this node has cut its own stop short (R290).
    pub(crate) repeats_cleanup_until: Option<Moment>,
    /// What this node tracks for an orderly exit, such as when it announced the exit.
    pub(crate) departure: Departure,

    // ---- the choice of the best node, and of the time to move ---------------------------
    /// The last report on this node's health and on how recent its data is.
    pub(crate) fitness: Fitness,
    /// The history of service outages, used to decide whether mastership should move.
    pub(crate) placement: PlacementState,
    /// The measurements of how recent this node's data is.
    pub(crate) sampler: Sampler,
    /// The last known data position of the most recent master (R98).
    pub(crate) last_master: LastMaster,
    /// Whether this process has known of any master since it started.
    pub(crate) has_known_master: bool,
    /// Whether this node gave up its last mastership because a hook or a program kept failing
    /// (R41).
    pub(crate) has_given_up: bool,
    /// Whether a hook has failed to clean up after a term, and no later cleanup has succeeded
    /// (R41).
    pub(crate) has_failed_to_undo: bool,
    /// Whether this node's last cancelled handover was meant to move the services away from a fault
    /// on this node (R182).
    pub(crate) was_fault_called_off: bool,
    /// The last fault that this master had while automatic failover was off, and when it occurred.
    /// With automatic failover, the fault would have moved mastership.
    pub(crate) fault: Option<(StopReason, Moment)>,
    /// The pause before the next automatic handover. It is set after a handover had to be cancelled
    /// (R85).
    pub(crate) handover_backoff: Option<HandoverBackoff>,
    /// The preferred node to which this node has handed mastership back (a failback). Cleared when
    /// the next master is known (R41).
    pub(crate) failback_to: Option<NodeId>,
    /// The number of consecutive failbacks that did not help (R41).
    pub(crate) failbacks: FailbackCount,
    /// For each preferred node, how many times its failback delay has been doubled. It doubles when
    /// the node fails soon after becoming master, or fails to become master (R41).
    pub(crate) short_terms: BTreeMap<NodeId, u32>,
    /// The end of the hold-off after a step-down. Until then, this node only runs for election if
    /// no other node can lead.
    pub(crate) hold_off: Option<Moment>,
    /// The peer whose hold-off an operator wants to end. A hold-off is the time after a step-down
    /// in which a node stays out of elections. Cleared when the peer reports that its hold-off has
    /// ended.
    pub(crate) wanted_online: Option<NodeId>,
    /// When an operator last moved mastership.
    pub(crate) last_move: Option<LastMove>,
    /// The expiry time of the last request that this node run for election, or `None` if there has
    /// been no such request.
    pub(crate) asked_to_stand: Option<Moment>,
    /// Whether the request to run for election (`asked_to_stand`) applies even if this node's data
    /// is behind.
    pub(crate) is_forced: bool,

    // ---- observations, rate limits and output -------------------------------------------
    /// When this process started.
    pub(crate) started: Moment,
    pub(crate) peers: Peers,
    /// The measurements for `timing: auto`, or `None` if the timing is fixed.
    pub(crate) adaptive: Option<AdaptivePromise>,
    /// Since when a write to the disk has been pending.
    writing_since: Option<Moment>,
    /// When the disk failed. A node that withdraws from the cluster also stops writing to its disk,
    /// but that does not set this field.
    pub(crate) disk_failed_at: Option<Moment>,
    /// When each kind of alarm was last raised about each node. The key is `Alarm::subject`.
    alarmed: BTreeMap<(u8, Option<NodeId>), Moment>,
    /// When each voter last made this node step down by being in a later term (R17).
    pub(crate) disruptions: BTreeMap<NodeId, Moment>,
    /// When this node last requested the configuration from each peer.
    last_fetch: BTreeMap<NodeId, Moment>,
    /// A cache of the reachable voters that this node listed in its last state report.
    reported_peers: ReportedPeers,
    pub(crate) rng: Rng,
    /// The messages, events and orders that the current step has produced so far.
    pub(crate) effects: Effects,
}

impl NodeState {
    pub(crate) fn new(durable: Durable, now: Moment, seed: u64) -> Self {
        Self {
            me: durable.identity.node.clone(),
            safety: SafetyState::new(durable, now),
            undo: UndoReport::default(),
            stop_time: Duration::ZERO,
            runs_job: false,
            awaits_fence: false,
            former_holders: BTreeSet::new(),
            forced_term: None,
            pending_term: None,
            is_leaving: false,
            end_cause: None,
            repeats_cleanup_until: None,
            departure: Departure::default(),
            fitness: Fitness::default(),
            placement: PlacementState::default(),
            sampler: Sampler::default(),
            last_master: LastMaster::default(),
            has_known_master: false,
            has_given_up: false,
            has_failed_to_undo: false,
            was_fault_called_off: false,
            fault: None,
            handover_backoff: None,
            failback_to: None,
            failbacks: FailbackCount::default(),
            short_terms: BTreeMap::new(),
            hold_off: None,
            wanted_online: None,
            last_move: None,
            asked_to_stand: None,
            is_forced: false,
            started: now,
            peers: Peers::default(),
            adaptive: None,
            writing_since: None,
            disk_failed_at: None,
            alarmed: BTreeMap::new(),
            disruptions: BTreeMap::new(),
            last_fetch: BTreeMap::new(),
            reported_peers: ReportedPeers::default(),
            rng: Rng::new(seed),
            effects: Effects::default(),
        }
    }

    // ---- queries -------------------------------------------------------------------------

    pub(crate) fn durable(&self) -> &Durable {
        self.safety.disk_state.durable()
    }

    /// Whether `rule` is enabled. Outside of tests it always is.
    pub(crate) fn keeps(&self, rule: Rule) -> bool {
        self.safety.disk_state.keeps(rule)
    }

    pub(crate) fn term(&self) -> Term {
        self.durable().term
    }

    /// Returns the members of the newest accepted configuration, from which majorities are formed
    /// (R42).
    pub(crate) fn members(&self) -> &Membership {
        &self.durable().accepted.config.members
    }

    /// Returns the timing in effect, which is that of the committed configuration (R42).
    pub(crate) fn timing(&self) -> Timing {
        self.durable().committed.config.timing
    }

    /// Whether the committed configuration stops the services on all nodes for maintenance (R77).
    pub(crate) fn is_suspended(&self) -> bool {
        self.durable().committed.config.is_suspended()
    }

    pub(crate) fn dead_after(&self) -> Duration {
        self.timing().dead_after()
    }

    /// Whether this node's disk has failed. A node that has withdrawn from the cluster is treated
    /// in the same way: it neither votes nor acknowledges anything.
    pub(crate) fn is_storage_failed(&self) -> bool {
        self.safety.disk_state.is_failed() || self.safety.withdrawn.is_some()
    }

    /// Whether this master must let its lease expire instead of releasing its term. It must if it
    /// has withdrawn from the cluster. A release would start an election at once, before the voters
    /// have learned the reason for the withdrawal (R101).
    pub(crate) fn keeps_term_unreleased(&self) -> bool {
        self.safety.withdrawn.is_some() && self.keeps(Rule::WithdrawnKeepsTerm)
    }

    /// Whether this node could currently write a vote to disk.
    pub(crate) fn is_storage_writable(&self) -> bool {
        self.safety.disk_state.is_writable() && self.safety.withdrawn.is_none()
    }

    /// Returns for how much longer this node must not vote or run for election after its start (the
    /// *quiet period*). Returns `None` if that period has ended.
    pub(crate) fn quiet_left(&self, now: Moment) -> Option<Duration> {
        let until = self.quiet_until()?;
        if now.has_surely_reached(until) {
            return None;
        }

        // A `Moment` holds the readings of two clocks. The period lasts until both have reached its
        // end.
        let boot = until.boot_ns.saturating_sub(now.boot_ns);
        let raw = until.raw_ns.saturating_sub(now.raw_ns);
        Some(Duration::from_nanos(boot.max(raw)))
    }

    /// Returns the end of the quiet period after startup, during which this node neither votes nor
    /// runs for election (R12). Returns `None` if no such period is needed.
    pub(crate) fn quiet_until(&self) -> Option<Moment> {
        let until = self.safety.quiet_until?;
        #[cfg(test)]
        let until = mutant::quiet_until(self, until);
        Some(until)
    }

    /// Returns this node's promise, if it was given to another node and has not expired.
    pub(crate) fn running_promise(&self, now: Moment) -> Option<&Promise> {
        let promise = self.safety.promise.as_ref()?;
        let is_running = promise.master != self.me && promise.remaining(now).is_some();
        is_running.then_some(promise)
    }

    /// Whether this node is in a condition to vote, apart from any promise that it has given.
    pub(crate) fn is_vote_ready(&self, now: Moment) -> bool {
        self.does_write_promptly(now)
            && self.own_vote().is_some()
            && self.quiet_left(now).is_none()
            && !self.safety.activity.is_stopping()
            && !self.is_leaving
    }

    /// Whether the disk accepts writes, and none has been pending for so long that a vote might not
    /// be stored in time.
    pub(crate) fn does_write_promptly(&self, now: Moment) -> bool {
        let limit = self.dead_after() / 2;
        self.is_storage_writable()
            && self.writing_since.is_none_or(|since| now.held_since(since) < limit)
    }

    /// Returns the state that is needed to decide on a vote request. `lease_left` is the remaining
    /// time of this node's own lease, if it is master.
    pub(crate) fn vote_context(
        &self,
        now: Moment,
        lease_left: Option<Duration>,
    ) -> VoteContext<'_> {
        // A promise stays binding even if it was given in an earlier term (R26).
        let promise = self.safety.promise.as_ref();
        #[cfg(test)]
        let promise = mutant::binding_promise(self, now, promise);

        VoteContext {
            now,
            durable: self.durable(),
            promise,
            quiet_left: self.quiet_left(now),
            lease_left,
            is_stopping: self.safety.activity != Activity::Idle,
            is_storage_writable: self.is_storage_writable(),
            freshness: self.freshness(),
            objects_to_older_data: self.objects_to_older_data(now),
            last_master: self.last_master.known.as_ref(),
            mutation: &self.safety.disk_state.mutation,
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

    /// Sends `message` once the record with the number `sequence` is on disk (P5).
    fn send_after(&mut self, sequence: u64, to: &NodeId, message: Message) {
        let envelope = Envelope { to: to.clone(), message };
        if self.safety.disk_state.is_recorded(sequence) {
            self.effects.mail.push(envelope);
        } else {
            self.safety.disk_state.hold(sequence, envelope);
        }
    }

    /// Sends `message` once the current term, vote and longest promise length are on disk.
    pub(crate) fn send_after_vote(&mut self, to: &NodeId, message: Message) {
        self.send_after(self.safety.disk_state.vote_sequence(), to, message);
    }

    /// Sends `message` once all changes to the persistent state so far are on disk.
    pub(crate) fn send_after_record(&mut self, to: &NodeId, message: Message) {
        self.send_after(self.durable().sequence, to, message);
    }

    pub(crate) fn nonce(&mut self) -> Nonce {
        Nonce(self.rng.bits())
    }

    /// Returns this node's state report for the peer `to`, including the echo of that peer's clock.
    pub(crate) fn presence_for(&mut self, to: &NodeId, now: Moment) -> PeerState {
        PeerState { echo: self.peers.echo_for(to, now), ..self.presence(now) }
    }

    /// Returns this node's state report, without the clock echo that is specific to each recipient.
    pub(crate) fn presence(&mut self, now: Moment) -> PeerState {
        let follows = self.follows(now);
        let hears = self.reliable_voter_names(now);
        // A node that is not a voter also reports which voters receive its messages. The master
        // needs that list to check the node's links before it makes the node a voter (R46).
        let heard_by = self.own_vote().is_none().then(|| self.heard_by(now));
        let (position_on_disk, _hash) = self.safety.disk_state.on_disk();

        PeerState {
            term: self.durable().term,
            position: position_on_disk,
            storage: self.durable().identity.storage,
            is_vote_ready: self.is_vote_ready(now),
            is_electable: self.is_electable(now),
            is_stopping: self.safety.activity.is_stopping(),
            undo: self.undo_report(),
            is_defunct: self.is_defunct(now),
            is_healthy: self.fitness.is_fit(),
            freshness: self.reported_position(),
            age: self.age(now),
            follows,
            hears,
            heard_by,
            reading: now,
            echo: None,
            outlook: self.shared_outlook(now),
        }
    }

    /// Returns the voters that evidently receive this node's messages, because they have echoed a
    /// recent clock reading of this node.
    fn heard_by(&self, now: Moment) -> Arc<[NodeId]> {
        let voters = self.other_voters().filter(|voter| self.has_recent_echo(voter, now));
        voters.map(|voter| voter.id.clone()).collect()
    }

    /// Whether `voter` has received a message from this node within `dead_after`. The voter's
    /// reports show this: each one echoes this node's last clock reading, and says how long ago
    /// that reading arrived (`held`).
    fn has_recent_echo(&self, voter: &Member, now: Moment) -> bool {
        let Some(peer) = self.heard(voter, now) else { return false };
        peer.presence.echo.is_some_and(|echo| echo.held < self.dead_after())
    }

    /// Returns the other voters that are reachable and have a reliable clock. The list is allocated
    /// again only when it changes.
    fn reliable_voter_names(&mut self, now: Moment) -> Arc<[NodeId]> {
        let reliable = self.other_voters().filter(|voter| self.can_rely_on(voter, now));
        let names = reliable.map(|voter| &voter.id);
        let ReportedPeers(cached) = &self.reported_peers;
        let has_changed = !names.clone().eq(cached.iter());

        if has_changed {
            self.reported_peers = ReportedPeers(names.cloned().collect());
        }
        Arc::clone(&self.reported_peers.0)
    }

    // ---- the disk ------------------------------------------------------------------------

    /// Handles the confirmation that all records up to `sequence` are on disk, and sends the
    /// messages that were waiting for them.
    pub(crate) fn persisted(&mut self, sequence: u64) {
        self.effects.mail.extend(self.safety.disk_state.persisted(sequence));
        if !self.safety.disk_state.is_waiting() {
            self.writing_since = None;
        }
    }

    /// Handles a write that the disk has rejected, for example because it is full. Messages that
    /// depend on the write keep waiting (R4).
    pub(crate) fn storage_refused(&mut self) {
        self.safety.disk_state.refused();
        #[cfg(test)]
        mutant::on_refused_write(self);
    }

    /// Handles a disk failure. From then on, this node neither votes nor acknowledges anything (R4,
    /// P11).
    pub(crate) fn storage_failed(&mut self, error: Words, now: Moment) {
        if !self.safety.disk_state.is_failed() && self.keeps(Rule::FailedDisk) {
            self.safety.disk_state.fail();
            // A node that has withdrawn from the cluster also calls this function, to disable its
            // writes. `error` is then the reason for the withdrawal. The disk has not really
            // failed, so raise no alarm.
            if self.safety.withdrawn.as_ref() != Some(&error) {
                self.disk_failed_at = Some(now);
                self.alarm(Alarm::StorageFailed { error }, now);
            }
        }
    }

    /// Marks the accepted configuration as committed, and emits an event if cluster.yaml has
    /// changed.
    pub(crate) fn commit_accepted(&mut self) {
        if let Some((position, revision)) = self.safety.disk_state.commit_accepted() {
            self.event(Event::DocumentCommitted { position, revision });
        }
    }

    /// Ends one step of the state machine, and returns the messages, events and orders that the
    /// step has produced. The result includes the persistent state if that must be written to disk.
    pub(crate) fn take_effects(&mut self, now: Moment) -> Effects {
        self.effects.persist = self.safety.disk_state.take_record();
        if self.effects.persist.is_some() {
            self.writing_since.get_or_insert(now);
        }
        mem::take(&mut self.effects)
    }

    // ---- documents ---------------------------------------------------------------------------

    /// Requests the configuration from the peer `from` if the peer's copy, whose term and version
    /// are `theirs`, is newer than this node's. Each peer is asked at most once per `reply_time`,
    /// which is normally one heartbeat (R70).
    pub(crate) fn fetch_if_behind(&mut self, from: &NodeId, theirs: Position, now: Moment) {
        let mine = self.durable().accepted.position;
        let pause = self.timing().reply_time();
        let last = self.last_fetch.get(from);
        let has_asked_recently = last.is_some_and(|last| now.held_since(*last) < pause);
        let may_ask =
            !has_asked_recently && !self.is_storage_failed() && self.keeps(Rule::FetchWhenBehind);

        if theirs > mine && may_ask {
            self.last_fetch.insert(from.clone(), now);
            self.send(from, Message::Fetch(crate::data::message::Fetch { have: mine }));
        }
    }

    /// Compares the configuration that `peer` has reported, identified by `position` and `hash`,
    /// with this node's. Raises an alarm if two different configurations have the same position.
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

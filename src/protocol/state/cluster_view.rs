//! This node's view of the master and the peers. After each step the view is compared with the
//! node's state, and the differences are emitted as events.
//!
//! The view serves status output, hooks and events. The safety of elections does not depend on it.
//!
//! A node can know of a master in three ways, in descending order of reliability: it is the master
//! itself, it receives the master's heartbeats, or a peer reports that it follows that master.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::hash::{Hash, Hasher};
use core::mem;

use crate::data::effects::{ChangeReason, Event, StopReason};
use crate::data::fitness::Unfitness;
use crate::data::status::{MasterSource, Predecessor, TermEnd};
use crate::data::types::{Moment, NodeId, Term};
use crate::state::activity::Activity;
use crate::state::lease::Promise;
use crate::state::liveness::Peer;
use crate::state::node_state::NodeState;

/// The current master, as far as this node knows.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct ObservedMaster {
    pub(crate) id: NodeId,
    pub(crate) term: Term,
    pub(crate) master_source: MasterSource,
}

/// A link on which this node receives a peer's messages, but the peer does not receive this node's.
#[derive(Clone, Debug)]
struct OneWayLink {
    since: Moment,
    /// Whether an event has been emitted for this link.
    is_reported: bool,
}

/// This node's current view of the cluster, and what it remembers of the last change of master.
///
/// `observe_master` compares `master` with the best evidence in every step, and writes these
/// fields:
///
/// | the evidence shows | fields written |
/// |---|---|
/// | the same master, term and source | `last_seen` |
/// | the same master, but another source or reported term | also `master`, `reason`, and `was_direct` if the old source was direct |
/// | another master, no master, or a new term at first hand | all from `master` to `changes`; `was_direct` is cleared, and `predecessor` is kept if there was no master |
#[derive(Clone, Debug)]
pub(crate) struct ClusterView {
    pub(crate) master: Option<ObservedMaster>,
    /// The term in which the master last changed. `master.term` cannot serve this purpose: if this
    /// node knows of the master only through a peer, that field holds the peer's current term.
    pub(crate) changed_in: Term,
    /// When the master last changed.
    pub(crate) since: Moment,
    /// Why the last master was lost or, if there is a master, how this node knows of it.
    pub(crate) reason: Option<ChangeReason>,
    /// Whether this node received the current master's heartbeats at some point, even if it
    /// currently knows of that master only through a peer.
    was_direct: bool,
    /// The latest time at which the current master is known to have been active.
    last_seen: Moment,
    /// The most recent master whose term has ended.
    pub(crate) predecessor: Option<Predecessor>,
    /// The number of changes of master that this process has seen.
    pub(crate) changes: u64,
    /// Whether a majority of the voters is reachable.
    pub(crate) has_quorum: bool,
    /// Since when a majority has been missing without an event having been emitted.
    short_of_quorum_since: Option<Moment>,
    /// The reachable peers, ordered by name.
    heard: Vec<NodeId>,
    /// The peers whose messages arrive here, but that do not receive this node's messages.
    one_way_links: BTreeMap<NodeId, OneWayLink>,
    /// Why this node last stopped being master.
    own_stop_reason: Option<StopReason>,
}

/// The hash leaves out reasons and counters. They are informational, and never affect the node's
/// behaviour.
impl Hash for ClusterView {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.master, self.was_direct, self.since, self.has_quorum, &self.heard).hash(state);
    }
}

impl ClusterView {
    pub(crate) fn new(now: Moment) -> Self {
        Self {
            master: None,
            changed_in: Term::default(),
            since: now,
            reason: None,
            was_direct: false,
            last_seen: now,
            predecessor: None,
            changes: 0,
            has_quorum: false,
            short_of_quorum_since: None,
            heard: Vec::new(),
            one_way_links: BTreeMap::new(),
            own_stop_reason: None,
        }
    }

    /// Updates the view from the node's current state, and emits an event for each difference.
    pub(crate) fn observe(&mut self, state: &mut NodeState, now: Moment) {
        for event in &state.effects.events {
            if let Event::Demoted { reason, .. } = event {
                self.own_stop_reason = Some(reason.clone());
            }
        }

        self.observe_links(state, now);
        self.observe_quorum(state, now);
        self.observe_master(state, now);
    }

    /// Emits events for changes in the links to the peers. Changes are rare, so this first checks
    /// cheaply whether there can be any.
    fn observe_links(&mut self, state: &mut NodeState, now: Moment) {
        // Both lists are ordered by name, so they can be compared in a single pass.
        let mut previous = self.heard.iter();
        let mut are_same = true;
        let mut all_hear_us = true;
        for (id, peer) in state.peers.all_heard(now, state.dead_after()) {
            are_same &= previous.next() == Some(id);
            all_hear_us &= peer.hears_us;
        }
        let has_lost_peer = previous.next().is_some();

        if !are_same || has_lost_peer {
            self.observe_peers(state, now);
        }
        if !all_hear_us || !self.one_way_links.is_empty() {
            self.observe_one_way_links(state, now);
        }
    }

    /// Emits an event for each peer that has become reachable or unreachable.
    fn observe_peers(&mut self, state: &mut NodeState, now: Moment) {
        let dead_after = state.dead_after();
        let mut heard: BTreeSet<NodeId> = BTreeSet::new();
        heard.extend(state.peers.all_heard(now, dead_after).map(|(id, _)| id.clone()));
        let mut previous = BTreeSet::new();
        previous.extend(mem::take(&mut self.heard));

        for peer in heard.symmetric_difference(&previous).cloned() {
            let is_heard = heard.contains(&peer);
            state.event(Event::PeerChanged { peer, is_heard });
        }
        self.heard = heard.into_iter().collect();
    }

    /// Emits events for links that work in only one direction, and for their recovery. Every link
    /// is briefly one-way while it is being opened, so the event is delayed by `dead_after`.
    ///
    /// Does nothing unless this node is a voter. A peer reports only the *voters* from which it
    /// receives messages, so any other node cannot tell whether its own messages arrive.
    fn observe_one_way_links(&mut self, state: &mut NodeState, now: Moment) {
        if !state.is_voter_with_disk(&state.me, state.durable().identity.storage) {
            return self.one_way_links.clear();
        }

        let dead_after = state.dead_after();
        let mut events = Vec::new();
        for (id, peer) in state.peers.all_heard(now, dead_after) {
            if peer.hears_us {
                let repaired = self.one_way_links.remove(id);
                if repaired.is_some_and(|link| link.is_reported) {
                    events.push(Event::HearingChanged { peer: id.clone(), hears_us: true });
                }
                continue;
            }

            let one_way_link = self
                .one_way_links
                .entry(id.clone())
                .or_insert(OneWayLink { since: now, is_reported: false });
            if !one_way_link.is_reported && now.waited_since(one_way_link.since) >= dead_after {
                one_way_link.is_reported = true;
                events.push(Event::HearingChanged { peer: id.clone(), hears_us: false });
            }
        }

        // Forget the one-way links to peers that have become unreachable. No event is needed here,
        // because `observe_peers` reports those peers as unreachable.
        self.one_way_links.retain(|id, _| self.heard.contains(id));

        for event in events {
            state.event(event);
        }
    }

    /// Emits an event if this node has gained or lost its connection to a majority of the voters.
    fn observe_quorum(&mut self, state: &mut NodeState, now: Moment) {
        let has_quorum = state.is_majority_reachable(now);

        // A majority is also missing for a moment if a node has just become a voter, and has not
        // connected to this node yet. Give it `dead_after`, as a voter that falls silent has had.
        let has_lost_peer = state.effects.events.iter().any(is_loss_of_peer);
        if self.has_quorum && !has_quorum && !has_lost_peer {
            let since = *self.short_of_quorum_since.get_or_insert(now);
            if now.waited_since(since) < state.dead_after() {
                return;
            }
        }
        self.short_of_quorum_since = None;

        if has_quorum != self.has_quorum {
            self.has_quorum = has_quorum;
            let have = state.reachable_voter_count(now);
            let need = state.members().majority();
            state.event(Event::QuorumChanged { has_quorum, have, need });
        }
    }

    /// Updates the known master, and emits `MasterChanged` if the master or its term is new.
    fn observe_master(&mut self, state: &mut NodeState, now: Moment) {
        let evidence = best_evidence(state, now);
        if let Some(evidence) = evidence
            && let Some(master) = &self.master
            && master.id == *evidence.id
        {
            self.last_seen = self.last_seen.latest(evidence.seen);
        }

        let is_unchanged = match (&evidence, &self.master) {
            (Some(evidence), Some(master)) => evidence.is_for(master),
            (None, None) => true,
            (Some(_), None) | (None, Some(_)) => false,
        };
        if is_unchanged {
            state.has_known_master |= self.master.is_some();
            return;
        }

        // A new term counts as a change of master, even if the same node wins it. Usually this node
        // notices that by the time without a master in between. If a peer keeps reporting the old
        // master during that time, only the term number shows the change.
        let is_new_term =
            evidence.is_some_and(|found| found.is_first_hand() && found.term > self.changed_in);
        let current = evidence.map(|evidence| evidence.observed_master());
        let old_id = self.master.as_ref().map(|master| &master.id);
        let new_id = current.as_ref().map(|master| &master.id);

        if old_id == new_id && !is_new_term {
            // The master is the same. Only the source of the information has changed.
            let source = self.master.as_ref().map(|master| &master.master_source);
            self.was_direct |= source == Some(&MasterSource::Direct);
            self.reason = Some(self.reason_for(current.as_ref(), state));
        } else {
            self.note_change_of_master(state, current.as_ref(), now);
        }

        state.has_known_master |= current.is_some();
        self.master = current;
    }

    /// Records that the master changes to `current`, and emits `MasterChanged`. The caller updates
    /// `self.master` afterwards, so it is still the old master here.
    fn note_change_of_master(
        &mut self,
        state: &mut NodeState,
        current: Option<&ObservedMaster>,
        now: Moment,
    ) {
        let old = self.master.as_ref().map(|master| master.id.clone());
        let new = current.map(|master| master.id.clone());

        // Record how the old mastership ended before `self.since` and `self.last_seen` are
        // overwritten below.
        let end = self.master.as_ref().map(|master| self.end_of(master, state, now));
        if let (Some(id), Some(end)) = (old.clone(), end.clone()) {
            self.predecessor = Some(Predecessor { id, end });
        }
        let reason = self.reason_for(current, state);
        self.update_failback_delay(state, new.as_ref(), &reason, now);

        // The failure of a master can have gone unnoticed for at most this long.
        let is_unannounced = matches!(end, Some(TermEnd::Silent | TermEnd::Crashed));
        let silent_for = is_unannounced.then(|| now.held_since(self.last_seen));

        let term = current.map_or(state.term(), |master| master.term);
        self.changes = self.changes.saturating_add(1);
        self.since = now;
        self.last_seen = now;
        self.was_direct = false;
        self.reason = Some(reason.clone());
        self.changed_in = term;

        state.event(Event::MasterChanged { from: old, to: new, term, reason, silent_for, end });
    }

    /// Returns how the mastership of `master`, the currently known master, has ended.
    fn end_of(&self, master: &ObservedMaster, state: &NodeState, now: Moment) -> TermEnd {
        if let Some(cause) = state.end_cause_of(master.term) {
            return TermEnd::Stopped(cause.clone());
        }

        // If the former master is still reachable, assume that it has released its term instead of
        // failing, even if no release message has arrived. That message may be late.
        let is_reachable = state.peers.heard(&master.id, now, state.dead_after()).is_some()
            && !has_lapsed(state, &master.id, now);
        let why = self.reason_for(None, state);
        if let ChangeReason::Stopped(reason) = why {
            TermEnd::Stopped(reason.into())
        } else if why != ChangeReason::Released && !is_reachable {
            TermEnd::Silent
        } else if state.has_restarted_since(&master.id, self.since) {
            // A release from a restarted daemon means that the old daemon had crashed (R79).
            TermEnd::Crashed
        } else if state.is_suspended() {
            TermEnd::Stopped(StopReason::Suspended.into())
        } else {
            TermEnd::Released
        }
    }

    /// Updates the failback delays after a change of master. A preferred node has to wait longer
    /// for mastership if it failed after a short term, or failed to take over (R41).
    fn update_failback_delay(
        &self,
        state: &mut NodeState,
        new: Option<&NodeId>,
        reason: &ChangeReason,
        now: Moment,
    ) {
        if let Some(ended) = &self.master {
            let peer = state.peers.get(&ended.id);
            let unfitness = peer.and_then(|peer| peer.presence.unfitness());
            // The old master counts as unhealthy if its last report says so, or if it was seen
            // failing during its term. The second test is needed because a probe that failed under
            // load may pass again while the services stop, so that the last report looks healthy.
            let was_unhealthy = unfitness.is_some_and(|it| *it != Unfitness::Leaving)
                || state.placement.failing_master.as_ref() == Some(&ended.id);
            let has_crashed = state.has_restarted_since(&ended.id, self.since);

            // The old master has failed if it vanished, or if it released its term because of a
            // fault.
            let has_failed = *reason == ChangeReason::PromiseExpired
                || (*reason == ChangeReason::Released && (was_unhealthy || has_crashed));

            if has_failed {
                state.peers.restart_eligibility(&ended.id, now);
            }
            if state.is_long_term(&ended.id, now.waited_since(self.since)) {
                state.short_terms.remove(&ended.id);
            } else if has_failed {
                state.note_short_term(&ended.id);
            }
        }

        // `failback_to` is set if mastership was about to move back to a preferred node. If a
        // different node has become master, assume that the preferred node failed to take over, and
        // delay the next failback to it.
        if new.is_some()
            && let Some(expected) = state.failback_to.take()
            && new != Some(&expected)
        {
            state.peers.restart_eligibility(&expected, now);
            state.note_short_term(&expected);
        }
    }

    /// Returns why the known master changes to `current`, or why it is lost if `current` is `None`.
    fn reason_for(&self, current: Option<&ObservedMaster>, state: &NodeState) -> ChangeReason {
        match current.map(|master| &master.master_source) {
            Some(MasterSource::Own) => return ChangeReason::ElectedHere,
            Some(MasterSource::Direct) => return ChangeReason::Announced,
            Some(MasterSource::ToldBy(peer)) => return ChangeReason::ToldBy(peer.clone()),
            None => {}
        }

        // No master is known any more. The reason depends on how this node knew of the old one.
        let Some(old) = &self.master else { return ChangeReason::NoLongerTold };
        match &old.master_source {
            MasterSource::Own => {
                let reason = self.own_stop_reason.clone().unwrap_or(StopReason::LeaseRanOut);
                ChangeReason::Stopped(reason)
            }
            // Report a release if the old master has released its term. Also report one during a
            // maintenance that stops all services: the master has then stopped on purpose, and must
            // not count as lost (R77).
            MasterSource::Direct | MasterSource::ToldBy(_)
                if state.has_released(&old.id, old.term) || state.is_suspended() =>
            {
                ChangeReason::Released
            }
            MasterSource::Direct => ChangeReason::PromiseExpired,
            MasterSource::ToldBy(_) => {
                // Check whether this node had promised to support the old master. It had if it ever
                // received that master's heartbeats (`was_direct`). The stored promise would not
                // show this reliably, because a vote for the successor overwrites it.
                let had_promised = self.was_direct
                    || state.safety.promise.as_ref().is_some_and(|p| p.master == old.id);
                if had_promised { ChangeReason::PromiseExpired } else { ChangeReason::NoLongerTold }
            }
        }
    }
}

fn is_loss_of_peer(event: &Event) -> bool {
    matches!(event, Event::PeerChanged { is_heard: false, .. })
}

/// Evidence that a node is master: its name, its term, and the source of that information.
#[derive(Clone, Copy, Debug)]
struct Evidence<'a> {
    id: &'a NodeId,
    term: Term,
    source: Source<'a>,
    /// A time at which the master `id` is known to have been active.
    seen: Moment,
}

/// A borrowed [`MasterSource`].
#[derive(Clone, Copy, Debug)]
enum Source<'a> {
    Own,
    Direct,
    ToldBy(&'a NodeId),
}

impl Evidence<'_> {
    /// Whether the evidence comes from the master itself. If it comes from another peer, `term` is
    /// that peer's term, which may differ from the master's.
    fn is_first_hand(&self) -> bool {
        match self.source {
            Source::Own | Source::Direct => true,
            Source::ToldBy(peer) => peer == self.id,
        }
    }

    /// Whether `observed_master` already has the same master, term and source as this evidence.
    fn is_for(&self, observed_master: &ObservedMaster) -> bool {
        let is_same_source = match (self.source, &observed_master.master_source) {
            (Source::Own, MasterSource::Own) | (Source::Direct, MasterSource::Direct) => true,
            (Source::ToldBy(peer), MasterSource::ToldBy(before)) => peer == before,
            (Source::Own | Source::Direct | Source::ToldBy(_), _) => false,
        };
        is_same_source && *self.id == observed_master.id && self.term == observed_master.term
    }

    fn observed_master(&self) -> ObservedMaster {
        let master_source = match self.source {
            Source::Own => MasterSource::Own,
            Source::Direct => MasterSource::Direct,
            Source::ToldBy(peer) => MasterSource::ToldBy(peer.clone()),
        };
        ObservedMaster { id: self.id.clone(), term: self.term, master_source }
    }
}

/// Returns the best available evidence of the current master: this node's own mastership, the
/// master's heartbeats, or the report of a peer.
fn best_evidence(state: &NodeState, now: Moment) -> Option<Evidence<'_>> {
    if let Activity::Acting { term, until, .. } = state.safety.activity
        && !now.may_have_reached(until)
    {
        return Some(Evidence { id: &state.me, term, source: Source::Own, seen: now });
    }

    if let Some(promise) = state.running_promise(now).filter(|promise| promise.is_acting) {
        let Promise { master: id, term, renewed, .. } = promise;
        return Some(Evidence { id, term: *term, source: Source::Direct, seen: *renewed });
    }

    reported_by_peers(state, now)
}

/// Returns the master that a reachable peer reports following. If the peers report different
/// masters, the report with the latest term wins.
fn reported_by_peers(state: &NodeState, now: Moment) -> Option<Evidence<'_>> {
    let reachable = state.peers.all_heard(now, state.dead_after());
    let reports = reachable.filter_map(|(reporter, peer)| reported_by(state, reporter, peer, now));
    reports.max_by_key(|evidence| evidence.term)
}

/// Returns the master that the node `reporter` follows according to its last report, unless that
/// report is known to be outdated.
fn reported_by<'a>(
    state: &NodeState,
    reporter: &'a NodeId,
    peer: &'a Peer,
    now: Moment,
) -> Option<Evidence<'a>> {
    let master = peer.presence.follows.as_ref()?;
    let term = peer.presence.term;
    if *master == state.me || state.has_released(master, term) {
        return None;
    }

    // If the reporter names itself as master, the report may be stale. Ignore it if a later term
    // has begun, or if the reporter's heartbeats have stopped.
    let is_about_itself = master == reporter;
    if is_about_itself && (term < state.term() || has_lapsed(state, master, now)) {
        return None;
    }

    // Compute when the master was last known to be alive. The master's own report shows that it was
    // alive when the report arrived. A follower, however, keeps naming a lost master for up to
    // `dead_after`, so subtract that time from a follower's report.
    let seen =
        if is_about_itself { peer.last_heard } else { peer.last_heard.before(state.dead_after()) };
    Some(Evidence { id: master, term, source: Source::ToldBy(reporter), seen })
}

/// Whether this node's promise to the master `id` has expired because its heartbeats have stopped.
///
/// This can be true while `id` still counts as reachable. A peer counts as reachable for
/// `dead_after` after its last message, and a promise may be shorter than that.
fn has_lapsed(state: &NodeState, id: &NodeId, now: Moment) -> bool {
    state.running_promise(now).is_none() && state.lost_master(now) == Some(id)
}

//! The master and the peers as this node sees them, and the events when that changes.
//!
//! For people, hooks and events. Elections do not depend on it.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::hash::{Hash, Hasher};
use core::mem;
use core::time::Duration;

use crate::data::effects::{ChangeReason, Event, StopReason};
use crate::data::fitness::Unfitness;
use crate::data::status::{MasterSource, Predecessor, TermEnd};
use crate::data::types::{Moment, NodeId, Term};
use crate::state::activity::Activity;
use crate::state::lease::Promise;
use crate::state::node_state::NodeState;

/// The master as far as this node knows.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct ObservedMaster {
    pub(crate) id: NodeId,
    pub(crate) term: Term,
    pub(crate) master_source: MasterSource,
}

/// A peer that is heard but does not hear this node: since when, and whether that was reported.
#[derive(Clone, Debug)]
struct OneWayLink {
    since: Moment,
    is_reported: bool,
}

/// The last master whose mastership ended.
#[derive(Clone, Debug)]
struct Ended {
    id: NodeId,
    term: Term,
    why: ChangeReason,
    /// The node to which it was about to hand over automatically.
    failback_to: Option<NodeId>,
    /// Whether the master's daemon had restarted when it reported the end.
    has_restarted: bool,
}

/// The present view, and its history.
#[derive(Clone, Debug)]
pub(crate) struct ClusterView {
    pub(crate) master: Option<ObservedMaster>,
    /// The term of the last change. That of `master` may be the term of a peer that reports it.
    pub(crate) changed_in: Term,
    pub(crate) since: Moment,
    pub(crate) reason: Option<ChangeReason>,
    /// Whether this node heard the present master itself before it was only told of it.
    was_direct: bool,
    /// The latest time at which the present master is known to have acted.
    last_seen: Moment,
    ended: Option<Ended>,
    pub(crate) changes: u64,
    pub(crate) has_quorum: bool,
    /// The peers that are heard, ordered by name.
    heard: Vec<NodeId>,
    /// The peers that are heard, but do not hear this node.
    one_way_links: BTreeMap<NodeId, OneWayLink>,
    stopped: Option<StopReason>,
}

/// Reasons and counts are for people. They never influence what a node does next.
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
            ended: None,
            changes: 0,
            has_quorum: false,
            heard: Vec::new(),
            one_way_links: BTreeMap::new(),
            stopped: None,
        }
    }

    /// Compares the present state with the last one, and reports the differences as events.
    pub(crate) fn observe(&mut self, voter: &mut NodeState, now: Moment) {
        for event in &voter.effects.events {
            if let Event::Demoted { reason, .. } = event {
                self.stopped = Some(reason.clone());
            }
        }
        self.observe_links(voter, now);
        self.observe_quorum(voter, now);
        self.observe_master(voter, now);
    }

    /// Checks first whether anything has changed, which is rare, and only then what.
    fn observe_links(&mut self, voter: &mut NodeState, now: Moment) {
        let mut before = self.heard.iter();
        let mut are_same = true;
        let mut all_hear_us = true;
        for (id, peer) in voter.peers.all_heard(now, voter.dead_after()) {
            are_same &= before.next() == Some(id);
            all_hear_us &= peer.hears_us;
        }
        if !are_same || before.next().is_some() {
            self.observe_peers(voter, now);
        }
        if !all_hear_us || !self.one_way_links.is_empty() {
            self.observe_hearing(voter, now);
        }
    }

    fn observe_peers(&mut self, voter: &mut NodeState, now: Moment) {
        let dead_after = voter.dead_after();
        let mut heard: BTreeSet<NodeId> = BTreeSet::new();
        heard.extend(voter.peers.all_heard(now, dead_after).map(|(id, _)| id.clone()));
        let mut before = BTreeSet::new();
        before.extend(mem::take(&mut self.heard));
        for peer in heard.symmetric_difference(&before).cloned() {
            let is_heard = heard.contains(&peer);
            voter.event(Event::PeerChanged { peer, is_heard });
        }
        self.heard = heard.into_iter().collect();
    }

    /// Reports connections that work in one direction only. Each one does so for a moment when it
    /// is opened, so it is reported after `dead_after`, like silence.
    ///
    /// Peers report only which voters they hear, so nothing can be concluded for other nodes.
    fn observe_hearing(&mut self, voter: &mut NodeState, now: Moment) {
        if !voter.counts(&voter.me, voter.durable().identity.storage) {
            return self.one_way_links.clear();
        }
        let dead_after = voter.dead_after();
        let mut changed: Vec<(NodeId, bool)> = Vec::new();
        for (id, peer) in voter.peers.all_heard(now, dead_after) {
            if peer.hears_us {
                let repaired = self.one_way_links.remove(id);
                if repaired.is_some_and(|link| link.is_reported) {
                    changed.push((id.clone(), true));
                }
                continue;
            }
            let one_way_link = self
                .one_way_links
                .entry(id.clone())
                .or_insert(OneWayLink { since: now, is_reported: false });
            if !one_way_link.is_reported && now.waited_since(one_way_link.since) >= dead_after {
                one_way_link.is_reported = true;
                changed.push((id.clone(), false));
            }
        }
        // A peer that fell silent is reported as silent instead.
        self.one_way_links.retain(|id, _| self.heard.contains(id));
        for (peer, hears_us) in changed {
            voter.event(Event::HearingChanged { peer, hears_us });
        }
    }

    fn observe_quorum(&mut self, voter: &mut NodeState, now: Moment) {
        let has_quorum = voter.hears_majority(now);
        if has_quorum != self.has_quorum {
            self.has_quorum = has_quorum;
            let have = voter.voters_heard(now);
            let need = voter.members().majority();
            voter.event(Event::QuorumChanged { has_quorum, have, need });
        }
    }

    fn observe_master(&mut self, voter: &mut NodeState, now: Moment) {
        let evidence = current(voter, now);
        if let Some(evidence) = evidence
            && let Some(master) = &self.master
            && master.id == *evidence.id
        {
            self.last_seen = self.last_seen.latest(evidence.seen);
        }
        let is_known = match (&evidence, &self.master) {
            (Some(evidence), Some(master)) => evidence.is_for(master),
            (None, None) => true,
            (Some(_), None) | (None, Some(_)) => false,
        };
        if is_known {
            voter.has_known_master |= self.master.is_some();
            return;
        }
        // A peer that still follows the old term can hide the gap between two terms of one master.
        let is_new_term =
            evidence.is_some_and(|it| it.is_first_hand() && it.term > self.changed_in);
        let current = evidence.map(|evidence| evidence.observed_master());
        let old = self.master.as_ref().map(|master| master.id.clone());
        let new = current.as_ref().map(|master| master.id.clone());
        if old == new && !is_new_term {
            // The same master, known from another source.
            let source = self.master.as_ref().map(|master| &master.master_source);
            self.was_direct |= source == Some(&MasterSource::Direct);
            self.reason = Some(self.reason_for(current.as_ref(), voter));
        } else {
            self.note_ended(voter, now);
            let reason = self.reason_for(current.as_ref(), voter);
            self.note_end_of(voter, new.as_ref(), &reason, now);
            self.changes = self.changes.saturating_add(1);
            let silent_for = self.silence(voter, now);
            self.since = now;
            self.last_seen = now;
            self.was_direct = false;
            self.reason = Some(reason.clone());
            let term = current.as_ref().map_or(voter.term(), |master| master.term);
            self.changed_in = term;
            voter.event(Event::MasterChanged { from: old, to: new, term, reason, silent_for });
        }
        voter.has_known_master |= current.is_some();
        self.master = current;
    }

    fn note_ended(&mut self, voter: &NodeState, now: Moment) {
        let Some(master) = &self.master else { return };
        // A master that is still heard has not fallen silent. Its release went to voters only, or
        // is late.
        let is_there = voter.peers.heard(&master.id, now, voter.dead_after()).is_some()
            && !has_lapsed(voter, &master.id, now);
        let mut why = self.reason_for(None, voter);
        if is_there && matches!(why, ChangeReason::PromiseExpired | ChangeReason::NoLongerTold) {
            why = ChangeReason::Released;
        }
        let next = voter.failback_by(&master.id, now);
        let due = next.filter(|next| next.left <= voter.timing().heartbeat());
        let failback_to = due.map(|next| next.to);
        let has_restarted = voter.has_restarted_since(&master.id, self.since);
        let id = master.id.clone();
        let term = master.term;
        self.ended = Some(Ended { id, term, why, failback_to, has_restarted });
    }

    /// For how long the master that has just ended was not seen, unless it announced its end. A
    /// promise, and the news of a crash, outlast the mastership itself.
    fn silence(&self, voter: &NodeState, now: Moment) -> Option<Duration> {
        self.master.as_ref()?;
        let is_unannounced =
            matches!(self.predecessor(voter)?.end, TermEnd::Silent | TermEnd::Crashed);
        is_unannounced.then(|| now.held_since(self.last_seen))
    }

    /// The master before the present one, or before there was none.
    pub(crate) fn predecessor(&self, voter: &NodeState) -> Option<Predecessor> {
        let Ended { id, term, why, failback_to, has_restarted } = self.ended.as_ref()?;
        let master = self.master.as_ref().map(|master| &master.id);
        let end = match why {
            ChangeReason::Stopped(reason) => TermEnd::Stopped(reason.clone()),
            ChangeReason::Released if *has_restarted => TermEnd::Crashed,
            ChangeReason::Released if voter.was_moved_from(*term) => TermEnd::ByHand,
            ChangeReason::Released if master.is_some() && failback_to.as_ref() == master => {
                TermEnd::Failback
            }
            ChangeReason::Released => TermEnd::Released,
            ChangeReason::PromiseExpired
            | ChangeReason::NoLongerTold
            | ChangeReason::ElectedHere
            | ChangeReason::Announced
            | ChangeReason::ToldBy(_) => TermEnd::Silent,
        };
        Some(Predecessor { id: id.clone(), end })
    }

    /// Updates the failback delay: a preferred node waits longer after short terms (R41).
    fn note_end_of(
        &self,
        voter: &mut NodeState,
        new: Option<&NodeId>,
        reason: &ChangeReason,
        now: Moment,
    ) {
        if let Some(ended) = &self.master {
            let peer = voter.peers.get(&ended.id);
            let unfitness = peer.and_then(|peer| peer.presence.unfitness());
            // A probe that fails under traffic passes again while the services stop.
            let is_sick = unfitness.is_some_and(|it| *it != Unfitness::Leaving)
                || voter.placement.failing_master.as_ref() == Some(&ended.id);
            let has_crashed = voter.has_restarted_since(&ended.id, self.since);
            let has_failed = *reason == ChangeReason::PromiseExpired
                || (*reason == ChangeReason::Released && (is_sick || has_crashed));
            if has_failed {
                voter.peers.restart_eligibility(&ended.id, now);
            }
            if voter.is_long_term(&ended.id, now.waited_since(self.since)) {
                voter.short_terms.remove(&ended.id);
            } else if has_failed {
                voter.note_short_term(&ended.id);
            }
        }
        if new.is_some()
            && let Some(expected) = voter.failback_to.take()
            && new != Some(&expected)
        {
            voter.peers.restart_eligibility(&expected, now);
            voter.note_short_term(&expected);
        }
    }

    fn reason_for(&self, current: Option<&ObservedMaster>, voter: &NodeState) -> ChangeReason {
        match current.map(|master| &master.master_source) {
            Some(MasterSource::Own) => return ChangeReason::ElectedHere,
            Some(MasterSource::Direct) => return ChangeReason::Announced,
            Some(MasterSource::ToldBy(peer)) => return ChangeReason::ToldBy(peer.clone()),
            None => {}
        }
        let Some(old) = &self.master else { return ChangeReason::NoLongerTold };
        match &old.master_source {
            MasterSource::Own => {
                let reason = self.stopped.clone().unwrap_or(StopReason::LeaseRanOut);
                ChangeReason::Stopped(reason)
            }
            // A master that stops for maintenance has not fallen silent (R77).
            MasterSource::Direct | MasterSource::ToldBy(_)
                if voter.has_released(&old.id, old.term) || voter.is_suspended() =>
            {
                ChangeReason::Released
            }
            MasterSource::Direct => ChangeReason::PromiseExpired,
            MasterSource::ToldBy(_) => {
                // A vote for the successor may have replaced the promise already.
                let was_ours =
                    self.was_direct || voter.promise.as_ref().is_some_and(|p| p.holder == old.id);
                if was_ours { ChangeReason::PromiseExpired } else { ChangeReason::NoLongerTold }
            }
        }
    }
}

/// Evidence of a master: its name, its term, and how this node knows.
#[derive(Clone, Copy, Debug)]
struct Evidence<'a> {
    id: &'a NodeId,
    term: Term,
    source: Source<'a>,
    /// A time at which it acted.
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
    /// Whether it comes from the master itself, so that the term is the master's own.
    fn is_first_hand(&self) -> bool {
        match self.source {
            Source::Own | Source::Direct => true,
            Source::ToldBy(peer) => peer == self.id,
        }
    }

    /// Whether this master is already known from this source.
    fn is_for(&self, observed_master: &ObservedMaster) -> bool {
        let is_known = match (self.source, &observed_master.master_source) {
            (Source::Own, MasterSource::Own) | (Source::Direct, MasterSource::Direct) => true,
            (Source::ToldBy(peer), MasterSource::ToldBy(before)) => peer == before,
            (Source::Own | Source::Direct | Source::ToldBy(_), _) => false,
        };
        is_known && *self.id == observed_master.id && self.term == observed_master.term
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

/// The master, by the best evidence available.
fn current(voter: &NodeState, now: Moment) -> Option<Evidence<'_>> {
    if let Activity::Acting { term, until } = voter.activity
        && !now.may_have_reached(until)
    {
        return Some(Evidence { id: &voter.me, term, source: Source::Own, seen: now });
    }
    if let Some(promise) = voter.running_promise(now).filter(|promise| promise.is_acting) {
        let Promise { holder: id, term, renewed, .. } = promise;
        return Some(Evidence { id, term: *term, source: Source::Direct, seen: *renewed });
    }
    told(voter, now)
}

/// The master that a heard peer follows. Of several, the one in the latest term.
fn told(voter: &NodeState, now: Moment) -> Option<Evidence<'_>> {
    let reports = voter.peers.all_heard(now, voter.dead_after()).filter_map(|(peer, seen)| {
        let id = seen.presence.follows.as_ref()?;
        let term = seen.presence.term;
        let is_credible = *id != voter.me && !voter.has_released(id, term);
        // A master that is lost or replaced says nothing about itself any more.
        let is_gone = id == peer && (term < voter.term() || has_lapsed(voter, id, now));
        (is_credible && !is_gone).then_some((id, term, peer, seen.last_heard))
    });
    let (id, term, peer, heard) = reports.max_by_key(|(_, term, ..)| *term)?;
    // A peer names its master for as long as its promise runs.
    let seen = if id == peer { heard } else { heard.before(voter.dead_after()) };
    Some(Evidence { id, term, source: Source::ToldBy(peer), seen })
}

/// Whether the promise to `id` has expired without another word from it. It still counts as heard
/// then, if the promise was shorter than `dead_after`.
fn has_lapsed(voter: &NodeState, id: &NodeId, now: Moment) -> bool {
    voter.running_promise(now).is_none() && voter.lost_master(now) == Some(id)
}

//! Whether this node may stand for election, and which nodes go first (R13, R67, R69).
//!
//! Votes do not depend on it: a node that stands out of turn can still win.

use core::cmp::Ordering;
use core::time::Duration;

use crate::data::durable::{Document, Durable};
use crate::data::fitness::Doubt;
use crate::data::membership::Member;
use crate::data::types::{Moment, NodeId};
use crate::mutant::Rule;
use crate::state::activity::Activity;
use crate::state::node_state::NodeState;
use crate::state::selection::placement::suitability::Severity;
use crate::state::selection::preference;
use crate::state::vote;

/// How suitable a node is as master. Mastership goes to the first of these classes that has a node
/// (R69).
///
/// A node on standby is healthy, but operators prefer any other healthy node. At an unhealthy node
/// mastership would be of no use. A node that is held off has just given up mastership, perhaps
/// because it could not do the work, or is about to shut down.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Resort {
    Ready,
    Standby,
    Unhealthy,
    HeldOff,
}

impl Resort {
    /// The class of `member`, by the document and its own report.
    pub(crate) fn of(member: &Member, is_healthy: bool, is_electable: bool) -> Self {
        if !is_healthy {
            Self::Unhealthy
        } else if member.standby.is_some() {
            Self::Standby
        } else if is_electable {
            Self::Ready
        } else {
            Self::HeldOff
        }
    }
}

/// What delays a candidacy (R69, R175). The fields are compared in this order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Handicap {
    resort: Resort,
    severity: Severity,
}

impl NodeState {
    /// The other voters that are heard and could lead, except the master whose promise has just
    /// expired. If this node is held back, others that are held back count as well.
    pub(crate) fn rivals(&self, now: Moment) -> impl Iterator<Item = &Member> {
        let lost = self.lost_master(now);
        let is_held_back = self.is_held_back(now);
        let heard = self.other_voters().filter(move |member| {
            let peer = self.heard(member, now);
            peer.is_some_and(|peer| is_held_back || peer.presence.is_electable)
        });
        heard.filter(move |member| member.may_lead() && Some(&member.id) != lost)
    }

    /// The holder of an expired promise, unless it was heard again since.
    pub(crate) fn lost_master(&self, now: Moment) -> Option<&NodeId> {
        let promise = self.promise.as_ref()?;
        let peer = self.peers.heard(&promise.holder, now, self.dead_after());
        let spoke_since = peer.is_some_and(|peer| {
            peer.last_heard.held_since(promise.renewed) >= self.timing().heartbeat()
        });
        (!spoke_since).then_some(&promise.holder)
    }

    /// The number of rivals that go before this node, and so of the staggers that it waits (R67).
    pub(crate) fn rank(&self, now: Moment) -> u32 {
        let resort = match self.own_vote() {
            Some(own) => Resort::of(own, self.fitness.is_fit(), self.is_electable(now)),
            None => Resort::HeldOff,
        };
        let mine = Handicap { resort, severity: self.severity_of(&self.me, now) };
        let ahead = self.rivals(now).filter(|rival| self.goes_first(rival, &mine, now)).count();
        u32::try_from(ahead).unwrap_or(u32::MAX)
    }

    /// Whether `rival` stands before this node. Limits on the lag decide first, because a majority
    /// need not include the voter with the newest data (R96). Then the smaller handicap decides,
    /// and among equals the preference.
    fn goes_first(&self, rival: &Member, mine: &Handicap, now: Moment) -> bool {
        let my_data = self.freshness();
        let their_data = self.freshness_of(rival, now);
        if self.barring(&rival.id, their_data).is_some() || self.lags(their_data, my_data) {
            return false;
        }
        if self.lags(my_data, their_data) {
            return true;
        }
        match self.handicap_of(rival, now).cmp(mine) {
            Ordering::Less => true,
            Ordering::Equal => preference::is_better(self, &rival.id, &self.me, now),
            Ordering::Greater => false,
        }
    }

    fn handicap_of(&self, rival: &Member, now: Moment) -> Handicap {
        let resort = match self.peers.get(&rival.id) {
            Some(peer) => Resort::of(rival, peer.presence.is_healthy, peer.presence.is_electable),
            None => Resort::HeldOff,
        };
        Handicap { resort, severity: self.severity_of(&rival.id, now) }
    }

    /// Whether data at `one` is behind data at `other` by more than `max_lag`.
    fn lags(&self, one: Option<u64>, other: Option<u64>) -> bool {
        let Some(max_lag) = self.durable().accepted.config.election.max_lag else { return false };
        let Some(other) = other else { return false };
        vote::is_older(one, other, max_lag) && self.keeps(Rule::RankByLag)
    }

    /// Whether this node has an outdated definition, and a rival has nothing as grave against it.
    pub(crate) fn is_behind_a_rival(&self, now: Moment) -> bool {
        self.doubt() == Some(Doubt::Outdated)
            && self
                .rivals(now)
                .any(|it| self.severity_of(&it.id, now) < self.severity_of(&self.me, now))
    }

    /// The acting master that binds this node, or itself while it acts.
    pub(crate) fn follows(&self, now: Moment) -> Option<NodeId> {
        match self.activity {
            Activity::Acting { .. } => Some(self.me.clone()),
            Activity::Stopping { .. } => None,
            // Receivers take this node's term for the term of that master.
            Activity::Idle => self
                .running_promise(now)
                .filter(|p| p.is_acting && p.term == self.durable().term)
                .map(|p| p.holder.clone()),
        }
    }

    /// How fresh the data of `member` is, as far as it is heard.
    pub(crate) fn freshness_of(&self, member: &Member, now: Moment) -> Option<u64> {
        if member.id == self.me {
            return self.freshness();
        }
        self.heard(member, now)?.presence.freshness
    }

    /// How long this process has been running.
    pub(crate) fn age(&self, now: Moment) -> Duration {
        now.held_since(self.started)
    }

    /// Whether `id` was the last master, as far as this node knows. After a restart a node knows
    /// only for whom it voted in its term. A master voted for itself.
    pub(crate) fn is_incumbent(&self, id: &NodeId) -> bool {
        match (&self.durable().incumbent, &self.master_of) {
            (Some(master), _) | (None, Some((_, master))) => master == id,
            (None, None) => self.durable().vote.as_ref() == Some(id),
        }
    }

    /// Keeps the name of the last master on disk, if a caretaker could follow it (N9).
    pub(crate) fn note_incumbent(&mut self, id: &NodeId) {
        let Durable { accepted, committed, .. } = self.durable();
        let is_needed = allows_caretaker(accepted) || allows_caretaker(committed);
        self.disk_state.note_incumbent(is_needed.then_some(id));
    }

    /// The last master, if its name is on disk and it is another node. A winner for which this is
    /// set is only a caretaker.
    pub(crate) fn other_incumbent(&self) -> Option<&NodeId> {
        self.durable().incumbent.as_ref().filter(|id| **id != self.me)
    }

    /// Whether this node may stand only to hold the lease for monitoring (N9).
    pub(crate) fn would_be_caretaker(&self, now: Moment) -> bool {
        self.other_incumbent().is_some()
            && !self.may_stand_unasked()
            && !self.is_asked_to_stand(now)
    }

    /// Whether this node may stand without being asked to. If mastership moves by hand only, just
    /// the last master may. The accepted document decides (R13): the master that committed the
    /// start or the end of a maintenance may have died before any other node learned of the commit.
    pub(crate) fn may_stand_unasked(&self) -> bool {
        let Durable { accepted, committed, .. } = self.durable();
        accepted.config.moves_by_itself()
            || (committed.config.moves_by_itself() && !self.keeps(Rule::AcceptedMaintenance))
            || self.is_incumbent(&self.me)
    }

    /// Whether this node was asked to stand, and the request is still pending.
    pub(crate) fn is_asked_to_stand(&self, now: Moment) -> bool {
        self.asked_to_stand.is_some_and(|until| !now.has_surely_reached(until))
    }

    /// Whether the committed document has this node on standby.
    pub(crate) fn is_on_standby(&self) -> bool {
        let members = &self.durable().committed.config.members;
        members.find(&self.me).is_some_and(|member| member.standby.is_some())
    }

    pub(crate) fn is_held_off(&self, now: Moment) -> bool {
        self.hold_off.is_some_and(|until| !now.has_surely_reached(until))
    }

    /// Whether this node stands only if no other can lead (R69).
    pub(crate) fn is_held_back(&self, now: Moment) -> bool {
        let is_alone = self.other_voters().next().is_none();
        !is_alone && (self.is_held_off(now) || !self.fitness.is_fit() || self.is_on_standby())
    }

    /// Whether this node is a voter that may lead, by its own document (R13, R44).
    pub(crate) fn may_lead(&self) -> bool {
        if !self.durable().accepted.config.is_understood {
            return false;
        }
        let Some(own) = self.own_vote() else { return false };
        own.may_lead() || !self.keeps(Rule::LeadersMayLead)
    }

    /// Whether nothing prevents this node from leading (R13).
    pub(crate) fn is_able(&self) -> bool {
        self.may_lead() && self.is_storage_writable() && !self.is_leaving
    }

    pub(crate) fn is_electable(&self, now: Moment) -> bool {
        // No rival should wait for a node that has just crashed. The node reports itself electable
        // again well before its quiet period ends.
        let has_crashed = self.crashed_in.is_some()
            && self.quiet_left(now).is_some_and(|left| left > self.dead_after() / 2);
        self.is_able() && !self.is_held_back(now) && !has_crashed
    }
}

/// Monitoring needs a lease even while only an operator may replace a lost master (N9).
fn allows_caretaker(document: &Document) -> bool {
    document.config.is_monitoring && !document.config.moves_by_itself()
}

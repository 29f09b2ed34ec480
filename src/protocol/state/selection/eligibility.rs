//! Decides whether this node may run for election, and how many other nodes should run before it
//! (R13, R67, R69).
//!
//! The order only delays candidacies. Voters ignore it, so a node that runs out of turn can still
//! win.
//!
//! The names in this module use these terms:
//!
//! - To *stand* is to run for election.
//! - A *rival* is another reachable voter that may become master.
//! - The *incumbent* is the last master.
//! - A node is *held off* for a while after it has stepped down.
//! - A node is *held back* if it is held off, unfit or on standby. It then leads only if no other
//!   node can.

use core::cmp::Ordering;
use core::time::Duration;

use crate::data::durable::{Document, Durable};
use crate::data::fitness::Doubt;
use crate::data::membership::Member;
use crate::data::types::{Moment, NodeId};
#[cfg(test)]
use crate::mutant;
use crate::mutant::Rule;
use crate::state::activity::Activity;
use crate::state::node_state::NodeState;
use crate::state::selection::placement::suitability::Severity;
use crate::state::selection::preference;
use crate::state::vote;

/// A coarse class of how suitable a node is as master, best first. Mastership goes to a node of the
/// best class that is available (R69).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Resort {
    /// The node is healthy and electable.
    Ready,
    /// The node is healthy, but an operator has put it on standby, so any other healthy node is
    /// preferred.
    Standby,
    /// The node is unhealthy, so it would be of little use as master.
    Unhealthy,
    /// The node has just stepped down, or is about to shut down. It ranks last, because the reason
    /// for the step-down may be that it cannot run the services.
    HeldOff,
}

impl Resort {
    /// Classifies `member` by its entry in the cluster configuration and by the state that it
    /// reports.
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

/// The sort key for candidates: the node with the greater handicap runs for election later (R69,
/// R175). The fields are compared in the order of their declaration.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Handicap {
    /// The node's coarse suitability class, such as healthy or on standby.
    resort: Resort,
    /// How serious the node's known problems are. This orders the nodes that have the same
    /// `resort`.
    severity: Severity,
}

impl NodeState {
    /// Returns the other reachable voters that compete with this node in an election.
    ///
    /// The master that was just lost is never included. Voters that report themselves as not
    /// electable, such as unhealthy ones, are included only if this node is itself a last resort
    /// (`is_held_back`).
    pub(crate) fn rivals(&self, now: Moment) -> impl Iterator<Item = &Member> {
        let lost = self.lost_master(now);
        let is_held_back = self.is_held_back(now);

        let reachable = self.other_voters().filter(move |member| {
            let peer = self.heard(member, now);
            peer.is_some_and(|peer| is_held_back || peer.presence.is_electable)
        });
        reachable.filter(move |member| member.may_lead() && Some(&member.id) != lost)
    }

    /// Returns the master to which this node last promised not to vote for others. Callers treat
    /// that master as lost once the promise has expired.
    ///
    /// Returns `None` if that node has stopped renewing the promise but is still alive. It counts
    /// as alive if it has sent any other message at least one heartbeat interval after the last
    /// renewal.
    pub(crate) fn lost_master(&self, now: Moment) -> Option<&NodeId> {
        let promise = self.safety.promise.as_ref()?;
        let peer = self.peers.heard(&promise.master, now, self.dead_after());
        let is_still_sending = peer.is_some_and(|peer| {
            peer.last_heard.held_since(promise.renewed) >= self.timing().heartbeat()
        });
        if is_still_sending { None } else { Some(&promise.master) }
    }

    /// Returns the number of rivals that should run for election before this node. The node delays
    /// its candidacy by one `stagger` interval for each of them (R67).
    pub(crate) fn rank(&self, now: Moment) -> u32 {
        let resort = match self.own_vote() {
            Some(own) => Resort::of(own, self.fitness.is_fit(), self.is_electable(now)),
            // A node that is not a voter is ranked last.
            None => Resort::HeldOff,
        };
        let mine = Handicap { resort, severity: self.severity_of(&self.me, now) };

        let ahead = self.rivals(now).filter(|rival| self.goes_first(rival, &mine, now)).count();
        u32::try_from(ahead).unwrap_or(u32::MAX)
    }

    /// Returns whether `rival` should run for election before this node. The criteria are, in
    /// order:
    ///
    /// 1. A node whose data is too far behind goes last. If it went first, it could be elected by a
    ///    majority that does not include the voter with the newest data (R96).
    /// 2. A node with a greater `Handicap`, such as standby or bad health, goes later.
    /// 3. The election policy breaks ties.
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

    /// Returns the sort key of `rival`. A rival that has never reported its state gets the worst
    /// rank, `Resort::HeldOff`.
    fn handicap_of(&self, rival: &Member, now: Moment) -> Handicap {
        let resort = match self.peers.get(&rival.id) {
            Some(peer) => Resort::of(rival, peer.presence.is_healthy, peer.presence.is_electable),
            None => Resort::HeldOff,
        };
        Handicap { resort, severity: self.severity_of(&rival.id, now) }
    }

    /// Returns whether the data position `one` is too far behind the position `other` of a rival.
    /// Returns false if no limit applies, or if `other` is unknown.
    fn lags(&self, one: Option<u64>, other: Option<u64>) -> bool {
        let Some(max_lag) = self.lag_limit_among_rivals() else { return false };
        let Some(other) = other else { return false };
        vote::is_older(one, other, max_lag) && self.keeps(Rule::RankByLag)
    }

    /// Returns whether this node has an outdated service definition while some rival is more
    /// suitable as master.
    pub(crate) fn is_behind_a_rival(&self, now: Moment) -> bool {
        self.doubt() == Some(Doubt::Outdated)
            && self
                .rivals(now)
                .any(|rival| self.severity_of(&rival.id, now) < self.severity_of(&self.me, now))
    }

    /// Returns the active master that this node follows, or this node's own id if it is the active
    /// master.
    pub(crate) fn follows(&self, now: Moment) -> Option<NodeId> {
        match self.safety.activity {
            Activity::Acting { .. } => Some(self.me.clone()),
            Activity::Stopping { .. } => None,
            // A follower returns the master to which it has promised its support. Ignore a promise
            // from another term: this node reports the master together with its own current term,
            // and peers assume that the two belong together.
            Activity::Idle => {
                let promise = self.running_promise(now)?;
                let is_active_master = promise.is_acting && promise.term == self.durable().term;
                is_active_master.then(|| promise.master.clone())
            }
        }
    }

    /// Returns the data position of `member` (higher is newer), as far as it counts in comparisons
    /// (R331). Returns `None` if the position is unknown or the member is unreachable.
    pub(crate) fn freshness_of(&self, member: &Member, now: Moment) -> Option<u64> {
        self.reported_position_of(member, now).map(|value| self.credited(&member.id, value))
    }

    /// Returns the data position that `member` reports.
    pub(crate) fn reported_position_of(&self, member: &Member, now: Moment) -> Option<u64> {
        if member.id == self.me {
            return self.reported_position();
        }
        self.heard(member, now)?.presence.freshness
    }

    /// Returns how long this daemon process has been running.
    pub(crate) fn age(&self, now: Moment) -> Duration {
        now.held_since(self.started)
    }

    /// Returns whether `id` was the last master, as far as this node knows.
    ///
    /// After a restart, this node may remember only whom it voted for in its current term, and
    /// assumes that this candidate became master. A former master voted for itself, so it still
    /// recognizes itself.
    pub(crate) fn is_incumbent(&self, id: &NodeId) -> bool {
        if let Some(stored_master) = &self.durable().incumbent {
            return stored_master == id;
        }
        if let Some((_term, recognized_master)) = &self.safety.master_of {
            return recognized_master == id;
        }
        self.durable().vote.as_ref() == Some(id)
    }

    /// Stores `id` on disk as the last master, if the configuration allows a caretaker (N9). A
    /// caretaker is a node that holds the lease for monitoring only, and runs no services.
    pub(crate) fn note_incumbent(&mut self, id: &NodeId) {
        let Durable { accepted, committed, .. } = self.durable();
        let is_needed = allows_caretaker(accepted) || allows_caretaker(committed);
        self.safety.disk_state.note_incumbent(is_needed.then_some(id));
    }

    /// Returns the last master that is stored on this node's disk, unless that is this node itself.
    /// While there is such a node, winning an election only makes this node a caretaker, which
    /// holds the lease but runs no services.
    pub(crate) fn other_incumbent(&self) -> Option<&NodeId> {
        self.durable().incumbent.as_ref().filter(|id| **id != self.me)
    }

    /// Returns whether this node may run for election only as a caretaker, which holds the lease
    /// for monitoring but runs no services (N9).
    pub(crate) fn would_be_caretaker(&self, now: Moment) -> bool {
        self.other_incumbent().is_some()
            && !self.may_stand_unasked()
            && !self.is_asked_to_stand(now)
    }

    /// Returns whether this node may run for election on its own initiative. If automatic failover
    /// is off, only the last master may.
    ///
    /// The setting is read from this node's newest configuration, whether or not that is known to
    /// be committed (R13). Suppose that a master commits an edit that starts or ends maintenance
    /// mode, and dies before it has announced the commit. The other nodes must still obey the edit.
    pub(crate) fn may_stand_unasked(&self) -> bool {
        #[cfg(test)]
        if mutant::ignores_uncommitted_maintenance(self) {
            return true;
        }
        self.durable().accepted.config.moves_by_itself() || self.is_incumbent(&self.me)
    }

    /// Returns whether this node was asked to run for election, and the request has not expired.
    pub(crate) fn is_asked_to_stand(&self, now: Moment) -> bool {
        self.asked_to_stand.is_some_and(|until| !now.has_surely_reached(until))
    }

    /// Returns whether the committed cluster configuration puts this node on standby.
    pub(crate) fn is_on_standby(&self) -> bool {
        let members = &self.durable().committed.config.members;
        members.find(&self.me).is_some_and(|member| member.standby.is_some())
    }

    /// Returns whether this node is in its hold-off: the time after a step-down in which it lets
    /// other nodes lead.
    pub(crate) fn is_held_off(&self, now: Moment) -> bool {
        self.hold_off.is_some_and(|until| !now.has_surely_reached(until))
    }

    /// Returns whether this node is a last resort, which runs for election only if no other node
    /// can lead (R69). Always false if it is the cluster's only voter.
    pub(crate) fn is_held_back(&self, now: Moment) -> bool {
        let is_alone = self.other_voters().next().is_none();
        !is_alone && (self.is_held_off(now) || !self.fitness.is_fit() || self.is_on_standby())
    }

    /// Returns whether this node's accepted configuration lists it as a voter that may become
    /// master. A node that does not fully understand the configuration may not lead (R13, R44).
    pub(crate) fn may_lead(&self) -> bool {
        if !self.durable().accepted.config.is_understood {
            return false;
        }
        let Some(own) = self.own_vote() else { return false };
        own.may_lead() || !self.keeps(Rule::LeadersMayLead)
    }

    /// Returns whether this node is able to lead at all: the configuration allows it, its disk is
    /// writable, and it is not shutting down (R13).
    pub(crate) fn is_able(&self) -> bool {
        self.may_lead() && self.is_storage_writable() && !self.is_leaving
    }

    /// Returns whether this node reports itself to its peers as a regular candidate for master. It
    /// does not if it cannot lead, or would lead only if no other node can.
    pub(crate) fn is_electable(&self, now: Moment) -> bool {
        // After a crash, this node may not run for election for a while (its quiet period). Other
        // candidates should not wait for it to go first. So it reports itself as not electable
        // until only `dead_after / 2` of that period is left.
        let is_quiet_after_crash = self.safety.crashed_in.is_some()
            && self.quiet_left(now).is_some_and(|left| left > self.dead_after() / 2);
        self.is_able() && !self.is_held_back(now) && !is_quiet_after_crash
    }
}

/// Returns whether `document` allows a caretaker: a node that holds the lease but runs no services.
/// Monitoring needs a lease owner even when only an operator may replace a lost master (N9).
fn allows_caretaker(document: &Document) -> bool {
    document.config.is_monitoring && !document.config.moves_by_itself()
}

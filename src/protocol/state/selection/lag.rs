//! How far the data of a node is behind that of the master, present or lost (R98, R99).
//!
//! `max_lag_on_failover` follows `maximum_lag_on_failover` of Patroni (`is_lagging` and
//! `manual_failover_process_no_leader` in patroni/ha.py): a replica is excluded if the last
//! published position of the leader exceeds its own by more than the limit, while the former
//! primary and a candidate named by an operator are not. Patroni keeps that position in its store.
//! Here it travels with the heartbeats, and is written only when a restart would need it.

use core::time::Duration;

use crate::data::membership::Member;
use crate::data::message::{HandoverRefusal, PeerState};
use crate::data::outlook::MasterPosition;
use crate::data::types::{Moment, NodeId};
use crate::mutant::Rule;
use crate::state::node_state::NodeState;
use crate::state::vote;

/// The least time between two writes that a lagging node causes.
const URGENT_WRITE_PAUSE: Duration = Duration::from_secs(60);
/// The interval at which a position that merely grows is written.
const WRITE_INTERVAL: Duration = Duration::from_secs(900);
/// A greater step is a promotion, not writes: the recipes keep their epoch or timeline in the high
/// bits. It is written at once, because a replica may restart from a snapshot of the earlier epoch.
const GROWTH_MAX: u64 = 1 << 40;

/// The last known position of the last master. Empty without `max_lag_on_failover`, and once the
/// service with the `position` is removed.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct LastMaster {
    pub(crate) known: Option<MasterPosition>,
    /// What the next process shall start with.
    pub(crate) stored: Option<MasterPosition>,
    stored_at: Option<Moment>,
    urgently_stored_at: Option<Moment>,
}

impl LastMaster {
    pub(crate) fn restored(stored: Option<MasterPosition>) -> Self {
        Self { known: stored.clone(), stored, ..Self::default() }
    }
}

impl NodeState {
    /// The position of `member`, advanced by what the acting master has written since that sample
    /// began (R99). Nodes sample at different times, so their plain values differ under load even
    /// if every replica keeps up. Without an acting master it is the plain value.
    pub(crate) fn estimated_freshness(&self, member: &Member, now: Moment) -> Option<u64> {
        let value = self.freshness_of(member, now)?;
        let Some((master, newest)) = self.acting_master_freshness(now) else { return Some(value) };
        if master == member.id {
            return Some(value);
        }
        let is_me = member.id == self.me;
        let report =
            if is_me { self.sample_report(now) } else { self.sample_report_of(&member.id) };
        let reference = report.and_then(|it| it.reference).unwrap_or(newest);
        // A node is ahead of this master only by a sample that is older than the master's.
        let is_sampling_master = master == self.me && self.sampler.has_command;
        let ahead =
            if is_sampling_master { self.sampler.heard_before(&member.id) } else { Some(value) };
        let estimate = value.saturating_add(newest.saturating_sub(reference));
        let estimate = estimate.min(newest.max(ahead.unwrap_or(0)));
        Some(if self.keeps(Rule::LagOfEqualAge) { estimate } else { value })
    }

    /// The master that this node follows, or itself, and the position that it reports.
    pub(crate) fn acting_master_freshness(&self, now: Moment) -> Option<(NodeId, u64)> {
        let master = self.follows(now)?;
        let value = self.freshness_of(self.members().find(&master)?, now)?;
        Some((master, value))
    }

    /// The stricter of the document's limits.
    pub(crate) fn lag_limit(&self) -> Option<u64> {
        let election = self.durable().accepted.config.election;
        election.max_lag.into_iter().chain(election.max_lag_on_failover).min()
    }

    /// On a master: checks that the data of `target` is within `max_lag` of its own (R72, R97).
    pub(crate) fn check_successor_data(
        &self,
        target: &NodeId,
        max_lag: Option<u64>,
        now: Moment,
    ) -> Result<(), HandoverRefusal> {
        let Some(max_lag) = max_lag else { return Ok(()) };
        let Some(master) = self.written_position(now) else { return Ok(()) };
        let target = match self.members().find(target) {
            Some(member) if self.activity.is_acting() => self.estimated_freshness(member, now),
            Some(member) => self.freshness_of(member, now),
            None => None,
        };
        if vote::is_older(target, master, max_lag) {
            return Err(HandoverRefusal::DataBehind { master, target });
        }
        Ok(())
    }

    /// How far this master has written. If its `position` command fails, as it may once the service
    /// is stopped, the other voters show how far the data got.
    fn written_position(&self, now: Moment) -> Option<u64> {
        let own = self.freshness().or(self.last_master.known.as_ref().map(|last| last.value));
        let is_own_current = self.fitness.freshness.is_some()
            && (self.activity.is_acting() || self.has_surveyed_itself());
        if is_own_current || !self.sampler.has_command {
            return own;
        }
        let others = self.other_voters().filter(|voter| voter.may_lead());
        others.filter_map(|voter| self.freshness_of(voter, now)).chain(own).max()
    }

    /// The position that keeps `id`, whose data is at `value`, from being elected (R98).
    pub(crate) fn barring(&self, id: &NodeId, value: Option<u64>) -> Option<&MasterPosition> {
        let limit = self.durable().accepted.config.election.max_lag_on_failover;
        let last = self.last_master.known.as_ref();
        last.filter(|last| {
            vote::is_barred(last, limit, id, value) && self.keeps(Rule::LagOnFailover)
        })
    }

    /// Whether this node is too far behind the last master to stand, and no operator forces it.
    pub(crate) fn is_barred(&self, now: Moment) -> bool {
        let is_forced = self.is_forced && self.is_asked_to_stand(now);
        self.barring(&self.me, self.freshness()).is_some() && !is_forced
    }

    /// Takes the last master's position from `from` if it is newer. Only the acting master can
    /// lower it.
    pub(crate) fn on_peer_last_master(&mut self, from: &NodeId, presence: &PeerState, now: Moment) {
        let Some(said) = presence.outlook.as_ref().and_then(|it| it.last_master.as_ref()) else {
            return;
        };
        let is_jump = self.durable().highest_term().is_jump_to(said.term);
        if !self.counts(from, presence.storage) || is_jump {
            return;
        }
        let is_own = said.master == *from;
        let is_newer = self.last_master.known.as_ref().is_none_or(|known| {
            let is_acting = is_own && presence.follows.as_ref() == Some(from);
            let has_grown = said.value > known.value && (is_own || self.follows(now).is_none());
            said.term > known.term || (said.term == known.term && (is_acting || has_grown))
        });
        if is_newer {
            self.last_master.known = Some(said.clone());
        }
    }

    /// Records this node's position if it is the last master, and decides what is stored. Called in
    /// every step.
    pub(crate) fn watch_last_master(&mut self, now: Moment) {
        let has_limit = self.durable().accepted.config.election.max_lag_on_failover.is_some();
        if !has_limit || self.sampler.is_position_removed {
            self.last_master = LastMaster::default();
            return;
        }
        let own = self.freshness();
        let term = self.term();
        let known = &mut self.last_master.known;
        if self.activity.is_acting() {
            // While its own position is unknown, the last known one is a lower bound.
            let value = own.or(known.as_ref().map(|known| known.value));
            *known = value.map(|value| MasterPosition { master: self.me.clone(), term, value });
        } else if let Some(known) = known
            && known.master == self.me
        {
            known.value = known.value.max(own.unwrap_or(0));
        }
        self.store_last_master(now);
    }

    fn store_last_master(&mut self, now: Moment) {
        let LastMaster { known, stored, stored_at, urgently_stored_at } = &self.last_master;
        if known == stored {
            return;
        }
        let Some(known) = known else { return };
        let has_passed = |at: Moment, pause| now.waited_since(at) >= pause;
        let is_new_history = stored.as_ref().is_none_or(|stored| {
            stored.term != known.term || vote::is_older(Some(stored.value), known.value, GROWTH_MAX)
        });
        let is_due = self.is_leaving
            || is_new_history
            || has_passed(stored_at.unwrap_or(self.started), WRITE_INTERVAL);
        let is_urgent = !is_due
            && urgently_stored_at.is_none_or(|at| has_passed(at, URGENT_WRITE_PAUSE))
            && self.would_restart_admit_laggard(now)
            && self.keeps(Rule::LagSurvivesRestart);
        if is_due || is_urgent {
            let last_master = &mut self.last_master;
            last_master.stored = last_master.known.clone();
            last_master.stored_at = Some(now);
            if is_urgent {
                last_master.urgently_stored_at = Some(now);
            }
        }
    }

    /// Whether the known position bars a voter that the stored one would admit. Positions only
    /// grow, so otherwise the stored one is as good.
    fn would_restart_admit_laggard(&self, now: Moment) -> bool {
        let limit = self.durable().accepted.config.election.max_lag_on_failover;
        let Some(stored) = &self.last_master.stored else { return true };
        for voter in self.members().voters().filter(|voter| voter.may_lead()) {
            let value = if voter.id == self.me {
                self.freshness()
            } else {
                self.peers.get(&voter.id).and_then(|peer| peer.presence.freshness)
            };
            let is_unknown = value.is_none() && self.heard(voter, now).is_none();
            let is_admitted = is_unknown || !vote::is_barred(stored, limit, &voter.id, value);
            let estimate = self.estimated_freshness(voter, now).or(value);
            if is_admitted && self.barring(&voter.id, estimate).is_some() {
                return true;
            }
        }
        false
    }
}

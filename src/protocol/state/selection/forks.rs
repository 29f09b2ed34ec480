//! Finds the nodes that have writes which the master lacks (R331).
//!
//! ```text
//!                      shared
//! former master ──────────┬─────────► 100   writes that no successor has received
//!                      90 └───► 95          writes of the new master
//! ```
//!
//! A higher position normally means newer data, but not across such a *fork*. At a takeover, the
//! master therefore records a [`Fork`] for each node that may be ahead of it. The records travel
//! with the master's position, so they outlast its mastership. While a node has a record, its
//! position counts only up to the fork (`MasterPosition::credited`). The master deletes the record
//! when the node has the master's data. If the node has other data, that is a loss (R306).

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::data::outlook::{FORKS_MAX, Fork, KnownLoss, MasterPosition};
use crate::data::sorting::SortOn;
use crate::data::types::{Moment, NodeId};
use crate::mutant::Rule;
use crate::state::node_state::NodeState;
use crate::state::selection::loss::SETBACK_CONFIRMED_AFTER;

/// The least step of a position that counts as the start of an epoch. It also covers an epoch that
/// is shifted by 32 bits, and resets the bits below.
const EPOCH_STEP_MIN: u64 = 1 << 31;

/// Whose writes a node has beyond a fork.
enum Lineage {
    /// The node has no writes that the master lacks.
    Master,
    /// The node has writes that the master lacks.
    Foreign,
    Unknown,
}

/// Returns whether the forks of `known` have another effect than those of `stored`.
pub(super) fn have_changed(stored: &MasterPosition, known: &MasterPosition) -> bool {
    // `Fork::foreign` is left out, because it may change with every sample.
    let effect_in = |position: &MasterPosition, fork: &Fork| {
        (fork.shared, fork.next_epoch, fork.is_told, position.value > fork.shared)
    };
    let old = stored.forks.iter().map(|(id, fork)| (id, effect_in(stored, fork)));
    let new = known.forks.iter().map(|(id, fork)| (id, effect_in(known, fork)));
    !old.eq(new)
}

impl NodeState {
    /// Returns how much of the position `value` of node `id` counts in comparisons.
    pub(crate) fn credited(&self, id: &NodeId, value: u64) -> u64 {
        if let Some(last) = &self.last_master.known
            && self.keeps(Rule::ForkIsNoMerit)
        {
            return last.credited(id, value);
        }
        value
    }

    /// Returns the forks that this acting master publishes, and reports a loss that they reveal.
    /// Called before this node's position replaces the last known one.
    pub(super) fn watch_forks(&mut self, now: Moment) -> BTreeMap<NodeId, Fork> {
        let Some(last) = &self.last_master.known else { return BTreeMap::new() };
        let mut forks = last.forks.clone();
        forks.retain(|id, _| *id != self.me && self.members().find(id).is_some());
        let Some(own) = self.fitness.freshness() else { return forks };

        if last.master != self.me {
            self.add_forks(&mut forks, last, own, now);
        } else if own.saturating_sub(last.value) >= EPOCH_STEP_MIN {
            for fork in forks.values_mut().filter(|fork| fork.next_epoch.is_none()) {
                fork.shared = last.value;
                fork.next_epoch = Some(own);
            }
        }

        // A master that has gone back to older data does not make its followers foreign.
        let reached = own.max(if last.master == self.me { last.written() } else { 0 });
        for id in forks.keys().cloned().collect::<Vec<_>>() {
            self.examine_fork(&mut forks, &id, reached, now);
        }
        forks
    }

    /// Records the forks of a takeover from `last`, at which this node has the position `own`.
    fn add_forks(
        &self,
        forks: &mut BTreeMap<NodeId, Fork>,
        last: &MasterPosition,
        own: u64,
        now: Moment,
    ) {
        let shared = last.credited(&self.me, own);
        let new = Fork {
            shared,
            next_epoch: None,
            foreign: None,
            is_told: self.loss_at_takeover().is_some(),
            is_blind: self.peers.get(&last.master).is_none(),
        };

        // The former master comes first, because the number of records is limited.
        let mut voters: Vec<_> = self.other_voters().filter(|voter| voter.may_lead()).collect();
        voters.sort_on(|voter| voter.id != last.master);
        for voter in voters {
            if let Some(earlier) = forks.get_mut(&voter.id) {
                // The earlier fork still holds, unless this node's own data ends before it.
                if shared < earlier.next_epoch.unwrap_or(earlier.shared) {
                    *earlier = Fork { shared, next_epoch: None, ..*earlier };
                }
                continue;
            }

            let was_master = voter.id == last.master;
            let may_be_ahead = was_master
                || self.heard(voter, now).is_none_or(|peer| peer.presence.freshness > Some(shared));
            if may_be_ahead && forks.len() < FORKS_MAX {
                let foreign = (was_master && last.value > shared).then_some(last.value);
                forks.insert(voter.id.clone(), Fork { foreign, ..new });
            }
        }
    }

    /// Compares the position of node `id` with its fork. This master has `reached` so far.
    fn examine_fork(
        &mut self,
        forks: &mut BTreeMap<NodeId, Fork>,
        id: &NodeId,
        reached: u64,
        now: Moment,
    ) {
        // The last report of a node that does not follow this master may predate its last writes.
        let Some(peer) = self.peers.heard(id, now, self.dead_after()) else { return };
        let is_following =
            peer.presence.term == self.term() && peer.presence.follows.as_ref() == Some(&self.me);
        if !is_following {
            return;
        }
        let Some(position) = peer.presence.freshness else { return };
        let Some(fork) = forks.get_mut(id) else { return };

        match self.lineage(id, fork, position, reached, now) {
            Lineage::Master => {
                forks.remove(id);
            }
            Lineage::Foreign => {
                fork.foreign = Some(position);
                if !fork.is_told && self.counts_only_writes() && self.keeps(Rule::ForkIsLoss) {
                    let shared = fork.shared;
                    self.report_loss(KnownLoss(position - shared));
                    for fork in forks.values_mut().filter(|fork| fork.shared == shared) {
                        fork.is_told = true;
                    }
                }
            }
            Lineage::Unknown => {}
        }
    }

    /// Decides whose writes node `id` has, which reports `position`.
    fn lineage(
        &mut self,
        id: &NodeId,
        fork: &Fork,
        position: u64,
        reached: u64,
        now: Moment,
    ) -> Lineage {
        if position <= fork.shared {
            return Lineage::Master;
        }
        let is_skipped_by_epoch = fork.next_epoch.is_some_and(|epoch| position < epoch);
        if is_skipped_by_epoch || fork.foreign == Some(position) {
            return Lineage::Foreign;
        }
        // The node is in this master's epoch. An idle standby of PostgreSQL can stay slightly ahead
        // of its primary there.
        if fork.next_epoch.is_some() && !self.counts_only_writes() {
            return Lineage::Master;
        }
        if position > reached {
            let is_ahead = self.has_measured_since_report_of(id, now);
            return if is_ahead { Lineage::Foreign } else { Lineage::Unknown };
        }

        // Without an epoch, this master has passed the same position, and the node may have got it
        // from here. After a blind takeover, assume so only if the node is up to date.
        let is_first_look = fork.next_epoch.is_none() && fork.foreign.is_none();
        let reference = self.sample_report_of(id).and_then(|report| report.reference);
        if is_first_look && fork.is_blind && position < reference.unwrap_or(reached) {
            return Lineage::Foreign;
        }
        Lineage::Master
    }

    /// Returns whether a higher position proves a write. It does not if the database's own traffic
    /// moves the position too.
    fn counts_only_writes(&self) -> bool {
        self.fitness.position.is_none_or(|it| it.last_write.is_none())
    }

    /// Returns whether this master's own position is more recent than that of node `id`, which could
    /// otherwise be higher merely because it was measured later. Orders a sample if it is not.
    fn has_measured_since_report_of(&mut self, id: &NodeId, now: Moment) -> bool {
        let Some(reported) = self.last_master.feeds.last_change_of(id) else { return false };
        if self.sampler.has_command {
            self.has_succeeded_since(reported, now)
        } else {
            now.waited_since(reported) >= SETBACK_CONFIRMED_AFTER
        }
    }
}

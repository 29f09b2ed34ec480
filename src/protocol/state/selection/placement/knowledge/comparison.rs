//! Compares nodes by their known problems, in order to rank the possible masters (R175), and to
//! decide whether an operator may move mastership to an unfit node (R176, R177).

use alloc::vec::Vec;
use core::cmp::Reverse;

use crate::data::fitness::{Doubt, Suitability, Unfitness};
use crate::data::membership::Member;
use crate::data::message::PeerState;
use crate::data::sorting::SortOn;
use crate::data::types::{Label, Moment, NodeId};
#[cfg(test)]
use crate::mutant;
use crate::state::node_state::NodeState;
use crate::state::selection::placement::outages::Workload;
use crate::state::selection::placement::suitability::Severity;
use crate::state::selection::preference;

impl NodeState {
    /// Returns the known problems of node `id`, which may be this node. For a peer that has never
    /// sent a report, no problems are known. Other checks exclude such a peer as unreachable.
    pub(crate) fn suitability(&self, id: &NodeId) -> Suitability {
        if *id == self.me {
            return Suitability {
                unfitness: self.fitness.unfitness.clone(),
                failed_runs: self.failed_runs(),
                doubt: self.doubt(),
                is_excused: self.is_excused(),
            };
        }

        let presence = self.peers.get(id).map(|peer| &peer.presence);
        let outlook = presence.and_then(|it| it.outlook.as_ref());
        Suitability {
            unfitness: presence.and_then(PeerState::unfitness).cloned(),
            failed_runs: outlook.map(|it| it.failed_runs.clone()).unwrap_or_default(),
            doubt: outlook.and_then(|it| it.doubt),
            is_excused: outlook.is_some_and(|it| it.is_excused),
        }
    }

    /// Sorts `members` with the most suitable node first. Newer data (R307), and then the election
    /// policy, break ties (R175).
    pub(crate) fn by_suitability<'a>(
        &self,
        members: impl Iterator<Item = &'a Member>,
        now: Moment,
    ) -> Vec<&'a Member> {
        let mut ordered = preference::order(self, members, now);
        if self.prefers_newest_copy() {
            ordered.sort_on(|member| Reverse(self.estimated_freshness(member, now)));
        }
        ordered.sort_on(|member| self.severity_of(&member.id, now));
        ordered
    }

    /// Returns how serious the problems of node `id` are, as the sort key for `by_suitability`.
    ///
    /// Recent data matters more than a current service file. So an outdated file on `id` is not
    /// counted as a problem if another candidate has current files but older data.
    pub(crate) fn severity_of(&self, id: &NodeId, now: Moment) -> Severity {
        #[cfg(test)]
        if mutant::ignores_severity(self) {
            return Severity::default();
        }

        let mut severity = self.suitability(id).severity();
        let is_current = |rival: &Suitability| rival.doubt != Some(Doubt::Outdated);
        if severity.doubt == Some(Doubt::Outdated) && self.has_newer_data_than(is_current, id, now)
        {
            severity.doubt = None;
        }
        severity
    }

    /// Sorts the possible successors of a master on which a service is down. An excused node goes
    /// behind the nodes that are otherwise as suitable, unless it has newer data (R177).
    ///
    /// Elections do not use this order. A failback to the excused node would follow at once, and
    /// the services would move twice.
    pub(crate) fn sort_for_repair(&self, candidates: &mut [NodeId], now: Moment) {
        candidates.sort_by_cached_key(|id| {
            let goes_behind = self.suitability(id).is_excused
                && !self.has_newer_data_than(|rival| !rival.is_excused, id, now);
            (self.severity_of(id, now), goes_behind)
        });
    }

    /// Returns whether `id` has newer data than some possible successor that satisfies `is_rival`.
    fn has_newer_data_than(
        &self,
        is_rival: impl Fn(&Suitability) -> bool,
        id: &NodeId,
        now: Moment,
    ) -> bool {
        let freshness_of_id =
            self.members().find(id).and_then(|it| self.estimated_freshness(it, now));
        // Exclude the current master, or the one that was just lost, because it cannot be a
        // successor.
        let master = self.follows(now).or_else(|| self.lost_master(now).cloned());

        self.members()
            .voters()
            .filter(|rival| rival.may_lead() && Some(&rival.id) != master.as_ref())
            .filter(|rival| rival.id == self.me || self.heard(rival, now).is_some())
            .filter(|rival| is_rival(&self.suitability(&rival.id)))
            .any(|rival| self.estimated_freshness(rival, now) < freshness_of_id)
    }

    /// Returns whether every service that fails on the unfit `peer` also fails on this node. Moving
    /// there would break nothing, so an explicitly requested handover is allowed (R176).
    pub(crate) fn loses_nothing_to(&self, peer: &PeerState) -> bool {
        let Some(failing_on_peer) = peer.failing_services() else { return false };
        failing_on_peer.iter().all(|name| self.is_unreliable(name))
    }

    /// Returns whether an operator may transfer mastership to the unfit node `id`, to retry
    /// services that failed when that node last ran them (R177). This is allowed if every other
    /// service that fails on `id` also fails on this node.
    pub(crate) fn may_retry_on(&self, id: &NodeId) -> bool {
        let Suitability { unfitness, failed_runs, .. } = self.suitability(id);
        let Some(Unfitness::Failing { services }) = unfitness else { return false };

        // Each service whose probes fail on node `id` must also be down or failing on this node, so
        // that the move breaks nothing.
        let mut failing_probes = services.difference(&failed_runs);
        !failed_runs.is_empty() && failing_probes.all(|name| self.is_unreliable(name))
    }

    /// Returns whether `service` is down on this node, or this node is unfit to run it.
    fn is_unreliable(&self, service: &Label) -> bool {
        self.is_unfit_for(&Workload::Service(service.clone()))
            || self.fitness.services.get(service).is_some_and(|it| it.is_down)
    }
}

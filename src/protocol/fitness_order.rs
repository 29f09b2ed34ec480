//! Compares the fitness of this node with that of its peers (R175 to R177).
//!
//! A master hands over only to a node whose failing services are a strict subset of its own. Each
//! move then repairs a service and breaks none, so the moves come to an end.
//!
//! That needs true sets. A follower can observe `health` and its interfaces, but not whether a
//! program would crash: it learns that only as master. So every node gets one attempt, and then
//! remembers its failure for as long as the service fails on the masters after it. Time alone is no
//! evidence that another attempt would succeed.

use alloc::collections::{BTreeMap, BTreeSet};
use core::time::Duration;

use crate::fitness::{Unfitness, sendable};
use crate::message::PeerState;
use crate::mutant::Rule;
use crate::node_state::NodeState;
use crate::types::{Label, Moment, NodeId};

/// How long a failed run is remembered after the service last failed on any master. The service
/// runner reports two failures within ten minutes, so this leaves the next master time for that.
const FAILED_RUN_REMEMBERED: Duration = Duration::from_secs(30 * 60);

/// The services that failed when this node last ran them (R177).
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct FailedRuns(BTreeMap<Label, FailedRun>);

#[derive(Clone, Hash, Debug)]
struct FailedRun {
    /// The definition that failed.
    digest: Option<Label>,
    /// When the service was last seen failing, here or on the master.
    seen: Moment,
}

impl FailedRuns {
    pub(crate) fn names(&self) -> BTreeSet<Label> {
        sendable(self.0.keys())
    }
}

impl PeerState {
    /// Why the sender is unfit; `None` if it is fit.
    pub(crate) fn unfitness(&self) -> Option<&Unfitness> {
        let reason = self.outlook.as_ref().and_then(|outlook| outlook.unfitness.as_ref());
        (!self.is_healthy).then(|| reason.unwrap_or(&Unfitness::Broken))
    }

    /// The services that fail on the sender, if nothing else is wrong with it.
    pub(crate) fn failing_services(&self) -> Option<&BTreeSet<Label>> {
        if let Unfitness::Failing { services } = self.unfitness()? { Some(services) } else { None }
    }
}

impl NodeState {
    /// The reason that this node sends beside the bit `healthy`, which alone means `Broken`. Peers
    /// cannot see whether an unfit node is able to lead, so one that is not sends no set of
    /// services. Neither does one whose set is too long.
    pub(crate) fn reported_unfitness(&self) -> Option<Unfitness> {
        let is_sent = |unfitness: &&Unfitness| match unfitness {
            Unfitness::Failing { services } => self.is_able() && sendable(services) == *services,
            Unfitness::Starting | Unfitness::Leaving => true,
            Unfitness::Broken => false,
        };
        self.fitness.unfitness.as_ref().filter(is_sent).cloned()
    }

    /// Notes new failed runs, and forgets those of services that work elsewhere or were changed.
    pub(crate) fn watch_failed_runs(&mut self, now: Moment) {
        let services = &self.fitness.services;
        for (name, service) in services.iter().filter(|(_, it)| it.has_failed_run) {
            let run = FailedRun { digest: service.digest.clone(), seen: now };
            self.failed_runs.0.insert(Label::clone(name), run);
        }
        if self.failed_runs.0.is_empty() {
            return;
        }
        let master = self.follows(now).and_then(|master| self.peers.get(&master));
        let on_master = master.and_then(|master| master.presence.failing_services());
        self.failed_runs.0.retain(|name, run| {
            if on_master.is_some_and(|failing| failing.contains(name)) {
                run.seen = now;
            }
            services.get(name).is_some_and(|service| service.digest == run.digest)
                && now.waited_since(run.seen) < FAILED_RUN_REMEMBERED
        });
    }

    /// Whether the unfit `peer` runs every service that this node does (R176).
    pub(crate) fn loses_nothing_to(&self, peer: &PeerState) -> bool {
        peer.failing_services().is_some_and(|theirs| theirs.is_subset(&self.unavailable()))
            && self.keeps(Rule::FewerFailuresLead)
    }

    /// Whether a move from this unfit node to `id` would repair something and break nothing (R176).
    pub(crate) fn gains_by(&self, id: &NodeId) -> bool {
        let (Some(own), Some(peer)) = (&self.fitness.unfitness, self.peers.get(id)) else {
            return false;
        };
        if peer.presence.is_healthy && !matches!(own, Unfitness::Failing { .. }) {
            return true;
        }
        let (theirs, own) = (self.expected_failures(id), self.unavailable());
        let is_comparable = peer.presence.is_healthy || peer.presence.failing_services().is_some();
        let is_strict = theirs != own || !self.keeps(Rule::StrictSubset);
        is_comparable && theirs.is_subset(&own) && is_strict
    }

    /// The services that would fail if `id` took over from this node: those that it reports, and
    /// those whose run has failed both there and here (R177).
    pub(crate) fn expected_failures(&self, id: &NodeId) -> BTreeSet<Label> {
        let Some(peer) = self.peers.get(id) else { return BTreeSet::new() };
        let fails_here = |name: &&Label| {
            self.fitness.services.get(*name).is_some_and(|service| service.has_failed_run)
                && self.keeps(Rule::FailedRunsCount)
        };
        let failed_runs = peer.presence.outlook.iter().flat_map(|outlook| &outlook.failed_runs);
        let failing = peer.presence.failing_services().into_iter().flatten();
        failing.chain(failed_runs.filter(fails_here)).cloned().collect()
    }

    /// The services that do not work here: all of them if the node is unfit as a whole.
    fn unavailable(&self) -> BTreeSet<Label> {
        match &self.fitness.unfitness {
            None => BTreeSet::new(),
            Some(Unfitness::Failing { services }) => services.clone(),
            Some(Unfitness::Starting | Unfitness::Leaving | Unfitness::Broken) => {
                self.fitness.services.keys().cloned().collect()
            }
        }
    }

    /// The key by which `id` is ordered among nodes, best first; `None` if it is fit (R175).
    pub(crate) fn severity_of(&self, id: &NodeId) -> Option<(u8, usize)> {
        let unfitness = if *id == self.me {
            self.fitness.unfitness.as_ref()
        } else {
            self.peers.get(id)?.presence.unfitness()
        };
        if self.keeps(Rule::RankByFitness) { unfitness.map(Unfitness::severity) } else { None }
    }
}

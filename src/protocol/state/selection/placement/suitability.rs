//! What is known against a node as master, and the order of nodes that follows (R175, R177).
//!
//! A follower can observe `health` and its interfaces, but not whether a program would crash: it
//! learns that only as master. So a probe is true now, and rules the node out. A failed run is
//! history: it keeps working services away from the node, and only delays one that is down.

use alloc::collections::BTreeSet;

use super::outages::Workload;
use crate::data::fitness::{Doubt, Suitability, Unfitness};

/// How much speaks against a node. The fields are compared in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Severity {
    unfitness: Option<UnfitnessRank>,
    has_failed_run: bool,
    pub(super) doubt: Option<Doubt>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum UnfitnessRank {
    Failing { by_probes: usize, in_all: usize },
    Starting,
    Broken,
    Leaving,
}

impl Suitability {
    /// Whether nothing is known against the node, as a failback demands (R41).
    pub(crate) fn is_beyond_doubt(&self) -> bool {
        self.unfitness.is_none() && self.failed_runs.is_empty() && self.doubt.is_none()
    }

    /// Whether the node is ready for one service. A node with a lesser doubt says itself which
    /// services that concerns.
    pub fn would_run(&self, service: &str) -> bool {
        !self.cannot_run(&Workload::Service(service.into()))
            && !self.failed_runs.contains(service)
            && !self.has_given_up()
    }

    /// The `backup` steps of all nodes stop when the master is lost, so they decide no order. Neither
    /// does a stopped service.
    pub(super) fn severity(&self) -> Severity {
        let unfitness = self.unfitness.as_ref().map(|unfitness| match unfitness {
            Unfitness::Failing { services } => UnfitnessRank::Failing {
                by_probes: services.difference(&self.failed_runs).count(),
                in_all: services.len(),
            },
            Unfitness::Starting => UnfitnessRank::Starting,
            Unfitness::Broken => UnfitnessRank::Broken,
            Unfitness::Leaving => UnfitnessRank::Leaving,
        });
        Severity {
            unfitness,
            // A node of 0.10 calls itself fit again some time after a failed run.
            has_failed_run: self.unfitness.is_none() && !self.failed_runs.is_empty(),
            doubt: self.doubt.filter(|it| *it > Doubt::AwaitsBackup),
        }
    }

    /// The services that its probes rule out; `None` if the node is unfit as a whole.
    pub(crate) fn ruled_out(&self) -> Option<BTreeSet<Workload>> {
        match &self.unfitness {
            None => Some(BTreeSet::new()),
            Some(Unfitness::Failing { services }) => {
                let names = services.difference(&self.failed_runs);
                Some(names.cloned().map(Workload::Service).collect())
            }
            Some(Unfitness::Starting | Unfitness::Leaving | Unfitness::Broken) => None,
        }
    }

    /// Whether something that is true now keeps `workload` from working there.
    pub(super) fn cannot_run(&self, workload: &Workload) -> bool {
        match (&self.unfitness, workload) {
            (None, _) | (Some(Unfitness::Failing { .. }), Workload::Programs) => false,
            (Some(Unfitness::Failing { services }), Workload::Service(name)) => {
                services.contains(name) && !self.failed_runs.contains(name)
            }
            (Some(_), _) => true,
        }
    }

    /// What failed when the node last ran it.
    pub(super) fn past_failures(&self) -> BTreeSet<Workload> {
        let mut failures: BTreeSet<_> =
            self.failed_runs.iter().cloned().map(Workload::Service).collect();
        if self.has_given_up() {
            failures.insert(Workload::Programs);
        }
        failures
    }

    pub(crate) fn has_given_up(&self) -> bool {
        self.doubt == Some(Doubt::GaveUp)
    }
}

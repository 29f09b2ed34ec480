//! Whether a service failed on this node for a cause that all nodes shared (R177).
//!
//! A share that is away, or a release that crashes, makes the service fail on one node after the
//! other. If it has failed on the master after it failed here, and has then worked there for a minute,
//! the cause was not this node. The service runner records that verdict with the failure.
//!
//! Only this node's first failure in an outage counts. The nodes take turns in a long outage, and
//! the verdict must not depend on whose turn is next when the cause ends.
//!
//! The verdict is a guess, which a failback tests. If the service then fails here again, that failure
//! is not excused, so the failback is not repeated.

use alloc::collections::{BTreeMap, BTreeSet};

use super::outages::{RECOVERED_AFTER, Workload};
use crate::data::fitness::Doubt;
use crate::data::outlook::OutageReport;
use crate::data::types::{Label, Moment, NodeId};
use crate::state::node_state::NodeState;

#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct SharedFailures {
    evidence: BTreeMap<Label, Evidence>,
    /// The services whose last failure on this node was shared.
    pub(crate) verdicts: BTreeSet<Label>,
}

/// What this node has seen of one service.
#[derive(Clone, Hash, Debug)]
enum Evidence {
    /// This node took over the working service in spite of a shared failure, and the runner reported
    /// that failure until this time.
    Excused(Moment),
    /// The service has failed in such a term.
    Disproved,
    /// The service has failed on this node in its present outage.
    FailedHere {
        /// The masters on which it has failed since the first of those failures.
        failed_afterwards: BTreeSet<NodeId>,
        /// When it was last not known to work.
        last_doubt: Moment,
    },
}

impl Evidence {
    fn failed_here(now: Moment) -> Self {
        Self::FailedHere { failed_afterwards: BTreeSet::new(), last_doubt: now }
    }
}

impl SharedFailures {
    /// No master acts, so this time does not show that a service works.
    pub(super) fn note_uncertainty(&mut self, now: Moment) {
        for evidence in self.evidence.values_mut() {
            if let Evidence::FailedHere { last_doubt, .. } = evidence {
                *last_doubt = now;
            }
        }
    }
}

impl NodeState {
    /// Takes the `report` of the acting `master`, on which `down` does not work.
    pub(super) fn watch_shared_failures(
        &mut self,
        master: &NodeId,
        report: &OutageReport,
        down: &BTreeSet<Workload>,
        now: Moment,
    ) {
        if *master == self.me {
            self.watch_own_services(down, now);
        } else {
            self.assume_forgotten_failures(down, now);
            self.watch_services_of(master, report, down, now);
        }
    }

    fn watch_own_services(&mut self, down: &BTreeSet<Workload>, now: Moment) {
        let history = &self.placement.history;
        let has_outage = |name: &Label| history.outage(&Workload::Service(name.clone())).is_some();
        let SharedFailures { evidence, verdicts } = &mut self.placement.shared_failures;
        verdicts.clear();
        evidence.retain(|name, evidence| match evidence {
            Evidence::Excused(at) => now.waited_since(*at) < RECOVERED_AFTER,
            Evidence::Disproved | Evidence::FailedHere { .. } => has_outage(name),
        });

        for (name, service) in &self.fitness.services {
            if service.is_failure_shared && !has_outage(name) {
                evidence.insert(name.clone(), Evidence::Excused(now));
            }
        }

        for name in down.iter().filter_map(Workload::service) {
            let known = evidence.entry(name.clone()).or_insert_with(|| Evidence::failed_here(now));
            match known {
                Evidence::Excused(_) | Evidence::Disproved => *known = Evidence::Disproved,
                Evidence::FailedHere { last_doubt, .. } => *last_doubt = now,
            }
        }
    }

    /// A node that has restarted during an outage does not know whether it was tried in it.
    fn assume_forgotten_failures(&mut self, down: &BTreeSet<Workload>, now: Moment) {
        let uptime = self.age(now);
        for workload in down {
            let outage = self.placement.history.outage(workload);
            if let Some(name) = workload.service()
                && outage.is_some_and(|outage| outage.age_at(now) > uptime)
            {
                let evidence = &mut self.placement.shared_failures.evidence;
                evidence.entry(name.clone()).or_insert_with(|| Evidence::failed_here(now));
            }
        }
    }

    fn watch_services_of(
        &mut self,
        master: &NodeId,
        report: &OutageReport,
        down: &BTreeSet<Workload>,
        now: Moment,
    ) {
        if self.placement.shared_failures.evidence.is_empty() {
            return;
        }
        let is_comparable = self.fails_like_this_node(master, report);
        let services = &self.fitness.services;
        let SharedFailures { evidence, verdicts } = &mut self.placement.shared_failures;

        evidence.retain(|name, evidence| {
            let Evidence::FailedHere { failed_afterwards, last_doubt } = evidence else {
                return false;
            };
            let is_down = down.contains(&Workload::Service(name.clone()));
            if is_down && is_comparable {
                failed_afterwards.insert(master.clone());
            }
            let is_stopped = services.get(name).is_some_and(|it| it.is_stopped);
            if is_down || is_stopped || report.is_waiting || report.starting.contains(name) {
                *last_doubt = now;
            }

            let has_recovered = now.waited_since(*last_doubt) >= RECOVERED_AFTER;
            if has_recovered && failed_afterwards.contains(master) {
                verdicts.insert(name.clone());
            }
            !has_recovered
        });
    }

    /// Whether a failure on `master` may have the same cause as one here. It has another cause if that
    /// node is shutting down or broken, if the files differ, or if a service there is still starting.
    fn fails_like_this_node(&self, master: &NodeId, report: &OutageReport) -> bool {
        let theirs = self.suitability(master);
        let is_outdated = theirs.doubt == Some(Doubt::Outdated)
            || self.fitness.services.values().any(|it| it.is_outdated);
        theirs.ruled_out().is_some()
            && !is_outdated
            && !report.is_waiting
            && report.starting.is_empty()
    }
}

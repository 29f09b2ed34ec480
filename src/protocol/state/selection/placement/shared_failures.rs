//! Detects that a service failed on this node for a cause that affected all nodes (R177). Such a
//! failure is called *shared*, and does not count against this node.
//!
//! An unavailable network share, or a software version that crashes, makes a service fail on one
//! node after another. Suppose that the service fails on this node, then fails on a later master,
//! and then works on that master for a minute. The failure on this node is then judged to be
//! shared. The service runner records this verdict with the failure.
//!
//! In a long outage the nodes take turns as master, so the service may fail on this node several
//! times. The other master's failure only has to come after the *first* of these. That master need
//! not be the one on which the service recovers, if the latter has failed earlier in the outage.
//! Otherwise the verdict would depend on which node happens to be master when the cause goes away.
//!
//! The verdict is only a guess, because an operator may have repaired the master alone. It allows
//! mastership to move back to this node, but a master whose service is down prefers a node without a
//! failure. If the service fails here again, the new failure is not treated as shared, which
//! prevents a second failback.

use alloc::collections::{BTreeMap, BTreeSet};

use super::outages::{RECOVERED_AFTER, Workload};
use crate::data::fitness::Doubt;
use crate::data::outlook::OutageReport;
use crate::data::types::{Label, Moment, NodeId};
use crate::state::node_state::NodeState;

/// Tracks whether each service failure on this node was specific to the node, or had a cause that
/// affected all nodes.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct SharedFailures {
    evidence: BTreeMap<Label, Evidence>,
    /// The services whose last failure on this node is judged to have had a cause that affected all
    /// nodes.
    pub(crate) verdicts: BTreeSet<Label>,
}

/// What this node has observed about the failures of one service. A failure is *shared* if its
/// cause affected all nodes. In the table, "none" means that no evidence is stored.
///
/// | state | event | next state |
/// |---|---|---|
/// | none | the service is down on this node | `FailedHere` |
/// | `FailedHere` | the service fails and recovers on another master | none; judged shared |
/// | none | this node is master, and its last failure was judged shared | `Excused` |
/// | `Excused` | the service is down on this node | `Disproved` |
#[derive(Clone, Hash, Debug)]
enum Evidence {
    /// The service failed on this node earlier, but the cause seemed to affect all nodes. This node
    /// was therefore allowed to become master again.
    ///
    /// The value is when the service runner last reported that failure. The entry expires
    /// `RECOVERED_AFTER` later.
    Excused(Moment),
    /// The service has failed on this node again, after its earlier failure was blamed on a cause
    /// that affected all nodes (`Excused`). So the cause is specific to this node after all.
    Disproved,
    /// The service has failed on this node during the current outage.
    FailedHere {
        /// The other masters on which the service has failed too. If it recovers on one of them,
        /// the fault was shared, and this node's failure is excused. The first of them failed after
        /// this node did, and the others at any time in the outage.
        other_masters: BTreeSet<NodeId>,
        /// The last time at which the service was down, or its state was unknown.
        last_doubt: Moment,
    },
}

impl Evidence {
    fn failed_here(now: Moment) -> Self {
        Self::FailedHere { other_masters: BTreeSet::new(), last_doubt: now }
    }
}

impl SharedFailures {
    /// Restarts the timers that measure how long each failed service has been working again. Called
    /// while there is no active master, because no service can be seen to work during that time.
    pub(super) fn note_uncertainty(&mut self, now: Moment) {
        for evidence in self.evidence.values_mut() {
            if let Evidence::FailedHere { last_doubt, .. } = evidence {
                *last_doubt = now;
            }
        }
    }
}

impl NodeState {
    /// Updates the evidence from the `report` of the active `master`. `down` holds the workloads
    /// that are down there.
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

    /// Updates the evidence on whether service failures are specific to this node, while this node
    /// is the master.
    fn watch_own_services(&mut self, down: &BTreeSet<Workload>, now: Moment) {
        let history = &self.placement.history;
        let has_outage = |name: &Label| history.outage(&Workload::Service(name.clone())).is_some();
        let SharedFailures { evidence, verdicts } = &mut self.placement.shared_failures;

        // `verdicts` lists the failures on this node that had a cluster-wide cause. It applies only
        // while another node is master, so clear it. Also drop expired evidence.
        verdicts.clear();
        evidence.retain(|name, evidence| match evidence {
            Evidence::Excused(at) => now.waited_since(*at) < RECOVERED_AFTER,
            Evidence::Disproved | Evidence::FailedHere { .. } => has_outage(name),
        });

        // Mark a service as `Excused` if it works again, and its earlier failure on this node was
        // blamed on a cause that affected all nodes.
        for (name, service) in &self.fitness.services {
            if service.is_failure_shared && !has_outage(name) {
                evidence.insert(name.clone(), Evidence::Excused(now));
            }
        }

        // Record the services that are down. If a service is `Excused`, its earlier failure here
        // was blamed on a cause that affected all nodes. A new failure here disproves that
        // explanation.
        for name in down.iter().filter_map(Workload::service) {
            let observed =
                evidence.entry(name.clone()).or_insert_with(|| Evidence::failed_here(now));
            match observed {
                Evidence::Excused(_) | Evidence::Disproved => *observed = Evidence::Disproved,
                Evidence::FailedHere { last_doubt, .. } => *last_doubt = now,
            }
        }
    }

    /// Handles the services in `down` whose outage began before this node last restarted. This node
    /// may have been master earlier in that outage, and have forgotten its own failure in the
    /// restart. It therefore assumes that those services have failed here too.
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

    /// Updates the evidence while another node is the master. A service's failure on this node is
    /// blamed on a cluster-wide cause once the service has failed on `master` too, and has then
    /// recovered there.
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
        let history = &self.placement.history;
        let SharedFailures { evidence, verdicts } = &mut self.placement.shared_failures;

        // Another node is master, so keep only the `FailedHere` evidence. The other kinds,
        // `Excused` and `Disproved`, apply only while this node is master.
        evidence.retain(|_, observed| matches!(observed, Evidence::FailedHere { .. }));

        let mut recovered = BTreeSet::new();
        for (name, observed) in evidence.iter_mut() {
            let Evidence::FailedHere { other_masters, last_doubt } = observed else { continue };
            let workload = Workload::Service(name.clone());
            let is_down = down.contains(&workload);
            let has_failed_earlier =
                !other_masters.is_empty() && history.has_unrepaired_failure(master, &workload);
            if (is_down || has_failed_earlier) && is_comparable {
                other_masters.insert(master.clone());
            }

            // `last_doubt` is the last time at which the service was not known to work on the
            // master. Its recovery is timed from there.
            let is_stopped = services.get(name).is_some_and(|it| it.is_stopped);
            let is_starting = report.is_waiting || report.starting.contains(name);
            if is_down || is_stopped || is_starting {
                *last_doubt = now;
            }

            if now.waited_since(*last_doubt) >= RECOVERED_AFTER {
                if other_masters.contains(master) {
                    verdicts.insert(name.clone());
                }
                recovered.insert(name.clone());
            }
        }

        evidence.retain(|name, _| !recovered.contains(name));
    }

    /// Returns whether a failure on `master` may have the same cause as a failure on this node.
    ///
    /// The cause is assumed to differ if `master` is shutting down or broken, if either node has an
    /// outdated service file, or if a service on `master` is still starting.
    fn fails_like_this_node(&self, master: &NodeId, report: &OutageReport) -> bool {
        let suitability = self.suitability(master);
        let is_outdated = suitability.doubt == Some(Doubt::Outdated)
            || self.fitness.services.values().any(|it| it.is_outdated);
        let is_unfit_as_a_whole = suitability.ruled_out().is_none();

        !is_unfit_as_a_whole && !is_outdated && !report.is_waiting && report.starting.is_empty()
    }
}

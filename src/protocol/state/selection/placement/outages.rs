//! The outages that a node has seen, and on which masters (R200).
//!
//! The master reports what is down in every heartbeat, and each node keeps its own history, by its
//! own clocks. A node that has restarted learns from the master how old an outage is, and which
//! nodes have had their second chance. It does not learn which other nodes were tried. That can cost
//! one more try of each.

use alloc::collections::{BTreeMap, BTreeSet};
use core::time::Duration;

use crate::data::fitness::Suitability;
use crate::data::types::{Label, Moment, NodeId};

/// The room in a heartbeat for the names of the services that are down or starting.
pub const DOWN_NAMES_BYTES_MAX: usize = 256;
/// How long a service has to work for its outage to end.
pub(crate) const RECOVERED_AFTER: Duration = Duration::from_secs(60);
/// A hook or a program that keeps failing shows that within this time: its longest pause, and a run.
pub(super) const PROGRAMS_FAIL_WITHIN: Duration = Duration::from_secs(75);
/// A probe that still fails this long after a mastership did not fail because of the traffic.
const AFTERMATH: Duration = Duration::from_secs(120);

/// Something that can be down on a master.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Workload {
    Service(Label),
    /// The hooks, and the programs of `quorate run`.
    Programs,
    /// The node as a whole, as by the `health` of node.yaml.
    Node,
}

#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct OutageHistory {
    open: BTreeMap<Workload, Outage>,
    failures: BTreeMap<NodeId, BTreeMap<Workload, Failure>>,
    /// When something was last down on each master. `failures` also has the handovers that came to
    /// nothing.
    seen_failing: BTreeMap<NodeId, Moment>,
    /// When each node was last master during an outage.
    seen_leading: BTreeMap<NodeId, Moment>,
}

#[derive(Clone, Hash, Debug)]
pub(crate) struct Outage {
    /// When this node first saw it, and how old it was then.
    pub(crate) began: Moment,
    unseen: Duration,
    /// The last master on which the workload was down, and since when.
    master: NodeId,
    pub(crate) on_master_since: Moment,
    /// When the workload was last not known to work.
    last_doubt: Moment,
    /// The nodes whose failures were forgotten after a restart or a new service file.
    second_chances: BTreeSet<NodeId>,
}

/// The last time that a workload was down on a master.
#[derive(Clone, Copy, Hash, Debug)]
struct Failure {
    at: Moment,
    /// Whether the node has gone on reporting it as a follower. The end of that report is a repair.
    is_lasting: bool,
}

impl OutageHistory {
    pub(crate) fn has_outage(&self) -> bool {
        !self.open.is_empty()
    }

    pub(crate) fn outage(&self, workload: &Workload) -> Option<&Outage> {
        self.open.get(workload)
    }

    pub(crate) fn failure(&self, node: &NodeId, workload: &Workload) -> Option<Moment> {
        Some(self.failures.get(node)?.get(workload)?.at)
    }

    pub(crate) fn failed_since(
        &self,
        node: &NodeId,
        since: Moment,
    ) -> impl Iterator<Item = &Workload> {
        let failures = self.failures.get(node).into_iter().flatten();
        failures
            .filter(move |(_, it)| it.at.has_surely_reached(since))
            .map(|(workload, _)| workload)
    }

    pub(crate) fn was_seen_failing(&self, node: &NodeId, since: Moment) -> bool {
        self.seen_failing.get(node).is_some_and(|at| at.has_surely_reached(since))
    }

    pub(crate) fn last_failure_on(&self, node: &NodeId) -> Option<Moment> {
        self.failures.get(node)?.values().map(|it| it.at).reduce(Moment::latest)
    }

    /// When any node other than `master` last led or was tried.
    pub(crate) fn last_move(&self, master: &NodeId) -> Option<Moment> {
        let others = self.failures.keys().filter(|node| *node != master);
        let tries = others.filter_map(|node| self.last_failure_on(node));
        let predecessors = self.seen_leading.iter().filter(|(node, _)| *node != master);
        tries.chain(predecessors.map(|(_, at)| *at)).reduce(Moment::latest)
    }

    /// `down` does not work on `master`, and everything else does.
    pub(crate) fn note_master(&mut self, master: &NodeId, down: &BTreeSet<Workload>, now: Moment) {
        for workload in down {
            let outage = self.open.entry(workload.clone()).or_insert_with(|| Outage {
                began: now,
                unseen: Duration::ZERO,
                master: master.clone(),
                on_master_since: now,
                last_doubt: now,
                second_chances: BTreeSet::new(),
            });
            if outage.master != *master {
                outage.master = master.clone();
                outage.on_master_since = now;
            }
            outage.last_doubt = now;
            self.seen_failing.insert(master.clone(), now);
        }
        self.note_try(master, down, now);
        self.open.retain(|workload, outage| {
            now.waited_since(outage.last_doubt) < workload.recovered_after()
        });
        if self.has_outage() {
            self.seen_leading.insert(master.clone(), now);
        }
    }

    /// It is not known what works, so this time ends no outage.
    pub(crate) fn note_uncertainty(&mut self, now: Moment) {
        for outage in self.open.values_mut() {
            outage.last_doubt = now;
        }
    }

    /// It is not known yet whether these services work, so this time does not end their outages.
    pub(crate) fn note_starts(&mut self, services: &BTreeSet<Label>, now: Moment) {
        for service in services {
            if let Some(outage) = self.open.get_mut(&Workload::Service(service.clone())) {
                outage.last_doubt = now;
            }
        }
    }

    pub(crate) fn least_age(&self, down: &BTreeSet<Workload>, now: Moment) -> Duration {
        let ages = down.iter().map(|workload| match self.outage(workload) {
            Some(outage) => outage.age_at(now),
            None => Duration::ZERO,
        });
        ages.min().unwrap_or_default()
    }

    /// The outages of `down` have lasted for at least `age`. Without this, two nodes that fence each
    /// other at every move would never wait longer.
    pub(crate) fn adopt_age(&mut self, down: &BTreeSet<Workload>, age: Duration, now: Moment) {
        for (_, outage) in self.open.iter_mut().filter(|(workload, _)| down.contains(workload)) {
            outage.unseen = outage.unseen.max(age.saturating_sub(now.waited_since(outage.began)));
        }
    }

    /// Counts `node` as tried for these workloads.
    pub(crate) fn note_try(&mut self, node: &NodeId, down: &BTreeSet<Workload>, now: Moment) {
        for workload in down {
            let failures = self.failures.entry(node.clone()).or_default();
            failures.insert(workload.clone(), Failure { at: now, is_lasting: false });
        }
    }

    /// Forgets the failures that the follower `node` shows to be repaired.
    pub(crate) fn note_follower(&mut self, node: &NodeId, suitability: &Suitability, now: Moment) {
        let Some(failures) = self.failures.get_mut(node) else { return };
        let past_failures = suitability.past_failures();
        failures.retain(|workload, failure| {
            if past_failures.contains(workload) {
                failure.is_lasting = true;
            } else if suitability.cannot_run(workload) {
                failure.is_lasting |= now.waited_since(failure.at) >= AFTERMATH;
            } else if failure.is_lasting {
                return false;
            }
            true
        });
    }

    /// The follower `node` restarted or got another service file at `renewed`. If that may have
    /// repaired one of `down`, its failures are forgotten.
    ///
    /// A node gets this second chance once in an outage, because a move may itself cause the restart,
    /// as a fence does.
    pub(crate) fn note_renewal(
        &mut self,
        node: &NodeId,
        suitability: &Suitability,
        down: &BTreeSet<Workload>,
        renewed: Moment,
    ) {
        let Some(failed) = self.last_failure_on(node) else { return };
        if !renewed.has_surely_reached(failed) {
            return;
        }

        let runnable = down.iter().filter(|workload| !suitability.cannot_run(workload));
        let deserves_chance = runnable.filter_map(|workload| self.outage(workload)).any(|outage| {
            failed.has_surely_reached(outage.began) && !outage.second_chances.contains(node)
        });
        if deserves_chance {
            self.failures.remove(node);
            self.note_second_chance(node, down);
        }
    }

    /// `node` has had its second chance in the outages of `down`.
    pub(crate) fn note_second_chance(&mut self, node: &NodeId, down: &BTreeSet<Workload>) {
        for (_, outage) in self.open.iter_mut().filter(|(workload, _)| down.contains(workload)) {
            outage.second_chances.insert(node.clone());
        }
    }

    /// Whether `node` has had its second chance in every outage of `down`.
    pub(crate) fn had_second_chance(&self, node: &NodeId, down: &BTreeSet<Workload>) -> bool {
        let had_chance = |outage: &Outage| outage.second_chances.contains(node);
        !down.is_empty() && down.iter().all(|it| self.outage(it).is_some_and(had_chance))
    }

    /// Keeps only what orders the nodes in the next outage: the last failure of each of `voters`.
    pub(crate) fn prune(&mut self, voters: &[NodeId]) {
        self.seen_failing.clear();
        self.seen_leading.clear();
        self.failures.retain(|node, _| voters.contains(node));
        for failures in self.failures.values_mut() {
            let last = failures.values().map(|it| it.at).reduce(Moment::latest);
            failures.retain(|_, failure| Some(failure.at) == last);
        }
    }
}

impl Outage {
    pub(super) fn age_at(&self, moment: Moment) -> Duration {
        moment.waited_since(self.began).saturating_add(self.unseen)
    }
}

impl Workload {
    pub(super) fn service(&self) -> Option<&Label> {
        match self {
            Self::Service(name) => Some(name),
            Self::Programs | Self::Node => None,
        }
    }

    fn recovered_after(&self) -> Duration {
        match self {
            Self::Service(_) | Self::Node => RECOVERED_AFTER,
            Self::Programs => PROGRAMS_FAIL_WITHIN + RECOVERED_AFTER,
        }
    }
}

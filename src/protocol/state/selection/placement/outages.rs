//! The history of outages that this node has seen, and of the masters on which they occurred
//! (R200).
//!
//! The master reports what is down in every heartbeat. Each node keeps its own history, measured by
//! its own clocks. A node that has failed gets one "second chance" per outage: its failures are
//! forgotten when it restarts or receives a new service file.
//!
//! The history is lost in a restart. The node then learns from the master how old an outage is, and
//! which nodes have had their second chance. It does not learn which other nodes were tried, so
//! each of them may be tried once more than necessary.

use alloc::collections::{BTreeMap, BTreeSet};
use core::time::Duration;

use crate::data::fitness::Suitability;
use crate::data::outlook::NextStep;
use crate::data::types::{Label, Moment, NodeId};

/// The maximum number of bytes in a heartbeat for the names of the services that are down or
/// starting.
pub const DOWN_NAMES_BYTES_MAX: usize = 256;
/// How long a service has to work for its outage to end.
pub(crate) const RECOVERED_AFTER: Duration = Duration::from_mins(1);
/// The longest expected time between two failures of a hook or program that keeps failing. It
/// covers the longest pause between retries, plus one run.
pub(super) const PROGRAMS_FAIL_WITHIN: Duration = Duration::from_secs(75);
/// How long a probe may keep failing on a former master merely because of the load that the node
/// had as master. A probe that fails for longer indicates a fault of the node itself.
const AFTERMATH: Duration = Duration::from_mins(2);

/// Something that can be down on a master.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Workload {
    Service(Label),
    /// The hooks, and the programs of `quorate run`.
    Programs,
    /// The node as a whole, as checked by the `health` command in node.yaml, for example.
    Node,
}

/// The ongoing outages, and the failures that this node has seen on each master.
///
/// | field | entries are added by | entries are removed by |
/// |---|---|---|
/// | `open` | `note_master`, when a workload is down | `close_recovered`, when it has worked for long enough since `last_doubt` |
/// | `failures` | `note_try`, for the master or an intended successor | `note_follower` (repaired), `give_second_chance`, `prune` (all but each voter's last) |
/// | `seen_failing`, `seen_leading` | `note_master` | `prune`, when no outage is left |
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct OutageHistory {
    /// The ongoing outages.
    open: BTreeMap<Workload, Outage>,
    /// When each workload last failed on each node. A handover that did not complete is also
    /// recorded as a failure on the intended successor.
    failures: BTreeMap<NodeId, BTreeMap<Workload, Failure>>,
    /// When a workload was last seen down on each node while that node was master. Unlike
    /// `failures`, this excludes handovers that did not complete.
    seen_failing: BTreeMap<NodeId, Moment>,
    /// When each node was last master during an outage.
    seen_leading: BTreeMap<NodeId, Moment>,
    /// When mastership last depended on the result of a start: a service that had failed on the
    /// master was starting there, or a move was waiting for a start.
    awaited_start_at: Option<Moment>,
}

/// An ongoing outage of one workload.
#[derive(Clone, Hash, Debug)]
pub(crate) struct Outage {
    /// When this node first saw the outage.
    pub(crate) began: Moment,
    /// How long the outage had already lasted when this node first saw it.
    unseen: Duration,
    /// The last master on which the workload was down.
    master: NodeId,
    /// When the workload was first seen down on `master`.
    pub(crate) on_master_since: Moment,
    /// The last time at which the workload was down (`note_master`), starting (`note_starts`) or in
    /// an unknown state (`note_uncertainty`). Its recovery is timed from here.
    last_doubt: Moment,
    /// The nodes that have used their one second chance in this outage: their failures were
    /// forgotten after a restart or a new service file.
    second_chances: BTreeSet<NodeId>,
}

/// The most recent failure of one workload on one node.
#[derive(Clone, Copy, Hash, Debug)]
struct Failure {
    at: Moment,
    /// Whether the node still reported the failure as a follower. If so, the load on a master was
    /// not the cause, and the failure counts as repaired once the node stops reporting it.
    is_lasting: bool,
}

impl OutageHistory {
    pub(crate) fn has_outage(&self) -> bool {
        !self.open.is_empty()
    }

    pub(crate) fn outage(&self, workload: &Workload) -> Option<&Outage> {
        self.open.get(workload)
    }

    /// Returns when `workload` last failed on `node`.
    pub(crate) fn failure(&self, node: &NodeId, workload: &Workload) -> Option<Moment> {
        Some(self.failures.get(node)?.get(workload)?.at)
    }

    /// Returns whether `workload` has failed on `node` in its ongoing outage, and `node` has kept
    /// reporting that failure as a follower, without any sign of a repair.
    pub(crate) fn has_unrepaired_failure(&self, node: &NodeId, workload: &Workload) -> bool {
        let Some(outage) = self.outage(workload) else { return false };
        let failure = self.failures.get(node).and_then(|failures| failures.get(workload));
        failure.is_some_and(|it| it.is_lasting && it.at.has_surely_reached(outage.began))
    }

    /// Returns the workloads whose last failure on `node` was at or after `since`.
    pub(crate) fn failed_since(
        &self,
        node: &NodeId,
        since: Moment,
    ) -> impl Iterator<Item = &Workload> {
        let failures = self.failures.get(node).into_iter().flatten();
        failures
            .filter(move |(_, failure)| failure.at.has_surely_reached(since))
            .map(|(workload, _)| workload)
    }

    /// Returns whether a workload was seen down on `node`, as master, at or after `since`.
    pub(crate) fn was_seen_failing(&self, node: &NodeId, since: Moment) -> bool {
        self.seen_failing.get(node).is_some_and(|at| at.has_surely_reached(since))
    }

    /// Returns when any workload last failed on `node`.
    pub(crate) fn last_failure_on(&self, node: &NodeId) -> Option<Moment> {
        self.failures.get(node)?.values().map(|it| it.at).reduce(Moment::latest)
    }

    /// Returns when mastership last moved during an outage, counting failed attempts too. This is
    /// the last time at which any node other than `master` was seen as master, or was the target of
    /// a handover.
    pub(crate) fn last_move(&self, master: &NodeId) -> Option<Moment> {
        let others = self.failures.keys().filter(|node| *node != master);
        let tries = others.filter_map(|node| self.last_failure_on(node));
        let predecessors = self.seen_leading.iter().filter(|(node, _)| *node != master);
        tries.chain(predecessors.map(|(_, at)| *at)).reduce(Moment::latest)
    }

    /// Records that the workloads in `down` are down on `master`, and that all other workloads
    /// work.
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

        if self.has_outage() {
            self.seen_leading.insert(master.clone(), now);
        }
    }

    /// Closes the outages of the workloads that have worked for long enough on `master`. The
    /// arguments describe what is down and starting there, and what the master plans to do next.
    ///
    /// A service may need more than a minute to fail. Suppose that two such services are broken,
    /// each on another node. If each outage ended while the other service was failing, no outage
    /// would grow old, and the moves would never become rarer. So the outages stay open until it is
    /// known whether `master` keeps its role.
    ///
    /// This matters only if mastership moves in that time. A workload that has recovered and then
    /// fails on the same master always begins a new outage.
    pub(crate) fn close_recovered(
        &mut self,
        master: &NodeId,
        down: &BTreeSet<Workload>,
        starting: &BTreeSet<Label>,
        next_step: Option<&NextStep>,
        now: Moment,
    ) {
        let has_failed_here =
            |name: &Label| self.failure(master, &Workload::Service(name.clone())).is_some();
        let awaits_start = starting.iter().any(has_failed_here)
            || matches!(next_step, Some(NextStep::TryAfterStart { .. }));
        if awaits_start {
            self.awaited_start_at = Some(now);
        }

        // After a failed start, the master needs a while to decide on a move.
        let has_start_just_failed = !down.is_empty()
            && self.awaited_start_at.is_some_and(|at| now.waited_since(at) < RECOVERED_AFTER);
        let is_undecided = awaits_start || has_start_just_failed;

        self.open.retain(|workload, outage| {
            let has_recovered = now.waited_since(outage.last_doubt) >= workload.recovered_after();
            !has_recovered || (is_undecided && !down.contains(workload))
        });
    }

    /// Restarts the recovery timer of every ongoing outage. That timer measures how long the
    /// workload has been working again. Called while it is unknown which workloads work.
    pub(crate) fn note_uncertainty(&mut self, now: Moment) {
        for outage in self.open.values_mut() {
            outage.last_doubt = now;
        }
    }

    /// Restarts the timers that measure how long each of `services` has been working. These
    /// services are still starting, so they are not known to work yet.
    pub(crate) fn note_starts(&mut self, services: &BTreeSet<Label>, now: Moment) {
        for service in services {
            if let Some(outage) = self.open.get_mut(&Workload::Service(service.clone())) {
                outage.last_doubt = now;
            }
        }
    }

    /// Returns the age of the youngest outage among the workloads in `down`.
    pub(crate) fn least_age(&self, down: &BTreeSet<Workload>, now: Moment) -> Duration {
        let ages = down.iter().map(|workload| match self.outage(workload) {
            Some(outage) => outage.age_at(now),
            None => Duration::ZERO,
        });
        ages.min().unwrap_or_default()
    }

    /// Raises the recorded age of each outage in `down` to at least `age`, the age that the master
    /// has reported.
    ///
    /// The wait between moves grows with the age of the outage, but a node forgets the age when it
    /// reboots. If two nodes reboot each other by fencing at every move, only the master's report
    /// keeps the wait growing.
    pub(crate) fn adopt_age(&mut self, down: &BTreeSet<Workload>, age: Duration, now: Moment) {
        for (_, outage) in self.open.iter_mut().filter(|(workload, _)| down.contains(workload)) {
            let seen = now.waited_since(outage.began);
            outage.unseen = outage.unseen.max(age.saturating_sub(seen));
        }
    }

    /// Records that `node` was tried, without success, for the workloads in `down`.
    pub(crate) fn note_try(&mut self, node: &NodeId, down: &BTreeSet<Workload>, now: Moment) {
        for workload in down {
            let failures = self.failures.entry(node.clone()).or_default();
            failures.insert(workload.clone(), Failure { at: now, is_lasting: false });
        }
    }

    /// Forgets those failures of the follower `node` that have been repaired, judging by its latest
    /// report.
    ///
    /// A probe may fail only under a master's traffic. So a failure that vanishes as soon as
    /// mastership moves away may not be repaired at all. It counts as repaired only if the node
    /// first kept reporting it as a follower, and then stopped.
    pub(crate) fn note_follower(&mut self, node: &NodeId, suitability: &Suitability, now: Moment) {
        let Some(failures) = self.failures.get_mut(node) else { return };
        let past_failures = suitability.past_failures();

        failures.retain(|workload, failure| {
            let has_failed_run = past_failures.contains(workload);
            let has_failing_probe = suitability.cannot_run(workload);

            if has_failed_run {
                failure.is_lasting = true;
            } else if has_failing_probe {
                failure.is_lasting |= now.waited_since(failure.at) >= AFTERMATH;
            }

            let is_repaired = failure.is_lasting && !has_failed_run && !has_failing_probe;
            !is_repaired
        });
    }

    /// Handles a follower `node` that restarted or received a new service file at the time
    /// `renewed`. If this may have repaired a workload in `down`, the node's failures are
    /// forgotten.
    ///
    /// A node gets this second chance only once per outage, because a move can itself cause a
    /// restart, for example through fencing. It gets none if a workload that works on the master has
    /// failed there, because the try would probably break that workload.
    pub(crate) fn note_renewal(
        &mut self,
        node: &NodeId,
        suitability: &Suitability,
        down: &BTreeSet<Workload>,
        renewed: Moment,
    ) {
        if !suitability.past_failures().is_subset(down) {
            return;
        }

        // The restart or new service file (at `renewed`) can have repaired the node only if it came
        // after the node's last failure.
        let Some(failed) = self.last_failure_on(node) else { return };
        if !renewed.has_surely_reached(failed) {
            return;
        }

        // Give the node a second chance by forgetting its failures, if some workload in `down`
        // meets all of these conditions:
        // - The node is able to run the workload.
        // - The node's last failure was during the workload's current outage.
        // - The node has not had a second chance in that outage yet.
        let runnable = down.iter().filter(|workload| !suitability.cannot_run(workload));
        let deserves_chance = runnable.filter_map(|workload| self.outage(workload)).any(|outage| {
            failed.has_surely_reached(outage.began) && !outage.second_chances.contains(node)
        });
        if deserves_chance {
            self.give_second_chance(node, down);
        }
    }

    /// Adopts the master's report that `node` has got its second chance. The report can arrive
    /// before this node has seen the restart, and must not use up the chance without granting it.
    pub(crate) fn adopt_second_chance(&mut self, node: &NodeId, down: &BTreeSet<Workload>) {
        if !down.is_empty() && !self.had_second_chance(node, down) {
            self.give_second_chance(node, down);
        }
    }

    /// Forgets the failures of `node`, and records that as its second chance in the outages of the
    /// workloads in `down`.
    fn give_second_chance(&mut self, node: &NodeId, down: &BTreeSet<Workload>) {
        self.failures.remove(node);
        for (_, outage) in self.open.iter_mut().filter(|(workload, _)| down.contains(workload)) {
            outage.second_chances.insert(node.clone());
        }
    }

    /// Returns whether `node` has used its second chance (one extra try after a restart or a new
    /// service file) in the outage of every workload in `down`.
    pub(crate) fn had_second_chance(&self, node: &NodeId, down: &BTreeSet<Workload>) -> bool {
        let had_chance = |outage: &Outage| outage.second_chances.contains(node);
        !down.is_empty() && down.iter().all(|it| self.outage(it).is_some_and(had_chance))
    }

    /// Drops the history, except for the last failures of the nodes in `voters`. Those are needed
    /// to rank the nodes in the next outage.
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
    /// Returns how long the outage had lasted at `moment`, including the time before this node saw
    /// it.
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

    /// Returns how long the workload has to work before its outage ends.
    fn recovered_after(&self) -> Duration {
        match self {
            Self::Service(_) | Self::Node => RECOVERED_AFTER,
            Self::Programs => PROGRAMS_FAIL_WITHIN + RECOVERED_AFTER,
        }
    }
}

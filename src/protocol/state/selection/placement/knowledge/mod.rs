//! The inputs to placement, which decides whether mastership moves because a workload is down.
//!
//! This file feeds this node's own state and the peers' reports into the outage history, and
//! collects the `Facts` on which a master decides. The module `comparison` compares the problems of
//! nodes, and `reports` builds the reports about fitness and outages that peers receive.

mod comparison;
mod reports;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use super::outages::{OutageHistory, PROGRAMS_FAIL_WITHIN, Workload};
use super::shared_failures::SharedFailures;
use super::{Candidate, Facts};
use crate::data::fitness::{Fitness, ServiceFitness, Unfitness};
use crate::data::message::PeerState;
use crate::data::outlook::{NextStep, OutageReport};
use crate::data::types::{Label, Moment, NodeId};
use crate::state::node_state::NodeState;
use crate::state::selection::preference;

/// The state that a node keeps for placement decisions.
///
/// `watch_outages` runs in every step. It updates `history`, `shared_failures`, `starts` and
/// `failing_master`. The other fields are set by events:
///
/// | field | set by | cleared by |
/// |---|---|---|
/// | `redefined_at` | `watch_definitions` | never |
/// | `programs_failed_at` | `note_failing_programs` | `watch_outages`, unless this node is the active master |
/// | `attempt` | `begin_attempt` | `watch_attempt`, when this node is master again; `note_failed_cleanup` in `planned_stop` |
/// | `next_step` | `Master::consider_move`, if it stays while a service is down | `consider_move` otherwise; `watch_outages`, unless this node is the active master |
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct PlacementState {
    /// The outages that this node has seen, and the masters on which they occurred.
    pub(super) history: OutageHistory,
    /// Which of this node's service failures had a cause that affected all nodes.
    pub(crate) shared_failures: SharedFailures,
    /// When this node last received a changed definition for a service that had an ongoing outage.
    redefined_at: Option<Moment>,
    /// The services that are starting on this master, each with the time at which its start began.
    starts: BTreeMap<Workload, Moment>,
    /// When a failing hook or program last asked this master to step down.
    programs_failed_at: Option<Moment>,
    /// The last handover that this node made to get a failed workload running elsewhere. Cleared
    /// when this node is the active master again.
    pub(crate) attempt: Option<Attempt>,
    /// The next step that this master planned when it last decided to postpone a handover.
    pub(crate) next_step: Option<NextStep>,
    /// The last active master, but only if it had a problem when this node last saw it active: it
    /// was unfit, or a hook or program was failing.
    pub(crate) failing_master: Option<NodeId>,
}

/// A handover that was started to repair an outage.
///
/// Its successor counts as tried even if the handover is cancelled or the successor never starts
/// the services, because the handover has interrupted the services either way.
#[derive(Clone, Hash, Debug)]
pub(crate) struct Attempt {
    successor: NodeId,
    /// The workloads that were down when the handover began.
    down: BTreeSet<Workload>,
    began: Moment,
    /// Whether the successor was seen to take over: it was the active master, and was not waiting
    /// for a former master to clean up.
    has_taken_over: bool,
}

impl PeerState {
    /// Returns the reason why the peer is unfit to lead, or `None` if it is fit.
    pub(crate) fn unfitness(&self) -> Option<&Unfitness> {
        if self.is_healthy {
            return None;
        }
        let reason = self.outlook.as_ref().and_then(|outlook| outlook.unfitness.as_ref());
        Some(reason.unwrap_or(&Unfitness::Broken))
    }

    /// Returns the services that fail on the peer, provided that they are the only reason why it is
    /// unfit.
    pub(crate) fn failing_services(&self) -> Option<&BTreeSet<Label>> {
        if let Unfitness::Failing { services } = self.unfitness()? { Some(services) } else { None }
    }

    /// Returns what is down on the peer, which must be the active master. If the peer has sent no
    /// outage report, it is derived from its fitness, so that an unhealthy master never counts as
    /// working.
    fn outage(&self) -> OutageReport {
        if let Some(report) = self.outlook.as_ref().and_then(|it| it.outage.clone()) {
            return report;
        }
        match self.failing_services() {
            Some(names) => OutageReport { services: names.clone(), ..OutageReport::default() },
            None => OutageReport { is_total: !self.is_healthy, ..OutageReport::default() },
        }
    }
}

impl NodeState {
    /// Collects the facts that this master needs to decide whether to hand over. `candidates` are
    /// the nodes that could take over, and `earliest` is the earliest time for a handover because
    /// of a failure. The caller fills in `Facts::failback`.
    pub(crate) fn facts(
        &self,
        candidates: Vec<NodeId>,
        earliest: Moment,
        now: Moment,
    ) -> Facts<'_> {
        let down = self.workloads_of(&self.own_outage(now));
        let runs_working_service = self
            .services_where(|service| !service.is_stopped)
            .any(|name| !down.contains(&Workload::Service(name.clone())));

        Facts {
            now,
            master: &self.me,
            earliest,
            to_repair: down.iter().filter(|it| self.is_unfit_for(it)).cloned().collect(),
            is_move_harmful: self.runs_job || runs_working_service,
            down,
            starts: &self.placement.starts,
            is_on_trial: self.fitness.services.values().any(|it| it.is_on_trial),
            is_leaving: self.fitness.unfitness == Some(Unfitness::Leaving),
            history: &self.placement.history,
            candidates: candidates
                .into_iter()
                .map(|id| Candidate { suitability: self.suitability(&id), id })
                .collect(),
            failback: None,
            mutation: &self.safety.disk_state.mutation,
        }
    }

    /// Returns whether this node is unfit to run `workload`. Always false for hooks and programs:
    /// when they fail, they ask the master to step down instead of marking the node as unfit.
    fn is_unfit_for(&self, workload: &Workload) -> bool {
        match (&self.fitness.unfitness, workload) {
            (None, _) | (_, Workload::Programs) => false,
            (Some(Unfitness::Failing { services }), Workload::Service(name)) => {
                services.contains(name)
            }
            (Some(_), _) => self.is_unfit_as_a_whole(),
        }
    }

    /// Returns whether this node is starting, shutting down or broken, as opposed to being fit or
    /// having only some failing services.
    fn is_unfit_as_a_whole(&self) -> bool {
        !matches!(self.fitness.unfitness, None | Some(Unfitness::Failing { .. }))
    }

    /// Updates the outage history from the active master's report. Called in every step of the
    /// state machine.
    pub(crate) fn watch_outages(&mut self, now: Moment) {
        self.watch_starts(now);
        if !self.safety.activity.is_acting() {
            self.placement.programs_failed_at = None;
            self.placement.next_step = None;
        }

        // Without an active master, it is unknown which workloads would work.
        let Some((master, report)) = self.outage_of_master(now) else {
            self.placement.shared_failures.note_uncertainty(now);
            self.placement.history.note_uncertainty(now);
            return;
        };
        self.watch_attempt(&master, &report);

        // Remember whether the master is failing. `Unfitness::Leaving` does not count, because it
        // only means an orderly shutdown.
        let unfitness = self.suitability(&master).unfitness;
        let is_failing =
            report.do_programs_fail || unfitness.is_some_and(|it| it != Unfitness::Leaving);
        self.placement.failing_master = is_failing.then(|| master.clone());

        let down = self.workloads_of(&report);
        if !down.is_empty() || self.placement.history.has_outage() {
            self.update_history(&master, &report, &down, now);
        }
        self.watch_shared_failures(&master, &report, &down, now);
    }

    /// Records that the workloads in `down` are down on `master`. Also forgets the earlier failures
    /// of followers that have since been repaired.
    fn update_history(
        &mut self,
        master: &NodeId,
        report: &OutageReport,
        down: &BTreeSet<Workload>,
        now: Moment,
    ) {
        let voters: Vec<_> = self.members().voters().map(|it| it.id.clone()).collect();
        let next_step = self.next_step_of(master, now);

        // Record the state of the master's workloads.
        let history = &mut self.placement.history;
        if report.is_waiting {
            history.note_uncertainty(now);
        }
        history.note_starts(&report.starting, now);
        history.close_recovered(master, down, &report.starting, next_step.as_ref(), now);
        history.note_master(master, down, now);
        history.adopt_age(down, Duration::from_secs(report.age_s), now);

        // Forget the failures of followers that have been repaired or restarted.
        for follower in voters.iter().filter(|id| *id != master) {
            let suitability = self.suitability(follower);
            let renewed = self.last_renewal(follower, down, now);
            self.placement.history.note_follower(follower, &suitability, now);
            self.placement.history.note_renewal(follower, &suitability, down, renewed);
        }

        // After a restart or a new service file, a voter gets one extra try at running a failing
        // service (its *second chance*). Adopt the master's list of the voters that have used it.
        // Bit `i` of the mask stands for `voters[i]`.
        for (index, voter) in voters.iter().enumerate() {
            if report.second_chances & (1 << index) != 0 {
                self.placement.history.adopt_second_chance(voter, down);
            }
        }

        if !self.placement.history.has_outage() {
            self.placement.history.prune(&voters);
        }
    }

    /// Returns when node `id` last restarted or received a new service file, measured by this
    /// node's clocks. Either event may have repaired the workloads in `down` on that node.
    fn last_renewal(&self, id: &NodeId, down: &BTreeSet<Workload>, now: Moment) -> Moment {
        let uptime = preference::age(self, id, now);
        let mut restarted = now.before(uptime);

        // If the node restarted during the outage, pretend that it did so `dead_after` later.
        //
        // A restart counts as a possible repair only if it comes after the node's last recorded
        // failure. When a master crashes, its peers need up to `dead_after` to notice, and keep
        // recording its failures until then. The shift puts even a quick restart after those
        // records.
        if uptime < self.placement.history.least_age(down, now) {
            restarted = restarted.after(self.dead_after());
        }

        match self.redefinition_of(id) {
            Some(redefined) => restarted.latest(redefined),
            None => restarted,
        }
    }

    /// Returns when node `id` last received a new definition for a service that had an ongoing
    /// outage. The time is converted to this node's clocks.
    fn redefinition_of(&self, id: &NodeId) -> Option<Moment> {
        if *id == self.me {
            return self.placement.redefined_at;
        }
        let peer = self.peers.get(id)?;
        let redefined_at = peer.presence.outlook.as_ref()?.redefined_at?;

        // `redefined_at` is a time on the peer's clocks, and has to be converted to this node's.
        // Compute how long before the peer's report it was, and subtract that from the report's
        // arrival time.
        let age_when_sent = peer.presence.reading.held_since(redefined_at);
        Some(peer.last_heard.before(age_when_sent))
    }

    /// Sets `redefined_at` to `now` if a service has received a new definition during its outage.
    /// The previous definitions are taken from `old`, this node's last fitness report.
    pub(crate) fn watch_definitions(&mut self, old: &Fitness, now: Moment) {
        for (name, service) in &self.fitness.services {
            let old_digest = old.services.get(name).and_then(|it| it.digest.as_ref());
            let is_new = service.digest.as_ref().is_some_and(|digest| Some(digest) != old_digest);
            if is_new && self.placement.history.outage(&Workload::Service(name.clone())).is_some() {
                self.placement.redefined_at = Some(now);
            }
        }
    }

    /// Tracks since when each service has been starting on this master. Nothing is tracked if the
    /// whole node is unfit, because no start can succeed there and a move should not wait for one.
    fn watch_starts(&mut self, now: Moment) {
        let previous_starts = core::mem::take(&mut self.placement.starts);
        if !self.safety.activity.is_acting() || self.is_unfit_as_a_whole() {
            return;
        }

        for (name, _) in self.fitness.services.iter().filter(|(_, it)| it.is_starting) {
            let workload = Workload::Service(name.clone());
            let began = previous_starts.get(&workload).copied().unwrap_or(now);
            self.placement.starts.insert(workload, began);
        }
    }

    /// Records that a hook or a program keeps failing on this master.
    pub(crate) fn note_failing_programs(&mut self, now: Moment) {
        self.placement.programs_failed_at = Some(now);
        self.watch_outages(now);
    }

    /// Returns whether a hook or a program failed on this master so recently that it cannot be
    /// considered recovered yet.
    pub(crate) fn may_programs_fail(&self, now: Moment) -> bool {
        self.placement
            .programs_failed_at
            .is_some_and(|at| now.waited_since(at) < PROGRAMS_FAIL_WITHIN)
    }

    /// Records that this master is handing over to `successor` in order to repair an outage.
    pub(crate) fn begin_attempt(&mut self, successor: NodeId, now: Moment) {
        let down = self.workloads_of(&self.own_outage(now));
        self.placement.attempt =
            Some(Attempt { successor, down, began: now, has_taken_over: false });
    }

    /// Follows up on the last handover that this node made to end an outage. If this node becomes
    /// master again and the successor never took over, that is recorded as a failed try on the
    /// successor.
    fn watch_attempt(&mut self, master: &NodeId, report: &OutageReport) {
        let Some(attempt) = &mut self.placement.attempt else { return };
        if *master == attempt.successor {
            attempt.has_taken_over = !report.is_waiting;
        } else if *master == self.me {
            if !attempt.has_taken_over {
                self.placement.history.note_try(&attempt.successor, &attempt.down, attempt.began);
            }
            self.placement.attempt = None;
        }
    }

    /// Returns the active master and its report of what is down, or `None` if this node follows no
    /// active master.
    fn outage_of_master(&self, now: Moment) -> Option<(NodeId, OutageReport)> {
        let master = self.follows(now)?;
        if master == self.me {
            return Some((master, self.own_outage(now)));
        }
        let presence = &self.peers.get(&master)?.presence;
        // An active master names itself in `follows`. If its last report does not, it has stopped
        // the services, although this node may still follow it.
        let is_acting = presence.follows.as_ref() == Some(&master);
        is_acting.then(|| (master, presence.outage()))
    }

    /// Returns the workloads that are down according to `report`.
    fn workloads_of(&self, report: &OutageReport) -> BTreeSet<Workload> {
        let mut down: BTreeSet<_> =
            report.services.iter().cloned().map(Workload::Service).collect();

        if report.is_total {
            down.insert(Workload::Node);
            down.extend(self.services_where(|it| !it.is_stopped).cloned().map(Workload::Service));
        }
        if report.do_programs_fail {
            down.insert(Workload::Programs);
        }
        down
    }

    /// Returns a report of what is down or starting on this node. `reported_outage` fills in the
    /// remaining fields, `age_s` and `second_chances`.
    fn own_outage(&self, now: Moment) -> OutageReport {
        let do_programs_fail = self
            .placement
            .programs_failed_at
            .is_some_and(|at| now.waited_since(at) < self.dead_after());
        OutageReport {
            services: self.services_down(),
            is_total: self.is_unfit_as_a_whole(),
            do_programs_fail,
            starting: self.services_where(|it| it.is_starting && !it.is_down).cloned().collect(),
            is_waiting: self.awaits_fence,
            ..OutageReport::default()
        }
    }

    /// Returns the services that are down on this node. A service that works again after repeated
    /// crashes is not included, although it still makes the master unfit for a while.
    fn services_down(&self) -> BTreeSet<Label> {
        let down = self.services_where(|it| it.is_down);
        down.chain(self.failing_by_probes()).cloned().collect()
    }

    /// Returns whether any service is down on this master. The services count as down while the
    /// node is `Starting` or `Broken`. `Leaving` does not count, because an exiting service runner
    /// keeps the services running until the jobs have finished.
    pub(crate) fn is_any_service_down(&self) -> bool {
        matches!(self.fitness.unfitness, Some(Unfitness::Starting | Unfitness::Broken))
            || !self.services_down().is_empty()
    }

    /// Returns the services that make this node unfit because of a current problem, such as a
    /// failing health probe. Services that merely failed in their last run here are excluded.
    fn failing_by_probes(&self) -> impl Iterator<Item = &Label> {
        let failing = match &self.fitness.unfitness {
            Some(Unfitness::Failing { services }) => Some(services),
            Some(Unfitness::Starting | Unfitness::Leaving | Unfitness::Broken) | None => None,
        };
        let failing = failing.into_iter().flatten();
        failing.filter(|name| self.fitness.services.get(*name).is_none_or(|it| !it.has_failed_run))
    }

    /// Returns the names of this node's services whose state satisfies `predicate`.
    fn services_where(
        &self,
        predicate: impl Fn(&ServiceFitness) -> bool,
    ) -> impl Iterator<Item = &Label> {
        self.fitness.services.iter().filter(move |(_, it)| predicate(it)).map(|(name, _)| name)
    }
}

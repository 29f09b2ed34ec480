//! What a node reports for the placement, and what it knows from its own and its peers' reports.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use super::outages::{DOWN_NAMES_BYTES_MAX, OutageHistory, PROGRAMS_FAIL_WITHIN, Workload};
use super::shared_failures::SharedFailures;
use super::suitability::Severity;
use super::{Candidate, Facts};
use crate::data::fitness::{Doubt, Fitness, ServiceFitness, Suitability, Unfitness, sendable};
use crate::data::membership::Member;
use crate::data::message::PeerState;
use crate::data::outlook::{NextStep, OutageReport};
use crate::data::types::{Label, Moment, NodeId};
use crate::mutant::Rule;
use crate::state::node_state::NodeState;
use crate::state::selection::preference;

/// The age of a longer outage is rounded down to this step, because a heartbeat in which the age
/// changes has no compact form.
const AGE_STEP_S: u64 = 30;

/// What a node remembers for the placement.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct PlacementState {
    pub(super) history: OutageHistory,
    pub(crate) shared_failures: SharedFailures,
    /// When this node last got another file for a service that had an outage.
    redefined_at: Option<Moment>,
    /// On a master: when each start began that is in progress.
    starts: BTreeMap<Workload, Moment>,
    /// On a master: when a hook or a program last asked to give mastership up.
    programs_failed: Option<Moment>,
    /// The last handover of this node for a repair, until this node acts again.
    pub(crate) attempt: Option<Attempt>,
    /// On a master: the last decision to stay.
    pub(crate) next_step: Option<NextStep>,
    /// The last master, if it had a fault when it was last seen to act.
    pub(crate) failing_master: Option<NodeId>,
}

/// A handover that may come to nothing: it is called off, or the successor does not get to start
/// the services. It has interrupted them all the same, and so counts as a try of that node.
#[derive(Clone, Hash, Debug)]
pub(crate) struct Attempt {
    successor: NodeId,
    down: BTreeSet<Workload>,
    began: Moment,
    has_taken_over: bool,
}

impl PeerState {
    /// Why the sender is unfit; `None` if it is fit.
    pub(crate) fn unfitness(&self) -> Option<&Unfitness> {
        if self.is_healthy {
            return None;
        }
        let reason = self.outlook.as_ref().and_then(|outlook| outlook.unfitness.as_ref());
        Some(reason.unwrap_or(&Unfitness::Broken))
    }

    /// The services that fail on the sender, if nothing else is wrong with it.
    pub(crate) fn failing_services(&self) -> Option<&BTreeSet<Label>> {
        if let Unfitness::Failing { services } = self.unfitness()? { Some(services) } else { None }
    }

    /// What is down on the sender, which acts. A master of 0.11 or earlier reports only its fitness.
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
    /// The facts by which this master decides whether its services move.
    pub(crate) fn facts(
        &self,
        candidates: Vec<NodeId>,
        earliest: Moment,
        now: Moment,
    ) -> Facts<'_> {
        let down = self.workloads_of(&self.own_outage(now));
        let mut wanted = self.services_where(|it| !it.is_stopped).cloned().map(Workload::Service);
        Facts {
            now,
            master: &self.me,
            earliest,
            to_repair: down.iter().filter(|it| self.is_unfit_for(it)).cloned().collect(),
            is_move_harmful: self.runs_job || wanted.any(|it| !down.contains(&it)),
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
            mutation: &self.disk_state.mutation,
        }
    }

    // ---- the order of nodes --------------------------------------------------------------

    /// What is known against `id`, which may be this node. A peer that has never reported is taken
    /// for fit, and is not heard.
    pub(crate) fn suitability(&self, id: &NodeId) -> Suitability {
        if *id == self.me {
            let unfitness = self.fitness.unfitness.clone();
            return Suitability { unfitness, failed_runs: self.failed_runs(), doubt: self.doubt() };
        }
        let presence = self.peers.get(id).map(|peer| &peer.presence);
        let outlook = presence.and_then(|it| it.outlook.as_ref());
        Suitability {
            unfitness: presence.and_then(PeerState::unfitness).cloned(),
            failed_runs: outlook.map(|it| it.failed_runs.clone()).unwrap_or_default(),
            doubt: outlook.and_then(|it| it.doubt),
        }
    }

    /// Sorts `members`: the most suitable first, and the preferred ones among equals (R175).
    pub(crate) fn by_suitability<'a>(
        &self,
        members: impl Iterator<Item = &'a Member>,
        now: Moment,
    ) -> Vec<&'a Member> {
        let mut ordered = preference::order(self, members, now);
        ordered.sort_by_key(|member| self.severity_of(&member.id, now));
        ordered
    }

    /// The key by which `by_suitability` sorts. A newer service file never outranks newer data.
    pub(crate) fn severity_of(&self, id: &NodeId, now: Moment) -> Severity {
        if !self.keeps(Rule::RankByFitness) {
            return Severity::default();
        }
        let mut severity = self.suitability(id).severity();
        if severity.doubt == Some(Doubt::Outdated) && self.has_newer_data_than_a_rival(id, now) {
            severity.doubt = None;
        }
        severity
    }

    /// Whether a possible successor whose files are current has older data than `id`.
    fn has_newer_data_than_a_rival(&self, id: &NodeId, now: Moment) -> bool {
        let own = self.members().find(id).and_then(|it| self.estimated_freshness(it, now));
        let master = self.follows(now).or_else(|| self.lost_master(now).cloned());
        self.members()
            .voters()
            .filter(|rival| rival.may_lead() && Some(&rival.id) != master.as_ref())
            .filter(|rival| rival.id == self.me || self.heard(rival, now).is_some())
            .filter(|rival| self.suitability(&rival.id).doubt != Some(Doubt::Outdated))
            .any(|rival| self.estimated_freshness(rival, now) < own)
    }

    /// Whether the unfit `peer` runs every service that this node does. That is enough for a move
    /// that somebody has asked for (R176).
    pub(crate) fn loses_nothing_to(&self, peer: &PeerState) -> bool {
        let Some(theirs) = peer.failing_services() else { return false };
        theirs.iter().all(|name| self.is_unreliable(name))
    }

    /// Whether only failed runs would make a service fail on `id` that works here. An operator who
    /// names that node wants them to be tried again (R177).
    pub(crate) fn may_retry_on(&self, id: &NodeId) -> bool {
        let Suitability { unfitness, failed_runs, .. } = self.suitability(id);
        let Some(Unfitness::Failing { services }) = unfitness else { return false };
        !failed_runs.is_empty()
            && services.difference(&failed_runs).all(|it| self.is_unreliable(it))
    }

    fn is_unreliable(&self, service: &Label) -> bool {
        self.is_unfit_for(&Workload::Service(service.clone()))
            || self.fitness.services.get(service).is_some_and(|it| it.is_down)
    }

    /// Hooks and programs make no node unfit: they ask for each move themselves.
    fn is_unfit_for(&self, workload: &Workload) -> bool {
        match (&self.fitness.unfitness, workload) {
            (None, _) | (_, Workload::Programs) => false,
            (Some(Unfitness::Failing { services }), Workload::Service(it)) => services.contains(it),
            (Some(_), _) => self.is_unfit_as_a_whole(),
        }
    }

    fn is_unfit_as_a_whole(&self) -> bool {
        !matches!(self.fitness.unfitness, None | Some(Unfitness::Failing { .. }))
    }

    // ---- the history ---------------------------------------------------------------------

    /// Brings the history up to date. Called in every step.
    pub(crate) fn watch_outages(&mut self, now: Moment) {
        self.watch_starts(now);
        if !self.activity.is_acting() {
            self.placement.programs_failed = None;
            self.placement.next_step = None;
        }
        let Some((master, report)) = self.outage_of_master(now) else {
            self.placement.shared_failures.note_uncertainty(now);
            return self.placement.history.note_uncertainty(now);
        };
        self.watch_attempt(&master, &report);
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

    fn update_history(
        &mut self,
        master: &NodeId,
        report: &OutageReport,
        down: &BTreeSet<Workload>,
        now: Moment,
    ) {
        let voters: Vec<_> = self.members().voters().map(|it| it.id.clone()).collect();
        let history = &mut self.placement.history;
        if report.is_waiting {
            history.note_uncertainty(now);
        }
        history.note_starts(&report.starting, now);
        history.note_master(master, down, now);
        history.adopt_age(down, Duration::from_secs(report.age_s), now);

        for follower in voters.iter().filter(|id| *id != master) {
            let suitability = self.suitability(follower);
            let renewed = self.last_renewal(follower, down, now);
            self.placement.history.note_follower(follower, &suitability, now);
            self.placement.history.note_renewal(follower, &suitability, down, renewed);
        }
        for (index, voter) in voters.iter().enumerate() {
            if report.second_chances & (1 << index) != 0 {
                self.placement.history.note_second_chance(voter, down);
            }
        }

        if !self.placement.history.has_outage() {
            self.placement.history.prune(&voters);
        }
    }

    /// When `id` last restarted or got another service file, by this node's clocks.
    fn last_renewal(&self, id: &NodeId, down: &BTreeSet<Workload>, now: Moment) -> Moment {
        let uptime = preference::age(self, id, now);
        let mut restarted = now.before(uptime);
        // A master that crashes during an outage counts as failing until its promise ends, and may
        // have restarted by then.
        if uptime < self.placement.history.least_age(down, now) {
            restarted = restarted.after(self.dead_after());
        }

        match self.redefinition_of(id) {
            Some(redefined) => restarted.latest(redefined),
            None => restarted,
        }
    }

    fn redefinition_of(&self, id: &NodeId) -> Option<Moment> {
        if *id == self.me {
            return self.placement.redefined_at;
        }
        let peer = self.peers.get(id)?;
        let at = peer.presence.outlook.as_ref()?.redefined_at?;
        Some(peer.last_heard.before(peer.presence.reading.held_since(at)))
    }

    /// Notes whether the fitness that replaces `old` has another file for a service with an outage.
    pub(crate) fn watch_definitions(&mut self, old: &Fitness, now: Moment) {
        for (name, service) in &self.fitness.services {
            let before = old.services.get(name).and_then(|it| it.digest.as_ref());
            let is_new = service.digest.as_ref().is_some_and(|digest| Some(digest) != before);
            if is_new && self.placement.history.outage(&Workload::Service(name.clone())).is_some() {
                self.placement.redefined_at = Some(now);
            }
        }
    }

    /// No start can succeed on a node that is unfit as a whole, so none is waited for.
    fn watch_starts(&mut self, now: Moment) {
        let known = core::mem::take(&mut self.placement.starts);
        if !self.activity.is_acting() || self.is_unfit_as_a_whole() {
            return;
        }
        for (name, _) in self.fitness.services.iter().filter(|(_, it)| it.is_starting) {
            let workload = Workload::Service(name.clone());
            let began = known.get(&workload).copied().unwrap_or(now);
            self.placement.starts.insert(workload, began);
        }
    }

    /// A hook or a program keeps failing on this master.
    pub(crate) fn note_failing_programs(&mut self, now: Moment) {
        self.placement.programs_failed = Some(now);
        self.watch_outages(now);
    }

    /// Whether a hook or a program of this master has had no time to show that it works again.
    pub(crate) fn may_programs_fail(&self, now: Moment) -> bool {
        self.placement.programs_failed.is_some_and(|at| now.waited_since(at) < PROGRAMS_FAIL_WITHIN)
    }

    /// This master hands over to `successor` for a repair.
    pub(crate) fn begin_attempt(&mut self, successor: NodeId, now: Moment) {
        let down = self.workloads_of(&self.own_outage(now));
        self.placement.attempt =
            Some(Attempt { successor, down, began: now, has_taken_over: false });
    }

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

    fn outage_of_master(&self, now: Moment) -> Option<(NodeId, OutageReport)> {
        let master = self.follows(now)?;
        if master == self.me {
            return Some((master, self.own_outage(now)));
        }
        let presence = &self.peers.get(&master)?.presence;
        let is_acting = presence.follows.as_ref() == Some(&master);
        is_acting.then(|| (master, presence.outage()))
    }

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

    fn own_outage(&self, now: Moment) -> OutageReport {
        let do_programs_fail = self
            .placement
            .programs_failed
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

    /// A service that works again after repeated crashes still makes the master unfit for a while,
    /// but is not down.
    fn services_down(&self) -> BTreeSet<Label> {
        let down = self.services_where(|it| it.is_down);
        down.chain(self.failing_by_probes()).cloned().collect()
    }

    /// Whether a service of this master is down. A runner that exits keeps them up for the jobs.
    pub(crate) fn is_any_service_down(&self) -> bool {
        matches!(self.fitness.unfitness, Some(Unfitness::Starting | Unfitness::Broken))
            || !self.services_down().is_empty()
    }

    // ---- reports -------------------------------------------------------------------------

    /// What this node, as master, reports as down. An unfit master also reports that nothing is.
    pub(crate) fn reported_outage(&self, now: Moment) -> Option<OutageReport> {
        if !self.activity.is_acting() {
            return None;
        }
        let mut report = self.own_outage(now);
        let down = self.workloads_of(&report);
        let age_s = self.placement.history.least_age(&down, now).as_secs();
        report.age_s = if age_s < AGE_STEP_S { age_s } else { age_s - age_s % AGE_STEP_S };
        for (index, voter) in self.members().voters().enumerate() {
            if self.placement.history.had_second_chance(&voter.id, &down) {
                report.second_chances |= 1 << index;
            }
        }

        if sent_bytes(&report.services) + sent_bytes(&report.starting) > DOWN_NAMES_BYTES_MAX {
            report.is_waiting |= !report.starting.is_empty();
            report.starting.clear();
        }
        if sent_bytes(&report.services) > DOWN_NAMES_BYTES_MAX {
            report.services.clear();
            report.is_total = true;
        }
        if report == OutageReport::default() && self.fitness.is_fit() {
            return None;
        }
        Some(report)
    }

    /// The time of this node's last new service file matters only during an outage.
    pub(crate) fn reported_redefinition(&self) -> Option<Moment> {
        if self.placement.history.has_outage() { self.placement.redefined_at } else { None }
    }

    /// What `master` will do about its outage, by this node's clocks.
    pub(crate) fn next_step_of(&self, master: &NodeId, now: Moment) -> Option<NextStep> {
        if *master == self.me {
            return self.placement.next_step.clone();
        }
        let peer = self.peers.heard(master, now, self.dead_after())?;
        let mut step = peer.presence.outlook.as_ref()?.next_step.clone()?;
        if let NextStep::Try { at, .. } = &mut step {
            *at = peer.last_heard.after(at.held_since(peer.presence.reading));
        }
        Some(step)
    }

    /// The reason that this node sends beside the bit `healthy`, which alone means `Broken`. Peers
    /// cannot see whether an unfit node is able to lead, so one that is not sends no set of
    /// services. A set that is too long may omit failed runs, but nothing that probes rule out.
    pub(crate) fn reported_unfitness(&self) -> Option<Unfitness> {
        match self.fitness.unfitness.as_ref()? {
            Unfitness::Failing { .. } => {
                let failed_runs = self.services_where(|it| it.has_failed_run);
                let services = sendable(self.failing_by_probes().chain(failed_runs));
                let is_complete = self.failing_by_probes().all(|it| services.contains(it));
                (self.is_able() && is_complete).then_some(Unfitness::Failing { services })
            }
            reason @ (Unfitness::Starting | Unfitness::Leaving) => Some(reason.clone()),
            Unfitness::Broken => None,
        }
    }

    pub(crate) fn failed_runs(&self) -> BTreeSet<Label> {
        sendable(self.services_where(|it| it.has_failed_run))
    }

    /// The gravest doubt about this node.
    pub(crate) fn doubt(&self) -> Option<Doubt> {
        if !self.keeps(Rule::DoubtsCount) {
            return None;
        }
        let services = &self.fitness.services;
        if self.has_given_up {
            Some(Doubt::GaveUp)
        } else if services.values().any(|it| it.is_unanswered) {
            Some(Doubt::AddressUnanswered)
        } else if services.values().any(|it| it.is_outdated) {
            Some(Doubt::Outdated)
        } else if services.values().any(|it| it.awaits_backup) {
            Some(Doubt::AwaitsBackup)
        } else if services.values().any(|it| it.is_stopped_after_failure) {
            Some(Doubt::StoppedAfterFailure)
        } else {
            None
        }
    }

    /// The services that make this node unfit for another reason than a failed run.
    fn failing_by_probes(&self) -> impl Iterator<Item = &Label> {
        let failing = match &self.fitness.unfitness {
            Some(Unfitness::Failing { services }) => Some(services),
            Some(Unfitness::Starting | Unfitness::Leaving | Unfitness::Broken) | None => None,
        };
        let failing = failing.into_iter().flatten();
        failing.filter(|name| self.fitness.services.get(*name).is_none_or(|it| !it.has_failed_run))
    }

    fn services_where(
        &self,
        test: impl Fn(&ServiceFitness) -> bool,
    ) -> impl Iterator<Item = &Label> {
        self.fitness.services.iter().filter(move |(_, it)| test(it)).map(|(name, _)| name)
    }
}

/// Each name has its quotes and a comma.
fn sent_bytes(names: &BTreeSet<Label>) -> usize {
    names.iter().map(|name| name.len() + 3).sum()
}

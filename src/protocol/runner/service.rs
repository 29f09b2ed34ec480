//! One service on this node: brings its addresses and steps to what the role of the node asks for,
//! restarts it after a failure, and decides when the node is ineligible to run it.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use core::time::Duration;

use crate::data::backoff::restart_pause;
use crate::data::text::{REASON_BYTES_MAX, one_line};
use crate::data::time::as_ms;
use crate::data::types::Moment;
use crate::runner::cleanup::{Cleanup, master_term};
use crate::runner::definition::{Definition, Role, Step};
use crate::runner::effects::{FailureCause, ProbeState, ServiceObservation, ServiceOrder};
use crate::runner::lease::Limits;
use crate::runner::leftovers::Leftover;
use crate::runner::messages::{HAS_MISTAKE, LocalService, MaintenanceKind, ServiceState};
use crate::runner::mutant::{RunnerRule, keeps};
use crate::runner::record::{AppliedStep, FailedRun};
use crate::runner::rerun::{BackupProgress, Rerun, RerunAction};
use crate::runner::round::Round;
use crate::runner::sequence::Sequence;
use crate::state::selection::placement::outages::RECOVERED_AFTER;

/// Failures within this time of each other count as a row.
const ROW_WITHIN: Duration = Duration::from_secs(600);
/// How long the stop of a failed service may take: it may hang.
const FAILED_STOP_MAX: Duration = Duration::from_secs(5);
/// A start that takes this long may have kept a service from working that needs it.
const SLOW_START: Duration = Duration::from_secs(1);
/// The time between the request to end and the kill, for steps that need no lease.
const BACKUP_STOP_TIME: Duration = Duration::from_secs(2);
/// The deadline of such steps, in boot time: they run until they are stopped.
const NEVER: Moment = Moment { boot_ns: u64::MAX / 2, raw_ns: u64::MAX / 2 };

#[derive(Debug, Default)]
struct Failures {
    in_a_row: u32,
    last: Option<Moment>,
    restart_at: Option<Moment>,
    /// The reason of the last failure, until the service works again or its role ends.
    reason: Option<String>,
}

#[derive(Debug, Default)]
pub(super) struct ServiceRun {
    name: String,
    /// The last valid content of its file; none once that is deleted.
    pub(super) definition: Option<Arc<Definition>>,
    /// What is wrong with the present content.
    pub(super) mistake: Option<String>,
    /// Whether its file has appeared at a reload. Nothing depends on it until it is valid.
    pub(super) is_addition: bool,
    /// Whether any of its steps may have been started, because the record was lost (R135).
    pub(super) has_lost_record: bool,
    /// What it needs, and another service has yet to stop (R225).
    pub(super) leftover: Option<Leftover>,
    observed: ServiceObservation,
    sequence: Option<Sequence>,
    pub(super) cleanup: Cleanup,
    /// The role and term in which it should run.
    wanted: Option<(Role, u64)>,
    is_stopped: bool,
    of_master: Failures,
    of_backup: Failures,
    /// Why it is down, while maintenance keeps it from being restarted (R144).
    left_down: Option<String>,
    /// Whether it has failed repeatedly on this master, and has not recovered since.
    keeps_failing: bool,
    /// The last failure as master. It makes this node ineligible while another is master (R177).
    pub(super) failed_run: Option<FailedRun>,
    /// Whether `failed_run` is from before the present role and term.
    is_on_trial: bool,
    /// Since when the steps that run now have worked on this node as master.
    works_since: Option<Moment>,
    /// When the start began that has not succeeded yet on this master.
    start_began: Option<Moment>,
    /// When the slow start began that has succeeded in this round.
    pub(super) finished_slow_start: Option<Moment>,
    /// The services whose slow start has given it a new start, since it last recovered in this term.
    restarted_after: BTreeSet<String>,
    /// Whether its steps were started although an address or an interface was of no use.
    was_started_offline: bool,
    rerun: Rerun,
    state: ServiceState,
    since_ms: u64,
}

impl ServiceRun {
    pub(super) fn new(name: &str) -> Self {
        Self { name: name.to_owned(), ..Self::default() }
    }

    /// Takes the content of its file. What has not changed goes on undisturbed.
    pub(super) fn define(&mut self, new: Option<Definition>, round: &Round<'_>) {
        if self.definition.as_deref() == new.as_ref() {
            return;
        }
        let old = core::mem::replace(&mut self.definition, new.map(Arc::new));
        self.of_master = Failures::default();
        self.of_backup = Failures::default();
        self.keeps_failing = false;
        let Some(new) = self.definition.clone() else {
            self.failed_run = None;
            return;
        };
        if self.failed_run.as_ref().is_some_and(|run| run.digest != new.digest) {
            self.failed_run = None;
        }
        if let Some(old) = &old {
            self.cleanup.note_change(old, &new);
        }
        let has_lost_record = core::mem::take(&mut self.has_lost_record);
        if round.lease.is_some() && !has_lost_record {
            return;
        }
        // The init may have started a unit, as it does after the installation of a package (R142).
        for applied in [Role::Backup, Role::Master]
            .into_iter()
            .flat_map(|role| round.foreign_steps(&self.name, &new, role, 0))
        {
            let AppliedStep { step, context, .. } = &applied;
            let is_known = old.as_ref().is_some_and(|old| old.steps(context.role).contains(step))
                || self.cleanup.steps().any(|it| it.step == *step);
            let is_unit = context.role == Role::Master && step.unit().is_some();
            if !is_known && (is_unit || (has_lost_record && step.has_stop())) {
                self.cleanup.add(applied);
            }
        }
    }

    /// Brings the service one step closer to what is wanted.
    pub(super) fn advance(&mut self, round: &mut Round<'_>) {
        let observed = round.observed.services.get(&self.name).cloned().unwrap_or_default();
        if self.observed.network_fault.is_some() && observed.network_fault.is_none() {
            // The failures so far may have been those of the network.
            self.of_master.in_a_row = 0;
            self.of_master.restart_at = None;
            // A program that binds the addresses which it finds at its start has missed one (R155).
            if self.was_started_offline && self.left_down.is_none() {
                self.stop_in_order(round.now);
            }
            self.was_started_offline = false;
        }
        self.observed = observed;
        self.follow_role(round);
        self.note_shared_failure(round);
        if let Some(sequence) = self.sequence.take() {
            self.advance_sequence(sequence, round);
        }
        self.rerun_backup(round);
        self.watch_units(round);
        self.cleanup.advance(self.definition.as_deref(), round);
        self.order_addresses(round);
        self.start_wanted(round);
        self.order_checks(round);
        self.note_recovery(round.now);
    }

    fn stop_in_order(&mut self, now: Moment) {
        if let Some(sequence) = &mut self.sequence {
            sequence.stop_in_order(now);
        }
    }

    fn follow_role(&mut self, round: &Round<'_>) {
        self.is_stopped = round.situation.stopped.contains(&self.name);
        let may_run = self.definition.is_some() && !self.is_stopped;
        let wanted = if may_run { round.duty.map(|duty| (duty.role, duty.term)) } else { None };
        if wanted != self.wanted {
            self.wanted = wanted;
            self.is_on_trial = self.failed_run.is_some();
            self.rerun = Rerun::NotNeeded;
            self.restarted_after.clear();
            for failures in [&mut self.of_master, &mut self.of_backup] {
                failures.reason = None;
                failures.restart_at = None;
            }
        }
        self.keeps_failing &= self.is_master();
    }

    /// Takes the daemon's verdict that the last failure here was not this node's fault (R177).
    fn note_shared_failure(&mut self, round: &Round<'_>) {
        if round.lease.is_none()
            && round.situation.shared_failures.contains(&self.name)
            && keeps(RunnerRule::SharedFailureEnds)
            && let Some(run) = &mut self.failed_run
        {
            run.is_shared = true;
        }
    }

    fn advance_sequence(&mut self, mut sequence: Sequence, round: &mut Round<'_>) {
        sequence.observe(round);
        let now = round.now;
        let role = sequence.context.role;
        let is_wanted = self.wanted == Some((role, sequence.context.term))
            && self.definition.as_ref().is_some_and(|it| sequence.has_steps(it.steps(role)));
        if !is_wanted {
            sequence.stop_in_order(now);
        }
        let limits = limits(role, round);
        if now.may_have_reached(limits.until) {
            sequence.stop(limits.until);
        }
        // A service that maintenance has left down until the end of the mastership has failed here.
        if let Some(why) = self.left_down.take()
            && role == Role::Master
            && !self.is_master()
            && !self.is_stopped
        {
            self.note_failed_run(&sequence, &why, now);
        }
        if !sequence.is_stopping() {
            self.stop_if_failed(&mut sequence, round);
        }
        sequence.advance(limits, round);
        if sequence.has_ended() {
            sequence.finish(&mut self.cleanup, round);
        } else {
            self.sequence = Some(sequence);
        }
    }

    /// Stops a sequence that has failed, unless an operator may have stopped it by hand (R144).
    fn stop_if_failed(&mut self, sequence: &mut Sequence, round: &mut Round<'_>) {
        let failed_check = match &self.observed.checks {
            Some(ProbeState::Fails(why)) => Some(format!("check {why}")),
            Some(ProbeState::Passes | ProbeState::Inconclusive(_) | ProbeState::Unknown) | None => {
                None
            }
        };
        let failed_step = sequence.failures().next().map(|it| it.message.clone());
        let Some(why) = failed_step.or(failed_check) else { return };
        let is_left_alone = round.situation.maintenance.is_some()
            && sequence.was_started
            && sequence.has_runs()
            && sequence.failures().all(|it| it.cause == FailureCause::WentDown)
            && keeps(RunnerRule::MaintenanceLeavesDown);
        if is_left_alone {
            self.left_down = Some(format!("not restarted during maintenance: {why}"));
        } else {
            self.fail(sequence, why, round);
            sequence.stop(round.now.after(sequence.context.stop_time().min(FAILED_STOP_MAX)));
        }
    }

    fn fail(&mut self, sequence: &Sequence, why: String, round: &mut Round<'_>) {
        let role = sequence.context.role;
        let has_steps = self.definition.as_ref().is_some_and(|it| !it.steps(role).is_empty());
        let is_known = role == Role::Master && self.failed_run.is_some();
        let now = round.now;
        let failures = self.failures(role);
        let is_in_row = failures.last.is_some_and(|last| now.waited_since(last) < ROW_WITHIN);
        failures.last = Some(now);
        failures.in_a_row = if is_in_row { failures.in_a_row.saturating_add(1) } else { 1 };
        let count = failures.in_a_row;
        failures.restart_at = has_steps.then(|| now.after(restart_pause(count)));
        let is_news = failures.reason.is_none();
        failures.reason = Some(why.clone());
        if is_news || has_steps {
            round.effects.warnings.push(format!("service {}: {why}", self.name));
        }
        // A fault of the network makes the node ineligible by itself, and only while it lasts.
        let is_own_fault = role == Role::Master && self.observed.network_fault.is_none();
        if is_own_fault {
            self.note_failed_run(sequence, &why, now);
        }
        // The first failure may be over after the restart.
        let is_repeated = count > 1 || is_known || !has_steps;
        let moves = self.definition.as_ref().is_some_and(|it| it.moves_on_failure);
        self.keeps_failing |= is_own_fault && is_repeated && moves;
    }

    fn note_failed_run(&mut self, sequence: &Sequence, why: &str, now: Moment) {
        let worked = self.works_since.take().map(|since| now.held_since(since)).unwrap_or_default();
        let worked_ms = as_ms(worked);
        let reason = one_line(why, REASON_BYTES_MAX);
        let digest = self.definition.as_ref().map(|it| it.digest.clone());
        let step = sequence.failed_step().map(Step::to_string);
        self.failed_run =
            digest.map(|digest| FailedRun { digest, reason, step, worked_ms, is_shared: false });
    }

    /// How long it has to work to outlive its failed run (R252). That is no longer than it takes
    /// for an outage to end.
    fn trial_time(&self) -> Option<Duration> {
        let worked_ms = self.failed_run.as_ref()?.worked_ms;
        if worked_ms == 0 {
            return None;
        }
        Some(Duration::from_millis(worked_ms.saturating_mul(2)).min(RECOVERED_AFTER))
    }

    /// When this master has outlived its repeated failures, or that of an earlier term.
    fn trial_end(&self) -> Option<Moment> {
        let works_since = self.works_since?;
        if self.keeps_failing {
            return Some(works_since.after(RECOVERED_AFTER));
        }
        if !self.is_on_trial {
            return None;
        }
        Some(works_since.after(self.trial_time()?))
    }

    /// Runs the `backup` steps again when `health` passes again (R275).
    fn rerun_backup(&mut self, round: &mut Round<'_>) {
        if !self.wants_backup_steps() {
            self.rerun = Rerun::NotNeeded;
            return;
        }
        let progress = match &self.sequence {
            None => BackupProgress::Absent,
            Some(it) if !it.has_runs() || it.is_stopping() => BackupProgress::Absent,
            Some(it) if !it.is_started() => BackupProgress::Starting,
            Some(_) if round.situation.maintenance.is_some() => BackupProgress::LeftAlone,
            Some(_) => BackupProgress::Started,
        };
        let (rerun, action) = self.rerun.next(&self.observed.health, progress);
        self.rerun = rerun;
        match action {
            Some(RerunAction::RestartSteps) => {
                // The failures so far may have had the same cause as that of `health`.
                self.of_backup.in_a_row = 0;
                self.of_backup.restart_at = None;
                self.stop_in_order(round.now);
                round.effects.warnings.push(format!(
                    "service {}: health passes again; restarting the `backup` steps",
                    self.name
                ));
            }
            Some(RerunAction::RestartHealth) => self.order(ServiceOrder::RestartHealth, round),
            None => {}
        }
    }

    /// Stops the units of `run` that somebody has started on a node without the lease (R142). An
    /// operator who has stopped the service everywhere may run them by hand.
    fn watch_units(&mut self, round: &mut Round<'_>) {
        let is_watched = round.lease.is_none()
            && !self.is_stopped
            && round.situation.maintenance != Some(MaintenanceKind::Stopped)
            && self.master_sequence().is_none()
            && master_term(self.cleanup.steps()).is_none()
            && keeps(RunnerRule::StrayUnit);
        let definition = match &self.definition {
            Some(definition) if is_watched => Arc::clone(definition),
            Some(_) | None => Arc::default(),
        };
        let units = master_only_units(&definition);
        let order = match &self.observed.running_units {
            None if !units.is_empty() => ServiceOrder::WatchUnits(units),
            Some(_) if units.is_empty() => ServiceOrder::StopWatchingUnits,
            Some(running) if !running.is_empty() => {
                let term = round.situation.follows.as_ref().map_or(0, |(term, _)| *term);
                for applied in round.foreign_steps(&self.name, &definition, Role::Master, term) {
                    if running.iter().any(|name| applied.step.unit() == Some(name)) {
                        round.effects.warnings.push(format!(
                            "service {}: {} runs although this node is not master; stopping it",
                            self.name, applied.step
                        ));
                        self.cleanup.add(applied);
                    }
                }
                ServiceOrder::StopWatchingUnits
            }
            Some(_) | None => return,
        };
        self.order(order, round);
    }

    /// Addresses stay while the steps stop in order, and go at once when the lease is lost.
    fn order_addresses(&self, round: &mut Round<'_>) {
        let is_stopping = self.master_sequence().is_some_and(Sequence::is_stopping);
        let is_lost = round.lease.is_none_or(|it| round.now.may_have_reached(it.until));
        let is_permanent = self.definition.as_ref().is_some_and(|it| it.is_permanent);
        let may_add = (round.is_known_holder || !is_permanent) && self.leftover.is_none();
        let ServiceObservation { has_new_addresses, holds_addresses, .. } = self.observed;
        if has_new_addresses && !is_stopping && (may_add || !self.is_master()) {
            self.order(ServiceOrder::ConfigureAddresses, round);
        }
        if self.is_master() && !holds_addresses && may_add {
            self.order(ServiceOrder::HoldAddresses, round);
        } else if !self.is_master() && holds_addresses && (!is_stopping || is_lost) {
            self.order(ServiceOrder::ReleaseAddresses, round);
        }
    }

    fn start_wanted(&mut self, round: &mut Round<'_>) {
        if self.wanted.is_none() {
            return;
        }
        let Some(duty) = round.duty else { return };
        let Some(definition) = self.definition.clone() else { return };
        let steps = definition.steps(duty.role);
        let failures = self.failures(duty.role);
        if failures.restart_at.is_some_and(|at| round.now.may_have_reached(at)) {
            failures.restart_at = None;
        }
        if failures.restart_at.is_none()
            && self.sequence.is_none()
            && self.leftover.is_none()
            && (duty.role == Role::Master || !steps.is_empty())
            && let Some(inherited) = self.cleanup.hand_over(duty.role, steps)
        {
            let context = round.context(&self.name, &definition, duty);
            self.sequence = Some(Sequence::new(context, steps, inherited));
            self.was_started_offline = false;
            self.start_began = Some(round.now);
        }
        let may_start = duty.role == Role::Backup || self.has_its_addresses();
        if may_start && let Some(sequence) = &mut self.sequence {
            let is_first = !sequence.has_runs() && duty.role == Role::Master;
            sequence.start_next(limits(duty.role, round), round);
            self.was_started_offline |=
                is_first && sequence.has_runs() && self.observed.network_fault.is_some();
        }
    }

    fn has_its_addresses(&self) -> bool {
        let observed = &self.observed;
        observed.holds_addresses && observed.are_addresses_settled && !observed.has_new_addresses
    }

    /// Checks run from the time that all steps are started until those begin to stop.
    fn order_checks(&mut self, round: &mut Round<'_>) {
        let sequence = self.master_sequence().filter(|it| !it.is_stopping());
        if let Some(checks) = &self.observed.checks {
            let has_failed = self.left_down.is_none() && matches!(checks, ProbeState::Fails(_));
            let has_started = sequence.is_some_and(|it| it.was_started || it.is_started());
            if has_failed || !has_started {
                self.order(ServiceOrder::StopChecks, round);
            }
            return;
        }
        let Some(definition) = &self.definition else { return };
        if sequence.is_some_and(Sequence::is_started) && self.has_its_addresses() {
            // Without steps, nothing has been restarted that would need time.
            let is_retry = definition.run.is_empty() && self.of_master.reason.is_some();
            let grace = if is_retry { Duration::ZERO } else { definition.grace };
            self.order(ServiceOrder::StartChecks { grace }, round);
        }
    }

    fn note_recovery(&mut self, now: Moment) {
        if self.master_sequence().is_none() {
            self.works_since = None;
        }
        let has_steps = self.sequence.as_ref().is_some_and(Sequence::has_runs);
        if self.works() && self.is_master() {
            if self.of_master.reason.is_some() && !has_steps {
                self.keeps_failing = false;
            }
            self.of_master.reason = None;
            // A service that keeps crashing also works for a moment after each start.
            let works_since = *self.works_since.get_or_insert(now);
            if now.waited_since(works_since) >= RECOVERED_AFTER {
                self.restarted_after.clear();
            }
            if let Some(began) = self.start_began.take()
                && now.waited_since(began) >= SLOW_START
            {
                self.finished_slow_start = Some(began);
            }
            let has_outlived = self.trial_end().is_none_or(|end| now.may_have_reached(end));
            if has_outlived {
                self.keeps_failing = false;
                self.failed_run = None;
                self.is_on_trial = false;
            }
        }
        if self.is_started() {
            self.of_backup.reason = None;
        }
    }

    /// Forgets the failures since the service `other` began a slow start, which has now succeeded.
    /// This service may have been waiting for that one, as an application waits for its database (R176).
    ///
    /// Each other service has that effect once, or two that keep crashing could prevent every move.
    pub(super) fn retry_after_start_of(&mut self, other: &str, began: Moment) {
        let has_failed_meanwhile =
            self.of_master.last.is_some_and(|at| at.has_surely_reached(began));
        if other != self.name
            && self.is_master()
            && has_failed_meanwhile
            && keeps(RunnerRule::RetryAfterSlowStart)
            && self.restarted_after.insert(other.to_owned())
        {
            self.of_master = Failures::default();
            self.keeps_failing = false;
            self.failed_run = None;
        }
    }

    fn order(&self, order: ServiceOrder, round: &mut Round<'_>) {
        round.effects.services.push((self.name.clone(), order));
    }

    /// A trial has shown that the definition with this `digest` works here (R177).
    pub(super) fn note_trial(&mut self, digest: &str) {
        if self.failed_run.as_ref().is_some_and(|run| run.digest == digest) {
            self.failed_run = None;
            self.of_master.last = None;
            self.keeps_failing = false;
        }
    }

    /// Takes over the steps that a trial could not stop (R253). A master that runs the same steps
    /// stops them later anyway.
    pub(super) fn stop_trial(&mut self, round: &Round<'_>) {
        if self.master_sequence().is_some() {
            return;
        }
        let Some(definition) = &self.definition else { return };
        for applied in round.foreign_steps(&self.name, definition, Role::Master, 0) {
            if applied.step.has_stop() && self.cleanup.steps().all(|it| it.step != applied.step) {
                self.cleanup.add(applied);
            }
        }
    }

    /// Stops and starts its steps, as an operator has asked for.
    pub(super) fn restart(&mut self, now: Moment) {
        self.of_master = Failures::default();
        self.keeps_failing = false;
        self.stop_in_order(now);
        // The next report is news, even if the restart is over by then.
        self.state = ServiceState::Stopping;
    }

    fn failures(&mut self, role: Role) -> &mut Failures {
        match role {
            Role::Master => &mut self.of_master,
            Role::Backup => &mut self.of_backup,
        }
    }

    fn is_master(&self) -> bool {
        self.wanted.is_some_and(|(role, _)| role == Role::Master)
    }

    fn wants_backup_steps(&self) -> bool {
        self.wanted.is_some_and(|(role, _)| role == Role::Backup)
            && self.definition.as_ref().is_some_and(|it| !it.backup.is_empty())
    }

    fn is_started(&self) -> bool {
        self.sequence.as_ref().is_some_and(Sequence::is_started)
    }

    /// The endless restarts of a service with `on_fail: alert` delay no other service's move.
    fn is_starting(&self) -> bool {
        let moves = self.definition.as_ref().is_some_and(|it| it.moves_on_failure);
        let is_repeated = self.of_master.reason.is_some() && self.of_master.in_a_row > 1;
        self.master_sequence().is_some_and(|it| it.has_runs() && !it.is_stopping())
            && self.left_down.is_none()
            && !self.works()
            && (moves || !is_repeated)
    }

    /// Whether it did not work on this master at the last report.
    pub(super) fn is_down(&self) -> bool {
        self.state == ServiceState::Failed
    }

    fn works(&self) -> bool {
        self.is_started()
            && matches!(
                self.observed.checks,
                Some(ProbeState::Passes | ProbeState::Inconclusive(_))
            )
    }

    pub(super) fn sequence(&self) -> Option<&Sequence> {
        self.sequence.as_ref()
    }

    pub(super) fn master_sequence(&self) -> Option<&Sequence> {
        self.sequence.as_ref().filter(|it| it.context.role == Role::Master)
    }

    /// Whether no process of it is running.
    pub(super) fn is_idle(&self) -> bool {
        self.sequence.is_none() && self.cleanup.is_idle()
    }

    /// Whether nothing is left of a service whose file was deleted.
    pub(super) fn is_gone(&self) -> bool {
        let has_file = self.definition.is_some() || self.mistake.is_some();
        let has_addresses = self.observed.has_new_addresses || self.observed.holds_addresses;
        !has_file && !has_addresses && self.sequence.is_none() && self.cleanup.is_empty()
    }

    pub(super) fn knows_health(&self) -> bool {
        self.definition.is_none() || self.observed.health != ProbeState::Unknown
    }

    pub(super) fn has_position(&self) -> bool {
        self.definition.as_ref().is_some_and(|definition| definition.has_position)
    }

    pub(super) fn to_record(&self) -> impl Iterator<Item = &AppliedStep> + Clone {
        self.cleanup.steps().chain(self.sequence.iter().flat_map(Sequence::to_record))
    }

    /// The term of which it may hold something that the end of a lease does not remove; zero if
    /// that is not known.
    pub(super) fn open_term(&self) -> Option<u64> {
        let known = master_term(self.to_record()).max(self.permanent_term());
        if known.is_none() && self.has_lost_record {
            return Some(0);
        }
        known
    }

    /// The term in which it has addresses or routes without a lifetime.
    fn permanent_term(&self) -> Option<u64> {
        let is_permanent = self.definition.as_ref().is_some_and(|it| it.is_permanent);
        let (role, term) = self.wanted?;
        if is_permanent && role == Role::Master { Some(term) } else { None }
    }

    /// Whether it may hold something that no supervisor would stop.
    pub(super) fn needs_runner(&self) -> bool {
        !self.cleanup.is_empty()
            || self.has_lost_record
            || self.permanent_term().is_some()
            || self.sequence.as_ref().is_some_and(|it| it.unrestarted().next().is_some())
    }

    /// How long a planned stop of its steps may take; none without steps.
    pub(super) fn stop_time(&self) -> Option<Duration> {
        let running = self.master_sequence().filter(|it| it.has_runs());
        let defined = self.definition.as_ref().filter(|it| !it.run.is_empty());
        running.map(|it| it.context.stop_time()).max(defined.map(|it| it.stop))
    }

    pub(super) fn next_wake(&self, now: Moment) -> Option<Moment> {
        let all = [
            self.sequence.as_ref().and_then(|it| it.next_wake(now)),
            self.cleanup.next_wake(),
            self.of_master.restart_at,
            self.of_backup.restart_at,
            self.trial_end().filter(|end| !now.may_have_reached(*end)),
        ];
        all.into_iter().flatten().reduce(Moment::earliest)
    }

    /// `store_failure` says why nothing new can be recorded.
    pub(super) fn report(&mut self, store_failure: Option<&str>, wall_ms: u64) -> LocalService {
        let hindrance = self.obstacle();
        let failure = self.failure(store_failure);
        let state = if self.is_master() && failure.is_some() {
            ServiceState::Failed
        } else {
            self.progress()
        };
        if state != self.state || self.since_ms == 0 {
            self.state = state;
            self.since_ms = wall_ms;
        }
        let last_failure = self.failed_run.as_ref().map(|run| run.reason.clone());
        let ineligible = match &last_failure {
            Some(why) if self.is_barred_by_failed_run() => {
                Some(format!("its last run has failed: {why}"))
            }
            Some(_) | None => None,
        };
        let definition = self.definition.as_deref();
        LocalService {
            digest: definition.map(|it| it.digest.clone()),
            addresses: definition.map(|it| it.addresses.clone()).unwrap_or_default(),
            state,
            since_ms: self.since_ms,
            failure: failure.or_else(|| self.last_failed_stop()),
            last_failure,
            failed_step: self.failed_run.as_ref().and_then(|run| run.step.clone()),
            is_failure_shared: self.is_failure_shared(),
            trial_ms: self.trial_time().map(as_ms),
            is_starting: hindrance.is_none() && store_failure.is_none() && self.is_starting(),
            has_failed_run: hindrance.is_none() && ineligible.is_some(),
            has_failed_stop: self.cleanup.failed().next().is_some(),
            awaits_stop: master_term(self.cleanup.steps()).is_some(),
            runs_after_failed_stop: self.last_failed_stop().is_some()
                && keeps(RunnerRule::FailedStopLasts),
            awaits_backup: self.wants_backup_steps()
                && (!self.is_started() || self.rerun.is_pending()),
            obstacle: hindrance.or(ineligible),
            mistake: self.mistake.clone(),
            refusal: self.observed.refusal.clone(),
            is_unconfirmed: self.observed.is_unconfirmed,
            probe_limit: match (&self.observed.health, &self.observed.checks) {
                (ProbeState::Inconclusive(health), Some(ProbeState::Inconclusive(check))) => {
                    Some(format!("check {check}; health {health}"))
                }
                (ProbeState::Inconclusive(why), _) => Some(format!("health {why}")),
                (_, Some(ProbeState::Inconclusive(why))) => Some(format!("check {why}")),
                _ => None,
            },
            has_stop_step: definition.is_some_and(has_stop_script),
            is_permanent: definition.is_some_and(|it| it.is_permanent),
        }
    }

    /// Why the service does not work in its present role.
    fn failure(&self, store_failure: Option<&str>) -> Option<String> {
        if let Some(why) = &self.left_down {
            return Some(why.clone());
        }
        let (role, _) = self.wanted?;
        if role == Role::Backup {
            return self.of_backup.reason.clone();
        }
        if let Some(why) = self.of_master.reason.clone().or_else(|| self.obstacle()) {
            return Some(why);
        }
        // A record that cannot be written only keeps steps from starting.
        if self.works() { None } else { store_failure.map(str::to_owned) }
    }

    /// The state of a service that has not failed on the master.
    fn progress(&self) -> ServiceState {
        if self.is_master() {
            return if self.works() { ServiceState::Running } else { ServiceState::Starting };
        }
        if self.master_sequence().is_some() {
            return ServiceState::Stopping;
        }
        let is_cleaned_up = self.sequence.is_none() && self.cleanup.is_empty();
        match self.wanted {
            Some(_) if self.is_started() => ServiceState::Backup,
            None if self.is_stopped && is_cleaned_up => ServiceState::Stopped,
            Some(_) | None => ServiceState::Idle,
        }
    }

    /// A master is trying the service again, so there only a new failure counts.
    fn is_barred_by_failed_run(&self) -> bool {
        if self.is_master() {
            self.keeps_failing
        } else {
            !self.is_stopped && !self.is_failure_shared() && keeps(RunnerRule::FailedRunLasts)
        }
    }

    fn is_failure_shared(&self) -> bool {
        self.failed_run.as_ref().is_some_and(|run| run.is_shared)
    }

    /// The service runs again after its `stop` has failed. Nothing shows that the next one will work.
    fn last_failed_stop(&self) -> Option<String> {
        let why = self.sequence.as_ref()?.inherited.failure.as_ref()?;
        Some(format!("its last stop failed: {why}"))
    }

    /// Why it could not work on this node.
    fn obstacle(&self) -> Option<String> {
        let failed_stop = self.cleanup.failed().next().map(|(_, why)| why.to_owned());
        if failed_stop.is_some() || self.is_stopped {
            return failed_stop;
        }
        if self.definition.is_none() {
            let is_broken = self.mistake.is_some() && !self.is_addition;
            return is_broken.then(|| HAS_MISTAKE.to_owned());
        }
        if let Some(Leftover::Failed(why)) = &self.leftover
            && self.sequence.is_none()
        {
            return Some(why.clone());
        }
        if let Some(fault) = &self.observed.network_fault {
            return Some(fault.clone());
        }
        match &self.observed.health {
            ProbeState::Fails(why) => Some(format!("health {why}")),
            ProbeState::Passes | ProbeState::Inconclusive(_) | ProbeState::Unknown => None,
        }
    }
}

/// The units of `run` that `backup` does not start too.
fn master_only_units(definition: &Definition) -> Vec<String> {
    let units = definition.run.iter().filter_map(Step::unit);
    units
        .filter(|name| !definition.backup.iter().any(|step| step.unit() == Some(name)))
        .map(str::to_owned)
        .collect()
}

fn has_stop_script(definition: &Definition) -> bool {
    definition.run.iter().any(|step| matches!(step, Step::Script(_)) && step.has_stop())
}

fn limits(role: Role, round: &Round<'_>) -> Limits {
    match role {
        Role::Master => round.lease.unwrap_or(Limits { until: round.now, kill: round.now }),
        Role::Backup => Limits { until: NEVER, kill: NEVER.after(BACKUP_STOP_TIME) },
    }
}

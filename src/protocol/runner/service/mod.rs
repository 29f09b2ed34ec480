//! The state machine of one service on this node. It adds the addresses and starts the steps that
//! the node's role requires, restarts the service after a failure, and decides when the node is
//! ineligible to run it.
//!
//! `ServiceRun::advance` does the work of one round. This file has the state, and starts and stops
//! the service. The child modules add the other methods:
//!
//! | module | job |
//! |---|---|
//! | `failures` | counts failures, delays restarts, and detects recovery |
//! | `restart_in_place` | excuses the checks while a single step restarts |
//! | `planned_stop` | orders the services in a planned stop, and notices one that takes too long |
//! | `foreign_steps` | stops steps that this state machine has not started |
//! | `strays` | watches the steps of `run` while this node is not master |
//! | `report` | builds the service's part of the report to the daemon |
//!
//! `wanted` is the goal, and `sequence` holds the steps that actually run:
//!
//! | `wanted` | `sequence` | state |
//! |---|---|---|
//! | `None` | `None` | the service is idle, stopped or deleted |
//! | a role | `None` | the role needs no sequence, or the start has to wait (see `start_wanted`) |
//! | a role | same role, term and steps | the steps start or run, or stop for a restart |
//! | anything else | `Some` | the old steps are stopping, or wait for their turn to stop |
//!
//! There is at most one sequence, so the steps of a new role start only after the old sequence has
//! ended. Steps whose `stop` has not succeeded by then move to `cleanup`.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

mod failures;
mod restart_in_place;
mod planned_stop;
mod foreign_steps;
mod strays;
mod report;

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use core::time::Duration;

use self::planned_stop::Overrun;
pub(super) use self::planned_stop::StopGroup;
use self::restart_in_place::CheckHistory;
use crate::data::types::Moment;
use crate::runner::check_trust::CheckTrust;
use crate::runner::cleanup::{Cleanup, master_term};
use crate::runner::definition::{Definition, Role, Step};
use crate::runner::effects::{ProbeState, ServiceObservation, ServiceOrder};
use crate::runner::lease::Limits;
use crate::runner::leftovers::Leftover;
use crate::runner::messages::ServiceState;
use crate::runner::record::{AppliedStep, FailedRun};
use crate::runner::rerun::{BackupProgress, Rerun, RerunAction};
use crate::runner::round::Round;
use crate::runner::sequence::Sequence;
use crate::runner::slow_failures::SlowFailures;

/// How long `backup` steps get to exit after a forced stop begins, before they are killed. For the
/// master's steps, the lease determines this time.
const BACKUP_STOP_TIME: Duration = Duration::from_secs(2);
/// The deadline for `backup` steps. It is never reached, so they run until they are ordered to
/// stop.
const NEVER: Moment = Moment { boot_ns: u64::MAX / 2, raw_ns: u64::MAX / 2 };
/// The placeholder term for a step that was started in an unknown term, or may not have been
/// started at all.
const UNKNOWN_TERM: u64 = 0;

/// The recent failures of a service in one role.
#[derive(Debug, Default)]
struct Failures {
    /// The number of consecutive failures.
    in_a_row: u32,
    /// When the last failure occurred.
    last: Option<Moment>,
    /// The end of the pause before the next restart.
    restart_at: Option<Moment>,
    /// The error message of the last failure. Cleared when the service works again or the role
    /// ends.
    reason: Option<String>,
}

/// The state of one service on this node.
///
/// The header of `failures` lists the events that change `master_failures`, `keeps_failing` and
/// `failed_run`. These fields are also set and cleared in different places:
///
/// | field | set by | cleared by |
/// |---|---|---|
/// | `has_lost_record` | `Machine`, when it creates the service | `define`; `Machine`, on `fence-confirm` |
/// | `left_down` | `stop_if_failed`, anew in every round | `advance_sequence`, just before that |
/// | `is_on_trial` | `follow_role`, if there is a `failed_run` | `follow_role`, if there is none; `note_working_on_master`, at the end of the trial |
/// | `works_since` | `note_working_on_master` | `note_failed_run`; `note_recovery`, once the master's sequence has ended |
/// | `start_began` | `start_wanted`, for each new sequence | `note_working_on_master` |
/// | `finished_slow_start` | `note_working_on_master` | `Machine::retry_after_slow_starts` |
/// | `restarted_after` | `retry_after_start_of` | `follow_role`; `note_working_on_master`, after `RECOVERED_AFTER` |
/// | `was_started_offline` | `start_wanted`, at the master's first step | `start_wanted`, for each new sequence; `observe`, when the network recovers |
#[derive(Debug, Default)]
pub(super) struct ServiceRun {
    name: String,
    /// The last valid content of the service file, or `None` once the file is deleted.
    pub(super) definition: Option<Arc<Definition>>,
    /// The error message if the service file is currently invalid.
    pub(super) mistake: Option<String>,
    /// Whether the service file was added after the runner started. If such a new file is invalid,
    /// this node can still be master.
    pub(super) is_addition: bool,
    /// Whether the runner's record on disk was lost, so that any step may have been started (R135).
    pub(super) has_lost_record: bool,
    /// Set while this service waits for another service to stop a step or release an address
    /// (R225).
    pub(super) leftover: Option<Leftover>,
    /// The state of the addresses, probes and watched steps, as observed in the latest round.
    observed: ServiceObservation,
    /// The steps that are starting, running or stopping.
    sequence: Option<Sequence>,
    pub(super) cleanup: Cleanup,
    /// The role and term in which the service should be running.
    wanted: Option<(Role, u64)>,
    /// Whether the service has been stopped or removed cluster-wide.
    is_stopped: bool,
    /// Whether a failure of the `health` probes was discarded, and they have no new result yet. The
    /// service is reported as starting meanwhile (R294).
    is_rechecking_health: bool,
    check_history: CheckHistory,
    /// Whether the service was failing when mastership began to end. Cleared with the lease.
    has_failed_before_stop: bool,
    /// The last planned stop, if it took too long and has ended only recently (R298).
    overrun: Option<Overrun>,
    /// When the wait of this stopped service for the end of mastership becomes an outage (R298).
    wait_limit: Option<Moment>,
    /// Whether `wait_limit` had passed in the latest round.
    has_waited_too_long: bool,
    master_failures: Failures,
    backup_failures: Failures,
    /// The failure message of a service that is down and is not restarted because of maintenance
    /// (R144).
    left_down: Option<String>,
    /// Whether the service has failed repeatedly on this master, and has not recovered since.
    keeps_failing: bool,
    /// The last failure of the service while this node was master. Once another node is master,
    /// this failure makes this node ineligible to take over (R177).
    pub(super) failed_run: Option<FailedRun>,
    /// Whether the service is getting another try after the failure in `failed_run`. It is set when
    /// this node's role or term changes, and cleared once the service has worked for long enough.
    is_on_trial: bool,
    /// Since when the currently running steps have been working on this master.
    works_since: Option<Moment>,
    /// Whether `works_since` lay `LONG_RUN` in the past in the latest round, and the service worked.
    has_worked_for_a_minute: bool,
    /// The recent slow failures as master, and the time of the last one (R305).
    slow_failures: Option<(SlowFailures, Moment)>,
    /// When the current start began. Cleared once the service works on this master.
    start_began: Option<Moment>,
    /// When the service began to start. Set only in the round in which that start succeeds, and
    /// only if it took at least `SLOW_START`.
    pub(super) finished_slow_start: Option<Moment>,
    /// The other services for whose slow start this service has already had an extra retry. A
    /// service that fails while another one is starting slowly gets such a retry, but only once for
    /// each other service. Cleared when this service recovers, or when the role or term changes.
    restarted_after: BTreeSet<String>,
    /// Whether the steps were started while one of the service's addresses or interfaces was
    /// unusable.
    was_started_offline: bool,
    /// The progress of a rerun of the `backup` steps (R275).
    rerun: Rerun,
    /// The steps of `run` that are watched by means of their `check`, each with its trust (R330).
    checks: Vec<(Step, CheckTrust)>,
    /// The state in the last report to the daemon.
    state: ServiceState,
    /// When `state` last changed, in milliseconds since the Unix epoch. The next report replaces
    /// zero with the current time.
    since_ms: u64,
    /// Why `state` is `Failed`, or was so just before the present run.
    restart_cause: Option<String>,
}

impl ServiceRun {
    pub(super) fn new(name: &str) -> Self {
        Self { name: name.to_owned(), ..Self::default() }
    }

    /// Runs one round, which moves the service closer to the state that the node's role requires.
    ///
    /// The order matters. `observe` and `follow_role` come first, because they set the fields
    /// `observed` and `wanted`, which all later calls read. Stopping comes before starting: a
    /// sequence that ends passes its unstopped steps to `cleanup`, and `start_wanted` has to see
    /// them before it begins the next sequence.
    pub(super) fn advance(&mut self, round: &mut Round<'_>) {
        let was_stopped = self.is_stopped;
        self.observe(round);
        self.follow_role(round);
        if was_stopped && self.is_master() {
            self.recheck_failed_health(round);
        }
        self.note_shared_failure(round);
        self.overrun.take_if(|overrun| round.now.may_have_reached(overrun.reported_until));

        // First stop what should not be running.
        if let Some(sequence) = self.sequence.take() {
            self.advance_sequence(sequence, round);
        }
        self.time_wait(round);
        self.rerun_backup(round);
        self.watch_strays(round);
        self.cleanup.advance(self.definition.as_deref(), round);

        // Then start what should be running: the addresses, the steps, and finally the checks.
        self.order_addresses(round);
        self.start_wanted(round);
        self.order_checks(round);

        self.note_recovery(round.now);
    }

    /// Stores this round's observations, and reacts if the service's network has recovered.
    fn observe(&mut self, round: &Round<'_>) {
        let observed = round.observed.services.get(&self.name).cloned().unwrap_or_default();

        let has_network_recovered =
            self.observed.network_fault.is_some() && observed.network_fault.is_none();
        if has_network_recovered {
            // The network may have caused the failures so far, so reset the backoff.
            self.master_failures.in_a_row = 0;
            self.master_failures.restart_at = None;

            // Restart the steps if they were started during the network fault. Some programs listen
            // only on the addresses that existed when they started (R155).
            if self.was_started_offline && self.left_down.is_none() {
                self.stop_in_order(round.now);
            }
            self.was_started_offline = false;
        }

        self.is_rechecking_health &= observed.health == ProbeState::Unknown;
        self.observed = observed;
    }

    /// Begins a planned stop of the running steps. They start again if they are still wanted.
    fn stop_in_order(&mut self, now: Moment) {
        if let Some(sequence) = &mut self.sequence {
            sequence.stop_in_order(now);
        }
    }

    /// Updates the role and term in which the service should run, and resets the per-role state if
    /// they have changed.
    fn follow_role(&mut self, round: &Round<'_>) {
        self.is_stopped = round.situation.stopped.contains(&self.name);
        let may_run = self.definition.is_some() && !self.is_stopped;
        let wanted = if may_run { round.duty.map(|duty| (duty.role, duty.term)) } else { None };

        self.has_failed_before_stop = round.is_mastership_ending() && self.is_failing();

        if wanted != self.wanted {
            self.wanted = wanted;
            self.is_on_trial = self.failed_run.is_some();
            self.rerun = Rerun::NotNeeded;
            self.restarted_after.clear();
            for failures in [&mut self.master_failures, &mut self.backup_failures] {
                failures.reason = None;
                failures.restart_at = None;
            }
        }

        if !self.is_master() {
            self.keeps_failing = false;
        }
    }

    /// Discards a failure of the `health` probes, and runs them again at once. A stopped service has
    /// often been repaired just before it is started (R294).
    fn recheck_failed_health(&mut self, round: &mut Round<'_>) {
        if matches!(self.observed.health, ProbeState::Fails(_)) {
            self.observed.health = ProbeState::Unknown;
            self.is_rechecking_health = true;
            self.order(ServiceOrder::RestartHealth, round);
        }
    }

    /// Advances the running steps. They are stopped if the role or the definition has changed, if
    /// the lease has run out, or if the service has failed.
    fn advance_sequence(&mut self, mut sequence: Sequence, round: &mut Round<'_>) {
        sequence.observe(round);
        let now = round.now;
        let role = sequence.context.role;

        if !sequence.is_stopping() {
            self.excuse_checks(&mut sequence, round);
        }

        // A service that fails while it waits for its turn stops here as planned. The failure is
        // not recorded, because the service may have needed another one that has stopped (R297).
        let may_run = self.wanted == Some((role, sequence.context.term))
            || self.may_await_turn(&sequence, round);
        let is_current =
            self.definition.as_ref().is_some_and(|it| sequence.has_steps(it.steps(role)));
        if !may_run || !is_current {
            sequence.stop_in_order(now);
        }
        if sequence.has_overrun(now) {
            self.note_overrun(&sequence, now);
        }

        let limits = limits(role, round);
        if now.may_have_reached(limits.until) {
            sequence.stop(limits.until);
        }

        // During maintenance a failed service is not restarted, and `left_down` holds its error.
        // When this node ceases to be master, record that error as a failed run.
        //
        // `left_down` is cleared in every round. `stop_if_failed` below sets it again if the
        // service is still down.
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

    /// Restarts the `backup` steps when the `health` probe passes again after a failure (R275).
    fn rerun_backup(&mut self, round: &mut Round<'_>) {
        if !self.wants_backup_steps() {
            self.rerun = Rerun::NotNeeded;
            return;
        }

        let progress = match &self.sequence {
            None => BackupProgress::Absent,
            Some(sequence) if !sequence.has_runs() || sequence.is_stopping() => {
                BackupProgress::Absent
            }
            Some(sequence) if !sequence.is_started() => BackupProgress::Starting,
            Some(_) if round.situation.maintenance.is_some() => BackupProgress::LeftAlone,
            Some(_) => BackupProgress::Started,
        };

        let (rerun, action) = self.rerun.next(&self.observed.health, progress);
        self.rerun = rerun;
        match action {
            Some(RerunAction::RestartSteps) => {
                // The `health` probe passes again after a failure, so restart the `backup` steps.
                // The same problem may have made the steps fail too. It is over, so reset their
                // restart delay.
                self.backup_failures.in_a_row = 0;
                self.backup_failures.restart_at = None;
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

    /// Orders the service's addresses to be configured, added or released. They are kept during a
    /// planned stop of the steps, but released at once if the lease is lost.
    fn order_addresses(&self, round: &mut Round<'_>) {
        let ServiceObservation { has_new_addresses, holds_addresses, .. } = self.observed;
        let is_stopping =
            self.master_sequence().is_some_and(Sequence::is_stopping) || self.awaits_turn();

        // An address without an expiry time outlasts the lease. Before it is added, the cluster's
        // replicated state must therefore say that this node may have to clean up (R133). If
        // another service still has the address, that service must release it first (R225).
        let is_permanent = self.definition.as_ref().is_some_and(|it| it.is_permanent);
        let may_add = (round.is_known_holder || !is_permanent) && self.leftover.is_none();

        // Apply changed addresses from the service file. On a master, `ConfigureAddresses` also
        // adds them to the machine, so it has to wait until that is allowed (`may_add`).
        let may_configure = !is_stopping && (may_add || !self.is_master());
        if has_new_addresses && may_configure {
            self.order(ServiceOrder::ConfigureAddresses, round);
        }

        let is_lease_lost = round.lease.is_none_or(|lease| round.now.may_have_reached(lease.until));
        let may_release = !is_stopping || is_lease_lost;
        if self.is_master() && !holds_addresses && may_add {
            self.order(ServiceOrder::HoldAddresses, round);
        } else if !self.is_master() && holds_addresses && may_release {
            self.order(ServiceOrder::ReleaseAddresses, round);
        }
    }

    /// Starts the steps of the wanted role, one at a time, unless the service has to wait.
    fn start_wanted(&mut self, round: &mut Round<'_>) {
        if self.wanted.is_none() {
            return;
        }
        let Some(duty) = round.duty else { return };
        let Some(definition) = self.definition.clone() else { return };
        let steps = definition.steps(duty.role);

        // End the pause after a failure once it has elapsed.
        let failures = self.failures(duty.role);
        if failures.restart_at.is_some_and(|at| round.now.may_have_reached(at)) {
            failures.restart_at = None;
        }

        let is_paused = failures.restart_at.is_some();

        // Begin a new sequence of steps once all of these have finished:
        // - the pause before a restart,
        // - the previous sequence,
        // - another service's release of a step or address that this service needs,
        // - this service's own cleanup.
        //
        // A master needs a sequence even if it has no steps, in order to run the checks.
        let needs_sequence = duty.role == Role::Master || !steps.is_empty();
        if !is_paused
            && self.sequence.is_none()
            && self.leftover.is_none()
            && needs_sequence
            && let Some(inherited) = self.cleanup.hand_over(duty.role, steps)
        {
            let context = round.context(&self.name, &definition, duty);
            self.sequence = Some(Sequence::new(context, steps, inherited));
            self.was_started_offline = false;
            self.start_began = Some(round.now);
        }

        // On a master, the addresses have to be in place before the steps start.
        let may_start = duty.role == Role::Backup || self.has_its_addresses();
        if may_start && let Some(sequence) = &mut self.sequence {
            let had_runs = sequence.has_runs();
            sequence.start_next(limits(duty.role, round), round);

            // Remember if the master's first step starts without a usable network (R155).
            let has_just_begun = !had_runs && sequence.has_runs();
            if has_just_begun && duty.role == Role::Master && self.observed.network_fault.is_some()
            {
                self.was_started_offline = true;
            }
        }
    }

    /// Whether the attempts to add the service's current addresses have finished, successfully or
    /// not.
    fn has_its_addresses(&self) -> bool {
        let observed = &self.observed;
        observed.holds_addresses && observed.are_addresses_settled && !observed.has_new_addresses
    }

    /// Starts the checks once all steps have started, and stops them when the steps begin to stop
    /// or a check has failed.
    fn order_checks(&mut self, round: &mut Round<'_>) {
        let sequence = self.master_sequence().filter(|it| !it.is_stopping());
        // Stop the running checks if one has failed, or if the steps are not up. The exception is a
        // service that has failed during maintenance (`left_down`). It is not restarted, so its
        // checks keep running in order to notice a recovery.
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
            // The checks normally begin with a grace period, which gives the steps time to start. A
            // service without steps restarts nothing after a failure, so its checks resume with no
            // grace period.
            let is_retry = definition.run.is_empty() && self.master_failures.reason.is_some();
            let grace = if is_retry { Duration::ZERO } else { definition.grace };
            self.order(ServiceOrder::StartChecks { grace }, round);
        }
    }

    /// Applies the content of the service file, which is `None` if the file was deleted. Parts of
    /// the service that have not changed keep running.
    pub(super) fn define(&mut self, new: Option<Definition>, round: &mut Round<'_>) {
        if self.definition.as_deref() == new.as_ref() {
            return;
        }

        // The failures of the old definition do not count against the new one.
        let old = core::mem::replace(&mut self.definition, new.map(Arc::new));
        self.master_failures = Failures::default();
        self.backup_failures = Failures::default();
        self.keeps_failing = false;
        self.define_checks();

        let Some(new) = self.definition.clone() else {
            self.failed_run = None;
            return;
        };
        if self.failed_run.as_ref().is_some_and(|run| run.digest != new.digest) {
            self.failed_run = None;
        }
        let is_stop_lowered = old.as_ref().is_some_and(|old| new.stop < old.stop);
        if let Some(sequence) = &mut self.sequence {
            sequence.adopt_stop_time(&new);
            if is_stop_lowered {
                sequence.shorten_stop(new.stop, round.now);
            }
        }
        if is_stop_lowered {
            self.cleanup.shorten(round);
        }
        if let Some(old) = &old {
            self.cleanup.note_change(old, &new);
        }

        // The new definition may add steps that are already running, because the init system or an
        // earlier runner has started them. Stop those steps if this node is not master (it has no
        // lease). Also stop them if the runner's record of started steps was lost.
        let has_lost_record = core::mem::take(&mut self.has_lost_record);
        if round.lease.is_none() || has_lost_record {
            self.stop_foreign_steps(old.as_deref(), &new, has_lost_record, round);
        }
    }

    fn order(&self, order: ServiceOrder, round: &mut Round<'_>) {
        round.effects.services.push((self.name.clone(), order));
    }

    /// Restarts the service's steps at an operator's request.
    pub(super) fn restart(&mut self, now: Moment) {
        self.master_failures = Failures::default();
        self.keeps_failing = false;
        self.overrun = None;
        self.stop_in_order(now);
        // Set the state to `Stopping` at once, so that the restart shows as a change of state.
        // Otherwise the service might be running again by the next report, and its state would seem
        // unchanged.
        self.state = ServiceState::Stopping;
        self.since_ms = 0;
    }

    fn failures(&mut self, role: Role) -> &mut Failures {
        match role {
            Role::Master => &mut self.master_failures,
            Role::Backup => &mut self.backup_failures,
        }
    }

    /// Whether the service should be running in the master role. This is false on a master if the
    /// service is stopped for the whole cluster.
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

    /// Whether the last report showed the service as failed on this master.
    pub(super) fn is_down(&self) -> bool {
        self.state == ServiceState::Failed
    }

    /// Whether all steps have started, no unit is being restarted, and the checks pass.
    fn works(&self) -> bool {
        self.sequence.as_ref().is_some_and(|it| it.is_started() && it.transition().is_none())
            && matches!(
                self.observed.checks,
                Some(ProbeState::Passes | ProbeState::Inconclusive(_))
            )
    }

    pub(super) fn sequence(&self) -> Option<&Sequence> {
        self.sequence.as_ref()
    }

    /// Returns the running steps if they belong to the master role.
    pub(super) fn master_sequence(&self) -> Option<&Sequence> {
        self.sequence.as_ref().filter(|it| it.context.role == Role::Master)
    }

    /// Whether no process of the service is running.
    pub(super) fn is_idle(&self) -> bool {
        self.sequence.is_none() && self.cleanup.is_idle()
    }

    /// Whether the service's file was deleted, and nothing is left to stop or release.
    pub(super) fn is_gone(&self) -> bool {
        let has_file = self.definition.is_some() || self.mistake.is_some();
        let has_addresses = self.observed.has_new_addresses || self.observed.holds_addresses;
        !has_file && !has_addresses && self.sequence.is_none() && self.cleanup.is_empty()
    }

    /// Whether the `health` probes have a result. Also true if the service has no definition.
    pub(super) fn knows_health(&self) -> bool {
        self.definition.is_none() || self.observed.health != ProbeState::Unknown
    }

    pub(super) fn has_position(&self) -> bool {
        self.definition.as_ref().is_some_and(|definition| definition.has_position)
    }

    /// Returns the steps that have to be in the runner's record on disk.
    pub(super) fn to_record(&self) -> impl Iterator<Item = &AppliedStep> + Clone {
        self.cleanup.steps().chain(self.sequence.iter().flat_map(Sequence::to_record))
    }

    /// Returns the latest master term for which this service may still have something to clean up,
    /// such as a started unit or a permanent address. Returns zero if that term is unknown, and
    /// `None` if there is nothing to clean up.
    pub(super) fn open_term(&self) -> Option<u64> {
        let term = master_term(self.to_record()).max(self.permanent_term());
        if term.is_none() && self.has_lost_record {
            return Some(UNKNOWN_TERM);
        }
        term
    }

    /// Returns the current term if this node is master, and the service has addresses or routes
    /// that do not expire by themselves.
    fn permanent_term(&self) -> Option<u64> {
        let is_permanent = self.definition.as_ref().is_some_and(|it| it.is_permanent);
        let (role, term) = self.wanted?;
        if is_permanent && role == Role::Master { Some(term) } else { None }
    }

    /// Whether the service may hold a resource that only a runner can clean up. If the runner dies,
    /// each step's supervisor process stops its own step, but such a resource would remain.
    pub(super) fn needs_runner(&self) -> bool {
        !self.cleanup.is_empty()
            || self.has_lost_record
            || self.permanent_term().is_some()
            || self.sequence.as_ref().is_some_and(|it| it.unrestarted().next().is_some())
    }

    /// Returns how long a planned stop of the master's steps may take, or `None` if there are no
    /// such steps.
    pub(super) fn stop_time(&self) -> Option<Duration> {
        // The running steps may come from an older version of the service file. Use the longer of
        // their stop time and that of the current file.
        let running = self.master_sequence().filter(|it| it.has_runs());
        let defined = self.definition.as_ref().filter(|it| !it.run.is_empty());
        running.map(|it| it.stop_time).max(defined.map(|it| it.stop))
    }

    pub(super) fn next_wake(&self, now: Moment) -> Option<Moment> {
        let all = [
            self.sequence.as_ref().and_then(|it| it.next_wake(now)),
            self.cleanup.next_wake(),
            self.master_failures.restart_at,
            self.backup_failures.restart_at,
            self.overrun.map(|overrun| overrun.reported_until),
            self.wait_limit.filter(|limit| !now.may_have_reached(*limit)),
            self.trial_end().filter(|end| !now.may_have_reached(*end)),
            self.quiet_minute_end().filter(|end| !now.may_have_reached(*end)),
        ];
        all.into_iter().flatten().reduce(Moment::earliest)
    }
}

/// Returns the stop and kill deadlines for the steps of `role`. The master's steps get them from
/// the lease, and must stop at once if there is none. `backup` steps never expire.
fn limits(role: Role, round: &Round<'_>) -> Limits {
    match role {
        Role::Master => round.lease.unwrap_or(Limits { until: round.now, kill: round.now }),
        Role::Backup => Limits { until: NEVER, kill: NEVER.after(BACKUP_STOP_TIME) },
    }
}

//! The thread that runs the role hooks: `master`, `backup`, `no_quorum` and `check`.
//!
//! The `master` hook sets up resources such as an address, and the `backup` hook cleans them up.
//! Three parts work together:
//!
//! - `HookScheduler` decides which hook runs when. It performs no I/O.
//! - The *hook supervisor* is a separate process that runs the hooks. Once it is *armed* with the
//!   lease's deadlines, it stops the master's processes and runs `backup` in time, even if the
//!   daemon hangs.
//! - This thread passes lease updates and the supervisor's reports to the scheduler, and carries
//!   out the scheduler's actions. It also replaces a supervisor that has failed.
//!
//! The module `supervisor` monitors and replaces the supervisor process, and `commands` builds the
//! commands that make it run hooks.
//!
//! A term as master normally passes through these steps. The thread never confirms the end of a
//! term while a process of that term may still be alive.
//!
//! | input | scheduler's action | effect | `span` |
//! |---|---|---|---|
//! | lease `Granted` | `Arm`, then `Run` | the supervisor runs `master` | the new lease |
//! | lease `Extended` | none | an armed supervisor gets the deadlines | the extended lease |
//! | lease `Stop` or `Drain` | `Stop` | the supervisor runs `backup` | ends now |
//! | supervisor reports `Gone` | `Confirm` | the driver may release the lease | `None` |
//!
//! In names, *undo* means the run of `backup` that cleans up after a term as master. An *objection*
//! is a reason why this node is unfit to be master. The hooks are *ready* if a supervisor is ready
//! and `backup` does not have to clean up first.
//!
//! The hooks have at most one objection, and the latest event sets it. Hooks that a reload has just
//! added are *lenient* (`is_lenient`), so that the reload does not depose a master. The first call
//! of `mark_fit` or `mark_unfit` ends the leniency for good.
//!
//! | event | objection | while lenient |
//! |---|---|---|
//! | `open` | the supervisor has not started | none |
//! | the scheduler reports that the hooks are not ready | `NOT_CLEANED_UP` | none |
//! | a hook fails, or the supervisor is abandoned | left to the scheduler | `NOT_CLEANED_UP` |
//! | the supervisor waits for hooks.lock | the supervisor's message | the same |
//! | the supervisor gets hooks.lock after a wait | `NOT_CLEANED_UP` | does not occur |
//! | the scheduler reports the resources as lost | `CHECK_STILL_FAILS` | the same |
//! | the hooks are ready, or the resources are not lost any more | withdrawn | the same |

mod supervisor;
mod commands;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use log::Level;
use quorate_protocol::effects::{ClientRequest, StepDownReason};
use quorate_protocol::types::{Moment, Term};
use quorate_protocol::undo::UndoReport;
use quorate_settings::hooks::HookName;
use quorate_storage::daemon_event::DaemonEvent;
use quorate_supervisor::hooks::handle::HookSupervisorHandle;
use quorate_supervisor::hooks::messages::HookCommand;
use quorate_supervisor::kill_backoff::KillBackoff;
use quorate_supervisor::process_tree::ProcessTree;
use quorate_system::clock;
use quorate_system::interfaces::InterfaceEvents;
use quorate_system::logger::repeated;
use quorate_system::poll::{Deadline, Interest, wait_for_waker, wait_with_waker};
use quorate_wire::codes::Code;

use crate::core::driver::{Driver, Notice};
use crate::core::objections::{ObjectionSource, Objections};
use crate::core::tenants::{LeaseSpan, LeaseUpdate, StopTime, TenantId};
use crate::hooks::applied_state::{self, AppliedState};
use crate::hooks::config::{HookConfig, lock_file, policy};
use crate::hooks::descendants::Descendants;
use crate::hooks::invocation::{InvocationBuilder, hook_of};
use crate::hooks::replaced::AppliedHooks;
use crate::hooks::scheduler::{HookScheduler, SchedulerAction, SchedulerInput, State};
use crate::workload::survivors::Survivors;

/// How long a node holds back from running for election after its `master` hook has failed. During
/// that time, the node runs only if no other node can become master.
const HOLD_OFF: Duration = Duration::from_mins(1);
/// The interval at which network link events are polled while a failed `master` hook waits for its
/// retry.
const LINK_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The value that is published as `applied_term` while the `master` hook has not set up this
/// machine as master.
const NO_APPLIED_TERM: u64 = 0;

/// The longest time that the thread sleeps if nothing happens.
const SLEEP_MAX: Duration = Duration::from_mins(1);
/// The message that says why this node is unfit to be master while the `backup` hook has yet to
/// clean up.
const NOT_CLEANED_UP: &str = "hook backup has not cleaned up after hook master yet";
/// The message that says why this node is unfit to be master. It is used if the `check` hook still
/// fails after `master` was run again.
const CHECK_STILL_FAILS: &str = "hook check still fails after hook master ran again";

/// The parts of the daemon that the role hooks use.
pub(crate) struct RoleHookContext {
    pub driver: Arc<Driver>,
    pub hook_config: Arc<HookConfig>,
    /// The directory that contains hooks.json and hooks.lock.
    pub state_dir: PathBuf,
    /// The path of the control socket, which is passed to the hooks.
    pub socket: PathBuf,
    /// Tracks the processes that hooks leave running. It also gives access to `Objections`, the
    /// list of reasons why this node is unfit to be master.
    pub(crate) survivors: Arc<Survivors>,
    /// Whether the hooks were added by a configuration reload, rather than configured at startup.
    ///
    /// Hooks that exist at startup make the node unfit to be master until `backup` has cleaned up.
    /// At a reload, that would depose a node that is already master. So hooks that a reload adds
    /// make the node unfit only if one of them fails.
    pub is_late: bool,
}

/// The state of the hook supervisor process. The module `supervisor` lists the transitions.
///
/// A `Running` supervisor is in one of three phases, which two flags in `RoleHooks` tell apart:
///
/// | phase | begins with | `was_ready` | `is_locked_out` |
/// |---|---|---|---|
/// | starting | the start of the process | false | false |
/// | waiting for hooks.lock | the report `Waits` | false | true |
/// | ready | the report `Ready` | true | false |
///
/// After a supervisor is lost, `was_ready` is reset before the next one starts. `is_locked_out`
/// stays set until a supervisor reports `Ready`.
enum SupervisorState {
    /// The supervisor is running.
    Running(HookSupervisorHandle),
    /// The supervisor has exited or was killed. The processes that it leaves behind are not
    /// confirmed dead yet.
    Lost(HookSupervisorHandle),
    /// There is no supervisor. A new one will be started at `next`.
    None { next: Moment },
}

/// The state of the thread that runs the role hooks.
pub(crate) struct RoleHooks {
    // ---- the rest of the daemon ----
    driver: Arc<Driver>,
    /// The id under which the driver tracks the hooks as one of the programs that run under the
    /// master's lease.
    tenant: TenantId,
    hook_config: Arc<HookConfig>,
    objections: Arc<Objections>,
    /// Whether a reload has just added the hooks. If so, the node stays fit to be master although
    /// `backup` has not cleaned up yet, so that the reload does not depose a master. See the last
    /// table at the top of this file.
    is_lenient: bool,
    /// The cleanup state that was last reported to the driver.
    reported_undo: Option<UndoReport>,

    // ---- choosing and recording the runs of hooks ----
    scheduler: HookScheduler,
    invocation_builder: InvocationBuilder,
    /// The writer of hooks.json, which records the role that the hooks have applied.
    state_file: AppliedState,
    /// The sequence number of the last `quorate fence-confirm` for this node that was passed to the
    /// scheduler. It keeps a confirmation from being passed twice.
    last_fence_confirm: u64,
    /// The stream of notifications about network links that come up. It is opened before the
    /// `master` hook first runs, so that none is missed.
    links: Option<InterfaceEvents>,

    // ---- the current term as master ----
    /// The term and deadlines of the current lease, while this node is master or is stopping.
    span: Option<LeaseSpan>,
    /// The `backup` command, if its program passed the check of its file permissions when this node
    /// became master. When the term ends, the command is run without repeating that check, so that
    /// stopping does not have to wait for the disk.
    checked_backup: Option<Vec<String>>,
    /// The `master` commands that have run since the last cleanup. A reload may have replaced some
    /// of them.
    applied_hooks: AppliedHooks,
    /// Tracks the background processes that the hooks start while this node is master.
    descendants: Descendants,

    // ---- the supervisor process, managed by the module `supervisor` ----
    supervisor: SupervisorState,
    /// Whether the latest supervisor ever became ready. If it did not, its replacement is started
    /// only after a delay.
    was_ready: bool,
    /// Whether the supervisor is waiting for hooks.lock, which the supervisor of an earlier daemon
    /// still holds.
    is_locked_out: bool,
    /// The lock file that allows only one hook supervisor per state directory.
    lock: PathBuf,
    /// When to send the next heartbeat to the supervisor.
    next_beat: Moment,
    /// The number of heartbeats since the supervisor last sent anything.
    missed_beats: u32,
    /// The orphans that this process has inherited from a lost supervisor.
    orphans: ProcessTree,
    /// The delays between attempts to kill `orphans`.
    backoff: KillBackoff,
}

impl RoleHooks {
    /// Sets up the role hooks with an already running `supervisor`, and registers them with the
    /// driver. Returns `None` if too many programs are already registered for the master's lease.
    pub(crate) fn open(
        context: RoleHookContext,
        supervisor: HookSupervisorHandle,
    ) -> std::io::Result<Option<Self>> {
        let RoleHookContext { driver, hook_config, state_dir, socket, survivors, is_late } =
            context;
        let objections = Arc::clone(survivors.objections());
        let (prev_role, seq, last_term) = applied_state::read(&state_dir);
        let state_file = AppliedState::start(&state_dir)?;

        // Become a subreaper, so that this process inherits the hooks of a supervisor that dies.
        let orphans = ProcessTree::of_strangers()?;

        // Wake this thread for each event, and whenever this node's entry changes in the replicated
        // list of nodes that may hold resources.
        let mailbox = Arc::clone(hook_config.mailbox());
        driver.subscribe(move |notice| {
            if matches!(notice, Notice::Events | Notice::HolderRecord) {
                mailbox.waker().wake();
            }
        });

        // Register for lease updates. If the daemon is just starting, also mark the node as unfit
        // to be master until the hooks have cleaned up. Skip that if a reload has added the hooks
        // (`is_late`), because the node may already be master.
        let Some(tenant) = driver.register_program(hook_config.mailbox()) else { return Ok(None) };
        if !is_late {
            objections.raise(ObjectionSource::Hooks, "the hook supervisor has not started yet");
        }

        let policy = policy(&hook_config.read(), driver.kill_time());
        driver.set_hooks_need_cleanup(policy.requires_backup_success());
        driver.hook_results().set_hooks(&hook_config.read(), NO_APPLIED_TERM);
        let last_fence_confirm = driver.stored_fence_confirm_number();

        Ok(Some(Self {
            driver,
            tenant,
            objections,
            lock: lock_file(&state_dir),
            state_file,
            last_fence_confirm,
            descendants: Descendants::new(survivors, tenant),
            scheduler: HookScheduler::new(policy, seq, last_term),
            hook_config,
            invocation_builder: InvocationBuilder::new(&socket, prev_role),
            supervisor: SupervisorState::Running(supervisor),
            orphans,
            backoff: KillBackoff::default(),
            span: None,
            checked_backup: None,
            applied_hooks: AppliedHooks::default(),
            reported_undo: None,
            next_beat: clock::now(),
            missed_beats: 0,
            was_ready: false,
            is_locked_out: false,
            is_lenient: is_late,
            links: None,
        }))
    }

    /// Runs the thread. Never returns.
    ///
    /// Each round first passes all new inputs to the scheduler, and then carries out the actions
    /// that the scheduler returns. The order of the calls matters: see `follow_links` and
    /// `read_supervisor_reports`.
    pub(crate) fn run(mut self) {
        loop {
            self.collect_changes();
            self.follow_links();
            self.read_supervisor_reports();
            self.send_heartbeat();
            self.replace_lost_supervisor();

            let scheduler_wake = self.run_due_actions();
            self.publish_state();

            // Sleep until the earliest of three times: the scheduler's next action, the next scan
            // of the hooks' processes, and the next poll of the network links. The links are polled
            // while a failed `master` hook waits for its retry, because a link that comes up does
            // not wake this thread.
            let next_process_scan = self.descendants.observe();
            let next_link_poll =
                self.scheduler.pauses_master().then(|| clock::now().after(LINK_POLL_INTERVAL));
            let wake_times = [scheduler_wake, next_process_scan, next_link_poll];
            self.wait(wake_times.into_iter().flatten().reduce(Moment::earliest));
        }
    }

    /// Publishes the state of the hooks for `quorate status` and for the shutdown.
    fn publish_state(&self) {
        let applied_term = match self.scheduler.applied() {
            Some(State::Master(term)) => term.0,
            Some(State::Backup | State::NoQuorum) | None => NO_APPLIED_TERM,
        };
        self.driver.hook_results().set_hooks(&self.hook_config.read(), applied_term);

        // A shutdown waits for `backup`. It also waits for a supervisor that is starting, because
        // that supervisor may be about to run `backup`.
        self.hook_config.set_undoing(self.is_supervisor_starting() || self.scheduler.runs_backup());
    }

    /// Returns whether the supervisor process is still starting up. A supervisor that is blocked
    /// waiting for hooks.lock does not count as starting.
    fn is_supervisor_starting(&self) -> bool {
        let is_running = matches!(self.supervisor, SupervisorState::Running(_));
        is_running && !self.was_ready && !self.is_locked_out
    }

    /// Tells the scheduler when a network link has come up, which may let a failed `master` hook
    /// succeed.
    ///
    /// Call this before reading the supervisor's reports. When the scheduler hears that a hook has
    /// failed, it must already know whether a link came up during the run.
    fn follow_links(&mut self) {
        if !self.scheduler.needs_links() {
            self.links = None;
            return;
        }

        if let Some(links) = &mut self.links {
            if links.has_carrier_event() {
                self.scheduler.on_input(clock::now(), SchedulerInput::LinkUp);
            }
            return;
        }

        // Start watching for links that come up. Without this watch, a failed `master` hook is
        // still retried, but always waits for its usual pause.
        match InterfaceEvents::open() {
            Ok(links) => self.links = Some(links),
            Err(error) => log::debug!("cannot watch the links: {error}"),
        }
    }

    /// Passes changes of the hook settings, the lease and the quorum to the scheduler, as well as
    /// an operator's `fence-confirm`.
    fn collect_changes(&mut self) {
        let now = clock::now();
        let hooks = self.hook_config.read();
        let policy = policy(&hooks, self.driver.kill_time());
        self.scheduler.set_policy(policy);

        // Tell the driver how long a cleanup may take, and whether the cleanup has to succeed.
        let cleanup_time = policy.has_backup.then(|| policy.undo_time(hooks.timeout));
        self.driver.set_stop_time(self.tenant, cleanup_time.map(StopTime::Hooks));
        self.driver.set_hooks_need_cleanup(policy.requires_backup_success());

        self.collect_fence_confirmation(now);

        // Take the pending lease updates. Hooks may set up resources that outlive the lease, and
        // the next master must know which node has to clean them up (R165). So if the cleanup is
        // required to succeed, a new term is held back until the cluster has recorded that this
        // node may hold resources in it (`recorded_term`).
        let recorded_term = self.driver.recorded_term();
        let may_accept_lease =
            |term: Term| !policy.requires_backup_success() || recorded_term == Some(term);
        while let Some(lease_update) = self.hook_config.mailbox().take_admitted(may_accept_lease) {
            self.handle_lease_update(now, lease_update);
        }

        let status = self.driver.status();
        self.invocation_builder.note_master(&status);
        let has_quorum = status.quorum_have >= status.quorum_need;
        self.scheduler.on_input(now, SchedulerInput::Quorum(has_quorum));
    }

    /// Passes a new `quorate fence-confirm` to the scheduler. With that command, an operator states
    /// that this node holds no resources, so a failed `backup` hook counts as having cleaned up.
    fn collect_fence_confirmation(&mut self, now: Moment) {
        let latest = self.driver.fence_confirm_number();
        if latest > self.last_fence_confirm {
            self.last_fence_confirm = latest;
            self.clear_failure(HookName::Backup);
            self.scheduler.on_input(now, SchedulerInput::Confirmed);
        }
    }

    /// Clears the failure that is recorded for the last run of `hook`, if any.
    fn clear_failure(&self, hook: HookName) {
        self.driver.hook_results().record_result(hook, None);
    }

    /// Stores the lease's new deadlines, and passes the update on to the scheduler or the
    /// supervisor.
    fn handle_lease_update(&mut self, now: Moment, lease_update: LeaseUpdate) {
        match lease_update {
            LeaseUpdate::Granted(span) => {
                self.span = Some(span);
                // Clear any failure of the `master` hook that is left over from an earlier term.
                // The hook has not run in the new term yet.
                self.clear_failure(HookName::Master);
                self.scheduler.on_input(now, SchedulerInput::Granted { term: span.term });
            }
            LeaseUpdate::Extended(span) => {
                self.span = Some(span);
                if self.scheduler.is_armed() {
                    let LeaseSpan { until, kill, .. } = span;
                    self.send_command(&HookCommand::Extend {
                        until: until.into(),
                        kill: kill.into(),
                    });
                }
            }
            LeaseUpdate::Stop { term, kill } => {
                self.span = Some(LeaseSpan { term, until: now, kill });
                self.scheduler.on_input(now, SchedulerInput::Stop { term, kill });
            }
            LeaseUpdate::Drain { term, kill } => {
                self.span = Some(LeaseSpan { term, until: now, kill });
                self.scheduler.on_input(now, SchedulerInput::Drain { term, kill });
            }
        }
    }

    /// Marks this node as fit to be master when the hooks have become ready, and as unfit when they
    /// are not ready. The exception is hooks that a reload has just added (`is_lenient`): waiting
    /// for those does not make the node unfit.
    fn note_readiness(&mut self, is_ready: bool) {
        if is_ready {
            self.mark_fit();
        } else if !self.is_lenient {
            self.mark_unfit(NOT_CLEANED_UP);
        }
    }

    /// Marks this node as unfit to be master, for the given reason. Ends the leniency.
    fn mark_unfit(&mut self, reason: &str) {
        self.is_lenient = false;
        self.objections.raise(ObjectionSource::Hooks, reason);
    }

    /// Withdraws the hooks' objection to this node being master, whatever its reason. Ends the
    /// leniency.
    fn mark_fit(&mut self) {
        self.is_lenient = false;
        self.objections.withdraw(ObjectionSource::Hooks);
    }

    /// Carries out all of the scheduler's actions that are due. Returns the time at which the
    /// scheduler wants to be called again.
    fn run_due_actions(&mut self) -> Option<Moment> {
        loop {
            let action = self.scheduler.next_action(clock::now());
            self.report_undo();

            match action {
                SchedulerAction::Idle { wake } => return wake,

                // Actions on the supervisor.
                SchedulerAction::Arm { term, undo } => self.arm(term, undo),
                SchedulerAction::Run { id, state, seq } => {
                    self.run_hook(id, state.hook(), state, seq)
                }
                SchedulerAction::Check { id, state, seq } => {
                    self.run_hook(id, HookName::Check, state, seq)
                }
                SchedulerAction::Stop { kill } => {
                    let undo = self.undo_spec();
                    self.send_command(&HookCommand::Stop { kill: kill.into(), undo });
                }
                SchedulerAction::Postpone { kill } => {
                    self.send_command(&HookCommand::Postpone { kill: kill.into() });
                }
                SchedulerAction::Abandon => {
                    self.abandon_supervisor("it did not stop the master's processes in time")
                }

                // Actions that end a term as master.
                SchedulerAction::Confirm { term } => self.confirm_end_of_term(term),
                SchedulerAction::End { term } => self.driver.end_acting(term),
                SchedulerAction::StepDown => {
                    let reason = StepDownReason::HookFailed;
                    self.driver.submit(ClientRequest::StepDown { hold_off: HOLD_OFF, reason });
                }

                // Changes of the objection. `Lost` is about the resources, not the supervisor.
                SchedulerAction::Lost { is_lost: true } => self.mark_unfit(CHECK_STILL_FAILS),
                SchedulerAction::Lost { is_lost: false } => self.mark_fit(),
                SchedulerAction::Condition { is_ready } => self.note_readiness(is_ready),

                // Records and events.
                SchedulerAction::Record { state, seq } => self.record_applied_state(state, seq),
                SchedulerAction::GiveUp { state } => {
                    let word = state.hook().word();
                    let message = format!("hook {word} failed, and has no retries left");
                    self.driver.report_event(DaemonEvent::new(Code::HookGaveUp, message));
                }
                SchedulerAction::UndoneLate => {
                    let message = "hook backup did not clean up in time: it is retried while this daemon \
                         runs, and until it succeeds no other node starts what it has left";
                    self.driver
                        .report_event(DaemonEvent::new(Code::HookUndoneLate, message.to_owned()));
                }
            }
        }
    }

    /// Tells the driver that no process of `term` is alive any more, so that it may release the
    /// lease. Forgets the lease and the processes of that term.
    fn confirm_end_of_term(&mut self, term: Term) {
        self.span = None;
        self.checked_backup = None;
        self.driver.report_processes_dead(self.tenant, term);
        self.descendants.forget();
    }

    /// Reports to the driver whether the hooks have cleaned up after the last term as master. Call
    /// this before carrying out each scheduler action, because the driver may need the current
    /// cleanup state to handle that action.
    fn report_undo(&mut self) {
        let report = UndoReport { state: self.scheduler.undo_state(), has_fence: self.has_fence() };
        if self.reported_undo != Some(report) {
            self.reported_undo = Some(report);
            self.driver.set_hook_undo(report);
        }
    }

    /// Returns whether a `fence` hook is in effect. It must have been configured when the daemon
    /// started, and must still be configured.
    fn has_fence(&self) -> bool {
        self.hook_config.has_fence_gate() && self.hook_config.read().fence.is_some()
    }

    /// Records `state` as the role that the hooks have set up on this machine.
    fn record_applied_state(&mut self, state: Option<State>, seq: u64) {
        // In the states `Backup` and `NoQuorum`, the cleanup is complete. Forget which `master`
        // commands have run, because nothing that they have set up is left.
        if matches!(state, Some(State::Backup | State::NoQuorum)) {
            self.applied_hooks.clear();
        }

        let role = state.map(hook_of).map(|(_, role)| role);
        self.invocation_builder.record_applied_role(role);
        self.state_file.put(state, seq, self.scheduler.last_term());
    }

    /// Sleeps until the next round is due. A notification from the driver or a reload always ends
    /// the sleep early. The rest depends on the supervisor:
    ///
    /// | `SupervisorState` | the sleep ends at the earliest of |
    /// |---|---|
    /// | `Running` | the timeout, a report from the supervisor |
    /// | `Lost` | the next attempt to kill its processes; the timeout does not apply |
    /// | `None` | the timeout, the start of the next supervisor |
    ///
    /// The timeout is `wake`, but at most `SLEEP_MAX`. While the supervisor is busy, the timeout
    /// also ends at the next heartbeat.
    fn wait(&mut self, wake: Option<Moment>) {
        let now = clock::now();
        let time_until = |moment: Moment| moment.held_since(now);
        let mut timeout = wake.map_or(SLEEP_MAX, time_until).min(SLEEP_MAX);
        if self.scheduler.is_busy() {
            timeout = timeout.min(time_until(self.next_beat));
        }

        let waker = self.hook_config.mailbox().waker();
        let deadline = Deadline::after(timeout);
        let outcome = match &self.supervisor {
            SupervisorState::Running(handle) => {
                wait_with_waker(handle, Interest::Reading, waker, Some(deadline)).map(drop)
            }
            SupervisorState::Lost(_) => {
                let pause = self.backoff.pause(now);
                wait_for_waker(waker, Deadline::after(pause)).map(drop)
            }
            SupervisorState::None { next } => {
                wait_for_waker(waker, Deadline::after(timeout.min(time_until(*next)))).map(drop)
            }
        };

        if let Err(error) = outcome {
            repeated(Level::Error, format!("cannot wait for the hook supervisor: {error}"));
        }
    }
}

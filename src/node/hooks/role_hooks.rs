//! The thread of the role hooks: passes events to the scheduler, and carries out its actions
//! through the hook supervisor. It never confirms that mastership is over while anything of it may
//! be alive.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use log::Level;
use quorate_config::settings::hooks::{HookName, Hooks};
use quorate_config::wire::codes::Code;
use quorate_protocol::effects::{ClientRequest, StepDownReason};
use quorate_protocol::types::{Moment, Term};
use quorate_protocol::undo::UndoReport;
use quorate_supervisor::channel::ChannelMessage;
use quorate_supervisor::hooks::handle::HookSupervisorHandle;
use quorate_supervisor::hooks::messages::{HookCommand, HookExit, HookReport, HookSpec};
use quorate_supervisor::hooks::{BEAT, BEATS_MISSED_MAX};
use quorate_supervisor::kill_backoff::KillBackoff;
use quorate_supervisor::process_tree::{Left, ProcessTree};
use quorate_supervisor::resume_timer;
use quorate_system::clock;
use quorate_system::interfaces::InterfaceEvents;
use quorate_system::poll::{Deadline, Interest, wait_for_waker, wait_with_waker};

use crate::core::driver::{Driver, Notice};
use crate::core::lease_holders::{HolderId, LeaseSpan, LeaseUpdate, StopTime};
use crate::core::objections::{ObjectionSource, Objections};
use crate::events::DaemonEvent;
use crate::events::logger::repeated;
use crate::hooks::applied_state::{self, AppliedState};
use crate::hooks::config::{HookConfig, lock_file, policy};
use crate::hooks::descendants::Descendants;
use crate::hooks::invocation::{HookTrigger, InvocationBuilder, hook_of};
use crate::hooks::outcome;
use crate::hooks::replaced::AppliedHooks;
use crate::hooks::scheduler::{HookScheduler, SchedulerAction, SchedulerInput, State};
use crate::workload::survivors::Survivors;

/// How long a node whose `master` hook failed does not stand again, unless no other node can.
const HOLD_OFF: Duration = Duration::from_secs(60);
/// The interval at which link events are read while `master` waits for its next attempt.
const LINKS_EVERY: Duration = Duration::from_millis(250);
/// The pause between attempts to start a supervisor.
const START_AGAIN: Duration = Duration::from_secs(5);
/// How long the thread sleeps if nothing happens.
const POLL_AGAIN: Duration = Duration::from_secs(60);
/// The objection to this node until its hooks have undone what ran as master.
const NOT_UNDONE: &str = "hook backup has not cleaned up after hook master yet";
/// The objection to this node when `check` still fails after `master` ran again.
const LOST: &str = "hook check still fails after hook master ran again";

/// What the role hooks need from the rest of the daemon.
pub(crate) struct RoleHookContext {
    pub driver: Arc<Driver>,
    pub hook_config: Arc<HookConfig>,
    /// The directory of the record and the lock.
    pub state_dir: PathBuf,
    /// The control socket, for hooks.
    pub socket: PathBuf,
    /// Where hooks object to this node as master, and record their processes.
    pub(crate) survivors: Arc<Survivors>,
    /// Whether this node took part in elections before it had hooks. Objections then count only
    /// from the first failure on, so that no node loses mastership through a reload.
    pub is_late: bool,
}

/// The state of the supervisor.
enum Guard {
    /// It is running.
    Running(HookSupervisorHandle),
    /// It has ended or was killed; what it left behind is not yet confirmed dead.
    Lost(HookSupervisorHandle),
    /// There is none, and the next one is started at `next`.
    None { next: Moment },
}

/// The role hooks, and everything that runs them.
pub(crate) struct RoleHooks {
    driver: Arc<Driver>,
    holder: HolderId,
    hook_config: Arc<HookConfig>,
    objections: Arc<Objections>,
    lock: PathBuf,
    record: AppliedState,
    /// The number of the last confirmation that the scheduler knows, or that preceded this process.
    confirmation: u64,
    descendants: Descendants,
    scheduler: HookScheduler,
    invocation_builder: InvocationBuilder,
    supervisor: Guard,
    /// Processes that a lost supervisor left to this one.
    strangers: ProcessTree,
    backoff: KillBackoff,
    span: Option<LeaseSpan>,
    /// The `backup` command that was checked when this mastership began. Undoing it needs no disk
    /// access on this thread.
    checked_backup: Option<Vec<String>>,
    applied_hooks: AppliedHooks,
    /// What the node knows of these hooks.
    reported: Option<UndoReport>,
    next_beat: Moment,
    missed: u32,
    /// Whether the last supervisor ever became ready: one that did not is not replaced at once.
    was_ready: bool,
    /// Whether the supervisor waits for that of an earlier daemon.
    is_locked_out: bool,
    /// Whether there was no objection yet, because the hooks were added by a reload.
    is_lenient: bool,
    /// Open from before the first run of `master`, so that no link comes up unseen.
    links: Option<InterfaceEvents>,
}

impl RoleHooks {
    /// Uses a supervisor that was started before any thread; none if this node has no room for
    /// another holder of mastership.
    pub(crate) fn open(
        around: RoleHookContext,
        supervisor: HookSupervisorHandle,
    ) -> std::io::Result<Option<Self>> {
        let RoleHookContext { driver, hook_config, state_dir, socket, survivors, is_late } = around;
        let objections = Arc::clone(survivors.objections());
        let (role, seq, last_term) = applied_state::read(&state_dir);
        let record = AppliedState::start(&state_dir)?;
        let strangers = ProcessTree::of_strangers()?;
        let mailbox = Arc::clone(hook_config.mailbox());
        driver.subscribe(move |notice| {
            if matches!(notice, Notice::Events | Notice::Holders) {
                mailbox.waker().wake();
            }
        });
        let Some(holder) = driver.join(hook_config.mailbox()) else { return Ok(None) };
        if !is_late {
            objections.object(ObjectionSource::Hooks, "the hook supervisor has not started yet");
        }
        let policy = policy(&hook_config.read(), driver.kill_time());
        driver.set_hooks_need_cleanup(policy.requires_backup_success());
        driver.hook_results().follow(&hook_config.read(), 0);
        let confirmation = driver.stored_confirmation();
        Ok(Some(Self {
            driver,
            holder,
            objections,
            lock: lock_file(&state_dir),
            record,
            confirmation,
            descendants: Descendants::new(survivors, holder),
            scheduler: HookScheduler::new(policy, seq, last_term),
            hook_config,
            invocation_builder: InvocationBuilder::new(&socket, role),
            supervisor: Guard::Running(supervisor),
            strangers,
            backoff: KillBackoff::default(),
            span: None,
            checked_backup: None,
            applied_hooks: AppliedHooks::default(),
            reported: None,
            next_beat: clock::now(),
            missed: 0,
            was_ready: false,
            is_locked_out: false,
            is_lenient: is_late,
            links: None,
        }))
    }

    /// Runs the thread; never returns.
    pub(crate) fn run(mut self) {
        loop {
            self.collect_changes();
            self.follow_links();
            self.read_supervisor_events();
            self.beat();
            self.replace_lost_supervisor();
            let wake = self.run_due_actions();
            let applied = match self.scheduler.applied() {
                Some(State::Master(term)) => term.0,
                Some(State::Backup | State::NoQuorum) | None => 0,
            };
            self.driver.hook_results().follow(&self.hook_config.read(), applied);
            let is_starting = matches!(self.supervisor, Guard::Running(_))
                && !self.was_ready
                && !self.is_locked_out;
            self.hook_config.set_undoing(is_starting || self.scheduler.runs_backup());
            let wakes = wake.into_iter().chain(self.descendants.observe());
            let retries = self.scheduler.pauses_master().then(|| clock::now().after(LINKS_EVERY));
            let wakes = wakes.chain(retries);
            self.wait(wakes.reduce(Moment::earliest));
        }
    }

    /// Reports links that have come up. The scheduler has to learn of them before the end of a run.
    fn follow_links(&mut self) {
        if !self.scheduler.needs_links() {
            self.links = None;
        } else if let Some(links) = &mut self.links {
            if links.has_carrier_event() {
                self.scheduler.on_input(clock::now(), SchedulerInput::LinkUp);
            }
        } else {
            let complain = |error: &std::io::Error| log::debug!("cannot watch the links: {error}");
            self.links = InterfaceEvents::open().inspect_err(complain).ok();
        }
    }

    /// Collects changes of hooks, mastership and quorum.
    fn collect_changes(&mut self) {
        let now = clock::now();
        let hooks = self.hook_config.read();
        let policy = policy(&hooks, self.driver.kill_time());
        self.scheduler.set_policy(policy);
        let undo_time = policy.has_backup.then(|| policy.undo_time(hooks.timeout));
        self.driver.set_stop_time(self.holder, undo_time.map(StopTime::Hooks));
        self.driver.set_hooks_need_cleanup(policy.requires_backup_success());
        let confirmation = self.driver.confirmation();
        if confirmation > self.confirmation {
            self.confirmation = confirmation;
            self.driver.hook_results().note(HookName::Backup, None);
            self.scheduler.on_input(now, SchedulerInput::Confirmed);
        }
        // The record of holders names this node before its hooks set anything up (R165).
        let recorded = self.driver.recorded_term();
        while let Some(lease_update) = self
            .hook_config
            .mailbox()
            .take_admitted(|term| !policy.requires_backup_success() || recorded == Some(term))
        {
            self.lease_update(now, lease_update);
        }
        let status = self.driver.status();
        self.invocation_builder.note_master(&status);
        let has_quorum = status.quorum_have >= status.quorum_need;
        self.scheduler.on_input(now, SchedulerInput::Quorum(has_quorum));
    }

    fn lease_update(&mut self, now: Moment, lease_update: LeaseUpdate) {
        match lease_update {
            LeaseUpdate::Granted(span) => {
                self.span = Some(span);
                // Until it has run in this term, it counts as not having succeeded yet.
                self.driver.hook_results().note(HookName::Master, None);
                self.scheduler.on_input(now, SchedulerInput::Granted { term: span.term });
            }
            LeaseUpdate::Extended(span) => {
                self.span = Some(span);
                if self.scheduler.is_armed() {
                    let LeaseSpan { until, kill, .. } = span;
                    self.order(&HookCommand::Extend { until: until.into(), kill: kill.into() });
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

    /// Processes everything that the supervisor sent, before its silence is judged.
    fn read_supervisor_events(&mut self) {
        while let Guard::Running(post) = &self.supervisor {
            match post.try_receive() {
                ChannelMessage::Received(report) => {
                    self.missed = 0;
                    self.handle_report(report);
                }
                ChannelMessage::Nothing => return,
                ChannelMessage::End => self.lose("it exited"),
            }
        }
    }

    fn handle_report(&mut self, report: HookReport) {
        let now = clock::now();
        match report {
            HookReport::Ready { notes } => {
                notes.iter().for_each(|note| log::debug!("hook supervisor: {note}"));
                resume_timer::warning()
                    .inspect(|warning| log::warn!("the hook supervisor {warning}"));
                if std::mem::take(&mut self.is_locked_out) {
                    log::info!("the hook supervisor has acquired hooks.lock");
                    self.object(NOT_UNDONE);
                }
                self.was_ready = true;
                self.scheduler.on_input(now, SchedulerInput::Ready);
            }
            HookReport::Waits { words } => {
                self.is_locked_out = true;
                log::warn!("hooks cannot run yet: {words}");
                self.object(&words);
            }
            HookReport::Line { id, text } => {
                if let Some(hook) = self.scheduler.hook_of(id) {
                    outcome::line(hook, &text);
                }
            }
            HookReport::Ended { id, end, last, dropped, took_ms } => {
                if let Some(hook) = self.scheduler.hook_of(id) {
                    let ran = outcome::HookOutcome { end, last, dropped, took_ms };
                    outcome::report(&self.driver, hook, &ran);
                }
                if self.is_lenient && !end.is_success() {
                    self.object(NOT_UNDONE);
                }
                self.scheduler.on_input(now, SchedulerInput::Ended { id, end });
            }
            HookReport::Gone => self.scheduler.on_input(now, SchedulerInput::Gone),
            HookReport::Beat => {}
            HookReport::Failed { words } => self.lose(&words),
        }
    }

    /// Sends a beat to a busy supervisor, and counts for how long it has been silent. Time in which
    /// this process was stopped itself counts as one beat.
    fn beat(&mut self) {
        let now = clock::now();
        if !self.scheduler.is_busy() {
            (self.missed, self.next_beat) = (0, now.after(BEAT));
        } else if now.may_have_reached(self.next_beat) {
            self.next_beat = now.after(BEAT);
            self.missed += 1;
            if self.missed > BEATS_MISSED_MAX {
                self.lose("it stopped responding");
            } else {
                self.order(&HookCommand::Beat);
            }
        }
    }

    fn object(&mut self, reason: &str) {
        self.is_lenient = false;
        self.objections.object(ObjectionSource::Hooks, reason);
    }

    /// Kills a supervisor that is of no use any more, with everything that it runs.
    fn lose(&mut self, why: &str) {
        if self.is_lenient {
            self.object(NOT_UNDONE);
        }
        let next = clock::now().after(START_AGAIN);
        if let Guard::Running(post) = std::mem::replace(&mut self.supervisor, Guard::None { next })
        {
            post.kill();
            let message = format!("lost the hook supervisor: {why}");
            self.driver.report_event(DaemonEvent::new(Code::GuardLost, message));
            self.supervisor = Guard::Lost(post);
            self.scheduler.on_input(clock::now(), SchedulerInput::Broken);
        }
    }

    /// Cleans up after a lost supervisor, then starts another.
    fn replace_lost_supervisor(&mut self) {
        if let Guard::Lost(post) = &self.supervisor {
            if !post.is_reaped() || self.strangers.clear() == Left::Something {
                return self.log_survivors();
            }
            self.backoff = KillBackoff::default();
            let pause = if self.was_ready { Duration::ZERO } else { START_AGAIN };
            self.was_ready = false;
            self.supervisor = Guard::None { next: clock::now().after(pause) };
            self.scheduler.on_input(clock::now(), SchedulerInput::Swept);
        }
        let Guard::None { next } = self.supervisor else { return };
        if clock::now().has_surely_reached(next) {
            self.missed = 0;
            self.supervisor = match HookSupervisorHandle::start(
                Some(&self.lock),
                self.hook_config.limits(),
                None,
            ) {
                Ok(post) => Guard::Running(post),
                Err(error) => {
                    let why = format!("cannot start the hook supervisor: {error}");
                    repeated(Level::Error, why);
                    Guard::None { next: clock::now().after(START_AGAIN) }
                }
            };
        }
    }

    /// Reports processes that hang in the kernel and survive SIGKILL.
    fn log_survivors(&mut self) {
        if self.backoff.is_report_due(clock::now()) {
            log::error!(
                "killing the processes of a lost hook supervisor: {}; until they have exited, no \
                 hook runs, and this node does not vote if they ran as master",
                self.strangers.names()
            );
        }
    }

    /// Carries out all actions that are due. Returns when to continue.
    fn run_due_actions(&mut self) -> Option<Moment> {
        loop {
            let verdict = self.scheduler.next_action(clock::now());
            self.report_undo();
            match verdict {
                SchedulerAction::Idle { wake } => return wake,
                SchedulerAction::Arm { term, undo } => self.arm(term, undo),
                SchedulerAction::Run { id, state, seq } => self.start(id, state.hook(), state, seq),
                SchedulerAction::Check { id, state, seq } => {
                    self.start(id, HookName::Check, state, seq)
                }
                SchedulerAction::Lost { is_lost: true } => self.object(LOST),
                SchedulerAction::Stop { kill } => {
                    let undo = self.undo_spec();
                    self.order(&HookCommand::Stop { kill: kill.into(), undo });
                }
                SchedulerAction::Postpone { kill } => {
                    self.order(&HookCommand::Postpone { kill: kill.into() });
                }
                SchedulerAction::Abandon => {
                    self.lose("it did not stop the master's processes in time")
                }
                SchedulerAction::Confirm { term } => {
                    (self.span, self.checked_backup) = (None, None);
                    self.driver.gone(self.holder, term);
                    self.descendants.forget();
                }
                SchedulerAction::End { term } => self.driver.end_acting(term),
                SchedulerAction::StepDown => {
                    let reason = StepDownReason::HookFailed;
                    self.driver.submit(ClientRequest::StepDown { hold_off: HOLD_OFF, reason });
                }
                SchedulerAction::Condition { is_ready: true }
                | SchedulerAction::Lost { is_lost: false } => {
                    self.is_lenient = false;
                    self.objections.withdraw(ObjectionSource::Hooks);
                }
                SchedulerAction::Condition { is_ready: false } if self.is_lenient => {}
                SchedulerAction::Condition { is_ready: false } => self.object(NOT_UNDONE),
                SchedulerAction::Record { state, seq } => self.note(state, seq),
                SchedulerAction::GiveUp { state } => {
                    let word = hook_of(state).0.word();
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

    /// Tells the node whether its last term is undone, before any action that depends on it.
    fn report_undo(&mut self) {
        let report = UndoReport { state: self.scheduler.undo_state(), has_fence: self.has_fence() };
        if self.reported.replace(report) != Some(report) {
            self.driver.set_hook_undo(report);
        }
    }

    fn has_fence(&self) -> bool {
        self.hook_config.gates_fence() && self.hook_config.read().fence.is_some()
    }

    fn arm(&mut self, term: Term, undo: Option<u64>) {
        let now = clock::now();
        // A mastership that has to be undone after its supervisor was lost has no time left for
        // acting.
        let span = self.span.filter(|span| span.term == term);
        let (until, kill) = span.map_or((now, now), |span| (span.until, span.kill));
        let undo = undo.and_then(|_| self.undo_spec());
        self.order(&HookCommand::Arm { until: until.into(), kill: kill.into(), undo });
    }

    /// The run that undoes mastership, with the current facts.
    fn undo_spec(&mut self) -> Option<HookSpec> {
        let (id, seq) = self.scheduler.undo()?;
        let hooks = self.hook_config.read();
        if let Some(own) =
            self.checked_backup.as_ref().filter(|it| Some(*it) == hooks.backup.as_ref())
        {
            let trigger = self.trigger(HookName::Backup, State::Backup, seq);
            let status = self.driver.status();
            let spec = self.invocation_builder.spec_of(own, id, trigger, &hooks, &status);
            return Some(HookSpec { cmd: self.applied_hooks.before(spec.cmd, &hooks), ..spec });
        }
        let spec = self.spec(id, HookName::Backup, State::Backup, seq).unwrap_or_else(|why| {
            log::error!("hook backup cannot clean up: {why}");
            None
        })?;
        self.checked_backup.clone_from(&hooks.backup);
        Some(spec)
    }

    fn spec(
        &self,
        id: u64,
        hook: HookName,
        state: State,
        seq: u64,
    ) -> Result<Option<HookSpec>, String> {
        let hooks: Arc<Hooks> = self.hook_config.read();
        let trigger = self.trigger(hook, state, seq);
        let mut spec = self.invocation_builder.spec(id, trigger, &hooks, &self.driver.status())?;
        if let (HookName::Backup, Some(spec)) = (hook, &mut spec) {
            spec.cmd = self.applied_hooks.before(std::mem::take(&mut spec.cmd), &hooks);
        }
        Ok(spec)
    }

    /// A hook never gets the term of another master, which would pass for its token.
    fn trigger(&self, hook: HookName, state: State, seq: u64) -> HookTrigger<'static> {
        let role = hook_of(state).1;
        let term = match state {
            State::Master(term) => term,
            State::Backup | State::NoQuorum => self.scheduler.last_term(),
        };
        HookTrigger { hook, event: hook.word(), role, term, seq, reason: None, lost: None }
    }

    fn start(&mut self, id: u64, hook: HookName, state: State, seq: u64) {
        (self.missed, self.next_beat) = (0, clock::now().after(BEAT));
        if let (HookName::Master, State::Master(term), Guard::Running(post)) =
            (hook, state, &self.supervisor)
        {
            self.descendants.watch(post.pid(), term);
            if self.applied_hooks.add(&self.hook_config.read()) {
                let undo = self.undo_spec();
                self.order(&HookCommand::Rearm { undo });
            }
        }
        match self.spec(id, hook, state, seq) {
            Ok(Some(spec)) => self.order(&HookCommand::Run(spec)),
            // The hook was removed from node.yaml meanwhile.
            Ok(None) => self.ended_at_once(id, HookExit::Code(0)),
            Err(why) => {
                outcome::report_not_started(&self.driver, hook, why);
                self.ended_at_once(id, HookExit::NotStarted);
            }
        }
    }

    fn ended_at_once(&mut self, id: u64, end: HookExit) {
        self.scheduler.on_input(clock::now(), SchedulerInput::Ended { id, end });
    }

    fn order(&mut self, order: &HookCommand) {
        if let Guard::Running(post) = &self.supervisor
            && !post.send(order)
        {
            self.lose("it does not accept commands");
        }
    }

    fn note(&mut self, state: Option<State>, seq: u64) {
        if matches!(state, Some(State::Backup | State::NoQuorum)) {
            self.applied_hooks.clear();
        }
        self.invocation_builder.is_now(state.map(|state| hook_of(state).1));
        self.record.put(state, seq, self.scheduler.last_term());
    }

    fn wait(&mut self, wake: Option<Moment>) {
        let now = clock::now();
        let until = |moment: Moment| moment.held_since(now);
        let mut span = wake.map_or(POLL_AGAIN, until).min(POLL_AGAIN);
        if self.scheduler.is_busy() {
            span = span.min(until(self.next_beat));
        }
        let waker = self.hook_config.mailbox().waker();
        let deadline = Deadline::after(span);
        let outcome = match &self.supervisor {
            Guard::Running(post) => {
                wait_with_waker(post, Interest::Reading, waker, Some(deadline)).map(drop)
            }
            Guard::Lost(_) => {
                let pause = self.backoff.pause(now);
                wait_for_waker(waker, Deadline::after(pause)).map(drop)
            }
            Guard::None { next } => {
                wait_for_waker(waker, Deadline::after(span.min(until(*next)))).map(drop)
            }
        };
        if let Err(error) = outcome {
            repeated(Level::Error, format!("cannot wait for the hook supervisor: {error}"));
        }
    }
}

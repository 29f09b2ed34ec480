//! Simulates a `master` hook, or a program under `quorate run --restart`. Neither has a health
//! probe. Instead, each asks the daemon to step down after repeated failures.
//!
//! The pauses between restarts mirror `node/hooks/scheduler.rs` and `run/restarts.rs`.

use core::time::Duration;

use super::daemon::Daemon;
use super::defects::Workload;
use super::host::Host;
use super::world::{Bus, seconds};
use crate::backoff::{Backoff, RESTARTS, restart_pause};
use crate::effects::{ClientRequest, StepDownReason};
use crate::takeover::HOOK_RETRIES;
use crate::tests::sim::clock::TrueTime;
use crate::types::Term;

/// The number of failed runs after which a hook gives up: the first run, plus the default number of
/// `hooks.retries`.
const HOOK_RUNS: u32 = 3;
/// How long a node does not run for election after it has stepped down because of a failing hook.
const HOOK_HOLD_OFF: Duration = seconds(60);
/// `quorate run` gives up after this many consecutive runs that were shorter than `QUICK_EXIT`.
const QUICK_EXITS: u32 = 5;
/// A run that ends sooner than this counts as a failure to start.
const QUICK_EXIT: Duration = seconds(10);
/// How long a node stays out of elections after `quorate run` has made it step down. The pause
/// starts at 60 s, and grows to at most 600 s with repeated step-downs.
const RUN_HOLD_OFF: Backoff = Backoff::from_secs(60, 600);

/// The way in which a program is run on the master.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ProgramKind {
    /// A `master` hook.
    Hook,
    /// A program under `quorate run --restart`.
    Run,
}

impl ProgramKind {
    /// Returns the longest time that a failing program may pause. This bounds both the time between
    /// two of its starts, and the time between two of its requests to step down.
    pub(super) fn pause_max(self) -> Duration {
        match self {
            Self::Hook => HOOK_RETRIES.max,
            Self::Run => RESTARTS.max + (1..QUICK_EXITS).map(restart_pause).sum::<Duration>(),
        }
    }
}

/// The state of the hook or program on one machine.
pub(super) struct Program {
    kind: ProgramKind,
    pub(super) is_running: bool,
    /// The end of the pause before the next start, if a pause is in progress.
    pub(super) paused_until: Option<TrueTime>,
    /// Whether the program asked the daemon to step down in its last term, and has not run
    /// successfully since.
    pub(super) has_given_up: bool,
    /// The term in which this node is serving as master, if any.
    term: Option<Term>,
    started: TrueTime,
    /// The number of consecutive failures.
    failures: u32,
    /// The number of consecutive requests to step down. Each one keeps the node out of elections
    /// for longer than the one before.
    step_downs: u32,
}

impl Host {
    pub(super) fn has_given_up(&self) -> bool {
        self.program.as_ref().is_some_and(|it| it.has_given_up)
    }

    /// Starts the program if this node is master and no pause is pending. A defective program fails
    /// immediately.
    pub(super) fn run_program(&mut self, bus: &mut Bus) {
        let is_defective = self.defect(Workload::Program).is_some();
        let Some(program) = &mut self.program else { return };

        program.follow(self.daemon.as_ref().and_then(Daemon::serving_term));
        program.paused_until.take_if(|end| *end <= bus.now);
        if program.term.is_none() || program.paused_until.is_some() {
            return;
        }

        if !program.is_running {
            program.is_running = true;
            program.started = bus.now;
        }
        if !is_defective {
            program.has_given_up = false;
            return;
        }

        self.steps.resources.failures.push(Workload::Program);
        if let (Some(request), Some(daemon)) = (program.fail(bus.now), &mut self.daemon) {
            bus.count("a request to step down");
            program.has_given_up = true;
            daemon.ask(request, &mut self.daemon_files, bus);
        }
    }
}

impl Program {
    pub(super) fn new(kind: ProgramKind) -> Self {
        Self {
            kind,
            is_running: false,
            paused_until: None,
            has_given_up: false,
            term: None,
            started: TrueTime::default(),
            failures: 0,
            step_downs: 0,
        }
    }

    pub(super) fn lose_power(&mut self) {
        *self = Self { has_given_up: self.has_given_up, ..Self::new(self.kind) };
    }

    /// Updates the term in which the node is master. A change of term stops the program.
    fn follow(&mut self, term: Option<Term>) {
        if self.term == term {
            return;
        }
        self.term = term;

        // The program may be in one of two pauses. A change of term cancels the pause before a
        // restart. It does not cancel the pause that `quorate run` makes after it has asked the
        // master to step down. That request resets `failures` to zero, which tells the two apart.
        if self.failures > 0 {
            self.paused_until = None;
        }
        if term.is_some() {
            self.has_given_up = false;
        }
        self.is_running = false;
        self.failures = 0;
    }

    /// Records a failure and schedules the restart. Returns a request to step down if the program
    /// has failed too often.
    fn fail(&mut self, now: TrueTime) -> Option<ClientRequest> {
        self.is_running = false;
        let lived = now.since(self.started);
        match self.kind {
            ProgramKind::Hook => self.fail_hook(lived, now),
            ProgramKind::Run => self.fail_run(lived, now),
        }
    }

    /// Handles the failure of a hook that had run for `lived`.
    fn fail_hook(&mut self, lived: Duration, now: TrueTime) -> Option<ClientRequest> {
        // If the hook had been working before this failure, count its consecutive failures from
        // zero again.
        if !lived.is_zero() {
            self.failures = 0;
        }
        self.paused_until = Some(now.after(HOOK_RETRIES.pause(self.failures)));
        self.failures += 1;

        let reason = StepDownReason::HookFailed;
        let request = ClientRequest::StepDown { hold_off: HOOK_HOLD_OFF, reason };
        (self.failures >= HOOK_RUNS).then_some(request)
    }

    /// Handles the failure of a program under `quorate run` that had run for `lived`.
    fn fail_run(&mut self, lived: Duration, now: TrueTime) -> Option<ClientRequest> {
        self.failures += 1;
        if lived >= QUICK_EXIT {
            self.failures = 0;
            self.step_downs = 0;
        }

        if self.failures < QUICK_EXITS {
            self.paused_until = Some(now.after(restart_pause(self.failures)));
            return None;
        }

        // The program has failed too often, so ask the master to step down. Each consecutive
        // step-down keeps the node out of elections for longer.
        let hold_off = RUN_HOLD_OFF.pause(self.step_downs);
        self.failures = 0;
        self.step_downs += 1;
        self.paused_until = Some(now.after(RESTARTS.max));
        Some(ClientRequest::StepDown { hold_off, reason: StepDownReason::ProgramFailed })
    }
}

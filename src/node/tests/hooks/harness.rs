//! A test harness for the hook scheduler. It simulates the hook supervisor and the node's driver,
//! and checks the scheduler's invariants after every step.
//!
//! A test reports an event by calling one of these methods. The harness then performs the
//! scheduler's actions, and records them in its public fields.
//!
//! | method | simulated event |
//! |---|---|
//! | `grant_next_term` | the node becomes master |
//! | `order_stop`, `order_drain` | the node is ordered to stop, at once or in a planned way |
//! | `finish_hook` | the running hook exits |
//! | `finish_cleanup` | the supervisor cleans up after a mastership, by running `backup` |
//! | `crash_supervisor` | the supervisor crashes |
//! | `advance_time` | time passes |
//! | `send_input` | any other input for the scheduler |

use std::time::Duration;

use quorate_node::hooks::scheduler::{
    HookPolicy, HookScheduler, SchedulerAction, SchedulerInput, State,
};
use quorate_protocol::types::{Moment, Term};
use quorate_protocol::undo::UndoState;
use quorate_settings::hooks::OnFail;
use quorate_supervisor::hooks::messages::HookExit;

/// A policy with the `master`, `backup` and `no_quorum` hooks, but without a `check` hook.
pub(super) const ALL: HookPolicy = HookPolicy {
    has_master: true,
    has_check: false,
    has_backup: true,
    has_no_quorum: true,
    retries: 2,
    on_fail: OnFail::StepDown,
    kill_time: Duration::from_millis(250),
};

/// The time from a simulated stop order until the hook processes are killed.
pub(super) const STOP: Duration = Duration::from_millis(500);

/// A `HookScheduler`, together with the simulated state of the hook supervisor and the driver.
pub(super) struct SchedulerHarness {
    scheduler: HookScheduler,
    pub(super) now: Moment,
    /// The states whose hooks the scheduler has started, in order.
    pub(super) started_hooks: Vec<State>,
    /// Whether the hooks allow this node to be elected, as the scheduler last reported.
    pub(super) is_ready: Option<bool>,
    /// The state that is set up on this machine, according to the scheduler's last `Record` action.
    /// `None` if the state is unknown.
    pub(super) recorded: Option<State>,
    /// The names of the scheduler's other actions, such as `"stop"` or `"confirm"`, in order.
    pub(super) actions: Vec<&'static str>,
    /// The time at which the scheduler wants `next_action` to be called again.
    pub(super) wake: Option<Moment>,
    /// The id of the hook run that is in progress.
    running_id: Option<u64>,
    /// The run id of the cleanup hook that the supervisor will run when mastership ends.
    cleanup_id: Option<u64>,
    /// The term for which the supervisor is armed, which means that it will clean up after that
    /// term.
    armed_term: Option<Term>,
    /// The term in which this node is master, until the scheduler confirms that it has stopped.
    granted_term: Option<Term>,
    /// The last term that was ordered to end.
    stopped_term: Term,
    /// The number of terms that have been granted so far.
    terms: u64,
    /// The sequence number of the most recently started run. It must never decrease.
    pub(super) seq: u64,
    /// The sequence number in the cleanup command that the supervisor got with the last `Arm`.
    pub(super) cleanup_seq: Option<u64>,
    /// The sequence number in the scheduler's last `Record` action.
    pub(super) recorded_seq: u64,
}

impl SchedulerHarness {
    /// Creates a node that has just started, and whose hook supervisor is ready.
    pub(super) fn new(policy: HookPolicy) -> Self {
        let mut harness = Self {
            scheduler: HookScheduler::new(policy, 0, Term(0)),
            now: Moment::default(),
            started_hooks: Vec::new(),
            is_ready: None,
            recorded: None,
            actions: Vec::new(),
            wake: None,
            running_id: None,
            cleanup_id: None,
            armed_term: None,
            granted_term: None,
            stopped_term: Term(0),
            terms: 0,
            seq: 0,
            cleanup_seq: None,
            recorded_seq: 0,
        };
        harness.send_input(SchedulerInput::Ready);

        harness
    }

    /// Creates a node whose initial `backup` hook has already succeeded.
    pub(super) fn ready(policy: HookPolicy) -> Self {
        let mut harness = Self::new(policy);
        harness.finish_hook(HookExit::Code(0));
        harness.started_hooks.clear();
        harness
    }

    /// Creates a node that has no `backup` hook, and is therefore ready at once.
    pub(super) fn ready_without_backup() -> Self {
        Self::new(HookPolicy { has_backup: false, ..ALL })
    }

    /// Passes `input` to the scheduler, and performs the resulting actions.
    pub(super) fn send_input(&mut self, input: SchedulerInput) {
        self.scheduler.on_input(self.now, input);
        self.run_until_idle();
    }

    /// Advances the clock by `span`, and polls the scheduler at every wake-up time that it
    /// requests.
    pub(super) fn advance_time(&mut self, span: Duration) {
        let end = self.now.after(span);
        while let Some(wake) = self.wake.filter(|wake| end.has_surely_reached(*wake)) {
            self.now = self.now.latest(wake);
            self.run_until_idle();
        }

        self.now = end;
        self.run_until_idle();
    }

    /// Makes this node master in the next term, and returns that term.
    pub(super) fn grant_next_term(&mut self) -> Term {
        assert_eq!(self.granted_term, None, "one mastership at a time");

        self.terms += 1;
        let term = Term(self.terms);
        self.granted_term = Some(term);
        self.send_input(SchedulerInput::Granted { term });
        term
    }

    /// Orders the master to stop. The deadline for killing its hook processes is `STOP` from now.
    pub(super) fn order_stop(&mut self) {
        let term = self.granted_term.expect("the node is master");
        self.stopped_term = term;
        self.send_input(SchedulerInput::Stop { term, kill: self.now.after(STOP) });
    }

    /// Orders a planned stop (a drain), in which the lease lasts for another `STOP`.
    pub(super) fn order_drain(&mut self) {
        let term = self.granted_term.expect("the node is master");
        self.stopped_term = term;
        self.send_input(SchedulerInput::Drain { term, kill: self.now.after(STOP) });
    }

    /// Lets `span` pass during a planned stop, and renews the lease every 100 ms.
    pub(super) fn drain_for(&mut self, span: Duration) {
        for _ in 0..span.as_millis() / 100 {
            self.order_drain();
            self.advance_time(Duration::from_millis(100));
        }
    }

    /// Returns whether the cleanup after the last mastership is pending, has failed, or is done.
    pub(super) fn undo_state(&self) -> UndoState {
        self.scheduler.undo_state()
    }

    /// Ends the running hook with the exit status `end`.
    pub(super) fn finish_hook(&mut self, end: HookExit) {
        let id = self.running_id.take().expect("a hook is running");
        self.send_input(SchedulerInput::Ended { id, end });
    }

    /// Simulates what the hook supervisor does when mastership ends. It kills the running hook,
    /// runs the cleanup hook with the result `end`, and reports that no process is left.
    pub(super) fn finish_cleanup(&mut self, end: HookExit) {
        assert!(self.armed_term.take().is_some(), "the supervisor is armed");

        // Report the exits of the running hook and of the cleanup hook. Use `on_input`, which
        // informs the scheduler without letting it act. The scheduler acts only at the `send_input`
        // below, when it knows of both exits.
        if let Some(id) = self.running_id.take() {
            self.scheduler.on_input(self.now, SchedulerInput::Ended { id, end: HookExit::Stopped });
        }
        if let Some(id) = self.cleanup_id.take() {
            self.scheduler.on_input(self.now, SchedulerInput::Ended { id, end });
        }

        self.send_input(SchedulerInput::Gone);
    }

    /// Simulates a crash of the hook supervisor, after which its leftover processes are killed.
    pub(super) fn crash_supervisor(&mut self) {
        self.running_id = None;
        self.cleanup_id = None;
        self.send_input(SchedulerInput::Broken);

        self.armed_term = None;
        self.send_input(SchedulerInput::Swept);
    }

    /// Returns whether a hook is running.
    pub(super) fn is_hook_running(&self) -> bool {
        self.running_id.is_some()
    }

    pub(super) fn is_armed(&self) -> bool {
        self.armed_term.is_some()
    }

    /// Returns the term in which this node is master.
    pub(super) fn acts_in(&self) -> Option<Term> {
        self.granted_term
    }

    /// Returns whether the current mastership has been ordered to stop, but the stop is not
    /// confirmed yet.
    pub(super) fn is_stopping(&self) -> bool {
        self.granted_term == Some(self.stopped_term)
    }

    /// Returns the state that the last successful hook has set up, if the scheduler knows it.
    pub(super) fn applied(&self) -> Option<State> {
        self.scheduler.applied()
    }

    /// Performs the scheduler's actions until the scheduler is idle.
    fn run_until_idle(&mut self) {
        for _ in 0..100 {
            let action = self.scheduler.next_action(self.now);
            if let SchedulerAction::Idle { wake } = action {
                self.wake = wake;
                return;
            }
            self.perform(action);
        }
        panic!("the scheduler never becomes idle");
    }

    /// Checks the invariants that apply to `action`, and simulates its effect.
    fn perform(&mut self, action: SchedulerAction) {
        match action {
            SchedulerAction::Idle { .. } => {}
            SchedulerAction::Arm { term, undo } => {
                assert_eq!(self.armed_term, None, "the supervisor is armed for one term at a time");
                self.armed_term = Some(term);
                self.cleanup_id = undo;
                self.cleanup_seq = self.scheduler.undo().map(|(_, seq)| seq);
            }
            SchedulerAction::Run { id, state, seq } => self.begin(id, state, seq),
            SchedulerAction::Check { id, state, seq } => {
                self.begin(id, state, seq);
                // `begin` has added this run to `started_hooks`, but that list is only for hooks
                // that set up a state. Record the `check` hook in `actions` instead.
                self.started_hooks.pop();
                self.actions.push("check");
            }
            SchedulerAction::Lost { is_lost } => {
                self.actions.push(if is_lost { "lost" } else { "found" });
            }
            SchedulerAction::Stop { kill } => {
                assert!(self.armed_term.is_some(), "only an armed supervisor may be stopped");
                // The kill deadline must be less than twice `STOP` from now.
                assert!(!kill.has_surely_reached(self.now.after(STOP * 2)));
                self.actions.push("stop");
            }
            SchedulerAction::Postpone { .. } => self.actions.push("postpone"),
            SchedulerAction::Abandon => {
                // The scheduler gives up on the supervisor. The daemon kills it, and starts a new
                // one.
                assert!(self.armed_term.is_some(), "only an armed supervisor may be killed");
                self.actions.push("abandon");
                self.crash_supervisor();
                self.send_input(SchedulerInput::Ready);
            }
            SchedulerAction::Confirm { term } => {
                assert_eq!(self.granted_term.take(), Some(term));
                assert_eq!(
                    term, self.stopped_term,
                    "a stop is confirmed only after it was ordered"
                );
                assert_eq!(self.armed_term, None, "a stop is confirmed only after the cleanup");
                self.actions.push("confirm");
            }
            SchedulerAction::End { term } => {
                // The scheduler asks for the mastership to end. The real daemon would answer with
                // an order to stop, so the harness sends that order.
                assert_eq!(self.granted_term, Some(term));
                self.actions.push("end");
                self.stopped_term = term;
                let kill = self.now.after(STOP);
                self.scheduler.on_input(self.now, SchedulerInput::Stop { term, kill });
            }
            SchedulerAction::StepDown => self.actions.push("step-down"),
            SchedulerAction::Condition { is_ready } => self.is_ready = Some(is_ready),
            SchedulerAction::Record { state, seq } => {
                self.recorded = state;
                self.recorded_seq = seq;
            }
            SchedulerAction::GiveUp { .. } => self.actions.push("give-up"),
            SchedulerAction::UndoneLate => self.actions.push("late"),
        }
    }

    /// Records the start of a hook run, after checking that the run is allowed at this point.
    fn begin(&mut self, id: u64, state: State, seq: u64) {
        assert_eq!(self.running_id, None, "two hooks run at once");
        assert!(seq >= self.seq, "an earlier state is set up after a later one");
        if let State::Master(term) = state {
            assert_eq!(self.granted_term, Some(term), "`master` runs on a node that is not master");
            assert!(term > self.stopped_term, "`master` runs after its term was stopped");
            assert_eq!(self.armed_term, Some(term), "`master` runs without an armed supervisor");
        }

        self.running_id = Some(id);
        self.seq = seq;
        self.started_hooks.push(state);
    }
}

//! The hook scheduler with a simulated supervisor and driver, which check the invariants after
//! every step.

use std::time::Duration;

use quorate_config::settings::hooks::OnFail;
use quorate_node::hooks::scheduler::{
    HookPolicy, HookScheduler, SchedulerAction, SchedulerInput, State,
};
use quorate_protocol::types::{Moment, Term};
use quorate_protocol::undo::UndoState;
use quorate_supervisor::hooks::messages::HookExit;

/// Every hook is there.
pub(super) const ALL: HookPolicy = HookPolicy {
    has_master: true,
    has_check: false,
    has_backup: true,
    has_no_quorum: true,
    retries: 2,
    on_fail: OnFail::StepDown,
    kill_time: Duration::from_millis(250),
};

/// How long a paper stop may take.
pub(super) const STOP: Duration = Duration::from_millis(500);

pub(super) struct SchedulerHarness {
    scheduler: HookScheduler,
    pub(super) now: Moment,
    /// What was begun, in order.
    pub(super) begun: Vec<State>,
    /// The last thing each of these said.
    pub(super) is_ready: Option<bool>,
    pub(super) recorded: Option<State>,
    /// What was said besides, in order.
    pub(super) said: Vec<&'static str>,
    /// When it wants to be asked again.
    pub(super) wake: Option<Moment>,
    running: Option<u64>,
    undo: Option<u64>,
    armed: Option<Term>,
    granted: Option<Term>,
    stopped: Term,
    terms: u64,
    seq: u64,
}

impl SchedulerHarness {
    /// A node that has just started, with a guard.
    pub(super) fn new(policy: HookPolicy) -> Self {
        let mut harness = Self {
            scheduler: HookScheduler::new(policy, 0, Term(0)),
            now: Moment::default(),
            begun: Vec::new(),
            is_ready: None,
            recorded: None,
            said: Vec::new(),
            wake: None,
            running: None,
            undo: None,
            armed: None,
            granted: None,
            stopped: Term(0),
            terms: 0,
            seq: 0,
        };
        harness.hear(SchedulerInput::Ready);
        harness
    }

    /// The same, after its first `backup`.
    pub(super) fn ready(policy: HookPolicy) -> Self {
        let mut harness = Self::new(policy);
        harness.ends(HookExit::Code(0));
        harness.begun.clear();
        harness
    }

    /// The same where no `backup` hook is.
    pub(super) fn ready_without_backup() -> Self {
        Self::new(HookPolicy { has_backup: false, ..ALL })
    }

    pub(super) fn hear(&mut self, heard: SchedulerInput) {
        self.scheduler.on_input(self.now, heard);
        self.play();
    }

    /// Time passes, and it is asked whenever it wants to be.
    pub(super) fn passes(&mut self, span: Duration) {
        let end = self.now.after(span);
        while let Some(wake) = self.wake.filter(|wake| end.has_surely_reached(*wake)) {
            self.now = self.now.latest(wake);
            self.play();
        }
        self.now = end;
        self.play();
    }

    /// This node acts in its next term.
    pub(super) fn is_granted(&mut self) -> Term {
        assert_eq!(self.granted, None, "one mastership at a time");
        self.terms += 1;
        let term = Term(self.terms);
        self.granted = Some(term);
        self.hear(SchedulerInput::Granted { term });
        term
    }

    /// Its acting has to end, by a kill moment in half a second.
    pub(super) fn is_stopped(&mut self) {
        let term = self.granted.expect("it acts");
        self.stopped = term;
        self.hear(SchedulerInput::Stop { term, kill: self.now.after(STOP) });
    }

    /// Its acting ends by plan, and the lease lasts for another `STOP`.
    pub(super) fn is_drained(&mut self) {
        let term = self.granted.expect("it acts");
        self.stopped = term;
        self.hear(SchedulerInput::Drain { term, kill: self.now.after(STOP) });
    }

    /// Time passes in a planned end whose lease is renewed.
    pub(super) fn drains_for(&mut self, span: Duration) {
        for _ in 0..span.as_millis() / 100 {
            self.is_drained();
            self.passes(Duration::from_millis(100));
        }
    }

    pub(super) fn undo_state(&self) -> UndoState {
        self.scheduler.undo_state()
    }

    /// What runs ends so.
    pub(super) fn ends(&mut self, end: HookExit) {
        let id = self.running.take().expect("something runs");
        self.hear(SchedulerInput::Ended { id, end });
    }

    /// The armed guard kills what runs, undoes it with that outcome, and says so.
    pub(super) fn undoes(&mut self, end: HookExit) {
        assert!(self.armed.take().is_some(), "the guard is armed");
        if let Some(id) = self.running.take() {
            self.scheduler.on_input(self.now, SchedulerInput::Ended { id, end: HookExit::Stopped });
        }
        if let Some(id) = self.undo.take() {
            self.scheduler.on_input(self.now, SchedulerInput::Ended { id, end });
        }
        self.hear(SchedulerInput::Gone);
    }

    /// The guard dies, with all it ran, and what it left behind is swept.
    pub(super) fn loses_its_guard(&mut self) {
        (self.running, self.undo) = (None, None);
        self.hear(SchedulerInput::Broken);
        self.armed = None;
        self.hear(SchedulerInput::Swept);
    }

    pub(super) fn runs(&self) -> bool {
        self.running.is_some()
    }

    pub(super) fn is_armed(&self) -> bool {
        self.armed.is_some()
    }

    pub(super) fn acts_in(&self) -> Option<Term> {
        self.granted
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.granted == Some(self.stopped)
    }

    pub(super) fn applied(&self) -> Option<State> {
        self.scheduler.applied()
    }

    fn play(&mut self) {
        for _ in 0..100 {
            let verdict = self.scheduler.next_action(self.now);
            if let SchedulerAction::Idle { wake } = verdict {
                self.wake = wake;
                return;
            }
            self.perform(verdict);
        }
        panic!("it never rests");
    }

    fn perform(&mut self, verdict: SchedulerAction) {
        match verdict {
            SchedulerAction::Idle { .. } => {}
            SchedulerAction::Arm { term, undo } => {
                assert_eq!(self.armed, None, "one guard guards one mastership");
                (self.armed, self.undo) = (Some(term), undo);
            }
            SchedulerAction::Run { id, state, seq } => self.begin(id, state, seq),
            SchedulerAction::Check { id, state, seq } => {
                self.begin(id, state, seq);
                self.begun.pop();
                self.said.push("check");
            }
            SchedulerAction::Lost { is_lost } => {
                self.said.push(if is_lost { "lost" } else { "found" });
            }
            SchedulerAction::Stop { kill } => {
                assert!(self.armed.is_some(), "only what is armed is stopped");
                assert!(!kill.has_surely_reached(self.now.after(STOP * 2)));
                self.said.push("stop");
            }
            SchedulerAction::Postpone { .. } => self.said.push("postpone"),
            SchedulerAction::Abandon => {
                assert!(self.armed.is_some(), "only what acts is ended by force");
                self.said.push("abandon");
                self.loses_its_guard();
                self.hear(SchedulerInput::Ready);
            }
            SchedulerAction::Confirm { term } => {
                assert_eq!(self.granted.take(), Some(term));
                assert_eq!(term, self.stopped, "only what has to end is confirmed");
                assert_eq!(self.armed, None, "nothing acts when a stop is confirmed");
                self.said.push("confirm");
            }
            SchedulerAction::End { term } => {
                assert_eq!(self.granted, Some(term));
                self.said.push("end");
                self.stopped = term;
                let kill = self.now.after(STOP);
                self.scheduler.on_input(self.now, SchedulerInput::Stop { term, kill });
            }
            SchedulerAction::StepDown => self.said.push("step-down"),
            SchedulerAction::Condition { is_ready } => self.is_ready = Some(is_ready),
            SchedulerAction::Record { state, .. } => self.recorded = state,
            SchedulerAction::GiveUp { .. } => self.said.push("give-up"),
            SchedulerAction::UndoneLate => self.said.push("late"),
        }
    }

    fn begin(&mut self, id: u64, state: State, seq: u64) {
        assert_eq!(self.running, None, "two at once");
        assert!(seq >= self.seq, "an earlier state after a later one");
        if let State::Master(term) = state {
            assert_eq!(self.granted, Some(term), "master without being it");
            assert!(term > self.stopped, "master after it was stopped");
            assert_eq!(self.armed, Some(term), "master without a guard that ends it");
        }
        (self.running, self.seq) = (Some(id), seq);
        self.begun.push(state);
    }
}

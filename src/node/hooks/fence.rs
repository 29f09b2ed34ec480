//! The `fence` hook: while a former master may still act, nothing acts here until the hook has
//! succeeded (R66). [`quorate_protocol::takeover`] decides when it runs, and for whom. It also runs
//! while maintenance stops everything (R77).

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::RecvTimeoutError;
use log::Level;
use quorate_config::settings::hooks::{HookName, OnFail};
use quorate_config::wire::codes::Code;
use quorate_config::wire::control::EventReport;
use quorate_config::wire::history::EventLog;
use quorate_protocol::fence_target::{FenceTarget, SeenChange};
use quorate_protocol::takeover::{FencePolicy, Takeover, TakeoverStep};
use quorate_protocol::types::{NodeId, Term};
use quorate_supervisor::hooks::messages::HookExit;
use quorate_system::clock;
use quorate_system::poll::{Deadline, Waker, wait_for_waker};

use crate::core::driver::{Driver, RecordUpdateError};
use crate::core::lease_holders::ActivationGate;
use crate::events::DaemonEvent;
use crate::events::EventStream;
use crate::events::logger::repeated;
use crate::hooks::config::HookConfig;
use crate::hooks::context::HookRole;
use crate::hooks::invocation::{HookTrigger, InvocationBuilder};
use crate::hooks::outcome::{self, HookOutcome};
use crate::hooks::runner::HookRunner;

/// The pause after a commit has failed, and between checks while maintenance stops everything.
const POLL_EVERY: Duration = Duration::from_millis(200);
/// How long the thread sleeps if nothing is held back.
const IDLE: Duration = Duration::from_secs(3600);

/// The `fence` hook, and what it needs to know.
pub(super) struct Fence {
    driver: Arc<Driver>,
    hook_config: Arc<HookConfig>,
    waker: Arc<Waker>,
    news: EventStream,
    fence_target: FenceTarget,
    invocation_builder: InvocationBuilder,
    hook_runner: HookRunner,
    seq: u64,
}

impl Fence {
    /// Holds back acting from now on until the hook succeeds. Called before the first tick.
    ///
    /// # Errors
    /// The system has no file descriptor left.
    pub(super) fn new(
        driver: &Arc<Driver>,
        hook_config: &Arc<HookConfig>,
        state_dir: &Path,
        socket: &Path,
    ) -> io::Result<Self> {
        let waker = Arc::new(Waker::new()?);
        driver.hold_back(ActivationGate::Fence, &waker);
        hook_config.gate_fence();
        // Without a history nothing is known, and then any node that may lead counts as a former
        // master.
        let event_log = EventLog::read(state_dir).unwrap_or_default();
        let (kept, news) = driver.follow_events();
        let mut fence_target = FenceTarget::default();
        event_log
            .events
            .iter()
            .chain(kept.iter().map(AsRef::as_ref))
            .for_each(|one| follow(&mut fence_target, one));
        Ok(Self {
            driver: Arc::clone(driver),
            hook_config: Arc::clone(hook_config),
            waker,
            news,
            fence_target,
            invocation_builder: InvocationBuilder::new(socket, None),
            hook_runner: HookRunner::new(hook_config.limits()),
            seq: 0,
        })
    }

    /// Runs the thread, until no event can come any more. Each new mastership causes an event,
    /// which wakes this loop.
    pub(super) fn run(mut self) {
        let mut last_suspended = None;
        loop {
            if let Some(term) = self.driver.held_by(ActivationGate::Fence) {
                self.fence_others(term);
            } else if let Some(term) =
                self.driver.suspended_term().filter(|term| last_suspended != Some(*term))
            {
                self.fence_others(term);
                last_suspended = Some(term);
                continue;
            }
            // No event announces a master that does not act.
            let is_suspended = self.driver.committed().config.is_suspended();
            let pause = if is_suspended { POLL_EVERY } else { IDLE };
            match self.news.next(pause, clock::wall_text) {
                Ok(event) => follow(&mut self.fence_target, &event),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    fn pause(&self, span: Duration) {
        wait_for_waker(&self.waker, Deadline::after(span))
            .expect("our own eventfd can be waited for");
    }

    /// Runs the hook until no other node holds anything, or this mastership is over.
    fn fence_others(&mut self, term: Term) {
        // Events from before this node won count as known.
        self.catch_up();
        let Some(inherited) = self.driver.inherited_term(term) else { return };
        self.fence_target.succeed(term, inherited);
        let mut takeover = Takeover::new(inherited, clock::now());
        loop {
            self.catch_up();
            let hooks = self.hook_config.read();
            let policy = hooks.fence.as_ref().map(|_| FencePolicy {
                timeout: hooks.timeout,
                ignored_after: (hooks.on_fail == OnFail::Ignore).then_some(hooks.retries + 1),
                longest_grace: self.driver.longest_grace(),
                last_master: self.fence_target.target(),
            });
            match self.driver.advance_takeover(term, &takeover, policy.as_ref()) {
                Ok(Some(TakeoverStep::Act)) => return self.open(term),
                Ok(Some(TakeoverStep::StayIdle) | None) => return,
                Ok(Some(TakeoverStep::Wait(pause))) => self.pause(pause),
                Ok(Some(TakeoverStep::HandBack(holder, pause))) => {
                    self.driver.hand_back(holder);
                    self.pause(pause);
                }
                Ok(Some(TakeoverStep::Fence(groups))) => {
                    if self.has_failed_run(term, &groups)
                        && takeover.note_failure(clock::now()) == hooks.retries + 1
                    {
                        self.give_up(hooks.on_fail);
                    }
                }
                Err(why) => self.pause_after(&why),
            }
        }
    }

    fn pause_after(&self, why: &RecordUpdateError) {
        repeated(Level::Warn, format!("cannot record the nodes to fence: {why}"));
        self.pause(POLL_EVERY);
    }

    /// Runs the hook once for each group. Returns whether a run failed.
    fn has_failed_run(&mut self, term: Term, groups: &[Vec<NodeId>]) -> bool {
        let mut has_failed = false;
        for nodes in groups {
            match self.perform(term, nodes) {
                Ok(Some(HookExit::Code(0))) => self.record_fenced(term, nodes),
                Ok(Some(_)) => has_failed = true,
                Ok(None) => {}
                Err(why) => {
                    repeated(Level::Error, format!("cannot run hook fence: {why}"));
                    has_failed = true;
                }
            }
        }
        has_failed
    }

    fn record_fenced(&self, term: Term, nodes: &[NodeId]) {
        let outcome = self.driver.update_holder_record(term, |record, _| {
            if self.driver.is_held(term) {
                record.clear_fenced(nodes);
            }
        });
        if let (Err(why), true) = (&outcome, self.driver.is_held(term)) {
            self.pause_after(why);
        }
    }

    fn give_up(&self, on_fail: OnFail) {
        let consequence = match on_fail {
            OnFail::Ignore => {
                "this node acts as master anyway, because of `on_fail: ignore`, unless the former \
                 master is reachable and has not cleaned up"
            }
            OnFail::Retry | OnFail::StepDown => {
                "this node will not act as master until it succeeds, or `quorate fence-confirm \
                 NODE` is run"
            }
        };
        let message = format!("hook fence failed, and has no retries left: {consequence}");
        self.driver.report_event(DaemonEvent::new(Code::HookGaveUp, message));
    }

    fn open(&mut self, term: Term) {
        self.catch_up();
        self.fence_target.settle(self.driver.name());
        self.driver.let_act(ActivationGate::Fence, term);
    }

    fn catch_up(&mut self) {
        while let Ok(event) = self.news.next(Duration::ZERO, clock::wall_text) {
            follow(&mut self.fence_target, &event);
        }
    }

    /// Runs the hook once, with the name of the node if there is only one; none if that was no
    /// longer wanted.
    fn perform(&mut self, term: Term, nodes: &[NodeId]) -> Result<Option<HookExit>, String> {
        let driver = Arc::clone(&self.driver);
        let is_wanted = || {
            driver.is_held(term) && driver.holder_record().former().any(|node| nodes.contains(node))
        };
        if !is_wanted() {
            return Ok(None);
        }
        let hooks = self.hook_config.read();
        let status = self.driver.status();
        self.seq += 1;
        self.invocation_builder.is_after(match nodes {
            [only] => Some(only.to_string()),
            [] | [_, _, ..] => None,
        });
        let trigger = HookTrigger {
            hook: HookName::Fence,
            event: HookName::Fence.word(),
            role: HookRole::Backup,
            term,
            seq: self.seq,
            reason: None,
            lost: None,
        };
        let Some(spec) = self.invocation_builder.spec(self.seq, trigger, &hooks, &status)? else {
            // A reload has just removed the hook.
            return Ok(None);
        };
        let ran = self.hook_runner.perform(HookName::Fence, &spec, is_wanted);
        let ran: Option<HookOutcome> = ran.map_err(|error| error.to_string())?;
        if let Some(ran) = &ran {
            outcome::report(&self.driver, HookName::Fence, ran);
        }
        Ok(ran.map(|ran| ran.end))
    }
}

/// Passes the change of master that `event` reports, if any, to `fence_target`.
fn follow(fence_target: &mut FenceTarget, event: &EventReport) {
    let Some(change) = &event.change else { return };
    fence_target.on_change(SeenChange {
        node: &event.node,
        from: change.from.as_deref(),
        to: change.to.as_deref(),
        term: Term(change.term),
        is_released: event.reason.as_deref() == Some(Code::Released.name()),
    });
}

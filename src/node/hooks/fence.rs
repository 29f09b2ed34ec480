//! Runs the `fence` hook, which makes a former master harmless, for example by switching off its
//! power.
//!
//! If a former master may still be acting, the winner of an election waits for the hook to succeed
//! before it acts as master (R66). This wait is called the *fence gate*.
//! [`quorate_protocol::takeover`] decides when the hook runs, and for which nodes.
//!
//! The hook also runs after an election during maintenance that has stopped all services, although
//! the winner then starts nothing (R77).
//!
//! In both cases, `Driver::is_waiting_to_act` is true for the term that this node has won. Once it
//! is false, for example because the term has ended, any fencing for that term is abandoned.
//!
//! The thread sleeps in two ways. Between elections, `run` waits for the next event. During
//! fencing, `pause` waits on the waker instead, and `process_queued_events` catches up on the
//! events.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::RecvTimeoutError;
use log::Level;
use quorate_protocol::fence_target::{FenceTarget, SeenChange};
use quorate_protocol::takeover::{FencePolicy, Takeover, TakeoverStep};
use quorate_protocol::types::{NodeId, Term};
use quorate_settings::hooks::{HookName, OnFail};
use quorate_storage::daemon_event::DaemonEvent;
use quorate_supervisor::hooks::messages::HookExit;
use quorate_system::clock;
use quorate_system::logger::repeated;
use quorate_system::poll::{Deadline, Waker, wait_for_waker};
use quorate_wire::codes::Code;
use quorate_wire::control::EventReport;
use quorate_wire::history::EventLog;

use crate::core::driver::{Driver, RecordUpdateError};
use crate::core::tenants::ActivationGate;
use crate::events::EventStream;
use crate::hooks::config::HookConfig;
use crate::hooks::context::HookRole;
use crate::hooks::invocation::{HookTrigger, InvocationBuilder};
use crate::hooks::outcome::{self, HookOutcome};
use crate::hooks::runner::HookRunner;

/// The delay before retrying a failed commit of the list of nodes to fence.
///
/// During maintenance with all services stopped, this thread also checks at this interval whether
/// the node has been elected.
const POLL_EVERY: Duration = Duration::from_millis(200);
/// How long the thread waits for an event while it has nothing to do.
const IDLE: Duration = Duration::from_hours(1);

/// The state of the thread that runs the `fence` hook.
pub(super) struct Fence {
    driver: Arc<Driver>,
    hook_config: Arc<HookConfig>,
    /// Woken by the driver when this node's mastership changes.
    waker: Arc<Waker>,
    events: EventStream,
    /// The last master according to this node's events. It is a fallback for a master that did not
    /// add itself to the replicated list of nodes that may hold resources (R95).
    ///
    /// `note_master_change` updates the value for each event. `fence_others` makes it forget the
    /// last master if the events have missed a later one (`succeed`), and `open_gate` records that
    /// no node is left to fence (`settle`).
    fence_target: FenceTarget,
    invocation_builder: InvocationBuilder,
    hook_runner: HookRunner,
    /// The number of runs of the hook so far.
    seq: u64,
}

impl Fence {
    /// Sets up fencing, and makes the driver wait for it after each election before this node acts
    /// as master. Must be called before the election loop starts.
    ///
    /// # Errors
    /// Fails if the system has no file descriptor left.
    pub(super) fn new(
        driver: &Arc<Driver>,
        hook_config: &Arc<HookConfig>,
        state_dir: &Path,
        socket: &Path,
    ) -> io::Result<Self> {
        let waker = Arc::new(Waker::new()?);
        driver.add_gate(ActivationGate::Fence, &waker);
        hook_config.set_fence_gate();

        // Replay past events to find the last master. If the history cannot be read, the last
        // master is unknown, and every node that can become master counts as a possible former
        // master.
        let event_log = EventLog::read(state_dir).unwrap_or_default();
        let (recent_events, events) = driver.follow_events();
        let mut fence_target = FenceTarget::default();
        for event in event_log.events.iter().chain(recent_events.iter().map(AsRef::as_ref)) {
            note_master_change(&mut fence_target, event);
        }

        Ok(Self {
            driver: Arc::clone(driver),
            hook_config: Arc::clone(hook_config),
            waker,
            events,
            fence_target,
            invocation_builder: InvocationBuilder::new(socket, None),
            hook_runner: HookRunner::new(hook_config.limits()),
            seq: 0,
        })
    }

    /// Runs the thread until the event stream is closed. Between rounds, the thread sleeps until
    /// the next event, such as the one that reports that this node has won an election.
    pub(super) fn run(mut self) {
        // The last term in which this node was elected during maintenance and fenced the former
        // masters. It keeps the loop from fencing them again in the same term.
        let mut handled_suspended_term = None;

        loop {
            if let Some(term) = self.driver.term_blocked_by(ActivationGate::Fence) {
                // This node is elected, but may not act as master until former masters are fenced.
                self.fence_others(term);
            } else if let Some(term) = self.driver.suspended_term()
                && handled_suspended_term != Some(term)
            {
                // This node was elected during maintenance, with all services stopped. It starts
                // nothing, but must still fence former masters (R77).
                self.fence_others(term);
                handled_suspended_term = Some(term);
                continue;
            }

            // Normally an event wakes this thread when the node becomes master. An election during
            // maintenance causes no such event, because no services start. So poll during
            // maintenance.
            let is_suspended = self.driver.committed().config.is_suspended();
            let pause = if is_suspended { POLL_EVERY } else { IDLE };
            match self.events.next(pause, clock::wall_text) {
                Ok(event) => note_master_change(&mut self.fence_target, &event),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    /// Sleeps for `span`, or until the driver reports a change in this node's mastership.
    fn pause(&self, span: Duration) {
        wait_for_waker(&self.waker, Deadline::after(span))
            .expect("our own eventfd can be waited for");
    }

    /// Runs the `fence` hook until no former master can still hold resources, and then lets this
    /// node act as master. Returns early if this node stops being the master of `term`.
    fn fence_others(&mut self, term: Term) {
        // Process the queued events first, so that all masters from before this election are known.
        self.process_queued_events();

        // Get the latest term in which a former master may have been active. `None` means that this
        // node has meanwhile won a newer election, so fencing for `term` is obsolete.
        let Some(inherited) = self.driver.inherited_term(term) else { return };
        self.fence_target.succeed(term, inherited);
        let mut takeover = Takeover::new(inherited, clock::now());

        loop {
            self.process_queued_events();
            let hooks = self.hook_config.read();
            let runs_max = hooks.retries + 1;

            // The policy is `None` if a reload has removed the hook.
            let policy = hooks.fence.as_ref().map(|_| FencePolicy {
                timeout: hooks.timeout,
                ignored_after: (hooks.on_fail == OnFail::Ignore).then_some(runs_max),
                longest_grace: self.driver.longest_grace(),
                last_master: self.fence_target.target(),
            });

            match self.driver.advance_takeover(term, &takeover, policy.as_ref()) {
                Ok(Some(TakeoverStep::Act)) => return self.open_gate(term),
                // There is nothing more to do: either maintenance keeps this node from starting
                // services, or the node is not waiting to act as master in `term` any more.
                Ok(Some(TakeoverStep::StayIdle) | None) => return,
                Ok(Some(TakeoverStep::Wait(pause))) => self.pause(pause),
                // The former master `holder` has failed to clean up, and may still hold the
                // resources. Hand mastership back to it.
                Ok(Some(TakeoverStep::HandBack(holder, pause))) => {
                    self.driver.hand_back(holder);
                    self.pause(pause);
                }
                Ok(Some(TakeoverStep::Fence(groups))) => {
                    let has_failed = self.fence_groups(term, &groups);
                    if has_failed {
                        // Count the failure. Report that the retries are used up only when the
                        // count reaches `runs_max`, and not again for later failures.
                        let failures = takeover.note_failure(clock::now());
                        if failures == runs_max {
                            self.report_retries_exhausted(hooks.on_fail);
                        }
                    }
                }
                Err(why) => self.pause_after_failed_commit(&why),
            }
        }
    }

    fn pause_after_failed_commit(&self, why: &RecordUpdateError) {
        repeated(Level::Warn, format!("cannot record the nodes to fence: {why}"));
        self.pause(POLL_EVERY);
    }

    /// Runs the hook once for each group of nodes. Returns true if any run has failed.
    fn fence_groups(&mut self, term: Term, groups: &[Vec<NodeId>]) -> bool {
        let mut has_failed = false;
        for nodes in groups {
            match self.run_hook(term, nodes) {
                Ok(Some(HookExit::Code(0))) => self.record_fenced(term, nodes),
                Ok(Some(_)) => has_failed = true,
                // The run was skipped or cancelled, because it is not needed any more.
                Ok(None) => {}
                Err(why) => {
                    repeated(Level::Error, format!("cannot run hook fence: {why}"));
                    has_failed = true;
                }
            }
        }
        has_failed
    }

    /// Records that the hook has fenced `nodes`. This removes them from the *record of holders*,
    /// the replicated list of nodes that may still hold a master's resources.
    fn record_fenced(&self, term: Term, nodes: &[NodeId]) {
        let outcome = self.driver.update_holder_record(term, |record, _| {
            // The hook has fenced `nodes`, so remove them from the list of nodes that may hold
            // resources. Do so only if this node is still waiting to act as master in `term`.
            if self.driver.is_waiting_to_act(term) {
                record.clear_fenced(nodes);
            }
        });

        // If the commit has failed, pause before the caller tries again. Skip the pause if this
        // node has stopped waiting to act as master in `term`, because there is no retry then.
        let is_waiting = self.driver.is_waiting_to_act(term);
        if is_waiting && let Err(why) = &outcome {
            self.pause_after_failed_commit(why);
        }
    }

    fn report_retries_exhausted(&self, on_fail: OnFail) {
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

    /// Lets this node act as master in `term`.
    fn open_gate(&mut self, term: Term) {
        self.process_queued_events();
        // No former master is left to fence.
        self.fence_target.settle(self.driver.name());
        self.driver.open_gate(ActivationGate::Fence, term);
    }

    /// Processes all queued events without waiting.
    fn process_queued_events(&mut self) {
        while let Ok(event) = self.events.next(Duration::ZERO, clock::wall_text) {
            note_master_change(&mut self.fence_target, &event);
        }
    }

    /// Runs the hook once to fence `nodes`. If there is exactly one node, the hook receives its
    /// name as the previous master.
    ///
    /// Returns `None` if the run was skipped or cancelled because it is not needed any more.
    fn run_hook(&mut self, term: Term, nodes: &[NodeId]) -> Result<Option<HookExit>, String> {
        // The run is needed only while this node is waiting to act as master in `term`, and one of
        // `nodes` is still recorded as a former master that may hold resources.
        let driver = Arc::clone(&self.driver);
        let is_wanted = || {
            driver.is_waiting_to_act(term)
                && driver.holder_record().former().any(|node| nodes.contains(node))
        };
        if !is_wanted() {
            return Ok(None);
        }

        let hooks = self.hook_config.read();
        let status = self.driver.status();
        self.seq += 1;

        let prev_master = match nodes {
            [only] => Some(only.to_string()),
            [] | [_, _, ..] => None,
        };
        self.invocation_builder.set_prev_master(prev_master);

        let trigger = HookTrigger {
            hook: HookName::Fence,
            event: HookName::Fence.word(),
            // This node is elected, but does not act as master yet.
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

        let result = self.hook_runner.run_to_end(HookName::Fence, &spec, is_wanted);
        let ran: Option<HookOutcome> = result.map_err(|error| error.to_string())?;
        let Some(ran) = ran else { return Ok(None) };

        outcome::report(&self.driver, HookName::Fence, &ran);
        Ok(Some(ran.end))
    }
}

/// Passes the change of master that `event` reports, if any, to `fence_target`.
fn note_master_change(fence_target: &mut FenceTarget, event: &EventReport) {
    let Some(change) = &event.change else { return };
    fence_target.on_change(SeenChange {
        node: &event.node,
        from: change.from.as_deref(),
        to: change.to.as_deref(),
        term: Term(change.term),
        is_released: event.reason.as_deref() == Some(Code::Released.name()),
    });
}

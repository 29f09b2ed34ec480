//! The `fence` hook: while a former master may still act, nothing acts here until the hook has
//! succeeded (R66). The replicated record says for whom it runs, and gets this node's name before
//! anything acts here (R95). It also runs while maintenance stops everything (R77).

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
use quorate_protocol::holders::{HolderRecord, HolderReports, Target};
use quorate_protocol::types::{NodeId, Term};
use quorate_protocol::undo::UndoState;
use quorate_supervisor::hooks::messages::HookExit;
use quorate_system::clock;
use quorate_system::poll::{Deadline, Waker, wait_for_waker};

use crate::core::driver::Driver;
use crate::core::lease_holders::ActivationGate;
use crate::events::DaemonEvent;
use crate::events::EventStream;
use crate::events::logger::repeated;
use crate::hooks::config::HookConfig;
use crate::hooks::context::HookRole;
use crate::hooks::invocation::{HookTrigger, InvocationBuilder};
use crate::hooks::outcome::{self, HookOutcome};
use crate::hooks::runner::HookRunner;
use crate::hooks::scheduler::RETRIES;

/// How often to check whether the former master follows this node now.
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// How long the thread sleeps if nothing is held back.
const IDLE: Duration = Duration::from_secs(3600);

/// A term that this node has won.
#[derive(Clone, Copy)]
struct WonTerm {
    term: Term,
    /// The term of the document with which it won.
    inherited: Term,
}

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
                self.driver.resume_transfer();
            } else if let Some(term) =
                self.driver.suspended_term().filter(|term| last_suspended != Some(*term))
            {
                self.fence_others(term);
                self.driver.resume_transfer();
                last_suspended = Some(term);
                continue;
            }
            // No event announces a master that does not act.
            let is_suspended = self.driver.committed().config.is_suspended();
            let pause = if is_suspended { LOOK_EVERY * 10 } else { IDLE };
            match self.news.next(pause, clock::wall_text) {
                Ok(event) => follow(&mut self.fence_target, &event),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    fn rest(&self, span: Duration) {
        wait_for_waker(&self.waker, Deadline::after(span))
            .expect("our own eventfd can be waited for");
    }

    fn is_held(&self, term: Term) -> bool {
        is_held(&self.driver, term)
    }

    /// Runs the hook until no other node holds anything, or this mastership is over.
    fn fence_others(&mut self, term: Term) {
        let timeout = Deadline::after(self.driver.committed().config.timing.dead_after());
        // Events from before this node won count as known.
        self.catch_up();
        let Some(inherited) = self.driver.inherited_term(term) else { return };
        self.fence_target.succeed(term, inherited);
        let won = WonTerm { term, inherited };
        let (mut failed, mut next_run) = (0_u32, Deadline::now());
        while self.is_held(term) {
            self.catch_up();
            let hooks = self.hook_config.read();
            let mut record = self.driver.holder_record();
            let is_taken_over = record.complete_until == term;
            self.update(won, &mut record, &HolderReports::of(&self.driver.status()));
            let is_ignored = failed > hooks.retries && hooks.on_fail == OnFail::Ignore;
            let has_hook = hooks.fence.is_some();
            // A record of this term has to name its master, even if the hook was removed since.
            if !has_hook && !is_taken_over {
                return self.open(term);
            } else if self.driver.has_deferred_transfer() && failed == 0 {
                // It may have been typed before the loss: only a failed hook asks for a decision.
                self.driver.resume_transfer();
            } else if self.driver.has_deferred_transfer() {
                self.transfer(won, &record);
            } else if self.unfenced(&record).next().is_none() || is_ignored || !has_hook {
                if self.conclude(won) {
                    return;
                }
            } else if failed == 0 && self.may_report(&record, timeout, hooks.timeout) {
                if timeout.has_passed() && !is_taken_over {
                    // The wait may be long: the status has to show it, and a confirmation to end it.
                    self.commit(won, |_| {});
                }
                self.rest(LOOK_EVERY);
            } else if !next_run.has_passed() {
                self.rest(LOOK_EVERY * 10);
            } else if self.commit(won, |_| {}) && self.has_failed_run(won, &record) {
                next_run = Deadline::after(RETRIES.pause(failed));
                if failed == hooks.retries {
                    self.give_up(hooks.on_fail);
                }
                failed = failed.saturating_add(1);
            }
        }
    }

    /// Commits whether this node may hold something, and lets it act unless maintenance stops
    /// everything. Returns false if that has to be tried again.
    fn conclude(&mut self, won: WonTerm) -> bool {
        if self.driver.held_by(ActivationGate::Fence) != Some(won.term) {
            return self.commit(won, |_| {});
        }
        let is_recorded = self.commit(won, |record| record.enter(self.driver.name()));
        if is_recorded {
            self.open(won.term);
        }
        is_recorded
    }

    /// Makes `record` that of this term, without the nodes that have reported a successful stop.
    fn update(&self, won: WonTerm, record: &mut HolderRecord, reports: &HolderReports<'_>) {
        record.take_over_to_fence(reports, won.inherited, &self.fence_target.target());
    }

    fn unfenced<'a>(&'a self, record: &'a HolderRecord) -> impl Iterator<Item = &'a NodeId> {
        record.former().filter(|node| *node != self.driver.name())
    }

    /// Commits the present record with `change`. Pauses and returns false if that failed.
    fn commit(&self, won: WonTerm, change: impl Fn(&mut HolderRecord)) -> bool {
        let outcome = self.driver.update_holder_record(won.term, |record, reports| {
            if self.is_held(won.term) {
                self.update(won, record, reports);
                change(record);
            }
        });
        if let (Err(why), true) = (&outcome, self.is_held(won.term)) {
            repeated(Level::Warn, format!("cannot record the nodes to fence: {why}"));
            self.rest(LOOK_EVERY * 10);
        }
        outcome.is_ok()
    }

    /// Whether waiting may spare a run. A peer that is connected will report by `timeout` whether
    /// it follows this node. If all nodes start at once, the others get that time to connect. A
    /// peer that is cleaning up gets `hook_timeout` more, and the time of this node's slowest stop
    /// (R171). One where that has failed gets none.
    fn may_report(&self, record: &HolderRecord, timeout: Deadline, hook_timeout: Duration) -> bool {
        let peers = self.driver.status().peers;
        let may_connect = self.fence_target.target() == Target::Unknown;
        let mut unfenced =
            peers.iter().filter(|peer| self.unfenced(record).any(|id| *id == peer.id));
        unfenced.any(|peer| match peer.undo {
            Some(UndoState::Pending(_)) => {
                !timeout.plus(hook_timeout).plus(self.driver.longest_grace()).has_passed()
            }
            Some(UndoState::Failed(term)) if term != Term(0) => false,
            Some(UndoState::Done | UndoState::Failed(_)) | None => {
                (peer.is_heard || may_connect) && !timeout.has_passed()
            }
        })
    }

    /// Runs the hook once for each lost master, and once for all suspects together. Returns whether
    /// a run failed.
    fn has_failed_run(&mut self, won: WonTerm, record: &HolderRecord) -> bool {
        let (suspects, lost): (Vec<_>, Vec<_>) =
            self.unfenced(record).cloned().partition(|node| record.suspects.contains_key(node));
        let groups = lost.into_iter().map(|node| vec![node]).chain([suspects]);
        let mut has_failed = false;
        for nodes in groups.filter(|nodes| !nodes.is_empty()) {
            match self.perform(won.term, &nodes) {
                Ok(Some(HookExit::Code(0))) => {
                    self.commit(won, |record| record.clear_fenced(&nodes));
                }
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

    /// An operator moves mastership away, and confirms with that that the lost nodes are out. The
    /// record is cleared first, because a master that hands over commits nothing. For the same
    /// reason it can only be restored if the transfer is refused.
    fn transfer(&self, won: WonTerm, before: &HolderRecord) {
        let nodes: Vec<NodeId> = self.unfenced(before).cloned().collect();
        let is_cleared = self.commit(won, |record| record.clear_fenced(&nodes));
        self.driver.resume_transfer();
        while self.is_held(won.term) && !self.commit(won, |it| it.clone_from(before)) {}
        if is_cleared && self.unfenced(&self.driver.holder_record()).next().is_none() {
            for node in nodes {
                self.driver.report_fence_waived(&format!(
                    "{node} counts as fenced: an operator ran `quorate transfer` while this node \
                     waited for the hook fence"
                ));
            }
        }
    }

    fn give_up(&self, on_fail: OnFail) {
        let consequence = match on_fail {
            OnFail::Ignore => "this node acts as master anyway, because of `on_fail: ignore`",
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
            is_held(&driver, term)
                && !driver.has_deferred_transfer()
                && driver.holder_record().former().any(|node| nodes.contains(node))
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

/// Whether this node leads `term`, and nothing acts here yet.
fn is_held(driver: &Driver, term: Term) -> bool {
    driver.suspended_term() == Some(term) || driver.held_by(ActivationGate::Fence) == Some(term)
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

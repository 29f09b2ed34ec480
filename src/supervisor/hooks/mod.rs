//! The hook supervisor, `quorate guard`: the only parent of hooks. It ends and undoes in time what
//! acts as master, by its own clocks (R33), and reports that nothing is alive only when the kernel
//! says so. The daemon decides what runs.
//!
//! ```text
//!            run (backup, no_quorum)              run (master), extend
//!             ┌──┐                                 ┌──┐
//!  ready ──► idle ──────────── arm ────────────► armed ── stop, until, end of the stream, silence
//!             ▲                                                    │  kills what runs
//!             │                                                    ▼
//!            gone ◄──── clearing: kills all ◄── kill, or ended ── undoing
//! ```
//!
//! What a run leaves behind while armed may stay until mastership ends. What any other run leaves
//! behind is killed before the run counts as ended.

pub mod output;
pub mod messages;
pub mod handle;
mod lock_holder;
mod run;
mod stop_notice;

use std::collections::VecDeque;
use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::time::Duration;

use quorate_protocol::types::Moment;
use rustix::event::{PollFd, PollFlags};
use rustix::fs::{FlockOperation, flock};

use crate::base::SupervisorBase;
use crate::channel::{Channel, ChannelMessage};
use crate::expiry_for;
use crate::hooks::messages::{HookCommand, HookExit, HookReport, HookSpec, StopNotice};
use crate::hooks::output::Output;
use crate::hooks::run::{Run, not_begun};
use crate::inherited_fds;
use crate::kill_backoff::KillBackoff;
use crate::process_tree::Left;
use crate::signals::SignalFlags;
use crate::stop_schedule::{StopAction, StopSchedule};

/// The name of this process on the command line.
pub const NAME: &str = "guard";

/// The interval between two beats in each direction, while there is anything to supervise.
pub const BEAT: Duration = Duration::from_millis(250);
/// After this many missed beats the other side counts as silent: one second.
pub const BEATS_MISSED_MAX: u32 = 4;

/// How many reports may wait for the daemon; a run has one, and mastership two.
const REPORTS_WAITING_MAX: usize = 64;

/// Runs the supervisor, with commands from standard input. Nothing reads its exit code. The
/// optional argument is a file that only one supervisor locks at a time.
pub fn run(words: &[OsString]) -> u8 {
    let line = &Channel::to_parent();
    let outcome = inherited_fds::close_all().and_then(|()| HookSupervisor::begin(line)).and_then(
        |mut guard| {
            if let Some(lock) = words.first().map(open_lock).transpose()?.flatten() {
                if !guard.has_locked(&lock) {
                    return Ok(());
                }
                // The lock is held until the last hook has ended.
                guard.lock = Some(lock);
            }
            guard.guard();
            let notice = guard.notice.take().filter(|it| guard.last_success == Some(it.undo));
            // The next supervisor of the step does not have to wait for the daemon's answer.
            guard.lock = None;
            notice.iter().for_each(StopNotice::send);
            Ok(())
        },
    );
    match outcome {
        Ok(()) => 0,
        Err(error) => {
            line.send(&HookReport::Failed { words: error.to_string() });
            1
        }
    }
}

/// A disk that takes no writes must not prevent cleaning up. A file that cannot be created is not
/// locked by an earlier supervisor either.
fn open_lock(path: &OsString) -> io::Result<Option<File>> {
    use io::ErrorKind::{NotFound, QuotaExceeded, ReadOnlyFilesystem, StorageFull};
    match File::options().create(true).append(true).open(path) {
        Err(error) if matches!(error.kind(), ReadOnlyFilesystem | StorageFull | QuotaExceeded) => {
            File::open(path)
                .map(Some)
                .or_else(|it| if it.kind() == NotFound { Ok(None) } else { Err(it) })
        }
        opened => opened.map(Some),
    }
}

/// One mastership, as the supervisor of hooks knows it.
struct Grant {
    schedule: StopSchedule,
    until: Moment,
    kill: Moment,
    undo: Option<HookSpec>,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Hooks may run.
    Armed,
    /// What acted is killed and undone.
    Undoing,
    /// Everything is killed.
    Clearing,
}

impl Grant {
    /// Until when a hook may begin, if one may at `now`.
    fn begins_until(&self, now: Moment) -> Option<Moment> {
        match self.stage {
            Stage::Armed => self.schedule.starts_until(now),
            Stage::Undoing => Some(self.kill).filter(|kill| !now.may_have_reached(*kill)),
            Stage::Clearing => None,
        }
    }
}

struct HookSupervisor<'a> {
    line: &'a Channel<HookReport, HookCommand>,
    lock: Option<File>,
    base: SupervisorBase,
    grant: Option<Grant>,
    run: Option<Run>,
    /// The output of what successful hooks left behind.
    left_behind: Vec<Output>,
    waiting: VecDeque<HookReport>,
    backoff: KillBackoff,
    next_beat: Moment,
    missed: u32,
    daemon_is_gone: bool,
    notice: Option<StopNotice>,
    /// The last run, if that has succeeded.
    last_success: Option<u64>,
}

impl<'a> HookSupervisor<'a> {
    fn begin(line: &'a Channel<HookReport, HookCommand>) -> io::Result<Self> {
        Ok(Self {
            line,
            lock: None,
            base: SupervisorBase::new(SignalFlags::signals)?,
            grant: None,
            run: None,
            left_behind: Vec::new(),
            waiting: VecDeque::new(),
            backoff: KillBackoff::default(),
            next_beat: crate::now(),
            missed: 0,
            daemon_is_gone: false,
            notice: None,
            last_success: None,
        })
    }

    /// Waits until no other supervisor has `lock`; false if the daemon ended meanwhile.
    fn has_locked(&mut self, lock: &File) -> bool {
        let mut backoff = KillBackoff::default();
        while flock(lock, FlockOperation::NonBlockingLockExclusive).is_err() {
            let now = crate::now();
            let pause = backoff.pause(now);
            if backoff.is_report_due(now) {
                // If the daemon does not accept it now, it is sent again.
                self.line.send(&HookReport::Waits { words: lock_holder::describe(lock) });
            }
            self.wait(now, None, Some(pause));
            self.read_commands();
            if self.daemon_is_gone {
                return false;
            }
        }
        true
    }

    /// Runs until the daemon is gone and nothing is alive. Commands are read first, so that a
    /// supervisor that was stopped learns what it missed; then the clocks, before anything is
    /// started.
    fn guard(&mut self) {
        let mut notes = self.base.protect();
        notes.extend(self.base.enter_cgroup().err().map(|why| format!("no control group: {why}")));
        self.report(HookReport::Ready { notes });
        loop {
            self.read_commands();
            self.apply_deadlines();
            let begins_until = self.begins_until(crate::now());
            self.run.iter_mut().for_each(|run| run.may_begin(begins_until));
            let left = self.reap();
            self.read_output();
            self.settle(left);
            self.pass_on();
            if self.is_done() && left == Left::Nothing {
                return;
            }
            let now = crate::now();
            if let Some(grant) = &self.grant {
                self.base.resume_at(now, grant.schedule.wake());
            }
            let pause = self.pause(now);
            self.wait(now, self.wake(now), pause);
        }
    }

    /// The pause between two rounds of killing, if anything has to be killed. Each death ends it.
    fn pause(&mut self, now: Moment) -> Option<Duration> {
        if !self.is_killing() {
            self.backoff = KillBackoff::default();
            return None;
        }
        if let (true, Some(run)) = (self.backoff.is_report_due(now), &self.run) {
            let text = format!("still alive after SIGKILL: {}", self.base.tree.names());
            // If the daemon does not accept it now, it is sent again.
            self.line.send(&HookReport::Line { id: run.id(), text });
        }
        Some(self.backoff.pause(now))
    }

    fn is_done(&self) -> bool {
        self.daemon_is_gone && self.grant.is_none() && self.run.is_none()
    }

    fn is_busy(&self) -> bool {
        self.grant.is_some() || self.run.is_some()
    }

    /// Whether everything that is alive has to be killed.
    fn is_killing(&self) -> bool {
        let clears = self.grant.as_ref().is_some_and(|grant| grant.stage == Stage::Clearing);
        clears
            || self.run.as_ref().and_then(Run::end).is_some_and(|end| !self.may_leave_behind(end))
    }

    /// Whether what a run with this result left behind may stay.
    fn may_leave_behind(&self, end: HookExit) -> bool {
        let is_armed = self.grant.as_ref().is_some_and(|grant| grant.stage == Stage::Armed);
        is_armed && (end.is_success() || self.run.as_ref().is_some_and(Run::spares_others))
    }

    /// Acts on the clocks.
    fn apply_deadlines(&mut self) {
        let now = crate::now();
        if self.is_busy() && now.may_have_reached(self.next_beat) {
            self.next_beat = now.after(BEAT);
            self.missed += 1;
            // If the daemon does not accept it now, the next beat follows.
            self.line.send(&HookReport::Beat);
        }
        if let Some(grant) = &mut self.grant {
            if self.missed >= BEATS_MISSED_MAX || self.daemon_is_gone {
                grant.schedule.end(now);
            }
            match grant.schedule.next_action(now) {
                StopAction::Idle => {}
                StopAction::Ask => {
                    grant.stage = Stage::Undoing;
                    self.run.iter_mut().for_each(|run| run.end_as(HookExit::Stopped));
                    if self.run.is_none() {
                        self.undo(now);
                    }
                }
                StopAction::Kill => {
                    grant.stage = Stage::Clearing;
                    self.run.iter_mut().for_each(|run| run.end_as(HookExit::Stopped));
                }
            }
        } else if self.daemon_is_gone {
            self.run.iter_mut().for_each(|run| run.end_as(HookExit::Stopped));
        }
        if let Some(run) = self.run.as_mut().filter(|run| now.may_have_reached(run.timeout())) {
            run.end_as(HookExit::TimedOut);
            if run.spares_others() {
                run.kill();
            }
        }
        if self.is_killing() {
            self.base.kill();
        }
    }

    /// Runs the program that undoes mastership, since what acted has ended or was never started.
    fn undo(&mut self, now: Moment) {
        let Some(grant) = &mut self.grant else { return };
        match grant.undo.take() {
            Some(spec) if !now.may_have_reached(grant.kill) => {
                let kill = grant.kill;
                self.begin_run(&spec, kill);
            }
            Some(_) | None => grant.stage = Stage::Clearing,
        }
    }

    fn reap(&mut self) -> Left {
        let run = &mut self.run;
        self.base
            .tree
            .reap(|pid, status| run.iter_mut().for_each(|run| run.note_reaped(pid, status)))
    }

    /// Acts on the processes that were reaped.
    fn settle(&mut self, left: Left) {
        let end = self.run.as_ref().and_then(Run::end);
        if let Some(end) = end
            && (left == Left::Nothing || self.may_leave_behind(end))
        {
            if left == Left::Nothing || self.run.as_ref().is_none_or(Run::is_reaped) {
                self.conclude(end);
            }
        } else if end.is_some() {
            self.base.kill();
        }
        let is_clear = left == Left::Nothing && self.run.is_none();
        match self.grant.as_ref().map(|grant| grant.stage) {
            Some(Stage::Undoing) if is_clear => {
                self.undo(crate::now());
                self.end_mastership();
            }
            Some(Stage::Undoing) if self.run.is_none() => self.base.kill(),
            Some(Stage::Undoing | Stage::Armed) | None => {}
            Some(Stage::Clearing) if is_clear => self.end_mastership(),
            Some(Stage::Clearing) => self.base.kill(),
        }
    }

    /// Nothing is alive: mastership is over, unless undoing it has just begun.
    fn end_mastership(&mut self) {
        if self.grant.take_if(|grant| grant.stage == Stage::Clearing).is_some() {
            self.left_behind.clear();
            self.report(HookReport::Gone);
        }
    }

    fn conclude(&mut self, end: HookExit) {
        let may_stay = self.may_leave_behind(end);
        let Some(run) = self.run.take() else { return };
        self.last_success = end.is_success().then_some(run.id());
        let line = self.line;
        let is_free = self.waiting.is_empty();
        let (report, output) = run.conclude(|line_of| is_free && line.send(line_of));
        if may_stay {
            self.left_behind.push(output);
        }
        self.report(report);
    }

    fn read_output(&mut self) {
        let line = self.line;
        let is_free = self.waiting.is_empty();
        if let Some(run) = &mut self.run {
            run.read_output(|line_of| is_free && line.send(line_of));
        }
        for output in &mut self.left_behind {
            // The output is discarded, only so that no process blocks on writing it.
            output.read(|_| {});
        }
        self.left_behind.retain(|output| output.waits_on().is_some());
    }

    /// Sends a report that must not be lost.
    fn report(&mut self, report: HookReport) {
        if self.waiting.len() < REPORTS_WAITING_MAX {
            self.waiting.push_back(report);
        }
        self.pass_on();
    }

    fn pass_on(&mut self) {
        while let Some(report) = self.waiting.front() {
            if !self.daemon_is_gone && !self.line.send(report) {
                return;
            }
            self.waiting.pop_front();
        }
    }

    /// When to continue if nothing happens.
    fn wake(&self, now: Moment) -> Option<Moment> {
        let schedule = self.grant.as_ref().map(|grant| grant.schedule.wake());
        let timeout = self.run.as_ref().map(Run::timeout);
        let beat = self.is_busy().then_some(self.next_beat);
        let all = [schedule, timeout, beat].into_iter().flatten();
        all.min_by_key(|wake| expiry_for(now, *wake))
    }

    /// Waits for `wake`, a command, a death, output, or the end of `pause`.
    fn wait(&self, now: Moment, wake: Option<Moment>, pause: Option<Duration>) {
        let mut all = Vec::new();
        // A connection that has ended is not waited for again.
        if !self.daemon_is_gone {
            let is_waiting = !self.waiting.is_empty();
            let room = if is_waiting { PollFlags::OUT } else { PollFlags::empty() };
            all.push(PollFd::new(self.line, PollFlags::IN | room));
        }
        let outputs = self.left_behind.iter().filter_map(Output::waits_on);
        let outputs = outputs.chain(self.run.iter().flat_map(Run::waits_on));
        all.extend(outputs.map(|output| PollFd::from_borrowed_fd(output, PollFlags::IN)));
        self.base.wait(now, wake, pause, all);
    }

    fn read_commands(&mut self) {
        while !self.daemon_is_gone {
            match self.line.try_receive() {
                ChannelMessage::Received(order) => {
                    self.missed = 0;
                    self.execute(order);
                }
                ChannelMessage::Nothing => return,
                ChannelMessage::End => self.daemon_is_gone = true,
            }
        }
    }

    fn execute(&mut self, order: HookCommand) {
        let now = crate::now();
        match (order, &mut self.grant) {
            (HookCommand::Arm { until, kill, undo }, None) => {
                let until = until.into();
                let kill = kill.into();
                let schedule = StopSchedule::new(until, kill, None);
                self.grant = Some(Grant { schedule, until, kill, undo, stage: Stage::Armed });
                self.begin_to_beat(now);
            }
            (HookCommand::Extend { until, kill }, Some(grant)) if grant.stage == Stage::Armed => {
                (grant.until, grant.kill) = (until.into(), kill.into());
                grant.schedule.extend(grant.until, grant.kill);
            }
            (HookCommand::Rearm { undo }, Some(grant)) if grant.stage == Stage::Armed => {
                if grant.undo.is_some() && undo.is_some() {
                    grant.undo = undo;
                }
            }
            (HookCommand::Stop { kill, undo }, Some(grant)) => {
                let kill = kill.into();
                grant.kill = grant.kill.earliest(kill);
                if grant.undo.is_some() && undo.is_some() {
                    grant.undo = undo;
                }
                grant.schedule.stop(now, kill);
            }
            (HookCommand::Postpone { kill }, Some(grant)) if !grant.schedule.is_running() => {
                grant.kill = kill.into();
                grant.schedule.postpone(grant.kill);
            }
            (HookCommand::Run(spec), _) => self.run_if_permitted(&spec, now),
            (HookCommand::Notice(notice), _) => self.notice = notice,
            // These commands came too late and have no effect any more.
            (
                HookCommand::Arm { .. }
                | HookCommand::Extend { .. }
                | HookCommand::Rearm { .. }
                | HookCommand::Stop { .. }
                | HookCommand::Postpone { .. }
                | HookCommand::Beat,
                _,
            ) => {}
        }
    }

    /// Runs a program, if it may begin now (F37).
    fn run_if_permitted(&mut self, spec: &HookSpec, now: Moment) {
        let undoes = self.grant.as_ref().is_some_and(|grant| grant.stage == Stage::Undoing);
        match self.begins_until(now) {
            Some(until) if !undoes && self.run.is_none() => self.begin_run(spec, until),
            Some(_) | None => self.report(not_begun(spec.id, HookExit::Stopped, None)),
        }
    }

    /// Until when a run may begin, if one may at `now`.
    fn begins_until(&self, now: Moment) -> Option<Moment> {
        match &self.grant {
            None => Some(Moment { boot_ns: u64::MAX, raw_ns: u64::MAX }),
            Some(grant) => grant.begins_until(now),
        }
    }

    fn begin_run(&mut self, spec: &HookSpec, until: Moment) {
        if self.grant.is_some() {
            self.base.label_cgroup(&spec.environment);
        }
        match Run::begin(spec, until, self.base.score.as_deref()) {
            Ok(run) => {
                if self.grant.is_none() {
                    self.begin_to_beat(crate::now());
                }
                self.run = Some(run);
            }
            Err(error) => {
                let words = Some(error.to_string());
                self.report(not_begun(spec.id, HookExit::NotStarted, words));
            }
        }
    }

    fn begin_to_beat(&mut self, now: Moment) {
        (self.next_beat, self.missed) = (now.after(BEAT), 0);
    }
}

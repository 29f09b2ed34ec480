//! The run supervisor, `quorate run-keeper`: the only parent of CMD, which it ends in time by its
//! own clocks. It writes to no terminal, and exits only when the kernel reports that nothing of CMD
//! is left.

use std::ffi::OsString;
use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use quorate_protocol::types::Moment;
use quorate_system::cgroup::{Cgroup, Own};
use rustix::event::{PollFd, PollFlags};
use rustix::process::{Pid, Signal, WaitStatus, kill_process};

use crate::base::SupervisorBase;
use crate::channel::{Channel, ChannelMessage};
use crate::exec::{self, ExecEnvironment, StartLine};
use crate::kill_backoff::KillBackoff;
use crate::process_tree::Left;
use crate::run_messages::{RunCommand, RunReport};
use crate::signals::SignalFlags;
use crate::stop_schedule::{StopAction, StopSchedule};

/// The name of this process on the command line.
pub const NAME: &str = "run-keeper";

/// Supervises `cmd`, with commands from standard input. Nothing reads its exit code.
pub fn run(cmd: &[OsString]) -> u8 {
    let line = &Channel::to_parent();
    match RunSupervisor::begin(cmd, line) {
        Ok(Some(mut supervisor)) => supervisor.supervise(),
        Ok(None) => 0,
        Err(error) => {
            line.send(&RunReport::Failed { words: error.to_string() });
            1
        }
    }
}

struct RunSupervisor<'a> {
    line: &'a Channel<RunReport, RunCommand>,
    base: SupervisorBase,
    schedule: StopSchedule,
    backoff: KillBackoff,
    main: Pid,
    start: StartLine,
    client_is_gone: bool,
    main_has_ended: bool,
    has_reported_ending: bool,
}

impl<'a> RunSupervisor<'a> {
    /// Prepares everything, waits for the command to begin, and starts CMD if there is time then.
    /// What takes long is done before that command, which may come at once or in a year.
    fn begin(
        cmd: &[OsString],
        line: &'a Channel<RunReport, RunCommand>,
    ) -> io::Result<Option<Self>> {
        let mut base = SupervisorBase::new(SignalFlags::unless_ignored)?;
        let why_not = |why: &io::Error| log::debug!("no control group: {why}");
        let entered = base.enter_cgroup().inspect_err(why_not);
        let (order, stdin) = line.receive_with_fd()?;
        let RunCommand::Begin { environment, until, kill, grace_ms, group, needs_cgroup } = order
        else {
            return Err(io::Error::other("the first command must be `begin`"));
        };
        match entered {
            Err(why) if needs_cgroup => {
                return Err(io::Error::other(format!(
                    "cannot create a control group for CMD: {why}"
                )));
            }
            Err(why) => {
                line.send(&RunReport::Uncontained { words: why.to_string() });
            }
            Ok(()) => base.label_cgroup(&environment),
        }
        let grace = grace_ms.map(Duration::from_millis);
        let mut schedule = StopSchedule::new(until.into(), kill.into(), grace);
        let Some(until) = first_end(&mut schedule, line) else {
            line.send(&RunReport::TooLate);
            return Ok(None);
        };
        base.protect().iter().for_each(|note| log::debug!("run supervisor: {note}"));
        base.resume_at(crate::now(), until);
        let room = ExecEnvironment { environment: &environment, score: base.score.as_deref() };
        let (main, start) = exec::start(cmd, until, group, stdin, &room)?;
        // If this process cannot leave the group, the group is not used. The process tree is killed
        // completely in either case.
        base.cgroup.iter_mut().for_each(|own| own.leave().unwrap_or_else(|why| why_not(&why)));
        Ok(Some(Self {
            line,
            base,
            schedule,
            backoff: KillBackoff::default(),
            main,
            start,
            client_is_gone: false,
            main_has_ended: false,
            has_reported_ending: false,
        }))
    }

    /// Messages that were sent before the clocks were read are processed first in every round. A
    /// process that was suspended, stopped or starved thus learns whether mastership lasts, and
    /// acts on the clocks before anything else.
    fn supervise(&mut self) -> u8 {
        loop {
            let now = crate::now();
            self.read_commands();
            let act = self.schedule.next_action(now);
            self.report_ending();
            match act {
                StopAction::Idle => {}
                StopAction::Ask => self.base.tree.signal(&[Signal::TERM, Signal::CONT]),
                StopAction::Kill => self.base.kill(),
            }
            if self.reap() == Left::Nothing && self.group().is_none_or(Cgroup::is_empty) {
                return 0;
            }
            self.start.answer(self.schedule.starts_until(now));
            self.base.resume_at(now, self.schedule.wake());
            // Each death ends the pause.
            let pause = (act == StopAction::Kill).then(|| self.backoff.pause(now));
            self.wait(now, pause);
        }
    }

    /// Tells the client about an end that the clocks ordered, which it must not mistake for CMD's
    /// own.
    fn report_ending(&mut self) {
        if !self.schedule.is_running() && !self.main_has_ended && !self.has_reported_ending {
            self.has_reported_ending = true;
            self.line.send(&RunReport::Ending);
        }
    }

    fn reap(&mut self) -> Left {
        let mut ended = None;
        let mut is_suspended = false;
        let left = self.base.tree.reap(|pid, status| {
            if pid == self.main {
                ended = ended.or(code(status));
            }
            is_suspended |= status.stopping_signal() == Some(Signal::TSTP.as_raw());
        });
        if let Some(code) = ended {
            self.main_has_ended = true;
            let leaves = left == Left::Something && self.schedule.is_running();
            // The step before CMD can fail, too, and reports why.
            let has_begun = self.start.has_begun() || code == exec::FAILED;
            let ended = RunReport::Ended { code, leaves };
            self.line.send(if has_begun { &ended } else { &RunReport::TooLate });
            self.schedule.end(crate::now());
        }
        if is_suspended {
            // Only this process could wake a suspended program at the end of its time, so programs
            // do not stay suspended.
            self.base.tree.signal(&[Signal::CONT]);
        }
        left
    }

    fn group(&self) -> Option<&Cgroup> {
        self.base.cgroup.as_ref().and_then(Own::group)
    }

    /// Waits for the next deadline, a message, a death, or the end of `pause`.
    fn wait(&self, now: Moment, pause: Option<Duration>) {
        // A connection that has ended is not waited for again.
        let client = (!self.client_is_gone).then(|| self.line.as_fd());
        let sources = [client, self.start.waits_on()].into_iter().flatten();
        let sources = sources.map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN)).collect();
        self.base.wait(now, Some(self.schedule.wake()), pause, sources);
    }

    fn read_commands(&mut self) {
        while !self.client_is_gone {
            let order = match self.line.try_receive() {
                ChannelMessage::Received(order) => order,
                ChannelMessage::Nothing => return,
                ChannelMessage::End => {
                    self.client_is_gone = true;
                    self.schedule.kill();
                    return;
                }
            };
            self.execute(&order);
        }
    }

    fn execute(&mut self, order: &RunCommand) {
        let now = crate::now();
        match *order {
            RunCommand::Extend { until, kill } => self.schedule.extend(until.into(), kill.into()),
            RunCommand::Stop { kill } => self.schedule.stop(now, kill.into()),
            RunCommand::Postpone { kill } => self.schedule.postpone(kill.into()),
            RunCommand::Begin { .. } => self.schedule.end(now),
            RunCommand::Kill => self.schedule.kill(),
            RunCommand::Signal { number } => {
                if let Some(signal) = Signal::from_named_raw(number) {
                    // It may have ended meanwhile; then it is reaped next.
                    let _ = kill_process(self.main, signal);
                }
            }
        }
    }
}

/// Until when CMD may begin. This process may have been slow to start; messages since the first
/// command then count. Any message other than an extension means that nothing is started.
fn first_end(schedule: &mut StopSchedule, line: &Channel<RunReport, RunCommand>) -> Option<Moment> {
    loop {
        let now = crate::now();
        if let Some(until) = schedule.starts_until(now) {
            return Some(until);
        }
        match line.try_receive() {
            ChannelMessage::Received(RunCommand::Extend { until, kill }) => {
                schedule.extend(until.into(), kill.into());
            }
            ChannelMessage::Received(_) | ChannelMessage::Nothing | ChannelMessage::End => {
                return None;
            }
        }
    }
}

/// How a program ended, as shells count it; none while it is alive.
fn code(status: WaitStatus) -> Option<u8> {
    let signalled = status.terminating_signal().map(|signal| 128 + signal);
    status.exit_status().or(signalled).and_then(|code| u8::try_from(code).ok())
}

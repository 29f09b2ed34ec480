//! The client's handle of a run supervisor: starts it, exchanges messages with it, and cleans up
//! after one that was killed or stopped. It is never waited for beyond the kill deadline.

use std::ffi::OsString;
use std::io::{self, PipeWriter};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::Duration;

use quorate_config::wire::environment;
use quorate_config::wire::run_session::{GrantReport, SpanReport};
use quorate_protocol::types::Moment;
use quorate_system::cgroup::{Cgroup, Own};
use quorate_system::procfs;
use rustix::process::{Pid, Signal, kill_process};

use crate::channel::{Channel, ChannelMessage};
use crate::process_tree::{Left, ProcessTree};
use crate::run_messages::{RunCommand, RunReport};
use crate::run_supervisor;

/// The largest age of a grant that comes from another time namespace.
const FRESH: Duration = Duration::from_secs(1);
/// How long after the kill deadline a supervisor is given up.
const LATE: Duration = Duration::from_millis(10);

/// The program to run, and how.
#[derive(Clone, Debug)]
pub struct RunSpec {
    /// CMD and its arguments.
    pub cmd: Vec<OsString>,
    /// Its environment, in addition to ours.
    pub environment: Vec<(String, String)>,
    /// The time from the request to end until it is killed, if that is before its deadline.
    pub grace: Option<Duration>,
    /// The process group that it joins, to stay in the foreground of a terminal.
    pub group: Option<i32>,
    /// Whether it runs only in a control group of its own.
    pub needs_cgroup: bool,
}

/// A pipe in place of the standard error that CMD would inherit.
#[derive(Debug)]
pub struct RunOutput {
    pub pipe: PipeWriter,
    /// Whether it replaces standard output too.
    pub has_stdout: bool,
}

/// Whether programs that are started from here get a control group of their own.
pub fn check_cgroup() -> io::Result<()> {
    Own::check()
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SupervisorEvent {
    /// CMD ended.
    Ended {
        /// The exit code.
        code: u8,
        /// Whether it left other processes behind, which have to end now.
        leaves: bool,
    },
    /// CMD is started without a control group, for this reason.
    Uncontained(String),
    /// CMD has to end.
    Ending,
    /// The time was over before CMD was started.
    TooLate,
    /// CMD could not be started.
    Failed(String),
    /// The supervisor has ended.
    Closed,
}

/// A supervisor that waits for its program, with everything done that takes time. CMD inherits the
/// limits and priorities that this process had when the supervisor was started. Dropping it ends
/// it.
#[derive(Debug)]
pub struct ReadySupervisor {
    line: Channel<RunCommand, RunReport>,
    pid: Pid,
    cgroup: Option<Cgroup>,
}

impl ReadySupervisor {
    /// Starts a supervisor for `cmd`, which may be a step of a `service`.
    pub fn start(cmd: &[OsString], service: Option<&str>) -> io::Result<Self> {
        Self::start_into(cmd, service, None)
    }

    /// The same with another destination for its output, and for that of CMD.
    pub fn start_into(
        cmd: &[OsString],
        service: Option<&str>,
        output: Option<&RunOutput>,
    ) -> io::Result<Self> {
        let (line, theirs) = Channel::to_child()?;
        let pid = start(cmd, service, theirs, output)?;
        Ok(Self { line, pid, cgroup: group_of(pid) })
    }

    /// Its process id.
    pub fn pid(&self) -> Pid {
        self.pid
    }

    /// Whether it is in our control group. If not, this process was moved to another one, and CMD
    /// was meant to move too.
    pub fn shares_cgroup(&self) -> bool {
        self.cgroup == group_of(self.pid)
    }

    /// Tells it to start CMD, if `span` leaves time.
    pub fn begin(self, charge: &RunSpec, span: &SpanReport) -> io::Result<RunSupervisorHandle> {
        let begin = RunCommand::Begin {
            environment: charge.environment.clone(),
            until: span.until,
            kill: span.kill,
            grace_ms: charge
                .grace
                .map(|grace| u64::try_from(grace.as_millis()).unwrap_or(u64::MAX)),
            group: charge.group,
            needs_cgroup: charge.needs_cgroup,
        };
        let Self { line, pid, cgroup } = self;
        line.send_with_fd(&begin, io::stdin().as_fd())?;
        // It may have been stopped while it waited. If it has just ended, its connection shows
        // that.
        let _ = kill_process(pid, Signal::CONT);
        Ok(RunSupervisorHandle { line, pid, cgroup, kill: span.kill.into() })
    }
}

/// A supervisor that runs a program.
#[derive(Debug)]
pub struct RunSupervisorHandle {
    line: Channel<RunCommand, RunReport>,
    pid: Pid,
    cgroup: Option<Cgroup>,
    kill: Moment,
}

impl RunSupervisorHandle {
    /// Sends new deadlines. If the supervisor does not accept them now, it keeps earlier ones,
    /// which are as safe.
    pub fn extend(&mut self, span: &SpanReport) {
        if self.line.send(&RunCommand::Extend { until: span.until, kill: span.kill }) {
            self.kill = span.kill.into();
        }
    }

    /// Tells it to end CMD by `kill`.
    pub fn stop(&mut self, kill: Moment) {
        let known = self.kill;
        self.kill = Moment {
            boot_ns: known.boot_ns.min(kill.boot_ns),
            raw_ns: known.raw_ns.min(kill.raw_ns),
        };
        self.send(&RunCommand::Stop { kill: kill.into() });
    }

    /// Moves the kill deadline after `stop`. If the supervisor does not accept that now, it keeps
    /// the earlier one.
    pub fn postpone(&mut self, kill: Moment) {
        if self.line.send(&RunCommand::Postpone { kill: kill.into() }) {
            self.kill = kill;
        }
    }

    /// Kills CMD and all of its processes now.
    pub fn kill(&self) {
        self.send(&RunCommand::Kill);
    }

    /// Forwards a signal to CMD.
    pub fn signal(&self, number: i32) {
        self.send(&RunCommand::Signal { number });
    }

    /// Sends a command. A supervisor that does not listen acts by its clocks, and is given up if it
    /// does not.
    fn send(&self, order: &RunCommand) {
        if !self.line.send(order) {
            log::debug!("the supervisor is not reading: dropped {order:?}");
        }
    }

    /// Its next event, if there is one.
    pub fn next_report(&self) -> Option<SupervisorEvent> {
        match self.line.try_receive() {
            ChannelMessage::Received(RunReport::Ended { code, leaves }) => {
                Some(SupervisorEvent::Ended { code, leaves })
            }
            ChannelMessage::Received(RunReport::Uncontained { words }) => {
                Some(SupervisorEvent::Uncontained(words))
            }
            ChannelMessage::Received(RunReport::Ending) => Some(SupervisorEvent::Ending),
            ChannelMessage::Received(RunReport::TooLate) => Some(SupervisorEvent::TooLate),
            ChannelMessage::Received(RunReport::Failed { words }) => {
                Some(SupervisorEvent::Failed(words))
            }
            ChannelMessage::Nothing => None,
            ChannelMessage::End => Some(SupervisorEvent::Closed),
        }
    }

    /// When it is given up.
    pub fn given_up_at(&self) -> Moment {
        self.kill.after(LATE)
    }

    /// What may be left when it has ended.
    pub fn leftovers(&self) -> Leftovers {
        Leftovers { cgroup: self.cgroup.clone() }
    }

    /// Kills a supervisor that should have ended: CMD dies with it, and the rest is reparented to
    /// this process.
    pub fn give_up(&self) {
        // It may have just ended, which is the goal.
        let _ = kill_process(self.pid, Signal::KILL);
    }
}

impl AsFd for RunSupervisorHandle {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.line.as_fd()
    }
}

/// What a supervisor may have left when it has ended.
#[derive(Default, Debug)]
pub struct Leftovers {
    cgroup: Option<Cgroup>,
}

impl Leftovers {
    /// One round of killing what is left.
    pub fn sweep(&self, tree: &ProcessTree) -> Left {
        if self.reap(tree) == Left::Nothing {
            return Left::Nothing;
        }
        if let Some(Err(error)) = self.cgroup.as_ref().map(Cgroup::kill) {
            log::debug!("cannot kill the control group: {error}");
        }
        tree.kill();
        self.reap(tree)
    }

    fn reap(&self, tree: &ProcessTree) -> Left {
        let left = tree.reap(|_, _| {});
        if left == Left::Nothing && !self.cgroup.as_ref().is_none_or(Cgroup::is_empty) {
            return Left::Something;
        }
        if left == Left::Nothing {
            self.cgroup.iter().for_each(Cgroup::remove);
        }
        left
    }
}

#[expect(clippy::disallowed_methods, reason = "the run supervisor is started here only")]
fn start(
    cmd: &[OsString],
    service: Option<&str>,
    line: OwnedFd,
    output: Option<&RunOutput>,
) -> io::Result<Pid> {
    let stream = |output: Option<&RunOutput>| match output {
        Some(output) => output.pipe.try_clone().map(Stdio::from),
        None => Ok(Stdio::inherit()),
    };
    let child = Command::new("/proc/self/exe")
        .arg0("quorate")
        .arg(run_supervisor::NAME)
        .args(cmd)
        .envs(service.map(|name| (environment::SERVICE, name)))
        .stdin(Stdio::from(line))
        .stdout(stream(output.filter(|it| it.has_stdout))?)
        .stderr(stream(output)?)
        // Keys typed at a terminal are for CMD.
        .process_group(0)
        .spawn()?;
    Ok(Pid::from_child(&child))
}

/// The control group that a supervisor may create.
fn group_of(supervisor: Pid) -> Option<Cgroup> {
    Cgroup::of_child(supervisor.as_raw_nonzero().get())
}

/// Whether the clocks of a grant can be compared with ours. They can in the same time namespace; in
/// another one they may be the same, and then the grant is recent.
pub fn is_by_our_clocks(grant: &GrantReport) -> bool {
    let now = crate::now();
    let at = Moment::from(grant.at);
    let ours = procfs::time_namespace();
    let is_same = grant.time_namespace.is_empty() || grant.time_namespace == ours;
    now.has_surely_reached(at) && (is_same || !now.may_have_reached(at.after(FRESH)))
}

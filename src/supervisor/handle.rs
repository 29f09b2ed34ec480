//! The client's handle to a run supervisor, the process that supervises a program (CMD) on behalf
//! of a client such as `quorate run`.
//!
//! The handle starts the supervisor, exchanges messages with it, and cleans up if the supervisor
//! was killed or stopped. The client never waits for a supervisor beyond the kill deadline.

use std::ffi::OsString;
use std::io::{self, PipeWriter};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::Duration;

use quorate_protocol::runner::program::StopRequest;
use quorate_protocol::types::Moment;
use quorate_system::cgroup::{Cgroup, Own};
use quorate_system::procfs;
use quorate_wire::environment;
use quorate_wire::run_session::{GrantReport, SpanReport};
use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};

use crate::channel::{Channel, ChannelMessage};
use crate::delegation_watch::EscapedWork;
use crate::process_tree::{Left, ProcessTree};
use crate::run_messages::{RunCommand, RunReport};
use crate::run_supervisor;

/// The maximum age of a lease grant from a daemon in another time namespace. The daemon's clocks
/// may be offset from ours. If its timestamp on the grant is this recent by our clocks, we assume
/// that they are not.
const GRANT_AGE_MAX: Duration = Duration::from_secs(1);
/// If a supervisor has not exited this long after the kill deadline, the process that started it
/// kills it.
const GIVE_UP_AFTER: Duration = Duration::from_millis(10);

/// The program to run (CMD), and its options.
#[derive(Clone, Debug)]
pub struct RunSpec {
    /// CMD and its arguments.
    pub cmd: Vec<OsString>,
    /// The variables that CMD gets in addition to the environment of this process.
    pub environment: Vec<(String, String)>,
    /// How long CMD gets between `SIGTERM` and `SIGKILL`. The kill deadline applies if it is
    /// earlier.
    pub grace: Option<Duration>,
    pub stop_request: StopRequest,
    /// The shortest run after which an exit with code 0 counts as planned. After such an exit, the
    /// program's other processes get time to finish.
    pub planned_exit_after: Duration,
    /// The process group that CMD joins in order to stay in the foreground of a terminal.
    pub group: Option<i32>,
    /// Whether CMD requires a control group of its own. If so, CMD is not started when none can be
    /// created.
    pub needs_cgroup: bool,
    pub kind: ProgramKind,
}

/// What a supervisor does about work that it cannot kill as a descendant.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ProgramKind {
    /// A job may have such work.
    Job,
    /// A program fails if it keeps such work (R310, R311).
    Program,
    /// A [proxy](crate::proxy) reports its containers, and the supervisor kills them.
    Proxy,
}

/// A pipe that replaces the standard error which CMD would otherwise inherit.
#[derive(Debug)]
pub struct RunOutput {
    pub pipe: PipeWriter,
    /// Whether CMD's standard output goes to the pipe too, in addition to its standard error.
    pub has_stdout: bool,
}

/// Checks that the programs which this process starts can get a control group of their own.
pub fn check_cgroup() -> io::Result<()> {
    Own::check()
}

/// An event that a run supervisor reports about its program, CMD.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SupervisorEvent {
    /// The process that becomes CMD's main process has this id and start time.
    Spawned((i32, u64)),
    /// CMD is a proxy, and has started containers with these first processes.
    Containers(Vec<(i32, u64)>),
    /// CMD has handed its work to a daemon, and the supervisor terminates it.
    Escaped(EscapedWork),
    /// The main process of CMD has exited.
    Ended {
        /// The exit code, or 128 plus the number of `signal`.
        code: u8,
        /// The signal that has terminated the process, if one has.
        signal: Option<u8>,
        /// Whether CMD left other processes behind. The supervisor goes on to terminate them.
        leaves: bool,
    },
    /// CMD is started without a control group, for this reason.
    Uncontained(String),
    /// The supervisor has begun to terminate CMD.
    Ending,
    /// CMD was not started, because its deadline had passed.
    TooLate,
    /// CMD could not be started, or the supervisor terminates it for this reason.
    Failed(String),
    /// The supervisor has ended.
    Closed,
}

/// A supervisor that has been started in advance, and waits for the order to start its program.
///
/// The program will inherit the resource limits and priorities that this process had when it
/// started the supervisor. Dropping this value makes the supervisor exit.
#[derive(Debug)]
pub struct ReadySupervisor {
    channel: Channel<RunCommand, RunReport>,
    pid: Pid,
    /// The control group that the supervisor creates for CMD, or `None` if its path is unknown. The
    /// group need not exist.
    cgroup: Option<Cgroup>,
    /// Whether `RunCommand::Protect` has been sent.
    is_protected: bool,
}

impl ReadySupervisor {
    /// Starts a supervisor for `cmd`. If `cmd` is part of a service, `service` is that service's
    /// name.
    pub fn start(cmd: &[OsString], service: Option<&str>) -> io::Result<Self> {
        Self::start_into(cmd, service, None)
    }

    /// Like `start`, but redirects the output of the supervisor and of CMD to `output`, if given.
    pub fn start_into(
        cmd: &[OsString],
        service: Option<&str>,
        output: Option<&RunOutput>,
    ) -> io::Result<Self> {
        Self::spawn(&mut command(cmd, service, output)?)
    }

    /// Like `start`, but the supervisor and CMD inherit `variables` instead of the environment of
    /// this process.
    pub fn start_with(
        cmd: &[OsString],
        service: &str,
        variables: &[(OsString, OsString)],
    ) -> io::Result<Self> {
        let mut command = command(cmd, None, None)?;
        command.env_clear().envs(variables.iter().cloned()).env(environment::SERVICE, service);
        Self::spawn(&mut command)
    }

    /// Spawns `command`, with the channel to this process as its standard input.
    fn spawn(command: &mut Command) -> io::Result<Self> {
        let (channel, theirs) = Channel::to_child()?;
        let pid = Pid::from_child(&command.stdin(Stdio::from(theirs)).spawn()?);
        Ok(Self { channel, pid, cgroup: group_of(pid), is_protected: false })
    }

    /// Returns the supervisor's process id.
    pub fn pid(&self) -> Pid {
        self.pid
    }

    /// Returns whether this process is still in the control group that it was in when it started
    /// the supervisor.
    ///
    /// If not, the caller must start a new supervisor. The existing one has stayed behind in the
    /// old control group, and would run the program there.
    pub fn shares_cgroup(&self) -> bool {
        self.cgroup == group_of(self.pid)
    }

    /// Returns whether the supervisor still waits for `begin`. Until then, it reports only its end.
    pub fn is_waiting(&self) -> bool {
        matches!(self.channel.try_receive(), ChannelMessage::Nothing)
    }

    /// Tells the supervisor to lock its memory now, so that this does not delay `begin`.
    pub fn protect(&mut self) {
        // The channel is empty, so this fails only if the supervisor is gone, as `begin` then reports.
        self.is_protected = self.is_protected || self.channel.send(&RunCommand::Protect);
    }

    /// Tells the supervisor to start CMD, unless the deadline in `span` has passed.
    pub fn begin(mut self, spec: &RunSpec, span: &SpanReport) -> io::Result<RunSupervisorHandle> {
        self.protect();
        let begin = RunCommand::Begin {
            environment: spec.environment.clone(),
            until: span.until,
            kill: span.kill,
            grace_ms: spec.grace.map(|grace| u64::try_from(grace.as_millis()).unwrap_or(u64::MAX)),
            stop_request: spec.stop_request,
            planned_exit_after: spec.planned_exit_after,
            group: spec.group,
            needs_cgroup: spec.needs_cgroup,
            kind: spec.kind,
        };

        let Self { channel, pid, cgroup, .. } = self;
        channel.send_with_fd(&begin, io::stdin().as_fd())?;

        // Send `SIGCONT`, in case the supervisor was paused by a signal while it was waiting. This
        // fails only if the supervisor has just exited, which the caller will learn from the
        // channel anyway.
        let _ = kill_process(pid, Signal::CONT);
        Ok(RunSupervisorHandle { channel, pid, cgroup, kill: span.kill.into() })
    }
}

/// The handle to a supervisor that has been told to start its program.
#[derive(Debug)]
pub struct RunSupervisorHandle {
    channel: Channel<RunCommand, RunReport>,
    pid: Pid,
    /// The control group that the supervisor creates for CMD, or `None` if its path is unknown.
    cgroup: Option<Cgroup>,
    /// The kill deadline from which `given_up_at` counts. `extend` and `postpone` change it only if
    /// their message was sent, because the supervisor otherwise keeps its old deadline. `stop`
    /// brings it forward even if its message is dropped, so that `give_up` still ends CMD in time.
    kill: Moment,
}

impl RunSupervisorHandle {
    /// Sends new deadlines to the supervisor. If that would block, the message is dropped. This is
    /// safe, because the supervisor then keeps its previous deadlines, and at worst stops the
    /// program early.
    pub fn extend(&mut self, span: &SpanReport) {
        if self.channel.send(&RunCommand::Extend { until: span.until, kill: span.kill }) {
            self.kill = span.kill.into();
        }
    }

    /// Tells the supervisor to terminate CMD, and to kill any process that is still alive at the
    /// time `kill`.
    pub fn stop(&mut self, kill: Moment) {
        // Keep the earlier of the two kill deadlines, separately for each clock.
        let previous = self.kill;
        self.kill = Moment {
            boot_ns: previous.boot_ns.min(kill.boot_ns),
            raw_ns: previous.raw_ns.min(kill.raw_ns),
        };

        self.send(&RunCommand::Stop { kill: kill.into() });
    }

    /// Postpones the kill deadline after `stop`. If the message cannot be sent without blocking,
    /// the supervisor keeps the previous deadline.
    pub fn postpone(&mut self, kill: Moment) {
        if self.channel.send(&RunCommand::Postpone { kill: kill.into() }) {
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

    /// Sends a command to the supervisor, or drops it if the supervisor is not reading. The program
    /// is stopped in time regardless: either the supervisor enforces the deadlines that it already
    /// has, or the client kills the supervisor with `give_up`.
    fn send(&self, command: &RunCommand) {
        if !self.channel.send(command) {
            log::debug!("the supervisor is not reading: dropped {command:?}");
        }
    }

    /// Returns the supervisor's next event without blocking.
    pub fn next_report(&self) -> Option<SupervisorEvent> {
        match self.channel.try_receive() {
            ChannelMessage::Received(RunReport::Ended { code, signal, leaves }) => {
                Some(SupervisorEvent::Ended { code, signal, leaves })
            }
            ChannelMessage::Received(RunReport::Uncontained { words }) => {
                Some(SupervisorEvent::Uncontained(words))
            }
            ChannelMessage::Received(RunReport::Spawned { id }) => {
                Some(SupervisorEvent::Spawned(id))
            }
            ChannelMessage::Received(RunReport::Containers { ids }) => {
                Some(SupervisorEvent::Containers(ids))
            }
            ChannelMessage::Received(RunReport::Escaped(work)) => {
                Some(SupervisorEvent::Escaped(work))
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

    /// Returns the time at which this process should stop waiting for the supervisor and kill it.
    pub fn given_up_at(&self) -> Moment {
        self.kill.after(GIVE_UP_AFTER)
    }

    /// Returns a handle for killing the processes that may remain after the supervisor has exited.
    pub fn leftovers(&self) -> Leftovers {
        Leftovers { cgroup: self.cgroup.clone() }
    }

    /// Kills a supervisor that has not exited in time. The kernel then kills the supervised program
    /// (CMD) too, and reparents CMD's descendants to this process.
    pub fn give_up(&self) {
        // An error means that the supervisor has just exited, which is the goal.
        let _ = kill_process(self.pid, Signal::KILL);
    }
}

impl AsFd for RunSupervisorHandle {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.channel.as_fd()
    }
}

/// A handle for cleaning up the processes and the control group that a dead supervisor left behind.
#[derive(Default, Debug)]
pub struct Leftovers {
    cgroup: Option<Cgroup>,
}

impl Leftovers {
    /// Makes one attempt to kill the remaining processes, and returns whether any are still left.
    pub fn sweep(&self, tree: &ProcessTree) -> Left {
        if self.reap(tree) == Left::Nothing {
            return Left::Nothing;
        }

        if let Some(cgroup) = &self.cgroup
            && let Err(error) = cgroup.kill()
        {
            log::debug!("cannot kill the control group: {error}");
        }
        tree.kill();
        self.reap(tree)
    }

    /// Reaps dead processes, and returns whether any process is left in the tree or in the control
    /// group. Removes the control group once both are empty.
    fn reap(&self, tree: &ProcessTree) -> Left {
        if tree.reap(|_pid, _status| {}) == Left::Something {
            return Left::Something;
        }

        if let Some(cgroup) = &self.cgroup {
            if !cgroup.is_empty() {
                return Left::Something;
            }
            cgroup.remove();
        }
        Left::Nothing
    }
}

#[expect(clippy::disallowed_methods, reason = "the run supervisor is started here only")]
fn command(
    cmd: &[OsString],
    service: Option<&str>,
    output: Option<&RunOutput>,
) -> io::Result<Command> {
    // Returns a copy of the pipe if there is one, and otherwise the stream of this process.
    let stream = |output: Option<&RunOutput>| match output {
        Some(output) => output.pipe.try_clone().map(Stdio::from),
        None => Ok(Stdio::inherit()),
    };

    let mut command = Command::new("/proc/self/exe");
    command
        .arg0("quorate")
        .arg(run_supervisor::NAME)
        .args(cmd)
        .env_remove(environment::SECRET)
        .envs(service.map(|name| (environment::SERVICE, name)))
        .stdout(stream(output.filter(|output| output.has_stdout))?)
        .stderr(stream(output)?)
        // A separate process group keeps Ctrl-C, which is meant for CMD, from reaching the
        // supervisor.
        .process_group(0);
    Ok(command)
}

/// Returns the control group that the child process `supervisor` creates for CMD, below the group
/// of this process. The group need not exist yet.
fn group_of(supervisor: Pid) -> Option<Cgroup> {
    Cgroup::of_child(supervisor.as_raw_nonzero().get())
}

/// Returns whether the daemon, which has sent `grant`, uses the same clocks as this process. The
/// time `grant.at` must not lie in the future, and one of these must hold:
///
/// - The daemon is in the same time namespace as this process.
/// - `grant.at` is at most `GRANT_AGE_MAX` in the past, which suggests that the clocks of both
///   namespaces agree.
pub fn is_by_our_clocks(grant: &GrantReport) -> bool {
    let now = crate::now();
    let at = Moment::from(grant.at);
    let ours = procfs::time_namespace();

    // An empty name means that the daemon's time namespace is unknown. In that case, assume that it
    // is the same as ours.
    let is_same_namespace = grant.time_namespace.is_empty() || grant.time_namespace == ours;
    let is_in_the_past = now.has_surely_reached(at);
    let is_recent = !now.may_have_reached(at.after(GRANT_AGE_MAX));
    is_in_the_past && (is_same_namespace || is_recent)
}

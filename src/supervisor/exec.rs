//! The last step before CMD: a process that ties its life to the supervisor's, checks the clocks
//! once more (F37) and executes CMD.
//!
//! ```text
//! supervisor                                    step
//!   │── until, CMD's standard input ──────────►│  ties itself, leaves its group
//!   │◄───────────────────────────────── begins │  then it checks the clocks
//!   │◄─────────────────────────────── too late │  if its time is over
//!   │── a later end, if mastership lasts ─────►│  and again
//!   │◄────────────────────── end of the stream │  it is CMD now, or dead
//! ```
//!
//! On a busy machine, a process can take longer to start than one extension of mastership lasts.

use std::ffi::{OsStr, OsString};
use std::io::{self, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use log::Level;
use quorate_config::wire::run_session::MomentReport;
use quorate_protocol::types::Moment;
use quorate_system::account::Account;
use quorate_system::journal;
use quorate_system::procfs::Process;
use rustix::fs::Mode;
use rustix::process::{
    Pid, Signal, chdir, getpid, getppid, set_parent_process_death_signal, setpgid, setsid, umask,
};
use serde::{Deserialize, Serialize};

use crate::channel::{Channel, ChannelMessage};
use crate::child_limits::{self, ChildLimits};
use crate::{inherited_fds, oom};

/// The name of this step on the command line.
pub const NAME: &str = "run-launch";

/// The exit code if CMD was found and could not be started (env(1)).
pub const CANNOT_START: u8 = 126;
/// The exit code if CMD was not found (env(1)).
pub const NOT_FOUND: u8 = 127;
/// The exit code if this step itself failed.
pub const FAILED: u8 = 125;
/// The exit code if the time was over before CMD began, and was not extended.
const TOO_LATE: u8 = 75;

/// A report of the step to its parent.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum StepReport {
    /// It executes CMD now, unless it is too late.
    Begins,
    /// Its time is over; it waits for an extension.
    TooLate,
}

/// The connection to a step. It ends when the step executes CMD.
#[derive(Debug)]
pub(super) struct StartLine {
    line: Option<Channel<MomentReport, StepReport>>,
    has_begun: bool,
    is_too_late: bool,
}

impl StartLine {
    /// Both ends; the other one carries `stdin`, CMD's standard input.
    fn open(until: Moment, stdin: OwnedFd) -> io::Result<(Self, OwnedFd)> {
        let (line, theirs) = Channel::to_child()?;
        line.send_with_fd(&MomentReport::from(until), stdin.as_fd())?;
        Ok((Self { line: Some(line), has_begun: false, is_too_late: false }, theirs))
    }

    /// Extends the time of a step that was too late, if possible: CMD may begin until then.
    pub(super) fn answer(&mut self, until: Option<Moment>) {
        self.listen();
        if let (true, Some(until), Some(line)) = (self.is_too_late, until, &self.line) {
            self.is_too_late = !line.send(&MomentReport::from(until));
        }
    }

    /// Whether CMD has begun, even if it has ended since.
    pub(super) fn has_begun(&mut self) -> bool {
        self.listen();
        self.has_begun
    }

    /// The descriptor to wait for before CMD begins.
    pub(super) fn waits_on(&self) -> Option<BorrowedFd<'_>> {
        self.line.as_ref().map(AsFd::as_fd)
    }

    fn listen(&mut self) {
        while let Some(line) = &self.line {
            match line.try_receive() {
                ChannelMessage::Received(StepReport::Begins) => self.has_begun = true,
                ChannelMessage::Received(StepReport::TooLate) => {
                    (self.has_begun, self.is_too_late) = (false, true);
                }
                ChannelMessage::Nothing => return,
                ChannelMessage::End => self.line = None,
            }
        }
    }
}

/// The environment in which CMD is started.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct ExecEnvironment<'a> {
    /// Its environment variables.
    pub(super) environment: &'a [(String, String)],
    /// Its OOM score, if that has to be restored.
    pub(super) score: Option<&'a str>,
}

impl ExecEnvironment<'_> {
    fn pairs(&self) -> impl Iterator<Item = (&String, &String)> {
        self.environment.iter().map(|(name, value)| (name, value))
    }
}

/// Starts this step, which executes `cmd`. Returns its process and the connection to it.
pub(super) fn start(
    cmd: &[OsString],
    until: Moment,
    group: Option<i32>,
    stdin: OwnedFd,
    room: &ExecEnvironment<'_>,
) -> io::Result<(Pid, StartLine)> {
    let place = group.unwrap_or(0).to_string();
    let (line, theirs) = StartLine::open(until, stdin)?;
    let mut step = step(until, &place, room.score, ChildLimits::default());
    let child = step.args(cmd).envs(room.pairs()).stdin(Stdio::from(theirs)).spawn()?;
    Ok((Pid::from_child(&child), line))
}

/// The process group in which CMD also receives keys typed at our terminal: ours, unless that
/// belongs to another PID namespace and cannot be joined.
pub fn foreground() -> Option<i32> {
    Process::own().ok().map(|own| own.group).filter(|group| *group != 0)
}

/// This step, with the arguments that `ExecPlan::read` parses; the command to execute is still
/// missing.
#[expect(clippy::disallowed_methods, reason = "what runs under mastership starts here only")]
pub(super) fn step(
    until: Moment,
    place: &str,
    score: Option<&str>,
    limits: ChildLimits,
) -> Command {
    let me = getpid().as_raw_nonzero().get();
    let mut command = Command::new("/proc/self/exe");
    command
        .arg0("quorate")
        .arg(NAME)
        .args([me.to_string(), until.boot_ns.to_string(), until.raw_ns.to_string()])
        .arg(place)
        .arg(score.unwrap_or_default())
        .arg(limits.word());
    command
}

/// Stands for a session of its own, in place of a process group.
const APART: &str = "apart";
/// Stands for a process group of its own, without anything inherited from its parent.
const ALONE: &str = "alone";

/// The word for a process group of its own, under `account` if there is one.
pub(super) fn own_group_word(account: Option<Account>) -> String {
    account.map_or(ALONE.into(), |Account { uid, gid }| format!("{uid}:{gid}"))
}

/// How a hook is started.
#[derive(Debug)]
pub(super) struct Apart<'a> {
    /// Its environment, which is complete.
    pub(super) room: ExecEnvironment<'a>,
    /// Its standard input.
    pub(super) stdin: OwnedFd,
    /// Its standard output and standard error.
    pub(super) output: [OwnedFd; 2],
}

/// Starts this step, which executes `cmd` as a hook: in a session of its own, in `/`, without
/// anything inherited from the daemon.
pub(super) fn start_apart(
    cmd: &[String],
    until: Moment,
    apart: Apart<'_>,
) -> io::Result<(Pid, StartLine)> {
    let [stdout, stderr] = apart.output;
    let (line, theirs) = StartLine::open(until, apart.stdin)?;
    let child = step(until, APART, apart.room.score, ChildLimits::default())
        .args(cmd)
        .env_clear()
        .envs(apart.room.pairs())
        .stdin(Stdio::from(theirs))
        .stdout(Stdio::from(stdout))
        .stderr(Stdio::from(stderr))
        .spawn()?;
    Ok((Pid::from_child(&child), line))
}

/// Executes CMD; returns an exit code if that failed.
pub fn run(words: &[OsString]) -> u8 {
    let Some(plan) = ExecPlan::read(words) else {
        return refuse("this internal command is started only by `quorate run`", FAILED);
    };
    if let Err(code) = tie_to(plan.parent) {
        return code;
    }
    if let Err(error) = plan.place.take() {
        return refuse(&format!("cannot start a new session or process group: {error}"), FAILED);
    }
    plan.restore_process_state();
    if let Place::OwnGroup(Some(account)) = plan.place {
        if let Err(error) = account.assume() {
            return refuse(&format!("cannot change to user {}: {error}", account.uid), FAILED);
        }
        // A change of the user clears the signal (prctl(2), PR_SET_PDEATHSIG).
        if let Err(code) = tie_to(plan.parent) {
            return code;
        }
    }
    plan.become_cmd()
}

/// Has this process killed when `parent` ends; an exit code if that fails.
fn tie_to(parent: i32) -> Result<(), u8> {
    if let Err(error) = set_parent_process_death_signal(Some(Signal::KILL)) {
        return Err(refuse(&format!("cannot set the parent-death signal: {error}"), FAILED));
    }
    // The supervisor may have died before this process was tied to it.
    getppid().filter(|it| it.as_raw_nonzero().get() == parent).map(drop).ok_or(FAILED)
}

/// The process group and session of CMD.
enum Place {
    /// This process group; a new one if zero.
    Group(i32),
    /// A process group of its own, without anything inherited from the daemon.
    OwnGroup(Option<Account>),
    /// The same in a session of its own, like a program that a service manager starts.
    Apart,
}

impl Place {
    fn read(word: &OsString) -> Option<Self> {
        match word.to_str()? {
            APART => Some(Self::Apart),
            ALONE => Some(Self::OwnGroup(None)),
            word => match word.split_once(':') {
                Some((uid, gid)) => Some(Self::OwnGroup(Some(Account {
                    uid: uid.parse().ok()?,
                    gid: gid.parse().ok()?,
                }))),
                None => word.parse().ok().map(Self::Group),
            },
        }
    }

    fn take(&self) -> io::Result<()> {
        match self {
            // CMD inherits the files that its user left open, as with env(1).
            Self::Group(group) => setpgid(None, Pid::from_raw(*group))?,
            Self::OwnGroup(_) => {
                inherited_fds::close_all()?;
                umask(Mode::WGRP | Mode::WOTH);
                setpgid(None, None)?;
            }
            Self::Apart => {
                inherited_fds::close_all()?;
                umask(Mode::WGRP | Mode::WOTH);
                setsid()?;
                chdir("/")?;
            }
        }
        Ok(())
    }
}

struct ExecPlan<'a> {
    parent: i32,
    until: Moment,
    place: Place,
    score: &'a OsStr,
    limits: ChildLimits,
    cmd: &'a OsStr,
    arguments: &'a [OsString],
}

impl<'a> ExecPlan<'a> {
    fn read(words: &'a [OsString]) -> Option<Self> {
        let [parent, boot_ns, raw_ns, group, score, limits, cmd, arguments @ ..] = words else {
            return None;
        };
        let number = |word: &OsString| word.to_str()?.parse::<u64>().ok();
        let id = |word: &OsString| word.to_str()?.parse::<i32>().ok();
        let until = Moment { boot_ns: number(boot_ns)?, raw_ns: number(raw_ns)? };
        let parent = id(parent)?;
        let place = Place::read(group)?;
        let limits = ChildLimits::read(limits);
        Some(Self { parent, until, place, score, limits, cmd, arguments })
    }

    /// Restores what the parent changed for itself. A daemon's programs also lose its priority and
    /// OOM protection.
    fn restore_process_state(&self) {
        self.limits.apply();
        if let (Some(score), false) = (self.score.to_str(), self.score.is_empty())
            && let Err(error) = oom::restore_score(score)
        {
            log::debug!("cannot restore the OOM score: {error}");
        }
        if !matches!(self.place, Place::Group(_)) {
            child_limits::spare_no_longer();
        }
    }

    #[expect(clippy::disallowed_methods, reason = "what runs under mastership starts here only")]
    fn become_cmd(&self) -> u8 {
        let mut command = Command::new(self.cmd);
        command.args(self.arguments);
        let line = &Channel::to_parent();
        let is_in_time = if matches!(self.place, Place::OwnGroup(_)) {
            !crate::now().may_have_reached(self.until)
        } else {
            let Ok((until, stdin)) = line.receive_with_fd() else {
                return refuse("this internal command is started only by `quorate run`", FAILED);
            };
            command.stdin(Stdio::from(stdin));
            await_start_permission(line, until)
        };
        if !is_in_time {
            return TOO_LATE;
        }
        let error = command.exec();
        let is_missing = error.kind() == io::ErrorKind::NotFound;
        let words = format!("cannot start {}: {error}", self.cmd.to_string_lossy());
        refuse(&words, if is_missing { NOT_FOUND } else { CANNOT_START })
    }
}

/// Waits until CMD may begin; false if it may not. The clocks are read last.
fn await_start_permission(
    line: &Channel<StepReport, MomentReport>,
    mut until: MomentReport,
) -> bool {
    loop {
        if !line.send(&StepReport::Begins) {
            return false;
        }
        if !crate::now().may_have_reached(until.into()) {
            return true;
        }
        let is_told = line.send(&StepReport::TooLate);
        let Some(later) = is_told.then(|| line.receive()).flatten() else {
            return false;
        };
        until = later;
    }
}

/// The prefix of this step's messages.
pub(super) const WORDS: &str = "quorate: ";

fn refuse(words: &str, code: u8) -> u8 {
    // If standard error is closed, the message is not wanted.
    let line = journal::for_stderr(Level::Error, &format!("{WORDS}{words}\n"));
    let _ = io::stderr().write_all(line.as_bytes());
    code
}

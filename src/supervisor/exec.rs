//! The launcher, `quorate run-launch`: the process that a supervisor starts in order to run a
//! program (CMD).
//!
//! The launcher arranges to be killed when the supervisor dies, and sets up the process group. It
//! then checks the clocks once more (F37), and executes CMD if the start deadline has not passed.
//! The supervisor sends that deadline only when it has armed a [`KillSwitch`], which extends the kill
//! to CMD's process group.
//!
//! The start deadline comes from the master's lease. On a busy machine, it can pass while the
//! launcher is still starting, although the lease has been renewed meanwhile. A launcher that is
//! too late therefore asks the supervisor for a new deadline:
//!
//! ```text
//! supervisor                                  launcher
//!   │── deadline, CMD's standard input ───────►│
//!   │◄───────────────────────────────── begins │  sent just before it checks the clocks
//!   │◄─────────────────────────────── too late │  if the deadline has passed
//!   │── a later deadline, if still master ────►│  the launcher tries again
//!   │◄────────────────────── end of the stream │  it has executed CMD, or has died
//! ```

use std::ffi::{OsStr, OsString};
use std::io::{self, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use log::Level;
use quorate_protocol::types::Moment;
use quorate_system::account::Account;
use quorate_system::journal;
use quorate_system::kill_switch::KillSwitch;
use quorate_system::procfs::Process;
use quorate_wire::run_session::MomentReport;
use rustix::fs::Mode;
use rustix::process::{
    Pid, Signal, chdir, getpid, getppid, set_child_subreaper, set_parent_process_death_signal,
    setpgid, setsid, umask,
};
use serde::{Deserialize, Serialize};

use crate::channel::{Channel, ChannelMessage};
use crate::child_limits::{self, ChildLimits};
use crate::{inherited_fds, oom};

/// The subcommand that runs the launcher.
pub const NAME: &str = "run-launch";

/// The exit code if CMD was found and could not be started (env(1)).
pub const CANNOT_START: u8 = 126;
/// The exit code if CMD was not found (env(1)).
pub const NOT_FOUND: u8 = 127;
/// The exit code if the launcher itself failed.
pub const FAILED: u8 = 125;
/// The exit code if the deadline passed before CMD was started, and was not extended.
const TOO_LATE: u8 = 75;

/// A message from the launcher to its supervisor.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum LauncherReport {
    /// The launcher is about to check the clocks and execute CMD.
    Begins,
    /// The deadline for starting CMD has passed. The launcher waits for the supervisor to send a
    /// later one.
    TooLate,
}

/// The supervisor's connection to a launcher. It closes when the launcher executes CMD.
#[derive(Debug)]
pub(super) struct LauncherConnection {
    /// The channel to the launcher, or `None` once it has closed.
    channel: Option<Channel<MomentReport, LauncherReport>>,
    /// Whether the launcher has announced that it is about to execute the program (`Begins`). The
    /// launcher checks its deadline only after that announcement. If it then reports `TooLate`,
    /// this becomes false again.
    has_begun: bool,
    /// Whether the launcher is waiting for a later deadline. Its report `TooLate` sets this, and
    /// `renew_deadline` clears it once a new deadline has been sent.
    is_too_late: bool,
}

impl LauncherConnection {
    /// Reads the launcher's reports. If the launcher has missed its start deadline, sends `until`
    /// as the new deadline. If `until` is `None`, nothing is sent, and the launcher keeps waiting.
    pub(super) fn renew_deadline(&mut self, until: Option<Moment>) {
        self.read_reports();
        if self.is_too_late
            && let Some(until) = until
            && let Some(channel) = &self.channel
        {
            // If the new deadline cannot be sent, `is_too_late` stays set, so that the next call of
            // this method tries again.
            let is_sent = channel.send(&MomentReport::from(until));
            self.is_too_late = !is_sent;
        }
    }

    /// Returns whether CMD has been started, even if it has exited since.
    pub(super) fn has_begun(&mut self) -> bool {
        self.read_reports();
        self.has_begun
    }

    /// Returns the descriptor to poll for the launcher's reports, until the connection closes.
    pub(super) fn fd_to_poll(&self) -> Option<BorrowedFd<'_>> {
        self.channel.as_ref().map(AsFd::as_fd)
    }

    /// Processes all reports that have arrived, without blocking.
    fn read_reports(&mut self) {
        while let Some(channel) = &self.channel {
            match channel.try_receive() {
                ChannelMessage::Received(LauncherReport::Begins) => self.has_begun = true,
                ChannelMessage::Received(LauncherReport::TooLate) => {
                    self.has_begun = false;
                    self.is_too_late = true;
                }
                ChannelMessage::Nothing => return,
                ChannelMessage::End => self.channel = None,
            }
        }
    }
}

/// The environment in which CMD is started.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct ExecEnvironment<'a> {
    /// The environment variables to set for CMD.
    pub(super) environment: &'a [(String, String)],
    /// The OOM score to restore for CMD, if the supervisor has changed its own.
    pub(super) score: Option<&'a str>,
}

impl ExecEnvironment<'_> {
    fn pairs(&self) -> impl Iterator<Item = (&String, &String)> {
        self.environment.iter().map(|(name, value)| (name, value))
    }
}

/// A launcher that has been started, and has received its start deadline.
pub(super) struct Launched {
    /// The launcher, which becomes CMD's main process.
    pub(super) main: Pid,
    pub(super) start: LauncherConnection,
    /// Kills the process group that `main` leads if the supervisor dies.
    pub(super) kill_switch: KillSwitch,
}

/// Starts a launcher: a helper process that executes `cmd` only if the deadline `until` has not
/// passed.
///
/// `cmd` joins the process group `group`, or gets a new group if `group` is `None`.
pub(super) fn start(
    cmd: &[OsString],
    until: Moment,
    group: Option<i32>,
    stdin: OwnedFd,
    environment: &ExecEnvironment<'_>,
) -> io::Result<Launched> {
    // The group id zero asks the launcher to create a new group.
    let place = group.unwrap_or(0).to_string();

    let mut command = launcher_command(until, &place, environment.score, ChildLimits::default());
    command.args(cmd).envs(environment.pairs());
    launch(command, until, stdin)
}

/// Spawns the launcher `command`, and sends it the start deadline `until` and CMD's standard input.
fn launch(mut command: Command, until: Moment, stdin: OwnedFd) -> io::Result<Launched> {
    // `command` keeps the launcher's end open, so the message below can be sent even if the
    // launcher has already failed. The launcher's own exit then reports the failure.
    let (channel, theirs) = Channel::to_child()?;
    let main = Pid::from_child(&command.stdin(Stdio::from(theirs)).spawn()?);

    // The launcher waits for the message, so CMD cannot fork before the switch is armed. After an
    // error, the launcher finds the channel closed, and exits.
    let kill_switch = KillSwitch::arm(main).map_err(|error| {
        io::Error::other(format!("cannot make the program die with its supervisor: {error}"))
    })?;
    channel.send_with_fd(&MomentReport::from(until), stdin.as_fd())?;

    let start = LauncherConnection { channel: Some(channel), has_begun: false, is_too_late: false };
    Ok(Launched { main, start, kill_switch })
}

/// Returns the process group of this process. The user's command has to join that group to read
/// from the terminal. Returns `None` if the group belongs to another PID namespace, and therefore
/// cannot be joined.
pub fn foreground() -> Option<i32> {
    // /proc shows the process group id as zero if the group belongs to another PID namespace.
    Process::own().ok().map(|own| own.group).filter(|group| *group != 0)
}

/// Builds the command that runs the launcher. Its arguments, which `ExecPlan::read` parses, are
/// `PARENT BOOT_NS RAW_NS PLACE SCORE LIMITS`. The caller appends CMD and its arguments.
///
/// `place` selects the process group (see `Place::read`), and `score` is the OOM score to restore.
#[expect(clippy::disallowed_methods, reason = "what runs under mastership starts here only")]
pub(super) fn launcher_command(
    until: Moment,
    place: &str,
    score: Option<&str>,
    limits: ChildLimits,
) -> Command {
    let own_pid = getpid().as_raw_nonzero().get();
    let mut command = Command::new("/proc/self/exe");
    command
        .arg0("quorate")
        .arg(NAME)
        .args([own_pid.to_string(), until.boot_ns.to_string(), until.raw_ns.to_string()])
        .arg(place)
        .arg(score.unwrap_or_default())
        .arg(limits.word());

    command
}

/// The launcher argument that requests a new session (`Place::Apart`).
const APART: &str = "apart";
/// The launcher argument that requests a new process group without a change of user
/// (`Place::OwnGroup`).
const ALONE: &str = "alone";

/// Returns the argument that tells the launcher to create a new process group, and to switch to
/// `account` if one is given.
pub(super) fn own_group_word(account: Option<Account>) -> String {
    account.map_or(ALONE.into(), |Account { uid, gid }| format!("{uid}:{gid}"))
}

/// The environment and standard streams of a hook.
#[derive(Debug)]
pub(super) struct HookSetup<'a> {
    /// The hook's complete environment. No variables are inherited.
    pub(super) environment: ExecEnvironment<'a>,
    /// The hook's standard input.
    pub(super) stdin: OwnedFd,
    /// The hook's standard output and standard error, in this order.
    pub(super) output: [OwnedFd; 2],
}

/// Starts a launcher that executes `cmd` as a hook. A hook runs in a new session, with `/` as its
/// working directory, and inherits nothing from the daemon.
pub(super) fn start_hook(
    cmd: &[String],
    until: Moment,
    setup: HookSetup<'_>,
) -> io::Result<Launched> {
    let [stdout, stderr] = setup.output;

    let mut command =
        launcher_command(until, APART, setup.environment.score, ChildLimits::default());
    command
        .args(cmd)
        .env_clear()
        .envs(setup.environment.pairs())
        .stdout(Stdio::from(stdout))
        .stderr(Stdio::from(stderr));
    launch(command, until, setup.stdin)
}

/// The entry point of the launcher. Executes CMD, and returns an exit code only if that fails.
pub fn run(args: &[OsString]) -> u8 {
    let Some(plan) = ExecPlan::read(args) else {
        return fail("this internal command is started only by `quorate run`", FAILED);
    };
    if let Err(code) = die_with_parent(plan.parent) {
        return code;
    }

    if let Err(error) = plan.place.enter() {
        return fail(&format!("cannot start a new session or process group: {error}"), FAILED);
    }
    plan.restore_process_state();

    if let Place::OwnGroup(Some(account)) = plan.place {
        if let Err(error) = account.assume() {
            return fail(&format!("cannot change to user {}: {error}", account.uid), FAILED);
        }
        // Request the parent-death signal again, because changing the user has cleared it
        // (prctl(2), PR_SET_PDEATHSIG).
        if let Err(code) = die_with_parent(plan.parent) {
            return code;
        }
    }

    plan.become_cmd()
}

/// Asks the kernel to kill this process when `parent` exits. On failure, returns the exit code.
fn die_with_parent(parent: i32) -> Result<(), u8> {
    if let Err(error) = set_parent_process_death_signal(Some(Signal::KILL)) {
        return Err(fail(&format!("cannot set the parent-death signal: {error}"), FAILED));
    }

    // The supervisor may have died before the parent-death signal was set.
    let has_same_parent = getppid().is_some_and(|pid| pid.as_raw_nonzero().get() == parent);
    if has_same_parent { Ok(()) } else { Err(FAILED) }
}

/// The process group and session of CMD.
enum Place {
    /// Join the process group with this id, or create a new group if the id is zero.
    Group(i32),
    /// Create a process group, inherit nothing from the daemon, and switch to the user account if
    /// one is given. One-shot programs run this way.
    OwnGroup(Option<Account>),
    /// Create a session and inherit nothing from the daemon, like a program that a service manager
    /// starts. Hooks run this way.
    Apart,
}

impl Place {
    /// Parses `apart`, `alone`, `UID:GID`, or the id of a process group.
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

    /// Moves this process into its process group or session.
    fn enter(&self) -> io::Result<()> {
        match self {
            // Join the given process group. Unlike the other cases, this one keeps all file
            // descriptors open, so that the user's command inherits them, as it would with env(1).
            Self::Group(group) => setpgid(None, Pid::from_raw(*group))?,
            Self::OwnGroup(_) => {
                inherited_fds::close_all()?;
                umask(Mode::WGRP | Mode::WOTH);
                setpgid(None, None)?;
                // The program adopts its own orphans while it runs. The process that started it
                // would kill them as leftovers, although the program may need them: BusyBox's
                // `timeout` leaves its work to an orphan (coreutils/timeout.c). The attribute
                // survives execve (prctl(2), PR_SET_CHILD_SUBREAPER). Most programs have no orphans,
                // so the program also runs if an emulator refuses the call.
                set_child_subreaper(Some(getpid())).ok();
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

/// The parsed arguments of the launcher.
struct ExecPlan<'a> {
    /// The process id of the supervisor.
    parent: i32,
    /// The latest time at which a one-shot program may start. This field is unused when starting a
    /// hook or the program of `quorate run`: for those, the supervisor sends the deadline in a
    /// message.
    until: Moment,
    place: Place,
    /// The OOM score to restore, or an empty string.
    score: &'a OsStr,
    limits: ChildLimits,
    cmd: &'a OsStr,
    arguments: &'a [OsString],
}

impl<'a> ExecPlan<'a> {
    /// Parses the arguments from `launcher_command`. Returns `None` if they are malformed.
    fn read(args: &'a [OsString]) -> Option<Self> {
        let [parent, boot_ns, raw_ns, place, score, limits, cmd, arguments @ ..] = args else {
            return None;
        };

        let parse_ns = |word: &OsString| word.to_str()?.parse::<u64>().ok();
        let parse_pid = |word: &OsString| word.to_str()?.parse::<i32>().ok();

        let until = Moment { boot_ns: parse_ns(boot_ns)?, raw_ns: parse_ns(raw_ns)? };
        let parent = parse_pid(parent)?;
        let place = Place::read(place)?;
        let limits = ChildLimits::read(limits);
        Some(Self { parent, until, place, score, limits, cmd, arguments })
    }

    /// Undoes the changes that quorate has made to its own process, so that the program does not
    /// inherit them.
    ///
    /// The resource limits and the OOM score are restored for every program. Hooks and one-shot
    /// programs descend from the daemon, so they also lose the daemon's raised CPU priority and its
    /// protection from the OOM killer.
    fn restore_process_state(&self) {
        self.limits.apply();

        if let Some(score) = self.score.to_str()
            && !score.is_empty()
            && let Err(error) = oom::restore_score(score)
        {
            log::debug!("cannot restore the OOM score: {error}");
        }

        if !matches!(self.place, Place::Group(_)) {
            child_limits::spare_no_longer();
        }
    }

    /// Executes CMD unless its deadline has passed. Returns an exit code if CMD is not executed.
    #[expect(clippy::disallowed_methods, reason = "what runs under mastership starts here only")]
    fn become_cmd(&self) -> u8 {
        let mut command = Command::new(self.cmd);
        command.args(self.arguments);

        let channel = &Channel::to_parent();
        let is_in_time = if matches!(self.place, Place::OwnGroup(_)) {
            // A one-shot program has no channel to its parent, so its deadline is final.
            !crate::now().may_have_reached(self.until)
        } else {
            let Ok((until, stdin)) = channel.receive_with_fd() else {
                return fail("the supervisor has not permitted the start", FAILED);
            };
            command.stdin(Stdio::from(stdin));
            await_start_permission(channel, until)
        };
        if !is_in_time {
            return TOO_LATE;
        }

        // `exec` returns only if it fails.
        let error = command.exec();
        let is_missing = error.kind() == io::ErrorKind::NotFound;
        let message = format!("cannot start {}: {error}", self.cmd.to_string_lossy());
        fail(&message, if is_missing { NOT_FOUND } else { CANNOT_START })
    }
}

/// Returns true as soon as the program may start, which it may only before the deadline `until`. If
/// the deadline has passed, asks the supervisor for a later one and checks again. Returns false if
/// the supervisor is gone.
///
/// The clock check is the last step before returning true, so that the caller executes the program
/// right after it.
fn await_start_permission(
    channel: &Channel<LauncherReport, MomentReport>,
    mut until: MomentReport,
) -> bool {
    loop {
        if !channel.send(&LauncherReport::Begins) {
            return false;
        }
        if !crate::now().may_have_reached(until.into()) {
            return true;
        }

        // The deadline has passed, so ask the supervisor for a later one.
        if !channel.send(&LauncherReport::TooLate) {
            return false;
        }
        let Some(later) = channel.receive() else { return false };
        until = later;
    }
}

/// The prefix of the launcher's error messages.
pub(super) const WORDS: &str = "quorate: ";

/// Prints `message` to standard error and returns `code`.
fn fail(message: &str, code: u8) -> u8 {
    // A write error is ignored: if standard error is closed, nothing would read the message.
    let line = journal::for_stderr(Level::Error, &format!("{WORDS}{message}\n"));
    let _ = io::stderr().write_all(line.as_bytes());
    code
}

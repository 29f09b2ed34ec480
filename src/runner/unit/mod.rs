//! Starts and stops units of systemd, OpenRC and runit by running the init system's own tools.
//!
//! The state that an init system reports for a single unit is not sufficient, because other units
//! may start and stop with it. These are its *parts*. A unit counts as stopped only when its parts
//! and all their processes are gone. It counts as running only while the parts that it starts are
//! running.
//!
//! | init | parts | processes are found by |
//! |---|---|---|
//! | systemd | units that stop with it, its triggers, units that only an umbrella starts | the control groups |
//! | OpenRC | services that only an umbrella needs | the control group, and `RC_SVCNAME` in the environment |
//! | runit | none | the session of `runsv`, and that of a `runsv` that was killed |
//!
//! Under OpenRC and runit, the module `descendants` also tracks the processes that escape these
//! searches.
//!
//! An *umbrella* is a unit that does nothing but start other units. A *trigger* is a systemd unit
//! that activates another unit, such as a socket or a timer.

mod systemd;
mod openrc;
mod runit;
mod descendants;
pub(super) mod watch;

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::time::Duration;
use std::{fs, io};

use quorate_protocol::runner::definition::PLANNED_EXIT_AFTER;
use quorate_protocol::runner::effects::UnitTransition;
use quorate_supervisor::child_limits::is_spared_from_oom_killer;
use quorate_system::cgroup::Cgroup;
use quorate_system::clock::{Stopwatch, pause};
use quorate_system::init::Init;
use quorate_system::procfs::{Process, Snapshot};
use quorate_wire::environment;
use rustix::process::{Pid, Signal, kill_process};

use crate::helper;

/// How long to wait for a unit to stop after it was killed. The kernel and the init system need a
/// moment to notice the kill. After this time the stop is reported as failed.
const KILLED_WITHIN: Duration = Duration::from_secs(1);
/// The directories in which `sv` searches for services unless `SVDIR` is set (sv(8)). The location
/// depends on the distribution.
pub const RUNIT_DIRECTORIES: [&str; 4] =
    ["/etc/service", "/var/service", "/service", "/run/runit/service"];
/// The names of quorate's own units. They are never treated as parts of another unit, so they are
/// never started or stopped along with one.
const OWN_UNITS: [&str; 2] = ["quorate", "quorate-services"];
/// The number of log lines that are shown after a failure.
const LOG_LINES: &str = "20";
/// The shortest pause between two attempts in `repeat`.
const POLL_MIN: Duration = Duration::from_millis(5);
/// The longest pause between two attempts in `repeat`.
const POLL_MAX: Duration = Duration::from_millis(250);

/// Whether systemd respects the ordering dependencies on other units when it stops a unit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum JobOrder {
    /// The unit's stop job waits for the jobs that are ordered before it, as usual.
    Kept,
    /// The unit's stop job runs at once. This is needed while the service runner itself is being
    /// stopped, because systemd would make the unit's stop job wait for the runner's stop job.
    Ignored,
}

/// A unit of an init system, together with the other units that start or stop with it (its parts).
#[derive(Clone, Copy, Debug)]
pub struct Unit<'a> {
    pub init: Init,
    pub name: &'a str,
}

impl Unit<'_> {
    /// Starts the unit and verifies that it runs. This blocks for as long as the unit is starting.
    /// It needs no timeout of its own, because the process that supervises the caller enforces one.
    pub(super) fn start(self) -> Result<(), UnitFault> {
        let has_started = match self.init {
            Init::Systemd => systemd::start(self.name)?,
            Init::OpenRc => openrc::start(self.name)?,
            Init::Runit => runit::start(self.name)?,
        };
        if has_started { self.verify() } else { Err(UnitFault::NotStarted) }
    }

    /// Checks that the unit and the parts that it starts are running.
    pub(super) fn verify(self) -> Result<(), UnitFault> {
        self.expect_running(self.states(PLANNED_EXIT_AFTER)?)
    }

    /// Like `verify`, but a unit that the init system is stopping or restarting has no fault.
    /// `planned_exit_after` is the shortest run after which its program may exit with 0 (R295).
    pub(super) fn activity(self, planned_exit_after: Duration) -> Result<UnitActivity, UnitFault> {
        let states = self.states(planned_exit_after)?;
        if let Some(transition) = states.iter().filter_map(|it| it.transition).min() {
            let elapsed = states.iter().map(|it| it.stopping_for).max().unwrap_or_default();
            // The restart of one part does not excuse the crash of another.
            self.expect_running(states.into_iter().filter(|it| it.has_crashed).collect())?;
            return Ok(match transition {
                UnitTransition::Stopping => UnitActivity::Stopping { elapsed },
                UnitTransition::Starting => UnitActivity::Starting,
            });
        }

        let start_time = states.iter().filter_map(|it| it.start_time).max().unwrap_or(0);
        let respawns = states.iter().map(|it| it.respawns).max().unwrap_or(0);
        let program_start = states.iter().filter_map(|it| it.program_start).max().unwrap_or(0);
        self.expect_running(states)?;
        Ok(UnitActivity::Running(RunningUnit { start_time, respawns, program_start }))
    }

    fn states(self, planned_exit_after: Duration) -> Result<Vec<MemberState>, String> {
        match self.init {
            Init::Systemd => systemd::states(self.name, planned_exit_after),
            Init::OpenRc => openrc::states(self.name, planned_exit_after),
            Init::Runit => Ok(vec![runit::state(self.name)?]),
        }
    }

    fn expect_running(self, states: Vec<MemberState>) -> Result<(), UnitFault> {
        for MemberState { name, state, .. } in states {
            let state = match state {
                UnitState::Running => continue,
                UnitState::Stopped => "stopped",
                UnitState::Changing => "changing",
                UnitState::Crashed => "crashed",
            };
            let part = if name == self.name { None } else { Some(name) };
            return Err(UnitFault::NotRunning { part, state });
        }
        Ok(())
    }

    /// Formats `fault` as an error message of the `service` hook that ships with quorate. `phrase`
    /// goes between the unit's name and its state. For example, the phrase "should run and is"
    /// gives "nginx should run and is: stopped".
    pub(super) fn hook_message(self, fault: UnitFault, phrase: &str) -> String {
        let name = self.name;
        match fault {
            UnitFault::NotStarted => format!("{name} cannot be started; {}", self.log_advice()),
            UnitFault::NotRunning { part: None, state } => {
                format!("{name} {phrase}: {state}; {}", self.log_advice())
            }
            UnitFault::NotRunning { part: Some(part), state } => {
                let advice = Unit { name: &part, ..self }.log_advice();
                format!("its part {part} {phrase}: {state}; {advice}")
            }
            UnitFault::Unknown(why) => why,
        }
    }

    /// Returns a hint that tells the user which command shows the unit's last log lines. The hint
    /// does not quote those lines: they may contain secrets, and the hint is sent to other machines
    /// in failure messages.
    pub fn log_advice(self) -> String {
        match self.log_command() {
            Some(argv) => format!("see `{}`", argv.join(" ")),
            // The unit has no log file. It logs to syslog, or its output is in the service runner's
            // log.
            None => format!("see `grep -rIs {} /var/log | tail -n {LOG_LINES}`", self.name),
        }
    }

    /// Returns the init system's command that makes the unit read its configuration again.
    pub(super) fn reload_command(self) -> String {
        let name = self.name;
        match self.init {
            Init::Systemd => format!("systemctl reload {name}"),
            Init::OpenRc => format!("rc-service {name} reload"),
            Init::Runit => format!("sv hup {name}"),
        }
    }

    /// Returns the unit's last log lines, as far as the current user may read them. Returns `None`
    /// if the unit has no log of its own.
    pub fn log(self) -> Result<Option<String>, String> {
        let Some(argv) = self.log_command() else { return Ok(None) };
        let argv: Vec<&str> = argv.iter().map(String::as_str).collect();

        let output = capture(&argv)?;
        if !output.status.success() {
            return Err(failure_text(argv[0], &output));
        }
        Ok(Some(stdout(&output)))
    }

    /// Returns the command line that prints the unit's last log lines, or `None` if the unit has no
    /// log of its own.
    fn log_command(self) -> Option<Vec<String>> {
        let file = match self.init {
            Init::Systemd => {
                return Some(
                    ["journalctl", "-n", LOG_LINES, "-u", self.name].map(String::from).into(),
                );
            }
            Init::OpenRc => openrc::log_file(self.name)?,
            Init::Runit => runit::log_file(self.name)?,
        };
        Some(["tail", "-n", LOG_LINES, &file.to_string_lossy()].map(String::from).into())
    }

    /// Returns whether the unit, its parts and all their processes are gone, and nothing is about
    /// to restart them. This does not affect the unit. An error means that the state is unknown.
    pub fn is_stopped(&self) -> Result<bool, String> {
        match self.init {
            Init::Systemd => systemd::is_stopped(self.name),
            Init::OpenRc => openrc::is_stopped(self.name),
            Init::Runit => runit::is_stopped(self.name),
        }
    }

    /// Requests that the unit stops, and kills its processes if it has not stopped after `within`.
    pub(super) fn stop(self, within: Duration, order: JobOrder) -> Result<(), String> {
        let mut stop: Box<dyn UnitStop> = match self.init {
            Init::Systemd => Box::new(systemd::SystemdStop::new(self.name, order)),
            Init::OpenRc => Box::new(openrc::OpenRcStop::new(self.name)),
            Init::Runit => Box::new(runit::RunitStop::new(self.name)),
        };

        if repeat(within, || stop.ask()).is_ok() {
            return Ok(());
        }

        // `kill` sends the signals, and succeeds only if the unit has stopped. Call it once before
        // the timeout `KILLED_WITHIN` starts, because on a busy machine the first call alone could
        // take that long. The repeated calls below then wait for the signals to take effect.
        if stop.kill().is_ok() {
            return Ok(());
        }

        repeat(KILLED_WITHIN, || stop.kill())
            .map_err(|why| format!("{} still runs, or may: {why}", self.name))
    }

    /// Returns the names of the unit's parts, the other units that start or stop with it. The names
    /// are in the form that the init system uses.
    pub fn parts(self) -> Result<Vec<String>, String> {
        match self.init {
            Init::Systemd => systemd::parts(self.name),
            Init::OpenRc => openrc::parts(self.name),
            Init::Runit => Ok(Vec::new()),
        }
    }

    /// Returns the programs that starting the unit would run, as far as the init system knows them.
    /// An error explains why the init system would not start the unit.
    pub(super) fn programs(self) -> Result<Vec<String>, String> {
        match self.init {
            Init::Systemd => systemd::programs(self.name),
            Init::OpenRc => openrc::expect_installed(self.name).map(|()| Vec::new()),
            Init::Runit => runit::program(self.name).map(|it| vec![it]),
        }
    }

    /// Checks whether the unit is suitable as a step of a service on this machine, and returns
    /// warnings.
    ///
    /// An error explains why the unit is unsuitable. For example, its processes might keep running
    /// when it is stopped, or the init system might restart it. In both cases the service would run
    /// on two nodes after a failover.
    pub(super) fn examine(self) -> Result<Vec<String>, String> {
        match self.init {
            Init::Systemd => systemd::examine(self.name),
            Init::OpenRc => openrc::examine(self.name),
            Init::Runit => runit::examine(self.name),
        }
    }
}

/// The state of a unit that has no fault. The helper process prints it for the runner.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum UnitActivity {
    Running(RunningUnit),
    /// The stop has taken at least `elapsed` so far.
    Stopping {
        elapsed: Duration,
    },
    Starting,
}

/// What shows the restarts of a running unit. Each field is the highest value of the same field of
/// `MemberState` among the unit and its parts, or zero if the init system shows none.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct RunningUnit {
    pub(super) start_time: u64,
    pub(super) respawns: u64,
    pub(super) program_start: u64,
}

impl UnitActivity {
    pub(super) fn line(self) -> String {
        match self {
            Self::Running(RunningUnit { start_time, respawns, program_start }) => {
                format!("running since {start_time}/{respawns}/{program_start}")
            }
            Self::Stopping { elapsed } => format!("stopping for {}", elapsed.as_millis()),
            Self::Starting => "starting".to_owned(),
        }
    }

    pub(super) fn parse(line: &str) -> Option<Self> {
        match line.rsplit_once(' ') {
            Some(("running since", numbers)) => {
                let (start_time, rest) = numbers.split_once('/')?;
                let (respawns, program_start) = rest.split_once('/')?;
                Some(Self::Running(RunningUnit {
                    start_time: start_time.parse().ok()?,
                    respawns: respawns.parse().ok()?,
                    program_start: program_start.parse().ok()?,
                }))
            }
            Some(("stopping for", ms)) => {
                Some(Self::Stopping { elapsed: Duration::from_millis(ms.parse().ok()?) })
            }
            _ => (line == "starting").then_some(Self::Starting),
        }
    }
}

/// The reason why a unit could not be confirmed to be running.
#[derive(Debug)]
pub(super) enum UnitFault {
    /// The init system's start command failed.
    NotStarted,
    NotRunning {
        /// The part that is not running, or `None` if it is the unit itself.
        part: Option<String>,
        state: &'static str,
    },
    /// Querying the init system failed with this error.
    Unknown(String),
}

impl UnitFault {
    /// Returns the fault as the failure reason of a service step. The text is in the past tense,
    /// because it may be shown long after the failure.
    pub(super) fn reason(self) -> String {
        match self {
            Self::NotStarted => "it did not start".to_owned(),
            Self::NotRunning { part: None, state } => format!("it was not running ({state})"),
            Self::NotRunning { part: Some(part), state } => {
                format!("its part {part} was not running ({state})")
            }
            Self::Unknown(why) => why,
        }
    }
}

impl From<String> for UnitFault {
    fn from(why: String) -> Self {
        Self::Unknown(why)
    }
}

/// The state of a unit, or of one of its parts.
struct MemberState {
    name: String,
    state: UnitState,
    /// Set during an orderly stop or restart, but not while the init system handles a crash.
    transition: Option<UnitTransition>,
    /// For how long the unit is known to have been stopping.
    stopping_for: Duration,
    /// Whether the unit has failed, and no requested stop or restart explains that.
    has_crashed: bool,
    /// When the unit was started, by a clock of the init system. `None` unless that start is known
    /// to have been requested.
    start_time: Option<u64>,
    /// How often the program was started again after an exit. Only systemd reports this.
    respawns: u64,
    /// When the process that runsv or supervise-daemon supervises was started, in clock ticks since
    /// boot. Neither keeps a lasting count of respawns, so only a later value reveals one.
    program_start: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum UnitState {
    Running,
    Stopped,
    /// The unit is starting or stopping, or its state cannot be classified.
    Changing,
    /// OpenRC considers the service started, but the service's process is gone. Under runit, the
    /// service has outlived its `runsv`.
    Crashed,
}

/// An ongoing attempt to stop a unit. Each method is called repeatedly, and succeeds once the unit
/// is known to be stopped. Until then, the error describes what is still running, or why the state
/// is unknown.
trait UnitStop {
    /// Requests a graceful stop.
    fn ask(&mut self) -> Result<(), String>;
    /// Kills the unit's processes.
    fn kill(&mut self) -> Result<(), String>;
}

/// Calls `attempt` until it succeeds, with growing pauses. Returns the last error if `limit` passes
/// first.
fn repeat(limit: Duration, mut attempt: impl FnMut() -> Result<(), String>) -> Result<(), String> {
    let began = Stopwatch::start();
    loop {
        let outcome = attempt();
        if outcome.is_ok() || began.left_of(limit).is_zero() {
            return outcome;
        }

        // Pause for an eighth of the time that has elapsed so far. A quick stop is then noticed
        // early, and a slow stop needs few attempts.
        let interval = (began.elapsed() / 8).clamp(POLL_MIN, POLL_MAX);
        pause(interval.min(began.left_of(limit)));
    }
}

/// Returns the error message for a unit that is not installed.
fn missing(init: Init, name: &str) -> String {
    format!("{} has no unit {name}: install it, or correct the name", init.word())
}

/// Returns the warning that a unit starts at boot. `remedy` is the command that disables it.
fn starts_at_boot(name: &str, remedy: &str) -> String {
    format!("{name} starts at boot, also where this node is not master: run `{remedy}`")
}

/// Returns the error message for a unit that has no process of its own and only starts the units
/// `others`. These would keep running when the unit is stopped.
fn has_no_parts(name: &str, others: &[&str]) -> String {
    let keys: Vec<_> = others.iter().map(|it| format!("run.unit={it}")).collect();
    let remedy = if keys.is_empty() { "the unit of the program".into() } else { keys.join(" ") };
    format!("{name} has no process of its own, and its stop would end nothing: use {remedy}")
}

/// Returns the warning that `other`, which the unit `name` starts, keeps running after `name`
/// stops.
fn outlives(name: &str, other: &str) -> String {
    format!(
        "{name} starts {other}, which other units need too, so it keeps running after a stop: \
         add run.unit={other} if it belongs on the master only"
    )
}

/// Returns the error message for a unit that depends on one of quorate's own units.
fn depends_on_quorate(name: &str) -> String {
    format!(
        "{name} depends on quorate, so a restart of quorate would start it on a node that is not \
         master: remove that dependency"
    )
}

/// Returns when the process `pid` was started, in clock ticks since boot, or `None` if it has exited.
fn start_of(pid: i32) -> Result<Option<u64>, String> {
    let found =
        Process::read(pid).map_err(|error| format!("cannot read process {pid}: {error}"))?;
    Ok(found.filter(|it| !it.is_dead()).map(|it| it.started))
}

fn snapshot() -> Result<Snapshot, String> {
    Snapshot::take().map_err(|error| format!("cannot list the processes: {error}"))
}

/// Returns the processes in a control group and its descendants. The list is empty if the group
/// does not exist.
fn processes_in(group: &Path) -> Result<Vec<i32>, String> {
    match Cgroup::at(group).members() {
        Err(_) if matches!(group.try_exists(), Ok(false)) => Ok(Vec::new()),
        listed => listed.map_err(|error| format!("cannot read {}: {error}", group.display())),
    }
}

/// An inode number and a ctime, which change whenever the file or directory is modified.
pub(super) type FileStamp = (u64, i64, i64);

/// Returns the stamp of `path`, or `None` if the path does not exist.
pub(super) fn stamp(path: impl AsRef<Path>) -> Option<FileStamp> {
    let found = fs::metadata(path).ok()?;
    Some((found.ino(), found.ctime(), found.ctime_nsec()))
}

fn signal_all(pids: &[i32], signal: Signal) {
    for pid in pids.iter().copied().filter_map(Pid::from_raw) {
        // The process may have exited already. The next check of the unit's state shows whether the
        // signal worked.
        let _ = kill_process(pid, signal);
    }
}

/// Builds the command that runs `argv`, a tool of the init system, with untranslated output.
#[expect(clippy::disallowed_methods, reason = "the programs of an init are started here only")]
fn command(argv: &[&str]) -> Command {
    // Init scripts must not inherit the service runner's protection from the OOM killer.
    let prefix = if is_spared_from_oom_killer() { &helper::UNSPARED[..] } else { &[] };
    let argv = [prefix, argv].concat();
    let mut command = Command::new(argv[0]);
    command
        .args(&argv[1..])
        .env("LC_ALL", "C")
        .env_remove(environment::SECRET)
        .stdin(Stdio::null());
    command
}

/// Runs a tool of the init system and returns whether it succeeded. The tool inherits this
/// process's stdout and stderr.
pub fn succeeds(argv: &[&str]) -> Result<bool, String> {
    command(argv).status().map(|status| status.success()).map_err(|it| cannot_run(argv[0], &it))
}

/// Runs a tool, such as one of the init system, and returns its exit status and output.
pub(super) fn capture(argv: &[&str]) -> Result<Output, String> {
    command(argv).output().map_err(|error| cannot_run(argv[0], &error))
}

fn stdout(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn cannot_run(program: &str, error: &io::Error) -> String {
    format!("cannot run {program}: {error}")
}

/// Formats the exit status of a failed program, together with the first line of its output.
pub(super) fn failure_text(program: &str, output: &Output) -> String {
    let text = String::from_utf8_lossy(&output.stderr) + String::from_utf8_lossy(&output.stdout);
    let line = text.lines().next().map(|line| format!(": {}", line.trim())).unwrap_or_default();
    format!("{program} ended with {}{line}", output.status)
}

//! Starts and stops a unit of systemd, OpenRC or runit, through the init's own programs.
//!
//! What an init reports about one name is not enough. A unit is stopped when its parts and all
//! their processes are gone, and it runs only while the parts that it starts run.
//!
//! | init | parts | processes |
//! |---|---|---|
//! | systemd | units that stop with it, its triggers, what only an umbrella starts | the control groups |
//! | OpenRC | what only an umbrella needs | the control group, and `RC_SVCNAME` in the environment |
//! | runit | none | the session of `runsv` |

mod systemd;
mod openrc;
mod runit;
pub(super) mod watch;

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::time::Duration;
use std::{fs, io};

use quorate_supervisor::child_limits::is_spared_from_oom_killer;
use quorate_system::cgroup::Cgroup;
use quorate_system::clock::{Stopwatch, pause};
use quorate_system::init::Init;
use rustix::process::{Pid, Signal, kill_process};

use crate::runner::helper;

/// The kernel and the init need a moment after a kill. What takes longer is reported.
const KILLED_WITHIN: Duration = Duration::from_secs(1);
/// Where `sv` looks for services, by distribution, unless `SVDIR` is set (sv(8)).
pub const RUNIT_DIRECTORIES: [&str; 4] =
    ["/etc/service", "/var/service", "/service", "/run/runit/service"];
/// The services of quorate itself, which are never a part of a unit.
const OWN_UNITS: [&str; 2] = ["quorate", "quorate-services"];
/// How much of a log is shown after a failure.
const LOG_LINES: &str = "20";
const POLL_MIN: Duration = Duration::from_millis(5);
const POLL_MAX: Duration = Duration::from_millis(250);

/// Whether systemd keeps to the order of other units when it stops one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum JobOrder {
    Kept,
    /// For a runner that is stopping itself: the unit's stop job would wait for the runner's.
    Ignored,
}

/// A unit together with its parts.
#[derive(Clone, Copy, Debug)]
pub struct Unit<'a> {
    pub init: Init,
    pub name: &'a str,
}

impl Unit<'_> {
    /// Waits for as long as the unit is starting; the caller's supervisor has the time limit.
    pub(super) fn start(self) -> Result<(), UnitFault> {
        let has_started = match self.init {
            Init::Systemd => systemd::start(self.name)?,
            Init::OpenRc => openrc::start(self.name)?,
            Init::Runit => runit::start(self.name)?,
        };
        if has_started { self.verify() } else { Err(UnitFault::NotStarted) }
    }

    pub(super) fn verify(self) -> Result<(), UnitFault> {
        let states = match self.init {
            Init::Systemd => systemd::states(self.name)?,
            Init::OpenRc => openrc::states(self.name)?,
            Init::Runit => vec![(self.name.to_owned(), runit::state(self.name)?)],
        };
        for (name, state) in states {
            let state = match state {
                UnitState::Running => continue,
                UnitState::Stopped => "stopped",
                UnitState::Changing => "changing",
                UnitState::Crashed => "crashed",
            };
            let part = (name != self.name).then_some(name);
            return Err(UnitFault::NotRunning { part, state });
        }
        Ok(())
    }

    /// The message of the hook `service`. `phrase` leads to the state, as in "should run and is".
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

    /// The command that shows its last log lines. The lines may hold secrets, and a failure is
    /// published, so they stay on this machine.
    pub fn log_advice(self) -> String {
        match self.log_command() {
            Some(argv) => format!("see `{}`", argv.join(" ")),
            // It logs to syslog, or has printed to the log of the service runner.
            None => format!("see `grep -rIs {} /var/log | tail -n {LOG_LINES}`", self.name),
        }
    }

    /// Its last log lines, as far as this user may read them; none if it has no log of its own.
    pub fn log(self) -> Result<Option<String>, String> {
        let Some(argv) = self.log_command() else { return Ok(None) };
        let argv: Vec<&str> = argv.iter().map(String::as_str).collect();
        let output = capture(&argv)?;
        if !output.status.success() {
            return Err(failure_text(argv[0], &output));
        }
        Ok(Some(stdout(&output)))
    }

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

    /// Whether the unit, its parts and their processes are known to be gone, and nothing is about
    /// to start them. It changes nothing. An error means that the state is unknown.
    pub fn is_stopped(&self) -> Result<bool, String> {
        match self.init {
            Init::Systemd => systemd::is_stopped(self.name),
            Init::OpenRc => openrc::is_stopped(self.name),
            Init::Runit => runit::is_stopped(self.name),
        }
    }

    /// Asks it to stop, and kills it after `within`.
    pub(super) fn stop(self, within: Duration, order: JobOrder) -> Result<(), String> {
        let mut stop: Box<dyn UnitStop> = match self.init {
            Init::Systemd => Box::new(systemd::SystemdStop::new(self.name, order)),
            Init::OpenRc => Box::new(openrc::OpenRcStop::new(self.name)),
            Init::Runit => Box::new(runit::RunitStop::new(self.name)),
        };
        repeat(within, || stop.ask())
            // On a busy machine, one attempt can take the whole limit, and it looks before it kills.
            .or_else(|_| stop.kill())
            .or_else(|_| repeat(KILLED_WITHIN, || stop.kill()))
            .map_err(|why| format!("{} still runs, or may: {why}", self.name))
    }

    /// The names of its parts, as the init spells them.
    pub fn parts(self) -> Result<Vec<String>, String> {
        match self.init {
            Init::Systemd => systemd::parts(self.name),
            Init::OpenRc => openrc::parts(self.name),
            Init::Runit => Ok(Vec::new()),
        }
    }

    /// The programs that its start runs, as far as the init knows them. An error says why the init
    /// would not start it.
    pub(super) fn programs(self) -> Result<Vec<String>, String> {
        match self.init {
            Init::Systemd => systemd::programs(self.name),
            Init::OpenRc => openrc::expect_installed(self.name).map(|()| Vec::new()),
            Init::Runit => runit::program(self.name).map(|it| vec![it]),
        }
    }

    /// Returns warnings. An error says why it cannot be a step on this machine: if its stop ends
    /// nothing, or the init starts it again, the service would run on two nodes.
    pub(super) fn examine(self) -> Result<Vec<String>, String> {
        match self.init {
            Init::Systemd => systemd::examine(self.name),
            Init::OpenRc => openrc::examine(self.name),
            Init::Runit => runit::examine(self.name),
        }
    }
}

/// Why a unit is not known to run.
#[derive(Debug)]
pub(super) enum UnitFault {
    NotStarted,
    NotRunning {
        part: Option<String>,
        state: &'static str,
    },
    /// The init could not be asked.
    Unknown(String),
}

impl UnitFault {
    /// The reason for the failure of a step. It is shown long afterwards, so it is in the past tense.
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

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum UnitState {
    Running,
    Stopped,
    Changing,
    /// OpenRC counts it as started, but its process is gone.
    Crashed,
}

/// A stop under way. Each method is called repeatedly, and succeeds once the unit is known to be
/// stopped. Until then its error says what is left, or why that is unknown.
trait UnitStop {
    fn ask(&mut self) -> Result<(), String>;
    fn kill(&mut self) -> Result<(), String>;
}

/// Returns the first success, or the last error after `limit`.
fn repeat(limit: Duration, mut attempt: impl FnMut() -> Result<(), String>) -> Result<(), String> {
    let began = Stopwatch::start();
    loop {
        let outcome = attempt();
        if outcome.is_ok() || began.left_of(limit).is_zero() {
            return outcome;
        }
        pause((began.elapsed() / 8).clamp(POLL_MIN, POLL_MAX).min(began.left_of(limit)));
    }
}

fn missing(init: Init, name: &str) -> String {
    format!("{} has no unit {name}: install it, or correct the name", init.word())
}

fn starts_at_boot(name: &str, remedy: &str) -> String {
    format!("{name} starts at boot, also where this node is not master: run `{remedy}`")
}

/// The refusal of an umbrella that has no part. `others` are the units that it starts.
fn has_no_parts(name: &str, others: &[&str]) -> String {
    let keys: Vec<_> = others.iter().map(|it| format!("run.unit={it}")).collect();
    let remedy = if keys.is_empty() { "the unit of the program".into() } else { keys.join(" ") };
    format!("{name} has no process of its own, and its stop would end nothing: use {remedy}")
}

fn outlives(name: &str, other: &str) -> String {
    format!(
        "{name} starts {other}, which other units need too, so it keeps running after a stop: \
         add run.unit={other} if it belongs on the master only"
    )
}

fn depends_on_quorate(name: &str) -> String {
    format!(
        "{name} depends on quorate, so a restart of quorate would start it on a node that is not \
         master: remove that dependency"
    )
}

/// The processes in a control group and below it; none if the group does not exist.
fn processes_in(group: &Path) -> Result<Vec<i32>, String> {
    match Cgroup::at(group).members() {
        Err(_) if matches!(group.try_exists(), Ok(false)) => Ok(Vec::new()),
        listed => listed.map_err(|error| format!("cannot read {}: {error}", group.display())),
    }
}

/// Identifies the present content of a file or directory; none if it does not exist.
fn stamp(path: impl AsRef<Path>) -> Option<(u64, i64, i64)> {
    let found = fs::metadata(path).ok()?;
    Some((found.ino(), found.ctime(), found.ctime_nsec()))
}

fn signal_all(pids: &[i32], signal: Signal) {
    for pid in pids.iter().copied().filter_map(Pid::from_raw) {
        // It may have ended meanwhile; the next look at the unit decides.
        let _ = kill_process(pid, signal);
    }
}

#[expect(clippy::disallowed_methods, reason = "the programs of an init are started here only")]
fn command(argv: &[&str]) -> Command {
    // A script of the init must not inherit the runner's OOM score.
    let prefix = if is_spared_from_oom_killer() { &helper::UNSPARED[..] } else { &[] };
    let argv = [prefix, argv].concat();
    let mut command = Command::new(argv[0]);
    command.args(&argv[1..]).env("LC_ALL", "C").stdin(Stdio::null());
    command
}

/// Runs a program of the init, whose output goes to ours.
pub fn succeeds(argv: &[&str]) -> Result<bool, String> {
    command(argv).status().map(|status| status.success()).map_err(|it| cannot_run(argv[0], &it))
}

fn capture(argv: &[&str]) -> Result<Output, String> {
    command(argv).output().map_err(|error| cannot_run(argv[0], &error))
}

fn stdout(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn cannot_run(program: &str, error: &io::Error) -> String {
    format!("cannot run {program}: {error}")
}

/// What a program has said about its failure.
fn failure_text(program: &str, output: &Output) -> String {
    let text = String::from_utf8_lossy(&output.stderr) + String::from_utf8_lossy(&output.stdout);
    let line = text.lines().next().map(|line| format!(": {}", line.trim())).unwrap_or_default();
    format!("{program} ended with {}{line}", output.status)
}

//! Controls runit services through `sv`.
//!
//! runit tracks only the one process that it started. Processes that are left behind, such as the
//! workers of a killed nginx, are found by their session: `runsvdir -P` gives each `runsv` a
//! session of its own (runsvdir(8)). If `runsv` itself is killed, the whole service is left behind.
//! The module `old_session` finds this *old copy*. A process in another session, as under `su -c`,
//! is *detached*, and the module `descendants` tracks it.

mod old_session;

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_protocol::runner::effects::UnitTransition;
use quorate_system::init::Init;
use quorate_system::procfs::{Process, Snapshot, name_of};
use rustix::fs::{Mode, OFlags, open};
use rustix::process::Signal;

use self::old_session::Session;
use super::descendants::{Attribution, Descendants};
use super::{
    KILLED_WITHIN, MemberState, RUNIT_DIRECTORIES, UnitState, UnitStop, capture, failure_text,
    missing, repeat, signal_all, snapshot, start_of, starts_at_boot, stdout, succeeds,
};

/// If a service's process is at least this many seconds old when `sv start` gives up, it has stayed
/// alive for the whole wait. `sv start` gives up after 7 s (sv(8)), so the value is just below 7.
const OUTLASTED_S: u64 = 6;

/// Starts the service and returns whether that succeeded.
///
/// `sv start` gives up after 7 s. If the service's process has stayed alive all that time, it is
/// merely slow to start, so the command is repeated. A longer timeout (`sv -w`) would do too, but a
/// service that keeps crashing would then be noticed later.
pub(super) fn start(name: &str) -> Result<bool, String> {
    let mut descendants = Descendants::of(name);
    repeat(KILLED_WITHIN, || {
        let detached = detached(name, &mut descendants)?;
        kill_old_copy(name)?;
        // While the service is down, its detached processes are left over from an earlier run.
        if detached.is_empty() || is_down(name) != Ok(true) {
            return Ok(());
        }
        signal_all(&detached, Signal::KILL);
        expect_none_left(name, &detached)
    })?;
    record_session(name)?;

    while !succeeds(&["sv", "start", name])? {
        let status_line = status(name).unwrap_or_default();
        let is_still_starting = status_line.starts_with("run:")
            && age_s(&status_line).is_some_and(|age| age >= OUTLASTED_S);
        if !is_still_starting {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Parses the age of the process in seconds from a status line such as
/// `run: NAME: (pid 7) 8s, normally down`.
fn age_s(status_line: &str) -> Option<u64> {
    let (_, after_pid) = status_line.split_once(") ")?;
    let (seconds, _) = after_pid.split_once('s')?;
    seconds.parse().ok()
}

/// Returns the service's current svlogd(8) log file. The search covers the directories that runit's
/// examples and the distributions use.
pub(super) fn log_file(name: &str) -> Option<PathBuf> {
    let own = directory(name).map(|it| it.join("log/main"));
    let shared = ["/var/log", "/var/log/runit"].map(|it| Path::new(it).join(name));
    own.into_iter().chain(shared).map(|it| it.join("current")).find(|it| it.is_file())
}

/// Returns the state of the service. If `sv status` fails, the service counts as changing.
pub(super) fn state(name: &str) -> Result<MemberState, String> {
    // runsv keeps no trace of whether a process has replaced a crashed one, or a restarted one.
    let member = |state, transition| MemberState {
        name: name.to_owned(),
        state,
        transition,
        stopping_for: Duration::ZERO,
        has_crashed: state == UnitState::Crashed,
        start_time: None,
        respawns: 0,
        program_start: None,
    };

    // The `service` hook has no other occasion to record the detached processes.
    detached(name, &mut Descendants::of(name))?;

    // A new runsv starts a second copy by itself, unless the service has a `down` file.
    let abandoned = abandoned_session(name)?;
    if let Some(session) = abandoned
        && !survivors(name, session)?.is_empty()
    {
        return Ok(member(UnitState::Crashed, None));
    }

    let Ok(status_line) = status(name) else { return Ok(member(UnitState::Changing, None)) };
    let state = state_in(&status_line);
    if state == UnitState::Running && abandoned.is_some() {
        record_session(name)?;
    }

    // `sv restart` and `sv down` set this flag until the process exits (`stopservice` in runsv.c).
    let transition = status_line.contains("got TERM").then_some(UnitTransition::Stopping);
    let program_start = pid_in(&status_line).map(start_of).transpose()?.flatten();
    Ok(MemberState { program_start, ..member(state, transition) })
}

/// Parses the process id from a status line such as `run: NAME: (pid 7) 8s`. runsv forks a new
/// process for each start of `run`, and `sv hup` keeps the process (`startservice` and `ctrl` in
/// runsv.c).
fn pid_in(status_line: &str) -> Option<i32> {
    let (_, rest) = status_line.split_once("(pid ")?;
    rest.split_once(')')?.0.parse().ok()
}

pub(super) fn is_stopped(name: &str) -> Result<bool, String> {
    Ok(is_down(name)?
        && orphans(name)?.is_empty()
        && old_copy(name)?.is_empty()
        && detached(name, &mut Descendants::of(name))?.is_empty())
}

/// Returns a fingerprint of everything that determines the results of [`state`] and [`is_stopped`].
/// Returns `None` while no runsv supervises the service.
///
/// This mirrors `sv status`, which opens the pipe `supervise/ok` to check that runsv is alive, and
/// then reads the file `supervise/status`. The last byte of that file is 0 while the service is
/// down (`svstatus_get` in sv.c, `update_status` in runsv.c).
pub(super) fn traces(name: &str) -> Option<String> {
    let supervise = directory(name)?.join("supervise");
    let flags = OFlags::WRONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
    open(supervise.join("ok"), flags, Mode::empty()).ok()?;
    let status = fs::read(supervise.join("status")).ok()?;

    let is_reported_down = status.last() == Some(&0);
    // The detached processes are recorded in any state, but they come and go in a running service.
    let detached = detached(name, &mut Descendants::of(name)).ok()?;
    let left = if is_reported_down { [orphans(name).ok()?, detached].concat() } else { Vec::new() };
    let old_copy = old_copy(name).ok()?;
    Some(format!("{status:?} {left:?} {old_copy:?}"))
}

/// Returns the path of the `run` script that runsv(8) starts.
pub(super) fn program(name: &str) -> Result<String, String> {
    let directory = directory(name).ok_or_else(|| missing(Init::Runit, name))?;
    Ok(directory.join("run").display().to_string())
}

/// Returns warnings about using the service as a step, or an error if runit does not know it.
pub(super) fn examine(name: &str) -> Result<Vec<String>, String> {
    let status_line = status(name).map_err(|_| missing(Init::Runit, name))?;
    let mut warnings = Vec::new();

    // Find out whether the service starts at boot. `sv status` prints "normally up" or "normally
    // down" only if the state at boot differs from the current one. So the service starts at boot
    // if it is "normally up", or if it is running and is not "normally down".
    let is_up_at_boot = status_line.contains("normally up")
        || (status_line.starts_with("run:") && !status_line.contains("normally down"));
    if is_up_at_boot {
        warnings.push(starts_at_boot(name, &format!("touch /etc/sv/{name}/down")));
    }

    // Leftover processes can be found only if runsv leads a session of its own.
    if runsv(name, &snapshot()?).is_some_and(|it| it.session != it.pid) {
        warnings.push(format!(
            "processes that {name} leaves behind cannot be found: start runsvdir with -P"
        ));
    }
    Ok(warnings)
}

/// An ongoing attempt to stop a runit service.
pub(super) struct RunitStop<'a> {
    name: &'a str,
    /// Whether `sv down` has succeeded.
    has_asked: bool,
    /// Whether an old copy of the service has been sent SIGTERM.
    has_asked_old_copy: bool,
    /// Whether the detached processes have been sent SIGTERM.
    has_asked_detached: bool,
    descendants: Descendants,
}

impl<'a> RunitStop<'a> {
    pub(super) fn new(name: &'a str) -> Self {
        Self {
            name,
            has_asked: false,
            has_asked_old_copy: false,
            has_asked_detached: false,
            descendants: Descendants::of(name),
        }
    }

    /// Sends the signals of `sv down` to an old copy, because no runsv passes the request on.
    /// Succeeds if there is no old copy.
    fn ask_old_copy(&mut self) -> Result<(), String> {
        let name = self.name;
        let Some(session) = abandoned_session(name)? else { return Ok(()) };
        let old_copy = survivors(name, session)?;
        // The id of an empty session can be reused, so its record must not stay.
        let Some(pid) = old_copy.first() else { return forget_session(name) };

        if !self.has_asked_old_copy {
            self.has_asked_old_copy = true;
            signal_all(&old_copy, Signal::TERM);
            signal_all(&old_copy, Signal::CONT);
        }
        Err(left_by_runsv(name, *pid))
    }

    /// Sends SIGTERM to the detached processes, which the signal of `sv down` may never have
    /// reached. Succeeds if there are none.
    fn ask_detached(&mut self) -> Result<(), String> {
        let detached = detached(self.name, &mut self.descendants)?;
        if !self.has_asked_detached && !detached.is_empty() {
            self.has_asked_detached = true;
            signal_all(&detached, Signal::TERM);
            signal_all(&detached, Signal::CONT);
        }
        expect_none_left(self.name, &detached)
    }
}

impl UnitStop for RunitStop<'_> {
    fn ask(&mut self) -> Result<(), String> {
        let name = self.name;
        // Record the detached processes while their ancestors are alive. A failure must not prevent
        // the stop, and `ask_detached` reports it if it lasts.
        detached(name, &mut self.descendants).ok();

        // Send `down` even if the service is not running, because runit may be about to restart it.
        if !self.has_asked {
            self.has_asked = capture(&["sv", "down", name])?.status.success();
        }

        // A failure with the old copy must not spare the processes of the present one.
        let old_copy_ended = self.ask_old_copy();
        if !is_down(name)? {
            return Err(format!("{name} has not stopped"));
        }

        let detached_ended = self.ask_detached();
        let orphans = orphans(name)?;
        signal_all(&orphans, Signal::KILL);
        expect_none_left(name, &orphans)?;

        old_copy_ended?;
        detached_ended?;
        forget_session(name)
    }

    fn kill(&mut self) -> Result<(), String> {
        // `ask` reports a failure to find the detached processes.
        let detached = detached(self.name, &mut self.descendants).unwrap_or_default();
        signal_all(&detached, Signal::KILL);

        let old_copy_ended = kill_old_copy(self.name);
        capture(&["sv", "kill", self.name])?;
        self.ask().and(old_copy_ended)
    }
}

/// Returns the output of `sv status`, without the part about the service's log service.
fn status(name: &str) -> Result<String, String> {
    let output = capture(&["sv", "status", name])?;
    let status_line = stdout(&output).split(';').next().unwrap_or_default().to_owned();
    let is_known = ["run:", "down:", "finish:"].iter().any(|it| status_line.starts_with(it));
    if is_known { Ok(status_line) } else { Err(failure_text("sv status", &output)) }
}

/// Parses a line of `sv status`. A service that is down with "want up" is about to be restarted.
fn state_in(status_line: &str) -> UnitState {
    if status_line.starts_with("run:") {
        UnitState::Running
    } else if status_line.starts_with("down:") && !status_line.contains("want up") {
        UnitState::Stopped
    } else {
        UnitState::Changing
    }
}

/// Returns whether the service is down and its process has exited. The pid file is checked too,
/// because after `sv kill` runsv reports the service as down before the process has exited
/// (runsv.c).
fn is_down(name: &str) -> Result<bool, String> {
    let is_reported_down = state_in(&status(name)?) == UnitState::Stopped;
    Ok(is_reported_down && pid_file(name).is_none_or(|it| it.is_empty()))
}

/// Returns the content of `supervise/pid`, which is empty while runsv has no process for the
/// service (`update_status` in runsv.c).
fn pid_file(name: &str) -> Option<String> {
    fs::read_to_string(directory(name)?.join("supervise/pid")).ok()
}

/// Records and returns the service's processes that are outside the session of its runsv, including
/// those from earlier runs.
fn detached(name: &str, descendants: &mut Descendants) -> Result<Vec<i32>, String> {
    let supervised = supervised_process(name);
    // A damaged record of the session is reported elsewhere, and must not hide these processes.
    let old_copy = old_copy(name).unwrap_or_default();
    let roots: Vec<_> = supervised.iter().map(|it| it.pid).chain(old_copy.clone()).collect();

    descendants.update(&roots, |process| {
        let is_in_session = supervised.is_some_and(|it| process.session == it.parent);
        if is_in_session || old_copy.contains(&process.pid) {
            Attribution::Traceable
        } else {
            Attribution::Untraceable
        }
    })
}

/// Returns the process that runsv has started for the service. The pid file alone is no proof,
/// because it may be outdated, or belong to another user.
fn supervised_process(name: &str) -> Option<Process> {
    let process = Process::read(pid_file(name)?.trim().parse().ok()?).ok()??;
    is_runsv(process.parent, &directory(name)?).then_some(process)
}

fn expect_none_left(name: &str, left: &[i32]) -> Result<(), String> {
    left.first().map_or(Ok(()), |pid| Err(format!("{name} has left the process {pid}")))
}

/// Records the session of the service's runsv, so that the service can be found if runsv is killed.
fn record_session(name: &str) -> Result<(), String> {
    let all = snapshot()?;
    if let Some(runsv) = leading_runsv(name, &all)
        && let Err(error) = old_session::record(name, runsv)
    {
        // A user other than root cannot write the record, but may still control a service.
        let why = record_failure(name, &error);
        writeln!(io::stderr(), "quorate: {name} will not be found if its runsv is killed: {why}")
            .ok();
    }
    Ok(())
}

fn forget_session(name: &str) -> Result<(), String> {
    old_session::forget(name).map_err(|error| record_failure(name, &error))
}

fn abandoned_session(name: &str) -> Result<Option<Session>, String> {
    Session::abandoned(name).map_err(|error| record_failure(name, &error))
}

/// Returns the processes of the service that have outlived their runsv.
fn old_copy(name: &str) -> Result<Vec<i32>, String> {
    let Some(session) = abandoned_session(name)? else { return Ok(Vec::new()) };
    survivors(name, session)
}

/// Returns the living processes of the service's abandoned `session`.
fn survivors(name: &str, session: Session) -> Result<Vec<i32>, String> {
    let all = snapshot()?;
    Ok(session.survivors(&all, runsv(name, &all)))
}

/// Kills the processes of the service that have outlived their runsv. Succeeds if there were none.
fn kill_old_copy(name: &str) -> Result<(), String> {
    let old_copy = old_copy(name)?;
    signal_all(&old_copy, Signal::KILL);
    old_copy.first().map_or(Ok(()), |pid| Err(left_by_runsv(name, *pid)))
}

fn left_by_runsv(name: &str, pid: i32) -> String {
    format!("a killed runsv of {name} has left the process {pid}")
}

fn record_failure(name: &str, error: &io::Error) -> String {
    format!("cannot use {}: {error}", old_session::path_of(name).display())
}

/// Returns the service's leftover processes, which are found by sharing a session with its runsv.
/// Returns an empty list if runsv is not a session leader.
fn orphans(name: &str) -> Result<Vec<i32>, String> {
    let all = snapshot()?;
    let Some(runsv) = leading_runsv(name, &all) else {
        return Ok(Vec::new());
    };

    // Descendants of runsv are not orphans. They include the log service, which keeps running.
    let supervised = all.below(&[runsv.pid], |_| false);
    let members = all.processes.iter().filter(|it| it.session == runsv.pid && *it != runsv);
    let orphans = members.filter(|it| !it.is_dead() && !supervised.contains(it));
    Ok(orphans.map(|it| it.pid).collect())
}

/// Returns the service's runsv if it leads a session of its own.
fn leading_runsv<'a>(name: &str, all: &'a Snapshot) -> Option<&'a Process> {
    runsv(name, all).filter(|it| it.session == it.pid)
}

/// Finds the runsv process that supervises the service.
fn runsv<'a>(name: &str, all: &'a Snapshot) -> Option<&'a Process> {
    let directory = directory(name)?;
    all.processes.iter().find(|process| is_runsv(process.pid, &directory))
}

/// Returns whether `pid` is a runsv in this PID namespace that supervises the service in
/// `directory`. Each runsv has the directory of its service as its working directory.
fn is_runsv(pid: i32, directory: &Path) -> bool {
    let link = |who: &str, name: &str| fs::read_link(format!("/proc/{who}/{name}")).ok();
    let who = pid.to_string();
    name_of(pid) == "runsv"
        && link(&who, "cwd").as_deref() == Some(directory)
        && link(&who, "ns/pid") == link("self", "ns/pid")
}

/// Returns the canonical path of the service's directory. `SVDIR` is searched first, if it is set.
fn directory(name: &str) -> Option<PathBuf> {
    let chosen = std::env::var("SVDIR").ok();
    let directories = chosen.as_deref().into_iter().chain(RUNIT_DIRECTORIES);
    directories.map(|it| Path::new(it).join(name)).find(|it| it.is_dir())?.canonicalize().ok()
}

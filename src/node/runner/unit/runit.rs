//! Services of runit, by `sv`. runit knows only the one process that it has started. What that
//! leaves behind, such as the workers of a killed nginx, stays in the session that `runsvdir -P`
//! gives each `runsv` (runsvdir(8)).

use std::fs;
use std::path::{Path, PathBuf};

use quorate_system::init::Init;
use quorate_system::procfs::{Process, Snapshot, name_of};
use rustix::fs::{Mode, OFlags, open};
use rustix::process::Signal;

use super::{
    RUNIT_DIRECTORIES, UnitState, UnitStop, capture, failure_text, missing, signal_all,
    starts_at_boot, stdout, succeeds,
};

/// `sv start` waits 7 s for `./check` (sv(8)). A process of this age has outlasted the wait.
const OUTLASTED_S: u64 = 6;

/// Waits for as long as one process is starting. A service that exits again and again fails after
/// 7 s, which a longer `sv -w` would put off.
pub(super) fn start(name: &str) -> Result<bool, String> {
    while !succeeds(&["sv", "start", name])? {
        // `run: NAME: (pid 7) 8s, normally down`
        let shown = status(name).unwrap_or_default();
        let age = shown.split_once(") ").and_then(|(_, rest)| rest.split_once('s')?.0.parse().ok());
        if !shown.starts_with("run:") || age.is_none_or(|age: u64| age < OUTLASTED_S) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The file of its svlogd(8), in the places that runit's own examples and distributions use.
pub(super) fn log_file(name: &str) -> Option<PathBuf> {
    let own = directory(name).map(|it| it.join("log/main"));
    let shared = ["/var/log", "/var/log/runit"].map(|it| Path::new(it).join(name));
    own.into_iter().chain(shared).map(|it| it.join("current")).find(|it| it.is_file())
}

pub(super) fn state(name: &str) -> Result<UnitState, String> {
    Ok(status(name).map_or(UnitState::Changing, |shown| state_in(&shown)))
}

pub(super) fn is_stopped(name: &str) -> Result<bool, String> {
    Ok(is_down(name)? && orphans(name)?.is_empty())
}

/// Everything on which [`state`] and [`is_stopped`] depend; none while no runsv supervises it.
///
/// `sv status` opens the pipe `ok` to see that runsv is alive, and then prints the record `status`.
/// Its last byte is 0 while the service is down (`svstatus_get` in sv.c, `update_status` in runsv.c).
pub(super) fn traces(name: &str) -> Option<String> {
    let supervise = directory(name)?.join("supervise");
    let flags = OFlags::WRONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
    open(supervise.join("ok"), flags, Mode::empty()).ok()?;
    let status = fs::read(supervise.join("status")).ok()?;

    let orphans = if status.last() == Some(&0) { orphans(name).ok()? } else { Vec::new() };
    Some(format!("{status:?} {orphans:?}"))
}

/// The file that runsv(8) starts.
pub(super) fn program(name: &str) -> Result<String, String> {
    let directory = directory(name).ok_or_else(|| missing(Init::Runit, name))?;
    Ok(directory.join("run").display().to_string())
}

pub(super) fn examine(name: &str) -> Result<Vec<String>, String> {
    let shown = status(name).map_err(|_| missing(Init::Runit, name))?;
    let at_boot = shown.contains("normally up")
        || shown.starts_with("run:") && !shown.contains("normally down");
    let mut warnings = Vec::new();
    warnings.extend(at_boot.then(|| starts_at_boot(name, &format!("touch /etc/sv/{name}/down"))));
    if runsv(name, &snapshot()?).is_some_and(|it| it.session != it.pid) {
        warnings.push(format!(
            "processes that {name} leaves behind cannot be found: start runsvdir with -P"
        ));
    }
    Ok(warnings)
}

pub(super) struct RunitStop<'a> {
    name: &'a str,
    has_asked: bool,
}

impl<'a> RunitStop<'a> {
    pub(super) fn new(name: &'a str) -> Self {
        Self { name, has_asked: false }
    }
}

impl UnitStop for RunitStop<'_> {
    fn ask(&mut self) -> Result<(), String> {
        let name = self.name;
        // Also if it is not running now: runit may be about to start it again.
        if !self.has_asked {
            self.has_asked = capture(&["sv", "down", name])?.status.success();
        }
        if !is_down(name)? {
            return Err(format!("{name} has not stopped"));
        }
        let orphans = orphans(name)?;
        signal_all(&orphans, Signal::KILL);
        orphans.first().map_or(Ok(()), |pid| Err(format!("{name} has left the process {pid}")))
    }

    fn kill(&mut self) -> Result<(), String> {
        capture(&["sv", "kill", self.name])?;
        self.ask()
    }
}

/// The status of the service, without that of its log service.
fn status(name: &str) -> Result<String, String> {
    let output = capture(&["sv", "status", name])?;
    let shown = stdout(&output).split(';').next().unwrap_or_default().to_owned();
    let is_known = ["run:", "down:", "finish:"].iter().any(|it| shown.starts_with(it));
    is_known.then_some(shown).ok_or_else(|| failure_text("sv status", &output))
}

fn state_in(shown: &str) -> UnitState {
    if shown.starts_with("run:") {
        UnitState::Running
    } else if shown.starts_with("down:") && !shown.contains("want up") {
        UnitState::Stopped
    } else {
        UnitState::Changing
    }
}

/// After `sv kill`, runsv counts the service as down before its process has ended (runsv.c).
fn is_down(name: &str) -> Result<bool, String> {
    let pid = || fs::read_to_string(directory(name)?.join("supervise/pid")).ok();
    Ok(state_in(&status(name)?) == UnitState::Stopped && pid().is_none_or(|it| it.is_empty()))
}

fn orphans(name: &str) -> Result<Vec<i32>, String> {
    let all = snapshot()?;
    let Some(runsv) = runsv(name, &all).filter(|it| it.session == it.pid) else {
        return Ok(Vec::new());
    };
    // Its log service goes on.
    let supervised = all.below(&[runsv.pid], |_| false);
    let members = all.processes.iter().filter(|it| it.session == runsv.pid && *it != runsv);
    Ok(members.filter(|it| !it.is_dead() && !supervised.contains(it)).map(|it| it.pid).collect())
}

fn runsv<'a>(name: &str, all: &'a Snapshot) -> Option<&'a Process> {
    let directory = directory(name)?;
    let link = |who: &str, name: &str| fs::read_link(format!("/proc/{who}/{name}")).ok();
    all.processes.iter().find(|it| {
        let pid = it.pid.to_string();
        name_of(it.pid) == "runsv"
            && link(&pid, "cwd").as_ref() == Some(&directory)
            && link(&pid, "ns/pid") == link("self", "ns/pid")
    })
}

fn directory(name: &str) -> Option<PathBuf> {
    let chosen = std::env::var("SVDIR").ok();
    let directories = chosen.as_deref().into_iter().chain(RUNIT_DIRECTORIES);
    directories.map(|it| Path::new(it).join(name)).find(|it| it.is_dir())?.canonicalize().ok()
}

fn snapshot() -> Result<Snapshot, String> {
    Snapshot::take().map_err(|error| format!("cannot list the processes: {error}"))
}

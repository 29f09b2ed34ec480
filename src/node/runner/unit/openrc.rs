//! Services of OpenRC, by `rc-service`. OpenRC kills nothing, and may not know that what it has
//! started is dead, nor that what it has stopped is alive. So the processes are looked at too.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};

use quorate_system::init::Init;
use quorate_system::procfs::{Process, environment_of};
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use rustix::process::Signal;

use super::{
    OWN_UNITS, UnitState, UnitStop, cannot_run, capture, command, depends_on_quorate, failure_text,
    has_no_parts, missing, outlives, processes_in, signal_all, stamp, starts_at_boot, stdout,
    succeeds,
};

/// The exit codes of `status` (openrc-run(8), sh/supervise-daemon.sh).
const STARTED: i32 = 0;
const ERROR: i32 = 1;
const STOPPED: i32 = 3;
const CRASHED: i32 = 32;
const UNSUPERVISED: i32 = 64;
/// A service has a link in the directory of each state that it is in (`rc_service_state` in librc.c).
const STATE_DIRECTORIES: [&str; 4] = ["stopping", "starting", "inactive", "started"];
/// What precedes the name of a service in the path of its control group, by `rc_cgroup_mode` and
/// by release (sh/rc-cgroup.sh).
const GROUP_PREFIXES: [&str; 5] = ["openrc.", "unified/openrc.", "", "unified/", "openrc/"];

pub(super) fn start(name: &str) -> Result<bool, String> {
    // What has crashed counts as started until it is zapped, and so does what it needs.
    for name in [name.to_owned()].into_iter().chain(related(name, &["ineed"])?) {
        await_lock(&name)?;
        forget_if_crashed(&name)?;
    }
    for name in parts(name)?.iter().map(String::as_str).chain([name]) {
        forget_if_crashed(name)?;
        if !succeeds(&["rc-service", "--ifstopped", name, "start"])? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The file of `error_log` or `output_log` (openrc-run(8)), if the service names it plainly.
pub(super) fn log_file(name: &str) -> Option<PathBuf> {
    let read = |directory| fs::read_to_string(format!("/etc/{directory}/{name}")).ok();
    let text = ["init.d", "conf.d"].into_iter().filter_map(read).collect::<Vec<_>>().join("\n");
    ["error_log=", "output_log="].into_iter().find_map(|key| {
        let value = text.lines().find_map(|line| line.trim().strip_prefix(key))?;
        let value = value.replace("${RC_SVCNAME}", name).replace("$RC_SVCNAME", name);
        Some(PathBuf::from(value.trim_matches(['"', '\'']))).filter(|it| it.is_file())
    })
}

/// `start` fails while the service is locked, as it is during a restart of quorate.
fn await_lock(name: &str) -> Result<(), String> {
    let path = lock_file(name);
    match File::open(&path).and_then(|file| Ok(flock(&file, FlockOperation::LockShared)?)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        outcome => outcome.map_err(|error| format!("cannot lock {path}: {error}")),
    }
}

/// Whether OpenRC is starting or stopping the service. It then refuses a `stop`.
fn is_locked(name: &str) -> bool {
    File::open(lock_file(name)).is_ok_and(|file| {
        flock(&file, FlockOperation::NonBlockingLockShared) == Err(Errno::WOULDBLOCK)
    })
}

/// openrc-run locks this file while it changes the service (`svc_lock` in shared/misc.c).
fn lock_file(name: &str) -> String {
    format!("/run/openrc/exclusive/{name}")
}

/// The state of the service, and of each part.
pub(super) fn states(name: &str) -> Result<Vec<(String, UnitState)>, String> {
    family(name)?.into_iter().map(|name| state(&name).map(|state| (name, state))).collect()
}

pub(super) fn is_stopped(name: &str) -> Result<bool, String> {
    Ok(states(name)?.iter().all(|(_, state)| *state == UnitState::Stopped))
}

/// What an umbrella starts, unless a runlevel or another service starts it too. Each part comes
/// after those that it needs.
pub(super) fn parts(name: &str) -> Result<Vec<String>, String> {
    if !is_umbrella(name) {
        return Ok(Vec::new());
    }
    let started = related(name, &["ineed", "iwant"])?;
    let mut parts = Vec::new();
    for part in started.iter().filter(|it| !is_in_runlevel(it) && !OWN_UNITS.contains(&&it[..])) {
        let is_inside = |it: &String| it == name || started.contains(it) && !is_in_runlevel(it);
        if related(part, &["needsme", "wantsme"])?.iter().all(is_inside) {
            parts.push(part.clone());
        }
    }
    Ok(parts)
}

pub(super) fn expect_installed(name: &str) -> Result<(), String> {
    // OpenRC also looks in other directories (`rc_service_resolve` in librc.c).
    let exists = Path::new("/etc/init.d").join(name).exists()
        || capture(&["rc-service", "--exists", name])?.status.success();
    exists.then_some(()).ok_or_else(|| missing(Init::OpenRc, name))
}

pub(super) fn examine(name: &str) -> Result<Vec<String>, String> {
    expect_installed(name)?;
    let needed = related(name, &["ineed"])?;
    if needed.iter().any(|it| OWN_UNITS.contains(&&it[..])) {
        return Err(depends_on_quorate(name));
    }
    let mut warnings = Vec::new();
    if is_umbrella(name) {
        let parts = parts(name)?;
        let started = related(name, &["ineed", "iwant"])?;
        let others = started.iter().filter(|it| !parts.contains(it)).map(String::as_str);
        if parts.is_empty() {
            return Err(has_no_parts(name, &others.collect::<Vec<_>>()));
        }
        warnings.extend(others.filter(|it| !is_in_runlevel(it)).map(|it| outlives(name, it)));
    }
    let mut starters = [name.to_owned()].into_iter().chain(related(name, &["needsme", "wantsme"])?);
    let starter = starters.find(|it| is_in_runlevel(it));
    warnings.extend(starter.map(|it| starts_at_boot(name, &format!("rc-update del {it}"))));
    Ok(warnings)
}

pub(super) struct OpenRcStop<'a> {
    name: &'a str,
    /// The `rc-service NAME stop` of each service that was asked.
    scripts: BTreeMap<String, Child>,
    /// The services whose remaining processes have got SIGTERM.
    terminated: BTreeSet<String>,
}

impl<'a> OpenRcStop<'a> {
    pub(super) fn new(name: &'a str) -> Self {
        Self { name, scripts: BTreeMap::new(), terminated: BTreeSet::new() }
    }

    fn ask_one(&mut self, name: &str) -> Result<(), String> {
        let Some(script) = self.scripts.get_mut(name) else {
            // The script is run only once, so it waits for its turn.
            if is_locked(name) {
                return Ok(());
            }
            let mut stop = command(&["rc-service", name, "stop"]);
            let spawned = stop.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
            let script = spawned.map_err(|error| cannot_run("rc-service", &error))?;
            self.scripts.insert(name.to_owned(), script);
            return Ok(());
        };
        if matches!(script.try_wait(), Ok(None)) {
            return Ok(());
        }
        if status(name)? == STOPPED && self.terminated.insert(name.to_owned()) {
            signal_all(&processes(name)?, Signal::TERM);
        }
        forget_if_crashed(name)
    }
}

impl UnitStop for OpenRcStop<'_> {
    /// Stops one service at a time, each before those that it needs.
    fn ask(&mut self) -> Result<(), String> {
        for name in family(self.name)? {
            if state(&name)? != UnitState::Stopped {
                self.ask_one(&name)?;
                return Err(format!("{name} has not stopped"));
            }
        }
        Ok(())
    }

    fn kill(&mut self) -> Result<(), String> {
        family(self.name)?.iter().map(|name| kill(name)).fold(Ok(()), Result::and)
    }
}

fn kill(name: &str) -> Result<(), String> {
    // After a lost lease, there may be no time to ask for the status before the kill.
    if option(name, "pidfile").is_none() && status(name)? != STOPPED {
        if !is_umbrella(name) {
            return Err(format!("OpenRC does not know the process of {name}: shorten its retry"));
        }
        zap(name)?;
    }
    // This includes the script that is stopping it.
    signal_all(&processes(name)?, Signal::KILL);
    forget_if_crashed(name)?;
    (state(name)? == UnitState::Stopped)
        .then_some(())
        .ok_or_else(|| format!("{name} has not stopped"))
}

/// The service and its parts, in the order in which they stop.
pub(super) fn family(name: &str) -> Result<Vec<String>, String> {
    Ok([name.to_owned()].into_iter().chain(parts(name)?.into_iter().rev()).collect())
}

/// Whether its script has dependencies, and neither a command nor a function that starts anything.
fn is_umbrella(name: &str) -> bool {
    let acts = |line: &str| {
        ["command", "start", "stop", "supervisor"].iter().any(|word| line.contains(word))
    };
    shell_code(name).is_some_and(|code| !code.lines().any(acts))
}

/// The files that openrc-run reads for the service. An instance such as `net.eth0` also has the
/// settings of `net` (sh/openrc-run.sh).
fn shell_files(name: &str) -> [String; 3] {
    let base = name.split('.').next().unwrap_or(name);
    [format!("/etc/init.d/{name}"), format!("/etc/conf.d/{name}"), format!("/etc/conf.d/{base}")]
}

/// The other files that openrc-run reads before it runs the service's script: the settings of all
/// services, and those of this one for the current runlevel (sh/openrc-run.sh).
fn further_settings(name: &str) -> Vec<PathBuf> {
    let mut files = vec![PathBuf::from("/etc/rc.conf")];
    let entries = fs::read_dir("/etc/rc.conf.d").into_iter().flatten().flatten();
    files.extend(entries.map(|entry| entry.path()));

    if let Ok(runlevel) = fs::read_to_string("/run/openrc/softlevel") {
        let [_script, settings @ ..] = shell_files(name);
        files.extend(settings.map(|file| PathBuf::from(format!("{file}.{}", runlevel.trim()))));
    }
    files
}

/// The code in the [`shell_files`]. None if the script is not one for openrc-run.
fn shell_code(name: &str) -> Option<String> {
    let files = shell_files(name);
    let script = fs::read_to_string(&files[0]).ok()?;
    if script.contains("openrc-run") { code_in(&files) } else { None }
}

/// The lines of these files without comments. None if they read further files, so that these lines
/// are not all of their code.
fn code_in(files: &[impl AsRef<Path>]) -> Option<String> {
    let contents: Vec<_> = files.iter().flat_map(fs::read).collect();
    let texts: Vec<_> = contents.iter().map(|bytes| String::from_utf8_lossy(bytes)).collect();
    let lines = texts.iter().flat_map(|text| text.lines()).map(str::trim);
    let lines: Vec<_> = lines.filter(|line| !line.starts_with('#')).collect();

    let reads_file = |line: &&str| {
        let mut commands = line.split([';', '&', '|', '{']).map(str::trim_start);
        line.contains("source ")
            || line.contains("sourcex ")
            || commands.any(|command| command.starts_with(". ") || command.starts_with("then . "))
    };
    (!lines.iter().any(reads_file)).then(|| lines.join("\n"))
}

/// Whether OpenRC's own function answers `status`, and no supervisor of another init is asked
/// (`default_status` in sh/openrc-run.sh).
fn has_default_status(name: &str) -> bool {
    let Some(code) = shell_code(name) else { return false };
    let Some(settings) = code_in(&further_settings(name)) else { return false };
    let words = format!("{code}\n{settings}").replace([' ', '\t', '"', '\''], "");

    let own = ["status(", "status_pre(", "status_post(", "functionstatus"];
    let foreign = ["supervisor=s6", "supervisor=runit"];
    !own.iter().chain(&foreign).any(|mark| words.contains(mark))
}

/// Everything on which [`state`] depends; none if it depends on more than files and known processes.
pub(super) fn traces(name: &str) -> Option<String> {
    if !has_default_status(name) {
        return None;
    }
    let files = shell_files(name).map(stamp);
    let is_in = |state| Path::new("/run/openrc").join(state).join(name).is_symlink();
    let states = STATE_DIRECTORIES.map(is_in);

    // Of a started service, only the daemons count: their workers come and go.
    let processes = if is_in("started") {
        format!("{:?}", daemons(name)?)
    } else {
        format!("{:?}", processes(name).ok()?)
    };
    Some(format!("{files:?} {states:?} {processes}"))
}

/// The process of each pid file that OpenRC has recorded for the service, if that process is alive.
/// None if OpenRC finds a daemon by its command line (`rc_service_daemons_crashed` in librc-daemon.c).
fn daemons(name: &str) -> Option<Vec<Option<(i32, u64)>>> {
    let mut pid_files = Vec::from_iter(option(name, "pidfile").filter(|file| !file.is_empty()));
    for entry in fs::read_dir(format!("/run/openrc/daemons/{name}")).into_iter().flatten() {
        let record = fs::read_to_string(entry.ok()?.path()).ok()?;
        let file = record.lines().find_map(|line| line.strip_prefix("pidfile="));
        pid_files.push(file.filter(|file| !file.is_empty())?.to_owned());
    }

    let mut daemons = Vec::new();
    for file in pid_files {
        let process = match pid_in(name, &file) {
            Some(pid) => Process::read(pid).ok()?,
            None => None,
        };
        daemons.push(process.filter(|found| !found.is_dead()).map(|found| found.id()));
    }
    Some(daemons)
}

/// The services in these relations to it, also through other services (openrc-run(8)).
fn related(name: &str, relations: &[&str]) -> Result<Vec<String>, String> {
    let mut found = Vec::new();
    for relation in relations {
        for other in stdout(&capture(&["rc-service", name, relation])?).split_whitespace() {
            if other != name && found.iter().all(|it| it != other) {
                found.push(other.to_owned());
            }
        }
    }
    Ok(found)
}

fn is_in_runlevel(name: &str) -> bool {
    let levels = fs::read_dir("/etc/runlevels").into_iter().flatten().flatten();
    levels.into_iter().any(|level| level.path().join(name).exists())
}

fn state(name: &str) -> Result<UnitState, String> {
    Ok(match (status(name)?, processes(name)?.is_empty()) {
        (CRASHED | UNSUPERVISED, _) => UnitState::Crashed,
        (STOPPED, true) => UnitState::Stopped,
        (STARTED, _) | (_, true) if has_dead_pid(name) => UnitState::Crashed,
        (STARTED, _) => UnitState::Running,
        _ => UnitState::Changing,
    })
}

fn status(name: &str) -> Result<i32, String> {
    let output = capture(&["rc-service", name, "status"])?;
    let code = output.status.code().ok_or_else(|| failure_text("rc-service", &output))?;
    // A script that was uninstalled while its service was stopped has no status.
    let is_gone = code == ERROR
        && Path::new("/run/openrc/started").join(name).symlink_metadata().is_err()
        && capture(&["rc-service", "--ifexists", name, "status"])?.status.success();
    Ok(if is_gone { STOPPED } else { code })
}

fn forget_if_crashed(name: &str) -> Result<(), String> {
    if state(name)? == UnitState::Crashed {
        signal_all(&processes(name)?, Signal::KILL);
        zap(name)?;
    }
    Ok(())
}

fn zap(name: &str) -> Result<(), String> {
    capture(&["rc-service", name, "zap"]).map(drop)
}

/// The processes in its control group, and those of this PID namespace that have its name in their
/// environment. A server that sets its process title, as nginx does, overwrites the environment.
fn processes(name: &str) -> Result<Vec<i32>, String> {
    let mark = format!("RC_SVCNAME={name}").into_bytes();
    let namespace_of = |who: &str| fs::read_link(format!("/proc/{who}/ns/pid")).ok();
    let is_marked = |pid: &i32| {
        environment_of(*pid).is_some_and(|it| it.contains(&mark))
            && namespace_of(&pid.to_string()) == namespace_of("self")
    };
    let entries = fs::read_dir("/proc").map_err(|it| format!("cannot list the processes: {it}"))?;
    let pids = entries.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let mut found: Vec<_> = pids.filter(is_marked).collect();
    for prefix in GROUP_PREFIXES {
        let group = Path::new("/sys/fs/cgroup").join(format!("{prefix}{name}"));
        // With version 1, /sys/fs/cgroup/NAME would be the whole hierarchy of a controller.
        let is_group = group.parent().is_some_and(|it| it.join("cgroup.procs").exists());
        if is_group && group.is_dir() {
            found.extend(processes_in(&group)?);
        }
    }
    Ok(found)
}

fn option(name: &str, option: &str) -> Option<String> {
    let value = fs::read_to_string(format!("/run/openrc/options/{name}/{option}")).ok()?;
    Some(value.trim_end().to_owned())
}

/// Whether OpenRC knows its process, and that is gone.
fn has_dead_pid(name: &str) -> bool {
    let pid = option(name, "pidfile").and_then(|file| pid_in(name, &file));
    pid.is_some_and(|pid| Process::read(pid).is_ok_and(|found| found.is_none_or(|it| it.is_dead())))
}

/// The number in a pid `file` of the service.
fn pid_in(name: &str, file: &str) -> Option<i32> {
    let text = fs::read_to_string(option(name, "chroot").unwrap_or_default() + file).ok()?;
    text.split_whitespace().next()?.parse().ok()
}

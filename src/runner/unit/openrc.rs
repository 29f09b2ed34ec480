//! Controls OpenRC services through `rc-service`.
//!
//! OpenRC does not kill processes itself. It may also fail to notice that a started service has
//! died, or that a stopped service is still alive. This module therefore inspects the processes
//! too.
//!
//! An *umbrella* is a service that does nothing but start other services. The services that only
//! the umbrella needs are its *parts*, and they are started and stopped together with it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::Duration;

use quorate_protocol::runner::effects::UnitTransition;
use quorate_system::init::Init;
use quorate_system::procfs::{Process, environment_of};
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use rustix::process::Signal;

use super::descendants::{Attribution, Descendants};
use super::{
    MemberState, OWN_UNITS, UnitState, UnitStop, cannot_run, capture, command, depends_on_quorate,
    failure_text, has_no_parts, missing, outlives, processes_in, signal_all, stamp, start_of,
    starts_at_boot, stdout, succeeds,
};

// The exit codes of `rc-service NAME status` (openrc-run(8), sh/supervise-daemon.sh).
const STARTED: i32 = 0;
const ERROR: i32 = 1;
const STOPPED: i32 = 3;
const CRASHED: i32 = 32;
const UNSUPERVISED: i32 = 64;

/// The subdirectories of /run/openrc that represent service states. A service has a symlink in the
/// directory of each state that it is in (`rc_service_state` in librc.c).
const STATE_DIRECTORIES: [&str; 4] = ["stopping", "starting", "inactive", "started"];
/// The possible prefixes of a service's name in the path of its control group. The prefix depends
/// on `rc_cgroup_mode` and on the OpenRC release (sh/rc-cgroup.sh).
const GROUP_PREFIXES: [&str; 5] = ["openrc.", "unified/openrc.", "", "unified/", "openrc/"];

/// Starts the parts of the service and then the service itself. Returns whether all starts
/// succeeded.
pub(super) fn start(name: &str) -> Result<bool, String> {
    // OpenRC considers a crashed service started until it is reset with `zap`. Reset the service
    // and its dependencies first if they have crashed.
    for service in [name.to_owned()].into_iter().chain(related(name, &["ineed"])?) {
        await_lock(&service)?;
        forget_if_crashed(&service)?;
    }

    // Check each service for a crash again. A part may be only wanted (`iwant`), and the loop above
    // has not covered such parts.
    for service in parts(name)?.iter().map(String::as_str).chain([name]) {
        forget_if_crashed(service)?;
        if !succeeds(&["rc-service", "--ifstopped", service, "start"])? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the log file that the service sets in `error_log` or `output_log` (openrc-run(8)). The
/// value must be a literal path, in which only `RC_SVCNAME` is expanded.
pub(super) fn log_file(name: &str) -> Option<PathBuf> {
    let read = |directory| fs::read_to_string(format!("/etc/{directory}/{name}")).ok();
    let text = ["init.d", "conf.d"].into_iter().filter_map(read).collect::<Vec<_>>().join("\n");

    ["error_log=", "output_log="].into_iter().find_map(|key| {
        // A line may have several assignments.
        let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
        let value =
            lines.flat_map(str::split_whitespace).find_map(|word| word.strip_prefix(key))?;
        let value = value.replace("${RC_SVCNAME}", name).replace("$RC_SVCNAME", name);
        let path = PathBuf::from(value.trim_matches(['"', '\'']));
        path.is_file().then_some(path)
    })
}

/// Waits until OpenRC has released the service's lock, because `rc-service NAME start` fails while
/// the lock is held. For example, a start or stop may still be in progress during a restart of
/// quorate.
fn await_lock(name: &str) -> Result<(), String> {
    let path = lock_file(name);
    match File::open(&path).and_then(|file| Ok(flock(&file, FlockOperation::LockShared)?)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        outcome => outcome.map_err(|error| format!("cannot lock {path}: {error}")),
    }
}

/// Returns whether OpenRC is currently starting or stopping the service. During that time OpenRC
/// rejects a `stop`.
fn is_locked(name: &str) -> bool {
    File::open(lock_file(name)).is_ok_and(|file| {
        flock(&file, FlockOperation::NonBlockingLockShared) == Err(Errno::WOULDBLOCK)
    })
}

/// Returns the path of the file that openrc-run locks while it starts or stops the service
/// (`svc_lock` in shared/misc.c).
fn lock_file(name: &str) -> String {
    format!("/run/openrc/exclusive/{name}")
}

/// Returns the states of the service and of each of its parts. `planned_exit_after` is zero if the
/// program may exit at any time (R295).
pub(super) fn states(name: &str, planned_exit_after: Duration) -> Result<Vec<MemberState>, String> {
    let mut states = Vec::new();
    for name in family(name)? {
        let earlier_start_time = start_time(&name);
        let mut state = state(&name)?;
        let mut transition = transition(&name);

        // `state` is outdated if a start has finished since the query began.
        let start_time = start_time(&name);
        if start_time.is_some() && start_time != earlier_start_time {
            transition.get_or_insert(UnitTransition::Starting);
        }

        // The service stays "started" during its `respawn_delay`, because `status` looks only at
        // supervise-daemon itself (`supervise_status` in sh/supervise-daemon.sh).
        let child = supervised_child(&name);
        let program_start = child.map(start_of).transpose()?.flatten();
        let awaits_respawn = child.is_some() && program_start.is_none();
        if state == UnitState::Running && awaits_respawn && !planned_exit_after.is_zero() {
            state = UnitState::Changing;
        }

        states.push(MemberState {
            state,
            transition,
            stopping_for: Duration::ZERO,
            has_crashed: state == UnitState::Crashed && transition.is_none(),
            start_time,
            respawns: 0,
            program_start,
            name,
        });
    }
    Ok(states)
}

/// Returns the id of the process that supervise-daemon has last started for the service.
///
/// Each new child records its id, which stays there after its exit (`child_process` in
/// supervise-daemon.c). The value `start_count` is no count of all respawns, because each
/// `respawn_period` resets it (`supervisor` in the same file).
fn supervised_child(name: &str) -> Option<i32> {
    option(name, "child_pid")?.parse().ok()
}

/// Returns the phase of a stop or start in progress. Without the lock or a process, the state is
/// only left over from an `rc-service` that was killed.
///
/// The second half of a restart has no lock file, because OpenRC deletes that when the service has
/// stopped (`rc_service_mark` in librc.c). Between the halves, the service has no state link either
/// (`svc_restart` in openrc-run.c), and only the command shows the restart.
fn transition(name: &str) -> Option<UnitTransition> {
    if state_link(name, "stopping").is_symlink() && is_locked(name) {
        return Some(UnitTransition::Stopping);
    }

    let is_starting = state_link(name, "starting").is_symlink()
        && (is_locked(name) || processes(name).is_ok_and(|pids| !pids.is_empty()));
    let is_restarting = || {
        // A stop creates its link before it removes `started`, so the order of the tests matters.
        !state_link(name, "started").is_symlink()
            && !state_link(name, "stopping").is_symlink()
            && restart_commands(name).is_ok_and(|pids| !pids.is_empty())
    };
    (is_starting || is_restarting()).then_some(UnitTransition::Starting)
}

/// Returns when OpenRC marked the service as started, in seconds since the Unix epoch. A respawn by
/// supervise-daemon does not renew that mark.
fn start_time(name: &str) -> Option<u64> {
    state_link(name, "started").symlink_metadata().ok()?.ctime().try_into().ok()
}

/// Returns the path of the symlink that exists while the service is in `state`.
fn state_link(name: &str, state: &str) -> PathBuf {
    Path::new("/run/openrc").join(state).join(name)
}

pub(super) fn is_stopped(name: &str) -> Result<bool, String> {
    Ok(states(name, Duration::ZERO)?.iter().all(|it| it.state == UnitState::Stopped))
}

/// Returns the other services that start and stop together with the service `name` (its *parts*),
/// with dependencies first.
///
/// A service has parts only if it does nothing but start other services. Each of those is then a
/// part, unless a runlevel or an unrelated service starts it too.
pub(super) fn parts(name: &str) -> Result<Vec<String>, String> {
    if !is_umbrella(name) {
        return Ok(Vec::new());
    }

    let started = related(name, &["ineed", "iwant"])?;
    let belongs_to_umbrella =
        |service: &String| started.contains(service) && !is_in_runlevel(service);

    let mut parts = Vec::new();
    for part in &started {
        if is_in_runlevel(part) || OWN_UNITS.contains(&part.as_str()) {
            continue;
        }

        let dependents = related(part, &["needsme", "wantsme"])?;
        if dependents.iter().all(|it| it == name || belongs_to_umbrella(it)) {
            parts.push(part.clone());
        }
    }
    Ok(parts)
}

/// Returns an error if the service is not installed.
pub(super) fn expect_installed(name: &str) -> Result<(), String> {
    // OpenRC also searches directories other than /etc/init.d (`rc_service_resolve` in librc.c).
    let exists = Path::new("/etc/init.d").join(name).exists()
        || capture(&["rc-service", "--exists", name])?.status.success();
    if exists { Ok(()) } else { Err(missing(Init::OpenRc, name)) }
}

/// Returns warnings about using the service as a step, or an error if it is unsuitable as a step.
pub(super) fn examine(name: &str) -> Result<Vec<String>, String> {
    expect_installed(name)?;
    let needed = related(name, &["ineed"])?;
    if needed.iter().any(|it| OWN_UNITS.contains(&it.as_str())) {
        return Err(depends_on_quorate(name));
    }

    // An *umbrella* service only starts other services. Stopping it is useless if none of them
    // stops with it, so reject it in that case. Otherwise, warn about each one that would keep
    // running.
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

    // Warn if a runlevel contains the service, or another service that starts it.
    let mut starters = [name.to_owned()].into_iter().chain(related(name, &["needsme", "wantsme"])?);
    let starter = starters.find(|it| is_in_runlevel(it));
    warnings.extend(starter.map(|it| starts_at_boot(name, &format!("rc-update del {it}"))));
    Ok(warnings)
}

/// An ongoing attempt to stop an OpenRC service and its parts.
pub(super) struct OpenRcStop<'a> {
    name: &'a str,
    /// The `rc-service NAME stop` processes that have been started, by service name. An entry stays
    /// after its process has exited, so that each service's stop script runs only once.
    scripts: BTreeMap<String, Child>,
    /// The services whose leftover processes have already been sent SIGTERM.
    terminated: BTreeSet<String>,
    /// The tracked descendants of each service.
    descendants: BTreeMap<String, Descendants>,
}

impl<'a> OpenRcStop<'a> {
    pub(super) fn new(name: &'a str) -> Self {
        Self {
            name,
            scripts: BTreeMap::new(),
            terminated: BTreeSet::new(),
            descendants: BTreeMap::new(),
        }
    }

    /// Updates the record of the service's descendants, so that `processes` also finds a session
    /// whose recorded members have all exited since the last attempt.
    fn track(&mut self, name: &str) {
        let descendants =
            self.descendants.entry(name.to_owned()).or_insert_with(|| Descendants::of(name));
        // `processes` reports a failure that lasts.
        marked(name).and_then(|roots| with_descendants(name, roots, descendants)).ok();
    }

    /// Returns whether the stop script or a restart of the service is still running.
    fn is_busy(&mut self, name: &str) -> Result<bool, String> {
        let script = self.scripts.get_mut(name);
        let is_script_running = script.is_some_and(|it| matches!(it.try_wait(), Ok(None)));
        Ok(is_script_running || !restart_commands(name)?.is_empty())
    }

    /// Advances the stop of one service by one step. `Ok` only means that no error occurred, not
    /// that the service has stopped. The service must not be busy.
    fn advance_stop(&mut self, name: &str) -> Result<(), String> {
        // First step: start the stop script.
        if !self.scripts.contains_key(name) {
            // OpenRC rejects a stop while the service is locked, and the stop command is run only
            // once. So leave the command to a later call of this function, when the lock is free.
            if is_locked(name) {
                return Ok(());
            }

            let mut stop = command(&["rc-service", name, "stop"]);
            let spawned = stop.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
            let script = spawned.map_err(|error| cannot_run("rc-service", &error))?;
            self.scripts.insert(name.to_owned(), script);
            return Ok(());
        }

        // Second step: send SIGTERM, only once, to the processes that the script has left behind.
        if status(name)? == STOPPED && self.terminated.insert(name.to_owned()) {
            signal_all(&processes(name)?, Signal::TERM);
        }
        forget_if_crashed(name)
    }
}

impl UnitStop for OpenRcStop<'_> {
    /// Stops one service at a time. Each service is stopped before its dependencies.
    fn ask(&mut self) -> Result<(), String> {
        for name in family(self.name)? {
            self.track(&name);
            if !self.is_busy(&name)? {
                if state(&name)? == UnitState::Stopped {
                    continue;
                }
                self.advance_stop(&name)?;
            }
            return Err(format!("{name} has not stopped"));
        }
        Ok(())
    }

    fn kill(&mut self) -> Result<(), String> {
        // Kill every service even if an earlier one fails, and return the first error.
        let mut outcome = Ok(());
        for name in family(self.name)? {
            self.track(&name);
            outcome = outcome.and(kill(&name));
        }
        outcome
    }
}

/// Kills the processes of one service. Succeeds if the service is stopped afterwards.
fn kill(name: &str) -> Result<(), String> {
    // Abort a restart or start that somebody else has requested, which would otherwise bring the
    // service up after the lease has ended. At SIGTERM, openrc-run restores the service's earlier
    // state and exits (`handle_signal` and `restore_state` in openrc-run.c).
    signal_all(&restart_commands(name)?, Signal::TERM);
    if transition(name) == Some(UnitTransition::Starting) {
        signal_all(&processes(name)?, Signal::KILL);
    }

    // Refuse to kill a running service that has no pid file, because OpenRC would not notice that
    // its process has died.
    //
    // The condition tests for the pid file first, to avoid the slow `status` call where possible.
    // After a lost lease, the kill is urgent.
    if option(name, "pidfile").is_none() && status(name)? != STOPPED {
        if !is_umbrella(name) {
            return Err(format!("OpenRC does not know the process of {name}: shorten its retry"));
        }
        // The service only starts other services and has no process of its own, so resetting its
        // state is enough to stop it.
        zap(name)?;
    }

    // This also kills the service's stop script, if that is still running.
    signal_all(&processes(name)?, Signal::KILL);
    forget_if_crashed(name)?;

    if has_stopped(name)? { Ok(()) } else { Err(format!("{name} has not stopped")) }
}

/// Returns whether the service is stopped, and not merely between the two halves of a restart.
fn has_stopped(name: &str) -> Result<bool, String> {
    Ok(restart_commands(name)?.is_empty() && state(name)? == UnitState::Stopped)
}

/// Returns the processes of `rc-service NAME restart`, which executes the service's script.
fn restart_commands(name: &str) -> Result<Vec<i32>, String> {
    let script = format!("/init.d/{name}");
    processes_that(|pid| {
        let line = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        let words: Vec<_> = line.split('\0').collect();
        let [interpreter, path, arguments @ ..] = &words[..] else { return false };
        interpreter.ends_with("/openrc-run")
            && path.ends_with(&script)
            && arguments.contains(&"restart")
    })
}

/// Returns the service and its parts (the services that start and stop with it), in the order in
/// which they are stopped.
pub(super) fn family(name: &str) -> Result<Vec<String>, String> {
    Ok([name.to_owned()].into_iter().chain(parts(name)?.into_iter().rev()).collect())
}

/// Returns whether the service only starts its dependencies, that is, whether its script defines no
/// command, no supervisor, and no start or stop function.
fn is_umbrella(name: &str) -> bool {
    let does_work = |line: &str| {
        ["command", "start", "stop", "supervisor"].iter().any(|word| line.contains(word))
    };
    shell_code(name).is_some_and(|code| !code.lines().any(does_work))
}

/// Returns the script and the settings files that openrc-run reads for the service. An instance
/// such as `net.eth0` also uses the settings of `net` (sh/openrc-run.sh).
fn shell_files(name: &str) -> [String; 3] {
    let base = name.split('.').next().unwrap_or(name);
    [format!("/etc/init.d/{name}"), format!("/etc/conf.d/{name}"), format!("/etc/conf.d/{base}")]
}

/// Returns the other files that openrc-run reads before it runs the service's script: the global
/// settings, and the service's settings for the current runlevel (sh/openrc-run.sh).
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

/// Returns the code in the service's [`shell_files`]. Returns `None` if the script is not an
/// openrc-run script, or if the code sources further files.
fn shell_code(name: &str) -> Option<String> {
    let files = shell_files(name);
    let [script_path, ..] = &files;
    let script = fs::read_to_string(script_path).ok()?;
    if script.contains("openrc-run") { code_in(&files) } else { None }
}

/// Returns the contents of `files` without comment lines. Returns `None` if the code sources
/// further files, because the result would then be incomplete.
fn code_in(files: &[impl AsRef<Path>]) -> Option<String> {
    let contents: Vec<_> = files.iter().flat_map(fs::read).collect();
    let texts: Vec<_> = contents.iter().map(|bytes| String::from_utf8_lossy(bytes)).collect();
    let lines = texts.iter().flat_map(|text| text.lines()).map(str::trim);
    let lines: Vec<_> = lines.filter(|line| !line.starts_with('#')).collect();

    if lines.iter().any(|line| sources_a_file(line)) { None } else { Some(lines.join("\n")) }
}

/// Returns whether a line of shell code reads another file with `source`, `sourcex` or `.`.
fn sources_a_file(line: &str) -> bool {
    let mut commands = line.split([';', '&', '|', '{']).map(str::trim_start);
    line.contains("source ")
        || line.contains("sourcex ")
        || commands.any(|command| command.starts_with(". ") || command.starts_with("then . "))
}

/// Returns whether OpenRC's built-in function handles `status` for this service (`default_status`
/// in sh/openrc-run.sh). This is not the case if the service defines its own status function, or
/// uses the supervisor of another init system.
fn has_default_status(name: &str) -> bool {
    let Some(code) = shell_code(name) else { return false };
    let Some(settings) = code_in(&further_settings(name)) else { return false };
    // Remove blanks and quotes, so that `status ()` and `supervisor="s6"` match the patterns too.
    let compact_code = format!("{code}\n{settings}").replace([' ', '\t', '"', '\''], "");

    let status_functions = ["status(", "status_pre(", "status_post(", "functionstatus"];
    let foreign_supervisors = ["supervisor=s6", "supervisor=runit"];
    !status_functions.iter().chain(&foreign_supervisors).any(|mark| compact_code.contains(mark))
}

/// Returns a fingerprint of everything that determines the result of [`states`]. Returns `None` if
/// the result depends on more than files and known processes.
pub(super) fn traces(name: &str) -> Option<String> {
    if !has_default_status(name) {
        return None;
    }

    let files = shell_files(name).map(stamp);
    let is_in = |state| state_link(name, state).is_symlink();
    let states = STATE_DIRECTORIES.map(is_in);

    // For a started service, the fingerprint covers only the main daemon processes, because their
    // workers come and go all the time.
    let processes = if is_in("started") {
        let program_start = supervised_child(name).map(start_of).transpose().ok()?;
        let daemons = daemons(name)?;

        // Record the descendants while the daemons are alive. A pid file alone is no proof that a
        // process belongs to the service, because it may be outdated, or belong to another user.
        let pids = daemons.iter().flatten().map(|(pid, _)| *pid);
        let roots = pids.filter(|pid| service_of(*pid).as_deref() == Some(name)).collect();
        with_descendants(name, roots, &mut Descendants::of(name)).ok()?;
        format!("{daemons:?} {program_start:?}")
    } else {
        format!("{:?}", processes(name).ok()?)
    };
    Some(format!("{files:?} {states:?} {processes}"))
}

/// Returns one entry for each pid file that OpenRC has recorded for the service: the pid and start
/// time of its process, or `None` if that process is dead.
///
/// The whole result is `None` if OpenRC identifies a daemon by its command line instead of a pid
/// file (`rc_service_daemons_crashed` in librc-daemon.c).
fn daemons(name: &str) -> Option<Vec<Option<(i32, u64)>>> {
    let mut pid_files = Vec::from_iter(option(name, "pidfile").filter(|file| !file.is_empty()));
    // OpenRC keeps one file for each daemon that it has started for the service.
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

/// Returns the services that have one of the `relations` (such as `ineed`) to the service `name`,
/// directly or through other services (openrc-run(8)).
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

/// Returns whether the service is in any runlevel, which means that OpenRC starts it by itself.
fn is_in_runlevel(name: &str) -> bool {
    let levels = fs::read_dir("/etc/runlevels").into_iter().flatten().flatten();
    levels.into_iter().any(|level| level.path().join(name).exists())
}

/// Returns the state of the service, from OpenRC's status and from the processes that exist.
///
/// The result can contradict `status`, which is only OpenRC's own view. For example, a service with
/// the status `STOPPED` is `Changing` for as long as it has processes.
fn state(name: &str) -> Result<UnitState, String> {
    let code = status(name)?;
    let has_processes = !processes(name)?.is_empty();
    if code == CRASHED || code == UNSUPERVISED {
        return Ok(UnitState::Crashed);
    }
    if code == STOPPED && !has_processes {
        return Ok(UnitState::Stopped);
    }

    // OpenRC may not notice that the service's main process has died, so check the pid file. If
    // that process is dead, the service has crashed in either of two cases:
    //
    // - OpenRC considers the service started.
    // - The service is starting or stopping, and none of its processes is left.
    if (code == STARTED || !has_processes) && has_dead_pid(name) {
        return Ok(UnitState::Crashed);
    }
    Ok(if code == STARTED { UnitState::Running } else { UnitState::Changing })
}

/// Returns the exit code of `rc-service NAME status`, such as `STARTED` or `STOPPED`.
fn status(name: &str) -> Result<i32, String> {
    let output = capture(&["rc-service", name, "status"])?;
    let code = output.status.code().ok_or_else(|| failure_text("rc-service", &output))?;

    // `rc-service NAME status` fails if the service's script has been uninstalled. Recognize that
    // case by repeating the command with `--ifexists`, which then succeeds. An uninstalled service
    // counts as stopped, unless OpenRC still marks it as started.
    let is_uninstalled = code == ERROR
        && !state_link(name, "started").is_symlink()
        && capture(&["rc-service", "--ifexists", name, "status"])?.status.success();
    Ok(if is_uninstalled { STOPPED } else { code })
}

/// If the service has crashed, kills its remaining processes and resets its state in OpenRC.
fn forget_if_crashed(name: &str) -> Result<(), String> {
    if state(name)? == UnitState::Crashed {
        signal_all(&processes(name)?, Signal::KILL);
        zap(name)?;
    }
    Ok(())
}

/// Resets OpenRC's state of the service to stopped, without running the stop script.
fn zap(name: &str) -> Result<(), String> {
    capture(&["rc-service", name, "zap"]).map(drop)
}

/// Returns the processes of the service. These are the members of its control group, the processes
/// whose environment variable `RC_SVCNAME` names the service, and the tracked descendants of both.
///
/// The variable alone is not enough. A server that sets its process title, as nginx does,
/// overwrites its environment.
fn processes(name: &str) -> Result<Vec<i32>, String> {
    with_descendants(name, marked(name)?, &mut Descendants::of(name))
}

/// Returns the processes in this PID namespace whose `RC_SVCNAME` names the service.
fn marked(name: &str) -> Result<Vec<i32>, String> {
    processes_that(|pid| service_of(pid).as_deref() == Some(name))
}

/// Returns the value of `RC_SVCNAME` in the environment of `pid`.
fn service_of(pid: i32) -> Option<String> {
    let environment = environment_of(pid)?;
    let value = environment.iter().find_map(|entry| entry.strip_prefix(b"RC_SVCNAME="))?;
    Some(String::from_utf8_lossy(value).into_owned())
}

/// Returns `roots`, the members of the service's control group, and its tracked descendants. Records
/// the descendants that are outside the group and have lost `RC_SVCNAME`, as under `su -`.
fn with_descendants(
    name: &str,
    mut roots: Vec<i32>,
    descendants: &mut Descendants,
) -> Result<Vec<i32>, String> {
    let members = group_members(name)?;
    roots.extend(&members);

    let tracked = descendants.update(&roots, |process| {
        if members.contains(&process.pid) {
            return Attribution::Traceable;
        }
        match service_of(process.pid) {
            Some(service) if service == name => Attribution::Traceable,
            // A service starts its dependencies, and openrc-run gives each its own name (`main` in
            // openrc-run.c).
            Some(_) => Attribution::Foreign,
            None => Attribution::Untraceable,
        }
    })?;

    // A process that is listed twice would get each signal twice.
    Ok(BTreeSet::from_iter(roots.into_iter().chain(tracked)).into_iter().collect())
}

/// Returns the members of the service's control group, if it has one.
fn group_members(name: &str) -> Result<Vec<i32>, String> {
    let mut found = Vec::new();
    for prefix in GROUP_PREFIXES {
        let group = Path::new("/sys/fs/cgroup").join(format!("{prefix}{name}"));
        // Accept the directory only if its parent is a control group too, that is, has a file
        // `cgroup.procs`. This excludes the root of a cgroup v1 hierarchy. For example,
        // /sys/fs/cgroup/cpu is the root of the `cpu` controller, not the group of a service named
        // `cpu`.
        let is_group = group.parent().is_some_and(|it| it.join("cgroup.procs").exists());
        if is_group && group.is_dir() {
            found.extend(processes_in(&group)?);
        }
    }
    Ok(found)
}

/// Returns the processes in this PID namespace for which `matches` is true.
fn processes_that(matches: impl Fn(i32) -> bool) -> Result<Vec<i32>, String> {
    let namespace_of = |who: &str| fs::read_link(format!("/proc/{who}/ns/pid")).ok();
    let is_local = |pid: i32| namespace_of(&pid.to_string()) == namespace_of("self");

    let entries = fs::read_dir("/proc").map_err(|it| format!("cannot list the processes: {it}"))?;
    let pids = entries.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    Ok(pids.filter(|pid| matches(*pid) && is_local(*pid)).collect())
}

/// Returns a value that OpenRC has recorded for the service, such as `pidfile`.
fn option(name: &str, option: &str) -> Option<String> {
    let value = fs::read_to_string(format!("/run/openrc/options/{name}/{option}")).ok()?;
    Some(value.trim_end().to_owned())
}

/// Returns whether the service has a pid file that names a dead process.
fn has_dead_pid(name: &str) -> bool {
    let Some(file) = option(name, "pidfile") else { return false };
    let Some(pid) = pid_in(name, &file) else { return false };
    Process::read(pid).is_ok_and(|process| process.is_none_or(|it| it.is_dead()))
}

/// Returns the pid in the service's pid file `file`. The path is relative to the service's chroot,
/// if it has one.
fn pid_in(name: &str, file: &str) -> Option<i32> {
    let text = fs::read_to_string(option(name, "chroot").unwrap_or_default() + file).ok()?;
    text.split_whitespace().next()?.parse().ok()
}

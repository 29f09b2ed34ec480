//! Finds and starts quorate's own two system services, the daemon and the service runner, under
//! systemd, OpenRC or runit.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use quorate_runner::unit::{self, RUNIT_DIRECTORIES, Unit};
use quorate_system::init::{Init, UNIT_DIRECTORIES};
use quorate_system::procfs::{Snapshot, name_of};
use rustix::fs::{Access, access};

/// The name of the daemon's system service.
pub(super) const DAEMON: &str = "quorate";
/// The name of the service runner's system service.
pub(super) const RUNNER: &str = "quorate-services";

/// One of quorate's own system services, and the init system for which it is installed.
#[derive(Clone, Copy, Debug)]
pub(super) struct InitService {
    pub(super) init: Init,
    name: &'static str,
}

impl InitService {
    /// Finds the service `name` in the running init system. If it is not installed there, tries
    /// runit, which can run alongside another init system.
    pub(super) fn find(name: &'static str) -> Option<Self> {
        match running_init().and_then(|init| Self::installed(init, name)) {
            None if has_runsvdir() => Self::installed(Init::Runit, name),
            found => found,
        }
    }

    /// Returns the service `name` if its files are installed for `init`.
    fn installed(init: Init, name: &'static str) -> Option<Self> {
        let is_installed = match init {
            Init::Systemd => UNIT_DIRECTORIES.iter().any(|it| has(it, &format!("{name}.service"))),
            Init::OpenRc => has("/etc/init.d", name),
            Init::Runit => has("/etc/sv", name),
        };
        is_installed.then_some(Self { init, name })
    }

    /// Returns whether the service starts at boot, or is known to be running.
    pub(super) fn is_in_use(self) -> bool {
        let Self { init, name } = self;
        let is_enabled = match init {
            Init::Systemd => {
                has("/etc/systemd/system/multi-user.target.wants", &format!("{name}.service"))
            }
            Init::OpenRc => has("/etc/runlevels/default", name),
            // runit runs no service that is not linked.
            Init::Runit => return is_linked(name),
        };
        is_enabled || Unit { init, name }.is_stopped() == Ok(false)
    }

    /// Starts the service, and enables it at boot. Does nothing if it is already running and
    /// enabled.
    pub(super) fn enable(self) -> Result<(), String> {
        let name = self.name;
        match self.init {
            // Start the service runner without enabling it. At boot, quorate.service pulls it in
            // with `Wants=`.
            Init::Systemd if name == RUNNER => run(&["systemctl", "start", name]),
            Init::Systemd => run(&["systemctl", "--quiet", "enable", "--now", name]),
            Init::OpenRc => {
                if !has("/etc/runlevels/default", name) {
                    run(&["rc-update", "--quiet", "add", name, "default"])?;
                }
                run(&["rc-service", "--quiet", "--ifstopped", name, "start"])
            }
            Init::Runit => {
                let directory = runit_directory().ok_or("runit has no service directory")?;
                let link = format!("{directory}/{name}");
                if !has(directory, name) {
                    // runsvdir(8) notices the new link within five seconds, and starts the service.
                    return symlink(Path::new("/etc/sv").join(name), &link)
                        .map_err(|error| format!("cannot create {link}: {error}"));
                }

                // `sv` works only after runit has begun to supervise the service and created
                // `supervise/ok`. If that file is still missing, do nothing: runit will soon start
                // the service by itself.
                if has(&link, "supervise/ok") { run(&["sv", "up", &link]) } else { Ok(()) }
            }
        }
    }

    /// Returns where to find the service's log.
    pub(super) fn log(self) -> String {
        log(self.init, self.name)
    }
}

/// Returns where `init` keeps the log of `DAEMON` or `RUNNER`: a path, or the command that shows it.
pub(super) fn log(init: Init, name: &str) -> String {
    match init {
        Init::Systemd => format!("journalctl -u {name}"),
        Init::OpenRc => format!("/var/log/{name}.log"),
        Init::Runit => format!("/var/log/{name}/current"),
    }
}

/// Returns the running init system. runit counts only if a `runsvdir` process exists, because other
/// packages create runit's directories even on machines that do not use it.
pub(super) fn running_init() -> Option<Init> {
    Init::running().filter(|init| *init != Init::Runit || has_runsvdir())
}

fn has_runsvdir() -> bool {
    runit_directory().is_some()
        && Snapshot::take()
            .is_ok_and(|all| all.processes.iter().any(|it| name_of(it.pid) == "runsvdir"))
}

/// Returns the directory in which runit looks for enabled services. If there are several, prefers
/// the one that contains quorate's daemon.
pub(super) fn runit_directory() -> Option<&'static str> {
    let containing = |name| RUNIT_DIRECTORIES.into_iter().find(|directory| has(directory, name));
    // Prefer the directory that contains the daemon's service. Otherwise take the first directory
    // that exists: every existing directory contains `.`.
    containing(DAEMON).or_else(|| containing("."))
}

/// Returns advice for the administrator if runit would not wait for quorate to stop at shutdown.
///
/// On Void Linux, runit's shutdown script (stage 3) runs everything in shutdown.d, including
/// quorate's script. On Debian it runs only rc.shutdown, which the administrator has to edit.
pub(super) fn runit_shutdown_advice() -> Option<&'static str> {
    let shutdown_script = fs::read_to_string("/etc/runit/3").ok()?;
    let rc_shutdown = "/etc/runit/rc.shutdown";
    let stops_quorate = access(rc_shutdown, Access::EXEC_OK).is_ok()
        && fs::read_to_string(rc_shutdown).is_ok_and(|text| text.contains("quorate"));

    (shutdown_script.contains(rc_shutdown) && !stops_quorate).then_some(
        "at a reboot, runit kills all services after 7 s. To stop them in order, make \
         /etc/runit/rc.shutdown executable, and add this line to it: \
         . /etc/runit/shutdown.d/05-quorate.sh",
    )
}

/// Returns whether the service `name` is enabled in runit's service directory.
pub(super) fn is_linked(name: &str) -> bool {
    runit_directory().is_some_and(|directory| has(directory, name))
}

/// Runs the command `argv`, and fails unless it exits successfully.
fn run(argv: &[&str]) -> Result<(), String> {
    if unit::succeeds(argv)? { Ok(()) } else { Err(format!("`{}` failed", argv.join(" "))) }
}

/// Returns whether `directory` contains an entry called `name`.
fn has(directory: &str, name: &str) -> bool {
    Path::new(directory).join(name).exists()
}

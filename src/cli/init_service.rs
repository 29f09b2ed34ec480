//! The shipped services of the daemon and of the service runner, under the init that is running.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use quorate_node::runner::unit::{self, RUNIT_DIRECTORIES};
use quorate_system::init::Init;
use quorate_system::procfs::{Snapshot, name_of};
use rustix::fs::{Access, access};

pub(super) const DAEMON: &str = "quorate";
pub(super) const RUNNER: &str = "quorate-services";

/// Where packages and administrators put units (systemd.unit(5)).
const UNIT_DIRECTORIES: [&str; 4] = [
    "/etc/systemd/system",
    "/usr/local/lib/systemd/system",
    "/usr/lib/systemd/system",
    "/lib/systemd/system",
];

#[derive(Clone, Copy, Debug)]
pub(super) struct InitService {
    pub(super) init: Init,
    name: &'static str,
}

impl InitService {
    /// The service `name` of the running init, or else of a runit that runs beside that init.
    pub(super) fn find(name: &'static str) -> Option<Self> {
        match running_init().and_then(|init| Self::installed(init, name)) {
            None if has_runsvdir() => Self::installed(Init::Runit, name),
            of_init => of_init,
        }
    }

    /// The service `name`, if its files are installed for `init`.
    fn installed(init: Init, name: &'static str) -> Option<Self> {
        let is_installed = match init {
            Init::Systemd => UNIT_DIRECTORIES.iter().any(|it| has(it, &format!("{name}.service"))),
            Init::OpenRc => has("/etc/init.d", name),
            Init::Runit => has("/etc/sv", name),
        };
        is_installed.then_some(Self { init, name })
    }

    /// Starts it now and at every boot, unless that is so already.
    pub(super) fn enable(self) -> Result<(), String> {
        let name = self.name;
        match self.init {
            // quorate.service wants it.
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
                    // runsvdir(8) finds it within five seconds.
                    return symlink(Path::new("/etc/sv").join(name), &link)
                        .map_err(|error| format!("cannot create {link}: {error}"));
                }
                if has(&link, "supervise/ok") { run(&["sv", "up", &link]) } else { Ok(()) }
            }
        }
    }

    /// Where the daemon's log is.
    pub(super) fn log(self) -> &'static str {
        match self.init {
            Init::Systemd => "journalctl -u quorate",
            Init::OpenRc => "/var/log/quorate.log",
            Init::Runit => "/var/log/quorate/current",
        }
    }
}

/// The running init. Other packages bring the directories of runit to machines that do not run it.
pub(super) fn running_init() -> Option<Init> {
    Init::running().filter(|init| *init != Init::Runit || has_runsvdir())
}

fn has_runsvdir() -> bool {
    runit_directory().is_some()
        && Snapshot::take()
            .is_ok_and(|all| all.processes.iter().any(|it| name_of(it.pid) == "runsvdir"))
}

/// The directory in which runit finds its services: the one with the daemon's, if there is one.
pub(super) fn runit_directory() -> Option<&'static str> {
    let with = |name| RUNIT_DIRECTORIES.into_iter().find(|directory| has(directory, name));
    with(DAEMON).or_else(|| with("."))
}

/// What to do if runit would not wait for quorate when the machine shuts down. Void's stage 3 reads
/// all of shutdown.d; Debian's runs only rc.shutdown, which belongs to the administrator.
pub(super) fn runit_shutdown_advice() -> Option<&'static str> {
    let stage = fs::read_to_string("/etc/runit/3").ok()?;
    let own = "/etc/runit/rc.shutdown";
    let is_called = access(own, Access::EXEC_OK).is_ok()
        && fs::read_to_string(own).is_ok_and(|text| text.contains("quorate"));
    (stage.contains(own) && !is_called).then_some(
        "at a reboot, runit kills all services after 7 s. To stop them in order, make \
         /etc/runit/rc.shutdown executable, and add this line to it: \
         . /etc/runit/shutdown.d/05-quorate.sh",
    )
}

/// Whether runit looks after the service `name`.
pub(super) fn is_linked(name: &str) -> bool {
    runit_directory().is_some_and(|directory| has(directory, name))
}

/// Runs a program that has to succeed.
fn run(words: &[&str]) -> Result<(), String> {
    unit::succeeds(words)?.then_some(()).ok_or_else(|| format!("`{}` failed", words.join(" ")))
}

fn has(directory: &str, name: &str) -> bool {
    Path::new(directory).join(name).exists()
}

//! Finds out whether the machine is shutting down.

use std::fs;
use std::time::Duration;

use quorate_supervisor::child_limits::ChildLimits;
use quorate_supervisor::oneshot::{self, OneShot, Output};
use quorate_system::init::Init;
use quorate_system::procfs;
use quorate_wire::environment;

const SYSTEMD_ANSWERS_WITHIN: Duration = Duration::from_secs(2);

/// Returns whether the init system says that the machine is shutting down or rebooting.
pub(super) fn is_shutting_down() -> bool {
    match Init::running() {
        Some(Init::Systemd) => is_systemd_stopping(),
        // OpenRC stores this runlevel before it stops the services, also for a reboot (`main` in
        // src/openrc/rc.c).
        Some(Init::OpenRc) => {
            fs::read_to_string("/run/openrc/softlevel").is_ok_and(|it| it.trim() == "shutdown")
        }
        // Process 1 runs this script to shut the machine down ("Stage 3" in runit(8)).
        Some(Init::Runit) => procfs::children_of(1).is_ok_and(|children| {
            children.into_iter().any(|pid| procfs::command_of(pid).ends_with("/etc/runit/3"))
        }),
        None => false,
    }
}

/// See `is-system-running` in systemctl(1).
fn is_systemd_stopping() -> bool {
    let (ran, _) = oneshot::run(&OneShot {
        words: &["systemctl".into(), "is-system-running".into()],
        environment: &environment::plain().map(|(name, value)| (name.to_owned(), value)),
        stdin: &[],
        timeout: SYSTEMD_ANSWERS_WITHIN,
        output: Output::Kept,
        limits: ChildLimits::current(),
        account: None,
    });
    ran.stdout.trim_ascii() == b"stopping"
}

//! Tests how systemd handles the notifications of a daemon that runs under the shipped unit file.

use std::path::Path;

use super::eventually;
use super::inits::Machine;
use crate::support::command::QUORATE;

const UNIT_DIRECTORY: &str = "/etc/systemd/system";

/// A unit that is ordered after quorate and runs `quorate status`. It succeeds only if the daemon
/// already responds when systemd considers it started.
const AFTER: &str = "[Unit]\nRequires=quorate.service\nAfter=quorate.service\n[Service]\n\
                     Type=oneshot\nRemainAfterExit=yes\nExecStart=/usr/local/bin/quorate status\n";

/// Returns a systemd machine that is set up as one node of three. Its daemon is not started yet.
fn machine() -> Option<Machine> {
    let machine = Machine::alone("systemd")?;
    machine.install("usr/local/bin/quorate", Path::new(QUORATE));

    let init = "quorate init --name alpha --advertise 192.0.2.1:9901 --cluster shop";
    let mut text = machine.must(init);
    for name in ["bravo", "charlie"] {
        let elsewhere = format!("env QUORATE_DIR=/tmp/{name} QUORATE_CONFIG=/tmp/{name}/node.yaml");
        let init = format!("quorate init --name {name} --advertise {name}.example:9901");
        text.push_str(&machine.must(&format!("{elsewhere} {init}")));
    }

    machine.write("etc/quorate/cluster.yaml", &text);
    machine.must("quorate init --from /etc/quorate/cluster.yaml");
    machine.must("quorate init-files systemd --root /");
    Some(machine)
}

/// Sets the timeout of systemd's watchdog for the daemon. Zero disables the watchdog.
fn set_watchdog(machine: &Machine, seconds: u32) {
    let path = format!("{UNIT_DIRECTORY}/quorate.service.d/patience.conf");
    // `Machine::write` takes a path without its leading slash.
    machine.write(&path[1..], &format!("[Service]\nWatchdogSec={seconds}\n"));
}

/// Returns the value of a systemd property of the daemon's unit.
fn unit_property(machine: &Machine, property: &str) -> String {
    machine.must(&format!("systemctl show --value -p {property} quorate")).trim().to_owned()
}

fn await_property(machine: &Machine, property: &str, value: &str) {
    let what = format!("{property} is {value}");
    eventually(&what, || unit_property(machine, property) == value);
}

#[test]
fn systemd_considers_the_daemon_started_or_reloaded_only_after_its_notification() {
    let Some(machine) = machine() else { return };
    set_watchdog(&machine, 0);
    machine.write(&format!("{UNIT_DIRECTORY}/after.service")[1..], AFTER);

    machine.must("systemctl start after");
    machine.must("systemctl is-active quorate after");
    let status = "follower, no master, term 0, no quorum";
    await_property(&machine, "StatusText", status);

    machine.must("systemctl reload quorate");
    await_property(&machine, "ActiveState", "active");

    // A frozen daemon cannot reload its settings, so the unit stays in the state `reload`.
    let pid = unit_property(&machine, "MainPID");
    machine.must(&format!("kill -STOP {pid}"));
    machine.must("systemctl reload --no-block quorate");
    eventually("the reload command has exited, and systemd waits for the daemon", || {
        unit_property(&machine, "SubState") == "reload"
            && unit_property(&machine, "ControlPID") == "0"
    });
    machine.must(&format!("kill -CONT {pid}"));
    await_property(&machine, "ActiveState", "active");

    // If node.yaml is invalid, the reload fails before the daemon is signalled. The daemon keeps
    // running.
    machine.write("etc/quorate/node.yaml", "nonsense: 1\n");
    assert_ne!(machine.run("systemctl reload quorate").code, 0);
    await_property(&machine, "ActiveState", "active");
    assert_eq!(unit_property(&machine, "MainPID"), pid);
}

/// F34
#[test]
fn the_systemd_watchdog_restarts_a_frozen_daemon() {
    let Some(machine) = machine() else { return };
    set_watchdog(&machine, 2);
    machine.must("systemctl start quorate");

    let pid = unit_property(&machine, "MainPID");
    machine.must(&format!("kill -STOP {pid}"));
    // systemd reports the process id 0 while no daemon runs.
    eventually("a new daemon runs", || {
        !["0", &pid].contains(&unit_property(&machine, "MainPID").as_str())
    });
    await_property(&machine, "ActiveState", "active");
    machine.must("quorate status");

    machine.must("systemctl stop quorate");
    assert_eq!(unit_property(&machine, "Result"), "success");
    assert_ne!(machine.run("quorate status").code, 0);
}

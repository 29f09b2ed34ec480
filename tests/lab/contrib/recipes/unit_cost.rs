//! Tests the side effects of managing a unit under a real init system: the processes that quorate
//! starts to watch the unit, and the OOM score that the unit inherits.

use super::eventually;
use super::inits::{INITS, Machine};
use crate::support::skipping::{NO_OOM_SCORE, skip};

/// Shell code for a service that starts no further process once it is running. The trailing `:`
/// keeps the shell from replacing itself with `sleep`.
const QUIET: &str = "sleep 100000; :";
/// A script that prints how many processes the machine starts within 18 s. That is longer than the
/// interval of the repeated examination of a unit.
///
/// Process ids are assigned sequentially, so the script takes the difference between a new id at
/// the end and one at the start. It subtracts 2 for the processes that it starts itself.
const COUNT_PROCESSES: &str = "#!/bin/sh\nfirst=$(sh -c 'echo $$')\nsleep 18\n\
                               echo $(($(sh -c 'echo $$') - first - 2))\n";

/// Returns a single-node cluster whose service `shop` runs the unit `app`. `define` must create
/// that unit.
pub(super) fn machine_with_unit(
    init: &'static str,
    define: impl FnOnce(&Machine),
) -> Option<Machine> {
    let machine = Machine::alone(init)?;
    machine.must("ip link set lo up");
    machine.must(&format!("quorate init-files {init} --root /"));
    define(&machine);

    machine.must("quorate init --name alpha --advertise 127.0.0.1:9901 --cluster shop --start");
    machine.must("quorate service add shop run.unit=app");
    await_running(&machine);
    Some(machine)
}

pub(super) fn await_running(machine: &Machine) {
    eventually("the unit runs", || {
        machine.count("app") == 1
            && machine.run("quorate status").stdout.contains("shop running on alpha")
    });
}

/// Waits for a period of 18 s in which the machine starts no process. The script `COUNT_PROCESSES`
/// measures one such period per attempt.
pub(super) fn await_quiet(machine: &Machine) {
    // The repeated examination runs `systemctl` every 15 s. A check every 30 s takes two processes.
    let allowed = if machine.init == "systemd" { 4 } else { 0 };
    eventually("no process is started", || count_processes(machine) <= allowed);
}

fn count_processes(machine: &Machine) -> u32 {
    machine.write("count", COUNT_PROCESSES);
    machine.must("/count").trim().parse().unwrap()
}

/// No file or process shows that the watchdog of a unit has expired.
#[test]
fn systemd_is_still_queried_about_a_unit_with_a_watchdog() {
    let Some(machine) = machine_with_unit("systemd", |it| it.define("app", QUIET)) else { return };
    await_quiet(&machine);

    machine.write("etc/systemd/system/app.service.d/watchdog.conf", "[Service]\nWatchdogSec=1h\n");
    machine.must("systemctl daemon-reload");
    machine.order("restart", "app");
    eventually("the unit is checked repeatedly", || count_processes(&machine) >= 14);
}

#[test]
fn watching_a_running_unit_starts_no_process_and_still_detects_its_exit() {
    for init in INITS {
        let Some(machine) = machine_with_unit(init, |it| it.define("app", QUIET)) else { return };
        await_quiet(&machine);

        // Bring the unit down in a way that the init system does not repair, so that quorate has
        // to. Under OpenRC a kill suffices, because OpenRC does not notice a crash. The others
        // would restart a killed unit, so there the unit is stopped instead.
        if init == "openrc" {
            machine.kill("^/usr/local/bin/app");
        } else {
            machine.order("stop", "app");
        }
        await_running(&machine);
    }
}

#[test]
fn a_custom_status_function_is_polled_although_no_openrc_state_file_changes() {
    /// Shell code that overrides OpenRC's `status` function for the unit `app`. Each call appends
    /// one byte to /run/asked. While /run/sick exists, the function returns 32, which means
    /// "crashed". Starting the unit removes /run/sick.
    const FUNCTIONS: &str = r#"if [ "$RC_SVCNAME" = app ]; then
        status() { echo >>/run/asked; [ ! -e /run/sick ] || return 32; default_status; }
        start_pre() { rm -f /run/sick; }
    fi"#;

    // `FUNCTIONS` defines a custom `status` function. OpenRC accepts that in the unit's init script
    // and in its global configuration, so test both.
    for file in ["etc/init.d/app", "etc/rc.conf"] {
        let define = |machine: &Machine| {
            machine.define("app", QUIET);
            let code = std::fs::read_to_string(machine.file(file)).unwrap();
            machine.write(file, &format!("{code}\n{FUNCTIONS}\n"));
        };
        let Some(machine) = machine_with_unit("openrc", define) else { return };

        let status_calls = || std::fs::metadata(machine.file("run/asked")).unwrap().len();
        let earlier = status_calls();
        eventually("the status function is called repeatedly", || status_calls() >= earlier + 4);

        machine.write("run/sick", "");
        eventually("the unit is restarted", || !machine.file("run/sick").exists());
        await_running(&machine);
    }
}

#[test]
fn the_oom_killer_takes_the_daemon_and_the_runner_last_and_their_unit_as_usual() {
    let Some(machine) = machine_with_unit("openrc", |it| it.define("app", QUIET)) else { return };

    // Skip the test if this host does not allow lowering an OOM score.
    machine.write("lower", "#!/bin/sh\necho -900 >/proc/self/oom_score_adj\n");
    if machine.run("/lower").code != 0 {
        return skip(NO_OOM_SCORE);
    }

    let score_in = |pid_file: &str| {
        let pid = machine.must(&format!("cat {pid_file}"));
        machine.must(&format!("cat /proc/{}/oom_score_adj", pid.trim()))
    };
    assert_eq!(score_in("/run/openrc/options/quorate/child_pid"), "-900\n");
    assert_eq!(score_in("/run/openrc/options/quorate-services/child_pid"), "-900\n");
    assert_eq!(score_in("/run/app.pid"), "0\n");
}

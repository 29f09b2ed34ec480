//! What a unit costs and inherits under real inits, while nothing happens and when it changes.

use super::eventually;
use super::inits::Machine;
use crate::support::skipping::{NO_OOM_SCORE, skip};

/// A program that starts no process once it runs.
const QUIET: &str = "sleep 100000; :";
/// Prints how many processes the machine starts within 18 s, beside the two of this script. That is
/// longer than the interval of every examination.
const COUNT_PROCESSES: &str = "#!/bin/sh\nfirst=$(sh -c 'echo $$')\nsleep 18\n\
                               echo $(($(sh -c 'echo $$') - first - 2))\n";

/// A machine that is a cluster by itself, and whose service `shop` runs the unit `app`.
fn machine_with_unit(init: &'static str, define: impl FnOnce(&Machine)) -> Option<Machine> {
    let machine = Machine::alone(init)?;
    machine.must("ip link set lo up");
    machine.must(&format!("quorate init-files {init} --root /"));
    define(&machine);
    machine.must("quorate init --name alpha --advertise 127.0.0.1:9901 --cluster shop --start");
    machine.must("quorate service add shop run.unit=app");
    await_running(&machine);
    Some(machine)
}

fn await_running(machine: &Machine) {
    eventually("the unit runs", || {
        machine.count("app") == 1
            && machine.run("quorate status").stdout.contains("shop running on alpha")
    });
}

fn await_quiet(machine: &Machine) {
    machine.write("count", COUNT_PROCESSES);
    eventually("no process is started", || machine.must("/count").trim() == "0");
}

#[test]
fn a_running_unit_costs_no_process_and_its_end_is_still_noticed() {
    for init in ["openrc", "runit"] {
        let Some(machine) = machine_with_unit(init, |it| it.define("app", QUIET)) else { return };
        await_quiet(&machine);

        // OpenRC has not noticed a crash, and runit would repair one by itself.
        if init == "openrc" {
            machine.kill("^/usr/local/bin/app");
        } else {
            machine.order("stop", "app");
        }
        await_running(&machine);
    }
}

#[test]
fn the_own_status_function_of_a_unit_is_asked_although_no_file_of_openrc_changes() {
    const FUNCTIONS: &str = r#"if [ "$RC_SVCNAME" = app ]; then
        status() { echo >>/run/asked; [ ! -e /run/sick ] || return 32; default_status; }
        start_pre() { rm -f /run/sick; }
    fi"#;

    for file in ["etc/init.d/app", "etc/rc.conf"] {
        let define = |machine: &Machine| {
            machine.define("app", QUIET);
            let code = std::fs::read_to_string(machine.file(file)).unwrap();
            machine.write(file, &format!("{code}\n{FUNCTIONS}\n"));
        };
        let Some(machine) = machine_with_unit("openrc", define) else { return };
        let questions = || std::fs::metadata(machine.file("run/asked")).unwrap().len();
        let earlier = questions();
        eventually("the unit is asked again and again", || questions() >= earlier + 4);

        machine.write("run/sick", "");
        eventually("the unit is restarted", || !machine.file("run/sick").exists());
        await_running(&machine);
    }
}

#[test]
fn the_oom_killer_takes_the_daemon_and_the_runner_last_and_their_unit_as_usual() {
    let Some(machine) = machine_with_unit("openrc", |it| it.define("app", QUIET)) else { return };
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

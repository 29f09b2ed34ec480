//! Tests units whose program runs under `su`, in a session of its own and without the environment
//! of the unit. The init systems are runit, and OpenRC without control groups.

use std::fs::{self, File};
use std::path::Path;

use super::eventually;
use super::inits::{Machine, WILLING};
use super::unit_cost::{await_running, machine_with_unit};
use crate::support::command::Running;
use crate::support::load::side_by_side;

const WITHOUT_GROUPS: [&str; 2] = ["openrc", "runit"];

/// The unit's process. The shell between `su` and the program does not pass signals on.
const LAUNCH: &str = "#!/bin/sh\nexec env -i /bin/su nobody -s /bin/sh \
                      -c 'cd /; /usr/local/bin/app /app; exit'\n";
/// A program that appends a line to /tmp/asked at each SIGTERM. It then exits, unless
/// /run/stubborn exists.
const APP: &str = "trap 'echo >>/tmp/asked; [ -e /run/stubborn ] || exit' TERM\n\
                   touch /tmp/ready; while :; do sleep 0.1; done\n";

fn define_under_su(machine: &Machine) {
    machine.write("launch", LAUNCH);
    machine.write("app", APP);
    machine.define("app", WILLING);
    if machine.init == "runit" {
        machine.write("etc/sv/app/run", LAUNCH);
    } else {
        machine.must("umount /sys/fs/cgroup");
        machine.define_for_openrc("app", "supervisor=supervise-daemon\ncommand=/launch");
    }
}

/// Returns a machine on which the `service` hook has started the unit.
fn machine_with_hook(init: &'static str) -> Option<Machine> {
    let machine = Machine::alone(init)?;
    define_under_su(&machine);
    run_hook(&machine, "app master");
    await_ready(&machine);
    Some(machine)
}

fn run_hook(machine: &Machine, words: &str) {
    let outcome = machine.hook(words);
    assert_eq!(outcome.code, 0, "{}: {words}: {}", machine.init, outcome.stderr);
}

/// Kills the daemon. Without its settings, it does not come back.
fn lose_daemon(machine: &Machine) {
    machine.must("rm /etc/quorate/node.yaml");
    machine.kill("^[a-z/]*quorate.serve");
}

fn await_ready(machine: &Machine) {
    eventually("the program is ready", || machine.file("tmp/ready").exists());
}

/// Waits until quorate has recorded the program, and returns its process id.
fn await_recorded(machine: &Machine) -> String {
    await_ready(machine);
    let pid = machine.must("pgrep -o -f ^/usr/local/bin/app").trim().to_owned();
    eventually("the program is recorded", || {
        machine.run("ls /run/quorate-units/app").stdout.contains(&format!("_{pid}_"))
    });
    pid
}

/// R320
#[test]
fn a_program_under_su_gets_sigterm_once_and_is_killed_if_it_stays() {
    side_by_side(WITHOUT_GROUPS, |init| {
        let Some(machine) = machine_with_hook(init) else { return };
        run_hook(&machine, "app within 60000 backup");
        assert_eq!(machine.count("app"), 0, "{init}");
        assert_eq!(machine.must("cat /tmp/asked"), "\n", "{init}");

        machine.write("run/stubborn", "");
        run_hook(&machine, "app master");
        assert_eq!(machine.count_started("app"), 1, "{init}");
        // On a busy machine, OpenRC may need a second attempt to notice the kill.
        eventually("the unit is killed", || machine.hook("app within 0 backup").code == 0);
        assert_eq!(machine.count("app"), 0, "{init}");
    });
}

#[test]
fn a_stop_that_is_interrupted_and_repeated_ends_the_program_under_su() {
    side_by_side(WITHOUT_GROUPS, |init| {
        let Some(machine) = machine_with_hook(init) else { return };
        machine.write("run/stubborn", "");
        let line = "/etc/quorate/hooks/service app within 600000 backup".split(' ');
        let log = File::create(machine.file("run/said")).unwrap();
        let _stop = Running::start(&machine.prefix, line, log);
        eventually("the program gets SIGTERM", || machine.file("tmp/asked").exists());
        machine.kill("service-step.unit.app");

        run_hook(&machine, "app backup");
        assert_eq!(machine.count("app"), 0, "{init}");
    });
}

#[test]
fn a_program_that_a_stop_by_hand_has_left_is_ended_before_the_next_start() {
    side_by_side(WITHOUT_GROUPS, |init| {
        let Some(machine) = machine_with_unit(init, define_under_su) else { return };
        let old = await_recorded(&machine);

        machine.order("stop", "app");
        eventually("the old program ends", || !machine.file("proc").join(&old).exists());
        await_running(&machine);
    });
}

#[test]
fn a_program_whose_su_has_crashed_is_ended_with_its_successor_when_the_daemon_is_lost() {
    side_by_side(WITHOUT_GROUPS, |init| {
        let Some(machine) = machine_with_unit(init, define_under_su) else { return };
        await_recorded(&machine);
        machine.kill("^/bin/su.nobody");
        eventually("the init system starts a second copy", || machine.count("app") == 2);

        lose_daemon(&machine);
        eventually(&format!("{init} runs no copy"), || machine.count("app") == 0);
    });
}

#[test]
fn a_program_under_su_that_is_started_by_hand_without_a_lease_is_ended() {
    side_by_side(WITHOUT_GROUPS, |init| {
        let Some(machine) = machine_with_unit(init, define_under_su) else { return };
        lose_daemon(&machine);
        eventually("the unit stops", || machine.count("app") == 0);

        // The runner may stop the unit before the program is ready.
        fs::remove_file(machine.file("tmp/ready")).ok();
        eventually("the program has run", || {
            machine.run(if init == "runit" { "sv up app" } else { "rc-service app start" });
            machine.file("tmp/ready").exists()
        });
        eventually(&format!("{init} runs no copy"), || machine.count("app") == 0);
    });
}

#[test]
fn the_hook_ends_a_program_that_runit_has_left_before_it_starts_the_unit() {
    let Some(machine) = machine_with_hook("runit") else { return };
    run_hook(&machine, "app check");
    let old = await_recorded(&machine);
    machine.order("stop", "app");

    run_hook(&machine, "app master");
    eventually("the old program ends", || !machine.file("proc").join(&old).exists());
    assert_eq!(machine.count_started("app"), 1);
}

#[test]
fn a_stop_spares_another_service_and_the_login_session_that_has_started_the_unit() {
    side_by_side(WITHOUT_GROUPS, |init| {
        let Some(machine) = Machine::alone(init) else { return };
        define_under_su(&machine);
        machine.install("usr/local/bin/stranger", Path::new("/bin/sleep"));
        let stranger = "env -i /bin/su nobody -s /bin/sh -c \"/usr/local/bin/stranger 1000; exit\"";
        machine.write("stranger", &format!("exec {stranger}\n"));
        machine.define("other", ". /stranger");
        if init == "openrc" {
            machine.write("etc/conf.d/app", "rc_need=other\n");
            machine.must("rc-update -u");
        }

        let hook = "/etc/quorate/hooks/service";
        let starts = format!("{hook} other master; {hook} app master; {hook} other check");
        let login = format!("{starts}; sh /stranger & /usr/local/bin/stranger 1000; exit\n");
        machine.write("login", &login);
        let log = File::create(machine.file("run/said")).unwrap();
        let _login = Running::start(&machine.prefix, ["setsid", "-w", "sh", "/login"], log);
        await_ready(&machine);
        eventually("the strangers run", || machine.count("stranger") == 3);
        let strangers = machine.must("pgrep -f stranger|/login");

        run_hook(&machine, "app within 60000 backup");
        assert_eq!(machine.count("app"), 0, "{init}");
        assert_eq!(machine.must("pgrep -f stranger|/login"), strangers, "{init}");
    });
}

#[test]
fn a_stranger_that_has_got_a_recorded_process_id_is_left_alone() {
    let Some(machine) = machine_with_hook("runit") else { return };
    machine.install("usr/local/bin/stranger", Path::new("/bin/sleep"));
    // The stranger's session has lost its leader, like that of a daemon.
    machine.write("daemon", "setsid sh -c '/usr/local/bin/stranger 1000 &' >/dev/null 2>&1");
    machine.must("sh /daemon");
    assert_eq!(machine.count_started("stranger"), 1);

    let boot = machine.must("cat /proc/sys/kernel/random/boot_id");
    for pid in machine.must("ps -o pid=,sid= -C stranger").split_whitespace() {
        machine.write(&format!("run/quorate-units/app/{}_{pid}_1", boot.trim()), "");
    }

    run_hook(&machine, "app within 60000 backup");
    assert_eq!((machine.count("app"), machine.count("stranger")), (0, 1));
}

//! Tests units that an operator or a package restarts through a real init system.

use std::fs::{self, File};

use quorate_protocol::runner::definition::PLANNED_EXIT_AFTER;

use super::eventually;
use super::inits::{INITS, Machine};
use super::unit_cost::{await_quiet, await_running, machine_with_unit};
use super::unit_logs::start_journal;
use crate::lab::support::network::require;
use crate::support::command::Running;
use crate::support::load::side_by_side;

/// A server that answers while /run/up exists. Its start waits while /run/slow-start exists, and
/// its stop while /run/slow-stop exists.
const APP: &str = "pass() { while [ -e /run/slow-$1 ]; do sleep 0.1; done; echo $1 >>/run/done; }\n\
                   trap 'rm -f /run/up; pass stop; exit 0' TERM\n\
                   pass start; touch /run/up\n\
                   while :; do sleep 0.1; done\n";
/// What OpenRC and systemd run before they start the server.
const PREPARE: &str = "#!/bin/sh\nwhile [ -e /run/slow-prepare ]; do sleep 0.1; done\n";
/// The check of the server. It appends a byte to /run/refused for each failure.
const PROBE: &str = "#!/bin/sh\n[ -e /run/up ] || ! echo >>/run/refused\n";
/// Shows the entries as journald stores them when it receives the report of an exit before systemd
/// has recorded the time of that exit.
const QUICK_JOURNAL: &str = r#"#!/bin/sh
exited=$(systemctl show --value --property=ActiveExitTimestampMonotonic app)
/bin/journalctl "$@" | sed "/^__MONOTONIC_TIMESTAMP=/s/=.*/=$((exited - 30))/"
"#;

fn machine_with_server(init: &'static str) -> Option<Machine> {
    let machine = machine_with_unit(init, |machine| {
        machine.write("app", APP);
        machine.write("probe", PROBE);
        machine.define("app", ". /app");
        machine.write("prepare", PREPARE);
        machine.write("etc/conf.d/app", "start_pre() { /prepare; }\n");
        machine.write(
            "etc/systemd/system/app.service.d/pre.conf",
            "[Service]\nExecStartPre=/prepare\n",
        );
    })?;
    machine.must(
        "quorate service set shop check.command=/probe check.every=200ms \
         check.timeout=20s grace=10m",
    );
    await_running(&machine);
    Some(machine)
}

/// Gives `order` to the init system, and waits until quorate shows that the unit is stopping.
fn begin_slow(machine: &Machine, order: &str) -> Running {
    machine.write("run/slow-stop", "");
    let line = match machine.init {
        "openrc" => ["rc-service", "app", order],
        "runit" => ["sv", order, "app"],
        _ => ["systemctl", order, "app"],
    };

    let running =
        Running::start(&machine.prefix, line, File::create(machine.file("run/said")).unwrap());
    eventually("the service is stopping", || {
        machine.run("quorate service list").stdout.contains("stopping")
    });
    running
}

/// Begins `rc-service app restart`, and holds it between its stop and its start until strace is
/// killed. The command's second symbolic link is the one for the state `starting`.
fn stall_between_halves(machine: &Machine) -> Running {
    let line = "strace -o /dev/null -e trace=?symlink,symlinkat \
                -e inject=?symlink,symlinkat:delay_enter=1000s:when=2 rc-service app restart";
    let log = File::create(machine.file("run/said")).unwrap();
    let running = Running::start(&machine.prefix, line.split_whitespace(), log);
    eventually("the stop has finished", || machine.run("rc-service app status").code == 3);
    running
}

/// Lets `count` more probes fail, and then ends the slow `phase`.
fn finish_after_probes(machine: &Machine, phase: &str, count: u64) {
    machine.write("run/refused", "");
    eventually("the probes fail", || {
        fs::metadata(machine.file("run/refused")).unwrap().len() >= count
    });
    fs::remove_file(machine.file(&format!("run/slow-{phase}"))).unwrap();
}

fn assert_restarted_without_failure(machine: &Machine) {
    eventually("the server answers", || machine.file("run/up").exists());
    await_running(machine);
    let events = machine.must("quorate events");
    assert!(!events.contains("has failed"), "{}: {events}", machine.init);
    assert_eq!(machine.must("cat /run/done"), "start\nstop\nstart\n", "{}", machine.init);
}

fn await_event(machine: &Machine, text: &str) {
    eventually(text, || machine.must("quorate events").contains(text));
}

/// R296
#[test]
fn a_slow_restart_is_no_failure_although_the_check_fails_meanwhile() {
    side_by_side(INITS, |init| {
        let Some(machine) = machine_with_server(init) else { return };
        machine.write("run/slow-start", "");
        machine.write("run/slow-prepare", "");
        let _restart = begin_slow(&machine, "restart");

        finish_after_probes(&machine, "stop", 30);
        finish_after_probes(&machine, "prepare", 30);
        finish_after_probes(&machine, "start", 20);
        assert_restarted_without_failure(&machine);
    });
}

/// R296
#[test]
fn a_restart_between_two_checks_of_the_unit_gives_the_probes_their_grace() {
    side_by_side(["openrc", "systemd"], |init| {
        let Some(machine) = machine_with_server(init) else { return };
        machine.must("quorate service set shop check.fails=10");
        // This command returns when the service has been running for a while.
        machine.must("quorate service start shop");

        machine.write("run/slow-start", "");
        machine.order("restart", "app");
        finish_after_probes(&machine, "start", 30);
        assert_restarted_without_failure(&machine);
    });
}

/// R296
#[test]
fn the_gap_between_the_halves_of_a_restart_by_openrc_is_no_failure() {
    let Some(()) = require(&["strace"]) else { return };
    let Some(machine) = machine_with_server("openrc") else { return };
    machine.write("run/slow-start", "");
    let _restart = stall_between_halves(&machine);
    finish_after_probes(&machine, "start", 40);

    machine.kill("^strace");
    assert_restarted_without_failure(&machine);
}

/// R296
#[test]
fn a_restart_by_openrc_that_hangs_between_its_halves_fails_after_the_timeout() {
    let Some(()) = require(&["strace"]) else { return };
    let Some(machine) = machine_with_server("openrc") else { return };
    machine.must("quorate service set shop run.timeout=15s");
    machine.must("quorate service restart shop");

    let _restart = stall_between_halves(&machine);
    await_event(&machine, "did not start within 15s");
}

/// R296
#[test]
fn a_unit_that_is_stopped_by_hand_finishes_its_work_and_then_has_failed() {
    side_by_side(INITS, |init| {
        let Some(machine) = machine_with_server(init) else { return };
        let _stop = begin_slow(&machine, "stop");
        finish_after_probes(&machine, "stop", 10);

        await_event(&machine, "has failed");
        await_running(&machine);
        assert_eq!(machine.must("cat /run/done"), "start\nstop\nstart\n", "{init}");
    });
}

/// R296
#[test]
fn a_restart_that_outlasts_the_stop_time_is_forced() {
    side_by_side(INITS, |init| {
        let Some(machine) = machine_with_server(init) else { return };
        machine.must("quorate service set shop stop=8s");
        machine.must("quorate service restart shop");
        let _restart = begin_slow(&machine, "restart");

        await_event(&machine, "did not stop within 8s, and is stopped by force");
        await_running(&machine);
    });
}

/// R296
#[test]
fn a_hanging_stop_that_leaves_no_trace_is_forced_without_a_check() {
    let Some(machine) = machine_with_unit("systemd", |machine| {
        machine.define("app", r#"trap "" TERM; sleep 1000; :"#);
        let patient = "[Service]\nTimeoutStopSec=1h\n";
        machine.write("etc/systemd/system/app.service.d/patient.conf", patient);
    }) else {
        return;
    };
    await_quiet(&machine);
    machine.must("quorate service set shop stop=8s");

    machine.must("systemctl stop --no-block app");
    await_event(&machine, "did not stop within 8s, and is stopped by force");
    await_running(&machine);
}

/// R296
#[test]
fn the_loss_of_the_daemon_ends_a_restart_in_either_phase() {
    let in_stop = INITS.map(|init| (init, "stop"));
    side_by_side(
        in_stop.into_iter().chain([("openrc", "prepare"), ("systemd", "prepare")]),
        |(init, phase)| {
            let Some(machine) = machine_with_server(init) else { return };
            let is_running = |pattern: &str| machine.run(&format!("pgrep -f {pattern}")).code == 0;
            machine.write("run/slow-prepare", "");
            let _restart = begin_slow(&machine, "restart");
            if phase == "prepare" {
                finish_after_probes(&machine, "stop", 1);
                eventually("the start has begun", || is_running("sh./prepare"));
            }

            // Without its settings, the daemon does not come back.
            machine.must("rm /etc/quorate/node.yaml");
            machine.kill("^[a-z/]*quorate.serve");
            eventually(&format!("{init} runs nothing after {phase}"), || {
                machine.count("app") == 0 && !is_running("sh./prepare")
            });
        },
    );
}

/// R296
#[test]
fn a_crashed_unit_gets_no_time_for_its_slow_cleanup() {
    let Some(machine) = machine_with_unit("systemd", |machine| {
        machine.define("app", "sleep 1000; :");
        let slow = "[Service]\nExecStopPost=/bin/sleep 1000\nTimeoutStopSec=1000\n";
        machine.write("etc/systemd/system/app.service.d/slow.conf", slow);
    }) else {
        return;
    };
    await_quiet(&machine);

    machine.kill("^/usr/local/bin/app");
    await_event(&machine, "it was not running (changing)");
}

/// R296
#[test]
fn the_crash_of_a_part_is_noticed_while_another_part_restarts() {
    let Some(machine) = machine_with_server("systemd") else { return };
    machine.write("etc/systemd/system/part.service", "[Service]\nExecStart=/bin/sleep 1000\n");
    machine.write("etc/systemd/system/both.target", "[Unit]\nWants=app.service part.service\n");
    let patient = "[Service]\nTimeoutStopSec=1h\n";
    machine.write("etc/systemd/system/app.service.d/patient.conf", patient);
    machine.must("systemctl daemon-reload");
    machine.must("quorate service set shop run.unit=both.target stop=1h");
    machine.must("quorate service start shop");
    let _restart = begin_slow(&machine, "restart");

    machine.must("systemctl kill --signal=KILL part");
    await_event(&machine, "its part part.service was not running");
}

/// R295
#[test]
fn a_slow_automatic_restart_is_a_failure_only_after_a_crash() {
    side_by_side(
        [("TERM", false), ("TERM", true), ("KILL", false)],
        |(signal, is_journal_quick)| {
            let Some(machine) = machine_with_server("systemd") else { return };
            start_journal(&machine);
            if is_journal_quick {
                machine.write("usr/local/bin/journalctl", QUICK_JOURNAL);
            }
            let pid = machine.must("systemctl show --value --property=MainPID app");
            eventually("the server has run long enough", || {
                let age = machine.must(&format!("ps -o etimes= -p {}", pid.trim()));
                age.trim().parse::<u64>().unwrap() > PLANNED_EXIT_AFTER.as_secs()
            });

            machine.write("run/slow-prepare", "");
            machine.must(&format!("kill -{signal} {}", pid.trim()));
            if signal == "KILL" {
                await_event(&machine, "it was not running (changing)");
            } else {
                finish_after_probes(&machine, "prepare", 40);
                assert_restarted_without_failure(&machine);
            }
        },
    );
}

/// R295, R300
#[test]
fn a_unit_that_keeps_exiting_is_a_warning_unless_it_recycles() {
    side_by_side([(false, 11), (true, 5)], |(recycles, seconds)| {
        let define = |machine: &Machine| {
            machine.write("app", &format!("echo >>/run/starts; sleep {seconds}; exit 0"));
            machine.define("app", ". /app");
            let restart = "[Service]\nRestart=always\nRestartSec=5\n";
            machine.write("etc/systemd/system/app.service.d/restart.conf", restart);
        };
        let Some(machine) = machine_with_unit("systemd", define) else { return };
        machine.must(&format!("quorate service set shop run.recycles={recycles}"));
        machine.must("quorate service stop shop");
        machine.write("run/starts", "");
        let failures = || machine.must("quorate events").matches("has failed").count();
        let earlier_failures = failures();
        machine.run("quorate service start shop");

        for count in 1..=7 {
            eventually("the program starts again", || {
                fs::metadata(machine.file("run/starts")).unwrap().len() >= count
            });
        }
        let status = machine.run("quorate status --json").stdout;
        assert_eq!(status.contains("service-keeps-exiting"), !recycles, "{status}");
        assert_eq!(failures(), earlier_failures);
    });
}

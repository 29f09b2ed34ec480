//! Tests units whose program a real init system starts again after each exit.

use std::fs;

use super::eventually;
use super::inits::{INITS, Machine, command};
use super::unit_cost::{await_running, machine_with_unit};
use crate::support::load::side_by_side;

/// A program that appends a byte to /run/starts, one to /run/reloads at each SIGHUP, and one to
/// /run/ticks every 3 s. If /run/exit exists at a tick, it exits with the code in that file.
const APP: &str = "trap 'echo >>/run/reloads' HUP; echo >>/run/starts\n\
                   while :; do sleep 3 & wait $! || continue; echo >>/run/ticks\n\
                   [ ! -e /run/exit ] || exit $(cat /run/exit); done\n";
const RELOAD: &str = "extra_started_commands=reload\n\
                      reload() { supervise-daemon $RC_SVCNAME --signal HUP; }";
const KEEPS_CRASHING: &str = "has failed: unit app: it exited 4 times in a row";

/// Returns a machine whose init system respawns `APP` without limit. OpenRC waits for `delay_s` first.
fn machine_that_respawns(init: &'static str, delay_s: u32) -> Option<Machine> {
    machine_with_unit(init, |machine| {
        machine.write("app", APP);
        machine.define("app", ". /app");
        if init == "openrc" {
            // OpenRC 0.45 rejects a delay of 0, which is its default.
            let delay =
                if delay_s == 0 { String::new() } else { format!("respawn_delay={delay_s}") };
            let settings = format!("supervisor=supervise-daemon respawn_max=0 {delay}");
            let command = command("app", ". /app");
            machine.define_for_openrc("app", &format!("{settings}\n{command}\n{RELOAD}"));
        }
    })
}

/// Runs `action`, and waits until the program has written `count` more bytes to /run/`file`.
fn await_more(machine: &Machine, file: &str, count: u64, action: impl FnOnce()) {
    let length = || fs::metadata(machine.file(&format!("run/{file}"))).map_or(0, |it| it.len());
    let before = length();
    action();
    for seen in before + 1..=before + count {
        eventually(&format!("{} has {seen} {file}", machine.init), || length() >= seen);
    }
}

fn assert_no_failure(machine: &Machine) {
    let events = machine.must("quorate events");
    assert!(!events.contains("has failed"), "{}: {events}", machine.init);
}

/// R313
#[test]
fn a_unit_that_keeps_crashing_has_failed_and_runs_again_after_its_repair() {
    side_by_side(INITS, |init| {
        let Some(machine) = machine_that_respawns(init, 0) else { return };
        machine.write("run/exit", "1");
        eventually(&format!("the unit has failed under {init}"), || {
            machine.must("quorate events").contains(KEEPS_CRASHING)
        });

        fs::remove_file(machine.file("run/exit")).unwrap();
        await_running(&machine);
    });
}

/// R313
#[test]
fn a_unit_that_waits_long_for_its_respawn_has_failed() {
    let Some(machine) = machine_that_respawns("openrc", 600) else { return };
    machine.write("run/exit", "1");
    eventually("the unit has failed", || {
        machine.must("quorate events").contains("it was not running (changing)")
    });
}

/// R313
#[test]
fn a_unit_that_recycles_has_not_failed() {
    side_by_side([("openrc", 0), ("openrc", 5), ("runit", 0)], |(init, delay_s)| {
        let Some(machine) = machine_that_respawns(init, delay_s) else { return };
        await_more(&machine, "starts", 1, || {
            machine.must("quorate service set shop run.recycles=true");
        });

        await_more(&machine, "starts", 7, || machine.write("run/exit", "0"));
        assert_no_failure(&machine);
    });
}

/// R313
#[test]
fn restarts_and_reloads_by_the_init_system_are_no_crashes() {
    // Only OpenRC shows that a quick restart was requested.
    side_by_side([("openrc", 5), ("runit", 1)], |(init, restarts)| {
        let Some(machine) = machine_that_respawns(init, 0) else { return };
        // A tick takes longer than the pause between two checks of the unit.
        let await_checks = || await_more(&machine, "ticks", 1, || ());
        await_checks();

        for round in 0..5 {
            if round < restarts {
                await_more(&machine, "starts", 1, || drop(machine.order("restart", "app")));
            }
            await_more(&machine, "reloads", 1, || drop(machine.order("reload", "app")));
            await_checks();
        }
        assert_no_failure(&machine);
    });
}

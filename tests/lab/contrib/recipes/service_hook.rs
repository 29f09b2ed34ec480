//! Tests the hook `service` against fakes of `systemctl`, `sv` and `rc-service` that record their
//! arguments.
//!
//! Files in the bench's directory control the fakes:
//!
//! | file | meaning |
//! |---|---|
//! | `state` | the current state of the service |
//! | `starts` | the state that the service has after a start |
//! | `stubborn` | if it exists, a stop has no effect |
//! | `immortal` | if it exists, a kill has no effect |
//!
//! The hook's own arguments are `SERVICE [within MILLISECONDS] [by INIT]`. The daemon appends the
//! event, the node's role and the cluster's name.

use std::fs;

use super::Bench;
use crate::lab::support::network::Holder;
use crate::support::command::must;

const SYSTEMCTL: &str = r#"
case $* in
show*) echo "ActiveState=$(cat state)" ;;
start*) cat starts > state ;;
*stop*) [ -e stubborn ] || echo inactive > state ;;
kill*) [ -e immortal ] || echo failed > state ;;
esac"#;

const SV: &str = r#"
case $1,$(cat state) in
status,active) echo "run: shop: (pid 7) 2s" ;;
status,inactive) echo "down: shop: 1s, normally up" ;;
status,failed) echo "down: shop: 1s, normally up, want up" ;;
status,*) echo "fail: shop: unable to change to service directory: file does not exist"; exit 1 ;;
start,*) cat starts > state ;;
down,*) [ -e stubborn ] || echo inactive > state ;;
kill,*) [ -e immortal ] || echo inactive > state ;;
esac"#;

const RC_SERVICE: &str = r#"
case $*,$(cat state) in
*status,active) exit 0 ;;
*status,inactive) exit 3 ;;
*status,failed) exit 32 ;;
*status,*) exit 1 ;;
*zap,*) echo inactive > state ;;
*start,*) cat starts > state ;;
*stop,*) [ -e stubborn ] || echo inactive > state ;;
esac"#;

/// For each init system: its name, its control program, and the shell code that fakes that program.
const INITS: [(&str, &str, &str); 3] = [
    ("systemd", "systemctl", SYSTEMCTL),
    ("runit", "sv", SV),
    ("openrc", "rc-service", RC_SERVICE),
];

/// The host's programs that the hook and the fakes need.
const PROGRAMS: [&str; 5] = ["basename", "cat", "grep", "readlink", "sleep"];

/// Returns a bench with a fake init system whose only service is in `state`.
fn fake_init(program: &str, body: &str, state: &str) -> Option<Bench> {
    let bench = Bench::with(&PROGRAMS)?;
    bench.fake(program, body);
    fs::write(bench.file("starts"), "active\n").unwrap();
    set_state(&bench, state);
    Some(bench)
}

fn set_state(bench: &Bench, state: &str) {
    fs::write(bench.file("state"), format!("{state}\n")).unwrap();
}

fn state(bench: &Bench) -> String {
    fs::read_to_string(bench.file("state")).unwrap().trim().to_owned()
}

#[test]
fn a_service_runs_on_the_master_and_is_stopped_everywhere_else() {
    for (name, program, body) in INITS {
        let Some(bench) = fake_init(program, body, "inactive") else { return };
        follows_the_role(name, &bench);

        // Repeat the test with busybox's shell, if it is installed.
        if let Some(bench) = fake_init(program, body, "inactive").and_then(Bench::read_by_busybox) {
            follows_the_role(name, &bench);
        }
    }
}

/// Asserts that the hook starts the service for the event `master`, and stops it for any other
/// event. Each event is sent twice, because repeating it must be harmless. `name` is the init
/// system.
fn follows_the_role(name: &str, bench: &Bench) {
    let state_after = |event: &str| {
        let words = format!("shop by {name} {event} {event} cluster");
        let outcome = bench.run("service", &words);
        assert_eq!(outcome.code, 0, "{words}: {}", outcome.stderr);
        state(bench)
    };

    assert_eq!(state_after("master"), "active", "{name}");
    assert_eq!(state_after("master"), "active", "{name}");

    for event in ["backup", "no_quorum", "what-nobody-knows"] {
        set_state(bench, "active");
        assert_eq!(state_after(event), "inactive", "{name} {event}");
        assert_eq!(state_after(event), "inactive", "{name} {event}");
    }

    let calls = bench.calls();
    assert!(!calls.iter().any(|call| call.contains("kill")), "{name}: {calls:?}");
}

#[test]
fn the_check_reports_a_manually_stopped_service_and_does_not_start_it() {
    for (name, program, body) in INITS {
        let Some(bench) = fake_init(program, body, "active") else { return };
        let words = format!("shop by {name} check master cluster");
        assert_eq!(bench.run("service", &words).code, 0, "{name}");

        set_state(&bench, "inactive");
        bench.run("service", &words).refused(1, &["shop should run and is: stopped"]);
        assert_eq!(state(&bench), "inactive", "{name}");
    }
}

/// F89
#[test]
fn a_service_that_does_not_stop_within_the_timeout_is_killed() {
    // Test only systemd and runit. OpenRC's `rc-service` has no kill command, so there would be no
    // such call to look for.
    for (name, program, body) in &INITS[..2] {
        let Some(bench) = fake_init(program, body, "active") else { return };
        fs::write(bench.file("stubborn"), "").unwrap();

        let words = format!("shop within 50 by {name} backup backup cluster");
        assert_eq!(bench.run("service", &words).code, 0, "{name}");
        let calls = bench.calls();
        let stop_requested =
            calls.iter().position(|call| call.contains("stop") || call.contains("down"));
        let killed = calls.iter().position(|call| call.contains("kill"));
        assert!(stop_requested.is_some() && stop_requested < killed, "{name}: {calls:?}");
    }
}

#[test]
fn the_hook_fails_if_the_service_cannot_be_stopped() {
    for (name, program, body) in INITS {
        let Some(bench) = fake_init(program, body, "active") else { return };
        fs::write(bench.file("stubborn"), "").unwrap();
        fs::write(bench.file("immortal"), "").unwrap();

        let words = format!("shop within 50 by {name} backup backup cluster");
        bench.run("service", &words).refused(1, &["shop still runs"]);
    }
}

#[test]
fn the_hook_fails_if_the_service_does_not_start_or_its_state_is_unknown() {
    for (name, program, body) in INITS {
        let Some(bench) = fake_init(program, body, "inactive") else { return };
        fs::write(bench.file("starts"), "odd\n").unwrap();
        let words = format!("shop within 50 by {name} master master cluster");
        bench.run("service", &words).refused(1, &["shop was started and is now: changing"]);

        // If the control program fails, the hook cannot confirm that the service has stopped.
        bench.fake(program, "exit 1");
        let words = format!("shop within 50 by {name} backup backup cluster");
        bench.run("service", &words).refused(1, &["shop still runs"]);
    }
}

#[test]
fn a_crashed_openrc_service_is_reset_and_started() {
    let Some(bench) = fake_init("rc-service", RC_SERVICE, "failed") else { return };
    assert_eq!(bench.run("service", "shop by openrc master master cluster").code, 0);
    assert!(bench.calls().contains(&"rc-service shop zap".to_owned()));
    assert_eq!(state(&bench), "active");
}

#[test]
fn runit_gets_a_stop_request_even_for_a_service_that_is_currently_down() {
    for state_before in ["failed", "inactive"] {
        let Some(bench) = fake_init("sv", SV, state_before) else { return };
        assert_eq!(bench.run("service", "shop by runit backup backup cluster").code, 0);
        assert!(bench.calls().contains(&"sv down shop".to_owned()), "{state_before}");
        assert_eq!(state(&bench), "inactive");
    }
}

#[test]
fn a_crashed_openrc_service_is_stopped_and_then_reset_on_a_backup_node() {
    let Some(bench) = fake_init("rc-service", RC_SERVICE, "failed") else { return };
    fs::write(bench.file("stubborn"), "").unwrap();

    let words = "shop within 60000 by openrc backup backup cluster";
    assert_eq!(bench.run("service", words).code, 0);
    let calls = bench.calls();
    let stop_requested = calls.iter().position(|call| call == "rc-service shop stop");
    let zapped = calls.iter().position(|call| call == "rc-service shop zap");
    assert!(stop_requested.is_some() && stop_requested < zapped, "{calls:?}");
}

#[test]
fn the_running_init_system_is_detected_by_its_directory_in_run() {
    let Some(holder) = Holder::try_new(&["--mount"]) else { return };
    let Some(mut bench) = Bench::with(&PROGRAMS) else { return };
    bench.prefix.clone_from(&holder.prefix);
    must(&holder.prefix, "mount -t tmpfs none /run");

    for (name, program, body) in INITS {
        let run_directory = if name == "systemd" { "systemd/system" } else { name };
        bench.fake(program, body);
        fs::write(bench.file("state"), "inactive\n").unwrap();
        must(&holder.prefix, &format!("mkdir -p /run/{run_directory}"));

        assert_eq!(bench.run("service", "shop backup backup cluster").code, 0, "{name}");
        let calls = bench.calls();
        let program = format!("{program} ");
        assert!(calls.iter().all(|call| call.starts_with(&program)), "{name}: {calls:?}");
        assert!(!calls.is_empty(), "{name}");

        // The hook detects the init system by its directory in /run. Remove that directory, so that
        // the next round does not detect this init system again.
        must(&holder.prefix, &format!("rm -r /run/{}", run_directory.split('/').next().unwrap()));
    }
}

#[test]
fn the_service_hook_rejects_invalid_arguments() {
    for (words, why) in [
        ("", "no name"),
        ("--now", "no name"),
        ("shop by openrc", "no event"),
        ("shop by upstart backup", "openrc, runit or systemd"),
        ("shop within soon backup", "milliseconds"),
    ] {
        Bench::empty().run("service", words).refused(2, &[why]);
    }
}

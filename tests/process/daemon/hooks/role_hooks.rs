//! Tests of role hooks with real daemons.
//!
//! Hooks run one at a time. Whichever process dies or hangs, the old master is cleaned up before
//! another node acts: its `backup` hook has run, and the processes of its `master` hook are dead.
//!
//! The hooks log their start and end to a shared file. The tests use these methods of
//! `HookedCluster`:
//!
//! - `hook_log` returns the lines of that file.
//! - `await_hook` skips a given number of lines, waits for a matching line, and returns its index.
//! - `await_successor` does the same for the start of a `master` hook on any node but the given
//!   one.
//! - `set_hook_mode` sets how a hook behaves on one node.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use rustix::process::{Signal, kill_process};
use serde_json::Value;

use crate::support::cluster::{acting, report};
use crate::support::command::make_executable;
use crate::support::growing_file::whole_lines;
use crate::support::hooked_cluster::HookedCluster;
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::skipping::skip;

/// Asserts that the old master is cleaned up before the next master's hook begins.
///
/// The `master` hook of the first master leaves a stray process behind that ignores SIGTERM.
/// `end_mastership` then ends that node's mastership. Before the next `master` hook begins, the
/// stray process must be dead and the `backup` hook must have finished.
fn assert_cleanup_precedes_next_master(end_mastership: impl FnOnce(&mut HookedCluster, &str)) {
    let mut hooked = HookedCluster::founded(3, "  retries: 0");
    ["alpha", "bravo", "charlie"]
        .iter()
        .for_each(|node| hooked.set_hook_mode(node, "master", "leaves"));
    hooked.cluster.start();
    let (master, term) = hooked.cluster.await_settled();
    let seen = hooked.await_hook(0, &master, "stray", "act");

    end_mastership(&mut hooked, &master);

    let next = hooked.await_successor(seen, &master);
    assert!(hooked.hook_log()[next].term > term);
    hooked.await_hook(next, &hooked.hook_log()[next].node.clone(), "stray", "act");
    hooked.assert_no_overlap();
}

#[test]
fn a_master_that_steps_down_is_cleaned_up_before_the_next_master_hook_begins() {
    assert_cleanup_precedes_next_master(|hooked, master| {
        hooked.give_up_mastership(master, &["step-down"]);
    });
}

/// F01, F96, F101
#[test]
fn a_killed_master_is_cleaned_up_before_the_next_master_hook_begins() {
    assert_cleanup_precedes_next_master(|hooked, master| {
        let seen = hooked.hook_log().len();
        hooked.cluster.crash(master);
        hooked.await_hook(seen, master, "backup", "end");
    });
}

/// F107: a panic in any thread of the daemon ends the process with SIGABRT. The test sends that
/// signal directly, which gives the exit code 134.
#[test]
fn an_aborted_master_is_cleaned_up_before_the_next_master_hook_begins() {
    assert_cleanup_precedes_next_master(|hooked, master| {
        let seen = hooked.hook_log().len();
        assert_eq!(hooked.cluster.node(master).end(Signal::ABORT), 134);
        hooked.await_hook(seen, master, "backup", "end");
    });
}

#[test]
fn a_master_that_shuts_down_is_cleaned_up_before_the_next_master_hook_begins() {
    assert_cleanup_precedes_next_master(|hooked, master| hooked.cluster.stop(master));
}

/// F34
#[test]
fn a_frozen_master_is_cleaned_up_before_the_next_master_hook_begins() {
    assert_cleanup_precedes_next_master(|hooked, master| {
        hooked.cluster.node(master).signal(Signal::STOP);
        hooked.cluster.until("another node acts", |view| {
            view.keys().find(|name| *name != master && acting(view, name).is_some()).cloned()
        });
        hooked.cluster.node(master).signal(Signal::CONT);
    });
}

/// F36
#[test]
fn cleanup_happens_in_time_if_the_daemon_and_the_hook_supervisor_are_frozen() {
    assert_cleanup_precedes_next_master(|hooked, master| {
        let supervisor = hooked.hook_supervisor_of(master);
        hooked.cluster.node(master).signal(Signal::STOP);
        kill_process(supervisor, Signal::STOP).unwrap();
    });
}

/// R33, F98
#[test]
fn a_killed_hook_supervisor_ends_mastership_and_its_replacement_cleans_up() {
    assert_cleanup_precedes_next_master(|hooked, master| {
        kill_process(hooked.hook_supervisor_of(master), Signal::KILL).unwrap();
    });
}

/// F35
#[test]
fn a_frozen_hook_supervisor_is_killed_and_its_replacement_cleans_up() {
    assert_cleanup_precedes_next_master(|hooked, master| {
        kill_process(hooked.hook_supervisor_of(master), Signal::STOP).unwrap();
    });
}

/// F99: the kernel kills the hook's own process when the hook supervisor dies.
#[test]
fn a_hook_dies_when_the_daemon_and_the_hook_supervisor_are_killed() {
    let mut hooked = HookedCluster::founded(1, "");
    hooked.set_hook_mode("alpha", "master", "slow");
    hooked.cluster.start();
    hooked.cluster.await_settled();
    hooked.await_hook(0, "alpha", "master", "begin");

    let supervisor = hooked.hook_supervisor_of("alpha");
    hooked.cluster.node("alpha").signal(Signal::STOP);
    kill_process(supervisor, Signal::KILL).unwrap();
    hooked.cluster.crash("alpha");

    hooked.await_all_exited();
}

/// F99: the next hook supervisor finds the stray processes through the cgroup of the dead
/// supervisor, and kills them.
#[test]
fn the_next_hook_supervisor_kills_the_stray_processes_of_a_killed_supervisor() {
    let mut hooked = HookedCluster::founded(1, "");
    hooked.set_hook_mode("alpha", "master", "leaves");
    hooked.cluster.start();
    let seen = hooked.await_hook(0, "alpha", "stray", "act");
    if !hooked.has_control_group() {
        return skip("no control group can be made here");
    }

    let supervisor = hooked.hook_supervisor_of("alpha");
    hooked.cluster.node("alpha").signal(Signal::STOP);
    kill_process(supervisor, Signal::KILL).unwrap();
    hooked.cluster.crash("alpha");
    // The stray process, which the `master` hook left behind, has survived the deaths of the
    // supervisor and the daemon. It still writes to the hook log.
    hooked.await_hook(seen, "alpha", "stray", "act");

    hooked.set_hook_mode("alpha", "master", "plain");
    hooked.cluster.node("alpha").start();
    hooked.await_all_exited();
}

#[test]
fn hooks_run_in_order_and_get_their_input_in_a_clean_environment() {
    let mut hooked = HookedCluster::of(1, "");
    hooked.await_hook(0, "alpha", "master", "end");

    let steps: Vec<_> = hooked.hook_log().into_iter().map(|deed| (deed.what, deed.step)).collect();
    let step = |what: &str, step: &str| (what.to_owned(), step.to_owned());
    let wanted = [
        step("backup", "begin"),
        step("backup", "end"),
        step("master", "begin"),
        step("master", "end"),
    ];
    assert_eq!(steps, wanted);

    let environment = hooked.saved_file("alpha", "master", "env");
    for line in ["QUORATE_ROLE=master", "QUORATE_PREV_ROLE=backup", "HOME=/", "LANG=C.UTF-8"] {
        assert!(environment.lines().any(|actual| actual == line), "{line} in {environment}");
    }
    assert!(!environment.contains("CARGO"), "hooks do not inherit the daemon's environment");

    let input: Value = serde_json::from_str(&hooked.saved_file("alpha", "master", "json")).unwrap();
    assert_eq!((input["schema"].as_u64(), input["event"].as_str()), (Some(1), Some("master")));
    // Line 2 of the hooks' log, counted from 0, records the start of the `master` hook.
    assert_eq!(input["term"].as_u64(), Some(hooked.hook_log()[2].term));

    // The hook has recorded its open descriptors, umask, working directory, session and pid.
    let process_info = hooked.saved_file("alpha", "master", "place");
    let lines: Vec<&str> = process_info.lines().map(str::trim).collect();
    let [umask, pwd, session, pid] = lines[lines.len() - 4..] else { panic!("{process_info}") };
    assert_eq!([umask, pwd], ["0022", "/"]);
    assert_eq!(session, pid, "a hook has a session of its own");
    // Descriptor 3 is the directory that `ls` opened to list the descriptors.
    assert_eq!(lines[..lines.len() - 4], ["0", "1", "2", "3"], "no descriptor leaks into the hook");

    hooked.cluster.stop("alpha");
    // Wait for the `backup` hook, ignoring the first four lines of the hooks' log, which were
    // checked above.
    hooked.await_hook(4, "alpha", "backup", "end");
    let record = fs::read_to_string(hooked.cluster.node("alpha").state().join("hooks.json"));
    assert!(record.unwrap().contains("\"role\":\"backup\""));
}

/// F96, F102: the hook and all processes that it started are killed at the timeout. Then another
/// node tries to become master.
#[test]
fn a_hanging_master_hook_is_killed_with_its_children_and_mastership_moves() {
    let mut hooked = HookedCluster::founded(3, "  timeout: 1s\n  retries: 0");
    hooked.set_hook_mode("alpha", "master", "hangs");
    hooked.cluster.start();

    let next = hooked.await_successor(0, "alpha");
    hooked.assert_no_overlap();
    let deeds = hooked.hook_log();
    assert!(deeds[..next].iter().any(|deed| deed.node == "alpha" && deed.what == "stray"));

    let events = hooked.cluster.node("alpha").ask(&["events", "--json"]).printed();
    for code in ["hook-timed-out", "hook-gave-up", "ended-hook-failed"] {
        assert!(events.contains(code), "{code} in {events}");
    }
}

#[test]
fn a_master_hook_that_fails_hands_mastership_over() {
    let mut hooked = HookedCluster::founded(3, "  retries: 1");
    hooked.set_hook_mode("alpha", "master", "fails");
    hooked.cluster.start();

    let next = hooked.await_successor(0, "alpha");
    let tries = hooked.hook_log()[..next]
        .iter()
        .filter(|deed| deed.node == "alpha" && deed.what == "master")
        .count();
    assert_eq!(tries, 2, "the hook runs once and is retried once");

    let log = hooked.cluster.node("alpha").log();
    assert!(log.contains("hook master failed: exit code 3 (last line: not today)"), "{log}");
    assert!(log.contains("hook master: not today"), "{log}");
}

#[test]
fn after_five_role_changes_during_a_slow_hook_the_last_role_is_applied() {
    let hooked = HookedCluster::of(3, "");
    let (master, _) = hooked.cluster.await_settled();
    hooked.await_hook(0, &master, "master", "end");
    let other = if master == "alpha" { "bravo" } else { "alpha" };
    hooked.set_hook_mode(&master, "master", "slow");
    hooked.set_hook_mode(other, "master", "slow");

    let seen = hooked.hook_log().len();
    for to in [other, &master, other, &master, other] {
        let from = if to == other { master.as_str() } else { other };
        hooked.give_up_mastership(from, &["transfer", to]);
    }

    hooked.await_hook(seen, other, "master", "end");
    hooked.assert_no_overlap();
    let deeds = hooked.hook_log();
    let last = deeds.iter().rfind(|deed| deed.node == other).unwrap();
    assert_eq!([last.what.as_str(), &last.step], ["master", "end"]);
}

/// H69
#[test]
fn a_world_writable_hook_is_not_started_and_the_refusal_is_logged() {
    let mut hooked = HookedCluster::founded(1, "");
    let script = hooked.cluster.place().join("hook");
    fs::set_permissions(script, Permissions::from_mode(0o777)).unwrap();

    hooked.cluster.start();
    eventually("the daemon refuses to start the hook", || {
        let log = hooked.cluster.nodes[0].log();
        log.contains("hook backup could not be started").then_some(())
    });
    assert!(hooked.hook_log().is_empty());
    hooked.cluster.await_settled();
}

#[test]
fn every_event_reaches_the_event_hook_in_order() {
    let mut hooked = HookedCluster::founded(1, "");
    let place = hooked.cluster.place().to_owned();
    let script = place.join("tell");
    let body = format!("#!/bin/sh\necho \"$QUORATE_SEQ $1\" >> {}/told\n", place.display());
    fs::write(&script, body).unwrap();
    make_executable(&script);

    let yaml = hooked.cluster.node("alpha").home.join("node.yaml");
    let text = fs::read_to_string(&yaml).unwrap();
    // node.yaml ends with the `hooks` section, so the indented `event` line becomes a part of it.
    fs::write(&yaml, format!("{text}  event: [{}]\n", script.display())).unwrap();

    hooked.cluster.start();
    let received =
        eventually("the event hook has received the election and both hook results", || {
            let received = whole_lines(place.join("told")).unwrap_or_default();
            (received.contains("elected") && received.matches("hook-ok").count() == 2)
                .then_some(received)
        });

    let sequence_number = |line: &str| line.split(' ').next().unwrap().parse().unwrap();
    let numbers: Vec<u64> = received.lines().map(sequence_number).collect();
    let wanted: Vec<u64> = (numbers[0]..).take(numbers.len()).collect();
    assert_eq!(numbers, wanted, "no event is missing or duplicated");
}

/// Tests the helper `assert_no_overlap` itself: it must panic if the log that all hooks share shows
/// overlapping masterships.
#[test]
fn the_interleaving_check_detects_a_mastership_that_begins_before_cleanup() {
    let hooked = HookedCluster::of(1, "");
    hooked.await_hook(0, "alpha", "master", "end");
    hooked.assert_no_overlap();

    let shared = hooked.cluster.place().join("shared");
    // Append each of two invalid lines to the hooks' log. In the first, bravo becomes master before
    // alpha has cleaned up. In the second, a process from an earlier term is still active.
    for bad in ["bravo 9 master begin\n", "alpha 0 stray act\n"] {
        let text = fs::read_to_string(&shared).unwrap();
        fs::write(&shared, format!("{text}{bad}")).unwrap();
        let check = std::panic::AssertUnwindSafe(|| hooked.assert_no_overlap());
        assert!(std::panic::catch_unwind(check).is_err(), "{bad} is not detected");
        fs::write(&shared, text).unwrap();
    }
}

/// A new hook supervisor has to wait for `hooks.lock` if the supervisor of an earlier daemon still
/// holds it. That can happen if the earlier one is waiting for a process that cannot be killed.
/// Here the test process holds the lock.
#[test]
fn a_hook_supervisor_that_waits_for_the_lock_reports_the_pid_of_the_holder() {
    let mut hooked = HookedCluster::founded(1, "");
    let path = hooked.cluster.nodes[0].state().join("hooks.lock");
    let lock = fs::File::create(&path).unwrap();
    lock.lock().unwrap();

    hooked.cluster.start();
    // The peers get this message, so it has the name of the lock's owner instead of its command
    // line.
    let name = fs::read_to_string("/proc/self/comm").unwrap();
    let holder = format!("process {} ({})", std::process::id(), name.trim_end());
    let expected = format!("hooks: hooks.lock is held by {holder}");
    hooked.cluster.until(&expected, |view| {
        let objections = &report(view, "alpha")?.objections;
        objections.iter().any(|objection| objection.starts_with(&expected)).then_some(())
    });
    assert!(hooked.cluster.nodes[0].log().contains("hooks cannot run yet: hooks.lock is held by"));

    drop(lock);
    hooked.cluster.until("alpha reports no objections", |view| {
        report(view, "alpha")?.objections.is_empty().then_some(())
    });
    hooked.cluster.await_settled();
}

#[test]
fn hooks_added_by_a_reload_run_without_a_restart_or_a_change_of_master() {
    let mut hooked = HookedCluster::founded(2, "");
    // Start the cluster without any hooks.
    let yaml = |node: &Node| node.home.join("node.yaml");
    let with_hooks = fs::read_to_string(yaml(&hooked.cluster.nodes[0])).unwrap();
    for node in &hooked.cluster.nodes {
        let text = fs::read_to_string(yaml(node)).unwrap();
        fs::write(yaml(node), text.split("hooks:").next().unwrap()).unwrap();
    }
    hooked.cluster.start();
    let (master, term) = hooked.cluster.await_settled();

    // Add the hooks on the master and reload.
    let node = hooked.cluster.node(&master);
    let without_hooks = fs::read_to_string(yaml(node)).unwrap();
    let (_, hooks) = with_hooks.split_once("hooks:").unwrap();
    fs::write(yaml(node), format!("{without_hooks}hooks:{hooks}")).unwrap();
    node.signal(Signal::HUP);
    let master_end = hooked.await_hook(0, &master, "master", "end");
    assert_eq!(hooked.hook_log()[master_end].term, term);

    hooked.give_up_mastership(&master, &["step-down"]);
    hooked.await_hook(master_end, &master, "backup", "end");
}

#[test]
fn a_setting_that_needs_a_restart_is_listed_until_the_daemon_restarts() {
    let mut hooked = HookedCluster::of(1, "");
    hooked.cluster.await_settled();
    let node = hooked.cluster.node("alpha");
    let path = node.home.join("node.yaml");
    let text = fs::read_to_string(&path).unwrap();
    fs::write(&path, text.replace("\nacting_log", "\nmay_move: true\nacting_log")).unwrap();

    // Reload node.yaml twice. Even after the second reload, the changed setting must be listed as
    // needing a restart.
    for _ in 0..2 {
        let seen = node.log().matches("node.yaml reloaded").count();
        node.signal(Signal::HUP);
        eventually("node.yaml is reloaded", || {
            (node.log().matches("node.yaml reloaded").count() > seen).then_some(())
        });
    }
    assert!(node.ask(&["status"]).printed().contains("effective after a restart: `may_move`"));
    assert!(node.ask(&["doctor", "--all"]).stdout.contains("restart needed for `may_move`"));

    hooked.cluster.stop("alpha");
    hooked.cluster.node("alpha").start();
    hooked.cluster.until("no setting needs a restart", |view| {
        report(view, "alpha")?.needs_restart.is_empty().then_some(())
    });
}

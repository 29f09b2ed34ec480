//! Tests of what the commands report when a deployed program or a service definition is broken, and
//! of services that depend on other services.
//!
//! `scene.start` defines the service `web` on all three nodes, and returns the index of the master.
//! `STEP` in a definition is the path of a test script, and `scene.order` creates a file next to
//! it.

use std::fs::{self, File};

use quorate_wire::services::ServiceState;

use super::ServiceCluster;
use crate::support::command::{Outcome, Running};
use crate::support::polling::eventually;

/// Runs the quorate command `line`, split at spaces, on the node with the given index.
fn ask(scene: &ServiceCluster, index: usize, line: &str) -> Outcome {
    scene.node(index).ask(&line.split(' ').collect::<Vec<_>>())
}

/// Returns `text` without the line breaks that `status` and `service list` insert.
fn unwrapped(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn start_and_restart_fail_with_the_cause_if_the_program_crashes_after_a_moment() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(
        "run: {command: [/bin/sh, -c, 'test -e STEP.broken || exec sleep 1000; sleep 0.5; exit 7']}\n\
         on_fail: alert",
    );
    let running = format!("web is running on {}\n", scene.name(master));
    assert_eq!(ask(&scene, master, "service restart web").printed(), running);

    // While the file `step.broken` exists, the program exits with 7 after half a second.
    scene.order("step.broken");
    let restart = ask(&scene, master, "service restart web");
    ask(&scene, master, "service stop web").printed();
    let start = ask(&scene, (master + 1) % 3, "service start web");
    for outcome in [restart, start] {
        assert_eq!(outcome.code, 1, "{}", outcome.stderr);
        assert!(!outcome.stdout.contains("is running"), "{}", outcome.stdout);
        assert!(outcome.stderr.contains("code 7"), "{}", outcome.stderr);
    }
}

/// R294
#[test]
fn the_start_of_a_stopped_service_is_judged_by_a_new_run_of_its_health_probe() {
    let mut scene = ServiceCluster::new();
    // By itself, the probe would need 20 minutes to recover. It takes longer to fail than `service
    // start` watches a running service.
    let master = scene.start(
        "run: {command: [STEP, c, stay]}\n\
         health: {command: [/bin/sh, -c, 'test ! -e STEP.broken || { sleep 7; exit 7; }'], \
         every: 12s, timeout: 12s, fails: 1, rises: 100}",
    );
    scene.order("step.broken");
    scene.until(master, "the probe has failed on all nodes", |web| {
        web.state == ServiceState::Failed && web.nodes.iter().all(|node| !node.ready)
    });

    ask(&scene, master, "service stop web").printed();
    let unrepaired = ask(&scene, master, "service start web");
    assert_eq!(unrepaired.code, 1, "{}", unrepaired.stdout);
    assert!(unrepaired.stderr.contains("code 7"), "{}", unrepaired.stderr);

    ask(&scene, master, "service stop web").printed();
    fs::remove_file(scene.file("step.broken")).unwrap();
    let repaired = ask(&scene, master, "service start web").printed();
    assert!(repaired.contains("\nweb is running on "), "{repaired}");
}

#[test]
fn adding_a_service_that_was_removed_while_it_was_stopped_says_how_to_start_it() {
    let mut scene = ServiceCluster::new();
    let master = scene.start("run: {command: [STEP, c, stay]}");
    let add = || {
        let outcome = ask(&scene, master, "service add tool run.command=[/bin/sleep,1d]");
        assert_eq!(outcome.code, 0, "{}", outcome.stderr);
        outcome.stderr
    };
    let advice = "quorate service start tool";
    assert!(!add().contains(advice));

    ask(&scene, master, "service stop tool").printed();
    ask(&scene, master, "service remove tool").printed();
    let notes = add();
    assert!(notes.contains(advice), "{notes}");
    let started = ask(&scene, master, "service start tool").printed();
    assert!(started.contains("\ntool is running on "), "{started}");
}

#[test]
fn a_concurrent_restart_does_not_fail_a_restart_that_is_watching_the_service() {
    let mut scene = ServiceCluster::new();
    let master = scene.start("run: {command: [STEP, a, stay]}");
    let before = scene.until(master, "web runs", |web| web.since.is_some()).since;

    // Run `service restart` in the background. While that command is still watching the new
    // process, restart the service again from another node.
    let node = scene.node(master);
    let log = File::create(scene.file("restart.log")).unwrap();
    let mut first = Running::start(&node.prefix, node.line(&["service", "restart", "web"]), log);
    scene.until(master, "web runs again", |web| {
        web.state == ServiceState::Running && web.since != before
    });
    ask(&scene, (master + 1) % 3, "service restart web").printed();

    assert_eq!(first.wait(), 0, "{:?}", fs::read_to_string(scene.file("restart.log")));
}

#[test]
fn a_failing_new_definition_leads_to_advice_to_correct_it_instead_of_pulling_it() {
    let mut scene = ServiceCluster::new();
    let old = scene.start("run: {command: [STEP, a, stay]}");
    let source = scene.name(old);

    // Change the service on the master only, so that its command fails. The service must then move
    // to a node that still has the old definition.
    ask(&scene, old, "service set web run.command=[/bin/false]").printed();
    let web = scene.until(old, "the old definition runs on another node", |web| {
        web.state == ServiceState::Running && web.node.as_deref() != Some(source)
    });
    let master = (0..3).find(|index| web.node.as_deref() == Some(scene.name(*index))).unwrap();
    scene.until(master, "the failure is known", |web| web.failure_of_wanted().is_some());

    let advice = unwrapped(&ask(&scene, master, "service list").printed());
    assert!(advice.contains(&format!("the new one has failed on {source}")), "{advice}");
    assert!(!advice.contains("run quorate service pull"), "{advice}");
    let pull = ask(&scene, master, "service pull --dry-run");
    assert!(pull.stderr.contains("the new definition of web has failed"), "{}", pull.stderr);

    // Run the command that the advice suggests. It makes the cluster return to the old definition
    // of the service.
    assert!(advice.contains(&format!("set web --force on {}", scene.name(master))), "{advice}");
    ask(&scene, master, "service set web --force").printed();
    ask(&scene, old, "service pull --yes").printed();
    assert_eq!(scene.await_ready(), master);
}

/// R176
#[test]
fn a_transfer_succeeds_although_a_service_fails_until_a_slow_one_has_started() {
    let mut scene = ServiceCluster::new();
    // On each node, the service `web` keeps exiting at once until the service `database` has
    // started there. The start of `database` blocks for as long as the file `STEP.slow` exists.
    let database = "run: {start: [/bin/sh, -c, 'while test -e STEP.slow; do sleep 0.05; done; \
                    touch STEP.$QUORATE_NODE']}";
    (0..3).for_each(|index| scene.define(index, "database", database));
    let old = scene
        .start("run: {command: [/bin/sh, -c, 'test -e STEP.$QUORATE_NODE && exec sleep 1000']}");

    let new = (old + 1) % 3;
    let name = scene.name(new);
    scene.order("step.slow");

    let node = scene.node(new);
    let log = File::create(scene.file("transfer.log")).unwrap();
    let mut transfer = Running::start(&node.prefix, node.line(&["transfer", name]), log);
    // `web` fails on the new master, so that node wants to hand mastership on (`to` is set). It
    // first waits until `database` has started. That wait has no fixed end, so `left_ms` is `None`.
    eventually("another move is due and waits only for the slow start", || {
        let next_step = scene.status(new)?.ranking.next_step;
        next_step.filter(|step| step.to.is_some() && step.left_ms.is_none())
    });
    fs::remove_file(scene.file("step.slow")).unwrap();

    assert_eq!(transfer.wait(), 0, "{:?}", fs::read_to_string(scene.file("transfer.log")));
    assert_eq!(scene.await_ready(), new);
}

/// R98
#[test]
fn a_lag_limit_blocks_no_failover_after_the_service_with_the_position_is_removed() {
    let mut scene = ServiceCluster::new();
    (0..3).for_each(|index| scene.define(index, "data", "position: {command: [/bin/echo, '500']}"));
    let master = scene.start("run: {command: [STEP, a, stay]}");
    let followers = [(master + 1) % 3, (master + 2) % 3];

    ask(&scene, master, "set election.max_lag=0 election.max_lag_on_failover=0").printed();
    for follower in followers {
        eventually("the position of the master is known", || {
            scene
                .status(follower)
                .filter(|status| status.ranking.successor_within_lag == Some(true))
        });
    }

    // Remove the only service that has a `position` command.
    ask(&scene, master, "service remove data").printed();
    for follower in followers {
        ask(&scene, follower, "service pull --yes").printed();
        eventually("the follower has no position and no finding about the lag", || {
            let status = scene.status(follower).filter(|status| status.freshness.is_none())?;
            status.ranking.lag_blocker.is_none().then_some(())
        });
    }

    // The removed service was the only one that reported a replication position, so no follower's
    // lag is known. The configured lag limit must not keep a follower from taking over when the
    // master dies.
    let lost = scene.name(master).to_owned();
    scene.kill_everything(master);

    scene.until(followers[0], "web runs on another node", |web| {
        web.state == ServiceState::Running && web.node.as_ref() != Some(&lost)
    });
}

#[test]
fn every_node_records_on_which_node_a_definition_was_changed() {
    let mut scene = ServiceCluster::new();
    let follower = (scene.start("run: {command: [STEP, a, stay]}") + 1) % 3;
    assert_eq!(ask(&scene, follower, "service set web stop=5s").code, 0);

    let expected = format!("service web was changed on {}", scene.name(follower));
    for index in 0..3 {
        eventually("the node has the event", || {
            ask(&scene, index, "events --json").printed().contains(&expected).then_some(())
        });
    }
}

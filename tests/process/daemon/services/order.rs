//! Tests of changing and removing service files, also while mastership moves.
//!
//! Each node has its own copy of a service file. The cluster records which version is *wanted*. A
//! node with a different version is *outdated* until `quorate service pull` fetches the wanted
//! version.
//!
//! In the logged steps, such as "A a start", `A` is the node passed to `take_steps`, `B` is any
//! other node, and `a` is the name of the step.
//!
//! `refused(code, texts)` asserts a command's exit code and parts of its standard error. With the
//! code 0, it checks the notes of a command that has succeeded.

use std::fs;

use quorate_wire::services::{ServiceReport, ServiceState};
use rustix::process::Signal;

use super::{ONE, ServiceCluster};
use crate::support::command::Outcome;
use crate::support::polling::eventually;

/// Starts three nodes that run the service `web`. Returns the cluster and the node indices, with
/// the master's index first.
fn started() -> (ServiceCluster, [usize; 3]) {
    let mut scene = ServiceCluster::new();
    let master = scene.start(ONE);
    scene.take_steps(master, 1);
    (scene, [0, 1, 2].map(|offset| (master + offset) % 3))
}

/// Runs the quorate command `line`, split at spaces, on the node with the given index.
fn ask(scene: &ServiceCluster, index: usize, line: &str) -> Outcome {
    scene.node(index).ask(&line.split(' ').collect::<Vec<_>>())
}

/// Returns the content of the node's `web.yaml`, or `None` if the node has no such file.
fn service_file(scene: &ServiceCluster, index: usize) -> Option<String> {
    fs::read_to_string(scene.node(index).home.join("services/web.yaml")).ok()
}

/// Waits until the node `asked` reports that exactly the nodes in `outdated` have an outdated file,
/// and that none of them is ready to take over.
fn await_outdated(scene: &ServiceCluster, asked: usize, outdated: &[usize]) {
    scene.until(asked, "exactly these nodes are outdated, and not ready", |web| {
        (0..3).all(|index| {
            let Some(node) = web.on(scene.name(index)) else { return false };
            if outdated.contains(&index) { node.differs && !node.ready } else { !node.differs }
        })
    });
}

/// R230
#[test]
fn a_file_that_is_changed_on_a_follower_is_pulled_from_there() {
    let (scene, [master, changed, third]) = started();
    // Rename the step from `a` to `b` on a follower, and reload that node's files.
    scene.define(changed, "web", &ONE.replace(", a]", ", b]"));
    scene.node(changed).signal(Signal::HUP);

    await_outdated(&scene, master, &[master, third]);
    let advice = ask(&scene, master, "service list").printed();
    let pull_on = |index| advice.contains(&format!("pull web on {}", scene.name(index)));
    assert_eq!([master, changed, third].map(pull_on), [true, false, true], "{advice}");

    for index in [changed, third, master] {
        ask(&scene, index, "service pull --yes").printed();
        assert!(service_file(&scene, index).unwrap().contains(", b]"));
    }
    assert_eq!(scene.take_steps(master, 2), ["A a stop planned", "A b start"]);
    assert_eq!(scene.await_ready(), master);
}

/// R230
#[test]
fn a_master_that_shuts_down_hands_over_to_the_node_that_has_pulled() {
    let (mut scene, [master, one, other]) = started();
    // Of the two followers, let only the one whose name sorts last pull the changed service file.
    // The election would otherwise prefer the name that sorts first, so this shows that the current
    // file counts for more.
    let outdated = one.min(other);
    let pulled = one.max(other);
    ask(&scene, master, "service set web grace=1m").printed();
    ask(&scene, pulled, "service pull --yes").printed();
    await_outdated(&scene, master, &[outdated]);

    let name = scene.name(master).to_owned();
    scene.cluster.stop(&name);
    let web = scene.until(pulled, "web runs on the next master", |web| {
        web.state == ServiceState::Running && web.node.as_ref() != Some(&name)
    });
    assert_eq!(web.node.as_deref(), Some(scene.name(pulled)));
}

/// R230
#[test]
fn an_outdated_node_runs_its_file_as_a_last_resort_but_only_force_makes_it_wanted() {
    let (mut scene, [lost, second, third]) = started();
    // Change the service file on the master only. The master then crashes before any other node has
    // pulled the change.
    ask(&scene, lost, "service set web grace=1m").refused(0, &["service pull on"]);

    let name = scene.name(lost).to_owned();
    scene.cluster.crash(&name);
    let runs_elsewhere = |web: &ServiceReport| {
        web.state == ServiceState::Running && web.node.as_ref() != Some(&name)
    };
    scene.until(second, "an outdated node runs web", runs_elsewhere);
    await_outdated(&scene, second, &[second, third]);

    // Only the crashed node has the latest version of the service file, so a pull exits with 75
    // (try again).
    eventually("the advice names the lost node", || {
        ask(&scene, second, "service list")
            .stdout
            .contains(&format!("only on {name}"))
            .then_some(())
    });
    ask(&scene, second, "service pull --yes").refused(75, &[&name]);

    // `--force` makes the cluster adopt the service file of the node `second`, although the crashed
    // node `lost` has a newer one. When `lost` returns, it must count as outdated.
    ask(&scene, second, "service set web --force").refused(0, &["supersedes", &name]);
    scene.cluster.nodes[lost].start();
    await_outdated(&scene, lost, &[lost]);
}

/// R230
#[test]
fn an_offline_edit_becomes_the_wanted_version_unless_there_was_another_change() {
    let (mut scene, [master, first, second]) = started();
    let names = [first, second].map(|index| scene.name(index).to_owned());

    // Edit a node's service file while the node is down. No other node changes the service
    // meanwhile. So after the restart the cluster adopts the edited file, and the other two nodes
    // are outdated.
    scene.cluster.stop(&names[0]);
    scene.define(first, "web", &format!("{ONE}grace: 1m\n"));
    scene.cluster.nodes[first].start();
    await_outdated(&scene, master, &[master, second]);

    // Edit the service file of a stopped node again. This time, a running node also changes the
    // service before the stopped node returns.
    scene.cluster.await_settled();
    scene.cluster.stop(&names[1]);
    scene.define(second, "web", &format!("{ONE}grace: 2m\n"));
    eventually("the change is recorded", || {
        // On success, the command prints a `next:` hint with the nodes that must pull.
        ask(&scene, first, "service set web grace=3m").stderr.contains("next:").then_some(())
    });

    // Start the stopped node, and wait until the master has seen that node's edited service file.
    // Another node has changed the service meanwhile, so the cluster must not adopt the edited
    // file.
    let digest = |web: &ServiceReport| web.on(&names[1])?.digest.clone();
    let before = digest(&scene.until(master, "web is known", |_| true));
    scene.cluster.nodes[second].start();
    scene.until(master, "the restarted node has reported its file", |web| {
        digest(web).is_some() && digest(web) != before
    });
    await_outdated(&scene, master, &[master, second]);
}

#[test]
fn an_edit_that_is_reloaded_after_a_later_change_is_reported_as_a_conflict() {
    let (scene, [master, edited, third]) = started();
    scene.define(edited, "web", &format!("{ONE}grace: 1m\n"));
    ask(&scene, master, "service set web grace=2m").printed();
    scene.node(edited).signal(Signal::HUP);

    let name = scene.name(edited);
    for index in [master, edited] {
        scene.until(index, "there is a conflict", |web| {
            web.on(name).is_some_and(|node| node.conflicts)
        });
    }
    await_outdated(&scene, master, &[edited, third]);

    let advice = ask(&scene, master, "service list").printed();
    assert!(advice.contains(&format!("service set web --force on {name}")), "{advice}");
    ask(&scene, edited, "service pull --dry-run").refused(0, &["a pull discards it"]);

    ask(&scene, edited, "service set web --force").printed();
    await_outdated(&scene, master, &[master, third]);
}

#[test]
fn a_removed_service_starts_on_no_later_master_until_it_is_added_again() {
    let (mut scene, [old, second, third]) = started();
    ask(&scene, old, "service remove web").refused(0, &["service pull on"]);
    assert_eq!(scene.take_steps(old, 1), ["A a stop planned"]);

    let name = scene.name(old).to_owned();
    // Wait for the `stop` step to finish before crashing the node. A step that the crash
    // interrupted would run again.
    scene.until(old, "the stop has ended", |web| web.on(&name).is_none());
    scene.cluster.crash(&name);
    let is_left_stopped = |web: &ServiceReport| {
        let master = web.node.as_ref().and_then(|node| web.on(node));
        web.removed && master.is_some_and(|node| node.state == Some(ServiceState::Stopped))
    };
    scene.until(second, "the next master has the file", is_left_stopped);

    // The service was removed from the cluster, so it cannot be started, although this node still
    // has the service file. `service pull` deletes that file if `--yes` is given. Without `--yes`,
    // it exits with 107.
    ask(&scene, second, "service start web").refused(1, &["was removed"]);
    ask(&scene, second, "service pull").refused(107, &["--yes"]);
    assert!(service_file(&scene, second).is_some());
    ask(&scene, second, "service pull --yes").refused(0, &["deleted web"]);
    assert_eq!((service_file(&scene, second), scene.take_steps(old, 0)), (None, Vec::new()));

    // The third node still has the service file. `service set --force` on that node adds the
    // service to the cluster again.
    ask(&scene, third, "service set web --force").printed();
    ask(&scene, second, "service pull --yes").printed();
    assert_eq!(scene.take_steps(old, 1), ["B a start"]);
}

#[test]
fn deleting_the_file_on_a_follower_keeps_the_service_running_but_blocks_a_transfer() {
    let (scene, [master, follower, _]) = started();
    ask(&scene, follower, "service remove web").refused(0, &["the cluster keeps web"]);

    let name = scene.name(follower);
    let web =
        scene.until(master, "the follower lacks web", |web| web.on(name).unwrap().digest.is_none());
    assert_eq!((web.state, web.removed), (ServiceState::Running, false));
    ask(&scene, master, &format!("transfer {name}")).refused(1, &["lacks the service web"]);
    assert!(scene.take_steps(master, 0).is_empty());
}

/// Deletes the node's `web.yaml`, and makes its daemon reload the service files.
fn delete_and_reload(scene: &ServiceCluster, index: usize) {
    fs::remove_file(scene.node(index).home.join("services/web.yaml")).unwrap();
    scene.node(index).signal(Signal::HUP);
}

/// R292
#[test]
fn losing_the_file_on_the_master_is_an_outage_until_another_node_takes_over() {
    let (scene, [master, follower, _]) = started();
    delete_and_reload(&scene, master);
    scene.until(master, "web is down", |web| web.outage().is_some() && !web.removed);
    assert_eq!(scene.take_steps(master, 2), ["A a stop planned", "B a start"]);

    eventually("the file is restored", || {
        (ask(&scene, master, "service pull web --yes").code == 0).then_some(())
    });
    assert_eq!(service_file(&scene, master), service_file(&scene, follower));
    scene.await_ready();
}

/// R292
#[test]
fn a_deployment_can_remove_and_restore_a_service_without_moving_mastership() {
    let (scene, nodes @ [master, ..]) = started();
    let before = scene.cluster.await_settled();

    delete_and_reload(&scene, master);
    assert_eq!(scene.take_steps(master, 1), ["A a stop planned"]);
    nodes[1..].iter().for_each(|index| delete_and_reload(&scene, *index));
    eventually("web is gone", || scene.status(master).filter(|status| status.services.is_empty()));

    for index in nodes {
        scene.define(index, "web", ONE);
        scene.node(index).signal(Signal::HUP);
    }
    assert_eq!(scene.take_steps(master, 1), ["A a start"]);
    assert_eq!(scene.cluster.await_settled(), before);
}

/// R292
#[test]
fn a_file_restored_from_a_backup_while_the_daemon_is_stopped_counts_as_outdated() {
    let (mut scene, [master, restored, third]) = started();
    ask(&scene, master, "service set web grace=1m").printed();
    ask(&scene, restored, "service pull --yes").printed();
    await_outdated(&scene, master, &[third]);

    let name = scene.name(restored).to_owned();
    scene.cluster.stop(&name);
    scene.define(restored, "web", ONE);
    scene.cluster.nodes[restored].start();
    await_outdated(&scene, master, &[restored, third]);
}

#[test]
fn pulling_a_service_by_name_reverts_a_change_only_on_the_follower_that_made_it() {
    let (scene, [master, changed, third]) = started();
    ask(&scene, changed, "service set web grace=1m").printed();

    // On a follower that did not make the change, `service pull web` fetches the change. A second
    // pull on that follower must not revert it.
    for _ in 0..2 {
        ask(&scene, third, "service pull web --yes").printed();
        await_outdated(&scene, master, &[master]);
    }

    // On the follower that made the change, `service pull web` undoes the change by fetching the
    // master's file. `refused(0, …)` expects success with a warning.
    ask(&scene, changed, "service pull web --yes").refused(0, &["takes that back"]);
    assert_eq!(service_file(&scene, changed), service_file(&scene, master));
    await_outdated(&scene, master, &[third]);
}

//! Tests of service cleanup, and of how a node recovers when it goes wrong. The faults are a
//! failing `stop` command, and a record of started steps that is lost or cannot be written.
//!
//! `scene.order("fail-alpha-a-stop")` creates a file of that name, which makes the `stop` command
//! of step `a` fail on the node `alpha`.
//!
//! `take_steps(index, …)` returns the log of the steps that have run. For example, `A a stop lost`
//! means that node `A` has stopped step `a` after a fault. An orderly stop is logged as `stop
//! planned`. `A` is the node `index`, and `B` is any other node.

use std::fs;

use quorate_wire::services::ServiceState;
use rustix::process::Signal;

use super::{ServiceCluster, problems};
use crate::lab::support::findings::await_cause;
use crate::lab::support::network::Holder;
use crate::support::cluster::loopback_addresses;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::{must, run};
use crate::support::node::Node;
use crate::support::polling::eventually;

/// The definition of a service with a single step, `a`. `STEP` is a placeholder for the test script
/// that logs each call.
const ONE: &str = "run: {start: [STEP, a], stop: [STEP, a], check: [STEP, a]}\n";

impl ServiceCluster {
    /// Starts the service `ONE`, makes its `stop` command fail on the master, and runs `service
    /// stop`. Returns the cluster and the index of the master.
    fn with_failing_stop() -> (Self, usize) {
        let mut scene = Self::new();
        let master = scene.start(ONE);
        scene.take_steps(master, 1);

        scene.order(&format!("fail-{}-a-stop", scene.name(master)));
        assert_eq!(scene.node(master).ask(&["service", "stop", "web"]).code, 1);
        scene.await_not_undone(master, &[master]);
        (scene, master)
    }

    /// Waits until, according to the node `asked`, exactly the nodes in `nodes` have not finished
    /// stopping their services.
    fn await_not_undone(&self, asked: usize, nodes: &[usize]) {
        let names: Vec<_> = nodes.iter().map(|it| self.name(*it)).collect();
        eventually("the status lists the nodes that have not cleaned up", || {
            self.status(asked).filter(|it| it.not_undone == names)
        });
    }

    /// Replaces the file of the service `web` on node `index` with `text`, and makes the node
    /// reload it. The `service set` command serves only to trigger that reload.
    fn reload(&self, index: usize, text: &str) {
        self.define(index, "web", text);
        self.node(index).ask(&["service", "set", "web", "grace=29s"]).printed();
    }
}

/// R137
#[test]
fn a_corrected_stop_replaces_one_that_fails() {
    let (scene, master) = ServiceCluster::with_failing_stop();
    // Correct the service file. The service runner must then use the new, working `stop` command
    // for the pending cleanup.
    scene.reload(master, "run: {start: [STEP, b], stop: [STEP, b]}\n");
    assert_eq!(scene.take_steps(master, 1), ["A b stop lost"]);
    scene.await_not_undone(master, &[]);
}

/// R137
#[test]
fn if_the_stop_program_was_renamed_the_stop_from_the_current_file_is_used() {
    let mut scene = ServiceCluster::new();
    // Simulate a program that is renamed while its service runs. The service starts the step script
    // under a second name, the hard link `step-1`, which is removed further below.
    fs::hard_link(scene.file("step"), scene.file("step-1")).unwrap();
    let master = scene.start(&ONE.replace("STEP", "STEP-1"));
    scene.take_steps(master, 1);

    fs::remove_file(scene.file("step-1")).unwrap();
    for index in 0..3 {
        scene.define(index, "web", ONE);
    }
    for index in 0..3 {
        scene.node(index).signal(Signal::HUP);
    }

    assert_eq!(scene.take_steps(master, 2)[0], "A a stop lost");
    scene.await_ready();
}

/// R137
#[test]
fn a_step_for_another_resource_does_not_replace_a_stop_that_fails() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(ONE);
    scene.take_steps(master, 1);

    // Replace step `a`, whose stop fails, by an unrelated step `b`. The stop of `a` must still be
    // retried.
    scene.order(&format!("fail-{}-a-stop", scene.name(master)));
    scene.reload(master, &ONE.replace(", a]", ", b]"));
    scene.await_not_undone(master, &[master]);

    fs::remove_file(scene.file(&format!("fail-{}-a-stop", scene.name(master)))).unwrap();
    assert_eq!(scene.take_steps(master, 1)[0], "A a stop lost");
}

/// R138
#[test]
fn fence_confirm_ends_the_stop_retries_on_a_live_node_but_covers_no_later_failure() {
    let (scene, master) = ServiceCluster::with_failing_stop();
    scene.node(master).ask(&["fence-confirm", scene.name(master)]).printed();
    scene.until(master, "no node has an obstacle", |it| problems(it).is_empty());

    // The `fence-confirm` above has dismissed one failed stop, but must not cover later ones. Start
    // the service again, make its next stop fail, and check that this failure is reported.
    scene.node(master).ask(&["service", "start", "web"]).printed();
    let next = scene.await_ready();
    scene.order(&format!("fail-{}-a-stop", scene.name(next)));
    scene.node(next).ask(&["service", "stop", "web"]);
    scene.await_not_undone(next, &[next]);
}

/// R135
#[test]
fn a_service_runner_that_lost_its_record_stops_every_step_in_its_service_files() {
    let mut scene = ServiceCluster::new();
    let old = scene.start(ONE);

    scene.kill_everything(old);
    fs::remove_dir_all(scene.node(old).state().join("services")).unwrap();
    assert_eq!(scene.take_steps(old, 2), ["A a start", "B a start"]);

    scene.cluster.nodes[old].start();
    assert_eq!(scene.take_steps(old, 1), ["A a stop lost"]);
}

/// R141
#[test]
fn a_node_whose_disk_has_filled_up_still_starts_its_service() {
    let Some(holder) = Holder::try_new(&["--mount"]) else { return };

    // Put each node's state directory on a small tmpfs.
    let small_disks = |nodes: &mut [Node]| {
        for state in nodes.iter().map(Node::state) {
            fs::create_dir(&state).unwrap();
            let mount = format!("mount -t tmpfs -o size=256k,mode=700 small {}", state.display());
            must(&holder.prefix, &mount);
        }
    };
    let addresses = loopback_addresses(3);
    let prefixes = vec![holder.prefix.clone(); 3];
    let cluster = ClusterBuilder::at(&addresses).prefixes(&prefixes).found_after(small_disks);
    let mut scene = ServiceCluster::of(cluster);

    // Fill the disk of a follower, and make it master.
    let next = (scene.start(ONE) + 1) % 3;
    let fill = format!("cat /dev/zero > {}/filler", scene.node(next).state().display());
    assert_ne!(run(&holder.prefix, ["sh", "-c", &fill]).code, 0, "the disk never filled up");

    scene.cluster.hand_to(scene.name(next));
    scene.await_running_on(next);
}

/// R144
#[test]
fn a_service_that_fails_during_maintenance_is_not_restarted() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(ONE);
    let failure = format!("fail-{}-a-check", scene.name(master));

    // During maintenance, the service's check fails and recovers. That changes the reported state,
    // but does not restart the service.
    scene.node(master).ask(&["maintenance", "on"]).printed();
    scene.order(&failure);
    scene.until(master, "web is down", |it| it.state == ServiceState::Failed);
    fs::remove_file(scene.file(&failure)).unwrap();
    scene.await_running_on(master);

    scene.order(&failure);
    scene.until(master, "web is down again", |it| it.state == ServiceState::Failed);
    assert_eq!(scene.take_steps(master, 1), ["A a start"]);

    // When the maintenance ends, the failed service is restarted.
    scene.node(master).ask(&["maintenance", "off"]).printed();
    assert_eq!(scene.take_steps(master, 2)[..2], ["A a stop planned", "A a start"]);
}

/// R134
#[test]
fn a_restarted_daemon_reports_not_cleaned_up_while_the_stop_keeps_failing() {
    let mut scene = ServiceCluster::new();
    let old = scene.start(ONE);
    let other = (old + 1) % 3;

    scene.order(&format!("fail-{}-a-stop", scene.name(old)));
    scene.kill_everything(old);
    scene.await_not_undone(other, &[old]);

    // Delete the service file before the restart. The node must still remember the step that it had
    // started, and retry that step's `stop` command.
    fs::remove_file(scene.node(old).home.join("services/web.yaml")).unwrap();
    scene.cluster.nodes[old].start();
    let is_failing = |why: &String| why.contains("exited with code 3");
    scene.until(other, "the service runner reports the failing stop", |service| {
        problems(service).iter().any(is_failing)
    });
    assert_eq!(scene.status(other).unwrap().not_undone, [scene.name(old)]);
}

/// R136, R138
#[test]
fn a_failing_stop_of_a_backup_step_keeps_its_node_unfit_until_it_is_confirmed() {
    let mut scene = ServiceCluster::new();
    let old = scene.start(&format!("{ONE}backup: {{start: [STEP, b], stop: [STEP, b]}}\n"));
    scene.take_steps(old, 3);
    let next = (old + 1) % 3;
    let other = (old + 2) % 3;

    scene.order(&format!("fail-{}-b-stop", scene.name(other)));
    scene.cluster.hand_to(scene.name(next));

    let remedy = format!("quorate fence-confirm {}", scene.name(other));
    let cause =
        await_cause(scene.node(next), &format!("cleanup-failed of web on {}", scene.name(other)));
    assert!(cause.advice.contains(&remedy), "{cause:?}");
    assert_ne!(scene.node(next).ask(&["transfer", scene.name(other)]).code, 0);

    scene.node(next).ask(&["fence-confirm", scene.name(other)]).printed();
    assert_eq!(scene.await_ready(), next);
}

/// R136
#[test]
fn a_master_that_stays_after_a_failed_stop_reports_it_until_a_stop_succeeds() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(ONE);
    let failure = format!("fail-{}-a-stop", scene.name(master));

    scene.order(&failure);
    assert_ne!(scene.node(master).ask(&["transfer", scene.name((master + 1) % 3)]).code, 0);
    scene.until(master, "web runs, and a node reports a problem", |service| {
        service.state == ServiceState::Running && !problems(service).is_empty()
    });

    fs::remove_file(scene.file(&failure)).unwrap();
    scene.node(master).ask(&["service", "restart", "web"]).printed();
    assert_eq!(scene.await_ready(), master);
}

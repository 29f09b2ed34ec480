//! Steps whose `stop` fails, records that are lost or cannot be written, and the ways back.

use std::fs;

use quorate_config::wire::services::ServiceState;
use rustix::process::Signal;

use super::{ServiceCluster, TIMING, problems};
use crate::lab::support::findings::await_cause;
use crate::lab::support::network::Holder;
use crate::support::cluster::loopback_addresses;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::{must, run};
use crate::support::node::Node;
use crate::support::polling::eventually;

const ONE: &str = "run: {start: [STEP, a], stop: [STEP, a], check: [STEP, a]}\n";

impl ServiceCluster {
    /// Starts `ONE`, and stops the service everywhere while its `stop` fails on the master.
    fn with_failing_stop() -> (Self, usize) {
        let mut scene = Self::new();
        let master = scene.start(ONE);
        scene.take_steps(master, 1);
        scene.order(&format!("fail-{}-a-stop", scene.name(master)));
        assert_eq!(scene.node(master).ask(&["service", "stop", "web"]).code, 1);
        scene.await_not_undone(master, &[master]);
        (scene, master)
    }

    fn await_not_undone(&self, asked: usize, nodes: &[usize]) {
        let names: Vec<_> = nodes.iter().map(|it| self.name(*it)).collect();
        eventually("the status names them", || {
            self.status(asked).filter(|it| it.not_undone == names)
        });
    }

    fn reload(&self, index: usize, text: &str) {
        self.define(index, "web", text);
        self.node(index).ask(&["service", "set", "web", "grace=29s"]).printed();
    }
}

/// R137
#[test]
fn a_corrected_stop_replaces_one_that_fails() {
    let (scene, master) = ServiceCluster::with_failing_stop();
    scene.reload(master, "run: {start: [STEP, b], stop: [STEP, b]}\n");
    assert_eq!(scene.take_steps(master, 1), ["A b stop lost"]);
    scene.await_not_undone(master, &[]);
}

/// R137
#[test]
fn the_stop_of_a_renamed_program_is_that_of_the_present_file() {
    let mut scene = ServiceCluster::new();
    fs::hard_link(scene.file("step"), scene.file("step-1")).unwrap();
    let master = scene.start(&ONE.replace("STEP", "STEP-1"));
    scene.take_steps(master, 1);
    fs::remove_file(scene.file("step-1")).unwrap();
    (0..3).for_each(|index| scene.define(index, "web", ONE));
    (0..3).for_each(|index| scene.node(index).signal(Signal::HUP));
    assert_eq!(scene.take_steps(master, 2)[0], "A a stop lost");
    scene.await_ready();
}

/// R137
#[test]
fn a_step_for_another_resource_does_not_replace_a_stop_that_fails() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(ONE);
    scene.take_steps(master, 1);
    scene.order(&format!("fail-{}-a-stop", scene.name(master)));
    scene.reload(master, &ONE.replace(", a]", ", b]"));
    scene.await_not_undone(master, &[master]);
    fs::remove_file(scene.file(&format!("fail-{}-a-stop", scene.name(master)))).unwrap();
    assert_eq!(scene.take_steps(master, 1)[0], "A a stop lost");
}

/// R138
#[test]
fn a_confirmation_ends_the_attempts_on_a_node_that_is_alive_and_counts_once() {
    let (scene, master) = ServiceCluster::with_failing_stop();
    scene.node(master).ask(&["fence-confirm", scene.name(master)]).printed();
    scene.until(master, "no node has an obstacle", |it| problems(it).is_empty());
    scene.node(master).ask(&["service", "start", "web"]).printed();
    let next = scene.await_ready();
    scene.order(&format!("fail-{}-a-stop", scene.name(next)));
    scene.node(next).ask(&["service", "stop", "web"]);
    scene.await_not_undone(next, &[next]);
}

/// R135
#[test]
fn a_runner_whose_record_is_gone_stops_the_steps_of_its_files() {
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
    let small_disks = |nodes: &mut [Node]| {
        for state in nodes.iter().map(Node::state) {
            fs::create_dir(&state).unwrap();
            let mount = format!("mount -t tmpfs -o size=256k,mode=700 small {}", state.display());
            must(&holder.prefix, &mount);
        }
    };
    let (addresses, prefixes) = (loopback_addresses(3), vec![holder.prefix.clone(); 3]);
    let cluster =
        ClusterBuilder::at(&addresses).prefixes(&prefixes).timing(TIMING).found_after(small_disks);
    let mut scene = ServiceCluster::of(cluster);
    let next = (scene.start(ONE) + 1) % 3;
    let fill = format!("cat /dev/zero > {}/filler", scene.node(next).state().display());
    assert_ne!(run(&holder.prefix, ["sh", "-c", &fill]).code, 0, "the disk never filled up");
    scene.cluster.hand_to(scene.name(next));
    scene.await_running_on(next);
}

/// R144
#[test]
fn maintenance_leaves_a_service_alone_that_has_gone_down() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(ONE);
    let failure = format!("fail-{}-a-check", scene.name(master));
    scene.node(master).ask(&["maintenance", "on"]).printed();
    scene.order(&failure);
    scene.until(master, "it is down", |it| it.state == ServiceState::Failed);
    fs::remove_file(scene.file(&failure)).unwrap();
    scene.await_running_on(master);
    scene.order(&failure);
    scene.until(master, "it is down again", |it| it.state == ServiceState::Failed);
    assert_eq!(scene.take_steps(master, 1), ["A a start"]);
    scene.node(master).ask(&["maintenance", "off"]).printed();
    assert_eq!(scene.take_steps(master, 2)[..2], ["A a stop planned", "A a start"]);
}

/// R134
#[test]
fn a_new_daemon_reports_its_node_as_not_cleaned_up_while_the_stop_goes_on_failing() {
    let mut scene = ServiceCluster::new();
    let old = scene.start(ONE);
    let other = (old + 1) % 3;
    scene.order(&format!("fail-{}-a-stop", scene.name(old)));
    scene.kill_everything(old);
    scene.await_not_undone(other, &[old]);
    fs::remove_file(scene.node(old).home.join("services/web.yaml")).unwrap();
    scene.cluster.nodes[old].start();
    let is_failing = |why: &String| why.contains("exited with code 3");
    scene.until(other, "its runner reports", |it| problems(it).iter().any(is_failing));
    assert_eq!(scene.status(other).unwrap().not_undone, [scene.name(old)]);
}

/// R136, R138
#[test]
fn a_failing_stop_of_a_backup_step_keeps_its_node_unfit_until_it_is_confirmed() {
    let mut scene = ServiceCluster::new();
    let old = scene.start(&format!("{ONE}backup: {{start: [STEP, b], stop: [STEP, b]}}\n"));
    scene.take_steps(old, 3);
    let (next, other) = ((old + 1) % 3, (old + 2) % 3);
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
    scene.until(master, "it runs, with a problem", |it| {
        it.state == ServiceState::Running && !problems(it).is_empty()
    });
    fs::remove_file(scene.file(&failure)).unwrap();
    scene.node(master).ask(&["service", "restart", "web"]).printed();
    assert_eq!(scene.await_ready(), master);
}

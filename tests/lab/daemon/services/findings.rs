//! Findings about services, as the other nodes and the contacts learn of them.

use std::fs;

use rustix::process::{Signal, kill_process};

use super::ServiceCluster;
use crate::lab::support::findings::{await_all_is_well, await_cause};
use crate::support::shop::Shop;

/// R192, M25
#[test]
fn a_start_that_has_failed_on_a_node_counts_until_it_works_there_and_is_one_incident() {
    let mut scene = ServiceCluster::new();
    let master = scene.start("run: {start: [STEP, a], stop: [STEP, a]}\n");
    let (broken, third) = ((master + 1) % 3, (master + 2) % 3);
    let shop = Shop::told_by(scene.node(master), |_| "watch: {nodes: 15s}\n".to_owned());
    let name = scene.name(broken).to_owned();
    scene.order(&format!("fail-{name}-a-start"));
    scene.cluster.hand_to(&name);
    await_cause(scene.node(third), &format!("start-failed of web on {name}"));
    let web = scene.until(third, "web runs elsewhere", |it| it.nodes.iter().any(|it| !it.ready));
    assert!(web.nodes.iter().all(|it| it.ready == (it.node != name)), "{web:?}");
    shop.await_message("finding start-failed of web", "down");
    fs::remove_file(scene.file(&format!("fail-{name}-a-start"))).unwrap();
    scene.cluster.hand_to(&name);
    await_all_is_well(scene.node(third));
    shop.await_message("finding start-failed of web", "up");
}

/// R192
#[test]
fn a_runner_that_hangs_on_a_follower_is_found() {
    let mut scene = ServiceCluster::new();
    let master = scene.start("run: {command: [STEP, a, stay]}\n");
    let follower = (master + 1) % 3;
    await_all_is_well(scene.node(master));
    let runner = scene.runner(follower);
    kill_process(runner, Signal::STOP).unwrap();
    await_cause(scene.node(master), &format!("runner-down on {}", scene.name(follower)));
    kill_process(runner, Signal::CONT).unwrap();
    await_all_is_well(scene.node(master));
}

//! Services in the record of holders.

use std::fs::{self, OpenOptions};
use std::io::Write;

use super::ServiceCluster;
use crate::support::polling::eventually;

const WITH_STOP: &str = "run: {start: [STEP, a], stop: [STEP, a]}\n";

/// R165
#[test]
fn a_lost_master_is_warned_of_only_if_its_service_had_to_be_stopped() {
    for (text, must_stop) in [(WITH_STOP, true), ("run: {command: [STEP, a, stay]}\n", false)] {
        let mut scene = ServiceCluster::new();
        let old = scene.start(text);
        let name = scene.name(old).to_owned();
        scene.kill_everything(old);
        let other = (old + 1) % 3;
        scene.until(other, "web runs elsewhere", |it| {
            it.node.as_ref().is_some_and(|it| *it != name)
        });
        let named = scene.status(other).unwrap().not_undone;
        assert_eq!(named, Vec::from_iter(must_stop.then_some(name)));
    }
}

/// R171
#[test]
fn a_crashed_daemon_is_not_fenced_while_its_runner_repeats_a_slow_stop() {
    let mut scene = ServiceCluster::new();
    for node in &scene.cluster.nodes {
        let mut file = OpenOptions::new().append(true).open(node.home.join("node.yaml")).unwrap();
        writeln!(file, "hooks: {{fence: [{}], timeout: 2s}}", scene.file("step").display())
            .unwrap();
    }
    let old = scene.start(WITH_STOP);
    fs::write(scene.file("steps"), "").unwrap();
    scene.order("slow-a-lost");
    let name = scene.name(old).to_owned();
    scene.cluster.crash(&name);
    scene.cluster.node(&name).start();
    eventually("a winner has waited for longer than a silent node gets", || {
        let mut reports = (0..3).filter_map(|index| scene.status(index));
        reports.find(|it| it.unfenced == [name.clone()] && it.since_ms > it.dead_after_ms + 3000)
    });
    fs::remove_file(scene.file("slow-a-lost")).unwrap();
    let steps = eventually("the service starts again", || {
        fs::read_to_string(scene.file("steps")).ok().filter(|steps| steps.contains("a start"))
    });
    assert!(!steps.contains("fence"), "{steps}");
}

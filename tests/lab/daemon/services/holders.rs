//! Services in the record of holders.

use std::fs::{self, OpenOptions};
use std::io::Write;

use rustix::fs::{FlockOperation, flock};
use rustix::process::{Signal, kill_process};

use super::ServiceCluster;
use crate::support::growing_file::whole_lines;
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
        whole_lines(scene.file("steps")).ok().filter(|steps| steps.contains("a start"))
    });
    assert!(!steps.contains("fence"), "{steps}");
}

/// Restarts the daemon of the master `old` after a crash, and forgets the steps so far.
fn crash_and_restart(scene: &mut ServiceCluster, old: usize) -> String {
    fs::write(scene.file("steps"), "").unwrap();
    let name = scene.name(old).to_owned();
    scene.cluster.crash(&name);
    scene.cluster.node(&name).start();
    name
}

/// The nodes that have started a step since then, once there is one.
fn starters(scene: &ServiceCluster) -> Vec<String> {
    eventually("the service starts again", || {
        let steps = whole_lines(scene.file("steps")).ok()?;
        let nodes: Vec<_> = steps.lines().filter_map(|it| it.strip_suffix(" a start")).collect();
        (!nodes.is_empty()).then(|| nodes.into_iter().map(str::to_owned).collect())
    })
}

/// R220, R222
#[test]
fn without_a_fence_a_winner_waits_for_a_holder_that_still_stops_and_every_node_says_so() {
    let mut scene = ServiceCluster::new();
    let old = scene.start(&format!("{WITH_STOP}stop: 10m\n"));
    scene.order("slow-a-lost");
    let name = crash_and_restart(&mut scene, old);
    let remedy = format!("quorate fence-confirm {name} on ");
    for index in 0..3 {
        let status = eventually("the node reports the wait", || {
            scene.status(index).filter(|it| it.awaited == [name.clone()])
        });
        let finding = status.findings.iter().find(|it| it.message.contains("starts nothing"));
        assert!(finding.is_some_and(|it| it.advice.contains(&remedy)), "{:?}", status.findings);
        let refusal = scene.node(index).ask(&["transfer"]);
        assert!(refusal.code == 1 && refusal.stderr.contains(&remedy), "{refusal:?}");
        assert_eq!(scene.node(index).ask(&["is-master"]).code, 1);
    }
    let steps = fs::read_to_string(scene.file("steps")).unwrap();
    assert!(!steps.contains("a start"), "{steps}");
    fs::remove_file(scene.file("slow-a-lost")).unwrap();
    assert_eq!(starters(&scene).len(), 1);
}

/// R221
#[test]
fn without_a_fence_a_holder_whose_stop_fails_runs_the_service_again() {
    let mut scene = ServiceCluster::new();
    let old = scene.start(WITH_STOP);
    scene.order(&format!("fail-{}-a-stop", scene.name(old)));
    let name = crash_and_restart(&mut scene, old);
    assert_eq!(starters(&scene), [name]);
}

/// R290
#[test]
fn a_master_whose_disk_and_stop_fail_is_replaced_and_warned_of() {
    let mut scene = ServiceCluster::new();
    let old = scene.start(WITH_STOP);
    let name = scene.name(old);
    scene.take_steps(old, 1);
    scene.order(&format!("fail-{name}-a-stop"));
    // The next write gets an error that is no refusal.
    let spare = scene.node(old).state().join("unfinished");
    eventually("a directory has replaced the spare file", || {
        fs::remove_file(&spare).and_then(|()| fs::create_dir(&spare)).ok()
    });
    assert_eq!(scene.take_steps(old, 1), ["B a start"]);
    eventually("the holder is warned of", || {
        scene.status((old + 1) % 3).filter(|it| it.not_undone == [name] && it.awaited.is_empty())
    });
}

/// Kills the runner of a master with two steps and a command. The next runner does nothing while
/// the returned lock on its directory is held.
fn kill_runner_for_good(scene: &mut ServiceCluster, orders: &[&str]) -> (String, fs::File) {
    let old = scene.start(
        "run: [{start: [STEP, a], stop: [STEP, a]}, {start: [STEP, b], stop: [STEP, b]},\n  \
         {command: [STEP, c, stay]}]\n",
    );
    scene.take_steps(old, 3);
    let (name, runner) = (scene.name(old).to_owned(), scene.runner(old));
    orders.iter().for_each(|it| scene.order(&it.replace("NODE", &name)));
    let directory = scene.node(old).state().join("services");
    fs::rename(&directory, scene.file("moved")).unwrap();
    fs::create_dir(&directory).unwrap();
    let lock = fs::File::open(directory).unwrap();
    flock(&lock, FlockOperation::LockExclusive).unwrap();
    kill_process(runner, Signal::KILL).unwrap();
    (name, lock)
}

/// R250
#[test]
fn a_service_moves_on_when_the_supervisors_of_a_dead_runner_have_stopped_it() {
    let mut scene = ServiceCluster::new();
    let (old, _lock) = kill_runner_for_good(&mut scene, &[]);
    assert_ne!(starters(&scene), [old]);
    assert_eq!(scene.status(0).unwrap().not_undone, [""; 0]);
}

/// R250
#[test]
fn a_winner_waits_if_one_stop_after_the_death_of_a_runner_fails_or_is_cut_short() {
    for order in ["fail-NODE-b-stop", "slow-b-lost"] {
        let mut scene = ServiceCluster::new();
        let (old, _lock) = kill_runner_for_good(&mut scene, &[order]);
        eventually("the winner waits", || scene.status(0).filter(|it| it.awaited == [old.clone()]));
        let steps = fs::read_to_string(scene.file("steps")).unwrap();
        assert!(steps.contains("a stop lost") && !steps.contains("start"), "{steps}");
    }
}

/// R225
#[test]
fn a_renamed_service_starts_only_when_the_stop_under_its_old_name_has_succeeded() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(WITH_STOP);
    scene.take_steps(master, 1);
    scene.order("slow-a-planned");
    scene.define(master, "app", WITH_STOP);
    fs::remove_file(scene.node(master).home.join("services/web.yaml")).unwrap();
    scene.node(master).ask(&["service", "set", "app", "grace=29s"]).printed();
    assert_eq!(scene.take_steps(master, 1), ["A a stop planned"]);
    eventually("the master has the new service", || {
        scene.status(master)?.services.into_iter().find(|it| it.name == "app")
    });
    assert_eq!(fs::read_to_string(scene.file("steps")).unwrap(), "");
    fs::remove_file(scene.file("slow-a-planned")).unwrap();
    assert_eq!(scene.take_steps(master, 1), ["A a start"]);
}

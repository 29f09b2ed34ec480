//! Tests of what a new master does when the former master may not have stopped its services.
//!
//! A *holder* is a current or former master whose services need a cleanup. The cluster remembers
//! each holder until its cleanup has succeeded. In the status report, `not_undone` lists the
//! holders that may still run a part of a service. `awaited` lists those that a newly elected
//! master is waiting for.
//!
//! Two helpers appear throughout:
//!
//! - `scene.order(NAME)` injects a fault by creating the file `NAME`. A file `fail-…` makes a step
//!   fail, and `slow-…` makes it hang.
//! - `take_steps(index, …)` returns the log of the steps that have run. In that log, `A` is the
//!   node `index` and `B` is any other node.

use std::fs::{self, OpenOptions};
use std::io::Write;

use rustix::process::{Signal, kill_process};

use super::ServiceCluster;
use crate::support::growing_file::whole_lines;
use crate::support::polling::eventually;
use crate::support::shop::Shop;

/// The definition of a service that needs a cleanup, because its only step has a `stop` command.
/// `STEP` is a placeholder for the test script that logs each call.
const WITH_STOP: &str = "run: {start: [STEP, a], stop: [STEP, a]}\n";

/// R165
#[test]
fn a_lost_master_causes_a_warning_only_if_its_service_has_a_stop_command() {
    for (text, must_stop) in [(WITH_STOP, true), ("run: {command: [STEP, a, stay]}\n", false)] {
        let mut scene = ServiceCluster::new();
        let old = scene.start(text);
        let name = scene.name(old).to_owned();

        scene.kill_everything(old);
        let other = (old + 1) % 3;
        scene.until(other, "web runs elsewhere", |web| {
            web.node.as_ref().is_some_and(|node| *node != name)
        });

        let not_cleaned_up = scene.status(other).unwrap().not_undone;
        let expected = if must_stop { vec![name] } else { Vec::new() };
        assert_eq!(not_cleaned_up, expected);
    }
}

/// R309
#[test]
fn a_master_whose_daemon_exits_after_a_failed_stop_is_awaited_until_it_has_cleaned_up() {
    let mut scene = ServiceCluster::new();
    let old = scene.start(WITH_STOP);
    let name = scene.name(old).to_owned();
    // On a busy machine, the time between the founding and the start would be told as a blackout.
    let shop =
        Shop::with_webhook(scene.node(old), |_| "watch: {nodes: 10s, quorum: off}\n".to_owned());
    fs::write(scene.file("steps"), "").unwrap();

    let fault = format!("fail-{name}-a-stop");
    scene.order(&fault);
    scene.cluster.node(&name).end(Signal::TERM);
    let alert = shop.await_alerts(&["down"])[0].1.to_string();
    assert!(
        alert.contains("waits and starts nothing") && alert.contains("fence-confirm"),
        "{alert}"
    );

    let finding = eventually("the winner waits for the unreachable node", || {
        let status = scene.status((old + 1) % 3)?;
        status.findings.into_iter().find(|it| it.advice.starts_with("start quorate on"))
    });
    assert!(finding.advice.contains(&format!("quorate fence-confirm {name}")), "{finding:?}");
    let steps = whole_lines(scene.file("steps")).unwrap();
    assert!(!steps.contains("a start"), "{steps}");

    fs::remove_file(scene.file(&fault)).unwrap();
    scene.cluster.node(&name).start();
    assert_eq!(await_nodes_that_start(&scene).len(), 1);
}

/// R171
#[test]
fn a_crashed_daemon_is_not_fenced_while_its_runner_repeats_a_slow_stop() {
    let mut scene = ServiceCluster::new();
    // Configure the logging test script as the `fence` hook of every node. If a node runs the hook,
    // a line appears in the file `steps`.
    for node in &scene.cluster.nodes {
        let mut file = OpenOptions::new().append(true).open(node.home.join("node.yaml")).unwrap();
        writeln!(file, "hooks: {{fence: [{}], timeout: 2s}}", scene.file("step").display())
            .unwrap();
    }
    let old = scene.start(WITH_STOP);
    fs::write(scene.file("steps"), "").unwrap();

    // Crash and restart the master's daemon, which makes the node clean up its service. Creating
    // the file `slow-a-lost` beforehand makes the `stop` command of that cleanup hang.
    scene.order("slow-a-lost");
    let name = scene.name(old).to_owned();
    scene.cluster.crash(&name);
    scene.cluster.node(&name).start();
    eventually("the elected node has delayed fencing for longer than dead_after", || {
        let mut reports = (0..3).filter_map(|index| scene.status(index));
        reports.find(|report| {
            let has_to_fence = report.unfenced == [name.clone()];
            has_to_fence && report.since_ms > report.dead_after_ms + 3000
        })
    });

    fs::remove_file(scene.file("slow-a-lost")).unwrap();
    let steps = eventually("the service starts again", || {
        whole_lines(scene.file("steps")).ok().filter(|steps| steps.contains("a start"))
    });
    assert!(!steps.contains("fence"), "{steps}");
}

/// Clears the log of steps, crashes the daemon of the master `old`, and starts it again. Returns
/// the name of that node.
fn crash_and_restart(scene: &mut ServiceCluster, old: usize) -> String {
    fs::write(scene.file("steps"), "").unwrap();
    let name = scene.name(old).to_owned();
    scene.cluster.crash(&name);
    scene.cluster.node(&name).start();
    name
}

/// Waits until the log of steps shows a start of step `a`, and returns the names of the nodes that
/// have started that step.
fn await_nodes_that_start(scene: &ServiceCluster) -> Vec<String> {
    eventually("the service starts again", || {
        let steps = whole_lines(scene.file("steps")).ok()?;
        let nodes: Vec<_> = steps.lines().filter_map(|it| it.strip_suffix(" a start")).collect();
        (!nodes.is_empty()).then(|| nodes.into_iter().map(str::to_owned).collect())
    })
}

/// R220, R222
#[test]
fn without_a_fence_hook_the_winner_waits_for_a_slow_stop_and_every_node_reports_it() {
    let mut scene = ServiceCluster::new();
    let old = scene.start(&format!("{WITH_STOP}stop: 10m\n"));
    scene.order("slow-a-lost");
    let name = crash_and_restart(&mut scene, old);

    let remedy = format!("quorate fence-confirm {name} on ");
    for index in 0..3 {
        let status = eventually("the node reports the wait", || {
            scene.status(index).filter(|status| status.awaited == [name.clone()])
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
    assert_eq!(await_nodes_that_start(&scene).len(), 1);
}

/// R221
#[test]
fn without_a_fence_hook_a_former_master_whose_stop_fails_runs_the_service_again() {
    let mut scene = ServiceCluster::new();
    let old = scene.start(WITH_STOP);
    scene.order(&format!("fail-{}-a-stop", scene.name(old)));
    let name = crash_and_restart(&mut scene, old);
    assert_eq!(await_nodes_that_start(&scene), [name]);
}

/// R290
#[test]
fn a_master_whose_disk_and_stop_both_fail_is_replaced_with_a_warning() {
    let mut scene = ServiceCluster::new();
    let old = scene.start(WITH_STOP);
    let name = scene.name(old);
    scene.take_steps(old, 1);

    scene.order(&format!("fail-{name}-a-stop"));
    // Simulate a failed disk by making the daemon's next write fail. That write goes to the file
    // `unfinished`, so put a directory in its place. Filling the disk would not do, because the
    // daemon does not treat a full disk as failed.
    let spare = scene.node(old).state().join("unfinished");
    eventually("a directory has replaced the spare file", || {
        fs::remove_file(&spare).and_then(|()| fs::create_dir(&spare)).ok()
    });

    assert_eq!(scene.take_steps(old, 1), ["B a start"]);
    eventually("the status warns that the old master has not cleaned up", || {
        scene
            .status((old + 1) % 3)
            .filter(|status| status.not_undone == [name] && status.awaited.is_empty())
    });
}

/// Starts a service with two steps and a command, and kills the master's service runner.
///
/// `orders` are the faults to inject before the kill. Each is the name of a file whose presence
/// makes a step fail or hang. `NODE` in such a name is replaced by the master's name.
///
/// Returns the master's name and a lock on the runner's directory. The runner that replaces the
/// killed one does nothing until the caller drops that lock.
fn kill_runner_and_block_its_successor(
    scene: &mut ServiceCluster,
    orders: &[&str],
) -> (String, fs::File) {
    let old = scene.start(
        "run: [{start: [STEP, a], stop: [STEP, a]}, {start: [STEP, b], stop: [STEP, b]},\n  \
         {command: [STEP, c, stay]}]\n",
    );
    scene.take_steps(old, 3);

    let name = scene.name(old).to_owned();
    let runner = scene.runner(old);
    orders.iter().for_each(|it| scene.order(&it.replace("NODE", &name)));

    // Block the next service runner by holding the lock on its directory. The current runner still
    // has that lock, so move its directory away, and create and lock a new one in its place.
    let directory = scene.node(old).state().join("services");
    fs::rename(&directory, scene.file("moved")).unwrap();
    fs::create_dir(&directory).unwrap();
    let lock = fs::File::open(directory).unwrap();
    lock.lock().unwrap();

    kill_process(runner, Signal::KILL).unwrap();
    (name, lock)
}

/// R250
#[test]
fn a_service_moves_on_when_the_supervisors_of_a_dead_runner_have_stopped_it() {
    let mut scene = ServiceCluster::new();
    let (old, _lock) = kill_runner_and_block_its_successor(&mut scene, &[]);
    assert_ne!(await_nodes_that_start(&scene), [old]);
    assert_eq!(scene.status(0).unwrap().not_undone, [""; 0]);
}

/// R250
#[test]
fn the_winner_waits_if_a_stop_after_the_runners_death_fails_or_is_cut_short() {
    for order in ["fail-NODE-b-stop", "slow-b-lost"] {
        let mut scene = ServiceCluster::new();
        let (old, _lock) = kill_runner_and_block_its_successor(&mut scene, &[order]);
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

    // On the master, rename the service `web` to `app`. The master must stop `web` first. Creating
    // the file `slow-a-planned` makes that stop hang.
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

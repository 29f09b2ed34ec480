//! Tests of the steps of a service: failures, changes of the service file, and control groups.
//!
//! `scene.order(NAME)` injects a fault by creating the file `NAME`: `fail-…` makes a step fail, and
//! `slow-…` makes it hang. `take_steps(index, …)` returns the log of the steps that have run, in
//! which `A` is the node `index` and `B` is any other node.

use std::fs::{self, File};

use quorate_system::cgroup::{Own, place_in};
use quorate_wire::services::{ServiceReport, ServiceState};
use rustix::process::{Signal, kill_process};

use super::{ONE, ServiceCluster, problems};
use crate::support::cluster_timing::DEAD_AFTER_MS;
use crate::support::command::Running;
use crate::support::polling::eventually;
use crate::support::skipping::skip;

#[test]
fn the_control_group_of_a_step_is_named_after_its_service_and_removed_with_the_step() {
    if Own::check().is_err() {
        return skip("no control group can be made here");
    }

    let mut scene = ServiceCluster::new();

    // Returns a command that writes its own control group to the file `name`, and then runs `rest`.
    let recording_command = |name: &str, rest: &str| {
        format!("[/bin/sh, -c, 'cat /proc/self/cgroup >{}; {rest}']", scene.file(name).display())
    };
    let start = recording_command("start", "");
    let command = recording_command("command", "exec sleep 1000");
    let master =
        scene.start(&format!("run: [{{start: {start}, stop: [STEP, a]}}, {{command: {command}}}]"));

    let mounts = fs::read("/proc/self/mountinfo").unwrap();
    let groups = ["start", "command"].map(|name| {
        eventually("the step has written its control group", || {
            place_in(fs::read(scene.file(name)).ok()?, &mounts)
        })
    });
    assert!(groups.iter().all(|it| it.ends_with("service-web") && it.exists()), "{groups:?}");

    scene.node(master).ask(&["service", "stop", "web"]).printed();
    let is_gone = || groups.iter().all(|it| !it.parent().unwrap().exists());
    eventually("the groups are gone", || is_gone().then_some(()));
}

/// The kernel may count a process in its control group for a moment after it has been reaped, and
/// no signal announces the end of that moment. A stranger in the group has the same effect.
#[test]
fn a_planned_stop_ends_when_the_control_group_empties_after_the_last_child() {
    if Own::check().is_err() {
        return skip("no control group can be made here");
    }

    let mut scene = ServiceCluster::new();
    // A `backup` step has no lease, whose renewals would wake its supervisor.
    let file = scene.file("pid-");
    let command =
        format!("[/bin/sh, -c, 'echo $$ >{}$QUORATE_NODE; exec sleep 1000']", file.display());
    let backup = (scene.start(&format!("{ONE}backup: {{command: {command}}}\nstop: 1h")) + 1) % 3;
    let file = scene.file(&format!("pid-{}", scene.name(backup)));
    let program: u32 =
        eventually("the program runs", || fs::read_to_string(&file).ok()?.trim().parse().ok());
    let groups = fs::read(format!("/proc/{program}/cgroup")).unwrap();
    let group = place_in(&groups, fs::read("/proc/self/mountinfo").unwrap()).unwrap();

    let stranger = Running::start(&[], ["sleep", "1000"], File::create(scene.file("log")).unwrap());
    fs::write(group.join("cgroup.procs"), stranger.pid().as_raw_nonzero().to_string()).unwrap();
    let status_of = |pid: &str| fs::read_to_string(format!("/proc/{pid}/status"));
    let status = status_of(&program.to_string()).unwrap();
    let supervisor = status.lines().find_map(|line| line.strip_prefix("PPid:\t")).unwrap();
    scene.node(backup).signal(Signal::TERM);
    eventually("the supervisor has reaped the program, and waits", || {
        let is_reaped = status_of(&program.to_string()).is_err();
        (is_reaped && status_of(supervisor).unwrap().contains("(sleeping)")).then_some(())
    });

    stranger.signal(Signal::KILL);
    eventually("the step has ended", || (!group.exists()).then_some(()));
}

#[test]
fn a_planned_stop_may_outlast_the_lease_and_is_cut_short_when_the_daemon_dies() {
    let mut scene = ServiceCluster::new();
    let old = scene.start(ONE);

    scene.order("slow-a-planned");
    scene.node(old).signal(Signal::TERM);
    assert_eq!(scene.take_steps(old, 2), ["A a start", "A a stop planned"]);

    let name = scene.name(old).to_owned();
    let began = scene.status(old).unwrap().uptime_ms;
    eventually("two leases have passed", || {
        scene.status(old).filter(|status| status.uptime_ms > began + 2 * DEAD_AFTER_MS)
    });
    assert_eq!(fs::read_to_string(scene.file("steps")).unwrap(), "");

    scene.cluster.crash(&name);
    assert_eq!(scene.take_steps(old, 2), ["A a stop lost", "B a start"]);
}

#[test]
fn the_steps_of_a_killed_runner_are_cleaned_up_by_their_supervisors() {
    let mut scene = ServiceCluster::new();
    let old = scene.start(ONE);
    scene.take_steps(old, 1);
    kill_process(scene.runner(old), Signal::KILL).unwrap();
    assert_eq!(scene.take_steps(old, 1)[0], "A a stop lost");
    scene.await_ready();
}

#[test]
fn a_change_that_could_not_run_on_this_machine_leaves_the_running_service_alone() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(ONE);

    for (text, problem) in [
        ("stop: 5s\nrun: {command: [/nowhere/worker]}", "web.yaml:2: /nowhere does not exist"),
        ("run: {command: [STEP], user: no-such}", "web.yaml:1: /etc/passwd has no user no-such"),
        ("run: {unit: no-such}", "unit no-such"),
        ("interface: no-such", "web.yaml:1: there is no interface no-such"),
    ] {
        scene.define(master, "web", text);
        scene.node(master).signal(Signal::HUP);
        let report =
            scene.until(master, problem, |web| problems(web).iter().any(|it| it.contains(problem)));
        assert_eq!(report.state, ServiceState::Running);
    }

    assert_eq!(scene.status(master).unwrap().objections, [""; 0]);
    assert_eq!(scene.take_steps(master, 1), ["A a start"]);
}

#[test]
fn an_invalid_new_service_file_makes_no_node_unfit() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(ONE);

    scene.define(master, "new", "adress: 192.0.2.10");
    scene.node(master).signal(Signal::HUP);

    for index in 0..3 {
        let is_reported_invalid = |service: &ServiceReport| {
            service.name == "new" && service.reason.as_deref() == Some("its file has a mistake")
        };
        eventually("the node reports the invalid file", || {
            scene.status(index)?.services.into_iter().find(is_reported_invalid)
        });
        assert_eq!(scene.status(index).unwrap().objections, [""; 0]);
    }

    assert_eq!(scene.take_steps(master, 1), ["A a start"]);
    scene.cluster.hand_to(scene.name((master + 1) % 3));
}

#[test]
fn with_on_fail_alert_a_failure_is_reported_but_does_not_make_the_node_unfit() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(
        "run: {start: [STEP, a]}\non_fail: alert\ngrace: 0\ncheck: \
        {command: [STEP, web], every: 100ms}",
    );

    scene.order(&format!("fail-{}-web-check", scene.name(master)));
    // Wait until the step has been started three times. The failing check causes the restarts.
    scene.take_steps(master, 3);

    let report = scene.until(master, "web has failed", |it| it.state == ServiceState::Failed);
    assert!(report.reason.unwrap().ends_with("exit code 3: as ordered"));
    assert_eq!(scene.status(master).unwrap().objections, [""; 0]);
    assert!(scene.node(master).ask(&["doctor", "--all"]).stdout.contains("service-down"));
}

#[test]
fn a_check_with_on_fail_down_reports_an_outage_and_restarts_nothing() {
    let mut scene = ServiceCluster::new();
    let closed = scene.file("closed");
    let master = scene.start(&format!(
        "{ONE}grace: 1h\ncheck: {{command: [/bin/sh, -c, 'test ! -e {}'], every: 100ms, \
         timeout: 1m, on_fail: down}}",
        closed.display()
    ));
    scene.take_steps(master, 1);

    fs::write(&closed, "").unwrap();
    let follower = (master + 1) % 3;
    let report = scene.until(follower, "web is down", |it| it.outage().is_some());
    assert!(report.reason.unwrap().contains("exit code 1"));
    assert_eq!(scene.status(master).unwrap().objections, [""; 0]);
    assert_eq!(scene.take_steps(master, 0), [""; 0]);

    // Cause a failover while the service's check is failing. The new master starts the service, but
    // must not report it as running until the check passes.
    let former = scene.name(master).to_owned();
    scene.cluster.crash(&former);
    let report = scene.until(follower, "the steps run on the next master", |web| {
        let Some(node) = web.node.as_deref() else { return false };
        let state_on_node = web.on(node).and_then(|report| report.state);
        node != former && state_on_node == Some(ServiceState::Running)
    });
    assert_eq!(report.state, ServiceState::Starting, "a failover alone must not end the outage");

    fs::remove_file(&closed).unwrap();
    scene.until(follower, "web runs", |it| it.state == ServiceState::Running);
}

#[test]
fn a_transfer_is_cancelled_if_a_step_cannot_be_stopped() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(ONE);

    scene.order(&format!("fail-{}-a-stop", scene.name(master)));
    let outcome = scene.node(master).ask(&["transfer", scene.name((master + 1) % 3)]);
    assert_ne!(outcome.code, 0, "{}", outcome.stdout);
    // The log must show the original start and a second one; the failed stop in between is not
    // logged. The second start proves that the master has cancelled the transfer and resumed the
    // service.
    assert_eq!(scene.take_steps(master, 2), ["A a start", "A a start"]);
}

#[test]
fn backup_steps_run_on_followers_and_stop_before_the_node_becomes_master() {
    let mut scene = ServiceCluster::new();
    let old = scene.start(&format!("{ONE}backup: {{start: [STEP, b], stop: [STEP, b]}}\n"));
    let mut initial_steps = scene.take_steps(old, 3);
    initial_steps.sort();
    assert_eq!(initial_steps, ["A a start", "B b start", "B b start"]);

    // The service has a step `a` for the master, and a step `b` for the followers. After a
    // handover, the new master (`A` in the log) must stop `b` before it starts `a`. The two other
    // nodes (`B`) must start `b`.
    let new = (old + 1) % 3;
    scene.cluster.hand_to(scene.name(new));
    let steps = scene.take_steps(new, 6);
    let own: Vec<_> = steps.iter().filter(|line| line.starts_with('A')).collect();
    assert_eq!(own, ["A b stop planned", "A a start"]);
    assert_eq!(steps.iter().filter(|line| *line == "B b start").count(), 2, "{steps:?}");
}

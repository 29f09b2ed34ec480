//! Tests of what is killed as a process group: when all of quorate is killed and nothing restarts
//! it, and when a supervisor is too slow to search for processes.
//!
//! A *wrapper* is a script that starts its *worker* without `exec`, so the worker does not get the
//! parent-death signal. The nodes have no control groups, through which another test's supervisor
//! could kill the worker.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use quorate_system::procfs::{self, Process, children_of, status_value};
use rustix::fs::OFlags;
use rustix::process::{Pid, Signal, geteuid, kill_process};

use super::without_cgroups::{kill_all, start, uncontained};
use crate::lab::support::network::require;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::{Running, make_executable, run};
use crate::support::jobs::ONE_SLOT;
use crate::support::polling::{child_of, eventually};
use crate::support::run_cluster::{RunCluster, keeper_of};
use crate::support::services::{ServiceCluster, is_ready};
use crate::support::skipping::skip;

/// The wrapper and its worker. With `waits`, the wrapper runs as long as the worker. With `leaves`,
/// the wrapper exits at once. With `obeys`, it appends 0 to the shared log on SIGTERM. The worker
/// appends its id to that log until the test removes the directory.
const WRAPPER: &str = r#"#!/bin/sh
case $1 in
waits) "$0" works; exit ;;
leaves) "$0" works > /dev/null 2>&1 & ;;
obeys) trap 'echo 0 >> "${0%/*}/shared"; exit' TERM; "$0" works & wait ;;
works) trap '' HUP; while echo $$ >> "${0%/*}/shared"; do sleep 0.05; done ;;
esac
"#;

/// Initializes one node whose node.yaml has the lines `more`, without starting its daemon. Returns
/// the path of the wrapper too, which replaces `WRAPPER` in `more`.
fn founded(more: &str) -> Option<(RunCluster, String)> {
    let mut wrapper = String::new();
    let cluster = ClusterBuilder::of(1).prefixes(&[uncontained()?]).found_after(|nodes| {
        wrapper = nodes[0].home.with_file_name("wrapper").display().to_string();
        fs::write(&wrapper, WRAPPER).unwrap();
        make_executable(&wrapper);
        nodes[0].more = more.replace("WRAPPER", &wrapper);
    });

    let stage = RunCluster::over(cluster);
    fs::write(stage.shared(), "").unwrap();
    fs::set_permissions(stage.shared(), Permissions::from_mode(0o666)).unwrap();
    Some((stage, wrapper))
}

/// Starts one node whose service `web` has the single `step`.
fn with_step(step: &str) -> Option<RunCluster> {
    let (stage, wrapper) = founded("")?;
    let mut services = ServiceCluster::of(stage.cluster);
    services.define(0, "web", &format!("run: {}\n", step.replace("WRAPPER", &wrapper)));
    services.cluster.start();
    if step.contains("leaves") {
        services.until(0, "the start has succeeded", is_ready);
    }
    Some(RunCluster::over(services.cluster))
}

fn await_worker(stage: &RunCluster) -> i32 {
    eventually("the worker runs", || stage.terms().first().copied()).try_into().unwrap()
}

fn await_death(pid: i32) {
    eventually(&format!("process {pid} is dead"), || {
        Process::read(pid).unwrap().is_none_or(|process| process.is_dead()).then_some(())
    });
}

fn assert_keeps_working(stage: &RunCluster) {
    let lines = stage.terms().len();
    eventually("the worker continues", || (stage.terms().len() > lines + 3).then_some(()));
}

/// Waits for the worker, and then kills the daemon, the service runner and the runner's supervisors
/// without letting any of them react. Returns the worker's id.
fn kill_daemon_and_runner(stage: &mut RunCluster) -> i32 {
    let worker = await_worker(stage);
    let runner = child_of(stage.cluster.nodes[0].pid(), "service-runner");
    stage.cluster.nodes[0].signal(Signal::STOP);
    kill_process(runner, Signal::STOP).unwrap();
    eventually("the runner is stopped", || {
        Process::read(runner.as_raw_pid()).unwrap().filter(Process::is_stopped)
    });

    let supervisors = children_of(runner.as_raw_pid()).unwrap();
    for pid in supervisors.into_iter().chain([runner.as_raw_pid()]) {
        kill_process(Pid::from_raw(pid).unwrap(), Signal::KILL).unwrap();
        await_death(pid);
    }
    stage.cluster.crash("alpha");
    worker
}

/// Starts a node whose `hook` is the waiting wrapper, and then kills the daemon and the hook
/// supervisor. Returns the worker's id too.
fn kill_during(hook: &str) -> Option<(RunCluster, i32)> {
    let (mut stage, _) = founded(&format!("hooks:\n  {hook}: [WRAPPER, waits]\n  timeout: 10m\n"))?;
    stage.cluster.node("alpha").start();
    let worker = await_worker(&stage);

    let supervisor = child_of(stage.cluster.nodes[0].pid(), "hooks.lock");
    stage.cluster.nodes[0].signal(Signal::STOP);
    kill_process(supervisor, Signal::KILL).unwrap();
    await_death(supervisor.as_raw_pid());
    stage.cluster.crash("alpha");
    Some((stage, worker))
}

/// Delays system calls of `supervisor` as strace's `options` say, until the result is dropped.
fn slow_down(supervisor: Pid, options: &str) -> Running {
    let pid = supervisor.as_raw_pid().to_string();
    let strace = format!("strace -p {pid} {options}");
    let tracer = Running::start(&[], strace.split(' '), fs::File::create("/dev/null").unwrap());
    eventually("strace has attached", || {
        status_value(&pid, "TracerPid").filter(|tracer| tracer != "0")
    });
    tracer
}

/// F99
#[test]
fn the_worker_of_quorate_run_and_of_a_job_dies_with_quorate() {
    for flags in [&[][..], &ONE_SLOT] {
        let Some((mut stage, wrapper)) = founded("") else { return };
        stage.cluster.start();
        stage.cluster.await_settled();
        let client = start(&stage, &[], "alpha", flags, &[&wrapper, "waits"]);
        let worker = await_worker(&stage);

        kill_all(&mut stage, &client);
        await_death(worker);
    }
}

/// F99
#[test]
fn the_worker_of_a_program_on_the_command_line_dies_with_quorate() {
    let Some((mut stage, wrapper)) = founded("") else { return };
    stage.cluster.node("alpha").arguments = vec!["--".into(), wrapper, "waits".into()];
    stage.cluster.start();
    await_death(kill_daemon_and_runner(&mut stage));
}

/// F99
#[test]
fn a_worker_in_a_process_group_of_its_own_dies_with_quorate() {
    for prefix in ["timeout 1h", "setsid -w"] {
        let step = format!("{{command: [/bin/sh, -c, '{prefix} WRAPPER waits; exit']}}");
        let Some(mut stage) = with_step(&step) else { return };
        let group = procfs::group_of(await_worker(&stage)).unwrap();

        let runner = child_of(stage.cluster.nodes[0].pid(), "service-runner");
        let supervisor = keeper_of(runner).as_raw_pid();
        eventually("the supervisor has seen the group", || {
            // The shell's group and the worker's have two ends each.
            let files = fs::read_dir(format!("/proc/{supervisor}/fdinfo")).unwrap().flatten();
            let armed = files.filter(|file| has_async_flag(&file.path())).count();
            (armed == 4).then_some(())
        });

        await_death(kill_daemon_and_runner(&mut stage));
        await_death(group);
    }
}

/// Returns whether the descriptor that `fdinfo` describes is an end of an armed kill switch.
fn has_async_flag(fdinfo: &Path) -> bool {
    let text = fs::read_to_string(fdinfo).unwrap_or_default();
    let flags = text.lines().find_map(|line| line.strip_prefix("flags:"));
    flags.is_some_and(|it| u32::from_str_radix(it.trim(), 8).unwrap() & OFlags::ASYNC.bits() != 0)
}

/// F99
#[test]
fn the_worker_of_a_service_with_another_user_dies_with_quorate() {
    if !geteuid().is_root() {
        return skip("only root can start a program as another user");
    }
    let Some(mut stage) = with_step("{command: [WRAPPER, waits], user: nobody}") else { return };
    await_death(kill_daemon_and_runner(&mut stage));
}

/// F99
#[test]
fn the_worker_of_an_unfinished_start_dies_with_quorate() {
    let step = "{start: [WRAPPER, waits], stop: [WRAPPER], timeout: 10m}";
    let Some(mut stage) = with_step(step) else { return };
    await_death(kill_daemon_and_runner(&mut stage));
}

#[test]
fn a_worker_that_a_successful_start_has_left_outlives_quorate() {
    let step = "{start: [WRAPPER, leaves], stop: [WRAPPER]}";
    let Some(mut stage) = with_step(step) else { return };
    kill_daemon_and_runner(&mut stage);
    assert_keeps_working(&stage);
}

/// F99
#[test]
fn the_worker_of_an_unfinished_master_hook_dies_with_quorate() {
    let Some((_stage, worker)) = kill_during("master") else { return };
    await_death(worker);
}

#[test]
fn the_worker_of_an_unfinished_cleanup_outlives_quorate() {
    let Some((stage, _)) = kill_during("backup") else { return };
    assert_keeps_working(&stage);
}

/// Each process adds ten seconds to a scan, which therefore takes longer than the test waits. The
/// daemon and the client are stopped, so that only the supervisor can kill the worker.
#[test]
fn a_slow_scan_does_not_delay_the_kill_of_a_program() {
    let Some(()) = require(&["strace"]) else { return };
    let Some((mut stage, wrapper)) = founded("") else { return };
    stage.cluster.start();
    stage.cluster.await_settled();
    let client = start(&stage, &[], "alpha", &[], &[&wrapper, "waits"]);
    let worker = await_worker(&stage);

    let _tracer = slow_down(keeper_of(client.pid()), "-e inject=?open,openat:delay_enter=10s");
    stage.cluster.nodes[0].signal(Signal::STOP);
    client.signal(Signal::STOP);
    await_death(worker);
}

/// The scan takes longer than one lease, but the node renews its lease meanwhile.
#[test]
fn a_slow_scan_does_not_turn_a_planned_stop_into_a_kill() {
    let Some(()) = require(&["strace"]) else { return };
    let Some((mut stage, wrapper)) = founded("") else { return };
    stage.cluster.start();
    stage.cluster.await_settled();
    let client = start(&stage, &[], "alpha", &["--grace", "2m"], &[&wrapper, "obeys"]);
    await_worker(&stage);

    let options = "-P /proc -e inject=getdents64:delay_enter=6s:when=1";
    let _tracer = slow_down(keeper_of(client.pid()), options);
    stage.cluster.nodes[0].signal(Signal::TERM);
    eventually("the program has handled SIGTERM", || stage.terms().contains(&0).then_some(()));
}

#[test]
fn a_slow_scan_does_not_delay_the_kill_of_what_a_hook_has_left() {
    let Some(()) = require(&["strace"]) else { return };
    let Some((mut stage, _)) = founded("hooks:\n  master: [WRAPPER, leaves]\n") else { return };
    stage.cluster.start();
    stage.cluster.await_settled();
    let worker = await_worker(&stage);

    let supervisor = child_of(stage.cluster.nodes[0].pid(), "hooks.lock");
    let _tracer = slow_down(supervisor, "-P /proc -e inject=getdents64:delay_enter=600s");
    assert_keeps_working(&stage);
    stage.cluster.crash("alpha");
    await_death(worker);
}

/// strace delays each new pair of sockets by a second, in which a launcher that did not wait would
/// run CMD.
#[test]
fn a_program_starts_only_after_its_supervisor_has_armed_the_kill_switch() {
    let Some(()) = require(&["strace"]) else { return };
    let stage = RunCluster::of(1);
    let strace = "strace -f -o /dev/null -e inject=socketpair:delay_enter=1000000";
    let prefix: Vec<String> = strace.split(' ').map(str::to_owned).collect();

    // The flags are octal, and 020000 is `O_ASYNC`.
    let count_armed = "cat /proc/$PPID/fdinfo/* 2>/dev/null | grep -c '^flags:.*2....$'";
    let (_, line) = stage.line("alpha", &[], &["sh", "-c", count_armed]);
    assert_eq!(run(&prefix, line).printed(), "2\n");
}

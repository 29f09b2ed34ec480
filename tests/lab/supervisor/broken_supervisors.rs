//! Tests of `quorate run` when its own processes hang or are killed, together and repeatedly.
//!
//! The *client* is the `quorate run` process. The *supervisor* is the client's child, and starts
//! the program. The program must be dead before its node votes again, and the node must eventually
//! vote.

use std::fs::{self, File};
use std::path::PathBuf;
use std::time::Duration;

use quorate_system::cgroup::Own;
use quorate_system::procfs::status_value;
use rustix::process::{Pid, Resource, Rlimit, Signal, kill_process, prlimit};

use super::containment::without_cgroups;
use crate::lab::support::extensions::freeze_run;
use crate::lab::support::network::require;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::cluster_timing::DEAD_AFTER_MS;
use crate::support::command::Running;
use crate::support::polling::{eventually, mentions};
use crate::support::run_cluster::{RunCluster, SHORT_GRACE, keeper_of};
use crate::support::skipping::skip;
use crate::support::time_scale::now;

/// A frozen control group. No signal resumes its processes. Dropping the value kills them and
/// removes the group.
struct Freezer {
    group: PathBuf,
}

impl Freezer {
    /// Moves `processes` into a new control group and freezes the group. Returns `None` if this
    /// machine does not allow that.
    fn over(processes: &[Pid]) -> Option<Self> {
        let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
        let mounts = fs::read_to_string("/proc/self/mountinfo").ok()?;
        let name = format!("quorate-test-{}", std::process::id());
        let group = quorate_system::cgroup::place_in(&groups, &mounts)?.join(name);
        fs::create_dir(&group).ok()?;
        let freezer = Self { group };

        for pid in processes {
            fs::write(freezer.group.join("cgroup.procs"), pid.as_raw_nonzero().to_string()).ok()?;
        }
        fs::write(freezer.group.join("cgroup.freeze"), "1").ok()?;
        Some(freezer)
    }
}

impl Drop for Freezer {
    fn drop(&mut self) {
        // Thaw and kill the processes, because only an empty group can be removed.
        fs::write(self.group.join("cgroup.freeze"), "0").unwrap_or(());
        fs::write(self.group.join("cgroup.kill"), "1").unwrap_or(());
        eventually("the group is empty", || fs::remove_dir(&self.group).ok());
    }
}

/// Returns the name of a node other than `name`.
fn other(name: &str) -> &'static str {
    if name == "alpha" { "bravo" } else { "alpha" }
}

/// Tests a handover while quorate's own processes are frozen:
///
/// 1. Starts a program on the master. The program ignores SIGTERM.
/// 2. Calls `freeze` with the PID of the `quorate run` process. If `freeze` returns a `Freezer`, it
///    is kept until after step 4.
/// 3. Transfers mastership.
/// 4. Asserts that another node takes over and that the program is dead.
///
/// Returns the cluster and the log of the former master.
fn hands_over_with(freeze: impl FnOnce(Pid) -> Option<Freezer>) -> (RunCluster, String) {
    let mut stage = RunCluster::of(3);
    let (master, term) = stage.cluster.await_settled();
    let client = stage.start(&master, &[SHORT_GRACE], "stubborn");
    stage.await_term_after(0);

    let _freezer = freeze(client.pid());
    // The handover may time out, so ignore the result of `transfer`. All that matters is that
    // another node becomes master, and that the old master follows it.
    stage.cluster.node(&master).ask(&["transfer", other(&master)]);

    let (next, later) = stage.cluster.await_settled();
    assert!(next != master && later > term, "{next} in {later} after {master} in {term}");
    assert!(
        stage.running_pids().is_empty(),
        "a process outlived its term: {:?}",
        stage.running_pids()
    );
    let log = stage.cluster.node(&master).log();
    (stage, log)
}

/// F35
#[test]
fn a_stopped_client_gets_sigcont_and_its_node_votes_again() {
    let (_, log) = hands_over_with(|client| {
        kill_process(client, Signal::STOP).unwrap();
        None
    });
    assert!(log.contains("sent SIGCONT"), "{log}");
}

/// F35
#[test]
fn a_stopped_client_does_not_delay_a_planned_stop_for_its_grace_period() {
    let mut stage = RunCluster::of(1);
    let mut client = stage.start("alpha", &["--grace=1h"], "plain");
    stage.await_term_after(0);

    freeze_run(client.pid());
    stage.cluster.stop("alpha");
    assert_eq!(client.wait(), 75);
}

/// F36
#[test]
fn a_stopped_client_and_supervisor_get_sigcont_and_their_node_votes_again() {
    let (_, log) = hands_over_with(|client| {
        freeze_run(client);
        None
    });
    assert!(log.contains("sent SIGCONT"), "{log}");
}

/// F36
#[test]
fn a_stopped_supervisor_kills_its_program_without_help_from_daemon_or_client() {
    let mut stage = RunCluster::of(1);
    let client = stage.start("alpha", &[], "stubborn");
    stage.await_term_after(0);

    freeze_run(client.pid());
    stage.cluster.crash("alpha");
    stage.await_all_exited();
}

/// F36
#[test]
fn the_daemon_kills_a_program_whose_client_and_supervisor_stay_frozen() {
    let mut is_frozen = false;
    let (_, log) = hands_over_with(|client| {
        let freezer = Freezer::over(&[client, keeper_of(client)]);
        is_frozen = freezer.is_some();
        if !is_frozen {
            skip("no control group can be made here");
        }
        freezer
    });

    assert!(!is_frozen || log.contains("killing the remaining"), "{log}");
}

/// F61
#[test]
fn a_client_and_supervisor_without_descriptors_or_memory_still_kill_their_program() {
    if Own::check().is_err() {
        return skip("no control group can be made here");
    }

    let mut stage = RunCluster::of(3);
    let (master, _) = stage.cluster.await_settled();
    let names: Vec<_> = stage.cluster.nodes.iter().map(|node| node.name.clone()).collect();
    let clients: Vec<_> = names.iter().map(|name| stage.start(name, &[], "stubborn")).collect();
    let term = stage.await_term_after(0);
    let client = &clients[names.iter().position(|name| *name == master).unwrap()];

    // The supervisor enters the program's control group to start the program, and then leaves it
    // again. Wait until it has left, before lowering its resource limits below.
    let group = |pid: Pid| fs::read(format!("/proc/{}/cgroup", pid.as_raw_nonzero())).unwrap();
    eventually("the supervisor has left the group of its program", || {
        (group(client.pid()) == group(keeper_of(client.pid()))).then_some(())
    });

    let none = Rlimit { current: Some(0), maximum: Some(0) };
    for pid in [client.pid(), keeper_of(client.pid())] {
        for resource in [Resource::Nofile, Resource::Data, Resource::Memlock] {
            prlimit(Some(pid), resource, none).unwrap();
        }
    }

    stage.cluster.crash(&master);

    assert!(stage.await_term_after(term) > term);
    let is_of_old_master = |pid: &i32| mentions(*pid, "environ", &format!("QUORATE_NODE={master}"));
    assert_eq!(stage.running_pids().into_iter().find(is_of_old_master), None);
    stage.assert_no_overlap();
}

/// F61: musl needs new memory to list a directory. glibc usually has some left, so strace injects
/// the error.
#[test]
fn a_supervisor_that_cannot_list_processes_kills_its_program_without_a_control_group() {
    let Some(()) = require(&["strace"]) else { return };
    let Some(prefix) = without_cgroups() else { return };
    let mut cluster = ClusterBuilder::of(1).prefixes(&[prefix]).found();
    cluster.start();
    cluster.await_settled();
    let mut stage = RunCluster::over(cluster);
    let client = stage.start("alpha", &[], "stubborn");
    stage.await_term_after(0);

    let supervisor = keeper_of(client.pid()).as_raw_pid().to_string();
    let line = format!("strace -e inject=getdents64:error=ENOMEM -p {supervisor}");
    let log = File::create(stage.cluster.place().join("strace")).unwrap();
    let _tracer = Running::start(&[], line.split(' '), log);
    eventually("strace has attached to the supervisor", || {
        status_value(&supervisor, "TracerPid").filter(|tracer| tracer != "0")
    });

    client.signal(Signal::STOP);
    stage.cluster.crash("alpha");
    stage.await_all_exited();
}

/// When a node becomes master, its daemon sends `quorate run` a *grant*, the permission to start
/// the program. Here `quorate run` is suspended and never reads the grant, so no program starts.
/// When the node loses mastership, it has nothing to kill and must be able to vote again.
#[test]
fn a_client_that_never_read_its_grant_does_not_keep_its_node_from_voting() {
    let mut stage = RunCluster::of(3);
    let (master, term) = stage.cluster.await_settled();
    let next = other(&master);
    let mut client = stage.start(next, &["--restart"], "plain");

    // Suspend the client with SIGSTOP, and make sure that it stays suspended. The daemon resumes a
    // client that has a supervisor process, and this client has started one in advance. So kill
    // that supervisor first.
    let supervisor = keeper_of(client.pid());
    kill_process(supervisor, Signal::KILL).unwrap();
    let entry = PathBuf::from(format!("/proc/{}", supervisor.as_raw_nonzero()));
    eventually("the supervisor is reaped", || (!entry.exists()).then_some(()));
    client.signal(Signal::STOP);

    // Move mastership to the node of the stopped client, and back.
    let before_grant = now();
    stage.cluster.node(&master).ask(&["transfer", next]).printed();
    stage.cluster.await_settled_on(next, &[&master]);
    stage.cluster.node(next).ask(&["transfer", &master]).printed();
    let (again, later) = stage.cluster.await_settled();
    assert!(again == master && later > term);

    // The suspended client was sent a grant (the permission to start its program), but has not read
    // it. The client might resume and use the grant at any time. So the second transfer has to wait
    // until the grant expires, which takes more than half of `dead_after`.
    let half_a_lease = Duration::from_millis(DEAD_AFTER_MS / 2);
    assert!(now() - before_grant > half_a_lease, "the unread grant is still valid");
    assert!(stage.terms().is_empty());

    // Once resumed, the client works normally and starts the program when its node becomes master
    // again.
    client.signal(Signal::CONT);
    stage.cluster.node(&master).ask(&["transfer", next]).printed();
    assert!(stage.await_term_after(0) > later);
    client.signal(Signal::TERM);
    // 143 is the exit code of a process that SIGTERM has ended.
    assert!([0, 143].contains(&client.wait()));
}

/// A process can escape from both the `quorate run` client and its supervisor. The daemon then
/// finds it through the program's control group, if control groups are available.
/// F99
#[test]
fn a_process_that_survives_its_client_and_supervisor_is_killed_via_its_control_group() {
    let stage = RunCluster::of(1);
    let client = stage.start("alpha", &[], "stubborn");
    stage.await_term_after(0);
    let Some(group) = group_of(&stage) else {
        return skip("no control group can be made here");
    };

    let both = freeze_run(client.pid());
    both.iter().for_each(|pid| kill_process(*pid, Signal::KILL).unwrap());

    stage.await_all_exited();
    eventually("the control group is removed", || (!group.exists()).then_some(()));
}

/// Returns the control group of the running program, if `quorate run` has created one for it.
fn group_of(stage: &RunCluster) -> Option<PathBuf> {
    let pid = *stage.running_pids().first()?;
    let groups = fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?;
    let mounts = fs::read_to_string("/proc/self/mountinfo").ok()?;
    let group = quorate_system::cgroup::place_in(&groups, &mounts)?;

    let is_own =
        group.file_name().is_some_and(|name| name.to_str().unwrap().starts_with("quorate-run-"));
    is_own.then_some(group)
}

#[test]
fn a_control_group_is_removed_when_its_program_has_ended() {
    let stage = RunCluster::of(1);
    let mut client = stage.start("alpha", &[], "stubborn");
    stage.await_term_after(0);
    let group = group_of(&stage);

    // The first SIGTERM makes the client ask the program to stop, but the program ignores that.
    // Keep sending SIGTERM until the client has killed the program and exited.
    client.signal(Signal::TERM);
    let client_pid = client.pid();
    eventually("the client has exited", || {
        kill_process(client_pid, Signal::TERM).is_err().then_some(())
    });

    // 137 is the exit code of a program that SIGKILL has ended.
    assert_eq!(client.wait(), 137);
    assert!(stage.running_pids().is_empty());
    match group {
        Some(group) => assert!(!group.exists()),
        None => skip("no control group can be made here"),
    }
}

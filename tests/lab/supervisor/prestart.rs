//! Tests of the supervisor that `quorate run` (the client) starts in advance, while it waits for
//! mastership.
//!
//! When the node has become master, the daemon sends the client a *grant*, which is the permission
//! to start the program. Starting the supervisor before the grant must not change how the program
//! runs or ends. The program must start even if the waiting supervisor was killed or stopped.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use crate::support::cluster_timing::DEAD_AFTER_MS;
use crate::support::command::Running;
use crate::support::polling::eventually;
use crate::support::run_cluster::{RunCluster, keeper_of};
use crate::support::skipping::skip;
use crate::support::time_scale::now;

/// A duration longer than any lease in these tests. Waiting this long makes sure that an earlier
/// lease has expired.
const LONGER_THAN_LEASE: Duration = Duration::from_millis(DEAD_AFTER_MS + 1_000);

/// Starts three nodes, and a client that waits for mastership on a follower. Returns the cluster,
/// the follower's name and the client.
fn with_waiting_client() -> (RunCluster, String, Running) {
    let stage = RunCluster::of(3);
    let (master, _) = stage.cluster.await_settled();
    let next = if master == "alpha" { "bravo" } else { "alpha" };
    let client = stage.start(next, &["--restart"], "stubborn");
    (stage, next.to_owned(), client)
}

/// Transfers mastership to the node `to`.
fn hand_over(stage: &mut RunCluster, to: &str) {
    let (master, _) = stage.cluster.await_settled();
    let master = stage.cluster.nodes.iter().find(|node| node.name == master).unwrap();
    // Retry, because a node that has just started does not vote yet and cannot take over.
    eventually("the transfer succeeds", || (master.ask(&["transfer", to]).code == 0).then_some(()));
}

/// Returns the control group of the process `pid`, or `None` if the system has no control groups.
fn group_of(pid: i32) -> Option<PathBuf> {
    let groups = fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?;
    let mounts = fs::read_to_string("/proc/self/mountinfo").ok()?;
    quorate_system::cgroup::place_in(&groups, &mounts)
}

/// Waits until `supervisor` has entered its own control group, and returns the group's path.
/// Returns `None` if this machine does not allow creating control groups.
fn own_group(supervisor: Pid) -> Option<PathBuf> {
    // Find out whether control groups can be created here.
    let trial_name = format!("quorate-test-ready-{}", supervisor.as_raw_nonzero());
    let trial_group = group_of(std::process::id().cast_signed()).map(|here| here.join(trial_name));
    let Some(trial_group) = trial_group.filter(|group| fs::create_dir(group).is_ok()) else {
        skip("no control group can be made here");
        return None;
    };
    fs::remove_dir(&trial_group).unwrap();

    let name = format!("quorate-run-{}", supervisor.as_raw_nonzero());
    let is_own = |group: &Path| group.file_name().is_some_and(|found| found == name.as_str());
    Some(eventually("the supervisor is in its own control group", || {
        group_of(supervisor.as_raw_nonzero().get()).filter(|group| is_own(group))
    }))
}

/// Returns whether the process is a zombie or does not exist.
fn is_gone(pid: Pid) -> bool {
    let stat = fs::read_to_string(format!("/proc/{}/stat", pid.as_raw_nonzero()));
    stat.is_ok_and(|stat| stat.contains(") Z")) || kill_process(pid, Signal::CONT).is_err()
}

#[test]
fn a_supervisor_that_waited_longer_than_a_lease_enforces_the_lease_of_its_grant() {
    let (mut stage, next, client) = with_waiting_client();
    let supervisor = keeper_of(client.pid());
    let group = own_group(supervisor);

    let ready = now();
    eventually("every earlier lease has expired", || {
        (now() - ready > LONGER_THAN_LEASE).then_some(())
    });
    assert!(stage.running_pids().is_empty(), "the program ran on a follower");

    hand_over(&mut stage, &next);
    let term = stage.await_term_after(0);
    assert_eq!(keeper_of(client.pid()), supervisor, "another supervisor was started for the grant");

    // The program starts inside the control group. The supervisor leaves the group, so that killing
    // the group does not kill the supervisor.
    if let Some(group) = group {
        let living = stage.running_pids();
        assert!(living.iter().all(|pid| group_of(*pid).is_none_or(|found| found == group)));
        let supervisor = supervisor.as_raw_nonzero().get();
        eventually("the supervisor has left the group", || {
            (group_of(supervisor)? != group).then_some(())
        });
    }

    // Wait until the lease under which the program started has expired. The program must still run,
    // because the lease has been extended meanwhile.
    let began = now();
    eventually("the lease of the grant has expired", || {
        (now() - began > LONGER_THAN_LEASE).then_some(())
    });
    assert!(!stage.running_pids().is_empty(), "the program ended during the mastership");

    // Stop the client and the daemon, so that the supervisor gets no more lease extensions. Its own
    // timer must then make it kill the program.
    client.signal(Signal::STOP);
    stage.cluster.node(&next).signal(Signal::STOP);
    stage.await_all_exited();

    stage.cluster.node(&next).signal(Signal::CONT);
    client.signal(Signal::CONT);
    stage.cluster.await_settled();
    assert!(stage.terms().iter().all(|written| *written >= term));
    stage.assert_no_overlap();
}

#[test]
fn a_waiting_supervisor_exits_with_its_client_and_removes_its_control_group() {
    for signal in [Signal::TERM, Signal::KILL] {
        let (stage, _, mut client) = with_waiting_client();
        let supervisor = keeper_of(client.pid());
        let group = own_group(supervisor);

        if signal == Signal::KILL {
            // Suspend the supervisor with SIGSTOP first. It must be resumed automatically when the
            // client dies, so that it can exit.
            kill_process(supervisor, Signal::STOP).unwrap();
        }
        client.signal(signal);
        if signal == Signal::TERM {
            assert_eq!(client.wait(), 143);
        }

        eventually("the supervisor has exited", || is_gone(supervisor).then_some(()));
        eventually("the control group is removed", || {
            group.as_ref().is_none_or(|group| !group.exists()).then_some(())
        });
        assert!(stage.terms().is_empty());
    }
}

#[test]
fn the_program_starts_even_if_the_waiting_supervisor_was_killed_or_stopped() {
    for signal in [Signal::KILL, Signal::STOP] {
        let (mut stage, next, client) = with_waiting_client();
        let supervisor = keeper_of(client.pid());
        kill_process(supervisor, signal).unwrap();

        hand_over(&mut stage, &next);
        stage.await_term_after(0);
        // The client must keep a supervisor that got SIGSTOP, and must replace one that got
        // SIGKILL.
        assert_eq!(keeper_of(client.pid()) == supervisor, signal == Signal::STOP);

        client.signal(Signal::KILL);
        stage.await_all_exited();
    }
}

#[test]
fn a_waiting_supervisor_is_replaced_when_the_client_reconnects_to_the_daemon() {
    let (mut stage, next, client) = with_waiting_client();
    let supervisor = keeper_of(client.pid());

    stage.cluster.crash(&next);
    // `supervisor` is the process that the client started before the daemon crashed. Watch its
    // /proc entry, which disappears once the client has reaped it.
    let path = format!("/proc/{}", supervisor.as_raw_nonzero());
    stage.cluster.node(&next).start();
    eventually("the first supervisor is reaped", || (!Path::new(&path).exists()).then_some(()));
    assert_ne!(keeper_of(client.pid()), supervisor);

    hand_over(&mut stage, &next);
    stage.await_term_after(0);
}

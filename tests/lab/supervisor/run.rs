//! Tests of `quorate run` when its node is cut off from the network, and when daemons restart.
//!
//! A *stubborn* program ignores SIGTERM, and has a child in a separate session.

use crate::lab::support::namespace_cluster::NamespaceCluster;
use crate::support::command::Running;
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::run_cluster::{RunCluster, SHORT_GRACE};

#[test]
fn a_stubborn_program_on_an_isolated_node_is_dead_before_the_next_master_acts() {
    let Some(namespaces) = NamespaceCluster::of(3) else { return };
    let NamespaceCluster { network, cluster, .. } = namespaces;
    RunCluster::over(cluster).assert_fails_over_after(|_, master| {
        assert_eq!(master, "alpha");
        [1, 2].iter().for_each(|other| network.cut(0, *other));
    });
}

/// F96, F101: after a daemon has crashed, its programs may run on until the deadline at which their
/// supervisors kill them. The restarted daemon must stay out of elections until that deadline has
/// passed.
#[test]
fn a_stubborn_program_is_dead_before_the_next_term_if_its_daemon_restarts_at_once() {
    for count in [1, 3] {
        RunCluster::of(count).assert_fails_over_after(|cluster, master| {
            cluster.crash(master);
            cluster.node(master).start();
        });
    }
}

/// F27
#[test]
fn a_stubborn_program_is_dead_before_the_next_term_if_all_daemons_crash_and_restart() {
    RunCluster::of(3).assert_fails_over_after(|cluster, _| {
        ["alpha", "bravo", "charlie"].iter().for_each(|name| cluster.crash(name));
        cluster.nodes.iter_mut().for_each(Node::start);
    });
}

#[test]
fn two_programs_run_under_one_mastership_and_end_with_it() {
    let mut stage = RunCluster::of(1);
    let mut both =
        [stage.start("alpha", &[SHORT_GRACE], "stubborn"), stage.start("alpha", &[], "plain")];
    eventually("three processes are running", || (stage.running_pids().len() >= 3).then_some(()));

    stage.cluster.stop("alpha");
    // 75 (`EX_TEMPFAIL`) is the exit code of `quorate run` when mastership has ended.
    assert_eq!(both.each_mut().map(Running::wait), [75, 75]);
    assert!(stage.running_pids().is_empty());
}

//! `quorate run` on a node that is cut off, and beside daemons that are restarted.

use crate::lab::support::namespace_cluster::NamespaceCluster;
use crate::support::command::Running;
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::run_cluster::RunCluster;

#[test]
fn a_stubborn_program_is_dead_before_the_next_begins_when_its_node_is_cut_off() {
    let Some(led) = NamespaceCluster::of(3) else { return };
    let NamespaceCluster { network, cluster, .. } = led;
    RunCluster::over(cluster).succeeds_after(|_, master| {
        assert_eq!(master, "alpha");
        [1, 2].iter().for_each(|other| network.cut(0, *other));
    });
}

/// F96, F101: its quiet period is longer than what its last process let run.
#[test]
fn a_stubborn_program_is_dead_before_the_next_begins_when_its_daemon_is_back_at_once() {
    for count in [1, 3] {
        RunCluster::of(count).succeeds_after(|cluster, master| {
            cluster.crash(master);
            cluster.node(master).start();
        });
    }
}

/// F27
#[test]
fn a_stubborn_program_is_dead_before_the_next_begins_when_all_daemons_are_killed_and_back() {
    RunCluster::of(3).succeeds_after(|cluster, _| {
        ["alpha", "bravo", "charlie"].iter().for_each(|name| cluster.crash(name));
        cluster.nodes.iter_mut().for_each(Node::start);
    });
}

#[test]
fn two_programs_run_under_one_mastership_and_end_with_it() {
    let mut stage = RunCluster::of(1);
    let mut both = [stage.start("alpha", &[], "stubborn"), stage.start("alpha", &[], "plain")];
    eventually("three act", || (stage.living().len() >= 3).then_some(()));
    stage.cluster.stop("alpha");
    assert_eq!(both.each_mut().map(Running::wait), [75, 75]);
    assert!(stage.living().is_empty());
}

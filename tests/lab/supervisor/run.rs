//! `quorate run` on a node that is cut off.

use crate::lab::support::namespace_cluster::NamespaceCluster;
use crate::support::run_cluster::RunCluster;

/// G26
#[test]
fn a_stubborn_program_is_dead_before_the_next_begins_when_its_node_is_cut_off() {
    let Some(led) = NamespaceCluster::of(3) else { return };
    let NamespaceCluster { network, cluster, .. } = led;
    RunCluster::over(cluster).succeeds_after(|_, master| {
        assert_eq!(master, "alpha");
        [1, 2].iter().for_each(|other| network.cut(0, *other));
    });
}

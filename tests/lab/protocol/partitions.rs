//! Tests network partitions in clusters of four and five nodes: mastership stays with the majority,
//! and an even split has no master.

use crate::lab::support::namespace_cluster::NamespaceCluster;
use crate::support::cluster::report;
use crate::support::cluster_timing::DEAD_AFTER_MS;

/// How often the partition changes in the flapping test.
const FLIPS: u64 = 8;

/// How much the resident memory of a daemon (in a debug build) may grow between the first change of
/// the network partition and the end of the test.
const GROWTH_KIB_MAX: u64 = 1_024;

/// Returns the resident memory size of bravo's daemon, in KiB.
fn resident_kib(scene: &mut NamespaceCluster) -> u64 {
    let pid = scene.cluster.node("bravo").pid().as_raw_nonzero();
    let status =
        std::fs::read_to_string(format!("/proc/{pid}/status")).expect("the daemon is running");
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let size = line.and_then(|line| line.split_whitespace().next());
    size.expect("the status has a VmRSS line").parse().expect("VmRSS is a number")
}

/// Cuts every link between a node in `one` and a node in `other`.
fn partition(scene: &NamespaceCluster, one: &[usize], other: &[usize]) {
    for from in one {
        other.iter().for_each(|to| scene.network.cut(*from, *to));
    }
}

/// F07
#[test]
fn two_groups_that_share_one_node_have_one_stable_master() {
    let Some(mut scene) = NamespaceCluster::of(5) else { return };

    // Only charlie (index 2) can reach both groups.
    partition(&scene, &[0, 1], &[3, 4]);
    scene.await_unreachable("delta", "alpha");
    scene.await_unreachable("bravo", "echo");
    scene.cluster.assert_stays_master("alpha", scene.term);

    // Without alpha, only charlie, delta and echo can still form a majority.
    scene.cluster.crash("alpha");
    let (successor, new_term) = scene.await_successor(&["charlie", "delta", "echo"]);
    scene.cluster.assert_stays_master(&successor, new_term);

    scene.network.heal();
    scene.cluster.node("alpha").start();
    assert_eq!(scene.cluster.await_settled(), (successor, new_term));
}

/// F11
#[test]
fn an_even_split_has_no_master_on_either_side_until_it_heals() {
    let Some(scene) = NamespaceCluster::of(4) else { return };
    partition(&scene, &[0, 1], &[2, 3]);
    scene.await_no_quorum(&["alpha", "bravo", "charlie", "delta"]);

    scene.network.heal();
    let (_, new_term) = scene.cluster.await_settled();
    assert!(new_term > scene.term);
}

/// F17
#[test]
fn a_flapping_partition_costs_at_most_one_term_for_each_change() {
    let Some(mut scene) = NamespaceCluster::of(5) else { return };

    let mut sizes = Vec::new();
    for flip in 0..FLIPS {
        sizes.push(resident_kib(&mut scene));
        scene.network.heal();
        // Alternate between two partitions. charlie (index 2) changes sides each time, and so does
        // the majority.
        match flip % 2 {
            0 => partition(&scene, &[0, 1], &[2, 3, 4]),
            _ => partition(&scene, &[0, 1, 2], &[3, 4]),
        }

        // Wait for half of `dead_after`, measured by the clock of bravo's daemon.
        let began_ms =
            scene.cluster.until("bravo answers", |view| Some(report(view, "bravo")?.uptime_ms));
        scene.cluster.until("bravo answers half a lease later", |view| {
            (report(view, "bravo")?.uptime_ms > began_ms + DEAD_AFTER_MS / 2).then_some(())
        });
    }

    scene.network.heal();
    let (_, term) = scene.cluster.await_settled();
    assert!(term <= scene.term + FLIPS + 1, "{FLIPS} flips: from term {} to {term}", scene.term);

    // Measure the growth from `sizes[1]`, the daemon's memory use after the first change of the
    // network partition. By then the daemon has allocated all the memory that it needs.
    let growth = resident_kib(&mut scene).saturating_sub(sizes[1]);
    assert!(growth < GROWTH_KIB_MAX, "{growth} KiB more, after {sizes:?}");
}

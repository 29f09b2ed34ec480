//! Scenes about machines that were copied, and disks that were rolled back.
//! Never decides what a scene is played without; `scripts` does.

use super::{D, SECOND};
use crate::membership::Failback;
use crate::tests::test_cluster::{A, B, C, TestCluster};

/// R54: c misses an edit that a and b have; b forgets it, and a dies.
pub(super) fn a_snapshot_of_a_voter_is_put_back(mut stage: TestCluster) {
    let before = stage.disk(B);
    stage.cut(A, C);
    stage.cut_one_way(C, B);
    stage.edit(A, Failback::After(SECOND));
    stage.run_for(SECOND);
    stage.crash(A);
    stage.heal();
    stage.put_back(B, before);
    stage.run_for(SECOND * 20);
}

/// R55: a leads, and does not reach c. Both reach b, of which there are two now: one answers a, the
/// copy answers c.
pub(super) fn a_copied_voter_follows_two(mut stage: TestCluster) {
    stage.cut(A, C);
    stage.copy_machine(B, D, &[C]);
    stage.run_for(SECOND * 20);
}

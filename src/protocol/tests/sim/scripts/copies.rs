//! Scenarios with cloned machines and rolled-back disks.
//!
//! `SCRIPTS` in the parent module lists the safeguard that each scenario tests. The simulator's
//! invariant checks detect a failure, so the scenarios need no assertions.

use super::{D, SECOND};
use crate::membership::Failback;
use crate::tests::test_cluster::{A, B, C, TestCluster};

/// R54: C misses an edit that A and B have stored. Then A crashes, and B's disk is rolled back to a
/// snapshot from before the edit.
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

/// R55: the master A is cut off from C, and B is cloned. A reaches the original B and C reaches the
/// clone, so each side could form a majority.
pub(super) fn a_copied_voter_follows_two(mut stage: TestCluster) {
    stage.cut(A, C);
    stage.copy_machine(B, D, &[C]);
    stage.run_for(SECOND * 20);
}

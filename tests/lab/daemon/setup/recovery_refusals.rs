//! Slow tests of forced recoveries (`quorate recover`). They extend
//! `tests/process/daemon/setup/recovery_refusals.rs`.

use crate::support::cluster::Cluster;
use crate::support::rejoining::comes_back;

/// F75
#[test]
fn after_two_recoveries_a_renewed_node_still_accepts_the_high_term() {
    let mut cluster = Cluster::of(2);
    cluster.await_settled();
    cluster.stop("alpha");
    cluster.stop("bravo");

    let alpha = cluster.node("alpha");
    for _ in 0..2 {
        alpha.ask(&["recover", "--generation", "--cluster", "shop"]).printed();
    }
    let doctor = alpha.ask(&["doctor", "--all"]).stdout;
    assert!(doctor.contains("recovered by force: generation 3"), "{doctor}");

    alpha.start();
    let line = cluster.node("bravo").ask(&["init", "--renew"]).printed();
    comes_back(&mut cluster, "alpha", "bravo", &line);

    // bravo has just rejoined, although a node normally rejects a term that is more than 2^20 above
    // its own. Make sure that this case was really tested, that is, that the recoveries have raised
    // the term that far.
    let (_, term) = cluster.await_settled();
    assert!(term > 1 << 20, "the term is too low to test the limit: {term}");
}

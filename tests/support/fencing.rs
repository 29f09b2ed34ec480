//! Helpers for tests in which a cluster with a `fence` hook loses its master.
//!
//! To *fence* a node is to make sure that it has stopped acting, for example by powering it off.
//! The winner of the next election must fence the lost master with that hook before it may act as
//! master.

use std::fs::OpenOptions;
use std::io::Write;

use super::cluster::report;
use super::hooked_cluster::HookedCluster;
use super::polling::eventually;

/// Starts three nodes that have a `fence` hook, in addition to the hooks `master`, `backup` and
/// `no_quorum`. Returns the cluster and the name of its master.
pub(crate) fn fenced() -> (HookedCluster, String) {
    let mut hooked = HookedCluster::founded(3, "  retries: 0");
    let script = hooked.cluster.place().join("hook");
    // The `hooks` section is the last one in node.yaml, so an appended line becomes part of it.
    for node in &hooked.cluster.nodes {
        let mut file = OpenOptions::new().append(true).open(node.home.join("node.yaml")).unwrap();
        writeln!(file, "  fence: [{}]", script.display()).unwrap();
    }

    hooked.cluster.start();
    let (master, _) = hooked.cluster.await_settled();
    hooked.await_hook(0, &master, "master", "end");
    (hooked, master)
}

/// Makes the `fence` hook fail on the followers, and then kills the master `lost`. Returns the name
/// of the node that wins the next election. That node cannot start working as master, because it
/// fails to fence `lost`.
pub(crate) fn held_after(hooked: &mut HookedCluster, lost: &str) -> String {
    let names = ["alpha", "bravo", "charlie"].into_iter().filter(|name| *name != lost);
    let others: Vec<&str> = names.collect();
    others.iter().for_each(|node| hooked.set_hook_mode(node, "fence", "fails"));

    let seen = hooked.hook_log().len();
    hooked.cluster.crash(lost);

    let has_begun_fencing = |name: &str| {
        hooked.hook_log().iter().skip(seen).any(|deed| deed.node == name && deed.what == "fence")
    };
    let winner = eventually("the election winner runs its fence hook", || {
        others.iter().copied().find(|name| has_begun_fencing(name))
    });

    // A node has the role `winner` when it has been elected, but is not yet allowed to start
    // working as master.
    hooked.cluster.until("the election winner waits for fencing to succeed", |view| {
        report(view, winner).filter(|report| report.role.as_str() == "winner").map(drop)
    });
    winner.to_owned()
}

/// Returns how many times the `fence` hook has started, on all nodes together.
pub(crate) fn runs(hooked: &HookedCluster) -> usize {
    hooked.hook_log().iter().filter(|deed| deed.what == "fence" && deed.step == "begin").count()
}

/// Waits until a node has won an election in a term later than `term`, and is waiting to fence the
/// former master `lost`. Returns that node's name and its term.
pub(crate) fn waiting_after(hooked: &HookedCluster, term: u64, lost: &str) -> (String, u64) {
    hooked.cluster.until("a winner waits for its hook", |view| {
        let mut reports = view.values().flatten();
        let winner = reports.find(|it| it.role.as_str() == "winner" && it.term > term)?;
        (winner.unfenced == [lost]).then(|| (winner.node.clone(), winner.term))
    })
}

/// Returns whether any node has begun to act as master. Ignores the first `seen` lines of the file
/// in which the hooks log their runs.
pub(crate) fn has_acted(hooked: &HookedCluster, seen: usize) -> bool {
    hooked.hook_log().iter().skip(seen).any(|deed| deed.what == "master")
}

//! Clusters with the hook `fence`, and the loss of their master.

use std::fs::OpenOptions;
use std::io::Write;

use super::cluster::report;
use super::hooked_cluster::HookedCluster;
use super::polling::eventually;

/// Three nodes with all hooks, the `fence` hook included, and who leads them.
pub(crate) fn fenced() -> (HookedCluster, String) {
    let mut hooked = HookedCluster::founded(3, "  retries: 0");
    let script = hooked.cluster.place().join("hook");
    for node in &hooked.cluster.nodes {
        let mut file = OpenOptions::new().append(true).open(node.home.join("node.yaml")).unwrap();
        writeln!(file, "  fence: [{}]", script.display()).unwrap();
    }
    hooked.cluster.start();
    let (master, _) = hooked.cluster.settles();
    hooked.waits_for(0, &master, "master", "end");
    (hooked, master)
}

/// Kills that master, whose successor cannot fence it; gives the node that won and waits.
pub(crate) fn held_after(hooked: &mut HookedCluster, lost: &str) -> String {
    let names = ["alpha", "bravo", "charlie"].into_iter().filter(|name| *name != lost);
    let others: Vec<&str> = names.collect();
    others.iter().for_each(|node| hooked.let_it(node, "fence", "fails"));
    let seen = hooked.deeds().len();
    hooked.cluster.crash(lost);
    let begun = |name: &&&str| {
        hooked.deeds().iter().skip(seen).any(|deed| deed.node == **name && deed.what == "fence")
    };
    let held = eventually("a winner fences", || others.iter().find(begun).copied());
    hooked.cluster.until("it waits", |view| {
        report(view, held).filter(|report| report.role.as_str() == "winner").map(drop)
    });
    held.to_owned()
}

/// How often the `fence` hook began.
pub(crate) fn runs(hooked: &HookedCluster) -> usize {
    hooked.deeds().iter().filter(|deed| deed.what == "fence" && deed.step == "begin").count()
}

/// The node that waits for its `fence` hook in a term after `term`, and that term.
pub(crate) fn waiting_after(hooked: &HookedCluster, term: u64, lost: &str) -> (String, u64) {
    hooked.cluster.until("a winner waits for its hook", |view| {
        let mut reports = view.values().flatten();
        let winner = reports.find(|it| it.role.as_str() == "winner" && it.term > term)?;
        (winner.unfenced == [lost]).then(|| (winner.node.clone(), winner.term))
    })
}

pub(crate) fn has_acted(hooked: &HookedCluster, seen: usize) -> bool {
    hooked.deeds().iter().skip(seen).any(|deed| deed.what == "master")
}

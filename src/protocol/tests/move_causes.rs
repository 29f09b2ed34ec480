//! Checks the table in cluster-reference.md that says which events move mastership, with and
//! without automatic failover.
//!
//! The test fails if a row of the table has no entry in `CAUSES`, or an entry has no row.

use core::time::Duration;
use std::collections::BTreeMap;
use std::path::Path;

use super::test_cluster::{A, B, C, TestCluster};
use crate::effects::{ClientRequest, StepDownReason};
use crate::membership::Failback;
use crate::tests::sim::configs::{self, Customs};
use crate::timing::Timing;

/// The manual page that contains the table, relative to the root of the repository.
const PAGE: &str = "contrib/doc/cluster-reference.md";
/// The start of the header line of the table in the manual.
const HEAD: &str = "| what happens on the master | by default |";
const SECOND: Duration = Duration::from_secs(1);

/// A function that makes one of the events in the manual's table happen to the master `A`.
type Cause = fn(&mut TestCluster);

/// The events that can happen to the master, each with the exact text of its row in the manual's
/// table.
const CAUSES: [(&str, Cause); 13] = [
    ("`quorate transfer NODE`", |cluster| {
        cluster.client_request(A, ClientRequest::Transfer { to: Some(configs::name(B)) });
    }),
    ("`quorate step-down`", |cluster| step_down(cluster, StepDownReason::Operator)),
    ("its daemon or machine is shut down", |cluster| cluster.leave(A)),
    ("it is put on standby", |cluster| {
        let customs = configs::settings(&cluster.disk(A).committed).customs;
        cluster.edit_customs(A, Customs { standby: 1 << A, ..customs });
    }),
    ("a preferred node has been up for `failback`", |cluster| {
        // Switch to the `Priority` policy, under which `B` ranks above the master `A`.
        let customs = configs::settings(&cluster.disk(A).committed).customs;
        let policy = crate::membership::Policy::Priority;
        cluster.edit_customs(A, Customs { policy, ..customs });
    }),
    ("its health command fails", |cluster| cluster.set_health(A, false)),
    ("its `master` hook fails after all retries", |cluster| {
        step_down(cluster, StepDownReason::HookFailed);
    }),
    ("the program of `quorate run --restart -- CMD` fails quickly five times", |cluster| {
        step_down(cluster, StepDownReason::ProgramFailed);
    }),
    ("a write to its disk hangs", |cluster| step_down(cluster, StepDownReason::StalledStorage)),
    ("the supervisor of its hooks is killed", |cluster| {
        step_down(cluster, StepDownReason::GuardLost);
    }),
    ("it cannot reach a majority for a while", |cluster| {
        cluster.isolate(A);
        cluster.run_for(SECOND * 5);
        cluster.heal();
    }),
    ("a write to its disk fails", |cluster| {
        cluster.break_disk(A);
        // An edit makes the master write to its disk.
        let customs = configs::settings(&cluster.disk(A).committed).customs;
        cluster.edit_customs(A, customs);
    }),
    ("it is lost: no power, no network, a crash", |cluster| cluster.crash(A)),
];

fn step_down(cluster: &mut TestCluster, reason: StepDownReason) {
    cluster.client_request(A, ClientRequest::StepDown { hold_off: SECOND * 60, reason });
}

/// Applies `cause` to the master `A`. Returns the effect on mastership, worded as in the manual's
/// table (for example, "moves" or "stays").
fn outcome(cause: Cause, is_automatic: bool) -> &'static str {
    let customs = Customs { is_automatic, ..Customs::PLAIN };
    let mut cluster = TestCluster::under(customs, Failback::After(SECOND));
    cluster.run_for(SECOND);
    // Without automatic failover, even the first master has to be requested.
    cluster.client_request(A, ClientRequest::Transfer { to: Some(configs::name(A)) });
    cluster.await_master(A);
    cluster.run_for(SECOND * 5);

    let term = cluster.term(A);
    cause(&mut cluster);

    // Check repeatedly instead of once at the end, because a node that takes over may soon hand
    // mastership back to `A`.
    for _ in 0..100 {
        if matches!(cluster.acting(), Some(B | C)) {
            return "moves";
        }
        cluster.run_for(Timing::LAN.dead_after() / 10);
    }

    // No other node took over. A higher term shows that `A` stopped and was elected again.
    match cluster.acting() {
        Some(_) if cluster.term(A) == term => "stays",
        Some(_) => "comes back",
        None => "no master",
    }
}

/// Parses the table. Maps each event to its documented outcomes: first with automatic failover,
/// then without.
fn table() -> BTreeMap<String, [String; 2]> {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(PAGE);
    let page = std::fs::read_to_string(page).expect("the manual page exists");
    // Skip the header line and the separator line below it.
    let lines_after_header = page.lines().skip_while(|line| !line.starts_with(HEAD)).skip(2);
    let rows = lines_after_header.take_while(|line| line.starts_with('|'));

    let mut table = BTreeMap::new();
    for row in rows {
        // The bars at both ends of a row produce two empty strings around its three cells.
        let cells: Vec<String> = row.split('|').map(|cell| cell.trim().to_owned()).collect();
        let [_, cause, default, by_hand, _] = <[String; 5]>::try_from(cells).expect("three cells");
        table.insert(cause, [default, by_hand]);
    }
    table
}

/// Promises: P8
#[test]
fn mastership_moves_as_the_table_in_the_manual_says() {
    let mut table = table();
    for (cause, trigger) in CAUSES {
        let documented =
            table.remove(cause).unwrap_or_else(|| panic!("{PAGE} has no row `{cause}`"));
        let observed = [true, false].map(|is_automatic| outcome(trigger, is_automatic));
        assert_eq!(documented, observed, "{cause}");
    }

    assert!(table.is_empty(), "rows without a test: {table:?}");
}

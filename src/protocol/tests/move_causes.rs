//! What moves mastership under which setting: the table of cluster-reference.md, row by row.
//!
//! A row without a test fails, and so does a cause without a row.

use core::time::Duration;
use std::collections::BTreeMap;
use std::path::Path;

use super::test_cluster::{A, B, C, TestCluster};
use crate::effects::{ClientRequest, StepDownReason};
use crate::membership::Failback;
use crate::tests::sim::configs::{self, Customs};
use crate::timing::Timing;

const PAGE: &str = "contrib/doc/cluster-reference.md";
/// The line above the table.
const HEAD: &str = "| what happens on the master | by default |";
const SECOND: Duration = Duration::from_secs(1);

/// Makes it happen.
type Cause = fn(&mut TestCluster);

/// What may happen to the master, by the words of the table.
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
        let customs = configs::settings(&cluster.disk(A).committed).customs;
        cluster.edit_customs(A, customs);
    }),
    ("it is lost: no power, no network, a crash", |cluster| cluster.crash(A)),
];

fn step_down(cluster: &mut TestCluster, reason: StepDownReason) {
    cluster.client_request(A, ClientRequest::StepDown { hold_off: SECOND * 60, reason });
}

/// What became of the mastership of a.
fn outcome(cause: Cause, is_automatic: bool) -> &'static str {
    let customs = Customs { is_automatic, ..Customs::PLAIN };
    let mut cluster = TestCluster::under(customs, Failback::After(SECOND));
    cluster.run_for(SECOND);
    cluster.client_request(A, ClientRequest::Transfer { to: Some(configs::name(A)) });
    cluster.await_master(A);
    cluster.run_for(SECOND * 5);
    let term = cluster.term(A);
    cause(&mut cluster);
    // A node that took over may have given mastership back to a by the end.
    for _ in 0..100 {
        if matches!(cluster.acting(), Some(B | C)) {
            return "moves";
        }
        cluster.run_for(Timing::LAN.dead_after() / 10);
    }
    match cluster.acting() {
        Some(_) if cluster.term(A) == term => "stays",
        Some(_) => "comes back",
        None => "no master",
    }
}

/// The rows of the table: what happens, and what follows under each setting.
fn table() -> BTreeMap<String, [String; 2]> {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(PAGE);
    let page = std::fs::read_to_string(page).expect("the page is there");
    let below = page.lines().skip_while(|line| !line.starts_with(HEAD)).skip(2);
    let rows = below.take_while(|line| line.starts_with('|'));
    let cells = |row: &str| {
        let cells: Vec<String> = row.split('|').map(|cell| cell.trim().to_owned()).collect();
        let [_, cause, default, by_hand, _] = <[String; 5]>::try_from(cells).expect("three cells");
        (cause, [default, by_hand])
    };
    rows.map(cells).collect()
}

/// Promises: P8
#[test]
fn mastership_moves_as_the_table_of_the_documents_says() {
    let mut table = table();
    for (cause, happen) in CAUSES {
        let told = table.remove(cause).unwrap_or_else(|| panic!("{PAGE} has no row `{cause}`"));
        let seen = [true, false].map(|is_automatic| outcome(happen, is_automatic));
        assert_eq!(told, seen, "{cause}");
    }
    assert!(table.is_empty(), "nobody tried {table:?}");
}

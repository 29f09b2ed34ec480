//! Tests with many clients that request handovers at the same time. Handovers must happen one at a
//! time, and each request must get its own result.

use std::collections::BTreeMap;
use std::path::Path;
use std::thread;

use quorate_client::client;
use quorate_settings::paths::ResolvedPath;
use quorate_wire::control::{HandoverReport, Request, Response};

use crate::support::cluster::Cluster;
use crate::support::time_scale::PATIENCE;

/// The number of concurrent clients.
const CLIENTS: usize = 6;
/// The number of requests that each client sends. All clients together send about a thousand.
const REQUESTS_PER_CLIENT: usize = 167;

/// Asks the daemon at `socket` to hand over to the node `to`, and returns the result.
fn request_transfer(socket: &Path, to: &str) -> HandoverReport {
    let place = ResolvedPath::local(socket.to_path_buf(), "a test");
    let request = Request::Transfer { to: Some(to.to_owned()) };
    match client::ask(&place, &request, PATIENCE) {
        Ok(Response::Handover(report)) => report,
        other => panic!("asked to hand over to {to}: {other:?}"),
    }
}

/// H45
#[test]
fn a_thousand_concurrent_transfers_run_one_at_a_time_and_are_all_answered() {
    let cluster = Cluster::of(3);
    let (_, first_term) = cluster.await_settled();
    let names: Vec<String> = cluster.nodes.iter().map(|node| node.name.clone()).collect();
    let sockets: Vec<_> = cluster.nodes.iter().map(|node| node.socket()).collect();

    // Each client talks to one node, and asks for a handover to each of the three nodes in turn.
    let run_client = |client: usize| {
        let socket = &sockets[client % 3];
        let mut reports = Vec::new();
        for round in 0..REQUESTS_PER_CLIENT {
            let target = &names[(client + round) % 3];
            reports.push(request_transfer(socket, target));
        }
        reports
    };
    let reports: Vec<HandoverReport> = thread::scope(|scope| {
        let threads: Vec<_> =
            (0..CLIENTS).map(|client| scope.spawn(move || run_client(client))).collect();
        threads.into_iter().flat_map(|handle| handle.join().expect("no client panics")).collect()
    });

    let (_, last_term) = cluster.await_settled();
    assert_eq!(reports.len(), CLIENTS * REQUESTS_PER_CLIENT);

    // Concurrent requests for the same target may share one handover. All reports with the same
    // term must name the same master.
    let mut masters: BTreeMap<u64, &Option<String>> = BTreeMap::new();
    for report in &reports {
        let Some(term) = report.term else { continue };
        assert!((first_term + 1..=last_term).contains(&term), "{report:?} before term {last_term}");
        assert_eq!(*masters.entry(term).or_insert(&report.master), &report.master, "{report:?}");
    }
    assert!(masters.len() > 10, "{} handovers: {reports:?}", masters.len());

    // A report without a term is a request that did not succeed. It must give a reason, unless its
    // outcome is unknown.
    for report in reports.iter().filter(|report| report.term.is_none()) {
        assert!(report.outcome.as_str() == "unknown" || report.reason.is_some(), "{report:?}");
    }
}

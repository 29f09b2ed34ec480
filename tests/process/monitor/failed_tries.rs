//! Tests of the probes that fail, but whose failure is not confirmed (M2).

use std::sync::atomic::{AtomicU16, Ordering};

use quorate_monitor::formats::{CheckDetailReport, ReportedOutcome};

use crate::support::cluster::Cluster;
use crate::support::polling::eventually;
use crate::support::shop::Shop;
use crate::support::stub_server::{StubServer, response};

#[test]
fn every_node_shows_the_last_ten_failed_tries_and_none_counts_as_an_outage() {
    let cluster = Cluster::of(3);
    cluster.await_settled();
    // Three successes are followed by the statuses 503 to 514, and then by further successes.
    let requests = AtomicU16::new(0);
    let site = StubServer::http(move |_| match requests.fetch_add(1, Ordering::SeqCst) {
        number @ 3..=14 => response(500 + number, "", ""),
        _ => response(200, "", ""),
    });
    let url = site.at("URL");
    let wiki = format!("name: wiki, http: \"{url}\", every: 1s, confirm: 100ms, fails: 13");
    let _shop =
        Shop::with_webhook(&cluster.nodes[0], |_| format!("checks: [{{{wiki}, on: [bravo]}}]\n"));

    for node in &cluster.nodes {
        let shown = eventually("a later success has followed the failed tries", || {
            let json = node.ask(&["check", "show", "wiki", "--json"]).stdout;
            let shown: CheckDetailReport = serde_json::from_str(&json).ok()?;
            (shown.recent_probes.get(1)?.time > shown.failed_tries.first()?.time).then_some(shown)
        });

        assert_eq!(shown.failed_tries.len(), 10);
        for (failed, status) in shown.failed_tries.iter().zip((505..=514).rev()) {
            assert!(failed.reason.contains(&format!("status {status}")), "{shown:?}");
        }
        assert!(shown.recent_probes.iter().all(|it| it.outcome == ReportedOutcome::Up));
        assert!(shown.last_failure.is_none() && shown.incidents.is_empty(), "{shown:?}");
        assert!(node.ask(&["check", "show", "wiki"]).stdout.contains("status 514"));
    }
}

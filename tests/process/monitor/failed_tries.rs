//! Tests of the probes that fail, but whose failure is not confirmed (M2).

use std::sync::atomic::{AtomicU16, Ordering};

use quorate_monitor::formats::{CheckDetailReport, ReportedOutcome, ReportedState};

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

#[test]
fn a_check_with_slow_retries_is_shown_as_failing_at_once_and_each_try_is_listed_once() {
    let cluster = Cluster::of(1);
    cluster.await_settled();
    let node = &cluster.nodes[0];
    let shop = Shop::with_webhook(node, |url| {
        format!("checks: [{{name: shop, http: \"{url}\", every: 2s, confirm: 1s, fails: 100}}]\n")
    });
    let shown = || -> Option<CheckDetailReport> {
        serde_json::from_str(&node.ask(&["check", "show", "shop", "--json"]).stdout).ok()
    };
    eventually("the shop is up", || shown().filter(|it| it.states[0].state == ReportedState::Up));

    shop.set_down(true);
    let failing =
        eventually("a try has failed", || shown().filter(|it| !it.failed_tries.is_empty()));
    let row = &failing.states[0];
    assert_eq!(row.unconfirmed_failure.as_ref(), Some(&failing.failed_tries[0].reason));
    assert!(row.down_at.is_empty() && row.reason.is_none() && row.incident.is_none(), "{row:?}");
    assert!(node.ask(&["check", "list"]).stdout.starts_with("1 failing, not yet confirmed; "));

    shop.set_down(false);
    let recovered = eventually("a success has followed", || {
        shown().filter(|it| it.states[0].unconfirmed_failure.is_none())
    });
    let tries = &recovered.failed_tries;
    assert!(tries.windows(2).all(|pair| pair[0] != pair[1]), "{tries:?}");
    assert_eq!(recovered.states[0].recent_failed_tries, tries.len());
    assert!(node.ask(&["check", "list"]).stdout.contains("failed tries in the last hour"));
    assert!(recovered.incidents.is_empty(), "{recovered:?}");
}

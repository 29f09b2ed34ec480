//! Tests of a check that is probed only once a day: the effects of a new master, and of
//! `quorate check test` (M1, M7).

use std::fs;
use std::sync::atomic::{AtomicBool, AtomicU16, Ordering};
use std::sync::{Arc, Mutex, mpsc};

use crate::support::cluster::Cluster;
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::shop::Shop;
use crate::support::stub_server::{StubServer, response};

/// A site that answers with a status of the test's choice. A node that gets the status 403 does not
/// shorten its interval.
struct Site {
    server: StubServer,
    status: Arc<AtomicU16>,
}

impl Site {
    fn answering(status: u16) -> Self {
        let status = Arc::new(AtomicU16::new(status));
        let shared = Arc::clone(&status);
        let server = StubServer::http(move |_| response(shared.load(Ordering::SeqCst), "", ""));
        Self { server, status }
    }

    fn set_status(&self, status: u16) {
        self.status.store(status, Ordering::SeqCst);
    }

    /// Returns the entry of `checks` for a daily check of `path`.
    fn check(&self, name: &str, path: &str) -> String {
        let url = self.server.at("URL");
        format!("  - {{name: {name}, http: \"{url}{path}\", every: 24h, confirm: 200ms}}\n")
    }
}

/// Runs `check test` on a file with the check `entry`, and expects a success.
fn test_file(node: &Node, entry: &str) {
    let file = node.home.join("tested.yaml");
    fs::write(&file, format!("checks:\n{entry}")).unwrap();
    node.ask(&["check", "test", file.to_str().unwrap()]).printed();
}

#[test]
fn a_test_on_any_node_ends_the_outage_of_a_repaired_check() {
    let cluster = Cluster::of(3);
    cluster.await_settled();
    let site = Site::answering(403);
    let wiki = site.check("wiki", "/").replace("every", "on: [charlie], every");
    let shop = Shop::with_webhook(&cluster.nodes[0], |_| format!("checks:\n{wiki}"));
    shop.await_alerts(&["down"]);

    site.set_status(200);
    cluster.nodes[1].ask(&["check", "test", "wiki"]).printed();
    shop.await_alerts(&["down", "up"]);
}

#[test]
fn an_outage_is_reported_although_the_master_has_changed_during_its_probe() {
    let cluster = Cluster::of(3);
    let (master, _) = cluster.await_settled();
    let successor = if master == "alpha" { "bravo" } else { "alpha" };

    // The site responds only once `hold` has been dropped.
    let (hold, held) = mpsc::channel::<()>();
    let held = Mutex::new(held);
    let is_probing = Arc::new(AtomicBool::new(false));
    let shared = Arc::clone(&is_probing);
    let site = StubServer::http(move |_| {
        shared.store(true, Ordering::SeqCst);
        held.lock().unwrap().recv().unwrap_err();
        response(403, "", "")
    });
    let url = site.at("URL");
    let wiki = format!("name: wiki, http: \"{url}\", every: 24h, timeout: 1m, fails: 1");
    let checks = format!("checks: [{{{wiki}, on: [charlie]}}]\n");
    let shop = Shop::with_webhook(&cluster.nodes[0], |_| checks);
    eventually("the probe has begun", || is_probing.load(Ordering::SeqCst).then_some(()));

    cluster.hand_to(successor);
    drop(hold);
    shop.await_alerts(&["down"]);
}

#[test]
fn a_test_that_finds_a_new_failure_leads_to_an_alert() {
    let cluster = Cluster::of(1);
    cluster.await_settled();
    let node = &cluster.nodes[0];
    let site = Site::answering(200);
    let shop = Shop::with_webhook(node, |_| format!("checks:\n{}", site.check("wiki", "/")));
    eventually("the check is up", || node.ask(&["check", "list"]).stdout.find("1/1 up"));

    site.set_status(403);
    assert_eq!(node.ask(&["check", "test", "wiki"]).code, 1);
    shop.await_alerts(&["down"]);
}

#[test]
fn only_a_test_of_the_saved_settings_with_a_different_result_causes_another_probe() {
    let cluster = Cluster::of(1);
    cluster.await_settled();
    let node = &cluster.nodes[0];
    let wiki = Site::answering(403);
    let blog = Site::answering(403);
    let checks = format!("checks:\n{}{}", wiki.check("wiki", "/"), blog.check("blog", "/"));
    let shop = Shop::with_webhook(node, |_| checks);
    let await_messages = |count| {
        let has_them = || shop.state.lock().unwrap().messages.len() >= count;
        eventually("the webhook receives the messages", || has_them().then_some(()));
    };
    await_messages(2);
    wiki.server.all();

    // The first test agrees with the node's result, and the second is of an unsaved change.
    assert_eq!(node.ask(&["check", "test", "wiki"]).code, 1);
    wiki.set_status(200);
    test_file(node, &wiki.check("wiki", "/new"));

    // This file has the saved settings. An extra probe of the wiki would have been due earlier than
    // the one that leads to the blog's recovery.
    blog.set_status(200);
    test_file(node, &blog.check("blog", "/"));
    await_messages(3);

    assert_eq!(shop.state.lock().unwrap().messages[2].1["check"], "blog");
    let requests = wiki.server.all();
    assert_eq!(Vec::from_iter(requests.iter().map(|it| it.line())), ["GET /", "GET /new"]);
}

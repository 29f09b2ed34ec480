//! Tests of the endpoints that answer 200 (yes) or 503 (no) according to the node's role. They
//! cover a master, a follower, an isolated node and a node that has just started.
//!
//! The status code, the headers and the body must agree.

use std::io::Write;

use rustix::process::Signal;

use super::Reply;
use super::await_listening;
use super::{connect, founded, founded_with, get, http_address, read_to_end, send_request};
use crate::support::cluster::{Cluster, acting, report};
use crate::support::cluster_timing::DEAD_AFTER_MS;
use crate::support::polling::eventually;

/// The endpoints that succeed only on the master.
const MASTER: [&str; 5] = ["/master", "/leader", "/primary", "/read-write", "/read_write"];
/// The endpoints that succeed only on a follower that is able to serve read requests.
const BACKUP: [&str; 3] = ["/backup", "/replica", "/standby"];
/// The endpoints that succeed both on the master and on a follower that is able to serve read
/// requests.
const BOTH: [&str; 2] = ["/read-only", "/read_only"];
/// The endpoints that report whether the cluster is working, whatever the node's role.
const HEALTH: [&str; 3] = ["/health", "/quorum", "/readiness"];

/// Requests every role endpoint, and asserts that those in `yes` return 200 and all others 503.
fn assert_only_succeed(address: &str, yes: &[&[&str]]) {
    let all = [&MASTER[..], &BACKUP, &BOTH, &HEALTH, &["/liveness"]];
    for path in all.concat() {
        let wanted = yes.concat().contains(&path);
        for method in ["GET", "HEAD", "OPTIONS"] {
            let reply = send_request(address, method, path);
            assert_eq!(reply.status, if wanted { 200 } else { 503 }, "{method} {path}: {reply:?}");
            assert_eq!(reply.body.is_empty(), method != "GET", "{method} {path}: {reply:?}");
        }

        let reply = get(address, path);
        assert_eq!(reply.json()["ok"], wanted, "{path}: {reply:?}");
        assert!(!reply.json()["reason"].as_str().unwrap().is_empty());
    }
}

/// Returns the values of the headers for role, node, master and term.
fn role_headers(reply: &Reply) -> [&str; 4] {
    let names = ["X-Quorate-Role", "X-Quorate-Node", "X-Quorate-Master", "X-Quorate-Term"];
    names.map(|name| reply.line(name).unwrap_or_else(|| panic!("no {name}: {reply:?}")))
}

#[test]
fn role_endpoints_answer_correctly_on_a_master_a_follower_and_an_isolated_node() {
    let mut cluster = founded(3);
    cluster.start_without(&["bravo", "charlie"]);
    let alpha = http_address(&cluster, "alpha");
    // Wait until alpha accepts connections.
    await_listening(&alpha);

    // Alpha has just started and cannot reach any peer.
    assert_only_succeed(&alpha, &[&["/liveness"]]);
    let reply = get(&alpha, "/health");
    assert_eq!(reply.json()["reason"], "no majority is reachable");
    assert_eq!(reply.line("X-Quorate-Master"), Some("none"));

    cluster.node("bravo").start();
    cluster.node("charlie").start();
    cluster.watch_without(&[]);
    cluster.make_master("alpha");
    let bravo = http_address(&cluster, "bravo");
    let term = eventually("alpha is master and bravo follows", || {
        // `get` panics if it cannot connect, so first check that both servers are listening.
        let to_alpha = std::net::TcpStream::connect(&alpha).ok();
        let to_bravo = std::net::TcpStream::connect(&bravo).ok();
        if to_alpha.is_none() || to_bravo.is_none() {
            return None;
        }

        let is_settled =
            get(&alpha, "/master").status == 200 && get(&bravo, "/backup").status == 200;
        is_settled.then(|| get(&alpha, "/master").json()["term"].as_u64().unwrap())
    });
    assert_only_succeed(&alpha, &[&MASTER, &BOTH, &HEALTH, &["/liveness"]]);
    assert_only_succeed(&bravo, &[&BACKUP, &BOTH, &HEALTH, &["/liveness"]]);

    let term = term.to_string();
    let reply = get(&alpha, "/primary");
    assert_eq!(role_headers(&reply), ["master", "alpha", "alpha", &term]);
    let left: u64 = reply.line("X-Quorate-Lease-Ms").unwrap().parse().unwrap();
    assert!((1..=DEAD_AFTER_MS).contains(&left), "{left}");
    assert_eq!(reply.json()["lease_ms"], left);

    let reply = get(&bravo, "/primary");
    assert_eq!(role_headers(&reply), ["follower", "bravo", "alpha", &term]);
    assert_eq!(reply.line("X-Quorate-Lease-Ms"), Some("0"));
    assert_eq!(reply.json()["reason"], "it follows alpha");

    // Alpha loses its majority.
    cluster.crash("bravo");
    cluster.crash("charlie");
    eventually("/master fails", || (get(&alpha, "/master").status == 503).then_some(()));
    eventually("/health fails", || (get(&alpha, "/health").status == 503).then_some(()));
    eventually("/readiness fails", || (get(&alpha, "/readiness").status == 503).then_some(()));
    assert_only_succeed(&alpha, &[&["/liveness"]]);
}

/// HAProxy and nginx request `/master` to choose the node that gets the traffic.
#[test]
fn only_the_master_answers_yes_before_and_after_a_failover() {
    let mut cluster = founded(3);
    cluster.start();
    let (first, _) = cluster.await_settled();
    let nodes_answering_yes = |cluster: &Cluster| -> Vec<String> {
        let names = cluster.nodes.iter().map(|node| node.name.clone());
        names.filter(|name| get(&http_address(cluster, name), "/master").status == 200).collect()
    };
    assert_eq!(nodes_answering_yes(&cluster), [first.as_str()]);

    cluster.crash(&first);
    cluster.until("another node acts", |view| {
        view.keys().find_map(|name| acting(view, name)).map(drop)
    });
    cluster.node(&first).start();
    let (second, _) = cluster.await_settled();
    await_listening(&http_address(&cluster, &first));

    assert_ne!(second, first);
    assert_eq!(nodes_answering_yes(&cluster), [second]);
}

#[test]
fn a_standby_node_and_a_witness_are_not_offered_as_replicas() {
    let mut cluster = founded(3);
    cluster.start();
    cluster.make_master("alpha");

    cluster.node("alpha").ask(&["standby", "bravo"]).printed();
    let bravo = http_address(&cluster, "bravo");
    eventually("/backup fails on bravo", || (get(&bravo, "/backup").status == 503).then_some(()));
    let reply = get(&bravo, "/replica");
    assert_eq!(reply.json()["reason"], "on standby");

    cluster.node("alpha").ask(&["node", "set", "charlie", "role=witness"]).printed();
    let charlie = http_address(&cluster, "charlie");
    eventually("/backup fails on charlie", || {
        (get(&charlie, "/backup").status == 503).then_some(())
    });
    assert!(get(&charlie, "/replica").json()["reason"].as_str().unwrap().contains("witness"));
    assert_eq!(get(&charlie, "/readiness").status, 200);
}

/// H57
#[test]
fn a_frozen_master_answers_503_to_queued_requests_when_it_resumes() {
    let mut cluster = founded(3);
    cluster.start();
    let (master, term) = cluster.await_settled();
    let address = http_address(&cluster, &master);

    cluster.node(&master).signal(Signal::STOP);
    // The kernel accepts connections even while the process is stopped.
    let mut connections: Vec<_> = (0..8).map(|_| connect(&address)).collect();
    for connection in &mut connections {
        connection.write_all(b"GET /master HTTP/1.0\r\n\r\n").unwrap();
    }

    let names: Vec<String> = cluster.nodes.iter().map(|node| node.name.clone()).collect();
    cluster.until("another node acts as master", |view| {
        let next = names.iter().find_map(|name| acting(view, name))?;
        (next.node != master && next.term > term).then_some(())
    });

    cluster.node(&master).signal(Signal::CONT);
    for connection in connections {
        let text = read_to_end(connection);
        assert!(text.starts_with("HTTP/1.1 503 "), "{text}");
    }

    cluster.until("the former master is a follower", |view| {
        (report(view, &master)?.role.as_str() == "follower").then_some(())
    });
    // The reply also gives the time since the last iteration of the daemon's election loop.
    let reply = get(&address, "/master");
    assert!(reply.json()["core_age_ms"].is_u64(), "{reply:?}");
}

#[test]
fn an_unhealthy_follower_is_not_offered_as_a_replica() {
    let mut cluster = founded_with(3, |_| {
        "health: {command: [/bin/false], interval: 300ms, timeout: 200ms, fall: 1}\n".to_owned()
    });
    cluster.start();
    let (master, _) = cluster.await_settled();
    let follower = cluster.nodes.iter().find(|node| node.name != master).unwrap().name.clone();
    let address = http_address(&cluster, &follower);

    let reply = get(&address, "/backup");
    assert_eq!(reply.status, 503, "{reply:?}");
    assert!(reply.json()["reason"].as_str().unwrap().contains("health"), "{reply:?}");
    assert_eq!(get(&address, "/health").status, 200, "the cluster itself is healthy");

    cluster.node(&follower).end(Signal::TERM);
}

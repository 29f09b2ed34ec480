//! The upgrade of password hashes, their memory, and the edits that need the password again.

use std::fs;
use std::thread::scope;

use quorate_web::throttle::ATTEMPTS_MAX;
use serde_json::json;

use super::{Browser, PASSWORD, colleague, enable, is_open, signed_in, started, token_in};
use crate::lab::support::previous_release;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::node::Node;
use crate::support::polling::eventually;

fn stores(node: &Node, text: &str) -> Option<()> {
    fs::read_to_string(node.state().join("cluster.yaml")).ok()?.contains(text).then_some(())
}

/// Signs in, and waits until the node has put the upgrade off.
fn is_not_upgraded_at(node: &Node) {
    eventually("it has the hash", || stores(node, "$pbkdf2-sha256$i=600000$"));
    Browser::at(node).log_in("admin", PASSWORD).ok();
    eventually("it is put off", || node.log().contains("cannot upgrade").then_some(()));
}

fn upgrade_at(node: &Node) {
    eventually("a sign-in upgrades the hash", || {
        Browser::at(node).log_in("admin", PASSWORD).ok();
        stores(node, "$argon2id$")
    });
}

#[test]
fn a_hash_is_upgraded_once_every_node_is_known_to_read_it_and_sessions_stay_as_they_were() {
    let mut cluster = started(3, |_| String::new());
    cluster.make_master("alpha");
    cluster.nodes[0].ask(&["node", "demote", "charlie"]).printed();
    cluster.stop("charlie");
    let mut revoked = Browser::at(&cluster.nodes[0]);
    revoked.set_up(token_in(&enable(&cluster))).ok();
    let phone = colleague(&cluster, "admin", "admin");
    is_not_upgraded_at(&cluster.nodes[0]);
    let mut signed_out = Browser::at(&cluster.nodes[0]);
    signed_out.log_in("admin", PASSWORD).ok();
    signed_out.clone().post("/api/logout", &json!({})).ok();

    cluster.crash("bravo");
    Browser::at(&cluster.nodes[0]).log_in("admin", PASSWORD).ok();
    cluster.nodes[1..].iter_mut().for_each(Node::start);
    upgrade_at(&cluster.nodes[0]);
    for node in &cluster.nodes[..2] {
        eventually("it has the new hash", || stores(node, "$argon2id$").filter(|()| is_open(node)));
        let status = |browser: &Browser| browser.moved_to(node).get("/api/session").status;
        assert_eq!([&phone, &revoked, &signed_out].map(status), [200, 401, 401]);
        Browser::at(node).log_in("admin", PASSWORD).ok();
    }
    for ask in ["show", "documents"] {
        let report = phone.clone().post("/api/request", &json!({"ask": ask})).ok().to_string();
        assert!(!report.contains("pbkdf2") && !report.contains("argon2"), "{report}");
    }
    colleague(&cluster, "admin", "admin");
    assert_eq!(phone.clone().get("/api/session").status, 401, "a reset ends it all the same");
}

/// 0.9.0 cannot verify an Argon2id hash.
#[test]
fn a_password_works_on_release_0_9_0_and_its_session_outlasts_the_upgrade() {
    let Some(older) = previous_release::program("0.9.0") else { return };
    let mut cluster =
        ClusterBuilder::of(3).found_after(|nodes| nodes[2].program.clone_from(&older));
    cluster.start();
    cluster.settles();
    let mut first = Browser::at(&cluster.nodes[0]);
    first.set_up(token_in(&enable(&cluster))).ok();
    for (master, asked) in [("charlie", 0), ("alpha", 1)] {
        cluster.make_master(master);
        is_not_upgraded_at(&cluster.nodes[asked]);
    }
    let mut phone = first.moved_to(&cluster.nodes[2]);
    phone.until(200);
    phone.log_in("admin", PASSWORD).ok();
    cluster.stop("charlie");
    cluster.nodes[2].program = cluster.nodes[0].program.clone();
    cluster.nodes[2].start();
    upgrade_at(&cluster.nodes[1]);
    phone.moved_to(&cluster.nodes[1]).get("/api/session").ok();
}

#[test]
fn parallel_sign_ins_take_the_memory_of_one_hash_and_give_it_back() {
    let (cluster, admin) = signed_in(1);
    let kib = |name: &str| -> u64 {
        let path = format!("/proc/{}/status", cluster.nodes[0].pid().as_raw_nonzero());
        let status = fs::read_to_string(path).unwrap();
        status.split_once(name).unwrap().1.split_whitespace().next().unwrap().parse().unwrap()
    };
    let before = ["RssAnon:", "VmHWM:"].map(kib);
    for _ in 0..3 {
        scope(|threads| {
            for _ in 1..ATTEMPTS_MAX {
                threads.spawn(|| admin.clone().log_in("admin", PASSWORD).ok());
            }
        });
    }
    let after = ["RssAnon:", "VmHWM:"].map(kib);
    println!("resident and peak memory in KiB: {before:?} before, {after:?} after");
    assert!(before.iter().zip(after).all(|(before, after)| after < before + (10 << 10)));
}

#[test]
fn a_session_alone_grants_no_access_and_cannot_guess_for_long() {
    let (cluster, mut admin) = signed_in(1);
    colleague(&cluster, "otto", "admin");
    let as_admin = admin.get("/api/document").ok()["revision"].clone();
    let mut otto = colleague(&cluster, "otto", "read");
    let base = admin.get("/api/document").ok()["revision"].clone();
    admin.post("/api/restore", &json!({"base": base, "revision": as_admin})).ok();
    assert_eq!(otto.get("/api/session").ok()["permission"], "read");

    let key = format!("SHA256:{}", "d".repeat(64));
    let edit = |change| ("/api/edit", json!({"base": base, "changes": [change]}));
    let new = json!({"name": "eve", "permission": "admin", "key": key});
    for (path, mut body) in [
        ("/api/invite", json!({})),
        edit(json!({"path": ["operators"], "add": new})),
        edit(json!({"path": ["operators", "otto", "permission"], "set": "admin"})),
        edit(json!({"path": ["operators", "admin", "link"], "set": key})),
    ] {
        let before = admin.get("/api/document").ok();
        assert_eq!(admin.post(path, &body).refused(403, "")["path"], json!(["current"]));
        assert_eq!(admin.get("/api/document").ok(), before);
        body["current"] = json!(PASSWORD);
        admin.post(path, &body).ok();
    }
    let weak = json!({"current": PASSWORD, "password": "admin-1234567890"});
    assert_eq!(admin.post("/api/password", &weak).refused(422, "")["path"], json!(["password"]));
    // On a busy machine, the first failures expire meanwhile.
    let guess = |_| admin.post("/api/invite", &json!({"current": "a guess"})).status;
    assert_eq!((0..3 * ATTEMPTS_MAX).map(guess).find(|status| *status != 422), Some(429));
}

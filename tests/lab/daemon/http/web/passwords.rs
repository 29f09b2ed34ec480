//! Tests of password handling: the upgrade of hashes from PBKDF2 to Argon2id, the memory that
//! hashing uses, and the edits for which the operator must enter the password again.

use std::fs;
use std::thread::scope;

use quorate_web::throttle::ATTEMPTS_MAX;
use serde_json::json;

use super::{Browser, PASSWORD, colleague, enable, is_open, signed_in};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::node::Node;
use crate::support::polling::eventually;

/// A PBKDF2 hash of `PASSWORD`.
const PBKDF2_HASH: &str =
    "$pbkdf2-sha256$i=600000$c2l4dGVlbiBieXRlIGtleQ$iYP3QG2k1FJ26j10yeAWNOrynuSCU/pqtU08BbqqSZY";

/// Returns `Some` if the node's copy of cluster.yaml contains `text`.
fn stores(node: &Node, text: &str) -> Option<()> {
    fs::read_to_string(node.state().join("cluster.yaml")).ok()?.contains(text).then_some(())
}

#[test]
fn a_sign_in_upgrades_a_stored_pbkdf2_hash_and_its_session_stays_valid() {
    let with_admin: fn(&str) -> Vec<u8> = |text| {
        let key = format!("SHA256:{}", "d".repeat(64));
        let admin =
            format!("name: admin, permission: admin, key: '{key}', password: '{PBKDF2_HASH}'");
        format!("{text}operators: [{{{admin}}}]\n").into()
    };
    let mut cluster = ClusterBuilder::of(1).found_from_copies(&[with_admin]);
    cluster.start();
    cluster.await_settled();
    enable(&cluster);
    let node = &cluster.nodes[0];
    eventually("the node listens", || is_open(node).then_some(()));

    // The cookie of this session is signed with the PBKDF2 hash.
    let mut phone = Browser::at(node);
    phone.log_in("admin", PASSWORD).ok();
    eventually("the hash is upgraded", || stores(node, "$argon2id$"));

    assert_eq!(phone.clone().get("/api/session").status, 200);
    Browser::at(node).log_in("admin", PASSWORD).ok();

    // A password reset still ends the session.
    colleague(&cluster, "admin", "admin");
    assert_eq!(phone.get("/api/session").status, 401);
}

#[test]
fn parallel_sign_ins_use_the_memory_of_only_one_hash_and_release_it() {
    let (cluster, admin) = signed_in(1);
    // Returns a memory figure from the daemon's /proc/PID/status, in KiB.
    let kib = |name: &str| -> u64 {
        let path = format!("/proc/{}/status", cluster.nodes[0].pid().as_raw_nonzero());
        let status = fs::read_to_string(path).unwrap();
        let (_, after_name) = status.split_once(name).unwrap();
        after_name.split_whitespace().next().unwrap().parse().unwrap()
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
    // Computing one Argon2id hash takes 19 MiB. A leak would raise the resident memory by that
    // much, and two hashes at the same time would raise the peak. So neither may grow by 10 MiB or
    // more.
    assert!(before.iter().zip(after).all(|(before, after)| after < before + 10 * 1024));
}

#[test]
fn granting_access_needs_the_password_again_and_wrong_guesses_are_throttled() {
    let (cluster, mut admin) = signed_in(1);
    // Make otto an admin, and then reduce his permission to `read`.
    colleague(&cluster, "otto", "admin");
    let as_admin = admin.get("/api/document").ok()["revision"].clone();
    let mut otto = colleague(&cluster, "otto", "read");
    let base = admin.get("/api/document").ok()["revision"].clone();

    // Restoring an older revision does not give otto his former permission back.
    admin.post("/api/restore", &json!({"base": base, "revision": as_admin})).ok();
    assert_eq!(otto.get("/api/session").ok()["permission"], "read");

    // Each of these requests would give someone access to the cluster. The admin must therefore
    // confirm it with their password, in the field `current`. Without the password, the request is
    // refused and changes nothing.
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

    // A wrong password gets status 422. After `ATTEMPTS_MAX` failures, the status is 429. Allow up
    // to 3 × `ATTEMPTS_MAX` guesses, because on a busy machine early failures may expire before the
    // limit is reached.
    let guess = |_| admin.post("/api/invite", &json!({"current": "a guess"})).status;
    assert_eq!((0..3 * ATTEMPTS_MAX).map(guess).find(|status| *status != 422), Some(429));
}

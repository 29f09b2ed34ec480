//! Tests of password handling: the upgrade of hashes from PBKDF2 to Argon2id, the memory that
//! hashing uses, and the edits for which the operator must enter the password again.

use std::fs;
use std::thread::scope;

use quorate_web::throttle::ATTEMPTS_MAX;
use serde_json::json;

use super::{Browser, PASSWORD, colleague, enable, is_open, signed_in, started, token_in};
use crate::lab::support::previous_release;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::node::Node;
use crate::support::polling::eventually;

/// Returns `Some` if the node's copy of cluster.yaml contains `text`.
fn stores(node: &Node, text: &str) -> Option<()> {
    fs::read_to_string(node.state().join("cluster.yaml")).ok()?.contains(text).then_some(())
}

/// Signs in at `node`, and waits until the node logs that it cannot upgrade the PBKDF2 hash yet.
fn await_postponed_upgrade(node: &Node) {
    eventually("the node has the PBKDF2 hash", || stores(node, "$pbkdf2-sha256$i=600000$"));
    Browser::at(node).log_in("admin", PASSWORD).ok();
    eventually("the upgrade is postponed", || node.log().contains("cannot upgrade").then_some(()));
}

/// Signs in at `node` repeatedly, until the node stores an Argon2id hash.
fn upgrade_at(node: &Node) {
    eventually("a sign-in upgrades the hash", || {
        Browser::at(node).log_in("admin", PASSWORD).ok();
        stores(node, "$argon2id$")
    });
}

#[test]
fn a_member_that_is_away_does_not_weaken_a_new_hash() {
    let mut cluster = started(3, |_| String::new());
    cluster.make_master("alpha");
    cluster.stop("charlie");

    Browser::at(&cluster.nodes[0]).set_up(token_in(&enable(&cluster))).ok();
    eventually("the node has an Argon2id hash", || stores(&cluster.nodes[0], "$argon2id$"));
    assert_eq!(stores(&cluster.nodes[0], "pbkdf2"), None);
}

/// Release 0.9.0 cannot verify an Argon2id password hash. The cluster must therefore keep the
/// PBKDF2 hash as long as any node runs that release.
#[test]
fn a_hash_is_upgraded_once_no_node_runs_release_0_9_0_and_sessions_are_unaffected() {
    let Some(older) = previous_release::program("0.9.0") else { return };
    let mut cluster =
        ClusterBuilder::of(3).found_after(|nodes| nodes[2].program.clone_from(&older));
    cluster.start();
    cluster.await_settled();

    // Create three sessions of the operator `admin` while the password hash is still PBKDF2:
    //
    // - `revoked` is ended by a password reset, which the call of `colleague` performs.
    // - `phone` stays valid.
    // - `signed_out` is ended by a sign-out.
    let mut revoked = Browser::at(&cluster.nodes[0]);
    revoked.set_up(token_in(&enable(&cluster))).ok();
    let phone = colleague(&cluster, "admin", "admin");

    // The upgrade is postponed with the old release as master, and as a follower.
    for (master, sign_in_index) in [("charlie", 0), ("alpha", 1)] {
        cluster.make_master(master);
        await_postponed_upgrade(&cluster.nodes[sign_in_index]);
    }

    let mut at_charlie = phone.moved_to(&cluster.nodes[2]);
    at_charlie.until(200);
    at_charlie.log_in("admin", PASSWORD).ok();

    let mut signed_out = Browser::at(&cluster.nodes[0]);
    signed_out.log_in("admin", PASSWORD).ok();
    signed_out.clone().post("/api/logout", &json!({})).ok();

    cluster.stop("charlie");
    cluster.nodes[2].program = cluster.nodes[0].program.clone();
    cluster.nodes[2].start();
    upgrade_at(&cluster.nodes[0]);

    // The upgrade of the password hash to Argon2id does not affect sessions. The session `phone`
    // stays valid, and the sessions `revoked` and `signed_out` stay invalid.
    for node in &cluster.nodes[..2] {
        eventually("the node has the new hash and listens", || {
            stores(node, "$argon2id$").filter(|()| is_open(node))
        });
        let status = |browser: &Browser| browser.moved_to(node).get("/api/session").status;
        assert_eq!([&phone, &revoked, &signed_out].map(status), [200, 401, 401]);
        Browser::at(node).log_in("admin", PASSWORD).ok();
    }

    for ask in ["show", "documents"] {
        let report = phone.clone().post("/api/request", &json!({"ask": ask})).ok().to_string();
        assert!(!report.contains("pbkdf2") && !report.contains("argon2"), "{report}");
    }

    colleague(&cluster, "admin", "admin");
    assert_eq!(
        phone.clone().get("/api/session").status,
        401,
        "a password reset should still end the session"
    );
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

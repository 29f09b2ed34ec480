//! Tests of rotating a node's key while the cluster runs.
//!
//! The node uses its old key until every node knows the new key, and from then on only the new key.
//! The rotation completes no matter where it was interrupted.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use quorate_network::next_key::SpareKeys;
use quorate_network::tls::{self, Keys, PinnedKeys};
use quorate_protocol::types::NodeId;
use quorate_settings::cluster;
use quorate_wire::control::KeyReport;

use crate::process::daemon::network::hostile::{Session, call};
use crate::support::cluster::{Cluster, acting, report};
use crate::support::polling::eventually;

/// Returns the key directory of the node `name`.
fn keys_of(cluster: &mut Cluster, name: &str) -> PathBuf {
    cluster.node(name).state().join("keys")
}

/// Returns the state of the node's key, as `key show` reports it.
fn key(cluster: &mut Cluster, name: &str) -> KeyReport {
    let printed = cluster.node(name).ask(&["key", "show", "--json"]).printed();
    serde_json::from_str(&printed).unwrap()
}

fn rotate(cluster: &mut Cluster, name: &str, timeout: &str) -> crate::support::command::Outcome {
    cluster.node(name).ask(&["key", "rotate", "--wait", timeout, "--json"])
}

/// Returns the cluster.yaml that the node `name` has committed.
fn committed_config(cluster: &mut Cluster, name: &str) -> String {
    cluster.node(name).ask(&["show"]).printed()
}

/// Returns the sorted names of the files in the node's key directory.
fn files(cluster: &mut Cluster, name: &str) -> Vec<String> {
    let listed = fs::read_dir(keys_of(cluster, name)).unwrap();
    let mut names: Vec<_> =
        listed.map(|file| file.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

/// Connects to `target` with `keys`, which belong to no member. Waits until the daemon closes the
/// connection and logs the rejection.
///
/// `number` selects the source address and must differ for each call, because the daemon
/// rate-limits this log line per address.
fn assert_key_rejected(cluster: &mut Cluster, target: &str, number: u8, keys: &Keys) {
    let config = cluster::parse_agreed(&committed_config(cluster, target), "cluster.yaml").unwrap();
    let trust = Arc::new(PinnedKeys::default());
    trust.set(config.members.all());
    let wanted = NodeId::new(target).unwrap();
    let address = config.members.find(&wanted).unwrap().address.to_string();
    let tls_config = tls::dialing(keys, &trust, &wanted).unwrap();

    let (subnet, _) = address.rsplit_once('.').unwrap();
    let source = format!("{subnet}.{}", 100 + number);
    let mut session = Session::over(call(&address, Some(&source)), tls_config);
    session.until_closed();

    let line = format!("it presented SHA256:{}, which is not in cluster.yaml", keys.pin());
    eventually("the refusal is in the log", || {
        cluster.node(target).log().contains(&line).then_some(())
    });
}

/// Waits until the node `name` is connected to every other node in both directions.
fn await_connected(cluster: &Cluster, name: &str) {
    cluster.until(&format!("all are connected with {name}"), |view| {
        // Every node must have answered, and must report each of its links with `name` as working.
        let are_links_up = view.values().flatten().all(|report| {
            let mut links =
                report.peers.iter().filter(|peer| report.node == name || peer.id == name);
            links.all(|peer| peer.heard && peer.link == "connected")
        });
        let have_all_answered = view.values().all(Option::is_some);
        (are_links_up && have_all_answered).then_some(())
    });
}

/// F81
#[test]
fn rotating_the_key_of_a_follower_or_the_master_does_not_move_mastership() {
    let mut cluster = Cluster::of(3);
    let term = cluster.make_master("alpha");
    for (number, name) in [(1, "bravo"), (2, "alpha")] {
        let before = key(&mut cluster, name);
        assert_eq!((before.state.as_str(), before.next), ("settled", None));
        let old = Keys::load(&keys_of(&mut cluster, name)).unwrap();

        let done = rotate(&mut cluster, name, "60s").printed();
        let after: KeyReport = serde_json::from_str(&done).unwrap();
        assert!(after.key != before.key && after.made.is_some(), "{after:?}");
        await_connected(&cluster, name);

        let text = committed_config(&mut cluster, name);
        assert!(text.contains(&after.key) && !text.contains(&before.key), "{text}");
        assert!(!text.contains("next_key"), "{text}");
        assert_eq!(files(&mut cluster, name), ["node.crt", "node.key"]);

        eventually("charlie's cluster.yaml lacks the old key", || {
            (!committed_config(&mut cluster, "charlie").contains(&before.key)).then_some(())
        });
        assert_key_rejected(&mut cluster, "charlie", number, &old);
    }

    // A key that was never a member's is rejected in the same way.
    assert_key_rejected(&mut cluster, "alpha", 3, &Keys::generate(&NodeId::new("bravo").unwrap()));
    assert_eq!(cluster.await_settled_on("alpha", &["bravo", "charlie"]), term, "mastership moved");

    let events = cluster.node("bravo").ask(&["events"]).printed();
    assert!(events.contains("key-changed"), "{events}");
    let documents = cluster.node("bravo").ask(&["history", "--documents"]).printed();
    assert!(documents.contains("quorate: bravo"), "{documents}");

    cluster.stop("bravo");
    cluster.node("bravo").start();
    await_connected(&cluster, "bravo");
}

/// R74, F81
#[test]
fn a_key_rotation_waits_for_a_voter_that_is_down_and_survives_a_crash() {
    let mut cluster = Cluster::of(3);
    cluster.make_master("alpha");
    cluster.crash("charlie");

    let old = key(&mut cluster, "bravo").key;
    rotate(&mut cluster, "bravo", "1s").refused(75, &["nothing is lost", "waiting for charlie"]);
    let begun = key(&mut cluster, "bravo");
    let next = begun.next.unwrap();
    // In the state `making-known`, the node still uses its old key while the new key is
    // distributed.
    assert_eq!((begun.key, begun.state.as_str()), (old.clone(), "making-known"));
    assert!(committed_config(&mut cluster, "alpha").contains(&format!("next_key: \"{next}\"")));
    // Running the command again resumes the unfinished rotation, with the same new key.
    rotate(&mut cluster, "bravo", "0s").refused(75, &[&next]);

    cluster.crash("bravo");
    cluster.node("bravo").start();
    cluster.await_settled_on("alpha", &["bravo"]);
    assert_eq!(key(&mut cluster, "bravo").next.as_ref(), Some(&next));

    cluster.node("charlie").start();
    eventually("the rotation is complete", || {
        let current = key(&mut cluster, "bravo");
        (current.state.as_str() == "settled" && current.key == next).then_some(())
    });
    await_connected(&cluster, "bravo");
    assert!(!committed_config(&mut cluster, "bravo").contains(&old));
}

/// F81
#[test]
fn a_node_that_crashed_after_switching_keys_is_accepted_and_completes_the_rotation() {
    let mut cluster = Cluster::of(3);
    cluster.make_master("alpha");
    cluster.crash("charlie");
    rotate(&mut cluster, "bravo", "1s").refused(75, &["waiting for charlie"]);
    let next = key(&mut cluster, "bravo").next.unwrap();

    // Simulate a crash right after bravo has switched to the new key.
    cluster.crash("bravo");
    let keys = keys_of(&mut cluster, "bravo");
    let certificate = fs::read(keys.join("node.crt")).unwrap();
    SpareKeys::new(&keys, &NodeId::new("bravo").unwrap()).advance().unwrap();
    // Put the old certificate back. This simulates a crash after the node has switched keys, but
    // before it has written the new certificate.
    fs::write(keys.join("node.crt"), certificate).unwrap();

    cluster.node("bravo").start();
    cluster.until("alpha accepts bravo's new key", |view| {
        let peers = &acting(view, "alpha")?.peers;
        peers.iter().find(|peer| peer.id == "bravo" && peer.heard).map(drop)
    });
    eventually("bravo's daemon answers", || {
        (cluster.node("bravo").ask(&["is-master"]).code == 1).then_some(())
    });

    // In the state `taking-out-old`, the node uses its new key, and the old key is still to be
    // removed from cluster.yaml.
    let current = key(&mut cluster, "bravo");
    assert_eq!((current.key.as_str(), current.state.as_str()), (next.as_str(), "taking-out-old"));

    // Charlie was down and does not know the new key. It learns the key from alpha.
    cluster.node("charlie").start();
    eventually("the rotation is complete", || {
        (key(&mut cluster, "bravo").state.as_str() == "settled").then_some(())
    });
    assert_eq!(files(&mut cluster, "bravo"), ["node.crt", "node.key"]);
    cluster.until("charlie reaches bravo", |view| {
        let peers = &report(view, "charlie")?.peers;
        peers.iter().find(|peer| peer.id == "bravo" && peer.heard).map(drop)
    });
}

#[test]
fn a_damaged_certificate_is_replaced_and_a_damaged_key_is_reported_with_a_remedy() {
    let mut cluster = Cluster::of(3);
    cluster.make_master("alpha");
    let keys = keys_of(&mut cluster, "bravo");
    let truncate =
        |name| fs::write(keys.join(name), &fs::read(keys.join(name)).unwrap()[..60]).unwrap();

    // The daemon recreates a damaged certificate from its key.
    cluster.crash("bravo");
    truncate("node.crt");
    cluster.node("bravo").start();
    cluster.make_master("bravo");

    // A damaged key cannot be recreated, so the daemon refuses to start.
    cluster.crash("bravo");
    truncate("node.key");
    cluster.node("bravo").ask(&["serve"]).refused(65, &["node.key", "backup", "init --renew"]);
}

//! Tests of links that drop large packets, as happens with a wrong MTU. The nodes send packets that
//! pass any tunnel. On a link that is narrower still, heartbeats get through, but a large edit of
//! cluster.yaml does not.

use std::fs;

use quorate_wire::codec::hash_of;

use crate::lab::support::namespace_cluster::NamespaceCluster;
use crate::support::cluster::report;

/// The largest packet that a narrow tunnel delivers. IPv6 requires 1,280 bytes.
const TUNNEL_BYTES: u32 = 1_000;
/// The largest packet that a restricted link delivers. A heartbeat and its reply fit, but the
/// packets of a large cluster.yaml do not.
const PACKET_BYTES: u32 = 700;

/// Applies an edit on alpha that is too large for a restricted link. Returns the new text of
/// cluster.yaml and the exit code of `quorate apply`.
fn apply_large_edit(scene: &mut NamespaceCluster) -> (String, i32) {
    let before = scene.cluster.node("alpha").ask(&["show"]).printed();
    let file = scene.cluster.place().join("large.yaml");

    // Make every line different, so that the edit is large even when it is sent as a patch.
    let lines = (0..300_u32).map(|number| format!("# {}\n", hash_of(&number.to_be_bytes())));
    let text = before + &lines.collect::<String>();
    fs::write(&file, &text).unwrap();

    let arguments = ["apply", file.to_str().unwrap(), "--wait", "3s"];
    let code = scene.cluster.node("alpha").ask(&arguments).code;
    (text, code)
}

/// Waits until all nodes have the same revision of cluster.yaml, and asserts that it equals `text`.
fn all_have(scene: &mut NamespaceCluster, text: &str) {
    scene.cluster.until("all have the document's revision", |view| {
        let revision = |name| Some(report(view, name)?.revision);
        let alpha = revision("alpha");
        let bravo = revision("bravo");
        let charlie = revision("charlie");
        (alpha.is_some() && alpha == bravo && bravo == charlie).then_some(())
    });

    for name in ["alpha", "bravo", "charlie"] {
        assert_eq!(scene.cluster.node(name).ask(&["show"]).printed(), text);
    }
}

/// F22
#[test]
fn a_narrow_tunnel_carries_the_handshakes_and_a_large_edit() {
    let Some(mut scene) = NamespaceCluster::of(3) else { return };
    for (from, to) in [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)] {
        scene.network.narrow(from, to, TUNNEL_BYTES);
    }
    scene.cluster.crash("bravo");
    scene.cluster.node("bravo").start();

    let (text, code) = apply_large_edit(&mut scene);
    assert_eq!(code, 0);
    all_have(&mut scene, &text);
    scene.assert_alpha_stays_master();
}

/// F22
#[test]
fn a_low_mtu_link_to_one_follower_neither_blocks_an_edit_nor_causes_a_failover() {
    let Some(mut scene) = NamespaceCluster::of(3) else { return };
    scene.network.narrow(0, 1, PACKET_BYTES);
    scene.assert_alpha_stays_master();

    let (text, code) = apply_large_edit(&mut scene);
    assert_eq!(code, 0, "alpha and charlie should commit the edit");
    scene.cluster.assert_stays_master("alpha", scene.term);

    scene.network.heal();
    all_have(&mut scene, &text);
    scene.assert_alpha_stays_master();
}

/// F22
#[test]
fn a_master_with_only_low_mtu_links_is_replaced_and_the_outcome_of_its_edit_is_unknown() {
    let Some(mut scene) = NamespaceCluster::of(3) else { return };
    for other in [1, 2] {
        scene.network.narrow(0, other, PACKET_BYTES);
    }
    scene.assert_alpha_stays_master();

    let (text, code) = apply_large_edit(&mut scene);
    // `quorate apply` exits with code 75 if it cannot tell whether the edit was committed.
    assert_eq!(code, 75, "no follower should receive the edit");
    let (successor, term) = scene.await_successor(&["bravo", "charlie"]);
    scene.cluster.assert_stays_master(&successor, term);

    scene.network.heal();
    let file = scene.cluster.place().join("large.yaml");
    let arguments = ["apply", file.to_str().unwrap(), "--wait", "30s"];
    scene.cluster.node("alpha").ask(&arguments).printed();
    all_have(&mut scene, &text);
    let (master, _) = scene.cluster.await_settled();
    assert_eq!(master, successor);
}

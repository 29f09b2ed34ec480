//! Tests of clusters with real network address translation (NAT) between the nodes. A node inside
//! the NAT can dial a node outside, but not the other way round.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use Side::{Inside, Outside};
use quorate_wire::token::Token;
use rustix::process::Signal;

use crate::lab::support::network::{Nat, Side};
use crate::support::cluster::{Cluster, report};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::must;
use crate::support::growing_file::whole_lines;
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::rejoining::try_status;

/// The arguments for a forced recovery, which is used after a cluster has lost its majority. It
/// makes the node the only voter of a new generation of the cluster.
const RECOVER: [&str; 4] = ["recover", "--generation", "--cluster", "shop"];

/// Creates a NAT with one machine for each entry of `sides`, and a cluster of alpha, bravo and
/// charlie on the first three machines. The daemons are not started.
fn founded(sides: &[Side]) -> Option<(Nat, Cluster)> {
    let nat = Nat::of(sides)?;
    let cluster = ClusterBuilder::at(&nat.addresses()[..3])
        .prefixes(&nat.prefixes()[..3])
        .found_after(|nodes| {
            let user = must(&nodes[0].prefix, "id -un");
            for node in nodes {
                node.listen = "[::]:9901".to_owned();
                node.more = format!("checks: {{commands: [/bin/sh], user: {}}}\n", user.trim());
            }
        });
    Some((nat, cluster))
}

/// Does the same as `founded`, then starts the daemons and waits until they have a master.
fn started(sides: &[Side]) -> Option<(Nat, Cluster)> {
    let (nat, mut cluster) = founded(sides)?;
    cluster.start();
    cluster.await_settled();
    Some((nat, cluster))
}

/// Waits until `node` is master.
fn await_master(node: &Node) {
    eventually(&format!("{} leads", node.name), || {
        (node.ask(&["is-master"]).code == 0).then_some(())
    });
}

/// Returns whether the node's state file lists peers that the node cannot dial. The list's JSON
/// text must start with `undialable`. Pass `""` to accept any list.
fn has_recorded(node: &Node, undialable: &str) -> bool {
    let state = fs::read_to_string(node.state().join("state")).unwrap();
    state.contains(&format!("\"undialable\":{undialable}"))
}

/// Crashes alpha and bravo in turn, and asserts that the other one takes over each time. Then
/// asserts that restarting charlie changes neither the master nor the term.
fn survives_failures(cluster: &mut Cluster) {
    cluster.hand_to("alpha");
    for (lost, next) in [("alpha", "bravo"), ("bravo", "alpha")] {
        cluster.await_settled_on(lost, &[next, "charlie"]);
        cluster.crash(lost);
        cluster.await_settled_on(next, &["charlie"]);
        cluster.node(lost).start();
    }

    let before = cluster.await_settled();
    cluster.stop("charlie");
    cluster.node("charlie").start();
    assert_eq!(cluster.await_settled(), before);
}

/// Asserts that alpha and charlie reconnect after the NAT has lost all its connection mappings.
/// bravo is stopped first, so that alpha and charlie have a majority only while their link through
/// the NAT works.
fn survives_lost_mappings(nat: &Nat, cluster: &mut Cluster) {
    cluster.stop("bravo");
    cluster.await_settled_on("alpha", &["charlie"]);

    // Each of the two nodes logs a line whenever it connects to the other.
    let connections = |cluster: &mut Cluster, node: &str, peer: &str| {
        cluster.node(node).log().matches(&format!("connected to {peer}")).count()
    };

    for lose_mappings in [Nat::expire_mappings, Nat::change_public_address] {
        let alpha_before = connections(cluster, "alpha", "charlie");
        let charlie_before = connections(cluster, "charlie", "alpha");

        lose_mappings(nat);
        eventually("both directions are connected anew", || {
            let has_alpha_reconnected = connections(cluster, "alpha", "charlie") > alpha_before;
            let has_charlie_reconnected = connections(cluster, "charlie", "alpha") > charlie_before;
            (has_alpha_reconnected && has_charlie_reconnected).then_some(())
        });
        cluster.await_settled_on("alpha", &["charlie"]);
    }

    // cluster.yaml still has every node's original address.
    let document = cluster.node("alpha").ask(&["show"]).printed();
    assert!(nat.addresses().iter().all(|address| document.contains(address)), "{document}");
}

/// Starts alpha and bravo, and lets charlie join as their witness, as two-machines.md describes.
/// `invite` holds additional arguments for `quorate invite`.
fn with_witness(nat: &Nat, invite: &[&str]) -> Cluster {
    let addresses = nat.addresses();
    let prefixes = nat.prefixes();
    let mut cluster = ClusterBuilder::at(&addresses[..2]).prefixes(&prefixes[..2]).start();
    cluster.await_settled();

    let home = cluster.place().join("charlie");
    fs::create_dir(&home).unwrap();
    let mut witness = Node::new("charlie", &addresses[2], &home, &prefixes[2]);
    let invite = [&["invite", "--role", "witness", "--name", "charlie"], invite].concat();
    let token = cluster.node("bravo").ask(&invite).printed();
    witness.ask(&["join", token.trim()]).printed();

    witness.start();
    cluster.nodes.push(witness);
    cluster.watch_without(&[]);

    cluster.until("the witness votes", |view| {
        let report = report(view, "alpha")?;
        report.peers.iter().find(|peer| peer.role.as_str() == "witness").map(drop)
    });
    cluster.await_settled();
    cluster
}

/// Waits until `quorate status` on `node` prints a line that contains both `peer` and `text`.
fn shows(cluster: &mut Cluster, node: &str, peer: &str, text: &str) {
    eventually(&format!("{node} shows `{text}` for {peer}"), || {
        let status = cluster.node(node).ask(&["status"]).stdout;
        status.lines().find(|line| line.contains(peer) && line.contains(text)).map(drop)
    });
}

/// F155, F156
#[test]
fn two_machines_behind_nat_get_a_witness_outside_and_fail_over() {
    let Some(nat) = Nat::of(&[Inside, Inside, Outside]) else { return };
    let mut cluster = with_witness(&nat, &["--address", &nat.addresses()[2]]);
    shows(&mut cluster, "alpha", "charlie", "this node dials");
    shows(&mut cluster, "charlie", "alpha", "it dials");
    survives_failures(&mut cluster);
    survives_lost_mappings(&nat, &mut cluster);
}

/// F155, F156
#[test]
fn two_public_machines_get_a_witness_behind_nat_and_fail_over() {
    let Some(nat) = Nat::of(&[Outside, Outside, Inside]) else { return };
    let mut cluster = with_witness(&nat, &[]);
    shows(&mut cluster, "alpha", "charlie", "it dials");
    survives_failures(&mut cluster);
    survives_lost_mappings(&nat, &mut cluster);
}

#[test]
fn a_node_that_cannot_dial_any_member_joins_only_with_an_invitation_for_its_address() {
    let Some(nat) = Nat::of(&[Inside, Outside]) else { return };
    let addresses = nat.addresses();
    let prefixes = nat.prefixes();
    let mut cluster = ClusterBuilder::at(&addresses[..1]).prefixes(&prefixes[..1]).start();
    cluster.await_settled();

    let home = cluster.place().join("bravo");
    fs::create_dir(&home).unwrap();
    let bravo = Node::new("bravo", &addresses[1], &home, &prefixes[1]);
    let alpha = cluster.node("alpha");
    let join =
        |token: &str, wait| bravo.ask(&["join", token.trim(), "--name", "bravo", "--wait", wait]);

    // alpha is behind the NAT, so bravo cannot dial it. Joining with an ordinary invitation
    // therefore fails with exit code 69 (unreachable).
    join(&alpha.ask(&["invite"]).printed(), "1s").refused(69, &["quorate invite --address"]);
    let invite = || alpha.ask(&["invite", "--address", &addresses[1]]).printed();

    // An invitation with `--address` makes alpha dial bravo. alpha stops dialing when that
    // invitation is revoked.
    let revoked = invite();
    let id = Token::parse(&revoked).unwrap().invite.to_string();
    alpha.ask(&["invite", "--revoke", &id]).printed();
    join(&revoked, "1s").refused(69, &["no member has dialed this node"]);

    // A new invitation makes alpha dial bravo again, so that bravo can try both tokens. alpha must
    // reject the revoked one and accept the new one.
    let open = invite();
    assert!(alpha.ask(&["invite", "--list"]).printed().contains(&addresses[1]));
    join(&revoked, "50s").refused(1, &["the token is refused"]);
    join(&open, "50s").printed();
}

#[test]
fn a_peer_is_dialed_again_once_that_is_possible() {
    let Some((nat, mut cluster)) = started(&[Outside, Outside, Inside]) else { return };
    let alpha = cluster.node("alpha");
    eventually("alpha records charlie as undialable", || {
        has_recorded(alpha, "[\"charlie\"]").then_some(())
    });

    nat.route_inward();
    eventually("the record is cleared", || (!has_recorded(alpha, "")).then_some(()));
    assert!(alpha.log().contains("connected to charlie at 192.168.1.3:9901"));
    cluster.await_settled();
}

/// F157
#[test]
fn the_public_address_of_a_nat_is_never_mistaken_for_the_address_of_a_node() {
    let Some((nat, mut cluster)) = founded(&[Outside, Outside, Inside]) else { return };
    // Remove charlie's `advertise` setting, so that its peers see only the source address of its
    // connections. That address belongs to the NAT router, so they must never dial it.
    let file = cluster.node("charlie").home.join("node.yaml");
    let settings = fs::read_to_string(&file).unwrap();
    fs::write(&file, settings.replace("advertise:", "# advertise:")).unwrap();

    cluster.start();
    cluster.await_settled();

    let uptime_of_three_checks_ms = 10_000;
    cluster.let_run_for("alpha", uptime_of_three_checks_ms);
    assert_eq!(nat.calls_to_router(), 0);
}

#[test]
fn keys_rotate_on_both_sides_of_a_nat() {
    let Some((_nat, mut cluster)) = started(&[Inside, Inside, Outside]) else { return };
    for name in ["alpha", "charlie"] {
        let before = cluster.node(name).ask(&["key", "show"]).printed();
        cluster.node(name).ask(&["key", "rotate", "--wait", "50s"]).printed();
        assert_ne!(cluster.node(name).ask(&["key", "show"]).printed(), before);
        cluster.await_settled();
    }

    cluster.stop("charlie");
    cluster.node("charlie").start();
    cluster.await_settled();
}

/// The master is behind the NAT, and only the node outside probes the failing check.
#[test]
fn reports_and_requests_of_monitoring_cross_a_nat_in_both_directions() {
    let Some((_nat, mut cluster)) = started(&[Inside, Inside, Outside]) else { return };
    cluster.hand_to("alpha");

    let alerts = cluster.place().join("alerts");
    let next = cluster.place().join("next.yaml");
    fs::write(&alerts, "").unwrap();
    fs::set_permissions(&alerts, fs::Permissions::from_mode(0o666)).unwrap();
    let lines = format!(
        "checks:\n  - {{name: closed, tcp: \"203.0.113.3:81\", on: [charlie], every: 1s, confirm: \
         200ms}}\n  - {{name: open, tcp: \"203.0.113.3:9901\"}}\ncontacts:\n  - {{name: file, command: \
         [/bin/sh, -c, \"echo $QUORATE_CHECK >> {}\"]}}\nnotify: [file]\n",
        alerts.display()
    );
    fs::write(&next, cluster.node("alpha").ask(&["show"]).printed() + &lines).unwrap();
    cluster.node("alpha").ask(&["apply", next.to_str().unwrap(), "--wait", "50s"]).printed();

    let sent =
        eventually("an alert is sent", || whole_lines(&alerts).ok().filter(|it| !it.is_empty()));
    assert_eq!(sent, "closed\n");

    for name in ["alpha", "charlie"] {
        let results = cluster.node(name).ask(&["check", "test", "open"]).printed();
        assert!(
            ["alpha", "bravo", "charlie"].iter().all(|node| results.contains(node)),
            "{results}"
        );
    }
}

/// R55
#[test]
fn two_copies_of_a_node_behind_one_nat_are_detected() {
    let Some((nat, mut cluster)) = started(&[Outside, Outside, Inside, Inside]) else { return };

    // Copy charlie's home directory, including its key, to the fourth machine.
    let home = cluster.place().join("clone");
    cluster.stop("charlie");
    must(&[], &format!("cp -a {} {}", cluster.node("charlie").home.display(), home.display()));
    fs::write(home.join("node.yaml"), "id: charlie\nhttp: \"off\"\nmay_move: true\n").unwrap();
    let mut clone = Node::new("charlie", &nat.addresses()[3], &home, &nat.prefixes()[3]);

    clone.start();
    cluster.node("charlie").start();

    cluster.until("alpha reports the duplicate key and ignores both copies", |view| {
        let alpha = report(view, "alpha")?;
        let is_reachable = alpha.peers.iter().any(|peer| peer.id == "charlie" && peer.heard);
        let is_reported = alpha
            .identity_problems
            .iter()
            .any(|it| it.contains("two processes use the key of charlie"));
        (is_reported && !is_reachable).then_some(())
    });

    clone.end(Signal::KILL);
    cluster.await_settled();
}

/// F158
#[test]
fn a_recovery_is_refused_if_voters_behind_nat_connect_or_are_not_declared_off() {
    let Some((_nat, mut cluster)) = started(&[Inside, Inside, Outside]) else { return };
    let charlie = cluster.node("charlie");
    eventually("charlie records alpha and bravo as undialable", || {
        has_recorded(charlie, "[\"alpha\",\"bravo\"]").then_some(())
    });
    cluster.stop("charlie");

    // Try a recovery on charlie with `--off`, which claims that alpha and bravo are powered off. In
    // fact they are running, and connect to charlie from behind the NAT. charlie must therefore
    // refuse the recovery.
    let with_off = [&RECOVER[..], &["--off", "alpha,bravo"]].concat();
    let alive = ["a voter of the old generation is alive", "it connected from 203.0.113.254"];
    cluster.node("charlie").ask(&with_off).refused(1, &alive);

    // The recovery must be refused even if charlie has lost its key and generates a new one. alpha
    // and bravo do not trust the new key, but they still connect once to find out whose it is. That
    // is enough for charlie to see that they are alive.
    fs::remove_dir_all(cluster.node("charlie").state().join("keys")).unwrap();
    cluster.node("charlie").ask(&with_off).refused(1, &alive);

    // Now really stop alpha and bravo. They are behind the NAT, so charlie cannot dial them to
    // verify that they are down. The recovery must succeed only if `--off` declares them powered
    // off.
    ["alpha", "bravo"].iter().for_each(|name| cluster.stop(name));
    cluster.node("charlie").ask(&RECOVER).refused(1, &["alpha, bravo cannot be dialed", "--off"]);
    cluster.node("charlie").ask(&with_off).printed();
}

/// R62, F158
#[test]
fn a_recovered_cluster_withdraws_when_the_old_majority_behind_nat_connects_to_it() {
    for has_new_key in [false, true] {
        // Start the nodes one by one, because `Cluster::start` would also check that there is never
        // more than one master. In this test, the original and the recovered cluster briefly have
        // one master each.
        let Some((_nat, mut cluster)) = founded(&[Inside, Inside, Outside]) else { return };
        let charlie = cluster.node("charlie");
        if has_new_key {
            fs::remove_dir_all(charlie.state().join("keys")).unwrap();
        }
        charlie.ask(&RECOVER).printed();
        charlie.start();
        await_master(charlie);

        // Freeze charlie until the old voters have elected their own master.
        charlie.signal(Signal::STOP);
        ["alpha", "bravo"].iter().for_each(|name| cluster.node(name).start());
        eventually("the others have a master", || try_status(cluster.node("bravo"))?.master);

        cluster.node("charlie").signal(Signal::CONT);
        eventually("the recovery ends", || {
            try_status(cluster.node("charlie"))?
                .withdrawn
                .filter(|why| why.contains("its old majority lives"))
        });
        assert!(try_status(cluster.node("bravo")).unwrap().master.is_some());
    }
}

//! Links that only one side can dial, through real address translation.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use Side::{Inside, Outside};
use quorate_config::wire::token::Token;
use rustix::process::Signal;

use crate::lab::support::network::{Nat, Side};
use crate::support::cluster::{Cluster, report};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::must;
use crate::support::growing_file::whole_lines;
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::rejoining::told;

const RECOVER: [&str; 4] = ["recover", "--generation", "--cluster", "shop"];

/// alpha, bravo and charlie on these sides, founded from one file and not started.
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

fn started(sides: &[Side]) -> Option<(Nat, Cluster)> {
    let (nat, mut cluster) = founded(sides)?;
    cluster.start();
    cluster.settles();
    Some((nat, cluster))
}

fn leads(node: &Node) {
    eventually(&format!("{} leads", node.name), || {
        (node.ask(&["is-master"]).code == 0).then_some(())
    });
}

fn has_recorded(node: &Node, undialable: &str) -> bool {
    let state = fs::read_to_string(node.state().join("state")).unwrap();
    state.contains(&format!("\"undialable\":{undialable}"))
}

/// Each of the two machines fails in turn, then the third node restarts.
fn survives_failures(cluster: &mut Cluster) {
    cluster.hand_to("alpha");
    for (lost, next) in [("alpha", "bravo"), ("bravo", "alpha")] {
        cluster.settles_on(lost, &[next, "charlie"]);
        cluster.crash(lost);
        cluster.settles_on(next, &["charlie"]);
        cluster.node(lost).start();
    }
    let before = cluster.settles();
    cluster.stop("charlie");
    cluster.node("charlie").start();
    assert_eq!(cluster.settles(), before);
}

/// With bravo down, the only majority crosses the NAT, which then forgets all connections.
fn survives_lost_mappings(nat: &Nat, cluster: &mut Cluster) {
    cluster.stop("bravo");
    cluster.settles_on("alpha", &["charlie"]);
    for forget in [Nat::expire_mappings, Nat::change_public_address] {
        let connections = |cluster: &mut Cluster| {
            let count =
                |node: &Node, peer| node.log().matches(&format!("connected to {peer}")).count();
            (count(cluster.node("alpha"), "charlie"), count(cluster.node("charlie"), "alpha"))
        };
        let before = connections(cluster);
        forget(nat);
        eventually("both directions are connected anew", || {
            Some(connections(cluster)).filter(|now| now.0 > before.0 && now.1 > before.1)
        });
        cluster.settles_on("alpha", &["charlie"]);
    }
    let document = cluster.node("alpha").ask(&["show"]).printed();
    assert!(nat.addresses().iter().all(|address| document.contains(address)), "{document}");
}

/// alpha and bravo are running, and charlie joins as their witness, as two-machines.md describes.
fn with_witness(nat: &Nat, invite: &[&str]) -> Cluster {
    let (addresses, prefixes) = (nat.addresses(), nat.prefixes());
    let mut cluster = ClusterBuilder::at(&addresses[..2]).prefixes(&prefixes[..2]).start();
    cluster.settles();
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
    cluster.settles();
    cluster
}

/// The line of `peer` in the status of `node` contains `words`.
fn shows(cluster: &mut Cluster, node: &str, peer: &str, words: &str) {
    eventually(&format!("{node} shows `{words}` for {peer}"), || {
        let status = cluster.node(node).ask(&["status"]).stdout;
        status.lines().find(|line| line.contains(peer) && line.contains(words)).map(drop)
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
fn a_node_that_cannot_dial_any_member_is_admitted_only_with_an_open_invitation_for_its_address() {
    let Some(nat) = Nat::of(&[Inside, Outside]) else { return };
    let (addresses, prefixes) = (nat.addresses(), nat.prefixes());
    let mut cluster = ClusterBuilder::at(&addresses[..1]).prefixes(&prefixes[..1]).start();
    cluster.settles();
    let home = cluster.place().join("bravo");
    fs::create_dir(&home).unwrap();
    let bravo = Node::new("bravo", &addresses[1], &home, &prefixes[1]);
    let alpha = cluster.node("alpha");
    let join =
        |token: &str, wait| bravo.ask(&["join", token.trim(), "--name", "bravo", "--wait", wait]);
    join(&alpha.ask(&["invite"]).printed(), "1s").refused(69, &["quorate invite --address"]);
    let invite = || alpha.ask(&["invite", "--address", &addresses[1]]).printed();
    let revoked = invite();
    let id = Token::parse(&revoked).unwrap().invite.to_string();
    alpha.ask(&["invite", "--revoke", &id]).printed();
    join(&revoked, "1s").refused(69, &["no member has dialed this node"]);
    let open = invite();
    assert!(alpha.ask(&["invite", "--list"]).printed().contains(&addresses[1]));
    join(&revoked, "50s").refused(1, &["the token is refused"]);
    join(&open, "50s").printed();
}

#[test]
fn a_peer_is_dialed_again_once_that_is_possible() {
    let Some((nat, mut cluster)) = started(&[Outside, Outside, Inside]) else { return };
    let alpha = cluster.node("alpha");
    eventually("it is recorded", || has_recorded(alpha, "[\"charlie\"]").then_some(()));
    nat.route_inward();
    eventually("the record is cleared", || (!has_recorded(alpha, "")).then_some(()));
    assert!(alpha.log().contains("connected to charlie at 192.168.1.3:9901"));
    cluster.settles();
}

/// F157
#[test]
fn the_public_address_of_a_nat_is_never_taken_for_that_of_a_node() {
    let Some((nat, mut cluster)) = founded(&[Outside, Outside, Inside]) else { return };
    // Only a node that announces no address is looked for where it calls from.
    let file = cluster.node("charlie").home.join("node.yaml");
    let settings = fs::read_to_string(&file).unwrap();
    fs::write(&file, settings.replace("advertise:", "# advertise:")).unwrap();
    cluster.start();
    cluster.settles();
    let uptime_of_three_checks_ms = 10_000;
    cluster.outlives("alpha", uptime_of_three_checks_ms);
    assert_eq!(nat.calls_to_router(), 0);
}

#[test]
fn keys_rotate_on_both_sides_of_a_nat() {
    let Some((_nat, mut cluster)) = started(&[Inside, Inside, Outside]) else { return };
    for name in ["alpha", "charlie"] {
        let before = cluster.node(name).ask(&["key", "show"]).printed();
        cluster.node(name).ask(&["key", "rotate", "--wait", "50s"]).printed();
        assert_ne!(cluster.node(name).ask(&["key", "show"]).printed(), before);
        cluster.settles();
    }
    cluster.stop("charlie");
    cluster.node("charlie").start();
    cluster.settles();
}

/// The master is behind the NAT, and only the node outside probes.
#[test]
fn reports_and_requests_of_monitoring_cross_a_nat_in_both_directions() {
    let Some((_nat, mut cluster)) = started(&[Inside, Inside, Outside]) else { return };
    cluster.hand_to("alpha");
    let [alerts, next] = ["alerts", "next.yaml"].map(|name| cluster.place().join(name));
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
        let results = cluster.node(name).ask(&["check", "--now", "open"]).printed();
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
    let home = cluster.place().join("clone");
    cluster.stop("charlie");
    must(&[], &format!("cp -a {} {}", cluster.node("charlie").home.display(), home.display()));
    fs::write(home.join("node.yaml"), "id: charlie\nhttp: \"off\"\nmay_move: true\n").unwrap();
    let mut clone = Node::new("charlie", &nat.addresses()[3], &home, &nat.prefixes()[3]);
    clone.start();
    cluster.node("charlie").start();
    cluster.until("alpha counts neither", |view| {
        let alpha = report(view, "alpha")?;
        let is_heard = alpha.peers.iter().any(|peer| peer.id == "charlie" && peer.heard);
        let is_named = alpha
            .identity_problems
            .iter()
            .any(|it| it.contains("two processes use the key of charlie"));
        (is_named && !is_heard).then_some(())
    });
    clone.end(Signal::KILL);
    cluster.settles();
}

/// F158
#[test]
fn a_recovery_waits_for_the_calls_of_voters_behind_nat_and_needs_off_for_them() {
    let Some((_nat, mut cluster)) = started(&[Inside, Inside, Outside]) else { return };
    let charlie = cluster.node("charlie");
    eventually("they are recorded", || {
        has_recorded(charlie, "[\"alpha\",\"bravo\"]").then_some(())
    });
    cluster.stop("charlie");
    let with_off = [&RECOVER[..], &["--off", "alpha,bravo"]].concat();
    let alive = ["a voter of the old generation is alive", "it connected from 203.0.113.254"];
    cluster.node("charlie").ask(&with_off).refused(1, &alive);
    // They refuse a new key, and then ask who has it.
    fs::remove_dir_all(cluster.node("charlie").state().join("keys")).unwrap();
    cluster.node("charlie").ask(&with_off).refused(1, &alive);
    ["alpha", "bravo"].iter().for_each(|name| cluster.stop(name));
    cluster.node("charlie").ask(&RECOVER).refused(1, &["alpha, bravo cannot be dialed", "--off"]);
    cluster.node("charlie").ask(&with_off).printed();
}

/// R62, F158
#[test]
fn a_recovery_ends_for_an_old_majority_that_it_cannot_dial() {
    for has_new_key in [false, true] {
        // The acting logs would show the known limit: a moment with two masters.
        let Some((_nat, mut cluster)) = founded(&[Inside, Inside, Outside]) else { return };
        let charlie = cluster.node("charlie");
        if has_new_key {
            fs::remove_dir_all(charlie.state().join("keys")).unwrap();
        }
        charlie.ask(&RECOVER).printed();
        charlie.start();
        leads(charlie);
        charlie.signal(Signal::STOP);
        ["alpha", "bravo"].iter().for_each(|name| cluster.node(name).start());
        eventually("the others have a master", || told(cluster.node("bravo"))?.master);
        cluster.node("charlie").signal(Signal::CONT);
        eventually("the recovery ends", || {
            told(cluster.node("charlie"))?
                .withdrawn
                .filter(|why| why.contains("its old majority lives"))
        });
        assert!(told(cluster.node("bravo")).unwrap().master.is_some());
    }
}

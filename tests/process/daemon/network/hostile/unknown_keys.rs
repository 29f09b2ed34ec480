//! Tests with clients that have no key of the cluster. Each client is disconnected, learns nothing,
//! and causes one log line.
//!
//! Each client connects from its own source address, because the daemon rate-limits these log lines
//! per address. The line lets the test verify that the attack arrived and how it was classified.
//!
//! `cases` defines the clients and the rejection that is expected for each.

mod cases;

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;

use quorate_protocol::founding::Lineage;
use quorate_protocol::types::{Hash, Position, StorageId, Term};
use quorate_wire::cluster_query::{self, ClusterAnswer, ClusterQuery, disk_named, named};
use quorate_wire::frame::Class;
use quorate_wire::proof::EXPORT_LABEL;

use self::cases::{
    TargetInfo, first_flight, interrupted_handshakes, invalid_tls, send, wrong_keys,
};
use super::baseline::{Baseline, fresh, log, wait_for_line};
use super::correct_replies::Actor;
use super::peer::{Peer, honest};
use super::session::{Session, call, framed, id, read_until_closed};
use super::setup::without;
use crate::support::cluster::Cluster;

/// A master steps down if a peer proves that it belongs to a second cluster that also lists this
/// master as a member. The proof is the master's storage id, which appears only in cluster.yaml.
/// Knowing the cluster id is not enough, because anyone can read that over HTTP.
#[test]
fn a_claim_of_another_founding_is_ignored_without_the_nodes_storage_id() {
    let mut cluster = Cluster::of(1);
    cluster.await_settled();
    let alpha = Actor::of(&cluster.node("alpha").state());
    let mut config = TargetInfo::at(&cluster, "alpha").config("x");
    config.alpn_protocols = vec![cluster_query::PROTOCOL.to_vec()];
    let config = Arc::new(config);

    // Sends alpha a forged query from a second cluster that has the same cluster id and a much
    // higher term. The query must name alpha's storage id, and `disk` is the id that it names.
    // Returns the storage id in alpha's answer.
    let query_with = |disk: StorageId| {
        let stream = call(&alpha.members[0].address, None);
        let mut session = Session::over(stream, Arc::clone(&config));
        let session_secret = session.complete_handshake(EXPORT_LABEL);
        let position = Position { term: Term(1 << 40), version: 9 };
        let query = ClusterQuery {
            cluster: named(alpha.identity.cluster, &session_secret),
            yours: disk_named(disk, &session_secret),
            node: id("x"),
            storage: StorageId([7; 16]),
            document: Lineage { revision: 1, position, voters: 1, hash: Hash([9; 32]) },
            successor: None,
            ended: None,
            yielded_to: None,
        };

        session.send_bytes(&framed(Class::Join, &cluster_query::encode(&query))).unwrap();
        let answer = session.read_frame().expect("the daemon answers").payload;
        match cluster_query::decode(&answer) {
            Ok(ClusterAnswer::Same(answer)) => answer.storage,
            other => panic!("{other:?}"),
        }
    };

    let wrong_id = StorageId([0; 16]);
    assert_eq!(query_with(wrong_id), wrong_id, "the storage id is not revealed");
    assert_eq!(cluster.node("alpha").ask(&["is-master"]).code, 0);

    // Send the query with alpha's real storage id. That id appears only in cluster.yaml, so it
    // proves that the sender's cluster lists alpha as a member. alpha must conclude that a second
    // cluster exists, and step down.
    assert_eq!(query_with(alpha.identity.storage), alpha.identity.storage);
    cluster.until("alpha steps down", |view| {
        (view["alpha"].as_ref()?.role.as_str() != "master").then_some(())
    });
}

/// Returns an unused loopback address in the cluster's subnet. Each `number` gives a different
/// address.
pub(super) fn source(cluster: &Cluster, number: usize) -> String {
    let subnet = cluster.nodes[0].address.rsplit_once('.').expect("it is an address").0;
    format!("{subnet}.{}", 100 + number)
}

/// H03, H04, H05, H06, H07, H09
#[test]
fn a_client_without_a_valid_key_is_rejected_and_logged() {
    let cluster = without(3, &["charlie"]);
    let baseline = Baseline::record(&cluster);
    let target = baseline.master_and_term().0.to_owned();
    let address = cluster.nodes.iter().find(|node| node.name == target).unwrap().address.clone();
    let info = TargetInfo::at(&cluster, &target);

    let mut mismatches = Vec::new();
    let strangers = invalid_tls().into_iter().chain(interrupted_handshakes()).chain(wrong_keys());
    for (number, stranger) in strangers.enumerate() {
        let source = source(&cluster, number);
        // First connect like a port scanner, and send nothing. The daemon must not log this as a
        // rejection. It limits the log lines per address, so such a line could suppress the one for
        // the real rejection below.
        let mut port_check = call(&address, Some(&source));
        port_check.shutdown(Shutdown::Write).unwrap();
        read_until_closed(&mut port_check);

        let mut stream = call(&address, Some(&source));
        (stranger.attack)(&mut stream, &info);
        read_until_closed(&mut stream);

        let line = wait_for_line(&cluster, &target, &[&format!("refused {source}:")]);
        if !line.contains(stranger.expected) {
            mismatches.push(format!("{}, expected `{}`: {line}", stranger.name, stranger.expected));
        }
    }

    assert!(mismatches.is_empty(), "rejected for an unexpected reason:\n{}", mismatches.join("\n"));
    baseline.assert_undisturbed(&cluster);
    baseline.await_resources_released();
}

/// H01, H02
#[test]
fn an_unfinished_handshake_times_out_after_five_seconds() {
    let cluster = without(3, &["charlie"]);
    let baseline = Baseline::record(&cluster);
    let target = baseline.master_and_term().0.to_owned();
    let address = cluster.nodes.iter().find(|node| node.name == target).unwrap().address.clone();
    let info = TargetInfo::at(&cluster, &target);

    // One client sends nothing, one stops after its `ClientHello`, and one sends very slowly.
    let silent_source = source(&cluster, 0);
    let slow_source = source(&cluster, 1);
    let halfway_source = source(&cluster, 2);
    let mut silent = call(&address, Some(&silent_source));
    let mut halfway = call(&address, Some(&halfway_source));
    send(&mut halfway, &first_flight(info.config("x")));
    let mut slow = call(&address, Some(&slow_source));

    // Send a TLS handshake record that claims a length of 16 KiB, one byte at a time, until the
    // daemon disconnects. The first five bytes are the record's header, and the next four are the
    // header of a `ClientHello`. The rest is filler.
    let mut record =
        [0x16, 3, 1, 0x40, 0, 1, 0, 0x3f, 0xfc].into_iter().chain(std::iter::repeat(3));
    let mut lease_ends_ms = Vec::new();
    while slow.write_all(&[record.next().unwrap()]).is_ok() {
        let status = fresh(&cluster, &target);
        lease_ends_ms.push(status.uptime_ms + status.lease_left_ms.expect("the target is master"));

        std::thread::park_timeout(std::time::Duration::from_millis(50));
        baseline.assert_within_limits(&cluster);
    }

    // The attack is shorter than a lease, so a master that it had blocked would still be master.
    let renewed_by_ms = lease_ends_ms.last().unwrap().saturating_sub(lease_ends_ms[0]);
    assert!(renewed_by_ms > 400, "the lease was not renewed during the attack: {lease_ends_ms:?}");

    read_until_closed(&mut silent);
    read_until_closed(&mut halfway);
    for source in [silent_source, slow_source, halfway_source] {
        let refused = format!("refused {source}:");
        wait_for_line(&cluster, &target, &[&refused, "the handshake took too long"]);
    }

    baseline.assert_undisturbed(&cluster);
    baseline.await_resources_released();
}

/// Returns whether the daemon has closed `stream`. It tries a non-blocking read: `WouldBlock` means
/// that the connection is still open.
fn is_closed(mut stream: &TcpStream) -> bool {
    stream.set_nonblocking(true).unwrap();
    let outcome = stream.read(&mut [0]);
    !matches!(outcome, Err(error) if error.kind() == ErrorKind::WouldBlock)
}

/// H01, H22, H43
#[test]
fn a_flood_of_unauthenticated_connections_locks_out_no_member_or_operator() {
    let cluster = without(3, &["charlie"]);
    let baseline = Baseline::record(&cluster);
    let target = baseline.master_and_term().0.to_owned();
    let address = cluster.nodes.iter().find(|node| node.name == target).unwrap().address.clone();

    let from = source(&cluster, 0);
    let strangers: Vec<_> = (0..300).map(|_| call(&address, Some(&from))).collect();
    baseline.assert_responsive(&cluster);

    // A member can still connect for the first time during the flood.
    let charlie = Peer::playing(&cluster, "charlie", honest());
    wait_for_line(&cluster, &target, &["charlie is connected from"]);
    baseline.assert_undisturbed(&cluster);

    // The daemon has 64 slots for the handshakes of all unknown addresses together, so it must have
    // closed the rest of the 300 connections.
    let disconnected = strangers.iter().filter(|stream| is_closed(stream));
    assert!(disconnected.count() >= 300 - 64, "more than 64 unauthenticated connections stay open");

    wait_for_line(&cluster, &target, &[&from, "too many unauthenticated connections"]);
    let refused = format!("refused {from}:");
    let lines = log(&cluster, &target).matches(&refused).count();
    assert!(lines <= 4, "{lines} lines about one flood");

    drop((strangers, charlie));
    baseline.await_resources_released();
}

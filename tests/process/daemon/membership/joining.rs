//! Tests of nodes that join a cluster with a token, using only the commands from the README.

use std::fs;
use std::path::Path;
use std::thread;

use quorate_network::tls::{self, Keys};
use quorate_protocol::types::{ClusterId, NodeId, StorageId};
use quorate_wire::control::{InviteReport, StatusReport};
use quorate_wire::frame::Class;
use quorate_wire::join::JoinRequest;
use quorate_wire::proof::{EXPORT_LABEL, Proof};
use quorate_wire::token::{Secret, Token};
use serde_json::Value;

use crate::process::daemon::network::hostile::{Session, call, framed};
use crate::support::cluster::{Cluster, loopback_addresses};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::Outcome;
use crate::support::node::Node;
use crate::support::polling::eventually;

/// Starts `count` nodes with alpha as master. Also returns `guests` unused addresses for nodes that
/// join later.
fn with_master(count: usize, guests: usize) -> (Cluster, Vec<String>) {
    let mut addresses = loopback_addresses(count + guests);
    let others = addresses.split_off(count);
    let cluster = ClusterBuilder::at(&addresses).start();
    cluster.make_master("alpha");
    (cluster, others)
}

/// Creates a node that has no state or keys yet, only a node.yaml with its name and address.
fn fresh_node(cluster: &Cluster, name: &str, address: &str) -> Node {
    let home = cluster.place().join(format!("{name}-home"));
    fs::create_dir_all(&home).unwrap();
    let node = Node::new(name, address, &home, &[]);
    write_node_yaml(&node, name, address);
    node
}

fn write_node_yaml(node: &Node, name: &str, advertise: &str) {
    let listen = &node.listen;
    let text = format!("id: {name}\nlisten: \"{listen}\"\nadvertise: \"{advertise}\"\nhttp: off\n");
    fs::write(node.home.join("node.yaml"), text).unwrap();
}

/// Runs `quorate invite` on the node `at`, with `more` as further arguments. Returns the token.
fn invite(cluster: &mut Cluster, at: &str, more: &[&str]) -> String {
    let printed = cluster.node(at).ask(&[&["invite"], more].concat()).printed();
    assert_eq!(
        printed.lines().count(),
        1,
        "only the token is printed, for use in pipes: {printed}"
    );
    printed.trim().to_owned()
}

/// Runs `quorate join` on `node`. The token is passed in a file, because other users could read it
/// on the command line.
fn join(node: &Node, token: &str, more: &[&str]) -> Outcome {
    let file = node.home.join("token");
    fs::write(&file, token).unwrap();
    let line = ["join", "--token-file", file.to_str().unwrap()];
    node.ask(&[&line, more].concat())
}

/// Returns the node's status report, or `None` if its daemon does not answer.
fn status(node: &Node) -> Option<StatusReport> {
    serde_json::from_str(&node.ask(&["status", "--json"]).stdout).ok()
}

/// Waits until the node `at` reports that a majority needs `need` votes and that no node is still
/// joining.
fn await_majority_size(cluster: &mut Cluster, at: &str, need: usize) {
    let node = &*cluster.node(at);
    eventually(&format!("{need} voters are needed"), || {
        status(node).filter(|report| report.quorum.need == need && report.newcomers.is_empty())
    });
}

fn await_log(node: &Node, message: &str) {
    eventually(&format!("{} logs: {message}", node.name), || {
        node.log().contains(message).then_some(())
    });
}

/// Returns whether any file below `place` contains `secret`. Ignores the token files that the test
/// itself has written.
fn is_stored_below(place: &Path, secret: &str) -> bool {
    fs::read_dir(place).unwrap().map(|entry| entry.unwrap().path()).any(|path| {
        if path.is_dir() {
            return is_stored_below(&path, secret);
        }
        let is_token_file = path.file_name().is_some_and(|name| name == "token");
        path.is_file()
            && !is_token_file
            && String::from_utf8_lossy(&fs::read(&path).unwrap()).contains(secret)
    })
}

/// H38
#[test]
fn two_nodes_join_a_single_node_cluster_and_become_voters() {
    let (mut cluster, others) = with_master(1, 2);
    // `need` is the size of a majority after the new node has become a voter.
    for (name, address, need) in [("bravo", &others[0], 2), ("charlie", &others[1], 2)] {
        let token = invite(&mut cluster, "alpha", &[]);
        let mut node = fresh_node(&cluster, name, address);
        let outcome = join(&node, &token, &[]);
        assert!(outcome.stderr.contains("becomes a voter when it is up to date"), "{outcome:?}");
        outcome.printed();

        assert!(join(&node, &token, &[]).printed().is_empty(), "a second time changes nothing");
        // A node that has already joined a cluster rejects a token of another cluster. `spell`
        // encodes a token as text.
        let foreign = Token { cluster: ClusterId([1; 16]), ..Token::parse(&token).unwrap() };
        join(&node, &foreign.spell(), &[]).refused(73, &["`quorate init --renew`, and join"]);

        node.start();
        eventually("the new node's daemon answers", || status(&node));
        let again = join(&node, &token, &[]);
        assert!(again.code == 0 && again.stderr.contains("its daemon is running"), "{again:?}");

        cluster.nodes.push(node);
        await_majority_size(&mut cluster, "alpha", need);
        let part = &token[40..80];
        assert!(!is_stored_below(cluster.place(), part), "a part of the token was stored on disk");
    }

    eventually("three voters are reachable", || {
        status(cluster.node("alpha")).filter(|report| report.quorum.have == 3)
    });

    cluster.crash("bravo");
    let report = status(cluster.node("alpha")).unwrap();
    assert_eq!((report.role.as_str(), report.newcomers.len()), ("master", 0));
}

/// H33
#[test]
fn exactly_one_of_two_concurrent_joins_with_the_same_token_succeeds() {
    let (mut cluster, others) = with_master(3, 2);
    let token = invite(&mut cluster, "bravo", &["--role", "observer"]);
    let guests = [("delta", &others[0]), ("echo", &others[1])];
    let guests = guests.map(|(name, address)| fresh_node(&cluster, name, address));

    let outcomes = thread::scope(|scope| {
        let token = &token;
        let threads = guests.map(|node| scope.spawn(move || join(&node, token, &[])));
        threads.map(|handle| handle.join().unwrap())
    });

    let codes = outcomes.each_ref().map(|outcome| outcome.code);
    assert!(codes == [0, 1] || codes == [1, 0], "{outcomes:?}");
    let body = cluster.node("alpha").ask(&["show"]).printed();
    let is_listed = ["delta", "echo"].map(|name| body.contains(&format!("id: \"{name}\"")));
    assert_eq!(is_listed, codes.map(|code| code == 0), "{body}");
    assert!(!body.contains("invites"), "{body}");
}

/// F77, H31, H32, H34
#[test]
fn used_expired_revoked_foreign_and_guessed_tokens_get_the_same_error() {
    let (mut cluster, others) = with_master(1, 6);
    let used = invite(&mut cluster, "alpha", &["--role", "observer"]);
    join(&fresh_node(&cluster, "delta", &others[0]), &used, &[]).printed();
    let expired = invite(&mut cluster, "alpha", &["--ttl", "1s"]);
    let revoked = invite(&mut cluster, "alpha", &[]);
    let id = Token::parse(&revoked).unwrap().invite.to_string();
    cluster.node("alpha").ask(&["invite", "--revoke", &id]).printed();
    let open = Token::parse(&invite(&mut cluster, "alpha", &[])).unwrap();
    let guessed = Token { secret: Secret([0; 16]), ..open.clone() }.spell();
    let foreign = Token { cluster: ClusterId([1; 16]), ..open }.spell();

    eventually("the short-lived invitation has expired", || {
        let list = cluster.node("alpha").ask(&["invite", "--list", "--json"]).printed();
        let mut invites =
            list.lines().map(|line| serde_json::from_str::<InviteReport>(line).unwrap());
        let expired_id = Token::parse(&expired).unwrap().invite.to_string();
        // Wait until the expired invitation is listed as `over`, or has been removed from the list
        // by a later edit.
        invites.all(|report| report.over || report.id != expired_id).then_some(())
    });

    // Try to join with five invalid tokens. The client gets the same error for all of them, and
    // only the master's log gives the real reason. Each case is (token, the client's address, the
    // logged reason).
    let not_open = "is open: it was used, revoked or never made";
    let any_reason = "";
    let guesser_address = &others[4];
    let cases = [
        (&used, &others[1], not_open),
        (&expired, &others[2], any_reason),
        (&revoked, &others[3], not_open),
        (&guessed, guesser_address, "it does not have the secret"),
        (&foreign, &others[5], "its token is for another cluster, 0101"),
    ];
    let mut client_errors = Vec::new();
    for (token, address, reason) in cases {
        let outcome = join(&fresh_node(&cluster, "echo", address), token, &[]);
        outcome
            .refused(1, &["the token is refused: it was already used, has expired, was revoked"]);
        client_errors.push(outcome.stderr);

        // Each attempt comes from its own address, which identifies its line in the log.
        let (from, _port) = address.rsplit_once(':').unwrap();
        let prefix = format!("refused {from}:");
        await_log(cluster.node("alpha"), &prefix);
        let log = cluster.node("alpha").log();
        let line = log.lines().find(|line| line.contains(&prefix)).unwrap();
        assert!(line.contains(reason) && line.contains("join request"), "{line}");
    }
    assert!(client_errors.iter().all(|error| *error == client_errors[0]), "{client_errors:?}");

    // An address is blocked after five wrong tokens, and `join` then exits with 75 instead of 1.
    // This address has already failed once, so four more failures block it.
    let guesser = fresh_node(&cluster, "echo", guesser_address);
    let codes = [0; 6].map(|_| join(&guesser, &guessed, &["--wait", "0s"]).code);
    assert_eq!(codes, [1, 1, 1, 1, 75, 75], "this address has already failed once above");

    // The client itself rejects a truncated token.
    join(&guesser, &guessed[..50], &[]).refused(65, &["this token is damaged"]);
}

/// H36, H40
#[test]
fn a_token_stays_valid_after_a_failover_and_is_accepted_by_a_follower() {
    let (mut cluster, others) = with_master(3, 1);
    let mut token = Token::parse(&invite(&mut cluster, "alpha", &[])).unwrap();
    cluster.crash("alpha");

    let mut delta = fresh_node(&cluster, "delta", &others[0]);
    // `join` contacts the members in `token.seeds` in order. Leave only charlie in the list.
    // Joining needs a master, and the master has just crashed, so `--wait` allows time for an
    // election.
    token.seeds.drain(..2);
    let outcome = join(&delta, &token.spell(), &["--wait", "60s"]);
    assert_eq!(outcome.code, 0, "{outcome:?}");
    cluster.hand_to("bravo");
    await_log(cluster.node("charlie"), "delta joined by invitation");

    delta.start();
    cluster.nodes.push(delta);

    // The new node delta may vote only once every voter knows its key. alpha is still down and has
    // not learned the key, so delta stays an observer.
    await_log(
        cluster.node("bravo"),
        "delta is still an observer: alpha does not have the cluster.yaml",
    );
    cluster.node("alpha").start();
    await_majority_size(&mut cluster, "bravo", 3);
}

/// H37
#[test]
fn a_join_with_a_members_name_key_or_address_fails_and_the_token_stays_valid() {
    let (mut cluster, others) = with_master(1, 1);
    let token = invite(&mut cluster, "alpha", &["--role", "observer"]);
    let taken = cluster.node("alpha").address.clone();
    let delta = fresh_node(&cluster, "delta", &others[0]);

    write_node_yaml(&delta, "alpha", &others[0]);
    join(&delta, &token, &[]).refused(1, &["its name already belongs to member alpha"]);

    write_node_yaml(&delta, "delta", &taken);
    join(&delta, &token, &[]).refused(1, &["its address already belongs to member alpha"]);

    write_node_yaml(&delta, "delta", &others[0]);
    // Temporarily replace delta's key and certificate with alpha's.
    let saved_files = ["node.key", "node.crt"].map(|name| {
        let from = cluster.node("alpha").state().join("keys");
        let to = delta.state().join("keys");
        let own = fs::read(to.join(name)).unwrap();
        fs::copy(from.join(name), to.join(name)).unwrap();
        (to.join(name), own)
    });
    join(&delta, &token, &[]).refused(1, &["its key already belongs to member alpha"]);

    saved_files.iter().for_each(|(path, own)| fs::write(path, own).unwrap());
    join(&delta, &token, &[]).printed();
    let config = cluster.node("alpha").ask(&["show"]).printed();
    assert_eq!(config.matches("storage:").count(), 2, "{config}");
}

#[test]
fn a_join_can_be_repeated_if_its_reply_was_lost() {
    let (mut cluster, others) = with_master(1, 1);
    let token = Token::parse(&invite(&mut cluster, "alpha", &[])).unwrap();
    let delta = fresh_node(&cluster, "delta", &others[0]);
    let line = delta.identify(&[]);
    // `identify` has printed the node's entry for cluster.yaml. Take the storage id from there.
    let storage = line.split("storage: \"").nth(1).unwrap();
    let storage = StorageId::from_hex(&storage[..32]).unwrap();
    let keys = Keys::load(&delta.state().join("keys")).unwrap();

    // Send a join request by hand, and disconnect without reading the reply.
    let config = tls::joining(&keys, &token.seeds).unwrap();
    let mut session = Session::over(call(&token.seeds[0].address, None), config);
    session.send_bytes(&[]).unwrap();
    // The client does not send the token's secret. It sends a proof that is computed from the token
    // and from this TLS session's keying material.
    let keying_material = session.complete_handshake(EXPORT_LABEL);
    let request = JoinRequest::new(
        token.cluster,
        token.invite,
        NodeId::new("delta").unwrap(),
        others[0].clone(),
        storage,
        Proof::of(&token, &keying_material),
    );
    session.send_bytes(&framed(Class::Join, &request.encode())).unwrap();
    drop(session);

    eventually("delta is admitted", || {
        cluster.node("alpha").ask(&["show"]).printed().contains("id: \"delta\"").then_some(())
    });

    join(&delta, &token.spell(), &[]).printed();
    await_log(cluster.node("alpha"), "delta joined before, and was answered again");
}

/// H35
#[test]
fn a_manually_invited_node_votes_only_after_its_exact_key_is_approved() {
    let (mut cluster, others) = with_master(1, 1);
    let token = invite(&mut cluster, "alpha", &["--manual", "--role", "witness", "--name", "pi"]);
    let mut pi = fresh_node(&cluster, "delta", &others[0]);
    join(&pi, &token, &[]).refused(78, &["the token is for a node called pi"]);

    fs::remove_file(pi.home.join("node.yaml")).unwrap();
    let outcome = join(&pi, &token, &["--advertise", &others[0]]);
    let key = outcome.stderr.split("quorate approve ").nth(1).unwrap().trim().to_owned();
    outcome.printed();

    // The test nodes share one machine, so this node needs its own listen address in node.yaml.
    write_node_yaml(&pi, "pi", &others[0]);
    pi.name = "pi".to_owned();
    pi.start();
    cluster.nodes.push(pi);

    eventually("pi is reachable and awaits approval", || {
        let report = status(cluster.node("alpha"))?;
        let awaits_approval = report
            .newcomers
            .first()
            .is_some_and(|newcomer| !newcomer.approved && newcomer.key == key);
        (awaits_approval && report.peers.first()?.heard).then_some(())
    });
    let report = status(cluster.node("pi")).unwrap();
    assert_eq!((report.quorum.need, report.newcomers[0].becomes.as_str()), (1, "witness"));
    let list = cluster.node("alpha").ask(&["node", "list"]).printed();
    assert!(list.contains("becomes a witness once its key is approved"), "{list}");

    let wrong_key = format!("SHA256:{}", "0".repeat(64));
    cluster.node("alpha").ask(&["approve", &wrong_key]).refused(1, &["has that key"]);
    cluster.node("pi").ask(&["approve", &key]).printed();
    await_majority_size(&mut cluster, "alpha", 2);

    let events = cluster.node("alpha").ask(&["events", "--json"]).printed();
    let parsed_events: Vec<Value> =
        events.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let has = |code: &str| parsed_events.iter().any(|event| event["code"] == code);
    assert!(has("node-joined") && has("node-promoted"), "{events}");

    let documents = cluster.node("alpha").ask(&["history", "--documents", "--json"]).printed();
    for entry in ["quorate: alpha let pi join", "quorate: alpha promoted pi"] {
        assert!(documents.contains(entry), "{entry}: {documents}");
    }
}

#[test]
fn promoting_an_invited_node_overrides_the_role_from_its_invitation() {
    let (mut cluster, others) = with_master(1, 1);
    let token = invite(&mut cluster, "alpha", &["--manual", "--role", "witness"]);
    let mut delta = fresh_node(&cluster, "delta", &others[0]);
    join(&delta, &token, &[]).printed();
    delta.start();
    eventually("delta knows the master", || status(&delta)?.master);
    cluster.nodes.push(delta);

    cluster.node("delta").ask(&["node", "promote", "delta", "--wait", "60s"]).printed();
    await_majority_size(&mut cluster, "alpha", 2);

    let body = cluster.node("alpha").ask(&["show"]).printed();
    assert!(!body.contains("becomes") && !body.contains("approval"), "{body}");
    let list = cluster.node("alpha").ask(&["node", "list", "--json"]).printed();
    let list: Value = serde_json::from_str(&list).unwrap();
    assert_eq!(list["nodes"][1]["role"], "voter");
    assert!(list["nodes"][1]["becomes"].is_null(), "{list}");
}

/// H39
#[test]
fn at_most_thirty_two_invitations_are_open_at_once() {
    let (mut cluster, _) = with_master(1, 0);
    let tokens = [0; 32].map(|_| invite(&mut cluster, "alpha", &[]));
    let more = cluster.node("alpha").ask(&["invite"]);
    more.refused(1, &["32 invitations are open, and the limit is 32"]);
    assert!(more.stdout.is_empty(), "no unusable token is printed");

    // Revoking an invitation makes room for a new one.
    let id = Token::parse(&tokens[7]).unwrap().invite.to_string();
    cluster.node("alpha").ask(&["invite", "--revoke", &id]).printed();
    let again = cluster.node("alpha").ask(&["invite", "--revoke", &id]);
    assert!(again.code == 0 && again.stderr.contains("no invitation"), "{}", again.stderr);
    invite(&mut cluster, "alpha", &[]);
}

/// H31
#[test]
fn a_joining_client_is_disconnected_unless_it_sends_a_small_valid_request() {
    let (mut cluster, others) = with_master(1, 1);
    let token = Token::parse(&invite(&mut cluster, "alpha", &[])).unwrap();
    let delta = fresh_node(&cluster, "delta", &others[0]);
    delta.identify(&[]);
    let keys = Keys::load(&delta.state().join("keys")).unwrap();
    let config = tls::joining(&keys, &token.seeds).unwrap();

    let (subnet, _) = others[0].rsplit_once('.').unwrap();
    // A frame begins with a letter for its class, and its length as four big-endian bytes.
    let cases = [
        (framed(Class::Hello, b"{}"), "unexpected Hello frame"),
        (vec![b'D', 0, 15, 0, 0, 1], "unexpected Document frame"),
        (vec![b'J', 0, 0, 4, 1], "a Join frame of 1025 bytes; at most 1024 are allowed"),
        (framed(Class::Join, b"{}"), "it sent an unknown message"),
        (vec![b'J', 0, 0, 0, 200], "the request took too long"),
    ];

    for (number, (bytes, message)) in cases.into_iter().enumerate() {
        // Each case uses its own source address, which identifies its line in the log.
        let source = format!("{subnet}.{}", 150 + number);
        let stream = call(&token.seeds[0].address, Some(&source));
        let mut session = Session::over(stream, config.clone());
        session.send_bytes(&bytes).unwrap();
        session.until_closed();
        await_log(cluster.node("alpha"), &format!("refused {source}:"));
        await_log(cluster.node("alpha"), message);
    }

    join(&delta, &token.spell(), &[]).printed();
}

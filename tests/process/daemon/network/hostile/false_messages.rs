//! Tests in which the scripted member charlie sends false messages, while the two real daemons,
//! alpha and bravo, form a majority. None of these messages may move mastership. Each test asserts
//! this at its end, with `Baseline::assert_undisturbed`.

use std::sync::Arc;

use quorate_protocol::durable::Document;
use quorate_protocol::message::{
    Append, HeartbeatAck, Message, Offer, Release, VoteRefusal, VoteRequest, VoterDecision,
};
use quorate_protocol::types::{Nonce, Position, Term};
use quorate_wire::codec::hash_of;
use quorate_wire::frame::Class;

use super::baseline::{Baseline, log, wait_for_line};
use super::correct_replies::parse_config;
use super::session::framed;
use super::setup::HostileCluster;
use crate::support::cluster::acting;

/// Returns the first cluster.yaml that the master has replicated to charlie in the current term.
fn masters_document(scene: &HostileCluster) -> Document {
    let term = scene.term();
    scene.charlie.await_message("the master's document", |_, message| match message {
        Message::Append(append) if append.term == term => Some(append.document.clone()),
        _ => None,
    })
}

/// Returns a copy of `document` with the text `body` and a matching hash.
fn with_body(document: &Document, body: &str) -> Document {
    let config = Arc::new(parse_config(body).expect("the test writes what daemons can read"));
    Document { hash: hash_of(body.as_bytes()), body: body.into(), config, ..document.clone() }
}

/// Returns the cluster.yaml text `body` with only the nodes in `names`. The entry of each node is
/// one line, and only these lines contain `address:`.
fn with_only_nodes(body: &str, names: &[&str]) -> String {
    let mut kept = String::new();
    for line in body.lines() {
        let is_node_entry = line.contains("address:");
        if !is_node_entry || names.iter().any(|name| line.contains(name)) {
            kept.push_str(line);
            kept.push('\n');
        }
    }
    kept
}

/// Returns the output of `quorate show`, the committed cluster.yaml, for both real daemons.
fn committed_configs(scene: &HostileCluster) -> Vec<String> {
    let running = scene.cluster.nodes.iter().filter(|node| node.name != "charlie");
    running.map(|node| node.ask(&["show"]).printed()).collect()
}

/// R6, F113
#[test]
fn implausibly_high_terms_are_rejected_with_an_alarm() {
    let scene = HostileCluster::with_an_honest_charlie();
    let actor = scene.charlie.actor();

    // Both terms exceed the current term by more than `TERM_JUMP_MAX`. Each vote request uses its
    // term as the nonce, so that the replies can be told apart.
    for term in [Term(u64::MAX), Term(scene.term().0 + (1 << 40))] {
        let position = Position { term, version: u64::MAX };
        let vote_request = VoteRequest {
            term,
            position,
            hash: actor.document.hash,
            storage: actor.identity.storage,
            nonce: Nonce(term.0),
            release: None,
            freshness: None,
            is_forced: false,
        };
        let release =
            Release { term, successor: None, is_undone: true, is_forced: false, cause: None };

        scene.send_to_both(&[
            Message::Heartbeat(actor.heartbeat(term)),
            Message::PreVote(vote_request.clone()),
            Message::Offer(Offer { document: masters_document(&scene).restamped(position) }),
            Message::Release(release.clone()),
            Message::TimeoutNow(release),
            Message::Vote(vote_request),
        ]);
    }

    for name in ["alpha", "bravo"] {
        wait_for_line(&scene.cluster, name, &["charlie claims term 18446744073709551615"]);
        scene.charlie.await_message("charlie's last vote request is rejected", |from, message| {
            let Message::VoteReply(vote_reply) = message else { return None };
            let is_refused =
                matches!(vote_reply.verdict, VoterDecision::Refused(VoteRefusal::TermJump { .. }));
            let is_last_request = vote_reply.nonce != Nonce(u64::MAX);
            (from == name && is_last_request && is_refused).then_some(())
        });
    }

    scene.baseline.assert_undisturbed(&scene.cluster);
}

/// F117
#[test]
fn a_second_master_for_the_same_term_is_rejected_with_an_alarm() {
    let scene = HostileCluster::with_an_honest_charlie();
    let mut beat = scene.charlie.actor().heartbeat(scene.term());
    let document = masters_document(&scene);
    beat.position = document.position;
    beat.hash = document.hash;
    let append = Append { term: beat.term, document };

    scene.send_to_both(&[Message::Append(append), Message::Heartbeat(beat)]);

    let (master, _) = scene.baseline.master_and_term();
    let claim = format!("{master} and charlie both claim term {}", scene.term());
    for name in ["alpha", "bravo"] {
        wait_for_line(&scene.cluster, name, &[&claim]);
        scene.charlie.await_message("charlie's heartbeat is rejected", |from, message| {
            let Message::HeartbeatAck(ack) = message else { return None };
            let is_refused =
                matches!(ack.verdict, VoterDecision::Refused(VoteRefusal::SecondMaster { .. }));
            (from == name && is_refused).then_some(())
        });
    }

    scene.baseline.assert_undisturbed(&scene.cluster);
}

/// F118
#[test]
fn a_different_document_at_a_known_position_is_rejected_with_an_alarm() {
    let scene = HostileCluster::with_an_honest_charlie();
    let (_, follower) = scene.master_and_follower();
    let before = committed_configs(&scene);
    let document = masters_document(&scene);
    let forged = with_body(&document, &format!("{}# other bytes\n", document.body));
    assert_ne!(forged.hash, document.hash);

    scene.send_to_both(&[
        Message::Append(Append { term: scene.term(), document: forged.clone() }),
        Message::Offer(Offer { document: forged }),
    ]);

    let claim = format!("charlie has another cluster.yaml at position {}", document.position);
    wait_for_line(&scene.cluster, follower, &[&claim]);
    assert_eq!(committed_configs(&scene), before);
    scene.baseline.assert_undisturbed(&scene.cluster);
}

/// F119
#[test]
fn a_document_that_no_master_wrote_is_never_committed() {
    let scene = HostileCluster::with_an_honest_charlie();
    let (_, follower) = scene.master_and_follower();
    let before = committed_configs(&scene);
    let document = masters_document(&scene);

    let without_the_master = with_only_nodes(&document.body, &[follower, "charlie"]);
    let only_charlie = with_only_nodes(&document.body, &["charlie"]);

    // Send two forged versions of cluster.yaml. Their version numbers claim that they are newer
    // than the real one.
    for (versions_ahead, text) in [(1, &without_the_master), (2, &only_charlie)] {
        let version = document.position.version + versions_ahead;
        let position = Position { version, ..document.position };
        let forged = with_body(&document, text).restamped(position);
        scene.send_to_both(&[
            Message::Append(Append { term: scene.term(), document: forged.clone() }),
            Message::Offer(Offer { document: forged }),
        ]);
    }

    // A cluster.yaml without any node cannot be parsed into a `Document`, so the frame that offers
    // it is built by hand.
    let without_nodes = with_only_nodes(&document.body, &[]);
    let payload = format!(
        "{{\"offer\":{{\"document\":{{\"position\":{{\"term\":{},\"version\":99}},\
         \"revision\":9,\"hash\":\"{}\"}}}}}}\n{without_nodes}",
        scene.term(),
        hash_of(without_nodes.as_bytes()),
    );

    // Send the frame in a separate session as charlie. The follower must close that session.
    scene.mute_charlie();
    let mut session = scene.charlie.session(follower, None);
    session.greet(&scene.charlie.actor().hello()).unwrap();
    session.send_bytes(&framed(Class::Document, payload.as_bytes())).unwrap();
    session.until_closed();

    wait_for_line(
        &scene.cluster,
        follower,
        &["charlie", "a cluster.yaml that this release cannot parse"],
    );
    assert_eq!(committed_configs(&scene), before);
    scene.baseline.assert_undisturbed(&scene.cluster);
}

/// F120, H26
#[test]
fn a_flood_of_pre_votes_does_not_delay_the_daemons() {
    const FLOOD: u64 = 1_500;
    let scene = HostileCluster::with_an_honest_charlie();
    let actor = scene.charlie.actor();
    let pre_vote = |nonce| {
        Message::PreVote(VoteRequest {
            term: Term(scene.term().0 + 1),
            position: actor.document.position,
            hash: actor.document.hash,
            storage: actor.identity.storage,
            nonce: Nonce(nonce),
            release: None,
            freshness: None,
            is_forced: false,
        })
    };

    for name in ["alpha", "bravo"] {
        (0..=FLOOD).for_each(|nonce| scene.charlie.send(name, pre_vote(nonce)));
        scene.baseline.assert_responsive(&scene.cluster);
        scene.charlie.await_message("the last pre-vote is answered", |from, message| {
            let Message::PreVoteReply(vote_reply) = message else { return None };
            assert_ne!(vote_reply.verdict, VoterDecision::Granted);
            (from == name && vote_reply.nonce == Nonce(FLOOD)).then_some(())
        });
    }

    scene.baseline.assert_undisturbed(&scene.cluster);
}

/// R17, F121
#[test]
fn a_voter_that_always_claims_a_later_term_deposes_each_master_at_most_once() {
    let scene = HostileCluster::with_an_honest_charlie();
    // Charlie rejects every heartbeat as stale, and claims to be one term ahead.
    scene.charlie.set_script(Box::new(|actor, _, message| match message {
        Message::Heartbeat(beat) => {
            let mine = Term(beat.term.0 + 1);
            let verdict = VoterDecision::Refused(VoteRefusal::StaleTerm { mine });
            vec![Message::HeartbeatAck(HeartbeatAck { verdict, ..actor.promise(beat) })]
        }
        other => actor.answer(other).into_iter().collect(),
    }));

    // Wait for a master that ignores charlie. Each node steps down the first time that charlie
    // claims a later term, but ignores such claims once it is elected again.
    let ignores_charlie =
        |name: &&str| log(&scene.cluster, name).contains("charlie keeps refusing with later term");
    let ignoring_master = scene.cluster.until("a master ignores charlie", |view| {
        ["alpha", "bravo"]
            .into_iter()
            .filter(ignores_charlie)
            .find(|name| acting(view, name).is_some())
    });

    let baseline = Baseline::record(&scene.cluster);
    let (master, term) = baseline.master_and_term();
    assert_eq!(master, ignoring_master);
    scene.await_more_heartbeats(term);
    baseline.assert_undisturbed(&scene.cluster);

    for name in ["alpha", "bravo"] {
        let step_downs = log(&scene.cluster, name).matches("no longer master (term").count();
        assert!(step_downs <= 1, "{name} stepped down {step_downs} times");
    }
}

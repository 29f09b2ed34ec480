//! A member that sends false messages while the other two form a majority: none of them moves
//! mastership.

use std::sync::Arc;

use quorate_config::wire::codec::hash_of;
use quorate_config::wire::frame::Class;
use quorate_protocol::durable::Document;
use quorate_protocol::message::{
    Append, HeartbeatAck, HeartbeatReply, Message, Offer, Release, VoteRefusal, VoteRequest,
};
use quorate_protocol::types::{Nonce, Position, Term};

use super::canary::{Canary, log, wait_for_line};
use super::correct_replies::parse_config;
use super::session::framed;
use super::setup::HostileCluster;
use crate::support::cluster::acting;

/// The newest document the master handed out.
fn document_of(scene: &HostileCluster) -> Document {
    let term = scene.term();
    scene.charlie.hears("the master's document", |_, message| match message {
        Message::Append(append) if append.term == term => Some(append.document.clone()),
        _ => None,
    })
}

/// The same document with that body.
fn with_body(document: &Document, body: &str) -> Document {
    let config = Arc::new(parse_config(body).expect("the test writes what daemons can read"));
    Document { hash: hash_of(body.as_bytes()), body: body.into(), config, ..document.clone() }
}

/// The committed document as both daemons show it to people.
fn shown(scene: &HostileCluster) -> Vec<String> {
    let running = scene.cluster.nodes.iter().filter(|node| node.name != "charlie");
    running.map(|node| node.ask(&["show"]).printed()).collect()
}

/// R6, F113
#[test]
fn terms_beyond_all_belief_are_refused_with_an_alarm() {
    let scene = HostileCluster::with_an_honest_charlie();
    let actor = scene.charlie.actor();
    for term in [Term(u64::MAX), Term(scene.term().0 + (1 << 40))] {
        let position = Position { term, version: u64::MAX };
        let vote_request = VoteRequest {
            term,
            position,
            hash: None,
            storage: actor.identity.storage,
            nonce: Nonce(term.0),
            release: None,
            freshness: None,
            is_forced: false,
        };
        let release = Release { term, successor: None, is_undone: true, is_forced: false };
        scene.says_to_both(&[
            Message::Heartbeat(actor.heartbeat(term)),
            Message::PreVote(vote_request.clone()),
            Message::Offer(Offer { document: document_of(&scene).restamped(position) }),
            Message::Release(release.clone()),
            Message::TimeoutNow(release),
            Message::Vote(vote_request),
        ]);
    }
    for name in ["alpha", "bravo"] {
        wait_for_line(&scene.cluster, name, &["charlie claims term 18446744073709551615"]);
        scene.charlie.hears("its last vote is refused", |from, message| {
            let Message::VoteReply(vote_reply) = message else { return None };
            let is_refused =
                matches!(vote_reply.verdict, HeartbeatReply::Refused(VoteRefusal::TermJump { .. }));
            (from == name && vote_reply.nonce != Nonce(u64::MAX) && is_refused).then_some(())
        });
    }
    scene.canary.sings(&scene.cluster);
}

/// F117
#[test]
fn a_second_claim_to_a_won_term_is_refused_with_an_alarm() {
    let scene = HostileCluster::with_an_honest_charlie();
    let mut beat = scene.charlie.actor().heartbeat(scene.term());
    let document = document_of(&scene);
    (beat.position, beat.hash) = (document.position, document.hash);
    let append = Append { term: beat.term, document };
    scene.says_to_both(&[Message::Append(append), Message::Heartbeat(beat)]);
    let claim = format!("{} and charlie both claim term {}", scene.canary.reign().0, scene.term());
    for name in ["alpha", "bravo"] {
        wait_for_line(&scene.cluster, name, &[&claim]);
        scene.charlie.hears("its heartbeat is refused", |from, message| {
            let Message::HeartbeatAck(ack) = message else { return None };
            let is_refused =
                matches!(ack.verdict, HeartbeatReply::Refused(VoteRefusal::SecondMaster { .. }));
            (from == name && is_refused).then_some(())
        });
    }
    scene.canary.sings(&scene.cluster);
}

/// F118
#[test]
fn other_bytes_at_a_known_position_are_refused_with_an_alarm() {
    let scene = HostileCluster::with_an_honest_charlie();
    let (_, follower) = scene.master_and_follower();
    let before = shown(&scene);
    let document = document_of(&scene);
    let other = with_body(&document, &format!("{}# other bytes\n", document.body));
    assert_ne!(other.hash, document.hash);
    scene.says_to_both(&[
        Message::Append(Append { term: scene.term(), document: other.clone() }),
        Message::Offer(Offer { document: other }),
    ]);
    let claim = format!("charlie has another cluster.yaml at position {}", document.position);
    wait_for_line(&scene.cluster, follower, &[&claim]);
    assert_eq!(shown(&scene), before);
    scene.canary.sings(&scene.cluster);
}

/// F119
#[test]
fn a_document_that_no_master_wrote_is_never_committed() {
    let scene = HostileCluster::with_an_honest_charlie();
    let (master, follower) = scene.master_and_follower();
    let before = shown(&scene);
    let document = document_of(&scene);
    let lines = || document.body.lines();
    let keeps = |names: &'static [&str]| {
        move |line: &&str| {
            !line.contains("address:") || names.iter().any(|name| line.contains(name))
        }
    };
    let body = |names| lines().filter(keeps(names)).map(|line| format!("{line}\n")).collect();
    let without_the_master: String =
        if master == "alpha" { body(&["bravo", "charlie"]) } else { body(&["alpha", "charlie"]) };
    let alone: String = body(&["charlie"]);
    for (ahead, text) in (1..).zip([&without_the_master, &alone]) {
        let version = document.position.version + ahead;
        let position = Position { version, ..document.position };
        let forged = with_body(&document, text).restamped(position);
        scene.says_to_both(&[
            Message::Append(Append { term: scene.term(), document: forged.clone() }),
            Message::Offer(Offer { document: forged }),
        ]);
    }
    let nobody: String = body(&[]);
    let header = format!(
        "{{\"offer\":{{\"document\":{{\"position\":{{\"term\":{},\"version\":99}},\
         \"revision\":9,\"hash\":\"{}\"}}}}}}\n{nobody}",
        scene.term(),
        hash_of(nobody.as_bytes()),
    );
    scene.silences_charlie();
    let mut session = scene.charlie.session(follower, None);
    session.greet(&scene.charlie.actor().hello()).unwrap();
    session.say(&framed(Class::Document, header.as_bytes())).unwrap();
    session.until_closed();
    wait_for_line(
        &scene.cluster,
        follower,
        &["charlie", "a cluster.yaml that this release cannot parse"],
    );
    assert_eq!(shown(&scene), before);
    scene.canary.sings(&scene.cluster);
}

/// F120, H26
#[test]
fn a_flood_of_pre_votes_delays_nobody() {
    const FLOOD: u64 = 1_500;
    let scene = HostileCluster::with_an_honest_charlie();
    let actor = scene.charlie.actor();
    let asked = |nonce| {
        Message::PreVote(VoteRequest {
            term: Term(scene.term().0 + 1),
            position: actor.document.position,
            hash: Some(actor.document.hash),
            storage: actor.identity.storage,
            nonce: Nonce(nonce),
            release: None,
            freshness: None,
            is_forced: false,
        })
    };
    for name in ["alpha", "bravo"] {
        (0..=FLOOD).for_each(|nonce| scene.charlie.says(name, asked(nonce)));
        scene.canary.is_served(&scene.cluster);
        scene.charlie.hears("the last pre-vote is answered", |from, message| {
            let Message::PreVoteReply(vote_reply) = message else { return None };
            assert_ne!(vote_reply.verdict, HeartbeatReply::Granted);
            (from == name && vote_reply.nonce == Nonce(FLOOD)).then_some(())
        });
    }
    scene.canary.sings(&scene.cluster);
}

/// R17, F121
#[test]
fn a_voter_that_refuses_for_ever_disturbs_each_master_once_and_is_then_ignored() {
    let scene = HostileCluster::with_an_honest_charlie();
    scene.charlie.follows(Box::new(|actor, _, message| match message {
        Message::Heartbeat(beat) => {
            let mine = Term(beat.term.0 + 1);
            let verdict = HeartbeatReply::Refused(VoteRefusal::StaleTerm { mine });
            vec![Message::HeartbeatAck(HeartbeatAck { verdict, ..actor.promise(beat) })]
        }
        other => actor.answer(other).into_iter().collect(),
    }));
    let ignores =
        |name: &&str| log(&scene.cluster, name).contains("charlie keeps refusing with later term");
    let ignoring = scene.cluster.until("a master ignores it", |view| {
        ["alpha", "bravo"].into_iter().filter(ignores).find(|name| acting(view, name).is_some())
    });
    let canary = Canary::over(&scene.cluster);
    assert_eq!(canary.reign().0, ignoring);
    scene.hears_more_heartbeats_of(canary.reign().1);
    canary.sings(&scene.cluster);
    for name in ["alpha", "bravo"] {
        let ends = log(&scene.cluster, name).matches("no longer master (term").count();
        assert!(ends <= 1, "{name} gave way {ends} times");
    }
}

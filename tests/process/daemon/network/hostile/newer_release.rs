//! Tests with a member that runs a later release. The scripted member charlie behaves correctly,
//! but uses fields and messages that this release does not know.

use std::sync::Arc;

use quorate_protocol::durable::Document;
use quorate_protocol::message::{Append, Heartbeat, Message};
use quorate_protocol::types::{Position, Term};
use quorate_wire::codec::hash_of;
use quorate_wire::frame::Class;
use quorate_wire::hello::Hello;
use rustix::process::Signal;
use serde_json::Value;

use super::baseline::wait_for_line;
use super::correct_replies::parse_config;
use super::session::framed;
use super::setup::HostileCluster;
use crate::support::polling::eventually;

/// Returns the next revision of `document` as a later release might write it, with an additional
/// comment and with keys that this release does not know.
fn newer_than(document: &Document, term: Term) -> Document {
    let body = format!(
        "# written by a later release\n{}weather: {{mild: [1, 2], \"odd key\": ~}}   # kept\n\n",
        document.body
    );
    let config = Arc::new(parse_config(&body).expect("unknown keys are ignored"));
    assert!(!config.is_understood);

    let position = Position { term, version: document.position.version + 1 };
    let hash = hash_of(body.as_bytes());
    let revision = document.revision + 1;
    Document {
        position,
        revision,
        hash,
        body: body.as_str().into(),
        config,
        byline: None,
        attachment: None,
    }
}

/// Makes charlie act as master in the term of `document`. Charlie first sends `follower` a
/// heartbeat that announces `document` as committed. Then it sends `document` itself.
fn replicate_as_master(scene: &HostileCluster, follower: &str, document: &Document, sequence: u64) {
    let term = document.position.term;
    let beat = Heartbeat {
        sequence,
        position: document.position,
        hash: document.hash,
        committed: document.position,
        ..scene.charlie.actor().heartbeat(term)
    };
    let append = Append { term, document: document.clone() };

    scene.charlie.send(follower, Message::Heartbeat(beat));
    scene.charlie.send(follower, Message::Append(append));
}

/// R44, F80
#[test]
fn a_later_releases_document_is_kept_byte_for_byte_even_across_a_restart() {
    let mut scene = HostileCluster::with_an_honest_charlie();
    let (master, follower) = scene.master_and_follower();
    let current =
        scene.charlie.await_message("the master's document", |_, message| match message {
            Message::Append(append) => Some(append.document.clone()),
            _ => None,
        });
    let term = Term(scene.term().0 + 1);
    let newer = newer_than(&current, term);

    // From here on, charlie plays a master that runs a later release. Its script stops replying to
    // messages, so that it cannot vote for another node.
    scene.charlie.set_script(Box::new(|_, _, _| Vec::new()));
    scene.cluster.crash(master);

    // Send `newer` to the follower, with charlie posing as the master. Repeat this, each time with
    // a new heartbeat number, until the follower shows `newer`.
    let mut sequence = 0;
    let mut await_newer_document = |scene: &mut HostileCluster| {
        eventually("the follower shows the newer cluster.yaml", || {
            sequence += 1;
            replicate_as_master(scene, follower, &newer, sequence);
            let shown = scene.cluster.node(follower).ask(&["show"]);
            (shown.code == 0 && *shown.stdout == *newer.body).then_some(())
        });
    };
    await_newer_document(&mut scene);

    // Kill the follower, and check that it still has the newer cluster.yaml after a restart. The
    // exit code is 128 plus the number of SIGKILL.
    assert_eq!(scene.cluster.node(follower).end(Signal::KILL), 128 + 9);
    scene.cluster.node(follower).start();
    await_newer_document(&mut scene);

    // `doctor` warns that this daemon does not understand all keys of the document.
    let doctor = scene.cluster.node(follower).ask(&["doctor", "--json"]);
    let report: Value = serde_json::from_str(&doctor.stdout).unwrap();
    assert_eq!((doctor.code, &report["daemon"]["understands"]), (1, &false.into()));
    let codes: Vec<_> =
        report["findings"].as_array().unwrap().iter().map(|finding| &finding["code"]).collect();
    assert!(codes.contains(&&"newer-words".into()), "{codes:?}");
}

#[test]
fn unknown_messages_from_a_later_release_are_ignored_and_reported() {
    let mut scene = HostileCluster::with_an_honest_charlie();
    let (_, follower) = scene.master_and_follower();
    scene.mute_charlie();

    // Charlie's hello offers protocol versions up to 3. Then charlie sends a message of an unknown
    // type.
    let mut session = scene.charlie.session(follower, None);
    let hello = scene.charlie.actor().hello();
    session.greet(&Hello { newest: Some(3), release: Some("9.9.9".into()), ..hello }).unwrap();
    session.send_bytes(&framed(Class::Message, br#"{"gossip":{"mood":"calm"}}"#)).unwrap();

    let expected = ["charlie sends messages of a later release, such as `gossip`"];
    wait_for_line(&scene.cluster, follower, &expected);

    let status = scene.cluster.node(follower).ask(&["status", "--json"]).printed();
    let status: Value = serde_json::from_str(&status).unwrap();
    let charlie = status["peers"].as_array().unwrap().iter().find(|peer| peer["id"] == "charlie");
    // `said` is the part of the status that describes what charlie has sent. It must show one
    // ignored message (`passed_over`), and protocol version 2.
    let announced = &charlie.unwrap()["said"];
    assert_eq!((&announced["passed_over"], &announced["protocol"]), (&1.into(), &2.into()));

    let page = scene.cluster.node(follower).ask(&["doctor", "--all"]).stdout;
    assert!(page.contains("1 message from charlie ignored, such as `gossip`"), "{page}");
}

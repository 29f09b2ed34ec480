//! Tests with replayed messages. They arrive repeatedly, out of order, seconds late, or after they
//! have become obsolete.
//!
//! No message is forged. Each was either sent by a real node or is a correct reply to a real
//! message. `Baseline::assert_undisturbed` asserts that mastership has not moved.

use std::collections::VecDeque;

use quorate_protocol::message::{Message, VoteRefusal, VoterDecision};
use quorate_protocol::types::Term;
use quorate_wire::hello::Hello;

use super::baseline::{Baseline, fresh, wait_for_line};
use super::peer::{Peer, honest};
use super::session::message_frame;
use super::setup::HostileCluster;
use crate::support::cluster::report;

/// How many of its earlier replies charlie sends again after each new reply. 40 is enough for the
/// oldest of them to be older than a lease.
const REPEATED_REPLIES_MAX: usize = 40;

/// F15
#[test]
fn duplicate_and_late_replies_neither_depose_a_master_nor_extend_its_lease() {
    let mut scene = HostileCluster::with_an_honest_charlie();
    let Term(term) = scene.term();

    // After each correct reply, charlie repeats its earlier replies, newest first.
    let mut earlier_replies = VecDeque::new();
    scene.charlie.set_script(Box::new(move |actor, _, message| {
        let Some(answer) = actor.answer(message) else { return Vec::new() };
        earlier_replies.push_front(answer.clone());
        earlier_replies.truncate(REPEATED_REPLIES_MAX);
        std::iter::once(answer).chain(earlier_replies.iter().cloned()).collect()
    }));
    scene.await_more_heartbeats(term);
    scene.baseline.assert_undisturbed(&scene.cluster);

    // Make charlie the only follower that can renew the master's lease, and let it acknowledge only
    // old heartbeats. The lease must still expire.
    let beats = scene.heartbeats_of(term);
    let master = scene.leave_the_master_alone_with_charlie();
    scene.charlie.set_script(Box::new(move |actor, _, _| {
        beats.iter().map(|beat| Message::HeartbeatAck(actor.promise(beat))).collect()
    }));
    scene.await_step_down(master);
}

/// F16
#[test]
fn a_late_heartbeat_of_a_dead_master_only_delays_the_election() {
    let mut scene = HostileCluster::with_an_honest_charlie();
    let (master, follower) = scene.master_and_follower();
    let Term(old_term) = scene.term();
    let last_beat = scene.heartbeats_of(old_term).pop().expect("a settled master beats");

    // Crash the master, and replay its last heartbeat to the follower before the election. The
    // follower must still win.
    scene.cluster.crash(master);
    let impostor = Peer::playing(&scene.cluster, master, Box::new(|_, _, _| Vec::new()));
    impostor.send(follower, Message::Heartbeat(last_beat.clone()));
    let new_term = scene.await_acting(follower);
    assert!(new_term > old_term);

    // The same heartbeat arrives again after the election.
    impostor.send(follower, Message::Heartbeat(last_beat));
    impostor.await_message("the heartbeat is rejected as stale", |_, message| {
        let Message::HeartbeatAck(ack) = message else { return None };
        let mine = Term(new_term);
        (ack.verdict == VoterDecision::Refused(VoteRefusal::StaleTerm { mine })).then_some(())
    });
    assert_eq!(scene.await_acting(follower), new_term);
}

/// F42, F85, F87
#[test]
fn messages_from_before_a_handover_have_no_effect_after_it() {
    let scene = HostileCluster::with_an_honest_charlie();
    let (first, second) = scene.master_and_follower();
    let term = scene.term();

    // Transfers mastership between two nodes, and returns the new term.
    let hand_over = |from: &str, to: &str| {
        scene.cluster.until("the successor is ready to take over", |view| {
            let successor = report(view, from)?.peers.iter().find(|peer| peer.id == to)?;
            (successor.vote_ready == Some(true)).then_some(())
        });

        let node = scene.cluster.nodes.iter().find(|node| node.name == from);
        node.expect("it is a node").ask(&["transfer", to]).printed();
        let (master, term) = scene.cluster.await_settled();
        assert_eq!(master, to);
        term
    };

    hand_over(first, second);

    // F42: `first` is the former master. charlie sends it a stale acknowledgement for each
    // heartbeat of the old term.
    let baseline = Baseline::record(&scene.cluster);
    let (_, second_term) = baseline.master_and_term();
    for beat in scene.heartbeats_of(term.0) {
        let ack = scene.charlie.actor().promise(&beat);
        scene.charlie.send(first, Message::HeartbeatAck(ack));
    }
    scene.await_more_heartbeats(second_term);
    baseline.assert_undisturbed(&scene.cluster);

    // F85, F87: hand mastership back to the node `first`. Then find the `Release` message that
    // `first` sent when it gave up its earlier term. That message is obsolete, and is replayed
    // below.
    let latest_term = hand_over(second, first);
    let release = scene.charlie.await_message("the first release", |_, message| match message {
        Message::Release(release) if release.term == term => Some(release.clone()),
        _ => None,
    });
    let baseline = Baseline::record(&scene.cluster);
    assert_eq!(baseline.master_and_term(), (first, latest_term));

    let impostor = Peer::calling(&scene.cluster, first, honest());
    let mut session = impostor.session(second, None);
    let source = session.source().to_string();

    // The impostor poses as the node `first`. A hello identifies the process that sends it, and
    // `second` would ignore a second process under that name. So fetch the real daemon's hello, and
    // send that.
    //
    // Clear its field `seen`, which describes the recipient's disk. The real daemon filled it in
    // for charlie, not for `second`.
    let hello = scene.charlie.session(first, None).read_hello().unwrap();
    session.greet(&Hello { seen: None, ..hello }).unwrap();

    // Send both messages in one write, because the session may be closed before a second write.
    let messages = [Message::Release(release.clone()), Message::TimeoutNow(release)];
    session.send_bytes(&messages.each_ref().map(message_frame).concat()).unwrap();

    // The test has connected to `second` under the name of the master `first`, and replayed old
    // messages. Wait until `second` has accepted that connection, and give it a few heartbeats to
    // read the messages. It must still support `first` as master.
    wait_for_line(&scene.cluster, second, &[first, "is connected from", &source]);
    scene.await_more_heartbeats(latest_term);
    let status = fresh(&scene.cluster, second);
    assert_eq!(status.promised_to.as_deref(), Some(first));
    baseline.assert_undisturbed(&scene.cluster);
}

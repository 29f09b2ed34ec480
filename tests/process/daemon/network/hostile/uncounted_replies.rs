//! Tests with a member that the master needs for its majority, but whose replies must not count.
//!
//! The tests also show that a correct reply would have counted.

use quorate_protocol::message::{AppendAck, HeartbeatAck, Message};
use quorate_protocol::types::{NodeId, Nonce, Position, StorageId, Term};

use super::baseline::Baseline;
use super::peer::{Peer, Script, honest};
use super::setup::{HostileCluster, without};
use crate::support::cluster::{acting, report};

/// Returns the number of `Beat` messages, which are signs of life, among the `received` messages.
fn count_beats(received: &[(NodeId, Message)]) -> usize {
    received.iter().filter(|(_, message)| matches!(message, Message::Beat(_))).count()
}

/// F114
#[test]
fn acknowledgements_of_messages_that_were_never_sent_do_not_renew_the_lease() {
    let mut scene = HostileCluster::with_an_honest_charlie();
    let (master, follower) = scene.master_and_follower();
    let Term(term) = scene.term();

    // With charlie's correct replies, the master keeps its lease without the follower.
    scene.leave_the_master_alone_with_charlie();
    scene.cluster.until("the master depends on charlie for its majority", |view| {
        let peers = &report(view, master)?.peers;
        peers.iter().any(|peer| peer.id == follower && !peer.heard).then_some(())
    });
    assert_eq!(scene.await_acting(master), term);

    // From here on, charlie acknowledges only sequence numbers, terms and positions that the master
    // has never sent.
    scene.charlie.set_script(Box::new(|actor, _, message| match message {
        Message::Heartbeat(beat) => {
            let ahead = Position { term: beat.term, version: beat.position.version + 7 };
            let ack = actor.promise(beat);
            vec![
                Message::HeartbeatAck(HeartbeatAck { sequence: u64::MAX, ..ack.clone() }),
                Message::HeartbeatAck(HeartbeatAck { sequence: 1 << 32, ..ack.clone() }),
                Message::HeartbeatAck(HeartbeatAck { term: Term(beat.term.0 + 1), ..ack.clone() }),
                Message::HeartbeatAck(HeartbeatAck { term: Term(0), position: ahead, ..ack }),
                Message::AppendAck(AppendAck {
                    term: beat.term,
                    position: ahead,
                    hash: beat.hash,
                    storage: actor.identity.storage,
                }),
            ]
        }
        _ => Vec::new(),
    }));

    scene.await_step_down(master);
}

/// F115, H21
#[test]
fn unsolicited_or_duplicate_votes_do_not_elect_a_candidate() {
    let cluster = without(5, &["bravo", "charlie", "delta", "echo"]);

    // Alpha needs three of five votes, but gets only its own and charlie's. Delta never votes: it
    // answers only the signs of life (`Beat`), so that it counts as reachable.
    //
    // Charlie tries to supply the third vote. Besides its valid vote, it sends a duplicate, a vote
    // with a wrong nonce and a vote with a wrong term. None of these three may count.
    let only_beats = || -> Script {
        Box::new(|actor, _, message| match message {
            Message::Beat(_) => actor.answer(message).into_iter().collect(),
            _ => Vec::new(),
        })
    };
    let delta = Peer::playing(&cluster, "delta", only_beats());
    let charlie = Peer::playing(
        &cluster,
        "charlie",
        Box::new(|actor, _, message| match message {
            Message::PreVote(request) | Message::Vote(request) => {
                let correct = actor.grant(request);
                let mut wrong_nonce = correct.clone();
                wrong_nonce.nonce = Nonce(request.nonce.0 ^ 1);
                let mut wrong_term = correct.clone();
                wrong_term.candidacy = Term(request.term.0 + 1);
                let ballots = [correct.clone(), correct, wrong_nonce, wrong_term];
                let pre_votes = ballots.clone().map(Message::PreVoteReply);
                pre_votes.into_iter().chain(ballots.map(Message::VoteReply)).collect()
            }
            other => actor.answer(other).into_iter().collect(),
        }),
    );

    // Alpha must keep repeating the pre-vote, and never proceed to the real vote.
    charlie.await_messages("alpha repeats its pre-vote", |received| {
        let is_pre_vote = |message: &Message| matches!(message, Message::PreVote(_));
        (received.iter().filter(|(_, message)| is_pre_vote(message)).count() >= 4).then_some(())
    });
    let is_vote = |_: &str, message: &Message| matches!(message, Message::Vote(_)).then_some(());
    assert!(
        charlie.find_received(is_vote).is_none(),
        "alpha took two of five voters for a majority"
    );

    // With one more correct voter, the same replies from charlie do elect alpha.
    delta.set_script(honest());
    cluster.until("alpha acts", |view| acting(view, "alpha").map(|_| ()));
}

/// F116: a node whose storage id is not listed in cluster.yaml is not a voter.
/// F63, H11
#[test]
fn replies_with_an_unlisted_storage_id_do_not_count() {
    let mut scene = HostileCluster::with_an_honest_charlie();
    scene.charlie.set_script(Box::new(|actor, _, message| {
        actor.identity.storage = StorageId([9; 16]);
        actor.answer(message).into_iter().collect()
    }));

    let master = scene.leave_the_master_alone_with_charlie();
    scene.await_step_down(master);

    // Check that the former master is not elected again. To allow time for an election, first wait
    // for five more of the periodic `Beat` messages. `await_step_down` then returns only if the
    // node is not master.
    let before =
        scene.charlie.await_messages("the beats so far", |received| Some(count_beats(received)));
    scene.charlie.await_messages("five more beats", |received| {
        (count_beats(received) >= before + 5).then_some(())
    });
    scene.await_step_down(master);

    // With the right storage id, charlie's votes count again.
    scene.charlie.set_script(Box::new(|actor, _, message| {
        actor.identity.storage = actor.member(&actor.identity.node).storage;
        actor.answer(message).into_iter().collect()
    }));
    scene.await_acting(master);
}

/// F122
#[test]
fn a_voter_that_stays_connected_but_never_replies_counts_as_down() {
    let cluster = without(3, &["charlie"]);
    let baseline = Baseline::record(&cluster);
    let charlie = Peer::playing(&cluster, "charlie", Box::new(|_, _, _| Vec::new()));
    let mut scene = HostileCluster { charlie, baseline, cluster };

    for name in ["alpha", "bravo"] {
        scene.cluster.until("charlie is connected but counts as unreachable", |view| {
            let peer = report(view, name)?.peers.iter().find(|peer| peer.id == "charlie")?;
            (peer.link == "connected" && !peer.heard).then_some(())
        });
    }

    scene.await_more_heartbeats(scene.term().0);
    scene.baseline.assert_undisturbed(&scene.cluster);

    // Crash the real follower. Charlie is connected but never replies, so the master loses its
    // majority.
    let master = scene.leave_the_master_alone_with_charlie();
    scene.await_step_down(master);
}

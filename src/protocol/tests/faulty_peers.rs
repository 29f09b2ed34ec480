//! Tests that the cluster survives harmful messages from an authenticated peer. A peer with a valid
//! key can still be faulty.

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use crate::message::{
    Append, AppendAck, Fetch, Heartbeat, HeartbeatAck, Message, Offer, PeerState, Release,
    Released, VoteRefusal, VoteReply, VoteRequest, VoterDecision,
};
use crate::tests::sim::configs;
use crate::types::{Hash, Moment, Nonce, Position, TERM_JUMP_MAX, Term};
use crate::undo::UndoReport;

/// A document position that is implausibly far ahead of any real one.
const AHEAD: Position = Position { term: Term(u64::MAX), version: u64::MAX };

/// Returns a forged state in which node `sender` claims to be the master of `term`.
fn presence(sender: usize, term: Term) -> PeerState {
    PeerState {
        term,
        position: AHEAD,
        storage: configs::storage(sender),
        is_vote_ready: true,
        is_electable: true,
        is_stopping: false,
        is_defunct: false,
        undo: UndoReport::default(),
        is_healthy: true,
        freshness: None,
        age: Duration::ZERO,
        follows: Some(configs::name(sender)),
        hears: vec![configs::name(A); 9].into(),
        heard_by: None,
        reading: Moment::default(),
        echo: None,
        outlook: None,
    }
}

/// Returns a forged heartbeat from node `sender`, with extreme values in most fields.
fn heartbeat(sender: usize, term: Term) -> Heartbeat {
    Heartbeat {
        term,
        sequence: u64::MAX,
        promise: Duration::from_secs(1_000_000),
        position: AHEAD,
        hash: Hash([9; 32]),
        committed: AHEAD,
        is_acting: true,
        presence: presence(sender, term),
        caretaker_for: None,
    }
}

/// Promises: P12, P10
/// F113, F114, F115
#[test]
fn forged_messages_from_a_peer_do_not_move_mastership() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));

    // Build messages with impossible terms, positions and hashes.
    let document = cluster.disk(C).accepted.restamped(AHEAD);
    let verdict = VoterDecision::Granted;
    let vote_reply = VoteReply {
        candidacy: Term(u64::MAX),
        nonce: Nonce(0),
        term: Term(u64::MAX),
        position: AHEAD,
        storage: configs::storage(B),
        rivals: None,
        verdict,
    };
    let ack = AppendAck {
        term: Term(1),
        position: AHEAD,
        hash: Hash([9; 32]),
        storage: configs::storage(B),
    };

    // Deliver every kind of message to the master and to the other follower, as if `B` had sent it.
    for to in [A, C] {
        for message in [
            Message::Beat(presence(B, Term(u64::MAX))),
            Message::Heartbeat(heartbeat(B, Term(u64::MAX))),
            Message::Heartbeat(heartbeat(B, Term(1))),
            Message::PreVoteReply(vote_reply.clone()),
            Message::VoteReply(vote_reply.clone()),
            Message::Append(Append { term: Term(1), document: document.clone() }),
            Message::AppendAck(ack.clone()),
            Message::Fetch(Fetch { have: AHEAD }),
            Message::Offer(Offer { document: document.clone() }),
            Message::Release(Release {
                term: Term(u64::MAX),
                successor: None,
                is_undone: true,
                is_forced: false,
                cause: None,
            }),
            Message::TimeoutNow(Release {
                term: Term(1),
                successor: Some(configs::name(to)),
                is_undone: true,
                is_forced: false,
                cause: None,
            }),
        ] {
            cluster.deliver(to, B, message);
        }
    }

    assert_eq!(cluster.term(C), Term(1));
    cluster.assert_only_acting(A, Duration::from_secs(5));
}

/// Promises: P12
/// F113
#[test]
fn the_largest_allowed_term_jump_is_accepted_and_the_cluster_recovers() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));

    let mut beat = heartbeat(B, Term(1 + TERM_JUMP_MAX));
    beat.promise = Duration::from_millis(600);
    beat.position = Position { term: Term(1 + TERM_JUMP_MAX), version: 9 };
    cluster.deliver(C, B, Message::Heartbeat(beat));
    assert_eq!(cluster.term(C), Term(1 + TERM_JUMP_MAX));

    cluster.run_for(Duration::from_secs(10));
    assert_eq!(cluster.acting(), Some(A), "a steps down once and is reelected in a later term");
}

/// Promises: P10, P2
/// F117
#[test]
fn a_second_master_in_a_term_is_refused() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));

    // `B` sends an otherwise plausible heartbeat for the term in which `A` is master.
    let mut beat = heartbeat(B, Term(1));
    beat.promise = Duration::from_millis(600);
    beat.position = cluster.disk(A).accepted.position;
    beat.hash = cluster.disk(A).accepted.hash;
    cluster.deliver(C, B, Message::Heartbeat(beat));

    let (to, _) = cluster.status(C).promise.expect("c has given a promise");
    assert_eq!(to, configs::name(A));
    cluster.assert_only_acting(A, Duration::from_secs(5));
}

/// Promises: P10
/// F63, F116
#[test]
fn a_reply_with_an_unlisted_storage_id_does_not_depose_the_master() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));

    // A refusal with a later term would normally make the master step down. This one must not,
    // because it carries a disk id that cluster.yaml does not list for `B`.
    let document = cluster.disk(A).accepted;
    let mut foreign = presence(B, Term(2));
    foreign.storage = configs::storage(8);
    let ack = HeartbeatAck {
        term: Term(1),
        sequence: 1,
        position: document.position,
        hash: document.hash,
        verdict: VoterDecision::Refused(VoteRefusal::StaleTerm { mine: Term(2) }),
        presence: foreign,
    };

    cluster.deliver(A, B, Message::HeartbeatAck(ack));
    cluster.assert_only_acting(A, Duration::from_secs(5));
    assert_eq!(cluster.term(A), Term(1));
}

/// Promises: P10
/// F87
#[test]
fn a_forged_release_does_not_end_the_promise_to_the_master() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));

    // `B` asks for a vote, and falsely claims that `A` has released its term.
    let request = VoteRequest {
        term: Term(2),
        position: cluster.disk(B).accepted.position,
        hash: cluster.disk(B).accepted.hash,
        storage: configs::storage(B),
        nonce: Nonce(7),
        release: Some(Released {
            master: configs::name(A),
            term: Term(u64::MAX),
            is_undone: true,
            cause: None,
        }),
        freshness: None,
        is_forced: false,
    };

    cluster.deliver(C, B, Message::PreVote(request.clone()));
    cluster.deliver(C, B, Message::Vote(request));

    let (to, _) = cluster.status(C).promise.expect("c has given a promise");
    assert_eq!(to, configs::name(A));
    cluster.assert_only_acting(A, Duration::from_secs(5));
}

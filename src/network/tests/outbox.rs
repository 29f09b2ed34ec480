//! Tests of the outbox, the queue of messages for one peer. The queue is bounded, keeps only the
//! newest heartbeat and document, and drops messages that have waited too long.

use std::time::Duration;

use quorate_network::outbox::{CAPACITY, Outbox};
use quorate_protocol::message::{Fetch, Message, Offer, PeerState, Release};
use quorate_protocol::types::{Moment, Position, StorageId, Term};
use quorate_protocol::undo::UndoReport;

use test_common::sample::document;

/// Returns an outbox whose messages expire only after a minute.
fn outbox() -> Outbox {
    Outbox::new(Duration::from_mins(1)).unwrap()
}

/// Returns a heartbeat that can be recognized by its `term`.
fn beat(term: u64) -> Message {
    Message::Beat(PeerState {
        term: Term(term),
        position: Position::default(),
        storage: StorageId([0; 16]),
        is_vote_ready: true,
        is_electable: true,
        is_stopping: false,
        is_defunct: false,
        undo: UndoReport::default(),
        is_healthy: true,
        freshness: None,
        age: Duration::ZERO,
        follows: None,
        hears: [].into(),
        heard_by: None,
        reading: Moment::default(),
        echo: None,
        outlook: None,
    })
}

/// Returns a message of a kind that the protocol retries if it is lost.
fn fetch(version: u64) -> Message {
    Message::Fetch(Fetch { have: Position { term: Term(1), version } })
}

/// Returns a message of a kind that the protocol sends only once.
fn release(term: u64) -> Message {
    Message::Release(Release {
        term: Term(term),
        successor: None,
        is_undone: true,
        is_forced: false,
        cause: None,
    })
}

/// Takes all messages out of `outbox`, and returns them in order.
fn drain(outbox: &Outbox) -> Vec<Message> {
    std::iter::from_fn(|| outbox.take()).collect()
}

/// R23, F23
#[test]
fn a_newer_heartbeat_replaces_the_queued_one_and_other_messages_keep_their_order() {
    let outbox = outbox();
    for message in [beat(1), release(1), beat(2), fetch(1), beat(3)] {
        outbox.post(message);
    }
    assert_eq!(drain(&outbox), [release(1), fetch(1), beat(3)]);
    assert_eq!(outbox.dropped(), 0, "a replaced message is not lost");
}

#[test]
fn a_newer_document_replaces_the_queued_one() {
    let outbox = outbox();
    let offer = |body| Message::Offer(Offer { document: document(body) });
    outbox.post(offer("old"));
    outbox.post(offer("new"));
    assert_eq!(drain(&outbox), [offer("new")]);
}

/// H25
#[test]
fn a_full_outbox_drops_messages_that_are_retried_before_those_that_are_sent_once() {
    let outbox = outbox();
    outbox.post(release(1));
    for version in 0..2 * CAPACITY as u64 {
        outbox.post(fetch(version));
    }

    let kept = drain(&outbox);
    assert_eq!(kept.len(), CAPACITY);
    assert_eq!(kept[0], release(1));
    assert_eq!(kept[CAPACITY - 1], fetch(2 * CAPACITY as u64 - 1));
    assert_eq!(outbox.dropped(), CAPACITY as u64 + 1);
}

#[test]
fn a_message_that_waited_too_long_is_not_sent() {
    let outbox = Outbox::new(Duration::ZERO).unwrap();
    outbox.post(fetch(1));
    assert_eq!(outbox.take(), None);
    assert_eq!(outbox.dropped(), 1);
}

#[test]
fn a_closed_outbox_returns_its_queued_messages_and_accepts_no_new_ones() {
    let outbox = outbox();
    outbox.post(fetch(1));
    outbox.close();
    outbox.post(fetch(2));
    assert_eq!(drain(&outbox), [fetch(1)]);
}

#[test]
fn a_change_of_the_maximum_age_applies_to_messages_that_are_posted_afterwards() {
    let outbox = outbox();
    outbox.keep_fresh_for(Duration::ZERO);
    outbox.post(fetch(1));
    assert_eq!(drain(&outbox), []);

    outbox.keep_fresh_for(Duration::from_mins(1));
    outbox.post(fetch(2));
    assert_eq!(drain(&outbox), [fetch(2)]);
}

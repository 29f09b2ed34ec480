//! Tests of the daemon's events: their stable codes, their messages, and the bounded buffer that
//! holds them.
//!
//! A *follower* here is a client that subscribes to the events, not a node that follows a master.
//! Each follower has a queue of its own. Events that do not fit into that queue are lost to the
//! follower, which then gets an `events-lost` event in their place.

use std::sync::Arc;
use std::time::Duration;

use quorate_node::events::{
    EVENTS_KEPT, EventRing, EventStream, FOLLOWER_QUEUE_MAX, Stamp, describe,
};
use quorate_protocol::effects::{Alarm, ChangeReason, ElectionTiming, Event, StopReason};
use quorate_protocol::message::VoteRefusal;
use quorate_protocol::types::Term;
use quorate_storage::daemon_event::DaemonEvent;
use quorate_wire::codes::{Code, Severity};

use crate::tests::fixtures::node;

fn stamp_at(time: &str) -> Stamp {
    Stamp { time: time.to_owned(), uptime_ms: 7 }
}

fn message_of(event: &Event) -> String {
    describe(event).message
}

/// Pushes `times` copies of an arbitrary event into `ring`.
fn push_events(ring: &mut EventRing, times: usize) {
    let event = Event::PeerChanged { peer: node("bravo"), is_heard: true };
    for _ in 0..times {
        ring.push_event(
            &event,
            None,
            &node("alpha"),
            Term(4),
            stamp_at("2027-01-15T08:00:00.000Z"),
        );
    }
}

#[test]
fn the_election_message_shows_the_duration_of_each_phase() {
    let election_timing = ElectionTiming {
        detect: Duration::from_millis(4_012),
        vote: Duration::from_micros(2_340),
        commit: Duration::from_micros(1_900),
    };
    assert_eq!(
        message_of(&Event::Elected { term: Term(7), election_timing }),
        "this node is master (term 7, detect 4012.0 ms, vote 2.3 ms, commit 1.9 ms)"
    );
}

#[test]
fn the_failed_election_message_names_the_refusals_and_the_missing_answers() {
    let refusals = vec![(node("bravo"), VoteRefusal::StorageFailed)];
    let event = Event::ElectionFailed { term: Term(7), refusals, silent: vec![node("charlie")] };
    assert_eq!(
        message_of(&event),
        "not elected for term 7 (bravo: storage failed; charlie: no answer)"
    );
}

#[test]
fn the_master_change_message_names_both_masters_and_the_reason() {
    let changed = |from: Option<&str>, to: Option<&str>| {
        let from = from.map(node);
        let to = to.map(node);
        let reason = ChangeReason::PromiseExpired;
        message_of(&Event::MasterChanged {
            from,
            to,
            term: Term(7),
            reason,
            silent_for: None,
            end: None,
        })
    };

    for (from, to, expected) in [
        (Some("alpha"), None, "there is no master, previously alpha"),
        (Some("alpha"), Some("bravo"), "bravo is now master, previously alpha"),
        (None, Some("bravo"), "bravo is now master"),
    ] {
        assert_eq!(changed(from, to), format!("{expected} (term 7): it fell silent"));
    }
}

#[test]
fn losing_quorum_and_alarms_have_a_higher_severity_than_gaining_quorum() {
    let quorum = |has_quorum| Event::QuorumChanged { has_quorum, have: 1, need: 2 };
    assert_eq!(describe(&quorum(false)).severity, Severity::Warning);
    assert_eq!(describe(&quorum(true)).severity, Severity::Info);
    let alarm = Event::Alarm(Alarm::ClockRate { voter: node("bravo") });
    assert_eq!(describe(&alarm).severity, Severity::Alarm);
}

#[test]
fn events_are_numbered_from_one_and_only_the_newest_are_kept() {
    let mut ring = EventRing::default();
    push_events(&mut ring, EVENTS_KEPT + 3);
    let kept = ring.kept();
    assert_eq!(kept.len(), EVENTS_KEPT);
    assert_eq!(kept.first().map(|event| event.seq), Some(4));
    assert_eq!(kept.last().map(|event| event.seq), Some(3 + EVENTS_KEPT as u64));
}

#[test]
fn a_follower_gets_the_kept_events_and_every_later_one() {
    let mut ring = EventRing::default();
    push_events(&mut ring, 2);
    let (kept, mut stream) = ring.follow(&node("alpha"));
    push_events(&mut ring, 1);
    assert_eq!(kept.len(), 2);
    assert_eq!(remaining(&mut stream), [(3, 0)]);
}

/// Reads all events that are currently available, and returns `(seq, lost)` for each.
///
/// An ordinary event has `lost == 0`. In an `events-lost` event, `lost` is the number of lost
/// events, and `seq` is the sequence number of the last of them.
fn remaining(stream: &mut EventStream) -> Vec<(u64, u64)> {
    // `String::new` provides the timestamp of an `events-lost` event, which does not matter here.
    let next = || stream.next(Duration::ZERO, String::new).ok();
    std::iter::from_fn(next).map(|event| (event.seq, event.lost)).collect()
}

/// The capacity of a subscriber's event queue, as a `u64` for comparison with sequence numbers.
const QUEUE: u64 = FOLLOWER_QUEUE_MAX as u64;

/// H43
#[test]
fn a_follower_that_does_not_read_does_not_block_other_followers() {
    let mut ring = EventRing::default();
    let (_, _slow) = ring.follow(&node("alpha"));
    let (_, mut quick) = ring.follow(&node("alpha"));
    for seq in 1..=QUEUE * 2 {
        push_events(&mut ring, 1);
        assert_eq!(remaining(&mut quick), [(seq, 0)]);
    }
}

#[test]
fn a_slow_follower_gets_the_count_of_lost_events_at_the_position_of_the_gap() {
    let mut ring = EventRing::default();
    let (_, mut slow) = ring.follow(&node("alpha"));

    // Push three more events than the queue can hold, so that those three are lost. Reading one
    // event then frees one slot.
    push_events(&mut ring, FOLLOWER_QUEUE_MAX + 3);
    let first = slow.next(Duration::ZERO, String::new).unwrap();
    assert_eq!((first.seq, first.lost), (1, 0));

    // Push one more event, which fits into the freed slot. The subscriber then reads the events
    // that were already queued, a report that three were lost, and finally the new event. Each pair
    // is (sequence number, number of lost events).
    push_events(&mut ring, 1);
    let received = remaining(&mut slow);
    assert_eq!(received.len(), FOLLOWER_QUEUE_MAX + 1);
    assert_eq!(received[FOLLOWER_QUEUE_MAX - 2..], [(QUEUE, 0), (QUEUE + 3, 3), (QUEUE + 4, 0)]);

    // The follower has caught up, and loses nothing more.
    push_events(&mut ring, 1);
    assert_eq!(remaining(&mut slow), [(QUEUE + 5, 0)]);
}

#[test]
fn a_gap_at_the_end_of_the_stream_is_reported_without_a_further_event() {
    let mut ring = EventRing::default();
    push_events(&mut ring, 2);
    let (_, mut slow) = ring.follow(&node("alpha"));

    push_events(&mut ring, FOLLOWER_QUEUE_MAX + 5);
    let received = remaining(&mut slow);
    assert_eq!(received.last(), Some(&(QUEUE + 7, 5)));
    assert_eq!(received.len(), FOLLOWER_QUEUE_MAX + 1);
    assert_eq!(remaining(&mut slow), []);
}

#[test]
fn lost_events_are_reported_as_a_warning_with_its_own_code() {
    let mut ring = EventRing::default();
    let (_, mut slow) = ring.follow(&node("alpha"));
    push_events(&mut ring, FOLLOWER_QUEUE_MAX + 5);

    let next = || slow.next(Duration::ZERO, || "now".to_owned()).ok();
    let lost = std::iter::from_fn(next).find(|event| event.lost > 0).unwrap();
    assert_eq!([&*lost.code, &lost.level, &lost.time], ["events-lost", "warning", "now"]);
    assert_eq!((lost.term, lost.node.as_str()), (4, "alpha"));
    assert_eq!(lost.message, "5 events are missing here: they were not read fast enough");
}

#[test]
fn an_event_carries_its_reason_as_a_code() {
    let mut ring = EventRing::default();
    let term = Term(7);
    for event in [
        Event::Demoted { term, reason: StopReason::Failback },
        Event::MasterChanged {
            from: None,
            to: None,
            term,
            reason: ChangeReason::Released,
            silent_for: None,
            end: None,
        },
        Event::Alarm(Alarm::StopOverdue { term }),
    ] {
        ring.push_event(&event, None, &node("alpha"), term, stamp_at(""));
    }

    let reasons: Vec<_> = ring.kept().iter().map(|event| event.reason.clone()).collect();
    assert_eq!(reasons, [Some("ended-failback".to_owned()), Some("released".to_owned()), None]);
    assert_eq!(ring.kept()[2].code, "alarm-stop-overdue");
}

#[test]
fn a_failed_election_event_carries_each_refusal_as_a_code() {
    let mut ring = EventRing::default();
    let refusals = vec![(node("bravo"), VoteRefusal::StorageFailed)];
    let event = Event::ElectionFailed { term: Term(7), refusals, silent: vec![node("charlie")] };
    ring.push_event(&event, None, &node("alpha"), Term(7), stamp_at(""));

    let refusals: Vec<_> = ring.kept()[0].refusals.clone().into_iter().collect();
    let wanted = [("bravo", "refused-storage-failed"), ("charlie", "no-answer")];
    assert_eq!(refusals, wanted.map(|(node, why)| (node.to_owned(), why.to_owned())));
}

#[test]
fn an_event_report_has_schema_sequence_term_node_code_level_and_message() {
    let mut ring = EventRing::default();
    push_events(&mut ring, 1);
    let [event] = <[Arc<_>; 1]>::try_from(ring.kept()).unwrap();
    assert_eq!((event.schema, event.seq, event.term), (1, 1, 4));
    assert_eq!([&*event.node, &event.code, &event.level], ["alpha", "peer-heard", "info"]);
    assert_eq!(event.message, "bravo is reachable");
}

#[test]
fn a_daemon_event_is_numbered_and_delivered_like_a_protocol_event() {
    let mut ring = EventRing::default();
    let (_, mut stream) = ring.follow(&node("alpha"));
    push_events(&mut ring, 1);

    let daemon_event = DaemonEvent::new(Code::DaemonStarted, "it runs")
        .with_severity(Severity::Warning)
        .with_reason(Code::EndedHookFailed);
    ring.push_daemon_event(daemon_event, &node("alpha"), Term(4), stamp_at("now"));

    assert_eq!(remaining(&mut stream), [(1, 0), (2, 0)]);
    let event = ring.kept()[1].clone();
    assert_eq!((event.node.as_str(), event.term, event.time.as_str()), ("alpha", 4, "now"));
    assert_eq!(
        [&*event.code, &event.level, &event.message],
        ["daemon-started", "warning", "it runs"]
    );
    assert_eq!(event.reason.as_deref(), Some("ended-hook-failed"));
}

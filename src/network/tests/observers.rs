//! Tests of connections to observers. Observers get the same guarantees as voters, although a
//! single thread serves all of them.
//!
//! A voter, in contrast, gets two threads of its own, called `send-NAME` and `read-NAME`. Tests
//! look for these thread names. Since all tests run in one process, each test gives its observer a
//! unique name.

use std::collections::BTreeSet;
use std::fs;

use quorate_protocol::message::Append;

use super::*;

/// Returns alpha and a connected observer called `name`. Because the peer is an observer, alpha
/// serves it from a shared thread instead of dedicated ones.
fn alpha_and_an_observer(name: &str) -> (Station, Station) {
    let alpha = Station::new("alpha");
    let mut observer = Station::new(name);
    observer.member.role = MemberRole::Observer;
    connect(&alpha, &observer);
    (alpha, observer)
}

/// Makes the two nodes each other's only peer, and waits until both directions are connected.
fn connect(alpha: &Station, observer: &Station) {
    alpha.knows(&[observer]);
    observer.knows(&[alpha]);
    alpha.wait_for_link(observer, "connected");
    observer.wait_for_link(alpha, "connected");
}

/// Returns the names of this process's threads, which the kernel truncates to 15 bytes.
fn thread_names() -> BTreeSet<String> {
    let tasks = fs::read_dir("/proc/self/task").unwrap();
    let name = |task: fs::DirEntry| fs::read_to_string(task.path().join("comm")).ok();
    tasks.filter_map(|task| name(task.ok()?)).map(|name| name.trim().to_owned()).collect()
}

/// Returns how many outgoing sessions `station` has established so far, by counting the
/// `Input::Connected` events.
fn session_count(station: &Station) -> usize {
    let inputs = station.inbox.inputs.lock().unwrap();
    inputs.iter().filter(|input| matches!(input, Input::Connected { .. })).count()
}

#[test]
fn messages_between_an_observer_and_a_voter_arrive_in_order() {
    let (alpha, observer) = alpha_and_an_observer("watch-a");
    let mut sent: Vec<_> = (0..20).map(fetch).collect();
    sent.push(offer(1 << 20));

    sent.iter().for_each(|message| alpha.send(&observer, message.clone()));
    sent.iter().for_each(|message| observer.send(&alpha, message.clone()));
    wait_until("the observer receives all messages", || observer.inbox.received("alpha") == sent);
    wait_until("alpha receives all messages", || alpha.inbox.received("watch-a") == sent);

    let thread_names = thread_names();
    assert!(
        !thread_names.contains("send-watch-a") && !thread_names.contains("read-watch-a"),
        "{thread_names:?}"
    );
}

#[test]
fn a_restarted_observer_is_reconnected() {
    let (alpha, mut observer) = alpha_and_an_observer("watch-b");
    observer.network.stop(Duration::ZERO);
    alpha.wait_for_link(&observer, "connection refused");

    observer.restart();
    observer.knows(&[&alpha]);
    alpha.wait_for_link(&observer, "connected");

    alpha.send(&observer, fetch(1));
    wait_until("the observer receives the message", || {
        observer.inbox.received("alpha") == [fetch(1)]
    });
    observer.send(&alpha, fetch(2));
    wait_until("alpha receives the message", || alpha.inbox.received("watch-b") == [fetch(2)]);
}

#[test]
fn stopping_the_network_sends_the_queued_messages_to_an_observer_first() {
    let (alpha, observer) = alpha_and_an_observer("watch-c");
    let sent: Vec<_> = (0..50).map(fetch).chain([offer(1 << 20)]).collect();
    sent.iter().for_each(|message| alpha.send(&observer, message.clone()));
    alpha.network.stop(PATIENCE);
    wait_until("the observer receives all messages", || observer.inbox.received("alpha") == sent);
}

#[test]
fn a_removed_observer_is_disconnected_in_both_directions() {
    let (alpha, observer) = alpha_and_an_observer("watch-d");
    alpha.knows(&[]);
    assert!(alpha.network.connections().is_empty());
    observer.wait_for_link(&alpha, "does not trust this node's key");
}

/// Promises: P7
#[test]
fn an_observer_that_becomes_a_voter_keeps_its_sessions_and_has_threads_of_its_own() {
    let (alpha, mut observer) = alpha_and_an_observer("watch-e");
    alpha.send(&observer, fetch(1));
    observer.send(&alpha, fetch(1));
    wait_until("alpha receives the first message", || alpha.inbox.received("watch-e").len() == 1);

    observer.member.role = MemberRole::Voter;
    alpha.knows(&[&observer]);
    wait_until("the new voter has its own threads", || {
        let thread_names = thread_names();
        thread_names.contains("send-watch-e") && thread_names.contains("read-watch-e")
    });

    alpha.send(&observer, fetch(2));
    observer.send(&alpha, fetch(2));
    let both = [fetch(1), fetch(2)];
    wait_until("the new voter receives both messages", || observer.inbox.received("alpha") == both);
    wait_until("alpha receives both messages", || alpha.inbox.received("watch-e") == both);
    // Neither side has reconnected.
    assert_eq!((session_count(&alpha), session_count(&observer)), (1, 1));
}

/// Promises: P12
#[test]
fn an_observer_and_a_voter_exchange_write_counts_which_reveal_a_disk_rollback() {
    let (mut alpha, observer) = alpha_and_an_observer("watch-f");
    // Each side reports how often it has written its state to disk. A count that rises or stays the
    // same does not disturb the session.
    for sequence in [7, 8, 8] {
        alpha.network.wrote(sequence);
        observer.network.wrote(sequence);
        alpha.send(&observer, fetch(sequence));
        observer.send(&alpha, fetch(sequence));
    }

    let all = [7, 8, 8].map(fetch);
    wait_until("the observer receives all messages", || observer.inbox.received("alpha") == all);
    wait_until("alpha receives all messages", || alpha.inbox.received("watch-f") == all);
    assert_eq!((session_count(&alpha), session_count(&observer)), (1, 1));

    // Alpha restarts with its initial write count, as if its disk had been rolled back.
    alpha.restart();
    alpha.knows(&[&observer]);
    wait_until("the observer reports the rollback", || {
        observer
            .network
            .identity_problems()
            .iter()
            .any(|problem| problem.contains("write 8 of it was seen"))
    });
}

#[test]
fn an_observer_is_redialed_with_the_next_key() {
    let (alpha, observer) = alpha_and_an_observer("watch-g");
    // Alpha begins a key rotation. The observer already trusts alpha's next key, but alpha has not
    // presented that key in a session yet.
    let next = Keys::generate(&alpha.name);
    let pin = next.pin();
    observer.network.set_members(vec![Member { next_pin: Some(pin), ..alpha.member.clone() }]);
    alpha.network.offer_key(next);
    assert!(!alpha.network.has_taken(&observer.name, pin));

    // Alpha reconnects with the next key, and the observer accepts it.
    alpha.network.offer_next(&observer.name, pin);
    wait_until("the next key", || alpha.network.has_taken(&observer.name, pin));
    wait_until("the new session", || session_count(&alpha) == 2);

    alpha.send(&observer, fetch(1));
    wait_until("the observer receives the message", || {
        observer.inbox.received("alpha") == [fetch(1)]
    });
    assert!(!thread_names().contains("send-watch-g"), "{:?}", thread_names());
}

#[test]
fn a_new_masters_document_reaches_every_observer() {
    const MANY: usize = 40;
    let alpha = Station::new("alpha");
    let mut observers: Vec<_> = (0..MANY).map(|n| Station::new(&format!("crowd-{n:02}"))).collect();
    for observer in &mut observers {
        observer.member.role = MemberRole::Observer;
        // Tell each observer about alpha only, and not about the other observers. In this fixture
        // all observers have the same storage id, because it is derived from the first letter of
        // the name. They would conflict if they knew each other.
        observer.knows(&[&alpha]);
    }
    alpha.knows(&observers.iter().collect::<Vec<_>>());
    observers.iter().for_each(|observer| alpha.wait_for_link(observer, "connected"));

    let of_term = |term| {
        let document = document(&"#".repeat(100_000));
        Message::Append(Append { term: Term(term), document })
    };
    let first = of_term(1);
    let second = of_term(2);

    observers.iter().for_each(|observer| alpha.send(observer, first.clone()));
    for observer in &observers {
        wait_until("the first document", || {
            observer.inbox.received("alpha").last() == Some(&first)
        });
    }

    observers.iter().for_each(|observer| alpha.send(observer, second.clone()));
    for observer in &observers {
        wait_until("the second document", || {
            observer.inbox.received("alpha").last() == Some(&second)
        });
    }

    assert!(!thread_names().iter().any(|name| name.starts_with("send-crowd")));
}

#[test]
fn at_most_32_observers_are_dialed_at_a_time() {
    const MANY: usize = 50;
    const AT_ONCE: usize = 32;

    let alpha = Station::new("alpha");

    // All observers have the address of one listener, which accepts connections but never responds.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut template = Station::new("deaf");
    template.member.role = MemberRole::Observer;
    template.member.address = listener.local_addr().unwrap().to_string().into();
    let member =
        |number| Member { id: id(&format!("deaf-{number:02}")), ..template.member.clone() };
    alpha.network.set_members((0..MANY).map(member).collect());

    // Alpha dials at most `AT_ONCE` observers at a time. It dials a further one only after it has
    // given up on an earlier connection.
    let mut open_connections: Vec<TcpStream> = Vec::new();
    for _ in 0..MANY {
        let (connection, _) = listener.accept().unwrap();
        connection.set_nonblocking(true).unwrap();
        open_connections.push(connection);
        open_connections.retain(is_open);
        assert!(open_connections.len() <= AT_ONCE, "{} calls at once", open_connections.len());
    }
}

/// Returns whether the other side still has the connection open. Discards any received data.
fn is_open(connection: &TcpStream) -> bool {
    loop {
        match (&mut &*connection).read(&mut [0; 4096]) {
            Ok(0) => return false,
            Ok(_) => {}
            Err(error) => return error.kind() == ErrorKind::WouldBlock,
        }
    }
}

// The following tests use an observer that has a valid key, but violates the protocol (P12).

#[test]
fn an_observer_that_violates_the_protocol_is_disconnected_at_once() {
    hostile::assert_protocol_violations_disconnect(MemberRole::Observer);
}

/// H15
#[test]
fn an_observer_that_leaves_a_frame_incomplete_is_disconnected_after_five_seconds() {
    hostile::assert_incomplete_frame_times_out(MemberRole::Observer);
}

/// H23
#[test]
fn a_new_session_of_an_observer_replaces_the_older_one() {
    hostile::assert_newest_session_wins(MemberRole::Observer);
}

/// H26
#[test]
fn a_flood_of_messages_from_an_observer_is_throttled_without_losing_any() {
    hostile::assert_flood_is_throttled(MemberRole::Observer);
}

#[test]
fn an_observer_that_never_reads_is_disconnected_and_does_not_delay_other_peers() {
    hostile::assert_stalled_reader_is_disconnected(MemberRole::Observer);
}

#[test]
fn an_observer_that_sends_on_a_connection_that_it_should_only_read_is_disconnected() {
    hostile::assert_sending_in_reverse_disconnects(MemberRole::Observer);
}

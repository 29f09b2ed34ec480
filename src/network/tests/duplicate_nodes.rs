//! Tests how a node treats two processes that use the key of the same member, as happens when a
//! machine is cloned.
//!
//! The node never decides which process is the copy. It rejects both, and reports the duplicate to
//! them in its hello, which is the first message of a session.
//!
//! Here alpha is the node under test. The test plays both processes of bravo, which differ in the
//! `instance` number in their hellos.

use super::hostile::{TlsStream, alpha_and_the_key_of_bravo, framed, greeted_session_of, hello_of};
use super::*;

/// How long a rejected process waits before it connects again. Also used as the read timeout.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The `instance` number of the process that keeps running.
const SURVIVOR: u64 = 1;
/// The `instance` number of the process that goes away.
const DUPLICATE: u64 = 2;

/// A session from one of bravo's processes to alpha, after the exchange of hellos.
struct BravoSession {
    stream: TlsStream,
    /// Whether alpha's hello reported that two processes use bravo's key.
    is_duplicate_reported: bool,
}

/// Connects to alpha as the process of bravo that has the number `instance`.
fn connect_as_bravo(bravo: &Station, alpha: &Station, instance: u64) -> BravoSession {
    let (mut stream, alpha_hello) = greeted_session_of(bravo, alpha);

    let hello = Hello { instance, ..hello_of(bravo) };
    stream.write_all(&framed(Class::Hello, &hello.encode())).unwrap();

    BravoSession { stream, is_duplicate_reported: alpha_hello.doubled }
}

/// Sends a message on `stream`. Returns `true` once alpha has accepted the message, or `false` if
/// alpha closes the session instead.
fn is_message_accepted(stream: &mut TlsStream, alpha: &Station) -> bool {
    stream.sock.set_read_timeout(Some(RETRY_INTERVAL)).unwrap();
    // The write may fail, because alpha may have closed the session already.
    let _ = stream.write_all(&framed(Class::Message, &encode(&fetch(1))));

    loop {
        if !alpha.inbox.received("bravo").is_empty() {
            return true;
        }

        // Read only to detect the end of the session. A timeout means that it is still open.
        match stream.read(&mut [0]) {
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
            Ok(0) | Err(_) => return false,
            // Alpha cannot dial bravo, and so asks for a callback.
            Ok(_) => {}
        }
    }
}

/// F65: two processes use bravo's key, and then one of them goes away. The survivor has to learn
/// that its duplicate is gone, but alpha reports this only in the hello that opens a connection.
/// Alpha must therefore close every connection whose hello reported a duplicate, so that the
/// survivor reconnects and gets a new hello.
#[test]
fn the_survivor_of_two_processes_is_accepted_only_after_a_hello_reports_no_duplicate() {
    let (alpha, bravo) = alpha_and_the_key_of_bravo();

    // Both processes connect in turn.
    wait_until("alpha detects the two processes of bravo", || {
        drop(connect_as_bravo(&bravo, &alpha, SURVIVOR));
        drop(connect_as_bravo(&bravo, &alpha, DUPLICATE));
        !alpha.network.identity_problems().is_empty()
    });

    // One of the two processes goes away, and the other one (`SURVIVOR`) keeps reconnecting. For
    // each new connection, note whether alpha's first message (the hello) still reports a
    // duplicate.
    let mut duplicate_reports = Vec::new();
    wait_until("alpha accepts a message from the remaining process", || {
        let mut session = connect_as_bravo(&bravo, &alpha, SURVIVOR);
        duplicate_reports.push(session.is_duplicate_reported);

        let is_accepted = is_message_accepted(&mut session.stream, &alpha);
        if !is_accepted {
            std::thread::park_timeout(RETRY_INTERVAL);
        }
        is_accepted
    });

    assert!(duplicate_reports[0], "the hello of the first session must report the duplicate");
    assert_eq!(
        duplicate_reports.last(),
        Some(&false),
        "the hello of the accepted session must not report a duplicate"
    );
}

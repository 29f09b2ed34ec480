//! Two processes that use the key of one member, and what they are told.
//! Never decides which of them is the copy.

use super::hostile::{TlsStream, alpha_and_the_key_of_bravo, framed, greeted_session_of, hello_of};
use super::*;

/// Between two calls of a process that is refused.
const BETWEEN_CALLS: Duration = Duration::from_millis(100);

/// A call of that process of bravo, and whether alpha says that there are two.
fn call(bravo: &Station, alpha: &Station, instance: u64) -> (TlsStream, bool) {
    let (mut session, told) = greeted_session_of(bravo, alpha);
    let hello = Hello { instance, ..hello_of(bravo) };
    session.write_all(&framed(Class::Hello, &hello.encode())).unwrap();
    (session, told.doubled)
}

/// Whether a message on that session arrives before alpha ends it.
fn is_heard(session: &mut TlsStream, alpha: &Station) -> bool {
    session.sock.set_read_timeout(Some(BETWEEN_CALLS)).unwrap();
    // It may have ended already.
    let _ = session.write_all(&framed(Class::Message, &encode(&fetch(1))));
    loop {
        if !alpha.inbox.received("bravo").is_empty() {
            return true;
        }
        match session.read(&mut [0]) {
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
            Ok(0) | Err(_) => return false,
            Ok(_) => panic!("alpha only listens here"),
        }
    }
}

/// F65: what a hello says holds as long as its session.
#[test]
fn the_process_that_is_left_of_two_counts_only_once_it_was_told_that_it_is_alone() {
    let (alpha, bravo) = alpha_and_the_key_of_bravo();
    wait_until("alpha knows of both", || {
        (1..=2).for_each(|instance| drop(call(&bravo, &alpha, instance)));
        !alpha.network.identity_problems().is_empty()
    });
    let mut was_told = Vec::new();
    wait_until("one that is left is heard", || {
        let (mut session, is_doubled) = call(&bravo, &alpha, 1);
        was_told.push(is_doubled);
        let is_heard = is_heard(&mut session, &alpha);
        if !is_heard {
            std::thread::park_timeout(BETWEEN_CALLS);
        }
        is_heard
    });
    assert!(was_told[0], "alpha said that there were two");
    assert_eq!(was_told.last(), Some(&false), "alpha said that this is over");
}

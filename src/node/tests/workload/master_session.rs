//! Tests of the protocol between the daemon and a program that runs only on the master. They use a
//! real control socket.

use std::assert_matches;
use std::time::Duration;

use quorate_protocol::effects::Input;
use quorate_protocol::status::CurrentRole;
use quorate_storage::input_sink::InputSink;
use quorate_wire::control::{Request, Response};
use quorate_wire::control_frame;
use quorate_wire::run_session::RunWhile;

use crate::tests::control::socket::{ask, connect, serve, served};
use crate::tests::core::driver::{PATIENCE, running, wait_for};
use crate::tests::fixtures::TestDir;

#[test]
fn a_master_grants_at_once_and_extends_the_grant_repeatedly() {
    let test_dir = TestDir::new();
    let mut stream = connect(&served(&test_dir));

    // `Hold` registers the client as a tenant.
    let Response::Granted(grant) =
        ask(&mut stream, &Request::Hold { gathers: false, role: RunWhile::Master })
    else {
        panic!("no grant")
    };
    assert!(grant.at.boot_ns < grant.span.until.boot_ns);
    assert!(grant.span.until.boot_ns < grant.span.kill.boot_ns);

    let mut until = grant.span.until.boot_ns;
    for _ in 0..3 {
        let answer = control_frame::read(&mut stream).unwrap();
        let Response::Extended(span) = answer else { panic!("not extended: {answer:?}") };
        assert_eq!(span.term, grant.span.term);
        assert!(span.until.boot_ns > until);
        until = span.until.boot_ns;
    }
}

/// Promises: P6
#[test]
fn a_leaving_master_keeps_its_lease_until_its_program_has_exited() {
    let test_dir = TestDir::new();
    let driver = running(&test_dir);
    wait_for(&driver, "elected");
    let mut stream = connect(&serve(&test_dir, driver.clone()));
    assert_matches!(
        ask(&mut stream, &Request::Hold { gathers: false, role: RunWhile::Master }),
        Response::Granted(_)
    );

    // The node is told to leave. It orders the program to stop, and waits.
    driver.deliver(Input::Leave);
    let mut answers = std::iter::from_fn(|| control_frame::read(&mut stream).ok());
    let stop = answers.find_map(|answer| match answer {
        Response::Stop { term, .. } => Some(term),
        _ => None,
    });
    let term = stop.expect("the program is ordered to stop");
    assert_eq!(driver.status().current_role, CurrentRole::Stopping);
    assert!(driver.leave_finished().recv_timeout(Duration::from_millis(50)).is_err());

    control_frame::write(&mut stream, &Request::Gone { term }).unwrap();
    driver
        .leave_finished()
        .recv_timeout(PATIENCE)
        .expect("the node leaves once the program is gone");
}

#[test]
fn gone_without_a_preceding_hold_request_is_an_error() {
    let test_dir = TestDir::new();
    let mut stream = connect(&served(&test_dir));
    let answer = ask(&mut stream, &Request::Gone { term: 1 });
    assert_matches!(answer, Response::Error(report) if report.message.contains("after `hold`"));
}

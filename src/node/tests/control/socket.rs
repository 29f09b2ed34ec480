//! The protocol on the control socket, and the socket's place on disk (H41-H44).

use std::fs;
use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::Arc;
use std::time::Duration;

use quorate_config::settings::node::NodeSettings;
use quorate_config::settings::{cluster, users};
use quorate_config::wire::codes::Code;
use quorate_config::wire::control::{CONTROL_FRAME_MAX, Request, Response};
use quorate_config::wire::control_frame;
use quorate_node::control::Control;
use quorate_node::control::client_limit::{CLIENTS_MAX, FOLLOWERS_MAX};
use quorate_node::control::doctor::DoctorFacts;
use quorate_node::control::socket::{ControlSocket, group_of};
use quorate_node::core::driver::Driver;
use quorate_node::events::DaemonEvent;
use quorate_node::health::fitness::NodeHealth;
use quorate_node::input_sink::InputSink;
use quorate_node::peer_requests::PeerRequests;
use quorate_node::workload::connection::FRAME_WITHIN;
use quorate_protocol::durable::Durable;
use quorate_protocol::effects::Input;
use quorate_system::clock;
use quorate_system::failure::Exit;
use quorate_system::poll::{Deadline, Interest, wait};

use crate::tests::core::driver::{PATIENCE, running, running_from, wait_for};
use crate::tests::fixtures::{TestDir, alone, chmod, member, node};

/// A served socket whose node is master.
pub(crate) fn served(test_dir: &TestDir) -> Arc<ControlSocket> {
    let driver = running(test_dir);
    wait_for(&driver, "elected");
    serve(test_dir, driver)
}

pub(crate) fn serve(test_dir: &TestDir, driver: Arc<Driver>) -> Arc<ControlSocket> {
    let socket = Arc::new(ControlSocket::bind(&test_dir.paths().socket.path).unwrap());
    let settings = NodeSettings::new(node("alpha"));
    let teller = Arc::clone(&driver);
    let fitness = NodeHealth::new(&settings, move |said| teller.deliver(Input::Condition(said)));
    let doctor_facts = DoctorFacts {
        downtime: None,
        listens: "127.0.0.1:9901".to_owned(),
        writing: Arc::default(),
        has_guard: false,
    };
    let fitness = Arc::new(fitness);
    let state = test_dir.state_path();
    let peers = PeerRequests::new(&driver);
    let control = Arc::new(Control::new(driver, fitness, peers, clock::now(), state, doctor_facts));
    let theirs = Arc::clone(&socket);
    let run = move || control.run(&theirs);
    std::thread::Builder::new().name("control".to_owned()).spawn(run).unwrap();
    socket
}

pub(crate) fn connect(socket: &ControlSocket) -> UnixStream {
    let stream = UnixStream::connect(socket.path()).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream
}

pub(crate) fn ask(stream: &mut UnixStream, request: &Request) -> Response {
    control_frame::write(stream, request).unwrap();
    control_frame::read(stream).unwrap()
}

/// Every answer that still comes.
fn answers(stream: &mut UnixStream) -> impl Iterator<Item = Response> {
    std::iter::from_fn(|| control_frame::read(stream).ok())
}

fn refusal(response: Response) -> String {
    match response {
        Response::Error(report) => report.message,
        other => panic!("not refused: {other:?}"),
    }
}

#[test]
fn several_requests_are_answered_on_one_connection() {
    let test_dir = TestDir::new();
    let mut stream = connect(&served(&test_dir));
    let Response::Status(status) = ask(&mut stream, &Request::Status {}) else {
        panic!("no status")
    };
    assert_eq!((status.node.as_str(), status.role.as_str()), ("alpha", "master"));
    assert_eq!(status.pid, std::process::id());
    let Response::Document(document) = ask(&mut stream, &Request::Show {}) else {
        panic!("no body")
    };
    assert!(document.body.contains("cluster: \"shop\""));
    assert_eq!((document.revision, document.hash.len()), (1, 64));
}

/// The text has none of these keys, so a reader that parses or searches it finds nothing.
#[test]
fn a_status_is_built_from_the_parsed_document_and_not_from_its_text() {
    let Durable { identity, committed: mut document, .. } = alone();
    let bravo = cluster::node_line(&member("bravo", 2));
    let bravo = bravo.replace(", key:", ", role: observer, becomes: voter, key:");
    let other = format!("{}{bravo}\nforced: by anna\n", document.body);
    document.config = Arc::new(cluster::parse_config(&other).unwrap());
    let test_dir = TestDir::new();
    let driver = running_from(&test_dir, Durable::founding(identity, document), |_| {});
    let mut stream = connect(&serve(&test_dir, driver));
    let Response::Status(status) = ask(&mut stream, &Request::Status {}) else {
        panic!("no status")
    };
    assert_eq!(status.forced.as_deref(), Some("by anna"));
    assert_eq!(Vec::from_iter(status.newcomers.iter().map(|it| &it.id)), ["bravo"]);
}

#[test]
fn a_handover_that_cannot_be_is_refused_with_the_reason() {
    let test_dir = TestDir::new();
    let mut stream = connect(&served(&test_dir));
    let request = Request::Transfer { to: Some("nobody".to_owned()) };
    let Response::Handover(report) = ask(&mut stream, &request) else { panic!("no report") };
    assert_eq!(report.outcome.as_str(), "refused");
    assert!(report.message.contains("not a member"), "{}", report.message);
}

#[test]
fn a_request_with_a_field_that_is_not_its_own_is_refused() {
    let test_dir = TestDir::new();
    let socket = served(&test_dir);
    for word in ["status", "show", "history", "hold"] {
        let mut stream = connect(&socket);
        let odd = serde_json::json!({"ask": word, "x": 1});
        control_frame::write(&mut stream, &odd).unwrap();
        let words = refusal(control_frame::read(&mut stream).unwrap());
        assert!(words.contains("unknown field"), "{word}: {words}");
    }
}

#[test]
fn a_history_is_sent_to_its_end_and_one_that_was_never_kept_is_refused() {
    let test_dir = TestDir::new();
    let mut stream = connect(&served(&test_dir));
    assert!(refusal(ask(&mut stream, &Request::History {})).contains("cannot read the history"));
    std::fs::write(test_dir.state_path().join("history.log"), "torn\n").unwrap();
    let Response::EndOfHistory(end) = ask(&mut stream, &Request::History {}) else {
        panic!("no end");
    };
    assert_eq!(end.unreadable, 1);
}

#[test]
fn a_name_that_cannot_be_is_refused_before_the_node_hears_of_it() {
    let test_dir = TestDir::new();
    let mut stream = connect(&served(&test_dir));
    let request = Request::Transfer { to: Some("no such\nname".to_owned()) };
    assert!(refusal(ask(&mut stream, &request)).contains("not a valid node name"));
}

#[test]
fn kept_events_end_with_a_mark() {
    let test_dir = TestDir::new();
    let mut stream = connect(&served(&test_dir));
    control_frame::write(&mut stream, &Request::Events { follow: false }).unwrap();
    let mut answers = answers(&mut stream);
    assert!(answers.any(|answer| matches!(answer, Response::Event(e) if e.code == "elected")));
    assert!(answers.any(|answer| answer == Response::EndOfEvents));
    drop(answers);
    assert!(matches!(ask(&mut stream, &Request::Status {}), Response::Status(_)));
}

#[test]
fn a_follower_gets_what_happens_later() {
    let test_dir = TestDir::new();
    let driver = running(&test_dir);
    wait_for(&driver, "elected");
    let mut stream = connect(&serve(&test_dir, Arc::clone(&driver)));
    control_frame::write(&mut stream, &Request::Events { follow: true }).unwrap();
    let mut answers = answers(&mut stream);
    assert!(answers.any(|answer| matches!(answer, Response::Event(e) if e.code == "elected")));
    driver.deliver(Input::Leave);
    assert!(answers.any(|answer| matches!(answer, Response::Event(e) if e.code == "demoted")));
}

#[test]
fn alarms_of_the_daemon_are_counted_like_events_of_the_protocol() {
    let test_dir = TestDir::new();
    let driver = running(&test_dir);
    wait_for(&driver, "elected");
    driver.report_event(DaemonEvent::new(Code::AlarmRolledBack, "a disk was rolled back"));
    let counts = driver.counters().read();
    let codes = [Code::AlarmRolledBack, Code::Elected, Code::ElectedHere, Code::AlarmStopOverdue];
    assert_eq!(codes.map(|code| counts.of(code)), [1, 1, 1, 0]);
}

#[test]
fn a_follower_that_stands_still_is_kept_and_told_how_much_it_missed() {
    let test_dir = TestDir::new();
    let driver = running(&test_dir);
    wait_for(&driver, "elected");
    let mut stream = connect(&serve(&test_dir, Arc::clone(&driver)));
    control_frame::write(&mut stream, &Request::Events { follow: true }).unwrap();
    let Some(Response::Event(first)) = answers(&mut stream).next() else { panic!("no event") };
    for number in 0..1200 {
        let message = format!("number {number}");
        driver.report_event(DaemonEvent::new(Code::HookOk, message));
    }
    let newest = driver.events().last().unwrap().seq;
    let long = Deadline::after(FRAME_WITHIN + Duration::from_secs(1));
    assert!(!wait(&stream, Interest::Ending, long).unwrap(), "it was cut off");
    let mut seen = first.seq;
    let mut lost = 0;
    while seen < newest {
        let Some(Response::Event(event)) = answers(&mut stream).next() else { panic!("no event") };
        assert_eq!(event.seq, seen + event.lost.max(1), "{event:?}");
        (seen, lost) = (event.seq, lost + event.lost);
    }
    assert!(lost > 0, "so much fits nowhere");
}

/// H44
#[test]
fn a_frame_beyond_the_limit_is_refused_unread() {
    let test_dir = TestDir::new();
    let mut stream = connect(&served(&test_dir));
    let length = u32::try_from(CONTROL_FRAME_MAX + 1).unwrap();
    stream.write_all(&length.to_be_bytes()).unwrap();
    assert!(refusal(control_frame::read(&mut stream).unwrap()).contains("limit"));
    assert_eq!(stream.read(&mut [0; 1]).unwrap(), 0);
}

/// H44
#[test]
fn a_request_that_is_none_is_refused_and_the_stream_closed() {
    let test_dir = TestDir::new();
    let socket = served(&test_dir);
    for body in [&b"{\"ask\":\"reboot\"}"[..], b"\0\0\0", &[b'['; 4_000]] {
        let mut stream = connect(&socket);
        stream.write_all(&u32::try_from(body.len()).unwrap().to_be_bytes()).unwrap();
        stream.write_all(body).unwrap();
        refusal(control_frame::read(&mut stream).unwrap());
        assert_eq!(stream.read(&mut [0; 1]).unwrap(), 0);
    }
}

fn seated(socket: &ControlSocket) -> Vec<UnixStream> {
    let mut seated: Vec<UnixStream> = (0..CLIENTS_MAX).map(|_| connect(socket)).collect();
    for stream in &mut seated {
        assert!(matches!(ask(stream, &Request::Status {}), Response::Status(_)));
    }
    seated
}

/// That the answer says to ask again later.
fn is_busy(response: &Response) -> bool {
    matches!(response, Response::Error(report) if report.retry && report.message.contains("again"))
}

/// H43
#[test]
fn one_client_too_many_is_told_to_try_again_and_the_others_stay() {
    let test_dir = TestDir::new();
    let socket = served(&test_dir);
    let mut seated = seated(&socket);
    let mut late = connect(&socket);
    assert!(is_busy(&control_frame::read(&mut late).unwrap()));
    assert!(matches!(ask(&mut seated[0], &Request::Status {}), Response::Status(_)));
}

#[test]
fn a_client_waits_a_while_for_the_seat_of_one_that_leaves() {
    let test_dir = TestDir::new();
    let socket = served(&test_dir);
    let mut seated = seated(&socket);
    let mut late = connect(&socket);
    control_frame::write(&mut late, &Request::Status {}).unwrap();
    drop(seated.pop());
    assert!(matches!(control_frame::read(&mut late).unwrap(), Response::Status(_)));
}

/// H43
#[test]
fn followers_never_take_every_seat() {
    let test_dir = TestDir::new();
    let socket = served(&test_dir);
    let follow = Request::Events { follow: true };
    let mut followers: Vec<UnixStream> = (0..FOLLOWERS_MAX).map(|_| connect(&socket)).collect();
    for stream in &mut followers {
        assert!(matches!(ask(stream, &follow), Response::Event(_)));
    }
    assert!(is_busy(&ask(&mut connect(&socket), &follow)));
    assert!(matches!(ask(&mut connect(&socket), &Request::Status {}), Response::Status(_)));
    drop(followers.pop());
    // A follower that left is noticed within a second or so.
    let deadline = Deadline::after(PATIENCE);
    while is_busy(&ask(&mut connect(&socket), &follow)) {
        assert!(!deadline.has_passed(), "its place stays taken");
    }
}

#[test]
fn a_hold_off_for_ever_ends_within_a_year() {
    let test_dir = TestDir::new();
    let mut stream = connect(&served(&test_dir));
    let request = Request::StepDown { hold_off_ms: u64::MAX };
    assert!(matches!(ask(&mut stream, &request), Response::Handover(_)));
    let Response::Status(status) = ask(&mut stream, &Request::Status {}) else {
        panic!("no status")
    };
    assert!(status.hold_off_left_ms.is_none_or(|left| left <= 366 * 86_400_000), "{status:?}");
}

#[test]
fn a_socket_that_was_cleaned_away_comes_back_and_keeps_its_clients() {
    let test_dir = TestDir::new();
    let socket = served(&test_dir);
    assert!(!socket.renew().unwrap(), "it is in its place");
    let mut old = connect(&socket);
    assert!(matches!(ask(&mut old, &Request::Status {}), Response::Status(_)));
    fs::remove_dir_all(socket.path().parent().unwrap()).unwrap();
    assert!(socket.renew().unwrap());
    assert!(matches!(ask(&mut connect(&socket), &Request::Status {}), Response::Status(_)));
    assert!(matches!(ask(&mut old, &Request::Status {}), Response::Status(_)));
}

#[test]
fn a_directory_that_others_may_write_holds_no_socket() {
    let test_dir = TestDir::new();
    for (mode, is_refused) in [(0o777, true), (0o702, true), (0o770, false), (0o1777, false)] {
        chmod(&test_dir.path("."), mode);
        let outcome = ControlSocket::bind(&test_dir.path("quorate.sock"));
        let code = outcome.as_ref().err().map(|failure| failure.exit);
        assert_eq!(code, is_refused.then_some(Exit::Permission), "{mode:o}");
    }
}

/// H42
#[test]
fn a_stale_socket_gives_way_and_a_living_one_does_not() {
    let test_dir = TestDir::new();
    let path = test_dir.path("quorate.sock");
    drop(UnixListener::bind(&path).unwrap());
    let living = ControlSocket::bind(&path).unwrap();
    let failure = ControlSocket::bind(&path).unwrap_err();
    assert_eq!(failure.exit, Exit::TryAgain);
    living.remove();
    assert!(!path.exists());
}

/// H42
#[test]
fn a_file_in_the_sockets_place_is_left_alone() {
    let test_dir = TestDir::new();
    let path = test_dir.path("quorate.sock");
    fs::write(&path, b"precious").unwrap();
    assert_eq!(ControlSocket::bind(&path).unwrap_err().exit, Exit::CannotCreate);
    assert_eq!(fs::read(&path).unwrap(), b"precious");
}

/// H42
#[test]
fn a_removed_socket_is_never_somebody_elses() {
    let test_dir = TestDir::new();
    let path = test_dir.path("quorate.sock");
    let first = ControlSocket::bind(&path).unwrap();
    fs::rename(&path, test_dir.path("moved")).unwrap();
    let _second = ControlSocket::bind(&path).unwrap();
    first.remove();
    assert!(path.exists());
}

/// H41
#[test]
fn the_socket_and_a_directory_made_for_it_are_closed_to_others() {
    let test_dir = TestDir::new();
    let path = test_dir.paths().socket.path;
    let _socket = ControlSocket::bind(&path).unwrap();
    let mode = |path: &std::path::Path| fs::metadata(path).unwrap().permissions().mode();
    assert_eq!(mode(&path) & 0o007, 0);
    assert_eq!(mode(path.parent().unwrap()) & 0o027, 0);
}

/// H42
#[test]
fn a_path_that_no_socket_can_have_is_refused_in_words() {
    let path = TestDir::new().path(&"x".repeat(200));
    let failure = ControlSocket::bind(&path).unwrap_err();
    assert_eq!(failure.exit, Exit::Config);
    assert!(failure.message.contains("--socket"), "{failure}");
}

#[test]
fn the_group_is_found_in_the_systems_list() {
    let groups = "root:x:0:\nquorate-old:x:5:\nquorate:x:991:ann,bob\n";
    assert_eq!(group_of(groups, "quorate"), Some(991));
    assert_eq!(group_of(groups, "quor"), None);
    assert_eq!(group_of("quorate:x:many:\n", "quorate"), None);
    let test_dir = TestDir::new();
    fs::write(test_dir.path("group"), b"caf\xe9:x:7:\nquorate:x:991:\n").unwrap();
    let groups = users::read(test_dir.path("group").to_str().unwrap());
    assert_eq!(group_of(&groups, "quorate"), Some(991));
}

/// H41
#[test]
fn an_open_directory_does_not_open_the_socket() {
    let test_dir = TestDir::new();
    chmod(&test_dir.path("."), 0o755);
    let socket = ControlSocket::bind(&test_dir.path("quorate.sock")).unwrap();
    assert!(socket.admits(&connect(&socket)).unwrap());
}

#[test]
fn a_program_says_how_fresh_the_data_is_and_status_shows_it() {
    let test_dir = TestDir::new();
    let socket = served(&test_dir);
    let mut stream = connect(&socket);
    assert_eq!(ask(&mut stream, &Request::SetPosition { position: 42 }), Response::Taken);
    let Response::Status(report) = ask(&mut stream, &Request::Status {}) else {
        panic!("no status");
    };
    let freshness = report.freshness.expect("somebody said so");
    assert_eq!((freshness.value, freshness.from.as_str()), (Some(42), "set-position"));
}

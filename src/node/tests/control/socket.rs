//! Tests of the control socket's protocol, and of the socket file (H41-H44).

use std::assert_matches;
use std::fs;
use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::Arc;
use std::time::Duration;

use quorate_node::control::Control;
use quorate_node::control::client_limit::{CLIENTS_MAX, FOLLOWERS_MAX};
use quorate_node::control::doctor::DoctorFacts;
use quorate_node::control::socket::{ControlSocket, group_of};
use quorate_node::core::driver::Driver;
use quorate_node::health::fitness::NodeHealth;
use quorate_node::peer_requests::PeerRequests;
use quorate_node::workload::connection::FRAME_WITHIN;
use quorate_protocol::durable::Durable;
use quorate_protocol::effects::Input;
use quorate_settings::cluster;
use quorate_settings::node::NodeSettings;
use quorate_storage::daemon_event::DaemonEvent;
use quorate_storage::input_sink::InputSink;
use quorate_system::failure::Exit;
use quorate_system::poll::{Deadline, Interest, wait};
use quorate_system::trusted_path::volume::SharedTop;
use quorate_system::{clock, users};
use quorate_wire::codes::Code;
use quorate_wire::control::{CONTROL_FRAME_MAX, Request, Response};
use quorate_wire::control_frame;

use crate::tests::core::driver::{PATIENCE, running, running_from, wait_for};
use crate::tests::fixtures::{TestDir, alone, chmod, member, node};

/// Starts a single-node cluster, waits until the node is master, and returns its control socket.
pub(crate) fn served(test_dir: &TestDir) -> Arc<ControlSocket> {
    let driver = running(test_dir);
    wait_for(&driver, "elected");
    serve(test_dir, driver)
}

/// Binds a control socket and serves it for `driver` on a new thread.
pub(crate) fn serve(test_dir: &TestDir, driver: Arc<Driver>) -> Arc<ControlSocket> {
    let socket =
        Arc::new(ControlSocket::bind(&test_dir.paths().socket.path, SharedTop::Refused).unwrap());
    let settings = NodeSettings::new(node("alpha"));
    let sink = Arc::clone(&driver);
    let fitness =
        NodeHealth::new(&settings, move |fitness| sink.deliver(Input::Condition(fitness)));
    let doctor_facts = DoctorFacts {
        is_http_taken: false,
        downtime: None,
        listens: "127.0.0.1:9901".to_owned(),
        writing: Arc::default(),
        has_guard: false,
    };

    let fitness = Arc::new(fitness);
    let state = test_dir.state_path();
    let peers = PeerRequests::new(&driver);
    let control = Arc::new(Control::new(driver, fitness, peers, clock::now(), state, doctor_facts));

    let listener = Arc::clone(&socket);
    let run = move || control.run(&listener);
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

/// Returns an iterator over the remaining responses on `stream`.
fn answers(stream: &mut UnixStream) -> impl Iterator<Item = Response> {
    std::iter::from_fn(|| control_frame::read(stream).ok())
}

/// Returns the message of an error response, and panics on any other response.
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

/// The test adds settings to the parsed configuration, but not to the text of cluster.yaml. If they
/// show up in the status, the daemon has used the parsed form.
#[test]
fn the_status_is_built_from_the_parsed_configuration_and_not_from_its_text() {
    let Durable { identity, committed: mut document, .. } = alone();
    // Add a pending member and a `forced` line to the parsed configuration, but not to its text.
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
fn a_transfer_to_an_unknown_node_is_refused_with_the_reason() {
    let test_dir = TestDir::new();
    let mut stream = connect(&served(&test_dir));
    let request = Request::Transfer { to: Some("nobody".to_owned()) };

    let Response::Handover(report) = ask(&mut stream, &request) else { panic!("no report") };
    assert_eq!(report.outcome.as_str(), "refused");
    assert!(report.message.contains("not a member"), "{}", report.message);
}

#[test]
fn a_request_with_an_unknown_field_is_refused() {
    let test_dir = TestDir::new();
    let socket = served(&test_dir);

    for word in ["status", "show", "history", "hold"] {
        let mut stream = connect(&socket);
        let request = serde_json::json!({"ask": word, "x": 1});
        control_frame::write(&mut stream, &request).unwrap();
        let message = refusal(control_frame::read(&mut stream).unwrap());
        assert!(message.contains("unknown field"), "{word}: {message}");
    }
}

#[test]
fn a_missing_history_is_an_error_and_unreadable_lines_are_counted() {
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
fn a_transfer_to_an_invalid_node_name_is_refused_by_the_control_server() {
    let test_dir = TestDir::new();
    let mut stream = connect(&served(&test_dir));
    let request = Request::Transfer { to: Some("no such\nname".to_owned()) };
    assert!(refusal(ask(&mut stream, &request)).contains("not a valid node name"));
}

#[test]
fn the_list_of_past_events_ends_with_an_end_marker() {
    let test_dir = TestDir::new();
    let mut stream = connect(&served(&test_dir));

    control_frame::write(&mut stream, &Request::Events { follow: false }).unwrap();
    let mut answers = answers(&mut stream);
    assert!(answers.any(|answer| matches!(answer, Response::Event(e) if e.code == "elected")));
    assert!(answers.any(|answer| answer == Response::EndOfEvents));

    drop(answers);
    assert_matches!(ask(&mut stream, &Request::Status {}), Response::Status(_));
}

#[test]
fn a_client_that_follows_events_receives_later_events() {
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
fn daemon_alarms_are_counted_like_protocol_events() {
    let test_dir = TestDir::new();
    let driver = running(&test_dir);
    wait_for(&driver, "elected");

    driver.report_event(DaemonEvent::new(Code::AlarmRolledBack, "a disk was rolled back"));
    let counts = driver.counters().read();
    let codes = [Code::AlarmRolledBack, Code::Elected, Code::ElectedHere, Code::AlarmStopOverdue];
    assert_eq!(codes.map(|code| counts.of(code)), [1, 1, 1, 0]);
}

#[test]
fn a_slow_event_follower_stays_connected_and_learns_how_many_events_it_missed() {
    let test_dir = TestDir::new();
    let driver = running(&test_dir);
    wait_for(&driver, "elected");
    let mut stream = connect(&serve(&test_dir, Arc::clone(&driver)));
    control_frame::write(&mut stream, &Request::Events { follow: true }).unwrap();
    let Some(Response::Event(first)) = answers(&mut stream).next() else { panic!("no event") };

    // Produce more events than the queue and the socket can hold, while the client does not read.
    for number in 0..1200 {
        let message = format!("number {number}");
        driver.report_event(DaemonEvent::new(Code::HookOk, message));
    }
    let newest = driver.events().last().unwrap().seq;

    // The daemon must keep the connection open even if the client reads nothing for longer than the
    // frame timeout, `FRAME_WITHIN`. `wait` returns true if the connection has ended.
    let deadline = Deadline::after(FRAME_WITHIN + Duration::from_secs(1));
    assert!(
        !wait(&stream, Interest::Ending, deadline).unwrap(),
        "the daemon closed the connection"
    );

    // Read all events. An event that reports a gap advances the sequence number by its `lost`
    // count, and any other event advances it by one.
    let mut seen = first.seq;
    let mut lost = 0;
    while seen < newest {
        let Some(Response::Event(event)) = answers(&mut stream).next() else { panic!("no event") };
        assert_eq!(event.seq, seen + event.lost.max(1), "{event:?}");
        seen = event.seq;
        lost += event.lost;
    }
    assert!(lost > 0, "the buffers should have overflowed");
}

/// H44
#[test]
fn an_oversized_frame_is_refused_without_being_read() {
    let test_dir = TestDir::new();
    let mut stream = connect(&served(&test_dir));

    let length = u32::try_from(CONTROL_FRAME_MAX + 1).unwrap();
    stream.write_all(&length.to_be_bytes()).unwrap();

    assert!(refusal(control_frame::read(&mut stream).unwrap()).contains("limit"));
    // The daemon has closed the connection.
    assert_eq!(stream.read(&mut [0; 1]).unwrap(), 0);
}

/// H44
#[test]
fn a_malformed_request_is_refused_and_the_connection_is_closed() {
    let test_dir = TestDir::new();
    let socket = served(&test_dir);

    // The bodies are an unknown request, invalid JSON, and JSON that is nested too deeply.
    for body in [&b"{\"ask\":\"reboot\"}"[..], b"\0\0\0", &[b'['; 4_000]] {
        let mut stream = connect(&socket);
        stream.write_all(&u32::try_from(body.len()).unwrap().to_be_bytes()).unwrap();
        stream.write_all(body).unwrap();
        refusal(control_frame::read(&mut stream).unwrap());
        assert_eq!(stream.read(&mut [0; 1]).unwrap(), 0);
    }
}

/// Opens the maximum number of client connections, and checks that each one is served.
fn connect_max_clients(socket: &ControlSocket) -> Vec<UnixStream> {
    let mut clients: Vec<UnixStream> = (0..CLIENTS_MAX).map(|_| connect(socket)).collect();
    for stream in &mut clients {
        assert_matches!(ask(stream, &Request::Status {}), Response::Status(_));
    }
    clients
}

/// Returns whether `response` is an error that asks the client to try again later.
fn is_busy(response: &Response) -> bool {
    matches!(response, Response::Error(report) if report.retry && report.message.contains("again"))
}

/// H43
#[test]
fn a_client_over_the_limit_gets_a_retry_error_and_the_others_stay_connected() {
    let test_dir = TestDir::new();
    let socket = served(&test_dir);
    let mut clients = connect_max_clients(&socket);

    let mut late = connect(&socket);
    assert!(is_busy(&control_frame::read(&mut late).unwrap()));
    assert_matches!(ask(&mut clients[0], &Request::Status {}), Response::Status(_));
}

#[test]
fn a_client_over_the_limit_is_served_if_another_client_disconnects_soon() {
    let test_dir = TestDir::new();
    let socket = served(&test_dir);
    let mut clients = connect_max_clients(&socket);

    let mut late = connect(&socket);
    control_frame::write(&mut late, &Request::Status {}).unwrap();
    drop(clients.pop());
    assert_matches!(control_frame::read(&mut late).unwrap(), Response::Status(_));
}

/// H43
#[test]
fn event_followers_cannot_use_up_all_client_slots() {
    let test_dir = TestDir::new();
    let socket = served(&test_dir);
    let follow = Request::Events { follow: true };
    let mut followers: Vec<UnixStream> = (0..FOLLOWERS_MAX).map(|_| connect(&socket)).collect();
    for stream in &mut followers {
        assert_matches!(ask(stream, &follow), Response::Event(_));
    }

    assert!(is_busy(&ask(&mut connect(&socket), &follow)));
    assert_matches!(ask(&mut connect(&socket), &Request::Status {}), Response::Status(_));

    drop(followers.pop());
    // The daemon notices within about a second that an event subscriber has disconnected, and frees
    // its slot.
    let deadline = Deadline::after(PATIENCE);
    while is_busy(&ask(&mut connect(&socket), &follow)) {
        assert!(!deadline.has_passed(), "the follower's slot was not freed");
    }
}

#[test]
fn the_hold_off_after_a_step_down_is_limited_to_one_year() {
    let test_dir = TestDir::new();
    let mut stream = connect(&served(&test_dir));

    let request = Request::StepDown { hold_off_ms: u64::MAX };
    assert_matches!(ask(&mut stream, &request), Response::Handover(_));

    let Response::Status(status) = ask(&mut stream, &Request::Status {}) else {
        panic!("no status")
    };
    assert!(status.hold_off_left_ms.is_none_or(|left| left <= 366 * 86_400_000), "{status:?}");
}

#[test]
fn a_deleted_socket_is_recreated_and_existing_clients_stay_connected() {
    let test_dir = TestDir::new();
    let socket = served(&test_dir);
    // `renew` returns whether it had to recreate the socket.
    assert!(!socket.renew().unwrap(), "the socket still exists");
    let mut old = connect(&socket);
    assert_matches!(ask(&mut old, &Request::Status {}), Response::Status(_));

    fs::remove_dir_all(socket.path().parent().unwrap()).unwrap();
    assert!(socket.renew().unwrap());
    assert_matches!(ask(&mut connect(&socket), &Request::Status {}), Response::Status(_));
    assert_matches!(ask(&mut old, &Request::Status {}), Response::Status(_));
}

#[test]
fn the_socket_is_refused_in_a_world_writable_directory_unless_it_is_sticky() {
    let test_dir = TestDir::new();
    for (mode, is_refused) in [(0o777, true), (0o702, true), (0o770, false), (0o1777, false)] {
        chmod(&test_dir.path("."), mode);
        let outcome = ControlSocket::bind(&test_dir.path("quorate.sock"), SharedTop::Refused);
        let code = outcome.as_ref().err().map(|failure| failure.exit);
        assert_eq!(code, is_refused.then_some(Exit::Permission), "{mode:o}");
    }
}

/// H42
#[test]
fn a_stale_socket_is_replaced_but_a_socket_in_use_is_not() {
    let test_dir = TestDir::new();
    let path = test_dir.path("quorate.sock");
    // Leave a socket file behind on which no process listens.
    drop(UnixListener::bind(&path).unwrap());

    let in_use = ControlSocket::bind(&path, SharedTop::Refused).unwrap();
    let failure = ControlSocket::bind(&path, SharedTop::Refused).unwrap_err();
    assert_eq!(failure.exit, Exit::TryAgain);

    in_use.remove();
    assert!(!path.exists());
}

/// H42
#[test]
fn a_regular_file_at_the_socket_path_is_left_alone() {
    let test_dir = TestDir::new();
    let path = test_dir.path("quorate.sock");
    fs::write(&path, b"precious").unwrap();

    assert_eq!(
        ControlSocket::bind(&path, SharedTop::Refused).unwrap_err().exit,
        Exit::CannotCreate
    );
    assert_eq!(fs::read(&path).unwrap(), b"precious");
}

/// H42
#[test]
fn removing_a_socket_does_not_delete_another_socket_at_the_same_path() {
    let test_dir = TestDir::new();
    let path = test_dir.path("quorate.sock");
    let first = ControlSocket::bind(&path, SharedTop::Refused).unwrap();
    fs::rename(&path, test_dir.path("moved")).unwrap();
    let _second = ControlSocket::bind(&path, SharedTop::Refused).unwrap();

    first.remove();
    assert!(path.exists());
}

/// H41
#[test]
fn the_socket_and_its_new_directory_are_inaccessible_to_other_users() {
    let test_dir = TestDir::new();
    let path = test_dir.paths().socket.path;
    let _socket = ControlSocket::bind(&path, SharedTop::Refused).unwrap();

    let mode = |path: &std::path::Path| fs::metadata(path).unwrap().permissions().mode();
    // Users outside the group have no access to the socket (mask 0o007) or to its directory. In
    // addition, the group cannot write to the directory (mask 0o027).
    assert_eq!(mode(&path) & 0o007, 0);
    assert_eq!(mode(path.parent().unwrap()) & 0o027, 0);
}

/// H42
#[test]
fn a_socket_path_that_is_too_long_is_refused_with_advice() {
    let path = TestDir::new().path(&"x".repeat(200));
    let failure = ControlSocket::bind(&path, SharedTop::Refused).unwrap_err();
    assert_eq!(failure.exit, Exit::Config);
    assert!(failure.message.contains("--socket"), "{failure}");
}

#[test]
fn a_group_id_is_looked_up_by_exact_name_in_the_group_file() {
    let groups = "root:x:0:\nquorate-old:x:5:\nquorate:x:991:ann,bob\n";
    assert_eq!(group_of(groups, "quorate"), Some(991));
    assert_eq!(group_of(groups, "quor"), None);
    assert_eq!(group_of("quorate:x:many:\n", "quorate"), None);

    // A line that is not valid UTF-8 does not hide the other groups.
    let test_dir = TestDir::new();
    fs::write(test_dir.path("group"), b"caf\xe9:x:7:\nquorate:x:991:\n").unwrap();
    let groups = users::read(test_dir.path("group").to_str().unwrap());
    assert_eq!(group_of(&groups, "quorate"), Some(991));
}

/// H41
#[test]
fn a_socket_in_a_world_readable_directory_admits_its_own_user() {
    let test_dir = TestDir::new();
    chmod(&test_dir.path("."), 0o755);
    let socket = ControlSocket::bind(&test_dir.path("quorate.sock"), SharedTop::Refused).unwrap();
    assert!(socket.admits(&connect(&socket)).unwrap());
}

#[test]
fn a_position_set_by_a_client_is_shown_in_the_status() {
    let test_dir = TestDir::new();
    let socket = served(&test_dir);
    let mut stream = connect(&socket);

    assert_eq!(ask(&mut stream, &Request::SetPosition { position: 42 }), Response::Taken);

    let Response::Status(report) = ask(&mut stream, &Request::Status {}) else {
        panic!("no status");
    };
    let freshness = report.freshness.expect("the position was set");
    assert_eq!((freshness.value, freshness.from.as_str()), (Some(42), "set-position"));
}

//! Tests of the commands against a mock daemon: the requests they send, their output, and their
//! exit codes.
//!
//! The exit codes in these tests are:
//!
//! | code | meaning |
//! |---|---|
//! | 0 | success, or the answer is yes |
//! | 1 | the request was refused, or the answer is no |
//! | 65 | the input is invalid |
//! | 66 | an input is missing |
//! | 69 | the daemon is unreachable |
//! | 75 | a temporary failure, or the outcome is unknown |
//! | 78 | the configuration is invalid |
//! | 107 | the operation needs `--force` |
//! | 124 | timeout |

use std::assert_matches;
use std::ffi::OsString;
use std::os::fd::AsFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::thread::JoinHandle;
use std::time::Duration;

use quorate_cli::parse;
use quorate_cli::terminal::console::Console;
use quorate_cli::terminal::style::Style;
use quorate_client::client::{self, Awaited, Client, ClientError};
use quorate_settings::paths::{Paths, ResolvedPath};
use quorate_wire::control::{
    DocumentReport, ErrorReport, EventReport, HandoverReport, PositionReport, Request, Response,
    SCHEMA, StatusReport,
};
use quorate_wire::control_frame;
use quorate_wire::currency::CurrencyCheck;
use tempfile::TempDir;
use test_common::generated::assert_snapshot;

use super::reports::{alone, elected, follower, master};

/// The result of running a command.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct CommandResult {
    /// The exit code.
    pub(super) code: u8,
    /// The standard output.
    pub(super) out: String,
    /// The error message if the command failed, and otherwise its standard error.
    pub(super) message: String,
}

/// A temporary directory for a node's files and for the control socket of a mock daemon.
pub(super) struct TestNode {
    pub(super) directory: TempDir,
}

impl TestNode {
    pub(super) fn new() -> Self {
        Self { directory: TempDir::new().unwrap() }
    }

    fn path(&self, name: &str) -> ResolvedPath {
        ResolvedPath::local(self.directory.path().join(name), "the test")
    }

    /// Runs the command `line` in this process, with all paths in the temporary directory.
    pub(super) fn run(&self, line: &str) -> CommandResult {
        let call = parse::parse(line.split(' ').map(OsString::from)).expect(line);
        let paths = Paths {
            config: self.path("node.yaml"),
            state_dir: self.path("."),
            socket: self.path("socket"),
        };

        let mut out = Vec::new();
        let mut err = Vec::new();
        let mut console =
            Console { out: &mut out, err: &mut err, style: Style::PLAIN, outlet: None };
        let (code, message) = match (call.action)(&paths, &mut console) {
            Ok(code) => (code, String::from_utf8(err).unwrap()),
            Err(failure) => (failure.exit.code(), failure.message),
        };

        CommandResult { code, out: String::from_utf8(out).unwrap(), message }
    }

    /// Starts a mock daemon that accepts one connection and replies with `answers`. Its thread
    /// returns the request that it received.
    pub(super) fn answer(&self, answers: Vec<Response>) -> JoinHandle<Request> {
        let listener = UnixListener::bind(self.directory.path().join("socket")).unwrap();
        std::thread::Builder::new()
            .spawn(move || serve_request(&mut listener.accept().unwrap().0, &answers))
            .unwrap()
    }

    /// Runs `command` against a mock daemon that replies with `answer`. Returns the command's
    /// result and the request that it sent.
    fn ask(&self, command: &str, answer: Response) -> (CommandResult, Request) {
        let daemon = self.answer(vec![answer]);
        let ran = self.run(command);
        (ran, daemon.join().unwrap())
    }

    /// Runs `command`, which must send a status request, against a mock daemon that replies with
    /// `report`.
    fn ask_status(command: &str, report: StatusReport) -> CommandResult {
        let (ran, sent) = Self::new().ask(command, Response::Status(Box::new(report)));
        assert_eq!(sent, Request::Status {});
        ran
    }

    pub(super) fn write(&self, name: &str, text: &str) {
        std::fs::write(self.directory.path().join(name), text).unwrap();
    }
}

/// Reads one request from `stream`, writes all `answers`, and returns the request.
fn serve_request(stream: &mut UnixStream, answers: &[Response]) -> Request {
    let sent = control_frame::read(stream).unwrap();
    for answer in answers {
        control_frame::write(stream, answer).unwrap();
    }
    sent
}

/// A short timeout for requests that are never answered.
const WAIT: Duration = Duration::from_millis(30);

#[test]
fn is_master_succeeds_only_while_the_lease_is_valid() {
    for (left_ms, code) in [(Some(3_000), 0), (Some(0), 1), (None, 1)] {
        let (ran, sent) = TestNode::new().ask("is-master", Response::Acting { left_ms });
        assert_eq!((ran.code, sent), (code, Request::Acting {}));
    }
}

/// H71
#[test]
fn is_master_exits_with_75_on_a_refusal_or_a_closed_connection() {
    let refusal = ErrorReport { message: "too many clients".into(), retry: true, denied: false };
    let (ran, _) = TestNode::new().ask("is-master", Response::Error(refusal));
    assert_eq!((ran.code, ran.message.as_str()), (75, "too many clients"));

    // This mock daemon closes the connection without a reply. Exit code 75 means that the outcome
    // is unknown.
    let test_node = TestNode::new();
    let closed = test_node.answer(vec![]);
    assert_eq!(test_node.run("is-master").code, 75);
    closed.join().unwrap();
}

/// H71
#[test]
fn without_a_daemon_commands_fail_and_name_the_socket_path() {
    let test_node = TestNode::new();
    let path = test_node.path("socket").path;
    let commands = ["is-master", "has-quorum", "transfer", "show"];

    for command in commands {
        let ran = test_node.run(command);
        assert_eq!(ran.code, 69);
        assert!(ran.message.contains(&format!("{} (from the test)", path.display())));
    }

    // Leave a stale socket file behind, on which nothing listens. Exit code 69 means that the
    // daemon is unreachable.
    drop(UnixListener::bind(path).unwrap());
    assert_eq!(test_node.run("is-master").code, 69);
}

/// H71
#[test]
fn a_request_to_an_unresponsive_daemon_times_out() {
    let test_node = TestNode::new();
    let socket = test_node.path("socket");
    let _listener = UnixListener::bind(&socket.path).unwrap();

    let error = client::status(&socket, WAIT).unwrap_err();
    assert_matches!(error, ClientError::TimedOut(_), "{error}");
}

#[test]
fn each_command_line_sends_the_matching_request() {
    let bravo = || "bravo".to_owned();
    for (line, request) in [
        ("step-down", Request::StepDown { hold_off_ms: 60_000 }),
        ("transfer", Request::Transfer { to: None }),
        ("transfer bravo --force", Request::ForceTransfer { to: bravo() }),
        ("fence-confirm bravo", Request::ConfirmFenced { node: bravo() }),
        ("set-position 0", Request::SetPosition { position: 0 }),
        ("set-position 18446744073709551615", Request::SetPosition { position: u64::MAX }),
        ("forget-programs", Request::ForgetPrograms {}),
        ("show --revision 3", Request::Revision { revision: 3 }),
        ("history --documents", Request::Documents {}),
        ("key show", Request::Key {}),
        ("key rotate", Request::RotateKey {}),
        ("explain who", Request::Status {}),
    ] {
        // `NotMaster` is not a valid reply to any of these requests, so every command fails after
        // sending its request.
        let (ran, sent) = TestNode::new().ask(line, Response::NotMaster);
        assert_eq!((ran.code, sent), (75, request), "{line}");
        assert!(ran.message.contains("unexpected reply"), "{line}: {}", ran.message);
    }
}

#[test]
fn has_quorum_answers_by_its_exit_code() {
    assert_eq!(TestNode::ask_status("has-quorum", follower()).code, 0);
    assert_eq!(TestNode::ask_status("has-quorum", alone()).code, 1);
}

#[test]
fn the_master_command_prints_the_name_or_address_of_the_master() {
    let ran = TestNode::ask_status("master", follower());
    assert_eq!((ran.code, ran.out.as_str()), (0, "alpha\n"));

    let ran = TestNode::ask_status("master --address", follower());
    assert_eq!((ran.code, ran.out.as_str()), (0, "10.0.0.1:9901\n"));

    let ran = TestNode::ask_status("master", alone());
    assert_eq!((ran.code, ran.out.as_str()), (75, ""));
    assert_snapshot("messages/no_master", &(ran.message + "\n"));
}

#[test]
fn status_as_json_is_the_report_on_one_line() {
    let ran = TestNode::ask_status("status --json", follower());
    let read: StatusReport = serde_json::from_str(&ran.out).unwrap();
    assert_eq!((ran.code, read), (0, follower()));
    assert_eq!(ran.out.matches('\n').count(), 1);
}

#[test]
fn wait_returns_immediately_if_the_condition_already_holds() {
    let goals = [
        "master",
        "quorum",
        "role=follower",
        "master=alpha",
        "node=alpha",
        "node=bravo",
        "revision=7",
        "revision=3",
    ];

    for goal in goals {
        let ran = TestNode::ask_status(&format!("wait --for {goal}"), follower());
        assert_eq!(ran.code, 0);
    }
}

#[test]
fn wait_keeps_waiting_while_no_daemon_is_running() {
    let ran = TestNode::new().run("wait --for master --timeout 30ms");
    assert_eq!(ran.code, 124);
    assert!(ran.message.starts_with("timed out: cannot connect"), "{}", ran.message);
}

#[test]
fn wait_reports_the_last_status_when_it_times_out() {
    let ran = TestNode::ask_status("wait --for master --timeout 0s", alone());
    let expected = "timed out: the role of bravo is candidate; there is no master; 1 voter connected, 2 \
                needed; revision 7; peers: none";
    assert_eq!((ran.code, ran.message.as_str()), (124, expected));
}

/// Returns a handover report with the given outcome and reason code, and the message "words".
fn handover(outcome: &str, reason: Option<&str>) -> HandoverReport {
    HandoverReport {
        schema: SCHEMA,
        outcome: outcome.into(),
        master: None,
        term: None,
        reason: reason.map(Into::into),
        failback: None,
        services: Vec::new(),
        message: "words".into(),
    }
}

#[test]
fn the_exit_code_of_a_handover_reflects_its_outcome() {
    for (outcome, reason, code) in [
        ("handed-over", None, 0),
        ("stepped-down", None, 0),
        ("unchanged", Some("handover-already-master"), 0),
        ("refused", Some("handover-behind"), 1),
        ("refused", Some("handover-data-behind"), 107),
        ("unknown", None, 75),
    ] {
        let command = "transfer charlie";
        let (ran, sent) =
            TestNode::new().ask(command, Response::Handover(handover(outcome, reason)));

        assert_eq!(sent, Request::Transfer { to: Some("charlie".into()) });
        assert_eq!(ran.code, code, "{outcome}");
        assert_eq!(if code == 0 { ran.out } else { ran.message + "\n" }, "words\n");
    }
}

#[test]
fn a_transfer_fails_if_a_node_other_than_the_target_takes_over() {
    let report = |master: &str| HandoverReport {
        master: Some(master.into()),
        message: format!("{master} is master in term 13"),
        ..handover("handed-over", None)
    };
    // Runs `command` against a daemon that reports `master` as the new master. Returns the exit
    // code and all output.
    let ask = |command: &str, master: &str| {
        let (ran, _) = TestNode::new().ask(command, Response::Handover(report(master)));
        (ran.code, ran.out + &ran.message)
    };

    // The mock daemon answers only one request, so the command cannot check the services
    // afterwards.
    let to_bravo = "transfer bravo";
    let (code, output) = ask(to_bravo, "bravo");
    assert!(
        code == 0 && output.starts_with("bravo is master in term 13\nthe services are unknown")
    );

    let lost = "bravo could not take over; charlie did";
    assert_eq!(ask(to_bravo, "charlie"), (1, lost.into()));

    // If no target node is given, the command succeeds whichever node becomes master.
    let (code, _) = ask("transfer", "charlie");
    assert_eq!(code, 0);

    // With `--json`, the command still fails if the wrong node takes over, but it prints the
    // handover report first.
    let to_bravo = "transfer bravo --json";
    let (code, output) = ask(to_bravo, "charlie");
    let json = output.strip_suffix(lost).expect("the error message follows the JSON");
    assert_eq!((code, serde_json::from_str(json).ok()), (1, Some(report("charlie"))));
}

#[test]
fn a_retryable_refusal_exits_with_75_and_any_other_refusal_with_1() {
    for (retry, code) in [(true, 75), (false, 1)] {
        let refusal = ErrorReport { message: "not now".into(), retry, denied: false };
        let (ran, _) = TestNode::new().ask("transfer", Response::Error(refusal));
        assert_eq!((ran.code, ran.message.as_str()), (code, "not now"));
    }
}

#[test]
fn a_request_that_an_older_daemon_does_not_know_is_explained() {
    for frame in [r#"{"ask":"novelty"}"#, r#"{"ask":"status","novelty":1}"#] {
        // Get the error message that a daemon produces for an unknown request or an unknown field.
        let mut bytes = u32::try_from(frame.len()).unwrap().to_be_bytes().to_vec();
        bytes.extend(frame.as_bytes());
        let message = control_frame::read::<Request>(&mut &bytes[..]).unwrap_err().to_string();
        let refusal = Response::Error(ErrorReport { message, retry: false, denied: false });

        for line in ["job list", "job show nightly"] {
            let (ran, _) = TestNode::new().ask(line, refusal.clone());
            assert!(ran.message.contains("older release"), "{ran:?}");
        }
    }
}

/// Feeds the `steps` to one `CurrencyCheck`, which decides whether a node's cluster.yaml is up to
/// date. Each step is a status report and the number of milliseconds since the check began.
///
/// Returns one word for each step, separated by spaces: the check's outcome, or "waits" while the
/// check is undecided.
fn outcomes(steps: &[(&StatusReport, u64)]) -> String {
    let mut check = CurrencyCheck::new(follower().revision, Duration::from_millis(50));

    let mut results = Vec::new();
    for (status, waited_ms) in steps {
        results.push(match check.outcome(status, Duration::from_millis(*waited_ms)) {
            Some(edit) => edit.reason.map_or(edit.outcome.to_string(), |code| code.to_string()),
            None => "waits".to_owned(),
        });
    }
    results.join(" ")
}

#[test]
fn cluster_yaml_counts_as_current_only_after_the_master_or_a_majority_confirms_it() {
    // The check waits until the follower has received a message that is newer than the start of the
    // check. The status from `follower()` always says that the latest message is 85 ms old. So the
    // check still waits after 60 ms, and is decided after 90 ms.
    let connected = follower();
    assert_eq!(outcomes(&[(&master(), 0)]), "unchanged");
    assert_eq!(outcomes(&[(&connected, 60), (&connected, 90)]), "waits unchanged");
    assert_eq!(outcomes(&[(&StatusReport { master: None, ..follower() }, 90)]), "unchanged");
    assert_eq!(outcomes(&[(&alone(), 0), (&alone(), 60)]), "waits rejected-not-master");

    // In `behind`, the master has a newer version of cluster.yaml than this follower. In `later`,
    // the follower has committed that version too. The check must wait until the follower has
    // caught up.
    let mut behind = follower();
    let mut later = follower();
    behind.peers[0].position.as_mut().unwrap().version += 1;
    later.committed.version += 1;

    assert_eq!(outcomes(&[(&behind, 90), (&later, 95)]), "waits unchanged");
    assert_eq!(outcomes(&[(&behind, 90), (&behind, 60_000)]), "waits rejected-not-master");

    // This time the master's version also has a different text, so catching up raises the
    // follower's revision number. The check is about the revision that the follower had at first,
    // and must reject it as outdated.
    later.revision += 1;
    assert_eq!(outcomes(&[(&behind, 90), (&later, 95)]), "waits rejected-revision-moved");
}

#[test]
fn the_refusal_of_a_daemon_that_closes_the_connection_at_once_is_still_read() {
    let test_node = TestNode::new();
    let socket = test_node.path("socket");
    let listener = UnixListener::bind(&socket.path).unwrap();
    let mut client = Client::connect(&socket, WAIT).unwrap();

    let (mut stream, _) = listener.accept().unwrap();
    let refusal = ErrorReport { message: "not now".into(), retry: true, denied: false };
    control_frame::write(&mut stream, &Response::Error(refusal)).unwrap();
    drop(stream);

    let error = client.send(&Request::Status {}).unwrap_err();
    assert_matches!(&error, ClientError::Busy(message) if message == "not now", "{error}");
}

/// H73
#[test]
fn a_handover_without_a_reply_is_reported_as_unknown_and_not_as_failed() {
    let test_node = TestNode::new();
    let daemon = test_node.answer(vec![]);

    let ran = test_node.run("step-down --for 5s");
    assert_eq!(daemon.join().unwrap(), Request::StepDown { hold_off_ms: 5_000 });
    assert_eq!(ran.code, 75);
    assert!(ran.message.contains("outcome is unknown"), "{}", ran.message);
}

#[test]
fn events_are_printed_one_per_line_until_the_end_marker() {
    let test_node = TestNode::new();
    let event = Response::Event(Box::new(elected()));
    let daemon = test_node.answer(vec![event.clone(), event, Response::EndOfEvents]);

    let ran = test_node.run("events --json");
    assert_eq!(daemon.join().unwrap(), Request::Events { follow: false });

    let line = serde_json::to_string(&elected()).unwrap();
    assert_eq!((ran.code, ran.out), (0, format!("{line}\n{line}\n")));
}

/// Starts a mock daemon for `events --follow`. It answers the first request with two stored events,
/// and the second with the same two and one new event.
fn start_event_daemon(test_node: &TestNode) -> JoinHandle<()> {
    let listener = UnixListener::bind(test_node.path("socket").path).unwrap();
    let event = |seq| Response::Event(Box::new(EventReport { seq, ..elected() }));
    let answer = move || {
        let mut stream = listener.accept().unwrap().0;
        let stored = [event(4), event(5), Response::EndOfEvents];
        assert_eq!(serve_request(&mut stream, &stored), Request::Events { follow: false });
        let all = [event(4), event(5), event(6), Response::EndOfEvents];
        assert_eq!(serve_request(&mut stream, &all), Request::Events { follow: true });
    };

    std::thread::Builder::new().spawn(answer).unwrap()
}

/// Returns the sequence numbers of the events in the JSON output `out`.
fn sequence(out: &str) -> Vec<u64> {
    let seq = |line| serde_json::from_str::<EventReport>(line).unwrap().seq;
    out.lines().map(seq).collect()
}

#[test]
fn events_follow_prints_each_event_once_and_marks_where_new_events_begin() {
    let test_node = TestNode::new();
    let daemon = start_event_daemon(&test_node);
    let ran = test_node.run("events --follow");
    daemon.join().unwrap();
    assert_eq!((ran.code, ran.out.lines().count()), (0, 3));
    assert_snapshot("events/divider", &ran.message);

    let test_node = TestNode::new();
    let daemon = start_event_daemon(&test_node);
    let ran = test_node.run("events --follow --json");
    daemon.join().unwrap();
    assert_eq!(sequence(&ran.out), [4, 5, 6]);
}

#[test]
fn events_follow_with_new_omits_the_stored_events() {
    let test_node = TestNode::new();
    let daemon = start_event_daemon(&test_node);
    let ran = test_node.run("events --follow --new --json");
    daemon.join().unwrap();
    assert_eq!((ran.code, sequence(&ran.out), ran.message.as_str()), (0, vec![6], ""));
}

#[test]
fn events_follow_continues_after_a_daemon_restart_resets_the_sequence_numbers() {
    let test_node = TestNode::new();
    let listener = UnixListener::bind(test_node.path("socket").path).unwrap();
    // The field `time` serves only to tell the two runs of the daemon apart.
    let event = |seq, run: &str| {
        Response::Event(Box::new(EventReport { seq, time: run.to_owned(), ..elected() }))
    };

    let answer = move || {
        let first = "first";
        let second = "second";
        let stored = event(5, first);
        let next = event(6, first);

        let mut stream = listener.accept().unwrap().0;
        serve_request(&mut stream, &[stored.clone(), Response::EndOfEvents]);
        serve_request(&mut stream, &[stored, next]);
        drop(stream);

        // The daemon has restarted, and numbers its events from 1 again.
        let mut stream = listener.accept().unwrap().0;
        serve_request(&mut stream, &[event(1, second), Response::EndOfEvents]);
        serve_request(&mut stream, &[event(1, second), event(2, second), Response::EndOfEvents]);
    };
    let daemon = std::thread::Builder::new().spawn(answer).unwrap();

    let ran = test_node.run("events --follow --json");
    daemon.join().unwrap();

    assert_eq!((ran.code, sequence(&ran.out)), (0, vec![5, 6, 1, 2]));
    assert!(ran.message.ends_with("answers again\n"), "{}", ran.message);
}

#[test]
fn waiting_for_an_event_ends_when_the_output_pipe_is_closed() {
    let test_node = TestNode::new();
    let socket = test_node.path("socket");
    let _listener = UnixListener::bind(&socket.path).unwrap();
    let client = Client::connect(&socket, WAIT).unwrap();

    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    assert_eq!(client.await_answer(Some(writer.as_fd())).unwrap(), Awaited::ReaderLeft);
}

#[test]
fn show_prints_cluster_yaml_verbatim() {
    let report = DocumentReport {
        revoked: Vec::new(),
        schema: SCHEMA,
        position: PositionReport { term: 12, version: 9 },
        revision: 7,
        hash: "00".repeat(32),
        author: Some("root@alpha".into()),
        time: Some("2026-01-01T00:00:00.000Z".into()),
        body: "cluster: shop # mine\n".into(),
    };

    let command = "show";
    let (ran, sent) = TestNode::new().ask(command, Response::Document(report));
    assert_eq!(sent, Request::Show {});
    assert_eq!((ran.code, ran.out.as_str()), (0, "cluster: shop # mine\n"));
}

#[test]
fn config_check_names_the_file_and_what_is_wrong() {
    let test_node = TestNode::new();
    let check = "config check";
    // node.yaml does not exist yet, which gives exit code 66.
    assert_eq!(test_node.run(check).code, 66);

    test_node.write("node.yaml", "id: alpha\nlisten: 127.0.0.1:9901\n");
    let ran = test_node.run(check);
    assert_eq!(ran.code, 0, "{}", ran.message);
    assert!(ran.out.contains("node.yaml: valid\n  node alpha, listens on 127.0.0.1:9901\n"));
    assert!(ran.message.contains("cluster.yaml: does not exist"), "{}", ran.message);

    test_node.write("cluster.yaml", "cluster: shop\nclock: 3\n");
    let ran = test_node.run(check);
    assert_eq!(ran.code, 78);
    assert!(ran.message.contains("cluster.yaml:2:"), "{}", ran.message);
}

#[test]
fn config_check_recognizes_a_service_file() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for (text, code) in [("address: 192.0.2.1\nrun: {unit: nginx}\n", 0), ("address: none\n", 78)] {
        std::fs::write(&file, text).unwrap();
        let ran = TestNode::new().run(&format!("config check {}", file.path().display()));
        assert!(ran.code == code && !ran.message.contains("unknown key"), "{}", ran.message);
    }
}

#[test]
fn config_origin_shows_where_each_path_was_set() {
    let ran = TestNode::new().run("config origin");
    assert_eq!(ran.out.lines().count(), 3);
    assert!(ran.out.lines().all(|line| line.ends_with("  from the test")), "{}", ran.out);
}

/// H65
#[test]
fn config_check_rejects_special_files_and_oversized_files() {
    let test_node = TestNode::new();
    let check = |path: &Path| {
        let ran = test_node.run(&format!("config check {}", path.display()));
        (ran.code, ran.message)
    };

    let fifo = test_node.path("fifo").path;
    rustix::fs::mkfifoat(rustix::fs::CWD, &fifo, rustix::fs::Mode::RWXU).unwrap();
    for path in [&fifo, Path::new("/dev/zero"), Path::new("/")] {
        let (code, message) = check(path);
        assert_eq!(code, 66, "{message}");
        assert!(message.contains("regular file"), "{message}");
    }

    test_node.write("large.yaml", &" ".repeat((1 << 20) + 1));
    let (code, message) = check(&test_node.path("large.yaml").path);
    assert_eq!(code, 65, "{message}");
}

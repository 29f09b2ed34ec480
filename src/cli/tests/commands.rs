//! What commands request, print and exit with, against a simulated daemon.

use std::ffi::OsString;
use std::os::fd::AsFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::thread::JoinHandle;
use std::time::Duration;

use quorate_cli::client::{self, Awaited, Client, ClientError};
use quorate_cli::parse;
use quorate_cli::terminal::console::Console;
use quorate_cli::terminal::style::Style;
use quorate_config::settings::paths::{Paths, ResolvedPath};
use quorate_config::wire::control::{
    DocumentReport, ErrorReport, EventReport, HandoverReport, PositionReport, Request, Response,
    SCHEMA, StatusReport,
};
use quorate_config::wire::control_frame;
use quorate_config::wire::currency::CurrencyCheck;
use tempfile::TempDir;

use super::reports::{alone, elected, follower, master};
use test_common::generated::assert_snapshot;

/// What a command came to.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Ran {
    pub(super) code: u8,
    pub(super) out: String,
    pub(super) message: String,
}

/// A directory where a daemon may answer.
pub(super) struct World {
    pub(super) directory: TempDir,
}

impl World {
    pub(super) fn new() -> Self {
        Self { directory: TempDir::new().unwrap() }
    }

    fn place(&self, name: &str) -> ResolvedPath {
        ResolvedPath::local(self.directory.path().join(name), "the test")
    }

    pub(super) fn run(&self, line: &str) -> Ran {
        let call = parse::parse(line.split(' ').map(OsString::from)).expect(line);
        let paths = Paths {
            config: self.place("node.yaml"),
            state_dir: self.place("."),
            socket: self.place("socket"),
        };
        let [mut out, mut err] = [Vec::new(), Vec::new()];
        let mut console =
            Console { out: &mut out, err: &mut err, style: Style::PLAIN, outlet: None };
        let (code, message) = match (call.action)(&paths, &mut console) {
            Ok(code) => (code, String::from_utf8(err).unwrap()),
            Err(failure) => (failure.exit.code(), failure.message),
        };
        Ran { code, out: String::from_utf8(out).unwrap(), message }
    }

    /// Answers one conversation with `answers` and gives what was asked.
    pub(super) fn answer(&self, answers: Vec<Response>) -> JoinHandle<Request> {
        let listener = UnixListener::bind(self.directory.path().join("socket")).unwrap();
        std::thread::Builder::new()
            .spawn(move || converse(&mut listener.accept().unwrap().0, &answers))
            .unwrap()
    }

    fn ask(&self, command: &str, answer: Response) -> (Ran, Request) {
        let daemon = self.answer(vec![answer]);
        let ran = self.run(command);
        (ran, daemon.join().unwrap())
    }

    fn ask_status(command: &str, report: StatusReport) -> Ran {
        let (ran, asked) = Self::new().ask(command, Response::Status(Box::new(report)));
        assert_eq!(asked, Request::Status {});
        ran
    }

    pub(super) fn write(&self, name: &str, text: &str) {
        std::fs::write(self.directory.path().join(name), text).unwrap();
    }
}

fn converse(stream: &mut UnixStream, answers: &[Response]) -> Request {
    let asked = control_frame::read(stream).unwrap();
    for answer in answers {
        control_frame::write(stream, answer).unwrap();
    }
    asked
}

const WAIT: Duration = Duration::from_millis(30);

/// The exit code of `is-master` with a daemon of 0.10, which has the status `report`.
fn is_master_by_status(report: StatusReport) -> u8 {
    let world = World::new();
    let listener = UnixListener::bind(world.directory.path().join("socket")).unwrap();
    let message = "invalid frame: unknown variant `acting`".into();
    let refusal = Response::Error(ErrorReport { message, retry: false, denied: false });
    let answer = move |answer| converse(&mut listener.accept().unwrap().0, &[answer]);
    let answers = [refusal, Response::Status(Box::new(report))];
    let daemon = std::thread::Builder::new().spawn(move || answers.map(answer)).unwrap();
    let code = world.run("is-master").code;
    assert_eq!(daemon.join().unwrap(), [Request::Acting {}, Request::Status {}]);
    code
}

#[test]
fn is_master_says_yes_only_while_the_lease_runs() {
    for (left_ms, code) in [(Some(3_000), 0), (Some(0), 1), (None, 1)] {
        let (ran, asked) = World::new().ask("is-master", Response::Acting { left_ms });
        assert_eq!((ran.code, asked), (code, Request::Acting {}));
    }
    let code = is_master_by_status;
    assert_eq!(code(master()), 0);
    assert_eq!(code(follower()), 1);
    assert_eq!(code(StatusReport { acting_left_ms: Some(0), ..master() }), 1);
    assert_eq!(code(StatusReport { acting_left_ms: None, ..master() }), 1);
    assert_eq!(code(StatusReport { role: "stopping".into(), ..master() }), 1);
    assert_eq!(code(StatusReport { role: "winner".into(), ..master() }), 1);
}

/// H71
#[test]
fn is_master_cannot_know_from_another_schema_or_a_refusal() {
    assert_eq!(is_master_by_status(StatusReport { schema: 2, ..master() }), 75);
    let refusal = ErrorReport { message: "too many clients".into(), retry: true, denied: false };
    let (ran, _) = World::new().ask("is-master", Response::Error(refusal));
    assert_eq!((ran.code, ran.message.as_str()), (75, "too many clients"));
    let daemon = World::new();
    let closed = daemon.answer(vec![]);
    assert_eq!(daemon.run("is-master").code, 75);
    closed.join().unwrap();
}

/// H71
#[test]
fn without_a_daemon_every_question_says_where_it_looked() {
    let world = World::new();
    let path = world.place("socket").path;
    let commands = ["is-master", "has-quorum", "transfer", "show"];
    for command in commands {
        let ran = world.run(command);
        assert_eq!(ran.code, 69);
        assert!(ran.message.contains(&format!("{} (from the test)", path.display())));
    }
    drop(UnixListener::bind(path).unwrap());
    assert_eq!(world.run("is-master").code, 69);
}

/// H71
#[test]
fn a_daemon_that_says_nothing_is_not_waited_for_longer_than_the_limit() {
    let world = World::new();
    let door = world.place("socket");
    let _listener = UnixListener::bind(&door.path).unwrap();
    let trouble = client::status(&door, WAIT).unwrap_err();
    assert!(matches!(trouble, ClientError::TimedOut(_)), "{trouble}");
}

#[test]
fn a_command_line_becomes_its_request() {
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
        let (ran, asked) = World::new().ask(line, Response::NotMaster);
        assert_eq!((ran.code, asked), (75, request), "{line}");
        assert!(ran.message.contains("unexpected reply"), "{line}: {}", ran.message);
    }
}

#[test]
fn has_quorum_answers_by_its_exit_code() {
    assert_eq!(World::ask_status("has-quorum", follower()).code, 0);
    assert_eq!(World::ask_status("has-quorum", alone()).code, 1);
}

#[test]
fn master_prints_who_and_where() {
    let ran = World::ask_status("master", follower());
    assert_eq!((ran.code, ran.out.as_str()), (0, "alpha\n"));
    let ran = World::ask_status("master --address", follower());
    assert_eq!((ran.code, ran.out.as_str()), (0, "10.0.0.1:9901\n"));
    let ran = World::ask_status("master", alone());
    assert_eq!((ran.code, ran.out.as_str()), (75, ""));
    assert_snapshot("messages/no_master", &(ran.message + "\n"));
}

#[test]
fn status_as_json_is_the_report_on_one_line() {
    let ran = World::ask_status("status --json", follower());
    let read: StatusReport = serde_json::from_str(&ran.out).unwrap();
    assert_eq!((ran.code, read), (0, follower()));
    assert_eq!(ran.out.matches('\n').count(), 1);
}

#[test]
fn wait_ends_at_once_when_it_is_so_already() {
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
        let ran = World::ask_status(&format!("wait --for {goal}"), follower());
        assert_eq!(ran.code, 0);
    }
}

#[test]
fn wait_counts_a_missing_daemon_as_not_yet() {
    let ran = World::new().run("wait --for master --timeout 30ms");
    assert_eq!(ran.code, 124);
    assert!(ran.message.starts_with("timed out: cannot connect"), "{}", ran.message);
}

#[test]
fn wait_says_what_it_saw_last_when_it_gives_up() {
    let ran = World::ask_status("wait --for master --timeout 0s", alone());
    let expected = "timed out: the role of bravo is candidate; there is no master; 1 voter connected, 2 \
                needed; revision 7; peers: none";
    assert_eq!((ran.code, ran.message.as_str()), (124, expected));
}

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
fn handovers_exit_with_their_outcome() {
    for (outcome, reason, code) in [
        ("handed-over", None, 0),
        ("stepped-down", None, 0),
        ("unchanged", Some("handover-already-master"), 0),
        ("refused", Some("handover-behind"), 1),
        ("refused", Some("handover-data-behind"), 107),
        ("unknown", None, 75),
    ] {
        let to = "transfer charlie";
        let (ran, asked) = World::new().ask(to, Response::Handover(handover(outcome, reason)));
        assert_eq!(asked, Request::Transfer { to: Some("charlie".into()) });
        assert_eq!(ran.code, code, "{outcome}");
        assert_eq!(if code == 0 { ran.out } else { ran.message + "\n" }, "words\n");
    }
}

#[test]
fn a_transfer_that_another_node_won_is_a_no() {
    let report = |master: &str| HandoverReport {
        master: Some(master.into()),
        message: format!("{master} is master in term 13"),
        ..handover("handed-over", None)
    };
    let ask = |command: &str, master: &str| {
        let (ran, _) = World::new().ask(command, Response::Handover(report(master)));
        (ran.code, ran.out + &ran.message)
    };
    let to_bravo = "transfer bravo";
    // This daemon answers one request only.
    let (code, said) = ask(to_bravo, "bravo");
    assert!(code == 0 && said.starts_with("bravo is master in term 13\nthe services are unknown"));
    let lost = "bravo could not take over; charlie did";
    assert_eq!(ask(to_bravo, "charlie"), (1, lost.into()));
    assert_eq!(ask("transfer", "charlie").0, 0);
    // A program is told both: what it wanted did not happen, and what did.
    let to_bravo = "transfer bravo --json";
    let (code, said) = ask(to_bravo, "charlie");
    let json = said.strip_suffix(lost).expect("the words come too");
    assert_eq!((code, serde_json::from_str(json).ok()), (1, Some(report("charlie"))));
}

#[test]
fn a_refusal_for_want_of_room_may_be_tried_again_and_another_may_not() {
    for (retry, code) in [(true, 75), (false, 1)] {
        let refusal = ErrorReport { message: "not now".into(), retry, denied: false };
        let (ran, _) = World::new().ask("transfer", Response::Error(refusal));
        assert_eq!((ran.code, ran.message.as_str()), (code, "not now"));
    }
}

#[test]
fn a_request_that_an_older_daemon_does_not_know_is_explained() {
    for frame in [r#"{"ask":"novelty"}"#, r#"{"ask":"status","novelty":1}"#] {
        let mut bytes = u32::try_from(frame.len()).unwrap().to_be_bytes().to_vec();
        bytes.extend(frame.as_bytes());
        let message = control_frame::read::<Request>(&mut &bytes[..]).unwrap_err().to_string();
        let refusal = Response::Error(ErrorReport { message, retry: false, denied: false });
        for line in ["job list", "job show nightly"] {
            let (ran, _) = World::new().ask(line, refusal.clone());
            assert!(ran.message.contains("older release"), "{ran:?}");
        }
    }
}

#[test]
fn a_document_is_current_only_after_new_word_from_the_master_or_a_majority() {
    let outcomes = |steps: &[(&StatusReport, u64)]| {
        let mut check = CurrencyCheck::new(follower().revision, Duration::from_millis(50));
        let outcome = |(status, waited_ms): &(&StatusReport, u64)| {
            let report = check.outcome(status, Duration::from_millis(*waited_ms));
            report.map_or("waits".to_owned(), |it| {
                it.reason.map_or(it.outcome.to_string(), |code| code.to_string())
            })
        };
        steps.iter().map(outcome).collect::<Vec<_>>().join(" ")
    };
    // Its peers were heard 85 ms ago.
    let near = follower();
    assert_eq!(outcomes(&[(&master(), 0)]), "unchanged");
    assert_eq!(outcomes(&[(&near, 60), (&near, 90)]), "waits unchanged");
    assert_eq!(outcomes(&[(&StatusReport { master: None, ..follower() }, 90)]), "unchanged");
    assert_eq!(outcomes(&[(&alone(), 0), (&alone(), 60)]), "waits rejected-not-master");
    let mut behind = follower();
    let mut later = follower();
    behind.peers[0].position.as_mut().unwrap().version += 1;
    later.committed.version += 1;
    assert_eq!(outcomes(&[(&behind, 90), (&later, 95)]), "waits unchanged");
    assert_eq!(outcomes(&[(&behind, 90), (&behind, 60_000)]), "waits rejected-not-master");
    later.revision += 1;
    assert_eq!(outcomes(&[(&behind, 90), (&later, 95)]), "waits rejected-revision-moved");
}

#[test]
fn a_daemon_that_hangs_up_at_once_is_still_heard() {
    let world = World::new();
    let door = world.place("socket");
    let listener = UnixListener::bind(&door.path).unwrap();
    let mut client = Client::connect(&door, WAIT).unwrap();
    let (mut stream, _) = listener.accept().unwrap();
    let refusal = ErrorReport { message: "not now".into(), retry: true, denied: false };
    control_frame::write(&mut stream, &Response::Error(refusal)).unwrap();
    drop(stream);
    let trouble = client.send(&Request::Status {}).unwrap_err();
    assert!(matches!(&trouble, ClientError::Busy(words) if words == "not now"), "{trouble}");
}

/// H73
#[test]
fn a_handover_whose_answer_is_lost_is_unknown_and_never_failed() {
    let world = World::new();
    let daemon = world.answer(vec![]);
    let ran = world.run("step-down --for 5s");
    assert_eq!(daemon.join().unwrap(), Request::StepDown { hold_off_ms: 5_000 });
    assert_eq!(ran.code, 75);
    assert!(ran.message.contains("outcome is unknown"), "{}", ran.message);
}

#[test]
fn events_are_printed_one_to_a_line_until_their_end() {
    let world = World::new();
    let event = Response::Event(Box::new(elected()));
    let daemon = world.answer(vec![event.clone(), event, Response::EndOfEvents]);
    let ran = world.run("events --json");
    assert_eq!(daemon.join().unwrap(), Request::Events { follow: false });
    let line = serde_json::to_string(&elected()).unwrap();
    assert_eq!((ran.code, ran.out), (0, format!("{line}\n{line}\n")));
}

/// Answers `events --follow`: two kept events, then those and a third.
fn follow(world: &World) -> JoinHandle<()> {
    let listener = UnixListener::bind(world.place("socket").path).unwrap();
    let event = |seq| Response::Event(Box::new(EventReport { seq, ..elected() }));
    let answer = move || {
        let mut stream = listener.accept().unwrap().0;
        let kept = [event(4), event(5), Response::EndOfEvents];
        assert_eq!(converse(&mut stream, &kept), Request::Events { follow: false });
        let all = [event(4), event(5), event(6), Response::EndOfEvents];
        assert_eq!(converse(&mut stream, &all), Request::Events { follow: true });
    };
    std::thread::Builder::new().spawn(answer).unwrap()
}

fn sequence(out: &str) -> Vec<u64> {
    let seq = |line| serde_json::from_str::<EventReport>(line).unwrap().seq;
    out.lines().map(seq).collect()
}

#[test]
fn followed_events_come_once_each_with_a_mark_where_new_ones_begin() {
    let world = World::new();
    let daemon = follow(&world);
    let ran = world.run("events --follow");
    daemon.join().unwrap();
    assert_eq!((ran.code, ran.out.lines().count()), (0, 3));
    assert_snapshot("events/divider", &ran.message);
    let world = World::new();
    let daemon = follow(&world);
    let ran = world.run("events --follow --json");
    daemon.join().unwrap();
    assert_eq!(sequence(&ran.out), [4, 5, 6]);
}

#[test]
fn events_from_now_on_leave_out_the_kept_ones() {
    let world = World::new();
    let daemon = follow(&world);
    let ran = world.run("events --follow --new --json");
    daemon.join().unwrap();
    assert_eq!((ran.code, sequence(&ran.out), ran.message.as_str()), (0, vec![6], ""));
}

#[test]
fn following_events_goes_on_with_the_next_daemon_which_counts_from_one() {
    let world = World::new();
    let listener = UnixListener::bind(world.place("socket").path).unwrap();
    let event = |seq, run: &str| {
        Response::Event(Box::new(EventReport { seq, time: run.to_owned(), ..elected() }))
    };
    let answer = move || {
        let [first, second] = ["first", "second"];
        let kept = event(5, first);
        let next = event(6, first);
        let mut stream = listener.accept().unwrap().0;
        converse(&mut stream, &[kept.clone(), Response::EndOfEvents]);
        converse(&mut stream, &[kept, next]);
        drop(stream);
        let mut stream = listener.accept().unwrap().0;
        converse(&mut stream, &[event(1, second), Response::EndOfEvents]);
        converse(&mut stream, &[event(1, second), event(2, second), Response::EndOfEvents]);
    };
    let daemon = std::thread::Builder::new().spawn(answer).unwrap();
    let ran = world.run("events --follow --json");
    daemon.join().unwrap();
    assert_eq!((ran.code, sequence(&ran.out)), (0, vec![5, 6, 1, 2]));
    assert!(ran.message.ends_with("answers again\n"), "{}", ran.message);
}

#[test]
fn waiting_for_an_event_ends_when_the_reader_leaves() {
    let world = World::new();
    let door = world.place("socket");
    let _listener = UnixListener::bind(&door.path).unwrap();
    let client = Client::connect(&door, WAIT).unwrap();
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    assert_eq!(client.await_answer(Some(writer.as_fd())).unwrap(), Awaited::ReaderLeft);
}

#[test]
fn show_prints_the_bytes_people_wrote() {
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
    let (ran, asked) = World::new().ask(command, Response::Document(report));
    assert_eq!(asked, Request::Show {});
    assert_eq!((ran.code, ran.out.as_str()), (0, "cluster: shop # mine\n"));
}

#[test]
fn config_check_names_the_file_and_what_is_wrong() {
    let world = World::new();
    let check = "config check";
    assert_eq!(world.run(check).code, 66);
    world.write("node.yaml", "id: alpha\nlisten: 127.0.0.1:9901\n");
    let ran = world.run(check);
    assert_eq!(ran.code, 0, "{}", ran.message);
    assert!(ran.out.contains("node.yaml: valid\n  node alpha, listens on 127.0.0.1:9901\n"));
    assert!(ran.message.contains("cluster.yaml: does not exist"), "{}", ran.message);
    world.write("cluster.yaml", "cluster: shop\nclock: 3\n");
    let ran = world.run(check);
    assert_eq!(ran.code, 78);
    assert!(ran.message.contains("cluster.yaml:2:"), "{}", ran.message);
}

#[test]
fn config_check_reads_a_service_file_as_one() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for (text, code) in [("address: 192.0.2.1\nrun: {unit: nginx}\n", 0), ("address: none\n", 78)] {
        std::fs::write(&file, text).unwrap();
        let ran = World::new().run(&format!("config check {}", file.path().display()));
        assert!(ran.code == code && !ran.message.contains("unknown key"), "{}", ran.message);
    }
}

#[test]
fn config_origin_says_who_named_each_place() {
    let ran = World::new().run("config origin");
    assert_eq!(ran.out.lines().count(), 3);
    assert!(ran.out.lines().all(|line| line.ends_with("  from the test")), "{}", ran.out);
}

/// H65
#[test]
fn config_check_reads_plain_files_of_a_decent_size_only() {
    let world = World::new();
    let check = |path: &Path| {
        let ran = world.run(&format!("config check {}", path.display()));
        (ran.code, ran.message)
    };
    let fifo = world.place("fifo").path;
    rustix::fs::mkfifoat(rustix::fs::CWD, &fifo, rustix::fs::Mode::RWXU).unwrap();
    for path in [&fifo, Path::new("/dev/zero"), Path::new("/")] {
        let (code, message) = check(path);
        assert_eq!(code, 66, "{message}");
        assert!(message.contains("regular file"), "{message}");
    }
    world.write("large.yaml", &" ".repeat((1 << 20) + 1));
    let (code, message) = check(&world.place("large.yaml").path);
    assert_eq!(code, 65, "{message}");
}

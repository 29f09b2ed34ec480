//! Tests of the event history on disk: which events are kept, how large the files get, and what
//! remains after a crash or corruption.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::sync::Arc;

use quorate_node::events::history::{self, History};
use quorate_node::events::{EventRing, Stamp};
use quorate_protocol::effects::{ChangeReason, Event, StopReason};
use quorate_protocol::types::Term;
use quorate_storage::daemon_event::DaemonEvent;
use quorate_wire::codes::Code;
use quorate_wire::control::EventReport;
use quorate_wire::history::{EventLog, FILE, FILE_BYTES_MAX, OLDER_FILE};
use test_common::any::Any;

use super::acting_log::MemoryFile;
use crate::tests::core::driver::PATIENCE;
use crate::tests::fixtures::{TestDir, node};

/// Runs `work` on an event ring that writes its history to `directory`. Returns all events that
/// `work` pushed, once the history has been written.
fn with_history(directory: &Path, work: impl FnOnce(&mut EventRing)) -> Vec<Arc<EventReport>> {
    let handle = fs::File::open(directory).unwrap().into();
    let (history, writer) = history::of(&node("alpha"), handle);
    let mut ring = EventRing::default();
    ring.set_history(history);

    work(&mut ring);
    let events = ring.kept();
    drop(ring);
    writer.run();
    events
}

/// Pushes an event that reports `to` as the master of `term`.
fn push_master_change(ring: &mut EventRing, term: u64, to: Option<&str>) {
    let from = None;
    let to = to.map(node);
    let reason = ChangeReason::Announced;
    let event =
        Event::MasterChanged { from, to, term: Term(term), reason, silent_for: None, end: None };
    let stamp = Stamp { time: "2027-01-15T08:00:00.000Z".to_owned(), uptime_ms: term };
    ring.push_event(&event, None, &node("alpha"), Term(term), stamp);
}

/// Returns the sequence numbers of the events in `event_log`.
fn sequence_numbers(event_log: &EventLog) -> Vec<u64> {
    event_log.events.iter().map(|event| event.seq).collect()
}

/// Returns a test directory with an empty state directory in it.
fn dir_with_state() -> TestDir {
    let test_dir = TestDir::new();
    fs::create_dir(test_dir.state_path()).unwrap();
    test_dir
}

#[test]
fn the_history_contains_the_streamed_events_and_survives_a_restart() {
    let test_dir = dir_with_state();
    let path = test_dir.state_path();

    let first_run = with_history(&path, |ring| push_master_change(ring, 7, Some("bravo")));
    let second_run = with_history(&path, |ring| push_master_change(ring, 8, None));

    let event_log = EventLog::read(&path).unwrap();
    let expected: Vec<_> =
        first_run.iter().chain(&second_run).map(|event| (**event).clone()).collect();
    assert_eq!((event_log.events, event_log.unreadable), (expected, 0));

    // The file's mode is 0640 or stricter. The mask 0o7137 has all the bits that 0640 lacks.
    let mode = fs::metadata(path.join(FILE)).unwrap().permissions().mode();
    assert_eq!(mode & 0o7137, 0, "{mode:o}");
}

#[test]
fn frequent_events_are_not_stored_but_a_demotion_and_a_daemon_start_are() {
    let test_dir = dir_with_state();
    let path = test_dir.state_path();

    with_history(&path, |ring| {
        let mut push =
            |event| ring.push_event(&event, None, &node("alpha"), Term(7), Stamp::default());
        push(Event::Standing { term: Term(7) });
        push(Event::PeerChanged { peer: node("bravo"), is_heard: false });
        push(Event::HearingChanged { peer: node("bravo"), hears_us: false });
        push(Event::Demoted { term: Term(7), reason: StopReason::LeaseRanOut });
        let message = "it runs".to_owned();
        let daemon_event = DaemonEvent::new(Code::DaemonStarted, message);
        ring.push_daemon_event(daemon_event, &node("alpha"), Term(7), Stamp::default());
    });

    let event_log = EventLog::read(&path).unwrap();
    let codes: Vec<_> = event_log.events.iter().map(|event| event.code.as_str()).collect();
    assert_eq!(codes, ["demoted", "daemon-started"]);
}

#[test]
fn a_multi_line_message_is_stored_as_a_single_line() {
    let test_dir = dir_with_state();
    let path = test_dir.state_path();

    with_history(&path, |ring| {
        let message = "cluster.yaml:5:13: wrong\n  mend it".to_owned();
        let code = Code::HandEditInvalid;
        let daemon_event = DaemonEvent::new(code, message);
        ring.push_daemon_event(daemon_event, &node("alpha"), Term(7), Stamp::default());
    });

    let event_log = EventLog::read(&path).unwrap();
    let messages: Vec<_> = event_log.events.iter().map(|event| event.message.as_str()).collect();
    assert_eq!((messages, event_log.unreadable), (vec!["cluster.yaml:5:13: wrong   mend it"], 0));
}

#[test]
fn the_history_is_limited_to_two_files_and_keeps_the_newest_events() {
    let test_dir = dir_with_state();
    let path = test_dir.state_path();

    // Write in rounds, because the writer's queue holds only a limited number of lines.
    for _ in 0..6 {
        with_history(&path, |ring| {
            for term in 1..=900 {
                push_master_change(ring, term, Some("bravo"));
            }
        });
        for file in [FILE, OLDER_FILE] {
            let size = fs::metadata(path.join(file)).map_or(0, |found| found.len());
            assert!(size <= FILE_BYTES_MAX, "{file} has {size} bytes");
        }
    }

    let event_log = EventLog::read(&path).unwrap();
    assert_eq!(event_log.unreadable, 0);
    let newest = sequence_numbers(&event_log).split_off(event_log.events.len() - 900);
    assert_eq!(newest, (1..=900).collect::<Vec<_>>());
    assert!(fs::metadata(path.join(OLDER_FILE)).unwrap().len() > FILE_BYTES_MAX / 2);
}

#[test]
fn other_events_do_not_push_the_changes_of_master_out_of_the_history() {
    let test_dir = dir_with_state();
    let path = test_dir.state_path();

    // Each round writes more than both files can hold.
    for term in 1..=3 {
        with_history(&path, |ring| push_master_change(ring, term, Some("bravo")));
        for _ in 0..6 {
            with_history(&path, |ring| {
                for _ in 0..100 {
                    let event = DaemonEvent::new(Code::HandEditInvalid, "x".repeat(900));
                    ring.push_daemon_event(event, &node("alpha"), Term(term), Stamp::default());
                }
            });
        }
    }

    let event_log = EventLog::read(&path).unwrap();
    let changes = event_log.events.iter().filter_map(|event| event.change.as_ref());
    assert_eq!(changes.map(|change| change.term).collect::<Vec<_>>(), [1, 2, 3]);
    assert!(event_log.events.is_sorted_by_key(|event| event.term));
    assert!((100..600).contains(&event_log.events.len()), "{}", event_log.events.len());

    // The three changes take no more room than they need.
    let unused = FILE_BYTES_MAX - fs::metadata(path.join(OLDER_FILE)).unwrap().len();
    assert!(unused < 2000, "{unused} bytes are unused");
}

#[test]
fn a_truncated_history_keeps_its_complete_lines_and_can_be_appended_to() {
    let test_dir = dir_with_state();
    let path = test_dir.state_path();
    with_history(&path, |ring| {
        for term in 1..=3 {
            push_master_change(ring, term, Some("bravo"));
        }
    });
    let whole = fs::read(path.join(FILE)).unwrap();
    let newlines: Vec<usize> = (0..whole.len()).filter(|at| whole[*at] == b'\n').collect();

    for cut in 0..=whole.len() {
        // Truncate the file after `cut` bytes. Every complete line must still be read, even if it
        // has lost its final newline. A partial last line must be skipped without counting as
        // damaged, because a running daemon could still be writing it.
        fs::write(path.join(FILE), &whole[..cut]).unwrap();
        let complete_lines = newlines.iter().filter(|newline| **newline <= cut).count() as u64;
        let survivors: Vec<u64> = (1..=complete_lines).collect();
        let event_log = EventLog::read(&path).unwrap();
        assert_eq!(
            (sequence_numbers(&event_log), event_log.unreadable),
            (survivors.clone(), 0),
            "{cut}"
        );

        // After a restart, the daemon appends one event. Its sequence numbers begin at 1 again.
        with_history(&path, |ring| push_master_change(ring, 9, None));
        let event_log = EventLog::read(&path).unwrap();
        assert_eq!(sequence_numbers(&event_log), [survivors, vec![1]].concat(), "{cut}");

        // If the truncation has cut a line in two, the new event follows the partial line. The
        // reader tolerates a partial line only at the very end of the file, so it counts this one
        // as damaged.
        let is_at_line_start = cut == 0 || newlines.contains(&(cut - 1));
        let is_at_line_end = newlines.contains(&cut);
        let is_torn = !is_at_line_start && !is_at_line_end;
        assert_eq!(event_log.unreadable, u64::from(is_torn), "{cut}");
    }
}

#[test]
fn corruption_in_the_history_loses_only_the_damaged_lines() {
    let test_dir = dir_with_state();
    let path = test_dir.state_path();
    with_history(&path, |ring| {
        for term in 1..=20 {
            push_master_change(ring, term, Some("bravo"));
        }
    });
    let whole = fs::read(path.join(FILE)).unwrap();

    let mut any = Any::from_seed(16);
    for _ in 0..200 {
        let mut bytes = whole.clone();
        let at = usize::try_from(any.pick(bytes.len() as u64)).unwrap();
        let length = usize::try_from(any.pick(40)).unwrap().min(bytes.len() - at);
        // Zero a range of bytes, as a file system may do after a power cut.
        bytes[at..at + length].fill(0);

        // The zeros damage one line. If they cover a newline, they merge two lines into a single
        // damaged one, and two events are lost.
        let mut event_log = EventLog::default();
        event_log.add(&bytes);
        let lost = 20 - event_log.events.len();
        assert!(
            lost <= 2 && event_log.unreadable <= 1,
            "{lost} lost, {} damaged",
            event_log.unreadable
        );
    }

    // A line that is not an event of the current schema does not affect the lines after it.
    for invalid_line in [&b"\xff\xfe\n"[..], b"{}\n", b"[1]\n", b"null\n", b"{\"schema\":2}\n"] {
        let mut event_log = EventLog::default();
        event_log.add(&[invalid_line, &whole].concat());
        assert_eq!((event_log.events.len(), event_log.unreadable), (20, 1));
    }
}

#[test]
fn a_history_line_with_control_characters_counts_as_damaged() {
    let test_dir = dir_with_state();
    let path = test_dir.state_path();
    with_history(&path, |ring| push_master_change(ring, 1, Some("bravo")));
    let line = fs::read_to_string(path.join(FILE)).unwrap();

    let mut event_log = EventLog::default();
    event_log.add(line.replace("is now", "\\u001b[2Jis now").as_bytes());
    event_log.add(line.replace("\"to\":\"bravo\"", "\"to\":\"\\r\"").as_bytes());
    assert_eq!((event_log.events.len(), event_log.unreadable), (0, 2));
}

#[test]
fn a_history_path_that_is_not_a_regular_file_is_neither_read_nor_written() {
    let test_dir = dir_with_state();
    let path = test_dir.state_path();

    // A symlink is not followed.
    let link_target = test_dir.path("treasure");
    fs::write(&link_target, "gold\n").unwrap();
    symlink(&link_target, path.join(FILE)).unwrap();
    with_history(&path, |ring| push_master_change(ring, 1, Some("bravo")));
    assert_eq!(fs::read_to_string(&link_target).unwrap(), "gold\n");
    assert!(EventLog::read(&path).is_err());

    // A directory is rejected too.
    fs::remove_file(path.join(FILE)).unwrap();
    fs::create_dir(path.join(FILE)).unwrap();
    with_history(&path, |ring| push_master_change(ring, 2, Some("bravo")));
    assert!(EventLog::read(&path).is_err());

    // Once the directory that blocked the file's path is removed, the history is written again.
    fs::remove_dir(path.join(FILE)).unwrap();
    assert!(EventLog::read(&path).is_err(), "no history file exists yet");
    with_history(&path, |ring| push_master_change(ring, 3, Some("bravo")));
    assert_eq!(EventLog::read(&path).unwrap().events.len(), 1);
}

#[test]
fn events_lost_to_a_full_disk_are_counted_once_there_is_space_again() {
    let memory_file = MemoryFile::with_room(0);
    let (history, writer) = history::into(memory_file.clone(), &node("alpha"));
    std::thread::Builder::new().spawn(move || writer.run()).unwrap();
    let write_event = |history: &History, term| {
        let mut ring = EventRing::default();
        ring.set_history(history.clone());
        push_master_change(&mut ring, term, Some("bravo"));
        history.line_writer().flush(PATIENCE);
    };

    write_event(&history, 1);
    write_event(&history, 2);
    memory_file.give_room();
    write_event(&history, 3);
    // Flush once more. After the event of term 3 has been written, the history appends a further
    // line that says how many events were lost. The flush in `write_event` did not wait for that
    // line.
    history.line_writer().flush(PATIENCE);

    let mut event_log = EventLog::default();
    event_log.add(memory_file.lines().join("\n").as_bytes());
    let lost: u64 = event_log.events.iter().map(|event| event.lost).sum();
    let kept = event_log.events.iter().filter(|event| event.code == "master-changed").count();
    assert_eq!((lost, kept), (2, 1), "{event_log:?}");
}

#[test]
fn a_history_file_that_is_deleted_while_in_use_is_created_again() {
    let test_dir = dir_with_state();
    let path = test_dir.state_path();
    let handle = fs::File::open(&path).unwrap().into();
    let (history, writer) = history::of(&node("alpha"), handle);
    std::thread::Builder::new().spawn(move || writer.run()).unwrap();
    let mut ring = EventRing::default();
    ring.set_history(history.clone());

    push_master_change(&mut ring, 1, Some("bravo"));
    history.line_writer().flush(PATIENCE);

    fs::remove_file(path.join(FILE)).unwrap();
    push_master_change(&mut ring, 2, None);
    history.line_writer().flush(PATIENCE);
    assert_eq!(sequence_numbers(&EventLog::read(&path).unwrap()), [2]);
}

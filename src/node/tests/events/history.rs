//! The history on disk: what is kept, how large it gets, and what is left after a crash or damage.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::sync::Arc;

use quorate_config::wire::codes::Code;
use quorate_config::wire::control::EventReport;
use quorate_config::wire::history::{EventLog, FILE, FILE_BYTES_MAX, OLDER_FILE};
use quorate_node::events::history::{self, History};
use quorate_node::events::{DaemonEvent, EventRing, Stamp};
use quorate_protocol::effects::{ChangeReason, Event, StopReason};
use quorate_protocol::types::Term;

use super::acting_log::Paper;
use crate::tests::core::driver::PATIENCE;
use crate::tests::fixtures::{TestDir, node};
use test_common::any::Any;

/// Everything that `ring` is told while `work` runs, with a history in that directory.
fn kept_while(directory: &Path, work: impl FnOnce(&mut EventRing)) -> Vec<Arc<EventReport>> {
    let handle = fs::File::open(directory).unwrap().into();
    let (history, writer) = history::of(&node("alpha"), handle);
    let mut ring = EventRing::default();
    ring.keep_in(history);
    work(&mut ring);
    let told = ring.kept();
    drop(ring);
    writer.run();
    told
}

fn changed(ring: &mut EventRing, term: u64, to: Option<&str>) {
    let [from, to] = [None, to.map(node)];
    let reason = ChangeReason::Announced;
    let event = Event::MasterChanged { from, to, term: Term(term), reason, silent_for: None };
    let stamp = Stamp { time: "2027-01-15T08:00:00.000Z".to_owned(), uptime_ms: term };
    ring.push_event(&event, &node("alpha"), Term(term), stamp);
}

fn seqs(event_log: &EventLog) -> Vec<u64> {
    event_log.events.iter().map(|event| event.seq).collect()
}

fn place() -> TestDir {
    let test_dir = TestDir::new();
    fs::create_dir(test_dir.state_path()).unwrap();
    test_dir
}

#[test]
fn the_history_holds_the_very_events_of_the_stream_and_outlives_the_daemon() {
    let test_dir = place();
    let path = test_dir.state_path();
    let told = kept_while(&path, |ring| changed(ring, 7, Some("bravo")));
    let again = kept_while(&path, |ring| changed(ring, 8, None));
    let event_log = EventLog::read(&path).unwrap();
    let expected: Vec<_> = told.iter().chain(&again).map(|event| (**event).clone()).collect();
    assert_eq!((event_log.events, event_log.unreadable), (expected, 0));
    let mode = fs::metadata(path.join(FILE)).unwrap().permissions().mode();
    assert_eq!(mode & 0o7137, 0, "{mode:o}");
}

#[test]
fn what_happens_all_the_time_is_not_kept_and_what_ends_a_mastership_is() {
    let test_dir = place();
    let path = test_dir.state_path();
    kept_while(&path, |ring| {
        let mut tell = |event| ring.push_event(&event, &node("alpha"), Term(7), Stamp::default());
        tell(Event::Standing { term: Term(7) });
        tell(Event::PeerChanged { peer: node("bravo"), is_heard: false });
        tell(Event::HearingChanged { peer: node("bravo"), hears_us: false });
        tell(Event::Demoted { term: Term(7), reason: StopReason::LeaseRanOut });
        let message = "it runs".to_owned();
        let daemon_event = DaemonEvent::new(Code::DaemonStarted, message);
        ring.push_daemon_event(daemon_event, &node("alpha"), Term(7), Stamp::default());
    });
    let event_log = EventLog::read(&path).unwrap();
    let codes: Vec<_> = event_log.events.iter().map(|event| event.code.as_str()).collect();
    assert_eq!(codes, ["demoted", "daemon-started"]);
}

#[test]
fn a_message_of_several_lines_is_kept_and_read_back_on_one() {
    let test_dir = place();
    let path = test_dir.state_path();
    kept_while(&path, |ring| {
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
fn the_history_never_outgrows_its_two_files_and_keeps_the_newest() {
    let test_dir = place();
    let path = test_dir.state_path();
    // A ring hands in as many lines at once as the writer's queue takes.
    for _ in 0..6 {
        kept_while(&path, |ring| {
            for term in 1..=900 {
                changed(ring, term, Some("bravo"));
            }
        });
        for file in [FILE, OLDER_FILE] {
            let size = fs::metadata(path.join(file)).map_or(0, |found| found.len());
            assert!(size <= FILE_BYTES_MAX, "{file} has {size} bytes");
        }
    }
    let event_log = EventLog::read(&path).unwrap();
    assert_eq!(event_log.unreadable, 0);
    let newest = seqs(&event_log).split_off(event_log.events.len() - 900);
    assert_eq!(newest, (1..=900).collect::<Vec<_>>());
    assert!(fs::metadata(path.join(OLDER_FILE)).unwrap().len() > FILE_BYTES_MAX / 2);
}

#[test]
fn a_history_cut_anywhere_gives_what_is_whole_and_goes_on() {
    let test_dir = place();
    let path = test_dir.state_path();
    kept_while(&path, |ring| (1..=3).for_each(|term| changed(ring, term, Some("bravo"))));
    let whole = fs::read(path.join(FILE)).unwrap();
    let ends: Vec<usize> = (0..whole.len()).filter(|at| whole[*at] == b'\n').collect();
    for cut in 0..=whole.len() {
        fs::write(path.join(FILE), &whole[..cut]).unwrap();
        let survivors = ends.iter().filter(|end| **end <= cut).count() as u64;
        let before: Vec<u64> = (1..=survivors).collect();
        let event_log = EventLog::read(&path).unwrap();
        assert_eq!((seqs(&event_log), event_log.unreadable), (before.clone(), 0), "{cut}");
        kept_while(&path, |ring| changed(ring, 9, None));
        let event_log = EventLog::read(&path).unwrap();
        assert_eq!(seqs(&event_log), [before, vec![1]].concat(), "{cut}");
        let is_torn = cut > 0 && !ends.contains(&(cut - 1)) && !ends.contains(&cut);
        assert_eq!(event_log.unreadable, u64::from(is_torn), "{cut}");
    }
}

#[test]
fn damage_anywhere_costs_the_damaged_lines_only() {
    let test_dir = place();
    let path = test_dir.state_path();
    kept_while(&path, |ring| (1..=20).for_each(|term| changed(ring, term, Some("bravo"))));
    let whole = fs::read(path.join(FILE)).unwrap();
    let mut any = Any::from_seed(16);
    for _ in 0..200 {
        let mut bytes = whole.clone();
        let at = usize::try_from(any.pick(bytes.len() as u64)).unwrap();
        let run = usize::try_from(any.pick(40)).unwrap().min(bytes.len() - at);
        // What a file system leaves after a power cut.
        bytes[at..at + run].fill(0);
        let mut event_log = EventLog::default();
        event_log.add(&bytes);
        let lost = 20 - event_log.events.len();
        assert!(
            lost <= 2 && event_log.unreadable <= 1,
            "{lost} lost, {} damaged",
            event_log.unreadable
        );
    }
    for stranger in [&b"\xff\xfe\n"[..], b"{}\n", b"[1]\n", b"null\n", b"{\"schema\":2}\n"] {
        let mut event_log = EventLog::default();
        event_log.add(&[stranger, &whole].concat());
        assert_eq!((event_log.events.len(), event_log.unreadable), (20, 1));
    }
}

#[test]
fn a_line_that_a_terminal_would_obey_is_damaged() {
    let test_dir = place();
    let path = test_dir.state_path();
    kept_while(&path, |ring| changed(ring, 1, Some("bravo")));
    let line = fs::read_to_string(path.join(FILE)).unwrap();
    let mut event_log = EventLog::default();
    event_log.add(line.replace("is now", "\\u001b[2Jis now").as_bytes());
    event_log.add(line.replace("\"to\":\"bravo\"", "\"to\":\"\\r\"").as_bytes());
    assert_eq!((event_log.events.len(), event_log.unreadable), (0, 2));
}

#[test]
fn what_is_no_plain_file_is_neither_read_nor_written() {
    let test_dir = place();
    let path = test_dir.state_path();
    let treasure = test_dir.path("treasure");
    fs::write(&treasure, "gold\n").unwrap();
    symlink(&treasure, path.join(FILE)).unwrap();
    kept_while(&path, |ring| changed(ring, 1, Some("bravo")));
    assert_eq!(fs::read_to_string(&treasure).unwrap(), "gold\n");
    assert!(EventLog::read(&path).is_err());
    fs::remove_file(path.join(FILE)).unwrap();
    fs::create_dir(path.join(FILE)).unwrap();
    kept_while(&path, |ring| changed(ring, 2, Some("bravo")));
    assert!(EventLog::read(&path).is_err());
    fs::remove_dir(path.join(FILE)).unwrap();
    assert!(EventLog::read(&path).is_err(), "there is nothing");
    kept_while(&path, |ring| changed(ring, 3, Some("bravo")));
    assert_eq!(EventLog::read(&path).unwrap().events.len(), 1);
}

#[test]
fn a_full_disk_leaves_a_gap_in_the_history_that_is_counted_once_there_is_room() {
    let paper = Paper::with_room(0);
    let (history, writer) = history::into(paper.clone(), &node("alpha"));
    std::thread::Builder::new().spawn(move || writer.run()).unwrap();
    let tell = |history: &History, term| {
        let mut ring = EventRing::default();
        ring.keep_in(history.clone());
        changed(&mut ring, term, Some("bravo"));
        history.line_writer().flush(PATIENCE);
    };
    tell(&history, 1);
    tell(&history, 2);
    paper.give_room();
    tell(&history, 3);
    // Owning up follows the line before it, so one more question is answered after both.
    history.line_writer().flush(PATIENCE);
    let mut event_log = EventLog::default();
    event_log.add(paper.lines().join("\n").as_bytes());
    let lost: u64 = event_log.events.iter().map(|event| event.lost).sum();
    let kept = event_log.events.iter().filter(|event| event.code == "master-changed").count();
    assert_eq!((lost, kept), (2, 1), "{event_log:?}");
}

#[test]
fn a_history_that_was_removed_while_it_was_written_is_made_anew() {
    let test_dir = place();
    let path = test_dir.state_path();
    let handle = fs::File::open(&path).unwrap().into();
    let (history, writer) = history::of(&node("alpha"), handle);
    std::thread::Builder::new().spawn(move || writer.run()).unwrap();
    let mut ring = EventRing::default();
    ring.keep_in(history.clone());
    changed(&mut ring, 1, Some("bravo"));
    history.line_writer().flush(PATIENCE);
    fs::remove_file(path.join(FILE)).unwrap();
    changed(&mut ring, 2, None);
    history.line_writer().flush(PATIENCE);
    assert_eq!(seqs(&EventLog::read(&path).unwrap()), [2]);
}

//! Tests of the acting log, which records when this node acts as master: the content and order of
//! its lines, and what happens if it cannot be written.

use std::io::{self, Write};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_node::events::acting_log::{self, ActingLog};
use quorate_node::events::async_writer::LINES_MAX;
use quorate_protocol::effects::Input;
use quorate_protocol::types::{Moment, Term};
use quorate_storage::input_sink::InputSink;
use quorate_system::clock;

use crate::tests::core::driver::{PATIENCE, running_with, wait_for};
use crate::tests::fixtures::{TestDir, node};

/// The index of the process id among the space-separated fields of a line.
const PID_AT: usize = 5;
const NOW: Moment = Moment { boot_ns: 5_000_000_000, raw_ns: 4_000_000_000 };

/// An in-memory stand-in for a file on a disk with limited space. Once it is full, writes fail
/// until `give_room` is called. All clones share the same content.
#[derive(Clone, Default)]
pub(crate) struct MemoryFile(Arc<Mutex<Content>>);

#[derive(Default)]
struct Content {
    text: String,
    /// The number of bytes that can still be written.
    room: usize,
}

impl MemoryFile {
    /// Creates an empty file that accepts `room` bytes.
    pub(crate) fn with_room(room: usize) -> Self {
        let memory_file = Self::default();
        memory_file.0.lock().unwrap().room = room;
        memory_file
    }

    /// Removes the limit, as if space had been freed on the disk.
    pub(crate) fn give_room(&self) {
        self.0.lock().unwrap().room = usize::MAX;
    }

    /// Returns the written lines, with this process's id replaced by `PID`.
    pub(crate) fn lines(&self) -> Vec<String> {
        let pid = std::process::id().to_string();
        let text = self.0.lock().unwrap().text.clone();

        let mask_pid = |line: &str| {
            let mut fields: Vec<&str> = line.split(' ').collect();
            // Replace only this field, because another field, such as the term, may contain the
            // same number.
            if fields.get(PID_AT) == Some(&pid.as_str()) {
                fields[PID_AT] = "PID";
            }
            fields.join(" ")
        };
        text.lines().map(mask_pid).collect()
    }
}

impl Write for MemoryFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut content = self.0.lock().unwrap();
        let fits = bytes.len().min(content.room);
        if fits == 0 {
            return Err(io::ErrorKind::StorageFull.into());
        }

        content.text.push_str(std::str::from_utf8(&bytes[..fits]).unwrap());
        content.room -= fits;
        Ok(fits)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns an acting log that writes to `memory_file` on a background thread.
fn start_log(memory_file: &MemoryFile) -> ActingLog {
    let (log, writer) = acting_log::into(memory_file.clone(), &node("alpha"));
    std::thread::Builder::new().spawn(move || writer.run()).unwrap();
    log
}

#[test]
fn each_line_has_the_time_event_term_lease_end_node_and_pid() {
    let memory_file = MemoryFile::with_room(usize::MAX);
    let log = start_log(&memory_file);

    log.begin(NOW, Term(7), NOW.after(Duration::from_secs(1)));
    log.extend(NOW.after(Duration::from_millis(500)), Term(7), NOW.after(Duration::from_secs(2)));
    log.end(NOW.after(Duration::from_millis(700)), Term(7));
    log.flush(PATIENCE);

    let wanted = [
        "5000000000 begin 7 6000000000 alpha PID",
        "5500000000 extend 7 7000000000 alpha PID",
        "5700000000 end 7 5700000000 alpha PID",
    ];
    assert_eq!(memory_file.lines(), wanted);
}

/// F58
#[test]
fn a_full_queue_does_not_block_and_the_dropped_lines_are_counted() {
    let memory_file = MemoryFile::with_room(usize::MAX);
    let (log, writer) = acting_log::into(memory_file.clone(), &node("alpha"));

    // The writer is not running yet, so the queue fills up and the last three lines are dropped.
    for _ in 0..LINES_MAX + 3 {
        log.begin(NOW, Term(7), NOW);
    }
    drop(log);
    writer.run();

    let lines = memory_file.lines();
    let begun = lines.iter().filter(|line| line.contains(" begin ")).count();
    let lost: Vec<_> = lines.iter().filter(|line| line.contains(" lost ")).collect();
    assert_eq!((begun, lost.len()), (LINES_MAX, 1), "{lines:?}");
    assert!(lost[0].ends_with(" lost 0 0 alpha PID count=3"), "{lost:?}");
}

#[test]
fn lines_lost_to_a_full_disk_are_counted_once_there_is_space_again() {
    // The disk has room for about one and a half lines, so the second line is cut off and the third
    // is lost.
    let line_length = "5000000000 begin 7 5000000000 alpha 4711\n".len();
    let memory_file = MemoryFile::with_room(line_length + line_length / 2);
    let log = start_log(&memory_file);

    for term in 7..=9 {
        log.begin(NOW, Term(term), NOW);
    }
    log.flush(PATIENCE);

    memory_file.give_room();
    log.end(NOW, Term(9));
    log.flush(PATIENCE);
    // Flush a second time. Once a write succeeds again, the log appends a further line that says
    // how many lines were lost. The previous flush did not wait for that line.
    log.flush(PATIENCE);

    let lines = memory_file.lines();
    let [first, torn, rest @ ..] = lines.as_slice() else { panic!("{lines:?}") };
    assert_eq!(first, "5000000000 begin 7 5000000000 alpha PID");
    // `torn` is the line that the full disk cut off. Only its first 18 bytes are compared, because
    // the position of the cut depends on the length of the process id.
    assert!("5000000000 begin 8".starts_with(&torn[..18]), "{torn}");
    assert!(rest.iter().any(|line| line.contains(" end 9 ")), "{rest:?}");
    let lost_count =
        |line: &String| line.rsplit_once("count=").map(|(_, n)| n.parse::<u32>().unwrap());
    assert_eq!(rest.iter().filter_map(lost_count).sum::<u32>(), 2, "{rest:?}");
}

#[test]
fn opening_the_log_appends_and_preserves_a_partial_last_line() {
    let test_dir = TestDir::new();
    let path = test_dir.path("acting.log");
    std::fs::write(&path, "123 beg").unwrap();

    let (log, writer) = acting_log::open(&path, &node("alpha")).unwrap();
    drop(log);
    writer.run();

    let text = std::fs::read_to_string(&path).unwrap();
    let (torn, opened) = text.split_once('\n').unwrap();
    assert_eq!(torn, "123 beg");
    assert!(opened.contains(" open 0 0 alpha ") && opened.contains(" boot="), "{opened}");
}

#[test]
fn opening_the_log_fails_for_a_directory_a_symlink_or_a_missing_parent() {
    let test_dir = TestDir::new();
    let error_for = |name: &str| {
        let refusal = acting_log::open(&test_dir.path(name), &node("alpha")).err();
        refusal.unwrap_or_else(|| panic!("{name} was accepted")).message
    };

    std::fs::create_dir(test_dir.path("directory")).unwrap();
    std::os::unix::fs::symlink("elsewhere", test_dir.path("link")).unwrap();
    for name in ["directory", "link", "nowhere/acting.log"] {
        assert!(error_for(name).contains("cannot open the acting log"), "{}", error_for(name));
    }
}

/// Promises: P1
#[test]
fn the_logged_begin_and_end_enclose_the_time_in_which_the_node_acts() {
    let test_dir = TestDir::new();
    let memory_file = MemoryFile::with_room(usize::MAX);
    let before = clock::now().boot_ns;

    let driver = running_with(&test_dir, |driver| driver.set_acting_log(start_log(&memory_file)));
    wait_for(&driver, "elected");
    let acting = clock::now();
    assert_eq!(driver.acting().term_at(acting), Some(Term(1)));

    driver.deliver(Input::Leave);
    driver.leave_finished().recv_timeout(PATIENCE).unwrap();
    let after = clock::now().boot_ns;
    driver.flush_acting_log(PATIENCE);

    let lines = memory_file.lines();
    // Returns the timestamp of the line that records `event` in term 1.
    let time_of = |event: &str| {
        let marker = format!(" {event} 1 ");
        let line = lines.iter().find(|line| line.contains(&marker)).unwrap();
        line.split(' ').next().unwrap().parse::<u64>().unwrap()
    };

    let begun = time_of("begin");
    let ended = time_of("end");
    assert!((before..=acting.boot_ns).contains(&begun), "{lines:?}");
    assert!((acting.boot_ns..=after).contains(&ended), "{lines:?}");
}

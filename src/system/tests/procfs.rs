//! Which processes exist and which belong to a run, by /proc.

use quorate_system::clock::Stopwatch;
use quorate_system::environment_scan::{EnvironmentScan, Mark};
use quorate_system::procfs::{Process, Snapshot};
use quorate_system::run_processes::RunProcesses;

/// No process has so high a number.
const FIRST: i32 = 1 << 30;

/// A line of /proc/PID/stat.
fn stat(name: &[u8], parent: i32, group: i32, session: i32, started: u64) -> Vec<u8> {
    let rest =
        format!(") S {parent} {group} {session} 0 -1 0 0 0 0 0 0 0 0 0 20 0 1 0 {started} 0");
    [b"7 (", name, rest.as_bytes()].concat()
}

/// Processes with these numbers, parents, groups and sessions.
fn snapshot(all: &[(i32, i32, i32, i32)]) -> Snapshot {
    let parsed = all.iter().map(|&(pid, parent, group, session)| {
        let [pid, parent, group, session] = [pid, parent, group, session].map(|one| FIRST + one);
        Process::parse(pid, &stat(b"sh", parent, group, session, 5)).unwrap()
    });
    Snapshot { processes: parsed.collect(), unreadable: Vec::new() }
}

fn numbers(found: Vec<Process>) -> Vec<i32> {
    let mut numbers: Vec<i32> = found.into_iter().map(|one| one.pid - FIRST).collect();
    numbers.sort_unstable();
    numbers
}

#[test]
fn a_process_is_seen_whatever_bytes_its_name_has() {
    // What the kernel leaves of `обработчик`, and names that look like what comes after them.
    let cut = &"обработчик".as_bytes()[..15];
    assert!(std::str::from_utf8(cut).is_err());
    for name in [cut, b"", b") Z 1 (", b"a\nb", &[0xff]] {
        let found = Process::parse(7, &stat(name, 3, 4, 5, 99)).expect("it is a process");
        assert_eq!((found.parent, found.group, found.session, found.started), (3, 4, 5, 99));
        assert!(!found.is_dead());
    }
    assert_eq!(Process::parse(7, b"7 (sh"), None);
}

#[test]
fn the_processes_of_a_run_are_found_when_nobody_keeps_them_together_any_more() {
    let mut run = RunProcesses::default();
    // 1 started 2, which leads a session in which 3 is.
    let before = snapshot(&[(1, 0, 1, 0), (2, 1, 2, 2), (3, 2, 3, 2), (9, 0, 9, 9)]);
    run.observe(&before.below(&[FIRST], |one| one.pid == FIRST + 9), &before);
    // 2 is dead. 4 was born in its session, 5 is 4's child in one of its own; 9 and 10 are others'.
    let after =
        [(1, 0, 1, 0), (3, 0, 3, 2), (4, 0, 4, 2), (5, 4, 5, 5), (9, 0, 9, 9), (10, 9, 9, 9)];
    assert_eq!(numbers(run.find(&snapshot(&after), |_| false)), [1, 3, 4, 5]);
    assert_eq!(numbers(run.find(&snapshot(&after), |one| one.pid == FIRST + 4)), [1, 3]);
    assert_eq!(numbers(run.find(&snapshot(&after[4..]), |_| false)), [0; 0]);
}

#[test]
fn a_number_that_another_process_got_later_means_nobody_of_the_run() {
    let mut run = RunProcesses::default();
    let before = snapshot(&[(1, 0, 1, 1)]);
    run.observe(&before.processes, &before);
    let other = Process::parse(FIRST + 1, &stat(b"sh", 0, FIRST + 1, FIRST + 1, 6)).unwrap();
    let child = Process::parse(FIRST + 2, &stat(b"sh", 0, FIRST + 1, FIRST + 1, 7)).unwrap();
    let after = Snapshot { processes: vec![other, child], unreadable: Vec::new() };
    assert!(run.find(&after, |_| false).is_empty());
}

#[test]
fn a_list_with_an_entry_that_cannot_be_read_is_not_complete() {
    let mut all = Snapshot::take().unwrap();
    assert!(all.is_complete(), "this machine hides processes from whoever runs this test");
    all.unreadable.push(7);
    assert!(!all.is_complete());
}

#[test]
fn what_an_earlier_daemon_saw_is_known_again_as_long_as_its_numbers_mean_the_same() {
    let seen = [(FIRST + 2, 5), (FIRST + 3, 5), (FIRST + 4, 5), (FIRST + 9, 4)];
    // 3 lives in the session that 2 led. Others have the group of 4 and the number 9 by now.
    let now = snapshot(&[(3, 0, 3, 2), (5, 0, 5, 2), (6, 0, 4, 6), (9, 0, 9, 9), (10, 9, 9, 9)]);
    let run = RunProcesses::restored(&seen, &now);
    assert_eq!(run.seen(), [(FIRST + 2, 5), (FIRST + 3, 5)]);
    assert_eq!(numbers(run.find(&now, |_| false)), [3, 5]);
}

#[test]
fn nothing_is_forgotten_that_a_process_which_cannot_be_read_still_holds() {
    let us = Process::own().unwrap();
    let mut run = RunProcesses::default();
    let all = Snapshot { processes: vec![us], unreadable: Vec::new() };
    run.observe(&[us], &all);
    let hidden = Snapshot { processes: Vec::new(), unreadable: vec![us.pid] };
    run.observe(&[], &hidden);
    assert_eq!(run.seen(), [us.id()]);
}

/// As /proc does where a process holds the lock of its memory for ever.
#[test]
fn a_process_that_cannot_be_read_in_time_is_named_and_holds_nobody_up() {
    let mut scan = EnvironmentScan::by(
        |pid, _| {
            if pid == FIRST + 2 {
                loop {
                    std::thread::park();
                }
            }
            Mark { has_variables: true, is_quorate: false }
        },
        Vec::new(),
    );
    let all = snapshot(&[(1, 0, 1, 1), (2, 0, 2, 2), (3, 0, 3, 3)]);
    for _ in 0..2 {
        // On a busy machine the others may be late too, and are in a later result.
        let start = Stopwatch::start();
        let mut marks = scan.read_all(&all);
        while marks.unread.len() > 1 && start.elapsed().as_secs() < 60 {
            marks = scan.read_all(&all);
        }
        assert!(marks.has_variables(FIRST + 1) && marks.has_variables(FIRST + 3));
        assert_eq!(numbers(marks.unread.clone()), [2]);
        assert_eq!(marks.is_quorate(FIRST + 2), None);
    }
}

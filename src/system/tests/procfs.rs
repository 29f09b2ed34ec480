//! Tests of reading processes from /proc, and of finding the processes that belong to one run of a
//! supervised program.

use quorate_system::clock::Stopwatch;
use quorate_system::environment_scan::{EnvironmentScan, Mark};
use quorate_system::procfs::{self, Process, Snapshot};
use quorate_system::run_processes::RunProcesses;

/// The base of the fake process ids in these tests. It is higher than any real process id.
const FIRST: i32 = 1 << 30;

/// Builds the content of a /proc/PID/stat file.
fn stat(name: &[u8], parent: i32, group: i32, session: i32, started: u64) -> Vec<u8> {
    let rest =
        format!(") S {parent} {group} {session} 0 -1 0 0 0 0 0 0 0 0 0 20 0 1 0 {started} 0");
    [b"7 (", name, rest.as_bytes()].concat()
}

/// Builds a snapshot from `(pid, parent, group, session)` tuples. All ids are relative to `FIRST`,
/// and all processes have the start time 5.
fn snapshot(all: &[(i32, i32, i32, i32)]) -> Snapshot {
    let parsed = all.iter().map(|&(pid, parent, group, session)| {
        let [pid, parent, group, session] = [pid, parent, group, session].map(|id| FIRST + id);
        Process::parse(pid, &stat(b"sh", parent, group, session, 5)).unwrap()
    });
    Snapshot { processes: parsed.collect(), unreadable: Vec::new() }
}

/// Returns the sorted process ids of `found`, relative to `FIRST`.
fn relative_pids(found: Vec<Process>) -> Vec<i32> {
    let mut relative_pids: Vec<i32> =
        found.into_iter().map(|process| process.pid - FIRST).collect();
    relative_pids.sort_unstable();
    relative_pids
}

#[test]
fn a_stat_line_is_parsed_whatever_bytes_the_process_name_contains() {
    // The kernel truncates the name `обработчик` to 15 bytes, in the middle of a character. The
    // name `) Z 1 (` imitates the fields that follow the name.
    let cut = &"обработчик".as_bytes()[..15];
    assert!(std::str::from_utf8(cut).is_err());

    for name in [cut, b"", b") Z 1 (", b"a\nb", &[0xff]] {
        let found = Process::parse(7, &stat(name, 3, 4, 5, 99)).expect("the line must be parsed");
        assert_eq!((found.parent, found.group, found.session, found.started), (3, 4, 5, 99));
        assert!(!found.is_dead());
    }

    assert_eq!(Process::parse(7, b"7 (sh"), None);
}

#[test]
fn the_processes_of_a_run_are_found_after_their_parent_has_died() {
    let mut run = RunProcesses::default();
    // Each tuple is (pid, parent, group, session). Process 1 has started process 2, which leads a
    // session that also contains process 3. Process 9 is not part of the run.
    let before = snapshot(&[(1, 0, 1, 0), (2, 1, 2, 2), (3, 2, 3, 2), (9, 0, 9, 9)]);
    run.observe(&before.below(&[FIRST], |process| process.pid == FIRST + 9), &before);

    // Each tuple is (pid, parent, group, session). Process 2 has died, but the new process 4 is in
    // its session, and so belongs to the run, as does 4's child 5. Processes 9 and 10 are
    // unrelated.
    let after =
        [(1, 0, 1, 0), (3, 0, 3, 2), (4, 0, 4, 2), (5, 4, 5, 5), (9, 0, 9, 9), (10, 9, 9, 9)];
    assert_eq!(relative_pids(run.find(&snapshot(&after), |_| false)), [1, 3, 4, 5]);
    // Sparing process 4 also spares its child 5.
    assert_eq!(
        relative_pids(run.find(&snapshot(&after), |process| process.pid == FIRST + 4)),
        [1, 3]
    );
    // Only the unrelated processes 9 and 10 are left.
    assert_eq!(relative_pids(run.find(&snapshot(&after[4..]), |_| false)), [0; 0]);
}

#[test]
fn a_process_that_reuses_a_recorded_pid_is_not_part_of_the_run() {
    let mut run = RunProcesses::default();
    let before = snapshot(&[(1, 0, 1, 1)]);
    run.observe(&before.processes, &before);

    // The new process has the same id as the recorded one, but a later start time.
    let other = Process::parse(FIRST + 1, &stat(b"sh", 0, FIRST + 1, FIRST + 1, 6)).unwrap();
    let child = Process::parse(FIRST + 2, &stat(b"sh", 0, FIRST + 1, FIRST + 1, 7)).unwrap();
    let after = Snapshot { processes: vec![other, child], unreadable: Vec::new() };
    assert!(run.find(&after, |_| false).is_empty());
}

#[test]
fn a_snapshot_with_an_unreadable_process_is_incomplete() {
    let mut all = Snapshot::take().unwrap();
    assert!(all.is_complete(), "this machine hides processes from the user running this test");

    all.unreadable.push(7);
    assert!(!all.is_complete());
}

#[test]
fn saved_processes_are_restored_unless_their_ids_may_have_been_reused() {
    let seen = [(FIRST + 2, 5), (FIRST + 3, 5), (FIRST + 4, 5), (FIRST + 9, 4)];
    // Each tuple is (pid, parent, group, session). Of the saved ids:
    //
    // - 2 is kept. Its process has died, but the saved process 3 is still in session 2.
    // - 4 is dropped. Only an unrelated process uses it, as a group id.
    // - 9 is dropped. It belongs to a new process with a different start time.
    let now = snapshot(&[(3, 0, 3, 2), (5, 0, 5, 2), (6, 0, 4, 6), (9, 0, 9, 9), (10, 9, 9, 9)]);

    let run = RunProcesses::restored(&seen, &now);
    assert_eq!(run.seen(), [(FIRST + 2, 5), (FIRST + 3, 5)]);
    assert_eq!(relative_pids(run.find(&now, |_| false)), [3, 5]);
}

#[test]
fn a_recorded_process_is_not_forgotten_when_it_becomes_unreadable() {
    let own = Process::own().unwrap();
    let mut run = RunProcesses::default();
    let all = Snapshot { processes: vec![own], unreadable: Vec::new() };
    run.observe(&[own], &all);

    let hidden = Snapshot { processes: Vec::new(), unreadable: vec![own.pid] };
    run.observe(&[], &hidden);
    assert_eq!(run.seen(), [own.id()]);
}

/// The fake reader blocks forever on one process, as a read from /proc does if that process never
/// releases its memory lock.
#[test]
fn a_process_whose_read_hangs_is_reported_and_does_not_block_the_scan() {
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
    // Scan twice. The read of process 2 still hangs during the second scan, and must not block that
    // scan either.
    for _ in 0..2 {
        // Only the read of one process is meant to hang. On a busy machine other reads may time out
        // too, so repeat the scan until at most one process is unread.
        let start = Stopwatch::start();
        let mut marks = scan.read_all(&all);
        while marks.unread.len() > 1 && start.elapsed().as_secs() < 60 {
            marks = scan.read_all(&all);
        }

        assert!(marks.has_variables(FIRST + 1) && marks.has_variables(FIRST + 3));
        assert_eq!(relative_pids(marks.unread.clone()), [2]);
        assert_eq!(marks.is_quorate(FIRST + 2), None);
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the test needs a process that it can kill")]
fn a_process_counts_as_killed_from_sigkill_until_it_is_reaped() {
    let mut child = std::process::Command::new("sleep").arg("600").spawn().unwrap();
    let pid = child.id().cast_signed();
    let before = procfs::is_killed(pid);
    child.kill().unwrap();
    let after = procfs::is_killed(pid);
    child.wait().unwrap();

    assert_eq!((before, after), (false, true));
}

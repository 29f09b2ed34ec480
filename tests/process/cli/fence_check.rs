//! Tests of `quorate fence-check` when many processes run it at once, and when it is killed midway.
//! The command needs no daemon.
//!
//! `fence-check FILE TERM` keeps the highest term so far in a token file. It exits with 0 if the
//! given term is at least as high, and with 1 if it is lower.

use std::fs::{self, File};
use std::path::PathBuf;
use std::thread::scope;
use std::time::Duration;

use rustix::process::Signal;
use tempfile::TempDir;

use crate::support::command::{Outcome, QUORATE, Running, run};
use crate::support::fault_injection::Faults;
use crate::support::time_scale::now;
use test_common::write_steps::{NEW_FILE_STEPS, Step};

/// How many checks run at the same time.
const CONCURRENT_CHECKS: u64 = 100;

/// A token file in a temporary directory.
struct TokenFile {
    place: TempDir,
}

impl TokenFile {
    fn new() -> Self {
        Self { place: tempfile::tempdir().unwrap() }
    }

    fn file(&self) -> PathBuf {
        self.place.path().join("token")
    }

    /// Returns the command line that checks `term` against this file.
    fn line(&self, term: u64) -> Vec<String> {
        let file = self.file().to_str().unwrap().to_owned();
        vec![QUORATE.to_owned(), "fence-check".to_owned(), file, term.to_string()]
    }

    fn check(&self, term: u64) -> Outcome {
        run(&[], self.line(term))
    }

    /// Returns the term in the file, or zero if the file does not exist.
    fn term(&self) -> u64 {
        match fs::read_to_string(self.file()) {
            Ok(text) => text.strip_suffix('\n').and_then(|text| text.parse().ok()).unwrap(),
            Err(error) => {
                assert_eq!(error.kind(), std::io::ErrorKind::NotFound);
                0
            }
        }
    }
}

/// The result of one of the concurrent checks.
#[derive(Clone, Copy, Debug)]
struct Answer {
    term: u64,
    code: i32,
    /// The time just before the process started.
    asked: Duration,
    /// The time just after the process exited.
    answered: Duration,
}

/// Returns one term for each concurrent check. The arithmetic scatters them over 1 to 61, so they
/// are unordered and contain duplicates, but are the same in every run.
fn terms() -> Vec<u64> {
    (1..=CONCURRENT_CHECKS).map(|index| index * 7_919 % 61 + 1).collect()
}

#[test]
fn among_concurrent_checks_no_term_passes_after_a_higher_term_has_passed() {
    let token = TokenFile::new();
    let ask = |term| {
        let asked = now();
        let code = token.check(term).code;
        Answer { term, code, asked, answered: now() }
    };

    let answers: Vec<Answer> = scope(|scope| {
        let asking: Vec<_> =
            terms().into_iter().map(|term| scope.spawn(move || ask(term))).collect();
        asking.into_iter().map(|thread| thread.join().unwrap()).collect()
    });

    let highest = *terms().iter().max().unwrap();
    assert_eq!((token.term(), token.check(highest - 1).code), (highest, 1));
    let passed: Vec<_> = answers.iter().filter(|answer| answer.code == 0).collect();
    assert!(passed.iter().any(|answer| answer.term == highest), "{answers:?}");

    // Each of the 100 checks either passed or was rejected with exit code 1. None ended with any
    // other error.
    assert_eq!(passed.len() + answers.iter().filter(|answer| answer.code == 1).count(), 100);

    // No check may pass if a check with a higher term had already passed before it started.
    for late in &passed {
        let before =
            passed.iter().find(|other| other.term > late.term && other.answered < late.asked);
        assert!(before.is_none(), "{late:?} passed after {before:?}");
    }
}

#[test]
fn checks_killed_at_random_moments_leave_a_valid_term_that_never_decreases() {
    let token = TokenFile::new();
    let log = || File::create(token.place.path().join("log")).unwrap();
    // The highest term for which a check has exited with 0.
    let mut acknowledged = 0;

    for round in 1..=40 {
        let completed_term = 2 * round;
        let killed_term = 2 * round + 1;
        let mut victims: Vec<_> =
            (0..3).map(|_| Running::start(&[], token.line(killed_term), log())).collect();

        // Run one check to its end before killing the three background checks (`victims`). The time
        // that this takes varies, so the victims are killed at a different point in each round.
        if token.check(completed_term).code == 0 {
            acknowledged = completed_term;
        }
        victims.iter().for_each(|victim| victim.signal(Signal::KILL));
        // A background check may have succeeded before SIGKILL arrived. In that case `killed_term`
        // is the highest term that `fence-check` has accepted.
        if victims.iter_mut().map(Running::wait).any(|code| code == 0) {
            acknowledged = killed_term;
        }

        // The file must hold at least `acknowledged`, the highest term for which `fence-check`
        // succeeded. It must hold at most `killed_term`, the highest term that was tried.
        let found = token.term();
        assert!(
            (acknowledged..=killed_term).contains(&found),
            "{found}, and {acknowledged} passed"
        );
    }

    assert!(acknowledged > 2, "none of the checks passed");
    assert_eq!(token.check(acknowledged - 1).code, 1);
    assert_eq!(token.check(1_000).code, 0);
}

/// A token file whose checks run with disk faults injected into the file's directory.
struct FaultyDisk {
    token: TokenFile,
    faults: Faults,
}

impl FaultyDisk {
    fn new() -> Option<Self> {
        let faults = Faults::for_each_of(1)?.pop()?;
        Some(Self { token: TokenFile::new(), faults })
    }

    /// Runs `fence-check` for `term`, with the disk faults that `lines` describe. For example,
    /// `disk fsync 1 fail 5` makes the first `fsync` fail with errno 5.
    fn check(&self, term: u64, lines: &str) -> Outcome {
        // The `under` line restricts the injected faults to the directory of the token file.
        self.faults.set_orders(&format!("under {}\n{lines}", self.token.place.path().display()));
        run(&self.faults.prefix(), self.token.line(term))
    }

    /// Returns the file system calls that all traced checks have made so far.
    fn calls(&self) -> Vec<String> {
        let diary = self.faults.log();
        diary.lines().filter_map(|line| line.strip_prefix("did ")).map(str::to_owned).collect()
    }
}

/// The file system calls that one `fence-check` makes, in order. Each number counts the calls of
/// that name, so `open 2` is the second `open`. `open 1` creates the lock file.
const CALLS: [&str; 7] =
    ["open 1", "unlink 1", "open 2", "write 1", "fsync 1", "rename 1", "fsync 2"];

#[test]
fn a_check_killed_at_any_step_leaves_the_old_or_the_new_term() {
    let Some(disk) = FaultyDisk::new() else { return };
    let mut next = 2;
    assert_eq!(disk.check(1, "").code, 0);

    for call in CALLS {
        for action in ["crash-before", "crash-after"] {
            let lines = format!("disk {call} {action}");
            // 137 is the exit code of a process that SIGKILL has ended.
            assert_eq!(disk.check(next, &lines).code, 137, "{lines}");

            let found = disk.token.term();
            assert!([next - 1, next].contains(&found), "{lines}: {found}");
            // After the crash, the new term passes and the old term is rejected.
            let answers = [next, next - 1].map(|term| disk.check(term, "").code);
            assert_eq!(answers, [0, 1], "{lines}");
            next += 1;
        }
    }
}

#[test]
fn a_disk_error_fails_the_check_and_leaves_a_valid_term_in_the_file() {
    let Some(disk) = FaultyDisk::new() else { return };
    assert_eq!(disk.check(1, "").code, 0);

    for call in CALLS {
        // EIO, ENOSPC and EROFS.
        for errno in [5, 28, 30] {
            let outcome = disk.check(2, &format!("disk {call} fail {errno}"));
            // 73 means that a file cannot be created, and 74 is any other I/O error.
            let code = if call.starts_with("open") { 73 } else { 74 };
            outcome.refused(code, &["token", "os error"]);

            // After the failure, the file must still contain term 1. The exception is `fsync 2`,
            // which comes after the rename, so the file may already contain term 2. That is safe,
            // because a higher term only makes later checks stricter.
            let found = disk.token.term();
            assert!(if call == "fsync 2" { found <= 2 } else { found == 1 }, "{call}: {found}");
            fs::write(disk.token.file(), "1\n").unwrap();
        }
    }

    assert_eq!(disk.check(2, "").code, 0);
}

/// `fence-check` must write its file with the same sequence of system calls that a node uses to
/// create its state file. `node::tests::storage::power_cuts` shows that this sequence survives a
/// power cut, so that result then holds for `fence-check` too.
#[test]
fn the_term_is_flushed_to_disk_before_the_check_succeeds() {
    let Some(disk) = FaultyDisk::new() else { return };

    assert_eq!(disk.check(5, "trace").code, 0);
    let replaced = disk.calls();
    assert_eq!(replaced[0], "open", "the lock file is created first");
    assert_eq!(replaced[1..], NEW_FILE_STEPS.map(Step::call));

    // A check flushes the file even if the file already contains the same term. The process that
    // wrote the term may have been killed before it could flush.
    assert_eq!(disk.check(5, "trace").code, 0);
    assert_eq!(disk.calls()[replaced.len()..], ["open", "fsync", "fsync"]);
}

#[test]
fn neither_daemon_nor_configuration_nor_home_is_needed() {
    let token = TokenFile::new();
    // Runs the check with an environment that contains only the term.
    let bare = |term: &str| {
        let term = format!("QUORATE_TERM={term}");
        let file = token.file();
        let words = ["env", "-i", &term, QUORATE, "fence-check", file.to_str().unwrap()];
        run(&[], words).code
    };

    // The lower term is rejected (1), and the empty term is a usage error (2).
    assert_eq!(["7", "6", "7", ""].map(bare), [0, 1, 0, 2]);

    // A relative path works too.
    let inside = format!("cd {} && {QUORATE} fence-check token 8", token.place.path().display());
    assert_eq!(run(&[], ["sh", "-c", &inside]).code, 0);
    assert_eq!(token.term(), 8);
}

//! Tests the Python scripts that search logs for two masters at the same time, using invented logs.
//!
//! The overlap script must also agree with the Rust check that runs at the end of every cluster
//! test.

use std::collections::BTreeSet;
use std::path::Path;

use crate::lab::support::checkers::{Verdict, check, check_shared};
use crate::support::acting_logs::{Fault, faults_in};

/// Writes `logs` to temporary files, and runs the overlap checker on them. Returns `None` if Python
/// is not installed.
fn verdict(logs: &[&str]) -> Option<Verdict> {
    let place = tempfile::tempdir().unwrap();
    let paths: Vec<_> = (0..logs.len()).map(|n| place.path().join(format!("{n}.log"))).collect();
    for (path, text) in paths.iter().zip(logs) {
        std::fs::write(path, text).unwrap();
    }
    check(&paths.iter().map(AsRef::<Path>::as_ref).collect::<Vec<_>>())
}

/// Asserts that the checker accepts `logs`: no two nodes acted as master at the same time.
fn assert_clean(logs: &[&str]) {
    let Some(verdict) = verdict(logs) else { return };
    assert_eq!(verdict.code, 0, "{}", verdict.words);
    assert!(verdict.words.contains("overlap: 0 ns"), "{}", verdict.words);
}

/// Asserts that the checker exits with `code` and prints `words`.
fn assert_rejected(logs: &[&str], code: i32, words: &str) {
    let Some(verdict) = verdict(logs) else { return };
    assert_eq!(verdict.code, code, "{}", verdict.words);
    assert!(verdict.words.contains(words), "{}", verdict.words);
}

/// The log of alpha, which is master from 100 ns to 180 ns. The columns are the time, the event,
/// the term, the time until which the node may act, the node, and the process id.
const ALPHA: &str = "\
10 open 0 0 alpha 7 boot=b
100 begin 1 200 alpha 7
150 extend 1 250 alpha 7
180 end 1 180 alpha 7
";

#[test]
fn a_master_that_begins_exactly_when_its_predecessor_ends_does_not_overlap() {
    assert_clean(&[ALPHA, "180 begin 2 300 bravo 8\n"]);
}

#[test]
fn an_overlap_of_one_nanosecond_is_detected() {
    assert_rejected(&[ALPHA, "179 begin 2 300 bravo 8\n"], 1, "overlap: 1 ns");
}

#[test]
fn a_killed_master_counts_as_acting_until_its_last_logged_deadline() {
    let killed = ALPHA.lines().take(3).map(|line| format!("{line}\n")).collect::<String>();
    assert_rejected(&[&killed, "200 begin 2 300 bravo 8\n"], 1, "overlap: 50 ns");
    assert_clean(&[&killed, "250 begin 2 300 bravo 8\n"]);
}

#[test]
fn a_shortened_deadline_replaces_the_earlier_one() {
    let shorter = "100 begin 1 300 alpha 7\n150 extend 1 200 alpha 7\n";
    assert_clean(&[shorter, "200 begin 2 300 bravo 8\n"]);
    assert_rejected(&[shorter, "199 begin 2 300 bravo 8\n"], 1, "overlap: 1 ns");
}

#[test]
fn a_restarted_node_continues_its_log_and_does_not_overlap_with_itself() {
    let twice = "100 begin 1 200 alpha 7\n120 open 0 0 alpha 9 boot=b\n150 begin 2 250 alpha 9\n";
    assert_clean(&[twice, "250 begin 3 300 bravo 8\n"]);
    assert_rejected(&[twice, "240 begin 3 300 bravo 8\n"], 1, "overlap: 10 ns");
}

#[test]
fn a_term_that_two_masters_begin_is_detected() {
    assert_rejected(&[ALPHA, "500 begin 1 600 bravo 8\n"], 1, "TERMS DO NOT RISE");
}

#[test]
fn unknown_events_and_fields_from_later_releases_are_ignored() {
    assert_clean(&[
        &format!("{ALPHA}190 spawned 1 200 alpha 7 child=12\n"),
        "200 begin 2 300 bravo 8 x=y\n",
    ]);
}

#[test]
fn incomplete_or_incomparable_logs_are_reported_as_inconclusive() {
    assert_rejected(&[ALPHA, "200 lost 0 0 bravo 8 count=3\n"], 2, "bravo lost 3 lines");
    assert_rejected(&[ALPHA, "200 begin 2"], 2, "not a whole line");
    assert_rejected(&[ALPHA, "10 open 0 0 bravo 8 boot=c\n"], 2, "more than one boot");
    assert_rejected(&["10 open 0 0 alpha 7 boot=b\n"], 2, "masterships: 0");
}

/// Returns the exit code that `tests/tools/chaos/overlap` should have for `faults`: 0 for no fault,
/// 1 for a violation, and 2 if the logs are inconclusive.
fn code_of(faults: &[Fault]) -> i32 {
    let is_violation =
        |fault: &Fault| matches!(fault, Fault::TwoMasters { .. } | Fault::TermDoesNotRise { .. });
    match faults {
        [] => 0,
        _ if faults.contains(&Fault::SeveralBoots) => 2,
        _ if faults.iter().any(is_violation) => 1,
        _ => 2,
    }
}

#[test]
fn the_overlap_checks_in_rust_and_in_python_reach_the_same_verdicts() {
    // Each test case combines a log of alpha with a log of bravo. Alpha's log is `killed`, which
    // lacks the final `end` line, followed by one of `endings`. Bravo's log is one of `bravos`.
    let killed = ALPHA.replace("180 end 1 180 alpha 7\n", "");
    let endings = [
        "",
        "180 end 1 180 alpha 7\n",
        "160 extend 1 190 alpha 7\n",
        "260 extend 1 290 alpha 7\n",
        "160 spawned 1 170 alpha 7 child=12\n",
        "160 open 0 0 alpha 9 boot=b\n170 release 1 0 alpha 9\n",
        "170 release 1 0 alpha 7\n",
    ];
    let bravos = [
        "169 begin 2 300 bravo 8\n",
        "190 begin 2 300 bravo 8\n",
        "250 begin 2 300 bravo 8\n",
        "500 begin 1 600 bravo 8\n",
        "200 lost 0 0 bravo 8 count=3\n",
        "200 begin 2",
        "10 open 0 0 bravo 8 boot=c\n",
    ];

    let mut codes = BTreeSet::new();
    let cases = endings.into_iter().flat_map(|ending| bravos.map(|bravo| (ending, bravo)));
    for (ending, bravo) in cases {
        let logs = [&format!("{killed}{ending}"), bravo];
        let Some(python) = verdict(&logs) else { return };
        let faults = faults_in(&logs);

        let context = format!("{logs:?}\n{faults:?}\n{}", python.words);
        assert_eq!(code_of(&faults), python.code, "{context}");

        // The Python script and the Rust check must also agree on how long two masters overlapped,
        // unless the logs are inconclusive (exit code 2).
        let length = |fault: &Fault| match fault {
            Fault::TwoMasters { for_ns, .. } => *for_ns,
            _ => 0,
        };
        let overlap = format!("overlap: {} ns", faults.iter().map(length).sum::<u64>());
        assert!(python.code == 2 || python.words.contains(&overlap), "{context}");
        codes.insert(python.code);
    }

    // The cases must produce all three exit codes: no fault, a violation, and inconclusive logs.
    assert_eq!(codes, [0, 1, 2].into());
}

/// Runs the script that checks a file to which successive masters have written. `written` is the
/// file's content. Asserts that the script exits with `code` and prints `words`.
///
/// Each line of the file has four columns: the master's term (its fencing token), the node, the
/// writing process and the time.
fn assert_shared_verdict(written: &str, code: i32, words: &str) {
    let place = tempfile::tempdir().unwrap();
    let file = place.path().join("shared");
    std::fs::write(&file, written).unwrap();

    let Some(verdict) = check_shared(&file) else { return };
    assert_eq!(verdict.code, code, "{}", verdict.words);
    assert!(verdict.words.contains(words), "{}", verdict.words);
}

#[test]
fn a_write_by_a_child_of_a_former_master_after_its_successor_is_detected() {
    assert_shared_verdict("1 a first 5\n1 a orphan 6\n2 b first 7\n", 0, "out of order: 0");
    assert_shared_verdict("1 a first 5\n2 b first 7\n1 a orphan 8\n", 1, "a wrote token 1 after 2");
    assert_shared_verdict("1 a first 5\n1 b first 7\n", 1, "TWO OWNERS");
    assert_shared_verdict("", 2, "lines: 0");
}

#[test]
fn a_master_hook_that_runs_before_the_former_master_has_cleaned_up_is_detected() {
    let begun = "1 a hook-master 5\n1 a orphan 6\n";
    assert_shared_verdict(
        &format!("{begun}1 a hook-backup 7\n2 b hook-master 8\n"),
        0,
        "out of order: 0",
    );
    assert_shared_verdict(
        &format!("{begun}2 b hook-backup 7\n2 b hook-master 8\n"),
        1,
        "NOT UNDONE: b began",
    );

    // Node a, the former master, has run its `backup` hook. But a process that it left behind
    // (`orphan`) still writes after node b has become master.
    let outlived = format!("{begun}1 a hook-backup 7\n2 b hook-master 8\n1 a orphan 9\n");
    assert_shared_verdict(&outlived, 1, "a wrote token 1 after 2");
}

#[test]
fn repeating_the_master_and_backup_hooks_on_one_node_is_not_a_violation() {
    let again = "1 a hook-master 5\n1 a hook-master 6\n1 a hook-backup 7\n0 a hook-backup 8\n";
    assert_shared_verdict(&format!("{again}2 b hook-master 9\n"), 0, "out of order: 0");
    assert_shared_verdict(&format!("{again}1 b hook-master 9\n"), 1, "TWO OWNERS of token 1");
}

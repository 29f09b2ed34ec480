//! Tests of a real daemon on a disk that returns errors, silently drops data, hangs or loses power
//! at each step of a write.
//!
//! A preloaded library intercepts the daemon's system calls and injects the faults. For example,
//! the rule `disk fsync 2+ fail 5` makes the second `fsync` and all later ones fail with errno 5.
//! `tests/tools/chaos/shim/faults.c` describes the syntax.
//!
//! A *record* is the content of the state file. The daemon writes a new record to the spare file
//! `unfinished`, and then exchanges the two files.
//!
//! A rule selects a system call by its number, counted from when the rule is set. Writing a small
//! record takes one `write`, an `fsync` of the file, a `rename`, and an `fsync` of the directory. A
//! starting daemon makes one more `fsync` of the directory before it writes its first record.
//!
//! If fault injection is unavailable on the machine, creating the cluster returns `None`, and the
//! test is skipped.

use std::fs::{self, File};

use quorate_disk::write_error::{DiskVerdict, Step, verdict};
use quorate_protocol::durable::Durable;
use quorate_settings::cluster;
use quorate_wire::attachment::with_named;
use quorate_wire::record;
use rustix::io::Errno;

use crate::support::cluster::{acting, report};
use crate::support::cluster_timing::DEAD_AFTER_MS;
use crate::support::command::Outcome;
use crate::support::fault_injection::FaultyCluster;
use crate::support::load::side_by_side;
use test_common::write_steps::{STEPS, Step as SimulatedStep};

// The errno values of `ENOSPC`, `EROFS`, `EDQUOT`, `EIO` and `EMFILE`.
const NO_SPACE: i32 = 28;
const READ_ONLY: i32 = 30;
const QUOTA: i32 = 122;
const INPUT_OUTPUT: i32 = 5;
const TOO_MANY_FILES: i32 = 24;

/// The exit code of a daemon that the fault injector has crashed: 128 plus the number of SIGKILL.
const CRASHED: i32 = 137;

impl FaultyCluster {
    /// Returns the state that the node `name` would load from its disk after a restart.
    fn on_disk(&self, name: &str) -> Durable {
        let parse_config =
            |body: &str| cluster::parse(body, "cluster.yaml").map_err(|error| error.to_string());
        record::decode(&self.bytes_on_disk(name), &parse_config)
            .expect("the state file is complete")
    }

    fn bytes_on_disk(&self, name: &str) -> Vec<u8> {
        let node = self.cluster.nodes.iter().find(|node| node.name == name);
        fs::read(node.unwrap().state().join("state")).unwrap()
    }

    /// Starts alpha's daemon with the disk rules `lines`, and waits until it has failed or crashed.
    fn fail_to_start_with(&self, lines: &str) -> Outcome {
        self.faults[0].set_orders(&self.disk_lines("alpha", lines));
        self.cluster.nodes[0].fail_to_start()
    }

    /// Waits until the node `name` reports that its storage has failed.
    fn await_storage_failure(&self, name: &str) {
        self.cluster.until("the node reports that its storage has failed", |view| {
            report(view, name)?.storage_failed.then_some(())
        });
    }
}

/// F47
#[test]
fn a_node_that_cannot_sync_its_vote_does_not_send_it_and_stops_voting() {
    let Some((mut faulty, master, _)) = FaultyCluster::settled(3) else { return };
    let [voter, candidate] = <[String; 2]>::try_from(faulty.others(&master)).unwrap();
    faulty.order_disk(&voter, &format!("disk fsync 1+ fail {INPUT_OUTPUT}"));
    let before = faulty.bytes_on_disk(&voter);

    // Crash the master. The election needs the vote of `voter`, whose disk fails when it tries to
    // store that vote.
    faulty.cluster.crash(&master);
    faulty.await_storage_failure(&voter);
    assert!(faulty.faults(&voter).has_logged("hit fsync fail"));
    assert_eq!(faulty.bytes_on_disk(&voter), before, "the state file must be unchanged");
    let shown = faulty.cluster.node(&voter).ask(&["status"]).stdout;
    assert!(shown.to_lowercase().contains("storage failed"), "{shown}");

    faulty.cluster.until("the candidate knows that the voter cannot vote", |view| {
        let peers = &report(view, &candidate)?.peers;
        assert!(acting(view, &candidate).is_none(), "elected by a vote that was never durable");
        peers.iter().any(|peer| peer.id == voter && peer.vote_ready == Some(false)).then_some(())
    });

    // Repair the disk. The daemon must remember the failed write until it is restarted.
    faulty.order_disk(&voter, "");
    faulty.cluster.node(&master).start();
    faulty.cluster.until(
        "another node is master and the voter still reports the failure",
        |view| {
            assert!(report(view, &voter)?.storage_failed, "the voter forgot its failed write");
            acting(view, &candidate).or_else(|| acting(view, &master)).map(|_| ())
        },
    );

    faulty.restart_without_faults(&voter);
    faulty.cluster.await_settled();
}

/// Pairs each step of writing the state file with the system call that makes the step fail. For
/// example, `fsync 2+` selects the second `fsync` after the fault is set, and all later ones.
const CALLS: [(Step, &str); 5] = [
    (Step::Create, "open 1+"),
    (Step::Write, "write 1+"),
    (Step::SyncFile, "fsync 1+"),
    (Step::Rename, "rename 1+"),
    (Step::SyncDirectory, "fsync 2+"),
];

/// F48, F61, R4: makes each step of a write fail with each class of error that
/// `storage::write_error` distinguishes.
#[test]
fn a_refused_write_is_retried_but_a_write_that_may_have_lost_data_is_not() {
    side_by_side([NO_SPACE, READ_ONLY, TOO_MANY_FILES, INPUT_OUTPUT], |errno| {
        let Some((mut faulty, ..)) = FaultyCluster::settled(1) else { return };
        let mut priorities = 1..;
        // Each edit sets a different priority, so that the daemon has to write its state file
        // again.
        let mut next_priority = || format!("priority={}", priorities.next().unwrap());

        for (step, call) in CALLS {
            faulty.cluster.await_settled();
            faulty.order_disk("alpha", &format!("disk {call} fail {errno}"));
            let node = &faulty.cluster.nodes[0];
            // The daemon creates a file only if there is no spare file `unfinished` to overwrite.
            // Remove that file, so that the step `Create` takes place.
            if step == Step::Create {
                fs::remove_file(node.state().join("unfinished")).unwrap();
            }

            // `is_refused` means that the disk rejected the write without losing any data. The
            // daemon must then report the refusal and keep working. Otherwise it must report that
            // its storage has failed.
            let is_refused = verdict(step, Errno::from_raw_os_error(errno)) == DiskVerdict::Refused;
            let description = format!("{step:?} fails with {errno}, refused: {is_refused}");
            let stderr = File::create(node.home.join("edit")).unwrap();
            let edit = node.start_words(&["node", "set", "alpha", &next_priority()], stderr);
            faulty.cluster.until(&description, |view| {
                let report = report(view, "alpha")?;
                let reports_refusal = report.room.as_ref()?.refusal.is_some();
                assert!(!is_refused || !report.storage_failed, "{description}");
                let is_reported = if is_refused { reports_refusal } else { report.storage_failed };
                is_reported.then_some(())
            });

            // Remove the injected fault. If the disk only refused the write, no data was lost, and
            // the daemon recovers by itself. After any other error, the daemon needs a restart.
            faulty.order_disk("alpha", "");
            drop(edit);
            if !is_refused {
                faulty.restart_without_faults("alpha");
            }
            faulty.cluster.until("the node is master and can write again", |view| {
                acting(view, "alpha")?.room.as_ref()?.refusal.is_none().then_some(())
            });
            faulty.cluster.nodes[0].ask(&["node", "set", "alpha", &next_priority()]).printed();
        }
    });
}

/// F48
#[test]
fn the_cluster_elects_a_master_without_a_restart_once_its_full_disks_have_space() {
    let Some((mut faulty, master, term)) = FaultyCluster::settled(3) else { return };
    for name in ["alpha", "bravo", "charlie"] {
        faulty.order_disk(name, &format!("disk write 1+ fail {NO_SPACE}"));
    }

    faulty.cluster.crash(&master);
    let others = faulty.others(&master);
    faulty.cluster.until("a node reports that it cannot store its vote", |view| {
        let refusal_of = |name: &String| report(view, name)?.room.as_ref()?.refusal.clone();
        let refusal = others.iter().find_map(refusal_of)?;
        assert!(refusal.contains("free up space"), "{refusal}");
        Some(())
    });

    // Wait for twice the failure timeout `dead_after`. With working disks, that would be enough to
    // elect a master.
    faulty.cluster.let_run_for(&others[0], DEAD_AFTER_MS * 2);
    faulty.cluster.until("no node is master while votes cannot be stored", |view| {
        assert!(others.iter().all(|name| acting(view, name).is_none()));
        Some(())
    });

    // Remove the faults, as if space had been freed.
    for name in &others {
        faulty.order_disk(name, "");
    }
    faulty.cluster.until("a node becomes master without a restart", |view| {
        others
            .iter()
            .find(|name| acting(view, name).is_some_and(|status| status.term > term))
            .map(|_| ())
    });

    faulty.faults(&master).set_orders("");
    faulty.cluster.node(&master).start();
    faulty.cluster.await_settled();
}

/// R5, F48
#[test]
fn no_daemon_starts_on_a_disk_that_cannot_be_written() {
    let Some(faulty) = FaultyCluster::founded(1) else { return };
    let before = faulty.bytes_on_disk("alpha");

    // Each entry selects the system call that fails. For example, `open 2` is the second `open`
    // since the daemon's start. Three of the calls come before the first write of the state file:
    // - `open 1` creates the lock file;
    // - `unlink 1` removes the leftover file that reserved the storage id;
    // - `fsync 1` syncs the directory.
    for call in
        ["unlink 1", "unlink 2", "open 1", "open 2", "write 1", "fsync 1", "fsync 2", "rename 1"]
    {
        for errno in [NO_SPACE, READ_ONLY, QUOTA, INPUT_OUTPUT] {
            let lines = format!("disk {call} fail {errno}");
            // The exit code 74 means an I/O error.
            faulty.fail_to_start_with(&lines).refused(74, &["/state"]);
            assert_eq!(faulty.bytes_on_disk("alpha"), before, "{lines}");
        }
    }
}

/// F49
#[test]
fn a_short_write_is_continued_and_a_silently_truncated_one_is_detected_at_start() {
    let Some(faulty) = FaultyCluster::founded(1) else { return };
    let start = |lines: &str| faulty.fail_to_start_with(lines);

    // Make the first `write` store only three bytes, so that the daemon has to continue it. Crash
    // the daemon after its third `fsync`, which completes its first write of the state file.
    let before = faulty.on_disk("alpha");
    assert_eq!(start("disk write 1 short 3\ndisk fsync 3 crash-after").code, CRASHED);
    assert_eq!(faulty.on_disk("alpha").sequence, before.sequence, "the record must be complete");

    // Remove the temporary file `unfinished`, so that the next write starts from an empty file.
    // Otherwise the file's old content could fill in for the bytes that the faulty write drops, and
    // hide the damage.
    fs::remove_file(faulty.cluster.nodes[0].state().join("unfinished")).unwrap();

    // With `lie 3`, the write stores only three bytes but reports that it has stored all of them.
    // The next start detects the damage.
    assert_eq!(start("disk write 1 lie 3\ndisk fsync 3 crash-after").code, CRASHED);
    start("").refused(65, &["checksum", "votes are lost"]);
}

/// Some file systems, such as vboxsf, support no flags of renameat2(2) and fail with `EINVAL` (22).
#[test]
fn a_file_system_without_rename_flags_is_supported() {
    let Some(faulty) = FaultyCluster::founded(1) else { return };
    faulty.faults[0].set_orders(&faulty.disk_lines("alpha", "disk rename 1 fail 22"));
    faulty.cluster.nodes[0].ask(&["init", "--renew"]).printed();
    assert!(faulty.faults[0].has_logged("hit rename fail"), "{}", faulty.faults[0].log());
}

/// F50, R1
#[test]
fn the_daemon_writes_a_record_in_the_steps_that_the_power_cut_tests_simulate() {
    let Some(faulty) = FaultyCluster::founded(1) else { return };
    // The daemon writes each new state to the temporary file `unfinished`, and reuses that file if
    // it exists. Run the daemon once so that the file exists, and a second time to trace the system
    // calls of a write. Each run ends with an injected crash.
    for lines in ["disk rename 1 crash-after", "trace\ndisk rename 2 crash-before"] {
        assert_eq!(faulty.fail_to_start_with(lines).code, CRASHED);
    }

    // The injector's log has a line `did CALL` for each traced system call.
    let diary = faulty.faults[0].log();
    let calls: Vec<&str> = diary.lines().filter_map(|line| line.strip_prefix("did ")).collect();
    let start = calls.iter().position(|call| *call == "write").unwrap();
    assert_eq!(calls[start..start + STEPS.len()], STEPS.map(SimulatedStep::call), "{calls:?}");
}

/// Returns the fault rules that crash the daemon while it writes its state file for the `nth` time,
/// counting from 1. There is one rule before and one after each of the four system calls of that
/// write.
fn crash_rules(nth: u32) -> Vec<String> {
    let earlier_records = nth - 1;
    // The daemon calls `fsync` once at startup, on the state directory. Each write of the state
    // file adds two more calls.
    let earlier_syncs = 1 + 2 * earlier_records;
    let numbered_calls = [
        ("write", nth),
        ("fsync", earlier_syncs + 1),
        ("fsync", earlier_syncs + 2),
        ("rename", nth),
    ];

    let mut rules = Vec::new();
    for (call, call_number) in numbered_calls {
        for action in ["crash-before", "crash-after"] {
            rules.push(format!("disk {call} {call_number} {action}"));
        }
    }
    rules
}

/// R1, R3, F50
#[test]
fn a_crash_at_any_step_of_a_write_leaves_the_old_or_the_new_record() {
    // Crash the daemon during the `nth` write of its state file after the start. Write 1 stores the
    // loaded state unchanged. Write 2 stores the node's vote, write 3 the accepted cluster
    // configuration, and write 4 the fact that this configuration is committed.
    side_by_side(1..=4, |nth| {
        let Some(faulty) = FaultyCluster::founded(1) else { return };
        let mut before = faulty.on_disk("alpha");
        let mut crashes = 0;
        // The number of runs that changed the state file before they crashed.
        let mut changes = 0;

        for lines in crash_rules(nth) {
            assert_eq!(faulty.fail_to_start_with(&lines).code, CRASHED, "{lines}");

            let after = faulty.on_disk("alpha");
            let is_same = after == before;
            assert!(is_same || after.may_follow(&before), "{lines}: {before:?} {after:?}");
            assert!(is_same || nth > 1, "a start must not change the state: {lines}");

            changes += u64::from(!is_same);
            crashes += 1;
            before = after;
        }

        assert_eq!(crashes, 4 * 2);
        // The term starts at 0. Each run of the daemon that changed the state file stored a vote
        // for the next term. So the term must equal `changes`, the number of those runs.
        assert_eq!(before.term.0, changes, "each new record has a new vote");
        assert!(nth == 1 || changes > 0, "no crash in write {nth} left a new record");
    });
}

/// R1, R3
#[test]
fn a_crash_between_the_changed_blocks_of_a_large_record_leaves_a_whole_record() {
    let Some(faulty) = FaultyCluster::founded(1) else { return };
    let Durable { identity, accepted, .. } = faulty.on_disk("alpha");
    let large = with_named(&accepted, "large", &"x".repeat(30_000)).unwrap();
    let mut before = Durable::founding(identity, large);
    fs::write(faulty.cluster.nodes[0].state().join("state"), record::encode(&before)).unwrap();

    let spare = faulty.cluster.nodes[0].state().join("unfinished");

    // The first two `write` calls after a start each write a whole state file. Later updates write
    // only the changed blocks, with one call for each part. Crashing after call 3, 4 or 5 thus
    // interrupts such an update.
    for nth in 3..=5 {
        let lines = format!("under {}\ntrace\ndisk write {nth} crash-after", spare.display());
        faulty.faults[0].set_orders(&lines);
        assert_eq!(faulty.cluster.nodes[0].fail_to_start().code, CRASHED, "{nth}");
        let after = faulty.on_disk("alpha");
        assert!(after.may_follow(&before), "{nth}");
        before = after;
    }

    let diary = faulty.faults[0].log();
    // Assert that at least one update of the state file was written in several parts. Such an
    // update appears in the log as two `write` calls without a sync between them.
    assert!(diary.contains("did write\ndid write\n"), "no record was written in parts: {diary}");
}

//! A disk that fails, lies, hangs or loses power at every step of a write, with a real daemon.
//!
//! A library between the daemon and the kernel simulates the disk.

use std::fs::{self, File};

use quorate_config::settings::cluster;
use quorate_config::wire::attachment::with_named;
use quorate_config::wire::record;
use quorate_node::storage::write_error::{DiskVerdict, Step, verdict};
use quorate_protocol::durable::Durable;
use rustix::io::Errno;

use crate::support::cluster::{acting, report};
use crate::support::fault_injection::Frail;
use crate::support::load::side_by_side;
use test_common::write_steps::{STEPS, Step as Played};

const NO_SPACE: i32 = 28;
const READ_ONLY: i32 = 30;
const QUOTA: i32 = 122;
const INPUT_OUTPUT: i32 = 5;
const TOO_MANY_FILES: i32 = 24;

impl Frail {
    /// What a restart would find on that node's disk.
    fn on_disk(&self, name: &str) -> Durable {
        let parse_config =
            |body: &str| cluster::parse(body, "cluster.yaml").map_err(|error| error.to_string());
        record::decode(&self.bytes_on_disk(name), &parse_config).expect("a whole record")
    }

    fn bytes_on_disk(&self, name: &str) -> Vec<u8> {
        let node = self.cluster.nodes.iter().find(|node| node.name == name);
        fs::read(node.unwrap().state().join("state")).unwrap()
    }

    /// Waits until that node says that its storage failed.
    fn notices_failure(&self, name: &str) {
        self.cluster.until("it says that its storage failed", |view| {
            report(view, name)?.storage_failed.then_some(())
        });
    }
}

/// F47
#[test]
fn a_vote_that_could_not_be_synced_is_not_given_and_its_node_stays_mute() {
    let Some((mut frail, master, _)) = Frail::settled(3) else { return };
    let [voter, candidate] = <[String; 2]>::try_from(frail.others(&master)).unwrap();
    frail.order_disk(&voter, &format!("disk fsync 1+ fail {INPUT_OUTPUT}"));
    let before = frail.bytes_on_disk(&voter);
    // The candidate needs this very vote.
    frail.cluster.crash(&master);
    frail.notices_failure(&voter);
    assert!(frail.faults(&voter).tells("hit fsync fail"));
    assert_eq!(frail.bytes_on_disk(&voter), before, "the old record stays the truth");
    let shown = frail.cluster.node(&voter).ask(&["status"]).stdout;
    assert!(shown.to_lowercase().contains("storage failed"), "{shown}");
    frail.cluster.until("the candidate knows that it cannot count on that vote", |view| {
        let peers = &report(view, &candidate)?.peers;
        assert!(acting(view, &candidate).is_none(), "elected by a vote that was never durable");
        peers.iter().any(|peer| peer.id == voter && peer.vote_ready == Some(false)).then_some(())
    });
    // The disk is sound again, but a failed write is not forgotten before a restart.
    frail.order_disk(&voter, "");
    frail.cluster.node(&master).start();
    frail.cluster.until("another node acts and the failed one is still mute", |view| {
        assert!(report(view, &voter)?.storage_failed, "it forgot its failed write");
        acting(view, &candidate).or_else(|| acting(view, &master)).map(|_| ())
    });
    frail.restart_sound(&voter);
    frail.cluster.settles();
}

/// What may go wrong at each step of a write, as orders: in the next one, and in all that follow.
const CALLS: [(Step, &str); 5] = [
    (Step::Create, "open 1+"),
    (Step::Write, "write 1+"),
    (Step::SyncFile, "fsync 1+"),
    (Step::Rename, "rename 1+"),
    (Step::SyncDirectory, "fsync 2+"),
];

/// F48, F61, R4: every cell of the table in `storage::write_error`.
#[test]
fn a_refusing_disk_is_asked_again_and_one_that_may_have_lost_something_is_not() {
    side_by_side([NO_SPACE, READ_ONLY, TOO_MANY_FILES, INPUT_OUTPUT], |errno| {
        let Some((mut frail, ..)) = Frail::settled(1) else { return };
        let mut priorities = 1..;
        let mut next = || format!("priority={}", priorities.next().unwrap());
        for (step, call) in CALLS {
            frail.cluster.settles();
            frail.order_disk("alpha", &format!("disk {call} fail {errno}"));
            let node = &frail.cluster.nodes[0];
            if step == Step::Create {
                fs::remove_file(node.state().join("unfinished")).unwrap();
            }
            let is_refused = verdict(step, Errno::from_raw_os_error(errno)) == DiskVerdict::Refused;
            let what = format!("{step:?} fails with {errno}, refused: {is_refused}");
            let said = File::create(node.home.join("edit")).unwrap();
            let edit = node.start_words(&["node", "set", "alpha", &next()], said);
            frail.cluster.until(&what, |view| {
                let report = report(view, "alpha")?;
                let is_told = report.room.as_ref()?.refusal.is_some();
                assert!(!is_refused || !report.storage_failed, "{what}");
                (if is_refused { is_told } else { report.storage_failed }).then_some(())
            });
            frail.order_disk("alpha", "");
            drop(edit);
            if !is_refused {
                frail.restart_sound("alpha");
            }
            frail.cluster.until("it writes again", |view| {
                acting(view, "alpha")?.room.as_ref()?.refusal.is_none().then_some(())
            });
            frail.cluster.nodes[0].ask(&["node", "set", "alpha", &next()]).printed();
        }
    });
}

/// F48
#[test]
fn a_full_disk_silences_no_node_for_good_and_no_cluster_for_longer_than_it_is_full() {
    let Some((mut frail, master, term)) = Frail::settled(3) else { return };
    for name in ["alpha", "bravo", "charlie"] {
        frail.order_disk(name, &format!("disk write 1+ fail {NO_SPACE}"));
    }
    frail.cluster.crash(&master);
    let others = frail.others(&master);
    frail.cluster.until("one cannot write its vote down", |view| {
        let refuses = |name: &String| report(view, name)?.room.as_ref()?.refusal.clone();
        let refusal = others.iter().find_map(refuses)?;
        assert!(refusal.contains("free up space"), "{refusal}");
        Some(())
    });
    let dead_after = 2_000;
    frail.cluster.outlives(&others[0], dead_after * 2);
    frail.cluster.until("nobody leads by votes that are on no disk", |view| {
        assert!(others.iter().all(|name| acting(view, name).is_none()));
        Some(())
    });
    for name in &others {
        frail.order_disk(name, "");
    }
    frail.cluster.until("somebody leads, and no daemon was restarted", |view| {
        others.iter().find(|name| acting(view, name).is_some_and(|one| one.term > term)).map(|_| ())
    });
    frail.faults(&master).give("");
    frail.cluster.node(&master).start();
    frail.cluster.settles();
}

/// R5, F48
#[test]
fn no_daemon_starts_on_a_disk_that_cannot_be_written() {
    let Some(frail) = Frail::founded(1) else { return };
    let before = frail.bytes_on_disk("alpha");
    // The lock is the first file made, the leftover of the spent storage id the first removed; the
    // first fsync is that of the directory.
    for call in
        ["unlink 1", "unlink 2", "open 1", "open 2", "write 1", "fsync 1", "fsync 2", "rename 1"]
    {
        for errno in [NO_SPACE, READ_ONLY, QUOTA, INPUT_OUTPUT] {
            let lines = format!("disk {call} fail {errno}");
            frail.faults[0].give(&frail.disk_lines("alpha", &lines));
            frail.cluster.nodes[0].fail_to_start().refused(74, &["/state"]);
            assert_eq!(frail.bytes_on_disk("alpha"), before, "{lines}");
        }
    }
}

/// F49
#[test]
fn a_short_write_is_continued_and_a_disk_that_lies_about_one_is_caught_at_the_next_start() {
    let Some(frail) = Frail::founded(1) else { return };
    let start = |lines: &str| {
        frail.faults[0].give(&frail.disk_lines("alpha", lines));
        frail.cluster.nodes[0].fail_to_start()
    };
    let before = frail.on_disk("alpha");
    assert_eq!(start("disk write 1 short 3\ndisk fsync 3 crash-after").code, 137);
    assert_eq!(frail.on_disk("alpha").sequence, before.sequence, "whole, written in two pieces");
    // Where the file before is written over, its end would be as good.
    fs::remove_file(frail.cluster.nodes[0].state().join("unfinished")).unwrap();
    assert_eq!(start("disk write 1 lie 3\ndisk fsync 3 crash-after").code, 137);
    start("").refused(65, &["checksum", "votes are lost"]);
}

/// vboxsf and others know no flags of renameat2(2).
#[test]
fn a_file_system_that_only_renames_plainly_is_good_enough() {
    let Some(frail) = Frail::founded(1) else { return };
    frail.faults[0].give(&frail.disk_lines("alpha", "disk rename 1 fail 22"));
    frail.cluster.nodes[0].ask(&["init", "--renew"]).printed();
    assert!(frail.faults[0].tells("hit rename fail"), "{}", frail.faults[0].diary());
}

/// F50, R1
#[test]
fn a_record_is_written_in_the_steps_whose_power_cuts_are_played_through() {
    let Some(frail) = Frail::founded(1) else { return };
    // The first record makes the file that the next one is written over.
    for lines in ["disk rename 1 crash-after", "trace\ndisk rename 2 crash-before"] {
        frail.faults[0].give(&frail.disk_lines("alpha", lines));
        assert_eq!(frail.cluster.nodes[0].fail_to_start().code, 137);
    }
    let diary = frail.faults[0].diary();
    let all: Vec<&str> = diary.lines().filter_map(|line| line.strip_prefix("did ")).collect();
    let start = all.iter().position(|call| *call == "write").unwrap();
    assert_eq!(all[start..start + STEPS.len()], STEPS.map(Played::call), "{all:?}");
}

/// R1, R3, F50
#[test]
fn a_crash_at_any_step_of_a_write_leaves_the_old_or_the_new_record() {
    // The first write of a start is the loaded state's; then come vote, document, commit.
    side_by_side(1..=4, |nth| {
        let Some(frail) = Frail::founded(1) else { return };
        let (mut before, mut crashes, mut kept) = (frail.on_disk("alpha"), 0, 0);
        // The first fsync is that of the directory, before anything is written over.
        for (call, each, before_all) in [("write", 1, 0), ("fsync", 2, 1), ("rename", 1, 0)] {
            for step in 0..each {
                for action in ["crash-before", "crash-after"] {
                    let which = before_all + (nth - 1) * each + 1 + step;
                    let lines = format!("disk {call} {which} {action}");
                    frail.faults[0].give(&frail.disk_lines("alpha", &lines));
                    assert_eq!(frail.cluster.nodes[0].fail_to_start().code, 137, "{lines}");
                    let after = frail.on_disk("alpha");
                    let is_same = after == before;
                    assert!(is_same || after.may_follow(&before), "{lines}: {before:?} {after:?}");
                    assert!(is_same || nth > 1, "a start counts as no write: {lines}");
                    kept += u32::from(is_same);
                    crashes += 1;
                    before = after;
                }
            }
        }
        assert_eq!(crashes, 4 * 2);
        assert_eq!(before.term.0, u64::from(crashes - kept), "each new record has a new vote");
        assert!(nth == 1 || kept < crashes, "no crash in write {nth} left a new record");
    });
}

/// R1, R3
#[test]
fn a_crash_between_the_changed_blocks_of_a_large_record_leaves_a_whole_record() {
    let Some(frail) = Frail::founded(1) else { return };
    let Durable { identity, accepted, .. } = frail.on_disk("alpha");
    let large = with_named(&accepted, "large", &"x".repeat(30_000)).unwrap();
    let mut before = Durable::founding(identity, large);
    fs::write(frail.cluster.nodes[0].state().join("state"), record::encode(&before)).unwrap();
    let spare = frail.cluster.nodes[0].state().join("unfinished");
    // The first two records of a process are written whole.
    for nth in 3..=5 {
        let lines = format!("under {}\ntrace\ndisk write {nth} crash-after", spare.display());
        frail.faults[0].give(&lines);
        assert_eq!(frail.cluster.nodes[0].fail_to_start().code, 137, "{nth}");
        let after = frail.on_disk("alpha");
        assert!(after.may_follow(&before), "{nth}");
        before = after;
    }
    let diary = frail.faults[0].diary();
    assert!(diary.contains("did write\ndid write\n"), "no record was written in parts: {diary}");
}

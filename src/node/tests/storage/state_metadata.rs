//! The metadata beside the record in a state file, and what a backup keeps of it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_config::wire::backup::Backup;
use quorate_config::wire::record::{self, RecordError};
use quorate_config::wire::state_metadata::{Binding, DiskProgress, Former, HoldOff, StateMetadata};
use quorate_node::storage::disk_metadata::DiskMetadata;
use quorate_node::storage::machine_binding::{differences, here, joined};
use quorate_protocol::outlook::MasterPosition;
use quorate_protocol::types::{ClusterId, Hash, NodeId, Pin, StorageId, Term};

use crate::tests::fixtures::{NodeStorage, TestDir, alone, parse_config};

fn node(name: &str) -> NodeId {
    NodeId::new(name).unwrap()
}

/// A cluster that was recovered by force from these and this node.
fn former(generation: u8, others: &[&str]) -> Former {
    Former {
        cluster: ClusterId([generation; 16]),
        generation: generation.into(),
        keys: others.iter().map(|name| (node(name), Pin([generation; 32]))).collect(),
        addresses: BTreeMap::new(),
        disks: BTreeMap::new(),
        undialable: BTreeSet::new(),
    }
}

fn full() -> StateMetadata {
    StateMetadata {
        has_given_up: true,
        last_master: Some(MasterPosition {
            master: NodeId::new("alpha").unwrap(),
            term: Term(7),
            value: 9,
        }),
        binding: Binding { machine: Some("aa".into()), product: Some("bb".into()), inode: Some(7) },
        seen: BTreeMap::from([(
            node("bravo"),
            DiskProgress { storage: StorageId([2; 16]), sequence: 9 },
        )]),
        undialable: BTreeSet::from([node("bravo")]),
        reached_at: BTreeMap::from([(node("bravo"), "[fe80::2%3]:9901".parse().unwrap())]),
        listened_at: Some(("alpha.test:9901".into(), vec!["192.0.2.1:9901".parse().unwrap()])),
        suspended: Some("it was rolled back".into()),
        former: Some(Former {
            cluster: ClusterId([4; 16]),
            generation: 3,
            keys: BTreeMap::from([(node("charlie"), Pin([5; 32]))]),
            addresses: BTreeMap::from([(node("charlie"), "127.0.0.1:9903".into())]),
            disks: BTreeMap::from([(node("charlie"), StorageId([6; 16]))]),
            undialable: BTreeSet::from([node("charlie")]),
        }),
        earlier: vec![former(2, &["delta"])],
        yielded_to: Some(Hash([8; 32])),
        stays_out_for: BTreeSet::from([None, Some(Hash([9; 32]))]),
        stopped_in_boot: Some("one".into()),
        hold_off: Some(HOLD_OFF.clone()),
        used_term: Some(Term(6)),
    }
}

/// Ten minutes, written five minutes after the machine was started.
static HOLD_OFF: HoldOff = HoldOff {
    boot: None,
    until_boot_ns: 900_000_000_000,
    until_ms: 1_772_355_600_000,
    left_ms: 600_000,
};

#[test]
fn a_hold_off_goes_on_through_restarts_by_the_clock_that_can_tell() {
    let of_boot = HoldOff { boot: Some("one".into()), ..HOLD_OFF.clone() };
    let seconds = |seconds| Some(Duration::from_secs(seconds));
    let now_ms = HOLD_OFF.until_ms - 240_000;
    // Nobody can set the clock of one boot, whatever the time of day says.
    for now_ms in [0, now_ms, u64::MAX] {
        assert_eq!(of_boot.left(Some("one"), 840_000_000_000, now_ms), seconds(60));
        assert_eq!(of_boot.left(Some("one"), 900_000_000_000, now_ms), None);
    }
    // After another boot the time of day counts, and nothing becomes longer by it.
    assert_eq!(of_boot.left(Some("two"), 5, now_ms), seconds(240));
    assert_eq!(of_boot.left(Some("two"), 5, 0), seconds(600));
    assert_eq!(of_boot.left(Some("two"), 5, u64::MAX), None);
    assert_eq!(HOLD_OFF.left(None, 840_000_000_000, now_ms), seconds(240), "no boot is known");
}

/// R160
#[test]
fn only_a_start_in_the_boot_of_an_orderly_stop_forgets_the_recoveries_that_were_met() {
    let remembers = |stopped_in: Option<&str>, started_in| {
        let stopped_in_boot = stopped_in.map(str::to_owned);
        let disk_metadata = DiskMetadata::new(StateMetadata { stopped_in_boot, ..full() });
        disk_metadata.note_start(started_in);
        let marks = disk_metadata.marks();
        assert_eq!((marks.stopped_in_boot, marks.yielded_to), (None, full().yielded_to));
        marks.stays_out_for == full().stays_out_for
    };
    assert!(!remembers(Some("one"), Some("one")));
    assert!(remembers(Some("one"), Some("two")), "an orderly reboot");
    assert!(remembers(None, Some("one")), "a crash or a power cut");
    assert!(remembers(None, None), "no boot is known");
}

/// Release 0.9.0 wrote this key when a cluster of one stopped.
#[test]
fn metadata_with_a_key_of_another_release_is_read() {
    let text = r#"{"used_term":6,"led_alone_until":["one",5000000000]}"#;
    let marks: StateMetadata = serde_json::from_str(text).unwrap();
    assert_eq!(marks, StateMetadata { used_term: Some(Term(6)), ..StateMetadata::default() });
}

/// However often somebody recovers: those who can come back are told.
#[test]
fn of_many_former_clusters_those_with_other_members_are_kept() {
    let alone = (2..=99).map(|generation| former(generation, &[]));
    let formers = alone.chain([former(1, &["bravo"])]).collect();
    let marks = StateMetadata::default().with_formers(formers);
    let kept: Vec<u64> = marks.formers().map(|former| former.generation).collect();
    assert_eq!((kept.len(), kept[0], kept.last()), (32, 99, Some(&1)));
}

#[test]
fn marks_come_back_and_a_record_without_any_is_what_it_was() {
    let bytes = record::encode_marked(&alone(), &full());
    assert_eq!(record::decode_marked(&bytes, &parse_config), Ok((alone(), full())));
    assert_eq!(record::decode(&bytes, &parse_config), Ok(alone()));
    let plain = record::encode(&alone());
    assert!(!String::from_utf8(plain.clone()).unwrap().contains("marks"));
    assert_eq!(
        record::decode_marked(&plain, &parse_config),
        Ok((alone(), StateMetadata::default()))
    );
}

#[test]
fn a_backup_comes_back_and_one_damaged_byte_is_noticed() {
    let backup = Backup::of(&alone(), &full(), "2026-01-02".into());
    assert_eq!(backup.formers.len(), 2);
    let bytes = backup.encode();
    assert_eq!(Backup::decode(&bytes, &parse_config), Ok(backup));
    assert!(Backup::is_in(&bytes) && !Backup::is_in(&record::encode(&alone())));
    for at in 0..bytes.len() {
        let mut damaged = bytes.clone();
        damaged[at] ^= 1;
        assert!(Backup::decode(&damaged, &parse_config).is_err(), "{at}");
    }
    let later = String::from_utf8(bytes).unwrap().replacen(" 1 ", " 2 ", 1);
    let outcome = Backup::decode(later.as_bytes(), &parse_config);
    assert_eq!(outcome, Err(RecordError::NewerVersion(2)));
}

#[test]
fn only_what_is_known_at_both_times_tells_places_apart() {
    let full = full().binding;
    let none = Binding::default();
    assert!(differences(&full, &none).is_empty() && differences(&none, &full).is_empty());
    let other = Binding { machine: Some("cc".into()), inode: None, ..full.clone() };
    assert_eq!(differences(&full, &other), ["another machine-id"]);
    let copied = Binding { inode: Some(8), product: None, ..full.clone() };
    assert_eq!(differences(&full, &copied), ["a recreated directory"]);
    assert_eq!(joined(full.clone(), none), full);
    assert_eq!(joined(full.clone(), other).inode, Some(7));
    let test_dir = TestDir::new();
    let storage = StorageId([1; 16]);
    let found = here(&test_dir.directory(), storage);
    assert_eq!(found, here(&test_dir.directory(), storage), "the same place twice");
    let elsewhere = here(&test_dir.directory(), StorageId([2; 16]));
    assert!(found.machine.is_none() || found.machine != elsewhere.machine, "no id to follow");
}

#[test]
fn only_the_disks_that_vote_are_remembered_and_never_by_less_than_before() {
    let disk_metadata = DiskMetadata::default();
    let bravo = node("bravo");
    let disk = StorageId([1; 16]);
    let other = StorageId([2; 16]);
    disk_metadata.note_sequence(&bravo, disk, 5);
    assert_eq!(disk_metadata.seen(&bravo), None, "it has no vote");
    disk_metadata.set_voters([(bravo.clone(), disk)].into());
    disk_metadata.note_sequence(&bravo, disk, 5);
    disk_metadata.note_sequence(&bravo, disk, 4);
    disk_metadata.note_sequence(&bravo, other, 90);
    assert_eq!(disk_metadata.seen(&bravo), Some(DiskProgress { storage: disk, sequence: 5 }));
    assert!(disk_metadata.has_changed());
    disk_metadata.set_voters([(bravo.clone(), other)].into());
    assert_eq!(disk_metadata.seen(&bravo), None, "that disk votes no more");
    assert!(disk_metadata.suspend("first") && !disk_metadata.suspend("second"));
    assert_eq!(disk_metadata.suspended().as_deref(), Some("first"));
}

/// R291
#[test]
fn the_address_of_a_peer_is_written_only_when_it_changes_or_the_peer_is_removed() {
    let disk_metadata = DiskMetadata::new(full());
    let bravo = node("bravo");
    disk_metadata.set_reached_at(&bravo, disk_metadata.reached_at(&bravo));
    disk_metadata.set_reached_at(&node("charlie"), None);
    disk_metadata.retain_reached(|_| true);
    assert!(!disk_metadata.has_changed());
    disk_metadata.retain_reached(|peer| *peer != bravo);
    assert!(disk_metadata.has_changed());
    assert_eq!(disk_metadata.reached_at(&bravo), None);
}

//! Tests of the metadata that the state file stores next to the record, and of the part of it that
//! a backup contains.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_protocol::outlook::{Fork, MasterPosition};
use quorate_protocol::types::{ClusterId, Hash, NodeId, Pin, StorageId, Term};
use quorate_storage::disk_metadata::DiskMetadata;
use quorate_storage::machine_binding::{differences, here, joined};
use quorate_wire::backup::Backup;
use quorate_wire::record::{self, RecordError};
use quorate_wire::state_metadata::{Binding, DiskProgress, Former, HoldOff, StateMetadata};

use crate::tests::fixtures::{NodeStorage, TestDir, alone, parse_config};

fn node(name: &str) -> NodeId {
    NodeId::new(name).unwrap()
}

/// Returns a former cluster, which a forced recovery has replaced. It consisted of this node and
/// `others`.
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

/// Returns metadata in which every field is set.
fn full() -> StateMetadata {
    StateMetadata {
        has_given_up: true,
        last_master: Some(MasterPosition {
            floor: Some(1),
            forks: BTreeMap::from([(
                node("bravo"),
                Fork {
                    shared: 5,
                    next_epoch: Some(8),
                    foreign: Some(7),
                    is_told: true,
                    is_blind: true,
                },
            )]),
            last_write: Some(1),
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

/// A sample hold-off, which is a period in which the node does not run for election. This one ends
/// 900 s after boot, and had 600 s left when it was stored.
static HOLD_OFF: HoldOff = HoldOff {
    boot: None,
    until_boot_ns: 900_000_000_000,
    until_ms: 1_772_355_600_000,
    left_ms: 600_000,
};

#[test]
fn a_hold_off_survives_restarts_and_uses_the_wall_clock_only_after_a_reboot() {
    // The assertions below call `left(boot id, boot clock in ns, wall clock in ms)`, which returns
    // the remaining time of the hold-off. `now_ms` is a wall-clock time four minutes before the
    // hold-off ends.
    let of_boot = HoldOff { boot: Some("one".into()), ..HOLD_OFF.clone() };
    let seconds = |seconds| Some(Duration::from_secs(seconds));
    let now_ms = HOLD_OFF.until_ms - 240_000;

    // Within the same boot, the wall clock is ignored. Only the boot clock is used, because nobody
    // can set it.
    for now_ms in [0, now_ms, u64::MAX] {
        assert_eq!(of_boot.left(Some("one"), 840_000_000_000, now_ms), seconds(60));
        assert_eq!(of_boot.left(Some("one"), 900_000_000_000, now_ms), None);
    }

    // After a reboot, the remaining time is computed from the wall clock. It is capped at the 600 s
    // that were left when the hold-off was stored.
    assert_eq!(of_boot.left(Some("two"), 5, now_ms), seconds(240));
    assert_eq!(of_boot.left(Some("two"), 5, 0), seconds(600));
    assert_eq!(of_boot.left(Some("two"), 5, u64::MAX), None);
    assert_eq!(HOLD_OFF.left(None, 840_000_000_000, now_ms), seconds(240), "no boot is known");
}

/// R160
#[test]
fn exclusions_by_a_recovery_end_only_after_an_orderly_restart_without_a_reboot() {
    // The node has been excluded from elections, because other nodes have forced a recovery of its
    // cluster. The closure simulates a start of the daemon, and returns whether the exclusion
    // survives it.
    //
    // `stopped_in` is the boot id at the last orderly stop, or `None` if there was no such stop.
    // `started_in` is the boot id at the start.
    let keeps_exclusions = |stopped_in: Option<&str>, started_in| {
        let stopped_in_boot = stopped_in.map(str::to_owned);
        let disk_metadata = DiskMetadata::new(StateMetadata { stopped_in_boot, ..full() });
        disk_metadata.note_start(started_in);

        let marks = disk_metadata.marks();
        assert_eq!((marks.stopped_in_boot, marks.yielded_to), (None, full().yielded_to));
        marks.stays_out_for == full().stays_out_for
    };

    assert!(!keeps_exclusions(Some("one"), Some("one")));
    assert!(keeps_exclusions(Some("one"), Some("two")), "an orderly reboot");
    assert!(keeps_exclusions(None, Some("one")), "a crash or a power cut");
    assert!(keeps_exclusions(None, None), "no boot is known");
}

/// The key `led_alone_until`, which release 0.9.0 stored when a single-node cluster stopped, is
/// unknown to this release and must be ignored.
#[test]
fn metadata_with_a_key_of_another_release_is_read() {
    let text = r#"{"used_term":6,"led_alone_until":["one",5000000000]}"#;
    let marks: StateMetadata = serde_json::from_str(text).unwrap();
    assert_eq!(marks, StateMetadata { used_term: Some(Term(6)), ..StateMetadata::default() });
}

/// A node remembers a limited number of *former* clusters, which forced recoveries have replaced.
/// When the list is trimmed, it must keep each cluster that had members besides this node. Those
/// members may come back, and must then be told of the recovery.
#[test]
fn former_clusters_with_other_members_are_kept_when_the_list_is_trimmed() {
    let single_node = (2..=99).map(|generation| former(generation, &[]));
    let formers = single_node.chain([former(1, &["bravo"])]).collect();
    let marks = StateMetadata::default().with_formers(formers);

    // Only 32 former clusters are kept. These are the 31 newest (generations 99 to 69) and
    // generation 1, which is kept because it had another member (bravo).
    let kept: Vec<u64> = marks.formers().map(|former| former.generation).collect();
    assert_eq!((kept.len(), kept[0], kept.last()), (32, 99, Some(&1)));
}

#[test]
fn metadata_survives_a_round_trip_and_empty_metadata_is_omitted() {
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
fn a_backup_survives_a_round_trip_and_any_damaged_byte_is_detected() {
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

    // Raise the format version in the header line from 1 to 2.
    let later = String::from_utf8(bytes).unwrap().replacen(" 1 ", " 2 ", 1);
    let outcome = Backup::decode(later.as_bytes(), &parse_config);
    assert_eq!(outcome, Err(RecordError::NewerVersion(2)));
}

#[test]
fn machine_bindings_differ_only_in_values_that_are_known_in_both() {
    // A binding identifies the machine and the directory that hold a node's state, so that a copy
    // of the state can be detected. Only values that are known in both bindings are compared.
    // `none` has no known values, so it does not differ from `full`.
    let full = full().binding;
    let none = Binding::default();
    assert!(differences(&full, &none).is_empty() && differences(&none, &full).is_empty());

    let other = Binding { machine: Some("cc".into()), inode: None, ..full.clone() };
    assert_eq!(differences(&full, &other), ["another machine-id"]);
    let copied = Binding { inode: Some(8), product: None, ..full.clone() };
    assert_eq!(differences(&full, &copied), ["a recreated directory"]);

    // `joined` returns the second binding, with its unknown values filled in from the first.
    assert_eq!(joined(full.clone(), none), full);
    assert_eq!(joined(full.clone(), other).inode, Some(7));

    // `here` computes the binding, which identifies this machine and the given state directory. The
    // machine's id is hashed together with the storage id, so it looks different on each disk.
    let test_dir = TestDir::new();
    let storage = StorageId([1; 16]);
    let found = here(&test_dir.directory(), storage);
    assert_eq!(found, here(&test_dir.directory(), storage), "the binding is stable");
    let elsewhere = here(&test_dir.directory(), StorageId([2; 16]));
    assert!(
        found.machine.is_none() || found.machine != elsewhere.machine,
        "the stored hash must not identify the machine across disks"
    );
}

#[test]
fn write_counts_are_kept_only_for_the_disks_of_voters_and_never_decrease() {
    let disk_metadata = DiskMetadata::default();
    let bravo = node("bravo");
    let disk = StorageId([1; 16]);
    let other = StorageId([2; 16]);

    disk_metadata.note_sequence(&bravo, disk, 5);
    assert_eq!(disk_metadata.seen(&bravo), None, "bravo is not a voter");

    // Bravo becomes a voter, so its write count 5 is stored. The lower count 4 and the count from
    // another disk are ignored.
    disk_metadata.set_voters([(bravo.clone(), disk)].into());
    disk_metadata.note_sequence(&bravo, disk, 5);
    disk_metadata.note_sequence(&bravo, disk, 4);
    disk_metadata.note_sequence(&bravo, other, 90);
    assert_eq!(disk_metadata.seen(&bravo), Some(DiskProgress { storage: disk, sequence: 5 }));
    assert!(disk_metadata.has_changed());

    disk_metadata.set_voters([(bravo.clone(), other)].into());
    assert_eq!(disk_metadata.seen(&bravo), None, "bravo's disk was replaced");

    // If the node is suspended twice, only the first reason is kept.
    assert!(disk_metadata.suspend("first") && !disk_metadata.suspend("second"));
    assert_eq!(disk_metadata.suspended().as_deref(), Some("first"));
}

/// R291
#[test]
fn the_address_of_a_peer_is_written_only_when_it_changes_or_the_peer_is_removed() {
    let disk_metadata = DiskMetadata::new(full());
    let bravo = node("bravo");

    // None of these calls changes a stored address.
    disk_metadata.set_reached_at(&bravo, disk_metadata.reached_at(&bravo));
    disk_metadata.set_reached_at(&node("charlie"), None);
    disk_metadata.retain_reached(|_| true);
    assert!(!disk_metadata.has_changed());

    disk_metadata.retain_reached(|peer| *peer != bravo);
    assert!(disk_metadata.has_changed());
    assert_eq!(disk_metadata.reached_at(&bravo), None);
}

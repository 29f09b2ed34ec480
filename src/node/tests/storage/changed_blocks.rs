//! A large state is written by its changed blocks, with the same result as a whole write (R1).

use std::fs;

use quorate_config::settings::cluster;
use quorate_config::wire::attachment::attach;
use quorate_config::wire::record;
use quorate_config::wire::state_metadata::StateMetadata;
use quorate_node::storage::changed_blocks::BLOCK;
use quorate_node::storage::state_file::StateFile;
use quorate_protocol::durable::Durable;
use quorate_protocol::types::Rng;

use crate::tests::fixtures::{NodeStorage, TestDir, alone, parse_config};

const TEXT_BYTES: usize = 40_000;

/// A state whose text fills ten blocks, and has what looks like a key of the state file.
pub(super) fn large() -> Durable {
    let Durable { identity, accepted, .. } = alone();
    let comment: String = (0..TEXT_BYTES / 8).map(|it| format!("{it:8}")).collect();
    let body = format!("{}# ,\"body\":{comment}\n", accepted.body);
    let document = cluster::document(&body, "cluster.yaml", accepted.position, 1).unwrap();
    Durable::founding(identity, document)
}

/// The two records of a commit after `last`, for a new attachment of `length` bytes.
pub(super) fn commit(last: &Durable, length: usize) -> [Durable; 2] {
    let mut rng = Rng::new(last.sequence);
    let content: String = (0..length).map(|_| char::from(b'a' + (rng.bits() % 26) as u8)).collect();
    let mut accepted = attach(&last.accepted, Some(&content.into())).unwrap();
    accepted.position.version += 1;
    let first = Durable { sequence: last.sequence + 1, accepted: accepted.clone(), ..last.clone() };
    [first.clone(), Durable { sequence: last.sequence + 2, committed: accepted, ..first }]
}

/// Writes and reads back `record`. Returns the bytes that this thread has passed to the kernel.
fn write(store: &mut StateFile, record: &Durable) -> usize {
    let count = || -> usize {
        let counters = fs::read_to_string("/proc/thread-self/io").unwrap();
        counters.lines().find_map(|line| line.strip_prefix("wchar: ")).unwrap().parse().unwrap()
    };
    let before = count();
    store.write(record.clone()).unwrap();
    let written = count() - before;
    assert_eq!(StateFile::read(store.directory(), parse_config).unwrap(), *record);
    written
}

fn write_commit(store: &mut StateFile, length: usize) -> [usize; 2] {
    commit(store.last(), length).map(|record| write(store, &record))
}

#[test]
fn a_new_attachment_does_not_write_the_text_again() {
    let test_dir = TestDir::new();
    let mut store = test_dir.store(Durable { sequence: 100, ..large() });
    for (round, length) in [900, 900, 900, 100, 850, 300, 900, 500].into_iter().enumerate() {
        let written = write_commit(&mut store, length);
        assert!(round < 3 || written.iter().all(|it| *it <= 5 * BLOCK), "{round}: {written:?}");
        // A write of metadata changes which file gets which of the two records.
        store.probe().unwrap();
        store.probe_block().unwrap();
    }
}

#[test]
fn a_process_writes_both_files_whole_before_it_skips_a_block() {
    let test_dir = TestDir::new();
    let mut store = test_dir.store(large());
    write_commit(&mut store, 100);
    drop(store);
    let mut store = StateFile::load(test_dir.directory(), parse_config).unwrap();
    assert!(write_commit(&mut store, 100).iter().all(|it| *it > TEXT_BYTES));
    assert!(write_commit(&mut store, 100).iter().all(|it| *it < TEXT_BYTES));
}

#[test]
fn no_damage_of_the_spare_file_reaches_the_state() {
    let test_dir = TestDir::new();
    let mut store = test_dir.store(large());
    let spare = test_dir.state_path().join("unfinished");
    write_commit(&mut store, 100);
    for at in (0..2 * TEXT_BYTES).step_by(BLOCK - 1) {
        let mut bytes = fs::read(&spare).unwrap();
        bytes[at] ^= 1;
        for damaged in [&bytes[..], &bytes[..at]] {
            fs::write(&spare, damaged).unwrap();
            write_commit(&mut store, 100);
        }
    }
}

#[test]
fn the_files_grow_and_shrink_with_the_attachment() {
    let test_dir = TestDir::new();
    let mut store = test_dir.store(large());
    for length in [1, 5000, 300_000, 200_000, 7, 7] {
        write_commit(&mut store, length);
    }
    for name in ["state", "unfinished"] {
        assert!(fs::read(test_dir.state_path().join(name)).unwrap().len() < 3 * TEXT_BYTES);
    }
}

#[test]
fn a_record_that_barely_fits_its_file_is_complete() {
    let [_, last] = commit(&alone(), 700);
    for record in [commit(&last, 1), commit(&last, 1400)].as_flattened() {
        let plain = record::encode(record).len();
        for length in plain - 2..=2 * plain {
            let bytes = record::encode_filling(record, &StateMetadata::default(), length);
            let parse = |_: &str| Ok((*record.accepted.config).clone());
            assert_eq!(record::decode(&bytes, &parse).as_ref(), Ok(record), "{length}");
        }
    }
}

/// A full disk has no other space for it.
#[test]
fn an_attachment_that_grows_by_a_block_fits_the_reserved_space() {
    use std::os::unix::fs::MetadataExt;
    for length in (1..BLOCK).step_by(500) {
        let test_dir = TestDir::new();
        let [_, last] = commit(&large(), length);
        let mut store = test_dir.store(last.clone());
        store.probe().unwrap();
        store.probe().unwrap();
        let file = |name| fs::metadata(test_dir.state_path().join(name)).unwrap();
        let reserved = file("unfinished").blocks() * 512;
        write(&mut store, &commit(&last, length + BLOCK)[0]);
        assert!(file("state").len() <= reserved, "{length}");
    }
}

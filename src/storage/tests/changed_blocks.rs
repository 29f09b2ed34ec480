//! Tests of incremental writes of the state file. If the state is large, only the changed blocks
//! are written, and the result must equal that of a full write (R1).
//!
//! Each write goes to the spare file `unfinished`, which then swaps names with `state`. The written
//! record contains cluster.yaml twice: the version that the node has accepted, and the version that
//! is committed.
//!
//! Most tests change only the *attachment*. This is data that is replicated together with
//! cluster.yaml, but changes far more often.

use std::fs;

use quorate_disk::changed_blocks::BLOCK;
use quorate_protocol::durable::Durable;
use quorate_protocol::types::Rng;
use quorate_settings::cluster;
use quorate_storage::state_file::StateFile;
use quorate_wire::attachment::attach;
use quorate_wire::record;
use quorate_wire::state_metadata::StateMetadata;

use crate::tests::fixtures::{NodeStorage, TestDir, alone, parse_config};

/// The approximate size of the large cluster.yaml.
const TEXT_BYTES: usize = 40_000;

/// Returns a state whose cluster.yaml fills ten blocks. The text contains `,"body":`, which could
/// be mistaken for a JSON key of the state file.
pub(super) fn large() -> Durable {
    let Durable { identity, accepted, .. } = alone();
    let comment: String = (0..TEXT_BYTES / 8).map(|number| format!("{number:8}")).collect();
    let body = format!("{}# ,\"body\":{comment}\n", accepted.body);
    let document = cluster::document(&body, "cluster.yaml", accepted.position, 1).unwrap();
    Durable::founding(identity, document)
}

/// Returns the two records that follow `last` when a new attachment of `length` bytes is committed.
/// In the first record the attachment is accepted, and in the second it is committed.
pub(super) fn commit(last: &Durable, length: usize) -> [Durable; 2] {
    let mut rng = Rng::new(last.sequence);
    let content: String = (0..length).map(|_| char::from(b'a' + (rng.bits() % 26) as u8)).collect();
    let mut accepted = attach(&last.accepted, Some(&content.into())).unwrap();
    accepted.position.version += 1;

    let first = Durable { sequence: last.sequence + 1, accepted: accepted.clone(), ..last.clone() };
    [first.clone(), Durable { sequence: last.sequence + 2, committed: accepted, ..first }]
}

/// Writes `record`, and asserts that it can be read back. Returns the number of bytes that this
/// thread has passed to the kernel for the write.
fn write(store: &mut StateFile, record: &Durable) -> usize {
    let bytes_written_so_far = || -> usize {
        let counters = fs::read_to_string("/proc/thread-self/io").unwrap();
        counters.lines().find_map(|line| line.strip_prefix("wchar: ")).unwrap().parse().unwrap()
    };

    let before = bytes_written_so_far();
    store.write(record.clone()).unwrap();
    let written = bytes_written_so_far() - before;

    assert_eq!(StateFile::read(store.directory(), parse_config).unwrap(), *record);
    written
}

/// Writes a new attachment of `length` bytes twice: first as accepted, and then as committed.
/// Returns the number of bytes that each of the two writes took.
fn write_commit(store: &mut StateFile, length: usize) -> [usize; 2] {
    commit(store.last(), length).map(|record| write(store, &record))
}

#[test]
fn a_new_attachment_does_not_write_the_text_again() {
    let test_dir = TestDir::new();
    let mut store = test_dir.store(Durable { sequence: 100, ..large() });

    for (round, length) in [900, 900, 900, 100, 850, 300, 900, 500].into_iter().enumerate() {
        let written = write_commit(&mut store, length);
        // The first three rounds may rewrite the whole file, because the state file and the spare
        // file do not have the same layout yet. After that, a write takes at most five blocks.
        if round >= 3 {
            assert!(written.iter().all(|bytes| *bytes <= 5 * BLOCK), "{round}: {written:?}");
        }

        // Writes alternate between two files, and `write_commit` makes two writes: an accepted
        // record, and a committed one. Each file would therefore always get the same kind of
        // record. Add a third write with `probe`, so that the files swap roles in the next round.
        store.probe().unwrap();
        store.probe_block().unwrap();
    }
}

#[test]
fn after_a_restart_both_files_are_written_in_full_before_any_block_is_skipped() {
    let test_dir = TestDir::new();
    let mut store = test_dir.store(large());
    write_commit(&mut store, 100);
    drop(store);

    let mut store = StateFile::load(test_dir.directory(), parse_config).unwrap();
    assert!(write_commit(&mut store, 100).iter().all(|bytes| *bytes > TEXT_BYTES));
    assert!(write_commit(&mut store, 100).iter().all(|bytes| *bytes < TEXT_BYTES));
}

#[test]
fn damage_to_the_spare_file_never_corrupts_the_state() {
    let test_dir = TestDir::new();
    let mut store = test_dir.store(large());
    let spare = test_dir.state_path().join("unfinished");
    write_commit(&mut store, 100);

    // Damage the spare file at about one position per block, first by flipping a bit and then by
    // truncating the file there. `write_commit` asserts that the state can still be read back.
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

    // Both files have shrunk to little more than their two copies of cluster.yaml (accepted and
    // committed).
    for name in ["state", "unfinished"] {
        assert!(fs::read(test_dir.state_path().join(name)).unwrap().len() < 3 * TEXT_BYTES);
    }
}

#[test]
fn a_record_that_barely_fits_its_file_is_complete() {
    let [_, last] = commit(&alone(), 700);
    for record in [commit(&last, 1), commit(&last, 1400)].as_flattened() {
        // Pad the record to each file length from two bytes below its own length up to twice its
        // length. It must decode correctly every time.
        let unpadded_length = record::encode(record).len();
        for length in unpadded_length - 2..=2 * unpadded_length {
            let bytes = record::encode_filling(record, &StateMetadata::default(), length);
            let parse = |_: &str| Ok((*record.accepted.config).clone());
            assert_eq!(record::decode(&bytes, &parse).as_ref(), Ok(record), "{length}");
        }
    }
}

/// The state file also holds the *attachment*, data that is replicated with cluster.yaml. The
/// attachment must be able to grow even on a full disk, where a write can use only the space that
/// was reserved in advance.
#[test]
fn an_attachment_that_grows_by_a_block_fits_the_reserved_space() {
    use std::os::unix::fs::MetadataExt;
    for length in (1..BLOCK).step_by(500) {
        let test_dir = TestDir::new();
        let [_, last] = commit(&large(), length);
        let mut store = test_dir.store(last.clone());
        // `probe` tests the disk by rewriting the state. Two calls write both the state file and
        // the spare file, which reserves their space.
        store.probe().unwrap();
        store.probe().unwrap();

        let file = |name| fs::metadata(test_dir.state_path().join(name)).unwrap();
        // `blocks` counts in units of 512 bytes.
        let reserved = file("unfinished").blocks() * 512;
        // Write a state that has grown by one block. The write goes to the spare file `unfinished`,
        // which is then renamed to `state`. The file must not have outgrown its reserved space.
        write(&mut store, &commit(&last, length + BLOCK)[0]);
        assert!(file("state").len() <= reserved, "{length}");
    }
}

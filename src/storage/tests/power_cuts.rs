//! Simulates power cuts during a write of the state file (R1). The tests enumerate every disk
//! content that a power cut may leave behind, and check how the next start handles it.
//!
//! A new record is first written to the spare file `unfinished`. That file then swaps names with
//! `state` (`STEPS`). If no spare file can be reused, a new one is created and renamed over `state`
//! (`NEW_FILE_STEPS`).
//!
//! A file system guarantees nothing before an fsync. Any subset of the steps since the last fsync
//! may have reached the disk, and a file may hold any part of the data that was being written.
//! `tests/process` verifies that a real daemon writes in the steps that are modelled here.

use std::fs;

use quorate_disk::changed_blocks::{BLOCK, ranges};
use quorate_disk::state_dir::StateDir;
use quorate_storage::state_file::StateFile;
use quorate_system::failure::Exit;
use quorate_wire::record;

use test_common::write_steps::{NEW_FILE_STEPS, STEPS, Step};

use super::changed_blocks::{commit, large};
use crate::tests::fixtures::{NodeStorage, TestDir, alone, chmod, later, parse_config};

/// The contents of the state directory after a power cut.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Image {
    /// The contents of the state file.
    state: Vec<u8>,
    /// The contents of the spare file, if it exists. A new record is written to this file first.
    unfinished: Option<Vec<u8>>,
}

impl Image {
    /// Applies `step` if it changes the directory. `content` is the data of the newly written file,
    /// as far as it has reached the disk.
    fn apply_directory_step(&mut self, step: Step, content: &[u8]) {
        match step {
            Step::RemoveLeftover => self.unfinished = None,
            Step::Create => self.unfinished = Some(content.to_vec()),
            Step::Rename => {
                self.state = content.to_vec();
                self.unfinished = None;
            }
            Step::Exchange => {
                let spare = self.unfinished.take().expect("the spare file has been written");
                self.unfinished = Some(std::mem::replace(&mut self.state, spare));
            }
            Step::Write | Step::SyncFile | Step::SyncDirectory => {}
        }
    }
}

/// Returns every subset of `items`, from the empty one to the complete one. Each subset keeps the
/// order of `items`.
fn subsets<T: Copy>(items: &[T]) -> Vec<Vec<T>> {
    let mut found: Vec<Vec<T>> = vec![Vec::new()];
    for item in items {
        for mut subset in found.clone() {
            subset.push(*item);
            found.push(subset);
        }
    }
    found
}
/// Returns every state of the directory (`Image`) that a power cut may leave after the write steps
/// `done`. The directory held `old` before, and `new` is the record that was being written.
fn images(done: &[Step], old: &Image, new: &[u8]) -> Vec<Image> {
    let changes_directory =
        |step: &Step| !matches!(step, Step::Write | Step::SyncFile | Step::SyncDirectory);
    let directory_steps: Vec<Step> = done.iter().copied().filter(changes_directory).collect();
    let overwrites_spare = done.contains(&Step::Write) && !done.contains(&Step::Create);

    // Before the fsync of the directory, any subset of its changes may have reached the disk.
    let possible_steps_on_disk = if done.contains(&Step::SyncDirectory) {
        vec![directory_steps]
    } else {
        subsets(&directory_steps)
    };

    let mut found = Vec::new();
    for content in contents(done, old, new) {
        for steps_on_disk in &possible_steps_on_disk {
            let mut image = old.clone();
            if overwrites_spare {
                image.unfinished = Some(content.clone());
            }
            for step in steps_on_disk {
                image.apply_directory_step(*step, &content);
            }
            found.push(image);
        }
    }

    found.sort();
    found.dedup();
    found
}

/// Returns the contents that the file being written may have after the steps `done`.
fn contents(done: &[Step], old: &Image, new: &[u8]) -> Vec<Vec<u8>> {
    if done.contains(&Step::SyncFile) {
        return vec![new.to_vec()];
    }
    if !done.contains(&Step::Write) {
        return vec![Vec::new()];
    }

    // An overwritten spare file may hold a mixture of old and new data.
    if !done.contains(&Step::Create)
        && let Some(spare) = &old.unfinished
    {
        let half = new.len().min(spare.len()) / 2;
        let new_first_half = [&new[..half], &spare[half..]].concat();
        let new_second_half = [&spare[..half], &new[half..]].concat();
        return vec![spare.clone(), new_first_half, new_second_half, new.to_vec()];
    }

    // A new file may be empty or truncated, or have zeros in place of unwritten data.
    let zeros = vec![0; new.len()];
    let truncated = new[..new.len() / 2].to_vec();
    let hole = [&zeros[..new.len() / 2], &new[new.len() / 2..]].concat();
    vec![Vec::new(), truncated, zeros, hole, new[..new.len() - 3].to_vec(), new.to_vec()]
}

/// Loads the state from `image`, as a starting node does. Returns true if the old or the new record
/// was loaded and the file is writable. Returns false if the state was rejected as damaged.
fn survives(image: &Image) -> bool {
    let test_dir = TestDir::new();
    drop(test_dir.directory());

    let put = |name: &str, bytes: &[u8]| {
        let path = test_dir.state_path().join(name);
        fs::write(&path, bytes).unwrap();
        chmod(&path, 0o600);
    };
    put("state", &image.state);
    if let Some(bytes) = &image.unfinished {
        put("unfinished", bytes);
    }

    let directory = StateDir::open(&test_dir.state_path()).unwrap();
    match StateFile::load(directory, parse_config) {
        Ok(mut store) => {
            assert!([alone(), later(&alone())].contains(store.last()), "{:?}", store.last());
            store.probe().unwrap();
            true
        }
        Err(refused) => {
            assert_eq!(refused.exit, Exit::BadData, "{refused}");
            false
        }
    }
}

/// How many of the possible images a starting node loads, and how many it rejects as damaged.
struct Outcomes {
    loaded: usize,
    refused: usize,
}
/// Simulates a power cut after each of `steps`, and tries to start from every possible image.
fn simulate_power_cuts(steps: &[Step]) -> Outcomes {
    let new = record::encode(&later(&alone()));

    // The spare file has several possible contents before the write.
    let old_spares = if steps.contains(&Step::Create) {
        // The spare file is missing, or holds the remainder of an interrupted write.
        vec![None, Some(new[..new.len() / 3].to_vec())]
    } else {
        // The spare file holds an earlier record, or filler that is longer than the new record.
        vec![Some(record::encode(&alone())), Some(vec![b' '; new.len() * 2])]
    };

    let mut all = Vec::new();
    for unfinished in old_spares {
        let old = Image { state: record::encode(&alone()), unfinished };
        for steps_done in 0..=steps.len() {
            all.extend(images(&steps[..steps_done], &old, &new));
        }
    }
    all.sort();
    all.dedup();

    let loaded = all.iter().filter(|image| survives(image)).count();
    Outcomes { loaded, refused: all.len() - loaded }
}

/// R1, F50
#[test]
fn every_power_cut_leaves_either_the_old_or_the_new_record() {
    for steps in [&STEPS[..], &NEW_FILE_STEPS] {
        let Outcomes { loaded, refused } = simulate_power_cuts(steps);
        assert!(loaded >= 6, "only {loaded} images");
        assert_eq!(refused, 0, "some images were refused, and {loaded} were loaded");
    }
}

/// R1
#[test]
fn after_a_torn_write_of_changed_blocks_the_old_record_loads_and_writes_succeed() {
    let test_dir = TestDir::new();
    let state = test_dir.state_path().join("state");
    let spare = test_dir.state_path().join("unfinished");
    let mut store = test_dir.store(large());
    let [first, old] = commit(&large(), 3000);
    let [new, last] = commit(&old, 2900);

    store.write(first).unwrap();
    store.write(old.clone()).unwrap();
    let old_state = fs::read(&state).unwrap();
    let old_spare = fs::read(&spare).unwrap();

    // Write the new record once, to find out which blocks it changes.
    store.write(new.clone()).unwrap();
    drop(store);
    let written = fs::read(&state).unwrap();
    let blocks: Vec<usize> =
        ranges(&old_spare, &written).into_iter().flat_map(|range| range.step_by(BLOCK)).collect();
    assert!((3..=5).contains(&blocks.len()), "{blocks:?}");

    // Any subset of the changed blocks may have reached the disk.
    for on_disk in subsets(&blocks) {
        let mut torn = old_spare.clone();
        for start in &on_disk {
            torn[*start..][..BLOCK].copy_from_slice(&written[*start..][..BLOCK]);
        }

        // The spare file still holds the old record if no block has reached the disk, and the new
        // record if all have. Any mixture must fail to decode.
        let is_whole = on_disk.is_empty() || on_disk.len() == blocks.len();
        assert_eq!(record::decode(&torn, &parse_config).is_ok(), is_whole, "{on_disk:?}");

        // The node starts from the old state file and the torn spare file.
        fs::write(&state, &old_state).unwrap();
        fs::write(&spare, torn).unwrap();
        let mut store = StateFile::load(test_dir.directory(), parse_config).unwrap();
        assert_eq!(*store.last(), old);
        for record in [&new, &last, &later(&last)] {
            store.write(record.clone()).unwrap();
            assert_eq!(StateFile::read(store.directory(), parse_config).unwrap(), *record);
        }
    }
}

/// F50, F51
#[test]
fn without_the_fsync_some_power_cuts_would_leave_a_state_that_is_rejected() {
    let without_fsync = |step| if step == Step::SyncFile { Step::Write } else { step };
    for Outcomes { loaded, refused } in [
        simulate_power_cuts(&STEPS.map(without_fsync)),
        simulate_power_cuts(&NEW_FILE_STEPS.map(without_fsync)),
    ] {
        assert!(loaded > 0 && refused > 0, "{loaded} sound, {refused} refused");
    }
}

/// F50, R1
#[test]
fn after_the_last_fsync_only_the_new_record_is_left() {
    let new = record::encode(&later(&alone()));
    let old = Image { state: record::encode(&alone()), unfinished: Some(vec![0]) };

    let only = Image { state: new.clone(), unfinished: Some(old.state.clone()) };
    assert_eq!(images(&STEPS, &old, &new), [only]);

    let only = Image { state: new.clone(), unfinished: None };
    assert_eq!(images(&NEW_FILE_STEPS, &old, &new), [only]);
}

/// F52
#[test]
fn a_record_with_any_one_bit_flipped_is_refused() {
    let whole = record::encode(&alone());
    let mut bytes = whole.clone();
    for bit in 0..whole.len() * 8 {
        bytes[bit / 8] ^= 1 << (bit % 8);
        assert!(record::decode(&bytes, &parse_config).is_err(), "bit {bit}");
        bytes[bit / 8] ^= 1 << (bit % 8);
    }

    assert_eq!(bytes, whole);
}

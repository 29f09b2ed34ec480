//! What a power cut may leave of one write, in every legal way, and what the next start makes of it
//! (R1).
//!
//! A file system owes nothing before an fsync: of the steps since the last one, any may be on disk
//! without the others, and a file may hold anything that was on its way. `tests/process` shows that
//! a real daemon writes in these steps.

use std::fs;

use quorate_config::wire::record;
use quorate_node::storage::changed_blocks::{BLOCK, ranges};
use quorate_node::storage::state_dir::StateDir;
use quorate_node::storage::state_file::StateFile;
use quorate_system::failure::Exit;

use test_common::write_steps::{NEW_FILE_STEPS, STEPS, Step};

use super::changed_blocks::{commit, large};
use crate::tests::fixtures::{NodeStorage, TestDir, alone, chmod, later, parse_config};

/// What is in the directory after a power cut.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Image {
    state: Vec<u8>,
    unfinished: Option<Vec<u8>>,
}

/// Everything that a power cut after `done` may leave where `old` was and `new` was being written.
fn images(done: &[Step], old: &Image, new: &[u8]) -> Vec<Image> {
    let is_entry =
        |step: &Step| !matches!(step, Step::Write | Step::SyncFile | Step::SyncDirectory);
    let is_in_place = done.contains(&Step::Write) && !done.contains(&Step::Create);
    let entries: Vec<Step> = done.iter().copied().filter(is_entry).collect();
    let is_settled = done.contains(&Step::SyncDirectory);
    let mut found = Vec::new();
    for content in contents(done, old, new) {
        for chosen in 0..1_u32 << entries.len() {
            if is_settled && chosen + 1 != 1 << entries.len() {
                continue;
            }
            let mut image = old.clone();
            if is_in_place {
                image.unfinished = Some(content.clone());
            }
            let on_disk = entries.iter().enumerate().filter(|(at, _)| chosen & (1 << at) != 0);
            for (_, step) in on_disk {
                match step {
                    Step::RemoveLeftover => image.unfinished = None,
                    Step::Create => image.unfinished = Some(content.clone()),
                    Step::Rename => {
                        image.state.clone_from(&content);
                        image.unfinished = None;
                    }
                    Step::Exchange => {
                        let spare = image.unfinished.take().expect("it was written into");
                        image.unfinished = Some(std::mem::replace(&mut image.state, spare));
                    }
                    Step::Write | Step::SyncFile | Step::SyncDirectory => {}
                }
            }
            found.push(image);
        }
    }
    found.sort();
    found.dedup();
    found
}

/// What the file that is written may hold.
fn contents(done: &[Step], old: &Image, new: &[u8]) -> Vec<Vec<u8>> {
    if done.contains(&Step::SyncFile) {
        return vec![new.to_vec()];
    }
    if !done.contains(&Step::Write) {
        return vec![Vec::new()];
    }
    if !done.contains(&Step::Create)
        && let Some(spare) = &old.unfinished
    {
        let half = new.len().min(spare.len()) / 2;
        let head = [&new[..half], &spare[half..]].concat();
        let tail = [&spare[..half], &new[half..]].concat();
        return vec![spare.clone(), head, tail, new.to_vec()];
    }
    let zeros = vec![0; new.len()];
    let head = new[..new.len() / 2].to_vec();
    let hole = [&zeros[..new.len() / 2], &new[new.len() / 2..]].concat();
    vec![Vec::new(), head, zeros, hole, new[..new.len() - 3].to_vec(), new.to_vec()]
}

/// Starts on `image`; whether the old or the new record came back, and could be written on.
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

/// All images of all power cuts while `steps` are taken, by whether a start survives them.
fn cuts(steps: &[Step]) -> (usize, usize) {
    let new = record::encode(&later(&alone()));
    let leftovers = match steps.contains(&Step::Create) {
        true => vec![None, Some(new[..new.len() / 3].to_vec())],
        false => vec![Some(record::encode(&alone())), Some(vec![b' '; new.len() * 2])],
    };
    let with = |unfinished| Image { state: record::encode(&alone()), unfinished };
    let olds: Vec<Image> = leftovers.into_iter().map(with).collect();
    let mut all = Vec::new();
    for old in &olds {
        all.extend((0..=steps.len()).flat_map(|count| images(&steps[..count], old, &new)));
    }
    all.sort();
    all.dedup();
    let sound = all.iter().filter(|image| survives(image)).count();
    (sound, all.len() - sound)
}

/// R1, F50
#[test]
fn no_power_cut_leaves_anything_but_the_old_or_the_new_record() {
    for steps in [&STEPS[..], &NEW_FILE_STEPS] {
        let (sound, refused) = cuts(steps);
        assert!(sound >= 6, "only {sound} images");
        assert_eq!(refused, 0, "of {sound} and these");
    }
}

/// R1
#[test]
fn whichever_changed_blocks_a_power_cut_leaves_the_old_record_opens_and_writing_goes_on() {
    let test_dir = TestDir::new();
    let [state, spare] = ["state", "unfinished"].map(|name| test_dir.state_path().join(name));
    let mut store = test_dir.store(large());
    let [first, old] = commit(&large(), 3000);
    let [new, last] = commit(&old, 2900);
    store.write(first).unwrap();
    store.write(old.clone()).unwrap();
    let [old_state, old_spare] = [&state, &spare].map(|path| fs::read(path).unwrap());
    store.write(new.clone()).unwrap();
    drop(store);
    let written = fs::read(&state).unwrap();
    let blocks: Vec<usize> =
        ranges(&old_spare, &written).into_iter().flat_map(|it| it.step_by(BLOCK)).collect();
    assert!((3..=5).contains(&blocks.len()), "{blocks:?}");
    for chosen in 0..1_u32 << blocks.len() {
        let mut torn = old_spare.clone();
        for (_, start) in blocks.iter().enumerate().filter(|(at, _)| chosen & (1 << at) != 0) {
            torn[*start..][..BLOCK].copy_from_slice(&written[*start..][..BLOCK]);
        }
        let is_whole = chosen == 0 || chosen + 1 == 1 << blocks.len();
        assert_eq!(record::decode(&torn, &parse_config).is_ok(), is_whole, "{chosen:b}");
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
fn a_write_without_its_fsync_would_be_caught_by_its_checksum() {
    let lacking = |step| if step == Step::SyncFile { Step::Write } else { step };
    for (sound, refused) in [cuts(&STEPS.map(lacking)), cuts(&NEW_FILE_STEPS.map(lacking))] {
        assert!(sound > 0 && refused > 0, "{sound} sound, {refused} refused");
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

//! Tests of the state file: its format, the handling of write failures, and the permissions and
//! locking of the state directory.
//!
//! The state directory holds the file `state`, and the spare file `unfinished`, to which a new
//! record is written first. A *probe* is a write that only proves that the disk still works.
//!
//! The sample record `alone()` is the first state of a single-node cluster, and `later` returns the
//! record that follows a given one. Many tests make a write fail by renaming the directory.

use std::assert_matches;
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::sync::{Arc, Mutex};

use quorate_disk::state_dir::StateDir;
use quorate_disk::write_error::{DiskVerdict, Step, verdict};
use quorate_protocol::effects::Input;
use quorate_storage::input_sink::InputSink;
use quorate_storage::state_file::{DiskRole, STATE_FILE_MAX, STORAGE_FILE, StateFile, StateWriter};
use quorate_storage::volume::{Space, SpaceChange, Volume};
use quorate_system::failure::{Exit, Failure};
use quorate_wire::record;
use quorate_wire::state_metadata::StateMetadata;
use rustix::io::Errno;

use crate::tests::fixtures::{NodeStorage, TestDir, alone, chmod, later, parse_config};

/// Loads the state from `test_dir`, as a starting daemon does.
fn load(test_dir: &TestDir) -> Result<StateFile, Failure> {
    StateFile::load(StateDir::open(&test_dir.state_path())?, parse_config)
}

/// Writes `bytes` as the state file of a new directory, and returns the error with which loading
/// fails.
fn refusal_of(bytes: &[u8]) -> Failure {
    let test_dir = TestDir::new();
    drop(test_dir.directory());
    let path = test_dir.state_path().join("state");
    fs::write(&path, bytes).unwrap();
    chmod(&path, 0o600);

    let failure = load(&test_dir).unwrap_err();
    assert_eq!(fs::read(&path).unwrap(), bytes, "a refused file is left as it is");
    failure
}

#[test]
fn a_written_state_is_loaded_unchanged() {
    let test_dir = TestDir::new();
    let mut store = test_dir.store(alone());
    let record = later(&alone());
    store.write(record.clone()).unwrap();
    drop(store);
    assert_eq!(*load(&test_dir).unwrap().last(), record);
}

/// R5
#[test]
fn rewriting_the_state_at_startup_does_not_increase_its_sequence_number() {
    let test_dir = TestDir::new();
    drop(test_dir.store(alone()));
    for _ in 0..3 {
        load(&test_dir).unwrap().probe().unwrap();
        assert_eq!(*load(&test_dir).unwrap().last(), alone());
    }
}

#[test]
fn the_directory_and_the_state_are_private() {
    let test_dir = TestDir::new();
    let store = test_dir.store(alone());
    let mode = |path: &std::path::Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(store.directory().path()), 0o700);
    assert_eq!(mode(&store.directory().path().join("state")), 0o600);
}

#[test]
fn the_error_for_a_missing_state_explains_how_to_found_a_cluster() {
    let test_dir = TestDir::new();
    // A storage id without a state means that `quorate init` has run, but no cluster was founded.
    test_dir
        .directory()
        .replace(STORAGE_FILE, format!("{}\n", alone().identity.storage).as_bytes())
        .unwrap();
    let failure = load(&test_dir).unwrap_err();
    assert_eq!(failure.exit, Exit::NoInput);
    assert!(failure.message.contains("quorate init --from cluster.yaml"), "{failure}");
}

#[test]
fn the_error_for_a_state_that_may_have_been_lost_warns_about_lost_votes() {
    let test_dir = TestDir::new();
    drop(test_dir.directory());
    let failure = load(&test_dir).unwrap_err();
    assert_eq!(failure.exit, Exit::NoInput);
    assert!(failure.message.contains("its votes are lost with its disk"), "{failure}");
}

#[test]
fn the_error_for_a_missing_directory_suggests_quorate_init() {
    let failure = load(&TestDir::new()).unwrap_err();
    assert_eq!(failure.exit, Exit::NoInput);
    assert!(failure.message.contains("quorate init"), "{failure}");
}

/// F53
#[test]
fn a_truncated_file_is_refused() {
    let whole = record::encode(&alone());
    for length in [0, 1, 20, whole.len() / 2, whole.len() - 1] {
        let failure = refusal_of(&whole[..length]);
        assert_eq!(failure.exit, Exit::BadData);
        assert!(failure.message.contains("votes are lost"), "{failure}");
    }
}

/// F52
#[test]
fn a_file_with_one_changed_byte_is_refused() {
    let whole = record::encode(&alone());
    for at in (0..whole.len()).step_by(7) {
        let mut bytes = whole.clone();
        bytes[at] ^= 1;
        assert_eq!(refusal_of(&bytes).exit, Exit::BadData, "byte {at}");
    }
}

/// F54
#[test]
fn a_foreign_file_is_refused() {
    assert_eq!(refusal_of(b"[Unit]\nDescription=something else\n").exit, Exit::BadData);
}

/// F112
#[test]
fn a_file_of_a_newer_release_is_refused_but_not_reported_as_lost() {
    let whole = String::from_utf8(record::encode(&alone())).unwrap();
    // Raise the format version in the header line from 1 to 2.
    let newer = whole.replacen(" 1 ", " 2 ", 1);
    let failure = refusal_of(newer.as_bytes());
    assert!(failure.message.contains("later release"), "{failure}");
    assert!(!failure.message.contains("lost"), "{failure}");
}

/// F53, H65
#[test]
fn a_file_above_the_size_limit_is_refused() {
    let length = usize::try_from(STATE_FILE_MAX).unwrap() + 1;
    assert!(refusal_of(&vec![b'x'; length]).message.contains("larger"));
}

/// F53
#[test]
fn a_symbolic_link_is_refused() {
    let test_dir = TestDir::new();
    drop(test_dir.store(alone()));
    let state = test_dir.state_path().join("state");
    fs::rename(&state, test_dir.path("elsewhere")).unwrap();
    symlink(test_dir.path("elsewhere"), &state).unwrap();
    assert!(load(&test_dir).unwrap_err().message.contains("symbolic link"));
}

/// F53, H65
#[test]
fn a_fifo_is_refused_without_waiting_for_its_writer() {
    let test_dir = TestDir::new();
    drop(test_dir.directory());
    let state = test_dir.state_path().join("state");
    let mode = rustix::fs::Mode::RUSR | rustix::fs::Mode::WUSR;
    rustix::fs::mknodat(rustix::fs::CWD, &state, rustix::fs::FileType::Fifo, mode, 0).unwrap();
    assert!(load(&test_dir).unwrap_err().message.contains("not a plain file"));
}

/// F53
#[test]
fn a_directory_in_place_of_the_state_is_refused() {
    let test_dir = TestDir::new();
    drop(test_dir.directory());
    fs::create_dir(test_dir.state_path().join("state")).unwrap();
    assert!(load(&test_dir).unwrap_err().message.contains("not a plain file"));
}

/// F62
#[test]
fn a_state_that_others_may_read_is_refused() {
    let test_dir = TestDir::new();
    drop(test_dir.store(alone()));
    chmod(&test_dir.state_path().join("state"), 0o644);
    let failure = load(&test_dir).unwrap_err();
    assert_eq!(failure.exit, Exit::Permission);
    assert!(failure.message.contains("chmod 600"), "{failure}");
}

/// F62
#[test]
fn a_directory_that_others_may_write_is_refused() {
    let test_dir = TestDir::new();
    drop(test_dir.store(alone()));
    chmod(&test_dir.state_path(), 0o770);
    assert_eq!(load(&test_dir).unwrap_err().exit, Exit::Permission);
}

#[test]
fn a_directory_that_others_may_only_read_is_made_private() {
    let test_dir = TestDir::new();
    drop(test_dir.store(alone()));
    chmod(&test_dir.state_path(), 0o755);
    load(&test_dir).unwrap();
    let mode = fs::metadata(test_dir.state_path()).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o700);
}

/// F60
#[test]
fn the_error_for_a_locked_directory_names_the_process_that_holds_the_lock() {
    let test_dir = TestDir::new();
    let _first = test_dir.store(alone());
    let failure = StateDir::open(&test_dir.state_path()).unwrap_err();
    assert_eq!(failure.exit, Exit::TryAgain);
    let pid = std::process::id().to_string();
    assert!(failure.message.contains(&pid), "{failure}");
}

/// Closes `store`, which releases the lock on the directory, and loads the state from disk.
fn load_again(store: StateFile, test_dir: &TestDir) -> StateFile {
    drop(store);
    load(test_dir).unwrap()
}

#[test]
fn founding_never_overwrites_an_existing_state() {
    let test_dir = TestDir::new();
    drop(test_dir.store(alone()));
    let failure =
        StateFile::found(test_dir.directory(), alone(), StateMetadata::default()).unwrap_err();
    assert_eq!(failure.exit, Exit::CannotCreate);
}

#[test]
fn a_partial_file_from_a_crash_does_not_hinder_the_next_write() {
    let test_dir = TestDir::new();
    let mut store = test_dir.store(alone());
    fs::write(test_dir.state_path().join("unfinished"), b"half").unwrap();
    store.write(later(&alone())).unwrap();
    assert_eq!(*load_again(store, &test_dir).last(), later(&alone()));
}

/// F59
#[test]
fn a_write_fails_if_the_state_directory_has_been_replaced() {
    let test_dir = TestDir::new();
    let mut store = test_dir.store(alone());
    fs::rename(test_dir.state_path(), test_dir.path("moved")).unwrap();
    fs::create_dir(test_dir.state_path()).unwrap();

    let error = store.write(later(&alone())).unwrap_err();
    assert!(error.failure.message.contains("another directory"), "{error:?}");
    assert_eq!(fs::read_dir(test_dir.state_path()).unwrap().count(), 0);
}

/// F47
#[test]
fn after_a_write_has_failed_all_later_writes_fail_too() {
    let test_dir = TestDir::new();
    let mut store = test_dir.store(alone());

    fs::rename(test_dir.state_path(), test_dir.path("moved")).unwrap();
    let first = store.write(later(&alone())).unwrap_err();

    // The directory is back, but the store keeps returning the first error.
    fs::rename(test_dir.path("moved"), test_dir.state_path()).unwrap();
    assert_eq!(store.write(later(&alone())).unwrap_err(), first);
    drop(store);
    assert_eq!(*load(&test_dir).unwrap().last(), alone());
}

/// Stands in for the core of a node, and records the inputs that the store thread delivers.
#[derive(Default)]
struct Listener(Mutex<Vec<Input>>);

impl InputSink for Listener {
    fn deliver(&self, input: Input) {
        self.0.lock().unwrap().push(input);
    }
}

#[test]
fn a_newer_record_replaces_a_queued_record_that_was_not_written_yet() {
    let test_dir = TestDir::new();
    let store = test_dir.store(alone());

    let (queue, records) = StateWriter::new();
    let second = later(&alone());
    let third = later(&later(&alone()));
    queue.put(second);
    queue.put(third.clone());
    // Closing the queue makes `run` return once it has written what is queued.
    drop(queue);

    let listener = Listener::default();
    store.run(&records, &listener, || DiskRole::Voter, |_| {});

    let sequence = third.sequence;
    assert_eq!(*listener.0.lock().unwrap(), [Input::Persisted { sequence }]);
    assert_eq!(*load(&test_dir).unwrap().last(), third);
}

#[test]
fn free_space_is_measured_after_each_write() {
    let test_dir = TestDir::new();
    let store = test_dir.store(alone());
    let writing = Arc::clone(store.writing());
    let (queue, records) = StateWriter::new();
    queue.put(later(&alone()));
    drop(queue);

    assert!(writing.volume().report().is_none());
    store.run(&records, &Listener::default(), || DiskRole::Voter, |_| {});
    assert!(writing.volume().report().is_some());
}

#[test]
fn a_failed_write_is_reported_to_the_core_with_an_error_message() {
    let test_dir = TestDir::new();
    let store = test_dir.store(alone());
    fs::rename(test_dir.state_path(), test_dir.path("moved")).unwrap();

    let (queue, records) = StateWriter::new();
    queue.put(later(&alone()));
    drop(queue);

    let listener = Listener::default();
    store.run(&records, &listener, || DiskRole::Voter, |_| {});

    let inputs = listener.0.lock().unwrap();
    assert_matches!(&inputs[..], [Input::PersistFailed { error }] if error.contains("is gone"));
}

#[test]
fn a_probe_rewrites_the_same_record_and_a_failed_probe_stops_all_writes() {
    let test_dir = TestDir::new();
    let mut store = test_dir.store(alone());
    let inode = || {
        use std::os::unix::fs::MetadataExt;
        fs::metadata(test_dir.state_path().join("state")).unwrap().ino()
    };

    // Every write swaps the state file with the spare file, so the inode changes.
    let before = inode();
    store.probe().unwrap();
    assert_ne!(inode(), before, "the state was rewritten");
    assert_eq!(store.writing().since(), None, "no write is in progress");

    fs::rename(test_dir.state_path(), test_dir.path("moved")).unwrap();
    let failure = store.probe().unwrap_err();
    fs::rename(test_dir.path("moved"), test_dir.state_path()).unwrap();
    assert_eq!(store.probe().unwrap_err(), failure);
    assert_eq!(store.write(later(&alone())).unwrap_err(), failure);

    drop(store);
    assert_eq!(*load(&test_dir).unwrap().last(), alone());
}

/// F57
#[test]
fn an_idle_probe_writes_one_block_and_a_failed_probe_stops_all_writes() {
    let test_dir = TestDir::new();
    let mut store = test_dir.store(alone());
    store.probe().unwrap();
    let read = |name: &str| fs::read(test_dir.state_path().join(name)).unwrap();

    // The probe overwrites only the first block of the spare file, and does not touch the state
    // file.
    fs::write(test_dir.state_path().join("unfinished"), [b'x'; 20_000]).unwrap();
    let state = read("state");
    store.probe_block().unwrap();
    assert_eq!(read("state"), state);
    let spare = read("unfinished");
    let (first_block, rest) = spare.split_at(4096);
    assert!(first_block.iter().all(|byte| *byte != b'x') && *rest == [b'x'; 20_000 - 4096]);

    // After one probe has failed, the next one fails too, although the directory is back.
    store.write(later(&alone())).unwrap();
    fs::rename(test_dir.state_path(), test_dir.path("moved")).unwrap();
    let failure = store.probe_block().unwrap_err();
    fs::rename(test_dir.path("moved"), test_dir.state_path()).unwrap();
    assert_eq!(store.probe_block().unwrap_err(), failure);

    drop(store);
    assert_eq!(*load(&test_dir).unwrap().last(), later(&alone()));
}

/// R1: the state file and the spare file swap names at every write. A write thus always overwrites
/// the older of the two files, whose disk space is already allocated.
#[test]
fn the_state_and_spare_files_alternate_and_both_have_room_for_a_larger_record() {
    use std::os::unix::fs::MetadataExt;

    let test_dir = TestDir::new();
    let mut store = test_dir.store(alone());
    let inode = |name: &str| fs::metadata(test_dir.state_path().join(name)).unwrap().ino();

    store.probe().unwrap();
    let state = inode("state");
    let spare = inode("unfinished");
    store.write(later(&alone())).unwrap();
    assert_eq!(["state", "unfinished"].map(inode), [spare, state]);

    // The disk space allocated to each file is at least twice the file's length. `blocks` counts in
    // units of 512 bytes.
    store.probe().unwrap();
    for name in ["state", "unfinished"] {
        let found = fs::metadata(test_dir.state_path().join(name)).unwrap();
        assert!(found.blocks() * 512 >= found.len() * 2, "{name}: {found:?}");
    }
}

/// R1: an operator may have made a hard link to the state file in order to keep a copy.
#[test]
fn a_state_file_with_a_second_hard_link_is_not_overwritten() {
    let test_dir = TestDir::new();
    let mut store = test_dir.store(alone());
    store.probe().unwrap();

    let copy = test_dir.path("copy");
    fs::hard_link(test_dir.state_path().join("state"), &copy).unwrap();
    let before = fs::read(&copy).unwrap();

    store.write(later(&alone())).unwrap();
    store.write(later(&later(&alone()))).unwrap();
    assert_eq!(fs::read(&copy).unwrap(), before);
}

#[test]
fn a_text_that_is_both_accepted_and_committed_is_parsed_once() {
    let calls = std::cell::Cell::new(0);
    let counting = |body: &str| {
        calls.set(calls.get() + 1);
        parse_config(body)
    };

    assert_eq!(record::decode(&record::encode(&alone()), &counting), Ok(alone()));
    assert_eq!(calls.get(), 1);
}

#[test]
fn a_record_that_is_padded_with_spaces_decodes_to_the_same_record() {
    let plain = record::encode(&alone());
    let filled = record::encode_filling(&alone(), &StateMetadata::default(), plain.len() + 700);
    assert_eq!(filled.len(), plain.len() + 700);
    assert_eq!(record::decode(&filled, &parse_config), Ok(alone()));

    let unpadded = record::encode_filling(&alone(), &StateMetadata::default(), 1 << 20);
    assert_eq!(unpadded, plain, "a much larger file is truncated instead");
}

/// R4, F48, F61: checks the table of errors in `quorate_disk::write_error`. `DiskVerdict::Refused`
/// means a temporary failure, after which the write may be retried.
#[test]
fn the_failed_step_and_its_errno_decide_whether_a_write_may_be_retried() {
    use Step::{Create, Rename, SyncDirectory, SyncFile, Write};

    // Returns for each of the five steps whether a write that fails there may be retried.
    let may_retry = |errno: Errno| {
        let steps = [Create, Write, SyncFile, Rename, SyncDirectory];
        steps.map(|step| verdict(step, errno) == DiskVerdict::Refused)
    };

    // A write that fails because the disk is full may be retried, whichever step has failed.
    for errno in [Errno::NOSPC, Errno::DQUOT] {
        assert_eq!(may_retry(errno), [true; 5], "{errno}");
    }

    // After these errors, the write may be retried, unless an fsync has failed. The array has one
    // entry for each step: create, write, fsync the file, rename, and fsync the directory.
    for errno in [Errno::ROFS, Errno::MFILE, Errno::NFILE, Errno::NOMEM] {
        assert_eq!(may_retry(errno), [true, true, false, true, false], "{errno}");
    }

    // Any other error is final.
    for errno in [Errno::IO, Errno::STALE, Errno::NODEV, Errno::ACCESS, Errno::FBIG] {
        assert_eq!(may_retry(errno), [false; 5], "{errno}");
    }
}

#[test]
fn low_disk_space_is_reported_once_when_it_begins_and_once_when_it_ends() {
    let volume = Volume::default();
    let plenty = Space { free_bytes: 1 << 40, free_files: None };
    let scarce = Space { free_bytes: 3 << 20, free_files: Some(1 << 20) };
    let no_files = Space { free_bytes: 1 << 40, free_files: Some(3) };

    assert_eq!(volume.report(), None);
    assert_eq!(volume.note_space(plenty), None);

    let change = volume.note_space(scarce);
    assert_eq!(change, Some(SpaceChange::Scarce("only 3072 KiB are free".to_owned())));
    assert_eq!(volume.note_space(no_files), None);
    assert_eq!(volume.report().unwrap().scarcity.unwrap(), "only 3 more files can be created");

    assert_eq!(volume.note_space(plenty), Some(SpaceChange::Enough));
}

/// F48
#[test]
fn the_error_for_a_full_disk_says_what_to_do() {
    let error = std::io::Error::from(rustix::io::Errno::NOSPC);
    let failure = Failure::of_system(Exit::InputOutput, "cannot write", &error);
    assert_eq!(failure.exit, Exit::InputOutput);
    assert!(failure.message.contains("free up space"), "{failure}");
}

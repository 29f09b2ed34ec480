//! The state file: its format, what a failure does, and who may use the directory.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::sync::{Arc, Mutex};

use quorate_config::wire::record;
use quorate_config::wire::state_metadata::StateMetadata;
use quorate_node::input_sink::InputSink;
use quorate_node::setup::identity;
use quorate_node::storage::state_dir::StateDir;
use quorate_node::storage::state_file::{DiskRole, STATE_FILE_MAX, StateFile, StateWriter};
use quorate_node::storage::volume::{Space, SpaceChange, Volume};
use quorate_node::storage::write_error::{DiskVerdict, Step, verdict};
use quorate_protocol::effects::Input;
use quorate_system::failure::{Exit, Failure};
use rustix::io::Errno;

use crate::tests::fixtures::{NodeStorage, TestDir, alone, chmod, later, parse_config};

fn load(test_dir: &TestDir) -> Result<StateFile, Failure> {
    StateFile::load(StateDir::open(&test_dir.state_path())?, parse_config)
}

/// A directory whose `state` is `bytes`, and why that is refused.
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
fn a_state_comes_back_as_it_was_written() {
    let test_dir = TestDir::new();
    let mut store = test_dir.store(alone());
    let record = later(&alone());
    store.write(record.clone()).unwrap();
    drop(store);
    assert_eq!(*load(&test_dir).unwrap().last(), record);
}

/// R5
#[test]
fn a_start_writes_the_state_back_and_counts_as_no_write() {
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
fn a_missing_state_says_how_to_found_one() {
    let test_dir = TestDir::new();
    identity::new_storage(&test_dir.directory()).unwrap();
    let failure = load(&test_dir).unwrap_err();
    assert_eq!(failure.exit, Exit::NoInput);
    assert!(failure.message.contains("quorate init --from cluster.yaml"), "{failure}");
}

#[test]
fn a_state_that_may_be_lost_is_not_to_be_founded_again() {
    let test_dir = TestDir::new();
    drop(test_dir.directory());
    let failure = load(&test_dir).unwrap_err();
    assert_eq!(failure.exit, Exit::NoInput);
    assert!(failure.message.contains("its votes are lost with its disk"), "{failure}");
}

#[test]
fn a_missing_directory_says_to_run_init() {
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
fn a_file_of_a_newer_release_is_refused_without_talk_of_loss() {
    let whole = String::from_utf8(record::encode(&alone())).unwrap();
    let newer = whole.replacen(" 1 ", " 2 ", 1);
    let failure = refusal_of(newer.as_bytes());
    assert!(failure.message.contains("later release"), "{failure}");
    assert!(!failure.message.contains("lost"), "{failure}");
}

/// F53, H65
#[test]
fn a_file_beyond_the_limit_is_refused_unread() {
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
fn a_second_user_of_the_directory_is_told_who_has_it() {
    let test_dir = TestDir::new();
    let _first = test_dir.store(alone());
    let failure = StateDir::open(&test_dir.state_path()).unwrap_err();
    assert_eq!(failure.exit, Exit::TryAgain);
    let pid = std::process::id().to_string();
    assert!(failure.message.contains(&pid), "{failure}");
}

fn load_again(store: StateFile, test_dir: &TestDir) -> StateFile {
    drop(store);
    load(test_dir).unwrap()
}

#[test]
fn a_second_state_is_never_founded_over_the_first() {
    let test_dir = TestDir::new();
    drop(test_dir.store(alone()));
    let failure =
        StateFile::found(test_dir.directory(), alone(), StateMetadata::default()).unwrap_err();
    assert_eq!(failure.exit, Exit::CannotCreate);
}

#[test]
fn the_leftover_of_a_crash_does_not_hinder_the_next_write() {
    let test_dir = TestDir::new();
    let mut store = test_dir.store(alone());
    fs::write(test_dir.state_path().join("unfinished"), b"half").unwrap();
    store.write(later(&alone())).unwrap();
    assert_eq!(*load_again(store, &test_dir).last(), later(&alone()));
}

/// F59
#[test]
fn another_directory_in_place_of_ours_fails_the_write() {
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
fn after_one_failure_nothing_is_written_any_more() {
    let test_dir = TestDir::new();
    let mut store = test_dir.store(alone());
    fs::rename(test_dir.state_path(), test_dir.path("moved")).unwrap();
    let first = store.write(later(&alone())).unwrap_err();
    fs::rename(test_dir.path("moved"), test_dir.state_path()).unwrap();
    assert_eq!(store.write(later(&alone())).unwrap_err(), first);
    drop(store);
    assert_eq!(*load(&test_dir).unwrap().last(), alone());
}

#[derive(Default)]
struct Listener(Mutex<Vec<Input>>);

impl InputSink for Listener {
    fn deliver(&self, input: Input) {
        self.0.lock().unwrap().push(input);
    }
}

#[test]
fn a_newer_record_replaces_one_that_was_not_written_yet() {
    let test_dir = TestDir::new();
    let store = test_dir.store(alone());
    let (queue, records) = StateWriter::new();
    let [second, third] = [later(&alone()), later(&later(&alone()))];
    queue.put(second);
    queue.put(third.clone());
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
fn a_failed_write_is_told_to_the_node_in_words() {
    let test_dir = TestDir::new();
    let store = test_dir.store(alone());
    fs::rename(test_dir.state_path(), test_dir.path("moved")).unwrap();
    let (queue, records) = StateWriter::new();
    queue.put(later(&alone()));
    drop(queue);
    let listener = Listener::default();
    store.run(&records, &listener, || DiskRole::Voter, |_| {});
    let told = listener.0.lock().unwrap();
    assert!(matches!(&told[..], [Input::PersistFailed { error }] if error.contains("is gone")));
}

#[test]
fn a_probe_writes_the_same_record_and_is_the_last_write_if_it_fails() {
    let test_dir = TestDir::new();
    let mut store = test_dir.store(alone());
    let inode = || {
        use std::os::unix::fs::MetadataExt;
        fs::metadata(test_dir.state_path().join("state")).unwrap().ino()
    };
    let before = inode();
    store.probe().unwrap();
    assert_ne!(inode(), before, "it was written anew");
    assert_eq!(store.writing().since(), None, "and is done");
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
fn an_idle_probe_writes_one_block_and_is_the_last_write_if_it_fails() {
    let test_dir = TestDir::new();
    let mut store = test_dir.store(alone());
    store.probe().unwrap();
    let read = |name: &str| fs::read(test_dir.state_path().join(name)).unwrap();
    fs::write(test_dir.state_path().join("unfinished"), [b'x'; 20_000]).unwrap();
    let state = read("state");
    store.probe_block().unwrap();
    assert_eq!(read("state"), state);
    let spare = read("unfinished");
    assert!(spare[..4096].iter().all(|byte| *byte != b'x') && spare[4096..] == [b'x'; 15_904]);
    store.write(later(&alone())).unwrap();
    fs::rename(test_dir.state_path(), test_dir.path("moved")).unwrap();
    let failure = store.probe_block().unwrap_err();
    fs::rename(test_dir.path("moved"), test_dir.state_path()).unwrap();
    assert_eq!(store.probe_block().unwrap_err(), failure);
    drop(store);
    assert_eq!(*load(&test_dir).unwrap().last(), later(&alone()));
}

/// R1: the next record finds its room reserved, in the file of the one before the last.
#[test]
fn two_files_take_turns_and_both_have_room_for_a_larger_record() {
    use std::os::unix::fs::MetadataExt;
    let test_dir = TestDir::new();
    let mut store = test_dir.store(alone());
    let inode = |name: &str| fs::metadata(test_dir.state_path().join(name)).unwrap().ino();
    store.probe().unwrap();
    let [state, spare] = ["state", "unfinished"].map(inode);
    store.write(later(&alone())).unwrap();
    assert_eq!(["state", "unfinished"].map(inode), [spare, state]);
    store.probe().unwrap();
    for name in ["state", "unfinished"] {
        let found = fs::metadata(test_dir.state_path().join(name)).unwrap();
        assert!(found.blocks() * 512 >= found.len() * 2, "{name}: {found:?}");
    }
}

/// R1: somebody linked the state to keep a copy of it.
#[test]
fn a_file_with_another_name_is_not_written_over() {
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
fn a_record_filled_up_with_spaces_is_the_same_record() {
    let plain = record::encode(&alone());
    let filled = record::encode_filling(&alone(), &StateMetadata::default(), plain.len() + 700);
    assert_eq!(filled.len(), plain.len() + 700);
    assert_eq!(record::decode(&filled, &parse_config), Ok(alone()));
    let none = record::encode_filling(&alone(), &StateMetadata::default(), 1 << 20);
    assert_eq!(none, plain, "a file that much larger is cut instead");
}

/// R4, F48, F61: the table in `storage::write_error`.
#[test]
fn each_failed_step_says_whether_the_disk_may_be_asked_again() {
    use Step::{Create, Rename, SyncDirectory, SyncFile, Write};
    let refused = |errno: Errno| {
        let steps = [Create, Write, SyncFile, Rename, SyncDirectory];
        steps.map(|step| verdict(step, errno) == DiskVerdict::Refused)
    };
    for errno in [Errno::NOSPC, Errno::DQUOT] {
        assert_eq!(refused(errno), [true; 5], "{errno}");
    }
    for errno in [Errno::ROFS, Errno::MFILE, Errno::NFILE, Errno::NOMEM] {
        assert_eq!(refused(errno), [true, true, false, true, false], "{errno}");
    }
    for errno in [Errno::IO, Errno::STALE, Errno::NODEV, Errno::ACCESS, Errno::FBIG] {
        assert_eq!(refused(errno), [false; 5], "{errno}");
    }
}

#[test]
fn scarce_room_is_news_once_and_so_is_its_end() {
    let volume = Volume::default();
    let plenty = Space { free_bytes: 1 << 40, free_files: None };
    let scarce = Space { free_bytes: 3 << 20, free_files: Some(1 << 20) };
    let no_files = Space { free_bytes: 1 << 40, free_files: Some(3) };
    assert_eq!(volume.report(), None);
    assert_eq!(volume.note_space(plenty), None);
    let news = volume.note_space(scarce);
    assert_eq!(news, Some(SpaceChange::Scarce("only 3072 KiB are free".to_owned())));
    assert_eq!(volume.note_space(no_files), None);
    assert_eq!(volume.report().unwrap().scarcity.unwrap(), "only 3 more files can be created");
    assert_eq!(volume.note_space(plenty), Some(SpaceChange::Enough));
}

/// F48
#[test]
fn a_full_disk_is_told_with_what_to_do() {
    let error = std::io::Error::from(rustix::io::Errno::NOSPC);
    let failure = Failure::of_system(Exit::InputOutput, "cannot write", &error);
    assert_eq!(failure.exit, Exit::InputOutput);
    assert!(failure.message.contains("free up space"), "{failure}");
}

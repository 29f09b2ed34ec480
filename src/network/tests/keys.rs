//! Tests of a node's key files: saving, loading, permissions, and key rotation. Other users must
//! never be able to read a key.

use std::assert_matches;
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::PathBuf;

use quorate_network::next_key::SpareKeys;
use quorate_network::tls::{KeyError, Keys};
use quorate_protocol::types::Pin;

use test_common::sample::id;

/// A directory with a saved key.
struct SavedKey {
    /// Keeps the temporary directory from being deleted before the test ends.
    _root: tempfile::TempDir,
    dir: PathBuf,
    keys: Keys,
}

impl SavedKey {
    fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("keys");
        let keys = Keys::generate(&id("alpha"));
        keys.save(&dir).unwrap();
        Self { _root: root, dir, keys }
    }

    /// Returns the path of the key file.
    fn key(&self) -> PathBuf {
        self.dir.join("node.key")
    }

    /// Returns the path of the certificate file.
    fn certificate(&self) -> PathBuf {
        self.dir.join("node.crt")
    }

    /// Asserts that loading the key fails with an error that names a key file, and returns the
    /// error.
    fn refusal(&self) -> KeyError {
        let error = Keys::load(&self.dir).unwrap_err();
        assert!(error.to_string().contains("node."), "{error}");
        error
    }
}

#[test]
fn a_saved_key_can_be_loaded_and_only_its_owner_can_read_it() {
    let saved = SavedKey::new();
    assert_eq!(Keys::load(&saved.dir).unwrap().pin(), saved.keys.pin());
    let mode = |path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!([mode(saved.dir.clone()), mode(saved.key())], [0o700, 0o600]);
    assert_eq!(fs::read_dir(&saved.dir).unwrap().count(), 2, "no temporary file is left");
}

#[test]
fn two_generated_keys_have_different_pins() {
    assert_ne!(Keys::generate(&id("alpha")).pin(), Keys::generate(&id("alpha")).pin());
}

#[test]
fn a_key_is_never_overwritten() {
    let saved = SavedKey::new();
    let error = Keys::generate(&id("alpha")).save(&saved.dir).unwrap_err();
    assert_matches!(error, KeyError::Exists(_), "{error}");
    assert_eq!(Keys::load(&saved.dir).unwrap().pin(), saved.keys.pin());
}

/// F62
#[test]
fn a_key_that_others_may_read_is_refused() {
    for mode in [0o640, 0o604, 0o666] {
        let saved = SavedKey::new();
        fs::set_permissions(saved.key(), Permissions::from_mode(mode)).unwrap();
        assert_matches!(saved.refusal(), KeyError::TooOpen { mode: found, .. } if found == mode);
    }
}

#[test]
fn a_link_or_directory_in_place_of_a_key_is_refused() {
    let saved = SavedKey::new();
    let elsewhere = saved.dir.join("elsewhere");
    fs::rename(saved.key(), &elsewhere).unwrap();
    symlink(&elsewhere, saved.key()).unwrap();
    assert_matches!(saved.refusal(), KeyError::NotAFile(_));

    fs::remove_file(saved.key()).unwrap();
    fs::create_dir(saved.key()).unwrap();
    assert_matches!(saved.refusal(), KeyError::NotAFile(_));
}

#[test]
fn a_certificate_of_another_key_is_refused() {
    let saved = SavedKey::new();
    let other = SavedKey::new();
    fs::copy(other.certificate(), saved.certificate()).unwrap();
    assert_matches!(saved.refusal(), KeyError::Mismatch(_));
}

#[test]
fn a_malformed_key_file_and_a_missing_one_cause_different_errors() {
    let saved = SavedKey::new();
    let whole = fs::read(saved.key()).unwrap();
    for part in [&whole[..0], &whole[..whole.len() / 2], b"not a key\n", &[b'x'; 20_000]] {
        fs::write(saved.key(), part).unwrap();
        assert_matches!(saved.refusal(), KeyError::Malformed(..));
    }

    fs::remove_file(saved.key()).unwrap();
    assert_matches!(saved.refusal(), KeyError::Missing(_));
}

#[test]
fn a_lost_certificate_is_recreated_from_its_key() {
    let saved = SavedKey::new();
    fs::remove_file(saved.certificate()).unwrap();
    assert_matches!(saved.refusal(), KeyError::Missing(_));

    let restored = Keys::restore_certificate(&saved.dir, &id("alpha")).unwrap();
    assert_eq!(restored.pin(), saved.keys.pin());
    assert_eq!(Keys::load(&saved.dir).unwrap().pin(), saved.keys.pin());
}

#[test]
fn a_certificate_without_its_key_is_overwritten_by_a_new_key_pair() {
    let saved = SavedKey::new();
    fs::remove_file(saved.key()).unwrap();
    let new = Keys::generate(&id("alpha"));
    new.save(&saved.dir).unwrap();
    assert_eq!(Keys::load(&saved.dir).unwrap().pin(), new.pin());
}

#[test]
fn no_key_is_written_if_its_certificate_cannot_be_written() {
    let saved = SavedKey::new();
    fs::remove_file(saved.key()).unwrap();
    fs::remove_file(saved.certificate()).unwrap();
    fs::create_dir(saved.certificate()).unwrap();

    let error = Keys::generate(&id("alpha")).save(&saved.dir).unwrap_err();
    assert_matches!(error, KeyError::NotAFile(_), "{error}");
    assert!(!Keys::is_in(&saved.dir));
}

/// Starts a key rotation in the directory of `saved`. Returns the handle for the rotation, and the
/// pin of the next key.
fn start_rotation(saved: &SavedKey) -> (SpareKeys, Pin) {
    let spare = SpareKeys::new(&saved.dir, &id("alpha"));
    assert!(spare.next().unwrap().is_none() && !spare.has_old());
    let pin = spare.make_next().unwrap().pin();
    assert_eq!(spare.make_next().unwrap().pin(), pin, "an existing next key is reused");
    (spare, pin)
}

/// F81
#[test]
fn a_rotation_activates_the_next_key_and_keeps_the_old_one_until_it_is_deleted() {
    let saved = SavedKey::new();
    let (spare, next) = start_rotation(&saved);
    let mode = fs::metadata(saved.dir.join("node.key.next")).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    assert_eq!(
        Keys::load(&saved.dir).unwrap().pin(),
        saved.keys.pin(),
        "the current key is still in use"
    );

    assert_eq!(spare.advance().unwrap().pin(), next);
    assert_eq!(Keys::load(&saved.dir).unwrap().pin(), next);
    assert!(spare.next().unwrap().is_none() && spare.has_old());
    assert!(spare.made_ms().is_some());

    // Deleting the old key a second time is not an error.
    spare.forget_old().unwrap();
    spare.forget_old().unwrap();
    assert_eq!(
        fs::read_dir(&saved.dir).unwrap().count(),
        2,
        "only the key and its certificate remain"
    );
}

/// F81
#[test]
fn a_key_rotation_recovers_from_an_interruption_at_any_step() {
    let saved = SavedKey::new();
    let (spare, next) = start_rotation(&saved);

    // Simulate a crash during a key rotation, just after the current key was hard-linked to
    // node.key.old. `settle` repairs such an interrupted rotation.
    fs::hard_link(saved.key(), saved.dir.join("node.key.old")).unwrap();
    spare.settle().unwrap();
    assert_eq!(Keys::load(&saved.dir).unwrap().pin(), saved.keys.pin());
    assert_eq!(spare.next().unwrap().unwrap().pin(), next);

    // Simulate a crash after the next key was renamed into place, but before the certificate was
    // replaced.
    fs::rename(saved.dir.join("node.key.next"), saved.key()).unwrap();
    assert_matches!(Keys::load(&saved.dir), Err(KeyError::Mismatch(_)));
    spare.settle().unwrap();
    assert_eq!(Keys::load(&saved.dir).unwrap().pin(), next);
}

#[test]
fn a_mismatched_certificate_is_not_recreated_outside_a_key_rotation() {
    let saved = SavedKey::new();
    let other = SavedKey::new();
    fs::copy(other.key(), saved.key()).unwrap();

    let spare = SpareKeys::new(&saved.dir, &id("alpha"));
    spare.settle().unwrap();
    assert_matches!(Keys::load(&saved.dir), Err(KeyError::Mismatch(_)));
}

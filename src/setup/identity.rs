//! Manages the parts of a node's identity that exist before its state file does: the keys and the
//! storage id. The storage id identifies a disk, so that the cluster notices when a node has lost
//! its state. Each storage id is used for only one state (R52).
//!
//! A new storage id is kept in a file of its own until the state file is created, and from then on
//! only in the state file. Losing the state therefore also loses the storage id. The node then
//! needs a new storage id, and its vote does not count until an operator enters that id in
//! cluster.yaml.

use std::path::{Path, PathBuf};

use aws_lc_rs::rand::{SecureRandom, SystemRandom};
use quorate_disk::state_dir::StateDir;
use quorate_network::next_key::SpareKeys;
use quorate_network::tls::{KeyError, Keys};
use quorate_protocol::types::{ClusterId, NodeId, StorageId};
use quorate_settings::paths::STATE_FILE;
use quorate_storage::RENEW;
use quorate_storage::state_file::STORAGE_FILE;
use quorate_system::failure::{Exit, Failure};

/// The maximum size in bytes of the files that hold the storage id and the cluster id.
const STORAGE_FILE_MAX: u64 = 64;
/// The file that holds the cluster id printed by `init --cluster`, until the node has a state.
const CLUSTER_FILE: &str = "cluster-id";
/// The subdirectory of the state directory that holds the node's key and certificate.
const KEYS_DIRECTORY: &str = "keys";

/// Loads the node's keys, or generates them if there are none. A lost certificate is recreated from
/// the key. A lost key is an error if the node has a state, because the cluster would not recognize
/// a new key.
pub(crate) fn keys_or_new(directory: &StateDir, node: &NodeId) -> Result<Keys, Failure> {
    let path = directory.path().join(KEYS_DIRECTORY);
    match Keys::load(&path) {
        Err(KeyError::Missing(_)) if Keys::is_in(&path) => {
            Keys::restore_certificate(&path, node).map_err(|error| failure_of(&error))
        }
        Err(KeyError::Missing(_)) if directory.has(STATE_FILE) => Err(lost_key(&path)),
        Err(KeyError::Missing(_)) => {
            let keys = Keys::generate(node);
            keys.save(&path).map_err(|error| failure_of(&error))?;
            Ok(keys)
        }
        outcome => outcome.map_err(|error| failure_of(&error)),
    }
}

/// Loads the node's keys, or generates new ones if they are lost. Unlike `keys_or_new`, this
/// replaces a lost key even if the node has a state. Use it only for a node that starts over, whose
/// key the other nodes need not recognize.
pub(crate) fn keys_or_replacement(directory: &StateDir, node: &NodeId) -> Result<Keys, Failure> {
    let path = directory.path().join(KEYS_DIRECTORY);
    if Keys::is_in(&path) {
        return keys_or_new(directory, node);
    }
    let keys = Keys::generate(node);
    keys.save(&path).map_err(|error| failure_of(&error))?;
    Ok(keys)
}

/// Loads the node's keys, which must exist.
pub fn load_keys(directory: &StateDir) -> Result<Keys, Failure> {
    let path = directory.path().join(KEYS_DIRECTORY);
    // Without a state, a missing key gets the ordinary error from `Keys::load`.
    let has_lost_key = !Keys::is_in(&path) && directory.has(STATE_FILE);
    if has_lost_key {
        return Err(lost_key(&path));
    }
    Keys::load(&path).map_err(|error| failure_of(&error))
}

/// Returns the store of the node's second key, which is used during a key rotation.
pub fn spare_keys(directory: &Path, node: &NodeId) -> SpareKeys {
    SpareKeys::new(&directory.join(KEYS_DIRECTORY), node)
}

/// Replaces a damaged certificate, and completes any step of a key rotation that was interrupted.
pub fn settle_keys(directory: &StateDir, node: &NodeId) -> Result<(), Failure> {
    spare_keys(directory.path(), node).settle().map_err(|error| failure_of(&error))
}

/// Returns the path of the private key within the state directory `directory`.
pub fn key_file(directory: &Path) -> PathBuf {
    Keys::file_in(&directory.join(KEYS_DIRECTORY))
}

fn lost_key(path: &Path) -> Failure {
    let message = format!(
        "this node has a state, and its key in {} is gone: restore {KEYS_DIRECTORY}/ from a \
         backup; a new key would not be in cluster.yaml. Without one, {RENEW}",
        path.display()
    );
    Failure::new(Exit::Config, message)
}

/// Converts a key error into a failure with a suitable exit code.
fn failure_of(error: &KeyError) -> Failure {
    let exit = match error {
        KeyError::Missing(_) => Exit::NoInput,
        KeyError::Exists(_) => Exit::CannotCreate,
        KeyError::Read(..) | KeyError::Write(..) => Exit::InputOutput,
        KeyError::NotAFile(_) | KeyError::Malformed(..) | KeyError::Mismatch(_) => Exit::BadData,
        KeyError::WrongOwner { .. } | KeyError::TooOpen { .. } => Exit::Permission,
    };

    let remedy = matches!(error, KeyError::Malformed(..)).then(|| {
        format!(
            "; restore {KEYS_DIRECTORY}/ from a backup. Without one, remove that file, and {RENEW}"
        )
    });
    Failure::new(exit, format!("{error}{}", remedy.unwrap_or_default()))
}

/// Returns the storage id that has been generated but is not used by a state file yet, if there is
/// one.
pub(crate) fn unspent_storage(directory: &StateDir) -> Result<Option<StorageId>, Failure> {
    let Some(bytes) = directory.read(STORAGE_FILE, STORAGE_FILE_MAX)? else { return Ok(None) };
    let text = String::from_utf8_lossy(&bytes);
    let storage = StorageId::from_hex(text.trim()).ok_or_else(|| {
        let path = directory.path().join(STORAGE_FILE);
        let message = format!(
            "{} holds no storage id: remove it and run `quorate init` again for a new one",
            path.display()
        );
        Failure::new(Exit::BadData, message)
    })?;
    Ok(Some(storage))
}

/// Generates a storage id and writes it to disk, so that it is stored before it is used anywhere.
pub(crate) fn new_storage(directory: &StateDir) -> Result<StorageId, Failure> {
    let storage = StorageId(random()?);
    store_storage_id(directory, storage)?;
    Ok(storage)
}

/// Reserves `storage` as the storage id of the next state by writing it to its own file.
pub(crate) fn store_storage_id(directory: &StateDir, storage: StorageId) -> Result<(), Failure> {
    directory.replace(STORAGE_FILE, format!("{storage}\n").as_bytes())
}

/// Removes the files in which the storage id and the cluster id were reserved. This is called once
/// the state file contains both ids, so that no later state reuses them.
pub(crate) fn spend_storage(directory: &StateDir) -> Result<(), Failure> {
    directory.remove(STORAGE_FILE)?;
    directory.remove(CLUSTER_FILE)
}

/// Returns the id of the cluster that this node is about to create. The first call generates the id
/// and stores it on disk. Later calls return the same id, until the node's state file is created.
pub(crate) fn reserved_cluster(directory: &StateDir) -> Result<ClusterId, Failure> {
    let stored = directory.read(CLUSTER_FILE, STORAGE_FILE_MAX)?.unwrap_or_default();
    if let Some(cluster) = ClusterId::from_hex(String::from_utf8_lossy(&stored).trim()) {
        return Ok(cluster);
    }

    let cluster = new_cluster()?;
    directory.replace(CLUSTER_FILE, format!("{cluster}\n").as_bytes())?;
    Ok(cluster)
}

pub(crate) fn new_cluster() -> Result<ClusterId, Failure> {
    random().map(ClusterId)
}

/// Returns `N` random bytes from the kernel.
pub fn random<const N: usize>() -> Result<[u8; N], Failure> {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).map_err(|_| {
        Failure::new(Exit::InputOutput, "cannot get random numbers from the kernel")
    })?;
    Ok(bytes)
}

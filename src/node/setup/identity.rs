//! The identity of a node before it has a state: its keys, and the storage id of a disk that has
//! never voted. A storage id is used for one state only (R52).
//!
//! The storage id is kept in a file of its own until a state contains it; then the file is removed.
//! A disk that lost its state has therefore lost its storage id too. It can only return with a new
//! one, which does not count until an operator enters it in the document.

use std::path::{Path, PathBuf};

use quorate_protocol::types::{ClusterId, NodeId, StorageId};
use quorate_system::failure::{Exit, Failure};
use ring::rand::{SecureRandom, SystemRandom};

use crate::network::next_key::SpareKeys;
use crate::network::tls::{KeyError, Keys};
use crate::storage::RENEW;
use crate::storage::state_dir::StateDir;
use crate::storage::state_file::STATE_FILE;
use crate::storage::state_file::STORAGE_FILE;

const STORAGE_FILE_MAX: u64 = 64;
/// The id that `init --cluster` printed, until there is a state.
const CLUSTER_FILE: &str = "cluster-id";
/// The directory of the node's key and certificate, in the state directory.
const KEYS_DIRECTORY: &str = "keys";

/// The node's keys, created if there are none. A lost certificate is recreated from its key. A lost
/// key is not replaced if there is a state, since the cluster would not know the new one.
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

/// The node's keys, recreated if they are lost, even if there is a state: for a node that starts
/// over, and that no other node has to recognize.
pub(crate) fn keys_in_need(directory: &StateDir, node: &NodeId) -> Result<Keys, Failure> {
    let path = directory.path().join(KEYS_DIRECTORY);
    if Keys::is_in(&path) {
        return keys_or_new(directory, node);
    }
    let keys = Keys::generate(node);
    keys.save(&path).map_err(|error| failure_of(&error))?;
    Ok(keys)
}

/// The node's keys, which must exist.
pub(crate) fn load_keys(directory: &StateDir) -> Result<Keys, Failure> {
    let path = directory.path().join(KEYS_DIRECTORY);
    let has_lost_key = !Keys::is_in(&path) && directory.has(STATE_FILE);
    if has_lost_key {
        return Err(lost_key(&path));
    }
    Keys::load(&path).map_err(|error| failure_of(&error))
}

/// The node's second key, during a key rotation.
pub(crate) fn spare_keys(directory: &Path, node: &NodeId) -> SpareKeys {
    SpareKeys::new(&directory.join(KEYS_DIRECTORY), node)
}

/// Replaces a damaged certificate, and completes the step at which a key rotation was interrupted.
pub(crate) fn settle_keys(directory: &StateDir, node: &NodeId) -> Result<(), Failure> {
    spare_keys(directory.path(), node).settle().map_err(|error| failure_of(&error))
}

/// The path of the private key.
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

/// The storage id that is reserved for the next state, if there is one.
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

/// A new storage id, which is on disk before it is used anywhere.
pub(crate) fn new_storage(directory: &StateDir) -> Result<StorageId, Failure> {
    let storage = StorageId(random()?);
    store_storage_id(directory, storage)?;
    Ok(storage)
}

/// Reserves the storage id of a state that is being replaced for the next one.
pub(crate) fn store_storage_id(directory: &StateDir, storage: StorageId) -> Result<(), Failure> {
    directory.replace(STORAGE_FILE, format!("{storage}\n").as_bytes())
}

/// Removes the reserved ids, now that there is a state: they must not be used again.
pub(crate) fn spend_storage(directory: &StateDir) -> Result<(), Failure> {
    directory.remove(STORAGE_FILE)?;
    directory.remove(CLUSTER_FILE)
}

/// The id of the cluster that this node is about to found: the same until it has a state.
pub(crate) fn reserved_cluster(directory: &StateDir) -> Result<ClusterId, Failure> {
    let kept = directory.read(CLUSTER_FILE, STORAGE_FILE_MAX)?.unwrap_or_default();
    if let Some(cluster) = ClusterId::from_hex(String::from_utf8_lossy(&kept).trim()) {
        return Ok(cluster);
    }
    let cluster = new_cluster()?;
    directory.replace(CLUSTER_FILE, format!("{cluster}\n").as_bytes())?;
    Ok(cluster)
}

pub(crate) fn new_cluster() -> Result<ClusterId, Failure> {
    random().map(ClusterId)
}

/// `N` random bytes from the system.
pub fn random<const N: usize>() -> Result<[u8; N], Failure> {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).map_err(|_| {
        Failure::new(Exit::InputOutput, "cannot get random numbers from the kernel")
    })?;
    Ok(bytes)
}

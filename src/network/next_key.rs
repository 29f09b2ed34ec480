//! The key files of a node during a key rotation.
//!
//! A rotation first creates the next key beside the current key. After the switch, the old key is
//! kept until no member needs it. The files in the key directory show how far the rotation has got:
//!
//! | in the directory | meaning |
//! |---|---|
//! | `node.key` | no rotation is in progress |
//! | `node.key`, `node.key.next` | the next key has to be announced |
//! | `node.key`, `node.key.old` | the next key became `node.key`; the old one has to be removed |

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use quorate_protocol::types::NodeId;

use crate::keys::{KeyError, Keys};

const NEXT_FILE: &str = "node.key.next";
const OLD_FILE: &str = "node.key.old";

/// Manages the next key and the old key in a node's key directory.
#[derive(Clone, Debug)]
pub struct SpareKeys {
    directory: PathBuf,
    node: NodeId,
}

impl SpareKeys {
    /// Creates a handle for the keys of `node` in `directory`.
    pub fn new(directory: &Path, node: &NodeId) -> Self {
        Self { directory: directory.to_owned(), node: node.clone() }
    }

    /// Loads the next key, or returns `None` if there is none.
    pub fn next(&self) -> Result<Option<Keys>, KeyError> {
        match Keys::of_file(&self.path(NEXT_FILE), &self.node) {
            Ok(keys) => Ok(Some(keys)),
            Err(KeyError::Missing(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns the next key, after generating and saving it if it does not exist yet.
    pub fn make_next(&self) -> Result<Keys, KeyError> {
        if let Some(keys) = self.next()? {
            return Ok(keys);
        }

        let keys = Keys::generate(&self.node);
        keys.write_key(&self.path(NEXT_FILE))?;
        Ok(keys)
    }

    /// Makes the next key the current key, and keeps the previous key as `node.key.old`.
    ///
    /// An interruption is safe, because `node.key` exists at every moment. After an interruption
    /// before `node.key` is replaced, the next call continues the rotation. After a later one, the
    /// certificate may still belong to the old key, and `settle` recreates it.
    pub fn advance(&self) -> Result<Keys, KeyError> {
        let current = Keys::file_in(&self.directory);
        let next = self.path(NEXT_FILE);
        let old = self.path(OLD_FILE);
        let write_error = |path: &Path, error| KeyError::Write(path.to_owned(), error);

        // Hard-link the current key as `node.key.old`. First remove any such link that an
        // interrupted call has left behind.
        ignore_not_found(fs::remove_file(&old)).map_err(|error| write_error(&old, error))?;
        fs::hard_link(&current, &old).map_err(|error| write_error(&old, error))?;
        Keys::sync(&self.directory)?;

        // Switch to the next key, atomically.
        fs::rename(&next, &current).map_err(|error| write_error(&current, error))?;
        Keys::sync(&self.directory)?;

        Keys::restore_certificate(&self.directory, &self.node)
    }

    /// Returns whether the old key file still exists. It is kept while some members may not know
    /// that the key was replaced.
    pub fn has_old(&self) -> bool {
        fs::symlink_metadata(self.path(OLD_FILE)).is_ok()
    }

    /// Recreates the certificate from the key if the certificate is damaged, or if a rotation was
    /// interrupted after it replaced the key but before it replaced the certificate.
    pub fn settle(&self) -> Result<(), KeyError> {
        let needs_certificate = match Keys::load(&self.directory) {
            // The certificate does not match the key. If `node.key.old` exists, a key rotation was
            // interrupted, which explains the mismatch. Only then is the certificate recreated.
            Err(KeyError::Mismatch(_)) => self.has_old(),
            // `path` is the damaged file. If it is not the key file, it is the certificate, which
            // can be recreated from the key.
            Err(KeyError::Malformed(path, _)) => path != Keys::file_in(&self.directory),
            Ok(_) | Err(_) => false,
        };

        if needs_certificate {
            Keys::restore_certificate(&self.directory, &self.node)?;
        }
        Ok(())
    }

    /// Deletes the old key. Called when no member needs that key any more.
    pub fn forget_old(&self) -> Result<(), KeyError> {
        let old = self.path(OLD_FILE);
        ignore_not_found(fs::remove_file(&old)).map_err(|error| KeyError::Write(old, error))?;
        Keys::sync(&self.directory)
    }

    /// Returns the modification time of the current key file, in milliseconds since 1970. This
    /// serves as the creation time of the key.
    pub fn made_ms(&self) -> Option<u64> {
        let metadata = fs::symlink_metadata(Keys::file_in(&self.directory)).ok()?;
        u64::try_from(metadata.mtime()).ok()?.checked_mul(1000)
    }

    fn path(&self, file: &str) -> PathBuf {
        self.directory.join(file)
    }
}

/// Treats the removal of a file that does not exist as a success.
fn ignore_not_found(removed: io::Result<()>) -> io::Result<()> {
    match removed {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

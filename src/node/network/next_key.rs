//! The second key of a node during a key rotation: first the next key beside the current one, then
//! the former key until no member needs it.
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

use crate::network::keys::{KeyError, Keys};

const NEXT_FILE: &str = "node.key.next";
const OLD_FILE: &str = "node.key.old";

/// The directory of a node's keys.
#[derive(Clone, Debug)]
pub struct SpareKeys {
    directory: PathBuf,
    node: NodeId,
}

impl SpareKeys {
    /// The keys of `node` in `directory`.
    pub fn new(directory: &Path, node: &NodeId) -> Self {
        Self { directory: directory.to_owned(), node: node.clone() }
    }

    /// The next key, if there is one.
    pub fn next(&self) -> Result<Option<Keys>, KeyError> {
        match Keys::of_file(&self.path(NEXT_FILE), &self.node) {
            Ok(keys) => Ok(Some(keys)),
            Err(KeyError::Missing(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Creates the next key, unless there is one.
    pub(crate) fn make_next(&self) -> Result<Keys, KeyError> {
        if let Some(keys) = self.next()? {
            return Ok(keys);
        }
        let keys = Keys::generate(&self.node);
        keys.write_key(&self.path(NEXT_FILE))?;
        Ok(keys)
    }

    /// Makes the next key the current one, and that the old one. An interruption leaves one of the
    /// three states in the table, from which a repeated call continues.
    pub fn advance(&self) -> Result<Keys, KeyError> {
        let [present, next, old] =
            [Keys::file_in(&self.directory), self.path(NEXT_FILE), self.path(OLD_FILE)];
        let wrong = |path: &Path, error| KeyError::Write(path.to_owned(), error);
        gone(fs::remove_file(&old)).map_err(|error| wrong(&old, error))?;
        fs::hard_link(&present, &old).map_err(|error| wrong(&old, error))?;
        Keys::sync(&self.directory)?;
        fs::rename(&next, &present).map_err(|error| wrong(&present, error))?;
        Keys::sync(&self.directory)?;
        Keys::restore_certificate(&self.directory, &self.node)
    }

    /// Whether a former key is kept, because other members may not know yet that it is obsolete.
    pub(crate) fn has_old(&self) -> bool {
        fs::symlink_metadata(self.path(OLD_FILE)).is_ok()
    }

    /// Makes the certificate anew from the key, if it is damaged or a rotation was interrupted
    /// between the two.
    pub fn settle(&self) -> Result<(), KeyError> {
        let needs_certificate = match Keys::load(&self.directory) {
            Err(KeyError::Mismatch(_)) => self.has_old(),
            Err(KeyError::Malformed(path, _)) => path != Keys::file_in(&self.directory),
            Ok(_) | Err(_) => false,
        };
        if needs_certificate {
            Keys::restore_certificate(&self.directory, &self.node)?;
        }
        Ok(())
    }

    /// Removes the former key, which no member needs any more.
    pub(crate) fn forget_old(&self) -> Result<(), KeyError> {
        let old = self.path(OLD_FILE);
        gone(fs::remove_file(&old)).map_err(|error| KeyError::Write(old, error))?;
        Keys::sync(&self.directory)
    }

    /// When the current key was created, in milliseconds since 1970, according to its file.
    pub(crate) fn made_ms(&self) -> Option<u64> {
        let about = fs::symlink_metadata(Keys::file_in(&self.directory)).ok()?;
        u64::try_from(about.mtime()).ok()?.checked_mul(1000)
    }

    fn path(&self, file: &str) -> PathBuf {
        self.directory.join(file)
    }
}

/// A file to be removed may already be gone.
fn gone(removed: io::Result<()>) -> io::Result<()> {
    let is_gone = |error: &io::Error| error.kind() == io::ErrorKind::NotFound;
    removed.or_else(|error| if is_gone(&error) { Ok(()) } else { Err(error) })
}

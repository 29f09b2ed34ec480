//! A lock that serializes concurrent edits of cluster.yaml on one machine.
//!
//! If several edits start from the same revision, the master accepts one, and the others have to be
//! retried. The lock only avoids those retries. It is not needed for correctness, because the
//! master decides which edit is accepted (R43).
//!
//! The same kind of lock makes comparing and replacing a service file one step. Every user who can
//! read a directory can lock it, so no command waits for either lock indefinitely.

use std::os::fd::OwnedFd;
use std::path::Path;
use std::time::Duration;

use quorate_client::client::{self, ANSWER_LIMIT};
use quorate_settings::paths::ResolvedPath;
use quorate_system::clock::{Stopwatch, pause};
use rustix::fs::{FlockOperation, Mode, OFlags, flock, open};
use rustix::io::Errno;

/// Time between attempts to get the lock.
const TRY_EVERY: Duration = Duration::from_millis(50);

/// An exclusive `flock` on a directory. It is released when this value is dropped.
pub(crate) struct EditLock {
    /// The locked directory, or `None` if the edit proceeds without the lock.
    _directory: Option<OwnedFd>,
}

impl EditLock {
    /// Waits for the lock on the directory of `socket`, but proceeds without it if it cannot be
    /// obtained.
    ///
    /// The wait continues as long as other edits are being committed. If the revision does not
    /// change for `timeout`, the process that holds the lock is assumed to be hung.
    pub(crate) fn take(socket: &ResolvedPath, timeout: Duration) -> Self {
        let folder = socket.path.parent().unwrap_or(Path::new("."));

        // The revision of cluster.yaml at the previous timeout. If it has not changed by the next
        // timeout, the owner of the lock is making no progress.
        let mut revision = None;
        loop {
            if let Some(lock) = Self::take_within(folder, timeout) {
                return lock;
            }

            // The wait for the lock has timed out. Keep waiting if the revision of cluster.yaml has
            // changed since the previous timeout, because other edits are then making progress.
            // Proceed without the lock if it has not changed, or if the daemon does not respond.
            let current = client::status(socket, ANSWER_LIMIT).ok().map(|status| status.revision);
            if current.is_none() || current == revision {
                return Self { _directory: None };
            }
            revision = current;
        }
    }

    /// Waits for the lock on `folder`. Returns `None` if another process holds it for `timeout`.
    pub(crate) fn take_within(folder: &Path, timeout: Duration) -> Option<Self> {
        let unlocked = Some(Self { _directory: None });
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let Ok(directory) = open(folder, flags, Mode::empty()) else { return unlocked };

        let asked = Stopwatch::start();
        loop {
            match flock(&directory, FlockOperation::NonBlockingLockExclusive) {
                Ok(()) => return Some(Self { _directory: Some(directory) }),
                Err(Errno::WOULDBLOCK | Errno::INTR) => {}
                // The file system does not support locks.
                Err(_) => return unlocked,
            }

            let left = asked.left_of(timeout);
            if left.is_zero() {
                return None;
            }
            pause(left.min(TRY_EVERY));
        }
    }
}

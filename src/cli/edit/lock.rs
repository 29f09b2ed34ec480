//! Lock that lets simultaneous edits on one machine follow one another. Each edit is checked
//! against the whole document, so of several at the same time all but one would be rejected.
//! It only saves time: the master decides which edit is accepted (R43).

use std::os::fd::OwnedFd;
use std::path::Path;
use std::time::Duration;

use quorate_config::settings::paths::ResolvedPath;
use quorate_system::clock::{Stopwatch, pause};
use rustix::fs::{FlockOperation, Mode, OFlags, flock, open};
use rustix::io::Errno;

use crate::client::{self, ANSWER_LIMIT};

/// Time between attempts to get the lock.
const TRY_EVERY: Duration = Duration::from_millis(50);

/// Held until it is dropped. The lock is on the directory of the control socket.
pub(crate) struct EditLock {
    _directory: Option<OwnedFd>,
}

impl EditLock {
    /// Waits for the lock. If another process holds it, and no edit is committed for `timeout`,
    /// that process hangs: then the edit is made without the lock.
    pub(crate) fn take(socket: &ResolvedPath, timeout: Duration) -> Self {
        let without = Self { _directory: None };
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let folder = socket.path.parent().unwrap_or(Path::new("."));
        let Ok(directory) = open(folder, flags, Mode::empty()) else { return without };
        let mut revision = None;
        loop {
            let asked = Stopwatch::start();
            loop {
                match flock(&directory, FlockOperation::NonBlockingLockExclusive) {
                    Ok(()) => return Self { _directory: Some(directory) },
                    Err(Errno::WOULDBLOCK | Errno::INTR) => {}
                    // The file system does not support locks.
                    Err(_) => return without,
                }
                let left = asked.left_of(timeout);
                if left.is_zero() {
                    break;
                }
                pause(left.min(TRY_EVERY));
            }
            let now = client::status(socket, ANSWER_LIMIT).ok().map(|status| status.revision);
            if now.is_none() || now == revision {
                return without;
            }
            revision = now;
        }
    }
}

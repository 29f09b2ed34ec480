//! Detects changes of a file in one directory through inotify(7).

use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;

use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use rustix::io::Errno;

/// The size of the buffer for inotify events. Events that do not fit are returned by the next read.
const BUFFER_BYTES: usize = 4096;

/// An inotify watch on one directory.
#[derive(Debug)]
pub(super) struct FileWatch(OwnedFd);

impl FileWatch {
    /// Starts watching `directory`.
    pub(super) fn new(directory: &Path) -> io::Result<Self> {
        let inotify_fd = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?;

        // An editor either replaces the file with a new one, or writes to the file and closes it.
        let touched = WatchFlags::CLOSE_WRITE
            | WatchFlags::MOVED_TO
            | WatchFlags::MOVED_FROM
            | WatchFlags::CREATE
            | WatchFlags::DELETE
            | WatchFlags::ONLYDIR;

        inotify::add_watch(&inotify_fd, directory, touched)?;
        Ok(Self(inotify_fd))
    }

    /// Reads all pending inotify events. Returns whether the file `name` may have changed.
    pub(super) fn take(&self, name: &str) -> io::Result<bool> {
        let mut buffer = [MaybeUninit::uninit(); BUFFER_BYTES];
        let mut reader = inotify::Reader::new(&self.0, &mut buffer);
        let mut is_touched = false;

        loop {
            let event = match reader.next() {
                Ok(event) => event,
                // All pending events have been read.
                Err(Errno::AGAIN) => return Ok(is_touched),
                Err(Errno::INTR) => continue,
                Err(error) => return Err(error.into()),
            };
            // The kernel has removed the watch, because the directory was deleted or unmounted.
            if event.events().contains(ReadFlags::IGNORED) {
                return Err(io::Error::other("the directory is gone"));
            }

            // After a queue overflow, any file may have changed.
            is_touched |= event.events().contains(ReadFlags::QUEUE_OVERFLOW)
                || event.file_name().is_some_and(|found| found.to_bytes() == name.as_bytes());
        }
    }
}

impl AsFd for FileWatch {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

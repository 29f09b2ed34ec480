//! Closes the file descriptors that this process has inherited, except the three standard ones.
//! This must happen before the process opens any descriptor of its own.
//!
//! The daemon's children do this, but the daemon itself does not. It may have inherited a locked
//! file from a wrapper such as `setlock`, and that lock must stay held.

use std::fs;
use std::io;

use nix::errno::Errno;
use nix::unistd;

/// The first descriptor after standard input, output and error.
const FIRST: i32 = 3;

/// Closes all inherited descriptors. Call this before the process opens any file.
pub(super) fn close_all() -> io::Result<()> {
    // Free one descriptor first, since reading /proc/self/fd needs one and all may be in use.
    close(FIRST)?;

    let mut open = Vec::new();
    for entry in fs::read_dir("/proc/self/fd")? {
        if let Some(name) = entry?.file_name().to_str()
            && let Ok(number) = name.parse::<i32>()
        {
            open.push(number);
        }
    }

    // Skip `FIRST`. It is in the list because `read_dir` used that descriptor for the directory,
    // and `read_dir` has closed it again.
    open.into_iter().filter(|number| *number > FIRST).try_for_each(close)
}

fn close(number: i32) -> io::Result<()> {
    match unistd::close(number) {
        // After EINTR, the descriptor is closed nevertheless.
        Ok(()) | Err(Errno::EBADF | Errno::EINTR) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

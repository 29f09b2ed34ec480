//! Signals that wake a waiting process, for processes with a single thread.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use quorate_system::procfs;
use signal_hook::consts::{SIGCHLD, SIGHUP, SIGINT, SIGQUIT};
use signal_hook::{flag, low_level::pipe};

/// Signals from a terminal. nohup(1), or a shell that starts something in the background, makes a
/// program ignore them.
const OF_A_TERMINAL: [i32; 3] = [SIGHUP, SIGINT, SIGQUIT];

/// Caught signals.
#[derive(Debug)]
pub struct SignalFlags {
    woken: UnixStream,
    flags: Vec<(i32, Arc<AtomicBool>)>,
}

impl SignalFlags {
    /// Catches these signals from now on.
    pub fn signals(numbers: &[i32]) -> io::Result<Self> {
        let (woken, waker) = UnixStream::pair()?;
        woken.set_nonblocking(true)?;
        waker.set_nonblocking(true)?;
        let mut flags = Vec::new();
        for number in numbers {
            let came = Arc::new(AtomicBool::new(false));
            // The flag is set before the wait ends.
            flag::register(*number, Arc::clone(&came))?;
            pipe::register(*number, waker.try_clone()?)?;
            flags.push((*number, came));
        }
        Ok(Self { woken, flags })
    }

    /// The same, but signals that this process inherited as ignored stay ignored, here and in its
    /// programs, as with env(1).
    pub fn unless_ignored(numbers: &[i32]) -> io::Result<Self> {
        let ignored = ignored()?;
        let is_ignored =
            |number: &i32| OF_A_TERMINAL.contains(number) && ignored & (1 << (number - 1)) != 0;
        let caught: Vec<i32> = numbers.iter().copied().filter(|one| !is_ignored(one)).collect();
        Self::signals(&caught)
    }

    /// The signals since the last call.
    pub fn take(&self) -> Vec<i32> {
        let mut bytes = [0; 64];
        // A signal that arrives after this read wakes the process again.
        while rustix::io::read(&self.woken, &mut bytes).is_ok_and(|count| count > 0) {}
        let came = self.flags.iter().filter(|(_, came)| came.swap(false, SeqCst));
        came.map(|(number, _)| *number).collect()
    }
}

/// Makes the system keep the exit status of children, in case this process inherited SIGCHLD as
/// ignored: the status would be lost.
pub(super) fn keep_exit_statuses() -> io::Result<()> {
    if ignored()? & (1 << (SIGCHLD - 1)) != 0 {
        // Any handler ends the ignoring, here and in programs started from here.
        flag::register(SIGCHLD, Arc::default())?;
    }
    Ok(())
}

impl AsFd for SignalFlags {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.woken.as_fd()
    }
}

/// The signals that this process ignores, one bit each, the first signal lowest.
fn ignored() -> io::Result<u64> {
    let mask = procfs::status_value("self", "SigIgn");
    mask.and_then(|mask| u64::from_str_radix(&mask, 16).ok())
        .ok_or_else(|| io::Error::other("/proc does not show which signals are ignored"))
}

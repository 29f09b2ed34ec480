//! Signal handling for single-threaded processes. A signal sets a flag and wakes the process from
//! `poll`.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use quorate_system::procfs;
use signal_hook::consts::{SIGCHLD, SIGHUP, SIGINT, SIGQUIT};
use signal_hook::{flag, low_level::pipe};

/// The signals that a terminal sends. A program may inherit them as ignored, from nohup(1) or from
/// a shell that starts it in the background.
const TERMINAL_SIGNALS: [i32; 3] = [SIGHUP, SIGINT, SIGQUIT];

/// Records which of the caught signals have arrived.
#[derive(Debug)]
pub struct SignalFlags {
    /// A socket that becomes readable when a signal arrives.
    woken: UnixStream,
    /// For each signal number, whether the signal has arrived since the last `take`.
    flags: Vec<(i32, Arc<AtomicBool>)>,
}

impl SignalFlags {
    /// Installs handlers for the signals `numbers`.
    pub fn signals(numbers: &[i32]) -> io::Result<Self> {
        let (woken, waker) = UnixStream::pair()?;
        woken.set_nonblocking(true)?;
        waker.set_nonblocking(true)?;

        let mut flags = Vec::new();
        for number in numbers {
            let arrived = Arc::new(AtomicBool::new(false));
            // Register the flag first, so that it is already set when the process wakes up.
            flag::register(*number, Arc::clone(&arrived))?;
            pipe::register(*number, waker.try_clone()?)?;
            flags.push((*number, arrived));
        }

        Ok(Self { woken, flags })
    }

    /// Like `signals`, but installs no handler for a signal in `TERMINAL_SIGNALS` that was already
    /// ignored when this process started, for example under nohup(1). Child processes then ignore
    /// the signal too, as they would under env(1).
    pub fn unless_ignored(numbers: &[i32]) -> io::Result<Self> {
        let ignored = ignored()?;
        let is_ignored =
            |number: &i32| TERMINAL_SIGNALS.contains(number) && is_in_mask(ignored, *number);
        let caught: Vec<i32> =
            numbers.iter().copied().filter(|number| !is_ignored(number)).collect();
        Self::signals(&caught)
    }

    /// Returns the signals that have arrived since the last call.
    pub fn take(&self) -> Vec<i32> {
        let mut bytes = [0; 64];
        // Drain the socket before reading the flags. A signal that arrives in between then leaves
        // the socket readable, so its wake-up is not lost.
        while rustix::io::read(&self.woken, &mut bytes).is_ok_and(|count| count > 0) {}

        let mut arrived = Vec::new();
        for (number, flag) in &self.flags {
            if flag.swap(false, SeqCst) {
                arrived.push(*number);
            }
        }
        arrived
    }
}

/// Makes sure that the kernel keeps the exit status of children. It would discard the status if
/// this process had inherited `SIGCHLD` as ignored.
pub(super) fn keep_exit_statuses() -> io::Result<()> {
    stop_ignoring(SIGCHLD)
}

/// Makes sure that neither this process nor its future children ignore the signal `number`.
pub(super) fn stop_ignoring(number: i32) -> io::Result<()> {
    if is_in_mask(ignored()?, number) {
        // Installing any handler replaces the "ignore" disposition, both for this process and for
        // its children.
        flag::register(number, Arc::default())?;
    }
    Ok(())
}

impl AsFd for SignalFlags {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.woken.as_fd()
    }
}

/// Returns whether `mask` contains the signal `number`. Bit 0 represents signal 1.
fn is_in_mask(mask: u64, number: i32) -> bool {
    mask & (1 << (number - 1)) != 0
}

/// Returns the mask of the signals that this process ignores.
fn ignored() -> io::Result<u64> {
    let mask = procfs::status_value("self", "SigIgn");
    mask.and_then(|mask| u64::from_str_radix(&mask, 16).ok())
        .ok_or_else(|| io::Error::other("/proc does not show which signals are ignored"))
}

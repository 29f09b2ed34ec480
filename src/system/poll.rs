//! Wrappers of poll(2) that wait for sockets and wakers until an absolute deadline.
//!
//! All network code waits through this module. Unlike an idle timeout, a deadline is not extended
//! when data arrives, so a peer cannot keep a connection open by sending one byte per second (H02).

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::Duration;

use rustix::event::{EventfdFlags, PollFd, PollFlags, eventfd, poll};
use rustix::time::Timespec;

use crate::clock;

/// An absolute point in time at which waiting ends.
///
/// It is measured on the boot clock, which keeps running during suspend. Suspending this machine
/// therefore does not extend a timeout.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Deadline {
    boot_ns: u64,
}

impl Deadline {
    /// Returns the current time.
    pub fn now() -> Self {
        Self { boot_ns: clock::now().boot_ns }
    }

    /// Returns the deadline that is `span` from now.
    pub fn after(span: Duration) -> Self {
        Self::now().plus(span)
    }

    /// Returns this deadline, postponed by `span`.
    pub fn plus(self, span: Duration) -> Self {
        let span = u64::try_from(span.as_nanos()).unwrap_or(u64::MAX);
        Self { boot_ns: self.boot_ns.saturating_add(span) }
    }

    /// Returns the deadline that is `span` earlier than this one.
    pub fn minus(self, span: Duration) -> Self {
        let span = u64::try_from(span.as_nanos()).unwrap_or(u64::MAX);
        Self { boot_ns: self.boot_ns.saturating_sub(span) }
    }

    /// Returns the time from `earlier` to `self`, or zero if `earlier` is the later of the two.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.boot_ns.saturating_sub(earlier.boot_ns))
    }

    /// Returns the time until the deadline, or zero if the deadline has passed.
    pub fn left(self) -> Duration {
        self.since(Self::now())
    }

    pub fn has_passed(self) -> bool {
        self.left().is_zero()
    }
}

/// An eventfd with which other threads wake up a single waiting thread. Several pending calls of
/// `wake` cause only one wake-up.
#[derive(Debug)]
pub struct Waker(OwnedFd);

impl Waker {
    /// Creates a waker with no pending wake-up.
    pub fn new() -> io::Result<Self> {
        Ok(Self(eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?))
    }

    /// Wakes the thread that waits on this waker.
    pub fn wake(&self) {
        // The write fails only if the eventfd counter is full, and then a wake-up is already
        // pending.
        let _ = rustix::io::write(&self.0, &1_u64.to_ne_bytes());
    }

    /// Discards all pending wake-ups.
    pub fn clear_wakeups(&self) {
        // The read fails only if no wake-up is pending.
        let _ = rustix::io::read(&self.0, &mut [0; 8]);
    }
}

impl AsFd for Waker {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// What to wait for on a socket.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Interest {
    /// Wait until data or a new connection arrives, or the connection is closed.
    Reading,
    /// Wait until the socket is writable, or a connection attempt has finished.
    Writing,
    /// Wait only for a hang-up or an error, which poll(2) always reports.
    Ending,
}

impl Interest {
    fn flags(self) -> PollFlags {
        match self {
            Self::Reading => PollFlags::IN,
            Self::Writing => PollFlags::OUT,
            Self::Ending => PollFlags::empty(),
        }
    }
}

/// The result of waiting for one socket and a waker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Readiness {
    /// Whether the socket is ready or closed.
    pub socket: bool,
    /// Whether the waker was triggered. Its pending wake-ups have been cleared.
    pub waker: bool,
}

/// Waits until `socket` is ready. Returns false if `deadline` passed first.
pub fn wait(socket: impl AsFd, interest: Interest, deadline: Deadline) -> io::Result<bool> {
    let mut fds = [PollFd::from_borrowed_fd(socket.as_fd(), interest.flags())];
    Ok(poll_until(&mut fds, Some(deadline))? > 0)
}

/// Waits until either of the two `sockets` is readable or closed, and returns a readiness flag for
/// each. Both flags are false if `deadline` passed first.
pub fn wait_for_either(sockets: [BorrowedFd<'_>; 2], deadline: Deadline) -> io::Result<[bool; 2]> {
    let mut fds = sockets.map(|socket| PollFd::from_borrowed_fd(socket, PollFlags::IN));
    poll_until(&mut fds, Some(deadline))?;
    Ok(fds.map(|fd| !fd.revents().is_empty()))
}

/// Waits until `socket` is ready or `waker` is triggered. Without a `deadline`, it waits
/// indefinitely. If the deadline passes first, both fields of the result are false.
pub fn wait_with_waker(
    socket: impl AsFd,
    interest: Interest,
    waker: &Waker,
    deadline: Option<Deadline>,
) -> io::Result<Readiness> {
    let mut fds = [
        PollFd::from_borrowed_fd(socket.as_fd(), interest.flags()),
        PollFd::from_borrowed_fd(waker.as_fd(), PollFlags::IN),
    ];
    poll_until(&mut fds, deadline)?;

    let [socket, is_woken] = fds.each_ref().map(|fd| !fd.revents().is_empty());
    if is_woken {
        waker.clear_wakeups();
    }

    Ok(Readiness { socket, waker: is_woken })
}

/// The result of waiting for several sockets.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReadySockets {
    /// The indexes of the sockets that are ready or closed.
    pub sockets: Vec<usize>,
    /// Whether the waker was triggered. Its pending wake-ups have been cleared.
    pub waker: bool,
}

/// Like [`wait_with_waker`], but waits for any of several `sockets`.
pub fn wait_for_any<S: AsFd>(
    sockets: &[S],
    interest: Interest,
    waker: &Waker,
    deadline: Option<Deadline>,
) -> io::Result<ReadySockets> {
    let sources = sockets.iter().map(|socket| (socket.as_fd(), interest.flags()));
    let sources = sources.chain([(waker.as_fd(), PollFlags::IN)]);
    let mut fds: Vec<PollFd<'_>> =
        sources.map(|(fd, flags)| PollFd::from_borrowed_fd(fd, flags)).collect();
    poll_until(&mut fds, deadline)?;

    let mut ready: Vec<usize> =
        (0..fds.len()).filter(|index| !fds[*index].revents().is_empty()).collect();

    // The waker is the last entry of `fds`, so its index is `sockets.len()`.
    let is_woken = ready.pop_if(|index| *index == sockets.len()).is_some();
    if is_woken {
        waker.clear_wakeups();
    }

    Ok(ReadySockets { sockets: ready, waker: is_woken })
}

/// Waits until any of `sockets` is ready, and returns the lowest index of a ready socket.
///
/// Returns `None` once `deadline` has passed, even if a socket is ready. Otherwise a peer that
/// sends continuously could keep the caller busy beyond the deadline.
pub fn wait_for_first<'a, S: AsFd + 'a>(
    sockets: impl IntoIterator<Item = &'a S>,
    interest: Interest,
    deadline: Deadline,
) -> io::Result<Option<usize>> {
    let mut fds: Vec<_> =
        sockets.into_iter().map(|socket| PollFd::new(socket, interest.flags())).collect();
    // If the deadline has passed, no socket gets marked as ready, so the result is `None`.
    if !deadline.has_passed() {
        poll_until(&mut fds, Some(deadline))?;
    }
    Ok(fds.iter().position(|fd| !fd.revents().is_empty()))
}

/// Waits until `waker` is triggered, and clears it. Returns false if `deadline` passed first.
pub fn wait_for_waker(waker: &Waker, deadline: Deadline) -> io::Result<bool> {
    let is_woken = wait(waker, Interest::Reading, deadline)?;
    if is_woken {
        waker.clear_wakeups();
    }
    Ok(is_woken)
}

/// Calls poll(2), retrying if a signal interrupts it. Returns the number of ready descriptors.
fn poll_until(fds: &mut [PollFd<'_>], deadline: Option<Deadline>) -> io::Result<usize> {
    loop {
        let left = deadline.map(|deadline| timespec(deadline.left()));
        match poll(fds, left.as_ref()) {
            Err(rustix::io::Errno::INTR) => {}
            outcome => return Ok(outcome?),
        }
    }
}

/// Converts a duration to the `Timespec` that system calls take.
pub(crate) fn timespec(span: Duration) -> Timespec {
    Timespec {
        tv_sec: i64::try_from(span.as_secs()).unwrap_or(i64::MAX),
        tv_nsec: i64::from(span.subsec_nanos()),
    }
}

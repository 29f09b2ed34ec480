//! poll(2): waits for sockets and wakers until an absolute deadline. All waiting of the network
//! happens here. A deadline is not an idle timeout: a peer that sends one byte per second gains
//! nothing (H02).

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::Duration;

use rustix::event::{EventfdFlags, PollFd, PollFlags, eventfd, poll};
use rustix::time::Timespec;

use crate::clock;

/// A time by which something has to be ready. Suspended time counts, so a peer does not have to
/// wait longer because this machine slept.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Deadline {
    boot_ns: u64,
}

impl Deadline {
    /// The current time.
    pub fn now() -> Self {
        Self { boot_ns: clock::now().boot_ns }
    }

    /// `span` from now.
    pub fn after(span: Duration) -> Self {
        Self::now().plus(span)
    }

    /// `span` later than this.
    pub fn plus(self, span: Duration) -> Self {
        let span = u64::try_from(span.as_nanos()).unwrap_or(u64::MAX);
        Self { boot_ns: self.boot_ns.saturating_add(span) }
    }

    /// `span` earlier than this.
    pub fn minus(self, span: Duration) -> Self {
        let span = u64::try_from(span.as_nanos()).unwrap_or(u64::MAX);
        Self { boot_ns: self.boot_ns.saturating_sub(span) }
    }

    /// The time from `earlier` to this; zero if it is not earlier.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.boot_ns.saturating_sub(earlier.boot_ns))
    }

    /// The remaining time; zero when it has passed.
    pub fn left(self) -> Duration {
        self.since(Self::now())
    }

    pub fn has_passed(self) -> bool {
        self.left().is_zero()
    }
}

/// Wakes the one thread that waits for it. Several calls of `wake` wake it once.
#[derive(Debug)]
pub struct Waker(OwnedFd);

impl Waker {
    /// A new waker.
    pub fn new() -> io::Result<Self> {
        Ok(Self(eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?))
    }

    /// Wakes the thread.
    pub fn wake(&self) {
        // Fails only if the counter is full, which means that it is set already.
        let _ = rustix::io::write(&self.0, &1_u64.to_ne_bytes());
    }

    /// Clears the waker.
    pub fn clear_wakeups(&self) {
        // Fails only if it is not set.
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
    /// Data, a new connection, or the end.
    Reading,
    /// Room to write, or the end of connecting.
    Writing,
    /// Only the end.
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

/// The result of waiting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Readiness {
    /// The socket is ready, or has ended.
    pub socket: bool,
    /// The waker was set; it has been cleared.
    pub waker: bool,
}

/// Waits for `socket`; false if `deadline` passed first.
pub fn wait(socket: impl AsFd, what: Interest, deadline: Deadline) -> io::Result<bool> {
    let mut fds = [PollFd::from_borrowed_fd(socket.as_fd(), what.flags())];
    Ok(poll_until(&mut fds, Some(deadline))? > 0)
}

/// Waits until one of `sockets` can be read or has ended, and returns which. None is ready if
/// `deadline` passed first.
pub fn wait_for_either(sockets: [BorrowedFd<'_>; 2], deadline: Deadline) -> io::Result<[bool; 2]> {
    let mut fds = sockets.map(|socket| PollFd::from_borrowed_fd(socket, PollFlags::IN));
    poll_until(&mut fds, Some(deadline))?;
    Ok(fds.map(|fd| !fd.revents().is_empty()))
}

/// Waits for `socket` or `waker`, forever without a deadline. Neither is ready if the deadline
/// passed.
pub fn wait_with_waker(
    socket: impl AsFd,
    what: Interest,
    waker: &Waker,
    deadline: Option<Deadline>,
) -> io::Result<Readiness> {
    let mut fds = [
        PollFd::from_borrowed_fd(socket.as_fd(), what.flags()),
        PollFd::from_borrowed_fd(waker.as_fd(), PollFlags::IN),
    ];
    poll_until(&mut fds, deadline)?;
    let [socket, rung] = fds.each_ref().map(|fd| !fd.revents().is_empty());
    if rung {
        waker.clear_wakeups();
    }
    Ok(Readiness { socket, waker: rung })
}

/// The result of waiting for several sockets.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReadySockets {
    /// The indexes of those that are ready, or have ended.
    pub sockets: Vec<usize>,
    /// The waker was set; it has been cleared.
    pub waker: bool,
}

/// Waits for any of `sockets` or for `waker`, as [`wait_with_waker`] does for one.
pub fn wait_for_any<S: AsFd>(
    sockets: &[S],
    what: Interest,
    waker: &Waker,
    deadline: Option<Deadline>,
) -> io::Result<ReadySockets> {
    let sources = sockets.iter().map(|socket| (socket.as_fd(), what.flags()));
    let sources = sources.chain([(waker.as_fd(), PollFlags::IN)]);
    let mut fds: Vec<PollFd<'_>> =
        sources.map(|(fd, flags)| PollFd::from_borrowed_fd(fd, flags)).collect();
    poll_until(&mut fds, deadline)?;
    let mut ready: Vec<usize> =
        (0..fds.len()).filter(|index| !fds[*index].revents().is_empty()).collect();
    let rung = ready.pop_if(|index| *index == sockets.len()).is_some();
    if rung {
        waker.clear_wakeups();
    }
    Ok(ReadySockets { sockets: ready, waker: rung })
}

/// The index of the first of `sockets` that is ready. `None` once `deadline` has passed, even if
/// one is ready: a sender that never pauses gains nothing either.
pub fn wait_for_first<'a, S: AsFd + 'a>(
    sockets: impl IntoIterator<Item = &'a S>,
    what: Interest,
    deadline: Deadline,
) -> io::Result<Option<usize>> {
    let mut fds: Vec<_> = sockets.into_iter().map(|it| PollFd::new(it, what.flags())).collect();
    if !deadline.has_passed() {
        poll_until(&mut fds, Some(deadline))?;
    }
    Ok(fds.iter().position(|fd| !fd.revents().is_empty()))
}

/// Waits for `waker`; false if `deadline` passed first.
pub fn wait_for_waker(waker: &Waker, deadline: Deadline) -> io::Result<bool> {
    let rung = wait(waker, Interest::Reading, deadline)?;
    if rung {
        waker.clear_wakeups();
    }
    Ok(rung)
}

fn poll_until(fds: &mut [PollFd<'_>], deadline: Option<Deadline>) -> io::Result<usize> {
    loop {
        let left = deadline.map(|deadline| timespec(deadline.left()));
        match poll(fds, left.as_ref()) {
            Err(rustix::io::Errno::INTR) => {}
            outcome => return Ok(outcome?),
        }
    }
}

/// The duration as the system calls take it.
pub(crate) fn timespec(span: Duration) -> Timespec {
    Timespec {
        tv_sec: i64::try_from(span.as_secs()).unwrap_or(i64::MAX),
        tv_nsec: i64::from(span.subsec_nanos()),
    }
}

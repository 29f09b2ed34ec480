//! Reads and writes frames on the control connection of a local client. Each frame has an absolute
//! deadline, so a client cannot hold a thread by trickling bytes (H43).

use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use quorate_system::clock;
use quorate_wire::control::Response;
use quorate_wire::control_frame::{self, ControlFrameError};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

/// A stream wrapper that limits the transfer of one frame to `FRAME_WITHIN` in total, however
/// slowly the bytes arrive.
pub(crate) struct FrameTimeout<'a> {
    stream: &'a UnixStream,
    until_boot_ns: u64,
}

impl<'a> FrameTimeout<'a> {
    /// Starts the deadline for one frame on `stream`.
    pub(crate) fn new(stream: &'a UnixStream) -> Self {
        Self { stream, until_boot_ns: clock::now().after(FRAME_WITHIN).boot_ns }
    }

    /// Returns the time until the deadline, or a `TimedOut` error if it has passed.
    fn left(&self) -> io::Result<Duration> {
        match self.until_boot_ns.saturating_sub(clock::now().boot_ns) {
            0 => Err(io::Error::new(
                io::ErrorKind::TimedOut,
                "a message between the daemon and its client timed out: one of them was paused, or \
                 the machine is overloaded",
            )),
            left => Ok(Duration::from_nanos(left)),
        }
    }
}

impl Read for FrameTimeout<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.stream.set_read_timeout(Some(self.left()?))?;
        self.stream.read(buffer)
    }
}

impl Write for FrameTimeout<'_> {
    fn write(&mut self, buffer: &[u8]) -> io::Result<usize> {
        self.stream.set_write_timeout(Some(self.left()?))?;
        self.stream.write(buffer)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}

/// Sends `response` to the client. Fails if that takes longer than `FRAME_WITHIN`.
pub(crate) fn send(stream: &UnixStream, response: &Response) -> Result<(), ControlFrameError> {
    control_frame::write(&mut FrameTimeout::new(stream), response)
}

/// Sends `why`, the reason for a refusal, but only if that is possible without blocking.
pub(crate) fn refuse_client(stream: &UnixStream, why: &Response) {
    if stream.set_nonblocking(true).is_ok() {
        // Ignore a failed write. Either the client has disconnected, or it learns of the refusal
        // when the connection is closed.
        control_frame::write(&mut &*stream, why).ok();
    }
}

/// Returns whether the client has disconnected. Does not wait, and reads no data.
pub(crate) fn has_left(stream: &UnixStream) -> bool {
    let gone = PollFlags::RDHUP | PollFlags::HUP | PollFlags::ERR;
    let mut poll_fds = [PollFd::new(stream, gone)];
    let at_once = Timespec { tv_sec: 0, tv_nsec: 0 };
    // If `poll` fails, assume that the client is still connected. The next write will detect a
    // broken connection.
    poll(&mut poll_fds, Some(&at_once)).is_ok_and(|ready| ready > 0)
}

/// The time limit for receiving one complete request from a client, or for sending it one reply.
pub(crate) const FRAME_WITHIN: Duration = Duration::from_secs(5);

//! Frames to and from a local client, each with an absolute deadline, however slowly the bytes
//! arrive (H43).

use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use quorate_config::wire::control::Response;
use quorate_config::wire::control_frame::{self, ControlFrameError};
use quorate_system::clock;
use rustix::event::{PollFd, PollFlags, Timespec, poll};

/// A stream on which one frame has to be complete by a fixed time, however slowly the bytes arrive.
pub(crate) struct Limited<'a> {
    stream: &'a UnixStream,
    until_boot_ns: u64,
}

impl<'a> Limited<'a> {
    pub(crate) fn new(stream: &'a UnixStream) -> Self {
        Self { stream, until_boot_ns: clock::now().after(FRAME_WITHIN).boot_ns }
    }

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

impl Read for Limited<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.stream.set_read_timeout(Some(self.left()?))?;
        self.stream.read(buffer)
    }
}

impl Write for Limited<'_> {
    fn write(&mut self, buffer: &[u8]) -> io::Result<usize> {
        self.stream.set_write_timeout(Some(self.left()?))?;
        self.stream.write(buffer)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}

pub(crate) fn send(stream: &UnixStream, response: &Response) -> Result<(), ControlFrameError> {
    control_frame::write(&mut Limited::new(stream), response)
}

/// Sends the reason, if the socket accepts it at once: a refused client is not waited for.
pub(crate) fn refuse_client(stream: &UnixStream, why: &Response) {
    if stream.set_nonblocking(true).is_ok() {
        // A client that cannot accept one line is gone, or will see the end of the stream.
        control_frame::write(&mut &*stream, why).ok();
    }
}

/// Whether the client has disconnected.
pub(crate) fn has_left(stream: &UnixStream) -> bool {
    let gone = PollFlags::RDHUP | PollFlags::HUP | PollFlags::ERR;
    let mut one = [PollFd::new(stream, gone)];
    let at_once = Timespec { tv_sec: 0, tv_nsec: 0 };
    // If poll fails, the next write will show it.
    poll(&mut one, Some(&at_once)).is_ok_and(|ready| ready > 0)
}

/// How long a request may take to arrive completely, and a reply to be accepted.
pub(crate) const FRAME_WITHIN: Duration = Duration::from_secs(5);

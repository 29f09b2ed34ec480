//! Reads from and writes to clients within a deadline (H48, H53).

use std::io::{self, BufReader, IoSlice, Read};
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use quorate_config::wire::http::{BEAT_PREFIX, HttpRequest};
use quorate_system::poll::{Deadline, Interest, wait};

use crate::http::body_excerpt;
use crate::http::stream::ClientStream;

/// How much further input of a client is read and discarded, so that the answer is not lost in a
/// connection reset.
pub(super) const GOODBYE_BYTES_MAX: usize = 64 << 10;
/// How long that may take.
pub(super) const GOODBYE_LIMIT: Duration = Duration::from_millis(500);

/// An answer on its way. Clients that get the same body share it.
pub(super) struct Outgoing {
    head: String,
    body: Arc<str>,
    sent: usize,
}

impl Outgoing {
    pub(super) fn new((head, body): (String, Arc<str>)) -> Self {
        Self { head, body, sent: 0 }
    }

    /// Writes what the socket takes without waiting. Returns whether that was all.
    pub(super) fn send(&mut self, stream: &mut ClientStream) -> io::Result<bool> {
        loop {
            let head = self.head.as_bytes().get(self.sent..).unwrap_or_default();
            let body = &self.body.as_bytes()[self.sent.saturating_sub(self.head.len())..];
            let written = if head.is_empty() && body.is_empty() {
                stream.end().map(|()| None)
            } else {
                stream.write(&[IoSlice::new(head), IoSlice::new(body)]).map(Some)
            };
            match written {
                Ok(None) => return Ok(true),
                Ok(Some(count)) => self.sent += count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }
}

/// Writes all of `answer` before the deadline.
pub(super) fn write_all(
    stream: &mut ClientStream,
    deadline: Deadline,
    mut answer: Outgoing,
) -> io::Result<()> {
    while !answer.send(stream)? {
        if !wait(&*stream.socket, Interest::Writing, deadline)? {
            return Err(io::ErrorKind::TimedOut.into());
        }
    }
    Ok(())
}

/// Reads the body of `request`, of which `start` came with the head. Of a beat it returns only both
/// ends.
pub(super) fn read_body(
    stream: &mut ClientStream,
    deadline: Deadline,
    request: &HttpRequest<'_>,
    start: &[u8],
) -> io::Result<Vec<u8>> {
    // The client waits for this before it sends the body (RFC 9110, 10.1.1).
    let is_awaited = request.is_chunked || request.body_bytes > start.len();
    if is_awaited && request.header("expect").is_some() {
        stream.write(&[IoSlice::new(b"HTTP/1.1 100 Continue\r\n\r\n")])?;
    }
    let mut source = start.chain(TimedReader { stream, deadline });
    if request.path.starts_with(BEAT_PREFIX) {
        return body_excerpt::read(&mut BufReader::new(source), request);
    }
    let mut body = vec![0; request.body_bytes];
    source.read_exact(&mut body).map(|()| body)
}

/// Waits for input until the deadline.
struct TimedReader<'a> {
    stream: &'a mut ClientStream,
    deadline: Deadline,
}

impl Read for TimedReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while !self.deadline.has_passed() {
            match self.stream.read(buffer) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    wait(&*self.stream.socket, Interest::Reading, self.deadline)?;
                }
                other => return other,
            }
        }
        Err(io::ErrorKind::TimedOut.into())
    }
}

/// Closes our side, and waits briefly for the other. If a socket is closed with unread data, the
/// connection is reset, and an answer that is still in transit is lost.
pub(super) fn close_gracefully(socket: &TcpStream, deadline: Deadline) -> io::Result<()> {
    socket.shutdown(Shutdown::Write)?;
    let deadline = deadline.min(Deadline::after(GOODBYE_LIMIT));
    let mut buffer = [0; 1024];
    let mut rest = GOODBYE_BYTES_MAX;
    while rest > 0 {
        match (&mut &*socket).read(&mut buffer) {
            Ok(0) => return Ok(()),
            Ok(count) => rest = rest.saturating_sub(count),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                if !wait(socket, Interest::Reading, deadline)? {
                    return Ok(());
                }
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

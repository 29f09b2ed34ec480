//! Helpers that read from and write to HTTP clients, with deadlines (H48, H53).

use std::io::{self, BufReader, IoSlice, Read};
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use quorate_system::poll::{Deadline, Interest, wait};
use quorate_wire::http::{BEAT_PREFIX, HttpRequest};

use crate::http::body_excerpt;
use crate::http::stream::ClientStream;

/// The maximum number of bytes that are read from a client and discarded after the response.
/// Closing a socket with unread input would reset the connection, and the client could lose the
/// response.
pub(super) const GOODBYE_BYTES_MAX: usize = 64 << 10;
/// How long to keep discarding a client's input after the response.
pub(super) const GOODBYE_LIMIT: Duration = Duration::from_millis(500);

/// A response that is being sent. The body is shared between clients that get the same text.
pub(super) struct Outgoing {
    head: String,
    body: Arc<str>,
    /// The number of bytes that have been sent so far, counting both head and body.
    sent: usize,
}

impl Outgoing {
    pub(super) fn new((head, body): (String, Arc<str>)) -> Self {
        Self { head, body, sent: 0 }
    }

    /// Writes as much as the socket accepts without blocking. Returns whether the whole response
    /// has been sent.
    pub(super) fn send(&mut self, stream: &mut ClientStream) -> io::Result<bool> {
        loop {
            // Take the parts of the head and the body that have not been sent yet.
            let head = self.head.as_bytes().get(self.sent..).unwrap_or_default();
            let body = &self.body.as_bytes()[self.sent.saturating_sub(self.head.len())..];

            // After the last byte, only the TLS session remains to be closed.
            let is_all_written = head.is_empty() && body.is_empty();
            let written = if is_all_written {
                stream.end().map(|()| 0)
            } else {
                stream.write(&[IoSlice::new(head), IoSlice::new(body)])
            };

            match written {
                Ok(_) if is_all_written => return Ok(true),
                Ok(count) => self.sent += count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }
}

/// Writes all of `answer`, and waits for the socket as needed. Fails if `deadline` passes first.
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

/// Reads the body of `request`. `start` is the part of the body that arrived with the head.
///
/// For a job's report (a *beat*), only the start and the end of a long body are returned.
pub(super) fn read_body(
    stream: &mut ClientStream,
    deadline: Deadline,
    request: &HttpRequest<'_>,
    start: &[u8],
) -> io::Result<Vec<u8>> {
    // A client that has sent `Expect` waits for `100 Continue` before it sends the body (RFC 9110,
    // 10.1.1).
    let is_body_incomplete = request.is_chunked || request.body_bytes > start.len();
    if is_body_incomplete && request.header("expect").is_some() {
        stream.write(&[IoSlice::new(b"HTTP/1.1 100 Continue\r\n\r\n")])?;
    }

    let mut source = start.chain(TimedReader { stream, deadline });
    if request.path.starts_with(BEAT_PREFIX) {
        return body_excerpt::read(&mut BufReader::new(source), request);
    }

    let mut body = vec![0; request.body_bytes];
    source.read_exact(&mut body).map(|()| body)
}

/// A reader that waits for input, and fails when the deadline has passed.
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

/// Shuts down the sending side of `socket`, and briefly discards input until the client closes too.
///
/// Closing a socket with unread data would reset the connection, and a response that is still in
/// transit would be lost.
pub(super) fn close_gracefully(socket: &TcpStream, deadline: Deadline) -> io::Result<()> {
    socket.shutdown(Shutdown::Write)?;

    let deadline = deadline.min(Deadline::after(GOODBYE_LIMIT));
    let mut buffer = [0; 1024];
    let mut bytes_left = GOODBYE_BYTES_MAX;
    while bytes_left > 0 {
        match (&mut &*socket).read(&mut buffer) {
            Ok(0) => return Ok(()),
            Ok(count) => bytes_left = bytes_left.saturating_sub(count),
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

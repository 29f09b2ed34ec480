//! A TCP connection, with or without TLS, whose reads and writes all end at one deadline.

use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_node::probes::tcp::connect;
use quorate_system::clock::Stopwatch;
use quorate_system::poll::{self, Deadline, Interest};
use rustls::{ClientConnection, ProtocolVersion};

use super::proxy::Proxy;
use super::trust::ChainEnd;
use super::{Client, ClientError, FailedAttempt, addresses, tls};

/// Longest line that a server may send. One header may fill the head of an HTTP response.
const LINE_BYTES_MAX: usize = super::http::HEAD_BYTES_MAX;
/// How much is read or encrypted at a time.
const CHUNK_BYTES: usize = 4096;

/// What was observed while a connection was established.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ConnectionTrace {
    /// The address that answered.
    pub address: Option<SocketAddr>,
    /// The time for name resolution.
    pub resolve: Duration,
    /// The time for the TCP handshake.
    pub connect: Duration,
    /// The time for the TLS handshake.
    pub tls: Duration,
    /// The version of TLS, once the handshake is complete.
    pub version: Option<&'static str>,
    /// When the server's certificates expire, in seconds since 1970; its own comes first.
    pub expiries: Vec<u64>,
    /// The end of the accepted chain; with `pin` or `insecure`, of the server's own certificate.
    pub chain_end: Option<ChainEnd>,
    /// The SHA-256 hash of its own certificate, as `pin` takes it.
    pub fingerprint: Option<String>,
}

/// A connection to a server.
pub struct Stream<'a> {
    /// What is known about it, also after a failed TLS handshake.
    pub trace: ConnectionTrace,
    socket: Socket<'a>,
    tls: Option<Box<ClientConnection>>,
    /// Received, and not yet consumed.
    buffer: Vec<u8>,
    /// Whether the server has asked for a second handshake, which rustls declines.
    has_declined_renegotiation: bool,
    /// Whether the server may still refuse the client's certificate, or the lack of one.
    is_unconfirmed: bool,
}

impl<'a> Stream<'a> {
    /// Connects to a server, through a tunnel if the client has a proxy.
    pub fn connect(client: Client<'a>, host: &str, port: u16) -> Result<Self, ClientError> {
        match Proxy::of(client, &[])? {
            Some(proxy) => proxy.tunnel(client, host, port),
            None => Self::direct(client, host, port),
        }
    }

    pub(super) fn direct(client: Client<'a>, host: &str, port: u16) -> Result<Self, ClientError> {
        let watch = Stopwatch::start();
        let addresses = addresses::of(client, host, port)?;
        let resolve = watch.elapsed();
        let mut stream = Self::to_any(client, &addresses)?;
        stream.trace.resolve = resolve;
        Ok(stream)
    }

    pub(super) fn to_any(client: Client<'a>, all: &[SocketAddr]) -> Result<Self, ClientError> {
        let watch = Stopwatch::start();
        let (address, tcp) =
            addresses::in_groups(client, all, |client, group| connect(group, client.deadline))?;
        let address = Some(address);
        let connect = watch.elapsed();
        let trace = ConnectionTrace { address, connect, ..ConnectionTrace::default() };
        let socket = Socket { tcp, client, is_stopped: false };
        Ok(Self {
            trace,
            socket,
            tls: None,
            buffer: Vec::new(),
            has_declined_renegotiation: false,
            is_unconfirmed: false,
        })
    }

    /// Replaces the client's deadline for all that follows.
    pub fn set_deadline(&mut self, deadline: Deadline) {
        self.socket.client.deadline = deadline;
    }

    /// The address of this end.
    pub fn local_address(&self) -> Option<SocketAddr> {
        self.socket.tcp.local_addr().ok()
    }

    /// Performs the TLS handshake with `host`.
    pub fn start_tls(&mut self, host: &str) -> Result<(), ClientError> {
        self.start_tls_for(host, &[])
    }

    /// The same, and offers these `protocols` by ALPN (RFC 7301).
    pub(super) fn start_tls_for(
        &mut self,
        host: &str,
        protocols: &[&str],
    ) -> Result<(), ClientError> {
        // Anybody on the path may have written it (RFC 3207, section 6).
        if !self.buffer.is_empty() {
            return Err(ClientError::remote("the server sent plain text after agreeing to TLS"));
        }
        let (mut connection, verifier) = tls::connection(self.socket.client, host, protocols)?;
        let watch = Stopwatch::start();
        let outcome = self.socket.handshake(&mut connection);
        self.trace.tls = watch.elapsed();
        if let Some(chain) = verifier.presented.get() {
            self.trace.expiries.clone_from(&chain.expiries);
            self.trace.chain_end = if outcome.is_ok() { chain.end.clone() } else { None };
            self.trace.fingerprint = Some(chain.hash.to_string());
        }
        outcome.map_err(|error| {
            let failure = self.failure("during the TLS handshake", &error);
            // A server that has sent its certificate has accepted the offer.
            if verifier.presented.get().is_some() {
                return ClientError { attempt: None, ..failure };
            }
            let is_closed =
                [ErrorKind::UnexpectedEof, ErrorKind::ConnectionReset].contains(&error.kind());
            let attempt = failure.attempt.or(is_closed.then_some(FailedAttempt::TlsDropped));
            ClientError { attempt, ..failure }
        })?;
        let is_latest = connection.protocol_version() == Some(ProtocolVersion::TLSv1_3);
        self.trace.version = Some(if is_latest { "TLS 1.3" } else { "TLS 1.2" });
        self.is_unconfirmed = is_latest && verifier.own.was_requested.load(Ordering::Relaxed);
        self.tls = Some(Box::new(connection));
        Ok(())
    }

    /// Ends a connection from which nothing is read, and fails if the server refuses this client.
    /// In TLS 1.3 the client's handshake is over before the server has seen its certificate (RFC
    /// 8446, section 4.4.2.4). A refusal precedes any ticket, and the answer to close_notify.
    pub fn finish(&mut self) -> Result<(), ClientError> {
        if !self.is_unconfirmed {
            return Ok(());
        }
        let Some(tls) = &mut self.tls else { return Ok(()) };
        tls.send_close_notify();
        // After a refusal the write may fail. The alert can be read nevertheless.
        let _ = tls.write_tls(&mut self.socket);
        let error = loop {
            match tls.process_new_packets() {
                Ok(state) if state.plaintext_bytes_to_read() > 0 => return Ok(()),
                Ok(_) if tls.tls13_tickets_received() > 0 => return Ok(()),
                Ok(_) => {}
                Err(alert) => break io::Error::other(alert),
            }
            match tls.read_tls(&mut self.socket) {
                // It also returns this after the server's close_notify.
                Ok(0) => return Ok(()),
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::ConnectionReset => return Ok(()),
                Err(error) => break error,
            }
        };
        Err(self.failure("while the server judged the client certificate", &error))
    }

    /// Sends all of `bytes`.
    pub fn write_all(&mut self, bytes: &[u8]) -> Result<(), ClientError> {
        self.send(bytes).map_err(|error| self.failure("while sending", &error))
    }

    fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        let Some(tls) = &mut self.tls else { return self.socket.write_all(bytes) };
        for chunk in bytes.chunks(CHUNK_BYTES) {
            tls.writer().write_all(chunk)?;
            while tls.wants_write() {
                tls.write_tls(&mut self.socket)?;
            }
        }
        Ok(())
    }

    /// The next line, without its end.
    pub fn read_line(&mut self) -> Result<String, ClientError> {
        Ok(String::from_utf8_lossy(&self.read_raw_line()?).into_owned())
    }

    /// The same in bytes.
    pub(super) fn read_raw_line(&mut self) -> Result<Vec<u8>, ClientError> {
        let mut searched = 0;
        loop {
            if let Some(at) = self.buffer[searched..].iter().position(|byte| *byte == b'\n') {
                let mut line = self.read_exact(searched + at + 1)?;
                while matches!(line.last(), Some(b'\r' | b'\n')) {
                    line.pop();
                }
                return Ok(line);
            }
            searched = self.buffer.len();
            if searched > LINE_BYTES_MAX {
                let most = LINE_BYTES_MAX >> 10;
                let what = format!("a line is longer than the {most} KiB that quorate reads");
                return Err(ClientError::limit(what, "use a plain `tcp` check"));
            }
            self.need_more()?;
        }
    }

    /// The next `count` bytes.
    pub fn read_exact(&mut self, count: usize) -> Result<Vec<u8>, ClientError> {
        self.peek(count)?;
        let rest = self.buffer.split_off(count);
        Ok(std::mem::replace(&mut self.buffer, rest))
    }

    /// Waits for `count` bytes, and returns all that have arrived without consuming them.
    pub(super) fn peek(&mut self, count: usize) -> Result<&[u8], ClientError> {
        while self.buffer.len() < count {
            self.need_more()?;
        }
        Ok(&self.buffer)
    }

    /// Reads like [`Read::read`].
    pub(super) fn read_into(&mut self, bytes: &mut [u8]) -> Result<usize, ClientError> {
        if self.buffer.is_empty() {
            self.fill()?;
        }
        let count = bytes.len().min(self.buffer.len());
        bytes[..count].copy_from_slice(&self.buffer[..count]);
        self.buffer.drain(..count);
        Ok(count)
    }

    /// What has arrived, or arrives next; nothing at the end of the connection.
    pub(crate) fn read_some(&mut self) -> Result<Vec<u8>, ClientError> {
        if self.buffer.is_empty() {
            self.fill()?;
        }
        Ok(std::mem::take(&mut self.buffer))
    }

    fn need_more(&mut self) -> Result<(), ClientError> {
        match self.fill()? {
            0 => {
                Err(self.failure("before the end of the answer", &ErrorKind::UnexpectedEof.into()))
            }
            _ => Ok(()),
        }
    }

    fn fill(&mut self) -> Result<usize, ClientError> {
        let mut chunk = [0; CHUNK_BYTES];
        let count = self.receive(&mut chunk);
        let count = count.map_err(|error| self.failure("while waiting for the answer", &error))?;
        self.buffer.extend_from_slice(&chunk[..count]);
        Ok(count)
    }

    fn receive(&mut self, chunk: &mut [u8]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else { return self.socket.read(chunk) };
        loop {
            match tls.reader().read(chunk) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                // Many servers close without close_notify (RFC 9112, section 9.8).
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(0),
                outcome => return outcome,
            }
            tls.read_tls(&mut self.socket)?;
            tls.process_new_packets().map_err(io::Error::other)?;
            // The server waits for the answer to its request for new keys.
            while tls.wants_write() {
                self.has_declined_renegotiation =
                    tls.protocol_version() == Some(ProtocolVersion::TLSv1_2);
                tls.write_tls(&mut self.socket)?;
            }
        }
    }

    fn failure(&self, when: &str, error: &io::Error) -> ClientError {
        if self.socket.is_stopped {
            ClientError::local("the node may no longer send: the lease has ended")
        } else if self.has_declined_renegotiation {
            let limit = "the server renegotiates TLS, usually for a client certificate, which \
                         quorate cannot do";
            ClientError::limit(limit, tls::WAY_OUT)
        } else if let Some(error) = error.get_ref().and_then(|inner| inner.downcast_ref()) {
            tls::explain(error)
        } else if error.kind() == ErrorKind::InvalidData {
            // The buffer of rustls is full (`prepare_read` in its msgs/deframer/buffers.rs).
            tls::oversized()
        } else if error.kind() == ErrorKind::TimedOut {
            ClientError::remote(format!("timed out {when}"))
        } else if error.kind() == ErrorKind::UnexpectedEof {
            ClientError::remote(format!("the server closed the connection {when}"))
        } else {
            ClientError::io(&format!("the connection failed {when}"), error)
        }
    }
}

impl Drop for Stream<'_> {
    fn drop(&mut self) {
        // What a failed write has left behind must not be sent now.
        if let Some(tls) = self.tls.as_mut().filter(|tls| !tls.wants_write()) {
            tls.send_close_notify();
            // This only spares the server a line in its log, so it neither waits nor fails.
            let _ = tls.write_tls(&mut self.socket.tcp);
        }
    }
}

/// Blocking reads and writes that end at the deadline, however fast the server is.
struct Socket<'a> {
    tcp: TcpStream,
    client: Client<'a>,
    /// Whether the guard has said no.
    is_stopped: bool,
}

impl Socket<'_> {
    fn handshake(&mut self, tls: &mut ClientConnection) -> io::Result<()> {
        while tls.is_handshaking() || tls.wants_write() {
            if tls.complete_io(self)? == (0, 0) {
                return Err(ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(())
    }

    fn wait(&self, what: Interest) -> io::Result<()> {
        let ready = poll::wait_for_first([&self.tcp], what, self.client.deadline)?;
        ready.map(drop).ok_or(ErrorKind::TimedOut.into())
    }
}

impl Read for Socket<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            self.wait(Interest::Reading)?;
            match self.tcp.read(buffer) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                outcome => return outcome,
            }
        }
    }
}

impl Write for Socket<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    /// rustls passes all records of a flight at once, so they share a segment.
    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        loop {
            if self.client.deadline.has_passed() {
                return Err(ErrorKind::TimedOut.into());
            }
            self.is_stopped |= self.client.guard.is_some_and(|may_send| !may_send());
            if self.is_stopped {
                return Err(ErrorKind::PermissionDenied.into());
            }
            match self.tcp.write_vectored(parts) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    self.wait(Interest::Writing)?;
                }
                outcome => return outcome,
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

//! A TCP connection, with or without TLS, whose reads and writes all share one deadline.

use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_health::tcp::connect;
use quorate_system::clock::Stopwatch;
use quorate_system::poll::{self, Deadline, Interest};
use rustix::net::SendFlags;
use rustls::{ClientConnection, ProtocolVersion};

use super::proxy::Proxy;
use super::trust::ChainEnd;
use super::{Client, ClientError, FailedAttempt, addresses, tls};

/// The maximum length of a line from a server. It equals the limit for a whole HTTP response head,
/// because a single header line may be that long.
const LINE_BYTES_MAX: usize = super::http::HEAD_BYTES_MAX;
/// The number of bytes that are read or encrypted at a time.
const CHUNK_BYTES: usize = 4096;
/// The largest TCP segment of a TLS hello. A post-quantum hello would fill a whole packet, which some
/// tunnels drop silently. Short requests pass those, so the server is not down.
const HELLO_SEGMENT_BYTES: usize = 940;

/// The timings and TLS details that were recorded while a connection was established.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ConnectionTrace {
    /// The address that accepted the connection.
    pub address: Option<SocketAddr>,
    /// The time for name resolution.
    pub resolve: Duration,
    /// The time for the TCP handshake.
    pub connect: Duration,
    /// The time for the TLS handshake.
    pub tls: Duration,
    /// The version of TLS, once the handshake is complete.
    pub version: Option<&'static str>,
    /// The expiry times of the certificates that the server sent, in seconds since 1970. The leaf
    /// certificate comes first.
    pub expiries: Vec<u64>,
    /// The expiry of the verified chain. With the setting `pin` or `insecure`, no chain is
    /// verified, and this is the expiry of the leaf certificate.
    pub chain_end: Option<ChainEnd>,
    /// The SHA-256 hash of the leaf certificate, in the format of the `pin` setting.
    pub fingerprint: Option<String>,
}

/// A connection to a server.
pub struct Stream<'a> {
    /// The details of the connection. They are available even after a failed TLS handshake.
    pub trace: ConnectionTrace,
    socket: Socket<'a>,
    tls: Option<Box<ClientConnection>>,
    /// The bytes that have been received but not yet consumed.
    buffer: Vec<u8>,
    /// Whether the server has requested a TLS renegotiation, which rustls declines.
    has_declined_renegotiation: bool,
    /// Whether the server has requested a client certificate in TLS 1.3. The server may then still
    /// reject the client after the handshake, so `finish` waits for its decision.
    may_reject_client: bool,
}

impl<'a> Stream<'a> {
    /// Connects to a server, through a tunnel if the client has a proxy.
    pub fn connect(client: Client<'a>, host: &str, port: u16) -> Result<Self, ClientError> {
        match Proxy::of(client, &[])? {
            Some(proxy) => proxy.tunnel(client, host, port),
            None => Self::direct(client, host, port),
        }
    }

    /// Resolves `host` and connects to it without a proxy.
    pub(super) fn direct(client: Client<'a>, host: &str, port: u16) -> Result<Self, ClientError> {
        let watch = Stopwatch::start();
        let addresses = addresses::of(client, host, port)?;
        let resolve = watch.elapsed();
        let mut stream = Self::to_any(client, &addresses)?;
        stream.trace.resolve = resolve;
        Ok(stream)
    }

    /// Connects to the first of the addresses in `all` that accepts the connection.
    pub(super) fn to_any(client: Client<'a>, all: &[SocketAddr]) -> Result<Self, ClientError> {
        let watch = Stopwatch::start();
        let (address, tcp) =
            addresses::in_groups(client, all, |client, group| connect(group, client.deadline))?;

        let address = Some(address);
        let connect = watch.elapsed();
        let trace = ConnectionTrace { address, connect, ..ConnectionTrace::default() };
        let socket = Socket { tcp, client, is_stopped: false, is_handshaking: false };
        Ok(Self {
            trace,
            socket,
            tls: None,
            buffer: Vec::new(),
            has_declined_renegotiation: false,
            may_reject_client: false,
        })
    }

    /// Sets the deadline for all further reads and writes.
    pub fn set_deadline(&mut self, deadline: Deadline) {
        self.socket.client.deadline = deadline;
    }

    /// Returns the local address of the connection.
    pub fn local_address(&self) -> Option<SocketAddr> {
        self.socket.tcp.local_addr().ok()
    }

    /// Returns the socket of a connection without TLS, and the bytes that have been received but not
    /// yet consumed.
    pub(crate) fn into_socket(mut self) -> Result<(TcpStream, Vec<u8>), ClientError> {
        // A field cannot be moved out of a type that implements `Drop`.
        let socket = self.socket.tcp.try_clone();
        let socket = socket.map_err(|error| ClientError::io("cannot keep the socket", &error))?;
        Ok((socket, std::mem::take(&mut self.buffer)))
    }

    /// Performs the TLS handshake with `host`.
    pub fn start_tls(&mut self, host: &str) -> Result<(), ClientError> {
        self.start_tls_for(host, &[])
    }

    /// Like `start_tls`, but also offers `protocols` by ALPN (RFC 7301).
    pub(super) fn start_tls_for(
        &mut self,
        host: &str,
        protocols: &[&str],
    ) -> Result<(), ClientError> {
        // Reject buffered plain text, because an attacker on the path may have injected it (RFC
        // 3207, section 6).
        if !self.buffer.is_empty() {
            return Err(ClientError::remote("the server sent plain text after agreeing to TLS"));
        }

        let client = self.socket.client;
        let server = (host.to_owned(), self.trace.address.map(|it| it.port()));
        let key_shares = client.context.key_shares.get(&server);
        let (mut connection, verifier) = tls::connection(client, host, protocols, key_shares)?;
        let watch = Stopwatch::start();
        let outcome = self.socket.handshake(&mut connection);
        self.trace.tls = watch.elapsed();

        let has_certificate = verifier.presented.get().is_some();
        let outcome = outcome.map_err(|error| self.handshake_failure(&error, has_certificate));
        let next_shares = match &outcome {
            Err(error) if !has_certificate => {
                key_shares.after_failure(error.attempt == Some(FailedAttempt::TlsRefused))
            }
            Ok(()) | Err(_) => key_shares.after_answer(connection.negotiated_key_exchange_group()),
        };
        client.context.key_shares.set(server, next_shares);

        // Record the server's certificates even if the handshake has failed.
        if let Some(chain) = verifier.presented.get() {
            self.trace.expiries.clone_from(&chain.expiries);
            self.trace.chain_end = if outcome.is_ok() { chain.end.clone() } else { None };
            self.trace.fingerprint = Some(chain.hash.to_string());
        }

        outcome?;

        let is_tls13 = connection.protocol_version() == Some(ProtocolVersion::TLSv1_3);
        self.trace.version = Some(if is_tls13 { "TLS 1.3" } else { "TLS 1.2" });
        self.may_reject_client = is_tls13 && verifier.own.was_requested.load(Ordering::Relaxed);
        self.tls = Some(Box::new(connection));
        Ok(())
    }

    /// Converts the `error` of a TLS handshake into a `ClientError`. `has_certificate` states
    /// whether the server had already sent its certificate.
    ///
    /// If client and server may have lacked a common cipher or version, the result has its field
    /// `attempt` set. `tls_offer` then tests that suspicion with a second connection.
    fn handshake_failure(&self, error: &io::Error, has_certificate: bool) -> ClientError {
        let failure = self.failure("during the TLS handshake", error);

        // A server that has sent its certificate has accepted the `ClientHello`, so a common cipher
        // and version exist. Clear `attempt`, which would make the caller test for a missing cipher
        // or version.
        if has_certificate {
            return ClientError { attempt: None, ..failure };
        }

        let is_closed =
            [ErrorKind::UnexpectedEof, ErrorKind::ConnectionReset].contains(&error.kind());
        let attempt = failure.attempt.or(is_closed.then_some(FailedAttempt::TlsDropped));
        ClientError { attempt, ..failure }
    }

    /// Closes a connection from which the caller reads nothing. Fails if the server rejects the
    /// client certificate.
    ///
    /// In TLS 1.3, the client finishes its handshake before the server has checked the client
    /// certificate (RFC 8446, section 4.4.2.4). This function therefore waits for the server's next
    /// message. That is either a rejection, or a sign of acceptance: data, a session ticket, or the
    /// reply to `close_notify`.
    pub fn finish(&mut self) -> Result<(), ClientError> {
        if !self.may_reject_client {
            return Ok(());
        }
        let Some(tls) = &mut self.tls else { return Ok(()) };

        tls.send_close_notify();
        // Ignore a failed write. The server may have closed the connection after rejecting the
        // certificate, and the TLS alert that it sent can still be read below.
        let _ = tls.write_tls(&mut self.socket);

        // Read until the server accepts or rejects the client certificate. Closing the connection
        // without a TLS alert counts as accepting it.
        let error = loop {
            match tls.process_new_packets() {
                Ok(state) if state.plaintext_bytes_to_read() > 0 => return Ok(()),
                Ok(_) if tls.tls13_tickets_received() > 0 => return Ok(()),
                Ok(_) => {}
                Err(alert) => break io::Error::other(alert),
            }

            match tls.read_tls(&mut self.socket) {
                // The server has closed the connection, with or without `close_notify`.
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

    /// Reads the next line, and returns it without the line break.
    pub fn read_line(&mut self) -> Result<String, ClientError> {
        Ok(String::from_utf8_lossy(&self.read_raw_line()?).into_owned())
    }

    /// Like `read_line`, but returns the raw bytes.
    pub(super) fn read_raw_line(&mut self) -> Result<Vec<u8>, ClientError> {
        // `searched` is the number of buffered bytes that are known to contain no line break.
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
                let limit_kib = LINE_BYTES_MAX >> 10;
                let what = format!("a line is longer than the {limit_kib} KiB that quorate reads");
                return Err(ClientError::limit(what, "use a plain `tcp` check"));
            }
            self.need_more()?;
        }
    }

    /// Reads exactly `count` bytes.
    pub fn read_exact(&mut self, count: usize) -> Result<Vec<u8>, ClientError> {
        self.peek(count)?;
        let rest = self.buffer.split_off(count);
        Ok(std::mem::replace(&mut self.buffer, rest))
    }

    /// Waits until at least `count` bytes are buffered, and returns the whole buffer without
    /// consuming it.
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

    /// Returns the buffered bytes, and waits for some if there are none. Returns an empty vector at
    /// the end of the connection.
    pub(crate) fn read_some(&mut self) -> Result<Vec<u8>, ClientError> {
        if self.buffer.is_empty() {
            self.fill()?;
        }
        Ok(std::mem::take(&mut self.buffer))
    }

    /// Reads more bytes into the buffer. The end of the connection is an error.
    fn need_more(&mut self) -> Result<(), ClientError> {
        match self.fill()? {
            0 => {
                Err(self.failure("before the end of the answer", &ErrorKind::UnexpectedEof.into()))
            }
            _ => Ok(()),
        }
    }

    /// Reads one chunk into the buffer. Returns its length, which is 0 at the end of the
    /// connection.
    fn fill(&mut self) -> Result<usize, ClientError> {
        let mut chunk = [0; CHUNK_BYTES];
        let count = self.receive(&mut chunk);
        let count = count.map_err(|error| self.failure("while waiting for the answer", &error))?;
        self.buffer.extend_from_slice(&chunk[..count]);
        Ok(count)
    }

    /// Reads bytes from the connection into `chunk`. If the connection uses TLS, they are
    /// decrypted.
    fn receive(&mut self, chunk: &mut [u8]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else { return self.socket.read(chunk) };
        loop {
            match tls.reader().read(chunk) {
                // No decrypted data is available yet, so read more from the socket below.
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                // Treat an unexpected end as a normal one, because many servers close the
                // connection without `close_notify` (RFC 9112, section 9.8).
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(0),
                outcome => return outcome,
            }

            tls.read_tls(&mut self.socket)?;
            tls.process_new_packets().map_err(io::Error::other)?;

            // Send any reply that rustls has queued, because the server is waiting for it. In TLS
            // 1.3, that is the reply to a key update. In TLS 1.2, it is the refusal of a
            // renegotiation.
            while tls.wants_write() {
                self.has_declined_renegotiation =
                    tls.protocol_version() == Some(ProtocolVersion::TLSv1_2);
                tls.write_tls(&mut self.socket)?;
            }
        }
    }

    /// Converts an I/O error into a `ClientError`. `when` is a phrase such as "while sending".
    fn failure(&self, when: &str, error: &io::Error) -> ClientError {
        if self.socket.is_stopped {
            ClientError::local("the node may no longer send: the lease has ended")
        } else if self.has_declined_renegotiation {
            let limit = "the server renegotiates TLS, usually for a client certificate, which \
                         quorate cannot do";
            ClientError::limit(limit, tls::WAY_OUT)
        } else if let Some(error) = error.get_ref().and_then(|inner| inner.downcast_ref()) {
            // The I/O error wraps an error of rustls.
            tls::explain(error)
        } else if error.kind() == ErrorKind::InvalidData {
            // rustls returns `InvalidData` when its receive buffer is full (`prepare_read` in
            // msgs/deframer/buffers.rs).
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
        // Send the TLS alert `close_notify`, unless a failed write has left data in the TLS queue.
        // Sending the alert would send that data too, although the caller was told that its write
        // had failed.
        if let Some(tls) = self.tls.as_mut().filter(|tls| !tls.wants_write()) {
            tls.send_close_notify();
            // Send the `close_notify` alert without waiting, and ignore errors. Its only purpose is
            // to avoid a warning in the server's log.
            let _ = tls.write_tls(&mut self.socket.tcp);
        }
    }
}

/// A socket with blocking reads and writes. They fail once the deadline has passed, even if the
/// server keeps sending.
struct Socket<'a> {
    tcp: TcpStream,
    client: Client<'a>,
    /// Whether `client.guard` has forbidden further writes.
    is_stopped: bool,
    is_handshaking: bool,
}

impl Socket<'_> {
    fn handshake(&mut self, tls: &mut ClientConnection) -> io::Result<()> {
        self.is_handshaking = true;
        while tls.is_handshaking() || tls.wants_write() {
            // If no byte was read or written, the server has closed the connection.
            if tls.complete_io(self)? == (0, 0) {
                return Err(ErrorKind::UnexpectedEof.into());
            }
        }
        self.is_handshaking = false;
        Ok(())
    }

    /// Writes as much of `parts` as is possible without waiting.
    fn send(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        if let [hello] = parts
            && self.is_handshaking
            && hello.len() > HELLO_SEGMENT_BYTES
        {
            // `EOR` ends the segment, also in a retransmission (`tcp_skb_can_collapse_to` in
            // Linux). With `MORE`, it leaves together with the next.
            let flags = SendFlags::EOR | SendFlags::MORE | SendFlags::NOSIGNAL;
            return Ok(rustix::net::send(&self.tcp, &hello[..HELLO_SEGMENT_BYTES], flags)?);
        }
        self.tcp.write_vectored(parts)
    }

    /// Waits until the socket is ready. Fails with `TimedOut` at the deadline.
    fn wait(&self, interest: Interest) -> io::Result<()> {
        let ready = poll::wait_for_first([&self.tcp], interest, self.client.deadline)?;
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

    /// Writes all `parts` with one system call. rustls passes consecutive handshake records in one
    /// call, and writing them together lets them share a TCP segment.
    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        loop {
            if self.client.deadline.has_passed() {
                return Err(ErrorKind::TimedOut.into());
            }
            // `client.guard` says whether this node may still send. Ask it again before every
            // attempt, because the answer can change while the loop waits for the socket.
            self.is_stopped |= self.client.guard.is_some_and(|may_send| !may_send());
            if self.is_stopped {
                return Err(ErrorKind::PermissionDenied.into());
            }

            match self.send(parts) {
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

//! The connection to an HTTP client, with or without TLS. All operations are non-blocking, and fail
//! with `WouldBlock` instead of waiting.

use std::io::{self, IoSlice, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use rustls::ServerConnection;

pub(super) struct ClientStream {
    pub(super) socket: Arc<TcpStream>,
    tls: Option<Box<ServerConnection>>,
    /// Whether any TLS data has been read from the socket yet.
    has_read: bool,
}

impl ClientStream {
    pub(super) fn new(socket: TcpStream, tls: Option<ServerConnection>) -> Self {
        Self { socket: Arc::new(socket), tls: tls.map(Box::new), has_read: false }
    }

    /// Returns whether the client has sent plain HTTP although TLS is expected. If so, TLS is
    /// switched off for this stream, so that the client can read the error response.
    pub(super) fn lacks_tls(&mut self) -> bool {
        // Only the first byte of a connection is examined.
        if self.tls.is_none() || self.has_read {
            return false;
        }

        // An HTTP request starts with an upper-case method name, and a TLS record never does.
        let mut first = [0];
        let is_plain = self.socket.peek(&mut first).is_ok() && first[0].is_ascii_uppercase();
        if is_plain {
            self.tls = None;
        }
        is_plain
    }

    /// Returns whether TLS records are waiting for the socket to become writable.
    pub(super) fn has_unsent(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.wants_write())
    }

    /// Reads plain text from the client. With TLS, this also advances the handshake.
    pub(super) fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut socket = &*self.socket;
        let Some(tls) = &mut self.tls else { return socket.read(buffer) };

        let would_block = |error: &io::Error| error.kind() == io::ErrorKind::WouldBlock;
        let mut tls_error = None;
        loop {
            // Send pending TLS records first. After a TLS error, these include the alert for the
            // client.
            if let Err(error) = flush(tls, socket)
                && !would_block(&error)
            {
                return Err(error);
            }
            if let Some(error) = tls_error {
                return Err(io::Error::other(error));
            }

            // Return any data that has already been decrypted.
            match tls.reader().read(buffer) {
                Err(error) if would_block(&error) => {}
                outcome => return outcome,
            }

            // No decrypted data is available, so read and decrypt more TLS records. A TLS error is
            // only stored here. The next iteration sends the alert to the client, and then returns
            // the error.
            tls.read_tls(&mut socket)?;
            self.has_read = true;
            tls_error = tls.process_new_packets().err();
        }
    }

    /// Writes as much of `parts` as possible, and returns the number of bytes. With TLS, the data
    /// is only buffered, and the next call to `write` or `end` sends it.
    pub(super) fn write(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else { return (&*self.socket).write_vectored(parts) };
        flush(tls, &self.socket)?;
        tls.writer().write_vectored(parts)
    }

    /// Sends the TLS `close_notify` alert after all buffered data. After `WouldBlock`, this may be
    /// called again.
    pub(super) fn end(&mut self) -> io::Result<()> {
        let Some(tls) = &mut self.tls else { return Ok(()) };
        tls.send_close_notify();
        flush(tls, &self.socket)
    }
}

/// Sends all pending TLS records.
fn flush(tls: &mut ServerConnection, mut socket: &TcpStream) -> io::Result<()> {
    while tls.wants_write() {
        tls.write_tls(&mut socket)?;
    }
    Ok(())
}

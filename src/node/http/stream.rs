//! The connection of an HTTP client, plain or with TLS. No operation waits: one that would have to
//! fails with `WouldBlock`.

use std::io::{self, IoSlice, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use rustls::ServerConnection;

pub(super) struct ClientStream {
    pub(super) socket: Arc<TcpStream>,
    tls: Option<Box<ServerConnection>>,
    has_read: bool,
}

impl ClientStream {
    pub(super) fn new(socket: TcpStream, tls: Option<ServerConnection>) -> Self {
        Self { socket: Arc::new(socket), tls: tls.map(Box::new), has_read: false }
    }

    /// Whether the client has begun with plain HTTP where TLS is expected. The stream is plain
    /// from then on, for the refusal.
    pub(super) fn lacks_tls(&mut self) -> bool {
        let mut first = [0];
        let is_new = self.tls.is_some() && !self.has_read;
        let is_plain =
            is_new && self.socket.peek(&mut first).is_ok() && first[0].is_ascii_uppercase();
        self.tls.take_if(|_| is_plain).is_some()
    }

    /// Whether TLS records are waiting for room in the socket.
    pub(super) fn has_unsent(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.wants_write())
    }

    pub(super) fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut socket = &*self.socket;
        let Some(tls) = &mut self.tls else { return socket.read(buffer) };
        let would_block = |error: &io::Error| error.kind() == io::ErrorKind::WouldBlock;
        let mut failure = None;
        loop {
            // This includes the alert about a failure.
            flush(tls, socket).or_else(|it| if would_block(&it) { Ok(()) } else { Err(it) })?;
            if let Some(error) = failure {
                return Err(io::Error::other(error));
            }
            match tls.reader().read(buffer) {
                Err(error) if would_block(&error) => {}
                outcome => return outcome,
            }
            tls.read_tls(&mut socket)?;
            self.has_read = true;
            failure = tls.process_new_packets().err();
        }
    }

    pub(super) fn write(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else { return (&*self.socket).write_vectored(parts) };
        flush(tls, &self.socket)?;
        tls.writer().write_vectored(parts)
    }

    /// Sends all that was written, and announces that nothing follows. It may be repeated.
    pub(super) fn end(&mut self) -> io::Result<()> {
        let Some(tls) = &mut self.tls else { return Ok(()) };
        tls.send_close_notify();
        flush(tls, &self.socket)
    }
}

fn flush(tls: &mut ServerConnection, mut socket: &TcpStream) -> io::Result<()> {
    while tls.wants_write() {
        tls.write_tls(&mut socket)?;
    }
    Ok(())
}

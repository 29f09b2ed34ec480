//! Helpers for a single connection to a daemon, which the test's own thread drives.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

use quorate_protocol::message::Message;
use quorate_protocol::types::NodeId;
use quorate_wire::codec::{carries_document, encode};
use quorate_wire::frame::{Class, Frame, Frames, header};
use quorate_wire::hello::Hello;
use rustix::net::{AddressFamily, SocketFlags, SocketType, ipproto, socket_with};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};

use crate::support::time_scale::{PATIENCE, now};

/// Connects to `target`, from the local IP address `source` if one is given. The daemon
/// distinguishes clients by their source address.
pub(crate) fn call(target: &str, source: Option<&str>) -> TcpStream {
    try_call(target, source).expect("the daemon listens")
}

/// Like `call`, but returns an error if the connection fails.
pub(super) fn try_call(target: &str, source: Option<&str>) -> io::Result<TcpStream> {
    let flags = SocketFlags::CLOEXEC;
    let created = socket_with(AddressFamily::INET, SocketType::STREAM, flags, Some(ipproto::TCP));
    let socket = created.expect("the test has descriptors");
    if let Some(source) = source {
        let source: SocketAddr = format!("{source}:0").parse().expect("it is an address");
        rustix::net::bind(&socket, &source).expect("all of 127.0.0.0/8 is this machine's");
    }

    let target: SocketAddr = target.parse().expect("nodes here have literal addresses");
    rustix::net::connect(&socket, &target)?;

    let stream = TcpStream::from(socket);
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.set_write_timeout(Some(PATIENCE))?;
    Ok(stream)
}

/// Reads until the other side closes the connection, and returns the bytes received.
pub(super) fn read_until_closed(stream: &mut impl Read) -> Vec<u8> {
    let mut received = Vec::new();
    let mut bytes = [0; 4096];
    let start = now();
    loop {
        assert!(now() - start < PATIENCE, "the connection is still open and delivering data");
        match stream.read(&mut bytes) {
            Ok(0) => return received,
            Ok(count) => received.extend_from_slice(&bytes[..count]),
            // The read timeout has expired.
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                panic!("still open after {PATIENCE:?}");
            }
            // Any other error, such as a reset, means that the connection is closed.
            Err(_) => return received,
        }
    }
}

/// Returns `payload` in a valid frame of the given class.
pub(crate) fn framed(class: Class, payload: &[u8]) -> Vec<u8> {
    [&header(class, payload).expect("the test frames what fits")[..], payload].concat()
}

/// Returns the encoded `message` in a frame of the right class.
pub(super) fn message_frame(message: &Message) -> Vec<u8> {
    let class = if carries_document(message) { Class::Document } else { Class::Message };
    framed(class, &encode(message))
}

/// A TLS client session with a daemon.
#[derive(Debug)]
pub(crate) struct Session {
    stream: StreamOwned<ClientConnection, TcpStream>,
    frames: Frames,
}

impl Session {
    /// Creates a session over `stream`. The TLS handshake starts with the first read or write.
    pub(crate) fn over(stream: TcpStream, config: Arc<ClientConfig>) -> Self {
        let name = ServerName::try_from("quorate").expect("it is a name");
        let tls = ClientConnection::new(config, name).expect("the configuration is sound");
        Self { stream: StreamOwned::new(tls, stream), frames: Frames::default() }
    }

    /// Reads the daemon's hello, which is always its first frame. Returns an error if the daemon
    /// closes the connection instead.
    pub(super) fn read_hello(&mut self) -> io::Result<Hello> {
        let frame = self.read_frame()?;
        assert_eq!(frame.class, Class::Hello);
        Ok(Hello::decode(&frame.payload).expect("the daemon says a sound hello"))
    }

    /// Reads the next frame.
    pub(super) fn read_frame(&mut self) -> io::Result<Frame> {
        match self.frames.read(&mut self.stream) {
            Ok(Some(frame)) => Ok(frame),
            Ok(None) => Err(ErrorKind::TimedOut.into()),
            Err(error) => Err(io::Error::other(error.to_string())),
        }
    }

    /// Reads the daemon's hello, and replies with `hello`.
    pub(super) fn greet(&mut self, hello: &Hello) -> io::Result<()> {
        self.read_hello()?;
        self.send_bytes(&framed(Class::Hello, &hello.encode()))
    }

    /// Sends `bytes` as they are, without adding a frame header.
    pub(crate) fn send_bytes(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.write_all(bytes)?;
        self.stream.flush()
    }

    /// Completes the TLS handshake, and returns the keying material exported for `label`. Only the
    /// two ends of the session know this value.
    pub(crate) fn complete_handshake(&mut self, label: &[u8]) -> [u8; 32] {
        while self.stream.conn.is_handshaking() {
            self.stream.conn.complete_io(&mut self.stream.sock).expect("the daemon takes part");
        }
        let keying_material = self.stream.conn.export_keying_material([0; 32], label, None);
        keying_material.expect("the handshake is over")
    }

    /// Reads until the daemon closes the session.
    pub(crate) fn until_closed(&mut self) {
        read_until_closed(&mut self.stream);
    }

    /// Returns the local address, which the daemon sees as the client's address.
    pub(super) fn source(&self) -> SocketAddr {
        self.stream.sock.local_addr().expect("it is connected")
    }

    /// Returns the TLS connection, so that a test can misuse TLS itself.
    pub(super) fn tls(&mut self) -> &mut ClientConnection {
        &mut self.stream.conn
    }
}

/// Parses `name` as a node id.
pub(super) fn id(name: &str) -> NodeId {
    NodeId::new(name).expect("the test names nodes properly")
}

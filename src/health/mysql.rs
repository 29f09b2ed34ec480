//! The end of a port probe of MySQL or MariaDB: a login without a password, which the server may
//! deny.
//!
//! These servers block a host after `max_connect_errors` failed handshakes, and a connection that
//! is closed after the greeting is one. A denied login is not (`SUM_CONNECT_ERRORS` in MariaDB's
//! page "Performance Schema host_cache Table"). The packets are those of MariaDB's page
//! "Connecting".
//!
//! With `require_secure_transport`, MariaDB also counts a login without TLS
//! (`parse_client_handshake_packet` in its sql_acl.cc; seen with 11.8). Its greeting does not tell,
//! so one such login is counted, and this process uses TLS for that server from then on.
//!
//! Nothing here affects the result of a probe, and nothing is sent before a MySQL greeting.

mod tls;

use std::collections::BTreeSet;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{IpAddr, TcpStream};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use quorate_system::poll::{self, Deadline, Interest};
use quorate_system::thread::{lock, spawn};
use rustls::ClientConnection;

/// The only port on which a probe waits for a MySQL greeting.
pub const PORT: u16 = 3306;

/// How long the probe itself waits for the server. A slower handshake continues on a thread.
const PROBE_WAITS: Duration = Duration::from_millis(200);
/// How long that thread waits. The server looks up the client's name before it sends its greeting,
/// which takes several seconds for each name server that does not respond.
const THREAD_WAITS: Duration = Duration::from_secs(30);
/// The maximum number of such threads, each of which holds a socket.
const THREADS_MAX: usize = 64;
/// The highest sequence number of a packet that is answered. It limits the number of exchanges.
const SEQUENCE_MAX: u8 = 8;
/// The maximum size of a packet's payload. A greeting has about 100 bytes.
const PAYLOAD_BYTES_MAX: usize = 1024;

/// The maximum number of servers that are remembered to require TLS.
const TLS_SERVERS_MAX: usize = 4096;

/// The account of the login. It need not exist.
const USER: &str = "quorate_probe";
const PROTOCOL_VERSION: u8 = 10;
const OK: u8 = 0;
const AUTHENTICATION_SWITCH: u8 = 0xfe;
const COM_QUIT: u8 = 1;
const ERROR: u8 = 0xff;
/// The error `ER_SECURE_TRANSPORT_REQUIRED`.
const TLS_REQUIRED: [u8; 2] = 3159_u16.to_le_bytes();
/// The capability of a server that offers TLS, and of a client that starts it.
const SSL: u16 = 1 << 11;
/// The length of the request for TLS, which equals the beginning of the login.
const SSL_REQUEST_BYTES: usize = 32;

static THREADS: AtomicUsize = AtomicUsize::new(0);
/// The servers that have rejected a login without TLS.
static TLS_SERVERS: Mutex<BTreeSet<IpAddr>> = Mutex::new(BTreeSet::new());

/// Closes the non-blocking `socket` of a probe, after finishing the handshake if the server turns
/// out to be MySQL. `received` is all that has been read from the socket. Returns by `deadline`.
pub fn close(socket: TcpStream, received: Vec<u8>, deadline: Deadline) {
    let server = socket.peer_addr().ok().map(|it| it.ip());
    let mut handshake = Handshake { socket, server, tls: None, received, is_greeted: false };
    let outcome = handshake.finish(Deadline::after(PROBE_WAITS).min(deadline));
    let outcome = match outcome {
        Err(error) if error.kind() == ErrorKind::TimedOut => finish_on_thread(handshake),
        outcome => outcome,
    };
    log_failure(outcome);
}

/// Returns whether `received` begins with a complete greeting. The server then sends nothing more
/// until the client has answered.
pub fn is_greeting(received: &[u8]) -> bool {
    after_challenge(received).is_some()
}

/// Returns whether the greeting in `received` is that of a MariaDB with TLS. MySQL never counts the
/// login, and an old one may have no cipher in common with rustls.
fn is_mariadb_with_tls(received: &[u8]) -> bool {
    let capabilities = after_challenge(received).and_then(|rest| rest.first_chunk());
    capabilities.is_some_and(|it| u16::from_le_bytes(*it) & SSL != 0)
        && received.array_windows().any(|it| it == b"MariaDB")
}

/// Returns the rest of the greeting in `received`, from the server's capabilities on.
fn after_challenge(received: &[u8]) -> Option<&[u8]> {
    let Some((0, [PROTOCOL_VERSION, rest @ ..])) = first_packet(received) else { return None };

    // The server's version ends with a zero byte. A connection id of four bytes, eight bytes of the
    // challenge and another zero byte follow.
    let version_end = rest.iter().position(|byte| *byte == 0)?;
    rest.get(version_end + 13..)?.strip_prefix(&[0])
}

fn finish_on_thread(mut handshake: Handshake) -> io::Result<()> {
    let started = if THREADS.fetch_add(1, Ordering::Relaxed) < THREADS_MAX {
        spawn("mysql-login", move || {
            log_failure(handshake.finish(Deadline::after(THREAD_WAITS)));
            THREADS.fetch_sub(1, Ordering::Relaxed);
        })
    } else {
        Err(io::Error::other("too many servers are slow to send their greeting"))
    };

    if started.is_err() {
        THREADS.fetch_sub(1, Ordering::Relaxed);
    }
    started.map(drop)
}

fn log_failure(outcome: io::Result<()>) {
    if let Err(error) = outcome {
        log::debug!("a probe of port {PORT} ended without a MySQL handshake: {error}");
    }
}

struct Handshake {
    socket: TcpStream,
    /// The server's address, or `None` if the connection has been reset.
    server: Option<IpAddr>,
    tls: Option<Box<ClientConnection>>,
    /// The bytes that have been read and not yet answered.
    received: Vec<u8>,
    is_greeted: bool,
}

impl Handshake {
    /// Answers the server until it has decided about the login. After the error `TimedOut`, another
    /// call continues the handshake.
    fn finish(&mut self, deadline: Deadline) -> io::Result<()> {
        loop {
            let Some((sequence, payload)) = first_packet(&self.received) else {
                self.receive(deadline)?;
                continue;
            };

            match payload {
                _ if !self.is_greeted && is_greeting(&self.received) => self.log_in()?,
                _ if !self.is_greeted || sequence > SEQUENCE_MAX => return Ok(()),
                [AUTHENTICATION_SWITCH, method @ ..] => {
                    self.send(sequence + 1, &credentials_for(method))?;
                }
                [OK, ..] => return self.send(0, &[COM_QUIT]),
                [ERROR, error @ ..] if error.starts_with(&TLS_REQUIRED) => {
                    let mut servers = lock(&TLS_SERVERS);
                    if servers.len() == TLS_SERVERS_MAX {
                        servers.clear();
                    }
                    servers.extend(self.server);
                    return Ok(());
                }
                _ => return Ok(()),
            }

            self.is_greeted = true;
            self.received.clear();
        }
    }

    /// Answers the greeting.
    fn log_in(&mut self) -> io::Result<()> {
        let needs_tls =
            |it: &_| lock(&TLS_SERVERS).contains(it) && is_mariadb_with_tls(&self.received);
        let Some(server) = self.server.filter(needs_tls) else {
            return self.send(1, &login(0));
        };

        let login = login(SSL);
        self.send(1, &login[..SSL_REQUEST_BYTES])?;
        self.tls = Some(Box::new(tls::connection(server)?));
        // rustls keeps the login until its handshake is complete.
        self.send(2, &login)
    }

    fn receive(&mut self, deadline: Deadline) -> io::Result<()> {
        // The first bytes of a text protocol read as the length of a huge packet.
        if header(&self.received).is_some_and(|(length, _)| length > PAYLOAD_BYTES_MAX) {
            return Err(io::Error::other("the server uses another protocol"));
        }
        if !poll::wait(&self.socket, Interest::Reading, deadline)? {
            return Err(ErrorKind::TimedOut.into());
        }

        let mut chunk = [0; PAYLOAD_BYTES_MAX];
        let read = match &mut self.tls {
            Some(tls) => rustls::Stream::new(&mut **tls, &mut self.socket).read(&mut chunk),
            None => self.socket.read(&mut chunk),
        };
        match read {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Ok(count) => self.received.extend_from_slice(&chunk[..count]),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Sends one packet. All packets together fit into the socket's buffer, so this never waits.
    fn send(&mut self, sequence: u8, payload: &[u8]) -> io::Result<()> {
        let length = u8::try_from(payload.len()).expect("every answer is shorter than 256 bytes");
        let packet = [&[length, 0, 0, sequence], payload].concat();
        let Some(tls) = &mut self.tls else { return self.socket.write_all(&packet) };

        tls.writer().write_all(&packet)?;
        while tls.wants_write() {
            tls.write_tls(&mut self.socket)?;
        }
        Ok(())
    }
}

/// Returns the sequence number and the payload of the first packet in `bytes`, if it is complete.
fn first_packet(bytes: &[u8]) -> Option<(u8, &[u8])> {
    let (length, sequence) = header(bytes)?;
    Some((sequence, bytes[4..].get(..length)?))
}

/// Returns the payload's length and the sequence number from the four bytes that begin a packet.
fn header(bytes: &[u8]) -> Option<(usize, u8)> {
    let [low, middle, high, sequence] = *bytes.first_chunk()?;
    Some((usize::from(low) | usize::from(middle) << 8 | usize::from(high) << 16, sequence))
}

/// Returns the handshake response for [`USER`], with an empty password. `capability` is `SSL` or 0.
fn login(capability: u16) -> Vec<u8> {
    const PROTOCOL_41: u32 = 1 << 9;
    const SECURE_CONNECTION: u32 = 1 << 15;
    // MySQL 8 counts a failed handshake if it wants another authentication method, and the client
    // lacks this capability (`server_mpvio_read_packet` in its sql_authentication.cc).
    const PLUGIN_AUTH: u32 = 1 << 19;
    const PACKET_BYTES_MAX: u32 = 1 << 16;
    const UTF8_GENERAL_CI: u8 = 33;

    let mut payload = Vec::new();
    let capabilities = PROTOCOL_41 | SECURE_CONNECTION | PLUGIN_AUTH | u32::from(capability);
    payload.extend(capabilities.to_le_bytes());
    payload.extend(PACKET_BYTES_MAX.to_le_bytes());
    payload.push(UTF8_GENERAL_CI);
    payload.extend([0; 23]);
    payload.extend(USER.bytes());
    // The first zero ends the user's name, and the second is the length of the password.
    payload.extend([0, 0]);
    payload.extend(b"mysql_native_password\0");
    payload
}

/// Returns the answer to a request for the authentication `method`. A server may request any of its
/// methods for an unknown user.
fn credentials_for(method: &[u8]) -> Vec<u8> {
    // MariaDB counts anything but a signature of 64 bytes as a failed handshake (`auth` in its
    // server_ed25519.c). To the other methods, an empty packet is an empty password.
    if method.starts_with(b"client_ed25519\0") { vec![0xff; 64] } else { Vec::new() }
}

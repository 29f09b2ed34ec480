//! A client for the few commands that the recipe sends, in version 2 of the Redis protocol (RESP).

use std::fmt;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use quorate_health::tcp::TcpConnector;
use quorate_settings::host_port::HostPort;
use quorate_system::clock::retry;
use quorate_system::connect::in_words;
use quorate_system::poll::{Deadline, Interest, wait};

/// The limit on a line, and on the part of a string that is kept. INFO is far shorter.
const TEXT_BYTES_MAX: u64 = 1 << 20;
/// The pause before a command is repeated that has failed with BUSY.
const BUSY_INTERVAL: Duration = Duration::from_millis(200);

/// Why a command has failed, with the message. The error replies are those of `processCommand` in
/// server.c.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RedisError {
    /// No connection was established. The kernel accepts one even while the server is busy.
    NotListening(String),
    /// The server rejects this client. It may well serve others.
    Rejected(String),
    /// A long script is running. A long command delays the reply instead.
    Busy(String),
    /// A write has failed for `maxmemory` or `min-replicas-to-write`, which would apply to the next
    /// primary too.
    AtLimit(String),
    /// Any other error reply.
    Refused(String),
    /// No valid reply has arrived. The server may have executed the command.
    Unanswered(String),
}

impl RedisError {
    fn of_reply(reply: String) -> Self {
        match reply.split(' ').next() {
            Some("NOAUTH" | "NOPERM") => Self::Rejected(reply),
            Some("BUSY") => Self::Busy(reply),
            Some("OOM" | "NOREPLICAS") => Self::AtLimit(reply),
            // This error has no code of its own (`acceptCommonHandler` in networking.c).
            _ if reply.starts_with("ERR max number of clients") => Self::Rejected(reply),
            _ => Self::Refused(reply),
        }
    }
}

impl From<io::Error> for RedisError {
    fn from(error: io::Error) -> Self {
        Self::Unanswered(in_words(&error))
    }
}

impl fmt::Display for RedisError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::NotListening(message)
        | Self::Rejected(message)
        | Self::Busy(message)
        | Self::AtLimit(message)
        | Self::Refused(message)
        | Self::Unanswered(message)) = self;
        f.write_str(message)
    }
}

/// A client of one server. It connects at its first command, and again after a failure.
pub(super) struct RedisClient<'a> {
    server: HostPort,
    /// The password of the default user, or nothing.
    password: &'a [u8],
    /// The time limit of one command.
    pub(super) patience: Duration,
    socket: Option<TcpStream>,
}

impl<'a> RedisClient<'a> {
    pub(super) fn new(server: HostPort, password: &'a [u8], patience: Duration) -> Self {
        Self { server, password, patience, socket: None }
    }

    /// Like `ask_once`, but waits for the end of a long script.
    pub(super) fn ask(&mut self, command: &[&str]) -> Result<String, RedisError> {
        let is_busy = |reply: &_| matches!(reply, Err(RedisError::Busy(_)));
        match self.ask_once(command) {
            // The server is silent at the start of a script, so the wait begins only now.
            Err(RedisError::Busy(_)) => {
                retry(self.patience, BUSY_INTERVAL, || self.ask_once(command), is_busy)
            }
            reply => reply,
        }
    }

    /// Sends `command`, and returns the first value of the reply.
    pub(super) fn ask_once(&mut self, command: &[&str]) -> Result<String, RedisError> {
        let deadline = Deadline::after(self.patience);
        let socket = match self.socket.take() {
            Some(socket) => socket,
            None => self.connect(deadline)?,
        };

        // A failure closes the socket, so that a late reply is not taken for that of the next
        // command.
        let reply = exchange(&socket, command, deadline)?;
        self.socket = Some(socket);
        Ok(reply)
    }

    /// Closes the connection. Call this before a pause: a server that begins to hang meanwhile
    /// would execute the next command whenever it resumes, whereas a new connection stops at AUTH.
    pub(super) fn disconnect(&mut self) {
        self.socket = None;
    }

    fn connect(&self, deadline: Deadline) -> Result<TcpStream, RedisError> {
        let socket = TcpConnector::default().open(&self.server, deadline).map_err(|error| {
            // A lack of memory or descriptors on this node does not show that the server is down.
            if error.is_local && !error.lacks_route {
                RedisError::Unanswered(error.message)
            } else {
                RedisError::NotListening(error.message)
            }
        })?;
        if self.password.is_empty() {
            return Ok(socket);
        }

        match exchange(&socket, &[b"AUTH".as_slice(), self.password], deadline) {
            // AUTH also fails if the server needs no password (`authCommand` in acl.c). If the
            // password is wrong, the next command fails with NOAUTH.
            Ok(_) | Err(RedisError::Refused(_)) => Ok(socket),
            Err(error) => Err(error),
        }
    }
}

fn exchange(
    socket: &TcpStream,
    command: &[impl AsRef<[u8]>],
    deadline: Deadline,
) -> Result<String, RedisError> {
    let mut request = format!("*{}\r\n", command.len()).into_bytes();
    for word in command.iter().map(AsRef::as_ref) {
        request.extend([format!("${}\r\n", word.len()).as_bytes(), word, b"\r\n"].concat());
    }

    // The socket does not block, but its send buffer is empty, and the request is short.
    let mut stream = ReplyStream { socket, deadline };
    stream.socket.write_all(&request)?;
    read_reply(&mut BufReader::new(stream))
}

/// Reads a whole reply, and returns its first value that is not an array. Nil is an empty text.
pub fn read_reply(source: &mut impl BufRead) -> Result<String, RedisError> {
    let mut first = None;
    let mut values_left: u64 = 1;

    while values_left > 0 {
        values_left -= 1;
        let line = read_line(source)?;
        let value = match line.split_at_checked(1) {
            Some(("-", message)) => return Err(RedisError::of_reply(message.to_owned())),
            Some(("+" | ":", text)) => text.to_owned(),
            Some(("$" | "*", "-1")) => String::new(),
            Some(("$", length)) => read_string(source, length.parse().map_err(|_| malformed())?)?,
            Some(("*", count)) => {
                values_left = values_left.saturating_add(count.parse().map_err(|_| malformed())?);
                continue;
            }
            _ => return Err(malformed()),
        };
        first.get_or_insert(value);
    }
    Ok(first.unwrap_or_default())
}

/// Reads a bulk string. Any client can write a huge value to the key of the epoch, so a string
/// beyond the limit is truncated, and no error.
fn read_string(source: &mut impl BufRead, length: u64) -> Result<String, RedisError> {
    let mut string = source.take(length);
    let mut kept = Vec::new();
    string.by_ref().take(TEXT_BYTES_MAX).read_to_end(&mut kept)?;
    io::copy(&mut string, &mut io::sink())?;

    if !read_line(source)?.is_empty() {
        return Err(malformed());
    }
    Ok(String::from_utf8_lossy(&kept).into_owned())
}

fn read_line(source: &mut impl BufRead) -> Result<String, RedisError> {
    let mut line = Vec::new();
    if source.take(TEXT_BYTES_MAX).read_until(b'\n', &mut line)? == 0 {
        return Err(RedisError::Unanswered("the connection was closed".to_owned()));
    }
    let text = line.strip_suffix(b"\r\n").ok_or_else(malformed)?;
    Ok(String::from_utf8_lossy(text).into_owned())
}

fn malformed() -> RedisError {
    RedisError::Unanswered("the reply is not in the protocol of Redis".to_owned())
}

/// Reads from a non-blocking socket until a deadline.
struct ReplyStream<'a> {
    socket: &'a TcpStream,
    deadline: Deadline,
}

impl Read for ReplyStream<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.deadline.has_passed() || !wait(self.socket, Interest::Reading, self.deadline)? {
            return Err(io::ErrorKind::TimedOut.into());
        }
        self.socket.read(buffer)
    }
}

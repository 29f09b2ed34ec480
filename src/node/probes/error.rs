//! The failure of a probe, or of an exchange with a server.

use std::{fmt, io};

use rustix::io::Errno;

use crate::network::socket::in_words;

/// Why an exchange failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientError {
    /// What happened; for a local problem also its remedy.
    pub message: String,
    /// Whether the problem is this node's, and not the server's (M6).
    pub is_local: bool,
    /// Whether an HTTP request had been written completely.
    pub was_sent: bool,
    /// Whether there is no route to the server's network, so that nothing has arrived there.
    pub lacks_route: bool,
    /// The attempt that has failed, if it is one that can show that a server does not serve.
    pub attempt: Option<FailedAttempt>,
}

/// An attempt to reach a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FailedAttempt {
    /// No TCP connection was established.
    Connect,
    /// No echo reply has arrived.
    Ping,
    /// A name server has not answered, or has reported its own failure.
    Query,
}

impl ClientError {
    /// A failure of the server, or of the network.
    pub fn remote(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            is_local: false,
            was_sent: false,
            lacks_route: false,
            attempt: None,
        }
    }

    /// A problem of this node.
    pub fn local(message: impl Into<String>) -> Self {
        Self { is_local: true, ..Self::remote(message) }
    }

    /// The failure of a system call, after the words `what`.
    pub fn io(what: &str, error: &io::Error) -> Self {
        let remedy = match Errno::from_io_error(error) {
            Some(Errno::MFILE | Errno::NFILE) => "raise this node's limit on open files",
            Some(Errno::NOMEM | Errno::NOBUFS) => "free some memory on this node",
            Some(Errno::AFNOSUPPORT | Errno::ADDRNOTAVAIL) => {
                "this node lacks that address family or a free port: choose others with `on`"
            }
            errno => {
                let failure = Self::remote(format!("{what}: {}", in_words(error)));
                return Self { lacks_route: errno == Some(Errno::NETUNREACH), ..failure };
            }
        };
        Self::local(format!("{what}: {error}; {remedy}"))
    }

    /// Marks it as the failure of `attempt`.
    pub fn of(self, attempt: FailedAttempt) -> Self {
        Self { attempt: Some(attempt), ..self }
    }

    /// The more informative of this and an `earlier` failure, at another address of one server.
    pub fn or_earlier(self, earlier: Option<Self>) -> Self {
        let says_less = |it: &Self| it.is_local || it.lacks_route && !self.is_local;
        earlier.filter(|earlier| !says_less(earlier)).unwrap_or(self)
    }
}

impl fmt::Display for ClientError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for ClientError {}

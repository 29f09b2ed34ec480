//! The failure of a probe, or of an exchange with a server. Its constructor states the cause, and
//! the outcome of a probe follows from that alone (M6):
//!
//! | constructor | cause | outcome |
//! |---|---|---|
//! | `remote` | any client would have failed | down |
//! | `local` | this node lacks a resource, a permission or a setting | error |
//! | `limit` | the target has answered with more, or something else, than quorate handles | error |

use std::{fmt, io};

use quorate_config::settings::service_probe::ServiceProbeError;
use quorate_protocol::text::{REASON_BYTES_MAX, one_line};
use rustix::io::Errno;

use crate::network::socket::in_words;

/// The errors that a peer, an ICMP message or a missing route can cause. EACCES is among them, since
/// ICMPv6's "administratively prohibited" becomes that. A packet filter that drops the packet gives
/// EPERM, and a blackhole route gives EINVAL: the target is then as unreachable as without a route.
const FROM_NETWORK: [Errno; 18] = [
    Errno::CONNREFUSED,
    Errno::CONNRESET,
    Errno::CONNABORTED,
    Errno::NOTCONN,
    Errno::PIPE,
    Errno::TIMEDOUT,
    Errno::HOSTUNREACH,
    Errno::HOSTDOWN,
    Errno::NETUNREACH,
    Errno::NETDOWN,
    Errno::NETRESET,
    Errno::NONET,
    Errno::NOPROTOOPT,
    Errno::OPNOTSUPP,
    Errno::PROTO,
    Errno::ACCESS,
    Errno::PERM,
    Errno::INVAL,
];

/// Why an exchange failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientError {
    /// What happened; for a local problem also its remedy.
    pub message: String,
    /// Whether the problem is this node's, and not the server's (M6).
    pub is_local: bool,
    /// Whether that problem is a limit of quorate, which every node would meet.
    pub is_limit: bool,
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
    /// A name server has not answered.
    Query,
    /// A name server has reported its own failure, or has refused the query.
    QueryRefused,
    /// A server has answered the offer of TLS with an alert that names no cause.
    TlsRefused,
    /// A server has closed the connection at the offer of TLS.
    TlsDropped,
}

impl ClientError {
    /// A failure of the server, or of the network.
    pub fn remote(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            is_local: false,
            is_limit: false,
            was_sent: false,
            lacks_route: false,
            attempt: None,
        }
    }

    /// A problem of this node.
    pub fn local(message: impl Into<String>) -> Self {
        Self { is_local: true, ..Self::remote(message) }
    }

    /// The target has answered, but a limit of quorate prevents a verdict.
    pub fn limit(what: impl fmt::Display, remedy: &str) -> Self {
        Self { is_limit: true, ..Self::local(format!("{what}; {remedy}")) }
    }

    /// The failure of a system call, after the words `what`. It is this node's problem unless the
    /// network can cause it.
    pub fn io(what: &str, error: &io::Error) -> Self {
        let errno = Errno::from_io_error(error);
        let lacks_route =
            matches!(errno, Some(Errno::NETUNREACH | Errno::AFNOSUPPORT | Errno::ADDRNOTAVAIL));
        let Some(errno) = errno.filter(|it| !FROM_NETWORK.contains(it)) else {
            return Self { lacks_route, ..Self::remote(format!("{what}: {}", in_words(error))) };
        };
        let remedy = match errno {
            Errno::MFILE | Errno::NFILE => "raise the node's limit on open files",
            Errno::NOMEM | Errno::NOBUFS => "free some memory on the node",
            Errno::AFNOSUPPORT | Errno::ADDRNOTAVAIL | Errno::ADDRINUSE | Errno::AGAIN => {
                "the node lacks that address family or a free port: choose others with `on`"
            }
            Errno::MSGSIZE => "shorten `send`",
            _ => "correct that on the node, or choose others with `on`",
        };
        Self { lacks_route, ..Self::local(format!("{what}: {error}; {remedy}")) }
    }

    /// Marks it as the failure of `attempt`.
    pub fn of(self, attempt: FailedAttempt) -> Self {
        Self { attempt: Some(attempt), ..self }
    }

    /// The more informative of this and an `earlier` failure, at another address of one server.
    pub fn or_earlier(self, earlier: Option<Self>) -> Self {
        // An address without a route says least: many nodes have only one family.
        let weight = |it: &Self| (!it.lacks_route, !it.is_local);
        earlier.filter(|earlier| weight(earlier) >= weight(&self)).unwrap_or(self)
    }
}

impl fmt::Display for ClientError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for ClientError {}

impl From<ClientError> for ServiceProbeError {
    fn from(error: ClientError) -> Self {
        let why = one_line(&error.message, REASON_BYTES_MAX);
        match (error.is_limit, error.is_local) {
            (true, _) => Self::Limit(why),
            (false, true) => Self::Local(why),
            (false, false) => Self::Down(why),
        }
    }
}

//! The error type for probes and other exchanges with a server.
//!
//! The choice of constructor records the cause of the failure, and that cause alone determines the
//! outcome of a probe (M6):
//!
//! | constructor | cause | outcome |
//! |---|---|---|
//! | `remote` | any client would have failed | down |
//! | `local` | this node lacks a resource, a permission or a setting | error |
//! | `limit` | the target's answer is too large or of a kind that quorate does not support | error |

use std::{fmt, io};

use quorate_protocol::text::{REASON_BYTES_MAX, one_line};
use quorate_settings::service_probe::ServiceProbeError;
use quorate_system::connect::in_words;
use rustix::io::Errno;

/// The error codes that the peer, an ICMP message or a missing route can cause. They count as a
/// failure of the target rather than of this node.
///
/// Three of them look like local errors, but mean that the target is unreachable:
///
/// - `EACCES`: the kernel's code for the `ICMPv6` message "administratively prohibited";
/// - `EPERM`: a packet filter has dropped the packet;
/// - `EINVAL`: the route is a blackhole route.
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

/// The reason why a probe or an exchange with a server has failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientError {
    /// The error message. For a problem of this node, it also says how to fix the problem.
    pub message: String,
    /// Whether the problem lies with this node rather than with the server (M6).
    pub is_local: bool,
    /// Whether the problem is a limitation of quorate, so that every node would fail in the same
    /// way.
    pub is_limit: bool,
    /// Whether the HTTP request had been sent completely before the failure.
    pub was_sent: bool,
    /// Whether this node has no route to the server's network, so that no packet has reached the
    /// server.
    pub lacks_route: bool,
    /// Whether the server's machine has refused the connection.
    pub is_port_closed: bool,
    /// The kind of attempt that failed, such as a TCP connect or a ping. It is set only if the
    /// failure suggests that the server is out of service.
    pub attempt: Option<FailedAttempt>,
}

/// The way in which an attempt to reach a server has failed.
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
    /// The server replied to the TLS `ClientHello` with an alert that gives no specific cause.
    TlsRefused,
    /// The server closed the connection in response to the TLS `ClientHello`.
    TlsDropped,
}

impl ClientError {
    /// Creates an error for a failure of the server or the network.
    pub fn remote(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            is_local: false,
            is_limit: false,
            was_sent: false,
            lacks_route: false,
            is_port_closed: false,
            attempt: None,
        }
    }

    /// Creates an error for a problem of this node.
    pub fn local(message: impl Into<String>) -> Self {
        Self { is_local: true, ..Self::remote(message) }
    }

    /// Creates an error for a target that has answered, but whose answer cannot be judged because
    /// of a limitation of quorate.
    pub fn limit(what: impl fmt::Display, remedy: &str) -> Self {
        Self { is_limit: true, ..Self::local(format!("{what}; {remedy}")) }
    }

    /// Creates an error from a failed system call, with `what` as the start of the message. If the
    /// network can cause that error code, the error counts as a failure of the target. Otherwise it
    /// counts as a problem of this node.
    pub fn io(what: &str, error: &io::Error) -> Self {
        let errno = Errno::from_io_error(error);
        let lacks_route =
            matches!(errno, Some(Errno::NETUNREACH | Errno::AFNOSUPPORT | Errno::ADDRNOTAVAIL));

        // The errnos in `FROM_NETWORK` count as a failure of the target, and so does an error
        // without an errno, such as a timeout. Any other errno is a problem of this node.
        let local_errno = errno.filter(|errno| !FROM_NETWORK.contains(errno));
        let Some(errno) = local_errno else {
            let is_port_closed = errno == Some(Errno::CONNREFUSED);
            let message = format!("{what}: {}", in_words(error));
            return Self { lacks_route, is_port_closed, ..Self::remote(message) };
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

    /// Records which kind of attempt has failed.
    pub fn of(self, attempt: FailedAttempt) -> Self {
        Self { attempt: Some(attempt), ..self }
    }

    /// Returns the more informative of this error and `earlier`, which occurred at another address
    /// of the same server. `earlier` wins a tie.
    pub fn or_earlier(self, earlier: Option<Self>) -> Self {
        // Rank the errors by how much they say about the server. A failure of the server ranks
        // highest, and a problem of this node comes next. A missing route ranks lowest: it usually
        // means only that this node lacks IPv6 (or IPv4), and says nothing about the server.
        let rank = |error: &Self| (!error.lacks_route, !error.is_local);
        match earlier {
            Some(earlier) if rank(&earlier) >= rank(&self) => earlier,
            Some(_) | None => self,
        }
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
        if error.is_limit {
            Self::Limit(why)
        } else if error.is_local {
            Self::Local(why)
        } else {
            Self::Down(why)
        }
    }
}

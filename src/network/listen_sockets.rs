//! The listening sockets for one `host:port` in node.yaml, with one socket for each IP address of
//! the host.
//!
//! The set of sockets can change at run time. The machine may get an address only after the daemon
//! has started. A host name may resolve even later, or may resolve to a new address (DHCP).
//!
//! A single thread can serve all sockets, and calls `ListenSockets::check` periodically to follow
//! these changes. `check` never blocks, because names are resolved on another thread.

use std::fmt;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use crossbeam_channel::RecvTimeoutError;
use quorate_settings::resolve::resolved;
use quorate_system::poll::{Deadline, Interest, wait_for_first};
use rustix::io::Errno;
use rustix::net::sockopt::{set_ipv6_v6only, set_socket_reuseaddr};
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, ipproto, listen, socket_with};

use crate::socket::{Lookup, canonical, is_name, look_up};

/// The length of the queue of connections that are not yet accepted. The standard library uses the
/// same value.
const BACKLOG: i32 = 128;
/// How long the start-up waits for the host name to resolve. If the lookup takes longer, its result
/// is applied when it arrives.
const FIRST_LOOKUP: Duration = Duration::from_secs(3);
/// The interval between checks while no socket is open or a name lookup is pending.
const MISSING_EVERY: Duration = Duration::from_millis(250);
/// The interval between checks while at least one socket is open, and further addresses may still
/// appear.
const PRESENT_EVERY: Duration = Duration::from_secs(5);
/// The minimum interval between two name lookups.
const LOOKUP_EVERY: Duration = Duration::from_secs(1);

/// The reason why this node cannot listen on an address.
#[derive(Debug)]
pub enum ListenFailure {
    /// The name does not resolve.
    Name(io::Error),
    /// A listening socket cannot be opened on this address.
    Address(SocketAddr, io::Error),
}

impl ListenFailure {
    /// Returns whether the failure usually goes away by itself, for example once the network or the
    /// name server has started.
    pub fn may_pass(&self) -> bool {
        match self {
            Self::Name(_) => true,
            Self::Address(_, error) => error.kind() == io::ErrorKind::AddrNotAvailable,
        }
    }

    /// Returns whether another program is already listening on the address.
    pub fn is_taken(&self) -> bool {
        matches!(self, Self::Address(_, error) if error.kind() == io::ErrorKind::AddrInUse)
    }
}

impl fmt::Display for ListenFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name(error) => write!(f, "the name does not resolve: {error}"),
            Self::Address(address, error) if self.may_pass() => {
                write!(f, "this machine does not have the address {}: {error}", address.ip())
            }
            Self::Address(_, error) => write!(f, "{error}"),
        }
    }
}

/// The listening sockets of one `host:port`.
#[derive(Debug)]
pub struct ListenSockets {
    /// The `host:port` as it is written in node.yaml.
    address: String,
    /// Whether the host is a name that has to be resolved, rather than an IP address.
    is_name: bool,
    /// Whether the sockets use the addresses stored by an earlier run, because the name has not
    /// resolved yet. `fall_back_to` sets the flag, and the first successful lookup clears it.
    is_provisional: bool,
    open: Vec<OpenSocket>,
    /// The addresses on which a socket could not be opened. Each check retries them.
    missing: Vec<SocketAddr>,
    /// The most relevant reason why a socket could not be opened, or why the name did not resolve.
    ///
    /// It can be set while other sockets are open. It is cleared before addresses are tried again
    /// (in `apply_lookup` and `check`), and `lasting_error` takes it. A new failure replaces it as
    /// follows:
    ///
    /// - A failed lookup replaces any failure. A resolver error is ignored, however, while sockets
    ///   are open and `is_provisional` is set.
    /// - A failed bind replaces only a failure that may be temporary (`may_pass`).
    /// - A slow lookup is recorded only if there is no failure and no open socket.
    failure: Option<ListenFailure>,
    /// The message of `failure` after `open` or the last check, or empty if there was no failure.
    /// It keeps the same failure from being logged at every check.
    logged_failure: String,
    /// The name lookup that is in progress, if any.
    lookup: Option<Lookup>,
    /// The earliest time at which another name lookup may start.
    next_lookup: Deadline,
    /// When `check` is due next, or `None` if the sockets can never change.
    next_check: Option<Deadline>,
}

#[derive(Debug)]
struct OpenSocket {
    /// The address that was passed to `bind`. Its port is 0 if the kernel was asked to choose one.
    requested: SocketAddr,
    listener: TcpListener,
}

impl ListenSockets {
    /// Opens a socket on each IP address of `address` that is available at the moment.
    pub fn open(address: &str) -> Self {
        let mut sockets = Self {
            address: address.to_owned(),
            is_name: is_name(address),
            is_provisional: false,
            open: Vec::new(),
            missing: Vec::new(),
            failure: None,
            logged_failure: String::new(),
            lookup: None,
            next_lookup: Deadline::now(),
            next_check: None,
        };

        if sockets.is_name {
            sockets.start_lookup();
            sockets.poll_lookup(FIRST_LOOKUP);
        } else {
            sockets.apply_lookup(resolved(address));
        }

        // The caller logs the initial failure, so `check` must not log it again.
        sockets.logged_failure =
            sockets.failure.as_ref().map(ToString::to_string).unwrap_or_default();
        sockets.schedule_check();
        sockets
    }

    /// If the name has failed to resolve, listens on `stored` until it does resolve (R291).
    /// `stored` contains the addresses that the name had in an earlier run.
    pub(crate) fn fall_back_to(&mut self, stored: Vec<SocketAddr>) {
        let Some(failure @ ListenFailure::Name(_)) = &self.failure else { return };
        log::warn!("listening at the last addresses of {}, because {failure}", self.address);
        self.apply_lookup(Ok(stored));
        self.is_provisional = true;
    }

    /// Returns the configured `host:port` if the host is a name and at least one socket is open.
    pub(crate) fn open_name(&self) -> Option<&str> {
        (self.is_name && self.is_open()).then_some(&self.address)
    }

    /// Returns the open sockets. There may be none yet.
    pub fn listeners(&self) -> impl Iterator<Item = &TcpListener> {
        self.open.iter().map(|socket| &socket.listener)
    }

    /// Waits for the next connection on any socket, and returns `None` once `deadline` has passed.
    /// Used by commands that listen for a limited time.
    pub fn accept_by(&self, deadline: Deadline) -> io::Result<Option<(TcpStream, SocketAddr)>> {
        while let Some(index) = wait_for_first(self.listeners(), Interest::Reading, deadline)? {
            match self.open[index].listener.accept() {
                Ok((socket, source)) => {
                    socket.set_nonblocking(true)?;
                    return Ok(Some((socket, canonical(source))));
                }
                // The client disconnected before it was accepted.
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => return Err(error),
            }
        }

        Ok(None)
    }

    /// Returns whether at least one socket is open.
    pub fn is_open(&self) -> bool {
        !self.open.is_empty()
    }

    /// Returns the reason why listening on one of the addresses has failed, if it has.
    pub fn failure(&self) -> Option<&ListenFailure> {
        self.failure.as_ref()
    }

    /// Removes and returns the stored error if no socket is open and only an operator can fix the
    /// cause, for example because the port is in use.
    pub fn lasting_error(&mut self) -> Option<io::Error> {
        if self.is_open() {
            return None;
        }

        match self.failure.take_if(|failure| !failure.may_pass())? {
            ListenFailure::Name(error) | ListenFailure::Address(_, error) => Some(error),
        }
    }

    /// Returns the addresses of the open sockets. While no socket is open, returns the addresses
    /// that are being retried.
    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        if self.is_open() {
            self.listeners().filter_map(|listener| listener.local_addr().ok()).collect()
        } else {
            self.missing.clone()
        }
    }

    /// Returns when `check` should be called next, or `None` if the sockets can never change.
    pub fn next_check(&self) -> Option<Deadline> {
        self.next_check
    }

    /// Opens sockets on addresses that have become available. Does nothing until the next check is
    /// due. Returns whether the set of sockets has changed.
    pub fn check(&mut self) -> bool {
        if !self.next_check.is_some_and(Deadline::has_passed) {
            return false;
        }

        let before = self.requested_addresses();

        // Apply the result of a finished name lookup. If there is none, retry the addresses that
        // have failed.
        let has_lookup_result = self.poll_lookup(Duration::ZERO);
        if !has_lookup_result && !self.missing.is_empty() {
            let missing = std::mem::take(&mut self.missing);
            self.failure = None;
            for address in missing {
                self.try_listen(address);
            }
        }

        let may_start_lookup =
            self.is_name && self.lookup.is_none() && self.next_lookup.has_passed();
        if may_start_lookup && self.needs_lookup() {
            self.start_lookup();
        }

        // Log a failure only when it changes.
        let message = self.failure.as_ref().map(ToString::to_string).unwrap_or_default();
        if message != self.logged_failure && !message.is_empty() {
            log::warn!("cannot listen on {}: {message}; trying again", self.address);
        }
        self.logged_failure = message;

        self.schedule_check();
        self.requested_addresses() != before
    }

    /// Returns the addresses to which the open sockets were bound.
    fn requested_addresses(&self) -> Vec<SocketAddr> {
        self.open.iter().map(|socket| socket.requested).collect()
    }

    /// Returns whether the host name has to be resolved again. That is the case if the sockets use
    /// addresses stored by an earlier run, if no socket is open, or if the machine has lost a
    /// socket's address.
    fn needs_lookup(&self) -> bool {
        self.is_provisional
            || !self.is_open()
            || self.open.iter().any(|socket| !is_local(socket.requested))
    }

    /// Sets the time of the next check.
    fn schedule_check(&mut self) {
        // No further check is needed once a literal IP address has its socket. A host name always
        // needs checks, because it may resolve to another address at any time.
        let is_complete = self.is_open() && self.missing.is_empty() && !self.is_name;
        if is_complete {
            self.next_check = None;
            return;
        }

        let is_urgent = !self.is_open() || self.lookup.is_some();
        let every = if is_urgent { MISSING_EVERY } else { PRESENT_EVERY };
        self.next_check = Some(Deadline::after(every));
    }

    /// Starts to resolve the host name on another thread.
    fn start_lookup(&mut self) {
        match look_up(&self.address) {
            Ok(answer) => self.lookup = Some(answer),
            Err(error) => self.failure = Some(ListenFailure::Name(error)),
        }
        self.next_lookup = Deadline::after(LOOKUP_EVERY);
    }

    /// Waits up to `timeout` for the pending name lookup, and applies its result. Returns whether a
    /// result arrived.
    fn poll_lookup(&mut self, timeout: Duration) -> bool {
        let Some(answer) = &self.lookup else { return false };

        match answer.recv_timeout(timeout) {
            Ok(found) => {
                self.lookup = None;
                self.apply_lookup(found);
                true
            }
            Err(RecvTimeoutError::Timeout) => {
                // The lookup continues. Meanwhile, record why no socket is open.
                if !self.is_open() && self.failure.is_none() {
                    self.failure = Some(ListenFailure::Name(io::ErrorKind::TimedOut.into()));
                }
                false
            }
            Err(RecvTimeoutError::Disconnected) => {
                self.lookup = None;
                false
            }
        }
    }

    /// Opens sockets on the addresses in `found`. An existing socket stays open as long as its
    /// address is in `found` or is still assigned to this machine.
    fn apply_lookup(&mut self, found: io::Result<Vec<SocketAddr>>) {
        match found {
            Ok(found) => {
                self.open.retain(|socket| {
                    found.contains(&socket.requested) || is_local(socket.requested)
                });
                self.missing.clear();
                self.is_provisional = false;
                self.failure = None;
                for address in found {
                    self.try_listen(address);
                }
            }
            // `fall_back_to` has already logged that the name does not resolve.
            Err(_) if self.is_provisional && self.is_open() => {}
            Err(error) => self.failure = Some(ListenFailure::Name(error)),
        }
    }

    /// Opens a socket on `address` unless it was already tried. If that fails, adds the address to
    /// `missing`.
    fn try_listen(&mut self, address: SocketAddr) {
        if self.open.iter().any(|socket| socket.requested == address)
            || self.missing.contains(&address)
        {
            return;
        }

        match bind_listener(address) {
            Ok(listener) => self.open.push(OpenSocket { requested: address, listener }),
            Err(error) => {
                self.missing.push(address);
                // Replace the stored failure only if it may be temporary. A failure that an
                // operator has to fix is more important, and is kept.
                if self.failure.as_ref().is_none_or(ListenFailure::may_pass) {
                    self.failure = Some(ListenFailure::Address(address, error));
                }
            }
        }
    }
}

impl fmt::Display for ListenSockets {
    /// Writes the addresses of the sockets, or the configured `host:port` if no address is known.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let addresses: Vec<String> = self.addresses().iter().map(ToString::to_string).collect();
        if addresses.is_empty() {
            f.write_str(&self.address)
        } else {
            f.write_str(&addresses.join(", "))
        }
    }
}

/// Returns whether this machine currently has the IP address, by trying to bind to it.
///
/// A listening socket cannot tell: when its address is removed, it stays open without an error, and
/// merely receives no connections.
fn is_local(mut address: SocketAddr) -> bool {
    address.set_port(0);
    let probe = UdpSocket::bind(address);
    !probe.is_err_and(|error| error.kind() == io::ErrorKind::AddrNotAvailable)
}

/// Opens a non-blocking socket that listens on `address`.
///
/// `[::]` accepts both IPv4 and IPv6, regardless of the system's default. If the kernel has no IPv6
/// support, `0.0.0.0` is used instead.
fn bind_listener(address: SocketAddr) -> io::Result<TcpListener> {
    let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = match socket_with(family, SocketType::STREAM, flags, Some(ipproto::TCP)) {
        Ok(socket) => socket,
        Err(error) => {
            let fallback = instead(address, error).ok_or(error)?;
            return bind_listener(fallback);
        }
    };

    if address.is_ipv6() && address.ip().is_unspecified() {
        set_ipv6_v6only(&socket, false)?;
    }
    // Let a restarted daemon bind the port while old connections are still in `TIME_WAIT`.
    set_socket_reuseaddr(&socket, true)?;

    bind(&socket, &address)?;
    listen(&socket, BACKLOG)?;
    Ok(TcpListener::from(socket))
}

/// Returns the fallback address to use after creating a socket for `address` has failed with
/// `error`. The only fallback is from `[::]` to `0.0.0.0`, on a kernel without IPv6.
pub(crate) fn instead(address: SocketAddr, error: Errno) -> Option<SocketAddr> {
    let is_ipv6_wildcard = address.is_ipv6() && address.ip().is_unspecified();
    let has_no_ipv6 = error == Errno::AFNOSUPPORT;
    let ipv4_wildcard = SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), address.port());
    (is_ipv6_wildcard && has_no_ipv6).then_some(ipv4_wildcard)
}

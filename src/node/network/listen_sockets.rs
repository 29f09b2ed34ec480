//! The sockets that listen at all addresses of one `host:port` in node.yaml.
//!
//! An address may appear after the services of a machine have started. A name may resolve later
//! than that, or to another address than before (DHCP). One thread can serve all sockets and call
//! `ListenSockets::check` when it is due. That never waits: another thread resolves names.

use std::fmt;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use crossbeam_channel::RecvTimeoutError;
use quorate_system::poll::{Deadline, Interest, wait_for_first};
use rustix::io::Errno;
use rustix::net::sockopt::{set_ipv6_v6only, set_socket_reuseaddr};
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, ipproto, listen, socket_with};

use crate::network::socket::{Lookup, canonical, is_name, look_up, resolved};

/// How many connections wait to be accepted, as in the standard library.
const BACKLOG: i32 = 128;
/// How long the start waits for a name. Its resolver may take longer, and is heard then.
const FIRST_LOOKUP: Duration = Duration::from_secs(3);
/// The interval between checks while nothing listens.
const MISSING_EVERY: Duration = Duration::from_millis(250);
/// The interval between checks while some address is served and others may appear.
const PRESENT_EVERY: Duration = Duration::from_secs(5);
/// The interval between questions to the resolver.
const LOOKUP_EVERY: Duration = Duration::from_secs(1);

/// Why an address is not listened on.
#[derive(Debug)]
pub enum ListenFailure {
    /// The name does not resolve.
    Name(io::Error),
    /// The system refuses that address.
    Address(SocketAddr, io::Error),
}

impl ListenFailure {
    /// Whether it usually ends without anybody's help: a network or a name server that starts.
    pub(crate) fn may_pass(&self) -> bool {
        match self {
            Self::Name(_) => true,
            Self::Address(_, error) => error.kind() == io::ErrorKind::AddrNotAvailable,
        }
    }

    /// Whether another program listens there.
    pub(crate) fn is_taken(&self) -> bool {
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
    /// As in node.yaml.
    address: String,
    is_name: bool,
    /// Whether it uses stored addresses, because the name has not resolved yet.
    is_provisional: bool,
    open: Vec<OpenSocket>,
    /// Addresses that cannot be listened on yet.
    missing: Vec<SocketAddr>,
    failure: Option<ListenFailure>,
    /// The last failure that was logged.
    told: String,
    lookup: Option<Lookup>,
    next_lookup: Deadline,
    next_check: Option<Deadline>,
}

#[derive(Debug)]
struct OpenSocket {
    /// As it was asked for: the port may be 0.
    asked: SocketAddr,
    listener: TcpListener,
}

impl ListenSockets {
    /// Listens at all addresses of `address`, as far as that is possible now.
    pub fn open(address: &str) -> Self {
        let mut sockets = Self {
            address: address.to_owned(),
            is_name: is_name(address),
            is_provisional: false,
            open: Vec::new(),
            missing: Vec::new(),
            failure: None,
            told: String::new(),
            lookup: None,
            next_lookup: Deadline::now(),
            next_check: None,
        };
        if sockets.is_name {
            sockets.look_up();
            sockets.read(FIRST_LOOKUP);
        } else {
            sockets.follow(resolved(address));
        }
        sockets.told = sockets.failure.as_ref().map(ToString::to_string).unwrap_or_default();
        sockets.plan();
        sockets
    }

    /// Listens at `stored` until the name resolves, unless it has resolved already (R291).
    pub(crate) fn fall_back_to(&mut self, stored: Vec<SocketAddr>) {
        let Some(failure @ ListenFailure::Name(_)) = &self.failure else { return };
        log::warn!("listening at the last addresses of {}, because {failure}", self.address);
        self.follow(Ok(stored));
        self.is_provisional = true;
    }

    /// The `host:port`, if that has a host name and a socket is open for it.
    pub(crate) fn open_name(&self) -> Option<&str> {
        (self.is_name && self.is_open()).then_some(&self.address)
    }

    /// The open sockets; there may be none yet.
    pub(crate) fn listeners(&self) -> impl Iterator<Item = &TcpListener> {
        self.open.iter().map(|socket| &socket.listener)
    }

    /// The next connection, for a command that listens; none once `deadline` has passed.
    pub(crate) fn accept_by(
        &self,
        deadline: Deadline,
    ) -> io::Result<Option<(TcpStream, SocketAddr)>> {
        while let Some(index) = wait_for_first(self.listeners(), Interest::Reading, deadline)? {
            match self.open[index].listener.accept() {
                Ok((socket, source)) => {
                    socket.set_nonblocking(true)?;
                    return Ok(Some((socket, canonical(source))));
                }
                // The caller has given up.
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// Whether it listens anywhere.
    pub fn is_open(&self) -> bool {
        !self.open.is_empty()
    }

    /// Why it does not listen at one of the addresses, if that is so.
    pub fn failure(&self) -> Option<&ListenFailure> {
        self.failure.as_ref()
    }

    /// The error because of which it will not listen anywhere before somebody changes something.
    pub(crate) fn lasting_error(&mut self) -> Option<io::Error> {
        let is_lasting = |failure: &mut ListenFailure| !failure.may_pass();
        match self.failure.take_if(|failure| self.open.is_empty() && is_lasting(failure))? {
            ListenFailure::Name(error) | ListenFailure::Address(_, error) => Some(error),
        }
    }

    /// Where it listens; before it does, where it will.
    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        let open = self.listeners().filter_map(|listener| listener.local_addr().ok());
        if self.is_open() {
            open.collect()
        } else {
            open.chain(self.missing.iter().copied()).collect()
        }
    }

    /// When to call `check`; never if nothing can change.
    pub(crate) fn next_check(&self) -> Option<Deadline> {
        self.next_check
    }

    /// Listens at addresses that have appeared, if it is time to look. Returns whether the sockets
    /// are others than before.
    pub(crate) fn check(&mut self) -> bool {
        if !self.next_check.is_some_and(Deadline::has_passed) {
            return false;
        }
        let asked = |sockets: &Self| sockets.open.iter().map(|one| one.asked).collect::<Vec<_>>();
        let before = asked(self);
        if !self.read(Duration::ZERO) && !self.missing.is_empty() {
            let missing = std::mem::take(&mut self.missing);
            self.failure = None;
            missing.into_iter().for_each(|address| self.try_one(address));
        }
        let may_look = self.is_name && self.lookup.is_none() && self.next_lookup.has_passed();
        if may_look && self.needs_lookup() {
            self.look_up();
        }
        let words = self.failure.as_ref().map(ToString::to_string).unwrap_or_default();
        if words != self.told && !words.is_empty() {
            log::warn!("cannot listen on {}: {words}; trying again", self.address);
        }
        self.told = words;
        self.plan();
        asked(self) != before
    }

    fn needs_lookup(&self) -> bool {
        self.is_provisional || !self.is_open() || self.open.iter().any(|one| !is_local(one.asked))
    }

    fn plan(&mut self) {
        let is_complete = self.is_open() && self.missing.is_empty() && !self.is_name;
        let is_urgent = !self.is_open() || self.lookup.is_some();
        let every = if is_urgent { MISSING_EVERY } else { PRESENT_EVERY };
        self.next_check = (!is_complete).then(|| Deadline::after(every));
    }

    /// Asks the resolver, on another thread.
    fn look_up(&mut self) {
        match look_up(&self.address) {
            Ok(answer) => self.lookup = Some(answer),
            Err(error) => self.failure = Some(ListenFailure::Name(error)),
        }
        self.next_lookup = Deadline::after(LOOKUP_EVERY);
    }

    /// Follows the resolver's answer, if it comes in time.
    fn read(&mut self, timeout: Duration) -> bool {
        let Some(answer) = &self.lookup else { return false };
        match answer.recv_timeout(timeout) {
            Ok(found) => {
                self.lookup = None;
                self.follow(found);
                true
            }
            Err(RecvTimeoutError::Timeout) => {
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

    /// Listens at `found`, and no longer at addresses that neither the name nor this machine has.
    fn follow(&mut self, found: io::Result<Vec<SocketAddr>>) {
        match found {
            Ok(found) => {
                self.open.retain(|one| found.contains(&one.asked) || is_local(one.asked));
                self.missing.clear();
                self.is_provisional = false;
                self.failure = None;
                found.into_iter().for_each(|address| self.try_one(address));
            }
            // That was logged when the stored addresses were taken.
            Err(_) if self.is_provisional && self.is_open() => {}
            Err(error) => self.failure = Some(ListenFailure::Name(error)),
        }
    }

    fn try_one(&mut self, address: SocketAddr) {
        if self.open.iter().any(|one| one.asked == address) || self.missing.contains(&address) {
            return;
        }
        match bound(address) {
            Ok(listener) => self.open.push(OpenSocket { asked: address, listener }),
            Err(error) => {
                self.missing.push(address);
                // What somebody has to change is said rather than what may pass.
                if self.failure.as_ref().is_none_or(ListenFailure::may_pass) {
                    self.failure = Some(ListenFailure::Address(address, error));
                }
            }
        }
    }
}

impl fmt::Display for ListenSockets {
    /// Where it listens, for people.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let places: Vec<String> = self.addresses().iter().map(ToString::to_string).collect();
        f.write_str(
            if places.is_empty() { self.address.clone() } else { places.join(", ") }.as_str(),
        )
    }
}

/// Whether this machine has that address now. The kernel says nothing when an address goes: its
/// sockets stay, and no connection arrives.
fn is_local(mut address: SocketAddr) -> bool {
    address.set_port(0);
    let probe = UdpSocket::bind(address);
    !probe.is_err_and(|error| error.kind() == io::ErrorKind::AddrNotAvailable)
}

/// A non-blocking socket that listens at `address`. `[::]` stands for both families, whatever the
/// default of the system is, and for IPv4 if the kernel has no IPv6.
fn bound(address: SocketAddr) -> io::Result<TcpListener> {
    let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = match socket_with(family, SocketType::STREAM, flags, Some(ipproto::TCP)) {
        Ok(socket) => socket,
        Err(error) => return instead(address, error).ok_or(error).map(bound)?,
    };
    if address.is_ipv6() && address.ip().is_unspecified() {
        set_ipv6_v6only(&socket, false)?;
    }
    // A restart does not wait for old connections.
    set_socket_reuseaddr(&socket, true)?;
    bind(&socket, &address)?;
    listen(&socket, BACKLOG)?;
    Ok(TcpListener::from(socket))
}

/// What to listen on if the system answers `error` to the wish for a socket for `address`.
pub(crate) fn instead(address: SocketAddr, error: Errno) -> Option<SocketAddr> {
    let is_everywhere = address.is_ipv6() && address.ip().is_unspecified();
    let has_no_ipv6 = error == Errno::AFNOSUPPORT;
    let everywhere = SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), address.port());
    (is_everywhere && has_no_ipv6).then_some(everywhere)
}

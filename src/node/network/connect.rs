//! Connections to the address of a member: the order in which its resolved addresses are tried, and
//! the source address.

use std::collections::VecDeque;
use std::fmt;
use std::io;
use std::net::{IpAddr, SocketAddr, TcpStream, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::RecvTimeoutError;
use log::Level;
use quorate_protocol::types::Label;
use quorate_system::connect::{Race, RaceEvent};
use quorate_system::poll::Deadline;

use crate::events::logger::repeated;
use crate::network::outbox::Outbox;
use crate::network::socket::{Lookup, in_words, look_up, prepare, resolved};
use crate::network::stored_addresses::StoredAddresses;

/// How long one address may take to answer.
pub(crate) const CONNECT_LIMIT: Duration = Duration::from_secs(3);
/// How long the resolver may take before a stored address is tried. An unreachable name server
/// makes it take ten seconds or more.
const LOOKUP_WITHIN: Duration = Duration::from_millis(500);

/// Why a connection failed.
#[derive(Debug)]
pub(crate) enum ConnectError {
    /// The name cannot be resolved.
    Name(io::Error),
    /// No address could be reached; this is the error of one of them.
    Address(SocketAddr, io::Error),
    /// The connection is no longer wanted.
    Closed,
}

impl std::error::Error for ConnectError {}

impl fmt::Display for ConnectError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name(error) => write!(f, "its name does not resolve: {error}"),
            Self::Address(address, error) if lacks_interface(address, error) => write!(
                f,
                "{address} is a link-local address, and its interface is unknown: add the \
                 interface to `listen` in node.yaml, as in \"[fe80::1%eth0]:9901\"; with quorate \
                 join, use --advertise"
            ),
            Self::Address(address, error) => write!(f, "{} ({address})", in_words(error)),
            Self::Closed => f.write_str("closed"),
        }
    }
}

fn lacks_interface(address: &SocketAddr, error: &io::Error) -> bool {
    scope_of(address) == Some(0) && error.kind() == io::ErrorKind::InvalidInput
}

/// Whether it is valid on one link only, and needs an interface.
pub(crate) fn is_link_local(ip: IpAddr) -> bool {
    matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local())
}

/// The interface of a link-local address, 0 if it has none.
fn scope_of(address: &SocketAddr) -> Option<u32> {
    match address {
        SocketAddr::V6(v6) if is_link_local(address.ip()) => Some(v6.scope_id()),
        SocketAddr::V6(_) | SocketAddr::V4(_) => None,
    }
}

/// What earlier connections to a peer showed about its resolved addresses.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct AddressHistory {
    /// The address that worked last; it is tried first.
    pub worked: Option<SocketAddr>,
    /// Addresses at which another key answered; they are tried last (H29).
    pub strangers: Vec<SocketAddr>,
}

impl AddressHistory {
    /// The order in which `found` is tried: first those that may race each other, then those that
    /// are tried one by one, since a stranger that answers quickly must not win.
    pub(crate) fn order(&self, found: Vec<SocketAddr>) -> (Vec<SocketAddr>, Vec<SocketAddr>) {
        let is_stranger = |address: &SocketAddr| self.strangers.contains(address);
        let (strangers, mut others): (Vec<_>, Vec<_>) = found.into_iter().partition(is_stranger);
        others.sort_by_key(|address| Some(*address) != self.worked);
        (others, strangers)
    }

    /// Another key answered at that address. When all addresses have done so, they are equal again.
    pub(crate) fn note_wrong_key(&mut self, at: SocketAddr) {
        if self.strangers.contains(&at) {
            self.strangers.clear();
        }
        self.strangers.push(at);
    }
}

/// The addresses that this node knows. The local ones decide the source of a connection.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sources {
    /// The addresses at which this node listens; none if it does not.
    pub listening: Vec<SocketAddr>,
    /// The addresses of services. A connection from one would break when the service moves.
    pub floating: Vec<IpAddr>,
    /// This node's address in cluster.yaml.
    pub own: Option<Label>,
    /// Where its peers were last reached; none outside the daemon.
    pub stored: Option<Arc<StoredAddresses>>,
}

impl Sources {
    /// The address to bind for a connection to `target`; none leaves the choice to the kernel.
    pub(crate) fn for_target(&self, target: SocketAddr) -> io::Result<Option<SocketAddr>> {
        let is_fixed = |source: &SocketAddr| !self.floating.contains(&source.ip());
        let source = source_for(&target, &self.listening).filter(is_fixed);
        if source.is_some() || self.floating.is_empty() {
            return Ok(source);
        }
        let routed = with_any_port(routed_source(target)?);
        if is_fixed(&routed) {
            return Ok(Some(routed));
        }
        let own = self.own.iter().filter_map(|own| resolved(own).ok()).flatten();
        let mut others = own.chain(self.listening.iter().copied()).map(with_any_port);
        let is_usable = |it: &SocketAddr| {
            is_fixed(it) && source_for(&target, &[*it]).is_some() && UdpSocket::bind(it).is_ok()
        };
        others.find(is_usable).map(Some).ok_or_else(|| {
            io::Error::other(format!(
                "the connection would come from {}, which belongs to a service: set `listen` in \
                 node.yaml to this machine's own address",
                routed.ip()
            ))
        })
    }
}

/// The source that the kernel chooses for `target`. Connecting a datagram socket sends nothing.
pub(crate) fn routed_source(target: SocketAddr) -> io::Result<SocketAddr> {
    let socket = UdpSocket::bind(if target.is_ipv6() { "[::]:0" } else { "0.0.0.0:0" })?;
    socket.connect(target)?;
    socket.local_addr()
}

/// The local address for a connection to `target`: the only one of the same kind at which this node
/// listens. Relays and firewalls tell nodes apart by it. If there are several, the system chooses.
pub(crate) fn source_for(target: &SocketAddr, listening: &[SocketAddr]) -> Option<SocketAddr> {
    let kind = |address: &SocketAddr| {
        (address.is_ipv4(), address.ip().is_loopback(), scope_of(address).is_some())
    };
    let is_alike =
        |address: &&SocketAddr| !address.ip().is_unspecified() && kind(address) == kind(target);
    let mut alike = listening.iter().filter(is_alike);
    let only = *alike.next()?;
    if alike.next().is_some() {
        return None;
    }
    Some(with_any_port(only))
}

fn with_any_port(mut address: SocketAddr) -> SocketAddr {
    address.set_port(0);
    address
}

/// A link-local address is the same on every interface. Other nodes leave the interface out, since
/// its name is another on each machine: it is the one on which this node listens.
pub(crate) fn with_interface(target: SocketAddr, listening: &[SocketAddr]) -> SocketAddr {
    let own = listening.iter().filter_map(scope_of).find(|scope| *scope != 0);
    match (target, own) {
        (SocketAddr::V6(mut address), Some(scope)) if scope_of(&target) == Some(0) => {
            address.set_scope_id(scope);
            address.into()
        }
        _ => target,
    }
}

/// Everything that attempts to connect to one `host:port` have in common.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConnectOptions<'a> {
    pub sources: &'a Sources,
    /// After what time unacknowledged data ends the connection.
    pub user_timeout: Duration,
    /// Ends the attempts when it is closed.
    pub outbox: Option<&'a Outbox>,
}

/// Connections to the addresses of one `host:port`, as they are established.
#[derive(Debug)]
pub(crate) struct Dialer<'a> {
    options: ConnectOptions<'a>,
    race: Race,
    /// Tried one by one when all others have failed.
    last: VecDeque<SocketAddr>,
    /// A slow lookup. Its addresses are tried if the stored one fails.
    lookup: Option<(Lookup, AddressHistory)>,
    failure: Option<ConnectError>,
}

impl<'a> Dialer<'a> {
    /// Resolves `address`. If that fails or is slow, the stored address takes its place (R291).
    pub(crate) fn new(
        address: &str,
        history: &AddressHistory,
        options: ConnectOptions<'a>,
    ) -> Result<Self, ConnectError> {
        let Some(stored) = options.sources.stored.as_ref().and_then(|it| it.of(address)) else {
            let found = resolved(address).map_err(ConnectError::Name)?;
            return Ok(Self::among(found, history, options));
        };
        let lookup = look_up(address).map_err(ConnectError::Name)?;
        // A stranger at the stored address would win against a slow resolver every time.
        let is_taken = history.strangers.contains(&stored);
        let limit = if is_taken { Duration::MAX } else { LOOKUP_WITHIN };
        let mut dialer = Self::among(vec![stored], history, options);
        match lookup.recv_timeout(limit) {
            Ok(Ok(found)) => return Ok(Self::among(found, history, options)),
            Ok(Err(error)) => dialer.failure = Some(ConnectError::Name(error)),
            Err(_) => dialer.lookup = Some((lookup, history.clone())),
        }
        let why = format!("{address} does not resolve, or only slowly");
        repeated(Level::Warn, format!("{why}: trying its last address, {stored}"));
        Ok(dialer)
    }

    /// Connects to one of `found`.
    pub(crate) fn among(
        found: Vec<SocketAddr>,
        history: &AddressHistory,
        options: ConnectOptions<'a>,
    ) -> Self {
        let found =
            found.into_iter().map(|target| with_interface(target, &options.sources.listening));
        let (next, last) = history.order(found.collect());
        Self { options, race: Race::new(next), last: last.into(), lookup: None, failure: None }
    }

    /// The next connection. If another key answers there, a further call continues with the rest.
    pub(crate) fn connect(&mut self) -> Result<(TcpStream, SocketAddr), ConnectError> {
        self.connect_unless(&|| false)
    }

    /// The same, but gives up if `is_obsolete` holds when the outbox wakes this thread.
    pub(crate) fn connect_unless(
        &mut self,
        is_obsolete: &dyn Fn() -> bool,
    ) -> Result<(TcpStream, SocketAddr), ConnectError> {
        let ConnectOptions { sources, user_timeout, outbox } = self.options;
        let prepare = |socket: &TcpStream, target| {
            if let Some(source) = sources.for_target(target)? {
                rustix::net::bind(socket, &source)?;
            }
            prepare(socket, user_timeout).map(|()| Deadline::after(CONNECT_LIMIT))
        };
        while !outbox.is_some_and(Outbox::is_closed) {
            match self.race.step(prepare, outbox.map(Outbox::waker)) {
                RaceEvent::Connected(socket, target) => return Ok((socket, target)),
                RaceEvent::Failed(target, error) => self.note_failure(target, error),
                RaceEvent::Woken if is_obsolete() => break,
                RaceEvent::Woken => {}
                RaceEvent::Exhausted if self.lookup.is_some() && is_obsolete() => break,
                RaceEvent::Exhausted if self.lookup.is_some() => self.await_lookup(),
                RaceEvent::Exhausted if self.last.is_empty() => {
                    let none = || ConnectError::Name(io::Error::other("no address"));
                    return Err(self.failure.take().unwrap_or_else(none));
                }
                RaceEvent::Exhausted => self.race = Race::new(self.last.pop_front()),
            }
        }
        Err(ConnectError::Closed)
    }

    /// A failed lookup is more informative than a refusal, and a refusal more than a timeout.
    fn note_failure(&mut self, target: SocketAddr, error: io::Error) {
        if matches!(self.failure, Some(ConnectError::Name(_))) {
            return;
        }
        if self.failure.is_none() || error.kind() != io::ErrorKind::TimedOut {
            self.failure = Some(ConnectError::Address(target, error));
        }
    }

    /// Waits a little longer for a slow lookup, and continues with its addresses.
    fn await_lookup(&mut self) {
        let Some((lookup, history)) = self.lookup.take() else { return };
        match lookup.recv_timeout(LOOKUP_WITHIN) {
            Ok(Ok(found)) => *self = Self::among(found, &history, self.options),
            Ok(Err(error)) => self.failure = Some(ConnectError::Name(error)),
            Err(RecvTimeoutError::Timeout) => self.lookup = Some((lookup, history)),
            Err(RecvTimeoutError::Disconnected) => unreachable!("the thread sends its outcome"),
        }
    }
}

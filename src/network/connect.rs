//! Opens TCP connections to members. This module chooses the order in which a member's resolved
//! addresses are tried, and the source address.

use std::collections::VecDeque;
use std::fmt;
use std::io;
use std::net::{IpAddr, SocketAddr, TcpStream, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::RecvTimeoutError;
use log::Level;
use quorate_protocol::sorting::SortOn;
use quorate_protocol::types::Label;
use quorate_settings::resolve::resolved;
use quorate_system::connect::{Race, RaceEvent, in_words};
use quorate_system::logger::repeated;
use quorate_system::poll::Deadline;

use crate::outbox::Outbox;
use crate::socket::{Lookup, limit_segments, look_up, prepare};
use crate::stored_addresses::StoredAddresses;

/// The timeout for connecting to one address.
pub const CONNECT_LIMIT: Duration = Duration::from_secs(3);
/// How long to wait for a name lookup before the peer's last known address is tried. A lookup can
/// take ten seconds or more if the name server is unreachable.
const LOOKUP_WITHIN: Duration = Duration::from_millis(500);

/// Why a connection failed.
#[derive(Debug)]
pub enum ConnectError {
    /// The name cannot be resolved.
    Name(io::Error),
    /// No address could be reached. Holds one of the addresses and its error.
    Address(SocketAddr, io::Error),
    /// The attempt was cancelled, because the connection is not needed any more.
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

/// Returns whether `error` occurred because the link-local `address` has no interface.
fn lacks_interface(address: &SocketAddr, error: &io::Error) -> bool {
    scope_of(address) == Some(0) && error.kind() == io::ErrorKind::InvalidInput
}

/// Returns whether `ip` is an IPv6 link-local address, which is usable only together with an
/// interface.
pub fn is_link_local(ip: IpAddr) -> bool {
    matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local())
}

/// Returns the interface index of a link-local address, which is 0 if no interface is set. Returns
/// `None` for any other address.
fn scope_of(address: &SocketAddr) -> Option<u32> {
    match address {
        SocketAddr::V6(v6) if is_link_local(address.ip()) => Some(v6.scope_id()),
        SocketAddr::V6(_) | SocketAddr::V4(_) => None,
    }
}

/// The results of earlier connections to a peer's resolved addresses.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AddressHistory {
    /// The address that worked most recently. It is tried first.
    pub worked: Option<SocketAddr>,
    /// The addresses at which a node with the wrong key has answered. They are tried last (H29).
    pub strangers: Vec<SocketAddr>,
}

impl AddressHistory {
    /// Splits the resolved addresses `found` into those to dial first and those to dial as a last
    /// resort.
    ///
    /// The first list is dialed concurrently, and the first connection wins. The second list has
    /// the addresses at which a node with the wrong key has answered before. They are tried
    /// afterwards, one at a time, so that a wrong machine cannot win just by answering quickly.
    pub(crate) fn order(&self, found: Vec<SocketAddr>) -> (Vec<SocketAddr>, Vec<SocketAddr>) {
        let is_stranger = |address: &SocketAddr| self.strangers.contains(address);
        let (strangers, mut others): (Vec<_>, Vec<_>) = found.into_iter().partition(is_stranger);
        // Move the address that worked last to the front. The sort is stable, and `false` comes
        // first.
        others.sort_on(|address| Some(*address) != self.worked);
        (others, strangers)
    }

    /// Adds `at` to `strangers`, the addresses at which a node with the wrong key has answered.
    ///
    /// If `at` is listed already, all other entries are removed, so that they are dialed normally
    /// again. A listed address is dialed only after all unlisted ones have failed. So the peer is
    /// at no unlisted address, and has probably moved to a listed one.
    pub(crate) fn note_wrong_key(&mut self, at: SocketAddr) {
        if self.strangers.contains(&at) {
            self.strangers.clear();
        }
        self.strangers.push(at);
    }
}

/// The addresses that are needed for dialing: this node's own addresses, from which the source of a
/// connection is chosen, and the last known addresses of the peers.
#[derive(Clone, Debug, Default)]
pub struct Sources {
    /// The addresses at which this node listens. Empty if it is not listening.
    pub listening: Vec<SocketAddr>,
    /// The floating addresses of services. They must not be used as a source, because the
    /// connection would break when the service moves.
    pub floating: Vec<IpAddr>,
    /// This node's address in cluster.yaml.
    pub own: Option<Label>,
    /// The addresses at which the peers were last reached. `None` outside the daemon.
    pub stored: Option<Arc<StoredAddresses>>,
}

impl Sources {
    /// Returns the source address to bind for a connection to `target`, or `None` to let the kernel
    /// choose. The result is never the floating address of a service.
    pub(crate) fn for_target(&self, target: SocketAddr) -> io::Result<Option<SocketAddr>> {
        let is_fixed = |source: &SocketAddr| !self.floating.contains(&source.ip());

        // Prefer the address at which this node listens.
        let source = source_for(&target, &self.listening).filter(is_fixed);
        if source.is_some() {
            return Ok(source);
        }

        // Let the kernel choose. There is no floating service address that it could pick by
        // mistake.
        if self.floating.is_empty() {
            return Ok(None);
        }

        // Use the kernel's choice, unless that is a floating address.
        let routed = with_any_port(routed_source(target)?);
        if is_fixed(&routed) {
            return Ok(Some(routed));
        }

        // The kernel would choose a service's floating address, which can move to another node.
        // Look for a fixed address of this node that can be bound instead.
        let own = self.own.iter().filter_map(|own| resolved(own).ok()).flatten();
        let mut others = own.chain(self.listening.iter().copied()).map(with_any_port);
        let is_usable = |source: &SocketAddr| {
            is_fixed(source) && suits_target(source, &target) && UdpSocket::bind(source).is_ok()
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

/// Returns the source address that the kernel would choose for `target`. This connects a UDP
/// socket, which sends no packets.
pub fn routed_source(target: SocketAddr) -> io::Result<SocketAddr> {
    let socket = UdpSocket::bind(if target.is_ipv6() { "[::]:0" } else { "0.0.0.0:0" })?;
    socket.connect(target)?;
    socket.local_addr()
}

/// Returns the listening address to use as the source address of a connection to `target`. It is
/// the preferred source, because relays and firewalls identify a node by the address at which it
/// listens.
///
/// Returns `None` unless exactly one listening address suits `target`.
pub(crate) fn source_for(target: &SocketAddr, listening: &[SocketAddr]) -> Option<SocketAddr> {
    let mut suitable = listening.iter().filter(|source| suits_target(source, target));
    let only = *suitable.next()?;
    if suitable.next().is_some() {
        return None;
    }
    Some(with_any_port(only))
}

/// Returns whether `source` is a specific address of the same kind as `target`: IPv4 or IPv6,
/// loopback or not, link-local or not.
fn suits_target(source: &SocketAddr, target: &SocketAddr) -> bool {
    !source.ip().is_unspecified()
        && source.is_ipv4() == target.is_ipv4()
        && source.ip().is_loopback() == target.ip().is_loopback()
        && is_link_local(source.ip()) == is_link_local(target.ip())
}

/// Sets the port to 0, so that the kernel chooses one.
fn with_any_port(mut address: SocketAddr) -> SocketAddr {
    address.set_port(0);
    address
}

/// Adds an interface to a link-local `target` that has none. The interface is the one on which this
/// node listens.
///
/// Nodes announce link-local addresses without an interface, because interface names differ between
/// machines.
pub(crate) fn with_interface(target: SocketAddr, listening: &[SocketAddr]) -> SocketAddr {
    // A scope id is an interface index, and 0 means that no interface is set.
    let own_scope = listening.iter().filter_map(scope_of).find(|scope| *scope != 0);
    match (target, own_scope) {
        (SocketAddr::V6(mut address), Some(scope)) if scope_of(&target) == Some(0) => {
            address.set_scope_id(scope);
            address.into()
        }
        _ => target,
    }
}

/// The options for all attempts to connect to one `host:port`.
#[derive(Clone, Copy, Debug)]
pub struct ConnectOptions<'a> {
    pub sources: &'a Sources,
    /// How long sent data may remain unacknowledged before the connection is closed
    /// (`TCP_USER_TIMEOUT`).
    pub user_timeout: Duration,
    /// If set, closing this outbox cancels the attempts.
    pub outbox: Option<&'a Outbox>,
}

/// Connects to the resolved addresses of one `host:port`, and yields the connections in the order
/// in which they are established.
#[derive(Debug)]
pub struct Dialer<'a> {
    options: ConnectOptions<'a>,
    /// The concurrent connection attempts to the current group of addresses.
    race: Race,
    /// The addresses that are tried one at a time, after all others have failed.
    last_resorts: VecDeque<SocketAddr>,
    /// A name lookup that is still running. Its result is tried if the peer's last known address
    /// fails.
    lookup: Option<(Lookup, AddressHistory)>,
    /// The most informative error so far.
    failure: Option<ConnectError>,
}

impl<'a> Dialer<'a> {
    /// Resolves `address`, and prepares to dial it. If the lookup fails or is slow, the address at
    /// which the peer was last reached is used instead (R291).
    pub fn new(
        address: &str,
        history: &AddressHistory,
        options: ConnectOptions<'a>,
    ) -> Result<Self, ConnectError> {
        // Without a stored address, there is no alternative to waiting for the lookup.
        let stored = options.sources.stored.as_ref().and_then(|stored| stored.of(address));
        let Some(stored) = stored else {
            let found = resolved(address).map_err(ConnectError::Name)?;
            return Ok(Self::among(found, history, options));
        };

        let lookup = look_up(address).map_err(ConnectError::Name)?;
        // Normally, wait only briefly for the name lookup, and then dial the peer's last known
        // address (`stored`). But if a node with the wrong key has answered at that address,
        // another machine has probably taken it over. Dialing it is then useless, so wait for the
        // lookup without a limit.
        let had_wrong_key = history.strangers.contains(&stored);
        let limit = if had_wrong_key { Duration::MAX } else { LOOKUP_WITHIN };

        // Prepare to dial the stored address, in case the lookup fails or is too slow.
        let mut dialer = Self::among(vec![stored], history, options);
        match lookup.recv_timeout(limit) {
            Ok(Ok(found)) => return Ok(Self::among(found, history, options)),
            Ok(Err(error)) => dialer.failure = Some(ConnectError::Name(error)),
            // The lookup is slow. Keep it running while the stored address is tried.
            Err(_) => dialer.lookup = Some((lookup, history.clone())),
        }

        let why = format!("{address} does not resolve, or only slowly");
        repeated(Level::Warn, format!("{why}: trying its last address, {stored}"));
        Ok(dialer)
    }

    /// Prepares to dial the already resolved addresses in `found`.
    pub(crate) fn among(
        found: Vec<SocketAddr>,
        history: &AddressHistory,
        options: ConnectOptions<'a>,
    ) -> Self {
        let found =
            found.into_iter().map(|target| with_interface(target, &options.sources.listening));
        let (preferred, last_resorts) = history.order(found.collect());
        Self {
            options,
            race: Race::new(preferred),
            last_resorts: last_resorts.into(),
            lookup: None,
            failure: None,
        }
    }

    /// Returns the next established connection. If the wrong node answers on it, the caller can
    /// call this again to try the remaining addresses.
    pub fn connect(&mut self) -> Result<(TcpStream, SocketAddr), ConnectError> {
        self.connect_unless(&|| false)
    }

    /// Like `connect`, but can be cancelled. `is_obsolete` is called whenever the outbox wakes this
    /// thread, and the attempt is abandoned if it returns true.
    pub(crate) fn connect_unless(
        &mut self,
        is_obsolete: &dyn Fn() -> bool,
    ) -> Result<(TcpStream, SocketAddr), ConnectError> {
        let ConnectOptions { sources, user_timeout, outbox } = self.options;

        // Binds and configures the socket for one attempt, and returns the attempt's deadline.
        let prepare_socket = |socket: &TcpStream, target| {
            if let Some(source) = sources.for_target(target)? {
                rustix::net::bind(socket, &source)?;
            }
            limit_segments(socket)?;
            prepare(socket, user_timeout).map(|()| Deadline::after(CONNECT_LIMIT))
        };

        while !outbox.is_some_and(Outbox::is_closed) {
            match self.race.step(prepare_socket, outbox.map(Outbox::waker)) {
                RaceEvent::Connected(socket, target) => return Ok((socket, target)),
                RaceEvent::Failed(target, error) => self.note_failure(target, error),
                RaceEvent::Woken if is_obsolete() => break,
                RaceEvent::Woken => {}
                // All addresses have failed, but a slow name lookup may still deliver more.
                RaceEvent::Exhausted if self.lookup.is_some() => {
                    if is_obsolete() {
                        break;
                    }
                    self.await_lookup();
                }
                // No address is left to try.
                RaceEvent::Exhausted if self.last_resorts.is_empty() => {
                    let no_address = || ConnectError::Name(io::Error::other("no address"));
                    return Err(self.failure.take().unwrap_or_else(no_address));
                }
                // All the usual addresses have failed. As a last resort, try an address at which a
                // node with the wrong key has answered before.
                RaceEvent::Exhausted => self.race = Race::new(self.last_resorts.pop_front()),
            }
        }
        Err(ConnectError::Closed)
    }

    /// Records a failed attempt, unless an earlier error is more informative. A failed name lookup
    /// is the most informative, followed by a refused connection, and then by a timeout.
    fn note_failure(&mut self, target: SocketAddr, error: io::Error) {
        if matches!(self.failure, Some(ConnectError::Name(_))) {
            return;
        }
        if self.failure.is_none() || error.kind() != io::ErrorKind::TimedOut {
            self.failure = Some(ConnectError::Address(target, error));
        }
    }

    /// Waits a little longer for a slow name lookup. If it completes, the dialer continues with the
    /// resolved addresses.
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

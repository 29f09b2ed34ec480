//! A TCP proxy between the demo's nodes, which allows links to be cut without privileges.
//!
//! The proxy has one port for each node, and the other nodes connect to that port instead of to the
//! node. The proxy identifies the calling node by its loopback source address. Once a link is cut,
//! the proxy forwards no more bytes over it.
//!
//! ```text
//! alpha 127.0.0.11 --> proxy port of bravo --> bravo 127.0.0.12
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use quorate_protocol::membership::VOTERS_MAX;
use quorate_system::thread::{self, lock};

/// The loopback address of the node at `index`, on which it listens and from which it connects.
pub(super) fn loopback_address(index: usize) -> Ipv4Addr {
    let last = u8::try_from(index).unwrap_or(u8::MAX).saturating_add(11);
    Ipv4Addr::new(127, 0, 0, last)
}

/// One direction of a link: the index of the calling node, and the index of the called node.
type Link = (usize, usize);

/// The links that are cut, and the open connections.
#[derive(Debug, Default)]
struct Links {
    cut: BTreeSet<Link>,
    /// The open connections by id, each with its link and its two sockets.
    open: BTreeMap<u64, (Link, [TcpStream; 2])>,
    /// The id of the most recent connection.
    last_id: u64,
}

/// The TCP proxy that carries all connections between the demo's nodes.
#[derive(Debug)]
pub(super) struct Proxy {
    links: Arc<Mutex<Links>>,
    addresses: Vec<SocketAddr>,
}

impl Proxy {
    /// Opens one port for each node; the node at `index` listens at `targets[index]`.
    ///
    /// # Errors
    /// Fails if a port cannot be bound or a thread cannot be started.
    pub(super) fn open(targets: &[SocketAddr]) -> io::Result<Self> {
        let links = Arc::new(Mutex::new(Links::default()));
        let mut addresses = Vec::new();
        for (to, target) in targets.iter().copied().enumerate() {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
            addresses.push(listener.local_addr()?);

            let links = Arc::clone(&links);
            thread::spawn("proxy", move || {
                for caller in listener.incoming().flatten() {
                    if let Err(error) = connect(&links, caller, to, target) {
                        log::debug!("proxy to {target}: {error}");
                    }
                }
            })?;
        }

        Ok(Self { links, addresses })
    }

    /// The address at which the others reach the node at `index`.
    pub(super) fn address(&self, index: usize) -> SocketAddr {
        self.addresses[index]
    }

    /// Cuts the link from `from` to `to`. Its connections stay open but drop all data, as if a
    /// cable had been unplugged.
    pub(super) fn cut(&self, from: usize, to: usize) {
        lock(&self.links).cut.insert((from, to));
    }

    /// Restores the link for new connections. Existing connections are closed, because they may
    /// have lost bytes.
    pub(super) fn reconnect(&self, from: usize, to: usize) {
        let mut links = lock(&self.links);
        links.cut.remove(&(from, to));
        for (link, ends) in links.open.values() {
            if *link == (from, to) {
                close(ends);
            }
        }
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        for (_, ends) in lock(&self.links).open.values() {
            close(ends);
        }
    }
}

/// Forwards the connection `caller` to the node with the index `to`, which listens at `target`. The
/// connection is closed instead if the link is cut or the caller is not a node.
fn connect(
    links: &Arc<Mutex<Links>>,
    caller: TcpStream,
    to: usize,
    target: SocketAddr,
) -> io::Result<()> {
    let source = caller.peer_addr()?.ip();
    let Some(from) = (0..VOTERS_MAX).find(|index| IpAddr::V4(loopback_address(*index)) == source)
    else {
        return Err(io::Error::other(format!("{source} is not a node of this demo")));
    };
    if lock(links).cut.contains(&(from, to)) {
        return Ok(());
    }

    let called = TcpStream::connect(target)?;
    caller.set_nodelay(true)?;
    called.set_nodelay(true)?;

    // Register both sockets, so that `reconnect` and `drop` can close them.
    let ends = [caller.try_clone()?, called.try_clone()?];
    let id = {
        let mut links = lock(links);
        links.last_id += 1;
        let id = links.last_id;
        links.open.insert(id, ((from, to), ends));
        id
    };

    // Start one thread for each direction.
    let pairs = [(caller.try_clone()?, called.try_clone()?), (called, caller)];
    for (source, sink) in pairs {
        let links = Arc::clone(links);
        thread::spawn("pump", move || pump(&links, id, (from, to), source, sink))?;
    }
    Ok(())
}

/// Copies bytes from `source` to `sink` until either side closes. Once data arrives while the link
/// is cut, the stream has a gap. That data and all later data are silently dropped, even if the
/// link is restored.
fn pump(links: &Mutex<Links>, id: u64, link: Link, mut source: TcpStream, mut sink: TcpStream) {
    let mut buffer = [0; 16 * 1024];
    let mut is_broken = false;
    while let Ok(count @ 1..) = source.read(&mut buffer) {
        is_broken |= lock(links).cut.contains(&link);
        if !is_broken && sink.write_all(&buffer[..count]).is_err() {
            break;
        }
    }

    // The first of the connection's two threads to end unregisters the connection.
    let removed = lock(links).open.remove(&id);
    match removed {
        Some((_, ends)) => close(&ends),
        None => close(&[source, sink]),
    }
}

fn close(ends: &[TcpStream; 2]) {
    for end in ends {
        // The socket may already be closed.
        let _ = end.shutdown(Shutdown::Both);
    }
}

//! A TCP relay that delays the traffic between nodes on the loopback network, separately for each
//! link.
//!
//! It simulates latency on machines whose kernel cannot. It never loses, repeats or reorders a byte
//! of a connection. The relay has one listening address per node, called its *proxy*. The other
//! nodes connect to the proxy instead of the node.
//!
//! ```text
//! alpha 127.1.1.1 --> proxy of bravo --(delay alpha to bravo)--> bravo 127.1.1.2
//! ```

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{IpAddr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread::Builder;
use std::time::Duration;

use quorate_supervisor::child_limits::run_ahead;

use crate::support::cluster::{Cluster, loopback_addresses};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::time_scale::now;

/// The maximum number of chunks in transit on one connection in one direction.
const CHUNKS_MAX: usize = 1024;

/// One direction of a link: the indices of the sending node and of the receiving node.
type Direction = (usize, usize);

/// A relay that forwards and delays the connections between nodes.
#[derive(Debug)]
pub(crate) struct Relay {
    /// For each node, the relay's address that the other nodes connect to in order to reach it.
    proxy_addresses: Vec<SocketAddr>,
    shared: Arc<Shared>,
}

/// The state that the relay shares with its threads.
#[derive(Debug)]
struct Shared {
    /// The addresses on which the nodes themselves listen.
    nodes: Vec<SocketAddr>,
    /// The range of delays for each direction. A direction without an entry is not delayed.
    delays: Mutex<BTreeMap<Direction, Range<Duration>>>,
    /// Set when the relay is dropped, to end the threads that accept connections.
    is_stopped: AtomicBool,
}

impl Relay {
    /// Starts a relay, initially without delays, to the nodes that listen on `addresses`. Each node
    /// needs its own IP address, because the relay identifies a sender by its source address.
    pub(crate) fn to(addresses: &[String]) -> Self {
        let nodes = addresses.iter().map(|address| address.parse().expect("an address")).collect();
        let shared = Arc::new(Shared {
            nodes,
            delays: Mutex::default(),
            is_stopped: AtomicBool::new(false),
        });
        let proxy_addresses = (0..addresses.len()).map(|to| start_proxy(&shared, to)).collect();
        Self { proxy_addresses, shared }
    }

    /// Returns, for each node, the relay's address through which the other nodes reach it.
    pub(crate) fn proxy_addresses(&self) -> Vec<String> {
        self.proxy_addresses.iter().map(SocketAddr::to_string).collect()
    }

    /// Delays each chunk from node `from` to node `to` by a time within `span`. A chunk never
    /// overtakes an earlier chunk.
    pub(crate) fn delay(&self, from: usize, to: usize, span: Range<Duration>) {
        self.shared.delays.lock().expect("no thread panics").insert((from, to), span);
    }

    /// Delays the traffic on every link by a time within `span`.
    pub(crate) fn delay_all(&self, span: &Range<Duration>) {
        let count = self.proxy_addresses.len();
        for from in 0..count {
            for to in 0..count {
                self.delay(from, to, span.clone());
            }
        }
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, SeqCst);
        for proxy_address in &self.proxy_addresses {
            // Connect once to wake the accepting thread, which then sees the flag and exits. A
            // failure is harmless.
            drop(TcpStream::connect(proxy_address));
        }
    }
}

impl Shared {
    /// Returns the delay for one chunk. `share` selects a point in the configured range of delays,
    /// from 0 for its start to 1000 for its end.
    fn delay(&self, direction: Direction, share: u32) -> Duration {
        let delays = self.delays.lock().expect("no thread panics");
        let Some(span) = delays.get(&direction) else { return Duration::ZERO };
        span.start + (span.end - span.start) * share / 1_000
    }

    /// Returns the index of the node that has the IP address `host`.
    fn node_at(&self, host: IpAddr) -> usize {
        let found = self.nodes.iter().position(|node| node.ip() == host);
        found.expect("only nodes of this relay connect")
    }
}

/// Runs `body` in a new thread of the relay.
fn spawn_thread(body: impl FnOnce() + Send + 'static) {
    // Daemons raise their CPU priority, so that their messages stay on time on a busy machine. The
    // relay carries those messages, so `run_ahead` raises its priority too. Linux keeps one
    // priority per thread, so every thread makes this call.
    let body = || {
        run_ahead();
        body();
    };
    Builder::new().name("relays".to_owned()).spawn(body).expect("a thread can be started");
}

/// Starts a thread that accepts the connections meant for node `to`. Returns the address on which
/// the thread listens.
fn start_proxy(shared: &Arc<Shared>, to: usize) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let proxy_address = listener.local_addr().expect("it is bound");

    let shared = Arc::clone(shared);
    spawn_thread(move || {
        for caller in listener.incoming().flatten() {
            if shared.is_stopped.load(SeqCst) {
                return;
            }
            connect_to_node(&shared, caller, to);
        }
    });
    proxy_address
}

/// Relays the accepted connection `caller` to node `to`. Closes the connection if the node is down.
fn connect_to_node(shared: &Arc<Shared>, caller: TcpStream, to: usize) {
    let Ok(host) = caller.peer_addr().map(|address| address.ip()) else { return };
    let from = shared.node_at(host);
    let Ok(called) = TcpStream::connect(shared.nodes[to]) else { return };
    for end in [&caller, &called] {
        end.set_nodelay(true).expect("it is a TCP socket");
    }

    let copy = |end: &TcpStream| end.try_clone().expect("there are descriptors left");
    forward(shared, (from, to), copy(&caller), copy(&called));
    forward(shared, (to, from), called, caller);
}

/// Forwards one direction of a connection until `source` is closed. One thread reads chunks and
/// computes when each is due, and a second thread writes them to `sink`.
fn forward(shared: &Arc<Shared>, direction: Direction, mut source: TcpStream, sink: TcpStream) {
    let (sender, chunks) = sync_channel(CHUNKS_MAX);
    spawn_thread(move || deliver(&chunks, sink));

    let shared = Arc::clone(shared);
    spawn_thread(move || {
        let mut buffer = [0; 16 * 1024];
        let mut due = Duration::ZERO;
        // Each direction gets its own seed.
        let (from, to) = direction;
        let mut rng = from + 7 * to + 1;
        while let Ok(count @ 1..) = source.read(&mut buffer) {
            // Take the high bits of a linear congruential generator. The delays only need to vary,
            // not to be truly random.
            rng = rng.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_041);
            let share = u32::try_from((rng >> 33) % 1_000).expect("below a thousand");

            // Make the chunk due no earlier than the previous chunk, so that the chunks stay in
            // order.
            due = due.max(now() + shared.delay(direction, share));
            if sender.send((due, buffer[..count].to_vec())).is_err() {
                return;
            }
        }
    });
}

/// Writes each chunk to `sink` when it is due. Shuts the connection down after the last chunk.
fn deliver(chunks: &Receiver<(Duration, Vec<u8>)>, mut sink: TcpStream) {
    // Nothing is ever sent on this channel, so `recv_timeout` on it acts as a sleep.
    let (_sender, timer) = channel::<()>();
    for (due, chunk) in chunks {
        let waited = timer.recv_timeout(due.saturating_sub(now()));
        assert_eq!(waited, Err(RecvTimeoutError::Timeout), "the channel stays open");
        if sink.write_all(&chunk).is_err() {
            break;
        }
    }

    // Shut down both directions, because nodes never half-close a connection. The call fails
    // harmlessly if the connection is already closed.
    drop(sink.shutdown(Shutdown::Both));
}

/// Starts three nodes that reach each other through a relay.
pub(crate) fn behind_a_relay() -> (Cluster, Relay) {
    let listens = loopback_addresses(3);
    let relay = Relay::to(&listens);
    // cluster.yaml lists the relay's addresses, so that all traffic passes through the
    // relay. Each node listens on its real address from `listens`.
    let mut cluster = ClusterBuilder::at(&relay.proxy_addresses()).found_after(|nodes| {
        for (node, listen) in nodes.iter_mut().zip(&listens) {
            node.listen.clone_from(listen);
        }
    });

    cluster.start();
    (cluster, relay)
}

//! Tests of the peer network. They run real `Network` instances over TLS on the loopback interface,
//! and include unknown clients and misbehaving peers.
//!
//! This file has the basic tests, and the fixtures that the submodules share. A `Station` is one
//! node's network, and its `Inbox` stands in for the rest of the daemon. Two nodes connect once
//! each has been given the other as a member, with `knows`.
//!
//! The `hostile` module tests how the network treats clients that are not members (P10, P12).

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(clippy::cast_possible_truncation, clippy::wildcard_enum_match_arm, reason = "in tests")]

pub(crate) mod keys;
pub(crate) mod outbox;
mod addresses;
mod callbacks;
mod duplicate_nodes;
mod hostile;
mod observers;
mod patches;
mod moved_members;
mod other_releases;
mod roll_call;

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use quorate_network::tls::{self, Keys, PinnedKeys};
use quorate_network::{ConnectionStatus, Network, NetworkOptions};
use quorate_protocol::durable::{Document, Identity};
use quorate_protocol::effects::Input;
use quorate_protocol::meeting::{Leadership, Standing};
use quorate_protocol::membership::{Member, MemberRole};
use quorate_protocol::message::{Envelope, Fetch, Message, Offer};
use quorate_protocol::types::{ClusterId, NodeId, Position, Rng, StorageId, Term};
use quorate_storage::daemon_event::DaemonEvent;
use quorate_storage::input_sink::{ClusterState, InputSink};
use quorate_system::poll::Deadline;
use quorate_wire::codec::encode;
use quorate_wire::frame::{Class, header};
use quorate_wire::hello::Hello;
use rustls::{ClientConnection, ServerConnection, StreamOwned};

use test_common::loopback::unused_address;
use test_common::sample::{document, id, parse_config};

/// The byte from which the id of the test cluster is derived, unless a test chooses another.
const CLUSTER: u8 = 3;
/// How long a test waits for an event before it fails.
const PATIENCE: Duration = Duration::from_secs(15);

/// Polls until `holds` returns true. Panics with the description `what` after [`PATIENCE`].
#[track_caller]
fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Deadline::after(PATIENCE);
    while !holds() {
        assert!(!deadline.has_passed(), "timed out waiting for: {what}");
        std::thread::park_timeout(Duration::from_millis(2));
    }
}

/// Stands in for the core of a node, and records everything that the network delivers.
#[derive(Default)]
struct Inbox {
    inputs: Mutex<Vec<Input>>,
    /// The events that the network has reported.
    events: Mutex<Vec<DaemonEvent>>,
    /// Notified whenever an input is added.
    arrived: Condvar,
    /// The cluster configuration that this stand-in reports to the network as accepted and
    /// committed.
    document: Mutex<Option<Document>>,
}

impl InputSink for Inbox {
    fn deliver(&self, input: Input) {
        self.inputs.lock().unwrap().push(input);
        self.arrived.notify_all();
    }

    fn report_event(&self, daemon_event: DaemonEvent) {
        self.events.lock().unwrap().push(daemon_event);
    }

    fn cluster_state(&self) -> Option<ClusterState> {
        let accepted = self.document.lock().unwrap().clone()?;
        let committed = accepted.clone();
        let standing = Standing { leadership: Leadership::NeverLed, uptime: Duration::ZERO };
        Some(ClusterState { accepted, committed, master: None, standing })
    }
}

impl Inbox {
    /// Waits for `count` events with the code `code`, asserts that there are no more, and returns
    /// them.
    #[track_caller]
    fn wait_for_remarks(&self, code: &str, count: usize) -> Vec<DaemonEvent> {
        let matching = || -> Vec<DaemonEvent> {
            let events = self.events.lock().unwrap();
            events.iter().filter(|daemon_event| daemon_event.code.name() == code).cloned().collect()
        };

        wait_until(code, || matching().len() >= count);
        assert_eq!(matching().len(), count, "{:?}", matching());
        matching()
    }

    /// Waits until the delivered inputs satisfy `holds`.
    #[track_caller]
    fn wait_for(&self, what: &str, holds: impl Fn(&[Input]) -> bool) {
        let inputs = self.inputs.lock().unwrap();
        let waited = self.arrived.wait_timeout_while(inputs, PATIENCE, |inputs| !holds(inputs));
        let (inputs, outcome) = waited.unwrap();
        drop(inputs);
        assert!(!outcome.timed_out(), "timed out waiting for: {what}");
    }

    /// Returns the messages that have arrived from the node `from`, in order.
    fn received(&self, from: &str) -> Vec<Message> {
        let inputs = self.inputs.lock().unwrap();
        let mut messages = Vec::new();
        for input in inputs.iter() {
            if let Input::Received { from: peer, message } = input
                && peer.as_str() == from
            {
                messages.push(message.clone());
            }
        }
        messages
    }
}

/// A node under test, with its key, its member entry in cluster.yaml, and its running network.
struct Station {
    name: NodeId,
    keys_dir: tempfile::TempDir,
    /// The entry that other nodes get for this node. A test may change it to give them a wrong key,
    /// another address or another role.
    member: Member,
    network: Arc<Network>,
    inbox: Arc<Inbox>,
}

/// Returns the identity of the node `name`. Its storage id is derived from the first letter of the
/// name, and the cluster id from the byte `cluster`.
fn identity(name: &NodeId, cluster: u8) -> Identity {
    Identity {
        cluster: ClusterId([cluster; 16]),
        generation: 1,
        node: name.clone(),
        storage: StorageId([name.as_str().as_bytes()[0]; 16]),
    }
}

/// Starts the network of a node that has no peers yet. The node listens at `listen`, and tells its
/// peers to reach it at `advertise`, if that is given.
fn network(
    name: &NodeId,
    cluster: u8,
    keys: Keys,
    (listen, advertise): (&str, Option<&str>),
    inbox: &Arc<Inbox>,
) -> Arc<Network> {
    let options = NetworkOptions {
        identity: identity(name, cluster),
        sequence: 1,
        disk_metadata: Arc::default(),
        keys,
        listen: listen.to_owned(),
        advertise: advertise.map(str::to_owned),
        http: None,
        members: Vec::new(),
        parse_config: patches::parse_slowly,
        dead_after: Duration::from_secs(1),
    };

    // Wait until the port is free. The closed listener may live on for a moment: if another test
    // forks, the child process holds copies of all sockets until it calls `exec`.
    //
    // Test the port by connecting to it. If the test bound the port instead, a child process could
    // inherit that socket too, and keep the port in use.
    wait_until("the port is closed", || std::net::TcpStream::connect(listen).is_err());

    let delivery: Arc<dyn InputSink> = Arc::clone(inbox) as _;
    Network::start(options, delivery, || {}).unwrap()
}

impl Station {
    /// Starts a voter called `name` that has no peers yet.
    fn new(name: &str) -> Self {
        Self::in_cluster(name, CLUSTER)
    }

    /// Like `new`, but the cluster id is derived from the byte `cluster`.
    fn in_cluster(name: &str, cluster: u8) -> Self {
        let name = id(name);
        let keys_dir = tempfile::tempdir().unwrap();
        let keys = Keys::generate(&name);
        keys.save(keys_dir.path()).unwrap();
        let pin = keys.pin();

        let inbox = Arc::<Inbox>::default();
        let network = network(&name, cluster, keys, (&unused_address(), None), &inbox);

        let member = Member {
            id: name.clone(),
            address: network.local_addr().to_string().into(),
            role: MemberRole::Voter,
            priority: 100,
            pin,
            storage: StorageId([name.as_str().as_bytes()[0]; 16]),
            next_pin: None,
            is_in_sync: true,
            standby: None,
        };

        Self { name, keys_dir, member, network, inbox }
    }

    fn keys(&self) -> Keys {
        Keys::load(self.keys_dir.path()).unwrap()
    }

    /// Restarts the network at the address in `member`, with an empty inbox and no peers.
    fn restart(&mut self) {
        self.network.stop(Duration::ZERO);
        self.inbox = Arc::default();
        let address = self.member.address.to_string();
        self.network = network(&self.name, CLUSTER, self.keys(), (&address, None), &self.inbox);
    }

    /// Makes `others` the members that this node connects to and trusts.
    fn knows(&self, others: &[&Station]) {
        self.network.set_members(others.iter().map(|other| other.member.clone()).collect());
    }

    /// Restarts the network on the same listening address, and advertises `address` to peers.
    fn moves_to(&mut self, address: &str) {
        let listen = self.network.local_addr().to_string();
        self.network.stop(Duration::ZERO);
        let addresses = (listen.as_str(), Some(address));
        self.network = network(&self.name, CLUSTER, self.keys(), addresses, &self.inbox);
    }

    /// Returns the status of this node's connections with the peer `to`.
    fn connection_status_of(&self, to: &Station) -> Option<ConnectionStatus> {
        self.network.connections().remove(&to.name)
    }

    /// Returns the text that describes the state of this node's connection to `to`.
    fn link(&self, to: &Station) -> String {
        self.connection_status_of(to).map_or_else(String::new, |status| status.link)
    }

    /// Waits until the description of the connection to `to` contains `expected`.
    #[track_caller]
    fn wait_for_link(&self, to: &Station, expected: &str) {
        let deadline = Deadline::after(PATIENCE);
        while !self.link(to).contains(expected) {
            assert!(
                !deadline.has_passed(),
                "expected {expected:?}, but the link is {:?}",
                self.link(to)
            );
            std::thread::park_timeout(Duration::from_millis(2));
        }
    }

    /// Queues `message` for the peer `to`, without waiting for its delivery.
    fn send(&self, to: &Station, message: Message) {
        self.network.send(Envelope { to: to.name.clone(), message });
    }
}

impl Drop for Station {
    fn drop(&mut self) {
        self.network.stop(Duration::ZERO);
    }
}

/// Returns alpha and bravo, connected in both directions.
fn pair() -> (Station, Station) {
    let alpha = Station::new("alpha");
    let bravo = Station::new("bravo");
    alpha.knows(&[&alpha, &bravo]);
    bravo.knows(&[&alpha, &bravo]);

    alpha.wait_for_link(&bravo, "connected");
    bravo.wait_for_link(&alpha, "connected");
    (alpha, bravo)
}

/// Returns a small message that can be recognized by its `version`.
fn fetch(version: u64) -> Message {
    Message::Fetch(Fetch { have: Position { term: Term(1), version } })
}

/// Returns a message with a document of `size` bytes.
fn offer(size: usize) -> Message {
    Message::Offer(Offer { document: document(&"#".repeat(size)) })
}

/// Returns a document of 250 kB that compresses to half its size. Each `seed` gives another text.
fn random_document(seed: u64) -> Document {
    let mut rng = Rng::new(seed);
    document(&(0..14_000).map(|_| format!("#{:016x}\n", rng.bits())).collect::<Vec<_>>().concat())
}

#[test]
fn messages_between_two_nodes_arrive_in_order() {
    let (alpha, bravo) = pair();
    let connected = Input::Connected { to: bravo.name.clone() };
    alpha.inbox.wait_for("connected", |inputs| inputs.contains(&connected));

    let mut sent: Vec<_> = (0..20).map(fetch).collect();
    sent.push(offer(1 << 20));
    sent.iter().for_each(|message| alpha.send(&bravo, message.clone()));
    bravo.send(&alpha, fetch(7));

    wait_until("bravo receives all messages", || bravo.inbox.received("alpha") == sent);
    wait_until("alpha receives the message", || alpha.inbox.received("bravo") == [fetch(7)]);
}

#[test]
fn a_received_document_is_parsed_only_if_the_node_does_not_have_its_text() {
    let (alpha, bravo) = pair();

    // Give bravo a cached document, and mark it by raising the generation in its parsed form but
    // not in its text. If a received document has that mark, bravo has taken it from the cache
    // instead of parsing the text again.
    let mut cached = document("#");
    Arc::make_mut(&mut cached.config).generation += 1;
    *bravo.inbox.document.lock().unwrap() = Some(cached.clone());

    // `offer(1)` has the text `#`, like bravo's cached document. `offer(2)` has the text `##`,
    // which bravo must parse.
    for size in [1, 2] {
        alpha.send(&bravo, offer(size));
        wait_until("the offer", || bravo.inbox.received("alpha").len() == size);
    }

    let expected = [Message::Offer(Offer { document: cached }), offer(2)];
    assert_eq!(bravo.inbox.received("alpha"), expected);
}

#[test]
fn a_message_to_an_unknown_node_is_dropped() {
    let alpha = Station::new("alpha");
    alpha.network.send(Envelope { to: id("nobody"), message: fetch(1) });
    assert!(alpha.network.connections().is_empty());
}

/// F02, F111, H24
#[test]
fn a_stopped_peer_is_noticed_on_an_idle_link_and_reconnected_after_its_restart() {
    let (alpha, mut bravo) = pair();
    bravo.network.stop(Duration::ZERO);
    alpha.wait_for_link(&bravo, "connection refused");

    bravo.restart();
    bravo.knows(&[&alpha]);
    alpha.wait_for_link(&bravo, "connected");

    alpha.send(&bravo, fetch(1));
    wait_until("bravo receives the message", || bravo.inbox.received("alpha") == [fetch(1)]);
}

#[test]
fn stopping_the_network_sends_the_queued_messages_first() {
    let (alpha, bravo) = pair();
    let sent: Vec<_> = (0..50).map(fetch).collect();
    sent.iter().for_each(|message| alpha.send(&bravo, message.clone()));
    alpha.network.stop(PATIENCE);
    wait_until("bravo receives all messages", || bravo.inbox.received("alpha") == sent);
}

/// F24, F66
#[test]
fn a_peer_with_the_wrong_key_is_refused_and_both_sides_report_it() {
    let alpha = Station::new("alpha");
    let mut bravo = Station::new("bravo");
    let real_pin = bravo.member.pin;
    // Alpha is given a pin for bravo that does not match bravo's key.
    bravo.member.pin = Keys::generate(&bravo.name).pin();

    alpha.knows(&[&bravo]);
    bravo.knows(&[&alpha]);

    alpha.wait_for_link(&bravo, &format!("wrong key: it presented SHA256:{real_pin}"));
    bravo.wait_for_link(&alpha, "does not trust this node's key");
    assert!(bravo.inbox.inputs.lock().unwrap().is_empty());
}

/// F66
#[test]
fn the_key_of_one_member_is_not_accepted_for_another_member() {
    let alpha = Station::new("alpha");
    let bravo = Station::new("bravo");
    let mut charlie = Station::new("charlie");
    // Alpha dials charlie, but bravo answers at that address.
    charlie.member.address = bravo.member.address.clone();

    alpha.knows(&[&bravo, &charlie]);
    alpha.wait_for_link(&charlie, "wrong key");
}

/// F77, H12
#[test]
fn a_node_of_another_cluster_is_refused_with_both_ids() {
    let alpha = Station::in_cluster("alpha", 3);
    let bravo = Station::in_cluster("bravo", 4);
    alpha.knows(&[&bravo]);
    bravo.knows(&[&alpha]);

    alpha.wait_for_link(&bravo, "refused: other cluster");
    let link = alpha.link(&bravo);
    assert!(link.contains(&"03".repeat(16)) && link.contains(&"04".repeat(16)), "{link}");
}

/// F72, H10
#[test]
fn a_removed_member_is_disconnected_in_both_directions() {
    let (alpha, bravo) = pair();
    alpha.knows(&[]);
    assert!(alpha.network.connections().is_empty());
    bravo.wait_for_link(&alpha, "does not trust this node's key");
}

/// F66, F111
#[test]
fn a_member_is_dialed_at_its_new_address_when_the_configuration_changes() {
    let (alpha, bravo) = pair();
    let mut moved = Station::new("charlie");
    alpha.knows(&[&bravo, &moved]);
    moved.knows(&[&alpha]);
    alpha.wait_for_link(&moved, "connected");

    // The test is about to change the address of charlie (`moved`). Charlie's first message (its
    // hello) contains the old address, so it must reach alpha before the change. Make sure of that
    // by waiting for a later message.
    moved.wait_for_link(&alpha, "connected");
    moved.send(&alpha, fetch(1));
    wait_until("a message that follows the hello", || {
        alpha.inbox.received("charlie") == [fetch(1)]
    });

    // The configuration moves charlie to the address of a plain listener, which alpha must then
    // dial.
    let elsewhere = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = elsewhere.local_addr().unwrap().to_string();
    moved.member.address = address.as_str().into();
    alpha.knows(&[&bravo, &moved]);

    elsewhere.set_nonblocking(true).unwrap();
    wait_until("a connection to the new address", || elsewhere.accept().is_ok());
    alpha.wait_for_link(&bravo, "connected");
}

/// F110
#[test]
fn the_error_for_a_port_in_use_names_the_address() {
    let alpha = Station::new("alpha");
    let options = NetworkOptions {
        identity: identity(&alpha.name, CLUSTER),
        sequence: 1,
        disk_metadata: Arc::default(),
        keys: alpha.keys(),
        listen: alpha.member.address.to_string(),
        advertise: None,
        http: None,
        members: Vec::new(),
        parse_config: patches::parse_slowly,
        dead_after: Duration::from_secs(1),
    };

    let on_bound = || panic!("the port is in use");
    let error = Network::start(options, Arc::<Inbox>::default(), on_bound).unwrap_err().to_string();
    assert!(error.contains("another program") && error.contains(&*alpha.member.address));
}

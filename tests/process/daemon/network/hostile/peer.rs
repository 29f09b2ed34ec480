//! A scripted cluster member. It uses the key and the address of a node whose real daemon is not
//! running.
//!
//! Like a real node, the peer listens and connects to other nodes. One thread accepts connections,
//! and one thread per connection reads messages. A further thread passes each received message to a
//! `Script`, sends the script's replies, and then records the message for the test.

use std::collections::BTreeMap;
use std::io;
use std::mem;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Condvar, Mutex};
use std::thread::Builder;

use quorate_network::tls::{self, Keys, PinnedKeys};
use quorate_protocol::durable::Document;
use quorate_protocol::message::Message;
use quorate_protocol::types::NodeId;
use quorate_wire::codec::{decode, document_of};
use quorate_wire::delta::DeltaBase;
use quorate_wire::frame::{Class, Frame, Frames};
use quorate_wire::patch;
use rustls::{ClientConfig, ServerConfig, ServerConnection, StreamOwned};

use super::correct_replies::{Actor, parse_config};
use super::session::{Session, framed, id, message_frame, try_call};
use crate::support::cluster::Cluster;
use crate::support::time_scale::{PATIENCE, now};

/// A function that returns the replies to a received message, given the sender. It may also modify
/// the `Actor`.
pub(super) type Script = Box<dyn FnMut(&mut Actor, &NodeId, &Message) -> Vec<Message> + Send>;

/// A command for the thread that runs the script.
enum Command {
    /// This message has arrived from the given node, and the script should reply to it.
    Received(NodeId, Message),
    /// Send a message to this node.
    Send(NodeId, Message),
    /// Replace the script.
    SetScript(Script),
}

/// All messages that the peer has received so far.
#[derive(Default)]
struct Inbox {
    /// The messages with their senders, oldest first.
    messages: Mutex<Vec<(NodeId, Message)>>,
    /// Notified whenever a message is added.
    arrived: Condvar,
}

/// A cluster member whose messages the test controls.
pub(super) struct Peer {
    /// The private key and the certificate of the impersonated node.
    keys: Keys,
    /// The public keys of all members, against which the daemons are authenticated.
    trust: Arc<PinnedKeys>,
    address: String,
    actor: Actor,
    commands: Sender<Command>,
    inbox: Arc<Inbox>,
    /// Set when the peer is dropped, to stop the thread that accepts connections.
    is_dropped: Arc<AtomicBool>,
}

/// Returns a script that replies like a correct voter.
pub(super) fn honest() -> Script {
    Box::new(|actor, _, message| actor.answer(message).into_iter().collect())
}

impl Peer {
    /// Impersonates the node `name` and listens at its address. The node's real daemon must not be
    /// running.
    pub(super) fn playing(cluster: &Cluster, name: &str, script: Script) -> Self {
        let peer = Self::calling(cluster, name, script);
        let listener = TcpListener::bind(&peer.address).expect("the node itself does not run");

        let listening = peer.listening();
        let actor = peer.actor.clone();
        let commands = peer.commands.clone();
        let is_dropped = Arc::clone(&peer.is_dropped);
        spawn_named("accepts", move || {
            accept(&listener, &listening, &actor, &commands, &is_dropped)
        });
        peer
    }

    /// Impersonates the node `name` without listening, so that another listener may use the node's
    /// address.
    pub(super) fn calling(cluster: &Cluster, name: &str, script: Script) -> Self {
        let node = cluster.nodes.iter().find(|node| node.name == name);
        let node = node.expect("the test names a node of its cluster");
        let actor = Actor::of(&node.state());
        let keys_dir = node.state().join("keys");
        let keys = Keys::load(&keys_dir).expect("the node was founded");
        let trust = Arc::new(PinnedKeys::default());
        trust.set(actor.members.iter());

        let (commands, receiver) = channel();
        let inbox = Arc::new(Inbox::default());
        let address = node.address.clone();
        let is_dropped = Arc::default();

        let runner = ScriptRunner {
            actor: actor.clone(),
            keys_dir,
            trust: Arc::clone(&trust),
            sessions: BTreeMap::new(),
        };
        let runner_inbox = Arc::clone(&inbox);
        spawn_named("acts", move || runner.run(script, &receiver, &runner_inbox));

        Self { keys, trust, address, actor, commands, inbox, is_dropped }
    }

    /// Returns the node's initial state. Scripts modify their own copy, so their changes are not
    /// visible here.
    pub(super) fn actor(&self) -> &Actor {
        &self.actor
    }

    /// Replaces the script that decides the peer's replies.
    pub(super) fn set_script(&self, script: Script) {
        self.send_command(Command::SetScript(script));
    }

    /// Sends `message` to the node `to`, independently of the script.
    pub(super) fn send(&self, to: &str, message: Message) {
        self.send_command(Command::Send(id(to), message));
    }

    fn send_command(&self, command: Command) {
        self.commands.send(command).expect("the script thread outlives the peer");
    }

    /// Waits until `found` returns a value for a received message, and returns that value. `found`
    /// gets the sender's name and the message, and also sees messages that arrived before this
    /// call. `what` describes the expected message for the panic on a timeout.
    pub(super) fn await_message<T>(
        &self,
        what: &str,
        found: impl Fn(&str, &Message) -> Option<T>,
    ) -> T {
        self.await_messages(what, |received| {
            received.iter().find_map(|(from, message)| found(from.as_str(), message))
        })
    }

    /// Like `await_message`, but passes the whole list of received messages to `found`.
    pub(super) fn await_messages<T>(
        &self,
        what: &str,
        found: impl Fn(&[(NodeId, Message)]) -> Option<T>,
    ) -> T {
        let start = now();
        let mut received = self.inbox.messages.lock().expect("no peer thread panics");
        loop {
            if let Some(result) = found(&received) {
                return result;
            }

            let Some(time_left) = PATIENCE.checked_sub(now() - start) else {
                panic!("never received: {what}");
            };
            let woken = self.inbox.arrived.wait_timeout(received, time_left);
            (received, _) = woken.expect("no peer thread panics");
        }
    }

    /// Like `await_message`, but returns `None` instead of waiting if no received message matches.
    pub(super) fn find_received<T>(
        &self,
        found: impl Fn(&str, &Message) -> Option<T>,
    ) -> Option<T> {
        // The closure always returns `Some`, so `await_messages` returns at once. Its description,
        // "anything", is never shown.
        self.await_messages("anything", |received| {
            Some(received.iter().find_map(|(from, message)| found(from.as_str(), message)))
        })
    }

    /// Returns the TLS configuration with which the peer accepts connections.
    pub(super) fn listening(&self) -> Arc<ServerConfig> {
        tls::listening(&self.keys, &self.trust).expect("the key is sound")
    }

    /// Returns the TLS configuration with which the peer connects to the node `to`.
    pub(super) fn dialing(&self, to: &str) -> Arc<ClientConfig> {
        tls::dialing(&self.keys, &self.trust, &id(to)).expect("the key is sound")
    }

    /// Opens a separate session to the node `to`, which the script does not use. No hello is sent
    /// yet. `source` is the local IP address to connect from.
    pub(super) fn session(&self, to: &str, source: Option<&str>) -> Session {
        let session = session(&self.actor, &self.keys, &self.trust, &id(to), source);
        session.expect("the daemon listens")
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        self.is_dropped.store(true, SeqCst);
        // Connect to wake the accepting thread, so that it exits. If the peer is not listening,
        // there is no such thread, and the error is harmless.
        drop(TcpStream::connect(&self.address));
    }
}

fn spawn_named(name: &str, body: impl FnOnce() + Send + 'static) {
    Builder::new().name(name.to_owned()).spawn(body).expect("a thread can be started");
}

/// Opens a TLS session to the node `to`, authenticated with `keys`.
pub(super) fn session(
    actor: &Actor,
    keys: &Keys,
    trust: &Arc<PinnedKeys>,
    to: &NodeId,
    source: Option<&str>,
) -> io::Result<Session> {
    let config = tls::dialing(keys, trust, to).expect("the key is sound");
    Ok(Session::over(try_call(&actor.member(to).address, source)?, config))
}

/// The state of the thread that runs the script.
struct ScriptRunner {
    actor: Actor,
    keys_dir: PathBuf,
    trust: Arc<PinnedKeys>,
    /// The open outgoing session to each node.
    sessions: BTreeMap<NodeId, Session>,
}

impl ScriptRunner {
    /// Executes commands until the peer has been dropped and all of its incoming connections are
    /// closed.
    fn run(mut self, mut script: Script, receiver: &Receiver<Command>, inbox: &Inbox) {
        for command in receiver {
            match command {
                Command::SetScript(new_script) => script = new_script,
                Command::Send(to, message) => self.send(&to, &message),
                Command::Received(from, message) => {
                    for answer in script(&mut self.actor, &from, &message) {
                        self.send(&from, &answer);
                    }
                    inbox.messages.lock().expect("no peer thread panics").push((from, message));
                    inbox.arrived.notify_all();
                }
            }
        }
    }

    /// Sends `message` on the open session to `to`. Opens a new session if there is none or the
    /// daemon has closed it.
    ///
    /// If that fails too, the daemon is down or rejects the peer. The error is ignored, because the
    /// test observes the daemon directly.
    fn send(&mut self, to: &NodeId, message: &Message) {
        let bytes = message_frame(message);
        if let Some(connection) = self.sessions.get_mut(to) {
            if connection.send_bytes(&bytes).is_ok() {
                return;
            }
            self.sessions.remove(to);
        }

        if let Ok(connection) = self.connect(to, &bytes) {
            self.sessions.insert(to.clone(), connection);
        }
    }

    /// Opens a session to `to`, exchanges hellos, and sends the bytes `first`.
    fn connect(&self, to: &NodeId, first: &[u8]) -> io::Result<Session> {
        let keys = Keys::load(&self.keys_dir).expect("they were there before");
        let mut connection = session(&self.actor, &keys, &self.trust, to, None)?;
        connection.greet(&self.actor.hello())?;
        connection.send_bytes(first)?;
        Ok(connection)
    }
}

/// Accepts connections, and starts a reader thread for each. When the peer is dropped, shuts down
/// all these connections.
fn accept(
    listener: &TcpListener,
    config: &Arc<ServerConfig>,
    actor: &Actor,
    commands: &Sender<Command>,
    is_dropped: &AtomicBool,
) {
    let mut open_streams = Vec::new();
    while let Ok((stream, _)) = listener.accept() {
        if is_dropped.load(SeqCst) {
            break;
        }

        open_streams.push(stream.try_clone().expect("the test has descriptors"));
        let tls = ServerConnection::new(Arc::clone(config)).expect("the configuration is sound");
        let actor = actor.clone();
        let commands = commands.clone();
        // The daemon may close a session at any time. The resulting error only ends this thread.
        spawn_named("reads", move || {
            drop(forward_messages(StreamOwned::new(tls, stream), &actor, &commands))
        });
    }

    for stream in open_streams {
        // The shutdown fails only if the connection is already closed.
        drop(stream.shutdown(Shutdown::Both));
    }
}

/// Sends the hello to a daemon that has connected, and forwards the daemon's messages to the script
/// thread.
fn forward_messages(
    mut stream: StreamOwned<ServerConnection, TcpStream>,
    actor: &Actor,
    commands: &Sender<Command>,
) -> io::Result<()> {
    io::Write::write_all(&mut stream, &framed(Class::Hello, &actor.hello().encode()))?;

    let mut frames = Frames::default();
    let patch_base = Some(actor.document.clone());
    let mut decoder = MessageDecoder { patch_base, ..MessageDecoder::default() };
    // The daemon's name, which is known once its hello has arrived.
    let mut from = None;
    loop {
        let frame = frames.read(&mut stream).map_err(|e| io::Error::other(e.to_string()))?;
        // `None` means that the frame is not complete yet.
        let Some(frame) = frame else { continue };
        if frame.class == Class::Hello {
            let hello = quorate_wire::hello::Hello::decode(&frame.payload);
            from = Some(hello.expect("the daemon says a sound hello").node);
            continue;
        }

        // A session for monitoring requests has no hello. The peer does not serve those.
        let Some(from) = &from else { return stream.sock.shutdown(Shutdown::Both) };
        let Some(message) = decoder.decode(&frame) else { continue };
        let sent = commands.send(Command::Received(from.clone(), message));
        sent.map_err(|_| io::Error::other("the test is over"))?;
    }
}

/// Turns the frames of one session into messages. A daemon encodes most messages as a difference
/// from an earlier one.
#[derive(Default)]
struct MessageDecoder {
    delta_base: DeltaBase,
    /// The parts of a patch that have arrived so far.
    parts: Vec<u8>,
    /// The last cluster.yaml of the session. At first, it is the one in the node's state, which the
    /// node's real daemon may have announced.
    patch_base: Option<Document>,
}

impl MessageDecoder {
    /// Returns the message that `frame` completes, if any.
    fn decode(&mut self, frame: &Frame) -> Option<Message> {
        let encoded = match frame.class {
            Class::Message | Class::Document => frame.payload.clone(),
            Class::Delta => {
                return Some(self.delta_base.decode(&frame.payload).expect("the delta is sound"));
            }
            Class::Part => {
                self.parts.extend(&frame.payload);
                return None;
            }
            Class::LastPart => {
                self.parts.extend(&frame.payload);
                let patched = patch::apply(&mem::take(&mut self.parts), |_| self.patch_base.take());
                patched.expect("the patch is sound")
            }
            Class::Progress | Class::Holdings | Class::Findings => return None,
            Class::Hello | Class::Join | Class::Welcome | Class::Callback => {
                panic!("the daemon has sent {:?} among its messages", frame.class)
            }
        };

        let message = decode(&encoded, &parse_config).expect("the daemon speaks properly");
        self.delta_base.note(&message);
        if let Some(document) = document_of(&message) {
            self.patch_base = Some(document.clone());
        }
        Some(message)
    }
}

//! A single thread that serves the incoming and outgoing sessions of all observers.
//!
//! An observer is a member that does not vote. It receives heartbeats and sends little, so it does
//! not justify the dedicated threads that each voter has. The shared thread runs an epoll loop, and
//! never blocks on any one observer.
//!
//! Each session occupies a numbered *slot*. The slot holds a `Reader` for an incoming session, or a
//! `Writer` for an outgoing one. Other threads control the loop by sending it a `PoolCommand`:
//!
//! ```text
//!  links ── Connect ──┐                         ┌─ Writer: outbox ─▶ its socket
//!  listener ─ Read ───┼─▶ PoolCommand ─▶ slots ─┤
//!  calls ──── Called ─┘                         └─ Reader: its socket ─▶ deliver()
//! ```

mod writer;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::net::TcpStream;
use std::sync::{Arc, Mutex};

use quorate_protocol::types::NodeId;
use quorate_system::epoll::{Epoll, Wants};
use quorate_system::poll::{Deadline, Waker};
use quorate_system::thread::{lock, spawn};

use crate::link_condition::LinkCondition;
use crate::listener;
use crate::outbound::{OutboundSession, PeerLink};
use crate::reader::Reader;
use crate::session::Session;
use crate::state::{InboundSession, NetworkState};

pub(super) use writer::Next;
use writer::{EncodingCache, Writer};

/// The maximum number of concurrent connection attempts to observers. Each attempt needs a thread
/// and a TLS handshake, so a node that restarts must not connect to all observers at once.
pub(crate) const CALLS_MAX: usize = 32;
/// The epoll token of the loop's own waker. All other tokens belong to slots.
const OWN_WAKER: u64 = u64::MAX;

/// Returns the epoll token for the waker of the slot `number`. These tokens are even.
fn waker_token(number: u64) -> u64 {
    number * 2
}

/// Returns the epoll token for the socket of the slot `number`. These tokens are odd.
fn socket_token(number: u64) -> u64 {
    number * 2 + 1
}

/// Returns the number of the slot to which `token` belongs, and the kind of event that it reports.
fn decode_token(token: u64) -> (u64, Wake) {
    let wake = if token.is_multiple_of(2) { Wake::Waker } else { Wake::Socket };
    (token / 2, wake)
}

/// A command for the observer thread.
pub(crate) enum PoolCommand {
    /// Connect to an observer, and keep reconnecting until its outbox is closed.
    Connect(Arc<PeerLink>),
    /// The connection attempt of the slot with this number has finished, with this result.
    Called(u64, Result<OutboundSession, LinkCondition>),
    /// Read from the incoming session of an observer that has connected.
    Read(Arc<InboundSession>, Box<Session>),
    /// This observer has become a voter. Move its sessions to dedicated threads.
    Promote(NodeId),
    /// Wake the reader and the writer of this observer, so that they send a waiting callback
    /// request. That request asks the observer to open a connection to this node.
    Wake(NodeId),
}

/// The handle of the observer thread.
#[derive(Debug)]
pub(crate) struct ObserverPool {
    waker: Waker,
    commands: Mutex<Vec<PoolCommand>>,
}

impl std::fmt::Debug for PoolCommand {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("PoolCommand")
    }
}

impl ObserverPool {
    /// Starts the thread, without any observers.
    pub(crate) fn open(shared: &Arc<NetworkState>) -> io::Result<Arc<Self>> {
        let observer_pool = Arc::new(Self { waker: Waker::new()?, commands: Mutex::default() });
        let epoll = Epoll::new()?;
        epoll.add(&observer_pool.waker, OWN_WAKER, Wants::READING)?;

        let mut event_loop = ObserverLoop {
            shared: Arc::clone(shared),
            observer_pool: Arc::clone(&observer_pool),
            epoll,
            slots: BTreeMap::new(),
            timers: BTreeSet::new(),
            waiting_to_connect: VecDeque::new(),
            attempts_in_progress: 0,
            encoding_cache: EncodingCache::default(),
            next_slot_number: 0,
        };

        spawn("observers", move || event_loop.run())?;
        Ok(observer_pool)
    }

    /// Queues `command` for the observer thread, and wakes the thread.
    pub(crate) fn put(&self, command: PoolCommand) {
        lock(&self.commands).push(command);
        self.waker.wake();
    }

    fn take_commands(&self) -> Vec<PoolCommand> {
        std::mem::take(&mut *lock(&self.commands))
    }

    /// Wakes the thread, for instance because the network is closing.
    pub(crate) fn wake(&self) {
        self.waker.wake();
    }
}

/// The kind of event that has woken a session: its socket is ready, its waker was triggered, or its
/// deadline has passed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Wake {
    Socket,
    Waker,
    Time,
}

/// The state of one incoming or outgoing connection of an observer, and the epoll events that are
/// registered for it. An outgoing connection keeps its slot while it is disconnected.
struct ObserverSlot {
    endpoint: Endpoint,
    /// The socket that is registered with epoll, and the events that it is registered for.
    socket: Option<(Arc<TcpStream>, Wants)>,
    /// Whether the waker of the writer's outbox is registered with epoll.
    has_waker: bool,
    /// This slot's current deadline in `ObserverLoop::timers`, if it has one.
    due: Option<Deadline>,
}

/// The session in a slot: an incoming one that is read, or an outgoing one that is written.
enum Endpoint {
    Reader(Reader),
    Writer(Writer),
}

impl Endpoint {
    fn peer(&self) -> &NodeId {
        match self {
            Self::Reader(reader) => &reader.caller.peer,
            Self::Writer(writer) => &writer.link.peer,
        }
    }

    /// Returns the session's socket and the events that it waits for, or `None` while it is
    /// disconnected.
    fn socket(&self) -> Option<(Arc<TcpStream>, Wants)> {
        match self {
            Self::Reader(reader) => Some(reader.socket()),
            Self::Writer(writer) => writer.socket(),
        }
    }

    /// Returns when the session has to be woken even if no event occurs.
    fn due(&self) -> Option<Deadline> {
        match self {
            Self::Reader(reader) => Some(reader.due()),
            Self::Writer(writer) => writer.due(),
        }
    }
}

/// The state of the observer thread.
struct ObserverLoop {
    shared: Arc<NetworkState>,
    observer_pool: Arc<ObserverPool>,
    epoll: Epoll,
    /// All slots, by number. A method that works on a slot takes it out of this map, and
    /// `register_slot` puts it back.
    slots: BTreeMap<u64, ObserverSlot>,
    /// The pending timers as pairs of deadline and slot number, the earliest first.
    timers: BTreeSet<(Deadline, u64)>,
    /// The slots that will connect to their observer as soon as fewer than `CALLS_MAX` attempts are
    /// in progress.
    waiting_to_connect: VecDeque<u64>,
    attempts_in_progress: usize,
    encoding_cache: EncodingCache,
    next_slot_number: u64,
}

impl ObserverLoop {
    /// Runs the loop until the network closes. Each round handles the epoll events, the commands,
    /// and the expired timers, in that order.
    fn run(&mut self) {
        while !self.shared.is_closing() {
            let next_deadline = self.timers.first().map(|(deadline, _)| *deadline);
            let ready =
                self.epoll.wait(next_deadline).expect("an epoll of our own can be waited for");
            for token in ready {
                if token == OWN_WAKER {
                    self.observer_pool.waker.clear_wakeups();
                } else {
                    let (number, wake) = decode_token(token);
                    self.step(number, wake);
                }
            }

            for command in self.observer_pool.take_commands() {
                self.run_command(command);
            }

            let now = Deadline::now();
            // Each step replaces or removes the timer of its slot, so this loop ends.
            while let Some((_, number)) = self.timers.first().filter(|(due, _)| *due <= now) {
                self.step(*number, Wake::Time);
            }

            self.start_connection_attempts();
            self.encoding_cache.end_of_round();
        }
    }

    /// Lets the slot's reader or writer handle an event, and then registers the events that it
    /// waits for next.
    fn step(&mut self, number: u64, wake: Wake) {
        let Some(mut slot) = self.slots.remove(&number) else { return };
        let next = match &mut slot.endpoint {
            Endpoint::Reader(reader) => reader.step(&self.shared, wake),
            Endpoint::Writer(writer) => writer.step(&self.shared, &mut self.encoding_cache, wake),
        };

        match next {
            Next::Stay => {}
            Next::Call => self.waiting_to_connect.push_back(number),
            Next::End => return self.close_slot(number, slot),
        }
        self.register_slot(number, slot);
    }

    /// Registers the slot's socket, waker and deadline, and stores the slot in `slots`.
    fn register_slot(&mut self, number: u64, mut slot: ObserverSlot) {
        if let Err(error) = self.update_epoll(number, &mut slot) {
            // A slot that is not registered with epoll would never be woken, so end its session.
            let next = match &mut slot.endpoint {
                Endpoint::Reader(reader) => reader.fail(&self.shared, error),
                Endpoint::Writer(writer) => writer.fail(&self.shared, error),
            };
            match next {
                Next::Stay => {}
                Next::Call => self.waiting_to_connect.push_back(number),
                Next::End => return self.close_slot(number, slot),
            }
        }

        // Move the slot's timer if its deadline has changed.
        let due = slot.endpoint.due();
        if due != slot.due {
            if let Some(old_due) = slot.due {
                self.timers.remove(&(old_due, number));
            }
            if let Some(due) = due {
                self.timers.insert((due, number));
            }
            slot.due = due;
        }

        self.slots.insert(number, slot);
    }

    /// Updates the epoll registrations of the slot's socket and waker to match what the slot
    /// currently waits for.
    fn update_epoll(&self, number: u64, slot: &mut ObserverSlot) -> io::Result<()> {
        let registered = slot.socket.take();
        let wanted = slot.endpoint.socket();
        match (&registered, &wanted) {
            // The socket is the same, so only the events of interest can have changed.
            (Some((old, old_wants)), Some((new, wants))) if Arc::ptr_eq(old, new) => {
                if old_wants != wants {
                    self.epoll.change(&**new, socket_token(number), *wants)?;
                }
            }
            // The session has connected, disconnected, or replaced its socket.
            (old, new) => {
                if let Some((old, _)) = old {
                    self.epoll.forget(&**old);
                }
                if let Some((new, wants)) = new {
                    self.epoll.add(&**new, socket_token(number), *wants)?;
                }
            }
        }
        slot.socket = wanted;

        // A writer is also woken by its outbox, except during a connection attempt.
        if let Endpoint::Writer(writer) = &slot.endpoint {
            let wants_waker = writer.sees_its_waker();
            if wants_waker && !slot.has_waker {
                self.epoll.add(writer.link.outbox.waker(), waker_token(number), Wants::READING)?;
            } else if slot.has_waker && !wants_waker {
                self.epoll.forget(writer.link.outbox.waker());
            }
            slot.has_waker = wants_waker;
        }

        Ok(())
    }

    /// Discards a slot whose session has ended for good.
    fn close_slot(&mut self, number: u64, mut slot: ObserverSlot) {
        self.unregister_slot(number, &mut slot);
        if let Endpoint::Writer(_) = slot.endpoint {
            self.shared.sender_has_ended();
        }
    }

    /// Removes the slot's socket and waker from epoll, and cancels its timer.
    fn unregister_slot(&mut self, number: u64, slot: &mut ObserverSlot) {
        if let Some((socket, _)) = slot.socket.take() {
            self.epoll.forget(&*socket);
        }
        if let Endpoint::Writer(writer) = &slot.endpoint {
            self.epoll.forget(writer.link.outbox.waker());
        }
        slot.has_waker = false;

        if let Some(due) = slot.due.take() {
            self.timers.remove(&(due, number));
        }
    }

    fn run_command(&mut self, command: PoolCommand) {
        match command {
            PoolCommand::Connect(link) => {
                let number = self.add_slot(Endpoint::Writer(Writer::new(&self.shared, link)));
                self.waiting_to_connect.push_back(number);
            }
            PoolCommand::Called(number, outcome) => self.finish_attempt(number, outcome),
            PoolCommand::Read(caller, session) if self.shared.is_observer(&caller.peer) => {
                listener::on_session_started(&self.shared, &caller);
                let number =
                    self.add_slot(Endpoint::Reader(Reader::new(&self.shared, caller, session)));
                // Read at once. Data that arrived together with the hello is already buffered, and
                // epoll would not report it.
                self.step(number, Wake::Socket);
            }
            PoolCommand::Read(caller, session) => {
                // The peer has stopped being an observer since the command was sent.
                listener::serve_on_own_thread(&self.shared, *session, &caller);
            }
            PoolCommand::Promote(peer) => {
                for number in self.slots_of(&peer) {
                    self.move_to_thread(number);
                }
            }
            PoolCommand::Wake(peer) => {
                for number in self.slots_of(&peer) {
                    self.step(number, Wake::Waker);
                }
            }
        }
    }

    /// Returns the numbers of the slots that hold sessions with `peer`.
    fn slots_of(&self, peer: &NodeId) -> Vec<u64> {
        let of_peer = self.slots.iter().filter(|(_, slot)| slot.endpoint.peer() == peer);
        of_peer.map(|(number, _)| *number).collect()
    }

    /// Adds a slot for `endpoint`, and returns the slot's number.
    fn add_slot(&mut self, endpoint: Endpoint) -> u64 {
        let number = self.next_slot_number;
        self.next_slot_number += 1;
        let slot = ObserverSlot { endpoint, socket: None, has_waker: false, due: None };
        self.register_slot(number, slot);
        number
    }

    /// Starts connection attempts for the waiting slots, until `CALLS_MAX` attempts are in
    /// progress.
    fn start_connection_attempts(&mut self) {
        while self.attempts_in_progress < CALLS_MAX {
            let Some(number) = self.waiting_to_connect.pop_front() else { return };
            // The slot may have been closed while it was waiting.
            let Some(mut slot) = self.slots.remove(&number) else { continue };

            if let Endpoint::Writer(writer) = &mut slot.endpoint {
                let observer_pool = Arc::clone(&self.observer_pool);
                let on_outcome =
                    move |outcome| observer_pool.put(PoolCommand::Called(number, outcome));
                let has_started = writer.start_attempt(&self.shared, on_outcome);
                if has_started {
                    self.attempts_in_progress += 1;
                }
            }
            self.register_slot(number, slot);
        }
    }

    /// Passes the outcome of a connection attempt to the writer in slot `number`.
    fn finish_attempt(&mut self, number: u64, outcome: Result<OutboundSession, LinkCondition>) {
        self.attempts_in_progress -= 1;
        let Some(mut slot) = self.slots.remove(&number) else { return };

        let mut has_become_voter = false;
        if let Endpoint::Writer(writer) = &mut slot.endpoint {
            writer.finish_attempt(&self.shared, outcome);

            // Check whether the peer has become a voter during the attempt. "Not an observer" is
            // not enough, because that is also true of a peer that was removed from the cluster. A
            // removed peer is recognized by its closed outbox.
            let peer = &writer.link.peer;
            has_become_voter = !writer.link.outbox.is_closed() && !self.shared.is_observer(peer);
        }
        self.register_slot(number, slot);

        if has_become_voter {
            self.move_to_thread(number);
        } else {
            // Let the new connection's writer run at once, without waiting for an event. Messages
            // may already be queued, data may have arrived during the handshake, or the connection
            // may have ended.
            self.step(number, Wake::Socket);
        }
    }

    /// Moves a slot's session to a dedicated thread, because the observer has become a voter.
    fn move_to_thread(&mut self, number: u64) {
        let Some(mut slot) = self.slots.remove(&number) else { return };
        if let Endpoint::Writer(writer) = &mut slot.endpoint
            && writer.is_calling()
        {
            // A connection attempt is in progress, so keep the slot. `finish_attempt` moves the
            // session once the attempt has ended.
            self.slots.insert(number, slot);
            return;
        }

        self.unregister_slot(number, &mut slot);
        match slot.endpoint {
            Endpoint::Reader(reader) => reader.move_to_thread(&self.shared),
            Endpoint::Writer(writer) => {
                // If no thread can be started, the writer stays on the observer thread.
                if let Some(writer) = writer.move_to_thread(&self.shared) {
                    self.add_slot(Endpoint::Writer(writer));
                }
            }
        }
    }
}

//! The sessions with all observers, in both directions, on one thread. Observers receive heartbeats
//! and send little; threads of their own would be most of their cost. Voters' sessions have threads
//! of their own, and nothing here waits for a single observer.
//!
//! ```text
//!  links ──── Reach ──┐                         ┌─ Writer: outbox ─▶ its socket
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

use crate::network::link_condition::LinkCondition;
use crate::network::listener;
use crate::network::outbound::{OutboundSession, PeerLink};
use crate::network::reader::Reader;
use crate::network::session::Session;
use crate::network::state::{InboundSession, NetworkState};

pub(super) use writer::Next;
use writer::{Copied, Writer};

/// How many connections to observers are opened at once. A node that restarts reaches them in turn,
/// instead of giving each a thread and a handshake at the same moment.
pub(crate) const CALLS_MAX: usize = 32;
/// The number of the loop's own waker. A slot has two numbers, for its waker and its socket.
const OWN_WAKER: u64 = u64::MAX;

/// A command for the observer thread.
pub(crate) enum PoolCommand {
    /// Connect to an observer, for as long as its outbox is open.
    Reach(Arc<PeerLink>),
    /// The connection attempt of that slot ended: with a session, or the reason why there is none.
    Called(u64, Result<OutboundSession, LinkCondition>),
    /// Read from an observer that connected.
    Read(Arc<InboundSession>, Box<Session>),
    /// That node votes now: its sessions continue on threads of their own.
    Rise(NodeId),
    /// A request for a callback waits to be sent to that node.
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
        let mut room = ObserverLoop {
            shared: Arc::clone(shared),
            observer_pool: Arc::clone(&observer_pool),
            epoll,
            slots: BTreeMap::new(),
            alarms: BTreeSet::new(),
            to_call: VecDeque::new(),
            calls: 0,
            copied: Copied::default(),
            next: 0,
        };
        spawn("observers", move || room.run())?;
        Ok(observer_pool)
    }

    /// Sends the command `command` to the thread.
    pub(crate) fn put(&self, command: PoolCommand) {
        lock(&self.commands).push(command);
        self.waker.wake();
    }

    fn commands(&self) -> Vec<PoolCommand> {
        std::mem::take(&mut *lock(&self.commands))
    }

    /// Wakes the thread, for instance because the network is closing.
    pub(crate) fn wake(&self) {
        self.waker.wake();
    }
}

/// What woke a slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Wake {
    Socket,
    Waker,
    Time,
}

/// One session, or the attempt to open one, and what it waits for.
struct ObserverSlot {
    endpoint: Endpoint,
    socket: Option<(Arc<TcpStream>, Wants)>,
    has_waker: bool,
    due: Option<Deadline>,
}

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

    fn socket(&self) -> Option<(Arc<TcpStream>, Wants)> {
        match self {
            Self::Reader(reader) => Some(reader.socket()),
            Self::Writer(writer) => writer.socket(),
        }
    }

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
    slots: BTreeMap<u64, ObserverSlot>,
    alarms: BTreeSet<(Deadline, u64)>,
    /// Observers to connect to as soon as fewer attempts are in progress.
    to_call: VecDeque<u64>,
    calls: usize,
    copied: Copied,
    next: u64,
}

impl ObserverLoop {
    fn run(&mut self) {
        while !self.shared.is_closing() {
            let first = self.alarms.first().map(|(deadline, _)| *deadline);
            let ready = self.epoll.wait(first).expect("an epoll of our own can be waited for");
            for number in ready {
                if number == OWN_WAKER {
                    self.observer_pool.waker.clear_wakeups();
                } else {
                    let wake = if number % 2 == 0 { Wake::Waker } else { Wake::Socket };
                    self.step(number / 2, wake);
                }
            }
            let commands = self.observer_pool.commands();
            commands.into_iter().for_each(|command| self.run_command(command));
            let now = Deadline::now();
            while let Some((_, number)) = self.alarms.first().filter(|(due, _)| *due <= now) {
                self.step(*number, Wake::Time);
            }
            self.call_more();
            self.copied.end_of_round();
        }
    }

    /// Runs a slot, then registers what it waits for next.
    fn step(&mut self, number: u64, wake: Wake) {
        let Some(mut slot) = self.slots.remove(&number) else { return };
        let next = match &mut slot.endpoint {
            Endpoint::Reader(reader) => reader.step(&self.shared, wake),
            Endpoint::Writer(writer) => writer.step(&self.shared, &mut self.copied, wake),
        };
        match next {
            Next::Stay => {}
            Next::Call => self.to_call.push_back(number),
            Next::End => return self.close_slot(number, slot),
        }
        self.settle(number, slot);
    }

    /// Registers what the slot waits for.
    fn settle(&mut self, number: u64, mut slot: ObserverSlot) {
        if let Err(error) = self.watch(number, &mut slot) {
            // An unregistered slot would never run again, so the failure ends it.
            let next = match &mut slot.endpoint {
                Endpoint::Reader(reader) => reader.fail(&self.shared, error),
                Endpoint::Writer(writer) => writer.fail(&self.shared, error),
            };
            match next {
                Next::Stay => {}
                Next::Call => self.to_call.push_back(number),
                Next::End => return self.close_slot(number, slot),
            }
        }
        let due = slot.endpoint.due();
        if due != slot.due {
            slot.due.map(|was| self.alarms.remove(&(was, number)));
            due.map(|due| self.alarms.insert((due, number)));
            slot.due = due;
        }
        self.slots.insert(number, slot);
    }

    fn watch(&self, number: u64, slot: &mut ObserverSlot) -> io::Result<()> {
        let was = slot.socket.take();
        let is = slot.endpoint.socket();
        match (&was, &is) {
            (Some((old, had)), Some((new, wants))) if Arc::ptr_eq(old, new) => {
                if had != wants {
                    self.epoll.change(&**new, number * 2 + 1, *wants)?;
                }
            }
            (old, new) => {
                if let Some((old, _)) = old {
                    self.epoll.forget(&**old);
                }
                if let Some((new, wants)) = new {
                    self.epoll.add(&**new, number * 2 + 1, *wants)?;
                }
            }
        }
        slot.socket = is;
        if let Endpoint::Writer(writer) = &slot.endpoint {
            let wants_bell = writer.sees_its_waker();
            if wants_bell && !slot.has_waker {
                self.epoll.add(writer.link.outbox.waker(), number * 2, Wants::READING)?;
            } else if slot.has_waker && !wants_bell {
                self.epoll.forget(writer.link.outbox.waker());
            }
            slot.has_waker = wants_bell;
        }
        Ok(())
    }

    fn close_slot(&mut self, number: u64, mut slot: ObserverSlot) {
        self.give_up(number, &mut slot);
        if let Endpoint::Writer(_) = slot.endpoint {
            self.shared.sender_has_ended();
        }
    }

    /// Unregisters everything that the slot waited for.
    fn give_up(&mut self, number: u64, slot: &mut ObserverSlot) {
        if let Some((socket, _)) = slot.socket.take() {
            self.epoll.forget(&*socket);
        }
        if let Endpoint::Writer(writer) = &slot.endpoint {
            self.epoll.forget(writer.link.outbox.waker());
        }
        slot.has_waker = false;
        slot.due.take().map(|due| self.alarms.remove(&(due, number)));
    }

    fn run_command(&mut self, command: PoolCommand) {
        match command {
            PoolCommand::Reach(link) => {
                let number = self.slot(Endpoint::Writer(Writer::new(&self.shared, link)));
                self.to_call.push_back(number);
            }
            PoolCommand::Called(number, outcome) => self.called(number, outcome),
            PoolCommand::Read(caller, session) if self.shared.is_observer(&caller.peer) => {
                listener::arrived(&self.shared, &caller);
                let number =
                    self.slot(Endpoint::Reader(Reader::new(&self.shared, caller, session)));
                // Data that arrived together with the hello is already buffered.
                self.step(number, Wake::Socket);
            }
            PoolCommand::Read(caller, session) => {
                listener::serve_on_own_thread(&self.shared, *session, &caller);
            }
            PoolCommand::Rise(peer) => {
                self.slots_of(&peer).into_iter().for_each(|number| self.move_to_thread(number));
            }
            PoolCommand::Wake(peer) => {
                self.slots_of(&peer).into_iter().for_each(|number| self.step(number, Wake::Waker));
            }
        }
    }

    fn slots_of(&self, peer: &NodeId) -> Vec<u64> {
        let of_peer = self.slots.iter().filter(|(_, slot)| slot.endpoint.peer() == peer);
        of_peer.map(|(number, _)| *number).collect()
    }

    fn slot(&mut self, endpoint: Endpoint) -> u64 {
        let number = self.next;
        self.next += 1;
        let slot = ObserverSlot { endpoint, socket: None, has_waker: false, due: None };
        self.settle(number, slot);
        number
    }

    /// Starts as many connection attempts as are permitted.
    fn call_more(&mut self) {
        while self.calls < CALLS_MAX {
            let Some(number) = self.to_call.pop_front() else { return };
            let Some(mut slot) = self.slots.remove(&number) else { continue };
            if let Endpoint::Writer(writer) = &mut slot.endpoint {
                let observer_pool = Arc::clone(&self.observer_pool);
                let on_outcome =
                    move |outcome| observer_pool.put(PoolCommand::Called(number, outcome));
                self.calls += usize::from(writer.call(&self.shared, on_outcome));
            }
            self.settle(number, slot);
        }
    }

    fn called(&mut self, number: u64, outcome: Result<OutboundSession, LinkCondition>) {
        self.calls -= 1;
        let Some(mut slot) = self.slots.remove(&number) else { return };
        let mut rises = false;
        if let Endpoint::Writer(writer) = &mut slot.endpoint {
            writer.called(&self.shared, outcome);
            let peer = &writer.link.peer;
            rises = !writer.link.outbox.is_closed() && !self.shared.is_observer(peer);
        }
        self.settle(number, slot);
        if rises {
            self.move_to_thread(number);
        } else {
            // There may be messages to send, data that arrived with the hello, or the end of the
            // session.
            self.step(number, Wake::Socket);
        }
    }

    /// Moves the session of a node that votes to a thread of its own.
    fn move_to_thread(&mut self, number: u64) {
        let Some(mut slot) = self.slots.remove(&number) else { return };
        if let Endpoint::Writer(writer) = &mut slot.endpoint
            && writer.is_calling()
        {
            // It moves when the connection attempt has ended.
            self.slots.insert(number, slot);
            return;
        }
        self.give_up(number, &mut slot);
        match slot.endpoint {
            Endpoint::Reader(reader) => reader.move_to_thread(&self.shared),
            Endpoint::Writer(writer) => {
                if let Some(writer) = writer.move_to_thread(&self.shared) {
                    self.slot(Endpoint::Writer(writer));
                }
            }
        }
    }
}

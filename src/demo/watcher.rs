//! Threads that watch the demo's nodes. They send all events of all nodes to one channel. They also
//! send a node's status after each of its events, and at regular intervals.

use core::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded};
use quorate_client::client::{self, Client, ClientError};
use quorate_settings::paths::ResolvedPath;
use quorate_system::clock::{Stopwatch, pause};
use quorate_system::failure::Failure;
use quorate_system::thread;
use quorate_wire::control::{EventReport, Request, Response, StatusReport};

/// How long a node of the demo may take to answer before it counts as down.
const ANSWER_LIMIT: Duration = Duration::from_millis(300);

/// Time between attempts to connect to a node that is down.
const RETRY_EVERY: Duration = Duration::from_millis(10);

/// The capacity of the channel of observations.
const QUEUE_MAX: usize = 4096;

/// The content of an observation.
#[derive(Debug)]
pub(super) enum Seen {
    /// The status of the node.
    Status(Box<StatusReport>),
    /// An event of the node.
    Event(Box<EventReport>),
    /// The node did not answer a status request.
    Nothing,
}

/// An observation of a node.
#[derive(Debug)]
pub(super) struct Observation {
    pub(super) node: usize,
    /// When the observation was made, as the time since the demo started.
    pub(super) at: Duration,
    pub(super) seen: Seen,
}

/// Starts the threads that watch the nodes at `sockets`, and returns the channel of their
/// observations. The status of each node is polled at the interval `every`.
pub(super) fn watch(
    sockets: impl Iterator<Item = ResolvedPath>,
    clock: Stopwatch,
    every: Duration,
) -> Result<Receiver<Observation>, Failure> {
    let (sender, receiver) = bounded(QUEUE_MAX);
    for (node, socket) in sockets.enumerate() {
        let watcher = NodeWatcher { node, socket, clock, sender: sender.clone() };
        let events = watcher.clone();
        // Each thread ends when it finds that the receiver has been dropped.
        thread::spawn("status", move || {
            while watcher.poll_status() {
                pause(every)
            }
        })?;

        thread::spawn("events", move || {
            while events.follow() {
                pause(RETRY_EVERY)
            }
        })?;
    }

    Ok(receiver)
}

/// Observes one node. The thread that polls the node's status and the thread that follows its
/// events each have a clone.
#[derive(Clone)]
struct NodeWatcher {
    node: usize,
    socket: ResolvedPath,
    clock: Stopwatch,
    sender: Sender<Observation>,
}

impl NodeWatcher {
    /// Requests the node's status once, and sends the result to the channel. Returns false if the
    /// receiver has been dropped.
    fn poll_status(&self) -> bool {
        match client::status(&self.socket, ANSWER_LIMIT) {
            Ok(report) => self.send(Seen::Status(Box::new(report))),
            Err(_) => self.send(Seen::Nothing),
        }
    }

    /// Forwards the node's events until the connection to the node ends. Returns false if the
    /// receiver of the observations has been dropped.
    fn follow(&self) -> bool {
        match self.read_events() {
            Ok(has_receiver) => has_receiver,
            Err(error) => {
                log::trace!("node {} is not followed: {error}", self.node);
                true
            }
        }
    }

    /// Subscribes to the node's events, and sends each event to the channel, followed by the node's
    /// current status. Returns false if the channel's receiver has been dropped.
    fn read_events(&self) -> Result<bool, ClientError> {
        let mut client = Client::connect(&self.socket, ANSWER_LIMIT)?;
        client.send(&Request::Events { follow: true })?;
        client.set_read_timeout(None)?;

        while let Response::Event(event) = client.receive()? {
            if !self.send(Seen::Event(event)) || !self.poll_status() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Sends an observation to the channel. Returns false if the receiver has been dropped.
    fn send(&self, seen: Seen) -> bool {
        let observation = Observation { node: self.node, at: self.clock.elapsed(), seen };
        self.sender.send(observation).is_ok()
    }
}

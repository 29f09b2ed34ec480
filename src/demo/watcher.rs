//! Watchers of the demo's nodes: they put all events on one channel, and the status after each
//! event and at regular intervals.

use core::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded};
use quorate_cli::client::{self, Client, ClientError};
use quorate_config::settings::paths::ResolvedPath;
use quorate_config::wire::control::{EventReport, Request, Response, StatusReport};
use quorate_system::clock::{Stopwatch, pause};
use quorate_system::failure::Failure;
use quorate_system::thread;

/// How long a node of the demo may take to answer before it counts as down.
const ANSWER_LIMIT: Duration = Duration::from_millis(300);

/// Time between attempts to connect to a node that is down.
const RETRY_EVERY: Duration = Duration::from_millis(10);

/// Most observations in the queue.
const QUEUE_MAX: usize = 4096;

/// What was observed.
#[derive(Debug)]
pub(super) enum Seen {
    /// The status of the node.
    Status(Box<StatusReport>),
    /// An event of the node.
    Event(Box<EventReport>),
    /// It does not answer.
    Nothing,
}

/// An observation of a node.
#[derive(Debug)]
pub(super) struct Observation {
    pub(super) node: usize,
    /// The time on the demo's stopwatch.
    pub(super) at: Duration,
    /// What was observed.
    pub(super) seen: Seen,
}

/// Starts to watch all nodes. The status of each is requested at this interval.
pub(super) fn watch(
    sockets: impl Iterator<Item = ResolvedPath>,
    clock: Stopwatch,
    every: Duration,
) -> Result<Receiver<Observation>, Failure> {
    let (sender, receiver) = bounded(QUEUE_MAX);
    for (node, socket) in sockets.enumerate() {
        let watcher = NodeWatcher { node, socket, clock, sender: sender.clone() };
        let events = watcher.clone();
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

#[derive(Clone)]
struct NodeWatcher {
    node: usize,
    socket: ResolvedPath,
    clock: Stopwatch,
    sender: Sender<Observation>,
}

impl NodeWatcher {
    /// Requests the status once. False if nothing receives the observations any more.
    fn poll_status(&self) -> bool {
        match client::status(&self.socket, ANSWER_LIMIT) {
            Ok(report) => self.send(Seen::Status(Box::new(report))),
            Err(_) => self.send(Seen::Nothing),
        }
    }

    /// Follows the events until the node goes away. False if nothing receives the observations any
    /// more.
    fn follow(&self) -> bool {
        match self.read_events() {
            Ok(is_wanted) => is_wanted,
            Err(error) => {
                log::trace!("node {} is not followed: {error}", self.node);
                true
            }
        }
    }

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

    fn send(&self, seen: Seen) -> bool {
        let observation = Observation { node: self.node, at: self.clock.elapsed(), seen };
        self.sender.send(observation).is_ok()
    }
}

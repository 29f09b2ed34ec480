//! Notifies other components of changes in the driver's state.
//!
//! Each `announce_*` method compares a value with the one that it last announced, and sends a
//! notice only if they differ.

use quorate_protocol::durable::Document;
use quorate_protocol::types::Term;

use super::{Core, Driver};

/// A change that the driver announces to its subscribers.
#[derive(Clone, Copy, Debug)]
pub enum Notice<'a> {
    /// A new version of cluster.yaml or of its attached records was committed. Subscribers get this
    /// notice before any client learns of the commit.
    Committed(&'a Document),
    /// The text of the committed cluster.yaml has changed. This notice is not sent if only the
    /// file's term and version, or the records attached to it, have changed.
    Revised(&'a Document),
    /// This node has become master in the given term. It begins to act at once, unless it has to
    /// wait for the watchdog or for fencing.
    Started(Term),
    /// A condition that kept this node from acting (an `ActivationGate`) has been met.
    GateOpened,
    /// This node has started to act as master, has had its lease extended, has begun to stop, or
    /// has finished stopping all its programs.
    Activity,
    /// [`Driver::job_wait`] or [`Driver::program_wait`] has changed.
    StopWaits,
    /// [`Driver::shared_failures`] has changed.
    SharedFailures,
    /// The election state machine has reported events.
    Events,
    /// The cluster keeps a replicated list of the nodes that may hold a master's resources. This
    /// node's entry in it has changed, or needs to be updated.
    HolderRecord,
    /// This node's findings (the problems that `quorate status` shows) may have changed, for
    /// example because the daemon has reported an event.
    Findings,
    /// A member or an operator may have announced a new network address for a node.
    Addresses,
}

pub(super) type Subscriber = Box<dyn Fn(Notice<'_>) + Send>;

impl Driver {
    /// Registers `subscriber` for all future notices, and calls it immediately with the committed
    /// cluster.yaml.
    ///
    /// The subscriber runs while the driver's lock is held, so it must neither block nor call the
    /// driver.
    pub fn subscribe(&self, subscriber: impl Fn(Notice<'_>) + Send + 'static) {
        let mut core = self.lock();
        subscriber(Notice::Committed(core.node.committed()));
        core.subscribers.push(Box::new(subscriber));
    }

    /// Notifies the subscribers of a change that happened outside the state machine.
    pub(crate) fn notify(&self, notice: Notice<'_>) {
        self.lock().notify(notice);
    }
}

impl Core {
    pub(super) fn notify(&self, notice: Notice<'_>) {
        self.subscribers.iter().for_each(|subscriber| subscriber(notice));
    }

    /// Sends `Notice::Committed` if the committed position has changed since the last call.
    pub(super) fn announce_commit(&mut self) {
        let position = self.node.committed().position;
        if self.announced_commit != position {
            self.announced_commit = position;
            self.notify(Notice::Committed(self.node.committed()));
        }
    }

    /// Sends `Notice::StopWaits` if a planned stop would wait for another time than before, either
    /// for the running jobs or for the programs of `quorate run`.
    pub(super) fn announce_stop_waits(&mut self) {
        let waits = [self.tenants.job_wait(), self.tenants.program_wait()];
        if self.announced_stop_waits != waits {
            self.announced_stop_waits = waits;
            self.notify(Notice::StopWaits);
        }
    }

    pub(super) fn announce_shared_failures(&mut self) {
        if self.announced_shared_failures != *self.node.shared_failures() {
            self.announced_shared_failures.clone_from(self.node.shared_failures());
            self.notify(Notice::SharedFailures);
        }
    }
}

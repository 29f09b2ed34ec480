//! The mailboxes through which the holders of this node's mastership get the updates of
//! [`LeaseHolders`]. Each holds only the latest message, so nothing here waits for a program.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorate_protocol::types::Term;
use quorate_system::poll::Waker;
use quorate_system::thread::lock;

pub(crate) use quorate_protocol::lease_holders::{
    ActivationGate, HOLDERS_MAX, HolderId, KillDeadline, LeaseHolders, LeaseSpan, LeaseUpdate,
    MastershipPhase, StopTime,
};

/// The mailbox of each holder.
#[derive(Debug, Default)]
pub(crate) struct Mailboxes(BTreeMap<HolderId, Arc<Mailbox>>);

impl Mailboxes {
    /// Sets the mailbox of a holder that has just joined.
    pub(crate) fn insert(&mut self, id: HolderId, mailbox: &Arc<Mailbox>) {
        self.0.insert(id, Arc::clone(mailbox));
    }

    /// Delivers the new updates of `holders`, and drops the mailboxes of those that have left.
    pub(crate) fn deliver(&mut self, holders: &mut LeaseHolders) {
        self.0.retain(|id, _| holders.contains(*id));
        for (id, lease_update) in holders.take_updates() {
            self.0.get(&id).inspect(|mailbox| mailbox.put(lease_update));
        }
    }
}

/// The latest message to one holder, and the waker that announces it.
#[derive(Debug)]
pub struct Mailbox {
    newest: Mutex<Option<LeaseUpdate>>,
    waker: Waker,
}

impl Mailbox {
    /// An empty mailbox.
    pub fn new() -> io::Result<Self> {
        Ok(Self { newest: Mutex::new(None), waker: Waker::new()? })
    }

    /// Wakes the reader when there is a message.
    pub fn waker(&self) -> &Waker {
        &self.waker
    }

    /// The latest message, once.
    pub fn take(&self) -> Option<LeaseUpdate> {
        self.lock().take()
    }

    /// As [`Self::take`], but a grant stays unread unless `admits` accepts its term.
    pub(crate) fn take_admitted(
        &self,
        mut admits: impl FnMut(Term) -> bool,
    ) -> Option<LeaseUpdate> {
        self.lock().take_if(|it| !matches!(it, LeaseUpdate::Granted(span) if !admits(span.term)))
    }

    /// Replaces a message that was not read yet. An unread grant that is extended remains a grant.
    fn put(&self, lease_update: LeaseUpdate) {
        let mut newest = self.lock();
        *newest = Some(match (*newest, lease_update) {
            (Some(LeaseUpdate::Granted(old)), LeaseUpdate::Extended(span))
                if old.term == span.term =>
            {
                LeaseUpdate::Granted(span)
            }
            (_, lease_update) => lease_update,
        });
        drop(newest);
        self.waker.wake();
    }

    fn lock(&self) -> MutexGuard<'_, Option<LeaseUpdate>> {
        lock(&self.newest)
    }
}

/// The core at one moment, as the hardware watchdog sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct CoreState {
    pub task: MastershipPhase,
    /// How long ending and killing take.
    pub stop: Duration,
    /// The longest time from a ping until the device fires that fits into a lease.
    pub reach: Duration,
    /// The latest time at which the core should run, by boot time.
    pub due_boot_ns: Option<u64>,
}

//! The mailboxes that deliver the updates of [`Tenants`] to each tenant.
//!
//! Each mailbox holds only the latest message, so the sender never has to wait for a slow program.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorate_protocol::types::Term;
use quorate_system::poll::Waker;
use quorate_system::thread::lock;

pub(crate) use quorate_protocol::tenants::{
    ActivationGate, KillDeadline, LeaseSpan, LeaseUpdate, MastershipPhase, StopTime, TENANTS_MAX,
    TenantId, Tenants,
};

/// The mailboxes of all tenants.
#[derive(Debug, Default)]
pub(crate) struct Mailboxes(BTreeMap<TenantId, Arc<Mailbox>>);

impl Mailboxes {
    /// Adds the mailbox of a tenant that has just registered.
    pub(crate) fn insert(&mut self, id: TenantId, mailbox: &Arc<Mailbox>) {
        self.0.insert(id, Arc::clone(mailbox));
    }

    /// Passes each pending lease update to the mailbox of its tenant. Drops the mailboxes of
    /// tenants that are not in `tenants` any more.
    pub(crate) fn deliver(&mut self, tenants: &mut Tenants) {
        self.0.retain(|id, _| tenants.contains(*id));
        for (id, lease_update) in tenants.take_updates() {
            if let Some(mailbox) = self.0.get(&id) {
                mailbox.put(lease_update);
            }
        }
    }
}

/// The latest lease update for one tenant, and a waker that signals its arrival.
#[derive(Debug)]
pub struct Mailbox {
    newest: Mutex<Option<LeaseUpdate>>,
    waker: Waker,
}

impl Mailbox {
    /// Creates an empty mailbox.
    pub fn new() -> io::Result<Self> {
        Ok(Self { newest: Mutex::new(None), waker: Waker::new()? })
    }

    /// Returns the waker that signals a new message.
    pub fn waker(&self) -> &Waker {
        &self.waker
    }

    /// Removes and returns the latest message, if there is one.
    pub fn take(&self) -> Option<LeaseUpdate> {
        self.lock().take()
    }

    /// Like [`Self::take`], but lets the caller put off the start of a term. If the message is
    /// `Granted` and `admits` returns false for its term, the message stays in the mailbox.
    pub(crate) fn take_admitted(
        &self,
        mut admits: impl FnMut(Term) -> bool,
    ) -> Option<LeaseUpdate> {
        self.lock().take_if(|update| {
            if let LeaseUpdate::Granted(span) = update { admits(span.term) } else { true }
        })
    }

    /// Stores `lease_update` in the mailbox, replacing any unread message.
    ///
    /// A program starts only when it reads `Granted`, so a lease renewal must not overwrite that
    /// message. If `Extended` arrives while `Granted` for the same term is unread, the mailbox
    /// keeps `Granted` and takes the new deadlines.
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

/// The part of the driver's state that the hardware watchdog needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct CoreState {
    /// The current phase of this node's mastership.
    pub task: MastershipPhase,
    /// How long it may take to stop the programs and then kill them.
    pub stop: Duration,
    /// The longest timeout that the hardware watchdog may have. With a longer one, the lease of a
    /// hung master could expire before the watchdog resets its machine.
    pub reach: Duration,
    /// The time by which the election loop should run next, in nanoseconds on the boot-time clock.
    pub due_boot_ns: Option<u64>,
}

//! Tracks whether this node has a `quorate run` that is no job, be it waiting or running (R334).

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use quorate_system::poll::Deadline;
use quorate_system::thread::lock;

use crate::core::tenants::TenantId;

/// How long a `quorate run` has to be present or absent before the other nodes learn of that. It
/// allows for a restart of its unit.
const SETTLED_AFTER: Duration = Duration::from_secs(30);
/// The time in which a job or the service runner shows what it is.
const IDENTIFIED_WITHIN: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct RunPresence(Mutex<Clients>);

#[derive(Debug)]
struct Clients {
    /// When each client has connected.
    connected: BTreeMap<TenantId, Deadline>,
    /// When the last client has left, or else when the daemon has started.
    last_left: Deadline,
}

impl Default for RunPresence {
    fn default() -> Self {
        Self(Mutex::new(Clients { connected: BTreeMap::new(), last_left: Deadline::now() }))
    }
}

impl RunPresence {
    pub(crate) fn connect(&self, id: TenantId) {
        lock(&self.0).connected.insert(id, Deadline::now());
    }

    /// Forgets a client that has turned out to be a job or the service runner.
    pub(crate) fn ignore(&self, id: TenantId) {
        lock(&self.0).connected.remove(&id);
    }

    pub(crate) fn disconnect(&self, id: TenantId) {
        let mut clients = lock(&self.0);
        if clients.connected.remove(&id).is_some() {
            clients.last_left = Deadline::now();
        }
    }

    /// Returns whether this node has a `quorate run`, or `None` if that has lately changed.
    pub(crate) fn settled(&self) -> Option<bool> {
        let clients = lock(&self.0);
        let now = Deadline::now();
        let longest = clients.connected.values().map(|at| now.since(*at)).max().unwrap_or_default();

        if longest >= SETTLED_AFTER {
            return Some(true);
        }
        let is_absent =
            longest < IDENTIFIED_WITHIN && now.since(clients.last_left) >= SETTLED_AFTER;
        is_absent.then_some(false)
    }
}

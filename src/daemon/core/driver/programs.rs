//! The driver's interface for programs that run under mastership.
//! [`crate::daemon::core::lease_holders`] decides what they may do.

use std::sync::Arc;
use std::time::Duration;

use super::Driver;
use crate::daemon::core::lease_holders::{HolderId, KillDeadline, Mailbox, StopTime};
use crate::protocol::effects::Input;
use crate::protocol::types::Term;
use crate::settings::duration;
use crate::system::clock;

pub(super) type ActingListener = Box<dyn Fn(Term) + Send>;

impl Driver {
    /// Calls `tell` whenever this node begins to act. It runs under the lock, and must not block.
    pub fn on_acting(&self, tell: impl Fn(Term) + Send + 'static) {
        self.lock().acting_listener = Some(Box::new(tell));
    }

    /// Registers a program that wants to act while this node does; none if there is no room.
    pub fn join(&self, mailbox: &Arc<Mailbox>) -> Option<HolderId> {
        let kill_time = self.kill_time();
        self.lock().holders.join(mailbox, clock::now(), kill_time)
    }

    /// Registers a program that gets nothing from mastership; none if there is no room.
    pub fn join_backup(&self, mailbox: &Arc<Mailbox>) -> Option<HolderId> {
        let kill_time = self.kill_time();
        self.lock().holders.join_idle(mailbox, clock::now(), kill_time)
    }

    /// How long killing may take.
    pub fn kill_time(&self) -> Duration {
        self.lock().node.committed().config.timing.kill()
    }

    /// Sets how long a holder may take to stop in a planned end (R83).
    pub fn set_stop_time(&self, id: HolderId, stop_time: Option<StopTime>) {
        self.lock().holders.set_stop_time(id, stop_time);
    }

    /// What a planned end of this node's mastership is waiting for, for people.
    pub fn waits_for(&self) -> Option<String> {
        let (what, limit) = match self.lock().holders.waits_for()? {
            StopTime::Program(grace) => ("a program of `quorate run`", grace),
            StopTime::Hooks(limit) => ("hook backup", limit),
        };
        Some(format!("{what} (at most {})", duration::show(limit)))
    }

    /// A program reports that nothing of it that acted in `term` is alive.
    pub fn gone(&self, id: HolderId, term: Term) {
        let mut core = self.lock();
        core.holders.gone(id, term);
        self.take(core, Input::Tick);
    }

    /// When an acting program is surely dead, if everything works.
    pub fn due(&self, id: HolderId) -> Option<KillDeadline> {
        let core = self.lock();
        core.holders.due(id, core.node.committed().config.timing.kill())
    }

    /// A program has disconnected, and its processes are watched until they are gone.
    pub fn disconnected(&self, id: HolderId) {
        self.lock().holders.disconnected(id);
    }

    /// A program has disconnected.
    pub fn left_holder(&self, id: HolderId) {
        let mut core = self.lock();
        core.holders.leave(id);
        self.take(core, Input::Tick);
    }
}

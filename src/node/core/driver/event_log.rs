//! Records the events of the state machine and of the daemon, and gives access to the recent ones.
//! The events are recorded under the driver's lock, so all readers see them in the same order.

use std::sync::Arc;
use std::time::Duration;

use quorate_network::Network;
use quorate_protocol::effects::Event;
use quorate_protocol::types::NodeId;
use quorate_storage::daemon_event::DaemonEvent;
use quorate_system::clock::{self, Reading};
use quorate_wire::control::EventReport;

use super::{Core, Driver, Notice};
use crate::events::history::History;
use crate::events::{EventStream, Stamp};

impl Driver {
    /// Reports an event that did not come from the election protocol. Like a protocol event, it
    /// goes to the log, the ring buffer and all event streams. Takes the lock briefly.
    pub fn report_event(&self, daemon_event: DaemonEvent) {
        self.counters.count(daemon_event.code);

        let core = &mut *self.lock();
        let term = core.node.durable().term;
        let stamp = core.stamp();
        core.event_ring.push_daemon_event(daemon_event, &core.name, term, stamp);
        core.notify(Notice::Findings);
    }

    /// Reports the `daemon-started` event, with the time at which the previous daemon last wrote
    /// its state. See [`EventReport::previous_write`].
    pub(crate) fn report_start(&self, daemon_event: DaemonEvent, previous_write: Option<String>) {
        let core = &mut *self.lock();
        let term = core.node.durable().term;
        let stamp = core.stamp();
        core.event_ring.push_start(daemon_event, previous_write, &core.name, term, stamp);
    }

    /// Logs a warning if this node has been without a quorum for too long. Call this regularly.
    pub(crate) fn log_lasting_lack_of_quorum(&self) {
        let core = &mut *self.lock();
        let status = core.node.status(clock::now());
        if status.quorum_have < status.quorum_need {
            core.log_levels.note_missing_quorum(status.quorum_have, status.quorum_need);
        }
    }

    /// Returns the recent events from the ring buffer, oldest first.
    pub fn events(&self) -> Vec<Arc<EventReport>> {
        self.lock().event_ring.kept()
    }

    /// Returns the recent events from the ring buffer, and a stream of all later events.
    pub(crate) fn follow_events(&self) -> (Vec<Arc<EventReport>>, EventStream) {
        let mut core = self.lock();
        let name = core.name.clone();
        core.event_ring.follow(&name)
    }

    /// Returns the current time as an event timestamp.
    pub(crate) fn stamp(&self) -> Stamp {
        self.lock().stamp()
    }

    /// Starts writing events to `history`, the event log on disk.
    pub(crate) fn start_history(&self, history: History) {
        self.lock().event_ring.set_history(history);
    }

    /// Waits up to `timeout` for the queued events to be written to the history file.
    pub(crate) fn flush_history(&self, timeout: Duration) {
        let history = self.lock().event_ring.history().cloned();
        if let Some(history) = history {
            history.line_writer().flush(timeout);
        }
    }

    /// Waits up to `timeout` for the queued lines of the acting log to be written.
    pub(crate) fn flush_acting_log(&self, timeout: Duration) {
        if let Some(log) = self.acting_log.get() {
            log.flush(timeout);
        }
    }
}

impl Core {
    pub(super) fn record_events(&mut self, events: &[Event], network: Option<&Network>) {
        let has_left = |peer: &NodeId| network.is_some_and(|network| network.has_left(peer));
        let term = self.node.durable().term;
        for event in events {
            let stamp = self.stamp();
            let level = self.log_levels.of(event, has_left);
            self.event_ring.push_event(event, level, &self.name, term, stamp);
        }
    }

    fn stamp(&self) -> Stamp {
        let Reading { moment, wall_ns } = clock::read();
        let uptime_ns = moment.boot_ns.saturating_sub(self.started_boot_ns);
        Stamp { time: clock::wall_text_of(wall_ns), uptime_ms: uptime_ns / 1_000_000 }
    }
}

//! The demo's view of its nodes: the latest status of each node, and the latest events.

use core::time::Duration;
use std::collections::VecDeque;

use quorate_cli::commands::status::is_acting;
use quorate_protocol::sorting::SortOn;
use quorate_wire::control::{EventReport, StatusReport};
use quorate_wire::services::{ServiceReport, ServiceState};
use quorate_wire::words::EventLevel;

use crate::watcher::{Observation, Seen};

/// The maximum number of lines in the on-screen log.
const LINES_MAX: usize = 100;

/// The largest cluster for which the on-screen log shows events about unreachable peers. In a
/// larger cluster they would fill the screen.
const FEW_NODES: usize = 4;

/// The demo's view of one node.
#[derive(Debug, Default)]
pub(super) struct DemoNode {
    /// The node's latest status, or `None` if it does not answer.
    pub(super) status: Option<StatusReport>,
    /// When the status was last polled.
    pub(super) seen_at: Duration,
    /// When the node's current process started. Earlier observations are about a previous process,
    /// and are ignored.
    began_at: Duration,
    /// The highest sequence number among the events of the node's current process.
    last_seq: u64,
    /// When the node last reported that it had stopped acting as master.
    pub(super) demoted_at: Option<Duration>,
    /// When the node last reported that it was elected.
    pub(super) elected_at: Option<Duration>,
    /// When the demo saw that the latest process of the service on this node was dead.
    pub(super) service_dead_at: Option<Duration>,
}

impl DemoNode {
    /// Whether the node is the active master, according to its latest status.
    pub(super) fn is_acting(&self) -> bool {
        self.status.as_ref().is_some_and(|status| is_acting(status, 0))
    }

    /// Returns the name of the master that the node follows.
    pub(super) fn follows(&self) -> Option<&str> {
        self.status.as_ref()?.master.as_ref().map(|master| master.id.as_str())
    }
}

/// A line of the log on the screen.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Line {
    pub(super) at: Duration,
    /// The name of the node that reported the event, `you` for an action of the user, or `/proc`
    /// for a process that the demo has observed.
    pub(super) who: String,
    /// The message.
    pub(super) what: String,
    /// The severity of the event, or `None` for an action of the user.
    pub(super) level: Option<EventLevel>,
}

/// The demo's view of all nodes.
#[derive(Debug)]
pub(super) struct DemoState {
    /// The nodes, by index.
    pub(super) nodes: Vec<DemoNode>,
    /// The lines of the on-screen log, newest last.
    pub(super) lines: VecDeque<Line>,
}

impl DemoState {
    /// Creates the state for `nodes` nodes, none of which has been observed yet.
    pub(super) fn new(nodes: usize) -> Self {
        let nodes = core::iter::repeat_with(DemoNode::default).take(nodes).collect();
        Self { nodes, lines: VecDeque::new() }
    }

    /// Updates the state with a status or an event that was observed on a node.
    pub(super) fn take(&mut self, observation: Observation) {
        let Observation { node, at, seen } = observation;
        let entry = &mut self.nodes[node];
        if at < entry.began_at {
            return;
        }

        match seen {
            Seen::Status(status) => {
                entry.status = Some(*status);
                entry.seen_at = at;
            }
            Seen::Nothing => {
                entry.status = None;
                entry.seen_at = at;
            }
            Seen::Event(event) => {
                // After a reconnection, the node sends its recent events again. Skip those that are
                // known.
                if event.seq > entry.last_seq {
                    entry.last_seq = event.seq;
                    self.note_event(node, at, *event);
                }
            }
        }
    }

    /// Resets the state of a node whose process has exited or was just started. A new process
    /// numbers its events from 1 again.
    pub(super) fn restart(&mut self, node: usize, at: Duration) {
        self.nodes[node] = DemoNode { began_at: at, seen_at: at, ..DemoNode::default() };
    }

    fn note_event(&mut self, node: usize, at: Duration, mut event: EventReport) {
        let entry = &mut self.nodes[node];
        match event.code.as_str() {
            "elected" => entry.elected_at = Some(at),
            "demoted" => entry.demoted_at = Some(at),
            // After a pause, this event arrives when the service already runs on another node.
            "service-stopped" => {
                if let Some(dead_at) = entry.service_dead_at.take() {
                    event.message += &format!(" (dead since {:.3})", dead_at.as_secs_f64());
                }
            }
            _ => {}
        }

        if is_worth_a_line(&event, self.nodes.len()) {
            let EventReport { node: who, message: what, level, .. } = event;
            // A level that this release does not know is shown as info.
            self.add(Line { at, who, what, level: level.known().or(Some(EventLevel::Info)) });
        }
    }

    /// Adds a line for an action of the user.
    pub(super) fn note(&mut self, at: Duration, what: String) {
        self.add(Line { at, who: "you".to_owned(), what, level: None });
    }

    /// Adds a line to the on-screen log.
    pub(super) fn add(&mut self, mut line: Line) {
        // An event may have waited in the channel while the previous line was added.
        if let Some(previous) = self.lines.back() {
            line.at = line.at.max(previous.at);
        }

        if self.lines.len() == LINES_MAX {
            self.lines.pop_front();
        }
        self.lines.push_back(line);
    }

    /// Returns the name of the service that runs on the active master, and the name of that master.
    pub(super) fn running_service(&self) -> Option<(&str, &str)> {
        let status = self.nodes[self.acting()?].status.as_ref()?;
        let runs_here = |service: &&ServiceReport| {
            service.state == ServiceState::Running && service.node.as_ref() == Some(&status.node)
        };
        let service = status.services.iter().find(runs_here)?;
        Some((service.name.as_str(), status.node.as_str()))
    }

    /// Returns two nodes that both claim to be master in the same term. This must never happen.
    pub(super) fn two_masters(&self) -> Option<(usize, usize)> {
        let term = |index: usize| self.nodes[index].status.as_ref().map(|status| status.term);
        let mut masters: Vec<usize> =
            (0..self.nodes.len()).filter(|index| self.nodes[*index].is_acting()).collect();

        // After sorting, masters of the same term are neighbors.
        masters.sort_on(|index| term(*index));
        let pair = masters.windows(2).find(|pair| term(pair[0]) == term(pair[1]))?;
        Some((pair[0], pair[1]))
    }

    /// Returns the index of the active master. If a former master still appears to be active, the
    /// node with the higher term is returned.
    pub(super) fn acting(&self) -> Option<usize> {
        let term =
            |index: &usize| self.nodes[*index].status.as_ref().map_or(0, |status| status.term);
        (0..self.nodes.len()).filter(|index| self.nodes[*index].is_acting()).max_by_key(term)
    }
}

/// Whether `event` is shown in the on-screen log of a cluster with `nodes` nodes. Routine events
/// are hidden, because every node reports them and they would crowd out the important ones.
fn is_worth_a_line(event: &EventReport, nodes: usize) -> bool {
    match event.code.as_str() {
        "master-changed" | "peer-heard" | "document-committed" | "standing" => false,
        "peer-silent" => nodes <= FEW_NODES,
        _ => true,
    }
}

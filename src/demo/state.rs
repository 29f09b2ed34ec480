//! What the demo knows about its nodes: the latest status of each, and the latest events.

use core::time::Duration;
use std::collections::VecDeque;

use quorate_cli::commands::status::is_acting;
use quorate_config::wire::control::{EventReport, StatusReport};
use quorate_config::wire::services::{ServiceReport, ServiceState};
use quorate_config::wire::words::EventLevel;

use crate::watcher::{Observation, Seen};

/// How many lines are kept.
const LINES_MAX: usize = 100;

/// Up to this many nodes there is room for messages about missing peers.
const FEW_NODES: usize = 4;

/// What is known about a node.
#[derive(Debug, Default)]
pub(super) struct DemoNode {
    /// Its latest status, if it answers.
    pub(super) status: Option<StatusReport>,
    /// When that status was requested.
    pub(super) seen_at: Duration,
    /// When its current process started: earlier observations belong to another one.
    began_at: Duration,
    /// The highest sequence number of an event from its current process.
    last_seq: u64,
    /// When it last reported that it stopped acting as master.
    pub(super) demoted_at: Option<Duration>,
    /// When it last reported that it was elected.
    pub(super) elected_at: Option<Duration>,
}

impl DemoNode {
    /// Whether it acts as master, as far as its status shows.
    pub(super) fn is_acting(&self) -> bool {
        self.status.as_ref().is_some_and(|status| is_acting(status, 0))
    }

    /// The master that it follows.
    pub(super) fn follows(&self) -> Option<&str> {
        self.status.as_ref()?.master.as_ref().map(|master| master.id.as_str())
    }
}

/// A line of the log on the screen.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Line {
    pub(super) at: Duration,
    /// The node, or `you`.
    pub(super) who: String,
    /// What happened.
    pub(super) what: String,
    /// None for an action of the user.
    pub(super) level: Option<EventLevel>,
}

/// What is known about all nodes.
#[derive(Debug)]
pub(super) struct DemoState {
    /// The nodes, by index.
    pub(super) nodes: Vec<DemoNode>,
    /// The lines, newest last.
    pub(super) lines: VecDeque<Line>,
}

impl DemoState {
    /// Nothing is known yet.
    pub(super) fn new(nodes: usize) -> Self {
        let nodes = core::iter::repeat_with(DemoNode::default).take(nodes).collect();
        Self { nodes, lines: VecDeque::new() }
    }

    /// Takes an observation into account.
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
                if event.seq > entry.last_seq {
                    entry.last_seq = event.seq;
                    self.note_event(node, at, *event);
                }
            }
        }
    }

    /// Resets a node whose process has ended or is new. It numbers its events from one again.
    pub(super) fn restart(&mut self, node: usize, at: Duration) {
        self.nodes[node] = DemoNode { began_at: at, seen_at: at, ..DemoNode::default() };
    }

    fn note_event(&mut self, node: usize, at: Duration, event: EventReport) {
        let entry = &mut self.nodes[node];
        match event.code.as_str() {
            "elected" => entry.elected_at = Some(at),
            "demoted" => entry.demoted_at = Some(at),
            _ => {}
        }
        if is_worth_a_line(&event, self.nodes.len()) {
            let EventReport { node: who, message: what, level, .. } = event;
            self.add(Line { at, who, what, level: level.known().or(Some(EventLevel::Info)) });
        }
    }

    /// Adds a line for an action of the user.
    pub(super) fn note(&mut self, at: Duration, what: String) {
        self.add(Line { at, who: "you".to_owned(), what, level: None });
    }

    fn add(&mut self, line: Line) {
        if self.lines.len() == LINES_MAX {
            self.lines.pop_front();
        }
        self.lines.push_back(line);
    }

    /// The service that the acting master runs, and that node's name.
    pub(super) fn running_service(&self) -> Option<(&str, &str)> {
        let status = self.nodes[self.acting()?].status.as_ref()?;
        let runs = |it: &&ServiceReport| {
            it.state == ServiceState::Running && it.node.as_ref() == Some(&status.node)
        };
        status.services.iter().find(runs).map(|it| (it.name.as_str(), status.node.as_str()))
    }

    /// Two nodes that are both master in the same term, if there ever are any.
    pub(super) fn two_masters(&self) -> Option<(usize, usize)> {
        let term = |index: usize| self.nodes[index].status.as_ref().map(|status| status.term);
        let acting = |index: &usize| self.nodes[*index].is_acting();
        let mut claims: Vec<usize> = (0..self.nodes.len()).filter(acting).collect();
        claims.sort_by_key(|claim| term(*claim));
        let pair = claims.windows(2).find(|pair| term(pair[0]) == term(pair[1]));
        pair.map(|pair| (pair[0], pair[1]))
    }

    /// The acting master. If an earlier one still appears to act, the one with the later term.
    pub(super) fn acting(&self) -> Option<usize> {
        let term = |index: &usize| self.nodes[*index].status.as_ref().map_or(0, |s| s.term);
        (0..self.nodes.len()).filter(|index| self.nodes[*index].is_acting()).max_by_key(term)
    }
}

/// The events of every node about every other would hide the important ones.
fn is_worth_a_line(event: &EventReport, nodes: usize) -> bool {
    match event.code.as_str() {
        "master-changed" | "peer-heard" | "document-committed" | "standing" => false,
        "peer-silent" => nodes <= FEW_NODES,
        _ => true,
    }
}

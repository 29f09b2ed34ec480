//! One simulated machine: its clocks, its disk, its hook supervisor, and its daemon, which runs the
//! protocol state machine (`Node`).
//!
//! Only `World` connects a machine to the network and to other machines.

use std::collections::VecDeque;
use std::sync::Arc;

use super::random::Draw;
use crate::durable::Document;
use crate::effects::{ActivityOrder, Effects, Input};
use crate::node::Node;
use crate::tests::sim::clock::{Clocks, TrueTime};
use crate::tests::sim::disk::Disk;
use crate::tests::sim::guard::Guard;
use crate::timing::Timing;
use crate::types::{Moment, NodeId, Position, Term};

/// The number of inputs that can queue up for a paused daemon before messages are dropped. Real
/// sockets and queues are bounded too.
const BACKLOG_MAX: usize = 256;

/// Whether a machine runs normally, or is paused or suspended.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum SleepState {
    /// The machine runs normally.
    Awake,
    /// The daemon is paused. The hook supervisor and its children keep running.
    Paused,
    /// The whole machine is suspended, including the children. The raw clock stops.
    Suspended,
}

/// The complete state of one simulated machine.
#[derive(Clone)]
pub(crate) struct Machine {
    /// The name of the node on this machine.
    pub(crate) id: NodeId,
    /// The machine's random source. It decides how long disk writes take, how late timers fire, and
    /// how quickly children exit.
    pub(crate) draw: Draw,
    /// The machine's boot clock and raw monotonic clock.
    pub(crate) clocks: Clocks,
    /// The disk that holds the node's durable state.
    pub(crate) disk: Disk,
    /// The hook supervisor, which owns the master's child processes.
    pub(crate) guard: Guard,
    /// The orders that have not reached the supervisor because the client hangs, each with the
    /// timing under which it was given. `None` if the client does not hang.
    pub(super) delayed_orders: Option<Vec<(ActivityOrder, Timing)>>,
    /// The daemon's protocol state machine, or `None` while the daemon is down.
    pub(crate) node: Option<Arc<Node>>,
    /// Whether the machine is awake, paused or suspended.
    pub(crate) nap: SleepState,
    /// The inputs that have arrived while the daemon was paused or suspended.
    pub(crate) backlog: VecDeque<Input>,
    /// A counter that increases when the daemon starts or crashes. It identifies events that were
    /// scheduled for an earlier daemon process.
    pub(crate) instance_id: u64,
    /// A counter that increases when a pause or suspend begins or ends. Each scheduled resume event
    /// carries its value, so that an event from an earlier pause can be recognized and ignored.
    pub(crate) naps: u64,
    /// The wake-up time that the daemon has requested, and the number of the timer that was set for
    /// it. Timers with other numbers are stale, and are ignored.
    pub(crate) wake: (Option<Moment>, u64),
    /// Whether the daemon has been notified that its disk has failed.
    pub(crate) knows_disk_failed: bool,
    /// Whether the machine is permanently lost.
    pub(crate) is_gone: bool,
    /// Whether the machine waits to be set up, for the first time or after losing its disk. It runs
    /// no daemon meanwhile.
    pub(crate) is_away: bool,
    /// The nodes whose keys the daemon knew when it last accepted a configuration. In this mask,
    /// bit `i` stands for node `i`.
    pub(crate) known: u16,
    /// The record on disk that a daemon has become master: the term, and that daemon's
    /// `instance_id`. After a crash, the next daemon uses it to release the lease of that term
    /// (R80).
    pub(crate) recorded: Option<(Term, u64)>,
}

impl Machine {
    /// Returns a machine whose daemon has not been started yet.
    pub(crate) fn new(id: NodeId, clocks: Clocks, disk: Disk, guard: Guard, draw: Draw) -> Self {
        Self {
            id,
            draw,
            clocks,
            disk,
            guard,
            delayed_orders: None,
            node: None,
            nap: SleepState::Awake,
            backlog: VecDeque::new(),
            instance_id: 0,
            naps: 0,
            wake: (None, 0),
            knows_disk_failed: false,
            is_gone: false,
            is_away: false,
            known: u16::MAX,
            recorded: None,
        }
    }

    /// Returns the term of the master's programs that are running on this machine, if any. Programs
    /// on a suspended machine do not count as running.
    pub(crate) fn acting(&self) -> Option<Term> {
        if self.nap == SleepState::Suspended {
            return None;
        }
        self.guard.children().map(|children| children.term)
    }

    /// Returns the input that makes a restarted daemon release the lease of the daemon that crashed
    /// before it. Returns `None` if that daemon had no lease, or if its programs are still running.
    ///
    /// With `skips_inspection`, running programs are ignored. That is a deliberate bug, which the
    /// simulator has to detect.
    pub(crate) fn clear_crash(&mut self, skips_inspection: bool) -> Option<Input> {
        let may_release =
            self.node.is_some() && (self.guard.children().is_none() || skips_inspection);
        let (term, recorded_by) = self.recorded?;
        let is_from_earlier_daemon = recorded_by < self.instance_id;
        if !may_release || !is_from_earlier_daemon {
            return None;
        }

        self.recorded = None;
        Some(Input::CrashCleared { term })
    }

    /// Forgets the wake-up time that the daemon has requested.
    pub(crate) fn cancel_wake_up(&mut self) {
        let (requested, _) = &mut self.wake;
        *requested = None;
    }

    /// Returns whether the daemon is running, and is neither paused nor suspended.
    pub(crate) fn is_awake(&self) -> bool {
        self.node.is_some() && self.nap == SleepState::Awake
    }

    /// Handles an input for a daemon that is not awake. The input is queued if the daemon is paused
    /// or suspended, and dropped if the daemon is down.
    pub(crate) fn miss(&mut self, input: Input) {
        if self.node.is_some() {
            self.enqueue(input);
        }
    }

    /// Returns the position of the daemon's accepted configuration, and the daemon's current term.
    /// Returns the default values if the daemon is down.
    pub(crate) fn stands_at(&self) -> (Position, Term) {
        let record = self.node.as_ref().map(|node| node.durable());
        record.map(|record| (record.accepted.position, record.term)).unwrap_or_default()
    }

    /// Passes `input` to the protocol state machine and returns its effects, or `None` if the
    /// daemon is down.
    #[inline]
    pub(crate) fn react(&mut self, now: TrueTime, input: Input) -> Option<Effects> {
        let reading = self.clocks.read(now);
        let node = Arc::make_mut(self.node.as_mut()?);
        Some(node.step(reading, input))
    }

    /// Returns the daemon's accepted configuration if its position differs from `before`.
    pub(crate) fn taken_since(&self, before: Position) -> Option<Document> {
        let document = &self.node.as_ref()?.durable().accepted;
        (document.position != before).then(|| document.clone())
    }

    /// Adds `input` to the backlog. If the backlog is full, the oldest network message is dropped,
    /// as a socket would lose messages. Local inputs are never dropped.
    fn enqueue(&mut self, input: Input) {
        let is_message = |input: &Input| matches!(input, Input::Received { .. });
        if self.backlog.len() >= BACKLOG_MAX
            && let Some(oldest) = self.backlog.iter().position(is_message)
        {
            self.backlog.remove(oldest);
        }
        self.backlog.push_back(input);
    }
}

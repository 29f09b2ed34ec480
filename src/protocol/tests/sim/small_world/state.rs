//! The state that the exhaustive search explores: three nodes that run the production protocol
//! code, their simulated machines, and all pending events.
//!
//! This module only executes events. `moves` lists the possible next events, and `search` tries
//! them all.

use core::hash::{Hash, Hasher};
use core::time::Duration;
use std::collections::VecDeque;
use std::hash::DefaultHasher;
use std::sync::Arc;

use crate::durable::Durable;
use crate::effects::{ActivityOrder, ClientRequest, Effects, Input};
use crate::membership::Failback;
use crate::message::Message;
use crate::mutant::Rule;
use crate::node::Node;
use crate::tests::sim::clock::{Clocks, TrueTime};
use crate::tests::sim::configs::{self, Settings};
use crate::tests::sim::disk::{Disk, Ending};
use crate::tests::sim::guard::{ExitSpeed, Guard};
use crate::tests::sim::history::{Fact, History};
use crate::tests::sim::machine::{Machine, SleepState};
use crate::tests::sim::oracles::first_broken_of_all;
use crate::tests::sim::random::Draw;
use crate::tests::sim::trace_text;
use crate::tests::sim::verdicts::View;
use crate::tests::sim::world::Broken;
use crate::timing::Timing;
use crate::types::{Moment, RequestId, Term};

/// The number of nodes.
pub(crate) const SIZE: usize = 3;
/// The heartbeat interval, from which the other timing constants are derived.
pub(crate) const HEARTBEAT: Duration = Duration::from_millis(300);
/// How long a voter promises not to vote for another node: four heartbeat intervals.
const PROMISE: Duration = Duration::from_millis(1_200);
/// The time that a master gets to stop its programs before its lease ends. This odd value makes the
/// deadline for beginning to stop a round number: exactly three heartbeat intervals after the last
/// acknowledged heartbeat.
const STOP: Duration = Duration::from_nanos(137_997_600);
/// The initial reading of all clocks.
const UPTIME: Duration = Duration::from_secs(100);

/// An event that is due at the current simulated time.
#[derive(Clone, Hash)]
pub(crate) enum Due {
    /// A node's timer expires.
    Tick { node: usize },
    /// A message arrives.
    Deliver { from: usize, to: usize, message: Arc<Message> },
    /// A disk write completes.
    Written { node: usize },
    /// A daemon is notified that its child processes of `term` have exited.
    Stopped { node: usize, term: Term },
    /// A connection to a peer is established.
    Open { from: usize, to: usize },
}

impl Due {
    /// Returns the node that handles this event.
    pub(crate) fn node(&self) -> usize {
        match self {
            Self::Tick { node } | Self::Written { node } | Self::Stopped { node, .. } => *node,
            Self::Deliver { to, .. } => *to,
            Self::Open { from, .. } => *from,
        }
    }
}

/// One state of the three-node cluster in the exhaustive search.
#[derive(Clone)]
pub(crate) struct Small {
    /// The simulated time.
    pub(crate) now: TrueTime,
    /// The machines, in order of preference as master.
    pub(crate) machines: Vec<Machine>,
    /// The past events that the oracles need to check their invariants.
    pub(crate) history: History,
    /// The events that are due at `now`, in the order in which they became due.
    pub(crate) queue: VecDeque<Due>,
    /// The delayed messages, as (sender, receiver, message).
    pub(crate) held: Vec<(usize, usize, Arc<Message>)>,
    /// Whether a link drops all messages, indexed by sender and then by receiver.
    pub(crate) cut: [[bool; SIZE]; SIZE],
    /// Whether each node's disk write is stalled.
    pub(crate) stalled: [bool; SIZE],
    /// The number of edits of cluster.yaml that were requested.
    pub(crate) edits: u8,
    /// The number of handovers that were requested.
    pub(crate) transfers: u8,
    /// The first violated invariant.
    pub(crate) broken: Option<Broken>,
    /// The lines of the trace, or `None` if tracing is off.
    pub(crate) lines: Option<Vec<String>>,
    /// The protocol rule that is disabled on all nodes, if any.
    rule: Option<Rule>,
}

fn settings() -> Settings {
    let drift_ppm = 1;
    let stagger = HEARTBEAT;
    let timing = Timing::new(HEARTBEAT, PROMISE, STOP, drift_ppm, stagger);
    Settings::plain(timing.expect("a small but legal timing"), Failback::Never)
}

/// Returns a random generator with a fixed seed, for the simulator components that require one.
/// They use it only to choose latencies, which do not affect the exhaustive search.
fn fixed_draw() -> Draw {
    Draw::new(0)
}

/// Returns the wake-up time that the daemon of `machine` has requested, if any.
fn requested_wake(machine: &Machine) -> Option<Moment> {
    let (wake, _timer_number) = machine.wake;
    wake
}

/// Sets or clears the time at which the daemon of `machine` wants to be woken up. `machine.wake`
/// also holds a timer number, which is left unchanged because only the randomized simulator uses
/// it.
fn set_requested_wake(machine: &mut Machine, at: Option<Moment>) {
    let (wake, _timer_number) = &mut machine.wake;
    *wake = at;
}

/// Whether the clocks of `machine` have reached the requested wake-up time at `now`.
fn is_wake_due(machine: &Machine, now: TrueTime) -> bool {
    let reading = machine.clocks.read(now);
    requested_wake(machine).is_some_and(|wake| reading.may_have_reached(wake))
}

impl Small {
    /// Returns a newly created cluster whose three daemons have just started. `rule` is a protocol
    /// rule to disable.
    pub(crate) fn founded(rule: Option<Rule>) -> Self {
        let document = configs::document(SIZE, settings(), 0);
        let now = TrueTime::default();
        let machine = |index| {
            let latency = (Duration::ZERO, Duration::ZERO);
            let disk = Disk::new(configs::founding(index, &document), latency);
            let clocks = Clocks::new(now, UPTIME, UPTIME);
            // With `Stubborn`, child processes live until the last allowed moment.
            let guard = Guard::new(ExitSpeed::Stubborn, None);
            Machine::new(configs::name(index), clocks, disk, guard, fixed_draw())
        };

        let mut small = Self {
            now,
            machines: (0..SIZE).map(machine).collect(),
            history: History::new(&document),
            queue: VecDeque::new(),
            held: Vec::new(),
            cut: Default::default(),
            stalled: Default::default(),
            edits: 0,
            transfers: 0,
            broken: None,
            lines: None,
            rule,
        };

        for node in 0..SIZE {
            small.start(node);
        }
        small
    }

    /// Returns a hash that identifies this state. Details that cannot affect what happens next are
    /// left out: counters, diagnostic information, and the order of the delayed messages.
    pub(crate) fn fingerprint(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.now.hash(&mut hasher);
        for machine in &self.machines {
            (&machine.node, &machine.disk, machine.guard.children()).hash(&mut hasher);
            (machine.nap, requested_wake(machine), &machine.backlog).hash(&mut hasher);
            (machine.knows_disk_failed, machine.recorded).hash(&mut hasher);
        }

        // Sum the hashes of the delayed messages, so that their order does not matter.
        let held = self.held.iter().map(|held| {
            let mut message_hasher = DefaultHasher::new();
            held.hash(&mut message_hasher);
            message_hasher.finish()
        });
        held.fold(0, u64::wrapping_add).hash(&mut hasher);

        (&self.queue, self.cut, self.stalled, self.edits, self.transfers).hash(&mut hasher);
        self.history.hash(&mut hasher);
        hasher.finish()
    }

    /// Returns the highest term of any node.
    pub(crate) fn latest_term(&self) -> Term {
        let term_of = |machine: &Machine| match &machine.node {
            Some(node) => node.durable().term,
            None => machine.disk.record().term,
        };
        self.machines.iter().map(term_of).max().unwrap_or_default()
    }

    /// Returns the node that is acting as master, if any.
    pub(crate) fn acting(&self) -> Option<usize> {
        self.machines.iter().position(|machine| machine.guard.working().is_some())
    }

    /// Whether any node has stored an edit of cluster.yaml as committed.
    pub(crate) fn has_committed_edit(&self) -> bool {
        // The initial cluster.yaml is revision 1.
        self.machines.iter().any(|machine| machine.disk.record().committed.revision > 1)
    }

    /// Appends a line to the trace. `text` is called only if tracing is on.
    pub(crate) fn trace_line(&mut self, text: impl FnOnce() -> String) {
        let now = self.now;
        if let Some(lines) = &mut self.lines {
            lines.push(format!("{now} {}", text()));
        }
    }

    // ---- checking the invariants ---------------------------------------------------------

    /// Checks `fact`, an observed event, against all invariants, and adds it to the history.
    fn observe(&mut self, fact: &Fact<'_>) {
        if self.broken.is_some() {
            return;
        }

        let view = View { now: self.now, machines: &self.machines, history: &self.history };
        self.broken = first_broken_of_all(&view, fact).map(|(oracle, detail)| {
            let promise = oracle.promise;
            let sentence = oracle.sentence;
            Broken { at: self.now, promise, sentence, detail }
        });
        self.history.absorb(self.now, fact);
    }

    // ---- time ----------------------------------------------------------------------------

    /// Returns the time of the next timer of any node or hook supervisor.
    pub(crate) fn next_instant(&mut self) -> Option<TrueTime> {
        let mut timers = Vec::new();
        for machine in &mut self.machines {
            // The timer of a paused or killed daemon does not fire.
            if machine.is_awake()
                && let Some(wake) = requested_wake(machine)
            {
                timers.extend(machine.clocks.either_reaches(wake));
            }
            if let Some((at, _generation)) = machine.guard.appointment(&machine.clocks) {
                timers.push(at);
            }
        }

        // Time must advance, even if a timer is already overdue.
        let soonest = timers.into_iter().min()?;
        Some(soonest.max(self.now.after(Duration::from_nanos(1))))
    }

    /// Advances time to `at`, and queues the events that are due then.
    pub(crate) fn pass_to(&mut self, at: TrueTime) {
        self.now = at;
        self.observe(&Fact::TimePassed);
        for node in 0..SIZE {
            self.poll_guard(node);
        }
        for node in 0..SIZE {
            self.queue_tick(node);
        }
    }

    /// Queues a tick if the node's wake-up time has come and none is queued.
    fn queue_tick(&mut self, index: usize) {
        let machine = &self.machines[index];
        let is_due = is_wake_due(machine, self.now);
        let is_queued = |due: &Due| matches!(due, Due::Tick { node } if *node == index);
        if is_due && machine.is_awake() && !self.queue.iter().any(is_queued) {
            self.queue.push_back(Due::Tick { node: index });
        }
    }

    /// Processes the event `due`.
    pub(crate) fn handle_due(&mut self, due: Due) {
        match due {
            Due::Tick { node } => {
                let machine = &mut self.machines[node];
                // The daemon may have changed its wake-up time since the tick was queued.
                if is_wake_due(machine, self.now) {
                    set_requested_wake(machine, None);
                    self.feed(node, Input::Tick);
                }
            }
            Due::Deliver { from, to, message } => {
                let from = configs::name(from);
                let message = (*message).clone();
                self.feed(to, Input::Received { from, message });
            }
            Due::Written { node } => self.written(node),
            Due::Stopped { node, term } => {
                self.feed(node, Input::Stopped { term });
                self.clear_crash(node);
            }
            Due::Open { from, to } => {
                let is_up = |node: usize| self.machines[node].node.is_some();
                if is_up(from) && is_up(to) && !self.cut[from][to] {
                    self.feed(from, Input::Connected { to: configs::name(to) });
                }
            }
        }
    }

    // ---- the daemon's process ------------------------------------------------------------

    /// Passes `input` to the daemon of `node`. A paused daemon gets the input when it resumes. If
    /// the daemon is down, the input is lost.
    pub(crate) fn feed(&mut self, node: usize, input: Input) {
        if self.machines[node].is_awake() {
            self.step(node, input);
        } else {
            self.machines[node].miss(input);
        }
    }

    /// Runs the protocol code of node `index` on `input`, and reports the resulting facts to the
    /// oracles.
    fn step(&mut self, index: usize, input: Input) {
        self.trace_line(|| format!("{} <- {}", configs::name(index), trace_text::of_input(&input)));

        let (position, term) = self.machines[index].stands_at();
        if let Input::Received { from, message } = &input {
            let from = configs::index(from);
            self.observe(&Fact::Heard { node: index, from, has: position, term, message });
        }
        if matches!(input, Input::PersistFailed { .. }) {
            self.machines[index].knows_disk_failed = true;
            self.observe(&Fact::DiskFailed);
        }

        let Some(effects) = self.machines[index].react(self.now, input) else { return };
        // Report a configuration that the node has accepted in this step.
        if let Some(document) = self.machines[index].taken_since(position) {
            self.observe(&Fact::Accepted { node: index, before: position, document: &document });
        }
        self.apply(index, effects);
    }

    /// Carries out the `effects` that `node` has requested, in the order of their fields.
    fn apply(&mut self, node: usize, effects: Effects) {
        for order in effects.orders {
            self.order(node, order);
        }

        // `submit` returns `None` if no write begins, because one is in progress or the disk has
        // failed.
        if let Some(record) = effects.persist
            && self.machines[node].disk.submit(record, &mut fixed_draw()).is_some()
        {
            self.queue.push_back(Due::Written { node });
        }

        for envelope in effects.mail {
            self.post(node, configs::index(&envelope.to), envelope.message);
        }

        for (request, answer) in effects.answers {
            self.trace_line(|| format!("{} answers {answer:?}", configs::name(node)));
            self.observe(&Fact::Answered { request, answer: &answer });
        }
        for event in effects.events {
            self.trace_line(|| format!("{} tells {event:?}", configs::name(node)));
            self.observe(&Fact::Told { node, event: &event });
        }

        set_requested_wake(&mut self.machines[node], effects.wake);
        self.queue_tick(node);

        // The history stores the heartbeats that a node has received, in order to check the node's
        // replies. Only a disk write can delay a reply, so if no write is in progress, the stored
        // heartbeats are not needed. Dropping them makes more states equal, which shrinks the
        // search.
        if !self.machines[node].disk.is_writing() {
            self.history.forget_receipts(node);
        }
    }

    /// Sends `message`. It is lost if the link is cut.
    fn post(&mut self, from: usize, to: usize, message: Message) {
        let is_cut = self.cut[from][to];
        self.trace_line(|| {
            let suffix = if is_cut { " (lost)" } else { "" };
            let from = configs::name(from);
            let to = configs::name(to);
            format!("    {from} -> {to} {}{suffix}", trace_text::of_message(&message))
        });

        self.observe(&Fact::Said { node: from, to, message: &message });
        if !self.cut[from][to] {
            self.queue.push_back(Due::Deliver { from, to, message: Arc::new(message) });
        }
    }

    /// Starts the daemon of `node`. Like the real daemon, it first writes the loaded state back to
    /// disk (R5).
    pub(crate) fn start(&mut self, node: usize) {
        let machine = &mut self.machines[node];
        machine.instance_id += 1;
        // Give each start of each node its own random seed. The low byte is the node's index, and
        // the higher bits count its starts.
        let seed = machine.instance_id << 8 | u64::try_from(node).expect("three nodes");
        let before = machine.disk.write_back();
        machine.knows_disk_failed = false;
        self.record_written(node, &before);

        let machine = &mut self.machines[node];
        let record = machine.disk.record().clone();
        let started = Node::without_jitter(record, machine.clocks.read(self.now), seed);
        machine.node = Some(Arc::new(match self.rule {
            Some(rule) => started.without(rule),
            None => started,
        }));
        let accepted = self.machines[node].disk.record().accepted.position;
        self.observe(&Fact::Started { node, accepted });
        self.step(node, Input::Tick);

        for peer in (0..SIZE).filter(|peer| *peer != node) {
            self.queue.push_back(Due::Open { from: node, to: peer });
            self.queue.push_back(Due::Open { from: peer, to: node });
        }
        self.clear_crash(node);
    }

    /// Notifies a restarted daemon once the child processes of its crashed predecessor are gone.
    fn clear_crash(&mut self, node: usize) {
        // The argument `skips_inspection` is `false`, so the simulated daemon waits until the old
        // child processes have exited, as the real one does. Only mutation tests pass `true`.
        if let Some(input) = self.machines[node].clear_crash(false) {
            self.feed(node, input);
        }
    }

    /// Kills the daemon of `node`. This simulates the worst case, in which the hook supervisor does
    /// not notice, and lets the master's programs run until their deadline. `is_write_saved` says
    /// whether a write in progress still reaches the disk.
    pub(crate) fn crash(&mut self, node: usize, is_write_saved: bool) {
        let machine = &mut self.machines[node];
        machine.node = None;
        machine.nap = SleepState::Awake;
        machine.backlog.clear();
        set_requested_wake(machine, None);
        self.stalled[node] = false;

        let (lost_record, before) = self.machines[node].disk.cut_off(is_write_saved);
        if let Some(before) = before {
            self.record_written(node, &before);
        }
        self.observe(&Fact::Crashed { node, lost_record });

        // Drop the node's local events. Messages are already in flight, so they stay queued.
        self.queue.retain(|due| match due {
            Due::Deliver { .. } => true,
            Due::Tick { .. } | Due::Written { .. } | Due::Stopped { .. } | Due::Open { .. } => {
                due.node() != node
            }
        });
    }

    /// Cuts the power of `node`, which kills the daemon and all of its child processes.
    ///
    /// A restarted daemon may release its old lease only once the old child processes are dead
    /// (R79). After a power cut, it therefore need not wait.
    pub(crate) fn lose_power(&mut self, node: usize) {
        self.crash(node, false);
        if let Some(term) = self.machines[node].guard.lose_power() {
            self.observe(&Fact::Died { term });
        }
    }

    /// Resumes a paused daemon. It receives a tick, and then the inputs that arrived during the
    /// pause.
    pub(crate) fn resume(&mut self, node: usize) {
        let machine = &mut self.machines[node];
        machine.nap = SleepState::Awake;
        set_requested_wake(machine, None);
        let missed: Vec<Input> = machine.backlog.drain(..).collect();

        self.feed(node, Input::Tick);
        for input in missed {
            self.feed(node, input);
        }
    }

    // ---- hook supervisor (`guard`) and child processes -----------------------------------

    /// Passes the daemon's `order` to the hook supervisor, which starts or stops the child
    /// processes.
    fn order(&mut self, node: usize, order: ActivityOrder) {
        self.trace_line(|| format!("    {} orders {order:?}", configs::name(node)));
        self.observe(&Fact::Ordered { node, order });

        let machine = &mut self.machines[node];
        let Some(running) = machine.node.as_ref() else { return };
        let timing = running.committed().config.timing;
        let accepted = running.durable().accepted.position;
        let was_idle = machine.guard.children().is_none();
        machine.guard.execute(order, timing, self.now, &mut fixed_draw());

        match order {
            // The master's programs have started. Simulate the note that the daemon writes to disk
            // at this point. If the daemon crashes, the note tells the restarted daemon which
            // term's lease it has to release.
            ActivityOrder::Start { term, .. } if was_idle => {
                machine.recorded = Some((term, machine.instance_id));
                self.observe(&Fact::Began { node, term, accepted });
            }
            // There was nothing to stop, so the stop is complete immediately.
            ActivityOrder::Stop { term, .. } | ActivityOrder::Drain { term, .. } if was_idle => {
                self.queue.push_back(Due::Stopped { node, term });
            }
            ActivityOrder::Start { .. }
            | ActivityOrder::Extend { .. }
            | ActivityOrder::Drain { .. }
            | ActivityOrder::Stop { .. } => {}
        }

        self.poll_guard(node);
    }

    /// Lets the hook supervisor of `node` check its deadlines. If the last child process has
    /// exited, queues a notification for the daemon.
    fn poll_guard(&mut self, node: usize) {
        let machine = &mut self.machines[node];
        if let Some(term) = machine.guard.look(self.now, &machine.clocks, &mut fixed_draw()) {
            self.trace_line(|| format!("{} is rid of {term:?}", configs::name(node)));
            self.observe(&Fact::Died { term });
            if self.machines[node].node.is_some() {
                self.queue.push_back(Due::Stopped { node, term });
            }
        }
    }

    // ---- the disk ------------------------------------------------------------------------

    /// Completes the disk write of `node`, and reports the result to its daemon.
    pub(crate) fn written(&mut self, node: usize) {
        match self.machines[node].disk.finish(&mut fixed_draw()) {
            Some(Ending::Written(before)) => {
                let sequence = self.record_written(node, &before);
                // Begin the next write, if one is waiting.
                if self.machines[node].disk.begin(&mut fixed_draw()).is_some() {
                    self.queue.push_back(Due::Written { node });
                }
                self.feed(node, Input::Persisted { sequence });
            }
            Some(Ending::Failed(before)) => {
                // A write that reports an error may still have reached the disk.
                if let Some(before) = before {
                    self.record_written(node, &before);
                }
                self.feed(node, Input::PersistFailed { error: "input/output error".to_owned() });
            }
            // Disks never fill up in this search, so no write is refused.
            Some(Ending::Refused) | None => {}
        }
    }

    /// Reports a completed write to the oracles, and returns the sequence number of the new record.
    fn record_written(&mut self, node: usize, before: &Durable) -> u64 {
        let after = self.machines[node].disk.record().clone();
        self.observe(&Fact::Wrote { node, before, after: &after });
        after.sequence
    }

    // ---- operators -----------------------------------------------------------------------

    /// Submits an operator's edit of cluster.yaml to `node`.
    pub(crate) fn edit(&mut self, node: usize) {
        self.edits += 1;
        let document = configs::document(SIZE, settings(), u64::from(self.edits));
        let Some(running) = &self.machines[node].node else { return };
        let revision = running.durable().accepted.revision;
        let request = RequestId(u64::from(self.edits));

        self.observe(&Fact::Asked { request, hash: document.hash });
        self.feed(
            node,
            Input::Asked { request, client_request: ClientRequest::Propose { revision, document } },
        );
    }
}

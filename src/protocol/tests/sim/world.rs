//! The core of the election simulator: the machines, the network, the simulated time and the event
//! loop. A run uses one thread, and is fully determined by its seed.
//!
//! `faults` decides which faults occur, and `oracles` checks the invariants.

use core::time::Duration;

use super::random::Draw;
use super::trace_text;
use crate::effects::{ClientReply, Effects, Event, Input};
use crate::meeting::StartCause;
use crate::tests::sim::clock::{Clocks, TrueTime};
use crate::tests::sim::configs;
use crate::tests::sim::counters::Counters;
use crate::tests::sim::data::{DataEvent, Database};
use crate::tests::sim::disk::{self, Disk};
use crate::tests::sim::editing::Editing;
use crate::tests::sim::faults::{Strike, Undo};
use crate::tests::sim::guard::Guard;
use crate::tests::sim::history::{Fact, History};
use crate::tests::sim::machine::Machine;
use crate::tests::sim::missing::Missing;
use crate::tests::sim::network::Network;
use crate::tests::sim::operator::{Operators, Speaker};
use crate::tests::sim::oracles::{first_broken, first_broken_of_all};
use crate::tests::sim::plan::{DRIFT_EDGE_PPM, Plan};
use crate::tests::sim::queue::Queue;
use crate::tests::sim::trace::{Detail, Trace};
use crate::tests::sim::verdicts::View;
use crate::types::{RequestId, Term};

/// The most events that may occur without time advancing. More than this indicates a busy loop.
const EVENTS_PER_INSTANT_MAX: u32 = 20_000;

/// A scheduled event.
///
/// Many variants carry the value that some counter had when the event was scheduled: `number`,
/// `instance_id`, `generation`, `nap` or `epoch`. If that counter has changed by the time the event
/// is due, the event is stale and is dropped.
pub(crate) enum Due {
    /// A node's timer expires.
    Wake { node: usize, number: u64 },
    /// A message arrives.
    Deliver { to: usize, by: Speaker, input: Box<Input> },
    /// A disk write completes.
    Written { node: usize, instance_id: u64 },
    /// A timer of a node's hook supervisor expires.
    Guard { node: usize, generation: u64 },
    /// A daemon is notified that its child processes of `term` have exited.
    Stopped { node: usize, instance_id: u64, term: Term },
    /// A hook supervisor notices that its daemon has died.
    Orphaned { node: usize, instance_id: u64 },
    /// A daemon is started.
    Start { node: usize },
    /// A new or reinstalled machine joins the cluster.
    Join { node: usize },
    /// A connection between two nodes is established.
    Open { from: usize, to: usize },
    /// A daemon checks whether its cluster has a rival. This applies to clusters rebuilt with
    /// `recover`: the original cluster may still be running, or may have been rebuilt a second
    /// time.
    Watch { node: usize, instance_id: u64 },
    /// A paused daemon or a suspended machine resumes.
    Resume { node: usize, nap: u64 },
    /// An event of the simulated database: it writes data, or a `position` command runs.
    Data(DataEvent),
    /// A fault is injected.
    Strike { epoch: u64, strike: Strike },
    /// A fault ends.
    Undo { epoch: u64, undo: Undo },
    /// The next random fault is chosen.
    NextStrike { epoch: u64 },
}

/// A violated invariant.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Broken {
    /// The simulated time of the violation.
    pub(crate) at: TrueTime,
    /// The number of the guarantee that the invariant belongs to, such as "P1".
    pub(crate) promise: &'static str,
    /// The statement of the invariant.
    pub(crate) sentence: &'static str,
    /// A description of how the invariant was violated.
    pub(crate) detail: String,
}

/// A callback that observes every fact (simulated event) as it happens. It cannot affect the run.
pub(crate) type Listener = Box<dyn FnMut(&Fact<'_>) + Send>;

/// The complete state of one simulated run.
pub(crate) struct World {
    /// The parameters of the run, which are chosen before it starts.
    pub(crate) plan: Plan,
    /// The simulated time. The clocks of the machines may deviate from it.
    pub(crate) now: TrueTime,
    /// The machines, in order of preference as master.
    pub(crate) machines: Vec<Machine>,
    /// The network links between the machines.
    pub(crate) network: Network,
    /// The scheduled events.
    pub(crate) queue: Queue<Due>,
    /// The simulator's main random generator. Each injected fault has its own seed, and a generator
    /// with that seed replaces this one while the fault is applied.
    pub(crate) draw: Draw,
    /// The random generator that decides which faults occur, and when.
    pub(crate) storm: Draw,
    /// Every injected fault with its time. Replaying this list reproduces the run. A fault that
    /// another fault triggers is omitted, because the replay triggers it again.
    pub(crate) struck: Vec<(TrueTime, Strike)>,
    /// The past events that the oracles need to check their invariants.
    pub(crate) history: History,
    /// How often each kind of event has occurred.
    pub(crate) counters: Counters,
    /// The human-readable log of the run.
    pub(crate) trace: Trace,
    /// The first violated invariant. It ends the run.
    pub(crate) broken: Option<Broken>,
    /// The current phase of fault injection. Each scheduled fault or repair carries the epoch in
    /// which it was scheduled, and is dropped if the epoch has changed. Incrementing this therefore
    /// cancels them all.
    pub(crate) epoch: u64,
    /// Whether faults are replayed from a script instead of being chosen at random.
    pub(crate) is_scripted: bool,
    /// Whether fault injection is currently enabled.
    pub(crate) is_stormy: bool,
    /// Whether the next election winner will stop receiving messages.
    pub(crate) deafens_winner: bool,
    /// A voter that rejects every heartbeat, and claims a higher term in its replies.
    pub(crate) refuser: Option<usize>,
    /// The replies to client requests. Tests look up a reply by its request id.
    pub(crate) answers: Vec<(RequestId, ClientReply)>,
    /// The number of edits of cluster.yaml so far.
    pub(crate) edits: u64,
    /// What the clients that edit cluster.yaml have observed: their requests, and the replies to
    /// them.
    pub(crate) editing: Editing,
    /// The state of the simulated operators, in runs where they create and recover clusters by
    /// hand.
    pub(crate) operators: Option<Box<Operators>>,
    /// The simulated replicated database, if the test uses one.
    pub(crate) database: Option<Database>,
    /// The callback that records a transcript of the run, if any.
    pub(crate) listener: Option<Listener>,
    /// The number of client requests so far.
    pub(crate) requests: u64,
    /// The safety rule that is disabled for a mutation test, if any.
    pub(crate) missing: Option<Missing>,
    /// The number of consecutive events during which time has not advanced.
    spins: u32,
}

impl World {
    /// Creates a new cluster. The daemons of its initial members start within the first 200 ms.
    pub(crate) fn new(
        plan: Plan,
        mut draw: Draw,
        missing: Option<Missing>,
        detail: Detail,
    ) -> Self {
        // The first machines are the initial members of the cluster. The newcomers join it later.
        let founders = plan.size - plan.newcomers;
        let document = configs::document_of(&plan.roles[..founders], plan.settings[0], 0);
        let document = document.expect("at least one node can be master");
        let history = History::new(&document);
        let editing = Editing::of(&document);
        let now = TrueTime::default();

        let machine = |index| {
            let disk = Disk::new(configs::founding(index, &document), plan.disk);
            let mut clocks = fresh_clocks(now, &mut draw);
            // In a harsh run, every machine's clocks run either fast or slow by the maximum
            // permitted drift.
            if plan.is_harsh {
                let rate = draw.pick(&[-DRIFT_EDGE_PPM, DRIFT_EDGE_PPM]);
                clocks.set_rates(now, rate, rate);
            }

            let mut guard = Guard::new(plan.temper, missing);
            if let Some(hooks) = plan.hooks {
                guard.set_hooks(hooks);
            }

            let mut machine = Machine::new(configs::name(index), clocks, disk, guard, draw.fork());
            machine.is_away = index >= founders;
            machine
        };
        let machines: Vec<Machine> = (0..plan.size).map(machine).collect();

        let mut world = Self {
            network: Network::new(plan.size, plan.weather, &mut draw).with_nat(&plan.behind_nat),
            storm: draw.fork(),
            struck: Vec::new(),
            plan,
            now,
            machines,
            queue: Queue::new(),
            draw,
            history,
            counters: Counters::default(),
            trace: Trace::new(detail),
            broken: None,
            epoch: 0,
            is_scripted: false,
            is_stormy: false,
            deafens_winner: false,
            refuser: None,
            answers: Vec::new(),
            edits: 0,
            editing,
            operators: None,
            database: None,
            listener: None,
            requests: 0,
            missing,
            spins: 0,
        };

        for node in 0..world.plan.size {
            let draw = &mut world.machines[node].draw;
            let at = draw.skewed(Duration::ZERO, Duration::from_millis(200));
            let first = if node < founders { Due::Start { node } } else { Due::Join { node } };
            world.queue.put(now.after(at), first);
        }

        if world.plan.is_operated {
            world.found_by_hand();
        }
        world
    }

    // ---- time ----------------------------------------------------------------------------

    /// Processes the next event if it is due by `limit`. Returns false if no event was due, or if
    /// an invariant has been violated.
    pub(crate) fn advance(&mut self, limit: TrueTime) -> bool {
        if self.broken.is_some() {
            return false;
        }
        let Some((at, due)) = self.queue.take_until(limit) else {
            self.now = limit;
            return false;
        };

        self.spins = if at == self.now { self.spins + 1 } else { 0 };
        if self.spins > EVENTS_PER_INSTANT_MAX {
            self.fail("P12", "time goes on", "events of one instant never end".to_owned());
        }

        self.now = at;
        self.observe(&Fact::TimePassed);
        self.handle_due(due);
        self.broken.is_none()
    }

    /// Processes the event `due`, unless it is stale.
    fn handle_due(&mut self, due: Due) {
        match due {
            Due::Wake { node, number } => self.wake(node, number),
            Due::Deliver { to, by, input } => self.arrive(to, by, input),
            Due::Written { node, instance_id }
                if self.machines[node].instance_id == instance_id =>
            {
                self.written(node)
            }
            Due::Guard { node, generation }
                if self.machines[node].guard.generation == generation =>
            {
                self.look(node);
            }
            Due::Stopped { node, instance_id, term }
                if self.machines[node].instance_id == instance_id =>
            {
                self.report_hooks(node);
                self.feed(node, Input::Stopped { term });
                self.clear_crash(node);
            }
            Due::Orphaned { node, instance_id }
                if self.machines[node].instance_id == instance_id
                    && self.machines[node].delayed_orders.is_none() =>
            {
                let machine = &mut self.machines[node];
                machine.guard.orphan(self.now, &mut machine.draw);
                self.look(node);
            }
            Due::Data(event) => self.data_event(&event),
            Due::Start { node } => self.start(node),
            Due::Join { node } => self.join(node),
            Due::Watch { node, instance_id } if self.machines[node].instance_id == instance_id => {
                self.run_watch_task(node)
            }
            Due::Open { from, to } => self.open(from, to),
            Due::Resume { node, nap } if self.machines[node].naps == nap => self.resume(node),
            Due::Strike { epoch, strike } if epoch == self.epoch => self.strike(strike),
            Due::Undo { epoch, undo } if epoch == self.epoch => self.undo(undo),
            Due::NextStrike { epoch } if epoch == self.epoch => self.next_strike(),
            // The event is stale, so it is dropped. It was scheduled for something that has ended
            // since: a daemon instance, a pause, a supervisor timer, or a phase of fault injection.
            _ => {}
        }
    }

    // ---- checking the invariants ---------------------------------------------------------

    /// Checks `fact`, an observed event, against the invariants, and then adds it to the counters
    /// and the history.
    pub(crate) fn observe(&mut self, fact: &Fact<'_>) {
        if self.broken.is_some() {
            return;
        }
        if let Some(listener) = self.listener.as_mut() {
            listener(fact);
        }

        if let Some(operators) = self.operators.as_mut() {
            // In this run, simulated operators may rebuild the cluster with `recover`. The normal
            // invariants do not hold across such a rebuild, so check only the weaker ones, which
            // `lineage` implements.
            match operators.lineage.breach_by(&self.machines, fact) {
                None => operators.lineage.absorb(&self.machines, fact),
                Some((promise, sentence, detail)) => self.fail(promise, sentence, detail),
            }
            return;
        }

        let view = View { now: self.now, machines: &self.machines, history: &self.history };
        let broken = first_broken(&view, fact);

        // For speed, each invariant check (oracle) normally runs only for the kinds of events
        // (topics) that it declares. If tracing is on, also run every oracle on this event, and
        // verify that the result is the same.
        if self.trace.is_wanted() {
            let by_all = first_broken_of_all(&view, fact).map(|(oracle, _)| oracle.sentence);
            let by_topic = broken.as_ref().map(|(oracle, _)| oracle.sentence);
            assert_eq!(
                by_topic, by_all,
                "an oracle fails on a topic that it does not list: {fact:?}"
            );
        }

        if let Some((oracle, detail)) = broken {
            self.fail(oracle.promise, oracle.sentence, detail);
            return;
        }

        self.counters.observe(&self.history, fact);
        self.history.absorb(self.now, fact);
    }

    /// Records that the invariant `sentence` has been violated, which ends the run.
    pub(crate) fn fail(&mut self, promise: &'static str, sentence: &'static str, detail: String) {
        self.trace.note(self.now, format_args!("BROKEN {promise} {sentence}: {detail}"));
        self.broken.get_or_insert(Broken { at: self.now, promise, sentence, detail });
    }

    // ---- the daemon's process ------------------------------------------------------------

    /// Passes `input` to the daemon of `node`. A paused or suspended daemon gets the input when it
    /// resumes. If the daemon is down, the input is lost.
    pub(crate) fn feed(&mut self, node: usize, input: Input) {
        let machine = &mut self.machines[node];
        if machine.is_awake() {
            self.step(node, input);
        } else {
            machine.miss(input);
        }
    }

    /// Runs the protocol code of node `index` on `input`, and reports the resulting facts to the
    /// oracles.
    pub(crate) fn step(&mut self, index: usize, input: Input) {
        if self.trace.is_wanted() {
            let text = trace_text::of_input(&input);
            self.trace.note(self.now, format_args!("{} <- {text}", configs::name(index)));
        }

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
        // If the node has accepted a configuration in this step, report that, and connect to any
        // new members.
        if let Some(document) = self.machines[index].taken_since(position) {
            self.observe(&Fact::Accepted { node: index, before: position, document: &document });
            self.meet(index);
        }
        self.apply(index, effects);
    }

    /// Carries out the `effects` that `node` has requested, in the order in which `Effects`
    /// declares its fields.
    fn apply(&mut self, node: usize, effects: Effects) {
        for order in effects.orders {
            self.order(node, order);
        }

        if let Some(record) = effects.persist {
            let machine = &mut self.machines[node];
            let latency = machine.disk.submit(record, &mut machine.draw);
            self.await_write(node, latency);
        }

        for envelope in effects.mail {
            // Find the machine that receives the message. A test can clone a machine, so the
            // recipient's name may lead to the clone instead of the original.
            if let Some(to) = self.reached(node, &envelope.to) {
                self.post(node, to, envelope.message);
            }
        }

        for (request, answer) in effects.answers {
            self.trace.note(self.now, format_args!("{} answers {answer:?}", configs::name(node)));
            self.observe(&Fact::Answered { request, answer: &answer });
            self.editing.answered(request, &answer);
            self.answers.push((request, answer));
        }

        for event in effects.events {
            self.trace.note(self.now, format_args!("{} tells {event:?}", configs::name(node)));
            self.observe(&Fact::Told { node, event: &event });
            self.take_aim(node, &event);
        }
        self.serve_replica(node, effects.sample);

        if effects.left {
            self.exit_and_restart(node);
            return;
        }

        let (requested_wake, _timer_number) = &mut self.machines[node].wake;
        if *requested_wake != effects.wake {
            *requested_wake = effects.wake;
            self.set_alarm(node);
        }
    }

    /// Ends the daemon of `node` after its orderly shutdown, and restarts it after a random pause.
    fn exit_and_restart(&mut self, node: usize) {
        self.trace.note(self.now, format_args!("{} leaves", configs::name(node)));
        self.crash(node);
        self.set_start_cause(node, StartCause::Restart);

        let longest = self.plan.longest_promise();
        let pause = self.machines[node].draw.skewed(Duration::from_millis(1), longest);
        self.queue.put(self.now.after(pause), Due::Start { node });
    }

    /// Schedules the next wake-up of `node` according to its current clocks, and invalidates the
    /// previous wake-up. The timer fires slightly late, as a real timer does.
    pub(crate) fn set_alarm(&mut self, node: usize) {
        let machine = &mut self.machines[node];
        let (requested_wake, timer_number) = &mut machine.wake;
        *timer_number += 1;
        let number = *timer_number;

        let due = requested_wake.and_then(|wake| machine.clocks.either_reaches(wake));
        if let Some(at) = due {
            let late = machine.draw.between(Duration::from_nanos(1), self.plan.oversleep);
            self.queue.put(at.max(self.now).after(late), Due::Wake { node, number });
        }
    }

    /// Handles the expiry of the timer with this `number`. It is ignored if a newer timer has
    /// replaced it.
    fn wake(&mut self, node: usize, number: u64) {
        let machine = &mut self.machines[node];
        let is_awake = machine.is_awake();
        let (requested_wake, timer_number) = &mut machine.wake;
        if *timer_number == number && is_awake {
            *requested_wake = None;
            self.step(node, Input::Tick);
        }
    }

    // ---- the disk ------------------------------------------------------------------------

    /// Schedules the completion of a disk write. `latency` is `None` if no write has begun.
    fn await_write(&mut self, node: usize, latency: Option<Duration>) {
        if let Some(latency) = latency {
            let instance_id = self.machines[node].instance_id;
            self.queue.put(self.now.after(latency), Due::Written { node, instance_id });
        }
    }

    /// Completes the disk write of `node`, and reports the result to its daemon.
    fn written(&mut self, node: usize) {
        let machine = &mut self.machines[node];
        match machine.disk.finish(&mut machine.draw) {
            Some(disk::Ending::Written(before)) => {
                let sequence = self.record_written(node, &before);
                self.meet(node);

                // Begin the next write, if one is waiting.
                let machine = &mut self.machines[node];
                let latency = machine.disk.begin(&mut machine.draw);
                self.await_write(node, latency);
                self.feed(node, Input::Persisted { sequence });
            }
            // The disk is full. The write is retried after a pause.
            Some(disk::Ending::Refused) => {
                let latency = machine.disk.begin(&mut machine.draw);
                self.await_write(node, latency.map(|latency| latency.max(disk::RETRY_AFTER)));
                self.feed(node, Input::PersistRefused);
            }
            Some(disk::Ending::Failed(before)) => {
                // A write that reports an error may still have reached the disk.
                if let Some(before) = before {
                    self.record_written(node, &before);
                }
                self.feed(node, Input::PersistFailed { error: "input/output error".to_owned() });
            }
            None => {}
        }
    }

    /// Reports a completed write to the oracles, and returns the sequence number of the new record.
    pub(crate) fn record_written(&mut self, node: usize, before: &crate::durable::Durable) -> u64 {
        let after = self.machines[node].disk.record().clone();
        self.keep_marks(node);
        self.observe(&Fact::Wrote { node, before, after: &after });
        after.sequence
    }

    // ---- targeted faults -----------------------------------------------------------------

    /// Returns the node that is acting as master, if any.
    pub(crate) fn acting(&self) -> Option<usize> {
        self.machines.iter().position(|machine| machine.acting().is_some())
    }

    /// Possibly injects or schedules a fault in response to `event`, which `node` has just
    /// reported.
    fn take_aim(&mut self, node: usize, event: &Event) {
        if self.deafens_winner && matches!(event, Event::Won { .. }) {
            self.deafens_winner = false;
            // Make the node that has just won the election unable to receive messages for the rest
            // of the run, but only if the cluster can do without that node.
            if self.can_spare(node) {
                self.deafen_for_good(node);
            }
        }
        self.aim(node, event);
    }
}

/// Returns the clocks of a machine that has just been switched on, with random initial readings.
/// The boot clock also counts the time spent in suspend, so it is ahead of the raw clock.
pub(crate) fn fresh_clocks(now: TrueTime, draw: &mut Draw) -> Clocks {
    let uptime = draw.between(Duration::from_secs(1), Duration::from_secs(100_000));
    let slept = draw.between(Duration::ZERO, Duration::from_secs(1000));
    Clocks::new(now, uptime + slept, uptime)
}

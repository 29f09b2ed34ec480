//! The simulated cluster: three machines, the network between them, and the event loop.

use core::fmt;
use core::time::Duration;
use std::collections::BTreeMap;

use super::availability::{Availability, Harm};
use super::host::Host;
use super::oracles::Oracles;
use super::plan::Plan;
use super::scenario::Scenario;
use super::schedule::Schedule;
use crate::effects::Input;
use crate::runner::effects::{DaemonOrder, FileOrder, Input as RunnerInput};
use crate::tests::sim::clock::TrueTime;
use crate::tests::sim::queue::Queue;
use crate::tests::sim::random::Draw;
use crate::types::Moment;

pub(super) const NODES: usize = 3;
/// The most events that may occur without time advancing. More than this indicates a busy loop.
const EVENTS_PER_INSTANT_MAX: u32 = 10_000;
/// The limit on the simulated time of one seed. It exceeds the longest schedule and the longest
/// recovery from a fault.
const SEED_MAX: Duration = seconds(3600);

pub(super) const fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

pub(super) const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// An event on one machine. `instance_id` identifies the process or connection that the event
/// belongs to, so that stale events can be dropped.
pub(super) enum Event {
    /// A timer of the machine expires.
    Wake,
    /// An input for the daemon arrives from the peer with the index `from`.
    FromPeer { from: usize, input: Box<Input> },
    /// The daemon's disk write has completed.
    Written { instance_id: u64 },
    /// An input for the runner arrives.
    ToRunner { instance_id: u64, input: Box<RunnerInput> },
    /// A message from the runner to the daemon. `order` is `None` if the runner has closed the
    /// connection.
    ToDaemon { instance_id: u64, order: Option<Box<DaemonOrder>> },
    /// A file operation of the runner has completed.
    FileDone { instance_id: u64, order: FileOrder },
}

/// A message stream to or within a machine. Messages on the same channel arrive in order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Channel {
    /// Messages from the peer with this index.
    Peer(usize),
    /// Updates about the node's role, from the daemon to the runner.
    Orders,
    /// Lease updates from the daemon to the runner.
    Lease,
    /// Status reports from the runner to the daemon.
    Reports,
    /// Requests to hold or end the lease, from the runner to the daemon.
    Hold,
}

/// The state that all parts of the simulator share: the clock, the random generator, the event
/// queue and the counters.
pub(super) struct Bus {
    pub(super) now: TrueTime,
    pub(super) draw: Draw,
    /// How often each named situation has occurred in this run.
    pub(super) counts: BTreeMap<&'static str, u64>,
    /// The machines against which the `fence` hook has been started. The oracles drain this list,
    /// and check that fencing each machine was justified.
    ///
    /// A machine is left out if it reported a failed cleanup when it released its lease, because
    /// fencing it is then always justified.
    pub(super) fence_targets: Vec<usize>,
    /// The machines that the `fence` hook has just fenced successfully. They are about to lose
    /// power.
    pub(super) fenced: Vec<usize>,
    /// The scheduled events, each with the index of the machine on which it occurs.
    queue: Queue<(usize, Event)>,
    /// The arrival time of the last message to each node on each channel.
    last_arrival: BTreeMap<(usize, Channel), TrueTime>,
    /// The last id that `new_instance_id` returned.
    last_instance_id: u64,
    is_traced: bool,
}

impl Bus {
    /// Returns the current clock reading. It is the same on all machines, because clocks do not
    /// drift here.
    pub(super) fn moment(&self) -> Moment {
        Moment { boot_ns: self.now.0, raw_ns: self.now.0 }
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.now.since(TrueTime::default())
    }

    /// Returns a new unique id, for example for a process or a connection.
    pub(super) fn new_instance_id(&mut self) -> u64 {
        self.last_instance_id += 1;
        self.last_instance_id
    }

    /// Schedules `event` on `node` for exactly the time `at`.
    pub(super) fn put(&mut self, at: TrueTime, node: usize, event: Event) {
        self.queue.put(at, (node, event));
    }

    /// Queues `event` for `node` after a random latency, but not before earlier events on
    /// `channel`.
    pub(super) fn send(&mut self, node: usize, channel: Channel, event: Event) {
        let at = self.now.after(self.draw.skewed(Duration::from_micros(100), millis(8)));
        let last = self.last_arrival.entry((node, channel)).or_default();
        *last = at.max(*last);
        self.queue.put(*last, (node, event));
    }

    pub(super) fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    pub(super) fn trace(&self, node: usize, what: fmt::Arguments<'_>) {
        if self.is_traced {
            println!(
                "{:9.3} {} {what}",
                self.elapsed().as_secs_f64(),
                crate::tests::sim::configs::name(node)
            );
        }
    }
}

/// Converts a clock reading to simulated time. This is the inverse of `Bus::moment`.
pub(super) fn time_of(moment: Moment) -> TrueTime {
    TrueTime(moment.boot_ns)
}

/// One simulated run: the machines, the scenario that disturbs them, and the oracles that check
/// them.
pub(super) struct World {
    pub(super) bus: Bus,
    pub(super) hosts: Vec<Host>,
    scenario: Scenario,
    oracles: Oracles,
    /// The oracle that measures outages. It exists only in unattended runs, which have no operator.
    availability: Option<Availability>,
}

impl World {
    pub(super) fn new(seed: u64, is_traced: bool) -> Self {
        let mut draw = Draw::new(seed);
        Self::with_plan(Plan::draw(&mut draw), draw, is_traced)
    }

    pub(super) fn with_plan(plan: Plan, draw: Draw, is_traced: bool) -> Self {
        let mut bus = Bus {
            now: TrueTime::default(),
            draw,
            counts: BTreeMap::new(),
            fence_targets: Vec::new(),
            fenced: Vec::new(),
            queue: Queue::new(),
            last_arrival: BTreeMap::new(),
            last_instance_id: 0,
            is_traced,
        };
        let scenario = Scenario::new(plan, &mut bus);
        let hosts = (0..NODES).map(|index| Host::new(index, &scenario.plan, &mut bus)).collect();
        let availability = plan.is_unattended.then(|| Availability::new(plan));
        Self { bus, hosts, scenario, oracles: Oracles::default(), availability }
    }

    /// Returns an unattended run whose faults follow `schedule`.
    pub(super) fn with_schedule(plan: Plan, schedule: Schedule) -> Self {
        let mut world = Self::with_plan(plan, Draw::new(1), false);
        world.scenario.schedule = Some(schedule);
        world
    }

    /// Runs the scenario to its end, and returns the first violated guarantee as an error. A run
    /// without an operator continues after a violation, so that all of its outages are counted.
    pub(super) fn run(&mut self) -> Result<(), String> {
        let mut verdict = Ok(());
        let mut events_in_instant = 0;
        let continues_after_violation = self.availability.is_some();

        while !self.scenario.is_over() && (verdict.is_ok() || continues_after_violation) {
            let before = self.bus.now;
            self.step();
            events_in_instant = if self.bus.now == before { events_in_instant + 1 } else { 0 };

            let elapsed = self.bus.elapsed();
            let with_time = |why: &str| format!("at {:.3} s: {why}", elapsed.as_secs_f64());
            if events_in_instant > EVENTS_PER_INSTANT_MAX {
                return Err(with_time("time does not go on"));
            }
            if elapsed > SEED_MAX {
                return Err(with_time("the scenario does not end"));
            }

            // The oracles always run, but only the first violation is kept.
            if let Err(why) = self.check()
                && verdict.is_ok()
            {
                verdict = Err(with_time(&why));
            }
        }

        verdict
    }

    /// Returns the statistics on outages and interruptions. They are zero unless the run is
    /// unattended.
    pub(super) fn harm(&self) -> Harm {
        self.availability.as_ref().map(|it| it.harm).unwrap_or_default()
    }

    /// Processes the next event, or the scenario's next turn if that comes first.
    fn step(&mut self) {
        if let Some((at, (node, event))) = self.bus.queue.take_until(self.scenario.next_turn) {
            self.bus.now = at;
            self.handle_event(node, event);
        } else {
            self.bus.now = self.scenario.next_turn;
            self.scenario.take_turn(&mut self.hosts, &mut self.bus);
            self.hosts.iter_mut().for_each(|host| host.settle(&mut self.bus));
        }
    }

    /// Runs all oracles. If several fail, the safety violation is the one that is returned.
    fn check(&mut self) -> Result<(), String> {
        let safety = self.oracles.check(&mut self.hosts, &self.scenario, &mut self.bus);
        let Some(availability) = &mut self.availability else { return safety };
        safety.and(availability.check(&mut self.hosts, &mut self.bus))
    }

    /// Runs for `span` without operators, faults or oracles, and calls `observe` after each event.
    pub(super) fn run_for(&mut self, span: Duration, mut observe: impl FnMut(&mut [Host])) {
        let end = self.bus.now.after(span);
        self.hosts.iter_mut().for_each(|host| host.settle(&mut self.bus));

        while let Some((at, (node, event))) = self.bus.queue.take_until(end) {
            self.bus.now = at;
            self.handle_event(node, event);
            observe(&mut self.hosts);
        }
        self.bus.now = end;
    }

    /// Passes `event` to the machine `node`. A message from or to an isolated machine is lost.
    fn handle_event(&mut self, node: usize, event: Event) {
        if let Event::FromPeer { from, .. } = event
            && (self.hosts[node].is_isolated || self.hosts[from].is_isolated)
        {
            return;
        }

        self.hosts[node].handle_event(event, &mut self.bus);

        // If the event completed a `fence` hook, the fenced machine loses power immediately.
        while let Some(target) = self.bus.fenced.pop() {
            self.hosts[target].cut_power(&mut self.bus);
            self.hosts[target].settle(&mut self.bus);
        }
    }
}

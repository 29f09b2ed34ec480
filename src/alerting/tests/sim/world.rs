//! A cluster that monitors, second by second: what the daemon does around the rules, and the
//! targets and providers around the daemon.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::replica::Replica;
pub(crate) use super::sending::{Arrival, Provider, RETRY_AFTER, Route, Sender};
use crate::clock::ClusterClock;
use crate::command::{CommandRefusal, MonitorCommand};
use crate::config::{CheckPolicy, ContactPolicy, MonitorConfig};
use crate::coordinator::Coordinator;
use crate::observation::{ProbeOutcome, ProbeResult};
use crate::policy::noise::HOURLY_INCIDENTS_MAX;
use crate::probing::reports::{ObservationBatch, ReportTable};
use crate::probing::schedule::ProbeSchedule;
use crate::record::identity::Definition;
use crate::record::{CheckState, Incident, Record, Subject};
use crate::time::Now;
use quorate_protocol::text::Name;
use quorate_protocol::time::{LocalTime, WallTime};

thread_local! {
    /// The simulated time of all worlds on this thread.
    pub(super) static SECONDS: Cell<u64> = const { Cell::new(0) };
}

#[derive(Default)]
pub(crate) struct Machine {
    pub(super) name: Name,
    /// Its daemon is dead or frozen.
    pub(crate) is_stopped: bool,
    /// It has no connection to the other nodes.
    pub(crate) is_cut_off: bool,
    /// Its reports reach no other node, but a peer relays the record, its permits and its receipts.
    pub(crate) is_behind_peer: bool,
    /// It reaches no target.
    pub(crate) has_no_uplink: bool,
    /// Its name server is away, so it finds no target.
    pub(crate) has_no_resolver: bool,
    /// Its probes cannot run.
    pub(crate) cannot_probe: bool,
    /// How far its wall clock is ahead, in milliseconds.
    pub(crate) clock_ahead: i64,
    /// It hears of the master, but gets none of its commits.
    pub(crate) is_lagging: bool,
    pub(crate) replica: Replica,
    /// The nodes whose clocks it has heard since it started, as bits.
    pub(crate) clocks_heard: u8,
    clock: ClusterClock,
    /// The recorded time that `clock` has.
    followed: Option<WallTime>,
    /// Its cluster time minus the true time, in milliseconds.
    time_ahead: i64,
    schedules: Vec<Option<ProbeSchedule>>,
    reports: ReportTable,
    pub(crate) sender: Sender,
    was_connected: bool,
    /// Since when it has heard the master without a break.
    master_heard_since: Option<LocalTime>,
}

impl Machine {
    pub(crate) fn is_connected(&self) -> bool {
        !self.is_stopped && !self.is_cut_off
    }
}

/// The target of the check at the same index.
#[derive(Clone, Default)]
pub(crate) struct Target {
    pub(crate) is_down: bool,
    /// The nodes reach it without the uplink, and without the checks that it needs.
    pub(crate) is_in_lan: bool,
    /// The node that has its address.
    pub(crate) host: Option<usize>,
    /// The nodes that do not reach it although it is up.
    pub(crate) hidden_from: Vec<usize>,
    /// Its failures are answers, and no timeouts.
    pub(crate) has_error_page: bool,
    /// Its probes run a program, or its failures are refusals of a password.
    pub(crate) is_costly: bool,
    /// How many probes fail from now on although it is up, by node.
    pub(crate) glitches: [u8; 5],
    /// It warns unless it is down.
    pub(crate) warns: bool,
    /// Its warning has a second cause.
    pub(crate) expires: bool,
    /// The nodes that it warns although it is well.
    pub(crate) slow_for: Vec<usize>,
    /// While it warns, every other probe of a node fails.
    pub(crate) fails_by_turns: bool,
    /// When it was probed.
    pub(crate) probes: Vec<u64>,
}

impl Target {
    fn fails_for(&self, node: usize, check: &CheckPolicy, is_gateway_down: bool) -> bool {
        let is_behind = (!check.needs.is_empty() || check.may_need_uplink) && !self.is_in_lan;
        self.is_down || is_gateway_down && is_behind || self.hidden_from.contains(&node)
    }
}

pub(crate) struct Master {
    pub(crate) node: usize,
    pub(super) coordinator: Coordinator,
    pub(crate) proposal: Option<Arc<Record>>,
}

#[derive(Default)]
pub(crate) struct World {
    pub(crate) second: u64,
    pub(crate) config: MonitorConfig,
    pub(crate) revision: u64,
    pub(crate) machines: Vec<Machine>,
    pub(crate) targets: Vec<Target>,
    pub(crate) providers: Vec<Provider>,
    pub(crate) windows: BTreeSet<Name>,
    pub(crate) term: u64,
    pub(crate) master: Option<Master>,
    pub(crate) committed: Arc<Record>,
    pub(crate) are_commits_refused: bool,
    pub(crate) arrivals: Vec<Arrival>,
    pub(crate) heartbeats: u64,
    /// A committed record and its latest time, which a daemon also finds once for each commit.
    recorded: (Arc<Record>, WallTime),
}

/// Equal names share their memory, which makes them quick to compare.
pub(crate) fn node_name(node: usize) -> Name {
    thread_local! {
        static NAMES: Vec<Name> = (0..8).map(|node| format!("n{node}").into()).collect();
    }
    NAMES.with(|names| names[node].clone())
}

pub(crate) fn check_name(index: usize) -> Name {
    format!("t{index:04}").into()
}

pub(crate) fn contact_name(index: usize) -> Name {
    format!("c{index}").into()
}

/// The index of a check or contact, also after a rename, which appends a letter and a number.
pub(crate) fn index_of(name: &str) -> usize {
    name[1..].split('r').next().unwrap().parse().unwrap()
}

/// The true time of day in that second.
pub(crate) fn true_time(second: u64) -> WallTime {
    WallTime(1_800_000_000_000 + second * 1000)
}

/// Checks every three seconds, and contacts that get each notice of every check at once.
pub(crate) fn config(nodes: usize, checks: usize, contacts: usize) -> MonitorConfig {
    let check = CheckPolicy {
        every: Duration::from_secs(3),
        timeout: Duration::from_secs(1),
        confirm: Duration::from_secs(1),
        notify: (0..contacts).map(contact_name).collect(),
        ..CheckPolicy::new((0..nodes).map(node_name).collect())
    };
    let contact = ContactPolicy { combine: None, ..ContactPolicy::default() };
    let definition = |index| Definition { fingerprint: index as u32, was: None };
    let mut config = MonitorConfig {
        checks: (0..checks).map(|index| (check_name(index), check.clone())).collect(),
        contacts: (0..contacts).map(|index| (contact_name(index), contact.clone())).collect(),
        ..MonitorConfig::default()
    };
    config.definitions.checks = (0..checks).map(|it| (check_name(it), definition(it))).collect();
    config.definitions.contacts =
        (0..contacts).map(|it| (contact_name(it), definition(it))).collect();
    config
}

impl World {
    /// Makes the first check the uplink of the others.
    pub(crate) fn set_uplink(&mut self) {
        self.edit(|config| {
            config.uplink = Some(check_name(0));
            config.checks.values_mut().skip(1).for_each(|check| check.may_need_uplink = true);
        });
    }

    /// All is well, and the first node is master. A check that `needs` others is behind the first.
    pub(crate) fn new(nodes: usize, config: MonitorConfig) -> Self {
        let machine = |node| Machine { name: node_name(node), ..Machine::default() };
        let mut world = Self {
            machines: (0..nodes).map(machine).collect(),
            targets: vec![Target::default(); config.checks.len()],
            providers: vec![Provider::Accepts; config.contacts.len()],
            config,
            ..Self::default()
        };
        (0..nodes).for_each(|node| world.restart(node));
        world.elect(0);
        world
    }

    pub(crate) fn now(&self, node: usize) -> Now {
        let ms = self.second * 1000;
        let wall = WallTime(
            true_time(self.second).0.saturating_add_signed(self.machines[node].time_ahead),
        );
        Now { wall, local: LocalTime(ms + 1_000_000 * (node as u64 + 1)) }
    }

    fn machine_time(&self, node: usize) -> Now {
        let wall = true_time(self.second).0.saturating_add_signed(self.machines[node].clock_ahead);
        Now { wall: WallTime(wall), ..self.now(node) }
    }

    /// Reads the cluster time of `node`, which holds until the next second.
    fn keep_time(&mut self, node: usize) {
        if !Arc::ptr_eq(&self.recorded.0, &self.committed) {
            self.recorded = (self.committed.clone(), self.committed.latest_time());
        }
        let now = self.machine_time(node);
        let nodes = self.machines.len();
        let recorded = self.recorded.1;
        let machine = &mut self.machines[node];
        if machine.followed.replace(recorded) != Some(recorded) {
            machine.clock.follow((0..nodes).map(node_name).collect(), recorded);
        }
        machine.time_ahead =
            machine.clock.read(now).wall.0 as i64 - true_time(self.second).0 as i64;
    }

    /// Commits another revision, which all nodes follow at once.
    pub(crate) fn edit(&mut self, change: impl FnOnce(&mut MonitorConfig)) {
        let before = self.config.clone();
        change(&mut self.config);
        self.revision += 1;
        for node in 0..self.machines.len() {
            let first = self.now(node).local;
            let machine = &mut self.machines[node];
            for (index, (name, check)) in self.config.checks.iter().enumerate() {
                if before.checks.get(name) != Some(check)
                    || before.definitions.checks.get(name)
                        != self.config.definitions.checks.get(name)
                {
                    machine.reports.reset(name, self.revision);
                    machine.schedules[index] =
                        ProbeSchedule::new(name, check, &machine.name, first);
                }
            }
            machine.reports.retain(self.revision, |name| self.config.checks.contains_key(name));
        }
    }

    /// A new daemon, which knows nothing.
    pub(crate) fn restart(&mut self, node: usize) {
        self.master.take_if(|master| master.node == node);
        let first = self.now(node).local;
        let machine = &mut self.machines[node];
        let schedule =
            |(name, check): (&Name, _)| ProbeSchedule::new(name, check, &machine.name, first);
        machine.schedules = self.config.checks.iter().map(schedule).collect();
        machine.reports = ReportTable::default();
        machine.sender.restart();
        (machine.is_stopped, machine.was_connected) = (false, false);
        (machine.clock, machine.clocks_heard) = (ClusterClock::new(machine.name.clone()), 0);
        machine.followed = None;
        machine.replica.restart();
        self.keep_time(node);
    }

    /// The lease ends.
    pub(crate) fn end_mastership(&mut self) {
        self.master = None;
    }

    pub(crate) fn elect(&mut self, node: usize) {
        self.end_mastership();
        self.term += 1;
        self.keep_time(node);
        let name = self.machines[node].name.clone();
        let committed = self.committed.clone();
        let mut coordinator = Coordinator::new(self.term, name, committed, self.now(node));
        coordinator.set_voters(self.machines.iter().map(|it| it.name.clone()).collect());
        self.master = Some(Master { node, coordinator, proposal: None });
    }

    pub(crate) fn command(&mut self, command: MonitorCommand) {
        self.try_command(command).unwrap();
    }

    pub(super) fn try_command(&mut self, command: MonitorCommand) -> Result<(), CommandRefusal> {
        let now = self.now(self.master.as_ref().unwrap().node);
        self.master.as_mut().unwrap().coordinator.command(&self.config, command, now)
    }

    /// Whether the target at `index` fails for `node`, apart from glitches.
    pub(super) fn fails_for(&self, index: usize, node: usize) -> bool {
        let check = self.config.checks.values().nth(index).unwrap();
        self.targets[index].fails_for(node, check, self.targets[0].is_down)
    }

    pub(crate) fn state(&self, check: usize) -> CheckState {
        self.committed.state_of(&Subject::Check(check_name(check), None))
    }

    /// Whether its own subject has had so many incidents that `incident` may wait for a summary.
    pub(super) fn is_noisy(&self, incident: &Incident) -> bool {
        let earlier = self.committed.incidents.iter().filter(|it| it.number < incident.number);
        let alike = earlier
            .filter(|it| it.subject == incident.subject && it.is_warning == incident.is_warning);
        alike.count() >= HOURLY_INCIDENTS_MAX
    }

    pub(crate) fn run_for(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.second += 1;
            SECONDS.set(SECONDS.get() + 1);
            let is_new = |it: &Machine| it.is_connected() && !it.was_connected;
            let has_reconnected = self.machines.iter().any(is_new);
            for node in 0..self.machines.len() {
                self.machines[node].was_connected = self.machines[node].is_connected();
                if !self.machines[node].is_stopped {
                    self.keep_time(node);
                    self.reprobe_after_cut(node);
                    self.probe(node);
                    let since = if has_reconnected { LocalTime(0) } else { self.now(node).local };
                    self.report(node, since);
                }
            }
            self.send();
            self.lead();
            self.replicate();
        }
    }

    /// The master's heartbeat, and a look of each node at its copy of the record.
    fn replicate(&mut self) {
        let master = self.master.as_ref().map(|master| master.node);
        for node in 0..self.machines.len() {
            let now = self.now(node);
            let machine = &mut self.machines[node];
            if master == Some(node)
                || master.is_some() && machine.is_connected() && !machine.is_lagging
            {
                machine.replica.confirm(&self.committed, now);
            }
            if !machine.is_stopped {
                machine.replica.observe(now);
            }
        }
    }

    fn reprobe_after_cut(&mut self, node: usize) {
        let Some(master) = &self.master else { return };
        let machine = &mut self.machines[node];
        let Some(returned) = machine.reports.heard_since(&node_name(master.node)) else { return };
        if machine.master_heard_since.is_some_and(|known| returned <= known) {
            return;
        }

        machine.master_heard_since = Some(returned);
        for (check, schedule) in self.config.checks.values().zip(&mut machine.schedules) {
            if let Some(schedule) = schedule {
                schedule.repeat_failure_after_cut(check, returned);
            }
        }
    }

    /// Every node probes the checks whose incidents have outlasted planned work in the `next` record.
    fn reprobe_after_planned_work(&mut self, next: &Record) {
        for name in next.overrun_since(&self.committed) {
            for node in 0..self.machines.len() {
                let now = self.now(node).local;
                if let Some(schedule) = &mut self.machines[node].schedules[index_of(name)] {
                    schedule.probe_early_unless(ProbeOutcome::Up, now);
                }
            }
        }
    }

    fn probe(&mut self, node: usize) {
        let now = self.now(node);
        let is_gateway_down = self.targets.first().is_some_and(|it| it.is_down);
        let machine = &mut self.machines[node];
        let checks = self.config.checks.values().zip(&mut self.targets);
        for ((check, target), schedule) in checks.zip(&mut machine.schedules) {
            let Some(schedule) = schedule.as_mut().filter(|it| it.due() <= Some(now.local)) else {
                continue;
            };
            let fails = target.fails_for(node, check, is_gateway_down)
                || machine.has_no_uplink
                || machine.has_no_resolver
                || target.glitches[node] > 0;
            let is_next_to_fail = target.warns && target.fails_by_turns && !fails;
            target.glitches[node] = target.glitches[node].saturating_sub(1);
            target.glitches[node] += u8::from(is_next_to_fail);
            target.probes.push(self.second);
            let result = match (machine.cannot_probe, fails) {
                (true, _) => ProbeResult::new(ProbeOutcome::Error, "no socket"),
                (false, true) => ProbeResult {
                    has_answer: target.has_error_page,
                    cannot_connect: !target.has_error_page && !machine.has_no_resolver,
                    keeps_interval: target.is_costly,
                    ..ProbeResult::new(ProbeOutcome::Down, "500\r\nTo: \u{1b}[2J")
                },
                (false, false) if target.warns || target.slow_for.contains(&node) => {
                    ProbeResult::new(
                        ProbeOutcome::Warning,
                        if target.expires { "it expires; slow" } else { "slow" },
                    )
                }
                (false, false) => ProbeResult {
                    is_own_address: target.host == Some(node),
                    ..ProbeResult::new(ProbeOutcome::Up, "")
                },
            };
            schedule.begin(now);
            schedule.finish(check, result, now);
        }
    }

    /// Sends what `from` has observed at `since` or later.
    fn report(&mut self, from: usize, since: LocalTime) {
        let machine_time = self.machine_time(from);
        let clock = self.machines[from].clock.sample(machine_time);
        let sender = &self.machines[from];
        let observations = self.config.checks.keys().zip(&sender.schedules).filter_map(|it| {
            let observation = it.1.as_ref()?.observation().filter(|it| it.probed >= since)?;
            Some((it.0.clone(), observation.clone()))
        });
        let sent = self.now(from).local;
        let observations = observations.collect();
        let batch =
            ObservationBatch { revision: self.revision, sent, clock: Some(clock), observations };
        let name = sender.name.clone();
        let is_connected = sender.is_connected() && !sender.is_behind_peer;
        for to in 0..self.machines.len() {
            let now = self.now(to).local;
            let receiver = &mut self.machines[to];
            if to == from || is_connected && receiver.is_connected() {
                receiver.clock.receive(&name, clock, now);
                receiver.clocks_heard |= 1 << from;
                for (check, outcome) in receiver.reports.receive(&name, batch.clone(), now) {
                    let schedule = &mut receiver.schedules[index_of(&check)];
                    schedule.iter_mut().for_each(|it| it.probe_early_unless(outcome, now));
                }
            }
        }
    }

    fn lead(&mut self) {
        let Some(mut master) = self.master.take() else { return };
        let now = self.now(master.node);
        let coordinator = &mut master.coordinator;
        for machine in self.machines.iter().filter(|machine| machine.is_connected()) {
            machine
                .sender
                .receipts
                .iter()
                .for_each(|it| coordinator.receive(&self.config, it, now));
        }
        match master.proposal.take() {
            Some(_) if self.are_commits_refused => coordinator.proposal_failed(),
            Some(record) => {
                self.reprobe_after_planned_work(&record);
                self.committed = record;
                coordinator.proposal_committed();
            }
            None => {}
        }
        coordinator.step(&self.config, &self.machines[master.node].reports, &self.windows, now);
        master.proposal = coordinator.propose(now);
        self.machines[master.node].sender.begin(coordinator.release(now));
        self.heartbeats += u64::from(coordinator.take_heartbeat(Duration::from_secs(60), now));
        self.master = Some(master);
    }
}

//! A simulated cluster that runs the real monitoring logic in steps of one second.
//!
//! `World` replaces the daemon, the network, the probed targets and the alert providers. In each
//! second the nodes probe, exchange their results and send messages. Then the master updates the
//! record, and the other nodes receive the committed version. Tests inject faults by setting the
//! fields of `Machine` and `Target`.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use super::replica::Replica;
pub(crate) use super::sending::{Arrival, Provider, RETRY_AFTER, Route, Sender};
use crate::checks::uncounted::reprobe_uncounted;
use crate::checks::uplink::recovered_at;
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
use quorate_protocol::jobs::JobRecord;
use quorate_protocol::text::Name;
use quorate_protocol::time::{LocalTime, WallTime};

thread_local! {
    /// The total number of seconds that have been simulated on this thread.
    pub(super) static SECONDS: Cell<u64> = const { Cell::new(0) };
}

/// One simulated node, with its faults and the state of its daemon.
#[derive(Default)]
pub(crate) struct Machine {
    pub(super) name: Name,
    /// Whether the node's daemon is dead or frozen.
    pub(crate) is_stopped: bool,
    /// Whether the node has lost its connections to the other nodes.
    pub(crate) is_cut_off: bool,
    /// Whether the node can be reached only through a peer that relays messages. The peer relays
    /// the committed record, the master's permission to send an alert, and the outcome of that
    /// send. It does not relay the node's probe results.
    pub(crate) is_behind_peer: bool,
    /// Whether the node is unable to reach any target.
    pub(crate) has_no_uplink: bool,
    /// Whether the node's name server is down, so that it cannot resolve any target.
    pub(crate) has_no_resolver: bool,
    /// Whether the node's probes fail to run at all. They then return an error, which counts as
    /// neither up nor down.
    pub(crate) cannot_probe: bool,
    /// How far the machine's wall clock is ahead of the true time, in milliseconds.
    pub(crate) clock_ahead: i64,
    /// The second in which the machine booted, unless that was long before the simulation began.
    pub(crate) booted: Option<u64>,
    /// Whether the node knows the master but receives none of its commits.
    pub(crate) is_lagging: bool,
    pub(crate) replica: Replica,
    /// A bit mask in which bit `n` is set if this node has received a clock sample from node `n`
    /// since this node started.
    pub(crate) clock_samples_from: u8,
    clock: ClusterClock,
    /// The newest timestamp in the committed monitoring record, at the time of the last call of
    /// `clock.follow`. It is used to skip that call while the timestamp is unchanged.
    followed: Option<WallTime>,
    /// How far this node's cluster time is ahead of the true time, in milliseconds.
    time_ahead: i64,
    /// The probe schedule of each check, or `None` if this node does not probe the check.
    schedules: Vec<Option<ProbeSchedule>>,
    reports: ReportTable,
    pub(crate) sender: Sender,
    /// Whether the node was connected in the previous second.
    was_connected: bool,
    /// Since when this node has received the master's reports without interruption.
    master_reporting_since: Option<LocalTime>,
}

impl Machine {
    pub(crate) fn is_connected(&self) -> bool {
        !self.is_stopped && !self.is_cut_off
    }
}

/// The simulated target of one check.
#[derive(Clone, Default)]
pub(crate) struct Target {
    pub(crate) is_down: bool,
    /// Whether the nodes can reach the target even while the uplink or the target's dependencies
    /// are down.
    pub(crate) is_in_lan: bool,
    /// Whether the target answers at a private address.
    pub(crate) is_nearby: bool,
    pub(crate) address: Option<IpAddr>,
    /// Whether the target's machine refuses connections while the target is down.
    pub(crate) refuses: bool,
    /// The node on which the target runs, if any.
    pub(crate) host: Option<usize>,
    /// The nodes that cannot reach the target even while it is up.
    pub(crate) hidden_from: Vec<usize>,
    /// Whether a failed probe gets an error response, rather than a timeout.
    pub(crate) has_error_page: bool,
    /// The reason that a failed probe gives. The default contains control characters, so that tests
    /// can check that they are removed (N7).
    pub(crate) reason: Option<&'static str>,
    /// Whether a probe that gets no response has connected first.
    pub(crate) hangs: bool,
    /// Whether failed probes are too costly to repeat faster than the normal interval. Real
    /// examples are a probe that runs a program, and a target that rejects the password.
    pub(crate) is_costly: bool,
    /// For each node, how many of its next probes fail even though the target is up.
    pub(crate) glitches: [u8; 5],
    /// Whether probes return a warning while the target is not down.
    pub(crate) warns: bool,
    /// Whether a probe that returns a warning also reports an upcoming expiry. The warning's text
    /// is then "it expires; slow" instead of "slow".
    pub(crate) expires: bool,
    /// The nodes whose probes return a warning even while `warns` is false.
    pub(crate) slow_for: Vec<usize>,
    /// Whether every second probe of each node fails while `warns` is set.
    pub(crate) fails_by_turns: bool,
    /// The seconds in which the target was probed.
    pub(crate) probes: Vec<u64>,
}

impl Target {
    /// Returns whether a probe from `node` fails. It does if the target is down, is behind a
    /// gateway that is down, or is hidden from that node.
    fn fails_for(&self, node: usize, check: &CheckPolicy, is_gateway_down: bool) -> bool {
        let is_behind = (!check.needs.is_empty() || check.may_need_uplink) && !self.is_in_lan;
        self.is_down || (is_gateway_down && is_behind) || self.hidden_from.contains(&node)
    }
}

pub(crate) struct Master {
    pub(crate) node: usize,
    pub(super) coordinator: Coordinator,
    /// The record that the master has proposed. It is committed in the next second.
    pub(crate) proposal: Option<Arc<Record>>,
}

/// A committed record, together with the newest timestamp in it.
#[derive(Default)]
struct LatestTime {
    record: Arc<Record>,
    time: WallTime,
}

/// The whole simulated cluster. `targets` and `providers` are in the order of the checks and
/// contacts in `config`.
#[derive(Default)]
pub(crate) struct World {
    pub(crate) second: u64,
    pub(crate) config: MonitorConfig,
    /// The number of edits of the configuration so far.
    pub(crate) revision: u64,
    pub(crate) machines: Vec<Machine>,
    pub(crate) targets: Vec<Target>,
    pub(crate) providers: Vec<Provider>,
    /// The checks that are currently in a maintenance window.
    pub(crate) windows: BTreeSet<Name>,
    pub(crate) term: u64,
    pub(crate) master: Option<Master>,
    pub(crate) committed: Arc<Record>,
    /// Whether every proposal of the master fails instead of being committed.
    pub(crate) are_commits_refused: bool,
    /// The messages that have reached a provider, oldest first.
    pub(crate) arrivals: Vec<Arrival>,
    /// How many heartbeats the masters have sent to the dead man's switch, an external service that
    /// alerts if they stop.
    pub(crate) heartbeats: u64,
    /// Caches the newest timestamp in `committed`. As in the real daemon, it is computed only once
    /// per commit.
    latest_time: LatestTime,
}

/// Returns the name of a node, such as `n0`. The names are cached, because clones of one `Name`
/// share an allocation, which makes them faster to compare.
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

/// Returns the number in the name of a check or contact, which is its index. The suffix that a
/// rename adds is ignored, so both `t0001` and `t0001r2` give 1.
pub(crate) fn index_of(name: &str) -> usize {
    name[1..].split('r').next().unwrap().parse().unwrap()
}

/// Returns the correct wall-clock time for a simulated second.
pub(crate) fn true_time(second: u64) -> WallTime {
    WallTime(1_800_000_000_000 + second * 1000)
}

/// Returns a configuration in which every check runs every three seconds. Every contact receives
/// the notices of every check immediately.
pub(crate) fn config(nodes: usize, checks: usize, contacts: usize) -> MonitorConfig {
    let check = CheckPolicy {
        every: Duration::from_secs(3),
        timeout: Duration::from_secs(1),
        confirm: Duration::from_secs(1),
        notify: (0..contacts).map(contact_name).collect(),
        ..CheckPolicy::new((0..nodes).map(node_name).collect())
    };
    let contact = ContactPolicy { combine: None, ..ContactPolicy::default() };
    let definition =
        |index| Definition { fingerprint: index as u32, target: Some(index as u32), was: None };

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
    /// Makes the first check the uplink check, and puts all other targets behind that uplink.
    pub(crate) fn set_uplink(&mut self) {
        self.edit(|config| {
            config.uplink = Some(check_name(0));
            config.checks.values_mut().skip(1).for_each(|check| check.may_need_uplink = true);
        });
    }

    /// Creates a healthy cluster with node 0 as master.
    ///
    /// The first target acts as a gateway: while it is down, every check that `needs` another check
    /// fails too.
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

    /// Returns the cluster time and the monotonic time of `node`. Each node's monotonic clock has a
    /// different origin.
    pub(crate) fn now(&self, node: usize) -> Now {
        let ms = self.second * 1000;
        let wall = WallTime(
            true_time(self.second).0.saturating_add_signed(self.machines[node].time_ahead),
        );
        let local = match self.machines[node].booted {
            Some(second) => ms - second * 1000,
            None => ms + 1_000_000 * (node as u64 + 1),
        };
        Now { wall, local: LocalTime(local) }
    }

    /// Returns the time of `node` according to its own wall clock, which may be wrong.
    fn machine_time(&self, node: usize) -> Now {
        let wall = true_time(self.second).0.saturating_add_signed(self.machines[node].clock_ahead);
        Now { wall: WallTime(wall), ..self.now(node) }
    }

    /// Updates the cluster time of `node`. The value stays in effect until the next second.
    fn update_cluster_time(&mut self, node: usize) {
        if !Arc::ptr_eq(&self.latest_time.record, &self.committed) {
            self.latest_time =
                LatestTime { record: self.committed.clone(), time: self.committed.latest_time() };
        }

        let now = self.machine_time(node);
        let nodes = self.machines.len();
        let recorded = self.latest_time.time;
        let machine = &mut self.machines[node];
        if machine.followed != Some(recorded) {
            machine.followed = Some(recorded);
            machine.clock.follow((0..nodes).map(node_name).collect(), recorded);
        }

        machine.time_ahead =
            machine.clock.read(now).wall.0 as i64 - true_time(self.second).0 as i64;
    }

    /// Commits a change to the configuration. All nodes apply the new revision immediately.
    pub(crate) fn edit(&mut self, change: impl FnOnce(&mut MonitorConfig)) {
        let before = self.config.clone();
        change(&mut self.config);
        self.revision += 1;

        // Discard the results and the schedule of every check that has changed.
        for node in 0..self.machines.len() {
            let first_probe = self.now(node).local;
            let machine = &mut self.machines[node];
            for (index, (name, check)) in self.config.checks.iter().enumerate() {
                if before.checks.get(name) != Some(check)
                    || before.definitions.checks.get(name)
                        != self.config.definitions.checks.get(name)
                {
                    machine.reports.reset(name, self.revision);
                    machine.schedules[index] =
                        ProbeSchedule::new(name, check, &machine.name, first_probe);
                }
            }
            machine.reports.retain(self.revision, |name| self.config.checks.contains_key(name));
        }
    }

    /// Restarts the daemon on `node`, which loses all of its in-memory state.
    pub(crate) fn restart(&mut self, node: usize) {
        self.master.take_if(|master| master.node == node);

        let first_probe = self.now(node).local;
        let machine = &mut self.machines[node];
        let schedule =
            |(name, check): (&Name, _)| ProbeSchedule::new(name, check, &machine.name, first_probe);
        machine.schedules = self.config.checks.iter().map(schedule).collect();
        machine.reports = ReportTable::default();
        machine.sender.restart();
        machine.is_stopped = false;
        machine.was_connected = false;
        machine.clock = ClusterClock::new(machine.name.clone());
        machine.clock_samples_from = 0;
        machine.followed = None;
        machine.replica.restart();

        self.update_cluster_time(node);
    }

    /// Ends the master's lease, which leaves the cluster without a master.
    pub(crate) fn end_mastership(&mut self) {
        self.master = None;
    }

    /// Makes `node` the master of a new term. The previous master's pending proposal is lost.
    pub(crate) fn elect(&mut self, node: usize) {
        self.end_mastership();
        self.term += 1;
        self.update_cluster_time(node);

        let name = self.machines[node].name.clone();
        let committed = self.committed.clone();
        let mut coordinator = Coordinator::new(self.term, name, committed, self.now(node));
        coordinator.set_voters(self.machines.iter().map(|it| it.name.clone()).collect());
        self.master = Some(Master { node, coordinator, proposal: None });
    }

    /// Passes a command to the master. Panics if there is no master, or if the master refuses the
    /// command.
    pub(crate) fn command(&mut self, command: MonitorCommand) {
        self.try_command(command).unwrap();
    }

    pub(crate) fn try_command(&mut self, command: MonitorCommand) -> Result<(), CommandRefusal> {
        let now = self.now(self.master.as_ref().unwrap().node);
        self.master.as_mut().unwrap().coordinator.command(&self.config, command, now)
    }

    /// Rejects the master's pending proposal as too large.
    pub(crate) fn reject_as_too_large(&mut self) {
        let master = self.master.as_mut().unwrap();
        master.proposal = None;
        master.coordinator.proposal_too_large();
    }

    /// Passes the committed record of the cluster's jobs to the master.
    pub(crate) fn report_jobs(&mut self, jobs: &JobRecord) {
        let now = self.now(self.master.as_ref().unwrap().node);
        self.master.as_mut().unwrap().coordinator.apply_job_reports(&self.config, jobs, now);
    }

    /// Returns whether a probe from `node` to the target at `index` fails, ignoring
    /// `Target::glitches`. Target 0 is the gateway, whose failure also affects the targets behind
    /// it.
    pub(super) fn fails_for(&self, index: usize, node: usize) -> bool {
        let check = self.config.checks.values().nth(index).unwrap();
        self.targets[index].fails_for(node, check, self.targets[0].is_down)
    }

    pub(crate) fn state(&self, check: usize) -> CheckState {
        self.committed.state_of(&Subject::Check(check_name(check), None))
    }

    /// Returns whether `incident` was preceded by at least `HOURLY_INCIDENTS_MAX` similar
    /// incidents. Similar means the same subject and the same kind (warning or outage). The alert
    /// about such an incident may be postponed until a summary is sent.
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

            // When any node reconnects, every node resends all of its probe results, not only the
            // new ones.
            let is_new = |it: &Machine| it.is_connected() && !it.was_connected;
            let has_reconnected = self.machines.iter().any(is_new);
            for node in 0..self.machines.len() {
                self.machines[node].was_connected = self.machines[node].is_connected();
                if !self.machines[node].is_stopped {
                    self.update_cluster_time(node);
                    self.reprobe_after_cut(node);
                    self.reprobe_uncounted(node);
                    self.probe(node);
                    let since = if has_reconnected { LocalTime(0) } else { self.now(node).local };
                    self.report(node, since);
                }
            }

            self.send();
            self.run_master();
            self.replicate();
        }
    }

    /// Delivers the committed record to the nodes, as the master's heartbeat would. Then each
    /// running node processes its own copy.
    fn replicate(&mut self) {
        let master = self.master.as_ref().map(|master| master.node);
        for node in 0..self.machines.len() {
            let now = self.now(node);
            let machine = &mut self.machines[node];
            let follows_master = master.is_some() && machine.is_connected() && !machine.is_lagging;
            if master == Some(node) || follows_master {
                machine.replica.confirm(&self.committed, now);
            }

            if !machine.is_stopped {
                machine.replica.observe(now);
            }
        }
    }

    /// Makes `node` repeat its failed probes if it has just regained contact with the master.
    fn reprobe_after_cut(&mut self, node: usize) {
        let Some(master) = &self.master else { return };
        let machine = &mut self.machines[node];
        let Some(returned) = machine.reports.reporting_since(&node_name(master.node)) else {
            return;
        };
        if machine.master_reporting_since.is_some_and(|known| returned <= known) {
            return;
        }

        machine.master_reporting_since = Some(returned);
        for (check, schedule) in self.config.checks.values().zip(&mut machine.schedules) {
            if let Some(schedule) = schedule {
                schedule.repeat_failure_after_cut(check, returned);
            }
        }
    }

    /// Makes `node` repeat the probes that have changed its outcome without changing the verdict.
    fn reprobe_uncounted(&mut self, node: usize) {
        let now = self.now(node).local;
        let machine = &mut self.machines[node];
        let checks = self.config.checks.iter().zip(&mut machine.schedules);
        let probed =
            checks.filter_map(|((name, check), schedule)| Some((name, check, schedule.as_mut()?)));
        reprobe_uncounted(probed, &machine.name, &self.committed, &machine.reports, now);
    }

    /// Makes every node repeat its failed probes if the uplink has recovered in `next`, the record
    /// that is about to be committed.
    fn reprobe_after_uplink(&mut self, next: &Record) {
        if recovered_at(next, &self.config) <= recovered_at(&self.committed, &self.config) {
            return;
        }
        for node in 0..self.machines.len() {
            let now = self.now(node).local;
            for schedule in self.machines[node].schedules.iter_mut().flatten() {
                schedule.probe_early_unless(ProbeOutcome::Up, now);
            }
        }
    }

    /// Makes every node probe a check early if planned work on it (a maintenance window or a
    /// silence) has just ended and its incident is still open.
    ///
    /// Such checks are found by comparing the committed record with `next`, which is about to be
    /// committed.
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

    /// Tests the check at `index` on all of its nodes, as `quorate check test` does.
    pub(crate) fn test_check(&mut self, index: usize) {
        for node in 0..self.machines.len() {
            let fails = self.fails_for(index, node);
            let outcome = if fails { ProbeOutcome::Down } else { ProbeOutcome::Up };
            let now = self.now(node).local;
            if let Some(schedule) = &mut self.machines[node].schedules[index] {
                schedule.probe_after_test(outcome, now);
            }
        }
    }

    /// Runs the probes that are due on `node`.
    fn probe(&mut self, node: usize) {
        let now = self.now(node);
        let is_gateway_down = self.targets.first().is_some_and(|it| it.is_down);
        let machine = &mut self.machines[node];
        let checks = self.config.checks.values().zip(&mut self.targets);

        for ((check, target), schedule) in checks.zip(&mut machine.schedules) {
            let Some(schedule) = schedule else { continue };
            if schedule.due().is_some_and(|due| due > now.local) {
                continue;
            }

            let fails = target.fails_for(node, check, is_gateway_down)
                || machine.has_no_uplink
                || machine.has_no_resolver
                || target.glitches[node] > 0;
            // With `fails_by_turns`, probes alternate between a warning and a failure. So after a
            // warning, the node's next probe must fail.
            let is_next_to_fail = target.warns && target.fails_by_turns && !fails;
            target.glitches[node] = target.glitches[node].saturating_sub(1);
            target.glitches[node] += u8::from(is_next_to_fail);
            target.probes.push(self.second);

            let result = match (machine.cannot_probe, fails) {
                (true, _) => ProbeResult::new(ProbeOutcome::Error, "no socket"),
                (false, true) => ProbeResult {
                    has_answer: target.has_error_page,
                    cannot_connect: !target.has_error_page
                        && !target.hangs
                        && !machine.has_no_resolver,
                    is_port_closed: target.refuses,
                    is_nearby: target.refuses && target.is_nearby,
                    is_resolved: !machine.has_no_resolver,
                    keeps_interval: target.is_costly,
                    ..ProbeResult::new(
                        ProbeOutcome::Down,
                        target.reason.unwrap_or("500\r\nTo: \u{1b}[2J"),
                    )
                },
                (false, false) if target.warns || target.slow_for.contains(&node) => {
                    ProbeResult::new(
                        ProbeOutcome::Warning,
                        if target.expires { "it expires; slow" } else { "slow" },
                    )
                }
                (false, false) => ProbeResult {
                    is_own_address: target.host == Some(node),
                    is_nearby: target.is_nearby,
                    address: target.address,
                    ..ProbeResult::new(ProbeOutcome::Up, "")
                },
            };

            schedule.begin(now);
            schedule.finish(check, result, now);
        }
    }

    /// Sends the probe results of node `from` to every node that it can reach, including itself.
    /// Only the results from `since` or later are sent.
    fn report(&mut self, from: usize, since: LocalTime) {
        let machine_time = self.machine_time(from);
        let clock = self.machines[from].clock.sample(machine_time);

        let sender = &self.machines[from];
        let schedules = self.config.checks.keys().zip(&sender.schedules);
        let observations = schedules.filter_map(|(check, schedule)| {
            let observation = schedule.as_ref()?.observation().filter(|it| it.probed >= since)?;
            Some((check.clone(), observation.clone()))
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
            if to == from || (is_connected && receiver.is_connected()) {
                receiver.clock.receive(&name, clock, now);
                receiver.clock_samples_from |= 1 << from;
                for (check, outcome) in receiver.reports.receive(&name, batch.clone(), now) {
                    // A node probes at once if a peer reports a result that differs from its own.
                    if let Some(schedule) = &mut receiver.schedules[index_of(&check)] {
                        schedule.probe_early_unless(outcome, now);
                    }
                }
            }
        }
    }

    /// Runs one second of the master: collects the results of sending, commits the pending
    /// proposal, and makes the next decisions.
    fn run_master(&mut self) {
        let Some(mut master) = self.master.take() else { return };
        let now = self.now(master.node);
        let coordinator = &mut master.coordinator;

        for machine in self.machines.iter().filter(|machine| machine.is_connected()) {
            for receipt in &machine.sender.receipts {
                coordinator.receive(&self.config, receipt, now);
            }
        }

        match master.proposal.take() {
            Some(_) if self.are_commits_refused => coordinator.proposal_failed(),
            Some(record) => {
                self.reprobe_after_planned_work(&record);
                self.reprobe_after_uplink(&record);
                self.committed = record;
                coordinator.proposal_committed();
            }
            None => {}
        }

        coordinator.step(&self.config, &self.machines[master.node].reports, &self.windows, now);
        master.proposal = coordinator.propose(now);
        self.machines[master.node].sender.begin(coordinator.release(now));
        self.heartbeats += u64::from(coordinator.take_heartbeat(Duration::from_mins(1), now));
        self.master = Some(master);
    }
}

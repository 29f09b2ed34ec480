//! A simulation of random faults in a cluster that monitors itself.
//!
//! The faults are crashes, clean stops, network partitions and probes that cannot run. Each fault
//! lasts for a while. The invariant is that a lost voter, or a check that no node can probe, is
//! reported as long as some running voter can reach the contact. Each problem must be reported only
//! once, and there must be no false alerts.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_protocol::time::WallTime;
use quorate_protocol::types::Rng;

use super::watching::{self, ReceivedNotice, WatchedWorld, node_name};
use super::world::check_name;
use crate::record::{CheckState, Incident, NoticeKind, Subject};

/// How long a voter may be unreachable before it is reported (`watch.nodes`), in seconds.
const SILENT: u64 = 8;
/// How long a voter may be without a master before it sends an alert (`watch.quorum`), in seconds.
const MASTERLESS: u64 = 12;
/// The time allowed for a reboot after a clean stop (`watch.reboot`), in seconds.
const REBOOT: u64 = 40;
/// The margin, in seconds, that is added to the deadlines for alerts. It allows for a newly elected
/// master to wait for the nodes' reports, to commit the incident, and to have the alert delivered.
const SLACK: u64 = 15;
/// The deadline, in seconds, for reporting a check that is down or cannot be probed. It is the sum
/// of three parts:
/// - the time for the first probes,
/// - three probe intervals, which is how long a check may stay without a verdict,
/// - `SLACK`.
const UNWATCHED_WITHIN: u64 = 55;
/// The longest time, in seconds, that a node without a master waits before it retries a failed
/// alert.
const RETRY_WITHIN: u64 = 60;
/// For how many seconds a target may still be shown as up when no node sees it up any more. This
/// allows for old probe results to expire, and for a new master to collect its first results.
const UNSEEN_WITHIN: u64 = 30;
/// How many seconds to wait until a flapping check counts as stable again.
const FLAPPING_WINDOW: u64 = 1800;

/// The maximum time, in seconds, from a fault or repair until the master has committed the
/// resulting change to the monitoring record.
const COMMITTED_WITHIN: u64 = 4;
/// The number of outages after which the target counts as flapping.
const FLAPPING_OUTAGES: u32 = 3;

/// What the contact knows about one incident.
#[derive(Debug)]
struct ReportedIncident {
    subject: Subject,
    has_ended: bool,
}

/// A fault to inject, or a repair. If it concerns a single node, that node is chosen at random.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    Crash,
    CleanStop,
    /// Starts the node's daemon, or restarts it if it is running.
    Start,
    /// Moves the node to this side of a network partition.
    MoveTo {
        side: usize,
    },
    ToggleStandby,
    ToggleSending,
    /// Keeps all nodes from probing, except for the first `spared` nodes.
    StopProbes {
        spared: usize,
    },
    ToggleTarget,
    RepairAll,
}

struct Run {
    rng: Rng,
    world: WatchedWorld,
    /// The second in which the last fault was injected or repaired.
    changed: u64,
    /// Whether the cluster has to monitor itself, which it does from its first master on.
    is_active: bool,
    /// For each node, whether its copy of the record has to say that the cluster monitors itself.
    knows_of_watching: Vec<bool>,
    /// `last_seen[a][b]` is the last second in which node `a` could reach node `b`.
    last_seen: Vec<Vec<u64>>,
    /// For each node, whether it stopped cleanly while connected to the current master.
    is_rebooting: Vec<bool>,
    /// For each node, how many lost-quorum alerts it has sent since it last had a master. The
    /// simulation asserts that this is at most one. `None` disables that assertion, for example for
    /// a node that was cut off together with other nodes.
    reports_alone: Vec<Option<u32>>,
    /// The number of the newest incident that has been checked.
    last_incident: u64,
    /// The incidents that were reported to the contact, by number.
    reported: BTreeMap<u64, ReportedIncident>,
    /// How many of the contact's notices have been checked.
    notices_checked: usize,
    /// How many times the target has gone down.
    outages: u32,
}

/// Runs the simulation with the random seed `seed`, and panics if an invariant is violated. Returns
/// how many alerts were sent about each of three subjects: lost voters, lost quorums, and checks
/// that could not be probed.
pub(super) fn run_seed(seed: u64) -> [usize; 3] {
    let mut run = Run::new(seed);
    // In some runs, a voter is away from the beginning, so that the master never reaches it.
    if run.below(4) == 0 {
        let absent = run.below(run.node_count());
        run.world.crash(absent);
    }
    run.run_without_faults(6);

    // Run 3 to 7 rounds. Each round injects or repairs one or two faults, and then runs for a
    // random time without further changes.
    for _ in 0..3 + run.below(5) {
        (0..=run.below(2)).for_each(|_| run.strike());
        let seconds = [3, 10, 30, 70, 150][run.below(5)];
        run.run_without_faults(seconds);
    }

    run.repair();
    run.run_without_faults(60);
    // A target that has had `FLAPPING_OUTAGES` outages counts as flapping, which delays its
    // recovery notice (M5). Run long enough for that notice to arrive.
    if run.outages >= FLAPPING_OUTAGES {
        run.run_without_faults(FLAPPING_WINDOW);
    }

    let open: Vec<_> = run.reported.values().filter(|it| !it.has_ended).collect();
    assert!(open.is_empty(), "some alerts were never followed by a recovery: {open:?}");

    let count = |is_match: fn(&Subject) -> bool| {
        run.reported.values().filter(|incident| is_match(&incident.subject)).count()
    };
    [
        count(|it| matches!(it, Subject::Node(_))),
        count(|it| matches!(it, Subject::Quorum(_))),
        count(|it| matches!(it, Subject::Unwatched(..))),
    ]
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let nodes = [2, 3, 3, 4, 5][rng.bits() as usize % 5];
        let mut config = watching::config(nodes, 1);
        config.watch.nodes = Some(Duration::from_secs(SILENT));
        config.watch.quorum = Some(Duration::from_secs(MASTERLESS));
        config.watch.reboot = Duration::from_secs(REBOOT);

        Self {
            rng,
            world: WatchedWorld::new(config),
            changed: 0,
            is_active: false,
            knows_of_watching: vec![false; nodes],
            last_seen: vec![vec![0; nodes]; nodes],
            is_rebooting: vec![false; nodes],
            reports_alone: vec![Some(0); nodes],
            last_incident: 0,
            reported: BTreeMap::new(),
            notices_checked: 0,
            outages: 0,
        }
    }

    /// Returns a random number in `0..limit`.
    fn below(&mut self, limit: usize) -> usize {
        self.rng.bits() as usize % limit
    }

    fn node_count(&self) -> usize {
        self.last_seen.len()
    }

    fn draw_fault(&mut self) -> Fault {
        // Only `MoveTo` and `StopProbes` use `parameter`, but it is drawn for every fault.
        let parameter = self.below(3);
        match self.below(13) {
            0 | 1 => Fault::Crash,
            2 => Fault::CleanStop,
            3 | 4 => Fault::Start,
            5..=7 => Fault::MoveTo { side: parameter },
            8 => Fault::ToggleStandby,
            9 => Fault::ToggleSending,
            10 => Fault::StopProbes { spared: parameter },
            11 => Fault::ToggleTarget,
            _ => Fault::RepairAll,
        }
    }

    /// Injects or repairs one random fault.
    fn strike(&mut self) {
        let nodes = self.node_count();
        let node = self.below(nodes);
        let fault = self.draw_fault();

        let master = self.world.master_node();
        let world = &mut self.world;
        let is_connected_follower =
            master.is_some_and(|it| it != node && world.side_of(it).contains(&node));

        match fault {
            Fault::Crash => world.crash(node),
            Fault::CleanStop => world.stop(node),
            Fault::Start => world.start(node),
            Fault::MoveTo { side } => {
                // The simulation requires that only side 0 of a partition has a majority. If this
                // node would give `side` a majority, move it to side 0 instead.
                let side_size = world.watchers.iter().filter(|it| it.side == side).count();
                world.move_to(node, if (side_size + 1) * 2 > nodes { 0 } else { side });
            }
            Fault::ToggleStandby => world.watchers[node].is_standby ^= true,
            Fault::ToggleSending => world.watchers[node].cannot_send ^= true,
            Fault::StopProbes { spared } => {
                world.machines.iter_mut().skip(spared).for_each(|it| it.cannot_probe = true);
            }
            Fault::ToggleTarget => {
                world.targets[0].is_down ^= true;
                self.outages += u32::from(world.targets[0].is_down);
            }
            Fault::RepairAll => self.repair(),
        }

        // `is_rebooting` marks the followers whose clean stop the master has seen. The master must
        // give them time to reboot before it reports them. A master that is itself hit by a fault
        // may forget those stops, so clear all marks in that case.
        self.is_rebooting[node] = fault == Fault::CleanStop && is_connected_follower;
        if master == Some(node) {
            self.is_rebooting.fill(false);
        }
    }

    /// Starts and reconnects all nodes, and brings the target up. Nodes that are on standby stay
    /// that way.
    fn repair(&mut self) {
        for node in 0..self.node_count() {
            if self.world.machines[node].is_stopped {
                self.world.start(node);
            }
            self.world.move_to(node, 0);
            self.world.machines[node].cannot_probe = false;
            self.world.watchers[node].cannot_send = false;
        }

        self.world.targets[0].is_down = false;
        self.is_rebooting.fill(false);
    }

    /// Runs for `seconds` without further faults, and checks the invariants after each second.
    fn run_without_faults(&mut self, seconds: u64) {
        self.changed = self.world.second;
        for _ in 0..seconds {
            let term = self.world.term;
            self.world.run_for(1);
            if term != self.world.term {
                self.is_rebooting.fill(false);
            }

            self.update_history();
            self.check_new_incidents();
            while let Some(notice) = self.world.received_notices.get(self.notices_checked).cloned()
            {
                self.check_notice(&notice);
                self.notices_checked += 1;
            }

            if self.is_active {
                self.check_voters();
            }
            self.check_sides();
            self.check_target();
        }
    }

    /// Records which nodes can reach each other and a master in this second.
    fn update_history(&mut self) {
        let world = &self.world;
        self.is_active |= world.master_node().is_some();

        for node in 0..self.node_count() {
            let side = world.side_of(node);
            side.iter().for_each(|other| self.last_seen[node][*other] = world.second);

            if world.master_node().is_some_and(|master| side.contains(&master)) {
                // The node can reach a master, so reset its count of lost-quorum alerts. Right
                // after a fault or repair, however, the master may not have committed the change
                // yet. During that time, store `None` to disable the assertion against duplicate
                // alerts.
                let is_settled = self.seconds_since_change() >= COMMITTED_WITHIN;
                self.reports_alone[node] = if is_settled { Some(0) } else { None };

                self.knows_of_watching[node] =
                    self.is_active && (is_settled || self.knows_of_watching[node]);
            } else if side.len() > 1 {
                self.reports_alone[node] = None;
            }
        }
    }

    /// Returns the number of seconds since the last fault was injected or repaired.
    fn seconds_since_change(&self) -> u64 {
        self.world.second - self.changed
    }

    /// Returns whether the contact has an open alert about a subject that matches `is_match`.
    fn has_open_alert(&self, is_match: impl Fn(&Subject) -> bool) -> bool {
        self.reported.values().any(|it| is_match(&it.subject) && !it.has_ended)
    }

    /// Asserts that each new self-monitoring incident in the master's proposal is justified.
    fn check_new_incidents(&mut self) {
        let Some(master) = &self.world.master else { return };
        let world = &self.world;
        let last = self.last_incident;

        for incident in master.proposal.iter().flat_map(|it| it.open_incidents()) {
            self.last_incident = self.last_incident.max(incident.number);
            if incident.number <= last || matches!(incident.subject, Subject::Check(..)) {
                continue;
            }

            let is_subject = |node: &usize| incident.subject == Subject::Node(node_name(*node));
            if let Some(node) = (0..self.node_count()).find(is_subject) {
                let delay = if self.is_rebooting[node] { REBOOT } else { SILENT };
                let silent_for = world.second - self.last_seen[master.node][node];
                assert!(silent_for + 1 >= delay, "a voter was reported before its delay expired");
                assert!(!world.watchers[node].is_standby, "a voter on standby was reported");
            }
        }
    }

    /// Asserts that a notice arrives in order, and is no duplicate.
    fn check_notice(
        &mut self,
        ReceivedNotice { by, kind, is_repetition, incident, .. }: &ReceivedNotice,
    ) {
        if *kind == NoticeKind::Down && incident.is_flapping && !is_repetition {
            assert!(self.outages >= FLAPPING_OUTAGES, "only the third outage is flapping");
        }

        // Record the notice. An incident stays ended even if its alert arrives again.
        let is_recovery = *kind == NoticeKind::Up;
        let is_known = self.reported.contains_key(&incident.number);
        let had_ended = self.reported.get(&incident.number).is_some_and(|it| it.has_ended);
        let subject = incident.subject.clone();
        let has_ended = is_recovery || had_ended;
        self.reported.insert(incident.number, ReportedIncident { subject, has_ended });

        // An alert about a lost quorum may legitimately arrive twice. For example, voter A sends
        // it, and voter B is cut off before it learns of that. B then sends the alert too.
        let is_shared = matches!(incident.subject, Subject::Quorum(_)) && !is_recovery;
        let is_in_order = if is_recovery { is_known && !had_ended } else { !is_known };
        assert!(
            is_in_order || *is_repetition || is_shared,
            "expected one alert, followed by one recovery"
        );

        if let Some(node) = *by {
            self.check_alert_without_master(node, incident);
        }
    }

    /// Asserts that an alert is not a duplicate. `node` has sent the alert about `incident` while
    /// it had no master.
    fn check_alert_without_master(&mut self, node: usize, incident: &Incident) {
        if let Some(count) = &mut self.reports_alone[node] {
            *count += 1;
            assert!(*count <= 1, "a voter reported the lost quorum twice");
        }

        // Assert that no node on this side of the partition has sent a duplicate of this alert
        // since the last fault. Two alerts are duplicates if they have the same incident number, or
        // if both incidents were opened after the fault.
        //
        // The `number` of a quorum incident is its opening time in milliseconds, so it can be
        // compared with `fault_ms`.
        let side = self.world.side_of(node);
        let since_fault = Duration::from_secs(self.seconds_since_change() + 1);
        let WallTime(fault_ms) = self.world.now(node).wall.before(since_fault);
        let from_side =
            self.world.received_notices[..self.notices_checked].iter().filter(|earlier| {
                let are_both_new = earlier.incident.number.min(incident.number) > fault_ms;
                earlier.second >= self.changed
                    && earlier.by.is_some_and(|it| side.contains(&it))
                    && (are_both_new || earlier.incident.number == incident.number)
            });
        assert_eq!(from_side.count(), 0, "one side of a partition reported the lost quorum twice");
    }

    /// Asserts that every voter which the master cannot reach is reported in time.
    fn check_voters(&self) {
        let Some(master) = self.world.master_node() else { return };
        let side = self.world.side_of(master);
        for node in (0..self.node_count()).filter(|node| !side.contains(node)) {
            let is_due = self.seconds_since_change() >= REBOOT + SLACK
                && !self.world.watchers[node].is_standby;
            let is_reported = self.has_open_alert(|it| *it == Subject::Node(node_name(node)));
            assert!(is_reported || !is_due, "a lost voter was not reported");
        }
    }

    /// Asserts that the lost quorum is reported in time whenever one side of a network partition
    /// has no master.
    fn check_sides(&self) {
        for node in (0..self.node_count()).filter(|node| !self.world.watchers[*node].cannot_send) {
            let side = self.world.side_of(node);
            let has_master = self.world.master_node().is_some_and(|it| side.contains(&it));
            // The voters that have no master take turns to send the alert, `MASTERLESS` seconds
            // apart. `turns` is a generous bound on the seconds until each has had its turn: twice
            // the time needed, plus four more turns.
            let turns = MASTERLESS * (2 * side.len() as u64 + 4);
            if !side.is_empty()
                && self.knows_of_watching[node]
                && !has_master
                && self.seconds_since_change() >= turns + RETRY_WITHIN
            {
                let is_reported = self.has_open_alert(|it| matches!(it, Subject::Quorum(_)));
                assert!(is_reported, "a side without a master sent no alert");
            }
        }
    }

    /// Asserts that a target which is down or cannot be probed is reported in time, and is not
    /// shown as up.
    fn check_target(&self) {
        let Some(master) = self.world.master_node() else { return };
        let can_probe = |node: &usize| !self.world.machines[*node].cannot_probe;
        if self.world.targets[0].is_down || !self.world.side_of(master).iter().any(can_probe) {
            let is_shown_up = matches!(self.world.state(0), CheckState::Up | CheckState::Partly);
            assert!(
                !is_shown_up || self.seconds_since_change() < UNSEEN_WITHIN,
                "the target is shown as up although no node sees it up"
            );

            let is_reported = self.has_open_alert(|it| it.check() == Some(&check_name(0)));
            let is_due = self.is_active && self.seconds_since_change() >= UNWATCHED_WITHIN;
            assert!(is_reported || !is_due, "a check that is down or unwatched was not reported");
        }
    }
}

//! One seed of a cluster that watches itself: crashes, clean stops, splits, upgrades and probes
//! that cannot run, each held for a while. The invariant: if a voter is gone or a check unwatched,
//! and a running voter reaches the contact, the contact is told; once, and of nothing else.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_protocol::types::Rng;

use super::watching::{self, Told, WatchedWorld, node_name};
use super::world::check_name;
use crate::record::{CheckState, NoticeKind, Subject};

/// The delays of `watch`, in seconds.
const SILENT: u64 = 8;
const MASTERLESS: u64 = 12;
const REBOOT: u64 = 40;
/// A new master's wait, a commit and a delivery.
const SLACK: u64 = 15;
/// The first probes, three intervals without a verdict, and the slack.
const UNWATCHED_WITHIN: u64 = 55;
/// The longest pause after a failed attempt without a master.
const RETRY_WITHIN: u64 = 60;
/// No observation counts for longer, and a new master waits no longer for one.
const UNSEEN_WITHIN: u64 = 30;
/// A flapping check has settled after this time.
const FLAPPING_WINDOW: u64 = 1800;

struct Run {
    rng: Rng,
    world: WatchedWorld,
    /// When the last fault was injected or repaired.
    changed: u64,
    /// Whether a master has seen all voters upgraded for long enough to record that.
    is_active: bool,
    /// When each node last heard each other one.
    heard: Vec<Vec<u64>>,
    /// Whether a node has stopped cleanly, in sight of a master that has been there since.
    is_rebooting: Vec<bool>,
    /// How often a node has reported the lost quorum since its last master, if it has been alone.
    reports_alone: Vec<Option<u32>>,
    last_incident: u64,
    /// Whether each incident that the contact knows of has ended.
    known: BTreeMap<u64, (Subject, bool)>,
    told_seen: usize,
    /// How often the target has gone down.
    outages: u32,
}

/// Panics if the invariant breaks. Returns the alerts about voters, quorums and unwatched checks.
pub(super) fn run_seed(seed: u64) -> [usize; 3] {
    let mut run = Run::new(seed);
    if run.below(5) == 0 {
        run.world.watchers[1].is_outdated = true;
    }
    run.hold(6);
    for _ in 0..3 + run.below(5) {
        (0..=run.below(2)).for_each(|_| run.strike());
        let seconds = [3, 10, 30, 70, 150][run.below(5)];
        run.hold(seconds);
    }
    run.repair();
    run.hold(60);
    // M5 holds back the recovery of a target that has really failed three times.
    if run.outages >= 3 {
        run.hold(FLAPPING_WINDOW);
    }
    let open: Vec<_> = run.known.values().filter(|(_, has_ended)| !has_ended).collect();
    assert!(open.is_empty(), "each alert is followed by its recovery: {open:?}");
    let count = |is: fn(&Subject) -> bool| run.known.values().filter(|it| is(&it.0)).count();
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
        let [silent, masterless, reboot] = [SILENT, MASTERLESS, REBOOT].map(Duration::from_secs);
        (config.watch.nodes, config.watch.quorum) = (Some(silent), Some(masterless));
        config.watch.reboot = reboot;
        Self {
            rng,
            world: WatchedWorld::new(config),
            changed: 0,
            is_active: false,
            heard: vec![vec![0; nodes]; nodes],
            is_rebooting: vec![false; nodes],
            reports_alone: vec![Some(0); nodes],
            last_incident: 0,
            known: BTreeMap::new(),
            told_seen: 0,
            outages: 0,
        }
    }

    fn below(&mut self, limit: usize) -> usize {
        self.rng.bits() as usize % limit
    }

    fn strike(&mut self) {
        let nodes = self.heard.len();
        let node = self.below(nodes);
        let side = self.below(3);
        let fault = self.below(14);
        let master = self.world.master_node();
        let world = &mut self.world;
        let is_in_sight = master.is_some_and(|it| it != node && world.side_of(it).contains(&node));
        match fault {
            0 | 1 => world.crash(node),
            2 => world.stop(node),
            3 | 4 => world.start(node),
            5..=7 => {
                let beside = world.watchers.iter().filter(|it| it.side == side).count();
                world.move_to(node, if (beside + 1) * 2 > nodes { 0 } else { side });
            }
            8 => world.watchers[node].is_standby ^= true,
            9 => world.watchers[node].is_mute ^= true,
            10 => world.machines.iter_mut().skip(side).for_each(|it| it.cannot_probe = true),
            11 => {
                world.targets[0].is_down ^= true;
                self.outages += u32::from(world.targets[0].is_down);
            }
            12 => world.watchers[1].is_outdated = false,
            _ => self.repair(),
        }
        self.is_rebooting[node] = fault == 2 && is_in_sight;
        if master == Some(node) {
            self.is_rebooting.fill(false);
        }
    }

    fn repair(&mut self) {
        for node in 0..self.heard.len() {
            if self.world.machines[node].is_stopped {
                self.world.start(node);
            }
            self.world.move_to(node, 0);
            self.world.machines[node].cannot_probe = false;
            self.world.watchers[node].is_mute = false;
        }
        self.world.targets[0].is_down = false;
        self.is_rebooting.fill(false);
    }

    fn hold(&mut self, seconds: u64) {
        self.changed = self.world.second;
        for _ in 0..seconds {
            let term = self.world.term;
            self.world.run_for(1);
            if term != self.world.term {
                self.is_rebooting.fill(false);
            }
            self.follow();
            self.check_new_incidents();
            while let Some(told) = self.world.told.get(self.told_seen).cloned() {
                self.check_notice(&told);
                self.told_seen += 1;
            }
            if self.is_active {
                self.check_voters();
                self.check_sides();
            }
            self.check_target();
        }
    }

    fn follow(&mut self) {
        let world = &self.world;
        for node in 0..self.heard.len() {
            let side = world.side_of(node);
            side.iter().for_each(|other| self.heard[node][*other] = world.second);
            if world.master_node().is_some_and(|master| side.contains(&master)) {
                self.reports_alone[node] = Some(0).filter(|_| self.held() >= 4);
                let is_upgraded = world.watchers.iter().all(|it| !it.is_outdated);
                self.is_active |= is_upgraded && side.len() == self.heard.len() && self.held() >= 4;
            } else if side.len() > 1 {
                self.reports_alone[node] = None;
            }
        }
    }

    fn held(&self) -> u64 {
        self.world.second - self.changed
    }

    fn believes_down(&self, is_meant: impl Fn(&Subject) -> bool) -> bool {
        self.known.values().any(|(subject, has_ended)| is_meant(subject) && !has_ended)
    }

    fn check_new_incidents(&mut self) {
        let Some(master) = &self.world.master else { return };
        let world = &self.world;
        let last = self.last_incident;
        for incident in master.proposal.iter().flat_map(|it| it.open_incidents()) {
            self.last_incident = self.last_incident.max(incident.number);
            if incident.number <= last || matches!(incident.subject, Subject::Check(..)) {
                continue;
            }
            assert!(world.watchers.iter().all(|it| !it.is_outdated), "an upgrade pages nobody");
            let is_it = |node: &usize| incident.subject == Subject::Node(node_name(*node));
            if let Some(node) = (0..self.heard.len()).find(is_it) {
                let delay = if self.is_rebooting[node] { REBOOT } else { SILENT };
                let silent_for = world.second - self.heard[master.node][node];
                assert!(silent_for + 1 >= delay, "a voter has its time, and longer after a stop");
                assert!(!world.watchers[node].is_standby, "a voter on standby may be away");
            }
        }
    }

    fn check_notice(&mut self, Told { by, kind, is_repetition, incident, .. }: &Told) {
        if *kind == NoticeKind::Down && incident.is_flapping && !is_repetition {
            assert!(self.outages >= 3, "only the third outage is flapping");
        }
        let has_ended = *kind == NoticeKind::Up;
        let before = self.known.insert(incident.number, (incident.subject.clone(), has_ended));
        // A voter may have left its side before it learned that their alert was sent.
        let is_shared = matches!(incident.subject, Subject::Quorum(_)) && !has_ended;
        let is_in_order = before.as_ref().map(|it| it.1) == has_ended.then_some(false);
        assert!(is_in_order || *is_repetition || is_shared, "one alert, then one recovery");
        if let Some((_, true)) = before {
            self.known.insert(incident.number, (incident.subject.clone(), true));
        }
        let Some(node) = *by else { return };
        self.reports_alone[node] = self.reports_alone[node].map(|count| count + 1);
        assert!(self.reports_alone[node] <= Some(1), "a voter reports once, also if it restarts");
        let side = self.world.side_of(node);
        let began = self.world.now(node).wall.before(Duration::from_secs(self.held() + 1));
        let from_side = self.world.told[..self.told_seen].iter().filter(|earlier| {
            let is_recent = earlier.incident.number.min(incident.number) > began.0;
            earlier.second >= self.changed
                && earlier.by.is_some_and(|it| side.contains(&it))
                && (is_recent || earlier.incident.number == incident.number)
        });
        assert_eq!(from_side.count(), 0, "a side reports once");
    }

    fn check_voters(&self) {
        let Some(master) = self.world.master_node() else { return };
        let side = self.world.side_of(master);
        for node in (0..self.heard.len()).filter(|node| !side.contains(node)) {
            let is_due = self.held() >= REBOOT + SLACK && !self.world.watchers[node].is_standby;
            let is_told = self.believes_down(|it| *it == Subject::Node(node_name(node)));
            assert!(is_told || !is_due, "a voter that is gone is reported");
        }
    }

    fn check_sides(&self) {
        for node in (0..self.heard.len()).filter(|node| !self.world.watchers[*node].is_mute) {
            let side = self.world.side_of(node);
            let has_master = self.world.master_node().is_some_and(|it| side.contains(&it));
            let turns = MASTERLESS * (2 * side.len() as u64 + 4);
            if !side.is_empty() && !has_master && self.held() >= turns + RETRY_WITHIN {
                let is_told = self.believes_down(|it| matches!(it, Subject::Quorum(_)));
                assert!(is_told, "a side without a master says so");
            }
        }
    }

    fn check_target(&self) {
        let Some(master) = self.world.master_node() else { return };
        let can_probe = |node: &usize| !self.world.machines[*node].cannot_probe;
        if self.world.targets[0].is_down || !self.world.side_of(master).iter().any(can_probe) {
            let is_shown_up = matches!(self.world.state(0), CheckState::Up | CheckState::Partly);
            assert!(!is_shown_up || self.held() < UNSEEN_WITHIN, "what nobody sees up is not up");
            let is_told = self.believes_down(|it| it.check() == Some(&check_name(0)));
            let is_due = self.is_active && self.held() >= UNWATCHED_WITHIN;
            assert!(is_told || !is_due, "a check that is down or unwatched is reported");
        }
    }
}

//! One seed of the runs in which much changes around the targets: nodes disagree, restart and lag,
//! a clock is wrong, and operators edit. Checks are of every kind, and jobs send beats.

use std::time::Duration;

use quorate_protocol::types::Rng;

use super::edits::Rename;
use super::faults::{may_lead, repair_nodes};
use super::stability_oracles::StabilityOracles;
use super::world::{self, Provider, World};
use crate::command::MonitorCommand;
use crate::config::CheckMode;

/// How far apart the beats of a check may be, and how far apart they are, in seconds.
pub(super) const BEAT_LIMIT: u64 = 20;
const BEAT_EVERY: u64 = 5;
/// In this many seconds a sound cluster finds every outage.
const SETTLING: u64 = 45;
const CALM_MAX: u64 = 1200;
const MONTH_MS: u64 = 30 * 86_400_000;

struct Run {
    rng: Rng,
    world: World,
    oracles: StabilityOracles,
    /// The node whose clock may be wrong.
    skewed: usize,
}

/// Panics if an invariant breaks. Returns the counts of [`StabilityOracles::counts`].
pub(super) fn run_seed(seed: u64) -> [u64; 5] {
    let mut run = Run::new(seed);
    let [node_odds, target_odds, edit_odds] = [20, 60, 40].map(|most| 3 + run.below(most));
    for _ in 0..40 + run.below(60) {
        if run.below(node_odds) == 0 {
            run.strike_node();
        }
        if run.below(target_odds) == 0 {
            run.strike_targets();
        }
        if run.below(edit_odds) == 0 {
            run.operate();
        }
        run.second();
    }
    repair_nodes(&mut run.world);
    run.world.providers.fill(Provider::Accepts);
    while run.world.master.is_none() {
        run.second();
    }
    (0..SETTLING).for_each(|_| run.second());
    run.oracles.check_outages_are_open(&run.world);
    run.world.targets.fill_with(Default::default);
    for _ in 0..CALM_MAX {
        run.second();
        if run.oracles.is_all_over(&run.world) {
            return run.oracles.counts(&run.world);
        }
    }
    panic!("every incident ends, and its recipients are told: {:?}", run.world.committed);
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let mut below = |limit: usize| rng.bits() as usize % limit;
        let nodes = [3, 3, 4, 5][below(4)];
        let mut config = world::config(nodes, 2 + below(2), 2);
        for check in config.checks.values_mut() {
            match below(8) {
                0 => check.mode = CheckMode::EachNode,
                1 => check.alerts_if_partly = true,
                2 => {
                    check.mode = CheckMode::Beat(Duration::from_secs(BEAT_LIMIT));
                    check.nodes = [].into();
                }
                _ => check.every = Duration::from_secs(2 + below(3) as u64),
            }
        }
        let skewed = below(nodes);
        let mut world = World::new(nodes, config);
        world.run_for(3);
        Self { rng, oracles: StabilityOracles::new(&world), world, skewed }
    }

    fn below(&mut self, limit: usize) -> usize {
        self.rng.bits() as usize % limit
    }

    fn second(&mut self) {
        let node = self.below(self.world.machines.len());
        let world = &mut self.world;
        // With one right clock and one wrong one, and no past, no node can tell which is which.
        let right_clocks = (world.machines[node].clocks_heard & !(1 << self.skewed)).count_ones();
        if world.master.is_none() && may_lead(world, node) && right_clocks >= 2 {
            world.elect(node);
        }
        world.learn_releases(Some(true));
        for index in 0..world.targets.len() {
            let check = world.check(index);
            let is_job = matches!(world.config.checks[&check].mode, CheckMode::Beat(_));
            let is_due = world.second.is_multiple_of(BEAT_EVERY) && !world.targets[index].is_down;
            if is_job && is_due && world.master.is_some() {
                world.command(MonitorCommand::Beat { check, failure: None });
                self.oracles.note_beat(world, index);
            }
        }
        world.run_for(1);
        self.oracles.check(world);
    }

    fn strike_node(&mut self) {
        let master = self.world.master.as_ref().map(|it| it.node).filter(|_| self.below(3) == 0);
        let node = master.unwrap_or_else(|| self.below(self.world.machines.len()));
        let kind = self.below(15);
        let is_committed = self.below(2) == 0;
        let within_a_month = (self.rng.bits() % (2 * MONTH_MS)) as i64 - MONTH_MS as i64;
        let skew = within_a_month >> (self.below(3) * 8);
        let world = &mut self.world;
        // A proposal whose master is lost may be committed all the same.
        let pending = world.master.as_ref().and_then(|master| master.proposal.clone());
        match kind {
            0 => world.restart(node),
            1 | 2 => {
                world.restart(node);
                world.machines[node].is_stopped = true;
            }
            3 => world.machines[node].is_cut_off = true,
            4 => world.machines[node].is_lagging = true,
            5 => world.machines[node].cannot_probe = true,
            6 | 7 => world.machines[self.skewed].clock_ahead = skew,
            8 => world.end_mastership(),
            9 => world.are_commits_refused = true,
            10 => world.providers[node % 2] = Provider::Fails,
            _ => {
                repair_nodes(world);
                world.providers.fill(Provider::Accepts);
            }
        }
        if world.master.as_ref().is_some_and(|master| !may_lead(world, master.node)) {
            world.end_mastership();
        }
        if let Some(record) = pending.filter(|_| world.master.is_none() && is_committed) {
            world.committed = record;
        }
    }

    /// One target, or a host with all of them, fails for some nodes or for all, or recovers.
    fn strike_targets(&mut self) {
        let count = self.world.targets.len();
        let nodes = self.world.machines.len();
        let struck = match self.below(count + 1) {
            index if index < count => index..index + 1,
            _ => 0..count,
        };
        let kind = self.below(6);
        let hidden: Vec<_> = (0..nodes).filter(|_| kind > 1 && self.below(5) < 3).collect();
        for target in &mut self.world.targets[struck] {
            (target.is_down, target.hidden_from) = (kind == 0, hidden.clone());
        }
    }

    /// Edits and commands need a master. The next edit waits until the record has the last one.
    fn operate(&mut self) {
        let index = self.below(self.world.targets.len());
        let kind = self.below(9);
        let how = [Rename::Plain, Rename::Stated][self.below(2)];
        let world = &mut self.world;
        if world.master.is_none() || !world.committed.follows(&world.config) {
            return;
        }
        let check = world.check(index);
        let by = "anna".to_owned();
        let mut open = world.committed.open_incidents();
        let is_failing = open.any(|incident| incident.subject.check() == Some(&check));
        drop(open);
        let is_settled = world.master.as_ref().is_some_and(|master| master.proposal.is_none())
            && !world.are_commits_refused;
        match kind {
            0..=2 => world.rename_check(index, how),
            3 | 4 => world.rename_contact(index % 2, how),
            5 if world.config.checks[&check].mode == CheckMode::Majority => {
                world.change_check(index, Some(Duration::from_secs(BEAT_LIMIT)));
                self.oracles.note_new_job(world, index);
            }
            6 if is_failing && is_settled => {
                world.command(MonitorCommand::Acknowledge { name: check, by });
            }
            7 => world.command(MonitorCommand::Silence { check: Some(check), for_ms: 30_000, by }),
            _ => world.change_check(index, None),
        }
    }
}

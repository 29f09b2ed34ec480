//! One seed: a cluster, a time of random faults, and a calm in which everything has to arrive.

use std::time::Duration;

use quorate_protocol::types::Rng;

use super::oracles::Oracles;
use super::world::{self, Provider, Route, World, check_name, contact_name};

/// One seed in this many has hundreds of targets.
const LARGE_ONE_IN: u64 = 500;
/// The longest calm, in seconds: beyond the longest pause between two attempts.
const CALM_MAX: u64 = 2400;
/// For how many seconds the faults of delivery outlast those of the nodes.
const LASTING: u64 = 240;

struct Faults {
    rng: Rng,
    /// The one node that may fail to reach targets that are up.
    unlucky: usize,
}

/// Panics if an invariant breaks. Returns the masters, incidents, notices and repetitions.
pub(super) fn run_seed(seed: u64) -> [usize; 4] {
    let mut faults = Faults { rng: Rng::new(seed), unlucky: 0 };
    let checks = if seed.is_multiple_of(LARGE_ONE_IN) { 300 } else { 1 + faults.below(3) };
    let mut world = faults.cluster(checks);
    let mut oracles = Oracles::new(&world);
    let node_odds = 3 + faults.below(20);
    let target_odds = 3 + faults.below(25);
    for _ in 0..30 + faults.below(50) {
        if faults.below(node_odds) == 0 {
            faults.strike_node(&mut world);
            oracles.note_disturbance(&world);
        }
        for index in 0..checks {
            if faults.below(target_odds) == 0 {
                faults.strike_target(&mut world, index);
            }
        }
        if faults.below(15) == 0 {
            world.strike_provider(&mut faults.rng);
        }
        if faults.below(15) == 0 {
            world.strike_route(&mut faults.rng);
        }
        faults.elect(&mut world);
        world.run_for(1);
        oracles.check(&world);
    }
    repair_nodes(&mut world);
    oracles.note_disturbance(&world);
    // In some runs routes and providers stay as they are for a while, and further targets fail.
    for second in 0..if checks < 10 && faults.below(4) == 0 { LASTING } else { 0 } {
        if second % 30 == 29 {
            world.targets[faults.below(checks)].is_down ^= true;
        }
        faults.elect(&mut world);
        world.run_for(1);
        oracles.check(&world);
    }
    world.machines.iter_mut().for_each(|it| it.sender.route = Route::Works);
    world.targets.fill_with(Default::default);
    world.providers.fill(Provider::Accepts);
    world.windows.clear();
    for _ in 0..CALM_MAX {
        faults.elect(&mut world);
        world.run_for(1);
        oracles.check(&world);
        if oracles.is_all_reported(&world) {
            return oracles.counts(&world);
        }
    }
    panic!("every incident is reported, and then its end: {:?}", world.committed);
}

pub(super) fn repair_nodes(world: &mut World) {
    world.are_commits_refused = false;
    for it in &mut world.machines {
        (it.is_stopped, it.is_cut_off, it.has_no_uplink, it.cannot_probe) = Default::default();
        it.is_lagging = false;
    }
}

impl Faults {
    fn below(&mut self, limit: usize) -> usize {
        self.rng.bits() as usize % limit
    }

    fn cluster(&mut self, checks: usize) -> World {
        let nodes = [3, 3, 4, 5][self.below(4)];
        self.unlucky = self.below(nodes);
        let mut config = world::config(nodes, checks, 2);
        for (index, check) in config.checks.values_mut().enumerate() {
            check.every = Duration::from_secs(2 + self.below(5) as u64);
            (check.fails, check.rises) = (1 + self.below(2) as u32, 1 + self.below(2) as u32);
            check.needs.extend((index > 0 && self.below(3) == 0).then(|| check_name(0)));
        }
        let second = config.contacts.get_mut(&contact_name(1)).unwrap();
        second.combine = Some(Duration::from_secs(self.below(5) as u64));
        second.after = Duration::from_secs(5 * self.below(2) as u64);
        second.repeat = (self.below(3) == 0).then_some(Duration::from_secs(15));
        World::new(nodes, config)
    }

    fn strike_node(&mut self, world: &mut World) {
        let master = world.master.as_ref().map(|master| master.node).filter(|_| self.below(2) == 0);
        let node = master.unwrap_or_else(|| self.below(world.machines.len()));
        // A proposal whose master is lost may be committed all the same.
        let pending = world.master.as_ref().and_then(|master| master.proposal.clone());
        match self.below(12) {
            0 => world.restart(node),
            1 => {
                world.restart(node);
                world.machines[node].is_stopped = true;
            }
            2 => world.machines[node].is_stopped = true,
            3 => world.machines[node].is_cut_off = true,
            4 => world.machines[self.unlucky].has_no_uplink = true,
            5 => world.machines[node].cannot_probe = true,
            6 => world.machines[node].clock_ahead = self.below(3_600_000) as i64,
            7 => world.end_mastership(),
            8 => world.are_commits_refused = true,
            _ => repair_nodes(world),
        }
        if world.master.as_ref().is_some_and(|master| !may_lead(world, master.node)) {
            world.end_mastership();
        }
        if let Some(record) = pending.filter(|_| world.master.is_none() && self.below(2) == 0) {
            world.committed = record;
        }
    }

    fn strike_target(&mut self, world: &mut World, index: usize) {
        let target = &mut world.targets[index];
        match self.below(8) {
            0 if target.hidden_from.is_empty() => target.hidden_from.push(self.unlucky),
            0 => target.hidden_from.clear(),
            1 => {
                _ = world.windows.remove(&check_name(index))
                    || world.windows.insert(check_name(index))
            }
            _ => target.is_down ^= true,
        }
    }

    fn elect(&mut self, world: &mut World) {
        let node = self.below(world.machines.len());
        if world.master.is_none() && may_lead(world, node) {
            world.elect(node);
        }
    }
}

pub(super) fn may_lead(world: &World, node: usize) -> bool {
    let connected = world.machines.iter().filter(|machine| machine.is_connected()).count();
    world.machines[node].is_connected() && connected * 2 > world.machines.len()
}

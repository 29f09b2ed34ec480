//! A randomized simulation of alert delivery. Each seed builds a cluster, injects random faults,
//! and ends with a fault-free phase in which every alert has to arrive.

use std::time::Duration;

use quorate_protocol::types::Rng;

use super::oracles::Oracles;
use super::world::{self, Provider, Route, World, check_name, contact_name};

/// One in this many seeds simulates a cluster with hundreds of targets.
const LARGE_ONE_IN: u64 = 500;
/// The maximum length of the final fault-free phase, in seconds. This exceeds the longest pause
/// between two send attempts.
const CALM_MAX: u64 = 2400;
/// How many seconds the faults of routes and providers may persist after the nodes were repaired.
const LASTING: u64 = 240;

/// The source of all random choices in one run.
struct Faults {
    rng: Rng,
    /// The index of the only node that may fail to reach targets that are up.
    unlucky: usize,
}

/// Runs the simulation for one seed, and panics if an invariant is violated. Returns the numbers of
/// masters, incidents, notices and repeated notices.
pub(super) fn run_seed(seed: u64) -> [usize; 4] {
    let mut faults = Faults { rng: Rng::new(seed), unlucky: 0 };
    let checks = if seed.is_multiple_of(LARGE_ONE_IN) { 300 } else { 1 + faults.below(3) };
    let mut world = faults.cluster(checks);
    let mut oracles = Oracles::new(&world);

    // Inject random faults. In each second, a node fault has a chance of one in `node_odds`, and
    // each target changes with a chance of one in `target_odds`.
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

    // In some runs, the faults of routes and providers persist for a while, and targets keep going
    // up and down.
    let lasting_seconds = if checks < 10 && faults.below(4) == 0 { LASTING } else { 0 };
    for second in 0..lasting_seconds {
        if second % 30 == 29 {
            world.targets[faults.below(checks)].is_down ^= true;
        }
        faults.elect(&mut world);
        world.run_for(1);
        oracles.check(&world);
    }

    // Repair everything, and wait until all alerts and recoveries have arrived.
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

    panic!("an alert or a recovery was never delivered: {:?}", world.committed);
}

/// Removes the faults of all nodes, and allows commits again. Wrong clocks and the faults of routes
/// remain.
pub(super) fn repair_nodes(world: &mut World) {
    world.are_commits_refused = false;
    for machine in &mut world.machines {
        machine.is_stopped = false;
        machine.is_cut_off = false;
        machine.has_no_uplink = false;
        machine.cannot_probe = false;
        machine.is_lagging = false;
    }
}

impl Faults {
    /// Returns a random number in `0..limit`.
    fn below(&mut self, limit: usize) -> usize {
        self.rng.bits() as usize % limit
    }

    /// Builds a cluster with a random size and random settings.
    fn cluster(&mut self, checks: usize) -> World {
        let nodes = [3, 3, 4, 5][self.below(4)];
        self.unlucky = self.below(nodes);

        let mut config = world::config(nodes, checks, 2);
        for (index, check) in config.checks.values_mut().enumerate() {
            check.every = Duration::from_secs(2 + self.below(5) as u64);
            check.fails = 1 + self.below(2) as u32;
            check.rises = 1 + self.below(2) as u32;
            if index > 0 && self.below(3) == 0 {
                check.needs.push(check_name(0));
            }
        }

        // The first contact gets every notice at once. The second contact combines notices, and may
        // get them late or repeatedly.
        let second_contact = config.contacts.get_mut(&contact_name(1)).unwrap();
        second_contact.combine = Some(Duration::from_secs(self.below(5) as u64));
        second_contact.after = Duration::from_secs(5 * self.below(2) as u64);
        second_contact.repeat = (self.below(3) == 0).then_some(Duration::from_secs(15));

        World::new(nodes, config)
    }

    /// Injects a random node fault, or repairs all nodes. The master is preferred as the victim.
    fn strike_node(&mut self, world: &mut World) {
        let node = match &world.master {
            Some(master) if self.below(2) == 0 => master.node,
            _ => self.below(world.machines.len()),
        };

        // Remember the master's pending proposal, which may still be committed after the master is
        // lost.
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
        // If the master is lost, its pending proposal is committed in half of the cases.
        if let Some(record) = pending
            && world.master.is_none()
            && self.below(2) == 0
        {
            world.committed = record;
        }
    }

    /// Toggles whether a target is down, is hidden from one node, or is in a maintenance window.
    fn strike_target(&mut self, world: &mut World, index: usize) {
        let target = &mut world.targets[index];
        match self.below(8) {
            0 if target.hidden_from.is_empty() => target.hidden_from.push(self.unlucky),
            0 => target.hidden_from.clear(),
            1 => {
                let name = check_name(index);
                if !world.windows.remove(&name) {
                    world.windows.insert(name);
                }
            }
            _ => target.is_down ^= true,
        }
    }

    /// If there is no master, picks a random node and elects it if it is eligible.
    fn elect(&mut self, world: &mut World) {
        let node = self.below(world.machines.len());
        if world.master.is_none() && may_lead(world, node) {
            world.elect(node);
        }
    }
}

/// Returns whether `node` is connected to a majority, and so can be master.
pub(super) fn may_lead(world: &World, node: usize) -> bool {
    let connected = world.machines.iter().filter(|machine| machine.is_connected()).count();
    world.machines[node].is_connected() && connected * 2 > world.machines.len()
}

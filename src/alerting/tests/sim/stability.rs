//! A simulation which checks that verdicts, times and identities stay stable while the cluster
//! changes.
//!
//! Nodes disagree, restart and lag, one clock is wrong, and operators edit the configuration. The
//! checks are of every kind, including jobs that report by sending beats. The invariants are in
//! `stability_oracles`.

use std::time::Duration;

use quorate_protocol::types::Rng;

use super::edits::Rename;
use super::faults::{may_lead, repair_nodes};
use super::stability_oracles::StabilityOracles;
use super::world::{self, Provider, World};
use crate::command::MonitorCommand;
use crate::config::CheckMode;

/// The longest allowed time between two heartbeats of a job, in seconds.
pub(super) const BEAT_LIMIT: u64 = 20;
/// The interval at which a working job sends heartbeats, in seconds.
const BEAT_EVERY: u64 = 5;
/// The number of seconds within which a healthy cluster detects every outage.
const SETTLING: u64 = 45;
/// The number of seconds within which all incidents must end after the last fault is repaired.
const CALM_MAX: u64 = 1200;
const MONTH_MS: u64 = 30 * 86_400_000;

struct Run {
    rng: Rng,
    world: World,
    oracles: StabilityOracles,
    /// The node whose clock may be wrong.
    skewed: usize,
}

/// Runs one seed, and panics if an invariant is violated. Returns the counts of
/// [`StabilityOracles::counts`].
pub(super) fn run_seed(seed: u64) -> [u64; 5] {
    let mut run = Run::new(seed);
    let node_odds = 3 + run.below(20);
    let target_odds = 3 + run.below(60);
    let edit_odds = 3 + run.below(40);

    // Inject faults. For example, a node fault has a chance of one in `node_odds` in each second.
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
        run.step();
    }

    // Once the cluster is repaired, every target that is still down must get an incident.
    repair_nodes(&mut run.world);
    run.world.providers.fill(Provider::Accepts);
    while run.world.master.is_none() {
        run.step();
    }
    (0..SETTLING).for_each(|_| run.step());
    run.oracles.check_outages_are_open(&run.world);

    // Once the targets recover too, every incident must end.
    run.world.targets.fill_with(Default::default);
    for _ in 0..CALM_MAX {
        run.step();
        if run.oracles.is_all_over(&run.world) {
            return run.oracles.counts(&run.world);
        }
    }

    panic!("an incident never ended, or its recovery was not sent: {:?}", run.world.committed);
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let mut below = |limit: usize| rng.bits() as usize % limit;
        let nodes = [3, 3, 4, 5][below(4)];
        let mut config = world::config(nodes, 2 + below(2), 2);

        // Most checks are decided by a majority. The others alert per node, alert on partial
        // outages, or are jobs.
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

    /// Returns a random number in `0..limit`.
    fn below(&mut self, limit: usize) -> usize {
        self.rng.bits() as usize % limit
    }

    /// Runs one second: elects a master if needed, sends the due beats, and checks the invariants.
    fn step(&mut self) {
        let node = self.below(self.world.machines.len());
        let world = &mut self.world;

        // Elect a node only if it has samples from at least two correct clocks. With only one
        // correct and one wrong clock, a freshly started node cannot tell which is which.
        //
        // `clock_samples_from` has one bit per node that has sent a sample. `skewed` is the node
        // with the wrong clock, so its bit is masked out.
        let correct_clocks_mask = world.machines[node].clock_samples_from & !(1 << self.skewed);
        let right_clocks = correct_clocks_mask.count_ones();
        if world.master.is_none() && may_lead(world, node) && right_clocks >= 2 {
            world.elect(node);
        }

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

    /// Injects a random fault into a node, a provider or the cluster, or repairs such faults.
    fn strike_node(&mut self) {
        let master = self.world.master.as_ref().map(|it| it.node);
        let node = match master {
            Some(master) if self.below(3) == 0 => master,
            _ => self.below(self.world.machines.len()),
        };
        let kind = self.below(15);
        let commits_pending = self.below(2) == 0;
        // Choose a clock error of up to a month in either direction. Then shift it right by 0, 8 or
        // 16 bits, so that errors of weeks, hours and seconds all occur.
        let within_a_month = (self.rng.bits() % (2 * MONTH_MS)) as i64 - MONTH_MS as i64;
        let skew = within_a_month >> (self.below(3) * 8);

        let world = &mut self.world;
        // Save the pending proposal, because it may still be committed after its master is lost.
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
        // If the master is lost, its pending proposal is committed in half of the cases.
        if let Some(record) = pending
            && world.master.is_none()
            && commits_pending
        {
            world.committed = record;
        }
    }

    /// Changes the state of one target, or of all targets as if they shared a host. The targets
    /// fail for all nodes, fail for some nodes, or recover.
    fn strike_targets(&mut self) {
        let count = self.world.targets.len();
        let nodes = self.world.machines.len();
        let struck = match self.below(count + 1) {
            index if index < count => index..index + 1,
            _ => 0..count,
        };

        // `kind` 0 is a full outage, 1 is a recovery, and 2 to 5 are partial outages. A partial
        // outage affects each node with a chance of three in five.
        let kind = self.below(6);
        let is_full_outage = kind == 0;
        let is_partial_outage = kind > 1;
        let mut hidden = Vec::new();
        for node in 0..nodes {
            if is_partial_outage && self.below(5) < 3 {
                hidden.push(node);
            }
        }

        for target in &mut self.world.targets[struck] {
            target.is_down = is_full_outage;
            target.hidden_from.clone_from(&hidden);
        }
    }

    /// Performs a random operator action: a rename, an edit, an acknowledgement or a silence. Does
    /// nothing if there is no master, or if the committed record does not reflect the last edit
    /// yet.
    fn operate(&mut self) {
        let index = self.below(self.world.targets.len());
        let kind = self.below(9);
        let how = [Rename::Plain, Rename::Stated][self.below(2)];

        let world = &mut self.world;
        if world.master.is_none() || !world.committed.matches_config(&world.config) {
            return;
        }

        let check = world.check(index);
        let by = "anna".to_owned();
        let is_failing = world
            .committed
            .open_incidents()
            .any(|incident| incident.subject.check() == Some(&check));
        // Acknowledge an incident only while the master has no uncommitted changes. An incident
        // that is open in the committed record may already have ended in those changes, and the
        // master would then reject the command.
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

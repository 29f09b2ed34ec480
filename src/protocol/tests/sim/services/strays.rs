//! Random runs in which the script of the service `disk` has a `check` (R142, R330).
//!
//! In half of the seeds the check is local, and the disk gets attached on followers by mistake. In
//! the other half the check asks through the floating address, so it passes on every node, and a
//! follower's `stop` takes the disk from the master.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use super::host::{Host, Process};
use super::plan::{CheckKind, Plan, checked_script};
use super::scenario::{edit, transfer};
use super::steps::{QUICK, Resource};
use super::world::{NODES, World, millis, seconds};
use crate::runner::effects::Input as RunnerInput;
use crate::runner::messages::MasterRun;
use crate::runner::mutant::{DISABLED, RunnerRule};
use crate::tests::short_or_long;
use crate::tests::sim::random::Draw;
use crate::timing::Timing;

const STRAY_STAYS: &str = "a stray step keeps running";
const MASTER_HARMED: &str = "a follower stops a step that runs on the master";
const STOP_REPEATS: &str = "a misleading check causes one stop after another";

/// How often the state that the machines share is updated.
const TICK: Duration = millis(500);
/// The time in which the cluster recovers from any episode, and the followers confirm their checks.
const CALM: Duration = seconds(200);
/// How long a stray may run on a follower whose runner is up.
const STRAY_MAX: Duration = seconds(11);
/// The same, counted from a power cut or from the death of the runner.
const STRAY_AFTER_BOOT_MAX: Duration = seconds(45);
const EPISODES: usize = 4;

/// R142, R330
#[test]
fn a_follower_stops_a_stray_script_and_spares_that_of_the_master() {
    for seed in seeds() {
        assert_eq!(run(seed), Ok(()), "seed {seed}");
    }
}

#[test]
fn every_rule_about_stray_scripts_is_needed() {
    for (rule, harm) in [
        (RunnerRule::StrayScript, STRAY_STAYS),
        (RunnerRule::TrustIsStored, STRAY_STAYS),
        (RunnerRule::TrustNeedsRunningService, MASTER_HARMED),
        (RunnerRule::TrustNeedsSameDefinition, MASTER_HARMED),
        (RunnerRule::TrustNeedsLastingFailure, MASTER_HARMED),
        (RunnerRule::TrustIsWithdrawn, STOP_REPEATS),
    ] {
        DISABLED.set(Some(rule));
        let is_detected = seeds().any(|seed| run(seed) == Err(harm));
        DISABLED.set(None);
        assert!(is_detected, "no seed fails with {rule:?} disabled");
    }
}

fn seeds() -> Range<u64> {
    short_or_long(1..25, 1..401)
}

fn run(seed: u64) -> Result<(), &'static str> {
    let mut draw = Draw::new(seed);
    let kind = draw.pick(&[CheckKind::Local, CheckKind::ThroughAddress]);
    let mut site = Site::new(kind, draw);
    site.run_for(CALM);

    for _ in 0..EPISODES {
        match kind {
            CheckKind::Local => site.start_stray()?,
            CheckKind::ThroughAddress => site.interrupt_service(),
        }
        site.run_for(CALM);
        if kind == CheckKind::ThroughAddress && site.stray_stops() > 0 {
            return Err(MASTER_HARMED);
        }
    }

    if kind == CheckKind::ThroughAddress { site.mislead_follower() } else { Ok(()) }
}

/// The cluster, and what its machines share: the floating address and the service record.
struct Site {
    world: World,
    plan: Plan,
    draw: Draw,
    /// The master's latest reports, one for each tick. The first one is in the service record. The
    /// others model the time that the master needs to notice a failure and to record it.
    reports: VecDeque<BTreeMap<String, MasterRun>>,
    /// The node on which a firewall blocks the floating address.
    blocked: Option<usize>,
    /// Whether a follower's `stop` takes the disk from the master.
    is_stop_harmful: bool,
}

impl Site {
    fn new(kind: CheckKind, mut draw: Draw) -> Self {
        let mut plan = Plan::plain(draw.pick(&[millis(50), seconds(3), seconds(12)]));
        let dead_after = draw.pick(&[seconds(6), seconds(30)]);
        plan.settings.timing =
            Timing::new(seconds(1), dead_after, seconds(1), 10_000, millis(50)).unwrap();
        plan.start_takes = draw.pick(&[QUICK, seconds(45)]);
        plan.has_backup = draw.one_in(3);
        plan.disk_check = Some(kind);

        Self {
            world: World::with_plan(plan, draw.fork(), false),
            plan,
            reports: vec![BTreeMap::new(); 1 + draw.index(12)].into(),
            blocked: None,
            is_stop_harmful: kind == CheckKind::ThroughAddress && !draw.one_in(3),
            draw,
        }
    }

    /// Attaches the disk on a follower by mistake, and checks that it is detached in time.
    fn start_stray(&mut self) -> Result<(), &'static str> {
        let (master, follower) = self.pick_nodes();
        let World { hosts, bus, .. } = &mut self.world;

        let mut limit = STRAY_AFTER_BOOT_MAX;
        match self.draw.below(5) {
            0 => hosts[follower].cut_power(bus),
            1 => hosts[follower].kill(Process::Runner, bus),
            // The follower returns alone from a power cut. Its `backup` steps would need a master.
            2 if !self.plan.has_backup => {
                for host in hosts.iter_mut() {
                    host.stays_off = host.index != follower;
                    host.cut_power(bus);
                }
            }
            // A former master keeps the trust that it has gained as a follower, or gains it now.
            3 => {
                transfer(&mut hosts[master], follower, bus);
                self.run_for(CALM);
                return self.start_stray();
            }
            _ => limit = STRAY_MAX + self.plan.stop_takes,
        }

        hosts[follower].steps.set_by_hand(Resource::Disk, true);
        self.run_for(limit);
        let has_stayed = self.world.hosts[follower].steps.holds(Resource::Disk);
        self.boot_all();
        if has_stayed { Err(STRAY_STAYS) } else { Ok(()) }
    }

    /// Makes a check through the floating address fail for a while, for a cause that the follower
    /// can recognize.
    fn interrupt_service(&mut self) {
        let (master, follower) = self.pick_nodes();
        let duration = self.draw.between(seconds(1), seconds(90));
        let World { hosts, bus, .. } = &mut self.world;

        match self.draw.below(6) {
            0 => {
                let runner = hosts[master].runner.as_mut().expect("the master runs the service");
                runner.handle(RunnerInput::Restart("disk".to_owned()), bus);
            }
            1 => transfer(&mut hosts[master], follower, bus),
            2 => hosts[master].steps.set_by_hand(Resource::Disk, false),
            3 => {
                hosts[master].stays_off = true;
                hosts[master].cut_power(bus);
            }
            4 => hosts[self.draw.pick(&[master, follower])].is_isolated = true,
            // A new address reaches the file of a follower first.
            _ => {
                let step = checked_script(&format!("attach-{}", bus.new_instance_id()));
                edit(&mut hosts[follower], vec![step.clone()], bus);
                self.run_for(duration);
                for host in &mut self.world.hosts {
                    edit(host, vec![step.clone()], &self.world.bus);
                }
            }
        }

        self.run_for(duration);
        self.world.hosts.iter_mut().for_each(|host| host.is_isolated = false);
        self.boot_all();
    }

    /// Blocks the floating address on a follower until that node trusts its check. The resulting
    /// stop cannot be avoided, but must not be repeated.
    fn mislead_follower(&mut self) -> Result<(), &'static str> {
        self.blocked = Some(self.pick_nodes().1);
        self.run_for(CALM);
        self.blocked = None;
        self.run_for(CALM);
        if self.stray_stops() > 1 { Err(STOP_REPEATS) } else { Ok(()) }
    }

    /// Returns the node that runs the service, and a random other node.
    fn pick_nodes(&mut self) -> (usize, usize) {
        let master = self.world.hosts.iter().position(serves).expect("the cluster has recovered");
        (master, (master + 1 + self.draw.index(NODES - 1)) % NODES)
    }

    fn boot_all(&mut self) {
        for host in self.world.hosts.iter_mut().filter(|host| host.is_off()) {
            host.boot(Duration::ZERO, &mut self.world.bus);
        }
    }

    fn stray_stops(&self) -> u32 {
        self.world.hosts.iter().map(|host| host.steps.resources.stray_stops).sum()
    }

    fn run_for(&mut self, span: Duration) {
        for _ in 0..span.as_millis().div_ceil(TICK.as_millis()) {
            self.update_address();
            self.update_record();

            let stops_before = self.stray_stops();
            self.world.run_for(TICK, |_| {});
            if self.is_stop_harmful && self.stray_stops() > stops_before {
                for host in self.world.hosts.iter_mut().filter(|host| serves(host)) {
                    host.steps.set_by_hand(Resource::Disk, false);
                }
            }
        }
    }

    fn update_address(&mut self) {
        let hosts = &mut self.world.hosts;
        let master = hosts.iter().find(|host| serves(host) && !host.is_isolated);
        let step = master.map(|host| host.runner_files.services["disk"].run[0].clone());
        for host in hosts {
            let is_cut_off = host.is_isolated || self.blocked == Some(host.index);
            host.runner_files.answering_step = if is_cut_off { None } else { step.clone() };
        }
    }

    /// Replicates the master's report. Without a master, the record keeps its last content.
    fn update_record(&mut self) {
        let World { hosts, bus, .. } = &mut self.world;
        let report = hosts.iter().filter(|host| !host.is_isolated).find_map(|host| {
            let daemon = host.daemon.as_ref()?;
            Some(MasterRun::all(daemon.acting_term()?.0, &daemon.report()?.services))
        });
        let Some(report) = report else { return };

        self.reports.push_back(report);
        self.reports.pop_front();
        for host in hosts.iter_mut().filter(|host| !host.is_isolated) {
            if let Some(daemon) = &mut host.daemon {
                daemon.learn_master_runs(&self.reports[0], &mut host.daemon_files, bus);
            }
        }
    }
}

fn serves(host: &Host) -> bool {
    host.steps.serves(Resource::Disk)
}

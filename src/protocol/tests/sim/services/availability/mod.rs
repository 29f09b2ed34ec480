//! The oracle of an unattended cluster: a workload that can run does run, and one that works is
//! interrupted only for a reason.
//!
//! It knows the defects and sees what runs on each machine. It reads nothing of fitness or of the
//! placement. [`history`] has what has happened, [`deadlines`] limits the outages, [`moves`] limits
//! the interruptions, and [`shared_outages`] limits how long a node is called not eligible.

mod history;
mod deadlines;
mod shared_outages;
mod moves;

use core::fmt;
use core::ops::AddAssign;
use core::time::Duration;

use super::daemon::KILLED_JOB;
use super::defects::WORKLOADS;
use super::host::Host;
use super::plan::Plan;
use super::steps::Resource;
use super::world::{Bus, seconds};
use crate::tests::sim::clock::TrueTime;
use deadlines::Deadlines;
use history::History;
use moves::Moves;
use shared_outages::SharedOutages;

/// How long a workload is down before a node is tried that is not known to be better.
const TRY_AFTER: Duration = seconds(20);
/// The time in which a master learns of a change on any node, and acts on it.
const REACTION: Duration = seconds(3);

/// The wait before working services are interrupted for a node that has failed in this outage.
/// `age` is that of the outage at the last move.
fn harmful_wait(age: Duration) -> Duration {
    (age * 3).max(seconds(300))
}

/// What users have lost, whether or not a bound allows it.
#[derive(Clone, Copy, Default)]
pub(super) struct Harm {
    /// The time in which a workload was down although some node could have run them all.
    outage: Duration,
    /// How often a workload was stopped while it worked.
    interruptions: u64,
    killed_jobs: u64,
    observed: Duration,
}

pub(super) struct Availability {
    pub(super) harm: Harm,
    history: History,
    deadlines: Deadlines,
    moves: Moves,
    shared_outages: SharedOutages,
    /// What was true after the last event, and when that was.
    worked_on: [Option<usize>; WORKLOADS],
    was_avoidable: bool,
    seen_at: TrueTime,
}

impl Availability {
    pub(super) fn new(plan: Plan) -> Self {
        Self {
            harm: Harm::default(),
            history: History::new(plan),
            deadlines: Deadlines::default(),
            moves: Moves::default(),
            shared_outages: SharedOutages::default(),
            worked_on: [None; WORKLOADS],
            was_avoidable: false,
            seen_at: TrueTime::default(),
        }
    }

    /// Called after every event, also once a bound is broken.
    pub(super) fn check(&mut self, hosts: &mut [Host], bus: &mut Bus) -> Result<(), String> {
        self.history.observe(hosts, bus.now);
        let machines = &hosts[..self.history.plan.machines];
        let of_stops = self.count_interruptions(machines);
        self.count_outage(machines, bus.now);
        self.harm.killed_jobs = bus.counts.get(KILLED_JOB).copied().unwrap_or(0);
        let of_marks = self.shared_outages.check(&self.history, machines, bus);
        let of_moves = self.moves.check(&self.history, machines, bus);
        let of_deadlines = self.deadlines.check(&self.history, machines);
        of_stops.and(of_moves).map_err(|why| format!("never the cause: {why}"))?;
        of_deadlines.and(of_marks).map_err(|why| format!("never stuck: {why}"))
    }

    fn count_interruptions(&mut self, hosts: &[Host]) -> Result<(), &'static str> {
        let mut verdict = Ok(());
        for &workload in self.history.plan.workloads {
            let node = hosts.iter().position(|it| it.runs(workload) && !it.fails_health(workload));
            let before = std::mem::replace(&mut self.worked_on[workload as usize], node);
            let Some(before) = before.filter(|it| Some(*it) != node) else { continue };
            let is_new_defect = hosts[before].changed_at == self.history.now;
            if is_new_defect {
                continue;
            }
            self.harm.interruptions += 1;
            if self.history.is_serving && self.history.is_steady() {
                verdict = Err("a workload that works is stopped without a move");
            }
        }
        verdict
    }

    fn count_outage(&mut self, hosts: &[Host], now: TrueTime) {
        let passed = now.since(std::mem::replace(&mut self.seen_at, now));
        self.harm.observed += passed;
        if self.was_avoidable {
            self.harm.outage += passed;
        }
        let workloads = self.history.plan.workloads;
        let could_run_all = |host: &Host| {
            self.history.could_lead(host) && workloads.iter().all(|it| host.defect(*it).is_none())
        };
        self.was_avoidable = workloads.iter().any(|it| self.worked_on[*it as usize].is_none())
            && hosts.iter().any(could_run_all)
            && !hosts.iter().any(|it| it.cannot_stop() && it.steps.holds(Resource::Disk));
    }
}

impl AddAssign for Harm {
    fn add_assign(&mut self, other: Self) {
        self.outage += other.outage;
        self.interruptions += other.interruptions;
        self.killed_jobs += other.killed_jobs;
        self.observed += other.observed;
    }
}

/// `tests/tools/sim/sweep` adds these numbers up.
impl fmt::Display for Harm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "unattended: {} s, killed jobs: {}, outage beside a sound node: {} s, interruptions: {}",
            self.observed.as_secs(),
            self.killed_jobs,
            self.outage.as_secs(),
            self.interruptions
        )
    }
}

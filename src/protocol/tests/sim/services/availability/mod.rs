//! Checks the availability of a cluster that no operator attends to. A *workload* is a service, or
//! a program that the master runs. A workload that can run must run, and a working workload may be
//! interrupted only for a good reason.
//!
//! The check knows the injected defects and sees what runs on each machine. It never reads the
//! nodes' own fitness or placement decisions.
//!
//! - [`history`] records what has happened.
//! - [`deadlines`] limits the length of outages.
//! - [`moves`] limits the interruptions that moves of mastership cause.
//! - [`shared_outages`] limits how long a node is reported as not eligible.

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

/// How long a workload must be down before the master may try another node without knowing that the
/// workload would run there.
const TRY_AFTER: Duration = seconds(20);
/// The time that the checks allow a master to learn of a change on any node, and to react to it.
const REACTION: Duration = seconds(3);

/// Returns how long the master must wait before it interrupts working services in order to retry a
/// node that has already failed in this outage.
///
/// The wait counts from the previous handover, and `age` is how long the outage had lasted by then.
fn harmful_wait(age: Duration) -> Duration {
    (age * 3).max(seconds(300))
}

/// Statistics on the harm to users, including harm that is within the allowed limits.
#[derive(Clone, Copy, Default)]
pub(super) struct Harm {
    /// The total time in which a workload was down although some node could have run all workloads.
    outage: Duration,
    /// How often a workload was stopped while it worked.
    interruptions: u64,
    killed_jobs: u64,
    /// The total simulated time that these statistics cover.
    observed: Duration,
}

/// The state of all availability checks in one run.
pub(super) struct Availability {
    pub(super) harm: Harm,
    history: History,
    deadlines: Deadlines,
    moves: Moves,
    shared_outages: SharedOutages,
    /// For each workload: the node on which it worked after the previous event.
    worked_on: [Option<usize>; WORKLOADS],
    /// Whether an avoidable outage was in progress after the previous event.
    was_avoidable: bool,
    /// The time of the previous event.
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

    /// Updates the statistics and runs all checks. Must be called after every event, even after a
    /// check has failed.
    pub(super) fn check(&mut self, hosts: &mut [Host], bus: &mut Bus) -> Result<(), String> {
        self.history.observe(hosts, bus.now);
        // The remaining hosts are witnesses, which run no workloads.
        let machines = &hosts[..self.history.plan.machines];

        let stops_result = self.count_interruptions(machines);
        self.count_outage(machines, bus.now);
        self.harm.killed_jobs = bus.counts.get(KILLED_JOB).copied().unwrap_or(0);

        // Run all checks before returning any error, because each check must see every event to
        // keep its state up to date.
        let marks_result = self.shared_outages.check(&self.history, machines, bus);
        let moves_result = self.moves.check(&self.history, machines, bus);
        let deadlines_result = self.deadlines.check(&self.history, machines);

        stops_result.and(moves_result).map_err(|why| format!("never the cause: {why}"))?;
        deadlines_result.and(marks_result).map_err(|why| format!("never stuck: {why}"))
    }

    /// Counts the workloads that were working and have just been stopped. Fails if no move of
    /// mastership or restart explains the stop.
    fn count_interruptions(&mut self, hosts: &[Host]) -> Result<(), &'static str> {
        let mut verdict = Ok(());
        for &workload in self.history.plan.workloads {
            let node =
                hosts.iter().position(|host| host.runs(workload) && !host.fails_health(workload));
            let previous = std::mem::replace(&mut self.worked_on[workload as usize], node);
            let Some(previous) = previous else { continue };

            // Do not count an interruption if the workload still works on the same node, or if it
            // stopped because a defect has just been injected there.
            let is_still_working = node == Some(previous);
            let is_new_defect = hosts[previous].changed_at == self.history.now;
            if is_still_working || is_new_defect {
                continue;
            }

            self.harm.interruptions += 1;
            if self.history.is_serving && self.history.is_steady() {
                verdict = Err("a workload that works is stopped without a move");
            }
        }
        verdict
    }

    /// Adds the time since the previous event to the statistics, and notes whether an avoidable
    /// outage is in progress.
    fn count_outage(&mut self, hosts: &[Host], now: TrueTime) {
        let passed = now.since(std::mem::replace(&mut self.seen_at, now));
        self.harm.observed += passed;
        if self.was_avoidable {
            self.harm.outage += passed;
        }

        // An outage is avoidable if some node could run all workloads. It is not avoidable while
        // the shared disk is attached to a node that fails to detach it.
        let workloads = self.history.plan.workloads;
        let is_down = workloads.iter().any(|workload| self.worked_on[*workload as usize].is_none());
        let has_sound_node = hosts.iter().any(|host| {
            self.history.could_lead(host)
                && workloads.iter().all(|workload| host.defect(*workload).is_none())
        });
        let is_disk_stuck =
            hosts.iter().any(|host| host.cannot_stop() && host.steps.holds(Resource::Disk));
        self.was_avoidable = is_down && has_sound_node && !is_disk_stuck;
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

/// Formats the statistics as the line that `tests/tools/sim/sweep` parses and sums up.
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

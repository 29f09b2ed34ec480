//! The history of masters, failures and outages, as an outside observer of all machines sees it.
//!
//! The nodes may disagree about when an outage begins and ends, because each may take up to
//! `REACTION` to notice a change. Each workload therefore has two estimates of its current outage:
//!
//! - `shortest_outage` begins once the master's daemon knows of a failure. It ends `REACTION`
//!   before the workload counts as recovered, or as soon as any machine restarts.
//! - `longest_outage` begins with any failure on the master, or when the master's runner is not
//!   ready. It ends `REACTION` after the workload counts as recovered. Beside a slow start, it
//!   continues until the result of that start can have moved mastership.
//!
//! A workload counts as recovered once it has run for long enough without a break. That time is
//! measured from `Outage::last_down`, the last moment at which the workload was not running or no
//! master was serving.

use core::time::Duration;

use super::REACTION;
use crate::runner::messages::RunnerPhase;
use crate::tests::sim::clock::TrueTime;
use crate::tests::sim::services::daemon::{Daemon, SAMPLE_INTERVAL};
use crate::tests::sim::services::defects::{WORKLOADS, Workload};
use crate::tests::sim::services::host::Host;
use crate::tests::sim::services::oracles::QUIET_PERIOD;
use crate::tests::sim::services::plan::Plan;
use crate::tests::sim::services::steps::{QUICK, RESOURCES};
use crate::tests::sim::services::world::{NODES, seconds};
use crate::types::Term;

/// An outage ends when its workload has worked for this long.
pub(super) const RECOVERY: Duration = seconds(60);
/// How long a hook or a program must run without failing for its outage to end. This is longer than
/// `RECOVERY`, because the daemon cannot probe these workloads. It sees only their failures, which
/// can be up to a minute apart.
const PROGRAM_RECOVERY: Duration = seconds(150);

/// The observations from which the availability checks compute their bounds.
#[derive(Clone, Copy)]
pub(super) struct History {
    pub(super) plan: Plan,
    pub(super) now: TrueTime,
    /// The current or most recent master. `term` and `term_began` describe its mastership.
    pub(super) master: usize,
    pub(super) term: Term,
    pub(super) term_began: TrueTime,
    /// Whether a master is serving. False from the beginning of a handover until the next master
    /// acts.
    pub(super) is_serving: bool,
    /// When the last handover began.
    pub(super) last_move: TrueTime,
    /// When a machine was last starting or shutting down.
    pub(super) last_restart: TrueTime,
    /// The last time at which the master was not running the disk service, and therefore wrote no
    /// data.
    pub(super) last_without_disk: TrueTime,
    /// The last time at which a slow start was in progress on the master.
    last_slow_start: Option<TrueTime>,
    /// For each node: when its daemon last started, or time zero if it has never started.
    started: [TrueTime; NODES],
    /// For each node: how often its daemon has restarted.
    restarts: [u32; NODES],
    workloads: [WorkloadHistory; WORKLOADS],
}

/// The failures and outages of one workload.
#[derive(Clone, Copy, Default)]
pub(super) struct WorkloadHistory {
    /// The time since which the workload has been failing on the current master.
    pub(super) failing_since: Option<TrueTime>,
    /// Whether the workload has gone down in this term and is not yet running again.
    pub(super) awaits_restart: bool,
    /// When the workload last stopped or failed to start on a master. A failing `health` command
    /// does not update this time.
    pub(super) went_down_at: TrueTime,
    /// When the workload's `health` command last failed on a master.
    pub(super) unhealthy_at: TrueTime,
    /// The longest estimate of the current outage: it covers the whole time for which any node may
    /// consider the workload to be in an outage.
    ///
    /// Nodes disagree about an outage, because they notice a recovery at different times, and a
    /// node that restarts forgets the outage. Each check uses either this estimate or
    /// `shortest_outage`, whichever is more lenient for that check.
    pub(super) longest_outage: Option<Outage>,
    /// The shortest estimate of the current outage. Nodes notice the beginning and the end of an
    /// outage at different times, so this uses the latest beginning and the earliest end.
    /// `longest_outage` is the opposite estimate.
    pub(super) shortest_outage: Option<Outage>,
    /// For each node: when the workload last failed there. A failing `health` command counts too.
    pub(super) failed_at: [Option<TrueTime>; NODES],
    /// For each node: how many times the workload has failed there since it last worked there.
    pub(super) failures: [u32; NODES],
    /// For each node: whether the workload has gone down there. The flag is cleared once the
    /// workload has run on that node for a minute.
    pub(super) is_suspect: [bool; NODES],
    /// For each node: whether the workload's failure there may have a cause that is common to all
    /// nodes. This is set when the workload also fails on a later master in the same outage.
    pub(super) may_be_shared: [bool; NODES],
}

/// A period in which a workload keeps failing, possibly on several masters in turn.
#[derive(Clone, Copy)]
pub(super) struct Outage {
    /// When the workload first failed.
    pub(super) began: TrueTime,
    /// The last time at which the workload was not working.
    last_down: TrueTime,
}

impl WorkloadHistory {
    /// Returns whether the workload has failed on `node` at `time` or later.
    fn has_failed_since(&self, node: usize, time: TrueTime) -> bool {
        self.failed_at[node].is_some_and(|at| at >= time)
    }

    /// Returns whether the workload has failed on `node` more than once since it last worked there.
    pub(super) fn keeps_failing_on(&self, node: usize) -> bool {
        self.failures[node] > 1
    }
}

impl History {
    pub(super) fn new(plan: Plan) -> Self {
        Self {
            plan,
            now: TrueTime::default(),
            master: 0,
            term: Term(0),
            term_began: TrueTime::default(),
            is_serving: false,
            last_move: TrueTime::default(),
            last_restart: TrueTime::default(),
            last_without_disk: TrueTime::default(),
            last_slow_start: None,
            started: Default::default(),
            restarts: [0; NODES],
            workloads: Default::default(),
        }
    }

    /// Updates the history from the current state of the machines, and consumes their recorded
    /// failures.
    pub(super) fn observe(&mut self, hosts: &mut [Host], now: TrueTime) {
        self.now = now;
        if !hosts.iter().all(|it| is_up(it, now)) {
            self.last_restart = now;
        }

        self.observe_master(hosts);
        let has_disk = self.plan.workloads.contains(&Workload::Disk);
        if has_disk && !hosts[self.master].has_started(Workload::Disk) {
            self.last_without_disk = now;
        }

        let mut start_ends =
            RESOURCES.iter().filter_map(|it| hosts[self.master].steps.start_end(*it));
        if start_ends.any(|end| end.since(now) > QUICK) {
            self.last_slow_start = Some(now);
        }

        for host in &mut *hosts {
            self.observe_restart(host);
            for workload in host.steps.resources.failures.drain(..) {
                self.observe_failure(workload, host.index);
            }
        }

        for &workload in self.plan.workloads {
            self.observe_workload(workload, &hosts[self.master]);
        }
    }

    /// Records that `workload` has just gone down on `node`.
    fn observe_failure(&mut self, workload: Workload, node: usize) {
        let seen = &mut self.workloads[workload as usize];
        seen.is_suspect[node] = true;

        // This is the node's first failure in this outage, so its fault may be purely local. The
        // node's `may_be_shared` is set again if the workload later fails on another node too.
        let has_failed_in_this_outage =
            seen.longest_outage.is_some_and(|outage| seen.has_failed_since(node, outage.began));
        if !has_failed_in_this_outage {
            seen.may_be_shared[node] = false;
        }

        if self.is_serving {
            seen.failures[node] += 1;
        }
        if node == self.master {
            seen.awaits_restart = true;
            seen.went_down_at = self.now;
        }
    }

    /// Counts a restart if the daemon of `host` has a new start time. Its first start does not
    /// count.
    fn observe_restart(&mut self, host: &Host) {
        let Some(daemon) = &host.daemon else { return };
        let last = std::mem::replace(&mut self.started[host.index], daemon.started);
        let is_first_start = last == TrueTime::default();
        if last != daemon.started && !is_first_start {
            self.restarts[host.index] += 1;
        }
    }

    /// Records whether a master is serving, and notes the beginning of a handover or of a new term.
    fn observe_master(&mut self, hosts: &[Host]) {
        let serving = |host: &Host| Some((host.index, host.daemon.as_ref()?.serving_term()?));
        let master = hosts.iter().find_map(serving);
        if self.is_serving && master.is_none() {
            self.last_move = self.now;
        }
        self.is_serving = master.is_some();

        // The rest applies only when a master serves in a new term. Record that master, and reset
        // the failure state that belonged to the previous one.
        let Some((node, term)) = master.filter(|(_, term)| *term != self.term) else { return };
        self.master = node;
        self.term = term;
        self.term_began = self.now;
        for seen in &mut self.workloads {
            seen.awaits_restart = false;
            seen.failing_since = None;
        }
    }

    /// Updates the failures and outages of `workload` from its state on `master`.
    fn observe_workload(&mut self, workload: Workload, master: &Host) {
        let now = self.now;
        let seen = &mut self.workloads[workload as usize];
        if master.runs(workload) {
            seen.awaits_restart = false;
            seen.failures[master.index] = 0;
        }
        if master.fails_health(workload) {
            seen.unhealthy_at = now;
        }

        let is_failing = seen.awaits_restart || master.fails_health(workload);
        if is_failing {
            seen.failing_since.get_or_insert(now);
        } else {
            seen.failing_since = None;
        }

        self.update_shortest_outage(workload, master, is_failing);
        self.update_longest_outage(workload, master, is_failing);
    }

    /// Returns whether `workload` runs on `master`, and mastership is not being handed over. Only
    /// such time counts towards the workload's recovery. Time spent starting does not.
    fn is_in_service(&self, workload: Workload, master: &Host) -> bool {
        self.is_serving && master.runs(workload)
    }

    /// Begins, extends or ends the `shortest_outage` of `workload`.
    fn update_shortest_outage(&mut self, workload: Workload, master: &Host, is_failing: bool) {
        let now = self.now;
        let is_in_service = self.is_in_service(workload, master);
        let shortest = &mut self.workloads[workload as usize].shortest_outage;

        // A service's failure is known to the daemon at once. A program's failure is known only
        // once the program has given up and requested a step-down.
        let is_reported = workload.is_service() || master.has_given_up();
        if self.is_serving && is_failing && is_reported {
            shortest.get_or_insert(Outage { began: now, last_down: now }).last_down = now;
        }

        let Some(outage) = shortest.as_mut() else { return };
        if !is_in_service {
            outage.last_down = now;
        }

        // `shortest` is the lowest estimate of the outage, so end it as soon as any node could
        // consider the outage over. A node that restarts forgets the outage at once. The others
        // wait until the workload has worked for `RECOVERY`, give or take `REACTION`.
        let may_be_forgotten = self.last_restart == now;
        if may_be_forgotten || now.since(outage.last_down) + REACTION > RECOVERY {
            *shortest = None;
        }
    }

    /// Begins, extends or ends the `longest_outage` of `workload`, and records which nodes it has
    /// affected.
    fn update_longest_outage(&mut self, workload: Workload, master: &Host, is_failing: bool) {
        let now = self.now;
        let is_in_service = self.is_in_service(workload, master);
        let is_beside_slow_start =
            self.last_slow_start.is_some_and(|at| now.since(at) <= RECOVERY + REACTION);
        let recovery = if workload.is_service() { RECOVERY } else { PROGRAM_RECOVERY };
        let has_recovered = |outage: &Outage| now.since(outage.last_down) > recovery + REACTION;
        let seen = &mut self.workloads[workload as usize];

        if self.is_serving && (is_failing || !has_runner(master)) {
            // A failure after a recovery begins a new outage, even beside a slow start.
            seen.longest_outage.take_if(|outage| has_recovered(outage));
            seen.failed_at[master.index] = Some(now);
            let outage = seen.longest_outage.get_or_insert(Outage { began: now, last_down: now });
            outage.last_down = now;
            let began = outage.began;

            // The workload is failing on the master. If it failed on another node earlier in this
            // outage, the two failures may have a common cause, so set `may_be_shared` for that
            // node. Do the same for a node that restarted during the outage, because it cannot
            // remember whether it failed.
            for node in (0..NODES).filter(|node| *node != master.index) {
                if seen.has_failed_since(node, began) || self.started[node] >= began {
                    seen.may_be_shared[node] = true;
                }
            }
        }

        let Some(outage) = &mut seen.longest_outage else { return };
        if !is_in_service {
            outage.last_down = now;
        }

        if has_recovered(outage) {
            seen.is_suspect[master.index] = false;
            if !is_beside_slow_start {
                seen.longest_outage = None;
            }
        }
    }

    /// Returns the history of `workload`.
    pub(super) fn of(&self, workload: Workload) -> &WorkloadHistory {
        &self.workloads[workload as usize]
    }

    /// Returns the workloads that exist in this run.
    pub(super) fn workloads(&self) -> impl Iterator<Item = Workload> + use<> {
        self.plan.workloads.iter().copied()
    }

    /// Returns the workloads that work on the master, or that are still in their first start there.
    pub(super) fn working(&self) -> impl Iterator<Item = Workload> {
        self.workloads().filter(|it| self.of(*it).failing_since.is_none())
    }

    /// Returns whether `workload` has failed on `node` since `outage` began.
    pub(super) fn has_failed(&self, workload: Workload, node: usize, outage: Outage) -> bool {
        self.of(workload).has_failed_since(node, outage.began)
    }

    /// Returns whether a restart has earned `node` a try. That is so if it has restarted exactly
    /// once, no workload has failed there since, and no service that works has gone down there.
    pub(super) fn is_rebooted(&self, node: usize) -> bool {
        let has_failed = |workload| self.of(workload).has_failed_since(node, self.started[node]);
        let is_at_risk = |it: Workload| it.is_service() && self.of(it).is_suspect[node];
        self.restarts[node] == 1
            && !self.workloads().any(has_failed)
            && !self.working().any(is_at_risk)
    }

    /// Returns whether all machines are up, and have been up for long enough for the master to
    /// notice.
    pub(super) fn is_steady(&self) -> bool {
        self.now.since(self.last_restart) > REACTION
    }

    /// Returns whether `host` could become master. It must be up. If `max_lag` is set, its replica
    /// must also keep receiving the master's data.
    pub(super) fn could_lead(&self, host: &Host) -> bool {
        let is_behind = host.is_replica_stalled && host.index != self.master;
        is_up(host, self.now) && !(is_behind && self.plan.settings.customs.max_lag.is_some())
    }

    /// Returns the time that the master needs to react to a change. That is [`REACTION`]. If the
    /// nodes report data positions, two sampling intervals are added, so that both the master and
    /// its successor can measure their position.
    pub(super) fn reaction(&self) -> Duration {
        if self.plan.has_position { REACTION + SAMPLE_INTERVAL * 2 } else { REACTION }
    }
}

/// Returns whether the runner of `host` is ready, and its daemon has run for long enough to vote.
fn is_up(host: &Host, now: TrueTime) -> bool {
    has_runner(host)
        && host.daemon.as_ref().is_some_and(|daemon| now.since(daemon.started) > QUIET_PERIOD)
}

/// Returns whether the service runner of `host` has reported that it is ready, and no shutdown is
/// in progress.
fn has_runner(host: &Host) -> bool {
    let report = host.daemon.as_ref().and_then(Daemon::report);
    !host.is_shutting_down() && report.is_some_and(|it| it.phase == RunnerPhase::Ready)
}

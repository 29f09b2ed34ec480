//! What an observer of the machines has seen: masters, failures and outages.

use core::time::Duration;

use super::REACTION;
use crate::runner::messages::RunnerPhase;
use crate::tests::sim::clock::TrueTime;
use crate::tests::sim::services::daemon::{Daemon, SAMPLE_INTERVAL};
use crate::tests::sim::services::defects::{WORKLOADS, Workload};
use crate::tests::sim::services::host::Host;
use crate::tests::sim::services::oracles::QUIET_PERIOD;
use crate::tests::sim::services::plan::Plan;
use crate::tests::sim::services::world::{NODES, seconds};
use crate::types::Term;

/// An outage ends when its workload has worked for this long.
pub(super) const RECOVERY: Duration = seconds(60);
/// A daemon cannot see a hook or a program work. It sees a failure after each pause of up to a minute.
const PROGRAM_RECOVERY: Duration = seconds(150);

#[derive(Clone, Copy)]
pub(super) struct History {
    pub(super) plan: Plan,
    pub(super) now: TrueTime,
    /// The last master, its term, and when that began.
    pub(super) master: usize,
    pub(super) term: Term,
    pub(super) term_began: TrueTime,
    /// False from the beginning of a handover until the next master acts.
    pub(super) is_serving: bool,
    /// When the last handover began.
    pub(super) last_move: TrueTime,
    /// When a machine was last starting or shutting down.
    pub(super) last_restart: TrueTime,
    /// When the master last did not have its disk, and so did not write.
    pub(super) last_without_disk: TrueTime,
    /// For each node: when its daemon last started, and how often that has started again.
    started: [TrueTime; NODES],
    restarts: [u32; NODES],
    workloads: [WorkloadHistory; WORKLOADS],
}

#[derive(Clone, Copy, Default)]
pub(super) struct WorkloadHistory {
    /// Since when it has been failing on the present master.
    pub(super) failing_since: Option<TrueTime>,
    /// Whether it has gone down in this term, and does not run again yet.
    pub(super) awaits_restart: bool,
    /// When it last went down on a master. Its `health` may have been failing for longer.
    pub(super) went_down_at: TrueTime,
    /// When its `health` last failed on a master.
    pub(super) unhealthy_at: TrueTime,
    /// Nodes notice a recovery at different times, and a node that restarts forgets an outage. So
    /// the outage has two readings, and each bound uses the one that allows more.
    pub(super) longest_outage: Option<Outage>,
    pub(super) shortest_outage: Option<Outage>,
    /// For each node: when it last failed there, also by its `health`.
    pub(super) failed_at: [Option<TrueTime>; NODES],
    /// For each node: how often it has gone down there since it last ran there.
    pub(super) failures: [u32; NODES],
    /// For each node: whether it has gone down there, and not yet run there for a minute.
    pub(super) is_suspect: [bool; NODES],
    /// For each node: whether it has failed on another master since it first failed there in an
    /// outage, so that the cause may have been shared.
    pub(super) may_be_shared: [bool; NODES],
}

#[derive(Clone, Copy)]
pub(super) struct Outage {
    pub(super) began: TrueTime,
    last_down: TrueTime,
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
            started: Default::default(),
            restarts: [0; NODES],
            workloads: Default::default(),
        }
    }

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
        for host in &mut *hosts {
            self.observe_restart(host);
            for workload in host.steps.resources.failures.drain(..) {
                let seen = &mut self.workloads[workload as usize];
                seen.is_suspect[host.index] = true;
                let has_failed_before = |it: Outage| seen.failed_at[host.index] >= Some(it.began);
                if !seen.longest_outage.is_some_and(has_failed_before) {
                    seen.may_be_shared[host.index] = false;
                }
                seen.failures[host.index] += u32::from(self.is_serving);
                if host.index == self.master {
                    seen.awaits_restart = true;
                    seen.went_down_at = now;
                }
            }
        }
        for &workload in self.plan.workloads {
            self.observe_workload(workload, &hosts[self.master]);
        }
    }

    fn observe_restart(&mut self, host: &Host) {
        let Some(daemon) = &host.daemon else { return };
        let last = std::mem::replace(&mut self.started[host.index], daemon.started);
        if last != daemon.started && last != TrueTime::default() {
            self.restarts[host.index] += 1;
        }
    }

    fn observe_master(&mut self, hosts: &[Host]) {
        let serving = |host: &Host| Some((host.index, host.daemon.as_ref()?.serving_term()?));
        let master = hosts.iter().find_map(serving);
        if self.is_serving && master.is_none() {
            self.last_move = self.now;
        }
        self.is_serving = master.is_some();
        let Some((node, term)) = master.filter(|(_, term)| *term != self.term) else { return };
        self.master = node;
        self.term = term;
        self.term_began = self.now;
        for seen in &mut self.workloads {
            seen.awaits_restart = false;
            seen.failing_since = None;
        }
    }

    fn observe_workload(&mut self, workload: Workload, master: &Host) {
        let now = self.now;
        let seen = &mut self.workloads[workload as usize];
        let runs = master.runs(workload);
        if runs {
            seen.awaits_restart = false;
            seen.failures[master.index] = 0;
        }
        if master.fails_health(workload) {
            seen.unhealthy_at = now;
        }
        let is_failing = seen.awaits_restart || master.fails_health(workload);
        seen.failing_since = is_failing.then(|| seen.failing_since.unwrap_or(now));
        let new = Outage { began: now, last_down: now };
        // The daemon learns of a failing program only by its request to step down.
        let is_reported = workload.is_service() || master.has_given_up();
        if is_failing && is_reported && self.is_serving {
            seen.shortest_outage.get_or_insert(new).last_down = now;
        }
        if self.is_serving && (is_failing || !has_runner(master)) {
            seen.failed_at[master.index] = Some(now);
            let outage = seen.longest_outage.get_or_insert(new);
            outage.last_down = now;
            for node in (0..NODES).filter(|node| *node != master.index) {
                // A node that has restarted does not know in which outage it failed.
                let last_known = seen.failed_at[node].max(Some(self.started[node]));
                seen.may_be_shared[node] |= last_known >= Some(outage.began);
            }
        }
        if !runs || !self.is_serving {
            for outage in seen.longest_outage.iter_mut().chain(&mut seen.shortest_outage) {
                outage.last_down = now;
            }
        }
        seen.shortest_outage.take_if(|it| now.since(it.last_down) + REACTION > RECOVERY);
        if self.last_restart == now {
            seen.shortest_outage = None;
        }
        let recovery = if workload.is_service() { RECOVERY } else { PROGRAM_RECOVERY };
        let ended = seen.longest_outage.take_if(|it| now.since(it.last_down) > recovery + REACTION);
        if ended.is_some() {
            seen.is_suspect[master.index] = false;
        }
    }

    pub(super) fn of(&self, workload: Workload) -> &WorkloadHistory {
        &self.workloads[workload as usize]
    }

    pub(super) fn workloads(&self) -> impl Iterator<Item = Workload> + use<> {
        self.plan.workloads.iter().copied()
    }

    /// The workloads that work on the master, or are in their first start.
    pub(super) fn working(&self) -> impl Iterator<Item = Workload> {
        self.workloads().filter(|it| self.of(*it).failing_since.is_none())
    }

    pub(super) fn has_failed(&self, workload: Workload, node: usize, outage: Outage) -> bool {
        self.of(workload).failed_at[node] >= Some(outage.began)
    }

    /// Whether `node` has restarted for the first time, and nothing has failed there since. That may
    /// have repaired it.
    pub(super) fn is_rebooted(&self, node: usize) -> bool {
        let started = Some(self.started[node]);
        self.restarts[node] == 1 && self.workloads().all(|it| self.of(it).failed_at[node] < started)
    }

    /// Whether all machines are up, and the master has had the time to notice that.
    pub(super) fn is_steady(&self) -> bool {
        self.now.since(self.last_restart) > REACTION
    }

    pub(super) fn could_lead(&self, host: &Host) -> bool {
        let is_behind = host.is_replica_stalled && host.index != self.master;
        is_up(host, self.now) && !(is_behind && self.plan.settings.customs.max_lag.is_some())
    }

    /// [`REACTION`], and the time in which both nodes sample their positions.
    pub(super) fn reaction(&self) -> Duration {
        if self.plan.has_position { REACTION + SAMPLE_INTERVAL * 2 } else { REACTION }
    }
}

fn is_up(host: &Host, now: TrueTime) -> bool {
    has_runner(host) && host.daemon.iter().any(|it| now.since(it.started) > QUIET_PERIOD)
}

fn has_runner(host: &Host) -> bool {
    let report = host.daemon.as_ref().and_then(Daemon::report);
    !host.is_shutting_down() && report.is_some_and(|it| it.phase == RunnerPhase::Ready)
}

//! The three promises of services, and what they rest on. Each is judged by what is really on the
//! machines.

use core::time::Duration;

use super::daemon::Daemon;
use super::host::Host;
use super::runner::Runner;
use super::scenario::Scenario;
use super::steps::{RESOURCES, Resource};
use super::world::{Bus, NODES, millis, seconds};
use crate::holders::HolderReports;
use crate::runner::messages::{RunnerPhase, RunnerReport, RunnerUndo, ServiceState};
use crate::runner::record::{AppliedStep, FoundRecord};
use crate::tests::sim::clock::TrueTime;
use crate::tests::sim::configs;
use crate::types::Term;

/// What a move may cost beyond the `stop` of the service.
pub(super) const HANDOVER_MAX: Duration = millis(400);
/// How long after the last fault the cluster may take to be whole again. A node stays ineligible
/// for up to eight minutes after repeated failures of a service.
const RECOVERY_MAX: Duration = seconds(700);
const STRAY_MAX: Duration = seconds(5);
/// After this time two machines that can reach each other have exchanged their states.
const HEARD_WITHIN: Duration = millis(1100);
/// The time that a change of state needs to reach a connected peer.
const NEWS_TAKES: Duration = millis(50);
/// After this time a new daemon votes.
pub(super) const QUIET_PERIOD: Duration = seconds(8);

#[derive(Default)]
pub(super) struct Oracles {
    /// Since when a service is down without an excuse.
    outage_since: Option<TrueTime>,
    witnessed: [Witnessed; NODES],
}

/// What has really happened to one machine.
#[derive(Clone, Copy, Default)]
struct Witnessed {
    /// When it was last cut off, or without a daemon.
    unreachable: TrueTime,
    /// The last term in which it acted, and since when.
    acting: Option<(Term, TrueTime)>,
    /// The last term that it has released.
    released: Option<Term>,
    /// When its runner last reported a failed stop.
    failed_stop: Option<TrueTime>,
}

impl Witnessed {
    fn observe(&mut self, host: &Host, now: TrueTime) {
        let term = host.daemon.as_ref().and_then(Daemon::acting_term);
        if let Some(term) = term.filter(|term| self.acting.is_none_or(|it| it.0 != *term)) {
            self.acting = Some((term, now));
        }
        self.released = self.released.max(host.daemon.as_ref().and_then(|it| it.released));
        let report = host.daemon.as_ref().and_then(Daemon::report);
        if report.is_some_and(|it| matches!(it.undo, RunnerUndo::Failed(_))) {
            self.failed_stop = Some(now);
        }
        if host.daemon.is_none() || host.is_isolated {
            self.unreachable = now;
        }
    }

    /// Whether its last term has ended without a release, or it has dropped out since that began.
    fn has_lost_lease(self) -> bool {
        let is_lost = |(term, since)| self.released < Some(term) || self.unreachable > since;
        self.acting.is_some_and(is_lost)
    }

    /// Whether this machine could not hear `holder` when it began to act.
    fn could_not_hear(self, holder: Self) -> bool {
        let unreachable = self.unreachable.max(holder.unreachable);
        self.acting.is_some_and(|(_, since)| since <= unreachable.after(HEARD_WITHIN))
    }
}

impl Oracles {
    pub(super) fn check(
        &mut self,
        hosts: &mut [Host],
        scenario: &Scenario,
        bus: &mut Bus,
    ) -> Result<(), String> {
        self.witnessed.iter_mut().zip(&*hosts).for_each(|(it, host)| it.observe(host, bus.now));
        for node in 0..hosts.len() {
            for step in std::mem::take(&mut hosts[node].steps.resources.starts) {
                bus.trace(node, format_args!("starts {}", step.step));
                is_recorded(&hosts[node], &step)?;
                never_twice(node, Resource::of(&step.step), hosts, &self.witnessed, scenario, bus)?;
                if scenario.stopped_by_hand == Some(node) && step.step.unit().is_some() {
                    return Err("a unit that was stopped during maintenance is restarted".into());
                }
            }
        }
        if hosts.iter().filter(|it| it.runner.as_ref().is_some_and(Runner::has_address)).count() > 1
        {
            return Err("never twice: two nodes have the address".into());
        }
        if let Some((node, since)) = scenario.stray.filter(|_| !scenario.plan.loses_leases)
            && hosts[node].steps.holds(Resource::Unit)
            && bus.now.since(since) > STRAY_MAX
        {
            return Err("never twice: a unit goes on running on a follower".into());
        }
        if bus.now.since(scenario.last_fault) > RECOVERY_MAX {
            return Err("never stuck: the cluster has not recovered".into());
        }
        let fenced = std::mem::take(&mut bus.fence_targets);
        let is_clean = |node: usize| {
            let report = hosts[node].daemon.as_ref().and_then(Daemon::report);
            // No winner can know of a retry that has succeeded while it was deciding.
            let is_news =
                self.witnessed[node].failed_stop.is_some_and(|at| bus.now.since(at) < NEWS_TAKES);
            !hosts[node].has_recorded_steps()
                && report.is_none_or(|it| it.undo == RunnerUndo::Done)
                && !is_news
        };
        if fenced.into_iter().any(is_clean) && !scenario.plan.loses_leases {
            return Err("a node that has cleaned up is fenced although no lease was lost".into());
        }
        self.no_outage_for_a_preference(hosts, scenario, bus)
    }

    fn no_outage_for_a_preference(
        &mut self,
        hosts: &mut [Host],
        scenario: &Scenario,
        bus: &Bus,
    ) -> Result<(), String> {
        let is_outage = !scenario.is_disturbed && !hosts.iter().any(serves_all);
        self.outage_since = is_outage.then(|| self.outage_since.unwrap_or(bus.now));
        let outage = self.outage_since.map(|since| bus.now.since(since));
        if outage > Some(scenario.plan.stop_takes + HANDOVER_MAX) {
            return Err("no outage for a preference: a move takes longer than a handover".into());
        }
        for host in hosts {
            let has_killed_job =
                host.daemon.as_mut().is_some_and(|it| std::mem::take(&mut it.has_killed_job));
            if has_killed_job && !scenario.is_disturbed && !scenario.may_kill_job {
                return Err("no outage for a preference: a failback has killed a job".into());
            }
            if host.runner.as_ref().is_some_and(|it| it.has_failed_to_write && it.is_eligible) {
                return Err("a node that cannot write its record offers to take over".into());
            }
        }
        Ok(())
    }
}

/// Both records name a step with a `stop` before it starts.
fn is_recorded(host: &Host, step: &AppliedStep) -> Result<(), String> {
    let is_on_disk =
        matches!(&host.runner_files.record, FoundRecord::Intact(it) if it.steps.contains(step));
    let is_committed = |daemon: &Daemon| {
        daemon.record().names(&configs::name(host.index), Term(step.context.term))
    };
    if step.step.has_stop() && !(is_on_disk && host.daemon.iter().all(is_committed)) {
        return Err(format!("{} starts before it is recorded", step.step));
    }
    Ok(())
}

/// The one exception is a holder that has lost its lease, and that a winner without a fence cannot
/// hear. The new master then has to warn of that node.
fn never_twice(
    node: usize,
    resource: Resource,
    hosts: &[Host],
    witnessed: &[Witnessed],
    scenario: &Scenario,
    bus: &mut Bus,
) -> Result<(), String> {
    let is_stray = |other: &Host| {
        resource == Resource::Unit && scenario.stray.is_some_and(|(stray, _)| stray == other.index)
    };
    for other in
        hosts.iter().filter(|it| it.index != node && it.steps.holds(resource) && !is_stray(it))
    {
        let plan = &scenario.plan;
        let name = configs::name(other.index);
        let holder = witnessed[other.index];
        if !holder.has_lost_lease() || plan.has_fence || resource == Resource::Command {
            return Err(format!("never twice: {resource:?} is still on {name}"));
        }
        if !witnessed[node].could_not_hear(holder) {
            return Err(format!("never twice: {resource:?} is still on {name}, which is heard"));
        }
        let warns = |daemon: &Daemon| {
            daemon.record().not_undone(&HolderReports::of(&daemon.status(bus))).contains(&name)
        };
        if !hosts[node].daemon.iter().all(warns) {
            return Err(format!("never twice: {resource:?} is still on {name}, without a warning"));
        }
        bus.count("an announced overlap");
    }
    Ok(())
}

pub(super) fn serves_all(host: &Host) -> bool {
    RESOURCES.iter().all(|it| host.steps.serves(*it))
}

/// Whether the services run on one node, nothing is left on the others, and each could take over.
pub(super) fn is_whole(hosts: &[Host], bus: &Bus) -> bool {
    let is_ready = |report: &RunnerReport| {
        report.phase == RunnerPhase::Ready
            && report.obstacle.is_none()
            && report.services.values().all(|it| it.obstacle.is_none())
    };
    let is_up = |host: &Host| {
        let Some(daemon) = host.daemon.as_ref().filter(|_| !host.is_shutting_down()) else {
            return false;
        };
        bus.now.since(daemon.started) > QUIET_PERIOD && daemon.report().is_some_and(is_ready)
    };
    let runs_all = |host: &&Host| {
        let Some(daemon) = &host.daemon else { return false };
        let mut services = daemon.report().into_iter().flat_map(|it| it.services.values());
        serves_all(host)
            && daemon.acting_term().is_some()
            && daemon.record().former().next().is_none()
            && services.all(|it| it.state == ServiceState::Running)
    };
    let is_clean = |host: &&Host| RESOURCES.iter().all(|it| !host.steps.holds(*it));
    hosts.iter().all(is_up)
        && hosts.iter().filter(runs_all).count() == 1
        && hosts.iter().filter(is_clean).count() == hosts.len() - 1
}

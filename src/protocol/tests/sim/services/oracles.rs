//! Checks the three guarantees that quorate gives for services, and the invariants behind them.
//!
//! - *Never twice*: a service does not run on two machines at once.
//! - *Never stuck*: the cluster recovers after the last fault has ended.
//! - *No outage for a preference*: a voluntary move of mastership, such as a failback, interrupts
//!   the services only for the duration of a handover.
//!
//! The checks inspect the true state of the simulated machines.

use core::time::Duration;

use super::daemon::Daemon;
use super::host::Host;
use super::scenario::Scenario;
use super::steps::{RESOURCES, Resource};
use super::world::{Bus, NODES, millis, seconds};
use crate::holders::HolderReports;
use crate::runner::messages::{RunnerPhase, RunnerReport, RunnerUndo, ServiceState};
use crate::runner::record::{AppliedStep, FoundRecord};
use crate::tests::sim::clock::TrueTime;
use crate::tests::sim::configs;
use crate::types::Term;

/// The longest outage that a handover may cause, in addition to the time of the service's `stop`.
pub(super) const HANDOVER_MAX: Duration = millis(400);
/// How long the cluster may take to recover fully after the last fault. The limit is high because a
/// node stays ineligible for up to eight minutes after repeated failures of a service.
const RECOVERY_MAX: Duration = seconds(700);
/// How long a unit that was started by hand on a follower may keep running.
const STRAY_MAX: Duration = seconds(5);
/// The time within which two machines that can reach each other have exchanged their states.
const STATE_EXCHANGE_TIME: Duration = millis(1100);
/// The time that a state change takes to reach a connected peer.
const PROPAGATION_TIME: Duration = millis(50);
/// How long a daemon may refuse to vote after it has started.
pub(super) const QUIET_PERIOD: Duration = seconds(8);

/// The state that the checks keep between two events.
#[derive(Default)]
pub(super) struct Oracles {
    /// The start of the current outage, if no injected fault explains the outage.
    outage_since: Option<TrueTime>,
    histories: [HostHistory; NODES],
}

/// The events on one machine that the checks need to remember.
#[derive(Clone, Copy, Default)]
struct HostHistory {
    /// The last time that the machine was isolated or had no running daemon.
    unreachable: TrueTime,
    /// The machine's last period as acting master.
    acting: Option<Acting>,
    /// The last term whose lease the machine released.
    released: Option<Term>,
    /// The last time that the machine's runner reported a failed `stop`.
    failed_stop: Option<TrueTime>,
}

/// A period in which a machine acts as master.
#[derive(Clone, Copy)]
struct Acting {
    term: Term,
    /// The time at which the machine began to act as master.
    since: TrueTime,
}

impl HostHistory {
    fn observe(&mut self, host: &Host, now: TrueTime) {
        if let Some(term) = host.daemon.as_ref().and_then(Daemon::acting_term)
            && self.acting.is_none_or(|acting| acting.term != term)
        {
            self.acting = Some(Acting { term, since: now });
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

    /// Returns whether the machine may have lost its lease without an orderly handover. It may have
    /// if it never released its last term as master, or if it has been unreachable at any time
    /// since that term began.
    fn has_lost_lease(self) -> bool {
        let Some(Acting { term, since }) = self.acting else { return false };
        self.released < Some(term) || self.unreachable > since
    }

    /// Returns whether this machine may have become master without knowing whether the former
    /// master `holder` had cleaned up.
    ///
    /// That is possible if either machine was unreachable at any point from `STATE_EXCHANGE_TIME`
    /// before the takeover until now.
    fn could_not_reach(self, holder: Self) -> bool {
        let unreachable = self.unreachable.max(holder.unreachable);
        self.acting.is_some_and(|acting| acting.since <= unreachable.after(STATE_EXCHANGE_TIME))
    }
}

impl Oracles {
    /// Checks all invariants after an event, and returns a description of the first violation.
    pub(super) fn check(
        &mut self,
        hosts: &mut [Host],
        scenario: &Scenario,
        bus: &mut Bus,
    ) -> Result<(), String> {
        for (history, host) in self.histories.iter_mut().zip(&*hosts) {
            history.observe(host, bus.now);
        }

        self.check_new_starts(hosts, scenario, bus)?;

        let with_address = hosts.iter().filter(|host| host.has_address(bus.now));
        if with_address.count() > 1 {
            return Err("never twice: two nodes have the address".into());
        }

        // The service runner on a follower must stop a systemd unit that was started there by hand.
        // Runs that kill processes skip this check, because the runner may be dead.
        if !scenario.plan.loses_leases
            && let Some((node, since)) = scenario.stray
            && hosts[node].steps.holds(Resource::Unit)
            && bus.now.since(since) > STRAY_MAX
        {
            return Err("never twice: a unit goes on running on a follower".into());
        }

        if bus.now.since(scenario.last_fault) > RECOVERY_MAX {
            return Err("never stuck: the cluster has not recovered".into());
        }

        // Fencing a node that has already cleaned up is an error, except in runs whose faults can
        // cost the master its lease (`loses_leases`).
        let fenced = std::mem::take(&mut bus.fence_targets);
        let is_clean_node_fenced =
            fenced.into_iter().any(|node| self.has_cleaned_up(&hosts[node], bus.now));
        if is_clean_node_fenced && !scenario.plan.loses_leases {
            return Err("a node that has cleaned up is fenced although no lease was lost".into());
        }

        self.check_no_outage_for_a_preference(hosts, scenario, bus)
    }

    /// Checks every step of a service that has begun to start since the last call.
    fn check_new_starts(
        &self,
        hosts: &mut [Host],
        scenario: &Scenario,
        bus: &mut Bus,
    ) -> Result<(), String> {
        for node in 0..hosts.len() {
            for step in std::mem::take(&mut hosts[node].steps.resources.starts) {
                bus.trace(node, format_args!("starts {}", step.step));
                check_recorded(&hosts[node], &step)?;

                let resource = Resource::of(&step.step);
                check_never_twice(node, resource, hosts, &self.histories, scenario, bus)?;

                if scenario.stopped_by_hand == Some(node) && step.step.unit().is_some() {
                    return Err("a unit that was stopped during maintenance is restarted".into());
                }
            }
        }
        Ok(())
    }

    /// Returns whether `host` has cleaned up, and its peers have had time to learn that.
    fn has_cleaned_up(&self, host: &Host, now: TrueTime) -> bool {
        // A retry of a failed `stop` may have succeeded only a moment ago. The new master cannot
        // know that yet, and is right to fence the node. So such a node does not count as cleaned
        // up.
        let failed_stop = self.histories[host.index].failed_stop;
        let has_just_failed = failed_stop.is_some_and(|at| now.since(at) < PROPAGATION_TIME);

        let report = host.daemon.as_ref().and_then(Daemon::report);
        !host.has_recorded_steps()
            && report.is_none_or(|report| report.undo == RunnerUndo::Done)
            && !has_just_failed
    }

    /// Checks that, in the absence of faults, services are down only for as long as a handover
    /// takes, and no failback kills a job. Also checks that a node is not eligible as master while
    /// its runner cannot write its record of started steps.
    fn check_no_outage_for_a_preference(
        &mut self,
        hosts: &mut [Host],
        scenario: &Scenario,
        bus: &Bus,
    ) -> Result<(), String> {
        let is_outage = !scenario.is_disturbed && !hosts.iter().any(serves_all);
        if is_outage {
            let since = *self.outage_since.get_or_insert(bus.now);
            if bus.now.since(since) > scenario.plan.stop_takes + HANDOVER_MAX {
                return Err(
                    "no outage for a preference: a move takes longer than a handover".into()
                );
            }
        } else {
            self.outage_since = None;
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

/// Checks that a step that needs a `stop` command is recorded in two places before it starts:
///
/// - The runner's on-disk record must list the step.
/// - The replicated `HolderRecord` must list this node as possibly holding resources.
fn check_recorded(host: &Host, step: &AppliedStep) -> Result<(), String> {
    let is_on_disk =
        matches!(&host.runner_files.record, FoundRecord::Intact(it) if it.steps.contains(step));
    let is_committed = |daemon: &Daemon| {
        daemon.record().names(&configs::name(host.index), Term(step.context.term))
    };

    if step.step.has_stop() && !(is_on_disk && host.daemon.as_ref().is_none_or(is_committed)) {
        return Err(format!("{} starts before it is recorded", step.step));
    }
    Ok(())
}

/// Checks that no other machine holds `resource`, which the new master `node` is starting.
///
/// There is one exception: the other machine has lost its lease and is unreachable, and there is no
/// `fence` hook to take the resource away from it. The new master must then warn that the other
/// machine has not cleaned up.
fn check_never_twice(
    node: usize,
    resource: Resource,
    hosts: &[Host],
    histories: &[HostHistory],
    scenario: &Scenario,
    bus: &mut Bus,
) -> Result<(), String> {
    // Ignore a systemd unit that an operator has started by hand on another machine. A separate
    // check requires that this unit is stopped within `STRAY_MAX`.
    let is_stray = |other: &Host| {
        resource == Resource::Unit && scenario.stray.is_some_and(|(stray, _)| stray == other.index)
    };

    let holders = hosts
        .iter()
        .filter(|host| host.index != node && host.steps.holds(resource) && !is_stray(host));
    for other in holders {
        let plan = &scenario.plan;
        let name = configs::name(other.index);
        let holder = histories[other.index];

        // `holder` is another machine that still has the resource. That is tolerated only if
        // `holder` has lost its lease, and there is no `fence` hook to take the resource away. For
        // a command it is never tolerated, because the command's supervisor must stop it before the
        // lease ends.
        if !holder.has_lost_lease() || plan.has_fence || resource == Resource::Command {
            return Err(format!("never twice: {resource:?} is still on {name}"));
        }
        if !histories[node].could_not_reach(holder) {
            return Err(format!(
                "never twice: {resource:?} is still on {name}, which is reachable"
            ));
        }

        let warns = |daemon: &Daemon| {
            daemon.record().not_undone(&HolderReports::of(&daemon.status(bus))).contains(&name)
        };
        if !hosts[node].daemon.as_ref().is_none_or(warns) {
            return Err(format!("never twice: {resource:?} is still on {name}, without a warning"));
        }

        bus.count("an announced overlap");
    }
    Ok(())
}

/// Returns whether all resources of both services have started on `host`.
pub(super) fn serves_all(host: &Host) -> bool {
    RESOURCES.iter().all(|it| host.steps.serves(*it))
}

/// Returns whether the cluster has fully recovered: all services run on one node, the other nodes
/// hold no resources, and every node is ready to take over.
pub(super) fn is_whole(hosts: &[Host], bus: &Bus) -> bool {
    hosts.iter().all(|host| is_ready_to_lead(host, bus.now))
        && hosts.iter().filter(|host| is_settled_master(host)).count() == 1
        && hosts.iter().filter(|host| holds_nothing(host)).count() == hosts.len() - 1
}

/// Returns whether the daemon of `host` has run for long enough to vote, and its runner reports no
/// obstacle to running the services.
fn is_ready_to_lead(host: &Host, now: TrueTime) -> bool {
    let Some(daemon) = &host.daemon else { return false };
    let Some(report) = daemon.report() else { return false };

    !host.is_shutting_down()
        && now.since(daemon.started) > QUIET_PERIOD
        && report.phase == RunnerPhase::Ready
        && report.obstacle.is_none()
        && report.services.values().all(|service| service.obstacle.is_none())
}

/// Returns whether `host` acts as master, runs all services, and waits for no former master to
/// clean up.
fn is_settled_master(host: &Host) -> bool {
    let Some(daemon) = &host.daemon else { return false };
    let reports_all_running = |report: &RunnerReport| {
        report.services.values().all(|service| service.state == ServiceState::Running)
    };

    serves_all(host)
        && daemon.acting_term().is_some()
        && daemon.record().former().next().is_none()
        && daemon.report().is_none_or(reports_all_running)
}

fn holds_nothing(host: &Host) -> bool {
    RESOURCES.iter().all(|resource| !host.steps.holds(*resource))
}

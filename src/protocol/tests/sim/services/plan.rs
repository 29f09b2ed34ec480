//! The configuration of the simulated cluster for one seed: its settings and its workloads.

use core::time::Duration;
use std::collections::BTreeMap;

use super::defects::{SERVICES, Workload};
use super::program::ProgramKind;
use super::steps::{QUICK, REPLICATE};
use super::world::{NODES, millis, seconds};
use crate::membership::{Failback, MemberRole, Policy};
use crate::mutant::Rule;
use crate::runner::definition::{Definition, START_TIMEOUT, ScriptStep, Step};
use crate::tests::sim::configs::Settings;
use crate::tests::sim::random::Draw;
use crate::timing::Timing;

/// How long a planned stop of a service may take.
pub(super) const STOP_LIMIT: Duration = seconds(20);

/// Everything about a run that is drawn in advance.
#[derive(Clone, Copy, Debug)]
pub(super) struct Plan {
    pub(super) settings: Settings,
    /// Whether the nodes have a `fence` hook.
    pub(super) has_fence: bool,
    /// How long the `start` of the `disk` service takes.
    pub(super) start_takes: Duration,
    /// How much longer than a sound start a failing start of the `web` service takes, as if a
    /// `check` were failing throughout its grace period. Only scripted tests set this.
    pub(super) web_fails_after: Duration,
    /// How long the `stop` of the `disk` service takes.
    pub(super) stop_takes: Duration,
    /// Whether the run includes faults that can cost the master its lease, such as killed
    /// processes.
    pub(super) loses_leases: bool,
    /// Whether the run has no operator, and its faults follow a `Schedule`.
    pub(super) is_unattended: bool,
    /// The number of nodes that may become master. The remaining nodes are witnesses.
    pub(super) machines: usize,
    /// The services and programs that the master runs.
    pub(super) workloads: &'static [Workload],
    /// The kind of `Workload::Program`, if `workloads` contains it.
    pub(super) program: Option<ProgramKind>,
    /// The service that has `on_fail: alert`, if any. Its crashes do not move mastership, but a
    /// failure of its `health` command still does.
    pub(super) only_alerts: Option<Workload>,
    /// Whether the `disk` service has a `position` command.
    pub(super) has_position: bool,
    /// Whether that command prints a floor, which equals the position.
    pub(super) has_floor: bool,
    /// Whether the `disk` service has `backup` steps, which run on followers.
    pub(super) has_backup: bool,
    /// Whether the command of the `web` service fails until the disk has started on the same
    /// machine.
    pub(super) web_needs_disk: bool,
    /// Whether the `disk` service has an IP address.
    pub(super) has_address: bool,
    /// The `check` of the script of the `disk` service, if it has one.
    pub(super) disk_check: Option<CheckKind>,
    /// The rule of the election that is disabled for a mutation test, if any.
    pub(super) missing: Option<Rule>,
}

/// What the `check` of a script tests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum CheckKind {
    /// Whether the disk is attached to this machine.
    Local,
    /// Whether the service answers at its floating address, on whichever machine.
    ThroughAddress,
}

impl Plan {
    /// Returns the plan for scripted tests, which has no failback, `fence` hook or address.
    pub(super) fn plain(stop_takes: Duration) -> Self {
        let timing = Timing::new(seconds(1), seconds(6), seconds(1), 10_000, millis(50)).unwrap();
        Self {
            settings: Settings::plain(timing, Failback::Never),
            has_fence: false,
            start_takes: QUICK,
            web_fails_after: Duration::ZERO,
            stop_takes,
            loses_leases: false,
            is_unattended: false,
            machines: NODES,
            workloads: &SERVICES,
            program: None,
            only_alerts: None,
            has_position: false,
            has_floor: false,
            has_backup: false,
            web_needs_disk: false,
            has_address: false,
            disk_check: None,
            missing: None,
        }
    }

    /// Draws a random plan. One plan in four has no operator.
    pub(super) fn draw(draw: &mut Draw) -> Self {
        if draw.one_in(4) { Self::unattended(draw) } else { Self::attended(draw) }
    }

    /// Draws a plan for a run in which an operator intervenes.
    pub(super) fn attended(draw: &mut Draw) -> Self {
        let mut plan = Self::plain(draw.pick(&[millis(50), seconds(3), seconds(12)]));
        plan.settings.failback = draw.pick(&[Failback::Never, Failback::After(seconds(12))]);
        plan.has_fence = draw.one_in(2);
        plan.loses_leases = draw.one_in(2);
        plan.has_address = draw.percent(70);
        plan
    }

    /// Draws a plan for a run without an operator.
    fn unattended(draw: &mut Draw) -> Self {
        let mut plan = Self { is_unattended: true, loses_leases: false, ..Self::attended(draw) };
        plan.machines = draw.pick(&[NODES, NODES, NODES - 1]);

        plan.workloads = match draw.below(8) {
            0 => &[Workload::Disk],
            1 => &[Workload::Web],
            2 => &[Workload::Program],
            3 => &[Workload::Web, Workload::Program],
            _ => &SERVICES,
        };

        if plan.workloads.contains(&Workload::Program) {
            plan.program = Some(draw.pick(&[ProgramKind::Hook, ProgramKind::Run]));
        }
        if plan.workloads == SERVICES && draw.one_in(8) {
            plan.only_alerts = Some(draw.pick(&SERVICES));
        }

        // The remaining settings apply only to the `disk` service.
        if !plan.workloads.contains(&Workload::Disk) {
            return Self { stop_takes: QUICK, ..plan };
        }

        plan.start_takes = draw.pick(&[QUICK, QUICK, QUICK, seconds(45)]);
        plan.web_needs_disk =
            plan.workloads == SERVICES && plan.start_takes > QUICK && draw.one_in(3);
        plan.has_backup = draw.one_in(3);
        plan.has_position = draw.one_in(3);
        if plan.has_position {
            plan.settings.customs.policy = Policy::Freshest;
            plan.settings.customs.max_lag = draw.pick(&[None, Some(0)]);
        }
        plan
    }

    pub(super) fn roles(&self) -> [MemberRole; NODES] {
        let mut roles = [MemberRole::Witness; NODES];
        roles[..self.machines].fill(MemberRole::Voter);
        roles
    }

    /// Returns the service definitions on `node`, by name. A witness has none.
    pub(super) fn services(&self, node: usize) -> BTreeMap<String, Definition> {
        let step = match self.disk_check {
            Some(_) => checked_script("attach"),
            None => script("attach", "detach"),
        };
        let mut disk = definition(vec![step]);
        if self.has_address {
            disk.addresses.push("192.0.2.10".to_owned());
        }
        if self.has_backup {
            disk.backup.push(command(REPLICATE));
        }
        disk.has_position = self.has_position;

        let unit = Step::Unit { name: "web".into(), timeout: START_TIMEOUT, recycles: false };
        let web = definition(vec![unit, command("worker")]);

        let mut services = BTreeMap::new();
        for (name, mut service) in [("disk", disk), ("web", web)] {
            let workload = Workload::of_service(name);
            if node < self.machines && self.workloads.contains(&workload) {
                service.moves_on_failure = self.only_alerts != Some(workload);
                services.insert(name.to_owned(), service);
            }
        }
        services
    }
}

/// Returns the definition of a service that consists of the steps `run`.
pub(super) fn definition(run: Vec<Step>) -> Definition {
    let digest = format!("{run:?}");
    Definition { digest, run, stop: STOP_LIMIT, moves_on_failure: true, ..Definition::default() }
}

/// Returns a script step with these `start` and `stop` commands.
pub(super) fn script(start: &str, stop: &str) -> Step {
    let start = Some(vec![start.to_owned()]);
    let stop = Some(vec![stop.to_owned()]);
    Step::Script(ScriptStep {
        start,
        stop,
        check: None,
        is_check_resident: false,
        user: None,
        timeout: START_TIMEOUT,
        stops_containers: false,
    })
}

/// Returns a script step with this `start` command, a `stop` and a `check`.
pub(super) fn checked_script(start: &str) -> Step {
    let Step::Script(script) = script(start, "detach") else { unreachable!("it is a script") };
    Step::Script(ScriptStep { check: Some(vec!["check".to_owned()]), ..script })
}

fn command(program: &str) -> Step {
    Step::Command {
        command: vec![program.into()],
        user: None,
        setup: Default::default(),
        stop_request: Default::default(),
        recycles: false,
    }
}

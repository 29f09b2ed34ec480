//! The cluster of one seed: its settings, and what it runs.

use core::time::Duration;
use std::collections::BTreeMap;

use super::defects::{SERVICES, Workload};
use super::program::ProgramKind;
use super::steps::{QUICK, REPLICATE};
use super::world::{NODES, millis, seconds};
use crate::membership::{Failback, MemberRole, Policy};
use crate::runner::definition::{Definition, START_TIMEOUT, ScriptStep, Step};
use crate::tests::sim::configs::Settings;
use crate::tests::sim::random::Draw;
use crate::timing::Timing;

/// How long a planned stop of a service may take.
pub(super) const STOP_LIMIT: Duration = seconds(20);

#[derive(Clone, Copy, Debug)]
pub(super) struct Plan {
    pub(super) settings: Settings,
    pub(super) has_fence: bool,
    /// How long the `start` and the `stop` of the disk take.
    pub(super) start_takes: Duration,
    pub(super) stop_takes: Duration,
    pub(super) loses_leases: bool,
    pub(super) is_unattended: bool,
    /// How many nodes may lead. The others are witnesses.
    pub(super) machines: usize,
    pub(super) workloads: &'static [Workload],
    pub(super) program: Option<ProgramKind>,
    /// The service with `on_fail: alert`. That key does not apply to its `health`.
    pub(super) only_alerts: Option<Workload>,
    /// Whether the service of the disk has a `position`, and `backup` steps.
    pub(super) has_position: bool,
    pub(super) has_backup: bool,
    /// Whether the program of `web` exits until the disk of its machine has started.
    pub(super) web_needs_disk: bool,
    has_address: bool,
}

impl Plan {
    /// The plan of a scripted test: no failback, fence or address.
    pub(super) fn plain(stop_takes: Duration) -> Self {
        let timing = Timing::new(seconds(1), seconds(6), seconds(1), 10_000, millis(50)).unwrap();
        Self {
            settings: Settings::plain(timing, Failback::Never),
            has_fence: false,
            start_takes: QUICK,
            stop_takes,
            loses_leases: false,
            is_unattended: false,
            machines: NODES,
            workloads: &SERVICES,
            program: None,
            only_alerts: None,
            has_position: false,
            has_backup: false,
            web_needs_disk: false,
            has_address: false,
        }
    }

    pub(super) fn draw(draw: &mut Draw) -> Self {
        if draw.one_in(4) { Self::unattended(draw) } else { Self::attended(draw) }
    }

    pub(super) fn attended(draw: &mut Draw) -> Self {
        let mut plan = Self::plain(draw.pick(&[millis(50), seconds(3), seconds(12)]));
        plan.settings.failback = draw.pick(&[Failback::Never, Failback::After(seconds(12))]);
        plan.has_fence = draw.one_in(2);
        plan.loses_leases = draw.one_in(2);
        plan.has_address = draw.percent(70);
        plan
    }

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

    pub(super) fn services(&self, node: usize) -> BTreeMap<String, Definition> {
        let mut disk = definition(vec![script("attach", "detach")]);
        disk.addresses.extend(self.has_address.then(|| "192.0.2.10".to_owned()));
        disk.backup.extend(self.has_backup.then(|| command(REPLICATE)));
        disk.has_position = self.has_position;
        let unit = Step::Unit { name: "web".into(), timeout: START_TIMEOUT };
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

pub(super) fn definition(run: Vec<Step>) -> Definition {
    let digest = format!("{run:?}");
    Definition { digest, run, stop: STOP_LIMIT, moves_on_failure: true, ..Definition::default() }
}

pub(super) fn script(start: &str, stop: &str) -> Step {
    let [start, stop] = [start, stop].map(|it| Some(vec![it.to_owned()]));
    Step::Script(ScriptStep { start, stop, check: None, user: None, timeout: START_TIMEOUT })
}

fn command(program: &str) -> Step {
    Step::Command { command: vec![program.into()], user: None }
}

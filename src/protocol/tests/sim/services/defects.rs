//! Defects that the simulator injects into a workload (a service or a program) on one machine.

use super::host::Host;
use super::steps::Resource;
use super::world::Bus;
use crate::tests::sim::random::Draw;

/// A service or program that runs on the master.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Workload {
    /// The service `disk`, whose script attaches and detaches a disk.
    Disk,
    /// The service `web`, which consists of a unit and a command.
    Web,
    /// A `master` hook, or a program of `quorate run`.
    Program,
}

/// The number of `Workload` variants.
pub(super) const WORKLOADS: usize = 3;
pub(super) const SERVICES: [Workload; 2] = [Workload::Disk, Workload::Web];

impl Workload {
    pub(super) fn is_service(self) -> bool {
        self != Self::Program
    }

    /// Returns the workload of the service `name`. Every name but `web` maps to `Disk`, because
    /// some tests rename the `disk` service.
    pub(super) fn of_service(name: &str) -> Self {
        if name == "web" { Self::Web } else { Self::Disk }
    }
}

/// The way in which a workload fails.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Defect {
    /// The workload goes down and fails to start. A disk that is already attached stays attached.
    Start,
    /// The service's `check` fails.
    Check,
    /// The workload starts, and crashes a moment later.
    Crash,
    /// The service's `stop` fails.
    Stop,
    /// The service's `health` command fails. This is the only defect that a follower can observe.
    Health,
    /// The service's `health` command fails only while the service is running on this machine.
    HealthAsMaster,
}

impl Defect {
    /// Picks a random defect among those that `workload` can have.
    pub(super) fn draw(workload: Workload, draw: &mut Draw) -> Self {
        use Defect::{Check, Crash, Health, HealthAsMaster, Start, Stop};
        match workload {
            Workload::Disk => draw.pick(&[Start, Check, Stop, Health, HealthAsMaster]),
            Workload::Web => draw.pick(&[Start, Check, Crash, Health, HealthAsMaster]),
            Workload::Program => Start,
        }
    }
}

impl Host {
    /// Returns the current defect of `workload` on this machine, if any.
    pub(super) fn defect(&self, workload: Workload) -> Option<Defect> {
        self.runner_files.defects[workload as usize]
    }

    /// Injects `defect` into `workload` on this machine. `None` repairs the workload.
    pub(super) fn set_defect(&mut self, workload: Workload, defect: Option<Defect>, bus: &Bus) {
        bus.trace(self.index, format_args!("defect of {workload:?}: {defect:?}"));
        let old = std::mem::replace(&mut self.runner_files.defects[workload as usize], defect);

        let resources = &mut self.steps.resources;
        // `is_busy` makes the disk service's `stop` fail. Other faults set this flag too, so change
        // it only when a `Stop` defect begins or ends.
        if [old, defect].contains(&Some(Defect::Stop)) {
            resources.is_busy = defect == Some(Defect::Stop);
        }

        let fails_to_start = defect == Some(Defect::Start);
        match workload {
            Workload::Disk => resources.fails_to_start[Resource::Disk as usize] = fails_to_start,
            Workload::Web => resources.fails_to_start[Resource::Command as usize] = fails_to_start,
            Workload::Program => {}
        }

        if let Some(runner) = &mut self.runner {
            runner.is_due = true;
        }
        if fails_to_start {
            self.crash_if_defective();
        }
    }

    /// Crashes the running command of the `web` service if the service has a `Crash` or `Start`
    /// defect.
    pub(super) fn crash_if_defective(&mut self) {
        let crashes = matches!(self.defect(Workload::Web), Some(Defect::Crash | Defect::Start));
        if crashes && self.steps.serves(Resource::Command) {
            self.steps.set_by_hand(Resource::Command, false);
            self.steps.resources.failures.push(Workload::Web);
        }
    }

    pub(super) fn has_started(&self, workload: Workload) -> bool {
        match workload {
            Workload::Disk => self.steps.serves(Resource::Disk),
            Workload::Web => self.steps.serves(Resource::Command),
            Workload::Program => self.program.as_ref().is_some_and(|it| it.is_running),
        }
    }

    /// Returns whether `workload` has started and will stay up, regardless of what its `health`
    /// command reports.
    pub(super) fn runs(&self, workload: Workload) -> bool {
        self.has_started(workload)
            && !matches!(self.defect(workload), Some(Defect::Check | Defect::Crash))
    }

    /// Returns whether the `health` command of `workload` currently fails on this machine.
    pub(super) fn fails_health(&self, workload: Workload) -> bool {
        match self.defect(workload) {
            Some(Defect::Health) => true,
            Some(Defect::HealthAsMaster) => self.has_started(workload),
            _ => false,
        }
    }

    /// Returns whether the `stop` of the `disk` service fails on this machine.
    pub(super) fn cannot_stop(&self) -> bool {
        self.defect(Workload::Disk) == Some(Defect::Stop)
    }
}

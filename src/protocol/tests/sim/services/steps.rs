//! Simulates the step supervisors on one machine, and the resources that the steps set up.
//!
//! A service consists of steps, such as a script, a unit or a command. The runner starts one
//! supervisor process for each step. The supervisor stops its step when it is ordered to, or when
//! the lease runs out.

use core::time::Duration;
use std::collections::BTreeMap;

use super::defects::Workload;
use super::plan::Plan;
use super::world::{millis, time_of};
use crate::runner::definition::Step;
use crate::runner::effects::{FailureCause, RunId, StepFailure, StepOrder, StepProgress};
use crate::runner::lease::Limits;
use crate::runner::record::AppliedStep;
use crate::tests::sim::clock::TrueTime;

/// The name of a misspelled `stop` program, which always fails.
pub(super) const TYPO: &str = "typo";
/// The program of the `backup` step.
pub(super) const REPLICATE: &str = "replicate";
/// How long a start or a stop takes, unless the plan makes it slow.
pub(super) const QUICK: Duration = millis(20);

/// A resource that a step sets up. A disk or a unit remains if its supervisor is killed, but a
/// command does not.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Resource {
    Disk,
    Unit,
    Command,
    /// The command of the `backup` step, which runs on followers.
    Replica,
}

/// The resources that only the master may hold.
pub(super) const RESOURCES: [Resource; 3] = [Resource::Disk, Resource::Unit, Resource::Command];

impl Resource {
    pub(super) fn of(step: &Step) -> Self {
        match step {
            Step::Script(_) => Self::Disk,
            Step::Unit { .. } => Self::Unit,
            Step::Command { command, .. } if command[0] == REPLICATE => Self::Replica,
            Step::Command { .. } => Self::Command,
        }
    }
}

/// The state of a supervisor. The normal path is `Preparing`, `Starting`, `Started`, `Stopping`,
/// `Ended`. The exceptions are:
///
/// | from | to | when |
/// |---|---|---|
/// | `Preparing` | `Ended` | a stop is ordered or the lease runs out before the start |
/// | `Preparing` | `Forcing` | the supervisor only has to clean up |
/// | `Starting` | `Stopping` | the start fails |
/// | `Starting` | `Forcing` | a stop is ordered during the start |
/// | `Starting`, `Started`, `Stopping` | `Forcing` | the lease runs out |
/// | `Forcing` | `Ended` | the `stop` finishes or is killed |
/// | any | `Ended` | the runner abandons the step |
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    /// The supervisor waits until the supervisors left by an earlier runner have exited.
    Preparing,
    /// The step is starting, and will have started at the given time.
    Starting(TrueTime),
    Started,
    /// The step is stopping, and its `stop` finishes at the given time.
    Stopping(TrueTime),
    /// The step is stopping under a deadline. Its `stop` finishes at `end`, unless it is killed at
    /// `kill` before that.
    Forcing {
        end: TrueTime,
        kill: TrueTime,
    },
    Ended,
}

/// The simulated process that supervises one step.
struct Supervisor {
    /// The id by which the runner refers to this supervisor, or `None` after the runner has exited.
    id: Option<RunId>,
    /// The step, and the service that it belongs to.
    applied: AppliedStep,
    /// The deadlines of the lease, or `None` if the supervisor only runs the step's `stop`.
    limits: Option<Limits>,
    stage: Stage,
    /// Whether the runner has ordered the step to stop.
    wants_stop: bool,
    /// The progress that is reported to the runner. `Steps::observe` completes it with the fields
    /// that depend on `stage`.
    progress: StepProgress,
}

/// The resources on a machine, and the faults that affect them.
#[derive(Default)]
pub(super) struct Resources {
    /// Whether each resource is set up, indexed by `Resource`.
    held: [bool; 4],
    /// Whether starting each resource fails, indexed by `Resource`.
    pub(super) fails_to_start: [bool; 4],
    /// Whether the disk is busy, which makes its `stop` fail.
    pub(super) is_busy: bool,
    /// Whether a `stop` with a typo has run.
    pub(super) has_seen_typo: bool,
    /// The steps that have begun to start since the oracles last drained this list.
    pub(super) starts: Vec<AppliedStep>,
    /// The workloads that have gone down or failed to start since the oracles last drained this
    /// list.
    pub(super) failures: Vec<Workload>,
    /// How often the runner has ordered the `stop` of a script that it had not started.
    pub(super) stray_stops: u32,
    web_needs_disk: bool,
    /// Whether the command of `web` cannot start, because it needs the disk and the disk has not
    /// started.
    lacks_disk: bool,
    /// How long the disk takes to start.
    start_takes: Duration,
    /// How long a failing start of the command of `web` is delayed.
    web_fails_after: Duration,
    /// How long the disk takes to stop.
    stop_takes: Duration,
    /// How much longer than other steps the command of `web` takes to stop.
    pub(super) drain_takes: Duration,
}

/// All step supervisors and resources of one machine.
pub(super) struct Steps {
    supervisors: Vec<Supervisor>,
    pub(super) resources: Resources,
    /// Whether a step or resource has changed since `advance` last returned.
    has_changed: bool,
}

impl Steps {
    pub(super) fn new(plan: &Plan) -> Self {
        let Plan { web_needs_disk, start_takes, web_fails_after, stop_takes, .. } = *plan;
        let resources = Resources {
            web_needs_disk,
            start_takes,
            web_fails_after,
            stop_takes,
            ..Resources::default()
        };
        Self { supervisors: Vec::new(), resources, has_changed: false }
    }

    /// Whether `resource` is set up on this machine, even if its step is still starting or
    /// stopping.
    pub(super) fn holds(&self, resource: Resource) -> bool {
        self.resources.held[resource as usize]
    }

    /// Whether `resource` is set up, and its step has started and is not being stopped.
    pub(super) fn serves(&self, resource: Resource) -> bool {
        let is_started = |supervisor: &Supervisor| {
            supervisor.stage == Stage::Started && Resource::of(&supervisor.applied.step) == resource
        };
        self.holds(resource) && self.supervisors.iter().any(is_started)
    }

    /// Whether the command of `web` needs the disk, and the disk has not started.
    pub(super) fn lacks_disk(&self) -> bool {
        self.resources.web_needs_disk && !self.serves(Resource::Disk)
    }

    /// Returns the time at which `resource` will have started, if it is starting.
    pub(super) fn start_end(&self, resource: Resource) -> Option<TrueTime> {
        self.supervisors.iter().find_map(|supervisor| match supervisor.stage {
            Stage::Starting(end) if Resource::of(&supervisor.applied.step) == resource => Some(end),
            _ => None,
        })
    }

    /// Sets up or removes `resource` without involving its supervisor, as an operator or a crash
    /// would.
    pub(super) fn set_by_hand(&mut self, resource: Resource, is_held: bool) {
        self.resources.held[resource as usize] = is_held;
        self.has_changed = true;
    }

    /// Makes the command of `web` exit by itself, if it is running.
    pub(super) fn exit_command(&mut self, cause: FailureCause) {
        let mut started = self.supervisors.iter_mut().filter(|it| it.stage == Stage::Started);
        let command = started.find(|it| Resource::of(&it.applied.step) == Resource::Command);
        let Some(supervisor) = command else { return };

        supervisor.progress.failure = Some(failure(cause));
        supervisor.stage = Stage::Ended;
        self.set_by_hand(Resource::Command, false);
    }

    /// Returns the progress of each step of the current runner.
    pub(super) fn observe(&self) -> BTreeMap<RunId, StepProgress> {
        let mut observed = BTreeMap::new();
        for supervisor in &self.supervisors {
            // A supervisor without an id was left by an earlier runner.
            let Some(id) = supervisor.id else { continue };

            let mut progress = supervisor.progress.clone();
            progress.is_started = supervisor.stage == Stage::Started;
            progress.has_ended = supervisor.stage == Stage::Ended;
            if progress.is_started && !self.holds(Resource::of(&supervisor.applied.step)) {
                progress.failure = Some(failure(FailureCause::WentDown));
            }
            observed.insert(id, progress);
        }
        observed
    }

    /// Carries out the runner's `orders`, and then advances every supervisor to `now`.
    pub(super) fn execute(&mut self, orders: Vec<(RunId, StepOrder)>, now: TrueTime) {
        self.supervisors.retain(|it| it.stage != Stage::Ended);

        for (id, order) in orders {
            match (order, self.supervisors.iter_mut().find(|it| it.id == Some(id))) {
                (StepOrder::Start(step, limits), _) => {
                    self.supervisors.push(Supervisor::new(id, step, Some(limits)));
                }
                (StepOrder::CleanUp(step), _) => {
                    self.supervisors.push(Supervisor::new(id, step, None));
                }
                (StepOrder::SetLimits(limits), Some(running)) => running.limits = Some(limits),
                (StepOrder::Stop, Some(running)) => running.wants_stop = true,
                (StepOrder::Abandon, Some(running)) => running.stage = Stage::Ended,
                // The state of a simulated unit is always current.
                (StepOrder::CheckUnit, Some(_)) => {}
                // The order is for a supervisor that has already exited.
                (_, None) => {}
            }
        }

        self.advance(now);
    }

    /// Advances every supervisor to `now`. Returns whether anything has changed since the last
    /// call.
    pub(super) fn advance(&mut self, now: TrueTime) -> bool {
        for index in 0..self.supervisors.len() {
            // These two conditions are recomputed for each supervisor, because advancing the
            // previous supervisor may have changed them.
            let has_orphans = self.has_orphans();
            self.resources.lacks_disk = self.lacks_disk();

            let supervisor = &mut self.supervisors[index];
            while let Some(stage) = supervisor.next_stage(now, has_orphans, &mut self.resources) {
                supervisor.stage = stage;
                self.has_changed = true;
            }
        }
        std::mem::take(&mut self.has_changed)
    }

    /// Returns the earliest time at which a start or a stop finishes, a lease runs out, or a `stop`
    /// is killed.
    pub(super) fn next_wake(&self) -> Option<TrueTime> {
        let wakes = self.supervisors.iter().flat_map(|supervisor| {
            let lease_end = supervisor.limits.map(|limits| time_of(limits.until));
            match supervisor.stage {
                Stage::Preparing | Stage::Started => [lease_end, None],
                Stage::Starting(end) | Stage::Stopping(end) => [lease_end, Some(end)],
                Stage::Forcing { end, kill } => [Some(end), Some(kill)],
                Stage::Ended => [None, None],
            }
        });
        wakes.flatten().min()
    }

    /// Whether a supervisor of a runner that has exited is still alive.
    pub(super) fn has_orphans(&self) -> bool {
        self.supervisors.iter().any(|it| it.id.is_none() && it.stage != Stage::Ended)
    }

    /// Handles the exit of the runner: each supervisor begins to stop its step immediately.
    pub(super) fn orphan(&mut self, now: TrueTime) {
        // Two kinds of supervisor exit together with the runner: those that only run a `stop` (they
        // have no `limits`), and those that have not begun to start their step. Remove them.
        self.supervisors.retain(|it| it.limits.is_some() && it.stage != Stage::Preparing);
        for supervisor in &mut self.supervisors {
            supervisor.id = None;
            let Some(limits) = &mut supervisor.limits else { continue };

            // End the lease now, unless it has already ended. Move the kill deadline by the same
            // amount, so that the step keeps its full time to stop.
            let remaining = time_of(limits.until).since(now);
            let until = limits.until.before(remaining);
            *limits = Limits { until, kill: until.after(limits.stop_time()) };
        }
    }

    /// Kills all supervisors without running any `stop`. The command of `web` dies with its
    /// supervisor.
    pub(super) fn kill_supervisors(&mut self) {
        self.supervisors.clear();
        self.resources.held[Resource::Command as usize] = false;
    }

    pub(super) fn lose_power(&mut self) {
        self.resources.held = [false; 4];
    }
}

impl Supervisor {
    /// Creates a supervisor. Without `limits`, it only runs the `stop` of the step.
    fn new(id: RunId, applied: AppliedStep, limits: Option<Limits>) -> Self {
        Self {
            id: Some(id),
            applied,
            limits,
            stage: Stage::Preparing,
            wants_stop: false,
            progress: StepProgress { needs_stop: limits.is_none(), ..StepProgress::default() },
        }
    }

    /// Advances this supervisor at `now`, and updates `resources` accordingly. Returns the stage
    /// that it enters, or `None` if its stage does not change. `Stage` has an overview of the
    /// transitions.
    ///
    /// `has_orphans` is true while supervisors of an earlier runner are alive.
    fn next_stage(
        &mut self,
        now: TrueTime,
        has_orphans: bool,
        resources: &mut Resources,
    ) -> Option<Stage> {
        let resource = Resource::of(&self.applied.step);
        let stop_end = now.after(self.stop_duration(resources));
        // `kill_at` is the kill deadline if the lease has run out, and `None` otherwise.
        let kill_at = self.limits.filter(|it| time_of(it.until) <= now).map(|it| time_of(it.kill));
        let cannot_start = resources.fails_to_start[resource as usize]
            || (resource == Resource::Command && resources.lacks_disk);

        // If several arms apply, the first one wins. For example, a `stop` that has finished is not
        // forced, even if the lease has run out too.
        Some(match (self.stage, kill_at) {
            (Stage::Preparing, _) if self.wants_stop || kill_at.is_some() => Stage::Ended,
            (Stage::Preparing, _) if has_orphans => return None,
            // This supervisor was created only to run the step's `stop`, so it skips the start.
            (Stage::Preparing, _) if self.limits.is_none() => {
                Stage::Forcing { end: stop_end, kill: now.after(self.applied.context.stop_time()) }
            }
            (Stage::Preparing, _) => self.begin_start(now, resources),
            (Stage::Stopping(end) | Stage::Forcing { end, .. }, _) if end <= now => {
                self.finish_stop(resources)
            }
            // The lease has run out, so the step is stopped by force.
            (Stage::Starting(_) | Stage::Started | Stage::Stopping(_), Some(kill)) => {
                self.progress.failure = Some(failure(FailureCause::Other));
                Stage::Forcing { end: stop_end, kill }
            }
            // The start has failed, so the step is stopped again.
            (Stage::Starting(end), None) if end <= now && cannot_start => {
                if resource != Resource::Replica {
                    resources.failures.push(Workload::of_service(&self.applied.context.service));
                }
                self.progress.failure = Some(failure(FailureCause::Other));
                Stage::Stopping(now.after(QUICK))
            }
            (Stage::Starting(end), None) if end <= now => Stage::Started,
            // If a step is stopped while it is still starting, its `stop` must finish within the
            // remainder of the current lease.
            (Stage::Starting(_), None) if self.wants_stop => {
                Stage::Forcing { end: stop_end, kill: time_of(self.limits?.kill) }
            }
            (Stage::Started, None) if self.wants_stop => Stage::Stopping(stop_end),
            // The `stop` has reached its kill deadline, and is killed. If the step's resource is a
            // running command, that dies too. A disk or a unit remains set up.
            (Stage::Forcing { kill, .. }, _) if kill <= now => {
                if resource == Resource::Command {
                    resources.held[resource as usize] = false;
                }
                self.progress.failure = Some(failure(FailureCause::Other));
                Stage::Ended
            }
            _ => return None,
        })
    }

    /// Begins to start the step. Its resource counts as set up from this moment.
    fn begin_start(&mut self, now: TrueTime, resources: &mut Resources) -> Stage {
        let resource = Resource::of(&self.applied.step);
        self.progress.has_begun = true;
        self.progress.needs_stop = self.applied.step.has_stop();

        resources.held[resource as usize] = true;
        // The oracles track only the starts of the master's steps.
        if resource != Resource::Replica {
            resources.starts.push(self.applied.clone());
        }

        let takes = match resource {
            Resource::Disk => resources.start_takes,
            Resource::Command if resources.fails_to_start[resource as usize] => {
                QUICK + resources.web_fails_after
            }
            Resource::Command | Resource::Unit | Resource::Replica => QUICK,
        };
        Stage::Starting(now.after(takes))
    }

    /// Returns how long the step's `stop` takes. Only the command, and releasing a disk that is set
    /// up, can be slow. A misspelled `stop` fails quickly.
    fn stop_duration(&self, resources: &Resources) -> Duration {
        let resource = Resource::of(&self.applied.step);
        if resource == Resource::Command {
            return QUICK + resources.drain_takes;
        }

        let releases_disk =
            resource == Resource::Disk && resources.held[resource as usize] && !self.has_typo();
        if releases_disk { resources.stop_takes } else { QUICK }
    }

    /// Completes the step's `stop`. If the `stop` fails, the resource stays set up.
    fn finish_stop(&mut self, resources: &mut Resources) -> Stage {
        let resource = Resource::of(&self.applied.step);
        let is_busy =
            resource == Resource::Disk && resources.is_busy && resources.held[resource as usize];
        let has_failed = is_busy || self.has_typo();

        resources.has_seen_typo |= self.has_typo();
        self.progress.needs_stop = has_failed;
        self.progress.has_run_stop = true;
        if has_failed {
            self.progress.failure = Some(failure(FailureCause::Other));
        } else {
            resources.held[resource as usize] = false;
        }
        Stage::Ended
    }

    /// Whether the step's `stop` names the misspelled program.
    fn has_typo(&self) -> bool {
        let Step::Script(script) = &self.applied.step else { return false };
        script.stop.iter().any(|argv| argv[0] == TYPO)
    }
}

fn failure(cause: FailureCause) -> StepFailure {
    StepFailure { cause, message: format!("{cause:?}") }
}

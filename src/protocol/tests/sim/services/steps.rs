//! The supervisors of steps on one machine, and what the steps have set up there.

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

/// The name of a `stop` that always fails.
pub(super) const TYPO: &str = "typo";
/// The program of the `backup` step.
pub(super) const REPLICATE: &str = "replicate";
/// How long a program takes that has nothing to wait for.
pub(super) const QUICK: Duration = millis(20);

/// What a step sets up. A disk and a unit outlive the supervisor, and a command does not.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Resource {
    Disk,
    Unit,
    Command,
    /// The command of a follower.
    Replica,
}

/// What only the master may have.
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

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    /// It waits for the supervisor that an earlier runner has left.
    Preparing,
    Starting(TrueTime),
    Started,
    /// `stop` ends at that time.
    Stopping(TrueTime),
    /// The same, and it is killed at the second time.
    Forcing(TrueTime, TrueTime),
    Ended,
}

struct Supervisor {
    /// None once its runner is gone.
    id: Option<RunId>,
    applied: AppliedStep,
    /// None if it only cleans up.
    limits: Option<Limits>,
    stage: Stage,
    wants_stop: bool,
    progress: StepProgress,
}

/// What is set up on the machine.
#[derive(Default)]
pub(super) struct Resources {
    held: [bool; 4],
    pub(super) fails_to_start: [bool; 4],
    /// While this is set, the disk cannot be released.
    pub(super) is_busy: bool,
    /// Whether a `stop` with a typo has run.
    pub(super) has_seen_typo: bool,
    /// The steps that have begun to start since the oracles last looked.
    pub(super) starts: Vec<AppliedStep>,
    /// The workloads that have gone down or failed to start since then.
    pub(super) failures: Vec<Workload>,
    web_needs_disk: bool,
    /// Whether the program of `web` cannot start for that reason.
    lacks_disk: bool,
    start_takes: Duration,
    stop_takes: Duration,
}

pub(super) struct Steps {
    supervisors: Vec<Supervisor>,
    pub(super) resources: Resources,
    /// Whether anything has changed that the runner has yet to observe.
    has_news: bool,
}

impl Steps {
    pub(super) fn new(plan: &Plan) -> Self {
        let Plan { web_needs_disk, start_takes, stop_takes, .. } = *plan;
        let resources =
            Resources { web_needs_disk, start_takes, stop_takes, ..Resources::default() };
        Self { supervisors: Vec::new(), resources, has_news: false }
    }

    pub(super) fn holds(&self, resource: Resource) -> bool {
        self.resources.held[resource as usize]
    }

    /// Whether it is set up, and is not being stopped.
    pub(super) fn serves(&self, resource: Resource) -> bool {
        let is_started = |it: &Supervisor| {
            it.stage == Stage::Started && Resource::of(&it.applied.step) == resource
        };
        self.holds(resource) && self.supervisors.iter().any(is_started)
    }

    /// Whether the program of `web` needs the disk, and that has not started.
    pub(super) fn lacks_disk(&self) -> bool {
        self.resources.web_needs_disk && !self.serves(Resource::Disk)
    }

    /// When the start ends that is in progress.
    pub(super) fn start_end(&self, resource: Resource) -> Option<TrueTime> {
        self.supervisors.iter().find_map(|it| match it.stage {
            Stage::Starting(end) if Resource::of(&it.applied.step) == resource => Some(end),
            _ => None,
        })
    }

    /// An operator starts or stops something.
    pub(super) fn set_by_hand(&mut self, resource: Resource, is_held: bool) {
        (self.resources.held[resource as usize], self.has_news) = (is_held, true);
    }

    pub(super) fn observe(&self) -> BTreeMap<RunId, StepProgress> {
        let observe = |it: &Supervisor| {
            let mut progress = it.progress.clone();
            progress.is_started = it.stage == Stage::Started;
            progress.has_ended = it.stage == Stage::Ended;
            if progress.is_started && !self.holds(Resource::of(&it.applied.step)) {
                progress.failure = Some(failure(FailureCause::WentDown));
            }
            Some((it.id?, progress))
        };
        self.supervisors.iter().filter_map(observe).collect()
    }

    pub(super) fn execute(&mut self, orders: Vec<(RunId, StepOrder)>, now: TrueTime) {
        self.supervisors.retain(|it| it.stage != Stage::Ended);
        for (id, order) in orders {
            let new = |applied, limits: Option<Limits>| Supervisor {
                id: Some(id),
                applied,
                limits,
                stage: Stage::Preparing,
                wants_stop: false,
                progress: StepProgress { needs_stop: limits.is_none(), ..StepProgress::default() },
            };
            match (order, self.supervisors.iter_mut().find(|it| it.id == Some(id))) {
                (StepOrder::Start(step, limits), _) => {
                    self.supervisors.push(new(step, Some(limits)))
                }
                (StepOrder::CleanUp(step), _) => self.supervisors.push(new(step, None)),
                (StepOrder::SetLimits(limits), Some(it)) => it.limits = Some(limits),
                (StepOrder::Stop, Some(it)) => it.wants_stop = true,
                (StepOrder::Abandon, Some(it)) => it.stage = Stage::Ended,
                (_, None) => {}
            }
        }
        self.advance(now);
    }

    /// Returns whether anything has changed since the last call.
    pub(super) fn advance(&mut self, now: TrueTime) -> bool {
        for at in 0..self.supervisors.len() {
            let is_locked = self.has_orphans();
            self.resources.lacks_disk = self.lacks_disk();
            let supervisor = &mut self.supervisors[at];
            while let Some(stage) = supervisor.next_stage(now, is_locked, &mut self.resources) {
                (supervisor.stage, self.has_news) = (stage, true);
            }
        }
        std::mem::take(&mut self.has_news)
    }

    pub(super) fn next_wake(&self) -> Option<TrueTime> {
        let wakes = self.supervisors.iter().flat_map(|it| {
            let until = it.limits.map(|limits| time_of(limits.until));
            match it.stage {
                Stage::Preparing | Stage::Started => [until, None],
                Stage::Starting(end) | Stage::Stopping(end) => [until, Some(end)],
                Stage::Forcing(end, kill) => [Some(end), Some(kill)],
                Stage::Ended => [None, None],
            }
        });
        wakes.flatten().min()
    }

    pub(super) fn has_orphans(&self) -> bool {
        self.supervisors.iter().any(|it| it.id.is_none() && it.stage != Stage::Ended)
    }

    /// The runner is gone: each supervisor stops its step at once.
    pub(super) fn orphan(&mut self, now: TrueTime) {
        self.supervisors.retain(|it| it.limits.is_some() && it.stage != Stage::Preparing);
        for supervisor in &mut self.supervisors {
            supervisor.id = None;
            let Some(limits) = &mut supervisor.limits else { continue };
            let early =
                limits.until.before(time_of(limits.until).since(now.min(time_of(limits.until))));
            *limits = Limits { until: early, kill: early.after(limits.stop_time()) };
        }
    }

    pub(super) fn kill_supervisors(&mut self) {
        self.supervisors.clear();
        self.resources.held[Resource::Command as usize] = false;
    }

    pub(super) fn lose_power(&mut self) {
        self.resources.held = [false; 4];
    }
}

impl Supervisor {
    fn next_stage(&mut self, now: TrueTime, is_locked: bool, on: &mut Resources) -> Option<Stage> {
        let resource = Resource::of(&self.applied.step);
        let is_slow = resource == Resource::Disk && on.held[resource as usize] && !self.has_typo();
        let stopped = now.after(if is_slow { on.stop_takes } else { QUICK });
        let lost = self.limits.filter(|it| time_of(it.until) <= now).map(|it| time_of(it.kill));
        let cannot_start = on.fails_to_start[resource as usize]
            || (resource == Resource::Command && on.lacks_disk);
        Some(match (self.stage, lost) {
            (Stage::Preparing, _) if self.wants_stop || lost.is_some() => Stage::Ended,
            (Stage::Preparing, _) if is_locked => return None,
            (Stage::Preparing, _) if self.limits.is_none() => {
                Stage::Forcing(stopped, now.after(self.applied.context.stop_time()))
            }
            (Stage::Preparing, _) => {
                (self.progress.has_begun, self.progress.needs_stop) =
                    (true, self.applied.step.has_stop());
                on.held[resource as usize] = true;
                if resource != Resource::Replica {
                    on.starts.push(self.applied.clone());
                }
                let takes = if resource == Resource::Disk { on.start_takes } else { QUICK };
                Stage::Starting(now.after(takes))
            }
            (Stage::Stopping(end) | Stage::Forcing(end, _), _) if end <= now => {
                self.finish_stop(on)
            }
            (Stage::Starting(_) | Stage::Started | Stage::Stopping(_), Some(kill)) => {
                self.progress.failure = Some(failure(FailureCause::Other));
                Stage::Forcing(stopped, kill)
            }
            (Stage::Starting(end), None) if end <= now && cannot_start => {
                if resource != Resource::Replica {
                    on.failures.push(Workload::of_service(&self.applied.context.service));
                }
                self.progress.failure = Some(failure(FailureCause::Other));
                Stage::Stopping(now.after(QUICK))
            }
            (Stage::Starting(end), None) if end <= now => Stage::Started,
            // The `stop` of an unfinished start gets only the rest of the present lease.
            (Stage::Starting(_), None) if self.wants_stop => {
                Stage::Forcing(stopped, time_of(self.limits?.kill))
            }
            (Stage::Started, None) if self.wants_stop => Stage::Stopping(stopped),
            (Stage::Forcing(_, kill), _) if kill <= now => {
                on.held[resource as usize] &= resource != Resource::Command;
                self.progress.failure = Some(failure(FailureCause::Other));
                Stage::Ended
            }
            _ => return None,
        })
    }

    fn finish_stop(&mut self, on: &mut Resources) -> Stage {
        let resource = Resource::of(&self.applied.step);
        let is_busy = resource == Resource::Disk && on.is_busy && on.held[resource as usize];
        let has_failed = is_busy || self.has_typo();
        on.has_seen_typo |= self.has_typo();
        on.held[resource as usize] &= has_failed;
        (self.progress.needs_stop, self.progress.has_run_stop) = (has_failed, true);
        if has_failed {
            self.progress.failure = Some(failure(FailureCause::Other));
        }
        Stage::Ended
    }

    fn has_typo(&self) -> bool {
        matches!(&self.applied.step, Step::Script(it) if it.stop.iter().any(|it| it[0] == TYPO))
    }
}

fn failure(cause: FailureCause) -> StepFailure {
    StepFailure { cause, message: format!("{cause:?}") }
}

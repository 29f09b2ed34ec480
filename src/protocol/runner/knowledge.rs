//! What a daemon knows about the services of its node. It sees nothing of them itself, so whatever
//! no runner has reported to this daemon is unknown (R134).

use alloc::collections::{BTreeMap, BTreeSet};

use crate::data::fitness::{ServiceFitness, Unfitness};
use crate::data::types::{Label, Term};
use crate::data::undo::UndoState;
use crate::runner::messages::{LocalService, RunnerPhase, RunnerReport, RunnerUndo, ServiceState};
use crate::runner::mutant::{RunnerRule, keeps};

/// The cleanup state of a node that has had services, until its runner has reported.
pub fn before_first_report() -> UndoState {
    if keeps(RunnerRule::UnknownUntilReported) {
        UndoState::Pending(Term(0))
    } else {
        UndoState::Done
    }
}

/// What the state of the runner means for a node that has services (R175). `before` is the last
/// result.
pub fn runner_unfitness(
    runner: Option<&RunnerReport>,
    before: Option<Unfitness>,
) -> Option<Unfitness> {
    let Some(runner) = runner else {
        // A runner that has exited as it was told to has not failed (R178).
        if before == Some(Unfitness::Leaving) {
            return before;
        }
        return Some(Unfitness::Broken);
    };
    let unfitness = match runner.phase {
        RunnerPhase::Leaving => Unfitness::Leaving,
        RunnerPhase::Starting => Unfitness::Starting,
        RunnerPhase::Ready => Unfitness::Broken,
    };
    if runner.obstacle.is_some() { Some(unfitness) } else { None }
}

/// The services that would not work on this node, if there are any.
pub fn failing_services(runner: &RunnerReport) -> Option<Unfitness> {
    let failing = runner.services.iter().filter(|(_, service)| service.obstacle.is_some());
    let services: BTreeSet<_> = failing.map(|(name, _)| name.as_str().into()).collect();
    (!services.is_empty()).then_some(Unfitness::Failing { services })
}

/// The fitness of a service that has a file, but that no runner reports.
pub fn without_runner() -> ServiceFitness {
    ServiceFitness { is_down: true, ..ServiceFitness::default() }
}

/// The services that this node would run as master.
pub fn service_fitness(runner: &RunnerReport) -> BTreeMap<Label, ServiceFitness> {
    let counted = runner.services.iter().filter(|(_, service)| service.counts());
    counted
        .map(|(name, service)| (name.as_str().into(), fitness_of(name, service, runner)))
        .collect()
}

fn fitness_of(name: &str, service: &LocalService, runner: &RunnerReport) -> ServiceFitness {
    let answers = &runner.examination.answers;
    ServiceFitness {
        digest: service.digest.as_deref().map(Label::from),
        is_down: match service.state {
            ServiceState::Failed => true,
            ServiceState::Stopping | ServiceState::Idle => runner.phase == RunnerPhase::Leaving,
            ServiceState::Starting
            | ServiceState::Running
            | ServiceState::Stopped
            | ServiceState::Backup => false,
        },
        is_starting: service.is_starting,
        is_on_trial: service.state == ServiceState::Running && service.last_failure.is_some(),
        is_stopped: service.state == ServiceState::Stopped,
        has_failed_run: service.has_failed_run,
        is_failure_shared: service.is_failure_shared,
        awaits_stop: service.awaits_stop,
        runs_after_failed_stop: service.runs_after_failed_stop,
        awaits_backup: service.awaits_backup,
        is_stopped_after_failure: service.last_failure.is_some()
            && !service.is_failure_shared
            && service.state == ServiceState::Stopped,
        is_outdated: false,
        is_unanswered: answers.iter().any(|it| it.service == name && it.count == 0),
    }
}

impl From<RunnerUndo> for UndoState {
    fn from(undo: RunnerUndo) -> Self {
        match undo {
            RunnerUndo::Done => Self::Done,
            RunnerUndo::Pending(term) => Self::Pending(Term(term)),
            RunnerUndo::Failed(term) => Self::Failed(Term(term)),
        }
    }
}

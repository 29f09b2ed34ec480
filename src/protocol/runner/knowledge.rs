//! The daemon's view of the services on its node, derived from the service runner's reports.
//!
//! The daemon cannot observe the services itself. Anything that no runner has reported to this
//! daemon process counts as unknown (R134).

use alloc::collections::{BTreeMap, BTreeSet};

use crate::data::fitness::{ServiceFitness, Unfitness};
use crate::data::types::{Label, Term};
use crate::data::undo::UndoState;
use crate::runner::messages::{LocalService, RunnerPhase, RunnerReport, RunnerUndo, ServiceState};
use crate::runner::mutant::{RunnerRule, keeps};

/// Returns the cleanup state that the daemon assumes until the service runner first reports. It
/// applies to a node that has had services, which may have left something behind. The cleanup
/// therefore counts as pending, with zero for the unknown term.
pub fn before_first_report() -> UndoState {
    if keeps(RunnerRule::UnknownUntilReported) {
        UndoState::Pending(Term(0))
    } else {
        UndoState::Done
    }
}

/// Returns why the runner's state prevents this node from being master, or `None` if it does not
/// (R175). Applies to nodes that have services. `runner` is `None` if no runner is connected.
/// `previous` is the last result of this function.
pub fn runner_unfitness(
    runner: Option<&RunnerReport>,
    previous: Option<Unfitness>,
) -> Option<Unfitness> {
    let Some(runner) = runner else {
        // A runner that was told to exit and has done so does not count as broken (R178).
        if previous == Some(Unfitness::Leaving) {
            return previous;
        }
        return Some(Unfitness::Broken);
    };

    // The runner's phase says in which way the node is unfit to be master. If the runner reports no
    // obstacle, however, the node is fit in any phase.
    let unfitness = match runner.phase {
        RunnerPhase::Leaving => Unfitness::Leaving,
        RunnerPhase::Starting => Unfitness::Starting,
        RunnerPhase::Ready => Unfitness::Broken,
    };
    if runner.obstacle.is_some() { Some(unfitness) } else { None }
}

/// Returns the services that would not work on this node, or `None` if there are none.
pub fn failing_services(runner: &RunnerReport) -> Option<Unfitness> {
    let failing = runner.services.iter().filter(|(_, service)| service.obstacle.is_some());
    let services: BTreeSet<_> = failing.map(|(name, _)| name.as_str().into()).collect();
    (!services.is_empty()).then_some(Unfitness::Failing { services })
}

/// Returns the fitness of a service that has a service file, but is not reported by any runner.
pub fn without_runner() -> ServiceFitness {
    ServiceFitness { is_down: true, ..ServiceFitness::default() }
}

/// Returns the health summary (`ServiceFitness`) of each service that this node would run as
/// master.
pub fn service_fitness(runner: &RunnerReport) -> BTreeMap<Label, ServiceFitness> {
    let counted = runner.services.iter().filter(|(_, service)| service.counts());
    counted
        .map(|(name, service)| (name.as_str().into(), fitness_of(name, service, runner)))
        .collect()
}

/// Converts the runner's report on the service `name` into the health summary (`ServiceFitness`)
/// that is used to choose a master.
fn fitness_of(name: &str, service: &LocalService, runner: &RunnerReport) -> ServiceFitness {
    let answers = &runner.examination.answers;
    ServiceFitness {
        digest: service.digest.as_deref().map(Label::from),
        is_down: match service.state {
            ServiceState::Failed => true,
            // A service that stops because the runner is exiting is down, although it has not
            // failed.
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
        // The runner cannot tell whether its service definition is outdated. That is determined
        // later, by comparing it with the definitions on the other nodes.
        is_outdated: false,
        // For at least one of the service's IP addresses, no machine on the network has answered.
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

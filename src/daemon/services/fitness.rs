//! What the reports of the service runner mean for the fitness of this node (R175).

use std::collections::BTreeMap;

use super::{NO_RUNNER, Services, State};
use crate::daemon::core::objections::{Objection, ObjectionSource};
use crate::protocol::fitness::{ServiceFitness, Unfitness};
use crate::protocol::types::Label;
use crate::wire::services::{LocalService, RunnerPhase, RunnerReport};

/// How the obstacle of a service begins that was started here and did not work. The runner of 0.9
/// marks that in no other way.
const FAILED_RUN: &str = "it has failed on this node";

impl Services {
    /// Passes the obstacles of this node on to the election.
    pub(super) fn object(&self) {
        let (state, objections) = (self.lock(), self.health.objections());
        let before = objections.unfitness_by(ObjectionSource::ServiceRunner);
        let all = [
            (ObjectionSource::ServiceRunner, of_runner(&state, before)),
            (ObjectionSource::Services, state.runner.as_ref().and_then(of_services)),
        ];
        objections.set_services(services(&state), all);
    }
}

/// `before` is what the last objection of the runner meant.
fn of_runner(state: &State, before: Option<Unfitness>) -> Option<Objection> {
    let is_lenient = state.lenient_until.is_some_and(|until| !until.has_passed());
    let Some(runner) = &state.runner else {
        // A runner that has exited as it was told to has not failed (R178).
        let unfitness = before.filter(|it| *it == Unfitness::Leaving).unwrap_or(Unfitness::Broken);
        let is_needed = !state.files.is_empty() && !is_lenient;
        return is_needed.then(|| Objection { unfitness, reason: NO_RUNNER.to_owned() });
    };
    let is_idle =
        runner.services.is_empty() && (runner.reloads.is_some() || state.files.is_empty());
    let unfitness = match runner.phase {
        _ if is_idle => return None,
        RunnerPhase::Leaving => Unfitness::Leaving,
        RunnerPhase::Starting | RunnerPhase::Ready if is_lenient => return None,
        RunnerPhase::Starting => Unfitness::Starting,
        RunnerPhase::Ready => Unfitness::Broken,
    };
    Some(Objection { unfitness, reason: runner.obstacle.clone()? })
}

fn of_services(runner: &RunnerReport) -> Option<Objection> {
    let failing =
        runner.services.iter().filter_map(|(name, it)| Some((name, it.obstacle.as_ref()?)));
    let reasons: Vec<_> = failing.clone().map(|(name, why)| format!("{name}: {why}")).collect();
    let services = failing.map(|(name, _)| name.as_str().into()).collect();
    let unfitness = Unfitness::Failing { services };
    (!reasons.is_empty()).then(|| Objection { unfitness, reason: reasons.join("; ") })
}

/// The services that the runner reports, or else those that have a file.
fn services(state: &State) -> BTreeMap<Label, ServiceFitness> {
    let Some(runner) = state.runner.as_ref().filter(|it| it.reloads.is_some()) else {
        let unknown = |name: &String| (name.as_str().into(), ServiceFitness::default());
        return state.files.iter().map(unknown).collect();
    };
    let fitness = |service: &LocalService| ServiceFitness {
        digest: service.digest.as_deref().map(Label::from),
        has_failed_run: service.obstacle.as_ref().is_some_and(|it| it.starts_with(FAILED_RUN)),
    };
    let counted = runner.services.iter().filter(|(_, service)| service.counts());
    counted.map(|(name, service)| (name.as_str().into(), fitness(service))).collect()
}

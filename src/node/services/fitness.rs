//! Passes what the reports of the service runner mean on to the election (R175).

use std::collections::BTreeMap;

use quorate_config::settings::names;
use quorate_config::wire::services::RunnerReport;
use quorate_protocol::fitness::{ServiceFitness, Unfitness};
use quorate_protocol::runner::knowledge;
use quorate_protocol::types::Label;

use super::{NO_RUNNER, Services, State};
use crate::core::objections::{Objection, ObjectionSource};

impl Services {
    /// Passes the obstacles of this node on to the election.
    pub(super) fn object(&self) {
        let state = self.lock();
        let objections = self.health.objections();
        let before = objections.unfitness_by(ObjectionSource::ServiceRunner);
        let of_runner = if state.abandoned.is_some() {
            Some(self.objection_to_abandoned())
        } else {
            of_runner(&state, before)
        };
        let missing = state.missing.failing();
        let all = [
            (ObjectionSource::ServiceRunner, of_runner),
            (ObjectionSource::Services, state.runner.as_ref().and_then(of_services)),
            (ObjectionSource::MissingServices, of_missing(&missing)),
        ];
        let mut services = services(&state);
        for name in missing {
            services.entry(name.into()).or_default().is_down = state.missing.are_down;
        }
        objections.set_services(services, all);
    }

    fn objection_to_abandoned(&self) -> Objection {
        let reason = format!(
            "the service files are gone, and no service runner has reported that their steps are \
             stopped: start the service quorate-services, or run quorate fence-confirm {}",
            self.driver.name()
        );
        Objection { unfitness: Unfitness::Broken, reason }
    }
}

/// `before` is what the last objection of the runner meant.
fn of_runner(state: &State, before: Option<Unfitness>) -> Option<Objection> {
    let has_files = !state.files.is_empty();
    let (is_needed, reason) = match &state.runner {
        Some(runner) => (
            !runner.services.is_empty() || runner.reloads.is_none() && has_files,
            runner.obstacle.as_deref()?,
        ),
        None => (has_files, NO_RUNNER),
    };
    let unfitness = knowledge::runner_unfitness(state.runner.as_ref(), before)?;
    let is_lenient = state.lenient_until.is_some_and(|until| !until.has_passed())
        && unfitness != Unfitness::Leaving;
    (is_needed && !is_lenient).then(|| Objection { unfitness, reason: reason.to_owned() })
}

fn of_services(runner: &RunnerReport) -> Option<Objection> {
    let services = runner.services.iter();
    let reasons =
        services.filter_map(|(name, it)| Some(format!("{name}: {}", it.obstacle.as_ref()?)));
    let reason = reasons.collect::<Vec<_>>().join("; ");
    Some(Objection { unfitness: knowledge::failing_services(runner)?, reason })
}

fn of_missing(missing: &[&str]) -> Option<Objection> {
    if missing.is_empty() {
        return None;
    }
    let services = missing.iter().copied().map(Label::from).collect();
    let reason = format!("it lacks {}", names::abridged(missing, missing.len()));
    Some(Objection { unfitness: Unfitness::Failing { services }, reason })
}

/// The services that the runner reports, or else those that have a file.
fn services(state: &State) -> BTreeMap<Label, ServiceFitness> {
    let unknown = |name: &String| (name.as_str().into(), knowledge::without_runner());
    let mut services = match state.runner.as_ref().filter(|it| it.reloads.is_some()) {
        Some(runner) => knowledge::service_fitness(runner),
        None => state.files.iter().map(unknown).collect(),
    };
    for (name, service) in &mut services {
        service.is_outdated = state.outdated.contains(&**name);
    }
    services
}

//! Derives this node's fitness to be master from the state of its services (R175).
//!
//! The election gets the fitness of each service, and up to three *objections*. An objection is a
//! reason why this node should not be master:
//!
//! | source | objects when |
//! |---|---|
//! | `ServiceRunner` | the service runner is needed, but is absent, starting, exiting, broken or hanging |
//! | `Services` | the runner reports that some services would not work on this node |
//! | `MissingServices` | the cluster has services for which this node has no service file |

use std::collections::BTreeMap;

use quorate_protocol::fitness::{ServiceFitness, Unfitness};
use quorate_protocol::runner::knowledge;
use quorate_protocol::types::Label;
use quorate_settings::names;
use quorate_wire::services::RunnerReport;

use super::{HANGING_RUNNER, NO_RUNNER, Services, State, child};
use crate::core::objections::{Objection, ObjectionSource};

impl Services {
    /// Recomputes the objections (the reasons why this node should not be master) and the fitness
    /// of each service, and passes them to the election as a single change.
    pub(super) fn update_objections(&self) {
        let state = self.lock();
        let objections = self.health.objections();

        let previous = objections.unfitness_by(ObjectionSource::ServiceRunner);
        let about_runner = if state.abandoned_steps.is_some() {
            Some(self.abandoned_steps_objection())
        } else {
            runner_objection(&state, previous)
        };
        let about_failing = state.last_report.as_ref().and_then(failing_services_objection);
        let missing = state.missing.failing();
        let about_missing = missing_services_objection(&missing);

        // `fitness_by_service` covers only the services that have a file on this node. Add the
        // required services that lack one.
        let mut services = fitness_by_service(&state);
        for name in missing {
            services.entry(name.into()).or_default().is_down = state.missing.are_down;
        }

        objections.set_services(
            services,
            [
                (ObjectionSource::ServiceRunner, about_runner),
                (ObjectionSource::Services, about_failing),
                (ObjectionSource::MissingServices, about_missing),
            ],
        );
    }

    /// Returns the objection for a node whose service files were deleted, while the steps of those
    /// services may still be running.
    fn abandoned_steps_objection(&self) -> Objection {
        let start = if child::is_left_to_init() {
            "start the service quorate-services"
        } else {
            "restore the files"
        };
        let reason = format!(
            "the service files are gone, and no service runner has reported that their steps are \
             stopped: {start}, or run quorate fence-confirm {}",
            self.driver.name()
        );
        Objection { unfitness: Unfitness::Broken, reason }
    }
}

/// Returns a reason why this node should not be master, if it needs the service runner and the
/// runner is not ready.
///
/// `previous` is the kind of reason that this function last returned. After the runner has
/// disconnected, `previous` shows whether that was an announced exit or a crash.
fn runner_objection(state: &State, previous: Option<Unfitness>) -> Option<Objection> {
    if state.does_runner_hang && needs_runner(state) {
        return Some(Objection { unfitness: Unfitness::Broken, reason: HANGING_RUNNER.to_owned() });
    }

    let reason = match &state.last_report {
        Some(report) => report.obstacle.as_deref()?,
        None => NO_RUNNER,
    };
    let unfitness = knowledge::runner_unfitness(state.last_report.as_ref(), previous)?;

    // When the first service is added, the runner gets some time to start, so that adding the
    // service does not move mastership. This grace period does not cover a runner that is exiting.
    let is_in_grace_period = state.runner_grace_until.is_some_and(|until| !until.has_passed());
    if is_in_grace_period && unfitness != Unfitness::Leaving {
        return None;
    }

    needs_runner(state).then(|| Objection { unfitness, reason: reason.to_owned() })
}

/// Returns whether this node has any services, and therefore needs the service runner. Until a
/// runner has read the service files, the answer comes from the daemon's own list of those files.
fn needs_runner(state: &State) -> bool {
    let has_files = !state.files.is_empty();
    let Some(report) = &state.last_report else { return has_files };

    let has_read_files = report.reloads.is_some();
    !report.services.is_empty() || (has_files && !has_read_files)
}

/// Returns an objection that lists the services that would not work on this node, each with its
/// reason. Returns `None` if `report` has no such service.
fn failing_services_objection(report: &RunnerReport) -> Option<Objection> {
    let unfitness = knowledge::failing_services(report)?;

    let mut reasons = Vec::new();
    for (name, service) in &report.services {
        if let Some(obstacle) = &service.obstacle {
            reasons.push(format!("{name}: {obstacle}"));
        }
    }

    Some(Objection { unfitness, reason: reasons.join("; ") })
}

/// Returns an objection that lists the services in `missing`, which have no service file on this
/// node. Returns `None` if the list is empty.
fn missing_services_objection(missing: &[&str]) -> Option<Objection> {
    if missing.is_empty() {
        return None;
    }

    let services = missing.iter().copied().map(Label::from).collect();
    let reason = format!("it lacks {}", names::abridged(missing, missing.len()));
    Some(Objection { unfitness: Unfitness::Failing { services }, reason })
}

/// Returns the fitness of each service, according to the runner's report. Until a runner has read
/// the service files, every service that has a file counts as down.
fn fitness_by_service(state: &State) -> BTreeMap<Label, ServiceFitness> {
    let unreported = |name: &String| (name.as_str().into(), knowledge::without_runner());
    let mut services = match &state.last_report {
        Some(report) if report.reloads.is_some() => knowledge::service_fitness(report),
        Some(_) | None => state.files.iter().map(unreported).collect(),
    };

    // Only the daemon knows whether a definition differs from the one that the cluster wants.
    for (name, service) in &mut services {
        service.is_outdated = state.outdated.contains(&**name);
    }

    services
}

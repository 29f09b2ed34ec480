//! Finds *leftovers*: steps and addresses that a service still holds although they were removed
//! from its file. This happens when a service is renamed or split.
//!
//! No other service may start such a step or add such an address until the old service has stopped
//! it. Otherwise the old `stop` would remove what the new service has set up (R225).
//!
//! If two service files contain the same step, they share it on purpose, and neither service waits.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;

use crate::runner::definition::{Definition, Role, Step};
use crate::runner::mutant::{RunnerRule, keeps};
use crate::runner::sequence::Sequence;
use crate::runner::service::ServiceRun;

/// The state of a step or address that another service has to stop before this service can start.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Leftover {
    /// Another service is still stopping a step, or releasing an address, that this service needs.
    Stopping,
    /// The other service's `stop` has failed. Contains the error message for the operator.
    Failed(String),
}

/// Returns the services that have to wait because another service has yet to stop a step or release
/// an address that they need.
///
/// `addressed` maps each service to the definition whose addresses were last configured for it.
pub(super) fn find(
    services: &BTreeMap<String, ServiceRun>,
    addressed: &BTreeMap<String, Arc<Definition>>,
) -> BTreeMap<String, Leftover> {
    let mut found = BTreeMap::new();
    if !keeps(RunnerRule::LeftoverFirst) {
        return found;
    }

    for (name, old) in services {
        mark_leftover_steps(name, old, services, &mut found);
        if let Some(configured) = addressed.get(name) {
            mark_leftover_addresses(old, &configured.addresses, services, &mut found);
        }
    }
    found
}

/// Finds the steps that were removed from the file of the service `old`, but have not been stopped
/// yet. `name` is that service's name. Each service that needs such a step is added to `found`.
///
/// If a service waits for several steps, a failed `stop` takes precedence over one that is still
/// running.
fn mark_leftover_steps(
    name: &str,
    old: &ServiceRun,
    services: &BTreeMap<String, ServiceRun>,
    found: &mut BTreeMap<String, Leftover>,
) {
    let current = old.definition.as_deref();
    let running = old.sequence().into_iter().flat_map(Sequence::steps);

    for applied in old.cleanup.steps().chain(running) {
        let step = &applied.step;
        if current.is_some_and(|definition| includes_step(definition, step)) {
            continue;
        }

        let has_failed = old.cleanup.failed().any(|(failed, _)| failed.step == *step);
        for waiting in services_needing(services, |new| includes_step(new, step)) {
            if has_failed {
                let why = format!("service {name} could not stop {step}");
                found.insert(waiting.clone(), Leftover::Failed(why));
            } else {
                found.entry(waiting.clone()).or_insert(Leftover::Stopping);
            }
        }
    }
}

/// Finds the addresses that the service `old` still has (`held`), although they were removed from
/// its file. Adds each service that needs such an address to `found`.
fn mark_leftover_addresses(
    old: &ServiceRun,
    held: &[String],
    services: &BTreeMap<String, ServiceRun>,
    found: &mut BTreeMap<String, Leftover>,
) {
    // Other services only have to wait while the steps of `old` are stopping, or are outdated and
    // about to stop. At any other time, `old` releases an address as soon as the address is removed
    // from its file.
    let Some(sequence) = old.master_sequence() else { return };
    let current = old.definition.as_deref();
    let are_steps_outdated = current.is_none_or(|definition| !sequence.has_steps(&definition.run));
    if !sequence.is_stopping() && !are_steps_outdated {
        return;
    }

    for address in held {
        if current.is_some_and(|definition| definition.addresses.contains(address)) {
            continue;
        }
        for waiting in services_needing(services, |new| new.addresses.contains(address)) {
            found.entry(waiting.clone()).or_insert(Leftover::Stopping);
        }
    }
}

/// Returns the names of the services whose definition satisfies `needs`.
fn services_needing(
    services: &BTreeMap<String, ServiceRun>,
    needs: impl Fn(&Definition) -> bool,
) -> impl Iterator<Item = &String> {
    let found = services.iter().filter(move |(_, it)| it.definition.as_deref().is_some_and(&needs));
    found.map(|(name, _)| name)
}

/// Whether `definition` contains `step`, or another step that manages the same resource. In both
/// cases, stopping `step` would undo something that `definition` needs.
fn includes_step(definition: &Definition, step: &Step) -> bool {
    let mut steps = [Role::Master, Role::Backup].into_iter().flat_map(|it| definition.steps(it));
    steps.any(|it| it == step || (step.has_stop() && step.has_same_resource(it)))
}

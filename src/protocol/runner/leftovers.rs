//! What a service still holds although its file has given it up, as after a service was renamed or
//! split. No other service starts that meanwhile: the old `stop` would remove it again (R225).
//!
//! Two files that both have a step share it on purpose, and do not wait for each other.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;

use crate::runner::definition::{Definition, Role, Step};
use crate::runner::mutant::{RunnerRule, keeps};
use crate::runner::sequence::Sequence;
use crate::runner::service::ServiceRun;

/// What keeps a service from starting.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Leftover {
    /// Another service is stopping it.
    Stopping,
    /// Its `stop` has failed. The text is for people.
    Failed(String),
}

/// The services that need something which another has yet to stop. `addressed` has the definition
/// whose addresses each service has been given last.
pub(super) fn find(
    services: &BTreeMap<String, ServiceRun>,
    addressed: &BTreeMap<String, Arc<Definition>>,
) -> BTreeMap<String, Leftover> {
    let mut found = BTreeMap::new();
    if !keeps(RunnerRule::LeftoverFirst) {
        return found;
    }
    for (name, old) in services {
        let present = old.definition.as_deref();
        let running = old.sequence().into_iter().flat_map(Sequence::steps);
        let steps = old.cleanup.steps().chain(running).map(|it| &it.step);
        for step in steps.filter(|step| !present.is_some_and(|it| has(it, step))) {
            for waiting in needing(services, |new| has(new, step)) {
                if old.cleanup.failed().any(|(failed, _)| failed.step == *step) {
                    let why = format!("service {name} could not stop {step}");
                    found.insert(waiting.clone(), Leftover::Failed(why));
                } else {
                    found.entry(waiting.clone()).or_insert(Leftover::Stopping);
                }
            }
        }
        // Addresses stay until the steps have stopped.
        let is_ending = old.master_sequence().is_some_and(|sequence| {
            sequence.is_stopping() || present.is_none_or(|it| !sequence.has_steps(&it.run))
        });
        if !is_ending {
            continue;
        }
        let Some(held) = addressed.get(name) else { continue };
        for address in &held.addresses {
            if present.is_some_and(|it| it.addresses.contains(address)) {
                continue;
            }
            for waiting in needing(services, |new| new.addresses.contains(address)) {
                found.entry(waiting.clone()).or_insert(Leftover::Stopping);
            }
        }
    }
    found
}

fn needing(
    services: &BTreeMap<String, ServiceRun>,
    needs: impl Fn(&Definition) -> bool,
) -> impl Iterator<Item = &String> {
    let found = services.iter().filter(move |(_, it)| it.definition.as_deref().is_some_and(&needs));
    found.map(|(name, _)| name)
}

/// Whether `definition` has `step`, or a step whose effect the `stop` of `step` would remove.
fn has(definition: &Definition, step: &Step) -> bool {
    let mut steps = [Role::Master, Role::Backup].into_iter().flat_map(|it| definition.steps(it));
    steps.any(|it| it == step || (step.has_stop() && step.has_same_resource(it)))
}

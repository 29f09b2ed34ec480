//! What one round of the state machine gives to each service, and where its orders are collected.

use alloc::sync::Arc;

use crate::data::types::Moment;
use crate::runner::definition::{Definition, Role};
use crate::runner::effects::{Effects, Observations, RunId, StepOrder};
use crate::runner::lease::Limits;
use crate::runner::machine::{EnvironmentOf, RoleContext};
use crate::runner::messages::Situation;
use crate::runner::record::{AppliedStep, StepContext};

pub(super) struct Round<'a> {
    pub(super) now: Moment,
    /// The role whose steps should run now, if any.
    pub(super) duty: Option<RoleContext<'a>>,
    /// The limits of the lease, also while mastership ends.
    pub(super) lease: Option<Limits>,
    pub(super) situation: &'a Situation,
    pub(super) observed: &'a Observations,
    /// The steps that are surely in the record on disk.
    pub(super) recorded: &'a [AppliedStep],
    /// Whether this master may set up what the end of its lease does not remove (R133).
    pub(super) is_known_holder: bool,
    pub(super) environment_of: &'a EnvironmentOf,
    pub(super) last_run: &'a mut RunId,
    pub(super) effects: &'a mut Effects,
}

impl Round<'_> {
    /// Gives the order with which a new run begins.
    pub(super) fn begin_run(&mut self, order: StepOrder) -> RunId {
        self.last_run.0 += 1;
        self.effects.steps.push((*self.last_run, order));
        *self.last_run
    }

    pub(super) fn context(
        &self,
        service: &str,
        definition: &Definition,
        duty: RoleContext<'_>,
    ) -> Arc<StepContext> {
        Arc::new(StepContext {
            service: service.to_owned(),
            role: duty.role,
            term: duty.term,
            environment: (self.environment_of)(self.situation, service, duty),
            stop_ms: u64::try_from(definition.stop.as_millis()).unwrap_or(u64::MAX),
            length: Some(definition.steps(duty.role).len()),
        })
    }

    /// The steps of `role`, for cleaning up although this runner has not started them.
    pub(super) fn foreign_steps(
        &self,
        service: &str,
        definition: &Definition,
        role: Role,
        term: u64,
    ) -> Vec<AppliedStep> {
        let context = self.context(service, definition, RoleContext { role, term, master: "" });
        context.apply(definition.steps(role))
    }
}

//! The context for one round of the state machine. It gives each service its inputs, and collects
//! the service's orders.

use alloc::sync::Arc;

use crate::data::types::Moment;
use crate::runner::definition::{Definition, Role};
use crate::runner::effects::{Effects, Observations, RunId, StepOrder};
use crate::runner::lease::Limits;
use crate::runner::machine::{EnvironmentOf, RoleContext};
use crate::runner::messages::Situation;
use crate::runner::record::{AppliedStep, StepContext};
use crate::runner::service::StopGroup;

/// The inputs that all services share in one round, and the place where their orders are collected.
pub(super) struct Round<'a> {
    pub(super) now: Moment,
    /// The role whose steps should currently run, if any.
    pub(super) duty: Option<RoleContext<'a>>,
    /// The deadlines of the lease. They remain set while the mastership is ending.
    pub(super) lease: Option<Limits>,
    /// The group of services whose turn it is to stop, while mastership ends in a planned way.
    pub(super) stopping_group: Option<StopGroup>,
    pub(super) situation: &'a Situation,
    pub(super) observed: &'a Observations,
    /// The steps that are certain to be in the runner's record on disk.
    pub(super) recorded: &'a [AppliedStep],
    /// Whether the cluster's replicated state records that this master may have resources to clean
    /// up. The master may set up resources that outlast its lease only if this is true (R133).
    pub(super) is_known_holder: bool,
    pub(super) environment_of: &'a EnvironmentOf,
    /// The id of the most recent run of a step, from which the next id is derived.
    pub(super) last_run: &'a mut RunId,
    pub(super) effects: &'a mut Effects,
}

impl Round<'_> {
    pub(super) fn is_mastership_ending(&self) -> bool {
        self.lease.is_some() && self.duty.is_none()
    }

    /// Allocates the id for a new run of a step, and queues the `order` that begins the run.
    pub(super) fn begin_run(&mut self, order: StepOrder) -> RunId {
        self.last_run.0 += 1;
        self.effects.steps.push((*self.last_run, order));
        *self.last_run
    }

    /// Builds the context for running the steps of `service` in the role `duty`.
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

    /// Returns the service's steps for `role` as if they had been started in `term`. This allows
    /// cleaning up steps that this runner has not started. The name of that term's master is
    /// unknown, and is left empty.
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

//! What is known of the hooks of this node, for its findings.

use std::sync::Mutex;

use quorate_config::settings::hooks::{HookName, Hooks};
use quorate_system::thread::lock;

/// The state of the hooks at one moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct HookState {
    /// The last term for which `master` has succeeded; none without that hook.
    pub applied_term: Option<u64>,
    /// The hooks whose last run has failed, and how.
    pub failures: Vec<(HookName, HookFailure)>,
    /// The program of each hook.
    pub programs: Vec<(HookName, String)>,
}

/// How a run of a hook has failed.
#[derive(Clone, Debug)]
pub(crate) struct HookFailure {
    /// Such as `hook master failed`.
    pub title: String,
    /// The title, followed by the details.
    pub message: String,
}

/// Its lock is held for one change or one copy.
#[derive(Debug, Default)]
pub(crate) struct HookResults(Mutex<HookState>);

impl HookResults {
    pub(crate) fn read(&self) -> HookState {
        lock(&self.0).clone()
    }

    /// Notes the present settings, and the term that `master` has set up.
    pub(crate) fn follow(&self, hooks: &Hooks, applied_term: u64) {
        let program = |hook| Some((hook, hooks.command(hook)?.first()?.clone()));
        let mut state = lock(&self.0);
        state.applied_term = hooks.master.as_ref().map(|_| applied_term);
        state.programs = HookName::ALL.into_iter().filter_map(program).collect();
    }

    /// Notes how a run has ended.
    pub(crate) fn note(&self, hook: HookName, failure: Option<HookFailure>) {
        let failures = &mut lock(&self.0).failures;
        failures.retain(|(known, _)| *known != hook);
        failures.extend(failure.map(|why| (hook, why)));
    }

    /// A reload says that the hooks were repaired. Some cannot run again before the next failover.
    pub(crate) fn forget_failures(&self) {
        lock(&self.0).failures.clear();
    }
}

//! The latest results of this node's hooks, from which `quorate status` derives its findings about
//! them.

use std::sync::Mutex;

use quorate_settings::hooks::{HookName, Hooks};
use quorate_system::thread::lock;

/// The state of the hooks at one moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct HookState {
    /// The term for which the `master` hook has set up this machine as master, or zero if the
    /// machine is not set up as master. `None` if no `master` hook is configured.
    pub applied_term: Option<u64>,
    /// The hooks whose last run has failed, each with a description of the failure.
    pub failures: Vec<(HookName, HookFailure)>,
    /// The path of the program that each configured hook runs.
    pub programs: Vec<(HookName, String)>,
}

/// The description of a failed run of a hook.
#[derive(Clone, Debug)]
pub(crate) struct HookFailure {
    /// A short summary, such as `hook master failed`.
    pub title: String,
    /// The full message, which consists of `title` followed by the details.
    pub message: String,
}

/// The state of the hooks, shared between threads. The lock is held only to update or copy the
/// state.
#[derive(Debug, Default)]
pub(crate) struct HookResults(Mutex<HookState>);

impl HookResults {
    pub(crate) fn read(&self) -> HookState {
        lock(&self.0).clone()
    }

    /// Records the current hook settings, and the term for which the `master` hook has succeeded.
    pub(crate) fn set_hooks(&self, hooks: &Hooks, applied_term: u64) {
        // The program is the first word of the hook's command.
        let program = |hook| Some((hook, hooks.command(hook)?.first()?.clone()));

        let mut state = lock(&self.0);
        state.applied_term = hooks.master.is_some().then_some(applied_term);
        state.programs = HookName::ALL.into_iter().filter_map(program).collect();
    }

    /// Records the result of a run of `hook`. `failure` is `None` if the run has succeeded.
    pub(crate) fn record_result(&self, hook: HookName, failure: Option<HookFailure>) {
        let failures = &mut lock(&self.0).failures;
        failures.retain(|(failed, _)| *failed != hook);
        if let Some(failure) = failure {
            failures.push((hook, failure));
        }
    }

    /// Clears all recorded hook failures. A configuration reload calls this, on the assumption that
    /// the hooks have been repaired. Some hooks do not run again until the next failover, so their
    /// failure would otherwise stay in the status until then.
    pub(crate) fn forget_failures(&self) {
        lock(&self.0).failures.clear();
    }
}

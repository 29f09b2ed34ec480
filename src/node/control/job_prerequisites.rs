//! What has to be up on a master before it starts a job: the `master` hook and the services (R315).
//!
//! The client limits the wait, because only the client knows its `--wait`.

use quorate_protocol::types::Term;
use quorate_settings::hooks::HookName;
use quorate_settings::names;

use crate::core::driver::Driver;
use crate::services::Services;

/// Names everything that is still starting on the master of `term`, as in `the service db`. Returns
/// `None` if a job may start, which the service `started_by` has started, if any.
pub(super) fn awaited(
    driver: &Driver,
    services: Option<&Services>,
    term: Term,
    started_by: Option<&str>,
) -> Option<String> {
    let starting = services.map(Services::starting).unwrap_or_default();
    // A service that is starting may be waiting for the job itself.
    if starting.iter().any(|name| Some(name.as_str()) == started_by) {
        return None;
    }

    let mut awaited: Vec<_> = starting.iter().map(|name| format!("the service {name}")).collect();
    if is_master_hook_pending(driver, term) {
        awaited.push("the hook master".to_owned());
    }

    let awaited: Vec<&str> = awaited.iter().map(String::as_str).collect();
    (!awaited.is_empty()).then(|| names::listed(&awaited))
}

/// Returns whether a `master` hook is configured, and has neither succeeded nor failed in `term`.
fn is_master_hook_pending(driver: &Driver, term: Term) -> bool {
    let hooks = driver.hook_results().read();
    let has_failed = hooks.failures.iter().any(|(hook, _)| *hook == HookName::Master);
    hooks.applied_term.is_some_and(|applied| applied != term.0) && !has_failed
}

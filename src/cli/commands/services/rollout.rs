//! Puts a changed service file into effect.
//!
//! A change spreads in three stages:
//!
//! 1. This node's service runner reloads its files (`activate` or `put_into_effect`).
//! 2. The cluster records the file as the wanted definition (`record_as_wanted`).
//! 3. The operator runs `quorate service pull` on the other nodes (`advise_pull`, `missing_pull`).

use quorate_client::client::{self, ANSWER_LIMIT, ClientError};
use quorate_client::input::cannot_read;
use quorate_runner::files;
use quorate_settings::paths::Paths;
use quorate_settings::{names, service};
use quorate_system::failure::{Exit, Failure};
use quorate_system::init::Init;
use quorate_wire::control::{Request, StatusReport};
use quorate_wire::services::{ServiceProblem, ServiceReport, ServiceRequest};

use super::{REQUEST_TIMEOUT, find};
use crate::daemon_init;
use crate::init_service::{self, InitService};
use crate::terminal::console::{Console, Outcome};

/// Puts a newly written file into effect: starts the service runner if necessary, reloads the
/// files, and prints the warnings about the service `name`.
///
/// Returns the status after the reload, or `None` if the daemon is not running.
pub(crate) fn activate(
    paths: &Paths,
    name: &str,
    console: &mut Console<'_>,
) -> Result<Option<StatusReport>, Failure> {
    start_runner(paths, console);
    let status = put_into_effect(paths, name, console)?;

    if let Some(service) = status.as_ref().and_then(|status| find(status, name)) {
        for warning in &service.warnings {
            console.note(&format!("note: {warning}"));
        }
    }
    Ok(status)
}

/// Starts the service runner if this node has service files, which may have been written by hand.
pub(super) fn start_runner_for_files(paths: &Paths, console: &mut Console<'_>) -> Outcome {
    let directory = service::directory(&paths.config.path);
    let names = files::names(&directory)
        .map_err(|error| cannot_read(&directory.display().to_string(), &error))?;
    if !names.is_empty() {
        start_runner(paths, console);
    }
    Ok(Exit::Done)
}

/// Enables and starts the service runner through the init system, if this node uses that service.
/// A failure only causes a note.
fn start_runner(paths: &Paths, console: &mut Console<'_>) {
    let Some(runner) = daemon_init::runner_of(paths) else { return };
    if should_enable(&runner, paths)
        && let Err(why) = runner.enable()
    {
        console.note(&format!("cannot start the service {}: {why}", init_service::RUNNER));
    }

    if Init::running() == Some(Init::Runit)
        && let Some(advice) = init_service::runit_shutdown_advice()
    {
        console.note(&format!("note: {advice}"));
    }
}

/// Returns whether this command should enable `runner`, the init system's service that starts
/// quorate's service runner.
fn should_enable(runner: &InitService, paths: &Paths) -> bool {
    match runner.init {
        // With systemd, enable the runner only if the daemon is running. If the daemon is down,
        // there is no need: starting its unit also starts the runner.
        Init::Systemd => client::status(&paths.socket, ANSWER_LIMIT).is_ok(),
        Init::OpenRc => true,
        Init::Runit => init_service::is_linked(init_service::DAEMON),
    }
}

/// Makes the service runner reload the service files. Fails if the runner rejects the file for the
/// service `name`.
///
/// Returns the status after the reload, or `None` if the daemon is not running.
pub(crate) fn put_into_effect(
    paths: &Paths,
    name: &str,
    console: &mut Console<'_>,
) -> Result<Option<StatusReport>, Failure> {
    let request = Request::Service { request: ServiceRequest::Reload };
    match client::ask(&paths.socket, &request, REQUEST_TIMEOUT) {
        Ok(()) => {}
        Err(ClientError::NotRunning(_)) => {
            console.note("the daemon is not running: this takes effect when it starts");
            return Ok(None);
        }
        Err(error) => {
            let message = format!("the change is not in effect yet: {error}");
            return Err(Failure::new(Exit::TryAgain, message));
        }
    }

    // The reload succeeds even if the runner rejects a file. Only the status shows the error.
    let status = client::status(&paths.socket, ANSWER_LIMIT)?;
    let own_copy = find(&status, name).and_then(|service| service.on(&status.node));
    if let Some(mistake) = own_copy.and_then(|copy| copy.mistake.as_ref()) {
        let message = format!("the change is not in effect: {mistake}");
        return Err(Failure::new(Exit::TryAgain, message));
    }

    Ok(Some(status))
}

/// Tells the cluster that this node's file for the service `name` is the version that all nodes
/// should have. If this node is the master and the file does not exist, the cluster removes the
/// service instead.
///
/// Returns whether the change was recorded, and prints a note if it was not.
pub(super) fn record_as_wanted(paths: &Paths, name: &str, console: &mut Console<'_>) -> bool {
    let request = Request::Service { request: ServiceRequest::Choose(name.to_owned()) };
    let Err(error) = client::ask::<()>(&paths.socket, &request, REQUEST_TIMEOUT) else {
        return true;
    };

    console.note(&format!(
        "note: the change is in effect on this node, but the cluster has not recorded it yet: \
         {error}. When there is a master, check quorate service list: if this node has missed \
         a change, that shows a conflict"
    ));
    false
}

/// Advises the operator to run `quorate service pull` on `nodes`, if there are any.
pub(super) fn advise_pull(nodes: &[&str], console: &mut Console<'_>) {
    if !nodes.is_empty() {
        console.note(&format!("next: run quorate service pull on {}", names::listed(nodes)));
    }
}

/// Returns a message that lists the services that the node `id` has yet to pull, or `None` if the
/// node has nothing to pull.
pub(crate) fn missing_pull(status: &StatusReport, id: &str) -> Option<String> {
    let reasons: Vec<_> =
        status.services.iter().filter_map(|service| reason_to_pull(service, id)).collect();
    if reasons.is_empty() {
        return None;
    }

    let reasons: Vec<_> = reasons.iter().map(String::as_str).collect();
    Some(format!("{id} {}: run quorate service pull on {id}", names::listed(&reasons)))
}

/// Returns why the node `id` should pull `service`, as a phrase that follows the node's name.
fn reason_to_pull(service: &ServiceReport, id: &str) -> Option<String> {
    let name = &service.name;
    let copy = service.on(id)?;
    if service.is_from_command_line() {
        return None;
    }

    // Advise a pull if the node lacks the service. The exception is a `pending` service, which was
    // added on a follower and has not reached any master yet.
    if copy.problem == Some(ServiceProblem::Missing) && !service.pending {
        return Some(format!("lacks the service {name}"));
    }

    // Do not recommend pulling a definition that is known to fail.
    if copy.differs && service.wanted.is_some() && service.failure_of_wanted().is_none() {
        return Some(format!("has an outdated definition of {name}"));
    }

    None
}

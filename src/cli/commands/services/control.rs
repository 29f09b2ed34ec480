//! `quorate service stop`, `start` and `restart`, which control a service in the whole cluster.
//!
//! `stop` and `start` edit the list of stopped services in cluster.yaml. `restart` sends a request
//! to the master. Each command then polls the status until the service has the expected state.

use std::time::Duration;

use quorate_client::client::STOPPED_FOR_MAINTENANCE;
use quorate_client::client::{self, ANSWER_LIMIT, ClientError};
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::duration;
use quorate_settings::paths::{Paths, ResolvedPath};
use quorate_settings::service::{self, STOPPED_KEY};
use quorate_settings::yaml_edit::{YamlEdit, YamlValue};
use quorate_system::clock::{self, Stopwatch, pause};
use quorate_system::failure::{Exit, Failure};
use quorate_wire::control::Request;
use quorate_wire::services::{ServiceReport, ServiceRequest, ServiceState};

use super::file::{file_of, read};
use super::{POLL_EVERY, REQUEST_TIMEOUT, fetch_report, service_name};
use crate::args::Args;
use crate::command::{Parsed, action};
use crate::edit::change::Change;
use crate::takeover::{Takeover, WATCH_FOR};
use crate::terminal::console::{Console, Outcome};

/// How long a command waits for a service to stop or to start, not counting its `stop` time.
const STATE_CHANGE_TIMEOUT: Duration = Duration::from_mins(2);

/// Parses `service stop` or `service start`.
pub(super) fn parse_stop_or_start(args: &mut Args) -> Parsed {
    let name = service_name(args)?;
    let is_stop = args.command == Some("service stop");
    let is_dry_run = args.has("dry-run");

    let edit = if is_stop {
        YamlEdit::PutEntry(STOPPED_KEY, YamlValue::Word(name.clone()))
    } else {
        YamlEdit::RemoveEntry(STOPPED_KEY, name.clone())
    };
    // This action applies the edit. It is called below, once the service is known to exist.
    let edit_cluster_yaml = Change::Entries(vec![edit]).into_action(args)?;

    action(move |paths, console| {
        let report = fetch_report(&paths.socket, &name);
        let exists = report.is_ok();

        // Fail if the service does not exist, with one exception. A service that was removed while
        // stopped stays in cluster.yaml's list of stopped services. `service start` may be used to
        // delete that leftover entry.
        let deletes_entry = !is_stop && is_listed_as_stopped(&paths.socket, &name)?;
        if !deletes_entry && let Err(failure) = report {
            return Err(failure);
        }

        let code = edit_cluster_yaml(paths, console)?;
        // Wait for the new state only if the edit has succeeded, this is not a dry run, and the
        // service exists.
        if code != Exit::Done.code() || is_dry_run || !exists {
            return Ok(code);
        }

        // A service that was running already need not be watched for a crash.
        if !is_stop
            && !deletes_entry
            && let Some(node) =
                steady_node(fetch_report(&paths.socket, &name)?, &clock::wall_text())
        {
            console.print(&format!("{name} is running on {node}\n"))?;
            return Ok(Exit::Done.code());
        }

        let expected = if is_stop { ServiceState::Stopped } else { ServiceState::Running };
        await_state(&paths.socket, &name, expected, None, console).map(Exit::code)
    })
}

/// Returns the node on which `service` has been running for as long as a start would be watched.
/// `now` is the local time in RFC 3339.
///
/// `since` comes from the master's clock. If that clock is behind, every run looks old, so the
/// master must also have no failure of the service on record.
pub(crate) fn steady_node(service: ServiceReport, now: &str) -> Option<String> {
    let on_master = service.on_master()?;
    if service.state != ServiceState::Running || on_master.last_failure.is_some() {
        return None;
    }

    let since = humantime::parse_rfc3339(service.since.as_deref()?).ok()?;
    let now = humantime::parse_rfc3339(now).ok()?;
    if now >= since + WATCH_FOR { service.node } else { None }
}

/// Returns whether cluster.yaml lists the service `name` as stopped.
pub(super) fn is_listed_as_stopped(socket: &ResolvedPath, name: &str) -> Result<bool, Failure> {
    let committed = client::committed(socket)?;
    Ok(ClusterDocument::committed(&committed.body)
        .is_ok_and(|document| document.stopped_services.contains(name)))
}

/// Parses `service restart`.
pub(super) fn parse_restart(args: &mut Args) -> Parsed {
    let name = service_name(args)?;

    action(move |paths, console| {
        // Note when the current state began, to distinguish it from the state after the restart.
        let old_since = fetch_report(&paths.socket, &name)?.since;
        check_not_suspended(&paths.socket, &format!("{name} was not restarted"))?;
        if lacks_steps(paths, &name) {
            console
                .note(&format!("note: {name} has no `run` steps, so quorate restarts no program"));
        }

        let request = Request::Service { request: ServiceRequest::Restart(name.clone()) };
        client::ask::<()>(&paths.socket, &request, REQUEST_TIMEOUT)
            .map_err(ClientError::into_final)?;

        await_state(&paths.socket, &name, ServiceState::Running, old_since, console)
    })
}

/// Returns whether the local file for the service `name` has no `run` steps. Returns false if the
/// file is unreadable or invalid, or if the command runs over a remote connection.
fn lacks_steps(paths: &Paths, name: &str) -> bool {
    if paths.socket.remote.is_some() {
        return false;
    }

    let Ok(text) = read(&file_of(paths, name), name) else { return false };
    service::parse(name, &text, "").is_ok_and(|service| service.run.is_empty())
}

/// Waits until the service `name` has the `expected` state, and prints the result.
///
/// Just after a restart was requested, the status may still show the service's previous run.
/// `old_since` is when that run began. A status with that start time is ignored.
fn await_state(
    socket: &ResolvedPath,
    name: &str,
    expected: ServiceState,
    old_since: Option<String>,
    console: &mut Console<'_>,
) -> Outcome {
    let began = Stopwatch::start();
    let mut since_drain = Stopwatch::start();
    let mut was_forced = false;
    loop {
        if expected == ServiceState::Running {
            check_not_suspended(socket, &format!("{name} will start when the maintenance ends"))?;
        }

        let service = fetch_report(socket, name)?;
        let is_new_state = old_since.is_none() || service.since != old_since;

        // The master's runner limits the stop. `STOP_MAX` only guards against a stale report.
        if service.is_within_stop_time() && !began.left_of(service::STOP_MAX).is_zero() {
            since_drain = Stopwatch::start();
        }
        if is_new_state
            && !was_forced
            && let Some(allowed_ms) = service.on_master().and_then(|it| it.overrun_stop_ms)
        {
            was_forced = true;
            let allowed = duration::show(Duration::from_millis(allowed_ms));
            console.note(&format!(
                "warning: {name} did not stop within {allowed}, and was stopped by force; raise \
                 `stop`, or check that its program gets its signal"
            ));
        }

        if is_new_state && service.state == expected {
            if expected == ServiceState::Running {
                return watch_for_crash(socket, service, console);
            }
            console.print(&format!("{name} is {}\n", expected.word()))?;
            return Ok(Exit::Done);
        }

        let reason = service.reason.map(|why| format!(": {why}")).unwrap_or_default();
        if is_new_state && service.state == ServiceState::Failed {
            return Err(Failure::new(Exit::No, format!("{name} has failed{reason}")));
        }
        if since_drain.left_of(STATE_CHANGE_TIMEOUT).is_zero() {
            let message = format!(
                "{name} is still {}{reason}; see quorate service list",
                service.state.word()
            );
            return Err(Failure::new(Exit::TryAgain, message));
        }

        pause(POLL_EVERY);
    }
}

/// Fails during `quorate maintenance on --stop`, with a message that begins with `consequence`.
fn check_not_suspended(socket: &ResolvedPath, consequence: &str) -> Result<(), Failure> {
    if client::status(socket, ANSWER_LIMIT)?.suspended.is_none() {
        return Ok(());
    }
    Err(Failure::new(Exit::TryAgain, format!("{consequence}: {STOPPED_FOR_MAINTENANCE}")))
}

/// Watches a service that has just started, and fails if it does not stay up. The state `Running`
/// alone proves little, because a program counts as running as soon as it is started.
fn watch_for_crash(
    socket: &ResolvedPath,
    service: ServiceReport,
    console: &mut Console<'_>,
) -> Outcome {
    let name = service.name.clone();
    let node = service.node.clone().unwrap_or_default();

    let watch = Takeover::watch(socket, service, STATE_CHANGE_TIMEOUT, |note| console.note(note));
    watch.outcome()?;

    // The service has not failed, but it is not confirmed as running. It may have been stopped
    // again, or it may be too early to tell whether it stays up.
    if watch.success().is_none() {
        let stopped = || format!("{name} was stopped again; see quorate service list");
        return Err(Failure::new(Exit::TryAgain, watch.unconfirmed().unwrap_or_else(stopped)));
    }

    console.print(&format!("{name} is running on {node}\n"))?;
    if let Some(caveat) = watch.unconfirmed() {
        console.note(&caveat);
    }
    Ok(Exit::Done)
}

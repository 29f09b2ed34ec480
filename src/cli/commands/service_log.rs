//! Log excerpts that `service test` shows for a service that has failed on this node.
//!
//! A log may contain secrets. The command therefore reads it with the permissions of the calling
//! user, and the log never passes through the daemon.

use quorate_protocol::runner::definition::Step;
use quorate_protocol::text::without_colors;
use quorate_runner::unit::Unit;
use quorate_settings::paths::Paths;
use quorate_settings::service::Service;
use quorate_supervisor::exec;
use quorate_system::init::Init;
use quorate_wire::service_failure::ServiceFailure;

use crate::daemon_init;
use crate::init_service::{self, InitService};
use crate::terminal::width::sanitized;

/// Returns the last lines of each log that may explain `failure`, with a heading for each log.
pub(super) fn excerpts(paths: &Paths, service: &Service, failure: &ServiceFailure) -> String {
    let mut steps: Vec<&Step> = service.run.iter().collect();
    // If the failure names the step that failed, show only that step's log. A failed health check
    // names no step, so the logs of all steps are shown.
    if let Some(failed) = &failure.step {
        steps.retain(|step| step.to_string() == *failed);
    }

    let mut text = String::new();
    let mut needs_runner_log = false;
    for step in steps {
        // The step's user controls this file, so root does not read it.
        if let Step::Command { setup, .. } = step
            && let Some(log) = &setup.log
        {
            text += &format!("\nThe output of {step} is in {}.\n", sanitized(log));
            needs_runner_log |= may_be_launch_failure(failure);
            continue;
        }

        // The service runner's log has the output of every other step that is not a unit.
        let (Some(init), Some(name)) = (Init::running(), step.unit()) else {
            needs_runner_log = true;
            continue;
        };
        text += &excerpts_with_parts(Unit { init, name });
        // An OpenRC init script writes its output to the process that called it. That is the
        // service runner, so its log is needed too.
        needs_runner_log |= init == Init::OpenRc;
    }

    if needs_runner_log {
        text += &runner_excerpt(paths);
    }

    text
}

/// Returns the log excerpts of `unit` and of its parts, such as the units that a systemd target
/// starts.
fn excerpts_with_parts(unit: Unit<'_>) -> String {
    let mut text = excerpt(unit);
    match unit.parts() {
        Ok(parts) => text.extend(parts.iter().map(|name| excerpt(Unit { name, ..unit }))),
        Err(why) => text += &format!("\nThe parts of {} are unknown: {why}\n", unit.name),
    }
    text
}

/// Returns whether `failure` has an exit code with which the launcher of a program gives up. The
/// launcher prints the reason to the service runner's log.
fn may_be_launch_failure(failure: &ServiceFailure) -> bool {
    let codes = [exec::FAILED, exec::CANNOT_START, exec::NOT_FOUND];
    codes.iter().any(|code| failure.reason.contains(&format!("exited with code {code}")))
}

/// Returns the last lines of the service runner's log. If no system service runs the runner, returns
/// a hint on where to find its output.
fn runner_excerpt(paths: &Paths) -> String {
    if let Some(InitService { init, .. }) = daemon_init::runner_of(paths) {
        return excerpt(Unit { init, name: init_service::RUNNER });
    }
    if let Some(own) = daemon_init::own_service_of(paths) {
        return excerpt(own.unit());
    }
    "\nThe output of the steps is in the daemon's log, which goes to standard error.\n".to_owned()
}

/// Returns the last lines of the log of `unit`, or a message that explains why they are
/// unavailable.
fn excerpt(unit: Unit<'_>) -> String {
    let name = unit.name;
    let log = match unit.log() {
        Ok(Some(log)) => without_colors(&log),
        Ok(None) => return format!("\n{name} has no log of its own: {}\n", unit.log_advice()),
        Err(why) => return format!("\nThe log of {name} cannot be read: {why}\n"),
    };

    let mut text = format!("\nThe log of {name} ends with:\n");
    for line in log.lines() {
        text += &format!("  {}\n", sanitized(line));
    }
    text
}

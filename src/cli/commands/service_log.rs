//! The log of a service that has failed on this node, for `service test`. A log may hold secrets,
//! so the command reads it with the rights of its user, and the daemon never has it.

use std::path::Path;

use quorate_config::settings::paths::{Paths, SYSTEM_CONFIG};
use quorate_config::settings::service::Service;
use quorate_config::wire::service_failure::ServiceFailure;
use quorate_node::runner::unit::Unit;
use quorate_protocol::runner::definition::Step;
use quorate_protocol::text::without_colors;
use quorate_system::init::Init;

use crate::init_service::{self, InitService};
use crate::terminal::width::sanitized;

/// The ends of the logs that may explain `failure`, each below a heading.
pub(super) fn excerpts(paths: &Paths, service: &Service, failure: &ServiceFailure) -> String {
    let mut steps: Vec<&Step> = service.run.iter().collect();
    // After a failed check, any step may have the cause.
    if let Some(failed) = &failure.step {
        steps.retain(|step| step.to_string() == *failed);
    }
    let mut text = String::new();
    let mut needs_runner_log = false;
    for step in steps {
        let Some((init, name)) = Init::running().zip(step.unit()) else {
            needs_runner_log = true;
            continue;
        };
        text += &with_parts(Unit { init, name });
        // An init script prints to the process that calls it.
        needs_runner_log |= init == Init::OpenRc;
    }
    if needs_runner_log {
        text += &of_runner(paths);
    }
    text
}

fn with_parts(unit: Unit<'_>) -> String {
    let mut text = excerpt(unit);
    match unit.parts() {
        Ok(parts) => text.extend(parts.iter().map(|name| excerpt(Unit { name, ..unit }))),
        Err(why) => text += &format!("\nThe parts of {} are unknown: {why}\n", unit.name),
    }
    text
}

fn of_runner(paths: &Paths) -> String {
    if paths.config.path == Path::new(SYSTEM_CONFIG)
        && let Some(InitService { init, .. }) = InitService::find(init_service::RUNNER)
    {
        return excerpt(Unit { init, name: init_service::RUNNER });
    }
    "\nThe output of the steps is in the daemon's log, which goes to standard error.\n".to_owned()
}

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

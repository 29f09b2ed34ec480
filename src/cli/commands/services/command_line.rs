//! Recognizes the service of `quorate serve -- CMD`, for the commands that otherwise work on a
//! service file.

use quorate_client::client::{self, ANSWER_LIMIT};
use quorate_settings::main_service;
use quorate_settings::paths::Paths;
use quorate_system::failure::{Exit, Failure};
use quorate_wire::control::StatusReport;
use quorate_wire::services::ServiceNodeReport;

use super::file::{file_of, unchanged};
use super::find;

pub(crate) const EXPLANATION: &str =
    "main has no file: the command line of quorate serve defines it, on each node separately";

/// Returns whether the service `name` comes from this node's command line.
pub(super) fn is_own(status: &StatusReport, name: &str) -> bool {
    let own = find(status, name).and_then(|service| service.on(&status.node));
    own.is_some_and(ServiceNodeReport::is_from_command_line)
}

/// Returns whether the service `name` comes from this node's command line, or only from those of
/// other nodes.
pub(crate) fn defines(status: &StatusReport, name: &str) -> bool {
    is_own(status, name) || find(status, name).is_some_and(|it| it.is_from_command_line())
}

/// Returns the status, if the service `name` could come from a command line, and the daemon answers.
/// Without a daemon, only the files define services.
pub(super) fn status_for(paths: &Paths, name: &str) -> Option<StatusReport> {
    if name != main_service::NAME {
        return None;
    }
    client::status(&paths.socket, ANSWER_LIMIT).ok()
}

/// Returns the status if this node has no file for the service `name`, and a command line defines
/// that service.
pub(crate) fn status_without_file(paths: &Paths, name: &str) -> Option<StatusReport> {
    let status = status_for(paths, name)?;
    (defines(&status, name) && !file_of(paths, name).exists()).then_some(status)
}

pub(crate) fn refusal_to_change() -> Failure {
    let remedy = "To change it, restart each daemon with other keys or another CMD";
    unchanged(Exit::No, &format!("{EXPLANATION}. {remedy}"))
}

pub(super) fn refusal_to_remove() -> Failure {
    let remedy = "To remove it, restart every voter without `-- CMD`. To stop it at once, run \
                  quorate service stop main";
    unchanged(Exit::No, &format!("{EXPLANATION}. {remedy}"))
}

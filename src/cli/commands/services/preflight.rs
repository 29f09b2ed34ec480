//! Checks whether this node could run a service, without running any of its programs.
//!
//! `examine` checks the definition against this machine, and `conflicts` checks that no other
//! machine uses the service's IP addresses. `run_preflight` combines the two for the commands that
//! write a service file.

use std::collections::BTreeMap;

use quorate_client::client::{self, ANSWER_LIMIT};
use quorate_runner::trial::{Trial, TrialResult};
use quorate_settings::cluster;
use quorate_settings::paths::{Paths, ResolvedPath};
use quorate_settings::service::{self, Service, ServiceAddress};
use quorate_system::clock::{Stopwatch, pause};
use quorate_system::failure::{Exit, Failure};
use quorate_wire::control::StatusReport;
use quorate_wire::services::{RECORDED_ADDRESSES_MAX, ServiceState};

use super::file::{file_of, io_failure, owners_for_runner};
use super::{POLL_EVERY, REPLICATION_TIMEOUT};
use crate::daemon_init;
use crate::terminal::console::Console;
use crate::terminal::style::Tone;

/// Checks whether this node could run `service`, prints all warnings and errors, and returns true
/// if it could. `old_text` is the text of the file that `service` would replace, or empty if there
/// is no such file.
pub(crate) fn run_preflight(
    paths: &Paths,
    service: &Service,
    old_text: &str,
    console: &mut Console<'_>,
) -> Result<bool, Failure> {
    let name = &service.name;
    let path = file_of(paths, name);
    let installed = service::parse(name, old_text, "").ok();

    let trial = trial(paths)?;
    let mut results = examine(paths, &trial, service, installed.as_ref());

    // Look for conflicts only among the addresses that the change adds.
    let mut added_addresses = service.addresses.clone();
    if let Some(installed) = &installed {
        added_addresses.retain(|address| !installed.addresses.contains(address));
    }
    results.extend(conflicts(&paths.socket, &trial, name, added_addresses));

    let problems = results.iter().filter(|result| !matches!(result, TrialResult::Fine(_)));
    let can_run = print_results(problems, console)?;

    // The checks above may have failed only because the user forgot sudo. Detect that by testing
    // whether the service directory is writable. The user then gets a permission error, and not the
    // advice to use `--force`.
    let nearest_directory = path.ancestors().skip(1).find(|ancestor| ancestor.exists());
    if !can_run && let Some(directory) = nearest_directory {
        rustix::fs::access(directory, rustix::fs::Access::WRITE_OK)
            .map_err(|errno| io_failure("write", directory, &errno.into()))?;
    }

    Ok(can_run)
}

/// Prepares a `Trial`, which tests services on this node.
pub(crate) fn trial(paths: &Paths) -> Result<Trial, Failure> {
    // The cluster's name and the members' addresses come from the daemon. If no daemon is running,
    // the `Trial` is created without them.
    let config = client::committed(&paths.socket)
        .ok()
        .and_then(|document| cluster::parse_agreed(&document.body, "cluster.yaml").ok());
    let members: BTreeMap<_, _> = config
        .iter()
        .flat_map(|config| config.members.all())
        .map(|member| (member.id.to_string(), member.address.to_string()))
        .collect();

    Trial::new(paths, config.as_ref().map_or("", |config| &config.name), members)
        .map_err(|why| Failure::new(Exit::NoInput, why))
}

/// Checks the definition `service` against this machine. `installed` is the definition that this
/// node currently has, if any.
pub(crate) fn examine(
    paths: &Paths,
    trial: &Trial,
    service: &Service,
    installed: Option<&Service>,
) -> Vec<TrialResult> {
    let is_master = client::status(&paths.socket, ANSWER_LIMIT)
        .is_ok_and(|status| status.master.as_ref().is_some_and(|master| master.id == status.node));

    // On the master, the addresses of the installed definition may already be configured on this
    // machine. That is no conflict, so do not report them as being in use.
    let mut own_addresses = Vec::new();
    if is_master && let Some(installed) = installed {
        own_addresses.extend(installed.addresses.iter().map(|address| address.ip));
    }

    let mut results =
        trial.examine(service, &service::directory(&paths.config.path), &own_addresses);
    results.extend(check_directories(paths, trial).err().map(TrialResult::Error));
    results
}

/// Checks that the service runner would accept the directory of the service files, and its own.
fn check_directories(paths: &Paths, trial: &Trial) -> Result<(), String> {
    let owners = owners_for_runner(paths);
    trial.check_directory(&service::directory(&paths.config.path), owners)?;
    if daemon_init::runner_of(paths).is_some() {
        return Ok(());
    }
    trial.check_directory(&quorate_runner::directory_of_child(paths), owners)
}

/// Returns an error for each of the `addresses` of the service `name` that another machine uses. An
/// address that the master holds for a service is not a conflict.
pub(crate) fn conflicts(
    socket: &ResolvedPath,
    trial: &Trial,
    name: &str,
    addresses: Vec<ServiceAddress>,
) -> Vec<TrialResult> {
    let mut in_use = match trial.held_elsewhere(addresses) {
        Ok(in_use) => in_use,
        Err(error) => {
            let why = format!("cannot find out whether another machine has an address: {error}");
            return vec![TrialResult::Warning(why)];
        }
    };

    // An address that this cluster's own master holds is no conflict, so remove it from `in_use`. A
    // follower learns of the master's addresses with some delay. So on a follower, keep checking
    // for up to `REPLICATION_TIMEOUT`.
    let began = Stopwatch::start();
    let mut knows_master = false;
    while !in_use.is_empty() {
        let Ok(status) = client::status(socket, ANSWER_LIMIT) else { break };
        in_use.retain(|(ip, _)| !master_may_hold(&status, name, &ip.to_string()));
        knows_master = status.master.is_some();

        let is_follower = status.master.as_ref().is_some_and(|master| master.id != status.node);
        if !is_follower || began.left_of(REPLICATION_TIMEOUT).is_zero() {
            break;
        }
        pause(POLL_EVERY);
    }

    // The "other machine" that has the address could be this cluster's own master. If this node
    // knows no master, it cannot rule that out, so add a caveat to the message.
    let caveat =
        if knows_master { "" } else { "; this node knows no master, so that may be the one" };
    let mut errors = Vec::new();
    for (ip, owner) in in_use {
        errors.push(TrialResult::Error(format!(
            "{ip} is in use by another machine ({owner}): choose an unused address, or first stop \
             what holds it there, such as keepalived{caveat}"
        )));
    }
    errors
}

/// Returns whether the master may currently have the IP address `ip` configured for one of its
/// services. `name` is the service that the caller is checking for address conflicts.
fn master_may_hold(status: &StatusReport, name: &str, ip: &str) -> bool {
    status.services.iter().any(|service| {
        let is_active = service.node.is_some() && service.state != ServiceState::Stopped;
        let is_listed = service.addresses.iter().any(|address| address == ip);
        // The status lists at most `RECORDED_ADDRESSES_MAX` addresses per service, so a full list
        // may have been cut short. `ip` is an address of the service `name`. If that service's list
        // is full, assume that `ip` was left out.
        let may_be_omitted =
            service.name == name && service.addresses.len() == RECORDED_ADDRESSES_MAX;

        is_active && (is_listed || may_be_omitted)
    })
}

/// Prints one line for each of the `results`. Returns whether none of them is an error.
pub(crate) fn print_results<'a>(
    results: impl Iterator<Item = &'a TrialResult>,
    console: &mut Console<'_>,
) -> Result<bool, Failure> {
    let mut has_error = false;

    for result in results {
        let (tone, label, text) = match result {
            TrialResult::Fine(text) => (Tone::Good, "ok     ", text),
            TrialResult::Warning(text) => (Tone::Warn, "warning", text),
            TrialResult::Error(text) => (Tone::Bad, "error  ", text),
        };
        has_error |= tone == Tone::Bad;

        console.print(&format!(
            "{}  {}\n",
            console.style.paint(tone, label),
            text.replace(char::is_control, " ")
        ))?;
    }

    Ok(!has_error)
}

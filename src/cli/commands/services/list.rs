//! `quorate service list` and `quorate service show`, which print the state of the services.

use quorate_assessment::Verdict;
use quorate_client::client::{self, ANSWER_LIMIT};
use quorate_settings::paths::Paths;
use quorate_settings::{masks, names, service};
use quorate_system::failure::Exit;
use quorate_wire::control::{SCHEMA, StatusReport};
use quorate_wire::findings::Finding;
use quorate_wire::service_programs::{ProgramAction, ProgramAnswer, ServiceProcess};
use quorate_wire::services::{ServiceReport, ServiceState};
use quorate_wire::words::SummaryLevel;
use serde::Serialize;

use super::file::{file_of, read};
use super::{command_line, signal};
use crate::args::Args;
use crate::command::{Parsed, action};
use crate::query::selection::Selection;
use crate::terminal::console::{Console, Format};
use crate::terminal::style::{Style, Tone};
use crate::terminal::table::TextTable;

/// The output of `quorate services --json`.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ServicesReport {
    /// The version of this format.
    pub schema: u32,
    /// The services of all nodes, by name.
    pub services: Vec<ServiceReport>,
    /// The main process of each running `command` of the service. Only `service show` has this field.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub processes: Vec<ServiceProcess>,
}

/// Parses `service list` or `service show`.
pub(super) fn parse(args: &mut Args) -> Parsed {
    let mut selection = Selection::parse(args)?;
    let format = args.format();
    let is_show = args.command == Some("service show");

    action(move |paths, console| {
        let mut status = client::status(&paths.socket, ANSWER_LIMIT)?;
        selection.retain(&mut status.services, |service| &service.name)?;

        let services = status.services.clone();
        let processes = match services.first() {
            Some(service) if is_show => processes_of(service, paths, console),
            Some(_) | None => Vec::new(),
        };
        match format {
            Format::Json => {
                console.print_json(&ServicesReport { schema: SCHEMA, services, processes })?
            }
            Format::Text if services.is_empty() => {
                console.note("there are no services: see quorate help service add")
            }
            Format::Text => {
                console.print(&table(&status, console.style))?;
                let lines: String = processes.iter().map(|it| format!("  {it}\n")).collect();
                if !lines.is_empty() {
                    console.print(&format!("\nPrograms\n{lines}"))?;
                }
            }
        }

        // `service show` also prints the service file. Only root on the node can read that file, so
        // failing to read it is not an error.
        if let Some(name) = selection.detailed() {
            match masked_file(paths, name) {
                Ok(text) => console.print(&text)?,
                Err(_) if command_line::defines(&status, name) => {
                    console.note(command_line::EXPLANATION)
                }
                Err(why) => console.note(&format!("the service file is not shown: {why}")),
            }
        }
        Ok(Exit::Done)
    })
}

/// Asks the master for the processes of `service`. Notes why they are missing, if they are.
fn processes_of(
    service: &ServiceReport,
    paths: &Paths,
    console: &mut Console<'_>,
) -> Vec<ServiceProcess> {
    if matches!(service.state, ServiceState::Idle | ServiceState::Stopped) {
        return Vec::new();
    }

    let (processes, problems) = match signal::ask(&paths.socket, &service.name, ProgramAction::List)
    {
        Ok(ProgramAnswer::Done(outcome)) => (outcome.processes, outcome.problems),
        Ok(ProgramAnswer::Rejected(why) | ProgramAnswer::Unknown(why)) => (Vec::new(), vec![why]),
        Err(error) => (Vec::new(), vec![error.to_string()]),
    };
    for why in problems {
        console.note(&format!("a process id is not shown: {why}"));
    }
    processes
}

/// Returns this node's file for the service `name`, indented below a heading and with its secrets
/// masked. The error is the reason why the file cannot be shown.
fn masked_file(paths: &Paths, name: &str) -> Result<String, String> {
    if paths.socket.remote.is_some() {
        return Err("run this command as root on a node".to_owned());
    }

    let path = file_of(paths, name);
    let text = read(&path, name).map_err(|failure| failure.message)?;
    let text = service::usual_spelling(&text).map_err(|problem| problem.message)?;

    let lines = masks::masked_service(&text).trim_end().replace('\n', "\n  ");
    Ok(format!("\nSettings in {}\n  {lines}\n", path.display()))
}

/// Formats a table with one row for each service in `status`.
fn table(status: &StatusReport, style: Style) -> String {
    let mut table =
        TextTable::new(&["SERVICE", "STATE", "NODE", "SINCE", "READY", "ADDRESSES"], style);

    for service in &status.services {
        let node = service.node.as_deref().unwrap_or("-");
        let since = since_cell(service);
        let ready = ready_cell(service);
        let addresses = addresses_cell(service);

        let verdict = Verdict::of(status, service);
        let cells =
            [service.name.as_str(), state_cell(service, verdict), node, &since, &ready, &addresses];
        table.add_with_remarks(&cells, tone(verdict), remarks(status, service));
    }

    table.text().trim_start_matches('\n').to_owned()
}

/// Returns the name of the service's state. A removed service is shown as `removed` once it has
/// stopped.
fn state_cell(service: &ServiceReport, verdict: Verdict) -> &'static str {
    if service.removed && service.state == ServiceState::Stopped {
        "removed"
    } else {
        verdict.word(service)
    }
}

/// Returns the time at which the service entered its state, without the fraction of a second.
fn since_cell(service: &ServiceReport) -> String {
    match service.since.as_ref().and_then(|time| time.split_once('.')) {
        Some((whole_seconds, _)) => format!("{whole_seconds}Z"),
        None => "-".to_owned(),
    }
}

/// Lists the other nodes that are ready to take the service over.
fn ready_cell(service: &ServiceReport) -> String {
    let others = service.nodes.iter().filter(|copy| Some(&copy.node) != service.node.as_ref());
    let ready: Vec<_> = others.filter(|copy| copy.ready).map(|copy| copy.node.as_str()).collect();
    if ready.is_empty() { "none".to_owned() } else { ready.join(",") }
}

fn addresses_cell(service: &ServiceReport) -> String {
    let addresses: Vec<_> = service.addresses.iter().map(String::as_str).collect();
    if addresses.is_empty() { "-".to_owned() } else { names::abridged(&addresses, addresses.len()) }
}

/// Returns the lines to print below the row of `service`: why the service is down, what keeps nodes
/// from running it, and its warnings.
fn remarks(status: &StatusReport, service: &ServiceReport) -> Vec<String> {
    let obstacles = obstacles(status, service);
    let mut remarks = Vec::new();

    // List the reason for the service's state, unless one of the obstacles already quotes it.
    if let Some(reason) = &service.reason
        && !obstacles.iter().any(|obstacle| obstacle.contains(reason))
    {
        remarks.push(reason.clone());
    }

    remarks.extend(service.slow_outage());
    remarks.extend(obstacles);
    remarks.extend(service.warnings.iter().cloned());
    remarks
}

/// Describes the root causes that keep nodes from running `service`, each with its remedy.
fn obstacles(status: &StatusReport, service: &ServiceReport) -> Vec<String> {
    let causes = quorate_assessment::Causes::of(&status.findings);
    let mut obstacles = Vec::new();

    for finding in &status.findings {
        if !finding.needs_action() || !affects_service(finding, service) {
            continue;
        }

        // List each root cause only once, even if several findings have it.
        let root = causes.root_of(finding);
        let obstacle = format!("{}: {}", root.message, root.advice);
        if !obstacles.contains(&obstacle) {
            obstacles.push(obstacle);
        }
    }

    obstacles
}

/// Returns whether `finding` is a problem of one node that affects `service`.
fn affects_service(finding: &Finding, service: &ServiceReport) -> bool {
    let Some(node) = &finding.node else { return false };
    if let Some(name) = &finding.service {
        return *name == service.name;
    }

    // The finding is about the node as a whole. It affects the service only if the node is not
    // ready to run the service, and this finding is one of the reasons (`blocks_takeover`).
    let is_unready = service.nodes.iter().any(|copy| copy.node == *node && !copy.ready);
    !service.removed
        && is_unready
        && quorate_assessment::blocks_takeover(finding, Some(&service.name))
}

fn tone(verdict: Verdict) -> Tone {
    match verdict.level() {
        SummaryLevel::Good => Tone::Good,
        SummaryLevel::Notice | SummaryLevel::Warning => Tone::Warn,
        SummaryLevel::Alarm => Tone::Bad,
    }
}

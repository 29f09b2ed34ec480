//! `quorate service remove`, which deletes this node's file for a service. On the master, it also
//! removes the service from the cluster.

use quorate_client::client::{self, ANSWER_LIMIT};
use quorate_settings::names;
use quorate_settings::paths::Paths;
use quorate_system::failure::Exit;

use super::file::{delete, file_of, lock};
use super::rollout::{advise_pull, put_into_effect, record_as_wanted};
use super::{command_line, find, service_name};
use crate::args::Args;
use crate::command::{Parsed, action};
use crate::terminal::console::{Console, Outcome};

/// Parses `service remove`.
pub(super) fn parse(args: &mut Args) -> Parsed {
    let name = service_name(args)?;
    action(move |paths, console| remove(paths, &name, console))
}

fn remove(paths: &Paths, name: &str, console: &mut Console<'_>) -> Outcome {
    if command_line::status_without_file(paths, name).is_some() {
        return Err(command_line::refusal_to_remove());
    }

    let lock = lock(&file_of(paths, name), console);
    let had_file = delete(paths, name)?;
    drop(lock);

    // Continue even if there was no file, because the cluster may still have the service.
    if !had_file {
        console.note(&format!("this node has no service {name}"));
    }

    // There is nothing more to do if the daemon is not running, or if no node has the service.
    let Some(status) = put_into_effect(paths, name, console)? else { return Ok(Exit::Done) };
    let Some(report) = find(&status, name) else { return Ok(Exit::Done) };
    if command_line::defines(&status, name) {
        console.note(&format!("note: the service stays. {}", command_line::EXPLANATION));
        return Ok(Exit::Done);
    }

    // On the master, deleting the file removes the service from the cluster. `record_as_wanted`
    // commits that removal.
    let master = status.master.as_ref().map(|master| master.id.as_str());
    let is_master = master == Some(status.node.as_str());
    if is_master && !record_as_wanted(paths, name, console) {
        return Ok(Exit::Done);
    }

    // The rest of this function only prints advice about the other nodes that still have a file for
    // the service.
    let others = report.nodes.iter().filter(|copy| copy.node != status.node);
    let nodes_with_file: Vec<_> =
        others.filter(|copy| copy.state.is_some()).map(|copy| copy.node.as_str()).collect();
    if nodes_with_file.is_empty() {
        return Ok(Exit::Done);
    }

    // Fetch the status again, because the advice depends on whether the cluster has recorded the
    // removal in the meantime.
    let latest = client::status(&paths.socket, ANSWER_LIMIT)?;
    match find(&latest, name).filter(|report| !report.removed) {
        // The cluster has removed the service, so `service pull` on the other nodes will delete
        // their files.
        None => advise_pull(&nodes_with_file, console),
        // The cluster keeps no record of this service's definition (`wanted` is `None`), and so has
        // not recorded its removal either. `service pull` would therefore delete nothing. The user
        // must remove the file on each node.
        Some(kept) if kept.wanted.is_none() => {
            let others = names::listed(&nodes_with_file);
            console.note(&format!("next: run quorate service remove {name} on {others}"));
        }
        // The service still exists in the cluster. To remove it from the cluster, the user has to
        // run `service remove` on the master.
        Some(_) => {
            console.note(&format!(
                "note: the cluster keeps {name}. To remove it everywhere, run quorate service \
                 remove {name} on the master{}",
                master.map(|id| format!(", {id}")).unwrap_or_default()
            ));
        }
    }
    Ok(Exit::Done)
}

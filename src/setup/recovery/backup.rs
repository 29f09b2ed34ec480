//! Implements `quorate backup`, which writes the cluster's committed state to a file, and `quorate
//! restore`, which creates a node's state from such a file. The restored node gets a storage id
//! that has never voted.

use std::path::Path;

use quorate_disk::state_dir::StateDir;
use quorate_protocol::durable::{Durable, Identity};
use quorate_settings::cluster::parse_config;
use quorate_settings::paths::{Paths, STATE_FILE};
use quorate_settings::{cluster, config_files};
use quorate_storage::state_file::StateFile;
use quorate_system::clock;
use quorate_system::failure::{Exit, Failure};
use quorate_wire::backup::Backup;

use crate::init::{CommandOutput, InitOptions, member, plan, write_first_state};
use crate::recovery::{files, uptime};

/// Implements `quorate backup FILE`. This works with or without a running daemon.
///
/// # Errors
/// Returns an error if there is no valid state, or if `file` cannot be written. In that case `file`
/// is unchanged.
pub fn backup(paths: &Paths, file: &Path) -> Result<CommandOutput, Failure> {
    let directory = StateDir::open_read_only(&paths.state_dir.path)?;

    // Read the history first. If it were newer than the state, it could have an incident whose
    // number a recovered cluster uses again.
    let (uptime, mut notes) = uptime::read(&directory);
    let (durable, marks) = StateFile::read_marked(&directory, parse_config)?;
    let backup = Backup { uptime, ..Backup::of(&durable, &marks, clock::wall_text()) };
    files::write(file, &backup.encode())?;

    notes.push(format!(
        "{} holds revision {} of cluster {}, saved from {}",
        file.display(),
        durable.committed.revision,
        durable.committed.config.name,
        durable.identity.node
    ));
    Ok(CommandOutput { text: String::new(), notes })
}

/// Implements `quorate restore FILE`.
///
/// # Errors
/// Returns the reason for the failure. An existing state is left unchanged.
pub fn restore(paths: &Paths, file: &Path) -> Result<CommandOutput, Failure> {
    let saved = files::read(file)?;
    let plan = plan(&options(paths))?;
    let directory = StateDir::make(&paths.state_dir.path)?;
    if directory.has(STATE_FILE) {
        let message = format!(
            "this node has a state, which is newer than any backup of it. If it cannot be trusted, \
             {} first",
            quorate_storage::RENEW
        );
        return Err(Failure::new(Exit::CannotCreate, message));
    }

    let mut notes = Vec::new();
    if let Some(text) = &plan.node_yaml {
        config_files::create(&paths.config.path, text)?;
        notes.push(format!("created {}", paths.config.path.display()));
    }

    // The restored node does not remember its earlier votes, so under its old storage id it could
    // vote twice in one term. `member` therefore creates a new storage id, and the cluster treats
    // this node as having a new disk.
    let ours = member(&directory, &plan)?;
    let identity = Identity {
        cluster: saved.cluster,
        generation: saved.generation,
        node: ours.id.clone(),
        storage: ours.storage,
    };
    let first = Durable {
        term: saved.term,
        promise_high_water: saved.promise_high_water,
        ..Durable::founding(identity, saved.committed.clone())
    };
    write_first_state(directory, first)?;

    notes.push(format!(
        "{} now has cluster {} as saved from {}{}, revision {}; this disk cannot vote yet",
        ours.id,
        saved.committed.config.name,
        saved.node,
        at(&saved.made),
        saved.committed.revision
    ));
    notes.push(
        "enter this line with `role: observer` in it, in place of any older line of this node, by \
         `quorate edit` on a node that runs; run `quorate serve` here; and once this node follows \
         the master, take `role: observer` out again"
            .to_owned(),
    );
    Ok(CommandOutput { text: format!("{}\n", cluster::node_line(&ours)), notes })
}

/// Returns `InitOptions` that contain only the paths of this node's files.
pub(super) fn options(paths: &Paths) -> InitOptions {
    InitOptions { paths: paths.clone(), name: None, advertise: None, cluster: None, from: None }
}

/// Formats a backup's creation time as the suffix " at TIME" for a message. Returns an empty string
/// if the time is unknown.
pub(super) fn at(made: &str) -> String {
    if made.is_empty() { String::new() } else { format!(" at {made}") }
}

//! `quorate backup` and `quorate restore`: writes the committed state of the cluster to a file, and
//! creates a node's state from one. The restored node has a storage id that has never voted.

use std::path::Path;

use quorate_config::settings::cluster;
use quorate_config::settings::cluster::parse_config;
use quorate_config::settings::paths::Paths;
use quorate_config::wire::backup::Backup;
use quorate_protocol::durable::{Durable, Identity};
use quorate_system::clock;
use quorate_system::failure::{Exit, Failure};

use crate::setup::init::{CommandOutput, InitOptions, member, plan, settle};
use crate::setup::recovery::files;
use crate::storage::config_files;
use crate::storage::state_dir::StateDir;
use crate::storage::state_file::{STATE_FILE, StateFile};

/// `quorate backup FILE`, with or without a running daemon.
///
/// # Errors
/// There is no valid state, or FILE cannot be written; it is unchanged then.
pub fn backup(paths: &Paths, file: &Path) -> Result<CommandOutput, Failure> {
    let directory = StateDir::open_read_only(&paths.state_dir.path)?;
    let (durable, marks) = StateFile::read_marked(&directory, parse_config)?;
    files::write(file, &Backup::of(&durable, &marks, clock::wall_text()).encode())?;
    let note = format!(
        "{} holds revision {} of cluster {}, saved from {}",
        file.display(),
        durable.committed.revision,
        durable.committed.config.name,
        durable.identity.node
    );
    Ok(CommandOutput { text: String::new(), notes: vec![note] })
}

/// `quorate restore FILE`.
///
/// # Errors
/// Why it failed; an existing state was left unchanged.
pub fn restore(paths: &Paths, file: &Path) -> Result<CommandOutput, Failure> {
    let kept = files::read(file)?;
    let plan = plan(&options(paths))?;
    let directory = StateDir::make(&paths.state_dir.path)?;
    if directory.has(STATE_FILE) {
        let message = format!(
            "this node has a state, which is newer than any backup of it. If it cannot be trusted, \
             {} first",
            crate::storage::RENEW
        );
        return Err(Failure::new(Exit::CannotCreate, message));
    }
    let mut notes = Vec::new();
    if let Some(text) = &plan.node_yaml {
        config_files::create(&paths.config.path, text)?;
        notes.push(format!("created {}", paths.config.path.display()));
    }
    let ours = member(&directory, &plan)?;
    let identity = Identity {
        cluster: kept.cluster,
        generation: kept.generation,
        node: ours.id.clone(),
        storage: ours.storage,
    };
    let first = Durable {
        term: kept.term,
        promise_high_water: kept.promise_high_water,
        ..Durable::founding(identity, kept.committed.clone())
    };
    settle(directory, first)?;
    notes.push(format!(
        "{} now has cluster {} as saved from {}{}, revision {}; this disk cannot vote yet",
        ours.id,
        kept.committed.config.name,
        kept.node,
        at(&kept.made),
        kept.committed.revision
    ));
    notes.push(
        "enter this line with `role: observer` in it, in place of any older line of this node, by \
         `quorate edit` on a node that runs; run `quorate serve` here; and once this node follows \
         the master, take `role: observer` out again"
            .to_owned(),
    );
    Ok(CommandOutput { text: format!("{}\n", cluster::node_line(&ours)), notes })
}

/// The options for this node's files, without any others.
pub(super) fn options(paths: &Paths) -> InitOptions {
    InitOptions { paths: paths.clone(), name: None, advertise: None, cluster: None, from: None }
}

/// When a file was created, if it contains that.
pub(super) fn at(made: &str) -> String {
    if made.is_empty() { String::new() } else { format!(" at {made}") }
}

//! Implements `quorate confirm-moved`. With this command, an operator confirms that the node's
//! state was moved to this machine or directory, and is not a copy. The command rejects a disk that
//! is known to have been rolled back.

use quorate_disk::state_dir::StateDir;
use quorate_settings::cluster::parse_config;
use quorate_settings::paths::Paths;
use quorate_storage::machine_binding;
use quorate_storage::state_file::StateFile;
use quorate_system::failure::{Exit, Failure};

use crate::init::CommandOutput;

/// Binds the state to the current machine and directory.
pub fn confirm_moved(paths: &Paths) -> Result<CommandOutput, Failure> {
    let directory = StateDir::open(&paths.state_dir.path)?;
    let mut store = StateFile::load(directory, parse_config)?;
    if let Some(why) = store.disk_metadata().suspended() {
        let message = format!("{why}; {}", quorate_storage::RENEW);
        return Err(Failure::new(Exit::Config, message));
    }

    let previous = store.disk_metadata().marks().binding;
    let current = machine_binding::here(store.directory(), store.last().identity.storage);
    let found = machine_binding::differences(&previous, &current);
    let node = &store.last().identity.node;
    let note = if found.is_empty() {
        format!("the state of {node} has not moved: nothing to confirm")
    } else {
        format!(
            "the state of {node} belongs here now ({}): start `quorate serve`",
            found.join(", ")
        )
    };

    // `probe` writes the state file, including the new binding.
    store.disk_metadata().bind(machine_binding::joined(previous, current));
    store.probe()?;
    Ok(CommandOutput { text: String::new(), notes: vec![note] })
}

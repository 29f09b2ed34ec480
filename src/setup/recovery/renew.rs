//! Implements `quorate init --renew`, which gives a disk a new storage id if its record of votes is
//! lost or untrustworthy (R52). The old state is kept under another name.

use quorate_disk::state_dir::StateDir;
use quorate_protocol::durable::Durable;
use quorate_settings::cluster::parse_config;
use quorate_settings::paths::STATE_FILE;
use quorate_storage::EXPORT_FILE;
use quorate_storage::state_file::STATE_FILE_MAX;
use quorate_system::failure::{Exit, Failure};
use quorate_wire::state_metadata::StateMetadata;
use quorate_wire::{history, record};

use crate::identity;
use crate::init::{CommandOutput, InitOptions, node_line_output, plan};

/// The maximum number of old states that are kept. It is high enough that occasional renewals never
/// reach it.
const OLD_STATES_MAX: u32 = 99;

/// All files that belong to one cluster, in the order in which they are renamed.
///
/// The event history comes before the state file, in case the renaming is interrupted. An
/// interruption can then leave the old state without its history, which at worst causes unnecessary
/// fencing. The opposite order could leave the old history for a new state to find.
const WITH_HISTORY: [&str; 4] = [history::OLDER_FILE, history::FILE, STATE_FILE, EXPORT_FILE];

/// The instructions for joining a running cluster, for use in messages.
pub(crate) const WAY_BACK: &str = "to join a running cluster: there `quorate node \
    remove` for an older entry of this node, and `quorate invite`; here `quorate join TOKEN --start`. \
    By hand, the line needs `role: observer` until this node follows the master";

/// Implements `quorate init --renew`, which gives the disk a new storage id because its record of
/// votes is lost or untrustworthy. The node's vote does not count until the new id is entered in
/// cluster.yaml (R52).
///
/// # Errors
/// Returns the reason for the failure. An existing state is never deleted, but may have been
/// renamed.
pub fn renew(options: &InitOptions) -> Result<CommandOutput, Failure> {
    let plan = plan(options)?;
    // Fail before anything is renamed if the node's address could not be determined.
    plan.address.clone()?;
    let directory = StateDir::open(&options.paths.state_dir.path)?;

    let mut notes = Vec::new();
    // Rename the state file and the event history. The daemon consults the history when it decides
    // which nodes to fence, and must not base that decision on events from the old cluster.
    if WITH_HISTORY.iter().any(|file| directory.has(file)) {
        let has_state = directory.has(STATE_FILE);
        let kept = move_aside(&directory, &WITH_HISTORY)?;
        let kept = directory.path().join(kept).display().to_string();
        if has_state {
            notes.push(format!("the old state is kept as {kept}"));
        }
    }

    identity::new_storage(&directory)?;
    node_line_output(&directory, &plan, None, notes)
}

/// Returns the readable old states that were set aside in `directory`.
pub(crate) fn old_states(directory: &StateDir) -> Vec<(Durable, StateMetadata)> {
    let names = (1..=OLD_STATES_MAX).map(|number| format!("{STATE_FILE}.old-{number}"));
    let state = |name: String| {
        let bytes = directory.read(&name, STATE_FILE_MAX).ok().flatten()?;
        record::decode_marked(&bytes, &parse_config).ok()
    };
    names.filter_map(state).collect()
}

/// Renames the state file so that it is not used again, and returns its new name.
///
/// The copy of cluster.yaml in the state directory is renamed too. If it stayed, it would differ
/// from the cluster.yaml in the next state, and the daemon would mistake the difference for a
/// manual edit.
pub(crate) fn set_aside(directory: &StateDir) -> Result<String, Failure> {
    move_aside(directory, &[STATE_FILE, EXPORT_FILE])
}

/// Renames each of `files` that exists, in order, by appending `.old-N`. Returns the new name of
/// the state file.
fn move_aside(directory: &StateDir, files: &[&str]) -> Result<String, Failure> {
    // Find the lowest number N for which no file with the suffix `.old-N` exists yet. All files are
    // renamed with that same number.
    let old = |file: &str, number: u32| format!("{file}.old-{number}");
    let is_free =
        |number: &u32| WITH_HISTORY.iter().all(|file| !directory.has(&old(file, *number)));
    let Some(number) = (1..=OLD_STATES_MAX).find(is_free) else {
        let message = format!(
            "{} old states are kept in {}: remove those that are no longer needed",
            OLD_STATES_MAX,
            directory.path().display()
        );
        return Err(Failure::new(Exit::CannotCreate, message));
    };

    for file in files.iter().filter(|file| directory.has(file)) {
        directory.rename(file, &old(file, number))?;
    }
    Ok(old(STATE_FILE, number))
}

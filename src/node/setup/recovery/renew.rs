//! `quorate init --renew`: gives a disk a new identity if its votes are lost or cannot be relied on
//! (R52). The old state is kept under another name.

use quorate_config::settings::cluster::parse_config;
use quorate_config::wire::history;
use quorate_config::wire::record;
use quorate_config::wire::state_metadata::StateMetadata;
use quorate_protocol::durable::Durable;
use quorate_system::failure::{Exit, Failure};

use crate::documents::export::FILE;
use crate::setup::identity;
use crate::setup::init::{CommandOutput, InitOptions, introduce, plan};
use crate::storage::state_dir::StateDir;
use crate::storage::state_file::{STATE_FILE, STATE_FILE_MAX};

/// More old states than this cannot be explained by accidents.
const OLD_STATES_MAX: u32 = 99;

/// All files that belong to one cluster. The history is first: a state without one only fences
/// more.
const WITH_HISTORY: [&str; 4] = [history::OLDER_FILE, history::FILE, STATE_FILE, FILE];

/// How a node joins a running cluster.
pub(crate) const WAY_BACK: &str = "to join a running cluster: there `quorate node \
    remove` for an older entry of this node, and `quorate invite`; here `quorate join TOKEN --start`. \
    By hand, the line needs `role: observer` until this node follows the master";

/// `quorate init --renew`: the votes of this disk are lost or cannot be relied on, so it gets a new
/// identity, which does not count before it is entered in the document (R52).
///
/// # Errors
/// Why it failed. An existing state is kept under another name.
pub fn renew(options: &InitOptions) -> Result<CommandOutput, Failure> {
    let plan = plan(options)?;
    plan.address.clone()?;
    let directory = StateDir::open(&options.paths.state_dir.path)?;
    let mut notes = Vec::new();
    // In the next cluster, no node must be fenced because of events in this one.
    if WITH_HISTORY.iter().any(|file| directory.has(file)) {
        let has_state = directory.has(STATE_FILE);
        let kept = move_aside(&directory, &WITH_HISTORY)?;
        let kept = directory.path().join(kept).display().to_string();
        notes.extend(has_state.then(|| format!("the old state is kept as {kept}")));
    }
    identity::new_storage(&directory)?;
    introduce(&directory, &plan, None, notes)
}

/// The old states that were set aside here, as far as they can be read.
pub(crate) fn old_states(directory: &StateDir) -> Vec<(Durable, StateMetadata)> {
    let names = (1..=OLD_STATES_MAX).map(|number| format!("{STATE_FILE}.old-{number}"));
    let state = |name: String| {
        let bytes = directory.read(&name, STATE_FILE_MAX).ok().flatten()?;
        record::decode_marked(&bytes, &parse_config).ok()
    };
    names.filter_map(state).collect()
}

/// Renames the state so that it is no longer used, and also the exported document: the next one may
/// be older, or belong to another cluster, and would be mistaken for an edit.
pub(crate) fn set_aside(directory: &StateDir) -> Result<String, Failure> {
    move_aside(directory, &[STATE_FILE, FILE])
}

/// Renames those of `files` that exist, in order. Returns the state's new name.
fn move_aside(directory: &StateDir, files: &[&str]) -> Result<String, Failure> {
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

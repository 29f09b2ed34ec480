//! Where a node's state comes from, and the conditions on which a new node waits for its state.

use std::fs;

use quorate_settings::config_files;
use quorate_settings::paths::{Paths, STATE_FILE};
use quorate_system::failure::{Exit, Failure};
use quorate_wire::token::TokenFrom;

/// Where the daemon's state file came from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StateOrigin {
    /// The state existed when the daemon started.
    Disk,
    /// This process created the state from its flags.
    FirstStart,
}

pub fn has_state(paths: &Paths) -> Result<bool, Failure> {
    let directory = &paths.state_dir.path;
    fs::exists(directory.join(STATE_FILE)).map_err(|error| {
        let what = format!("cannot look for a state in {}", directory.display());
        Failure::of_system(Exit::InputOutput, &what, &error)
    })
}

/// Returns whether the token is expected in a file that is still missing or empty.
pub fn is_awaited(token: &TokenFrom) -> Result<bool, Failure> {
    let TokenFrom::File(file) = token else { return Ok(false) };
    Ok(config_files::read_if_there(file)?.is_none_or(|text| text.trim().is_empty()))
}

/// Returns whether there is no token to join with: either none is configured, or its file is still
/// missing or empty.
pub fn lacks_token(token: Option<&TokenFrom>) -> Result<bool, Failure> {
    match token {
        Some(token) => is_awaited(token),
        None => Ok(true),
    }
}

/// Returns the message of a failed join that is worth repeating. Any other failure is an error.
pub fn retry_reason(failure: Failure) -> Result<String, Failure> {
    match failure {
        Failure { exit: Exit::Unreachable | Exit::TryAgain, message } => Ok(message),
        // The cluster has rejected this node for good. `Exit::Config` tells the service manager not
        // to restart the daemon.
        Failure { exit: Exit::No, message } => Err(Failure::new(Exit::Config, message)),
        failure => Err(failure),
    }
}

//! Refuses to found a cluster in a place that the next deploy would leave behind (R312). The nodes
//! would then found a second cluster, without the settings and the terms of the first.

use std::path::Path;

use quorate_settings::paths::{Paths, SYSTEM_STATE_DIR};
use quorate_system::failure::{Exit, Failure};
use quorate_system::volatility::{self, Backing};

/// Where the nodes of a new cluster are.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reach {
    /// All use the loopback interface, as in a trial.
    OneMachine,
    Network,
}

pub(super) fn check(paths: &Paths, reach: Reach) -> Result<(), Failure> {
    let state = &paths.state_dir;
    let shown = state.path.display();
    let refusal =
        |why: String| Err(Failure::new(Exit::Config, format!("no cluster was created: {why}")));

    if state.is_relative && reach == Reach::Network {
        return refusal(format!(
            "{} is a relative path, so a start in another folder would not find the state, and \
             create a second cluster. Give an absolute path outside of the folders of your \
             releases, or leave it out",
            state.origin
        ));
    }

    // An image has that directory as the place of its volume.
    let has_volume = Path::new(SYSTEM_STATE_DIR).is_dir();
    let existing = state.path.ancestors().find(|path| path.exists());
    let backing = existing.and_then(|path| volatility::backing(path).ok());
    if state.is_personal_default()
        && backing == Some(Backing::HiddenLayer)
        && (reach == Reach::Network || has_volume)
    {
        return refusal(format!(
            "{shown} is inside this container, and its replacement would create a second cluster. \
             Put the files on a volume: ENV QUORATE_CONFIG={SYSTEM_STATE_DIR}/node.yaml \
             QUORATE_DIR={SYSTEM_STATE_DIR}/state QUORATE_MAY_MOVE=true"
        ));
    }
    Ok(())
}

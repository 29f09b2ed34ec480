//! Rejects an edit that begins to use something that a voter's release does not know. That voter
//! would store the document, but could no longer become master (R44). Keys and values declare
//! their [`Release`].

use quorate_config::settings::Requirement;
use quorate_config::settings::cluster::ClusterDocument;
use quorate_config::settings::keys::Release;
use quorate_config::wire::hello::FeatureLevel;

/// Checks the edit from `old` to `new`. `level` is the lowest among the voters, if it is known.
pub fn check(level: Option<FeatureLevel>, old: &str, new: &str) -> Result<(), String> {
    let Some(level) = level.filter(|level| *level < FeatureLevel::CURRENT) else { return Ok(()) };
    // What the document needs already excludes the same voters as before.
    let accepted = requirement(old).map_or(level, |it| level.max(level_of(it.release)));
    match requirement(new).filter(|it| level_of(it.release) > accepted) {
        None => Ok(()),
        Some(Requirement { what, .. }) => Err(format!(
            "a voter's release does not support {what}; upgrade all voters first (quorate status \
             shows their releases)"
        )),
    }
}

fn requirement(body: &str) -> Option<Requirement> {
    ClusterDocument::committed(body).ok()?.requirement
}

fn level_of(release: Release) -> FeatureLevel {
    match release {
        Release::Any => FeatureLevel::default(),
        Release::V0_8 => FeatureLevel::SERVICES,
        Release::V0_9 => FeatureLevel::WARNINGS,
    }
}

//! Rejects an edit that begins to use something that a voter's release or build does not know. That voter
//! would store the document, but could no longer become master (R44). Keys and values declare
//! their [`Release`].

use quorate_config::settings::Requirement;
use quorate_config::settings::cluster::ClusterDocument;
use quorate_config::settings::keys::Release;
use quorate_config::settings::names;
use quorate_config::wire::hello::FeatureLevel;
use quorate_protocol::membership::MemberRole;
use quorate_protocol::types::NodeId;

use crate::core::driver::Driver;

/// Checks the edit from `old` to `new` against the voters that have greeted this process.
pub(crate) fn check_edit(driver: &Driver, old: &str, new: &str) -> Result<(), String> {
    check(Some(driver.lowest_known_level()), old, new)?;
    check_builds(&driver.small_peers(), old, new)
}

/// Rejects an edit after which one of the `small` nodes could no longer become master. A witness
/// never does, so it may be small (R195).
pub fn check_builds(small: &[NodeId], old: &str, new: &str) -> Result<(), String> {
    let needing_full_build = |body: &str| {
        ClusterDocument::committed(body).ok().filter(|it| it.sections.needs_full_build())
    };
    // A small voter that joins such a cluster later has a finding, and does not block its edits.
    if small.is_empty() || needing_full_build(old).is_some() {
        return Ok(());
    }
    let Some(document) = needing_full_build(new) else { return Ok(()) };
    let voters = document.config.members.all().filter(|it| it.role == MemberRole::Voter);
    let nodes: Vec<_> =
        voters.filter(|it| small.contains(&it.id)).map(|it| it.id.as_str()).collect();
    let Some(first) = nodes.first() else { return Ok(()) };
    Err(format!(
        "monitoring and the web interface need the full build of quorate on every node that can \
         become master, but the small build runs on {}; install the full build there, or run \
         `quorate node set {first} role=witness`",
        names::listed(&nodes)
    ))
}

/// Checks the edit from `old` to `new`. `level` is the lowest among the voters, if it is known.
pub fn check(level: Option<FeatureLevel>, old: &str, new: &str) -> Result<(), String> {
    let Some(level) = level.filter(|level| *level < FeatureLevel::CURRENT) else { return Ok(()) };
    // What the document needs already excludes the same voters as before.
    let accepted = requirement(old).map_or(level, |it| level.max(level_of(it.release)));
    match requirement(new).filter(|it| level_of(it.release) > accepted) {
        None => Ok(()),
        Some(Requirement { what, .. }) => Err(format!(
            "a voter's release does not support {what}; upgrade all voters first (quorate doctor \
             --all shows their releases)"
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
        Release::V0_10 => FeatureLevel::UPLINK,
    }
}

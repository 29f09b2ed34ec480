//! Rejects an edit that begins to use something that a voter's release or build does not know. That voter
//! would store the document, but could no longer become master (R44). Keys and values declare
//! their [`Release`].

use quorate_config::settings::Requirement;
use quorate_config::settings::cluster::ClusterDocument;
use quorate_config::settings::keys::Release;
use quorate_config::settings::names;
use quorate_config::wire::hello::FeatureLevel;
use quorate_protocol::durable::Document;
use quorate_protocol::membership::MemberRole;
use quorate_protocol::types::NodeId;

use crate::core::driver::Driver;

/// Checks the edit from `old` to `new` against the voters that have greeted this process.
pub(crate) fn check_edit(driver: &Driver, old: &Document, new: &Document) -> Result<(), String> {
    let [old, new] = [old, new].map(ClusterDocument::of);
    check(Some(driver.lowest_known_level()), old, new)?;
    check_builds(&driver.small_peers(), old, new)
}

/// Rejects an edit after which one of the `small` nodes could no longer become master. A witness
/// never does, so it may be small (R195).
pub fn check_builds(
    small: &[NodeId],
    old: &ClusterDocument,
    new: &ClusterDocument,
) -> Result<(), String> {
    // A small voter that joins such a cluster later has a finding, and does not block its edits.
    if small.is_empty() || old.sections.needs_full_build() || !new.sections.needs_full_build() {
        return Ok(());
    }
    let voters = new.config.members.all().filter(|it| it.role == MemberRole::Voter);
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
pub fn check(
    level: Option<FeatureLevel>,
    old: &ClusterDocument,
    new: &ClusterDocument,
) -> Result<(), String> {
    let Some(level) = level.filter(|level| *level < FeatureLevel::CURRENT) else { return Ok(()) };
    // What the document needs already excludes the same voters as before.
    let accepted = old.requirement.as_ref().map_or(level, |it| level.max(level_of(it.release)));
    match new.requirement.as_ref().filter(|it| level_of(it.release) > accepted) {
        None => Ok(()),
        Some(Requirement { what, .. }) => Err(format!(
            "a voter's release does not support {what}; upgrade all voters first (quorate doctor \
             --all shows their releases)"
        )),
    }
}

fn level_of(release: Release) -> FeatureLevel {
    match release {
        Release::Any => FeatureLevel::default(),
        Release::V0_8 => FeatureLevel::SERVICES,
        Release::V0_9 => FeatureLevel::WARNINGS,
        Release::V0_10 => FeatureLevel::UPLINK,
    }
}

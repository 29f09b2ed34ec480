//! Rejects an edit of cluster.yaml that needs the full build while a voter runs the small build.
//!
//! That voter would still store the new cluster.yaml, but could not become master any more (R44).

use quorate_protocol::durable::Document;
use quorate_protocol::membership::MemberRole;
use quorate_protocol::types::NodeId;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::names;

use crate::core::driver::Driver;

/// Checks that the voters support the edit from `old` to `new`. Only the voters that have connected
/// since this daemon started are considered, because the builds of the others are unknown.
pub(crate) fn check_edit(driver: &Driver, old: &Document, new: &Document) -> Result<(), String> {
    let old = ClusterDocument::of(old);
    let new = ClusterDocument::of(new);

    check_builds(&driver.small_peers(), old, new)
}

/// Rejects an edit that starts to require the full build while a voter runs the small build.
/// `small` lists the nodes that run the small build.
///
/// A witness never becomes master, so it may run the small build (R195).
pub fn check_builds(
    small: &[NodeId],
    old: &ClusterDocument,
    new: &ClusterDocument,
) -> Result<(), String> {
    // Reject only an edit that newly requires the full build. If `old` requires it already, the
    // edit makes nothing worse for a voter with the small build. `quorate status` already reports
    // that voter as a problem.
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

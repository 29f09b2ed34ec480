//! Builds the list of clusters that a forced recovery replaces, from all surviving states and
//! backups.
//!
//! The list also includes the clusters that earlier recoveries have replaced, because nodes may
//! still belong to them. For example, cluster A was recovered as B, and B is being recovered as C.
//! Most old nodes may never have joined B, so the list must contain both A and B.

use std::iter;

use quorate_protocol::types::NodeId;
use quorate_wire::backup::Backup;
use quorate_wire::state_metadata::Former;

use crate::recovery::recover::Survivor;

/// Returns all clusters that this recovery replaces. Each of the `survivors` (a state file or
/// backup) names its own cluster, and also the clusters that earlier recoveries have replaced.
///
/// If the survivors disagree about a member, the entry from `best` takes precedence. `me` is this
/// node.
pub(super) fn all(best: &Survivor, survivors: &[Survivor], me: &NodeId) -> Vec<Former> {
    let mut all: Vec<Former> = Vec::new();
    for Survivor { has, .. } in iter::once(best).chain(survivors) {
        for former in iter::once(of(has, me)).chain(has.formers.iter().cloned()) {
            match all.iter_mut().find(|existing| existing.cluster == former.cluster) {
                Some(existing) => existing.merge(former),
                None => all.push(former),
            }
        }
    }

    for former in &mut all {
        // Remove this node from the members of each former cluster. `of` already leaves it out, but
        // an entry that was copied from another node may list it.
        former.keys.remove(me);
        former.addresses.remove(me);
        former.undialable.remove(me);
    }
    all
}

/// Builds the `Former` entry for the cluster in `backup`, which the recovery replaces. The entry
/// lists all members except this node (`me`), so that they can be told about the recovery.
fn of(backup: &Backup, me: &NodeId) -> Former {
    let members = &backup.accepted.config.members;
    let others = || members.all().filter(|member| member.id != *me);
    let voters = others().filter(|member| member.votes());
    Former {
        cluster: backup.cluster,
        generation: backup.generation,
        keys: others().map(|member| (member.id.clone(), member.pin)).collect(),
        addresses: voters.map(|voter| (voter.id.clone(), voter.address.to_string())).collect(),
        undialable: backup.undialable.clone(),
        disks: members.voters().map(|voter| (voter.id.clone(), voter.storage)).collect(),
    }
}

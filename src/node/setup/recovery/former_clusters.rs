//! The clusters that a new generation leaves behind, from everything that its survivors know. The
//! last one is not enough: after a second recovery, most old nodes still belong to the first.

use std::iter;

use quorate_config::wire::backup::Backup;
use quorate_config::wire::state_metadata::Former;
use quorate_protocol::types::NodeId;

use crate::setup::recovery::recover::Survivor;

/// All former clusters. If survivors disagree about a member, `best` is right.
pub(super) fn all(best: &Survivor, survivors: &[Survivor], me: &NodeId) -> Vec<Former> {
    let mut all: Vec<Former> = Vec::new();
    for Survivor { has, .. } in iter::once(best).chain(survivors) {
        for former in iter::once(of(has, me)).chain(has.formers.iter().cloned()) {
            match all.iter_mut().find(|known| known.cluster == former.cluster) {
                Some(known) => known.merge(former),
                None => all.push(former),
            }
        }
    }
    for former in &mut all {
        // A node that joined a recovered cluster also learnt of its own old line.
        former.keys.remove(me);
        former.addresses.remove(me);
        former.undialable.remove(me);
    }
    all
}

/// The cluster in `has`, with all members except this node, which have to be told of its end.
fn of(has: &Backup, me: &NodeId) -> Former {
    let members = &has.accepted.config.members;
    let others = || members.all().filter(|member| member.id != *me);
    let voters = others().filter(|member| member.votes());
    Former {
        cluster: has.cluster,
        generation: has.generation,
        keys: others().map(|member| (member.id.clone(), member.pin)).collect(),
        addresses: voters.map(|one| (one.id.clone(), one.address.to_string())).collect(),
        undialable: has.undialable.clone(),
        disks: members.voters().map(|one| (one.id.clone(), one.storage)).collect(),
    }
}

//! The order of service definitions: which one the cluster wants, and which services are removed
//! (R230).
//!
//! A changed file is wanted if it replaces the wanted definition, on whichever voter that happens. A
//! change is a difference between two reports from one disk, so a node that returns or joins changes
//! nothing by having an old file. Any other change was made without the last one, and nothing shows
//! which of the two is newer. That is a conflict, which `status` reports.
//!
//! A file may be lost or restored by accident (R292). So a missing file removes the service only if
//! no voter has one, and an earlier definition is wanted again only if a reload finds it in place of
//! the wanted one. `service add`, `set` and `remove` state the operator's intention, and need no such
//! evidence.

use quorate_config::settings::service::SERVICES_MAX;
use quorate_config::wire::markers::FILE_UNREAD;
use quorate_config::wire::services::{
    LocalService, NodeServices, PositionSource, ServiceRecord, WantedService,
};
use quorate_protocol::membership::{Member, MemberRole, Membership};

/// How many replaced definitions of a service are remembered, apart from those that a voter has.
const REPLACED_MAX: usize = 8;
/// How many digits of a storage id identify a disk in the record.
const DISK_DIGITS: usize = 8;

/// The record after the report `new` of `node`.
pub fn merged(
    mut record: ServiceRecord,
    node: &str,
    new: &NodeServices,
    members: &Membership,
) -> ServiceRecord {
    let old = record.nodes.remove(node).unwrap_or_default();
    let entry = NodeServices {
        term: new.term,
        services: new.services.clone(),
        is_fenced: new.is_fenced,
        ..NodeServices::default()
    };
    record.nodes.extend((!new.services.is_empty()).then(|| (node.to_owned(), entry)));
    record.nodes.retain(|node, _| members.all().any(|it| it.id.as_str() == node));
    if let Some(voter) = candidates(members).find(|it| it.id.as_str() == node) {
        begin_order(&mut record, new, members);
        for (name, wanted) in &mut record.wanted {
            note_file(wanted, name, voter, [&old, new]);
        }
        note_last_deletions(&mut record, [&old, new], members);
    }
    forget_unused(&mut record, members);
    update_required(&mut record, [&old, new]);
    if new.term != 0 {
        note_position(&mut record, new);
    }
    record
}

/// Enters the services that have no wanted definition, with that of the master if it has one.
///
/// A follower does not enter any by itself: a master of 0.10 would drop them again and again.
fn begin_order(record: &mut ServiceRecord, new: &NodeServices, members: &Membership) {
    let ServiceRecord { nodes, wanted, .. } = record;
    let entries = || candidates(members).filter_map(|it| Some((it, nodes.get(it.id.as_str())?)));
    for name in entries().flat_map(|(_, it)| it.services.keys()) {
        let may_enter = new.term != 0 || new.chosen.as_ref() == Some(name);
        if !may_enter || wanted.contains_key(name) || new.services.get(name).is_some_and(is_unread)
        {
            continue;
        }
        let files = || entries().filter_map(|(voter, it)| Some((voter, digest_of(it, name)?)));
        if let Some(digest) = digest_of(new, name).or(files().map(|it| it.1).next()) {
            let seen = files().map(|(voter, it)| (disk_of(voter), Some(it.clone()))).collect();
            let first =
                WantedService { digest: Some(digest.clone()), seen, ..WantedService::default() };
            wanted.insert(name.clone(), first);
        }
    }
}

/// Takes what a voter reports of one service.
fn note_file(
    wanted: &mut WantedService,
    name: &str,
    voter: &Member,
    [old, new]: [&NodeServices; 2],
) {
    let digest = digest_of(new, name).cloned();
    if digest.is_none() && has_file(new, name) {
        return;
    }
    let disk = disk_of(voter);
    let is_master = new.term != 0;
    let is_chosen = new.chosen.as_deref() == Some(name);
    let is_wanted = if let Some(digest) = &digest {
        // A file may be restored from a backup, or pulled from an outdated node.
        let was_lost = !has_file(old, name) && wanted.digest.is_some();
        let has_reappeared = was_lost || new.found_at_start.contains(name);
        let is_restored = has_reappeared && wanted.replaced.contains(digest);
        let was_current = wanted.seen.get(&disk) == Some(&wanted.digest);
        is_chosen || was_current && !is_restored
    } else {
        is_chosen && is_master
    };
    if is_wanted && digest != wanted.digest {
        replace(wanted, digest.clone());
        wanted.tried_on = Some(voter.id.to_string());
    }
    if is_master && digest == wanted.digest {
        wanted.tried_on = None;
    }
    // Unless the service is removed, the next file of the node replaces its last one.
    if digest.is_some() || wanted.digest.is_none() && wanted.seen.contains_key(&disk) {
        wanted.seen.insert(disk, digest);
    }
}

/// Records the removal of the services whose last file on a voter was deleted before a reload.
///
/// A directory that is missing at a start may only be unmounted. Its services are forgotten instead,
/// so that they return with their files.
fn note_last_deletions(
    record: &mut ServiceRecord,
    [old, new]: [&NodeServices; 2],
    members: &Membership,
) {
    let ServiceRecord { nodes, required, wanted, .. } = record;
    for (name, wanted) in wanted.iter_mut().filter(|(name, _)| required.contains(*name)) {
        let mut voters = candidates(members).filter_map(|it| nodes.get(it.id.as_str()));
        if new.is_reloaded && has_file(old, name) && !voters.any(|it| has_file(it, name)) {
            replace(wanted, None);
            wanted.seen.values_mut().for_each(|seen| *seen = None);
        }
    }
}

/// Makes `digest` the wanted definition, and remembers the one before it.
fn replace(wanted: &mut WantedService, digest: Option<String>) {
    wanted.tried_on = None;
    wanted.replaced.retain(|it| Some(it) != digest.as_ref());
    wanted.replaced.splice(..0, std::mem::replace(&mut wanted.digest, digest));
    let mut older = wanted.replaced.split_off(REPLACED_MAX.min(wanted.replaced.len()));
    older.retain(|old| wanted.seen.values().flatten().any(|it| it == old));
    wanted.replaced.append(&mut older);
}

/// Forgets former voters, and services that no member has. A removal is kept for the nodes that may
/// yet join with the file, for as long as there is room.
fn forget_unused(record: &mut ServiceRecord, members: &Membership) {
    let mut excess = record.removed().count().saturating_sub(SERVICES_MAX);
    let disks: Vec<_> = candidates(members).map(disk_of).collect();
    let ServiceRecord { nodes, wanted, .. } = record;
    wanted.retain(|name, it| {
        it.seen.retain(|disk, _| disks.contains(disk));
        let is_used = nodes.values().any(|node| node.services.contains_key(name));
        if is_used || it.digest.is_some() {
            return is_used;
        }
        let has_room = excess == 0;
        excess = excess.saturating_sub(1);
        has_room
    });
}

/// A service is required from the time that a master has it, until it is removed or no member has
/// it. So a master that was elected as the last resort stays unfit.
fn update_required(record: &mut ServiceRecord, [old, new]: [&NodeServices; 2]) {
    let ServiceRecord { nodes, required, wanted, .. } = record;
    if new.term != 0 {
        // A service that has no valid file anywhere has no wanted definition either.
        required.retain(|name| wanted.contains_key(name) || !old.has(name));
        let present = new.services.iter().filter(|(_, it)| it.counts() && !is_unread(it));
        required.extend(present.map(|(name, _)| name.clone()));
    }
    required.retain(|name| {
        wanted.get(name).is_none_or(|it| it.digest.is_some())
            && nodes.values().any(|node| node.services.contains_key(name))
    });
}

/// Records where the `master` has its position from, and whether the cluster still wants that (R98).
fn note_position(record: &mut ServiceRecord, master: &NodeServices) {
    if master.has_own_position {
        record.position = None;
    } else if let Some(service) = master.position.clone() {
        record.position = Some(PositionSource { service, is_removed: false });
    }

    let Some(source) = &mut record.position else { return };
    let Some(wanted) = record.wanted.get(&source.service) else { return };
    let has_wanted_file = digest_of(master, &source.service) == wanted.digest.as_ref();
    source.is_removed = wanted.digest.is_none() || (has_wanted_file && master.position.is_none());
}

/// The members that can become master.
fn candidates(members: &Membership) -> impl Iterator<Item = &Member> {
    members.all().filter(|it| it.role == MemberRole::Voter)
}

/// A machine that replaces another one under the same name has another disk.
fn disk_of(member: &Member) -> String {
    member.storage.to_string().chars().take(DISK_DIGITS).collect()
}

fn digest_of<'a>(node: &'a NodeServices, name: &str) -> Option<&'a String> {
    node.services.get(name)?.digest.as_ref()
}

/// A runner also reports a service without a file, until that has stopped.
fn has_file(node: &NodeServices, name: &str) -> bool {
    let Some(service) = node.services.get(name) else { return false };
    service.digest.is_some() || service.mistake.is_some() || is_unread(service)
}

/// Whether only the name of the file is known, because no runner has read it.
pub(super) fn is_unread(service: &LocalService) -> bool {
    service.digest.is_none() && service.obstacle.as_deref() == Some(FILE_UNREAD)
}

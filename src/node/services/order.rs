//! The order of service definitions: which one the cluster wants, and which services are removed
//! (R230).
//!
//! A changed file is wanted if it replaces the wanted definition, on whichever voter that happens. A
//! change is a difference between two reports from one disk, so a node that returns or joins changes
//! nothing by having an old file. Any other change was made without the last one, and nothing shows
//! which of the two is newer. That is a conflict, which `status` reports.
//!
//! A deleted file removes the service only on the master: a file that is lost on a follower must not
//! stop it. `service add`, `set` and `remove` state the operator's intention, and need no such evidence.

use quorate_config::settings::service::SERVICES_MAX;
use quorate_config::wire::services::{LocalService, NodeServices, ServiceRecord, WantedService};
use quorate_protocol::membership::{Member, MemberRole, Membership};

use super::NO_RUNNER;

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
    let entry = NodeServices { read_in: None, chosen: None, ..new.clone() };
    record.nodes.extend((!new.services.is_empty()).then(|| (node.to_owned(), entry)));
    record.nodes.retain(|node, _| members.all().any(|it| it.id.as_str() == node));
    if let Some(voter) = candidates(members).find(|it| it.id.as_str() == node) {
        begin_order(&mut record, new, members);
        for (name, wanted) in &mut record.wanted {
            note_file(wanted, name, disk_of(voter), [&old, new]);
        }
    }
    forget_unused(&mut record, members);
    update_required(&mut record, [&old, new]);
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
            let first = WantedService { digest: Some(digest.clone()), replaced: Vec::new(), seen };
            wanted.insert(name.clone(), first);
        }
    }
}

/// Takes what a voter reports of one service.
fn note_file(wanted: &mut WantedService, name: &str, disk: String, [old, new]: [&NodeServices; 2]) {
    let is_unknown = |it: &LocalService| is_unread(it) || it.mistake.is_some();
    let digest = digest_of(new, name).cloned();
    if digest.is_none() && new.services.get(name).is_some_and(is_unknown) {
        return;
    }
    let (before, had_file) = (wanted.seen.get(&disk), old.services.contains_key(name));
    let is_chosen = new.chosen.as_deref() == Some(name);
    let is_wanted = if let Some(digest) = &digest {
        // A lost file may be restored from a backup, or pulled from an outdated node.
        let is_restored = !had_file && wanted.digest.is_some() && wanted.replaced.contains(digest);
        is_chosen || before == Some(&wanted.digest) && !is_restored
    } else {
        // A node that was elected without the file has not removed it.
        let was_master = old.term == new.term || new.read_in == Some(new.term);
        new.term != 0 && (is_chosen || had_file && before.is_some() && was_master)
    };
    if is_wanted && digest != wanted.digest {
        wanted.replaced.retain(|it| Some(it) != digest.as_ref());
        wanted.replaced.splice(..0, std::mem::replace(&mut wanted.digest, digest.clone()));
        let mut older = wanted.replaced.split_off(REPLACED_MAX.min(wanted.replaced.len()));
        older.retain(|old| wanted.seen.values().flatten().any(|it| it == old));
        wanted.replaced.append(&mut older);
    }
    // Unless the service is removed, the next file of the node replaces its last one.
    if digest.is_some() || wanted.digest.is_none() && wanted.seen.contains_key(&disk) {
        wanted.seen.insert(disk, digest);
    }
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
    let ServiceRecord { nodes, required, wanted } = record;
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

/// Whether only the name of the file is known, because no runner has read it.
fn is_unread(service: &LocalService) -> bool {
    service.digest.is_none() && service.obstacle.as_deref() == Some(NO_RUNNER)
}

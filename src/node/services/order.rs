//! Decides which version of each service file all nodes should have (R230). A version is called a
//! *definition*, and is identified by its digest. The one that all nodes should have is the
//! *wanted* definition.
//!
//! Each voter reports the digests of its files to the master. `merged` adds such a report to the
//! replicated service record. A report with a nonzero `term` is the master's own.
//!
//! A file counts as changed if its digest differs from that in the previous report from the same
//! disk. The rules are:
//!
//! - If a voter had the wanted definition and its file changes, the new content becomes wanted.
//! - If a voter had an outdated definition and its file changes, it is unknown which version is
//!   newer. `status` reports this as a conflict.
//! - A node that returns or joins with an old file changes nothing.
//!
//! Two more rules guard against files that are lost or restored by accident (R292):
//!
//! - A missing file removes the service only if no voter has the file.
//! - Going back to an earlier definition counts only if a reload finds that the file was edited
//!   back. If the file was missing in between, or is found at startup, it may just come from a
//!   backup.
//!
//! These two rules do not apply to `service add`, `set` and `remove`, because those commands show
//! what the operator intends.
//!
//! A definition from the command line of `quorate serve` is no file, and is never compared (R302).
//! It is wanted only until a voter has a file for the service, and it ends a removal.
//!
//! The record has one `WantedService` for each service, with these fields:
//!
//! | field | meaning |
//! |---|---|
//! | `digest` | the wanted definition, or `None` if the service was removed |
//! | `replaced` | the former wanted definitions, newest first |
//! | `seen` | each voter's last valid definition, or `None` if it has no file after a removal |
//! | `tried_on` | the voter that supplied the wanted definition, until the master has it too |
//! | `changed_on` | the same voter, for as long as the definition is wanted |
//!
//! Three similar tests ask whether a node's report contains a service:
//!
//! - `digest_of` requires a valid definition.
//! - `has_file` also accepts a file that is invalid, or that has not been read yet.
//! - `NodeServices::has` and `LocalService::counts` ask whether the service affects the node's
//!   fitness to be master. They accept an unread file, but not a newly added file that is invalid.

use quorate_protocol::membership::{ClusterConfig, Member, MemberRole, Membership};
use quorate_protocol::runner::slow_failures::chain_after_report;
use quorate_settings::main_service::NAME as MAIN;
use quorate_settings::service::SERVICES_MAX;
use quorate_wire::markers::FILE_UNREAD;
use quorate_wire::services::{
    LocalService, NodeServices, PositionSource, ServiceRecord, WantedService, is_command_line,
};

/// How many former definitions of a service are remembered. Definitions that a voter still has are
/// remembered beyond this limit.
const REPLACED_MAX: usize = 8;
/// How many digits of a storage id identify a disk in the record.
const DISK_DIGITS: usize = 8;

/// Returns `record` with the report `new` from `node` merged into it.
pub fn merged(
    mut record: ServiceRecord,
    node: &str,
    new: &NodeServices,
    config: &ClusterConfig,
) -> ServiceRecord {
    let members = &config.members;

    // Replace the node's entry, and drop the entries of nodes that have left the cluster.
    let old = record.nodes.remove(node).unwrap_or_default();
    let mut entry = NodeServices {
        term: new.term,
        services: new.services.clone(),
        is_fenced: new.is_fenced,
        ..NodeServices::default()
    };
    for service in entry.services.values_mut() {
        // Storing this flag would cause a commit a minute after every start.
        service.has_worked_for_a_minute = false;
    }
    if !new.services.is_empty() {
        record.nodes.insert(node.to_owned(), entry);
    }
    record.nodes.retain(|node, _| members.all().any(|it| it.id.as_str() == node));

    // Only a voter's files can change the wanted definitions.
    if let Some(voter) = voters_of(members).find(|it| it.id.as_str() == node) {
        add_new_services(&mut record, new, members);
        for (name, wanted) in &mut record.wanted {
            note_file(wanted, name, voter, &old, new);
        }
        note_last_deletions(&mut record, &old, new, members);
    }

    forget_unused(&mut record, members);
    update_required(&mut record, &old, new, members);
    if new.term != 0 {
        note_position(&mut record, new);
    }

    note_slow_failures(&mut record, node, &old, new);
    if config.is_suspended() {
        record.failing.clear();
    }
    record
}

/// Updates `record.failing` from the previous and the current report of `node` (R305).
fn note_slow_failures(
    record: &mut ServiceRecord,
    node: &str,
    old: &NodeServices,
    new: &NodeServices,
) {
    let ServiceRecord { nodes, failing, .. } = record;
    for (name, service) in &new.services {
        let chain = failing.remove(name);
        if let Some(chain) = chain_after_report(chain, node, old.services.get(name), service) {
            failing.insert(name.clone(), chain);
        }
    }
    failing.retain(|name, _| nodes.values().any(|node| node.services.contains_key(name)));
}

/// Adds to `record.wanted` each service that is not listed there yet, with the version of its file
/// that all nodes should have. That version is taken from the report `new`, or else from any voter.
///
/// A service is added only if `new` is the master's report, or if an operator has explicitly chosen
/// the service. Otherwise the first follower to report would replace the master's version (R230).
fn add_new_services(record: &mut ServiceRecord, new: &NodeServices, members: &Membership) {
    let ServiceRecord { nodes, wanted, .. } = record;
    let entries = || voters_of(members).filter_map(|it| Some((it, nodes.get(it.id.as_str())?)));

    for name in entries().flat_map(|(_, it)| it.services.keys()) {
        let may_enter = new.term != 0 || new.chosen.as_ref() == Some(name);
        if !may_enter || wanted.contains_key(name) || new.services.get(name).is_some_and(is_unread)
        {
            continue;
        }

        // Record each voter's current definition, so that later changes are detected.
        let files = || entries().filter_map(|(voter, it)| Some((voter, digest_of(it, name)?)));
        let any_digest = files().map(|(_, digest)| digest).next();
        if let Some(digest) = digest_of(new, name).or(any_digest) {
            let seen = files().map(|(voter, it)| (disk_of(voter), Some(it.clone()))).collect();
            let source = files().find(|(_, it)| *it == digest);
            let changed_on = source.map(|(voter, _)| voter.id.to_string());
            let first = WantedService {
                digest: Some(digest.clone()),
                seen,
                changed_on,
                ..WantedService::default()
            };
            wanted.insert(name.clone(), first);
        }
    }
}

/// Updates `wanted`, the cluster's entry for the service `name`, from the previous report (`old`)
/// and the current report (`new`) of `voter`.
fn note_file(
    wanted: &mut WantedService,
    name: &str,
    voter: &Member,
    old: &NodeServices,
    new: &NodeServices,
) {
    let digest = digest_of(new, name).cloned();
    // The file exists, but has no digest because it is invalid or has not been read yet. Such a
    // file cannot change the version that all nodes should have.
    if digest.is_none() && has_file(new, name) {
        return;
    }
    if is_command_line(digest.as_ref()) {
        if wanted.digest.is_none() {
            replace(wanted, digest);
            wanted.changed_on = Some(voter.id.to_string());
        }
        return;
    }

    let disk = disk_of(voter);
    let is_master = new.term != 0;
    let is_chosen = new.chosen.as_deref() == Some(name);
    let becomes_wanted = if let Some(digest) = &digest {
        // Decide whether this voter's file becomes the version that all nodes should have (the
        // *wanted* version). It does in two cases:
        //
        // - An operator has chosen it explicitly.
        // - The voter had the wanted version before, so its new file is an edit of that version.
        //
        // A restored file is not an edit (`is_restored`). A file counts as restored if it is a
        // version that the cluster has already replaced, and it turns up at startup or after having
        // been missing. It then probably comes from a backup or from an outdated node.
        let was_lost = !has_file(old, name) && wanted.digest.is_some();
        let has_reappeared = was_lost || new.found_at_start.contains(name);
        let is_restored = has_reappeared && wanted.replaced.contains(digest);
        // For a removed service, this compares `None` with `None`. A voter that has deleted its
        // file can therefore add the service again. An edit of a file that was kept does not count.
        let had_wanted_definition = wanted.seen.get(&disk) == Some(&wanted.digest);
        is_chosen
            || (had_wanted_definition && !is_restored)
            || is_command_line(wanted.digest.as_ref())
    } else {
        // The voter has no file for the service. Remove the service from the cluster only if the
        // voter is the master, and an operator has explicitly requested the removal.
        is_chosen && is_master
    };

    // If this voter's file becomes the version that all nodes should have, store the voter's name
    // in `tried_on`. The name stays there until the master has the same version.
    if becomes_wanted && digest != wanted.digest {
        replace(wanted, digest.clone());
        wanted.tried_on = Some(voter.id.to_string());
        wanted.changed_on = Some(voter.id.to_string());
    }
    if is_master && digest == wanted.digest {
        wanted.tried_on = None;
    }

    // Record in `seen` which version of the service file this voter has.
    //
    // If the voter has no file, keep its old entry, so that a file which appears later can be
    // compared with it. The exception is a service that was removed from the cluster, whose entry
    // becomes `None`.
    let is_removed = wanted.digest.is_none();
    if digest.is_some() || (is_removed && wanted.seen.contains_key(&disk)) {
        wanted.seen.insert(disk, digest);
    }
}

/// Marks a service as removed if a reload finds that its file has been deleted, and no other voter
/// has the file either.
///
/// A file that is missing at startup does not count as deleted, because its directory may just be
/// unmounted. Such a service disappears from the record without being marked as removed, so it
/// returns when its file does.
fn note_last_deletions(
    record: &mut ServiceRecord,
    old: &NodeServices,
    new: &NodeServices,
    members: &Membership,
) {
    let ServiceRecord { nodes, required, wanted, .. } = record;
    for (name, wanted) in wanted.iter_mut().filter(|(name, _)| required.contains(*name)) {
        let mut voters = voters_of(members).filter_map(|it| nodes.get(it.id.as_str()));
        let is_gone_everywhere = !voters.any(|it| has_file(it, name));
        if new.is_reloaded && has_file(old, name) && is_gone_everywhere {
            replace(wanted, None);
            wanted.seen.values_mut().for_each(|seen| *seen = None);
        }
    }
}

/// Makes `digest` the definition that all nodes should have for this service, and adds the previous
/// digest to the history in `wanted.replaced`. A `digest` of `None` marks the service as removed.
fn replace(wanted: &mut WantedService, digest: Option<String>) {
    wanted.tried_on = None;
    wanted.changed_on = None;
    wanted.replaced.retain(|it| Some(it) != digest.as_ref());
    if let Some(previous) = std::mem::replace(&mut wanted.digest, digest) {
        wanted.replaced.insert(0, previous);
    }

    // Keep the newest `REPLACED_MAX` former definitions. Keep an older one only if a voter still
    // has it.
    let mut older = wanted.replaced.split_off(REPLACED_MAX.min(wanted.replaced.len()));
    older.retain(|old| wanted.seen.values().flatten().any(|it| it == old));
    wanted.replaced.append(&mut older);
}

/// Prunes the replicated service record. Drops the data about former voters, and the services for
/// which no member has a file.
///
/// Up to `SERVICES_MAX` services that an operator has removed are kept nonetheless. A node may
/// still join with the file of such a service, and must then learn that the service was removed.
fn forget_unused(record: &mut ServiceRecord, members: &Membership) {
    let mut excess = record.removed().count().saturating_sub(SERVICES_MAX);
    let disks: Vec<_> = voters_of(members).map(disk_of).collect();
    let ServiceRecord { nodes, wanted, .. } = record;

    wanted.retain(|name, service| {
        service.seen.retain(|disk, _| disks.contains(disk));
        let is_used = nodes.values().any(|node| node.services.contains_key(name));
        let is_removed = service.digest.is_none();
        if is_used || !is_removed {
            return is_used;
        }

        // The service was removed, and no node has its file any more. At most `SERVICES_MAX` such
        // entries are kept. `excess` is the number that still have to be dropped.
        if excess > 0 {
            excess -= 1;
            return false;
        }
        true
    });
}

/// Updates the set of services that a node must have in order to be fit to be master.
///
/// A service becomes required when a master has it. It stays required until an operator removes it,
/// or until no member has it. A later master that lacks the service, because it was elected as a
/// last resort, does not change that.
///
/// A master cannot pull a command line, so the service of any voter's command line is required too.
fn update_required(
    record: &mut ServiceRecord,
    old: &NodeServices,
    new: &NodeServices,
    members: &Membership,
) {
    let ServiceRecord { nodes, required, wanted, .. } = record;
    if new.term != 0 {
        // This report is the master's, so make all of its services required.
        //
        // A deleted service normally stops being required when `wanted` marks it as removed. That
        // cannot happen to a service whose file was invalid on every node, because it never entered
        // `wanted`. So first drop each service that is in the master's previous report (`old`) but
        // not in `wanted`. If the master still has it, the next lines add it back.
        required.retain(|name| wanted.contains_key(name) || !old.has(name));
        let present = new.services.iter().filter(|(_, it)| it.counts() && !is_unread(it));
        required.extend(present.map(|(name, _)| name.clone()));

        let mut voters = voters_of(members).filter_map(|it| nodes.get(it.id.as_str()));
        if voters.any(|voter| is_command_line(digest_of(voter, MAIN))) {
            required.insert(MAIN.to_owned());
        }
    }

    required.retain(|name| {
        let is_removed = wanted.get(name).is_some_and(|it| it.digest.is_none());
        !is_removed && nodes.values().any(|node| node.services.contains_key(name))
    });
}

/// Records which service provides the master's `position` command, which measures how recent a
/// node's data is. Also records whether that command or its service has been removed (R98).
fn note_position(record: &mut ServiceRecord, master: &NodeServices) {
    if master.has_own_position {
        record.position = None;
    } else if let Some(service) = master.position.clone() {
        record.position = Some(PositionSource { service, is_removed: false });
    }

    let Some(source) = &mut record.position else { return };
    let Some(wanted) = record.wanted.get(&source.service) else { return };

    // The `position` command counts as removed in two cases:
    //
    // - Its service was removed.
    // - The master has the current version of the service's file, and reports no such command in
    //   it.
    let has_wanted_file = digest_of(master, &source.service) == wanted.digest.as_ref();
    source.is_removed = wanted.digest.is_none() || (has_wanted_file && master.position.is_none());
}

/// Returns the members that can become master.
fn voters_of(members: &Membership) -> impl Iterator<Item = &Member> {
    members.all().filter(|it| it.role == MemberRole::Voter)
}

/// Returns a short identifier of the member's disk. The node's name is not used, because a
/// replacement machine can have the same name.
fn disk_of(member: &Member) -> String {
    member.storage.to_string().chars().take(DISK_DIGITS).collect()
}

fn digest_of<'a>(node: &'a NodeServices, name: &str) -> Option<&'a String> {
    node.services.get(name)?.digest.as_ref()
}

/// Returns whether `node` has a file for the service `name`. An entry in the report is not enough,
/// because the runner keeps reporting a deleted service until it has stopped.
fn has_file(node: &NodeServices, name: &str) -> bool {
    let Some(service) = node.services.get(name) else { return false };
    service.digest.is_some() || service.mistake.is_some() || is_unread(service)
}

/// Returns whether only the name of the service's file is known, because no runner has read the
/// file.
pub(super) fn is_unread(service: &LocalService) -> bool {
    service.digest.is_none() && service.obstacle.as_deref() == Some(FILE_UNREAD)
}

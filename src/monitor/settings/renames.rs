//! Warnings about an edit of cluster.yaml that may be an attempt to rename a check or contact.

use std::collections::BTreeMap;

use quorate_alerting::record::Record;
use quorate_alerting::record::identity::Definition;
use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;
use quorate_settings::names;

use super::parse;

/// Returns warnings if the edit from `before` to `after` removes some checks or contacts and adds
/// others. The user may have meant a rename that the cluster does not recognize as one (M16). The
/// renamed entry would then lose its history.
pub(super) fn unrecognized_renames(before: &str, after: &str) -> Vec<String> {
    let Ok(Some(before)) = parse(before) else { return Vec::new() };
    let Ok(Some(after)) = parse(after) else { return Vec::new() };

    // Find out which renames the master would detect, by simulating its work. Apply the old
    // configuration to an empty incident record, and then the new one.
    let mut record = Record::default();
    record.apply_config_edits(&before.config, WallTime(0));
    let renames = record.apply_config_edits(&after.config, WallTime(0)).unwrap_or_default();

    let old = &before.config.definitions;
    let new = &after.config.definitions;
    let about_checks =
        warning("check", "history and incidents", &old.checks, &new.checks, &renames.checks);
    let about_contacts =
        warning("contact", "open incidents", &old.contacts, &new.contacts, &renames.contacts);
    about_checks.into_iter().chain(about_contacts).collect()
}

/// Returns a warning if the edit from `old` to `new` removes some entries and adds others, because
/// the user may have meant a rename. The entries in `renames` are ignored, because they are already
/// recognized as renamed.
///
/// `noun` and `kept` go into the warning's text. `noun` is `check` or `contact`, and `kept` is what
/// a rename preserves, such as "open incidents".
fn warning(
    noun: &str,
    kept: &str,
    old: &BTreeMap<Name, Definition>,
    new: &BTreeMap<Name, Definition>,
    renames: &BTreeMap<Name, Name>,
) -> Option<String> {
    let removed = old.keys().filter(|it| !new.contains_key(*it) && !renames.contains_key(*it));
    let added = new.iter().filter(|(name, definition)| {
        !old.contains_key(*name)
            && definition.was.is_none()
            && renames.values().all(|it| it != *name)
    });
    let removed: Vec<_> = removed.map(|name| &**name).collect();
    let added: Vec<_> = added.map(|(name, _)| &**name).collect();
    if removed.is_empty() || added.is_empty() {
        return None;
    }

    let was = if let [only] = removed[..] { only } else { "OLD NAME" };
    let removed = names::abridged(&removed, removed.len());
    let added = names::abridged(&added, added.len());
    Some(format!(
        "warning: this removes {removed} and adds {added}; to rename a {noun} and keep its \
         {kept}, add `was: {was}` to the new entry"
    ))
}

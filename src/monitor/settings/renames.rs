//! Warnings about an edit that looks like a rename.

use quorate_alerting::record::Record;
use quorate_config::settings::names;
use quorate_protocol::time::WallTime;

use super::parse;

/// Warnings about an edit from `before` to `after` that removes some entries and adds others, which
/// are not recognized as renames (M16).
pub(super) fn unrecognized_renames(before: &str, after: &str) -> Vec<String> {
    let Ok(Some(before)) = parse(before) else { return Vec::new() };
    let Ok(Some(after)) = parse(after) else { return Vec::new() };
    let mut record = Record::default();
    record.follow_edits(&before.config, WallTime(0));
    let renames = record.follow_edits(&after.config, WallTime(0)).unwrap_or_default();
    let old = &before.config.definitions;
    let new = &after.config.definitions;
    let lists = [
        ("check", &old.checks, &new.checks, &renames.checks, "history and incidents"),
        ("contact", &old.contacts, &new.contacts, &renames.contacts, "open incidents"),
    ];
    let warnings = lists.into_iter().filter_map(|(noun, old, new, renames, kept)| {
        let removed = old.keys().filter(|it| !new.contains_key(*it) && !renames.contains_key(*it));
        let added = new.iter().filter(|(name, it)| {
            !old.contains_key(*name) && it.was.is_none() && renames.values().all(|it| it != *name)
        });
        let removed: Vec<_> = removed.map(|name| &**name).collect();
        let added: Vec<_> = added.map(|(name, _)| &**name).collect();
        let was = if let [only] = removed[..] { only } else { "OLD NAME" };
        (!removed.is_empty() && !added.is_empty()).then(|| {
            let [removed, added] = [&removed, &added].map(|all| names::abridged(all, all.len()));
            format!(
                "warning: this removes {removed} and adds {added}; to rename a {noun} and keep its \
                 {kept}, add `was: {was}` to the new entry"
            )
        })
    });
    warnings.collect()
}

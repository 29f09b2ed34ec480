//! The part of the review of an edit that concerns monitoring: which checks and contacts are renamed,
//! and which checks a public page gains or loses.

use std::collections::BTreeMap;

use quorate_alerting::record::identity::{ByEntry, Definition, Renames};
use quorate_protocol::text::Name;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::edited::Omissions;
use quorate_settings::extension::SectionsReview;
use quorate_settings::names;
use quorate_settings::review::Rename;

use super::publications;

pub(super) fn review(
    old: &ClusterDocument,
    new: &ClusterDocument,
    omissions: Omissions,
) -> SectionsReview {
    let before = super::of(old);
    let Some(after) = super::of(new) else { return SectionsReview::default() };

    let no_definitions = ByEntry::EMPTY;
    let old = before.map_or(&no_definitions, |it| &it.config.definitions);
    let new = &after.config.definitions;
    let renames = Renames::between(old, new);

    let missed_renames = [
        missed_rename("check", "history and incidents", &old.checks, &new.checks, &renames.checks),
        missed_rename("contact", "open incidents", &old.contacts, &new.contacts, &renames.contacts),
    ];
    SectionsReview {
        renames: listed("checks", &renames.checks)
            .chain(listed("contacts", &renames.contacts))
            .collect(),
        missed_renames: missed_renames.into_iter().flatten().collect(),
        pages: publications::review(before, after, &renames.checks, omissions),
    }
}

fn listed(list: &'static str, renames: &BTreeMap<Name, Name>) -> impl Iterator<Item = Rename> {
    renames.iter().map(move |(old, new)| Rename {
        list,
        old: old.to_string(),
        new: new.to_string(),
    })
}

/// Returns a warning if the edit from `old` to `new` removes some entries and adds others, because
/// the user may have meant a rename that the cluster does not recognize (M16). The entries in
/// `renames` are ignored, because they are already recognized as renamed.
///
/// `noun` and `kept` go into the warning's text. `noun` is `check` or `contact`, and `kept` is what
/// a rename preserves, such as "open incidents".
fn missed_rename(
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
        "this removes {removed} and adds {added}; to rename a {noun} and keep its \
         {kept}, add `was: {was}` to the new entry"
    ))
}

//! The part of the review of an edit that concerns monitoring: which checks and contacts are renamed,
//! and which checks become public.

use std::collections::{BTreeMap, BTreeSet};

use quorate_alerting::record::identity::{ByEntry, Definition, Renames};
use quorate_protocol::text::Name;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::extension::SectionsReview;
use quorate_settings::names;
use quorate_settings::review::Rename;

use super::{Check, Monitoring};

pub(super) fn review(old: &ClusterDocument, new: &ClusterDocument) -> SectionsReview {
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
    let audiences = Audiences::before_edit(before, &renames.checks);
    SectionsReview {
        renames: listed("checks", &renames.checks)
            .chain(listed("contacts", &renames.contacts))
            .collect(),
        missed_renames: missed_renames.into_iter().flatten().collect(),
        publications: audiences.publications(after),
        disclosure: audiences.disclosure(after),
    }
}

fn listed(list: &'static str, renames: &BTreeMap<Name, Name>) -> impl Iterator<Item = Rename> {
    renames.iter().map(move |(old, new)| Rename {
        list,
        old: old.to_string(),
        new: new.to_string(),
    })
}

/// The checks that the public pages show before an edit, by the names that they have after it.
#[derive(Default)]
struct Audiences<'a> {
    /// Each page with each of its checks. The main page has no name.
    shown: BTreeSet<(Option<&'a Name>, &'a Name)>,
    /// Each check that is on the page of a group, with that group.
    on_group_pages: BTreeSet<(&'a Name, &'a Option<Name>)>,
}

impl<'a> Audiences<'a> {
    fn before_edit(before: Option<&'a Monitoring>, renames: &'a BTreeMap<Name, Name>) -> Self {
        let mut audiences = Self::default();
        for (page, checks) in before.into_iter().flat_map(checks_by_page) {
            for check in checks {
                let name = renames.get(&check.name).unwrap_or(&check.name);
                audiences.shown.insert((page, name));
                if page.is_some() {
                    audiences.on_group_pages.insert((name, &check.group));
                }
            }
        }
        audiences
    }

    /// Returns a sentence for each page that shows further checks in `after`.
    fn publications(&self, after: &Monitoring) -> Vec<String> {
        let mut sentences = Vec::new();
        for (page, checks) in checks_by_page(after) {
            let added = checks.iter().filter(|it| !self.shown.contains(&(page, &it.name)));
            let added: Vec<&str> = added.map(|check| &*check.name).collect();
            if added.is_empty() {
                continue;
            }

            let page = match page {
                Some(name) => format!("the public page `{name}`"),
                None => "the main public page".to_owned(),
            };
            let checks = names::abridged(&added, added.len());
            sentences.push(format!("{page} begins to show {checks}"));
        }
        sentences
    }

    /// Returns the reason for a refusal if `after` exposes checks on the main page. That happens
    /// when a group loses its own page while some of its checks have `public: true`.
    fn disclosure(&self, after: &Monitoring) -> Option<String> {
        let on_main_page = after.checks_on_main_page().into_iter();
        let moved = on_main_page.filter(|it| self.on_group_pages.contains(&(&it.name, &it.group)));
        let moved: Vec<&str> = moved.map(|check| &*check.name).collect();
        (!moved.is_empty()).then(|| {
            let moved = names::abridged(&moved, moved.len());
            format!(
                "the main public page would then show {moved}: keep the page of that group, or \
                 turn `public` off in those checks and then remove the page"
            )
        })
    }
}

/// Returns the name of each public page, with its checks. The main page has no name.
fn checks_by_page(settings: &Monitoring) -> impl Iterator<Item = (Option<&Name>, Vec<&Check>)> {
    let of_groups = settings.pages.iter().map(|page| (Some(&page.name), settings.checks_on(page)));
    [(None, settings.checks_on_main_page())].into_iter().chain(of_groups)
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

//! The part of the review of an edit that concerns the public pages. It compares what each page shows
//! before and after the edit (M36).
//!
//! If a page gains or loses a check, that is a *side effect* unless the edit says just that:
//!
//! - It adds or removes the check.
//! - It changes the check's `public`, which would have that effect by itself.
//! - It gives a page to a group that has none, or removes the page. Only a new page takes checks
//!   from the main page without a question.
//!
//! A hidden check that joins the group of a page counts too, because `public` would then publish its
//! past without a question.

use std::collections::{BTreeMap, BTreeSet};

use quorate_alerting::config::MAIN_PAGE;
use quorate_protocol::text::Name;
use quorate_settings::edited::Omissions;
use quorate_settings::extension::PagesReview;
use quorate_settings::names;

use super::{Check, Monitoring};

/// A check that exists before and after an edit.
struct Kept<'a> {
    old: &'a Check,
    new: &'a Check,
}

/// Reviews the edit from `before` to `after`. `renames` maps the old names of checks to the new ones.
pub(super) fn review(
    before: Option<&Monitoring>,
    after: &Monitoring,
    renames: &BTreeMap<Name, Name>,
    omissions: Omissions,
) -> PagesReview {
    let Some(before) = before else { return PagesReview::default() };
    let successors = renamed_pages(before, after);
    let former_pages = |group: Option<&Name>, is_public| -> BTreeSet<&str> {
        let pages = before.pages_showing(group, is_public).into_iter();
        pages.map(|page| successors.get(page).copied().unwrap_or(page)).collect()
    };

    let mut gains = BTreeMap::<&str, Vec<&str>>::new();
    let mut losses = BTreeMap::<&str, Vec<&str>>::new();
    let mut hidden_gains = BTreeMap::<&str, Vec<&str>>::new();
    let mut renamed = Vec::new();
    for Kept { old, new } in kept_checks(before, after, renames) {
        let was_on = former_pages(old.group.as_ref(), old.is_public);
        let is_on = after.pages_showing(new.group.as_ref(), new.is_public);
        if old.name != new.name && !was_on.is_disjoint(&is_on) {
            renamed.push(&*new.name);
        }

        if new.is_public == Some(false) && old.group != new.group {
            let former = former_pages(old.group.as_ref(), None);
            for page in after.pages_showing(new.group.as_ref(), None).difference(&former) {
                hidden_gains.entry(page).or_default().push(&new.name);
            }
        }

        // A key that a replaced entry merely lacks may have been forgotten.
        let is_stated = new.is_public.is_some() || omissions == Omissions::Deliberate;
        let asked_for =
            former_pages(old.group.as_ref(), if is_stated { new.is_public } else { old.is_public });
        let is_new = |page: &&str| before.pages.iter().all(|it| *it.name != **page);
        let gets_first_page = old.group == new.group
            && before.pages_showing(old.group.as_ref(), None).is_empty()
            && !after.pages_showing(new.group.as_ref(), None).is_empty()
            && (was_on.is_empty() || is_on.iter().all(is_new))
            && (is_stated || old.is_public != Some(false));
        if gets_first_page {
            continue;
        }

        for page in is_on.difference(&was_on) {
            if !asked_for.contains(page) {
                gains.entry(page).or_default().push(&new.name);
            }
        }
        for page in was_on.difference(&is_on) {
            let remains = *page == MAIN_PAGE || after.pages.iter().any(|it| *it.name == **page);
            if asked_for.contains(page) && remains {
                losses.entry(page).or_default().push(&new.name);
            }
        }
    }

    let listed = |checks: &[&str]| names::abridged(checks, checks.len());
    let mut side_effects = Vec::new();
    for (pages, verb, detail) in [
        (gains, "begins to show", ", including the uptime and the past incidents"),
        (hidden_gains, "gains", ", with the uptime and the past incidents, once no longer hidden"),
        (losses, "stops showing", ""),
    ] {
        for (page, checks) in pages {
            side_effects.push(format!("{} {verb} {}{detail}", describe(page), listed(&checks)));
        }
    }
    PagesReview {
        side_effects,
        renamed_badges: (!renamed.is_empty()).then(|| {
            format!("the URLs of the badges of {} change with the name", listed(&renamed))
        }),
    }
}

fn kept_checks<'a>(
    before: &'a Monitoring,
    after: &'a Monitoring,
    renames: &'a BTreeMap<Name, Name>,
) -> impl Iterator<Item = Kept<'a>> {
    let mut old_checks = BTreeMap::new();
    for old in &before.checks {
        // A renamed check may take the name of one that is removed.
        if let Some(name) = renames.get(&old.name) {
            old_checks.insert(name, &**old);
        } else {
            old_checks.entry(&old.name).or_insert(&**old);
        }
    }
    after.checks.iter().filter_map(move |new| Some(Kept { old: old_checks.get(&new.name)?, new }))
}

/// Maps the name of each page that vanishes to that of a new page with the same groups.
fn renamed_pages<'a>(before: &'a Monitoring, after: &'a Monitoring) -> BTreeMap<&'a str, &'a str> {
    let lacks =
        |settings: &Monitoring, name: &Name| settings.pages.iter().all(|it| it.name != *name);
    let gone = before.pages.iter().filter(|it| lacks(after, &it.name));
    let renamed = gone.filter_map(|old| {
        let mut added = after.pages.iter().filter(|it| lacks(before, &it.name));
        Some((&*old.name, &*added.find(|it| it.groups == old.groups)?.name))
    });
    renamed.collect()
}

fn describe(page: &str) -> String {
    match page {
        MAIN_PAGE => "the main public page".to_owned(),
        name => format!("the public page `{name}`"),
    }
}

//! The part of the review of an edit that concerns the public pages: which checks appear where
//! they were not, and whether the edit asks for that.
//!
//! | a check appears | the edit asks for that if it |
//! |---|---|
//! | on the main page, from no page | always, because it must set `public: true` |
//! | on the main page, from the page of a group | sets `public: true`, and changes the `group` |
//! | on the page of its group, after `public: false` | sets `public: true`, or removes that key by name |
//! | on the page of a group otherwise | always, because it must name that group |

use std::collections::BTreeMap;

use quorate_alerting::config::MAIN_PAGE;
use quorate_protocol::text::Name;
use quorate_settings::extension::PagesReview;
use quorate_settings::names;

use super::{Check, Monitoring};

/// A check that a page shows after an edit.
struct Shown<'a> {
    page: &'a Name,
    check: &'a Check,
    /// The check before the edit, unless it is new.
    old: Option<&'a Check>,
    /// The pages that showed the check before the edit.
    old_pages: Vec<&'a Name>,
}

impl Shown<'_> {
    fn is_new(&self) -> bool {
        !self.old_pages.contains(&self.page)
    }

    /// Returns the page of a group on which the check was, if it is new on this page.
    fn former_page(&self) -> Option<&Name> {
        let first = self.old_pages.iter().copied().find(|page| ***page != *MAIN_PAGE)?;
        self.is_new().then_some(first)
    }

    fn changes_group(&self) -> bool {
        self.old.is_some_and(|old| old.group != self.check.group)
    }

    fn had_public(&self, value: bool) -> bool {
        self.old.is_some_and(|old| old.is_public == Some(value))
    }

    fn slips_to_main_page(&self) -> bool {
        let is_asked_for = self.changes_group() && !self.had_public(true);
        **self.page == *MAIN_PAGE && self.former_page().is_some() && !is_asked_for
    }

    fn is_unhidden(&self) -> bool {
        self.had_public(false) && self.check.is_public.is_none()
    }
}

/// Reviews the edit from `before` to `after`. `renames` maps the old names of checks to the new ones.
pub(super) fn review(
    before: Option<&Monitoring>,
    after: &Monitoring,
    renames: &BTreeMap<Name, Name>,
) -> PagesReview {
    let shown = shown_checks(before, after, renames);
    let mut review = PagesReview::default();

    for on_page in shown.chunk_by(|one, other| one.page == other.page) {
        let page = describe(on_page[0].page);
        if let Some(checks) = listed(on_page, Shown::is_new) {
            // The group that the check leaves may have been a step between two customers.
            let has_past =
                |it: &Shown<'_>| it.is_new() && it.changes_group() && it.old_pages.is_empty();
            let past = if on_page.iter().any(has_past) { ", including the history" } else { "" };
            review.publications.push(format!("{page} begins to show {checks}{past}"));
        }

        let is_moved = |it: &Shown<'_>| it.changes_group() && it.former_page().is_some();
        let source = on_page.iter().find(|it| is_moved(it)).and_then(Shown::former_page);
        if let (Some(checks), Some(source)) = (listed(on_page, is_moved), source) {
            review.moved_histories.push(format!(
                "{page} gets the uptime and the past incidents of {checks} from {}",
                describe(source)
            ));
        }

        if let Some(checks) = listed(on_page, Shown::slips_to_main_page) {
            review.disclosure = Some(format!(
                "{page} would then show {checks}, because no page would have its group: keep the \
                 group and its page, or first turn `public` off"
            ));
        }
        if let Some(checks) = listed(on_page, Shown::is_unhidden) {
            review.unhiding = Some(format!(
                "{page} would then show {checks}, because `public: false` is left out: keep \
                 that key, or first publish the check with `quorate check set CHECK public=`"
            ));
        }
    }

    let is_renamed =
        |it: &Shown<'_>| !it.is_new() && it.old.is_some_and(|old| old.name != it.check.name);
    if let Some(checks) = listed(&shown, is_renamed) {
        let sentence = format!("the URLs of the badges of {checks} change with the name");
        review.publications.push(sentence);
    }
    review
}

/// Returns each check on each page of `after`, page by page.
fn shown_checks<'a>(
    before: Option<&'a Monitoring>,
    after: &'a Monitoring,
    renames: &'a BTreeMap<Name, Name>,
) -> Vec<Shown<'a>> {
    let checks: BTreeMap<_, _> = after.checks.iter().map(|it| (&it.name, &**it)).collect();
    let mut old_checks = BTreeMap::new();
    for old in before.iter().flat_map(|it| &it.checks) {
        // A renamed check may take the name of one that is removed.
        if let Some(name) = renames.get(&old.name) {
            old_checks.insert(name, &**old);
        } else {
            old_checks.entry(&old.name).or_insert(&**old);
        }
    }
    let mut old_pages = BTreeMap::<&Name, Vec<&Name>>::new();
    for (page, scope) in before.iter().flat_map(|it| &it.config.pages) {
        for name in &scope.checks {
            old_pages.entry(name).or_default().push(page);
        }
    }

    let mut shown = Vec::new();
    for (page, scope) in &after.config.pages {
        for name in &scope.checks {
            let old = old_checks.get(name).copied();
            let old_pages = old.and_then(|it| old_pages.get(&it.name)).cloned().unwrap_or_default();
            shown.push(Shown { page, check: checks[name], old, old_pages });
        }
    }
    shown
}

/// Returns the names of those checks that `is_wanted` accepts, or `None` if there are none.
fn listed<'a>(shown: &[Shown<'a>], is_wanted: impl Fn(&Shown<'a>) -> bool) -> Option<String> {
    let mut checks: Vec<&str> =
        shown.iter().filter(|it| is_wanted(it)).map(|it| &*it.check.name).collect();
    checks.sort_unstable();
    checks.dedup();
    (!checks.is_empty()).then(|| names::abridged(&checks, checks.len()))
}

fn describe(page: &str) -> String {
    match page {
        MAIN_PAGE => "the main public page".to_owned(),
        name => format!("the public page `{name}`"),
    }
}

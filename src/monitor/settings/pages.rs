//! The `pages` key of cluster.yaml, which defines additional public status pages for groups of
//! checks. This module also decides which check appears on which page.
//!
//! A check appears on its group's page by default, but on the main page only with `public: true`.
//! The checks on a page for one customer thus do not have `public: true`, and cannot leak onto the
//! main page. That holds even if the customer's page is removed, or the group is misspelled.

use std::collections::{BTreeMap, BTreeSet};

use quorate_alerting::config::{MAIN_PAGE, PageScope};
use quorate_protocol::text::Name;
use quorate_settings::error::ConfigError;
use quorate_settings::keys::{Key, Mapping, Secrecy, entries, keys, text};
use quorate_settings::names::abridged;
use quorate_settings::reader::{Field, Table};

use super::{Check, Monitoring, NAME, PublicPage, definition};

pub const PAGES_MAX: usize = 200;
/// Names that a page cannot have, because the main page uses them as URL paths.
const RESERVED: [&str; 2] = ["assets", "badge"];

pub(super) const KEY: Key = entries(&PAGE, PAGES_MAX)
    .key("pages", "Further public pages, each of which shows only its own groups of checks.");

pub const PAGE: Mapping =
    Mapping::new("pages", &[PageKeys::KEYS, PublicPage::KEYS]).about("See web.md.");

keys! {
    struct PageKeys {
        /// The page is at `/public/NAME/`, for everybody who knows or guesses that address.
        #[label = "Name in the address"]
        name: Name = text("letters, digits, hyphens and underscores", path_segment)
            .secrecy(Secrecy::Shown)
            .required("give it a name for its address, such as `acme`"),
        /// The page shows all checks of these groups, and the main public page shows none of them.
        #[label = "Groups"]
        group: Vec<Name> = text("a list of groups", groups)
            .list()
            .required("name the `group` of the checks that it shows"),
    }
}

/// A public status page that shows one or more groups of checks.
#[derive(Clone, PartialEq, Debug)]
pub struct GroupPage {
    pub name: Name,
    /// The groups of checks that the page shows. A group may be listed even if no check belongs to
    /// it.
    pub groups: Vec<Name>,
    /// The title, text, link and logo at the top of the page.
    pub head: PublicPage,
}

impl Monitoring {
    /// Returns the names of the pages that show a check with this `group` and this value of `public`.
    pub(super) fn pages_showing(
        &self,
        group: Option<&Name>,
        is_public: Option<bool>,
    ) -> BTreeSet<&str> {
        let of_group =
            self.pages.iter().filter(|it| group.is_some_and(|own| it.groups.contains(own)));
        let pages: BTreeSet<&str> = of_group.map(|page| &*page.name).collect();
        match is_public {
            Some(false) => BTreeSet::new(),
            Some(true) if pages.is_empty() => [MAIN_PAGE].into(),
            Some(true) | None => pages,
        }
    }

    /// Returns the checks that `page` shows, in the order of the page's groups.
    pub fn checks_on(&self, page: &GroupPage) -> Vec<&Check> {
        let of_groups = page.groups.iter().flat_map(|group| {
            self.checks.iter().filter(move |check| check.group.as_ref() == Some(group))
        });
        of_groups.filter(|check| check.is_public != Some(false)).map(AsRef::as_ref).collect()
    }

    /// Returns the checks that the main public page shows.
    pub fn checks_on_main_page(&self) -> Vec<&Check> {
        let checks = self.checks.iter().map(AsRef::<Check>::as_ref);
        checks
            .filter(|it| self.pages_showing(it.group.as_ref(), it.is_public).contains(MAIN_PAGE))
            .collect()
    }

    /// Returns what each public page shows, for `MonitorConfig::pages`.
    pub(super) fn page_scopes(&self) -> BTreeMap<Name, PageScope> {
        let scope = |groups: &[Name], checks: Vec<&Check>| PageScope {
            groups: groups.iter().map(|group| definition::fingerprint(group)).collect(),
            checks: checks.iter().map(|check| check.name.clone()).collect(),
        };

        let mut scopes = BTreeMap::new();
        for page in &self.pages {
            scopes.insert(page.name.clone(), scope(&page.groups, self.checks_on(page)));
        }
        let main = scope(&[], self.checks_on_main_page());
        if !main.checks.is_empty() {
            scopes.insert(MAIN_PAGE.into(), main);
        }
        scopes
    }

    /// Returns a message for the user with the address of the page `name` and the checks that it
    /// shows.
    pub(crate) fn describe_page(&self, name: &str) -> Option<String> {
        let page = self.pages.iter().find(|page| *page.name == *name)?;
        let checks: Vec<&str> = self.checks_on(page).iter().map(|it| &*it.name).collect();
        Some(match checks.len() {
            0 => format!("/public/{name}/ shows no check yet: give a check one of its groups"),
            count => format!("/public/{name}/ shows {}", abridged(&checks, count)),
        })
    }
}

/// Returns the path of the URL of the page `name`.
pub fn path_of(name: &str) -> String {
    if name == MAIN_PAGE { "/public/".to_owned() } else { format!("/public/{name}/") }
}

/// Returns the names of the pages, in the order in which cluster.yaml lists them.
pub(crate) fn names(settings: Option<&Monitoring>) -> Vec<&str> {
    settings.iter().flat_map(|all| &all.pages).map(|page| &*page.name).collect()
}

pub(super) fn read(table: &Table<'_>) -> Result<Vec<GroupPage>, ConfigError> {
    let mut pages: Vec<GroupPage> = Vec::new();
    for item in table.list(&KEY)? {
        let table = item.table(&PAGE)?;
        let PageKeys { name, group } = PageKeys::read(&table)?;
        if pages.iter().any(|other| other.name.eq_ignore_ascii_case(&name)) {
            let message = format!("another page already has the name `{name}`");
            return Err(table.problem_with("name", message).hint("choose another name"));
        }

        let mut head = table.tolerate(PublicPage::read(&table))?;
        let names: Vec<&str> = group.iter().map(|name| &**name).collect();
        head.title
            .get_or_insert_with(|| format!("Status of {}", abridged(&names, names.len())).into());
        pages.push(GroupPage { name, groups: group, head });
    }
    Ok(pages)
}

fn path_segment(field: &Field<'_>) -> Result<Name, ConfigError> {
    let name = NAME.parse(field)?;
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    if is_plain && !RESERVED.contains(&&*name) {
        return Ok(name);
    }
    Err(field.invalid(
        "a valid name of a page",
        "the name is part of an address: use A-Z a-z 0-9 - _, but not `assets` or `badge`",
    ))
}

fn groups(field: &Field<'_>) -> Result<Vec<Name>, ConfigError> {
    let mut groups = Vec::new();
    for item in field.one_or_more() {
        let group = NAME.parse(&item)?;
        if !groups.contains(&group) {
            groups.push(group);
        }
    }
    Ok(groups)
}

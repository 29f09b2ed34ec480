//! Converts the status pages of uptime-kuma. A page (table `status_page`) has sections (table
//! `group`), which list monitors (table `monitor_group`). A single page becomes quorate's main
//! public page. Several pages become entries of `pages`.
//!
//! In quorate, each check belongs to one group, and a page can only show whole groups. With several
//! pages, two monitors can therefore share a group only if they appear on exactly the same pages.

use std::collections::{BTreeMap, BTreeSet};

use quorate_alerting::config::NAME_BYTES_MAX;
use quorate_protocol::text::one_line;

use super::{Rows, Tables};
use crate::conversion::Conversion;
use crate::draft::EntryDraft;
use crate::foreign::{Foreign, is_among};

/// The status pages of uptime-kuma, and the groups of checks that are created to reproduce them.
pub(super) struct StatusPages<'a> {
    /// The pages that are published and have no password.
    open: Vec<&'a Foreign>,
    /// For each monitor, the sections that show it.
    sections: Vec<Vec<&'a Foreign>>,
    /// The groups that were created for the pages.
    groups: BTreeMap<GroupKey<'a>, PageGroup>,
    /// The group names that are in use or reserved, in lower case.
    taken: BTreeSet<String>,
}

/// The key by which monitors are sorted into groups of checks. Two monitors share a group if they
/// have the same `wanted_name` and appear on the same status pages. `wanted_name` is the group's
/// name before it is made unique.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct GroupKey<'a> {
    wanted_name: String,
    /// The ids of the pages that show the group.
    pages: BTreeSet<&'a str>,
}

/// A group of checks in quorate that corresponds to a section of an uptime-kuma status page. Groups
/// are sorted by weight, and then by name.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct PageGroup {
    /// The position of the section on its page in uptime-kuma.
    weight: u64,
    /// The group's final name, which is unique.
    name: String,
}

impl<'a> StatusPages<'a> {
    pub(super) fn of(root: &'a Foreign, tables: &Tables<'a>) -> Self {
        let is_open = |it: &&Foreign| !it.is_off("published") && it.text("password").is_empty();
        let open: Vec<_> = root.items("status_page").iter().filter(is_open).collect();

        // A section is public if its page is public. Before version 1.13, uptime-kuma had only one
        // status page, without a row in the table `status_page`. An empty `status_page_id` refers
        // to that page.
        let is_public = |section: &&Foreign| {
            let page = section.text("status_page_id");
            let is_on_only_page = page.is_empty() && open.len() <= 1;
            section.is_on("public")
                && (is_on_only_page || open.iter().any(|it| it.text("id") == page))
        };

        let all_sections = Rows::of(root, "group", "id");
        let mut sections = Vec::new();
        for ids in tables.linked(root.items("monitor_group"), "group_id") {
            let linked = ids.iter().filter_map(|id| all_sections.row(id));
            sections.push(linked.filter(is_public).collect());
        }

        // Reserve the names of uptime-kuma's tags and monitor groups, which become groups of
        // checks. Further groups are created later for the status pages. If such a group reused one
        // of these names, its page would also show the unrelated checks of that name's group.
        let tags = root.items("tag").iter().map(|tag| tag.text("name").to_owned());
        let reserved =
            (0..tables.monitors.rows.len()).map(|place| tables.group_path(place)).chain(tags);
        let taken = reserved.map(|it| one_line(it.trim(), NAME_BYTES_MAX).to_lowercase()).collect();

        Self { open, sections, groups: BTreeMap::new(), taken }
    }

    /// Whether the monitor at index `place` belongs on quorate's main public page. It does if
    /// uptime-kuma has at most one public status page, and a public section lists the monitor.
    pub(super) fn is_on_main_page(&self, place: usize) -> bool {
        self.open.len() <= 1 && !self.sections[place].is_empty()
    }

    /// Sets the group of `check`, which was converted from the monitor at index `place`. `path`
    /// names the uptime-kuma groups that contain the monitor.
    pub(super) fn set_group(&mut self, check: &mut EntryDraft, place: usize, path: &str) {
        let sections = self.sections[place].clone();
        let Some(first) = sections.first() else {
            check.group(path);
            return;
        };

        let section = first.text("name").trim();
        let pages: BTreeSet<_> = sections.iter().map(|it| it.text("status_page_id")).collect();
        if pages.len() < sections.len() {
            check.note("it is in several sections of a status page, which now lists it once");
        }

        // With at most one status page, the check goes on quorate's main public page, whatever its
        // group is called. Name the group `path`, or `section` if `path` is empty. (`group` ignores
        // an empty name.)
        if self.open.len() <= 1 {
            check.group(section).group(path);
            return;
        }

        let page = self.open.iter().find(|it| pages.contains(it.text("id")));
        // Choose the group's name. A group that appears on only one status page is named after that
        // page. A group that appears on several pages gets the neutral name `Shared`, because the
        // pages may belong to different customers, who must not see each other's page titles.
        let wanted = if pages.len() == 1
            && let Some(page) = page
        {
            format!("{} / {section}", page.text("title").trim())
        } else if sections.iter().all(|it| it.text("name").trim() == section) {
            format!("Shared / {section}")
        } else {
            "Shared".to_owned()
        };

        let is_shared = pages.len() > 1;
        let key = GroupKey { wanted_name: wanted.clone(), pages };
        let group = self.groups.entry(key).or_insert_with(|| PageGroup {
            weight: first.number("weight").unwrap_or(0),
            name: unique(&wanted, &mut self.taken),
        });
        let group = group.name.as_str();

        if is_shared {
            check.note(&format!("each of its status pages shows it under the heading `{group}`"));
        }
        if !path.is_empty() {
            check.note_lost(&format!("its group `{path}`, since its status page needs `{group}`"));
        }
        check.group(group);
    }

    /// Adds the pages to `conversion`. Call this only after every check has got its group.
    pub(super) fn add(&self, tables: &Tables<'_>, conversion: &mut Conversion) {
        for (monitor, sections) in tables.monitors.rows.iter().zip(&self.sections) {
            if monitor.text("type") == "group" && !sections.is_empty() {
                let note =
                    "no page shows it, since a page lists checks and not the state of a group";
                conversion.notes.add("group", monitor.text("name"), note);
            }
        }

        for page in &self.open {
            let title = page.text("title");
            let mut entry = EntryDraft::default();
            note_losses(page, conversion);
            if self.open.len() == 1 {
                entry.copy(page, "title=title text=description");
                conversion.settings(EntryDraft::default().nest("public", &mut entry));
                continue;
            }

            let page_groups =
                self.groups.iter().filter(|(key, _)| key.pages.contains(page.text("id")));
            let sorted: BTreeSet<&PageGroup> = page_groups.map(|(_, group)| group).collect();
            let mut groups: Vec<String> = sorted.iter().map(|group| group.name.clone()).collect();

            // The page names `assets` and `badge` are reserved, so append `_` to them. That cannot
            // collide with another page, because a slug has only letters, digits and hyphens
            // (`checkSlug` in status-page-socket-handler.js).
            let slug = page.text("slug");
            let name = if is_among(slug, "assets badge") { &format!("{slug}_") } else { slug };

            // A page in quorate must list at least one group. For an empty page, make up a group
            // name that no check uses.
            if groups.is_empty() {
                groups.push(unique(&format!("{slug} / Services"), &mut self.taken.clone()));
            }

            entry.text("name", name).list("group", &groups);
            entry.copy(page, "title=title text=description");
            entry.note(&format!("it moves from /status/{slug} to /public/{name}/"));
            conversion.page(title, entry);
        }
    }
}

/// Adds notes that the logo and the footer of `page` are not converted. The logo cannot be imported
/// because the database holds only its path (in the column `icon`), not the image.
fn note_losses(page: &Foreign, conversion: &mut Conversion) {
    let parts = [("icon", "its logo; set `logo`"), ("footer_text", "its footer; add it to `text`")];
    for (column, what) in parts {
        // /icon.svg is uptime-kuma's default logo.
        if !["", "/icon.svg"].contains(&page.text(column)) {
            let note = format!("not converted: {what}");
            conversion.notes.add("status page", page.text("title"), &note);
        }
    }
}

/// Returns an unused group name, which is `wanted` with a number appended if necessary, and adds it
/// to `taken`.
fn unique(wanted: &str, taken: &mut BTreeSet<String>) -> String {
    // Shorten the name to leave room for a suffix such as ` 2`, with up to four digits.
    let base = one_line(wanted, NAME_BYTES_MAX - " 1000".len());
    let mut name = base.trim().to_owned();
    let mut number = 1;
    while !taken.insert(name.to_lowercase()) {
        number += 1;
        name = format!("{} {number}", base.trim());
    }
    name
}

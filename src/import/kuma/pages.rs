//! Converts status pages. A page (`status_page`) has sections (`group`), which list monitors
//! (`monitor_group`). A single page becomes the main public page, and several become `pages`.
//!
//! A check has one group, and a page shows whole groups. So with several pages, two monitors get the
//! same group only if the same pages show them.

use std::collections::{BTreeMap, BTreeSet};

use quorate_alerting::config::NAME_BYTES_MAX;
use quorate_protocol::text::one_line;

use super::{Rows, Tables};
use crate::conversion::Conversion;
use crate::draft::EntryDraft;
use crate::foreign::{Foreign, is_among};

pub(super) struct StatusPages<'a> {
    /// The pages that everybody may see.
    open: Vec<&'a Foreign>,
    /// For each monitor, the sections that show it.
    sections: Vec<Vec<&'a Foreign>>,
    /// The group for each wanted name and set of pages, with the weight of its section.
    groups: BTreeMap<(String, BTreeSet<&'a str>), (u64, String)>,
    /// The names that other groups have or may get, in lower case.
    taken: BTreeSet<String>,
}

impl<'a> StatusPages<'a> {
    pub(super) fn of(root: &'a Foreign, tables: &Tables<'a>) -> Self {
        let is_open = |it: &&Foreign| !it.is_off("published") && it.text("password").is_empty();
        let open: Vec<_> = root.items("status_page").iter().filter(is_open).collect();
        // Before 1.13 there is one status page, which has no row.
        let is_public = |section: &&Foreign| {
            let page = section.text("status_page_id");
            let is_only = page.is_empty() && open.len() <= 1;
            section.is_on("public") && (is_only || open.iter().any(|it| it.text("id") == page))
        };
        let rows = Rows::of(root, "group", "id");
        let shown = tables.linked(root.items("monitor_group"), "group_id").into_iter();
        let sections =
            shown.map(|ids| ids.iter().filter_map(|id| rows.row(id)).filter(is_public).collect());
        let sections = sections.collect();
        let tags = root.items("tag").iter().map(|tag| tag.text("name").to_owned());
        let others = (0..tables.monitors.0.len()).map(|place| tables.group_path(place)).chain(tags);
        let taken = others.map(|it| one_line(it.trim(), NAME_BYTES_MAX).to_lowercase()).collect();
        Self { open, sections, groups: BTreeMap::new(), taken }
    }

    /// Whether the monitor at `place` belongs on the main public page.
    pub(super) fn is_on_main_page(&self, place: usize) -> bool {
        self.open.len() <= 1 && !self.sections[place].is_empty()
    }

    /// Sets the group of the monitor at `place`, which is in the groups `path` of uptime-kuma.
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
        if self.open.len() <= 1 {
            check.group(section).group(path);
            return;
        }
        let page = self.open.iter().find(|it| pages.contains(it.text("id")));
        // The heading of a shared group must not name one customer to another.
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
        let (_, group) = self.groups.entry((wanted.clone(), pages)).or_insert_with(|| {
            (first.number("weight").unwrap_or(0), unique(&wanted, &mut self.taken))
        });
        if is_shared {
            check.note(&format!("each of its status pages shows it under the heading `{group}`"));
        }
        if !path.is_empty() {
            check.lose(&format!("its group `{path}`, since its status page needs `{group}`"));
        }
        check.group(group);
    }

    /// Adds the pages, after all checks have their groups.
    pub(super) fn add(&self, tables: &Tables<'_>, conversion: &mut Conversion) {
        for (monitor, sections) in tables.monitors.0.iter().zip(&self.sections) {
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
            let own = self.groups.iter().filter(|((_, pages), _)| pages.contains(page.text("id")));
            let own: BTreeSet<_> = own.map(|(_, group)| group.clone()).collect();
            let mut groups: Vec<_> = own.into_iter().map(|(_, name)| name).collect();
            // A slug has letters, digits and hyphens (`checkSlug` in status-page-socket-handler.js).
            let slug = page.text("slug");
            let name = if is_among(slug, "assets badge") { &format!("{slug}_") } else { slug };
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

/// An uploaded logo is a file beside the database, and `icon` has only its path.
fn note_losses(page: &Foreign, conversion: &mut Conversion) {
    let parts = [("icon", "its logo; set `logo`"), ("footer_text", "its footer; add it to `text`")];
    for (column, what) in parts {
        if !["", "/icon.svg"].contains(&page.text(column)) {
            let note = format!("not converted: {what}");
            conversion.notes.add("status page", page.text("title"), &note);
        }
    }
}

/// Takes `wanted` as the name of a group, with a number if necessary.
fn unique(wanted: &str, taken: &mut BTreeSet<String>) -> String {
    let base = one_line(wanted, NAME_BYTES_MAX - " 1000".len());
    let mut name = base.trim().to_owned();
    let mut number = 1;
    while !taken.insert(name.to_lowercase()) {
        number += 1;
        name = format!("{} {number}", base.trim());
    }
    name
}

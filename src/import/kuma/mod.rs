//! Converts the database of uptime-kuma 1.x or 2.x (db/knex_init_db.js and db/knex_migrations), or
//! a backup of 1.x, which is first brought into the form of the database.

mod monitors;
mod notifications;
mod maintenance;
mod pages;

use std::collections::BTreeMap;
use std::mem;

use self::pages::StatusPages;
use super::conversion::Conversion;
use super::draft::EntryDraft;
use super::foreign::{Foreign, is_among};
use super::urls;

/// The tables that are read. `sqlite3 -json` does not name them, so each has a column by which its
/// rows are recognized, in this order.
pub(super) const TABLES: [(&str, &str); 14] = [
    ("monitor", "maxretries"),
    ("notification", "config"),
    ("monitor_notification", "notification_id"),
    ("maintenance", "strategy"),
    ("monitor_maintenance", "maintenance_id"),
    ("monitor_tag", "tag_id"),
    ("tag", "color"),
    ("status_page", "slug"),
    ("monitor_group", "group_id"),
    ("group", "public"),
    ("proxy", "auth"),
    ("docker_host", "docker_daemon"),
    ("domain_expiry", "expiry"),
    ("setting", "key"),
];
/// The columns that hold JSON.
const JSON_COLUMNS: &str =
    "accepted_statuscodes conditions rabbitmq_nodes config weekdays days_of_month";
/// Most groups around a monitor. It ends a cycle.
const DEPTH_MAX: usize = 32;

/// The rows of a table, and the place of each by its id.
struct Rows<'a>(&'a [Foreign], BTreeMap<String, usize>);

impl<'a> Rows<'a> {
    fn of(root: &'a Foreign, table: &str, id: &str) -> Self {
        let rows = root.items(table);
        Self(rows, Foreign::places(rows, id))
    }

    fn place(&self, id: &str) -> Option<usize> {
        self.1.get(id).copied().filter(|_| !id.is_empty())
    }

    fn row(&self, id: &str) -> Option<&'a Foreign> {
        self.place(id).map(|place| &self.0[place])
    }
}

struct Tables<'a> {
    monitors: Rows<'a>,
    proxies: Rows<'a>,
    docker_hosts: Rows<'a>,
    settings: Rows<'a>,
    /// How long before a certificate expires the first notification is sent.
    certificate_days: String,
}

impl<'a> Tables<'a> {
    fn of(root: &'a Foreign) -> Self {
        let [monitors, proxies, docker_hosts] =
            ["monitor", "proxy", "docker_host"].map(|table| Rows::of(root, table, "id"));
        let (settings, certificate_days) = (Rows::of(root, "setting", "key"), String::new());
        let tables = Self { monitors, proxies, docker_hosts, settings, certificate_days };
        Self { certificate_days: tables.days("tlsExpiryNotifyDays"), ..tables }
    }

    fn setting(&self, key: &str) -> Option<Foreign> {
        Foreign::json(self.settings.row(key)?.text("value"))
    }

    /// The longest of the periods in a setting, whose default is 7, 14 and 21 days.
    fn days(&self, key: &str) -> String {
        let days = self.setting(key).unwrap_or_default().children;
        format!(
            "{}d",
            days.iter().filter_map(|it| it.value.parse::<u64>().ok()).max().unwrap_or(21)
        )
    }

    /// For each monitor, the values of `column` in the rows of `links` that refer to it.
    fn linked(&self, links: &'a [Foreign], column: &str) -> Vec<Vec<&'a str>> {
        let mut values = vec![Vec::new(); self.monitors.0.len()];
        for link in links {
            if let Some(place) = self.monitors.place(link.text("monitor_id")) {
                values[place].push(link.text(column));
            }
        }
        values
    }

    /// The names of the groups around the monitor at `place`, as the name of one group.
    fn group_path(&self, place: usize) -> String {
        let name = |it: &usize| self.monitors.0[*it].text("name").trim();
        let names: Vec<_> = self.lineage(place).iter().map(name).collect();
        names[..names.len() - 1].join(" / ")
    }

    /// The places of the groups around the monitor at `place`, from the outermost, and its own.
    fn lineage(&self, place: usize) -> Vec<usize> {
        let parent = |place: &usize| self.monitors.place(self.monitors.0[*place].text("parent"));
        let mut places: Vec<_> =
            std::iter::successors(Some(place), parent).take(DEPTH_MAX).collect();
        places.reverse();
        places
    }
}

pub(super) fn is_recognized(root: &Foreign) -> bool {
    let is_monitor = |row: &Foreign| row.key.is_empty() && row.has(TABLES[0].1);
    root.has("monitorList") || root.has("notificationList") || root.children.iter().any(is_monitor)
}

pub(super) fn convert(root: &mut Foreign, conversion: &mut Conversion) {
    let is_backup = root.has("monitorList");
    arrange(root);
    root.ignore("version");
    if !is_backup && !root.has("notification") {
        conversion
            .notes
            .add_general("the file: it has no notifications, so no check has a contact");
    }
    for row in root.items("notification") {
        let config = row.find("config").unwrap_or(row);
        let drafted = notifications::contact(config);
        conversion.contact(config, [row.text("id"), row.text("name")], drafted);
    }
    let (tables, windows) = (Tables::of(root), Rows::of(root, "maintenance", "id"));
    let mut pages = StatusPages::of(root, &tables);
    let names = add_checks(root, &tables, &mut pages, conversion);
    let mut covered = vec![Vec::new(); windows.0.len()];
    let linked = tables.linked(root.items("monitor_maintenance"), "maintenance_id");
    for (place, name) in names {
        let ids = tables.lineage(place).into_iter().flat_map(|it| &linked[it]);
        for window in ids.filter_map(|id| windows.place(id)) {
            if covered[window].last() != Some(&name) {
                covered[window].push(name.clone());
            }
        }
    }
    let zone = tables.setting("serverTimezone").unwrap_or_default().value;
    for (row, checks) in windows.0.iter().zip(covered).filter(|it| !it.1.is_empty()) {
        if let Some(drafted) = maintenance::window(row, &zone).transpose() {
            conversion.silence(row.text("title"), drafted, &checks);
        }
    }
    pages.add(&tables, conversion);
}

/// Adds the monitors, and returns the place and the name of each that became a check.
fn add_checks(
    root: &Foreign,
    tables: &Tables<'_>,
    pages: &mut StatusPages<'_>,
    conversion: &mut Conversion,
) -> Vec<(usize, String)> {
    let tags = Rows::of(root, "tag", "id");
    let mut notified = tables.linked(root.items("monitor_notification"), "notification_id");
    let tagged = tables.linked(root.items("monitor_tag"), "tag_id");
    let mut domains = Rows::of(root, "domain_expiry", "domain");
    let (all, mut names) = (tables.monitors.0, Vec::new());
    for (monitor, ids) in all.iter().zip(&mut notified) {
        let chosen = monitor.items("notification_idlist").iter().filter(|it| it.value != "false");
        ids.extend(chosen.map(|it| if it.key.is_empty() { &*it.value } else { &*it.key }));
    }
    for (place, monitor) in all.iter().enumerate().filter(|it| it.1.text("type") != "group") {
        // A group is down while one of its monitors is, so its contacts are theirs too.
        let lineage = tables.lineage(place);
        let notify: Vec<_> =
            lineage.iter().flat_map(|it| &notified[*it]).map(|id| ("", *id)).collect();
        let is_paused = lineage.iter().any(|it| all[*it].is_off("active"));
        let own_tags =
            tagged[place].iter().filter_map(|id| tags.row(id)).chain(monitor.items("tags"));
        let own_tags: Vec<_> = own_tags.map(|tag| tag.text("name")).collect();
        let drafted = monitors::check(monitor, tables).map(|mut check| {
            pages.set_group(&mut check, place, &tables.group_path(place));
            check.tags(&own_tags);
            check.description(monitor.text("description"));
            check.switch("public", pages.is_on_main_page(place)).switch("paused", is_paused);
            check
        });
        let name = conversion.check(monitor.text("name"), monitor, drafted, &notify);
        names.extend(name.map(|name| (place, name)));
        if !is_paused && let Some(domain) = domain(monitor, &mut domains) {
            let mut check = EntryDraft::default();
            check
                .text("domain", &domain)
                .text("expires_in", &tables.days("domainExpiryNotifyDays"));
            conversion.check(&format!("{domain} domain"), &Foreign::default(), Ok(check), &notify);
        }
    }
    names
}

/// The registered domain that `monitor` watches, if uptime-kuma has found its date. Each is
/// returned once.
fn domain(monitor: &Foreign, domains: &mut Rows<'_>) -> Option<String> {
    let has_url = is_among(monitor.text("type"), "http keyword json-query real-browser");
    let target = urls::name_of(monitor.text(if has_url { "url" } else { "hostname" }).trim());
    let mut name = target.split(['/', ':']).next()?;
    monitor.is_on("domain_expiry_notification").then_some(())?;
    while domains.row(name).is_none_or(|row| row.text("expiry").is_empty()) {
        name = name.split_once('.')?.1;
    }
    domains.1.remove(name);
    Some(name.to_owned())
}

/// Makes `root` a mapping of tables, with the database's names of columns, and their JSON parsed.
fn arrange(root: &mut Foreign) {
    for mut child in mem::take(&mut root.children) {
        if let Some(table) = child.key.strip_suffix("List") {
            child.key = table.to_owned();
        } else if child.key.is_empty() {
            let Some((table, _)) = TABLES.iter().find(|it| child.has(it.1)) else { continue };
            let row = mem::replace(&mut child, Foreign::named(table));
            child.children.push(row);
        }
        root.children.push(child);
    }
    root.coalesce();
    for column in
        root.children.iter_mut().flat_map(|it| &mut it.children).flat_map(|it| &mut it.children)
    {
        let (mut key, mut is_in_word) = (String::new(), false);
        for character in column.key.trim_end_matches("_json").chars() {
            key.extend((is_in_word && character.is_ascii_uppercase()).then_some('_'));
            key.push(character.to_ascii_lowercase());
            is_in_word = character.is_ascii_lowercase();
        }
        if is_among(&key, JSON_COLUMNS)
            && let Some(parsed) = Foreign::json(&column.value)
        {
            *column = parsed;
        }
        column.key = key;
    }
}

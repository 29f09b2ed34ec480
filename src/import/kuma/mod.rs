//! Converts the database of uptime-kuma 1.x or 2.x (db/knex_init_db.js and db/knex_migrations), or
//! a backup of 1.x, which is first brought into the form of the database.

mod monitors;
mod schedule;
mod http;
mod response;
mod expiry;
mod recipients;
mod notifications;
mod liquid;
mod maintenance;
mod pages;

use std::collections::BTreeMap;
use std::mem;

use self::expiry::WarningDays;
use self::pages::StatusPages;
use self::recipients::Recipients;
use super::conversion::Conversion;
use super::foreign::{Foreign, is_among};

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
        if id.is_empty() { None } else { self.1.get(id).copied() }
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
    certificate_days: WarningDays,
}

impl<'a> Tables<'a> {
    fn of(root: &'a Foreign) -> Self {
        let [monitors, proxies, docker_hosts] =
            ["monitor", "proxy", "docker_host"].map(|table| Rows::of(root, table, "id"));
        let settings = Rows::of(root, "setting", "key");
        let certificate_days = WarningDays::default();
        let tables = Self { monitors, proxies, docker_hosts, settings, certificate_days };
        Self { certificate_days: WarningDays::of(&tables, "tlsExpiryNotifyDays"), ..tables }
    }

    fn setting(&self, key: &str) -> Option<Foreign> {
        Foreign::json(self.settings.row(key)?.text("value"))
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
    let tables = Tables::of(root);
    let windows = Rows::of(root, "maintenance", "id");
    let recipients = Recipients::of(root, &tables);
    for row in root.items("notification") {
        let config = row.find("config").unwrap_or(row);
        let mut drafted = notifications::contact(config);
        if let Ok(contact) = &mut drafted {
            contact.seconds("repeat", Some(recipients.repeat_s(row.text("id"))));
        }
        conversion.contact(config, [row.text("id"), row.text("name")], drafted);
    }
    let mut pages = StatusPages::of(root, &tables);
    let names = add_checks(root, &tables, &recipients, &mut pages, conversion);
    expiry::add_domains(root, &tables, &recipients, conversion);
    recipients.note_groups(conversion);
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
            for note in drafted.iter().flat_map(|it| &it.notes) {
                conversion.notes.add("maintenance window", row.text("title"), note);
            }
            conversion.silence(row.text("title"), drafted, &checks);
        }
    }
    pages.add(&tables, conversion);
    if is_backup {
        conversion.lose("maintenance and status pages, which a backup lacks; kuma.db has them");
    }
    if tables.monitors.0.iter().any(|it| is_among(it.text("type"), "http keyword json-query")) {
        conversion.notes.add_general(
            "the file: the default User-Agent is now quorate/VERSION; change firewall rules that \
             admit Uptime-Kuma by its name",
        );
    }
}

/// Adds the monitors, and returns the place and the name of each that became a check.
fn add_checks(
    root: &Foreign,
    tables: &Tables<'_>,
    recipients: &Recipients<'_>,
    pages: &mut StatusPages<'_>,
    conversion: &mut Conversion,
) -> Vec<(usize, String)> {
    let tags = Rows::of(root, "tag", "id");
    let tagged = tables.linked(root.items("monitor_tag"), "tag_id");
    let windows = Rows::of(root, "maintenance", "id");
    let maintained = tables.linked(root.items("monitor_maintenance"), "maintenance_id");
    let all = tables.monitors.0;
    let mut names = Vec::new();
    let mut certificates = Vec::new();
    for (place, monitor) in all.iter().enumerate().filter(|it| it.1.text("type") != "group") {
        let ids = tables.lineage(place).into_iter().flat_map(|it| &maintained[it]);
        let manual = ids.filter_map(|id| windows.row(id)).find(|it| maintenance::is_manual(it));
        // Pausing a group does not stop its monitors (`pauseMonitor` in server/server.js).
        let is_paused = monitor.is_off("active") || manual.is_some();
        let own_tags =
            tagged[place].iter().filter_map(|id| tags.row(id)).chain(monitor.items("tags"));
        let own_tags: Vec<_> = own_tags.map(|tag| tag.text("name")).collect();
        let drafted = monitors::check(monitor, tables).map(|mut check| {
            pages.set_group(&mut check, place, &tables.group_path(place));
            check.tags(&own_tags);
            check.description(monitor.text("description"));
            check.switch("public", pages.is_on_main_page(place)).switch("paused", is_paused);
            recipients.note_reminders(&mut check, place);
            if let Some(title) = manual.map(|it| it.text("title")) {
                check.note(&format!("paused for the maintenance `{title}`; resume it afterwards"));
            }
            check
        });
        let notify = recipients.of_outage(place);
        let days = &tables.certificate_days;
        let certificate = drafted.as_ref().ok().and_then(|it| days.certificate_check(monitor, it));
        let name = conversion.check(monitor.text("name"), monitor, drafted, &notify);
        let Some(name) = name else { continue };
        certificates.extend(certificate.map(|check| (place, name.clone(), check)));
        names.push((place, name));
    }
    // These come last, so that they take neither the name nor the room of a monitor.
    for (place, site, check) in certificates {
        let notify: Vec<_> = recipients.own(place).iter().map(|id| ("", *id)).collect();
        let name =
            conversion.dependent_check(&format!("{site} certificate"), &site, check, &notify);
        names.extend(name.map(|name| (place, name)));
    }
    names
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
        let mut key = String::new();
        let mut is_in_word = false;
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

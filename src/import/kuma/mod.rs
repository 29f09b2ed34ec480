//! Converts the database of uptime-kuma 1.x or 2.x (see its db/knex_init_db.js and
//! db/knex_migrations). A JSON backup of 1.x is first rearranged into the tables of the database.
//!
//! uptime-kuma's *monitors* become checks, and its *notifications* become contacts. A group is a
//! monitor of the type `group`. Monitors are identified by their *place*, which is their index in
//! the table of monitors.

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

/// The tables to read, each with a column by which its rows are recognized. The output of `sqlite3
/// -json` does not say which table a row comes from. So this list is searched in order, and the
/// first column that the row has determines its table.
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
/// The maximum nesting depth of groups. The limit also ends the search if the groups form a cycle.
const DEPTH_MAX: usize = 32;

/// The rows of a database table, with an index for looking them up by id.
struct Rows<'a> {
    rows: &'a [Foreign],
    /// The position in `rows` for each id.
    places: BTreeMap<String, usize>,
}

impl<'a> Rows<'a> {
    /// Reads `table` from `root`, and indexes its rows by the column `id`.
    fn of(root: &'a Foreign, table: &str, id: &str) -> Self {
        let rows = root.items(table);
        Self { rows, places: Foreign::index_by_id(rows, id) }
    }

    fn place(&self, id: &str) -> Option<usize> {
        if id.is_empty() { None } else { self.places.get(id).copied() }
    }

    fn row(&self, id: &str) -> Option<&'a Foreign> {
        self.place(id).map(|place| &self.rows[place])
    }
}

/// The tables that the conversion of a monitor needs.
struct Tables<'a> {
    monitors: Rows<'a>,
    proxies: Rows<'a>,
    docker_hosts: Rows<'a>,
    settings: Rows<'a>,
    /// How many days before the expiry of a certificate uptime-kuma sends its warnings.
    certificate_days: WarningDays,
}

impl<'a> Tables<'a> {
    fn of(root: &'a Foreign) -> Self {
        let monitors = Rows::of(root, "monitor", "id");
        let proxies = Rows::of(root, "proxy", "id");
        let docker_hosts = Rows::of(root, "docker_host", "id");
        let settings = Rows::of(root, "setting", "key");

        // `WarningDays::of` needs a `Tables`. So first build one with a placeholder for
        // `certificate_days`, and then fill in the real value.
        let certificate_days = WarningDays::default();
        let tables = Self { monitors, proxies, docker_hosts, settings, certificate_days };
        Self { certificate_days: WarningDays::of(&tables, "tlsExpiryNotifyDays"), ..tables }
    }

    /// Returns the value of uptime-kuma's global setting `key`, which is stored as JSON.
    fn setting(&self, key: &str) -> Option<Foreign> {
        Foreign::json(self.settings.row(key)?.text("value"))
    }

    /// Resolves the join table `links`. Returns, for each monitor, the values of `column` in the
    /// rows that refer to that monitor.
    fn linked(&self, links: &'a [Foreign], column: &str) -> Vec<Vec<&'a str>> {
        let mut values = vec![Vec::new(); self.monitors.rows.len()];
        for link in links {
            if let Some(place) = self.monitors.place(link.text("monitor_id")) {
                values[place].push(link.text(column));
            }
        }
        values
    }

    /// Returns the names of the groups that contain the monitor at index `place`, in the form
    /// `outer / inner`.
    fn group_path(&self, place: usize) -> String {
        let name = |it: &usize| self.monitors.rows[*it].text("name").trim();
        let names: Vec<_> = self.lineage(place).iter().map(name).collect();
        names[..names.len() - 1].join(" / ")
    }

    /// Returns the indexes of the groups that contain the monitor at index `place`, outermost
    /// first, followed by `place` itself.
    fn lineage(&self, place: usize) -> Vec<usize> {
        let parent = |place: &usize| self.monitors.place(self.monitors.rows[*place].text("parent"));
        let mut places: Vec<_> =
            std::iter::successors(Some(place), parent).take(DEPTH_MAX).collect();
        places.reverse();
        places
    }
}

/// Whether `root` is a JSON backup, or a list of database rows that includes a monitor.
pub(super) fn is_recognized(root: &Foreign) -> bool {
    let (_, monitor_column) = TABLES[0];
    let is_monitor = |row: &Foreign| row.key.is_empty() && row.has(monitor_column);
    root.has("monitorList") || root.has("notificationList") || root.children.iter().any(is_monitor)
}

pub(super) fn convert(root: &mut Foreign, conversion: &mut Conversion) {
    let is_backup = root.has("monitorList");
    arrange(root);
    root.ignore("version");
    if !is_backup && !root.has("notification") {
        conversion.lacks_contacts = true;
        conversion.notes.add_general(
            "the file: it has no notifications, so the checks alert the default contacts",
        );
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

        // `isDefault` is the switch "Default enabled" in NotificationDialog.vue.
        let is_default = config.is_on("isDefault");
        let name = conversion.contact(config, [row.text("id"), row.text("name")], drafted);
        if is_default {
            conversion.marked_contacts.get_or_insert_default().extend(name);
        }
    }

    let mut pages = StatusPages::of(root, &tables);
    let names = add_checks(root, &tables, &recipients, &mut pages, conversion);
    expiry::add_domains(root, &tables, &recipients, conversion);
    recipients.note_groups(conversion);

    add_silences(root, &tables, &windows, names, conversion);

    pages.add(&tables, conversion);
    if is_backup {
        conversion
            .note_lost("maintenance and status pages, which a backup lacks; kuma.db has them");
    }
    if tables.monitors.rows.iter().any(|it| is_among(it.text("type"), "http keyword json-query")) {
        conversion.notes.add_general(
            "the file: the default User-Agent is now quorate/VERSION; change firewall rules that \
             admit Uptime-Kuma by its name",
        );
    }
}

/// Converts the maintenance `windows` into silences. `checks` has the monitor's index and the
/// check's name for each check that was added.
fn add_silences(
    root: &Foreign,
    tables: &Tables<'_>,
    windows: &Rows<'_>,
    checks: Vec<(usize, String)>,
    conversion: &mut Conversion,
) {
    // Find the checks that each window covers, directly or through a group.
    let mut checks_of_window = vec![Vec::new(); windows.rows.len()];
    let window_ids = tables.linked(root.items("monitor_maintenance"), "maintenance_id");
    for (place, name) in checks {
        let ids = tables.lineage(place).into_iter().flat_map(|it| &window_ids[it]);
        for window in ids.filter_map(|id| windows.place(id)) {
            // A maintenance window may cover a monitor both directly and through its group. List
            // the check only once.
            if checks_of_window[window].last() != Some(&name) {
                checks_of_window[window].push(name.clone());
            }
        }
    }

    let zone = tables.setting("serverTimezone").unwrap_or_default().value;
    for (row, covered) in windows.rows.iter().zip(checks_of_window) {
        if covered.is_empty() {
            continue;
        }
        // `window` returns `Ok(None)` if the maintenance window is inactive, manual or has ended.
        // Such a window needs no silence.
        let Some(drafted) = maintenance::window(row, &zone).transpose() else { continue };

        if let Ok(window) = &drafted {
            for note in &window.notes {
                conversion.notes.add("maintenance window", row.text("title"), note);
            }
        }
        conversion.silence(row.text("title"), drafted, &covered);
    }
}

/// Converts the monitors into checks. Returns the monitor's index and the check's name for each
/// check that was added.
fn add_checks(
    root: &Foreign,
    tables: &Tables<'_>,
    recipients: &Recipients<'_>,
    pages: &mut StatusPages<'_>,
    conversion: &mut Conversion,
) -> Vec<(usize, String)> {
    let tags = Rows::of(root, "tag", "id");
    let tag_ids = tables.linked(root.items("monitor_tag"), "tag_id");
    let windows = Rows::of(root, "maintenance", "id");
    let window_ids = tables.linked(root.items("monitor_maintenance"), "maintenance_id");

    let mut names = Vec::new();
    let mut certificates = Vec::new();
    for (place, monitor) in tables.monitors.rows.iter().enumerate() {
        if monitor.text("type") == "group" || conversion.skips_check(monitor.text("name")) {
            continue;
        }

        // A manual maintenance of the monitor, or of one of its groups, becomes a pause.
        let ids = tables.lineage(place).into_iter().flat_map(|it| &window_ids[it]);
        let manual_window =
            ids.filter_map(|id| windows.row(id)).find(|it| maintenance::is_manual(it));
        // Look only at the `active` flag of the monitor itself, not at that of its groups. In
        // uptime-kuma, pausing a group does not stop the monitors in it (`pauseMonitor` in
        // server/server.js).
        let is_paused = monitor.is_off("active") || manual_window.is_some();

        // A database links the tags through a table, whereas a backup lists them in the monitor.
        let own_tags =
            tag_ids[place].iter().filter_map(|id| tags.row(id)).chain(monitor.items("tags"));
        let own_tags: Vec<_> = own_tags.map(|tag| tag.text("name")).collect();

        let drafted = monitors::check(monitor, tables).map(|mut check| {
            pages.set_group(&mut check, place, &tables.group_path(place));
            check.tags(&own_tags);
            check.description(monitor.text("description"));
            check.switch("public", pages.is_on_main_page(place)).switch("paused", is_paused);
            recipients.note_reminders(&mut check, place);
            if let Some(title) = manual_window.map(|it| it.text("title")) {
                check.note(&format!("paused for the maintenance `{title}`; resume it afterwards"));
            }
            check
        });

        let notify = recipients.notified_of_outage(place);
        let days = &tables.certificate_days;
        let certificate = drafted.as_ref().ok().and_then(|it| days.certificate_check(monitor, it));
        let name = conversion.check(monitor.text("name"), monitor, drafted, &notify);
        let Some(name) = name else { continue };
        if let Some(check) = certificate {
            certificates.push((place, name.clone(), check));
        }
        names.push((place, name));
    }

    // Add the extra certificate checks last, so that the checks converted from monitors take
    // precedence if names collide or cluster.yaml reaches its size limit.
    for (place, site, check) in certificates {
        let notify: Vec<_> = recipients.own(place).iter().map(|id| ("", *id)).collect();
        let name =
            conversion.dependent_check(&format!("{site} certificate"), &site, check, &notify);
        names.extend(name.map(|name| (place, name)));
    }

    names
}

/// Normalizes a database dump or a backup into a mapping from table names to rows. Columns get the
/// names that they have in the database, and columns that hold JSON are parsed.
fn arrange(root: &mut Foreign) {
    for mut child in mem::take(&mut root.children) {
        if let Some(table) = child.key.strip_suffix("List") {
            // A backup has a list for each table, such as `monitorList`.
            child.key = table.to_owned();
        } else if child.key.is_empty() {
            // A database dump is a flat list of rows from all tables. Identify the row's table by
            // its columns, and wrap the row in a node with that table's name. `coalesce` later
            // merges the nodes that have the same name. Rows of unknown tables are dropped.
            let Some((table, _)) = TABLES.iter().find(|(_, column)| child.has(column)) else {
                continue;
            };
            let row = mem::replace(&mut child, Foreign::named(table));
            child.children.push(row);
        }
        root.children.push(child);
    }
    root.coalesce();

    let rows = root.children.iter_mut().flat_map(|table| &mut table.children);
    for column in rows.flat_map(|row| &mut row.children) {
        let key = snake_case(column.key.trim_end_matches("_json"));
        if is_among(&key, JSON_COLUMNS)
            && let Some(parsed) = Foreign::json(&column.value)
        {
            *column = parsed;
        }
        column.key = key;
    }
}

/// Converts the camel case of a backup, such as `ignoreTls`, to snake case.
fn snake_case(name: &str) -> String {
    let mut converted = String::new();
    let mut follows_lowercase = false;
    for character in name.chars() {
        if follows_lowercase && character.is_ascii_uppercase() {
            converted.push('_');
        }
        converted.push(character.to_ascii_lowercase());
        follows_lowercase = character.is_ascii_lowercase();
    }
    converted
}

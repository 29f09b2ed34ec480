//! Determines which notifications uptime-kuma sends when a monitor is down, and how often it
//! repeats them.
//!
//! A notification is sent only if it is linked to the monitor. `getNotificationList` in
//! server/model/monitor.js ignores the notification's columns `active` and `is_default`.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_settings::duration;

use super::Tables;
use crate::conversion::Conversion;
use crate::draft::EntryDraft;
use crate::foreign::Foreign;

/// The notifications of each monitor, which become the contacts of its check.
pub(super) struct Recipients<'a> {
    tables: &'a Tables<'a>,
    /// For each monitor, the ids of the notifications that are linked to it.
    links: Vec<Vec<&'a str>>,
    /// The interval between the reminders of each notification, in seconds. It is taken from the
    /// active monitors that use the notification. If their intervals differ, the value is 0, which
    /// turns reminders off.
    repeats: BTreeMap<&'a str, u64>,
}

impl<'a> Recipients<'a> {
    pub(super) fn of(root: &'a Foreign, tables: &'a Tables<'a>) -> Self {
        let mut links = tables.linked(root.items("monitor_notification"), "notification_id");
        let mut repeats = BTreeMap::new();
        for (monitor, ids) in tables.monitors.rows.iter().zip(&mut links) {
            // A backup has no join table. It lists the ids in the monitor, either as the items of a
            // list, or as the keys of a mapping such as `{"1": true}`.
            let chosen = monitor.items("notification_idlist").iter().filter(|it| it.is_set());
            ids.extend(chosen.map(|it| if it.key.is_empty() { &*it.value } else { &*it.key }));

            let period = resend_s(monitor);
            if ids.is_empty() || monitor.is_off("active") {
                continue;
            }
            for id in ids.iter() {
                // In uptime-kuma, each monitor has its own reminder interval. In quorate, the
                // interval (`repeat`) belongs to the contact. If monitors with different intervals
                // share a contact, use 0, which turns reminders off.
                let common = repeats.entry(*id).or_insert(period);
                if *common != period {
                    *common = 0;
                }
            }
        }

        Self { tables, links, repeats }
    }

    /// Returns the interval between the reminders of `notification` in seconds, or 0 for none.
    pub(super) fn repeat_s(&self, notification: &str) -> u64 {
        self.repeats.get(notification).copied().unwrap_or(0)
    }

    /// Returns the notifications that are linked directly to the monitor at index `place`, without
    /// those of its groups.
    pub(super) fn own(&self, place: usize) -> &[&'a str] {
        &self.links[place]
    }

    /// Returns the ids of the notifications that are sent if the monitor at index `place` is down.
    /// That includes the notifications of its groups. Each id is paired with an empty prefix, as
    /// `Conversion::check` expects.
    pub(super) fn notified_of_outage(&self, place: usize) -> Vec<(&'static str, &'a str)> {
        self.affected(place).iter().flat_map(|it| self.own(*it)).map(|id| ("", *id)).collect()
    }

    /// Adds a note to `check` if quorate will send its reminders at a different interval than
    /// uptime-kuma did. `place` is the index of the monitor from which `check` was converted.
    pub(super) fn note_reminders(&self, check: &mut EntryDraft, place: usize) {
        for place in self.affected(place) {
            let period = resend_s(&self.tables.monitors.rows[place]);
            if period > 0 && self.own(place).iter().any(|id| self.repeat_s(id) != period) {
                let period = duration::show(Duration::from_secs(period));
                check.note_lost(&format!(
                    "resending, which other checks of its contact do not share; give it a contact \
                     with `repeat: {period}`"
                ));
            }
        }
    }

    /// Adds notes on how quorate's alerts differ from those of uptime-kuma's group monitors.
    pub(super) fn note_groups(&self, conversion: &mut Conversion) {
        let all = self.tables.monitors.rows.iter().zip(&self.links);
        for (group, ids) in all.filter(|(monitor, _)| monitor.text("type") == "group") {
            let note = if group.is_off("active") {
                "it is paused, so its contacts are not alerted; uptime-kuma still runs the \
                 monitors in it, although its pages and backups show them as paused"
            } else if group.is_on("upside_down") {
                "not converted: its alerts, since a group cannot be upside down"
            } else if ids.is_empty() {
                continue;
            } else {
                "its contacts now get the outages and warnings of each check in it, without the \
                 group's retries, and not one alert for the group"
            };
            conversion.notes.add("group", group.text("name"), note);
        }
    }

    /// Returns the indexes of the groups that go down if the monitor at index `place` goes down,
    /// followed by `place` itself.
    ///
    /// An outage spreads outward through the enclosing groups, until it meets a group that is
    /// inverted (`upside_down`) or paused. That group and the groups around it stay up. For a
    /// paused group, the reason is that its parent ignores paused members
    /// (server/monitor-types/group.js).
    fn affected(&self, place: usize) -> Vec<usize> {
        let mut lineage = self.tables.lineage(place);
        let is_barrier = |index: &usize| {
            let group = &self.tables.monitors.rows[*index];
            *index != place && (group.is_off("active") || group.is_on("upside_down"))
        };

        // `lineage` lists the monitor's groups from the outermost inward, and then the monitor. An
        // outage does not get past a paused or upside-down group, so keep only what follows the
        // last such group.
        let first_affected = lineage.iter().rposition(is_barrier).map_or(0, |at| at + 1);
        lineage.split_off(first_affected)
    }
}

/// Returns the interval between a monitor's reminders, in seconds. The column `resend_interval` is
/// not a time, but a number of failed probes.
fn resend_s(monitor: &Foreign) -> u64 {
    let count = monitor.number("resend_interval").unwrap_or(0);
    let interval_s = monitor.number("interval").unwrap_or(0);
    count.saturating_mul(interval_s)
}

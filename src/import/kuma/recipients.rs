//! Which notifications are sent when a monitor is down, and how often.
//!
//! Only the links of a monitor count: `getNotificationList` in server/model/monitor.js ignores the
//! columns `active` and `is_default` of a notification.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_config::settings::duration;

use super::Tables;
use crate::conversion::Conversion;
use crate::draft::EntryDraft;
use crate::foreign::Foreign;

pub(super) struct Recipients<'a> {
    tables: &'a Tables<'a>,
    /// The ids of the notifications of each monitor.
    links: Vec<Vec<&'a str>>,
    /// For each notification, the seconds between reminders if all its running monitors agree, or 0.
    repeats: BTreeMap<&'a str, u64>,
}

impl<'a> Recipients<'a> {
    pub(super) fn of(root: &'a Foreign, tables: &'a Tables<'a>) -> Self {
        let mut links = tables.linked(root.items("monitor_notification"), "notification_id");
        let mut repeats = BTreeMap::new();
        for (monitor, ids) in tables.monitors.0.iter().zip(&mut links) {
            let chosen = monitor.items("notification_idlist").iter().filter(|it| it.is_set());
            ids.extend(chosen.map(|it| if it.key.is_empty() { &*it.value } else { &*it.key }));
            let period = resend_s(monitor);
            if ids.is_empty() || monitor.is_off("active") {
                continue;
            }
            for id in ids.iter() {
                let common = repeats.entry(*id).or_insert(period);
                *common = if *common == period { period } else { 0 };
            }
        }
        Self { tables, links, repeats }
    }

    pub(super) fn repeat_s(&self, notification: &str) -> u64 {
        self.repeats.get(notification).copied().unwrap_or(0)
    }

    /// The notifications of the monitor at `place`, without those of its groups.
    pub(super) fn own(&self, place: usize) -> &[&'a str] {
        &self.links[place]
    }

    /// The notifications for an outage of the monitor at `place`.
    pub(super) fn of_outage(&self, place: usize) -> Vec<(&'static str, &'a str)> {
        self.affected(place).iter().flat_map(|it| self.own(*it)).map(|id| ("", *id)).collect()
    }

    /// Notes where the reminders of `check` differ from those of the monitor at `place`.
    pub(super) fn note_reminders(&self, check: &mut EntryDraft, place: usize) {
        for place in self.affected(place) {
            let period = resend_s(&self.tables.monitors.0[place]);
            if period > 0 && self.own(place).iter().any(|id| self.repeat_s(id) != period) {
                let period = duration::show(Duration::from_secs(period));
                check.lose(&format!(
                    "resending, which other checks of its contact do not share; give it a contact \
                     with `repeat: {period}`"
                ));
            }
        }
    }

    /// Notes how the alerts of groups change.
    pub(super) fn note_groups(&self, conversion: &mut Conversion) {
        let all = self.tables.monitors.0.iter().zip(&self.links);
        for (group, ids) in all.filter(|it| it.0.text("type") == "group") {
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

    /// The monitor at `place`, after the groups that are down with it. A group ignores a paused
    /// member (server/monitor-types/group.js).
    fn affected(&self, place: usize) -> Vec<usize> {
        let mut lineage = self.tables.lineage(place);
        let is_barrier = |it: &usize| {
            let group = &self.tables.monitors.0[*it];
            *it != place && (group.is_off("active") || group.is_on("upside_down"))
        };
        lineage.split_off(lineage.iter().rposition(is_barrier).map_or(0, |at| at + 1))
    }
}

/// `resend_interval` counts failed probes.
fn resend_s(monitor: &Foreign) -> u64 {
    let [count, interval] = ["resend_interval", "interval"].map(|it| monitor.number(it));
    count.unwrap_or(0).saturating_mul(interval.unwrap_or(0))
}

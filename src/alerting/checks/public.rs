//! Records what the public pages need beyond the incidents that cause alerts (M37):
//!
//! - A check that is down with its dependency has no such incident, but its visitors have an outage.
//! - A feed that has announced an incident must close it, even if its page loses the check.

use std::collections::BTreeSet;
use std::mem;
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;

use crate::checks::uplink;
use crate::config::MonitorConfig;
use crate::record::{Announcement, CheckState, Incident, OPEN_MAX, Record, Subject};

/// How long a feed names a check that its page has lost. Feed readers poll more often.
const CLOSED_FOR: Duration = Duration::from_hours(24);

/// Updates both records, after the checks have been evaluated.
pub(crate) fn update(
    record: &mut Record,
    config: &MonitorConfig,
    windows: &BTreeSet<Name>,
    now: WallTime,
) {
    end_dependent_outages(record, now);
    begin_dependent_outages(record, config, windows, now);
    close_announcements(record, config, now);
    add_announcements(record, config);
}

/// Moves the dependent outages that have ended to `Record::incidents`, from where they are archived.
fn end_dependent_outages(record: &mut Record, now: WallTime) {
    for mut outage in mem::take(&mut record.dependent_outages) {
        match record.states.get(&outage.subject).map(|it| (it.state, it.is_failing)) {
            None | Some((CheckState::Paused, _)) => outage.withdraw(now),
            Some((CheckState::Unreachable | CheckState::Unknown, false)) => {
                record.dependent_outages.push(outage);
                continue;
            }
            // The check has recovered, or has an outage of its own that continues this one.
            Some(_) => outage.ended = Some(now),
        }

        let index = record.incidents.partition_point(|it| it.number < outage.number);
        record.incidents.insert(index, outage);
    }
}

/// Begins an outage for each public check that has become unreachable, unless planned work or the
/// uplink explains that.
fn begin_dependent_outages(
    record: &mut Record,
    config: &MonitorConfig,
    windows: &BTreeSet<Name>,
    now: WallTime,
) {
    let is_new = |subject: &Subject| {
        subject.check().is_some_and(|name| config.pages.values().any(|it| it.checks.contains(name)))
            && record.dependent_outages.iter().all(|it| it.subject != *subject)
    };
    let unreachable = record.states.iter().filter(|(_, it)| it.state == CheckState::Unreachable);
    let mut new: Vec<_> =
        unreachable.map(|(subject, _)| subject).filter(|it| is_new(it)).cloned().collect();
    if new.is_empty() {
        return;
    }

    let mut excused = record.planned_work(config, windows.clone(), now);
    excused.extend(uplink::checks_behind(record, config));
    new.retain(|subject| subject.check().is_some_and(|name| !excused.contains(name)));
    new.truncate(OPEN_MAX.saturating_sub(record.dependent_outages.len()));

    for subject in new {
        let outage = Incident::new(record.next_number(now), subject, "".into(), now);
        record.dependent_outages.push(Incident { is_dependent: true, ..outage });
    }
}

/// Notes when a page has lost a check whose incident it had announced, and drops the announcements
/// that no feed needs any more.
fn close_announcements(record: &mut Record, config: &MonitorConfig, now: WallTime) {
    let mut announcements = mem::take(&mut record.announcements);
    let down: BTreeSet<_> = record.open_in_public().map(|(check, _)| check).collect();
    announcements.retain_mut(|announcement| {
        let Some(page) = config.pages.get(&announcement.page) else { return false };
        if !page.checks.contains(&announcement.check) {
            announcement.withdrawn.get_or_insert(now);
        }
        match announcement.withdrawn {
            Some(withdrawn) => now.since(withdrawn) < CLOSED_FOR,
            None => down.contains(&announcement.check),
        }
    });
    record.announcements = announcements;
}

fn add_announcements(record: &mut Record, config: &MonitorConfig) {
    let mut announcements = mem::take(&mut record.announcements);
    let open = announcements.iter().filter(|it| it.withdrawn.is_none());
    let mut known: BTreeSet<_> = open.map(|it| (it.page.clone(), it.check.clone())).collect();

    for (check, incident) in record.open_in_public() {
        for (page, _) in config.pages.iter().filter(|(_, it)| it.checks.contains(check)) {
            if announcements.len() < OPEN_MAX && known.insert((page.clone(), check.clone())) {
                announcements.push(Announcement {
                    page: page.clone(),
                    check: check.clone(),
                    incident: incident.number,
                    withdrawn: None,
                });
            }
        }
    }
    record.announcements = announcements;
}

impl Record {
    /// Returns the incidents that visitors would see as open, each with its check.
    fn open_in_public(&self) -> impl Iterator<Item = (&Name, &Incident)> {
        self.dependent_outages.iter().chain(self.open_incidents()).filter_map(|incident| {
            let (check, _, ended) = incident.public_span()?;
            ended.is_none().then_some((check, incident))
        })
    }
}

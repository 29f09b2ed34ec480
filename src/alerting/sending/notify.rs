//! Which notices each contact is owed: escalation, reminders, acknowledgements and silences (N2, N5).
//!
//! There is no queue of messages. What is due is the difference between an incident and what its
//! recipients were last told, so it survives every failover and silence.

use std::collections::BTreeSet;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;

use crate::checks::uplink;
use crate::config::{ContactPolicy, MonitorConfig};
use crate::mutant::{MonitorRule, keeps};
use crate::policy::{causes, retention, silences};
use crate::probing::schedule::FAILING_INTERVAL;
use crate::record::{ENDED_KEPT, Incident, NoticeKind, Recipient, Record, Retry, UNDELIVERED_MAX};

/// Whether an open `incident` does not describe its check at present, and so is neither repeated nor
/// escalated: a warning during an outage (M20), or a flapping check that is up (M5).
pub(crate) fn is_dormant(record: &Record, incident: &Incident) -> bool {
    let Some(state) = record.states.get(&incident.subject) else { return false };
    if incident.is_warning && state.is_failing && keeps(MonitorRule::QuietWarning) {
        return true;
    }
    incident.is_flapping
        && !state.has_problem(incident.is_warning)
        && keeps(MonitorRule::QuietFlapping)
}

/// Whether `incident` was flapping, and its check has not recovered from the failure that followed.
/// Its end would be taken for a recovery (R255).
pub(crate) fn awaits_success(record: &Record, incident: &Incident) -> bool {
    if !incident.is_flapping || !keeps(MonitorRule::RecoveryNeedsSuccess) {
        return false;
    }
    record.states.get(&incident.subject).is_some_and(|it| it.has_problem(incident.is_warning))
}

/// Adds the contacts whose time has come to each open incident. From then on they get its beginning
/// and its end, however soon it ends.
pub(crate) fn add_recipients(
    record: &mut Record,
    config: &MonitorConfig,
    windows: &BTreeSet<Name>,
    now: WallTime,
) {
    // A silenced outage of the uplink holds nothing back: no attempt would test the way out.
    let uplink = uplink::last_outage(record, config)
        .filter(|outage| !silences::is_silenced(record, outage, windows, now))
        .and_then(|outage| record.index_of(outage.number));
    // That outage goes first. It holds other incidents back only from its own recipients, and may
    // be newer than those incidents.
    for index in uplink.into_iter().chain(0..record.incidents.len()) {
        let incident = &record.incidents[index];
        if incident.ended.is_some()
            || is_acknowledged(incident)
            || is_dormant(record, incident)
            || silences::is_silenced(record, incident, windows, now)
            || awaits_probes_after_planned_work(config, incident, now)
        {
            continue;
        }
        let failing = config.contacts.keys().find(|name| incident.subject.is_contact(name));
        let told = failing.map(|name| told_of_contact(record, config, name));
        let named = incident.subject.contacts(config);
        for (name, contact) in &config.contacts {
            let incident = &record.incidents[index];
            let is_concerned = told.as_deref().or(named).is_some_and(|it| it.contains(name));
            let is_time =
                now.since(incident.since) >= contact.after || !keeps(MonitorRule::Escalation);
            if !is_concerned || !is_time || contact.is_paused {
                continue;
            }
            let is_held = uplink.is_some_and(|outage| {
                uplink::holds_back(record, config, &record.incidents[outage], incident, name, now)
            });
            if !is_held {
                record.incidents[index].add_recipient(name, now);
            }
        }
    }
}

/// Whether the planned work on `incident` has just ended, and its last probes may be much older.
/// The nodes probe again at that moment, and the target may have recovered long ago (M31).
fn awaits_probes_after_planned_work(
    config: &MonitorConfig,
    incident: &Incident,
    now: WallTime,
) -> bool {
    let Some(work_ended) = incident.overran else { return false };
    let Some(check) = incident.subject.check().and_then(|name| config.checks.get(name)) else {
        return false;
    };
    let is_rarely_probed = !check.nodes.is_empty() && check.every > FAILING_INTERVAL;
    is_rarely_probed
        && now.since(work_ended) < check.confirmation_time()
        && keeps(MonitorRule::ProbeAfterPlannedWork)
}

/// The notices that `recipient` has yet to get, in order, each with the time from which it is due.
pub(crate) fn pending(
    incident: &Incident,
    recipient: &Recipient,
    contact: &ContactPolicy,
) -> impl Iterator<Item = (NoticeKind, WallTime)> + use<> {
    let is_revived_outage = incident.ended.is_none()
        && recipient.told == Some(NoticeKind::Down)
        && is_revived(recipient);
    let beginning = if recipient.told.is_none() || is_revived_outage {
        Some((NoticeKind::Down, recipient.at))
    } else {
        None
    };
    let next = if is_revived_outage { None } else { follow_up(incident, recipient, contact) };
    beginning.into_iter().chain(next)
}

/// The notice that `recipient` is owed after the beginning of `incident`, and from when.
fn follow_up(
    incident: &Incident,
    recipient: &Recipient,
    contact: &ContactPolicy,
) -> Option<(NoticeKind, WallTime)> {
    let is_given_up = given_up_retry(recipient).is_some();
    if recipient.told == Some(NoticeKind::Up) {
        if is_given_up && is_revived(recipient) {
            return Some((NoticeKind::Up, recipient.at));
        }
        return None;
    }
    if let Some(ended) = incident.ended {
        let has_missed_beginning = recipient.told == Some(NoticeKind::Down)
            && is_given_up
            && recipient.unconfirmed.is_none();
        if has_missed_beginning || !contact.wants_recovery || !keeps(MonitorRule::Recovery) {
            return None;
        }
        return Some((NoticeKind::Up, ended));
    }
    // Acknowledgements and reminders are due only once the beginning was sent.
    recipient.told?;
    if is_acknowledged(incident) {
        if contact.wants_acknowledgement && !recipient.knows_acknowledgement {
            return Some((NoticeKind::Acknowledged, recipient.at));
        }
        return None;
    }
    if let Some(spread) = causes::untold(incident, recipient) {
        return Some((NoticeKind::StillDown, spread));
    }
    let repeat = contact.repeat?;
    Some((NoticeKind::StillDown, recipient.at.after(repeat)))
}

/// The failures of the last notice for `recipient`, if that notice was given up.
fn given_up_retry(recipient: &Recipient) -> Option<&Retry> {
    if !recipient.is_given_up {
        return None;
    }
    recipient.retry.as_ref().filter(|retry| recipient.told == Some(retry.kind))
}

/// Whether the last notice for `recipient` was given up, and is to be sent after all (N13).
fn is_revived(recipient: &Recipient) -> bool {
    // Release 0.6 kept no failures of a notice that it gave up.
    if recipient.retry.is_none() {
        return recipient.is_given_up;
    }
    given_up_retry(recipient).is_some_and(|retry| retry.pause_ms.is_some())
}

/// The contacts that are told that `failing` does not work (N3): its `otherwise` and those that
/// want to be, and if none of these works, all that have not declined.
fn told_of_contact(record: &Record, config: &MonitorConfig, failing: &Name) -> Vec<Name> {
    let otherwise = config.contacts.get(failing).and_then(|it| it.otherwise.as_ref());
    let others = config.contacts.iter().filter(|(name, contact)| {
        *name != failing && !contact.is_paused && contact.wants_failing_contacts != Some(false)
    });
    let first = others.clone().filter(|(name, contact)| {
        contact.wants_failing_contacts == Some(true) || Some(*name) == otherwise
    });
    let first: Vec<_> = first.map(|(name, _)| name.clone()).collect();
    if first.iter().any(|name| !record.is_failing(name)) {
        return first;
    }
    others.map(|(name, _)| name.clone()).collect()
}

fn is_acknowledged(incident: &Incident) -> bool {
    incident.acknowledged.is_some() && keeps(MonitorRule::Acknowledgement)
}

/// Keeps the record within its limits (N1): drops incidents that all recipients have received (M18), and
/// undelivered ones if there are too many. Those are counted as given up.
pub(crate) fn prune(record: &mut Record, config: &MonitorConfig) {
    // The outage of the uplink may hold other incidents back, so it is never dropped (M28).
    let uplink = uplink::last_outage(record, config).map(|it| it.number);
    let Record { incidents, contacts, .. } = record;
    let kept_max = if config.keeps_record() { ENDED_KEPT } else { 0 };
    if incidents.len() <= kept_max {
        return;
    }
    let mut is_kept = vec![true; incidents.len()];
    let mut delivered = 0;
    let mut undelivered = 0;
    for index in retention::by_priority(incidents) {
        let incident = &incidents[index];
        let is_delivered = contacts.iter().all(|it| count_owed(config, incident, &it.name) == 0);
        let is_beyond = if is_delivered {
            delivered += 1;
            delivered > kept_max
        } else {
            undelivered += 1;
            undelivered > UNDELIVERED_MAX
        };
        let mut sending = contacts.iter().flat_map(|contact| &contact.sending);
        if !is_beyond
            || uplink == Some(incident.number)
            || sending.any(|(number, _)| *number == incident.number)
        {
            continue;
        }
        is_kept[index] = false;
        for contact in contacts.iter_mut() {
            contact.given_up += count_owed(config, incident, &contact.name);
        }
    }
    let mut is_kept = is_kept.into_iter();
    incidents.retain(|_| is_kept.next() == Some(true));
}

/// How many notices about `incident` the contact `name` has yet to get.
fn count_owed(config: &MonitorConfig, incident: &Incident, name: &Name) -> u64 {
    let Some(recipient) = incident.recipient(name) else { return 0 };
    let Some(contact) = config.contacts.get(name) else { return 0 };
    pending(incident, recipient, contact).count() as u64
}

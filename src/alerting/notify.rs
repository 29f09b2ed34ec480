//! Which notices each contact is owed: escalation, reminders, acknowledgements and silences (N2, N5).
//!
//! There is no queue of messages. What is due is the difference between an incident and what its
//! recipients were last told, so it survives every failover and silence.

use std::collections::BTreeSet;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;

use crate::config::{ContactPolicy, MonitorConfig};
use crate::mutant::{MonitorRule, keeps};
use crate::record::{ENDED_KEPT, Incident, NoticeKind, Recipient, Record, UNDELIVERED_MAX};
use crate::{retention, spreading, uplink};

/// Whether nothing may be sent about `incident`. `windows` are the checks that are in a maintenance
/// window of cluster.yaml (N5).
pub(super) fn is_silenced(
    record: &Record,
    incident: &Incident,
    windows: &BTreeSet<Name>,
    now: WallTime,
) -> bool {
    incident.subject.silence_name().is_some_and(|name| is_name_silenced(record, name, windows, now))
}

/// Whether a silence or a maintenance window covers the check or voter of that name.
pub(super) fn is_name_silenced(
    record: &Record,
    name: &str,
    windows: &BTreeSet<Name>,
    now: WallTime,
) -> bool {
    (windows.contains(name) || record.silence_of(name, now).is_some())
        && keeps(MonitorRule::Silences)
}

/// Whether an open `incident` does not describe its check at present, and so is neither repeated nor
/// escalated: a warning during an outage (M20), or a flapping check that is up (M5).
pub(super) fn is_dormant(record: &Record, incident: &Incident) -> bool {
    record.states.get(&incident.subject).is_some_and(|state| {
        let (goes_on, _) = state.state_changes(incident.is_warning);
        incident.is_warning && state.is_failing && keeps(MonitorRule::QuietWarning)
            || incident.is_flapping && !goes_on && keeps(MonitorRule::QuietFlapping)
    })
}

/// Whether `incident` was flapping, and its check has not recovered from the failure that followed.
/// Its end would be taken for a recovery (R255).
pub(super) fn awaits_success(record: &Record, incident: &Incident) -> bool {
    incident.is_flapping
        && record
            .states
            .get(&incident.subject)
            .is_some_and(|it| it.state_changes(incident.is_warning).0)
        && keeps(MonitorRule::RecoveryNeedsSuccess)
}

/// Adds the contacts whose time has come to each open incident. From then on they get its beginning
/// and its end, however soon it ends.
pub(super) fn add_recipients(
    record: &mut Record,
    config: &MonitorConfig,
    windows: &BTreeSet<Name>,
    now: WallTime,
) {
    // While it is silenced, no attempt finds out whether a contact can be reached.
    let uplink = uplink::last_outage(record, config);
    let uplink = uplink.filter(|it| !is_silenced(record, it, windows, now)).map(|it| it.number);
    let uplink = uplink.and_then(|number| record.index_of(number));
    // It holds the others back only from its own recipients, and may be newer than they are.
    for index in uplink.into_iter().chain(0..record.incidents.len()) {
        let incident = &record.incidents[index];
        if incident.ended.is_some()
            || is_acknowledged(incident)
            || is_dormant(record, incident)
            || is_silenced(record, incident, windows, now)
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
            let is_held = |outage: usize| {
                uplink::holds_back(record, config, &record.incidents[outage], incident, name, now)
            };
            if is_concerned && is_time && !contact.is_paused && !uplink.is_some_and(is_held) {
                add_recipient(&mut record.incidents[index], name, now);
            }
        }
    }
}

/// Adds the default contacts to an incident that has ended before it became known.
pub(super) fn add_recipients_of_ended(
    incident: &mut Incident,
    config: &MonitorConfig,
    now: WallTime,
) {
    let lasted = incident.ended.unwrap_or(now).since(incident.since);
    for name in &config.watch.notify {
        if config.contacts.get(name).is_some_and(|it| !it.is_paused && it.after <= lasted) {
            add_recipient(incident, name, now);
        }
    }
}

/// Makes `contact` a recipient of `incident`, unless it is one.
pub(super) fn add_recipient(incident: &mut Incident, contact: &Name, now: WallTime) {
    if incident.recipient(contact).is_none() {
        let new = Recipient { contact: contact.clone(), at: now, ..Recipient::default() };
        incident.recipients.push(new);
    }
}

/// The notices that `recipient` has yet to get, in order, each with the time from which it is due.
pub(super) fn pending(
    incident: &Incident,
    recipient: &Recipient,
    contact: &ContactPolicy,
) -> impl Iterator<Item = (NoticeKind, WallTime)> + use<> {
    let given_up = recipient
        .retry
        .as_ref()
        .filter(|it| recipient.is_given_up && recipient.told == Some(it.kind));
    // What was given up is sent after all, as long as it is true (N13). Release 0.6 left no retry.
    let is_revived = recipient.is_given_up
        && recipient
            .retry
            .as_ref()
            .is_none_or(|_| given_up.is_some_and(|it| it.pause_ms.is_some()));
    let at = recipient.at;
    let (first, next) = match (incident.ended, recipient.told) {
        (None, None) => (Some((NoticeKind::Down, at)), None),
        (None, Some(NoticeKind::Down)) if is_revived => (Some((NoticeKind::Down, at)), None),
        (_, Some(NoticeKind::Up)) => {
            (None, given_up.filter(|_| is_revived).map(|_| (NoticeKind::Up, at)))
        }
        (Some(_), Some(NoticeKind::Down))
            if given_up.is_some() && recipient.unconfirmed.is_none() =>
        {
            (None, None)
        }
        (Some(ended), told) => {
            let is_wanted = contact.wants_recovery && keeps(MonitorRule::Recovery);
            (
                told.is_none().then_some((NoticeKind::Down, at)),
                is_wanted.then_some((NoticeKind::Up, ended)),
            )
        }
        (None, Some(_)) if is_acknowledged(incident) => {
            let is_wanted = contact.wants_acknowledgement && !recipient.knows_acknowledgement;
            (None, is_wanted.then_some((NoticeKind::Acknowledged, at)))
        }
        (None, Some(_)) => {
            let due = spreading::untold(incident, recipient);
            let due = due.or(contact.repeat.map(|it| at.after(it)));
            (None, due.map(|it| (NoticeKind::StillDown, it)))
        }
    };
    first.into_iter().chain(next)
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
    match first.iter().all(|name| record.is_failing(name)) {
        true => others.map(|(name, _)| name.clone()).collect(),
        false => first,
    }
}

fn is_acknowledged(incident: &Incident) -> bool {
    incident.acknowledged.is_some() && keeps(MonitorRule::Acknowledgement)
}

/// Keeps the record within its limits (N1): drops incidents that all recipients have received (M18), and
/// undelivered ones if there are too many. Those are counted as given up.
pub(super) fn prune(record: &mut Record, config: &MonitorConfig) {
    // It may hold other incidents back, so a crowd of their ends must not displace it (M28).
    let uplink = uplink::last_outage(record, config).map(|it| it.number);
    let Record { incidents, contacts, .. } = record;
    let kept_max = if config.keeps_record() { ENDED_KEPT } else { 0 };
    if incidents.len() <= kept_max {
        return;
    }
    let owed = |incident: &Incident, name: &Name| {
        let both = incident.recipient(name).zip(config.contacts.get(name));
        both.map_or(0, |(recipient, contact)| pending(incident, recipient, contact).count() as u64)
    };
    let mut is_kept = vec![true; incidents.len()];
    let (mut delivered, mut undelivered) = (0, 0);
    for index in retention::by_priority(incidents) {
        let incident = &incidents[index];
        let is_beyond = if contacts.iter().all(|contact| owed(incident, &contact.name) == 0) {
            delivered += 1;
            delivered > kept_max
        } else {
            undelivered += 1;
            undelivered > UNDELIVERED_MAX
        };
        let mut sending = contacts.iter().flat_map(|contact| &contact.sending);
        if is_beyond
            && uplink != Some(incident.number)
            && !sending.any(|(number, _)| *number == incident.number)
        {
            is_kept[index] = false;
            contacts.iter_mut().for_each(|it| it.given_up += owed(incident, &it.name));
        }
    }
    let mut is_kept = is_kept.into_iter();
    incidents.retain(|_| is_kept.next() == Some(true));
}

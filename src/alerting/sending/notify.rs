//! Works out which notices each contact is owed, taking into account escalation, reminders,
//! acknowledgements and silences (N2, N5).
//!
//! There is no queue of messages. The due notices are computed from the difference between an
//! incident and what its recipients were last told. So no failover or silence can lose a notice.
//!
//! - `add_recipients` makes a contact a *recipient* of an incident, once it is time to alert that
//!   contact.
//! - `pending` lists the notices that a recipient has yet to get.
//! - `prune` drops ended incidents from the record.
//!
//! The parent module has a diagram of the states of a notice, and explains the terms *given up*,
//! *revived* and *unconfirmed*. `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use std::collections::BTreeSet;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;

use crate::checks::uplink;
use crate::config::{ContactPolicy, MonitorConfig};
use crate::mutant::{MonitorRule, keeps};
use crate::policy::{causes, retention, silences};
use crate::probing::schedule::FAILING_INTERVAL;
use crate::record::{ENDED_KEPT, Incident, NoticeKind, Recipient, Record, Retry, UNDELIVERED_MAX};

/// Returns whether the open `incident` does not describe the current state of its check. Such an
/// incident causes no reminders and is not escalated.
///
/// This applies to a warning while the check is down (M20), and to a flapping check while it is up
/// (M5).
pub(crate) fn is_dormant(record: &Record, incident: &Incident) -> bool {
    let Some(state) = record.states.get(&incident.subject) else { return false };
    if incident.is_warning && state.is_failing && keeps(MonitorRule::QuietWarning) {
        return true;
    }

    incident.is_flapping
        && !state.has_problem(incident.is_warning)
        && keeps(MonitorRule::QuietFlapping)
}

/// Returns whether `incident` is about a flapping check that is currently failing. If the incident
/// ends in this state, the notice about its end has to wait, because contacts would mistake it for
/// a recovery (R255).
pub(crate) fn awaits_success(record: &Record, incident: &Incident) -> bool {
    if !incident.is_flapping || !keeps(MonitorRule::RecoveryNeedsSuccess) {
        return false;
    }
    record.states.get(&incident.subject).is_some_and(|state| state.has_problem(incident.is_warning))
}

/// Adds to each open incident the contacts that are due to be alerted.
///
/// Once a contact is a recipient, it is owed the beginning and the end of the incident, however
/// soon the incident ends. `windows` names the checks that are in a maintenance window.
pub(crate) fn add_recipients(
    record: &mut Record,
    config: &MonitorConfig,
    windows: &BTreeSet<Name>,
    now: WallTime,
) {
    // Find the latest uplink outage, if any. Alerts about other incidents may be held back until
    // the alert about this outage has been delivered (M28). Ignore a silenced outage, because its
    // alert would never be sent.
    let uplink_index = uplink::last_outage(record, config)
        .filter(|outage| !silences::is_silenced(record, outage, windows, now))
        .and_then(|outage| record.index_of(outage.number));

    // Handle the incident about the uplink first, even if it is newer than the others. An alert
    // about another incident is held back only from the recipients of the uplink incident, so these
    // recipients must be added first.
    for index in uplink_index.into_iter().chain(0..record.incidents.len()) {
        let incident = &record.incidents[index];
        if !may_get_recipients(record, config, incident, windows, now) {
            continue;
        }

        // An incident about a failing contact goes to other contacts. Any other incident goes to
        // the contacts that are configured for its subject.
        let failing_contact = config.contacts.keys().find(|name| incident.subject.is_contact(name));
        let concerned: Vec<Name> = match failing_contact {
            Some(name) => contacts_to_alert_about(record, config, name),
            None => incident.subject.contacts(config).unwrap_or_default().to_vec(),
        };

        for (name, contact) in &config.contacts {
            let incident = &record.incidents[index];
            let is_concerned = concerned.contains(name);
            let has_delay_passed =
                now.since(incident.since) >= contact.after || !keeps(MonitorRule::Escalation);
            if !is_concerned || !has_delay_passed || contact.is_paused {
                continue;
            }

            let is_held_back = uplink_index.is_some_and(|outage_index| {
                let outage = &record.incidents[outage_index];
                uplink::holds_back(record, config, outage, incident, name, now)
            });
            if !is_held_back {
                record.incidents[index].add_recipient(name, now);
            }
        }
    }
}

/// Returns whether further contacts may be alerted to `incident` at present.
fn may_get_recipients(
    record: &Record,
    config: &MonitorConfig,
    incident: &Incident,
    windows: &BTreeSet<Name>,
    now: WallTime,
) -> bool {
    incident.ended.is_none()
        && !is_acknowledged(incident)
        && !is_dormant(record, incident)
        && !silences::is_silenced(record, incident, windows, now)
        && !awaits_probes_after_planned_work(config, incident, now)
}

/// Returns whether the alert about `incident` must wait for new probes, because planned work on its
/// check has just ended (M31).
///
/// If the check is rarely probed, its last results may be old, and the target may have recovered
/// long ago. The nodes probe again when the work ends.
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

/// Returns the notices about `incident` that `recipient` has yet to get, in order, each with the
/// time at which it becomes due.
///
/// There are at most two: the first alert (`Down`), and one notice that follows it.
pub(crate) fn pending(
    incident: &Incident,
    recipient: &Recipient,
    contact: &ContactPolicy,
) -> impl Iterator<Item = (NoticeKind, WallTime)> + use<> {
    // `beginning` is the incident's first alert (`Down`), if that is due. It is due in two cases:
    // - It was never sent.
    // - It was given up, but has since been scheduled for another try (*revived*), and the incident
    //   is still open (N13).
    let is_beginning_revived = incident.ended.is_none()
        && recipient.told == Some(NoticeKind::Down)
        && is_revived(recipient);
    let beginning = if recipient.told.is_none() || is_beginning_revived {
        Some((NoticeKind::Down, recipient.at))
    } else {
        None
    };

    // If the first alert was given up and is now being tried again, send no further notice until
    // that alert has been delivered.
    let next = if is_beginning_revived { None } else { follow_up(incident, recipient, contact) };
    beginning.into_iter().chain(next)
}

/// Returns the next notice that `recipient` must get after the first alert about `incident`, and
/// the time at which that notice becomes due.
fn follow_up(
    incident: &Incident,
    recipient: &Recipient,
    contact: &ContactPolicy,
) -> Option<(NoticeKind, WallTime)> {
    let is_given_up = given_up_retry(recipient).is_some();

    // The recovery (`Up`) is an incident's last notice, so nothing follows it. It is only due again
    // if it was given up and has since been scheduled for another try (N13).
    if recipient.told == Some(NoticeKind::Up) {
        if is_given_up && is_revived(recipient) {
            return Some((NoticeKind::Up, recipient.at));
        }
        return None;
    }

    // Send a recovery only if the contact may have received the first alert. This includes an alert
    // that was sent but never confirmed by the provider.
    if let Some(ended) = incident.ended {
        let has_missed_beginning = recipient.told == Some(NoticeKind::Down)
            && is_given_up
            && recipient.unconfirmed.is_none();
        if has_missed_beginning || !contact.wants_recovery || !keeps(MonitorRule::Recovery) {
            return None;
        }
        return Some((NoticeKind::Up, ended));
    }

    // The incident is open. No acknowledgement or reminder is due before the first alert has been
    // delivered or given up, which sets `told`.
    recipient.told?;

    // An acknowledgement is reported once, and stops the reminders (N5).
    if is_acknowledged(incident) {
        if contact.wants_acknowledgement && !recipient.knows_acknowledgement {
            return Some((NoticeKind::Acknowledged, recipient.at));
        }
        return None;
    }

    // If the incident has got worse since the last notice, a reminder is due immediately.
    if let Some(worsened_at) = causes::unreported_spread(incident, recipient) {
        return Some((NoticeKind::StillDown, worsened_at));
    }

    let repeat = contact.repeat?;
    Some((NoticeKind::StillDown, recipient.at.after(repeat)))
}

/// Returns the retry state of the last notice for `recipient`, if that notice was given up.
fn given_up_retry(recipient: &Recipient) -> Option<&Retry> {
    if !recipient.is_given_up {
        return None;
    }
    recipient.retry.as_ref().filter(|retry| recipient.told == Some(retry.kind))
}

/// Returns whether the last notice for `recipient` was given up, but is scheduled for another try
/// (N13).
fn is_revived(recipient: &Recipient) -> bool {
    // Release 0.6 stored no retry state for a notice that it gave up. If the record has such a
    // notice, try it again.
    if recipient.retry.is_none() {
        return recipient.is_given_up;
    }
    given_up_retry(recipient).is_some_and(|retry| retry.pause_ms.is_some())
}

/// Returns the contacts to alert when deliveries to the contact `failing` do not work (N3).
///
/// The first choice is the fallback (`otherwise`) of `failing`, together with the contacts that
/// have opted in with `failing_contacts`. If none of them works, the result is every other contact
/// that has not opted out. Paused contacts are never included.
fn contacts_to_alert_about(record: &Record, config: &MonitorConfig, failing: &Name) -> Vec<Name> {
    let fallback = config.contacts.get(failing).and_then(|contact| contact.otherwise.as_ref());
    let eligible = config.contacts.iter().filter(|(name, contact)| {
        *name != failing && !contact.is_paused && contact.wants_failing_contacts != Some(false)
    });

    let first_choice: Vec<_> = eligible
        .clone()
        .filter(|(name, contact)| {
            contact.wants_failing_contacts == Some(true) || Some(*name) == fallback
        })
        .map(|(name, _)| name.clone())
        .collect();
    if first_choice.iter().any(|name| !record.is_failing(name)) {
        return first_choice;
    }

    eligible.map(|(name, _)| name.clone()).collect()
}

fn is_acknowledged(incident: &Incident) -> bool {
    incident.acknowledged.is_some() && keeps(MonitorRule::Acknowledgement)
}

/// Drops the least important ended incidents, so that the record stays within its limits (N1, M18).
///
/// There is one limit for incidents whose notices have all been sent, and another for incidents
/// with pending notices. The pending notices of a dropped incident are counted as given up.
pub(crate) fn prune(record: &mut Record, config: &MonitorConfig) {
    let uplink_number = uplink::last_outage(record, config).map(|outage| outage.number);
    let Record { incidents, contacts, .. } = record;
    let delivered_max = if config.keeps_record() { ENDED_KEPT } else { 0 };
    if incidents.len() <= delivered_max {
        return;
    }

    // Go through the ended incidents, the most important first. Incidents with and without
    // undelivered notices have separate limits. Mark those beyond their limit to be dropped.
    let mut is_kept = vec![true; incidents.len()];
    let mut delivered = 0;
    let mut undelivered = 0;
    for index in retention::by_priority(incidents) {
        let incident = &incidents[index];
        let is_delivered =
            contacts.iter().all(|contact| count_pending(config, incident, &contact.name) == 0);
        let exceeds_limit = if is_delivered {
            delivered += 1;
            delivered > delivered_max
        } else {
            undelivered += 1;
            undelivered > UNDELIVERED_MAX
        };
        if !exceeds_limit {
            continue;
        }

        // Never drop the last uplink outage, which may hold other incidents back (M28), or an
        // incident that has a notice in flight. `sending` lists the notices of all of a contact's
        // messages, except for acknowledgements.
        let mut in_flight = contacts.iter().flat_map(|contact| &contact.sending);
        if uplink_number == Some(incident.number)
            || in_flight.any(|(number, _)| *number == incident.number)
        {
            continue;
        }

        is_kept[index] = false;
        for contact in contacts.iter_mut() {
            contact.given_up += count_pending(config, incident, &contact.name);
        }
    }

    // `retain` visits the incidents in order, so each takes the next flag of `is_kept`.
    let mut is_kept = is_kept.into_iter();
    incidents.retain(|_| is_kept.next() == Some(true));
}

/// Returns how many notices about `incident` the contact `name` has yet to get.
fn count_pending(config: &MonitorConfig, incident: &Incident, name: &Name) -> u64 {
    let Some(recipient) = incident.recipient(name) else { return 0 };
    let Some(contact) = config.contacts.get(name) else { return 0 };
    pending(incident, recipient, contact).count() as u64
}

//! Avoids duplicate alerts when both sides of a network partition (a *cut*) notice it (M10).
//!
//! For example, the master runs in a house, a witness node runs elsewhere, and the house loses its
//! Internet connection. The master opens an incident about the witness, and later about the
//! contacts that it cannot reach. The witness alerts that it has lost the master. Usually only the
//! witness is able to send.
//!
//! When the connection returns, the contacts receive a recovery for the witness's alert. They are
//! not also notified of the master's incidents, which describe the same event.
//!
//! In the same way, one alert about the lost connection replaces those about the sites behind it
//! (M35).

use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;

use crate::checks::inferred_uplink;
use crate::mutant::{MonitorRule, keeps};
use crate::record::{Incident, Recipient, Record, Subject};
use crate::time::in_words;

/// How long the master waits for a reconnected voter to hand over the lost-quorum alert that the
/// voter raised while it was cut off.
const HANDED_OVER_WITHIN: Duration = Duration::from_secs(10);
/// The two sides of a network partition are assumed to notice the partition within this time of
/// each other.
const NOTICED_WITHIN: Duration = Duration::from_secs(30);

/// Returns the incidents about unreachable voters that may stem from the same network partition as
/// `incident`.
///
/// If `incident` is itself about an unreachable voter, it is the only result. If it is about a
/// failing contact, the results are the voter incidents that were open when the contact began to
/// fail.
fn related_losses<'a>(
    record: &'a Record,
    incident: &'a Incident,
) -> impl Iterator<Item = &'a Incident> {
    let is_about_contact = matches!(incident.subject, Subject::Contact(_));
    let losses = record.incidents.iter().filter(|it| matches!(it.subject, Subject::Node(_)));
    losses.filter(move |loss| {
        let began_during_loss = loss.since <= incident.since
            && loss.ended.is_none_or(|end| incident.since < end.after(HANDED_OVER_WITHIN));
        loss.number == incident.number || (is_about_contact && began_during_loss)
    })
}

/// Returns whether `incident` may have been caused by the master losing its Internet connection.
/// That is possible if it is about an unreachable voter, or about a contact that began to fail
/// while a voter was unreachable.
pub(crate) fn may_be_due_to_cut(record: &Record, incident: &Incident) -> bool {
    related_losses(record, incident).next().is_some()
}

/// Returns whether the master should briefly hold back the first notice about `incident`, to avoid
/// a duplicate alert.
///
/// It does so if a network partition may have caused the incident, and the voter on the other side
/// has only just reconnected. That voter may be about to report that it has already alerted
/// `recipient`.
pub(crate) fn awaits_other_side(
    record: &Record,
    incident: &Incident,
    recipient: &Recipient,
    now: WallTime,
) -> bool {
    // `loss` is the master's incident about an unreachable voter, and ends when the voter
    // reconnects. Shortly afterwards, the voter hands over any alert that it raised while it was
    // cut off. `merge_sides` processes that alert and sets `loss.title`, so a missing title means
    // that no alert has arrived yet.
    let has_just_ended = |loss: &Incident| {
        loss.title.is_none() && loss.ended.is_some_and(|end| now.since(end) < HANDED_OVER_WITHIN)
    };

    recipient.told.is_none()
        && related_losses(record, incident).any(has_just_ended)
        && keeps(MonitorRule::OneAlertPerCut)
}

/// Ends the master's incidents that were caused only by a network partition, and gives them a title
/// that states how long the subject was unreachable.
///
/// The voters on the other side of the partition may have sent their own alert about it. If a
/// contact has received that alert and has not heard of the master's incident yet, the contact is
/// removed from the incident's recipients. This avoids a second alert about the same event.
pub(crate) fn merge_sides(record: &mut Record, now: WallTime) {
    if !keeps(MonitorRule::OneAlertPerCut) {
        return;
    }

    for index in 0..record.incidents.len() {
        let incident = &record.incidents[index];
        let Some(alert) = alert_that_explains(record, incident, now) else { continue };

        // Find the contacts that have received the alert from the other side of the partition, but
        // no notice about this incident.
        let mut informed: Vec<Name> = Vec::new();
        for recipient in &incident.recipients {
            if has_reached(alert, &recipient.contact) && !may_know(record, incident, recipient) {
                informed.push(recipient.contact.clone());
            }
        }

        let incident = &mut record.incidents[index];
        incident.recipients.retain(|recipient| !informed.contains(&recipient.contact));
        let span = in_words(incident.ended.get_or_insert(now).since(incident.since));
        let title = format!("{} was unreachable for {span}", incident.subject);
        incident.title.get_or_insert_with(|| title.into());
    }
}

/// Takes back the unsent alerts about the outages that an inferred outage of the uplink explains.
/// While that outage lasts, their contacts become its recipients instead (M35).
///
/// If none of these outages has ended with that of the uplink, the uplink was not their cause. Its
/// own alert is then taken back.
pub(crate) fn replace_alerts_behind_uplink(record: &mut Record, now: WallTime) {
    let Some(uplink) = inferred_uplink::last_outage(record) else { return };
    let Some(uplink_index) = record.index_of(uplink.number) else { return };
    let since = uplink.since;
    let is_explained =
        |it: &Incident| it.is_behind_uplink && it.ended.is_none_or(|end| end >= since);

    if !inferred_uplink::is_recent(uplink, now) {
        let has_recovered = |it: &Incident| it.ended.is_some() && is_explained(it);
        if !record.incidents.iter().any(has_recovered) && keeps(MonitorRule::UplinkNeedsRecovery) {
            take_back_alerts(record, uplink_index);
        }
        return;
    }

    for index in 0..record.incidents.len() {
        if !is_explained(&record.incidents[index]) {
            continue;
        }
        let contacts = take_back_alerts(record, index);
        let uplink = &mut record.incidents[uplink_index];
        if uplink.ended.is_none() {
            contacts.iter().for_each(|contact| uplink.add_recipient(contact, now));
        }
    }
}

/// Removes the recipients of the incident at `index` that cannot know of it, and returns them. A
/// message that only waits for the next voter is dropped for this, and its other notices are due again.
fn take_back_alerts(record: &mut Record, index: usize) -> Vec<Name> {
    let number = record.incidents[index].number;
    for contact in &mut record.contacts {
        contact.messages.retain(|message| {
            let is_unsent = message.attempt.is_none() && !message.is_repetition;
            !is_unsent || message.notices.iter().all(|(other, _)| *other != number)
        });
    }

    let incident = &record.incidents[index];
    let unaware = incident.recipients.iter().filter(|it| !may_know(record, incident, it));
    let unaware: Vec<Name> = unaware.map(|it| it.contact.clone()).collect();
    record.incidents[index].recipients.retain(|it| !unaware.contains(&it.contact));
    unaware
}

/// If a network partition caused the master's `incident`, returns the alert that the voters on the
/// other side raised about that partition. Returns `None` otherwise.
fn alert_that_explains<'a>(
    record: &'a Record,
    incident: &'a Incident,
    now: WallTime,
) -> Option<&'a Incident> {
    let alert =
        related_losses(record, incident).find_map(|loss| alert_of_other_side(record, loss))?;
    let Subject::Contact(contact) = &incident.subject else { return Some(alert) };

    // The incident is about failed deliveries to `contact`. The network partition explains these
    // failures only if both conditions hold:
    // - The other side of the partition was able to deliver `alert` to this contact.
    // - The partition ended less than `NOTICED_WITHIN` ago. A contact that still fails after that
    //   time has another problem.
    let is_just_back = alert.ended.is_some_and(|end| now.since(end) < NOTICED_WITHIN);
    if has_reached(alert, contact) && is_just_back { Some(alert) } else { None }
}

/// Returns the lost-quorum alert that a voter raised while a network partition separated it from
/// the master, if there is one.
///
/// `loss` is the master's ended incident about that voter. The alert must come from the voter's
/// side of the partition, and must cover the same period as `loss`.
fn alert_of_other_side<'a>(record: &'a Record, loss: &Incident) -> Option<&'a Incident> {
    let Subject::Node(voter) = &loss.subject else { return None };
    if loss.is_withdrawn {
        return None;
    }

    let ended = loss.ended?;
    record.incidents.iter().find(|alert| {
        let is_from_voters_side =
            matches!(alert.subject, Subject::Quorum(_)) && alert.seen_by.contains(voter);

        // `loss` is the incident about the unreachable voter, and `alert` must span the same
        // period. The two sides of a network partition do not notice it at the same moment, so
        // allow a tolerance of `NOTICED_WITHIN` at each end.
        let began_in_time = alert.since <= loss.since.after(NOTICED_WITHIN);
        let lasted_long_enough =
            alert.ended.is_some_and(|end| end > loss.since && end.after(NOTICED_WITHIN) >= ended);
        is_from_voters_side && began_in_time && lasted_long_enough
    })
}

/// Returns whether `alert` was delivered to `contact`.
fn has_reached(alert: &Incident, contact: &Name) -> bool {
    alert.recipient(contact).is_some_and(Recipient::was_reached)
}

/// Returns whether a notice about `incident` may have reached `recipient`, or is being sent to it.
fn may_know(record: &Record, incident: &Incident, recipient: &Recipient) -> bool {
    let contacts = record.contacts.iter().filter(|state| state.name == recipient.contact);
    let mut messages = contacts.flat_map(|state| &state.messages);
    let is_being_sent = messages
        .any(|message| message.notices.iter().any(|(number, _)| *number == incident.number));
    recipient.told.is_some() || recipient.unconfirmed.is_some() || is_being_sent
}

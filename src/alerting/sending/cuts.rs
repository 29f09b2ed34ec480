//! One alert for a cut that both sides have noticed (M10).
//!
//! When the line of a house drops, the master inside opens an incident about the witness outside,
//! and later about the contacts that it cannot reach. The witness alerts that it has lost the master.
//! Usually only the witness can send. After the return, its alert gets a recovery, and the master's
//! incidents are news to none of its contacts.

use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;

use crate::mutant::{MonitorRule, keeps};
use crate::record::{Incident, Recipient, Record, Subject};
use crate::time::in_words;

/// The time in which a voter that has returned hands its alert to the master.
const HANDED_OVER_WITHIN: Duration = Duration::from_secs(10);
/// Both sides notice a cut within this time of each other.
const NOTICED_WITHIN: Duration = Duration::from_secs(30);

/// The incidents about lost voters whose cause may be that of `incident`: the incident itself, or
/// those during which a contact began to fail.
fn related_losses<'a>(
    record: &'a Record,
    incident: &'a Incident,
) -> impl Iterator<Item = &'a Incident> {
    let is_contact = matches!(incident.subject, Subject::Contact(_));
    record.incidents.iter().filter(move |loss| {
        let is_meanwhile = loss.since <= incident.since
            && loss.ended.is_none_or(|end| incident.since < end.after(HANDED_OVER_WITHIN));
        matches!(loss.subject, Subject::Node(_))
            && (loss.number == incident.number || is_contact && is_meanwhile)
    })
}

/// Whether a drop of the master's line may be the cause of `incident`.
pub(crate) fn may_be_due_to_cut(record: &Record, incident: &Incident) -> bool {
    related_losses(record, incident).next().is_some()
}

/// Whether `incident` may be due to a cut from which a voter has just returned. That voter may yet
/// report that it has alerted `recipient` itself.
pub(crate) fn awaits_other_side(
    record: &Record,
    incident: &Incident,
    recipient: &Recipient,
    now: WallTime,
) -> bool {
    let has_just_ended = |loss: &Incident| {
        loss.title.is_none() && loss.ended.is_some_and(|end| now.since(end) < HANDED_OVER_WITHIN)
    };
    recipient.told.is_none()
        && related_losses(record, incident).any(has_just_ended)
        && keeps(MonitorRule::OneAlertPerCut)
}

/// Ends and rewords the incidents that were only due to a cut, and drops their recipients that have
/// heard of the cut from the other side alone.
pub(crate) fn merge_sides(record: &mut Record, now: WallTime) {
    if !keeps(MonitorRule::OneAlertPerCut) {
        return;
    }
    for index in 0..record.incidents.len() {
        let incident = &record.incidents[index];
        let Some(alert) = alert_that_explains(record, incident, now) else { continue };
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

/// The other side's alert about the cut that has caused `incident`.
fn alert_that_explains<'a>(
    record: &'a Record,
    incident: &'a Incident,
    now: WallTime,
) -> Option<&'a Incident> {
    let alert =
        related_losses(record, incident).find_map(|loss| alert_of_other_side(record, loss))?;
    let Subject::Contact(contact) = &incident.subject else { return Some(alert) };

    // A contact that still fails some time after the return has a fault of its own.
    let is_just_back = alert.ended.is_some_and(|end| now.since(end) < NOTICED_WITHIN);
    (has_reached(alert, contact) && is_just_back).then_some(alert)
}

/// The alert that the voter of the ended incident `loss` has sent or shared for the same time.
fn alert_of_other_side<'a>(record: &'a Record, loss: &Incident) -> Option<&'a Incident> {
    let Subject::Node(voter) = &loss.subject else { return None };
    if loss.is_withdrawn {
        return None;
    }

    let ended = loss.ended?;
    record.incidents.iter().find(|alert| {
        matches!(alert.subject, Subject::Quorum(_))
            && alert.seen_by.contains(voter)
            && alert.since <= loss.since.after(NOTICED_WITHIN)
            && alert.ended.is_some_and(|end| end > loss.since && end.after(NOTICED_WITHIN) >= ended)
    })
}

fn has_reached(alert: &Incident, contact: &Name) -> bool {
    alert.recipient(contact).is_some_and(Recipient::was_reached)
}

/// Whether a notice about `incident` may have reached `recipient`, or is on its way.
fn may_know(record: &Record, incident: &Incident, recipient: &Recipient) -> bool {
    let contacts = record.contacts.iter().filter(|state| state.name == recipient.contact);
    let mut messages = contacts.flat_map(|state| &state.messages);
    let is_being_sent = messages
        .any(|message| message.notices.iter().any(|(number, _)| *number == incident.number));
    recipient.told.is_some() || recipient.unconfirmed.is_some() || is_being_sent
}

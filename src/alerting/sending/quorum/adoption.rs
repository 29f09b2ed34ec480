//! The master's part in the alert about a lost quorum: it adds the voters' ended incidents to the
//! replicated record (M10).

use quorate_protocol::time::WallTime;

use crate::record::{Incident, Record, Subject};
use crate::time::in_words;

/// Adds a lost-quorum incident to the master's record. A voter hands such an incident over once it
/// has ended, and the master then sends the recovery notice.
///
/// A contact may have missed the voter's alert. The master then sends that alert as well, provided
/// that the whole cluster really had no master during the incident. If several voters hand over
/// incidents for the same period, the master alerts the contact only once.
pub(crate) fn adopt(record: &mut Record, mut incident: Incident, now: WallTime) {
    if !matches!(incident.subject, Subject::Quorum(_)) {
        return;
    }

    // The voter's clock may have been ahead, and recorded times must never be in the future (M15).
    for recipient in &mut incident.recipients {
        recipient.at = recipient.at.min(now);
    }

    // The voter chose the incident number while it was cut off, so the number may be taken. If the
    // record already has this very incident, merge the recipients. Otherwise find a free number.
    while let Some(index) = record.index_of(incident.number) {
        let existing = &mut record.incidents[index];
        if existing.subject == incident.subject {
            incident
                .recipients
                .retain(|it| it.told.is_some() && existing.recipient(&it.contact).is_none());
            existing.recipients.append(&mut incident.recipients);
            return;
        }
        incident.number = incident.number.wrapping_add(1);
    }

    let ended = incident.ended.unwrap_or(now).min(now);
    incident.since = incident.since.min(ended);
    incident.ended = Some(ended);

    // Describe the incident by how long the cluster really had no master.
    let downtime = record.watch.vacant_within(incident.since, ended);
    if incident.is_only_monitoring {
        let span = in_words(ended.since(incident.since));
        incident.title = Some(format!("monitoring works again after {span}").into());
        incident.reason =
            "a voter could not write to its disk, so the master sent no alerts".into();
    } else if downtime.is_zero() {
        incident.title = None;
        incident.reason = "the other nodes kept a quorum; monitoring continued".into();
    } else {
        let span = in_words(downtime);
        let reason =
            format!("no node was master, so services and monitoring were interrupted for {span}");
        incident.title = Some(format!("the cluster was down for {span}").into());
        incident.reason = reason.into();
    }

    // `incident` is a voter's alert about a lost quorum. Keep the contacts that the voter has
    // already alerted.
    //
    // The master would have to alert the remaining contacts belatedly. Keep such a contact only if
    // the alert is news: the cluster really had no master, and the contact does not learn of that
    // outage from another incident.
    let others = record.incidents.iter().filter(|other| {
        matches!(other.subject, Subject::Quorum(_)) && other.ended > Some(incident.since)
    });
    incident.recipients.retain(|recipient| {
        let is_covered = others.clone().any(|other| other.recipient(&recipient.contact).is_some());
        let is_news = (incident.is_only_monitoring || !downtime.is_zero()) && !is_covered;
        recipient.told.is_some() || is_news
    });

    record.last_number = record.last_number.max(incident.number);
    let place = record.incidents.partition_point(|other| other.number < incident.number);
    record.incidents.insert(place, incident);
}

//! The uplink: the check that stands for the nodes' own connection (M28).
//!
//! It changes no verdict. The incidents that begin during its outage are held back from a contact
//! while the alert about that outage reaches no contact. A delivered alert proves that there is a way
//! out, as when only the target of the uplink check has failed. An incident that ends while it is
//! held back is never reported.

use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;

use crate::config::MonitorConfig;
use crate::dispatch::REACH_MAX;
use crate::mutant::{MonitorRule, keeps};
use crate::record::{BacklogPlan, CheckState, Incident, Record, Subject, SubjectState};

/// The time for all voters to try a contact, and for the nodes to probe again after the connection
/// has returned.
const SETTLING: Duration = Duration::from_secs(60);

/// The latest outage of the uplink or of a check that it needs. It may have ended.
pub(super) fn last_outage<'a>(record: &'a Record, config: &MonitorConfig) -> Option<&'a Incident> {
    let (uplink, check) = config.checks.get_key_value(config.uplink.as_ref()?)?;
    let is_meant = |name: &Name| name == uplink || check.needs.contains(name);
    let mut outages = record.incidents.iter().filter(|it| !it.is_warning);
    outages.rfind(|it| matches!(&it.subject, Subject::Check(name, None) if is_meant(name)))
}

/// Whether `outage` of the uplink keeps `incident` from `contact`.
pub(super) fn holds_back(
    record: &Record,
    config: &MonitorConfig,
    outage: &Incident,
    incident: &Incident,
    contact: &Name,
    now: WallTime,
) -> bool {
    let is_behind = match incident.subject.check() {
        Some(name) => config.checks.get(name).is_some_and(|check| check.may_need_uplink),
        None => matches!(incident.subject, Subject::Contact(_)),
    };
    let has_own_cause =
        record.states.get(&incident.subject).is_some_and(|it| it.beat_failure.is_some());
    let is_meanwhile = incident.since >= outage.since
        && outage.ended.is_none_or(|ended| incident.since < ended.after(SETTLING));
    let applies = is_behind && !has_own_cause && is_meanwhile && keeps(MonitorRule::Uplink);
    let Some(own) = outage.recipient(contact).filter(|_| applies) else { return false };
    let reached = outage.recipients.iter().filter(|it| it.told.is_some() && !it.is_given_up);
    match reached.map(|it| it.alerted.unwrap_or(it.at)).min() {
        Some(_) if !keeps(MonitorRule::WayOut) => outage.ended.is_none(),
        Some(first) => incident.since <= first && now.since(first) < SETTLING,
        None => now.since(own.at) < SETTLING || own.retry.is_some() && is_away(record, contact),
    }
}

/// Forgets that voters could not send before the uplink returned: no fault of theirs is left.
pub(super) fn clear_sender_failures(record: &mut Record, config: &MonitorConfig) {
    let uplink = state(record, config).filter(|it| !it.is_failing);
    let Some(&recovered) = uplink.and_then(|it| it.changes.last()) else { return };
    for contact in &mut record.contacts {
        // An attempt that began before the recovery may time out after it.
        contact.unable.retain(|sender| sender.at > recovered.after(REACH_MAX));
    }
}

/// Whether the uplink is down, or fails behind a check that it needs.
pub(super) fn is_down(record: &Record, config: &MonitorConfig) -> bool {
    state(record, config)
        .is_some_and(|it| matches!(it.state, CheckState::Down | CheckState::Unreachable))
}

/// Whether no voter has reached the server of `contact`, in the last round or so far in this one. A
/// server that refuses a message was reached.
fn is_away(record: &Record, contact: &Name) -> bool {
    record.contacts.iter().filter(|it| it.name == *contact).any(|state| {
        matches!(state.plan(), BacklogPlan::Connect | BacklogPlan::Whole)
            || state.messages.iter().flat_map(|it| &it.failure).any(|it| it.is_unread)
    })
}

fn state<'a>(record: &'a Record, config: &MonitorConfig) -> Option<&'a SubjectState> {
    record.states.get(&Subject::Check(config.uplink.clone()?, None))
}

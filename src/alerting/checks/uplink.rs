//! The uplink: the check that stands for the nodes' own connection (M28).
//!
//! It changes no verdict. The incidents that begin during its outage are held back from a contact
//! while the alert about that outage reaches no contact. A delivered alert proves that there is a way
//! out, as when only the target of the uplink check has failed. An incident that ends while it is
//! held back is never reported.
//!
//! An outage is *behind the uplink* if its check has not worked since the uplink failed. It costs no
//! uptime, is no flapping, and is held back for some minutes even if there is a way out. That ends
//! when it outlasts the outage of the uplink.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;

use crate::checks::dependencies;
use crate::config::{CheckPolicy, MonitorConfig};
use crate::mutant::{MonitorRule, keeps};
use crate::policy::noise::HOLD_MAX;
use crate::record::{BacklogPlan, CheckState, Incident, Record, Subject, SubjectState};

/// The time for all voters to try a contact, and for the nodes to probe again after the connection
/// has returned.
const SETTLING: Duration = Duration::from_secs(60);

/// The checks that fail behind the uplink, and so lose no uptime.
pub fn checks_behind(record: &Record, config: &MonitorConfig) -> BTreeSet<Name> {
    let outages = record.open_incidents().filter(|it| it.is_behind_uplink).map(|it| &it.subject);
    let unreachable = record.states.iter().filter(|(_, it)| it.state == CheckState::Unreachable);
    let unreachable = unreachable.map(|(subject, _)| subject).filter(|subject| {
        let check = subject.check().and_then(|name| config.checks.get(name));
        check.is_some_and(|check| explains(record, config, subject, check))
    });
    outages.chain(unreachable).filter_map(Subject::check).cloned().collect()
}

/// The uplink, and the checks that it needs.
pub(crate) fn checks(config: &MonitorConfig) -> impl Iterator<Item = &Name> {
    let uplink = config.uplink.as_ref().and_then(|name| config.checks.get_key_value(name));
    uplink.into_iter().flat_map(|(name, check)| check.needs.iter().chain([name]))
}

/// Whether the present failure of `subject` is behind the uplink.
pub(crate) fn explains(
    record: &Record,
    config: &MonitorConfig,
    subject: &Subject,
    check: &CheckPolicy,
) -> bool {
    if !check.may_need_uplink || !is_down(record, config) || !keeps(MonitorRule::BadLine) {
        return false;
    }
    let Some(own) = record.states.get(subject) else { return false };
    let failed = own.unreachable_since.as_ref().or(own.changes.last());
    let mut outages = dependencies::unrefuted_outages(record, subject, checks(config));
    own.beat_failure.is_none() && outages.any(|(_, it)| it.changes.last() <= failed)
}

/// Turns the outages behind the uplink into ordinary ones, once the uplink has been up for a while.
pub(crate) fn release_lasting_outages(record: &mut Record, config: &MonitorConfig, now: WallTime) {
    let is_failing = state(record, config).is_some_and(|it| it.is_failing);
    let is_settling = checks(config).any(|name| has_just_changed(record, name, now));
    if is_failing || is_down(record, config) || is_settling {
        return;
    }
    for incident in record.open_incidents_mut() {
        incident.is_behind_uplink = false;
    }
}

/// Whether the check `name` has failed or recovered within [`SETTLING`].
fn has_just_changed(record: &Record, name: &Name, now: WallTime) -> bool {
    let Some(state) = record.states.get(&Subject::Check(name.clone(), None)) else { return false };
    state.changes.last().is_some_and(|changed| now.since(*changed) < SETTLING)
}

/// The latest outage of the uplink or of a check that it needs. It may have ended.
pub(crate) fn last_outage<'a>(record: &'a Record, config: &MonitorConfig) -> Option<&'a Incident> {
    config.uplink.as_ref()?;
    record.incidents.iter().rfind(|incident| {
        let Subject::Check(name, None) = &incident.subject else { return false };
        !incident.is_warning && checks(config).any(|it| it == name)
    })
}

/// Whether `outage` of the uplink keeps `incident` from `contact`.
pub(crate) fn holds_back(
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
    if !is_behind || has_own_cause || !is_meanwhile || !keeps(MonitorRule::Uplink) {
        return false;
    }
    let Some(own) = outage.recipient(contact) else { return false };
    // By then, a flapping uplink that stays down has an alert of its own, which tests the way out.
    if incident.is_behind_uplink && now.since(incident.began()) < HOLD_MAX + SETTLING {
        return true;
    }
    let reached = outage.recipients.iter().filter(|it| it.was_reached());
    let Some(first_delivery) = reached.map(|it| it.alerted.unwrap_or(it.at)).min() else {
        let is_unreachable = own.retry.is_some() && is_away(record, contact);
        return now.since(own.at) < SETTLING || is_unreachable;
    };
    if !keeps(MonitorRule::WayOut) {
        return outage.ended.is_none();
    }
    // The connection may just have returned, so the earlier incidents get the time to end.
    incident.since <= first_delivery && now.since(first_delivery) < SETTLING
}

/// When the uplink last recovered; none while it is failing.
pub(crate) fn recovered_at(record: &Record, config: &MonitorConfig) -> Option<WallTime> {
    let uplink = state(record, config)?;
    if uplink.is_failing {
        return None;
    }
    uplink.changes.last().copied()
}

/// Whether the uplink is down, or fails behind a check that it needs.
pub(crate) fn is_down(record: &Record, config: &MonitorConfig) -> bool {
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

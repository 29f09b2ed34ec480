//! Suppresses alerts while the nodes' own network connection is down (M28). The *uplink* is the
//! check that cluster.yaml names to represent this connection.
//!
//! The uplink does not change the verdict on any other check. It only delays the alerts about
//! incidents that begin during an uplink outage. These alerts wait until the alert about the uplink
//! has reached a contact, which proves that outgoing traffic works. (Perhaps only the target of the
//! uplink check has failed.) An incident that ends during this wait is never reported.
//!
//! If another check has not succeeded since the uplink failed, its outage is *behind the uplink*.
//! Such an outage does not reduce uptime and does not count as flapping. Its alert is held back for
//! some minutes even if alerts can be delivered. If the outage continues after the uplink has
//! recovered, it becomes an ordinary outage.
//!
//! Without an uplink check, the module `inferred_uplink` decides which outages are behind the
//! uplink.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;

use crate::checks::{dependencies, inferred_uplink};
use crate::config::{CheckPolicy, MonitorConfig};
use crate::mutant::{MonitorRule, keeps};
use crate::policy::noise::HOLD_MAX;
use crate::record::{BacklogPlan, CheckState, Incident, Record, Subject, SubjectState};

/// How long other alerts are held back at the start and at the end of an uplink outage. At the
/// start, all voters need time to try to reach a contact. At the end, the nodes need time to probe
/// again.
pub(super) const SETTLING: Duration = Duration::from_mins(1);

/// Returns the checks whose failure is explained by an uplink outage. Their uptime is not reduced.
pub fn checks_behind(record: &Record, config: &MonitorConfig) -> BTreeSet<Name> {
    let outages = record.open_incidents().filter(|it| it.is_behind_uplink).map(|it| &it.subject);
    let mut names: BTreeSet<Name> = outages.filter_map(Subject::check).cloned().collect();

    // Also include the checks that are shown as unreachable, if the uplink outage explains their
    // failure. Such checks have no incident.
    for (subject, state) in &record.states {
        if state.state == CheckState::Unreachable
            && let Some(name) = subject.check()
            && let Some(check) = config.checks.get(name)
            && (explains(record, config, subject, check)
                || check.needs.iter().any(|it| names.contains(it)))
        {
            names.insert(name.clone());
        }
    }
    names
}

/// Returns the names of the uplink check and of its dependencies.
pub(crate) fn checks(config: &MonitorConfig) -> impl Iterator<Item = &Name> {
    let uplink = config.uplink.as_ref().and_then(|name| config.checks.get_key_value(name));
    uplink.into_iter().flat_map(|(name, check)| check.needs.iter().chain([name]))
}

/// Returns whether an uplink outage explains the current failure of `subject`.
pub(crate) fn explains(
    record: &Record,
    config: &MonitorConfig,
    subject: &Subject,
    check: &CheckPolicy,
) -> bool {
    if !check.may_need_uplink || !is_down(record, config) || !keeps(MonitorRule::BadLine) {
        return false;
    }

    // If a job has reported its own failure, it could evidently reach the cluster, so the uplink is
    // not the cause.
    let Some(own) = record.states.get(subject) else { return false };
    if own.beat_failure.is_some() {
        return false;
    }

    // The uplink, or one of its dependencies, must have failed no later than the subject.
    let subject_failed_at = own.unreachable_since.as_ref().or(own.changes.last());
    let mut outages = dependencies::unrefuted_outages(record, subject, checks(config));
    outages.any(|(_, uplink)| uplink.changes.last() <= subject_failed_at)
}

/// Turns the outages that were blamed on the uplink into ordinary outages, once the uplink has been
/// up for a while.
pub(crate) fn release_lasting_outages(record: &mut Record, config: &MonitorConfig, now: WallTime) {
    if config.uplink.is_none() {
        return;
    }

    let is_failing = uplink_state(record, config).is_some_and(|it| it.is_failing);
    let is_settling = checks(config).any(|name| has_just_changed(record, name, now));
    if is_failing || is_down(record, config) || is_settling {
        return;
    }

    for incident in record.open_incidents_mut() {
        incident.is_behind_uplink = false;
    }
}

/// Returns whether the check `name` has failed or recovered within the last [`SETTLING`] period.
fn has_just_changed(record: &Record, name: &Name, now: WallTime) -> bool {
    let Some(state) = record.states.get(&Subject::Check(name.clone(), None)) else { return false };
    state.changes.last().is_some_and(|changed| now.since(*changed) < SETTLING)
}

/// Returns the latest outage of the uplink or of one of its dependencies, even if it has ended.
pub(crate) fn last_outage<'a>(record: &'a Record, config: &MonitorConfig) -> Option<&'a Incident> {
    if config.uplink.is_none() {
        return inferred_uplink::last_outage(record);
    }
    record.incidents.iter().rfind(|incident| {
        let Subject::Check(name, None) = &incident.subject else { return false };
        !incident.is_warning && checks(config).any(|it| it == name)
    })
}

/// Returns whether the alert about `incident` must be held back from `contact` because of `outage`,
/// which is an outage of the uplink.
pub(crate) fn holds_back(
    record: &Record,
    config: &MonitorConfig,
    outage: &Incident,
    incident: &Incident,
    contact: &Name,
    now: WallTime,
) -> bool {
    // Only the incidents of checks and of failing contacts can be caused by the uplink.
    let uses_uplink = match incident.subject.check() {
        Some(name) => config.checks.get(name).is_some_and(|check| check.may_need_uplink),
        None => matches!(incident.subject, Subject::Contact(_)),
    };
    let has_own_cause =
        record.states.get(&incident.subject).is_some_and(|it| it.beat_failure.is_some());
    let began_during_outage = incident.since >= outage.since
        && outage.ended.is_none_or(|ended| incident.since < ended.after(SETTLING));
    if !uses_uplink || has_own_cause || !began_during_outage || !keeps(MonitorRule::Uplink) {
        return false;
    }

    // A contact that is not alerted about the uplink gets its alerts as usual.
    let Some(recipient) = outage.recipient(contact) else { return false };

    // If the uplink outage explains `incident`, the alert about the uplink should go out first.
    // That alert may be delayed by flap detection for `HOLD_MAX`, and then take `SETTLING` to be
    // delivered. Hold back the alert about `incident` for at least that long.
    if incident.is_behind_uplink && now.since(incident.began()) < HOLD_MAX + SETTLING {
        return true;
    }

    // The uplink outage has its own alert, which should go out first. While that alert has reached
    // no contact, hold back the alert about `incident`:
    // - for `SETTLING`, so that the first delivery attempts can finish;
    // - after that, for as long as this contact's server is unreachable.
    let reached = outage.recipients.iter().filter(|it| it.was_reached());
    let Some(first_delivery) = reached.map(|it| it.alerted.unwrap_or(it.at)).min() else {
        let is_unreachable = recipient.retry.is_some() && is_server_unreachable(record, contact);
        return now.since(recipient.at) < SETTLING || is_unreachable;
    };

    if !keeps(MonitorRule::WayOut) {
        return outage.ended.is_none();
    }

    // The alert about the uplink got through at `first_delivery`, which suggests that the network
    // had just recovered. If `incident` began before that, it may soon end by itself. So hold back
    // its alert for another `SETTLING`.
    incident.since <= first_delivery && now.since(first_delivery) < SETTLING
}

/// Returns when the uplink last recovered, or `None` while it is failing.
pub fn recovered_at(record: &Record, config: &MonitorConfig) -> Option<WallTime> {
    if config.uplink.is_none() {
        return inferred_uplink::last_outage(record)?.ended;
    }

    let uplink = uplink_state(record, config)?;
    if uplink.is_failing {
        return None;
    }
    uplink.changes.last().copied()
}

/// Returns whether the uplink is down, either by itself or because one of its dependencies is down.
pub(crate) fn is_down(record: &Record, config: &MonitorConfig) -> bool {
    if config.uplink.is_none() {
        return inferred_uplink::last_outage(record).is_some_and(|it| it.ended.is_none());
    }
    uplink_state(record, config)
        .is_some_and(|it| matches!(it.state, CheckState::Down | CheckState::Unreachable))
}

/// Returns whether no voter could reach the server of `contact`, either in the last round of
/// attempts or so far in the current one. A server that rejects a message counts as reached.
fn is_server_unreachable(record: &Record, contact: &Name) -> bool {
    record.contacts.iter().filter(|it| it.name == *contact).any(|state| {
        // `Connect` and `Whole` are the retry plans that are chosen when no voter could deliver a
        // message, and its content was not to blame. So either plan means that the server was
        // unreachable in the last round of attempts.
        let failed_last_round = matches!(state.plan(), BacklogPlan::Connect | BacklogPlan::Whole);
        let fails_in_this_round =
            state.messages.iter().flat_map(|it| &it.failure).any(|it| it.is_unread);
        failed_last_round || fails_in_this_round
    })
}

/// Returns the recorded state of the uplink check.
fn uplink_state<'a>(record: &'a Record, config: &MonitorConfig) -> Option<&'a SubjectState> {
    record.states.get(&Subject::Check(config.uplink.clone()?, None))
}

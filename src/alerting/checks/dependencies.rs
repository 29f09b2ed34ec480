//! Dependencies: when the outage of one check explains the failure of another (M5, R255).
//!
//! A check that succeeds while its dependency is down does not depend on that outage, as when a
//! firewall drops the pings of a host that works. Its next failure is its own.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;

use crate::checks::beats::Beats;
use crate::checks::uplink;
use crate::checks::verdict::Evidence;
use crate::config::{CheckMode, CheckPolicy, MonitorConfig};
use crate::mutant::{MonitorRule, keeps};
use crate::policy::silences;
use crate::record::{CheckState, Incident, Record, Subject, SubjectState};
use crate::time::Now;

/// The time for the alert about a dependency to reach one of its contacts.
const DEPENDENCY_TOLD_WITHIN: Duration = Duration::from_secs(60);

/// Whether something that `check` needs is down, may explain a failure of `subject`, and is
/// reported in place of that failure (M5, R255).
pub(super) fn is_blocked(
    record: &Record,
    config: &MonitorConfig,
    check: &CheckPolicy,
    subject: &Subject,
    windows: &BTreeSet<Name>,
    now: WallTime,
) -> bool {
    if !keeps(MonitorRule::Dependencies) {
        return false;
    }
    unrefuted_outages(record, subject, check.needs.iter()).any(|(needed, state)| {
        record.open_incidents().filter(|it| it.subject == *needed && !it.is_warning).any(|outage| {
            has_all_contacts_of(outage, check, config)
                || is_known(outage, state, now)
                || silences::is_silenced(record, outage, windows, now)
                || !keeps(MonitorRule::DependencyIsTold)
        })
    })
}

/// Whether every contact of `check` is also a contact for `outage`.
fn has_all_contacts_of(outage: &Incident, check: &CheckPolicy, config: &MonitorConfig) -> bool {
    let contacts = outage.subject.contacts(config).unwrap_or_default();
    check.notify.iter().all(|it| contacts.contains(it))
}

/// Whether the present failure of a dependency has reached a contact, was acknowledged, or is so
/// new that its alert may still arrive.
fn is_known(outage: &Incident, state: &SubjectState, now: WallTime) -> bool {
    // What was told or acknowledged of earlier flapping says nothing about the present failure.
    let began = match state.changes.last() {
        Some(changed) if outage.is_flapping => *changed,
        Some(_) | None => outage.since,
    };
    let is_told = !outage.is_flapping && outage.recipients.iter().any(|it| it.was_reached());
    let is_acknowledged = outage.acknowledged.as_ref().is_some_and(|(_, at)| *at >= began);
    is_told || is_acknowledged || now.since(began) < DEPENDENCY_TOLD_WITHIN
}

/// Records that `subject` has succeeded while its dependencies are down, once for each outage.
pub(super) fn note_success(
    record: &mut Record,
    evidence: &Evidence<'_>,
    beats: &Beats,
    subject: &Subject,
    check: &CheckPolicy,
    now: Now,
) {
    let Some(name) = subject.check() else { return };
    let mut needed: Vec<_> = check.needs.iter().collect();
    if check.may_need_uplink {
        needed.extend(uplink::checks(evidence.config));
    }
    let outages = unrefuted_outages(record, subject, needed.into_iter());
    let Some(latest) = outages.map(|(_, state)| state.since).max() else { return };
    let Some(state) = record.states.get_mut(subject) else { return };
    let since = now.local.before(now.wall.since(latest));
    let has_succeeded = match check.mode {
        CheckMode::Beat(_) => {
            state.beat_failure.is_none() && beats.last_arrival(name).is_some_and(|at| at > since)
        }
        CheckMode::Majority | CheckMode::EachNode => {
            let (tally, _) = evidence.tally(name, check, subject.nodes(check), since, &[]);
            tally.has_recovered(check)
        }
    };
    if has_succeeded && keeps(MonitorRule::SuccessRefutes) {
        state.worked_alone = Some(now.wall);
    }
}

/// Those of the checks `names` that are down, for all nodes or on the node of `subject`, and
/// without which `subject` has not worked since they failed.
pub(super) fn unrefuted_outages<'a>(
    record: &'a Record,
    subject: &'a Subject,
    names: impl Iterator<Item = &'a Name>,
) -> impl Iterator<Item = (&'a Subject, &'a SubjectState)> {
    let subjects = names.flat_map(|name| {
        let own = subject.node().map(|node| Subject::Check(name.clone(), Some(node.clone())));
        own.into_iter().chain([Subject::Check(name.clone(), None)])
    });
    let states = subjects.filter_map(|it| record.states.get_key_value(&it));
    states.filter(|(_, needed)| {
        needed.state == CheckState::Down && !has_worked_without(record, subject, needed)
    })
}

/// Whether `subject` has succeeded since its dependency, whose state is `needed`, last failed.
fn has_worked_without(record: &Record, subject: &Subject, needed: &SubjectState) -> bool {
    let Some(worked) = record.states.get(subject).and_then(|it| it.worked_alone) else {
        return false;
    };
    needed.changes.last().is_none_or(|failed| worked >= *failed)
}

//! Dependencies between checks: decides when the outage of one check explains the failure of
//! another (M5, R255).
//!
//! If a check succeeds while its dependency is down, that outage does not explain the check's next
//! failure. For example, a firewall may drop the pings to a host whose services still work.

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

/// How long a dependency's outage counts as known to the operators even though no alert has been
/// delivered. The alert may still be on its way during this time.
const DEPENDENCY_ALERT_WITHIN: Duration = Duration::from_mins(1);

/// Returns whether the outage of a dependency suppresses the alert about `subject` (M5, R255). That
/// requires both of the following:
/// - The outage is a possible cause of the subject's failure.
/// - Operators know of the outage: they are alerted about it, or have acknowledged or silenced it.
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

    for (dependency, state) in unrefuted_outages(record, subject, check.needs.iter()) {
        let outages =
            record.open_incidents().filter(|it| it.subject == *dependency && !it.is_warning);
        for outage in outages {
            if has_all_contacts_of(outage, check, config)
                || is_known_to_operators(outage, state, now)
                || silences::is_silenced(record, outage, windows, now)
                || !keeps(MonitorRule::DependencyIsTold)
            {
                return true;
            }
        }
    }
    false
}

/// Returns whether every contact of `check` is also a contact for `outage`.
fn has_all_contacts_of(outage: &Incident, check: &CheckPolicy, config: &MonitorConfig) -> bool {
    let contacts = outage.subject.contacts(config).unwrap_or_default();
    check.notify.iter().all(|it| contacts.contains(it))
}

/// Returns whether the current failure of a dependency has been reported to a contact, has been
/// acknowledged, or is so recent that its alert may still be on its way.
fn is_known_to_operators(outage: &Incident, state: &SubjectState, now: WallTime) -> bool {
    // Find out when the current failure began. A flapping incident spans several failures, so use
    // the last state change instead of the incident's start. An alert or acknowledgement from
    // before that time does not count.
    let began = match state.changes.last() {
        Some(changed) if outage.is_flapping => *changed,
        Some(_) | None => outage.since,
    };

    let was_alerted = !outage.is_flapping && outage.recipients.iter().any(|it| it.was_reached());
    let is_acknowledged = outage.acknowledged.as_ref().is_some_and(|(_, at)| *at >= began);
    was_alerted || is_acknowledged || now.since(began) < DEPENDENCY_ALERT_WITHIN
}

/// If `subject` has succeeded while one of its dependencies is down, records the time in
/// `worked_alone`. The success shows that `subject` is not affected by that outage. Only the first
/// success in each outage is recorded.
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
    let Some(latest_outage) = outages.map(|(_, state)| state.since).max() else { return };
    let Some(state) = record.states.get_mut(subject) else { return };

    // Only a success after the start of the latest outage counts. Convert that start to the
    // monotonic clock, which reports and beats use.
    let since = now.local.before(now.wall.since(latest_outage));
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

/// Returns the dependencies among `names` whose outage could explain a failure of `subject`.
///
/// These are the dependencies that are down, either cluster-wide or on the node of `subject`. But
/// if `subject` has succeeded while a dependency was down, it evidently works without that
/// dependency, which is then left out.
pub(super) fn unrefuted_outages<'a>(
    record: &'a Record,
    subject: &'a Subject,
    names: impl Iterator<Item = &'a Name>,
) -> impl Iterator<Item = (&'a Subject, &'a SubjectState)> {
    let subjects = names.flat_map(|name| {
        let on_same_node =
            subject.node().map(|node| Subject::Check(name.clone(), Some(node.clone())));
        let cluster_wide = Subject::Check(name.clone(), None);
        on_same_node.into_iter().chain([cluster_wide])
    });

    let states = subjects.filter_map(|it| record.states.get_key_value(&it));
    states.filter(|(_, dependency)| {
        dependency.state == CheckState::Down && !has_worked_without(record, subject, dependency)
    })
}

/// Returns whether `subject` has succeeded since `dependency` last failed.
fn has_worked_without(record: &Record, subject: &Subject, dependency: &SubjectState) -> bool {
    let Some(worked) = record.states.get(subject).and_then(|it| it.worked_alone) else {
        return false;
    };
    dependency.changes.last().is_none_or(|failed| worked >= *failed)
}

//! The uplink: the check that stands for the nodes' own connection. While it is down, a failure
//! behind it says nothing about its target (M28).
//!
//! cluster.yaml does not say which targets are behind the uplink. Each counts as behind it until
//! the nodes have reached it during the outage. So the LAN stays monitored, and so does everything
//! else if only the target of the uplink check has failed.

use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::{LocalTime, WallTime};

use crate::config::{CheckMode, CheckPolicy, MonitorConfig};
use crate::dispatch::REACH_MAX;
use crate::mutant::{MonitorRule, keeps};
use crate::record::{BacklogPlan, CheckState, Record, Subject, SubjectState};
use crate::time::Now;
use crate::verdict::Evidence;

/// The longest time that a job gets for its next beat after the uplink has returned.
const BEAT_GRACE_MAX: Duration = Duration::from_secs(3600);
/// The time that a contact gets to work again after the uplink has returned.
const CONTACT_GRACE: Duration = Duration::from_secs(120);

/// What a master knows about the present outage of the uplink.
#[derive(Clone, Debug, Default)]
pub(super) struct UplinkTracker {
    /// When this master first knew of the outage.
    down_since: Option<LocalTime>,
}

impl UplinkTracker {
    /// Records whether the nodes have reached `subject` during the present outage. The uplink was
    /// judged before.
    pub(super) fn follow_reports(
        &mut self,
        (record, evidence): (&mut Record, &Evidence<'_>),
        (subject, check): (&Subject, &CheckPolicy),
        now: Now,
    ) {
        let config = evidence.config;
        let outage = state(record, config).filter(|_| is_down(record, config)).map(|it| it.since);
        self.down_since = outage.and(self.down_since.or(Some(now.local)));
        let Some((name, own)) = subject.check().zip(record.states.get_mut(subject)) else { return };
        let Some((began, known)) = outage.zip(self.down_since) else {
            own.is_beside_uplink = false;
            return;
        };
        let (tally, _) = evidence.tally((name, check), subject.nodes(check), (known, &[]));
        // A target that has only just recovered may have met a short return of the uplink.
        let is_steady = matches!(own.state, CheckState::Up | CheckState::Warning)
            && (own.since < began || now.wall.since(own.since) >= check.validity());
        own.is_beside_uplink |=
            is_steady && tally.fresh_up >= tally.able.max(1) && keeps(MonitorRule::BesideUplink);
    }
}

/// Whether the uplink explains a failure of `subject`.
pub(super) fn explains(
    (record, config): (&Record, &MonitorConfig),
    (subject, check): (&Subject, &CheckPolicy),
    now: WallTime,
) -> bool {
    let Some(uplink) = state(record, config).filter(|_| check.may_need_uplink) else {
        return false;
    };
    let is_down = is_down(record, config);
    let Some(own) = record.states.get(subject) else { return is_down };
    let CheckMode::Beat(limit) = check.mode else { return is_down && !own.is_beside_uplink };
    let grace = limit.max(check.every).min(BEAT_GRACE_MAX);
    let is_excused = is_down || may_have_lost_beat((uplink, own), grace, now);
    is_excused && own.beat_failure.is_none() && !own.is_failing
}

/// The number of the open outage of the uplink.
pub(super) fn outage(record: &Record, config: &MonitorConfig) -> Option<u64> {
    let subject = Subject::Check(config.uplink.clone()?, None);
    record.open_incidents().find(|it| it.subject == subject && !it.is_warning).map(|it| it.number)
}

/// Forgets that voters could not send before the uplink returned: no fault of theirs is left.
pub(super) fn excuse_senders(record: &mut Record, config: &MonitorConfig) {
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

/// Whether the uplink explains why `contact` fails. It does not if the server has refused a message.
pub(super) fn explains_contact(
    record: &Record,
    config: &MonitorConfig,
    contact: &Name,
    now: WallTime,
) -> bool {
    let is_unreachable = record.contacts.iter().any(|it| {
        it.name == *contact && matches!(it.plan(), BacklogPlan::Connect | BacklogPlan::Whole)
    });
    let recovery = state(record, config).and_then(|uplink| uplink.changes.last());
    is_unreachable
        && (is_down(record, config) || recovery.is_some_and(|it| now.since(*it) < CONTACT_GRACE))
}

/// Whether the uplink has returned less than `grace` ago. Only the outage before a beat became late
/// counts, or an uplink that keeps failing would hide a dead job for good.
fn may_have_lost_beat(
    (uplink, job): (&SubjectState, &SubjectState),
    grace: Duration,
    now: WallTime,
) -> bool {
    let mut changes = uplink.changes.iter().rev();
    let (recovered, failed) = (changes.next(), changes.next());
    let was_late_before = job.is_behind_uplink && failed.is_some_and(|time| *time > job.since);
    recovered.is_some_and(|time| now.since(*time) < grace) && !was_late_before
}

fn state<'a>(record: &'a Record, config: &MonitorConfig) -> Option<&'a SubjectState> {
    let name = config.uplink.as_ref().filter(|_| keeps(MonitorRule::Uplink))?;
    record.states.get(&Subject::Check(name.clone(), None))
}

//! Incidents about findings that last (M25). The findings with one code about one service share an
//! incident, which is told again for each new cause (M32).
//!
//! Every voter keeps the times, so that they survive changes of master. A finding that comes and
//! goes adds up its time, and counts as over only after it has stayed away.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::text::{Name, REASON_BYTES_MAX, one_line};
use quorate_protocol::time::LocalTime;

use crate::cluster::roster::Roster;
use crate::cluster::services::{self, OutageCause, ServiceSample};
use crate::config::{MonitorConfig, Severity};
use crate::policy::causes;
use crate::record::finding_id::FindingId;
use crate::record::{Incident, IncidentCause, Record, Subject};
use crate::time::Now;

/// For how long a finding has to be absent before its incident ends.
const ABSENCE_MIN: Duration = Duration::from_secs(6);
/// After this absence a finding begins anew.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(30);
/// A voter that returns gets this time to refute what was assumed during its silence.
const RETURN_WITHIN: Duration = Duration::from_secs(10);
/// After its last failure on the master, a service has to start and to work for a minute. A node
/// then finds that its own failed run was shared, and reports that (R177).
const EXCUSED_WITHIN: Duration = Duration::from_secs(90);
/// A longer pause between two samples means that this process did not run.
const PAUSE_MAX: Duration = Duration::from_secs(4);

/// The findings that need action, at one moment.
#[derive(Clone, Debug, Default)]
pub struct FindingsSample {
    pub findings: Vec<FindingSample>,
    /// The voters whose findings about themselves are known.
    pub known: Vec<Name>,
}

#[derive(Clone, Debug)]
pub struct FindingSample {
    /// The subject of its incident.
    pub subject: Subject,
    /// What distinguishes it from other findings with that subject.
    pub cause: IncidentCause,
    pub title: Arc<str>,
    pub reason: Arc<str>,
    pub advice: Arc<str>,
    /// Whether it may open an incident. Any other finding only keeps its incident open.
    pub is_cause: bool,
    pub is_outage: bool,
    /// For how long it opens no incident, even if `watch.nodes` is shorter.
    pub delay_min: Duration,
    /// Whether it is about a failed run of a service on a former master.
    pub is_failed_run: bool,
}

impl FindingSample {
    fn is(&self, subject: &Subject, cause: &IncidentCause) -> bool {
        self.subject == *subject && self.cause.key == cause.key
    }
}

#[derive(Clone, Debug)]
struct Tracked {
    sample: FindingSample,
    since: LocalTime,
    last_seen: LocalTime,
    /// For how long it has been a cause.
    lasted: Duration,
    /// The same for any finding with its subject. The words of a probe may differ in each result.
    subject_lasted: Duration,
}

/// What one node knows of the findings over time.
#[derive(Clone, Debug, Default)]
pub struct FindingTimes {
    tracked: Vec<Tracked>,
    /// The voters whose findings are known, and since when.
    known: Vec<(Name, LocalTime)>,
    observed: LocalTime,
    /// When each service has last failed on each master.
    failures: BTreeMap<Name, BTreeMap<Name, LocalTime>>,
}

impl FindingTimes {
    /// Takes a sample. It expects one at each change, and one every few seconds.
    pub fn observe(&mut self, sample: FindingsSample, now: LocalTime) {
        let before = std::mem::replace(&mut self.observed, now);
        let passed = now.since(before).min(PAUSE_MAX);
        for old in &mut self.tracked {
            if old.last_seen == before && old.sample.is_cause {
                old.lasted += passed;
                old.subject_lasted += passed;
            }
        }
        self.tracked.retain(|it| now.since(it.last_seen) < FORGOTTEN_AFTER);
        // Of several findings with the same cause, the first is tracked last, and so is kept.
        for sample in sample.findings.into_iter().rev() {
            self.track(sample, now);
        }
        let mut known = Vec::new();
        for node in sample.known {
            let since = self.known_since(&node).unwrap_or(now);
            known.push((node, since));
        }
        self.known = known;
    }

    /// Notes which `services` are failing, and forgets those that were removed. A failure may be
    /// over before the next sample of the findings.
    pub(crate) fn note_failures(&mut self, services: &[ServiceSample], now: LocalTime) {
        self.failures.retain(|name, _| services.iter().any(|service| service.name == *name));

        for service in services {
            if let OutageCause::Failure { master } = &service.cause {
                self.failures.entry(service.name.clone()).or_default().insert(master.clone(), now);
            }
        }
    }

    /// Whether `tracked` is about a failed run in a recent outage that `master` has shared (R177).
    fn may_be_excused(&self, tracked: &Tracked, master: &Name, now: LocalTime) -> bool {
        let service = service_of(&tracked.sample.subject);
        let Some(failures) = service.and_then(|name| self.failures.get(&name)) else {
            return false;
        };

        // A new master may fail before the finding about the former one arrives.
        let is_shared =
            failures.get(master).is_some_and(|time| time.after(FORGOTTEN_AFTER) > tracked.since);
        let is_recent = failures.values().any(|time| now.since(*time) < EXCUSED_WITHIN);
        tracked.sample.is_failed_run && is_shared && is_recent
    }

    fn track(&mut self, sample: FindingSample, now: LocalTime) {
        let related = self.tracked.iter().filter(|it| it.sample.subject == sample.subject);
        let since = related.clone().map(|it| it.since).min().unwrap_or(now);
        let subject_lasted = related.map(|it| it.subject_lasted).max().unwrap_or_default();
        let old = self.tracked.iter_mut().find(|it| it.sample.is(&sample.subject, &sample.cause));
        let new = Tracked { sample, since, last_seen: now, lasted: Duration::ZERO, subject_lasted };
        match old {
            Some(old) => *old = Tracked { lasted: old.lasted, ..new },
            None => self.tracked.push(new),
        }
    }

    /// The findings of the last sample that may open an incident.
    fn causes(&self) -> impl Iterator<Item = &Tracked> {
        self.tracked.iter().rev().filter(|it| it.last_seen == self.observed && it.sample.is_cause)
    }

    /// Whether a finding with that subject was there a moment ago.
    pub(crate) fn has(&self, subject: &Subject) -> bool {
        self.recent().any(|it| it.subject == *subject)
    }

    fn recent(&self) -> impl Iterator<Item = &FindingSample> {
        let recent =
            self.tracked.iter().rev().filter(|it| self.observed.since(it.last_seen) < ABSENCE_MIN);
        recent.map(|it| &it.sample)
    }

    /// Whether the findings of `node` have been known for long enough to tell that one is over.
    fn knows(&self, node: &str) -> bool {
        self.known_since(node).is_some_and(|since| self.observed.since(since) >= ABSENCE_MIN)
    }

    fn known_since(&self, node: &str) -> Option<LocalTime> {
        self.known.iter().find(|(name, _)| **name == *node).map(|(_, since)| *since)
    }
}

/// Opens the incidents about findings, and ends those that are not about lost voters.
pub(crate) fn update_incidents(
    record: &mut Record,
    config: &MonitorConfig,
    roster: &Roster,
    now: Now,
) {
    let times = &roster.findings;
    for open in record.open_incidents_mut() {
        let Subject::Finding(id) = &open.subject else { continue };
        let node = FindingId(id).node().unwrap_or(&roster.node);
        if !config.watch.voters.iter().any(|it| **it == *node) {
            open.withdraw(now.wall);
        } else if times.knows(node) && !times.has(&open.subject) {
            match service_of(&open.subject) {
                // Only a running service shows most of its faults.
                Some(service) => services::end_if_settled(open, &service, roster, now),
                None => open.ended = Some(now.wall),
            }
        } else {
            note_repairs(open, roster);
        }
    }
    if !record.watch.is_active || !config.watch.covers_cluster() {
        return;
    }
    let Some(delay) = config.watch.nodes else { return };
    // The nodes notice the loss of a peer at different moments, which gives findings for that long.
    let delay = delay.max(ABSENCE_MIN);
    for tracked in times.causes().filter(|it| it.lasted >= it.sample.delay_min) {
        let is_open = record.has_open_incident(&tracked.sample.subject);
        let lasted = if is_open { tracked.lasted } else { tracked.subject_lasted };
        if lasted >= delay
            && !is_covered(record, roster, &tracked.sample)
            && !times.may_be_excused(tracked, &roster.node, now.local)
        {
            report(record, roster, tracked, now);
        }
    }
}

/// The incident about a lost voter or a service covers whatever else is wrong with it.
fn is_covered(record: &Record, roster: &Roster, sample: &FindingSample) -> bool {
    if let Some(node) = &sample.cause.node {
        if roster.was_silent_within(node, RETURN_WITHIN)
            && !matches!(sample.subject, Subject::Node(_))
        {
            return true;
        }
        if record.has_open_incident(&Subject::Node(node.clone())) {
            return true;
        }
    }
    service_of(&sample.subject)
        .is_some_and(|service| record.has_open_incident(&Subject::Service(service)))
}

/// Opens the incident of a finding that is `due`, or tells it again. Its message names the other
/// present causes too, so that a fault of several nodes gives one alert.
fn report(record: &mut Record, roster: &Roster, due: &Tracked, now: Now) {
    let sample = &due.sample;
    let known = record.open_incidents_mut().find(|it| it.subject == sample.subject);
    let incident = if let Some(incident) = known {
        // An incident without causes is from a master of an earlier release, which has told it.
        if !incident.causes.is_empty() {
            if !causes::is_news(incident, &sample.cause, now.wall) {
                return;
            }
            causes::tell_again(incident, now.wall);
        }
        incident
    } else if record.room_for_outages() > 0 {
        open(record, roster, due, now)
    } else {
        return;
    };
    causes::add_cause(incident, sample.cause.clone());
    for other in roster.findings.causes().filter(|it| it.sample.subject == sample.subject) {
        causes::add_cause(incident, other.sample.cause.clone());
    }
    describe(incident, sample, &roster.findings);
}

fn open<'a>(record: &'a mut Record, roster: &Roster, due: &Tracked, now: Now) -> &'a mut Incident {
    let Tracked { sample, since, .. } = due;
    let incident = record.begin_incident(sample.subject.clone(), sample.reason.clone(), now.wall);
    incident.since = now.wall_at(*since);
    incident.seen_by = vec![roster.node.clone()];
    if !sample.is_outage && !matches!(sample.subject, Subject::Node(_)) {
        incident.severity = Severity::Warning;
    }
    incident
}

/// Marks the causes that are over, and describes `incident` by those that are left.
fn note_repairs(incident: &mut Incident, roster: &Roster) {
    let times = &roster.findings;
    let Some(left) = times.recent().find(|it| it.subject == incident.subject) else { return };
    let mut has_changed = false;
    for cause in incident.causes.iter_mut().filter(|it| !it.is_over) {
        cause.is_over = times.knows(cause.node.as_ref().unwrap_or(&roster.node))
            && !times.recent().any(|it| it.is(&incident.subject, cause));
        has_changed |= cause.is_over;
    }
    if has_changed {
        describe(incident, left, times);
    }
}

/// Gives `incident` the words of `first`, followed by its other causes.
fn describe(incident: &mut Incident, first: &FindingSample, times: &FindingTimes) {
    let others = times.causes().map(|it| &it.sample);
    let others = others.filter(|it| it.subject == first.subject && it.reason != first.reason);
    let others: BTreeSet<_> =
        others.map(|it| if it.title == first.title { &*it.reason } else { &*it.title }).collect();
    let parts: Vec<_> = [&*first.reason].into_iter().chain(others).collect();
    incident.reason = one_line(&parts.join("; "), 2 * REASON_BYTES_MAX).into();
    incident.advice = Some(first.advice.clone());
    if !matches!(first.subject, Subject::Node(_)) {
        incident.title = Some(first.title.clone());
    }
}

/// The service that `subject` is a finding about.
fn service_of(subject: &Subject) -> Option<Name> {
    let Subject::Finding(id) = subject else { return None };
    FindingId(id).service().map(Name::from)
}

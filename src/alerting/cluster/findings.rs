//! Opens and ends incidents about persistent findings (M25). A *finding* is a problem that the
//! cluster's self-assessment has detected, such as a service that fails to start on a node.
//!
//! All findings with the same code about the same service share one incident. Its contacts are
//! alerted again whenever the incident gains a new cause (M32).
//!
//! Every voter tracks how long each finding has lasted, so that these times survive a change of
//! master. The time of an intermittent finding adds up. A finding only counts as resolved after it
//! has been absent for a while, and no missing voter can explain its absence.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::text::{Name, REASON_BYTES_MAX, one_line};
use quorate_protocol::time::LocalTime;

use crate::cluster::roster::Roster;
use crate::cluster::services::{self, OutageCause, ServiceSample};
use crate::config::{MonitorConfig, Severity};
use crate::mutant::{MonitorRule, keeps};
use crate::policy::causes;
use crate::record::finding_id::FindingId;
use crate::record::{Incident, IncidentCause, Record, Subject};
use crate::time::Now;

/// How long a finding must be absent before its incident ends.
const ABSENCE_MIN: Duration = Duration::from_secs(6);
/// How long a voter's reports must have been arriving before they count as complete. A daemon that
/// has just started or reconnected needs some time to detect its problems again.
const COMPLETE_AFTER: Duration = Duration::from_secs(30);
/// How long the end of an incident waits for the reports of a voter that is not among its causes.
const AWAITED_MAX: Duration = Duration::from_mins(5);
/// How long a finding must be absent before its accumulated time is discarded.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(30);
/// How long findings about a voter are ignored after it becomes reachable again. Such findings may
/// be outdated, because they were made while the voter was unreachable.
const RETURN_WITHIN: Duration = Duration::from_secs(10);
/// How long to postpone the alert that a service failed on a former master, if the service has
/// since failed on the current master too (R177).
///
/// The fault is then probably not specific to the former master. The former master withdraws its
/// problem report once the service has run on the current master for a minute. The 90 s allow for
/// that minute, plus the time to start the service.
const EXCUSED_WITHIN: Duration = Duration::from_secs(90);
/// A finding's duration is added up from sample to sample. Each step counts as at most this long,
/// because a longer gap between samples means that this process was paused.
const PAUSE_MAX: Duration = Duration::from_secs(4);

/// A snapshot of the findings that require action.
#[derive(Clone, Debug, Default)]
pub struct FindingsSample {
    pub findings: Vec<FindingSample>,
    /// The voters whose reports about their own problems are available.
    pub known: Vec<Name>,
}

/// One finding, with the texts for its incident.
#[derive(Clone, Debug)]
pub struct FindingSample {
    /// The subject of the incident that this finding belongs to.
    pub subject: Subject,
    /// Distinguishes this finding from other findings with the same subject. Every finding has this
    /// value, whether or not it is a root cause (`is_cause`).
    pub cause: IncidentCause,
    pub title: Arc<str>,
    pub reason: Arc<str>,
    pub advice: Arc<str>,
    /// Whether this finding is a root cause. Only a root cause may open an incident. Other findings
    /// can merely keep an existing incident open.
    pub is_cause: bool,
    /// Whether this finding is an outage or causes one. If false, it is only a warning.
    pub is_outage: bool,
    /// How long this finding must last before it opens an incident, even if `watch.nodes` in
    /// cluster.yaml is shorter.
    pub delay_min: Duration,
    /// Whether this finding reports that a service failed on a former master.
    pub is_failed_run: bool,
    /// Whether this finding reports that a program may be running twice.
    pub is_second_copy: bool,
}

impl FindingSample {
    fn matches(&self, subject: &Subject, cause: &IncidentCause) -> bool {
        self.subject == *subject && self.cause.key == cause.key
    }
}

/// A finding, together with how long it has been present.
#[derive(Clone, Debug)]
struct TrackedFinding {
    sample: FindingSample,
    /// When a finding with this subject was first seen.
    since: LocalTime,
    last_seen: LocalTime,
    /// The total time for which this finding has been present as a root cause (`is_cause`).
    lasted: Duration,
    /// How long there have been findings about this subject, whereas `lasted` covers only this one
    /// finding. A failing probe may print a different text each time, and each text is a new
    /// finding whose `lasted` starts at zero.
    subject_lasted: Duration,
}

/// Tracks, on one node, how long each finding has been present.
///
/// A finding that disappears leaves these three sets one after another:
///
/// | set | the findings seen | effect |
/// |---|---|---|
/// | `root_causes` | in the last sample, with `is_cause` | may open an incident, or add a cause |
/// | `recent`, `has` | within `ABSENCE_MIN` | keep an incident open |
/// | `tracked` | within `FORGOTTEN_AFTER` | keep their accumulated time |
#[derive(Clone, Debug, Default)]
pub struct FindingTimes {
    tracked: Vec<TrackedFinding>,
    /// The voters whose reports about their own problems are available, each with the time at which
    /// its reports became available.
    known: Vec<(Name, LocalTime)>,
    /// When the reports of each voter were last available, if that was within `AWAITED_MAX`.
    last_reports: BTreeMap<Name, LocalTime>,
    /// When each finding was last seen, if that was within `AWAITED_MAX`. The key consists of the
    /// subject and the key of the cause.
    last_findings: BTreeMap<(Subject, u64), LocalTime>,
    /// The time of the last sample.
    observed: LocalTime,
    /// When each service last failed on each master, keyed by service and then by master.
    failures: BTreeMap<Name, BTreeMap<Name, LocalTime>>,
}

impl FindingTimes {
    /// Processes a new sample. Must be called on every change, and at least every few seconds.
    pub fn observe(&mut self, sample: FindingsSample, now: LocalTime) {
        // Add the elapsed time to the findings that were present in the previous sample.
        let previous_sample = std::mem::replace(&mut self.observed, now);
        let elapsed = now.since(previous_sample).min(PAUSE_MAX);
        for tracked in &mut self.tracked {
            if tracked.last_seen == previous_sample && tracked.sample.is_cause {
                tracked.lasted += elapsed;
                tracked.subject_lasted += elapsed;
            }
        }

        self.tracked.retain(|it| now.since(it.last_seen) < FORGOTTEN_AFTER);
        self.last_reports.retain(|_, time| now.since(*time) < AWAITED_MAX);
        self.last_findings.retain(|_, time| now.since(*time) < AWAITED_MAX);

        // `track` overwrites a finding that has the same subject and cause. Iterate in reverse, so
        // that the first such finding in the list wins.
        for sample in sample.findings.into_iter().rev() {
            self.last_findings.insert((sample.subject.clone(), sample.cause.key), now);
            self.track(sample, now);
        }

        let mut known = Vec::new();
        for node in sample.known {
            let since = self.known_since(&node).unwrap_or(now);
            self.last_reports.insert(node.clone(), now);
            known.push((node, since));
        }
        self.known = known;
    }

    /// Records which of `services` are failing, and forgets the services that were removed. This is
    /// separate from `observe`, because a failure may end before the findings are next sampled.
    pub(crate) fn note_failures(&mut self, services: &[ServiceSample], now: LocalTime) {
        self.failures.retain(|name, _| services.iter().any(|service| service.name == *name));

        for service in services {
            if let OutageCause::Failure { master } | OutageCause::SlowFailure { master, .. } =
                &service.cause
            {
                self.failures.entry(service.name.clone()).or_default().insert(master.clone(), now);
            }
        }
    }

    /// Returns whether to postpone reporting `tracked`, because the finding will probably be
    /// withdrawn.
    ///
    /// This applies when a former master reports that a service failed on it, and the service has
    /// recently failed on the current `master` too. The former master is then not at fault, and
    /// will withdraw its report (R177).
    fn may_be_excused(&self, tracked: &TrackedFinding, master: &Name, now: LocalTime) -> bool {
        let service = service_of(&tracked.sample.subject);
        let Some(failures) = service.and_then(|name| self.failures.get(&name)) else {
            return false;
        };

        // `tracked` is a former master's report that the service failed there. Check whether the
        // service has since failed on the current master too. The report may have arrived late, so
        // also accept a failure from up to `FORGOTTEN_AFTER` before its arrival (`tracked.since`).
        let is_shared =
            failures.get(master).is_some_and(|time| time.after(FORGOTTEN_AFTER) > tracked.since);
        let is_recent = failures.values().any(|time| now.since(*time) < EXCUSED_WITHIN);
        tracked.sample.is_failed_run && is_shared && is_recent
    }

    /// Adds `sample` to the tracked findings, or updates the tracked finding with the same subject
    /// and cause.
    fn track(&mut self, sample: FindingSample, now: LocalTime) {
        // Findings about the same subject share their start time (`since`) and their total duration
        // (`subject_lasted`). So inherit both from the findings already tracked for this subject.
        let related = self.tracked.iter().filter(|it| it.sample.subject == sample.subject);
        let since = related.clone().map(|it| it.since).min().unwrap_or(now);
        let subject_lasted = related.map(|it| it.subject_lasted).max().unwrap_or_default();

        let old =
            self.tracked.iter_mut().find(|it| it.sample.matches(&sample.subject, &sample.cause));
        let new = TrackedFinding {
            sample,
            since,
            last_seen: now,
            lasted: Duration::ZERO,
            subject_lasted,
        };
        match old {
            Some(old) => *old = TrackedFinding { lasted: old.lasted, ..new },
            None => self.tracked.push(new),
        }
    }

    /// Returns the findings in the last sample that may open an incident.
    fn root_causes(&self) -> impl Iterator<Item = &TrackedFinding> {
        self.tracked.iter().rev().filter(|it| it.last_seen == self.observed && it.sample.is_cause)
    }

    /// Returns whether a finding with this subject was seen within `ABSENCE_MIN`.
    pub(crate) fn has(&self, subject: &Subject) -> bool {
        self.recent().any(|it| it.subject == *subject)
    }

    /// Returns the findings that were seen within `ABSENCE_MIN` before the last sample.
    fn recent(&self) -> impl Iterator<Item = &FindingSample> {
        let recent =
            self.tracked.iter().rev().filter(|it| self.observed.since(it.last_seen) < ABSENCE_MIN);
        recent.map(|it| &it.sample)
    }

    /// Returns whether the reports of `node` have been arriving for at least `span`.
    fn has_reports_for(&self, node: &str, span: Duration) -> bool {
        self.known_since(node).is_some_and(|since| self.observed.since(since) >= span)
    }

    fn known_since(&self, node: &str) -> Option<LocalTime> {
        self.known.iter().find(|(name, _)| **name == *node).map(|(_, since)| *since)
    }
}

/// Opens and ends the incidents about findings, the problems that the cluster detects in itself. An
/// incident about a lost voter may be opened here, but is always ended by the `voters` module.
pub(crate) fn update_incidents(
    record: &mut Record,
    config: &MonitorConfig,
    roster: &Roster,
    now: Now,
) {
    let times = &roster.findings;

    // End the incidents whose findings have disappeared, and update the others.
    for open in record.open_incidents_mut() {
        let Subject::Finding(id) = &open.subject else { continue };
        let node = FindingId(id).node().unwrap_or(&roster.node);
        if !config.watch.voters.iter().any(|it| **it == *node) {
            open.withdraw(now.wall);
        } else if is_resolved(open, config, roster) {
            match service_of(&open.subject) {
                // Most faults of a service are only visible while the service runs. So end the
                // incident only after the service has been running for a while.
                Some(service) => services::end_if_settled(open, &service, roster, now),
                None => open.ended = Some(now.wall),
            }
        } else {
            mark_resolved_causes(open, config, roster);
        }
    }

    if !record.watch.is_active || !config.watch.covers_cluster() {
        return;
    }
    let Some(delay) = config.watch.nodes else { return };

    // The nodes notice the loss of a peer at slightly different times, which causes short-lived
    // findings. Wait long enough for these to disappear.
    let delay = delay.max(ABSENCE_MIN);
    for tracked in times.root_causes().filter(|it| it.lasted >= it.sample.delay_min) {
        // Report the finding only once it has lasted for `delay`. To open an incident, it is enough
        // that all findings about the subject together have lasted that long. To be added to an
        // open incident, this finding must have lasted that long by itself.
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

/// Returns whether all findings of `incident` have disappeared, and not merely because the reports
/// of a voter are missing.
fn is_resolved(incident: &Incident, config: &MonitorConfig, roster: &Roster) -> bool {
    let times = &roster.findings;
    let subject = &incident.subject;
    if times.has(subject) {
        return false;
    }

    // No voter can bring back a finding about a service that was removed.
    if service_of(subject).is_some_and(|service| !roster.has_service(&service)) {
        return times.has_reports_for(&roster.node, ABSENCE_MIN);
    }

    let active_causes = incident.causes.iter().filter(|it| !it.is_over);
    let mut nodes: Vec<&str> = active_causes.filter_map(|it| it.node.as_deref()).collect();
    // An incident that a release up to 0.11 has stored lists no causes.
    if let Subject::Finding(id) = subject {
        nodes.extend(FindingId(id).node());
    }

    let is_recent = times.last_findings.keys().any(|(seen, _)| seen == subject);
    Absence { nodes, is_recent }.is_conclusive(config, roster)
}

/// A finding that caused an alert, and that no voter reports at present.
struct Absence<'a> {
    /// The nodes that had the problem.
    nodes: Vec<&'a str>,
    /// Whether this node has seen the finding within `AWAITED_MAX`.
    is_recent: bool,
}

impl Absence<'_> {
    /// Returns whether the absence shows that the problem is over. A finding also disappears while
    /// a voter is away that is needed to see it, such as the other end of a dead link.
    fn is_conclusive(&self, config: &MonitorConfig, roster: &Roster) -> bool {
        !config.watch.voters.iter().any(|voter| self.awaits(voter, roster))
    }

    fn awaits(&self, voter: &str, roster: &Roster) -> bool {
        let times = &roster.findings;
        let needed = if keeps(MonitorRule::CompleteReports) { COMPLETE_AFTER } else { ABSENCE_MIN };
        if times.has_reports_for(voter, needed) {
            return false;
        }
        if self.nodes.contains(&voter) && keeps(MonitorRule::CauseIsAwaited) {
            return true;
        }

        let is_wait_over = self.has_waited_for(voter, roster) && keeps(MonitorRule::BoundedWait);
        !is_wait_over && keeps(MonitorRule::EveryVoterIsAwaited)
    }

    /// Returns whether this node has waited long enough for the reports of `voter`. That is so if
    /// the finding has been absent for `AWAITED_MAX`, which limits the wait for a voter that keeps
    /// reconnecting. It is also so if the voter has sent no report for that long, so that a voter
    /// that is long gone does not delay every recovery.
    fn has_waited_for(&self, voter: &str, roster: &Roster) -> bool {
        let times = &roster.findings;

        // This node knows nothing about the time before its start. It may also have been cut off
        // until its election, so that the voters have had no chance to report.
        let led_for = roster.lease_held_since().map(|since| times.observed.since(since));
        let can_tell = times.has_reports_for(&roster.node, AWAITED_MAX)
            && led_for.is_some_and(|span| span >= COMPLETE_AFTER);
        if !can_tell && keeps(MonitorRule::NewMasterWaits) {
            return false;
        }

        !self.is_recent || !times.last_reports.contains_key(voter)
    }
}

/// Returns whether a finding keeps `incident` open, which is about the loss of `voter`.
pub(super) fn keeps_voter_lost(incident: &Incident, voter: &str, roster: &Roster) -> bool {
    let times = &roster.findings;
    if times.has(&incident.subject) {
        return true;
    }

    // The incident has causes only if a finding has opened it. A voter that has just returned may
    // not have detected that problem again yet.
    let has_new_reports =
        times.known_since(voter).is_some() && !times.has_reports_for(voter, COMPLETE_AFTER);
    let has_just_returned = has_new_reports || roster.was_silent_within(voter, COMPLETE_AFTER);
    !incident.causes.is_empty() && has_just_returned && keeps(MonitorRule::CompleteReports)
}

/// Returns whether another incident already covers `sample`. An incident about a lost voter or a
/// service outage covers all other problems of that voter or service.
fn is_covered(record: &Record, roster: &Roster, sample: &FindingSample) -> bool {
    // An alert about a lost voter would not make the operator look for a second copy.
    if sample.is_second_copy {
        return false;
    }

    if let Some(node) = &sample.cause.node {
        // If the voter has only just reconnected, findings about it may be outdated, so ignore
        // them. The exception is a finding that explains why the voter was unreachable
        // (`Subject::Node`).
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

/// Opens an incident for the finding `due`, or alerts again if the incident is already open and the
/// finding is a new cause.
///
/// The message also lists the other current causes, so that a fault on several nodes results in a
/// single alert.
fn report(record: &mut Record, roster: &Roster, due: &TrackedFinding, now: Now) {
    let sample = &due.sample;
    let existing = record.open_incidents_mut().find(|it| it.subject == sample.subject);
    let incident = if let Some(incident) = existing {
        // The incident is already open, so alert again only if the finding is a new cause. An
        // incident that a release up to 0.11 has stored lists no causes. In that case, assume that
        // its alert has covered this finding.
        if !incident.causes.is_empty() {
            if !causes::requires_alert(incident, &sample.cause, now.wall) {
                return;
            }
            causes::schedule_reminder(incident, now.wall);
        }
        incident
    } else if record.room_for_outages() > 0 {
        open_incident(record, roster, due, now)
    } else {
        return;
    };

    causes::add_cause(incident, sample.cause.clone());
    for other in roster.findings.root_causes().filter(|it| it.sample.subject == sample.subject) {
        causes::add_cause(incident, other.sample.cause.clone());
    }
    describe(incident, sample, &roster.findings);
}

/// Opens the incident for the finding `due`. The incident has the severity `Warning`, unless the
/// finding means an outage or a lost voter.
fn open_incident<'a>(
    record: &'a mut Record,
    roster: &Roster,
    due: &TrackedFinding,
    now: Now,
) -> &'a mut Incident {
    let TrackedFinding { sample, since, .. } = due;
    let incident = record.begin_incident(sample.subject.clone(), sample.reason.clone(), now.wall);
    incident.since = now.wall_at(*since);
    incident.seen_by = vec![roster.node.clone()];
    if !sample.is_outage && !matches!(sample.subject, Subject::Node(_)) {
        incident.severity = Severity::Warning;
    }
    incident
}

/// Marks the resolved causes of `incident`, and rewrites its text from the remaining causes.
fn mark_resolved_causes(incident: &mut Incident, config: &MonitorConfig, roster: &Roster) {
    let times = &roster.findings;
    let Some(remaining) = times.recent().find(|it| it.subject == incident.subject) else { return };

    let mut has_changed = false;
    for cause in incident.causes.iter_mut().filter(|it| !it.is_over) {
        let absence = Absence {
            nodes: cause.node.as_deref().into_iter().collect(),
            is_recent: times.last_findings.contains_key(&(incident.subject.clone(), cause.key)),
        };
        cause.is_over = absence.is_conclusive(config, roster)
            && !times.recent().any(|it| it.matches(&incident.subject, cause));
        has_changed |= cause.is_over;
    }

    if has_changed {
        describe(incident, remaining, times);
    }
}

/// Rewrites the text of `incident` from its present findings, if it has any.
pub(crate) fn renew_reason(incident: &mut Incident, roster: &Roster) {
    let times = &roster.findings;
    let present = times.tracked.iter().filter(|it| it.last_seen == times.observed);
    let own = present.map(|it| &it.sample).filter(|it| it.subject == incident.subject);

    // Prefer a root cause, and among those the one that the text already begins with.
    let first = own.max_by_key(|it| (it.is_cause, incident.reason.starts_with(&*it.reason)));
    if let Some(first) = first {
        describe(incident, first, times);
    }
}

/// Sets the title, advice and reason of `incident` from `first`, and appends the incident's other
/// causes to the reason.
fn describe(incident: &mut Incident, first: &FindingSample, times: &FindingTimes) {
    // Collect the titles of the other findings with the same subject. If a title is the same as
    // that of `first`, use the finding's reason instead, so that the two can be told apart.
    let mut others: BTreeSet<&str> = BTreeSet::new();
    for other in times.root_causes().map(|it| &it.sample) {
        if other.subject == first.subject && other.reason != first.reason {
            let text: &str = if other.title == first.title { &other.reason } else { &other.title };
            others.insert(text);
        }
    }

    let parts: Vec<_> = [&*first.reason].into_iter().chain(others).collect();
    incident.reason = one_line(&parts.join("; "), 2 * REASON_BYTES_MAX).into();
    incident.advice = Some(first.advice.clone());
    // Use the finding's title as the headline, except in an incident about a lost voter, which has
    // a standard headline.
    if !matches!(first.subject, Subject::Node(_)) {
        incident.title = Some(first.title.clone());
    }
}

/// Returns the service that the finding `subject` is about, if any.
fn service_of(subject: &Subject) -> Option<Name> {
    let Subject::Finding(id) = subject else { return None };
    FindingId(id).service().map(Name::from)
}

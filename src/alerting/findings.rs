//! Incidents about findings that last: one for each cause (M25).
//!
//! Every voter keeps the times, so that they survive changes of master. A finding that comes and
//! goes adds up its time, and counts as over only after it has stayed away.

use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::LocalTime;

use crate::config::{MonitorConfig, Severity};
use crate::record::{Record, Subject};
use crate::roster::Roster;
use crate::time::Now;
use crate::{incidents, services};

/// For how long a finding has to be absent before its incident ends.
const ABSENCE_MIN: Duration = Duration::from_secs(6);
/// After this absence a finding begins anew.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(30);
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
    /// The node that it is about.
    pub node: Option<Name>,
    pub title: Arc<str>,
    pub reason: Arc<str>,
    pub advice: Arc<str>,
    /// Whether it may open an incident. Any other finding only keeps its incident open.
    pub is_cause: bool,
    pub is_outage: bool,
    /// For how long it opens no incident, even if `watch.nodes` is shorter.
    pub delay_min: Duration,
}

#[derive(Clone, Debug)]
struct Tracked {
    sample: FindingSample,
    since: LocalTime,
    last_seen: LocalTime,
    /// For how long it has been a cause.
    lasted: Duration,
}

/// What one node knows of the findings over time.
#[derive(Clone, Debug, Default)]
pub struct FindingTimes {
    tracked: Vec<Tracked>,
    /// The voters whose findings are known, and since when.
    known: Vec<(Name, LocalTime)>,
    observed: LocalTime,
}

impl FindingTimes {
    /// Takes a sample. It expects one at each change, and one every few seconds.
    pub fn observe(&mut self, sample: FindingsSample, now: LocalTime) {
        let before = std::mem::replace(&mut self.observed, now);
        for old in self.tracked.iter_mut().filter(|it| it.last_seen == before && it.sample.is_cause)
        {
            old.lasted += now.since(before).min(PAUSE_MAX);
        }
        self.tracked.retain(|it| now.since(it.last_seen) < FORGOTTEN_AFTER);
        // The findings are sorted, and the first one with a subject speaks for all.
        for sample in sample.findings.into_iter().rev() {
            match self.tracked.iter_mut().find(|it| it.sample.subject == sample.subject) {
                Some(old) => (old.sample, old.last_seen) = (sample, now),
                None => {
                    self.tracked.push(Tracked {
                        sample,
                        since: now,
                        last_seen: now,
                        lasted: Duration::ZERO,
                    });
                }
            }
        }
        let since = |name: &Name| self.known.iter().find(|it| it.0 == *name).map_or(now, |it| it.1);
        self.known = sample.known.into_iter().map(|name| (name.clone(), since(&name))).collect();
    }

    /// Whether a finding with that subject was there a moment ago.
    pub(super) fn has(&self, subject: &Subject) -> bool {
        let is_recent = |it: &Tracked| self.observed.since(it.last_seen) < ABSENCE_MIN;
        self.tracked.iter().any(|it| it.sample.subject == *subject && is_recent(it))
    }

    /// Whether the findings of `node` have been known for long enough to tell that one is over.
    fn knows(&self, node: &str) -> bool {
        self.known.iter().any(|it| *it.0 == *node && self.observed.since(it.1) >= ABSENCE_MIN)
    }
}

/// Opens the incidents about findings, and ends those that are not about lost voters.
pub(super) fn update_incidents(
    record: &mut Record,
    config: &MonitorConfig,
    roster: &Roster,
    now: Now,
) {
    let times = &roster.findings;
    for open in record.incidents.iter_mut().filter(|it| it.ended.is_none()) {
        let Subject::Finding(id) = &open.subject else { continue };
        let node = id.rsplit_once(" on ").map_or(&*roster.node, |(_, node)| node);
        if !config.watch.voters.iter().any(|it| **it == *node) {
            (open.ended, open.is_withdrawn) = (Some(now.wall), true);
        } else if times.knows(node) && !times.has(&open.subject) {
            match service_of(&open.subject) {
                // Only a running service shows most of its faults.
                Some(service) => services::end_if_settled(open, &service, roster, now),
                None => open.ended = Some(now.wall),
            }
        }
    }
    let is_reported = record.watch.is_active && config.watch.covers_cluster();
    let Some(delay) = config.watch.nodes.filter(|_| is_reported) else { return };
    // The nodes notice the loss of a peer at different moments, which gives findings for that long.
    let delay = delay.max(ABSENCE_MIN);
    let present = times.tracked.iter().filter(|it| it.last_seen == times.observed);
    for Tracked { sample, since, .. } in
        present.filter(|it| it.sample.is_cause && it.lasted >= delay.max(it.sample.delay_min))
    {
        // The incident about a lost voter or a service covers whatever else is wrong with it.
        let covering = [
            Some(sample.subject.clone()),
            sample.node.clone().map(Subject::Node),
            service_of(&sample.subject).map(Subject::Service),
        ];
        let is_covered = |subject: &Subject| covering.iter().flatten().any(|it| it == subject);
        let is_silent =
            sample.node.as_ref().and_then(|it| roster.voter(it)).is_some_and(|it| it.is_silent());
        let is_lost = matches!(sample.subject, Subject::Node(_));
        if record.open_incidents().any(|it| is_covered(&it.subject))
            || is_silent && !is_lost
            || record.room_for_outages() == 0
        {
            continue;
        }
        let incident =
            incidents::begin(record, sample.subject.clone(), sample.reason.clone(), now.wall);
        (incident.since, incident.seen_by) = (now.wall_at(*since), vec![roster.node.clone()]);
        incident.title = (!is_lost).then(|| sample.title.clone());
        incident.advice = Some(sample.advice.clone());
        if !sample.is_outage && !is_lost {
            incident.severity = Severity::Warning;
        }
    }
}

/// The service that a finding is about, if its subject has the form `start-failed of web`.
fn service_of(subject: &Subject) -> Option<Name> {
    let Subject::Finding(id) = subject else { return None };
    id.rsplit_once(" of ").map(|(_, service)| service.into())
}

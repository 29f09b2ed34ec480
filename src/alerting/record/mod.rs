//! The incident record, which holds the monitoring state that a new master takes over.
//!
//! The record contains the states of the checks, the incidents, and the notifications that each
//! contact has received. It is replicated together with cluster.yaml, but a change of the record
//! does not create a new revision of cluster.yaml (N1).
//!
//! Different releases read each other's serialized records, so a new field needs a default.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

mod subject;
mod state;
mod incident;
mod recipient;
mod contact;
pub mod identity;
pub(crate) mod finding_id;
pub mod watch;
pub mod currency;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;
use serde::{Deserialize, Serialize};

use crate::clock;
use crate::config::MonitorConfig;
use crate::mutant::{MonitorRule, keeps};
use crate::observation::ProbeOutcome;
use crate::record::identity::{ByEntry, EntryIdentity, RemovedCheck};
use crate::record::watch::WatchRecord;

pub use contact::{
    AddressFailure, AttemptId, BacklogPlan, ContactState, FailureStreak, OpenMessage, SendAttempt,
    UnableSender,
};
pub use incident::{Incident, IncidentCause, ReportCounts};
pub use recipient::{NoticeKind, Recipient, Retry};
pub use state::{CheckState, Reach, SubjectState, WarningState};
pub use subject::{Subject, WHOLE_CLUSTER};

/// The maximum number of open outages, and separately of open warnings. A further incident is
/// opened only when there is room again.
pub(crate) const OPEN_MAX: usize = 1000;
/// The maximum number of ended incidents that still have undelivered notices.
pub(crate) const UNDELIVERED_MAX: usize = 1000;
/// How many ended incidents are kept for display, in addition to those with undelivered notices.
pub(crate) const ENDED_KEPT: usize = 50;
/// Replaces the reasons of failures if the record is too large to be committed.
pub(crate) const REASON_OMITTED: &str = "see `quorate check list`";

/// The monitoring state that a master takes over from its predecessor.
///
/// Large fields that seldom change come first. When a field changes its length, all bytes after it
/// move and must be written to disk again.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    /// The identities of the checks and contacts that this record names. They are used to detect
    /// renames (M16).
    #[serde(skip_serializing_if = "ByEntry::is_empty")]
    pub identities: ByEntry<EntryIdentity>,
    /// The checks that were removed recently, oldest first (M16).
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub removed: Vec<RemovedCheck>,
    /// The state of each subject that has been evaluated.
    pub states: BTreeMap<Subject, SubjectState>,
    /// The open and the recently ended incidents, sorted by number.
    pub incidents: Vec<Incident>,
    /// The highest number that has been assigned to an incident or a note.
    pub last_number: u64,
    /// The delivery state of each contact.
    pub contacts: Vec<ContactState>,
    /// The silences that were created with `quorate silence`.
    pub silences: Vec<Silence>,
    /// The notes that were created with `quorate note`, oldest first.
    pub notes: Vec<Note>,
    /// While there are notes, the public pages, including the removed ones that a note names. They
    /// are used to detect renames (M36).
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub pages: BTreeMap<Name, PageIdentity>,
    /// The open outages of public checks that are down with a dependency (M37).
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub dependent_outages: Vec<Incident>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub announcements: Vec<Announcement>,
    /// The nodes whose probes fail because their own network connection is down (M3).
    pub isolated: Vec<Name>,
    /// The state needed to monitor the cluster itself.
    #[serde(skip_serializing_if = "WatchRecord::is_empty")]
    pub watch: WatchRecord,
    /// The sequence number of the last job start or job result that alerting has processed (R130).
    #[serde(skip_serializing_if = "is_default")]
    pub job_changes: u64,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The fact that a public page shows an open incident of a check, or did so until it lost the check
/// (M37).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Announcement {
    pub page: Name,
    pub check: Name,
    /// The number of the incident.
    pub incident: u64,
    /// When the page has lost the check.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub withdrawn: Option<WallTime>,
}

/// A period during which notifications are suppressed (N5).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Silence {
    /// The check or voter that is silenced, or `None` if everything is silenced.
    pub check: Option<Name>,
    /// When the silence ends.
    pub until: WallTime,
    /// The user who requested the silence.
    pub by: Arc<str>,
    /// The group as whose member the check was silenced. The check may have other silences too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<Name>,
}

/// What distinguishes a public page from another one that has its name later.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PageIdentity {
    /// The fingerprints of the page's groups.
    pub(crate) groups: BTreeSet<u32>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) is_removed: bool,
}

/// A message from an operator that is shown on the public status page.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Note {
    /// The unique number of the note.
    pub number: u64,
    /// The check that the note refers to, if any.
    pub check: Option<Name>,
    /// When the note was written.
    pub at: WallTime,
    pub text: Arc<str>,
    /// The pages that may show the note (M36). A note that a release up to 1.3 has stored names
    /// none. The master then fills in the pages that show the note at that time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub audience: Option<BTreeSet<Name>>,
}

impl Record {
    /// Returns the current state of `subject`, or `Unknown` if none is recorded.
    pub fn state_of(&self, subject: &Subject) -> CheckState {
        self.states.get(subject).map(|recorded| recorded.state).unwrap_or_default()
    }

    /// Returns the master's verdict on `check`. `node` is given for a check with `on: each`. A
    /// check without a recorded state counts as up.
    pub fn verdict_on(&self, check: &Name, node: Option<&Name>) -> ProbeOutcome {
        let subject = Subject::Check(check.clone(), node.cloned());
        self.states.get(&subject).map_or(ProbeOutcome::Up, SubjectState::verdict)
    }

    /// Returns the cluster-wide state of `check` (as opposed to a per-node state), and creates that
    /// state if it is missing.
    pub(crate) fn state_mut(&mut self, check: &Name, now: WallTime) -> &mut SubjectState {
        self.states
            .entry(Subject::Check(check.clone(), None))
            .or_insert_with(|| SubjectState { since: now, ..SubjectState::default() })
    }

    /// Returns when a voter last made a successful test connection to any contact's server. A test
    /// only connects, and sends no message (N17).
    pub fn last_connection(&self) -> Option<WallTime> {
        self.contacts.iter().filter_map(|contact| contact.connected).max()
    }

    /// Returns the checks that have overrun their planned work since `earlier`, an older version of
    /// this record. A check *overruns* if its incident began during planned work and is still open
    /// when that work ends (M22).
    pub fn overrun_since(&self, earlier: &Self) -> BTreeSet<&Name> {
        let mut checks = BTreeSet::new();
        for incident in self.open_incidents().filter(|it| it.overran.is_some()) {
            let had_overrun =
                earlier.incident(incident.number).is_some_and(|it| it.overran.is_some());
            if !had_overrun && let Some(check) = incident.subject.check() {
                checks.insert(check);
            }
        }
        checks
    }

    /// Returns the incidents that have not ended.
    pub fn open_incidents(&self) -> impl Iterator<Item = &Incident> {
        self.incidents.iter().filter(|incident| incident.ended.is_none())
    }

    pub(crate) fn open_incidents_mut(&mut self) -> impl Iterator<Item = &mut Incident> {
        self.incidents.iter_mut().filter(|incident| incident.ended.is_none())
    }

    pub fn has_open_incident(&self, subject: &Subject) -> bool {
        self.open_incidents().any(|incident| incident.subject == *subject)
    }

    /// Adds an open incident without recipients.
    pub(crate) fn begin_incident(
        &mut self,
        subject: Subject,
        reason: Arc<str>,
        now: WallTime,
    ) -> &mut Incident {
        let number = self.next_number(now);
        self.incidents.push(Incident::new(number, subject, reason, now));
        self.incidents.last_mut().expect("it was just added")
    }

    /// Returns how many more outages may be opened. Open warnings do not count towards this limit
    /// (M20).
    pub(crate) fn room_for_outages(&self) -> usize {
        let outages = self
            .open_incidents()
            .filter(|it| !it.is_warning || !keeps(MonitorRule::RoomForOutages));
        OPEN_MAX.saturating_sub(outages.count())
    }

    /// Returns the checks that count as being under planned work (M22):
    /// - the checks in `windows`, which are in a maintenance window;
    /// - the silenced checks, except those whose outage began before the silence;
    /// - the checks that are unreachable only because a dependency is under planned work.
    pub fn planned_work(
        &self,
        config: &MonitorConfig,
        windows: BTreeSet<Name>,
        now: WallTime,
    ) -> BTreeSet<Name> {
        let mut planned = windows;
        let mut silenced = BTreeSet::new();
        for silence in self.silences.iter().filter(|it| now < it.until) {
            match &silence.check {
                Some(name) => {
                    silenced.insert(name);
                }
                None => silenced.extend(self.states.keys().filter_map(Subject::check)),
            }
        }

        // A silence does not turn an outage that has already begun into planned work.
        for outage in self.open_incidents().filter(|it| !it.is_warning && !it.is_planned) {
            if let Subject::Check(name, _) = &outage.subject {
                silenced.remove(name);
            }
        }
        planned.extend(silenced.into_iter().cloned());

        // Add the checks that are unreachable only because of the planned work.
        let down = self.unplanned_checks_in(CheckState::Down, &planned);
        let mut unreachable = self.unplanned_checks_in(CheckState::Unreachable, &planned);
        unreachable.retain(|name| {
            let Some(check) = config.checks.get(*name) else { return false };
            let needs_planned_check = check.needs.iter().any(|it| planned.contains(it));
            let has_other_cause =
                down.contains(name) || check.needs.iter().any(|it| down.contains(it));
            needs_planned_check && !has_other_cause
        });
        planned.extend(unreachable.into_iter().cloned());
        planned
    }

    /// Returns the checks that are in `state`, cluster-wide or on some node, except for the
    /// `planned` checks.
    fn unplanned_checks_in(&self, state: CheckState, planned: &BTreeSet<Name>) -> BTreeSet<&Name> {
        self.states
            .iter()
            .filter(|(_, recorded)| recorded.state == state)
            .filter_map(|(subject, _)| subject.check())
            .filter(|name| !planned.contains(*name))
            .collect()
    }

    /// Returns the incident with the given number.
    pub fn incident(&self, number: u64) -> Option<&Incident> {
        self.index_of(number).map(|index| &self.incidents[index])
    }

    /// Returns the send attempts that are in progress, each with its contact and its message.
    pub fn attempts(&self) -> impl Iterator<Item = (&ContactState, &OpenMessage, &SendAttempt)> {
        self.contacts.iter().flat_map(|state| {
            state.messages.iter().filter_map(move |it| Some((state, it, it.attempt.as_ref()?)))
        })
    }

    /// Returns whether an incident about failed deliveries to `contact` is open (N3).
    pub fn is_failing(&self, contact: &Name) -> bool {
        self.open_incidents().any(|incident| incident.subject.is_contact(contact))
    }

    /// Converts the in-flight messages that release 0.6 has stored in the fields `sending`,
    /// `attempt` and `is_repetition` of `ContactState`.
    pub(crate) fn adopt_messages(&mut self) {
        for state in &mut self.contacts {
            let attempt = state.attempt.take();
            let is_repetition = std::mem::take(&mut state.is_repetition);

            if state.messages.is_empty() && !state.sending.is_empty() {
                state.messages.push(OpenMessage {
                    notices: state.sending.clone(),
                    is_repetition,
                    attempt: attempt.map(|id| SendAttempt { id, ..SendAttempt::default() }),
                    ..OpenMessage::default()
                });
            }
        }
    }

    pub(crate) fn index_of(&self, number: u64) -> Option<usize> {
        self.incidents.binary_search_by_key(&number, |incident| incident.number).ok()
    }

    /// Returns the silence that covers `check` at `now`. If several do, returns the silence that
    /// ends last.
    pub fn silence_of(&self, check: &str, now: WallTime) -> Option<&Silence> {
        self.silences
            .iter()
            .filter(|it| it.check.as_deref().is_none_or(|name| name == check))
            .filter(|it| now < it.until)
            .max_by_key(|it| it.until)
    }

    /// Allocates an unused number for an incident or a note.
    ///
    /// The number is at least the current wall-clock time. A plain counter would repeat its numbers
    /// after a restore from an old backup, and alert receivers would drop the new alerts as
    /// duplicates (N2).
    pub(crate) fn next_number(&mut self, now: WallTime) -> u64 {
        self.last_number = self.last_number.saturating_add(1).max(now.0);
        self.last_number
    }

    /// Returns the time of the most recent event in the record. The current time cannot be earlier,
    /// so this is a lower bound for the cluster's clock (M15).
    pub fn latest_time(&self) -> WallTime {
        let mut latest = WallTime(0);
        // Clone the record, because `past_times` visits the timestamps through mutable references.
        self.clone().past_times(|time| latest = latest.max(*time));
        latest
    }

    /// Resets each timestamp that lies too far in the future to `now`. Such a timestamp would delay
    /// messages.
    ///
    /// Such timestamps remain after cluster time has jumped backward. That happens if the nodes'
    /// clocks stay behind the record for a long time, because the cluster then accepts them as
    /// correct (M15).
    pub(crate) fn limit_times(&mut self, now: WallTime) {
        self.past_times(|time| {
            if time.since(now) > clock::TOLERANCE * 2 {
                *time = now;
            }
        });
    }

    /// Calls `visit` for each timestamp of a past event.
    fn past_times(&mut self, mut visit: impl FnMut(&mut WallTime)) {
        self.states.values_mut().flat_map(SubjectState::times_mut).for_each(&mut visit);
        self.watch.times_mut().for_each(&mut visit);
        let incidents = self.incidents.iter_mut().chain(&mut self.dependent_outages);
        incidents.flat_map(Incident::times_mut).for_each(&mut visit);
        self.contacts.iter_mut().flat_map(ContactState::times_mut).for_each(&mut visit);
    }
}

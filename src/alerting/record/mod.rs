//! The incident record: states, incidents, and what each contact was told. It is replicated with
//! cluster.yaml, but is none of its revisions (N1).
//!
//! Its serialized form is stored and sent between releases: a new field needs a default.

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
use crate::record::identity::{ByEntry, EntryIdentity};
use crate::record::watch::WatchRecord;

pub use contact::{
    AddressFailure, AttemptId, BacklogPlan, ContactState, FailureStreak, OpenMessage, SendAttempt,
    UnableSender,
};
pub use incident::{Incident, IncidentCause, ReportCounts};
pub use recipient::{NoticeKind, Recipient, Retry};
pub use state::{CheckState, Reach, SubjectState, WarningState};
pub use subject::{Subject, WHOLE_CLUSTER};

/// Most open outages, and most open warnings. A further one is opened when there is room.
pub(crate) const OPEN_MAX: usize = 1000;
/// Most ended incidents whose notices still wait for a contact.
pub(crate) const UNDELIVERED_MAX: usize = 1000;
/// How many ended incidents are kept beyond those, for people.
pub(crate) const ENDED_KEPT: usize = 50;

/// Everything that a master takes over from its predecessor. Large fields that seldom change come
/// first: on disk, everything behind the first change moves, and is written again.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    /// The checks and contacts that the names in this record refer to (M16).
    #[serde(skip_serializing_if = "ByEntry::is_empty")]
    pub identities: ByEntry<EntryIdentity>,
    /// The state of each subject that has been judged.
    pub states: BTreeMap<Subject, SubjectState>,
    /// Open and recent incidents, in the order of their numbers.
    pub incidents: Vec<Incident>,
    /// The highest number of an incident or a note.
    pub last_number: u64,
    /// The state of delivery to each contact.
    pub contacts: Vec<ContactState>,
    /// The silences of `quorate silence`.
    pub silences: Vec<Silence>,
    /// The notes of `quorate note`, oldest first.
    pub notes: Vec<Note>,
    /// The nodes whose own network is down (M3).
    pub isolated: Vec<Name>,
    #[serde(skip_serializing_if = "WatchRecord::is_empty")]
    pub watch: WatchRecord,
    /// The number of the last change in the record of jobs that was reported (R130).
    #[serde(skip_serializing_if = "is_default")]
    pub job_changes: u64,
    /// Whether a voter was last seen with a release that knows no warnings (M21).
    #[serde(skip_serializing_if = "is_default")]
    pub warnings_are_outages: bool,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// A time without messages about a check (N5).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Silence {
    /// The check or voter; none for everything.
    pub check: Option<Name>,
    /// When it ends.
    pub until: WallTime,
    /// Who asked for it.
    pub by: Arc<str>,
}

/// An operator's words for the visitors of the public page.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Note {
    /// Identifies it.
    pub number: u64,
    /// The check that it is about, if it is about one.
    pub check: Option<Name>,
    /// When it was written.
    pub at: WallTime,
    pub text: Arc<str>,
}

impl Record {
    /// The verdict on `subject`.
    pub fn state_of(&self, subject: &Subject) -> CheckState {
        self.states.get(subject).map(|known| known.state).unwrap_or_default()
    }

    /// The state of a check that has one for all nodes. It is added if the check is new.
    pub(crate) fn state_mut(&mut self, check: &Name, now: WallTime) -> &mut SubjectState {
        self.states
            .entry(Subject::Check(check.clone(), None))
            .or_insert_with(|| SubjectState { since: now, ..SubjectState::default() })
    }

    /// When a voter last connected to a contact in order to send later (N17).
    pub fn last_connection(&self) -> Option<WallTime> {
        self.contacts.iter().filter_map(|contact| contact.connected).max()
    }

    /// The checks whose incidents have outlasted planned work since the `earlier` record (M22).
    pub fn overrun_since(&self, earlier: &Self) -> BTreeSet<&Name> {
        let is_new = |incident: &&Incident| {
            incident.overran.is_some()
                && earlier.incident(incident.number).is_none_or(|known| known.overran.is_none())
        };
        self.open_incidents().filter(is_new).filter_map(|it| it.subject.check()).collect()
    }

    /// The incidents that have not ended.
    pub fn open_incidents(&self) -> impl Iterator<Item = &Incident> {
        self.incidents.iter().filter(|incident| incident.ended.is_none())
    }

    pub(crate) fn open_incidents_mut(&mut self) -> impl Iterator<Item = &mut Incident> {
        self.incidents.iter_mut().filter(|incident| incident.ended.is_none())
    }

    pub(crate) fn has_open_incident(&self, subject: &Subject) -> bool {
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

    /// How many more outages may be opened. Warnings take none of that room (M20).
    pub(crate) fn room_for_outages(&self) -> usize {
        let outages = self
            .open_incidents()
            .filter(|it| !it.is_warning || !keeps(MonitorRule::RoomForOutages));
        OPEN_MAX.saturating_sub(outages.count())
    }

    /// The checks under planned work: those in `windows`, and the silenced ones. A silence does not
    /// turn an outage that has begun already into planned work. A check that is unreachable only
    /// because of such work is part of it (M22).
    pub fn planned_work(
        &self,
        config: &MonitorConfig,
        mut windows: BTreeSet<Name>,
        now: WallTime,
    ) -> BTreeSet<Name> {
        let mut silenced = BTreeSet::new();
        for silence in self.silences.iter().filter(|it| now < it.until) {
            match &silence.check {
                Some(name) => silenced.extend([name]),
                None => silenced.extend(self.states.keys().filter_map(Subject::check)),
            }
        }
        for outage in self.open_incidents().filter(|it| !it.is_warning && !it.is_planned) {
            if let Subject::Check(name, _) = &outage.subject {
                silenced.remove(name);
            }
        }
        windows.extend(silenced.into_iter().cloned());
        let down = self.unplanned_checks_in(CheckState::Down, &windows);
        let mut behind = self.unplanned_checks_in(CheckState::Unreachable, &windows);
        behind.retain(|name| {
            let Some(check) = config.checks.get(*name) else { return false };
            let needs_planned_check = check.needs.iter().any(|it| windows.contains(it));
            let has_other_cause =
                down.contains(name) || check.needs.iter().any(|it| down.contains(it));
            needs_planned_check && !has_other_cause
        });
        windows.extend(behind.into_iter().cloned());
        windows
    }

    /// The checks that have a subject in `state`, except for the `planned` ones.
    fn unplanned_checks_in(&self, state: CheckState, planned: &BTreeSet<Name>) -> BTreeSet<&Name> {
        self.states
            .iter()
            .filter(|(_, known)| known.state == state)
            .filter_map(|(subject, _)| subject.check())
            .filter(|name| !planned.contains(*name))
            .collect()
    }

    /// The incident with that number.
    pub fn incident(&self, number: u64) -> Option<&Incident> {
        self.index_of(number).map(|index| &self.incidents[index])
    }

    /// The attempts whose outcome is not known.
    pub fn attempts(&self) -> impl Iterator<Item = (&ContactState, &OpenMessage, &SendAttempt)> {
        self.contacts.iter().flat_map(|state| {
            state.messages.iter().filter_map(move |it| Some((state, it, it.attempt.as_ref()?)))
        })
    }

    /// Whether an incident about `contact` is open (N3).
    pub fn is_failing(&self, contact: &Name) -> bool {
        self.open_incidents().any(|incident| incident.subject.is_contact(contact))
    }

    /// Takes over the messages that a master of release 0.6 has left.
    pub(crate) fn adopt_messages(&mut self) {
        for state in &mut self.contacts {
            if state.messages.is_empty() && !state.sending.is_empty() {
                state.messages.push(OpenMessage {
                    notices: state.sending.clone(),
                    is_repetition: state.is_repetition,
                    attempt: state.attempt.map(|id| SendAttempt { id, ..SendAttempt::default() }),
                    ..OpenMessage::default()
                });
            }
        }
    }

    pub(crate) fn index_of(&self, number: u64) -> Option<usize> {
        self.incidents.binary_search_by_key(&number, |incident| incident.number).ok()
    }

    /// The longest silence of `quorate silence` that covers `check` at `now`.
    pub fn silence_of(&self, check: &str, now: WallTime) -> Option<&Silence> {
        self.silences
            .iter()
            .filter(|it| it.check.as_deref().is_none_or(|name| name == check))
            .filter(|it| now < it.until)
            .max_by_key(|it| it.until)
    }

    /// A number that was never used. It follows the wall clock, so that a cluster that was restored
    /// from an old backup does not repeat keys, which receivers would drop as duplicates (N2).
    pub(crate) fn next_number(&mut self, now: WallTime) -> u64 {
        self.last_number = self.last_number.saturating_add(1).max(now.0);
        self.last_number
    }

    /// The latest time of a past event. The present is not before it (M15).
    pub fn latest_time(&self) -> WallTime {
        let mut latest = WallTime(0);
        self.clone().past_times(|time| latest = latest.max(*time));
        latest
    }

    /// Moves past events that are dated after `now` to `now`. Cluster time goes back that far only
    /// when the clocks have long contradicted the record (M15); such times would delay messages.
    pub(crate) fn limit_times(&mut self, now: WallTime) {
        self.past_times(|time| {
            if time.since(now) > clock::TOLERANCE * 2 {
                *time = now;
            }
        });
    }

    fn past_times(&mut self, mut visit: impl FnMut(&mut WallTime)) {
        self.states.values_mut().flat_map(SubjectState::times_mut).for_each(&mut visit);
        self.watch.times_mut().for_each(&mut visit);
        self.incidents.iter_mut().flat_map(Incident::times_mut).for_each(&mut visit);
        self.contacts.iter_mut().flat_map(ContactState::times_mut).for_each(&mut visit);
    }
}

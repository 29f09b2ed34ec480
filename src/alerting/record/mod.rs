//! The incident record: states, incidents, and what each contact was told. It is replicated with
//! cluster.yaml, but is none of its revisions (N1).
//!
//! Its serialized form is stored and sent between releases: a new field needs a default.

pub mod identity;
pub(crate) mod finding_id;
pub mod watch;
pub mod currency;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::{fmt, iter, slice};

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;
use serde::{Deserialize, Serialize};

use crate::clock;
use crate::config::{CheckMode, CheckPolicy, MonitorConfig, Severity};
use crate::message::SendFailure;
use crate::mutant::{MonitorRule, keeps};
use crate::observation::ProbeOutcome;
use crate::record::finding_id::FindingId;
use crate::record::identity::{ByEntry, EntryIdentity, FirstNames};
use crate::record::watch::WatchRecord;

/// Most open outages, and most open warnings. A further one is opened when there is room.
pub(crate) const OPEN_MAX: usize = 1000;
/// Most ended incidents whose notices still wait for a contact.
pub(crate) const UNDELIVERED_MAX: usize = 1000;
/// How many ended incidents are kept beyond those, for people.
pub(crate) const ENDED_KEPT: usize = 50;

/// Stands for the cluster itself where silences name checks and nodes. No name is empty, so only a
/// silence of everything covers it.
pub const WHOLE_CLUSTER: &str = "";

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

/// What can be down.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(into = "String", from = "String")]
pub enum Subject {
    /// A check, and the node if each has a state of its own.
    Check(Name, Option<Name>),
    /// A contact to which nothing can be delivered (N3).
    Contact(Name),
    /// A voter that does not respond (M8).
    Node(Name),
    /// The change of master after one was lost (M8).
    Failover,
    /// The quorum, as missed by this voter and those that it reaches (M10).
    Quorum(Name),
    /// The monitoring of a check that has no verdict, and the node if each has its own (M11).
    Unwatched(Name, Option<Name>),
    /// A service that runs nowhere, or has failed.
    Service(Name),
    /// A job that has no `beat` check of its name (R130).
    Job(Name),
    /// A lasting finding about the cluster, by its [`FindingId`] (M25).
    Finding(Name),
}

impl Subject {
    /// The subjects of one check.
    pub fn all_of<'a>(name: &'a Name, check: &'a CheckPolicy) -> impl Iterator<Item = Self> + 'a {
        let (shared, nodes): (_, &[Name]) = match check.mode {
            CheckMode::EachNode => (None, &check.nodes),
            CheckMode::Majority | CheckMode::Beat(_) => {
                (Some(Self::Check(name.clone(), None)), &[])
            }
        };
        nodes.iter().map(|node| Self::Check(name.clone(), Some(node.clone()))).chain(shared)
    }

    pub fn check(&self) -> Option<&Name> {
        match self {
            Self::Check(name, _) | Self::Unwatched(name, _) => Some(name),
            Self::Contact(_)
            | Self::Node(_)
            | Self::Service(_)
            | Self::Job(_)
            | Self::Finding(_)
            | Self::Failover
            | Self::Quorum(_) => None,
        }
    }

    /// The node of its check, if each has a state of its own.
    pub fn node(&self) -> Option<&Name> {
        match self {
            Self::Check(_, node) | Self::Unwatched(_, node) => node.as_ref(),
            Self::Contact(_)
            | Self::Node(_)
            | Self::Service(_)
            | Self::Job(_)
            | Self::Finding(_)
            | Self::Failover
            | Self::Quorum(_) => None,
        }
    }

    /// The nodes that vote on it, if `check` is its check.
    pub fn nodes<'a>(&'a self, check: &'a CheckPolicy) -> &'a [Name] {
        self.node().map_or(&check.nodes, slice::from_ref)
    }

    /// The contacts that cluster.yaml names for it; none for a contact, which concerns the others.
    pub fn contacts<'a>(&self, config: &'a MonitorConfig) -> Option<&'a [Name]> {
        match self {
            Self::Check(name, _) | Self::Unwatched(name, _) => {
                Some(config.checks.get(name).map_or(&[], |check| &check.notify))
            }
            Self::Node(_)
            | Self::Service(_)
            | Self::Job(_)
            | Self::Finding(_)
            | Self::Failover
            | Self::Quorum(_) => Some(&config.watch.notify),
            Self::Contact(_) => None,
        }
    }

    /// The name under which silences and maintenance windows cover it, if they do.
    pub fn silence_name(&self) -> Option<&str> {
        match self {
            Self::Check(name, _)
            | Self::Unwatched(name, _)
            | Self::Node(name)
            | Self::Service(name) => Some(name),
            Self::Failover | Self::Quorum(_) | Self::Job(_) => Some(WHOLE_CLUSTER),
            Self::Finding(id) => Some(FindingId(id).service_or_node().unwrap_or(WHOLE_CLUSTER)),
            Self::Contact(_) => None,
        }
    }

    /// Whether `quorate ack NAME` means it.
    pub fn is_named(&self, name: &Name) -> bool {
        self.silence_name() == Some(name) || self.is_contact(name)
    }

    /// Whether it is the contact of that name.
    pub(crate) fn is_contact(&self, name: &Name) -> bool {
        matches!(self, Self::Contact(own) if own == name)
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Check(name, None) => f.write_str(name),
            Self::Check(name, Some(node)) => write!(f, "{name} on {node}"),
            Self::Contact(name) => write!(f, "contact {name}"),
            Self::Node(name) => write!(f, "node {name}"),
            Self::Service(name) => write!(f, "service {name}"),
            Self::Job(name) => write!(f, "job {name}"),
            Self::Finding(id) => write!(f, "finding {id}"),
            Self::Failover => f.write_str("master"),
            Self::Quorum(node) => write!(f, "quorum at {node}"),
            Self::Unwatched(name, None) => write!(f, "monitoring of {name}"),
            Self::Unwatched(name, Some(node)) => write!(f, "monitoring of {name} on {node}"),
        }
    }
}

/// Keys of JSON are text. No name is empty, contains a tab, or ends in a space. Releases before 0.7
/// read a subject that does end in one as a check that was removed, and withdraw its incident.
impl From<Subject> for String {
    fn from(subject: Subject) -> Self {
        match subject {
            Subject::Check(name, None) => name.to_string(),
            Subject::Check(name, Some(node)) => format!("{name}\t{node}"),
            Subject::Contact(name) => format!("\t{name}"),
            Subject::Unwatched(name, Some(node)) => format!("monitoring of {name} \t{node}"),
            Subject::Node(_)
            | Subject::Service(_)
            | Subject::Job(_)
            | Subject::Finding(_)
            | Subject::Failover
            | Subject::Quorum(_)
            | Subject::Unwatched(..) => {
                format!("{subject} ")
            }
        }
    }
}

impl From<String> for Subject {
    fn from(text: String) -> Self {
        let (first, node) = match text.split_once('\t') {
            None => (text.as_str(), None),
            Some(("", name)) => return Self::Contact(name.into()),
            Some((first, node)) => (first, Some(Name::from(node))),
        };
        if let Some(name) = name_after("monitoring of ", first) {
            return Self::Unwatched(name, node);
        }
        if node.is_some() {
            return Self::Check(first.into(), node);
        }
        if let Some(name) = name_after("service ", first) {
            Self::Service(name)
        } else if let Some(name) = name_after("job ", first) {
            Self::Job(name)
        } else if let Some(id) = name_after("finding ", first) {
            Self::Finding(id)
        } else if let Some(name) = name_after("node ", first) {
            Self::Node(name)
        } else if let Some(name) = name_after("quorum at ", first) {
            Self::Quorum(name)
        } else if first == "master " {
            Self::Failover
        } else {
            Self::Check(first.into(), None)
        }
    }
}

/// The name between `prefix` and the final space of a stored subject.
fn name_after(prefix: &str, stored: &str) -> Option<Name> {
    stored.strip_prefix(prefix)?.strip_suffix(' ').map(Name::from)
}

/// The cluster's verdict on a subject.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CheckState {
    /// No node sees it down.
    Up,
    /// It is up, but a majority warns of it (M19).
    Warning,
    /// Some nodes see it down, but too few (M4).
    Partly,
    /// A majority sees it down (M3).
    Down,
    /// It fails while something that it needs is down (M5).
    Unreachable,
    /// It is not probed.
    Paused,
    /// No node can judge it.
    #[default]
    #[serde(other)]
    Unknown,
}

impl CheckState {
    /// Its name in all output.
    pub fn word(self) -> &'static str {
        match self {
            Self::Up => "up",
            Self::Warning => "warning",
            Self::Partly => "partly",
            Self::Down => "down",
            Self::Unreachable => "unreachable",
            Self::Paused => "paused",
            Self::Unknown => "unknown",
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SubjectState {
    pub state: CheckState,
    /// When the subject entered that state.
    pub since: WallTime,
    /// Whether it has gone down and not come up since, whatever is known of it now.
    pub is_failing: bool,
    /// The last few times at which `is_failing` changed, oldest first (M5).
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<WallTime>,
    /// When its present failure began, if a dependency explained that at first (R255).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unreachable_since: Option<WallTime>,
    /// When it was last found to work although a dependency was down (M5).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub worked_alone: Option<WallTime>,
    /// The last recorded beat. Of frequent beats, one in ten minutes is recorded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub beat: Option<WallTime>,
    /// A time since which no master has had a beat, recorded or not (M29).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub beat_bound: Option<WallTime>,
    /// The failure that the last recorded beat reported.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub beat_failure: Option<Arc<str>>,
    /// When its job started, until that has a result (M24).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub beat_started: Option<WallTime>,
    /// The last line that its job has logged since its last start.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub beat_log: Option<Arc<str>>,
    #[serde(skip_serializing_if = "is_default")]
    pub warning: WarningState,
    /// The nodes that have ever reached its target; none if no master has recorded that (M27).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reach: Option<Reach>,
}

impl SubjectState {
    /// Whether the subject has a warning (if `is_warning`) or an outage (if not) at present.
    pub(crate) fn has_problem(&self, is_warning: bool) -> bool {
        if is_warning { self.warning.is_raised } else { self.is_failing }
    }

    /// The last few times at which [`Self::has_problem`] changed, oldest first.
    pub(crate) fn problem_changes(&self, is_warning: bool) -> &[WallTime] {
        if is_warning { &self.warning.changes } else { &self.changes }
    }

    /// Its times, all of which are past.
    fn times_mut(&mut self) -> impl Iterator<Item = &mut WallTime> {
        iter::once(&mut self.since)
            .chain(&mut self.unreachable_since)
            .chain(&mut self.worked_alone)
            .chain(&mut self.beat_started)
            .chain(&mut self.beat_bound)
            .chain(&mut self.changes)
            .chain(&mut self.beat)
            .chain(&mut self.warning.changes)
    }

    /// The outcome that agrees with the last decisions.
    pub fn verdict(&self) -> ProbeOutcome {
        match (self.is_failing, self.warning.is_raised) {
            (true, _) => ProbeOutcome::Down,
            (false, true) => ProbeOutcome::Warning,
            (false, false) => ProbeOutcome::Up,
        }
    }
}

/// The nodes that have ever reached the target of a check.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Reach {
    /// See [`CheckPolicy::target`]. Release 0.10 forgets the nodes if it differs.
    pub target: u32,
    pub nodes: Arc<[Name]>,
}

/// The warning of a subject. An outage leaves it as it is (M20).
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct WarningState {
    pub is_raised: bool,
    /// The last few times at which `is_raised` changed, oldest first (M5).
    pub changes: Vec<WallTime>,
}

/// One outage or one warning of one subject.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Incident {
    /// Identifies it within the cluster (N2).
    pub number: u64,
    /// What is down.
    pub subject: Subject,
    /// The names in its keys, if its subject or a recipient was renamed (M16).
    #[serde(default, skip_serializing_if = "FirstNames::is_empty")]
    pub first_names: FirstNames,
    /// When it began for the rules: for a check, at the verdict. People read [`Self::began`].
    pub since: WallTime,
    /// When its first probe failed, if that was earlier. Releases up to 0.11 drop it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_failure: Option<WallTime>,
    /// Why, in one line.
    pub reason: Arc<str>,
    /// What happened in a few words, if its subject does not say that. Releases up to 0.10 drop it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<Arc<str>>,
    /// The next step for an operator. Releases up to 0.10 have it in the reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advice: Option<Arc<str>>,
    /// The nodes that saw it begin.
    pub seen_by: Vec<Name>,
    /// When it ended.
    pub ended: Option<WallTime>,
    /// Whether it ended because its subject was removed or paused.
    pub is_withdrawn: bool,
    /// Whether its subject keeps changing between up and down (M5).
    pub is_flapping: bool,
    /// Who acknowledged it, and when (N5).
    pub acknowledged: Option<(Arc<str>, WallTime)>,
    /// The contacts that were told of it, or are due to be told.
    pub recipients: Vec<Recipient>,
    /// Whether it is a warning, and no outage (M19).
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_warning: bool,
    /// The severity never changes, since receivers identify an alert by its labels.
    #[serde(default, skip_serializing_if = "is_default")]
    pub severity: Severity,
    /// The state of its check before it began, unless that was up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state_before: Option<CheckState>,
    /// The state of its check after it ended, unless that was up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state_after: Option<CheckState>,
    /// The votes when it began, and when it ended.
    #[serde(default, skip_serializing_if = "is_default")]
    pub opening: ReportCounts,
    #[serde(default, skip_serializing_if = "is_default")]
    pub closing: ReportCounts,
    /// Whether it began during planned work, and has not outlasted that (M22).
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_planned: bool,
    /// Whether an outage of the uplink explains it (M28). Releases up to 0.11 drop it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_behind_uplink: bool,
    /// The end of the planned work during which the incident began, if it lasted beyond that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overran: Option<WallTime>,
    /// For a flapping incident: when its last failure ended. None during a failure (M5).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovered: Option<WallTime>,
    /// The causes that it has had, if it can have several (M32). Releases up to 0.11 drop them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub causes: Vec<IncidentCause>,
    /// When it last spread from some nodes to most (M4), or got a new cause (M32).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spread: Option<WallTime>,
}

/// One of the causes that share an incident.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct IncidentCause {
    /// Identifies it within that incident.
    pub key: u64,
    /// The node that it is about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<Name>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_over: bool,
}

/// How many nodes saw the problem of an incident, and how many did not.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ReportCounts {
    pub passing: u16,
    pub failing: u16,
}

impl Incident {
    /// An open incident without recipients.
    pub fn new(number: u64, subject: Subject, reason: Arc<str>, since: WallTime) -> Self {
        Self {
            number,
            subject,
            first_names: FirstNames::default(),
            since,
            first_failure: None,
            reason,
            title: None,
            advice: None,
            seen_by: Vec::new(),
            ended: None,
            is_withdrawn: false,
            is_flapping: false,
            acknowledged: None,
            recipients: Vec::new(),
            is_warning: false,
            severity: Severity::Critical,
            state_before: None,
            state_after: None,
            opening: ReportCounts::default(),
            closing: ReportCounts::default(),
            is_planned: false,
            is_behind_uplink: false,
            overran: None,
            recovered: None,
            causes: Vec::new(),
            spread: None,
        }
    }

    /// When it began, as all output shows it.
    pub fn began(&self) -> WallTime {
        self.first_failure.map_or(self.since, |first| first.min(self.since))
    }

    /// The next step, for as long as it is open (R271).
    pub fn next_step(&self) -> Option<&str> {
        if self.ended.is_some() {
            return None;
        }
        self.advice.as_deref()
    }

    /// Its reason and its next step, for output that has only one field for both.
    pub fn explanation(&self) -> String {
        match self.next_step() {
            Some(step) => format!("{}; {step}", self.reason),
            None => self.reason.to_string(),
        }
    }

    /// Its key, which stays the same through failovers, recoveries and renames (N2, M16).
    pub fn key(&self, cluster: &str) -> String {
        format!("{cluster}/{}/{}", self.first_subject(), self.number)
    }

    /// Makes it an outage or a warning of `check`, with the severity that follows.
    pub(crate) fn classify(&mut self, check: &CheckPolicy, is_warning: bool) {
        let highest = if is_warning { Severity::Warning } else { Severity::Critical };
        self.is_warning = is_warning;
        self.severity = check.severity.min(highest);
    }

    /// The state that it stands for.
    pub fn state(&self) -> CheckState {
        if self.is_warning { CheckState::Warning } else { CheckState::Down }
    }

    /// When its subject began to fail outside planned work (M22), and when it stopped. None if all of
    /// it was planned, if the uplink explains it (M28), or if its only failure has got an incident of
    /// its own (M5).
    pub fn unplanned_span(&self) -> Option<(WallTime, Option<WallTime>)> {
        if self.is_planned || self.is_behind_uplink {
            return None;
        }
        let since = self.overran.unwrap_or(self.since);
        if self.recovered.is_some_and(|recovered| recovered <= since) {
            return None;
        }
        let from = self.overran.unwrap_or(self.began());
        let until = self.recovered.or(self.ended);
        Some((from, until))
    }

    /// What `contact` knows of it.
    pub fn recipient(&self, contact: &Name) -> Option<&Recipient> {
        self.recipients.iter().find(|recipient| recipient.contact == *contact)
    }

    /// Makes `contact` a recipient, unless it is one.
    pub(crate) fn add_recipient(&mut self, contact: &Name, now: WallTime) {
        if self.recipient(contact).is_none() {
            let new = Recipient { contact: contact.clone(), at: now, ..Recipient::default() };
            self.recipients.push(new);
        }
    }

    /// Adds the default contacts to an incident that has ended before it became known.
    pub(crate) fn add_recipients_of_ended(&mut self, config: &MonitorConfig, now: WallTime) {
        let lasted = self.ended.unwrap_or(now).since(self.since);
        for name in &config.watch.notify {
            if config.active_contact(name).is_some_and(|it| it.after <= lasted) {
                self.add_recipient(name, now);
            }
        }
    }

    /// Ends the incident without a recovery, because its subject is no longer watched.
    pub(crate) fn withdraw(&mut self, now: WallTime) {
        self.ended.get_or_insert(now);
        self.is_withdrawn = true;
    }

    /// The past times on which its messages depend.
    fn times_mut(&mut self) -> impl Iterator<Item = &mut WallTime> {
        iter::once(&mut self.since)
            .chain(&mut self.ended)
            .chain(&mut self.overran)
            .chain(&mut self.spread)
            .chain(&mut self.recovered)
            .chain(self.recipients.iter_mut().flat_map(Recipient::times_mut))
    }
}

/// What a contact is told about an incident.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NoticeKind {
    /// It has begun.
    Down,
    /// It goes on.
    StillDown,
    /// An operator has acknowledged it (N5). Release 0.6 cannot read this, so it is never in
    /// [`Recipient::told`] or [`ContactState::sending`].
    Acknowledged,
    /// It has ended.
    Up,
}

impl NoticeKind {
    /// Its name in all output.
    pub fn word(self) -> &'static str {
        match self {
            Self::Down => "down",
            Self::StillDown => "still-down",
            Self::Acknowledged => "acknowledged",
            Self::Up => "up",
        }
    }
}

/// How much one contact knows of one incident.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Recipient {
    pub contact: Name,
    /// The last notice that was delivered or given up; none while the first is due.
    pub told: Option<NoticeKind>,
    /// When that was, or since when the first notice is due.
    pub at: WallTime,
    /// When the first notice was delivered, once a later one has taken its place in `told`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alerted: Option<WallTime>,
    /// How many reminders it got.
    pub reminders: u32,
    /// Whether that last notice was given up (N3).
    pub is_given_up: bool,
    /// The failures of the next notice, or of the one that was given up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry: Option<Retry>,
    /// The last notice that may have arrived, although no answer has confirmed it (N2).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unconfirmed: Option<NoticeKind>,
    /// The mail addresses that have not got the last notice (N10).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missed_by: Vec<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub knows_acknowledgement: bool,
}

impl Recipient {
    /// Whether the last notice was delivered, rather than given up or not sent yet.
    pub(crate) fn was_reached(&self) -> bool {
        self.told.is_some() && !self.is_given_up
    }

    /// Its times, all of which are past.
    fn times_mut(&mut self) -> impl Iterator<Item = &mut WallTime> {
        let retry = self.retry.iter_mut().flat_map(|it| [&mut it.since, &mut it.last]);
        retry.chain([&mut self.at]).chain(&mut self.alerted)
    }
}

/// The failures of one notice (N3).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Retry {
    pub kind: NoticeKind,
    /// When it first failed, and when its last round ended.
    pub since: WallTime,
    pub last: WallTime,
    /// How often all voters have failed.
    pub rounds: u32,
    /// The pause after `last`; none if it waits until the contact works again (N13).
    pub pause_ms: Option<u64>,
    /// How often it was sent without an answer (N11).
    pub copies: u32,
    /// How often it was sent after it was given up, or before its next copy was due (N13).
    pub revivals: u32,
    /// Whether the provider rejected it in the last round.
    pub is_rejected: bool,
    /// Whether something else has reached the contact since it first failed.
    pub is_overtaken: bool,
}

impl Retry {
    pub(crate) fn new(kind: NoticeKind, now: WallTime) -> Self {
        Self {
            kind,
            since: now,
            last: now,
            rounds: 0,
            pause_ms: Some(0),
            copies: 0,
            revivals: 0,
            is_rejected: false,
            is_overtaken: false,
        }
    }
}

/// Identifies an attempt to deliver: the term of its master, and a count within that term.
pub type AttemptId = (u64, u64);

/// The state of delivery to one contact.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ContactState {
    pub name: Name,
    /// The messages that are being sent, or are about to pass to another voter.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub messages: Vec<OpenMessage>,
    /// The notices of all `messages`. Release 0.6 knows one message at a time, and reads and writes
    /// only this field and the next two.
    pub sending: Vec<(u64, NoticeKind)>,
    /// The attempt that carries exactly these notices, if there is one.
    pub attempt: Option<AttemptId>,
    /// Whether another attempt may have delivered them.
    pub is_repetition: bool,
    /// When the last message was delivered. Releases before 0.10 store several times, oldest first.
    pub delivered: Vec<WallTime>,
    /// When an attempt that was only to connect last succeeded (N17).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connected: Option<WallTime>,
    /// The rounds in which no voter could deliver, since the last success (N3).
    pub failures: Option<FailureStreak>,
    /// The voters whose last attempt failed, the latest last (N8).
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unable: Vec<UnableSender>,
    /// The mail addresses that the server did not accept last time (N10).
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<AddressFailure>,
    /// How many notices were given up.
    pub given_up: u64,
}

impl ContactState {
    /// The plan for its next message.
    pub fn plan(&self) -> BacklogPlan {
        self.failures.as_ref().map(|failures| failures.plan).unwrap_or_default()
    }

    /// Derives the fields that release 0.6 reads from `messages`.
    pub(crate) fn summarize(&mut self) {
        let all = self.messages.iter().flat_map(|message| &message.notices).copied();
        self.sending = all.filter(|(_, kind)| *kind != NoticeKind::Acknowledged).collect();
        if let [only] = &self.messages[..]
            && only.notices == self.sending
        {
            self.attempt = only.attempt.as_ref().map(|it| it.id);
            self.is_repetition = only.is_repetition;
        } else {
            self.attempt = None;
            self.is_repetition = !self.sending.is_empty();
        }
    }

    /// Its times, all of which are past.
    fn times_mut(&mut self) -> impl Iterator<Item = &mut WallTime> {
        let streaks =
            self.addresses.iter_mut().map(|it| &mut it.failures).chain(&mut self.failures);
        let failed = streaks.flat_map(|it| [&mut it.since, &mut it.last]);
        failed
            .chain(self.unable.iter_mut().map(|it| &mut it.at))
            .chain(&mut self.delivered)
            .chain(&mut self.connected)
    }
}

/// Notices that are sent together. They stay the same from one voter to the next, and so does the
/// id of their message (N8).
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct OpenMessage {
    /// By incident number.
    pub notices: Vec<(u64, NoticeKind)>,
    /// The one mail address that it is for, if the others have these notices.
    pub only: Option<String>,
    /// Whether an earlier attempt may have delivered them (N2).
    pub is_repetition: bool,
    /// The senders of its earlier attempts, and the most specific of their failures.
    pub failed_on: Vec<Name>,
    pub failure: Option<SendFailure>,
    /// The attempt whose outcome is not known yet.
    pub attempt: Option<SendAttempt>,
    /// The plan that it carries out, if its contact is failing.
    #[serde(skip_serializing_if = "is_default")]
    pub plan: BacklogPlan,
}

/// How the notices that wait for a failing contact are sent next, if it combines them (N17).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum BacklogPlan {
    /// The server was unreachable. The sender only connects, so that the nodes can probe again
    /// before the message is written. A sender of an earlier release sends the message instead.
    Connect,
    /// In one message, since the last failure had nothing to do with its content.
    Whole,
    /// One voter tries them in one message. If that fails, a part follows at once.
    WholeThenParts,
    /// In parts, which separates a notice that the provider cannot take from the others (N10).
    #[default]
    #[serde(other)]
    Parts,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SendAttempt {
    pub id: AttemptId,
    /// The voter that makes it; empty if that was a master of release 0.6.
    pub sender: Name,
    /// How long it may take to reach the server, if another voter could try next.
    pub reach_within_ms: Option<u64>,
    /// The same for the whole request, if an earlier voter has waited for an answer in vain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub answer_within_ms: Option<u64>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UnableSender {
    pub node: Name,
    pub at: WallTime,
    pub reason: Arc<str>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AddressFailure {
    pub address: String,
    /// Whether it was refused for good. It is then only tried with the next notice.
    pub is_refused: bool,
    pub failures: FailureStreak,
}

/// Consecutive failures to deliver to one contact.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FailureStreak {
    /// When the first one was.
    pub since: WallTime,
    /// When the last one was.
    pub last: WallTime,
    /// How many there were.
    pub count: u32,
    /// The pause after the last one, in milliseconds.
    pub pause_ms: u64,
    /// The part of it that the provider has asked for, which new notices wait for too.
    #[serde(default)]
    pub asked_ms: u64,
    /// The reason of the last one.
    pub reason: Arc<str>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub plan: BacklogPlan,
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

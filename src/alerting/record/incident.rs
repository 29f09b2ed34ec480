//! An incident: one outage or one warning of one subject.

use std::iter;
use std::sync::Arc;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;
use serde::{Deserialize, Serialize};

use crate::config::{CheckPolicy, MonitorConfig, Severity};
use crate::record::identity::FirstNames;
use crate::record::{CheckState, Recipient, Subject, is_default};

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
    pub(super) fn times_mut(&mut self) -> impl Iterator<Item = &mut WallTime> {
        iter::once(&mut self.since)
            .chain(&mut self.ended)
            .chain(&mut self.overran)
            .chain(&mut self.spread)
            .chain(&mut self.recovered)
            .chain(self.recipients.iter_mut().flat_map(Recipient::times_mut))
    }
}

//! The type `Incident`, which describes one outage or one warning from its beginning to its end.

use std::iter;
use std::sync::Arc;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;
use serde::{Deserialize, Serialize};

use crate::config::{CheckPolicy, MonitorConfig, Severity};
use crate::record::identity::FirstNames;
use crate::record::{CheckState, Recipient, Subject, is_default};

/// One outage or one warning that affects one subject, such as a check or a node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Incident {
    /// The number of the incident, which is unique within the cluster (N2).
    pub number: u64,
    /// The check, node or other subject that is affected.
    pub subject: Subject,
    /// The original names of the subject and the recipients, if they were renamed. The keys that
    /// identify the incident to alert receivers keep using these names (M16).
    #[serde(default, skip_serializing_if = "FirstNames::is_empty")]
    pub first_names: FirstNames,
    /// The start time that the alerting rules use. For a check, this is when the cluster declared
    /// it down. Users are shown [`Self::began`] instead, which may be earlier.
    pub since: WallTime,
    /// The time of the first failed probe, if that was before `since`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_failure: Option<WallTime>,
    /// A one-line description of the cause.
    pub reason: Arc<str>,
    /// A short headline, if the subject alone does not explain what happened.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<Arc<str>>,
    /// The recommended next step for an operator. An incident that a release up to 0.10 has stored
    /// includes this text in `reason`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advice: Option<Arc<str>>,
    /// The nodes that observed the problem when the incident began.
    pub seen_by: Vec<Name>,
    /// When the incident ended, or `None` while it is open.
    pub ended: Option<WallTime>,
    /// Whether the incident ended because its subject was removed or paused.
    pub is_withdrawn: bool,
    /// Whether the subject keeps changing between up and down (M5).
    pub is_flapping: bool,
    /// The user who acknowledged the incident, and the time of the acknowledgement (N5).
    pub acknowledged: Option<(Arc<str>, WallTime)>,
    /// The contacts that have been notified of the incident, or are due to be notified.
    pub recipients: Vec<Recipient>,
    /// Whether the incident is a warning rather than an outage (M19).
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_warning: bool,
    /// Whether the warning is only about some nodes that keep seeing the target down (M34).
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_partial: bool,
    /// Whether only a minority of the nodes has seen the outage so far (M4).
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_minor: bool,
    /// Whether the check was down with a dependency. Only the public pages show such an outage (M37).
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_dependent: bool,
    /// The severity of the incident. It never changes, because alert receivers identify an alert by
    /// its labels, and the severity is one of them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub severity: Severity,
    /// The state of the check before the incident began, or `None` if the check was up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state_before: Option<CheckState>,
    /// The state of the check after the incident ended, or `None` if the check was up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state_after: Option<CheckState>,
    /// How many nodes reported success and failure when the incident began.
    #[serde(default, skip_serializing_if = "is_default")]
    pub opening: ReportCounts,
    /// How many nodes reported success and failure when the incident ended.
    #[serde(default, skip_serializing_if = "is_default")]
    pub closing: ReportCounts,
    /// Whether the incident began during planned work (a maintenance window or a silence) and has
    /// not lasted beyond the end of that work (M22).
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_planned: bool,
    /// Whether the incident is explained by an outage of the cluster's own uplink (M28, M35).
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_behind_uplink: bool,
    /// Whether an incident about the quorum had a master, which could not commit (M10).
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_only_monitoring: bool,
    /// When the planned work ended, if the incident began during that work and lasted beyond it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overran: Option<WallTime>,
    /// When the most recent failure of a flapping check ended. `None` while the check is failing
    /// (M5).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovered: Option<WallTime>,
    /// When a flapping check last failed again after it had `recovered`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub relapsed: Option<WallTime>,
    /// The causes seen so far, for the kinds of incident that can have several (M32).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub causes: Vec<IncidentCause>,
    /// When the incident last got worse: the failure spread from some nodes to a majority (M4), or
    /// a new cause appeared (M32).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spread: Option<WallTime>,
}

/// One cause of an incident that can have several.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct IncidentCause {
    /// Identifies the cause within its incident.
    pub key: u64,
    /// The node that the cause concerns, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<Name>,
    /// Whether the cause has disappeared.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_over: bool,
}

/// How many nodes observed the problem behind an incident (`failing`), and how many did not.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ReportCounts {
    pub passing: u16,
    pub failing: u16,
}

impl Incident {
    /// Creates an open incident without recipients.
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
            is_partial: false,
            is_minor: false,
            is_dependent: false,
            severity: Severity::Critical,
            state_before: None,
            state_after: None,
            opening: ReportCounts::default(),
            closing: ReportCounts::default(),
            is_planned: false,
            is_behind_uplink: false,
            is_only_monitoring: false,
            overran: None,
            recovered: None,
            relapsed: None,
            causes: Vec::new(),
            spread: None,
        }
    }

    /// Returns the start time that is shown in all output: the time of the first failed probe if
    /// that is known, and otherwise `since`.
    pub fn began(&self) -> WallTime {
        self.first_failure.map_or(self.since, |first| first.min(self.since))
    }

    /// Returns the recommended next step for an operator, or `None` once the incident has ended
    /// (R271).
    pub fn next_step(&self) -> Option<&str> {
        if self.ended.is_some() {
            return None;
        }
        self.advice.as_deref()
    }

    /// Returns the reason followed by the next step, for output formats that have only one field
    /// for both.
    pub fn explanation(&self) -> String {
        match self.next_step() {
            Some(step) => format!("{}; {step}", self.reason),
            None => self.reason.to_string(),
        }
    }

    /// Returns the key that identifies the incident to alert receivers. The key stays the same
    /// across failovers, recoveries and renames (N2, M16).
    pub fn key(&self, cluster: &str) -> String {
        format!("{cluster}/{}/{}", self.first_subject(), self.number)
    }

    /// Marks the incident as an outage or a warning, and sets its severity from `check`. The
    /// severity of a warning is at most `Severity::Warning`.
    pub(crate) fn classify(&mut self, check: &CheckPolicy, is_warning: bool) {
        let highest = if is_warning { Severity::Warning } else { Severity::Critical };
        self.is_warning = is_warning;
        self.severity = check.severity.min(highest);
    }

    /// Returns the check state that corresponds to this incident.
    pub fn state(&self) -> CheckState {
        if self.is_warning { CheckState::Warning } else { CheckState::Down }
    }

    /// Returns the start and the end of the time in which the subject failed outside planned work
    /// (M22). The end is `None` while the failure continues.
    ///
    /// Returns `None` in these cases:
    /// - The whole incident happened during planned work.
    /// - An outage of the nodes' own network connection (the uplink) explains the incident (M28).
    /// - This is a flapping incident with only one failure, and that failure lasted long enough to
    ///   get an incident of its own, which accounts for the time (M5).
    pub fn unplanned_span(&self) -> Option<(WallTime, Option<WallTime>)> {
        if self.is_planned || self.is_behind_uplink {
            return None;
        }

        let since = self.overran.unwrap_or(self.since);
        // Only the time after `since` counts. If this is a flapping incident whose last failure had
        // already ended by then (`recovered`), nothing is left to count.
        if self.recovered.is_some_and(|recovered| recovered <= since) {
            return None;
        }

        let from = self.overran.unwrap_or(self.began());
        let until = self.recovered.or(self.ended);
        Some((from, until))
    }

    /// Returns the check and the [`Self::unplanned_span`], if a public page with that check shows
    /// this incident. A partial warning is not shown, because the fault may lie with a node (M34).
    pub fn public_span(&self) -> Option<(&Name, WallTime, Option<WallTime>)> {
        let Subject::Check(check, _) = &self.subject else { return None };
        if self.is_partial {
            return None;
        }
        let (since, ended) = self.unplanned_span()?;
        Some((check, since, ended))
    }

    /// Returns the delivery status for `contact`, if that contact is a recipient of the incident.
    pub fn recipient(&self, contact: &Name) -> Option<&Recipient> {
        self.recipients.iter().find(|recipient| recipient.contact == *contact)
    }

    /// Adds `contact` as a recipient, unless it already is one.
    pub(crate) fn add_recipient(&mut self, contact: &Name, now: WallTime) {
        if self.recipient(contact).is_none() {
            let new = Recipient { contact: contact.clone(), at: now, ..Recipient::default() };
            self.recipients.push(new);
        }
    }

    /// Adds the default contacts as recipients of an incident that was only detected after it had
    /// ended. A contact is skipped if the incident was shorter than the contact's `after` delay.
    pub(crate) fn add_recipients_of_ended(&mut self, config: &MonitorConfig, now: WallTime) {
        let lasted = self.ended.unwrap_or(now).since(self.since);
        for name in &config.watch.notify {
            if config.active_contact(name).is_some_and(|it| it.after <= lasted) {
                self.add_recipient(name, now);
            }
        }
    }

    /// Ends the incident without a recovery, because its subject is no longer monitored.
    pub(crate) fn withdraw(&mut self, now: WallTime) {
        self.ended.get_or_insert(now);
        self.is_withdrawn = true;
    }

    /// Returns the past timestamps that determine when messages about this incident are sent.
    pub(super) fn times_mut(&mut self) -> impl Iterator<Item = &mut WallTime> {
        iter::once(&mut self.since)
            .chain(&mut self.ended)
            .chain(&mut self.overran)
            .chain(&mut self.spread)
            .chain(&mut self.recovered)
            .chain(&mut self.relapsed)
            .chain(self.recipients.iter_mut().flat_map(Recipient::times_mut))
    }
}

//! The monitoring reports that `--json` and the HTTP API return. Times are in RFC 3339 format, in
//! UTC and in whole seconds.
//!
//! States, outcomes and severities are wrapped in [`Word`], so that an unknown value from a later
//! release is passed through unchanged.

use quorate_alerting::config::Severity;
use quorate_alerting::observation::ProbeOutcome;
use quorate_alerting::record::{CheckState, NoticeKind};
use quorate_wire::vocabulary;
use quorate_wire::words::{Vocabulary, Word};
use serde::{Deserialize, Serialize};

/// The output of `quorate check list --json`: all checks, as the queried node sees them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ChecksReport {
    /// Always 1.
    pub schema: u32,
    /// The master, which decides the states and sends the alerts. Null if there is no master, or if
    /// the queried node does not receive its commits.
    pub master: Option<String>,
    /// The checks in the order of cluster.yaml. A check with `on: each` appears once for each of
    /// its nodes.
    pub checks: Vec<CheckReport>,
    /// The nodes whose own network is down. Their probes do not count.
    pub isolated: Vec<String>,
}

/// The state of one check.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CheckReport {
    /// The name of the check.
    pub name: String,
    /// For a check with `on: each`, the node that this state refers to. Otherwise null.
    pub node: Option<String>,
    /// The kind of the check: `http`, `tcp`, `udp`, `ping`, `tls`, `dns`, `domain`, `command`,
    /// `process`, `unit` or `beat`.
    pub kind: String,
    /// The target that the check probes, with secrets removed.
    pub target: String,
    /// The group of the check, or null.
    pub group: Option<String>,
    /// The state: `up`, `warning`, `partly`, `down`, `unreachable`, `paused` or `unknown`. Without
    /// a master, every check that is not paused is `unknown`.
    pub state: Word<ReportedState>,
    /// While there is no master, the state that the last master recorded. Otherwise null.
    pub last_state: Option<Word<ReportedState>>,
    /// When the check entered its current state. Null without a master, and before the first
    /// verdict.
    pub since: Option<String>,
    /// How long the check has been in its current state. Null if `since` is null.
    pub since_ms: Option<u64>,
    /// Why the check is not up, in one line. Null if there is nothing to report.
    pub reason: Option<String>,
    /// Why the queried node's last probe has failed, while the node repeats it for confirmation.
    /// Missing otherwise, and if the check is down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unconfirmed_failure: Option<String>,
    /// How long the queried node's probes have been failing. Present with `unconfirmed_failure`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failing_ms: Option<u64>,
    /// How many of the check's last ten failed tries began within the last hour, and in its present
    /// state.
    #[serde(default)]
    pub recent_failed_tries: usize,
    /// The uptime over the last 24 hours, in parts per million of the monitored time. Null if the
    /// check was not monitored.
    pub uptime_24h_ppm: Option<u64>,
    /// The uptime over the last 30 days, in parts per million of the monitored time. Null if the
    /// check was not monitored.
    pub uptime_30d_ppm: Option<u64>,
    /// The mean latency measured by the nodes that see the target up. Null if no node does.
    pub latency_us: Option<u64>,
    /// The nodes that see the target up.
    pub up_at: Vec<String>,
    /// The nodes in `up_at` that report a warning.
    #[serde(default)]
    pub warning_at: Vec<String>,
    /// The nodes that see the target down.
    pub down_at: Vec<String>,
    /// The check's nodes that are in neither `up_at` nor `down_at`. Such a node has no current
    /// result, cannot run the probe, is isolated, or has never reached the target.
    pub unknown_at: Vec<String>,
    /// The nodes in `unknown_at` that have no vote, because they have never reached the target.
    #[serde(default)]
    pub no_vote_at: Vec<String>,
    /// The number of the check's open incident, or null. If both an outage and a warning are open,
    /// this is the outage.
    pub incident: Option<u64>,
    /// Whether the open incident is acknowledged.
    pub acknowledged: bool,
    /// Whether the check keeps changing between up and down.
    pub flapping: bool,
    /// The end of the silence or maintenance window that currently covers the check, or null.
    pub silenced_until: Option<String>,
    /// Whether the check is under planned work. Such time counts as neither up nor down.
    #[serde(default)]
    pub planned: bool,
    /// The severity of the check's outages: `critical`, `error`, `warning` or `info`.
    #[serde(default)]
    pub severity: Word<ReportedSeverity>,
    /// The description of the check, or null.
    pub description: Option<String>,
    /// The URL of the check's runbook, or null.
    pub runbook: Option<String>,
    /// The earliest certificate expiry in the current results of the check's nodes. Null if no
    /// result has one.
    pub certificate_expires: Option<String>,
}

/// The output of `quorate check show NAME --json`: the details of one check.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CheckDetailReport {
    /// Always 1.
    pub schema: u32,
    /// The master, which decides the states and sends the alerts. Null if there is no master, or if
    /// the queried node does not receive its commits.
    pub master: Option<String>,
    /// The state of the check. A check with `on: each` has one entry for each of its nodes.
    pub states: Vec<CheckReport>,
    /// The interval between two probes by the same node, or between two beats.
    pub every_ms: u64,
    /// The contacts that the check alerts, except for paused ones.
    pub notify: Vec<String>,
    /// The checks that this check depends on.
    pub needs: Vec<String>,
    /// The time of the last recorded beat, or null. If beats are frequent, only one beat every ten
    /// minutes is recorded.
    pub last_beat: Option<String>,
    /// The time of the last beat, whether or not it was recorded. Null if only `last_beat` is
    /// known, as after a restart of all nodes.
    #[serde(default)]
    pub last_received_beat: Option<String>,
    /// When the next beat is due, without the grace period. The time is in the past if the job is
    /// late. Null if no beat is expected, or if the time is unknown.
    #[serde(default)]
    pub next_beat_due: Option<String>,
    /// The cron schedule and time zone of a beat check. Null if the check has a fixed period
    /// instead.
    #[serde(default)]
    pub schedule: Option<String>,
    /// When the job reported its start, as long as it has not reported a result. Otherwise null.
    #[serde(default)]
    pub started: Option<String>,
    /// The last recorded log line of the job since its last start, or null.
    #[serde(default)]
    pub log: Option<String>,
    /// The latest result from each of the check's nodes.
    pub probes: Vec<ProbeReport>,
    /// The last ten confirmed results from the nodes that have a vote, newest first. The list
    /// begins anew when the queried daemon starts, and when the check is edited.
    #[serde(default)]
    pub recent_probes: Vec<RecentProbeReport>,
    /// The last ten probes that failed and were repeated, newest first. By themselves, they cause
    /// no alert and no downtime. The list has the same nodes and lifetime as `recent_probes`.
    #[serde(default)]
    pub failed_tries: Vec<RecentProbeReport>,
    /// The latest failure that any node has reported since the queried daemon started, or null.
    pub last_failure: Option<ProbeReport>,
    /// The open and recent incidents of the check, newest first.
    pub incidents: Vec<IncidentReport>,
}

/// The result of one node's probe of a check.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ProbeReport {
    /// The node that made the probe.
    pub node: String,
    /// The outcome: `up`, `warning` or `down`. It is `error` if the probe could not run, and
    /// `unknown` if the node has no current result.
    pub outcome: Word<ReportedOutcome>,
    /// Since when the node has been getting this outcome. Null for `unknown`, and for an on-demand
    /// probe.
    pub since: Option<String>,
    /// The result in one line.
    pub reason: String,
    /// How long the target took to respond. Null for `error` and `unknown`.
    pub latency_us: Option<u64>,
    /// For a failure, the request and the response, in several lines. Otherwise empty.
    pub detail: String,
    /// When the accepted certificate chain expires. If redirects led to several chains, this is the
    /// earliest expiry. Null without TLS, and for a rejected chain.
    pub certificate_expires: Option<String>,
    /// Whether this is a failure that does not count, because the node has never reached the target
    /// and other nodes have.
    #[serde(default)]
    pub no_vote: bool,
}

/// One of the recent results of a check.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RecentProbeReport {
    /// When the probe began.
    pub time: String,
    /// The node that made the probe.
    pub node: String,
    /// The outcome: `up`, `warning` or `down`. It is `error` if the probe could not run.
    pub outcome: Word<ReportedOutcome>,
    /// The result in one line.
    pub reason: String,
    /// How long the target took to respond. Null for `error`.
    pub latency_us: Option<u64>,
}

/// The results of probing one check from all of its nodes. `quorate check test --json` prints one
/// such object per line.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ProbesReport {
    /// Always 1.
    pub schema: u32,
    /// The name of the check.
    pub check: String,
    /// The result from each of the check's nodes. Empty for a beat check.
    pub probes: Vec<ProbeReport>,
}

/// The output of `quorate incidents --json`: incidents, silences and notes.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct IncidentsReport {
    /// Always 1.
    pub schema: u32,
    /// The master, or null if the queried node knows of none. Without a master, the other fields
    /// may be outdated.
    pub master: Option<String>,
    /// The open incidents, followed by the ended ones. Both groups are sorted newest first.
    pub incidents: Vec<IncidentReport>,
    /// The active silences that were set with `quorate silence`.
    pub silences: Vec<SilenceReport>,
    /// The notes that were added with `quorate note`, newest first.
    pub notes: Vec<NoteReport>,
}

/// One incident, such as an outage or a warning of a check, or a period in which no message could
/// be delivered to a contact.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct IncidentReport {
    /// The number of the incident, which is unique within the cluster.
    pub number: u64,
    /// The key that identifies the incident in messages to contacts.
    pub key: String,
    /// The subject of the incident, such as `CHECK`, `CHECK on NODE` or `contact CONTACT`.
    pub subject: String,
    /// The name of the check. Null if the incident is not about a check.
    pub check: Option<String>,
    /// When the incident began.
    pub since: String,
    /// When the incident ended. Null while it is open.
    pub ended: Option<String>,
    /// The duration of the incident. For an open incident, this is the duration so far.
    pub lasted_ms: u64,
    /// Why the incident began, in one line.
    pub reason: String,
    /// The nodes that observed the failure when the incident began.
    pub seen_by: Vec<String>,
    /// Whether the incident ended because its subject was removed or paused.
    pub withdrawn: bool,
    /// Whether the subject keeps changing between up and down.
    pub flapping: bool,
    /// Whether the incident is a warning rather than an outage.
    #[serde(default)]
    pub warning: bool,
    /// The severity: `critical`, `error`, `warning` or `info`.
    #[serde(default)]
    pub severity: Word<ReportedSeverity>,
    /// Whether the incident began during planned work, and has not lasted beyond it.
    #[serde(default)]
    pub planned: bool,
    /// Who acknowledged the incident, as USER@NODE. Null if it is not acknowledged.
    pub acknowledged_by: Option<String>,
    /// When the incident was acknowledged, or null.
    pub acknowledged_at: Option<String>,
    /// The last notice about this incident for each contact.
    pub notices: Vec<NoticeReport>,
}

/// The last notice about an incident for one contact.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NoticeReport {
    /// The name of the contact.
    pub contact: String,
    /// What the notice reports: `down`, `still-down`, `acknowledged` or `up`.
    pub state: Word<NoticeState>,
    /// The delivery status: `delivered`, `partly-delivered` (some mail addresses were not reached),
    /// `due` or `given-up`.
    pub delivery: Word<NoticeDelivery>,
    /// When the notice was delivered or given up. For a notice that is still due, when it became
    /// due.
    pub time: String,
    /// For a follow-up notice, when the first alert was delivered. Null if that is unknown.
    pub alerted: Option<String>,
}

/// A silence, which is a period in which no alerts are sent.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct SilenceReport {
    /// The silenced check. Null if all checks are silenced.
    pub check: Option<String>,
    /// The group as whose member the check was silenced. Null if the silence names the check.
    #[serde(default)]
    pub group: Option<String>,
    /// When the silence ends.
    pub until: String,
    /// Who set the silence, as USER@NODE.
    pub by: String,
}

/// A note of an operator.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NoteReport {
    /// The number of the note, for `quorate note --remove`.
    pub number: u64,
    /// The check that the note is about. Null for a general note.
    pub check: Option<String>,
    /// When the note was written.
    pub time: String,
    /// The text of the note, which may have several lines.
    pub text: String,
    /// The number of the check's incident during which the note was written, or null.
    #[serde(default)]
    pub incident: Option<u64>,
    /// The paths of the public pages that show the note. Missing in the JSON of a public page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pages: Option<Vec<String>>,
}

/// The output of `quorate report --json`: the uptime of all checks in one period.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct UptimesReport {
    /// Always 1.
    pub schema: u32,
    /// The start of the period.
    pub from: String,
    /// The end of the period, or the current time if the period is not over yet.
    pub until: String,
    /// The checks in the order of cluster.yaml. A check with `on: each` appears once for each of
    /// its nodes.
    pub checks: Vec<UptimeReport>,
}

/// The uptime of one check. Planned work, and time in which the check was not monitored, count as
/// neither up nor down.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct UptimeReport {
    /// The name of the check.
    pub name: String,
    /// For a check with `on: each`, the node that these figures refer to. Otherwise null.
    pub node: Option<String>,
    /// The uptime, in parts per million of the monitored time. Null if the check was not monitored.
    pub uptime_ppm: Option<u64>,
    /// How long the check was up.
    pub up_ms: u64,
    /// How long the check was down.
    pub down_ms: u64,
    /// The number of unplanned outages that were open at some time during the period.
    pub incidents: usize,
    /// The number of unplanned warnings that were open at some time during the period.
    #[serde(default)]
    pub warnings: usize,
    /// The mean latency. Null if none was measured.
    pub latency_us: Option<u64>,
}

/// The outcome of `quorate ack`, `silence`, `beat` or `note`, or of one message sent by `contact
/// test` or `check show --rehearse`. These commands print one object per line.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ActionReport {
    /// Always 1.
    pub schema: u32,
    /// The outcome: `done`, `failed`, or `unknown` if the action may or may not have taken effect.
    pub outcome: Word<ActionOutcome>,
    /// The contact that a message was sent to. Null if the command sends no message.
    pub contact: Option<String>,
    /// What happened, and what to do about it.
    pub message: String,
}

/// The response of the HTTP endpoint `/uptime`: the uptime history of checks.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct UptimeSeriesReport {
    /// Always 1.
    pub schema: u32,
    /// The current time, which lies within the last sample of each series.
    pub time: String,
    /// The length of one sample: a minute, an hour, or a day in UTC.
    pub step_ms: u64,
    /// The checks, sorted by name. A check with `on: each` appears once for each of its nodes.
    pub checks: Vec<CheckSeriesReport>,
}

/// The history of one check, oldest sample first.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CheckSeriesReport {
    /// The name of the check.
    pub name: String,
    /// For a check with `on: each`, the node that this series refers to. Otherwise null.
    pub node: Option<String>,
    /// The mean latency in each sample, or null where none was measured. The list is empty unless
    /// the request names this check in the parameter `check`.
    pub latency_us: Vec<Option<u64>>,
    /// The uptime over the whole series, in parts per million of the monitored time. Null if the
    /// check was not monitored.
    pub uptime_ppm: Option<u64>,
    /// The downtime in each sample, or null where the check was not monitored.
    pub down_ms: Vec<Option<u32>>,
}

/// The response of the HTTP endpoint `/public/status.json`: the content of the public page.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PublicStatusReport {
    /// Always 1.
    pub schema: u32,
    /// When the page was generated.
    pub time: String,
    /// The title of the page.
    pub title: String,
    /// The most serious state of any check. A check that was paused while it was failing counts as
    /// `unknown`.
    pub state: Word<PublicState>,
    /// The overall state as a sentence.
    pub headline: String,
    /// The public checks, in the order of cluster.yaml.
    pub checks: Vec<PublicCheckReport>,
    /// The open incidents of the public checks, followed by the ended ones. Both groups are sorted
    /// newest first.
    pub incidents: Vec<PublicIncidentReport>,
    /// The notes that were posted for this page, newest first.
    pub notes: Vec<NoteReport>,
}

/// A check on the public page.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PublicCheckReport {
    /// The name of the check.
    pub name: String,
    /// The group of the check, or null.
    pub group: Option<String>,
    /// The state: `down`, `degraded`, `unknown`, `maintenance`, `up` or `paused`.
    pub state: Word<PublicState>,
    /// The start of the check's current maintenance window, or of its next one within a week.
    /// Otherwise null.
    pub maintenance_from: Option<String>,
    /// The end of the maintenance window that begins at `maintenance_from`, or of the silence that
    /// currently covers the check. Null if there is neither.
    pub maintenance_until: Option<String>,
    /// The uptime over the last 90 days, in parts per million of the monitored time. Null if the
    /// check was not monitored.
    pub uptime_ppm: Option<u64>,
    /// The downtime on each of the last 90 days in UTC, ending with today. An entry is null if the
    /// check was not monitored on that day.
    pub down_ms: Vec<Option<u32>>,
    /// The downtime on each day that precedes the 90 days of `down_ms`, oldest first. The list
    /// starts on the first day on which the check was monitored, but at most a year ago.
    pub earlier_down_ms: Vec<Option<u32>>,
    /// The uptime over the last 365 days, in parts per million of the monitored time. Null if the
    /// check was not monitored.
    pub year_uptime_ppm: Option<u64>,
}

/// An incident on the public page.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PublicIncidentReport {
    /// The number of the incident.
    pub number: u64,
    /// The name of the affected check.
    pub check: String,
    /// When the incident began.
    pub since: String,
    /// When the incident ended. Null while it is open.
    pub ended: Option<String>,
    /// `down` for an outage, `degraded` for a warning.
    pub state: Word<PublicState>,
    /// Whether the incident ended without a recovery, because the check was paused.
    pub withdrawn: bool,
    /// Whether the check has recovered and failed again between `since` and `ended`.
    pub flapping: bool,
}

vocabulary! {
    /// The state of a check.
    enum ReportedState {
        Up = "up",
        Warning = "warning",
        Partly = "partly",
        Down = "down",
        Unreachable = "unreachable",
        Paused = "paused",
        Unknown = "unknown",
    }
}

impl From<CheckState> for ReportedState {
    fn from(state: CheckState) -> Self {
        match state {
            CheckState::Up => Self::Up,
            CheckState::Warning => Self::Warning,
            CheckState::Partly => Self::Partly,
            CheckState::Down => Self::Down,
            CheckState::Unreachable => Self::Unreachable,
            CheckState::Paused => Self::Paused,
            CheckState::Unknown => Self::Unknown,
        }
    }
}

vocabulary! {
    /// The outcome of a probe. It is `unknown` if the node has no current result.
    enum ReportedOutcome {
        Up = "up",
        Warning = "warning",
        Down = "down",
        Error = "error",
        Unknown = "unknown",
    }
}

impl From<ProbeOutcome> for ReportedOutcome {
    fn from(outcome: ProbeOutcome) -> Self {
        match outcome {
            ProbeOutcome::Up => Self::Up,
            ProbeOutcome::Warning => Self::Warning,
            ProbeOutcome::Down => Self::Down,
            ProbeOutcome::Error => Self::Error,
        }
    }
}

vocabulary! {
    /// The severity of an incident, or of the outages of a check.
    enum ReportedSeverity {
        Info = "info",
        Warning = "warning",
        Error = "error",
        Critical = "critical",
    }
}

impl From<Severity> for ReportedSeverity {
    fn from(severity: Severity) -> Self {
        match severity {
            Severity::Info => Self::Info,
            Severity::Warning => Self::Warning,
            Severity::Error => Self::Error,
            Severity::Critical => Self::Critical,
        }
    }
}

vocabulary! {
    /// What a notice reports about its incident.
    enum NoticeState {
        Down = "down",
        StillDown = "still-down",
        Acknowledged = "acknowledged",
        Up = "up",
    }
}

impl From<NoticeKind> for NoticeState {
    fn from(kind: NoticeKind) -> Self {
        match kind {
            NoticeKind::Down => Self::Down,
            NoticeKind::StillDown => Self::StillDown,
            NoticeKind::Acknowledged => Self::Acknowledged,
            NoticeKind::Up => Self::Up,
        }
    }
}

impl NoticeState {
    /// Returns the word that is displayed for this state when the incident is a warning rather than
    /// an outage.
    pub(crate) fn word_for_warning(self) -> &'static str {
        match self {
            Self::Down => "warning",
            Self::StillDown => "still-warning",
            Self::Acknowledged | Self::Up => self.word(),
        }
    }
}

vocabulary! {
    /// Whether a notice has reached its contact.
    enum NoticeDelivery {
        Delivered = "delivered",
        PartlyDelivered = "partly-delivered",
        Due = "due",
        GivenUp = "given-up",
    }
}

vocabulary! {
    /// The outcome of a command or of a test message.
    enum ActionOutcome {
        Done = "done",
        Failed = "failed",
        Unknown = "unknown",
    }
}

vocabulary! {
    /// The state of a public check. The values are ordered from the least to the most serious.
    #[derive(PartialOrd, Ord)]
    enum PublicState {
        Paused = "paused",
        Up = "up",
        Maintenance = "maintenance",
        Unknown = "unknown",
        Degraded = "degraded",
        Down = "down",
    }
}

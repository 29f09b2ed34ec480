//! The reports of monitoring, as `--json` and HTTP give them. Times are RFC 3339 in
//! UTC, in whole seconds.
//!
//! A state, an outcome or a severity is a [`Word`], so that one of a later release passes through.

use quorate_alerting::config::Severity;
use quorate_alerting::observation::ProbeOutcome;
use quorate_alerting::record::{CheckState, NoticeKind};
use quorate_config::vocabulary;
use quorate_config::wire::words::{Vocabulary, Word};
use serde::{Deserialize, Serialize};

/// `quorate checks --json`: all checks, as the queried node sees them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ChecksReport {
    /// Always 1.
    pub schema: u32,
    /// The master, which judges and alerts; null if there is none, or if the queried node does not
    /// get its commits.
    pub master: Option<String>,
    /// The checks in the order of the document; one with `on: each` once for each of its nodes.
    pub checks: Vec<CheckReport>,
    /// The nodes whose own network is down; their probes do not count.
    pub isolated: Vec<String>,
}

/// The state of one check.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CheckReport {
    /// Its name.
    pub name: String,
    /// With `on: each`: the node that this state is about; else null.
    pub node: Option<String>,
    /// `http`, `tcp`, `udp`, `ping`, `tls`, `dns`, `domain`, `command`, `process`, `unit` or `beat`.
    pub kind: String,
    /// What it probes, without secrets.
    pub target: String,
    /// Its group; null if it has none.
    pub group: Option<String>,
    /// `up`, `warning`, `partly`, `down`, `unreachable`, `paused` or `unknown`. Without a master
    /// every check that is not paused is `unknown`.
    pub state: Word<ReportedState>,
    /// Without a master: the state that the last one recorded; else null.
    pub last_state: Option<Word<ReportedState>>,
    /// Since when it has that state; null without a master, and before the first verdict.
    pub since: Option<String>,
    /// How long it has had that state; null if `since` is.
    pub since_ms: Option<u64>,
    /// Why it is not up, in one line; null if there is nothing to report.
    pub reason: Option<String>,
    /// Its share of the monitored time of the last 24 hours in which it was up; null if none.
    pub uptime_24h_ppm: Option<u64>,
    /// The same for 30 days.
    pub uptime_30d_ppm: Option<u64>,
    /// The mean latency at the nodes that see it up; null if none does.
    pub latency_us: Option<u64>,
    /// The nodes that see it up.
    pub up_at: Vec<String>,
    /// Those among them that warn.
    #[serde(default)]
    pub warning_at: Vec<String>,
    /// The nodes that see it down.
    pub down_at: Vec<String>,
    /// Its other nodes: they have no current result, cannot run the probe, are isolated, or have
    /// never reached the target.
    pub unknown_at: Vec<String>,
    /// The number of its open outage, or else of its open warning; null if there is none.
    pub incident: Option<u64>,
    /// Whether that incident is acknowledged.
    pub acknowledged: bool,
    /// Whether it keeps changing between up and down.
    pub flapping: bool,
    /// The end of the silence or maintenance window that covers it; null if none does.
    pub silenced_until: Option<String>,
    /// Whether it is under planned work, which counts as neither up nor down.
    #[serde(default)]
    pub planned: bool,
    /// The severity of its outages: `critical`, `error`, `warning` or `info`.
    #[serde(default)]
    pub severity: Word<ReportedSeverity>,
    /// Its description; null if it has none.
    pub description: Option<String>,
    /// The URL of its runbook; null if it has none.
    pub runbook: Option<String>,
    /// The earliest `certificate_expires` in the current results of its nodes; null if none has one.
    pub certificate_expires: Option<String>,
}

/// `quorate checks NAME --json`: one check in full.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CheckDetailReport {
    /// Always 1.
    pub schema: u32,
    /// The master, which judges and alerts; null if there is none, or if the queried node does not
    /// get its commits.
    pub master: Option<String>,
    /// Its state; with `on: each`, one for each of its nodes.
    pub states: Vec<CheckReport>,
    /// The interval between the probes of one node, or between beats.
    pub every_ms: u64,
    /// Its contacts, without those that are paused.
    pub notify: Vec<String>,
    /// The checks that it depends on.
    pub needs: Vec<String>,
    /// Its last recorded beat; of frequent beats one in ten minutes is recorded. Else null.
    pub last_beat: Option<String>,
    /// The cron schedule and time zone of a beat; null if it has a period.
    #[serde(default)]
    pub schedule: Option<String>,
    /// The recorded start of its job, until that has a result. Else null.
    #[serde(default)]
    pub started: Option<String>,
    /// The last recorded line that its job has logged since its last start. Else null.
    #[serde(default)]
    pub log: Option<String>,
    /// The latest result of each of its nodes.
    pub probes: Vec<ProbeReport>,
    /// The latest failure that a node has reported to the running daemon; null if there is none.
    pub last_failure: Option<ProbeReport>,
    /// Its open and recent incidents, the newest first.
    pub incidents: Vec<IncidentReport>,
}

/// What one node found when it probed a check.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ProbeReport {
    /// The node.
    pub node: String,
    /// `up`, `warning`, `down`, `error` if the probe could not run, or `unknown` without a current
    /// result.
    pub outcome: Word<ReportedOutcome>,
    /// Since when the node has found that; null for `unknown`, and for a single probe.
    pub since: Option<String>,
    /// The result in one line.
    pub reason: String,
    /// How long the target took; null for `error` and `unknown`.
    pub latency_us: Option<u64>,
    /// The request and the response of a failure, in several lines; else empty.
    pub detail: String,
    /// When the accepted chain of certificates expires, or the first of several after redirects.
    /// Null without TLS, for a refused chain, and from a node before 0.10.
    pub certificate_expires: Option<String>,
}

/// A single probe from all nodes of a check, `quorate check --now --json`: one object per line.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ProbesReport {
    /// Always 1.
    pub schema: u32,
    /// The check.
    pub check: String,
    /// The result of each of its nodes; none for a beat.
    pub probes: Vec<ProbeReport>,
}

/// `quorate incidents --json`: incidents, silences and notes.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct IncidentsReport {
    /// Always 1.
    pub schema: u32,
    /// The master; null if the queried node knows of none. All else may then be out of date.
    pub master: Option<String>,
    /// The open incidents, then ended ones; of each the newest first.
    pub incidents: Vec<IncidentReport>,
    /// The silences of `quorate silence` that are in force.
    pub silences: Vec<SilenceReport>,
    /// The notes of `quorate note`, the newest first.
    pub notes: Vec<NoteReport>,
}

/// One outage or warning of a check, or a time in which nothing could be delivered to a contact.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct IncidentReport {
    /// Its number within the cluster.
    pub number: u64,
    /// Its key, as contacts get it.
    pub key: String,
    /// What was down: `CHECK`, `CHECK on NODE` or `contact CONTACT`.
    pub subject: String,
    /// The check; null for a contact.
    pub check: Option<String>,
    /// When it began.
    pub since: String,
    /// When it ended; null while it is open.
    pub ended: Option<String>,
    /// Its duration, up to now while it is open.
    pub lasted_ms: u64,
    /// Why it began, in one line.
    pub reason: String,
    /// The nodes that saw it begin.
    pub seen_by: Vec<String>,
    /// Whether it ended because its subject was removed or paused.
    pub withdrawn: bool,
    /// Whether its subject keeps changing between up and down.
    pub flapping: bool,
    /// Whether it is a warning, and no outage.
    #[serde(default)]
    pub warning: bool,
    /// `critical`, `error`, `warning` or `info`.
    #[serde(default)]
    pub severity: Word<ReportedSeverity>,
    /// Whether it began during planned work, and has not outlasted that.
    #[serde(default)]
    pub planned: bool,
    /// USER@NODE: who acknowledged it; null if it is not acknowledged.
    pub acknowledged_by: Option<String>,
    /// When that was; null if it is not acknowledged.
    pub acknowledged_at: Option<String>,
    /// The last notice for each contact.
    pub notices: Vec<NoticeReport>,
}

/// The last notice about an incident for one contact.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NoticeReport {
    /// The contact.
    pub contact: String,
    /// `down`, `still-down` or `up`.
    pub state: Word<NoticeState>,
    /// `delivered`, `partly-delivered` (not to every mail address), `due` or `given-up`.
    pub delivery: Word<NoticeDelivery>,
    /// When it was delivered or given up, or since when it is due.
    pub time: String,
    /// When the first alert was delivered, if this is a later notice; null if that is not known.
    pub alerted: Option<String>,
}

/// A time without messages.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct SilenceReport {
    /// The check; null for all checks.
    pub check: Option<String>,
    /// When it ends.
    pub until: String,
    /// USER@NODE: who asked for it.
    pub by: String,
}

/// A note on the public page.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NoteReport {
    /// Its number, for `quorate note --remove`.
    pub number: u64,
    /// The check that it is about; null if it is about none.
    pub check: Option<String>,
    /// When it was written.
    pub time: String,
    /// The text.
    pub text: String,
}

/// `quorate report --json`: the uptime of all checks in one period.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct UptimesReport {
    /// Always 1.
    pub schema: u32,
    /// The start of the period.
    pub from: String,
    /// Its end, or now if that is earlier.
    pub until: String,
    /// The checks in the order of the document; one with `on: each` once for each of its nodes.
    pub checks: Vec<UptimeReport>,
}

/// The uptime of one check. Planned work, and time in which it was not monitored, count as neither
/// up nor down.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct UptimeReport {
    /// Its name.
    pub name: String,
    /// With `on: each`: the node that these figures are about; else null.
    pub node: Option<String>,
    /// The share of the monitored time in which it was up; null if it was not monitored.
    pub uptime_ppm: Option<u64>,
    /// How long it was up.
    pub up_ms: u64,
    /// How long it was down.
    pub down_ms: u64,
    /// The number of its outages that were open during the period, without planned ones.
    pub incidents: usize,
    /// The same for its warnings.
    #[serde(default)]
    pub warnings: usize,
    /// Its mean latency; null if none was measured.
    pub latency_us: Option<u64>,
}

/// The outcome of `quorate ack`, `silence`, `beat` and `note`, or of one message of `notify test`
/// and `checks --rehearse`: one object per line.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ActionReport {
    /// Always 1.
    pub schema: u32,
    /// `done`, `failed`, or `unknown` if it may or may not have been done.
    pub outcome: Word<ActionOutcome>,
    /// The contact of a message; else null.
    pub contact: Option<String>,
    /// What happened, and what to do about it.
    pub message: String,
}

/// `/uptime` over HTTP: the history of checks.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct UptimeSeriesReport {
    /// Always 1.
    pub schema: u32,
    /// The time, which lies within the last sample of each series.
    pub time: String,
    /// The length of a sample: a minute, an hour, or a day in UTC.
    pub step_ms: u64,
    /// The checks by name; one with `on: each` once for each of its nodes.
    pub checks: Vec<CheckSeriesReport>,
}

/// The history of one check, oldest sample first.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CheckSeriesReport {
    /// Its name.
    pub name: String,
    /// With `on: each`: the node; else null.
    pub node: Option<String>,
    /// The mean latency in each sample, or null; empty unless the request names this check.
    pub latency_us: Vec<Option<u64>>,
    /// The share of the monitored time in which it was up; null if there was none.
    pub uptime_ppm: Option<u64>,
    /// The downtime in each sample; null if it was not monitored.
    pub down_ms: Vec<Option<u32>>,
}

/// `/public/status.json` over HTTP: what the public page shows.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PublicStatusReport {
    /// Always 1.
    pub schema: u32,
    /// When the page was generated.
    pub time: String,
    /// The title of the page.
    pub title: String,
    /// The most serious state of any check.
    pub state: Word<PublicState>,
    /// That state as a sentence.
    pub headline: String,
    /// The public checks, in the order of the document.
    pub checks: Vec<PublicCheckReport>,
    /// Their open incidents, then ended ones; of each the newest first.
    pub incidents: Vec<PublicIncidentReport>,
    /// The notes on them and the general ones, the newest first.
    pub notes: Vec<NoteReport>,
}

/// A check on the public page.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PublicCheckReport {
    /// Its name.
    pub name: String,
    /// Its group; null if it has none.
    pub group: Option<String>,
    /// `down`, `degraded`, `unknown`, `maintenance`, `up` or `paused`.
    pub state: Word<PublicState>,
    /// The start of its current maintenance window, or of one within a week; else null.
    pub maintenance_from: Option<String>,
    /// The end of that window, or of the silence under which it is now; else null.
    pub maintenance_until: Option<String>,
    /// The share of the monitored time of 90 days in which it was up; null if there was none.
    pub uptime_ppm: Option<u64>,
    /// The downtime on each of these days in UTC, today last; null if it was not monitored.
    pub down_ms: Vec<Option<u32>>,
    /// The same for the rest of the year before them, from its first monitored day on.
    pub earlier_down_ms: Vec<Option<u32>>,
    /// The share of the monitored time of 365 days in which it was up; null if there was none.
    pub year_uptime_ppm: Option<u64>,
}

/// An incident on the public page.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PublicIncidentReport {
    /// Its number.
    pub number: u64,
    /// Its check.
    pub check: String,
    /// When it began.
    pub since: String,
    /// When it ended; null while it is open.
    pub ended: Option<String>,
    /// `down` for an outage, `degraded` for a warning.
    pub state: Word<PublicState>,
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
    /// The outcome of a probe. It is unknown if the node has no current result.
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
    /// What people read if the incident is only a warning.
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
    /// How a command or a test message has ended.
    enum ActionOutcome {
        Done = "done",
        Failed = "failed",
        Unknown = "unknown",
    }
}

vocabulary! {
    /// The state of a public check, from the least to the most serious.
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

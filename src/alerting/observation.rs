//! Probe results, and the observations in which a node reports them to other nodes.

use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::Arc;

use quorate_protocol::text::{REASON_BYTES_MAX, one_line, shortened};
use quorate_protocol::time::{LocalTime, WallTime};
use serde::{Deserialize, Serialize, Serializer};

/// The maximum length of the excerpt from a request and its response, in bytes.
pub const DETAIL_BYTES_MAX: usize = 1024;
/// The maximum number of measurements per probe.
pub const MEASUREMENTS_MAX: usize = 24;
pub const FAILED_TRIES_MAX: usize = 10;
/// Separates the individual warnings in the `reason` of a result. The master splits the `reason`s
/// from all nodes at this string, and those nodes may run other releases. So the string is part of
/// the wire protocol.
pub const WARNING_SEPARATOR: &str = "; ";

/// What a probe found.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ProbeOutcome {
    /// The target is as expected.
    Up,
    /// The target works, but is slow or will soon stop working (M19).
    Warning,
    /// The target does not work.
    Down,
    /// The probe could not run, so the state of its target is unknown (M6).
    Error,
}

impl ProbeOutcome {
    /// Returns whether the target works, with or without a warning.
    pub fn is_up(self) -> bool {
        matches!(self, Self::Up | Self::Warning)
    }
}

/// The result of one probe. It contains no secrets.
#[derive(Clone, PartialEq, Debug, Deserialize)]
#[serde(from = "EncodedResult<'static>")]
pub struct ProbeResult {
    pub outcome: ProbeOutcome,
    /// A human-readable, one-line summary. For an error, it states the problem and how to fix it.
    pub reason: String,
    /// The target's response time, in microseconds.
    pub latency_us: u64,
    /// For a failure, a multi-line excerpt of the request and the response.
    pub detail: String,
    /// When the accepted certificate chain expires, if the target uses TLS.
    pub certificate_expiry: Option<WallTime>,
    /// Whether the probe failed although the target responded, for example with an error page
    /// (M27).
    pub has_answer: bool,
    /// Whether the probe succeeded against an address of the probing node's own machine (M31).
    pub is_own_address: bool,
    /// Whether the target answered at a private address, or on the probing machine (M35).
    pub is_nearby: bool,
    /// The lowest address of the target's host. In an observation, it is the last known one if the
    /// name did not resolve (M35).
    pub address: Option<IpAddr>,
    /// Whether the probe failed because the target's address accepted no connection or sent no
    /// reply (M31). A failed name lookup does not set this flag.
    pub cannot_connect: bool,
    /// Whether the target's machine has refused the connection (M35).
    pub is_port_closed: bool,
    /// Whether the probe failed at the target's address, in connecting or later (M31). A failed
    /// name lookup does not set this flag.
    pub is_resolved: bool,
    /// Whether the check keeps its normal interval after this failure. A failing check is usually
    /// probed more often, but that would be harmful if the target has rejected the request, or if
    /// the probe runs a program (M31). This flag is not sent to other nodes.
    pub keeps_interval: bool,
    /// Metrics for Prometheus. They are not sent to other nodes, because each node exports its own.
    pub measurements: Vec<Measurement>,
}

/// The wire format of [`ProbeResult`].
///
/// A warning is encoded as `Down` with `is_warning` set (M21).
#[derive(Serialize, Deserialize)]
struct EncodedResult<'a> {
    outcome: ProbeOutcome,
    reason: Cow<'a, str>,
    latency_us: u64,
    #[serde(default, skip_serializing_if = "str::is_empty")]
    detail: Cow<'a, str>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_warning: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    certificate_expiry: Option<WallTime>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_answer: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_own_address: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_nearby: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    address: Option<IpAddr>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_port_closed: bool,
    /// Whether the probe could not connect to the target. Only a failure has this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cannot_connect: Option<bool>,
    /// Whether the probe failed at the target's address. Only a failure has this field. For other
    /// outcomes, a response shows that the name was resolved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    is_resolved: Option<bool>,
}

impl Serialize for ProbeResult {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let is_warning = self.outcome == ProbeOutcome::Warning;
        let is_failure = self.outcome == ProbeOutcome::Down;
        EncodedResult {
            outcome: if is_warning { ProbeOutcome::Down } else { self.outcome },
            reason: Cow::Borrowed(&self.reason),
            latency_us: self.latency_us,
            detail: Cow::Borrowed(&self.detail),
            is_warning,
            certificate_expiry: self.certificate_expiry,
            has_answer: self.has_answer,
            is_own_address: self.is_own_address,
            is_nearby: self.is_nearby,
            address: self.address,
            is_port_closed: self.is_port_closed,
            // These two fields describe a failure, so no other outcome sends them.
            cannot_connect: is_failure.then_some(self.cannot_connect),
            is_resolved: is_failure.then_some(self.is_resolved),
        }
        .serialize(serializer)
    }
}

impl From<EncodedResult<'_>> for ProbeResult {
    fn from(encoded: EncodedResult<'_>) -> Self {
        let outcome = if encoded.is_warning { ProbeOutcome::Warning } else { encoded.outcome };

        Self {
            latency_us: encoded.latency_us,
            detail: encoded.detail.into(),
            certificate_expiry: encoded.certificate_expiry,
            has_answer: encoded.has_answer,
            is_own_address: encoded.is_own_address,
            is_nearby: encoded.is_nearby,
            address: encoded.address,
            is_port_closed: encoded.is_port_closed,
            cannot_connect: encoded.cannot_connect.unwrap_or(false),
            is_resolved: encoded.is_resolved.unwrap_or(encoded.has_answer),
            ..Self::new(outcome, encoded.reason)
        }
    }
}

/// A value that a probe has measured, for export to Prometheus.
#[derive(Clone, PartialEq, Debug)]
pub struct Measurement {
    /// The name of the metric. It matches blackbox exporter's name where an equivalent metric
    /// exists.
    pub metric: &'static str,
    /// A label and its value, such as `phase` and `connect`.
    pub label: Option<(&'static str, String)>,
    pub value: f64,
}

impl ProbeResult {
    /// Creates a result without latency, details or measurements.
    pub fn new(outcome: ProbeOutcome, reason: impl Into<String>) -> Self {
        Self {
            outcome,
            reason: reason.into(),
            latency_us: 0,
            detail: String::new(),
            certificate_expiry: None,
            has_answer: false,
            is_own_address: false,
            is_nearby: false,
            address: None,
            cannot_connect: false,
            is_port_closed: false,
            is_resolved: false,
            keeps_interval: false,
            measurements: Vec::new(),
        }
    }

    /// Truncates this result to the size limits, and removes control characters from its texts
    /// (N7).
    pub fn bounded(mut self) -> Self {
        self.reason = one_line(&self.reason, REASON_BYTES_MAX);
        let lines: Vec<_> = self.detail.lines().map(|it| one_line(it, DETAIL_BYTES_MAX)).collect();
        self.detail = shortened(lines.join("\n"), DETAIL_BYTES_MAX);
        self.measurements.truncate(MEASUREMENTS_MAX);
        self
    }
}

/// One node's confirmed result for one check (M2).
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Observation {
    /// The latest result.
    pub result: Arc<ProbeResult>,
    /// When the latest probe began, on the probing node's monotonic clock.
    pub probed: LocalTime,
    /// When the probe that confirmed this outcome began, on the probing node's monotonic clock. If
    /// the outcome is a success, no probe has failed since this time.
    pub confirmed: LocalTime,
    /// When the first probe with this outcome began. This wall clock time is shown to users.
    pub since: WallTime,
    /// The failed tries between the previous observation and this one, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed_tries: Vec<FailedTry>,
}

/// A probe that failed, and was repeated for confirmation. It is shown, but is no vote (M2).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FailedTry {
    /// When the probe began, on the probing node's monotonic clock.
    pub probed: LocalTime,
    pub reason: String,
    pub latency_us: u64,
}

impl FailedTry {
    /// Creates a failed try whose reason is truncated and has no control characters (N7).
    pub(crate) fn new(probed: LocalTime, reason: &str, latency_us: u64) -> Self {
        Self { probed, reason: one_line(reason, REASON_BYTES_MAX), latency_us }
    }
}

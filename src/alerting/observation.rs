//! The result of a probe, and what a node reports of it.

use std::borrow::Cow;
use std::sync::Arc;

use quorate_protocol::text::{REASON_BYTES_MAX, one_line, shortened};
use quorate_protocol::time::{LocalTime, WallTime};
use serde::{Deserialize, Serialize, Serializer};

/// Longest excerpt of a request and its response, in bytes.
pub const DETAIL_BYTES_MAX: usize = 1024;
/// Most measurements of one probe.
pub const MEASUREMENTS_MAX: usize = 24;
/// Separates the warnings in the reason of a result. It is part of the wire protocol: the master
/// splits the reasons of all releases at it.
pub const WARNING_SEPARATOR: &str = "; ";

/// What a probe found.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ProbeOutcome {
    /// The target is as expected.
    Up,
    /// It works, but is slow, or will soon stop working (M19).
    Warning,
    /// It does not work.
    Down,
    /// The probe could not run, so the state of its target is unknown (M6).
    Error,
}

impl ProbeOutcome {
    /// Whether the target works, with or without a warning.
    pub fn is_up(self) -> bool {
        matches!(self, Self::Up | Self::Warning)
    }
}

/// The result of one probe. It contains no secret.
#[derive(Clone, PartialEq, Debug, Deserialize)]
#[serde(from = "EncodedResult<'static>")]
pub struct ProbeResult {
    /// What it found.
    pub outcome: ProbeOutcome,
    /// One line for people; for an error, the problem and its remedy.
    pub reason: String,
    /// How long the target took, in microseconds.
    pub latency_us: u64,
    /// The request and the response of a failure, in several lines.
    pub detail: String,
    /// When the accepted chain of certificates expires, if the target has TLS.
    pub certificate_expiry: Option<WallTime>,
    /// Whether the target has answered a probe that failed, if only with an error (M27).
    pub has_answer: bool,
    /// Whether the probe has succeeded at an address of the node's own machine (M31).
    pub is_own_address: bool,
    /// Whether the probe has failed because no connection or reply came from the target's address
    /// (M31). A name that does not resolve is another kind of failure.
    pub cannot_connect: bool,
    /// Whether more frequent probes would do harm: the target has refused the request, or the probe
    /// runs a program (M31). This is not sent to other nodes.
    pub keeps_interval: bool,
    /// Figures for Prometheus. Each node exports its own, so they are not sent to others.
    pub measurements: Vec<Measurement>,
}

/// [`ProbeResult`] between nodes. A warning is a failure with a mark: releases before 0.9 ignore the
/// mark, and so read what they would have found themselves (M21).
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
    /// Releases up to 0.12 omit it. Any of their failures without an answer may be of this kind.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cannot_connect: Option<bool>,
}

impl Serialize for ProbeResult {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let is_warning = self.outcome == ProbeOutcome::Warning;
        EncodedResult {
            outcome: if is_warning { ProbeOutcome::Down } else { self.outcome },
            reason: Cow::Borrowed(&self.reason),
            latency_us: self.latency_us,
            detail: Cow::Borrowed(&self.detail),
            is_warning,
            certificate_expiry: self.certificate_expiry,
            has_answer: self.has_answer,
            is_own_address: self.is_own_address,
            cannot_connect: (self.outcome == ProbeOutcome::Down).then_some(self.cannot_connect),
        }
        .serialize(serializer)
    }
}

impl From<EncodedResult<'_>> for ProbeResult {
    fn from(it: EncodedResult<'_>) -> Self {
        let outcome = if it.is_warning { ProbeOutcome::Warning } else { it.outcome };
        let is_unanswered = outcome == ProbeOutcome::Down && !it.has_answer;
        Self {
            latency_us: it.latency_us,
            detail: it.detail.into(),
            certificate_expiry: it.certificate_expiry,
            has_answer: it.has_answer,
            is_own_address: it.is_own_address,
            cannot_connect: it.cannot_connect.unwrap_or(is_unanswered),
            ..Self::new(outcome, it.reason)
        }
    }
}

/// A figure that a probe has measured.
#[derive(Clone, PartialEq, Debug)]
pub struct Measurement {
    /// The name of the metric: that of blackbox exporter, if it has one.
    pub metric: &'static str,
    /// A label and its value, such as `phase` and `connect`.
    pub label: Option<(&'static str, String)>,
    pub value: f64,
}

impl ProbeResult {
    /// A result without figures.
    pub fn new(outcome: ProbeOutcome, reason: impl Into<String>) -> Self {
        Self {
            outcome,
            reason: reason.into(),
            latency_us: 0,
            detail: String::new(),
            certificate_expiry: None,
            has_answer: false,
            is_own_address: false,
            cannot_connect: false,
            keeps_interval: false,
            measurements: Vec::new(),
        }
    }

    /// This result, cut to the limits of this module and without control characters (N7).
    pub fn bounded(mut self) -> Self {
        self.reason = one_line(&self.reason, REASON_BYTES_MAX);
        let lines: Vec<_> = self.detail.lines().map(|it| one_line(it, DETAIL_BYTES_MAX)).collect();
        self.detail = shortened(lines.join("\n"), DETAIL_BYTES_MAX);
        self.measurements.truncate(MEASUREMENTS_MAX);
        self
    }
}

/// The confirmed view that one node has of one check (M2).
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Observation {
    /// The latest result.
    pub result: Arc<ProbeResult>,
    /// When that probe began, by the clock of its node.
    pub probed: LocalTime,
    /// When the probe began that confirmed this outcome, by the same clock. For a success, no
    /// probe has failed since.
    pub confirmed: LocalTime,
    /// When the first probe with this outcome began, for people.
    pub since: WallTime,
}

//! Session of a program that runs only while this node has a given role: the daemon tells it when
//! it may run, and until when.
//! A grant permits the program to run; it does not start it.
//!
//! ```text
//! program                                daemon
//!    │── hold ─────────────────────────────►│
//!    │◄───────────────────────── not-master │  at once, if so; then the program waits
//!    │◄──── granted {term, until, kill, …} │  this node acts as master
//!    │◄────── extended {term, until, kill} │  repeatedly; only the latest counts
//!    │◄──────────────── stop {term, kill} │  stop now; what is left is killed at `kill`
//!    │◄────── extended {term, until, kill} │  in a planned end, with `grace_ms`: a new `kill`
//!    │── gone {term} ─────────────────────►│  all its processes have ended
//! ```
//!
//! After `gone` the program may wait for the next grant on the same stream. If a stream ends
//! without `gone`, the program counts as alive until its last `kill` time has certainly passed. A
//! program that sets `gathers` is a subreaper (prctl(2)) and stays one: if it does not send `gone`
//! by `kill`, it gets a SIGCONT, and a second later it is killed with all its descendants. It sends
//! `kept` whenever it has started a supervisor that kills them if the program itself dies.

use quorate_protocol::types::Moment;
use serde::{Deserialize, Serialize};

/// A reading of both clocks of this machine (R20), in nanoseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MomentReport {
    /// `CLOCK_BOOTTIME`.
    pub boot_ns: u64,
    /// `CLOCK_MONOTONIC_RAW`.
    pub raw_ns: u64,
}

impl From<Moment> for MomentReport {
    fn from(moment: Moment) -> Self {
        Self { boot_ns: moment.boot_ns, raw_ns: moment.raw_ns }
    }
}

impl From<MomentReport> for Moment {
    fn from(report: MomentReport) -> Self {
        Self { boot_ns: report.boot_ns, raw_ns: report.raw_ns }
    }
}

/// How long a program may run. The clock that reaches a limit first decides (R21).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SpanReport {
    /// The fencing token (R35).
    pub term: u64,
    /// When it must begin to stop, unless extended.
    pub until: MomentReport,
    /// When whatever is left of it is killed.
    pub kill: MomentReport,
}

/// The role during which a program runs.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RunWhile {
    /// This node acts as master. The lease is not released before the program has ended.
    #[default]
    Master,
    /// This node follows a master and has a quorum. Nothing waits for the program.
    Backup,
}

/// Permission for a program to run, and what it should know.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GrantReport {
    /// The term and the time limits.
    pub span: SpanReport,
    /// The daemon's clocks at that moment: a program whose clocks differ must not rely on the
    /// limits.
    pub at: MomentReport,
    /// This node's name.
    pub node: String,
    /// The master's name.
    pub master: String,
    /// The cluster's name.
    pub cluster: String,
    /// The cluster's id, hexadecimal.
    pub cluster_id: String,
    /// The daemon's version.
    pub version: String,
    /// The time namespace of the daemon's clocks, as in /proc; empty if unknown.
    #[serde(default)]
    pub time_namespace: String,
}

/// What a client says about the program that it has started.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct KeptRun {
    /// The program's name, if it runs with `--restart`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restarted: Option<String>,
    /// How long the program may take to stop in a planned end (R83).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grace_ms: Option<u64>,
    /// Whether the client is the service runner, whose addresses outlive its processes for a time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_service_runner: bool,
}

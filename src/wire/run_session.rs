//! The session between the daemon and a program that may run only while this node has a given role.
//! The daemon sends the program a grant, which says that it may run and until when. A grant is only
//! a permission: the daemon does not start the program.
//!
//! ```text
//! program                                daemon
//!    │── hold ─────────────────────────────►│
//!    │◄───────────────────────── not-master │  if the node is not master; the program waits
//!    │◄──── granted {term, until, kill, …} │  this node acts as master
//!    │◄────── extended {term, until, kill} │  repeatedly; only the latest counts
//!    │◄──────────────── stop {term, kill} │  stop now; what is left is killed at `kill`
//!    │◄────── extended {term, until, kill} │  a planned stop moves `kill` (see `grace_ms`)
//!    │── gone {term} ─────────────────────►│  all its processes have ended
//! ```
//!
//! After `gone`, the program may wait for the next grant on the same stream. If the stream ends
//! without `gone`, the daemon assumes that the program is alive until its last `kill` time has
//! certainly passed.
//!
//! A program that sets `gathers` in its `hold` request is a child subreaper (prctl(2)), and must
//! remain one. If such a program has not sent `gone` by the `kill` time, the daemon sends it
//! SIGCONT, in case it is suspended. A second later, the daemon kills it with all its descendants.
//!
//! The program sends `kept` whenever it has started a supervisor process. The supervisor kills the
//! descendants if the program itself dies. `quorate run --restart` repeats `kept` to report the
//! `health` of its program.

use quorate_protocol::types::Moment;
use serde::{Deserialize, Serialize};

/// A reading of this machine's two clocks, in nanoseconds: the boot clock and the raw monotonic
/// clock (R20).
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

/// The deadlines of a program's permission to run. Each deadline is given for two clocks, and has
/// passed as soon as either clock reaches it (R21).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SpanReport {
    /// The master's election term, which serves as the fencing token (R35).
    pub term: u64,
    /// The time at which the program must begin to stop, unless the daemon extends the permission.
    pub until: MomentReport,
    /// The time at which any remaining processes of the program are killed.
    pub kill: MomentReport,
}

/// The role during which a program runs.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RunWhile {
    /// The program runs while this node acts as master. When the node gives up mastership, it keeps
    /// its lease until the program has exited.
    #[default]
    Master,
    /// The program runs while this node follows a master and has a quorum. The node may change its
    /// role without waiting for the program to exit.
    Backup,
}

/// The daemon's permission for a program to run, with information about the node and the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GrantReport {
    /// The term and the time limits.
    pub span: SpanReport,
    /// The daemon's clock readings when it issued this permission. They let the program check that
    /// its clocks match the daemon's. If they do not, for example because of a time namespace, the
    /// program cannot use the deadlines in `span`.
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

/// The details that a client sends to the daemon after it has started a supervised program.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct KeptRun {
    /// The program's name, if it was started with `quorate run --restart`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restarted: Option<String>,
    /// How long the program may take to stop during a planned handover (R83).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grace_ms: Option<u64>,
    /// Whether the client is the service runner. When any other program exits, its resources are
    /// known to be released. That is not so for the runner, because the IP addresses that it has
    /// added stay on the machine for some time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_service_runner: bool,
    /// Whether the `restarted` program works. A client may omit any field, because a `quorate run`
    /// keeps running across upgrades of the daemon.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health: Option<ProgramHealth>,
}

/// What `quorate run --restart` knows about its program.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ProgramHealth {
    /// The program has just been started.
    Starting,
    /// The program has run for long enough, or has exited successfully.
    Working,
    /// The program has failed several times in a row, the last time for this reason.
    Failing(String),
    /// The same, and no other node is about to take over.
    Down(String),
}

//! Messages of `quorate run --once`, and the report of `quorate jobs`.
//!
//! A job is a cron job that runs only once in the whole cluster for each time slot. A slot is a
//! minute or a longer period.
//!
//! Jobs run on the master, so a job first asks the daemon for permission to run there
//! ([`crate::run_session`]). On the same connection, it then sends `claim` before the run and
//! `ended` after it. The cluster must commit each of these to its record of jobs. Until then, the
//! daemon answers `wait`, and the job repeats its request.
//!
//! ```text
//! job                         daemon
//!  │── claim ──────────────────►│  if the job has permission, the start is committed
//!  │◄─────── wait … wait, start │
//!  │── ended ──────────────────►│  the result is committed
//!  │◄──────── wait … wait, done │
//!  │── gone ───────────────────►│
//! ```

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStringExt;

use quorate_protocol::jobs::{Claim, JobOutcome, RunEnd};
use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;
use quorate_protocol::types::Hash;
use serde::{Deserialize, Serialize};

use crate::codec::hash_of;
use crate::words::Word;

/// The maximum number of bytes of job output in one `Request::Mask`, which asks the daemon to mask
/// the secrets in that output.
///
/// The job's history keeps less output than this, and the output is cut to that size only after
/// masking. If it were cut first, a secret could be cut in two and go unrecognized.
pub const UNMASKED_BYTES_MAX: usize = 12 << 10;

/// A request from a cron job (`quorate run --once`) to the daemon. It uses the same connection as
/// the job's earlier request for permission to run.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum JobStep {
    /// Asks whether the job may start on this node for the time slot in `claim`. If the master role
    /// is handed over while the job runs, the handover waits up to `grace_ms` for the job to
    /// finish.
    Claim {
        claim: Claim,
        grace_ms: u64,
        /// Whether the job is still willing to wait for the services and the `master` hook (R315).
        #[serde(default)]
        awaits_services: bool,
        /// The service one of whose programs has started the job.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        started_by: Option<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        command: Option<JobCommand>,
    },
    /// Reports the result of the run.
    Ended(RunEnd),
}

/// Identifies the command of a job, whose words may contain secrets (R333).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct JobCommand {
    pub digest: Hash,
    /// The digest of the words without their digits.
    pub outline: Hash,
    pub started: WallTime,
}

impl JobCommand {
    pub fn new(words: &[OsString], started: WallTime) -> Self {
        let mut bytes = words.join(OsStr::new("\0")).into_vec();
        let digest = hash_of(&bytes);
        bytes.retain(|byte| !byte.is_ascii_digit());
        Self { digest, outline: hash_of(&bytes), started }
    }
}

/// The answer to a [`JobStep`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum JobVerdict {
    /// The outcome is not decided or not committed yet, so the job has to repeat the request.
    Wait,
    /// A run for this time slot is already in progress on the current master. Unlike `Done`, this
    /// answer is not final: if that run is interrupted, it may have to be repeated.
    Running,
    /// The master has committed the start of this run, so the job may run. The daemon gives this
    /// answer only once for each run.
    Start,
    /// The job has nothing left to do. In reply to `Claim`, this means that no further run is
    /// needed for the time slot. In reply to `Ended`, it means that the result of the run is
    /// committed.
    Done,
    /// The job must not start for this slot. The string gives the reason.
    Refused(String),
}

/// A change to the replicated record of jobs. Any node may request such a change from the master.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum JobChange {
    /// Records a time slot as missed, because the node has given up waiting for the job to start.
    Missed(Claim),
    /// Removes the job with this name, and its history.
    Forget(Name),
}

/// The UTC offsets of a time zone in January and July. They describe the zone well enough to
/// compare cron schedules.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct UtcOffsets {
    /// Seconds ahead of UTC in the middle of January.
    pub january: i32,
    /// Seconds ahead of UTC in the middle of July.
    pub july: i32,
}

/// The output of `quorate jobs --json`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct JobsReport {
    /// Always 1.
    pub schema: u32,
    /// The current master. If there is none, the list of jobs may be out of date.
    pub master: Option<String>,
    /// All jobs, sorted by name.
    pub jobs: Vec<JobReport>,
}

/// A job of `quorate run --once`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct JobReport {
    /// The name that was given to `--once`.
    pub name: String,
    /// The most recent runs of the job, newest first.
    pub runs: Vec<JobRunReport>,
}

/// The outcome of a job in one time slot, or of one attempt in that slot. A time slot is a period
/// for which the job runs once.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct JobRunReport {
    /// The start of the time slot (the period for which the job runs once), in RFC 3339 format.
    pub slot: String,
    /// The length of the slot.
    pub slot_ms: u64,
    /// `running`, `succeeded`, `failed`, `interrupted`, `skipped` or `missed`.
    pub result: Word<JobOutcome>,
    /// The node that ran or skipped the job. For a missed slot, the node that gave up waiting for
    /// the job to start.
    pub node: String,
    /// The term of the master that ran or skipped the job; null for a missed slot.
    pub term: Option<u64>,
    /// The number of the attempt. It is 1 unless `--again` has repeated the run.
    pub attempt: u8,
    /// When the run started, or when the slot was skipped or reported as missed, RFC 3339.
    pub at: String,
    /// How long the job ran; null if that is not known.
    pub took_ms: Option<u64>,
    /// The exit code of the job, or 128 plus the number of `signal`; null if the job has no result.
    pub exit_code: Option<u8>,
    /// The number of the signal that has killed the job; missing if there was none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signal: Option<u8>,
    /// The last lines of output of the most recent failed run that had any output. Filled in only
    /// with `--publish-output`.
    #[serde(default)]
    pub output: Vec<String>,
}

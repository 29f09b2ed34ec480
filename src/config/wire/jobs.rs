//! Messages of `quorate run --once`, and the report of `quorate jobs`.
//!
//! A job holds mastership like any program ([`crate::wire::run_session`]), and sends two more
//! requests on that connection. Each is answered at once from the committed record, and is repeated
//! until the answer is final.
//!
//! ```text
//! job                         daemon
//!  │── claim ──────────────────►│  with a grant, the daemon has the start committed
//!  │◄─────── wait … wait, start │
//!  │── ended ──────────────────►│  the daemon has the result committed
//!  │◄──────── wait … wait, done │
//!  │── gone ───────────────────►│
//! ```

use quorate_protocol::jobs::JobOutcome;
use quorate_protocol::jobs::{Claim, RunEnd};
use quorate_protocol::text::Name;
use serde::{Deserialize, Serialize};

use crate::wire::words::Word;

/// The longest text of `Request::Mask`. It is longer than what is recorded, so that a secret is
/// found before a line is shortened.
pub const UNMASKED_BYTES_MAX: usize = 12 << 10;

/// A request on the connection that holds mastership.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum JobStep {
    /// May this slot start here? A planned end of mastership waits `grace_ms` for its run.
    Claim {
        claim: Claim,
        grace_ms: u64,
    },
    Ended(RunEnd),
}

/// The answer to a [`JobStep`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum JobVerdict {
    /// Nothing is committed yet.
    Wait,
    /// The slot runs under the present master, and may have to start again.
    Running,
    /// The start is committed. This is sent once.
    Start,
    /// Nothing is left to do.
    Done,
    /// The slot does not start, for this reason.
    Refused(String),
}

/// A change of the record that any node may ask the master for.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum JobChange {
    /// The node has given up waiting for this slot.
    Missed(Claim),
    Forget(Name),
}

/// A time zone as far as it matters to cron.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct UtcOffsets {
    /// Seconds ahead of UTC in the middle of January.
    pub january: i32,
    /// The same in July.
    pub july: i32,
}

/// `quorate jobs --json`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct JobsReport {
    /// Always 1.
    pub schema: u32,
    /// The master; without one, the list may be out of date.
    pub master: Option<String>,
    /// All jobs, by name.
    pub jobs: Vec<JobReport>,
}

/// A job of `quorate run --once`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct JobReport {
    /// The name after `--once`.
    pub name: String,
    /// Its last runs, newest first.
    pub runs: Vec<JobRunReport>,
}

/// What became of one slot of a job, or of one attempt at it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct JobRunReport {
    /// The beginning of the slot, RFC 3339.
    pub slot: String,
    /// The length of the slot.
    pub slot_ms: u64,
    /// `running`, `succeeded`, `failed`, `interrupted`, `skipped` or `missed`.
    pub result: Word<JobOutcome>,
    /// The node that ran or skipped it, or that gave up waiting for it.
    pub node: String,
    /// The term of that master; null for a missed slot.
    pub term: Option<u64>,
    /// 1, or more with `--again`.
    pub attempt: u8,
    /// When it started, or was skipped or reported as missed, RFC 3339.
    pub at: String,
    /// How long it ran; null if that is not known.
    pub took_ms: Option<u64>,
    /// Its exit code, if it ended by itself.
    pub exit_code: Option<u8>,
    /// With `--publish-output`, the last lines of the last failed run that had any.
    #[serde(default)]
    pub output: Vec<String>,
}

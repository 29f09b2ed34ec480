//! Messages between `quorate run` and its supervisor.

use quorate_config::wire::run_session::MomentReport;
use serde::{Deserialize, Serialize};

/// A command for the supervisor.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum RunCommand {
    /// Start CMD, if there is time. This command comes first, perhaps after days, and brings the
    /// descriptor for CMD's standard input.
    Begin {
        /// CMD's environment, in addition to the supervisor's.
        environment: Vec<(String, String)>,
        /// When CMD has to end.
        until: MomentReport,
        /// When CMD is killed.
        kill: MomentReport,
        /// The time from the request to end until CMD is killed, if that is earlier.
        grace_ms: Option<u64>,
        /// The process group that CMD joins; a new one if none.
        group: Option<i32>,
        /// Whether CMD is started only in a control group of its own.
        needs_cgroup: bool,
    },
    /// The deadlines changed.
    Extend {
        /// When CMD has to end.
        until: MomentReport,
        /// When CMD is killed.
        kill: MomentReport,
    },
    /// End CMD, and kill what is left at `kill`.
    Stop {
        /// When CMD is killed.
        kill: MomentReport,
    },
    /// After `Stop`: the lease was renewed, and CMD is killed at another time.
    Postpone {
        /// When CMD is killed, unless its grace ends earlier.
        kill: MomentReport,
    },
    /// Kill CMD now.
    Kill,
    /// Forward this signal to CMD.
    Signal {
        /// The signal's number.
        number: i32,
    },
}

/// A report to the client.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum RunReport {
    /// The main program ended with this exit code, or 128 plus the signal's number.
    Ended {
        /// The exit code.
        code: u8,
        /// Whether it left other processes behind, which have to end now.
        leaves: bool,
    },
    /// CMD is started without a control group.
    Uncontained {
        /// Why there is none.
        words: String,
    },
    /// CMD was asked to end, or killed, although its main program had not ended by itself.
    Ending,
    /// CMD was not started: its time was over.
    TooLate,
    /// CMD was not started: the system refused.
    Failed {
        /// The error.
        words: String,
    },
}

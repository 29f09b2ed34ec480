//! The messages between `quorate run` and the supervisor of its program, which is called CMD.

use std::time::Duration;

use quorate_protocol::runner::program::StopRequest;
use quorate_wire::run_session::MomentReport;
use serde::{Deserialize, Serialize};

use crate::delegation_watch::EscapedWork;
use crate::handle::ProgramKind;

/// A command for the supervisor.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum RunCommand {
    /// Makes the supervisor protect itself from swapping and the OOM killer, because `Begin` is
    /// near. This is always the first command, although it may arrive days after the supervisor has
    /// started.
    Protect,
    /// Starts the supervised program (CMD), unless its deadline has passed. This is always the
    /// second command. It carries the descriptor for CMD's standard input.
    Begin {
        /// The variables that CMD gets in addition to the supervisor's environment.
        environment: Vec<(String, String)>,
        /// The time at which CMD gets `SIGTERM`, unless the deadline is extended.
        until: MomentReport,
        /// The time at which CMD gets `SIGKILL`.
        kill: MomentReport,
        /// How long CMD gets between `SIGTERM` and `SIGKILL`. CMD is killed sooner if the deadline
        /// `kill` comes first.
        grace_ms: Option<u64>,
        /// The signal that CMD gets in place of `SIGTERM`, and the processes that get it.
        stop_request: StopRequest,
        /// The shortest run after which an exit with 0 is planned.
        planned_exit_after: Duration,
        /// The process group that CMD joins. With `None`, CMD gets a new group.
        group: Option<i32>,
        /// Whether CMD requires a control group of its own. If so, CMD is not started when none can
        /// be created.
        needs_cgroup: bool,
        kind: ProgramKind,
    },
    /// Replaces both deadlines.
    Extend {
        /// The time at which CMD gets `SIGTERM`, unless the deadline is extended again.
        until: MomentReport,
        /// The time at which CMD gets `SIGKILL`.
        kill: MomentReport,
    },
    /// Asks CMD to terminate, and kills any remaining process at `kill`.
    Stop {
        /// The time at which CMD gets `SIGKILL`.
        kill: MomentReport,
    },
    /// Postpones the time at which the remaining processes are killed, which an earlier `Stop` has
    /// set. The client sends this if the lease has been renewed while the program is stopping.
    Postpone {
        /// The new time at which CMD gets `SIGKILL`, unless its grace period ends earlier.
        kill: MomentReport,
    },
    /// Kills CMD immediately.
    Kill,
    /// Forwards a signal to the main process of CMD. `SIGTERM` becomes its stop signal.
    Signal {
        /// The signal's number.
        number: i32,
    },
}

/// A report to the client.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum RunReport {
    /// The process that becomes CMD's main process has been created.
    Spawned {
        /// The process id and the start time, which together identify the process.
        id: (i32, u64),
    },
    /// CMD is a proxy, and its containers have started.
    Containers {
        /// The id and the start time of each visible first process.
        ids: Vec<(i32, u64)>,
    },
    /// CMD has handed its work to a daemon, and is terminated.
    Escaped(EscapedWork),
    /// The main process of CMD has ended.
    Ended {
        /// The exit code, or 128 plus the signal number if a signal terminated the process.
        code: u8,
        /// The signal that has terminated the process, if one has.
        #[serde(default)]
        signal: Option<u8>,
        /// Whether CMD left other processes behind. The supervisor goes on to terminate them.
        leaves: bool,
    },
    /// CMD is started without a control group.
    Uncontained {
        /// The reason why no control group could be created.
        words: String,
    },
    /// The supervisor has begun to terminate CMD while CMD's main process was still running.
    Ending,
    /// CMD was not started, because its deadline had passed.
    TooLate,
    /// CMD was not started because of a system error, or has a process that cannot be killed.
    Failed {
        /// The error message.
        words: String,
    },
}

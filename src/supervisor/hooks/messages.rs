//! The messages between the daemon and its hook supervisor. They use the same kind of channel as
//! those of `quorate run`. The supervisor runs the programs that it is given, without knowing their
//! purpose.
//!
//! `until` is the time at which the master's programs must begin to stop, and `kill` is the time at
//! which all remaining processes are killed. `undo` is the cleanup program that runs in between.
//!
//! ```text
//! daemon                              supervisor
//!   │◄──────────────────────────── ready │  no earlier supervisor of this directory is alive
//!   │── arm {until, kill, undo} ────────►│  the following programs run in the master role
//!   │── run {spec} ─────────────────────►│
//!   │◄─────────────── line …, ended {id} │
//!   │── extend {until, kill} … beat ────►│  both send beats while a program runs, or while armed
//!   │── stop {kill} ────────────────────►│  kills the programs, then runs `undo` until `kill`
//!   │── postpone {kill} … ──────────────►│  during a planned stop, each time the lease is renewed
//!   │◄────────────── ended {undo}, gone  │  no process is left
//! ```

use std::path::PathBuf;

use quorate_wire::run_session::MomentReport;
use serde::{Deserialize, Serialize};

/// A program that the hook supervisor runs to completion.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HookSpec {
    /// The id by which reports refer to this run of the program.
    pub id: u64,
    /// The program and its arguments.
    pub cmd: Vec<String>,
    /// The program's complete environment. No variables are inherited.
    pub environment: Vec<(String, String)>,
    /// The text that the program gets on its standard input.
    pub stdin: String,
    /// How long the program may run before it is killed.
    pub timeout_ms: u64,
    /// Whether the background processes of earlier programs survive if this program fails or times
    /// out. Normally they are killed in that case. This is true for health checks.
    pub spares_others: bool,
}

/// The data that a hook supervisor needs to tell the daemon that a step of a service has stopped
/// successfully. Normally the supervisor's parent, the service runner, tells the daemon. The notice
/// covers the case that the runner has died.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StopNotice {
    /// The daemon's control socket.
    pub socket: PathBuf,
    /// The daemon's id for this run of the service step.
    pub run: u64,
    /// The `HookSpec::id` of the `stop` command of the service step. The supervisor notifies the
    /// daemon only if that command has succeeded.
    pub undo: u64,
}

/// A command for the supervisor.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HookCommand {
    /// Tells the supervisor that this node has become master. The deadlines in this command apply
    /// to every program that the supervisor starts afterwards.
    Arm {
        /// The time at which the programs must stop, unless the deadline is extended.
        until: MomentReport,
        /// The time at which all remaining processes are killed.
        kill: MomentReport,
        /// The cleanup program, which runs between `until` and `kill`.
        undo: Option<HookSpec>,
    },
    /// Replaces both deadlines.
    Extend {
        /// The time at which the programs must stop, unless the deadline is extended again.
        until: MomentReport,
        /// The time at which all remaining processes are killed.
        kill: MomentReport,
    },
    /// Replaces the program that cleans up after the master role with `undo`. The daemon sends this
    /// when a configuration reload has changed the hooks. If `undo` is `None`, the previous program
    /// is kept.
    Rearm { undo: Option<HookSpec> },
    /// Ends the master role: kills the running programs, and then runs the cleanup program.
    Stop {
        /// The time at which all remaining processes are killed, including the cleanup program.
        kill: MomentReport,
        /// If set, this cleanup program replaces the one that was sent earlier.
        undo: Option<HookSpec>,
    },
    /// Postpones the time at which the remaining processes are killed, which an earlier `Stop` has
    /// set. The daemon sends this if it has renewed its lease while the programs are stopping
    /// (R83).
    Postpone {
        /// The new time at which all remaining processes are killed.
        kill: MomentReport,
    },
    /// Runs this program. When it exits, the background processes that it leaves behind are
    /// normally killed. They survive only if this node is master (after `Arm`), and either the
    /// program has succeeded or `spares_others` is set.
    Run(HookSpec),
    /// Asks the supervisor to notify the daemon when a step of a service has been stopped (R250).
    /// The supervisor does so just before it exits, provided that its last program was the step's
    /// `stop` command and succeeded. `None` cancels the request.
    Notice(Option<StopNotice>),
    /// A heartbeat, which shows that the daemon is alive.
    Beat,
}

/// A report to the daemon.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HookReport {
    /// The supervisor accepts commands.
    Ready {
        /// A message for each protection, such as memory locking, that the system refused.
        notes: Vec<String>,
    },
    /// The supervisor does not accept commands yet, because the supervisor of an earlier daemon
    /// still holds the lock.
    Waits {
        /// A message that names the lock owner, and the processes that the owner is waiting for.
        words: String,
    },
    /// A line of a program's output.
    Line {
        /// The id of the run that printed the line.
        id: u64,
        /// The line, without the newline character.
        text: String,
    },
    /// A program has ended. Its background processes have been killed too, unless they are allowed
    /// to survive (see `HookCommand::Run`).
    Ended {
        /// The id of the run.
        id: u64,
        /// How the program ended.
        end: HookExit,
        /// The last non-blank line of the program's output, if there was one.
        last: Option<String>,
        /// The number of output bytes that were dropped.
        dropped: u64,
        /// How long the program ran.
        took_ms: u64,
    },
    /// The master role has ended, and none of the processes that ran in it is alive.
    Gone,
    /// A heartbeat, which shows that the supervisor is alive.
    Beat,
    /// The supervisor could not initialize, and exits.
    Failed {
        /// The error message.
        words: String,
    },
}

/// How a program ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HookExit {
    /// The program exited with this code.
    Code(u8),
    /// The program was terminated by this signal, which the supervisor did not send.
    Signal(i32),
    /// The program was killed when its timeout expired.
    TimedOut,
    /// The program was killed, or never started, because this node's master role ended.
    Stopped,
    /// The program could not be started. The last line of output gives the reason.
    NotStarted,
}

impl HookExit {
    /// Returns whether the program exited with code 0.
    pub fn is_success(self) -> bool {
        self == Self::Code(0)
    }
}

//! Messages between the daemon and its hook supervisor, over the same kind of socket as those of
//! `quorate run`. The supervisor runs what it is given, and does not know what a hook is for.
//!
//! ```text
//! daemon                              supervisor
//!   │◄──────────────────────────── ready │  no earlier supervisor of this directory is alive
//!   │── arm {until, kill, undo} ────────►│  what runs from now on acts as master
//!   │── run {charge} ───────────────────►│
//!   │◄─────────────── line …, ended {id} │
//!   │── extend {until, kill} … beat ────►│  ◄── beat, while anything runs or is armed
//!   │── stop {kill} ────────────────────►│  kills what runs, runs `undo`, until `kill`
//!   │── postpone {kill} … ──────────────►│  in a planned end, while the lease is renewed
//!   │◄────────────── ended {undo}, gone  │  nothing is alive any more
//! ```

use std::path::PathBuf;

use quorate_config::wire::run_session::MomentReport;
use serde::{Deserialize, Serialize};

/// A program to run to its end.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HookSpec {
    /// Identifies the run.
    pub id: u64,
    /// The program and its arguments.
    pub cmd: Vec<String>,
    /// Its complete environment.
    pub environment: Vec<(String, String)>,
    /// Its standard input.
    pub stdin: String,
    pub timeout_ms: u64,
    /// Whether processes that earlier runs left behind survive this run, however it ends.
    pub spares_others: bool,
}

/// How the supervisor of a step tells the daemon of a successful stop, in place of a dead runner.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StopNotice {
    /// The daemon's control socket.
    pub socket: PathBuf,
    /// The number by which the daemon knows this run of the step.
    pub run: u64,
    /// The id of the program that stops the step.
    pub undo: u64,
}

/// A command for the supervisor.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HookCommand {
    /// Programs that are run from now on act under mastership.
    Arm {
        /// When they have to end.
        until: MomentReport,
        /// When everything that is alive is killed.
        kill: MomentReport,
        /// The program that runs between the two.
        undo: Option<HookSpec>,
    },
    /// The deadlines changed.
    Extend {
        /// When the programs have to end.
        until: MomentReport,
        /// When everything that is alive is killed.
        kill: MomentReport,
    },
    /// Another program undoes mastership, since a reload has replaced the hooks.
    Rearm { undo: Option<HookSpec> },
    /// End and undo mastership, and kill what is alive at `kill`.
    Stop {
        /// When everything that is alive is killed.
        kill: MomentReport,
        /// The program that runs until then, if it replaces the earlier one.
        undo: Option<HookSpec>,
    },
    /// After `Stop`: the lease was renewed (R83).
    Postpone {
        /// When everything that is alive is killed.
        kill: MomentReport,
    },
    /// Run this program. What it leaves behind is killed when it ends, unless it succeeded while
    /// armed, or spares others.
    Run(HookSpec),
    /// What to send at the exit, if the last program was a successful `undo` (R250).
    Notice(Option<StopNotice>),
    /// The daemon is alive.
    Beat,
}

/// A report to the daemon.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HookReport {
    /// The supervisor accepts commands.
    Ready {
        /// Protections that the system refused.
        notes: Vec<String>,
    },
    /// The supervisor does not accept commands yet: that of an earlier daemon has not ended.
    Waits {
        /// The process that holds the lock, and what it waits for.
        words: String,
    },
    /// A line of a program's output.
    Line {
        /// The run.
        id: u64,
        /// The line, without its end.
        text: String,
    },
    /// A program ended, and with it what it left behind, unless that may stay.
    Ended {
        /// The run.
        id: u64,
        /// How it ended.
        end: HookExit,
        /// The last line of its output, if there was any.
        last: Option<String>,
        /// How many bytes of its output were dropped.
        dropped: u64,
        /// Its duration.
        took_ms: u64,
    },
    /// Nothing that acted under mastership is alive.
    Gone,
    /// The supervisor is alive.
    Beat,
    /// The supervisor cannot work.
    Failed {
        /// The reason.
        words: String,
    },
}

/// How a program ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HookExit {
    /// By itself, with this exit code.
    Code(u8),
    /// By this signal, which the supervisor did not send.
    Signal(i32),
    /// It was killed at its timeout.
    TimedOut,
    /// It was killed, or never started, because mastership ended.
    Stopped,
    /// It could not be started; the last line says why.
    NotStarted,
}

impl HookExit {
    /// Whether it succeeded.
    pub fn is_success(self) -> bool {
        self == Self::Code(0)
    }
}

//! The options of `quorate run`.

use std::ffi::OsString;
use std::time::Duration;

use quorate_protocol::runner::program::StopRequest;
use quorate_protocol::text::Name;
use quorate_wire::run_session::RunWhile;

/// The parsed command line of `quorate run`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RunOptions {
    /// The role that this node must have for the program to run (`--while`).
    pub role: RunWhile,
    /// How long to wait for mastership.
    pub timeout: WaitLimit,
    /// How long the program gets to stop before it is killed. The lease's deadline applies if it is
    /// earlier.
    pub grace: Duration,
    pub stop_request: StopRequest,
    /// Whether to exit or to restart when the program exits or mastership ends.
    pub ending: Ending,
    /// Whether the program may run without a control group of its own.
    pub containment: Containment,
    /// The job options, if `--once` is given.
    pub job: Option<JobOptions>,
    /// The program and its arguments.
    pub cmd: Vec<OsString>,
}

/// How long to wait for mastership.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WaitLimit {
    /// Exit at once if this node is not master (`--no-wait`).
    None,
    /// Wait for at most this long.
    Limited(Duration),
    /// Wait indefinitely.
    Endless,
}

/// What happens if no control group can be created for the user's program (`--contain`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Containment {
    /// The program runs without a control group, and a warning is printed.
    Preferred,
    /// The program is not started without a control group.
    Required,
}

/// What happens when the user's program exits or mastership ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ending {
    /// `quorate run` exits when the program exits or mastership ends.
    Leave,
    /// The program is restarted as soon as it may run again (`--restart`).
    Restart,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JobOptions {
    pub name: Name,
    /// The length of a time slot (`--per`). The job runs once in each slot.
    pub per: Duration,
    /// Whether an interrupted run is started again (`--again`).
    pub repeats: bool,
    /// Whether the last output lines of a failed run are stored in the job's record
    /// (`--publish-output`).
    pub publishes_output: bool,
}

//! A supervisor that is started in advance, so that a grant of mastership finds it ready.
//!
//! It is started only after the daemon's first message. The daemon distinguishes the processes that
//! its client starts from then on from earlier ones.

use std::ffi::OsString;
use std::time::Duration;

use quorate_protocol::types::Moment;
use quorate_supervisor::handle::ReadySupervisor;
use quorate_supervisor::process_tree::ProcessTree;

/// How long a run waits before it prepares a supervisor. While mastership moves, the machine has
/// other work to do.
const READY_AFTER: Duration = Duration::from_millis(200);

/// The prepared supervisor of one connection to the daemon.
#[derive(Default)]
pub(super) struct PrestartedSupervisor {
    /// The supervisor, if it was started and is still alive.
    pub(super) supervisor: Option<ReadySupervisor>,
    /// When to start it.
    pub(super) at: Option<Moment>,
}

impl PrestartedSupervisor {
    /// The wait for mastership begins.
    pub(super) fn begin(&mut self) {
        self.at = Some(quorate_supervisor::now().after(READY_AFTER));
    }

    /// Reaps processes that have ended, and starts a supervisor for `cmd` when it is time. If that
    /// fails, or the supervisor ends, the grant starts another one.
    pub(super) fn poll(&mut self, tree: &ProcessTree, cmd: &[OsString]) {
        // CMD is not running, and what is left of earlier supervisors ends by itself.
        let _ = tree.reap(|pid, status| {
            let has_ended = status.exited() || status.signaled();
            self.supervisor.take_if(|supervisor| has_ended && supervisor.pid() == pid);
        });
        if self.at.is_some_and(|at| quorate_supervisor::now().has_surely_reached(at)) {
            self.at = None;
            let started = ReadySupervisor::start(cmd, None);
            self.supervisor = started
                .inspect_err(|why| log::debug!("cannot start a supervisor in advance: {why}"))
                .ok();
        }
    }
}

//! `quorate run` starts the supervisor of its program in advance, so that the program starts
//! quickly when this node becomes master.
//!
//! The supervisor must not be started before the daemon's first message has arrived. Just before
//! sending that message, the daemon lists the existing children of this process, and treats them as
//! unrelated to the program from then on. A supervisor that was started earlier would wrongly be on
//! that list.

use std::ffi::OsString;
use std::time::Duration;

use quorate_protocol::types::Moment;
use quorate_supervisor::handle::ReadySupervisor;
use quorate_supervisor::process_tree::ProcessTree;

/// How long `quorate run` waits for mastership before it starts the program's supervisor process in
/// advance. Starting it at once would add load while a change of master may still be in progress.
const READY_AFTER: Duration = Duration::from_millis(200);

/// A supervisor that is started in advance. Each connection to the daemon has its own.
#[derive(Default)]
pub(super) struct PrestartedSupervisor {
    /// The supervisor, if it was started and is still alive.
    pub(super) supervisor: Option<ReadySupervisor>,
    /// When to start the supervisor. `None` if no start is scheduled.
    pub(super) at: Option<Moment>,
}

impl PrestartedSupervisor {
    /// Schedules the start of the supervisor. Call this when the wait for mastership begins.
    pub(super) fn begin(&mut self) {
        self.at = Some(quorate_supervisor::now().after(READY_AFTER));
    }

    /// Reaps exited child processes, and starts a supervisor for `cmd` in advance if the scheduled
    /// time has come. If that supervisor fails, it is not replaced until this node becomes master.
    pub(super) fn poll(&mut self, tree: &ProcessTree, cmd: &[OsString]) {
        // Reap the children that have exited, and forget the supervisor if it is among them.
        //
        // Ignore the result of `reap`, which says whether any children remain. The program is not
        // running, so any other children were left by earlier supervisors, and will exit by
        // themselves.
        let _ = tree.reap(|pid, status| {
            let has_ended = status.exited() || status.signaled();
            if has_ended
                && self.supervisor.as_ref().is_some_and(|supervisor| supervisor.pid() == pid)
            {
                self.supervisor = None;
            }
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

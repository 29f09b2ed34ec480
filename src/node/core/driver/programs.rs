//! The driver's interface for the local processes that run under this node's lease: a `quorate run`
//! program, a job, the hook supervisor or the service runner. This file calls all of them
//! *programs*; elsewhere they are *tenants*.
//!
//! | when | the daemon thread that serves the program calls |
//! |---|---|
//! | the program connects | `register_program`, and later `set_stop_time` |
//! | the program disconnects or hangs while its processes may be alive | `mark_program_lost` |
//! | all its processes of a term are dead | `report_processes_dead` |
//! | the thread is done with the program | `unregister_program` |
//!
//! A term as master cannot finish while any program's processes count as alive (R34).

use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::effects::Input;
use quorate_protocol::types::Term;
use quorate_system::clock;

use super::{Core, Driver};
use crate::core::tenants::{KillDeadline, Mailbox, StopTime, TenantId};

impl Driver {
    /// Registers a program that runs while this node acts as master. The program receives its lease
    /// updates through `mailbox`. Returns `None` if too many programs are registered.
    pub fn register_program(&self, mailbox: &Arc<Mailbox>) -> Option<TenantId> {
        let kill_time = self.kill_time();
        let mut core = self.lock();
        let id = core.tenants.join(clock::now(), kill_time)?;

        core.mailboxes.insert(id, mailbox);
        core.send_lease_updates();
        Some(id)
    }

    /// Registers a program that runs while this node is not master. It never receives the lease,
    /// and is registered only so that it counts towards the limit on programs. Returns `None` if
    /// that limit is reached.
    pub(crate) fn register_backup_program(&self) -> Option<TenantId> {
        let kill_time = self.kill_time();
        self.lock().tenants.join_idle(clock::now(), kill_time)
    }

    /// Sets how long the program `id` may take to stop when this node gives up mastership in a
    /// planned way, such as in a handover (R83).
    pub(crate) fn set_stop_time(&self, id: TenantId, stop_time: Option<StopTime>) {
        let mut core = self.lock();
        core.tenants.set_stop_time(id, stop_time);
        core.announce_stop_waits();
    }

    /// Records that the program `id` has disconnected or does not respond. The caller watches the
    /// program's processes, and calls `report_processes_dead` when they are dead.
    pub(crate) fn mark_program_lost(&self, id: TenantId) {
        self.lock().tenants.disconnected(id);
    }

    /// Records that all processes that the program `id` ran in `term` are dead.
    pub fn report_processes_dead(&self, id: TenantId, term: Term) {
        let mut core = self.lock();
        core.tenants.gone(id, term);
        // If this was the last running program, the tick lets the state machine finish stopping as
        // master.
        self.process(core, Input::Tick);
    }

    /// Unregisters the program `id` when its connection to the daemon ends. The program's processes
    /// may outlive the connection. They count as alive until their kill deadline, unless they have
    /// already been reported dead.
    pub(crate) fn unregister_program(&self, id: TenantId) {
        let mut core = self.lock();
        core.tenants.leave(id);
        self.process(core, Input::Tick);
    }

    /// Returns the deadline by which the supervisor of the program `id` must have killed it, or
    /// `None` if the program is not running under the lease.
    pub fn kill_deadline(&self, id: TenantId) -> Option<KillDeadline> {
        let core = self.lock();
        core.tenants.due(id, core.node.committed().config.timing.kill())
    }

    /// Returns how long it may take to kill a program.
    pub(crate) fn kill_time(&self) -> Duration {
        self.lock().node.committed().config.timing.kill()
    }

    /// Returns how long a planned stop would wait for the jobs that run on this node, or `None` if
    /// no job is running (R181).
    pub(crate) fn job_wait(&self) -> Option<Duration> {
        self.lock().tenants.job_wait()
    }

    /// Returns how long the programs of `quorate run` may take to stop, or `None` if no running
    /// program has `--grace` (R297).
    pub(crate) fn program_wait(&self) -> Option<Duration> {
        self.lock().tenants.program_wait()
    }

    pub(crate) fn is_stopping_for_fault(&self) -> bool {
        self.lock().tenants.is_draining_for_fault()
    }
}

impl Core {
    /// Delivers the pending lease updates to the mailboxes of the tenants.
    pub(super) fn send_lease_updates(&mut self) {
        self.mailboxes.deliver(&mut self.tenants);
    }
}

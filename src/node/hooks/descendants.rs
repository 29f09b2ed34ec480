//! Records the background processes that hooks start while this node is master.
//!
//! If the daemon and the hook supervisor are both killed, those processes keep running, and the
//! next daemon has to find them. It uses this record for the processes that are not in a cgroup.

use std::sync::Arc;

use quorate_protocol::types::{Moment, Term};
use quorate_system::clock;
use quorate_system::pidfd::PidFd;
use quorate_system::procfs::Process;

use crate::core::tenants::TenantId;
use crate::workload::reaper::TrackedRun;
use crate::workload::survivors::Survivors;

/// Tracks the descendant processes of the hook supervisor.
pub(super) struct Descendants {
    survivors: Arc<Survivors>,
    /// The id under which the hooks' processes are recorded.
    tenant: TenantId,
    /// The supervisor's process tree, and the term in which its processes were started.
    tracked: Option<(TrackedRun, Term)>,
}

impl Descendants {
    pub(super) fn new(survivors: Arc<Survivors>, tenant: TenantId) -> Self {
        Self { survivors, tenant, tracked: None }
    }

    /// Starts tracking the descendants of the supervisor `pid`, which is about to run the `master`
    /// hook in `term`.
    pub(super) fn watch(&mut self, pid: i32, term: Term) {
        if self.tracked.is_none() {
            // If the supervisor process has just died, there is nothing to track.
            let Ok(Some(process)) = Process::read(pid) else { return };
            match PidFd::of(&process) {
                Ok(supervisor) => self.tracked = Some((TrackedRun::of(supervisor), term)),
                Err(error) => log::warn!("cannot record the processes of hooks: {error}"),
            }
        }

        if let Some((run, _)) = &mut self.tracked {
            run.observe_soon();
        }
    }

    /// Updates the record of processes if a scan is due. Returns the time of the next scan.
    pub(super) fn observe(&mut self) -> Option<Moment> {
        let (run, term) = self.tracked.as_mut()?;
        let has_scanned = run.observe(self.survivors.processes(), clock::now());
        if has_scanned {
            self.survivors.record().put(self.tenant, Some(run.record(*term)));
        }
        run.next_poll()
    }

    /// Stops tracking and clears the record. Call this when all tracked processes are dead.
    pub(super) fn forget(&mut self) {
        self.tracked = None;
        self.survivors.record().put(self.tenant, None);
    }
}

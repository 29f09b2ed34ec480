//! Records what hooks leave running under mastership. If their supervisor is killed together with
//! the daemon and there is no control group, the next daemon finds the processes by this record.

use std::sync::Arc;

use quorate_protocol::types::{Moment, Term};
use quorate_system::clock;
use quorate_system::pidfd::PidFd;
use quorate_system::procfs::Process;

use crate::core::lease_holders::HolderId;
use crate::workload::reaper::TrackedRun;
use crate::workload::survivors::Survivors;

/// The processes below the supervisor of hooks.
pub(super) struct Descendants {
    survivors: Arc<Survivors>,
    holder: HolderId,
    tracked: Option<(TrackedRun, Term)>,
}

impl Descendants {
    pub(super) fn new(survivors: Arc<Survivors>, holder: HolderId) -> Self {
        Self { survivors, holder, tracked: None }
    }

    /// The supervisor `pid` is about to run the hook `master` in `term`.
    pub(super) fn watch(&mut self, pid: i32, term: Term) {
        if self.tracked.is_none() {
            // A supervisor that has just died starts nothing.
            let Ok(Some(process)) = Process::read(pid) else { return };
            match PidFd::of(&process) {
                Ok(supervisor) => self.tracked = Some((TrackedRun::of(supervisor), term)),
                Err(error) => log::warn!("cannot record the processes of hooks: {error}"),
            }
        }
        self.tracked.iter_mut().for_each(|(run, _)| run.observe_soon());
    }

    /// Updates the record if that is due. Returns when it is due next.
    pub(super) fn observe(&mut self) -> Option<Moment> {
        let (run, term) = self.tracked.as_mut()?;
        if run.observe(self.survivors.processes(), clock::now()) {
            self.survivors.record().put(self.holder, Some(run.record(*term)));
        }
        run.next_poll()
    }

    /// None of them is alive.
    pub(super) fn forget(&mut self) {
        self.tracked = None;
        self.survivors.record().put(self.holder, None);
    }
}

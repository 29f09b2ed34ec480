//! What is still alive of masterships that are over, for `status` and `doctor`. Also what all runs
//! share: a snapshot of the machine's processes, and the record for the next daemon.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use quorate_system::procfs::SharedSnapshot;
use quorate_system::thread::lock;

use crate::core::lease_holders::HolderId;
use crate::core::objections::{ObjectionSource, Objections};
use crate::workload::jobs::LocalJobs;
use crate::workload::run_record::RunRecord;
use crate::workload::usual_programs::ConnectedPrograms;

/// A sentence for each program that is not confirmed dead.
#[derive(Debug)]
pub(crate) struct Survivors {
    objections: Arc<Objections>,
    reports: Mutex<BTreeMap<HolderId, String>>,
    processes: SharedSnapshot,
    record: RunRecord,
    programs: ConnectedPrograms,
    jobs: Arc<LocalJobs>,
    /// The programs that have no control group.
    uncontained: Mutex<BTreeMap<HolderId, String>>,
}

impl Survivors {
    /// Without any programs.
    pub(crate) fn new(objections: &Arc<Objections>) -> Self {
        Self {
            objections: Arc::clone(objections),
            reports: Mutex::default(),
            processes: SharedSnapshot::default(),
            record: RunRecord::default(),
            programs: ConnectedPrograms::default(),
            jobs: Arc::default(),
            uncontained: Mutex::default(),
        }
    }

    /// Where they object to this node as master.
    pub(crate) fn objections(&self) -> &Arc<Objections> {
        &self.objections
    }

    /// The shared snapshot of the machine's processes.
    pub(crate) fn processes(&self) -> &SharedSnapshot {
        &self.processes
    }

    /// The processes of all runs, for the next daemon.
    pub(crate) fn record(&self) -> &RunRecord {
        &self.record
    }

    pub(crate) fn programs(&self) -> &ConnectedPrograms {
        &self.programs
    }

    pub(crate) fn jobs(&self) -> &Arc<LocalJobs> {
        &self.jobs
    }

    /// Names the program of `holder` if it has no control group; none if it has one, or has ended.
    /// This is no objection: such a program is a reason to look, not to move mastership.
    pub(crate) fn set_uncontained(&self, holder: HolderId, name: Option<String>) {
        let mut all = lock(&self.uncontained);
        match name {
            Some(name) => drop(all.insert(holder, name)),
            None => drop(all.remove(&holder)),
        }
    }

    /// The programs that act under this node's mastership and have no control group.
    pub(crate) fn uncontained(&self) -> Vec<String> {
        let all = lock(&self.uncontained);
        all.values().cloned().collect()
    }

    /// Sets what is alive of `holder`; none when nothing is.
    pub(crate) fn report(&self, holder: HolderId, message: Option<String>) {
        let mut reports = lock(&self.reports);
        let had_any = !reports.is_empty();
        match message {
            Some(message) => drop(reports.insert(holder, message)),
            None => drop(reports.remove(&holder)),
        }
        let all: Vec<&str> = reports.values().map(String::as_str).collect();
        if !all.is_empty() {
            self.objections.object(ObjectionSource::Processes, all.join("; "));
        } else if had_any {
            self.objections.withdraw(ObjectionSource::Processes);
        }
    }
}

//! `Survivors`, the state that the daemon shares among all its connections to `quorate run`
//! clients.
//!
//! Its main content is reports about processes that are still alive after this node's mastership
//! has ended. `quorate status` and `quorate doctor` show these reports. It also holds a snapshot of
//! the machine's processes, the process list for the next daemon, the list of connected programs,
//! and the local jobs.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use quorate_system::procfs::SharedSnapshot;
use quorate_system::thread::lock;

use crate::core::objections::{ObjectionSource, Objections};
use crate::core::tenants::TenantId;
use crate::workload::jobs::LocalJobs;
use crate::workload::run_presence::RunPresence;
use crate::workload::run_record::RunRecord;
use crate::workload::usual_programs::ConnectedPrograms;

/// A message about the processes of one client that outlive their term. All nodes show it, so it
/// must not contain the arguments of a process.
#[derive(Debug)]
pub(crate) enum SurvivorReport {
    /// The processes are not confirmed dead, for example because they hang in the kernel.
    Unconfirmed(String),
    /// The kernel has refused to kill the processes, so they keep running.
    KillRefused(String),
}

impl SurvivorReport {
    fn message(&self) -> &str {
        let (Self::Unconfirmed(message) | Self::KillRefused(message)) = self;
        message
    }
}

/// The reports about programs that are not confirmed dead, and other state that all sessions share.
#[derive(Debug)]
pub(crate) struct Survivors {
    objections: Arc<Objections>,
    /// A message for each client whose processes are still alive after their term has ended.
    reports: Mutex<BTreeMap<TenantId, SurvivorReport>>,
    processes: SharedSnapshot,
    record: RunRecord,
    programs: ConnectedPrograms,
    runs: RunPresence,
    jobs: Arc<LocalJobs>,
    /// The programs that have no control group.
    uncontained: Mutex<BTreeMap<TenantId, String>>,
}

impl Survivors {
    /// Creates the state for a daemon that has no clients yet.
    pub(crate) fn new(objections: &Arc<Objections>) -> Self {
        Self {
            objections: Arc::clone(objections),
            reports: Mutex::default(),
            processes: SharedSnapshot::default(),
            record: RunRecord::default(),
            programs: ConnectedPrograms::default(),
            runs: RunPresence::default(),
            jobs: Arc::default(),
            uncontained: Mutex::default(),
        }
    }

    /// Returns the list of reasons why this node should not be master. Surviving processes are one
    /// such reason.
    pub(crate) fn objections(&self) -> &Arc<Objections> {
        &self.objections
    }

    /// Returns the shared snapshot of the machine's processes.
    pub(crate) fn processes(&self) -> &SharedSnapshot {
        &self.processes
    }

    /// Returns the list of the processes of all runs, which is kept for the next daemon.
    pub(crate) fn record(&self) -> &RunRecord {
        &self.record
    }

    /// Returns the list of the clients that are connected to this daemon.
    pub(crate) fn programs(&self) -> &ConnectedPrograms {
        &self.programs
    }

    pub(crate) fn runs(&self) -> &RunPresence {
        &self.runs
    }

    /// Returns the claims and runs of this node's jobs (`quorate run --once`).
    pub(crate) fn jobs(&self) -> &Arc<LocalJobs> {
        &self.jobs
    }

    /// Records whether the program of the client `tenant` runs without a control group. If it does,
    /// `name` describes the program. `name` is `None` if the program has a control group, or has
    /// exited.
    ///
    /// Such a program deserves the operator's attention, but does not make the node unfit to be
    /// master.
    pub(crate) fn set_uncontained(&self, tenant: TenantId, name: Option<String>) {
        let mut all = lock(&self.uncontained);
        match name {
            Some(name) => drop(all.insert(tenant, name)),
            None => drop(all.remove(&tenant)),
        }
    }

    /// Returns descriptions of the running programs that have no control group.
    pub(crate) fn uncontained(&self) -> Vec<String> {
        let all = lock(&self.uncontained);
        all.values().cloned().collect()
    }

    /// Returns a message about the processes that this daemon may not kill, if there are any.
    pub(crate) fn refused_kills(&self) -> Option<String> {
        let reports = lock(&self.reports);
        let refused = reports.values().filter(|it| matches!(it, SurvivorReport::KillRefused(_)));
        let messages: Vec<&str> = refused.map(SurvivorReport::message).collect();
        (!messages.is_empty()).then(|| messages.join("; "))
    }

    /// Sets the report about the surviving processes of `tenant`, or clears it with `None`. The
    /// node is unfit to be master while any such report exists.
    pub(crate) fn report(&self, tenant: TenantId, report: Option<SurvivorReport>) {
        let mut reports = lock(&self.reports);
        let had_any = !reports.is_empty();
        match report {
            Some(report) => drop(reports.insert(tenant, report)),
            None => drop(reports.remove(&tenant)),
        }

        let all: Vec<&str> = reports.values().map(SurvivorReport::message).collect();
        if !all.is_empty() {
            self.objections.raise(ObjectionSource::Processes, all.join("; "));
        } else if had_any {
            self.objections.withdraw(ObjectionSource::Processes);
        }
    }
}

//! Detects that a program of `quorate run --restart` is missing on the master, for example because
//! its systemd unit was stopped on one node or on all.
//!
//! The master stores the names of the programs that it runs in the replicated state. These are the
//! *usual* programs. Any master that later runs fewer programs reports the missing ones. A
//! different name alone does not count as missing, because the names may differ between nodes.
//!
//! The same record lists the programs that keep failing: see `failing_programs`.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded};
use quorate_protocol::durable::Document;
use quorate_protocol::types::Term;
use quorate_settings::names;
use quorate_storage::daemon_event::DaemonEvent;
use quorate_system::clock;
use quorate_system::poll::Deadline;
use quorate_system::thread::lock;
use quorate_wire::attachment;
use quorate_wire::codes::Code;
use quorate_wire::programs::{ClusterPrograms, ProgramState};
use quorate_wire::run_session::ProgramHealth;
use serde::{Deserialize, Serialize};

use crate::core::driver::{CachedRecord, Driver, RecordUpdateError, View};
use crate::core::tenants::TenantId;
use crate::workload::failing_programs::{FailureRecord, MasterPrograms};

/// The name of the replicated record.
const RECORD: &str = "programs";
/// The pause after an attempt to update the record, before the record is checked again.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// How long a program may be absent before it is reported. This allows for a restart of its unit.
const ABSENCE_MAX: Duration = Duration::from_secs(5);
/// The number of characters to which a program's name is truncated.
const NAME_CHARS_MAX: usize = 40;

/// The replicated record of the programs that a master is expected to run.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct ProgramRecord {
    /// The sorted names of the programs that a master usually runs.
    usual: Vec<String>,
    /// The current master's term, and the programs from `usual` that this master does not run.
    /// `None` if no program is missing.
    missing: Option<(u64, Vec<String>)>,
    #[serde(skip_serializing_if = "FailureRecord::is_empty")]
    failures: FailureRecord,
}

impl ProgramRecord {
    /// Returns the programs in `self.usual` that are not among `names`. Duplicates are counted: if
    /// `usual` lists a name twice and `names` lists it once, one instance is missing.
    fn missing_from(&self, names: &[String]) -> Vec<String> {
        let mut absent = self.usual.clone();
        for name in names {
            if let Some(index) = absent.iter().position(|usual| usual == name) {
                absent.remove(index);
            }
        }
        absent
    }
}

/// The program of a connected `quorate run --restart`.
#[derive(Debug)]
pub(crate) struct RestartedProgram {
    pub(crate) name: String,
    pub(crate) health: ProgramHealth,
    /// The term in which the client has reported `health`.
    pub(crate) term: Option<Term>,
}

/// The `quorate run` clients that are connected to this daemon.
#[derive(Debug)]
pub(crate) struct ConnectedPrograms {
    /// The connected clients, each with its program if it uses `--restart`. The program is `None`
    /// for a job that runs once, and for any client that has not sent a `Kept` message.
    clients: Mutex<BTreeMap<TenantId, Option<RestartedProgram>>>,
    change_sender: Sender<()>,
    changes: Receiver<()>,
}

impl Default for ConnectedPrograms {
    fn default() -> Self {
        let (change_sender, changes) = bounded(1);
        Self { clients: Mutex::default(), change_sender, changes }
    }
}

impl ConnectedPrograms {
    /// Adds the client `tenant`, or sets its program. Control characters are removed from the name.
    pub(crate) fn set(&self, tenant: TenantId, mut program: Option<RestartedProgram>) {
        if let Some(RestartedProgram { name, .. }) = &mut program {
            *name = name.chars().filter(|it| !it.is_control()).take(NAME_CHARS_MAX).collect();
        }
        lock(&self.clients).insert(tenant, program);
        // If the channel is full, a wake-up is already pending, and will cover this change too.
        self.change_sender.try_send(()).ok();
    }

    pub(crate) fn remove(&self, tenant: TenantId) {
        lock(&self.clients).remove(&tenant);
        self.change_sender.try_send(()).ok();
    }

    /// Returns a channel that holds a message if the clients have changed since it was last read.
    pub(crate) fn changes(&self) -> &Receiver<()> {
        &self.changes
    }

    /// Returns the sorted program names, and the number of all clients including those without a
    /// name.
    fn read(&self) -> (Vec<String>, usize) {
        let clients = lock(&self.clients);
        let mut names: Vec<String> = clients.values().flatten().map(|it| it.name.clone()).collect();
        names.sort();
        (names, clients.len())
    }

    /// Returns the name and health of each program. A report from before `term` proves nothing.
    fn health_in(&self, term: Term) -> Vec<(String, ProgramHealth)> {
        let named_health = |program: &RestartedProgram| {
            let is_current = program.term == Some(term);
            let health = if is_current { program.health.clone() } else { ProgramHealth::Starting };
            (program.name.clone(), health)
        };
        lock(&self.clients).values().flatten().map(named_health).collect()
    }

    /// Makes the programs that currently run on this master the new list of programs that a master
    /// is expected to run. Does nothing if no such list has been recorded yet.
    pub(crate) fn reset_expected(&self, driver: &Driver) -> Result<(), RecordUpdateError> {
        let (usual, _) = self.read();
        driver.update_record(RECORD, |old: Option<ProgramRecord>| {
            Some(ProgramRecord { usual: usual.clone(), missing: None, ..old? })
        })
    }
}

/// Returns the recorded programs, and their problems on the current master.
pub(crate) fn recorded(view: &View) -> ClusterPrograms {
    // Ignore a record that cannot be parsed. The master reports and replaces it.
    let record = attachment::named(&view.committed, RECORD).ok().flatten();
    let ProgramRecord { usual, missing, failures } = record.unwrap_or_default();
    let term = view.status.master.as_ref().map(|master| master.term.0);
    let missing = match missing {
        Some((recorded_term, names)) if Some(recorded_term) == term => names,
        Some(_) | None => Vec::new(),
    };

    // The record holds the failures of an earlier term until the new master has replaced them.
    let mut failing = failures.programs;
    if term.is_some_and(|term| term != failures.term) {
        failing.clear();
    }
    for (_, program) in failing.iter_mut().filter(|(name, _)| missing.contains(name)) {
        program.state = ProgramState::Missing;
    }
    ClusterPrograms { usual, missing, failing }
}

/// Returns the programs that a master usually runs, but that are not connected to this node. They
/// would be missing if this node became master.
pub(crate) fn absent(document: &Document, connected: &ConnectedPrograms) -> Vec<String> {
    let record = attachment::named::<ProgramRecord>(document, RECORD).ok().flatten();
    let (names, clients) = connected.read();
    match record {
        Some(record) if clients < record.usual.len() => record.missing_from(&names),
        Some(_) | None => Vec::new(),
    }
}

/// Keeps the replicated record of programs up to date while this node is master.
#[derive(Default)]
pub(crate) struct ProgramWatch {
    record: CachedRecord<ProgramRecord>,
    /// The current period in which a program is absent, if there is one. A program counts as absent
    /// while fewer clients are connected to this master than usual.
    absence: Option<Absence>,
}

/// A period in which a program that the master usually runs is not connected to it.
#[derive(Clone, Copy)]
struct Absence {
    /// The term in which the absence was noticed.
    term: Term,
    /// The time at which the program is reported as missing, unless it has returned.
    report_at: Deadline,
}

impl ProgramWatch {
    /// Updates the record if this node acts as master. Returns the time until the next check. The
    /// caller must poll earlier if the replicated state or the clients change.
    pub(crate) fn poll(
        &mut self,
        driver: &Driver,
        document: &Document,
        connected: &ConnectedPrograms,
    ) -> Duration {
        let Some(term) = driver.acting().term_at(clock::now()) else { return Duration::MAX };
        let old = self.record.read(document, RECORD).clone();
        let mut new = self.next(&old, term, connected);
        let health = connected.health_in(term);
        let names: Vec<_> = health.iter().map(|(name, _)| name.clone()).collect();
        new.failures = old.failures.next(&MasterPrograms {
            node: driver.name().as_str(),
            term,
            connected: &health,
            absent: &new.missing_from(&names),
        });

        if new == old {
            return self.time_until_report(&old, term);
        }

        // Commit `new` only if the record still equals `old`, from which `new` was computed.
        let replace_old = |current: Option<ProgramRecord>| {
            if current.unwrap_or_default() == old { Some(new.clone()) } else { None }
        };
        match driver.update_record(RECORD, replace_old) {
            Ok(()) => {
                if let Some((_, names)) = &new.missing
                    && new.missing != old.missing
                {
                    report(driver, names);
                }
            }
            Err(why) => log::debug!("cannot record the programs of this master yet: {why}"),
        }
        RETRY_AFTER
    }

    /// Returns the time until the current absence is due to be reported. Returns `Duration::MAX` if
    /// there is no absence, or if `record` already reports it for `term`.
    fn time_until_report(&self, record: &ProgramRecord, term: Term) -> Duration {
        let Some(absence) = self.absence else { return Duration::MAX };

        let is_reported =
            record.missing.as_ref().is_some_and(|(recorded_term, _)| *recorded_term == term.0);
        if is_reported && absence.report_at.has_passed() {
            return Duration::MAX;
        }
        absence.report_at.left()
    }

    /// Returns the record that should replace `old`, given the clients that are connected. Also
    /// updates `self.absence`, which tracks for how long a program has been missing.
    fn next(
        &mut self,
        old: &ProgramRecord,
        term: Term,
        connected: &ConnectedPrograms,
    ) -> ProgramRecord {
        let (names, clients) = connected.read();
        let has_too_few = clients < old.usual.len();

        // Forget the current absence of a program if enough clients are connected again, or if a
        // new term has begun.
        self.absence.take_if(|absence| absence.term != term || !has_too_few);

        // At least as many programs as usual are connected and have reported their names. Store
        // these names as the new list of usual programs.
        if names.len() >= old.usual.len() {
            return ProgramRecord { usual: names, missing: None, ..old.clone() };
        }

        // Enough clients are connected, but some of them have reported no program name. Such a
        // client could be an expected program or an unrelated job, so it is unknown whether a
        // program is missing. Keep the old record.
        if !has_too_few {
            return old.clone();
        }

        // A program is absent. Report it once it has been absent for `ABSENCE_MAX`.
        let absence = self
            .absence
            .get_or_insert_with(|| Absence { term, report_at: Deadline::after(ABSENCE_MAX) });
        if !absence.report_at.has_passed() {
            return old.clone();
        }

        ProgramRecord { missing: Some((term.0, old.missing_from(&names))), ..old.clone() }
    }
}

/// Reports an event that names the `missing` programs.
fn report(driver: &Driver, missing: &[String]) {
    driver.report_event(DaemonEvent::new(
        Code::ProgramMissing,
        format!(
            "{}: start its service, or run quorate forget-programs",
            names::missing_programs(missing, driver.name().as_str())
        ),
    ));
}

//! Notices a master on which a program of `quorate run --restart` is missing, as after its service
//! was stopped on one node or on all.
//!
//! The master commits the names of the programs that it runs. A master that runs fewer, then or in
//! a later term, reports the others. Their number decides, since names may differ between nodes.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded};
use quorate_config::settings::names;
use quorate_config::wire::attachment;
use quorate_config::wire::codes::Code;
use quorate_protocol::durable::Document;
use quorate_protocol::types::Term;
use quorate_system::clock;
use quorate_system::poll::Deadline;
use quorate_system::thread::lock;
use serde::{Deserialize, Serialize};

use crate::core::driver::{CachedRecord, Driver, RecordUpdateError};
use crate::core::lease_holders::HolderId;
use crate::events::DaemonEvent;

const RECORD: &str = "programs";
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// How long a program may be absent, as during a restart of its service.
const ABSENCE_MAX: Duration = Duration::from_secs(5);
const NAME_CHARS_MAX: usize = 40;

/// The replicated record.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct ProgramRecord {
    usual: Vec<String>,
    /// Those that the master of a term lacks.
    missing: Option<(u64, Vec<String>)>,
}

impl ProgramRecord {
    /// The usual programs that are not among `names`.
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

/// The clients of `quorate run` on this node, with the name of each program that is restarted.
/// Jobs that run once have none, and neither have the clients of releases before 0.7.
#[derive(Debug)]
pub(crate) struct ConnectedPrograms {
    clients: Mutex<BTreeMap<HolderId, Option<String>>>,
    changes: (Sender<()>, Receiver<()>),
}

impl Default for ConnectedPrograms {
    fn default() -> Self {
        Self { clients: Mutex::default(), changes: bounded(1) }
    }
}

impl ConnectedPrograms {
    pub(crate) fn set(&self, holder: HolderId, name: Option<&str>) {
        let printable =
            |name: &str| name.chars().filter(|it| !it.is_control()).take(NAME_CHARS_MAX).collect();
        lock(&self.clients).insert(holder, name.map(printable));
        self.changes.0.try_send(()).ok();
    }

    pub(crate) fn remove(&self, holder: HolderId) {
        lock(&self.clients).remove(&holder);
        self.changes.0.try_send(()).ok();
    }

    /// Holds one message if clients have come or gone since it was last read.
    pub(crate) fn changes(&self) -> &Receiver<()> {
        &self.changes.1
    }

    /// The sorted names, and the number of all clients.
    fn read(&self) -> (Vec<String>, usize) {
        let clients = lock(&self.clients);
        let mut names: Vec<String> = clients.values().flatten().cloned().collect();
        names.sort();
        (names, clients.len())
    }

    /// Accepts the programs that run on this master as the usual ones.
    pub(crate) fn reset_expected(&self, driver: &Driver) -> Result<(), RecordUpdateError> {
        let record = ProgramRecord { usual: self.read().0, missing: None };
        driver.update_record(RECORD, |old: Option<ProgramRecord>| old.map(|_| record.clone()))
    }
}

/// The programs that the master of `term` lacks.
pub(crate) fn missing(document: &Document, term: Term) -> Vec<String> {
    // The master reports a record that cannot be read, and replaces it.
    let record = attachment::named::<ProgramRecord>(document, RECORD).ok().flatten();
    let missing = record.and_then(|record| record.missing);
    missing.filter(|(of, _)| *of == term.0).map_or_else(Vec::new, |(_, names)| names)
}

/// The usual programs that this node would lack as master.
pub(crate) fn absent(document: &Document, connected: &ConnectedPrograms) -> Vec<String> {
    let record = attachment::named::<ProgramRecord>(document, RECORD).ok().flatten();
    let (names, clients) = connected.read();
    record.filter(|it| clients < it.usual.len()).map_or_else(Vec::new, |it| it.missing_from(&names))
}

#[derive(Default)]
pub(crate) struct ProgramWatch {
    record: CachedRecord<ProgramRecord>,
    /// When an absence in this term is reported.
    absence_due: Option<(Term, Deadline)>,
}

impl ProgramWatch {
    /// Brings the record up to date, if this node acts as master. Returns the time until the next
    /// check, if neither the document nor the clients change.
    pub(crate) fn poll(
        &mut self,
        driver: &Driver,
        document: &Document,
        connected: &ConnectedPrograms,
    ) -> Duration {
        let Some(term) = driver.acting().term_at(clock::now()) else { return Duration::MAX };
        let old = self.record.read(document, RECORD).clone();
        let new = self.next(&old, term, connected);
        if new == old {
            let is_reported = old.missing.is_some_and(|(of, _)| of == term.0);
            let due = self.absence_due.filter(|(_, due)| !is_reported || !due.has_passed());
            return due.map_or(Duration::MAX, |(_, due)| due.left());
        }
        if driver.voters_keep_records() {
            let is_unchanged = |it: &Option<ProgramRecord>| it.clone().unwrap_or_default() == old;
            match driver.update_record(RECORD, |it| is_unchanged(&it).then(|| new.clone())) {
                Ok(()) => new.missing.iter().for_each(|(_, names)| report(driver, names)),
                Err(why) => log::debug!("cannot record the programs of this master yet: {why}"),
            }
        }
        RETRY_AFTER
    }

    fn next(
        &mut self,
        old: &ProgramRecord,
        term: Term,
        connected: &ConnectedPrograms,
    ) -> ProgramRecord {
        let (names, clients) = connected.read();
        let is_short = clients < old.usual.len();
        self.absence_due.take_if(|(of, _)| *of != term || !is_short);
        if names.len() >= old.usual.len() {
            return ProgramRecord { usual: names, missing: None };
        }
        // A client without a name may be the usual program, but ends no warning: it may be a job.
        let due = || (term, Deadline::after(ABSENCE_MAX));
        if !is_short || !self.absence_due.get_or_insert_with(due).1.has_passed() {
            return old.clone();
        }
        ProgramRecord {
            usual: old.usual.clone(),
            missing: Some((term.0, old.missing_from(&names))),
        }
    }
}

fn report(driver: &Driver, missing: &[String]) {
    driver.report_event(DaemonEvent::new(
        Code::ProgramMissing,
        format!(
            "{}: start its service, or run quorate forget-programs",
            names::missing_programs(missing, driver.name().as_str())
        ),
    ));
}

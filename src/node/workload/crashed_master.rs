//! After the crash of a master's daemon: establishes that nothing of its term is alive or can still
//! start, and lets the node release the term (R80).
//!
//! Whatever cannot be established in time only means that the other nodes wait for the lease.

use std::fs::File;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::durable::Identity;
use quorate_protocol::effects::Input;
use quorate_protocol::types::Term;
use quorate_system::clock::{self, Stopwatch};
use quorate_system::failure::{Exit, Failure};
use quorate_system::procfs::{self, Process, Snapshot};
use quorate_system::thread::spawn;
use rustix::fs::{FlockOperation, flock};

use crate::core::driver::Driver;
use crate::core::objections::{ObjectionSource, Objections};
use crate::input_sink::InputSink;
use crate::workload::leftovers;
use crate::workload::run_record::{RecordedMaster, RunRecord};
use crate::workload::survivors::Survivors;

/// The shortest interval between checks.
const POLL_AGAIN: Duration = Duration::from_millis(2);

/// The previous daemon of this node, which was master when it ended.
#[derive(Debug)]
pub(crate) struct CrashedMaster {
    pub(crate) node: Identity,
    pub(crate) recorded: RecordedMaster,
    /// The lock that its supervisor of hooks holds, unless one of this daemon waits for that.
    pub(crate) hook_lock: Option<PathBuf>,
}

impl CrashedMaster {
    /// Starts the thread that releases its term. Hooks must have been started, so that they object.
    pub(crate) fn start(
        self,
        driver: &Arc<Driver>,
        survivors: &Arc<Survivors>,
    ) -> Result<(), Failure> {
        let driver = Arc::clone(driver);
        let survivors = Arc::clone(survivors);
        let body = move || self.release(&driver, survivors.record(), survivors.objections());
        spawn("crash-release", body).map(drop).map_err(|error| {
            Failure::of_system(Exit::InputOutput, "cannot start the daemon", &error)
        })
    }

    /// Waits until the term can be released, or the promises to it have expired.
    fn release(&self, driver: &Driver, record: &RunRecord, objections: &Objections) {
        let term = Term(self.recorded.term);
        let waited = Stopwatch::start();
        while let Some(obstacle) = self.obstacle(record, objections) {
            let status = driver.status();
            if status.term != term || status.quiet_left.is_none() {
                return log::info!("term {term} was not released early: {obstacle}");
            }
            clock::pause(POLL_AGAIN.max(waited.elapsed() / 20));
        }
        log::info!("the previous daemon ended as master, and nothing of term {term} is alive");
        driver.deliver(Input::CrashCleared { term });
    }

    /// Each step looks for what the subjects of the steps before it could have started.
    fn obstacle(&self, record: &RunRecord, objections: &Objections) -> Option<String> {
        if is_alive(self.recorded.daemon) {
            return Some("the previous daemon is still running".to_owned());
        }
        let mut has_dead_client = false;
        for client in &self.recorded.clients {
            match *client {
                None => return Some("a `quorate run` is not visible to the daemon".to_owned()),
                // A client connects again only when it is done with its last grant.
                Some(client) if record.has_client(client) => {}
                Some(client) if is_alive(client) => {
                    return Some(format!(
                        "`quorate run` (process {}) has not stopped its program yet",
                        client.0
                    ));
                }
                Some(_) => has_dead_client = true,
            }
        }
        let message = if objections.has(ObjectionSource::Hooks) || self.is_hook_lock_held() {
            "hook backup has not cleaned up"
        } else if objections.has(ObjectionSource::ServiceRunner) {
            "the service runner has not cleaned up"
        } else if has_dead_client && has_orphaned_supervisor() {
            "the supervisor of a killed `quorate run` is alive"
        } else if !leftovers::are_gone(&self.node) {
            "processes that ran as master are alive"
        } else {
            return None;
        };
        Some(message.to_owned())
    }

    fn is_hook_lock_held(&self) -> bool {
        self.hook_lock.as_ref().is_some_and(|path| match File::open(path) {
            Ok(file) => flock(file, FlockOperation::NonBlockingLockExclusive).is_err(),
            Err(error) => error.kind() != ErrorKind::NotFound,
        })
    }
}

fn is_alive(id: (i32, u64)) -> bool {
    match Process::read(id.0) {
        Ok(found) => found.is_some_and(|one| one.id() == id && !one.is_dead()),
        Err(_) => true,
    }
}

/// Such a supervisor may be about to start its program, which no search would find yet.
fn has_orphaned_supervisor() -> bool {
    let is_orphan = |one: &Process| {
        procfs::command_of(one.pid).starts_with("quorate run-keeper")
            && !procfs::is_quorate(one.parent)
    };
    !Snapshot::take().is_ok_and(|snapshot| !snapshot.processes.iter().any(is_orphan))
}

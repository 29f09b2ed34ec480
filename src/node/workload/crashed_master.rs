//! Speeds up the failover after the daemon of a master has crashed and restarted (R80).
//!
//! Normally the other nodes must wait for the crashed master's lease to expire. The new daemon can
//! spare them that wait. It verifies that no process of the old mastership is alive or can still be
//! started. It then *releases* the old term, which lets the other nodes elect a master at once. If
//! the verification takes too long, the lease simply expires as usual.

use std::fs::File;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::durable::Identity;
use quorate_protocol::effects::Input;
use quorate_protocol::types::Term;
use quorate_storage::input_sink::InputSink;
use quorate_system::clock::{self, Stopwatch};
use quorate_system::failure::{Exit, Failure};
use quorate_system::procfs::{self, Process, Snapshot};
use quorate_system::thread::spawn;

use crate::core::driver::Driver;
use crate::core::objections::{ObjectionSource, Objections};
use crate::workload::leftovers;
use crate::workload::run_record::{RecordedMaster, RunRecord};
use crate::workload::survivors::Survivors;

/// The shortest interval between checks.
const POLL_AGAIN: Duration = Duration::from_millis(2);

/// The previous daemon of this node, which was master when it ended.
#[derive(Debug)]
pub(crate) struct CrashedMaster {
    /// The identity of this node, by which the processes of the old term are recognized.
    pub(crate) node: Identity,
    /// The term and the processes that the previous daemon has recorded.
    pub(crate) recorded: RecordedMaster,
    /// The lock file that the previous daemon's hook supervisor holds while it is alive.
    ///
    /// This is `None` if the current daemon runs hooks too. The new hook supervisor then waits for
    /// the lock itself, so no separate check is needed.
    pub(crate) hook_lock: Option<PathBuf>,
}

impl CrashedMaster {
    /// Starts the thread that releases the crashed daemon's term, so that the other nodes can elect
    /// a master at once.
    ///
    /// Call this only after hook handling has started, because the release must wait until the
    /// `backup` hook has cleaned up. When hook handling starts, it raises an objection for as long
    /// as that cleanup is pending. If the thread started earlier, it would see no objection, and
    /// release the term too soon.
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

    /// Waits until no process of the crashed master is alive, and then releases its term, so that
    /// the other nodes can elect a master at once. Gives up if a new term begins or the old lease
    /// expires first, because a release is then pointless.
    fn release(&self, driver: &Driver, record: &RunRecord, objections: &Objections) {
        let term = Term(self.recorded.term);
        let waited = Stopwatch::start();

        while let Some(obstacle) = self.obstacle(record, objections) {
            // Give up once a new term has begun, or the crashed master's lease has expired. A
            // restarted daemon stays out of elections until any old lease has certainly expired.
            // `quiet_left` is the rest of that wait, and is `None` once it is over.
            let status = driver.status();
            let has_lease_expired = status.quiet_left.is_none();
            if status.term != term || has_lease_expired {
                return log::info!("term {term} was not released early: {obstacle}");
            }

            // Check often at first, and less often the longer the wait lasts.
            clock::pause(POLL_AGAIN.max(waited.elapsed() / 20));
        }

        log::info!("the previous daemon ended as master, and nothing of term {term} is alive");
        driver.deliver(Input::CrashCleared { term });
    }

    /// Returns the reason why a process of the crashed master's term may still be running, or
    /// `None` if none is.
    ///
    /// Parents are checked before their children: the old daemon, its clients, their supervisors,
    /// and then the programs. In the opposite order, a supervisor could start a program just after
    /// the search for programs had found none.
    fn obstacle(&self, record: &RunRecord, objections: &Objections) -> Option<String> {
        if procfs::is_alive(self.recorded.daemon) {
            return Some("the previous daemon is still running".to_owned());
        }

        // Each client is given by its pid and start time, or by `None` if its process was not
        // visible.
        let mut has_dead_client = false;
        for client in &self.recorded.clients {
            match *client {
                None => return Some("a `quorate run` is not visible to the daemon".to_owned()),
                // The client has already reconnected to this daemon. Clients reconnect only after
                // they have stopped their program, so the old program is gone.
                Some(client) if record.has_client(client) => {}
                Some(client) if procfs::is_alive(client) => {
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

    /// Returns whether the previous daemon's hook supervisor may still be alive. A living
    /// supervisor holds a lock on the file `hook_lock`. If the file exists but cannot be opened,
    /// the lock counts as held.
    fn is_hook_lock_held(&self) -> bool {
        let Some(path) = &self.hook_lock else { return false };
        match File::open(path) {
            Ok(file) => file.try_lock().is_err(),
            Err(error) => error.kind() != ErrorKind::NotFound,
        }
    }
}

/// Returns whether a supervisor process (`quorate run-keeper`) may have outlived its parent,
/// `quorate run`. Such a supervisor could still start its program, after the search for programs
/// has found nothing.
fn has_orphaned_supervisor() -> bool {
    let is_orphan = |process: &Process| {
        procfs::command_of(process.pid).starts_with("quorate run-keeper")
            && !procfs::is_quorate(process.parent)
    };

    match Snapshot::take() {
        Ok(snapshot) => snapshot.processes.iter().any(is_orphan),
        // If the processes cannot be listed, assume that an orphaned supervisor exists.
        Err(_) => true,
    }
}

//! The list of processes that act under this node's mastership, as this daemon saw them, in a file
//! for the next daemon. That has to find them if this daemon and their supervisors are killed.
//!
//! The file is not flushed to disk, since it means nothing after a reboot. A thread of its own
//! writes it, since a disk can hang. A client gets no grant before it is listed, so the next daemon
//! knows everybody who may hold one (R80).

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use log::Level;
use quorate_protocol::types::Term;
use quorate_system::clock;
use quorate_system::procfs::Process;
use quorate_system::thread::lock;
use rustix::fs::{AtFlags, Mode, OFlags, chmodat, fstat, openat, renameat, statat, unlinkat};
use serde::{Deserialize, Serialize};

use crate::core::lease_holders::HolderId;
use crate::events::logger::repeated;
use crate::storage::state_dir::StateDir;

/// The name of the file in the state directory.
pub(crate) const FILE: &str = "processes.json";
/// Its name until it is complete.
const UNFINISHED_FILE: &str = "processes.json.new";
/// A larger file is not ours: it would list half a million processes.
const FILE_BYTES_MAX: u64 = 16 << 20;
/// The mode of a file that could not be replaced, and may lack clients.
const OUTDATED: Mode = Mode::RUSR;
/// The pause before a failed write is repeated.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// One run of a program under mastership. Each process is its id and its start time.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RecordedRun {
    /// The term in which it acts.
    pub term: u64,
    /// The processes of `quorate run`: the client, and the supervisor if it has started one.
    pub supervisors: Vec<(i32, u64)>,
    /// Earlier children of the client, which do not belong to the run.
    #[serde(default)]
    pub spared: Vec<(i32, u64)>,
    /// The processes that were seen below them.
    #[serde(default)]
    pub processes: Vec<(i32, u64)>,
    /// Whether the client is the service runner, which goes on to clean up after the term.
    #[serde(default)]
    pub is_service_runner: bool,
}

/// The process of a `quorate run`; none if the daemon cannot see it.
pub(crate) type ClientId = Option<(i32, u64)>;

/// The last mastership of a daemon.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RecordedMaster {
    pub term: u64,
    /// The daemon's process.
    pub daemon: (i32, u64),
    /// Device and inode of its state directory, which no copy has.
    directory: (u64, u64),
    /// Every client that may hold a grant.
    pub clients: Vec<ClientId>,
}

/// The content of the file.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Recorded {
    /// The boot and PID namespace in which the process ids are valid.
    numbered_by: String,
    /// The runs that were acting.
    pub runs: Vec<RecordedRun>,
    /// Set if the daemon has been master. Earlier releases do not write it.
    pub master: Option<RecordedMaster>,
}

/// What the file has to list.
#[derive(Default, Debug)]
pub(crate) struct RunRecord {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default, Debug)]
struct State {
    runs: BTreeMap<HolderId, RecordedRun>,
    clients: Vec<ClientId>,
    term: Option<Term>,
    /// The number of changes, and how many of them the writing thread has dealt with.
    changes: u64,
    written: u64,
}

impl RunRecord {
    /// Sets the record of `holder`; none if none of its processes is alive.
    pub(crate) fn put(&self, holder: HolderId, run: Option<RecordedRun>) {
        let mut state = lock(&self.state);
        if state.runs.get(&holder) == run.as_ref() {
            return;
        }
        match run {
            Some(run) => drop(state.runs.insert(holder, run)),
            None => drop(state.runs.remove(&holder)),
        }
        self.note_change(&mut state);
    }

    /// This node begins to act in `term`.
    pub(crate) fn set_term(&self, term: Term) {
        let mut state = lock(&self.state);
        state.term = Some(term);
        self.note_change(&mut state);
    }

    /// Adds a client, and waits until the file names no mastership without it.
    pub(crate) fn add_client(&self, client: ClientId) {
        let mut state = lock(&self.state);
        state.clients.push(client);
        if state.term.is_some() {
            let change = self.note_change(&mut state);
            drop(self.changed.wait_while(state, |state| state.written < change));
        }
    }

    /// Removes a client that holds no grant any more.
    pub(crate) fn remove_client(&self, client: ClientId) {
        let mut state = lock(&self.state);
        if let Some(index) = state.clients.iter().position(|known| *known == client) {
            state.clients.swap_remove(index);
        }
        if state.term.is_some() {
            self.note_change(&mut state);
        }
    }

    /// Whether that process is a client of this daemon.
    pub(crate) fn has_client(&self, client: (i32, u64)) -> bool {
        lock(&self.state).clients.contains(&Some(client))
    }

    fn note_change(&self, state: &mut State) -> u64 {
        state.changes += 1;
        self.changed.notify_all();
        state.changes
    }

    /// Writes the file in the state directory `directory` after each change; never returns.
    pub(crate) fn run(&self, directory: &OwnedFd) {
        let daemon = Process::own().ok().map(|own| own.id()).zip(identify(directory));
        let numbered_by = numbered_by();
        let mut pause = Duration::MAX;
        loop {
            let state = self.await_change(pause);
            let master = state.term.zip(daemon).map(|(Term(term), (daemon, directory))| {
                RecordedMaster { term, daemon, directory, clients: state.clients.clone() }
            });
            let runs = state.runs.values().cloned().collect();
            let changes = state.changes;
            drop(state);
            pause = Duration::MAX;
            let content = Recorded { numbered_by: numbered_by.clone(), runs, master };
            if let Err(error) = write(directory, &content) {
                let why = format!("cannot record the processes that run as master: {error}");
                repeated(Level::Warn, why);
                // This needs no free space. On a read-only disk no other daemon starts (R5).
                if let Err(error) = chmodat(directory, FILE, OUTDATED, AtFlags::empty()) {
                    log::debug!("cannot mark {FILE} as outdated: {error}");
                }
                pause = RETRY_AFTER;
            }
            lock(&self.state).written = changes;
            self.changed.notify_all();
        }
    }

    fn await_change(&self, limit: Duration) -> MutexGuard<'_, State> {
        let is_written = |state: &mut State| state.written == state.changes;
        let waited = self.changed.wait_timeout_while(lock(&self.state), limit, is_written);
        waited.unwrap_or_else(PoisonError::into_inner).0
    }
}

fn identify(directory: impl AsFd) -> Option<(u64, u64)> {
    fstat(directory).ok().map(|found| (found.st_dev, found.st_ino))
}

fn write(directory: &OwnedFd, content: &Recorded) -> io::Result<()> {
    let text = serde_json::to_vec(content)?;
    let flags =
        OFlags::WRONLY | OFlags::CREATE | OFlags::TRUNC | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let file = openat(directory, UNFINISHED_FILE, flags, Mode::RUSR | Mode::WUSR)?;
    File::from(file).write_all(&text)?;
    Ok(renameat(directory, UNFINISHED_FILE, directory, FILE)?)
}

/// What the last daemon with this state directory recorded, if the process ids still refer to the
/// same processes.
pub(crate) fn read(directory: &StateDir) -> Result<Recorded, String> {
    let text = directory.read(FILE, FILE_BYTES_MAX).map_err(|failure| failure.message)?;
    let Some(text) = text else { return Ok(Recorded::default()) };
    let mut content: Recorded = serde_json::from_slice(&text).map_err(|error| {
        format!("{} is damaged: {error}", directory.path().join(FILE).display())
    })?;
    let is_current = statat(directory, FILE, AtFlags::empty())
        .is_ok_and(|found| Mode::from_raw_mode(found.st_mode) != OUTDATED);
    let knows_boot = content.numbered_by.split_whitespace().count() == 2;
    let place = if is_current && knows_boot { identify(directory) } else { None };
    content.master.take_if(|master| Some(master.directory) != place);
    Ok(if content.numbered_by == numbered_by() { content } else { Recorded::default() })
}

/// Removes the file, once nothing in it is alive any more.
pub(crate) fn forget(directory: &StateDir) {
    if let Err(error) = unlinkat(directory.as_fd(), FILE, AtFlags::empty()) {
        // If it remains, it only names dead processes.
        log::debug!("cannot remove {FILE}: {error}");
    }
}

/// Identifies the boot and the PID namespace; process ids are only valid within both.
fn numbered_by() -> String {
    let boot = clock::boot_id().unwrap_or_default();
    let namespace = std::fs::read_link("/proc/self/ns/pid").unwrap_or_default();
    format!("{boot} {}", namespace.display())
}

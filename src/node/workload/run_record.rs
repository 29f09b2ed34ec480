//! The list of processes that act under this node's mastership, as this daemon saw them, in a file
//! for the next daemon. That has to find them if this daemon and their supervisors are killed.
//!
//! The file is not flushed to disk, since it means nothing after a reboot. A thread of its own
//! writes it, since a disk can hang. A client gets no grant before it is listed, so the next daemon
//! knows everybody who may hold one (R80).
//!
//! The children of a program may change all the time, which would wear out an SD card. A change of
//! those alone is written to a second file, beside the control socket, which is usually in memory.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use log::Level;
use quorate_protocol::types::Term;
use quorate_system::clock;
use quorate_system::procfs::Process;
use quorate_system::thread::lock;
use rustix::fs::{AtFlags, CWD, Mode, OFlags, chmodat, fstat, openat, renameat, statat, unlinkat};
use rustix::io::Errno;
use rustix::process::geteuid;
use serde::{Deserialize, Serialize};

use crate::core::lease_holders::HolderId;
use crate::events::logger::repeated;
use crate::storage::state_dir::StateDir;

/// The name of the file in the state directory.
pub(crate) const FILE: &str = "processes.json";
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
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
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
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Recorded {
    /// The boot and PID namespace in which the process ids are valid.
    numbered_by: String,
    /// The runs that were acting.
    pub runs: Vec<RecordedRun>,
    /// Set if the daemon has been master. Earlier releases do not write it.
    pub master: Option<RecordedMaster>,
}

impl Recorded {
    /// This content without the processes below the supervisors.
    fn outline(&self) -> Self {
        let mut outline = self.clone();
        for run in &mut outline.runs {
            run.processes.clear();
        }
        outline
    }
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

    /// Writes the file in the state directory `directory`, or the one beside `socket`, after each
    /// change; never returns.
    pub(crate) fn run(&self, directory: &OwnedFd, socket: &Path) {
        let daemon = Process::own().ok().map(|own| own.id()).zip(identify(directory));
        let numbered_by = numbered_by();
        let mut pause = Duration::MAX;
        let mut stored = None;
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

            let outline = content.outline();
            let is_recorded = stored.as_ref() == Some(&outline)
                && write(CWD, &beside(socket), &content)
                    .inspect_err(|error| log::debug!("cannot write beside the socket: {error}"))
                    .is_ok();
            stored = Some(outline);
            if !is_recorded && let Err(error) = write(directory, Path::new(FILE), &content) {
                stored = None;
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

/// The path of the second file. Several daemons may have their sockets in one directory.
fn beside(socket: &Path) -> PathBuf {
    with_suffix(socket, ".processes")
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

fn write(directory: impl AsFd, path: &Path, content: &Recorded) -> io::Result<()> {
    let text = serde_json::to_vec(content)?;
    let unfinished = with_suffix(path, ".new");
    let flags =
        OFlags::WRONLY | OFlags::CREATE | OFlags::TRUNC | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let file = openat(&directory, &unfinished, flags, Mode::RUSR | Mode::WUSR)?;
    File::from(file).write_all(&text)?;
    Ok(renameat(&directory, &unfinished, &directory, path)?)
}

/// The file beside `socket`; none if there is none. Other users may be able to write to that
/// directory, and the processes in the file are killed, so the file has to be this user's.
fn read_beside(socket: &Path) -> io::Result<Option<Recorded>> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = match openat(CWD, beside(socket), flags, Mode::empty()) {
        Err(Errno::NOENT) => return Ok(None),
        opened => File::from(opened?),
    };
    if fstat(&file)?.st_uid != geteuid().as_raw() {
        return Err(io::Error::other("it belongs to another user"));
    }
    Ok(Some(serde_json::from_reader(BufReader::new(file.take(FILE_BYTES_MAX)))?))
}

/// What the last daemon with this state directory recorded, if the process ids still refer to the
/// same processes.
pub(crate) fn read(directory: &StateDir, socket: &Path) -> Result<Recorded, String> {
    let text = directory.read(FILE, FILE_BYTES_MAX).map_err(|failure| failure.message)?;
    let Some(text) = text else { return Ok(Recorded::default()) };
    let mut content: Recorded = serde_json::from_slice(&text).map_err(|error| {
        format!("{} is damaged: {error}", directory.path().join(FILE).display())
    })?;

    // Either file may be the later one. One of another mastership has nothing to add.
    match read_beside(socket) {
        Ok(Some(mut other)) if other.outline() == content.outline() => {
            for (run, other) in content.runs.iter_mut().zip(&mut other.runs) {
                other.processes.retain(|process| !run.processes.contains(process));
                run.processes.append(&mut other.processes);
            }
        }
        Ok(_) => {}
        Err(error) => log::warn!("cannot read {}: {error}", beside(socket).display()),
    }

    let is_current = statat(directory, FILE, AtFlags::empty())
        .is_ok_and(|found| Mode::from_raw_mode(found.st_mode) != OUTDATED);
    let knows_boot = content.numbered_by.split_whitespace().count() == 2;
    let place = if is_current && knows_boot { identify(directory) } else { None };
    content.master.take_if(|master| Some(master.directory) != place);
    Ok(if content.numbered_by == numbered_by() { content } else { Recorded::default() })
}

/// Removes both files, once nothing in them is alive any more.
pub(crate) fn forget(directory: &StateDir, socket: &Path) {
    for (place, path) in [(directory.as_fd(), PathBuf::from(FILE)), (CWD, beside(socket))] {
        if let Err(error) = unlinkat(place, &path, AtFlags::empty()) {
            // If it remains, it only names dead processes.
            log::debug!("cannot remove {}: {error}", path.display());
        }
    }
}

/// Identifies the boot and the PID namespace; process ids are only valid within both.
fn numbered_by() -> String {
    let boot = clock::boot_id().unwrap_or_default();
    let namespace = std::fs::read_link("/proc/self/ns/pid").unwrap_or_default();
    format!("{boot} {}", namespace.display())
}

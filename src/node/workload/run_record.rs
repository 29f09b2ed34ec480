//! Maintains a file that lists the processes that run while this node is master. If this daemon and
//! the supervisors of those processes are killed, the next daemon uses the file to find the
//! survivors.
//!
//! A client may start its program only after the file lists that client. The next daemon therefore
//! knows every client that may have a program running (R80). A dedicated thread writes the file,
//! because a disk can hang. The file is not flushed to disk, because it is meaningless after a
//! reboot.
//!
//! A program's child processes may change all the time, and writing each change would wear out an
//! SD card. Such changes go to a second file next to the control socket, which is usually on a
//! tmpfs. The main file is rewritten only if the rest of the content, called the *outline*,
//! changes.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use log::Level;
use quorate_disk::state_dir::StateDir;
use quorate_protocol::types::Term;
use quorate_system::clock;
use quorate_system::logger::repeated;
use quorate_system::procfs::Process;
use quorate_system::thread::lock;
use rustix::fs::{AtFlags, CWD, Mode, OFlags, chmodat, fstat, openat, renameat, statat, unlinkat};
use rustix::io::Errno;
use rustix::process::geteuid;
use serde::{Deserialize, Serialize};

use crate::core::tenants::TenantId;

/// The name of the file in the state directory.
pub(crate) const FILE: &str = "processes.json";
/// The maximum size of the file. A file of this size would list half a million processes, so a
/// larger one was not written by quorate.
const FILE_BYTES_MAX: u64 = 16 << 20;
/// The file mode (read-only) that marks the list of processes on disk as outdated. The daemon sets
/// this mode after it has failed to update the file, because the list may then be incomplete.
const OUTDATED: Mode = Mode::RUSR;
/// The pause before a failed write is repeated.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The recorded processes of one `quorate run` or service runner. Each process is given by its pid
/// and start time.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RecordedRun {
    /// The term in which the program runs.
    pub term: u64,
    /// The processes of `quorate run`: the client, and the supervisor if it has started one.
    pub supervisors: Vec<(i32, u64)>,
    /// The children that the client already had before it started its program. They do not belong
    /// to the run, and are not killed.
    #[serde(default)]
    pub spared: Vec<(i32, u64)>,
    /// The processes that were observed below the supervisors.
    #[serde(default)]
    pub processes: Vec<(i32, u64)>,
    /// Whether the client is the service runner, which keeps running after the term has ended in
    /// order to clean up.
    #[serde(default)]
    pub is_service_runner: bool,
}

/// The pid and start time of a `quorate run`, or `None` if the daemon cannot see its process.
pub(crate) type ClientId = Option<(i32, u64)>;

/// The record of the last term in which a daemon was master.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct RecordedMaster {
    pub term: u64,
    /// The pid and start time of the daemon.
    pub daemon: (i32, u64),
    /// The device and inode of the daemon's state directory. They distinguish the original
    /// directory from a copy of it.
    directory: (u64, u64),
    /// Every client that may have been allowed to run its program.
    pub clients: Vec<ClientId>,
}

/// The content of processes.json, the file that lists the master's processes for the next daemon.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Recorded {
    /// The boot id and the PID namespace in which the process ids are valid, separated by a space.
    numbered_by: String,
    /// The runs (process trees of clients) that were allowed to execute their programs.
    pub runs: Vec<RecordedRun>,
    /// The last term in which the daemon was master, and its clients. It is `None` if the daemon
    /// has never been master, or if the stored file lacks this field.
    pub master: Option<RecordedMaster>,
}

impl Recorded {
    /// Returns a copy in which the `processes` of each run are cleared. They are the only part of
    /// the content that changes often.
    fn outline(&self) -> Self {
        let mut outline = self.clone();
        for run in &mut outline.runs {
            run.processes.clear();
        }
        outline
    }
}

/// The list of the master's processes that is saved to a file for the next daemon. The client
/// sessions update it, and a separate thread writes it to the file.
#[derive(Default, Debug)]
pub(crate) struct RunRecord {
    state: Mutex<State>,
    /// Notified after each change, and again after the change has been written.
    changed: Condvar,
}

#[derive(Default, Debug)]
struct State {
    /// The processes of each client that is allowed to run its program.
    runs: BTreeMap<TenantId, RecordedRun>,
    /// All connected clients, whether or not they are allowed to run their programs.
    clients: Vec<ClientId>,
    /// The last term in which this daemon was master. `set_term` sets it, and it is never cleared.
    /// While it is `None`, the file lists no `clients`, so a change to them needs no write.
    term: Option<Term>,
    /// The number of changes so far. Only `note_change` increases it.
    changes: u64,
    /// The number of changes that the writing thread has written, or has failed to write. That
    /// thread has work to do while this is less than `changes`.
    written: u64,
}

impl RunRecord {
    /// Sets the recorded run of `tenant`. `None` means that none of its processes is alive.
    pub(crate) fn put(&self, tenant: TenantId, run: Option<RecordedRun>) {
        let mut state = lock(&self.state);
        if state.runs.get(&tenant) == run.as_ref() {
            return;
        }

        match run {
            Some(run) => drop(state.runs.insert(tenant, run)),
            None => drop(state.runs.remove(&tenant)),
        }
        self.note_change(&mut state);
    }

    /// Records that this node begins to act as master in `term`.
    pub(crate) fn set_term(&self, term: Term) {
        let mut state = lock(&self.state);
        state.term = Some(term);
        self.note_change(&mut state);
    }

    /// Adds a connected client to the list of processes.
    ///
    /// Once this daemon has been master, the list is also kept in a file. This function then blocks
    /// until the file has been updated, or has been marked as outdated after a failed write.
    pub(crate) fn add_client(&self, client: ClientId) {
        let mut state = lock(&self.state);
        state.clients.push(client);

        // Wait until the new client has been written to the file. The file lists clients only once
        // this daemon has been master (`term` is set), so before that there is nothing to wait for.
        if state.term.is_some() {
            let change = self.note_change(&mut state);
            drop(self.changed.wait_while(state, |state| state.written < change));
        }
    }

    /// Removes a client that is not allowed to run its program any more.
    pub(crate) fn remove_client(&self, client: ClientId) {
        let mut state = lock(&self.state);
        if let Some(index) = state.clients.iter().position(|known| *known == client) {
            state.clients.swap_remove(index);
        }

        if state.term.is_some() {
            self.note_change(&mut state);
        }
    }

    /// Returns whether the process `client` is connected to this daemon.
    pub(crate) fn has_client(&self, client: (i32, u64)) -> bool {
        lock(&self.state).clients.contains(&Some(client))
    }

    /// Wakes the writing thread, and returns the number of this change.
    fn note_change(&self, state: &mut State) -> u64 {
        state.changes += 1;
        self.changed.notify_all();
        state.changes
    }

    /// Runs the writing thread, and never returns. After each change, it writes the list of
    /// processes to one of two files: the main file in the state directory `directory`, or a second
    /// file next to the control socket `socket`.
    pub(crate) fn run(&self, directory: &OwnedFd, socket: &Path) {
        let daemon_id = Process::own().ok().map(|own| own.id());
        let directory_id = identify(directory);
        let numbered_by = numbered_by();

        // How long to wait for the next change. The wait is unlimited, unless a failed write has to
        // be repeated.
        let mut pause = Duration::MAX;
        // The content that was last written to the state directory, without the frequently changing
        // child processes (see `Recorded::outline`).
        let mut stored_outline = None;

        loop {
            // Copy the content, so that the lock is not held while the disk is written.
            let state = self.await_change(pause);
            let master = match (state.term, daemon_id, directory_id) {
                (Some(Term(term)), Some(daemon), Some(directory)) => {
                    Some(RecordedMaster { term, daemon, directory, clients: state.clients.clone() })
                }
                _ => None,
            };
            let runs = state.runs.values().cloned().collect();
            let changes = state.changes;
            drop(state);
            let content = Recorded { numbered_by: numbered_by.clone(), runs, master };

            // Child processes change often, and writing every such change would wear out the disk.
            // `outline` is the content without them. If the outline is unchanged, write only to a
            // second file next to the control socket, which is usually on a tmpfs.
            let outline = content.outline();
            let is_written_beside =
                stored_outline.as_ref() == Some(&outline) && try_write_beside(socket, &content);
            stored_outline = Some(outline);
            pause = Duration::MAX;

            if !is_written_beside && let Err(error) = write(directory, Path::new(FILE), &content) {
                let why = format!("cannot record the processes that run as master: {error}");
                repeated(Level::Warn, why);
                mark_outdated(directory);
                stored_outline = None;
                pause = RETRY_AFTER;
            }

            // Release the sessions that wait in `add_client`.
            lock(&self.state).written = changes;
            self.changed.notify_all();
        }
    }

    /// Waits up to `limit` for a change that has not been written, and returns the locked state.
    fn await_change(&self, limit: Duration) -> MutexGuard<'_, State> {
        let is_written = |state: &mut State| state.written == state.changes;
        let waited = self.changed.wait_timeout_while(lock(&self.state), limit, is_written);
        let (state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        state
    }
}

/// Returns the device and inode of `directory`.
fn identify(directory: impl AsFd) -> Option<(u64, u64)> {
    fstat(directory).ok().map(|found| (found.st_dev, found.st_ino))
}

/// Returns the path of the second process file, which lies next to the control socket. It is named
/// after the socket, because several daemons may have their sockets in one directory.
fn beside(socket: &Path) -> PathBuf {
    with_suffix(socket, ".processes")
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// Replaces the file at `path` atomically, without flushing it to disk.
fn write(directory: impl AsFd, path: &Path, content: &Recorded) -> io::Result<()> {
    let text = serde_json::to_vec(content)?;
    let unfinished = with_suffix(path, ".new");
    let flags =
        OFlags::WRONLY | OFlags::CREATE | OFlags::TRUNC | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let file = openat(&directory, &unfinished, flags, Mode::RUSR | Mode::WUSR)?;
    File::from(file).write_all(&text)?;
    Ok(renameat(&directory, &unfinished, &directory, path)?)
}

/// Writes `content` to the file next to `socket`, and returns whether that has succeeded.
fn try_write_beside(socket: &Path, content: &Recorded) -> bool {
    let outcome = write(CWD, &beside(socket), content);
    if let Err(error) = &outcome {
        log::debug!("cannot write beside the socket: {error}");
    }
    outcome.is_ok()
}

/// Marks the list of processes in the state directory as outdated, by changing the file's mode.
/// Unlike a write, that works even on a full disk.
///
/// On a read-only disk, the mode cannot be changed either. That is harmless, because the next
/// daemon refuses to start on such a disk, and so never reads the outdated file (R5).
fn mark_outdated(directory: &OwnedFd) {
    if let Err(error) = chmodat(directory, FILE, OUTDATED, AtFlags::empty()) {
        log::debug!("cannot mark {FILE} as outdated: {error}");
    }
}
/// Reads the process file next to `socket`, or returns `None` if it does not exist.
///
/// The file must belong to this daemon's user, because the processes that it lists will be killed.
/// Another user who can write to the directory could otherwise plant such a file.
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

/// Reads the record of the last daemon that used this state directory. Returns an empty record if
/// the pids in it are from another boot or PID namespace.
pub(crate) fn read(directory: &StateDir, socket: &Path) -> Result<Recorded, String> {
    let text = directory.read(FILE, FILE_BYTES_MAX).map_err(|failure| failure.message)?;
    let Some(text) = text else { return Ok(Recorded::default()) };
    let mut content: Recorded = serde_json::from_slice(&text).map_err(|error| {
        format!("{} is damaged: {error}", directory.path().join(FILE).display())
    })?;

    // Merge in the second list of processes, which lies next to the control socket, because either
    // file may be the newer one. The two may differ only in their child processes. If the rest (the
    // `outline`) differs too, the second list describes other programs, and is ignored.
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

    // `content.master` lists the clients of the previous daemon's mastership. That list can be
    // trusted only if all of these hold:
    //
    // - The file is not marked as outdated.
    // - The file says for which boot and PID namespace its pids are valid (`numbered_by`).
    // - The file is in the state directory in which it was written, and not in a copy.
    let is_current = statat(directory, FILE, AtFlags::empty())
        .is_ok_and(|found| Mode::from_raw_mode(found.st_mode) != OUTDATED);
    let knows_boot_and_namespace = content.numbered_by.split_whitespace().count() == 2;
    if is_current && knows_boot_and_namespace {
        let this_directory = identify(directory);
        content.master.take_if(|master| Some(master.directory) != this_directory);
    } else {
        content.master = None;
    }

    Ok(if content.numbered_by == numbered_by() { content } else { Recorded::default() })
}

/// Removes both files. Call this once none of the listed processes is alive.
pub(crate) fn forget(directory: &StateDir, socket: &Path) {
    for (place, path) in [(directory.as_fd(), PathBuf::from(FILE)), (CWD, beside(socket))] {
        if let Err(error) = unlinkat(place, &path, AtFlags::empty()) {
            // A file that cannot be removed is harmless, because it lists only dead processes.
            log::debug!("cannot remove {}: {error}", path.display());
        }
    }
}

/// Returns a string that identifies the current boot and PID namespace. A pid is valid only within
/// both.
fn numbered_by() -> String {
    let boot = clock::boot_id().unwrap_or_default();
    let namespace = std::fs::read_link("/proc/self/ns/pid").unwrap_or_default();
    format!("{boot} {}", namespace.display())
}

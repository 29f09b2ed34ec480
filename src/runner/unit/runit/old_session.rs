//! Finds the processes that a killed `runsv` has left behind.
//!
//! runsvdir replaces a `runsv` that has died, and gives the new one a new session (`runsv` in
//! runsvdir.c). The new `runsv` begins with "no process", and overwrites `supervise/pid` (`main` in
//! runsv.c). The old copy of the service keeps running, and runit has no trace of it.
//!
//! quorate therefore records the session of `runsv` while a service runs. The record is a file with
//! one line: the boot id, the process id of `runsv`, and its start time.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use quorate_system::procfs::{Process, Snapshot};
use quorate_system::{atomic_file, clock};

/// The directory of the records. They name processes that root will kill, so they cannot be in the
/// daemon's directory, or in `supervise`, which may belong to another user.
const DIRECTORY: &str = "/run/quorate-runit";

/// The session that a `runsv` leads, or has led.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Session {
    /// The id of the session, which is the process id of `runsv`.
    id: i32,
    /// The start time of `runsv`, in clock ticks since boot.
    started: u64,
}

impl Session {
    /// Returns the recorded session of the service `name`, if its `runsv` has died.
    pub(super) fn abandoned(name: &str) -> io::Result<Option<Self>> {
        let Some(session) = Self::recorded(name)? else { return Ok(None) };
        let leader = Process::read(session.id)?;
        let is_led = leader.is_some_and(|it| it.started == session.started && !it.is_dead());
        Ok((!is_led).then_some(session))
    }

    /// Reads the record of the service `name`. A record from an earlier boot is ignored.
    fn recorded(name: &str) -> io::Result<Option<Self>> {
        let line = match fs::read_to_string(path_of(name)) {
            Ok(line) => line,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };

        let Some(numbers) = line.trim_end().strip_prefix(&boot()) else { return Ok(None) };
        let parse = || {
            let (id, started) = numbers.trim_start().split_once(' ')?;
            Some(Self { id: id.parse().ok()?, started: started.parse().ok()? })
        };
        let damaged = "the file is damaged; remove it once no process of the service is left";
        parse().map(Some).ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, damaged))
    }

    /// Returns the living processes of this abandoned session. `successor` is the service's present
    /// `runsv`, if it has one.
    ///
    /// Linux reuses the id of a session only when its last process has exited (`free_pid` in
    /// kernel/pid.c). A session with this id is a stranger's if it has another leader, or if all of
    /// its processes are younger than the successor.
    pub(super) fn survivors(self, all: &Snapshot, successor: Option<&Process>) -> Vec<i32> {
        let has_other_leader = all.find(self.id).is_some_and(|it| it.started != self.started);
        // A container keeps its boot id and perhaps /run in a restart, but not its process 1.
        let is_from_earlier_run = all.find(1).is_some_and(|init| init.started > self.started);

        let members = all.processes.iter().filter(|it| it.session == self.id && !it.is_dead());
        let members: Vec<_> = members.collect();
        let are_all_younger =
            successor.is_some_and(|runsv| members.iter().all(|it| it.started > runsv.started));

        if has_other_leader || is_from_earlier_run || are_all_younger {
            return Vec::new();
        }
        members.iter().map(|it| it.pid).collect()
    }
}

/// Records that the service `name` runs in the session of `runsv`.
pub(super) fn record(name: &str, runsv: &Process) -> io::Result<()> {
    let session = Session { id: runsv.pid, started: runsv.started };
    if Session::recorded(name)? == Some(session) {
        return Ok(());
    }

    DirBuilder::new().recursive(true).mode(0o755).create(DIRECTORY)?;
    let line = format!("{} {} {}\n", boot(), session.id, session.started);
    atomic_file::replace(&path_of(name), line.as_bytes(), 0o644)
}

/// Removes the record of the service `name`, if there is one.
pub(super) fn forget(name: &str) -> io::Result<()> {
    let path = path_of(name);
    if path.try_exists()? { fs::remove_file(path) } else { Ok(()) }
}

/// Returns the path of the record of the service `name`. A hook may name a service by its path.
pub(super) fn path_of(name: &str) -> PathBuf {
    Path::new(DIRECTORY).join(name.replace('/', "-"))
}

fn boot() -> String {
    clock::boot_id().unwrap_or_default()
}

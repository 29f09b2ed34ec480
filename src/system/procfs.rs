//! Processes as /proc shows them (proc_pid_stat(5)). Everything is read as bytes: a process name is
//! any 15 bytes, and the kernel cuts longer ones in the middle of a character. An entry that exists
//! and cannot be read is reported, never omitted.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use nix::unistd::{Pid, getpgid, getsid};
use quorate_protocol::types::Moment;
use rustix::io::Errno;

use crate::thread::lock;

/// Longer command lines are cut.
const COMMAND_MAX: usize = 120;

/// A process at the time when it was read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Process {
    /// Its process id.
    pub pid: i32,
    /// The id of its parent.
    pub parent: i32,
    /// Its process group; zero if that belongs to another PID namespace.
    pub group: i32,
    /// Its session; zero if that began in another PID namespace.
    pub session: i32,
    /// Its start time in clock ticks since boot. Together with the process id, it is unique.
    pub started: u64,
    state: u8,
    threads: u32,
}

impl Process {
    /// The process `pid`; none if it does not exist, or /proc hides it (hidepid=2).
    pub fn read(pid: i32) -> io::Result<Option<Self>> {
        match fs::read(format!("/proc/{pid}/stat")) {
            Ok(stat) => match Self::parse(pid, &stat) {
                Some(process) => Ok(Some(process)),
                None => Err(io::ErrorKind::InvalidData.into()),
            },
            Err(error) if is_gone(&error) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// This process.
    pub fn own() -> io::Result<Self> {
        Self::read(own_pid())?.ok_or_else(|| io::Error::other("/proc does not show this process"))
    }

    /// Parses the content of /proc/PID/stat: `PID (NAME) STATE PARENT GROUP SESSION …`, where NAME
    /// may contain anything, including parentheses.
    pub fn parse(pid: i32, stat: &[u8]) -> Option<Self> {
        let end = stat.iter().rposition(|byte| *byte == b')')?;
        let mut fields = std::str::from_utf8(&stat[end + 1..]).ok()?.split_ascii_whitespace();
        let state = *fields.next()?.as_bytes().first()?;
        let parent = fields.next()?.parse().ok()?;
        let group = fields.next()?.parse().ok()?;
        let session = fields.next()?.parse().ok()?;
        let threads = fields.nth(13)?.parse().ok()?;
        let started = fields.nth(1)?.parse().ok()?;
        Some(Self { pid, parent, group, session, started, state, threads })
    }

    /// A child of `parent` that /proc does not let us read; it counts as alive.
    pub fn hidden(pid: i32, parent: i32) -> Self {
        let group = getpgid(Some(Pid::from_raw(pid))).map_or(0, Pid::as_raw);
        let session = session_of(pid).unwrap_or(0);
        Self { pid, parent, group, session, started: 0, state: b'?', threads: 1 }
    }

    /// Whether it is a zombie. Its first thread may end before others do.
    pub fn is_dead(&self) -> bool {
        matches!(self.state, b'Z' | b'X') && self.threads <= 1
    }

    /// Whether it was stopped by a signal or a debugger.
    pub fn is_stopped(&self) -> bool {
        matches!(self.state, b'T' | b't')
    }

    /// Its process id and start time.
    pub fn id(&self) -> (i32, u64) {
        (self.pid, self.started)
    }

    /// Whether it is the same process, possibly read at another time.
    pub fn is(&self, other: &Self) -> bool {
        self.id() == other.id()
    }
}

/// All processes that one pass over /proc found. Those that start or end meanwhile may be missing.
#[derive(Clone, Default, Debug)]
pub struct Snapshot {
    /// The processes that could be read.
    pub processes: Vec<Process>,
    /// The ids of processes that exist and could not be read: those of other users, under
    /// hidepid=1.
    pub unreadable: Vec<i32>,
}

impl Snapshot {
    /// Reads /proc once.
    pub fn take() -> io::Result<Self> {
        let mut snapshot = Self::default();
        for entry in fs::read_dir("/proc")? {
            let name = entry?.file_name();
            let Some(pid) = name.to_str().and_then(|name| name.parse().ok()) else { continue };
            match Process::read(pid) {
                Ok(found) => snapshot.processes.extend(found),
                Err(_) => snapshot.unreadable.push(pid),
            }
        }
        Ok(snapshot)
    }

    /// Whether /proc shows all processes. If it hides process 1, it may hide others.
    pub fn is_complete(&self) -> bool {
        self.unreadable.is_empty() && [1, own_pid()].iter().all(|pid| self.find(*pid).is_some())
    }

    /// The process with that id.
    pub fn find(&self, pid: i32) -> Option<&Process> {
        self.processes.iter().find(|one| one.pid == pid)
    }

    /// Adds the children of `parent` that /proc hides, from the kernel's list of its children.
    /// False if there is no such list.
    pub fn add_hidden_children(&mut self, parent: i32) -> bool {
        let Ok(children) = listed_children(parent) else { return false };
        for pid in children {
            if self.find(pid).is_none() {
                self.processes.push(Process::hidden(pid, parent));
            }
        }
        true
    }

    /// All descendants of `roots`, except the spared ones and their descendants.
    pub fn below(&self, roots: &[i32], is_spared: impl Fn(&Process) -> bool) -> Vec<Process> {
        let mut children: BTreeMap<i32, Vec<Process>> = BTreeMap::default();
        for one in &self.processes {
            children.entry(one.parent).or_default().push(*one);
        }
        let mut found = Vec::new();
        let mut parents = roots.to_vec();
        while let Some(parent) = parents.pop() {
            for one in children.remove(&parent).unwrap_or_default() {
                if !is_spared(&one) {
                    parents.push(one.pid);
                    found.push(one);
                }
            }
        }
        found
    }
}

/// A shared snapshot, so that /proc is not read again while it is recent enough.
#[derive(Default, Debug)]
pub struct SharedSnapshot(Mutex<Option<(Moment, Arc<Snapshot>)>>);

impl SharedSnapshot {
    /// A snapshot that is not older than `age_max` at `now`.
    pub fn recent(&self, now: Moment, age_max: Duration) -> io::Result<Arc<Snapshot>> {
        let mut last = lock(&self.0);
        if let Some((taken, snapshot)) = &*last
            && now.held_since(*taken) <= age_max
        {
            return Ok(Arc::clone(snapshot));
        }
        let snapshot = Arc::new(Snapshot::take()?);
        *last = Some((now, Arc::clone(&snapshot)));
        Ok(snapshot)
    }
}

/// The children of `parent`, including zombies.
pub fn children_of(parent: i32) -> io::Result<Vec<i32>> {
    match listed_children(parent) {
        // The kernel was built without CONFIG_PROC_CHILDREN.
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let snapshot = Snapshot::take()?;
            if !snapshot.unreadable.is_empty() {
                return Err(io::ErrorKind::PermissionDenied.into());
            }
            let children = snapshot.processes.iter().filter(|one| one.parent == parent);
            Ok(children.map(|one| one.pid).collect())
        }
        outcome => outcome,
    }
}

/// The same from /proc/PID/task/TID/children, which hidepid= does not filter.
fn listed_children(parent: i32) -> io::Result<Vec<i32>> {
    let mut found = Vec::new();
    for thread in fs::read_dir(format!("/proc/{parent}/task"))? {
        let list = match fs::read(thread?.path().join("children")) {
            Ok(list) => list,
            // The thread ended meanwhile; its children now belong to another one.
            Err(error) if Errno::from_io_error(&error) == Some(Errno::SRCH) => continue,
            Err(error) => return Err(error),
        };
        let list = String::from_utf8_lossy(&list).into_owned();
        found.extend(list.split_ascii_whitespace().filter_map(|pid| pid.parse::<i32>().ok()));
    }
    Ok(found)
}

/// Whether surely nothing is alive below `root`, a subreaper, except what is spared.
///
/// While anything is alive below a subreaper, one of its own children is alive, since it inherits
/// the children of any process that dies. A child that is alive when a snapshot begins is in it,
/// unless the subreaper reaped it meanwhile. The snapshot shows it as alive, or as a zombie
/// although an earlier snapshot did not. Two snapshots therefore prove it, if the subreaper did not
/// run between them. If /proc hides processes, the kernel's list of its children is as good.
pub fn nothing_lives_below(root: i32, is_spared: impl Fn(&Process) -> bool) -> io::Result<bool> {
    let before = context_switches_of(root);
    let first = Snapshot::take()?;
    let mut second = Snapshot::take()?;
    let has_all = second.add_hidden_children(root) || second.is_complete();
    let has_stood_still = before.is_some() && before == context_switches_of(root);
    let was_dead = |one: &Process| first.processes.iter().any(|was| was.is(one) && was.is_dead());
    let is_left = |one: &&Process| one.parent == root && !is_spared(one);
    let mut children = second.processes.iter().filter(is_left);
    let all_died = children.all(|one| one.is_dead() && was_dead(one));
    Ok(has_stood_still && has_all && all_died)
}

/// How many context switches a single-threaded process has had; none while it is running.
fn context_switches_of(pid: i32) -> Option<(u64, u64)> {
    let pid = pid.to_string();
    let value = |name: &str| status_value(&pid, name);
    let is_still = value("State").is_some_and(|state| !state.starts_with('R'));
    if !is_still || value("Threads")? != "1" {
        return None;
    }
    let count = |name: &str| value(name)?.parse().ok();
    Some((count("voluntary_ctxt_switches")?, count("nonvoluntary_ctxt_switches")?))
}

/// A value of /proc/PID/status (proc_pid_status(5)); `who` is a process id or `self`.
pub fn status_value(who: &str, name: &str) -> Option<String> {
    let status = fs::read(format!("/proc/{who}/status")).ok()?;
    let mut lines = status.split(|byte| *byte == b'\n');
    let value = lines.find_map(|line| line.strip_prefix(name.as_bytes())?.strip_prefix(b":"))?;
    Some(String::from_utf8_lossy(value).trim().to_owned())
}

/// Its command line, for people, without unprintable characters.
pub fn command_of(pid: i32) -> String {
    let cmdline = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let text = String::from_utf8_lossy(&cmdline).replace('\0', " ");
    text.trim().chars().filter(|letter| !letter.is_control()).take(COMMAND_MAX).collect()
}

/// The name of its first thread, which the kernel stores itself, without unprintable characters.
pub fn name_of(pid: i32) -> String {
    let name = fs::read(format!("/proc/{pid}/comm")).unwrap_or_default();
    String::from_utf8_lossy(&name).chars().filter(|letter| !letter.is_control()).collect()
}

/// Whether it is a living process of our program, according to its command line.
pub fn is_quorate(pid: i32) -> bool {
    let cmdline = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let first = cmdline.split(|byte| *byte == 0).next().unwrap_or_default();
    Path::new(OsStr::from_bytes(first)).file_name() == Some(OsStr::new("quorate"))
}

/// Its initial environment, as `NAME=VALUE`. None if we may not read it, which says nothing about
/// the process.
pub fn environment_of(pid: i32) -> Option<Vec<Vec<u8>>> {
    let text = fs::read(format!("/proc/{pid}/environ")).ok()?;
    Some(text.split(|byte| *byte == 0).map(<[u8]>::to_vec).collect())
}

/// The session of the process `pid`, even if /proc hides it; zero if that began in another PID
/// namespace.
pub fn session_of(pid: i32) -> Option<i32> {
    getsid(Some(Pid::from_raw(pid))).ok().map(Pid::as_raw)
}

/// The time namespace of this process (time_namespaces(7)); empty if the kernel has none.
pub fn time_namespace() -> String {
    let link = fs::read_link("/proc/self/ns/time").unwrap_or_default();
    link.to_string_lossy().into_owned()
}

fn own_pid() -> i32 {
    Pid::this().as_raw()
}

/// ENOENT before its files were opened, ESRCH afterwards.
fn is_gone(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::NOENT | Errno::SRCH))
}

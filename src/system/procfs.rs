//! Information about processes, read from /proc (proc_pid_stat(5)).
//!
//! Files are read as bytes because a process name need not be UTF-8: the kernel truncates names to
//! 15 bytes, possibly in the middle of a character. A process that exists but cannot be read is
//! always reported to the caller.

use std::collections::BTreeMap;
use std::ffi::{CStr, OsStr};
use std::fs;
use std::io::{self, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use nix::unistd::{Pid, getpgid, getsid};
use quorate_protocol::types::Moment;
use rustix::io::Errno;
use rustix::process::Signal;

use crate::thread::lock;

/// The number of characters to which `command_of` truncates a command line.
const COMMAND_MAX: usize = 120;

/// The state of a process at the time when /proc was read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Process {
    pub pid: i32,
    /// The process id of the parent.
    pub parent: i32,
    /// The process group id, or zero if the group belongs to another PID namespace.
    pub group: i32,
    /// The session id, or zero if the session was created in another PID namespace.
    pub session: i32,
    /// The start time, in clock ticks since boot. Together with `pid`, it identifies a process even
    /// if process ids are reused.
    pub started: u64,
    /// The state letter from /proc/PID/stat, such as `R` (running) or `Z` (zombie).
    state: u8,
    /// The number of threads.
    threads: u32,
}

impl Process {
    /// Reads the process `pid`. Returns `None` if it does not exist or /proc hides it (hidepid=2).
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

    /// Reads the calling process.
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

        // The fields up to number 6 (`session`) have been consumed. Skip to field 20
        // (`num_threads`), and then to field 22 (`starttime`). See proc_pid_stat(5).
        let threads = fields.nth(13)?.parse().ok()?;
        let started = fields.nth(1)?.parse().ok()?;

        Some(Self { pid, parent, group, session, started, state, threads })
    }

    /// Builds a placeholder for a child of `parent` whose /proc entry cannot be read. The
    /// placeholder counts as alive.
    pub fn hidden(pid: i32, parent: i32) -> Self {
        let group = getpgid(Some(Pid::from_raw(pid))).map_or(0, Pid::as_raw);
        let session = session_of(pid).unwrap_or(0);
        Self { pid, parent, group, session, started: 0, state: b'?', threads: 1 }
    }

    /// Returns whether the process is a zombie with no running threads. The state alone is not
    /// enough, because the main thread may exit before the other threads.
    pub fn is_dead(&self) -> bool {
        matches!(self.state, b'Z' | b'X') && self.threads <= 1
    }

    /// Returns whether the process is using a processor, or waiting for one.
    pub fn is_running(&self) -> bool {
        self.state == b'R'
    }

    /// Returns whether the process was stopped by a signal or a debugger.
    pub fn is_stopped(&self) -> bool {
        matches!(self.state, b'T' | b't')
    }

    /// Returns the process id and the start time, which together identify the process.
    pub fn id(&self) -> (i32, u64) {
        (self.pid, self.started)
    }

    /// Returns whether `other` is the same process, possibly read at another time.
    pub fn is(&self, other: &Self) -> bool {
        self.id() == other.id()
    }
}

/// The processes found in one scan of /proc. A process that starts or exits during the scan may be
/// missing.
#[derive(Clone, Default, Debug)]
pub struct Snapshot {
    /// The processes that could be read.
    pub processes: Vec<Process>,
    /// The ids of processes that exist but could not be read. With hidepid=1, this applies to the
    /// processes of other users.
    pub unreadable: Vec<i32>,
}

impl Snapshot {
    /// Scans /proc once.
    pub fn take() -> io::Result<Self> {
        Self::take_unless(|| false)
    }

    /// Scans /proc once, but fails as soon as `is_too_late` returns true. A scan can take seconds on
    /// a busy machine with many processes.
    pub fn take_unless(mut is_too_late: impl FnMut() -> bool) -> io::Result<Self> {
        let mut snapshot = Self::default();
        for pid in pids()? {
            let pid = pid?;
            if is_too_late() {
                return Err(io::ErrorKind::TimedOut.into());
            }
            match Process::read(pid) {
                Ok(found) => snapshot.processes.extend(found),
                Err(_) => snapshot.unreadable.push(pid),
            }
        }

        Ok(snapshot)
    }

    /// Returns whether the snapshot contains all processes: none was unreadable, and /proc does not
    /// seem to hide any. Process 1 and this process certainly exist, so /proc is hiding processes
    /// if either is missing.
    pub fn is_complete(&self) -> bool {
        self.unreadable.is_empty() && [1, own_pid()].iter().all(|pid| self.find(*pid).is_some())
    }

    /// Returns the process with the id `pid`.
    pub fn find(&self, pid: i32) -> Option<&Process> {
        self.processes.iter().find(|process| process.pid == pid)
    }

    /// Adds the children of `parent` that /proc hides, using the kernel's list of child processes.
    /// Returns false if that list is unavailable.
    pub fn add_hidden_children(&mut self, parent: i32) -> bool {
        let Ok(children) = listed_children(parent) else { return false };
        for pid in children {
            if self.find(pid).is_none() {
                self.processes.push(Process::hidden(pid, parent));
            }
        }
        true
    }

    /// Returns all descendants of `roots`. A process for which `is_spared` returns true is skipped,
    /// together with its own descendants.
    pub fn below(&self, roots: &[i32], is_spared: impl Fn(&Process) -> bool) -> Vec<Process> {
        let mut children: BTreeMap<i32, Vec<Process>> = BTreeMap::default();
        for process in &self.processes {
            children.entry(process.parent).or_default().push(*process);
        }

        let mut found = Vec::new();
        let mut parents = roots.to_vec();
        while let Some(parent) = parents.pop() {
            for child in children.remove(&parent).unwrap_or_default() {
                if !is_spared(&child) {
                    parents.push(child.pid);
                    found.push(child);
                }
            }
        }

        found
    }
}

/// A cache that lets several callers share a recent snapshot instead of each scanning /proc. It
/// holds the latest snapshot, and the time at which that was taken.
#[derive(Default, Debug)]
pub struct SharedSnapshot(Mutex<Option<(Moment, Arc<Snapshot>)>>);

impl SharedSnapshot {
    /// Returns the cached snapshot if it is at most `age_max` old at `now`, and otherwise takes a
    /// new snapshot.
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

/// Returns the ids of the children of `parent`, including zombies.
pub fn children_of(parent: i32) -> io::Result<Vec<i32>> {
    match listed_children(parent) {
        // A kernel without CONFIG_PROC_CHILDREN has no list of children, so scan all of /proc
        // instead.
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let snapshot = Snapshot::take()?;
            if !snapshot.unreadable.is_empty() {
                return Err(io::ErrorKind::PermissionDenied.into());
            }

            let children = snapshot.processes.iter().filter(|process| process.parent == parent);
            Ok(children.map(|process| process.pid).collect())
        }
        outcome => outcome,
    }
}

/// Returns the ids of as many children of the main thread of `parent` as fit into `buffer`, without
/// allocating memory. A subreaper's orphans are children of that thread (`find_new_reaper` in
/// Linux's kernel/exit.c).
pub fn first_children_of(parent: i32, buffer: &mut [u8]) -> io::Result<impl Iterator<Item = i32>> {
    let mut path = [0; 64];
    write!(path.as_mut_slice(), "/proc/{parent}/task/{parent}/children")?;
    let path = CStr::from_bytes_until_nul(&path).map_err(|_| io::ErrorKind::InvalidInput)?;

    let length = fs::File::open(OsStr::from_bytes(path.to_bytes()))?.read(buffer)?;
    let list = str::from_utf8(&buffer[..length]).map_err(|_| io::ErrorKind::InvalidData)?;
    // A space follows each id, so a last id without one has been cut off.
    Ok(list.split_inclusive(' ').filter_map(|id| id.strip_suffix(' ')?.parse().ok()))
}

/// Reads the ids of the children of `parent` from /proc/PID/task/TID/children. The hidepid= mount
/// option does not filter these files.
pub fn listed_children(parent: i32) -> io::Result<Vec<i32>> {
    let mut found = Vec::new();
    for thread in fs::read_dir(format!("/proc/{parent}/task"))? {
        let list = match fs::read(thread?.path().join("children")) {
            Ok(list) => list,
            // The thread has just exited, and another thread has inherited its children.
            Err(error) if Errno::from_io_error(&error) == Some(Errno::SRCH) => continue,
            Err(error) => return Err(error),
        };

        let list = String::from_utf8_lossy(&list).into_owned();
        found.extend(list.split_ascii_whitespace().filter_map(|pid| pid.parse::<i32>().ok()));
    }

    Ok(found)
}

/// Returns true only if it is certain that the subreaper `root` has no living descendants, apart
/// from those that `is_spared` excludes.
///
/// One scan of /proc can miss a process that forks and exits quickly, so this function takes two
/// snapshots. It returns true if `root` slept throughout, and every child of `root` in the second
/// snapshot was already a zombie in the first. A living descendant cannot escape this test:
///
/// 1. A subreaper inherits all orphans below it. So if any descendant is alive when the second scan
///    begins, a direct child is alive too.
/// 2. That child appears in the second snapshot even if it exits during the scan, because it stays
///    a zombie while `root` sleeps.
/// 3. That child was not a zombie in the first snapshot, so the test fails.
///
/// If /proc hides processes, the kernel's list of the subreaper's children supplies the missing
/// ones.
pub fn nothing_lives_below(root: i32, is_spared: impl Fn(&Process) -> bool) -> io::Result<bool> {
    let switches_before = context_switches_of(root);
    let first = Snapshot::take()?;
    let mut second = Snapshot::take()?;
    let has_all_children = second.add_hidden_children(root) || second.is_complete();

    // Check that `root` did not run during the two scans. `context_switches_of` returns `Some` only
    // for a sleeping process, so equal results show that it slept throughout.
    let root_was_idle = switches_before.is_some() && switches_before == context_switches_of(root);

    let was_dead = |child: &Process| {
        first.processes.iter().any(|earlier| earlier.is(child) && earlier.is_dead())
    };
    let is_relevant_child = |process: &&Process| process.parent == root && !is_spared(process);
    let mut children = second.processes.iter().filter(is_relevant_child);
    let all_died = children.all(|child| child.is_dead() && was_dead(child));

    Ok(root_was_idle && has_all_children && all_died)
}

/// Returns the numbers of voluntary and involuntary context switches of a process. Returns `None`
/// if the process is running, has several threads, or cannot be read.
fn context_switches_of(pid: i32) -> Option<(u64, u64)> {
    let pid = pid.to_string();
    let value = |name: &str| status_value(&pid, name);

    // Any state other than `R` means that the process is neither running nor about to run.
    let is_idle = value("State").is_some_and(|state| !state.starts_with('R'));
    if !is_idle || value("Threads")? != "1" {
        return None;
    }

    let count = |name: &str| value(name)?.parse().ok();
    Some((count("voluntary_ctxt_switches")?, count("nonvoluntary_ctxt_switches")?))
}

/// Returns the field `name` of /proc/PID/status (proc_pid_status(5)). `process` is a process id or
/// `self`.
pub fn status_value(process: &str, name: &str) -> Option<String> {
    let status = fs::read(format!("/proc/{process}/status")).ok()?;
    let mut lines = status.split(|byte| *byte == b'\n');
    let value = lines.find_map(|line| line.strip_prefix(name.as_bytes())?.strip_prefix(b":"))?;
    Some(String::from_utf8_lossy(value).trim().to_owned())
}

/// Returns whether SIGKILL is pending for the process `pid`, which then runs no more code.
pub fn is_killed(pid: i32) -> bool {
    // The lowest bit of a mask stands for signal 1. `SigPnd` has the signals of the main thread, and
    // `ShdPnd` those of the whole process (proc_pid_status(5)).
    let sigkill = 1 << (Signal::KILL.as_raw() - 1);
    ["SigPnd", "ShdPnd"].into_iter().any(|name| {
        let mask = status_value(&pid.to_string(), name).unwrap_or_default();
        u64::from_str_radix(&mask, 16).is_ok_and(|mask| mask & sigkill != 0)
    })
}

/// Lists the ids of all processes.
pub fn pids() -> io::Result<impl Iterator<Item = io::Result<i32>>> {
    let pid_of = |entry: fs::DirEntry| entry.file_name().to_str()?.parse().ok();
    Ok(fs::read_dir("/proc")?.filter_map(move |entry| entry.map(pid_of).transpose()))
}

/// Returns the words of the command line of a process, or none if it has exited.
pub fn arguments_of(pid: i32) -> Vec<String> {
    let cmdline = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    String::from_utf8_lossy(&cmdline).split_terminator('\0').map(str::to_owned).collect()
}

/// Returns the command line of a process for display, truncated and without control characters.
pub fn command_of(pid: i32) -> String {
    let text = arguments_of(pid).join(" ");
    text.trim().chars().filter(|letter| !letter.is_control()).take(COMMAND_MAX).collect()
}

/// Returns the name of the main thread of a process, without control characters. Unlike the command
/// line, this name is stored in the kernel rather than in the memory of the process.
pub fn name_of(pid: i32) -> String {
    let name = fs::read(format!("/proc/{pid}/comm")).unwrap_or_default();
    String::from_utf8_lossy(&name).chars().filter(|letter| !letter.is_control()).collect()
}

/// Returns whether `pid` is a living quorate process, judging by its command line.
pub fn is_quorate(pid: i32) -> bool {
    let cmdline = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let first = cmdline.split(|byte| *byte == 0).next().unwrap_or_default();
    Path::new(OsStr::from_bytes(first)).file_name() == Some(OsStr::new("quorate"))
}

/// Returns the initial environment of a process as `NAME=VALUE` entries. Returns `None` if the
/// environment cannot be read, which does not imply that the process has exited.
pub fn environment_of(pid: i32) -> Option<Vec<Vec<u8>>> {
    let text = fs::read(format!("/proc/{pid}/environ")).ok()?;
    Some(text.split(|byte| *byte == 0).map(<[u8]>::to_vec).collect())
}

/// Returns the session id of the process `pid`, even if /proc hides the process. The id is zero if
/// the session was created in another PID namespace.
pub fn session_of(pid: i32) -> Option<i32> {
    getsid(Some(Pid::from_raw(pid))).ok().map(Pid::as_raw)
}

/// Returns the process group of `pid`, even if /proc hides the process. Returns `None` if the process
/// has exited, or the group was created in another PID namespace.
pub fn group_of(pid: i32) -> Option<i32> {
    nix::unistd::getpgid(Some(Pid::from_raw(pid))).ok().map(Pid::as_raw).filter(|id| *id != 0)
}

/// Returns the name of this process's time namespace (time_namespaces(7)), or an empty string if
/// the kernel does not support time namespaces.
pub fn time_namespace() -> String {
    let link = fs::read_link("/proc/self/ns/time").unwrap_or_default();
    link.to_string_lossy().into_owned()
}

fn own_pid() -> i32 {
    Pid::this().as_raw()
}

/// Returns whether `error` means that the process has exited. Opening its /proc file then fails
/// with ENOENT, and reading an already open file fails with ESRCH.
fn is_gone(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::NOENT | Errno::SRCH))
}

/// Returns whether the process with this pid and start time is alive. A process that cannot be read
/// counts as alive.
pub fn is_alive(id: (i32, u64)) -> bool {
    let (pid, _) = id;
    match Process::read(pid) {
        Ok(found) => found.is_some_and(|process| process.id() == id && !process.is_dead()),
        Err(_) => true,
    }
}

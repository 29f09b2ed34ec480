//! Control groups of this program: one for each program that runs under mastership, where the
//! system permits it. Whatever the program starts stays in its group, and the kernel kills a group
//! in one step.
//!
//! A group is only created inside that of the calling process. Only the process itself is moved:
//! moving takes some milliseconds, while a process that is started in a group costs nothing.

use std::ffi::{OsStr, OsString};
use std::fmt;
use std::fs::{self, DirEntry, File};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Component, Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use rustix::fs::{Access, FlockOperation, XattrFlags, access, flock, getxattr, setxattr};
use rustix::process::Signal;

use crate::clock::pause;
use crate::kill::{self, Killable};
use crate::pidfd;

/// The prefix of all our groups, followed by the id of the process that created it.
const NAME: &str = "quorate-run-";

/// The extended attribute that names the owner of the programs in a group.
const LABEL: &str = "user.quorate";
/// The longest label.
const LABEL_BYTES_MAX: usize = 256;

/// How often a group is created again if another process removed it before it was locked.
const TRIES_MAX: u32 = 200;
/// The pause between two attempts.
const TRY_AGAIN: Duration = Duration::from_millis(2);

/// An existing control group, seen from outside.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Cgroup {
    path: PathBuf,
}

/// A control group that this process created, and owns for as long as this value exists.
#[derive(Debug)]
pub struct Own {
    group: Cgroup,
    outside: PathBuf,
    is_inside: bool,
    /// `cgroup.kill`, open from the start: at the deadline no descriptor may be left (F61).
    kill_file: File,
    _claim: File,
}

impl Own {
    /// A new group inside that of this process. Leftovers of dead processes there are removed.
    pub fn make() -> io::Result<Self> {
        Self::make_in(&place_of("self")?, std::process::id())
    }

    /// A new group in `parent`, named after the process `maker`. Leftovers of dead processes there
    /// are removed.
    pub(crate) fn make_in(parent: &Path, maker: u32) -> io::Result<Self> {
        let path = parent.join(format!("{NAME}{maker}"));
        let mut tries = 0;
        let claim = loop {
            clear(parent)?;
            if let Some(claim) = make_claimed(&path)? {
                break claim;
            }
            tries += 1;
            if tries == TRIES_MAX {
                return Err(io::ErrorKind::ResourceBusy.into());
            }
            pause(TRY_AGAIN);
        };
        let group = Cgroup { path };
        // Without these two files the group is useless.
        let opened = if group.kill_file().exists() && group.events_file().exists() {
            File::options().write(true).open(group.kill_file())
        } else {
            Err(io::ErrorKind::Unsupported.into())
        };
        let kill_file = opened.inspect_err(|_| group.remove())?;
        Ok(Self { group, outside: procs_file(parent), is_inside: false, kill_file, _claim: claim })
    }

    /// Whether processes that are started from here can have a group.
    pub fn check() -> io::Result<()> {
        let parent = place_of("self")?;
        // Moving a process between two groups takes write access to their common parent.
        access(procs_file(&parent), Access::WRITE_OK)?;
        Self::make_in(&parent, std::process::id()).map(drop)
    }

    /// A new group with this process in it: processes that it starts are created there.
    /// For a `service` that place is a group inside the new one, which has its name.
    pub fn make_and_enter(service: Option<&str>) -> io::Result<Self> {
        let mut own = Self::make()?;
        let mut place = own.group.path.clone();
        if let Some(service) = service.filter(|name| !name.contains('/')) {
            place.push(format!("service-{service}"));
            fs::create_dir(&place)?;
        }
        fs::write(procs_file(&place), MYSELF)?;
        own.is_inside = true;
        Ok(own)
    }

    /// Moves this process out of the group, so that killing the group spares it.
    ///
    /// # Errors
    /// The system does not permit it. The group stays ours, but then always contains this process.
    pub fn leave(&mut self) -> io::Result<()> {
        fs::write(&self.outside, MYSELF)?;
        self.is_inside = false;
        Ok(())
    }

    /// Labels the group with the owner of its programs, for a process that finds it when its
    /// creator is dead.
    pub fn label(&self, owner: &str) -> io::Result<()> {
        Ok(setxattr(&self.group.path, LABEL, owner.as_bytes(), XattrFlags::empty())?)
    }

    /// Kills all of its processes, unless this one is among them. Needs no descriptor or memory.
    pub fn kill(&self) -> io::Result<()> {
        if self.is_inside { Ok(()) } else { self.kill_file.write_all_at(b"1", 0) }
    }

    /// The group as others see it, unless this process is in it.
    pub fn group(&self) -> Option<&Cgroup> {
        (!self.is_inside).then_some(&self.group)
    }
}

impl Drop for Own {
    fn drop(&mut self) {
        if self.is_inside
            && let Err(error) = self.leave()
        {
            log::debug!("cannot leave the control group: {error}");
        }
        self.group.remove();
    }
}

/// Written to `cgroup.procs`, this moves the writing process itself.
const MYSELF: &str = "0";

/// The file to which the id of a process is written to move it to the group.
fn procs_file(group: &Path) -> PathBuf {
    group.join("cgroup.procs")
}

impl Cgroup {
    /// The group with this directory, which may be that of another program.
    pub fn at(path: &Path) -> Self {
        Self { path: path.to_owned() }
    }

    /// The group that a process with the id `maker` may create in the group of the process `at`.
    pub fn of_creator(maker: i32, at: i32) -> Option<Self> {
        Some(Self { path: place_of(&at.to_string()).ok()?.join(format!("{NAME}{maker}")) })
    }

    /// Whether it exists and belongs to that user.
    pub fn belongs_to(&self, user: u32) -> bool {
        fs::symlink_metadata(&self.path).is_ok_and(|found| found.uid() == user)
    }

    /// The group of our child `maker`, whether it exists or not.
    pub fn of_child(maker: i32) -> Option<Self> {
        Some(Self { path: place_of("self").ok()?.join(format!("{NAME}{maker}")) })
    }

    /// All groups on this machine with that label in which something is alive.
    pub fn populated(owner: &str) -> Vec<PopulatedCgroup> {
        let mounts = fs::read("/proc/self/mountinfo").unwrap_or_default();
        let mut places: Vec<PathBuf> = mounts_in(&mounts).map(|(_, place)| place).collect();
        let mut found = Vec::new();
        while let Some(place) = places.pop() {
            // An unreadable group belongs to another user, or was removed meanwhile.
            for entry in fs::read_dir(place).into_iter().flatten().flatten() {
                if !entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                    continue;
                }
                let group = Self { path: entry.path() };
                if is_made_here(&entry) && group.is_of(owner) && !group.is_empty() {
                    let claim = claim(&group.path);
                    found.push(PopulatedCgroup { group, claim });
                } else {
                    places.push(group.path);
                }
            }
        }
        found
    }

    /// Kills all processes in the group: in one step, or one by one if only its owner may do that.
    /// A group that was emptied or removed meanwhile counts as success.
    pub fn kill(&self) -> io::Result<()> {
        let outcome = match fs::write(self.kill_file(), "1") {
            // Root without CAP_DAC_OVERRIDE cannot write to another user's files, but may have
            // CAP_KILL.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => self.kill_each(),
            outcome => outcome,
        };
        outcome.or_else(|error| if self.is_empty() { Ok(()) } else { Err(error) })
    }

    fn kill_each(&self) -> io::Result<()> {
        let mut pinned = Vec::new();
        let mut listed = Ok(());
        let killed = kill::stop_then_kill(|| {
            if listed.is_ok() {
                listed = self.pin_new_members(&mut pinned);
            }
            pinned.clone()
        });
        killed.and(listed)
    }

    fn pin_new_members(&self, pinned: &mut Vec<Member>) -> io::Result<()> {
        let is_new = |pid: &i32| pinned.iter().all(|member| member.pid != *pid);
        let newcomers = self.members()?.into_iter().filter(is_new);
        let opened: Vec<_> = newcomers.map(|pid| (pid, pidfd::open(pid))).collect();
        // The descriptors were opened first, so a process that is still a member is the one that
        // its descriptor refers to.
        let members = self.members()?;
        let mut outcome = Ok(());
        for (pid, fd) in opened.into_iter().filter(|(pid, _)| members.contains(pid)) {
            match fd {
                Ok(fd) => pinned.push(Member { pid, fd: Rc::new(fd) }),
                Err(error) => outcome = Err(explained(pid, &error)),
            }
        }
        outcome
    }

    /// The processes in the group and in the groups below it.
    pub fn members(&self) -> io::Result<Vec<i32>> {
        let mut found = Vec::new();
        let mut places = vec![self.path.clone()];
        while let Some(place) = places.pop() {
            let list = match fs::read_to_string(procs_file(&place)) {
                Ok(list) => list,
                // A group below it was removed meanwhile.
                Err(_) if place != self.path && !place.exists() => continue,
                Err(error) => return Err(error),
            };
            found.extend(list.lines().filter_map(|line| line.parse::<i32>().ok()));
            let entries = fs::read_dir(&place).into_iter().flatten().flatten();
            let is_group = |entry: &DirEntry| entry.file_type().is_ok_and(|kind| kind.is_dir());
            places.extend(entries.filter(is_group).map(|entry| entry.path()));
        }
        Ok(found)
    }

    /// Whether nothing in it is alive, according to the kernel; true if it no longer exists.
    pub fn is_empty(&self) -> bool {
        match fs::read_to_string(self.events_file()) {
            Ok(text) => text.lines().any(|line| line == "populated 0"),
            // The file was read during the removal of the group.
            Err(error) if error.raw_os_error() == Some(NODEV) => true,
            Err(error) => error.kind() == io::ErrorKind::NotFound && !self.path.exists(),
        }
    }

    /// Removes the group and those directly inside it, if they are empty.
    pub fn remove(&self) {
        // What remains is removed when the next group is created.
        if fs::remove_dir(&self.path).is_err() {
            for entry in fs::read_dir(&self.path).into_iter().flatten().flatten() {
                if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                    fs::remove_dir(entry.path()).ok();
                }
            }
            fs::remove_dir(&self.path).ok();
        }
    }

    fn is_of(&self, owner: &str) -> bool {
        let mut label = [0; LABEL_BYTES_MAX];
        getxattr(&self.path, LABEL, &mut label[..])
            .is_ok_and(|length| label.get(..length) == Some(owner.as_bytes()))
    }

    fn kill_file(&self) -> PathBuf {
        self.path.join("cgroup.kill")
    }

    fn events_file(&self) -> PathBuf {
        self.path.join("cgroup.events")
    }
}

impl fmt::Display for Cgroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "control group {}", self.path.display())
    }
}

/// One of our groups in which something is alive.
#[derive(Debug)]
pub struct PopulatedCgroup {
    pub group: Cgroup,
    /// The lock of the group, held if its creator is dead: its name cannot be reused meanwhile.
    claim: Option<File>,
}

impl PopulatedCgroup {
    /// Whether its creator is dead, so that nothing else ends its processes.
    pub fn is_left_behind(&self) -> bool {
        self.claim.is_some()
    }
}

/// A process that was found in a group. /proc may hide it.
#[derive(Clone)]
struct Member {
    pid: i32,
    fd: Rc<OwnedFd>,
}

impl Killable for Member {
    fn id(&self) -> (i32, u64) {
        (self.pid, 0)
    }

    fn signal(&self, signal: Signal) -> io::Result<()> {
        pidfd::send_signal(&self.fd, signal).map_err(|error| explained(self.pid, &error))
    }
}

fn explained(pid: i32, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("process {pid}: {error}"))
}

/// ENODEV, which has the same number on all platforms.
const NODEV: i32 = 19;

/// Kills and removes the groups in `parent` whose creators are dead; a living creator holds the
/// lock.
fn clear(parent: &Path) -> io::Result<()> {
    for found in fs::read_dir(parent)?.flatten().filter(is_made_here) {
        // Held until the group is removed: its creator may be about to lock it, and has to notice.
        let Some(_claim) = claim(&found.path()) else { continue };
        let left = Cgroup { path: found.path() };
        if !left.is_empty() && left.kill().is_ok() {
            log::warn!("killed the processes that an earlier run left in {}", left.path.display());
        }
        left.remove();
    }
    Ok(())
}

fn is_made_here(entry: &DirEntry) -> bool {
    entry.file_name().to_str().is_some_and(|name| name.starts_with(NAME))
}

/// The lock of the group at `path`; none if another process holds it, or has replaced the group
/// between opening and locking: the lock of a removed group says nothing about its successor.
fn claim(path: &Path) -> Option<File> {
    let claim = File::open(path).ok()?;
    flock(&claim, FlockOperation::NonBlockingLockExclusive).ok()?;
    let there = fs::metadata(path).ok()?;
    let locked = claim.metadata().ok()?;
    ((there.dev(), there.ino()) == (locked.dev(), locked.ino())).then_some(claim)
}

/// Creates the group at `path` and locks it. None if another process took it for a leftover
/// meanwhile, or if a process from an earlier use of the name is still dying in it.
fn make_claimed(path: &Path) -> io::Result<Option<File>> {
    match fs::create_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Ok(None),
        outcome => outcome?,
    }
    Ok(claim(path))
}

/// The directory of the control group of the process `who`, as far as it is visible.
fn place_of(who: &str) -> io::Result<PathBuf> {
    let groups = fs::read(format!("/proc/{who}/cgroup"))?;
    let mounts = fs::read("/proc/self/mountinfo")?;
    place_in(groups, mounts).ok_or_else(|| io::ErrorKind::Unsupported.into())
}

/// The same, from the content of /proc/PID/cgroup and /proc/self/mountinfo. Both contain file
/// names, which are arbitrary bytes.
pub fn place_in(groups: impl AsRef<[u8]>, mounts: impl AsRef<[u8]>) -> Option<PathBuf> {
    let group = lines(groups.as_ref()).find_map(|line| line.strip_prefix(b"0::"))?;
    let group = Path::new(OsStr::from_bytes(group));
    // A group that is not visible here is shown as a path above the root.
    let is_plain = |part: Component<'_>| matches!(part, Component::RootDir | Component::Normal(_));
    if !group.is_absolute() || !group.components().all(is_plain) {
        return None;
    }
    mounts_in(mounts.as_ref())
        .find_map(|(root, place)| group.strip_prefix(root).ok().map(|inside| place.join(inside)))
}

/// The mount points of cgroup v2: which group is the root there, and the mount point.
fn mounts_in(mounts: &[u8]) -> impl Iterator<Item = (PathBuf, PathBuf)> {
    lines(mounts).filter_map(|line| {
        // `ID PARENT DEVICE ROOT PLACE OPTIONS … - TYPE …` (proc_pid_mountinfo(5)).
        let mut fields = line.split(|byte| *byte == b' ').skip(3);
        let root = path(fields.next()?);
        let place = path(fields.next()?);
        let kind = fields.skip_while(|field| *field != b"-").nth(1)?;
        (kind == b"cgroup2").then_some((root, place))
    })
}

pub(crate) fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split(|byte| *byte == b'\n')
}

/// Decodes a path of mountinfo, in which separators are `\` and three octal digits.
pub(crate) fn path(field: &[u8]) -> PathBuf {
    let mut bytes = Vec::new();
    let mut rest = field;
    while let Some((first, after)) = rest.split_first() {
        if *first == b'\\'
            && let Some(digits) = after.get(..3)
            && let Ok(digits) = std::str::from_utf8(digits)
            && let Ok(code) = u8::from_str_radix(digits, 8)
        {
            bytes.push(code);
            rest = &after[3..];
        } else {
            bytes.push(*first);
            rest = after;
        }
    }
    OsString::from_vec(bytes).into()
}

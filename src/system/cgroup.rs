//! Creates, finds and kills control groups (cgroup v2).
//!
//! Each supervised program gets its own group if the system permits it. All processes that the
//! program starts stay in that group, and the kernel can kill them atomically. The creator of a
//! group holds a `flock` on its directory, so an unlocked group is the leftover of a dead process.
//!
//! A group is always created inside the group of the calling process. Moving a process into a group
//! takes several milliseconds, so the caller moves itself there in advance. The program then
//! inherits the group at no cost.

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

use rustix::fs::{Access, XattrFlags, access, getxattr, setxattr};
use rustix::process::Signal;

use crate::clock::pause;
use crate::kill::{self, Killable};
use crate::pidfd;

/// The name prefix of quorate's control groups. The process id of the creator follows it.
const NAME: &str = "quorate-run-";

/// The extended attribute that identifies the cluster and node whose programs run in a group.
const LABEL: &str = "user.quorate";
/// The maximum length of a label.
const LABEL_BYTES_MAX: usize = 256;

/// The maximum number of attempts to create and lock a group. An attempt fails if, for example,
/// another process removes the group before it is locked.
const TRIES_MAX: u32 = 200;
/// The pause between two attempts to create and lock a control group.
const TRY_AGAIN: Duration = Duration::from_millis(2);

/// A reference to a control group by its path. Unlike `Own`, it does not own the group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Cgroup {
    path: PathBuf,
}

/// A control group that this process created, and owns for as long as this value exists.
#[derive(Debug)]
pub struct Own {
    group: Cgroup,
    /// The `cgroup.procs` file of the parent group, through which this process leaves the group.
    outside: PathBuf,
    /// Whether this process is currently a member of the group.
    is_inside: bool,
    /// The group's `cgroup.kill` file. It is opened in advance, because this process may have run
    /// out of file descriptors by the time it has to kill the group (F61).
    kill_file: File,
    /// The group's directory, kept open to hold a lock on it. The lock shows other processes that
    /// the group's creator is alive.
    _claim: File,
}

impl Own {
    /// Creates a group inside the group of this process. Also removes the groups that dead
    /// processes have left there.
    pub fn make() -> io::Result<Self> {
        Self::make_in(&place_of("self")?, std::process::id())
    }

    /// Creates a group in `parent`, named after the process id `maker`. Also removes the groups
    /// that dead processes have left there.
    pub(crate) fn make_in(parent: &Path, maker: u32) -> io::Result<Self> {
        let path = parent.join(format!("{NAME}{maker}"));

        let mut tries = 0;
        let claim = loop {
            remove_abandoned(parent)?;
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
        // The group is useless without `cgroup.kill` and `cgroup.events`, which old kernels lack.
        let opened = if group.kill_file().exists() && group.events_file().exists() {
            File::options().write(true).open(group.kill_file())
        } else {
            Err(io::ErrorKind::Unsupported.into())
        };
        // On failure, do not leave the new group behind.
        let kill_file = opened.inspect_err(|_| group.remove())?;

        Ok(Self { group, outside: procs_file(parent), is_inside: false, kill_file, _claim: claim })
    }

    /// Checks that this process can create a control group and move itself into it.
    pub fn check() -> io::Result<()> {
        let parent = place_of("self")?;
        // Check for write access to the parent group. The kernel requires it for moving a process
        // from the parent into the new group.
        access(procs_file(&parent), Access::WRITE_OK)?;
        Self::make_in(&parent, std::process::id()).map(drop)
    }

    /// Creates a group and moves this process into it, so that its children start there. If
    /// `service` is given, the process enters a subgroup that is named after the service.
    pub fn make_and_enter(service: Option<&str>) -> io::Result<Self> {
        let mut own = Self::make()?;
        let mut place = own.group.path.clone();
        // Create no subgroup for a service name with a slash, which would be a path to another
        // directory.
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
    /// Fails if the system does not permit the move. This process then stays in the group, and
    /// still owns it.
    pub fn leave(&mut self) -> io::Result<()> {
        fs::write(&self.outside, MYSELF)?;
        self.is_inside = false;
        Ok(())
    }

    /// Labels the group with the `owner` of its programs, so that another process can find the
    /// group after its creator has died.
    pub fn label(&self, owner: &str) -> io::Result<()> {
        Ok(setxattr(&self.group.path, LABEL, owner.as_bytes(), XattrFlags::empty())?)
    }

    /// Kills all processes in the group. Does nothing if this process is one of them. This needs no
    /// new descriptor and allocates no memory.
    pub fn kill(&self) -> io::Result<()> {
        if self.is_inside { Ok(()) } else { self.kill_file.write_all_at(b"1", 0) }
    }

    /// Returns the control group. Returns `None` while this process is inside it, because killing
    /// the group would then kill this process too.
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

/// Writing this value to `cgroup.procs` moves the writing process itself.
const MYSELF: &str = "0";

/// Returns the path of the file that lists the members of `group`. Writing a process id to this
/// file moves the process into the group.
fn procs_file(group: &Path) -> PathBuf {
    group.join("cgroup.procs")
}

impl Cgroup {
    /// Refers to the group with the directory `path`, which may belong to another program.
    pub fn at(path: &Path) -> Self {
        Self { path: path.to_owned() }
    }

    /// Returns the control group that the process `maker` would create for a supervised program,
    /// assuming that `maker` is in the same control group as the process `at`. Both arguments are
    /// process ids.
    pub fn of_creator(maker: i32, at: i32) -> Option<Self> {
        Some(Self { path: place_of(&at.to_string()).ok()?.join(format!("{NAME}{maker}")) })
    }

    /// Returns whether the group exists and is owned by the user id `user`.
    pub fn belongs_to(&self, user: u32) -> bool {
        fs::symlink_metadata(&self.path).is_ok_and(|found| found.uid() == user)
    }

    /// Returns the group that our child process `maker` would create. The group need not exist.
    pub fn of_child(maker: i32) -> Option<Self> {
        Some(Self { path: place_of("self").ok()?.join(format!("{NAME}{maker}")) })
    }

    /// Returns all of quorate's groups on this machine that are labelled `owner` and contain a
    /// living process.
    pub fn populated(owner: &str) -> Vec<PopulatedCgroup> {
        let mounts = fs::read("/proc/self/mountinfo").unwrap_or_default();
        let mut places: Vec<PathBuf> = mounts_in(&mounts).map(|mount| mount.mount_point).collect();
        let mut found = Vec::new();

        // Walk all groups below the mount points. The subgroups of a matching group are not
        // searched.
        while let Some(place) = places.pop() {
            // `subgroups` skips a group that it cannot read. Such a group belongs to another user,
            // or was removed meanwhile.
            for entry in subgroups(&place) {
                let group = Self { path: entry.path() };
                if is_quorate_group(&entry) && group.has_label(owner) && !group.is_empty() {
                    let claim = claim(&group.path);
                    found.push(PopulatedCgroup { group, claim });
                } else {
                    places.push(group.path);
                }
            }
        }

        found
    }

    /// Kills all processes in the group. They are killed one by one if this process may not write
    /// to `cgroup.kill`. It is not an error if the group has been emptied or removed meanwhile.
    pub fn kill(&self) -> io::Result<()> {
        let outcome = match fs::write(self.kill_file(), "1") {
            // Fall back to killing the processes one by one. Root without CAP_DAC_OVERRIDE cannot
            // write to another user's `cgroup.kill`, but may still have CAP_KILL.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => self.kill_each(),
            outcome => outcome,
        };

        match outcome {
            Err(_) if self.is_empty() => Ok(()),
            outcome => outcome,
        }
    }

    /// Kills the members of the group individually, through pidfds. A pidfd "pins" a process: it
    /// keeps referring to that process even if the process id is reused.
    fn kill_each(&self) -> io::Result<()> {
        let mut pinned = Vec::new();
        let mut listed = Ok(());

        // `stop_then_kill` calls the closure repeatedly, to catch newly forked processes. The
        // closure cannot return an error, so it saves the error in `listed`. After an error it
        // stops searching, and keeps returning the processes found so far, so that those are still
        // killed.
        let killed = kill::stop_then_kill(|| {
            if listed.is_ok() {
                listed = self.pin_new_members(&mut pinned);
            }
            pinned.clone()
        });
        killed.and(listed)
    }

    /// Opens a pidfd for each member of the group that is not in `pinned` yet, and adds it there.
    fn pin_new_members(&self, pinned: &mut Vec<Member>) -> io::Result<()> {
        let is_new = |pid: &i32| pinned.iter().all(|member| member.pid != *pid);
        let newcomers = self.members()?.into_iter().filter(is_new);
        let opened: Vec<_> = newcomers.map(|pid| (pid, pidfd::open(pid))).collect();

        // A member may have exited just before its pidfd was opened, and an unrelated process may
        // have reused its id. List the members again, and keep only the ids that are still listed.
        // The pidfd of such an id refers to a member or to a dead process, so signalling it is
        // safe.
        let members = self.members()?;
        let mut outcome = Ok(());
        for (pid, fd) in opened.into_iter().filter(|(pid, _)| members.contains(pid)) {
            match fd {
                Ok(fd) => pinned.push(Member { pid, fd: Rc::new(fd) }),
                Err(error) => outcome = Err(with_pid(pid, &error)),
            }
        }

        outcome
    }

    /// Returns the ids of the processes in the group and in its subgroups.
    pub fn members(&self) -> io::Result<Vec<i32>> {
        let mut found = Vec::new();
        let mut places = vec![self.path.clone()];
        while let Some(place) = places.pop() {
            let list = match fs::read_to_string(procs_file(&place)) {
                Ok(list) => list,
                // The subgroup has been removed meanwhile.
                Err(_) if place != self.path && !place.exists() => continue,
                Err(error) => return Err(error),
            };
            found.extend(list.lines().filter_map(|line| line.parse::<i32>().ok()));

            places.extend(subgroups(&place).map(|entry| entry.path()));
        }

        Ok(found)
    }

    /// Returns whether the kernel reports no living process in the group. A group that does not
    /// exist counts as empty.
    pub fn is_empty(&self) -> bool {
        match fs::read_to_string(self.events_file()) {
            Ok(text) => text.lines().any(|line| line == "populated 0"),
            // ENODEV means that the group was removed while the file was being read.
            Err(error) if error.raw_os_error() == Some(NODEV) => true,
            // The events file could not be read. If the group's directory is gone, the group is
            // empty. Otherwise, assume that the group still contains processes.
            Err(error) => error.kind() == io::ErrorKind::NotFound && !self.path.exists(),
        }
    }

    /// Removes the group and its direct subgroups, if they contain no processes.
    pub fn remove(&self) {
        // Errors are ignored. If this group cannot be removed, it is cleaned up the next time that
        // a group is created beside it.
        if fs::remove_dir(&self.path).is_err() {
            // A group cannot be removed while it has subgroups.
            for entry in subgroups(&self.path) {
                fs::remove_dir(entry.path()).ok();
            }
            fs::remove_dir(&self.path).ok();
        }
    }

    fn has_label(&self, owner: &str) -> bool {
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

/// One of quorate's control groups that contains a living process.
#[derive(Debug)]
pub struct PopulatedCgroup {
    pub group: Cgroup,
    /// The lock on the group, or `None` if this process could not take it. The process that created
    /// the group holds this lock for as long as it lives, so `Some` means that it has died. Holding
    /// the lock also keeps other processes from reusing the group's name.
    claim: Option<File>,
}

impl PopulatedCgroup {
    /// Returns whether the group's creator is dead, so that no supervisor will kill its processes.
    pub fn is_left_behind(&self) -> bool {
        self.claim.is_some()
    }
}

/// A process in a control group. It is signalled through a pidfd, since /proc may hide it.
#[derive(Clone)]
struct Member {
    pid: i32,
    fd: Rc<OwnedFd>,
}

impl Killable for Member {
    fn id(&self) -> (i32, u64) {
        // The second element is the process's start time. Zero means that it is unknown.
        (self.pid, 0)
    }

    fn signal(&self, signal: Signal) -> io::Result<()> {
        pidfd::send_signal(&self.fd, signal).map_err(|error| with_pid(self.pid, &error))
    }
}

fn with_pid(pid: i32, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("process {pid}: {error}"))
}

/// ENODEV, which has the same number on all platforms.
const NODEV: i32 = 19;

/// Kills and removes the groups in `parent` whose creators are dead. A group counts as abandoned if
/// it can be locked, because a living creator holds the lock.
fn remove_abandoned(parent: &Path) -> io::Result<()> {
    for found in fs::read_dir(parent)?.flatten().filter(is_quorate_group) {
        // Lock the group, and hold the lock while removing it. A group that has just been created
        // may not be locked by its creator yet, and is then removed by mistake. That is harmless,
        // because the creator notices and creates the group again.
        let Some(_claim) = claim(&found.path()) else { continue };

        let abandoned = Cgroup { path: found.path() };
        if !abandoned.is_empty() && abandoned.kill().is_ok() {
            log::warn!(
                "killed the processes that an earlier run left in {}",
                abandoned.path.display()
            );
        }
        abandoned.remove();
    }
    Ok(())
}

/// Returns the subdirectories of `group`, which are its direct subgroups. Anything that cannot be
/// read is skipped.
fn subgroups(group: &Path) -> impl Iterator<Item = DirEntry> {
    let entries = fs::read_dir(group).into_iter().flatten().flatten();
    entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
}

/// Returns whether `entry` has the name of a group that quorate creates.
fn is_quorate_group(entry: &DirEntry) -> bool {
    entry.file_name().to_str().is_some_and(|name| name.starts_with(NAME))
}

/// Locks the group at `path`. Returns `None` if another process holds the lock.
///
/// Also returns `None` if the group was replaced between opening and locking, because the lock
/// would then belong to the removed group.
fn claim(path: &Path) -> Option<File> {
    let claim = File::open(path).ok()?;
    claim.try_lock().ok()?;

    let current = fs::metadata(path).ok()?;
    let locked = claim.metadata().ok()?;
    ((current.dev(), current.ino()) == (locked.dev(), locked.ino())).then_some(claim)
}

/// Creates the control group at `path` and locks it. Returns `None` in two cases:
///
/// - An old group of that name still exists, because a process in it has not died yet.
/// - Another process sees the new group before it is locked, takes it for abandoned, and locks it
///   in order to remove it.
fn make_claimed(path: &Path) -> io::Result<Option<File>> {
    match fs::create_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Ok(None),
        outcome => outcome?,
    }
    Ok(claim(path))
}

/// Returns the directory of the control group of `process`, which is a process id or `self`. Fails
/// if the group is not visible in any mount.
fn place_of(process: &str) -> io::Result<PathBuf> {
    let groups = fs::read(format!("/proc/{process}/cgroup"))?;
    let mounts = fs::read("/proc/self/mountinfo")?;
    place_in(groups, mounts).ok_or_else(|| io::ErrorKind::Unsupported.into())
}

/// Returns the directory of a process's control group, given the contents of /proc/PID/cgroup and
/// /proc/self/mountinfo. Both are bytes, because the file names in them need not be UTF-8.
pub fn place_in(groups: impl AsRef<[u8]>, mounts: impl AsRef<[u8]>) -> Option<PathBuf> {
    // The line for cgroup v2 is `0::PATH`.
    let group = lines(groups.as_ref()).find_map(|line| line.strip_prefix(b"0::"))?;
    let group = Path::new(OsStr::from_bytes(group));

    // A group outside our cgroup namespace is listed with `..` in its path, and is unusable.
    let is_plain = |part: Component<'_>| matches!(part, Component::RootDir | Component::Normal(_));
    if !group.is_absolute() || !group.components().all(is_plain) {
        return None;
    }

    // Use the first mount that contains the group.
    mounts_in(mounts.as_ref()).find_map(|mount| {
        let inside = group.strip_prefix(&mount.root).ok()?;
        Some(mount.mount_point.join(inside))
    })
}

/// A mount of the cgroup v2 file system.
struct Mount {
    /// The control group that appears as the root directory of this mount.
    root: PathBuf,
    mount_point: PathBuf,
}

/// Returns the cgroup v2 mounts in `mounts`, which is the content of /proc/self/mountinfo.
fn mounts_in(mounts: &[u8]) -> impl Iterator<Item = Mount> {
    lines(mounts).filter_map(|line| {
        // The fields are `ID PARENT DEVICE ROOT MOUNTPOINT … - TYPE …` (proc_pid_mountinfo(5)).
        let mut fields = line.split(|byte| *byte == b' ').skip(3);
        let root = path(fields.next()?);
        let mount_point = path(fields.next()?);
        let kind = fields.skip_while(|field| *field != b"-").nth(1)?;
        (kind == b"cgroup2").then_some(Mount { root, mount_point })
    })
}

pub(crate) fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split(|byte| *byte == b'\n')
}

/// Decodes a path from mountinfo, which escapes characters such as a space as `\` and three octal
/// digits.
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

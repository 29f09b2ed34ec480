//! The state directory, which is private to the daemon's user and locked while in use. The owner
//! and permissions of each file are checked before the file is read. Files are replaced atomically,
//! so that a crash leaves either the complete old file or the complete new one (R1).

use std::fs::{DirBuilder, File};
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_settings::paths::SYSTEM_STATE_DIR;
use quorate_system::clock::pause;
use quorate_system::failure::{Exit, Failure};
use quorate_system::poll::Deadline;
use rustix::fs::{AtFlags, FlockOperation, Mode, OFlags, RenameFlags, flock, fstat, openat};
use rustix::io::Errno;

use crate::write_error::{Step, WriteError};

/// The temporary name of a file while it is being written. One name is enough, because there is
/// only one writer at a time.
pub const UNFINISHED_FILE: &str = "unfinished";
/// The file that a process locks while it uses the directory. It contains the process id, which is
/// only informational.
const LOCK_FILE: &str = "lock";
/// How long to wait for the lock. The lock can briefly outlive its owner, because a child process
/// inherits it between fork and exec.
const LOCK_TIMEOUT: Duration = Duration::from_millis(500);
const LOCK_RETRY_EVERY: Duration = Duration::from_millis(10);
/// The mode bits that let the group or other users write.
const WRITABLE_BY_OTHERS: u32 = 0o022;
/// The mode bits that give the group or other users any access.
const ACCESSIBLE_TO_OTHERS: u32 = 0o077;

/// An open state directory. Unless it was opened read-only, it stays locked for as long as this
/// value exists.
#[derive(Debug)]
pub struct StateDir {
    path: PathBuf,
    handle: OwnedFd,
    /// The directory's identity when it was opened, which reveals a later move or replacement.
    device_and_inode: (u64, u64),
    /// The locked file, or `None` if the directory was opened read-only.
    lock: Option<OwnedFd>,
}

impl StateDir {
    /// Opens and locks the existing directory at `path`.
    ///
    /// # Errors
    /// Returns an error if the directory is missing, writable by others, owned by another user, or
    /// in use by another process. In that case nothing was changed, except that the read permission
    /// of other users may have been removed.
    pub fn open(path: &Path) -> Result<Self, Failure> {
        Self::open_read_only(path)?.locked()
    }

    /// Like `open`, for a directory that is already open as `handle`.
    pub fn of_handle(path: &Path, handle: OwnedFd) -> Result<Self, Failure> {
        Self::checked(path, handle)?.locked()
    }

    fn locked(self) -> Result<Self, Failure> {
        Ok(Self { lock: Some(lock(&self.path, &self.handle)?), ..self })
    }

    /// Opens the directory at `path` without locking it. This works even while another process uses
    /// the directory, but allows only reading.
    pub fn open_read_only(path: &Path) -> Result<Self, Failure> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let handle = rustix::fs::open(path, flags, Mode::empty())
            .map_err(|errno| cannot_open_directory(path, errno))?;
        Self::checked(path, handle)
    }

    fn checked(path: &Path, handle: OwnedFd) -> Result<Self, Failure> {
        let found =
            fstat(&handle).map_err(|errno| system_failure("cannot look at", path, errno))?;
        make_private(path, &handle, found.st_uid, found.st_mode)?;
        let device_and_inode = (found.st_dev, found.st_ino);
        Ok(Self { path: path.to_owned(), handle, device_and_inode, lock: None })
    }

    /// Returns an error if there is a directory at `path` that belongs to another user.
    pub fn check_owner_if_there(path: &Path) -> Result<(), Failure> {
        match rustix::fs::stat(path) {
            Ok(found) => check_owner(path, found.st_uid),
            // The error is reported later, when the directory is opened or created.
            Err(_) => Ok(()),
        }
    }

    /// Creates the directory at `path` (0700, parents 0755) if it does not exist, then opens it.
    pub fn make(path: &Path) -> Result<Self, Failure> {
        use std::os::unix::fs::DirBuilderExt;
        let cannot_create = |error: io::Error| {
            let what = format!("cannot create the state directory {}", path.display());
            Failure::of_system(Exit::CannotCreate, &what, &error)
        };

        if !path.exists()
            && let Some(parent) = path.parent()
        {
            DirBuilder::new().recursive(true).mode(0o755).create(parent).map_err(cannot_create)?;
            DirBuilder::new().mode(0o700).create(path).map_err(cannot_create)?;
        }
        Self::open(path)
    }

    /// Returns whether this process holds the directory's lock, which is required for writing.
    pub fn is_locked(&self) -> bool {
        self.lock.is_some()
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns a duplicate of the directory's file descriptor, for accessing other files in the
    /// directory. It stays valid if the directory is moved.
    ///
    /// # Errors
    /// Returns an error if no file descriptor is available.
    pub fn share(&self) -> io::Result<OwnedFd> {
        self.handle.try_clone()
    }

    /// Returns the directory's inode number.
    pub fn inode(&self) -> u64 {
        let (_device, inode) = self.device_and_inode;
        inode
    }

    /// Durably renames the file `from` to `to`, which must not exist.
    ///
    /// # Errors
    /// Returns the system's error. The file may then have either name.
    pub fn rename(&self, from: &str, to: &str) -> Result<(), Failure> {
        self.assert_locked();
        let folder = &self.handle;
        let path = self.path.join(from);

        let renamed = rustix::fs::renameat_with(folder, from, folder, to, RenameFlags::NOREPLACE);
        let renamed = match renamed {
            // The file system does not support `RENAME_NOREPLACE`, so check that `to` does not
            // exist, and then rename. There is no race, because this process holds the directory's
            // lock.
            Err(Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) if !self.has(to) => {
                rustix::fs::renameat(folder, from, folder, to)
            }
            outcome => outcome,
        };

        renamed.map_err(|errno| system_failure("cannot rename", &path, errno))?;
        self.sync()
    }

    /// Returns whether the directory contains an entry called `name`.
    pub fn has(&self, name: &str) -> bool {
        rustix::fs::statat(&self.handle, name, AtFlags::SYMLINK_NOFOLLOW).is_ok()
    }

    /// Returns the content of the file `name`, or `None` if it does not exist. The file must be
    /// private to this user and at most `limit` bytes long.
    pub fn read(&self, name: &str, limit: u64) -> Result<Option<Vec<u8>>, Failure> {
        let path = self.path.join(name);
        // `O_NOFOLLOW` rejects symlinks, and `O_NONBLOCK` prevents a FIFO from blocking the open
        // (F53).
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = match openat(&self.handle, name, flags, Mode::empty()) {
            Ok(file) => file,
            Err(Errno::NOENT) => return Ok(None),
            Err(Errno::LOOP) => return Err(not_a_plain_file(&path, "a symbolic link")),
            Err(errno) => return Err(system_failure("cannot open", &path, errno)),
        };
        check_private_file(&path, &file, limit)?;

        let mut content = Vec::new();
        File::from(file)
            .take(limit)
            .read_to_end(&mut content)
            .map_err(|error| io_failure("cannot read", &path, &error))?;
        Ok(Some(content))
    }

    /// Atomically replaces the file `name` with `content`. Afterwards, either the complete new
    /// content is on disk, or `name` is unchanged.
    ///
    /// # Errors
    /// Returns the system's error and the step that failed. The file must not be trusted after an
    /// error (R4).
    pub fn replace(&self, name: &str, content: &[u8]) -> Result<(), Failure> {
        let error_at = |step: &'static str| {
            let path = self.path.join(name);
            move |error: io::Error| io_failure(step, &path, &error)
        };

        self.check_still_there()?;
        match rustix::fs::unlinkat(&self.handle, UNFINISHED_FILE, AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => {}
            Err(errno) => {
                return Err(error_at("cannot remove the leftover of an earlier")(errno.into()));
            }
        }

        // Write the content under a temporary name, and rename the file once it is on disk.
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW;
        let mode = Mode::RUSR | Mode::WUSR;
        let file = openat(&self.handle, UNFINISHED_FILE, flags | OFlags::CLOEXEC, mode)
            .map_err(|errno| error_at("cannot create a new")(errno.into()))?;
        let mut file = File::from(file);
        file.write_all(content).map_err(error_at("cannot write a new"))?;
        file.sync_all().map_err(error_at("cannot fsync a new"))?;
        drop(file);

        rustix::fs::renameat(&self.handle, UNFINISHED_FILE, &self.handle, name)
            .map_err(|errno| error_at("cannot rename the new")(errno.into()))?;
        self.sync()
    }

    /// Removes the file `name` durably, if it exists.
    pub fn remove(&self, name: &str) -> Result<(), Failure> {
        self.assert_locked();
        match rustix::fs::unlinkat(&self.handle, name, AtFlags::empty()) {
            Ok(()) => self.sync(),
            Err(Errno::NOENT) => Ok(()),
            Err(errno) => Err(system_failure("cannot remove", &self.path.join(name), errno)),
        }
    }

    /// Drops the cached pages of the file `name`, so that the next `read` comes from the disk. The
    /// page cache may contain data that never reached the disk.
    pub fn drop_cached(&self, name: &str) -> io::Result<()> {
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = openat(&self.handle, name, flags, Mode::empty())?;
        Ok(rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed)?)
    }

    fn assert_locked(&self) {
        assert!(self.lock.is_some(), "only the owner of the lock writes");
    }

    fn sync(&self) -> Result<(), Failure> {
        self.sync_names().map_err(Failure::from)
    }

    /// Fsyncs the directory, so that its entries are on disk.
    pub(crate) fn sync_names(&self) -> Result<(), WriteError> {
        rustix::fs::fsync(&self.handle).map_err(|errno| {
            let what = format!("cannot fsync the directory {}", self.path.display());
            WriteError::of_step(Step::SyncDirectory, &what, &errno.into())
        })
    }

    /// Checks that the directory is still at its path. If it was moved, or another volume was
    /// mounted over it, the next start would not find what is written here (F59).
    pub(crate) fn check_still_there(&self) -> Result<(), Failure> {
        self.assert_locked();
        let found = rustix::fs::stat(&self.path)
            .map_err(|errno| system_failure("the state directory is gone:", &self.path, errno))?;
        if (found.st_dev, found.st_ino) == self.device_and_inode {
            return Ok(());
        }

        Err(Failure::new(
            Exit::InputOutput,
            format!(
                "{} is another directory now than at the start (mounted over or replaced): \
                 restore it and restart quorate",
                self.path.display()
            ),
        ))
    }
}

impl AsFd for StateDir {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.handle.as_fd()
    }
}

fn cannot_open_directory(path: &Path, errno: Errno) -> Failure {
    match errno {
        Errno::NOENT => Failure::new(
            Exit::NoInput,
            format!(
                "no state directory at {}: run `quorate init` or `quorate join` first",
                path.display()
            ),
        ),
        Errno::NOTDIR => Failure::new(
            Exit::CannotCreate,
            format!("{} is not a directory: name another with --state-dir", path.display()),
        ),
        errno => {
            // If access is denied, name the directory's owner, which is the likely cause.
            if errno == Errno::ACCESS
                && let Err(foreign_owner) = StateDir::check_owner_if_there(path)
            {
                return foreign_owner;
            }
            system_failure("cannot open the state directory", path, errno)
        }
    }
}

/// Makes sure that the directory belongs to the current user and is private. If others may only
/// read it, that permission is removed silently, because service managers often grant it. If others
/// may write to it, that is an error, because someone may already have changed the contents.
fn make_private(path: &Path, handle: &OwnedFd, owner: u32, mode: u32) -> Result<(), Failure> {
    check_owner(path, owner)?;
    if mode & WRITABLE_BY_OTHERS != 0 {
        let is_claimed = claim_new_volume(path, handle, owner, mode).map_err(|error| {
            let what = format!("cannot make {} private", path.display());
            Failure::of_system(Exit::InputOutput, &what, &error)
        })?;
        if is_claimed {
            return Ok(());
        }

        let message = format!(
            "{} can be written by others (mode {:04o}): check what is in it, then `chmod 700` it",
            path.display(),
            mode & 0o7777
        );
        return Err(Failure::new(Exit::Permission, message));
    }

    if mode & ACCESSIBLE_TO_OTHERS != 0 {
        rustix::fs::fchmod(handle, Mode::RWXU)
            .map_err(|errno| system_failure("cannot make private", path, errno))?;
    }
    Ok(())
}

/// Makes the directory private if it is a new volume of the container image, and everything in it
/// belongs to `owner`. Returns whether it has done so.
///
/// The image gives its volume the mode 1777, so that it can run as any user. The sticky bit keeps
/// other users from replacing the owner's files. No other path qualifies, because a directory such
/// as /tmp must stay open.
fn claim_new_volume(path: &Path, handle: &OwnedFd, owner: u32, mode: u32) -> io::Result<bool> {
    let mode = Mode::from_raw_mode(mode);
    if path != Path::new(SYSTEM_STATE_DIR) || !mode.contains(Mode::SVTX) {
        return Ok(false);
    }

    // Close the directory first, so that no entry can appear after the inspection.
    rustix::fs::fchmod(handle, Mode::RWXU)?;
    let verdict = has_only_entries_of(path, owner);
    if !matches!(verdict, Ok(true)) {
        rustix::fs::fchmod(handle, mode)?;
    }
    verdict
}

fn has_only_entries_of(directory: &Path, owner: u32) -> io::Result<bool> {
    for entry in directory.read_dir()? {
        if entry?.metadata()?.uid() != owner {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Takes the directory's lock and writes this process's id into the lock file. The lock is held
/// until the returned descriptor is closed.
fn lock(directory: &Path, handle: &OwnedFd) -> Result<OwnedFd, Failure> {
    let path = directory.join(LOCK_FILE);
    let flags = OFlags::RDWR | OFlags::CREATE | OFlags::NOFOLLOW | OFlags::NONBLOCK;
    let file = openat(handle, LOCK_FILE, flags | OFlags::CLOEXEC, Mode::RUSR | Mode::WUSR)
        .map_err(|errno| system_failure("cannot open", &path, errno))?;

    let until = Deadline::after(LOCK_TIMEOUT);
    loop {
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => break,
            Err(Errno::WOULDBLOCK) if !until.has_passed() => pause(LOCK_RETRY_EVERY),
            Err(Errno::WOULDBLOCK) => return Err(already_served(directory, file)),
            Err(errno) => return Err(system_failure("cannot lock", &path, errno)),
        }
    }

    let written = rustix::fs::ftruncate(&file, 0).and_then(|()| {
        let text = format!("{}\n", std::process::id());
        rustix::io::pwrite(&file, text.as_bytes(), 0).map(drop)
    });
    // The process id is only informational, so a full disk is not an error here.
    match written {
        Ok(()) | Err(Errno::NOSPC) => Ok(file),
        Err(errno) => Err(system_failure("cannot write", &path, errno)),
    }
}

/// Returns the error for a directory that another process has locked.
fn already_served(directory: &Path, lock: OwnedFd) -> Failure {
    let mut text = String::new();
    // If the process id cannot be read, the message simply omits it.
    let is_read = File::from(lock).take(32).read_to_string(&mut text).is_ok();
    let who = match text.trim() {
        pid if is_read && !pid.is_empty() => format!("another quorate (pid {pid})"),
        _ => "another quorate".to_owned(),
    };

    let message = format!(
        "{who} uses {}: stop it first, and disable the init service that starts it, if any; or give \
         this one a directory of its own with --state-dir",
        directory.display()
    );
    Failure::new(Exit::TryAgain, message)
}

/// Checks that `file` is a regular file that only the current user can access, and that it has at
/// most `limit` bytes.
fn check_private_file(path: &Path, file: &impl AsFd, limit: u64) -> Result<(), Failure> {
    let found = fstat(file).map_err(|errno| system_failure("cannot look at", path, errno))?;
    if !rustix::fs::FileType::from_raw_mode(found.st_mode).is_file() {
        return Err(not_a_plain_file(path, "not a plain file"));
    }
    check_owner(path, found.st_uid)?;

    if found.st_mode & ACCESSIBLE_TO_OTHERS != 0 {
        let message = format!(
            "{} is open to others (mode {:04o}): if it was not tampered with, `chmod 600` it",
            path.display(),
            found.st_mode & 0o7777
        );
        return Err(Failure::new(Exit::Permission, message));
    }

    if u64::try_from(found.st_size).is_ok_and(|size| size > limit) {
        let message = format!("{} is larger than {limit} bytes: not ours", path.display());
        return Err(Failure::new(Exit::BadData, message));
    }
    Ok(())
}

fn check_owner(path: &Path, owner: u32) -> Result<(), Failure> {
    let me = rustix::process::geteuid().as_raw();
    if owner == me {
        return Ok(());
    }
    let shown = path.display();
    let message = format!(
        "permission denied: {shown} belongs to user {owner}, and this is user {me}: run quorate as \
         its owner, or if the daemon is to run as user {me}, stop it and run `chown -hR {me} \
         {shown}` as root. For a container, see containers.md"
    );
    Err(Failure::new(Exit::Permission, message))
}

fn not_a_plain_file(path: &Path, what: &str) -> Failure {
    let message = format!(
        "{} is {what}, and quorate keeps its own plain files there: put the file itself back",
        path.display()
    );
    Failure::new(Exit::BadData, message)
}

fn system_failure(what: &str, path: &Path, errno: Errno) -> Failure {
    io_failure(what, path, &errno.into())
}

fn io_failure(what: &str, path: &Path, error: &io::Error) -> Failure {
    Failure::of_system(Exit::InputOutput, &format!("{what} {}", path.display()), error)
}

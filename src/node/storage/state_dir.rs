//! A private, locked directory. Its files are checked before they are read, and replaced so that a
//! crash leaves either the old or the new one complete (R1).

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_system::clock::pause;
use quorate_system::failure::{Exit, Failure};
use quorate_system::poll::Deadline;
use rustix::fs::{AtFlags, FlockOperation, Mode, OFlags, RenameFlags, flock, fstat, openat};
use rustix::io::Errno;

use crate::storage::write_error::{Step, WriteError};

/// The name of a file until it is complete. One name is enough, since there is one writer at a
/// time.
pub(crate) const UNFINISHED_FILE: &str = "unfinished";
/// Locked while a process uses the directory; contains its process id, for people.
const LOCK_FILE: &str = "lock";
/// How long the lock may outlive its owner: a child inherits it between fork and exec.
const LINGERS: Duration = Duration::from_millis(500);
const POLL_AGAIN: Duration = Duration::from_millis(10);

/// A state directory, locked for as long as this value exists if it was opened with a lock.
#[derive(Debug)]
pub struct StateDir {
    path: PathBuf,
    handle: OwnedFd,
    device_and_inode: (u64, u64),
    lock: Option<OwnedFd>,
}

impl StateDir {
    /// Opens and locks the existing directory at `path`.
    ///
    /// # Errors
    /// It is missing, not private, not ours, or in use by another process. Nothing was changed,
    /// except that read permission for other users was removed.
    pub fn open(path: &Path) -> Result<Self, Failure> {
        let mut directory = Self::open_read_only(path)?;
        directory.lock = Some(lock(path, &directory.handle)?);
        Ok(directory)
    }

    /// Opens the directory at `path` for reading only, even if another process uses it.
    pub(crate) fn open_read_only(path: &Path) -> Result<Self, Failure> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let handle = rustix::fs::open(path, flags, Mode::empty())
            .map_err(|errno| cannot_open_directory(path, errno))?;
        let found = fstat(&handle).map_err(|errno| system("cannot look at", path, errno))?;
        make_private(path, &handle, found.st_uid, found.st_mode)?;
        let device_and_inode = (found.st_dev, found.st_ino);
        Ok(Self { path: path.to_owned(), handle, device_and_inode, lock: None })
    }

    /// Creates the directory at `path` (0700, parents 0755) if it does not exist, then opens it.
    pub fn make(path: &Path) -> Result<Self, Failure> {
        use std::os::unix::fs::DirBuilderExt;
        let cannot = |error: io::Error| {
            let what = format!("cannot create the state directory {}", path.display());
            Failure::of_system(Exit::CannotCreate, &what, &error)
        };
        if !path.exists()
            && let Some(parent) = path.parent()
        {
            std::fs::create_dir_all(parent).map_err(cannot)?;
            std::fs::DirBuilder::new().mode(0o700).create(path).map_err(cannot)?;
        }
        Self::open(path)
    }

    /// Whether this process holds the lock, and may write.
    pub(crate) fn is_locked(&self) -> bool {
        self.lock.is_some()
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Another descriptor of the directory, for files beside the state; it stays valid if the
    /// directory is moved.
    ///
    /// # Errors
    /// The system has no file descriptor left.
    pub fn share(&self) -> io::Result<OwnedFd> {
        self.handle.try_clone()
    }

    /// Its inode number.
    pub(crate) fn inode(&self) -> u64 {
        self.device_and_inode.1
    }

    /// Renames the file `from` to `to`, which must not exist.
    ///
    /// # Errors
    /// The error of the system. The file then has its old name, or perhaps the new one.
    pub fn rename(&self, from: &str, to: &str) -> Result<(), Failure> {
        self.check_ours();
        let folder = &self.handle;
        let path = self.path.join(from);
        let renamed = rustix::fs::renameat_with(folder, from, folder, to, RenameFlags::NOREPLACE);
        let renamed = match renamed {
            // This file system has no such flag. The holder of the lock can check it beforehand.
            Err(Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) if !self.has(to) => {
                rustix::fs::renameat(folder, from, folder, to)
            }
            outcome => outcome,
        };
        renamed.map_err(|errno| system("cannot rename", &path, errno))?;
        self.sync()
    }

    /// Whether it contains `name`.
    pub fn has(&self, name: &str) -> bool {
        rustix::fs::statat(&self.handle, name, AtFlags::SYMLINK_NOFOLLOW).is_ok()
    }

    /// The content of the private file `name`, of at most `limit` bytes; `None` if it does not
    /// exist.
    pub fn read(&self, name: &str, limit: u64) -> Result<Option<Vec<u8>>, Failure> {
        let path = self.path.join(name);
        // NOFOLLOW refuses links, NONBLOCK prevents a FIFO from blocking the open (F53).
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = match openat(&self.handle, name, flags, Mode::empty()) {
            Ok(file) => file,
            Err(Errno::NOENT) => return Ok(None),
            Err(Errno::LOOP) => return Err(not_a_plain_file(&path, "a symbolic link")),
            Err(errno) => return Err(system("cannot open", &path, errno)),
        };
        check_private_file(&path, &file, limit)?;
        let mut content = Vec::new();
        File::from(file)
            .take(limit)
            .read_to_end(&mut content)
            .map_err(|error| system_io("cannot read", &path, &error))?;
        Ok(Some(content))
    }

    /// Replaces the file `name` with `content`: afterwards that is on disk, complete, or `name` is
    /// unchanged.
    ///
    /// # Errors
    /// The error of the system, and the step that failed. The file must not be relied on then (R4).
    pub fn replace(&self, name: &str, content: &[u8]) -> Result<(), Failure> {
        let at = |step: &'static str| {
            let path = self.path.join(name);
            move |error: io::Error| system_io(step, &path, &error)
        };
        self.check_still_there()?;
        match rustix::fs::unlinkat(&self.handle, UNFINISHED_FILE, AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => {}
            Err(errno) => return Err(at("cannot remove the leftover of an earlier")(errno.into())),
        }
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW;
        let mode = Mode::RUSR | Mode::WUSR;
        let file = openat(&self.handle, UNFINISHED_FILE, flags | OFlags::CLOEXEC, mode)
            .map_err(|errno| at("cannot create a new")(errno.into()))?;
        let mut file = File::from(file);
        file.write_all(content).map_err(at("cannot write a new"))?;
        file.sync_all().map_err(at("cannot fsync a new"))?;
        drop(file);
        rustix::fs::renameat(&self.handle, UNFINISHED_FILE, &self.handle, name)
            .map_err(|errno| at("cannot rename the new")(errno.into()))?;
        self.sync()
    }

    /// Removes the file `name` durably, if it exists.
    pub fn remove(&self, name: &str) -> Result<(), Failure> {
        self.check_ours();
        match rustix::fs::unlinkat(&self.handle, name, AtFlags::empty()) {
            Ok(()) => self.sync(),
            Err(Errno::NOENT) => Ok(()),
            Err(errno) => Err(system("cannot remove", &self.path.join(name), errno)),
        }
    }

    /// Makes the next `read` of `name` use the disk: the page cache may contain data that was never
    /// written.
    pub(crate) fn drop_cached(&self, name: &str) -> io::Result<()> {
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = openat(&self.handle, name, flags, Mode::empty())?;
        Ok(rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed)?)
    }

    fn check_ours(&self) {
        assert!(self.lock.is_some(), "only the holder of the lock writes");
    }

    fn sync(&self) -> Result<(), Failure> {
        self.sync_names().map_err(Failure::from)
    }

    /// Waits until its directory entries are on disk.
    pub(crate) fn sync_names(&self) -> Result<(), WriteError> {
        rustix::fs::fsync(&self.handle).map_err(|errno| {
            let what = format!("cannot fsync the directory {}", self.path.display());
            WriteError::of_step(Step::SyncDirectory, &what, &errno.into())
        })
    }

    /// Detects that another volume was mounted over the directory, or that it was moved: writes
    /// would then go where the next start does not look (F59).
    pub(crate) fn check_still_there(&self) -> Result<(), Failure> {
        self.check_ours();
        let found = rustix::fs::stat(&self.path)
            .map_err(|errno| system("the state directory is gone:", &self.path, errno))?;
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
            if errno == Errno::ACCESS
                && let Ok(found) = rustix::fs::stat(path)
                && let Err(foreign_owner) = check_owner(path, found.st_uid)
            {
                return foreign_owner;
            }
            system("cannot open the state directory", path, errno)
        }
    }
}

/// Makes sure that the directory is ours and private. Read permission for others is removed, since
/// service managers like to grant it. Write permission is refused, since somebody may have used it.
fn make_private(path: &Path, handle: &OwnedFd, owner: u32, mode: u32) -> Result<(), Failure> {
    check_owner(path, owner)?;
    if mode & 0o022 != 0 {
        let message = format!(
            "{} can be written by others (mode {:04o}): check what is in it, then `chmod 700` it",
            path.display(),
            mode & 0o7777
        );
        return Err(Failure::new(Exit::Permission, message));
    }
    if mode & 0o077 != 0 {
        rustix::fs::fchmod(handle, Mode::RWXU)
            .map_err(|errno| system("cannot make private", path, errno))?;
    }
    Ok(())
}

fn lock(directory: &Path, handle: &OwnedFd) -> Result<OwnedFd, Failure> {
    let path = directory.join(LOCK_FILE);
    let flags = OFlags::RDWR | OFlags::CREATE | OFlags::NOFOLLOW | OFlags::NONBLOCK;
    let file = openat(handle, LOCK_FILE, flags | OFlags::CLOEXEC, Mode::RUSR | Mode::WUSR)
        .map_err(|errno| system("cannot open", &path, errno))?;
    let until = Deadline::after(LINGERS);
    loop {
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => break,
            Err(Errno::WOULDBLOCK) if !until.has_passed() => pause(POLL_AGAIN),
            Err(Errno::WOULDBLOCK) => return Err(already_served(directory, file)),
            Err(errno) => return Err(system("cannot lock", &path, errno)),
        }
    }
    let written = rustix::fs::ftruncate(&file, 0).and_then(|()| {
        let text = format!("{}\n", std::process::id());
        rustix::io::pwrite(&file, text.as_bytes(), 0).map(drop)
    });
    // The process id is for people; on a full disk the lock works without it.
    written
        .or_else(|errno| if errno == Errno::NOSPC { Ok(()) } else { Err(errno) })
        .map_err(|errno| system("cannot write", &path, errno))?;
    Ok(file)
}

fn already_served(directory: &Path, lock: OwnedFd) -> Failure {
    let mut text = String::new();
    // Without a readable process id, the message is still true.
    let is_read = File::from(lock).take(32).read_to_string(&mut text).is_ok();
    let who = match text.trim() {
        pid if is_read && !pid.is_empty() => format!("another quorate (pid {pid})"),
        _ => "another quorate".to_owned(),
    };
    let message = format!(
        "{who} uses {}: stop it first, or give this one a directory of its own with --state-dir",
        directory.display()
    );
    Failure::new(Exit::TryAgain, message)
}

fn check_private_file(path: &Path, file: &impl AsFd, limit: u64) -> Result<(), Failure> {
    let found = fstat(file).map_err(|errno| system("cannot look at", path, errno))?;
    if !rustix::fs::FileType::from_raw_mode(found.st_mode).is_file() {
        return Err(not_a_plain_file(path, "not a plain file"));
    }
    check_owner(path, found.st_uid)?;
    if found.st_mode & 0o077 != 0 {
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
         {shown}` as root"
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

fn system(what: &str, path: &Path, errno: Errno) -> Failure {
    system_io(what, path, &errno.into())
}

fn system_io(what: &str, path: &Path, error: &io::Error) -> Failure {
    Failure::of_system(Exit::InputOutput, &format!("{what} {}", path.display()), error)
}

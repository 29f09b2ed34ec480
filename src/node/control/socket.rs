//! The control socket in the file system: its permissions, and the replacement of a stale socket,
//! which never displaces a running daemon (H41, H42).

use std::fs;
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, MetadataExt, PermissionsExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use log::Level;
use quorate_config::settings::users;
use quorate_system::failure::{Exit, Failure};
use quorate_system::peer_credentials::Credentials;
use quorate_system::poll::{Deadline, Interest, Waker, wait_with_waker};
use quorate_system::thread::lock;
use rustix::fs::Gid;
use rustix::process::{getegid, geteuid};

use crate::events::logger::repeated;

/// The longest socket path that the system accepts, less the suffix of the unfinished one.
const PATH_BYTES_MAX: usize = 107 - UNFINISHED.len();
/// The suffix of the path until permissions are set.
const UNFINISHED: &str = ".new";
/// The members of this group may use a daemon that runs as root, or with this as its primary group.
const GROUP: &str = "quorate";
/// How long `accept` waits before it checks whether the socket is still there.
const ACCEPT_WITHIN: Duration = Duration::from_secs(5);

/// Who may use the socket.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum SocketAccess {
    /// Root and the daemon's own user.
    Owner,
    /// The same, and this group.
    Group(u32),
}

/// The bound socket.
#[derive(Debug)]
pub struct ControlSocket {
    bound: Mutex<Bound>,
    /// Wakes the thread that waits for connections when the listener was replaced.
    waker: Waker,
    path: PathBuf,
    access: SocketAccess,
}

/// The listener, and its identity in the file system.
#[derive(Clone, Debug)]
struct Bound {
    listener: Arc<UnixListener>,
    device_and_inode: (u64, u64),
    /// Whether the daemon removed it at its end. It is not recreated then.
    is_removed: bool,
}

impl Bound {
    fn is_at(&self, path: &Path) -> bool {
        let ours = self.device_and_inode;
        fs::symlink_metadata(path).is_ok_and(|found| (found.dev(), found.ino()) == ours)
    }
}

impl ControlSocket {
    /// Binds `path`. The socket is created under another name, gets its permissions, and is then
    /// renamed: no client can connect in between, and an existing socket is replaced in one step.
    ///
    /// # Errors
    /// A daemon answers there, something else is there, or the system refuses. Nothing was replaced
    /// then.
    pub fn bind(path: &Path) -> Result<Self, Failure> {
        check_length(path)?;
        let access = access();
        let bound = Mutex::new(make(path, access)?);
        let waker = Waker::new().map_err(|error| cannot_make(path, &error))?;
        Ok(Self { bound, waker, path: path.to_owned(), access })
    }

    /// Recreates the socket if it is gone from the file system, as after a cleanup of temporary
    /// directories. Existing connections continue. True if it was recreated.
    pub fn renew(&self) -> Result<bool, Failure> {
        // Locked until the end, since two threads may notice it.
        let mut bound = self.lock();
        if bound.is_removed || bound.is_at(&self.path) {
            return Ok(false);
        }
        *bound = make(&self.path, self.access)?;
        self.waker.wake();
        Ok(true)
    }

    /// The same, and logs the outcome: a failure once an hour.
    pub fn restore(&self) {
        match self.renew() {
            Ok(false) => {}
            Ok(true) => log::warn!("{} was removed and has been recreated", self.path.display()),
            Err(failure) => {
                let message =
                    format!("the control socket was removed and cannot be recreated: {failure}");
                repeated(Level::Error, message);
            }
        }
    }

    /// Whether nothing is at its path. Another daemon's socket there is left alone.
    fn is_missing(&self) -> bool {
        let found = fs::symlink_metadata(&self.path);
        found.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
    }

    /// Waits some seconds for the next connection; none if there was none, the listener was
    /// replaced meanwhile, or the client has already left. Recreates a socket that was removed.
    pub fn accept(&self) -> io::Result<Option<UnixStream>> {
        let listener = Arc::clone(&self.lock().listener);
        let deadline = Deadline::after(ACCEPT_WITHIN);
        wait_with_waker(&*listener, Interest::Reading, &self.waker, Some(deadline))?;
        match listener.accept() {
            Ok((stream, _)) => Ok(Some(stream)),
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::WouldBlock
                        | io::ErrorKind::Interrupted
                        | io::ErrorKind::ConnectionAborted
                ) =>
            {
                if self.is_missing() {
                    self.restore();
                }
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Bound> {
        lock(&self.bound)
    }

    /// The path of the socket.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the process at the other end of `stream` may use it. The permissions of the socket
    /// ensure that already. If they admit only one user, the user is checked again, since a umask
    /// or mount options may have opened the directory.
    pub(crate) fn admits(&self, stream: &UnixStream) -> io::Result<bool> {
        match self.access {
            SocketAccess::Group(_) => Ok(true),
            SocketAccess::Owner => {
                let user = Credentials::of_peer(stream)?.user;
                Ok(user == 0 || user == rustix::process::geteuid().as_raw())
            }
        }
    }

    /// Removes the socket from the file system, unless it has been replaced by another one.
    pub fn remove(&self) {
        let mut bound = self.lock();
        bound.is_removed = true;
        if bound.is_at(&self.path)
            && let Err(error) = fs::remove_file(&self.path)
        {
            log::warn!(
                "cannot remove {}: {error}; the next start replaces it",
                self.path.display()
            );
        }
    }
}

fn make(path: &Path, access: SocketAccess) -> Result<Bound, Failure> {
    make_parent(path, access)?;
    check_free(path)?;
    let unfinished = PathBuf::from(format!("{}{UNFINISHED}", path.display()));
    let cannot = |error: io::Error| cannot_make(path, &error);
    remove_if_there(&unfinished).map_err(cannot)?;
    let listener = UnixListener::bind(&unfinished).map_err(cannot)?;
    listener.set_nonblocking(true).map_err(cannot)?;
    set_access(&unfinished, access, 0o600, 0o660).map_err(cannot)?;
    let found = fs::metadata(&unfinished).map_err(cannot)?;
    fs::rename(&unfinished, path).map_err(cannot)?;
    let device_and_inode = (found.dev(), found.ino());
    Ok(Bound { listener: Arc::new(listener), device_and_inode, is_removed: false })
}

fn cannot_make(path: &Path, error: &io::Error) -> Failure {
    let what = format!("cannot create the control socket {}", path.display());
    Failure::of_system(Exit::CannotCreate, &what, error)
}

fn check_length(path: &Path) -> Result<(), Failure> {
    if path.as_os_str().len() <= PATH_BYTES_MAX {
        return Ok(());
    }
    let message = format!(
        "the control socket's path {} is longer than {PATH_BYTES_MAX} bytes: choose a shorter one \
         with --socket",
        path.display()
    );
    Err(Failure::new(Exit::Config, message))
}

/// Checks the directory of the socket. It is created as private if it is missing, and refused if it
/// belongs to or is writable by another user, who could replace the socket. A symbolic link is
/// followed only if no other user could have created it.
fn make_parent(path: &Path, access: SocketAccess) -> Result<(), Failure> {
    let parent = match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        Some(_) | None => Path::new("."),
    };
    let cannot = |error: io::Error| {
        let what = format!("cannot create {} for the control socket", parent.display());
        Failure::of_system(Exit::CannotCreate, &what, &error)
    };
    if fs::symlink_metadata(parent).is_err() {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(parent).map_err(cannot)?;
        set_access(parent, access, 0o700, 0o750).map_err(cannot)?;
    }
    for found in [fs::symlink_metadata(parent), fs::metadata(parent)] {
        check_parent(parent, &found.map_err(cannot)?)?;
    }
    Ok(())
}

fn check_parent(parent: &Path, found: &fs::Metadata) -> Result<(), Failure> {
    let me = rustix::process::geteuid().as_raw();
    if found.uid() != me && found.uid() != 0 {
        let message = format!(
            "{} belongs to user {}, who could impersonate the daemon: choose another directory \
             with --socket",
            parent.display(),
            found.uid()
        );
        return Err(Failure::new(Exit::Permission, message));
    }
    // Where the umask permits group write, the user's own group has no other members. In a sticky
    // directory, such as /tmp, users cannot move each other's files.
    let is_own_group = found.gid() == rustix::process::getegid().as_raw();
    let foreign_write = if is_own_group { 0o002 } else { 0o022 };
    let is_shared = found.mode() & foreign_write != 0 && found.mode() & 0o1000 == 0;
    if !found.is_symlink() && is_shared {
        let message = format!(
            "other users can write to {} (mode {:04o}) and could impersonate the daemon: run \
             `chmod go-w` on it, or choose another directory with --socket",
            parent.display(),
            found.mode() & 0o7777
        );
        return Err(Failure::new(Exit::Permission, message));
    }
    Ok(())
}

fn check_free(path: &Path) -> Result<(), Failure> {
    let Ok(found) = fs::symlink_metadata(path) else { return Ok(()) };
    if !found.file_type().is_socket() {
        let message = format!(
            "{} exists and is not a socket: remove it, or choose another path with --socket",
            path.display()
        );
        return Err(Failure::new(Exit::CannotCreate, message));
    }
    match UnixStream::connect(path) {
        Ok(_) => Err(Failure::new(
            Exit::TryAgain,
            format!(
                "another daemon is listening on {}: stop it first, or choose another path with \
                 --socket",
                path.display()
            ),
        )),
        // Nothing listens: this is the socket of a daemon that was killed.
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => {
            let what = format!("cannot check whether a daemon is listening on {}", path.display());
            Err(Failure::of_system(Exit::CannotCreate, &what, &error))
        }
    }
}

/// Sets the mode `alone` if only the owner may use it; otherwise gives `path` to the group, with
/// the mode `together`.
fn set_access(path: &Path, access: SocketAccess, alone: u32, together: u32) -> io::Result<()> {
    let mode = match access {
        SocketAccess::Owner => alone,
        SocketAccess::Group(group) => {
            rustix::fs::chown(path, None, Some(Gid::from_raw(group)))?;
            together
        }
    };
    fs::set_permissions(path, fs::Permissions::from_mode(mode))
}

fn access() -> SocketAccess {
    let is_root = geteuid().is_root();
    let own = getegid().as_raw();
    let groups = users::read("/etc/group");
    // Only for root's daemon may this be any group: a supplementary group of a user says nothing
    // about who may use that user's daemon.
    match group_of(&groups, GROUP).filter(|group| is_root || *group == own) {
        Some(group) => SocketAccess::Group(group),
        None => SocketAccess::Owner,
    }
}

/// The id of the group `name` in the text of group(5). The file is read directly: a static binary
/// has no name service, and the group of this daemon is a local one.
pub fn group_of(groups: &str, name: &str) -> Option<u32> {
    groups.lines().find_map(|line| {
        let mut fields = line.split(':');
        (fields.next() == Some(name)).then(|| fields.nth(1)?.parse().ok()).flatten()
    })
}

fn remove_if_there(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        outcome => outcome,
    }
}

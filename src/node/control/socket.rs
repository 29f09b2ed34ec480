//! The Unix socket through which local clients control the daemon.
//!
//! This module creates the socket with safe permissions. It replaces a stale socket, but never the
//! socket of a running daemon (H41, H42).

use std::fs;
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, MetadataExt, PermissionsExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use log::Level;
use quorate_system::atomic_file::folder_of;
use quorate_system::failure::{Exit, Failure};
use quorate_system::logger::repeated;
use quorate_system::peer_credentials::Credentials;
use quorate_system::poll::{Deadline, Interest, Waker, wait_with_waker};
use quorate_system::thread::lock;
use quorate_system::trusted_path::Owners;
use quorate_system::trusted_path::volume::{self, SharedTop};
use quorate_system::users;
use rustix::fs::{Gid, Mode};
use rustix::net::{self, AddressFamily, SocketAddrUnix, SocketFlags, SocketType};
use rustix::process::{getegid, geteuid};

/// The maximum length of the socket path. The kernel accepts 107 bytes, and the temporary path
/// needs room for its suffix.
const PATH_BYTES_MAX: usize = 107 - UNFINISHED.len();
/// The suffix of the temporary path at which the socket stays until its permissions are set.
const UNFINISHED: &str = ".new";
/// The group whose members may use the socket. The group gets access only if the daemon runs as
/// root, or with this group as its primary group.
const GROUP: &str = "quorate";
/// How long `accept` waits for a connection before it checks whether the socket file still exists.
const ACCEPT_WITHIN: Duration = Duration::from_secs(5);

// The bits of a file mode that decide whether other users can replace files in a directory.
const GROUP_WRITE: u32 = 0o020;
const OTHERS_WRITE: u32 = 0o002;
const STICKY: u32 = 0o1000;

/// The users who may connect to the socket.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum SocketAccess {
    /// Root and the daemon's own user.
    Owner,
    /// Root, the daemon's own user, and the members of the group with this id.
    Group(u32),
    /// The same as `Owner`, for a socket at the top of a volume that others can change (R303).
    OwnerOnSharedTop,
}

/// The daemon's listening control socket.
#[derive(Debug)]
pub struct ControlSocket {
    bound: Mutex<Bound>,
    /// Wakes the thread that waits for connections when the listener was replaced.
    waker: Waker,
    path: PathBuf,
    access: SocketAccess,
}

/// A listener, together with the device and inode numbers that identify its socket file.
#[derive(Clone, Debug)]
struct Bound {
    listener: Arc<UnixListener>,
    device_and_inode: (u64, u64),
    /// Whether the daemon has removed the socket file during shutdown. If so, the file is not
    /// recreated.
    is_removed: bool,
}

impl Bound {
    /// Returns whether the file at `path` is still this listener's socket.
    fn is_at(&self, path: &Path) -> bool {
        let ours = self.device_and_inode;
        fs::symlink_metadata(path).is_ok_and(|found| (found.dev(), found.ino()) == ours)
    }
}

impl ControlSocket {
    /// Creates the control socket at `path`. `top` says whether its directory may be the top of a
    /// volume that others can change.
    ///
    /// The socket is created under a temporary name, and is renamed once its permissions are set.
    /// So no client can connect before the permissions apply. The rename also replaces a stale
    /// socket atomically.
    ///
    /// # Errors
    /// Fails if another daemon is listening at `path`, if `path` is not a socket, or if a system
    /// call fails. In all these cases, an existing file is left in place.
    pub fn bind(path: &Path, top: SharedTop) -> Result<Self, Failure> {
        check_length(path)?;
        let is_accepted = top == SharedTop::Accepted && is_on_shared_top(path);
        let access = if is_accepted { SocketAccess::OwnerOnSharedTop } else { access() };
        let bound = Mutex::new(create_socket(path, access)?);
        let waker = Waker::new().map_err(|error| cannot_make(path, &error))?;
        Ok(Self { bound, waker, path: path.to_owned(), access })
    }

    /// Recreates the socket if its file has disappeared or was replaced, for example after a
    /// cleanup of temporary directories. Existing connections stay open. Returns whether the socket
    /// was recreated.
    ///
    /// Like `bind`, this fails if the path has a file that is not a stale socket. After `remove`,
    /// it does nothing.
    pub fn renew(&self) -> Result<bool, Failure> {
        // Hold the lock throughout, because two threads may notice the missing file at the same
        // time.
        let mut bound = self.lock();
        if bound.is_removed || bound.is_at(&self.path) {
            return Ok(false);
        }

        *bound = create_socket(&self.path, self.access)?;
        self.waker.wake();
        Ok(true)
    }

    /// Calls `renew` and logs the outcome. A recurring failure is logged once an hour.
    ///
    /// The daemon calls this at each reload, and `accept` calls it if the socket file is missing.
    pub fn restore(&self) {
        match self.renew() {
            Ok(was_recreated) => {
                if was_recreated {
                    log::warn!("{} was removed and has been recreated", self.path.display());
                }
            }
            Err(failure) => {
                let message =
                    format!("the control socket was removed and cannot be recreated: {failure}");
                repeated(Level::Error, message);
            }
        }
    }

    /// Returns whether no file exists at the socket's path. `accept` recreates the socket only if
    /// this is true, so that it never replaces the socket of another daemon.
    fn is_missing(&self) -> bool {
        let found = fs::symlink_metadata(&self.path);
        found.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
    }

    /// Waits a few seconds for the next connection, and recreates the socket if its file was
    /// removed.
    ///
    /// Returns `None` if no client connected in time, if the listener was replaced during the wait,
    /// or if the client has already disconnected.
    pub fn accept(&self) -> io::Result<Option<UnixStream>> {
        let listener = Arc::clone(&self.lock().listener);
        let deadline = Deadline::after(ACCEPT_WITHIN);
        wait_with_waker(&*listener, Interest::Reading, &self.waker, Some(deadline))?;

        match listener.accept() {
            Ok((stream, _)) => Ok(Some(stream)),
            // No client is waiting. Use the idle moment to check that the socket file still exists.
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

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns whether the client on `stream` is allowed to control the daemon.
    ///
    /// The socket's file permissions normally enforce this. But a umask or mount options may have
    /// made its directory accessible to other users. So if access is meant for the owner only, the
    /// client's credentials are checked as well.
    pub(crate) fn admits(&self, stream: &UnixStream) -> io::Result<bool> {
        match self.access {
            // The kernel has already checked the file permissions when the client connected.
            SocketAccess::Group(_) => Ok(true),
            SocketAccess::Owner | SocketAccess::OwnerOnSharedTop => {
                let user = Credentials::of_peer(stream)?.user;
                Ok(user == 0 || user == rustix::process::geteuid().as_raw())
            }
        }
    }

    /// Removes the socket file, unless another socket has replaced it.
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

/// Binds a socket under a temporary name, sets its permissions, and renames it to `path`.
fn create_socket(path: &Path, access: SocketAccess) -> Result<Bound, Failure> {
    if access != SocketAccess::OwnerOnSharedTop {
        make_parent(path, access)?;
    }
    check_free(path)?;

    let unfinished = PathBuf::from(format!("{}{UNFINISHED}", path.display()));
    let to_failure = |error: io::Error| cannot_make(path, &error);
    remove_if_there(&unfinished).map_err(to_failure)?;
    let listener = listen_privately(&unfinished).map_err(to_failure)?;
    set_access(&unfinished, access, 0o600, 0o660).map_err(to_failure)?;

    let metadata = fs::metadata(&unfinished).map_err(to_failure)?;
    fs::rename(&unfinished, path).map_err(to_failure)?;
    let device_and_inode = (metadata.dev(), metadata.ino());
    Ok(Bound { listener: Arc::new(listener), device_and_inode, is_removed: false })
}

/// Returns whether the directory of the socket at `path` is the top of a volume, and would be
/// refused because others can change it.
fn is_on_shared_top(path: &Path) -> bool {
    let directory = folder_of(path);
    let is_top = volume::shared_top_of(directory, Owners::of_this_process())
        .is_some_and(|top| std::path::absolute(directory).is_ok_and(|it| it == top));
    is_top && fs::metadata(directory).is_ok_and(|it| check_parent(directory, &it).is_err())
}

/// Listens at `path`, without blocking, on a socket file that has the mode 0600 from its creation.
fn listen_privately(path: &Path) -> io::Result<UnixListener> {
    /// The kernel takes a negative length of the queue for its maximum (net/socket.c).
    const LONGEST_QUEUE: i32 = -1;

    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = net::socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)?;
    // The file gets the mode of the socket, less the umask (net/unix/af_unix.c).
    rustix::fs::fchmod(&socket, Mode::RUSR | Mode::WUSR)?;
    net::bind(&socket, &SocketAddrUnix::new(path)?)?;
    net::listen(&socket, LONGEST_QUEUE)?;
    Ok(socket.into())
}

fn cannot_make(path: &Path, error: &io::Error) -> Failure {
    let what = format!("cannot create the control socket {}", path.display());
    Failure::of_system(Exit::CannotCreate, &what, error)
}

pub(crate) fn check_length(path: &Path) -> Result<(), Failure> {
    if path.as_os_str().len() <= PATH_BYTES_MAX {
        return Ok(());
    }

    let message = format!(
        "the control socket's path {} is longer than {PATH_BYTES_MAX} bytes: choose a shorter one \
         with --socket or --home",
        path.display()
    );
    Err(Failure::new(Exit::Config, message))
}

/// Creates the socket's directory with restricted permissions if it is missing, and checks that it
/// is safe.
///
/// The directory is rejected if another user owns it or can write to it, because that user could
/// replace the socket. A symbolic link is followed only if no other user could have created it.
fn make_parent(path: &Path, access: SocketAccess) -> Result<(), Failure> {
    let parent = folder_of(path);
    let to_failure = |error: io::Error| {
        let what = format!("cannot create {} for the control socket", parent.display());
        let mut failure = Failure::of_system(Exit::CannotCreate, &what, &error);
        failure.message += ". Name another place with --socket, or in a container mount a tmpfs \
                            above that directory";
        failure
    };

    if fs::symlink_metadata(parent).is_err() {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(parent).map_err(to_failure)?;
        set_access(parent, access, 0o700, 0o750).map_err(to_failure)?;
    }

    // If `parent` is a symbolic link, check both the link and its target.
    for metadata in [fs::symlink_metadata(parent), fs::metadata(parent)] {
        check_parent(parent, &metadata.map_err(to_failure)?)?;
    }
    Ok(())
}

/// Fails if an unprivileged user other than the daemon's own could replace files in `parent`.
fn check_parent(parent: &Path, metadata: &fs::Metadata) -> Result<(), Failure> {
    let own_uid = rustix::process::geteuid().as_raw();
    if metadata.uid() != own_uid && metadata.uid() != 0 {
        let message = format!(
            "{} belongs to user {}, who could impersonate the daemon: choose another directory \
             with --socket",
            parent.display(),
            metadata.uid()
        );
        return Err(Failure::new(Exit::Permission, message));
    }

    // Allow the directory to be group-writable if its group is the daemon's own. That mode usually
    // comes from a umask of 002. Systems with that umask give each user a private group, so the
    // group contains no other user.
    let is_own_group = metadata.gid() == rustix::process::getegid().as_raw();
    let foreign_write = if is_own_group { OTHERS_WRITE } else { GROUP_WRITE | OTHERS_WRITE };

    // The directory is unsafe if other users can write to it, unless it is sticky like /tmp, where
    // users cannot rename each other's files. Skip the check for a symbolic link, because the
    // kernel ignores a link's mode.
    let is_shared = metadata.mode() & foreign_write != 0 && metadata.mode() & STICKY == 0;
    if !metadata.is_symlink() && is_shared {
        let message = format!(
            "other users can write to {} (mode {:04o}) and could impersonate the daemon: run \
             `chmod go-w` on it, or choose another directory with --socket",
            parent.display(),
            metadata.mode() & 0o7777
        );
        return Err(Failure::new(Exit::Permission, message));
    }

    Ok(())
}

/// Checks that `path` may be replaced, because it either does not exist or is a stale socket.
fn check_free(path: &Path) -> Result<(), Failure> {
    let Ok(metadata) = fs::symlink_metadata(path) else { return Ok(()) };
    if !metadata.file_type().is_socket() {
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
        // No process is listening, so the socket was left behind by a daemon that was killed.
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => Ok(()),
        // The file has been removed since it was inspected above.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => {
            let what = format!("cannot check whether a daemon is listening on {}", path.display());
            Err(Failure::of_system(Exit::CannotCreate, &what, &error))
        }
    }
}

/// Sets the permissions of `path`. With owner-only access, the mode is `owner_mode`. With group
/// access, the file is assigned to that group and the mode is `group_mode`.
fn set_access(
    path: &Path,
    access: SocketAccess,
    owner_mode: u32,
    group_mode: u32,
) -> io::Result<()> {
    let mode = match access {
        SocketAccess::Owner => owner_mode,
        // Another account may have replaced `path` by a link to any file, so nothing is changed.
        SocketAccess::OwnerOnSharedTop => return Ok(()),
        SocketAccess::Group(group) => {
            rustix::fs::chown(path, None, Some(Gid::from_raw(group)))?;
            group_mode
        }
    };
    fs::set_permissions(path, fs::Permissions::from_mode(mode))
}

/// Decides who may use the socket, based on the daemon's user and on the `quorate` group.
fn access() -> SocketAccess {
    let is_root = geteuid().is_root();
    let primary_group = getegid().as_raw();
    let groups = users::read("/etc/group");

    // Grant access to the group `quorate` if the daemon runs as root, or has `quorate` as its
    // primary group. If `quorate` is only a supplementary group of the daemon's user, grant
    // nothing, because that user may not want the group's other members to control the daemon.
    match group_of(&groups, GROUP).filter(|group| is_root || *group == primary_group) {
        Some(group) => SocketAccess::Group(group),
        None => SocketAccess::Owner,
    }
}

/// Returns the id of the group `name`, given the contents of a group(5) file.
///
/// The daemon parses /etc/group itself, because a static binary cannot use the name service switch.
/// It thus misses groups from sources such as LDAP, but the daemon's own group is a local one.
pub fn group_of(groups: &str, name: &str) -> Option<u32> {
    groups.lines().find_map(|line| {
        // A line has the form `NAME:PASSWORD:ID:MEMBERS`.
        let mut fields = line.split(':');
        if fields.next() != Some(name) {
            return None;
        }
        let id = fields.nth(1)?;
        id.parse().ok()
    })
}

fn remove_if_there(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        outcome => outcome,
    }
}

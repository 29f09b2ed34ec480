//! Decides whether a client may trust the server behind a control socket. Any user who can create
//! that socket could claim that the node is master. `facts_of` gathers facts about the users and
//! directories, and `why_untrusted` applies these rules:
//!
//! - A server that runs as root or as the current user is trusted.
//! - A server that runs as another user, such as a dedicated daemon account, is trusted only if no
//!   directory on the socket's path is world-writable or belongs to a third user. The socket's own
//!   directory may be group-writable only if the server's user owns it.
//!
//! One more rule applies to every server. If the socket's directory is inside a world-writable
//! directory such as /tmp, it must belong to root or the current user. Another user could otherwise
//! create that directory first, and use it to redirect the client to a different trusted daemon.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::FileType;

const ROOT_UID: u32 = 0;

/// One component of the path to a socket. It is normally a directory, but may be a symlink or
/// another type of file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct PathComponent {
    pub path: PathBuf,
    /// True for a real directory, and false for a symlink to a directory.
    pub is_directory: bool,
    /// The user id of the owner.
    pub owner: u32,
    /// The permission bits.
    pub mode: u32,
}

impl PathComponent {
    fn is_world_writable(&self) -> bool {
        self.is_directory && self.mode & 0o002 != 0
    }

    /// Returns whether the group or all users have write permission.
    fn is_writable_by_others(&self) -> bool {
        self.mode & 0o022 != 0
    }
}

/// The facts that decide whether the server behind a socket is trusted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct SocketFacts {
    /// The user id of this process.
    pub us: u32,
    /// The user id of the server that listens on the socket.
    pub answers: u32,
    /// Each directory on the socket's path as it was given, without resolving symlinks. The list
    /// starts with the directory that contains the socket, and ends with the root.
    pub named: Vec<PathComponent>,
    /// The directories of the socket's path after resolving symlinks, in the same order as `named`.
    pub real: Vec<PathComponent>,
}

/// Examines the directories on the path to `socket`. `server_uid` is the user who listens there,
/// and `own_uid` is the user of this process.
pub(crate) fn facts_of(socket: &Path, server_uid: u32, own_uid: u32) -> io::Result<SocketFacts> {
    let socket = std::path::absolute(socket)?;
    let real_directory = socket.parent().unwrap_or(Path::new("/")).canonicalize()?;

    // `ancestors` begins with the path itself, so the socket has to be skipped.
    let named = socket.ancestors().skip(1).map(component).collect::<io::Result<_>>()?;
    let real = real_directory.ancestors().map(component).collect::<io::Result<_>>()?;
    Ok(SocketFacts { us: own_uid, answers: server_uid, named, real })
}

/// Examines `path` itself, without following a symlink.
fn component(path: &Path) -> io::Result<PathComponent> {
    let metadata = path.symlink_metadata()?;
    let is_directory = FileType::from_raw_mode(metadata.mode()) == FileType::Directory;
    let mode = metadata.mode() & 0o7777;
    Ok(PathComponent { path: path.to_owned(), is_directory, owner: metadata.uid(), mode })
}

/// Returns the reason why the server is not trusted, or `None` if it is trusted.
pub(crate) fn why_untrusted(facts: &SocketFacts) -> Option<String> {
    if let Some(reason) = untrusted_directory(facts) {
        return Some(reason);
    }

    let is_root_or_current_user = [ROOT_UID, facts.us].contains(&facts.answers);
    if is_root_or_current_user { None } else { untrusted_owner(facts) }
}

/// Checks a socket whose directory lies directly in a world-writable directory such as /tmp.
/// Returns a reason for distrust if another user could have created or modified the socket's
/// directory. Returns `None` for a socket in any other place.
fn untrusted_directory(facts: &SocketFacts) -> Option<String> {
    let [directory, parent, ..] = facts.named.as_slice() else { return None };
    if !parent.is_world_writable() {
        return None;
    }

    let path = directory.path.display();
    if !directory.is_directory {
        return Some(format!("{path} is not a directory, and any user could have created it"));
    }
    if ![ROOT_UID, facts.us].contains(&directory.owner) {
        return Some(format!(
            "{path} belongs to user {}, who could have replaced the socket",
            directory.owner
        ));
    }
    directory
        .is_writable_by_others()
        .then(|| format!("others can write to {path} (mode {:04o})", directory.mode))
}

/// Checks a server that runs neither as root nor as the current user. Returns a reason for distrust
/// if the socket could have been created by anyone except root, the current user or the server's
/// user.
fn untrusted_owner(facts: &SocketFacts) -> Option<String> {
    let trusted = [ROOT_UID, facts.us, facts.answers];

    // The directory that contains the socket must not be writable by its group or by all users,
    // unless it belongs to the server's user.
    let socket_directories = facts.named.first().into_iter().chain(facts.real.first());
    let group_writable = socket_directories
        .filter(|component| component.is_directory && component.owner != facts.answers)
        .find(|component| component.is_writable_by_others());

    // No directory on the path may be world-writable or belong to an untrusted user.
    let insecure = facts
        .named
        .iter()
        .chain(&facts.real)
        .find(|component| component.is_world_writable() || !trusted.contains(&component.owner));

    group_writable.or(insecure).map(|component| {
        format!(
            "it runs as user {}, and users other than root can write to {} (owner {}, mode {:04o})",
            facts.answers,
            component.path.display(),
            component.owner,
            component.mode
        )
    })
}

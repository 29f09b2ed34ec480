//! Trust in the server at a control socket: whoever can create that socket could claim to be the
//! master. `facts_of` gathers facts about users and directories, and `why_untrusted` checks them.
//!
//! Root and the current user are trusted. Another user, such as one for the daemon, is trusted only
//! if nobody but root and that user could have created the socket: nobody else may have write
//! access to any directory on its path. In a world-writable directory such as /tmp, the socket's
//! directory must also be ours: anybody else could have created it first, and direct us to another
//! daemon of ours.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::FileType;

/// A directory on the path to a socket, or what exists in its place.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct PathComponent {
    pub path: PathBuf,
    /// Whether it is a directory, and not a symlink to one.
    pub is_directory: bool,
    pub owner: u32,
    /// Its permission bits.
    pub mode: u32,
}

impl PathComponent {
    fn is_world_writable(&self) -> bool {
        self.is_directory && self.mode & 0o002 != 0
    }

    fn is_writable_by_others(&self) -> bool {
        self.mode & 0o022 != 0
    }
}

/// The current user, the server's user, and the path of the socket.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct SocketFacts {
    /// The current user.
    pub us: u32,
    /// The user whose process listens.
    pub answers: u32,
    /// The directories on the path, the socket's own first: as given, and with symlinks resolved.
    pub named: Vec<PathComponent>,
    /// See `named`.
    pub real: Vec<PathComponent>,
}

/// Examines the path to `socket`, where a process of user `answers` listens.
pub(crate) fn facts_of(socket: &Path, answers: u32, us: u32) -> io::Result<SocketFacts> {
    let named = std::path::absolute(socket)?;
    let real = named.parent().unwrap_or(Path::new("/")).canonicalize()?;
    let named = named.ancestors().skip(1).map(component).collect::<io::Result<_>>()?;
    let real = real.ancestors().map(component).collect::<io::Result<_>>()?;
    Ok(SocketFacts { us, answers, named, real })
}

fn component(path: &Path) -> io::Result<PathComponent> {
    let found = path.symlink_metadata()?;
    let is_directory = FileType::from_raw_mode(found.mode()) == FileType::Directory;
    let mode = found.mode() & 0o7777;
    Ok(PathComponent { path: path.to_owned(), is_directory, owner: found.uid(), mode })
}

/// Why the server is not trusted; `None` if it is.
pub(crate) fn why_untrusted(facts: &SocketFacts) -> Option<String> {
    match untrusted_directory(facts) {
        Some(doubt) => Some(doubt),
        None if [0, facts.us].contains(&facts.answers) => None,
        None => untrusted_owner(facts),
    }
}

/// The socket's directory is in a world-writable one, and is not securely ours.
fn untrusted_directory(facts: &SocketFacts) -> Option<String> {
    let [own, above, ..] = facts.named.as_slice() else { return None };
    if !above.is_world_writable() {
        return None;
    }
    let path = own.path.display();
    if !own.is_directory {
        return Some(format!("{path} is not a directory, and any user could have created it"));
    }
    if ![0, facts.us].contains(&own.owner) {
        return Some(format!(
            "{path} belongs to user {}, who could have replaced the socket",
            own.owner
        ));
    }
    own.is_writable_by_others()
        .then(|| format!("others can write to {path} (mode {:04o})", own.mode))
}

/// The server runs as another user, and somebody else could have created the socket.
fn untrusted_owner(facts: &SocketFacts) -> Option<String> {
    let trusted = [0, facts.us, facts.answers];
    let own =
        [&facts.named, &facts.real].map(|components| components.first()).into_iter().flatten();
    let group = own
        .filter(|component| component.is_directory && component.owner != facts.answers)
        .find(|component| component.is_writable_by_others());
    let all = facts
        .named
        .iter()
        .chain(&facts.real)
        .find(|component| component.is_world_writable() || !trusted.contains(&component.owner));
    group.or(all).map(|component| {
        format!(
            "it runs as user {}, and users other than root can write to {} (owner {}, mode {:04o})",
            facts.answers,
            component.path.display(),
            component.owner,
            component.mode
        )
    })
}

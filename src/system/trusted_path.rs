//! Checks that a program is safe for the daemon to start. Nobody but root and the daemon's user may
//! have the permission to modify the program, or to make its path lead to another file.
//!
//! The path is resolved step by step from the root directory, following every symbolic link. Each
//! directory, each link and the file itself must belong to root or to the daemon's user, and must
//! not be writable by other users. A sticky directory such as /tmp is accepted, because users
//! cannot remove or rename each other's files in it. The root group may have write access, and so
//! may the user's private group, which a umask of 002 gives to every new file.
//!
//! [`Owners::AnyFor`] relaxes the rule for a program that runs without privileges, and [`volume`]
//! for the files of a node that lie on the volume of a container.

pub mod volume;

use std::ffi::OsString;
use std::fmt;
use std::fs::{self, File, Metadata};
use std::io::{self, Read};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Component, Path, PathBuf};

use rustix::fs::{Access, OFlags, access, lgetxattr};
use rustix::io::Errno;
use rustix::process::geteuid;

use crate::users;

/// The kernel's own limit on symbolic links.
const LINKS_MAX: usize = 40;
/// The number of bytes of a script's `#!` line that the kernel reads.
const FIRST_LINE_MAX: u64 = 256;

/// The configuration file in which most programs are named. Error messages refer the user to it.
const NODE_FILE: &str = "node.yaml";

const WRITABLE_BY_GROUP: u32 = 0o020;
const WRITABLE_BY_OTHERS: u32 = 0o002;
const STICKY: u32 = 0o1000;
const SETGID: u32 = 0o2000;

/// The accounts that may be able to change a path.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Owners {
    /// Root, and the user with this id.
    RootAnd(u32),
    /// Any user and any group, such as those that deploy an application. Only a path that all users
    /// can change is rejected.
    ///
    /// All users can create an entry in a directory such as /tmp. Such an entry must therefore
    /// belong to root, or to the user with this id.
    AnyFor(u32),
    /// All users. This is for a program that the user has named on the command line.
    Anyone,
}

impl Owners {
    pub fn of_this_process() -> Self {
        Self::RootAnd(geteuid().as_raw())
    }

    /// Returns the acceptable owners of an entry of `directory`.
    fn of_entries_in(self, directory: &Path) -> Self {
        let Self::AnyFor(user_id) = self else { return self };
        let is_private =
            fs::metadata(directory).is_ok_and(|it| it.mode() & WRITABLE_BY_OTHERS == 0);
        if is_private { self } else { Self::RootAnd(user_id) }
    }
}

/// Why a program must not, or cannot, be started.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UntrustedPath {
    /// A description of the problem, including the affected path.
    pub message: String,
    /// How the user can fix the problem.
    pub advice: String,
}

impl fmt::Display for UntrustedPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.message, self.advice)
    }
}

impl std::error::Error for UntrustedPath {}

fn rejection(message: String, advice: impl Into<String>) -> UntrustedPath {
    UntrustedPath { message, advice: advice.into() }
}

/// Checks that this process can safely start the program at `path`.
pub fn check(path: &Path) -> Result<(), UntrustedPath> {
    check_for(path, Owners::of_this_process(), NODE_FILE)
}

/// Checks that only root and this process's user can change the file or directory at `path`.
pub fn check_owners(path: &Path) -> Result<(), UntrustedPath> {
    check_owners_for(path, Owners::of_this_process(), NODE_FILE)
}

/// Checks that only `owners` can change the file or directory at `path`. `source` is the
/// configuration file that names the path, and appears in the advice of an error.
pub fn check_owners_for(path: &Path, owners: Owners, source: &str) -> Result<(), UntrustedPath> {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    walk(&path, owners, source).map(drop)
}

/// Like `check_owners_for`, and also checks that the program at `path` can be started.
pub fn check_for(path: &Path, owners: Owners, source: &str) -> Result<(), UntrustedPath> {
    if !path.is_absolute() {
        let message = format!("{} is not an absolute path", path.display());
        return Err(rejection(message, "write the full path, beginning with /"));
    }

    let (program, meta) = walk(path, owners, source)?;
    let shown = program.display();
    if !meta.is_file() {
        let advice = format!("name a program in {source}");
        return Err(rejection(format!("{shown} is not a regular file"), advice));
    }

    if access(&program, Access::EXEC_OK).is_err() {
        let message = format!("{shown} is not executable (mode {:04o})", meta.mode() & 0o7777);
        let advice = format!("chmod a+x {shown}, unless its file system is mounted noexec");
        return Err(rejection(message, advice));
    }

    check_first_line(&program)
}

/// Resolves `path` one component at a time, checking the owner and mode of each. Returns the
/// resolved path and its metadata.
fn walk(path: &Path, owners: Owners, source: &str) -> Result<(PathBuf, Metadata), UntrustedPath> {
    let mut remaining: Vec<OsString> = reversed_components(path);
    let mut current = PathBuf::from("/");
    let mut meta = trusted_metadata(&current, owners, source)?;
    let mut links = 0;

    while let Some(component) = remaining.pop() {
        if component == ".." {
            current.pop();
            meta = trusted_metadata(&current, owners, source)?;
            continue;
        }

        let entry_owners = owners.of_entries_in(&current);
        current.push(component);
        meta = trusted_metadata(&current, entry_owners, source)?;
        if meta.is_symlink() {
            links += 1;
            let target =
                fs::read_link(&current).map_err(|error| inaccessible(&current, &error, source))?;
            if links > LINKS_MAX {
                let message = format!("{} has too many levels of symbolic links", path.display());
                return Err(rejection(message, "write the path of the program itself"));
            }

            // Continue with the link's target in place of the link.
            current.pop();
            if target.is_absolute() {
                current = PathBuf::from("/");
            }
            remaining.extend(reversed_components(&target));
        }
    }

    Ok((current, meta))
}

/// Returns the components of `path` in reverse order, so that `pop` yields them from first to last.
fn reversed_components(path: &Path) -> Vec<OsString> {
    let names = path.components().rev().filter_map(|component| match component {
        Component::Normal(name) => Some(name.to_owned()),
        Component::ParentDir => Some("..".into()),
        Component::Prefix(_) | Component::RootDir | Component::CurDir => None,
    });
    names.collect()
}

/// Returns the metadata of `path`, or an error if anybody but `owners` can change
/// it. A final symbolic link is not followed.
fn trusted_metadata(path: &Path, owners: Owners, source: &str) -> Result<Metadata, UntrustedPath> {
    let meta = fs::symlink_metadata(path).map_err(|error| inaccessible(path, &error, source))?;
    check_entry(path, &meta, owners, |user_id| has_private_group(path, &meta, user_id))?;
    Ok(meta)
}

/// Checks that only `owners` can change the entry at `path`, whose metadata is `meta`.
/// `is_group_of` returns whether the entry's group is private to the user with the given id.
fn check_entry(
    path: &Path,
    meta: &Metadata,
    owners: Owners,
    is_group_of: impl Fn(u32) -> bool,
) -> Result<(), UntrustedPath> {
    if owners == Owners::Anyone {
        return Ok(());
    }

    let shown = path.display();
    if let Owners::RootAnd(user_id) = owners
        && meta.uid() != 0
        && meta.uid() != user_id
    {
        let message = format!("{shown} belongs to user {}, not to root", meta.uid());
        let alternative =
            if user_id == 0 { String::new() } else { format!(" (or to user {user_id})") };
        return Err(rejection(format!("{message}{alternative}"), format!("chown -h root {shown}")));
    }

    let mode = meta.mode();
    // The write permissions do not matter in two cases:
    //
    // - For a symbolic link, the mode is meaningless.
    // - In a sticky directory, only an entry's owner can replace the entry. That owner is checked
    //   with the next path component.
    if meta.is_symlink() || (meta.is_dir() && mode & STICKY != 0) {
        return Ok(());
    }

    // Write access for the group is acceptable if it is root's or the user's, or if any owner is.
    let writers = if mode & WRITABLE_BY_OTHERS != 0 {
        "all users"
    } else if mode & WRITABLE_BY_GROUP != 0
        && let Owners::RootAnd(user_id) = owners
        && meta.gid() != 0
        && !is_group_of(user_id)
    {
        "its group"
    } else {
        return Ok(());
    };

    let mode = mode & 0o7777;
    let message = format!("{shown} can be changed by {writers} (mode {mode:04o})");
    Err(rejection(message, format!("chmod go-w {shown}")))
}

/// Returns whether the entry at `path`, whose metadata is `meta`, belongs to the user `user_id` and
/// to a group that admits no other account.
fn has_private_group(path: &Path, meta: &Metadata, user_id: u32) -> bool {
    // Kubernetes gives the `fsGroup` to every container of a pod, which /etc/group does not show,
    // and sets the setgid bit on the volume (pkg/volume/volume_linux.go).
    let may_be_fs_group = meta.mode() & SETGID != 0 && volume::is_mount_point(path);
    if meta.uid() != user_id || may_be_fs_group {
        return false;
    }

    // With an access control list, the group's bits apply to every account in that list (acl(5)).
    let size_of_list = lgetxattr(path, "system.posix_acl_access", &mut [0_u8; 0][..]);
    if !matches!(size_of_list, Err(Errno::NODATA | Errno::NOTSUP)) {
        return false;
    }
    let passwd = users::read("/etc/passwd");
    users::is_private_group(&passwd, &users::read("/etc/group"), user_id, meta.gid())
}

/// Converts an error from accessing `path` into a rejection with suitable advice.
fn inaccessible(path: &Path, error: &io::Error, source: &str) -> UntrustedPath {
    let shown = path.display();
    if error.kind() == io::ErrorKind::NotFound {
        let advice = format!("install it, or correct {source}");
        return rejection(format!("{shown} does not exist"), advice);
    }

    if error.kind() == io::ErrorKind::NotADirectory {
        return rejection(
            format!("{shown}: part of the path is not a directory"),
            format!("correct the path in {source}"),
        );
    }

    rejection(format!("cannot access {shown}: {error}"), "give this user permission to read it")
}

/// Checks that the interpreter in a script's `#!` line exists. Without this check, a missing
/// interpreter would cause a confusing error that suggests the script itself is missing.
fn check_first_line(program: &Path) -> Result<(), UntrustedPath> {
    // A program that is executable but not readable cannot be checked, and is accepted.
    let Ok(line) = first_line(program) else { return Ok(()) };
    let Some(rest) = line.strip_prefix(b"#!") else { return Ok(()) };

    let rest = rest.trim_ascii_start();
    let end = rest.iter().position(|byte| matches!(byte, b' ' | b'\t')).unwrap_or(rest.len());
    let interpreter = &rest[..end];

    let shown = program.display();
    if interpreter.ends_with(b"\r") {
        let message = format!("{shown} has Windows line endings");
        return Err(rejection(message, format!("sed -i 's/\\r$//' {shown}")));
    }

    let interpreter = PathBuf::from(OsString::from_vec(interpreter.to_vec()));
    if fs::metadata(&interpreter).is_err() {
        let missing = interpreter.as_os_str().as_bytes().escape_ascii().to_string();
        let message = format!("{shown} needs `{missing}`, which does not exist");
        return Err(rejection(message, "install it, or correct the first line"));
    }

    Ok(())
}

/// Reads the first line of `program`, up to `FIRST_LINE_MAX` bytes and without the newline.
fn first_line(program: &Path) -> io::Result<Vec<u8>> {
    let flags = i32::try_from(OFlags::NONBLOCK.bits()).expect("a small flag");
    let file = File::options().read(true).custom_flags(flags).open(program)?;
    let mut line = Vec::new();
    file.take(FIRST_LINE_MAX).read_to_end(&mut line)?;

    let end = line.iter().position(|byte| *byte == b'\n').unwrap_or(line.len());
    line.truncate(end);
    Ok(line)
}

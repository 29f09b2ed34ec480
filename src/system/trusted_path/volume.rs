//! Opens a node's files safely on a volume whose top directory other accounts can change.
//!
//! A container does not choose the owner and the mode of its volume, and often cannot change them.
//! Provisioners of Kubernetes give the top the mode 0777, and `fsGroup` lets a group write to it.
//!
//! Another account can rename the entries of such a directory at any moment, so a check by path
//! would prove nothing about the file that is opened next. Each entry below the top is therefore
//! opened first, without following a link, and its owner and mode are read from the descriptor.

pub mod secret_path;

use std::fs::{self, File};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, Mode, OFlags, StatxAttributes, StatxFlags, openat, statx};
use rustix::io::Errno;

use super::{
    NODE_FILE, Owners, UntrustedPath, check_entry, check_owners_for, inaccessible, rejection,
};

/// Without `NONBLOCK`, opening a named pipe would wait for its other end.
const READING: OFlags =
    OFlags::RDONLY.union(OFlags::NONBLOCK).union(OFlags::NOCTTY).union(OFlags::CLOEXEC);

/// How the top directory of a volume is treated if other accounts can change it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SharedTop {
    Refused,
    Accepted,
}

/// Opens the file or directory at `path` for reading, provided that only `owners` can have written
/// it.
pub fn open(path: &Path, owners: Owners, top: SharedTop) -> Result<File, UntrustedPath> {
    let path = absolute(path);
    match (check_owners_for(&path, owners, NODE_FILE), shared_top_of(&path, owners)) {
        (Ok(()), _) => open_at(CWD, &path, &path, OFlags::empty()),
        (Err(_), Some(directory)) if top == SharedTop::Accepted => {
            open_below(&directory, &path, owners)
        }
        (Err(why), Some(_)) => {
            let advice = format!("{}, or in a container set `may_move`", why.advice);
            Err(UntrustedPath { advice, ..why })
        }
        (Err(why), None) => Err(why),
    }
}

/// Checks that `open` would accept the directory at `path`, even if it has yet to be created.
pub fn check_directory(path: &Path, owners: Owners, top: SharedTop) -> Result<(), UntrustedPath> {
    let path = absolute(path);
    let existing = path.ancestors().find(|it| it.symlink_metadata().is_ok()).unwrap_or(&path);

    // `open` needs the permission to read, which a parent directory need not give.
    check_owners_for(existing, owners, NODE_FILE).or_else(|_| open(existing, owners, top).map(drop))
}

/// Returns the first directory on the way to `path` that accounts other than `owners` can change,
/// if that directory is the top of a volume.
pub fn shared_top_of(path: &Path, owners: Owners) -> Option<PathBuf> {
    let is_trusted = |path: &Path| check_owners_for(path, owners, NODE_FILE).is_ok();
    let path = absolute(path);
    let top = path.ancestors().find(|directory| {
        is_mount_point(directory)
            && !is_trusted(directory)
            && directory.parent().is_some_and(is_trusted)
    });
    top.map(Path::to_owned)
}

fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

pub(super) fn is_mount_point(directory: &Path) -> bool {
    let Ok(own) = fs::symlink_metadata(directory) else { return false };
    if !own.is_dir() {
        return false;
    }

    is_mount_root(CWD, directory)
        || fs::metadata(directory.join("..")).is_ok_and(|parent| parent.dev() != own.dev())
}

/// Returns whether the kernel marks the entry `name` of `directory` as the root of a mount. An empty
/// name stands for `directory` itself. Only Linux 5.8 and later have this mark, which also reveals a
/// bind mount within one file system (statx(2)).
fn is_mount_root(directory: impl AsFd, name: &Path) -> bool {
    let flags = AtFlags::SYMLINK_NOFOLLOW | AtFlags::EMPTY_PATH;
    let status = statx(directory, name, flags, StatxFlags::empty());
    status.is_ok_and(|it| it.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
}

/// Opens `path`, which begins with `top`, one entry at a time, and checks each entry below `top`.
fn open_below(top: &Path, path: &Path, owners: Owners) -> Result<File, UntrustedPath> {
    let mut current = top.to_owned();
    let mut file = open_at(CWD, top, top, OFlags::PATH)?;

    for name in path.strip_prefix(top).expect("`top` is an ancestor") {
        current.push(name);
        file = open_at(&file, name.as_ref(), &current, OFlags::NOFOLLOW)?;
        let meta = file.metadata().map_err(|error| inaccessible(&current, &error, NODE_FILE))?;
        // No group is private here, because it may be the `fsGroup` of other containers.
        check_entry(&current, &meta, owners, |_| false)?;
    }
    Ok(file)
}

/// Opens `name` in `directory`. Errors refer to it as `shown`.
fn open_at(
    directory: impl AsFd,
    name: &Path,
    shown: &Path,
    flags: OFlags,
) -> Result<File, UntrustedPath> {
    match openat(directory, name, READING | flags, Mode::empty()) {
        Ok(descriptor) => Ok(descriptor.into()),
        Err(Errno::LOOP) => Err(rejection(
            format!("{} is a symbolic link on a volume that others can change", shown.display()),
            "put the file itself there",
        )),
        Err(errno) => Err(inaccessible(shown, &errno.into(), NODE_FILE)),
    }
}

//! Resolves the path of a secret file, and checks the entries that lie on a volume whose top other
//! accounts can write (R303). Such an account could otherwise make the path lead to the node's key.
//!
//! Unlike [`super::open`], this module checks nothing outside such a volume, and follows the links
//! of root and of the daemon's user. A mounted Kubernetes Secret needs both:
//!
//! - Each of its files is a link `NAME -> ..data/NAME`, and `..data` is a link to a directory. The
//!   kubelet creates these links as root (pkg/volume/util/atomic_writer.go).
//! - It is a tmpfs of its own, and an `fsGroup` gets no write access to its entries
//!   (pkg/volume/secret/secret.go, pkg/volume/volume_linux.go). The top of a tmpfs is sticky.

use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, Mode, OFlags, openat, readlinkat};
use rustix::io::Errno;

use super::{READING, absolute, is_mount_root};
use crate::trusted_path::{
    LINKS_MAX, Owners, STICKY, WRITABLE_BY_GROUP, WRITABLE_BY_OTHERS, check_entry,
    has_private_group, rejection, reversed_components,
};

/// A path without symbolic links, together with its open directory. Renaming a directory on the
/// path therefore does not change which file is opened.
#[derive(Debug)]
pub struct SecretPath {
    path: PathBuf,
    /// The entries of `path`, beginning with the root directory.
    entries: Vec<Entry>,
    /// Root and the daemon's user.
    owners: Owners,
}

#[derive(Debug)]
struct Entry {
    /// A descriptor with `O_PATH`, which needs no permission to read, and opens no device.
    file: File,
    /// Who can write to the top of the volume on which this entry lies.
    top: TopWriters,
}

/// The accounts that can replace the entries in the top directory of a volume.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum TopWriters {
    /// Only the top's owner, or root's group.
    Owner,
    /// All users on a sticky top, or a group on a volume that is itself a directory for secrets. They
    /// may supply files, but no links.
    Suppliers,
    Others,
}

impl SecretPath {
    /// Follows the symbolic links in `path`. `directories` are the directories for secrets.
    ///
    /// # Errors
    /// Returns the system's error, or one that wraps an `UntrustedPath`.
    pub fn resolve(path: &Path, directories: &[PathBuf], owners: Owners) -> io::Result<Self> {
        let root =
            Entry { file: open_entry(CWD, "/".as_ref(), OFlags::PATH)?, top: TopWriters::Owner };
        let mut resolved = Self { path: "/".into(), entries: vec![root], owners };
        let mut remaining = reversed_components(&absolute(path));
        let mut links = 0;

        while let Some(name) = remaining.pop() {
            if name == ".." {
                resolved.leave();
                continue;
            }
            let Some(target) = resolved.enter(&name, directories)? else { continue };

            links += 1;
            if links > LINKS_MAX {
                return Err(Errno::LOOP.into());
            }
            if target.is_absolute() {
                resolved.path = "/".into();
                resolved.entries.truncate(1);
            }
            remaining.extend(reversed_components(&target));
        }
        Ok(resolved)
    }

    pub fn open(&self) -> io::Result<File> {
        let ([.., directory, _], Some(name)) = (&self.entries[..], self.path.file_name()) else {
            return Err(Errno::ISDIR.into());
        };

        // The entry may have been replaced since `resolve` checked it.
        let file = open_entry(&directory.file, name, READING)?;
        directory.top.check(&self.path, &file.metadata()?, self.owners)?;
        Ok(file)
    }

    /// Appends the entry `name` to the path. If that entry is a symbolic link, returns its target
    /// instead.
    fn enter(&mut self, name: &OsStr, directories: &[PathBuf]) -> io::Result<Option<PathBuf>> {
        let directory = self.entries.last().expect("the root directory is never removed");
        let path = self.path.join(name);
        let file = open_entry(&directory.file, name, OFlags::PATH)?;
        let meta = file.metadata()?;

        // Another device alone does not prove a mount, because any account can create a Btrfs
        // subvolume. It therefore starts the checks, but never ends them.
        let has_new_device = meta.dev() != directory.file.metadata()?.dev();
        let is_top = is_mount_root(&file, Path::new(""))
            || (has_new_device && directory.top == TopWriters::Owner);

        // Only root can mount a volume, so a top may have any owner and mode.
        let top = if meta.is_dir() && is_top {
            TopWriters::of(&path, &meta, directories, self.owners)
        } else {
            directory.top.check(&path, &meta, self.owners)?;
            directory.top
        };

        if meta.is_symlink() {
            let target = readlinkat(&file, "", Vec::new())?;
            return Ok(Some(OsStr::from_bytes(target.as_bytes()).into()));
        }
        self.path = path;
        self.entries.push(Entry { file, top });
        Ok(None)
    }

    fn leave(&mut self) {
        if self.path.pop() {
            self.entries.pop();
        }
    }
}

impl AsRef<Path> for SecretPath {
    fn as_ref(&self) -> &Path {
        &self.path
    }
}

impl TopWriters {
    /// Classifies the top at `path`, whose metadata is `meta`.
    fn of(path: &Path, meta: &Metadata, directories: &[PathBuf], owners: Owners) -> Self {
        // A top that only its owner can write is no more open than an ordinary directory.
        let is_private = |user_id| has_private_group(path, meta, user_id);
        let is_shared = meta.mode() & (WRITABLE_BY_GROUP | WRITABLE_BY_OTHERS) != 0
            && check_entry(path, meta, owners, is_private).is_err();
        if !is_shared {
            let is_open = meta.mode() & STICKY != 0 && meta.mode() & WRITABLE_BY_OTHERS != 0;
            return if is_open { Self::Suppliers } else { Self::Owner };
        }

        let is_for_secrets = directories.iter().any(|directory| directory == path);
        if is_for_secrets && meta.mode() & WRITABLE_BY_OTHERS == 0 {
            Self::Suppliers
        } else {
            Self::Others
        }
    }

    /// Checks the entry at `path`, which lies below such a top.
    fn check(self, path: &Path, meta: &Metadata, owners: Owners) -> io::Result<()> {
        let is_checked = match self {
            Self::Owner => false,
            Self::Suppliers => meta.is_symlink(),
            Self::Others => true,
        };
        if !is_checked {
            return Ok(());
        }

        // The usual advice is `chown`, which would make a planted link trusted.
        check_entry(path, meta, owners, |_| false).map_err(|why| {
            let message = format!("{}, on a volume that others can write", why.message);
            let advice =
                format!("create {} anew as the daemon's user, with umask 077", path.display());
            io::Error::other(rejection(message, advice))
        })
    }
}

fn open_entry(directory: impl AsFd, name: &OsStr, flags: OFlags) -> io::Result<File> {
    let flags = flags | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    Ok(openat(directory, name, flags, Mode::empty())?.into())
}

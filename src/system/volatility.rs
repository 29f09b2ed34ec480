//! Detects whether a directory is stored in memory, in which case its files are lost at a reboot.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::cgroup::{lines, path};

/// The kind of storage that receives a file system's writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Backing {
    Disk,
    Memory,
    /// An overlay file system whose writable layer is outside this mount namespace, as in a
    /// container. The actual storage is unknown.
    HiddenLayer,
}

/// Returns the kind of storage behind `directory`, which must exist.
pub fn backing(directory: &Path) -> io::Result<Backing> {
    let table = fs::read("/proc/self/mountinfo")?;
    Ok(backing_in(&table, &directory.canonicalize()?))
}

/// Like `backing`, but takes the content of /proc/self/mountinfo as `table`.
pub(crate) fn backing_in(table: &[u8], directory: &Path) -> Backing {
    let mounts: Vec<_> = lines(table).filter_map(Mount::parse).collect();

    // A file belongs to the mount with the longest matching mount point. If several mounts share
    // that mount point, the last one hides the others.
    let mount_of = |file: &Path| {
        let above = mounts.iter().filter(|it| file.starts_with(&it.mount_point));
        above.max_by_key(|it| it.mount_point.components().count())
    };

    // Writes to an overlay go to the file system that holds its upper directory.
    let mut mount = mount_of(directory);
    if let Some(upper) = mount.and_then(|it| it.upper.as_ref()) {
        mount = mount_of(upper);
    }

    match mount.map(|it| it.kind) {
        Some(b"tmpfs" | b"ramfs" | b"rootfs") => Backing::Memory,
        // The code above has already followed an overlay to its upper directory. If the result is
        // still an overlay, the mount that really holds the upper directory is invisible to this
        // process.
        Some(b"overlay") => Backing::HiddenLayer,
        _ => Backing::Disk,
    }
}

struct Mount<'a> {
    mount_point: PathBuf,
    /// The file system type, such as `tmpfs`.
    kind: &'a [u8],
    /// The writable upper directory, if this mount is an overlay.
    upper: Option<PathBuf>,
}

impl<'a> Mount<'a> {
    /// Parses one line of the mount table (proc_pid_mountinfo(5)). Its format is `ID PARENT DEVICE
    /// ROOT MOUNT_POINT OPTIONS … - TYPE SOURCE OPTIONS`.
    fn parse(line: &'a [u8]) -> Option<Self> {
        let mut fields = line.split(|byte| *byte == b' ');
        let mount_point = path(fields.nth(4)?);

        // Skip to the `-` separator, because the number of fields before it varies. The remaining
        // fields are `-`, TYPE, SOURCE and OPTIONS. The first `nth(1)` returns TYPE, and the second
        // returns OPTIONS.
        let mut fields = fields.skip_while(|field| *field != b"-");
        let kind = fields.nth(1)?;
        let mut options = fields.nth(1)?.split(|byte| *byte == b',');

        let upper = options.find_map(|it| it.strip_prefix(b"upperdir=")).map(path);
        Some(Self { mount_point, kind, upper })
    }
}

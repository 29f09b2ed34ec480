//! Whether the files of a directory are lost at a reboot.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::cgroup::{lines, path};

/// Where a file system keeps what is written to it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Backing {
    Disk,
    Memory,
    /// An overlay whose upper layer is outside of this mount namespace, as in a container.
    HiddenLayer,
}

/// The backing of `directory`, which has to exist.
pub fn backing(directory: &Path) -> io::Result<Backing> {
    let table = fs::read("/proc/self/mountinfo")?;
    Ok(backing_in(&table, &directory.canonicalize()?))
}

/// The same, from the content of /proc/self/mountinfo.
pub(crate) fn backing_in(table: &[u8], directory: &Path) -> Backing {
    let mounts: Vec<_> = lines(table).filter_map(Mount::parse).collect();
    // Of several mounts at one place, the last is on top.
    let mount_of = |file: &Path| {
        let above = mounts.iter().filter(|it| file.starts_with(&it.place));
        above.max_by_key(|it| it.place.components().count())
    };
    let mut mount = mount_of(directory);
    if let Some(upper) = mount.and_then(|it| it.upper.as_ref()) {
        mount = mount_of(upper);
    }
    match mount.map(|it| it.kind) {
        Some(b"tmpfs" | b"ramfs" | b"rootfs") => Backing::Memory,
        Some(b"overlay") => Backing::HiddenLayer,
        _ => Backing::Disk,
    }
}

struct Mount<'a> {
    place: PathBuf,
    kind: &'a [u8],
    /// Where an overlay writes.
    upper: Option<PathBuf>,
}

impl<'a> Mount<'a> {
    /// `ID PARENT DEVICE ROOT PLACE OPTIONS … - TYPE SOURCE OPTIONS` (proc_pid_mountinfo(5)).
    fn parse(line: &'a [u8]) -> Option<Self> {
        let mut fields = line.split(|byte| *byte == b' ');
        let place = path(fields.nth(4)?);
        let mut fields = fields.skip_while(|field| *field != b"-");
        let kind = fields.nth(1)?;
        let mut options = fields.nth(1)?.split(|byte| *byte == b',');
        let upper = options.find_map(|it| it.strip_prefix(b"upperdir=")).map(path);
        Some(Self { place, kind, upper })
    }
}

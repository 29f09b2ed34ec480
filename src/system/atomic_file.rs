//! Replaces small files atomically: afterwards either the new file is complete and on disk, or the
//! old file is unchanged. The state file has stricter requirements; see the crate `disk`.

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::Path;

/// The mode of files that only their owner may read.
pub const SECRET: u32 = 0o600;

/// Atomically replaces the file at `path` with `bytes`, and gives it `mode` regardless of the
/// umask. Afterwards either the new file is complete and on disk, or the old one is unchanged.
pub fn replace(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    // The temporary file gets a hidden name, so that programs which load every file in a directory,
    // such as service managers, skip it.
    let mut name = OsString::from(".");
    name.push(path.file_name().unwrap_or_default());
    name.push(".unfinished");
    let unfinished = path.with_file_name(name);

    // An interrupted earlier call may have left the temporary file behind.
    match fs::remove_file(&unfinished) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }

    // Only the owner may read the file until it is complete.
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&unfinished)?;
    file.write_all(bytes)?;
    file.set_permissions(Permissions::from_mode(mode))?;
    file.sync_all()?;

    fs::rename(&unfinished, path)?;
    sync(folder_of(path))
}

/// Flushes the directory `folder`, so that created, renamed and removed entries are durable.
pub fn sync(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

/// Returns the directory that contains `path`, which is `.` for a bare file name.
pub fn folder_of(path: &Path) -> &Path {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    parent.unwrap_or(Path::new("."))
}

//! Opens the `env_file` and the `log` of a program, and examines its `dir`, as the current user.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use quorate_settings::env_file::{self, EnvFile};
use quorate_system::atomic_file::folder_of;
use quorate_system::trusted_path::{self, Owners};
use rustix::fs::{Access, Mode, OFlags, access, fcntl_setfl, open, openat};
use rustix::io::Errno;
use rustix::process::geteuid;

use super::DEFINITION;

/// The maximum size of an `env_file`. The kernel accepts no longer variable (execve(2)).
const ENV_FILE_KIB_MAX: u64 = 128;
const LOG_MODE: Mode = Mode::from_raw_mode(0o640);
/// Without `NONBLOCK`, opening a named pipe would wait for its other end.
const ALWAYS: OFlags = OFlags::CLOEXEC.union(OFlags::NOCTTY).union(OFlags::NONBLOCK);

/// Reads the `env_file` at `path`. A variable such as `LD_PRELOAD` runs code, so only the `owners`
/// of a program may be able to change the file.
pub(super) fn read_variables(path: &str, owners: Owners) -> Result<EnvFile, String> {
    // The advice about owners must not be given for a device such as /dev/null.
    if fs::metadata(path).is_ok_and(|it| !it.is_file()) {
        return Err(format!("env_file: {path} is not a regular file; correct {DEFINITION}"));
    }
    trusted_path::check_owners_for(Path::new(path), owners, DEFINITION)
        .map_err(|why| format!("env_file: {why}"))?;
    read_limited(path).map(env_file::parse).map_err(|error| unusable("env_file", path, &error))
}

fn read_limited(path: &str) -> io::Result<Vec<u8>> {
    let file = File::from(open(path, OFlags::RDONLY | ALWAYS, Mode::empty())?);
    let mut bytes = Vec::new();
    let mut limited = file.take(ENV_FILE_KIB_MAX * 1024);
    limited.read_to_end(&mut bytes)?;
    if limited.limit() == 0 {
        return Err(io::Error::other(format!("it must be smaller than {ENV_FILE_KIB_MAX} KiB")));
    }
    Ok(bytes)
}

/// Opens or creates the `log` at `path`.
pub(super) fn open_log(path: &str) -> Result<OwnedFd, String> {
    open_to_append(Path::new(path), OFlags::CREATE).map_err(|error| unusable("log", path, &error))
}

/// Checks that `open_log` would succeed, without creating the file.
pub(super) fn check_log(path: &str) -> Result<(), String> {
    let outcome = match open_to_append(Path::new(path), OFlags::empty()) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            access(folder_of(Path::new(path)), Access::WRITE_OK).map_err(io::Error::from)
        }
        opened => opened.map(drop),
    };
    outcome.map_err(|error| unusable("log", path, &error))
}

fn open_to_append(path: &Path, more: OFlags) -> io::Result<OwnedFd> {
    let flags = OFlags::WRONLY | OFlags::APPEND | ALWAYS | more;
    let log = if geteuid().is_root() && trusted_path::check_owners(path).is_err() {
        open_without_foreign_links(path, flags)?
    } else {
        open(path, flags, LOG_MODE)?
    };

    // Clear `NONBLOCK`, which the program does not expect.
    fcntl_setfl(&log, OFlags::APPEND)?;
    Ok(log)
}

/// Opens `path` without following a symbolic link that another user may have placed. Such a link
/// could make root append to any file.
fn open_without_foreign_links(path: &Path, flags: OFlags) -> io::Result<OwnedFd> {
    let refusal = || io::Error::other("root follows no symbolic link that another user can change");
    let parent = folder_of(path);
    let directory =
        open(parent, OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;

    let resolved = fs::read_link(format!("/proc/self/fd/{}", directory.as_raw_fd()))?;
    if resolved != parent && trusted_path::check_owners(parent).is_err() {
        return Err(refusal());
    }

    let name = path.file_name().ok_or(io::ErrorKind::IsADirectory)?;
    match openat(&directory, name, flags | OFlags::NOFOLLOW, LOG_MODE) {
        Err(Errno::LOOP) => Err(refusal()),
        opened => Ok(opened?),
    }
}

/// Returns a warning if the program runs as root, and another user can put files into its `dir`.
/// An interpreter may load code from there. This is no error, because `dir` may hold only data.
pub(super) fn warning_about_dir(dir: &str) -> Option<String> {
    if !geteuid().is_root() {
        return None;
    }

    // `check_owners` accepts a sticky directory such as /tmp, in which others can still add files.
    let is_shared = |meta: fs::Metadata| {
        let mode = Mode::from_raw_mode(meta.mode());
        mode.contains(Mode::WOTH) || (mode.contains(Mode::WGRP) && meta.gid() != 0)
    };
    let why = match trusted_path::check_owners(Path::new(dir)) {
        Err(untrusted) => untrusted.message,
        Ok(()) if fs::metadata(dir).is_ok_and(is_shared) => {
            format!("other users can create files in {dir}")
        }
        Ok(()) => return None,
    };
    Some(format!(
        "dir: {why}, but the step runs as root, and may load code from there; set `user`, or let \
         only root write to that directory"
    ))
}

/// Returns the error message for `path`, the value of `key`.
pub(super) fn unusable(key: &str, path: &str, error: &io::Error) -> String {
    let remedy = if error.kind() == io::ErrorKind::NotFound {
        "create the directory, or "
    } else if error.kind() == io::ErrorKind::PermissionDenied {
        "give the step's user access, or "
    } else {
        ""
    };
    format!("{key}: cannot use {path}: {error}; {remedy}correct {DEFINITION}")
}

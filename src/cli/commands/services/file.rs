//! Reads, writes and deletes this node's service files, which are in `services/` beside node.yaml.
//!
//! Several commands may run at once. Each checks under a lock that the file still has the text that
//! the command has read. The lock is never held during a prompt or a request to the daemon.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_client::input;
use quorate_runner::files;
use quorate_settings::paths::Paths;
use quorate_settings::{config_files, service};
use quorate_system::atomic_file;
use quorate_system::failure::{Exit, Failure};
use quorate_system::trusted_path::volume::{self, SharedTop};
use quorate_system::trusted_path::{self, Owners};

use crate::daemon_init;
use crate::edit::lock::EditLock;
use crate::terminal::console::Console;

const LOCKED_WITHIN: Duration = Duration::from_secs(30);

/// Whether a service file still had the text on which a change is based.
#[must_use]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileBase {
    Current,
    /// Another command has changed the file first, so this change was not made.
    Outdated,
}

impl FileBase {
    /// Compares the file at `path` with `old`. A missing file counts as empty.
    pub(crate) fn of(path: &Path, old: &str) -> Result<Self, Failure> {
        let text = if path.exists() { input::read(path)? } else { String::new() };
        Ok(if text == old { Self::Current } else { Self::Outdated })
    }

    pub fn require_current(self) -> Result<(), Failure> {
        let why = "the local file has changed since it was shown: repeat the command";
        match self {
            Self::Current => Ok(()),
            Self::Outdated => Err(Failure::new(Exit::TryAgain, why)),
        }
    }
}

/// Locks the directory of the service file at `path` against other commands.
pub(crate) fn lock(path: &Path, console: &mut Console<'_>) -> Option<EditLock> {
    let folder = atomic_file::folder_of(path);
    let lock = EditLock::take_within(folder, LOCKED_WITHIN);
    if lock.is_none() {
        console.note(&format!(
            "warning: another process keeps {} locked: continuing without the lock",
            folder.display()
        ));
    }
    lock
}

/// Returns the path of this node's file for the service `name`. The file does not have to exist.
pub fn file_of(paths: &Paths, name: &str) -> PathBuf {
    files::path_of(&service::directory(&paths.config.path), name)
}

/// Reads the service file at `path`. If the file is missing and `name` is a valid service name, the
/// error says that this node has no such service.
pub(crate) fn read(path: &Path, name: &str) -> Result<String, Failure> {
    if !path.exists() && service::is_name(name) {
        let message = format!("this node has no service {name}: {} does not exist", path.display());
        return Err(Failure::new(Exit::NoInput, message));
    }
    input::read(path)
}

/// Reads this node's file for the service `name`, for a command that runs or rewrites its content.
/// On a volume that others can change, the file must be one that the service runner would accept.
pub(crate) fn read_installed(paths: &Paths, name: &str) -> Result<String, Failure> {
    let path = file_of(paths, name);
    let owners = owners_for_runner(paths);
    if volume::shared_top_of(&path, owners).is_none() || !path.exists() {
        return read(&path, name);
    }

    let file = volume::open(&path, owners, SharedTop::Accepted)
        .map_err(|why| Failure::new(Exit::Permission, why.to_string()))?;
    config_files::text_of(file, &path.display())
}

/// Returns the accounts whose files the service runner of this node trusts.
pub(super) fn owners_for_runner(paths: &Paths) -> Owners {
    const ROOT: u32 = 0;
    if daemon_init::runner_of(paths).is_some() {
        return Owners::RootAnd(ROOT);
    }

    // The daemon starts the runner as its own user, who owns the state directory. That proves
    // nothing if another account could have put the directory there.
    let state = &paths.state_dir.path;
    let of_state = state.metadata().map(|it| Owners::RootAnd(it.uid())).ok();
    let is_credible = |owners: &Owners| trusted_path::check_owners_for(state, *owners, "").is_ok();
    of_state.filter(is_credible).unwrap_or_else(Owners::of_this_process)
}

/// Atomically writes a service file with the permissions `mode`, and creates its directory if
/// necessary. Writes nothing if the file no longer has the text `old`.
pub(crate) fn store(
    path: &Path,
    old: &str,
    text: &str,
    mode: u32,
    console: &mut Console<'_>,
) -> Result<FileBase, Failure> {
    // Set the umask to 022, so that the daemon's user can list a directory that is created below,
    // even if the operator's umask is stricter. The service file itself may hold secrets. It can
    // stay private, because only the service runner reads it, not the daemon.
    rustix::process::umask(rustix::fs::Mode::WGRP | rustix::fs::Mode::WOTH);

    let failed = |error| io_failure("write", path, &error);
    DirBuilder::new()
        .recursive(true)
        .mode(0o755)
        .create(atomic_file::folder_of(path))
        .map_err(failed)?;

    let _lock = lock(path, console);
    let base = FileBase::of(path, old)?;
    if base == FileBase::Current {
        atomic_file::replace(path, text.as_bytes(), mode).map_err(failed)?;
    }
    Ok(base)
}

/// Deletes this node's file for the service `name`. Returns whether the file existed. The caller
/// holds the [`lock`].
pub(crate) fn delete(paths: &Paths, name: &str) -> Result<bool, Failure> {
    let mut existed = false;

    // The service may have two files, `NAME.yaml` and `NAME.yml`. Delete both, or the remaining one
    // would take effect. `file_of` returns the second file once the first is gone.
    for _ in 0..2 {
        let path = file_of(paths, name);
        match fs::remove_file(&path) {
            Ok(()) => existed = true,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(io_failure("delete", &path, &error)),
        }
    }

    Ok(existed)
}

/// Returns the failure of a command that gives up before it has changed anything.
pub(crate) fn unchanged(exit: Exit, why: &str) -> Failure {
    Failure::new(exit, format!("nothing was changed: {why}"))
}

/// Returns the failure for an operation on `path`. `verb` names the operation, such as `write`.
pub(super) fn io_failure(verb: &str, path: &Path, error: &io::Error) -> Failure {
    let is_denied = error.kind() == io::ErrorKind::PermissionDenied;
    let exit = if is_denied { Exit::Permission } else { Exit::CannotCreate };
    let advice = if is_denied { "; run it as root" } else { "" };
    Failure::new(exit, format!("cannot {verb} {}: {error}{advice}", path.display()))
}

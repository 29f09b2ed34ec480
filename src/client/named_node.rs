//! Checks that a daemon is the one whose files the user has named.
//!
//! `--config` and `--state-dir` do not select the control socket, which may belong to another node
//! on this machine. The check compares files rather than names, because the nodes of two clusters
//! on one machine often have the same name.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use quorate_settings::paths::{NamedFiles, ResolvedPath};
use quorate_wire::control::{Request, Response};

use crate::client::{Client, ClientError};

/// Fails unless the daemon at `socket` uses the `named` files. `connect` opens a connection to that
/// daemon. A file that the user may not inspect is no reason to fail.
pub(crate) fn check(
    socket: &ResolvedPath,
    named: &NamedFiles,
    connect: impl FnOnce() -> Result<Client, ClientError>,
) -> Result<(), ClientError> {
    let mut client = connect()?;
    let Response::Files { config, state_dir } = client.call(&Request::Files {})? else {
        return Err(client.unexpected_reply());
    };

    let other_config = named.config.as_ref().filter(|it| is_other_file(&it.path, &config));
    let other_state = named.state_dir.as_ref().filter(|it| is_other_file(&it.path, &state_dir));
    let Some(file) = other_config.or(other_state) else { return Ok(()) };
    Err(ClientError::OtherNode(format!(
        "the daemon at {} (from {}) does not use {} (from {}), so it belongs to another node: \
         name the right daemon with --socket or --home",
        socket.path.display(),
        socket.origin,
        file.path.display(),
        file.origin
    )))
}

/// Returns whether `named` is known to be another file than `used`, which is an absolute path.
fn is_other_file(named: &Path, used: &str) -> bool {
    // The same path matches even if the file has been deleted since the daemon started.
    if std::path::absolute(named).is_ok_and(|named| named.to_string_lossy() == used) {
        return false;
    }

    let identity = |path: &Path| fs::metadata(path).map(|found| (found.dev(), found.ino()));
    match identity(named) {
        Ok(named) => identity(Path::new(used)).ok() != Some(named),
        Err(error) => error.kind() != ErrorKind::PermissionDenied,
    }
}

//! Reads and writes backups, and reads state files that an operator has copied from other nodes. An
//! incomplete or damaged file is rejected.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use quorate_settings::cluster::parse_config;
use quorate_storage::state_file::STATE_FILE_MAX;
use quorate_system::atomic_file;
use quorate_system::failure::{Exit, Failure};
use quorate_wire::backup::Backup;
use quorate_wire::record::{self, RecordError};

use crate::recovery::uptime::UPTIME_BYTES_MAX;

/// The number of bytes at the start of a file that suffice to recognize a backup.
const START_LENGTH: u64 = 64;

/// Reads a backup, or converts a node's state file into one. For a state file, the creation time
/// `made` is empty.
pub(super) fn read(path: &Path) -> Result<Backup, Failure> {
    let failed = |error: io::Error| {
        let exit =
            if error.kind() == io::ErrorKind::NotFound { Exit::NoInput } else { Exit::InputOutput };
        Failure::of_system(exit, &format!("cannot read {}", path.display()), &error)
    };

    let file = File::open(path).map_err(failed)?;
    if !file.metadata().map_err(failed)?.is_file() {
        let message = format!("{} is not a regular file", path.display());
        return Err(Failure::new(Exit::BadData, message));
    }

    let mut bytes = Vec::new();
    // Limit the size of the read. A backup holds the data of a state file and the uptime history.
    // Allow twice their size for the encoding.
    file.take((STATE_FILE_MAX + UPTIME_BYTES_MAX) * 2).read_to_end(&mut bytes).map_err(failed)?;

    if Backup::is_in(&bytes) {
        return Backup::decode(&bytes, &parse_config)
            .map_err(|error| unreadable(path, "backup", &error));
    }
    let (durable, marks) = record::decode_marked(&bytes, &parse_config)
        .map_err(|error| unreadable(path, "state file", &error))?;
    Ok(Backup::of(&durable, &marks, String::new()))
}

fn unreadable(path: &Path, kind: &str, error: &RecordError) -> Failure {
    let why = match error {
        RecordError::NotAState => "it is neither a backup nor a state file of quorate".to_owned(),
        RecordError::NewerVersion(_)
        | RecordError::Truncated
        | RecordError::Corrupt
        | RecordError::Malformed(_) => format!("as a {kind}: {error}; use another file"),
    };
    Failure::new(Exit::BadData, format!("{}: {why}", path.display()))
}

/// Writes the backup `bytes` to `path`, readable only by its owner. An existing file is replaced
/// only if it is empty or an earlier backup. The replacement is atomic: either the complete new
/// file is on disk, or the old file is unchanged.
pub(super) fn write(path: &Path, bytes: &[u8]) -> Result<(), Failure> {
    let failed = |error: io::Error| {
        let what = format!("cannot write {}", path.display());
        Failure::of_system(Exit::CannotCreate, &what, &error)
    };

    if fs::symlink_metadata(path).is_ok_and(|found| !found.is_file()) {
        let message = format!("{} is not a regular file: choose another path", path.display());
        return Err(Failure::new(Exit::CannotCreate, message));
    }

    // Refuse to overwrite an unrelated file. A missing or empty file is fine.
    let mut start = Vec::new();
    match File::open(path).and_then(|file| file.take(START_LENGTH).read_to_end(&mut start)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed(error)),
        Ok(length) if length > 0 && !Backup::is_in(&start) => {
            let message = format!(
                "{} exists and is not a backup; nothing was changed: choose another path",
                path.display()
            );
            return Err(Failure::new(Exit::CannotCreate, message));
        }
        Ok(_) | Err(_) => {}
    }

    atomic_file::replace(path, bytes, atomic_file::SECRET).map_err(failed)
}

//! Reads and creates the administrator's configuration files. node.yaml and cluster.yaml may be in
//! any Unicode encoding, and are read with a size limit. node.yaml is created once and never
//! rewritten.

use std::fmt::Display;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, OpenOptionsExt};
use std::path::Path;

use quorate_system::atomic_file;
use quorate_system::failure::{Exit, Failure};
use rustix::fs::{Access, OFlags};
use rustix::io::Errno;

use crate::ReadError;

/// Returns the text of the file at `path`, or `None` if the file does not exist.
pub fn read_if_there(path: &Path) -> Result<Option<String>, Failure> {
    open_if_there(path)?.map(|file| text_of(file, &path.display())).transpose()
}

/// Opens the file at `path` for [`text_of`]. Returns `None` if the file does not exist.
pub(crate) fn open_if_there(path: &Path) -> Result<Option<File>, Failure> {
    // `O_NONBLOCK` prevents the open from blocking if the path is a FIFO.
    let nonblock = i32::try_from(OFlags::NONBLOCK.bits()).expect("a small flag");
    let file = match OpenOptions::new().read(true).custom_flags(nonblock).open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(cannot_read(&path.display(), &error)),
    };

    let found = file.metadata().map_err(|error| cannot_read(&path.display(), &error))?;
    if found.file_type().is_fifo() && !is_inherited(path) {
        let message = format!("{} is a named pipe: give a file, or `-` for stdin", path.display());
        return Err(Failure::new(Exit::BadData, message));
    }

    // Switch to blocking reads, because the file may be a shell pipe whose writer has not finished
    // yet.
    rustix::fs::fcntl_setfl(&file, OFlags::empty())
        .map_err(|errno| cannot_read(&path.display(), &errno.into()))?;
    Ok(Some(file))
}

/// Reads all text from stdin.
pub fn read_stdin() -> Result<String, Failure> {
    text_of(io::stdin().lock(), &"stdin")
}

/// Returns whether `path` refers to a file descriptor that this process inherited. An inherited
/// pipe already has a writer, so it is safe to read. Reading a named pipe elsewhere could block
/// forever, because a writer might never appear.
fn is_inherited(path: &Path) -> bool {
    path == Path::new("/dev/stdin")
        || path.starts_with("/dev/fd")
        || path.starts_with("/proc/self/fd")
}

/// Reads all text from `input`, which errors refer to as `shown`.
pub fn text_of(input: impl Read, shown: &dyn Display) -> Result<String, Failure> {
    crate::read_text(input, &shown.to_string()).map_err(|error| match error {
        ReadError::Io(error) => cannot_read(shown, &error),
        ReadError::TooLarge(message) => Failure::new(Exit::BadData, message),
        ReadError::Invalid(problem) => Failure::new(Exit::BadData, problem.to_string()),
    })
}

fn cannot_read(shown: &dyn Display, error: &io::Error) -> Failure {
    Failure::of_system(Exit::InputOutput, &format!("cannot read {shown}"), error)
}

/// Creates a world-readable file at `path`, and any missing parent directories. The file must not
/// exist yet.
pub fn create(path: &Path, text: &str) -> Result<(), Failure> {
    write_new(path, text).map_err(|error| cannot_make(path, &error))
}

/// Returns an error if the current user lacks the permission to [`create`] `path`. The error
/// message includes the settings in `text`, so that the user can create the file by hand.
pub fn check_creatable(path: &Path, text: &str) -> Result<(), Failure> {
    // Test the nearest existing directory, because `create` would add the missing ones.
    let Some(folder) = path.ancestors().find(|above| above.is_dir()) else { return Ok(()) };
    let Err(errno) = rustix::fs::access(folder, Access::WRITE_OK) else { return Ok(()) };

    let mut failure = cannot_make(path, &errno.into());
    failure.message.push_str(
        "; nothing was done. In a container, QUORATE_CONFIG must name a file on a volume that its \
         user can write: see containers.md. Elsewhere, write that file as root, and try again:",
    );
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        failure.message.push_str(&format!("\n{line}"));
    }
    Err(failure)
}

fn cannot_make(path: &Path, error: &io::Error) -> Failure {
    Failure::of_system(Exit::CannotCreate, &format!("cannot make {}", path.display()), error)
}

/// Creates the file atomically, because a partial file would be mistaken for the administrator's
/// configuration after a crash.
fn write_new(path: &Path, text: &str) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o755).create(atomic_file::folder_of(path))?;
    if fs::symlink_metadata(path).is_ok() {
        return Err(Errno::EXIST.into());
    }
    // Users in the control socket's group must be able to read the file.
    atomic_file::replace(path, text.as_bytes(), 0o644)
}

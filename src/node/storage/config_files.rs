//! The administrator's files, in any encoding of Unicode. node.yaml and cluster.yaml are read with
//! a size limit; node.yaml is created once and never rewritten.

use std::fmt::Display;
use std::fs::{self, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{FileTypeExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

use quorate_config::settings::{self, ReadError};
use quorate_system::atomic_file;
use quorate_system::failure::{Exit, Failure};
use rustix::fs::{Access, OFlags};

/// The text of `path`, or `None` if it does not exist.
pub(crate) fn read_if_there(path: &Path) -> Result<Option<String>, Failure> {
    // NONBLOCK prevents a FIFO from blocking the open.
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
    // Reading may block, for instance on a program that writes to a pipe of the shell.
    rustix::fs::fcntl_setfl(&file, OFlags::empty())
        .map_err(|errno| cannot_read(&path.display(), &errno.into()))?;
    text_of(file, &path.display()).map(Some)
}

/// The text on stdin.
pub(crate) fn read_stdin() -> Result<String, Failure> {
    text_of(io::stdin().lock(), &"stdin")
}

/// Whether `path` is a file descriptor that this process inherited. It is open already, so opening
/// it does not wait for a writer that never comes.
fn is_inherited(path: &Path) -> bool {
    path == Path::new("/dev/stdin")
        || path.starts_with("/dev/fd")
        || path.starts_with("/proc/self/fd")
}

fn text_of(input: impl Read, shown: &dyn Display) -> Result<String, Failure> {
    settings::read_text(input, &shown.to_string()).map_err(|error| match error {
        ReadError::Io(error) => cannot_read(shown, &error),
        ReadError::TooLarge(message) => Failure::new(Exit::BadData, message),
        ReadError::Invalid(problem) => Failure::new(Exit::BadData, problem.to_string()),
    })
}

fn cannot_read(shown: &dyn Display, error: &io::Error) -> Failure {
    Failure::of_system(Exit::InputOutput, &format!("cannot read {shown}"), error)
}

/// Creates `path`, readable by all, with its directory; it must not exist yet.
pub(crate) fn create(path: &Path, text: &str) -> Result<(), Failure> {
    write_new(path, text).map_err(|error| cannot_make(path, &error))
}

/// Fails if this user could not [`create`] `path`, and then shows the settings in `text`.
pub(crate) fn check_creatable(path: &Path, text: &str) -> Result<(), Failure> {
    let Some(folder) = path.ancestors().find(|above| above.is_dir()) else { return Ok(()) };
    let Err(errno) = rustix::fs::access(folder, Access::WRITE_OK) else { return Ok(()) };
    let mut failure = cannot_make(path, &errno.into());
    failure.message.push_str("; nothing was done. Write that file as root, and try again:");
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        failure.message.push_str(&format!("\n{line}"));
    }
    Err(failure)
}

fn cannot_make(path: &Path, error: &io::Error) -> Failure {
    Failure::of_system(Exit::CannotCreate, &format!("cannot make {}", path.display()), error)
}

fn write_new(path: &Path, text: &str) -> io::Result<()> {
    let folder = atomic_file::folder_of(path);
    fs::create_dir_all(folder)?;
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o644).open(path)?;
    // The umask of a service would hide it from the members of the socket's group.
    let readable = file.set_permissions(fs::Permissions::from_mode(0o644));
    let written = readable.and_then(|()| file.write_all(text.as_bytes()));
    if let Err(error) = written.and_then(|()| file.sync_all()) {
        // Half a file would be taken for the administrator's. If it cannot be removed, reading it
        // reports the problem.
        fs::remove_file(path).ok();
        return Err(error);
    }
    atomic_file::sync(folder)
}

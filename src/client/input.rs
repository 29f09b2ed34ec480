//! Reads a file named on the command line, or standard input.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use quorate_settings::{ConfigError, ReadError};
use quorate_system::failure::{Exit, Failure};
use rustix::fs::{Mode, OFlags};

/// Returns the name that messages use for `file`.
pub fn name_of(file: &Path) -> String {
    match file.as_os_str() == "-" {
        true => "standard input".to_owned(),
        false => file.display().to_string(),
    }
}

/// Returns the text of `file`, or of standard input if `file` is `-`. Only regular files are
/// accepted, because reading a FIFO or a device may block or never end.
pub fn read(file: &Path) -> Result<String, Failure> {
    text(reader(file)?, &name_of(file))
}

/// Opens `file` for reading, with the same rules as [`read`].
pub fn reader(file: &Path) -> Result<Box<dyn Read>, Failure> {
    if file.as_os_str() == "-" {
        return Ok(Box::new(io::stdin().lock()));
    }

    let name = file.display().to_string();
    let file = open(file).map_err(|error| cannot_read(&name, &error))?;
    if !file.metadata().map_err(|error| cannot_read(&name, &error))?.is_file() {
        let message = format!("{name} is not a regular file: name one, or - for standard input");
        return Err(Failure::new(Exit::NoInput, message));
    }

    Ok(Box::new(file))
}

/// Opens `file` read-only. `NONBLOCK` keeps the call from blocking on a FIFO, and has no effect on
/// regular files.
fn open(file: &Path) -> io::Result<File> {
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC | OFlags::NOCTTY;
    Ok(File::from(rustix::fs::open(file, flags, Mode::empty())?))
}

fn text(source: impl Read, name: &str) -> Result<String, Failure> {
    quorate_settings::read_text(source, name).map_err(|error| match error {
        ReadError::Io(error) => cannot_read(name, &error),
        ReadError::TooLarge(message) => Failure::new(Exit::BadData, message),
        ReadError::Invalid(problem) => config_failure(problem),
    })
}

/// Converts `problem` into a failure with the exit code for an invalid configuration.
pub fn config_failure(problem: ConfigError) -> Failure {
    Failure::new(Exit::Config, problem.to_string())
}

pub fn cannot_read(name: &str, error: &io::Error) -> Failure {
    let is_denied = error.kind() == io::ErrorKind::PermissionDenied;
    let exit = if is_denied { Exit::Permission } else { Exit::NoInput };
    Failure::new(exit, format!("cannot read {name}: {error}"))
}

/// Converts an error in cluster.yaml or a service file into a failure with the exit code for bad
/// data.
pub fn invalid(problem: ConfigError) -> Failure {
    Failure::new(Exit::BadData, problem.to_string())
}

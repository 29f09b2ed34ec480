//! Reads a file that a command line names, or standard input.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use quorate_config::settings::{self, ConfigError, ReadError};
use quorate_system::failure::{Exit, Failure};
use rustix::fs::{Mode, OFlags};

/// The name of `file` in messages.
pub fn name_of(file: &Path) -> String {
    match file.as_os_str() == "-" {
        true => "standard input".to_owned(),
        false => file.display().to_string(),
    }
}

/// The text of `file`, or of standard input for `-`. Only regular files are read: others may block,
/// or never end.
pub fn read(file: &Path) -> Result<String, Failure> {
    text(reader(file)?, &name_of(file))
}

/// Opens what [`read`] reads.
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

/// NONBLOCK keeps a FIFO from blocking us; it has no effect on regular files.
fn open(file: &Path) -> io::Result<File> {
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC | OFlags::NOCTTY;
    Ok(File::from(rustix::fs::open(file, flags, Mode::empty())?))
}

fn text(source: impl Read, name: &str) -> Result<String, Failure> {
    settings::read_text(source, name).map_err(|error| match error {
        ReadError::Io(error) => cannot_read(name, &error),
        ReadError::TooLarge(message) => Failure::new(Exit::BadData, message),
        ReadError::Invalid(problem) => unfit(problem),
    })
}

pub(crate) fn unfit(problem: ConfigError) -> Failure {
    Failure::new(Exit::Config, problem.to_string())
}

pub fn cannot_read(name: &str, error: &io::Error) -> Failure {
    let is_denied = error.kind() == io::ErrorKind::PermissionDenied;
    let exit = if is_denied { Exit::Permission } else { Exit::NoInput };
    Failure::new(exit, format!("cannot read {name}: {error}"))
}

/// The error for an invalid cluster.yaml.
pub fn invalid(problem: ConfigError) -> Failure {
    Failure::new(Exit::BadData, problem.to_string())
}

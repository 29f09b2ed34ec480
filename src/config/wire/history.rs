//! Event history on disk: two files with one event of `quorate events --json` per line, the older
//! file first.
//! Reads all intact lines and counts the others. Only the daemon writes.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use rustix::fs::OFlags;
use serde::{Deserialize, Serialize};

use crate::wire::control::{EventReport, SCHEMA};

/// The current file, in the state directory.
pub const FILE: &str = "history.log";
/// The previous file: the current one is renamed to it when full.
pub const OLDER_FILE: &str = "history.log.1";
/// Largest size of each file, in bytes.
pub const FILE_BYTES_MAX: u64 = 256 << 10;
/// Most that is read of a file which something else has enlarged, in bytes.
const READ_BYTES_MAX: u64 = FILE_BYTES_MAX * 2;

/// The events in the files.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct EventLog {
    /// Every event, oldest first.
    pub events: Vec<EventReport>,
    /// Number of damaged lines: truncated by a crash, or not ours.
    pub unreadable: u64,
}

impl EventLog {
    /// Reads the files in `directory`.
    pub fn read(directory: &Path) -> io::Result<Self> {
        // Open the newer one first: if it is renamed meanwhile, it is still read once.
        let newer = open(&directory.join(FILE))?;
        let older = open(&directory.join(OLDER_FILE))?;
        let same = match (&newer, &older) {
            (Some(newer), Some(older)) => identity(newer)? == identity(older)?,
            (None, None) => return Err(io::ErrorKind::NotFound.into()),
            (Some(_), None) | (None, Some(_)) => false,
        };
        let mut log = Self::default();
        let older = if same { None } else { older };
        for file in [older, newer].into_iter().flatten() {
            let mut bytes = Vec::new();
            file.take(READ_BYTES_MAX).read_to_end(&mut bytes)?;
            log.add(&bytes);
        }
        Ok(log)
    }

    /// Adds the lines of one file. An incomplete last line may still be in the process of being
    /// written.
    pub fn add(&mut self, bytes: &[u8]) {
        let mut lines = bytes.split(|byte| *byte == b'\n').peekable();
        while let Some(line) = lines.next() {
            match event_of(line) {
                Some(event) => self.events.push(event),
                None if line.is_empty() || lines.peek().is_none() => {}
                None => self.unreadable += 1,
            }
        }
    }
}

/// The event on a line; none if it has a later schema or contains control characters.
fn event_of(line: &[u8]) -> Option<EventReport> {
    let event: EventReport = serde_json::from_slice(line).ok()?;
    let words = [&event.time, &event.node, &event.code, &event.level.to_string(), &event.message];
    let is_plain = words.into_iter().chain(&event.reason).all(is_plain)
        && event.refusals.iter().all(|(node, why)| is_plain(node) && is_plain(why))
        && event
            .change
            .iter()
            .flat_map(|change| [&change.from, &change.to])
            .flatten()
            .all(is_plain);
    (event.schema == SCHEMA && is_plain).then_some(event)
}

fn is_plain(text: &impl AsRef<str>) -> bool {
    !text.as_ref().chars().any(char::is_control)
}

/// None if there is no such file. Does not follow a symlink, or block on a FIFO.
fn open(path: &Path) -> io::Result<Option<File>> {
    let flags = (OFlags::NOFOLLOW | OFlags::NONBLOCK).bits().cast_signed();
    match File::options().read(true).custom_flags(flags).open(path) {
        Ok(file) if file.metadata()?.is_file() => Ok(Some(file)),
        Ok(_) => Err(io::Error::other("not a regular file")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn identity(file: &File) -> io::Result<(u64, u64)> {
    use std::os::unix::fs::MetadataExt;
    let found = file.metadata()?;
    Ok((found.dev(), found.ino()))
}

/// A period with one master, or with none, `quorate history --json`: one object per line, the
/// newest last.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ReignReport {
    /// Always [`SCHEMA`].
    pub schema: u32,
    /// `master`: that node was master, as far as this one knew; `no-master`: this node knew of
    /// none; `not-watched`: its daemon was not running.
    pub kind: String,
    /// For `master`: its name.
    pub master: Option<String>,
    /// For `master`: its term.
    pub term: Option<u64>,
    /// Start, wall-clock time.
    pub from: String,
    /// End, wall-clock time; null if it has not ended.
    pub until: Option<String>,
    /// Duration, up to now if it has not ended.
    pub lasted_ms: u64,
    /// False if this node did not see its start or its end: the master fell silent or crashed, or
    /// this daemon was killed.
    pub exact: bool,
    /// The reason code for its start.
    pub began: String,
    /// The reason code for its end; null if it has not ended.
    pub ended: Option<String>,
}

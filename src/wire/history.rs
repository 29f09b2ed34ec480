//! Reads a node's event history from disk. Only the daemon writes the history.
//!
//! The history consists of a current file and an older, rotated file. Each line is one event in the
//! format of `quorate events --json`. Damaged lines are skipped and counted.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;

use rustix::fs::OFlags;
use serde::{Deserialize, Serialize};

use crate::control::{CauseReport, EventReport, SCHEMA};

/// The name of the current history file in the state directory.
pub const FILE: &str = "history.log";
/// The name to which the current file is renamed when it is full.
pub const OLDER_FILE: &str = "history.log.1";
/// The maximum size of each file, in bytes.
pub const FILE_BYTES_MAX: u64 = 256 << 10;
/// The maximum number of bytes that are read from one file, in case another program has enlarged
/// it.
const READ_BYTES_MAX: u64 = FILE_BYTES_MAX * 2;

/// The events that were read from the history files.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct EventLog {
    /// Every event, oldest first.
    pub events: Vec<EventReport>,
    /// The number of lines that could not be decoded, because a crash truncated them or another
    /// program wrote them.
    pub unreadable: u64,
}

impl EventLog {
    /// Reads both history files in `directory`. Fails with `NotFound` if neither exists.
    pub fn read(directory: &Path) -> io::Result<Self> {
        // The daemon may rotate the files between the two `open` calls, by renaming the newer file
        // to the older one. Open the newer file first, so that its events are not missed if that
        // happens. After such a rotation the older file has the same events, which must be read
        // only once.
        let newer = open(&directory.join(FILE))?;
        let older = open(&directory.join(OLDER_FILE))?;
        let is_rotated = match (&newer, &older) {
            (Some(newer), Some(older)) => is_rotated(newer, older)?,
            (None, None) => return Err(io::ErrorKind::NotFound.into()),
            (Some(_), None) | (None, Some(_)) => false,
        };

        let mut log = Self::default();
        let newer = if is_rotated { None } else { newer };
        for file in [older, newer].into_iter().flatten() {
            let mut bytes = Vec::new();
            file.take(READ_BYTES_MAX).read_to_end(&mut bytes)?;
            log.add(&bytes);
        }
        Ok(log)
    }

    /// Adds the events in `bytes`, the contents of one file. An incomplete last line does not count
    /// as damaged, because the daemon may still be writing it.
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

/// Decodes one line as an event. Returns `None` if the line is invalid, has another schema version,
/// or contains control characters.
pub fn event_of(line: &[u8]) -> Option<EventReport> {
    let event: EventReport = serde_json::from_slice(line).ok()?;
    (event.schema == SCHEMA && is_plain_event(&event)).then_some(event)
}

/// Whether the texts of `event` that are displayed are free of control characters.
fn is_plain_event(event: &EventReport) -> bool {
    let level = event.level.to_string();
    let mut texts = vec![&event.time, &event.node, &event.code, &level, &event.message];
    texts.extend(&event.reason);
    for (node, why) in &event.refusals {
        texts.extend([node, why]);
    }
    if let Some(change) = &event.change {
        texts.extend(&change.from);
        texts.extend(&change.to);
    }

    !texts.iter().any(|text| text.chars().any(char::is_control))
}

/// Opens the regular file at `path`, or returns `None` if it does not exist. Does not follow a
/// symlink, and does not block on a FIFO.
fn open(path: &Path) -> io::Result<Option<File>> {
    let flags = (OFlags::NOFOLLOW | OFlags::NONBLOCK).bits().cast_signed();
    match File::options().read(true).custom_flags(flags).open(path) {
        Ok(file) if file.metadata()?.is_file() => Ok(Some(file)),
        Ok(_) => Err(io::Error::other("not a regular file")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns whether `newer` has become the file `older`. A rotation first renames the file, and then
/// replaces it by a copy that also has earlier events about masters.
fn is_rotated(newer: &File, older: &File) -> io::Result<bool> {
    let newer = newer.metadata()?;
    let older = older.metadata()?;
    Ok(newer.nlink() == 0 || (newer.dev(), newer.ino()) == (older.dev(), older.ino()))
}

/// A period during which the cluster had one particular master, or none. `quorate history --json`
/// prints one such object per line, oldest first.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ReignReport {
    /// Always [`SCHEMA`].
    pub schema: u32,
    /// The kind of period. `master` means that this node knew of a master, `no-master` that it knew
    /// of none, and `not-watched` that its daemon was not running.
    pub kind: String,
    /// The name of the master, if `kind` is `master`.
    pub master: Option<String>,
    /// The term of the master, if `kind` is `master`.
    pub term: Option<u64>,
    /// The wall-clock time at which the period started.
    pub from: String,
    /// The wall-clock time at which the period ended, or null if it has not ended.
    pub until: Option<String>,
    /// The length of the period in milliseconds, up to the present if it has not ended.
    pub lasted_ms: u64,
    /// Whether this node knows exactly when the period started and ended. It is false if the master
    /// stopped responding or crashed, or if this node's daemon was killed.
    pub exact: bool,
    /// The code of the reason why the period started.
    pub began: String,
    /// The code of the reason why the period ended, or null if it has not ended.
    pub ended: Option<String>,
    /// Why the master has stopped, if this node saw that. On the other nodes, `ended` says only how
    /// they learned of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<CauseReport>,
    /// The data that this master is known to have lacked when it took over. Absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss: Option<String>,
}

//! The acting log: an audit log that records when this node acted as master.
//!
//! The log has one line for each start, extension and end of acting, timestamped with
//! `CLOCK_BOOTTIME`. It serves as evidence that no two nodes acted at the same time. Writing the
//! log never delays the node.
//!
//! ```text
//! BOOT_NS      EVENT  TERM UNTIL_NS     NODE  PID   KEY=VALUE...
//! 100000000000 open   0    0            alpha 4711  boot=0c9f… time=2027-01-15T08:00:00.123Z
//! 103000000000 begin  7    106000000000 alpha 4711
//! 103500000000 extend 7    106500000000 alpha 4711
//! 104000000000 end    7    104000000000 alpha 4711
//! ```
//!
//! The events have these meanings:
//!
//! - `begin` and `extend`: the node may claim to be master until `UNTIL_NS`, or until the next line
//!   of the same process if that comes first. The limit is needed because a killed daemon writes no
//!   `end`.
//! - `end`: the node has stopped acting.
//! - `release`: a new daemon has found all processes of a killed daemon dead. Acting in that term
//!   has ended by this time at the latest.
//! - `lost`: lines were dropped because the queue was full. The line gives their number.
//! - `open`: a daemon has opened the log.
//! - `continue`: like `open`, but the process is still the same. If the file is renamed or removed,
//!   as by logrotate, the daemon starts a new file at the same path with this line.
//!
//! A `begin` has the time at which acting was allowed. An `end` is timestamped after acting was
//! forbidden and the last program of the term had exited. The log may therefore overstate the time
//! of acting, but never understates it.
//!
//! Readers must skip events and `KEY=VALUE` pairs that they do not know.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use log::Level;
use quorate_protocol::types::{Moment, NodeId, Term};
use quorate_system::clock;
use quorate_system::failure::{Exit, Failure};
use quorate_system::logger::repeated;
use rustix::fs::{FileType, Mode, OFlags};

use crate::events::async_writer::{self, LineFormat, LineWriter, Writer};

/// The handle through which the driver appends lines to the acting log.
#[derive(Clone, Debug)]
pub struct ActingLog {
    node: NodeId,
    line_writer: LineWriter,
}

/// Formats the line that reports how many lines are missing from the acting log.
struct ActingLogFormat {
    node: NodeId,
}

impl LineFormat for ActingLogFormat {
    fn name(&self) -> &'static str {
        "the acting log"
    }

    fn report_lost(&self, lost: u64) -> String {
        line(clock::now().boot_ns, "lost", Term(0), 0, &self.node, &format!(" count={lost}"))
    }
}

/// Opens the acting log of `node` at `path` for appending, and creates the file if it does not
/// exist.
///
/// # Errors
/// Fails if `path` is not a regular file or cannot be opened. This is an error because an audit log
/// that is configured but not written would be worse than none.
pub fn open(path: &Path, node: &NodeId) -> Result<(ActingLog, Writer<LogFile>), Failure> {
    let file = LogFile { file: open_file(path)?, path: path.to_owned(), node: node.clone() };
    let has_lines = file.file.metadata().is_ok_and(|metadata| metadata.len() > 0);

    // If an earlier daemon has written to the file, its last line may be incomplete.
    let (log, writer) = into(file, node);
    let writer = if has_lines { writer.with_leading_newline() } else { writer };

    log.put(clock::now().boot_ns, "open", Term(0), 0, &origin());
    Ok((log, writer))
}

fn open_file(path: &Path) -> Result<File, Failure> {
    let what = format!("cannot open the acting log {}", path.display());
    let to_failure = |error: io::Error| Failure::of_system(Exit::CannotCreate, &what, &error);

    // NONBLOCK prevents a FIFO from blocking the open; regular files ignore it.
    let flags = OFlags::WRONLY | OFlags::APPEND | OFlags::CREATE;
    let flags = flags | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let mode = Mode::RUSR | Mode::WUSR | Mode::RGRP;
    let file = rustix::fs::open(path, flags, mode).map_err(|errno| to_failure(errno.into()))?;

    let stat = rustix::fs::fstat(&file).map_err(|errno| to_failure(errno.into()))?;
    if !FileType::from_raw_mode(stat.st_mode).is_file() {
        return Err(Failure::new(Exit::CannotCreate, format!("{what}: it is not a regular file")));
    }
    Ok(File::from(file))
}

/// The acting log's file. It is reopened automatically after log rotation.
#[derive(Debug)]
pub struct LogFile {
    file: File,
    path: PathBuf,
    node: NodeId,
}

impl LogFile {
    /// Opens a new file at the log's path if the current file has been renamed or removed, as by
    /// logrotate. If the new file cannot be opened, lines keep going to the old file.
    fn follow_path(&mut self) {
        let file_id = |metadata: fs::Metadata| (metadata.dev(), metadata.ino());

        // If the open file cannot be identified, a rotation cannot be detected.
        let Ok(open_id) = self.file.metadata().map(file_id) else { return };
        let id_at_path = fs::symlink_metadata(&self.path).map(file_id).ok();
        if id_at_path == Some(open_id) {
            return;
        }

        match self.start_new_file() {
            Ok(file) => self.file = file,
            Err(failure) => {
                let consequence = "still writing to the renamed or removed file";
                repeated(Level::Error, format!("{failure}: {consequence}"));
            }
        }
    }

    /// Opens a new file at the log's path after a log rotation. Its first line is the event
    /// `continue`, which shows that the same process is still logging.
    fn start_new_file(&self) -> Result<File, Failure> {
        let first_line = line(clock::now().boot_ns, "continue", Term(0), 0, &self.node, &origin());
        let mut file = open_file(&self.path)?;

        let what = format!("cannot write to the acting log {}", self.path.display());
        file.write_all(first_line.as_bytes())
            .map_err(|error| Failure::of_system(Exit::InputOutput, &what, &error))?;
        Ok(file)
    }
}

impl Write for LogFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.follow_path();
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// Creates an acting log for `node` that writes to `file`. The caller must run the returned writer.
pub fn into<F: Write>(file: F, node: &NodeId) -> (ActingLog, Writer<F>) {
    let (line_writer, writer) = async_writer::into(file, ActingLogFormat { node: node.clone() });
    (ActingLog { node: node.clone(), line_writer }, writer)
}

impl ActingLog {
    /// Logs that the node may act in `term` from `at` until `until`. This must be called before the
    /// node is allowed to act.
    pub fn begin(&self, at: Moment, term: Term, until: Moment) {
        self.put(at.boot_ns, "begin", term, until.boot_ns, "");
    }

    /// Logs that at the time `at`, the deadline for acting has moved to `until`. The new deadline
    /// may be later or earlier than the old one.
    pub fn extend(&self, at: Moment, term: Term, until: Moment) {
        self.put(at.boot_ns, "extend", term, until.boot_ns, "");
    }

    /// Logs that the node had stopped acting in `term` by the time `at`.
    pub fn end(&self, at: Moment, term: Term) {
        self.put(at.boot_ns, "end", term, at.boot_ns, "");
    }

    /// Logs that the previous daemon process and all its programs were dead by the time `at`.
    /// `term` is the term in which that daemon acted as master.
    pub fn release(&self, at: Moment, term: Term) {
        self.put(at.boot_ns, "release", term, at.boot_ns, "");
    }

    /// Waits up to `timeout` for all queued lines to be written.
    pub fn flush(&self, timeout: Duration) {
        self.line_writer.flush(timeout);
    }

    fn put(&self, boot_ns: u64, event: &str, term: Term, until_ns: u64, more: &str) {
        self.line_writer.put(line(boot_ns, event, term, until_ns, &self.node, more));
    }
}

/// Formats one line of the log. `more` holds additional `KEY=VALUE` pairs, each with a leading
/// space.
fn line(boot_ns: u64, event: &str, term: Term, until_ns: u64, node: &NodeId, more: &str) -> String {
    let pid = std::process::id();
    format!("{boot_ns} {event} {} {until_ns} {node} {pid}{more}\n", term.0)
}

/// Returns the boot id and the wall-clock time as `KEY=VALUE` pairs.
///
/// The boot id is needed because timestamps from different boots cannot be compared. The wall-clock
/// time is for human readers.
fn origin() -> String {
    let boot = clock::boot_id().unwrap_or_else(|| "unknown".to_owned());
    format!(" boot={boot} time={}", clock::wall_text())
}

//! The acting log: a line for every begin, extension and end of acting, stamped with
//! CLOCK_BOOTTIME, as evidence that no two nodes acted at the same time. Writing it never delays
//! the node, and missing lines are reported.
//!
//! ```text
//! BOOT_NS      EVENT  TERM UNTIL_NS     NODE  PID   KEY=VALUE...
//! 100000000000 open   0    0            alpha 4711  boot=0c9f… time=2027-01-15T08:00:00.123Z
//! 103000000000 begin  7    106000000000 alpha 4711
//! 103500000000 extend 7    106500000000 alpha 4711
//! 104000000000 end    7    104000000000 alpha 4711
//! ```
//!
//! After a `begin` or `extend`, the node may say that it is master until UNTIL_NS or until the next
//! line of its process, whichever comes first: a killed daemon writes no `end`. A `begin` has the
//! time at which acting was allowed. An `end` has a time after acting was forbidden and the last
//! program under mastership was gone. The log therefore shows too much acting rather than too
//! little. `lost` counts lines that were dropped because the queue was full. Readers skip events
//! and pairs that they do not know.
//!
//! The next daemon writes a `release` when it has found everything of a killed one dead. Acting in
//! that term ends then at the latest.
//!
//! If the file was renamed or removed, as by logrotate, the next line goes to a new file at the
//! same path. That begins with a line like `open`, but named `continue`: the process is the same.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use log::Level;
use quorate_protocol::types::{Moment, NodeId, Term};
use quorate_system::clock;
use quorate_system::failure::{Exit, Failure};
use rustix::fs::{FileType, Mode, OFlags};

use crate::events::async_writer::{self, LineFormat, LineWriter, Writer};
use crate::events::logger::repeated;

/// The driver's end of the log.
#[derive(Clone, Debug)]
pub struct ActingLog {
    node: NodeId,
    line_writer: LineWriter,
}

/// The format of the log, and of its gaps.
struct Acting {
    node: NodeId,
}

impl LineFormat for Acting {
    fn name(&self) -> &'static str {
        "the acting log"
    }

    fn report_lost(&self, lost: u64) -> String {
        line(clock::now().boot_ns, "lost", Term(0), 0, &self.node, &format!(" count={lost}"))
    }
}

/// Opens the acting log of `node` at `path` for appending; creates it if it does not exist.
///
/// # Errors
/// It is not a regular file, or the system refuses. An audit log that was configured and is not
/// written would be worse than none.
pub fn open(path: &Path, node: &NodeId) -> Result<(ActingLog, Writer<LogFile>), Failure> {
    let file = LogFile { file: open_file(path)?, path: path.to_owned(), node: node.clone() };
    let has_lines = file.file.metadata().is_ok_and(|found| found.len() > 0);
    let (log, writer) = into(file, node);
    let writer = if has_lines { writer.after_another() } else { writer };
    log.put(clock::now().boot_ns, "open", Term(0), 0, &origin());
    Ok((log, writer))
}

fn open_file(path: &Path) -> Result<File, Failure> {
    let what = format!("cannot open the acting log {}", path.display());
    let refused = |error: io::Error| Failure::of_system(Exit::CannotCreate, &what, &error);
    // NONBLOCK prevents a FIFO from blocking the open; regular files ignore it.
    let flags = OFlags::WRONLY | OFlags::APPEND | OFlags::CREATE;
    let flags = flags | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let mode = Mode::RUSR | Mode::WUSR | Mode::RGRP;
    let file = rustix::fs::open(path, flags, mode).map_err(|errno| refused(errno.into()))?;
    let found = rustix::fs::fstat(&file).map_err(|errno| refused(errno.into()))?;
    if !FileType::from_raw_mode(found.st_mode).is_file() {
        return Err(Failure::new(Exit::CannotCreate, format!("{what}: it is not a regular file")));
    }
    Ok(File::from(file))
}

/// The file at the path of the log, also after that was rotated.
#[derive(Debug)]
pub struct LogFile {
    file: File,
    path: PathBuf,
    node: NodeId,
}

impl LogFile {
    /// Opens a new file if the path no longer names the open one. If that fails, lines still go to
    /// the old one.
    fn follow_path(&mut self) {
        let place = |found: fs::Metadata| (found.dev(), found.ino());
        let open = self.file.metadata().map(place).ok();
        if open.is_none() || open == fs::symlink_metadata(&self.path).map(place).ok() {
            return;
        }
        let first = line(clock::now().boot_ns, "continue", Term(0), 0, &self.node, &origin());
        let opened = open_file(&self.path).and_then(|mut file| {
            let what = format!("cannot write to the acting log {}", self.path.display());
            let written = file.write_all(first.as_bytes());
            written
                .map_err(|error| Failure::of_system(Exit::InputOutput, &what, &error))
                .map(|()| file)
        });
        match opened {
            Ok(file) => self.file = file,
            Err(failure) => {
                let consequence = "still writing to the renamed or removed file";
                repeated(Level::Error, format!("{failure}: {consequence}"));
            }
        }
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

/// An acting log of `node` that is written to `file`.
pub fn into<F: Write>(file: F, node: &NodeId) -> (ActingLog, Writer<F>) {
    let (line_writer, writer) = async_writer::into(file, Acting { node: node.clone() });
    (ActingLog { node: node.clone(), line_writer }, writer)
}

impl ActingLog {
    /// From `at` on, the node may act in `term` until `until`. Must be called before it may.
    pub fn begin(&self, at: Moment, term: Term, until: Moment) {
        self.put(at.boot_ns, "begin", term, until.boot_ns, "");
    }

    /// From `at` on, the end is `until`, which may be later or earlier than before.
    pub fn extend(&self, at: Moment, term: Term, until: Moment) {
        self.put(at.boot_ns, "extend", term, until.boot_ns, "");
    }

    /// At `at`, the node could no longer act in `term`.
    pub fn end(&self, at: Moment, term: Term) {
        self.put(at.boot_ns, "end", term, at.boot_ns, "");
    }

    /// At `at`, the earlier process that acted in `term` was dead, with all that it ran.
    pub fn release(&self, at: Moment, term: Term) {
        self.put(at.boot_ns, "release", term, at.boot_ns, "");
    }

    /// Waits until everything so far is written, at most `timeout`.
    pub fn flush(&self, timeout: Duration) {
        self.line_writer.flush(timeout);
    }

    fn put(&self, boot_ns: u64, event: &str, term: Term, until_ns: u64, more: &str) {
        self.line_writer.put(line(boot_ns, event, term, until_ns, &self.node, more));
    }
}

fn line(boot_ns: u64, event: &str, term: Term, until_ns: u64, node: &NodeId, more: &str) -> String {
    let pid = std::process::id();
    format!("{boot_ns} {event} {} {until_ns} {node} {pid}{more}\n", term.0)
}

/// Timestamps of two boots cannot be compared, and people need the time of day.
fn origin() -> String {
    let boot = clock::boot_id().unwrap_or_else(|| "unknown".to_owned());
    format!(" boot={boot} time={}", clock::wall_text())
}

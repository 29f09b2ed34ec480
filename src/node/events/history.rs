//! The event history: events worth keeping for weeks, in two files of limited size in the state
//! directory. See [`quorate_config::wire::history`] for the reader. The files are not flushed to disk: after
//! a power failure the latest lines may be missing, and the protocol does not depend on them.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::fd::OwnedFd;

use quorate_config::wire::codes::Code;
use quorate_config::wire::control::EventReport;
use quorate_config::wire::history::{FILE, FILE_BYTES_MAX, OLDER_FILE};
use quorate_protocol::types::{NodeId, Term};
use rustix::fs::{FileType, Mode, OFlags, fstat, openat, renameat};

use crate::events::async_writer::{self, LineFormat, LineWriter, Writer};
use crate::events::{DaemonEvent, Stamp, report};

/// Longer messages are cut, so that no line takes a large part of a file.
const MESSAGE_CHARS_MAX: usize = 1000;

/// The sending end of the history.
#[derive(Clone, Debug)]
pub struct History(LineWriter);

impl History {
    /// Never blocks.
    pub fn keep(&self, event: &EventReport) {
        self.0.put(line(event));
    }

    /// The writer, for callers that wait for it.
    pub fn line_writer(&self) -> &LineWriter {
        &self.0
    }
}

/// The history of `node` in the state directory `directory`. The writing thread opens the files
/// when the first line arrives.
pub fn of(node: &NodeId, directory: OwnedFd) -> (History, Writer<Pages>) {
    into(Pages { directory, page: None }, node)
}

/// The history of `node`, written to `file`.
pub fn into<F: Write>(file: F, node: &NodeId) -> (History, Writer<F>) {
    let (line_writer, writer) = async_writer::into(file, HistoryFormat { node: node.clone() });
    (History(line_writer), writer)
}

/// The format of the history, and of its gaps.
struct HistoryFormat {
    node: NodeId,
}

impl LineFormat for HistoryFormat {
    fn name(&self) -> &'static str {
        FILE
    }

    fn report_lost(&self, lost: u64) -> String {
        let daemon_event = DaemonEvent::new(
            Code::EventsLost,
            format!("{lost} events are missing here: they could not be written"),
        );
        let stamp = Stamp { time: quorate_system::clock::wall_text(), uptime_ms: 0 };
        line(&EventReport { lost, ..report(daemon_event, &self.node, Term(0), stamp) })
    }
}

fn line(event: &EventReport) -> String {
    // Control characters are replaced, since a terminal would obey them.
    let plain = event.message.chars().map(|c| if c.is_control() { ' ' } else { c });
    let message = plain.take(MESSAGE_CHARS_MAX).collect();
    let event = &EventReport { message, ..event.clone() };
    let text = serde_json::to_string(event).expect("an event has string keys only");
    format!("{text}\n")
}

/// The two files: the newer one is written until it is full, then it replaces the older one.
#[derive(Debug)]
pub struct Pages {
    directory: OwnedFd,
    page: Option<Page>,
}

/// The newer file.
#[derive(Debug)]
struct Page {
    file: File,
    bytes: u64,
    /// Whether the next write begins a line.
    is_line_start: bool,
}

impl Write for Pages {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // If the file was removed, a new one is created.
        let mut page = self.page.take().filter(Page::is_there);
        let begins_line = bytes.starts_with(b"\n") || page.as_ref().is_none_or(|p| p.is_line_start);
        let mut open = match page.take() {
            Some(page) => page,
            None => Page::open(&self.directory)?,
        };
        if begins_line && !open.has_room(bytes) {
            renameat(&self.directory, FILE, &self.directory, OLDER_FILE)?;
            open = Page::open(&self.directory)?;
        }
        self.page.insert(open).write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Page {
    /// Opens the newer file for appending; creates it if it does not exist.
    fn open(directory: &OwnedFd) -> io::Result<Self> {
        // NONBLOCK prevents a FIFO from blocking the open; regular files ignore it.
        let flags = OFlags::RDWR | OFlags::APPEND | OFlags::CREATE | OFlags::CLOEXEC;
        let flags = flags | OFlags::NOFOLLOW | OFlags::NONBLOCK;
        let mode = Mode::RUSR | Mode::WUSR | Mode::RGRP;
        let file = openat(directory, FILE, flags, mode)?;
        let found = fstat(&file)?;
        if !FileType::from_raw_mode(found.st_mode).is_file() {
            return Err(io::Error::other("it is not a regular file"));
        }
        let mut file = File::from(file);
        let mut last = [b'\n'];
        if found.st_size > 0 {
            file.seek(SeekFrom::End(-1))?;
            file.read_exact(&mut last)?;
        }
        let bytes = u64::try_from(found.st_size).unwrap_or(0);
        let mut page = Self { file, bytes, is_line_start: true };
        if last != *b"\n" {
            // An earlier process ended in the middle of a line.
            page.write(b"\n")?;
        }
        Ok(page)
    }

    fn is_there(&self) -> bool {
        fstat(&self.file).is_ok_and(|found| found.st_nlink > 0)
    }

    fn has_room(&self, line: &[u8]) -> bool {
        let length = u64::try_from(line.len()).unwrap_or(u64::MAX);
        self.bytes == 0 || self.bytes.saturating_add(length) <= FILE_BYTES_MAX
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.file.write(bytes)?;
        self.bytes += u64::try_from(written).unwrap_or(0);
        self.is_line_start = bytes[..written].last().is_none_or(|last| *last == b'\n');
        Ok(written)
    }
}

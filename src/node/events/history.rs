//! The event history, which keeps important events for weeks in two files of limited size in the
//! state directory.
//!
//! See [`quorate_wire::history`] for the reader. The files are not flushed to disk, so the
//! latest lines may be missing after a power failure. The election protocol does not depend on
//! them.

mod rotation;

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::fd::OwnedFd;

use quorate_protocol::types::{NodeId, Term};
use quorate_storage::daemon_event::DaemonEvent;
use quorate_wire::codes::Code;
use quorate_wire::control::EventReport;
use quorate_wire::history::{FILE, FILE_BYTES_MAX};
use rustix::fs::{FileType, Mode, OFlags, fstat, openat};

use crate::events::async_writer::{self, LineFormat, LineWriter, Writer};
use crate::events::{Stamp, report};

/// The length at which messages are truncated, so that no single line fills a large part of a file.
const MESSAGE_CHARS_MAX: usize = 1000;
/// The permissions of both files.
const FILE_MODE: Mode = Mode::RUSR.union(Mode::WUSR).union(Mode::RGRP);

/// The handle through which events are queued for the history.
#[derive(Clone, Debug)]
pub struct History(LineWriter);

impl History {
    /// Queues `event` for the history file. Never blocks.
    pub fn keep(&self, event: &EventReport) {
        self.0.put(line(event));
    }

    /// Returns the underlying queue, so that a caller can flush it.
    pub fn line_writer(&self) -> &LineWriter {
        &self.0
    }
}

/// Creates the event history of `node` in the state directory `directory`. The writer thread opens
/// the file when the first event arrives.
pub fn of(node: &NodeId, directory: OwnedFd) -> (History, Writer<Pages>) {
    into(Pages { directory, page: None }, node)
}

/// Creates an event history for `node` that writes to `file`.
pub fn into<F: Write>(file: F, node: &NodeId) -> (History, Writer<F>) {
    let (line_writer, writer) = async_writer::into(file, HistoryFormat { node: node.clone() });
    (History(line_writer), writer)
}

/// Formats the line that reports how many events are missing from the history.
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

/// Formats `event` as one line of JSON.
fn line(event: &EventReport) -> String {
    // Replace control characters, because a terminal that displays the message would interpret
    // them.
    let plain = event.message.chars().map(|c| if c.is_control() { ' ' } else { c });
    let message = plain.take(MESSAGE_CHARS_MAX).collect();

    let event = &EventReport { message, ..event.clone() };
    let text = serde_json::to_string(event).expect("an event has string keys only");
    format!("{text}\n")
}

/// The two files of the history. Events are appended to the newer file. When that is full, it
/// replaces the older file, and a new one is started. The last events about masters are carried
/// over, because outages of checks can fill both files within days.
#[derive(Debug)]
pub struct Pages {
    directory: OwnedFd,
    /// The newer file, once it has been opened.
    page: Option<Page>,
}

/// The history file to which events are currently appended.
#[derive(Debug)]
struct Page {
    file: File,
    /// The current size of the file.
    bytes: u64,
    /// Whether the next write begins a line.
    is_line_start: bool,
}

impl Write for Pages {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // If the open file has been deleted, drop it, so that a new one is created below.
        let page = self.page.take().filter(Page::still_exists);

        // `bytes` starts a new line if the previous write ended with a newline, or if `bytes`
        // begins with one.
        let is_at_line_start = page.as_ref().is_none_or(|page| page.is_line_start);
        let begins_line = bytes.starts_with(b"\n") || is_at_line_start;

        let mut open = match page {
            Some(page) => page,
            None => Page::open(&self.directory)?,
        };

        // Rotate only at the start of a line, so that no event is split between the two files.
        if begins_line && !open.has_room(bytes) {
            rotation::rotate(&self.directory)?;
            open = Page::open(&self.directory)?;
        }

        self.page.insert(open).write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Page {
    /// Opens the newer history file for appending, and creates it if it does not exist.
    fn open(directory: &OwnedFd) -> io::Result<Self> {
        // NONBLOCK prevents a FIFO from blocking the open; regular files ignore it.
        let flags = OFlags::RDWR | OFlags::APPEND | OFlags::CREATE | OFlags::CLOEXEC;
        let flags = flags | OFlags::NOFOLLOW | OFlags::NONBLOCK;
        let file = openat(directory, FILE, flags, FILE_MODE)?;

        let stat = fstat(&file)?;
        if !FileType::from_raw_mode(stat.st_mode).is_file() {
            return Err(io::Error::other("it is not a regular file"));
        }

        // Read the last byte. An empty file counts as ending in a newline.
        let mut file = File::from(file);
        let mut last_byte = *b"\n";
        if stat.st_size > 0 {
            file.seek(SeekFrom::End(-1))?;
            file.read_exact(&mut last_byte)?;
        }

        let bytes = u64::try_from(stat.st_size).unwrap_or(0);
        let mut page = Self { file, bytes, is_line_start: true };
        if last_byte != *b"\n" {
            // An earlier process left an incomplete last line, so terminate that line.
            page.write(b"\n")?;
        }
        Ok(page)
    }

    /// Returns whether the file still has a name, that is, whether it has not been deleted.
    fn still_exists(&self) -> bool {
        fstat(&self.file).is_ok_and(|stat| stat.st_nlink > 0)
    }

    /// Returns whether `line` fits into the file. An empty file accepts a line of any length.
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

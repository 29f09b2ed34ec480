//! The logger of the daemon and of the service runner, which writes one line per message to stderr.
//!
//! A line is plain text or JSON, and has a journald priority prefix if stderr is the journal.
//!
//! Logging never blocks: lines wait in a bounded queue for a single writer thread. If a full pipe
//! blocks that thread, further lines are dropped, and their number is logged later (F58).

use std::io::{self, Write};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded};
use log::{Level, LevelFilter, Log, Metadata, Record};
use quorate_protocol::types::NodeId;
use rustix::io::Errno;
use serde::Serialize;

use crate::log_throttle::LogThrottle;
use crate::poll::{Deadline, Interest, wait};
use crate::{clock, journal};

/// The maximum number of lines in the queue.
const LINES_MAX: usize = 1024;
/// How long `write_now` waits for stderr to accept a message.
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum number of bytes per write to stderr. A pipe that polls as writable accepts this many
/// without blocking.
const PIECE_BYTES: usize = 512;

/// The format of a log line.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Shape {
    /// Plain text: the time, the level, the node and the message.
    Text,
    /// A priority prefix such as `<3>`, followed by the message. The journal adds the time, and the
    /// systemd unit identifies the node.
    Journal,
    /// One JSON object.
    Json,
}

/// A message to the writer thread.
enum Line {
    /// A complete line, including its newline.
    Text(String),
    /// A request to reply on this channel once all earlier lines are written.
    Flush(Sender<()>),
}

/// The logger behind the `log` macros.
struct Backend {
    node: NodeId,
    lines: Sender<Line>,
    /// The number of lines that were dropped and have not been reported yet.
    dropped: AtomicU64,
    is_json: AtomicBool,
    /// Whether stderr is connected to the systemd journal.
    is_journal: bool,
    repeats: Repeats,
}

static BACKEND: OnceLock<Backend> = OnceLock::new();

/// The receiving end of the queue, which writes the lines to stderr on its own thread.
pub struct Writer(Receiver<Line>);

/// Installs the logger for `node`, and returns the writer. Lines stay in the queue until the caller
/// runs the writer. A second call does nothing and returns `None`.
pub fn start(node: &NodeId, level: LevelFilter, is_json: bool) -> Option<Writer> {
    let (lines, receiver) = bounded(LINES_MAX);
    let backend = Backend {
        node: node.clone(),
        lines,
        dropped: AtomicU64::new(0),
        is_json: AtomicBool::new(is_json),
        is_journal: journal::is_stderr(),
        repeats: Repeats::default(),
    };

    BACKEND.set(backend).ok()?;
    log::set_logger(BACKEND.get()?).ok()?;
    log::set_max_level(level);
    Some(Writer(receiver))
}

/// Changes the log level and the format of the running logger.
pub fn change(level: LevelFilter, is_json: bool) {
    if let Some(backend) = BACKEND.get() {
        backend.is_json.store(is_json, Relaxed);
        log::set_max_level(level);
    }
}

/// Logs `message` at most once an hour, together with the number of suppressed repetitions. Use
/// this for errors that a loop would otherwise log over and over.
///
/// Repetitions are recognized by their text, so `message` should name the node and the reason.
pub fn repeated(level: Level, message: String) {
    let due = match BACKEND.get() {
        Some(backend) => backend.repeats.due(message),
        None => Some(message),
    };
    if let Some(message) = due {
        log::log!(level, "{message}");
    }
}

/// Tracks the messages that `repeated` has logged recently.
#[derive(Debug)]
pub(crate) struct Repeats(LogThrottle<String>);

impl Default for Repeats {
    fn default() -> Self {
        Self(LogThrottle::about_reasons())
    }
}

impl Repeats {
    /// Returns the text to log for `message`, or `None` if the same message was logged recently.
    /// Each distinct message is throttled separately.
    pub(crate) fn due(&self, message: String) -> Option<String> {
        match self.0.admit(message.clone())? {
            0 => Some(message),
            suppressed => {
                Some(format!("{message} ({suppressed} more times since this was last written)"))
            }
        }
    }
}

/// Waits up to `timeout` for all queued lines to be written. Call this before the process exits.
///
/// The timeout is needed because stderr may be a pipe that is never read.
pub fn flush(timeout: Duration) {
    let Some(backend) = BACKEND.get() else { return };
    let (done, written) = bounded(1);
    if backend.lines.send_timeout(Line::Flush(done), timeout).is_ok() {
        // Ignore a timeout, because the caller proceeds in either case.
        written.recv_timeout(timeout).ok();
    }
}

/// Writes `message` to stderr immediately, bypassing the queue and the log level. Commands use this
/// for their errors and notes.
///
/// The message is lost if stderr is closed, or is not read within a second.
pub fn write_now(message: &str) {
    let text = match BACKEND.get() {
        Some(backend) if backend.is_json.load(Relaxed) => {
            line(Shape::Json, &clock::wall_text(), Level::Error, &backend.node, message)
        }
        Some(_) | None => format!("quorate: {message}\n"),
    };
    write_unqueued(&journal::for_stderr(Level::Error, &text));
}

/// Writes a log line of `node` immediately, as text and whatever the log level. This is for a daemon
/// that has no node.yaml yet, and therefore no logger.
pub fn log_before_start(level: Level, node: &NodeId, message: &str) {
    let shape = if journal::is_stderr() { Shape::Journal } else { Shape::Text };
    write_unqueued(&line(shape, &clock::wall_text(), level, node, message));
}

fn write_unqueued(text: &str) {
    // Write in small pieces, so that a full pipe cannot block this thread beyond the deadline.
    let stderr = io::stderr();
    let deadline = Deadline::after(WRITE_TIMEOUT);
    let mut rest = text.as_bytes();
    while !rest.is_empty() {
        let is_writable = wait(&stderr, Interest::Writing, deadline).unwrap_or(false);
        if !is_writable {
            return;
        }

        let piece = &rest[..rest.len().min(PIECE_BYTES)];
        match rustix::io::write(&stderr, piece) {
            Ok(written) => rest = &rest[written..],
            Err(Errno::INTR | Errno::AGAIN) if !deadline.has_passed() => {}
            // stderr is closed, or the deadline has passed.
            Err(_) => return,
        }
    }
}

impl Writer {
    /// Writes lines until the process ends.
    pub fn run(self) {
        let stderr = io::stderr();
        for line in self.0 {
            match line {
                // Ignore write errors, because there is nowhere left to report them.
                Line::Text(text) => drop(stderr.lock().write_all(text.as_bytes())),
                // Tell the caller of `flush` that its lines are written. It may have timed out
                // already, so ignore an error.
                Line::Flush(done) => drop(done.try_send(())),
            }
            report_lost();
        }
    }
}

/// Logs how many lines were dropped since the last report, if any.
fn report_lost() {
    let Some(backend) = BACKEND.get() else { return };
    let dropped = backend.dropped.swap(0, Relaxed);
    if dropped > 0 {
        log::warn!("{dropped} log lines were dropped: stderr was not read fast enough");
    }
}

impl Log for Backend {
    // Accept every record, because the `log` macros have already filtered by level.
    fn enabled(&self, _: &Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &Record<'_>) {
        let message = record.args().to_string();
        let line = line(self.shape(), &clock::wall_text(), record.level(), &self.node, &message);

        // Every line for the journal needs a priority prefix such as `<3>`. `Shape::Journal` has
        // one already, but a JSON line does not.
        let needs_priority_prefix = self.is_journal && self.shape() == Shape::Json;
        let line =
            if needs_priority_prefix { journal::marked(record.level(), &line) } else { line };

        if self.lines.try_send(Line::Text(line)).is_err() {
            self.dropped.fetch_add(1, Relaxed);
        }
    }

    fn flush(&self) {}
}

impl Backend {
    fn shape(&self) -> Shape {
        match (self.is_json.load(Relaxed), self.is_journal) {
            (true, _) => Shape::Json,
            (false, true) => Shape::Journal,
            (false, false) => Shape::Text,
        }
    }
}

/// One line of the log, when node.yaml has `log: {format: json}`.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LogLine<'a> {
    /// The wall-clock time in UTC, as RFC 3339 with milliseconds.
    time: &'a str,
    /// `error`, `warn`, `info`, `debug` or `trace`.
    level: &'a str,
    /// The name of the node that logged the message.
    node: &'a str,
    /// A human-readable description of what happened, and what to do about it.
    message: &'a str,
}

/// Formats one log line, including its newline. Control characters in `message` are replaced or
/// escaped, so that they cannot forge another line.
pub fn line(shape: Shape, time: &str, level: Level, node: &NodeId, message: &str) -> String {
    match shape {
        Shape::Text => format!("{time} {level:<5} {node} {}\n", one_line(message)),
        Shape::Journal => journal::marked(level, &format!("{}\n", one_line(message))),
        Shape::Json => {
            let level = level.as_str().to_ascii_lowercase();
            let line = LogLine { time, level: &level, node: node.as_str(), message };
            let json = serde_json::to_string(&line).expect("four texts are always JSON");
            format!("{json}\n")
        }
    }
}

/// Replaces all control characters, including newlines, by spaces.
fn one_line(message: &str) -> String {
    message.chars().map(|c| if c.is_control() { ' ' } else { c }).collect()
}

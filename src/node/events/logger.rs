//! The log: one line per message on stderr, as text, as JSON, or with journald's priority if stderr
//! is the journal. Logging never blocks: lines wait in a bounded queue for one writer thread. If a
//! full pipe blocks that thread, lines are dropped and counted, and the number is logged (F58).

use std::io::{self, Write};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded};
use log::{Level, LevelFilter, Log, Metadata, Record};
use quorate_protocol::types::NodeId;
use quorate_system::clock;
use quorate_system::journal;
use quorate_system::poll::{Deadline, Interest, wait};
use rustix::io::Errno;
use serde::Serialize;

use crate::rate_limit::LogThrottle;

/// How many lines may wait for the writer.
const LINES_MAX: usize = 1024;
/// How long one message of a command may take to be written.
const SAID_WITHIN: Duration = Duration::from_secs(1);
/// How many bytes a pipe that is ready for writing accepts without blocking.
const PIECE_BYTES: usize = 512;

/// The format of the lines.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Shape {
    /// Time, level, node, message.
    Text,
    /// `<3>` and the message: the journal adds the time, and the unit identifies the node.
    Journal,
    /// One JSON object.
    Json,
}

/// A message to the writer thread.
enum Line {
    /// A complete line, with its end.
    Text(String),
    /// A request to reply once everything before it is written.
    Flush(Sender<()>),
}

/// The only backend of the `log` macros.
struct Backend {
    node: NodeId,
    lines: Sender<Line>,
    dropped: AtomicU64,
    is_json: AtomicBool,
    is_journal: bool,
    repeats: Repeats,
}

static BACKEND: OnceLock<Backend> = OnceLock::new();

/// The writing end, which runs on a thread of its own.
pub struct Writer(Receiver<Line>);

/// Sets up the `log` macros for `node`. Lines wait until the writer runs. A second call changes
/// nothing and returns no writer.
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

/// Changes the level and the format.
pub fn change(level: LevelFilter, is_json: bool) {
    if let Some(backend) = BACKEND.get() {
        backend.is_json.store(is_json, Relaxed);
        log::set_max_level(level);
    }
}

/// Logs a message that a loop would repeat: `message`, which contains the node and the reason, once
/// an hour, with the number of repetitions since.
pub fn repeated(level: Level, message: String) {
    let due = match BACKEND.get() {
        Some(backend) => backend.repeats.due(message),
        None => Some(message),
    };
    if let Some(message) = due {
        log::log!(level, "{message}");
    }
}

/// Repeated messages that were logged recently.
#[derive(Debug)]
pub(crate) struct Repeats(LogThrottle<String>);

impl Default for Repeats {
    fn default() -> Self {
        Self(LogThrottle::about_reasons())
    }
}

impl Repeats {
    /// The line for `message`, if it is due. Other messages in between make no difference.
    pub(crate) fn due(&self, message: String) -> Option<String> {
        match self.0.admit(message.clone())? {
            0 => Some(message),
            suppressed => {
                Some(format!("{message} ({suppressed} more times since this was last written)"))
            }
        }
    }
}

/// Waits until everything so far is written, at most `timeout`. Used before the process ends, with
/// a limit, since stderr may be a pipe that is never read.
pub fn flush(timeout: Duration) {
    let Some(backend) = BACKEND.get() else { return };
    let (done, written) = bounded(1);
    if backend.lines.send_timeout(Line::Flush(done), timeout).is_ok() {
        // Whether it was written or timed out makes no difference to the caller.
        written.recv_timeout(timeout).ok();
    }
}

/// Writes `message` at once, bypassing the queue and the log level: the error of a command, or a
/// note. It is lost if stderr is closed, or not read within a second.
pub(crate) fn write_now(message: &str) {
    let backend = BACKEND.get().filter(|backend| backend.is_json.load(Relaxed));
    let text = match backend {
        Some(Backend { node, .. }) => {
            line(Shape::Json, &clock::wall_text(), Level::Error, node, message)
        }
        None => format!("quorate: {message}\n"),
    };
    let text = journal::for_stderr(Level::Error, &text);
    let stderr = io::stderr();
    let deadline = Deadline::after(SAID_WITHIN);
    let mut rest = text.as_bytes();
    while !rest.is_empty() && matches!(wait(&stderr, Interest::Writing, deadline), Ok(true)) {
        let piece = &rest[..rest.len().min(PIECE_BYTES)];
        match rustix::io::write(&stderr, piece) {
            Ok(written) => rest = &rest[written..],
            Err(Errno::INTR | Errno::AGAIN) if !deadline.has_passed() => {}
            // stderr is closed.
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
                // A failure to write the log cannot be logged.
                Line::Text(text) => drop(stderr.lock().write_all(text.as_bytes())),
                Line::Flush(done) => drop(done.try_send(())),
            }
            report_lost();
        }
    }
}

/// Reports how many lines were dropped, as soon as there is room again.
fn report_lost() {
    let Some(backend) = BACKEND.get() else { return };
    let dropped = backend.dropped.swap(0, Relaxed);
    if dropped > 0 {
        log::warn!("{dropped} log lines were dropped: stderr was not read fast enough");
    }
}

impl Log for Backend {
    fn enabled(&self, _: &Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &Record<'_>) {
        let message = record.args().to_string();
        let line = line(self.shape(), &clock::wall_text(), record.level(), &self.node, &message);
        let is_bare = self.is_journal && self.shape() == Shape::Json;
        let line = if is_bare { journal::marked(record.level(), &line) } else { line };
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

/// One line of the log with `log: {format: json}` in node.yaml.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LogLine<'a> {
    /// The wall clock: RFC 3339 with milliseconds, UTC.
    time: &'a str,
    /// `error`, `warn`, `info`, `debug` or `trace`.
    level: &'a str,
    /// This node.
    node: &'a str,
    /// What happened, and what to do, for people.
    message: &'a str,
}

/// One line with its end. Control characters in `message` cannot forge another line.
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

fn one_line(message: &str) -> String {
    message.chars().map(|c| if c.is_control() { ' ' } else { c }).collect()
}

//! Writes lines to a file on a thread of its own, for callers that must not wait for a disk. If the
//! queue is full, lines are dropped, and their number is written as soon as there is room again.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, bounded};

/// How many lines may wait for the writer.
pub(crate) const LINES_MAX: usize = 1024;
/// How often the writer tries to report lost lines if no new ones arrive.
const OWN_UP_AGAIN: Duration = Duration::from_secs(1);

/// A message to the writer.
#[derive(Debug)]
enum Line {
    /// A complete line, with its end.
    Text(String),
    /// A request to reply once everything before it is written.
    Flush(Sender<()>),
    /// No line arrived; lost lines may be reported now.
    None,
}

/// What a file contains, and how it reports missing lines.
pub(crate) trait LineFormat: Send {
    /// A name for people, such as `the acting log`.
    fn name(&self) -> &'static str;

    /// The line, with its end, that reports `lost` missing lines before it.
    fn report_lost(&self, lost: u64) -> String;
}

/// The sending end.
#[derive(Clone, Debug)]
pub struct LineWriter {
    lines: Sender<Line>,
    lost: Arc<AtomicU64>,
}

/// The writing end, which runs on a thread of its own.
pub struct Writer<F> {
    file: F,
    matter: Box<dyn LineFormat>,
    lines: Receiver<Line>,
    lost: Arc<AtomicU64>,
    /// Whether the file may end in an incomplete line.
    is_torn: bool,
    has_complained: bool,
}

pub(crate) fn into<F: Write>(
    file: F,
    matter: impl LineFormat + 'static,
) -> (LineWriter, Writer<F>) {
    let (sender, lines) = bounded(LINES_MAX);
    let lost = Arc::new(AtomicU64::new(0));
    let line_writer = LineWriter { lines: sender, lost: Arc::clone(&lost) };
    let matter = Box::new(matter);
    (line_writer, Writer { file, matter, lines, lost, is_torn: false, has_complained: false })
}

impl LineWriter {
    /// Queues one line, with its end. If the queue is full, the line is counted as lost.
    pub fn put(&self, text: String) {
        if self.lines.try_send(Line::Text(text)).is_err() {
            self.lost.fetch_add(1, SeqCst);
        }
    }

    /// Waits until everything so far is written, at most `timeout`.
    pub fn flush(&self, timeout: Duration) {
        let (done, written) = bounded(1);
        if self.lines.send_timeout(Line::Flush(done), timeout).is_ok() {
            // What is not written by then is lost with the process, as after a crash.
            written.recv_timeout(timeout).ok();
        }
    }
}

impl<F: Write> Writer<F> {
    /// The same, for a file in which an earlier process may have left an incomplete last line.
    pub(crate) fn after_another(mut self) -> Self {
        self.is_torn = true;
        self
    }

    /// Writes lines until all senders are gone.
    pub fn run(mut self) {
        while let Some(line) = self.next() {
            match line {
                Line::Text(text) => self.write(&text),
                // The sender may have stopped waiting.
                Line::Flush(done) => drop(done.try_send(())),
                Line::None => {}
            }
            self.report_lost();
        }
    }

    /// The next message; none once all senders are gone.
    fn next(&self) -> Option<Line> {
        if self.lost.load(SeqCst) == 0 {
            return self.lines.recv().ok();
        }
        match self.lines.recv_timeout(OWN_UP_AGAIN) {
            Ok(line) => Some(line),
            Err(RecvTimeoutError::Timeout) => Some(Line::None),
            Err(RecvTimeoutError::Disconnected) => None,
        }
    }

    fn write(&mut self, text: &str) {
        if let Err(error) = self.try_write(text) {
            self.lost.fetch_add(1, SeqCst);
            self.log_failure(&error);
        }
    }

    fn try_write(&mut self, text: &str) -> io::Result<()> {
        let start = if self.is_torn { "\n" } else { "" };
        self.is_torn = true;
        self.file.write_all(format!("{start}{text}").as_bytes())?;
        self.is_torn = false;
        Ok(())
    }

    /// Reports how many lines are missing, as soon as that can be written.
    fn report_lost(&mut self) {
        let lost = self.lost.swap(0, SeqCst);
        if lost == 0 {
            return;
        }
        let text = self.matter.report_lost(lost);
        if self.try_write(&text).is_err() {
            self.lost.fetch_add(lost, SeqCst);
        }
    }

    /// Logs a failure once: otherwise a full disk would fill the log, too.
    fn log_failure(&mut self, error: &io::Error) {
        if !self.has_complained {
            self.has_complained = true;
            let name = self.matter.name();
            log::error!("cannot write {name}; dropping lines and counting them: {error}");
        }
    }
}

//! Writes lines to a file on a separate thread, for callers that must not wait for the disk.
//!
//! If the queue is full, lines are dropped. The number of dropped lines is written to the file as
//! soon as possible.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, bounded};

/// The maximum number of lines in the queue.
pub(crate) const LINES_MAX: usize = 1024;
/// The interval at which the writer retries reporting lost lines while no new lines arrive.
const REPORT_LOST_EVERY: Duration = Duration::from_secs(1);

/// A message to the writer thread.
#[derive(Debug)]
enum Line {
    /// A complete line, including its newline.
    Text(String),
    /// A request to reply on this channel once all earlier lines are written.
    Flush(Sender<()>),
    /// The wait for a line has timed out. This gives the writer a chance to report lost lines.
    Timeout,
}

/// Describes a kind of log file: its name, and how missing lines are reported in it.
pub(crate) trait LineFormat: Send {
    /// Returns the name of the file for error messages, such as `the acting log`.
    fn name(&self) -> &'static str;

    /// Returns a line, including its newline, which reports that `lost` lines are missing before
    /// it.
    fn report_lost(&self, lost: u64) -> String;
}

/// The handle through which callers queue lines for the writer thread.
#[derive(Clone, Debug)]
pub struct LineWriter {
    lines: Sender<Line>,
    /// The number of lines that were dropped and have not been reported yet.
    lost: Arc<AtomicU64>,
}

/// The receiving end of the queue, which writes the lines to the file on its own thread.
pub struct Writer<F> {
    file: F,
    line_format: Box<dyn LineFormat>,
    lines: Receiver<Line>,
    /// The number of unreported lost lines, shared with `LineWriter`.
    lost: Arc<AtomicU64>,
    /// Whether the file may end in an incomplete line.
    is_torn: bool,
    /// Whether a write error has been logged already.
    has_logged_failure: bool,
}

/// Creates a queue of lines for `file`. The caller must run the returned `Writer` on its own
/// thread.
pub(crate) fn into<F: Write>(
    file: F,
    line_format: impl LineFormat + 'static,
) -> (LineWriter, Writer<F>) {
    let (sender, lines) = bounded(LINES_MAX);
    let lost = Arc::new(AtomicU64::new(0));
    let line_writer = LineWriter { lines: sender, lost: Arc::clone(&lost) };
    let line_format = Box::new(line_format);
    (
        line_writer,
        Writer { file, line_format, lines, lost, is_torn: false, has_logged_failure: false },
    )
}

impl LineWriter {
    /// Queues `text`, which must be one line including its newline. If the queue is full, the line
    /// is dropped and counted as lost.
    pub fn put(&self, text: String) {
        if self.lines.try_send(Line::Text(text)).is_err() {
            self.lost.fetch_add(1, SeqCst);
        }
    }

    /// Waits up to `timeout` for all queued lines to be written.
    pub fn flush(&self, timeout: Duration) {
        let (done, written) = bounded(1);
        if self.lines.send_timeout(Line::Flush(done), timeout).is_ok() {
            // Ignore a timeout. Any lines that are still unwritten when the process exits are lost,
            // just as they would be in a crash.
            written.recv_timeout(timeout).ok();
        }
    }
}

impl<F: Write> Writer<F> {
    /// Makes the writer start with a newline, because an earlier process may have left an
    /// incomplete last line in the file.
    pub(crate) fn with_leading_newline(mut self) -> Self {
        self.is_torn = true;
        self
    }

    /// Writes lines until all senders are gone.
    pub fn run(mut self) {
        while let Some(line) = self.next() {
            match line {
                Line::Text(text) => self.write(&text),
                // Tell the caller of `flush` that its lines are written. It may have timed out
                // already, so ignore an error.
                Line::Flush(done) => drop(done.try_send(())),
                Line::Timeout => {}
            }
            self.report_lost();
        }
    }

    /// Waits for the next message. Returns `None` once all senders have been dropped.
    fn next(&self) -> Option<Line> {
        // A timeout is only needed while lost lines still have to be reported.
        if self.lost.load(SeqCst) == 0 {
            return self.lines.recv().ok();
        }

        match self.lines.recv_timeout(REPORT_LOST_EVERY) {
            Ok(line) => Some(line),
            Err(RecvTimeoutError::Timeout) => Some(Line::Timeout),
            Err(RecvTimeoutError::Disconnected) => None,
        }
    }

    /// Writes `text`, and counts it as a lost line if that fails.
    fn write(&mut self, text: &str) {
        if let Err(error) = self.try_write(text) {
            self.lost.fetch_add(1, SeqCst);
            self.log_failure(&error);
        }
    }

    /// Writes `text`. If an earlier write may have left an incomplete line, terminates that line
    /// first.
    fn try_write(&mut self, text: &str) -> io::Result<()> {
        let start = if self.is_torn { "\n" } else { "" };

        // `is_torn` means that the file may end in a partial line, which a failed write can leave
        // behind. Set the flag before the write, and clear it only on success.
        self.is_torn = true;
        self.file.write_all(format!("{start}{text}").as_bytes())?;
        self.is_torn = false;
        Ok(())
    }

    /// Writes a line that reports how many lines were lost, if any. If that write fails, the count
    /// is kept for the next attempt.
    fn report_lost(&mut self) {
        let lost = self.lost.swap(0, SeqCst);
        if lost == 0 {
            return;
        }

        let text = self.line_format.report_lost(lost);
        if self.try_write(&text).is_err() {
            self.lost.fetch_add(lost, SeqCst);
        }
    }

    /// Logs a write error, but only the first one. Otherwise a full disk would flood the daemon's
    /// log.
    fn log_failure(&mut self, error: &io::Error) {
        if !self.has_logged_failure {
            self.has_logged_failure = true;
            let name = self.line_format.name();
            log::error!("cannot write {name}; dropping lines and counting them: {error}");
        }
    }
}

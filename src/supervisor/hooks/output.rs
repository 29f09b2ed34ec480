//! Splits the output of a hook into lines and limits its size. The hook never blocks on writing:
//! output beyond the limit is read, counted and dropped (F103).

use std::io::{ErrorKind, PipeReader, Read};
use std::os::fd::{AsFd, BorrowedFd};

/// The maximum number of output bytes that are forwarded for one run of a hook.
pub const BYTES_MAX: usize = 64 << 10;
/// The maximum length of a line. Longer lines are split.
const LINE_BYTES_MAX: usize = 1024;
/// Each line counts as at least this many bytes towards `BYTES_MAX`, so that a flood of short or
/// empty lines soon reaches the limit too.
const LINE_COST_MIN: usize = 64;
/// The maximum number of bytes to read in one call, so that the supervisor checks its deadlines
/// even if a hook writes continuously.
const ROUND_BYTES_MAX: usize = 256 << 10;

/// Splits a stream of bytes into lines, and drops everything beyond `BYTES_MAX`.
#[derive(Debug, Default)]
pub(crate) struct Lines {
    /// The current line, which is not complete yet.
    partial: Vec<u8>,
    /// The number of bytes that have been counted towards `BYTES_MAX`.
    spent: usize,
    /// The number of bytes that were not forwarded.
    dropped: u64,
    /// The last line that was not blank.
    last: Option<String>,
}

impl Lines {
    /// Processes `bytes`, and calls `emit` for each complete line.
    pub(crate) fn take(&mut self, bytes: &[u8], mut emit: impl FnMut(String)) {
        for byte in bytes {
            if self.spent >= BYTES_MAX {
                self.dropped += 1;
            } else if *byte == b'\n' {
                self.finish(&mut emit);
            } else {
                self.partial.push(*byte);
                if self.partial.len() == LINE_BYTES_MAX {
                    self.finish(&mut emit);
                }
            }
        }
    }

    /// Emits the final line if it lacks a newline. Call this when the output has ended.
    pub(crate) fn end(&mut self, mut emit: impl FnMut(String)) {
        if !self.partial.is_empty() {
            self.finish(&mut emit);
        }
    }

    /// Returns the last line that was not blank.
    pub(crate) fn last(&self) -> Option<&str> {
        self.last.as_deref()
    }

    /// Returns the number of bytes that were dropped.
    pub(crate) fn dropped(&self) -> u64 {
        self.dropped
    }

    /// Counts `line` as dropped, because the caller could not forward it.
    pub(crate) fn lost(&mut self, line: &str) {
        // The newline counts too.
        self.dropped += u64::try_from(line.len()).unwrap_or(0) + 1;
    }

    /// Completes the current line, and passes it to `emit`.
    fn finish(&mut self, emit: &mut impl FnMut(String)) {
        let bytes = std::mem::take(&mut self.partial);
        self.spent += (bytes.len() + 1).max(LINE_COST_MIN);

        // Replace control characters, which could manipulate the terminal that shows the log.
        let is_plain = |c: char| !c.is_control() || c == '\t';
        let text = String::from_utf8_lossy(&bytes);
        let line: String = text.chars().map(|c| if is_plain(c) { c } else { '?' }).collect();

        if !line.trim().is_empty() {
            self.last = Some(line.clone());
        }
        emit(line);
    }
}

/// The reading end of a program's output.
#[derive(Debug)]
pub(super) struct Output {
    /// The pipe, or `None` once it has ended or failed.
    pipe: Option<PipeReader>,
}

impl Output {
    /// Makes the pipe non-blocking.
    pub(super) fn new(pipe: PipeReader) -> std::io::Result<Self> {
        rustix::io::ioctl_fionbio(&pipe, true)?;
        Ok(Self { pipe: Some(pipe) })
    }

    /// Passes the available output to `take`, without blocking. Stops after `ROUND_BYTES_MAX`.
    pub(super) fn read(&mut self, mut take: impl FnMut(&[u8])) {
        let mut buffer = [0; 16 << 10];
        let mut total = 0;
        while total < ROUND_BYTES_MAX
            && let Some(pipe) = &mut self.pipe
        {
            match pipe.read(&mut buffer) {
                Ok(0) => self.pipe = None,
                Ok(count) => {
                    total += count;
                    take(&buffer[..count]);
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(_) => self.pipe = None,
            }
        }
    }

    /// Returns the descriptor to poll, or `None` once all writers have closed the pipe.
    pub(super) fn fd_to_poll(&self) -> Option<BorrowedFd<'_>> {
        self.pipe.as_ref().map(AsFd::as_fd)
    }
}

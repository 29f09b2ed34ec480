//! The output of one program, split into lines and limited in size. The program is never blocked:
//! what exceeds the limit is read, counted and dropped (F103).

use std::io::{ErrorKind, PipeReader, Read};
use std::os::fd::{AsFd, BorrowedFd};

/// How many bytes of one run are passed on.
pub const BYTES_MAX: usize = 64 << 10;
/// Longer lines are split.
const LINE_BYTES_MAX: usize = 1024;
/// The least that a line counts: a flood of empty lines is a flood, too.
const LINE_COST_MIN: usize = 64;
/// How much is read before the clocks are checked again.
const ROUND_BYTES_MAX: usize = 256 << 10;

/// Splits bytes into lines, up to the limit.
#[derive(Debug, Default)]
pub(crate) struct Lines {
    begun: Vec<u8>,
    spent: usize,
    dropped: u64,
    last: Option<String>,
}

impl Lines {
    /// Processes `bytes`, and passes on each complete line.
    pub(crate) fn take(&mut self, bytes: &[u8], mut tell: impl FnMut(String)) {
        for byte in bytes {
            if self.spent >= BYTES_MAX {
                self.dropped += 1;
            } else if *byte == b'\n' {
                self.finish(&mut tell);
            } else {
                self.begun.push(*byte);
                if self.begun.len() == LINE_BYTES_MAX {
                    self.finish(&mut tell);
                }
            }
        }
    }

    /// The output ended: an unterminated line counts as a line.
    pub(crate) fn end(&mut self, mut tell: impl FnMut(String)) {
        if !self.begun.is_empty() {
            self.finish(&mut tell);
        }
    }

    /// The last line that was not blank.
    pub(crate) fn last(&self) -> Option<&str> {
        self.last.as_deref()
    }

    /// How many bytes were not passed on.
    pub(crate) fn dropped(&self) -> u64 {
        self.dropped
    }

    /// Counts a line that could not be passed on after all.
    pub(crate) fn lost(&mut self, line: &str) {
        self.dropped += u64::try_from(line.len()).unwrap_or(0) + 1;
    }

    fn finish(&mut self, tell: &mut impl FnMut(String)) {
        let bytes = std::mem::take(&mut self.begun);
        self.spent += (bytes.len() + 1).max(LINE_COST_MIN);
        let is_plain = |c: char| !c.is_control() || c == '\t';
        let text = String::from_utf8_lossy(&bytes);
        let line: String = text.chars().map(|c| if is_plain(c) { c } else { '?' }).collect();
        if !line.trim().is_empty() {
            self.last = Some(line.clone());
        }
        tell(line);
    }
}

/// The reading end of a program's output.
#[derive(Debug)]
pub(super) struct Output {
    pipe: Option<PipeReader>,
}

impl Output {
    /// Makes the pipe non-blocking.
    pub(super) fn new(pipe: PipeReader) -> std::io::Result<Self> {
        rustix::io::ioctl_fionbio(&pipe, true)?;
        Ok(Self { pipe: Some(pipe) })
    }

    /// Reads what is there, up to a limit.
    pub(super) fn read(&mut self, mut take: impl FnMut(&[u8])) {
        let mut piece = [0; 16 << 10];
        let mut round = 0;
        while round < ROUND_BYTES_MAX
            && let Some(pipe) = &mut self.pipe
        {
            match pipe.read(&mut piece) {
                Ok(0) => self.pipe = None,
                Ok(count) => {
                    round += count;
                    take(&piece[..count]);
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(_) => self.pipe = None,
            }
        }
    }

    /// The descriptor to wait for, while anything can still write to the pipe.
    pub(super) fn waits_on(&self) -> Option<BorrowedFd<'_>> {
        self.pipe.as_ref().map(AsFd::as_fd)
    }
}

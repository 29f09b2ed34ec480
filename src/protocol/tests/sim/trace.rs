//! The trace of a simulated run. It keeps the last lines and a hash of all lines, and can print
//! every line.
//!
//! Tracing never affects the run itself.

use core::fmt::Arguments;
use std::collections::VecDeque;

use crate::tests::sim::clock::TrueTime;

/// The number of recent lines that are kept for a failure report.
const LINES_KEPT: usize = 40;

/// The initial value of a 64-bit FNV-1a hash.
const FNV_OFFSET_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
/// The multiplier of a 64-bit FNV-1a hash.
const FNV_PRIME: u64 = 0x0100_0000_01b3;

/// How much of a run is traced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Detail {
    /// No trace is recorded. This is the fastest mode.
    Silent,
    /// All lines are hashed, and the most recent lines are kept.
    Kept,
    /// Like `Kept`, but every line is also printed to standard output.
    Printed,
}

/// The trace of one run.
pub(crate) struct Trace {
    detail: Detail,
    /// The most recent lines, at most `LINES_KEPT` of them.
    last: VecDeque<String>,
    /// The 64-bit FNV-1a hash of all lines so far.
    hash: u64,
    /// The number of all lines so far.
    count: u64,
}

impl Trace {
    /// Creates an empty trace.
    pub(crate) fn new(detail: Detail) -> Self {
        Self { detail, last: VecDeque::new(), hash: FNV_OFFSET_BASIS, count: 0 }
    }

    /// Whether tracing is enabled.
    pub(crate) fn is_wanted(&self) -> bool {
        self.detail != Detail::Silent
    }

    /// Appends a line with the timestamp `now`, if tracing is enabled.
    pub(crate) fn note(&mut self, now: TrueTime, line: Arguments<'_>) {
        if !self.is_wanted() {
            return;
        }

        let line = format!("{now} {line}");
        for byte in line.bytes() {
            self.hash = (self.hash ^ u64::from(byte)).wrapping_mul(FNV_PRIME);
        }
        self.count += 1;

        if self.detail == Detail::Printed {
            println!("{line}");
        }
        if self.last.len() == LINES_KEPT {
            self.last.pop_front();
        }
        self.last.push_back(line);
    }

    /// Returns the number of lines and the hash of the whole trace.
    pub(crate) fn digest(&self) -> (u64, u64) {
        (self.count, self.hash)
    }

    /// Returns the most recent lines, oldest first.
    pub(crate) fn last(&self) -> impl Iterator<Item = &String> {
        self.last.iter()
    }
}

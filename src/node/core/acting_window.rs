//! Lets any thread check whether this node is acting as master, without taking the driver's lock.
//!
//! A reader that cannot get a consistent value is told that the node is not acting, which is the
//! safe answer.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use quorate_protocol::types::{Moment, Term};

/// How many times a reader tries to read the term and the deadline without overlapping with a
/// write. If all tries fail, the reader assumes that this node is not acting as master.
const TRIES_MAX: u32 = 64;

/// The term in which this node may act as master, and the deadline until which it may do so.
///
/// The fields are protected by a sequence lock. There is one writer, which holds the driver's lock,
/// and any number of readers.
#[derive(Debug, Default)]
pub struct ActingWindow {
    /// The counter of the sequence lock. It is odd while a write is in progress.
    version: AtomicU64,
    term: AtomicU64,
    /// The deadline on the boot-time clock.
    boot_ns: AtomicU64,
    /// The deadline on the raw monotonic clock.
    raw_ns: AtomicU64,
}

impl ActingWindow {
    /// Allows this node to act as master in `term`, until either the boot-time clock or the raw
    /// clock reaches `until`.
    pub fn open(&self, term: Term, until: Moment) {
        self.write(term, until);
    }

    /// Forbids this node to act as master.
    pub fn close(&self) {
        // Set the deadline to time zero, which is always in the past.
        self.write(Term(0), Moment::default());
    }

    /// Returns the term in which this node may act as master at `now`, if any. The deadline is
    /// measured on both the boot-time clock and the raw clock, and has passed as soon as either
    /// reaches it (R21).
    pub fn term_at(&self, now: Moment) -> Option<Term> {
        self.left_at(now).map(|(term, _)| term)
    }

    /// Like `term_at`, but also returns how much longer this node may act if its lease is not
    /// renewed.
    pub fn left_at(&self, now: Moment) -> Option<(Term, Duration)> {
        // Retry until a read does not overlap with a write.
        let (term, until) = (0..TRIES_MAX).find_map(|_| self.snapshot())?;

        let boot_ns = until.boot_ns.saturating_sub(now.boot_ns);
        let raw_ns = until.raw_ns.saturating_sub(now.raw_ns);
        let left = Duration::from_nanos(boot_ns.min(raw_ns));
        (!now.may_have_reached(until)).then_some((term, left))
    }

    /// Stores the term and the deadline. `version` is odd during the write, so that readers can
    /// detect it.
    fn write(&self, term: Term, until: Moment) {
        self.version.fetch_add(1, SeqCst);
        self.term.store(term.0, SeqCst);
        self.boot_ns.store(until.boot_ns, SeqCst);
        self.raw_ns.store(until.raw_ns, SeqCst);
        self.version.fetch_add(1, SeqCst);
    }

    /// Reads the term and the deadline. Returns `None` if the read overlapped with a write.
    fn snapshot(&self) -> Option<(Term, Moment)> {
        let before = self.version.load(SeqCst);
        let term = Term(self.term.load(SeqCst));
        let until = Moment { boot_ns: self.boot_ns.load(SeqCst), raw_ns: self.raw_ns.load(SeqCst) };
        let after = self.version.load(SeqCst);

        // The values are consistent only if no write overlapped with the read. An odd `before`
        // means that a write was already in progress. A different `after` means that one began
        // during the read.
        (before == after && before.is_multiple_of(2)).then_some((term, until))
    }
}

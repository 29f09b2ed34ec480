//! Simulates one machine's disk, and the daemon's store that writes to it.
//!
//! The disk holds one record, which is the node's durable state. At most one write is in progress.
//! Of the records that are submitted meanwhile, only the newest is written next. `World` notifies
//! the node when a write ends.

use core::time::Duration;

use super::random::Draw;
use crate::durable::Durable;

/// How long the store waits before it retries a write that a full disk has refused.
pub(crate) const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The condition of a disk, which decides how its writes end.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Health {
    /// Every write succeeds.
    Sound,
    /// The disk refuses every write until there is room again.
    Full,
    /// The next write fails.
    Failing,
    /// A write has failed. The store writes nothing more until the daemon is restarted.
    Failed,
}

/// How a write ended.
#[derive(Debug)]
pub(crate) enum Ending {
    /// The write succeeded. The value is the record that it replaced.
    Written(Box<Durable>),
    /// The disk is full. Its content is unchanged, and the newest record waits for a retry.
    Refused,
    /// The write reported an error. The new record may have reached the disk anyway. In that case,
    /// the value is the old record that it replaced.
    Failed(Option<Box<Durable>>),
}

/// A simulated disk, together with the writes that are pending for it.
#[derive(Clone, Hash, Debug)]
pub(crate) struct Disk {
    /// The record that is on the disk.
    record: Durable,
    /// The record whose write is in progress.
    writing: Option<Durable>,
    /// The newest record whose write has not begun yet.
    waiting: Option<Durable>,
    /// The disk's condition, which decides how the next write ends.
    pub(crate) health: Health,
    /// The shortest and the longest duration of a write.
    pub(crate) latency: (Duration, Duration),
}

impl Disk {
    /// Returns a working disk that holds `record`.
    pub(crate) fn new(record: Durable, latency: (Duration, Duration)) -> Self {
        Self { record, writing: None, waiting: None, health: Health::Sound, latency }
    }

    /// Returns the record that is on the disk, without any pending write.
    pub(crate) fn record(&self) -> &Durable {
        &self.record
    }

    /// Queues `record` for writing, and drops any queued record whose write has not begun. Returns
    /// the duration of the write if it begins immediately.
    pub(crate) fn submit(&mut self, record: Durable, draw: &mut Draw) -> Option<Duration> {
        if self.health == Health::Failed {
            return None;
        }
        self.waiting = Some(record);
        self.begin(draw)
    }

    /// Begins to write the queued record, unless a write is in progress. Returns the duration of
    /// the write if one begins.
    pub(crate) fn begin(&mut self, draw: &mut Draw) -> Option<Duration> {
        if self.writing.is_some() || self.health == Health::Failed {
            return None;
        }
        self.writing = Some(self.waiting.take()?);
        let (shortest, longest) = self.latency;
        Some(draw.skewed(shortest, longest))
    }

    /// Ends the write that is in progress and returns its result. Returns `None` if there is no
    /// such write.
    pub(crate) fn finish(&mut self, draw: &mut Draw) -> Option<Ending> {
        let record = self.writing.take()?;
        if self.health == Health::Sound {
            return Some(Ending::Written(Box::new(core::mem::replace(&mut self.record, record))));
        }

        if self.health == Health::Full {
            // Keep the record for the retry, unless a newer one is already waiting.
            self.waiting.get_or_insert(record);
            return Some(Ending::Refused);
        }

        // The disk fails. Half of the time, the record has reached it nevertheless.
        self.health = Health::Failed;
        self.waiting = None;
        let reached_disk = draw.one_in(2);
        let replaced = reached_disk.then(|| Box::new(core::mem::replace(&mut self.record, record)));
        Some(Ending::Failed(replaced))
    }

    /// Simulates a power loss or a crash of the daemon. The queued record is lost, and a write in
    /// progress reaches the disk with a probability of one half.
    ///
    /// Returns a pair. The first value is whether any record was lost. The second is the disk's
    /// previous record, if the write in progress has replaced it.
    pub(crate) fn crash(&mut self, draw: &mut Draw) -> (bool, Option<Box<Durable>>) {
        let reached_disk = self.is_writing() && draw.one_in(2);
        self.cut_off(reached_disk)
    }

    /// Returns whether a write is in progress.
    pub(crate) fn is_writing(&self) -> bool {
        self.writing.is_some()
    }

    /// Like `crash`, but the caller decides through `reached_disk` whether a write in progress
    /// reaches the disk.
    pub(crate) fn cut_off(&mut self, reached_disk: bool) -> (bool, Option<Box<Durable>>) {
        let mut is_lost = self.waiting.take().is_some();
        let mut replaced = None;
        if let Some(record) = self.writing.take() {
            if reached_disk {
                replaced = Some(Box::new(core::mem::replace(&mut self.record, record)));
            } else {
                is_lost = true;
            }
        }
        (is_lost, replaced)
    }

    /// Simulates the start of a daemon, which writes the loaded record back before it sends any
    /// message (R5). Resets the disk's health, and returns the record.
    pub(crate) fn write_back(&mut self) -> Box<Durable> {
        self.health = Health::Sound;
        Box::new(self.record.clone())
    }
}

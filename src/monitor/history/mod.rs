//! The uptime history that every node keeps: 24 hours of per-minute samples, a year of per-hour
//! samples, and the ended incidents.
//!
//! The history is only for display, and no decision depends on it. No other part of the daemon
//! waits for its disk I/O.
//!
//! ```text
//! committed verdicts ─ each second ─► minutes ─ sum ─► hours ─ sum ─► days (in memory only)
//!                                        ▲               ▲
//!                                        └─── merge ─────┴── the same blocks of other nodes
//! ```

mod sample;
mod block;
mod blocks;
mod incident_log;
pub mod exchange;

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, OnceLock};

use quorate_alerting::record::{CheckState, Incident, Record, Subject};
use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;
use quorate_settings::extension::UptimeFiles;
use quorate_settings::paths::UPTIME_FOLDER;
use quorate_system::atomic_file;
use quorate_system::thread::lock;

use crate::history::block::{Block, BlockId, Tier, key_of};
use crate::history::blocks::Blocks;
use crate::history::incident_log::{INCIDENTS_FILE, IncidentLog};

pub use sample::Uptime;

/// The history is only written if the disk has at least this much free space. The remaining space
/// is reserved for the node's state file.
const FREE_BYTES_MIN: u64 = 8 << 20;
const HOUR_MS: u64 = 3_600_000;

/// The time that each sample of a series covers. The discriminant is that time in seconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SampleStep {
    /// Per-minute samples, which are kept for 24 hours.
    Minute = 60,
    /// Per-hour samples, which are kept for a year.
    Hour = 3600,
    /// Samples for each UTC day, which are kept for a year.
    Day = 86_400,
}

/// The uptime history of this node. The files are read on first use.
#[derive(Debug)]
pub struct UptimeHistory {
    folder: PathBuf,
    store: OnceLock<Mutex<Store>>,
    /// Serializes file writes. This lock is separate from that of `store`, so that readers do not
    /// wait for a write. To take both, lock `writing` first.
    writing: Mutex<()>,
}

#[derive(Debug)]
struct Store {
    /// The per-minute samples, in one block per hour.
    minutes: Blocks,
    /// The per-hour samples, in one block per day.
    hours: Blocks,
    /// The hour (counted from 1970), if any, whose per-minute samples may have changed since they
    /// were last summed into `hours`. `change` sets it, and `sum_minutes` clears it.
    unsummed: Option<u64>,
    incidents: IncidentLog,
    /// The digest of the incident archive as it was last saved.
    incidents_saved: u64,
}

impl UptimeHistory {
    /// Creates the history that is stored in `state_dir`, without reading any file yet.
    pub fn new(state_dir: &Path) -> Self {
        Self {
            folder: state_dir.join(UPTIME_FOLDER),
            store: OnceLock::new(),
            writing: Mutex::new(()),
        }
    }

    /// Returns the total uptime of `subject` in all hours that overlap the span from `from` to
    /// `to`.
    pub fn uptime(&self, subject: &Subject, from: WallTime, to: WallTime) -> Uptime {
        // `first` and `end` count hours since 1970.
        let first = from.0 / HOUR_MS;
        let end = to.0.div_ceil(HOUR_MS);
        let key = key_of(subject);

        let mut store = self.summed_store();
        let days: Vec<u64> = store.hours.digests().map(|(id, _)| id.period).collect();
        let mut sum = Uptime::default();
        for day in days {
            // The hours of this day that lie in the span, counted from midnight.
            let hours = first.saturating_sub(day * 24)..end.saturating_sub(day * 24).min(24);
            if hours.is_empty() {
                continue;
            }

            if hours == (0..24) {
                // The span covers this whole day. Take its total from the index, which avoids
                // loading the block.
                sum = sum.plus(store.hours.total(day, key));
            } else if let Some(row) = store.hours.block(day).row(key) {
                sum = sum.plus(row.sum(hours));
            }
        }
        sum
    }

    /// Returns the last `count` samples of `subject`, oldest first. The last sample covers `now`.
    pub fn series(
        &self,
        subject: &Subject,
        step: SampleStep,
        count: u64,
        now: WallTime,
    ) -> Vec<Uptime> {
        // Samples are numbered consecutively, beginning in 1970. `end` is one past the number of
        // the sample that covers `now`.
        let end = now.0 / 1000 / step as u64 + 1;
        let wanted = end.saturating_sub(count)..end;
        let key = key_of(subject);

        let mut store = self.summed_store();
        let tier = match step {
            SampleStep::Minute => Tier::Minutes,
            SampleStep::Hour => Tier::Hours,
            SampleStep::Day => return wanted.map(|day| store.hours.total(day, key)).collect(),
        };

        let size = tier.samples();
        let mut series = Vec::new();
        for period in wanted.start / size..end.div_ceil(size) {
            // For a short series, load the whole block into the cache. The block holds the samples
            // of all checks, and the caller usually asks for the other checks next. For a series
            // that is longer than a block, `samples` below reads just this check's row from each
            // file.
            if count <= size {
                store.blocks(tier).block(period);
            }

            // Number the samples of this block, and keep the wanted ones.
            let samples = (period * size..).zip(store.blocks(tier).samples(period, key));
            series.extend(samples.filter(|(at, _)| wanted.contains(at)).map(|(_, it)| it));
        }
        series
    }

    /// Returns the ended incidents that overlap the span from `from` to `to`, oldest first and
    /// without their recipients. The most recent ones may also still be in the incident record.
    pub fn incidents(&self, from: WallTime, to: WallTime) -> Vec<Incident> {
        let overlaps = |it: &&Incident| it.began() <= to && it.ended >= Some(from);
        self.store().incidents.all().iter().filter(overlaps).cloned().collect()
    }

    /// Adds the time span `seconds` (in Unix time) to the history of each check. The check's state
    /// in `record` decides whether the span is uptime or downtime. The checks in `planned` are
    /// under planned maintenance, and are skipped (M22).
    pub fn count(
        &self,
        seconds: Range<u64>,
        record: &Record,
        planned: &BTreeSet<Name>,
        latency_us: &dyn Fn(&Subject) -> Option<u64>,
    ) {
        let mut store = self.store();

        for minute in seconds.start / 60..seconds.end.div_ceil(60) {
            let elapsed_s = (seconds.end - minute * 60).min(60);
            let length_s = elapsed_s.saturating_sub(seconds.start.saturating_sub(minute * 60));
            let part = MinutePart { index: minute % 60, elapsed_s, length_s };

            store.change(Tier::Minutes.at(minute * 60), &mut |block| {
                part.count(block, record, planned, latency_us)
            });
        }
    }

    /// Archives the incidents that have ended between the previous record `before` and the current
    /// `record`.
    pub(crate) fn note_incidents(&self, before: &Record, record: &Record, now: WallTime) {
        self.store().incidents.follow(before, record, now);
    }

    /// Writes all changed files to disk, and deletes expired files.
    pub fn save(&self, now: WallTime) -> Result<(), String> {
        // If the files were never read, nothing can have changed.
        if self.store.get().is_none() {
            return Ok(());
        }
        self.save_all(now).map_err(|error| self.write_error_message(&error))
    }

    fn save_all(&self, now: WallTime) -> io::Result<()> {
        // Delete the expired files. The store is locked only while the next file is chosen.
        for tier in [Tier::Hours, Tier::Minutes] {
            for id in core::iter::from_fn(|| self.summed_store().blocks(tier).expire(now.0 / 1000))
            {
                match fs::remove_file(self.folder.join(id.name())) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                    Ok(()) | Err(_) => {}
                }
            }
        }

        self.save_blocks(Tier::Hours, &|_| true)?;
        self.save_blocks(Tier::Minutes, &|_| true)?;
        self.save_incidents()
    }

    /// Merges the `files` of a backup into this history, and writes the result. Unknown names and
    /// damaged parts are skipped.
    pub fn restore(&self, files: &UptimeFiles) -> Result<(), String> {
        self.restore_all(files)
            .map_err(|error| format!("cannot write to {}: {error}", self.folder.display()))
    }

    fn restore_all(&self, files: &UptimeFiles) -> io::Result<()> {
        for (name, bytes) in files {
            let Some(id) = BlockId::parse(name) else { continue };
            let (block, _) = Block::decode(id, bytes.clone());
            self.store().change(id, &mut |own| own.merge(&block));

            // Only a saved block can leave the small cache. Minutes also change the sums of hours.
            self.save_blocks(Tier::Hours, &|_| true)?;
            self.save_blocks(Tier::Minutes, &|_| true)?;
        }

        if let Some(bytes) = files.get(INCIDENTS_FILE) {
            self.store().incidents.merge(bytes);
        }
        self.save_incidents()
    }

    /// Writes the incident archive if it has changed. The store is unlocked during the write.
    fn save_incidents(&self) -> io::Result<()> {
        let _writing = self.writing.lock();
        let store = self.store();
        let digest = store.incidents.digest();
        if digest != store.incidents_saved {
            let bytes = store.incidents.encode();
            drop(store);
            self.write(INCIDENTS_FILE, &bytes)?;
            self.store().incidents_saved = digest;
        }
        Ok(())
    }

    /// Writes the changed blocks of `tier` for which `is_due` returns true.
    fn save_blocks(&self, tier: Tier, is_due: &dyn Fn(BlockId) -> bool) -> io::Result<()> {
        let _writing = self.writing.lock();
        let unsaved = self.summed_store().blocks(tier).unsaved();
        for (id, version) in unsaved.into_iter().filter(|(id, _)| is_due(*id)) {
            self.write(&id.name(), &self.encoded(id))?;
            self.store().blocks(tier).note_saved(id, version);
        }
        Ok(())
    }

    fn write(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        fs::create_dir_all(&self.folder)?;

        let disk = rustix::fs::statvfs(&self.folder)?;
        // Refuse to write if the disk is nearly full. Skip this test if the file system reports
        // zero blocks, as one without a fixed size does, such as ramfs (statfs(2)).
        if disk.f_blocks > 0 && disk.f_bavail.saturating_mul(disk.f_frsize) < FREE_BYTES_MIN {
            return Err(io::Error::other(format!("less than {} MiB free", FREE_BYTES_MIN >> 20)));
        }

        atomic_file::replace(&self.folder.join(name), bytes, atomic_file::SECRET)
    }

    fn write_error_message(&self, error: &io::Error) -> String {
        format!(
            "cannot write the uptime history in {}: {error}; check that disk. Checks and alerts \
             continue, and other nodes will fill the gap",
            self.folder.display()
        )
    }

    fn encoded(&self, id: BlockId) -> Vec<u8> {
        self.summed_store().blocks(id.tier).block(id.period).encode()
    }

    /// Locks the store, and reads its files on first use. The hourly and daily sums may lag behind
    /// the per-minute samples, so use `summed_store` to read those.
    fn store(&self) -> MutexGuard<'_, Store> {
        let store = self.store.get_or_init(|| Mutex::new(Store::open(&self.folder)));
        lock(store)
    }

    /// Locks the store, after updating its hourly and daily sums with the latest per-minute
    /// samples.
    fn summed_store(&self) -> MutexGuard<'_, Store> {
        let mut store = self.store();
        store.sum_minutes();
        store.hours.reindex();
        store
    }
}

/// A range of seconds within one minute, which is to be added to the history as uptime or downtime.
struct MinutePart {
    /// The number of the minute within its hour.
    index: u64,
    /// The end of the range, in seconds since the start of the minute.
    elapsed_s: u64,
    /// The length of the range, in seconds.
    length_s: u64,
}

impl MinutePart {
    /// Adds this part of the minute as uptime or downtime to the sample of each check in `block`.
    /// Skips the checks in `planned`. Returns whether the block has changed.
    fn count(
        &self,
        block: &mut Block,
        record: &Record,
        planned: &BTreeSet<Name>,
        latency_us: &dyn Fn(&Subject) -> Option<u64>,
    ) -> bool {
        let mut has_changed = false;
        for (subject, current) in &record.states {
            if subject.check().is_none_or(|name| planned.contains(name)) {
                continue;
            }
            let is_up = match current.state {
                CheckState::Up | CheckState::Warning | CheckState::Partly => true,
                CheckState::Down | CheckState::Unreachable => false,
                CheckState::Paused | CheckState::Unknown => continue,
            };
            let latency_us = if is_up { latency_us(subject) } else { None };

            let key = key_of(&record.history_of(subject));
            has_changed |=
                block.update(key, self.index, &|old| self.added_to(old, is_up, latency_us));
        }
        has_changed
    }

    /// Returns the sample `old` with this part of the minute added as uptime or as downtime.
    fn added_to(&self, old: Uptime, is_up: bool, latency_us: Option<u64>) -> Uptime {
        // Do not count any second twice. `old` may already include some of the new seconds, if a
        // peer's history was merged in or the clock was set back. So cap the sample's total at
        // `elapsed_s`, the number of seconds that have passed in this minute.
        let new_s = self.length_s.min(self.elapsed_s.saturating_sub(old.decided_s()));
        if new_s == 0 {
            old
        } else if is_up {
            old.plus(Uptime { up_s: new_s, down_s: 0, latency_us })
        } else {
            old.plus(Uptime { up_s: 0, down_s: new_s, latency_us })
        }
    }
}

impl Store {
    fn open(folder: &Path) -> Self {
        // A missing file or folder is normal on a new node.
        let warn_unreadable = |error: io::Error| {
            if error.kind() != io::ErrorKind::NotFound {
                let folder = folder.display();
                log::warn!(
                    "cannot read all of {folder}: {error}; other nodes will supply the rest"
                );
            }
        };

        // Find the block files, and delete the temporary files of interrupted writes.
        let mut files = Vec::new();
        for entry in fs::read_dir(folder).map_err(warn_unreadable).into_iter().flatten().flatten() {
            let name = entry.file_name();
            let name = name.to_string_lossy();
            files.extend(BlockId::parse(&name));
            if name.ends_with(".unfinished") {
                fs::remove_file(entry.path()).unwrap_or_else(warn_unreadable);
            }
        }

        let mut incidents = IncidentLog::default();
        // `merge` returns the number of damaged lines.
        match fs::read(folder.join(INCIDENTS_FILE)).map(|bytes| incidents.merge(&bytes)) {
            Ok(0) => {}
            Ok(count) => {
                warn_unreadable(io::Error::other(format!("{count} incidents are damaged")))
            }
            Err(error) => warn_unreadable(error),
        }

        Self {
            minutes: Blocks::open(Tier::Minutes, folder, &files),
            hours: Blocks::open(Tier::Hours, folder, &files),
            unsummed: None,
            incidents_saved: incidents.digest(),
            incidents,
        }
    }

    fn blocks(&mut self, tier: Tier) -> &mut Blocks {
        if tier == Tier::Minutes { &mut self.minutes } else { &mut self.hours }
    }

    /// Applies `change` to the block `id`.
    ///
    /// Changed per-minute samples are summed into the per-hour samples lazily. `unsummed` holds the
    /// one hour for which that is still to be done. Before the minutes of a different hour are
    /// changed, the pending hour is summed.
    fn change(&mut self, id: BlockId, change: &mut dyn FnMut(&mut Block) -> bool) {
        if id.tier == Tier::Minutes && self.unsummed != Some(id.period) {
            self.sum_minutes();
            self.unsummed = Some(id.period);
        }
        self.blocks(id.tier).change(id.period, change);
    }

    /// Sums the per-minute samples of the `unsummed` hour, and merges the sums into the per-hour
    /// samples.
    fn sum_minutes(&mut self) {
        let Some(hour) = self.unsummed.take() else { return };
        let minutes = self.minutes.block(hour);
        self.hours.change(hour / 24, &mut |day| {
            let mut has_changed = false;
            for row in minutes.rows() {
                has_changed |= day.update(row.key(), hour % 24, &|old| row.sum(0..60).merged(old));
            }
            has_changed
        });
    }
}

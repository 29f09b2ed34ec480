//! Uptime history: 24 hours by the minute, a year by the hour, and ended incidents, on every node.
//! No decision depends on it, and no other part of the daemon waits for its disk.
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
use quorate_system::atomic_file;
use quorate_system::thread::lock;

use crate::history::block::{Block, BlockId, Tier, key_of};
use crate::history::blocks::Blocks;
use crate::history::incident_log::{INCIDENTS_FILE, IncidentLog};

pub use sample::Uptime;

/// The folder within the state directory.
pub(crate) const UPTIME_FOLDER: &str = "uptime";
/// History is not written with less free space, which the state file needs more.
const FREE_BYTES_MIN: u64 = 8 << 20;
const HOUR_MS: u64 = 3_600_000;

/// The length of the samples of a series.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SampleStep {
    /// Kept for 24 hours.
    Minute = 60,
    /// Kept for a year.
    Hour = 3600,
    /// A day in UTC; kept for a year.
    Day = 86_400,
}

/// The history of this node. It reads its files when it is first used.
#[derive(Debug)]
pub struct UptimeHistory {
    folder: PathBuf,
    store: OnceLock<Mutex<Store>>,
    /// Held while files are written, which readers do not wait for.
    writing: Mutex<()>,
}

#[derive(Debug)]
struct Store {
    minutes: Blocks,
    hours: Blocks,
    /// The hour whose minutes have changed since they were summed.
    unsummed: Option<u64>,
    incidents: IncidentLog,
    /// The digest of the incidents on disk.
    incidents_saved: u64,
}

impl UptimeHistory {
    /// The history in `state_dir`.
    pub fn new(state_dir: &Path) -> Self {
        let (store, writing) = Default::default();
        Self { folder: state_dir.join(UPTIME_FOLDER), store, writing }
    }

    /// The uptime of `subject` in all hours that overlap the span from `from` to `to`.
    pub fn uptime(&self, subject: &Subject, from: WallTime, to: WallTime) -> Uptime {
        let first = from.0 / HOUR_MS;
        let end = to.0.div_ceil(HOUR_MS);
        let key = key_of(subject);
        let mut store = self.settled();
        let days: Vec<u64> = store.hours.digests().map(|(id, _)| id.period).collect();
        days.into_iter().fold(Uptime::default(), |sum, day| {
            let hours = first.saturating_sub(day * 24)..end.saturating_sub(day * 24).min(24);
            if hours.is_empty() {
                sum
            } else if hours == (0..24) {
                sum.plus(store.hours.total(day, key))
            } else {
                store.hours.block(day).row(key).map_or(sum, |row| sum.plus(row.sum(hours)))
            }
        })
    }

    /// The last `count` samples of `subject`, oldest first. The last one contains `now`.
    pub fn series(
        &self,
        subject: &Subject,
        step: SampleStep,
        count: u64,
        now: WallTime,
    ) -> Vec<Uptime> {
        let end = now.0 / 1000 / step as u64 + 1;
        let wanted = end.saturating_sub(count)..end;
        let key = key_of(subject);
        let mut store = self.settled();
        let tier = match step {
            SampleStep::Minute => Tier::Minutes,
            SampleStep::Hour => Tier::Hours,
            SampleStep::Day => return wanted.map(|day| store.hours.total(day, key)).collect(),
        };
        let size = tier.samples();
        let mut series = Vec::new();
        for period in wanted.start / size..end.div_ceil(size) {
            // Short series are asked for all subjects in turn, so their blocks are worth loading.
            if count <= size {
                store.blocks(tier).block(period);
            }
            let samples = (period * size..).zip(store.blocks(tier).samples(period, key));
            series.extend(samples.filter(|(at, _)| wanted.contains(at)).map(|(_, it)| it));
        }
        series
    }

    /// The ended incidents that overlap the span, oldest first and without their recipients. The
    /// record may still have the latest ones too.
    pub fn incidents(&self, from: WallTime, to: WallTime) -> Vec<Incident> {
        let overlaps = |it: &&Incident| it.began() <= to && it.ended >= Some(from);
        self.store().incidents.all().iter().filter(overlaps).cloned().collect()
    }

    /// Counts `seconds` (since 1970) with the verdicts of `record`, except for the checks that are
    /// under `planned` work (M22).
    pub fn count(
        &self,
        seconds: Range<u64>,
        record: &Record,
        planned: &BTreeSet<Name>,
        latency_us: &dyn Fn(&Subject) -> Option<u64>,
    ) {
        let mut store = self.store();
        let counts = |subject: &Subject| subject.check().is_some_and(|it| !planned.contains(it));
        for minute in seconds.start / 60..seconds.end.div_ceil(60) {
            let passed = (seconds.end - minute * 60).min(60);
            let length = passed.saturating_sub(seconds.start.saturating_sub(minute * 60));
            store.change(Tier::Minutes.at(minute * 60), &mut |block| {
                let mut has_changed = false;
                for (subject, known) in record.states.iter().filter(|it| counts(it.0)) {
                    let (up, down, latency_us) = match known.state {
                        CheckState::Up | CheckState::Warning | CheckState::Partly => {
                            (1, 0, latency_us(subject))
                        }
                        CheckState::Down | CheckState::Unreachable => (0, 1, None),
                        CheckState::Paused | CheckState::Unknown => continue,
                    };
                    let key = key_of(&record.history_of(subject));
                    has_changed |= block.update(key, minute % 60, &|old| {
                        // No second counts twice: not after a merge, nor if the clock is set back.
                        let new = length.min(passed.saturating_sub(old.decided_s()));
                        let more = Uptime { up_s: up * new, down_s: down * new, latency_us };
                        if new == 0 { old } else { old.plus(more) }
                    });
                }
                has_changed
            });
        }
    }

    /// Keeps the incidents that have ended between the record `before` and `record`.
    pub(crate) fn note_incidents(&self, before: &Record, record: &Record, now: WallTime) {
        self.store().incidents.follow(before, record, now);
    }

    /// Writes what has changed, and removes expired files.
    pub fn save(&self, now: WallTime) -> Result<(), String> {
        if self.store.get().is_none() {
            return Ok(());
        }
        self.save_all(now).map_err(|error| self.refusal(&error))
    }

    fn save_all(&self, now: WallTime) -> io::Result<()> {
        for tier in [Tier::Hours, Tier::Minutes] {
            for id in core::iter::from_fn(|| self.settled().blocks(tier).expire(now.0 / 1000)) {
                match fs::remove_file(self.folder.join(id.name())) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                    Ok(()) | Err(_) => {}
                }
            }
        }
        self.save_blocks(Tier::Hours, &|_| true)?;
        self.save_blocks(Tier::Minutes, &|_| true)?;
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

    fn save_blocks(&self, tier: Tier, is_due: &dyn Fn(BlockId) -> bool) -> io::Result<()> {
        let _writing = self.writing.lock();
        let unsaved = self.settled().blocks(tier).unsaved();
        for (id, version) in unsaved.into_iter().filter(|(id, _)| is_due(*id)) {
            self.write(&id.name(), &self.encoded(id))?;
            self.store().blocks(tier).note_saved(id, version);
        }
        Ok(())
    }

    fn write(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        fs::create_dir_all(&self.folder)?;
        let disk = rustix::fs::statvfs(&self.folder)?;
        // A file system without a size, such as ramfs, reports zero blocks (statfs(2)).
        if disk.f_blocks > 0 && disk.f_bavail.saturating_mul(disk.f_frsize) < FREE_BYTES_MIN {
            return Err(io::Error::other(format!("less than {} MiB free", FREE_BYTES_MIN >> 20)));
        }
        atomic_file::replace(&self.folder.join(name), bytes, atomic_file::SECRET)
    }

    fn refusal(&self, error: &io::Error) -> String {
        format!(
            "cannot write the uptime history in {}: {error}; check that disk. Checks and alerts \
             continue, and other nodes will fill the gap",
            self.folder.display()
        )
    }

    fn encoded(&self, id: BlockId) -> Vec<u8> {
        self.settled().blocks(id.tier).block(id.period).encode()
    }

    fn store(&self) -> MutexGuard<'_, Store> {
        let store = self.store.get_or_init(|| Mutex::new(Store::open(&self.folder)));
        lock(store)
    }

    /// The store, with hours and days that include the latest minutes.
    fn settled(&self) -> MutexGuard<'_, Store> {
        let mut store = self.store();
        store.sum_minutes();
        store.hours.reindex();
        store
    }
}

impl Store {
    fn open(folder: &Path) -> Self {
        let report = |error: io::Error| {
            if error.kind() != io::ErrorKind::NotFound {
                let folder = folder.display();
                log::warn!(
                    "cannot read all of {folder}: {error}; other nodes will supply the rest"
                );
            }
        };
        let mut files = Vec::new();
        for entry in fs::read_dir(folder).map_err(report).into_iter().flatten().flatten() {
            let name = entry.file_name();
            let name = name.to_string_lossy();
            files.extend(BlockId::parse(&name));
            if name.ends_with(".unfinished") {
                fs::remove_file(entry.path()).unwrap_or_else(report);
            }
        }
        let mut incidents = IncidentLog::default();
        match fs::read(folder.join(INCIDENTS_FILE)).map(|bytes| incidents.merge(&bytes)) {
            Ok(0) => {}
            Ok(count) => report(io::Error::other(format!("{count} incidents are damaged"))),
            Err(error) => report(error),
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

    fn change(&mut self, id: BlockId, change: &mut dyn FnMut(&mut Block) -> bool) {
        if id.tier == Tier::Minutes && self.unsummed != Some(id.period) {
            self.sum_minutes();
            self.unsummed = Some(id.period);
        }
        self.blocks(id.tier).change(id.period, change);
    }

    fn sum_minutes(&mut self) {
        let Some(hour) = self.unsummed.take() else { return };
        let minutes = self.minutes.block(hour);
        self.hours.change(hour / 24, &mut |day| {
            minutes.rows().fold(false, |has_changed, row| {
                day.update(row.key(), hour % 24, &|old| row.sum(0..60).merged(old)) | has_changed
            })
        });
    }
}

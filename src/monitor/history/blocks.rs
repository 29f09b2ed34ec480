//! Storage for the blocks of one tier (minutes or hours): an index of all block files, and a cache
//! that holds a few blocks in memory.
//!
//! A change first affects only the cached block, and increments its `version`. The index and the
//! file catch up independently of each other:
//!
//! | copy | is outdated while | is updated by |
//! |---|---|---|
//! | the index entry | `indexed != version` | `reindex` |
//! | the file | `saved != version` | the caller, who writes the blocks from `unsaved` and calls `note_saved` |
//!
//! `total` and `digests` read only the index, so call `reindex` before them.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::history::block::{Block, BlockId, Tier};
use crate::history::sample::Uptime;

/// The number of block files to keep beyond the retention period. A wrong clock creates blocks for
/// wrong dates. Without spare room, each of them would push a valid block out of the history.
const SPARE_FILES: usize = 2;
/// The width in bits of each of the two counters, uptime and downtime, in a day's total. Both count
/// seconds, and are packed into one `u64`.
const TOTAL_BITS: u32 = 24;

/// The blocks of one tier.
#[derive(Debug)]
pub(super) struct Blocks {
    tier: Tier,
    folder: PathBuf,
    /// One entry for each block, oldest first.
    index: Vec<Entry>,
    /// The blocks that are cached in memory. The most recently used block is last.
    loaded: Vec<Loaded>,
}

/// The summary of a block, which stays in memory even if the block itself is not loaded.
#[derive(Debug)]
struct Entry {
    period: u64,
    digest: u64,
    /// The sorted keys of the block's rows, one for each subject (such as a check). Only the entry
    /// of a one-day block has keys; for a one-hour block, the list is empty. Entries with identical
    /// lists share one `Arc`.
    keys: Arc<[u64]>,
    /// For each of `keys`, the uptime, downtime and latency of the whole day, packed by
    /// `Uptime::packed`.
    totals: Vec<u64>,
}

/// A block that is cached in memory.
#[derive(Debug)]
struct Loaded {
    block: Block,
    /// A counter that increases with each change to the block. It starts afresh whenever the block
    /// is read from its file.
    version: u64,
    /// The value of `version` when the block's entry in the index was last updated.
    indexed: u64,
    /// The value of `version` when the block was last written to disk.
    saved: u64,
}

impl Blocks {
    /// Reads the `files` that belong to `tier`, and builds their index.
    pub(super) fn open(tier: Tier, folder: &Path, files: &[BlockId]) -> Self {
        let mut blocks =
            Self { tier, folder: folder.to_owned(), index: Vec::new(), loaded: Vec::new() };
        for id in files.iter().filter(|id| id.tier == tier) {
            let block = blocks.read(id.period).block;
            update_index(&mut blocks.index, &block);
        }
        blocks
    }

    /// Returns the block of `period`, which is empty if nothing was recorded.
    pub(super) fn block(&mut self, period: u64) -> &Block {
        &self.load(period).block
    }

    /// Applies `change` to the block of `period`. `change` must return whether it modified the
    /// block.
    pub(super) fn change(&mut self, period: u64, change: &mut dyn FnMut(&mut Block) -> bool) {
        let loaded = self.load(period);
        if change(&mut loaded.block) {
            loaded.version += 1;
        }
    }

    /// Returns the samples of `key` in `period`. If the block is not in memory, only the one row is
    /// read from the file.
    pub(super) fn samples(&mut self, period: u64, key: u64) -> Vec<Uptime> {
        let id = self.id(period);
        let count = self.tier.samples();
        let samples_in = |block: &Block| {
            let row = block.row(key);
            (0..count).map(|index| row.map(|it| it.sample(index)).unwrap_or_default()).collect()
        };

        if self.loaded.iter().any(|it| it.block.id == id) {
            return samples_in(self.block(period));
        }

        let file = File::open(self.folder.join(id.name()));
        match file.and_then(|file| Block::read_row(id, &file, key)) {
            Ok(block) => samples_in(&block),
            Err(error) if error.kind() == io::ErrorKind::NotFound => samples_in(&Block::new(id)),
            // The single row could not be read. Load the whole block instead, which logs any damage
            // and recovers the intact rows.
            Err(_) => samples_in(self.block(period)),
        }
    }

    /// Returns the sum of the samples of `key` on the day `period`, as stored in the index.
    pub(super) fn total(&self, period: u64, key: u64) -> Uptime {
        let Ok(position) = position_of(&self.index, period) else { return Uptime::default() };
        let Entry { keys, totals, .. } = &self.index[position];
        let Ok(row) = keys.binary_search(&key) else { return Uptime::default() };
        Uptime::unpacked(totals[row], TOTAL_BITS)
    }

    /// Brings the index up to date with the blocks in memory.
    pub(super) fn reindex(&mut self) {
        for loaded in self.loaded.iter_mut().filter(|it| it.indexed != it.version) {
            loaded.indexed = loaded.version;
            update_index(&mut self.index, &loaded.block);
        }
    }

    /// Returns the id and the digest of each indexed block, newest first.
    pub(super) fn digests(&self) -> impl Iterator<Item = (BlockId, u64)> {
        self.index.iter().rev().map(|entry| (self.id(entry.period), entry.digest))
    }

    /// Returns the id and the version of each block that has changed since it was saved.
    pub(super) fn unsaved(&self) -> Vec<(BlockId, u64)> {
        let unsaved = self.loaded.iter().filter(|it| it.saved != it.version);
        unsaved.map(|it| (it.block.id, it.version)).collect()
    }

    /// Records that `version` of the block `id` has been written to disk.
    pub(super) fn note_saved(&mut self, id: BlockId, version: u64) {
        for loaded in self.loaded.iter_mut().filter(|it| it.block.id == id) {
            loaded.saved = version;
        }
    }

    /// Drops one block if there are too many, and returns its id so that the caller can delete the
    /// file. The limit is on the number of blocks. With a limit on their age, a clock that jumped
    /// ahead by years would wipe out the history.
    pub(super) fn expire(&mut self, now_s: u64) -> Option<BlockId> {
        self.reindex();
        let count = self.index.len();
        if count <= usize::from(self.tier.past()) + 1 + SPARE_FILES {
            return None;
        }

        let current = self.tier.at(now_s).period;
        let future_count = self.index.iter().filter(|entry| entry.period > current).count();
        let newest = count - 1;
        let is_far_ahead = self.index[newest].period > current + u64::from(self.tier.past());

        let expired = if is_far_ahead && future_count < count / 2 {
            // Drop the newest block. It lies far in the future, so it was probably written while
            // the clock was wrong. This applies only if fewer than half of the blocks lie in the
            // future. Otherwise it is more likely that the clock is wrong at present.
            newest
        } else if self.index[0].period == current {
            // Normally the oldest block (index 0) is dropped. But here it covers the current time,
            // and all other blocks lie in the future. So drop the second oldest instead.
            1
        } else {
            0
        };

        let period = self.index.remove(expired).period;
        self.loaded.retain(|it| it.block.id.period != period);
        Some(self.id(period))
    }

    fn id(&self, period: u64) -> BlockId {
        BlockId { tier: self.tier, period }
    }

    /// Returns the maximum number of blocks to keep in memory.
    ///
    /// - `Tier::Minutes` has one block per hour, and keeps the current and the previous hour.
    /// - `Tier::Hours` has one block per day, and keeps today, yesterday and two more days. The
    ///   extra days serve queries such as "the last 30 days", which must load the day on which
    ///   their period begins.
    fn loaded_max(&self) -> usize {
        if self.tier == Tier::Minutes { 2 } else { 4 }
    }

    /// Returns the block of `period` from the cache or else from its file, and marks it as the most
    /// recently used block.
    fn load(&mut self, period: u64) -> &mut Loaded {
        let loaded = match self.loaded.iter().position(|it| it.block.id.period == period) {
            Some(place) => self.loaded.remove(place),
            None => {
                self.evict();
                self.read(period)
            }
        };

        self.loaded.push(loaded);
        self.loaded.last_mut().expect("one was just added")
    }

    /// Makes room in the cache by dropping the least recently used blocks that are already saved.
    ///
    /// If no cached block is saved, the cache may grow one block beyond its limit. A need for still
    /// more room suggests that saving fails, probably on a full disk. The oldest block is then
    /// dropped with its unsaved samples, which are later copied back from other nodes.
    fn evict(&mut self) {
        self.reindex();

        while self.loaded.len() >= self.loaded_max() {
            let Some(saved) = self.loaded.iter().position(|it| it.saved == it.version) else {
                break;
            };
            self.loaded.remove(saved);
        }

        let oldest = self.loaded.iter().map(|it| it.block.id.period).min();
        if self.loaded.len() > self.loaded_max()
            && let Some(period) = oldest
        {
            self.loaded.retain(|it| it.block.id.period != period);
            // The block's unsaved changes were just discarded. Rebuild its index entry from the
            // file on disk.
            let block = self.read(period).block;
            update_index(&mut self.index, &block);
        }
    }

    /// Reads the block of `period` from its file. Logs a warning if the file is damaged or
    /// unreadable, and returns the rows that are intact.
    fn read(&self, period: u64) -> Loaded {
        let id = self.id(period);
        let path = self.folder.join(id.name());
        let (block, problem) = match fs::read(&path).map(|bytes| Block::decode(id, bytes)) {
            Ok((block, is_whole)) => (block, (!is_whole).then(|| "it is damaged".to_owned())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => (Block::new(id), None),
            Err(error) => (Block::new(id), Some(error.to_string())),
        };

        if let Some(problem) = &problem {
            let path = path.display();
            log::warn!("cannot read all of {path}: {problem}; other nodes will supply the rest");
        }

        // If the file was damaged but some rows are intact, have these rows written back. To do so,
        // start at version 1. That differs from `indexed` and `saved`, which are 0, so the block
        // counts as changed.
        let needs_rewrite = problem.is_some() && block.rows().next().is_some();
        let version = u64::from(needs_rewrite);
        Loaded { block, version, indexed: 0, saved: 0 }
    }
}

fn position_of(index: &[Entry], period: u64) -> Result<usize, usize> {
    index.binary_search_by_key(&period, |entry| entry.period)
}

/// Adds or replaces the index entry of `block`.
fn update_index(index: &mut Vec<Entry>, block: &Block) {
    let BlockId { tier, period } = block.id;
    // Compute totals only for `Tier::Hours`, in which each block covers one day.
    let rows = if tier == Tier::Hours { block.rows().collect() } else { Vec::new() };

    // To save memory, share the list of row keys with another day that has the same keys.
    let keys: Vec<u64> = rows.iter().map(|row| row.key()).collect();
    let with_same_keys = index.iter().rev().find(|entry| *entry.keys == *keys);
    let keys =
        with_same_keys.map_or_else(|| keys.as_slice().into(), |entry| Arc::clone(&entry.keys));

    let totals = rows.iter().map(|row| row.sum(0..tier.samples()).packed(TOTAL_BITS)).collect();
    let entry = Entry { period, digest: block.digest(), keys, totals };
    match position_of(index, period) {
        Ok(position) => index[position] = entry,
        Err(position) => index.insert(position, entry),
    }
}

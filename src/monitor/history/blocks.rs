//! The blocks of one tier: an index of all, and a few of them in memory.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::history::block::{Block, BlockId, Tier};
use crate::history::sample::Uptime;

/// Files beyond those of interest, so that a clock that is wrong for a while displaces none.
const SPARE_FILES: usize = 2;
/// Bits of the uptime, and of the downtime, of a day.
const TOTAL_BITS: u32 = 24;

/// The blocks of one tier.
#[derive(Debug)]
pub(super) struct Blocks {
    tier: Tier,
    folder: PathBuf,
    /// Oldest first.
    index: Vec<Entry>,
    /// The most recently used one last.
    loaded: Vec<Loaded>,
}

#[derive(Debug)]
struct Entry {
    period: u64,
    digest: u64,
    /// For a day: its keys in their order. Days with the same keys share them.
    keys: Arc<[u64]>,
    /// The packed total of each key.
    totals: Vec<u64>,
}

#[derive(Debug)]
struct Loaded {
    block: Block,
    /// Counts changes. The index and the file each have one of these versions.
    version: u64,
    indexed: u64,
    saved: u64,
}

impl Blocks {
    /// Indexes those of `files` that belong to `tier`.
    pub(super) fn open(tier: Tier, folder: &Path, files: &[BlockId]) -> Self {
        let (index, loaded) = Default::default();
        let mut blocks = Self { tier, folder: folder.to_owned(), index, loaded };
        for id in files.iter().filter(|id| id.tier == tier) {
            let block = blocks.read(id.period).block;
            enter(&mut blocks.index, &block);
        }
        blocks
    }

    /// The block of `period`; an empty one if there is none.
    pub(super) fn block(&mut self, period: u64) -> &Block {
        &self.load(period).block
    }

    /// Changes the block of `period`. `change` returns whether it did.
    pub(super) fn change(&mut self, period: u64, change: &mut dyn FnMut(&mut Block) -> bool) {
        let loaded = self.load(period);
        loaded.version += u64::from(change(&mut loaded.block));
    }

    /// The samples of `key` in `period`. It reads only that row of a block that is not in memory.
    pub(super) fn samples(&mut self, period: u64, key: u64) -> Vec<Uptime> {
        let id = self.id(period);
        let count = self.tier.samples();
        let all = |block: &Block| {
            let row = block.row(key);
            (0..count).map(|index| row.map(|it| it.sample(index)).unwrap_or_default()).collect()
        };
        if self.loaded.iter().any(|it| it.block.id == id) {
            return all(self.block(period));
        }
        let file = File::open(self.folder.join(id.name()));
        match file.and_then(|file| Block::read_row(id, &file, key)) {
            Ok(block) => all(&block),
            Err(error) if error.kind() == io::ErrorKind::NotFound => all(&Block::new(id)),
            // Loading reports the damage, and recovers the intact rows.
            Err(_) => all(self.block(period)),
        }
    }

    /// The sum of the samples of `key` on the day `period`.
    pub(super) fn total(&self, period: u64, key: u64) -> Uptime {
        let total = place(&self.index, period).ok().and_then(|place| {
            let Entry { keys, totals, .. } = &self.index[place];
            Some(totals[keys.binary_search(&key).ok()?])
        });
        Uptime::unpacked(total.unwrap_or(0), TOTAL_BITS)
    }

    /// Brings the index up to date with the blocks in memory.
    pub(super) fn reindex(&mut self) {
        for loaded in self.loaded.iter_mut().filter(|it| it.indexed != it.version) {
            loaded.indexed = loaded.version;
            enter(&mut self.index, &loaded.block);
        }
    }

    /// The indexed blocks with their digests, newest first.
    pub(super) fn digests(&self) -> impl Iterator<Item = (BlockId, u64)> {
        self.index.iter().rev().map(|entry| (self.id(entry.period), entry.digest))
    }

    /// The blocks that differ from their files, with their versions.
    pub(super) fn unsaved(&self) -> Vec<(BlockId, u64)> {
        let unsaved = self.loaded.iter().filter(|it| it.saved != it.version);
        unsaved.map(|it| (it.block.id, it.version)).collect()
    }

    pub(super) fn note_saved(&mut self, id: BlockId, version: u64) {
        self.loaded.iter_mut().filter(|it| it.block.id == id).for_each(|it| it.saved = version);
    }

    /// Forgets a block if there are too many, and returns it. Blocks expire by their number and
    /// never by their age, so a clock that jumps by years deletes nothing.
    pub(super) fn expire(&mut self, now_s: u64) -> Option<BlockId> {
        self.reindex();
        let count = self.index.len();
        if count <= usize::from(self.tier.past()) + 1 + SPARE_FILES {
            return None;
        }
        let current = self.tier.at(now_s).period;
        let future = self.index.iter().filter(|entry| entry.period > current).count();
        // A few blocks in the future come from a clock that was wrong; with many, it is wrong now.
        let oldest = usize::from(self.index[0].period == current);
        let is_stray = future < count / 2
            && self.index[count - 1].period > current + u64::from(self.tier.past());
        let period = self.index.remove(if is_stray { count - 1 } else { oldest }).period;
        self.loaded.retain(|it| it.block.id.period != period);
        Some(self.id(period))
    }

    fn id(&self, period: u64) -> BlockId {
        BlockId { tier: self.tier, period }
    }

    /// Most blocks in memory: this hour and the last; today, yesterday, and the ends of two spans.
    fn loaded_max(&self) -> usize {
        if self.tier == Tier::Minutes { 2 } else { 4 }
    }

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

    /// Unsaved blocks may exceed the limit by one. Beyond that the disk is full, and the oldest one
    /// falls back to its file; peers supply the rest later.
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
            let block = self.read(period).block;
            enter(&mut self.index, &block);
        }
    }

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
        // What is left of a damaged file is indexed and written again.
        let version = u64::from(problem.is_some() && block.rows().next().is_some());
        Loaded { block, version, indexed: 0, saved: 0 }
    }
}

fn place(index: &[Entry], period: u64) -> Result<usize, usize> {
    index.binary_search_by_key(&period, |entry| entry.period)
}

fn enter(index: &mut Vec<Entry>, block: &Block) {
    let BlockId { tier, period } = block.id;
    let rows = if tier == Tier::Hours { block.rows().collect() } else { Vec::new() };
    let keys: Vec<u64> = rows.iter().map(|row| row.key()).collect();
    let known = index.iter().rev().find(|entry| *entry.keys == *keys);
    let keys = known.map_or_else(|| keys.as_slice().into(), |entry| Arc::clone(&entry.keys));
    let totals = rows.iter().map(|row| row.sum(0..tier.samples()).packed(TOTAL_BITS)).collect();
    let entry = Entry { period, digest: block.digest(), keys, totals };
    match place(index, period) {
        Ok(place) => index[place] = entry,
        Err(place) => index.insert(place, entry),
    }
}

//! A block holds the uptime samples of all subjects (such as checks) for one hour or one day.
//!
//! A block has one fixed-size row per subject. Each row consists of a key, the samples and a
//! checksum. The same encoding is used in memory, on disk and between nodes.
//! `contrib/doc/internals/history-files.md` describes the format.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use quorate_alerting::record::Subject;

use crate::history::sample::Uptime;

/// The maximum number of subjects (such as checks) in a block. It is chosen so that a full block
/// fits into one response to a peer.
pub(super) const SUBJECTS_MAX: usize = 2500;

/// The first bytes of every block file.
const MAGIC: &[u8; 8] = b"quorate1";
const KEY_BYTES: usize = 8;
const SAMPLE_BYTES: usize = 6;
/// The number of bytes at the start of a sample that hold its uptime and downtime. The latency
/// follows them.
const DURATION_BYTES: usize = 4;
/// The width in bits of each of the two counters, uptime and downtime, in a stored sample.
const SAMPLE_BITS: u32 = 16;
const CHECKSUM_BYTES: usize = 4;
/// The offset basis of the 64-bit FNV-1a hash.
pub(super) const HASH_START: u64 = 0xcbf2_9ce4_8422_2325;

/// Continues the FNV-1a hash `state` over `bytes`.
pub(super) fn hash(mut state: u64, bytes: &[u8]) -> u64 {
    for byte in bytes {
        state = (state ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    }
    state
}

/// Returns the hash that identifies the row of `subject` in every block.
pub(super) fn key_of(subject: &Subject) -> u64 {
    // A check is hashed as "NAME\tNODE", and a contact as "\tNAME". A check's name is never empty,
    // so the two forms cannot collide.
    let (first, second) = match subject {
        Subject::Check(name, node) => (&**name, node.as_deref().unwrap_or_default()),
        Subject::Contact(name) => ("", &**name),
        Subject::Node(_)
        | Subject::Service(_)
        | Subject::Finding(_)
        | Subject::Job(_)
        | Subject::Failover
        | Subject::Uplink
        | Subject::Quorum(_)
        | Subject::Unwatched(..) => {
            return hash(HASH_START, String::from(subject.clone()).as_bytes());
        }
    };

    [first, "\t", second].iter().fold(HASH_START, |state, part| hash(state, part.as_bytes()))
}

/// The two kinds of block.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Tier {
    /// A block that covers one hour, with one sample for each minute.
    Minutes,
    /// A block that covers one UTC day, with one sample for each hour.
    Hours,
}

impl Tier {
    /// Returns the number of samples in a row.
    pub(super) fn samples(self) -> u64 {
        if self == Self::Minutes { 60 } else { 24 }
    }

    /// Returns the number of seconds that one sample covers.
    pub(super) fn step_s(self) -> u64 {
        if self == Self::Minutes { 60 } else { 3600 }
    }

    /// Returns how many past blocks are kept besides the current one: 24 blocks of one hour each,
    /// or 365 blocks of one day each.
    pub(super) fn past(self) -> u16 {
        if self == Self::Minutes { 24 } else { 365 }
    }

    /// Returns the id of the block that contains the Unix time `second`.
    pub(super) fn at(self, second: u64) -> BlockId {
        BlockId { tier: self, period: second / (self.samples() * self.step_s()) }
    }

    fn file_prefix(self) -> &'static str {
        if self == Self::Minutes { "hour" } else { "day" }
    }

    fn row_bytes(self) -> usize {
        offset(self.samples()) + CHECKSUM_BYTES
    }
}

/// Identifies a block.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct BlockId {
    pub(super) tier: Tier,
    /// The number of the hour or day that the block covers, counted from 1970.
    pub(super) period: u64,
}

impl BlockId {
    /// Returns the file name of the block. The name includes the format version, so that a release
    /// never touches files of a format that it does not know.
    pub(super) fn name(self) -> String {
        format!("{}-{}.v1", self.tier.file_prefix(), self.period)
    }

    /// Parses a file name such as `hour-490000.v1`.
    pub(super) fn parse(name: &str) -> Option<Self> {
        let (file_prefix, period) = name.strip_suffix(".v1")?.split_once('-')?;
        let tier = [Tier::Minutes, Tier::Hours]
            .into_iter()
            .find(|tier| tier.file_prefix() == file_prefix)?;
        Some(Self { tier, period: period.parse::<u32>().ok()?.into() })
    }

    /// Returns the checksum of a row's key and samples. The checksum also covers the period, so a
    /// row is only valid in its own block.
    fn checksum(self, content: &[u8]) -> [u8; CHECKSUM_BYTES] {
        let sum = hash(hash(HASH_START, &self.period.to_le_bytes()), content);
        let [a, b, c, d, ..] = sum.to_le_bytes();
        [a, b, c, d]
    }

    fn is_intact(self, row: &[u8]) -> bool {
        row.split_last_chunk().is_some_and(|(content, sum)| self.checksum(content) == *sum)
    }
}

/// The samples of one subject in one block.
#[derive(Clone, Copy)]
pub(super) struct Row<'a>(&'a [u8]);

impl Row<'_> {
    pub(super) fn key(self) -> u64 {
        self.0.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
    }

    pub(super) fn sample(self, index: u64) -> Uptime {
        // A sample has six bytes. Read eight to get a `u64`; `unpacked` ignores the extra two. This
        // stays in bounds even for the last sample, because the row's checksum follows it.
        let word = self.0[offset(index)..].first_chunk().map_or(0, |it| u64::from_le_bytes(*it));
        Uptime::unpacked(word, SAMPLE_BITS)
    }

    pub(super) fn sum(self, indices: core::ops::Range<u64>) -> Uptime {
        indices.fold(Uptime::default(), |sum, index| sum.plus(self.sample(index)))
    }
}

/// Returns the byte offset of the sample `index` within a row.
fn offset(index: u64) -> usize {
    KEY_BYTES + usize::try_from(index).expect("a row has at most 60 samples") * SAMPLE_BYTES
}

/// The samples of all subjects for one hour or one day.
#[derive(Debug)]
pub(super) struct Block {
    pub(super) id: BlockId,
    /// The encoded rows, concatenated and sorted by key. The checksums are only computed by
    /// `encode`.
    rows: Vec<u8>,
}

impl Block {
    pub(super) fn new(id: BlockId) -> Self {
        Self { id, rows: Vec::new() }
    }

    /// Decodes a block file, and skips rows that are damaged or out of order. Also returns whether
    /// the whole file was intact.
    pub(super) fn decode(id: BlockId, mut bytes: Vec<u8>) -> (Self, bool) {
        let size = id.tier.row_bytes();
        let total = bytes.len();
        let count = bytes.strip_prefix(MAGIC).map_or(0, |rows| rows.len() / size);

        // Move the intact rows to the front of the buffer.
        let mut end = 0;
        let mut last_key: Option<u64> = None;
        for start in (0..count.min(SUBJECTS_MAX)).map(|index| MAGIC.len() + index * size) {
            let row = &bytes[start..start + size];
            let key = Row(row).key();
            let is_in_order = last_key.is_none_or(|last| key > last);
            if id.is_intact(row) && is_in_order {
                last_key = Some(key);
                bytes.copy_within(start..start + size, end);
                end += size;
            }
        }

        bytes.truncate(end);
        let is_whole = MAGIC.len() + end == total;
        (Self { id, rows: bytes }, is_whole)
    }

    /// Returns a block that contains only the row of `key`, or no row if `file` has none. The row
    /// is found by binary search, without reading the whole file.
    pub(super) fn read_row(id: BlockId, file: &File, key: u64) -> io::Result<Self> {
        let mut row = vec![0; id.tier.row_bytes()];
        let size = row.len() as u64;
        let header_size = MAGIC.len() as u64;

        let mut low = 0;
        let mut high = file.metadata()?.len().saturating_sub(header_size) / size;
        while low < high {
            let middle = low.midpoint(high);
            file.read_exact_at(&mut row, header_size + middle * size)?;
            if !id.is_intact(&row) {
                return Err(io::ErrorKind::InvalidData.into());
            }

            match Row(&row).key() {
                found if found < key => low = middle + 1,
                found if found > key => high = middle,
                _ => return Ok(Self { id, rows: row }),
            }
        }

        Ok(Self::new(id))
    }

    /// Returns the content of the block's file, with a fresh checksum in each row.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(MAGIC.len() + self.rows.len());
        bytes.extend_from_slice(MAGIC);
        for Row(row) in self.rows() {
            let content = &row[..row.len() - CHECKSUM_BYTES];
            bytes.extend_from_slice(content);
            bytes.extend_from_slice(&self.id.checksum(content));
        }
        bytes
    }

    /// Returns a hash of the keys, uptimes and downtimes, by which nodes compare their blocks.
    /// Latencies are left out, because they differ slightly between nodes.
    pub(super) fn digest(&self) -> u64 {
        let mut state = HASH_START;
        for Row(row) in self.rows() {
            state = hash(state, &row[..KEY_BYTES]);

            // Hash the uptime and downtime of each sample. The checksum at the end of the row is
            // shorter than a sample, so `as_chunks` returns it as the remainder.
            let (samples, _checksum) = row[KEY_BYTES..].as_chunks::<SAMPLE_BYTES>();
            for sample in samples {
                state = hash(state, &sample[..DURATION_BYTES]);
            }
        }
        state
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = Row<'_>> {
        self.rows.chunks_exact(self.id.tier.row_bytes()).map(Row)
    }

    pub(super) fn row(&self, key: u64) -> Option<Row<'_>> {
        self.find(key).ok().map(|start| Row(&self.rows[start..]))
    }

    /// Replaces the sample `index` of `key` by the result of `change`, and returns whether the
    /// sample changed. Does nothing if `key` has no row yet and the block is full.
    pub(super) fn update(
        &mut self,
        key: u64,
        index: u64,
        change: &dyn Fn(Uptime) -> Uptime,
    ) -> bool {
        self.find_or_add(key).is_some_and(|start| self.replace(start, index, change))
    }

    /// Merges every sample of `other` into this block. Returns whether anything changed.
    pub(super) fn merge(&mut self, other: &Self) -> bool {
        let mut has_changed = false;
        for row in other.rows() {
            let Some(start) = self.find_or_add(row.key()) else { continue };
            for index in 0..self.id.tier.samples() {
                has_changed |= self.replace(start, index, &|own| own.merged(row.sample(index)));
            }
        }
        has_changed
    }

    /// Applies `change` to the sample `index` of the row at offset `start`, and returns whether the
    /// sample changed. The change is discarded if uptime plus downtime would exceed the minute or
    /// hour that the sample covers.
    fn replace(&mut self, start: usize, index: u64, change: &dyn Fn(Uptime) -> Uptime) -> bool {
        let new = change(Row(&self.rows[start..]).sample(index));
        let bytes = &new.packed(SAMPLE_BITS).to_le_bytes()[..SAMPLE_BYTES];
        let place = &mut self.rows[start + offset(index)..][..SAMPLE_BYTES];

        let is_change = place != bytes && new.decided_s() <= self.id.tier.step_s();
        if is_change {
            place.copy_from_slice(bytes);
        }
        is_change
    }

    /// Returns the byte offset of the row of `key`. If there is no such row, returns `Err` with the
    /// offset at which to insert it.
    fn find(&self, key: u64) -> Result<usize, usize> {
        let size = self.id.tier.row_bytes();
        let mut low = 0;
        let mut high = self.rows.len() / size;

        while low < high {
            let middle = usize::midpoint(low, high);
            match Row(&self.rows[middle * size..]).key() {
                found if found < key => low = middle + 1,
                found if found > key => high = middle,
                _ => return Ok(middle * size),
            }
        }

        Err(low * size)
    }

    /// Returns the byte offset of the row of `key`, after inserting an empty row if necessary.
    /// Returns `None` if there is no room for another row.
    fn find_or_add(&mut self, key: u64) -> Option<usize> {
        let size = self.id.tier.row_bytes();
        let end = self.rows.len();
        let start = match self.find(key) {
            Ok(start) => return Some(start),
            Err(_) if end >= SUBJECTS_MAX * size => return None,
            Err(start) => start,
        };

        // Shift the later rows to make room, and initialize the new row.
        self.rows.resize(end + size, 0);
        self.rows.copy_within(start..end, start + size);
        self.rows[start..start + size].fill(0);
        self.rows[start..start + KEY_BYTES].copy_from_slice(&key.to_le_bytes());
        Some(start)
    }
}

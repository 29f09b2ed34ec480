//! A block: the samples of all subjects for one hour or one day. It has the same bytes in memory,
//! on disk and between nodes. `contrib/doc/internals/history-files.md` describes the format.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use quorate_alerting::record::Subject;

use crate::history::sample::Uptime;

/// Most subjects in a block, which then still fits into one answer to a peer.
pub(super) const SUBJECTS_MAX: usize = 2500;

const MAGIC: &[u8; 8] = b"quorate1";
const KEY_BYTES: usize = 8;
const SAMPLE_BYTES: usize = 6;
/// Bits of the uptime, and of the downtime, of a sample.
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

/// The key of the rows of `subject`.
pub(super) fn key_of(subject: &Subject) -> u64 {
    let (first, second) = match subject {
        Subject::Check(name, node) => (&**name, node.as_deref().unwrap_or_default()),
        Subject::Contact(name) => ("", &**name),
        Subject::Node(_)
        | Subject::Service(_)
        | Subject::Finding(_)
        | Subject::Job(_)
        | Subject::Failover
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
    /// The minutes of an hour.
    Minutes,
    /// The hours of a day in UTC.
    Hours,
}

impl Tier {
    /// Samples in a row.
    pub(super) fn samples(self) -> u64 {
        if self == Self::Minutes { 60 } else { 24 }
    }

    /// Seconds of a sample.
    pub(super) fn step_s(self) -> u64 {
        if self == Self::Minutes { 60 } else { 3600 }
    }

    /// How many blocks before the current one are of interest.
    pub(super) fn past(self) -> u16 {
        if self == Self::Minutes { 24 } else { 365 }
    }

    /// The block that contains that second since 1970.
    pub(super) fn at(self, second: u64) -> BlockId {
        BlockId { tier: self, period: second / (self.samples() * self.step_s()) }
    }

    fn word(self) -> &'static str {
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
    /// Hours or days since 1970.
    pub(super) period: u64,
}

impl BlockId {
    /// The name of its file. Another format has other names, so releases leave each other's alone.
    pub(super) fn name(self) -> String {
        format!("{}-{}.v1", self.tier.word(), self.period)
    }

    pub(super) fn parse(name: &str) -> Option<Self> {
        let (word, period) = name.strip_suffix(".v1")?.split_once('-')?;
        let tier = [Tier::Minutes, Tier::Hours].into_iter().find(|tier| tier.word() == word)?;
        Some(Self { tier, period: period.parse::<u32>().ok()?.into() })
    }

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
        // The two bytes after a sample exist, and are ignored.
        let word = self.0[offset(index)..].first_chunk().map_or(0, |it| u64::from_le_bytes(*it));
        Uptime::unpacked(word, SAMPLE_BITS)
    }

    pub(super) fn sum(self, indices: core::ops::Range<u64>) -> Uptime {
        indices.fold(Uptime::default(), |sum, index| sum.plus(self.sample(index)))
    }
}

fn offset(index: u64) -> usize {
    KEY_BYTES + usize::try_from(index).expect("a row has at most 60 samples") * SAMPLE_BYTES
}

/// Rows in the order of their keys.
#[derive(Debug)]
pub(super) struct Block {
    pub(super) id: BlockId,
    rows: Vec<u8>,
}

impl Block {
    pub(super) fn new(id: BlockId) -> Self {
        Self { id, rows: Vec::new() }
    }

    /// The intact rows of `bytes`, and whether that is all of them.
    pub(super) fn decode(id: BlockId, mut bytes: Vec<u8>) -> (Self, bool) {
        let size = id.tier.row_bytes();
        let total = bytes.len();
        let count = bytes.strip_prefix(MAGIC).map_or(0, |rows| rows.len() / size);
        let mut end = 0;
        let mut last = None;
        for start in (0..count.min(SUBJECTS_MAX)).map(|index| MAGIC.len() + index * size) {
            let row = &bytes[start..start + size];
            if id.is_intact(row) && Some(Row(row).key()) > last {
                last = Some(Row(row).key());
                bytes.copy_within(start..start + size, end);
                end += size;
            }
        }
        bytes.truncate(end);
        (Self { id, rows: bytes }, MAGIC.len() + end == total)
    }

    /// Only the row of `key`, found in `file` by binary search.
    pub(super) fn read_row(id: BlockId, file: &File, key: u64) -> io::Result<Self> {
        let mut row = vec![0; id.tier.row_bytes()];
        let size = row.len() as u64;
        let head = MAGIC.len() as u64;
        let mut low = 0;
        let mut high = file.metadata()?.len().saturating_sub(head) / size;
        while low < high {
            let middle = low.midpoint(high);
            file.read_exact_at(&mut row, head + middle * size)?;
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

    /// A hash of the verdicts. Latencies differ slightly between nodes, and are left out.
    pub(super) fn digest(&self) -> u64 {
        self.rows().fold(HASH_START, |state, Row(row)| {
            let samples = row[KEY_BYTES..].as_chunks::<SAMPLE_BYTES>().0.iter();
            samples.fold(hash(state, &row[..KEY_BYTES]), |state, it| hash(state, &it[..4]))
        })
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = Row<'_>> {
        self.rows.chunks_exact(self.id.tier.row_bytes()).map(Row)
    }

    pub(super) fn row(&self, key: u64) -> Option<Row<'_>> {
        self.find(key).ok().map(|start| Row(&self.rows[start..]))
    }

    /// Replaces one sample. Returns whether it changed; a full block takes no further subject.
    pub(super) fn update(&mut self, key: u64, index: u64, new: &dyn Fn(Uptime) -> Uptime) -> bool {
        self.find_or_add(key).is_some_and(|start| self.replace(start, index, new))
    }

    /// Takes over what `other` knows better. Returns whether anything changed.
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

    fn replace(&mut self, start: usize, index: u64, new: &dyn Fn(Uptime) -> Uptime) -> bool {
        let new = new(Row(&self.rows[start..]).sample(index));
        let bytes = &new.packed(SAMPLE_BITS).to_le_bytes()[..SAMPLE_BYTES];
        let place = &mut self.rows[start + offset(index)..][..SAMPLE_BYTES];
        let is_change = place != bytes && new.decided_s() <= self.id.tier.step_s();
        if is_change {
            place.copy_from_slice(bytes);
        }
        is_change
    }

    /// The offset of the row of `key`, or else the offset at which it belongs.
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

    fn find_or_add(&mut self, key: u64) -> Option<usize> {
        let size = self.id.tier.row_bytes();
        let end = self.rows.len();
        let start = match self.find(key) {
            Ok(start) => return Some(start),
            Err(_) if end >= SUBJECTS_MAX * size => return None,
            Err(start) => start,
        };
        self.rows.resize(end + size, 0);
        self.rows.copy_within(start..end, start + size);
        self.rows[start..start + size].fill(0);
        self.rows[start..start + KEY_BYTES].copy_from_slice(&key.to_le_bytes());
        Some(start)
    }
}

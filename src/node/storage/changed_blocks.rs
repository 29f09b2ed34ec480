//! Overwrites only those blocks of a file that differ from its new content, to spare flash memory.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::Range;

use rustix::fs::{Advice, fadvise};

/// The unit in which common file systems write.
pub(crate) const BLOCK: usize = 4 << 10;
/// Content up to this length is written whole: reading it first would delay a vote for little gain.
const SMALL: usize = 2 * BLOCK;

/// Makes `content` the beginning of `file`, which was just opened. Does not wait for the disk.
pub(super) fn write(mut file: &File, content: &[u8]) -> io::Result<()> {
    if content.len() <= SMALL {
        return file.write_all(content);
    }
    let old = read_from_disk(file, content.len()).unwrap_or_else(|error| {
        log::warn!("cannot read the previous state: {error}; overwriting all of it");
        Vec::new()
    });
    for range in ranges(&old, content) {
        file.seek(SeekFrom::Start(range.start as u64))?;
        file.write_all(&content[range])?;
    }
    Ok(())
}

/// The parts of `new` that have to be written over `old`. The first block is always among them, so
/// that every write tests the disk.
pub(crate) fn ranges(old: &[u8], new: &[u8]) -> Vec<Range<usize>> {
    let mut ranges: Vec<Range<usize>> = Vec::new();
    for start in (0..new.len()).step_by(BLOCK) {
        let end = new.len().min(start + BLOCK);
        if start > 0 && old.get(start..end) == Some(&new[start..end]) {
            continue;
        }
        match ranges.last_mut() {
            Some(last) if last.end == start => last.end = end,
            Some(_) | None => ranges.push(start..end),
        }
    }
    ranges
}

/// Drops the cached pages first, so that a block that was damaged on the disk counts as changed.
fn read_from_disk(mut file: &File, length: usize) -> io::Result<Vec<u8>> {
    fadvise(file, 0, None, Advice::DontNeed)?;
    // Readahead may cache several blocks as one unit, all of which then counts as written.
    fadvise(file, 0, None, Advice::Random)?;
    let mut bytes = vec![0; length];
    // Whatever a short read leaves out counts as changed.
    let count = file.read(&mut bytes)?;
    bytes.truncate(count);
    Ok(bytes)
}

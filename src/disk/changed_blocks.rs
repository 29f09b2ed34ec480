//! Overwrites only the blocks of a file that differ from the new content, to reduce wear on flash
//! memory.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::Range;

use rustix::fs::{Advice, fadvise};

/// The block size of common file systems.
pub const BLOCK: usize = 4 << 10;
/// Content of up to this many bytes is always written in full. Comparing it with the old content
/// would save little, and the extra read would delay a vote.
const SMALL: usize = 2 * BLOCK;

/// Writes `content` at the start of `file`, which must have just been opened. Does not fsync.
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

/// Returns the byte ranges of `new` that must be written over `old`. The first block is always
/// included, so that every write tests the disk.
pub fn ranges(old: &[u8], new: &[u8]) -> Vec<Range<usize>> {
    let mut ranges: Vec<Range<usize>> = Vec::new();
    for start in (0..new.len()).step_by(BLOCK) {
        let end = new.len().min(start + BLOCK);
        if start > 0 && old.get(start..end) == Some(&new[start..end]) {
            continue;
        }
        // Merge adjacent changed blocks into one range.
        match ranges.last_mut() {
            Some(last) if last.end == start => last.end = end,
            Some(_) | None => ranges.push(start..end),
        }
    }
    ranges
}

/// Reads up to `length` bytes of `file`. The cached pages are dropped first, so that a block that
/// is damaged on the disk counts as changed.
fn read_from_disk(mut file: &File, length: usize) -> io::Result<Vec<u8>> {
    fadvise(file, 0, None, Advice::DontNeed)?;
    // Disable readahead. With readahead, the kernel may cache several blocks as one unit, and would
    // write back all of them when only one has changed.
    fadvise(file, 0, None, Advice::Random)?;
    let mut bytes = vec![0; length];
    // A short read is harmless: the missing bytes count as changed.
    let count = file.read(&mut bytes)?;
    bytes.truncate(count);
    Ok(bytes)
}

//! Rotates the files of the history, and keeps the last changes of master.
//!
//! The full file replaces the older file. The events about masters that would be lost with the older
//! file are put in front of it, and its oldest other events make room for them. The events thus stay
//! in order, and each file stays within its limit.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;

use quorate_wire::codes::Code;
use quorate_wire::history::{FILE, FILE_BYTES_MAX, OLDER_FILE, event_of};
use rustix::fs::{AtFlags, Mode, OFlags, openat, renameat, unlinkat};
use rustix::io::Errno;

/// The most bytes that are reserved for events about masters.
const CARRIED_BYTES_MAX: usize = 64 << 10;
/// The name under which the new older file is written.
const UNFINISHED_FILE: &str = ".history.log.1.unfinished";

/// Makes the full file in `directory` the older file.
pub(super) fn rotate(directory: &OwnedFd) -> io::Result<()> {
    let merged = merge(directory);
    renameat(directory, FILE, directory, OLDER_FILE)?;

    // New events matter more than old ones, so the history continues if this fails.
    if let Err(error) = merged.and_then(|text| replace_older_file(directory, &text)) {
        log::warn!("the history has lost its earliest changes of master: {error}");
    }
    Ok(())
}

/// Returns the newest lines of both files that fit into one file. Lines about masters take
/// precedence, up to `CARRIED_BYTES_MAX`.
fn merge(directory: &OwnedFd) -> io::Result<Vec<u8>> {
    let mut text = read(directory, OLDER_FILE)?;
    text.extend(read(directory, FILE)?);
    let lines: Vec<&[u8]> = text.split_inclusive(|byte| *byte == b'\n').collect();

    let about_masters: Vec<&[u8]> =
        lines.iter().copied().filter(|it| is_about_masters(it)).collect();
    let mut carried = last_within(&about_masters, CARRIED_BYTES_MAX);

    // The newest lines fill the rest of the file. Those that are in `carried` already have room.
    let file_bytes = usize::try_from(FILE_BYTES_MAX).unwrap_or(usize::MAX);
    let mut room = file_bytes - carried.iter().map(|it| it.len()).sum::<usize>();
    let mut first_kept = lines.len();
    for line in lines.iter().rev() {
        if let Some(earlier) = carried.strip_suffix(&[*line]) {
            carried = earlier;
        } else if line.len() <= room {
            room -= line.len();
        } else {
            break;
        }
        first_kept -= 1;
    }

    Ok([carried, &lines[first_kept..]].concat().concat())
}

/// Returns as many of the last `lines` as fit into `room` bytes.
fn last_within<'a>(lines: &'a [&'a [u8]], room: usize) -> &'a [&'a [u8]] {
    let mut bytes = 0;
    let fitting = lines.iter().rev().take_while(|line| {
        bytes += line.len();
        bytes <= room
    });
    &lines[lines.len() - fitting.count()..]
}

/// Returns whether `quorate history` needs `line` in order to tell who was master when.
fn is_about_masters(line: &[u8]) -> bool {
    let Some(event) = event_of(line) else { return false };
    event.change.is_some()
        || matches!(
            Code::find(&event.code),
            Some(Code::DaemonStarted | Code::DaemonStopped | Code::DataLost)
        )
}

/// Reads the history file `name`. A missing file counts as empty.
fn read(directory: &OwnedFd, name: &str) -> io::Result<Vec<u8>> {
    // NONBLOCK prevents a FIFO from blocking the open; regular files ignore it.
    let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NOFOLLOW | OFlags::NONBLOCK;
    let mut bytes = Vec::new();
    match openat(directory, name, flags, Mode::empty()) {
        Ok(file) => drop(File::from(file).take(FILE_BYTES_MAX).read_to_end(&mut bytes)?),
        Err(Errno::NOENT) => {}
        Err(error) => return Err(error.into()),
    }
    Ok(bytes)
}

/// Atomically replaces the content of the older file by `text`.
fn replace_older_file(directory: &OwnedFd, text: &[u8]) -> io::Result<()> {
    // An interrupted rotation may have left the file behind.
    match unlinkat(directory, UNFINISHED_FILE, AtFlags::empty()) {
        Ok(()) | Err(Errno::NOENT) => {}
        Err(error) => return Err(error.into()),
    }

    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
    let mut file = File::from(openat(directory, UNFINISHED_FILE, flags, super::FILE_MODE)?);
    file.write_all(text)?;
    file.sync_data()?;
    Ok(renameat(directory, UNFINISHED_FILE, directory, OLDER_FILE)?)
}

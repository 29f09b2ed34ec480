//! Reads a file to which another process may be appending, such as a log.

use std::fs;
use std::io;
use std::path::Path;

/// Returns the text of the file up to its last newline.
///
/// A read that overlaps a write can see only the beginning of the new line. This happens even if
/// the line is written in one system call, because Linux extends a file one page at a time.
pub fn whole_lines(path: impl AsRef<Path>) -> io::Result<String> {
    let mut bytes = fs::read(path)?;

    // The incomplete line is dropped before decoding, because it may end inside a character.
    let last_newline = bytes.iter().rposition(|byte| *byte == b'\n');
    bytes.truncate(last_newline.map_or(0, |position| position + 1));

    String::from_utf8(bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

#[test]
fn a_line_that_is_still_being_written_is_left_out() {
    let directory = tempfile::tempdir().unwrap();
    let log = directory.path().join("log");
    let read_after_writing = |bytes: &[u8]| {
        fs::write(&log, bytes).unwrap();
        whole_lines(&log).unwrap()
    };

    assert_eq!(read_after_writing(b"one\ntwo\n"), "one\ntwo\n");
    assert_eq!(read_after_writing(b"one\ntw"), "one\n");
    assert_eq!(read_after_writing(b"on"), "");
    assert_eq!(read_after_writing(b"one\n\xc3"), "one\n", "the first byte of a character");
}

//! Tests of how a hook's output is split into lines and limited for the log.

use quorate_supervisor::hooks::output::{BYTES_MAX, Lines};

/// Passes `bytes` to `lines`, and returns the lines that they complete.
fn feed(lines: &mut Lines, bytes: &[u8]) -> Vec<String> {
    let mut emitted = Vec::new();
    lines.take(bytes, |line| emitted.push(line));
    emitted
}

#[test]
fn lines_are_reassembled_from_chunks_and_control_characters_are_replaced() {
    let mut lines = Lines::default();
    assert_eq!(feed(&mut lines, b"one\ntw"), ["one"]);
    assert_eq!(feed(&mut lines, b"o\x1b[2J\xff\n\n"), ["two?[2J\u{fffd}", ""]);
    assert_eq!(feed(&mut lines, b"rest"), [""; 0]);

    let mut emitted = Vec::new();
    lines.end(|line| emitted.push(line));
    assert_eq!(emitted, ["rest"]);
    assert_eq!(lines.last(), Some("rest"));
}

/// F103
#[test]
fn output_beyond_the_limit_is_dropped_and_counted() {
    let mut lines = Lines::default();
    // Feed 64 chunks of 64 KiB each. The limit is 64 KiB, so at least 63 chunks must be dropped.
    let emitted = (0..64).flat_map(|_| feed(&mut lines, &[b'x'; 64 << 10]));
    let passed: usize = emitted.map(|line| line.len()).sum();

    assert!(passed <= BYTES_MAX, "{passed} bytes");
    assert!(lines.dropped() >= 63 << 16, "{} bytes dropped", lines.dropped());
}

#[test]
fn a_flood_of_empty_lines_is_limited_too() {
    let mut lines = Lines::default();
    let emitted = feed(&mut lines, &[b'\n'; 1 << 20]);
    // Each line is charged at least 64 bytes against the output limit `BYTES_MAX`, even if it is
    // empty.
    assert!(emitted.len() <= BYTES_MAX / 64, "{} lines", emitted.len());
    assert_eq!(lines.last(), None);
}

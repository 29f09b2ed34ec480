//! Tests of the parser for the position that a probe prints.

use quorate_protocol::outlook::PrintedPosition;
use test_common::documents::saved;

use crate::position::parse_position;

/// F95
#[test]
fn a_position_is_a_whole_number_with_an_optional_floor() {
    let position = |value, floor| Ok(PrintedPosition { value, floor, last_write: None });
    assert_eq!(parse_position(b"42 40 41").unwrap().last_write, Some(41));
    for printed in ["42 40", "42\t 40\r\n", "\"42 40\""] {
        assert_eq!(parse_position(printed.as_bytes()), position(42, Some(40)), "{printed}");
    }
    for (printed, number) in [("42", 42), (" 0\n", 0), ("18446744073709551615\n", u64::MAX)] {
        assert_eq!(parse_position(printed.as_bytes()), position(number, None), "{printed}");
    }

    // The number may be quoted, and may come in any encoding and with any line ending that editors
    // use.
    for (how, bytes) in saved("42\n").into_iter().chain(saved("\"42\"\n")) {
        assert_eq!(parse_position(&bytes), position(42, None), "{how}");
    }

    let cases = [
        ("", "it printed nothing"),
        ("\"42", "not a whole number"),
        ("\n \n", "it printed nothing"),
        ("-1", "it printed `-1`, which is not a whole number"),
        ("+1", "it printed `+1`, which is not a whole number"),
        ("1 2", "neither may exceed it"),
        ("2 1 3", "neither may exceed it"),
        ("4 3 2 1", "at most two numbers"),
        ("3 \n2", "not a whole number"),
        ("1\n2", "not a whole number"),
        ("0/16B3748\n", "it printed `0/16B3748`"),
        ("18446744073709551616", "larger than 18446744073709551615"),
    ];
    for (printed, expected) in cases {
        let refusal = parse_position(printed.as_bytes()).unwrap_err();
        assert!(refusal.contains(expected), "{printed}: {refusal}");
    }

    assert!(parse_position(b"\xff\xfe").unwrap_err().contains("not a whole number"));
}

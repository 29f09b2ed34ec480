//! Tests of the parser for the position that a probe prints.

use test_common::documents::saved;

use crate::position::parse_position;

/// F95
#[test]
fn a_position_must_be_a_single_whole_number() {
    for (printed, number) in [("42", 42), (" 0\n", 0), ("18446744073709551615\n", u64::MAX)] {
        assert_eq!(parse_position(printed.as_bytes()), Ok(number), "{printed}");
    }

    // The number may be quoted, and may come in any encoding and with any line ending that editors
    // use.
    for (how, bytes) in saved("42\n").into_iter().chain(saved("\"42\"\n")) {
        assert_eq!(parse_position(&bytes), Ok(42), "{how}");
    }

    let cases = [
        ("", "it printed nothing"),
        ("\"42", "not a whole number"),
        ("\n \n", "it printed nothing"),
        ("-1", "it printed `-1`, which is not a whole number"),
        ("+1", "it printed `+1`, which is not a whole number"),
        ("1 2", "not a whole number"),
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

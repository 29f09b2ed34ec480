//! Tests of reading the clocks, and of formatting and parsing timestamps.

use std::time::UNIX_EPOCH;

use crate::clock;

#[test]
fn timestamps_are_formatted_as_http_dates() {
    for (seconds, text) in [
        (0, "Thu, 01 Jan 1970 00:00:00 GMT"),
        (784_111_777, "Sun, 06 Nov 1994 08:49:37 GMT"),
        (1_835_438_399, "Tue, 29 Feb 2028 11:59:59 GMT"),
    ] {
        assert_eq!(clock::http_date_of(seconds), text);
    }
}

#[test]
fn a_date_after_2038_is_parsed_on_every_processor() {
    for (text, expected) in [
        ("1970-01-01T00:00:00Z", Some(0)),
        ("2028-02-29T11:59:59Z", Some(1_835_438_399)),
        ("2100-03-01T00:00:00Z", Some(4_107_542_400)),
        ("9999-12-31T23:59:59Z", Some(253_402_300_799)),
        ("2100-02-29T00:00:00Z", None),
        ("1968-12-31T00:00:00Z", None),
        ("1969-12-31T00:00:00Z", None),
    ] {
        let time = clock::parse_in_any_year(text, humantime::parse_rfc3339);
        let seconds = time.map(|time| time.duration_since(UNIX_EPOCH).unwrap().as_secs());
        assert_eq!(seconds, expected, "{text}");
    }
}

#[test]
fn both_clocks_are_nonzero_and_monotonic() {
    let first = clock::now();
    let second = clock::now();
    assert!(second.boot_ns >= first.boot_ns && second.raw_ns >= first.raw_ns);
    assert!(first.boot_ns > 0 && first.raw_ns > 0);
}

#[test]
fn the_wall_clock_reads_as_rfc_3339_in_utc_with_milliseconds() {
    assert_eq!(clock::wall_text_of(1_800_000_000_123_000_000), "2027-01-15T08:00:00.123Z");
}

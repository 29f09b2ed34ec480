//! Tests of reading the clocks, and of formatting and parsing timestamps.

use crate::clock;

#[test]
fn timestamps_are_formatted_and_parsed_as_http_dates() {
    for (seconds, text) in [
        (0, "Thu, 01 Jan 1970 00:00:00 GMT"),
        (784_111_777, "Sun, 06 Nov 1994 08:49:37 GMT"),
        (1_835_438_399, "Tue, 29 Feb 2028 11:59:59 GMT"),
    ] {
        assert_eq!(clock::http_date_of(seconds), text);
        assert_eq!(clock::parse_http_date(text), Some(seconds));
    }
    assert_eq!(clock::parse_http_date("Mon, 01 Jan 1970 00:00:09 GMT"), Some(9));
    assert_eq!(clock::parse_http_date("120"), None);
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

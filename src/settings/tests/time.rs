//! Tests of parsing timestamps.

use std::time::UNIX_EPOCH;

use quorate_settings::time;

fn unix_ms(text: &str) -> Option<u128> {
    Some(time::parse(text)?.duration_since(UNIX_EPOCH).unwrap().as_millis())
}

#[test]
fn a_date_after_2038_is_parsed_on_every_processor() {
    for (text, seconds) in [
        ("1970-01-01T00:00:00Z", Some(0)),
        ("2028-02-29T11:59:59Z", Some(1_835_438_399)),
        ("2100-03-01T00:00:00Z", Some(4_107_542_400)),
        ("9999-12-31T23:59:59Z", Some(253_402_300_799)),
        ("2100-02-29T00:00:00Z", None),
        ("1968-12-31T00:00:00Z", None),
        ("1969-12-31T00:00:00Z", None),
    ] {
        assert_eq!(unix_ms(text), seconds.map(|it| it * 1000), "{text}");
    }
}

#[test]
fn a_timestamp_has_many_spellings_but_needs_seconds_and_an_offset() {
    for text in [
        "2028-02-29 11:59:59 z",
        "2028-02-29T11:59:60Z",
        "2028-02-29T11:59:59.Z",
        "2028-02-29T11:59:59.000000000001Z",
        "2028-02-29T11:59:59+00:00Z",
        " 2028-02-29 13:29:59 +01:30 ",
        "2028-02-28T23:59:59-12:00",
    ] {
        assert_eq!(unix_ms(text), Some(1_835_438_399_000), "{text}");
    }
    for text in ["2028-02-29T11:59:59", "2028-02-29T11:59Z", "2028-02-29Z", "20280229T115959Z"] {
        assert_eq!(unix_ms(text), None, "{text}");
    }
}

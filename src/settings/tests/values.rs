//! Tests of parsing and formatting durations and percentages (H68).

use std::time::Duration;

use quorate_settings::duration::{self, DurationError};
use quorate_settings::{ConfigError, percent};

#[test]
fn a_duration_consists_of_numbers_with_units() {
    for (text, ms) in [
        ("250ms", 250),
        ("5s", 5_000),
        ("2m", 120_000),
        ("1h", 3_600_000),
        ("1m30s", 90_000),
        ("0s", 0),
        ("1h2m3s4ms", 3_723_004),
        ("4 s", 4_000),
        ("4.5s", 4_500),
        ("0.25 S", 250),
        ("5sec", 5_000),
        ("1 min 30 seconds", 90_000),
        ("2 Hours", 7_200_000),
        ("250 MS", 250),
        ("4\u{202f}s", 4_000),
        (" 5s\n", 5_000),
        ("7d", 604_800_000),
        ("2 weeks", 1_209_600_000),
    ] {
        assert_eq!(duration::parse(text), Ok(Duration::from_millis(ms)), "{text}");
    }
}

/// H68
#[test]
fn malformed_unitless_and_overlong_durations_are_rejected() {
    let malformed = [
        "",
        "s",
        "-1s",
        "1M",
        "1 M",
        "1year",
        "ms5",
        "5s3",
        "4,5s",
        "1.s",
        ".5s",
        "1.2.3s",
        "0.0000000001s",
        "1:30",
        "5s, 3ms",
    ];
    for text in malformed {
        assert_eq!(duration::parse(text), Err(DurationError::Malformed(text.into())));
    }

    for number in ["5", "4.5"] {
        assert_eq!(duration::parse(number), Err(DurationError::NoUnit(number.into())));
    }

    for text in ["9999999h", "99999999999999999999999999s", "18446744073709551615h"] {
        assert_eq!(duration::parse(text), Err(DurationError::TooLong(text.into())));
    }

    let message = duration::parse("5").unwrap_err().to_string();
    assert!(message.contains("`5ms`") && message.contains("`5m` for minutes"), "{message}");
}

#[test]
fn a_duration_is_shown_in_its_shortest_exact_form() {
    for text in ["0s", "250ms", "1500ms", "4s", "90s", "2m", "90m", "1h", "24h", "7us", "3ns"] {
        let span = duration::parse(text).unwrap();
        assert_eq!(duration::show(span), text);
    }
    assert_eq!(duration::show(duration::parse("1m30s").unwrap()), "90s");
}

#[test]
fn a_percentage_is_parsed_and_formatted_without_rounding() {
    for (text, ppm) in [("1%", 10_000), ("0.5%", 5_000), ("0.0001%", 1), ("100%", 1_000_000)] {
        assert_eq!(percent::parse(text), Some(ppm));
        assert_eq!(percent::show(ppm), text);
    }
    assert_eq!(percent::parse(" 1 %"), Some(10_000));

    let refused =
        ["1", "%", "-1%", "0.00001%", "1.%", ".5%", "0,5%", "101%", "99999999999999999999%"];
    for text in refused {
        assert_eq!(percent::parse(text), None, "{text}");
    }
}

#[test]
fn an_error_is_formatted_as_file_line_column_message_and_hint() {
    let mut problem = ConfigError {
        needs_mapping: false,
        file: "cluster.yaml".into(),
        line: Some(3),
        column: Some(7),
        message: "it is wrong".into(),
        hint: Some("put it right".into()),
    };
    assert_eq!(problem.to_string(), "cluster.yaml:3:7: it is wrong\n  put it right");

    problem.line = None;
    problem.column = None;
    problem.hint = None;
    assert_eq!(problem.to_string(), "cluster.yaml: it is wrong");
}

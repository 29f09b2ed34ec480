//! Tests of how consecutive results determine the health.

use crate::rise_fall::{Health, RiseFall};

/// Feeds health check results into a `RiseFall`, and returns the health after each one. In `runs`,
/// `+` is a success and `-` is a failure. In the result, `h` is healthy, `u` is unhealthy, and `?`
/// is unknown.
fn health_after(rise: u32, fall: u32, runs: &str) -> String {
    let mut rise_fall = RiseFall::new(rise, fall);
    let mut letters = String::new();

    for run in runs.chars() {
        let before = rise_fall.health();
        let change = rise_fall.count(run == '+');
        assert_eq!(change.is_some(), before != rise_fall.health());

        letters.push(match rise_fall.health() {
            Health::Healthy => 'h',
            Health::Unhealthy => 'u',
            Health::Unknown => '?',
        });
    }
    letters
}

#[test]
fn the_first_health_check_alone_determines_the_health() {
    assert_eq!(RiseFall::new(9, 9).health(), Health::Unknown);
    assert_eq!(health_after(9, 9, "+"), "h");
    assert_eq!(health_after(9, 9, "-"), "u");
}

#[test]
fn health_changes_only_after_rise_or_fall_consecutive_results() {
    assert_eq!(health_after(2, 3, "+--+---"), "hhhhhhu");
    assert_eq!(health_after(2, 3, "-+-++-"), "uuuuhh");
    assert_eq!(health_after(1, 1, "+-+-"), "huhu");
    assert_eq!(health_after(100, 100, &"+-".repeat(50)), "h".repeat(100));
}

#[test]
fn rise_fall_reports_the_contrary_results_so_far_and_the_number_needed() {
    // `contrary_streak` returns two numbers: how many consecutive results have contradicted the
    // current health, and how many are needed to change it. At the start the health is unknown, and
    // a single result decides it.
    let mut rise_fall = RiseFall::new(2, 3);
    assert_eq!(rise_fall.contrary_streak(), (0, 1));

    rise_fall.count(true);
    assert_eq!(rise_fall.contrary_streak(), (0, 3));

    rise_fall.count(false);
    rise_fall.count(false);
    assert_eq!(rise_fall.contrary_streak(), (2, 3));

    rise_fall.count(false);
    assert_eq!(rise_fall.contrary_streak(), (0, 2));
}

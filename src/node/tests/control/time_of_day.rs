//! Tests of when a voter reports that its wall clock differs from those of the other voters.

use std::time::Duration;

use quorate_node::control::time_of_day::ClockComparison;
use quorate_protocol::time::{LocalTime, WallTime};

/// The true time at the start of each test: a moment in 2027, in seconds since 1970.
const TRUE_TIME: i64 = 1_800_000_000;
const HOUR: i64 = 3600;

/// A simulated voter that compares its clock with those of bravo and charlie whenever a comparison
/// is due.
#[derive(Default)]
struct Voter {
    comparison: ClockComparison,
    /// The number of seconds that have been simulated.
    second: u64,
    /// The number of comparisons that were due.
    comparisons: usize,
}

impl Voter {
    /// Simulates `seconds` seconds. This voter's clock is `own` seconds ahead of the true time, and
    /// the other voters' clocks are ahead by `others`. Returns the reported difference, if any.
    fn run_for(&mut self, seconds: u64, own: i64, others: &[i64]) -> Option<&str> {
        for _ in 0..seconds {
            self.second += 1;
            let now = LocalTime(self.second * 1000);
            let time = |ahead: i64| {
                let start = WallTime(u64::try_from(TRUE_TIME + ahead).unwrap() * 1000);
                start.after(Duration::from_secs(self.second))
            };

            if self.comparison.begin_if_due(now, time(own)) {
                let names = ["bravo", "charlie"].map(Into::into);
                let times: Vec<_> =
                    names.into_iter().zip(others.iter().copied().map(time)).collect();
                self.comparison.compare(now, time(own), &times);
                self.comparisons += 1;
            }
        }
        self.comparison.lasting_difference()
    }
}

#[test]
fn a_wrong_clock_is_reported_after_ten_minutes_and_until_it_is_corrected() {
    let mut voter = Voter::default();
    // This voter's clock was never set, and shows the year 1970. The difference is not reported
    // during the first 600 s.
    assert_eq!(voter.run_for(600, -TRUE_TIME, &[0, 0]), None);
    let expected = "57 years behind that of bravo and charlie";
    assert_eq!(voter.run_for(60, -TRUE_TIME, &[0, 0]), Some(expected));
    assert_eq!(voter.run_for(1, 0, &[0, 0]), None);
}

#[test]
fn a_clock_is_reported_only_if_it_agrees_with_no_majority() {
    // Each case has the offset of this voter's clock in seconds, the offsets of the other voters'
    // clocks, and the expected report.
    let cases: [(i64, &[i64], Option<&str>); 6] = [
        (55, &[0, 0], None),
        (70, &[0, 0], Some("1 minute ahead of that of bravo and charlie")),
        (0, &[0, 3 * HOUR], None),
        (0, &[3 * HOUR], Some("3 hours behind that of bravo")),
        // An offset of `-TRUE_TIME` is a clock that was never set, and shows 1970. Such clocks are
        // ignored, even if they are the majority.
        (0, &[-TRUE_TIME, -TRUE_TIME], None),
        (0, &[], None),
    ];

    for (own, others, expected) in cases {
        assert_eq!(Voter::default().run_for(700, own, others), expected, "{own} beside {others:?}");
    }
}

#[test]
fn a_clock_difference_stays_reported_while_no_other_voter_answers() {
    let mut voter = Voter::default();
    voter.run_for(700, HOUR, &[0, 0]);
    assert!(voter.run_for(700, HOUR, &[]).is_some());
}

#[test]
fn clocks_that_agree_are_compared_twelve_times_an_hour() {
    let mut voter = Voter::default();
    voter.run_for(3600, 0, &[0, 0]);
    assert_eq!(voter.comparisons, 12);
}

//! Tests of the election loop's timer: it fires on time, and never makes the loop spin.

use std::time::Duration;

use quorate_protocol::types::Moment;
use quorate_system::clock;
use quorate_system::timer::{BootTimer, DELAY_MIN, RETRY_MAX, expiry_for};

const NOW: Moment = Moment { boot_ns: 50_000_000_000, raw_ns: 40_000_000_000 };

/// Returns the timer's delay for a deadline that is `boot_us` microseconds away on the boot clock
/// and `raw_us` microseconds away on the raw clock.
fn delay(boot_us: u64, raw_us: u64) -> Duration {
    let wake =
        Moment { boot_ns: NOW.boot_ns + boot_us * 1_000, raw_ns: NOW.raw_ns + raw_us * 1_000 };
    Duration::from_nanos(expiry_for(NOW, wake) - NOW.boot_ns)
}

#[test]
fn the_timer_fires_when_the_first_clock_reaches_the_deadline() {
    assert_eq!(delay(3_000, 2_000), Duration::from_micros(2_000));
    assert_eq!(delay(2_000, 3_000), Duration::from_micros(2_000));
}

#[test]
fn nearly_equal_deadlines_on_both_clocks_cause_a_single_wake_up() {
    assert_eq!(delay(2_000, 2_080), Duration::from_micros(2_080));
}

#[test]
fn a_deadline_that_only_one_clock_has_passed_is_rechecked_without_spinning() {
    assert_eq!(delay(0, 3_600_000_000), RETRY_MAX);
    assert_eq!(delay(0, 2_000), Duration::from_micros(2_000));
}

#[test]
fn a_deadline_in_the_past_gets_the_minimum_delay() {
    assert_eq!(expiry_for(NOW, Moment::default()), NOW.after(DELAY_MIN).boot_ns);
}

#[test]
fn the_timer_fires_when_the_boot_clock_reaches_its_expiry() {
    let timer = BootTimer::new().unwrap();
    let at = clock::now().after(Duration::from_millis(20)).boot_ns;
    timer.arm(Some(at));
    timer.wait().unwrap();
    assert!(clock::now().boot_ns >= at);
}

#[test]
fn rearming_the_timer_replaces_its_previous_expiry() {
    let timer = BootTimer::new().unwrap();
    timer.arm(Some(clock::now().after(Duration::from_hours(1)).boot_ns));
    timer.arm(Some(1));
    timer.wait().unwrap();
}

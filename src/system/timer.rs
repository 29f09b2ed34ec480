//! The timer on which the election loop sleeps until the node's next deadline.
//!
//! It is a timerfd on `CLOCK_BOOTTIME`, for three reasons:
//!
//! - That clock keeps running during suspend, so the loop wakes as soon as the machine resumes. A
//!   condition variable uses `CLOCK_MONOTONIC`, and would keep sleeping although the lease has
//!   expired.
//! - Another thread can set the timer with one non-blocking system call, so the loop need not be
//!   woken just to learn of a new deadline.
//! - Timer slack does not delay a timerfd.
//!
//! A deadline is a `Moment`, which has a value for each of two clocks: the boot clock and the raw
//! monotonic clock. `expiry_for` reduces it to one expiry time on the boot clock.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::Duration;

use quorate_protocol::types::Moment;
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};

/// The interval at which the election loop wakes up while only one of the two clocks (boot and raw
/// monotonic) has reached a deadline. This state can last for hours, because the raw clock falls
/// behind during a suspend.
pub const RETRY_MAX: Duration = Duration::from_millis(5);

/// A deadline has one value for the boot clock and one for the raw monotonic clock, and the timer
/// is normally set for whichever is due first. If the two are at most this far apart, it is set for
/// the later one instead, which saves a second wake-up. Every lease has a safety margin of 2 ms
/// (R22), which covers this delay.
pub(crate) const CLOCKS_TOGETHER: Duration = Duration::from_micros(500);

/// The shortest delay of the timer. It applies even to a deadline that has already passed, so that
/// a bug cannot make the election loop spin.
pub const DELAY_MIN: Duration = Duration::from_micros(100);

/// A one-shot timer on the boot clock.
#[derive(Debug)]
pub struct BootTimer {
    timer: OwnedFd,
}

impl BootTimer {
    /// Creates a timer that is not set.
    pub fn new() -> io::Result<Self> {
        let timer = timerfd_create(TimerfdClockId::Boottime, TimerfdFlags::CLOEXEC)?;
        Ok(Self { timer })
    }

    /// Sets the timer to fire when `CLOCK_BOOTTIME` reaches `at_boot_ns`, or immediately if that
    /// time has passed. `None` disarms the timer. This replaces the previous setting, and never
    /// blocks.
    pub fn arm(&self, at_boot_ns: Option<u64>) {
        // An expiry of zero would disarm the timerfd, so use at least 1 ns.
        let value = at_boot_ns.map_or(Duration::ZERO, |ns| Duration::from_nanos(ns.max(1)));
        let setting =
            Itimerspec { it_interval: timespec(Duration::ZERO), it_value: timespec(value) };
        timerfd_settime(&self.timer, TimerfdTimerFlags::ABSTIME, &setting)
            .expect("our own timerfd takes every normalised time");
    }

    /// Sleeps until the timer fires.
    ///
    /// # Errors
    /// Fails if the timerfd cannot be read. The election loop cannot continue in that case.
    pub fn wait(&self) -> io::Result<()> {
        let mut expirations = [0; 8];
        loop {
            match rustix::io::read(&self.timer, &mut expirations) {
                Ok(_) => return Ok(()),
                Err(rustix::io::Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
}

/// Returns when the timer should fire for the deadline `wake`, in nanoseconds on the boot clock.
///
/// A deadline has one value for the boot clock and one for the raw monotonic clock. Normally the
/// timer fires when the first of these clocks reaches its value, because a lease must end as soon
/// as either clock shows it as expired (R21).
///
/// Linux has no timer on the raw clock, so the time left on that clock is counted down on the boot
/// clock instead. The election loop recomputes it at every step.
pub fn expiry_for(now: Moment, wake: Moment) -> u64 {
    let boot = Duration::from_nanos(wake.boot_ns.saturating_sub(now.boot_ns));
    let raw = Duration::from_nanos(wake.raw_ns.saturating_sub(now.raw_ns));
    let earlier = boot.min(raw);
    let later = boot.max(raw);

    let delay = if later - earlier <= CLOCKS_TOGETHER {
        later
    } else if earlier.is_zero() {
        // One of the two clocks has reached the deadline, and the other has not. If this is the end
        // of a lease, the election loop has already reacted, because one clock is enough for that.
        // A waiting period needs both clocks, so sleep until the second one catches up, but at most
        // `RETRY_MAX`.
        later.min(RETRY_MAX)
    } else {
        earlier
    };

    now.after(delay.max(DELAY_MIN)).boot_ns
}

/// Returns whether the timer can be left as it is, because its current expiry `set` is about the
/// same as the wanted expiry `due`. `None` means disarmed.
///
/// A small difference is tolerated. The election loop recomputes its deadline from new clock
/// readings at every step, so the same deadline varies by a few nanoseconds.
pub fn is_set_for(set: Option<u64>, due: Option<u64>) -> bool {
    // A timer that has already fired must never count as still set. Its `set` is in the past,
    // whereas `due` is always at least `DELAY_MIN` in the future. A tolerance below `DELAY_MIN`
    // therefore tells the two apart.
    let is_close =
        |(set, due): (u64, u64)| Duration::from_nanos(set.abs_diff(due)) < DELAY_MIN / 10;
    set == due || set.zip(due).is_some_and(is_close)
}

impl AsFd for BootTimer {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.timer.as_fd()
    }
}

fn timespec(span: Duration) -> Timespec {
    Timespec::try_from(span).expect("584 years fit into a timespec")
}

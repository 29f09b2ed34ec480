//! The timer of the election loop: sleeps until the node's next deadline.
//!
//! It is a timerfd on CLOCK_BOOTTIME, for three reasons. It continues in suspend, so a resumed
//! machine runs at once, while a condition variable (CLOCK_MONOTONIC) would sleep on with an
//! expired lease. The driver sets it with one system call that never blocks, so the loop needs no
//! second wake-up to learn of a new deadline. And timer slack does not delay it.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::Duration;

use quorate_protocol::types::Moment;
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};

/// If only one clock has reached a deadline, the other is read again after this time at the latest.
/// After a suspend they may be hours apart, and the loop must not spin meanwhile.
pub const RETRY_MAX: Duration = Duration::from_millis(5);

/// If two clocks reach a deadline within this time of each other, the timer waits for the later
/// one. Otherwise each deadline that needs both would cost two ticks. It is well within the 2 ms by
/// which every lease is shortened (R22).
pub(crate) const CLOCKS_TOGETHER: Duration = Duration::from_micros(500);

/// The delay for a deadline that has already passed, so that no fault can make the loop spin.
pub const DELAY_MIN: Duration = Duration::from_micros(100);

/// The timer. It fires once each time it is set.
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

    /// Sets the timer to fire when CLOCK_BOOTTIME reads `at_boot_ns`, at once if that has passed;
    /// `None` disables it. Replaces the previous setting; never blocks.
    pub fn arm(&self, at_boot_ns: Option<u64>) {
        let value = at_boot_ns.map_or(Duration::ZERO, |ns| Duration::from_nanos(ns.max(1)));
        let setting =
            Itimerspec { it_interval: timespec(Duration::ZERO), it_value: timespec(value) };
        timerfd_settime(&self.timer, TimerfdTimerFlags::ABSTIME, &setting)
            .expect("our own timerfd takes every normalised time");
    }

    /// Sleeps until the timer fires.
    ///
    /// # Errors
    /// The error of the system; the loop cannot continue then.
    pub fn wait(&self) -> io::Result<()> {
        let mut rings = [0; 8];
        loop {
            match rustix::io::read(&self.timer, &mut rings) {
                Ok(_) => return Ok(()),
                Err(rustix::io::Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
}

/// The boot time at which to wake up for the deadline `wake`, as computed at `now`. That is when
/// the earlier of both clocks reaches it, since power that ends with either clock must end then
/// (R21). It is not possible to sleep on raw time. Its remaining time is taken as boot time, and
/// measured again at each step.
pub fn expiry_for(now: Moment, wake: Moment) -> u64 {
    let boot = Duration::from_nanos(wake.boot_ns.saturating_sub(now.boot_ns));
    let raw = Duration::from_nanos(wake.raw_ns.saturating_sub(now.raw_ns));
    let [earlier, later] = [boot.min(raw), boot.max(raw)];
    let delay = if later - earlier <= CLOCKS_TOGETHER {
        later
    } else if earlier.is_zero() {
        // Whatever needs one clock was handled at `now`; the rest needs both.
        later.min(RETRY_MAX)
    } else {
        earlier
    };
    now.after(delay.max(DELAY_MIN)).boot_ns
}

/// Whether a timer that is `set` serves for `due` too. Each step computes its deadline from new
/// clock readings, so the same one comes out a few nanoseconds earlier or later.
pub fn is_set_for(set: Option<u64>, due: Option<u64>) -> bool {
    // Less than `DELAY_MIN`, so that a timer that has fired is always set again.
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

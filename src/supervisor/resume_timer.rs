//! A timer that resumes a stopped supervisor at its deadline, even if no other process is left to
//! do so.
//!
//! `SIGCONT` resumes a stopped process even if the signal is blocked or ignored (POSIX.1-2024,
//! 2.4.1), and has no effect on a running process. Children do not inherit the timer
//! (timer_create(2)). The timer does not help against the cgroup freezer or a debugger.

use std::time::Duration;

use nix::sys::signal::{SigEvent, SigevNotify, Signal};
use nix::sys::timer::{Expiration, Timer, TimerSetTimeFlags};
use nix::time::ClockId;

/// A timer that sends SIGCONT to this process. It holds `None` if the timer could not be created.
pub struct ResumeTimer(Option<Timer>);

impl ResumeTimer {
    /// Creates an unarmed timer.
    ///
    /// If that fails, this process cannot resume itself after `SIGSTOP`, and relies on its parent
    /// to do so. The failure is logged only at debug level, because the parent runs into the same
    /// limit and already prints a [`warning`].
    pub fn for_this_process() -> Self {
        match create() {
            Ok(timer) => Self(Some(timer)),
            Err(error) => {
                log::debug!("cannot create the timer that undoes SIGSTOP: {error}");
                Self(None)
            }
        }
    }

    /// Sets the timer to fire when `CLOCK_BOOTTIME` reaches `at_boot_ns`. This replaces any earlier
    /// setting.
    pub fn arm(&mut self, at_boot_ns: u64) {
        // Clamp the time, because the seconds field of a `timespec` may have only 32 bits.
        let latest = Duration::from_secs(i32::MAX.unsigned_abs().into());
        let at = Expiration::OneShot(Duration::from_nanos(at_boot_ns).min(latest).into());

        if let Some(timer) = &mut self.0 {
            let set = timer.set(at, TimerSetTimeFlags::TFD_TIMER_ABSTIME);
            set.expect("our own timer takes every normalised time");
        }
    }
}

/// Tries to create a timer, and returns a warning if that fails. The supervisors that this process
/// starts would fail in the same way, because timers count against `RLIMIT_SIGPENDING`, which they
/// inherit (timer_create(2), NOTES).
pub fn warning() -> Option<String> {
    let error = create().err()?;
    Some(format!(
        "cannot create a timer ({error}): after SIGSTOP of all processes of quorate, a program \
         can outlive its lease; raise LimitSIGPENDING or `ulimit -i`"
    ))
}

fn create() -> nix::Result<Timer> {
    let event = SigEvent::new(SigevNotify::SigevSignal { signal: Signal::SIGCONT, si_value: 0 });
    Timer::new(ClockId::CLOCK_BOOTTIME, event)
}

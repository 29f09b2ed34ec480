//! Resumes a stopped supervisor at its deadline, when no other process may be left to do so.
//!
//! SIGCONT continues a stopped process when it is generated, even if it is blocked or ignored
//! (POSIX.1-2024, 2.4.1), and a running process does not notice it. Children do not inherit the
//! timer (timer_create(2)). It does nothing against the cgroup freezer or a debugger.

use std::time::Duration;

use nix::sys::signal::{SigEvent, SigevNotify, Signal};
use nix::sys::timer::{Expiration, Timer, TimerSetTimeFlags};
use nix::time::ClockId;

/// A timer that sends SIGCONT to this process.
pub struct ResumeTimer(Option<Timer>);

impl ResumeTimer {
    /// Creates a timer that is not set. Where that fails, only the daemon or the client resumes the
    /// supervisor; they print the [`warning`].
    pub fn for_this_process() -> Self {
        Self(
            create()
                .inspect_err(|error| {
                    log::debug!("cannot create the timer that undoes SIGSTOP: {error}")
                })
                .ok(),
        )
    }

    /// Sets it to fire when CLOCK_BOOTTIME reads `at_boot_ns`, in place of any earlier setting.
    pub fn arm(&mut self, at_boot_ns: u64) {
        // The seconds of a `timespec` may have 32 bits.
        let latest = Duration::from_secs(i32::MAX.unsigned_abs().into());
        let at = Expiration::OneShot(Duration::from_nanos(at_boot_ns).min(latest).into());
        if let Some(timer) = &mut self.0 {
            let set = timer.set(at, TimerSetTimeFlags::TFD_TIMER_ABSTIME);
            set.expect("our own timer takes every normalised time");
        }
    }
}

/// A warning if the supervisors that this process starts can have no timer. Each timer counts
/// against RLIMIT_SIGPENDING, which they inherit (timer_create(2), NOTES).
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

//! Decides how long to wait between attempts to kill processes, and when to report processes that
//! do not die. A process that hangs in the kernel may survive `SIGKILL` for hours.

use core::time::Duration;

use quorate_protocol::types::Moment;

/// The initial delay between attempts. Most processes die within this time.
const PAUSE_FIRST: Duration = Duration::from_millis(2);
/// The delay between attempts once the processes count as hung.
const PAUSE_LATER: Duration = Duration::from_millis(100);
/// How long a process may survive `SIGKILL` before it is assumed to hang in the kernel.
const HUNG_AFTER: Duration = Duration::from_secs(1);
/// The interval at which surviving processes are reported again.
const REPORT_EVERY: Duration = Duration::from_secs(10);

/// The timing of the repeated attempts to kill one set of processes.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct KillBackoff {
    /// The time of the first attempt.
    began: Option<Moment>,
    /// The time of the latest report about surviving processes.
    reported: Option<Moment>,
}

impl KillBackoff {
    /// Returns how long to wait after an attempt that was made at `now`.
    pub fn pause(&mut self, now: Moment) -> Duration {
        let began = *self.began.get_or_insert(now);
        let is_late = now.has_surely_reached(began.after(HUNG_AFTER));
        if is_late { PAUSE_LATER } else { PAUSE_FIRST }
    }

    /// Returns whether surviving processes should be reported at `now`. If so, also records `now`
    /// as the time of the latest report.
    pub fn is_report_due(&mut self, now: Moment) -> bool {
        let next = match (self.began, self.reported) {
            (_, Some(reported)) => reported.after(REPORT_EVERY),
            (Some(began), None) => began.after(HUNG_AFTER),
            // No attempt to kill has been made yet.
            (None, None) => return false,
        };

        let is_due = now.has_surely_reached(next);
        if is_due {
            self.reported = Some(now);
        }
        is_due
    }
}

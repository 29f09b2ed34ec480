//! Decides how long to wait between two rounds of killing, and when to report processes that do not
//! die. A process that hangs in the kernel may live for hours after it was killed.

use core::time::Duration;

use quorate_protocol::types::Moment;

/// The first pause: most processes are dead by then.
const PAUSE_FIRST: Duration = Duration::from_millis(2);
const PAUSE_LATER: Duration = Duration::from_millis(100);
/// A process that lives longer hangs in the kernel.
const SOON: Duration = Duration::from_secs(1);
/// The interval between two reports.
const REPORT_EVERY: Duration = Duration::from_secs(10);

/// The rounds of killing one group of processes.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct KillBackoff {
    began: Option<Moment>,
    reported: Option<Moment>,
}

impl KillBackoff {
    /// How long to wait after the round at `now`.
    pub fn pause(&mut self, now: Moment) -> Duration {
        let began = *self.began.get_or_insert(now);
        let is_late = now.has_surely_reached(began.after(SOON));
        if is_late { PAUSE_LATER } else { PAUSE_FIRST }
    }

    /// Whether surviving processes have to be reported now.
    pub fn is_report_due(&mut self, now: Moment) -> bool {
        let next = match (self.began, self.reported) {
            (_, Some(reported)) => reported.after(REPORT_EVERY),
            (Some(began), None) => began.after(SOON),
            (None, None) => return false,
        };
        let is_time = now.has_surely_reached(next);
        if is_time {
            self.reported = Some(now);
        }
        is_time
    }
}

//! Schedules the `check` hook, and the repairs that follow a failed check.

use std::time::Duration;

use quorate_protocol::backoff::Backoff;
use quorate_protocol::takeover::HOOK_RETRIES;
use quorate_protocol::types::Moment;

use super::CHECK_EVERY;

/// The pauses before `master` runs again while `check` keeps failing.
const REPAIR_PAUSES: Backoff = Backoff { first: CHECK_EVERY, ..HOOK_RETRIES };

/// The results of the `check` hook in one mastership. After a failed check, `master` runs again to
/// repair the resources, and is followed immediately by another check.
///
/// | failed checks in a row | the resources count as | `master` runs again |
/// |---|---|---|
/// | 0 | working | no |
/// | 1 | in need of repair | immediately |
/// | 2 or more | lost | after a growing pause |
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) struct CheckResults {
    /// When the next check is due, or `None` if it has not been scheduled yet.
    check_at: Option<Moment>,
    /// How many checks in a row have failed.
    failures: u32,
    /// Whether the last check has failed, and `master` has not succeeded since.
    pub(super) needs_repair: bool,
}

impl CheckResults {
    /// Schedules the next check unless it is already scheduled, and returns when it is due.
    pub(super) fn schedule_check(&mut self, now: Moment) -> Moment {
        // Normally the next check is due after `CHECK_EVERY`. If the last check has failed,
        // `master` has just run again to repair the resources, so check again without delay.
        let pause = if self.failures == 0 { CHECK_EVERY } else { Duration::ZERO };
        *self.check_at.get_or_insert(now.after(pause))
    }

    pub(super) fn record_success(&mut self) {
        *self = Self::default();
    }

    /// Records a failed check. Returns the earliest time at which `master` may run again, or `None`
    /// if it may run immediately.
    pub(super) fn record_failure(&mut self, now: Moment) -> Option<Moment> {
        self.check_at = None;
        self.needs_repair = true;
        self.failures = self.failures.saturating_add(1);
        if !self.is_lost() {
            return None;
        }

        // After the first failed check, the repair starts without a pause. So the second failure
        // gets the first pause, which has the index 0 in `REPAIR_PAUSES`.
        let earlier_pauses = self.failures - 2;
        Some(now.after(REPAIR_PAUSES.pause(earlier_pauses)))
    }

    /// Returns whether the check has failed again after `master` had tried a repair.
    pub(super) fn is_lost(&self) -> bool {
        self.failures > 1
    }
}

//! Decides when the hardware watchdog is armed, pinged and disarmed, and when acting has to wait
//! for it or end because of it (R30, R31). It touches no device and reads no clock.
//!
//! ```text
//! wins ──► held back ──arm──► acting ──ping … ping──► told to end ──ping──► all dead ──► disarm
//!                                                last ping + 2 timeouts <= limit
//! ```
//!
//! `limit` is when nothing of a term may be alive any more: the end of the lease less the margin.
//! When a daemon dies, the kernel closes its device, finds it armed, and pings it once. The device
//! may therefore fire two timeouts after the daemon's own last ping. If that fits into a lease, the
//! device is pinged only if it would still fire by `limit`. If it does not fit, pings simply end at
//! `limit`, and the device fires late.

use std::time::Duration;

use quorate_protocol::types::{Moment, Term};
use quorate_system::watchdog_device::fires_within;
use quorate_system::watchdog_device::fits;

use crate::core::lease_holders::CoreState;
use crate::core::lease_holders::MastershipPhase;

/// The longest time between two pings.
pub(crate) const PERIOD_MAX: Duration = Duration::from_secs(1);
/// The interval between checks of a device that is not armed.
pub(crate) const POLL_EVERY: Duration = Duration::from_secs(10);
/// How long acting may be held back before mastership is given up.
pub(crate) const HELD_MAX: Duration = Duration::from_secs(5);
/// The assumed timeout of a device that does not report one.
pub(crate) const TIMEOUT_UNKNOWN: Duration = Duration::from_secs(60);
/// A core that is overdue by this much makes no progress.
const OVERDUE_NS: u64 = 500_000_000;
/// When to check again something that may change by itself.
const SOON: Duration = Duration::from_millis(50);
/// How shortly before the last possible moment the last ping is sent.
const LAST: Duration = Duration::from_millis(5);

/// An action for the watchdog thread.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WatchdogAction {
    /// Do nothing for this long, or until the core gives orders.
    Idle(Duration),
    /// Check whether the device could be armed.
    Inspect,
    /// Arm the device.
    Arm,
    /// Ping the device.
    Ping,
    /// Let this node act.
    Grant(Term),
    /// Disarm the device.
    Disarm,
    /// End mastership of that term at once.
    End(Term),
}

/// The known state of the device.
#[derive(Debug)]
pub(crate) struct WatchdogPolicy {
    timeout: Duration,
    is_for_good: bool,
    /// The last ping, if it is armed.
    pinged: Option<Moment>,
    has_failed_ping: bool,
    looked: Option<Moment>,
    is_refused: bool,
    held_since: Option<Moment>,
}

impl Default for WatchdogPolicy {
    fn default() -> Self {
        Self {
            timeout: TIMEOUT_UNKNOWN,
            is_for_good: false,
            pinged: None,
            has_failed_ping: false,
            looked: None,
            is_refused: true,
            held_since: None,
        }
    }
}

impl WatchdogPolicy {
    /// The device can be armed. If it is `for_good`, it cannot be disarmed, and is always pinged.
    pub(crate) fn allow(&mut self, now: Moment, timeout: Duration, is_for_good: bool) {
        (self.timeout, self.is_for_good) = (timeout, is_for_good);
        (self.looked, self.is_refused) = (Some(now), false);
    }

    /// The device cannot be armed, or arming it failed.
    pub(crate) fn refuse(&mut self, now: Moment) {
        (self.looked, self.is_refused) = (Some(now), true);
    }

    /// The device was armed or pinged; the call began at `now`.
    pub(crate) fn pinged(&mut self, now: Moment) {
        (self.pinged, self.has_failed_ping) = (Some(now), false);
    }

    /// A ping failed.
    pub(crate) fn not_pinged(&mut self) {
        self.has_failed_ping = true;
    }

    /// The device was disarmed.
    pub(crate) fn disarmed(&mut self) {
        (self.pinged, self.has_failed_ping) = (None, false);
    }

    /// Whether the device is armed.
    pub(crate) fn is_armed(&self) -> bool {
        self.pinged.is_some()
    }

    /// Whether the device cannot be armed, or has not been checked.
    pub(crate) fn is_refused(&self) -> bool {
        self.is_refused
    }

    /// Whether the device fires before another node may act.
    pub(crate) fn is_in_time(&self, core_state: &CoreState) -> bool {
        fits(self.timeout, core_state.reach)
    }

    /// The next action.
    pub(crate) fn next_action(&mut self, now: Moment, core_state: &CoreState) -> WatchdogAction {
        if !matches!(core_state.task, MastershipPhase::Held { .. }) {
            self.held_since = None;
        }
        match (core_state.task, self.pinged) {
            (MastershipPhase::Idle, None) => self.inspect(now),
            (MastershipPhase::Idle, Some(last)) if self.is_for_good => {
                let room = (!is_stalled(now, core_state)).then_some(Duration::MAX);
                room.map_or(WatchdogAction::Idle(SOON), |room| self.ping(now, last, room))
            }
            (MastershipPhase::Idle, Some(_)) => WatchdogAction::Disarm,
            (MastershipPhase::Held { term, limit }, _) => self.hold(now, core_state, term, limit),
            (MastershipPhase::Acting { term, .. }, None) => WatchdogAction::End(term),
            (MastershipPhase::Acting { term, limit }, Some(last)) => {
                let spare = self.timeout.saturating_sub(now.held_since(last));
                let spare = spare.saturating_sub(core_state.stop);
                match self.ping_allowance(now, core_state, limit) {
                    Some(room) if !self.has_failed_ping || !spare.is_zero() => {
                        self.ping(now, last, room)
                    }
                    _ if spare.is_zero() => WatchdogAction::End(term),
                    _ => WatchdogAction::Idle(spare.min(SOON)),
                }
            }
            (MastershipPhase::Stopping { limit }, Some(last)) => self
                .ping_allowance(now, core_state, limit)
                .map_or(WatchdogAction::Idle(SOON), |room| self.ping(now, last, room)),
            (MastershipPhase::Stopping { .. }, None) => WatchdogAction::Idle(POLL_EVERY),
        }
    }

    fn inspect(&self, now: Moment) -> WatchdogAction {
        let waited = self.looked.map(|looked| now.waited_since(looked));
        match waited.filter(|waited| *waited < POLL_EVERY) {
            None => WatchdogAction::Inspect,
            Some(waited) => WatchdogAction::Idle(POLL_EVERY - waited),
        }
    }

    /// Holds back acting until the device is armed and would fire in time.
    fn hold(
        &mut self,
        now: Moment,
        core_state: &CoreState,
        term: Term,
        limit: Moment,
    ) -> WatchdogAction {
        let since = *self.held_since.get_or_insert(now);
        let left = HELD_MAX.saturating_sub(now.held_since(since));
        let Some(looked) = self.looked else { return WatchdogAction::Inspect };
        // A problem that was known before is waited for: a node that wins nevertheless is the last
        // resort, and would only win again and again.
        let is_news = self.is_refused && looked.has_surely_reached(since);
        if is_news || left.is_zero() {
            return WatchdogAction::End(term);
        }
        if self.is_refused {
            let look = self.inspect(now);
            return if look == WatchdogAction::Inspect { look } else { WatchdogAction::Idle(left) };
        }
        match (self.ping_allowance(now, core_state, limit), self.pinged) {
            (None, _) => WatchdogAction::Idle(SOON),
            (Some(_), None) => WatchdogAction::Arm,
            (Some(_), Some(last)) if now.held_since(last) < self.period() => {
                WatchdogAction::Grant(term)
            }
            (Some(_), Some(_)) => WatchdogAction::Ping,
        }
    }

    /// How much longer the device may be pinged; none if it may not be pinged now.
    fn ping_allowance(
        &self,
        now: Moment,
        core_state: &CoreState,
        limit: Moment,
    ) -> Option<Duration> {
        let is_in_time = self.is_in_time(core_state);
        let needed = if is_in_time { fires_within(self.timeout) } else { Duration::ZERO };
        let room = limit.waited_since(now).checked_sub(needed)?;
        (!room.is_zero() && !is_stalled(now, core_state)).then_some(room)
    }

    /// Pings at regular intervals, and once more at the last possible moment.
    fn ping(&self, now: Moment, last: Moment, room: Duration) -> WatchdogAction {
        let since = now.held_since(last);
        let is_last = room <= LAST && since > LAST;
        if is_last || since >= self.period() {
            return WatchdogAction::Ping;
        }
        let to_last = if room > LAST { room - LAST } else { LAST };
        WatchdogAction::Idle((self.period() - since).min(to_last))
    }

    fn period(&self) -> Duration {
        (self.timeout / 4).min(PERIOD_MAX)
    }
}

/// Whether the core should have run some time ago.
fn is_stalled(now: Moment, core_state: &CoreState) -> bool {
    core_state.due_boot_ns.is_some_and(|due| due.saturating_add(OVERDUE_NS) < now.boot_ns)
}

//! Decides when the hardware watchdog is armed, pinged and disarmed. It also decides when an
//! elected node must wait for the device before acting as master, and when it must give up
//! mastership (R30, R31). This module touches no device and reads no clock.
//!
//! ```text
//! elected ──► waiting ──arm──► acting ──ping … ping──► stopping ──ping──► all dead ──► disarm
//!                                             last ping + 2 timeouts <= limit
//! ```
//!
//! `limit` is the time by which all of the master's processes must be dead: the end of the lease
//! minus the safety margin. The device has to reset a hung machine by then.
//!
//! A reset can come two device timeouts after the daemon's last ping. The daemon may die just
//! before the first timeout ends, and the kernel then pings once more. The pings therefore end two
//! timeouts before `limit`. If the whole lease is shorter than that, they end at `limit` instead,
//! and the reset comes late.
//!
//! The pings also stop while the election loop (the *core*) is stalled.
//!
//! A `Moment` holds readings of two clocks, so there are two ways to measure a span.
//! `Moment::held_since` takes the longer one, and is used for the age of a ping and of the wait for
//! the device. `Moment::waited_since` takes the shorter one, and is used for the time that is left
//! until `limit`, and for the pause between checks of the device.

use std::time::Duration;

use quorate_protocol::types::{Moment, Term};
use quorate_system::watchdog_device::fires_within;
use quorate_system::watchdog_device::fits;

use crate::core::tenants::CoreState;
use crate::core::tenants::MastershipPhase;

/// The longest time between two pings.
pub(crate) const PERIOD_MAX: Duration = Duration::from_secs(1);
/// The interval between checks of a device that is not armed.
pub(crate) const POLL_EVERY: Duration = Duration::from_secs(10);
/// How long an elected node waits for the device before it gives up mastership.
pub(crate) const HELD_MAX: Duration = Duration::from_secs(5);
/// The assumed timeout of a device that does not report one.
pub(crate) const TIMEOUT_UNKNOWN: Duration = Duration::from_mins(1);
/// The core thread counts as stalled if it is overdue by more than this many nanoseconds.
const OVERDUE_NS: u64 = 500_000_000;
/// The pause before rechecking a condition that can change without waking the watchdog thread.
const SOON: Duration = Duration::from_millis(50);
/// The final ping is sent this long before pings stop being allowed.
const FINAL_PING_LEAD: Duration = Duration::from_millis(5);

/// An action for the watchdog thread.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WatchdogAction {
    /// Wait for this long, or until the election loop wakes the watchdog thread.
    Idle(Duration),
    /// Check whether the device could be armed.
    Inspect,
    /// Arm the device.
    Arm,
    /// Ping the device.
    Ping,
    /// Allow this node to start working as master in the given term.
    Grant(Term),
    /// Disarm the device.
    Disarm,
    /// End mastership of the term at once.
    End(Term),
}

/// The known state of the watchdog device, from which `next_action` derives what to do.
///
/// The watchdog thread performs each action, and reports the result through these methods:
///
/// | method | sets | clears |
/// |---|---|---|
/// | `allow` | `checked_at`, `timeout`, `is_for_good` | `is_refused` |
/// | `refuse` | `checked_at`, `is_refused` | |
/// | `pinged` | `pinged` | `has_failed_ping` |
/// | `not_pinged` | `has_failed_ping` | |
/// | `disarmed` | | `pinged`, `has_failed_ping` |
#[derive(Debug)]
pub(crate) struct WatchdogPolicy {
    /// The time after a ping at which the device fires.
    timeout: Duration,
    /// Whether the device cannot be disarmed once it is armed (`nowayout`).
    is_for_good: bool,
    /// The time of the last successful ping, or `None` if the device is not armed. Arming the
    /// device counts as a ping.
    pinged: Option<Moment>,
    /// Whether the most recent attempt to ping the device has failed.
    has_failed_ping: bool,
    /// The time at which the device was last checked, or failed to arm. `None` before the first
    /// check.
    checked_at: Option<Moment>,
    /// Whether the device cannot be armed, or has not been checked yet.
    is_refused: bool,
    /// The time since which this node has been elected and waiting for the device (the phase
    /// `Held`). `hold` sets it, and `next_action` clears it in any other phase.
    held_since: Option<Moment>,
}

impl Default for WatchdogPolicy {
    fn default() -> Self {
        Self {
            timeout: TIMEOUT_UNKNOWN,
            is_for_good: false,
            pinged: None,
            has_failed_ping: false,
            checked_at: None,
            is_refused: true,
            held_since: None,
        }
    }
}

impl WatchdogPolicy {
    /// Records that the device can be armed. If `is_for_good` is set, the device cannot be
    /// disarmed, and is pinged even while this node is not master.
    pub(crate) fn allow(&mut self, now: Moment, timeout: Duration, is_for_good: bool) {
        self.timeout = timeout;
        self.is_for_good = is_for_good;
        self.checked_at = Some(now);
        self.is_refused = false;
    }

    /// Records that the device cannot be armed, or that arming it failed.
    pub(crate) fn refuse(&mut self, now: Moment) {
        self.checked_at = Some(now);
        self.is_refused = true;
    }

    /// Records that the device was armed or pinged by a system call that began at `now`.
    pub(crate) fn pinged(&mut self, now: Moment) {
        self.pinged = Some(now);
        self.has_failed_ping = false;
    }

    /// Records that a ping failed.
    pub(crate) fn not_pinged(&mut self) {
        self.has_failed_ping = true;
    }

    /// Records that the device was disarmed.
    pub(crate) fn disarmed(&mut self) {
        self.pinged = None;
        self.has_failed_ping = false;
    }

    /// Whether the device is armed.
    pub(crate) fn is_armed(&self) -> bool {
        self.pinged.is_some()
    }

    /// Whether the device cannot be armed, or has not been checked.
    pub(crate) fn is_refused(&self) -> bool {
        self.is_refused
    }

    /// Returns whether the device's timeout is short enough to reset this machine before another
    /// node can become master. Two timeouts must fit into `core_state.reach`, which is the shortest
    /// lease minus a reserve.
    pub(crate) fn is_in_time(&self, core_state: &CoreState) -> bool {
        fits(self.timeout, core_state.reach)
    }

    /// Returns the action that the watchdog thread must perform next.
    pub(crate) fn next_action(&mut self, now: Moment, core_state: &CoreState) -> WatchdogAction {
        if !matches!(core_state.task, MastershipPhase::Held { .. }) {
            self.held_since = None;
        }

        // `self.pinged` is `None` if the device is not armed.
        match (core_state.task, self.pinged) {
            (MastershipPhase::Idle, None) => self.inspect(now),
            // A device that cannot be disarmed must be pinged even while this node is not master.
            (MastershipPhase::Idle, Some(last)) if self.is_for_good => {
                if is_stalled(now, core_state) {
                    WatchdogAction::Idle(SOON)
                } else {
                    self.ping(now, last, Duration::MAX)
                }
            }
            (MastershipPhase::Idle, Some(_)) => WatchdogAction::Disarm,

            (MastershipPhase::Held { term, limit }, _) => self.hold(now, core_state, term, limit),

            // A master must never act without an armed device.
            (MastershipPhase::Acting { term, .. }, None) => WatchdogAction::End(term),
            (MastershipPhase::Acting { term, limit }, Some(last)) => {
                self.ping_or_end(now, core_state, term, limit, last)
            }

            // The master's programs are stopping. Keep pinging the watchdog for as long as
            // `ping_allowance` permits. If the programs outlast that time, the pings end and the
            // watchdog resets the machine.
            (MastershipPhase::Stopping { limit }, Some(last)) => {
                match self.ping_allowance(now, core_state, limit) {
                    Some(room) => self.ping(now, last, room),
                    None => WatchdogAction::Idle(SOON),
                }
            }
            (MastershipPhase::Stopping { .. }, None) => WatchdogAction::Idle(POLL_EVERY),
        }
    }

    /// Returns the action for a node that is working as master in `term`. `last` is the time of its
    /// last ping.
    ///
    /// If the device cannot or must not be pinged, mastership ends early enough for the programs to
    /// stop before the device fires.
    fn ping_or_end(
        &self,
        now: Moment,
        core_state: &CoreState,
        term: Term,
        limit: Moment,
        last: Moment,
    ) -> WatchdogAction {
        // `core_state.stop` is how long it may take to stop the programs and then kill them.
        let until_firing = self.timeout.saturating_sub(now.held_since(last));
        let until_stop = until_firing.saturating_sub(core_state.stop);
        let must_stop_now = until_stop.is_zero();

        match self.ping_allowance(now, core_state, limit) {
            // The last ping has failed, and there is no time to retry it. The programs must begin
            // to stop at once, so that they finish before the device resets the machine.
            Some(_) if self.has_failed_ping && must_stop_now => WatchdogAction::End(term),
            Some(room) => self.ping(now, last, room),
            None if must_stop_now => WatchdogAction::End(term),
            // Pinging is forbidden at the moment. Check again soon, because the lease may be
            // renewed, or the stalled election loop may resume.
            None => WatchdogAction::Idle(until_stop.min(SOON)),
        }
    }

    /// Returns `Inspect` if a check of the device is due, and otherwise `Idle` with the time until
    /// the next check.
    fn inspect(&self, now: Moment) -> WatchdogAction {
        let Some(checked_at) = self.checked_at else { return WatchdogAction::Inspect };

        let waited = now.waited_since(checked_at);
        if waited < POLL_EVERY {
            WatchdogAction::Idle(POLL_EVERY - waited)
        } else {
            WatchdogAction::Inspect
        }
    }

    /// Returns the action for a node that has been elected, but has not started to work as master.
    /// The node may start once the watchdog is armed, and is certain to reset a hung machine by the
    /// time `limit`.
    fn hold(
        &mut self,
        now: Moment,
        core_state: &CoreState,
        term: Term,
        limit: Moment,
    ) -> WatchdogAction {
        let since = *self.held_since.get_or_insert(now);
        let left = HELD_MAX.saturating_sub(now.held_since(since));
        let Some(checked_at) = self.checked_at else { return WatchdogAction::Inspect };

        // If the watchdog has turned out to be unusable only after the election, give up mastership
        // at once.
        //
        // If it was known to be unusable before, the cluster has elected this node as a last
        // resort, and would elect it again right away. To avoid a rapid loop of elections, give up
        // only after `HELD_MAX`, when `left` is zero.
        let is_new_failure = self.is_refused && checked_at.has_surely_reached(since);
        if is_new_failure || left.is_zero() {
            return WatchdogAction::End(term);
        }

        // The device is unusable, but may become usable. While the elected node waits for it, keep
        // checking it at the usual interval.
        if self.is_refused {
            let is_check_due = self.inspect(now) == WatchdogAction::Inspect;
            return if is_check_due { WatchdogAction::Inspect } else { WatchdogAction::Idle(left) };
        }

        match (self.ping_allowance(now, core_state, limit), self.pinged) {
            // The watchdog must not be armed at the moment. Either it would fire too late for the
            // current lease, or the election loop is stalled. Both can change soon, so check again.
            (None, _) => WatchdogAction::Idle(SOON),
            (Some(_), None) => WatchdogAction::Arm,
            // Let the node start as master only if the last ping is recent, so that nearly a whole
            // timeout is left before the device fires.
            (Some(_), Some(last)) if now.held_since(last) < self.period() => {
                WatchdogAction::Grant(term)
            }
            (Some(_), Some(_)) => WatchdogAction::Ping,
        }
    }

    /// Returns how much longer the device may be pinged, or `None` if it must not be pinged now.
    fn ping_allowance(
        &self,
        now: Moment,
        core_state: &CoreState,
        limit: Moment,
    ) -> Option<Duration> {
        // Pings normally end early enough for the watchdog to reset the machine by `limit`. If the
        // watchdog's timeout is too long for the lease (`is_in_time` is false), that would allow no
        // ping at all. Such a watchdog is pinged right up to `limit` instead.
        let is_in_time = self.is_in_time(core_state);
        let needed = if is_in_time { fires_within(self.timeout) } else { Duration::ZERO };
        let room = limit.waited_since(now).checked_sub(needed)?;

        if room.is_zero() || is_stalled(now, core_state) {
            return None;
        }
        Some(room)
    }

    /// Returns `Ping` if a ping is due, and otherwise `Idle` with the time until the next ping.
    /// `last` is the time of the last ping, and `room` is how much longer pings are allowed. Pings
    /// are sent at regular intervals, and once more just before `room` runs out.
    fn ping(&self, now: Moment, last: Moment, room: Duration) -> WatchdogAction {
        let since = now.held_since(last);
        // `room` is how much longer pings are allowed. When it is down to `FINAL_PING_LEAD`, send
        // one last ping, unless there has been one within the last `FINAL_PING_LEAD`.
        let is_final_ping_due = room <= FINAL_PING_LEAD && since > FINAL_PING_LEAD;
        if is_final_ping_due || since >= self.period() {
            return WatchdogAction::Ping;
        }

        let until_regular_ping = self.period() - since;
        let until_final_ping =
            if room > FINAL_PING_LEAD { room - FINAL_PING_LEAD } else { FINAL_PING_LEAD };
        WatchdogAction::Idle(until_regular_ping.min(until_final_ping))
    }

    /// Returns the interval between regular pings.
    fn period(&self) -> Duration {
        (self.timeout / 4).min(PERIOD_MAX)
    }
}

/// Returns whether the core thread is overdue by more than `OVERDUE_NS`.
fn is_stalled(now: Moment, core_state: &CoreState) -> bool {
    core_state.due_boot_ns.is_some_and(|due| due.saturating_add(OVERDUE_NS) < now.boot_ns)
}

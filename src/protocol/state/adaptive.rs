//! Adaptive timing (`timing: auto`). It uses recent message delays to choose the length of the
//! *promise* that the master requests: the time for which a voter will not vote for another node
//! (R82). A shorter promise makes failover faster, and a longer one tolerates more delay.
//!
//! Safety does not depend on the choice, because each heartbeat states the length that it requests
//! (R24). Followers measure delays too, so that a new master starts with recent measurements.

use core::time::Duration;

use crate::data::message::PeerState;
use crate::data::status::PromiseReason;
use crate::data::timing::Timing;
use crate::data::types::{Moment, NodeId};
use crate::state::node_state::NodeState;

/// A message delay is multiplied by this factor to give the time that is added to the voters'
/// promise. The factor is large because the next delay may be much longer than the last.
const DELAY_FACTOR: u32 = 8;
/// After it starts, a node measures delays for a while before it first shortens the promise. This
/// learning period is the measurement window (`timing.adapt`) divided by this number.
const LEARNING_PARTS: u32 = 15;
/// Limits how fast the promise length shrinks. Going from the maximum to the minimum takes at least
/// the measurement window (`timing.adapt`) divided by this number.
const FALL_PARTS: u32 = 60;

/// The measured message delays, and the promise length that is derived from them.
#[derive(Clone, Hash, Debug)]
pub(crate) struct AdaptivePromise {
    length: Duration,
    reason: PromiseReason,
    /// When `length` was last updated.
    updated: Moment,
    /// When this node began to measure message delays. For an initial learning period from this
    /// time on, it uses the maximum promise length.
    learning_since: Moment,
    /// The longest message delay in the current measurement window, and the voter that caused it.
    /// The setting `timing.adapt` is the length of a window.
    worst: Option<(Duration, NodeId)>,
    /// The longest message delay in the previous measurement window, and the voter that caused it.
    previous_worst: Option<(Duration, NodeId)>,
    window_start: Moment,
}

impl AdaptivePromise {
    fn new(timing: &Timing, now: Moment) -> Self {
        Self {
            length: timing.dead_after(),
            reason: PromiseReason::Learning,
            updated: now,
            learning_since: now,
            worst: None,
            previous_worst: None,
            window_start: now,
        }
    }

    /// Records that a message from the voter `from` arrived `delay` late.
    pub(crate) fn note_delay(&mut self, from: &NodeId, delay: Duration) {
        if self.worst.as_ref().is_none_or(|(worst, _)| delay > *worst) {
            self.worst = Some((delay, from.clone()));
        }
    }

    /// Restarts the learning period, during which the longest promise is used.
    pub(crate) fn learn_again(&mut self, now: Moment) {
        self.learning_since = now;
    }

    /// Moves the promise length towards `wanted`, a length and its reason. The length rises at
    /// once, but falls by at most `step`.
    fn approach(&mut self, wanted: (Duration, PromiseReason), timing: &Timing, step: Duration) {
        let lowest_allowed = self.length.min(timing.dead_after()).saturating_sub(step);
        let (length, reason) = wanted;
        if length >= lowest_allowed {
            self.length = length;
            self.reason = reason;
        } else {
            self.length = lowest_allowed;
            self.reason = PromiseReason::Falling;
        }
    }
}

/// Returns the promise length that is needed to tolerate a message arriving `delay` late, or `None`
/// if the shortest promise is enough. Delays of up to half a heartbeat are normal, and only the
/// excess counts.
fn promise_after(delay: Duration, timing: &Timing) -> Option<Duration> {
    let extra = delay.checked_sub(timing.heartbeat() / 2)?.saturating_mul(DELAY_FACTOR);
    Some(timing.shortest_promise().saturating_add(extra).min(timing.dead_after()))
}

impl NodeState {
    /// Returns the length of the promise that this node requests from voters, or would request as
    /// master.
    pub(crate) fn promise_length(&self) -> Duration {
        let timing = self.timing();
        // Clamp the length, because the configured timing may have changed since it was computed.
        let length = self.adaptive.as_ref().map_or(Duration::MAX, |adaptive| adaptive.length);
        length.clamp(timing.shortest_promise(), timing.dead_after())
    }

    pub(crate) fn promise_reason(&self) -> PromiseReason {
        self.adaptive.as_ref().map_or(PromiseReason::Fixed, |adaptive| adaptive.reason.clone())
    }

    /// Returns how late the state report `presence` from the node `from` has arrived.
    ///
    /// Returns `None` without adaptive timing, or if the sender is not a voter. Also returns `None`
    /// shortly after either node has restarted, because late messages are normal then, and do not
    /// indicate a slow link or machine.
    pub(crate) fn lateness(
        &self,
        from: &NodeId,
        presence: &PeerState,
        is_renewal: bool,
        now: Moment,
    ) -> Option<Duration> {
        self.adaptive.as_ref()?;

        let late = self.peers.get(from)?.overdue(is_renewal, &self.timing(), now);
        let shorter_uptime = presence.age.min(self.age(now));
        let were_both_running = shorter_uptime > late + self.dead_after();
        (were_both_running && self.is_voter_with_disk(from, presence.storage)).then_some(late)
    }

    /// Recomputes the promise length from the measured delays.
    pub(crate) fn adapt_promise(&mut self, now: Moment) {
        let timing = self.timing();
        // If adaptive timing is switched off, the measurements are dropped.
        let existing = self.adaptive.take();
        let Some(window) = timing.adapt() else { return };
        let mut adaptive = existing.unwrap_or_else(|| AdaptivePromise::new(&timing, now));

        // Begin a new measurement window. The worst delay of the window that ends here is kept for
        // one more window, so a delay affects the promise length for one to two windows.
        if now.waited_since(adaptive.window_start) >= window {
            adaptive.previous_worst = adaptive.worst.take();
            adaptive.window_start = now;
        }

        let wanted = if now.waited_since(adaptive.learning_since) < window / LEARNING_PARTS {
            (timing.dead_after(), PromiseReason::Learning)
        } else {
            self.wanted_promise(&adaptive, now)
        };

        // Limit how fast the promise length falls. At the maximum rate, the drop from the longest
        // to the shortest promise (`range`) takes `full_fall_time`.
        let range = timing.dead_after() - timing.shortest_promise();
        let full_fall_time = window / FALL_PARTS;
        let fraction = now.waited_since(adaptive.updated).div_duration_f64(full_fall_time);
        adaptive.approach(wanted, &timing, range.mul_f64(fraction.min(1.0)));
        adaptive.updated = now;
        self.adaptive = Some(adaptive);
    }

    /// Returns the promise length that is needed to tolerate the recent message delays, including
    /// those of messages that are still overdue. Also returns the reason for that length.
    fn wanted_promise(&self, adaptive: &AdaptivePromise, now: Moment) -> (Duration, PromiseReason) {
        let timing = self.timing();
        let worst_delays = adaptive.worst.iter().chain(&adaptive.previous_worst);
        let past = worst_delays.filter_map(|(delay, id)| {
            Some((promise_after(*delay, &timing)?, PromiseReason::Delay(id.clone(), *delay)))
        });

        // Also include the voters whose next message is overdue right now. Even a single late voter
        // counts, because the same cause may soon delay a majority.
        let ongoing = self.other_voters().filter_map(|member| {
            let overdue = self.heard(member, now)?.overdue(true, &timing, now);
            Some((promise_after(overdue, &timing)?, PromiseReason::Silence(member.id.clone())))
        });

        let longest = ongoing.chain(past).max_by_key(|(length, _)| *length);
        longest.unwrap_or((timing.shortest_promise(), PromiseReason::Quiet))
    }
}

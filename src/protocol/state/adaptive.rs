//! `timing: auto`: chooses how long a promise the master asks for, from recent delays (R82).
//!
//! Safety does not depend on the choice, since each heartbeat names its promise (R24). Followers
//! measure too, so that a new master knows what the last one went through.

use core::time::Duration;

use crate::data::message::PeerState;
use crate::data::status::PromiseReason;
use crate::data::timing::Timing;
use crate::data::types::{Moment, NodeId};
use crate::state::node_state::NodeState;

/// A promise grows by this multiple of a delay: the next one may be much longer than the last.
const DELAY_FACTOR: u32 = 8;
/// A node measures for this fraction of `adapt` before it shortens anything.
const LEARNING_PARTS: u32 = 15;
/// The way from the longest promise to the shortest takes this fraction of `adapt`.
const FALL_PARTS: u32 = 60;

/// The measurements, and the promise that follows from them.
#[derive(Clone, Hash, Debug)]
pub(crate) struct AdaptivePromise {
    length: Duration,
    reason: PromiseReason,
    updated: Moment,
    learning_since: Moment,
    /// The longest delay of the present window of `adapt`, and that of the one before.
    worst: [Option<(Duration, NodeId)>; 2],
    window_start: Moment,
}

impl AdaptivePromise {
    fn new(timing: &Timing, now: Moment) -> Self {
        Self {
            length: timing.dead_after(),
            reason: PromiseReason::Learning,
            updated: now,
            learning_since: now,
            worst: [None, None],
            window_start: now,
        }
    }

    /// A message of the voter `from` was late by `delay`.
    pub(crate) fn note_delay(&mut self, from: &NodeId, delay: Duration) {
        if self.worst[0].as_ref().is_none_or(|(worst, _)| delay > *worst) {
            self.worst[0] = Some((delay, from.clone()));
        }
    }

    /// Returns to the longest promise for a while.
    pub(crate) fn learn_again(&mut self, now: Moment) {
        self.learning_since = now;
    }

    /// Rises to `wanted` at once, and falls to it slowly.
    fn approach(&mut self, wanted: (Duration, PromiseReason), timing: &Timing, step: Duration) {
        let least = self.length.min(timing.dead_after()).saturating_sub(step);
        let (length, reason) = wanted;
        if length >= least {
            self.length = length;
            self.reason = reason;
        } else {
            self.length = least;
            self.reason = PromiseReason::Falling;
        }
    }
}

/// The promise that is long enough after `delay`; none if the shortest one is.
fn promise_after(delay: Duration, timing: &Timing) -> Option<Duration> {
    let extra = delay.checked_sub(timing.heartbeat() / 2)?.saturating_mul(DELAY_FACTOR);
    Some(timing.shortest_promise().saturating_add(extra).min(timing.dead_after()))
}

impl NodeState {
    /// The promise that this node asks for, or would ask for as master.
    pub(crate) fn promise_length(&self) -> Duration {
        let timing = self.timing();
        // The timing may have changed since the last update.
        let length = self.adaptive.as_ref().map_or(Duration::MAX, |adaptive| adaptive.length);
        length.clamp(timing.shortest_promise(), timing.dead_after())
    }

    pub(crate) fn promise_reason(&self) -> PromiseReason {
        self.adaptive.as_ref().map_or(PromiseReason::Fixed, |adaptive| adaptive.reason.clone())
    }

    /// How late this report of `from` is; none unless that says something about the cluster's
    /// links and machines. After a restart, gaps and old messages from queues do not.
    pub(crate) fn lateness(
        &self,
        from: &NodeId,
        presence: &PeerState,
        is_renewal: bool,
        now: Moment,
    ) -> Option<Duration> {
        self.adaptive.as_ref()?;
        let late = self.peers.get(from)?.overdue(is_renewal, &self.timing(), now);
        let were_running = presence.age.min(self.age(now)) > late + self.dead_after();
        (were_running && self.counts(from, presence.storage)).then_some(late)
    }

    /// Brings the length of promises up to date.
    pub(crate) fn adapt_promise(&mut self, now: Moment) {
        let timing = self.timing();
        let known = self.adaptive.take();
        let Some(memory) = timing.adapt() else { return };
        let mut adaptive = known.unwrap_or_else(|| AdaptivePromise::new(&timing, now));
        if now.waited_since(adaptive.window_start) >= memory {
            adaptive.worst = [None, adaptive.worst[0].take()];
            adaptive.window_start = now;
        }
        let wanted = if now.waited_since(adaptive.learning_since) < memory / LEARNING_PARTS {
            (timing.dead_after(), PromiseReason::Learning)
        } else {
            self.wanted_promise(&adaptive, now)
        };
        let range = timing.dead_after() - timing.shortest_promise();
        let passed = now.waited_since(adaptive.updated).div_duration_f64(memory / FALL_PARTS);
        adaptive.approach(wanted, &timing, range.mul_f64(passed.min(1.0)));
        adaptive.updated = now;
        self.adaptive = Some(adaptive);
    }

    fn wanted_promise(&self, adaptive: &AdaptivePromise, now: Moment) -> (Duration, PromiseReason) {
        let timing = self.timing();
        let past = adaptive.worst.iter().flatten().filter_map(|(delay, id)| {
            Some((promise_after(*delay, &timing)?, PromiseReason::Delay(id.clone(), *delay)))
        });
        // What holds up one voter may soon hold up a majority.
        let present = self.other_voters().filter_map(|member| {
            let overdue = self.heard(member, now)?.overdue(true, &timing, now);
            Some((promise_after(overdue, &timing)?, PromiseReason::Silence(member.id.clone())))
        });
        let longest = present.chain(past).max_by_key(|(length, _)| *length);
        longest.unwrap_or((timing.shortest_promise(), PromiseReason::Quiet))
    }
}

//! Counts the consecutive failbacks that did not help, because the preferred node failed again.
//! Each of them doubles the delay before the next failback (R41).
//!
//! The master increments the count when it hands over. Every node relays the count to its peers, so
//! the count survives the restart of any one node.

use core::time::Duration;

use crate::data::effects::StopReason;
use crate::data::outlook::UnhelpfulMoves;
use crate::data::types::{Moment, Term};
#[cfg(test)]
use crate::mutant;
use crate::state::node_state::NodeState;
use crate::state::selection::preference;

/// How long the preferred node must have been a fit master before a failback counts as successful.
const HELPED_AFTER: Duration = Duration::from_hours(1);

/// This node's copy of the cluster-wide count of unsuccessful failbacks.
#[derive(Clone, Copy, Hash, Debug, Default)]
pub(crate) struct FailbackCount {
    /// The newest count of unsuccessful failbacks that this node knows.
    pub(crate) latest: Option<UnhelpfulMoves>,
    /// Since when this node has been master without being unfit. Tracked only while the count of
    /// unsuccessful failbacks is above zero.
    fit_since: Option<Moment>,
}

impl FailbackCount {
    /// Replaces the known count of unsuccessful failbacks with `new`, if `new` is more recent. A
    /// count from a later term is more recent. Within a term, the count can only be reset and never
    /// grows, so the lower one is more recent.
    pub(crate) fn adopt(&mut self, new: UnhelpfulMoves) {
        let is_more_recent = match self.latest {
            None => true,
            Some(known) if known.term == new.term => new.count < known.count,
            Some(known) => new.term > known.term,
        };
        if is_more_recent {
            self.latest = Some(new);
        }
    }

    /// Restarts the timer that measures how long this node has been master without problems. Called
    /// when a hook or a program keeps failing. Such a failure needs this explicit call, because the
    /// timer restarts by itself only when the node becomes unfit.
    pub(crate) fn note_fault(&mut self) {
        self.fit_since = None;
    }

    /// Returns whether any failback has failed, or has yet to prove successful.
    fn is_counting(&self) -> bool {
        self.latest.is_some_and(|it| it.count > 0)
    }

    /// Resets the count of unsuccessful failbacks to zero as of `term`.
    fn reset(&mut self, term: Term) {
        if self.is_counting() {
            self.adopt(UnhelpfulMoves { term, count: 0 });
        }
    }
}

impl NodeState {
    /// Updates the count of unsuccessful failbacks when this node's mastership ends for `reason`.
    /// `next` is the term that follows.
    ///
    /// - A failback is counted as unsuccessful in advance. `watch_failbacks` resets the count if
    ///   the preferred node then works well.
    /// - A manual move resets the count.
    /// - A routine stop, such as a shutdown, takes back that advance count, unless an earlier
    ///   failback has really failed.
    pub(crate) fn count_failback(&mut self, next: Term, reason: &StopReason) {
        if *reason == StopReason::Failback {
            let count = self.failed_failbacks().saturating_add(1);
            self.failbacks.adopt(UnhelpfulMoves { term: next, count });
        } else if reason.moves_by_hand() || (reason.is_routine() && self.failed_failbacks() == 0) {
            self.failbacks.reset(next);
        }
    }

    /// Resets the count of unsuccessful failbacks once this node, as the preferred master, has run
    /// without problems for `HELPED_AFTER`.
    pub(crate) fn watch_failbacks(&mut self, now: Moment) {
        if !self.failbacks.is_counting()
            || !self.safety.activity.is_acting()
            || !self.fitness.is_fit()
        {
            self.failbacks.fit_since = None;
            return;
        }

        let fit_since = *self.failbacks.fit_since.get_or_insert(now);
        let fit_for = now.waited_since(fit_since);
        if fit_for >= HELPED_AFTER && self.is_preferred(now) {
            self.failbacks.reset(self.term());
        }
    }

    /// Returns the number of consecutive failbacks after which the preferred node failed again as
    /// master. If the current term began with a failback, that one is not counted, because its
    /// outcome is still open.
    pub(crate) fn failed_failbacks(&self) -> u32 {
        #[cfg(test)]
        if mutant::ignores_failed_failbacks(self) {
            return 0;
        }

        let Some(UnhelpfulMoves { term, count }) = self.failbacks.latest else { return 0 };
        if term == self.term() { count.saturating_sub(1) } else { count }
    }

    /// Returns whether this node is the preferred master, meaning that there is no node to which it
    /// would fail back.
    fn is_preferred(&self, now: Moment) -> bool {
        let mut others = self.other_voters().filter(|it| it.may_lead());
        !others.any(|it| preference::displaces_me(self, &it.id, now))
    }
}

//! The count of failbacks in a row that have not helped. Each doubles the next delay (R41).
//!
//! The master that hands over counts the failback, and every node relays the count, so the restart
//! of a node does not lose it.

use core::cmp::Reverse;
use core::time::Duration;

use crate::data::effects::StopReason;
use crate::data::outlook::UnhelpfulMoves;
use crate::data::types::{Moment, Term};
use crate::mutant::Rule;
use crate::state::node_state::NodeState;
use crate::state::selection::preference;

/// A failback has helped once the preferred node has been a fit master for this long.
const HELPED_AFTER: Duration = Duration::from_secs(3600);

#[derive(Clone, Copy, Hash, Debug, Default)]
pub(crate) struct FailbackCount {
    pub(crate) latest: Option<UnhelpfulMoves>,
    /// Since when this node has been a fit master, while failbacks are counted.
    fit_since: Option<Moment>,
}

impl FailbackCount {
    /// Takes `new` if it is later. Within one term, a count can only fall.
    pub(crate) fn adopt(&mut self, new: UnhelpfulMoves) {
        let known = self.latest.map(|it| (it.term, Reverse(it.count)));
        if known < Some((new.term, Reverse(new.count))) {
            self.latest = Some(new);
        }
    }

    /// A hook or a program keeps failing on this master, although the node counts as fit.
    pub(crate) fn note_fault(&mut self) {
        self.fit_since = None;
    }

    fn is_counting(&self) -> bool {
        self.latest.is_some_and(|it| it.count > 0)
    }

    fn reset(&mut self, term: Term) {
        if self.is_counting() {
            self.adopt(UnhelpfulMoves { term, count: 0 });
        }
    }
}

impl NodeState {
    /// The mastership before the term `next` ends for `reason`.
    pub(crate) fn count_failback(&mut self, next: Term, reason: &StopReason) {
        if *reason == StopReason::Failback {
            let count = self.failed_failbacks().saturating_add(1);
            self.failbacks.adopt(UnhelpfulMoves { term: next, count });
        } else if reason.moves_by_hand() || (reason.is_routine() && self.failed_failbacks() == 0) {
            self.failbacks.reset(next);
        }
    }

    /// Starts the count again if the last failback has helped.
    pub(crate) fn watch_failbacks(&mut self, now: Moment) {
        if !self.failbacks.is_counting() || !self.activity.is_acting() || !self.fitness.is_fit() {
            self.failbacks.fit_since = None;
            return;
        }
        let fit_for = now.waited_since(*self.failbacks.fit_since.get_or_insert(now));
        if fit_for >= HELPED_AFTER && self.is_preferred(now) {
            self.failbacks.reset(self.term());
        }
    }

    /// How many failbacks in a row have not helped. The one that began this term still may.
    pub(crate) fn failed_failbacks(&self) -> u32 {
        match self.failbacks.latest {
            Some(UnhelpfulMoves { term, count }) if self.keeps(Rule::FailedFailbackCounts) => {
                count.saturating_sub(u32::from(term == self.term()))
            }
            Some(_) | None => 0,
        }
    }

    /// Whether no other node would get mastership back from this one.
    fn is_preferred(&self, now: Moment) -> bool {
        let mut others = self.other_voters().filter(|it| it.may_lead());
        !others.any(|it| preference::displaces_me(self, &it.id, now))
    }
}

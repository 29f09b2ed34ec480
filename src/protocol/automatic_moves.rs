//! The waits between automatic moves that do not help (R41, R200).
//!
//! A `health` probe may fail only on the node that has the traffic. Then every other node looks
//! fitter than the master, and no comparison of nodes can end the moves. So the cluster counts the
//! moves, and each doubles the wait before the next. The count starts again once a move has helped.
//!
//! Repairs and failbacks are counted apart: a long delay of a failback costs nothing, but a long wait
//! on a failing master is an outage. The master that hands over counts the move, and every node
//! relays the counts, so the restart of a node loses none.

use core::cmp::Reverse;
use core::time::Duration;

use crate::effects::StopReason;
use crate::mutant::Rule;
use crate::node_state::NodeState;
use crate::outlook::{Outlook, UnhelpfulMoves};
use crate::preference;
use crate::types::{Moment, Term};

/// A repair has helped once the master has been fit for this long.
const REPAIR_HELPED_AFTER: Duration = Duration::from_secs(600);
/// A failback has helped once the preferred node has been a fit master for this long.
const FAILBACK_HELPED_AFTER: Duration = Duration::from_secs(3600);

/// What a node knows of the recent automatic moves.
#[derive(Clone, Copy, Hash, Debug, Default)]
pub(crate) struct MoveHistory {
    /// The moves away from a master that could not do its work.
    pub(crate) repairs: SharedCount,
    pub(crate) failbacks: SharedCount,
    /// Since when this node has been a fit master, while moves are counted.
    fit_since: Option<Moment>,
}

/// The latest count, and when this node learned of it.
#[derive(Clone, Copy, Hash, Debug, Default)]
pub(crate) struct SharedCount(Option<(UnhelpfulMoves, Moment)>);

impl MoveHistory {
    /// Takes the counts of a peer, where they are later.
    pub(crate) fn adopt(&mut self, outlook: &Outlook, now: Moment) {
        outlook.repairs.into_iter().for_each(|it| self.repairs.set(it.term, it.count, now));
        outlook.failbacks.into_iter().for_each(|it| self.failbacks.set(it.term, it.count, now));
    }

    /// A hook or a program keeps failing on this master, although the node counts as fit.
    pub(crate) fn note_fault(&mut self) {
        self.fit_since = None;
    }
}

impl SharedCount {
    pub(crate) fn report(&self) -> Option<UnhelpfulMoves> {
        self.0.map(|(moves, _)| moves)
    }

    /// How many moves in a row have not helped, or not yet.
    pub(crate) fn count(&self) -> u32 {
        self.report().map_or(0, |moves| moves.count)
    }

    /// Whether the last of these moves has ended the mastership of `term`.
    pub(crate) fn has_ended(&self, term: Term) -> bool {
        self.report().is_some_and(|moves| moves.count > 0 && Some(moves.term) == term.next())
    }

    /// Within one term, a count can only fall.
    fn set(&mut self, term: Term, count: u32, now: Moment) {
        if self.report().map(|it| (it.term, Reverse(it.count))) < Some((term, Reverse(count))) {
            self.0 = Some((UnhelpfulMoves { term, count }, now));
        }
    }

    fn reset(&mut self, term: Term, now: Moment) {
        if self.count() > 0 {
            self.set(term, 0, now);
        }
    }
}

impl NodeState {
    /// The mastership before the term `next` ends for `reason`.
    pub(crate) fn count_move(&mut self, next: Term, reason: &StopReason, now: Moment) {
        if reason.is_repair() {
            let count = self.moves.repairs.count().saturating_add(1);
            self.moves.repairs.set(next, count, now);
        } else if *reason == StopReason::Failback {
            self.moves.failbacks.set(next, self.failed_failbacks().saturating_add(1), now);
            self.moves.repairs.reset(next, now);
        } else if reason.moves_by_hand() {
            self.moves.failbacks.reset(next, now);
            self.moves.repairs.reset(next, now);
        } else if reason.is_routine() && self.failed_failbacks() == 0 {
            self.moves.failbacks.reset(next, now);
        }
    }

    /// Starts each count again if the last move has helped.
    pub(crate) fn watch_moves(&mut self, now: Moment) {
        let is_counting = self.moves.repairs.count() > 0 || self.moves.failbacks.count() > 0;
        if !is_counting || !self.activity.is_acting() || !self.fitness.is_fit() {
            self.moves.fit_since = None;
            return;
        }
        let fit_for = now.waited_since(*self.moves.fit_since.get_or_insert(now));
        if fit_for >= REPAIR_HELPED_AFTER {
            self.moves.repairs.reset(self.term(), now);
        }
        if fit_for >= FAILBACK_HELPED_AFTER && self.is_preferred(now) {
            self.moves.failbacks.reset(self.term(), now);
        }
    }

    /// The whole wait after the last repair, while it is running.
    pub(crate) fn repair_wait(&self, now: Moment) -> Option<Duration> {
        let (UnhelpfulMoves { count, .. }, since) = self.moves.repairs.0?;
        let wait = self.dead_after().saturating_mul(2_u32.saturating_pow(count)).saturating_mul(2);
        let is_running = count > 0 && now.waited_since(since) < wait;
        (is_running && self.keeps(Rule::RepairsBackOff)).then_some(wait)
    }

    /// How many failbacks in a row have not helped. The one that began this term still may.
    pub(crate) fn failed_failbacks(&self) -> u32 {
        match self.moves.failbacks.report() {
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

//! The wait between automatic moves away from a master that cannot do its work (R200).
//!
//! A `health` probe may fail only on the node that has the traffic. Then every other node looks
//! fitter than the master, and no comparison of nodes can end the moves. So the cluster counts the
//! moves, and each doubles the wait before the next. The count starts again once a move has helped.

use core::cmp::Reverse;
use core::time::Duration;

use crate::effects::StopReason;
use crate::mutant::Rule;
use crate::node_state::NodeState;
use crate::outlook::RepairMoves;
use crate::types::{Moment, Term};

/// A move has helped once the master has been fit for this long.
const HELPED_AFTER: Duration = Duration::from_secs(600);

/// What a node knows of the recent moves.
#[derive(Clone, Copy, Hash, Debug, Default)]
pub(crate) struct RepairHistory {
    /// The latest count, and when this node learned of it.
    latest: Option<(RepairMoves, Moment)>,
    /// Since when this node has been a fit master, while moves are counted.
    fit_since: Option<Moment>,
}

impl RepairHistory {
    pub(crate) fn report(&self) -> Option<RepairMoves> {
        self.latest.map(|(moves, _)| moves)
    }

    /// How many moves in a row have not helped, or not yet.
    pub(crate) fn count(&self) -> u32 {
        self.report().map_or(0, |moves| moves.count)
    }

    /// Whether the mastership of `term` was ended by such a move.
    pub(crate) fn has_ended(&self, term: Term) -> bool {
        self.report().is_some_and(|moves| moves.count > 0 && Some(moves.term) == term.next())
    }

    /// Within one term, a count can only be set to zero.
    pub(crate) fn adopt(&mut self, moves: RepairMoves, now: Moment) {
        let order = |it: RepairMoves| (it.term, Reverse(it.count));
        if self.report().map(order) < Some(order(moves)) {
            self.latest = Some((moves, now));
        }
    }

    /// A hook or a program keeps failing on this master, although the node counts as fit.
    pub(crate) fn note_fault(&mut self) {
        self.fit_since = None;
    }
}

impl NodeState {
    /// The mastership before the term `next` ends for `reason`.
    pub(crate) fn count_move(&mut self, next: Term, reason: &StopReason, now: Moment) {
        let count = self.repairs.count();
        if reason.is_repair() {
            self.repairs.adopt(RepairMoves { term: next, count: count.saturating_add(1) }, now);
        } else if count > 0 && (reason.moves_by_hand() || *reason == StopReason::Failback) {
            self.repairs.adopt(RepairMoves { term: next, count: 0 }, now);
        }
    }

    /// Starts the count again if the last move has helped.
    pub(crate) fn watch_repair(&mut self, now: Moment) {
        let is_fit = self.activity.is_acting() && self.fitness.is_fit();
        if !is_fit || self.repairs.count() == 0 {
            self.repairs.fit_since = None;
        } else if now.waited_since(*self.repairs.fit_since.get_or_insert(now)) >= HELPED_AFTER {
            self.repairs.adopt(RepairMoves { term: self.term(), count: 0 }, now);
        }
    }

    /// Whether the wait after the last move is still running.
    pub(crate) fn awaits_next_repair(&self, now: Moment) -> bool {
        self.repairs.latest.is_some_and(|(RepairMoves { count, .. }, since)| {
            let wait =
                self.dead_after().saturating_mul(2_u32.saturating_pow(count)).saturating_mul(2);
            count > 0 && now.waited_since(since) < wait && self.keeps(Rule::RepairsBackOff)
        })
    }
}

//! The search algorithm, which visits every reachable state within the given bounds once. It treats
//! states as opaque: `moves` lists the transitions, and the oracles check the invariants.
//!
//! Each execution has a budget of deviations (faults and operator requests). The search first
//! visits all states that need no deviation, then those that need one, and so on. The first visit
//! to a state therefore has the most budget left, and a second visit could find nothing new.

use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::tests::sim::clock::TrueTime;
use crate::tests::sim::replay::words_of;
use crate::tests::sim::small_world::moves::{Kind, Move};
use crate::tests::sim::small_world::state::{HEARTBEAT, Small};
use crate::tests::sim::world::Broken;
use crate::types::Term;

/// The limits of a search.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    /// The maximum number of deviations, such as injected faults, in one execution.
    pub(crate) deviations: usize,
    /// The kinds of deviations that are tried.
    pub(crate) kinds: &'static [Kind],
    /// The maximum length of an execution, in heartbeat intervals.
    pub(crate) beats: u32,
    /// The maximum number of new election terms in an execution.
    pub(crate) terms: u64,
    /// The number of states after which the search gives up.
    pub(crate) states: usize,
    /// The number of states between two progress reports. Zero disables the reports.
    pub(crate) progress: usize,
}

/// A violated invariant, and the moves that lead to the violation.
#[derive(Debug)]
pub(crate) struct Violation {
    /// A description of the violated invariant, or the panic message of a failed assertion in the
    /// protocol code.
    pub(crate) what: String,
    /// The moves from the initial state to the violation.
    pub(crate) moves: Vec<Move>,
}

/// The result and the statistics of a search.
#[derive(Debug, Default)]
pub(crate) struct Report {
    /// The number of distinct states, indexed by the number of deviations needed to reach them.
    pub(crate) states: Vec<usize>,
    /// The number of moves that were applied.
    pub(crate) moves: usize,
    /// The length of the longest execution, in moves.
    pub(crate) depth: u32,
    /// The number of executions that were cut off by the time limit.
    ended_by_time: usize,
    /// The number of executions that were cut off by the limit on terms.
    ended_by_terms: usize,
    /// Whether every state within the bounds was visited.
    pub(crate) is_complete: bool,
    /// The highest term in any visited state.
    pub(crate) latest_term: Term,
    /// The highest number of times that a master began to act within a single execution.
    pub(crate) activations: usize,
    /// The number of states in which a master has released its lease.
    pub(crate) releases: usize,
    /// The number of states in which an edit has been committed.
    pub(crate) edits: usize,
    /// The first violation that was found.
    pub(crate) violation: Option<Violation>,
}

impl Report {
    /// Returns the total number of distinct states.
    pub(crate) fn total(&self) -> usize {
        self.states.iter().sum()
    }

    /// Adds the statistics of another search to this report.
    pub(crate) fn absorb(&mut self, other: &Self) {
        self.states.extend(&other.states);
        self.moves += other.moves;
        self.depth = self.depth.max(other.depth);
        self.latest_term = self.latest_term.max(other.latest_term);
        self.activations = self.activations.max(other.activations);
        self.releases += other.releases;
        self.edits += other.edits;
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let how = if self.is_complete { "complete" } else { "NOT complete" };
        write!(
            f,
            "{} states ({:?} by deviations), {} moves, depth {}, {} histories ended by time and \
             {} by terms; {how}; latest term {}, at most {} activations, {} states after a \
             release, {} after an edit",
            self.total(),
            self.states,
            self.moves,
            self.depth,
            self.ended_by_time,
            self.ended_by_terms,
            self.latest_term,
            self.activations,
            self.releases,
            self.edits,
        )
    }
}

/// The move by which a state was first reached.
struct Step {
    /// The number of the previous state, which is its index in `Search::steps`.
    parent: u32,
    by: Move,
    /// The number of moves from the initial state.
    depth: u32,
}

/// A visited state, and its index in `Search::steps`.
struct Found {
    small: Small,
    number: u32,
}

/// A search in progress.
struct Search {
    bounds: Bounds,
    /// The simulated time at which executions are cut off.
    limit: TrueTime,
    /// The highest term that an execution may reach.
    last_term: Term,
    /// The fingerprints of all visited states.
    visited: BTreeSet<u64>,
    /// How each visited state was reached, indexed by the number of the state. The first entry is a
    /// placeholder for the initial state.
    steps: Vec<Step>,
    report: Report,
}

/// Visits every state that is reachable from `root` within `bounds`, and stops at the first
/// violation.
pub(crate) fn search(root: &Small, bounds: Bounds) -> Report {
    let mut search = Search {
        bounds,
        limit: root.now.after(HEARTBEAT * bounds.beats),
        last_term: Term(root.latest_term().0 + bounds.terms),
        visited: BTreeSet::from([root.fingerprint()]),
        steps: vec![Step { parent: 0, by: Move::Next, depth: 0 }],
        report: Report { states: vec![1], ..Report::default() },
    };

    if let Some(broken) = &root.broken {
        let what = describe_violation(broken);
        search.report.violation = Some(Violation { what, moves: Vec::new() });
        return search.report;
    }

    search.report.is_complete = search.run(root.clone());
    search.report
}

fn describe_violation(broken: &Broken) -> String {
    format!("{} {}: {}", broken.promise, broken.sentence, broken.detail)
}

impl Search {
    /// Runs the search. Returns false if it stopped early, at a violation or at the state limit.
    fn run(&mut self, root: Small) -> bool {
        // The search proceeds in rounds. `level` begins as all states that are reachable without a
        // deviation (a fault or an operator's request). Each round applies one more deviation to
        // every state in `level`, and then follows all ordinary moves. The states that it reaches
        // become the next `level`. `spent` counts the rounds.
        let mut level = self.expand(vec![Found { small: root, number: 0 }]);

        for spent in 1..=self.bounds.deviations {
            self.report.states.push(0);
            let mut next = Vec::new();
            for found in level {
                let starts = self.try_deviations(&found);
                let reached = self.expand(starts);

                if self.is_over() {
                    return false;
                }
                // The states of the last round are not needed again. Dropping them saves memory.
                if spent < self.bounds.deviations {
                    next.extend(reached);
                }
            }
            level = next;
        }

        !self.is_over()
    }

    /// Applies each allowed deviation to a copy of `found`, and returns the new states.
    fn try_deviations(&mut self, found: &Found) -> Vec<Found> {
        let mut new_states = Vec::new();
        for candidate in found.small.moves() {
            if candidate.kind().is_some_and(|kind| self.bounds.kinds.contains(&kind)) {
                new_states.extend(self.attempt(found, candidate));
            }
        }
        new_states
    }

    /// Whether the search must stop, because it has found a violation or reached the state limit.
    fn is_over(&self) -> bool {
        self.report.violation.is_some() || self.report.total() >= self.bounds.states
    }

    /// Returns `starts`, and all new states that are reachable from them without a further
    /// deviation.
    fn expand(&mut self, starts: Vec<Found>) -> Vec<Found> {
        let mut waiting = VecDeque::from(starts);
        let mut reached = Vec::new();
        while let Some(found) = waiting.pop_front() {
            for chosen in found.small.moves().into_iter().filter(|m| m.kind().is_none()) {
                waiting.extend(self.attempt(&found, chosen));
                if self.is_over() {
                    return reached;
                }
            }
            reached.push(found);
        }
        reached
    }

    /// Applies the move `chosen` to a copy of `before`. Returns the resulting state if it is new,
    /// within the bounds, and violates no invariant.
    fn attempt(&mut self, before: &Found, chosen: Move) -> Option<Found> {
        let mut small = before.small.clone();
        if chosen == Move::Pass && small.next_instant().is_none_or(|at| at > self.limit) {
            self.report.ended_by_time += 1;
            return None;
        }

        self.report.moves += 1;
        let depth = self.steps[before.number as usize].depth + 1;
        self.report.depth = self.report.depth.max(depth);
        let step = Step { parent: before.number, by: chosen, depth };

        // A panic in the protocol code counts as a violation.
        let outcome = catch_unwind(AssertUnwindSafe(|| small.make(chosen)));
        let violated = match &outcome {
            Err(cause) => Some(format!("panic: {}", words_of(&**cause))),
            Ok(()) => small.broken.as_ref().map(describe_violation),
        };
        if let Some(what) = violated {
            self.steps.push(step);
            let moves = self.moves_to(self.steps.len() - 1);
            self.report.violation.get_or_insert(Violation { what, moves });
            return None;
        }

        if small.latest_term() > self.last_term {
            self.report.ended_by_terms += 1;
            return None;
        }
        // `insert` returns false for a state that was visited before.
        if !self.visited.insert(small.fingerprint()) {
            return None;
        }

        self.steps.push(step);
        self.count_state(&small);
        let number = u32::try_from(self.steps.len() - 1).expect("four billion states do not fit");
        Some(Found { small, number })
    }

    /// Adds a newly visited state to the statistics.
    fn count_state(&mut self, small: &Small) {
        let report = &mut self.report;
        // `report.states` has one counter for each round of the search. Increment the last one,
        // which belongs to the current round.
        if let Some(count) = report.states.last_mut() {
            *count += 1;
        }
        report.latest_term = report.latest_term.max(small.latest_term());
        report.activations = report.activations.max(small.history.activations.len());
        report.releases += usize::from(!small.history.released.is_empty());
        report.edits += usize::from(small.has_committed_edit());

        if self.bounds.progress > 0 && report.total().is_multiple_of(self.bounds.progress) {
            println!("{report}");
        }
    }

    /// Returns the moves that lead from the initial state to the state with the number `last`.
    fn moves_to(&self, last: usize) -> Vec<Move> {
        let mut moves = Vec::new();
        let mut at = last;
        while at > 0 {
            moves.push(self.steps[at].by);
            at = self.steps[at].parent as usize;
        }
        moves.reverse();
        moves
    }
}

/// Replays the moves of `violation` from `root`, and returns the trace. `Beat` messages, timer
/// ticks and completed writes are omitted.
pub(crate) fn trace_of(root: &Small, violation: &Violation) -> String {
    let mut small = root.clone();
    small.lines = Some(Vec::new());
    for chosen in &violation.moves {
        // The moves may lead to a panic in the protocol code. Catch that panic, and end the trace
        // there.
        if catch_unwind(AssertUnwindSafe(|| small.make(*chosen))).is_err() {
            break;
        }
    }

    let is_noise = |line: &str| {
        line.contains("<- Tick") || line.contains("beat [") || line.contains("Persisted")
    };
    let mut lines = small.lines.take().unwrap_or_default();
    lines.retain(|line| !is_noise(line));
    lines.push(format!("BROKEN {}", violation.what));
    lines.join("\n")
}

//! Forced recovery of a cluster that has lost its majority (R61, R63).
//!
//! Ranks the surviving states, and creates the first state of the new generation's only voter. The
//! daemon reads the files, and checks that the other nodes are gone.

use core::time::Duration;

use crate::data::durable::{Document, Durable, Identity};
use crate::data::types::{Position, TERM_JUMP_MAX, Term};

/// Without a usable clock the new term is this far above every known one. No node of the old
/// generation gets there.
const TERM_STEP: u64 = TERM_JUMP_MAX / 2;

/// The first day of 2026, before the first release. A clock that shows less was never set.
pub const CLOCK_MIN_MS: u64 = 1_767_225_600_000;

/// Distinguishes two clusters that were recovered from the same one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Recovery {
    /// The term that its document names, taken from the clock.
    pub began: Term,
    /// The term of its newest document. It is higher once the cluster has had a master.
    pub newest: Term,
}

impl Recovery {
    /// The recovery from which the cluster of `document` came.
    pub fn of(document: &Document) -> Self {
        Self { began: document.config.term, newest: document.position.term }
    }

    /// Whether the cluster has not had a master since.
    pub fn awaits_first_master(&self) -> bool {
        self.newest <= self.began
    }

    /// Whether this cluster does not rank before `other`: one that has had no master yet ranks
    /// last, otherwise the one with the higher first term. Both sides see the same numbers.
    pub(crate) fn ends_beside(&self, other: &Self) -> bool {
        let age = |one: &Self| (one.awaits_first_master(), one.began);
        age(self) >= age(other)
    }
}

/// The state of one node of the old generation, from its state file or a backup.
#[derive(Clone, Copy, Debug)]
pub struct Survivor<'a> {
    /// The generation of its cluster.
    pub generation: u64,
    /// The highest term in which it took part.
    pub term: Term,
    /// The newest document that it accepted.
    pub accepted: &'a Document,
    /// The newest document that it knew to be committed.
    pub committed: &'a Document,
    /// The longest promise that it gave or asked for.
    pub promise_high_water: Duration,
}

impl Survivor<'_> {
    /// Recovery continues from the survivor with the highest rank (R61).
    pub fn rank(&self) -> (u64, Position) {
        (self.generation, self.accepted.position)
    }

    /// The longest promise on which an old master may still rely. A node that never gave one may
    /// have been outvoted by nodes that did, for as long as its documents say.
    fn longest_promise(&self) -> Duration {
        let asked = [self.accepted, self.committed].map(|one| one.config.timing.dead_after());
        asked.into_iter().fold(self.promise_high_water, Duration::max)
    }
}

/// The first term of the new generation (R63): the wall clock in milliseconds, because nobody can
/// know which terms were used after the surviving states were written. No cluster elects a thousand
/// masters per second.
pub fn first_term(survivors: &[Survivor<'_>], wall_ms: u64) -> Term {
    let known = survivors.iter().map(|one| one.term.0).max().unwrap_or_default();
    let is_set = wall_ms >= CLOCK_MIN_MS;
    if is_set && wall_ms > known {
        return Term(wall_ms);
    }
    // The clock is behind that of an earlier recovery. It still keeps two recoveries from the same
    // state apart.
    let spread = if is_set { wall_ms % TERM_STEP } else { 0 };
    Term(known.saturating_add(TERM_STEP + spread))
}

/// The state of the new generation's only voter. It first waits for as long as any old promise can
/// last.
pub fn first_state(identity: Identity, document: Document, survivors: &[Survivor<'_>]) -> Durable {
    let longest = survivors.iter().map(Survivor::longest_promise).max();
    Durable {
        // If mastership moves only on request, only the last master stands. That is now this node.
        vote: Some(identity.node.clone()),
        promise_high_water: longest.unwrap_or_default(),
        ..Durable::founding(identity, document)
    }
}

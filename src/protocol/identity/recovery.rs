//! Forced recovery of a cluster that has lost its majority (R61, R63).
//!
//! A recovery creates a new generation of the cluster with a single voter. This module ranks the
//! surviving node states and creates the first state of that voter. The daemon reads the state
//! files and checks that the other nodes are gone.

use core::time::Duration;

use crate::data::durable::{Document, Durable, Identity};
use crate::data::types::{Position, TERM_JUMP_MAX, Term};

/// The amount that a recovery adds to the highest known term if it cannot derive its first term
/// from the wall clock. It is so large that no node of the old cluster will reach the new term.
const TERM_STEP: u64 = TERM_JUMP_MAX / 2;

/// The earliest plausible wall-clock time: 1 January 2026, before the first release. A clock that
/// shows an earlier time was never set.
pub const CLOCK_MIN_MS: u64 = 1_767_225_600_000;

/// The first and the newest election term of a recovered cluster. If two clusters were recovered
/// from the same cluster, these terms decide which of them continues.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Recovery {
    /// The first term of the recovered cluster. It is taken from the wall clock and written into
    /// cluster.yaml.
    pub began: Term,
    /// The term of the recovered cluster's newest cluster.yaml. It becomes higher than `began` when
    /// that cluster elects its first master.
    pub newest: Term,
}

impl Recovery {
    /// Returns the recovery that created the cluster to which `document` belongs.
    pub fn of(document: &Document) -> Self {
        Self { began: document.config.term, newest: document.position.term }
    }

    /// Returns whether the cluster has had no master since the recovery.
    pub fn awaits_first_master(&self) -> bool {
        self.newest <= self.began
    }

    /// Returns whether this recovered cluster loses against `other`, or ties with it. The rules
    /// are, in order:
    ///
    /// 1. A cluster that has never had a master loses against one that has.
    /// 2. The cluster with the higher first term loses.
    ///
    /// Both sides compare the same numbers, so they reach the same result.
    pub(crate) fn ends_beside(&self, other: &Self) -> bool {
        // The cluster with the greater key loses. That is a cluster that has never had a master, or
        // else the one with the higher first term.
        let key = |recovery: &Self| (recovery.awaits_first_master(), recovery.began);
        key(self) >= key(other)
    }
}

/// The state of one node of the old generation, from its state file or a backup.
#[derive(Clone, Copy, Debug)]
pub struct Survivor<'a> {
    /// The generation of the node's cluster.
    pub generation: u64,
    /// The highest term in which the node took part.
    pub term: Term,
    /// The newest cluster.yaml that the node accepted.
    pub accepted: &'a Document,
    /// The newest cluster.yaml that the node knew to be committed.
    pub committed: &'a Document,
    /// The longest promise that the node gave or requested. (With a promise, a voter agrees not to
    /// elect another master for a given time.)
    pub promise_high_water: Duration,
}

impl Survivor<'_> {
    /// Returns the survivor's rank. Recovery continues from the survivor that ranks highest (R61).
    pub fn rank(&self) -> (u64, Position) {
        (self.generation, self.accepted.position)
    }

    /// Returns the longest time for which a voter may have promised to support an old master.
    ///
    /// `promise_high_water` covers only this node's own promises. Other voters may have promised as
    /// much as `dead_after`, so that setting counts too, from both the accepted and the committed
    /// cluster.yaml.
    fn longest_promise(&self) -> Duration {
        let configured =
            [self.accepted, self.committed].map(|document| document.config.timing.dead_after());
        configured.into_iter().fold(self.promise_high_water, Duration::max)
    }
}

/// Returns the first term of the new generation, which is normally the wall clock in milliseconds
/// (R63).
///
/// The new term must exceed all terms of the old cluster, including those used after the surviving
/// states were written. The clock is safely ahead of them. It rises by a thousand per second,
/// whereas a term rises by one per election.
pub fn first_term(survivors: &[Survivor<'_>], wall_ms: u64) -> Term {
    let highest_term = survivors.iter().map(|survivor| survivor.term.0).max().unwrap_or_default();
    let is_clock_set = wall_ms >= CLOCK_MIN_MS;
    if is_clock_set && wall_ms > highest_term {
        return Term(wall_ms);
    }

    // The wall clock cannot serve as the term. Either it is unset, or an earlier recovery has
    // already raised the term above it. Use the highest known term plus `TERM_STEP` instead.
    // `offset` comes from the clock, if that is set, so that two recoveries from the same state get
    // different terms.
    let offset = if is_clock_set { wall_ms % TERM_STEP } else { 0 };
    Term(highest_term.saturating_add(TERM_STEP + offset))
}

/// Returns the initial state of the recovered cluster's only voter. The state makes that voter wait
/// until every promise given in the old cluster has expired. Only then does it run for election.
pub fn first_state(identity: Identity, document: Document, survivors: &[Survivor<'_>]) -> Durable {
    let longest = survivors.iter().map(Survivor::longest_promise).max();
    Durable {
        // A vote for itself marks this node as the last master. The mark is needed if automatic
        // failover is off, because only the last master then runs for election.
        vote: Some(identity.node.clone()),
        promise_high_water: longest.unwrap_or_default(),
        ..Durable::founding(identity, document)
    }
}

//! Role changes. A role requests a change by returning a `Transition`, and `node` performs it.

use core::time::Duration;

use crate::data::message::Released;
use crate::data::types::{Moment, Term};

/// The role that a node takes after its current role has handled an input.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Transition {
    /// Keep the current role.
    Stay,
    /// Become a follower.
    Follow(StandDelay),
    /// Run for election. If the candidacy was triggered by the previous master releasing its term,
    /// the value is that release.
    Stand(Option<Released>),
    /// Become master of the term just won.
    Lead(ElectionWin),
}

/// Adjusts how long a new follower waits before it runs for election.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct StandDelay {
    /// The earliest time at which the node may run for election.
    pub(crate) floor: Moment,
    /// The number of consecutive elections that this node has failed to win.
    pub(crate) failed_elections: u32,
    /// Whether the next candidacy skips the usual delay that lets better-placed nodes run first
    /// (R17).
    pub(crate) is_eager: bool,
}

impl StandDelay {
    /// Creates a delay that ends no earlier than `floor`, and has no other adjustments.
    pub(crate) fn from(floor: Moment) -> Self {
        Self { floor, failed_elections: 0, is_eager: false }
    }
}

/// The details of an election that this node has won.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct ElectionWin {
    pub(crate) term: Term,
    /// The number of failed elections before this one.
    pub(crate) failed_elections: u32,
    /// The time from the old master's last message to the start of the candidacy.
    pub(crate) detect: Duration,
    /// Whether the node ran for election only as a caretaker, which holds the lease so that
    /// monitoring continues. It will run no services (N9).
    pub(crate) is_caretaker: bool,
    /// The time from the start of the candidacy until a majority had voted for it.
    pub(crate) vote: Duration,
}

//! The change of role that a role requests. `node` performs it.

use core::time::Duration;

use crate::data::message::Released;
use crate::data::types::{Moment, Term};

/// The result of a role's reaction to an input.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Transition {
    /// Keep the role.
    Stay,
    /// Become a follower.
    Follow(StandDelay),
    /// Stand for election, with the release on which the candidacy is based, if there is one.
    Stand(Option<Released>),
    /// Become master of the term just won.
    Lead(ElectionWin),
}

/// How long a follower does not stand, beyond its normal delay.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct StandDelay {
    /// No candidacy before this.
    pub(crate) floor: Moment,
    /// The number of failed attempts in a row.
    pub(crate) failed_elections: u32,
    /// Whether to skip the delay by rank once (R17).
    pub(crate) is_eager: bool,
}

impl StandDelay {
    pub(crate) fn from(floor: Moment) -> Self {
        Self { floor, failed_elections: 0, is_eager: false }
    }
}

/// How a term was won.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct ElectionWin {
    pub(crate) term: Term,
    /// The number of failed attempts before this one.
    pub(crate) failed_elections: u32,
    /// From the last sign of life of the old master to standing.
    pub(crate) detect: Duration,
    /// Whether it stood only to hold the lease (N9).
    pub(crate) is_caretaker: bool,
    /// From standing to a majority of votes.
    pub(crate) vote: Duration,
}

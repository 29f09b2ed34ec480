//! Majorities: how many votes are needed, and whether they have been reached.

use alloc::collections::BTreeSet;

use crate::data::types::NodeId;

/// ⌊voters/2⌋+1. Any two majorities of the same voters share a voter. All safety rests on this.
pub fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

/// The `rank`-th largest `key` in `values`, counted from 1: the largest that at least `rank` values
/// reach. `None` if there are fewer values.
pub(crate) fn nth_largest<T, K: Ord>(
    values: &[T],
    rank: usize,
    key: impl Fn(&T) -> K,
) -> Option<K> {
    if rank == 0 {
        return None;
    }
    let reaching = |least: &K| values.iter().filter(|value| key(value) >= *least).count();
    values.iter().map(&key).filter(|key| reaching(key) >= rank).max()
}

/// The state of a count.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum VoteResult {
    /// Not decided yet.
    Pending,
    /// A majority granted its vote.
    Won,
    /// So many refused that a majority is no longer possible.
    Lost,
}

/// The votes for and against one request. Only the first reply of each voter counts.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct VoteTally {
    yes: BTreeSet<NodeId>,
    no: BTreeSet<NodeId>,
}

impl VoteTally {
    /// Counts a vote in favour, unless `voter` has already replied.
    pub(crate) fn grant(&mut self, voter: NodeId) {
        if !self.no.contains(&voter) {
            self.yes.insert(voter);
        }
    }

    /// Counts a refusal, unless `voter` has already replied.
    pub(crate) fn refuse(&mut self, voter: NodeId) {
        if !self.yes.contains(&voter) {
            self.no.insert(voter);
        }
    }

    /// The number of votes in favour.
    pub(crate) fn grants(&self) -> usize {
        self.yes.len()
    }

    /// Whether `voter` granted its vote.
    pub(crate) fn has_yes_of(&self, voter: &NodeId) -> bool {
        self.yes.contains(voter)
    }

    /// Whether `voter` has replied.
    pub(crate) fn has_answer_of(&self, voter: &NodeId) -> bool {
        self.yes.contains(voter) || self.no.contains(voter)
    }

    /// The state of the count, out of `voters` voters.
    pub(crate) fn outcome(&self, voters: usize) -> VoteResult {
        if self.yes.len() >= majority(voters) {
            VoteResult::Won
        } else if voters.saturating_sub(self.no.len()) < majority(voters) {
            VoteResult::Lost
        } else {
            VoteResult::Pending
        }
    }
}

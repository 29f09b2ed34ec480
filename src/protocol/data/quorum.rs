//! Majorities: how many votes are needed, and whether they have been reached.

use alloc::collections::BTreeSet;

use crate::data::types::NodeId;

/// Returns the size of a majority, which is ⌊voters/2⌋+1. Any two majorities of the same voters
/// overlap, and all safety guarantees depend on that.
pub fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

/// Returns the `rank`-th largest `key` among `values`, where rank 1 is the maximum. For the keys 5,
/// 9 and 7, rank 2 gives 7. Returns `None` if there are fewer than `rank` values.
pub(crate) fn nth_largest<T, K: Ord>(
    values: &[T],
    rank: usize,
    key: impl Fn(&T) -> K,
) -> Option<K> {
    if rank == 0 {
        return None;
    }

    // For each key, count the keys that are at least as large. The result is the largest key whose
    // count reaches `rank`. This avoids making a sorted copy.
    let count_at_least = |least: &K| values.iter().filter(|value| key(value) >= *least).count();
    values.iter().map(&key).filter(|key| count_at_least(key) >= rank).max()
}

/// The result of counting the votes received so far.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum VoteResult {
    /// The vote is not decided yet.
    Pending,
    /// A majority granted its vote.
    Won,
    /// So many voters have refused that a majority is impossible.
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

    /// Returns the number of votes in favour.
    pub(crate) fn grants(&self) -> usize {
        self.yes.len()
    }

    /// Returns whether `voter` has granted its vote.
    pub(crate) fn has_yes_of(&self, voter: &NodeId) -> bool {
        self.yes.contains(voter)
    }

    /// Returns whether `voter` has replied.
    pub(crate) fn has_answer_of(&self, voter: &NodeId) -> bool {
        self.yes.contains(voter) || self.no.contains(voter)
    }

    /// Returns the result so far, given that there are `voters` voters in total.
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

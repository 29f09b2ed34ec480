//! A voter's promise, and the master's lease, which is based on the promises of a majority.
//!
//! A voter that acknowledges a heartbeat promises not to vote for any other node for a certain
//! time. It measures that time on the slower of its two clocks. The master measures a slightly
//! shorter lease on the faster of its clocks, starting *before it sent the heartbeat*.
//!
//! As long as the clocks stay within the drift bound, the lease ends before the promise does (R22).
//! Therefore at most one node holds a lease at any time.

use alloc::collections::BTreeMap;
use core::time::Duration;

use crate::data::membership::{Member, VOTERS_MAX};
use crate::data::quorum;
use crate::data::types::{Moment, NodeId, StorageId, Term};

/// A voter's promise to vote for no node other than `master`. It lasts until both of the voter's
/// two clocks have reached `until`.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Promise {
    /// The master to which the promise was given. The promise stays valid even if that node steps
    /// down or enters a later term (R26).
    pub master: NodeId,
    /// The term that `master` was in when it last renewed the promise.
    pub term: Term,
    /// When the promise expires.
    pub until: Moment,
    /// When the promise was last renewed.
    pub renewed: Moment,
    /// Whether the master that holds this promise has reported that it is running the services.
    pub is_acting: bool,
}

impl Promise {
    /// Returns how long the promise still lasts at `now`, or `None` if it has expired. Of the
    /// node's two clocks, the one that leaves more time counts (R21).
    pub(crate) fn remaining(&self, now: Moment) -> Option<Duration> {
        if now.has_surely_reached(self.until) {
            return None;
        }

        let boot = self.until.boot_ns.saturating_sub(now.boot_ns);
        let raw = self.until.raw_ns.saturating_sub(now.raw_ns);
        Some(Duration::from_nanos(boot.max(raw)))
    }
}

/// One voter's contribution to the master's lease, derived from its heartbeat acknowledgements.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Support {
    /// The id of the voter's disk at the time of its promises. If the disk is replaced, the voter
    /// has forgotten them.
    pub(crate) storage: StorageId,
    /// The time until which this voter's promises support the lease (R25). It never moves
    /// backwards.
    pub(crate) until: Moment,
    /// When the master sent the newest heartbeat that this voter has acknowledged.
    pub(crate) sent: Moment,
    /// When this voter's newest acknowledgement arrived.
    pub(crate) answered: Moment,
}

/// A master's lease, represented by the support of each voter.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Lease(BTreeMap<NodeId, Support>);

impl Lease {
    /// Records a heartbeat acknowledgement from `voter`. An acknowledgement that arrives out of
    /// order never shortens the time for which this voter supports the lease.
    pub(crate) fn support(&mut self, voter: &NodeId, new: Support) {
        let support = self.0.entry(voter.clone()).or_insert(new);
        // If the voter has a new disk, its earlier promises are void (R52).
        if support.storage != new.storage {
            *support = new;
        }

        support.until = support.until.latest(new.until);
        support.sent = support.sent.latest(new.sent);
        support.answered = new.answered;
    }

    pub(crate) fn of(&self, voter: &NodeId) -> Option<&Support> {
        self.0.get(voter)
    }

    /// Returns the end of the lease, based on the promises of the voters in `others` (R25).
    ///
    /// `others` does not include the master. `needed` is how many of them it takes to form a
    /// majority with the master. The end is computed separately for each of the master's two
    /// clocks, and the lease ends as soon as either clock reaches it.
    pub(crate) fn end<'a>(
        &self,
        others: impl Iterator<Item = &'a Member>,
        needed: usize,
    ) -> Option<Moment> {
        self.quorum_of(others, needed, |support| support.until)
    }

    /// Returns when the master sent the newest heartbeat that a majority has acknowledged.
    pub(crate) fn newest_sent<'a>(
        &self,
        others: impl Iterator<Item = &'a Member>,
        needed: usize,
    ) -> Option<Moment> {
        self.quorum_of(others, needed, |support| support.sent)
    }

    /// Takes one time from each voter, as selected by `time_of`, and returns the `needed`-th
    /// largest. For example, if the times are 3, 5 and 8 and `needed` is 2, the result is 5. The
    /// two clocks of a `Moment` are handled separately.
    fn quorum_of<'a>(
        &self,
        others: impl Iterator<Item = &'a Member>,
        needed: usize,
        time_of: impl Fn(&Support) -> Moment,
    ) -> Option<Moment> {
        // Collect the times in a fixed array, to avoid an allocation.
        let supports = others.filter_map(|member| self.valid_support(member));
        let mut values = [Moment::default(); VOTERS_MAX];
        let mut count = 0;
        for (value, support) in values.iter_mut().zip(supports) {
            *value = time_of(support);
            count += 1;
        }

        let values = &values[..count];
        let boot_ns = quorum::nth_largest(values, needed, |moment| moment.boot_ns)?;
        let raw_ns = quorum::nth_largest(values, needed, |moment| moment.raw_ns)?;
        Some(Moment { boot_ns, raw_ns })
    }

    /// Returns the promises that `member` has given to this master. Returns `None` if the member
    /// gave them while it had another disk than the one in the configuration. A voter that loses
    /// its disk forgets its promises (R52).
    fn valid_support(&self, member: &Member) -> Option<&Support> {
        self.0.get(&member.id).filter(|support| support.storage == member.storage)
    }
}

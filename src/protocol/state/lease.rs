//! The voter's promise, and the master's lease, which rests on the promises of a majority.
//!
//! A voter that acknowledges a heartbeat promises its sender to vote for no other node for P, on
//! the voter's slower clock. The sender counts a lease of Lm(P) on its faster clock, starting
//! *before the heartbeat was sent*. If the clocks are within the drift bound, the lease ends before
//! the promise (R22). So only one node at a time can hold a lease.

use alloc::collections::BTreeMap;
use core::time::Duration;

use crate::data::membership::{Member, VOTERS_MAX};
use crate::data::quorum;
use crate::data::types::{Moment, NodeId, StorageId, Term};

/// A voter's promise to vote for no other node until both of its clocks reach `until`.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Promise {
    /// The node to which it was given. It survives that node's step-downs and later terms (R26).
    pub holder: NodeId,
    /// The holder's term when it last renewed the promise.
    pub term: Term,
    /// When it ends.
    pub until: Moment,
    /// When it was last renewed.
    pub renewed: Moment,
    /// Whether the holder reported that it acts as master.
    pub is_acting: bool,
}

impl Promise {
    /// The time left at `now`, by the clock that advanced less (R21), or `None` if it has ended.
    pub(crate) fn remaining(&self, now: Moment) -> Option<Duration> {
        if now.has_surely_reached(self.until) {
            return None;
        }
        let boot = self.until.boot_ns.saturating_sub(now.boot_ns);
        let raw = self.until.raw_ns.saturating_sub(now.raw_ns);
        Some(Duration::from_nanos(boot.max(raw)))
    }
}

/// What the acknowledgements of one voter contribute to the lease.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Support {
    /// The voter's disk.
    pub(crate) storage: StorageId,
    /// The end of the lease that its promises support (R25). It never moves back.
    pub(crate) until: Moment,
    /// When the newest heartbeat that it acknowledged was sent.
    pub(crate) sent: Moment,
    /// When its newest acknowledgement arrived.
    pub(crate) answered: Moment,
}

/// The acknowledgements on which a master's lease rests, by voter.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Lease(BTreeMap<NodeId, Support>);

impl Lease {
    /// Counts an acknowledgement. A promise is never shortened.
    pub(crate) fn support(&mut self, voter: &NodeId, worth: Support) {
        let support = self.0.entry(voter.clone()).or_insert(worth);
        if support.storage != worth.storage {
            *support = worth;
        }
        support.until = support.until.latest(worth.until);
        support.sent = support.sent.latest(worth.sent);
        support.answered = worth.answered;
    }

    pub(crate) fn of(&self, voter: &NodeId) -> Option<&Support> {
        self.0.get(voter)
    }

    /// The end of the lease that the promises of `others` support (R25). They are voters of one
    /// document, and `needed` of them are required besides the master. Each clock is evaluated
    /// separately: the lease ends when the first of them says so.
    pub(crate) fn end<'a>(
        &self,
        others: impl Iterator<Item = &'a Member>,
        needed: usize,
    ) -> Option<Moment> {
        self.quorum_of(others, needed, |support| support.until)
    }

    /// The sending time of the newest heartbeat that a majority acknowledged.
    pub(crate) fn newest_sent<'a>(
        &self,
        others: impl Iterator<Item = &'a Member>,
        needed: usize,
    ) -> Option<Moment> {
        self.quorum_of(others, needed, |support| support.sent)
    }

    fn quorum_of<'a>(
        &self,
        others: impl Iterator<Item = &'a Member>,
        needed: usize,
        what: impl Fn(&Support) -> Moment,
    ) -> Option<Moment> {
        let supports = others.filter_map(|member| self.valid_support(member));
        let mut values = [Moment::default(); VOTERS_MAX];
        let mut count = 0;
        for (value, support) in values.iter_mut().zip(supports) {
            *value = what(support);
            count += 1;
        }
        let values = &values[..count];
        let boot_ns = quorum::nth_largest(values, needed, |moment| moment.boot_ns)?;
        let raw_ns = quorum::nth_largest(values, needed, |moment| moment.raw_ns)?;
        Some(Moment { boot_ns, raw_ns })
    }

    /// A promise belongs to a disk. One that was given before the disk was lost is void (R52).
    fn valid_support(&self, member: &Member) -> Option<&Support> {
        self.0.get(&member.id).filter(|support| support.storage == member.storage)
    }
}

//! A log of the most recent heartbeats that one node has received from another.
//!
//! The `history` module uses this log to work out which promises the receiver has made.

use core::time::Duration;
use std::collections::VecDeque;

use crate::tests::sim::clock::TrueTime;
use crate::types::Term;

/// The number of heartbeats that are remembered for each link. That is enough, because a delayed
/// heartbeat is never overtaken by this many later ones.
const RECEIPTS_MAX: usize = 256;

/// The record of a heartbeat that a voter has received.
#[derive(Clone, Copy, Hash, Debug)]
pub(crate) struct Receipt {
    /// The time at which the heartbeat last arrived. A link may deliver the same heartbeat more
    /// than once.
    pub(crate) came: TrueTime,
    /// How long the heartbeat asked the voter to promise not to elect another master.
    pub(crate) promise: Duration,
    /// Whether the voter already knew, when the heartbeat first arrived, that the sender had
    /// released its lease for the heartbeat's term.
    pub(crate) is_after_release: bool,
    /// Whether the voter has since learned that the master has released the lease for this
    /// heartbeat's term.
    ///
    /// A voter with a slow disk may learn that before it gets to acknowledge the heartbeat. The
    /// late acknowledgement is then no promise to support the master.
    pub(crate) is_freed: bool,
}

/// The receipts of one link, sorted by term and sequence number. Lookups start at the newest
/// receipt, which is usually the one they need.
#[derive(Clone, Hash, Default)]
pub(crate) struct Receipts(VecDeque<((Term, u64), Receipt)>);

impl Receipts {
    /// Returns `Ok` with the index of the heartbeat `key`, or `Err` with the index at which to
    /// insert it.
    fn find(&self, key: (Term, u64)) -> Result<usize, usize> {
        let later = self.0.iter().rev().take_while(|(other, _)| *other > key).count();
        let end = self.0.len() - later;

        // All receipts from index `end` on are later than `key`, so only the receipt at `end - 1`
        // can match.
        let Some(last) = end.checked_sub(1) else { return Err(end) };
        let (last_key, _) = &self.0[last];
        if *last_key == key { Ok(last) } else { Err(end) }
    }

    /// Returns the receipt of the heartbeat `key`, if that heartbeat has arrived.
    pub(crate) fn get(&self, key: (Term, u64)) -> Option<&Receipt> {
        let (_, receipt) = &self.0[self.find(key).ok()?];
        Some(receipt)
    }

    /// Records that the sender has released its lease for `term` and all earlier terms.
    pub(crate) fn free(&mut self, term: Term) {
        for (_, receipt) in self.0.iter_mut().filter(|((beat_term, _), _)| *beat_term <= term) {
            receipt.is_freed = true;
        }
    }

    /// Stores the receipt of the heartbeat `key`, replacing any earlier receipt for it.
    pub(crate) fn put(&mut self, key: (Term, u64), receipt: Receipt) {
        match self.find(key) {
            Ok(place) => self.0[place] = (key, receipt),
            Err(place) => self.0.insert(place, (key, receipt)),
        }
        if self.0.len() > RECEIPTS_MAX {
            self.0.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn receipts_are_found_in_any_arrival_order_and_the_oldest_are_evicted() {
        let mut receipts = Receipts::default();
        let key = |number: u64| (Term(number / 100), number % 100);
        let receipt = |number| {
            let promise = Duration::from_secs(number);
            Receipt { came: TrueTime(number), promise, is_after_release: false, is_freed: false }
        };

        for number in [7, 3, 150, 99, 3] {
            receipts.put(key(number), receipt(number));
        }
        let came = |receipts: &Receipts, number| receipts.get(key(number)).map(|r| r.came.0);
        assert_eq!([3, 7, 99, 150].map(|n| came(&receipts, n)), [3, 7, 99, 150].map(Some));
        assert_eq!([0, 8, 200].map(|n| came(&receipts, n)), [None; 3]);

        // Adding 253 receipts to the four above exceeds `RECEIPTS_MAX` by one, so the oldest is
        // dropped.
        for number in 200..453 {
            receipts.put(key(number), receipt(number));
        }
        assert_eq!([3, 7, 452].map(|n| came(&receipts, n)), [None, Some(7), Some(452)]);
    }

    #[test]
    fn releasing_a_term_frees_the_receipts_of_that_term_and_earlier_ones_only() {
        let mut receipts = Receipts::default();
        let came = TrueTime(1);
        let promise = Duration::from_secs(1);
        for term in 3..6 {
            let receipt = Receipt { came, promise, is_after_release: false, is_freed: false };
            receipts.put((Term(term), 1), receipt);
        }

        receipts.free(Term(4));
        let is_freed = |term| receipts.get((Term(term), 1)).map(|receipt| receipt.is_freed);
        assert_eq!([3, 4, 5].map(is_freed), [true, true, false].map(Some));
    }
}

//! The promises that this node gives to masters, and their early end when a master releases its
//! term.
//!
//! A promise is a commitment not to vote for another node for a certain time. This module also
//! limits how often a voter can make a master step down, and computes the failback delay.

use core::time::Duration;

use crate::data::effects::Alarm;
use crate::data::membership::Failback;
use crate::data::types::{Moment, NodeId, Term};
use crate::data::undo::ReleasedTerm;
use crate::mutant::Rule;
use crate::state::lease::Promise;
use crate::state::node_state::NodeState;

/// The minimum interval between two step-downs that the same voter can force on an active master
/// (R17).
pub(crate) const DISRUPTION_INTERVAL: Duration = Duration::from_mins(1);

/// How many times a preferred node's failback delay may be doubled because the node failed soon
/// after becoming master (R41). The delay also doubles after each unsuccessful failback (see
/// `FailbackCount`), and that has no limit.
const COOLDOWN_DOUBLINGS_MAX: u32 = 4;

impl NodeState {
    /// Returns whether `master` has released (voluntarily given up) `term` or a later term (R38).
    pub(crate) fn has_released(&self, master: &NodeId, term: Term) -> bool {
        self.safety.releases.get(master).is_some_and(|released| term <= released.term)
            && self.keeps(Rule::FinalRelease)
    }

    /// Records that `master` has released a term. This ends the node's promise to `master`, if the
    /// promise was given for that term or an earlier one (R37).
    pub(crate) fn note_release(&mut self, master: &NodeId, released: ReleasedTerm) {
        let term = released.term;
        let last = self.safety.releases.entry(master.clone()).or_insert(released);
        if term > last.term {
            *last = released;
        }

        if let Some(promise) = &self.safety.promise
            && promise.master == *master
            && (promise.term <= term || !self.keeps(Rule::ReleaseOfOneTerm))
        {
            self.safety.promise = None;
        }
    }

    /// Prepares the cluster's only voter for a clean shutdown. Call this once all of its programs
    /// have exited. Returns whether the daemon may exit.
    ///
    /// A node normally does not vote for a while after it starts (the *quiet period*). This
    /// function resets the stored length of that period to zero, so that the next daemon can lead
    /// at once. The daemon may exit when the reset is on disk.
    ///
    /// The reset is skipped if a promise or the current quiet period is still running, or if the
    /// disk has failed. The daemon may then exit at once. After a crash there is no reset either.
    ///
    /// The reset is safe, because neither reason for the quiet period applies (R12):
    ///
    /// - No promise to another master is running. This process knows its own promises, and those
    ///   of earlier processes expired during its own quiet period.
    /// - No program from the last lease is alive, as the caller has confirmed.
    ///
    /// No other node can win an election before the next start, because this is the only voter.
    pub(crate) fn record_clean_stop(&mut self, now: Moment) -> bool {
        let has_obligation = self.running_promise(now).is_some() || self.quiet_left(now).is_some();
        if has_obligation || self.is_storage_failed() {
            return true;
        }

        self.safety.disk_state.note_nothing_promised();
        !self.safety.disk_state.is_waiting()
    }

    /// Promises `to`, the master of `term`, not to vote for another node for `length`. A promise
    /// that is still running is never shortened (R24, R26).
    pub(crate) fn promise(&mut self, to: &NodeId, term: Term, length: Duration, now: Moment) {
        let until = now.after(length);
        let until = self.safety.promise.as_ref().map_or(until, |old| until.latest(old.until));
        self.safety.promise =
            Some(Promise { master: to.clone(), term, until, renewed: now, is_acting: false });
    }

    /// Returns whether `voter`, which has reported the later `term`, may make this master step
    /// down.
    ///
    /// Each voter may do so only once per `pause`, so this function records the time when it
    /// returns true. If the voter tries again too soon, the function raises an alarm and returns
    /// false (R17).
    pub(crate) fn try_admit_disruption(
        &mut self,
        voter: &NodeId,
        term: Term,
        pause: Duration,
        now: Moment,
    ) -> bool {
        let last = self.disruptions.get(voter);
        let is_allowed = last.is_none_or(|last| now.held_since(*last) >= pause);

        if is_allowed {
            self.disruptions.insert(voter.clone(), now);
        } else {
            self.alarm(Alarm::VoterIgnored { voter: voter.clone(), term }, now);
        }
        is_allowed
    }

    /// Returns the failback delay of `id`: how long the node must have been able to lead before it
    /// gets mastership back (R41).
    ///
    /// `base_delay` is the configured delay. It is doubled repeatedly for a node that keeps failing
    /// as master. Doubling a delay of zero would have no effect, so the doubling starts from at
    /// least `dead_after`.
    pub(crate) fn cooldown(&self, id: &NodeId, base_delay: Duration) -> Duration {
        match self.doublings(id) {
            0 => base_delay,
            doublings => {
                base_delay.max(self.dead_after()).saturating_mul(2_u32.saturating_pow(doublings))
            }
        }
    }

    /// Returns how many times the failback delay of `id` has been doubled.
    pub(crate) fn doublings(&self, id: &NodeId) -> u32 {
        self.short_terms.get(id).copied().unwrap_or(0).max(self.failed_failbacks())
    }

    /// Returns whether `id`, which was master for the time `lasted`, has proved to be stable. If
    /// so, the caller resets that node's failback delay, which earlier failures may have doubled.
    /// Always true if failback is disabled.
    pub(crate) fn is_long_term(&self, id: &NodeId, lasted: Duration) -> bool {
        let Failback::After(base_delay) = self.durable().committed.config.election.failback else {
            return true;
        };
        lasted >= self.cooldown(id, base_delay).max(self.dead_after())
    }

    /// Doubles the failback delay of `id`, up to a limit (R41). Called when that node has failed
    /// shortly after becoming master, or has failed to become master.
    pub(crate) fn note_short_term(&mut self, id: &NodeId) {
        let doublings = self.short_terms.entry(id.clone()).or_insert(0);
        *doublings = COOLDOWN_DOUBLINGS_MAX.min(*doublings + 1);
    }
}

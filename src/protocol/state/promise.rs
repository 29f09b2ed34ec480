//! Promises to masters, releases by them, and the limits on disruption and failback.

use core::time::Duration;

use crate::data::effects::Alarm;
use crate::data::membership::Failback;
use crate::data::types::{Moment, NodeId, Term};
use crate::data::undo::ReleasedTerm;
use crate::mutant::Rule;
use crate::state::lease::Promise;
use crate::state::node_state::NodeState;

/// The minimum interval between step-downs of an acting master because of the same voter (R17).
pub(crate) const DISRUPTION_INTERVAL: Duration = Duration::from_secs(60);

/// The failback delay doubles after each short term of a preferred node, up to this many times. Only
/// failbacks that do not help double it further (R41).
const COOLDOWN_DOUBLINGS_MAX: u32 = 4;

impl NodeState {
    /// Whether `holder` has released `term` or a later one (R38).
    pub(crate) fn has_released(&self, holder: &NodeId, term: Term) -> bool {
        self.releases.get(holder).is_some_and(|released| term <= released.term)
            && self.keeps(Rule::FinalRelease)
    }

    /// `holder` has released a term. A promise to it for that or an earlier term ends (R37).
    pub(crate) fn note_release(&mut self, holder: &NodeId, released: ReleasedTerm) {
        let term = released.term;
        let last = self.releases.entry(holder.clone()).or_insert(released);
        if term > last.term {
            *last = released;
        }
        if let Some(promise) = &self.promise
            && promise.holder == *holder
            && (promise.term <= term || !self.keeps(Rule::ReleaseOfOneTerm))
        {
            self.promise = None;
        }
    }

    /// Prepares an only voter to stop, once nothing that it ran is alive: M becomes zero, so that
    /// its next process leads at once. Returns true once that is on disk, or if something still
    /// binds this node.
    ///
    /// The quiet period exists for two things that a new process cannot know (R12). The first is
    /// promises to another master: this process knows all that it gave, and earlier ones expired
    /// during its own quiet period. The second is what ran under the last lease: that is confirmed
    /// dead. No other node can win in the meantime, because this vote is the majority. After a
    /// crash none of this is known, the record still contains M, and the next process waits.
    pub(crate) fn settle(&mut self, now: Moment) -> bool {
        let is_bound = self.running_promise(now).is_some() || self.quiet_left(now).is_some();
        if is_bound || self.is_storage_failed() {
            return true;
        }
        self.disk_state.note_nothing_promised();
        !self.disk_state.is_waiting()
    }

    /// Gives the master of `term` a promise of `length`. Never shortens a running one (R24, R26).
    pub(crate) fn promise(&mut self, to: &NodeId, term: Term, length: Duration, now: Moment) {
        let until = now.after(length);
        let until = self.promise.as_ref().map_or(until, |old| until.latest(old.until));
        self.promise =
            Some(Promise { holder: to.clone(), term, until, renewed: now, is_acting: false });
    }

    /// Whether `voter`, which is in the later `term`, may make a master step down now. It may once
    /// per `pause`; in between it is ignored with an alarm (R17).
    pub(crate) fn may_disrupt(
        &mut self,
        voter: &NodeId,
        term: Term,
        pause: Duration,
        now: Moment,
    ) -> bool {
        let last = self.disruptions.get(voter);
        let is_free = last.is_none_or(|last| now.held_since(*last) >= pause);
        if is_free {
            self.disruptions.insert(voter.clone(), now);
        } else {
            self.alarm(Alarm::VoterIgnored { voter: voter.clone(), term }, now);
        }
        is_free
    }

    /// How long `id` must have been able to lead before it gets mastership back (R41). Doubling
    /// zero has no effect, so a node that has failed waits for at least the length of a promise.
    pub(crate) fn cooldown(&self, id: &NodeId, once: Duration) -> Duration {
        match self.doublings(id) {
            0 => once,
            doublings => {
                once.max(self.dead_after()).saturating_mul(2_u32.saturating_pow(doublings))
            }
        }
    }

    /// How often the failback delay of `id` was doubled.
    pub(crate) fn doublings(&self, id: &NodeId) -> u32 {
        self.short_terms.get(id).copied().unwrap_or(0).max(self.failed_failbacks())
    }

    /// Whether a mastership of `id` has lasted long enough to outweigh its short terms.
    pub(crate) fn is_long_term(&self, id: &NodeId, lasted: Duration) -> bool {
        let Failback::After(once) = self.durable().committed.config.election.failback else {
            return true;
        };
        lasted >= self.cooldown(id, once).max(self.dead_after())
    }

    /// `id` has failed after a short mastership, or has failed to become master. Its failback delay
    /// grows (R41).
    pub(crate) fn note_short_term(&mut self, id: &NodeId) {
        let doublings = self.short_terms.entry(id.clone()).or_insert(0);
        *doublings = COOLDOWN_DOUBLINGS_MAX.min(*doublings + 1);
    }
}

//! Failback: when a preferred node gets mastership back (R41). The master does the handover.
//!
//! The delay starts at the later of two events: the preferred node became able to lead, or an
//! operator moved mastership. Every node remembers the second, because any of them may be the next
//! master.
//!
//! A preference is no reason to risk an outage. So there is no failback while anything speaks against
//! the preferred node, or while the last stop of the master has failed.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use crate::data::effects::{Alarm, StopReason};
use crate::data::membership::{Failback, Member};
use crate::data::outlook::{MovedByHand, Outlook, PendingFailback};
use crate::data::types::{Moment, NodeId, Term};
use crate::mutant::Rule;
use crate::state::node_state::NodeState;
use crate::state::selection::preference;

/// How long a fault is reported after it last occurred. Longer than any pause between retries.
const FAULT_REMEMBERED: Duration = Duration::from_secs(300);

/// The pause after a handover was called off. Each attempt restarts what runs as master, so the
/// pause doubles.
const BACKOFF_MIN: Duration = Duration::from_secs(60);

/// The pause in which a master does not plan a handover that could be called off again (R85).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct HandoverBackoff {
    since: Moment,
    length: Duration,
}

/// When an operator last moved mastership, by this node's clocks.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct LastMove {
    /// The first term after the move.
    term: Term,
    at: Moment,
}

/// The nodes to which `voter`, as master, is going to hand over automatically, the preferred one
/// first.
pub(crate) fn pending(voter: &NodeState, now: Moment) -> Vec<PendingFailback> {
    let config = &voter.durable().committed.config;
    let Failback::After(once) = config.election.failback else { return Vec::new() };
    // An unfit master hands over by R176, and so observes the wait of R200.
    if !voter.moves_by_itself() || !voter.fitness.is_fit() || voter.has_failed_stop() {
        return Vec::new();
    }
    let candidates = preference::order(voter, voter.other_voters(), now);
    candidates.into_iter().filter_map(|member| returning(voter, member, once, now)).collect()
}

/// The failback to `member`, if this node hands over to it once the delay is over.
fn returning(
    voter: &NodeState,
    member: &Member,
    once: Duration,
    now: Moment,
) -> Option<PendingFailback> {
    let is_preferred = member.may_lead()
        && member.standby.is_none()
        && preference::displaces_me(voter, &member.id, now)
        && voter.suitability(&member.id).is_beyond_doubt();
    if !is_preferred {
        return None;
    }
    let peer = voter.peers.heard(&member.id, now, voter.dead_after())?;
    let delay = voter.cooldown(&member.id, once);
    let left = match peer.hold_off_left(now) {
        Some(hold_off) => hold_off.saturating_add(delay),
        None if peer.presence.is_electable => {
            let moved = voter.last_move.map(|last| last.at);
            let since = moved.map_or(peer.fit_since, |at| at.latest(peer.fit_since));
            delay.saturating_sub(now.waited_since(since))
        }
        None => return None,
    };
    let left = left.max(voter.backoff_left(now));
    let doublings = voter.doublings(&member.id);
    Some(PendingFailback { to: member.id.clone(), left, delay, doublings })
}

impl NodeState {
    /// An operator moves mastership now. The next master leads in `term` or a later one.
    pub(crate) fn note_move(&mut self, term: Term, now: Moment) {
        self.last_move = Some(LastMove { term, at: now });
    }

    /// A handover was called off because this node could not undo its term.
    pub(crate) fn back_off(&mut self, now: Moment) {
        let length = self.handover_backoff.map_or(BACKOFF_MIN, |it| it.length.saturating_mul(2));
        self.handover_backoff = Some(HandoverBackoff { since: now, length });
    }

    /// Whether the last attempt of this master to stop a service or to undo a hook has failed.
    fn has_failed_stop(&self) -> bool {
        if self.has_failed_to_undo && self.keeps(Rule::FailedUndoCounts) {
            return true;
        }
        self.fitness.services.values().any(|it| it.awaits_stop || it.runs_after_failed_stop)
    }

    /// How much longer this node plans no handover that could be called off again.
    pub(crate) fn backoff_left(&self, now: Moment) -> Duration {
        self.backoff_end().map_or(Duration::ZERO, |end| end.held_since(now))
    }

    pub(crate) fn backoff_end(&self) -> Option<Moment> {
        self.handover_backoff.map(|it| it.since.after(it.length))
    }

    /// Whether an operator ended the mastership of `term`.
    pub(crate) fn was_moved_from(&self, term: Term) -> bool {
        self.last_move.is_some_and(|last| Some(last.term) == term.next())
    }

    /// What this node reports about coming changes of master.
    fn outlook(&self, now: Moment) -> Outlook {
        let moved = self
            .last_move
            .map(|last| MovedByHand { term: last.term, age: now.waited_since(last.at) });
        let failback = if self.activity.is_acting() {
            pending(self, now).into_iter().min_by_key(|failback| failback.left)
        } else {
            None
        };
        Outlook {
            moved,
            failback,
            hold_off: self.hold_off_left(now),
            online: self.wanted_online.clone(),
            sample: self.sample_report(now),
            survey: self.sampler.open_survey(),
            last_master: self.last_master.known.clone(),
            is_exiting: self.departure.announced.is_some(),
            exit_rule: self.exit_rule(now),
            unfitness: self.reported_unfitness(),
            failed_runs: self.failed_runs(),
            doubt: self.doubt(),
            redefined_at: self.reported_redefinition(),
            outage: self.reported_outage(now),
            next_step: self.placement.next_step.clone(),
            failbacks: self.failbacks.latest,
        }
    }

    /// The outlook for a message, or `None` if there is nothing to report.
    pub(crate) fn shared_outlook(&self, now: Moment) -> Option<Arc<Outlook>> {
        let outlook = self.outlook(now);
        (outlook != Outlook::default()).then(|| Arc::new(outlook))
    }

    /// Records what `from` reports about coming changes of master.
    pub(crate) fn on_peer_outlook(&mut self, from: &NodeId, said: Option<&Outlook>, now: Moment) {
        if self.wanted_online.as_ref() == Some(from) && said.is_none_or(|it| it.hold_off.is_none())
        {
            self.wanted_online = None;
        }
        let Some(outlook) = said else { return };
        if let Some(MovedByHand { term, age }) = outlook.moved
            // A known move keeps its time, because each relay through another node adds a delay.
            && self.last_move.is_none_or(|last| last.term < term)
        {
            self.last_move = Some(LastMove { term, at: now.before(age) });
        }
        if let Some(count) = outlook.failbacks {
            self.failbacks.adopt(count);
        }
        if outlook.online.as_ref() == Some(&self.me) {
            self.hold_off = None;
        }
    }

    /// Whether mastership moves automatically, by the committed document.
    pub(crate) fn moves_by_itself(&self) -> bool {
        self.durable().committed.config.moves_by_itself()
    }

    /// This node remains master despite `fault`, until an operator moves mastership.
    pub(crate) fn stay_with(&mut self, fault: StopReason, now: Moment) {
        self.fault = Some((fault.clone(), now));
        self.alarm(Alarm::StaysMaster { fault }, now);
    }

    /// The fault despite which this node is master, if it occurred recently.
    pub(crate) fn standing_fault(&self, now: Moment) -> Option<&StopReason> {
        if !self.activity.is_acting() {
            return None;
        }
        let (fault, at) = self.fault.as_ref()?;
        (now.held_since(*at) < FAULT_REMEMBERED).then_some(fault)
    }

    /// An operator wants to end the hold-off of `id` after a step-down.
    pub(crate) fn want_online(&mut self, id: NodeId) {
        if id == self.me {
            self.hold_off = None;
        } else {
            self.wanted_online = Some(id);
        }
    }

    /// The rest of the hold-off after a step-down, if there is one.
    pub(crate) fn hold_off_left(&self, now: Moment) -> Option<Duration> {
        if !self.is_held_off(now) {
            return None;
        }
        Some(self.hold_off?.held_since(now))
    }

    /// The coming failback, as reported by the master that this node hears.
    pub(crate) fn failback_by(&self, master: &NodeId, now: Moment) -> Option<PendingFailback> {
        if *master == self.me {
            return self.outlook(now).failback;
        }
        let peer = self.peers.heard(master, now, self.dead_after())?;
        let said = peer.presence.outlook.as_ref()?.failback.clone()?;
        let left = said.left.saturating_sub(now.held_since(peer.last_heard));
        // The old master knows of its own failed run before the new one does.
        let has_failed = said.to == self.me && !self.failed_runs().is_empty();
        (!has_failed).then_some(PendingFailback { left, ..said })
    }
}

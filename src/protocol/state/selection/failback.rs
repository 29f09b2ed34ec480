//! Failback: the automatic handover from the current master back to a preferred node (R41).
//!
//! A failback happens after a delay. The delay starts when the preferred node became able to lead,
//! or when an operator last moved mastership, whichever is later. Every node remembers the last
//! manual move, because any node may be the next master.
//!
//! After a rolling restart, the delays of several nodes end shortly after one another. The master
//! then waits for the most preferred of them, so that mastership moves only once.
//!
//! A mere preference does not justify the risk of an outage. So there is no failback while the
//! preferred node has any known problem, or while the master's last attempt to stop a service has
//! failed. By default, a failback also waits until it would lose no data (R308).
//!
//! This module also builds and receives the `Outlook`, in which nodes report upcoming changes of
//! master to each other.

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

/// How long the master keeps reporting a fault after it last occurred. This is longer than any
/// pause between retries, so a recurring fault is reported continuously.
const FAULT_REMEMBERED: Duration = Duration::from_mins(5);

/// The initial pause after an automatic handover was cancelled. The pause doubles each time,
/// because every attempt restarts the master's services and programs.
const BACKOFF_MIN: Duration = Duration::from_mins(1);

/// The pause after a cancelled handover. During the pause, the master plans no automatic handover
/// that might have to be cancelled for the same reason (R85).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct HandoverBackoff {
    since: Moment,
    length: Duration,
}

/// The last time that an operator moved mastership, measured by this node's clocks.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct LastMove {
    /// The first term after the operator moved mastership.
    term: Term,
    at: Moment,
}

/// A failback to one node, regardless of the other nodes.
struct FailbackTarget {
    failback: PendingFailback,
    /// How long ago the node's delay has ended, or zero if it has not.
    overdue: Duration,
}

/// Returns the failbacks that are pending while this node is master, with the most preferred target
/// first.
pub(crate) fn pending(state: &NodeState, now: Moment) -> Vec<PendingFailback> {
    let config = &state.durable().committed.config;
    let Failback::After(base_delay) = config.election.failback else { return Vec::new() };
    // There is no failback if only operators may move mastership, if this master is unfit, or if
    // its last stop has failed. An unfit master hands over under the rules for failing workloads
    // instead (R176), which have their own backoff (R200).
    if !state.moves_by_itself() || !state.fitness.is_fit() || state.has_failed_stop() {
        return Vec::new();
    }

    let members = preference::order(state, state.other_voters(), now).into_iter();
    let targets = members.filter_map(|member| failback_target(state, member, base_delay, now));
    wait_for_most_preferred(targets.collect(), base_delay)
}

/// Postpones the failbacks to the less preferred `targets` until the most preferred one that is
/// nearly due. The wait ends at most `base_delay` after the first failback was due, so a node that
/// keeps restarting cannot prolong it.
fn wait_for_most_preferred(
    targets: Vec<FailbackTarget>,
    base_delay: Duration,
) -> Vec<PendingFailback> {
    let limits = targets.iter().map(|target| {
        target.failback.left.saturating_add(base_delay.saturating_sub(target.overdue))
    });
    let wait_max = limits.min().unwrap_or_default();

    let mut failbacks: Vec<_> = targets.into_iter().map(|target| target.failback).collect();
    if let Some(wait) = failbacks.iter().map(|it| it.left).find(|left| *left <= wait_max) {
        for failback in &mut failbacks {
            failback.left = failback.left.max(wait);
        }
    }
    failbacks
}

/// Returns the failback from this node to `member`, or `None` if `member` does not qualify for one.
/// `base_delay` is the configured failback delay, before any doubling.
fn failback_target(
    state: &NodeState,
    member: &Member,
    base_delay: Duration,
    now: Moment,
) -> Option<FailbackTarget> {
    let suitability = state.suitability(&member.id);
    let qualifies = member.may_lead()
        && member.standby.is_none()
        && preference::displaces_me(state, &member.id, now)
        && suitability.is_beyond_doubt()
        && has_data_for_failback(state, &member.id, now);
    if !qualifies || (suitability.is_excused && has_failback_broken_a_service(state)) {
        return None;
    }

    let peer = state.peers.heard(&member.id, now, state.dead_after())?;
    let delay = state.cooldown(&member.id, base_delay);
    let (left, overdue) = match peer.hold_off_left(now) {
        // The peer has recently stepped down, and stays out of elections for another `hold_off`.
        // Its failback delay starts only after that.
        Some(hold_off) => (hold_off.saturating_add(delay), Duration::ZERO),
        // Return what is left of the failback delay. It started when the peer became able to be
        // master, or when an operator last moved mastership if that is later.
        None if peer.presence.is_electable => {
            let since = match state.last_move {
                Some(last_move) => last_move.at.latest(peer.fit_since),
                None => peer.fit_since,
            };
            let waited = now.waited_since(since);
            (delay.saturating_sub(waited), waited.saturating_sub(delay))
        }
        None => return None,
    };

    // The failback must also wait for the pause after a cancelled handover (R85).
    let left = left.max(state.backoff_left(now));
    let doublings = state.doublings(&member.id);
    let failback = PendingFailback { to: member.id.clone(), left, delay, doublings };
    Some(FailbackTarget { failback, overdue })
}

/// Returns whether a failback to `target` is known to lose no more data than is allowed (R308).
fn has_data_for_failback(state: &NodeState, target: &NodeId, now: Moment) -> bool {
    let is_own_position_unknown = state.sampler.has_command && state.fitness.freshness().is_none();
    if is_own_position_unknown || state.last_master.has_failback_fallen_behind {
        return false;
    }
    let max_lag = state.handover_lag_limit(&StopReason::Failback);
    state.check_successor_data(target, max_lag, now).is_ok()
}

/// Returns whether the last failback has failed, and a service may still count as failing on some
/// follower. The service was then probably repaired on this master alone, and would fail on the
/// other excused nodes too (R177).
fn has_failback_broken_a_service(state: &NodeState) -> bool {
    let mut followers = state.other_voters().filter(|it| it.may_lead());
    state.failed_failbacks() > 0
        && followers.any(|it| state.suitability(&it.id).may_have_failed_runs())
}

impl NodeState {
    /// Records that an operator has just moved mastership. The next master will lead in `term` or a
    /// later term.
    pub(crate) fn note_move(&mut self, term: Term, now: Moment) {
        self.last_move = Some(LastMove { term, at: now });
    }

    /// Starts or doubles the pause between automatic handovers. Called when a handover was
    /// cancelled for a reason that the next one would meet too.
    pub(crate) fn back_off(&mut self, now: Moment) {
        let length = self.handover_backoff.map_or(BACKOFF_MIN, |it| it.length.saturating_mul(2));
        self.handover_backoff = Some(HandoverBackoff { since: now, length });
    }

    /// Returns whether this master's last attempt to stop a service, or to run its cleanup hook,
    /// has failed.
    fn has_failed_stop(&self) -> bool {
        if self.has_failed_to_undo && self.keeps(Rule::FailedUndoCounts) {
            return true;
        }
        self.fitness.services.values().any(|it| it.awaits_stop || it.runs_after_failed_stop)
    }

    /// Returns the remaining time of the pause that follows a cancelled handover, or zero if there
    /// is none.
    pub(crate) fn backoff_left(&self, now: Moment) -> Duration {
        self.backoff_end().map_or(Duration::ZERO, |end| end.held_since(now))
    }

    /// Returns when the pause after the last cancelled handover ends, or has ended.
    pub(crate) fn backoff_end(&self) -> Option<Moment> {
        self.handover_backoff.map(|it| it.since.after(it.length))
    }

    /// Builds the report about upcoming changes of master that this node sends to its peers.
    fn outlook(&self, now: Moment) -> Outlook {
        let moved = self
            .last_move
            .map(|last| MovedByHand { term: last.term, age: now.waited_since(last.at) });
        let failback = if self.safety.activity.is_acting() {
            pending(self, now).into_iter().min_by_key(|failback| failback.left)
        } else {
            None
        };

        let mut outlook = Outlook {
            moved,
            failback,
            hold_off: self.hold_off_left(now),
            online: self.wanted_online.clone(),
            sample: self.sample_report(now),
            survey: self.sampler.open_survey(),
            last_master: self.last_master.known.clone(),
            loss: self.own_loss(),
            is_exiting: self.departure.announced.is_some(),
            exit_rule: self.exit_rule(now),
            unfitness: self.reported_unfitness(),
            failed_runs: self.failed_runs(),
            doubt: self.doubt(),
            is_excused: self.is_excused(),
            redefined_at: self.reported_redefinition(),
            outage: self.reported_outage(now),
            next_step: self.placement.next_step.clone(),
            failbacks: self.failbacks.latest,
        };
        outlook.make_room();
        outlook
    }

    /// Returns the `Outlook` to include in an outgoing message, or `None` if there is nothing to
    /// report.
    pub(crate) fn shared_outlook(&self, now: Moment) -> Option<Arc<Outlook>> {
        let outlook = self.outlook(now);
        (outlook != Outlook::default()).then(|| Arc::new(outlook))
    }

    /// Processes the `Outlook` that the peer `from` has sent, which is its report about upcoming
    /// changes of master.
    pub(crate) fn on_peer_outlook(
        &mut self,
        from: &NodeId,
        reported: Option<&Outlook>,
        now: Moment,
    ) {
        // An operator has asked to make the peer electable again after its step-down. Stop
        // forwarding that request once the peer reports that its pause (`hold_off`) is over.
        if self.wanted_online.as_ref() == Some(from)
            && reported.is_none_or(|it| it.hold_off.is_none())
        {
            self.wanted_online = None;
        }

        let Some(outlook) = reported else { return };

        // The peer reports how long ago an operator moved mastership. Record the time only when
        // this node first hears of that move. Each further relay adds network delay, which would
        // make the move seem more recent than it is.
        if let Some(MovedByHand { term, age }) = outlook.moved
            && self.last_move.is_none_or(|last| last.term < term)
        {
            self.last_move = Some(LastMove { term, at: now.before(age) });
        }

        if let Some(count) = outlook.failbacks {
            self.failbacks.adopt(count);
        }

        // The peer is relaying an operator's request to make this node electable again. End this
        // node's pause from elections (`hold_off`).
        if outlook.online.as_ref() == Some(&self.me) {
            self.hold_off = None;
        }
    }

    /// Returns whether the committed cluster configuration allows mastership to move automatically.
    pub(crate) fn moves_by_itself(&self) -> bool {
        self.durable().committed.config.moves_by_itself()
    }

    /// Records `fault` and raises an alarm. This node remains master despite the fault, because
    /// only an operator may move mastership.
    pub(crate) fn stay_with(&mut self, fault: StopReason, now: Moment) {
        self.fault = Some((fault.clone(), now));
        self.alarm(Alarm::StaysMaster { fault }, now);
    }

    /// Returns the recent fault, if any, that this node has had as master without stepping down.
    pub(crate) fn standing_fault(&self, now: Moment) -> Option<&StopReason> {
        if !self.safety.activity.is_acting() {
            return None;
        }
        let (fault, at) = self.fault.as_ref()?;
        (now.held_since(*at) < FAULT_REMEMBERED).then_some(fault)
    }

    /// Handles an operator's request to end the hold-off of `id`. A hold-off is the time after a
    /// step-down in which a node lets others lead. If `id` is another node, the request reaches it
    /// in this node's state reports (`Outlook`).
    pub(crate) fn want_online(&mut self, id: NodeId) {
        if id == self.me {
            self.hold_off = None;
        } else {
            self.wanted_online = Some(id);
        }
    }

    /// Returns for how much longer this node lets other nodes lead after its step-down. Returns
    /// `None` if no such pause is running.
    pub(crate) fn hold_off_left(&self, now: Moment) -> Option<Duration> {
        if !self.is_held_off(now) {
            return None;
        }
        Some(self.hold_off?.held_since(now))
    }

    /// Returns the pending failback that `master` reports. Returns `None` if there is none, or if
    /// `master` is unreachable.
    pub(crate) fn failback_by(&self, master: &NodeId, now: Moment) -> Option<PendingFailback> {
        if *master == self.me {
            return self.outlook(now).failback;
        }

        let peer = self.peers.heard(master, now, self.dead_after())?;
        let reported = peer.presence.outlook.as_ref()?.failback.clone()?;
        // Subtract the time that has passed since the report arrived.
        let left = reported.left.saturating_sub(now.held_since(peer.last_heard));

        // The master may plan a failback to this node without yet knowing that a service has failed
        // here. That failure will prevent the failback, so report none.
        let has_failed = reported.to == self.me && !self.failed_runs().is_empty();
        if has_failed { None } else { Some(PendingFailback { left, ..reported }) }
    }
}

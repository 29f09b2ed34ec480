//! The orderly shutdown of a node.
//!
//! `Node::leave` begins the shutdown. From then on, `Node::check_left` runs at the end of every
//! step, and sets `Effects::left` once all of these conditions hold:
//!
//! 1. The node is not master, and runs nothing as master.
//! 2. Another node is master, there is no other voter, or the wait for a successor has timed out.
//! 3. If the node is the only voter, it has finished recording its clean stop (R12).
//! 4. No master needs the node's vote for a majority (R168).
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use super::{Node, Role};
use crate::data::types::{Moment, NodeId, Term};
use crate::mutant::Rule;
use crate::roles::transition::{StandDelay, Transition};
use crate::state::activity::Activity;

impl Node {
    /// Begins the shutdown. A master first tries to hand over, and any other node notifies its
    /// peers.
    pub(super) fn leave(&mut self, now: Moment) {
        if self.leave_by.is_some() {
            return;
        }

        let timing = self.state.timing();
        self.state.is_leaving = true;
        self.leave_by = Some(now);

        match &mut self.role {
            Role::Follower(_) => {}
            Role::Candidate(_) => self.enter_role(Transition::Follow(StandDelay::from(now)), now),
            Role::Master(master) => {
                // Set the exit deadline. It allows `stop_budget` for stopping the services, plus
                // half of `dead_after` for a successor to appear. A master need not announce
                // separately that it is leaving, because its heartbeats say so.
                self.leave_by =
                    Some(now.after(timing.stop_budget()).after(timing.dead_after() / 2));
                if !master.has_planned_stop() {
                    self.plan_to_leave(now);
                }
                return;
            }
        }

        self.announce_leave(now);
    }

    /// Notifies all peers that this node is leaving. Otherwise they would count it as reachable for
    /// `dead_after` after its exit.
    pub(super) fn announce_leave(&mut self, now: Moment) {
        for to in self.state.peer_names() {
            self.state.send_state_to(&to, now);
        }
    }

    /// During a shutdown, sets `Effects::left` once the node may exit: it runs nothing as master
    /// any more, and its vote is not needed.
    pub(super) fn check_left(&mut self, now: Moment) {
        let Some(mut leave_by) = self.leave_by else { return };
        if self.stopping_master(now) == Some(&self.state.me) {
            // This master is still stopping. Keep postponing the deadline, so that the wait for a
            // successor begins only when the stop is complete.
            leave_by = leave_by.latest(now.after(self.state.dead_after() / 2));
            self.leave_by = Some(leave_by);
        }

        let has_stopped =
            !matches!(self.role, Role::Master(_)) && self.state.safety.activity == Activity::Idle;

        // The wait for a successor ends when one appears, when there can be none, or on timeout.
        let is_replaced =
            self.cluster_view.master.as_ref().is_some_and(|master| master.id != self.state.me);
        let is_sole_voter = self.state.other_voters().next().is_none();
        let has_waited_enough = is_replaced || is_sole_voter || now.has_surely_reached(leave_by);

        // The only voter of a cluster records its clean stop on disk, so that it may vote at once
        // after its next start (R12). `record_clean_stop` begins that write, and returns true once
        // the node need not wait for the disk any longer.
        let may_record_stop = has_stopped || !self.state.keeps(Rule::SettledWhenFree);
        let is_disk_ready =
            !is_sole_voter || (may_record_stop && self.state.record_clean_stop(now));

        let is_vote_needed = self.state.awaited_master(now).is_some();
        self.state.effects.left =
            has_stopped && has_waited_enough && is_disk_ready && !is_vote_needed;
    }

    /// Returns this master's term while the master is waiting for the daemon to commit that its
    /// services have stopped. The daemon confirms the commit with `Input::EndRecorded`, and the
    /// master then releases the term (R169).
    pub fn unrecorded_end(&self, now: Moment) -> Option<Term> {
        let Role::Master(master) = &self.role else { return None };
        master.awaits_record(&self.state, now).then(|| master.term())
    }

    /// Returns the master for which this node delays its own exit, because that master may still
    /// need this node for a majority (R168).
    pub fn awaited_master(&self, now: Moment) -> Option<&NodeId> {
        self.state.awaited_master(now)
    }
}

//! Orderly shutdown when so many voters exit that no majority remains (R168, R169).
//!
//! A master that has resources to clean up needs a majority for two things while it stops. It has
//! to renew its lease during a slow stop, and it has to commit that the stop succeeded. Without
//! that commit, the next master would fence it or raise an alarm. The first reason also applies to a
//! master with a program on its command line, because such nodes are often stopped all at once.
//!
//! A voter therefore announces its exit to such a master. If the master replies that no majority
//! would be left, the voter stays until the master has released its term.
//!
//! ```text
//! voter                             master
//!   │── announces its exit ──────────►│ counts the voters that stay
//!   │◄─ ExitRule::Announce ───────────│ a majority stays: the voter exits
//!   │◄─ ExitRule::Wait ───────────────│ no majority stays: the master begins to stop
//!   │── acknowledges heartbeats ─────►│
//!   │◄─ release ──────────────────────│ the stop is committed: the voter exits
//! ```

use crate::data::fitness::Unfitness;
use crate::data::outlook::ExitRule;
use crate::data::types::{Moment, NodeId, Term};
use crate::data::undo::ExitScope;
use crate::mutant::Rule;
use crate::state::activity::Activity;
use crate::state::liveness::Peer;
use crate::state::node_state::NodeState;

/// The state for an orderly shutdown when so many voters exit that no majority remains.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Departure {
    /// Whether this node, as master, would set up resources that need an explicit cleanup
    /// afterwards. Such a node is called a *holder*. This is a property of the node, and is true
    /// even before it first becomes master and is listed in the cluster's replicated state.
    pub(crate) is_holder: bool,
    pub(crate) has_main_program: bool,
    /// When this node told the master that it is about to exit. This stays `None` if the daemon
    /// only restarts.
    pub(crate) announced: Option<Moment>,
    /// The last term whose end the daemon has recorded in the cluster's replicated state. It does
    /// so once this master has stopped, by updating the list of nodes that may have to clean up.
    pub(crate) recorded_end: Option<Term>,
    /// Set when the daemon exits without having cleaned up (R309).
    pub(crate) uncleaned_exit: Option<ExitScope>,
}

impl Departure {
    pub(crate) fn needs_majority(&self) -> bool {
        self.is_holder || self.has_main_program
    }
}

impl NodeState {
    /// Whether so many voters have announced their exit that no majority would remain.
    ///
    /// Always false if this node, as master, needs no majority while it stops.
    pub(crate) fn is_losing_majority(&self, now: Moment) -> bool {
        if !self.departure.needs_majority() || !self.keeps(Rule::LastVoterWaits) {
            return false;
        }

        let heard = self.other_voters().filter_map(|voter| self.heard(voter, now));
        let leaving = heard.filter(|peer| has_announced_exit(peer)).count();
        leaving > 0 && self.reachable_voter_count(now) - leaving < self.members().majority()
    }

    /// Returns what this master requires of a voter that wants to exit. Returns `None` if it needs
    /// no majority to stop, or only holds the lease without running services.
    pub(crate) fn exit_rule(&self, now: Moment) -> Option<ExitRule> {
        let is_passive = self.safety.activity == Activity::Idle
            && (self.is_suspended() || self.other_incumbent().is_some());
        if !self.departure.needs_majority() || is_passive {
            return None;
        }

        if self.is_losing_majority(now) { Some(ExitRule::Wait) } else { Some(ExitRule::Announce) }
    }

    /// Returns the master that this node has to wait for before it exits. The wait ends with the
    /// master's reply to the exit announcement, or with the release of its term.
    pub(crate) fn awaited_master(&self, now: Moment) -> Option<&NodeId> {
        let announced = self.departure.announced?;
        let is_voter = self.own_vote().is_some();
        if !is_voter {
            return None;
        }

        let master = &self.running_promise(now)?.master;
        let master_state = &self.peers.get(master)?.presence;

        // The master's reports echo the last clock reading that it received from this node. If that
        // reading was taken after this node announced its exit, the master has received the
        // announcement.
        let has_answered =
            master_state.echo.is_some_and(|echo| echo.reading.has_surely_reached(announced));
        let must_wait = match master_state.outlook.as_ref()?.exit_rule? {
            ExitRule::Announce => !has_answered,
            ExitRule::Wait => true,
        };
        must_wait.then_some(master)
    }

    /// Whether the peer `id` announced its exit in its last report.
    pub(crate) fn is_exiting(&self, id: &NodeId) -> bool {
        self.peers.get(id).is_some_and(has_announced_exit)
    }

    /// Whether this master has to record the end of `term` in the cluster's replicated state before
    /// it releases the term. Normally the next master can record that the services were stopped.
    /// During a shutdown, there may be no next master.
    pub(crate) fn must_record_end(&self, term: Term, now: Moment) -> bool {
        // An exiting service runner counts as a shutdown too: the init system stops the runner
        // first, and the daemon right afterwards.
        let is_shutting_down =
            self.is_leaving || self.fitness.unfitness == Some(Unfitness::Leaving);
        self.departure.is_holder
            && self.departure.recorded_end != Some(term)
            && (is_shutting_down || self.is_losing_majority(now))
            && self.keeps(Rule::EndIsRecorded)
    }
}

fn has_announced_exit(peer: &Peer) -> bool {
    peer.presence.outlook.as_ref().is_some_and(|outlook| outlook.is_exiting)
}

//! The orderly end of a majority (R168, R169).
//!
//! A master that has something to clean up needs a majority twice when it stops: for the lease
//! under which a slow stop gets its time, and to commit that the stop succeeded. Otherwise the next
//! winner fences it, or warns of it. A voter therefore announces its exit to such a master, and
//! stays if the master answers that no majority would be left.
//!
//! ```text
//! voter:   leaving ──►            ◄── Announce: exits
//!                                 ◄── Wait: acknowledges heartbeats ─────────────► exits
//! master:              counts the voters that stay; stops, commits the record, releases
//! ```

use crate::data::fitness::Unfitness;
use crate::data::outlook::ExitRule;
use crate::data::types::{Moment, NodeId, Term};
use crate::mutant::Rule;
use crate::state::activity::Activity;
use crate::state::liveness::Peer;
use crate::state::node_state::NodeState;

/// What a node keeps for the orderly end of a majority.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Departure {
    /// Whether the record of holders names this node, or will when it is master.
    pub(crate) is_holder: bool,
    /// When this node announced its exit. It does not announce a restart.
    pub(crate) announced: Option<Moment>,
    /// The last term whose end the daemon has dealt with in the record of holders.
    pub(crate) recorded_end: Option<Term>,
}

impl NodeState {
    /// Whether this node is a holder, and the voters that stay are no majority.
    pub(crate) fn is_losing_majority(&self, now: Moment) -> bool {
        if !self.departure.is_holder || !self.keeps(Rule::LastVoterWaits) {
            return false;
        }
        let heard = self.other_voters().filter_map(|voter| self.heard(voter, now));
        let leaving = heard.filter(|peer| has_announced_exit(peer)).count();
        leaving > 0 && self.voters_heard(now) - leaving < self.members().majority()
    }

    /// What this node asks of voters that exit. A master that is not meant to act asks nothing.
    pub(crate) fn exit_rule(&self, now: Moment) -> Option<ExitRule> {
        let is_passive = self.activity == Activity::Idle
            && (self.is_suspended() || self.other_incumbent().is_some());
        if !self.departure.is_holder || is_passive {
            return None;
        }
        if self.is_losing_majority(now) { Some(ExitRule::Wait) } else { Some(ExitRule::Announce) }
    }

    /// The master for whose answer or release this node delays its exit.
    pub(crate) fn awaited_master(&self, now: Moment) -> Option<&NodeId> {
        let announced = self.departure.announced?;
        let is_voter = self.own_vote().is_some();
        if !is_voter {
            return None;
        }
        let master = &self.running_promise(now)?.holder;
        let state = &self.peers.get(master)?.presence;
        let has_answered = state.echo.is_some_and(|it| it.reading.has_surely_reached(announced));
        let must_wait = match state.outlook.as_ref()?.exit_rule? {
            ExitRule::Announce => !has_answered,
            ExitRule::Wait => true,
        };
        must_wait.then_some(master)
    }

    /// Whether the last report of `id` announces its exit.
    pub(crate) fn is_exiting(&self, id: &NodeId) -> bool {
        self.peers.get(id).is_some_and(has_announced_exit)
    }

    /// Whether the end of `term` has to be committed before the release, because there may be no
    /// successor that could do it.
    pub(crate) fn must_record_end(&self, term: Term, now: Moment) -> bool {
        // An init that stops the service runner first stops the daemon right afterwards.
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

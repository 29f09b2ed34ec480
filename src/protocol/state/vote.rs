//! Decides whether this node grants a candidate its vote or pre-vote, and gives the reason for a
//! refusal.
//!
//! The decision is a pure function of the node's state. The election policy plays no part in it
//! (R68), and only determines which candidate asks first.
//!
//! A *pre-vote* is a trial round that changes no state. A candidate raises its term and asks for
//! real votes only after a majority has granted the pre-vote.

use core::time::Duration;

use crate::data::durable::Durable;
use crate::data::message::{VoteRefusal, VoteRequest};
use crate::data::outlook::MasterPosition;
use crate::data::types::{Moment, NodeId};
#[cfg(test)]
use crate::mutant;
use crate::mutant::{Mutation, Rule};
use crate::state::lease::Promise;
use crate::state::register::{self, Relation};

/// The part of a node's state that determines how it votes.
#[derive(Clone, Debug)]
pub(crate) struct VoteContext<'a> {
    pub(crate) now: Moment,
    pub(crate) durable: &'a Durable,
    /// The node's last promise to a master not to vote for another node. It may have expired.
    pub(crate) promise: Option<&'a Promise>,
    /// The remaining time of the quiet period after a start, during which the node must not vote.
    pub(crate) quiet_left: Option<Duration>,
    /// The remaining time of the node's own lease as master.
    pub(crate) lease_left: Option<Duration>,
    /// Whether programs that the node ran as master may still be running.
    pub(crate) is_stopping: bool,
    pub(crate) is_storage_writable: bool,
    /// This node's data position (higher is newer), if it is known.
    pub(crate) freshness: Option<u64>,
    /// Whether this node refuses older data than its own although `max_lag` is not set (R307).
    pub(crate) objects_to_older_data: bool,
    /// The last known data position of the most recent master.
    pub(crate) last_master: Option<&'a MasterPosition>,
    pub(crate) mutation: &'a Mutation,
}

impl VoteContext<'_> {
    /// Decides whether to grant a pre-vote to `from` (R8). Granting one changes no state and resets
    /// no timer (R7).
    pub(crate) fn pre_vote(&self, from: &NodeId, request: &VoteRequest) -> Result<(), VoteRefusal> {
        let mine = self.durable.term;
        if request.term <= mine {
            return Err(VoteRefusal::StaleTerm { mine });
        }

        self.check_candidate(from, request)?;
        self.check_document(request)?;
        self.check_data(from, request)
    }

    /// Decides whether to grant a vote to `from` (R9). The caller must write the vote to disk
    /// before sending it.
    pub(crate) fn vote(&self, from: &NodeId, request: &VoteRequest) -> Result<(), VoteRefusal> {
        let mine = self.durable.term;
        if request.term < mine {
            return Err(VoteRefusal::StaleTerm { mine });
        }

        self.check_candidate(from, request)?;
        // A node votes for at most one candidate per term.
        if let Some(voted_for) = &self.durable.vote
            && request.term == mine
            && voted_for != from
            && self.keeps(Rule::OneVotePerTerm)
        {
            return Err(VoteRefusal::AlreadyVoted { by: voted_for.clone() });
        }

        self.check_document(request)?;
        self.check_data(from, request)
    }

    /// Checks that this node may run for election. A candidacy is a vote for itself, so the same
    /// restrictions apply (R11).
    pub(crate) fn may_stand(&self, me: &NodeId) -> Result<(), VoteRefusal> {
        self.check_free_to_vote(me)
    }

    /// Returns whether `rule` is enabled. Only tests ever disable a rule.
    fn keeps(&self, rule: Rule) -> bool {
        self.mutation.keeps(rule)
    }

    /// Checks that the requested term is plausible, that this node is free to vote, and that `from`
    /// is a voter that may lead.
    fn check_candidate(&self, from: &NodeId, request: &VoteRequest) -> Result<(), VoteRefusal> {
        let mine = self.durable.term;
        if self.durable.highest_term().is_jump_to(request.term) {
            return Err(VoteRefusal::TermJump { mine });
        }

        // This node must be free to vote. A promise to another node binds it even if the candidate
        // is the successor in a handover (R37).
        let verdict = self.check_free_to_vote(from);
        #[cfg(test)]
        let verdict = mutant::free_to_vote(self.mutation, request, verdict);
        verdict?;

        let members = &self.durable.accepted.config.members;
        let Some(member) = members.find(from) else { return Err(VoteRefusal::NotAVoter) };
        if member.storage != request.storage && self.keeps(Rule::StorageCounts) {
            return Err(VoteRefusal::NotAVoter);
        }
        if !member.may_lead() && self.keeps(Rule::LeadersMayLead) {
            return Err(VoteRefusal::NotAVoter);
        }
        Ok(())
    }

    /// Checks that this node is free to vote for `candidate`: its disk is writable, and no quiet
    /// period, lease, unfinished stop or promise prevents the vote.
    fn check_free_to_vote(&self, candidate: &NodeId) -> Result<(), VoteRefusal> {
        if !self.is_storage_writable {
            return Err(VoteRefusal::StorageFailed);
        }

        if let Some(remaining) = self.quiet_left
            && self.keeps(Rule::QuietPeriod)
        {
            return Err(VoteRefusal::QuietPeriod { remaining });
        }
        if let Some(remaining) = self.lease_left {
            return Err(VoteRefusal::LeaseOwner { remaining });
        }
        if self.is_stopping && self.keeps(Rule::VoteWhileStopping) {
            return Err(VoteRefusal::StillStopping);
        }

        if let Some(promise) = self.promise
            && promise.master != *candidate
            && let Some(remaining) = promise.remaining(self.now)
            && self.keeps(Rule::PromiseBinds)
        {
            return Err(VoteRefusal::Promised { to: promise.master.clone(), remaining });
        }
        Ok(())
    }

    /// Checks that the candidate's copy of the cluster configuration is the same as this node's
    /// copy, or newer. The winner's copy will replace all others.
    fn check_document(&self, request: &VoteRequest) -> Result<(), VoteRefusal> {
        let mine = &self.durable.accepted;
        let relation = register::relation(mine, request.position, request.hash);
        #[cfg(test)]
        let relation = mutant::relation_in_vote(self.mutation, relation);
        match relation {
            Relation::Older => Err(VoteRefusal::PositionBehind { mine: mine.position }),
            Relation::Conflict => Err(VoteRefusal::PositionConflict { at: mine.position }),
            Relation::Newer | Relation::Same => Ok(()),
        }
    }

    /// Checks that the candidate's data is not too far behind the last master's data (R98) or this
    /// node's data (R72). An unknown position counts as behind every known position.
    fn check_data(&self, from: &NodeId, request: &VoteRequest) -> Result<(), VoteRefusal> {
        // Refuse the candidate if its data is too far behind the last master's (R98).
        if !is_exempt_from_lag_limits(request)
            && let Some(last) = self.barring(from, request.freshness)
        {
            return Err(VoteRefusal::BehindLastMaster {
                master: last.master.clone(),
                at: last.value,
            });
        }

        // Refuse a candidate whose data is too far behind this node's (R72). That only helps if
        // this node could be elected instead. So skip the check if this node is itself too far
        // behind the last master (`barring`).
        let Some(max_lag) = self.max_lag_for(request) else { return Ok(()) };
        let Some(mine) = self.freshness else { return Ok(()) };
        let could_lead_instead = self.barring(&self.durable.identity.node, Some(mine)).is_none();
        if is_older(request.freshness, mine, max_lag)
            && could_lead_instead
            && self.keeps(Rule::DataCheck)
        {
            return Err(VoteRefusal::DataBehind { mine });
        }
        Ok(())
    }

    /// Returns how far the candidate's data may be behind this node's data, or `None` if no limit
    /// applies.
    ///
    /// Rejecting a candidate only helps if this node could be master instead. So a node that may
    /// never be master applies no limit.
    pub(crate) fn max_lag_for(&self, request: &VoteRequest) -> Option<u64> {
        let config = &self.durable.accepted.config;
        let own = config.members.find(&self.durable.identity.node)?;
        if !own.may_lead() || is_exempt_from_lag_limits(request) {
            return None;
        }
        config.election.max_lag.or(self.objects_to_older_data.then_some(0))
    }

    /// Checks whether node `id`, whose data position is `value`, is too far behind the last master
    /// to be elected (R98). Returns the last master's position if so, and `None` otherwise.
    fn barring(&self, id: &NodeId, value: Option<u64>) -> Option<&MasterPosition> {
        let limit = self.durable.accepted.config.election.max_lag_on_failover;
        self.last_master
            .filter(|last| is_barred(last, limit, id, value) && self.keeps(Rule::LagOnFailover))
    }
}

/// Returns whether the candidate may be elected however far its data is behind. There are two such
/// cases. An operator has forced the transfer, or the request carries the old master's release of
/// its term. A master checks its successor's data before it releases (R97).
fn is_exempt_from_lag_limits(request: &VoteRequest) -> bool {
    request.is_forced || request.release.is_some()
}

/// Returns whether node `id`, whose data position is `value`, is below the last master's floor, or
/// more than `limit` behind that master. The last master itself is never barred, whatever position
/// it reports (R98).
pub(crate) fn is_barred(
    last: &MasterPosition,
    limit: Option<u64>,
    id: &NodeId,
    value: Option<u64>,
) -> bool {
    let limit = last.lag_limit(limit);
    last.master != *id && limit.is_some_and(|limit| is_older(value, last.value, limit))
}

/// Returns whether the data position `theirs` is more than `max_lag` behind `mine`. An unknown
/// position counts as behind every known position.
pub(crate) fn is_older(theirs: Option<u64>, mine: u64, max_lag: u64) -> bool {
    theirs.is_none_or(|theirs| theirs.saturating_add(max_lag) < mine)
}

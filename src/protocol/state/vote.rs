//! Decides whether a candidate gets this node's vote or pre-vote, and gives the reason if not.
//!
//! A pure function of the node's state. Rank plays no part in it (R68): preference only determines
//! which node asks first.

use core::time::Duration;

use crate::data::durable::Durable;
use crate::data::message::{VoteRefusal, VoteRequest};
use crate::data::outlook::MasterPosition;
use crate::data::types::{Moment, NodeId};
use crate::mutant::{Mutation, Rule};
use crate::state::lease::Promise;
use crate::state::register::{self, Relation};

/// The state on which the decision depends.
#[derive(Clone, Debug)]
pub(crate) struct VoteContext<'a> {
    pub(crate) now: Moment,
    pub(crate) durable: &'a Durable,
    pub(crate) promise: Option<&'a Promise>,
    pub(crate) quiet_left: Option<Duration>,
    pub(crate) lease_left: Option<Duration>,
    pub(crate) is_stopping: bool,
    pub(crate) is_storage_writable: bool,
    /// How fresh this node's data is, if that is known.
    pub(crate) freshness: Option<u64>,
    pub(crate) last_master: Option<&'a MasterPosition>,
    pub(crate) mutation: &'a Mutation,
}

impl VoteContext<'_> {
    /// R8. Granting a pre-vote changes nothing and resets no timer (R7).
    pub(crate) fn pre_vote(&self, from: &NodeId, asked: &VoteRequest) -> Result<(), VoteRefusal> {
        let mine = self.durable.term;
        if asked.term <= mine {
            return Err(VoteRefusal::StaleTerm { mine });
        }
        self.check_candidate(from, asked)?;
        self.position(asked)?;
        self.data(from, asked)
    }

    /// R9. The caller writes the vote to disk before it is sent.
    pub(crate) fn vote(&self, from: &NodeId, asked: &VoteRequest) -> Result<(), VoteRefusal> {
        let mine = self.durable.term;
        if asked.term < mine {
            return Err(VoteRefusal::StaleTerm { mine });
        }
        self.check_candidate(from, asked)?;
        if let Some(by) = &self.durable.vote
            && asked.term == mine
            && by != from
            && self.keeps(Rule::OneVotePerTerm)
        {
            return Err(VoteRefusal::AlreadyVoted { by: by.clone() });
        }
        self.position(asked)?;
        self.data(from, asked)
    }

    /// R11: whether this node may itself stand for election.
    pub(crate) fn may_stand(&self, me: &NodeId) -> Result<(), VoteRefusal> {
        self.not_bound(me)
    }

    /// Whether `rule` is enabled. Outside of tests it always is.
    fn keeps(&self, rule: Rule) -> bool {
        self.mutation.keeps(rule)
    }

    fn check_candidate(&self, from: &NodeId, asked: &VoteRequest) -> Result<(), VoteRefusal> {
        let mine = self.durable.term;
        if self.durable.highest_term().is_jump_to(asked.term) {
            return Err(VoteRefusal::TermJump { mine });
        }
        let is_forced = asked.release.is_some() && !self.keeps(Rule::HandoverBound);
        match self.not_bound(from) {
            Err(VoteRefusal::Promised { .. }) if is_forced => {}
            verdict => verdict?,
        }
        let members = &self.durable.accepted.config.members;
        let Some(member) = members.find(from) else { return Err(VoteRefusal::NotAVoter) };
        if member.storage != asked.storage && self.keeps(Rule::StorageCounts) {
            return Err(VoteRefusal::NotAVoter);
        }
        if !member.may_lead() && self.keeps(Rule::LeadersMayLead) {
            return Err(VoteRefusal::NotAVoter);
        }
        Ok(())
    }

    /// Checks that nothing forbids this node to vote for `candidate`, apart from its document.
    fn not_bound(&self, candidate: &NodeId) -> Result<(), VoteRefusal> {
        if !self.is_storage_writable {
            return Err(VoteRefusal::StorageFailed);
        }
        if let Some(remaining) = self.quiet_left
            && self.keeps(Rule::QuietPeriod)
        {
            return Err(VoteRefusal::QuietPeriod { remaining });
        }
        if let Some(remaining) = self.lease_left {
            return Err(VoteRefusal::LeaseHolder { remaining });
        }
        if self.is_stopping && self.keeps(Rule::VoteWhileStopping) {
            return Err(VoteRefusal::StillStopping);
        }
        if let Some(promise) = self.promise
            && promise.holder != *candidate
            && let Some(remaining) = self.promise_left(promise)
            && self.keeps(Rule::PromiseBinds)
        {
            return Err(VoteRefusal::Promised { to: promise.holder.clone(), remaining });
        }
        Ok(())
    }

    /// A promise binds until both clocks have reached its end (R21).
    fn promise_left(&self, promise: &Promise) -> Option<Duration> {
        if self.now.may_have_reached(promise.until) && !self.keeps(Rule::PromiseBySlowerClock) {
            return None;
        }
        promise.remaining(self.now)
    }

    /// The winner's document replaces all others. So it has to be newer than this node's, or the
    /// same.
    fn position(&self, asked: &VoteRequest) -> Result<(), VoteRefusal> {
        let mine = &self.durable.accepted;
        match register::relation(mine, asked.position, asked.hash.unwrap_or(mine.hash)) {
            Relation::Older if self.keeps(Rule::PositionCheck) => {
                Err(VoteRefusal::PositionBehind { mine: mine.position })
            }
            Relation::Conflict if self.keeps(Rule::SameDocument) => {
                Err(VoteRefusal::PositionConflict { at: mine.position })
            }
            Relation::Newer | Relation::Same | Relation::Older | Relation::Conflict => Ok(()),
        }
    }

    /// No node becomes master whose data is too far behind that of the lost master (R98), or that
    /// of this node (R72). Data of unknown age is older than any.
    fn data(&self, from: &NodeId, asked: &VoteRequest) -> Result<(), VoteRefusal> {
        if !is_data_accepted(asked)
            && let Some(last) = self.barring(from, asked.freshness)
        {
            return Err(VoteRefusal::BehindLastMaster {
                master: last.master.clone(),
                at: last.value,
            });
        }
        let Some(max_lag) = self.max_lag_for(asked) else { return Ok(()) };
        let Some(mine) = self.freshness else { return Ok(()) };
        let could_lead_instead = self.barring(&self.durable.identity.node, Some(mine)).is_none();
        if is_older(asked.freshness, mine, max_lag)
            && could_lead_instead
            && self.keeps(Rule::DataCheck)
        {
            return Err(VoteRefusal::DataBehind { mine });
        }
        Ok(())
    }

    /// The limit for the comparison with this node's data, if there is one. A node that cannot lead
    /// compares nothing: nobody could be elected in the place of the candidate that it refuses.
    pub(crate) fn max_lag_for(&self, asked: &VoteRequest) -> Option<u64> {
        let config = &self.durable.accepted.config;
        let own = config.members.find(&self.durable.identity.node)?;
        if !own.may_lead() || is_data_accepted(asked) {
            return None;
        }
        config.election.max_lag
    }

    /// The position that keeps `id`, whose data is at `value`, from being elected (R98).
    fn barring(&self, id: &NodeId, value: Option<u64>) -> Option<&MasterPosition> {
        let limit = self.durable.accepted.config.election.max_lag_on_failover;
        self.last_master
            .filter(|last| is_barred(last, limit, id, value) && self.keeps(Rule::LagOnFailover))
    }
}

/// Whether an operator has accepted the candidate's data, or the old master did after it had
/// stopped (R97).
fn is_data_accepted(asked: &VoteRequest) -> bool {
    asked.is_forced || asked.release.is_some()
}

/// Whether `id`, whose data is at `value`, is more than `limit` behind the last master. That master
/// itself never is, whatever it reports now (R98).
pub(crate) fn is_barred(
    last: &MasterPosition,
    limit: Option<u64>,
    id: &NodeId,
    value: Option<u64>,
) -> bool {
    last.master != *id && limit.is_some_and(|limit| is_older(value, last.value, limit))
}

/// Whether data at `theirs` is older than data at `mine` by more than `max_lag`. Data of unknown
/// age is older than any.
pub(crate) fn is_older(theirs: Option<u64>, mine: u64, max_lag: u64) -> bool {
    theirs.is_none_or(|theirs| theirs.saturating_add(max_lag) < mine)
}

//! Decides whether a candidate gets this node's vote or pre-vote, and gives the reason if not.
//!
//! A pure function of the node's state. Rank plays no part in it (R68): preference only determines
//! which node asks first.

use core::time::Duration;

use crate::durable::Durable;
use crate::lease::Promise;
use crate::membership::Member;
use crate::message::{VoteRefusal, VoteRequest};
use crate::mutant::{Mutation, Rule};
use crate::outlook::MasterPosition;
use crate::register::{self, Relation};
use crate::types::{Moment, NodeId};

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
        let taken = self.durable.vote.as_ref().filter(|by| asked.term == mine && *by != from);
        if let Some(by) = taken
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
        let is_known_disk =
            |member: &&Member| member.storage == asked.storage || !self.keeps(Rule::StorageCounts);
        let may_lead = |member: &Member| member.may_lead() || !self.keeps(Rule::LeadersMayLead);
        let knows = members.find(from).filter(is_known_disk).is_some_and(may_lead);
        if knows { Ok(()) } else { Err(VoteRefusal::NotAVoter) }
    }

    /// Checks that nothing forbids this node to vote for `candidate`, whatever document that has.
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
        let is_over = |promise: &Promise| {
            self.now.may_have_reached(promise.until) && !self.keeps(Rule::PromiseBySlowerClock)
        };
        let other = self.promise.filter(|p| p.holder != *candidate && !is_over(p));
        match other.and_then(|p| p.remaining(self.now).map(|left| (p.holder.clone(), left))) {
            Some((to, remaining)) if self.keeps(Rule::PromiseBinds) => {
                Err(VoteRefusal::Promised { to, remaining })
            }
            Some(_) | None => Ok(()),
        }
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
        if let Some(last) = self.barring(from, asked.freshness).filter(|_| !is_data_accepted(asked))
        {
            let (master, at) = (last.master.clone(), last.value);
            return Err(VoteRefusal::BehindLastMaster { master, at });
        }
        match self.max_lag_for(asked).zip(self.freshness) {
            Some((max_lag, mine))
                if is_older(asked.freshness, mine, max_lag)
                    && self.barring(&self.durable.identity.node, Some(mine)).is_none()
                    && self.keeps(Rule::DataCheck) =>
            {
                Err(VoteRefusal::DataBehind { mine })
            }
            Some(_) | None => Ok(()),
        }
    }

    /// The limit for the comparison with this node's data, if there is one. A node that cannot lead
    /// compares nothing: nobody could be elected in the place of the candidate that it refuses.
    pub(crate) fn max_lag_for(&self, asked: &VoteRequest) -> Option<u64> {
        let config = &self.durable.accepted.config;
        let own = config.members.find(&self.durable.identity.node);
        config
            .election
            .max_lag
            .filter(|_| own.is_some_and(Member::may_lead) && !is_data_accepted(asked))
    }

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

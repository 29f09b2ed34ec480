//! Decides which cluster continues when a recovered one meets the old one, or another recovery
//! (R62, R101-R105). No rule compares the clocks of two machines.
//!
//! The voters of a recovered cluster ask the old voters, and each old voter gives a [`Verdict`]:
//!
//! | old voter | recovery | old voter does | verdict |
//! |---|---|---|---|
//! | has no master | any | stays out; durably if a member's key is proved | `NoMaster` |
//! | follows a master | any | nothing | `Undecided` |
//! | is master; all daemons are new | complete, proves a member's key | yields, durably | `Yields` |
//! | is master; all daemons are new | complete, proves no key | waits for a voter that does | `Undecided` |
//! | is master | otherwise | nothing | `Continues` |
//!
//! Two clusters share no majority, so they cannot agree on one outcome: after a crash or a lost
//! message, one old master may yield and another continue. The two outcomes are therefore unequal.
//! A recovered cluster ends permanently. An old one only stays out, and resumes when it learns that
//! the recovery has ended. Whatever was decided, one cluster remains.
//! [`Ground`] says what else makes an old node take part again.

use alloc::collections::{BTreeMap, BTreeSet};
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::data::types::{Hash, Moment};
use crate::identity::recovery::Recovery;
use crate::state::cluster_view::ClusterView;
use crate::state::node_state::NodeState;
use crate::state::selection::preference;

/// An old cluster with a daemon that has run for this long did not merely come back.
pub(crate) const ESTABLISHED_AFTER: Duration = Duration::from_secs(3600);
/// How long a complete recovery waits for an old master to yield.
pub(crate) const DECISION_WITHIN: Duration = Duration::from_secs(10);
/// The longest pause between two questions of a recovered cluster.
pub const ASK_EVERY: Duration = Duration::from_secs(5);
/// The pause between two notices of a node whose cluster has ended.
pub const NOTICE_EVERY: Duration = Duration::from_secs(2);
/// The maximum number of recoveries that a node remembers.
const RECOVERIES_MAX: usize = 32;

/// Identifies a recovered cluster without revealing its id.
pub type Tag = Hash;

/// Who leads a node's cluster, as that node sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Leadership {
    /// The node itself.
    Master,
    /// Another node.
    Follower,
    /// No master is known, but one may be heard or elected in a moment.
    Pending,
    /// No master has been known since the daemon started.
    NeverLed,
    /// The master was lost, and no other was elected.
    Lost,
}

/// What the decision needs to know of a node of the old cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Standing {
    pub leadership: Leadership,
    /// The longest uptime among this daemon and those of the voters that it hears.
    pub uptime: Duration,
}

impl Standing {
    pub(crate) fn of(voter: &NodeState, view: &ClusterView, now: Moment) -> Self {
        let unled_for = now.held_since(view.since);
        let dead_after = voter.dead_after();
        let leadership = match &view.master {
            Some(master) if master.id == voter.me => Leadership::Master,
            Some(_) => Leadership::Follower,
            // By then a living master has been heard, and no node stands before a whole promise is
            // over.
            None if view.changes == 0 && unled_for >= dead_after / 4 => Leadership::NeverLed,
            None if unled_for >= dead_after * 2 => Leadership::Lost,
            None => Leadership::Pending,
        };
        let heard = voter.other_voters().filter(|other| voter.heard(other, now).is_some());
        let ages = heard.map(|other| preference::age(voter, &other.id, now));
        Self { leadership, uptime: ages.fold(voter.age(now), Duration::max) }
    }
}

/// What a node of the old cluster learns of a recovery.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Claim {
    /// None from a release before 0.7.
    pub tag: Option<Tag>,
    /// Whether `forced` was removed there, and no voter on either side runs a release before 0.7.
    /// Such a release ends the recovery at the sight of an old master, and understands no notice.
    pub is_complete: bool,
    /// Whether the sender proved the key of a member of the old cluster.
    pub has_member_key: bool,
}

/// An old voter's answer to a recovery.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// It knows no master.
    NoMaster,
    /// The old cluster has a master, which may still yield.
    Undecided,
    /// The old cluster gives way.
    Yields,
    /// The old cluster continues.
    Continues,
}

/// Why a node of the old cluster stays out for a recovery. A later variant lasts longer (R160).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Ground {
    /// It had no master, and no member's key was proved. This lasts as long as the process.
    MetStranger,
    /// It had no master, and a member's key was proved. This lasts until the daemon is restarted.
    /// The other voters are not told: they may have a master, which alone decides (R102).
    MetMember,
    /// The master has yielded for the whole cluster. No start ends this.
    Yielded,
}

/// How a daemon came to start.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum StartCause {
    /// The last process stopped in order, and the machine has been running since. That is how an
    /// operator chooses the old cluster.
    Restart,
    /// A crash, a reboot or a power cut, none of which is a decision.
    #[default]
    Interruption,
}

/// The recoveries for which a node of the old cluster stays out.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Exclusions {
    /// At most one has the ground `Yielded`, and that one has a tag.
    grounds: BTreeMap<Option<Tag>, Ground>,
    /// Those that have ended. Their last nodes exclude nobody.
    ended: BTreeSet<Tag>,
}

impl Exclusions {
    /// From a state file, which holds [`Self::met_members`] and [`Self::yielded_to`].
    pub fn new(met_members: &BTreeSet<Option<Tag>>, yielded_to: Option<Tag>) -> Self {
        let met = met_members.iter().map(|tag| (*tag, Ground::MetMember));
        let yielded = yielded_to.map(|tag| (Some(tag), Ground::Yielded));
        Self { grounds: met.chain(yielded).collect(), ended: BTreeSet::new() }
    }

    /// What remains for the next process (R160).
    pub fn after(&self, cause: StartCause) -> Self {
        match cause {
            StartCause::Restart => Self::new(&BTreeSet::new(), self.yielded_to()),
            StartCause::Interruption => Self::new(&self.met_members(), self.yielded_to()),
        }
    }

    /// The recoveries that proved a member's key while this node had no master.
    pub fn met_members(&self) -> BTreeSet<Option<Tag>> {
        self.with_ground(Ground::MetMember).collect()
    }

    /// The recovery to which the cluster has yielded.
    pub fn yielded_to(&self) -> Option<Tag> {
        self.with_ground(Ground::Yielded).next().flatten()
    }

    /// Whether the node must neither stand nor vote.
    pub fn is_out(&self) -> bool {
        !self.grounds.is_empty()
    }

    /// The node meets a recovery of its cluster (R102, R104).
    pub fn meet(&mut self, ours: Standing, claim: Claim) -> Verdict {
        if claim.tag.is_some_and(|tag| self.ended.contains(&tag)) {
            return Verdict::Continues;
        }
        if self.yielded_to().is_some() {
            return Verdict::Yields;
        }
        let may_yield = claim.is_complete && ours.uptime < ESTABLISHED_AFTER;
        match ours.leadership {
            Leadership::Master if !self.is_out() => {
                let Some(tag) = claim.tag else { return Verdict::Continues };
                if !may_yield {
                    return Verdict::Continues;
                }
                if !claim.has_member_key {
                    return Verdict::Undecided;
                }
                self.exclude_self(Some(tag), Ground::Yielded);
                Verdict::Yields
            }
            Leadership::Follower => Verdict::Undecided,
            Leadership::Master | Leadership::Pending => Verdict::NoMaster,
            // A copy of cluster.yaml must not suffice to stop a cluster that has worked.
            Leadership::Lost if !claim.has_member_key => Verdict::NoMaster,
            Leadership::Lost | Leadership::NeverLed => {
                let has_room =
                    self.grounds.len() < RECOVERIES_MAX || self.grounds.contains_key(&claim.tag);
                let ground =
                    if claim.has_member_key { Ground::MetMember } else { Ground::MetStranger };
                let tag = if has_room { claim.tag } else { None };
                self.exclude_self(tag, ground);
                Verdict::NoMaster
            }
        }
    }

    /// A member reports that the cluster has yielded to that recovery (R101).
    pub fn peer_yielded(&mut self, tag: Tag) {
        if !self.ended.contains(&tag) && self.yielded_to().is_none() {
            self.exclude_self(Some(tag), Ground::Yielded);
        }
    }

    /// The holder of a member's key reports that this recovery has ended (R103).
    pub fn recovery_ended(&mut self, tag: Tag) {
        self.grounds.remove(&Some(tag));
        if self.ended.len() >= RECOVERIES_MAX && !self.ended.contains(&tag) {
            self.ended.pop_first();
        }
        self.ended.insert(tag);
    }

    /// A node without such a key reports the same. It only undoes what needed no key.
    pub fn stranger_ended(&mut self, tag: Tag) {
        self.grounds.retain(|met, ground| (*met, *ground) != (Some(tag), Ground::MetStranger));
    }

    fn exclude_self(&mut self, tag: Option<Tag>, ground: Ground) {
        let known = self.grounds.entry(tag).or_insert(ground);
        *known = ground.max(*known);
    }

    fn with_ground(&self, wanted: Ground) -> impl Iterator<Item = Option<Tag>> {
        self.grounds.iter().filter(move |(_, ground)| **ground == wanted).map(|(tag, _)| *tag)
    }
}

/// How long a voter of a recovered cluster has been waiting for the decision of an old master.
#[derive(Clone, Copy, Debug, Default)]
pub struct DecisionWait {
    since: Option<Duration>,
}

impl DecisionWait {
    /// Evaluates one round of answers at the uptime `now`. Returns the verdict for which the
    /// recovered cluster has to end, if there is one (R62, R102).
    pub fn ends_for(
        &mut self,
        verdicts: &[Verdict],
        ours: Completion,
        now: Duration,
    ) -> Option<Verdict> {
        if verdicts.contains(&Verdict::Continues) {
            return Some(Verdict::Continues);
        }
        if !verdicts.contains(&Verdict::Undecided) {
            self.since = None;
            return None;
        }
        let waited = now.saturating_sub(*self.since.get_or_insert(now));
        if ours == Completion::Incomplete || waited >= DECISION_WITHIN {
            return Some(Verdict::Undecided);
        }
        None
    }
}

/// Whether a recovered cluster claims to be complete.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Completion {
    Incomplete,
    /// `forced` was removed, and no voter is known to run a release before 0.7.
    Complete,
}

/// Whether the recovery `ours` ends beside `theirs`, which has not ended (R105). If both began in
/// the same term, the tags decide; a release without a tag ends by itself then.
pub fn ends_beside_rival(ours: (Recovery, Tag), theirs: (Recovery, Option<Tag>)) -> bool {
    let (our_recovery, our_tag) = ours;
    let (their_recovery, their_tag) = theirs;
    if !our_recovery.ends_beside(&their_recovery) {
        return false;
    }
    let is_tie = their_recovery.ends_beside(&our_recovery);
    !is_tie || their_tag.is_some_and(|their_tag| our_tag > their_tag)
}

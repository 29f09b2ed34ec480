//! Decides which cluster continues when a recovered cluster meets the old cluster or another
//! recovered cluster (R62, R101-R105).
//!
//! A *recovery* is a cluster that an operator has rebuilt by force after the *old* cluster lost its
//! majority. If the old nodes come back, only one of the two clusters may continue. An old node
//! that *stays out* neither votes nor runs for election. No rule compares the clocks of two
//! machines.
//!
//! The voters of a recovered cluster query the old voters. Each old voter replies with a
//! [`Verdict`]:
//!
//! | the old voter | the recovery | action of the old voter | verdict |
//! |---|---|---|---|
//! | has no master | any | stays out; stores that on disk if the recovery proves a member's key | `NoMaster` |
//! | follows a master | any | none | `Undecided` |
//! | is master; all daemons started recently | is complete, proves a member's key | yields, and stores that on disk | `Yields` |
//! | is master; all daemons started recently | is complete, proves no key | waits for a voter that proves a key | `Undecided` |
//! | is master | otherwise | none | `Continues` |
//!
//! The two clusters share no majority, so their decisions can contradict each other. For example,
//! one master of the old cluster yields and then crashes. Its successor replies `Continues`, which
//! ends the recovery. Both clusters have then given way.
//!
//! To keep one cluster running even then, only the end of a recovered cluster is permanent. An old
//! cluster merely stays out, and resumes when it learns that the recovery has ended.
//!
//! [`Ground`] describes the other ways in which an old node resumes.

use alloc::collections::{BTreeMap, BTreeSet};
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::data::types::{Hash, Moment};
use crate::identity::recovery::Recovery;
use crate::state::cluster_view::ClusterView;
use crate::state::node_state::NodeState;
use crate::state::selection::preference;

/// The uptime after which a cluster never gives way to a cluster that was recovered from it by
/// force. It is enough that one daemon has run for this long, because the cluster has then not just
/// come back from an outage.
pub(crate) const ESTABLISHED_AFTER: Duration = Duration::from_hours(1);
/// How long a recovered cluster waits for the old cluster's master to give way. The wait applies
/// only once the operator has completed the recovery.
pub(crate) const DECISION_WITHIN: Duration = Duration::from_secs(10);
/// The longest interval between two queries that a recovered cluster sends to the old voters.
pub const ASK_EVERY: Duration = Duration::from_secs(5);
/// The interval at which a node repeats the notice that its cluster has ended.
pub const NOTICE_EVERY: Duration = Duration::from_secs(2);
/// The maximum number of recoveries that a node remembers.
const RECOVERIES_MAX: usize = 32;

/// Identifies a recovered cluster without revealing its id.
pub type Tag = Hash;

/// Which node is the master of a node's cluster, from that node's point of view.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Leadership {
    /// This node is the master.
    Master,
    /// Another node is the master.
    Follower,
    /// No master is known, but a master may send a heartbeat or be elected shortly.
    Pending,
    /// No master has been known since the daemon started.
    NeverLed,
    /// The master was lost, and no successor was elected.
    Lost,
}

/// The facts that decide whether a node of the old cluster gives way to a recovered cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Standing {
    pub leadership: Leadership,
    /// The longest daemon uptime among this node and the reachable voters.
    pub uptime: Duration,
}

impl Standing {
    /// Collects the facts about this node at `now`: whether its cluster has a master, and how long
    /// its daemons have run.
    pub(crate) fn of(state: &NodeState, view: &ClusterView, now: Moment) -> Self {
        let without_master_for = now.held_since(view.since);
        let dead_after = state.dead_after();

        let leadership = match &view.master {
            Some(master) if master.id == state.me => Leadership::Master,
            Some(_) => Leadership::Follower,
            // This daemon has seen no master since it started (`changes` is 0). A live master would
            // have sent a heartbeat within a quarter of `dead_after`, so the cluster has none. No
            // election is about to finish either, because nodes do not vote right after they start.
            None if view.changes == 0 && without_master_for >= dead_after / 4 => {
                Leadership::NeverLed
            }
            // There has been no master for longer than an ordinary failover takes (R104).
            None if without_master_for >= dead_after * 2 => Leadership::Lost,
            None => Leadership::Pending,
        };

        let reachable = state.other_voters().filter(|other| state.heard(other, now).is_some());
        let ages = reachable.map(|other| preference::age(state, &other.id, now));
        Self { leadership, uptime: ages.fold(state.age(now), Duration::max) }
    }
}

/// The information that a node of the old cluster receives about a recovered cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Claim {
    /// The tag of the recovered cluster.
    pub tag: Tag,
    /// Whether the operator has removed the key `forced` from the recovered cluster.yaml.
    pub is_complete: bool,
    /// Whether the sender has authenticated with the key of a member of the old cluster.
    pub has_member_key: bool,
}

/// The reply of a voter of the old cluster to the query of a recovered cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// The voter of the old cluster knows of no master.
    NoMaster,
    /// The old cluster has a master, which has not yet decided whether to give way to the recovered
    /// cluster.
    Undecided,
    /// The old cluster gives way to the recovered cluster.
    Yields,
    /// The old cluster continues.
    Continues,
}

/// Why a node of the old cluster stays out of elections after it has learned of a recovered
/// cluster. The variants are ordered from the shortest exclusion to the longest (R160).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Ground {
    /// While this node had no master, a recovered cluster contacted it without proving possession
    /// of an old member's key. The node stays out of elections only until its daemon exits.
    MetStranger,
    /// While this node had no master, a recovered cluster contacted it and proved possession of an
    /// old member's key. The node stays out of elections until its daemon is restarted cleanly.
    ///
    /// The node does not tell the other voters to stay out too. They may have a master, and only a
    /// master may decide for the whole cluster (R102).
    MetMember,
    /// The old cluster's master has given way to the recovered cluster, on behalf of all its nodes.
    /// The node stays out of elections even after a restart.
    Yielded,
}

/// The reason why the daemon has started.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum StartCause {
    /// The previous process stopped cleanly, and the machine has not rebooted since. This counts as
    /// an operator's decision to keep the old cluster instead of a recovered one.
    Restart,
    /// The daemon starts after a crash, a reboot or a power cut. Unlike a clean restart, this is
    /// not taken as an operator's decision.
    #[default]
    Interruption,
}

/// The recoveries that keep a node of the old cluster from voting and from running for election.
///
/// | entry in `grounds` | added by | removed by | survives a start of the daemon |
/// |---|---|---|---|
/// | `MetStranger` | `meet`, without a master | `recovery_ended`, `stranger_ended` | no |
/// | `MetMember` | `meet`, without a master | `recovery_ended` | only after an `Interruption` |
/// | `Yielded` | `meet`, as master; `peer_yielded` | `recovery_ended` | yes |
///
/// An entry can be replaced only by one from a later row. Both methods that remove entries need a
/// tag, so only a start of the daemon (`after`) can remove the entry with the key `None`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Exclusions {
    /// For each recovered cluster that keeps this node out of elections, the reason. The key is the
    /// tag that identifies that cluster.
    ///
    /// The key `None` is shared by all clusters that were stored without a tag, or for which the map had no
    /// room. At most one entry is `Yielded`, and its key is never `None`.
    grounds: BTreeMap<Option<Tag>, Ground>,
    /// The recovered clusters that are known to have ended. Meeting a leftover node of such a
    /// cluster does not keep this node out of elections. Only `recovery_ended` changes this set,
    /// and it is not stored on disk.
    ended: BTreeSet<Tag>,
}

impl Exclusions {
    /// Restores the exclusions from a state file, which stores the results of [`Self::met_members`]
    /// and [`Self::yielded_to`].
    pub fn new(met_members: &BTreeSet<Option<Tag>>, yielded_to: Option<Tag>) -> Self {
        let met = met_members.iter().map(|tag| (*tag, Ground::MetMember));
        let yielded = yielded_to.map(|tag| (Some(tag), Ground::Yielded));
        Self { grounds: met.chain(yielded).collect(), ended: BTreeSet::new() }
    }

    /// Returns the exclusions from elections that still apply after the daemon has started again
    /// for the reason `cause` (R160).
    pub fn after(&self, cause: StartCause) -> Self {
        match cause {
            // A clean restart is how an operator lets the node take part in elections again. It
            // lifts every exclusion, unless the node's cluster has yielded to a recovered one.
            StartCause::Restart => Self::new(&BTreeSet::new(), self.yielded_to()),
            StartCause::Interruption => Self::new(&self.met_members(), self.yielded_to()),
        }
    }

    /// Returns the tags of the recovered clusters that keep this node out of elections for the
    /// reason `MetMember`. These clusters have authenticated with an old member's key, at a time
    /// when this node had no master.
    pub fn met_members(&self) -> BTreeSet<Option<Tag>> {
        self.with_ground(Ground::MetMember).collect()
    }

    /// Returns the recovery to which the old cluster has yielded, if any.
    pub fn yielded_to(&self) -> Option<Tag> {
        self.with_ground(Ground::Yielded).next().flatten()
    }

    /// Returns whether the node must neither vote nor run for election.
    pub fn is_out(&self) -> bool {
        !self.grounds.is_empty()
    }

    /// Handles a query from a cluster that was recovered by force from this node's cluster, and
    /// returns the reply. The node excludes itself from elections if the rules require it (R102,
    /// R104).
    pub fn meet(&mut self, ours: Standing, claim: Claim) -> Verdict {
        if self.ended.contains(&claim.tag) {
            return Verdict::Continues;
        }
        if self.yielded_to().is_some() {
            return Verdict::Yields;
        }

        match ours.leadership {
            Leadership::Master if !self.is_out() => self.decide_as_master(ours.uptime, claim),
            // Only the master decides for its cluster (R102).
            Leadership::Follower => Verdict::Undecided,
            // Reply that there is no master, but do not exclude this node from elections. There are
            // two cases:
            // - `Master`: this master has already withdrawn from elections, and is about to stop.
            // - `Pending`: the cluster may be in the middle of an ordinary failover, which needs
            //   this node's vote (R104).
            Leadership::Master | Leadership::Pending => Verdict::NoMaster,
            // Reply that there is no master, but keep taking part in elections. The sender has not
            // proved that it has a member's key, so it could be anyone with a copy of cluster.yaml.
            // Such a stranger must not be able to stop a cluster that has had a master.
            Leadership::Lost if !claim.has_member_key => Verdict::NoMaster,
            Leadership::Lost | Leadership::NeverLed => {
                // If the table of recoveries (`grounds`) is full, record this one under the key
                // `None`. All recoveries that do not fit share that key.
                let has_room = self.grounds.len() < RECOVERIES_MAX
                    || self.grounds.contains_key(&Some(claim.tag));
                let ground =
                    if claim.has_member_key { Ground::MetMember } else { Ground::MetStranger };

                let tag = has_room.then_some(claim.tag);
                self.exclude_self(tag, ground);
                Verdict::NoMaster
            }
        }
    }

    /// Decides, as the master of the old cluster, whether that cluster yields to the recovery in
    /// `claim` (R102). `uptime` is the longest daemon uptime among the reachable voters.
    fn decide_as_master(&mut self, uptime: Duration, claim: Claim) -> Verdict {
        let is_established = uptime >= ESTABLISHED_AFTER;
        if !claim.is_complete || is_established {
            return Verdict::Continues;
        }

        // The sender has not authenticated with a member's key. Postpone the decision, because
        // another voter of the recovered cluster may still do so.
        if !claim.has_member_key {
            return Verdict::Undecided;
        }

        self.exclude_self(Some(claim.tag), Ground::Yielded);
        Verdict::Yields
    }

    /// Handles a member's report that the cluster has yielded to the recovery `tag` (R101).
    pub fn peer_yielded(&mut self, tag: Tag) {
        if !self.ended.contains(&tag) && self.yielded_to().is_none() {
            self.exclude_self(Some(tag), Ground::Yielded);
        }
    }

    /// Handles a report that the recovered cluster `tag` has ended, from a sender that has
    /// authenticated with a member's key. If this node stayed out of elections because of that
    /// cluster, it takes part again (R103).
    pub fn recovery_ended(&mut self, tag: Tag) {
        self.grounds.remove(&Some(tag));

        // If the set is full, forget an arbitrary recovery to make room.
        if self.ended.len() >= RECOVERIES_MAX && !self.ended.contains(&tag) {
            self.ended.pop_first();
        }
        self.ended.insert(tag);
    }

    /// Handles an unauthenticated report that the recovered cluster `tag` has ended.
    ///
    /// If an equally unauthenticated message from that cluster has excluded this node from
    /// elections (`Ground::MetStranger`), the exclusion is lifted. Any other exclusion stays.
    pub fn stranger_ended(&mut self, tag: Tag) {
        self.grounds.retain(|met, ground| (*met, *ground) != (Some(tag), Ground::MetStranger));
    }

    /// Records that this node stays out of elections because of the recovered cluster `tag`. If a
    /// reason is already recorded for that cluster, keeps the one that excludes the node for
    /// longer.
    fn exclude_self(&mut self, tag: Option<Tag>, ground: Ground) {
        let current = self.grounds.entry(tag).or_insert(ground);
        *current = ground.max(*current);
    }

    /// Returns the tags of the recovered clusters for which this node stays out of elections for
    /// the reason `wanted`.
    fn with_ground(&self, wanted: Ground) -> impl Iterator<Item = Option<Tag>> {
        self.grounds.iter().filter(move |(_, ground)| **ground == wanted).map(|(tag, _)| *tag)
    }
}

/// Tracks how long a voter of a recovered cluster has waited for the old cluster's master to decide
/// whether it gives way.
#[derive(Clone, Copy, Debug, Default)]
pub struct DecisionWait {
    /// The uptime at which the wait began, or `None` if the voter is not waiting. `ends_for` sets
    /// it in the first round of replies with an `Undecided`, and clears it in a round without one.
    since: Option<Duration>,
}

impl DecisionWait {
    /// Evaluates one round of replies from the old cluster's voters. Returns the verdict that
    /// forces this recovered cluster to end, or `None` if it may continue (R62, R102). `now` is the
    /// current uptime.
    pub fn ends_for(
        &mut self,
        verdicts: &[Verdict],
        ours: Completion,
        now: Duration,
    ) -> Option<Verdict> {
        if verdicts.contains(&Verdict::Continues) {
            return Some(Verdict::Continues);
        }
        // No voter has replied that the old cluster's master is still deciding, so stop waiting.
        if !verdicts.contains(&Verdict::Undecided) {
            self.since = None;
            return None;
        }

        // The old cluster has a master, which has not decided yet whether to give way to this
        // recovered cluster. It never gives way to a recovery that the operator has not completed,
        // so such a recovery ends at once. A completed recovery waits up to `DECISION_WITHIN` for
        // the decision, and then ends.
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
    /// The recovery is finished: the operator has removed the key `forced` from cluster.yaml.
    Complete,
}

/// Returns whether the recovered cluster `ours` must end because the recovered cluster `theirs` is
/// running too (R105).
///
/// `Recovery::ends_beside` ranks the two clusters. In a tie, the cluster with the higher tag
/// (identifier) ends.
pub fn ends_beside_rival(ours: (Recovery, Tag), theirs: (Recovery, Tag)) -> bool {
    let (our_recovery, our_tag) = ours;
    let (their_recovery, their_tag) = theirs;
    if !our_recovery.ends_beside(&their_recovery) {
        return false;
    }

    let is_tie = their_recovery.ends_beside(&our_recovery);
    !is_tie || our_tag > their_tag
}

//! Handles the conflicts that can follow a forced recovery.
//!
//! An operator runs `quorate recover` when the majority is lost, and the surviving nodes then form
//! a new cluster. The lost nodes may come back, or may be recovered into a cluster of their own.
//! Only one cluster may continue, and [`quorate_protocol::meeting`] decides which. If this node's
//! cluster has to give way, this module withdraws the node from elections, and raises the alarms.
//!
//! - A *former* cluster is one from which this node's cluster was recovered.
//! - A *rival* is another cluster that was recovered from the same former cluster.
//! - A *tag* is a hash that identifies a recovered cluster.
//! - An *exclusion* keeps a node of the old cluster out of elections. It is lifted if the new
//!   cluster shuts down.
//!
//! The two sides give way differently. One node can be on both, if its recovered cluster is
//! recovered again.
//!
//! | this node belongs to | it gives way through | stored as | tested by | reversible |
//! |---|---|---|---|---|
//! | the old cluster | `change_exclusions` | an exclusion | `Exclusions::is_out` | yes |
//! | a recovered cluster | `end_cluster` | a suspension from voting | `has_ended` | no |
//!
//! A suspension takes precedence over the exclusions. It can also have other causes, such as a
//! rolled-back disk. `is_suspended` is true for any cause, and `has_ended` only if the cause is the
//! end of the cluster.

use std::fmt::Display;
use std::time::Duration;

use quorate_protocol::effects::Input;
use quorate_protocol::meeting::{
    Claim, DecisionWait, Exclusions, Standing, Tag, Verdict, ends_beside_rival,
};
use quorate_protocol::membership::Member;
use quorate_protocol::types::{ClusterId, NodeId, Pin};
use quorate_storage::RENEW;
use quorate_storage::daemon_event::DaemonEvent;
use quorate_system::thread::lock;
use quorate_wire::cluster_query::{ClusterAnswer, Successor, tag_of};
use quorate_wire::codes::{Code, Severity};
use quorate_wire::hello::HelloError;
use quorate_wire::state_metadata::Former;

use super::IdentityChecks;
use crate::cluster_query::{Found, OwnCluster};

/// The phrases by which `is_end_of_cluster` recognizes why a node was barred from voting. They are
/// stored in existing state files, so they must not change.
const RECOVERED_TWICE: &str = "recovered twice";
const OLD_MAJORITY_LIVES: &str = "its old majority lives";
const ENDED_AT_PEER: &str = "has ended for another cluster";

/// Returns whether `why`, the stored reason why a node is barred from voting, says that the node's
/// cluster has shut down in favour of another cluster.
pub fn is_end_of_cluster(why: &str) -> bool {
    [RECOVERED_TWICE, OLD_MAJORITY_LIVES, ENDED_AT_PEER].iter().any(|part| why.contains(part))
}

/// Returns the reason why `ours`, a cluster created by a forced recovery, has to shut down
/// permanently. Returns `None` if it may continue.
///
/// `found` holds the latest answers of the old cluster's voters. `wait` tracks how long this node
/// has waited for the old cluster to decide, and `now` is the time since `wait` was created.
pub fn ends_for(
    found: &[(Member, Found)],
    ours: &OwnCluster,
    wait: &mut DecisionWait,
    now: Duration,
) -> Option<String> {
    // Each voter of the old cluster says whether that cluster continues. `decisive` is the verdict
    // that forces our cluster to shut down, if any. `Continues` always does. `Undecided` does if
    // our recovery is incomplete, or if the old master has taken too long to decide.
    let verdicts: Vec<Verdict> = found.iter().filter_map(|(_, found)| verdict(found)).collect();
    let decisive = wait.ends_for(&verdicts, ours.completion, now);

    // Find the first answer that forces our cluster to end, and build the reason from that answer.
    found.iter().find_map(|(voter, found)| match found {
        // The voter belongs to a rival cluster, which was created by a separate forced recovery of
        // the same old cluster.
        Found::Answers(ClusterAnswer::Recovered { successor: theirs, .. }) => {
            ends_for_rival(&voter.id, ours, theirs)
        }
        // This voter still belongs to the old cluster, and has given the verdict that forces our
        // cluster to shut down (`decisive`). Name the voter in the reason.
        Found::Answers(ClusterAnswer::Same(theirs)) if Some(theirs.verdict()) == decisive => {
            let state = match &theirs.master {
                Some(master) => format!("follows {master}"),
                None => "continues".to_owned(),
            };
            Some(format!(
                "this cluster was recovered by force, and {OLD_MAJORITY_LIVES}: {} {state}",
                voter.id
            ))
        }
        Found::Answers(_) | Found::OtherKey | Found::Silent(_) | Found::Unclear(_) => None,
    })
}

/// Returns a voter's verdict on whether the old cluster, which a forced recovery has replaced, is
/// still running. `found` is the voter's answer. Returns `None` unless the voter still belongs to
/// the old cluster.
pub fn verdict(found: &Found) -> Option<Verdict> {
    let Found::Answers(ClusterAnswer::Same(theirs)) = found else { return None };
    Some(theirs.verdict())
}

/// Returns whether the voter that gave the answer `found` belongs to a running *rival*: a cluster
/// created by a separate forced recovery of the same old cluster as ours.
pub fn is_rival(found: &Found) -> bool {
    let Found::Answers(ClusterAnswer::Recovered { successor, .. }) = found else { return false };
    !successor.has_ended
}

/// Returns the reason why the cluster `ours` has to shut down in favour of `theirs`, or `None` if
/// it may continue. The two were created by separate forced recoveries of the same old cluster.
/// `other` is a node of `theirs`.
fn ends_for_rival(other: &NodeId, ours: &OwnCluster, theirs: &Successor) -> Option<String> {
    // `ends_beside_rival` ranks the two recoveries by their terms, and breaks a tie by their tags.
    let must_give_way =
        ends_beside_rival((ours.recovery, ours.tag()), (theirs.recovery(), theirs.tag));
    if !must_give_way || theirs.has_ended {
        return None;
    }

    let Successor { generation, began, .. } = theirs;
    Some(format!(
        "this cluster was {RECOVERED_TWICE}: {other} continues as generation {generation} since \
         term {began}, and this node would be a second master beside it"
    ))
}

/// Returns the message that is shown when this node learns from `peer` that its cluster was
/// recovered by force without this node.
fn left_behind_message(peer: &dyn Display) -> String {
    format!(
        "this cluster was recovered by force without this node: it continues on {peer}. If that is \
         intended, stop this daemon, and {RENEW}. To keep this side instead, stop {peer} first, \
         then restart this daemon"
    )
}

/// Returns the message that is shown when this node's whole cluster has given way to a cluster that
/// was recovered from it by force.
fn yielded_message() -> String {
    format!(
        "this cluster has yielded to a completed recovery of it: its voters were given up as lost, \
         and came back. To join the recovered cluster, stop this daemon, and {RENEW}. To continue \
         from this side instead, stop all nodes of both, and run `quorate recover` here"
    )
}

impl IdentityChecks {
    /// Returns the clusters from which this cluster was recovered by force, the latest first.
    pub(crate) fn formers(&self) -> Vec<Former> {
        self.disk_metadata.formers()
    }

    /// Among the old clusters from which ours was recovered by force, returns the latest whose id
    /// satisfies `matches_id`.
    pub(crate) fn former(&self, matches_id: impl Fn(ClusterId) -> bool) -> Option<Former> {
        self.disk_metadata.formers().into_iter().find(|former| matches_id(former.cluster))
    }

    /// Handles a peer that has authenticated, but has hung up after reading our first message (the
    /// hello).
    ///
    /// If our cluster comes from a forced recovery, the peer may have hung up because it still
    /// belongs to the old cluster. That cluster may then be running again, so wake the
    /// `recovery-watch` thread to query it.
    pub(crate) fn on_disconnect_after_hello(&self, peer: &NodeId) {
        if self.disk_metadata.formers().iter().any(|former| former.keys.contains_key(peer)) {
            self.wake_watch();
        }
    }

    /// Wakes the `recovery-watch` thread, which queries the voters of the former clusters.
    pub(crate) fn wake_watch(&self) {
        // If the channel is full, a wake-up is already pending. One is enough, because the thread
        // queries all voters each time it wakes.
        let (sender, _) = &self.watch_wakeup;
        sender.try_send(()).ok();
    }

    /// Waits until a member of an old cluster (one from which ours was recovered) connects, our
    /// cluster shuts down permanently, or `timeout` passes.
    pub(crate) fn wait_for_news(&self, timeout: Duration) {
        // The channel cannot disconnect, because `self` also holds the sender. The only possible
        // error is the timeout.
        let (_, receiver) = &self.watch_wakeup;
        receiver.recv_timeout(timeout).ok();
    }

    /// Stores the list of old clusters from which ours was recovered by force, as another member
    /// has reported it.
    pub(crate) fn learn_formers(&self, formers: Vec<Former>) {
        self.disk_metadata.learn_formers(formers);
    }

    /// Returns whether this node is suspended from voting, for any reason. The suspension is stored
    /// on its disk, and is permanent.
    pub(crate) fn is_suspended(&self) -> bool {
        self.disk_metadata.suspended().is_some()
    }

    /// Returns whether this node is barred from voting because its cluster has shut down in favour
    /// of another cluster. This only happens to a cluster that was created by a forced recovery.
    pub(crate) fn has_ended(&self) -> bool {
        self.disk_metadata.suspended().is_some_and(|why| is_end_of_cluster(&why))
    }

    // ---- as a node of the old cluster --------------------------------------------------------

    /// Withdraws this node from elections if its state file says that a forced recovery has
    /// replaced its cluster (R160). Must be called before the node can vote or run for election.
    pub(crate) fn restore_exclusion(&self) {
        let exclusions = lock(&self.exclusions);
        if exclusions.is_out() {
            self.withdraw(&exclusions, &"the recovered side");
        }
    }

    /// If a forced recovery has created a new cluster from ours, and ours has given way to it,
    /// returns the tag (an identifying hash) of that new cluster.
    pub(crate) fn yielded_to(&self) -> Option<Tag> {
        self.disk_metadata.yielded_to()
    }

    /// Handles a peer whose introductory message (hello) this node has rejected. The reason may be
    /// that a forced recovery has replaced our cluster with the peer's. In that case, raises an
    /// alarm, and may withdraw this node from elections.
    pub(crate) fn note_refused(&self, peer: &NodeId, error: &HelloError) {
        if let HelloError::Recovered { theirs, .. } = error {
            self.report_recovery(peer, error);
            self.exclude_self(peer, tag_of(*theirs), Proved::MemberKey);
        }
    }

    /// Handles an answer from `peer` which reports that our cluster was recovered by force.
    pub(crate) fn on_recovery(&self, peer: &NodeId, answer: &ClusterAnswer, proved: Proved) {
        let ClusterAnswer::Recovered { generation, successor, .. } = answer else { return };

        // A forced recovery has created a new cluster from ours. Unless that new cluster has
        // already shut down, raise an alarm, and withdraw from elections if necessary.
        if !successor.has_ended {
            self.report_generation(peer, *generation);
            self.exclude_self(peer, successor.tag, proved);
        }
    }

    /// Handles the news that a forced recovery has replaced our cluster by the cluster `tag`.
    ///
    /// If this node has a master, it leaves the decision to that master, which makes it in
    /// `answer_recovery` when the new cluster queries it.
    ///
    /// Without a master, the node normally withdraws from elections (see `Exclusions::meet`). It
    /// keeps taking part if an ordinary failover may still be in progress. It also does so if it
    /// has had a master since it started, and `peer` has proved only a storage id.
    fn exclude_self(&self, peer: &NodeId, tag: Tag, proved: Proved) {
        let Some(state) = self.delivery.cluster_state() else { return };
        // Always pass `is_complete: false`, even if the recovery is complete. For an incomplete
        // recovery, `meet` withdraws this node from elections only if it knows no master, which is
        // the behaviour wanted here.
        let claim = Claim { tag, is_complete: false, has_member_key: proved == Proved::MemberKey };
        self.change_exclusions(peer, |exclusions| exclusions.meet(state.standing, claim));
    }

    /// Tells `peer` whether our cluster is still running. `peer` belongs to a new cluster that a
    /// forced recovery has created from ours, and `generation` is the generation of that new
    /// cluster.
    pub(crate) fn answer_recovery(
        &self,
        peer: &NodeId,
        generation: u64,
        ours: Standing,
        claim: Claim,
    ) -> Verdict {
        self.report_generation(peer, generation);
        self.change_exclusions(peer, |exclusions| exclusions.meet(ours, claim))
    }

    /// Handles a report from the member `peer` that our cluster has given way to a new cluster,
    /// which a forced recovery has created. `tag` identifies the new cluster.
    pub(crate) fn on_yield(&self, peer: &NodeId, tag: Tag) {
        self.change_exclusions(peer, |exclusions| exclusions.peer_yielded(tag));
    }

    /// Handles a report from `peer` that the cluster `tag`, which was created by a forced recovery
    /// to replace ours, has shut down permanently. If this node has stayed out of elections because
    /// of that cluster, it may take part again unless another reason remains.
    pub(crate) fn on_ended_recovery(&self, peer: &NodeId, tag: Tag, proved: Proved) {
        // A sender without a member's key can lift only an exclusion that was caused without such a
        // key.
        self.change_exclusions(peer, |exclusions| match proved {
            Proved::MemberKey => exclusions.recovery_ended(tag),
            Proved::StorageId => exclusions.stranger_ended(tag),
        });
    }

    /// Applies `change` to the *exclusions*, which record that a forced recovery has replaced this
    /// node's cluster, and saves them in the state file. Depending on the new exclusions, this node
    /// then withdraws from elections or takes part again.
    ///
    /// The lock is held throughout, so that the state file and the election see concurrent changes
    /// in the same order.
    fn change_exclusions<T>(&self, peer: &NodeId, change: impl FnOnce(&mut Exclusions) -> T) -> T {
        let mut exclusions = lock(&self.exclusions);
        let was_out = exclusions.is_out();
        let had_yielded_to = exclusions.yielded_to();
        let outcome = change(&mut exclusions);

        // A node that is permanently barred from voting must never resume.
        if self.is_suspended() {
            return outcome;
        }

        self.disk_metadata.set_exclusions(&exclusions);
        // `is_out` is true while any exclusion exists. Notify the election and the operator only if
        // that has changed, or if the cluster to which ours has yielded has changed.
        if exclusions.is_out() == was_out && exclusions.yielded_to() == had_yielded_to {
            return outcome;
        }

        if exclusions.is_out() {
            self.withdraw(&exclusions, peer);
        } else {
            self.delivery.deliver(Input::Resume);
            let message =
                format!("{peer} reports that the recovery has ended: this node takes part again");
            self.delivery.report_event(
                DaemonEvent::new(Code::AlarmRecoveredElsewhere, message)
                    .with_severity(Severity::Warning),
            );
        }

        outcome
    }

    /// Stops this node from voting and running for election, and raises an alarm with the reason.
    fn withdraw(&self, exclusions: &Exclusions, peer: &dyn Display) {
        let has_yielded = exclusions.yielded_to().is_some();
        let reason = if has_yielded { yielded_message() } else { left_behind_message(peer) };
        self.delivery.deliver(Input::Withdraw { reason: reason.clone() });
        self.report(Code::AlarmRecoveredElsewhere, reason);
    }

    /// Raises the alarm that `peer` has replaced our cluster by a forced recovery. `generation` is
    /// the generation of the new cluster.
    fn report_generation(&self, peer: &NodeId, generation: u64) {
        self.report_recovery(
            peer,
            &format_args!(
                "this cluster was recovered by force without this node, and continues there as \
                 generation {generation}"
            ),
        );
    }

    /// Raises the alarm that `peer` has replaced our cluster by a forced recovery. It is raised
    /// once for each peer.
    fn report_recovery(&self, peer: &NodeId, details: &dyn Display) {
        if self.lock().recovered.insert(peer.clone()) {
            let message = format!("{peer}: {details}");
            self.report(Code::AlarmRecoveredElsewhere, message);
        }
    }

    // ---- as a node of a recovered cluster ----------------------------------------------------

    /// Raises an alarm for each voter in `found` that belongs to a rival cluster, once per voter. A
    /// *rival* arises if the same old cluster was recovered by force twice: one recovery has
    /// created our cluster, and the other the rival. The alarm says that the rival has to shut
    /// down.
    ///
    /// Call this only after `ends_for` has returned `None` for `found`. That shows that our cluster
    /// takes precedence over each rival, which this function does not check.
    pub(crate) fn report_rivals(&self, found: &[(Member, Found)]) {
        for (Member { id, .. }, _) in found.iter().filter(|(_, found)| is_rival(found)) {
            if self.lock().rivals.insert(id.clone()) {
                let message = format!(
                    "{id} also recovered this cluster; its recovery is the later one, and ends \
                     when it learns of this one"
                );
                self.report(Code::AlarmRecoveredElsewhere, message);
            }
        }
    }

    /// Shuts our cluster down permanently if a rival cluster takes precedence.
    ///
    /// `ours` and `theirs` were created by two separate forced recoveries of the cluster `former`.
    /// The node `other` belongs to `theirs`, and has authenticated with the key `pin`.
    pub(crate) fn meet_other_recovery(
        &self,
        other: &NodeId,
        pin: Pin,
        former: &Former,
        theirs: &Successor,
        ours: &OwnCluster,
    ) {
        // Shutting a cluster down is permanent, so believe `other` only if it has authenticated
        // with the key of a member of the old cluster.
        let is_member = former.keys.values().any(|member_pin| *member_pin == pin);
        if is_member && let Some(reason) = ends_for_rival(other, ours, theirs) {
            self.end_cluster(reason);
        }
    }

    /// Handles a report from the member `peer` that our cluster has shut down permanently. This
    /// only happens to a cluster that was created by a forced recovery.
    pub(crate) fn on_own_end(&self, peer: &NodeId) {
        self.end_cluster(format!(
            "this cluster was recovered by force, and {ENDED_AT_PEER}: `quorate status` on {peer} \
             shows which"
        ));
    }

    /// Shuts this node's part of the cluster down for good, by barring the node from voting. A
    /// cluster that a forced recovery has created does this when it has to give way to another
    /// cluster. The `recovery-watch` thread then notifies the other voters.
    pub(crate) fn end_cluster(&self, reason: String) {
        self.suspend_voting(Code::AlarmRecoveredElsewhere, reason);
        self.wake_watch();
    }
}

/// How a node of a recovered cluster has authenticated itself to a node of the old cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Proved {
    /// The node proved the key of a member of the old cluster.
    MemberKey,
    /// The node proved only that it knows this node's storage id, which is in the old cluster.yaml.
    StorageId,
}

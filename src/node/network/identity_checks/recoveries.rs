//! Conflicts of a cluster that was recovered by force, either with the rest of the old cluster or
//! with another recovery of it. Withdraws this node if its side has to give way, and reports it.
//! [`quorate_protocol::meeting`] decides which side that is.

use std::fmt::Display;
use std::time::Duration;

use quorate_config::wire::cluster_query::{ClusterAnswer, SameCluster, Successor, tag_of};
use quorate_config::wire::codes::{Code, Severity};
use quorate_config::wire::hello::HelloError;
use quorate_config::wire::state_metadata::Former;
use quorate_protocol::effects::Input;
use quorate_protocol::meeting::{
    Claim, DecisionWait, Exclusions, Standing, Tag, Verdict, ends_beside_rival,
};
use quorate_protocol::membership::Member;
use quorate_protocol::types::{ClusterId, NodeId, Pin};
use quorate_system::thread::lock;

use super::IdentityChecks;
use crate::events::DaemonEvent;
use crate::network::cluster_query::{Found, OwnCluster};
use crate::storage::RENEW;

/// Parts of the reasons why a recovered cluster ended. State files contain them.
const RECOVERED_TWICE: &str = "recovered twice";
const OLD_MAJORITY_LIVES: &str = "its old majority lives";
const ENDED_AT_PEER: &str = "has ended for another cluster";

/// Whether a disk was silenced with these words because its cluster ended in favour of another.
pub(crate) fn is_end_of_cluster(why: &str) -> bool {
    [RECOVERED_TWICE, OLD_MAJORITY_LIVES, ENDED_AT_PEER].iter().any(|part| why.contains(part))
}

/// Why the recovered cluster `ours` has to end, given one round of answers from the voters of
/// former clusters; none if it continues. `now` is the time since `wait` was created.
pub(crate) fn ends_for(
    found: &[(Member, Found)],
    ours: &OwnCluster,
    wait: &mut DecisionWait,
    now: Duration,
) -> Option<String> {
    let verdicts: Vec<Verdict> = found.iter().filter_map(|(_, found)| verdict(found)).collect();
    let decisive = wait.ends_for(&verdicts, ours.completion, now);
    found.iter().find_map(|(voter, found)| match found {
        Found::Answers(ClusterAnswer::Recovered { successor: Some(theirs), .. }) => {
            ends_for_rival(&voter.id, ours, theirs)
        }
        // Without a successor, it is a release that never ends its own cluster.
        Found::Answers(ClusterAnswer::Recovered { generation, term, .. }) => {
            Some(recovered_twice(&voter.id, *generation, term))
        }
        Found::Answers(ClusterAnswer::Same(theirs)) if Some(theirs.verdict()) == decisive => {
            let SameCluster { master, .. } = theirs;
            let state =
                master.as_ref().map_or("continues".to_owned(), |it| format!("follows {it}"));
            Some(format!(
                "this cluster was recovered by force, and {OLD_MAJORITY_LIVES}: {} {state}",
                voter.id
            ))
        }
        Found::Answers(_)
        | Found::Older { .. }
        | Found::OtherKey
        | Found::Silent(_)
        | Found::Unclear(_) => None,
    })
}

/// The verdict of a voter that still belongs to a former cluster.
pub(crate) fn verdict(found: &Found) -> Option<Verdict> {
    let Found::Answers(ClusterAnswer::Same(theirs)) = found else { return None };
    Some(theirs.verdict())
}

/// Whether that voter belongs to another recovery that has not ended.
pub(crate) fn is_rival(found: &Found) -> bool {
    let Found::Answers(ClusterAnswer::Recovered { successor, .. }) = found else { return false };
    successor.as_ref().is_some_and(|theirs| !theirs.has_ended)
}

fn ends_for_rival(other: &NodeId, ours: &OwnCluster, theirs: &Successor) -> Option<String> {
    let ends = ends_beside_rival((ours.recovery, ours.tag()), (theirs.recovery(), theirs.tag));
    (ends && !theirs.has_ended).then(|| recovered_twice(other, theirs.generation, &theirs.began))
}

fn recovered_twice(other: &NodeId, generation: u64, began: &dyn Display) -> String {
    format!(
        "this cluster was {RECOVERED_TWICE}: {other} continues as generation {generation} since \
         term {began}, and this node would be a second master beside it"
    )
}

fn stays_out(peer: &dyn Display) -> String {
    format!(
        "this cluster was recovered by force without this node: it continues on {peer}. If that is \
         intended, stop this daemon, and {RENEW}. To keep this side instead, stop {peer} first, \
         then restart this daemon"
    )
}

fn has_yielded() -> String {
    format!(
        "this cluster has yielded to a completed recovery of it: its voters were given up as lost, \
         and came back. To join the recovered cluster, stop this daemon, and {RENEW}. To continue \
         from this side instead, stop all nodes of both, and run `quorate recover` here"
    )
}

impl IdentityChecks {
    /// The clusters from which ours was recovered by force, the latest first.
    pub(crate) fn formers(&self) -> Vec<Former> {
        self.disk_metadata.formers()
    }

    /// The first of these for which `is_it` holds.
    pub(crate) fn former(&self, is_it: impl Fn(ClusterId) -> bool) -> Option<Former> {
        self.disk_metadata.formers().into_iter().find(|former| is_it(former.cluster))
    }

    /// `peer` proved its key and left after our hello. If it belongs to a former cluster, that may
    /// have a master again.
    pub(crate) fn left_at_hello(&self, peer: &NodeId) {
        if self.disk_metadata.formers().iter().any(|former| former.keys.contains_key(peer)) {
            self.wake_watch();
        }
    }

    pub(crate) fn wake_watch(&self) {
        // One slot is enough: a round goes to all voters.
        self.watch_wakeup.0.try_send(()).ok();
    }

    /// Waits until a member of a former cluster calls, or this cluster ends; at most `timeout`.
    pub(crate) fn wait_for_news(&self, timeout: Duration) {
        // This object also holds the sender, so only the timeout ends the wait otherwise.
        self.watch_wakeup.1.recv_timeout(timeout).ok();
    }

    /// Stores the former clusters that another member of our cluster reported.
    pub(crate) fn learn_formers(&self, formers: Vec<Former>) {
        self.disk_metadata.learn_formers(formers);
    }

    /// Whether this disk is silenced permanently, for any reason.
    pub(crate) fn is_silenced(&self) -> bool {
        self.disk_metadata.suspended().is_some()
    }

    /// Whether the reason is that this recovered cluster has ended in favour of another.
    pub(crate) fn has_ended(&self) -> bool {
        self.disk_metadata.suspended().is_some_and(|why| is_end_of_cluster(&why))
    }

    // ---- as a node of the old cluster --------------------------------------------------------

    /// Withdraws this node for the recoveries that its state file names (R160). Must be called
    /// before the node can vote or stand.
    pub(crate) fn restore_exclusion(&self) {
        let exclusions = lock(&self.exclusions);
        if exclusions.is_out() {
            self.withdraw(&exclusions, &"the recovered side");
        }
    }

    /// The recovery to which this cluster has yielded.
    pub(crate) fn yielded_to(&self) -> Option<Tag> {
        self.disk_metadata.yielded_to()
    }

    /// A hello was refused: perhaps because our cluster was recovered by force elsewhere.
    pub(crate) fn note_refused(&self, peer: &NodeId, error: &HelloError) {
        if let HelloError::Recovered { theirs, .. } = error {
            self.report_recovery(peer, error);
            self.exclude_self(peer, Some(tag_of(*theirs)), Proved::MemberKey);
        }
    }

    /// `peer` answered that our cluster was recovered by force.
    pub(crate) fn on_recovery(&self, peer: &NodeId, answer: &ClusterAnswer, proved: Proved) {
        let ClusterAnswer::Recovered { generation, successor, .. } = answer else { return };
        if successor.as_ref().is_none_or(|theirs| !theirs.has_ended) {
            self.report_generation(peer, *generation);
            self.exclude_self(peer, successor.as_ref().and_then(|theirs| theirs.tag), proved);
        }
    }

    /// Without a question there is no verdict, so only a node without a master is affected.
    fn exclude_self(&self, peer: &NodeId, tag: Option<Tag>, proved: Proved) {
        let Some(state) = self.delivery.cluster_state() else { return };
        let claim = Claim { tag, is_complete: false, has_member_key: proved == Proved::MemberKey };
        self.change_exclusions(peer, |exclusions| exclusions.meet(state.standing, claim));
    }

    /// `peer` asks on behalf of that generation whether our cluster continues.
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

    /// The member `peer` reports that our cluster has yielded.
    pub(crate) fn on_yield(&self, peer: &NodeId, tag: Tag) {
        self.change_exclusions(peer, |exclusions| exclusions.peer_yielded(tag));
    }

    /// `peer` reports that a recovery of our cluster has ended.
    pub(crate) fn on_ended_recovery(&self, peer: &NodeId, tag: Tag, proved: Proved) {
        self.change_exclusions(peer, |exclusions| match proved {
            Proved::MemberKey => exclusions.recovery_ended(tag),
            Proved::StorageId => exclusions.stranger_ended(tag),
        });
    }

    /// Applies a change, and passes its consequences to the state file and the node. The lock is
    /// held throughout, so that both see concurrent changes in one order.
    fn change_exclusions<T>(&self, peer: &NodeId, change: impl FnOnce(&mut Exclusions) -> T) -> T {
        let mut exclusions = lock(&self.exclusions);
        let state = |it: &Exclusions| (it.is_out(), it.yielded_to());
        let before = state(&exclusions);
        let outcome = change(&mut exclusions);
        if self.is_silenced() {
            return outcome;
        }
        self.disk_metadata.set_exclusions(&exclusions);
        if state(&exclusions) == before {
            return outcome;
        }
        if exclusions.is_out() {
            self.withdraw(&exclusions, peer);
        } else {
            self.delivery.deliver(Input::Resume);
            let words =
                format!("{peer} reports that the recovery has ended: this node takes part again");
            self.delivery.report_event(
                DaemonEvent::new(Code::AlarmRecoveredElsewhere, words)
                    .with_severity(Severity::Warning),
            );
        }
        outcome
    }

    fn withdraw(&self, exclusions: &Exclusions, peer: &dyn Display) {
        let reason = exclusions.yielded_to().map_or_else(|| stays_out(peer), |_| has_yielded());
        self.delivery.deliver(Input::Withdraw { reason: reason.clone() });
        self.report(Code::AlarmRecoveredElsewhere, reason);
    }

    fn report_generation(&self, peer: &NodeId, generation: u64) {
        self.report_recovery(
            peer,
            &format_args!(
                "this cluster was recovered by force without this node, and continues there as \
                 generation {generation}"
            ),
        );
    }

    fn report_recovery(&self, peer: &NodeId, how: &dyn Display) {
        if self.lock().recovered.insert(peer.clone()) {
            let words = format!("{peer}: {how}");
            self.report(Code::AlarmRecoveredElsewhere, words);
        }
    }

    // ---- as a node of a recovered cluster ----------------------------------------------------

    /// Reports, once for each, the voters of other recoveries that have to end in favour of ours.
    pub(crate) fn report_rivals(&self, found: &[(Member, Found)]) {
        for (Member { id, .. }, _) in found.iter().filter(|(_, found)| is_rival(found)) {
            if self.lock().rivals.insert(id.clone()) {
                let words = format!(
                    "{id} also recovered this cluster; its recovery is the later one, and ends \
                     when it learns of this one"
                );
                self.report(Code::AlarmRecoveredElsewhere, words);
            }
        }
    }

    /// `other`, which proved the key `pin`, belongs to the recovery `theirs` of `former`, as `ours`
    /// is one.
    pub(crate) fn meet_other_recovery(
        &self,
        other: &NodeId,
        pin: Pin,
        former: &Former,
        theirs: &Successor,
        ours: &OwnCluster,
    ) {
        // Only a member's key can end a cluster permanently.
        let is_member = former.keys.values().any(|known| *known == pin);
        if is_member && let Some(words) = ends_for_rival(other, ours, theirs) {
            self.end_cluster(words);
        }
    }

    /// The member `peer` reports that our cluster has ended.
    pub(crate) fn on_own_end(&self, peer: &NodeId) {
        self.end_cluster(format!(
            "this cluster was recovered by force, and {ENDED_AT_PEER}: `quorate status` on {peer} \
             shows which"
        ));
    }

    /// Silences this disk permanently, because another cluster continues. The watch then tells the
    /// other voters.
    pub(crate) fn end_cluster(&self, words: String) {
        self.silence(Code::AlarmRecoveredElsewhere, words);
        self.wake_watch();
    }
}

/// What a node of a recovered cluster has proved to a node of the old one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Proved {
    /// The key of a member of the old cluster.
    MemberKey,
    /// Only that it knows this node's storage id, which the old cluster.yaml contains.
    StorageId,
}

//! A cluster that was founded twice under one id. Silences this node permanently if it is on the
//! side that stops, and reports what to do. [`crate::protocol::founding`] decides which side stops,
//! and does so identically on both.

use std::fmt::Display;

use super::IdentityChecks;
use super::recoveries::Proved;
use crate::daemon::events::Severity;
use crate::daemon::network::cluster_query::Found;
use crate::protocol::founding::Lineage;
use crate::protocol::membership::Member;
use crate::protocol::types::{NodeId, Term};
use crate::wire::cluster_query::{ClusterAnswer, ClusterQuery};
use crate::wire::codes;

/// How a node joins the cluster beside which it was founded.
pub(crate) const JOIN_INSTEAD: &str = "Run `quorate invite` there and `quorate join` here: a \
                                       cluster that runs takes in new nodes in no other way";

impl IdentityChecks {
    /// A voter of our document, which is `ours`, proved its key and refused this node's; `found` is
    /// its answer when it was asked why.
    pub(crate) fn weigh_refusal(&self, listed: &Member, ours: &Lineage, found: &Found) {
        match found {
            Found::Answers(ClusterAnswer::Same(theirs))
                if !theirs.lists_you && theirs.storage == listed.storage =>
            {
                if theirs.document.revision > ours.revision {
                    self.lock().removed_by.insert(listed.id.clone());
                }
                if ours.stops_for_voter(&theirs.document) {
                    self.stop_for(&listed.id, ours, &theirs.document);
                } else {
                    self.tell_of_second_founding(&listed.id);
                }
            }
            Found::Answers(answer @ ClusterAnswer::Recovered { .. }) => {
                self.hear_of_recovery(&listed.id, answer, Proved::MemberKey);
            }
            // It cannot tell to which cluster it belongs. As long as ours never had a master, the
            // other one may be the cluster that continues; a restart asks again.
            Found::Older { takes_our_key: false } if ours.position.term == Term(0) => {
                self.withdraw_until_restart(refusal_by_older(&listed.id));
            }
            Found::Answers(_)
            | Found::Older { .. }
            | Found::OtherKey
            | Found::Silent(_)
            | Found::Unclear(_) => {}
        }
    }

    pub(crate) fn is_removed(&self) -> bool {
        !self.lock().removed_by.is_empty()
    }

    /// A node that our document, which is `ours`, does not list belongs to a cluster with our id.
    pub(crate) fn hear_of_second_founding(&self, query: &ClusterQuery, ours: &Lineage) {
        if ours.stops_for_stranger(&query.document) {
            self.stop_for(&query.node, ours, &query.document);
        }
    }

    /// Silences this disk permanently, because the cluster of `other` continues.
    fn stop_for(&self, other: &NodeId, ours: &Lineage, theirs: &Lineage) {
        self.silence(codes::ALARM_FOUNDED_TWICE, founded_beside(other, ours, theirs));
    }

    fn tell_of_second_founding(&self, peer: &NodeId) {
        if self.lock().founded_apart.insert(peer.clone()) {
            let words = format!(
                "{peer} goes on with a document that does not list this node: it was removed while \
                 it was away, or founded from another file. If both sides have a master, stop the \
                 one that is not wanted at once"
            );
            self.say(codes::ALARM_FOUNDED_TWICE, Severity::Alarm, words);
        }
    }
}

/// Why a node with the document `ours` is silent beside `other`, which has `theirs`.
pub(crate) fn founded_beside(other: &dyn Display, ours: &Lineage, theirs: &Lineage) -> String {
    let places = format!(
        "revision {}, at {}; here revision {}, at {}",
        theirs.revision, theirs.position, ours.revision, ours.position
    );
    if theirs.is_founding() {
        return format!(
            "this cluster was founded twice, from different files, and goes on by the one that \
             {other} has ({places}). This node neither stands nor votes"
        );
    }
    format!(
        "this cluster goes on at {other}, and does not list this node ({places}): it was founded \
         from another file, or removed while it was away. It neither stands nor votes"
    )
}

/// Why a node is silent beside a voter that cannot tell to which cluster it belongs.
pub(crate) fn refusal_by_older(voter: &NodeId) -> String {
    format!(
        "{voter} runs and does not know this node's key: it was founded from another file, or goes \
         on already. {JOIN_INSTEAD}"
    )
}

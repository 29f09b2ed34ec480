//! Checks what happens when recovered clusters and old clusters can reach each other again. Two
//! masters are a violation only if their clusters can detect each other, so most of this file works
//! out whether they can.

use super::OldVoter;
use crate::meeting::{ASK_EVERY, DECISION_WITHIN, NOTICE_EVERY};
use crate::tests::sim::configs;
use crate::tests::sim::counters::Count;
use crate::tests::sim::world::World;

/// How reliably a recovered cluster can detect another cluster by querying the voters of the old
/// cluster. The variants are ordered from the weakest to the strongest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Contact {
    /// The other cluster is not detected, because no query reaches a node that would react to it.
    Absent,
    /// A query reaches a rival (a separately recovered cluster), but the rival does not know the
    /// sender's key and so cannot authenticate the query.
    Unproven,
    /// The query is enough to detect the other cluster. It reaches either the old cluster, or a
    /// separately recovered cluster that can authenticate the sender.
    Sufficient,
}

impl World {
    /// Checks how the old and the recovered clusters settle once all links work again. After a
    /// short time, at most one node may act as master. Two clusters must also not both have
    /// stopped, each in favor of the other.
    pub(crate) fn check_meeting(&mut self) {
        // There is nothing to check unless a node of a recovered cluster is running.
        let running = || (0..self.plan.size).filter(|node| self.machines[*node].node.is_some());
        if running().all(|node| !self.generation(node).is_recovered()) {
            return;
        }

        // Allow time for the clusters to settle: one query to the old voters, the wait for the old
        // master's decision, one notice that a cluster has ended, and the stop of the losing
        // master.
        let limit = ASK_EVERY + DECISION_WITHIN + NOTICE_EVERY + self.plan.election_limit();
        self.run_for(limit);

        let all = 0..self.plan.size;
        let pairs: Vec<_> = all.clone().flat_map(|a| all.clone().map(move |b| (a, b))).collect();
        let names =
            |(a, b): (usize, usize)| format!("{} and {}", configs::name(a), configs::name(b));

        // Two masters are tolerated only if their clusters cannot detect each other.
        let acts = |node: usize| self.machines[node].acting().is_some();
        let mut master_pairs = pairs.iter().copied().filter(|(a, b)| a < b && acts(*a) && acts(*b));
        if let Some(pair) = master_pairs.clone().find(|(a, b)| self.have_met(*a, *b)) {
            self.fail("P1", "at most one node acts soon after all have met", names(pair));
        } else if master_pairs.next().is_some() {
            self.counters.add(Count::ClustersThatNeverMet);
        }

        if let Some(pair) = pairs.into_iter().find(|(old, ended)| self.waits_in_vain(*old, *ended))
        {
            self.fail("P7", "no cluster stays out for one that has ended", names(pair));
        }
    }

    /// Returns whether the clusters of the masters `one` and `other` can detect each other.
    ///
    /// They can if each cluster's queries reach the other cluster. Queries in only one direction
    /// are enough in two cases (see "Limits of recovery" in the manual):
    ///
    /// - The sender's cluster was recovered from the receiver's cluster.
    /// - The two clusters were recovered separately, and the receiver can authenticate the sender.
    fn have_met(&self, one: usize, other: usize) -> bool {
        let forth = self.best_contact(one, other);
        let back = self.best_contact(other, one);
        let is_mutual = forth != Contact::Absent && back != Contact::Absent;

        self.generation(one) == self.generation(other)
            || forth == Contact::Sufficient
            || back == Contact::Sufficient
            || is_mutual
    }

    /// Returns how well one cluster can detect another by its queries, as the best `Contact` that
    /// any of its nodes achieves. `from` is the master of the querying cluster, and `to` is the
    /// master of the other.
    fn best_contact(&self, from: usize, to: usize) -> Contact {
        let mut best = Contact::Absent;
        for asker in 0..self.plan.size {
            if !self.runs_in_cluster_of(asker, from) || !self.may_query(asker) {
                continue;
            }
            for voter in self.reachable_old_voters(asker) {
                if self.runs_in_cluster_of(voter.machine, to) {
                    best = best.max(self.contact_by_query(asker, voter));
                }
            }
        }
        best
    }

    /// Returns how well `asker` can detect another cluster by querying `voter`.
    fn contact_by_query(&self, asker: usize, voter: OldVoter) -> Contact {
        if self.is_still_in_old_cluster(voter) {
            return Contact::Sufficient;
        }

        // The voter has left its old cluster and joined another. The query then matters only if
        // that cluster and the cluster of `asker` are rivals. They are if both were recovered from
        // the voter's old cluster, and neither was recovered from the other.
        let Some(remembered) = self.old_cluster(voter.machine, voter.voted_in) else {
            return Contact::Absent;
        };
        let is_rival = !self.is_recovered_from(voter.machine, asker)
            && !self.is_recovered_from(asker, voter.machine);
        if !is_rival {
            Contact::Absent
        } else if remembered.lists(&self.machines[asker].id) {
            Contact::Sufficient
        } else {
            Contact::Unproven
        }
    }

    /// Returns whether `node` is a working member of the cluster of `master`. Its daemon must be
    /// running and allowed to run, and the two nodes must accept each other as members.
    fn runs_in_cluster_of(&self, node: usize, master: usize) -> bool {
        self.running_state(node).is_some()
            && self.may_run_daemon(node)
            && self.knows(master, node)
            && self.knows(node, master)
    }

    /// Returns whether the node `old` still stays out of elections for a recovered cluster that has
    /// already shut down, although it should have been told.
    ///
    /// `ended` is a node of that recovered cluster. `old` should have been told if `ended` knows of
    /// the shutdown and can reach it.
    fn waits_in_vain(&self, old: usize, ended: usize) -> bool {
        let watches = &self.operator_state().watches;
        let exclusions = &watches[old].exclusions;
        let theirs = Some(self.generation(ended).tag());
        let is_out =
            exclusions.yielded_to() == theirs || exclusions.met_members().contains(&theirs);
        let voter = OldVoter { machine: old, voted_in: self.generation(old) };
        let is_notified = || self.reachable_old_voters(ended).contains(&voter);
        let knows_of_end = watches[ended].has_ended && self.machines[ended].is_awake();
        is_out && knows_of_end && self.lists(old, ended) && is_notified()
    }
}

//! Simulates the checks that keep two separately founded clusters from running under one cluster
//! id. To *found* a node is to create its first state from a cluster.yaml, with `init --from`.
//!
//! A node asks the voters in its configuration which cluster they belong to. It does so before its
//! state is created, before its daemon sends any message, and when a peer rejects its key. If a
//! reply reveals a second cluster, `crate::founding` decides which of the two stops.

use core::time::Duration;

use crate::durable::{Document, Durable, Identity};
use crate::effects::Input;
use crate::founding::Lineage;
use crate::membership::Member;
use crate::tests::sim::counters::Count;
use crate::tests::sim::missing::Missing;
use crate::tests::sim::world::World;
use crate::types::{Hash, Term};

/// The minimum time that a cluster's only voter waits after its start before it runs for election.
/// Such a voter could elect itself at once. The wait gives a second cluster with the same id time
/// to contact it and reveal the conflict.
const ALONE_AND_QUIET: Duration = Duration::from_secs(3);

/// A voter's reply when another node asks which cluster the voter belongs to.
struct Answer {
    is_same_cluster: bool,
    /// Whether the voter has the disk that the querying node's configuration lists for it.
    has_listed_disk: bool,
    /// Whether the voter's configuration lists the querying node, by name or by disk.
    lists_us: bool,
    /// Whether the voter's configuration lists the querying node as a voter.
    gives_us_a_vote: bool,
    /// A summary of the voter's accepted configuration.
    document: Lineage,
}

impl Answer {
    /// Returns whether this voter's reply prevents the querying node from running `init --from
    /// FILE`. `file_hash` is the hash of FILE, and `is_voter` says whether FILE lists the querying
    /// node as a voter.
    fn forbids_founding(&self, file_hash: Hash, is_voter: bool) -> bool {
        if !self.is_same_cluster {
            return true;
        }
        // A machine with another disk is not the voter that the file lists, so it cannot object.
        if !self.has_listed_disk {
            return false;
        }

        let is_other_file = self.document.is_founding() && self.document.hash != file_hash;
        let denies_our_vote = is_voter && !self.gives_us_a_vote;
        is_other_file || !self.lists_us || denies_our_vote
    }
}

/// The result of the check that `init --from` makes before it creates a node's state.
pub(crate) struct FoundingCheck {
    /// Whether the command proceeds, because no reachable voter belongs to a conflicting cluster.
    pub(crate) may_proceed: bool,
    /// Whether an unreachable voter would have revealed a conflict.
    pub(crate) has_hidden_conflict: bool,
}

impl World {
    /// Returns whether nodes query the voters for a conflicting cluster in this run. They do so in
    /// runs with simulated operators, unless this safeguard is switched off.
    fn checks_founding(&self) -> bool {
        self.operators.is_some() && self.missing != Some(Missing::FoundingQuestion)
    }

    /// Returns what the machine `there` replies when the node `ours` asks which cluster it belongs
    /// to. `listed` is the entry for that machine in the asking node's configuration.
    ///
    /// If no daemon runs on `there`, the reply is derived from its disk.
    fn answer_of(&self, there: usize, listed: &Member, ours: &Identity) -> Answer {
        let machine = &self.machines[there];
        let running = machine.node.as_ref().map(|node| node.durable());
        let theirs = running.unwrap_or_else(|| machine.disk.record());
        let documents = [&theirs.accepted, &theirs.committed];
        let members = documents.into_iter().flat_map(|document| document.config.members.all());
        let is_us = |member: &&Member| member.storage == ours.storage || member.id == ours.node;
        let our_entries: Vec<&Member> = members.filter(is_us).collect();

        Answer {
            is_same_cluster: theirs.identity.cluster == ours.cluster,
            has_listed_disk: theirs.identity.storage == listed.storage,
            lists_us: !our_entries.is_empty(),
            gives_us_a_vote: our_entries.iter().any(|member| member.votes()),
            document: Lineage::of(&theirs.accepted),
        }
    }

    /// Simulates the check that `init --from` makes on `node`: it asks the other voters in the
    /// founding file `document` whether they belong to a conflicting cluster.
    pub(crate) fn may_be_founded(&self, node: usize, document: &Document) -> FoundingCheck {
        let ours = &self.identity(node);
        let is_voter = document.config.members.voter(&ours.node, ours.storage).is_some();

        let mut reachable_voters_agree = true;
        let mut has_hidden_conflict = false;
        for voter in document.config.members.voters().filter(|voter| voter.id != ours.node) {
            let Some(there) = self.at_address(&voter.id) else { continue };
            let answer = self.answer_of(there, voter, ours);
            let is_conflict = answer.forbids_founding(document.hash, is_voter);

            if self.answers(node, voter) {
                reachable_voters_agree &= !is_conflict;
            } else if !self.machines[there].is_away && !self.machines[there].is_gone {
                // This voter is unreachable, so `init --from` cannot ask it. The simulator knows
                // what the voter would have replied, and records whether the command has thus
                // missed a conflict.
                has_hidden_conflict |= is_conflict;
            }
        }

        let may_proceed = reachable_voters_agree || !self.checks_founding();
        FoundingCheck { may_proceed, has_hidden_conflict }
    }

    /// Simulates how a starting daemon checks for a second cluster with the same id. Returns the
    /// state with which the daemon starts, or `None` if a voter's reply shows that it must not
    /// start.
    pub(crate) fn first_record(&mut self, node: usize, record: Durable) -> Option<Durable> {
        if !self.checks_founding() {
            return Some(record);
        }

        // If this node is a voter whose configuration dates from before the first election (term
        // 0), check that it does not conflict with the configuration of any reachable voter.
        let Durable { identity, accepted, .. } = &record;
        let ours = Lineage::of(accepted);
        let is_voter = accepted.config.members.voter(&identity.node, identity.storage).is_some();
        if is_voter && accepted.position.term == Term(0) {
            let others =
                accepted.config.members.voters().filter(|member| member.id != identity.node);
            for voter in others.filter(|voter| self.answers(node, voter)) {
                let there = self.at_address(&voter.id)?;
                let answer = self.answer_of(there, voter, identity);
                let Answer { lists_us, document, is_same_cluster, has_listed_disk, .. } = answer;

                // This check looks for a second cluster that was founded under our id. Skip the
                // voter if it has another cluster id, or if its disk shows that it is not the node
                // that our configuration lists.
                if !is_same_cluster || !has_listed_disk {
                    continue;
                }

                // This node and the voter were initialized from different cluster.yaml files. The
                // daemon refuses to start this time, but the node does not withdraw, so it can try
                // again later.
                if lists_us && document.is_founding() && document.hash != ours.hash {
                    return None;
                }

                // The voter belongs to a separately founded cluster that does not list this node.
                // That cluster takes precedence, so this node stops until an operator runs `init
                // --renew`.
                if !lists_us && ours.stops_for_voter(&document) {
                    self.silence(node, Count::SecondFoundingsSilenced);
                    return None;
                }
            }
        }

        // A cluster's only voter could elect itself at once. Make it wait, so that a second cluster
        // with the same id has time to contact it. A starting daemon stays out of elections for
        // `promise_high_water`, so raise that value.
        let alone_period = ALONE_AND_QUIET.max(record.committed.config.timing.dead_after());
        let waits = ours.voters == 1 && self.missing != Some(Missing::RecoveryQuiet);
        let min_quiet = if waits { alone_period } else { Duration::ZERO };
        Some(Durable { promise_high_water: record.promise_high_water.max(min_quiet), ..record })
    }

    /// Makes `from` ask the voter `to` which cluster it belongs to. Called when a connection
    /// between them has failed because of an unknown key.
    ///
    /// The two nodes may turn out to be in separately founded clusters with the same id. One
    /// cluster then takes precedence, and the node of the other cluster withdraws.
    pub(crate) fn ask_why(&mut self, from: usize, to: usize) {
        if !self.checks_founding() {
            return;
        }
        let Some(running) = self.machines[from].node.as_ref() else { return };
        let ours = running.durable();
        let Some(listed) =
            ours.accepted.config.members.voters().find(|voter| voter.id == self.machines[to].id)
        else {
            return;
        };

        let answer = self.answer_of(to, listed, &ours.identity);
        // Only a voter that has our cluster id but does not list our node can belong to a second
        // cluster under the same id. Ignore any other reply.
        if answer.lists_us || !answer.is_same_cluster {
            return;
        }

        let ours = Lineage::of(&ours.accepted);
        let caller_stops = answer.has_listed_disk && ours.stops_for_voter(&answer.document);
        let callee_stops = answer.document.is_superseded_by_nonmember(&ours);
        if caller_stops {
            self.silence(from, Count::SecondFoundingsSilenced);
        }
        if callee_stops {
            self.silence(to, Count::SecondFoundingsSilenced);
        }
    }

    /// Withdraws `node` from the cluster, and counts the event `counted`. The node sends no more
    /// messages until an operator renews its state.
    pub(crate) fn silence(&mut self, node: usize, counted: Count) {
        if let Some(operators) = self.operators.as_mut() {
            operators.is_silenced[node] = true;
        }
        self.counters.add(counted);

        // Besides withdrawing the node, pretend that its disk has failed. `PersistFailed` keeps the
        // protocol from sending any more votes or acknowledgements.
        let reason = format!("{counted:?}");
        self.feed(node, Input::Withdraw { reason: reason.clone() });
        self.feed(node, Input::PersistFailed { error: reason });
    }
}

//! What nodes ask each other about their founding documents, so that no two clusters go on under
//! one id: before a state is founded, before a daemon says anything, and when a key is refused.
//! Never decides which of two clusters stops; the protocol's rule does.

use core::time::Duration;

use crate::durable::{Document, Durable, Identity};
use crate::effects::Input;
use crate::founding::Lineage;
use crate::membership::Member;
use crate::tests::sim::counters::Count;
use crate::tests::sim::missing::Missing;
use crate::tests::sim::world::World;
use crate::types::Term;

/// A node that needs no other vote gives others so much time to say that they are the cluster.
const ALONE_AND_QUIET: Duration = Duration::from_secs(3);

/// What a voter says of itself and of whoever asks.
struct Answer {
    is_same_cluster: bool,
    has_listed_disk: bool,
    lists_us: bool,
    gives_us_a_vote: bool,
    document: Lineage,
}

impl World {
    fn asks(&self) -> bool {
        self.operators.is_some() && self.missing != Some(Missing::FoundingQuestion)
    }

    /// What `there` answers to the node `ours`, by whose document it is `listed`;
    /// or would, if it ran.
    fn answer_of(&self, there: usize, listed: &Member, ours: &Identity) -> Answer {
        let machine = &self.machines[there];
        let running = machine.node.as_ref().map(|node| node.durable());
        let theirs = running.unwrap_or_else(|| machine.disk.record());
        let documents = [&theirs.accepted, &theirs.committed];
        let members = documents.into_iter().flat_map(|one| one.config.members.all());
        let is_us = |one: &&Member| one.storage == ours.storage || one.id == ours.node;
        let us: Vec<&Member> = members.filter(is_us).collect();
        Answer {
            is_same_cluster: theirs.identity.cluster == ours.cluster,
            has_listed_disk: theirs.identity.storage == listed.storage,
            lists_us: !us.is_empty(),
            gives_us_a_vote: us.iter().any(|one| one.votes()),
            document: Lineage::of(&theirs.accepted),
        }
    }

    /// Whether `init --from` goes on: no voter of the document shows that another cluster does.
    /// Says, too, whether one would have shown it that could not be reached.
    pub(crate) fn may_be_founded(&self, node: usize, document: &Document) -> (bool, bool) {
        let ours = &self.identity(node);
        let hash = document.hash;
        let votes = document.config.members.voter(&ours.node, ours.storage).is_some();
        let mut found = (true, false);
        for voter in document.config.members.voters().filter(|voter| voter.id != ours.node) {
            let Some(there) = self.at_address(&voter.id) else { continue };
            let answer = self.answer_of(there, voter, ours);
            let is_other_file = answer.document.is_founding() && answer.document.hash != hash;
            let is_listed = answer.lists_us && (answer.gives_us_a_vote || !votes);
            let fits =
                answer.is_same_cluster && (!answer.has_listed_disk || is_listed && !is_other_file);
            if self.answers(node, voter) {
                found.0 &= fits;
            } else if !self.machines[there].is_away && !self.machines[there].is_gone {
                found.1 |= !fits;
            }
        }
        (found.0 || !self.asks(), found.1)
    }

    /// The record that a daemon begins with; none if it learns that it must not.
    pub(crate) fn first_record(&mut self, node: usize, record: Durable) -> Option<Durable> {
        if !self.asks() {
            return Some(record);
        }
        let Durable { identity, accepted, .. } = &record;
        let ours = Lineage::of(accepted);
        let is_voter = accepted.config.members.voter(&identity.node, identity.storage).is_some();
        if is_voter && accepted.position.term == Term(0) {
            let others = accepted.config.members.voters().filter(|one| one.id != identity.node);
            for voter in others.filter(|voter| self.answers(node, voter)) {
                let there = self.at_address(&voter.id)?;
                let answer = self.answer_of(there, voter, identity);
                let Answer { lists_us, document, is_same_cluster, has_listed_disk, .. } = answer;
                if !is_same_cluster || !has_listed_disk {
                    continue;
                }
                if lists_us && document.is_founding() && document.hash != ours.hash {
                    return None;
                }
                if !lists_us && ours.stops_for_voter(&document) {
                    self.silence(node, Count::SecondFoundingsSilenced);
                    return None;
                }
            }
        }
        let least = ALONE_AND_QUIET.max(record.committed.config.timing.dead_after());
        let waits = ours.voters == 1 && self.missing != Some(Missing::RecoveryQuiet);
        let least = if waits { least } else { Duration::ZERO };
        Some(Durable { promise_high_water: record.promise_high_water.max(least), ..record })
    }

    /// A node called a voter of its document, which does not know its key: it asks why.
    pub(crate) fn ask_why(&mut self, from: usize, to: usize) {
        let ours = self.machines[from].node.as_ref().filter(|_| self.asks());
        let Some(ours) = ours.map(|node| node.durable()) else { return };
        let listed = ours.accepted.config.members.voters();
        let Some(listed) = { listed }.find(|one| one.id == self.machines[to].id) else { return };
        let answer = self.answer_of(to, listed, &ours.identity);
        if answer.lists_us || !answer.is_same_cluster {
            return;
        }
        let ours = Lineage::of(&ours.accepted);
        let stops = answer.has_listed_disk && ours.stops_for_voter(&answer.document);
        let makes_stop = answer.document.is_superseded_by_nonmember(&ours);
        for node in [(from, stops), (to, makes_stop)].into_iter().filter(|one| one.1) {
            self.silence(node.0, Count::SecondFoundingsSilenced);
        }
    }

    /// This disk says nothing any more, until it is renewed.
    pub(crate) fn silence(&mut self, node: usize, counted: Count) {
        if let Some(operators) = self.operators.as_mut() {
            operators.is_silenced[node] = true;
        }
        self.counters.add(counted);
        let reason = format!("{counted:?}");
        self.feed(node, Input::Withdraw { reason: reason.clone() });
        self.feed(node, Input::PersistFailed { error: reason });
    }
}

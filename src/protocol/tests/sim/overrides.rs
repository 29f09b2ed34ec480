//! Clears the settings with which operators overrule the election policy, such as standby or manual
//! failover. Also computes which node the policy prefers.
//!
//! This module injects no faults. See `faults` for those.

use core::time::Duration;

use super::configs;
use super::world::World;
use crate::durable::Document;
use crate::effects::ClientRequest;
use crate::membership::Policy;

/// Under the `Seniority` policy, the checks count a daemon as older than another if its uptime is
/// longer by more than this. The protocol's own threshold is 10 s, but it learns uptimes from
/// messages that can be delayed. The checks therefore allow for an error of 1 s.
const AGES_APART_MIN: Duration = Duration::from_secs(9);
/// The maximum number of attempts to clear the overrides.
const ORDER_TRIES: u32 = 60;

impl World {
    /// Commits an edit that clears the operators' overrides, such as standby, which keep mastership
    /// from moving automatically.
    ///
    /// The edit needs a master, and the overrides may keep every node from running for election
    /// (R68). So if there is no master, this first asks a node to take over.
    pub(crate) fn put_in_order(&mut self) {
        let has_no_overrides = |document: &Document| {
            let customs = configs::settings(document).customs;
            customs == customs.in_order()
        };

        let interval = self.promise();
        if self.plan.churns && self.editing.is_open() {
            // Let pending edits finish first. Otherwise they could restore the overrides after
            // these have been cleared.
            self.run_for(interval);
        }

        for _ in 0..ORDER_TRIES {
            if self.broken.is_some() || self.member_documents().all(has_no_overrides) {
                return;
            }
            match self.acting() {
                Some(master) => self.clear_overrides(master),
                None => self.request_takeover(),
            }
            self.run_for(interval);
        }

        let documents: Vec<_> = self.documents().map(|document| document.position).collect();
        let detail = format!("the documents are at {documents:?}, {:?} acts", self.acting());
        self.fail("P7", "people can put a cluster in order whose majority can talk", detail);
    }

    /// Returns the configuration held by each current member. Removed nodes are skipped, because
    /// they receive no further edits.
    fn member_documents(&self) -> impl Iterator<Item = &Document> {
        let is_member = |node: &usize| self.members().find(&configs::name(*node)).is_some();
        (0..self.plan.size).filter(is_member).filter_map(|node| self.document_at(node))
    }

    /// Proposes an edit on `master` that clears all overrides.
    fn clear_overrides(&mut self, master: usize) {
        let Some(node) = self.machines[master].node.as_ref() else { return };
        let committed = node.committed().clone();
        let seats = configs::seats(&committed, self.plan.size);
        let mut settings = configs::settings(&committed);
        settings.customs = settings.customs.in_order();

        self.edits += 1;
        if let Some(document) = configs::seated(&seats, settings, self.edits) {
            self.ask(master, ClientRequest::Propose { revision: committed.revision, document });
        }
    }

    /// Requests a transfer of mastership to a random node that can be master.
    fn request_takeover(&mut self) {
        let able: Vec<usize> = (0..self.plan.size).filter(|node| self.can_lead(*node)).collect();
        if !able.is_empty() {
            let node = self.draw.pick(&able);
            self.ask(node, ClientRequest::Transfer { to: Some(configs::name(node)) });
        }
    }

    /// Returns the election policy of the newest configuration on any machine.
    pub(crate) fn policy(&self) -> Policy {
        let newest = self.documents().max_by_key(|document| document.position);
        newest.expect("there is a machine").config.election.policy
    }

    /// Returns whether the election policy prefers node `one` to node `other` after the faults have
    /// ended.
    ///
    /// No node reports fresher data at that point, so `Freshest` falls back to priorities.
    /// `Seniority` compares the uptimes that the nodes' own clocks show.
    pub(crate) fn is_better(&self, one: usize, other: usize) -> bool {
        // The higher priority wins. If the priorities are equal, the lower index wins.
        let by_priority = (configs::priority(other), one) < (configs::priority(one), other);
        match self.policy() {
            Policy::LowestId => one < other,
            Policy::Priority | Policy::Freshest => by_priority,
            Policy::Seniority => self.age(one) > self.age(other) + AGES_APART_MIN,
            Policy::Sticky => false,
        }
    }

    /// Returns the uptime of the daemon on `node`, as measured by that machine's clocks.
    fn age(&self, node: usize) -> Duration {
        let machine = &self.machines[node];
        let running = machine.node.as_ref();
        running.map_or(Duration::ZERO, |running| running.state.age(machine.clocks.read(self.now)))
    }

    /// Returns whether `node` is a best choice for master: the election policy ranks no other
    /// eligible node above it. Nodes on standby are not eligible.
    pub(crate) fn is_best(&self, node: usize) -> bool {
        let standby =
            self.document_at(node).map_or(0, |one| configs::settings(one).customs.standby);
        let is_on_standby = |other: usize| standby & 1 << other != 0;
        let mut others =
            (0..self.plan.size).filter(|other| *other != node && !is_on_standby(*other));
        !others.any(|other| self.can_lead(other) && self.is_better(other, node))
    }
}

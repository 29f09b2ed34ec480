//! Simulates how machines join a cluster, lose their disks, and return from a backup or as new
//! members. Also determines which nodes trust each other's keys meanwhile.
//!
//! Faults trigger these events, and edits of the cluster configuration decide which nodes are
//! admitted.

use core::time::Duration;

use super::configs;
use super::counters::Count;
use super::disk::Disk;
use super::faults::Kind;
use super::world::{Due, World};
use crate::durable::{Document, Durable};
use crate::effects::Input;

/// The number of configuration edits that are scheduled after a node has lost its disk. These edits
/// can add the node with its new disk, and then make it a voter.
const REPAIR_STEPS: u32 = 4;

impl World {
    /// Starts a machine that is waiting to join, with the newest committed configuration that lists
    /// its disk (R46). If there is no such configuration yet, schedules a retry.
    pub(crate) fn join(&mut self, node: usize) {
        if !self.machines[node].is_away {
            return;
        }

        let storage = self.machines[node].disk.record().identity.storage;
        let running = self.machines.iter().filter_map(|machine| machine.node.as_ref());
        let lists_this_disk = |document: &&Document| {
            let member = document.config.members.find(&configs::name(node));
            member.is_some_and(|member| member.storage == storage)
        };
        let newest = running.map(|running| running.committed()).filter(lists_this_disk);
        let newest = newest.max_by_key(|document| document.position);

        if let Some(document) = newest.cloned() {
            let initial_state = configs::refounded(node, configs::disk(storage), &document);
            self.settle_in(node, initial_state);
            self.start(node);
            self.counters.add(Count::MachinesJoined);
        } else {
            let retry_after = self.promise();
            self.queue.put(self.now.after(retry_after), Due::Join { node });
        }
    }

    /// Kills the daemon of `node` and replaces its disk, provided that the cluster can spare the
    /// node.
    ///
    /// In a run with membership changes (`plan.churns`), the machine then joins again or is
    /// restored from a backup. Later edits may make it a voter again. In other runs, the machine
    /// restarts, but its new disk is never added to the configuration.
    pub(crate) fn wipe(&mut self, node: usize) {
        let lost = self.machines[node].disk.record().clone();
        let lost_disk = configs::disk(lost.identity.storage);
        // Each node has a limited number of replacement disks.
        let Some(disk) = configs::next_disk(lost_disk) else { return };
        if self.machines[node].is_away || !self.can_spare(node) {
            return;
        }

        self.crash(node);

        // The new disk starts with the cluster's first configuration, unless a backup is restored
        // below.
        let founders = &self.plan.roles[..self.plan.size - self.plan.newcomers];
        let founding = configs::document_of(founders, self.plan.settings[0], 0);
        let mut initial_state =
            configs::refounded(node, disk, &founding.expect("a founder is eligible"));

        // If `joins` is true, the machine rejoins as a new member, and stays down until a
        // configuration lists its new disk. Otherwise it restarts with `initial_state`.
        let joins = self.plan.churns && self.draw.one_in(2);
        if self.plan.churns && (node >= founders.len() || self.draw.one_in(2)) {
            // Restore a backup that was made just before the disk was lost. The alternative is to
            // start from the cluster's first configuration. A node that joined later is not listed
            // there, so it always uses a backup.
            initial_state = Durable {
                term: lost.term,
                promise_high_water: lost.promise_high_water,
                ..configs::refounded(node, disk, &lost.committed)
            };
        }

        self.settle_in(node, initial_state);
        self.machines[node].is_away = joins;
        self.counters.add(if joins { Count::DisksLost } else { Count::BackupsRestored });

        let downtime = self.draw.skewed(Duration::from_millis(1), self.promise() * 3);
        let next = if joins { Due::Join { node } } else { Due::Start { node } };
        self.queue.put(self.now.after(downtime), next);

        if self.plan.churns {
            for step in 1..=REPAIR_STEPS {
                self.follow_up(downtime + self.promise() * 3 * step, Kind::Edit, node);
            }
        }
    }

    /// Gives the machine `node` a new disk that holds `initial_state`. Does not start its daemon.
    pub(crate) fn settle_in(&mut self, node: usize, initial_state: Durable) {
        let machine = &mut self.machines[node];
        machine.disk = Disk::new(initial_state, machine.disk.latency);
        machine.is_away = false;
        self.forget_marks(node);
    }

    /// Returns whether `node` recognizes `peer`. The two must be in the same cluster, and the
    /// configuration on `node` must list the key of `peer`. Always true in a run whose members
    /// never change.
    pub(crate) fn knows(&self, node: usize, peer: usize) -> bool {
        if !self.may_have_unknown_peers() {
            return true;
        }

        let ours = &self.machines[node].disk.record().identity;
        let theirs = &self.machines[peer].disk.record().identity;
        let is_one_cluster = (ours.cluster, ours.generation) == (theirs.cluster, theirs.generation);
        is_one_cluster && self.known_by(node) & self.bit_of(peer) != 0
    }

    /// Returns whether a node can meet a peer that its configuration does not list. That is
    /// possible only in runs in which the set of members changes.
    fn may_have_unknown_peers(&self) -> bool {
        self.plan.churns || self.operators.is_some()
    }

    /// Returns the bit that stands for the node on this machine in a bit mask of nodes.
    fn bit_of(&self, machine: usize) -> u16 {
        1 << configs::index(&self.machines[machine].id)
    }

    /// Returns the bit mask of the members in the accepted or committed configuration of `node`.
    /// Bit `i` stands for node `i`. All bits are set if the daemon of `node` is not running.
    fn known_by(&self, node: usize) -> u16 {
        let Some(running) = self.machines[node].node.as_ref() else { return u16::MAX };
        let record = running.durable();
        let members = [&record.accepted, running.committed()]
            .into_iter()
            .flat_map(|document| document.config.members.all());
        members.fold(0, |bits, member| bits | 1 << configs::index(&member.id))
    }

    /// Returns whether the node `to` accepts `input` from the machine `from`. It drops messages
    /// from a node whose key it does not know (R74).
    pub(crate) fn is_let_in(&self, to: usize, input: &Input, from: usize) -> bool {
        !matches!(input, Input::Received { .. }) || self.knows(to, from)
    }

    /// Schedules connections in both directions between `node` and each member that was just added
    /// to its configuration.
    pub(crate) fn meet(&mut self, node: usize) {
        if !self.may_have_unknown_peers() {
            return;
        }

        let known = self.known_by(node);
        let before = core::mem::replace(&mut self.machines[node].known, known);
        let newly_known = known & !before;
        for peer in 0..self.plan.size {
            if peer != node && newly_known & self.bit_of(peer) != 0 {
                self.open_soon(node, peer);
                self.open_soon(peer, node);
            }
        }
    }
}

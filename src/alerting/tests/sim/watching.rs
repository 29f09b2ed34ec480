//! A simulated cluster that also monitors its own nodes and its quorum.
//!
//! This module extends a [`World`] with each node's view of the other voters (its roster), clean
//! stops, and network partitions. Each part of a partitioned network is called a side. A side
//! without a master sends its own alert about the lost quorum.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::outlook::KnownLoss;

pub(crate) use super::world::node_name;
use super::world::{self, World};
use crate::cluster::findings::{FindingSample, FindingsSample};
use crate::cluster::roster::{ClusterSample, Roster, VoterLink, VoterSample};
use crate::command::MonitorCommand;
use crate::config::{MonitorConfig, WatchPolicy};
use crate::message::{ContactMessage, SendFailure};
use crate::record::{Incident, NoticeKind, Record};
use crate::sending::quorum::{QuorumInputs, QuorumMemory, QuorumWatch};

/// The self-monitoring state of one simulated node.
#[derive(Default)]
pub(crate) struct Watcher {
    /// The side of a network partition that this node is on. Only nodes on the same side can reach
    /// each other, and only side 0 can have a master.
    pub(crate) side: usize,
    pub(crate) is_standby: bool,
    /// Whether the node fails to reach any provider when it sends an alert about the lost quorum.
    pub(crate) cannot_send: bool,
    /// Whether the node has learned that it was removed from the cluster.
    pub(crate) is_removed: bool,
    /// Whether the node is recorded as a former master that has not cleaned up yet, and may
    /// therefore still hold resources such as an IP address.
    pub(crate) is_holder: bool,
    /// The data that this node lacks as master.
    pub(crate) loss: Option<KnownLoss>,
    /// The problems found on this node. All nodes on the same side can see them.
    pub(crate) findings: Vec<FindingSample>,
    pub(crate) roster: Roster,
    /// Decides when this node sends its own alert about a lost quorum.
    quorum: QuorumWatch,
    /// The part of `quorum` that is stored on disk, and survives a restart.
    pub(crate) disk: QuorumMemory,
    /// The committed record, as of this node's last contact with a master.
    record: Arc<Record>,
}

/// A notice that the first contact has received.
#[derive(Clone, Debug)]
pub(crate) struct ReceivedNotice {
    pub(crate) second: u64,
    /// The node that sent the notice by itself because it had no master. `None` for a regular
    /// notice, which the master has authorized.
    pub(crate) by: Option<usize>,
    pub(crate) kind: NoticeKind,
    pub(crate) is_repetition: bool,
    pub(crate) incident: Incident,
}

/// A `World` whose nodes also monitor each other. It dereferences to that `World`.
pub(crate) struct WatchedWorld {
    world: World,
    pub(crate) watchers: Vec<Watcher>,
    /// The notices that the first contact has received, oldest first.
    pub(crate) received_notices: Vec<ReceivedNotice>,
    /// No election succeeds before this second.
    pub(crate) elects_from: u64,
    /// Whether the elected node is a caretaker, which holds the lease but runs no services.
    pub(crate) has_caretaker: bool,
    /// Whether the master reports that it cannot write to its disk.
    pub(crate) is_master_unwritable: bool,
    /// How many of the delivered messages in `World::arrivals` have already been scanned for
    /// notices to add to `received_notices`.
    arrivals_seen: usize,
}

impl Deref for WatchedWorld {
    type Target = World;

    fn deref(&self) -> &World {
        &self.world
    }
}

impl DerefMut for WatchedWorld {
    fn deref_mut(&mut self) -> &mut World {
        &mut self.world
    }
}

/// Returns a configuration with one default contact and the default self-monitoring delays.
pub(crate) fn config(nodes: usize, checks: usize) -> MonitorConfig {
    let voters = (0..nodes).map(node_name).collect();
    let watch = WatchPolicy { voters, ..WatchPolicy::new(vec![world::contact_name(0)]) };
    MonitorConfig { watch, ..world::config(nodes, checks, 1) }
}

impl WatchedWorld {
    pub(crate) fn new(config: MonitorConfig) -> Self {
        let nodes = config.watch.voters.len();
        let watcher = |node| Watcher { roster: Roster::new(node_name(node)), ..Watcher::default() };
        let world = World::new(nodes, config);
        let watchers = (0..nodes).map(watcher).collect();

        Self {
            world,
            watchers,
            received_notices: Vec::new(),
            elects_from: 0,
            has_caretaker: false,
            is_master_unwritable: false,
            arrivals_seen: 0,
        }
    }

    pub(crate) fn master_node(&self) -> Option<usize> {
        self.master.as_ref().map(|master| master.node)
    }

    /// Returns the running voters that `node` can reach, including `node` itself. The result is
    /// empty if `node` is stopped.
    pub(crate) fn side_of(&self, node: usize) -> Vec<usize> {
        let is_beside = |other: &usize| {
            self.watchers[*other].side == self.watchers[node].side
                && !self.machines[*other].is_stopped
                && !self.machines[node].is_stopped
        };
        (0..self.watchers.len()).filter(is_beside).collect()
    }

    /// Starts or restarts the daemon on `node`. Only the state on disk is kept.
    pub(crate) fn start(&mut self, node: usize) {
        self.world.restart(node);
        let watcher = &mut self.watchers[node];
        watcher.roster = Roster::new(node_name(node));
        watcher.quorum = QuorumWatch::restore(watcher.disk.clone());
    }

    /// Stops the daemon on `node` without notifying its peers.
    pub(crate) fn crash(&mut self, node: usize) {
        // `start` is called only to discard the daemon's in-memory state.
        self.start(node);
        self.machines[node].is_stopped = true;
    }

    /// Stops the daemon on `node` cleanly, which notifies the reachable peers.
    pub(crate) fn stop(&mut self, node: usize) {
        for peer in self.side_of(node) {
            let now = self.now(peer).local;
            self.watchers[peer].roster.note_stop(&node_name(node), now);
        }
        self.crash(node);
    }

    /// Moves `node` to a side of a network partition. Only side 0 can have a master, so the caller
    /// must not put a majority on any other side.
    pub(crate) fn move_to(&mut self, node: usize, side: usize) {
        self.watchers[node].side = side;
        self.machines[node].is_cut_off = side != 0;
    }

    /// Runs the simulation. In each second, every running node updates its view of the other voters
    /// and sends any alert about a lost quorum. Then the underlying `World` advances.
    pub(crate) fn run_for(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.elect_if_possible();

            let nodes = 0..self.watchers.len();
            let running: Vec<_> = nodes.filter(|it| !self.machines[*it].is_stopped).collect();
            running.iter().for_each(|node| self.observe(*node));
            running.iter().for_each(|node| self.run_quorum_thread(*node));

            if let Some(master) = &mut self.world.master {
                master.coordinator.observe(&self.watchers[master.node].roster);
            }
            self.world.run_for(1);

            let arrivals = self.world.arrivals[self.arrivals_seen..].iter();
            let messages: Vec<_> = arrivals.map(|arrival| arrival.message.clone()).collect();
            self.arrivals_seen += messages.len();
            messages.iter().for_each(|message| self.record_notices(None, message));
        }
    }

    /// Deposes a master that has lost its majority, and elects the first connected node if there is
    /// a quorum but no master.
    fn elect_if_possible(&mut self) {
        let nodes = self.watchers.len();
        let connected: Vec<_> = (0..nodes).filter(|it| self.machines[*it].is_connected()).collect();
        let has_quorum = connected.len() * 2 > nodes;

        if self.master_node().is_some_and(|node| !has_quorum || !connected.contains(&node)) {
            self.end_mastership();
        }
        if self.master.is_none() && has_quorum && self.second >= self.elects_from {
            self.elect(connected[0]);
        }
    }

    /// Updates the roster of `node` (what it knows about the other voters), and its copy of the
    /// committed monitoring record.
    fn observe(&mut self, node: usize) {
        let side = self.side_of(node);
        let nodes = 0..self.watchers.len();

        let voter = |other: usize| VoterSample {
            name: node_name(other),
            link: match (side.contains(&other), self.machines[other].is_behind_peer) {
                (true, false) => VoterLink::Direct,
                (true, true) => VoterLink::ThroughPeer,
                (false, _) => VoterLink::Silent,
            },
            silent_for: side.contains(&other).then_some(Duration::ZERO),
            is_excused: self.watchers[other].is_standby,
            is_incompatible: false,
        };

        // The node sees the master, and receives the committed record, only if both are in the same
        // network partition.
        let master = self.master_node().filter(|master| side.contains(master)).map(node_name);
        let record = if master.is_some() { Some(Arc::clone(&self.committed)) } else { None };

        let sample = ClusterSample {
            voters: nodes.filter(|other| *other != node).map(voter).collect(),
            lease_owner: master.clone(),
            unwritable_voter: master.clone().filter(|_| self.is_master_unwritable),
            master: if self.has_caretaker { None } else { master },
            loss: if self.master_node() == Some(node) { self.watchers[node].loss } else { None },
            is_removed: self.watchers[node].is_removed,
            small: Vec::new(),
            awaited: Vec::new(),
            holders: (0..self.watchers.len())
                .filter(|it| self.watchers[*it].is_holder)
                .map(node_name)
                .collect(),
        };

        let findings = FindingsSample {
            findings: side.iter().flat_map(|it| self.watchers[*it].findings.clone()).collect(),
            known: side.iter().copied().map(node_name).collect(),
        };

        let now = self.now(node).local;
        let watcher = &mut self.watchers[node];
        watcher.roster.findings.observe(findings, now);
        watcher.roster.observe(sample, now);
        if let Some(record) = record {
            watcher.record = record;
        }
    }

    /// Calls `decide` on the quorum watch of `node`, and then saves the watch's state to the
    /// simulated disk.
    fn decide<T>(
        &mut self,
        node: usize,
        decide: impl FnOnce(&mut QuorumWatch, &QuorumInputs<'_>) -> T,
    ) -> T {
        let World { config, windows, .. } = &self.world;
        let now = self.world.now(node);
        let Watcher { roster, quorum, disk, record, .. } = &mut self.watchers[node];
        let result = decide(quorum, &QuorumInputs { config, record, windows, roster, now });
        if disk != quorum.memory() {
            disk.clone_from(quorum.memory());
        }
        result
    }

    /// Simulates one iteration of the daemon's `quorum` thread on `node`.
    fn run_quorum_thread(&mut self, node: usize) {
        self.decide(node, QuorumWatch::advance);
        self.exchange_alerts(node);

        for message in self.decide(node, QuorumWatch::begin_attempts) {
            let failure =
                self.watchers[node].cannot_send.then(|| SendFailure::temporary("no route".into()));
            if failure.is_none() && !message.only_connects {
                self.record_notices(Some(node), &message);
            }
            self.decide(node, |watch, inputs| {
                watch.record_attempt(&message, failure.as_ref(), inputs.now)
            });
        }
        self.exchange_alerts(node);

        self.hand_over_ended_outages(node);
    }

    /// Hands the master the ended lost-quorum incidents that `node` has on its disk. The node
    /// forgets an incident only once the committed record contains it, and lists every contact that
    /// the node has notified.
    fn hand_over_ended_outages(&mut self, node: usize) {
        if self.watchers[node].disk.ended.is_empty() {
            return;
        }
        let has_master = self.master_node().is_some_and(|it| self.side_of(node).contains(&it));
        if !has_master {
            return;
        }

        for incident in self.watchers[node].disk.ended.clone() {
            let mut notified = incident.recipients.iter().filter(|it| it.told.is_some());
            let is_recorded = self.committed.incident(incident.number).is_some_and(|recorded| {
                notified.all(|it| recorded.recipient(&it.contact).is_some())
            });
            if is_recorded {
                self.decide(node, |watch, _| watch.forget(incident.number));
            } else if let Some(master) = &mut self.world.master {
                master.coordinator.observe(&self.watchers[master.node].roster);
                self.command(MonitorCommand::AdoptOutage(Box::new(incident)));
            }
        }
    }

    /// Lets `node` and each reachable peer merge their copies of the open alert about the lost
    /// quorum.
    fn exchange_alerts(&mut self, node: usize) {
        if self.watchers[node].disk.open.is_none() {
            return;
        }

        for peer in self.side_of(node).into_iter().filter(|peer| *peer != node) {
            for (from, to) in [(node, peer), (peer, node)] {
                let Some(alert) = self.watchers[from].disk.open.clone() else { break };
                self.decide(to, |watch, inputs| watch.merge(alert, inputs));
            }
        }
    }

    /// Appends the notices of `message` to `received_notices`, if the message is for the first
    /// contact. `by` is the node that sent the message without a master, if any.
    fn record_notices(&mut self, by: Option<usize>, message: &ContactMessage) {
        if message.contact != world::contact_name(0) {
            return;
        }

        let second = self.second;
        let is_repetition = message.is_repetition;
        for notice in &message.notices {
            let kind = notice.kind;
            let incident = notice.incident.clone();
            self.received_notices.push(ReceivedNotice {
                second,
                by,
                kind,
                is_repetition,
                incident,
            });
        }
    }
}

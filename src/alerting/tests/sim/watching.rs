//! A cluster that watches itself: rosters, clean stops, and the sides of a split with their alerts,
//! around a [`World`].

use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

pub(crate) use super::world::node_name;
use super::world::{self, World};
use crate::cluster::findings::{FindingSample, FindingsSample};
use crate::cluster::roster::{ClusterSample, Roster, VoterLink, VoterSample};
use crate::command::MonitorCommand;
use crate::config::{MonitorConfig, WatchPolicy};
use crate::message::{ContactMessage, SendFailure};
use crate::record::{Incident, NoticeKind, Record};
use crate::sending::quorum::{QuorumInputs, QuorumMemory, QuorumWatch};

#[derive(Default)]
pub(crate) struct Watcher {
    /// Voters hear each other if they are on the same side. Side 0 is that of the master.
    pub(crate) side: usize,
    pub(crate) is_standby: bool,
    /// It runs a release that knows no incidents about nodes.
    pub(crate) is_outdated: bool,
    /// Without a master, it reaches no provider.
    pub(crate) is_mute: bool,
    /// Whether it has learned of its removal.
    pub(crate) is_removed: bool,
    /// Whether the record of holders names it as a former master.
    pub(crate) is_holder: bool,
    /// The findings about this node, which the nodes on its side know.
    pub(crate) findings: Vec<FindingSample>,
    /// The voters whose release this process knows, as bits.
    greeted: u8,
    pub(crate) roster: Roster,
    quorum: QuorumWatch,
    disk: QuorumMemory,
    /// The committed record, as of its last contact with a master.
    record: Arc<Record>,
}

/// A notice that has reached the first contact.
#[derive(Clone, Debug)]
pub(crate) struct Told {
    pub(crate) second: u64,
    /// The node that sent it without being master.
    pub(crate) by: Option<usize>,
    pub(crate) kind: NoticeKind,
    pub(crate) is_repetition: bool,
    pub(crate) incident: Incident,
}

pub(crate) struct WatchedWorld {
    world: World,
    pub(crate) watchers: Vec<Watcher>,
    pub(crate) told: Vec<Told>,
    /// No election succeeds before this second.
    pub(crate) elects_from: u64,
    /// Whether the holder of the lease is a caretaker, which runs nothing.
    pub(crate) has_caretaker: bool,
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

/// One default contact, and the default delays.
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
            told: Vec::new(),
            elects_from: 0,
            has_caretaker: false,
            arrivals_seen: 0,
        }
    }

    pub(crate) fn master_node(&self) -> Option<usize> {
        self.master.as_ref().map(|master| master.node)
    }

    /// The running voters that `node` hears, and itself; none if it does not run.
    pub(crate) fn side_of(&self, node: usize) -> Vec<usize> {
        let is_beside = |other: &usize| {
            self.watchers[*other].side == self.watchers[node].side
                && !self.machines[*other].is_stopped
                && !self.machines[node].is_stopped
        };
        (0..self.watchers.len()).filter(is_beside).collect()
    }

    /// Starts a daemon that knows only what is on its disk.
    pub(crate) fn start(&mut self, node: usize) {
        self.world.restart(node);
        let watcher = &mut self.watchers[node];
        watcher.greeted = 0;
        watcher.roster = Roster::new(node_name(node));
        watcher.quorum = QuorumWatch::restore(watcher.disk.clone());
    }

    pub(crate) fn crash(&mut self, node: usize) {
        self.start(node);
        self.machines[node].is_stopped = true;
    }

    pub(crate) fn stop(&mut self, node: usize) {
        for peer in self.side_of(node) {
            let now = self.now(peer).local;
            self.watchers[peer].roster.note_stop(&node_name(node), now);
        }
        self.crash(node);
    }

    /// Only side 0 can have a master, so no other may be a majority.
    pub(crate) fn move_to(&mut self, node: usize, side: usize) {
        self.watchers[node].side = side;
        self.machines[node].is_cut_off = side != 0;
    }

    pub(crate) fn run_for(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.elect_if_possible();
            let nodes = 0..self.watchers.len();
            let running: Vec<_> = nodes.filter(|it| !self.machines[*it].is_stopped).collect();
            running.iter().for_each(|node| self.observe(*node));
            running.iter().for_each(|node| self.alert(*node));
            if let Some(master) = &mut self.world.master {
                master.coordinator.observe(&self.watchers[master.node].roster);
            }
            self.world.run_for(1);
            let arrivals = self.world.arrivals[self.arrivals_seen..].iter();
            let messages: Vec<_> = arrivals.map(|arrival| arrival.message.clone()).collect();
            self.arrivals_seen += messages.len();
            messages.iter().for_each(|message| self.note(None, message));
        }
    }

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

    fn observe(&mut self, node: usize) {
        let side = self.side_of(node);
        let nodes = 0..self.watchers.len();
        side.iter().for_each(|other| self.watchers[node].greeted |= 1 << other);
        let voter = |other: usize| VoterSample {
            name: node_name(other),
            link: match (side.contains(&other), self.machines[other].is_behind_peer) {
                (true, false) => VoterLink::Direct,
                (true, true) => VoterLink::ThroughPeer,
                (false, _) => VoterLink::Silent,
            },
            silent_for: side.contains(&other).then_some(Duration::ZERO),
            is_excused: self.watchers[other].is_standby,
        };
        let master = self.master_node().filter(|master| side.contains(master)).map(node_name);
        let record = master.as_ref().map(|_| Arc::clone(&self.committed));
        let knows_all = self.watchers[node].greeted.count_ones() as usize == nodes.len();
        let sample = ClusterSample {
            voters: nodes.filter(|other| *other != node).map(voter).collect(),
            lease_holder: master.clone(),
            master: master.filter(|_| !self.has_caretaker),
            is_upgraded: knows_all.then(|| self.watchers.iter().all(|it| !it.is_outdated)),
            knows_warnings: knows_all.then(|| self.watchers.iter().all(|it| !it.is_outdated)),
            knows_beat_bounds: knows_all.then(|| self.watchers.iter().all(|it| !it.is_outdated)),
            is_removed: self.watchers[node].is_removed,
            small: Vec::new(),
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
        record.into_iter().for_each(|record| watcher.record = record);
    }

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

    /// One round of the daemon's `quorum` thread.
    fn alert(&mut self, node: usize) {
        self.decide(node, QuorumWatch::advance);
        self.share(node);
        for message in self.decide(node, QuorumWatch::begin_attempts) {
            let failure =
                self.watchers[node].is_mute.then(|| SendFailure::temporary("no route".into()));
            if failure.is_none() && !message.only_connects {
                self.note(Some(node), &message);
            }
            self.decide(node, |watch, inputs| watch.sent(&message, failure.as_ref(), inputs.now));
        }
        self.share(node);
        if self.watchers[node].disk.ended.is_empty() {
            return;
        }
        let has_master = self.master_node().is_some_and(|it| self.side_of(node).contains(&it));
        for incident in self.watchers[node].disk.ended.clone().into_iter().filter(|_| has_master) {
            let mut told = incident.recipients.iter().filter(|it| it.told.is_some());
            let known = self.committed.incident(incident.number);
            if known.is_some_and(|known| told.all(|it| known.recipient(&it.contact).is_some())) {
                self.decide(node, |watch, _| watch.forget(incident.number));
            } else if let Some(master) = &mut self.world.master {
                master.coordinator.observe(&self.watchers[master.node].roster);
                self.command(MonitorCommand::AdoptOutage(Box::new(incident)));
            }
        }
    }

    fn share(&mut self, node: usize) {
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

    fn note(&mut self, by: Option<usize>, message: &ContactMessage) {
        let second = self.second;
        let is_repetition = message.is_repetition;
        for notice in message.notices.iter().filter(|_| message.contact == world::contact_name(0)) {
            let kind = notice.kind;
            let incident = notice.incident.clone();
            self.told.push(Told { second, by, kind, is_repetition, incident });
        }
    }
}

//! The common setup of the hostile tests: alpha and bravo are real daemons, and charlie is a
//! scripted peer. The daemons must stay as they were when the `Baseline` was recorded.

use quorate_protocol::message::{Heartbeat, Message};
use quorate_protocol::types::{NodeId, Term};

use super::baseline::Baseline;
use super::peer::{Peer, honest};
use crate::support::cluster::{Cluster, acting, report};

/// A cluster of three nodes: two real daemons and the scripted peer charlie.
pub(super) struct HostileCluster {
    /// The scripted peer. It is declared before `cluster`, so that it is dropped first.
    pub(super) charlie: Peer,
    pub(super) baseline: Baseline,
    pub(super) cluster: Cluster,
}

impl HostileCluster {
    /// Starts alpha and bravo, waits for a stable master, and then adds charlie as a correct voter.
    pub(super) fn with_an_honest_charlie() -> Self {
        let cluster = without(3, &["charlie"]);
        let baseline = Baseline::record(&cluster);
        let charlie = Peer::playing(&cluster, "charlie", honest());
        let scene = Self { charlie, baseline, cluster };
        scene.await_charlie_reachable(&["alpha", "bravo"]);
        scene
    }

    /// Waits until all daemons in `names` report charlie as reachable.
    pub(super) fn await_charlie_reachable(&self, names: &[&str]) {
        self.cluster.until("charlie is reachable", |view| {
            names.iter().all(|name| reaches_charlie(view, name)).then_some(())
        });
    }

    /// Returns the names of the initial master and of the other real daemon.
    pub(super) fn master_and_follower(&self) -> (&'static str, &'static str) {
        let (master, _) = self.baseline.master_and_term();
        match master {
            "alpha" => ("alpha", "bravo"),
            _ => ("bravo", "alpha"),
        }
    }

    /// Returns the term of the initial master.
    pub(super) fn term(&self) -> Term {
        let (_, term) = self.baseline.master_and_term();
        Term(term)
    }

    /// Makes charlie send all `messages` to both daemons.
    pub(super) fn send_to_both(&self, messages: &[Message]) {
        for message in messages {
            self.charlie.send("alpha", message.clone());
            self.charlie.send("bravo", message.clone());
        }
    }

    /// Returns all heartbeats of `term` that charlie has received, oldest first. Waits until there
    /// is at least one.
    pub(super) fn heartbeats_of(&self, term: u64) -> Vec<Heartbeat> {
        self.charlie.await_messages("a heartbeat", |received| {
            let beats: Vec<_> = heartbeats_in(received, term).cloned().collect();
            (!beats.is_empty()).then_some(beats)
        })
    }

    /// Waits until charlie has received five more heartbeats of `term`. A heartbeat is counted only
    /// after charlie's script has replied to it.
    pub(super) fn await_more_heartbeats(&self, term: u64) {
        let before = self.heartbeats_of(term).len();
        self.charlie.await_messages("more heartbeats", |received| {
            (heartbeats_in(received, term).count() >= before + 5).then_some(())
        });
    }

    /// Makes the scripted peer charlie stop replying to messages.
    ///
    /// Call this before the test opens its own connection as charlie. A daemon keeps only the
    /// newest connection from each peer. If charlie reconnected to send a reply, the daemon would
    /// drop the test's connection unread.
    pub(super) fn mute_charlie(&self) {
        self.charlie.set_script(Box::new(|_, _, _| Vec::new()));
        // The script is replaced asynchronously. Wait until charlie has handled a few more
        // heartbeats, to be sure that the old script is out of use.
        self.await_more_heartbeats(self.term().0);
    }

    /// Kills the follower, so that the master depends on charlie for its majority. Returns the
    /// master's name.
    pub(super) fn leave_the_master_alone_with_charlie(&mut self) -> &'static str {
        let (master, follower) = self.master_and_follower();
        self.cluster.crash(follower);
        master
    }

    /// Waits until `master` has stepped down for lack of a majority.
    pub(super) fn await_step_down(&self, master: &str) {
        self.cluster.until("the master steps down", |view| {
            (report(view, master)?.role.as_str() != "master").then_some(())
        });
    }

    /// Waits until the daemon `name` acts as master, and returns its term.
    pub(super) fn await_acting(&self, name: &str) -> u64 {
        self.cluster.until("the node acts as master", |view| Some(acting(view, name)?.term))
    }
}

/// Creates a cluster of `count` nodes, and starts all of them except those in `absent`. They log at
/// debug level, which shows every connection.
pub(super) fn without(count: usize, absent: &[&str]) -> Cluster {
    let mut cluster = Cluster::founded(count);
    for node in &mut cluster.nodes {
        node.more.push_str("log: {level: debug}\n");
        node.write_node_yaml();
    }
    cluster.start_without(absent);
    cluster
}

/// Returns the heartbeats of `term` among the `received` messages.
fn heartbeats_in(received: &[(NodeId, Message)], term: u64) -> impl Iterator<Item = &Heartbeat> {
    received.iter().filter_map(move |(_, message)| match message {
        Message::Heartbeat(beat) if beat.term.0 == term => Some(beat),
        _ => None,
    })
}

/// Returns whether the daemon `name` reports charlie as reachable.
fn reaches_charlie(view: &crate::support::master_poller::View, name: &str) -> bool {
    let peers = report(view, name).map(|report| &report.peers);
    peers.is_some_and(|peers| peers.iter().any(|peer| peer.id == "charlie" && peer.heard))
}

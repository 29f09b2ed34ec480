//! A cluster of real daemons, created as the README says, with methods for operations and faults.
//!
//! Each cluster has its own addresses on the loopback network, or its own namespaces.

use std::path::{Path, PathBuf};

use quorate_config::wire::control::StatusReport;
use rustix::process::Signal;
use tempfile::TempDir;

use super::acting_logs::faults_in;
use super::cluster_builder::ClusterBuilder;
use super::growing_file::whole_lines;
use super::master_poller::{View, Watch};
use super::node::Node;
use super::polling::eventually;

pub(crate) use test_common::loopback::{loopback_addresses, unused_address};

/// Some nodes that share one cluster.yaml.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    pub(crate) watch: Option<Watch>,
    place: TempDir,
}

impl Cluster {
    /// These nodes, whose homes are in `place`; nothing is started yet.
    pub(super) fn new(place: TempDir, nodes: Vec<Node>) -> Self {
        Self { nodes, watch: None, place }
    }

    /// Founds `count` nodes on the loopback network and starts them all. `ClusterBuilder` has more
    /// choices.
    pub(crate) fn of(count: usize) -> Self {
        ClusterBuilder::of(count).start()
    }

    /// The same, but nothing is started yet.
    pub(crate) fn founded(count: usize) -> Self {
        ClusterBuilder::of(count).found()
    }

    /// The same under another timing, with nodes that answer over HTTP.
    pub(crate) fn timed(count: usize, timing: &str) -> Self {
        ClusterBuilder::of(count).timing(timing).found_after(answer_over_http)
    }

    /// `count` machines on which nothing was done yet but to say where a node listens.
    pub(crate) fn unfounded(count: usize) -> Self {
        let mut cluster = ClusterBuilder::of(count).machines();
        answer_over_http(&mut cluster.nodes);
        cluster.nodes.iter().for_each(Node::settle);
        cluster
    }

    /// One more such machine, of that name.
    pub(crate) fn add_unfounded(&mut self, name: &str) {
        let home = self.place().join(name);
        std::fs::create_dir(&home).expect("no machine has this name yet");
        let mut nodes = [Node::new(name, &unused_address(), &home, &[])];
        answer_over_http(&mut nodes);
        nodes.iter().for_each(Node::settle);
        self.nodes.extend(nodes);
    }

    /// Starts every daemon and the watch over them.
    pub(crate) fn start(&mut self) {
        self.start_without(&[]);
    }

    /// The same, but those nodes stay down, and nobody watches them.
    pub(crate) fn start_without(&mut self, absent: &[&str]) {
        let is_absent = |node: &Node| absent.contains(&node.name.as_str());
        let mut present: Vec<_> = self.nodes.iter_mut().filter(|node| !is_absent(node)).collect();
        let (first, others) = present.split_first_mut().expect("some node is started");
        first.start();
        // The preferred node then usually wins the first election, which saves a handover. A test
        // that needs a certain master calls `make_master`.
        if !others.is_empty() {
            first.await_start();
        }
        others.iter_mut().for_each(|node| node.start());
        others.iter_mut().for_each(|node| node.await_start());
        self.watch_without(absent);
    }

    /// Starts only the watch, over all nodes but those.
    pub(crate) fn watch_without(&mut self, absent: &[&str]) {
        let watched = self.nodes.iter().filter(|node| !absent.contains(&node.name.as_str()));
        self.watch = Some(Watch::over(watched.map(|node| (node.name.clone(), node.socket()))));
    }

    /// The node of that name.
    pub(crate) fn node(&mut self, name: &str) -> &mut Node {
        let found = self.nodes.iter_mut().find(|node| node.name == name);
        found.expect("the test names a node of its cluster")
    }

    /// Waits until answers that are all younger than this call show what is wanted.
    pub(crate) fn until<T>(&self, what: &str, found: impl Fn(&View) -> Option<T>) -> T {
        self.watch.as_ref().expect("the cluster was started").until(what, found)
    }

    /// Makes that node the master, as soon as it is ready to take over. The last node asks for it.
    pub(crate) fn hand_to(&self, name: &str) {
        eventually(&format!("{name} takes over"), || {
            let is_master = self.until("a node acts", |view| {
                let master =
                    view.values().flatten().find(|report| report.role.as_str() == "master")?;
                Some(master.node == name)
            });
            let asked = self.nodes.last()?;
            // Earlier releases do not wait for services, and have no such flag.
            let flags: &[&str] = if asked.is_this_build() { &["--wait", "0s"] } else { &[] };
            (is_master || asked.ask(&[&["transfer", name], flags].concat()).code == 0).then_some(())
        });
    }

    /// Makes that node the master, whichever won the election, and waits until all nodes are
    /// connected and know it; gives its term.
    pub(crate) fn make_master(&self, name: &str) -> u64 {
        self.settles();
        self.hand_to(name);
        let others = self.nodes.iter().map(|node| node.name.as_str()).filter(|it| *it != name);
        self.settles_on(name, &others.collect::<Vec<_>>())
    }

    /// Waits until `master` acts, all of `followers` know it, and all of them are connected with
    /// each other; gives its term.
    pub(crate) fn settles_on(&self, master: &str, followers: &[&str]) -> u64 {
        let what = format!("{master} acts and {followers:?} know, all connected");
        self.until(&what, |view| settled(view, master, followers))
    }

    /// The same for any master and all other nodes; gives its name and term.
    pub(crate) fn settles(&self) -> (String, u64) {
        let what = "somebody acts and all others know, all connected";
        self.until(what, |view| with_any_master(view, settled))
    }

    /// As `settles`, for a cluster with a lasting fault: not all nodes need hear each other.
    pub(crate) fn agrees(&self) -> (String, u64) {
        self.until("somebody acts and all others know", |view| with_any_master(view, agreed))
    }

    /// Waits until that daemon has run on for so long.
    pub(crate) fn outlives(&self, name: &str, span_ms: u64) {
        let start = self.until("it answers", |view| Some(report(view, name)?.uptime_ms));
        self.until("it has run on", |view| {
            (report(view, name)?.uptime_ms > start + span_ms).then_some(())
        });
    }

    /// Kills a daemon as a crash would.
    pub(crate) fn crash(&mut self, name: &str) {
        let code = self.node(name).end(Signal::KILL);
        assert_eq!(code, 128 + 9, "{name} ended before it was killed");
    }

    /// Ends a daemon as a service manager would; it must end well.
    pub(crate) fn stop(&mut self, name: &str) {
        let code = self.node(name).end(Signal::TERM);
        assert_eq!(code, 0, "{name} did not end well");
    }

    /// Asserts by the nodes' own acting logs, to the nanosecond, what the watch saw by asking.
    fn acted_one_at_a_time(&self) {
        let logs: Vec<PathBuf> = self.nodes.iter().map(Node::acting_log).collect();
        let read = |log: &PathBuf| whole_lines(log).expect("an acting log is text");
        let faults =
            || faults_in(&logs.iter().filter(|log| log.exists()).map(read).collect::<Vec<_>>());
        // The daemons still run, so one log may be read before the `end` of a handover, and the next
        // one after its `begin`. Lines have their times and are only appended: a real overlap stays.
        let what = format!("the acting logs show one master at a time; at first: {:#?}", faults());
        eventually(&what, || faults().is_empty().then_some(()));
    }

    /// Where this cluster's files are.
    pub(crate) fn place(&self) -> &Path {
        self.place.path()
    }
}

/// Each at its own address, where nobody else listens.
fn answer_over_http(nodes: &mut [Node]) {
    for node in nodes {
        let (host, port) = node.address.split_once(':').expect("loopback addresses are so");
        let port: u16 = port.parse().expect("it was made from a number");
        node.http = format!("{host}:{}", port + 10_000);
    }
}

/// The node's answer, if it is up.
pub(crate) fn report<'a>(view: &'a View, name: &str) -> Option<&'a StatusReport> {
    view.get(name)?.as_ref()
}

/// The node's answer, if it acts as master.
pub(crate) fn acting<'a>(view: &'a View, name: &str) -> Option<&'a StatusReport> {
    report(view, name).filter(|report| report.role.as_str() == "master")
}

fn with_any_master(
    view: &View,
    term_of: fn(&View, &str, &[&str]) -> Option<u64>,
) -> Option<(String, u64)> {
    let names = || view.keys().map(String::as_str);
    let master = names().find(|name| acting(view, name).is_some())?;
    let others: Vec<&str> = names().filter(|name| *name != master).collect();
    Some((acting(view, master)?.node.clone(), term_of(view, master, &others)?))
}

/// The term in which `master` acts, if all of `followers` know it.
fn agreed(view: &View, master: &str, followers: &[&str]) -> Option<u64> {
    let acting = acting(view, master)?;
    let knows = |name: &&str| report(view, name).is_some_and(|report| follows(report, acting));
    followers.iter().all(knows).then_some(acting.term)
}

/// The same once the voters among them hear each other: a master is elected before that.
fn settled(view: &View, master: &str, followers: &[&str]) -> Option<u64> {
    let is_meant = |name: &str| name == master || followers.contains(&name);
    let reports = view.values().flatten().filter(|report| is_meant(&report.node));
    let is_connected = reports
        .flat_map(|report| &report.peers)
        .filter(|peer| is_meant(&peer.id) && peer.role.as_str() != "observer")
        .all(|peer| peer.heard && peer.hears_us != Some(false) && peer.link == "connected");
    agreed(view, master, followers).filter(|_| is_connected)
}

/// Whether `report` names `acting` as the master of the same term.
fn follows(report: &StatusReport, acting: &StatusReport) -> bool {
    let known = |master: &quorate_config::wire::control::MasterReport| {
        master.id == acting.node && master.term == acting.term
    };
    report.role.as_str() == "follower" && report.master.as_ref().is_some_and(known)
}

impl Drop for Cluster {
    #[expect(clippy::print_stderr, reason = "a failed test shows what its daemons said")]
    fn drop(&mut self) {
        let watch = self.watch.as_mut().map(Watch::end);
        if std::thread::panicking() {
            for node in &self.nodes {
                eprintln!("---- log of {}\n{}", node.name, node.log());
                if let Ok(said) = std::fs::read_to_string(node.home.with_extension("run")) {
                    eprintln!("---- its `quorate run`\n{said}");
                }
            }
            return;
        }
        if let Some(wrong) = watch {
            assert!(wrong.is_empty(), "{}", wrong.join("\n"));
            // A short test may be over before the watch sees a master; the logs tell of each.
            self.acted_one_at_a_time();
        }
    }
}

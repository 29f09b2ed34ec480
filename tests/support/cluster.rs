//! A test cluster of real daemons, set up with the commands in the README. Its methods operate the
//! cluster, inject faults and wait for states.
//!
//! Each cluster has its own loopback addresses or its own network namespaces. While it runs, a
//! `Watch` polls the status of the nodes. When it is dropped, it asserts that two nodes never acted
//! as master at the same time.

use std::path::{Path, PathBuf};

use quorate_wire::control::StatusReport;
use rustix::process::Signal;
use tempfile::TempDir;

use super::acting_logs::faults_in;
use super::cluster_builder::ClusterBuilder;
use super::growing_file::whole_lines;
use super::master_poller::{View, Watch};
use super::node::Node;
use super::polling::eventually;

pub(crate) use test_common::loopback::{loopback_addresses, unused_address};

/// A set of nodes that share one cluster.yaml.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    /// The poller of the nodes' status. It is `None` until the cluster is started.
    pub(crate) watch: Option<Watch>,
    /// The temporary directory that contains the nodes' home directories.
    place: TempDir,
}

impl Cluster {
    /// Creates a cluster of `nodes`, whose home directories are in `place`. No daemon is started.
    pub(super) fn new(place: TempDir, nodes: Vec<Node>) -> Self {
        Self { nodes, watch: None, place }
    }

    /// Initializes a cluster of `count` nodes on the loopback network, and starts all daemons. Use
    /// `ClusterBuilder` for more options.
    pub(crate) fn of(count: usize) -> Self {
        ClusterBuilder::of(count).start()
    }

    /// Initializes a cluster of `count` nodes on the loopback network, without starting the
    /// daemons.
    pub(crate) fn founded(count: usize) -> Self {
        ClusterBuilder::of(count).found()
    }

    /// Creates `count` machines that have only a node.yaml with their addresses. `quorate init` has
    /// not been run on them.
    pub(crate) fn unfounded(count: usize) -> Self {
        let mut cluster = ClusterBuilder::of(count).machines();
        enable_http(&mut cluster.nodes);
        // Write each machine's node.yaml.
        cluster.nodes.iter().for_each(Node::write_node_yaml);
        cluster
    }

    /// Adds a machine named `name` that has only a node.yaml. `quorate init` has not been run on
    /// it.
    pub(crate) fn add_unfounded(&mut self, name: &str) {
        let home = self.place().join(name);
        std::fs::create_dir(&home).expect("no machine has this name yet");

        let mut nodes = [Node::new(name, &unused_address(), &home, &[])];
        enable_http(&mut nodes);
        nodes.iter().for_each(Node::write_node_yaml);
        self.nodes.extend(nodes);
    }

    /// Starts every daemon, and starts polling their status.
    pub(crate) fn start(&mut self) {
        self.start_without(&[]);
    }

    /// Starts and polls the daemons of all nodes except those in `absent`.
    pub(crate) fn start_without(&mut self, absent: &[&str]) {
        let is_absent = |node: &Node| absent.contains(&node.name.as_str());
        let mut present: Vec<_> = self.nodes.iter_mut().filter(|node| !is_absent(node)).collect();
        let (first, others) = present.split_first_mut().expect("some node is started");

        first.start();
        // Let the first node finish starting before the others. It is the preferred master, and
        // with this head start it usually wins the first election, which saves a handover. A test
        // that depends on who is master must call `make_master`.
        if !others.is_empty() {
            first.await_start();
        }

        others.iter_mut().for_each(|node| node.start());
        others.iter_mut().for_each(|node| node.await_start());

        self.watch_without(absent);
    }

    /// Starts polling the status of all nodes except those in `absent`. No daemon is started.
    pub(crate) fn watch_without(&mut self, absent: &[&str]) {
        let watched = self.nodes.iter().filter(|node| !absent.contains(&node.name.as_str()));
        self.watch = Some(Watch::over(watched.map(|node| (node.name.clone(), node.socket()))));
    }

    /// Returns the node named `name`.
    pub(crate) fn node(&mut self, name: &str) -> &mut Node {
        let found = self.nodes.iter_mut().find(|node| node.name == name);
        found.expect("the test names a node of its cluster")
    }

    /// Waits until `found` returns a value for the nodes' status reports, and returns that value.
    /// Only reports requested after this call began are used. `what` describes the condition in the
    /// timeout message.
    pub(crate) fn until<T>(&self, what: &str, found: impl Fn(&View) -> Option<T>) -> T {
        self.watch.as_ref().expect("the cluster was started").until(what, found)
    }

    /// Transfers mastership to the node `name`, and retries until that node is ready to take over.
    /// The `transfer` command runs on the last node of the cluster.
    pub(crate) fn hand_to(&self, name: &str) {
        eventually(&format!("{name} takes over"), || {
            let is_master = self.until("a node is master", |view| {
                let master =
                    view.values().flatten().find(|report| report.role.as_str() == "master")?;
                Some(master.node == name)
            });

            let requester = self.nodes.last()?;
            if is_master {
                return Some(());
            }

            // `--wait 0s` keeps `transfer` from waiting for the services to start.
            let transfer = requester.ask(&["transfer", name, "--wait", "0s"]);
            // If the test fails, this tells why the transfer was refused.
            eprint!("{}", transfer.stderr);
            (transfer.code == 0).then_some(())
        });
    }

    /// Makes the node `name` the master, regardless of which node won the election. Waits until all
    /// nodes are connected and follow it, and returns its term.
    pub(crate) fn make_master(&self, name: &str) -> u64 {
        self.await_settled();
        self.hand_to(name);
        let others = self.nodes.iter().map(|node| node.name.as_str()).filter(|it| *it != name);
        self.await_settled_on(name, &others.collect::<Vec<_>>())
    }

    /// Waits until `master` acts as master, all `followers` follow it, and all these nodes are
    /// connected to each other. Returns the master's term.
    pub(crate) fn await_settled_on(&self, master: &str, followers: &[&str]) -> u64 {
        let what = format!("{master} is master, {followers:?} follow it, and all are connected");
        self.until(&what, |view| settled(view, master, followers))
    }

    /// Waits until any node acts as master, all other nodes follow it, and all nodes are connected
    /// to each other. Returns the master's name and term.
    pub(crate) fn await_settled(&self) -> (String, u64) {
        let what = "a node is master, all others follow it, and all are connected";
        self.until(what, |view| with_any_master(view, settled))
    }

    /// Waits until any node acts as master and all other nodes follow it. Returns the master's name
    /// and term.
    ///
    /// Unlike `await_settled`, this does not require all nodes to reach each other, so it works
    /// during a lasting network fault.
    pub(crate) fn await_agreed_master(&self) -> (String, u64) {
        self.until("a node is master and all others follow it", |view| {
            with_any_master(view, agreed)
        })
    }

    /// Waits until the uptime of the daemon of `name` has grown by more than `span_ms`.
    pub(crate) fn let_run_for(&self, name: &str, span_ms: u64) {
        let start = self.until("the daemon responds", |view| Some(report(view, name)?.uptime_ms));
        self.until("the daemon has kept running", |view| {
            (report(view, name)?.uptime_ms > start + span_ms).then_some(())
        });
    }

    /// Asserts that `master` stays master in `term`, without interruption, for longer than a lease
    /// and an election.
    pub(crate) fn assert_stays_master(&self, master: &str, term: u64) {
        let began_ms =
            self.until("the node is master", |view| Some(acting(view, master)?.uptime_ms));
        self.until("the node is still master when its lease has been renewed", |view| {
            let report = report(view, master)?;
            assert_eq!((report.role.as_str(), report.term), ("master", term), "mastership moved");
            (report.uptime_ms > began_ms + report.dead_after_ms * 3 / 2).then_some(())
        });
    }

    /// Simulates a crash by killing the daemon of `name` with SIGKILL.
    pub(crate) fn crash(&mut self, name: &str) {
        let code = self.node(name).end(Signal::KILL);
        assert_eq!(code, 128 + 9, "{name} ended before it was killed");
    }

    /// Stops the daemon of `name` with SIGTERM, as a service manager would, and asserts that it
    /// exits with 0.
    pub(crate) fn stop(&mut self, name: &str) {
        let code = self.node(name).end(Signal::TERM);
        assert_eq!(code, 0, "{name} did not exit cleanly");
    }

    /// Asserts that two nodes were never master at once, according to the logs in which each node
    /// records when it acts as master. These logs have nanosecond timestamps, so they reveal
    /// overlaps that polling would miss.
    fn acted_one_at_a_time(&self) {
        let logs: Vec<PathBuf> = self.nodes.iter().map(Node::acting_log).collect();
        let read = |log: &PathBuf| whole_lines(log).expect("an acting log is text");
        let faults =
            || faults_in(&logs.iter().filter(|log| log.exists()).map(read).collect::<Vec<_>>());

        // The daemons are still running, and their logs are read one after another. During a
        // handover, the reader may miss the old master's `end` line but see the new master's
        // `begin` line, which looks like an overlap. So retry. This cannot hide a real overlap,
        // because the logs are append-only.
        let what = format!("the acting logs show one master at a time; at first: {:#?}", faults());
        eventually(&what, || faults().is_empty().then_some(()));
    }

    /// Returns the temporary directory that contains all files of this cluster.
    pub(crate) fn place(&self) -> &Path {
        self.place.path()
    }
}

/// Gives each node an HTTP address of its own: its peer address with 10,000 added to the port.
fn enable_http(nodes: &mut [Node]) {
    for node in nodes {
        let (host, port) = node.address.split_once(':').expect("the address is HOST:PORT");
        let port: u16 = port.parse().expect("the port is a number");
        node.http = format!("{host}:{}", port + 10_000);
    }
}

/// Returns the status report of the node `name`, if its daemon responded.
pub(crate) fn report<'a>(view: &'a View, name: &str) -> Option<&'a StatusReport> {
    view.get(name)?.as_ref()
}

/// Returns the status report of the node `name`, if that node acts as master.
pub(crate) fn acting<'a>(view: &'a View, name: &str) -> Option<&'a StatusReport> {
    report(view, name).filter(|report| report.role.as_str() == "master")
}

/// Finds the acting master. Returns its name and term if the cluster is in the awaited state.
///
/// `term_of` tests for that state. It gets the names of the master and of all other nodes, and
/// returns the master's term on success.
fn with_any_master(
    view: &View,
    term_of: fn(&View, &str, &[&str]) -> Option<u64>,
) -> Option<(String, u64)> {
    let names = || view.keys().map(String::as_str);
    let master = names().find(|name| acting(view, name).is_some())?;
    let others: Vec<&str> = names().filter(|name| *name != master).collect();
    Some((acting(view, master)?.node.clone(), term_of(view, master, &others)?))
}

/// Returns the term of `master`, if it acts as master and all `followers` follow it in that term.
fn agreed(view: &View, master: &str, followers: &[&str]) -> Option<u64> {
    let acting = acting(view, master)?;
    let is_following =
        |name: &&str| report(view, name).is_some_and(|report| follows(report, acting));
    followers.iter().all(is_following).then_some(acting.term)
}

/// Returns the term of `master` if the cluster has settled, which means two things:
///
/// - All `followers` follow that master.
/// - All voters among these nodes can reach each other. This is checked separately, because a
///   master can be elected before all links are up.
fn settled(view: &View, master: &str, followers: &[&str]) -> Option<u64> {
    let is_included = |name: &str| name == master || followers.contains(&name);
    let reports = view.values().flatten().filter(|report| is_included(&report.node));
    // `heard` means that the reporting node can reach the peer, and `hears_us` covers the opposite
    // direction.
    let is_connected = reports
        .flat_map(|report| &report.peers)
        .filter(|peer| is_included(&peer.id) && peer.role.as_str() != "observer")
        .all(|peer| peer.heard && peer.hears_us != Some(false) && peer.link == "connected");

    if is_connected { agreed(view, master, followers) } else { None }
}

/// Returns whether `report` comes from a follower of the master whose own report is `acting`. Both
/// must be in the same term.
fn follows(report: &StatusReport, acting: &StatusReport) -> bool {
    let is_acting_node = |master: &quorate_wire::control::MasterReport| {
        master.id == acting.node && master.term == acting.term
    };
    report.role.as_str() == "follower" && report.master.as_ref().is_some_and(is_acting_node)
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // Stop polling the nodes, and collect the violations that were seen. `watch` is `None` if
        // the test has started the daemons individually. In that case, the checks for two
        // simultaneous masters are skipped.
        let violations = self.watch.as_mut().map(Watch::end);

        // If the test has failed already, only print the logs. A second panic would abort all
        // tests.
        if std::thread::panicking() {
            for node in &self.nodes {
                eprintln!("---- log of {}\n{}", node.name, node.log());
                if let Ok(output) = std::fs::read_to_string(node.home.with_extension("run")) {
                    eprintln!("---- its `quorate run`\n{output}");
                }
            }
            return;
        }

        if let Some(violations) = violations {
            assert!(violations.is_empty(), "{}", violations.join("\n"));
            // The polling may miss a mastership in a short test. So also check the acting logs, in
            // which the nodes record every mastership.
            self.acted_one_at_a_time();
        }
    }
}

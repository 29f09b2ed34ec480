//! Tests that edits of cluster.yaml are linearizable. Several clients edit the file on all nodes
//! while daemons crash and links are cut.
//!
//! An external checker then searches for a single order of the edits that explains every reply.
//! Reads are not checked, because `show` may return stale data. The clients only use `show` to get
//! the revision on which they base an edit.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use quorate_wire::control::{DocumentReport, EditReport, Request, Response};
use quorate_wire::control_frame;

use crate::lab::support::linearizability::{Edit, Outcome, Record};
use crate::lab::support::network::Network;
use crate::support::cluster::{Cluster, loopback_addresses};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::polling::eventually;
use crate::support::time_scale::now;

/// A fast timing, so that failovers take little time.
const LAN: &str = "{heartbeat: 100ms, dead_after: 600ms, stop: 150ms}";
/// How long a client waits for a reply. After that, it records the outcome as unknown and
/// continues.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);
/// The number of editing clients for each node.
const EDITORS: usize = 2;
/// The start of the comment that each edit writes as the last line, to make its content unique.
const MARK: &str = "# edit ";

/// A client that repeatedly edits cluster.yaml through one node.
struct Editor {
    name: String,
    /// The control socket of the node.
    socket: PathBuf,
    /// The number of edits that this client has requested.
    count: usize,
}

/// The state that all editors share.
#[derive(Default)]
struct SharedState {
    /// All edits so far, with their times and outcomes.
    edits: Mutex<Vec<Edit>>,
    /// For each revision, the marker comment that `show` has returned as the last line of
    /// cluster.yaml. Each edit writes a unique one.
    shown: Mutex<BTreeMap<u64, String>>,
    /// The number of edits that were reported as committed.
    commits: AtomicUsize,
    /// Set to make the editors stop.
    should_stop: AtomicBool,
}

/// Sends `request` to a control socket. Returns `None` if the connection fails or times out.
fn ask(socket: &PathBuf, request: &Request) -> Option<Response> {
    let mut stream = UnixStream::connect(socket).ok()?;
    stream.set_read_timeout(Some(ANSWER_LIMIT)).ok()?;
    stream.set_write_timeout(Some(ANSWER_LIMIT)).ok()?;
    control_frame::write(&mut stream, request).ok()?;
    control_frame::read(&mut stream).ok()
}

/// Splits `body` into the content and its last line, the marker comment that each edit appends (see
/// `MARK`). The marker is empty before the first edit.
fn split_mark(body: &str) -> (&str, &str) {
    let starts_line = |at: &usize| *at == 0 || body.as_bytes()[at - 1] == b'\n';
    let at = body.rfind(MARK).filter(starts_line);
    body.split_at(at.unwrap_or(body.len()))
}

fn nanoseconds() -> u64 {
    u64::try_from(now().as_nanos()).expect("the time since boot fits in 64 bits")
}

/// Translates the daemon's reply to an edit into the checker's outcome.
fn outcome(answer: Option<Response>) -> Outcome {
    let Some(Response::Edit(report)) = answer else { return Outcome::Unknown };
    let EditReport { outcome, revision, reason, message, .. } = report;
    match (outcome.as_str(), reason.as_deref()) {
        ("committed", _) => Outcome::Committed(revision.expect("a commit has a revision")),
        ("rejected", Some("rejected-revision-moved")) => {
            // The first number in the message is the current revision.
            let number = message.split_whitespace().find_map(|word| word.parse().ok());
            Outcome::Moved(number.expect("the message names the revision"))
        }
        ("rejected", _) => Outcome::Refused,
        _ => Outcome::Unknown,
    }
}

impl Editor {
    /// Returns the cluster.yaml that this editor's node has, or `None` if the node does not answer.
    /// Also asserts that a revision always has the same content.
    fn shown(&self, shared: &SharedState) -> Option<DocumentReport> {
        let answer = ask(&self.socket, &Request::Show {})?;
        let Response::Document(report) = answer else { return None };

        let (_, mark) = split_mark(&report.body);
        let mark = mark.to_owned();
        let mut shown = shared.shown.lock().expect("no editor panics");
        let first_mark = shown.entry(report.revision).or_insert_with(|| mark.clone());
        assert_eq!(*first_mark, mark, "revision {} has two contents", report.revision);
        Some(report)
    }

    /// Requests one edit, based on the revision that this editor's node has, and records it.
    /// Returns `None` if that revision cannot be read.
    fn edit(&mut self, shared: &SharedState) -> Option<Outcome> {
        let seen = self.shown(shared)?;
        self.count += 1;

        let (text, base_mark) = split_mark(&seen.body);
        let tag = format!("{MARK}{} of {}\n", self.count, self.name);
        let body = format!("{text}{tag}");

        // Record the times just before the request and just after the reply. The checker uses them
        // as the bounds of when the edit took effect.
        let asked = nanoseconds();
        let answer = ask(&self.socket, &Request::Edit { revision: seen.revision, body });
        let outcome = outcome(answer);
        let answered = nanoseconds();

        let over = (seen.revision, Some(base_mark.to_owned()));
        let edit = Edit { asked, answered, over, tag, outcome: outcome.clone() };
        shared.edits.lock().expect("no editor panics").push(edit);
        if matches!(outcome, Outcome::Committed(_)) {
            shared.commits.fetch_add(1, SeqCst);
        }
        Some(outcome)
    }

    /// Edits in a loop until `should_stop` is set.
    fn work(mut self, shared: &SharedState) -> Self {
        while !shared.should_stop.load(SeqCst) {
            let outcome = self.edit(shared);
            if !matches!(outcome, Some(Outcome::Committed(_))) {
                // Sleep briefly to let other threads run. The exact time does not matter.
                // `recv_timeout` serves as the sleep, because nothing is ever sent on this channel.
                let (_sender, receiver) = std::sync::mpsc::channel::<()>();
                let pause = Duration::from_millis(5);
                receiver.recv_timeout(pause).expect_err("nothing is sent on this channel");
            }
        }
        self
    }
}

/// A cluster whose cluster.yaml is being edited by clients on every node.
struct EditedCluster {
    cluster: Cluster,
    /// `None` if the machine has no network namespaces. No links are cut in that case.
    network: Option<Network>,
    shared: Arc<SharedState>,
    editors: Vec<JoinHandle<Editor>>,
}

impl EditedCluster {
    fn new() -> Self {
        let network = Network::of(3);
        let addresses = network.as_ref().map_or_else(|| loopback_addresses(3), Network::addresses);
        let prefixes = network.as_ref().map_or_else(|| vec![Vec::new(); 3], Network::prefixes);
        let cluster = ClusterBuilder::at(&addresses).prefixes(&prefixes).timing(LAN).start();
        cluster.await_settled();

        let shared = Arc::new(SharedState::default());
        let sockets = cluster.nodes.iter().map(|node| (node.name.clone(), node.socket()));
        let sockets: Vec<_> = sockets.collect();
        // Start the editors, and assign them to the nodes in turn.
        let editors = (0..EDITORS * sockets.len()).map(|number| {
            let (name, socket) = sockets[number % sockets.len()].clone();
            let editor = Editor { name: format!("{name} {number}"), socket, count: 0 };
            let shared = Arc::clone(&shared);
            let body = move || editor.work(&shared);
            Builder::new().name("edits".to_owned()).spawn(body).expect("a thread can be started")
        });
        let editors = editors.collect();

        Self { cluster, network, shared, editors }
    }

    /// Waits until `count` more edits have been committed.
    fn await_commits(&self, count: usize) {
        let wanted = self.shared.commits.load(SeqCst) + count;
        eventually("edits are committed", || {
            (self.shared.commits.load(SeqCst) >= wanted).then_some(())
        });
    }

    /// Waits until a node is master, and returns its name.
    fn master(&self) -> String {
        self.cluster.until("a node is master", |view| {
            let acting = view.values().flatten().find(|report| report.role.as_str() == "master")?;
            Some(acting.node.clone())
        })
    }

    /// Crashes the node `name`, waits for ten more commits, and restarts the node.
    fn crash_and_restart(&mut self, name: &str) {
        self.cluster.crash(name);
        self.await_commits(10);
        self.cluster.node(name).start();
    }

    /// Stops all editors, commits one last edit, and waits until every node shows that edit.
    /// Returns the history of all edits.
    fn record(mut self) -> Record {
        self.cluster.await_settled();
        self.shared.should_stop.store(true, SeqCst);
        let editors = self.editors.drain(..).map(|thread| thread.join().expect("no editor panics"));
        let mut editors: Vec<Editor> = editors.collect();

        // Some earlier edits have an unknown outcome and might still take effect. Commit one final
        // edit to rule that out: an edit that is based on an older revision is rejected from then
        // on.
        let last = eventually("the last edit is committed", || {
            let outcome = editors[0].edit(&self.shared)?;
            matches!(outcome, Outcome::Committed(_)).then(|| editors[0].count)
        });

        let mark = format!("{MARK}{last} of {}\n", editors[0].name);
        for editor in &editors {
            eventually(&format!("{} has the last edit", editor.name), || {
                let shown = editor.shown(&self.shared)?;
                let (_, shown_mark) = split_mark(&shown.body);
                (shown_mark == mark).then_some(())
            });
        }

        let edits = self.shared.edits.lock().expect("no editor panics").clone();
        // `before` is the state before the first edit: revision 1, without the comment that each
        // edit appends.
        //
        // `looks` would list the reads that the checker should verify. Reads may return stale data,
        // so none are listed.
        Record { before: (1, String::new()), edits, looks: Vec::new() }
    }
}

/// Asserts that `record` is linearizable. If it is not, first saves it to a file for inspection.
fn assert_linearizable(record: &Record) {
    if record.is_linearizable() {
        return;
    }
    let file = concat!(env!("CARGO_TARGET_TMPDIR"), "/edits.json");
    fs::write(file, serde_json::to_vec(record).unwrap()).unwrap();
    panic!("no order explains the {} edits in {file}", record.edits.len());
}

/// R43, H47
#[test]
fn edits_from_all_nodes_are_linearizable_despite_crashes_and_cut_links() {
    let mut scene = EditedCluster::new();
    scene.await_commits(40);

    // Crash the master.
    let master = scene.master();
    scene.crash_and_restart(&master);
    scene.await_commits(20);

    // Isolate the current master, if this machine has network namespaces.
    let master = scene.master();
    if let Some(network) = &scene.network {
        let index = scene.cluster.nodes.iter().position(|node| node.name == master).unwrap();
        network.isolate(index);
        scene.await_commits(10);
        network.heal();
    }
    scene.await_commits(20);

    // Crash and restart one of the other nodes.
    let follower = scene.cluster.nodes.iter().find(|node| node.name != master).unwrap();
    let follower = follower.name.clone();
    scene.crash_and_restart(&follower);
    scene.await_commits(20);

    let record = scene.record();
    assert_linearizable(&record);
    assert!(record.commits() > 100);

    // Test the checker itself. Falsify the history by marking an edit that was rejected as
    // committed. The checker must reject that history.
    let moved = |edit: &&mut Edit| matches!(edit.outcome, Outcome::Moved(_));
    let mut falsified = record.clone();
    let refused = falsified.edits.iter_mut().rfind(moved).expect("some edits conflicted");
    let (base_revision, _) = refused.over;
    refused.outcome = Outcome::Committed(base_revision + 1);
    assert!(!falsified.is_linearizable());

    // Falsify the history in the opposite way, by marking a committed edit as refused. The checker
    // must reject that too.
    let mut falsified = record;
    let is_committed = |edit: &&mut Edit| matches!(edit.outcome, Outcome::Committed(_));
    falsified.edits.iter_mut().find(is_committed).expect("some edits were committed").outcome =
        Outcome::Refused;
    assert!(!falsified.is_linearizable());
}

/// Checks saved histories of edits, one per line, in the format that tests/tools/chaos writes.
/// `EDITS_RECORD=FILE` selects a file other than the checked-in sample.
#[test]
fn kept_records_of_edits_have_one_order() {
    let kept =
        concat!(env!("CARGO_MANIFEST_DIR"), "/tests/lab/protocol/linearizability/kept.jsonl");
    let file = std::env::var("EDITS_RECORD").unwrap_or_else(|_| kept.to_owned());
    let text = fs::read_to_string(&file).unwrap_or_else(|error| panic!("{file}: {error}"));
    let records: Vec<Record> =
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();

    assert!(
        records.iter().map(Record::commits).sum::<usize>() > 0,
        "{file} contains no committed edit"
    );
    for (number, record) in records.iter().enumerate() {
        assert!(
            record.is_linearizable(),
            "line {} of {file}: the edits are not linearizable",
            number + 1
        );
    }
}

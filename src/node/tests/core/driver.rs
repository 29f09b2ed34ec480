//! Tests of the driver with the real state machine, disk and timer, in a single-node cluster.

use std::sync::Arc;
use std::time::Duration;

use quorate_disk::state_dir::StateDir;
use quorate_node::core::driver::Driver;
use quorate_protocol::durable::Durable;
use quorate_protocol::effects::{ClientReply, ClientRequest, Input};
use quorate_protocol::message::HandoverRefusal;
use quorate_protocol::node::Node;
use quorate_protocol::status::CurrentRole;
use quorate_protocol::types::Term;
use quorate_storage::input_sink::InputSink;
use quorate_storage::state_file::StateFile;
use quorate_storage::state_file::{DiskRole, StateWriter};
use quorate_system::clock;
use quorate_wire::control::EventReport;
use quorate_wire::state_metadata::StateMetadata;

use crate::tests::fixtures::{TestDir, alone};

/// The timeout for waits in tests. It is far longer than a single voter needs, so only a failing
/// test waits this long.
pub(crate) const PATIENCE: Duration = Duration::from_secs(20);

/// Returns the driver of a single-voter cluster, with its store thread and election loop running.
pub(crate) fn running(test_dir: &TestDir) -> Arc<Driver> {
    running_with(test_dir, |_| {})
}

/// Like `running`, but calls `prepare` on the driver before its threads start.
pub(crate) fn running_with(test_dir: &TestDir, prepare: impl FnOnce(&Driver)) -> Arc<Driver> {
    running_from(test_dir, alone(), prepare)
}

/// Like `running_with`, but starts from the state `first`.
pub(crate) fn running_from(
    test_dir: &TestDir,
    first: Durable,
    prepare: impl FnOnce(&Driver),
) -> Arc<Driver> {
    let store = state_file(test_dir, first);
    let node = Node::new(store.last().clone(), clock::now(), 1);
    let (queue, records) = StateWriter::new();
    let driver = Arc::new(Driver::new(node, Default::default(), queue).unwrap());
    prepare(&driver);

    let disk = Arc::clone(&driver);
    let election = Arc::clone(&driver);
    let builder = |name: &str| std::thread::Builder::new().name(name.to_owned());
    builder("store")
        .spawn(move || store.run(&records, disk.as_ref(), || DiskRole::Voter, |_| {}))
        .unwrap();
    builder("election").spawn(move || election.run_election_loop()).unwrap();
    driver
}

/// Returns the first event with the given `code`. Waits for the event if it has not occurred yet.
pub(crate) fn wait_for(driver: &Driver, code: &str) -> EventReport {
    let (past, mut later) = driver.follow_events();
    let has_code = |event: &Arc<EventReport>| event.code == code;
    let found = past
        .into_iter()
        .find(has_code)
        .or_else(|| std::iter::from_fn(|| later.next(PATIENCE, String::new).ok()).find(has_code));
    found.unwrap_or_else(|| panic!("no {code} within {PATIENCE:?}")).as_ref().clone()
}

fn state_file(test_dir: &TestDir, record: Durable) -> StateFile {
    let directory = StateDir::make(&test_dir.state_path()).unwrap();
    StateFile::found(directory, record, StateMetadata::default()).unwrap()
}

#[test]
fn a_lone_voter_becomes_master_once_its_vote_is_on_disk() {
    let test_dir = TestDir::new();
    let driver = running(&test_dir);

    let elected = wait_for(&driver, "elected");
    assert_eq!(elected.term, 1);
    let status = driver.status();
    assert_eq!((status.current_role, status.term), (CurrentRole::Master, Term(1)));
    assert_eq!(driver.acting().term_at(clock::now()), Some(Term(1)));
}

#[test]
fn a_node_does_not_act_as_master_before_its_vote_is_on_disk() {
    let test_dir = TestDir::new();
    let store = state_file(&test_dir, alone());
    let node = Node::new(store.last().clone(), clock::now(), 1);
    let (queue, records) = StateWriter::new();
    let driver = Driver::new(node, Default::default(), queue).unwrap();

    // No thread writes the state file in this test, so the node's vote for itself is queued but
    // never reaches the disk.
    let vote = loop {
        driver.deliver(Input::Tick);
        if let Ok(record) = records.recv_timeout(Duration::from_millis(1)) {
            break record;
        }
    };

    assert_eq!(vote.term, Term(1));
    assert_eq!(driver.acting().term_at(clock::now()), None);
    assert_ne!(driver.status().current_role, CurrentRole::Master);
}

#[test]
fn a_master_that_leaves_stops_acting_and_reports_its_demotion() {
    let test_dir = TestDir::new();
    let driver = running(&test_dir);
    wait_for(&driver, "elected");

    driver.deliver(Input::Leave);
    driver.leave_finished().recv_timeout(PATIENCE).unwrap();

    assert_eq!(driver.acting().term_at(clock::now()), None);
    assert_eq!(wait_for(&driver, "demoted").term, 1);
}

#[test]
fn a_failed_disk_raises_an_alarm() {
    let test_dir = TestDir::new();
    let driver = running(&test_dir);
    wait_for(&driver, "elected");

    driver.deliver(Input::PersistFailed { error: "no space left".to_owned() });
    let alarm = wait_for(&driver, "alarm-storage-failed");
    assert_eq!(alarm.level.as_str(), "alarm");
    assert!(alarm.message.contains("no space left"), "{}", alarm.message);
    assert!(driver.status().is_storage_failed);
}

#[test]
fn a_lone_voter_refuses_a_transfer_for_lack_of_an_electable_successor() {
    let test_dir = TestDir::new();
    let driver = running(&test_dir);
    wait_for(&driver, "elected");

    let (_, answer) = driver.ask(ClientRequest::Transfer { to: None });
    let answer = answer.recv_timeout(PATIENCE).unwrap();
    assert_eq!(answer, ClientReply::HandoverRefused(HandoverRefusal::NotElectable));
}

#[test]
fn an_idle_node_records_the_progress_of_its_election_loop() {
    let test_dir = TestDir::new();
    let driver = running(&test_dir);
    wait_for(&driver, "elected");

    let marks = driver.loop_progress().marks();
    assert!(marks.ended > 0 && marks.due_boot_ns > 0);
    assert!(driver.loop_progress().age(clock::now().boot_ns) < PATIENCE);
}

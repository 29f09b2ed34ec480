//! The driver with the real node, disk and timer, in a cluster of one node.

use std::sync::Arc;
use std::time::Duration;

use quorate_config::wire::control::EventReport;
use quorate_node::core::driver::Driver;
use quorate_node::input_sink::InputSink;
use quorate_node::storage::state_file::{DiskRole, StateWriter};
use quorate_protocol::durable::Durable;
use quorate_protocol::effects::{ClientReply, ClientRequest, Input};
use quorate_protocol::message::HandoverRefusal;
use quorate_protocol::node::Node;
use quorate_protocol::status::CurrentRole;
use quorate_protocol::types::Term;
use quorate_system::clock;

use crate::tests::fixtures::{NodeStorage, TestDir, alone};

/// Far beyond what a lone voter needs, and only waited for by a test that fails.
pub(crate) const PATIENCE: Duration = Duration::from_secs(20);

/// A driver of a lone voter whose disk and election loop run.
pub(crate) fn running(test_dir: &TestDir) -> Arc<Driver> {
    running_with(test_dir, |_| {})
}

/// The same; `prepare` sees it before anything happens.
pub(crate) fn running_with(test_dir: &TestDir, prepare: impl FnOnce(&Driver)) -> Arc<Driver> {
    running_from(test_dir, alone(), prepare)
}

/// The same with another first state.
pub(crate) fn running_from(
    test_dir: &TestDir,
    first: Durable,
    prepare: impl FnOnce(&Driver),
) -> Arc<Driver> {
    let store = test_dir.store(first);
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

/// The first event with that code, kept or to come.
pub(crate) fn wait_for(driver: &Driver, code: &str) -> EventReport {
    let (kept, mut news) = driver.follow_events();
    let is_it = |event: &Arc<EventReport>| event.code == code;
    let found = kept
        .into_iter()
        .find(is_it)
        .or_else(|| std::iter::from_fn(|| news.next(PATIENCE, String::new).ok()).find(is_it));
    found.unwrap_or_else(|| panic!("no {code} within {PATIENCE:?}")).as_ref().clone()
}

#[test]
fn a_lone_voter_becomes_master_as_soon_as_its_disk_says_so() {
    let test_dir = TestDir::new();
    let driver = running(&test_dir);
    let elected = wait_for(&driver, "elected");
    assert_eq!(elected.term, 1);
    let status = driver.status();
    assert_eq!((status.current_role, status.term), (CurrentRole::Master, Term(1)));
    assert_eq!(driver.acting().term_at(clock::now()), Some(Term(1)));
}

#[test]
fn nobody_acts_before_the_vote_is_on_disk() {
    let test_dir = TestDir::new();
    let store = test_dir.store(alone());
    let node = Node::new(store.last().clone(), clock::now(), 1);
    let (queue, records) = StateWriter::new();
    let driver = Driver::new(node, Default::default(), queue).unwrap();
    let record = std::iter::repeat_with(|| {
        driver.deliver(Input::Tick);
        records.recv_timeout(Duration::from_millis(1)).ok()
    });
    let vote = record.flatten().next().unwrap();
    assert_eq!(vote.term, Term(1));
    assert_eq!(driver.acting().term_at(clock::now()), None);
    assert_ne!(driver.status().current_role, CurrentRole::Master);
}

#[test]
fn a_master_that_leaves_closes_its_window_and_says_so_once() {
    let test_dir = TestDir::new();
    let driver = running(&test_dir);
    wait_for(&driver, "elected");
    driver.deliver(Input::Leave);
    driver.left().recv_timeout(PATIENCE).unwrap();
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
fn a_quiet_node_leaves_the_marks_of_its_last_turn() {
    let test_dir = TestDir::new();
    let driver = running(&test_dir);
    wait_for(&driver, "elected");
    let marks = driver.loop_progress().marks();
    assert!(marks.ended > 0 && marks.due_boot_ns > 0);
    assert!(driver.loop_progress().age(clock::now().boot_ns) < PATIENCE);
}

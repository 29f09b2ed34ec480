//! The yes-or-no endpoints, for every state of a node.

use std::sync::Arc;
use std::time::Duration;

use quorate_node::core::snapshot::{ConfiguredRole, Snapshot};
use quorate_node::http::haproxy_agent;
use quorate_node::http::role_check::{ProbeQuestion, ProbeSnapshot};
use quorate_node::input_sink::InputSink;
use quorate_protocol::effects::Input;
use quorate_protocol::membership::MemberRole;
use quorate_protocol::status::{CurrentRole, StatusSummary};
use quorate_protocol::types::Term;
use quorate_system::clock;

use crate::tests::core::driver::{PATIENCE, running, wait_for};
use crate::tests::fixtures::{TestDir, node};

const HEARTBEAT: Duration = Duration::from_millis(100);
const ALL: [ProbeQuestion; 6] = [
    ProbeQuestion::Master,
    ProbeQuestion::Backup,
    ProbeQuestion::ReadOnly,
    ProbeQuestion::Health,
    ProbeQuestion::Liveness,
    ProbeQuestion::Readiness,
];

/// A voter that follows bravo.
fn follower() -> Snapshot {
    let summary = StatusSummary {
        current_role: CurrentRole::Follower,
        term: Term(7),
        master: Some(node("bravo")),
        has_quorum: true,
        is_storage_failed: false,
        is_healthy: true,
    };
    let role = Some(MemberRole::Voter);
    let (is_standby, is_suspended) = Default::default();
    let place = ConfiguredRole { role, is_standby, is_suspended, heartbeat: HEARTBEAT };
    Snapshot { summary, place, lease_holder: None }
}

fn seen(snapshot: Snapshot) -> ProbeSnapshot {
    let core_age = Duration::from_millis(3);
    let core_late = Duration::ZERO;
    ProbeSnapshot { snapshot: Arc::new(snapshot), acting: None, core_age, core_late }
}

/// The questions that are answered with yes.
fn yes(probe_snapshot: &ProbeSnapshot) -> Vec<ProbeQuestion> {
    ALL.into_iter().filter(|question| probe_snapshot.answer(*question).is_yes).collect()
}

fn acting() -> Option<(Term, Duration)> {
    Some((Term(8), Duration::from_millis(1)))
}

#[test]
fn a_follower_serves_readers_and_a_master_everybody() {
    use ProbeQuestion::{Backup, Health, Liveness, Master, ReadOnly, Readiness};
    assert_eq!(yes(&seen(follower())), [Backup, ReadOnly, Health, Liveness, Readiness]);
    let mut snapshot = follower();
    snapshot.summary.current_role = CurrentRole::Master;
    let master = ProbeSnapshot { acting: acting(), ..seen(snapshot) };
    assert_eq!(yes(&master), [Master, ReadOnly, Health, Liveness, Readiness]);
    assert_eq!((master.role(), master.term()), ("master", Term(8)));
}

/// `ready` would end a maintenance that was set in HAProxy.
#[test]
fn the_agent_answers_only_up_or_down() {
    let mut snapshot = follower();
    snapshot.summary.current_role = CurrentRole::Master;
    let master = ProbeSnapshot { acting: acting(), ..seen(snapshot) };
    assert_eq!(haproxy_agent::line(&master), "up\n");
    let line = haproxy_agent::line(&seen(follower()));
    assert!(line.starts_with("down #") && !line.contains("ready"), "{line}");
}

/// H57
#[test]
fn a_lease_past_its_end_is_no_mastership_whatever_the_node_last_believed() {
    let mut snapshot = follower();
    snapshot.summary.current_role = CurrentRole::Master;
    snapshot.summary.master = Some(node("alpha"));
    let probe_snapshot = seen(snapshot);
    let verdict = probe_snapshot.answer(ProbeQuestion::Master);
    assert!(!verdict.is_yes && verdict.reason.contains("has ended"), "{verdict:?}");
    assert_eq!(probe_snapshot.role(), "stopping");
    assert!(!probe_snapshot.answer(ProbeQuestion::ReadOnly).is_yes);
    // And a lease that holds is one, although the node has not said so yet.
    let early = ProbeSnapshot { acting: acting(), ..seen(follower()) };
    assert!(
        early.answer(ProbeQuestion::Master).is_yes && !early.answer(ProbeQuestion::Backup).is_yes
    );
}

/// H57
#[test]
fn a_core_that_stands_still_answers_no_to_everything() {
    let late = |late| ProbeSnapshot { core_late: late, acting: acting(), ..seen(follower()) };
    assert!(yes(&late(HEARTBEAT * 2)).contains(&ProbeQuestion::Master));
    let probe_snapshot = late(HEARTBEAT * 2 + Duration::from_millis(1));
    assert_eq!(yes(&probe_snapshot), []);
    assert!(probe_snapshot.answer(ProbeQuestion::Liveness).reason.contains("201 ms late"));
}

#[test]
fn without_a_majority_a_node_lives_and_is_not_ready() {
    let mut snapshot = follower();
    (snapshot.summary.has_quorum, snapshot.summary.master) = (false, None);
    assert_eq!(yes(&seen(snapshot.clone())), [ProbeQuestion::Liveness]);
    for current_role in [CurrentRole::Candidate, CurrentRole::Winner, CurrentRole::Stopping] {
        snapshot.summary.current_role = current_role;
        snapshot.summary.has_quorum = true;
        assert_eq!(
            yes(&seen(snapshot.clone())),
            [ProbeQuestion::Health, ProbeQuestion::Liveness],
            "{current_role:?}"
        );
    }
}

#[test]
fn who_is_of_no_use_to_readers_says_why() {
    let reason = |change: &dyn Fn(&mut Snapshot)| {
        let mut snapshot = follower();
        change(&mut snapshot);
        let verdict = seen(snapshot).answer(ProbeQuestion::Backup);
        assert!(!verdict.is_yes, "{verdict:?}");
        verdict.reason.into_owned()
    };
    assert!(reason(&|n| n.place.is_standby = true).contains("standby"));
    assert!(reason(&|n| n.place.role = Some(MemberRole::Witness)).contains("witness"));
    assert!(reason(&|n| n.place.role = None).contains("not listed"));
    assert!(reason(&|n| n.summary.is_healthy = false).contains("health"));
    assert!(reason(&|n| n.summary.is_storage_failed = true).contains("storage has failed"));
    let mut observer = follower();
    observer.place.role = Some(MemberRole::Observer);
    assert!(seen(observer).answer(ProbeQuestion::Backup).is_yes);
}

#[test]
fn what_the_driver_shows_is_what_the_node_does() {
    let test_dir = TestDir::new();
    let driver = running(&test_dir);
    wait_for(&driver, "elected");
    let probe_snapshot = ProbeSnapshot::of(&driver);
    assert_eq!((probe_snapshot.role(), probe_snapshot.term()), ("master", Term(1)));
    assert!(probe_snapshot.answer(ProbeQuestion::Master).is_yes);
    assert!(probe_snapshot.core_age < PATIENCE && probe_snapshot.snapshot.summary.has_quorum);
    driver.deliver(Input::Leave);
    driver.left().recv_timeout(PATIENCE).unwrap();
    let probe_snapshot = ProbeSnapshot::of(&driver);
    assert!(!probe_snapshot.answer(ProbeQuestion::Master).is_yes, "{probe_snapshot:?}");
    assert_eq!(driver.acting().left_at(clock::now()), None);
}

#[test]
fn a_failed_disk_shows_at_once() {
    let test_dir = TestDir::new();
    let driver = running(&test_dir);
    wait_for(&driver, "elected");
    driver.deliver(Input::PersistFailed { error: "no space left".to_owned() });
    let probe_snapshot = ProbeSnapshot::of(&driver);
    assert!(probe_snapshot.snapshot.summary.is_storage_failed);
    assert!(
        !probe_snapshot.answer(ProbeQuestion::Health).is_yes
            && probe_snapshot.answer(ProbeQuestion::Liveness).is_yes
    );
}

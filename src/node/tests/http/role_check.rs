//! Tests of the yes-or-no endpoints that load balancers poll, in every state of a node.
//!
//! An answer depends on three things:
//!
//! - the latest status snapshot from the election loop, which the code calls `core`,
//! - whether the node holds a valid master lease (`acting`),
//! - how far the election loop is behind its schedule.

use std::sync::Arc;
use std::time::Duration;

use quorate_node::core::snapshot::{ConfiguredRole, Snapshot};
use quorate_node::http::haproxy_agent;
use quorate_node::http::role_check::{ProbeQuestion, ProbeSnapshot};
use quorate_protocol::effects::Input;
use quorate_protocol::membership::MemberRole;
use quorate_protocol::status::{CurrentRole, StatusSummary};
use quorate_protocol::types::Term;
use quorate_storage::input_sink::InputSink;
use quorate_system::clock;

use crate::tests::core::driver::{PATIENCE, running, wait_for};
use crate::tests::fixtures::{TestDir, node};

const HEARTBEAT: Duration = Duration::from_millis(100);
const ALL_QUESTIONS: [ProbeQuestion; 6] = [
    ProbeQuestion::Master,
    ProbeQuestion::Backup,
    ProbeQuestion::ReadOnly,
    ProbeQuestion::Health,
    ProbeQuestion::Liveness,
    ProbeQuestion::Readiness,
];

/// Returns the snapshot of a healthy voter that follows the master bravo.
fn follower() -> Snapshot {
    let summary = StatusSummary {
        current_role: CurrentRole::Follower,
        term: Term(7),
        master: Some(node("bravo")),
        has_quorum: true,
        is_storage_failed: false,
        is_healthy: true,
    };
    let place = ConfiguredRole {
        role: Some(MemberRole::Voter),
        is_standby: false,
        is_suspended: false,
        heartbeat: HEARTBEAT,
    };

    Snapshot { summary, place, lease_owner: None }
}

/// Wraps `snapshot` for the endpoints. The node holds no lease, and its core thread is on time.
fn probe_of(snapshot: Snapshot) -> ProbeSnapshot {
    let core_age = Duration::from_millis(3);
    let core_late = Duration::ZERO;
    ProbeSnapshot { snapshot: Arc::new(snapshot), acting: None, core_age, core_late }
}

/// Returns the questions that the node answers with yes.
fn answered_yes(probe_snapshot: &ProbeSnapshot) -> Vec<ProbeQuestion> {
    ALL_QUESTIONS.into_iter().filter(|question| probe_snapshot.answer(*question).is_yes).collect()
}

/// Returns a value for `ProbeSnapshot::acting`: a lease for term 8 that is valid for one more
/// millisecond.
fn valid_lease() -> Option<(Term, Duration)> {
    Some((Term(8), Duration::from_millis(1)))
}

#[test]
fn a_follower_passes_the_backup_probe_a_master_the_master_probe_and_both_the_rest() {
    use ProbeQuestion::{Backup, Health, Liveness, Master, ReadOnly, Readiness};

    assert_eq!(
        answered_yes(&probe_of(follower())),
        [Backup, ReadOnly, Health, Liveness, Readiness]
    );

    let mut snapshot = follower();
    snapshot.summary.current_role = CurrentRole::Master;
    let master = ProbeSnapshot { acting: valid_lease(), ..probe_of(snapshot) };
    assert_eq!(answered_yes(&master), [Master, ReadOnly, Health, Liveness, Readiness]);
    assert_eq!((master.role(), master.term()), ("master", Term(8)));
}

/// The reply to HAProxy's agent check must never be `ready`. That word would take the server out of
/// a maintenance mode that an operator has set in HAProxy.
#[test]
fn the_agent_answers_only_up_or_down() {
    let mut snapshot = follower();
    snapshot.summary.current_role = CurrentRole::Master;
    let master = ProbeSnapshot { acting: valid_lease(), ..probe_of(snapshot) };

    assert_eq!(haproxy_agent::line(&master), "up\n");

    let line = haproxy_agent::line(&probe_of(follower()));
    assert!(line.starts_with("down #") && !line.contains("ready"), "{line}");
}

/// H57
#[test]
fn a_node_whose_lease_has_expired_is_not_master_whatever_its_snapshot_shows() {
    let mut snapshot = follower();
    snapshot.summary.current_role = CurrentRole::Master;
    snapshot.summary.master = Some(node("alpha"));
    let probe_snapshot = probe_of(snapshot);

    let verdict = probe_snapshot.answer(ProbeQuestion::Master);
    assert!(!verdict.is_yes && verdict.reason.contains("has ended"), "{verdict:?}");
    assert_eq!(probe_snapshot.role(), "stopping");
    assert!(!probe_snapshot.answer(ProbeQuestion::ReadOnly).is_yes);

    // A valid lease makes the node master, even if its status snapshot still shows it as a
    // follower.
    let early = ProbeSnapshot { acting: valid_lease(), ..probe_of(follower()) };
    assert!(
        early.answer(ProbeQuestion::Master).is_yes && !early.answer(ProbeQuestion::Backup).is_yes
    );
}

/// H57
#[test]
fn a_node_whose_core_is_stalled_answers_no_to_every_probe() {
    // The election loop counts as stalled only if it is more than two heartbeats late. At exactly
    // two, the node still answers as master.
    let late_by =
        |core_late| ProbeSnapshot { core_late, acting: valid_lease(), ..probe_of(follower()) };
    assert!(answered_yes(&late_by(HEARTBEAT * 2)).contains(&ProbeQuestion::Master));

    let probe_snapshot = late_by(HEARTBEAT * 2 + Duration::from_millis(1));
    assert_eq!(answered_yes(&probe_snapshot), []);
    assert!(probe_snapshot.answer(ProbeQuestion::Liveness).reason.contains("201 ms late"));
}

#[test]
fn without_a_majority_a_node_is_live_but_not_ready() {
    let mut snapshot = follower();
    snapshot.summary.has_quorum = false;
    snapshot.summary.master = None;
    assert_eq!(answered_yes(&probe_of(snapshot.clone())), [ProbeQuestion::Liveness]);

    // With a majority, a node that is neither master nor follower is healthy, but still not ready.
    for current_role in [CurrentRole::Candidate, CurrentRole::Winner, CurrentRole::Stopping] {
        snapshot.summary.current_role = current_role;
        snapshot.summary.has_quorum = true;
        assert_eq!(
            answered_yes(&probe_of(snapshot.clone())),
            [ProbeQuestion::Health, ProbeQuestion::Liveness],
            "{current_role:?}"
        );
    }
}

#[test]
fn a_node_that_fails_the_backup_probe_gives_the_reason() {
    // Applies `change` to a healthy follower, and returns why the follower then fails the probe.
    let reason = |change: &dyn Fn(&mut Snapshot)| {
        let mut snapshot = follower();
        change(&mut snapshot);
        let verdict = probe_of(snapshot).answer(ProbeQuestion::Backup);
        assert!(!verdict.is_yes, "{verdict:?}");
        verdict.reason.into_owned()
    };

    assert!(reason(&|node| node.place.is_standby = true).contains("standby"));
    assert!(reason(&|node| node.place.role = Some(MemberRole::Witness)).contains("witness"));
    assert!(reason(&|node| node.place.role = None).contains("not listed"));
    assert!(reason(&|node| node.summary.is_healthy = false).contains("health"));
    assert!(reason(&|node| node.summary.is_storage_failed = true).contains("storage has failed"));

    let mut observer = follower();
    observer.place.role = Some(MemberRole::Observer);
    assert!(probe_of(observer).answer(ProbeQuestion::Backup).is_yes);
}

#[test]
fn the_probes_follow_a_real_driver_from_its_election_until_it_leaves() {
    let test_dir = TestDir::new();
    let driver = running(&test_dir);
    wait_for(&driver, "elected");

    let probe_snapshot = ProbeSnapshot::of(&driver);
    assert_eq!((probe_snapshot.role(), probe_snapshot.term()), ("master", Term(1)));
    assert!(probe_snapshot.answer(ProbeQuestion::Master).is_yes);
    assert!(probe_snapshot.core_age < PATIENCE && probe_snapshot.snapshot.summary.has_quorum);

    driver.deliver(Input::Leave);
    driver.leave_finished().recv_timeout(PATIENCE).unwrap();
    let probe_snapshot = ProbeSnapshot::of(&driver);
    assert!(!probe_snapshot.answer(ProbeQuestion::Master).is_yes, "{probe_snapshot:?}");
    assert_eq!(driver.acting().left_at(clock::now()), None);
}

#[test]
fn a_disk_failure_fails_the_health_probe_at_once() {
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

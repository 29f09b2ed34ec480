//! Tests of monitoring with wrong clocks (M14, M15).

use std::time::Duration;

use quorate_protocol::time::LocalTime;

use super::{NOTHING, check, settled, shows};
use crate::clock::{BEHIND_RECORD_MAX, ClockSample, ClusterClock};
use crate::command::MonitorCommand;
use crate::config::CheckMode;
use crate::mutant::MonitorRule;
use crate::tests::sim::world::{World, check_name, config, true_time};
use crate::time::Now;

const MONTH_MS: i64 = 30 * 86_400_000;

/// Returns a cluster with one probed check and one daily job. The job has just reported a success.
fn with_job(nodes: usize) -> World {
    let mut config = config(nodes, 2, 1);
    let job = check(&mut config, 1);
    job.mode = CheckMode::Beat(Duration::from_hours(24));
    job.nodes = [].into();

    let mut world = settled(nodes, config);
    world.command(MonitorCommand::Beat { check: check_name(1), failure: None });
    world.run_for(10);

    // The first takeover after a beat is recorded (M29). Later ones change nothing.
    world.elect(0);
    world.run_for(10);
    world
}

/// Sets the wall clocks of all nodes `ahead_ms` ahead of the true time.
fn set_clocks(world: &mut World, ahead_ms: i64) {
    world.machines.iter_mut().for_each(|machine| machine.clock_ahead = ahead_ms);
}

/// Causes an outage of the probed check, and asserts that its start is recorded with the correct
/// time.
fn assert_true_time(world: &mut World) {
    let began = world.second;
    world.down_for(0, 15);
    let since = world.committed.incidents.last().unwrap().since;
    assert!((true_time(began)..true_time(world.second)).contains(&since), "{since:?}");
    world.up_for(0, 15);
}

/// M14
#[test]
fn a_master_with_a_wrong_clock_records_correct_times_and_reports_no_late_beat() {
    shows(&[MonitorRule::ClusterTime], || {
        for ahead_ms in [-MONTH_MS, MONTH_MS] {
            let mut world = with_job(3);
            let recorded = world.committed.clone();

            world.machines[2].clock_ahead = ahead_ms;
            world.restart(2);
            // Mastership alternates between the node with the wrong clock and a node with a correct
            // one.
            for node in [2, 0, 2] {
                world.run_for(10);
                world.elect(node);
            }

            assert_eq!(world.committed, recorded);
            assert_true_time(&mut world);
            assert_eq!(world.notices_for(0), ["t0000 down", "t0000 up"]);
        }
    });
}

/// M14
#[test]
fn a_two_node_cluster_ignores_the_clock_that_jumps_even_after_a_restart() {
    shows(&[MonitorRule::ClusterTime], || {
        for (wrong, ahead_ms) in [(0, MONTH_MS), (1, MONTH_MS), (0, -MONTH_MS), (1, -MONTH_MS)] {
            let mut world = with_job(2);
            world.machines[wrong].clock_ahead = ahead_ms;

            // Restart each node in turn, and make it the master.
            for node in [0, 1] {
                world.run_for(10);
                world.end_mastership();
                world.restart(node);
                world.run_for(2);
                world.elect(node);
                assert_true_time(&mut world);
            }
        }
    });
}

/// M14
#[test]
fn no_beat_is_late_when_the_wall_clocks_of_all_nodes_jump_ahead() {
    shows(&[MonitorRule::MonotonicBeats], || {
        let mut world = with_job(1);
        set_clocks(&mut world, MONTH_MS);
        world.run_for(20);
        assert_eq!(world.notices_for(0), NOTHING);
    });
}

/// M15
#[test]
fn recorded_times_do_not_change_when_all_nodes_boot_with_clocks_in_the_past() {
    shows(&[MonitorRule::RecordedTimeHolds], || {
        let in_1970 = -(true_time(0).0 as i64);
        // Each case gives the offset of the clocks and how many seconds it lasts. In the first, the
        // clocks are a month behind for ten minutes. In the second, they are set to 1970 for 61
        // minutes, which exceeds `BEHIND_RECORD_MAX` (one hour).
        for (ahead_ms, seconds) in [(-MONTH_MS, 600), (in_1970, BEHIND_RECORD_MAX.as_secs() + 60)] {
            let mut world = with_job(3);
            let recorded = world.committed.clone();

            set_clocks(&mut world, ahead_ms);
            (0..3).for_each(|node| world.restart(node));
            world.elect(0);
            world.run_for(seconds);

            set_clocks(&mut world, 0);
            world.run_for(10);
            world.elect(1);
            world.run_for(10);

            assert_eq!((&world.committed, world.notices_for(0).len()), (&recorded, 0));
        }
    });
}

/// M15
#[test]
fn times_recorded_by_clocks_that_were_ahead_are_corrected_after_an_hour() {
    let mut world = with_job(3);
    set_clocks(&mut world, MONTH_MS);
    world.down_for(0, 20);

    set_clocks(&mut world, 0);
    world.up_for(0, 20);
    assert_eq!(
        world.notices_for(0),
        ["t0000 down", "t0000 up"],
        "alerts must not wait for the correction"
    );

    world.run_for(BEHIND_RECORD_MAX.as_secs());
    assert!(world.committed.latest_time() <= true_time(world.second));
    assert_true_time(&mut world);
}

#[test]
fn delayed_clock_samples_do_not_set_the_cluster_time_back() {
    let at = |second: u64| Now { wall: true_time(second), local: LocalTime(second * 1000) };
    let mut clock = ClusterClock::new("a".into());
    clock.follow(["a", "b", "c"].map(Into::into).into(), true_time(0));
    assert_eq!(clock.read(at(0)), at(0));
    assert!(!clock.is_settled(at(0).local));

    // Each pair is the second in which the peers send a clock sample, and the second in which it
    // arrives. The last two samples are delayed by almost a minute.
    for (sent, arrived) in [(1, 1), (2, 60), (3, 60)] {
        let wall = true_time(sent);
        let age_ms = sent * 1000;
        for peer in ["b", "c"] {
            let sample = ClockSample { machine: wall, cluster: wall, age_ms };
            clock.receive(&peer.into(), sample, at(arrived).local);
        }

        assert_eq!(clock.read(at(arrived)), at(arrived));
        assert!(clock.is_settled(at(arrived).local));
    }
}

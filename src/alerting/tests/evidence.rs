//! Tests of which probe results count as evidence for or against an outage (M5, M31).
//!
//! `config(nodes, checks, contacts)` creates a configuration, and `world.notices_for(0)` lists the
//! notices that the first contact has received. `shows(rules, scene)` runs `scene`, and also
//! asserts that it fails if any one of `rules` is disabled.

use std::assert_matches;
use std::time::Duration;

use super::{NOTHING, check, settled, shows};
use crate::checks::verdict::Tally;
use crate::command::MonitorCommand;
use crate::config::CheckMode;
use crate::mutant::MonitorRule;
use crate::observation::{ProbeOutcome, ProbeResult};
use crate::record::CheckState;
use crate::tests::sim::world::{World, check_name, config, node_name, true_time};

const DAY: Duration = Duration::from_hours(24);

/// M31
#[test]
fn a_node_that_reconnects_after_a_partition_soon_confirms_a_real_outage() {
    let mut config = config(3, 1, 1);
    check(&mut config, 0).every = DAY;
    let mut world = settled(3, config);

    // Only node 0 can report the outage, and one vote of three is not enough.
    world.machines[2].is_stopped = true;
    world.machines[1].is_cut_off = true;
    (0..2).for_each(|node| world.restart(node));
    world.elect(0);
    world.down_for(0, 60);
    assert_eq!(world.notices_for(0), NOTHING);

    world.machines[1].is_cut_off = false;
    world.run_for(40);
    assert_eq!(world.notices_for(0), ["t0000 down"]);
}

/// Returns a cluster whose nodes have just resumed after they were all frozen for a minute. Their
/// overdue probes run at once, so the master counts them as probes from before their return.
///
/// The second check needs the first one, and runs more often. Both targets are up, unless `damage`
/// changes them while the nodes are frozen.
fn resumed_with_dependency(damage: fn(&mut World)) -> World {
    let mut config = config(3, 2, 1);
    config.checks.values_mut().for_each(|it| it.fails = 1);
    check(&mut config, 0).every = Duration::from_secs(30);
    check(&mut config, 1).needs = vec![check_name(0)];
    let mut world = settled(3, config);

    world.end_mastership();
    world.machines.iter_mut().for_each(|it| it.is_stopped = true);
    damage(&mut world);
    world.run_for(60);

    world.machines.iter_mut().for_each(|it| it.is_stopped = false);
    world.elect(0);
    world
}

/// M5, M31
#[test]
fn a_check_waits_for_a_dependency_whose_failure_dates_from_before_the_return_of_its_node() {
    let mut world = resumed_with_dependency(|world| world.targets[0].is_down = true);
    world.run_for(60);
    assert_eq!(world.notices_for(0), ["t0000 down"]);
}

/// M5, M31
#[test]
fn an_outage_is_reported_if_its_dependency_failed_only_before_the_return_of_the_nodes() {
    let mut world = resumed_with_dependency(|world| {
        world.targets[0].glitches = [1; 5];
        world.targets[1].is_down = true;
    });
    world.run_for(60);
    assert_eq!(world.notices_for(0), ["t0001 down"]);
}

/// Returns a cluster in which only node 2 probes two checks. The second check needs the first one,
/// and runs more often.
fn dependency_on_node_2() -> World {
    let mut config = config(3, 2, 1);
    config.checks.values_mut().for_each(|it| it.nodes = [node_name(2)].into());
    check(&mut config, 0).every = Duration::from_secs(30);
    check(&mut config, 1).needs = vec![check_name(0)];
    settled(3, config)
}

/// M5
#[test]
fn after_a_long_cut_only_the_dependency_is_reported() {
    shows(&[MonitorRule::CutIsNoWait], || {
        // The dependency fails as the cut begins, shortly before it, or so long before it that its
        // outage is reported first.
        for down_before in [0, 8, 300] {
            for cut in (100..200).step_by(7) {
                let mut world = dependency_on_node_2();
                world.down_for(0, down_before);
                world.machines[2].is_cut_off = true;
                world.run_for(cut);

                world.machines[2].is_cut_off = false;
                world.run_for(200);
                assert_eq!(world.notices_for(0), ["t0000 down"], "{down_before} s, cut of {cut} s");
            }
        }
    });
}

/// M5
#[test]
fn a_master_that_started_during_a_long_cut_reports_only_the_dependency() {
    shows(&[MonitorRule::CutIsNoWait], || {
        for cut in (130..160).step_by(7) {
            let mut world = dependency_on_node_2();
            world.machines[2].is_cut_off = true;
            world.down_for(0, 10);
            world.restart(1);
            world.elect(1);
            world.run_for(cut);

            world.machines[2].is_cut_off = false;
            world.run_for(200);
            assert_eq!(world.notices_for(0), ["t0000 down"], "cut of {cut} s");
        }
    });
}

/// R255
#[test]
fn a_dependency_without_a_result_delays_an_alert_by_two_minutes_of_connection_at_most() {
    shows(&[MonitorRule::DependenciesAreBounded], || {
        for (drops, connected_for) in [(1, 130), (3, 45)] {
            let mut world = dependency_on_node_2();
            world.edit(|config| check(config, 0).fails = 100_000);
            world.run_for(10);
            world.targets[0].is_down = true;

            for _ in 0..drops {
                world.machines[2].is_cut_off = true;
                world.run_for(150);
                world.machines[2].is_cut_off = false;
                world.run_for(connected_for);
            }
            assert_eq!(world.notices_for(0), ["t0001 down"], "{drops} drops");
        }
    });
}

/// M31
#[test]
fn a_thousand_failing_daily_checks_are_probed_evenly_and_cause_no_commit() {
    let mut config = config(3, 1000, 0);
    config.checks.values_mut().for_each(|it| it.every = DAY);
    let mut world = settled(3, config);

    // The checks run only once a day. Restart all nodes, so that they probe the failed targets at
    // once.
    world.targets.iter_mut().for_each(|it| it.is_down = true);
    (0..3).for_each(|node| world.restart(node));
    world.elect(0);
    world.run_for(40);

    // In the next 30 s, each of the three nodes probes each target once.
    world.targets.iter_mut().for_each(|it| it.probes.clear());
    let before = world.committed.clone();
    world.run_for(30);
    assert!(world.committed == before);
    assert!(world.targets.iter().all(|it| it.probes.len() == 3));

    let mut probes: Vec<_> = world.targets.iter().flat_map(|it| &it.probes).collect();
    probes.sort();
    let busiest = probes.chunk_by(|a, b| a == b).map(<[_]>::len).max();
    assert!(busiest < Some(200), "{busiest:?} of 3000 probes in one second");
}

/// M31
#[test]
fn a_failing_daily_check_is_reprobed_with_backoff_unless_its_probe_is_costly() {
    shows(&[MonitorRule::GrowingInterval, MonitorRule::CostlyProbes], || {
        let mut config = config(3, 2, 1);
        config.checks.values_mut().for_each(|it| it.every = DAY);
        let mut world = World::new(3, config);
        world.targets.iter_mut().for_each(|it| it.is_down = true);
        world.targets[1].is_costly = true;
        world.run_for(DAY.as_secs());

        // Each of the three nodes probes the costly target at most three times: twice to confirm
        // the first failure, and once on its daily schedule.
        assert!(world.targets[1].probes.len() <= 3 * 3, "{:?}", world.targets[1].probes);

        let probes = &world.targets[0].probes;
        assert!(probes.len() < 3 * 100, "{} probes in a day", probes.len());
        // The pause between two probes may be 30 s, or a tenth of the time for which the check has
        // been failing, whichever is longer.
        for pair in probes.windows(2) {
            assert!(pair[1] - pair[0] <= (pair[0] / 10).max(30), "the pause between {pair:?}");
        }
    });
}

/// M1
#[test]
fn a_costly_daily_check_is_probed_early_only_after_a_test_with_a_different_result() {
    let mut config = config(3, 1, 1);
    check(&mut config, 0).every = DAY;
    let mut world = World::new(3, config);
    world.targets[0].is_costly = true;
    world.down_for(0, 30);
    world.targets[0].probes.clear();

    world.test_check(0);
    world.up_for(0, 600);
    assert_eq!(world.targets[0].probes, [0; 0]);

    world.test_check(0);
    world.run_for(10);
    assert_eq!(world.notices_for(0), ["t0000 down", "t0000 up"]);
}

/// M7
#[test]
fn a_change_that_a_daily_check_found_just_before_a_takeover_is_reported_within_seconds() {
    shows(&[MonitorRule::RepeatedChange], || {
        let mut config = config(3, 1, 1);
        check(&mut config, 0).every = DAY;
        let mut world = settled(3, config);
        world.targets[0].is_costly = true;

        for notices in [&["t0000 down"][..], &["t0000 down", "t0000 up"]] {
            world.end_mastership();
            world.targets[0].is_down ^= true;
            world.test_check(0);
            world.run_for(8);

            world.elect(0);
            world.run_for(30);
            assert_eq!(world.notices_for(0), notices);
        }
    });
}

/// M7
#[test]
fn an_outvoted_node_repeats_the_probe_of_a_costly_daily_check_only_once() {
    let mut config = config(3, 1, 1);
    check(&mut config, 0).every = DAY;
    let mut world = settled(3, config);
    world.targets[0].is_costly = true;
    world.targets[0].has_error_page = true;
    world.targets[0].hidden_from = vec![2];
    world.run_for(30);
    world.test_check(0);
    world.run_for(8);
    world.targets[0].probes.clear();

    world.run_for(600);
    assert_eq!(world.targets[0].probes.len(), 1);
    assert!(world.committed.incidents.iter().all(|it| it.is_partial));
}

/// M31
#[test]
fn an_alert_names_the_host_of_the_target_only_if_the_host_can_still_reach_it() {
    for is_down in [false, true] {
        let mut world = settled(2, config(2, 1, 1));
        world.targets[0].host = Some(0);
        world.run_for(10);
        world.targets[0].hidden_from = vec![1];
        world.targets[0].is_down = is_down;
        world.run_for(30);

        let reason = &world.committed.incidents[0].reason;
        assert_eq!(reason.ends_with("; n0 hosts the target, and reaches it itself"), !is_down);
    }
}

/// Returns a cluster of two nodes with `checks` targets, which run on node 0. The checks have the
/// default interval.
fn hosted_by_node_0(checks: usize) -> World {
    let mut config = config(2, checks, 1);
    config.checks.values_mut().for_each(|it| it.every = Duration::from_secs(30));
    let mut world = World::new(2, config);
    world.targets.iter_mut().for_each(|it| it.host = Some(0));
    world.run_for(40);
    world
}

/// M31
#[test]
fn one_connection_failure_between_error_pages_raises_no_early_alert() {
    let mut world = hosted_by_node_0(1);

    // Node 1 gets an error page in every round except one, in which it cannot connect.
    world.targets[0].hidden_from = vec![1];
    for has_error_page in [true, true, false, true] {
        world.targets[0].has_error_page = has_error_page;
        world.run_for(30);
    }

    assert_eq!(world.notices_for(0), NOTHING);
    assert_eq!(world.state(0), CheckState::Partly);
}

/// M31
#[test]
fn a_target_that_serves_only_its_host_is_down_after_two_minutes() {
    shows(&[MonitorRule::UnservedIsShutOut, MonitorRule::ShutOutLasts], || {
        for has_error_page in [false, true] {
            let mut world = hosted_by_node_0(1);
            world.targets[0].hangs = !has_error_page;
            world.targets[0].has_error_page = has_error_page;
            world.targets[0].is_costly = has_error_page;

            world.targets[0].hidden_from = vec![1];
            world.run_for(120);
            assert_eq!(world.notices_for(0), NOTHING);
            world.run_for(65);
            assert_eq!(world.notices_for(0), ["t0000 down"]);

            world.targets[0].hidden_from.clear();
            world.run_for(40);
            assert_eq!(world.notices_for(0), ["t0000 down", "t0000 up"]);
        }
    });
}

/// M31
#[test]
fn a_hang_that_the_host_has_outvoted_is_dated_from_its_first_failed_probe() {
    shows(&[MonitorRule::OutvotedFailureCounts], || {
        let mut world = hosted_by_node_0(1);
        let began = world.second;
        world.targets[0].hangs = true;
        world.targets[0].hidden_from = vec![1];
        world.run_for(200);

        let outage = &world.committed.incidents[0];
        assert!((true_time(began)..=true_time(began + 33)).contains(&outage.began()), "{outage:?}");
    });
}

/// M31
#[test]
fn an_earlier_ban_of_one_node_does_not_date_an_outage_that_spares_the_host() {
    for (nodes, banned_for) in [(3, 60), (3, 1000), (4, 20), (4, 1000)] {
        let mut world = settled(nodes, config(nodes, 1, 1));
        world.targets[0].host = Some(0);
        world.targets[0].hangs = true;
        world.targets[0].hidden_from = vec![1];
        world.run_for(banned_for);

        let began = world.second;
        world.targets[0].hidden_from = vec![1, 2];
        world.run_for(200);

        let outage = world.committed.incidents.iter().find(|it| !it.is_warning).unwrap();
        assert!((true_time(began)..=true_time(began + 4)).contains(&outage.began()), "{outage:?}");
    }
}

/// M31
#[test]
fn a_daily_check_that_only_its_host_passes_is_probed_once_more_after_two_minutes() {
    for (rejected_nodes, notices) in [(vec![1], &["t0000 down"][..]), (vec![], &[])] {
        let mut config = config(2, 1, 1);
        check(&mut config, 0).every = DAY;
        let mut world = World::new(2, config);
        world.targets[0].host = Some(0);
        world.targets[0].has_error_page = true;
        world.targets[0].is_costly = true;
        world.targets[0].hidden_from = vec![1];
        world.run_for(110);
        assert_eq!(world.notices_for(0), NOTHING);

        world.targets[0].probes.clear();
        world.targets[0].hidden_from = rejected_nodes;
        world.run_for(40);
        assert_eq!(world.notices_for(0), notices);

        world.run_for(600);
        assert_eq!(world.targets[0].probes.len(), 1);
    }
}

/// M31
#[test]
fn a_failover_does_not_restart_the_two_minutes_of_a_target_that_serves_only_its_host() {
    let mut world = hosted_by_node_0(1);
    world.targets[0].hangs = true;
    world.targets[0].hidden_from = vec![1];
    world.run_for(100);

    world.elect(1);
    world.run_for(85);
    assert_eq!(world.notices_for(0), ["t0000 down"]);
}

/// M31
#[test]
fn a_target_that_hangs_and_refuses_connections_by_turns_is_down_despite_its_host() {
    let mut world = hosted_by_node_0(1);
    world.targets[0].hidden_from = vec![1];
    for round in 0..7 {
        world.targets[0].hangs = round % 2 == 0;
        world.run_for(30);
    }
    assert_eq!(world.notices_for(0), ["t0000 down"]);
}

/// M3, M31
#[test]
fn a_node_keeps_its_vote_if_all_targets_hang_for_every_machine_but_their_host() {
    let mut world = hosted_by_node_0(2);
    for target in &mut world.targets {
        target.hangs = true;
        target.hidden_from = vec![1];
    }

    world.run_for(185);
    assert_eq!(world.committed.open_incidents().count(), 2);
}

/// M31
#[test]
fn the_time_in_which_a_name_does_not_resolve_never_counts_against_the_host() {
    shows(&[MonitorRule::OnlyShutOut], || {
        let mut world = hosted_by_node_0(1);
        world.machines[1].has_no_resolver = true;
        world.run_for(3600);

        // The name resolves again just as the target restarts.
        world.machines[1].has_no_resolver = false;
        world.targets[0].hangs = true;
        world.targets[0].hidden_from = vec![1];
        world.run_for(60);
        world.targets[0].hidden_from.clear();
        world.run_for(60);
        assert_matches!(&world.committed.incidents[..], [only] if only.is_partial);
    });
}

/// M31
#[test]
fn a_failure_keeps_its_flags_when_it_is_sent_to_another_node() {
    let unresolved = ProbeResult::new(ProbeOutcome::Down, "");
    let hung = ProbeResult { is_resolved: true, ..unresolved.clone() };
    let address = Some([192, 0, 2, 1].into());
    let refused =
        ProbeResult { cannot_connect: true, is_port_closed: true, address, ..hung.clone() };

    for failure in [unresolved, hung, refused] {
        let sent = serde_json::to_string(&failure).unwrap();
        assert_eq!(serde_json::from_str::<ProbeResult>(&sent).unwrap(), failure);
    }
}

/// M31
#[test]
fn a_node_is_not_considered_isolated_when_only_the_targets_own_host_reaches_them() {
    shows(&[MonitorRule::OwnAddress], || {
        let mut world = settled(2, config(2, 2, 1));
        world.targets.iter_mut().for_each(|it| it.host = Some(0));
        world.run_for(10);

        world.targets.iter_mut().for_each(|it| it.hidden_from = vec![1]);
        world.run_for(60);
        assert_eq!(world.committed.open_incidents().count(), 2);
        assert_eq!(world.committed.isolated, []);
    });
}

/// M31
#[test]
fn one_failing_node_of_three_opens_no_outage_while_the_host_reaches_the_target() {
    let mut world = settled(3, config(3, 1, 1));
    world.targets[0].host = Some(0);
    world.targets[0].hidden_from = vec![2];
    world.run_for(30);

    world.machines[1].is_stopped = true;
    world.run_for(30);
    assert_eq!(world.notices_for(0), NOTHING);

    world.down_for(0, 20);
    assert_eq!(world.notices_for(0), ["t0000 down"]);
}

/// M3
#[test]
fn an_outage_that_one_of_two_nodes_has_opened_alone_ends_when_the_other_returns() {
    shows(&[MonitorRule::TieEndsOutage], || {
        let mut config = config(3, 1, 1);
        check(&mut config, 0).nodes = [0, 1].map(node_name).into();
        let mut world = settled(3, config);
        world.targets[0].hidden_from = vec![0];
        world.machines[1].is_stopped = true;
        world.run_for(80);
        assert_eq!(world.notices_for(0), ["t0000 down"]);

        world.restart(1);
        world.run_for(60);
        assert_eq!(world.notices_for(0), ["t0000 down", "t0000 up"]);
    });
}

/// M3
#[test]
fn a_check_without_any_votes_has_not_recovered() {
    let mut config = config(3, 1, 1);
    let check = check(&mut config, 0);
    check.alerts_if_partly = true;
    assert!(!Tally { assigned: 3, ..Tally::default() }.has_recovered(check));
}

/// M5
#[test]
fn a_success_during_a_dependency_outage_is_remembered_across_a_failover() {
    shows(&[MonitorRule::SuccessRefutes], || {
        let mut config = config(3, 2, 1);
        check(&mut config, 1).needs = vec![check_name(0)];
        let mut world = settled(3, config);

        // Check 1 depends on check 0, but keeps succeeding when check 0 goes down. So when check 1
        // fails later, the dependency is not the cause, and check 1 gets its own alert.
        world.targets[1].is_in_lan = true;
        world.down_for(0, 30);
        world.fail_over();
        world.down_for(1, 30);
        assert_eq!(world.notices_for(0), ["t0000 down", "t0001 down"]);

        // Both checks recover, and check 0 goes down again. This time check 1 fails along with it,
        // so its alert is suppressed. It does not matter that check 1 kept working during the
        // previous outage of check 0.
        world.up_for(1, 20);
        world.up_for(0, 20);
        world.targets[1].is_in_lan = false;
        world.down_for(0, 60);
        assert_eq!(world.notices_for(0)[2..], ["t0001 up", "t0000 up", "t0000 down"]);
    });
}

/// M5
#[test]
fn a_job_that_succeeded_while_its_dependency_was_down_is_reported_when_it_fails() {
    shows(&[MonitorRule::SuccessRefutes], || {
        let mut config = config(3, 2, 1);
        let job = check(&mut config, 1);
        job.mode = CheckMode::Beat(DAY);
        job.nodes = [].into();
        job.needs = vec![check_name(0)];

        let mut world = settled(3, config);
        world.down_for(0, 30);
        for failure in [None, Some("disk full".into())] {
            world.command(MonitorCommand::Beat { check: check_name(1), failure });
            world.run_for(10);
        }
        assert_eq!(world.notices_for(0), ["t0000 down", "t0001 down"]);
    });
}

#[test]
fn an_outage_starts_at_its_first_failed_probe_ignoring_a_node_that_always_fails() {
    let mut config = config(3, 1, 1);
    check(&mut config, 0).fails = 10;
    let mut world = settled(3, config);

    world.targets[0].hidden_from = vec![2];
    world.run_for(290);
    world.down_for(0, 30);

    // The target went down at second 300. The outage was only declared after ten failed probes.
    let outage = &world.committed.incidents[0];
    assert!((true_time(301)..=true_time(303)).contains(&outage.began()), "{outage:?}");
    assert!(outage.since >= true_time(310));
}

#[test]
fn an_outage_includes_the_time_in_which_its_dependency_was_down() {
    let mut config = config(3, 2, 1);
    check(&mut config, 1).needs = vec![check_name(0)];
    let mut world = settled(3, config);

    world.targets[1].is_down = true;
    world.down_for(0, 200);
    world.up_for(0, 30);
    // The target went down at second 10, and the first probe failed one second later.
    assert_eq!(world.committed.incidents[1].began(), true_time(11));
}

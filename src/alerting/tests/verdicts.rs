//! Tests of how the cluster decides whether a target is up or down (M1-M7).

use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::time::{LocalTime, WallTime};

use super::{NOTHING, check, settled, shows};
use crate::checks::verdict::{CheckVerdict, MISSING_FOR, Tally};
use crate::command::MonitorCommand;
use crate::config::{CheckMode, CheckPolicy};
use crate::mutant::MonitorRule;
use crate::record::currency::UptimeCounter;
use crate::record::identity::RETURNS_WITHIN;
use crate::record::{CheckState, Record};
use crate::tests::sim::world::{World, check_name, config};
use crate::time::Now;

/// M1
#[test]
fn the_nodes_of_a_check_probe_in_turn() {
    shows(&[MonitorRule::Stagger], || {
        let mut config = config(3, 1, 1);
        check(&mut config, 0).every = Duration::from_secs(30);
        let mut world = settled(4, config);
        world.run_for(30);

        // Three nodes that each probe every 30 s give one probe every 10 s.
        world.targets[0].probes.clear();
        world.run_for(60);
        let gaps: Vec<_> = world.targets[0].probes.windows(2).map(|it| it[1] - it[0]).collect();
        assert_eq!(gaps, [10; 5]);
    });
}

/// M2
#[test]
fn a_single_failed_probe_on_each_node_causes_no_alert() {
    shows(&[MonitorRule::Confirm], || {
        let mut world = settled(3, config(3, 1, 1));
        world.targets[0].glitches = [1; 5];
        world.run_for(30);
        assert_eq!(world.notices_for(0), NOTHING);
    });
}

/// M3
#[test]
fn an_incident_needs_three_failing_nodes_of_five_and_two_mean_partly_down() {
    shows(&[MonitorRule::Majority], || {
        let mut world = settled(5, config(5, 1, 1));
        world.targets[0].hidden_from = vec![0, 1];
        world.run_for(30);
        assert_eq!((world.state(0), world.notices_for(0).len()), (CheckState::Partly, 0));

        world.targets[0].hidden_from.push(2);
        world.run_for(30);
        assert_eq!(world.notices_for(0), ["t0000 down"]);
    });
}

/// M6
#[test]
fn no_alert_is_sent_if_only_one_of_three_nodes_can_probe() {
    shows(&[MonitorRule::TwoWitnesses, MonitorRule::ErrorIsNoVote], || {
        let mut world = settled(3, config(3, 1, 1));
        world.machines[1..].iter_mut().for_each(|machine| machine.cannot_probe = true);
        world.down_for(0, 30);
        assert_eq!(world.notices_for(0), NOTHING);
    });
}

/// M3
#[test]
fn nodes_that_are_cut_off_do_not_outvote_the_others() {
    shows(&[MonitorRule::SilentNode], || {
        let mut config = config(5, 1, 1);
        check(&mut config, 0).every = Duration::from_mins(1);
        let mut world = settled(5, config);

        world.machines[3..].iter_mut().for_each(|machine| machine.is_cut_off = true);
        world.targets[0].hidden_from = vec![0, 1];
        world.run_for(70);
        assert_eq!(world.notices_for(0), ["t0000 down"]);
    });
}

/// M3
#[test]
fn a_node_that_has_lost_its_own_network_has_no_vote() {
    shows(&[MonitorRule::IsolatedNode], || {
        let mut world = settled(3, config(3, 3, 1));
        world.machines[0].has_no_uplink = true;
        world.run_for(20);
        assert_eq!(world.committed.isolated, ["n0".into()]);

        world.targets[0].hidden_from = vec![1];
        world.run_for(30);
        assert_eq!((world.state(1), world.notices_for(0).len()), (CheckState::Up, 0));
    });
}

#[test]
fn a_majority_that_reaches_no_target_is_not_treated_as_isolated() {
    let mut world = settled(3, config(3, 2, 1));
    world.machines[1..].iter_mut().for_each(|machine| machine.has_no_uplink = true);
    world.run_for(30);
    assert_eq!(world.notices_for(0).len(), 2);
}

/// M3
#[test]
fn losing_a_node_that_saw_the_failure_does_not_end_the_outage() {
    let mut world = settled(3, config(3, 1, 1));
    world.targets[0].hidden_from = vec![0, 1];
    world.run_for(20);

    world.fail_over();
    world.restart(2);
    world.run_for(60);
    assert_eq!(world.notices_for(0), ["t0000 down"]);
}

/// M3
#[test]
fn one_disagreeing_node_does_not_make_the_last_failing_node_count_as_isolated() {
    shows(&[MonitorRule::IsolationNeedsMost], || {
        let mut world = settled(3, config(3, 2, 1));
        world.targets.iter_mut().for_each(|target| target.hidden_from = vec![0, 1]);
        world.run_for(20);

        world.machines[1].is_stopped = true;
        world.run_for(MISSING_FOR.as_secs() + 20);
        world.restart(1);
        world.run_for(20);
        assert_eq!(world.notices_for(0), ["t0000 down", "t0001 down"]);
    });
}

/// M3
#[test]
fn an_outage_outlives_the_nodes_that_saw_it_only_for_a_limited_time() {
    shows(&[MonitorRule::MissingNode], || {
        for (failing_nodes, is_partly) in [(vec![2, 3, 4], false), (vec![4], true)] {
            let mut config = config(5, 1, 1);
            check(&mut config, 0).alerts_if_partly = is_partly;
            let mut world = settled(5, config);
            world.targets[0].hidden_from = failing_nodes;
            world.run_for(20);

            // Stop nodes 3 and 4, which removes their failure reports from the vote. The remaining
            // failures would be too few to open an outage, but the target has not recovered. The
            // incident must stay open until the two nodes have been unreachable for `MISSING_FOR`.
            world.machines[3..].iter_mut().for_each(|machine| machine.is_stopped = true);
            world.run_for(MISSING_FOR.as_secs() - 10);
            assert_eq!(world.notices_for(0), ["t0000 down"]);

            world.run_for(30);
            assert_eq!(world.notices_for(0), ["t0000 down", "t0000 up"]);
        }
    });
}

/// M3
#[test]
fn a_partial_outage_stays_open_when_the_only_node_that_sees_it_seems_isolated() {
    let mut config = config(3, 3, 1);
    check(&mut config, 0).alerts_if_partly = true;
    let mut world = settled(3, config);
    world.targets[0].hidden_from = vec![2];
    world.run_for(20);

    world.machines[2].has_no_uplink = true;
    world.run_for(60);
    assert_eq!(world.committed.isolated, ["n2".into()]);
    assert_eq!(world.notices_for(0), ["t0000 down"]);
}

/// M13
#[test]
fn a_lagging_node_shows_no_record_and_counts_no_uptime() {
    shows(&[MonitorRule::OldIsUnknown, MonitorRule::ConfirmedUptime], || {
        let mut world = settled(3, config(3, 1, 1));
        world.down_for(0, 20);

        world.machines[2].is_lagging = true;
        let counted = world.machines[2].replica.seconds_counted;
        world.up_for(0, 20);
        assert!(world.machines[2].replica.shown.is_none());
        assert_eq!(world.machines[2].replica.seconds_counted, counted);

        world.machines[2].is_lagging = false;
        world.run_for(11);
        assert_eq!(world.machines[2].replica.shown.as_ref(), Some(&world.committed));
        assert_eq!(world.machines[2].replica.seconds_counted, counted + 10);
    });
}

/// M13
#[test]
fn no_uptime_is_counted_from_a_record_replaced_after_a_missed_confirmation() {
    let at = |second: u64| Now { wall: WallTime(second * 1000), local: LocalTime(second * 1000) };
    let old = Arc::new(Record::default());
    let new = Arc::new(Record::default());
    let mut counter = UptimeCounter::default();

    // The arguments of `observe` are this node's copy of the record, the time of the master's last
    // confirmation, and the current time. The master confirms `old` in second 0, and `new` in
    // second 3. The change may have happened at any time in between, so seconds 1 and 2 must not
    // count toward uptime.
    counter.observe(&old, at(0).local, at(1));
    counter.observe(&old, at(0).local, at(2));
    let spans = counter.observe(&new, at(3).local, at(3)).unwrap();

    let seconds: Vec<_> = spans.into_iter().flat_map(|span| span.seconds).collect();
    assert_eq!(seconds, [3]);
}

/// M4
#[test]
fn an_unknown_state_never_alerts_but_a_target_that_is_down_from_the_start_does() {
    shows(&[MonitorRule::UnknownIsSilent], || {
        let mut world = World::new(3, config(3, 2, 1));
        world.machines.iter_mut().for_each(|machine| machine.cannot_probe = true);
        world.down_for(1, 30);
        assert_eq!(world.state(1), CheckState::Unknown);

        world.machines.iter_mut().for_each(|machine| machine.cannot_probe = false);
        world.run_for(30);
        assert_eq!(world.notices_for(0), ["t0001 down"]);
    });
}

/// M4
#[test]
fn a_check_can_alert_on_partial_outages_or_separately_for_each_node() {
    let mut config = config(3, 3, 1);
    check(&mut config, 0).alerts_if_partly = true;
    check(&mut config, 1).mode = CheckMode::EachNode;
    let mut world = settled(3, config);

    // Each of the first two targets fails for one node, and then recovers.
    for (target, nodes) in [(0, vec![2]), (0, vec![]), (1, vec![1]), (1, vec![])] {
        world.targets[target].hidden_from = nodes;
        world.run_for(20);
    }

    assert_eq!(
        world.notices_for(0),
        ["t0000 down", "t0000 up", "t0001 on n1 down", "t0001 on n1 up"]
    );
}

/// Returns a cluster of three nodes with one check, which alerts even if its target is down for
/// only some nodes.
fn alerting_if_partly() -> World {
    let mut config = config(3, 1, 1);
    check(&mut config, 0).alerts_if_partly = true;
    settled(3, config)
}

fn acknowledge(world: &mut World) {
    world.command(MonitorCommand::Acknowledge { name: check_name(0), by: "anna".into() });
}

/// M4
#[test]
fn an_outage_that_spreads_to_most_nodes_is_reported_again_even_if_acknowledged() {
    shows(&[MonitorRule::Spreading], || {
        for (is_acknowledged, partly_for) in [(false, 60), (true, 60), (true, 6)] {
            let mut world = alerting_if_partly();
            world.targets[0].hidden_from = vec![2];
            world.run_for(partly_for);
            if is_acknowledged {
                acknowledge(&mut world);
            }

            world.down_for(0, 600);
            assert_eq!(world.notices_for(0), ["t0000 down", "t0000 still-down"]);
            assert!(world.arrivals[1].message.notices[0].incident.seen_by.len() > 1);
        }
    });
}

/// M4
#[test]
fn a_missing_node_does_not_let_one_acknowledgement_cover_two_outages() {
    shows(&[MonitorRule::Spreading], || {
        let mut world = alerting_if_partly();
        world.down_for(0, 30);
        acknowledge(&mut world);

        // The target recovers while node 2 is stopped. The master cannot tell whether the target is
        // still down for node 2, so the incident stays open.
        world.elect(1);
        world.machines[2].is_stopped = true;
        world.run_for(60);
        world.up_for(0, 90);
        assert_eq!(world.notices_for(0), ["t0000 down"]);

        // The target goes down for all nodes a second time. This must be reported, although the
        // incident from the first outage is still open and has been acknowledged.
        world.down_for(0, 20);
        assert_eq!(world.notices_for(0), ["t0000 down", "t0000 still-down"]);
    });
}

/// M4
#[test]
fn an_outage_that_keeps_spreading_and_receding_causes_only_occasional_reminders() {
    let mut world = alerting_if_partly();
    world.targets[0].hidden_from = vec![2];
    for _ in 0..10 {
        world.up_for(0, 60);
        world.down_for(0, 60);
    }
    assert_eq!(world.notices_for(0), ["t0000 down", "t0000 still-down", "t0000 still-down"]);
}

/// M5
#[test]
fn only_the_dependency_is_reported_although_it_is_probed_less_often() {
    shows(&[MonitorRule::Dependencies, MonitorRule::DependenciesFirst], || {
        let mut config = config(3, 3, 1);
        check(&mut config, 0).every = Duration::from_secs(150);
        (1..3).for_each(|index| check(&mut config, index).needs = vec![check_name(0)]);
        let mut world = settled(3, config);

        world.down_for(0, 200);
        assert_eq!(world.state(1), CheckState::Unreachable);

        // Target 2 fails on its own, and stays down when its dependency, target 0, recovers.
        world.down_for(2, 1);
        world.up_for(0, 200);
        assert_eq!(world.notices_for(0), ["t0000 down", "t0000 up", "t0002 down"]);
    });
}

/// R255
#[test]
fn a_dependency_hides_an_outage_only_if_the_dependency_has_a_contact() {
    shows(&[MonitorRule::DependencyIsTold], || {
        // Check 1 depends on check 0, and both fail. The outage of check 0 may suppress the alert
        // about check 1 only if check 0 has a contact to alert. Each case gives the number of
        // contacts of check 0, and the notices expected by contact 1, who is only alerted about
        // check 1.
        for (contact_count, expected) in [(1, &[][..]), (0, &["t0001 down"])] {
            let mut config = config(3, 2, 2);
            check(&mut config, 0).notify.truncate(contact_count);
            check(&mut config, 1).needs = vec![check_name(0)];
            let mut world = settled(3, config);

            world.down_for(0, 90);
            assert_eq!(world.notices_for(1), expected);
        }
    });
}

/// R255
#[test]
fn a_failure_waits_two_minutes_at_most_for_the_verdict_on_a_dependency() {
    shows(&[MonitorRule::DependenciesAreBounded], || {
        let mut config = config(3, 2, 1);
        check(&mut config, 0).fails = 1000;
        check(&mut config, 1).needs = vec![check_name(0)];
        let mut world = settled(3, config);

        world.down_for(0, 140);
        assert_eq!(world.notices_for(0), ["t0001 down"]);
    });
}

/// M5
#[test]
fn flapping_causes_one_message_when_it_starts_and_one_when_it_stops() {
    shows(&[MonitorRule::Flapping], || {
        for (is_down, last) in [(false, "t0000 up"), (true, "t0000 down")] {
            let mut world = settled(3, config(3, 1, 1));
            for _ in 0..20 {
                world.down_for(0, 6);
                world.up_for(0, 6);
            }

            world.targets[0].is_down = is_down;
            world.run_for(100);

            // The first two outages caused four notices. The fifth notice reports the flapping, and
            // the sixth reports the state in which the target has settled.
            assert_eq!(world.notices_for(0)[4..], ["t0000 down", last]);
            assert!(world.arrivals[4].message.notices[0].incident.is_flapping);
        }
    });
}

/// M7
#[test]
fn a_new_master_ends_the_incident_of_its_predecessor() {
    shows(&[MonitorRule::TakeOver, MonitorRule::Recovery], || {
        let mut world = settled(3, config(3, 1, 1));
        world.down_for(0, 20);
        world.fail_over();
        world.run_for(20);
        world.up_for(0, 20);
        assert_eq!(world.notices_for(0), ["t0000 down", "t0000 up"]);
    });
}

/// M7
#[test]
fn nodes_that_have_not_probed_since_a_decision_do_not_reverse_it() {
    shows(&[MonitorRule::FreshReports], || {
        let mut config = config(3, 1, 1);
        check(&mut config, 0).every = Duration::from_hours(24);
        let mut world = settled(4, config);
        world.elect(3);
        // Wait until every node has compared its first result with the verdict.
        world.run_for(10);

        // Nodes 0 and 1 restart, which makes them probe at once and see the outage. Node 2 is
        // frozen, so its last result remains a success from before the outage.
        world.machines[2].is_stopped = true;
        (0..2).for_each(|node| world.restart(node));
        world.down_for(0, 10);

        // Stop nodes 0 and 1, and resume node 2, which is then the only node that probes the
        // target. Its last result is a success from before the outage. That stale result must not
        // end the incident.
        world.machines[0].is_stopped = true;
        world.machines[1].is_stopped = true;
        world.machines[2].is_stopped = false;
        world.run_for(700);
        assert_eq!(world.notices_for(0), ["t0000 down"]);
    });
}

#[test]
fn a_late_beat_opens_an_incident_and_frequent_beats_cause_no_commits() {
    let mut config = config(0, 1, 1);
    check(&mut config, 0).mode = CheckMode::Beat(Duration::from_mins(1));
    let beat = |world: &mut World, failure: Option<&str>| {
        let failure = failure.map(str::to_owned);
        world.command(MonitorCommand::Beat { check: check_name(0), failure });
        world.run_for(50);
    };
    let mut world = settled(3, config);

    // The job reports a success (a "beat") every 50 s, which is on time. These reports cause no
    // commit, and a failover finds the check up.
    beat(&mut world, None);
    let recorded = world.committed.clone();
    (0..5).for_each(|_| beat(&mut world, None));
    assert_eq!(world.committed, recorded);
    world.fail_over();
    world.run_for(50);
    assert_eq!(world.state(0), CheckState::Up);

    // The job sends no further success report (beat), so the check goes down once the next one is
    // overdue.
    world.run_for(20);
    world.elect(2);
    world.run_for(20);
    assert_eq!(world.notices_for(0), ["t0000 down"]);

    // A success ends the incident, and a reported failure opens a new one.
    beat(&mut world, None);
    beat(&mut world, Some("exit code 1"));
    assert_eq!(world.notices_for(0), ["t0000 down", "t0000 up", "t0000 down"]);
}

#[test]
fn a_job_that_never_runs_opens_an_incident() {
    let mut config = config(0, 1, 1);
    check(&mut config, 0).mode = CheckMode::Beat(Duration::from_mins(1));
    let mut world = settled(3, config);
    assert_eq!(world.state(0), CheckState::Unknown);
    world.run_for(200);
    assert_eq!(world.notices_for(0), ["t0000 down"]);
}

#[test]
fn removing_the_last_check_ends_its_incident_and_finally_empties_the_record() {
    let mut world = settled(3, config(3, 1, 1));
    world.down_for(0, 20);

    world.config.checks.clear();
    world.config.definitions.checks.clear();
    world.run_for(10);

    assert_eq!(world.notices_for(0), ["t0000 down", "t0000 up"]);
    assert!(world.arrivals[1].message.notices[0].incident.is_withdrawn);

    world.second += RETURNS_WITHIN.as_secs();
    world.run_for(10);
    assert_eq!(*world.committed, Record::default());
}

/// M26
#[test]
fn nodes_with_the_small_build_are_excluded_from_a_check_unless_it_has_no_others() {
    let mut config = config(3, 2, 1);
    let all = Arc::clone(&check(&mut config, 0).nodes);
    check(&mut config, 1).nodes = all[1..].into();
    let verdict_on_one_failure = |check: &CheckPolicy| {
        let assigned = check.nodes.len();
        Tally { assigned, able: 1, down: 1, fresh_down: 1, ..Tally::default() }.verdict_if_up(check)
    };

    assert_eq!(verdict_on_one_failure(check(&mut config, 0)), CheckVerdict::Partly);

    // Exclude nodes 1 and 2 from probing. Only node 0 then probes check 0, so its failure alone is
    // an outage. Check 1 has no other nodes than 1 and 2, so the exclusion does not apply to it.
    config.exclude(&all[1..]);
    assert_eq!(*check(&mut config, 0).nodes, all[..1]);
    assert_eq!(verdict_on_one_failure(check(&mut config, 0)), CheckVerdict::Down);
    assert_eq!(*check(&mut config, 1).nodes, all[1..]);
}

//! Tests that a node has no vote on a target that it has never reached (M27).

use std::sync::Arc;
use std::time::Duration;

use super::{NOTHING, check, settled, shows};
use crate::mutant::MonitorRule;
use crate::record::CheckState;
use crate::tests::sim::world::{World, check_name, config};

/// Returns a cluster with three nodes and two targets. The nodes in `outsiders` have never reached
/// either target.
fn with_outsiders(outsiders: &[usize]) -> World {
    let mut world = World::new(3, config(3, 2, 1));
    world.targets.iter_mut().for_each(|target| target.hidden_from = outsiders.to_vec());
    world.run_for(20);
    world
}

/// M27
#[test]
fn a_witness_outside_the_lan_gets_a_vote_only_after_it_has_reached_the_target() {
    shows(&[MonitorRule::NeverReached], || {
        let mut world = with_outsiders(&[2]);
        assert_eq!((world.state(0), world.committed.isolated.len()), (CheckState::Up, 0));

        // Let nodes 0 and 2 fail, and restart all nodes. Node 2 has never reached the target, so it
        // must still have no vote. The failure of node 0 alone is not enough for an outage.
        world.targets[0].hidden_from = vec![0, 2];
        (0..3).for_each(|node| world.restart(node));
        world.elect(1);
        world.run_for(30);
        assert_eq!((world.state(0), world.notices_for(0).len()), (CheckState::Partly, 0));

        // Once node 2 has reached the target, the same failures are an outage.
        world.targets.fill_with(Default::default);
        world.run_for(20);
        world.targets[0].hidden_from = vec![0, 2];
        world.run_for(20);
        assert_eq!(world.notices_for(0), ["t0000 down"]);
    });
}

/// M27
#[test]
fn a_target_that_no_node_has_reached_is_down_until_one_does() {
    let mut world = with_outsiders(&[0, 1, 2]);
    world.targets[0].hidden_from = vec![1, 2];
    world.run_for(20);
    world.down_for(0, 20);
    assert_eq!(world.notices_for(0), ["t0000 down", "t0001 down", "t0000 up", "t0000 down"]);
}

/// M27
#[test]
fn a_new_target_is_not_down_before_the_one_node_that_reaches_it_has_reported() {
    shows(&[MonitorRule::FirstProbes], || {
        let mut config = config(3, 1, 1);
        check(&mut config, 0).rises = 5;
        let mut world = World::new(3, config);

        world.targets[0].hidden_from = vec![0, 1];
        world.run_for(30);
        assert_eq!((world.state(0), world.notices_for(0).len()), (CheckState::Up, 0));
    });
}

/// M5, M27: check 1 depends on check 0, and both fail. Node 2 is stopped, so the master waits in
/// vain for its first probe before declaring check 0 down. Check 1 must not raise an alert during
/// that wait.
#[test]
fn a_failing_check_waits_until_the_state_of_its_dependency_is_known() {
    let mut config = config(3, 2, 1);
    check(&mut config, 0).every = Duration::from_secs(1);
    check(&mut config, 0).rises = 5;
    check(&mut config, 1).needs = vec![check_name(0)];

    let mut world = World::new(3, config);
    world.machines[2].is_stopped = true;
    world.targets[1].has_error_page = true;

    world.down_for(0, 30);
    assert_eq!(world.state(1), CheckState::Unreachable);
    assert_eq!(world.notices_for(0), ["t0000 down"]);
}

/// M27: if a check is assigned to three nodes, an outage needs two votes. Node 2 has never reached
/// the target and is stopped, but must still count as one of the three. Otherwise the failure of
/// node 0 alone would open an outage.
#[test]
fn a_stopped_node_that_has_never_reached_the_target_still_counts_as_assigned() {
    let mut world = with_outsiders(&[2]);
    world.machines[2].is_stopped = true;
    world.machines[1].cannot_probe = true;

    world.run_for(30);
    world.targets[0].hidden_from = vec![0];
    world.run_for(30);
    assert_eq!(world.notices_for(0), NOTHING);
}

/// M27
#[test]
fn a_target_is_unknown_while_the_only_node_that_can_reach_it_is_down() {
    let mut world = with_outsiders(&[1, 2]);
    world.fail_over();
    world.run_for(30);
    assert_eq!((world.state(0), world.notices_for(0).len()), (CheckState::Unknown, 0));
}

/// M27
#[test]
fn nodes_keep_their_votes_when_the_target_is_edited() {
    shows(&[MonitorRule::VotesLast], || {
        let mut world = settled(3, config(3, 1, 1));
        world.targets[0].hidden_from = vec![1, 2];
        world.run_for(30);

        world.edit(|config| check(config, 0).target = Some(1));
        world.run_for(30);
        assert_eq!(world.notices_for(0), ["t0000 down"]);
    });
}

/// M27
#[test]
fn a_node_that_gets_an_error_page_counts_as_having_reached_the_target() {
    shows(&[MonitorRule::AnyAnswer], || {
        let mut world = World::new(3, config(3, 1, 1));
        world.targets[0].hidden_from = vec![1, 2];
        world.targets[0].has_error_page = true;
        world.run_for(30);
        assert_eq!(world.notices_for(0), ["t0000 down"]);
    });
}

/// M27
#[test]
fn neither_an_edit_nor_an_upgrade_ends_an_outage_that_one_node_does_not_see() {
    let mut world = settled(3, config(3, 1, 1));
    world.targets[0].hidden_from = vec![1, 2];
    world.run_for(30);

    world.change_check(0, None);
    world.run_for(30);

    // Simulate a stored record that does not list which nodes have reached a target.
    Arc::make_mut(&mut world.committed).states.values_mut().for_each(|it| it.reach = None);
    world.elect(1);
    world.run_for(30);
    assert_eq!(world.notices_for(0), ["t0000 down"]);
}

/// M27
#[test]
fn nodes_keep_their_votes_through_a_pause() {
    let mut world = settled(3, config(3, 1, 1));
    world.edit(|config| check(config, 0).is_paused = true);
    world.run_for(10);

    world.targets[0].hidden_from = vec![1, 2];
    world.edit(|config| check(config, 0).is_paused = false);
    world.run_for(30);
    assert_eq!(world.notices_for(0), ["t0000 down"]);
}

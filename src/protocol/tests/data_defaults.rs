//! Tests of what a data position and its floor do without any election key, and of the report of a
//! loss. The positions are set by hand, as for a copy that is made now and then.

use core::time::Duration;
use std::sync::{Arc, Mutex};

use super::test_cluster::{A, B, C, TestCluster};
use crate::effects::{ClientReply, ClientRequest, Event, Fitness, StepDownReason};
use crate::fitness::Unfitness;
use crate::membership::{Failback, Policy};
use crate::message::HandoverRefusal;
use crate::outlook::PrintedPosition;
use crate::outlook::{KnownLoss, MasterPosition, PositionService, RECIPE_LAG_LIMIT};
use crate::tests::fitness::{with_last_write, with_position};
use crate::tests::sim::configs::{self, Customs};
use crate::tests::sim::history::Fact;
use crate::types::Term;

const SECOND: Duration = Duration::from_secs(1);
const LONG: Duration = Duration::from_secs(30);

/// Returns a cluster whose master is `a`, and whose nodes have these positions.
pub(super) fn cluster_at(positions: [u64; 3]) -> TestCluster {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(SECOND);
    for (node, position) in positions.into_iter().enumerate() {
        cluster.set_freshness(node, position);
    }
    cluster.run_for(SECOND);
    cluster
}

fn set_floor(cluster: &mut TestCluster, position: u64, floor: u64) {
    let fitness = with_position(PrintedPosition { floor: Some(floor), ..position.into() });
    cluster.report_fitness(A, fitness);
    cluster.run_for(SECOND);
}

/// Returns a list that collects the losses which `node` logs from now on.
pub(super) fn losses_logged_by(cluster: &mut TestCluster, wanted: usize) -> Arc<Mutex<Vec<u64>>> {
    let losses = Arc::new(Mutex::new(Vec::new()));
    let sink = Arc::clone(&losses);
    cluster.world.listener = Some(Box::new(move |fact| {
        if let Fact::Told { node, event: Event::DataLost(loss), .. } = fact
            && *node == wanted
        {
            sink.lock().unwrap().push(loss.0);
        }
    }));
    losses
}

/// R307
#[test]
fn the_newest_copy_succeeds_a_master_that_is_lost_or_shuts_down_or_has_a_fault() {
    let ends: [fn(&mut TestCluster); 3] =
        [|it| it.crash(A), |it| it.leave(A), |it| it.set_fitness(A, false, 900)];
    for end in ends {
        let mut cluster = cluster_at([900, 700, 800]);
        assert_eq!(cluster.status(A).blockers, []);
        end(&mut cluster);
        cluster.await_that("another node is master", |it| it.acting().is_some_and(|it| it != A));
        cluster.run_for(SECOND / 10);
        assert_eq!(cluster.acting(), Some(C));
        assert_eq!(cluster.status(C).loss, Some(KnownLoss(100)));
    }
}

/// R307
#[test]
fn a_policy_that_ranks_something_else_above_the_data_keeps_its_order() {
    let mut cluster = cluster_at([900, 800, 700]);
    cluster.edit_customs(A, Customs { policy: Policy::Priority, ..Customs::PLAIN });
    let [older, newer] = if configs::priority(C) > configs::priority(B) { [C, B] } else { [B, C] };
    cluster.set_freshness(older, 700);
    cluster.set_freshness(newer, 800);
    cluster.run_for(SECOND);

    cluster.crash(A);
    cluster.await_master(older);
}

/// R98
#[test]
fn only_a_copy_that_reaches_the_floor_succeeds_a_master_that_is_lost_or_shuts_down() {
    let ends: [fn(&mut TestCluster); 2] = [|it| it.crash(A), |it| it.leave(A)];
    for end in ends {
        for (floor, successor) in [(800, Some(C)), (801, None)] {
            let mut cluster = cluster_at([900, 700, 800]);
            set_floor(&mut cluster, 900, floor);
            assert_eq!(cluster.status(B).blockers.is_empty(), successor.is_some());

            end(&mut cluster);
            cluster.run_for(LONG);
            // A daemon that was shut down is started again, and may then resume.
            assert_eq!(cluster.acting().filter(|it| *it != A), successor);
        }
    }
}

/// R98
#[test]
fn a_limit_above_that_of_the_recipes_replaces_the_floor_and_a_lower_one_adds_to_it() {
    let master = configs::name(A);
    let last = MasterPosition {
        master,
        term: Term(1),
        value: 900,
        floor: Some(850),
        last_write: None,
        forks: [].into(),
    };
    let raised = Some(RECIPE_LAG_LIMIT + 1);

    let limits = [None, Some(10), Some(RECIPE_LAG_LIMIT), raised].map(|it| last.lag_limit(it));
    assert_eq!(limits, [Some(50), Some(10), Some(50), raised]);
}

/// R98
#[test]
fn a_floor_outlives_a_missing_service_but_not_the_removal_of_the_command_from_node_yaml() {
    for (service, successor) in
        [(PositionService::Present, None), (PositionService::Absent, Some(B))]
    {
        let mut cluster = cluster_at([900, 900, 900]);
        set_floor(&mut cluster, 900, 850);
        for node in [A, B, C] {
            let running = cluster.world.machines[node].node.as_mut().unwrap();
            Arc::make_mut(running).set_position_service(service);
            cluster.report_fitness(node, Fitness::default());
        }
        cluster.run_for(SECOND);

        cluster.crash(A);
        cluster.run_for(LONG);
        assert_eq!(cluster.acting(), successor);
    }
}

/// Returns a cluster whose master is `b`, and in which the failback to `a` is about to be due.
fn cluster_before_failback() -> TestCluster {
    let mut cluster = TestCluster::of(3, Failback::After(SECOND * 5));
    cluster.await_master(A);
    cluster.run_for(SECOND);
    cluster.work_stubbornly(B);
    cluster.ask(A, ClientRequest::Transfer { to: Some(configs::name(B)) });
    cluster.await_master(B);
    for node in [A, B, C] {
        cluster.set_freshness(node, 900);
    }
    cluster
}

/// R308
#[test]
fn a_failback_waits_until_it_loses_nothing_and_stops_nothing_meanwhile() {
    let mut cluster = cluster_before_failback();
    cluster.set_freshness(B, 940);
    let term = cluster.term(B);
    cluster.assert_only_acting(B, LONG);
    assert_eq!(cluster.term(B), term);
    assert_eq!(cluster.status(B).failback, None);

    cluster.set_freshness(A, 940);
    cluster.await_master(A);
    assert_eq!(cluster.status(A).loss, None);
}

/// R308
#[test]
fn a_failback_that_the_last_writes_have_cancelled_is_not_repeated() {
    let mut cluster = cluster_before_failback();
    cluster.await_that("b begins to stop", |it| it.status(B).acting_until.is_none());
    let stopped_in = cluster.term(B);
    cluster.set_freshness(B, 901);
    cluster.await_that("b resumes", |it| it.acting() == Some(B) && it.term(B) > stopped_in);

    cluster.set_freshness(A, 901);
    let term = cluster.term(B);
    cluster.assert_only_acting(B, LONG);
    assert_eq!(cluster.term(B), term);
}

/// R308
#[test]
fn a_step_down_goes_only_to_a_copy_that_lacks_nothing() {
    let step_down = || ClientRequest::StepDown { hold_off: LONG, reason: StepDownReason::Operator };
    let mut cluster = cluster_at([900, 700, 800]);
    let why = HandoverRefusal::DataBehind { master: 900, target: Some(800) };
    assert_eq!(cluster.ask(A, step_down()), ClientReply::HandoverRefused(why));

    cluster.set_freshness(C, 900);
    cluster.ask(A, step_down());
    cluster.await_master(C);
}

/// R306
#[test]
fn a_successor_knows_what_it_lacks_of_the_last_reported_position() {
    for (last, own, distance) in [
        (900, 900, None),
        (900, 950, None),
        (900, 700, Some("at least 200")),
        (1 << 44, 700, Some("far")),
        ((3 << 48) + 900, (1 << 48) + 700, Some("at least 200")),
        ((3 << 48) + 5, (1 << 48) + 700, Some("far")),
    ] {
        let mut cluster = cluster_at([last, own, own]);
        cluster.crash(A);
        cluster.await_master(B);
        cluster.run_for(LONG);

        let told = distance.map(|it| {
            format!(
                "the master is {it} behind the last known position, and lacks any writes in between"
            )
        });
        assert_eq!(cluster.status(B).loss.map(|it| it.to_string()), told);
        assert_eq!(cluster.status(C).loss, None);
    }
}

/// R306
#[test]
fn a_copy_that_lacks_only_what_followed_the_last_write_has_lost_nothing() {
    for (copy, loss) in [(850, None), (840, Some(KnownLoss(10)))] {
        let mut cluster = cluster_at([900, copy, copy]);
        let own = with_last_write(900, 850);
        cluster.report_fitness(A, own);
        cluster.run_for(SECOND);

        cluster.crash(A);
        cluster.await_master(B);
        assert_eq!(cluster.status(B).loss, loss);
    }
}

/// R306
#[test]
fn a_master_that_continues_with_older_data_reports_that_once_unless_it_soon_recovers() {
    for (later, expected) in [(500, &[400][..]), (510, &[390]), (1 << 44, &[400]), (910, &[])] {
        let mut cluster = cluster_at([900, 100, 100]);
        let losses = losses_logged_by(&mut cluster, C);
        cluster.set_freshness(A, 500);
        cluster.run_for(SECOND);
        assert_eq!(cluster.status(A).loss, None);

        cluster.set_freshness(A, later);
        cluster.run_for(LONG);
        assert_eq!(*losses.lock().unwrap(), expected, "{later}");
    }
}

/// R306
#[test]
fn a_successor_of_a_master_with_older_data_is_compared_with_the_earlier_position() {
    for (replica, expected) in [(900, &[][..]), (880, &[20])] {
        let mut cluster = cluster_at([900, replica, 100]);
        let losses = losses_logged_by(&mut cluster, C);
        cluster.set_health(B, false);
        cluster.set_fitness(C, false, 100);
        let fitness = Fitness { position: Some(500.into()), ..Fitness::unfit(Unfitness::Broken) };
        cluster.report_fitness(A, fitness);
        cluster.assert_only_acting(A, LONG);

        cluster.set_freshness(B, replica);
        cluster.await_master(B);
        cluster.run_for(LONG);
        assert_eq!(*losses.lock().unwrap(), expected);
    }
}

//! How soon a failed master is replaced (R79 to R82). `-- --nocapture` prints the figures.
#![allow(clippy::print_stdout, reason = "tests report to whoever runs them")]

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use crate::effects::{ClientReply, EditOutcome, Rejection};
use crate::membership::{Failback, MemberRole};
use crate::status::{PromiseReason, TermEnd};
use crate::tests::sim::configs::{self, Settings};
use crate::tests::sim::plan::Plan;
use crate::tests::sim::random::Draw;
use crate::tests::sim::trace::Detail;
use crate::tests::sim::world::World;
use crate::timing::Timing;

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

/// A cluster in which a master acts, and whose daemons record that for their next process.
fn led(size: usize, timing: Timing, failback: Failback, seed: u64) -> TestCluster {
    let plan = Plan::calm(&vec![MemberRole::Voter; size], Settings::plain(timing, failback));
    let plan = Plan { records_crashes: true, ..plan };
    let mut cluster =
        TestCluster { world: World::new(plan, Draw::new(seed), None, Detail::Silent) };
    cluster.await_that("somebody acts", |cluster| cluster.acting().is_some());
    cluster.run_for(SECOND);
    cluster
}

/// The time from `fault` at the master until another node acts.
fn failover(cluster: &mut TestCluster, fault: impl FnOnce(&mut TestCluster, usize)) -> Duration {
    let master = cluster.acting().unwrap();
    let start = cluster.now();
    fault(cluster, master);
    cluster
        .await_that("another acts", |cluster| cluster.acting().is_some_and(|node| node != master));
    cluster.now() - start
}

fn lose(cluster: &mut TestCluster, node: usize) {
    cluster.world.lose_power(node);
}

fn crash_and_restart(cluster: &mut TestCluster, node: usize) {
    cluster.crash(node);
    cluster.end_work(node);
    cluster.restart(node);
}

#[test]
fn a_crashed_daemon_that_is_restarted_costs_round_trips_and_no_lease() {
    for seed in 0..300 {
        let mut cluster = led(3, Timing::DEFAULT, Failback::Never, seed);
        let took = failover(&mut cluster, crash_and_restart);
        assert!(took < MS * 200, "seed {seed}: {took:?}");
    }
}

#[test]
fn a_crash_is_named_as_the_reason_and_delays_the_failback() {
    let mut cluster = led(3, Timing::DEFAULT, Failback::After(SECOND * 10), 1);
    failover(&mut cluster, crash_and_restart);
    cluster.assert_only_acting(B, SECOND * 19);
    assert_eq!(cluster.status(C).predecessor.unwrap().end, TermEnd::Crashed);
    cluster.await_master(A);
}

/// R79
#[test]
fn a_daemon_that_has_released_its_crashed_term_still_votes_for_nobody() {
    let mut cluster = led(3, Timing::DEFAULT, Failback::Never, 1);
    cluster.crash(C);
    crash_and_restart(&mut cluster, A);
    cluster.run_for(SECOND * 3);
    assert_eq!((cluster.acting(), cluster.status(B).promise), (None, None));
    cluster.await_that("somebody acts", |cluster| cluster.acting().is_some());
}

#[test]
fn after_a_reboot_nothing_is_released() {
    let mut cluster = led(3, Timing::DEFAULT, Failback::Never, 1);
    lose(&mut cluster, A);
    cluster.restart(A);
    cluster.run_for(SECOND * 3);
    assert_eq!(cluster.status(B).promise.unwrap().0, configs::name(A));
}

/// Links and disks are slow enough for candidates to meet, and half of the masters come back.
/// R81
#[test]
fn none_of_ten_thousand_failovers_takes_much_longer_than_a_promise() {
    let mut longest = Duration::ZERO;
    let mut repeated = 0;
    for seed in 0..10_000 {
        let mut draw = Draw::new(seed);
        let size = draw.pick(&[3, 3, 5]);
        let mut cluster = led(size, Timing::DEFAULT, Failback::Never, seed);
        cluster.world.network.weather.delay_max = MS * 15;
        (0..size).for_each(|node| cluster.slow_disk(node, draw.between(MS, MS * 15)));
        cluster.run_for(draw.between(MS, SECOND));
        let term = cluster.term(A);
        let took = failover(&mut cluster, |cluster, master| {
            lose(cluster, master);
            if draw.one_in(2) {
                cluster.run_for(draw.between(SECOND, SECOND * 3));
                cluster.restart(master);
            }
        });
        assert!(took < MS * 4_600, "seed {seed}: {took:?}");
        longest = longest.max(took);
        repeated += u32::from(cluster.term(cluster.acting().unwrap()).0 > term.0 + 1);
    }
    println!("longest failover {longest:?}; {repeated} needed more than one term");
    assert!(repeated > 20, "only {repeated} split votes");
}

#[test]
fn on_a_quiet_network_a_lost_machine_is_replaced_after_the_shortest_promise() {
    let quick = Timing::new(MS * 40, SECOND * 4, Timing::LAN.stop(), 10_000, MS * 20).unwrap();
    for (timing, limit) in [(Timing::auto(), 1_060), (quick.adapting(MINUTE * 60).unwrap(), 400)] {
        let mut cluster = led(3, timing, Failback::Never, 1);
        assert_eq!(cluster.status(A).promise_asked, (SECOND * 4, PromiseReason::Learning));
        cluster.assert_only_acting(A, SECOND * 270);
        assert_eq!(cluster.status(A).promise_asked.1, PromiseReason::Falling);
        cluster.assert_only_acting(A, SECOND * 31);
        let shortest = (timing.shortest_promise(), PromiseReason::Quiet);
        assert_eq!(cluster.status(A).promise_asked, shortest);
        let took = failover(&mut cluster, lose);
        assert!(took < MS * limit, "{took:?}");
        cluster.run_for(MS * 10);
        assert_eq!(cluster.status(C).predecessor.unwrap().end, TermEnd::Silent);
    }
}

fn with_short_promises() -> TestCluster {
    let mut cluster = led(3, Timing::auto().adapting(MINUTE).unwrap(), Failback::Never, 1);
    cluster.run_for(SECOND * 10);
    assert_eq!(cluster.status(A).promise_asked.1, PromiseReason::Quiet);
    cluster
}

/// R82
#[test]
fn one_overdue_voter_lengthens_the_promises_of_the_others_until_it_is_forgotten() {
    let mut cluster = with_short_promises();
    cluster.pause(C);
    cluster.run_for(MS * 700);
    let overdue = PromiseReason::Silence(configs::name(C));
    assert_eq!(cluster.status(A).promise_asked, (SECOND * 4, overdue));
    cluster.pause(B);
    cluster.assert_only_acting(A, SECOND * 2);
    [B, C].into_iter().for_each(|node| cluster.resume(node));
    cluster.assert_only_acting(A, MINUTE);
    for node in [A, B, C] {
        let (length, reason) = cluster.status(node).promise_asked;
        assert!(length == SECOND * 4 && matches!(reason, PromiseReason::Delay(..)), "{reason}");
    }
    cluster.assert_only_acting(A, MINUTE);
    assert_eq!(cluster.status(A).promise_asked.1, PromiseReason::Quiet);
}

#[test]
fn the_restart_of_a_voter_is_no_delay() {
    let mut cluster = with_short_promises();
    cluster.crash(C);
    cluster.run_for(SECOND * 2);
    cluster.restart(C);
    cluster.run_for(SECOND * 10);
    assert_eq!(cluster.status(A).promise_asked.1, PromiseReason::Quiet);
}

#[test]
fn an_edit_that_needs_a_longer_lease_gets_it() {
    let mut cluster = with_short_promises();
    let refused = ClientReply::Edited(EditOutcome::Rejected(Rejection::LeaseTooShort));
    assert_eq!(cluster.edit_timing(A, Timing::DEFAULT), refused);
    cluster.run_for(MS * 110);
    cluster.edit_timing(A, Timing::DEFAULT);
    cluster.assert_only_acting(A, SECOND * 5);
    assert_eq!(cluster.status(A).promise_asked, (SECOND * 4, PromiseReason::Fixed));
}

/// How often a master ends during 20 minutes of bursts of loss, jitter and stalls, after `calm`.
fn false_failovers(timing: Timing, calm: Duration, seed: u64) -> usize {
    let mut cluster = led(3, timing, Failback::Never, seed);
    let mut draw = Draw::new(seed);
    let fair = cluster.world.network.weather;
    cluster.run_for(calm);
    while cluster.now() < calm + MINUTE * 20 {
        cluster.run_for(draw.between(SECOND * 5, MINUTE));
        let node = draw.index(3);
        let mut lasts = SECOND * 2;
        let weather = &mut cluster.world.network.weather;
        match draw.below(4) {
            0 => (weather.loss, lasts) = (draw.pick(&[20, 40, 60]), SECOND * 5),
            1 => (weather.delay_max, lasts) = (MS * 300, SECOND * 10),
            2 => cluster.isolate(node),
            _ => cluster.pause(node),
        }
        cluster.run_for(lasts);
        cluster.world.network.weather = fair;
        cluster.heal();
        cluster.resume(node);
    }
    cluster.world.history.endings.len()
}

/// R82
#[test]
fn on_bad_links_adapting_promises_fail_over_no_more_often_than_fixed_ones() {
    let count = |timing, calm| (0..10).map(move |seed| false_failovers(timing, calm, seed));
    let [fixed, auto]: [usize; 2] = [Timing::DEFAULT, Timing::auto()].map(|it| count(it, MS).sum());
    // Nothing announces the first trouble of a link that was quiet.
    let surprised: Vec<usize> = count(Timing::auto(), MINUTE * 5).collect();
    println!("false failovers: {fixed} by default, {auto} with auto, {surprised:?} after a calm");
    assert!(auto <= fixed && surprised.iter().all(|count| *count <= 1));
    assert!(false_failovers(Timing::LAN, MS, 0) > 1, "the links are bad enough");
}

/// An address expires at least this long before the lease (service-reference.md, "Lifetimes").
const KERNEL_DELAY: Duration = Duration::from_millis(1_020);

/// What a timing costs and gives in a hundred runs, each of which begins on a quiet network.
#[derive(Debug)]
struct TradeOff {
    /// The median time from the loss of the master until another node acts.
    failover: Duration,
    /// How often a stall of the master for 2 s ended its mastership.
    ended: usize,
    /// How often it ended the mastership, or the lifetime of an address.
    interrupted: usize,
}

fn trade_off(timing: Timing) -> TradeOff {
    let quiet = |seed| {
        let mut cluster = led(3, timing, Failback::Never, seed);
        cluster.run_for(Draw::new(seed).between(SECOND * 10, SECOND * 11));
        cluster
    };
    let mut failovers: Vec<_> = (0..100).map(|seed| failover(&mut quiet(seed), lose)).collect();
    failovers.sort();
    let mut ended = 0;
    let mut interrupted = 0;
    for mut cluster in (0..100).map(quiet) {
        let master = cluster.acting().unwrap();
        cluster.pause(master);
        cluster.run_for(SECOND * 2);
        let has_expired = cluster.status(master).lease_left.is_none_or(|it| it < KERNEL_DELAY);
        cluster.resume(master);
        cluster.run_for(SECOND * 5);
        let has_ended = !cluster.world.history.endings.is_empty();
        ended += usize::from(has_ended);
        interrupted += usize::from(has_ended || has_expired);
    }
    TradeOff { failover: failovers[50], ended, interrupted }
}

/// The reason why new clusters get the preset `default` (timing.md, "Why the default is 4 s").
#[test]
fn timings_that_fail_over_within_three_seconds_lose_the_address_in_a_stall_of_two() {
    let timing = |heartbeat, dead_after, stop| {
        Timing::new(MS * heartbeat, MS * dead_after, MS * stop, 10_000, MS * 20).unwrap()
    };
    let measure = |timing: Timing| {
        let found = trade_off(timing);
        let heartbeat = timing.heartbeat();
        let promise = timing.shortest_promise();
        println!("heartbeat {heartbeat:?}, shortest promise {promise:?}: {found:?}");
        found
    };
    for patient in [Timing::DEFAULT, timing(100, 3_300, 500)].map(measure) {
        assert!(patient.failover > SECOND * 3 && patient.interrupted == 0, "{patient:?}");
    }
    let adapting = timing(250, 5_000, 1_600).adapting(MINUTE).unwrap();
    let quick = [timing(100, 2_900, 250), timing(20, 2_980, 250), adapting].map(measure);
    assert!(quick.iter().all(|it| it.failover < SECOND * 3 && it.interrupted > 90), "{quick:?}");
    assert_eq!(quick.map(|it| it.ended), [0, 0, 100], "a short `stop` saves only the mastership");
}

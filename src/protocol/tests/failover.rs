//! Tests for how quickly a failed master is replaced (R79 to R82). Run them with `-- --nocapture`
//! to see the measurements.
#![allow(clippy::print_stdout, reason = "tests report to whoever runs them")]

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use crate::effects::{ClientReply, EditOutcome, Rejection};
use crate::membership::{Failback, MemberRole};
use crate::status::{PromiseReason, TermEnd};
use crate::tests::short_or_long;
use crate::tests::sim::configs::{self, Settings};
use crate::tests::sim::plan::Plan;
use crate::tests::sim::random::Draw;
use crate::tests::sim::trace::Detail;
use crate::tests::sim::world::World;
use crate::timing::Timing;

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_mins(1);

/// Returns a cluster with an active master. Each daemon records when it is master, so that after a
/// crash, the restarted daemon can release that term.
fn with_master(size: usize, timing: Timing, failback: Failback, seed: u64) -> TestCluster {
    let plan = Plan::calm(&vec![MemberRole::Voter; size], Settings::plain(timing, failback));
    let plan = Plan { records_crashes: true, ..plan };
    let mut cluster =
        TestCluster { world: World::new(plan, Draw::new(seed), None, Detail::Silent) };

    cluster.await_that("a master is active", |cluster| cluster.acting().is_some());
    cluster.run_for(SECOND);
    cluster
}

/// Applies `fault` to the master, and returns the time until another node is the active master.
fn failover(cluster: &mut TestCluster, fault: impl FnOnce(&mut TestCluster, usize)) -> Duration {
    let master = cluster.acting().unwrap();
    let start = cluster.now();

    fault(cluster, master);
    cluster.await_that("another node is master", |cluster| {
        cluster.acting().is_some_and(|node| node != master)
    });
    cluster.now() - start
}

fn power_off(cluster: &mut TestCluster, node: usize) {
    cluster.world.lose_power(node);
}

/// Kills the daemon of `node` together with its programs, and restarts the daemon immediately.
fn crash_and_restart(cluster: &mut TestCluster, node: usize) {
    cluster.crash(node);
    cluster.end_work(node);
    cluster.restart(node);
}

/// Returns the reason for the promise length that the master `A` requests from the voters.
fn promise_reason(cluster: &TestCluster) -> PromiseReason {
    let (_length, reason) = cluster.status(A).promise_asked;
    reason
}

#[test]
fn a_quickly_restarted_daemon_lets_failover_happen_before_its_lease_expires() {
    for seed in 0..300 {
        let mut cluster = with_master(3, Timing::DEFAULT, Failback::Never, seed);
        let took = failover(&mut cluster, crash_and_restart);
        assert!(took < MS * 200, "seed {seed}: {took:?}");
    }
}

#[test]
fn a_crash_is_reported_as_the_cause_of_the_failover_and_delays_the_failback() {
    let mut cluster = with_master(3, Timing::DEFAULT, Failback::After(SECOND * 10), 1);
    failover(&mut cluster, crash_and_restart);

    // The crash doubles the failback delay from 10 s to 20 s.
    cluster.assert_only_acting(B, SECOND * 19);
    assert_eq!(cluster.status(C).predecessor.unwrap().end, TermEnd::Crashed);
    cluster.await_master(A);
}

/// R79
#[test]
fn a_restarted_daemon_releases_its_crashed_term_but_does_not_vote_yet() {
    let mut cluster = with_master(3, Timing::DEFAULT, Failback::Never, 1);
    cluster.crash(C);
    crash_and_restart(&mut cluster, A);

    // `A` has restarted and released the term in which it crashed, so `B` is free to vote again.
    // There is still no master. With `C` down, an election also needs the vote of `A`, and a node
    // may not vote for a while after a restart.
    cluster.run_for(SECOND * 3);
    assert_eq!((cluster.acting(), cluster.status(B).promise), (None, None));
    cluster.await_that("a master is active", |cluster| cluster.acting().is_some());
}

#[test]
fn a_rebooted_master_does_not_release_its_old_term() {
    let mut cluster = with_master(3, Timing::DEFAULT, Failback::Never, 1);
    power_off(&mut cluster, A);
    cluster.restart(A);

    cluster.run_for(SECOND * 3);
    let (promised_to, _left) = cluster.status(B).promise.unwrap();
    assert_eq!(promised_to, configs::name(A));
}

/// The links and disks are slow enough to cause split votes. In half of the runs, the lost master
/// restarts.
/// R81
#[test]
fn none_of_many_failovers_takes_much_longer_than_dead_after() {
    let mut longest = Duration::ZERO;
    let mut split_votes = 0;
    let seeds = short_or_long(1_000, 10_000);
    for seed in 0..seeds {
        let mut draw = Draw::new(seed);
        let size = draw.pick(&[3, 3, 5]);
        let mut cluster = with_master(size, Timing::DEFAULT, Failback::Never, seed);

        cluster.world.network.weather.delay_max = MS * 15;
        for node in 0..size {
            cluster.slow_disk(node, draw.between(MS, MS * 15));
        }
        cluster.run_for(draw.between(MS, SECOND));

        let term = cluster.term(A);
        let took = failover(&mut cluster, |cluster, master| {
            power_off(cluster, master);
            if draw.one_in(2) {
                cluster.run_for(draw.between(SECOND, SECOND * 3));
                cluster.restart(master);
            }
        });

        // `dead_after` is 4 s.
        assert!(took < MS * 4_600, "seed {seed}: {took:?}");
        longest = longest.max(took);

        // A split vote costs an extra term.
        let new_term = cluster.term(cluster.acting().unwrap());
        if new_term.0 > term.0 + 1 {
            split_votes += 1;
        }
    }

    println!("longest failover {longest:?}; {split_votes} needed more than one term");
    assert!(split_votes > seeds / 500, "only {split_votes} split votes");
}

#[test]
fn on_a_stable_network_a_lost_master_is_replaced_after_the_shortest_promise() {
    // Test two timings that adapt to the network's delays. `limit_ms` is the longest that a
    // failover may take with each.
    let quick = Timing::new(MS * 40, SECOND * 4, Timing::LAN.stop(), 10_000, MS * 20).unwrap();
    for (timing, limit_ms) in [(Timing::auto(), 1_060), (quick.adapting(MINUTE * 60).unwrap(), 400)]
    {
        let mut cluster = with_master(3, timing, Failback::Never, 1);
        assert_eq!(cluster.status(A).promise_asked, (SECOND * 4, PromiseReason::Learning));

        // On a network without delays, the promise length shrinks from 4 s to its minimum in five
        // minutes. It is still falling after 270 s, and has reached the minimum after 301 s.
        cluster.assert_only_acting(A, SECOND * 270);
        assert_eq!(promise_reason(&cluster), PromiseReason::Falling);
        cluster.assert_only_acting(A, SECOND * 31);
        let shortest = (timing.shortest_promise(), PromiseReason::Quiet);
        assert_eq!(cluster.status(A).promise_asked, shortest);

        let took = failover(&mut cluster, power_off);
        assert!(took < MS * limit_ms, "{took:?}");
        cluster.run_for(MS * 10);
        assert_eq!(cluster.status(C).predecessor.unwrap().end, TermEnd::Silent);
    }
}

/// Returns a cluster with adaptive timing, in which a stable network has brought the promises down
/// to their minimum length.
fn with_short_promises() -> TestCluster {
    let mut cluster = with_master(3, Timing::auto().adapting(MINUTE).unwrap(), Failback::Never, 1);
    cluster.run_for(SECOND * 10);
    assert_eq!(promise_reason(&cluster), PromiseReason::Quiet);
    cluster
}

/// R82
#[test]
fn one_late_voter_lengthens_all_promises_until_the_delay_is_forgotten() {
    let mut cluster = with_short_promises();

    // When even one voter is late with its reply, the master goes back to requesting the longest
    // promise (4 s).
    cluster.pause(C);
    cluster.run_for(MS * 700);
    let overdue = PromiseReason::Silence(configs::name(C));
    assert_eq!(cluster.status(A).promise_asked, (SECOND * 4, overdue));

    // `C` is still paused. Pause `B` too. The longer promise lets the master survive this stall of
    // both followers.
    cluster.pause(B);
    cluster.assert_only_acting(A, SECOND * 2);

    // Resume the followers, whose messages then arrive late. Every node must remember that delay
    // for at least one minute, and forget it after two.
    for node in [B, C] {
        cluster.resume(node);
    }
    cluster.assert_only_acting(A, MINUTE);
    for node in [A, B, C] {
        let (length, reason) = cluster.status(node).promise_asked;
        assert!(length == SECOND * 4 && matches!(reason, PromiseReason::Delay(..)), "{reason}");
    }

    cluster.assert_only_acting(A, MINUTE);
    assert_eq!(promise_reason(&cluster), PromiseReason::Quiet);
}

#[test]
fn a_voter_restart_does_not_count_as_network_delay() {
    let mut cluster = with_short_promises();
    cluster.crash(C);
    cluster.run_for(SECOND * 2);
    cluster.restart(C);
    cluster.run_for(SECOND * 10);
    assert_eq!(promise_reason(&cluster), PromiseReason::Quiet);
}

#[test]
fn an_edit_that_needs_a_longer_lease_succeeds_on_retry() {
    let mut cluster = with_short_promises();
    let refused = ClientReply::Edited(EditOutcome::Rejected(Rejection::LeaseTooShort));
    assert_eq!(cluster.edit_timing(A, Timing::DEFAULT), refused);

    // The edit was rejected because the lease is too short. The master reacts by requesting longer
    // promises from the voters, which lengthens its lease. Wait 110 ms for the next heartbeat to
    // carry that request, and then repeat the edit.
    cluster.run_for(MS * 110);
    cluster.edit_timing(A, Timing::DEFAULT);
    cluster.assert_only_acting(A, SECOND * 5);
    assert_eq!(cluster.status(A).promise_asked, (SECOND * 4, PromiseReason::Fixed));
}

/// Counts the masterships that end during 20 minutes of intermittent packet loss, jitter and
/// stalls. Before that, the cluster runs on an undisturbed network for the duration `calm`.
fn false_failovers(timing: Timing, calm: Duration, seed: u64) -> usize {
    let mut cluster = with_master(3, timing, Failback::Never, seed);
    let mut draw = Draw::new(seed);
    let undisturbed = cluster.world.network.weather;
    cluster.run_for(calm);

    while cluster.now() < calm + MINUTE * 20 {
        cluster.run_for(draw.between(SECOND * 5, MINUTE));
        let node = draw.index(3);
        let mut fault_duration = SECOND * 2;
        let weather = &mut cluster.world.network.weather;

        // Inject one of four faults: packet loss (in percent), jitter, an isolated node, or a
        // paused node.
        match draw.below(4) {
            0 => {
                weather.loss = draw.pick(&[20, 40, 60]);
                fault_duration = SECOND * 5;
            }
            1 => {
                weather.delay_max = MS * 300;
                fault_duration = SECOND * 10;
            }
            2 => cluster.isolate(node),
            _ => cluster.pause(node),
        }

        cluster.run_for(fault_duration);
        cluster.world.network.weather = undisturbed;
        cluster.heal();
        cluster.resume(node);
    }

    // Each entry is a term that has ended.
    cluster.world.history.endings.len()
}

/// R82
#[test]
fn on_bad_links_adaptive_timing_fails_over_no_more_often_than_fixed_timing() {
    let count_per_seed =
        |timing, calm| (0..10).map(move |seed| false_failovers(timing, calm, seed));
    let fixed: usize = count_per_seed(Timing::DEFAULT, MS).sum();
    let auto: usize = count_per_seed(Timing::auto(), MS).sum();

    // With `timing: auto`, the lease becomes short after a long time without disturbances. The
    // first disturbance may then cause one needless failover.
    let after_calm: Vec<usize> = count_per_seed(Timing::auto(), MINUTE * 5).collect();
    println!("false failovers: {fixed} by default, {auto} with auto, {after_calm:?} after a calm");

    assert!(auto <= fixed && after_calm.iter().all(|count| *count <= 1));
    assert!(false_failovers(Timing::LAN, MS, 0) > 1, "the faults are severe enough to matter");
}

/// A service's IP address is set to expire at least this long before the master's lease ends,
/// because the kernel may remove it late (service-reference.md, "Lifetimes").
const KERNEL_DELAY: Duration = Duration::from_millis(1_020);

/// The failover speed and the stall tolerance of one timing, measured in 100 runs that each begin
/// on a stable network.
#[derive(Debug)]
struct TradeOff {
    /// The median time from the loss of the master until another node is the active master.
    failover: Duration,
    /// The number of runs in which a 2 s stall of the master ended its mastership.
    ended: usize,
    /// The number of runs in which the stall either ended the mastership or let an IP address
    /// expire.
    interrupted: usize,
}

/// Measures the failover time of `timing`, and the effects of a 2 s stall of the master.
fn trade_off(timing: Timing) -> TradeOff {
    let settled_cluster = |seed| {
        let mut cluster = with_master(3, timing, Failback::Never, seed);
        cluster.run_for(Draw::new(seed).between(SECOND * 10, SECOND * 11));
        cluster
    };

    // Measure the time that a failover takes.
    let mut failovers: Vec<_> =
        (0..100).map(|seed| failover(&mut settled_cluster(seed), power_off)).collect();
    failovers.sort();

    // Count how often a stall of the master interrupts the services.
    let mut ended = 0;
    let mut interrupted = 0;
    for mut cluster in (0..100).map(settled_cluster) {
        let master = cluster.acting().unwrap();
        cluster.pause(master);
        cluster.run_for(SECOND * 2);
        let has_address_expired =
            cluster.status(master).lease_left.is_none_or(|it| it < KERNEL_DELAY);

        cluster.resume(master);
        cluster.run_for(SECOND * 5);

        let has_ended = !cluster.world.history.endings.is_empty();
        ended += usize::from(has_ended);
        interrupted += usize::from(has_ended || has_address_expired);
    }

    TradeOff { failover: failovers[50], ended, interrupted }
}

/// Shows why new clusters use the timing preset `default` (design.md, "Why the default is 4 s").
#[test]
fn timings_that_fail_over_within_three_seconds_lose_the_address_in_a_two_second_stall() {
    // The closure takes `heartbeat`, `dead_after` and `stop` in milliseconds. The clock drift bound
    // is fixed at 10,000 ppm, and the stagger between candidates at 20 ms.
    let timing = |heartbeat, dead_after, stop| {
        Timing::new(MS * heartbeat, MS * dead_after, MS * stop, 10_000, MS * 20).unwrap()
    };
    let measure = |timing: Timing| {
        let result = trade_off(timing);
        let heartbeat = timing.heartbeat();
        let promise = timing.shortest_promise();
        println!("heartbeat {heartbeat:?}, shortest promise {promise:?}: {result:?}");
        result
    };

    // Timings that need more than 3 s for a failover survive every stall.
    for patient in [Timing::DEFAULT, timing(100, 3_300, 500)].map(measure) {
        assert!(patient.failover > SECOND * 3 && patient.interrupted == 0, "{patient:?}");
    }

    // With timings that fail over in less than 3 s, the 2 s stall nearly always interrupts the
    // services.
    let adapting = timing(250, 5_000, 1_600).adapting(MINUTE).unwrap();
    let quick = [timing(100, 2_900, 250), timing(20, 2_980, 250), adapting].map(measure);
    assert!(quick.iter().all(|it| it.failover < SECOND * 3 && it.interrupted > 90), "{quick:?}");
    assert_eq!(quick.map(|it| it.ended), [0, 0, 100], "a short `stop` saves only the mastership");
}

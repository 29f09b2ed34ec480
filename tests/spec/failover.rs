//! How soon a failed master is replaced (R79 to R82). `-- --nocapture` prints the figures.
#![allow(clippy::print_stdout, reason = "tests report to whoever runs them")]

use core::time::Duration;

use super::stage::{A, B, C, Stage};
use crate::protocol::effects::{ClientReply, EditOutcome, Rejection};
use crate::protocol::membership::{Failback, MemberRole};
use crate::protocol::status::{PromiseReason, TermEnd};
use crate::protocol::timing::Timing;
use crate::sim::configs::{self, Settings};
use crate::sim::draw::Draw;
use crate::sim::plan::Plan;
use crate::sim::trace::Detail;
use crate::sim::world::World;

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

/// A cluster in which a master acts, and whose daemons record that for their next process.
fn led(size: usize, timing: Timing, failback: Failback, seed: u64) -> Stage {
    let plan = Plan::calm(&vec![MemberRole::Voter; size], Settings::plain(timing, failback));
    let plan = Plan { records_crashes: true, ..plan };
    let mut stage = Stage { world: World::new(plan, Draw::new(seed), None, Detail::Silent) };
    stage.await_that("somebody acts", |stage| stage.acting().is_some());
    stage.run_for(SECOND);
    stage
}

/// The time from `fault` at the master until another node acts.
fn failover(stage: &mut Stage, fault: impl FnOnce(&mut Stage, usize)) -> Duration {
    let (master, start) = (stage.acting().unwrap(), stage.now());
    fault(stage, master);
    stage.await_that("another acts", |stage| stage.acting().is_some_and(|node| node != master));
    stage.now() - start
}

fn lose(stage: &mut Stage, node: usize) {
    stage.world.lose_power(node);
}

fn crash_and_restart(stage: &mut Stage, node: usize) {
    stage.crash(node);
    stage.end_work(node);
    stage.restart(node);
}

#[test]
fn a_crashed_daemon_that_is_restarted_costs_round_trips_and_no_lease() {
    for seed in 0..300 {
        let mut stage = led(3, Timing::DEFAULT, Failback::Never, seed);
        let took = failover(&mut stage, crash_and_restart);
        assert!(took < MS * 200, "seed {seed}: {took:?}");
    }
}

#[test]
fn a_crash_is_named_as_the_reason_and_delays_the_failback() {
    let mut stage = led(3, Timing::DEFAULT, Failback::After(SECOND * 10), 1);
    failover(&mut stage, crash_and_restart);
    stage.assert_only_acting(B, SECOND * 19);
    assert_eq!(stage.status(C).predecessor.unwrap().end, TermEnd::Crashed);
    stage.await_master(A);
}

#[test]
fn a_daemon_that_has_released_its_crashed_term_still_votes_for_nobody() {
    let mut stage = led(3, Timing::DEFAULT, Failback::Never, 1);
    stage.crash(C);
    crash_and_restart(&mut stage, A);
    stage.run_for(SECOND * 3);
    assert_eq!((stage.acting(), stage.status(B).promise), (None, None));
    stage.await_that("somebody acts", |stage| stage.acting().is_some());
}

#[test]
fn after_a_reboot_nothing_is_released() {
    let mut stage = led(3, Timing::DEFAULT, Failback::Never, 1);
    lose(&mut stage, A);
    stage.restart(A);
    stage.run_for(SECOND * 3);
    assert_eq!(stage.status(B).promise.unwrap().0, configs::name(A));
}

/// Links and disks are slow enough for candidates to meet, and half of the masters come back.
#[test]
fn none_of_ten_thousand_failovers_takes_much_longer_than_a_promise() {
    let (mut longest, mut repeated) = (Duration::ZERO, 0);
    for seed in 0..10_000 {
        let mut draw = Draw::new(seed);
        let size = draw.pick(&[3, 3, 5]);
        let mut stage = led(size, Timing::DEFAULT, Failback::Never, seed);
        stage.world.network.weather.delay_max = MS * 15;
        (0..size).for_each(|node| stage.slow_disk(node, draw.between(MS, MS * 15)));
        stage.run_for(draw.between(MS, SECOND));
        let term = stage.term(A);
        let took = failover(&mut stage, |stage, master| {
            lose(stage, master);
            if draw.one_in(2) {
                stage.run_for(draw.between(SECOND, SECOND * 3));
                stage.restart(master);
            }
        });
        assert!(took < MS * 4_600, "seed {seed}: {took:?}");
        longest = longest.max(took);
        repeated += u32::from(stage.term(stage.acting().unwrap()).0 > term.0 + 1);
    }
    println!("longest failover {longest:?}; {repeated} needed more than one term");
    assert!(repeated > 20, "only {repeated} split votes");
}

#[test]
fn on_a_quiet_network_a_lost_machine_is_replaced_after_the_shortest_promise() {
    let quick = Timing::new(MS * 40, SECOND * 4, Timing::LAN.stop(), 10_000, MS * 20).unwrap();
    for (timing, limit) in [(Timing::auto(), 1_060), (quick.adapting(MINUTE * 60).unwrap(), 400)] {
        let mut stage = led(3, timing, Failback::Never, 1);
        assert_eq!(stage.status(A).promise_asked, (SECOND * 4, PromiseReason::Learning));
        stage.assert_only_acting(A, SECOND * 270);
        assert_eq!(stage.status(A).promise_asked.1, PromiseReason::Falling);
        stage.assert_only_acting(A, SECOND * 31);
        let shortest = (timing.shortest_promise(), PromiseReason::Quiet);
        assert_eq!(stage.status(A).promise_asked, shortest);
        let took = failover(&mut stage, lose);
        assert!(took < MS * limit, "{took:?}");
        stage.run_for(MS * 10);
        assert_eq!(stage.status(C).predecessor.unwrap().end, TermEnd::Silent);
    }
}

fn with_short_promises() -> Stage {
    let mut stage = led(3, Timing::auto().adapting(MINUTE).unwrap(), Failback::Never, 1);
    stage.run_for(SECOND * 10);
    assert_eq!(stage.status(A).promise_asked.1, PromiseReason::Quiet);
    stage
}

#[test]
fn one_overdue_voter_lengthens_the_promises_of_the_others_until_it_is_forgotten() {
    let mut stage = with_short_promises();
    stage.pause(C);
    stage.run_for(MS * 700);
    let overdue = PromiseReason::Silence(configs::name(C));
    assert_eq!(stage.status(A).promise_asked, (SECOND * 4, overdue));
    stage.pause(B);
    stage.assert_only_acting(A, SECOND * 2);
    [B, C].into_iter().for_each(|node| stage.resume(node));
    stage.assert_only_acting(A, MINUTE);
    for node in [A, B, C] {
        let (length, reason) = stage.status(node).promise_asked;
        assert!(length == SECOND * 4 && matches!(reason, PromiseReason::Delay(..)), "{reason}");
    }
    stage.assert_only_acting(A, MINUTE);
    assert_eq!(stage.status(A).promise_asked.1, PromiseReason::Quiet);
}

#[test]
fn the_restart_of_a_voter_is_no_delay() {
    let mut stage = with_short_promises();
    stage.crash(C);
    stage.run_for(SECOND * 2);
    stage.restart(C);
    stage.run_for(SECOND * 10);
    assert_eq!(stage.status(A).promise_asked.1, PromiseReason::Quiet);
}

#[test]
fn an_edit_that_needs_a_longer_lease_gets_it() {
    let mut stage = with_short_promises();
    let refused = ClientReply::Edited(EditOutcome::Rejected(Rejection::LeaseTooShort));
    assert_eq!(stage.edit_timing(A, Timing::DEFAULT), refused);
    stage.run_for(MS * 110);
    stage.edit_timing(A, Timing::DEFAULT);
    stage.assert_only_acting(A, SECOND * 5);
    assert_eq!(stage.status(A).promise_asked, (SECOND * 4, PromiseReason::Fixed));
}

/// How often a master ends during 20 minutes of bursts of loss, jitter and stalls, after `calm`.
fn false_failovers(timing: Timing, calm: Duration, seed: u64) -> usize {
    let (mut stage, mut draw) = (led(3, timing, Failback::Never, seed), Draw::new(seed));
    let fair = stage.world.network.weather;
    stage.run_for(calm);
    while stage.now() < calm + MINUTE * 20 {
        stage.run_for(draw.between(SECOND * 5, MINUTE));
        let (node, mut lasts) = (draw.index(3), SECOND * 2);
        let weather = &mut stage.world.network.weather;
        match draw.below(4) {
            0 => (weather.loss, lasts) = (draw.pick(&[20, 40, 60]), SECOND * 5),
            1 => (weather.delay_max, lasts) = (MS * 300, SECOND * 10),
            2 => stage.isolate(node),
            _ => stage.pause(node),
        }
        stage.run_for(lasts);
        stage.world.network.weather = fair;
        stage.heal();
        stage.resume(node);
    }
    stage.world.history.endings.len()
}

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

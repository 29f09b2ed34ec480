//! Random runs in which the master cannot detach its disk, and then goes away (R309). There is no
//! `fence` hook, and nobody confirms anything.

use std::ops::Range;

use super::host::{Afterwards, Host, Process};
use super::plan::Plan;
use super::scenario::stop_order;
use super::steps::Resource;
use super::world::{NODES, World, millis, seconds};
use crate::mutant::Rule;
use crate::tests::short_or_long;
use crate::tests::sim::random::Draw;

/// R309
#[test]
fn a_failed_stop_is_awaited_until_its_machine_is_shut_down_or_cleans_up() {
    for seed in seeds() {
        assert_eq!(run(seed, None), Ok(()), "seed {seed}");
    }
}

#[test]
fn a_disk_is_attached_twice_if_an_unreachable_holder_is_not_awaited() {
    let failure = seeds().find_map(|seed| run(seed, Some(Rule::FailedHolderAwaited)).err());
    assert_eq!(failure, Some("the disk is on two machines"));
}

fn seeds() -> Range<u64> {
    short_or_long(1..41, 1..401)
}

/// Plays one seed, with all rules or without the `missing` one.
fn run(seed: u64, missing: Option<Rule>) -> Result<(), &'static str> {
    let mut draw = Draw::new(seed);
    let mut plan = Plan::plain(draw.pick(&[millis(50), seconds(3), seconds(12)]));
    plan.missing = missing;
    let mut world = World::with_plan(plan, draw.fork(), false);
    world.run_for(seconds(60), |_| {});

    let master = world.hosts.iter().position(serves).unwrap();
    let order = stop_order(&mut world.bus);
    world.hosts[master].steps.resources.is_busy = true;
    if draw.one_in(4) {
        world.hosts[master].shut_down(&order, Afterwards::StayOff);
        world.run_for(seconds(90), |_| {});
        let has_moved = world.hosts.iter().any(serves);
        return if has_moved { Ok(()) } else { Err("a machine that was shut down is awaited") };
    }

    // The wait outlasts the restarts of the winner, which forgets the holder's last report.
    world.hosts[master].shut_down(&order, Afterwards::StayStopped);
    let mut is_twice = false;
    for _ in 0..=draw.below(4) {
        world.run_for(seconds(90), |hosts| {
            is_twice |= hosts.iter().filter(|it| it.steps.holds(Resource::Disk)).count() > 1;
        });
        let other = (master + 1 + draw.index(NODES - 1)) % NODES;
        world.hosts[other].kill(Process::Daemon, &mut world.bus);
    }
    if is_twice {
        return Err("the disk is on two machines");
    }

    let host = &mut world.hosts[master];
    host.steps.resources.is_busy = false;
    if draw.one_in(2) {
        host.cut_power(&mut world.bus);
    } else {
        host.boot(seconds(1), &mut world.bus);
    }
    world.run_for(seconds(90), |_| {});
    if world.hosts.iter().any(serves) { Ok(()) } else { Err("the service does not come back") }
}

fn serves(host: &Host) -> bool {
    host.steps.serves(Resource::Disk)
}

//! Random runs of a service whose `position` command prints a floor, without any election key (R98).
//! Some replicas lack the master's last write when that master ends.

use std::ops::Range;

use super::defects::{Defect, Workload};
use super::host::{Afterwards, Host, Process};
use super::plan::Plan;
use super::scenario::set_sick;
use super::steps::Resource;
use super::world::{World, millis, seconds};
use crate::mutant::Rule;
use crate::tests::short_or_long;
use crate::tests::sim::random::Draw;

const OLD: u64 = 1;
const NEW: u64 = 2;

/// R98
#[test]
fn a_service_moves_to_a_copy_that_reaches_the_floor_and_to_no_other() {
    for seed in seeds() {
        assert_eq!(run(seed, None), Ok(()), "seed {seed}");
    }
}

#[test]
fn a_service_starts_on_an_outdated_copy_if_the_floor_is_ignored() {
    let failure = seeds().find_map(|seed| run(seed, Some(Rule::FloorBars)).err());
    assert_eq!(failure, Some("the service runs below the floor"));
}

fn seeds() -> Range<u64> {
    short_or_long(1..41, 1..401)
}

/// Plays one seed, with all rules or without the `missing` one.
fn run(seed: u64, missing: Option<Rule>) -> Result<(), &'static str> {
    let mut draw = Draw::new(seed);
    let mut plan = Plan::plain(draw.pick(&[millis(50), seconds(3), seconds(12)]));
    plan.has_position = true;
    plan.has_floor = true;
    plan.has_backup = draw.one_in(2);
    plan.missing = missing;
    let mut world = World::with_plan(plan, draw.fork(), false);
    world.run_for(seconds(90), |_| {});

    let master = world.hosts.iter().position(serves).unwrap();
    for host in &mut world.hosts {
        let has_write = host.index == master || draw.one_in(3);
        host.daemon_files.position = Some(if has_write { NEW } else { OLD });
    }
    world.run_for(seconds(15), |_| {});

    let host = &mut world.hosts[master];
    host.stays_off = true;
    match draw.below(4) {
        0 => set_sick(host, true, &mut world.bus),
        1 => host.set_defect(Workload::Disk, Some(Defect::Check), &world.bus),
        2 => host.shut_down(&[Process::Daemon, Process::Runner], Afterwards::StayOff),
        _ => host.cut_power(&mut world.bus),
    }

    let is_current = |host: &Host| host.daemon_files.position == Some(NEW);
    let mut has_run_below_floor = false;
    world.run_for(seconds(180), |hosts| {
        has_run_below_floor |= hosts.iter().any(|it| serves(it) && !is_current(it));
    });
    if has_run_below_floor {
        return Err("the service runs below the floor");
    }

    let mut successors = world.hosts.iter().filter(|it| it.index != master && is_current(it));
    if successors.clone().count() > 0 && !successors.any(serves) {
        return Err("a copy that reaches the floor does not take over");
    }
    Ok(())
}

fn serves(host: &Host) -> bool {
    host.steps.serves(Resource::Disk)
}

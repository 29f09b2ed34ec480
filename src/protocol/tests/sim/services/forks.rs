//! Random runs in which a master loses power with writes that no copy has, and returns after its
//! successor has written too (R331). The position counts writes, and has no epoch.

use std::ops::Range;

use super::host::Host;
use super::plan::Plan;
use super::steps::Resource;
use super::world::{World, millis, seconds};
use crate::membership::Failback;
use crate::mutant::Rule;
use crate::tests::short_or_long;
use crate::tests::sim::random::Draw;

const SHARED: u64 = 90;
const FORKED: u64 = 100;

/// R331
#[test]
fn a_forked_copy_is_reported_and_runs_the_service_only_after_it_has_followed() {
    for seed in seeds() {
        assert_eq!(run(seed, None), Ok(()), "seed {seed}");
    }
}

#[test]
fn a_service_returns_to_a_forked_copy_if_its_position_counts() {
    let failure = seeds().find_map(|seed| run(seed, Some(Rule::ForkIsNoMerit)).err());
    assert_eq!(failure, Some("the service runs on the forked copy"));
}

#[test]
fn a_loss_goes_untold_if_only_the_takeover_reports_it() {
    let failure = seeds().find_map(|seed| run(seed, Some(Rule::ForkIsLoss)).err());
    assert_eq!(failure, Some("the loss is not reported"));
}

fn seeds() -> Range<u64> {
    short_or_long(1..21, 1..401)
}

/// Plays one seed, with all rules or without the `missing` one.
fn run(seed: u64, missing: Option<Rule>) -> Result<(), &'static str> {
    let mut draw = Draw::new(seed);
    let mut plan = Plan::plain(draw.pick(&[millis(50), seconds(3), seconds(12)]));
    plan.settings.failback = Failback::After(seconds(12));
    plan.has_position = true;
    plan.has_backup = draw.one_in(2);
    plan.missing = missing;
    let mut world = World::with_plan(plan, draw.fork(), false);
    world.run_for(seconds(120), |_| {});

    let former = world.hosts.iter().position(serves).unwrap();
    for host in &mut world.hosts {
        host.daemon_files.position = Some(SHARED);
    }
    world.run_for(seconds(15), |_| {});

    // The master may or may not report its last writes, and the other machines may lose power too.
    world.hosts[former].daemon_files.position = Some(FORKED);
    world.run_for(draw.pick(&[millis(1), seconds(7)]), |_| {});
    let is_blackout = draw.one_in(2);
    for host in world.hosts.iter_mut().filter(|it| it.index == former || is_blackout) {
        host.stays_off = host.index == former;
        host.cut_power(&mut world.bus);
    }
    let mut is_told = false;
    run_and_note_loss(&mut world, 120, &mut is_told);

    // Only after a blackout can a position that the successor has passed be told from a copy.
    let written = SHARED + draw.pick(if is_blackout { &[5, 30][..] } else { &[5] });
    set_positions_except(&mut world, former, written);
    run_and_note_loss(&mut world, 15, &mut is_told);
    world.hosts[former].boot(seconds(1), &mut world.bus);
    for _ in 0..120 {
        run_and_note_loss(&mut world, 1, &mut is_told);
        if serves(&world.hosts[former]) {
            return Err("the service runs on the forked copy");
        }
    }
    if !is_told {
        return Err("the loss is not reported");
    }

    world.hosts[former].daemon_files.position = Some(written);
    world.run_for(seconds(300), |_| {});
    if !serves(&world.hosts[former]) {
        return Err("a copy that has followed gets no failback");
    }
    Ok(())
}

fn run_and_note_loss(world: &mut World, duration_s: u64, is_told: &mut bool) {
    for _ in 0..duration_s {
        world.run_for(seconds(1), |_| {});
        let mut daemons = world.hosts.iter().filter_map(|host| host.daemon.as_ref());
        *is_told |= daemons.any(|daemon| daemon.status(&world.bus).loss.is_some());
    }
}

fn set_positions_except(world: &mut World, absent: usize, position: u64) {
    for host in world.hosts.iter_mut().filter(|it| it.index != absent) {
        host.daemon_files.position = Some(position);
    }
}

fn serves(host: &Host) -> bool {
    host.steps.serves(Resource::Disk)
}

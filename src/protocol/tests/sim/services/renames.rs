//! Tests renaming a service while it is running on the master.

use super::daemon::Daemon;
use super::host::Host;
use super::plan::Plan;
use super::steps::Resource;
use super::world::{World, seconds};
use crate::runner::effects::Input;
use crate::runner::mutant::{DISABLED, RunnerRule};
use crate::tests::sim::random::Draw;

/// Renames the `disk` service to `new_name`, while its `stop` fails for `busy_s` seconds.
///
/// Returns true if the disk is served in the end, and the renamed service never started on a
/// machine where the old service still held the disk.
fn survives_a_rename(seed: u64, new_name: &str, busy_s: u64) -> bool {
    let mut draw = Draw::new(seed);
    let mut world = World::with_plan(Plan::attended(&mut draw), draw, false);
    world.run_for(seconds(90), |_| {});
    let is_master = |host: &Host| host.daemon.as_ref().is_some_and(Daemon::has_lease);
    let master = world.hosts.iter().position(is_master).unwrap();

    // Rename the service on every machine, and reload.
    for host in &mut world.hosts {
        let disk = host.runner_files.services.remove("disk").unwrap();
        host.runner_files.services.insert(new_name.to_owned(), disk);
        host.steps.resources.starts.clear();
        if let Some(runner) = &mut host.runner {
            runner.handle(Input::Reload, &world.bus);
        }
    }

    // `observe` runs after each event. It checks whether the service has started under its new name
    // while the old service still held the disk.
    let mut was_held: Vec<_> =
        world.hosts.iter().map(|it| it.steps.holds(Resource::Disk)).collect();
    let mut has_started_early = false;
    let mut observe = |hosts: &mut [Host]| {
        for (host, was_held) in hosts.iter_mut().zip(&mut was_held) {
            let starts = std::mem::take(&mut host.steps.resources.starts);
            has_started_early |=
                *was_held && starts.iter().any(|it| it.context.service == new_name);
            *was_held = host.steps.holds(Resource::Disk);
        }
    };

    world.hosts[master].steps.resources.is_busy = busy_s > 0;
    world.run_for(seconds(busy_s), &mut observe);
    world.hosts[master].steps.resources.is_busy = false;
    world.run_for(seconds(120), &mut observe);

    !has_started_early && world.hosts.iter().any(|it| it.steps.serves(Resource::Disk))
}

/// Pairs of a new service name and the number of seconds for which the old `stop` fails. The runner
/// processes services in name order, so one name sorts before `disk` and one after it.
const CASES: [(&str, u64); 4] = [("archive", 0), ("store", 0), ("archive", 40), ("store", 40)];

/// R225
#[test]
fn a_renamed_service_starts_only_when_its_old_step_has_stopped() {
    for (new, busy_s) in CASES {
        for seed in 1..13 {
            assert!(survives_a_rename(seed, new, busy_s), "seed {seed}, {new}, {busy_s} s");
        }

        // `LeftoverFirst` makes the renamed service wait until the step has been stopped under the
        // old name. With that rule disabled, at least one seed must fail.
        DISABLED.set(Some(RunnerRule::LeftoverFirst));
        let is_noticed = (1..13).any(|seed| !survives_a_rename(seed, new, busy_s));
        DISABLED.set(None);
        assert!(is_noticed, "no seed fails with the rule disabled: {new}, {busy_s} s");
    }
}

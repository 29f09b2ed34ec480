//! The simulator of services: three machines with the real election, the real order of stopping, the
//! real record of holders and the real state machine of the runner. Daemons, runners, records,
//! fences and the starts, checks, probes and stops of services fail at random, and the three promises
//! are checked after every event. A quarter of the seeds have no operator: their faults follow a
//! schedule, and [`availability`] judges the outages and interruptions.
//!
//! ```text
//! scenario, schedule ──► host ──┬── daemon    Node, LeaseHolders, Takeover, a job, the fence hook
//!                         │     ├── runner    Machine, its files, its probes
//! oracles, availability ◄─┘     ├── steps     supervisors, and what they have set up
//!                               └── program   a `master` hook, or `quorate run`
//! ```
//!
//! Clocks, the daemon's disk and membership do not fail here; the simulator of the election covers
//! those. `tests/tools/sim/sweep 1..100001 --services` runs many seeds.
//! `SERVICE_SEEDS=7..8 cargo test sim::services::every_seed -- --nocapture` traces one.
//! With `SERVICE_UNATTENDED=1`, only the unattended seeds run.

mod world;
mod host;
mod daemon;
mod runner;
mod steps;
mod program;
mod plan;
mod scenario;
mod schedule;
mod defects;
mod oracles;
mod availability;
mod renames;
mod handovers;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Mutex;
use std::{env, thread};

use super::random::Draw;
use crate::runner::mutant::{DISABLED, RunnerRule};
use availability::Harm;
use plan::Plan;
use world::World;

/// The seeds of every `cargo test`.
const SEEDS: Range<u64> = 1..401;
/// Each mutant has to be noticed within these.
const MUTANT_SEEDS: Range<u64> = 1..3001;

/// What has to have happened, so that the seeds show anything.
const EXPECTED: [&str; 18] = [
    "a call-off",
    "a confirmation",
    "a correction",
    "a failback",
    "a fence",
    "a finished job",
    "a holder that leads again",
    "a lost record",
    "a move that interrupts no service",
    "a reboot",
    "a request to step down",
    "a second try beside a working service",
    "a shared outage",
    "a stop of all machines",
    "a stray unit",
    "a transfer",
    "a transfer to a repaired node",
    "an announced overlap",
];

/// R132, R133, R139, R220
#[test]
fn every_seed_keeps_the_promises_of_services() {
    let seeds = env::var("SERVICE_SEEDS").map_or(SEEDS, |text| {
        let (first, end) = text.split_once("..").expect("SERVICE_SEEDS is FIRST..END");
        first.parse().unwrap()..end.parse().unwrap()
    });
    let Totals { counts, seconds, harm, broken } = sweep(&seeds);
    println!("seeds {seeds:?}: {counts:?}, {:.1} cluster-hours", seconds as f64 / 3600.0);
    println!("{harm}");
    let broken: Vec<_> = broken.iter().map(|(seed, why)| format!("seed {seed}: {why}")).collect();
    assert!(broken.is_empty(), "{} seeds broke a promise:\n{}", broken.len(), broken.join("\n"));
    let missing: Vec<_> = EXPECTED.iter().filter(|it| !counts.contains_key(*it)).collect();
    let is_sample = seeds.count() < 100 || are_only_unattended();
    assert!(missing.is_empty() || is_sample, "no seed had {missing:?}");
}

#[test]
fn every_rule_of_the_runner_is_needed() {
    for &rule in RunnerRule::ALL {
        DISABLED.set(Some(rule));
        let found = MUTANT_SEEDS
            .into_iter()
            .find_map(|seed| World::new(seed, false).run().err().map(|why| (seed, why)));
        DISABLED.set(None);
        let (seed, why) =
            found.unwrap_or_else(|| panic!("no seed notices the absence of {rule:?}"));
        assert_eq!(World::new(seed, false).run(), Ok(()), "seed {seed} fails with {rule:?} too");
        println!("without {rule:?}, seed {seed}: {why}");
    }
}

fn are_only_unattended() -> bool {
    env::var_os("SERVICE_UNATTENDED").is_some()
}

#[derive(Default)]
struct Totals {
    counts: BTreeMap<&'static str, u64>,
    seconds: u64,
    harm: Harm,
    broken: BTreeMap<u64, String>,
}

/// Runs `seeds` on all cores.
fn sweep(seeds: &Range<u64>) -> Totals {
    let remaining = Mutex::new(seeds.clone());
    let next = || remaining.lock().unwrap().next();
    let totals = Mutex::new(Totals::default());
    let work = || {
        while let Some(seed) = next() {
            if are_only_unattended() && !Plan::draw(&mut Draw::new(seed)).is_unattended {
                continue;
            }
            let mut world = World::new(seed, seeds.end - seeds.start == 1);
            let verdict = world.run();
            let mut totals = totals.lock().unwrap();
            if let Err(why) = verdict {
                totals.broken.insert(seed, why);
            }
            totals.seconds += world.bus.elapsed().as_secs();
            totals.harm += world.harm();
            for (what, count) in world.bus.counts {
                *totals.counts.entry(what).or_default() += count;
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    totals.into_inner().unwrap()
}

//! A simulator for services. It runs three machines with the production code for these parts: the
//! election, the order in which programs are stopped, the record of holders (the nodes that may not
//! have cleaned up), and the state machine of the service runner.
//!
//! Daemons, runners, writes of records and `fence` hooks fail at random, as do the starts, checks,
//! probes and stops of services. The three guarantees listed in `oracles` are checked after every
//! event.
//!
//! A quarter of the seeds are *unattended*: no operator intervenes, faults follow a schedule, and
//! [`availability`] checks the outages and interruptions.
//!
//! ```text
//! scenario, schedule ──► host ──┬── daemon    Node, Tenants, Takeover, a job, the fence hook
//!                         │     ├── runner    Machine, its files, its probes
//! oracles, availability ◄─┘     ├── steps     supervisors, and what they have set up
//!                               └── program   a `master` hook, or `quorate run`
//! ```
//!
//! Clocks and the daemon's disk do not fail here. The election simulator covers those faults. Only
//! the runs of `edits` change the voters and the timing.
//!
//! - `tests/tools/sim/sweep 1..100001 --services` runs many seeds.
//! - `SERVICE_SEEDS=7..8 cargo test sim::services::every_seed -- --nocapture` traces one seed.
//! - With `SERVICE_UNATTENDED=1`, only the unattended seeds run.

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
mod edits;
mod floors;
mod forks;
mod failed_stops;
mod strays;
mod workers;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Mutex;
use std::{env, thread};

use super::random::Draw;
use crate::runner::mutant::{DISABLED, RunnerRule};
use crate::tests::short_or_long;
use availability::Harm;
use plan::Plan;
use world::World;

/// The seeds that are tried while a rule of the runner is disabled. For each rule, at least one of
/// these seeds must fail.
const MUTANT_SEEDS: Range<u64> = 1..3001;
/// For the rules that few seeds depend on, the first seed that fails without the rule. It is tried
/// first, which saves the search.
const RECORDED_SEEDS: [(RunnerRule, u64); 6] = [
    (RunnerRule::Confirmation, 89),
    (RunnerRule::ConfirmationOnce, 204),
    (RunnerRule::FailedRunLasts, 127),
    (RunnerRule::FailedRunIsStored, 673),
    (RunnerRule::RetryAfterSlowStart, 192),
    (RunnerRule::FailedStopLasts, 208),
];

/// The names of counted events that must each occur in at least one seed. Otherwise the test could
/// pass without ever exercising these cases.
const EXPECTED: [&str; 19] = [
    "a call-off",
    "a confirmation",
    "a correction",
    "a failback",
    "a fence",
    "a finished job",
    "a holder that leads again",
    "a hung runner",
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
    let seeds = env::var("SERVICE_SEEDS").map_or(short_or_long(1..61, 1..401), |text| {
        let (first, end) = text.split_once("..").expect("SERVICE_SEEDS is FIRST..END");
        first.parse().unwrap()..end.parse().unwrap()
    });

    let Totals { counts, seconds, harm, broken } = sweep(&seeds);
    println!("seeds {seeds:?}: {counts:?}, {:.1} cluster-hours", seconds as f64 / 3600.0);
    println!("{harm}");

    let broken: Vec<_> = broken.iter().map(|(seed, why)| format!("seed {seed}: {why}")).collect();
    assert!(broken.is_empty(), "{} seeds broke a promise:\n{}", broken.len(), broken.join("\n"));

    // A small or filtered set of seeds need not cover every expected event.
    let missing: Vec<_> = EXPECTED.iter().filter(|it| !counts.contains_key(*it)).collect();
    let is_sample = seeds.count() < 100 || are_only_unattended();
    assert!(missing.is_empty() || is_sample, "no seed had {missing:?}");
}

/// Checks that some seed fails when a rule of the runner is disabled, and that the same seed passes
/// with the rule.
#[test]
fn every_rule_of_the_runner_is_needed() {
    for &rule in RunnerRule::ALL {
        DISABLED.set(Some(rule));
        let recorded = RECORDED_SEEDS.iter().filter(|(it, _)| *it == rule).map(|(_, seed)| *seed);
        let found = recorded
            .chain(MUTANT_SEEDS)
            .find_map(|seed| World::new(seed, false).run().err().map(|why| (seed, why)));
        DISABLED.set(None);

        let (seed, why) = found.unwrap_or_else(|| panic!("no seed fails with {rule:?} disabled"));
        assert_eq!(World::new(seed, false).run(), Ok(()), "seed {seed} fails with {rule:?} too");
        println!("without {rule:?}, seed {seed}: {why}");
    }
}

fn are_only_unattended() -> bool {
    env::var_os("SERVICE_UNATTENDED").is_some()
}

/// The combined results of all seeds of a sweep.
#[derive(Default)]
struct Totals {
    /// How often each counted event occurred.
    counts: BTreeMap<&'static str, u64>,
    /// The total simulated time.
    seconds: u64,
    harm: Harm,
    /// The violation found in each failing seed.
    broken: BTreeMap<u64, String>,
}

/// Runs `seeds` on all cores.
fn sweep(seeds: &Range<u64>) -> Totals {
    let remaining = Mutex::new(seeds.clone());
    let next = || remaining.lock().unwrap().next();
    let totals = Mutex::new(Totals::default());

    // Each thread takes seeds from `remaining`, and adds its results to `totals`.
    let work = || {
        while let Some(seed) = next() {
            if are_only_unattended() && !Plan::draw(&mut Draw::new(seed)).is_unattended {
                continue;
            }

            let is_traced = seeds.end - seeds.start == 1;
            let mut world = World::new(seed, is_traced);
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

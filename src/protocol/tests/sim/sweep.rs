//! Runs the simulator on many seeds, and checks the combined results.
//!
//! A sweep continues after a failing seed. It lists the failing seeds for each invariant, and
//! reports the first one in detail.

use core::ops::Range;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{env, fs, thread};

use super::random::Draw;
use crate::tests::short_or_long;
use crate::tests::sim::counters::Counters;
use crate::tests::sim::plan::Plan;
use crate::tests::sim::replay::{Verdict, report, seed_verdict, seeds_or};
use crate::tests::sim::run::run_seed;
use crate::tests::sim::trace::Detail;

/// The number of seeds between two progress messages.
const PROGRESS_INTERVAL: u64 = 10_000;
/// A sweep of at least this many seeds must trigger every kind of event that the simulator counts,
/// or it fails.
const COVERAGE_SEEDS_MIN: usize = 1_000;

/// Maps each violated invariant to the seeds that violate it.
type Violations = BTreeMap<String, BTreeSet<u64>>;

/// Returns the seeds that `SIM_SEEDS` selects, or else the default range.
fn selected_seeds() -> Range<u64> {
    seeds_or(short_or_long(1..301, 1..3_001))
}

/// Whether an environment variable excludes `seed` from the sweep. `SIM_COPIES` limits the sweep to
/// runs in which machines are copied, `SIM_OPERATORS` to runs with operators, and `SIM_NAT` to runs
/// with a NAT.
fn is_left_out(seed: u64) -> bool {
    let plan = || Plan::draw(&mut Draw::new(seed));
    let is_set = |variable: &str| env::var_os(variable).is_some();

    (is_set("SIM_COPIES") && !plan().has_copies)
        || (is_set("SIM_OPERATORS") && !plan().is_operated)
        || (is_set("SIM_NAT") && plan().behind_nat.is_empty())
}

/// The combined results of all seeds that have run.
#[derive(Default)]
struct Totals {
    counters: Counters,
    violations: Violations,
}

impl Totals {
    /// Adds the result of one seed.
    fn add(&mut self, seed: u64, verdict: Verdict) {
        match verdict {
            Verdict::Held(counters) => self.counters.merge(&counters),
            Verdict::Broken(broken) => {
                let invariant = format!("{} {}", broken.promise, broken.sentence);
                self.violations.entry(invariant).or_default().insert(seed);
            }
            Verdict::Panicked(message) => {
                self.violations.entry(format!("panic: {message}")).or_default().insert(seed);
            }
        }
    }
}

/// Runs `seeds` on all cores, and returns the combined results.
fn sweep(seeds: Range<u64>) -> Totals {
    let next = AtomicU64::new(seeds.start);
    let totals = Mutex::new(Totals::default());

    // Each worker takes the next unused seed until none is left.
    let work = || {
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end {
                return;
            }
            if is_left_out(seed) {
                continue;
            }

            let verdict = seed_verdict(seed, None);
            let mut totals = totals.lock().expect("no worker panics");
            totals.add(seed, verdict);

            if seed.is_multiple_of(PROGRESS_INTERVAL) && env::var_os("SIM_SEEDS").is_some() {
                println!("at seed {seed}, {} sentences broken", totals.violations.len());
            }
        }
    };

    let workers = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| {
        for _ in 0..workers {
            scope.spawn(work);
        }
    });
    totals.into_inner().expect("no worker panics")
}

/// F10, F68
#[test]
fn every_seed_keeps_every_promise() {
    let seeds = selected_seeds();
    let Totals { counters, violations } = sweep(seeds.clone());
    println!("{counters}");

    let count = seeds.clone().filter(|seed| !is_left_out(*seed)).count();
    let failed: BTreeSet<u64> = violations.values().flatten().copied().collect();
    let hours = counters.lived.as_secs_f64() / 3600.0;
    println!("sweep {seeds:?}: {count} seeds, {} broken, {hours:.3} cluster-hours", failed.len());

    if let Some(first) = violations.values().flatten().min() {
        for (sentence, seeds) in &violations {
            println!(
                "{sentence}: {} seeds, {:?}",
                seeds.len(),
                seeds.iter().take(12).collect::<Vec<_>>()
            );
        }
        panic!("some seeds violated an invariant; the first:\n{}", report(*first, None));
    }

    // Require that every kind of event that the simulator counts has occurred in at least one run.
    // Skip this check if the sweep had too few seeds, or left some of them out.
    let is_whole = count >= COVERAGE_SEEDS_MIN && count == seeds.count();
    let missing = if is_whole { counters.missing() } else { Vec::new() };
    assert!(missing.is_empty(), "no seed exercised these events: {missing:?}");
}

/// Returns one line for each seed, with the number of lines in its trace and the hash of the trace.
fn hashes(seeds: impl Iterator<Item = u64>) -> String {
    let line = |seed| {
        let (lines, hash) = run_seed(seed, None, Detail::Kept).trace.digest();
        format!("{seed} {lines} {hash:016x}\n")
    };
    seeds.map(line).collect()
}

/// Checks that a run is deterministic.
///
/// This test can also compare two builds. With `SIM_HASHES=FILE` and `SIM_SEEDS=1..3001`, it writes
/// its trace hashes to the file if that does not exist yet. Otherwise it compares its hashes with
/// those in the file.
#[test]
fn the_same_seed_produces_the_same_trace() {
    let sample = || hashes([3, 5, 8].into_iter());
    assert_eq!(sample(), sample());

    // Different seeds must give different traces. Each line from `hashes` begins with the seed, so
    // strip that before comparing.
    let digest = |seed: u64| {
        let line = hashes(seed..seed + 1);
        let (_seed, digest) = line.split_once(' ').unwrap();
        digest.to_owned()
    };
    assert_ne!(digest(3), digest(5));

    let Ok(file) = env::var("SIM_HASHES") else { return };
    let current = hashes(selected_seeds());
    match fs::read_to_string(&file) {
        Ok(stored) => {
            let first_difference = stored.lines().zip(current.lines()).find(|(was, is)| was != is);
            assert_eq!(first_difference, None, "{file}: runs have changed");
            assert_eq!(stored.len(), current.len(), "{file}: the file was written for other seeds");
        }
        // There is no file yet, so this is the first run.
        Err(_) => fs::write(&file, current).unwrap(),
    }
}

//! Mutation tests for the simulator: each safeguard is switched off in turn, and some oracle must
//! detect that within a fixed number of seeds.
//!
//! This shows that the fault generators are strong enough. It does not prove that a rule is
//! correct.
//!
//! A *mutant* is the protocol without one safeguard, and a run that detects it *kills* it.
//! `killers.txt` records the seed that killed each mutant, so that `cargo test` need not search.
//! `MUTANTS_SEARCH=1 cargo test sim::mutants -- --nocapture` searches from seed 1, prints how many
//! seeds each mutant needs, and rewrites that file. `SIM_MUTANT=Name` selects a single mutant.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Mutex;
use std::{env, fs, thread};

use super::random::Draw;
use crate::mutant::Rule;
use crate::tests::sim::missing::Missing;
use crate::tests::sim::plan::Plan;
use crate::tests::sim::replay::{Verdict, missing_as_asked, seed_verdict};
use crate::tests::sim::scripts::{SCRIPTS, Script};

/// The result of the last full search: for each mutant, the seed or script that killed it.
const KILLERS: &str = include_str!("killers.txt");
const KILLERS_PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/sim/killers.txt");

/// The number of seeds within which a mutant must be detected. If it takes more, the fault
/// generators are too weak.
const SEEDS_MAX: u64 = 500;
/// The higher seed limit for mutants that only a rare combination of faults exposes.
const RARE_SEEDS_MAX: u64 = 5_000;

/// Returns the number of seeds within which the absence of this safeguard must be detected.
fn seeds_max(missing: Missing) -> u64 {
    match missing {
        Missing::Rule(
            Rule::NewerDocument
            | Rule::AnswerToQuestion
            | Rule::DriftMargin
            | Rule::LeaseNamedByHeartbeat
            | Rule::VoteWhileStopping
            | Rule::ActivationReserve
            | Rule::TimeoutNowTerm
            | Rule::ExactCopy
            | Rule::IssuedDeadlinesLast
            | Rule::EditOnce,
        )
        | Missing::BootClock
        | Missing::FoundingQuestion
        | Missing::CopyRefusal
        | Missing::RollbackCheck
        | Missing::InstanceCheck
        | Missing::MeetingQuestion
        | Missing::EndNotice
        | Missing::Resumption
        | Missing::StoredExclusion
        | Missing::AncestorCheck
        | Missing::RecoveryTerm
        | Missing::RecoveryQuiet => RARE_SEEDS_MAX,
        Missing::Rule(_) | Missing::Guard | Missing::CrashInspection => SEEDS_MAX,
    }
}

/// The run that detected a mutant.
#[derive(Clone, Debug)]
struct Kill {
    /// The seed's number, or the script's name.
    by: String,
    /// The invariant that was violated, or the panic message.
    oracle: String,
}

/// A cache of whether each seed passes with all safeguards on. It is filled on demand.
#[derive(Default)]
struct Soundness(Mutex<BTreeMap<u64, bool>>);

impl Soundness {
    /// Returns whether `seed` passes with all safeguards on.
    fn passes(&self, seed: u64) -> bool {
        let cached = self.0.lock().expect("no hunter panics").get(&seed).copied();
        cached.unwrap_or_else(|| {
            let is_sound = matches!(seed_verdict(seed, None), Verdict::Held(_));
            self.0.lock().expect("no hunter panics").insert(seed, is_sound);
            is_sound
        })
    }
}

/// Runs `seed` with the `missing` safeguard switched off. Returns a `Kill` if that makes the run
/// fail, which shows that the simulator notices the missing safeguard. The failure counts only if
/// the same seed passes with all safeguards on.
fn try_seed(missing: Missing, seed: u64, soundness: &Soundness) -> Option<Kill> {
    let oracle = match seed_verdict(seed, Some(missing)) {
        Verdict::Held(_) => return None,
        Verdict::Broken(broken) => format!("{} {}", broken.promise, broken.sentence),
        Verdict::Panicked(message) => format!("panic: {message}"),
    };
    soundness.passes(seed).then(|| Kill { by: seed.to_string(), oracle })
}

/// Tries to kill a mutant with its scripted scenario. If it has none, tries the seeds in order from
/// 1.
fn search(missing: Missing, soundness: &Soundness) -> Option<Kill> {
    let targets_mutant = |script: &&Script| missing == script.missing;
    if let Some(script) = SCRIPTS.iter().find(targets_mutant) {
        // The script must fail without the safeguard, and pass with it.
        let message = script.play(Some(missing)).err()?;
        script.play(None).ok()?;
        // Keep only the start of the failure message, without the details of the run.
        let oracle = message.split(['\n', ':']).next().unwrap_or_default().to_owned();
        return Some(Kill { by: format!("script {}", script.name), oracle });
    }

    let matters = |seed: &u64| missing.matters_in(&Plan::draw(&mut Draw::new(*seed)));
    let mut seeds = (1..=seeds_max(missing)).filter(matters);
    seeds.find_map(|seed| try_seed(missing, seed, soundness))
}

/// Reruns the seed that `killers.txt` lists for this mutant. Returns `None` if no seed is listed,
/// if the seed exceeds `seeds_max`, or if the run does not detect the missing safeguard.
fn recall(missing: Missing, soundness: &Soundness) -> Option<Kill> {
    // A row begins with the mutant's name, followed by the seed.
    let row = KILLERS.lines().find_map(|line| {
        let (name, rest) = line.split_once(char::is_whitespace)?;
        (name == missing.to_string()).then(|| rest.trim_start())
    })?;
    let seed = row.split_whitespace().next()?.parse().ok()?;
    let kill = try_seed(missing, seed, soundness)?;
    (seed <= seeds_max(missing)).then_some(kill)
}

/// Tries to kill every mutant, using all cores. The result has `None` for each mutant that
/// survives. With `is_search`, the seeds in `killers.txt` are ignored.
fn hunt(is_search: bool) -> Vec<(Missing, Option<Kill>)> {
    let selected = missing_as_asked();
    let is_selected = |missing: &Missing| selected.is_none_or(|selected| selected == *missing);
    let all: Vec<Missing> = Missing::all().filter(is_selected).collect();
    let pending = Mutex::new(all.into_iter().enumerate());
    let found = Mutex::new(Vec::new());
    let soundness = Soundness::default();

    // Each thread takes mutants from `pending` until none is left, and adds its results to `found`.
    let work = || {
        loop {
            let Some((index, missing)) = pending.lock().expect("no hunter panics").next() else {
                return;
            };
            let recalled = if is_search { None } else { recall(missing, &soundness) };
            let kill = recalled.or_else(|| search(missing, &soundness));
            if is_search {
                println!("{}", row(missing, kill.as_ref()));
            }
            found.lock().expect("no hunter panics").push((index, missing, kill));
        }
    };

    let threads = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(work);
        }
    });

    // Restore the original order, which the threads have mixed up.
    let mut found = found.into_inner().expect("no hunter panics");
    found.sort_by_key(|(index, ..)| *index);
    found.into_iter().map(|(_, missing, kill)| (missing, kill)).collect()
}

/// Formats one line of `killers.txt`.
fn row(missing: Missing, kill: Option<&Kill>) -> String {
    let limit = seeds_max(missing);
    match kill {
        Some(kill) => format!("{missing:<22} {:>22}  {limit:>6}  {}", kill.by, kill.oracle),
        None => format!("{missing:<22} {:>22}  {limit:>6}  SURVIVES", "-"),
    }
}

#[test]
fn every_mutant_is_detected_within_its_seed_limit() {
    let is_search = env::var_os("MUTANTS_SEARCH").is_some();
    let mut table = String::new();
    let mut survivors = Vec::new();
    writeln!(table, "{:<22} {:>22}  {:>6}  noticed by", "missing", "seeds", "limit").unwrap();

    for (missing, kill) in hunt(is_search) {
        writeln!(table, "{}", row(missing, kill.as_ref())).unwrap();
        if kill.is_none() {
            survivors.push(missing.to_string());
        }
    }

    println!("{table}");
    if is_search && missing_as_asked().is_none() {
        fs::write(KILLERS_PATH, &table).expect("the table can be written");
    }

    assert!(survivors.is_empty(), "no oracle detects these mutants: {survivors:?}");
}

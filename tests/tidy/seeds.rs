//! Checks that every simulator test with a fixed seed also runs that seed under a *mutant*, which
//! is the program with one rule disabled.
//!
//! Such a test relies on its seed to produce a certain scenario. If the simulator's random draws
//! change, the seed produces another scenario, and the test passes without testing anything. The
//! mutant guards against that: it must fail in the intended scenario, so if it passes, the scenario
//! is gone.
//!
//! The check recognizes only the usual ways to write a seed. It misses a seed that is defined as a
//! constant.

use regex_lite::Regex;

use super::source::test_files;

/// The crates that have simulators.
const FOLDERS: [&str; 2] = ["src/protocol/", "src/alerting/"];
/// Regular expressions that match the use of a literal seed, or of a list of literal seeds.
const PINS: [&str; 4] = [
    r"(run_seed|seed_verdict)\(\s*\d",
    r"World::new\([\d_]+, (true|false)\)",
    r"for seed in \[",
    r"\d\](\s*\.into_iter\(\))?\s*\.\w+\(\|seed\|",
];
/// Code fragments which show that a function runs the simulator with a rule disabled.
const MUTANTS: [&str; 4] = ["shows(", "misses(", "DISABLED.set(Some(", "Some(Missing::"];

#[test]
fn every_pinned_seed_is_also_run_under_a_mutant() {
    let mut problems = Vec::new();
    for source in test_files() {
        if FOLDERS.iter().any(|folder| source.path.starts_with(folder)) {
            for name in functions_with_bare_seeds(&source.code()) {
                problems.push(format!("{}: {name}", source.path));
            }
        }
    }

    assert!(
        problems.is_empty(),
        "replace the fixed seed by a script, or also run it under a mutant:\n{}",
        problems.join("\n")
    );
}

#[test]
fn a_fixed_seed_without_a_mutant_is_found_in_every_usual_form() {
    let code = "
        fn a() { law::run_seed(55); }
        fn b() { World::new(18_092, false).run(); }
        fn c() { for seed in [1, 2] { run_seed(seed); } }
        fn d() { [1, 2].into_iter().for_each(|seed| _ = run_seed(seed)); }
        fn proven() { shows(&[MonitorRule::Retry], || _ = law::run_seed(55)); }
        fn sweep() { for seed in 1..9 { run_seed(seed); } }
    ";

    assert_eq!(functions_with_bare_seeds(code), ["a", "b", "c", "d"]);
}

/// Returns the names of the functions in `code` that use a literal seed, but no mutant.
fn functions_with_bare_seeds(code: &str) -> Vec<&str> {
    let pin = Regex::new(&PINS.join("|")).expect("the patterns are valid");
    // Splitting at `fn` gives one piece per function, which begins with its name.
    code.split("fn ")
        .filter(|function| pin.is_match(function))
        .filter(|function| !MUTANTS.iter().any(|mutant| function.contains(mutant)))
        .filter_map(|function| function.split('(').next())
        .collect()
}

//! Runs a seed or a recorded script, and turns the outcome into a readable report.
//!
//! Seeds normally run without a trace. Runs are deterministic, so a failing seed is simply run
//! again with tracing on.

use std::env;
use std::fmt::Write as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

use crate::tests::sim::counters::Counters;
use crate::tests::sim::missing::Missing;
use crate::tests::sim::run::run_seed;
use crate::tests::sim::script::{self, Script};
use crate::tests::sim::trace::Detail;
use crate::tests::sim::world::{Broken, World};

/// The outcome of one run.
pub(crate) enum Verdict {
    /// All invariants held.
    Held(Box<Counters>),
    /// An invariant was violated.
    Broken(Broken),
    /// The run panicked with this message, typically at an assertion in the protocol.
    Panicked(String),
}

/// Runs one seed without a trace, and returns its outcome.
pub(crate) fn seed_verdict(seed: u64, missing: Option<Missing>) -> Verdict {
    verdict_of(|| run_seed(seed, missing, Detail::Silent))
}

/// Calls `run`, catches any panic, and returns the outcome.
fn verdict_of(run: impl FnOnce() -> World) -> Verdict {
    match catch_unwind(AssertUnwindSafe(run)) {
        Ok(world) => match world.broken {
            Some(broken) => Verdict::Broken(broken),
            None => Verdict::Held(Box::new(world.counters)),
        },
        Err(cause) => Verdict::Panicked(words_of(&*cause)),
    }
}

impl Verdict {
    /// Returns the violated invariant or the first line of the panic, without the details that
    /// differ between runs.
    fn sentence(&self) -> Option<String> {
        match self {
            Self::Held(_) => None,
            Self::Broken(broken) => Some(format!("{} {}", broken.promise, broken.sentence)),
            Self::Panicked(message) => Some(format!("panic: {}", message.lines().next()?)),
        }
    }

    /// Returns a full description of the outcome.
    fn description(&self) -> String {
        match self {
            Self::Held(_) => "every sentence holds".to_owned(),
            Self::Broken(broken) => format!(
                "at {}: {} does not hold: {}: {}",
                broken.at, broken.promise, broken.sentence, broken.detail
            ),
            Self::Panicked(message) => format!("panic: {message}"),
        }
    }
}

/// Returns the message in the payload of a panic.
pub(crate) fn words_of(cause: &(dyn std::any::Any + Send)) -> String {
    let text = cause.downcast_ref::<String>().map(String::as_str);
    text.or(cause.downcast_ref::<&str>().copied()).unwrap_or("without a word").to_owned()
}

/// Reruns a failing seed with tracing, and returns a report for the developer. Also writes the
/// script of the run to a file.
pub(crate) fn report(seed: u64, missing: Option<Missing>) -> String {
    // `verdict_of` returns only the verdict, so the closure stores the trace and the script in
    // these variables. Both stay empty if the run panics.
    let mut last_trace_lines = Vec::new();
    let mut recorded_script = None;
    let verdict = verdict_of(|| {
        let world = run_seed(seed, missing, Detail::Kept);
        last_trace_lines.extend(world.trace.last().cloned());
        recorded_script = Some(Script::of(seed, &world));
        world
    });

    let mut report = String::new();
    let write = |report: &mut String| -> std::fmt::Result {
        for line in &last_trace_lines {
            writeln!(report, "  {line}")?;
        }
        writeln!(report, "seed {seed}, {}", verdict.description())?;
        let mutant = missing.map(|missing| format!("SIM_MUTANT={missing} ")).unwrap_or_default();
        writeln!(report, "again: SIM_SEED={seed} {mutant}cargo test sim::replay -- --nocapture")?;
        if let Some(script) = &recorded_script {
            let file = script_file(&format!("seed-{seed}.sim"));
            write_file(&file, &script::with_verdict(script, &verdict.description()));
            writeln!(report, "or: SIM_FILE={} SIM_REDUCE=1 with the same", file.display())?;
        }
        Ok(())
    };

    write(&mut report).expect("writing to a String cannot fail");
    report
}

/// Returns the path of the file `name` in `target/tmp`, and creates that directory if necessary.
fn script_file(name: &str) -> PathBuf {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../target/tmp");
    std::fs::create_dir_all(&folder).unwrap();
    folder.canonicalize().unwrap().join(name)
}

fn write_file(file: &Path, text: &str) {
    std::fs::write(file, text).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
}

/// Replays the script in `file`. If the run fails and `SIM_REDUCE` is set, also writes a minimized
/// script to the same path with `.small` appended.
fn replay_file(file: &str, detail: Detail) {
    let text = std::fs::read_to_string(file).unwrap_or_else(|error| panic!("{file}: {error}"));
    let script = Script::parse(&text).unwrap_or_else(|why| panic!("{file}: {why}"));

    let verdict = verdict_of(|| script.run(detail));
    let Some(sentence) = verdict.sentence() else {
        println!("{file}: every sentence holds");
        return;
    };

    if env::var_os("SIM_REDUCE").is_some() {
        // Minimize the script by removing every fault that is not needed to make it fail in the
        // same way.
        let replayed = |script: &Script| verdict_of(|| script.run(Detail::Silent));
        let small =
            script.reduced(|script| replayed(script).sentence().as_ref() == Some(&sentence));
        let to = format!("{file}.small");
        write_file(Path::new(&to), &script::with_verdict(&small, &replayed(&small).description()));
        println!("{} strikes of {} are enough: {to}", small.strikes.len(), script.strikes.len());
    }

    panic!("{file}: {}", verdict.description());
}

/// Parses the environment variable `name` as a number, if it is set.
fn number(name: &str) -> Option<u64> {
    let text = env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name}={text} is not a number")))
}

/// Returns the safeguard that `SIM_MUTANT` asks to switch off, if that variable is set.
pub(crate) fn missing_as_asked() -> Option<Missing> {
    let name = env::var("SIM_MUTANT").ok()?;
    let missing = Missing::named(&name);
    let names = || Missing::all().map(|missing| missing.to_string()).collect::<Vec<_>>();
    Some(missing.unwrap_or_else(|| panic!("SIM_MUTANT={name} is none of {:?}", names())))
}

/// Returns the range of seeds in `SIM_SEEDS=from..to`, or `default` if that variable is not set.
pub(crate) fn seeds_or(default: core::ops::Range<u64>) -> core::ops::Range<u64> {
    let Ok(text) = env::var("SIM_SEEDS") else { return default };
    let parsed =
        text.split_once("..").and_then(|(from, to)| Some(from.parse().ok()?..to.parse().ok()?));
    parsed.unwrap_or_else(|| panic!("SIM_SEEDS={text} is not of the form 1..1000"))
}

/// Replays one run: `SIM_SEED=N cargo test sim::replay -- --nocapture`.
///
/// `SIM_MUTANT=Rule` switches a rule off, and `SIM_VERBOSE=1` prints the trace. `SIM_FILE=F`
/// replays a script instead of a seed, and `SIM_REDUCE=1` then minimizes that script.
#[test]
fn one_seed_can_be_replayed() {
    let is_verbose = env::var_os("SIM_VERBOSE").is_some();
    if let Ok(file) = env::var("SIM_FILE") {
        return replay_file(&file, if is_verbose { Detail::Printed } else { Detail::Silent });
    }

    let seed = number("SIM_SEED").unwrap_or(1);
    let missing = missing_as_asked();
    if is_verbose {
        let world = run_seed(seed, missing, Detail::Printed);
        assert_eq!(world.broken, None, "seed {seed}");
        return;
    }

    match seed_verdict(seed, missing) {
        Verdict::Held(counters) => println!("seed {seed} holds:\n{counters}"),
        Verdict::Broken(_) | Verdict::Panicked(_) => panic!("\n{}", report(seed, missing)),
    }
}

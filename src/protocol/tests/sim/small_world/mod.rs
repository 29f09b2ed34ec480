//! An exhaustive search ("the small world") of all that can happen to three nodes in a short time.
//! Whereas the random simulator samples one execution per seed, this search visits every execution
//! within its bounds.
//!
//! # Deviations
//!
//! The search reuses the simulator's nodes, hook supervisors, disks and oracles (invariant checks),
//! but nothing is random. In the default execution, events happen in the order in which they became
//! due. When no event is due, time advances to the next timer of a node or a supervisor.
//!
//! Every other execution differs from the default by *deviations*: a delayed, lost or duplicated
//! message, a late tick, a slow or failed write, a killed or paused daemon, a power loss, a cut
//! link, an edit of cluster.yaml, or a handover. A search visits **every** execution up to a given
//! number of deviations, heartbeat intervals and new terms.
//!
//! Ending a deviation does not count as another deviation. At any later time, a delayed message may
//! arrive, a daemon may restart or resume, links may be repaired, and a slow write may finish. A
//! delayed message that never arrives models a lost message.
//!
//! # Simplifications
//!
//! The random simulator varies all of the following, but this search does not:
//!
//! - Clocks run at the true rate and never stop.
//! - Random durations take the middle of their range.
//! - Messages arrive instantly, unless a deviation delays them.
//! - Child processes die at the last allowed moment, even if their daemon was killed.
//! - A link fails only right before a tick of one of its two nodes.
//! - Daemons restart or resume, and links are repaired, only while no event is due.
//! - There is at most one edit and one handover.
//! - There are three voters, and failback is off.
//!
//! # Running
//!
//! `cargo test small_world` takes seconds, and with `LONG_RUNS=1` a minute. With `-- --nocapture` it
//! prints counts and traces. This command searches further:
//!
//! ```text
//! MODEL_DEVIATIONS=3 MODEL_BEATS=7 cargo test --profile sweep small_world::custom -- --nocapture
//! ```
//!
//! It also accepts `MODEL_KINDS=Link,Death`, `MODEL_TERMS`, `MODEL_STATES`, `MODEL_MUTANT=Rule`,
//! and `MODEL_ROOT=settled` or `founded`. A state that allows further deviations is stored in full
//! (about 12 KB). Every other state takes 40 bytes.

mod moves;
mod search;
mod state;

use std::env;

use crate::mutant::Rule;
use crate::tests::short_or_long;
use crate::tests::sim::small_world::moves::{Kind, Move};
use crate::tests::sim::small_world::search::{Bounds, Report, search, trace_of};
use crate::tests::sim::small_world::state::Small;
use crate::types::Term;

/// The two searches that every `cargo test` runs, one from a newly founded cluster and one from a
/// settled one. Each injects one fault of any kind, in executions of up to 8 or 9 heartbeat
/// intervals.
const ONE_DEVIATION: [(Root, Bounds); 2] =
    [(Root::Founded, bounds(1, 8, &Kind::ALL)), (Root::Settled, bounds(1, 9, &Kind::ALL))];
/// The two searches with two deviations (faults or operator requests) per execution. To stay fast,
/// each allows only two kinds of deviation, and lasts at most 4 or 5 heartbeat intervals. The second
/// search needs `LONG_RUNS`.
const TWO_DEVIATIONS: [(Root, Bounds); 2] = [
    (Root::Settled, bounds(2, 4, &[Kind::Wish, Kind::Death])),
    (Root::Settled, bounds(2, 5, &[Kind::Link, Kind::Death])),
];
/// Mutation tests: each entry is a protocol rule to disable, and a search that must then find a
/// violation. The searches with two deviations need `LONG_RUNS`.
///
/// The rules that are not listed are left to the random simulator. Some of them cannot be tested
/// here, because they need an edit of the timing, a liveness oracle, or finer time steps.
const MUTANTS: [(Rule, Root, Bounds); 11] = [
    (Rule::DurableVote, Root::Founded, bounds(0, 8, &Kind::ALL)),
    (Rule::Restamp, Root::Founded, bounds(0, 8, &Kind::ALL)),
    (Rule::OneVotePerTerm, Root::Founded, bounds(1, 8, &Kind::ALL)),
    (Rule::PositionCheck, Root::Founded, bounds(1, 8, &Kind::ALL)),
    (Rule::FetchTerm, Root::Founded, bounds(1, 8, &Kind::ALL)),
    (Rule::PromiseBinds, Root::Settled, bounds(1, 9, &Kind::ALL)),
    (Rule::FinalRelease, Root::Settled, bounds(1, 9, &Kind::ALL)),
    (Rule::StopBeforeRelease, Root::Settled, bounds(1, 9, &Kind::ALL)),
    (Rule::StopBeforeExpiry, Root::Settled, bounds(1, 9, &Kind::ALL)),
    (Rule::QuietPeriod, Root::Settled, bounds(2, 5, &[Kind::Link, Kind::Death])),
    (Rule::LeaseFromSend, Root::Settled, bounds(2, 6, &[Kind::Link, Kind::Mail])),
];

/// Returns the bounds of a search with at most `deviations` deviations of the given `kinds`, in
/// executions that last at most `beats` heartbeat intervals.
const fn bounds(deviations: usize, beats: u32, kinds: &'static [Kind]) -> Bounds {
    Bounds { deviations, kinds, beats, terms: 3, states: 2_000_000, progress: 0 }
}

/// The initial state of a search.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Root {
    /// The cluster has just been created, and its daemons are starting.
    Founded,
    /// The preferred node is acting as master, and everything is committed.
    Settled,
}

impl Root {
    /// Builds the initial state, with the protocol rule `rule` disabled if one is given.
    fn build(self, rule: Option<Rule>) -> Small {
        match self {
            Self::Founded => Small::founded(rule),
            Self::Settled => settled(rule),
        }
    }
}

/// Returns a cluster in which the preferred node is acting as master and everything is committed.
fn settled(rule: Option<Rule>) -> Small {
    let mut small = Small::founded(rule);
    let is_settled = |small: &Small| small.acting().is_some() && small.queue.is_empty();
    while !is_settled(&small) && small.broken.is_none() {
        let next = if small.queue.is_empty() { Move::Pass } else { Move::Next };
        small.make(next);
    }
    small
}

/// Returns the number in the environment variable `name`, or `default` if the variable is not set.
fn number_or(name: &str, default: usize) -> usize {
    let Ok(text) = env::var(name) else { return default };
    text.parse().unwrap_or_else(|_| panic!("{name}={text} is not a number"))
}

/// Runs `searches`, and asserts that each one completes without a violation.
///
/// Together they must visit at least `states_min` distinct states, and must reach a second master,
/// a released lease and a committed edit. This guards against a change that accidentally shrinks
/// the state space.
fn assert_holds(searches: &[(Root, Bounds)], states_min: usize) {
    let mut combined = Report::default();
    for (origin, bounds) in searches {
        let root = origin.build(None);
        let report = search(&root, *bounds);
        println!("{origin:?}, {bounds:?}:\n  {report}");

        if let Some(violation) = &report.violation {
            panic!("{}", trace_of(&root, violation));
        }
        assert!(report.is_complete, "the state limit was reached: {bounds:?} {report}");
        combined.absorb(&report);
    }

    assert!(combined.total() >= states_min, "{combined:?}");
    assert!(
        combined.activations >= 2 && combined.latest_term >= Term(2),
        "no second master: {combined:?}"
    );
    assert!(
        combined.releases > 0 && combined.edits > 0,
        "no release or no edit occurred: {combined:?}"
    );
}

#[test]
fn no_single_deviation_violates_an_invariant() {
    assert_holds(&ONE_DEVIATION, 120_000);
}

#[test]
fn no_pair_of_deviations_violates_an_invariant() {
    let searches = short_or_long(&TWO_DEVIATIONS[..1], &TWO_DEVIATIONS);
    assert_holds(searches, short_or_long(180_000, 500_000));
}

#[test]
fn the_search_finds_a_violation_for_each_disabled_rule() {
    let mut survivors = Vec::new();
    for (rule, origin, bounds) in MUTANTS {
        if bounds.deviations > short_or_long(1, 2) {
            continue;
        }

        let root = origin.build(Some(rule));
        let report = search(&root, bounds);
        let Some(violation) = &report.violation else {
            survivors.push(rule);
            continue;
        };

        // `states` has one entry for zero deviations, one for a single deviation, and so on. The
        // last index is therefore the number of deviations that it took to find the violation.
        let spent = report.states.len() - 1;
        println!("==== without {rule:?}: {spent} deviations, found after {} moves", report.moves);
        println!("{}", trace_of(&root, violation));
    }

    assert!(survivors.is_empty(), "no violation was found without these rules: {survivors:?}");
}

/// Returns the kinds of deviations that `MODEL_KINDS` lists (for example `Link,Death`), or all
/// kinds if the variable is not set.
fn kinds_from_env() -> &'static [Kind] {
    let Ok(text) = env::var("MODEL_KINDS") else { return &Kind::ALL };
    let parse = |name: &str| Kind::ALL.into_iter().find(|kind| format!("{kind:?}") == name);
    let kinds: Option<Vec<Kind>> = text.split(',').map(parse).collect();
    let kinds = kinds.unwrap_or_else(|| panic!("MODEL_KINDS={text}: known are {:?}", Kind::ALL));

    // `Bounds` needs a static slice, because it is also used in constants.
    kinds.leak()
}

#[test]
fn custom_search_with_bounds_from_the_environment_finds_no_violation() {
    let text = env::var("MODEL_MUTANT").ok();
    let rule = text.map(|text| {
        let found = Rule::ALL.iter().copied().find(|rule| format!("{rule:?}") == text);
        found.unwrap_or_else(|| panic!("MODEL_MUTANT={text} is none of {:?}", Rule::ALL))
    });

    let is_founding = env::var("MODEL_ROOT").is_ok_and(|root| root == "founded");
    let root = if is_founding { Root::Founded } else { Root::Settled }.build(rule);
    let bounds = Bounds {
        deviations: number_or("MODEL_DEVIATIONS", 0),
        kinds: kinds_from_env(),
        beats: u32::try_from(number_or("MODEL_BEATS", 8)).expect("a short time"),
        terms: number_or("MODEL_TERMS", 3) as u64,
        states: number_or("MODEL_STATES", 4_000_000),
        progress: 100_000,
    };

    let report = search(&root, bounds);
    println!("{bounds:?}\n{report}");
    if let Some(violation) = &report.violation {
        panic!("{}", trace_of(&root, violation));
    }
    assert!(report.total() > 1, "{report}");
}

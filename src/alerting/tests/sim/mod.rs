//! The monitoring simulator. It runs the real monitoring code against simulated targets, nodes and
//! providers that fail at random.
//!
//! Elections and replication are not simulated here. This simulator assumes the guarantees that the
//! protocol simulator tests: there is one master at a time, and a committed record is never lost.
//!
//! Each submodule with a `run_seed` function is one simulation, and has two tests here. The first
//! test checks the invariants for every seed. The second test disables rules one at a time, and
//! requires that some seed then fails. A rule for which no seed fails is a "survivor".
//!
//! To run many seeds, use `tests/tools/sim/sweep 1..200001 --monitor`. To select seeds, set
//! `MONITOR_SEEDS=7..8` for `cargo test every_seed`.

mod defaults;
pub(crate) mod edits;
mod faults;
mod guarantee;
mod household;
mod law;
mod oracles;
mod pages;
mod replica;
mod sending;
mod stability;
mod stability_oracles;
mod warnings;
pub(crate) mod watching;
mod watching_faults;
pub(crate) mod world;

use std::env;
use std::ops::Range;
use std::panic::catch_unwind;

use crate::mutant::{DISABLED, MonitorRule};

/// The seeds of a long run, and those among which a disabled rule must be detected.
const SEEDS: Range<u64> = 1..501;
/// The seeds of a plain `cargo test`.
const FIRST_SEEDS: Range<u64> = 1..61;

/// Runs `scene` with `rule` disabled, and returns whether it panics.
pub(crate) fn misses(rule: MonitorRule, scene: fn()) -> bool {
    DISABLED.set(Some(rule));
    let outcome = catch_unwind(scene);
    DISABLED.set(None);
    outcome.is_err()
}

/// Returns the range of seeds from `MONITOR_SEEDS`, or the default range. That range is long if the
/// variable `LONG_RUNS` is set, as in `.ci/run lab`.
fn seeds() -> Range<u64> {
    let default = if env::var_os("LONG_RUNS").is_some() { SEEDS } else { FIRST_SEEDS };
    env::var("MONITOR_SEEDS").map_or(default, |text| {
        let (first, end) = text.split_once("..").expect("MONITOR_SEEDS is FIRST..END");
        first.parse().unwrap()..end.parse().unwrap()
    })
}

/// Calls `run_seed` for every seed, and fails if any seed panics. Prints the totals of the counters
/// that `run_seed` returns, each with its label from `counted`.
fn sweep<const N: usize>(run_seed: fn(u64) -> [usize; N], counted: [&str; N]) {
    let mut totals = [0; N];
    let mut broken = Vec::new();
    world::SECONDS.set(0);

    for seed in seeds() {
        match catch_unwind(|| run_seed(seed)) {
            Ok(counts) => totals.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count),
            Err(_) => {
                println!("that was seed {seed}");
                broken.push(seed);
            }
        }
    }

    let sums: Vec<_> = totals.iter().zip(counted).map(|(sum, it)| format!("{sum} {it}")).collect();
    let hours = world::SECONDS.get() as f64 / 3600.0;
    println!("seeds {:?}: {}, {hours:.1} cluster-hours", seeds(), sums.join(", "));

    assert!(broken.is_empty(), "{} seeds broke an invariant: {broken:?}", broken.len());
    // A counter that stays zero over at least 100 seeds means that the simulation never reaches
    // that situation.
    assert!(!totals.contains(&0) || seeds().count() < 100, "a counted event never occurred");
}

/// M13, M14, M16
#[test]
fn every_seed_keeps_verdicts_times_and_identities_stable() {
    let counted = [
        "incidents",
        "edits",
        "s under a master with a wrong clock",
        "s shown as unknown beside a master",
        "s of uptime counted",
    ];
    sweep(|seed| stability::run_seed(seed).map(|count| count as usize), counted);
}

#[test]
fn random_faults_detect_each_disabled_stability_rule() {
    let rules = [
        MonitorRule::IsolationNeedsMost,
        MonitorRule::MissingNode,
        MonitorRule::OldIsUnknown,
        MonitorRule::ConfirmedUptime,
        MonitorRule::ClusterTime,
        MonitorRule::Renames,
        MonitorRule::RenameKeepsKeys,
        MonitorRule::BeatsStartAnew,
    ];

    let sweep = || (1..3001).for_each(|seed| _ = stability::run_seed(seed));
    let survivors: Vec<_> = rules.into_iter().filter(|rule| !misses(*rule, sweep)).collect();
    assert_eq!(survivors, []);
}

/// M8, M10, M11, M12
#[test]
fn every_seed_reports_lost_voters_lost_quorums_and_unwatched_checks() {
    sweep(watching_faults::run_seed, ["lost voters", "lost quorums", "unwatched checks"]);
}

#[test]
fn random_faults_detect_each_disabled_self_monitoring_rule() {
    let rules = [
        MonitorRule::SilentVoter,
        MonitorRule::CleanStop,
        MonitorRule::Standby,
        MonitorRule::NoQuorum,
        MonitorRule::OncePerSide,
        MonitorRule::QuorumMemory,
        MonitorRule::UnwatchedCheck,
        MonitorRule::UnseenIsNotUp,
    ];

    let sweep = || SEEDS.for_each(|seed| _ = watching_faults::run_seed(seed));
    let survivors: Vec<_> = rules.into_iter().filter(|rule| !misses(*rule, sweep)).collect();
    assert_eq!(survivors, []);
}

/// M19, M20, M22
#[test]
fn every_seed_keeps_warnings_outages_and_planned_work_apart() {
    let counted = ["warnings", "outages", "of them during a warning", "planned", "overruns"];
    sweep(warnings::run_seed, counted);
}

#[test]
fn random_faults_detect_each_disabled_warning_rule() {
    let rules = [
        MonitorRule::WarningIsUp,
        MonitorRule::WarningMajority,
        MonitorRule::MixedStreak,
        MonitorRule::LaggingFailureIsNoWarning,
        MonitorRule::WarningWaitsForOutage,
        MonitorRule::QuietWarning,
        MonitorRule::RecoveryToWarning,
        MonitorRule::PlannedIncident,
        MonitorRule::Overrun,
    ];

    let sweep = || SEEDS.for_each(|seed| _ = warnings::run_seed(seed));
    let survivors: Vec<_> = rules.into_iter().filter(|rule| !misses(*rule, sweep)).collect();
    assert_eq!(survivors, []);
}

/// M5, M27, M28, N4, N17
#[test]
fn every_seed_reports_new_outages_promptly_and_flapping_only_once() {
    let counted = ["first alerts", "flapping devices", "backlogs", "lost uplinks", "hiccups"];
    sweep(household::run_seed, counted);
}

#[test]
fn random_faults_detect_each_disabled_noise_reduction_rule() {
    let rules = [
        MonitorRule::LimitPerSubject,
        MonitorRule::SlowFlapping,
        MonitorRule::WholeBacklog,
        MonitorRule::ConnectFirst,
        MonitorRule::Uplink,
        MonitorRule::WayOut,
        MonitorRule::NeverReached,
    ];

    let sweep = || SEEDS.for_each(|seed| _ = household::run_seed(seed));
    let survivors: Vec<_> = rules.into_iter().filter(|rule| !misses(*rule, sweep)).collect();
    assert_eq!(survivors, []);
}

/// R255
#[test]
fn every_seed_reports_each_lasting_outage_despite_suppressions() {
    sweep(law::run_seed, ["long outages", "acknowledgements", "edits", "dead uplink targets"]);
}

#[test]
fn random_faults_detect_each_disabled_limit_on_suppressions() {
    let rules = [
        MonitorRule::OneOutage,
        MonitorRule::RecoveryNeedsSuccess,
        MonitorRule::WayOut,
        MonitorRule::AnyAnswer,
        MonitorRule::VotesLast,
    ];

    let sweep = || SEEDS.for_each(|seed| _ = law::run_seed(seed));
    let survivors: Vec<_> = rules.into_iter().filter(|rule| !misses(*rule, sweep)).collect();
    assert_eq!(survivors, []);
}

/// R255, M31
#[test]
fn every_seed_pages_for_each_real_outage_and_for_nothing_else() {
    let mut errors = 0;
    for (index, situation) in pages::SITUATIONS.iter().enumerate() {
        // Distribute the seeds over the situations in round-robin order.
        let own_seeds = seeds().filter(|seed| *seed as usize % pages::SITUATIONS.len() == index);
        let counts = situation.count(own_seeds);
        println!("{}: {counts:?}", situation.name);
        errors += counts.errors();
    }
    assert_eq!(errors, 0, "an outage was missed, or an alert was false");
}

#[test]
fn random_faults_detect_each_disabled_rule_about_probe_evidence() {
    let rules = [
        MonitorRule::FailureAfterReturn,
        MonitorRule::FailingInterval,
        MonitorRule::ProbeAfterReturn,
        MonitorRule::ProbeAfterPlannedWork,
        MonitorRule::OwnAddress,
        MonitorRule::UnservedIsShutOut,
        MonitorRule::OnlyShutOut,
        MonitorRule::ShutOutLasts,
        MonitorRule::SuccessRefutes,
        MonitorRule::RunningIsNotLate,
        MonitorRule::FirstStartCounts,
        MonitorRule::BadLine,
    ];

    let sweep = || {
        for seed in SEEDS {
            assert!(pages::SITUATIONS.iter().all(|it| it.count(seed..seed + 1).errors() == 0));
        }
    };
    let survivors: Vec<_> = rules.into_iter().filter(|rule| !misses(*rule, sweep)).collect();
    assert_eq!(survivors, []);
}

/// M16, M33, M34, M35
#[test]
fn every_seed_tells_each_outage_and_nothing_else_with_the_default_settings() {
    sweep(
        defaults::run_seed,
        ["own machines", "silenced nodes", "bad routes", "lost lines", "other outages", "removals"],
    );
}

#[test]
fn random_faults_detect_each_disabled_rule_about_the_default_settings() {
    let rules = [
        MonitorRule::OwnMachine,
        MonitorRule::BootingMachine,
        MonitorRule::SilencedMachine,
        MonitorRule::LastingPartly,
        MonitorRule::PartlyTogether,
        MonitorRule::PartlyNeedsSuccess,
        MonitorRule::InferredUplink,
        MonitorRule::SeveralSites,
        MonitorRule::SeveralAddresses,
        MonitorRule::LastAddress,
        MonitorRule::RefusalRefutes,
        MonitorRule::SiteRefutes,
        MonitorRule::ContactRefutes,
        MonitorRule::UplinkNeedsRecovery,
        MonitorRule::NearbySite,
        MonitorRule::HistoryReturns,
        MonitorRule::HistoryNeedsTarget,
    ];

    let sweep = || SEEDS.for_each(|seed| _ = defaults::run_seed(seed));
    let survivors: Vec<_> = rules.into_iter().filter(|rule| !misses(*rule, sweep)).collect();
    assert_eq!(survivors, []);
}

/// N1, N2, N8, N9
#[test]
fn every_seed_reports_each_incident_once() {
    sweep(faults::run_seed, ["masters", "incidents", "notices", "marked repetitions"]);
}

/// Disables each listed rule in turn, and expects the simulation to fail for some seed. Only the
/// rules that this simulation's invariants depend on are listed. The scenario tests in the parent
/// module cover all rules.
#[test]
fn random_faults_detect_each_disabled_rule_that_the_invariants_depend_on() {
    let rules = [
        MonitorRule::TwoWitnesses,
        MonitorRule::Dependencies,
        MonitorRule::DependenciesFirst,
        MonitorRule::ErrorIsNoVote,
        MonitorRule::TakeOver,
        MonitorRule::CommitFirst,
        MonitorRule::Resend,
        MonitorRule::MarkRepetition,
        MonitorRule::Recovery,
        MonitorRule::Retry,
        MonitorRule::Silences,
        MonitorRule::AnyVoterSends,
        MonitorRule::LostSender,
        MonitorRule::NoticesApart,
    ];

    let sweep = || SEEDS.for_each(|seed| _ = faults::run_seed(seed));
    let survivors: Vec<_> = rules.into_iter().filter(|rule| !misses(*rule, sweep)).collect();
    assert_eq!(survivors, []);
}

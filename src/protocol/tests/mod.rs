//! Tests of the protocol's guarantees, and the simulator on which they run. The name of each test
//! states what it checks.
//!
//! The guarantees are numbered (P1, P2 and so on). A `Promises:` line above a test lists the
//! guarantees that the test covers, and `tests/tidy` checks that every guarantee is covered.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(clippy::cast_possible_truncation, clippy::wildcard_enum_match_arm, reason = "in tests")]

mod arithmetic;
mod caretaker;
mod data_positions;
mod data_defaults;
mod forks;
mod slow_copies;
mod disks;
mod documents;
mod duplicate_detector;
mod elections;
mod end_causes;
mod failback;
pub(crate) mod failed_runs;
mod failover;
mod failover_obstacles;
mod faulty_peers;
mod fence_target;
pub(crate) mod fitness;
mod founding;
mod handovers;
mod health;
pub(crate) mod holders;
mod issued_deadlines;
mod lagging_data;
mod leases;
pub(crate) mod linearizability;
mod meeting;
mod members;
mod move_causes;
mod one_way_links;
mod placement;
mod sorting;
mod second_chances;
mod shared_failures;
mod policies;
mod preference;
mod recovery;
pub(crate) mod automatic_moves;
pub(crate) mod sim;
pub(crate) mod stop_order;
mod suspended_machines;
mod suspension;
pub(crate) mod test_cluster;
mod topologies;
mod transcripts;
pub(crate) mod undoing;
mod unwritable_master;
mod votes;

/// Returns `long` if the variable `LONG_RUNS` is set, as in `.ci/run lab`. A plain `cargo test` gets
/// `short`.
fn short_or_long<T>(short: T, long: T) -> T {
    if std::env::var_os("LONG_RUNS").is_some() { long } else { short }
}

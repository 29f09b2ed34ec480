//! A deterministic simulator that runs whole clusters in one thread and in virtual time.
//!
//! Each run is derived from one seed and injects random faults. After every event, checker
//! functions (the *oracles*) verify the protocol's invariants. The simulator never sleeps and uses
//! no real clock, disk or socket.
//!
//! ```text
//! seed -> Draw -> Plan -> World --- events ---> Node::step ---> Effects
//!                           |                                      |
//!                   faults -+                     Fact -> oracles, counters, history
//!                 operator -+                          -> lineage (in runs with operators)
//! ```
//!
//! - `cargo test sim` runs a few hundred seeds and every mutant (the protocol with one rule
//!   switched off). With `LONG_RUNS=1`, it runs ten times as many seeds.
//! - `tests/tools/sim/sweep 1..100000` runs many seeds, shows progress, and resumes after an
//!   interruption.
//! - `SIM_OPERATORS=1 SIM_SEEDS=1..50001 cargo test sim::sweep::every_seed` runs only the seeds in
//!   which operators found and recover clusters.
//! - `SIM_SEED=17 cargo test sim::replay -- --nocapture` replays one seed.
//! - `SIM_SEEDS=1..3001 SIM_HASHES=F cargo test sim::sweep` stores the hashes of these runs in the
//!   file F, or compares them with the stored hashes. A pure optimization must not change any hash.
//! - `SIM_FILE=target/tmp/seed-17.sim cargo test sim::replay -- --nocapture` replays the file that
//!   a failing run has written. With `SIM_REDUCE=1`, it also writes a minimized copy of the file.
#![allow(clippy::wildcard_enum_match_arm, reason = "an oracle names what it judges")]
#![allow(clippy::print_stdout, reason = "tests report to whoever runs them")]

mod timed_faults;
pub(crate) mod configs;
pub(crate) mod clock;
mod counters;
mod overrides;
pub(crate) mod data;
mod delivery;
mod fault_sequences;
pub(crate) mod editing;
pub(crate) mod disk;
pub(crate) mod random;
pub(crate) mod faults;
mod founding;
pub(crate) mod guard;
pub(crate) mod history;
mod hung_client;
mod lineage;
mod lifecycle;
mod jobs;
mod joins;
pub(crate) mod machine;
pub(crate) mod missing;
mod mutants;
pub(crate) mod network;
pub(crate) mod operator;
mod oracles;
mod requests;
pub(crate) mod plan;
mod queue;
pub(crate) mod receipts;
mod replay;
mod run;
mod script;
mod scripts;
mod services;
mod small_world;
mod sweep;
mod topics;
pub(crate) mod trace;
mod verdicts;
mod trace_text;
pub(crate) mod world;

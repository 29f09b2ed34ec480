//! The simulator: whole clusters in one thread and virtual time, one seed each, with everything
//! going wrong that may, and oracles that look after every event.
//! Never sleeps and never touches a clock, a disk or a socket of this machine.
//!
//! ```text
//! seed -> Draw -> Plan -> World --- events ---> Node::step ---> Effects
//!                           |                                      |
//!             faults, aims -+                     Fact -> oracles, counters, history
//!             operator -----+                          -> lineage, where operators type
//! ```
//!
//! - `cargo test sim` runs a few hundred seeds and every mutant.
//! - `tests/tools/sim/sweep 1..100000` runs many, with progress, and goes on where it was stopped.
//! - `SIM_OPERATORS=1 SIM_SEEDS=1..50001 cargo test sim::sweep::a_thousand` runs only the seeds in
//!   which clusters are founded and recovered by hand.
//! - `SIM_SEED=17 cargo test sim::replay -- --nocapture` runs one again.
//! - `SIM_SEEDS=1..3001 SIM_HASHES=F cargo test sim::sweep` keeps the hashes of these runs in F, or
//!   compares them with those kept there: what shall only be quicker changes none.
//! - `SIM_FILE=target/tmp/seed-17.sim cargo test sim::replay -- --nocapture` does so from the
//!   file that a failing run leaves; with `SIM_REDUCE=1` it leaves a smaller one beside it.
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

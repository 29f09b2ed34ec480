//! The decision logic of the service runner: which steps start and stop, what is written to disk
//! first, and what is reported to the daemon. It uses no clock, disk, socket, thread or process.
//!
//! ```text
//!  daemon, signals, files ── Input ──►┌─────────┐── Effects ──► steps, addresses, probes,
//!  steps, addresses, probes ─────────►│ Machine │               the record, the daemon
//!                     Observations    └─────────┘
//!                           machine ── service ──┬── sequence   the steps of the current role
//!                                                └── cleanup    steps whose `stop` is still due
//! ```
//!
//! The effects are executed by the process `quorate service-runner`, and in tests by the simulator
//! in `../tests/sim/services`. Start reading at [`machine::Machine`]. The rule numbers in comments
//! are explained in `contrib/doc/internals/rules.md`.

// Data types
pub mod definition;
pub mod program;
pub mod record;
pub mod messages;
pub mod effects;
pub mod mutant;
// Decision logic
pub mod machine;
pub mod lease;
mod round;
mod service;
mod sequence;
pub mod short_runs;
pub mod slow_failures;
mod rerun;
mod check_trust;
mod cleanup;
mod leftovers;
// Used by the daemon
pub mod knowledge;

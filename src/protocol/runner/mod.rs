//! The decisions of the service runner: which steps start and stop, what is recorded first, and
//! what the daemon is told. It uses no clock, disk, socket, thread or process.
//!
//! ```text
//!  daemon, signals, files ── Input ──►┌─────────┐── Effects ──► steps, addresses, probes,
//!  steps, addresses, probes ─────────►│ Machine │               the record, the daemon
//!                     Observations    └─────────┘
//!                           machine ── service ──┬── sequence   the steps of the present role
//!                                                └── cleanup    steps whose `stop` is still due
//! ```
//!
//! The process `quorate service-runner` executes the effects, and so does the simulator in
//! `../tests/sim/services`. Begin reading at [`machine::Machine`]. `contrib/doc/internals/rules.md`
//! explains the rules that comments cite.

// data
pub mod definition;
pub mod record;
pub mod messages;
pub mod effects;
pub mod mutant;
// decisions
pub mod machine;
pub mod lease;
mod round;
mod service;
mod sequence;
mod rerun;
mod cleanup;
mod leftovers;
// in the daemon
pub mod knowledge;

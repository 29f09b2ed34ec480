//! The election protocol: decides which node is master, as a pure function of inputs and time.
//!
//! It uses no other crate of quorate, and no clock, disk, socket, thread or random source. The rules
//! of [`jobs`] and of the service [`runner`] are here too, and are as pure.
//!
//! ```text
//!             Input                                Effects (by value, executed in field order)
//!  tick, message, disk, client  ──►  Node::step  ──►  orders · persist · mail · answers · events
//!                                        │
//!                  time ── input ── everything due ── events ── invariants
//! ```
//!
//! It is Raft's leader election with pre-vote, plus leases that rest on promises of the voters. One
//! replicated document, cluster.yaml, takes the place of the log.
//!
//! Begin with the conversations between nodes in `tests/transcripts`, then read [`node::Node::step`].
//! In `contrib/doc/internals`, terms.md explains the words, and rules.md the rules that comments
//! cite, such as R1.
//!
//! # The promises
//!
//! - **P1 One master.** At most one node acts at any time.
//! - **P2 One winner per term.** Each master has a higher term than the one before.
//! - **P3 One vote per term** and disk, for ever.
//! - **P4 A committed document is never lost** while a majority of the disks survives.
//! - **P5 Nothing is sent or counted before it is durable.**
//! - **P6 Everything that runs under mastership is dead before the lease ends.**
//! - **P7 There is a master again** within a stated time after a majority can communicate.
//! - **P8 The preferred node leads** if it can, and returns only by a handover.
//! - **P9 A planned handover takes round trips, not leases.**
//! - **P10 A minority, a stranger or a wiped node changes nothing.**
//! - **P11 A failed disk silences its own node,** never the cluster.
//! - **P12 No message can crash a node,** or make it grow beyond its limits.
//!
//! # Folders, in reading order
//!
//! A folder uses only those above it, and the switches of [`mutant`].
//!
//! | folder | subject | begin at |
//! |---|---|---|
//! | `data` | ids, timing, members, messages, inputs, effects and the status | [`message`] |
//! | `state` | what all roles share: the disk, votes, promises and peers; in `selection`, which node should lead | [`state::node_state`] |
//! | `roles` | follower, candidate and master; the lease, replication, edits and handovers | [`roles::follower`] |
//! | `identity` | founding, forced recovery, and duplicate clusters or processes | [`recovery`] |
//! | `node` | the state machine that combines the roles | [`node::Node::step`] |
//! | `mastership` | the order of stopping, the record of holders, fencing and jobs | [`lease_holders`] |
//! | `runner` | the decisions of the service runner | [`runner::machine`] |
//!
//! Other crates name a public module without its folder, as in `quorate_protocol::types`, except
//! for the modules of the runner.

extern crate alloc;

pub mod mutant;
mod data;
mod state;
mod roles;
mod identity;
pub mod node;
mod mastership;
pub mod runner;

pub use data::{
    alarm, backoff, durable, edit, effects, encoding, fitness, membership, message, outlook,
    quorum, status, text, time, timing, types, undo,
};
pub use identity::{duplicate_detector, founding, meeting, recovery};
pub use mastership::{fence_target, holders, jobs, lease_holders, takeover};
pub use state::lease;
pub use state::selection::placement;

#[cfg(test)]
mod tests;

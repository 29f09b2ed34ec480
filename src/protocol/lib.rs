//! The election protocol: decides which node is master, as a pure function of inputs and time.
//!
//! This crate depends on no other crate of quorate, and uses no clock, disk, socket, thread or
//! random source. It also contains the rules for [`jobs`] and for the service [`runner`], which are
//! pure functions too.
//!
//! ```text
//!             Input                                Effects (by value, executed in field order)
//!  tick, message, disk, client  ──►  Node::step  ──►  orders · persist · mail · answers · events
//!                                        │
//!                  time ── input ── everything due ── events ── invariants
//! ```
//!
//! The protocol is Raft's leader election with pre-vote, plus leases. A master's lease is based on
//! promises: a voter that acknowledges a heartbeat promises not to elect another master for a given
//! time. A single replicated document, cluster.yaml, takes the place of Raft's log.
//!
//! [`state::safety`] explains why there are never two masters, and names the code of each step. For
//! the rest, read the example message exchanges in `tests/transcripts`, then [`node::Node::step`].
//! In `contrib/doc/internals`, terms.md defines the terminology, and rules.md lists the rules that
//! comments cite by number, such as R1.
//!
//! # The promises
//!
//! - **P1 One master.** At most one node acts as master at any time.
//! - **P2 One winner per term.** Each master has a higher term than the one before.
//! - **P3 One vote per term** and disk. A vote is never forgotten or changed.
//! - **P4 A committed document is never lost** while a majority of the disks survives.
//! - **P5 Nothing is sent or counted before it is durable.**
//! - **P6 Everything that runs under mastership is dead before the lease ends.**
//! - **P7 There is a master again** within a stated time after a majority can communicate.
//! - **P8 The preferred node leads** if it can, and regains mastership only through a handover.
//! - **P9 A planned handover takes a few round trips,** and does not wait for a lease to expire.
//! - **P10 A minority, a non-member or a wiped node changes nothing.**
//! - **P11 A failed disk disables only its own node,** never the cluster.
//! - **P12 No message can crash a node,** or make its memory grow beyond fixed limits.
//!
//! # Folders, in reading order
//!
//! A folder depends only on the folders above it, and on the test switches in [`mutant`].
//!
//! | folder | subject | begin at |
//! |---|---|---|
//! | `data` | ids, timing, members, messages, inputs, effects and the status | [`message`] |
//! | `state` | what all roles share: the disk, votes, promises and peers; in `selection`, which node should lead | [`state::node_state`] |
//! | `roles` | follower, candidate and master; the lease, replication, edits and handovers | [`roles::follower`] |
//! | `identity` | founding, forced recovery, and duplicate clusters or processes | [`recovery`] |
//! | `node` | the state machine that combines the roles | [`node::Node::step`] |
//! | `mastership` | the order in which programs stop, cleanup after former masters, fencing and jobs | [`tenants`] |
//! | `runner` | the decisions of the service runner | [`runner::machine`] |
//!
//! Other crates refer to a public module without its folder, as in `quorate_protocol::types`. The
//! modules of the runner are the exception.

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
    quorum, signal, sorting, status, text, time, timing, types, undo,
};
pub use identity::{duplicate_detector, founding, meeting, recovery};
pub use mastership::{fence_target, holders, jobs, takeover, tenants};
pub use state::lease;
pub use state::selection::placement;

#[cfg(test)]
mod tests;

//! The decision logic of monitoring: which targets are down, and which messages are due.
//!
//! All decisions are pure functions of observations, time and configuration. This crate depends
//! only on `protocol`, and uses no clock, disk, socket or thread. Begin reading at [`coordinator`].
//!
//! ```text
//!  every node                     the master
//!  schedule ─► probe ─► reports ─► verdict ─► incidents ─► notify ─► record ─► commit ─► send
//!                                                            ▲                            │
//!                                                            └───────── delivery ◄────────┘
//! ```
//!
//! The replicated [`record::Record`] holds everything that a new master needs from its
//! predecessors. A majority commits the record before any message is sent. Comments cite rules by
//! number, such as M1 and N1; `contrib/doc/internals/rules.md` explains them.
//!
//! Each module in this table depends only on the modules above it.
//!
//! | module | responsibility |
//! |---|---|
//! | [`probing`] | when each node probes, and the latest results of all nodes |
//! | [`record`] | the replicated record, renames, and whether a node's copy is current |
//! | [`policy`] | rules for every incident: silences, the hourly limit, causes, retention |
//! | [`cluster`] | incidents about voters, failovers, services and findings |
//! | [`checks`] | verdicts and incidents of checks, beats and jobs |
//! | [`sending`] | due notices, their delivery and retries, and the alert about a lost quorum |
//! | [`notes`] | the audience of the notes of operators, and their limits |
//!
//! | word | meaning |
//! |---|---|
//! | check | an entry of `checks` in cluster.yaml |
//! | probe | one attempt of one node to reach the target of a check |
//! | observation | what a node reports about a check, after confirming the result |
//! | subject | anything that can be down: a check, a contact, a voter, a job, the quorum, monitoring |
//! | incident | one outage or one warning of one subject |
//! | contact | a recipient of messages |
//! | notice | a notification to one contact about one incident: down, still down, or up |
//! | message | the notices that go to one contact in one attempt |
//! | attempt | one voter's try to send one message |

// Types and helpers that all other modules use.
pub mod time;
pub mod clock;
pub mod config;
pub mod observation;
pub mod message;
pub mod mutant;
mod hash;
// The stages of monitoring. The table at the top of this file describes each of them.
pub mod probing;
pub mod record;
pub mod policy;
pub mod cluster;
pub mod checks;
pub mod sending;
pub mod notes;
// The entry points for the master.
pub mod command;
pub mod coordinator;

#[cfg(test)]
mod tests;

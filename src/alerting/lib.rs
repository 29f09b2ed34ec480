//! Monitoring: decides which targets are down and which messages are due, as pure functions of
//! observations, time and configuration. It uses only `protocol`, and no clock, disk, socket or
//! thread. Begin reading at [`coordinator`].
//!
//! ```text
//!  every node                     the master
//!  schedule ─► probe ─► reports ─► verdict ─► incidents ─► notify ─► record ─► commit ─► send
//!                                                            ▲                            │
//!                                                            └───────── delivery ◄────────┘
//! ```
//!
//! The [`record::Record`] is all that a master has to know of its predecessors. A majority commits
//! it before any message is sent. `contrib/doc/internals/rules.md` explains the rules that comments cite,
//! such as M1 and N1.
//!
//! A folder uses only the folders above it in this table.
//!
//! | folder | subject |
//! |---|---|
//! | [`probing`] | when each node probes, and the latest results of all nodes |
//! | [`record`] | the replicated record, renames, and whether a node's copy is current |
//! | [`policy`] | rules for every incident: silences, the hourly limit, causes, retention |
//! | [`cluster`] | incidents about voters, failovers, services and findings |
//! | [`checks`] | verdicts and incidents of checks, beats and jobs |
//! | [`sending`] | due notices, their delivery and retries, and the alert about a lost quorum |
//!
//! | word | meaning |
//! |---|---|
//! | check | an entry of `checks` in cluster.yaml |
//! | probe | one attempt of one node to reach the target of a check |
//! | observation | what a node reports about a check, once it has confirmed it |
//! | subject | what can be down: a check, a contact, a voter, a job, the quorum, monitoring |
//! | incident | one outage or one warning of one subject |
//! | contact | a recipient of messages |
//! | notice | what a contact is told about one incident: down, still down, or up |
//! | message | the notices that go to one contact in one attempt |
//! | attempt | one voter's try to send one message |

// shared by all folders
pub mod time;
pub mod clock;
pub mod config;
pub mod observation;
pub mod message;
pub mod mutant;
mod hash;
// the folders
pub mod probing;
pub mod record;
pub mod policy;
pub mod cluster;
pub mod checks;
pub mod sending;
// the master's entry points
pub mod command;
pub mod coordinator;

#[cfg(test)]
mod tests;
